"""Early compaction and recounts, by the real services on a fake etcd."""

from types import SimpleNamespace

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.logger import Logger, formatEvent

from e2d.cluster.situation import Situation
from e2d.etcd.compaction import oldest_revision
from e2d.etcd.recount import RECOUNT_SECONDS, Recounts
from e2d.etcd.repair import EAGER_SECONDS, SAVE_SECONDS, SpaceRepair
from e2d.interfaces import EtcdRefused
from e2d.model import DataKind, RecoveryRecord, RestorePhase
from e2d.model.maintenance import MaintenanceReport, Space
from tests.cluster.builders import (
    THREE,
    cluster,
    holder,
    member_id,
    member_ref,
    says,
    with_node,
)
from tests.fakes.worlds import WorldCase

QUOTA = 100_000
VALUE = b"x" * 500


class Lagging:
    """A client whose member counts freed pages only after a commit, as 3.4 does."""

    def __init__(self, client) -> None:
        self._client, self._stale, self._size = client, None, 0
        self.calls = []

    def __getattr__(self, name):
        """Pass a call on, and record it."""
        self.calls.append(name)
        if name in {"put", "grant_lease", "raise_alarm"}:
            self._stale = None
        return getattr(self._client, name)

    async def status(self):
        """See `IEtcdClient.status`."""
        self.calls.append("status")
        return await self.unrecorded_status()

    async def unrecorded_status(self):
        """The same, for the loop."""
        status = await self._client.status()
        used = self._stale or status.db_size_in_use_bytes
        self._size = max(self._size, used)
        return evolve(status, db_size_bytes=self._size, db_size_in_use_bytes=used)

    async def compact(self, revision) -> None:
        """See `IEtcdClient.compact`."""
        self.calls.append("compact")
        self._stale = (await self.unrecorded_status()).db_size_in_use_bytes
        await self._client.compact(revision)


class CompactionCase(WorldCase):
    """The test case is the loop, which takes a turn every five seconds."""

    compacts = True

    def setUp(self) -> None:
        """Node 1 is the coordinator."""
        super().setUp()
        self.found("n1")
        self.direct = self.world.client("n1")
        self.client = Lagging(self.direct)
        self.seen = evolve(cluster(), space=Space(quota_bytes=QUOTA))
        self.logged, self.turns, self.keys, self.last = [], 0, 0, None
        self.awaited, self.stored = [], None
        self.repair = SpaceRepair(
            clock=self.clock,
            loop=self,
            client=self.client,
            defragmenter=None,
            snapshots=None,
            await_log=self.await_log,
            compacts=lambda: self.compacts,
            log=Logger(observer=lambda event: self.logged.append(formatEvent(event))),
        )
        self.run_service(self.repair)

    async def await_log(self, revision) -> None:
        """Wait for the change log, if a test has one."""
        self.awaited.append(revision)
        if self.stored is not None:
            await self.stored

    def run_service(self, service) -> None:
        """Run it until the test ends."""
        service.startService()
        self.addCleanup(lambda: self.successResultOf(service.stopService()))

    def last_situation(self) -> Situation:
        """See `ILoop.last_situation`."""
        if self.last is None or self.clock.seconds() >= self.last.observation.now + 5:
            self.observe()
        return self.last

    async def next_situation(self) -> Situation:
        """See `ILoop.next_situation`."""
        self.turns += 1
        return self.observe()

    def observe(self) -> Situation:
        """Take a turn."""
        real = self.done(self.client.unrecorded_status())
        own = self.seen.status
        status = evolve(
            real, cluster_id=own.cluster_id, member_id=own.member_id, leader=own.leader
        )
        answers = {each: evolve(status, member_id=each) for each in self.seen.answers}
        now = self.clock.seconds()
        seen = evolve(self.seen, now=now, status=status, answers=answers)
        self.last = Situation(seen, THREE)
        return self.last

    def wait(self, seconds: float = 10) -> None:
        """Let time pass."""
        self.clock.pump([0.125] * int(8 * seconds))

    def used(self) -> float:
        """The part of the quota that is really in use."""
        return self.done(self.direct.status()).db_size_in_use_bytes / QUOTA

    def grow(self, share: float, *, new: bool = False) -> None:
        """Write at once, until that part of the quota is in use."""
        while self.used() < share:
            self.keys += new
            self.done(self.client.put(b"key/%d" % self.keys, VALUE, None))

    def kept(self) -> float:
        """The part of all revisions that can be read."""
        newest = self.done(self.direct.status()).revision
        oldest = self.done(oldest_revision(self.direct, newest))
        return (newest - oldest) / (newest - 1)


