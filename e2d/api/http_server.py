"""
An HTTP server with limits on time, size and connections.

Twisted's own server would wait for slow clients without end, and log each request.

Note [Refusing]
---------------
If a server closes a connection while the client still sends, the kernel resets the
connection, and the client may never see the answer. So after a refusal the server only
closes its sending half. It drops what still comes, and gives the client a few seconds
to close its half.

Note [Taking turns]
-------------------
Twisted would answer all requests that have arrived before the reactor does anything
else. So a listener starts only one answer in each iteration of the reactor, in the
order of the requests. A connection is not read while its request is pending or its
answers pile up: further requests stay in the kernel, and slow their sender down.
Only a command can take long. Its connection is read, so that a client that gives up
frees its place.
"""

from __future__ import annotations

import re
import socket
import struct
from http import HTTPStatus
from io import BytesIO
from typing import Any, override

from twisted.internet.defer import CancelledError, Deferred, DeferredLock
from twisted.internet.interfaces import IAddress, IReactorTime
from twisted.internet.protocol import ServerFactory
from twisted.protocols.policies import ProtocolWrapper, WrappingFactory
from twisted.web.http import HTTPChannel
from twisted.web.http import Request as HTTPRequest
from twisted.web.resource import IResource
from twisted.web.server import Request, Site

from e2d.api.answers import error_answer

BODY_LIMIT_BYTES = 64 * 1024
"""The maximum size of a request body. A command needs a few hundred bytes."""

READ_BYTES = 1024
"""
The most bytes that are read from a connection in one iteration of the reactor.

Twisted's 64 KiB take a twentieth of a second to parse if they are tiny lines or chunks.
"""

IDLE_SECONDS = 30.0
"""
Seconds that an HTTP connection may go without a complete request. Slow scrapers
reconnect.
"""

CLOSE_SECONDS = 5.0
"""
Seconds that an HTTP client may take to read its last response and close the connection.
"""

ABSOLUTE_TARGET = re.compile(rb"https?://[^/]+(/.*)?", re.IGNORECASE | re.DOTALL)
"""A request target as clients send it to proxies; group 1 is its path."""

MALFORMED = "the request is malformed"
TOO_LARGE = f"the request body is larger than the limit of {BODY_LIMIT_BYTES} bytes"


class BoundedRequest(Request):
    """A request whose body is not kept beyond `BODY_LIMIT_BYTES`."""

    channel: BoundedChannel
    is_queued = False
    _received_bytes = 0

    def handleContentChunk(self, data: bytes) -> None:
        """
        Buffer a chunk of the HTTP request's body, or refuse the request if the body is
        too big.
        """
        self._received_bytes += len(data)
        if self._received_bytes <= BODY_LIMIT_BYTES:
            super().handleContentChunk(data)
        else:
            self.channel.refuse(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, TOO_LARGE)

    def requestReceived(self, command: bytes, path: bytes, version: bytes) -> None:
        """
        Handle a complete request, ignoring its ``Content-Type`` header.

        Twisted would parse forms, but all bodies are JSON.
        """
        self.requestHeaders.removeHeader(b"content-type")
        super().requestReceived(command, path, version)

    def process(self) -> None:
        """Answer the request in its turn, unless the connection is lost before."""
        self.is_queued = True
        turn = self.channel.site.turns.acquire()
        self.notifyFinish().addErrback(lambda _lost: turn.cancel())  # type: ignore[unused-awaitable]
        turn.addCallbacks(self._answer, lambda lost: lost.trap(CancelledError))  # type: ignore[unused-awaitable]

    def _answer(self, turns: DeferredLock) -> None:
        self.is_queued = False
        self.channel.callLater(0, turns.release)
        self.path = _path_of(self.path)
        super().process()
        if self.method == b"POST" and not self.finished:  # see Note [Taking turns]
            transport: Any = self.channel.transport
            transport.resumeProducing()


