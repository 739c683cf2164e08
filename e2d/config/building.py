"""
Builds a `Configuration` from the settings in a file.

Most attributes are what the file says. Those that depend on several keys, or on the
host, are worked out here.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from itertools import count
from typing import cast

from attrs import evolve, frozen

from e2d.config.configuration import Api, Configuration
from e2d.config.endpoints import (
    ANY_HOST,
    GOSSIP_PORT,
    LISTED,
    Endpoint,
    WrittenEndpoint,
    is_ip,
    is_loopback,
    is_unspecified,
)
from e2d.config.host_addresses import (
    AddressDecision,
    ChosenAddress,
    MissingAddress,
    Subnet,
    parse_ip,
)
from e2d.config.keys import ALPHA, keys_of, sections_of
from e2d.config.network import Listen
from e2d.config.own_address import NO_ADDRESS, ON_LOOPBACK, AddressSettings
from e2d.config.own_name import expand_name, peer_named
from e2d.config.problems import ProblemLog, quoted, suggestion_for
from e2d.config.sections.certificates import Certificates, issued_directory
from e2d.config.sections.discovery import DISCOVERY_TYPES, Discovery
from e2d.config.sections.etcd import ROOT, EtcdAuth, EtcdOptions, Metrics
from e2d.config.sections.gossip import Gossip
from e2d.config.sections.membership import Membership
from e2d.config.sections.snapshot import (
    ROLE_SESSION_NAME,
    Snapshots,
    other_scheme,
    refuse_url,
)
from e2d.config.settings import Settings
from e2d.model import Address

_LOOPBACK = "127.0.0.1"
_DEFAULT_NAME = "e2d"
_PEER_KEYS = ("discovery.initialPeers", "discovery.type")


@frozen(kw_only=True)
class HostFacts:
    """
    The facts about this host that a configuration depends on, besides its text.

    :param host_ip: the only address of an imagined host; None if it has none.
    :param host_name: the host's name, with or without its domain.
    :param choose_address: decides on the address of a real host instead.
    :param discovery_types: lists the names that plugins add to ``discovery.type``.
    :param has_store: whether a plugin brings a store of snapshots for a URL's scheme.
    :param directory_of: gives the absolute directory of a file; None for a pipe.
    :param store_problem: says why the plugin for a URL cannot open it, if it cannot.
    :param issues_into: whether certificates go to the given directory, and not beside
        the given CA file.
    :param is_public_key: whether a key file has only a public key or a certificate.
    """

    host_ip: str | None
    host_name: str = "localhost"
    discovery_types: Callable[[], Iterable[str]] = tuple
    has_store: Callable[[str], bool] = lambda _scheme: False
    choose_address: Callable[[AddressSettings], AddressDecision] | None = None
    directory_of: Callable[[str], str | None] = lambda _path: None
    store_problem: Callable[[str], str | None] = lambda _url: None
    issues_into: Callable[[str, str], bool] = lambda _directory, _ca_cert: False
    is_public_key: Callable[[str], bool] = lambda _path: False


def build(settings: Settings, host: HostFacts, findings: ProblemLog) -> Configuration:
    """
    Build a `Configuration` from a file's settings and this host's addresses. The result
    is valid only if no error was reported.

    :param findings: gets what can't be resolved on this host.
    """
    address = _decision(settings, host)
    if isinstance(address, MissingAddress):
        findings.warn(None, "network", f"e2d would be {address.reason}", address.remedy)
    elif address is not None and address.alternatives:
        others = ", ".join(map(str, address.alternatives[:3]))
        findings.warn(
            None,
            "network",
            f"the address {address.ip} is a guess, since this host also has {others}",
            "set `network` to the subnet or interface that this node should use",
        )
    elif address is not None and address.beside_peers:
        findings.warn(
            settings.place("network"),
            "network",
            f"`network` chooses {address.ip}, but this host's address in the subnet of"
            f" the peers is {address.beside_peers}",
            "correct `network` or `discovery.initialPeers`",
        )
    elif address is None and settings.given("network"):
        message = "`network` has no effect, since every address names its host"
        findings.warn(settings.place("network"), "network", message)
    if settings.get("advertise") == LISTED:
        name = _listed_name(settings, host, address, findings)
    else:
        name = _written_name(settings, host, findings)
    return _Builder(settings, host, findings, address, name).configuration()


def _listed_name(
    settings: Settings, host: HostFacts, address: AddressDecision, findings: ProblemLog
) -> str | None:
    place = settings.place("advertise")
    peers = address_settings(settings).peers
    if all(map(is_ip, peers)):
        if not settings.broken("discovery.initialPeers"):
            message = "`advertise: listed` needs names in `discovery.initialPeers`"
            findings.error(place, "advertise", message, "list names, or remove the key")
        return None
    name = peer_named(host.host_name, peers)
    if name is None and isinstance(address, ChosenAddress):
        name = address.listed_name
    if name is None and not isinstance(address, MissingAddress):
        findings.warn(
            place,
            "advertise",
            f"this host, {quoted(host.host_name)}, is not in `discovery.initialPeers`,"
            " so it advertises its address instead of a name",
            "list it, or give it a listed host name, and restart e2d",
        )
    return name


def _written_name(
    settings: Settings, host: HostFacts, findings: ProblemLog
) -> str | None:
    template = settings.get("advertise")
    if not isinstance(template, str):
        return None
    place = settings.place("advertise")
    name = expand_name(template, host.host_name)
    if name is None:
        message = f"`advertise` is not a DNS name on the host {quoted(host.host_name)}"
        findings.error(place, "advertise", message, "rename the host")
    return name


def _decision(settings: Settings, host: HostFacts) -> AddressDecision:
    wanted = address_settings(settings)
    if host.choose_address is not None:
        return host.choose_address(wanted)
    if not wanted.unnamed:
        return None
    if wanted.starts_on_loopback:
        return ON_LOOPBACK
    if host.host_ip is None:
        return NO_ADDRESS
    return ChosenAddress(ip=parse_ip(host.host_ip), reason="by default")


def address_settings(settings: Settings) -> AddressSettings:
    """Extract the settings that decide on the node's address."""
    if settings.is_agent:  # no other host connects to it
        return AddressSettings()
    named = {}
    unnamed = []
    gossip = (
        ["gossipAddr"] if _gossips(settings, settings.get("discovery.type")) else []
    )
    for path in ("peerAddr", "clientAddr", *gossip, "metrics.addr"):
        written = settings.get(path)
        if not isinstance(written, WrittenEndpoint) or is_loopback(written.host):
            continue
        if not is_unspecified(written.host):
            named[path] = parse_ip(written.host)
        elif written.advertise is None:
            unnamed.append(path)
    seeds = cast("tuple[Address, ...]", settings.get("discovery.initialPeers"))
    if any(is_unspecified(seed.host) for seed in seeds):
        unnamed.append("discovery.initialPeers")
    return AddressSettings(
        named=named,
        unnamed=tuple(unnamed),
        network=cast("Subnet | str | None", settings.get("network")),
        portable=bool(settings.get("portable")),
        peers=tuple(seed.host for seed in seeds if not is_unspecified(seed.host)),
        has_provider=settings.given("discovery.type"),
        data_dir=str(settings.get("dataDir")),
        advertise=cast("str | None", settings.get("advertise")),
        stays_local=_stays_local(settings),
        has_store=settings.given("snapshot.file"),
    )


