"""Tests of `e2d.etcd.client.peers`, with connections in memory."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, cast

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.error import ConnectionDone
from twisted.internet.testing import StringTransport
from twisted.python.failure import Failure
from twisted.python.threadpool import ThreadPool
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from e2d.etcd.client.peers import IDLE_SECONDS, EtcdPeers, OwnEtcd
from e2d.etcd.client.scrape import LIMIT_BYTES
from e2d.etcd.client.tls import ClientTLS
from e2d.interfaces import EtcdUnavailable, IEtcdPeers
from e2d.model import Address, MemberID
from simulation.network.reactor import MemoryDaemonReactor
from tests.etcd.client.channels import AtOnce
from tests.etcd.client.responses import response

METRICS = b"""\
etcd_network_peer_received_bytes_total{From="7"} 2166
etcd_server_has_leader 1
"""
URLS = ["http://10.0.0.1:2379"]


class Busy:
    """A thread pool without a free thread."""

    def callInThreadWithCallback(self, *_: object) -> None:
        """Never call the function."""


class PeersCase(SynchronousTestCase):
    """Test cases with peers on a reactor in memory."""

    def setUp(self) -> None:
        """Given peers in plain text."""
        self.reactor = MemoryDaemonReactor()
        self.peers = self.made(AtOnce())

    def made(self, pool: object, tls: ClientTLS | None = None) -> EtcdPeers:
        """Peers with other settings."""
        return EtcdPeers(self.reactor, cast("ThreadPool", pool), tls=tls)

    def tearDown(self) -> None:
        """Check that no delayed call is left."""
        self.successResultOf(Deferred.fromCoroutine(self.peers.close()))
        self.assertEqual(self.reactor.getDelayedCalls(), [])

    def ask(self) -> Deferred[Mapping[MemberID, int]]:
        """Ask a member for its counts."""
        return Deferred.fromCoroutine(self.peers.received_bytes(URLS))

    def connect(self) -> tuple[Any, StringTransport]:
        """Accept the connection that was requested."""
        ((_, _, factory, _, _),) = self.reactor.tcpClients
        protocol: Any = cast("Any", factory).buildProtocol(None)
        transport = StringTransport()
        protocol.makeConnection(transport)
        self.reactor.advance(0)
        return protocol, transport

    def reason(self, asked: Deferred[Mapping[MemberID, int]]) -> str:
        """The error of a call."""
        error = self.failureResultOf(asked, EtcdUnavailable).value
        self.assertEqual(error.endpoint, "10.0.0.1:2379")
        return str(error.reason)


class ReceivedTests(PeersCase):
    """`EtcdPeers.received_bytes`."""

    def test_counts(self) -> None:
        """There is one request, without compression, and the connection is closed."""
        asked = self.ask()
        protocol, transport = self.connect()
        request = transport.value().lower()
        self.assertIn(b"get /metrics http/1.1\r\n", request)
        self.assertIn(b"host: 10.0.0.1:2379\r\n", request)
        self.assertNotIn(b"accept-encoding", request)
        protocol.dataReceived(response(METRICS))
        self.assertEqual(self.successResultOf(asked), {MemberID(7): 2166})
        self.assertTrue(transport.disconnected)

    def test_own(self) -> None:
        """This node's own etcd is asked at its local address, as behind NAT."""
        own = OwnEtcd(Address("10.0.0.1", 2379), Address("127.0.0.1", 12379))
        pool = cast("ThreadPool", AtOnce())
        self.peers = EtcdPeers(self.reactor, pool, own=own)
        asked = self.ask()
        self.assertEqual(self.reactor.tcpClients[0][:2], ("127.0.0.1", 12379))
        protocol, _ = self.connect()
        protocol.dataReceived(response(METRICS))
        self.assertEqual(self.successResultOf(asked), {MemberID(7): 2166})

    def test_other_answers(self) -> None:
        """A redirect is not followed, because it leads to another server."""
        asked = self.ask()
        protocol, transport = self.connect()
        protocol.dataReceived(response(METRICS, status="302 Found"))
        self.assertIn("HTTP status 302", self.reason(asked))
        self.assertTrue(transport.disconnected)

    def test_not_http(self) -> None:
        """An answer that is not HTTP is an error."""
        asked = self.ask()
        protocol, _ = self.connect()
        protocol.dataReceived(b"\x15\x03\x01\x00\x02\x02\x46\r\n")
        self.reason(asked)

    def test_not_metrics(self) -> None:
        """Other content is an error before all of it has arrived."""
        asked = self.ask()
        protocol, transport = self.connect()
        protocol.dataReceived(response(b"x" * 20_000, length=30_000))
        self.assertIn("a line is too long", self.reason(asked))
        self.assertTrue(transport.disconnected)

    def test_cut_short(self) -> None:
        """Incomplete metrics are an error, because some peers may be missing."""
        asked = self.ask()
        protocol, _ = self.connect()
        protocol.dataReceived(response(METRICS, length=1000))
        protocol.connectionLost(Failure(ConnectionDone()))
        self.reason(asked)

    def test_end_not_told(self) -> None:
        """So is an answer without a length or chunks, whose end is not known."""
        asked = self.ask()
        protocol, _ = self.connect()
        protocol.dataReceived(b"HTTP/1.1 200 OK\r\n\r\n" + METRICS)
        protocol.connectionLost(Failure(ConnectionDone()))
        self.reason(asked)

    def test_body_without_end(self) -> None:
        """The size of the body is limited."""
        asked = self.ask()
        protocol, transport = self.connect()
        protocol.dataReceived(response(METRICS, length=10 * LIMIT_BYTES))
        for _ in range(LIMIT_BYTES // 65536):
            self.assertFalse(transport.disconnected)
            protocol.dataReceived((b"x" * 63 + b"\n") * 1024)
        self.assertTrue(transport.disconnected)
        protocol.connectionLost(Failure(ConnectionDone()))
        self.assertIn(f"more than {LIMIT_BYTES} bytes", self.reason(asked))

    def test_headers_without_end(self) -> None:
        """So is the size of the headers."""
        asked = self.ask()
        protocol, transport = self.connect()
        protocol.dataReceived(b"HTTP/1.1 200 OK\r\n")
        for _ in range(LIMIT_BYTES // 65536):
            self.assertFalse(transport.disconnected)
            protocol.dataReceived((b"X: " + b"x" * 1019 + b"\r\n") * 64)
        self.assertTrue(transport.disconnected)
        protocol.connectionLost(Failure(ConnectionDone()))
        self.assertIn(f"more than {LIMIT_BYTES} bytes", self.reason(asked))


class LimitTests(PeersCase):
    """The time limit of `EtcdPeers.received_bytes`."""

    def test_no_connection(self) -> None:
        """It includes the time to connect."""
        asked = self.ask()
        self.reactor.advance(2.9)
        self.assertNoResult(asked)
        self.reactor.advance(0.1)
        self.assertIn("within 3 s", self.reason(asked))
        (connector,) = self.reactor.connectors
        self.assertTrue(connector.stoppedConnecting)

    def test_no_answer(self) -> None:
        """It includes the wait for an answer."""
        asked = self.ask()
        _, transport = self.connect()
        self.reactor.advance(3.0)
        self.assertIn("within 3 s", self.reason(asked))
        self.assertTrue(transport.disconnected)

    def test_half_an_answer(self) -> None:
        """It is not extended while the answer arrives."""
        asked = self.ask()
        protocol, transport = self.connect()
        protocol.dataReceived(response(METRICS, length=1000))
        self.reactor.advance(2.9)
        protocol.dataReceived(METRICS)
        self.reactor.advance(0.1)
        self.assertIn("within 3 s", self.reason(asked))
        self.assertTrue(transport.disconnected)

    def test_no_thread(self) -> None:
        """It includes the wait for a thread."""
        self.peers = self.made(Busy())
        asked = self.ask()
        self.reactor.advance(3.0)
        self.assertIn("within 3 s", self.reason(asked))

    def test_cancelled(self) -> None:
        """A cancelled call leaves nothing."""
        asked = self.ask()
        _, transport = self.connect()
        asked.cancel()
        self.failureResultOf(asked, CancelledError)
        self.assertTrue(transport.disconnected)

    def test_closed(self) -> None:
        """A pending call ends when the peers are closed."""
        asked = self.ask()
        _, transport = self.connect()
        self.successResultOf(Deferred.fromCoroutine(self.peers.close()))
        self.assertEqual(self.reason(asked), "closed")
        self.assertTrue(transport.disconnected)


class ClientTests(PeersCase):
    """`EtcdPeers.client`."""

    def test_provides_interface(self) -> None:
        """`EtcdPeers` provides `IEtcdPeers`."""
        self.assertTrue(verifyObject(IEtcdPeers, self.peers))

    def test_idle(self) -> None:
        """
        A client that was not used for minutes is closed, as its member may be removed.
        """
        kept, idle = (self.peers.client([f"http://10.0.0.{n}:2379"]) for n in (1, 2))
        self.reactor.advance(IDLE_SECONDS / 2)
        self.assertIs(self.peers.client(["http://10.0.0.1:2379"]), kept)
        self.reactor.advance(IDLE_SECONDS / 2)
        self.assertIs(self.peers.client(["http://10.0.0.1:2379"]), kept)
        assert idle is not None
        asked = Deferred.fromCoroutine(idle.status())
        error = self.failureResultOf(asked, EtcdUnavailable).value
        self.assertIn("has closed", error.reason)

    def test_least_recently_used_is_closed(self) -> None:
        """There are at most 32 clients; the one that was not used longest is closed."""
        clients = [self.peers.client([f"http://10.0.0.{n}:2379"]) for n in range(1, 33)]
        self.assertIs(self.peers.client(["http://10.0.0.1:2379"]), clients[0])
        self.peers.client(["http://10.0.0.33:2379"])
        self.assertIs(self.peers.client(["http://10.0.0.1:2379"]), clients[0])
        closed = clients[1]
        assert closed is not None
        asked = Deferred.fromCoroutine(closed.status())
        self.failureResultOf(asked, EtcdUnavailable)
        self.assertIsNot(self.peers.client(["http://10.0.0.2:2379"]), closed)

    def test_scheme(self) -> None:
        """With TLS only https URLs are used."""
        peers = self.made(AtOnce(), ClientTLS(ca="ca.crt"))
        self.assertIsNone(peers.client(URLS))
        client = peers.client(["https://10.0.0.1:2379"])
        assert client is not None
        self.assertEqual(client.endpoint, "10.0.0.1:2379")