class BoundedChannel(HTTPChannel):
    """
    An HTTP connection with limits on time and size. See Note [Refusing].

    A request must be complete within `IDLE_SECONDS` of the connection or the last
    answer. Single bytes do not extend that time. There is no limit while a command
    runs.
    """

    site: ApiSite
    _refused = False
    _closing = False

    @property
    def answering(self) -> bool:
        """Whether the answer to a request has been started, and is still pending."""
        # Twisted switches the timeout off while it has a whole request.
        return self.timeOut is None and not self.requests[0].is_queued

    def refuse(self, code: HTTPStatus, message: str) -> None:
        """
        Send an HTTP error, and ignore the client's further data. Idempotent.

        :param message: one line.
        """
        if self._refused:
            return
        self._refused = self._closing = True
        answer = error_answer(code, message)
        head = (
            f"HTTP/1.1 {code.value} {code.phrase}\r\nServer: e2d\r\n"
            f"Content-Type: {answer.content_type}\r\n"
            f"Content-Length: {len(answer.body)}\r\nConnection: close\r\n\r\n"
        )
        transport: Any = self.transport
        transport.write(head.encode("ascii") + answer.body)
        transport.unregisterProducer()
        transport.loseWriteConnection()
        self.setTimeout(CLOSE_SECONDS)

    def dataReceived(self, data: bytes) -> None:
        """Parse data from the HTTP client, unless a request has been refused."""
        if not self._refused:
            super().dataReceived(data)

    def lineReceived(self, line: bytes) -> None:
        """Parse a request line or a header, unless a request has been refused."""
        if not self._refused:
            super().lineReceived(line)

    @override
    def lineLengthExceeded(self, line: bytes) -> None:
        """Refuse an overlong line with 400. Twisted would close without a response."""
        self.refuse(HTTPStatus.BAD_REQUEST, MALFORMED)

    def allContentReceived(self) -> None:
        """Handle a fully received HTTP request, unless it was already refused."""
        if not self._refused:
            transport: Any = self.transport
            transport.pauseProducing()  # until `requestDone`: see Note [Taking turns]
            super().allContentReceived()

    def requestDone(self, request: HTTPRequest) -> None:
        """
        Finish an HTTP request. If it was the connection's last, limit the time that the
        client has to read the response.
        """
        super().requestDone(request)
        if not self.persistent:
            self._closing = True
            self.setTimeout(CLOSE_SECONDS)

    def resetTimeout(self) -> None:
        """
        Do not restart the HTTP connection's timeout when data arrives, so that a slow
        client cannot extend it.
        """

    def timeoutConnection(self) -> None:
        """
        Close a connection that timed out, or abort it if it is already closing.

        Twisted would log both events.
        """
        if self._closing:
            transport: Any = self.transport
            transport.abortConnection()
        elif self.requests:
            message = f"no request within {IDLE_SECONDS:.0f} s"
            self.refuse(HTTPStatus.REQUEST_TIMEOUT, message)
        else:
            self._closing = True
            self.loseConnection()
            self.setTimeout(CLOSE_SECONDS)

    def _respondToBadRequestAndDisconnect(self) -> None:
        """
        Refuse a malformed request with status 400.

        Twisted's own answer has no length, and may be sent twice.

        This overrides a private method. If that is renamed, Twisted's answer is sent.
        """
        self.refuse(HTTPStatus.BAD_REQUEST, MALFORMED)


class ApiSite(Site):
    """
    A site without an access log, and so without the timer that Twisted needs for it.

    :param reactor: for the timeouts of connections.
    :ivar turns: held from the start of an answer until the reactor's next iteration.
    """

    noisy = False
    displayTracebacks = False
    protocol = BoundedChannel  # type: ignore[assignment]  # Twisted's is a function

    def __init__(self, resource: IResource, reactor: IReactorTime) -> None:
        super().__init__(
            resource,
            requestFactory=BoundedRequest,
            timeout=IDLE_SECONDS,
            reactor=reactor,
        )
        self.turns = DeferredLock()

    def getContentFile(self, length: int | None) -> BytesIO:  # noqa: ARG002
        """
        Keep HTTP request bodies in memory; Twisted would use a file if there is no
        length.
        """
        return BytesIO()

    def startFactory(self) -> None:
        """Do nothing, where Twisted would open the access log."""

    def stopFactory(self) -> None:
        """Do nothing, where Twisted would close the access log."""

    def log(self, request: HTTPRequest) -> None:
        """Write no access log. `CommandPage` logs each command with its sender."""


