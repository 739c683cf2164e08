"""Checks that the keys of a configuration agree, with a function for each topic."""

from __future__ import annotations

from collections.abc import Callable
from itertools import combinations

from attrs import astuple, frozen

from e2d.advice import Advice, Command
from e2d.config.configuration import Configuration
from e2d.config.endpoints import (
    is_docker_bridge,
    is_link_local,
    is_loopback,
    is_unspecified,
)
from e2d.config.host_addresses import MissingAddress
from e2d.config.keys import ALPHA
from e2d.config.problems import ProblemLog, quoted
from e2d.config.sections.discovery import NEEDED_BY_TYPE
from e2d.config.sections.etcd import ROOT
from e2d.config.sections.gossip import (
    MAXIMUM_KEYS,
    GossipCompatibility,
    parse_ring_key,
)
from e2d.config.sections.recovery import OnDamage
from e2d.config.sections.snapshot import (
    ROLE_SESSION_NAME,
    Copy,
    ServerEncryption,
    Snapshots,
)
from e2d.config.settings import Settings
from e2d.model import Address
from e2d.model.codes import Code

_MAXIMUM_SOCKET_BYTES = 107


@frozen
class _Report:
    """Reports the problems of a configuration at the positions of their keys."""

    settings: Settings
    findings: ProblemLog

    def error(self, key: str, message: str, suggestion: str = "") -> None:
        """Report a configuration error at the position of a key's value in the file."""
        self.findings.error(self.settings.place(key), key, message, suggestion)

    def warn(self, key: str, message: str, suggestion: str = "") -> None:
        """
        Report a configuration warning at the position of a key's value in the file.
        """
        self.findings.warn(self.settings.place(key), key, message, suggestion)

    def refuse_both(self, first: str, second: str) -> None:
        """
        Report an error if the configuration sets both of two mutually exclusive keys.
        """
        if self.settings.given(first) and self.settings.given(second):
            self.error(
                second,
                f"`{first}` and `{second}` are both given",
                "keep one of them",
            )


def check(
    settings: Settings, configuration: Configuration, findings: ProblemLog
) -> None:
    """
    Report values that contradict each other, or have no effect.

    :param configuration: built from the settings.
    """
    report = _Report(settings, findings)
    for check_topic in _CHECKS:
        check_topic(configuration, report)


def _check_size(node: Configuration, report: _Report) -> None:
    size = node.required_cluster_size
    discovery = node.discovery
    alone = not discovery.initial_peers and discovery.type is None
    broken = report.settings.broken("discovery.initialPeers", "discovery.type")
    if size > 1 and alone and not broken:
        report.error(
            "requiredClusterSize",
            f"`requiredClusterSize` is {size}, but e2d has no way to find the other "
            "nodes",
            "give `discovery.initialPeers` or `discovery.type`",
        )
    if isinstance(node.address, MissingAddress) and node.address.stand_in is None:
        return
    ring = (node.gossip.advertise, *discovery.initial_peers)
    one_host = discovery.type is None and all(
        is_loopback(address.host) for address in ring
    )
    for key, endpoint in (
        ("clientAddr", node.client),
        ("peerAddr", node.peer),
    ):
        if size > 1 and is_loopback(endpoint.advertise.host) and not one_host:
            report.warn(
                key,
                f"`{key}`: {quoted(str(endpoint.advertise))} is a loopback address, "
                "so only nodes on this host can reach it",
            )
        elif size > 1 and is_docker_bridge(endpoint.advertise.host):
            report.warn(
                key,
                f"`{key}`: {quoted(str(endpoint.advertise))} is on Docker's bridge, "
                "so other hosts cannot reach it, and may have the same address",
                "set `advertise` to an address of the host, or a DNS name",
            )


_NEEDED_BY_TYPE = {kind: f"discovery.{key}" for kind, key in NEEDED_BY_TYPE.items()}


