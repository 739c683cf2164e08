"""
Gossip's TCP connections: one message in each direction, within a time limit.

Note [Decoding in threads]
    Decompressing a state of a hundred kilobytes takes a tenth of a second, and anybody
    who can connect decides how large it is. So all messages of streams are decoded and
    encoded in a pool of threads. While that is in progress, the connection is not read
    from.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, cast

from attrs import define, field, frozen

from twisted.internet.defer import Deferred
from twisted.internet.error import (
    ConnectError,
    ConnectingCancelledError,
    ConnectionDone,
)
from twisted.internet.interfaces import (
    IAddress,
    IConnector,
    IDelayedCall,
    IPushProducer,
    IReactorTCP,
    IReactorTime,
    ITCPTransport,
)
from twisted.internet.protocol import ClientFactory, Protocol, connectionDone
from twisted.logger import Logger
from twisted.python.failure import Failure

from e2d.gossip.addresses import address_of
from e2d.gossip.traffic import Traffic
from e2d.status.text import printable
from e2d.support.deadlines import cancel_timer
from e2d.support.files import RunInPool
from e2d.swim.errors import WireError
from e2d.swim.limits import Limits
from e2d.swim.messages import ErrorReply, Message, PeerAddress
from e2d.swim.packets import Framing
from e2d.swim.streams import StreamReader, encode_stream

_MIB = 1024 * 1024

STREAM_LIMITS = Limits(
    frame_bytes=2 * _MIB, inflated_bytes=8 * _MIB, user_bytes=_MIB, peers=10_000
)
"""
The size limits for gossip messages that are received over TCP.

