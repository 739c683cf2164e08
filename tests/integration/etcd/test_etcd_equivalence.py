"""
The fake etcd answers random operations in the same way as a cluster of real ones.

``E2D_SEED`` repeats a run, ``E2D_LONG`` sets how many rounds it has.
"""

from __future__ import annotations

import os
from random import Random, SystemRandom
from time import perf_counter

from twisted.internet import reactor  # noqa: TID251 - real sockets need a real one
from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.python.threadpool import ThreadPool

from e2d.etcd.client.connection import Timeouts
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.interfaces import IEtcdClient
from tests.harness.cases import TestCase
from tests.harness.etcd.etcds import STEADY, EtcdLine, Etcds, Node
from tests.harness.etcd.lines import lines
from tests.harness.etcd.lockstep import FakeSide, RealSide
from tests.harness.etcd.lockstep_run import Lockstep
from tests.options import ROUNDS

UNHEALTHY = 4.0
"""Seconds after a founding: etcd adds a member once it knew its peers for five."""


class Equivalence(TestCase):
    """The fake is not a guess."""

    line = EtcdLine("", None)
    timeout = 600

    def setUp(self) -> None:
        """Three real nodes, three fake ones."""
        self.pool = ThreadPool(0, 8)
        self.pool.start()
        self.etcds = Etcds(self.line, settings=STEADY)
        self.clients: list[EtcdClient] = []

    async def _end(self) -> None:
        for client in self.clients:
            await client.close()
        self.pool.stop()
        self.etcds.close()

    def tearDown(self) -> Deferred[None]:
        """Nothing is left."""
        return Deferred.fromCoroutine(self._end())

    def _connect(self, node: Node) -> IEtcdClient:
        timeouts = Timeouts(request=10.0)
        client = EtcdClient(reactor, self.pool, node.client, timeouts=timeouts)
        self.clients.append(client)
        return client

    async def _compare(self, seed: int, rounds: int) -> None:
        names = ["n1", "n2", "n3"]
        founded = perf_counter()
        self.etcds.found(3)
        major, _, minor = self.line.name.partition(".")
        fake = FakeSide.found(names, (int(major), int(minor)))
        real = RealSide(self.etcds, self._connect, self._sleep)
        await real.begin()
        run = Lockstep(Random(seed), fake, real, list(names), list(names))
        await run.settle(0.1)
        if perf_counter() - founded < UNHEALTHY:
            await run.add("unhealthy")
        else:
            run.anyone()  # a seed makes the same run all the same
        await run.keys(150)
        for number in range(rounds):
            await run.kill_and_start()
            await run.hand_over()
            await run.keys(50 * rounds)
            if rounds > 1:
                await run.lose_quorum()
                await run.replace(f"m{number}")
        await run.compare_all()

    async def _sleep(self, seconds: float) -> None:
        await deferLater(reactor, seconds)

    def test_same_answers(self) -> Deferred[None]:
        """Whatever is done to both, they answer alike."""
        seed = int(os.environ.get("E2D_SEED") or SystemRandom().randrange(1 << 32))
        print(f"E2D_SEED={seed}")  # noqa: T201 - to repeat it
        return Deferred.fromCoroutine(self._compare(seed, max(1, ROUNDS)))


for _line in lines():
    _name = f"EquivalenceTests_{_line.suffix}"
    globals()[_name] = type(
        _name,
        (Equivalence,),
        {
            "__module__": __name__,
            "__doc__": f"{Equivalence.__doc__} etcd {_line.name}.",
            "line": _line,
            "skip": _line.missing,
        },
    )
del Equivalence