def _check_discovery(node: Configuration, report: _Report) -> None:
    chosen = node.discovery.type
    needed = _NEEDED_BY_TYPE.get(chosen or "")
    missing = needed is not None and not report.settings.get(needed)
    if needed is not None and missing and not report.settings.broken(needed):
        # The original did not ask the provider if there were seeds, or a single node.
        unasked = node.discovery.initial_peers or node.required_cluster_size == 1
        old = report.settings.version == ALPHA
        add_problem = report.warn if old and unasked else report.error
        add_problem(
            "discovery.type",
            f"`discovery.type` {quoted(str(chosen))} needs `{needed}`",
        )
    if chosen == "digitalocean/tags" and len(node.discovery.matches) > 1:
        first = node.discovery.matches[0][0]
        report.warn(
            "discovery.matches",
            "`discovery.matches` has several tags, but DigitalOcean is searched for "
            f"only one: {quoted(first)}",
        )
    for kind in ("dns", "exec", "file"):
        key = _NEEDED_BY_TYPE[kind]
        if report.settings.given(key) and chosen != kind:
            report.warn(
                key,
                f"`{key}` has no effect without `discovery.type: {kind}`",
            )


def _check_tls(node: Configuration, report: _Report) -> None:
    if report.settings.broken("caCert", "caKey"):
        return
    if node.ca_cert is None and node.ca_key is not None:
        report.error(
            "caKey",
            "`caKey` is given without `caCert`",
            "give both, or `caCert` alone if the certificates are issued elsewhere",
        )
    elif node.ca_cert is None and report.settings.place("certs"):
        report.error("certs", "`certs` is given without `caCert`", "give `caCert`")
    for use in ("server", "peer", "client"):
        cert = f"certs.{use}.cert"
        key = f"certs.{use}.key"
        if report.settings.given(cert) != report.settings.given(key):
            given, other = (cert, key) if report.settings.given(cert) else (key, cert)
            report.error(
                given,
                f"`{given}` is given without `{other}`",
                "give both",
            )
    place = report.settings.place("certs.renewBefore")
    if place is not None and node.certs.renew_before >= node.certs.lifetime:
        report.error(
            "certs.renewBefore",
            "`certs.renewBefore` must be shorter than `certs.lifetime`",
        )


def _check_migration(node: Configuration, report: _Report) -> None:
    if not node.tls_stage.is_mixed:
        return
    report.refuse_both("certs.migration", "gossip.compat")
    gossip = node.gossip_ring.enabled and node.gossip_migrates
    report.findings.warn(
        report.settings.place("certs.migration"),
        "certs.migration",
        f"`certs.migration`: TLS protects nothing yet, since clients"
        f"{' and gossip' if gossip else ''} are still accepted in plaintext",
        Advice(Command("e2d certs migration"), " shows the next step"),
        Code.NO_TLS,
    )


def _check_gossip_keys(node: Configuration, report: _Report) -> None:
    ring = node.gossip_ring
    keyed = bool(ring.keys) or ring.keys_file is not None
    report.refuse_both("gossip.keys", "gossip.keysFile")
    _check_number_of_keys(report, [parse_ring_key(key.reveal()) for key in ring.keys])
    if ring.insecure and (keyed or node.ca_key) and not node.gossip_migrates:
        reason = (
            "gossip keys are configured"
            if keyed
            else "gossip is encrypted with a key derived from `caKey`"
        )
        report.warn("gossip.insecure", f"`gossip.insecure` has no effect: {reason}")
    if not ring.enabled or keyed or node.ca_key is not None:
        return
    if report.settings.broken("caKey", "gossip.keys", "gossip.keysFile"):
        return
    if node.tls and not ring.insecure:
        report.findings.error(
            report.settings.place("caCert"),
            "caCert",
            "TLS is on, but without `caKey` there is no key to encrypt gossip",
            "give `gossip.keys` or `gossip.keysFile`, or accept unencrypted gossip "
            "with `gossip.insecure: true`",
            about=("gossip.keys",),
        )
        return
    # The original's 1.0 line encrypts all the same, with a key of zeros.
    zeros = ring.compat is GossipCompatibility.ORIGINAL
    how = "encrypted with a publicly known key" if zeros else "not encrypted"
    report.findings.warn(
        None,
        "gossip.keys",
        f"gossip is {how}: anyone who can reach the gossip port can influence etcd's "
        "membership",
        "give `caCert` and `caKey`, or `gossip.keys`",
    )


