"""E2d's HTTP/2 against a server of the library h2, which checks what it receives."""

from __future__ import annotations

from typing import Any, cast

from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import PingAckReceived, RequestReceived, StreamReset
from h2.settings import SettingCodes
from hypothesis import given
from hypothesis import strategies as st

from twisted.internet.defer import (
    CancelledError,
    ensureDeferred,
    fail,
    succeed,
)
from twisted.internet.testing import StringTransport
from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.client import http2
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.client.http2 import WINDOW_BYTES, Http2Channel, Http2Stream
from e2d.interfaces import EtcdDenied, EtcdUnavailable
from e2d.model import Address
from e2d.rpc import methods
from e2d.support.deadlines import TimedOut
from simulation.network.reactor import MemoryDaemonReactor
from tests.etcd.client.channels import AtOnce, SilentChannel, SilentConnection

ADDRESS = Address("127.0.0.1", 2379)
OK = [(":status", "200")]
DATA = 0
PING = 6


def frame(kind: int, flags: int, stream: int, body: bytes) -> bytes:
    """A frame that h2 may refuse to send (RFC 9113, section 4.1)."""
    return len(body).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + body


class ServerCase(SynchronousTestCase):
    """A server in memory."""

    def serve(self, channel: Http2Channel) -> None:
        """Connect a channel to a new server."""
        self.channel = channel
        self.server = H2Connection(H2Configuration(client_side=False))
        self.server.initiate_connection()
        channel.makeConnection(StringTransport())
        self.exchange()

    def exchange(self, piece_bytes: int = 65536) -> list[Any]:
        """Deliver the server's bytes, then the client's; return the server's events."""
        data = self.server.data_to_send()
        for start in range(0, len(data), piece_bytes):
            self.channel.dataReceived(data[start : start + piece_bytes])
        sent = self.channel.transport.value()
        self.channel.transport.clear()
        return self.server.receive_data(sent)


class MetricsTests(ServerCase):
    """`Http2Channel.metrics`."""

    def setUp(self) -> None:
        """Given the start of an answer."""
        self.reactor = MemoryDaemonReactor()
        self.serve(Http2Channel(self.reactor, ADDRESS, None, 60))
        self.channel._serves_metrics = True  # as with TLS
        self.reading = ensureDeferred(self.channel.metrics(3))
        self.exchange()
        self.server.send_headers(1, OK)
        self.server.send_data(1, b"a 1\n" * 1000)

    def test_whole(self) -> None:
        """They may be longer than a stream's first window."""
        self.server.end_stream(1)
        self.exchange()
        self.assertEqual(len(self.successResultOf(self.reading)), 4000)

    def test_cut_short(self) -> None:
        """A part is no answer, even if it ends with a line."""
        self.server.reset_stream(1)
        self.exchange()
        self.assertIsNone(self.successResultOf(self.reading))

    def test_long(self) -> None:
        """Metrics that do not fit are asked for only once; their start still is."""
        while room := self.server.local_flow_control_window(1):
            self.server.send_data(1, bytes(min(room, 16384)))
        self.exchange()
        self.assertIsNone(self.successResultOf(self.reading))
        self.assertIsNone(self.successResultOf(self.channel.metrics(3)))
        self.assertEqual(self.exchange(), [])
        start = ensureDeferred(self.channel.start_of_metrics(3))
        self.exchange()
        self.assertEqual(self.server.local_flow_control_window(3), 2048)
        self.server.send_headers(3, OK)
        self.server.send_data(3, bytes(2048))
        self.exchange()
        self.assertEqual(self.successResultOf(start), bytes(2048))

    def test_only_grpc(self) -> None:
        """An error of gRPC has the status 200, too."""
        reading = ensureDeferred(self.channel.metrics(3))
        self.exchange()
        self.server.send_headers(3, [*OK, ("grpc-status", "3")], True)
        self.exchange()
        self.assertIsNone(self.successResultOf(reading))
        self.assertIsNone(self.successResultOf(self.channel.metrics(3)))

    def test_few_streams(self) -> None:
        """Scarce streams are left to watches."""
        self.server.update_settings({SettingCodes.MAX_CONCURRENT_STREAMS: 10})
        self.exchange()
        self.assertIsNone(self.successResultOf(self.channel.metrics(3)))

    def test_cancelled(self) -> None:
        """The request ends with its caller."""
        self.exchange()
        self.reading.cancel()
        self.failureResultOf(self.reading, CancelledError)
        self.assertIsInstance(self.exchange()[-1], StreamReset)

    def test_silent(self) -> None:
        """The connection ends, so that the next reading makes a new one."""
        self.reactor.advance(3)
        self.failureResultOf(self.reading, TimedOut)
        self.assertIsNotNone(self.channel.error)


