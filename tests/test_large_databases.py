"""Time limits leave a slow disk the time that it needs for a database of 8 GB."""

import io
from contextlib import redirect_stderr
from functools import partial
from types import SimpleNamespace

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.internet.testing import MemoryReactorClock
from twisted.logger import LogLevel
from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.control import _restart
from e2d.cli.daemon.client import DaemonClient
from e2d.cli.daemon.following import NoProgress
from e2d.cli.defrag import _defragment
from e2d.cli.rolling_restart import restart_all
from e2d.cluster.backups.drills import drill_view
from e2d.cluster.backups.scheduling import Reason
from e2d.cluster.recovery.steps import CompareKeys, StartJob
from e2d.cluster.steps import RemovalReason
from e2d.etcd.client.connection import Connection
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.interfaces import EtcdUnavailable
from e2d.loop.recovery_steps import RecoveryRunner
from e2d.model import Address, DataKind, NodeStatus
from e2d.status.json_form import to_json
from e2d.support.jobs import JobRunner
from simulation.etcd.client import FakeEtcdClient
from simulation.network.reactor import MemoryDaemonReactor
from tests.cli.daemons import status
from tests.cluster import builders, removals
from tests.etcd.client.channels import AtOnce, Header, SilentChannel
from tests.loop import members
from tests.options import slow
from tests.snapshots.restoring.drill.cases import DrillCase
from tests.snapshots.writing.cases import SavingCase

LARGE = 8_000_000_000


class StoppingDaemon(DaemonClient):
    """Its etcd has a large database, and stops for good as soon as it is ordered to."""

    ordered = False

    async def _ask(self, *_):
        sent = to_json(status("running", task="defrag"))
        member = {**sent["cluster"]["member"], "db_size_bytes": LARGE}
        sent["cluster"]["member"] = None if self.ordered else member
        return sent

    async def post(self, route, *_):
        """Accept the order. A preview stops nothing."""
        self.ordered = self.ordered or not route.endswith("/preview")
        return {"order": 2, "new": True}

    async def save_changes(self, **_options):
        """There are none."""


class CommandTests(SynchronousTestCase):
    """Commands wait longer for a member, but not for ever."""

    def assert_waits(self, command, seconds) -> None:
        """It gives up after so long."""
        self.enterContext(redirect_stderr(io.StringIO()))
        clock = MemoryReactorClock()
        running = Deferred.fromCoroutine(command(StoppingDaemon("", clock)))
        clock.pump([1, seconds - 1])
        self.assertNoResult(running)
        clock.advance(2)
        self.failureResultOf(running, NoProgress)

    def test_restart(self) -> None:
        """``e2d restart``."""
        self.assert_waits(partial(_restart, yes=True), 1660)

    def test_rolling_restart(self) -> None:
        """``e2d restart --rolling``."""
        self.assert_waits(restart_all, 1720)

    def test_defrag(self) -> None:
        """``e2d defrag``."""
        self.assert_waits(partial(_defragment, yes=True), 2500)


class SlowCallTests(SynchronousTestCase):
    """Hashes, compactions and online defragmentations."""

    def test_limit(self) -> None:
        """The size that the member reports extends the time limit."""
        clock, channel = MemoryDaemonReactor(), SilentChannel()
        self.patch(Connection, "_make_channel", lambda *_: channel)
        client = EtcdClient(clock, AtOnce(), Address("127.0.0.1", 2379))
        running = Deferred.fromCoroutine(client.defragment())
        channel.calls[0][1](None, "", SimpleNamespace(dbSize=LARGE, header=Header(1)))
        clock.pump([0, 2199])
        self.assertNoResult(running)
        clock.advance(2)
        self.failureResultOf(running, EtcdUnavailable)