def _check_number_of_keys(report: _Report, keys: list[bytes]) -> None:
    if len(set(keys)) < len(keys):
        report.error("gossip.keys", "`gossip.keys` gives one key more than once")
    if len(keys) > MAXIMUM_KEYS:
        report.error(
            "gossip.keys",
            f"`gossip.keys` has {len(keys)} keys, but the limit is {MAXIMUM_KEYS}",
        )


def _check_gossip_label(node: Configuration, report: _Report) -> None:
    if node.gossip_ring.compat is not None and report.settings.given("gossip.label"):
        report.error(
            "gossip.label",
            "`gossip.label` cannot be used with `gossip.compat`, because Go e2d does "
            "not support labels",
            "remove one of them",
        )


def _check_auth(node: Configuration, report: _Report) -> None:
    report.refuse_both("etcd.auth.password", "etcd.auth.passwordFile")
    auth = node.etcd.auth
    place = report.settings.place("etcd.auth")
    root_file = auth and auth.root_password_file
    given = report.settings.given
    has_password = given("etcd.auth.password") or given("etcd.auth.passwordFile")
    if report.settings.get("etcd.auth.enable") and not root_file:
        report.error(
            "etcd.auth.enable",
            "`etcd.auth.enable` needs a password for root",
            "give `etcd.auth.rootPasswordFile`",
        )
    elif auth is None and place and (has_password or not given("etcd.auth.enable")):
        report.findings.error(
            place, "etcd.auth.user", "`etcd.auth` has no user", "give `user`"
        )
    if node.certs.wants_passwords_only and not report.settings.get("etcd.auth.enable"):
        report.findings.error(
            report.settings.place("certs.clientAuth"),
            "certs.clientAuth",
            "`certs.clientAuth: password` needs `etcd.auth.enable`, or anybody could"
            " use etcd",
            "set that, and give `etcd.auth.rootPasswordFile`",
            about=("etcd.binary",),  # it does not stop a command that is only a client
        )
    if auth is None or (root_file and auth.user == ROOT):
        return
    if auth.password is None and auth.password_file is None:
        report.findings.error(
            place,
            "etcd.auth.passwordFile",
            "`etcd.auth` has no password",
            "give `etcd.auth.passwordFile`, or remove `etcd.auth` and use a client "
            "certificate",
        )


def _check_snapshots(node: Configuration, report: _Report) -> None:
    snapshot = node.snapshot
    report.refuse_both("snapshot.signingKey", "snapshot.signingKeyFile")
    _check_store_arguments(report)
    _check_store("snapshot", snapshot, report)
    _check_store("snapshot.copy", snapshot.copy, report)
    if snapshot.copy.file is not None and snapshot.copy.file == snapshot.file:
        message = "`snapshot.copy.file` is the same as `snapshot.file`"
        hint = "use another bucket or path, even on another server"
        report.error("snapshot.copy.file", message, hint)
    if snapshot.encryption:
        _check_recipients(node, report)
    elif snapshot.passphrase_file and not report.settings.given("snapshot.encryption"):
        report.warn(
            "snapshot.passphraseFile",
            "backups are NOT encrypted, although `snapshot.passphraseFile` is given",
            "set `snapshot.encryption` to true, or to false if you mean that",
        )
    if snapshot.file is None and not report.settings.broken("snapshot.file"):
        _check_unused(report)
        if node.is_agent:
            hint = "set it to `file:///path/` or `s3://bucket/path/`"
            report.error("snapshot.file", "a backup agent needs `snapshot.file`", hint)


