"""Tests of `e2d.operations.patroni`."""

from datetime import UTC, datetime
from random import Random
from types import SimpleNamespace

from twisted.internet.defer import fail
from twisted.internet.task import Clock
from twisted.logger import Logger, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.etcd_keys import PATRONI, RESTORED, read_keys
from e2d.interfaces import EtcdRefused, EtcdUnavailable
from e2d.operations import patroni
from tests.options import thorough
from tests.packaging.tree import ROOT
from tests.simulation.changed import load_changed
from tests.undo.simulated import now, one_etcd

AT = datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC)
SYSTEM_ID = b"7310452398871234567"
SWITCHOVER = (
    b'{"leader":"pg1","member":"pg2","scheduled_at":"2026-01-02T23:00:00+00:00"}'
)


class PrepareElectionTests(SynchronousTestCase):
    """`prepare_election`."""

    def setUp(self) -> None:
        """Start an empty etcd."""
        self.client, _ = one_etcd(Clock(), Random(0))

    def put(self, plain, leased) -> None:
        """Write keys without a lease, and keys with one each."""
        for key in (*plain, *leased):
            lease = now(self.client.grant_lease(30)) if key in leased else None
            value = SYSTEM_ID if key.endswith(b"/initialize") else b"pg1"
            now(self.client.put(key, value, lease))

    def delete(self, client) -> str:
        """Call it, and return its log."""
        events = []
        now(patroni.prepare_election(client, Logger(observer=events.append), 9, AT))
        return "\n".join(map(formatEvent, events))

    def test_any_prefix(self) -> None:
        """Each cluster of Patroni loses the key, and the log names it."""
        leaders = [b"/service/a/leader", b"/db/b/0/leader"]
        self.put([b"/service/a/initialize", b"/db/b/0/initialize"], leaders)
        self.assertIn("/db/b/0/leader", self.delete(self.client))
        self.assertEqual([now(self.client.get(key)) for key in leaders], [None, None])

    def test_other_keys(self) -> None:
        """A key stays without the lease, the name, or Patroni's key beside it."""
        self.put(
            [b"/a/initialize", b"/a/leader"], [b"/a", b"/a/members/x", b"/b/leader"]
        )
        before = now(self.client.revision())
        self.assertEqual(self.delete(self.client), "")
        self.assertEqual(now(self.client.revision()), before)

    def test_same_names(self) -> None:
        """Another application keeps such keys, since it has no system ID."""
        self.put([], [b"/a/leader", b"/a/members/x"])
        now(self.client.put(b"/a/failover", b'{"leader":"x"}', None))
        for value in (b"", b"1", b"true", b"2026-01-02"):
            now(self.client.put(b"/a/initialize", value, None))
            before = now(self.client.revision())
            self.assertEqual(self.delete(self.client), "")
            self.assertEqual(now(self.client.revision()), before)

    def test_leases_end_meanwhile(self) -> None:
        """All clusters are found before the first write, which may be slow."""
        self.put([b"/a/initialize", b"/b/initialize"], [b"/a/leader", b"/b/leader"])
        orders = (b"/a/failover", b"/b/failover")
        for key in orders:
            now(self.client.put(key, SWITCHOVER, None))

        async def transact(*parts):
            for lease in await self.client.leases():
                await self.client.revoke_lease(lease)
            return await self.client.transact(*parts)

        names = ("leases", "lease_keys", "get")
        real = {name: getattr(self.client, name) for name in names}
        self.delete(SimpleNamespace(transact=transact, **real))
        self.assertEqual([now(self.client.get(key)) for key in orders], [None, None])

    def notes(self, cluster: bytes = b"9") -> dict:
        """What the status of a restored cluster reads."""
        pairs = {RESTORED: b'{"cluster":"%s"}' % cluster}
        if row := now(self.client.get(PATRONI)):
            pairs[PATRONI] = row.value
        return read_keys(pairs.items()).patroni

    def test_switchover(self) -> None:
        """It is deleted and named, and the note outlasts a repetition of the step."""
        self.put([b"/a/initialize"], [b"/a/leader", b"/a/members/pg1"])
        now(self.client.put(b"/a/failover", SWITCHOVER, None))
        self.assertIn("23:00", self.delete(self.client))
        self.assertIsNone(now(self.client.get(b"/a/failover")))
        self.assertEqual(self.delete(self.client), "")
        self.assertEqual(self.notes(), {"switchover": AT})

    def test_in_the_middle_of_a_failover(self) -> None:
        """A backup without a leader key is recognized by a member's key."""
        self.put([b"/a/initialize"], [b"/a/members/pg1"])
        now(self.client.put(b"/a/failover", b'{"member":"pg2"}', None))
        self.delete(self.client)
        self.assertIsNone(now(self.client.get(b"/a/failover")))

    def test_nothing_to_say(self) -> None:
        """Patroni leaves empty keys after a switchover, and an empty sync is off."""
        self.put([b"/a/initialize"], [b"/a/leader"])
        now(self.client.put(b"/a/failover", b"{}", None))
        now(self.client.put(b"/a/sync", b'{"leader":null,"sync_standby":null}', None))
        self.assertNotIn("failover", self.delete(self.client))
        self.assertEqual(self.notes(), {})

    def test_synchronous_mode(self) -> None:
        """The key stays, or any replica could win. The operator is told."""
        self.put([b"/a/initialize"], [b"/a/leader"])
        now(self.client.put(b"/a/sync", b'{"leader":"pg1","sync_standby":null}', None))
        self.delete(self.client)
        self.assertIsNotNone(now(self.client.get(b"/a/sync")))
        self.assertEqual(self.notes(), {"sync": AT})

    def test_notes_add_up(self) -> None:
        """Those for two clusters of Patroni are both kept."""
        self.put([b"/a/initialize", b"/b/initialize"], [b"/a/leader", b"/b/leader"])
        now(self.client.put(b"/a/failover", SWITCHOVER, None))
        now(self.client.put(b"/b/sync", b'{"leader":"pg1"}', None))
        self.delete(self.client)
        self.assertEqual(self.notes(), {"switchover": AT, "sync": AT})

    def test_stored_note(self) -> None:
        """Its stored form stays readable, but a later restore does not revive it."""
        note = (ROOT / "tests/fixtures/released/patroni-1.json").read_bytes()
        now(self.client.put(PATRONI, note, None))
        self.assertEqual(self.notes(b"8"), {"switchover": AT})
        self.assertEqual(self.notes(), {})
        self.put([b"/a/initialize"], [b"/a/leader"])
        now(self.client.put(b"/a/sync", b'{"leader":"pg1"}', None))
        self.delete(self.client)
        self.assertEqual(self.notes(), {"sync": AT})

    def test_too_many_leases(self) -> None:
        """The log says that the search was incomplete."""
        self.patch(patroni, "MAX_LEASES", 1)
        self.put([], [b"a", b"b"])
        self.assertIn("patronictl", self.delete(self.client))

    def test_refused(self) -> None:
        """A refusal does not hold up the restore."""
        error = EtcdRefused("RESOURCE_EXHAUSTED", "too large")
        client = SimpleNamespace(leases=lambda: fail(error))
        self.assertIn("too large", self.delete(client))

    def test_one_refused(self) -> None:
        """The other leases are still searched."""
        self.put([b"/a/initialize"], [b"large", b"/a/leader"])

        async def lease_keys(lease):
            if b"large" in (keys := await self.client.lease_keys(lease)):
                raise EtcdRefused("RESOURCE_EXHAUSTED", "too large")
            return keys

        real = {
            name: getattr(self.client, name) for name in ("leases", "get", "transact")
        }
        log = self.delete(SimpleNamespace(lease_keys=lease_keys, **real))
        self.assertIn("too large", log)
        self.assertIsNone(now(self.client.get(b"/a/leader")))

    def test_no_answer(self) -> None:
        """Without an answer the step fails, so that it is repeated."""
        client = SimpleNamespace(leases=lambda: fail(EtcdUnavailable("n1", "timeout")))
        self.assertRaises(EtcdUnavailable, self.delete, client)

    def caught(self, old, new, test) -> None:
        """A test fails with this edit."""
        name = "operations.patroni"
        mutant = load_changed(old, [name], [(name, old, new)], [name])[name]
        self.patch(patroni, "prepare_election", mutant.prepare_election)
        self.assertRaises(self.failureException, test)

    @thorough
    def test_mutant_keeps_key(self) -> None:
        """The old primary would promote itself."""
        self.caught("deleted.append(leader)", "pass", self.test_any_prefix)

    @thorough
    def test_mutant_takes_any_leader(self) -> None:
        """Another application would lose its key."""
        self.caught('rb"[0-9]{10,20}"', 'rb".*"', self.test_same_names)

    @thorough
    def test_mutant_keeps_switchover(self) -> None:
        """Its candidate would promote itself beside the primary."""
        self.caught("deleted.append(failover)", "pass", self.test_switchover)
