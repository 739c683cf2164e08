"""The agent's client refuses what could harm etcd."""

from types import SimpleNamespace

from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.agent.client import AgentClient
from e2d.etcd.client.connection import Connection
from e2d.interfaces import EtcdUnavailable
from e2d.model import Address


class ClientTests(SynchronousTestCase):
    """Nothing of it reaches the connection."""

    def test_forbidden(self) -> None:
        """Maintenance, changes of members, and deletes."""
        client, sent = AgentClient(Clock(), None, Address("127.0.0.1", 1)), set()

        def call(_connection, method, *_):
            sent.add(method.name)
            return succeed(SimpleNamespace(dbSize=0))

        self.patch(Connection, "_call_once", call)
        for each in (
            client.compact(1),
            client.defragment(),
            client.add_voter([]),
            client.add_learner([]),
            client.promote(1),
            client.update_peer_urls(1, []),
            client.remove(1),
            client.move_leader(1),
            client.raise_alarm(1, "NOSPACE"),
            client.disarm(1, "NOSPACE"),
            client.delete(b"a", None),
        ):
            self.failureResultOf(Deferred.fromCoroutine(each), PermissionError)
        self.assertEqual(sent, {"Status"})

    def test_on_hold(self) -> None:
        """While etcd may merely be stopped, it does not suspect another cluster."""
        client = AgentClient(Clock(), None, Address("127.0.0.1", 1))
        refused = Deferred.fromCoroutine(client.revision())
        error = self.failureResultOf(refused, EtcdUnavailable).value
        self.assertNotIn("another cluster", str(error))
