"""Tests of `e2d.operations.patroni`."""

from random import Random
from types import SimpleNamespace

from twisted.internet.defer import fail
from twisted.internet.task import Clock
from twisted.logger import Logger, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from e2d.interfaces import EtcdRefused, EtcdUnavailable
from e2d.operations import patroni
from tests.options import thorough
from tests.simulation.changed import load_changed
from tests.undo.simulated import now, one_etcd


class DeleteLeaderKeysTests(SynchronousTestCase):
    """`delete_leader_keys`."""

    def setUp(self) -> None:
        """Start an empty etcd."""
        self.client, _ = one_etcd(Clock(), Random(0))

    def put(self, plain, leased) -> None:
        """Write keys without a lease, and keys with one each."""
        for key in (*plain, *leased):
            lease = now(self.client.grant_lease(30)) if key in leased else None
            now(self.client.put(key, b"pg1", lease))

    def delete(self, client) -> str:
        """Call it, and return its log."""
        events = []
        now(patroni.delete_leader_keys(client, Logger(observer=events.append)))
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
            name: getattr(self.client, name) for name in ("leases", "get", "delete")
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
        self.patch(patroni, "delete_leader_keys", mutant.delete_leader_keys)
        self.assertRaises(self.failureException, test)

    @thorough
    def test_mutant_keeps_key(self) -> None:
        """The old primary would promote itself."""
        self.caught("await client.delete(key, None)", "pass", self.test_any_prefix)

    @thorough
    def test_mutant_takes_any_leader(self) -> None:
        """Another application would lose its key."""
        self.caught("scope + _INITIALIZE_SUFFIX", "key", self.test_other_keys)
