"""Finds out how a node would run on the machine of ``e2d init``. All of it blocks."""

from __future__ import annotations

import os
import socket
from collections.abc import Mapping, Sequence

from attrs import evolve, frozen

from e2d.config import load
from e2d.config.endpoints import is_ip
from e2d.config.host_addresses import IP, AddressDecision, ChosenAddress, MissingAddress
from e2d.config.own_address import AddressSettings
from e2d.config.portable import SERVICE_DIRECTORY
from e2d.discovery import host
from e2d.host.address import choose_address
from e2d.host.facts import host_facts

_LOOKUP_SECONDS = 2.0
_LOOPBACK = "127.0.0.1"


@frozen
class ThisMachine:
    """
    The machine on which ``e2d init`` runs. It need not be one of the nodes.

    :param client_hosts: the hosts at which a client here reaches the cluster; none if
        only discovery knows them.
    :param unknown_names: the peers that do not resolve here.
    """

    address: AddressDecision
    client_hosts: tuple[str, ...]
    unknown_names: tuple[str, ...] = ()

    def notes(self) -> list[str]:
        """Say which address a node would use here, and what it would wait for."""
        notes = self._address_notes()
        if self.unknown_names:
            notes.append(
                f"this machine cannot resolve {', '.join(self.unknown_names)}. Each"
                " node needs all names of --peers, its own too, in DNS or /etc/hosts"
            )
        return notes

    def _address_notes(self) -> list[str]:
        address = self.address
        if address is None:
            return []
        start = "a node on this machine would"
        if isinstance(address, MissingAddress):
            return [
                f"{start} be {address.reason}. If one is to run here, {address.remedy}"
            ]
        note = f"{start} use {address.ip}, {address.reason}"
        if address.is_unlisted:
            note += ". That address is not in --peers"
        if address.beside_peers:
            note += (
                f". But the peers are beside {address.beside_peers}: check --network"
            )
        if address.alternatives:
            note += (
                f". That is a GUESS, since it also has {address.alternatives[0]}: to"
                " choose, begin again with --network"
            )
        return [note]


def examine(text: str) -> ThisMachine:
    """Apply a valid new configuration to this machine."""
    facts = evolve(host_facts(None), choose_address=_choose_without_data)
    node = load(text, source="", host=facts, directory=SERVICE_DIRECTORY).configuration
    address = node.address
    if not node.gossip_ring.enabled:
        return ThisMachine(address, (_LOOPBACK,))
    own = _LOOPBACK
    if isinstance(address, ChosenAddress) and not address.is_provisional:
        own = str(address.ip)
    peers = [peer.host for peer in node.discovery.initial_peers]
    names = [peer for peer in peers if not is_ip(peer)]
    resolved = host.resolve(names, _LOOKUP_SECONDS)
    unknown = tuple(name for name in names if name not in resolved)
    own_names = _own_names(resolved)
    hosts = (own if peer in own_names else peer for peer in peers)
    return ThisMachine(address, tuple(dict.fromkeys(hosts)), unknown)


def _choose_without_data(settings: AddressSettings) -> AddressDecision:
    return choose_address(evolve(settings, data_dir=os.devnull))


def _own_names(resolved: Mapping[str, Sequence[IP]]) -> set[str]:
    """
    The names that mean this machine, and may not lead to its etcd from here.

    Debian's hosts file maps such a name to 127.0.1.1. Red Hat's leaves it to
    nss-myhostname(8), which a static etcdctl does not ask.
    """
    own = {address.ip for address in host.interface_addresses()}
    return {socket.gethostname()} | {
        name
        for name, ips in resolved.items()
        if any(ip.is_loopback or ip in own for ip in ips)
    }
