"""Tests of `e2d.snapshots.restoring.patroni`."""

from datetime import UTC, datetime

from twisted.logger import Logger, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.etcd_keys import PATRONI, RESTORED, read_keys
from e2d.snapshots.restoring import patroni
from tests.options import slow, thorough
from tests.packaging.tree import ROOT
from tests.simulation.changed import load_changed
from tests.snapshots.restoring.databases import Model

AT = datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC)
SYSTEM_ID = b"7310452398871234567"
SWITCHOVER = (
    b'{"leader":"pg1","member":"pg2","scheduled_at":"2026-01-02T23:00:00+00:00"}'
)


class PrepareElectionTests(SynchronousTestCase):
    """`prepare_election`."""

    def setUp(self) -> None:
        """Begin with an empty etcd."""
        self.etcd = Model()

    def put(self, plain, leased) -> None:
        """Write keys without a lease, and keys with one each."""
        for key in (*plain, *leased):
            lease = self.etcd.grant() if key in leased else 0
            value = SYSTEM_ID if key.endswith(b"/initialize") else b"pg1"
            self.etcd.put(key, value, lease)

    def delete(self) -> str:
        """Call it, and return its log."""
        events = []

        def prepare(keys) -> None:
            self.is_synchronous = patroni.is_synchronous(keys)
            deleted = patroni.prepare_election(keys, 9, AT)
            patroni.log_deleted(Logger(observer=events.append), deleted)

        self.etcd = self.etcd.restored(self.mktemp(), prepare)
        return "\n".join(map(formatEvent, events))

    def test_any_prefix(self) -> None:
        """Each cluster of Patroni loses the key, and the log names it."""
        leaders = [b"/service/a/leader", b"/db/b/0/leader"]
        self.put([b"/service/a/initialize", b"/db/b/0/initialize"], leaders)
        self.assertIn("/db/b/0/leader", self.delete())
        self.assertEqual([self.etcd.keys.get(key) for key in leaders], [None, None])

    def test_other_keys(self) -> None:
        """A key stays without the lease, the name, or Patroni's key beside it."""
        self.put(
            [b"/a/initialize", b"/a/leader"], [b"/a", b"/a/members/x", b"/b/leader"]
        )
        before = self.etcd.revision
        self.assertEqual(self.delete(), "")
        self.assertEqual(self.etcd.revision, before)

    def test_same_names(self) -> None:
        """Another application keeps such keys, since it has no system ID."""
        self.put([], [b"/a/leader", b"/a/members/x"])
        self.etcd.put(b"/a/failover", b'{"leader":"x"}')
        self.etcd.put(b"/a/sync", b'{"leader":"x"}')
        for value in (b"", b"1", b"true", b"2026-01-02"):
            self.etcd.put(b"/a/initialize", value)
            before = self.etcd.revision
            self.assertEqual(self.delete(), "")
            self.assertEqual(self.etcd.revision, before)
            self.assertFalse(self.is_synchronous)

    def test_deleted_before(self) -> None:
        """A key that only the history has is not deleted again."""
        self.put([b"/a/initialize", b"/a/failover"], [b"/a/members/pg1"])
        self.etcd.delete(b"/a/failover")
        self.assertEqual(self.delete(), "")

    def notes(self, cluster: bytes = b"9") -> dict:
        """What the status of a restored cluster reads."""
        pairs = {RESTORED: b'{"cluster":"%s"}' % cluster}
        if row := self.etcd.keys.get(PATRONI):
            pairs[PATRONI] = row.value
        return read_keys(pairs.items()).patroni

    def test_switchover(self) -> None:
        """It is deleted and named, and the member keeps its lease."""
        self.put([b"/a/initialize"], [b"/a/leader", b"/a/members/pg1"])
        self.etcd.put(b"/a/failover", SWITCHOVER)
        member = self.etcd.keys[b"/a/members/pg1"]
        self.assertIn("23:00", self.delete())
        self.assertNotIn(b"/a/failover", self.etcd.keys)
        self.assertEqual(self.notes(), {"switchover": AT})
        self.assertEqual([*self.etcd.leases], [member.lease])

    def test_in_the_middle_of_a_failover(self) -> None:
        """A backup without a leader key is recognized by a member's key."""
        self.put([b"/a/initialize"], [b"/a/members/pg1"])
        self.etcd.put(b"/a/failover", b'{"member":"pg2"}')
        self.delete()
        self.assertNotIn(b"/a/failover", self.etcd.keys)

    def test_nothing_to_say(self) -> None:
        """Patroni leaves empty keys after a switchover, and an empty sync is off."""
        self.put([b"/a/initialize"], [b"/a/leader"])
        self.etcd.put(b"/a/failover", b"{}")
        self.etcd.put(b"/a/sync", b'{"leader":null,"sync_standby":null}')
        self.assertNotIn("failover", self.delete())
        self.assertEqual((self.notes(), self.is_synchronous), ({}, False))

    def test_synchronous_mode(self) -> None:
        """The mode is found. Its key stays, or any replica could win."""
        self.put([b"/a/initialize"], [b"/a/leader"])
        self.etcd.put(b"/a/sync", b'{"leader":"pg1","sync_standby":null}')
        self.delete()
        self.assertIn(b"/a/sync", self.etcd.keys)
        self.assertEqual((self.notes(), self.is_synchronous), ({}, True))

    def test_two_clusters(self) -> None:
        """One cluster of Patroni has a switchover, and the other has that mode."""
        self.put([b"/a/initialize", b"/b/initialize"], [b"/a/leader", b"/b/leader"])
        self.etcd.put(b"/a/failover", SWITCHOVER)
        self.etcd.put(b"/b/sync", b'{"leader":"pg1"}')
        self.delete()
        self.assertEqual(self.notes(), {"switchover": AT})
        self.assertTrue(self.is_synchronous)

    def test_stored_note(self) -> None:
        """Its stored form stays readable, but a later restore does not revive it."""
        note = (ROOT / "tests/fixtures/released/patroni-1.json").read_bytes()
        self.etcd.put(PATRONI, note)
        self.assertEqual(self.notes(b"8"), {"switchover": AT})
        self.assertEqual(self.notes(), {})
        self.put([b"/a/initialize"], [b"/a/leader"])
        self.etcd.put(b"/a/failover", SWITCHOVER)
        self.delete()
        self.assertEqual(self.notes(), {"switchover": AT})
        self.assertEqual(self.etcd.keys[PATRONI].version, 2)

    def test_note_of_1_6(self) -> None:
        """Its member ``sync`` is ignored."""
        note = b'{"cluster":"9","sync":"%s","switchover":"%s"}'
        self.etcd.put(PATRONI, note % ((AT.isoformat().encode(),) * 2))
        self.assertEqual(self.notes(), {"switchover": AT})

    @slow
    def test_many_leases(self) -> None:
        """The leader is found behind any number of them."""
        self.put([b"/a/initialize"], [])
        for number in range(6000):
            self.etcd.put(b"%d" % number, lease=self.etcd.grant())
        self.put([], [b"/a/leader"])
        self.assertIn("/a/leader", self.delete())

    def caught(self, old, new, test) -> None:
        """A test fails with this edit."""
        name = "snapshots.restoring.patroni"
        mutant = load_changed(old, [name], [(name, old, new)], [name])[name]
        self.patch(patroni, "prepare_election", mutant.prepare_election)
        self.assertRaises(self.failureException, test)

    @thorough
    def test_mutant_keeps_key(self) -> None:
        """The old primary would promote itself."""
        self.caught(
            "deleted[prefix + LEADER_SUFFIX] = leader.value",
            "pass",
            self.test_any_prefix,
        )

    @thorough
    def test_mutant_takes_any_leader(self) -> None:
        """Another application would lose its key."""
        self.caught('rb"[0-9]{10,20}"', 'rb".*"', self.test_same_names)

    @thorough
    def test_mutant_keeps_switchover(self) -> None:
        """Its candidate would promote itself beside the primary."""
        self.caught(
            "deleted[prefix + FAILOVER_SUFFIX] = failover.value",
            "pass",
            self.test_switchover,
        )
