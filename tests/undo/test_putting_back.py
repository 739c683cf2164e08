"""Tests of `e2d.undo.putting_back`."""

from collections import Counter
from random import Random
from types import SimpleNamespace

from attrs import evolve

from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.leases import counterpart
from e2d.interfaces import EtcdDenied, EtcdUnavailable
from e2d.undo import putting_back
from e2d.undo.putting_back import MAX_NAMED_KEYS, RETRIES, Fate, Quota, UndoPlan, Writer
from e2d.undo.temporary_files import UndoError
from tests.options import LONG, examples, slow, thorough
from tests.simulation.changed import load_changed
from tests.undo.samples import compared
from tests.undo.simulated import Story, now, one_etcd

SEEDS = range(5000 if LONG else examples(100))

PAST = {
    b"deleted": b"1",
    b"changed": b"1",
    b"same": b"1",
    b"lease/deleted": (b"1", 5),
    b"lease/changed": (b"1", 5),
    b"/.e2d/deleted": b"1",
}
PRESENT = {
    b"changed": b"2",
    b"same": b"1",
    b"added": b"2",
    b"lease/changed": b"2",
    b"/_e2d/added": b"2",
}


async def times_out(*_arguments):
    """A request that etcd does not answer."""
    raise EtcdUnavailable("n1", "timed out")


class PlanTests(SynchronousTestCase):
    """`UndoPlan`."""

    def fates(self, *, overwrite):
        """The keys of each fate."""
        tally, _ = UndoPlan(compared(PAST, PRESENT, gone=[5]), overwrite).preview()
        return {fate: keys for fate, keys in tally.keys.items() if keys}

    def test_default(self) -> None:
        """Only deleted keys are written."""
        self.assertEqual(
            self.fates(overwrite=False),
            {
                Fate.PUT_BACK: [b"deleted"],
                Fate.CHANGED: [b"changed", b"lease/changed"],
                Fate.ADDED: [b"added"],
                Fate.LEASE_GONE: [b"lease/deleted"],
                Fate.OWN: [b"/.e2d/deleted", b"/_e2d/added"],
            },
        )

    def test_overwrite(self) -> None:
        """It still leaves e2d's own keys, and those whose lease has ended."""
        self.assertEqual(
            self.fates(overwrite=True),
            {
                Fate.PUT_BACK: [b"deleted"],
                Fate.OVERWRITTEN: [b"changed"],
                Fate.REMOVED: [b"added"],
                Fate.LEASE_GONE: [b"lease/deleted", b"lease/changed"],
                Fate.OWN: [b"/.e2d/deleted", b"/_e2d/added"],
            },
        )

    def test_leader(self) -> None:
        """A former leader does not get its key back, even if its lease lives."""
        past = {b"a/leader": (b"1", 5), b"b/leader": (b"1", 5), b"team/leader": b"1"}
        comparison = compared(past, {b"a/leader": b"2"})
        tally, _ = UndoPlan(comparison, overwrite=True).preview()
        self.assertCountEqual(tally.keys[Fate.LEADER], [b"a/leader", b"b/leader"])
        self.assertEqual(tally.keys[Fate.PUT_BACK], [b"team/leader"])

    def test_released_lock(self) -> None:
        """Its key is not put back, whether or not its lease has ended."""
        past = {b"lock/5": (b"", 5), b"lock/6": (b"", 6), b"node6": (b"", 6)}
        tally, _ = UndoPlan(compared(past, {}, gone=[5]), overwrite=False).preview()
        self.assertEqual(tally.keys[Fate.LOCK], [b"lock/5", b"lock/6"])
        self.assertEqual(tally.keys[Fate.PUT_BACK], [b"node6"])

    def test_moved_lock(self) -> None:
        """It is still a lock after a restore has moved it to another lease."""
        past = {b"lock/5": (b"", counterpart(5))}
        tally, _ = UndoPlan(compared(past, {}), overwrite=False).preview()
        self.assertEqual(tally.keys[Fate.LOCK], [b"lock/5"])

    def test_held_lock(self) -> None:
        """Its key is neither deleted nor overwritten."""
        present = {b"lock/5": (b"", 5), b"leader/6": (b"new", 6)}
        comparison = compared({b"leader/6": (b"old", 6)}, present)
        tally, _ = UndoPlan(comparison, overwrite=True).preview()
        self.assertEqual((tally.counts[Fate.LOCK], tally.writes), (2, 0))

    def test_switchover(self) -> None:
        """Patroni gets no old order to switch over."""
        order = b'{"leader":"pg1","member":"pg2"}'
        past = {b"a/failover": order, b"b/failover": order, b"dns/failover": b"on"}
        comparison = compared(past, {b"a/failover": b"{}"})
        tally, _ = UndoPlan(comparison, overwrite=True).preview()
        self.assertCountEqual(tally.keys[Fate.LEADER], [b"a/failover", b"b/failover"])
        self.assertEqual(tally.keys[Fate.PUT_BACK], [b"dns/failover"])

    def test_other_failover(self) -> None:
        """Another application's key of that name is put back."""
        past = {
            b"a/failover": b'{"leader":"db1","timeout":30}',
            b"b/failover": b'{"member":["db1","db2"]}',
        }
        tally, _ = UndoPlan(compared(past, {}), overwrite=False).preview()
        self.assertCountEqual(tally.keys[Fate.PUT_BACK], past)

    def test_synchronous_servers_added(self) -> None:
        """Patroni's list of them is not deleted, or any replica could win."""
        present = {b"a/sync": b'{"leader":"pg1","quorum":0,"sync_standby":"pg2"}'}
        tally, _ = UndoPlan(compared({}, present), overwrite=True).preview()
        self.assertEqual(tally.counts[Fate.LEADER], 1)

    def test_synchronous_servers(self) -> None:
        """Patroni's list of them is put back if it is missing, but never replaced."""
        old = b'{"leader":"pg1","quorum":0,"sync_standby":"pg2"}'
        past = {b"a/sync": old, b"b/sync": old, b"git/sync": b"on"}
        present = {b"a/sync": old.replace(b"pg2", b"pg3"), b"git/sync": b"off"}
        tally, _ = UndoPlan(compared(past, present), overwrite=True).preview()
        self.assertEqual(tally.keys[Fate.LEADER], [b"a/sync"])
        self.assertEqual(tally.keys[Fate.PUT_BACK], [b"b/sync"])
        self.assertEqual(tally.keys[Fate.OVERWRITTEN], [b"git/sync"])

    def test_many(self) -> None:
        """All are counted and measured, but not all are named."""
        past = {b"%d" % number: bytes(1000) for number in range(2 * MAX_NAMED_KEYS)}
        plan = UndoPlan(compared(past, {b"added": bytes(10**7)}), overwrite=False)
        tally, size = plan.preview()
        self.assertEqual(
            (tally.writes, len(tally.keys[Fate.PUT_BACK])), (2000, MAX_NAMED_KEYS)
        )
        self.assertTrue(2_000_000 < size < 5_000_000, size)


