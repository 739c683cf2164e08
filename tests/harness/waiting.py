"""Waits for a condition while the reactor runs."""

from __future__ import annotations

from twisted.internet import reactor  # noqa: TID251 - real sockets
from twisted.internet.task import deferLater


async def eventually(condition) -> None:
    """Run the reactor until something is so."""
    while not condition():
        await deferLater(reactor, 0.01)
