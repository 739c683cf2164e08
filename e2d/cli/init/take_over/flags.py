"""Translates the flags of a running etcd into the keys of e2d's configuration."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress

from attrs import define, field

from e2d.cli.init.etcd_processes import is_on, number_in
from e2d.config.endpoints import (
    GOSSIP_PORT,
    Endpoint,
    is_ip,
    is_loopback,
    is_unspecified,
    read_peer,
)
from e2d.config.etcd_flags import OWNED_FLAGS
from e2d.config.quantities import format_duration, format_size, parse_duration
from e2d.model import Address, EtcdMember

_DEFAULTS = {
    "listen-peer-urls": "http://localhost:2380",
    "advertise-client-urls": "http://localhost:2379",
}
"""From ``embed/config.go`` in etcd's source."""

_ONLY_FOR_FIRST_START = ("initial-cluster", "initial-advertise-peer-urls", "discovery")
"""The beginnings of the flags that etcd ignores once it has data."""

_TRANSLATED = frozenset(
    {
        *("name", "data-dir", "wal-dir", "config-file", "quota-backend-bytes"),
        *("listen-client-urls", "advertise-client-urls", "listen-peer-urls"),
        *("listen-metrics-urls", "metrics", "log-level", "pre-vote", "unsafe-no-fsync"),
        *("auto-compaction-mode", "auto-compaction-retention"),
        *("cert-file", "key-file", "trusted-ca-file", "client-cert-auth"),
        *("peer-cert-file", "peer-key-file", "peer-trusted-ca-file"),
        "peer-client-cert-auth",
        *("auto-tls", "peer-auto-tls"),  # without effect beside the files
    }
)
"""The flags in `OWNED_FLAGS` that this package reads, or that the data records."""

_AS_IN_E2D = {
    "proxy": "off",
    "strict-reconfig-check": "true",
    "max-learners": "1",
    "experimental-max-learners": "1",
}
"""The values that say what e2d does anyway, as does any other flag that is off."""

_OWN_LOG = "e2d keeps etcd's log in e2d/etcd.log, in the data directory"
_HARMLESS = {
    "enable-v2": "e2d does not serve the v2 API, which has no keys here",
    "strict-reconfig-check": "etcd will refuse changes of members that cost quorum",
    **dict.fromkeys(("logger", "log-outputs", "log-format", "debug"), _OWN_LOG),
    **dict.fromkeys(("enable-log-rotation", "log-rotation-config-json"), _OWN_LOG),
    "log-package-levels": _OWN_LOG,
}
"""The flags that are left out with a note."""


@define
class Translation:
    """
    The configuration of a takeover, while it is put together.

    :ivar keys: the values by their dotted paths.
    :ivar notes: what will differ from now.
    :ivar refusals: why e2d cannot run this etcd.
    """

    keys: dict[str, object] = field(factory=dict)
    notes: list[str] = field(factory=list)
    refusals: list[str] = field(factory=list)


def add_owned_flags(result: Translation, flags: Mapping[str, str]) -> dict[str, str]:
    """
    Translate the flags that e2d manages, apart from those with addresses and files.

    :return: the others, which are for ``etcd.extraArgs``.
    """
    _add_compaction(result, flags)
    if quota := number_in(flags.get("quota-backend-bytes", "0")):
        result.keys["etcd.quotaBackendBytes"] = format_size(quota)
    for flag, key in (("metrics", "metrics.type"), ("log-level", "EtcdLogLevel")):
        if flag in flags:
            result.keys[key] = flags[flag]
    if "pre-vote" in flags and not is_on(flags, "pre-vote"):
        result.keys["DisablePreVote"] = True
    if is_on(flags, "unsafe-no-fsync"):
        result.keys["unsafeNoFsync"] = True
    others = {
        flag: value
        for flag, value in flags.items()
        if flag not in _TRANSLATED and not flag.startswith(_ONLY_FOR_FIRST_START)
    }
    # A name with a dot is from a section of etcd's file, and has no flag.
    for flag in sorted(name for name in others if name in OWNED_FLAGS or "." in name):
        _leave_out(result, flag, others.pop(flag))
    return others


def _leave_out(result: Translation, flag: str, value: str) -> None:
    is_off = not is_on({flag: value}, flag)
    if value == _AS_IN_E2D.get(flag) or (is_off and flag != "strict-reconfig-check"):
        return
    if flag in _HARMLESS:
        result.notes.append(f"--{flag} is left out: {_HARMLESS[flag]}")
    else:
        setting = flag if "." in flag else f"--{flag}={value}"
        result.refusals.append(f"e2d cannot pass on {setting}: restart etcd without it")


def _add_compaction(result: Translation, flags: Mapping[str, str]) -> None:
    """A number means hours: ``parseCompactionRetention`` in ``embed/etcd.go``."""
    retention = flags.get("auto-compaction-retention", "0")
    mode = flags.get("auto-compaction-mode", "periodic")
    with suppress(ValueError):
        seconds = parse_duration(f"{retention}h" if retention.isdigit() else retention)
        if seconds == 0 or (seconds > 0 and mode == "periodic"):
            result.keys["compactionInterval"] = format_duration(seconds)
            return
    result.refusals.append(
        f"e2d compacts only by time, and etcd has the compaction mode {mode} with"
        f" the retention {retention}: restart etcd with"
        " --auto-compaction-mode=periodic"
    )


