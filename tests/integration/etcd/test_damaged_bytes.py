"""A sole voter's files get wrong bytes at seeded places, on each minor version."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterable
from pathlib import Path

from twisted.internet import reactor  # noqa: TID251 - real processes need the real one
from twisted.internet.defer import Deferred, DeferredList

from e2d.etcd.data.examination import DirectoryExaminer
from e2d.model import ChildFailed, Serving
from tests.harness.cases import TestCase
from tests.harness.etcd.damaging import QUICK_FLAGS, DamagedMember, Outcome
from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_each_line
from tests.harness.etcd.supervised import Node
from tests.options import ROUNDS, long, scaled


class NodeCase(TestCase):
    """A supervised etcd."""

    timeout = scaled(900) * max(1, ROUNDS)

    def node(self, etcd: EtcdLine) -> Node:
        """Its directory and ports."""
        score = Path("/proc/self/oom_score_adj")  # each supervisor raises it
        self.addCleanup(score.write_text, score.read_text())
        node = Node(reactor, etcd.binary("etcd"), os.path.abspath(self.mktemp()))
        self.addCleanup(lambda: Deferred.fromCoroutine(node.end()))
        return node


@long
@on_each_line
class KillTests(NodeCase):
    """A mere crash is no damage."""

    async def test_under_load(self, etcd: EtcdLine) -> None:
        """A sole voter that commits its database after each write is never ahead."""
        node = self.node(etcd)
        examiner = DirectoryExaminer(path=node.directory, state_directory=None)
        flags = (*QUICK_FLAGS, ("backend-batch-limit", "1"))
        supervisor = node.supervisor(extra_args=flags, unsafe_no_fsync=False)
        for count in range(1, 21):
            await supervisor.start(node.start())
            pid = (await node.until(supervisor, Serving)).pid
            puts = [
                Deferred.fromCoroutine(node.post("kv/put", {"key": "YQ=="}))
                for _ in range(40)
            ]
            await puts[count]
            os.kill(pid, signal.SIGKILL)
            await DeferredList(puts, consumeErrors=True)
            await node.until(supervisor, ChildFailed)
            data = examiner.examine(0.0)
            self.assertEqual((bool(data.last_entry), data.damage), (True, None))


@on_each_line
class SeededTests(NodeCase):
    """Etcd serves the right data, e2d reports damage, or the place has no checksum."""

    async def run_seeds(self, etcd: EtcdLine, seeds: Iterable[int]) -> None:
        """Fail with all seeds that end otherwise."""
        member = DamagedMember(self.node(etcd))
        await member.fill()
        failures = []
        outcomes = set()
        for seed in seeds:
            damage = member.choose(seed)
            outcome, words = await member.outcome(damage)
            outcomes.add(outcome)
            is_wrong = outcome is Outcome.WRONG and member.has_checksum(damage)
            if is_wrong or outcome is Outcome.UNEXPLAINED:
                failures.append((seed, damage, outcome, words))
        self.assertEqual(failures, [])
        self.assertIn(Outcome.DAMAGED, outcomes)

    async def test_few(self, etcd: EtcdLine) -> None:
        """Six places."""
        await self.run_seeds(etcd, range(6))

    @long
    async def test_many(self, etcd: EtcdLine) -> None:
        """Three hundred places a round."""
        await self.run_seeds(etcd, range(6, 6 + 300 * ROUNDS))
