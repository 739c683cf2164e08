"""
Ports on loopback that belong to one test run, so that several can run at once.

``E2D_PORTS`` is the range that they are taken from, ``21000-21999``.
"""

from __future__ import annotations

import fcntl
import os
import random
import socket
import tempfile
from functools import cache
from pathlib import Path

__all__ = ["free_block", "free_ports", "give_back", "take"]

RANGE = "20000-32000"
"""Below those that the kernel gives to clients."""

ATTEMPTS = 100_000
"""More than are needed while there is anything left to give."""

_given: set[int] = set()
"""Ports of this process: those of a stopped node are still its own."""


def free_ports(count: int) -> list[int]:
    """So many on which nobody listens now; never the same twice."""
    return [free_block(1) for _ in range(count)]


def free_block(count: int) -> int:
    """The first of so many, one after the other."""
    low, _, high = os.environ.get("E2D_PORTS", RANGE).partition("-")
    for _ in range(ATTEMPTS):
        first = random.randrange(int(low), int(high) - count)
        block = range(first, first + count)
        if all(_claim(port) for port in block):
            return first
    raise AssertionError(f"every port from {low} to {high} was given out, or is taken")


def take(port: int) -> None:
    """Wait for a port that can be no other one, until no other test has it."""
    fcntl.lockf(_claims(), fcntl.LOCK_EX, 1, port)


def give_back(port: int) -> None:
    """Let another test have it: nothing listens there any more."""
    fcntl.lockf(_claims(), fcntl.LOCK_UN, 1, port)


def _claim(port: int) -> bool:
    """
    Take it, for as long as this process lives.

    The lock on a byte keeps other runs of the tests away, also before anything listens;
    whatever else is on the machine is known by its listening.
    """
    if port in _given:
        return False
    try:
        fcntl.lockf(_claims(), fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
    except OSError:
        return False
    _given.add(port)
    return _bindable(port)


@cache
def _claims() -> int:
    path = Path(tempfile.gettempdir(), f"e2d-test-ports-{os.getuid()}")
    return os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)


def _bindable(port: int) -> bool:
    """Whether it is free for TCP and for UDP: gossip uses both."""
    for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
        with socket.socket(type=kind) as probe:
            if kind == socket.SOCK_STREAM:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                return False
    return True
