"""Sends a request to a site and parses the answer, without a socket."""

from __future__ import annotations

import json
import struct
from collections.abc import Sequence
from typing import Any

from attrs import define, field, frozen

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectionLost
from twisted.internet.interfaces import IAddress
from twisted.internet.protocol import Factory
from twisted.internet.testing import StringTransport
from twisted.python.failure import Failure

from simulation.fake_daemon import FakeDaemon

CREDENTIALS = struct.pack("=iII", 77, 1000, 1000)
"""Of a process 77 of the user 1000."""


@frozen
class Response:
    """An answer, parsed."""

    code: int
    headers: dict[str, str]
    body: bytes

    @property
    def document(self) -> Any:  # noqa: ANN401 - whatever JSON holds
        """The body as JSON."""
        return json.loads(self.body)


class FakeHandle:
    """A socket that only knows its peer."""

    def getsockopt(self, _level: int, _option: int, _size: int) -> bytes:
        """Every peer is `CREDENTIALS`."""
        return CREDENTIALS


class UnixTransport(StringTransport):
    """A transport of a UNIX socket."""

    half_closed = False

    def loseWriteConnection(self) -> None:
        """Note that the sending half was closed."""
        self.half_closed = True

    def getHandle(self) -> FakeHandle:
        """Return the socket."""
        return FakeHandle()


@define(eq=False)
class Connection:
    """A client's side of a connection to a factory."""

    factory: Factory
    transport: UnixTransport = field(factory=UnixTransport)
    protocol: Any = None

    def open(self) -> Connection:
        """Connect."""
        address: IAddress = self.transport.getPeer()
        self.protocol = self.factory.buildProtocol(address)
        self.protocol.makeConnection(self.transport)
        return self

    def send(self, data: bytes) -> bytes:
        """Send bytes, and return what is answered before any time passes."""
        self.transport.clear()
        self.protocol.dataReceived(data)
        site: Any = getattr(self.factory, "wrappedFactory", self.factory)
        site.reactor.advance(0)
        return self.transport.value()

    def close(self) -> None:
        """Close the connection."""
        self.protocol.connectionLost(Failure(ConnectionLost()))


class SlowDaemon(FakeDaemon):
    """
    A daemon whose etcd takes its time to stop.

    :param stopped: fires when it has.
    """

    def __init__(self, stopped: Deferred[None]) -> None:
        super().__init__()
        self._stopped = stopped

    async def restart_etcd(self, by: str) -> Sequence[str]:
        """Wait until etcd has stopped."""
        await self._stopped
        return await super().restart_etcd(by)


def ask(
    factory: Factory, method: str, path: str, body: bytes = b"", accept: str = "*/*"
) -> Response:
    """Send a request on a connection of its own."""
    connection = Connection(factory).open()
    head = (
        f"{method} {path} HTTP/1.1\r\nHost: e2d\r\nAccept: {accept}\r\n"
        f"Content-Length: {len(body)}\r\n\r\n"
    )
    return parse(connection.send(head.encode("latin-1") + body))


def parse(data: bytes) -> Response:
    """Parse an answer."""
    head, _, body = data.partition(b"\r\n\r\n")
    status, *lines = head.decode().split("\r\n")
    headers = dict(line.lower().split(": ", 1) for line in lines)
    return Response(int(status.split(" ")[1]), headers, body)