def _stays_local(settings: Settings) -> bool:
    """Whether e2d chooses an address for etcd, and nothing asks for the network."""
    return not (
        settings.is_agent
        or (settings.given("clientAddr") and settings.given("peerAddr"))
        or settings.get("listen") is Listen.ALL
        or any(map(settings.get, ("insecure", "caCert", "network", "advertise")))
        or any(map(settings.get, _PEER_KEYS))
        or not all(map(is_loopback, _given_hosts(settings)))
    )


def _is_go_setup(settings: Settings) -> bool:
    names_places = _given_hosts(settings) or any(map(settings.get, _PEER_KEYS))
    return settings.version == ALPHA and bool(names_places)


def _given_hosts(settings: Settings) -> list[str]:
    given = filter(settings.given, ("clientAddr", "peerAddr", "gossipAddr"))
    return [cast("WrittenEndpoint", settings.get(path)).host for path in given]


def _gossips(settings: Settings, provider: object) -> bool:
    # Go e2d's flag for this key did not make a single node gossip; the file does.
    place = settings.place("gossipAddr")
    return (
        settings.get("requiredClusterSize") != 1
        or bool(settings.get("discovery.initialPeers"))
        or provider is not None
        or (place is not None and not place.origin)
        or settings.get("gossip.compat") is not None  # only gossip shows Go nodes
    )


