"""Servers of Vault that keep their data and their lock in a cluster of e2d's."""

from __future__ import annotations

import json
import subprocess
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

from tests.harness.children import dying_with_parent
from tests.harness.ports import free_ports
from tests.harness.watching import until
from tests.options import scaled
from tests.packaging.tree import ROOT

__all__ = ["Vault", "vault_missing"]

_PROGRAM = ROOT / "build/vault/bin/vault"


def vault_missing() -> str | None:
    """Why tests with Vault are skipped."""
    return None if _PROGRAM.exists() else "no Vault: run scripts/fetch vault"


class Vault:
    """
    One server on loopback, which was not started.

    :param home: a new directory.
    :param storage: the settings of ``storage "etcd"``.
    :ivar token: is sent with each request.
    """

    def __init__(self, home: Path, storage: dict[str, str]) -> None:
        home.mkdir()
        self.home, self.token = home, ""
        self._port, cluster = free_ports(2)
        self._process: subprocess.Popen[bytes] | None = None
        listener = {
            "address": f"127.0.0.1:{self._port}",
            "cluster_address": f"127.0.0.1:{cluster}",
            "tls_disable": True,
        }
        settings = {
            "storage": {"etcd": {"ha_enabled": "true", **storage}},
            "listener": {"tcp": listener},
            "api_addr": f"http://127.0.0.1:{self._port}",
            "cluster_addr": f"https://127.0.0.1:{cluster}",
            "disable_mlock": True,
        }
        (home / "vault.json").write_text(json.dumps(settings))

    def start(self) -> None:
        """Start it, and wait until it answers. It is sealed then."""
        command = [str(_PROGRAM), "server", f"-config={self.home}/vault.json"]
        with (self.home / "vault.log").open("ab") as log:
            self._process = subprocess.Popen(
                dying_with_parent(command),
                env={"HOME": str(self.home)},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        until("Vault answers", lambda: self.call("GET", "sys/seal-status")[0] == 200)

    @property
    def pid(self) -> int:
        """That of the running server."""
        assert self._process is not None
        return self._process.pid

    def stop(self) -> None:
        """Stop it as a service manager does."""
        if self._process is not None:
            self._process.terminate()
            self._process.wait(scaled(60))

    def close(self) -> None:
        """End it at once."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def call(self, method: str, path: str, **body: object) -> tuple[int, Any]:
        """The status and the JSON of an answer; 0 for no answer."""
        connection = HTTPConnection("127.0.0.1", self._port, timeout=scaled(20))
        headers = {"X-Vault-Token": self.token}
        try:
            content = json.dumps(body) if body else None
            connection.request(method, f"/v1/{path}", content, headers)
            answer = connection.getresponse()
            return answer.status, json.loads(answer.read() or "null")
        except (OSError, HTTPException):
            return 0, None
        finally:
            connection.close()

    def ask(self, method: str, path: str, **body: object) -> Any:  # noqa: ANN401 - JSON
        """The answer to a request that has to succeed."""
        status, answer = self.call(method, path, **body)
        assert status in {200, 204}, (path, status, answer)
        return answer

    def is_active(self) -> bool:
        """Whether it serves as the active server, by its own account."""
        return self.call("GET", "sys/health")[0] == 200

    def log(self) -> str:
        """All that it has logged."""
        return (self.home / "vault.log").read_text(errors="replace")