class SilentLearnerTests(removals.RemovalTests):
    """A spare is silent while it is defragmented, and while etcd reads its database."""

    IDLE = builders.member_id(3), RemovalReason.IDLE

    def silent(self, state):
        """A large cluster with a silent learner, whose e2d announces this."""
        seen = builders.with_node(
            builders.with_learner(builders.cluster(3, voters=2), 3),
            builders.holder(3, state=state),
            builders.says(DataKind.HOLDS, builders.member_ref(3)),
        )
        large = evolve(seen.status, db_size_bytes=LARGE)
        return builders.mute(evolve(seen, status=large), 3)

    def test_starting(self) -> None:
        """It stays for as long as that may take."""
        seen = self.silent(NodeStatus.PENDING)
        self.assertIn("idle", self.kept(seen, 1659.0))
        self.assertEqual(self.removed(seen, 1660.0), self.IDLE)

    def test_not_starting(self) -> None:
        """One that is cut off, or whose machine has died, is removed after a minute."""
        cut_off = self.silent(NodeStatus.LEARNING)
        self.assertEqual(self.removed(cut_off, 60.0), self.IDLE)
        dead = builders.dead(self.silent(NodeStatus.PENDING), 3)
        self.assertEqual(self.removed(dead, 60.0), self.IDLE)


def slow_down_hashes(case, clock, seconds) -> None:
    """Like etcd, the fake hashes what it has when it is asked."""
    hash_kv = FakeEtcdClient.hash_kv

    async def slowly(client, revision):
        answer = await hash_kv(client, revision)
        return await deferLater(clock, seconds, lambda: answer)

    case.patch(FakeEtcdClient, "hash_kv", slowly)


class HashedSnapshotTests(SavingCase):
    """A snapshot for a drill."""

    def test_slow_hash(self) -> None:
        """The store is not reported to hang while etcd hashes its keys."""
        self.start()
        slow_down_hashes(self, self.saving.clock, 700)
        saving = Deferred.fromCoroutine(self.service.request(Reason.HASHED_DRILL))
        self.saving.pass_seconds(1500)
        self.successResultOf(saving)
        self.assertEqual(self.said(LogLevel.error), [])


class ComparisonTests(members.MembersCase):
    """The comparison that ends a restore."""

    def test_compaction(self) -> None:
        """Members take turns, until compactions have come between them twice."""
        slow_down_hashes(self, self.clock, 400)
        jobs, peers = JobRunner(self.clock), self.world.peers(self.leader)
        unused = dict.fromkeys(["server", "directory", "restorer", "claims"])
        runner = RecoveryRunner(client=self.client, peers=peers, jobs=jobs, **unused)
        results = []
        for _ in range(3):
            self.done(runner.perform(StartJob(CompareKeys(self.ids()))))
            self.clock.pump([1] * 300)
            self.put(b"later")
            self.done(self.client.compact(self.done(self.client.status()).revision))
            self.clock.pump([1] * 200)
            results += [job.result for job in jobs.jobs().values()]
        self.assertEqual(results, [None, None, ()])


class DrillTests(DrillCase):
    """A member does not answer while it hashes, so the next node gets its duties."""

    seen = builders.cluster(3)

    def view(self):
        """Of a large cluster whose members answer as in ``seen``."""
        return evolve(
            drill_view(self.seen),
            keys=super().view().keys,
            leads_others=False,
            database_bytes=LARGE,
        )

    @slow
    def test_one_at_a_time(self) -> None:
        """That node begins no drill, until the silence is too long for a hash."""
        self.room = evolve(self.room, disk_bytes=10 * LARGE)
        self.run_for(3)
        self.seen = builders.mute(self.seen, 3)
        self.saving.pass_seconds(1590)
        self.assertEqual(self.drills.report().passed, 0)
        self.saving.pass_seconds(20)
        self.assertEqual(self.drills.report().passed, 1)

    def test_log_before_hash(self) -> None:
        """The drill waits for the change log before the hash stalls its writer."""
        slow_down_hashes(self, self.saving.clock, 700)
        self.room, asked = evolve(self.room, disk_bytes=10 * LARGE), []
        self.run_for(0)
        self.drills._await_log = lambda revision: asked.append(revision) or Deferred()
        self.saving.pass_seconds(20)
        self.assertEqual(len(asked), 1)
