"""Tests of `e2d.etcd.client.etcd_client`: the revision of users and roles."""

from __future__ import annotations

from typing import Any, cast

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectionLost
from twisted.internet.testing import StringTransport
from twisted.python.failure import Failure
from twisted.python.threadpool import ThreadPool
from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.client.connection import Connection
from e2d.etcd.client.errors import error_of
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.interfaces import EtcdRefused, EtcdUnavailable
from e2d.model import Address
from e2d.rpc import methods
from e2d.rpc.messages import message_class
from simulation.network.reactor import MemoryDaemonReactor
from tests.etcd.client.channels import AtOnce
from tests.etcd.client.responses import response

METRICS = b"etcd_debugging_auth_revision 7\netcd_server_has_leader 1\n"


class AuthRevisionTests(SynchronousTestCase):
    """`EtcdClient.auth_revision`."""

    def setUp(self) -> None:
        """Given a client that has asked for the revision."""
        self.reactor = MemoryDaemonReactor()
        pool = cast("ThreadPool", AtOnce())
        client = EtcdClient(self.reactor, pool, Address("127.0.0.1", 2379))
        self.asked = Deferred.fromCoroutine(client.auth_revision())

    def test_only_read(self) -> None:
        """Only metrics are read, so no entry is added to etcd's log."""
        ((_, _, factory, _, _),) = self.reactor.tcpClients
        protocol: Any = cast("Any", factory).buildProtocol(None)
        transport = StringTransport()
        protocol.makeConnection(transport)
        self.reactor.advance(0)
        self.assertTrue(transport.value().startswith(b"GET /metrics "))
        protocol.dataReceived(response(METRICS))
        self.assertEqual(self.successResultOf(self.asked), 7)


class GaugeTests(SynchronousTestCase):
    """`EtcdClient.gauge`."""

    def test_no_answer(self) -> None:
        """A time-out does not show that the port has no metrics."""
        reactor = MemoryDaemonReactor()
        client = EtcdClient(reactor, AtOnce(), Address("127.0.0.1", 2379))
        asked = Deferred.fromCoroutine(client.gauge(b"any"))
        reactor.advance(3)
        self.failureResultOf(asked, EtcdUnavailable)

    def answered(self, *answers):
        """Ask a port that sends one of these on each connection, and closes it."""
        reactor = MemoryDaemonReactor()
        client = EtcdClient(reactor, AtOnce(), Address("127.0.0.1", 2379))
        asked = Deferred.fromCoroutine(client.gauge(b"etcd_debugging_auth_revision"))
        for answer, (_, _, factory, _, _) in zip(
            answers, reactor.tcpClients, strict=False
        ):
            protocol = factory.buildProtocol(None)
            protocol.makeConnection(StringTransport())
            reactor.advance(0)
            protocol.dataReceived(answer)
            protocol.connectionLost(Failure(ConnectionLost()))
        return asked

    def test_server_error(self) -> None:
        """It is a failure, with its reason."""
        asked = self.answered(response(b"", status="503 Busy"))
        self.assertIn("503", str(self.failureResultOf(asked, EtcdUnavailable).value))

    def test_reset(self) -> None:
        """Only a port that drops the request again has no metrics."""
        self.assertEqual(self.successResultOf(self.answered(b"", response(METRICS))), 7)
        self.assertIsNone(self.successResultOf(self.answered(b"", b"")))


class Scripted(EtcdClient):
    """A member of any version, whose client port has no metrics."""

    version = "3.5.16"
    index = 10
    refusal = None
    is_slow = False

    def __init__(self):
        super().__init__(MemoryDaemonReactor(), AtOnce(), Address("127.0.0.1", 2379))

    async def gauge(self, _name):
        """Find none, or time out."""
        if self.is_slow:
            raise EtcdUnavailable(self.endpoint, "no answer")

    async def answer(self, method, _fields, _seconds, metadata):
        """Answer a call of the connection, in place of etcd."""
        reply = message_class(method.response)
        if method == methods.STATUS:
            return reply(version=self.version, raftIndex=self.index)
        if self.refusal:
            raise error_of(self.endpoint, "UNKNOWN", f"etcdserver: {self.refusal}")
        if method == methods.AUTH_STATUS:
            self.index += 1
            return reply(authRevision=self.index)
        self.headers = dict(metadata)
        return reply()


class WithoutMetricsTests(SynchronousTestCase):
    """`EtcdClient.auth_revision` and `EtcdClient.auth_enabled`."""

    def setUp(self) -> None:
        """Given a member of 3.5."""
        self.client = Scripted()
        self.patch(Connection, "_call_once", self.client.answer)

    def test_not_known(self) -> None:
        """A cluster that may go back to 3.4 gets no entry in its log."""
        self.assertIsNone(self.successResultOf(self.client.auth_revision()))
        self.assertEqual(self.client.index, 10)

    def test_slow(self) -> None:
        """A member whose metrics time out gets no more work."""
        self.client.version = "3.6.0"
        self.client.is_slow = True
        self.assertIsNone(self.successResultOf(self.client.auth_revision()))
        self.assertEqual(self.client.index, 10)

    def test_idle(self) -> None:
        """A later one is asked again only after another entry."""
        self.client.version = "3.6.0"
        self.assertEqual(self.successResultOf(self.client.auth_revision()), 11)
        self.assertEqual(self.successResultOf(self.client.auth_revision()), 11)
        self.client.index += 1
        self.assertEqual(self.successResultOf(self.client.auth_revision()), 13)

    def test_refusals(self) -> None:
        """Only a denial shows that it is on, which backups then remember."""
        self.assertFalse(self.successResultOf(self.client.auth_enabled()))
        self.client.refusal = "invalid auth token"
        self.assertTrue(self.successResultOf(self.client.auth_enabled()))
        self.client.refusal = "rpc not supported for learner"
        self.failureResultOf(self.client.auth_enabled(), EtcdRefused)

    def test_old_releases(self) -> None:
        """No token goes to a release that refuses it even without authentication."""

        def gets_token(version):
            self.client.version = version
            self.successResultOf(self.client.auth_enabled())
            return "token" in self.client.headers

        old = ["3.4.3", "3.4.19", "3.4.27", "3.5.0-rc.1", "3.5.9"]
        new = ["3.4.28", "3.4.45", "3.5.10", "3.6.0"]
        self.assertEqual(list(filter(gets_token, old + new)), new)