A push/pull has at most some 600 bytes a node. So this is enough for thousands of nodes,
and takes about a second to decode. memberlist's own limits are ten times higher.
"""


class StreamFailed(Exception):
    """
    A TCP connection for gossip failed.

    :ivar kind: the reason as a word for metrics.
    :ivar reason: the reason for people.
    """

    def __init__(self, kind: str, reason: str) -> None:
        super().__init__(reason)
        self.kind = kind
        self.reason = reason


class NodeStopping(StreamFailed):
    """This node aborted a gossip connection because the node is shutting down."""

    def __init__(self) -> None:
        super().__init__("stopped", "this node is shutting down")


@frozen(kw_only=True)
class StreamOptions:
    """
    The settings that all TCP connections for gossip share.

    :param framing: returns the current framing; each connection keeps the one it begins
        with.
    :param nonce: returns that many random bytes; called in the pool.
    :param step_timeout: the limit for each step: connecting, sending, receiving.
    :param paused_seconds: how many seconds the clock has left out so far because this
        process did not run. 0 for a clock that leaves nothing out.
    """

    clock: IReactorTime
    run_in_pool: RunInPool
    framing: Callable[[], Framing]
    nonce: Callable[[int], bytes]
    step_timeout: float
    paused_seconds: Callable[[], float] = lambda: 0.0


class StreamConnection(Protocol):
    """
    One end of a gossip TCP connection, which carries one message in each direction.

    :param connections: contains this object while the connection is open.
    :param is_client: whether this side opened it.
    :param on_connected: called with this object when the connection exists.
    """

    _log = Logger()

    def __init__(
        self,
        options: StreamOptions,
        connections: dict[StreamConnection, None],
        *,
        is_client: bool,
        on_connected: Callable[[StreamConnection], None],
    ) -> None:
        self._options = options
        self._connections = connections
        self._is_client = is_client
        self._on_connected = on_connected
        self._framing = options.framing()
        self._reader = StreamReader(
            self._framing, is_server=not is_client, limits=STREAM_LIMITS
        )
        self._undecoded: list[bytes] = []
        self._decoding = False
        self._result: Deferred[Message | Exception | None] = Deferred()
        self._timer: IDelayedCall | None = None
        self._abort_reason: StreamFailed | None = None
        self._is_closed = False
        self._closed_cleanly = False
        self._close_waiters: list[Deferred[bool]] = []

    # -- for the client and the server --------------------------------------------

    async def receive(self) -> Message | None:
        """
        Wait for the peer's message on this connection. Call this only once.

        :return: None if the other side closed the connection without a message.
        :raises WireError: the message cannot be read.
        :raises StreamFailed: it did not arrive in time.
        """
        result = await self._result
        if isinstance(result, Exception):
            raise result
        return result

    async def send(self, message: Message) -> None:
        """
        Write a gossip message to the TCP connection; returns when the transport has it.

        :raises StreamFailed: the connection is closed; the reason says by which side.
        """
        data = await self._options.run_in_pool(
            partial(
                encode_stream,
                message,
                self._framing,
                is_client=self._is_client,
                nonce=self._options.nonce,
            )
        )
        if self._is_closed:
            raise self.close_reason()
        self._tcp.write(data)

    def set_timeout(self, seconds: float) -> None:
        """Abort the gossip connection if it is still open after ``seconds``."""
        if self._is_closed:
            return
        if self._timer is None or not self._timer.active():
            self._timer = self._options.clock.callLater(seconds, self._timed_out)
        else:
            self._timer.reset(seconds)

    def close(self) -> None:
        """Close the gossip TCP connection once all pending data is sent."""
        if not self._is_closed:
            self._tcp.loseConnection()

    def when_closed(self) -> Deferred[bool]:
        """
        Return a Deferred that fires when the gossip connection is closed.

        :return: whether it was closed cleanly. After a message and a close, this means
            that the system took all of the message.
        """
        closed: Deferred[bool] = Deferred()
        if self._is_closed:
            closed.callback(self._closed_cleanly)
        else:
            self._close_waiters.append(closed)
        return closed

    def close_reason(self) -> StreamFailed:
        """
        The error that explains why the gossip connection closed: this node's reason for
        aborting it, or else that the peer broke it off.
        """
        return self._abort_reason or StreamFailed(
            "lost", "the peer broke off the connection"
        )

    def abort(self) -> None:
        """Abort the gossip TCP connection, because this node stops."""
        self._abort(NodeStopping())

    # -- Protocol -----------------------------------------------------------------

    def connectionMade(self) -> None:
        """
        Start the new gossip connection's timeout, and pass the connection to the
        ``on_connected`` callback.
        """
        self.set_timeout(self._options.step_timeout)
        self._connections[self] = None
        self._on_connected(self)

    def dataReceived(self, data: bytes) -> None:
        """Decode received gossip bytes in a thread; see Note [Decoding in threads]."""
        if self._result.called:
            return
        self._undecoded.append(data)
        if not self._decoding:
            self._decoding = True
            self._producer.pauseProducing()
            decoding = Deferred.fromCoroutine(self._decode())
            decoding.addErrback(self._decoding_failed)  # type: ignore[unused-awaitable]

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """
        Finish decoding what the closed gossip connection received, and notify those who
        wait for it to close.
        """
        self._is_closed = True
        self._closed_cleanly = reason.check(ConnectionDone) is not None
        cancel_timer(self._timer)
        if not self._decoding:
            self._finish_reading()
        self._connections.pop(self, None)
        waiters = self._close_waiters
        self._close_waiters = []
        for waiter in waiters:
            waiter.callback(self._closed_cleanly)

    # -- decoding and results -----------------------------------------------------

    @property
    def _tcp(self) -> ITCPTransport:
        return cast("ITCPTransport", self.transport)

    @property
    def _producer(self) -> IPushProducer:
        return cast("IPushProducer", self.transport)

    async def _decode(self) -> None:
        while self._undecoded and not self._result.called:
            data = b"".join(self._undecoded)
            self._undecoded.clear()
            try:
                message = await self._options.run_in_pool(
                    partial(self._reader.feed, data)
                )
            except WireError as error:
                self._set_result(error)
            else:
                if message is not None:
                    self._set_result(message)
        self._decoding = False
        if self._is_closed:
            self._finish_reading()
        elif not self._result.called:
            self._producer.resumeProducing()

    def _decoding_failed(self, failure: Failure) -> None:
        self._log.failure(
            "Decoding a gossip stream failed unexpectedly", failure=failure
        )
        self._decoding = False
        self._abort(StreamFailed("defect", "a bug in e2d; see its log"))

    def _finish_reading(self) -> None:
        if self._result.called:
            return
        try:
            self._reader.end()
        except WireError as error:
            self._set_result(error)
        else:
            self._set_result(None)

    def _timed_out(self) -> None:
        self._abort(StreamFailed("timeout", "the connection timed out with no answer"))

    def _abort(self, reason: StreamFailed) -> None:
        self._set_result(reason)
        if not self._is_closed:
            self._abort_reason = reason
            self._tcp.abortConnection()

    def _set_result(self, result: Message | Exception | None) -> None:
        if not self._result.called:
            self._undecoded.clear()
            self._result.callback(result)


MAX_CLIENT_CONNECTIONS = 64
"""
The maximum number of concurrent outgoing gossip connections.

