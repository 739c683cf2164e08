"""Imagined hosts, for the choice of an address."""

from ipaddress import ip_interface

from e2d.config.host_addresses import InterfaceAddress, parse_ip
from e2d.config.own_address import HostNetwork


def machine(*lines, peers=(), names=None, **facts):
    """
    A host with loopback, and a default route through its first address of each family.

    :param lines: such as ``eth0 10.0.0.1/24``.
    :param names: the addresses of each name, with spaces between them.
    """
    addresses = []
    for line in ("lo 127.0.0.1/8", "lo ::1/128", *lines):
        name, text = line.split()
        own = ip_interface(text)
        addresses.append(InterfaceAddress(own.ip, own.network, name))
    answers = {peer: (names or {}).get(peer, peer) for peer in peers}
    resolved = {
        peer: tuple(map(parse_ip, answer.split()))
        for peer, answer in answers.items()
        if answer
    }
    sources = {}
    for ip in (ip for ips in resolved.values() for ip in ips):
        family = [own for own in addresses[2:] if own.ip.version == ip.version]
        if routes := [own for own in family if ip in own.subnet] or family:
            sources[ip] = routes[0].ip
    return HostNetwork(
        addresses=tuple(addresses), resolved=resolved, sources=sources, **facts
    )
