"""Protocols that record what the fake network delivers."""

from __future__ import annotations

from twisted.internet.protocol import DatagramProtocol, Factory, Protocol
from twisted.python.failure import Failure

ONE, TWO = "10.0.0.1", "10.0.0.2"
PORT = 7980


class Notes(Protocol):
    """Records what a connection delivers."""

    def __init__(self) -> None:
        self.received = b""
        self.lost: type | None = None

    def dataReceived(self, data: bytes) -> None:
        """Record it."""
        self.received += data

    def connectionLost(self, reason: Failure) -> None:
        """Record it."""
        self.lost = reason.type


class Accepting(Factory):
    """Makes protocols and keeps them, or refuses connections."""

    def __init__(self) -> None:
        self.made: list[Notes] = []
        self.accepts = True

    def buildProtocol(self, _addr: object) -> Notes | None:
        """Make another one."""
        if not self.accepts:
            return None
        self.made.append(Notes())
        return self.made[-1]


class DatagramNotes(DatagramProtocol):
    """Records datagrams."""

    def __init__(self) -> None:
        self.received: list[tuple[bytes, tuple[str, int]]] = []

    def datagramReceived(self, datagram: bytes, addr: tuple[str, int]) -> None:
        """Record it."""
        self.received.append((datagram, addr))