class EarlyTests(CompactionCase):
    """Before the alarm."""

    def assert_keeps_all(self) -> None:
        """History fills the database, and is not compacted."""
        self.wait()
        self.grow(0.8)
        self.wait()
        self.assertEqual(self.kept(), 1)

    def test_as_little_as_helps(self) -> None:
        """Half of the history stays if that is enough, and the log says so once."""
        self.wait()
        self.grow(0.68)
        self.wait()
        self.assertEqual(self.kept(), 1)
        self.grow(0.72)
        self.wait(60)
        self.assertLess(abs(self.kept() - 1 / 2), 0.02)
        [line] = self.logged
        self.assertRegex(line, r"early, up to revision \d+, because")

    def test_waits_for_the_change_log(self) -> None:
        """Nothing is compacted before the log has the revision."""
        self.stored = Deferred()
        self.wait()
        self.grow(0.72)
        self.wait()
        self.assertEqual(self.kept(), 1)
        self.stored.callback(True)
        self.wait()
        newest = self.done(self.direct.status()).revision
        self.assertEqual(
            [self.done(oldest_revision(self.direct, newest))], self.awaited
        )

    def test_never_all_and_no_loop(self) -> None:
        """If it does not help, a 16th stays until the database has grown again."""
        self.wait()
        self.grow(0.69, new=True)
        self.grow(0.9)
        self.wait(120)
        self.assertLess(abs(self.kept() - 1 / 16), 0.02)
        self.grow(self.used() + 0.03)
        self.wait(60)
        self.assertEqual(self.client.calls.count("compact"), 3)
        self.grow(self.used() + 0.03)
        self.wait()
        self.assertGreater(self.client.calls.count("compact"), 3)

    def test_new_keys(self) -> None:
        """They lose no history, and are not counted again and again."""
        self.wait()
        self.grow(0.9, new=True)
        self.wait(30)
        self.client.calls.clear()
        self.wait(120)
        self.assertEqual((self.client.calls, self.kept()), ([], 1))

    def test_large_from_the_start(self) -> None:
        """A restart of e2d costs a database that does not grow no history."""
        self.grow(0.8)
        self.wait(60)
        self.assertEqual(self.kept(), 1)

    def test_flood(self) -> None:
        """It keeps up with a tenth of the quota a second."""
        self.wait()
        highest = 0
        for _ in range(150):
            self.grow(self.used() + 0.01)
            highest = max(highest, self.used())
            self.wait(0.125)
        self.assertLess(highest, 0.8)

    def test_idle(self) -> None:
        """It costs no request and no turn."""
        self.wait(120)
        self.assertEqual((self.client.calls, self.turns), ([], 0))

    def test_smallest_quota(self) -> None:
        """Another member's counts."""
        small = MaintenanceReport(quota_bytes=QUOTA // 2)
        state = evolve(says(DataKind.HOLDS, member_ref(2)), maintenance=small)
        self.seen = with_node(self.seen, holder(2), state)
        self.wait()
        self.grow(0.4)
        self.wait()
        self.assertLess(self.used(), 0.3)

    def test_interval_zero(self) -> None:
        """The operator wants all history."""
        self.compacts = False
        self.assert_keeps_all()

    def test_follower(self) -> None:
        """Only the coordinator compacts."""
        self.seen = evolve(cluster(leader=2), space=self.seen.space)
        self.assert_keeps_all()

    def test_paused(self) -> None:
        """On any node. It compacts when the pause ends."""
        before, paused = self.seen, says(DataKind.HOLDS, member_ref(2), paused=True)
        self.seen = with_node(before, holder(2), paused)
        self.assert_keeps_all()
        self.seen = before
        self.wait()
        self.assertLess(self.used(), 0.6)

    def test_corrupt(self) -> None:
        """The history is evidence."""
        self.seen = evolve(self.seen, alarms=(("a2", "CORRUPT"),))
        self.assert_keeps_all()

    def test_recovery(self) -> None:
        """The members' keys are still being compared."""
        record = RecoveryRecord(phase=RestorePhase.COMPARE)
        self.seen = evolve(self.seen, recovery_record=record)
        self.assert_keeps_all()

    def test_snapshot_stream(self) -> None:
        """It keeps the pages in use, and its hash would not be comparable."""
        space = Space(quota_bytes=QUOTA, snapshot_open=True)
        self.seen = evolve(self.seen, space=space)
        self.assert_keeps_all()

    def test_oldest_revision(self) -> None:
        """It is the one that was compacted to."""
        self.grow(0.1)
        self.done(self.direct.compact(7))
        self.assertEqual(self.done(oldest_revision(self.direct, 9)), 7)
        older = Deferred.fromCoroutine(self.direct.page(b"a", b"b", 1, 6))
        self.failureResultOf(older, EtcdRefused)


class RepairTests(CompactionCase):
    """Under the alarm, on a disk whose free space is not known."""

    def setUp(self) -> None:
        """History fills the database."""
        super().setUp()
        self.grow(1)
        alarms = tuple((f"{member_id(each):x}", "NOSPACE") for each in (1, 2, 3))
        self.seen = evolve(self.seen, alarms=alarms)

    def test_as_far_as_needed(self) -> None:
        """It sees at once that half of the history was enough, and leaves no alarm."""
        self.wait(1)
        self.assertLess(abs(self.kept() - 1 / 2), 0.02)
        self.assertEqual(self.done(self.direct.alarms()), {})

    def test_slow_snapshot(self) -> None:
        """The log says that the compaction does not wait for it any longer."""
        self.successResultOf(self.repair.stopService())
        hanging = SimpleNamespace(save_changes=Deferred)
        self.run_service(evolve(self.repair, snapshots=hanging))
        self.wait(SAVE_SECONDS + 10)
        self.assertRegex(str(self.logged), "without a snapshot.*compacting")

    def test_long_wait(self) -> None:
        """It takes no turns of the loop."""
        self.compacts = False
        self.wait(2 * EAGER_SECONDS)
        self.turns = 0
        self.wait(120)
        self.assertIn("disk", self.repair.doing.text)
        self.assertEqual(self.turns, 0)


class RecountTests(CompactionCase):
    """`Recounts`."""

    compacts = False

    def setUp(self) -> None:
        """Start it."""
        super().setUp()
        self.run_service(Recounts(clock=self.clock, loop=self, client=self.client))

    def test_after_a_compaction(self) -> None:
        """The freed pages of a large file are counted, at the same revision."""
        self.grow(0.9)
        revision = self.done(self.direct.status()).revision
        self.done(self.client.compact(revision))
        self.wait(RECOUNT_SECONDS + 1)
        status = self.done(self.client.status())
        self.assertLess(status.db_size_in_use_bytes, 0.1 * QUOTA)
        self.assertEqual(status.revision, revision)

    def test_small(self) -> None:
        """Nothing is written where no defragmentation can pay."""
        self.wait(3 * RECOUNT_SECONDS)
        self.assertEqual(self.client.calls, [])
