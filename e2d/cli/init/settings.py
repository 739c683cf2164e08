"""Makes the text of the configuration from the options of ``e2d init``."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from functools import reduce
from textwrap import indent
from typing import Any

from attrs import frozen

from e2d.cli.init.files import BACKUP_KEY, CA_CERT, CA_KEY, ESCROW, PASSWORD
from e2d.cli.terminal import WrongUsage
from e2d.config import Configuration, ConfigurationError, load
from e2d.config.endpoints import (
    CLIENT_PORT,
    GOSSIP_PORT,
    LISTED,
    PEER_PORT,
    is_ip,
    is_loopback,
    read_peer,
)
from e2d.config.host_addresses import parse_ip
from e2d.config.keys import AGENT_KIND, BETA, KIND
from e2d.config.portable import SERVICE_DATA, SERVICE_DIRECTORY
from e2d.config.problems import quoted
from e2d.config.sections.certificates import ClientAuth
from e2d.config.sections.discovery import NEEDED_BY_TYPE
from e2d.config.writing import as_yaml
from e2d.host.facts import host_facts
from e2d.model import Address
from e2d.pki.issuing import alt_name

type Keys = Mapping[str, object]

DISCOVERY_VALUES = {
    "aws/tags": "TAG=VALUE",
    "digitalocean/tags": "TAG",
    "dns": "NAME",
    "exec": "PROGRAM",
    "file": "PATH",
}
"""The form of the value in ``--discovery TYPE=VALUE``, for types that need one."""

_OPTIONS = {
    "cluster": "--name",
    "requiredClusterSize": "--size",
    "discovery.initialPeers": "--peers",
    "gossipAddr": "--peers",
    "certs.altNames": "--peers",
    "network": "--network",
    "discovery": "--discovery",
    "snapshot.s3": "your AWS profile or variables",
    "snapshot": "--store",
}
"""The option of ``e2d init`` behind each setting, by a prefix of the setting's name."""

_FOR_ALL = "# Use this directory on every machine of the cluster."
_FOR_ONE = """\
# This directory is for ONE machine. A second machine with this file does not join
# the first, and could create a separate cluster. To add machines, run `e2d scale 3`
# on the first: it prints the steps."""

_RECOVERY = """
# If most members are gone for good, the others restore the cluster by themselves.
# Writes that neither they nor the backups have are then lost.
recovery:
  mode: survivor
  # A store that looks empty may not be mounted. So an empty cluster also needs a
  # permit there, which `e2d init` writes, or else `e2d recover --new-cluster`.
  requireSnapshot: true
"""
"""
The section of the configuration that turns on automatic recovery from a lost quorum,
and forbids an empty cluster without a permit.

It is only in force if there is a backup store. A majority that is merely cut off keeps
writing its heartbeat, which shows the other nodes that it is not lost.
"""

_ON_DAMAGE = """\
  # If the only member's data is damaged, and the backups lack at most a minute of
  # writes, e2d restores them. It keeps the damaged files.
  onDamage: restore
"""

_ANY_MACHINE = "192.0.2.1"
"""
A placeholder host address (RFC 5737) for validating a new configuration, which may be
meant for other machines than this one.
"""


@frozen
class Members:
    """
    The machines of a new cluster.

    :param keys: the settings with which the nodes find each other.
    :param host_names: names to add to the certificates. Clients connect by these.
    """

    keys: Keys
    host_names: frozenset[str] = frozenset()


def members(peers: str | None, discovery: str | None, size: int | None) -> Members:
    """
    Describe a new cluster's machines from the ``--peers``, ``--discovery`` and
    ``--size`` options of ``e2d init``.
    """
    if peers is not None and discovery is not None:
        raise WrongUsage("give either --peers or --discovery, not both")
    if peers is not None:
        return _listed(_addresses(peers), size)
    if discovery is not None:
        if size is None:
            raise WrongUsage("--discovery needs --size, such as --size 3")
        return Members({"requiredClusterSize": size, "discovery": _provider(discovery)})
    if size not in {None, 1}:
        raise WrongUsage("--size needs --peers or --discovery")
    return Members({"requiredClusterSize": 1})


