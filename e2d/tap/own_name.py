"""
Checks where the name that a node advertises leads. Only the daemon does that, since
commands do not know its ``--listen``.

Note [One name, two nodes]

Docker gives a name to every container that asks for it, so two projects on one network
both have an ``etcd-0``. An empty node that has a member's name counts as that member's
replacement. So it must not even gossip, and its halt lasts until e2d is restarted:
otherwise it would replace the member during that one's next restart.

Only an answer with addresses of both nodes counts. Stale DNS gives a replacement's name
just the old address, at which another node may run by now. DNS may also give both for a
while, so an address does not count if it is that of another name in ``initialPeers``.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Sequence

from e2d.config.configuration import Configuration
from e2d.config.endpoints import is_ip, is_loopback, is_unspecified
from e2d.config.host_addresses import IP, InterfaceAddress, MissingAddress, parse_ip
from e2d.config.own_address import usable_addresses
from e2d.discovery import host

_SECONDS = 2.0
"""The time limit for DNS, and for each connection."""

_MAX_CONNECTIONS = 3
"""How many other addresses of the name are tried, since each may delay the start."""

type Lookup = Callable[[str], Iterable[Sequence[IP]]]


def _answers(name: str) -> Iterable[Sequence[IP]]:
    # With the final dot, a container's hosts file does not hide Docker's DNS.
    return host.resolve([name, f"{name.removesuffix('.')}."], _SECONDS).values()


def name_taken(
    node: Configuration,
    addresses: Callable[[], Sequence[InterfaceAddress]] = host.interface_addresses,
    look_up: Lookup = _answers,
    accepts: Callable[[IP, int, float], bool] = host.accepts_connections,
) -> MissingAddress | None:
    """
    Why an empty node must not start; see Note [One name, two nodes]. Blocks.

    Once this node gossips, call it only if the ring has a namesake: an address of a NAT
    would lead back to this node.
    """
    has_data = os.path.exists(os.path.join(node.data_dir, "member", "wal"))
    if has_data or not (node.peer.has_own_name and node.gossip_ring.enabled):
        return None
    name = node.peer.advertise.host
    own = {address.ip for address in addresses()}
    shared = {ip for ips in look_up(name) if own.intersection(ips) for ip in ips}
    others = {ip for ip in shared - own if not ip.is_loopback}
    for peer in node.discovery.initial_peers:
        if others and peer.host != name and not is_ip(peer.host):
            found = {ip for ips in look_up(peer.host) for ip in ips}
            if own.isdisjoint(found):
                others -= found
    for other in sorted(others, key=str)[:_MAX_CONNECTIONS]:
        if accepts(other, node.gossip.advertise.port, _SECONDS):
            return MissingAddress(
                f"not starting etcd, because this node's name {name} also leads to"
                f" another running node, at {other}",
                "give the nodes of a second cluster other names, or keep it off that"
                " network; then restart e2d here",
                stand_in=next(iter(shared & own)),
                is_name_taken=True,
            )
    return None


def unserved_address(
    node: Configuration,
    addresses: Callable[[], Sequence[InterfaceAddress]] = host.interface_addresses,
    look_up: Lookup = _answers,
) -> str | None:
    """A warning if the name leads to an own address where etcd is not. Blocks."""
    for key, endpoint in (("peerAddr", node.peer), ("clientAddr", node.client)):
        name, listen = endpoint.advertise.host, endpoint.listen.host
        if is_ip(name) or is_unspecified(listen) or is_loopback(listen):
            continue
        served = parse_ip(listen)
        # A client that is refused in one family tries the other.
        unserved = {
            own.ip
            for own in usable_addresses(addresses())
            if own.ip != served and own.ip.version == served.version
        }
        for ips in look_up(name) if unserved else ():
            # nss-myhostname(8) gives all addresses, and only to this host.
            is_local = any(ip.is_link_local for ip in ips)
            if not is_local and (found := [ip for ip in ips if ip in unserved]):
                return (
                    f"this node's name {name} leads to its address {found[0]}, but etcd"
                    f" listens on {listen}; set `listen: all`, name no host in `{key}`,"
                    " and restart e2d"
                )
    return None
