"""Runs Azurite, Microsoft's emulator of Azure Blob Storage, on loopback."""

from __future__ import annotations

import atexit
import hmac
import os
import shutil
import subprocess
import tempfile
from base64 import b64decode, b64encode
from functools import cache
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib.util import find_spec
from pathlib import Path
from threading import Event, Thread
from urllib.parse import urlencode
from urllib.request import Request, urlopen

from attrs import frozen

from twisted.trial.unittest import SkipTest

from simulation.certificates import trusting
from tests.harness.children import dying_with_parent
from tests.harness.ports import free_ports
from tests.harness.watching import until
from tests.options import scaled

_ROOT = Path(__file__).resolve().parents[3]
_PROGRAM = _ROOT / "build/azurite/node_modules/azurite/dist/src/blob/main.js"

KEYS = {name: b64encode(name.encode() * 8).decode() for name in ("first", "second")}
"""The accounts, and their keys."""


def sas_token(permissions: str, account: str = "first", year: int = 2100) -> str:
    """See https://learn.microsoft.com/rest/api/storageservices/create-account-sas."""
    fields = {
        "sp": permissions, "ss": "b", "srt": "sco", "st": "",
        "se": f"{year}-01-01T00:00:00Z", "sip": "", "spr": "", "sv": "2019-12-12",
    }  # fmt: skip
    return _signed(account, fields, "\n".join([account, *fields.values(), ""]))


def container_token(permissions: str, container: str) -> str:
    """A service SAS. With an account SAS, Azurite answers each removal with 500."""
    fields = {"sp": permissions, "se": "2100-01-01", "sv": "2019-12-12", "sr": "c"}
    text = "{sp}\n\n{se}\n/blob/first/{0}\n\n\n\n{sv}\n{sr}\n\n\n\n\n\n"
    return _signed("first", fields, text.format(container, **fields))


def _signed(account: str, fields: dict[str, str], text: str) -> str:
    signature = hmac.digest(b64decode(KEYS[account]), text.encode(), "sha256")
    fields["sig"] = b64encode(signature).decode()
    return urlencode({name: value for name, value in fields.items() if value})


@frozen
class Azurite:
    """A server that runs at this URL."""

    endpoint: str

    def container(self, account: str = "first", ca: str | None = None) -> str:
        """The name of a new container."""
        name = f"backups-{os.urandom(4).hex()}"
        query = f"restype=container&{sas_token('cw', account)}"
        request = Request(f"{self.endpoint}/{account}/{name}?{query}", method="PUT")  # noqa: S310 - loopback
        context = trusting(ca) if ca else None
        urlopen(request, timeout=scaled(30), context=context).close()  # noqa: S310 - loopback
        return name

    def variables(self, account: str = "first") -> dict[str, str]:
        """The environment of somebody who may do everything in an account."""
        return {
            "AZURE_STORAGE_ACCOUNT": account,
            "AZURE_STORAGE_KEY": KEYS[account],
            "AZURE_STORAGE_ENDPOINT": f"{self.endpoint}/{account}/",
            "E2D_AZURE_CREDENTIALS_FILE": os.devnull,
            # No test may ask an address that only clouds have.
            "AZURE_MSI_ENDPOINT": self.endpoint,
            "AWS_EC2_METADATA_DISABLED": "true",
        }


def section(account: str, variables: dict[str, str]) -> str:
    """An account's part of the file of credentials."""
    lines = [f"{name}={value}" for name, value in variables.items()]
    return "\n".join([f"[{account}]", *lines, ""])


@cache
def shared_azurite(*options: str) -> Azurite:
    """One server for all tests of a process; it ends with it."""
    node = shutil.which("node")
    if not (node and _PROGRAM.exists() and find_spec("obstore")):
        raise SkipTest("no Azurite or no obstore: run scripts/fetch azurite")
    root = Path(tempfile.mkdtemp(prefix="azurite-"))
    [port] = free_ports(1)
    accounts = ";".join(f"{name}:{key}" for name, key in KEYS.items())
    with (root / "log").open("wb") as log:
        process = subprocess.Popen(
            dying_with_parent([
                node, str(_PROGRAM), "--disableTelemetry", "--inMemoryPersistence",
                "--silent", "--blobHost", "127.0.0.1", "--blobPort", str(port),
                *options,
            ]),
            cwd=root,
            env={"AZURITE_ACCOUNTS": accounts, "PATH": os.environ["PATH"]},
            stdout=log,
            stderr=log,
        )  # fmt: skip

    def end() -> None:
        process.kill()
        process.wait()
        shutil.rmtree(root, ignore_errors=True)

    def serves() -> bool:
        output = (root / "log").read_text()
        assert process.poll() is None, output[-3000:]
        return "listens" in output

    atexit.register(end)
    until("Azurite serves", serves)
    return Azurite(f"{'https' if '--cert' in options else 'http'}://127.0.0.1:{port}")


class _Handler(BaseHTTPRequestHandler):
    def answer(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.paths.append(self.path)
        answers = self.server.answers
        if not answers:
            self.server.over.wait()
            return
        status, content, headers = answers.pop(0) if answers[1:] else answers[0]
        self.send_response_only(status)
        for name, value in {"Content-Length": str(len(content)), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content.encode())

    do_GET = do_PUT = do_POST = answer


class ScriptedAzure(ThreadingHTTPServer):
    """
    A mock on loopback, for what Azurite cannot do.

    :ivar answers: status, content and headers. The last repeats; with none, it hangs.
    :ivar paths: of all requests.
    """

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.endpoint = f"http://127.0.0.1:{self.server_port}"
        self.answers: list[tuple[int, str, dict[str, str]]] = []
        self.paths: list[str] = []
        self.over = Event()
        Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def stop(self) -> None:
        """End the requests that hang, too."""
        self.over.set()
        self.shutdown()
        self.server_close()
