"""
gRPC streams whose messages are read piece by piece, however large they are.

The gRPC library holds a whole message in memory, several times. So this speaks gRPC
on top of h2: https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md.

Importing this module loads an HTTP client, so it is done late, and in a thread.
"""

from __future__ import annotations

import struct
from contextlib import closing, suppress
from math import inf
from typing import Any
from urllib.parse import unquote

import grpc
from attrs import define, field
from h2 import events
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.exceptions import ProtocolError, StreamClosedError
from h2.settings import SettingCodes, Settings

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.protocol import Factory, Protocol, connectionDone
from twisted.python.failure import Failure

from e2d.etcd.client.endpoints import endpoint_of, tls_options
from e2d.etcd.client.errors import error_of
from e2d.etcd.client.tls import ClientTLS
from e2d.interfaces import (
    EtcdError,
    EtcdUnavailable,
    IDaemonReactor,
)
from e2d.model import Address
from e2d.rpc.messages import message_class
from e2d.rpc.methods import Fields, Metadata, Method, Reply
from e2d.support.connections import REQUEST_ERRORS, error_text, is_cancellation
from e2d.support.deadlines import TimedOut, calling_later, within

WINDOW_BYTES = 512 * 1024
"""The flow-control window of an HTTP/2 stream: the unread bytes that it may hold."""

_FIRST_BYTES = 2048
"""
The window with which a stream begins, and so the part of the metrics that is sent.

They are sorted by name, and the revision of users is in the first kilobyte.
"""

_CONNECTION_WINDOW_BYTES = 1 << 30
"""
The flow-control window of a whole HTTP/2 connection, in bytes.

It is in effect unlimited: a stream that is not read must not hold up the others.
"""

_PREFIX = struct.Struct(">?I")
"""The prefix of each gRPC message: whether it is compressed, and its length."""

_CODES = {b"%d" % code.value[0]: code.name for code in grpc.StatusCode}

_SPARE_STREAMS = 16
"""The streams that metrics leave to watches, which have no other connection."""

_GONE_AWAY = "etcd has closed the connection"


class _State(H2Connection):
    """The state of an HTTP/2 connection that lasts for millions of streams."""

    MAX_CLOSED_STREAMS = 1000  # h2 would remember 65,536