def _path_of(target: bytes) -> bytes:
    """The path in a request target; empty for ``*`` and for ``host:port``."""
    if target.startswith(b"/"):
        return target
    absolute = ABSOLUTE_TARGET.fullmatch(target)
    return b"" if absolute is None else absolute[1] or b"/"


CONNECTION_LIMIT = 64
"""
The maximum number of open connections to one listener of the API.

This is enough for scrapers, load balancers and people. Each connection costs a file
descriptor.
"""

PEER_CREDENTIALS = struct.Struct("=iII")
"""Linux' ``struct ucred``: pid, uid, gid."""


class BoundedConnections(WrappingFactory, ServerFactory):
    """
    A factory that limits the number of open connections, and can close them all.

    :param limit: beyond it, a new connection replaces the oldest idle one. If none is
        idle, the new connection is closed.
    """

    noisy = False

    def __init__(self, site: ApiSite, limit: int = CONNECTION_LIMIT) -> None:
        super().__init__(site)
        self._limit = limit
        self._aborted: set[ProtocolWrapper] = set()
        self._closed: Deferred[None] | None = None

    def buildProtocol(self, addr: IAddress | None) -> Any:  # noqa: ANN401 - as Twisted
        """Build the protocol for an HTTP connection; None if too many are open."""
        if not self._make_room():
            return None
        return super().buildProtocol(addr)

    def _make_room(self) -> bool:
        remaining = [
            protocol for protocol in self.protocols if protocol not in self._aborted
        ]
        if len(remaining) < self._limit:
            return True
        # `protocols` is in the order of the connections.
        idle = (
            protocol for protocol in remaining if not protocol.wrappedProtocol.answering
        )
        oldest = next(idle, None)
        if oldest is None:
            return False
        self._aborted.add(oldest)
        oldest.abortConnection()
        return True

    def registerProtocol(self, p: ProtocolWrapper) -> None:
        """Remember a new HTTP connection, and limit its reads to `READ_BYTES`."""
        super().registerProtocol(p)
        transport: Any = p.transport
        transport.bufferSize = READ_BYTES

    def unregisterProtocol(self, p: ProtocolWrapper) -> None:
        """
        Forget a closed HTTP connection. After the last one, notify those who wait for
        `close_all`.
        """
        super().unregisterProtocol(p)
        self._aborted.discard(p)
        if not self.protocols and self._closed is not None:
            closed = self._closed
            self._closed = None
            closed.callback(None)

    def close_all(self) -> Deferred[None]:
        """
        Abort all HTTP connections of this listener.

        :return: fires when none is left.
        """
        closed: Deferred[None] = Deferred()
        if not self.protocols:
            closed.callback(None)
            return closed
        self._closed = closed
        for protocol in list(self.protocols):
            protocol.abortConnection()
        return closed


def peer_of(request: HTTPRequest) -> tuple[int, int]:
    """
    The process ID and the user of a request's sender, according to the kernel.

    :param request: a request that came through a UNIX socket.
    """
    channel = request.channel
    assert isinstance(channel, HTTPChannel)
    transport: Any = channel.transport
    handle: socket.socket = transport.getHandle()
    credentials = handle.getsockopt(
        socket.SOL_SOCKET, socket.SO_PEERCRED, PEER_CREDENTIALS.size
    )
    pid, uid, _gid = PEER_CREDENTIALS.unpack(credentials)
    return pid, uid