def _addresses(peers: str) -> list[Address]:
    addresses = []
    for word in peers.replace(",", " ").split():
        try:
            address = read_peer(word, GOSSIP_PORT)
        except ValueError as error:
            raise WrongUsage(f"--peers: {quoted(word)} {error}") from None
        try:
            alt_name(address.host)
        except ValueError as error:
            raise WrongUsage(f"--peers: {error}") from None
        if address.port in {CLIENT_PORT, PEER_PORT}:
            raise WrongUsage(
                f"--peers: {address} has a port of etcd, not that of e2d's gossip;"
                " leave the port out"
            )
        if address in addresses:
            raise WrongUsage(f"--peers has {address} twice; list each machine once")
        addresses.append(address)
    if not addresses:
        raise WrongUsage("--peers is empty; for a single node, leave it out")
    return addresses


def _listed(peers: list[Address], size: int | None) -> Members:
    if size is None and len(peers) not in range(1, 10, 2):
        raise WrongUsage(
            f"--peers has {len(peers)} machines, but a cluster has 1, 3, 5, 7 or 9"
            " members; change the list, or give --size"
        )
    keys: dict[str, object] = {
        "requiredClusterSize": len(peers) if size is None else size,
        "discovery": {"initialPeers": [str(peer) for peer in peers]},
    }
    port, *other_ports = {peer.port for peer in peers}
    if port != GOSSIP_PORT and not other_ports:
        keys["gossipAddr"] = f":{port}"
    names = frozenset(peer.host for peer in peers if not is_ip(peer.host))
    # With fewer names than members, one name may stand for several machines.
    if len(names - {"localhost"}) == len(peers) >= (size or 0):
        keys["advertise"] = LISTED
    return Members(keys, names)


def _provider(option: str) -> Keys:
    kind, _, value = option.partition("=")
    tag, _, tag_value = value.partition("=")
    if kind not in DISCOVERY_VALUES:
        return {"type": option}
    if not value or (kind == "aws/tags" and not tag_value):
        raise WrongUsage(
            f"--discovery: {kind} needs a value: write {kind}={DISCOVERY_VALUES[kind]}"
        )
    if kind in {"exec", "file"} and not os.path.isabs(value):
        raise WrongUsage(f"--discovery: {kind} needs the absolute path on the nodes")
    key = NEEDED_BY_TYPE[kind]
    return {"type": kind, key: {tag: tag_value} if key == "matches" else value}


def require_peers_in_network(configuration: Configuration) -> None:
    """Refuse a listed address at which no node would listen."""
    network = configuration.network
    if network is None or isinstance(network, str):
        return
    for peer in configuration.discovery.initial_peers:
        if is_ip(peer.host) and parse_ip(peer.host) not in network:
            raise WrongUsage(
                f"--peers: {peer.host} is outside the subnet of --network; list the"
                " machines' addresses in that subnet"
            )


def peer_notes(configuration: Configuration) -> Iterator[str]:
    """Say what the nodes need in order to reach each other."""
    if not configuration.gossip_ring.enabled:
        return
    peers = configuration.discovery.initial_peers
    ports_differ = len({peer.port for peer in peers}) > 1
    if ports_differ or sum(is_loopback(peer.host) for peer in peers) > 1:
        yield (
            "these peers cannot share one file: give each node a copy of node/, with"
            " its own clientAddr, peerAddr, gossipAddr and api.addr"
        )
        return
    gossip = configuration.gossip.listen.port
    yield (
        f"the machines must reach each other at the TCP ports 2379, 2380 and {gossip},"
        f" and at the UDP port {gossip}"
    )


