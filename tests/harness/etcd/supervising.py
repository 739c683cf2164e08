"""
A process that supervises an etcd like e2d does, and that tests can kill.

``python -m tests.harness.etcd.supervising BINARY DIRECTORY PORT`` adopts or starts
etcd, and prints ``serving PID``.
"""

from __future__ import annotations

import sys

from twisted.internet import reactor  # noqa: TID251 - a process of its own
from twisted.internet.defer import Deferred
from twisted.internet.task import react

from e2d.model import Serving
from tests.harness.etcd.supervised import Node


async def _supervise(binary: str, directory: str, port: str) -> None:
    node = Node(reactor, binary, directory, int(port))
    supervisor = node.supervisor()
    if not await supervisor.adopt():
        await supervisor.start(node.start())
    state = await node.until(supervisor, Serving)
    sys.stdout.write(f"serving {state.pid} {state.adopted}\n")
    sys.stdout.flush()
    await Deferred()


if __name__ == "__main__":
    react(lambda _: Deferred.fromCoroutine(_supervise(*sys.argv[1:])))