class WriterTests(SynchronousTestCase):
    """`Writer` and `Quota`."""

    def setUp(self) -> None:
        """An empty etcd."""
        self.clock = Clock()
        self.client, self.machine = one_etcd(self.clock, Random(0))
        self.writer = Writer(self.clock, self.client)

    def quota(self, size, *, is_agent=False, peer=None, **answers):
        """Make one for a member without metrics. By default no peer answers."""
        peers = SimpleNamespace(client=lambda _urls: peer)
        client = SimpleNamespace(
            alarms=self.client.alarms,
            status=self.client.status,
            members_serializable=self.client.members_serializable,
            gauge=lambda _name: succeed(None),
        )
        vars(client).update(answers)
        self.notes = []
        return Quota(self.clock, client, peers, size, is_agent, self.notes.append)

    def test_quota_times_out(self) -> None:
        """The cause is named. A configured quota is used instead, with a note."""
        unknown = self.quota(None, is_agent=True, gauge=times_out)
        failure = self.failureResultOf(unknown.require(1), UndoError)
        self.assertIn("timed out", str(failure.value))
        self.successResultOf(self.quota(10**9, gauge=times_out).require(1))
        self.assertIn("timed out", str(self.notes))

    def test_raised_quota(self) -> None:
        """It does not count before etcd has been restarted with it."""
        quota = self.quota(10**9, gauge=lambda _name: succeed(10**6))
        self.failureResultOf(quota.require(10**7), UndoError)

    def test_no_metrics(self) -> None:
        """The operator learns that the quota is only assumed."""
        self.successResultOf(self.quota(10**9).require(1))
        self.assertIn("assuming", str(self.notes))

    def test_quota_of_peer(self) -> None:
        """A member that still runs with a lower quota sets the limit."""
        [own] = now(self.client.members_serializable())
        members = [own, evolve(own, member_id=7)]
        peer = SimpleNamespace(
            status=self.client.status, gauge=lambda _name: succeed(10**6)
        )
        quota = self.quota(
            10**9, peer=peer, members_serializable=lambda: succeed(members)
        )
        self.failureResultOf(quota.require(10**7), UndoError)

    def test_silent_member(self) -> None:
        """It prevents no undo, but is named once."""
        healthy = self.quota(10**9, gauge=lambda _name: succeed(10**9))
        self.successResultOf(healthy.require(1))
        self.assertEqual(self.notes, [])
        [own] = now(self.client.members_serializable())
        members = [own, evolve(own, member_id=7, name="silent")]
        quota = self.quota(10**9, members_serializable=lambda: succeed(members))
        self.successResultOf(quota.require(1))
        self.successResultOf(quota.require(1))
        self.assertEqual(str(self.notes).count("silent"), 1)

    def test_unmeasured_write(self) -> None:
        """A write for which etcd did not tell its size gets a note."""
        taking = Deferred.fromCoroutine(self.quota(10**9, status=times_out).take(1))
        self.clock.advance(60)
        self.successResultOf(taking)
        self.assertIn("timed out", str(self.notes))

    def write(self, past, together=1):
        """Put these keys back."""
        plan = UndoPlan(compared(past, {}, together=together), overwrite=False)
        return Deferred.fromCoroutine(self.writer.run(plan, lambda _tried: None))

    def test_few_keys_near_quota(self) -> None:
        """They fit where a megabyte does not, but not into the last two percent."""
        status = evolve(now(self.client.status()), db_size_bytes=96_000_000)
        self.patch(type(self.client), "status", lambda _self: succeed(status))
        self.successResultOf(self.quota(100_000_000).require(100))
        self.failureResultOf(self.quota(100_000_000).require(1_000_000), UndoError)
        self.failureResultOf(self.quota(97_000_000).require(100), UndoError)

    def test_transactions(self) -> None:
        """Each has up to 128 keys, or a mebibyte."""
        self.successResultOf(self.write({b"a%d" % n: b"" for n in range(257)}))
        self.assertEqual(now(self.client.revision()), 1 + 3)
        self.successResultOf(self.write({b"b%d" % n: bytes(400_000) for n in range(3)}))
        self.assertEqual(now(self.client.revision()), 1 + 3 + 2)

    def test_whole_revisions(self) -> None:
        """Keys of one revision stay together, also if a key beside them has raced."""
        keys = [b"%03d" % number for number in range(300)]
        now(self.client.put(keys[0], b"raced", None))
        self.successResultOf(self.write(dict.fromkeys(keys[::-1], b""), together=3))
        revisions = [now(self.client.get(key)).mod_revision for key in keys[3:]]
        self.assertEqual(revisions[::3], revisions[2::3])
        self.assertEqual(revisions, sorted(revisions, reverse=True))

    def test_surprises(self) -> None:
        """Keys that cannot be written are named. One that is there already is done."""
        now(self.client.put(b"raced", b"2", None))
        now(self.client.put(b"there", b"1", None))
        past = {b"lease": (b"1", 5), b"plain": b"1", b"raced": b"1", b"there": b"1"}
        self.successResultOf(self.write(past))
        self.assertEqual(
            {fate: keys for fate, keys in self.writer.done.keys.items() if keys},
            {
                Fate.PUT_BACK: [b"plain", b"there"],
                Fate.LEASE_GONE: [b"lease"],
                Fate.RACED: [b"raced"],
            },
        )

    def test_denied(self) -> None:
        """Another refusal ends the restore."""
        self.client.denial = EtcdDenied("PERMISSION_DENIED", "permission denied")
        self.failureResultOf(self.write({b"a": b"", b"b": b""}), EtcdDenied)

    def test_down(self) -> None:
        """It waits for etcd, but not for ever."""
        self.machine.process.kill()
        writing = self.write({b"a": b""})
        self.clock.pump([1] * (RETRIES - 1))
        self.assertNoResult(writing)
        self.clock.advance(1)
        self.failureResultOf(writing, EtcdUnavailable)

    def test_read_times_out(self) -> None:
        """The read after a failed condition is tried again too."""
        now(self.client.put(b"a", b"1", None))
        client = SimpleNamespace(transact=self.client.transact, get=times_out)
        self.writer = Writer(self.clock, client)
        writing = self.write({b"a": b"1"})
        client.get = self.client.get
        self.clock.advance(1)
        self.successResultOf(writing)
        self.assertEqual(self.writer.done.writes, 1)

    def test_fills_meanwhile(self) -> None:
        """It stops before the quota, whatever was estimated."""
        self.writer = Writer(self.clock, self.client, self.quota(8_000_000))
        writing = self.write({b"%d" % n: bytes(100_000) for n in range(100)})
        self.clock.pump([1] * 100)
        self.failureResultOf(writing, UndoError)
        self.assertTrue(30 < self.writer.done.writes < 76, self.writer.done.writes)

    def test_room(self) -> None:
        """The keys must fit into the quota, and etcd must have no alarm."""
        now(self.quota(10_000).require(1000))
        full = self.failureResultOf(self.quota(10_000).require(9999), UndoError)
        self.assertIn("quota", full.getErrorMessage())
        now(self.client.raise_alarm(now(self.client.status()).member_id, "NOSPACE"))
        alarm = self.failureResultOf(self.quota(10_000).require(1), UndoError)
        self.assertIn("alarm", alarm.getErrorMessage())


