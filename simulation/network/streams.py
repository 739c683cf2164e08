"""
Connections of the network in memory. They behave like Twisted's.

Data arrives in order and after a delay. A peer that does not read accepts
`WINDOW_BYTES` and no more, so closing has to wait. A connection whose link is cut
carries nothing and does not end. Real systems do both.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from errno import EADDRINUSE
from typing import Any, Literal

from attrs import define, field

from twisted.internet.address import IPv4Address, IPv6Address
from twisted.internet.defer import Deferred
from twisted.internet.error import (
    CannotListenError,
    ConnectionAborted,
    ConnectionDone,
    ConnectionLost,
    UserError,
)
from twisted.internet.interfaces import (
    IConnector,
    IDelayedCall,
    IListeningPort,
    IProtocol,
    IPushProducer,
    IReactorTime,
    ITransport,
)
from twisted.internet.protocol import ClientFactory, Protocol, ServerFactory
from twisted.internet.task import deferLater
from twisted.python.failure import Failure
from zope.interface import implementer

__all__ = [
    "Attempt",
    "End",
    "Listeners",
    "ListeningPort",
    "accept",
    "connection",
    "follow",
    "ip_address",
    "meet",
    "take",
]

WINDOW_BYTES = 64 * 1024
"""What the operating system accepts before the process reads."""

type Listeners = dict[tuple[str, int], Any]
"""Open ports by address."""


def ip_address(
    kind: Literal["TCP", "UDP"], host: str, port: int
) -> IPv4Address | IPv6Address:
    """Make an address of Twisted."""
    made = IPv6Address if ":" in host else IPv4Address
    return made(kind, host, port)


@define(eq=False)
@implementer(ITransport, IPushProducer)
class End:
    """
    One end of a connection.

    :param carry: makes a call at the other end, after a delay.
    """

    _clock: IReactorTime
    _carry: Callable[[Callable[[], None]], None]
    _host: tuple[str, int]
    _peer: tuple[str, int]
    _protocol: IProtocol | None = field(default=None, init=False)
    other: End = field(init=False)
    _unsent: bytearray = field(factory=bytearray, init=False)
    _untaken: int = field(default=0, init=False)
    _arrived: deque[bytes | Failure] = field(factory=deque, init=False)
    _reading: bool = field(default=True, init=False)
    _closing: bool = field(default=False, init=False)
    _lost: bool = field(default=False, init=False)

    @property
    def is_open(self) -> bool:
        """Whether its protocol has it and was not told that it is closed."""
        return self._protocol is not None and not self._lost

    @property
    def lost(self) -> bool:
        """Whether the connection has ended."""
        return self._lost

    def begin(self, protocol: IProtocol) -> None:
        """Give the connection to a protocol."""
        self._protocol = protocol
        protocol.makeConnection(self)

    # -- for the protocol -----------------------------------------------------------

    def write(self, data: bytes) -> None:
        """Send data as soon as there is room. After a close it is dropped."""
        if not (self._closing or self._lost):
            self._unsent += data
            self._send()

    def writeSequence(self, data: Iterable[bytes]) -> None:
        """Send all of it."""
        self.write(b"".join(data))

    def loseConnection(self) -> None:
        """Stop reading, and close when everything was sent."""
        if not (self._closing or self._lost):
            self._closing = True
            self._reading = False
            self._send()

    def abortConnection(self) -> None:
        """Close at once, and drop what has not arrived."""
        self._unsent.clear()
        self._arrived.clear()
        self._end(ConnectionAborted(), reset=True)

    def pauseProducing(self) -> None:
        """Stop reading for now."""
        self._reading = False

    def resumeProducing(self) -> None:
        """Continue to read."""
        if not (self._closing or self._lost):
            self._reading = True
            self._clock.callLater(0, self._read)

    def stopProducing(self) -> None:
        """As `loseConnection`."""
        self.loseConnection()

    def getHost(self) -> IPv4Address | IPv6Address:
        """The address of this end."""
        return ip_address("TCP", *self._host)

    def getPeer(self) -> IPv4Address | IPv6Address:
        """The address of the other end."""
        return ip_address("TCP", *self._peer)

    # -- inside ---------------------------------------------------------------------

    def _send(self) -> None:
        size = min(len(self._unsent), WINDOW_BYTES - self._untaken)
        if size > 0:
            data = bytes(self._unsent[:size])
            del self._unsent[:size]
            self._untaken += size
            self._carry(lambda: self.other.arrive(data))
        if self._closing and not self._unsent:
            self._end(ConnectionDone(), reset=False)

    def arrive(self, what: bytes | Failure) -> None:
        """
        Receive data or the end of the connection. A closed end answers data with a
        reset.
        """
        if self._lost and isinstance(what, bytes):
            self._reset()
        self._arrived.append(what)
        self._read()

    def _read(self) -> None:
        while self._arrived and self._reading and not self._lost:
            what = self._arrived.popleft()
            if isinstance(what, Failure):
                self.lose(what)
            else:
                self._taken(len(what))
                assert self._protocol is not None
                self._protocol.dataReceived(what)

    def _taken(self, size: int) -> None:
        self._carry(lambda: self.other.acknowledge(size))

    def _end(self, reason: Exception, *, reset: bool) -> None:
        """
        Close. The protocols are told later; one that does not read learns only of a
        reset.
        """
        if self._lost or self._protocol is None:
            return
        self._reading = False
        self._closing = True
        self._clock.callLater(0, self.lose, Failure(reason))
        if reset or any(isinstance(each, bytes) for each in self._arrived):
            self._reset()
        else:
            self._carry(lambda: self.other.arrive(Failure(ConnectionDone())))

    def _reset(self) -> None:
        self._carry(lambda: self.other.lose(Failure(ConnectionLost())))

    def acknowledge(self, size: int) -> None:
        """The other end has read so many bytes."""
        self._untaken -= size
        self._send()

    def abandon(self) -> None:
        """Its process has ended: the operating system closes it."""
        if self._lost or not self.other.is_open:
            return
        self._lost = True
        if any(isinstance(each, bytes) for each in self._arrived):
            self._reset()
        else:
            self._carry(lambda: self.other.arrive(Failure(ConnectionDone())))

    def lose(self, reason: Failure) -> None:
        """Tell the protocol that the connection has ended."""
        if not self._lost:
            self._lost = True
            assert self._protocol is not None
            self._protocol.connectionLost(reason)


def connection(one: End, other: End) -> tuple[End, End]:
    """Join the two ends of a connection."""
    one.other, other.other = other, one
    return one, other


@define(eq=False)
@implementer(IConnector)
class Attempt:
    """
    An attempt to connect.

    :ivar end: this end of the connection, once there is one.
    """

    _clock: IReactorTime
    _destination: IPv4Address | IPv6Address
    _factory: ClientFactory
    _timer: IDelayedCall | None = field(default=None, init=False)
    _over: bool = field(default=False, init=False)
    end: End | None = field(default=None, init=False)

    def begin(self, seconds: float, too_late: Exception) -> None:
        """Wait for the connection for so many seconds."""
        self._factory.doStart()
        self._factory.startedConnecting(self)
        if not self._over:
            self._timer = self._clock.callLater(seconds, self.fail, too_late)

    def succeed(self, end: End) -> IProtocol | None:
        """Take the connection; return None if nobody waits for it any more."""
        if not self._finish():
            return None
        self.end = end
        protocol: IProtocol | None = self._factory.buildProtocol(self._destination)
        return protocol

    def fail(self, error: Exception) -> None:
        """Tell the factory that the attempt has failed."""
        if self._finish():
            self._factory.clientConnectionFailed(self, Failure(error))
            self._factory.doStop()

    def stopConnecting(self) -> None:
        """Give up."""
        self.fail(UserError())

    def disconnect(self) -> None:
        """Close the connection, or give up."""
        if self.end is not None:
            self.end.loseConnection()
        else:
            self.stopConnecting()

    def connect(self) -> None:
        """Not supported: it is tried once."""
        raise NotImplementedError

    def getDestination(self) -> IPv4Address | IPv6Address:
        """The address to connect to."""
        return self._destination

    def _finish(self) -> bool:
        if self._over:
            return False
        self._over = True
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        return True


def meet(attempt: Attempt, dialled: End, accept: Callable[[], None]) -> None:
    """Connect both sides, unless the caller has given up meanwhile."""
    dialling = attempt.succeed(dialled)
    if dialling is not None:
        accept()
        dialled.begin(dialling)


def accept(port: ListeningPort, accepted: End) -> None:
    """Give the connection to the factory that listens, which may refuse it."""
    answering = port.factory.buildProtocol(accepted.getPeer())
    accepted.begin(Protocol() if answering is None else answering)
    if answering is None:
        # The operating system had accepted the connection already.
        accepted.loseConnection()


@define(eq=False)
@implementer(IListeningPort)
class ListeningPort:
    """
    A port for connections. As with Twisted's, the address is free a moment after it
    closed.

    :param listeners: all open ports; includes this one while it is open.
    """

    _clock: IReactorTime
    _host: str
    _port: int
    factory: ServerFactory
    _listeners: Listeners
    _closed: Deferred[None] | None = field(default=None, init=False)

    def startListening(self) -> None:
        """
        Open the port.

        :raises CannotListenError: the address is in use.
        """
        take(self._listeners, (self._host, self._port), self)
        self.factory.doStart()

    def stopListening(self) -> Deferred[None]:
        """Close the port; fires when the address is free."""
        if self._closed is None:
            self._closed = deferLater(self._clock, 0, self._close)
        return follow(self._closed)

    def getHost(self) -> IPv4Address | IPv6Address:
        """The address on which it listens."""
        return ip_address("TCP", self._host, self._port)

    def _close(self) -> None:
        del self._listeners[self._host, self._port]
        self.factory.doStop()


def follow(first: Deferred[None]) -> Deferred[None]:
    """Make another Deferred that fires with the first."""
    done: Deferred[None] = Deferred()
    first.chainDeferred(done)  # type: ignore[unused-awaitable]
    return done


def take(listeners: Listeners, address: tuple[str, int], port: object) -> None:
    """
    Occupy an address.

    :raises CannotListenError: it is in use.
    """
    if address in listeners:
        error = OSError(EADDRINUSE, "Address already in use")
        raise CannotListenError(*address, error)
    listeners[address] = port