This is enough for a round of joins, and for TCP pings while half of a ring is cut off.
"""


@define(eq=False, repr=False)
class StreamClient:
    """
    Sends gossip messages over TCP, with a new connection for each.

    :param reactor: opens the connections.
    :param source_address: returns the local address for a connection to a host, None
        for any.
    """

    _reactor: IReactorTCP
    _options: StreamOptions
    _traffic: Traffic
    _source_address: Callable[[str], str | None] = lambda _host: None
    _active_requests: int = field(default=0, init=False)
    _connecting: dict[Deferred[StreamConnection], None] = field(
        factory=dict, init=False
    )
    _connections: dict[StreamConnection, None] = field(factory=dict, init=False)
    _stopped: bool = field(default=False, init=False)

    async def request(
        self, to: PeerAddress, message: Message, seconds: float | None = None
    ) -> Message:
        """
        Send a gossip message over TCP, and return the reply.

        :param seconds: the time limit for all of it; None: a limit for each step.
        :raises StreamFailed: there is no reply, or it is an error.
        """
        return await self._count_failure(to, self._request(to, message, seconds))

    async def send(self, to: PeerAddress, message: Message) -> None:
        """
        Send a gossip message over TCP that expects no reply.

        :raises StreamFailed: the other side did not take all of it.
        """
        await self._count_failure(to, self._send(to, message))

    async def stop(self) -> None:
        """Abort all outgoing gossip connections, the oldest first, and open no more."""
        self._stopped = True
        for connecting in tuple(self._connecting):
            connecting.cancel()
        for connection in tuple(self._connections):
            connection.abort()
            await connection.when_closed()

    async def _count_failure[T](
        self, to: PeerAddress, request: Coroutine[Any, Any, T]
    ) -> T:
        self._active_requests += 1
        try:
            result = await request
        except WireError as error:
            self._failed(to, error.fault, error)
            raise StreamFailed(error.fault, error.reason) from None
        except StreamFailed as error:
            self._failed(to, error.kind, error)
            raise
        finally:
            self._active_requests -= 1
        self._traffic.failures.succeeded(address_of(to))
        return result

    def _failed(self, to: PeerAddress, kind: str, error: Exception) -> None:
        self._traffic.count_failed(kind)
        now = self._options.clock.seconds()
        self._traffic.failures.failed(address_of(to), kind, error, now)

    async def _request(
        self, to: PeerAddress, message: Message, seconds: float | None
    ) -> Message:
        clock = self._options.clock
        started_at = clock.seconds()
        connection = await self._connect(
            to, self._options.step_timeout if seconds is None else seconds
        )
        try:
            if seconds is not None:
                connection.set_timeout(
                    max(0.0, seconds - (clock.seconds() - started_at))
                )
            await connection.send(message)
            if seconds is None:
                connection.set_timeout(self._options.step_timeout)
            reply = await connection.receive()
        finally:
            connection.close()
        match reply:
            case None:
                raise StreamFailed(
                    "no-reply", "the peer closed the connection without a reply"
                )
            case ErrorReply(reason):
                raise StreamFailed(
                    "refused",
                    f"the peer replied with an error: {printable(reason[:200])}",
                )
            case _:
                return reply

    async def _send(self, to: PeerAddress, message: Message) -> None:
        connection = await self._connect(to, self._options.step_timeout)
        try:
            await connection.send(message)
        finally:
            connection.close()
        if not await connection.when_closed():
            raise connection.close_reason()

    async def _connect(self, to: PeerAddress, seconds: float) -> StreamConnection:
        if self._stopped:
            raise NodeStopping
        if self._active_requests > MAX_CLIENT_CONNECTIONS:
            raise StreamFailed(
                "too-many", "this node already has too many gossip connections open"
            )
        address = address_of(to)
        source = self._source_address(address.host)
        factory = _ConnectionFactory(self._options, self._connections)
        connecting = factory.connection
        self._connecting[connecting] = None
        try:
            self._reactor.connectTCP(
                address.host,
                address.port,
                factory,
                timeout=seconds,
                bindAddress=None if source is None else (source, 0),
            )
            connection = await connecting
        except (ConnectError, ConnectingCancelledError, OSError) as error:
            raise StreamFailed(
                "unreachable", f"the peer cannot be reached: {error}"
            ) from error
        finally:
            self._connecting.pop(connecting, None)
        self._traffic.streams_out += 1
        return connection


class _ConnectionFactory(ClientFactory):
    """
    Creates one `StreamConnection`.

    An endpoint of Twisted does the same, but importing endpoints loads OpenSSL. Gossip
    does not need that, and a node without TLS starts etcd sooner.

    :param connections: contains the connection while it is open.
    :ivar connection: fires with the connection; may be cancelled.
    """

    noisy = False

    def __init__(
        self, options: StreamOptions, connections: dict[StreamConnection, None]
    ) -> None:
        self._options = options
        self._connections = connections
        self._connector: IConnector | None = None
        self.connection: Deferred[StreamConnection] = Deferred(self._cancel)

    def startedConnecting(self, connector: IConnector) -> None:
        """Keep the connector, so that the connection attempt can be cancelled."""
        self._connector = connector

    def buildProtocol(self, _addr: IAddress | None) -> StreamConnection:
        """Build the protocol for an outgoing gossip connection."""
        return StreamConnection(
            self._options,
            self._connections,
            is_client=True,
            on_connected=self.connection.callback,
        )

    def clientConnectionFailed(self, _connector: IConnector, reason: Failure) -> None:
        """
        Report the failure to connect to a gossip peer, unless the attempt was
        cancelled.
        """
        if not self.connection.called:
            self.connection.errback(reason)

    def _cancel(self, connection: Deferred[StreamConnection]) -> None:
        assert self._connector is not None
        connection.errback(ConnectingCancelledError(self._connector.getDestination()))
        self._connector.stopConnecting()