def _check_events(node: Configuration, report: _Report) -> None:
    agent_prefixes = ("backup-", "drill-", "halt-", "slowness-")
    for event in sorted({kind for hook in node.hooks for kind in hook.events}):
        if node.is_agent and not event.startswith(agent_prefixes):
            report.warn("hooks", f"a backup agent never sends `{event}`", "remove it")


def _check_recipients(node: Configuration, report: _Report) -> None:
    """Check that some key can decrypt the snapshots, even if all disks are lost."""
    snapshot = node.snapshot
    others = bool(snapshot.key_files) or snapshot.passphrase_file is not None
    broken = any(map(report.settings.broken, ("caCert", "caKey")))
    if not (node.ca_cert or node.ca_key or others or broken):
        key = "`snapshot.passphraseFile`" if node.is_agent else "`caCert` and `caKey`"
        report.error(
            "snapshot.encryption",
            "`snapshot.encryption` is on, but there is no key to encrypt snapshots "
            "with",
            f"give {key}, or `snapshot.keyFiles`, or switch it off",
        )
    elif not others and snapshot.file is not None:
        report.warn(
            "snapshot.encryption",
            "`snapshot.encryption`: only the CA's key can decrypt the snapshots, so "
            "they are useless if that key is lost",
            "keep a copy of it elsewhere, or add a public key whose private key is"
            " elsewhere to `snapshot.keyFiles`",
        )


def _check_store_arguments(report: _Report) -> None:
    """
    Report unknown names in ``snapshot.extraArgs``.

    In v1alpha1 they are only warnings, since Go e2d ignored them.
    """
    key = "snapshot.extraArgs"
    findings = report.findings
    arguments = report.settings.get(key)
    add_problem = findings.warn if report.settings.version == ALPHA else findings.error
    assert isinstance(arguments, tuple)
    for name, _ in arguments:
        if name != ROLE_SESSION_NAME:
            path = f"{key}.{name}"
            add_problem(
                report.settings.place(key),
                path,
                f"{quoted(path)} is unknown",
                f"the only supported name is `{ROLE_SESSION_NAME}`",
            )


def _check_unused(report: _Report) -> None:
    """
    Warn of the settings, such as ``snapshot.encryption: true``, which show that
    snapshots were wanted, but have no effect without ``snapshot.file``.
    """
    for name in ("encryption", "limitRate", "extraArgs", "copy.file"):
        key = f"snapshot.{name}"
        if report.settings.get(key):
            report.warn(key, f"`{key}` has no effect without `snapshot.file`")


def _check_store(path: str, store: Snapshots | Copy, report: _Report) -> None:
    sse = f"{path}.s3.sse"
    has_kms = store.s3.sse is ServerEncryption.KMS
    if store.s3.kms_key_id and not (has_kms or report.settings.broken(sse)):
        report.error(
            f"{path}.s3.kmsKeyId",
            f"`{path}.s3.kmsKeyId` needs `{sse}: aws:kms`",
            "set that, or remove the key",
        )
    if not any(astuple(store.retention)):
        report.error(
            f"{path}.retention",
            f"`{path}.retention` would keep no snapshots",
            "set at least `last: 1`",
        )
    url = store.file or ""
    if url.startswith("file://") and not url.startswith("file:///"):
        report.warn(
            f"{path}.file",
            f"`{path}.file`: {quoted(url)} is relative to the working directory",
            f"for an absolute path write `file:///{url.removeprefix('file://')}`",
        )


def _check_recovery(node: Configuration, report: _Report) -> None:
    has_store = node.snapshot.file or report.settings.broken("snapshot.file")
    if node.recovery.require_snapshot and not has_store:
        report.error(
            "recovery.requireSnapshot",
            "`recovery.requireSnapshot` needs a snapshot store",
            "give `snapshot.file`",
        )
    if node.recovery.on_damage is OnDamage.RESTORE and not has_store:
        report.error(
            "recovery.onDamage",
            "`recovery.onDamage: restore` needs a snapshot store",
            "give `snapshot.file`",
        )
    if node.membership.spares > 1:
        report.warn(
            "membership.spares",
            "`membership.spares` above 1 needs etcd 3.6 or newer",
        )