@frozen
class _Builder:
    settings: Settings
    host: HostFacts
    findings: ProblemLog
    address: AddressDecision
    own_name: str | None

    def configuration(self) -> Configuration:
        discovery = self.discovery()
        name = self.settings.get("cluster.name") or _group(discovery) or _DEFAULT_NAME
        ring = self.gossip(discovery, str(name))
        return self.section(
            Configuration,
            api_version=self.settings.version,
            is_agent=self.settings.is_agent,
            address=self.address,
            stays_local=_stays_local(self.settings),
            is_local_by_default=self.is_local_by_default(),
            is_go_setup=_is_go_setup(self.settings),
            cluster_name=name,
            client=self.endpoint("clientAddr"),
            peer=self.endpoint("peerAddr"),
            gossip=self.gossip_endpoint(ring),
            certs=self.certificates(),
            discovery=discovery,
            gossip_ring=ring,
            etcd=self.section(EtcdOptions, auth=self.auth()),
            metrics=self.metrics(),
            membership=self.membership(),
            snapshot=self.snapshots(),
            api=self.api(),
        )

    def section[T](self, section: type[T], **derived: object) -> T:
        """
        Build a configuration section and its subsections from the file's values.

        :param derived: the attributes that depend on more than one key.
        """
        written = {
            attribute: self.settings.get(key.path)
            for attribute, key in keys_of(section).items()
            if not key.derived
        }
        below: dict[str, object] = {
            attribute: self.section(subsection)
            for attribute, subsection in sections_of(section).items()
            if attribute not in derived
        }
        return section(**written, **below, **derived)

    # -- addresses ----------------------------------------------------------------

    @property
    def host_ip(self) -> str:
        """The address that stands for ``0.0.0.0`` and ``::``."""
        if isinstance(self.address, ChosenAddress):
            return str(self.address.ip)
        return str((self.address and self.address.stand_in) or _LOOPBACK)

    def is_local_by_default(self) -> bool:
        is_left_to_e2d = _stays_local(self.settings) and not self.settings.given(
            "clientAddr"
        )
        return is_left_to_e2d and is_loopback(self.host_ip)

    def written_endpoint(self, path: str) -> WrittenEndpoint:
        written = self.settings.get(path)
        assert isinstance(written, WrittenEndpoint)
        return written

    def endpoint(self, path: str) -> Endpoint:
        """
        Resolve an address key to the addresses to listen on and to advertise.

        ``0.0.0.0`` and ``::`` become this host's address, unless the endpoint has its
        own ``advertise``; with ``listen: all`` that address is only advertised.
        Gossip's messages have no room for a name.
        """
        written = self.written_endpoint(path)
        listen = Address(written.host, written.port)
        if written.advertise is not None:
            port = written.advertise.port or written.port
            advertise = evolve(written.advertise, port=port)
        else:
            if is_unspecified(written.host):
                listen = Address(self.host_ip, written.port)
            name = None if path == "gossipAddr" else self.own_name
            advertise = evolve(listen, host=name or listen.host)
            if is_unspecified(written.host) and self.listens_everywhere(path):
                listen = evolve(listen, host="::" if ":" in self.host_ip else ANY_HOST)
        has_own_name = advertise.host == self.own_name
        return Endpoint(listen=listen, advertise=advertise, has_own_name=has_own_name)

    def listens_everywhere(self, path: str) -> bool:
        return path != "metrics.addr" and self.settings.get("listen") is Listen.ALL

    def gossip_endpoint(self, ring: Gossip) -> Endpoint:
        """Resolve ``gossipAddr``. If gossip is off, no address was chosen for it."""
        if ring.enabled or self.settings.given("gossipAddr"):
            return self.endpoint("gossipAddr")
        unused = evolve(self.endpoint("peerAddr").listen, port=GOSSIP_PORT)
        return Endpoint(listen=unused, advertise=unused)

    def metrics(self) -> Metrics | None:
        if self.settings.get("metrics.addr") is None:
            return None
        return self.section(Metrics, endpoint=self.endpoint("metrics.addr"))

    def api(self) -> Api:
        written = self.written_endpoint("api.addr")
        address = Address(written.host, written.port)
        if self.settings.version == ALPHA and not self.settings.given("api.addr"):
            address = self.free_address(address)
        return self.section(Api, addr=address)

    def free_address(self, address: Address) -> Address:
        """
        Move the default address of e2d's HTTP API to a port that no other setting uses.

        Go e2d had no API, so its files may use the default port for something else.
        """
        used = {
            self.written_endpoint(path).port: path
            for path in ("clientAddr", "peerAddr", "gossipAddr", "metrics.addr")
            if self.settings.get(path) is not None
        }
        holder = used.get(address.port)
        if holder is None:
            return address
        free = next(port for port in count(address.port) if port not in used)
        address = evolve(address, port=free)
        self.findings.warn(
            self.settings.place(holder),
            holder,
            f"`{holder}` uses the default port of `api.addr`",
            f"e2d uses `api.addr: {address}` instead",
        )
        return address

    # -- other nodes --------------------------------------------------------------

    def discovery(self) -> Discovery:
        written = self.section(Discovery)
        peers = [self.peer(peer) for peer in written.initial_peers]
        return evolve(
            written,
            initial_peers=tuple(dict.fromkeys(peers)),
            type=self.discovery_type(written.type),
        )

    def peer(self, peer: Address) -> Address:
        return Address(self.host_ip, peer.port) if is_unspecified(peer.host) else peer

    def discovery_type(self, name: str | None) -> str | None:
        """
        Check that ``discovery.type`` names a known provider, and return the type to
        use.

        In v1alpha1 an unknown type is only a warning: Go e2d ignored it, and old files
        may rely on that.
        """
        if name is None or name in DISCOVERY_TYPES:
            return name
        known = (*DISCOVERY_TYPES, *self.host.discovery_types())
        if name in known:
            return name
        path = "discovery.type"
        place = self.settings.place("discovery.type")
        hint = suggestion_for(name, known)
        if self.settings.version == ALPHA:
            message = f"`{path}`: {quoted(name)} is unknown and ignored"
            self.findings.warn(place, path, message, hint)
            return None
        words = ", ".join(f"`{word}`" for word in known)
        message = f"`{path}` must be one of {words}, not {quoted(name)}"
        self.findings.error(place, path, message, hint)
        return name

    def gossip(self, discovery: Discovery, cluster_name: str) -> Gossip:
        ring = self.section(Gossip, enabled=True)
        enabled = _gossips(self.settings, discovery.type)
        label = cluster_name if ring.compat is None else None
        return evolve(ring, enabled=enabled, label=ring.label or label)

    # -- certificates, etcd, backups ----------------------------------------------

    def certificates(self) -> Certificates:
        certs = self.section(Certificates)
        ca_cert = self.settings.get("caCert")
        if ca_cert is None or self.settings.is_agent:
            return certs
        issued = issued_directory(str(self.settings.get("dataDir")))
        # A node that names both has always served beside a read-only CA, and a new
        # client certificate could make e2d another user of etcd.
        names_both = certs.server_cert and certs.peer_cert
        must_issue = self.settings.get("caKey") and not names_both
        if must_issue and self.host.issues_into(issued, str(ca_cert)):
            return certs.within(issued)
        return certs.next_to(str(ca_cert))

    def auth(self) -> EtcdAuth | None:
        user = self.settings.get("etcd.auth.user")
        if user is None and self.settings.get("etcd.auth.rootPasswordFile"):
            user = ROOT
        return None if user is None else self.section(EtcdAuth, user=user)

    def membership(self) -> Membership:
        keep_seat = self.settings.get("membership.keepSeat")
        if keep_seat is None:
            keep_seat = self.settings.get("evictAfter")
        return self.section(Membership, keep_seat=keep_seat)

    def snapshots(self) -> Snapshots:
        snapshots = self.section(Snapshots)
        urls = {
            "snapshot.file": snapshots.file,
            "snapshot.copy.file": snapshots.copy.file,
        }
        for path, url in urls.items():
            if not url or not (scheme := other_scheme(url)):
                continue
            place = self.settings.place(path)
            if not self.host.has_store(scheme):
                refuse_url(url, place, path, self.findings)
            elif problem := self.host.store_problem(url):
                self.findings.error(place, path, f"`{path}`: {problem}", "")
        known = tuple(
            pair for pair in snapshots.extra_args if pair[0] == ROLE_SESSION_NAME
        )
        return evolve(
            snapshots, extra_args=known, encryption=self.encryption(snapshots)
        )

    def encryption(self, snapshots: Snapshots) -> bool | None:
        """
        ``snapshot.encryption``, which a backup key that decrypts implies in v1beta1.

        The CA's key and public keys do not: their owner may not keep the private key.
        """
        if snapshots.encryption is not None or self.settings.version == ALPHA:
            return snapshots.encryption
        are_public = map(self.host.is_public_key, snapshots.key_files)
        return True if snapshots.passphrase_file or not all(are_public) else None


def _group(discovery: Discovery) -> str | None:
    if discovery.type != "aws/autoscaling-group":
        return None
    name = dict(discovery.matches).get("name") or None
    # A group's name may have characters that gossip labels and manifests can't have.
    return None if name is None else re.sub(r"[^A-Za-z0-9._-]", "-", name)[:128]
