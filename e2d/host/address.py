"""Chooses the node's address among those of this host, and remembers it."""

from __future__ import annotations

import os
from math import inf

from attrs import evolve

from e2d.config.endpoints import is_ip
from e2d.config.host_addresses import AddressDecision, ChosenAddress, MemberAddress
from e2d.config.own_address import (
    AddressSettings,
    HostNetwork,
    decide_address,
    usable_addresses,
)

_LOOKUP_SECONDS = 2.0
"""The longest that DNS may delay a command, or the start of a member."""

_MAX_OTHERS = 1000
"""As many of the host's addresses as fit into a record."""


def choose_address(
    settings: AddressSettings,
    waited: float = inf,
    lookup_seconds: float = _LOOKUP_SECONDS,
    *,
    for_restart: bool = False,
) -> AddressDecision:
    """
    Examine the host and the data directory, and decide on the node's address. Blocks.

    :param waited: seconds for which the daemon has been asking. The default gives
        its final choice, which commands want.
    :param lookup_seconds: the time limit for DNS.
    :param for_restart: whether to decide as if etcd had stopped.
    """
    if not (settings.named or settings.unnamed):
        return None
    from e2d.discovery import host

    network = HostNetwork(
        addresses=host.interface_addresses(),
        unavailable=frozenset(filter(host.is_unavailable, settings.named.values())),
    )
    if os.path.exists(os.path.join(settings.data_dir, "member", "wal")):
        network = _with_member(network, settings)
        network = evolve(network, is_running=network.is_running and not for_restart)
    elif settings.stays_local:
        network = evolve(network, member=_restored_on_loopback(settings.data_dir))
    if settings.unnamed and not (network.member and network.is_running):
        present = [address.ip for address in network.addresses]
        is_missing = network.member and network.member.ip not in present
        follows_names = (
            settings.portable or settings.network or settings.advertise or is_missing
        )
        peers = [peer for peer in settings.peers if follows_names or is_ip(peer)]
        resolved = host.resolve(peers, lookup_seconds)
        sources = {
            ip: source
            for ips in resolved.values()
            for ip in ips
            if (source := host.source_towards(ip))
        }
        network = evolve(network, resolved=resolved, sources=sources)
    return decide_address(settings, network, waited)


def _with_member(network: HostNetwork, settings: AddressSettings) -> HostNetwork:
    from e2d.etcd.data.address import peer_url_address, recorded_address
    from e2d.etcd.process.launch_file import recorded_etcd_runs

    member = recorded_address(settings.data_dir)
    if member is None and "peerAddr" in settings.unnamed:
        member = peer_url_address(settings.data_dir)
    is_running = recorded_etcd_runs(settings.data_dir)
    if member and member.ip.is_loopback and not (is_running or settings.stays_local):
        member = None  # the configuration now asks for the network
    if member is not None and settings.advertise is None:
        member = evolve(member, name=None)
    return evolve(network, member=member, is_running=is_running)


def _restored_on_loopback(data_dir: str) -> MemberAddress | None:
    """The recorded address if it is on loopback, where a restore then goes on."""
    from e2d.etcd.data.address import recorded_address

    recorded = recorded_address(data_dir)
    return recorded if recorded and recorded.ip.is_loopback else None


def remember_address(
    data_dir: str, decision: ChosenAddress | None, name: str | None = None
) -> None:
    """
    Record the node's address for its next start. Blocks.

    :param name: as for `MemberAddress`.
    :raises DataDirectoryError: the disk fails.
    """
    from e2d.discovery.host import interface_addresses
    from e2d.etcd.data.address import record_address

    if decision is None:
        record_address(data_dir, None)
        return
    addresses = interface_addresses()
    ips = (address.ip for address in usable_addresses(addresses)[:_MAX_OTHERS])
    others = tuple(ip for ip in ips if ip != decision.ip)
    if own := next((own for own in addresses if own.ip == decision.ip), None):
        member = MemberAddress(
            ip=own.ip, interface=own.interface, others=others, name=name
        )
        record_address(data_dir, member)