def _check_dangers(node: Configuration, report: _Report) -> None:
    if node.etcd.unsafe_no_fsync:
        report.warn(
            "unsafeNoFsync",
            "`unsafeNoFsync` is on, so a power cut loses acknowledged writes",
        )
    if not is_loopback(node.api.addr.host):
        report.warn(
            "api.addr",
            f"`api.addr`: {quoted(str(node.api.addr))} is open to the network",
            f"it has no login, so use a firewall, or `127.0.0.1:{node.api.addr.port}`",
        )
    if node.metrics is None and report.settings.given("metrics.disableAuth"):
        report.warn(
            "metrics.disableAuth",
            "`metrics.disableAuth` has no effect without `metrics.addr`",
        )


def _check_socket(node: Configuration, report: _Report) -> None:
    """
    Check ``api.socket`` against the kernel's limit on the length of a socket's path.

    The default path is checked later, where it is known.
    """
    path = node.api.socket
    if path is not None and len(path.encode()) > _MAXIMUM_SOCKET_BYTES:
        report.error(
            "api.socket",
            f"`api.socket` has {len(path.encode())} bytes, but the limit for a "
            f"socket's path is {_MAXIMUM_SOCKET_BYTES}",
            "choose a shorter one",
        )


def _check_link_local(node: Configuration, report: _Report) -> None:
    endpoints = {
        "clientAddr": node.client,
        "peerAddr": node.peer,
    }
    if node.gossip_ring.enabled:
        endpoints["gossipAddr"] = node.gossip
    used = [
        (key, address)
        for key, endpoint in endpoints.items()
        for address in (endpoint.listen, endpoint.advertise)
    ]
    used.append(("api.addr", node.api.addr))
    if node.metrics is not None:
        used.append(("metrics.addr", node.metrics.endpoint.listen))
    used += [("discovery.initialPeers", peer) for peer in node.discovery.initial_peers]
    for key, address in dict.fromkeys(used):
        if is_link_local(address.host):
            report.warn(
                key,
                f"`{key}`: {quoted(str(address))} is link-local, so it needs a zone, "
                "which etcd does not support",
                "use another address of that host",
            )


def _check_ports(node: Configuration, report: _Report) -> None:
    """Report listeners that have the same port on overlapping addresses."""
    used: list[tuple[str, tuple[Address, ...]]] = [
        ("clientAddr", node.client.listen_addresses),
        ("peerAddr", () if node.is_agent else (node.peer.listen,)),
        ("api.addr", (node.api.addr,)),
    ]
    if node.gossip_ring.enabled:
        used.append(("gossipAddr", (node.gossip.listen,)))
    if node.metrics is not None:
        addresses = node.metrics.endpoint.listen_addresses
        used.append(("metrics.addr", addresses))
    for (first, ones), (second, others) in combinations(used, 2):
        clash = [one for one in ones if any(_overlap(one, other) for other in others)]
        if clash:
            report.findings.error(
                report.settings.place(second) or report.settings.place(first),
                second,
                f"`{first}` and `{second}` both listen on {clash[0]}",
                "give one of them another port",
            )


def _overlap(one: Address, other: Address) -> bool:
    if one.port != other.port:
        return False
    hosts = {host.replace("localhost", "127.0.0.1") for host in (one.host, other.host)}
    return len(hosts) == 1 or any(is_unspecified(host) for host in hosts)


_CHECKS: tuple[Callable[[Configuration, _Report], None], ...] = (
    _check_size,
    _check_discovery,
    _check_tls,
    _check_migration,
    _check_gossip_keys,
    _check_gossip_label,
    _check_auth,
    _check_snapshots,
    _check_events,
    _check_recovery,
    _check_dangers,
    _check_socket,
    _check_link_local,
    _check_ports,
)
