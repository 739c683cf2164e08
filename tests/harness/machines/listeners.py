"""Records what listens on a machine, from the kernel's tables of sockets."""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv6Address, ip_address

from attrs import frozen

from tests.harness.machines.network import Machine

__all__ = ["Listener", "Listeners"]

_KINDS = (("tcp", socket.IPPROTO_TCP, 10), ("udp", socket.IPPROTO_UDP, 7))
"""
The states are TCP_LISTEN, and TCP_CLOSE for a UDP socket without a peer
(include/net/tcp_states.h).
"""

# The numbers and layouts are those of sock_diag(7) and netlink(7).
_NETLINK_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY = 20
_DUMP_REQUEST = 0x301
_DONE = 3
_HEADER = struct.Struct("=IHH8x")

_FIRST_EPHEMERAL_PORT = 32768


@frozen
class Listener:
    """A socket that anyone who reaches its address can send to."""

    protocol: str
    address: IPv4Address | IPv6Address
    port: int


class Listeners:
    """
    The listeners of one machine.

    :ivar now: at the last look.
    :ivar ever: at any look.
    """

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self.now: frozenset[Listener] = frozenset()
        self.ever: frozenset[Listener] = frozenset()

    def look(self) -> None:
        """Read the tables once."""
        with self._machine.entered():
            found = frozenset(_read_tables())
        # Within connect(), a UDP client has its port a moment before it has its peer.
        unconfirmed = {
            listener
            for listener in found - self.now
            if listener.protocol == "udp" and listener.port >= _FIRST_EPHEMERAL_PORT
        }
        self.now = found
        self.ever |= found - unconfirmed


def _read_tables() -> Iterator[Listener]:
    """Ask by netlink, since ``/proc/net/tcp`` is too slow to be read all the time."""
    for family, size in ((socket.AF_INET, 4), (socket.AF_INET6, 16)):
        for name, protocol, state in _KINDS:
            for answer in _dump(struct.pack("=BB2xI48x", family, protocol, 1 << state)):
                port, address = struct.unpack_from(f">4xH2x{size}s", answer)
                yield Listener(name, ip_address(address), port)


def _dump(request: bytes) -> Iterator[bytes]:
    length = _HEADER.size + len(request)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_SOCK_DIAG) as link:
        link.send(_HEADER.pack(length, _SOCK_DIAG_BY_FAMILY, _DUMP_REQUEST) + request)
        data = b""
        while data := data or link.recv(65536):
            length, kind, _ = _HEADER.unpack_from(data)
            body, data = data[_HEADER.size : length], data[length:]
            if kind == _DONE and not any(body):
                return
            assert kind == _SOCK_DIAG_BY_FAMILY, (
                "the kernel needs tcp_diag and udp_diag"
            )
            yield body