def cluster_text(
    name: str | None,
    members: Members,
    snapshot: Keys,
    network: str | None = None,
    *,
    passwords: bool = False,
) -> str:
    """
    The text of a cluster's configuration file. ``snapshot`` is empty without a store.
    """
    certs: dict[str, object] = {"clientCommonName": "e2d", "jsonGateway": True}
    if members.host_names:
        certs["altNames"] = sorted(members.host_names)
    security: dict[str, object] = {"caCert": CA_CERT, "caKey": CA_KEY, "certs": certs}
    if passwords:
        certs["clientAuth"] = ClientAuth.PASSWORD.value
        security["etcd"] = {"auth": {"enable": True, "rootPasswordFile": PASSWORD}}
    clients = "a password" if passwords else "one too"
    keys = members.keys if network is None else {**members.keys, "network": network}
    backups = _backups(snapshot or {"file": "s3://bucket/path/"}, ESCROW)
    recovery = _RECOVERY + (_ON_DAMAGE if keys["requiredClusterSize"] == 1 else "")
    return f"""\
{_head(KIND, name, _FOR_ALL if "discovery" in keys else _FOR_ONE)}
# How many members the cluster has, and how they find each other.
{as_yaml(keys)}
# Each node issues its own certificates, and clients need {clients}. The CA's key
# also encrypts gossip and backups, and signs the backups.
{as_yaml(security)}
# Backups. The escrow key decrypts them even after the CA has been replaced.
# The URL must end with a slash.
{backups + recovery if snapshot else _commented(backups + recovery)}"""


def _commented(text: str) -> str:
    """Put a comment sign before each line that has a key."""
    return indent(text, "#", lambda line: line.strip()[:1] not in {"", "#"})


def agent_text(name: str | None, etcd: Keys, snapshot: Keys) -> str:
    """
    The text of a backup agent's configuration file.

    :param etcd: the settings with which the agent reaches etcd.
    :param snapshot: the backup settings.
    """
    return f"""\
{_head(AGENT_KIND, name, _FOR_ALL)}
# How the agent reaches the member on its machine.
{as_yaml(etcd)}
# Backups. The key encrypts and signs them.
{_backups(snapshot, BACKUP_KEY)}"""


def take_over_text(keys: Keys) -> str:
    """
    The text of the file with which a node takes over a running member.

    :param keys: the values by their dotted paths, with ``cluster.name``.
    """
    document: dict[str, Any] = {}
    for path, value in keys.items():
        *sections, name = path.split(".")
        section = reduce(
            lambda above, key: above.setdefault(key, {}), sections, document
        )
        section[name] = value
    name = document.pop("cluster")["name"]
    return f"""\
{_head(KIND, name, "# This file has the addresses of ONE machine.")}
{as_yaml(document)}
recovery:
  observe: true  # e2d starts paused, and changes no member before `e2d resume`.
  # Nodes without data restore the backups, and never create an empty cluster.
  requireSnapshot: true
"""


def _head(kind: str, name: str | None, purpose: str) -> str:
    return f"""\
{purpose} `man e2d.yaml` has all keys.
apiVersion: {BETA}
kind: {kind}
{as_yaml({"cluster": {"name": "e2d" if name is None else name}})}
# Paths start at this directory. If that is {SERVICE_DIRECTORY}, the data is in
# {SERVICE_DATA}. For any other DIR it is in DIR-data, unless you set dataDir.
# If you move DIR, move DIR-data too.
portable: true
"""


def _backups(snapshot: Keys, key_file: str) -> str:
    return as_yaml({"snapshot": {**snapshot, "encryption": True, "keyFiles": key_file}})


def checked(text: str) -> Configuration:
    """
    Parse a generated configuration as a node will. An error names the option of ``e2d
    init`` that caused it.
    """
    host = host_facts(_ANY_MACHINE)
    try:
        loaded = load(text, source="", host=host, directory=SERVICE_DIRECTORY)
    except ConfigurationError as error:
        problem = error.problems[0]
        options = (_OPTIONS[key] for key in _OPTIONS if problem.key.startswith(key))
        raise WrongUsage(f"{next(options, 'e2d.yaml')}: {problem.text}") from None
    return loaded.configuration
