"""What the user ``nobody`` can reach of the processes and files that a test made."""

from __future__ import annotations

import os
import socket
import struct
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from tests.harness.watching import PATIENCE

NOBODY = 65534

_TRY = f"""
import encodings.idna, os, socket, sys
os.setgroups([]), os.setgid({NOBODY}), os.setuid({NOBODY})
for target in sys.argv[1:]:
    kind, _, place = target.partition("://")
    try:
        if kind == "tcp":
            socket.create_connection(tuple(place.rsplit(":", 1)))
        elif kind == "unix":
            abstract = place.startswith("@")
            socket.socket(socket.AF_UNIX).connect(place.replace("@", "\\0", abstract))
        elif not os.access(target, os.R_OK) and not os.access(target, os.W_OK):
            continue
    except PermissionError:
        continue
    print(target)
"""


def open_to_nobody(targets: Iterable[str | Path]) -> set[str]:
    """The listeners that accept that user, and the paths that it can read or write."""
    command = [sys.executable, "-I", "-S", "-c", _TRY, *map(str, targets)]
    printed = subprocess.check_output(command, text=True, timeout=PATIENCE)
    return set(printed.splitlines())


def family_of(pid: int) -> list[int]:
    """A process and its descendants."""
    children: dict[int, list[int]] = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError):
            fields = Path(f"/proc/{name}/stat").read_bytes().rpartition(b")")[2].split()
            children.setdefault(int(fields[1]), []).append(int(name))
    family = [pid]
    for member in family:
        family.extend(children.get(member, ()))
    return family


def listeners_of(pid: int) -> Iterator[str]:
    """Where a process listens, as ``tcp://HOST:PORT`` and ``unix://PATH``."""
    own = set()
    for descriptor in Path(f"/proc/{pid}/fd").glob("*"):
        with suppress(FileNotFoundError):
            own.add(os.readlink(descriptor))
    for table, family in (("tcp", socket.AF_INET), ("tcp6", socket.AF_INET6)):
        for row in _rows(table):
            if row[3] == "0A" and f"socket:[{row[9]}]" in own:
                host, port = row[1].split(":")
                words = struct.iter_unpack(">I", bytes.fromhex(host))
                packed = b"".join(struct.pack("=I", *word) for word in words)
                yield f"tcp://{socket.inet_ntop(family, packed)}:{int(port, 16)}"
    for row in _rows("unix"):
        if row[3] == "00010000" and f"socket:[{row[6]}]" in own:
            start = "" if row[7].startswith("@") else os.readlink(f"/proc/{pid}/cwd")
            yield f"unix://{os.path.join(start, row[7])}"


def _rows(table: str) -> list[list[str]]:
    """See proc_net(5)."""
    with suppress(FileNotFoundError):
        lines = Path("/proc/net", table).read_text(errors="replace").splitlines()
        return [line.split() for line in lines[1:]]
    return []
