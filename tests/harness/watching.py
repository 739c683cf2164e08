"""Observes processes and ports from outside, and waits until they are as expected."""

from __future__ import annotations

import contextlib
import http.client
import os
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from tests.options import scaled
from tests.packaging.tree import ROOT

__all__ = [
    "PATIENCE",
    "arguments_of",
    "get",
    "is_running",
    "loads",
    "processes_of",
    "until",
]


PATIENCE = scaled(60)
"""Seconds: the longest that anything is waited for, on a machine that is busy."""

POLL = 0.02
SLOW_POLL = 0.2


def until[T](
    what: str,
    condition: Callable[[], T | None],
    seconds: float = PATIENCE,
    poll: float = POLL,
) -> T:
    """
    Wait until a condition is true.

    A look that takes long, such as a request to a daemon, is repeated less often as the
    wait goes on. One at a file stays frequent, and so sees states that pass quickly.

    :param what: what is waited for, should it not come.
    :param poll: seconds from one look to the next, at least.
    :return: the first answer of ``condition`` that is true.
    """
    began = time.perf_counter()
    while True:
        asked = time.perf_counter()
        answer = condition()
        if answer:
            return answer
        now = time.perf_counter()
        look, waited = now - asked, now - began
        if waited > seconds:
            raise AssertionError(f"not within {seconds:g} s: {what}")
        time.sleep(max(poll, min(50 * look, waited / 10, SLOW_POLL)))


def is_running(pid: int) -> bool:
    """
    Whether a process is there and has not ended: a zombie has.

    Of one that was killed the first thread may have ended before the others, which
    keep its files open and locked.
    """
    states = []
    with contextlib.suppress(OSError):
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with contextlib.suppress(OSError):
                stat = (thread / "stat").read_bytes()
                states.append(stat.rpartition(b") ")[2][:1])
    return any(state not in {b"Z", b"X"} for state in states)


def arguments_of(pid: int) -> list[str]:
    """The command line of a process, empty when there is none to see."""
    try:
        raw = Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return []
    return raw.decode(errors="replace").split("\0")[:-1]


def processes_of(directory: Path) -> list[int]:
    """The processes that work in a directory, or were told of it."""
    found = []
    for entry in Path("/proc").iterdir():
        if not entry.name.isdigit() or int(entry.name) == os.getpid():
            continue
        try:
            told = str(directory).encode() in (entry / "cmdline").read_bytes()
            works = (entry / "cwd").readlink().is_relative_to(directory)
        except OSError:
            continue
        if told or works:
            found.append(int(entry.name))
    return found


def get(
    port: int, path: str, seconds: float = scaled(5), **headers: str
) -> tuple[int, str]:
    """
    GET from a port of loopback; status 0 while nobody listens there.

    :param seconds: the longest that an answer may take.
    """
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=seconds)
    try:
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        return response.status, response.read().decode(errors="replace")
    except (OSError, http.client.HTTPException):
        return 0, ""
    finally:
        connection.close()


def loads(module: str, other: str) -> bool:
    """Whether a new interpreter that imports a module has imported another one, too."""
    program = f"import sys, {module}; print({other!r} in sys.modules)"
    ended = subprocess.run(
        [sys.executable, "-c", program],
        check=True,
        capture_output=True,
        text=True,
        cwd=ROOT,
        timeout=PATIENCE,
    )
    return ended.stdout == "True\n"
