"""
gRPC streams whose messages are read piece by piece, however large they are.

The gRPC library holds a whole message in memory, several times. So this speaks the
protocol itself: https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md.

Importing this module loads an HTTP client, so it is done late, and in a thread.
"""

from __future__ import annotations

import struct
from contextlib import closing
from functools import lru_cache
from math import inf
from typing import Any
from urllib.parse import unquote

import grpc
from attrs import define, field
from hpack import Decoder, HPACKError

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.protocol import Factory, Protocol, connectionDone
from twisted.python.failure import Failure

from e2d.etcd.client import frames
from e2d.etcd.client.endpoints import endpoint_of, tls_options
from e2d.etcd.client.errors import error_of
from e2d.etcd.client.frames import FrameReader, InvalidFrame, frame
from e2d.etcd.client.tls import ClientTLS
from e2d.interfaces import (
    EtcdError,
    EtcdUnavailable,
    IDaemonReactor,
)
from e2d.model import Address
from e2d.rpc.methods import Metadata, Method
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

_CACHED_HEADERS = 8
"""How many encoded headers of requests are kept: one for each method in use."""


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
        self._reader = FrameReader()
        self._decoder = Decoder()
        self._headers = lru_cache(_CACHED_HEADERS)(frames.header_block)
        self._serves_metrics = tls is not None
        self._has_long_metrics = False
        self._next_number = 1
        self._max_streams = frames.MAX_STREAM
        self._may_send_bytes = self._may_receive_bytes = frames.FIRST_WINDOW_BYTES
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
        stream = self._request("POST", method.path, headers)
        self.allow(stream.number, WINDOW_BYTES - _FIRST_BYTES)
        return stream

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
            stream = self._request("GET", "/metrics", (), frames.END_STREAM)
            if limit > _FIRST_BYTES:
                self.allow(stream.number, limit - _FIRST_BYTES)
            with closing(stream):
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
        return len(self._streams) + _SPARE_STREAMS >= self._max_streams

    def _request(
        self, verb: str, path: str, more: Metadata, flags: int = 0
    ) -> Http2Stream:
        headers = (
            (":method", verb),
            (":scheme", "http" if self._options is None else "https"),
            (":authority", str(self.address)),
            (":path", path),
            *more,
        )
        number = self._next_number
        if number > frames.MAX_STREAM or self.is_full():
            self.abort("HTTP/2: the connection takes no further stream")
        if self.error is not None:
            raise self.error
        self._next_number += 2
        self._write(frames.header_frames(flags, number, self._headers(headers)))
        stream = self._streams[number] = Http2Stream(self, number)
        stream.is_sending = not flags & frames.END_STREAM
        return stream

    def is_full(self) -> bool:
        """Whether the connection has reached etcd's ``--max-concurrent-streams``."""
        return len(self._streams) >= self._max_streams

    def abort(self, reason: str) -> None:
        """End the HTTP/2 connection and its streams. Idempotent."""
        if self.error is None:
            self.error = EtcdUnavailable(str(self.address), reason)
            self.transport.abortConnection()
            self._wake_readers()

    # -- called by streams, which etcd may have ended ---------------------------

    def send(self, number: int, data: bytes, flags: int) -> None:
        """
        Send a few bytes on the HTTP/2 stream with this number.

        They never wait for a window: a server that works renews it long before its end.
        """
        self._may_send_bytes -= len(data)
        if self._may_send_bytes < 0:
            self.abort("HTTP/2: etcd does not read the requests")
        self._write(frame(frames.DATA, flags, number, data))

    def allow(self, number: int, size_bytes: int) -> None:
        """
        Let etcd send ``size_bytes`` more bytes on the HTTP/2 stream with this number.
        """
        self._write(frame(frames.WINDOW_UPDATE, 0, number, size_bytes.to_bytes(4)))

    def reset(self, number: int) -> None:
        """Cancel the HTTP/2 stream with this number, unless it has ended."""
        stream = self._streams.pop(number, None)
        if stream is not None and (stream.is_sending or stream.is_receiving):
            self._write(frame(frames.RST_STREAM, 0, number, frames.CANCEL))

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
        settings = frames.SETTING.pack(frames.ENABLE_PUSH, 0)
        settings += frames.SETTING.pack(frames.INITIAL_WINDOW_SIZE, _FIRST_BYTES)
        self._write(frames.PREFACE + frame(frames.SETTINGS, 0, 0, settings))

    def dataReceived(self, data: bytes) -> None:
        """Decode HTTP/2 frames, and pass each stream its data and its status."""
        if self.error is not None:
            return
        try:
            for kind, flags, number, body in self._reader.feed(data):
                if number:
                    self._take_for_stream(kind, flags, number, body)
                else:
                    self._take_for_connection(kind, flags, body)
        except (InvalidFrame, HPACKError, struct.error) as error:
            self.abort(f"HTTP/2: {error}")
        if self._may_receive_bytes < _CONNECTION_WINDOW_BYTES // 2:
            self.allow(0, _CONNECTION_WINDOW_BYTES - self._may_receive_bytes)
            self._may_receive_bytes = _CONNECTION_WINDOW_BYTES
        self._wake_readers()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """End all HTTP/2 streams, because the connection to etcd was lost."""
        assert reason.value is not None
        self.abort(error_text(reason.value))

    def _take_for_connection(self, kind: int, flags: int, body: bytes) -> None:
        if kind == frames.WINDOW_UPDATE:
            self._may_send_bytes += int.from_bytes(body)
        elif kind == frames.PING and not flags & frames.ACK:
            self._write(frame(kind, frames.ACK, 0, body))
        elif kind == frames.SETTINGS and not flags & frames.ACK:
            settings = dict(frames.SETTING.iter_unpack(body))
            limit = settings.get(frames.MAX_CONCURRENT_STREAMS, self._max_streams)
            self._max_streams = limit
            self._write(frame(kind, frames.ACK, 0, b""))
        elif kind == frames.GOAWAY:
            self.abort("etcd has closed the connection")

    def _take_for_stream(self, kind: int, flags: int, number: int, body: bytes) -> None:
        # The frames of a cancelled stream still change the state of the connection.
        stream = self._streams.get(number)
        if kind == frames.DATA:
            self._may_receive_bytes -= len(body)
            if stream is not None:
                stream.take_data(flags, body)
        elif kind == frames.HEADERS:
            headers = self._decoder.decode(body, raw=True)
            if stream is not None:
                stream.take_headers(flags, dict(headers))
        elif kind == frames.RST_STREAM and stream is not None:
            stream.is_sending = stream.is_receiving = False

    def _write(self, data: bytes) -> None:
        if self.error is None:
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
    _read_bytes: int = field(default=0, init=False)
    is_sending: bool = field(default=True, init=False)
    is_receiving: bool = field(default=True, init=False)
    headers: dict[bytes, bytes] = field(factory=dict, init=False)
    is_whole: bool = field(default=False, init=False)
    _wanted_bytes: int = field(default=0, init=False)
    _waiter: Deferred[None] | None = field(default=None, init=False)

    def send(self, message: bytes, flags: int = 0) -> None:
        """Send a small gRPC message on this stream, unless etcd has reset it."""
        if self.is_sending:
            self.is_sending = not flags & frames.END_STREAM
            data = _PREFIX.pack(False, len(message)) + message
            self.channel.send(self.number, data, flags)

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
        self._renew_window(size_bytes)
        return piece

    def close(self) -> None:
        """End this stream's gRPC call. Idempotent."""
        self.channel.reset(self.number)

    def until_received(self, size_bytes: int) -> Deferred[None]:
        """Wait until so many bytes are unread, or until no more can arrive."""
        self._wanted_bytes = size_bytes
        self._waiter = Deferred()
        self.wake()
        return self._waiter

    def take_data(self, flags: int, body: bytes) -> None:
        """Keep the content of a frame for the reader. Raises `InvalidFrame`."""
        data = frames.without_padding(flags, body)
        if not self.is_receiving or len(self._received) + len(data) > WINDOW_BYTES:
            raise InvalidFrame("more data has arrived than was allowed")
        self._received += data
        self._renew_window(len(body) - len(data))
        self.is_whole = bool(flags & frames.END_STREAM)
        self.is_receiving = not self.is_whole

    def take_headers(self, flags: int, headers: dict[bytes, bytes]) -> None:
        """Keep the latest headers: the last ones have the gRPC status."""
        self.headers = headers
        self.is_receiving &= not flags & frames.END_STREAM

    def wake(self) -> None:
        """Wake this stream's reader, if its wait is over."""
        has_ended = not self.is_receiving or self.channel.error is not None
        is_over = has_ended or len(self._received) >= self._wanted_bytes
        if is_over and self._waiter is not None and not self._waiter.called:
            self._waiter.callback(None)

    def _renew_window(self, size_bytes: int) -> None:
        self._read_bytes += size_bytes
        if self._read_bytes >= WINDOW_BYTES // 2 and self.is_receiving:
            self.channel.allow(self.number, self._read_bytes)
            self._read_bytes = 0

    def error(self) -> EtcdError | None:
        """Why no more data can arrive; None if it can."""
        if self.is_receiving:
            return self.channel.error
        endpoint = str(self.channel.address)
        if code := _CODES.get(self.headers.get(b"grpc-status", b"")):
            details = unquote(self.headers.get(b"grpc-message", b""))
            return error_of(endpoint, code, details)
        return EtcdUnavailable(endpoint, "etcd has ended the stream")