class Http2Channel(Protocol):
    """
    An HTTP/2 connection to an etcd member.

    The constructor reads the TLS files, and blocks.

    :param stall: for how many seconds a reader waits. Then the connection ends.
    :ivar error: why the connection has ended; None until then.
    :ivar last_message_time: when the last gRPC message began, on the reactor's clock.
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
        self._has_received = False
        self._serves_metrics = tls is not None
        self._has_long_metrics = False
        self._streams: dict[int, Http2Stream] = {}
        self.error: EtcdError | None = None
        self.last_message_time = -inf

    async def connect(self) -> None:
        """
        Connect to the etcd member, and start HTTP/2.

        :raises EtcdUnavailable: the member does not listen.
        """
        endpoint = endpoint_of(self._reactor, self.address, self._options)
        factory = Factory.forProtocol(lambda: self)
        factory.noisy = False
        try:
            await endpoint.connect(factory)
        except REQUEST_ERRORS as error:
            if is_cancellation(error):
                raise CancelledError from error
            raise EtcdUnavailable(str(self.address), error_text(error)) from None
        self.transport.setTcpNoDelay(True)

    def open(self, method: Method, metadata: Metadata) -> Http2Stream:
        """
        Open a stream that calls a gRPC method.

        :raises EtcdUnavailable: the connection takes no further stream.
        """
        headers = ("content-type", "application/grpc"), ("te", "trailers"), *metadata
        return self._request("POST", method.path, headers, WINDOW_BYTES)

    async def call(self, method: Method, fields: Fields, metadata: Metadata) -> Reply:
        """
        Call a gRPC method that has one request and one small reply.

        :raises EtcdError: etcd failed, or refused.
        """
        with closing(self.open(method, metadata)) as stream:
            stream.send(message_class(method.request)(**fields).SerializeToString())
            with suppress(ProtocolError):  # etcd has refused already
                self._state.end_stream(stream.number)
            self._flush()
            if not 0 < (size := await stream.next_message()) <= WINDOW_BYTES // 2:
                raise EtcdUnavailable(str(self.address), f"a reply has {size} bytes")
            return message_class(method.response).FromString(await stream.read(size))

    async def start_of_metrics(self, seconds: float) -> bytes:
        """Like `metrics`, but get only their first bytes; none if that fails."""
        stream = await self._get_metrics(_FIRST_BYTES, seconds)
        return b"" if stream is None else stream.unread()

    async def metrics(self, seconds: float) -> bytes | None:
        """
        Try to get ``/metrics``; None if that fails, or if they exceed `WINDOW_BYTES`.

        With TLS, etcd serves gRPC and HTTP on one connection (``grpcHandlerFunc`` in
        its ``embed/serve.go``). That saves the handshake of a new one.

        :raises TimedOut: there was no answer within ``seconds``.
        """
        if self._has_long_metrics:
            return None
        if (stream := await self._get_metrics(WINDOW_BYTES, seconds)) is None:
            return None
        text = stream.unread()
        self._has_long_metrics = len(text) >= WINDOW_BYTES
        return text if stream.is_whole else None

    async def _get_metrics(self, limit: int, seconds: float) -> Http2Stream | None:
        """Receive up to ``limit`` bytes of the metrics; None if they are not served."""
        if not self._serves_metrics or self._is_crowded():
            return None
        try:
            with closing(self._request("GET", "/metrics", (), limit)) as stream:
                await within(self._reactor, seconds, stream.until_received(limit))
        except EtcdUnavailable:
            return None
        except TimedOut:
            if not self._streams:  # else their readers notice a dead connection
                self.abort("etcd did not send its metrics")
            raise
        is_found = stream.headers.get(b":status") == b"200"
        self._serves_metrics = is_found and b"grpc-status" not in stream.headers
        return stream if self._serves_metrics else None

    def _is_crowded(self) -> bool:
        return self._free_streams() <= _SPARE_STREAMS

    def _free_streams(self) -> int:
        return self._state.remote_settings.max_concurrent_streams - len(self._streams)

    def _request(
        self, verb: str, path: str, more: Metadata, window_bytes: int
    ) -> Http2Stream:
        headers = (
            (":method", verb),
            (":scheme", "http" if self._options is None else "https"),
            (":authority", str(self.address)),
            (":path", path),
            *more,
        )
        if self.error is not None:
            raise self.error
        try:
            number = self._state.get_next_available_stream_id()
            self._state.send_headers(number, headers, end_stream=verb == "GET")
            if more_bytes := window_bytes - _FIRST_BYTES:
                self._state.increment_flow_control_window(more_bytes, number)
        except ProtocolError:
            self.abort("HTTP/2: the connection takes no further stream")
            assert self.error is not None
            raise self.error from None
        self._flush()
        stream = self._streams[number] = Http2Stream(self, number)
        return stream

    def is_full(self) -> bool:
        """Whether the connection has reached etcd's ``--max-concurrent-streams``."""
        return self._free_streams() <= 0

    def abort(self, reason: str) -> None:
        """End the HTTP/2 connection and its streams. Idempotent."""
        if self.error is None:
            self.error = EtcdUnavailable(str(self.address), reason)
            self.transport.abortConnection()
            self._wake_readers()

    # -- called by streams, which etcd may have ended ---------------------------

    def send(self, number: int, data: bytes) -> None:
        """
        Send a few bytes on the HTTP/2 stream with this number.

        They never wait for a window: a server that works renews it long before its end.
        """
        try:
            with suppress(StreamClosedError):
                self._state.send_data(number, data)
        except ProtocolError:
            self.abort("HTTP/2: etcd does not read the requests")
        self._flush()

    def acknowledge(self, number: int, size_bytes: int) -> None:
        """Let etcd send more, because so many bytes of this stream were consumed."""
        self._state.acknowledge_received_data(size_bytes, number)
        self._flush()

    def reset(self, number: int, unread_bytes: int) -> None:
        """Cancel the HTTP/2 stream with this number, unless it has ended."""
        if self._streams.pop(number, None) is not None:
            with suppress(ProtocolError):
                self._state.reset_stream(number, ErrorCodes.CANCEL)
            self.acknowledge(number, unread_bytes)  # for the connection's window

    def note_message(self) -> None:
        """Record that a gRPC message has begun."""
        self.last_message_time = self._reactor.seconds()

    async def wait(self, waiter: Deferred[None]) -> None:
        """
        Wait for data on an HTTP/2 stream; abort the connection if the stream stays
        silent too long.
        """
        reason = f"the stream was silent for {self._stall:g} s"
        with calling_later(self._reactor, self._stall, lambda: self.abort(reason)):
            await waiter

    # -- called by Twisted ------------------------------------------------------

    def connectionMade(self) -> None:
        """Start HTTP/2."""
        # Unlike update_settings(), this also holds before etcd has acknowledged it.
        self._state.local_settings = Settings(
            initial_values={
                SettingCodes.ENABLE_PUSH: 0,
                SettingCodes.INITIAL_WINDOW_SIZE: _FIRST_BYTES,
            }
        )
        self._state.initiate_connection()
        self._state.increment_flow_control_window(_CONNECTION_WINDOW_BYTES)
        self._flush()

    def dataReceived(self, data: bytes) -> None:
        """Decode HTTP/2 frames, and pass each stream its data and its status."""
        if not self._has_received and data.startswith(b"HTTP/"):
            # h2 would take that for the start of a frame of 4 MB, and wait.
            self.abort("the server does not speak HTTP/2")
        self._has_received = True
        if self.error is not None:
            return
        try:
            for event in self._state.receive_data(data):
                if isinstance(event, events.ConnectionTerminated):
                    self.abort(_GONE_AWAY)
                elif stream := self._streams.get(getattr(event, "stream_id", 0)):
                    stream.take(event)
        except ProtocolError as error:
            # h2 refuses any frame after a GOAWAY, such as a stopping server's ping.
            has_gone = "ConnectionState.CLOSED" in str(error)
            self.abort(_GONE_AWAY if has_gone else f"HTTP/2: {error}")
        self._flush()
        self._wake_readers()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """End all HTTP/2 streams, because the connection to etcd was lost."""
        assert reason.value is not None
        self.abort(error_text(reason.value))

    def _flush(self) -> None:
        if (data := self._state.data_to_send()) and self.error is None:
            self.transport.write(data)

    def _wake_readers(self) -> None:
        for stream in tuple(self._streams.values()):
            stream.wake()