def add_addresses(
    result: Translation, flags: Mapping[str, str], own: EtcdMember
) -> None:
    """
    Translate the member's URLs.

    :param own: its entry in the member list, whose peer URL counts instead of the flag.
    """
    urls = {
        flag: [url.strip() for url in text.split(",")]
        for flag, text in {**_DEFAULTS, **flags}.items()
        if flag in {*_DEFAULTS, "listen-client-urls", "listen-metrics-urls"}
    }
    urls["initial-advertise-peer-urls"] = list(own.peer_urls)
    metrics = _schemes(urls.get("listen-metrics-urls", ()))
    served = (url for flag in urls if "metrics" not in flag for url in urls[flag])
    schemes = _schemes(list(served))
    if schemes not in ({"http"}, {"https"}) or metrics not in (
        set(),
        {"http"},
        schemes,
    ):
        result.refusals.append(
            "e2d serves clients and peers either all with https or all with http, and"
            f" etcd's URLs have {' and '.join(sorted(schemes | metrics))}: change them"
        )
        return
    one = {flag: _one_address(result, flag, urls[flag]) for flag in urls}
    client, peer = one["listen-client-urls"], one["listen-peer-urls"]
    advertised, listed = (
        one["advertise-client-urls"],
        one["initial-advertise-peer-urls"],
    )
    if is_unspecified(advertised.host):
        advertised = Address(listed.host, advertised.port)
        result.notes.append(f"etcd will advertise {advertised} to clients")
    result.keys["clientAddr"] = _endpoint(client, advertised)
    result.keys["peerAddr"] = _endpoint(peer, listed)
    if listen := one.get("listen-metrics-urls"):
        if is_unspecified(listen.host):
            result.notes.append(
                f"etcd's metrics will be served only on 127.0.0.1 and {advertised.host}"
            )
            if is_ip(advertised.host):
                listen = Address(advertised.host, listen.port)
        result.keys["metrics.addr"] = str(listen)
        if metrics != schemes:
            result.keys["metrics.disableAuth"] = True


def _schemes(urls: Sequence[str]) -> set[str]:
    return {url.partition("://")[0] for url in urls}


def _one_address(result: Translation, flag: str, urls: Sequence[str]) -> Address:
    """The address that stands for all URLs of a flag, since e2d's keys take one."""
    addresses = sorted(
        (read_peer(url, 0) for url in urls),
        key=lambda url: (not is_unspecified(url.host), is_loopback(url.host)),
    )
    first = addresses[0]
    covered = {first, *addresses} if is_unspecified(first.host) else {first}
    if flag in {"listen-client-urls", "listen-metrics-urls"}:
        covered |= set(Endpoint(listen=first, advertise=first).listen_addresses)
        if Address("127.0.0.1", first.port) in covered:
            covered.add(Address("localhost", first.port))
    for other in addresses:
        if other in covered and other.port == first.port:
            continue
        if is_loopback(other.host) and flag != "listen-client-urls":
            result.notes.append(f"{other} is left out of --{flag}")
        else:
            result.refusals.append(
                f"e2d cannot have both {first} and {other} in --{flag}: restart etcd"
                " with one, or let it listen on 0.0.0.0 at one port"
            )
    return first


def _endpoint(listen: Address, advertise: Address) -> object:
    if listen == advertise:
        return str(listen)
    return {"host": listen.host, "port": listen.port, "advertise": str(advertise)}


def gossip_addresses(members: Sequence[EtcdMember]) -> dict[EtcdMember, Address]:
    """
    Where each member's node will gossip. Members on one machine get ports of their own,
    with room for ``api.addr`` after each.
    """
    machines: list[str] = []
    addresses = {}
    for member in sorted(members, key=lambda member: member.peer_urls):
        host = read_peer(member.peer_urls[0], 0).host
        machine = "localhost" if is_loopback(host) else host
        addresses[member] = Address(host, GOSSIP_PORT + 2 * machines.count(machine))
        machines.append(machine)
    return addresses


def add_members(
    result: Translation, members: Sequence[EtcdMember], own: EtcdMember
) -> None:
    """Set the cluster's size, and how its nodes find each other."""
    result.keys["requiredClusterSize"] = len(members)
    if len(members) == 1:
        return
    addresses = gossip_addresses(members)
    result.keys["discovery.initialPeers"] = list(map(str, addresses.values()))
    gossip = addresses[own]
    peer = result.keys.get("peerAddr")
    host = peer["host"] if isinstance(peer, dict) else gossip.host
    listen = Address(host, gossip.port)
    # Gossip advertises no name. In the place of 0.0.0.0, e2d then finds its address.
    result.keys["gossipAddr"] = _endpoint(
        listen, gossip if is_ip(gossip.host) else listen
    )
    if gossip.port != GOSSIP_PORT:
        result.keys["api.addr"] = f"127.0.0.1:{gossip.port + 1}"