class StreamTests(ServerCase):
    """`Http2Channel` and `Http2Stream`."""

    def setUp(self) -> None:
        """Given the open stream 1."""
        self.serve(Http2Channel(MemoryDaemonReactor(), ADDRESS, None, 60))
        self.stream = self.open()
        self.server.send_headers(1, OK)

    def open(self) -> Http2Stream:
        """Open the next stream."""
        stream = self.channel.open(methods.WATCH, ())
        self.exchange()
        return stream

    def test_padding_and_pieces(self) -> None:
        """Frames may be padded, and cut anywhere."""
        self.server.send_data(1, b"abc", pad_length=7)
        self.server.send_data(1, b"def")
        self.exchange(piece_bytes=1)
        self.assertEqual(self.successResultOf(self.stream.read(6)), b"abcdef")

    def test_long_headers(self) -> None:
        """Headers may take several frames, in both directions."""
        stream = self.channel.open(methods.WATCH, (("token", "x" * 40_000),))
        (request,) = (e for e in self.exchange() if isinstance(e, RequestReceived))
        self.assertIn((b"token", b"x" * 40_000), request.headers)
        status = [("grpc-status", "7"), ("grpc-message", "permission%20denied")]
        self.server.send_headers(3, [*OK, ("x", "~" * 11_000), *status], True)
        self.exchange()
        self.failureResultOf(stream.read(1), EtcdDenied)

    def test_headers_of_a_cancelled_stream(self) -> None:
        """Later headers may refer to those that nobody has waited for."""
        status = [("grpc-status", "7"), ("grpc-message", "permission denied")]
        other = self.open()
        self.server.send_headers(1, status, True)
        self.server.send_headers(3, OK + status, True)
        self.stream.close()
        self.exchange()
        self.failureResultOf(other.read(1), EtcdDenied)

    def test_window(self) -> None:
        """Only reading lets the server send more than one window."""
        for _ in range(32):
            self.server.send_data(1, bytes(WINDOW_BYTES // 32))
        self.exchange()
        self.assertEqual(self.server.local_flow_control_window(1), 0)
        self.successResultOf(self.stream.read(WINDOW_BYTES // 2))
        self.exchange()
        self.assertEqual(self.server.local_flow_control_window(1), WINDOW_BYTES // 2)

    def test_window_is_enforced(self) -> None:
        """A server that sends more loses the connection."""
        self.exchange()
        self.channel.dataReceived(frame(DATA, 0, 1, bytes(16384)) * 33)
        self.assertIn("window", str(self.channel.error))

    def test_ping(self) -> None:
        """A ping is answered."""
        self.server.ping(b"12345678")
        self.assertIsInstance(self.exchange()[-1], PingAckReceived)

    def test_reset(self) -> None:
        """A reset wakes the reader, and leaves the connection open."""
        reading = ensureDeferred(self.stream.read(1))
        self.server.reset_stream(1)
        self.exchange()
        self.failureResultOf(reading, EtcdUnavailable)
        self.assertIsNone(self.channel.error)

    def test_other_protocol(self) -> None:
        """An answer in HTTP/1.1 is an error at once."""
        channel = Http2Channel(MemoryDaemonReactor(), ADDRESS, None, 60)
        channel.makeConnection(StringTransport())
        stream = channel.open(methods.WATCH, ())
        channel.dataReceived(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        self.failureResultOf(stream.read(1), EtcdUnavailable)

    def assert_goes_away(self, following: bytes) -> None:
        """A GOAWAY ends the reader and the connection, and later calls do no harm."""
        reading = ensureDeferred(self.stream.read(1))
        self.server.close_connection()
        self.channel.dataReceived(self.server.data_to_send() + following)
        error = self.failureResultOf(reading, EtcdUnavailable).value
        self.assertIn("has closed", error.reason)
        self.stream.send(b"late")
        self.stream.close()
        self.assertRaises(EtcdUnavailable, self.open)

    def test_goaway(self) -> None:
        """The server may end the connection."""
        self.assert_goes_away(b"")

    def test_goaway_and_ping(self) -> None:
        """A ping may follow that."""
        self.assert_goes_away(frame(PING, 0, 0, bytes(8)))

    def test_unread_data(self) -> None:
        """Streams that are closed unread do not use up the connection's window."""
        self.patch(http2, "_CONNECTION_WINDOW_BYTES", 1)
        self.setUp()
        for _ in range(10):
            stream = self.open()
            self.server.send_headers(stream.number, OK)
            self.server.send_data(stream.number, bytes(16384))
            self.exchange()
            stream.close()
        self.assertGreater(self.server.outbound_flow_control_window, 0)

    @given(
        st.lists(
            st.tuples(
                st.integers(0, 10), st.integers(0, 63), st.integers(0, 2), st.binary()
            )
        )
    )
    def test_any_frames(self, received: list[tuple[int, int, int, bytes]]) -> None:
        """No frame raises an exception, or leaves a broken connection open."""
        self.setUp()
        for parts in received:
            self.channel.dataReceived(frame(*parts))
        self.assertEqual(bool(self.channel.error), self.channel.transport.disconnected)


class RouteTests(ServerCase):
    """Which requests use the connection of the watches."""

    def setUp(self) -> None:
        """Given a watch that has got a message."""

        async def connect(channel: Http2Channel) -> None:
            self.serve(channel)

        self.patch(Http2Channel, "connect", connect)
        self.reactor = MemoryDaemonReactor()
        self.connection = SilentConnection(self.reactor, cast("Any", AtOnce()), ADDRESS)
        self.connection.channel = self.grpc = SilentChannel()
        watch = self.successResultOf(self.connection.open_http2(methods.WATCH))
        self.exchange()
        self.server.send_headers(1, OK)
        self.server.send_data(1, bytes(5))
        self.exchange()
        self.successResultOf(watch.next_message())

    def test_call(self) -> None:
        """A call is sent once, through gRPC, even if etcd is silent."""
        call = ensureDeferred(self.connection.call(methods.STATUS, {}))
        self.reactor.advance(5)
        self.failureResultOf(call, EtcdUnavailable)
        self.assertEqual((len(self.grpc.calls), self.exchange()), (1, []))

    def test_idle(self) -> None:
        """An idle connection is not trusted with the revision of users."""
        self.assertIs(self.connection.watch_channel(), self.channel)
        self.reactor.advance(5)
        self.assertIsNone(self.connection.watch_channel())

    def test_users_on_a_new_connection(self) -> None:
        """After invalid metrics or silence, the revision of users is read anew."""
        client = EtcdClient(self.reactor, cast("Any", AtOnce()), ADDRESS)
        client._connection = self.connection
        starts = [succeed(bytes(20_000)), fail(TimedOut())]
        self.patch(self.channel, "start_of_metrics", lambda _seconds: starts.pop())
        self.patch(client, "gauge", lambda _name: succeed(7))
        revisions = [self.successResultOf(client.auth_revision()) for _ in range(2)]
        self.assertEqual((revisions, starts), ([7, 7], []))