@define(eq=False, repr=False)
class Http2Stream:
    """The HTTP/2 stream of one gRPC call. A read raises `EtcdError` after its end."""

    channel: Http2Channel
    number: int
    _received: bytearray = field(factory=bytearray, init=False)
    is_receiving: bool = field(default=True, init=False)
    headers: dict[bytes, bytes] = field(factory=dict, init=False)
    is_whole: bool = field(default=False, init=False)
    _wanted_bytes: int = field(default=0, init=False)
    _waiter: Deferred[None] | None = field(default=None, init=False)

    def send(self, message: bytes) -> None:
        """Send a small gRPC message on this stream, unless etcd has ended it."""
        if self.is_receiving:
            self.channel.send(self.number, _PREFIX.pack(False, len(message)) + message)

    async def next_message(self) -> int:
        """
        Wait until the stream's next gRPC message begins, and return its size in bytes.
        """
        _compressed, length = _PREFIX.unpack(await self.read(_PREFIX.size))
        self.channel.note_message()
        return int(length)

    def unread(self) -> bytes:
        """The bytes that have arrived, and that `read` has not taken."""
        return bytes(self._received)

    async def read(self, size_bytes: int) -> bytes:
        """
        Read exactly ``size_bytes`` of a gRPC message: 1 to half of `WINDOW_BYTES`.
        """
        while len(self._received) < size_bytes:
            if error := self.error():
                raise error
            await self.channel.wait(self.until_received(size_bytes))
        piece = bytes(self._received[:size_bytes])
        del self._received[:size_bytes]
        self.channel.acknowledge(self.number, size_bytes)
        return piece

    def close(self) -> None:
        """End this stream's gRPC call. Idempotent."""
        self.channel.reset(self.number, len(self._received))

    def until_received(self, size_bytes: int) -> Deferred[None]:
        """Wait until so many bytes are unread, or until no more can arrive."""
        self._wanted_bytes = size_bytes
        self._waiter = Deferred()
        self.wake()
        return self._waiter

    def take(self, event: events.Event) -> None:
        """Keep this stream's data for the reader, or its headers, or note its end."""
        match event:
            case events.DataReceived():
                self._received += event.data
                if padding := event.flow_controlled_length - len(event.data):
                    self.channel.acknowledge(self.number, padding)
                self.is_whole = event.stream_ended is not None
            case events.ResponseReceived() | events.TrailersReceived():
                self.headers = dict(event.headers)  # the last ones have the gRPC status
            case events.StreamEnded() | events.StreamReset():
                self.is_receiving = False
            case _:
                pass

    def wake(self) -> None:
        """Wake this stream's reader, if its wait is over."""
        has_ended = not self.is_receiving or self.channel.error is not None
        is_over = has_ended or len(self._received) >= self._wanted_bytes
        if is_over and self._waiter is not None and not self._waiter.called:
            self._waiter.callback(None)

    def error(self) -> EtcdError | None:
        """Why no more data can arrive; None if it can."""
        if self.is_receiving:
            return self.channel.error
        endpoint = str(self.channel.address)
        if code := _CODES.get(self.headers.get(b"grpc-status", b"")):
            details = unquote(self.headers.get(b"grpc-message", b""))
            return error_of(endpoint, code, details)
        return EtcdUnavailable(endpoint, "etcd has ended the stream")