class SimulationTests(SynchronousTestCase):
    """Restores among racing writers, lost answers, low limits and interrupts."""

    @slow
    def test_seeds(self) -> None:
        """No write of another client is lost, and all other keys come back."""
        fates, reruns = Counter(), 0
        for seed in SEEDS:
            story = Story(putting_back, seed)
            try:
                story.run()
            except AssertionError as error:
                self.fail(f"seed {seed}: {error}")
            fates += story.done.counts
            reruns += story.runs - 1
        special = {Fate.OWN, Fate.LEADER, Fate.LOCK, Fate.STALE_INDEX}
        special |= {Fate.RUNNING, Fate.LOST}
        self.assertEqual({*fates}, {*Fate} - special)
        self.assertGreater(reruns, len(SEEDS) // 10)

    def caught(self, finding, old, new) -> None:
        """Some seed has this finding if a piece of the code is replaced."""
        name = "undo.putting_back"
        code = load_changed(self.id(), [name], [(name, old, new)], [name])[name]
        for seed in SEEDS:
            try:
                Story(code, seed).run()
            except AssertionError as error:
                if str(error).startswith(finding):
                    return
        self.fail("the mutant has survived")

    @thorough
    def test_mutant_without_condition(self) -> None:
        """It writes whatever has happened."""
        old = "revision) for old in batch]"
        self.caught("lost a write", old, "revision) for old in ()]")

    @thorough
    def test_mutant_overwrites_blindly(self) -> None:
        """It has conditions only for the keys that it would write by default."""
        old = "revision) for old in batch]"
        new = "revision) for old in batch if not old.revision]"
        self.caught("lost a write", old, new)

    @thorough
    def test_mutant_without_history(self) -> None:
        """It puts back a key that was deleted again while the question waited."""
        self.caught("lost a write", "return is_found and", "return False and")

    @thorough
    def test_mutant_without_halves(self) -> None:
        """It gives up all keys of a transaction for one."""
        old = "elif half :="
        new = "elif batch[1:]: [self.done.add(failure, e.key) for _, e in batch]"
        self.caught("not restored", old, f"{new}\n        {old}")

    @thorough
    def test_mutant_drops_leases(self) -> None:
        """Its keys stay for ever."""
        self.caught("not restored", "if difference.lease else", "if False else")

    @thorough
    def test_mutant_without_retries(self) -> None:
        """A lost answer ends it."""
        self.caught("failed", "RETRIES = 30", "RETRIES = 0")
