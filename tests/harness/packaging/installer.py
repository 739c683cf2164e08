"""Makes and serves releases for scripts/install.sh."""

from __future__ import annotations

import io
import tarfile
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from hashlib import sha256
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from tests.harness.packaging.bundle import HOST, dist_file
from tests.packaging.tree import ROOT

SCRIPT = ROOT / "scripts/install.sh"


def real_tarball() -> Path:
    """The tarball of ``make dist`` for this machine."""
    return dist_file(f"e2d-*-linux-{HOST}.tar.gz")


def publish(directory: Path) -> None:
    """Write SHA256SUMS, and add the script."""
    (directory / "SHA256SUMS").write_text(
        "".join(
            f"{sha256(file.read_bytes()).hexdigest()}  {file.name}\n"
            for file in directory.glob("e2d*")
        )
    )
    (directory / SCRIPT.name).write_bytes(SCRIPT.read_bytes())


def tiny_tarball(
    directory: Path,
    version: str,
    arch: str = HOST,
    more: Mapping[str, str] | None = None,
) -> Path:
    """Publish a release whose e2d prints its version. Its owners and modes are bad."""
    files = {
        "BUILD": f"{version}-test\n",
        "bin/e2d": f"#!/bin/sh\necho {version} $*\n",
        "libexec/activate": (ROOT / "packaging/bundle/activate").read_text(),
        "runtime/bin/python3": "#!/bin/sh\necho running; read -r line\n",
        "share/e2d/e2d-agent.yaml": "kind: BackupAgent\n",
        **(more or {}),
    }
    directory.mkdir(exist_ok=True)
    folder = f"e2d-{version}-linux-{arch}"
    path = directory / f"{folder}.tar.gz"
    with tarfile.open(path, "w:gz", compresslevel=1) as archive:
        for name, text in files.items():
            entry = tarfile.TarInfo(f"{folder}/{name}")
            entry.size, entry.mode, entry.uid = len(text), 0o777, 1234
            archive.addfile(entry, io.BytesIO(text.encode()))
    publish(directory)
    return path


def next_tarball(directory: Path, build: str) -> Path:
    """Publish the real tarball as another build."""
    directory.mkdir(exist_ok=True)
    path = directory / real_tarball().name
    with (
        tarfile.open(real_tarball()) as real,
        tarfile.open(path, "w:gz", compresslevel=0) as copy,
    ):
        for entry in real:
            content = real.extractfile(entry) if entry.isfile() else None
            if entry.name.split("/")[1:] == ["BUILD"]:
                entry.size, content = len(build) + 1, io.BytesIO(f"{build}\n".encode())
            copy.addfile(entry, content)
    publish(directory)
    return path


class ReleaseServer(ThreadingHTTPServer):
    """
    Serves a directory on loopback.

    :ivar filter: gives the bytes to send of a tarball, after the headers. It may block.
    """

    def __init__(self, directory: Path) -> None:
        super().__init__(("127.0.0.1", 0), partial(_Request, directory=str(directory)))
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.filter: Callable[[bytes], bytes] = bytes
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def close(self) -> None:
        """Stop serving."""
        self.shutdown()
        self.server_close()


class _Request(SimpleHTTPRequestHandler):
    server: ReleaseServer

    def copyfile(self, source: Any, outputfile: Any) -> None:  # noqa: ANN401 - files
        change = self.server.filter if self.path.endswith(".gz") else bytes
        with suppress(ConnectionError):
            outputfile.write(change(source.read()))

    def log_message(self, *_: object, **__: object) -> None:
        pass
