"""
Converts addresses between the protocol's form (bytes) and that of e2d (text).

Note [IPv4 on a port of IPv6]
    A port that listens on ``::`` also receives IPv4. The sources look like
    ``::ffff:10.0.0.1``, and what it sends to IPv4 needs the same form. To the protocol,
    the two forms of one address are two addresses. So e2d always uses the short form.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from ipaddress import IPv4Address, ip_address

from e2d.config.host_addresses import parse_ip
from e2d.model import Address
from e2d.swim.messages import PeerAddress

_REMEMBERED = 256
"""How many conversions are kept. They are slow, and each packet needs one."""


@lru_cache(maxsize=_REMEMBERED)
def peer_address(host: str, port: int) -> PeerAddress:
    """
    Convert an IP address and a port to the gossip protocol's binary form.

    :raises ValueError: the host is not an IP address.
    """
    return PeerAddress(parse_ip(host).packed, port)


@lru_cache(maxsize=_REMEMBERED)
def address_of(peer: PeerAddress) -> Address:
    """Convert an address from the gossip protocol's binary form to a textual one."""
    return Address(str(parse_ip(str(ip_address(peer.host)))), peer.port)


@lru_cache(maxsize=_REMEMBERED)
def udp_host(peer: PeerAddress, *, over_ipv6: bool) -> str:
    """
    A peer's IP address in the form that a UDP socket needs to send to it.

    :param over_ipv6: whether the socket is an IPv6 socket.
    """
    address = parse_ip(str(ip_address(peer.host)))
    mapped = over_ipv6 and isinstance(address, IPv4Address)
    return f"::ffff:{address}" if mapped else str(address)


def source_address(
    target: str, *, listen: str, advertise: str, interfaces: Iterable[str]
) -> str | None:
    """
    Choose the source address of a connection, by which the peer recognises this node.

    :param target: the host to connect to.
    :param listen: the host that this node listens on.
    :param advertise: the host where others reach this node.
    :param interfaces: the addresses of this machine. The advertised one is not among
        them if a router translates it.
    :return: None if the system has to choose, because packets from the known address
        would not arrive.
    """
    source = parse_ip(advertise if advertise in interfaces else listen)
    destination = parse_ip(target)
    if source.is_unspecified or source.version != destination.version:
        return None
    return None if source.is_loopback and not destination.is_loopback else str(source)
