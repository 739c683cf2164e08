"""
gRPC streams whose messages are read piece by piece, however large they are.

The gRPC library holds a whole message in memory, several times. So this speaks the
protocol itself: https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md.

Importing this module loads an HTTP client, so it is done late, and in a thread.
"""

from __future__ import annotations

import struct
from contextlib import suppress
from typing import Any
from urllib.parse import unquote

import grpc
from attrs import define, field
from h2 import events
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.exceptions import ProtocolError

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.endpoints import connectProtocol
from twisted.internet.protocol import Protocol, connectionDone
from twisted.python.failure import Failure

from e2d.etcd.client.endpoints import endpoint_of, tls_options
from e2d.etcd.client.errors import error_of
from e2d.etcd.client.tls import ClientTLS
from e2d.interfaces import EtcdError, EtcdUnavailable, IDaemonReactor
from e2d.model import Address
from e2d.rpc.methods import Metadata, Method
from e2d.support.connections import REQUEST_ERRORS, error_text, is_cancellation
from e2d.support.deadlines import calling_later

WINDOW_BYTES = 512 * 1024
"""The flow-control window of an HTTP/2 stream: the unread bytes that it may hold."""

_CONNECTION_WINDOW_BYTES = 1 << 30
"""
The flow-control window of a whole HTTP/2 connection, in bytes.

It is in effect unlimited: a stream that is not read must not hold up the others.
"""

_PREFIX = struct.Struct(">?I")
"""The prefix of each gRPC message: whether it is compressed, and its length."""

_CODES = {b"%d" % code.value[0]: code.name for code in grpc.StatusCode}


class _State(H2Connection):
    MAX_CLOSED_STREAMS = 1000  # h2 would remember 65,536


class Http2Channel(Protocol):
    """
    An HTTP/2 connection to an etcd member.

    The constructor reads the TLS files, and blocks.

    :param stall: for how many seconds a reader waits. Then the connection ends.
    :ivar error: why the connection has ended; None until then.
    """

    transport: Any

    def __init__(
        self,
        reactor: IDaemonReactor,
        address: Address,
        tls: ClientTLS | None,
        stall: float,
    ) -> None:
        self.address = address
        self._reactor = reactor
        self._stall = stall
        self._options = None if tls is None else tls_options(address.host, tls, [b"h2"])
        self._state = _State()
        self._streams: dict[int, Http2Stream] = {}
        self.error: EtcdError | None = None

    async def connect(self) -> None:
        """
        Connect to the etcd member, and start HTTP/2.

        :raises EtcdUnavailable: the member does not listen.
        """
        endpoint = endpoint_of(self._reactor, self.address, self._options)
        try:
            await connectProtocol(endpoint, self)
        except REQUEST_ERRORS as error:
            if is_cancellation(error):
                raise CancelledError from error
            raise EtcdUnavailable(str(self.address), error_text(error)) from None
        self.transport.setTcpNoDelay(True)
        self._state.initiate_connection()
        self._flush()

    def open(self, method: Method, metadata: Metadata) -> Http2Stream:
        """
        Open a stream that calls a gRPC method.

        :raises EtcdUnavailable: the connection takes no further stream.
        """
        headers = [
            (":method", "POST"),
            (":scheme", "http" if self._options is None else "https"),
            (":authority", str(self.address)),
            (":path", method.path),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
        ]
        try:
            number = self._state.get_next_available_stream_id()
            self._state.send_headers(number, [*headers, *metadata])
        except ProtocolError as error:
            self.abort(f"HTTP/2: {error}")
            raise EtcdUnavailable(str(self.address), f"HTTP/2: {error}") from None
        self.allow(number, WINDOW_BYTES)
        stream = self._streams[number] = Http2Stream(self, number)
        return stream

    def is_full(self) -> bool:
        """Whether the connection has reached etcd's ``--max-concurrent-streams``."""
        return len(self._streams) >= self._state.remote_settings.max_concurrent_streams

    def abort(self, reason: str) -> None:
        """End the HTTP/2 connection and its streams. Idempotent."""
        if self.error is None:
            self.error = EtcdUnavailable(str(self.address), reason)
            self.transport.abortConnection()
            self._wake_readers()

    # -- called by streams, which etcd may have ended ---------------------------

    def send(self, number: int, data: bytes) -> None:
        """Send a few bytes on the HTTP/2 stream with this number."""
        with suppress(ProtocolError):
            self._state.send_data(number, data)
        self._flush()

    def allow(self, number: int, size_bytes: int) -> None:
        """
        Let etcd send ``size_bytes`` more bytes on the HTTP/2 stream with this number.
        """
        with suppress(ProtocolError, KeyError):
            self._state.increment_flow_control_window(size_bytes, number)
        self._flush()

    def reset(self, number: int) -> None:
        """Cancel the HTTP/2 stream with this number."""
        if self._streams.pop(number, None) is not None:
            with suppress(ProtocolError):
                self._state.reset_stream(number, ErrorCodes.CANCEL)
            self._flush()

    async def wait(self, waiter: Deferred[None]) -> None:
        """
        Wait for data on an HTTP/2 stream; abort the connection if the stream stays
        silent too long.
        """
        reason = f"the stream was silent for {self._stall:g} s"
        with calling_later(self._reactor, self._stall, lambda: self.abort(reason)):
            await waiter

    # -- called by Twisted ------------------------------------------------------

    def dataReceived(self, data: bytes) -> None:
        """Decode HTTP/2 frames, and pass each stream its data and its status."""
        try:
            for event in self._state.receive_data(data):
                if isinstance(event, events.ConnectionTerminated):
                    self.abort("etcd has closed the connection")
                elif stream := self._streams.get(getattr(event, "stream_id", 0)):
                    stream.take(event)
            used = _CONNECTION_WINDOW_BYTES - self._state.inbound_flow_control_window
            if used > WINDOW_BYTES:
                self._state.increment_flow_control_window(used)
        except ProtocolError as error:
            self.abort(f"HTTP/2: {error}")
        self._flush()
        self._wake_readers()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """End all HTTP/2 streams, because the connection to etcd was lost."""
        assert reason.value is not None
        self.abort(error_text(reason.value))

    def _flush(self) -> None:
        if self.error is None:
            self.transport.write(self._state.data_to_send())

    def _wake_readers(self) -> None:
        for stream in tuple(self._streams.values()):
            stream.wake()


@define(eq=False, repr=False)
class Http2Stream:
    """The HTTP/2 stream of one gRPC call. A read raises `EtcdError` after its end."""

    channel: Http2Channel
    _number: int
    _received: bytearray = field(factory=bytearray, init=False)
    _read_bytes: int = field(default=0, init=False)
    _error: EtcdError | None = field(default=None, init=False)
    _waiter: Deferred[None] | None = field(default=None, init=False)

    def send(self, message: bytes) -> None:
        """Send a small gRPC message on this stream."""
        self.channel.send(self._number, _PREFIX.pack(False, len(message)) + message)

    async def next_message(self) -> int:
        """
        Wait until the stream's next gRPC message begins, and return its size in bytes.
        """
        _compressed, length = _PREFIX.unpack(await self.read(_PREFIX.size))
        return int(length)

    async def read(self, size_bytes: int) -> bytes:
        """
        Read exactly ``size_bytes`` of a gRPC message: 1 to half of `WINDOW_BYTES`.
        """
        while len(self._received) < size_bytes:
            if error := self._error or self.channel.error:
                raise error
            self._waiter = Deferred()
            await self.channel.wait(self._waiter)
        piece = bytes(self._received[:size_bytes])
        del self._received[:size_bytes]
        self._read_bytes += size_bytes
        if self._read_bytes >= WINDOW_BYTES // 2:
            self.channel.allow(self._number, self._read_bytes)
            self._read_bytes = 0
        return piece

    def close(self) -> None:
        """End this stream's gRPC call. Idempotent."""
        self.channel.reset(self._number)

    def take(self, event: events.Event) -> None:
        """Handle an HTTP/2 event of this stream: data, a gRPC status, or its end."""
        endpoint = str(self.channel.address)
        match event:
            case events.DataReceived():
                self._received += event.data
            case events.ResponseReceived() | events.TrailersReceived():
                headers = dict(event.headers)
                if code := _CODES.get(headers.get(b"grpc-status", b"")):
                    details = unquote(headers.get(b"grpc-message", b""))
                    self._error = error_of(endpoint, code, details)
            case events.StreamEnded() | events.StreamReset() if self._error is None:
                self._error = EtcdUnavailable(endpoint, "etcd has ended the stream")

    def wake(self) -> None:
        """Wake the reader that waits for this stream's data, if there is one."""
        if self._waiter is not None and not self._waiter.called:
            self._waiter.callback(None)
