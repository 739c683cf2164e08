"""
Chooses this machine's etcd, and lists the addresses and TLS files with which it may be
reached. Blocks.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from contextlib import suppress

from attrs import frozen

from e2d.cli.init.distributions import KUBERNETES, why_no_etcd
from e2d.cli.init.etcd_processes import EtcdProcesses, LocalEtcd, is_on
from e2d.cli.terminal import Failed
from e2d.config.endpoints import CLIENT_PORT, is_loopback, is_unspecified, read_peer
from e2d.etcd.certs.pem_files import CertificateError, read_certificates
from e2d.etcd.client.tls import ClientTLS
from e2d.model import Address
from e2d.pki.certificates import names_host, names_of
from e2d.status.text import printable

_USUAL_CLIENTS = ("healthcheck-client", "client")
"""
The names of the client certificates that kubeadm, k3s and RKE2 put beside etcd's CA
(``ClientETCDCert`` in k3s).
"""

_MAX_LISTED = 20

SET_ADDRESS = "set ETCDCTL_ENDPOINTS to the URL of one member"
SET_FILES = "for TLS, set ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY"


class InitRefused(Failed):
    """A failure of ``e2d init`` with a line for each problem below its message."""

    def __init__(self, message: str, *findings: object) -> None:
        super().__init__(message)
        self._lines = dict.fromkeys(printable(finding)[:1000] for finding in findings)

    def format_message(self) -> str:
        """The error's message, followed by the findings on indented lines."""
        return "\n  ".join([self.message, *self._lines][:_MAX_LISTED])


@frozen
class Route:
    """A way to connect to etcd: an address, and the TLS files (None without TLS)."""

    address: Address
    tls: ClientTLS | None


@frozen
class _URL:
    scheme: str
    address: Address


def find_routes() -> tuple[LocalEtcd, list[Route]]:
    """
    Find this machine's etcd member, and at least one way to connect to it, best first.

    :raises Failed: there is no member, or there are several, or no route is known.
    """
    members = EtcdProcesses().members() or list(_usual_members())
    if endpoints := os.environ.get("ETCDCTL_ENDPOINTS"):
        member, url = _named_member(members, _urls(endpoints))
        urls = [url]
    else:
        member = _only_member(members)
        urls = [_verifiable(member, url) for url in _listeners(member)]
    if member.is_run_by_e2d:
        raise Failed(
            f"{member} already, and needs no agent; for backups, set snapshot.file"
        )
    if not urls:
        why = "it may use a container's network or a Unix socket"
        if member.has_newer_file:
            why = "its file has changed since it started"
        problem = member.obstacle or (
            f"does not listen on this machine at the TCP address in its settings: {why}"
        )
        raise Failed(f"{member.title} {problem}. To use it, {SET_ADDRESS}; {SET_FILES}")
    routes = [
        Route(url.address, tls)
        for url in sorted(urls, key=lambda url: url.scheme != "https")
        for tls in (_credentials(member) if url.scheme == "https" else [None])
    ]
    if not routes:
        if is_on(member.flags, "auto-tls") and "cert-file" not in member.flags:
            # Its key is also on the curve P-521, which gRPC's BoringSSL refuses.
            raise Failed(
                f"{member.title} uses auto-tls, so e2d cannot verify it; give etcd"
                " a certificate from a CA, with --cert-file and --key-file"
            )
        raise Failed(f"{member.title} uses TLS, but {_no_ca(member)}; {SET_FILES}")
    return member, list(dict.fromkeys(routes))


def _usual_members() -> Iterator[LocalEtcd]:
    """
    Guess the local etcd members from the CA files of kubeadm, k3s and RKE2.

    etcd's process may be hidden from here. The CA then proves who answers.
    """
    for distribution in KUBERNETES:
        name = distribution.name
        ca = distribution.root + distribution.ca
        if os.path.exists(ca) and not why_no_etcd(distribution):
            url = f"https://127.0.0.1:{CLIENT_PORT}"
            flags = {"listen-client-urls": url, "trusted-ca-file": ca}
            yield LocalEtcd(title=f"{name}'s etcd (no process is visible)", flags=flags)


def _only_member(members: list[LocalEtcd]) -> LocalEtcd:
    if not members:
        if problem := next(filter(None, map(why_no_etcd, KUBERNETES)), None):
            raise Failed(problem)
        raise Failed(
            "found no running etcd member, and no certificates of kubeadm, k3s or RKE2."
            f" Run this as root beside etcd, or {SET_ADDRESS}; {SET_FILES}"
        )
    if len(members) > 1:
        raise InitRefused(f"found {len(members)} etcds; {SET_ADDRESS}", *members)
    return members[0]


def _named_member(members: list[LocalEtcd], urls: list[_URL]) -> tuple[LocalEtcd, _URL]:
    """
    Find the member and the URL that ``ETCDCTL_ENDPOINTS`` names. If that lists several
    members, choose the one on this machine.
    """
    if len(urls) > 1:
        urls = [url for url in urls if _local_ips(url.address.host)]
    if len(urls) != 1:
        problem = "ETCDCTL_ENDPOINTS does not name exactly one TCP address here"
        raise InitRefused(f"{problem}; {SET_ADDRESS}", *members)
    scheme = urls[0].scheme
    address = urls[0].address
    for member in members:
        for listener in _listeners(member):
            if _leads_to(address, listener.address):
                return member, _URL(scheme or listener.scheme, address)
    has_files = _file_from_environment("CACERT") or _file_from_environment("CERT")
    url = _URL(scheme or ("https" if has_files else "http"), address)
    for member in members:
        if member.obstacle and _local_ips(address.host) and _listens(member, address):
            return member, url
    return LocalEtcd(title="the etcd in ETCDCTL_ENDPOINTS (owner not known)"), url


def _urls(text: str) -> list[_URL]:
    """The TCP URLs in a comma-separated list."""
    urls = []
    for url in map(str.strip, text.split(",")[:_MAX_LISTED]):
        with suppress(ValueError):
            urls.append(_URL(url.rpartition("://")[0], read_peer(url, CLIENT_PORT)))
    return urls


def _listeners(member: LocalEtcd) -> list[_URL]:
    """
    A member's client URLs, loopback first. If its process is known, only those on whose
    ports it really listens.

    ``listen-client-http-urls`` are left out, since they serve no gRPC.
    """
    urls = _urls(member.flags.get("listen-client-urls", ""))
    urls.sort(key=lambda url: not is_loopback(url.address.host))
    return [url for url in urls if _listens(member, url.address)]


def _listens(member: LocalEtcd, address: Address) -> bool:
    return member.pid is None or EtcdProcesses().listens(member.pid, address.port)


def _verifiable(member: LocalEtcd, listener: _URL) -> _URL:
    """
    A URL for one of etcd's listeners, if possible with a host that etcd's certificate
    names.
    """
    names: tuple[str, ...] = ()
    if listener.scheme == "https":
        with suppress(CertificateError):
            names = names_of(read_certificates(_file(member, "cert-file") or "")[0])
    advertised = _urls(member.flags.get("advertise-client-urls", ""))
    hosts = ["127.0.0.1", "::1", listener.address.host, "localhost"]
    hosts += [url.address.host for url in advertised]
    for host in sorted(hosts, key=lambda host: not names_host(names, host)):
        address = Address(host, listener.address.port)
        if _leads_to(address, listener.address):
            return _URL(listener.scheme, address)
    return listener


def _leads_to(address: Address, listener: Address) -> bool:
    if address.port != listener.port:
        return False
    ips = _local_ips(address.host)
    if not is_unspecified(listener.host):
        ips &= _local_ips(listener.host)
    return bool(ips)


def _local_ips(host: str) -> set[str]:
    """The addresses of a host; none if one of them is another machine's."""
    ips = set()
    try:
        resolved = socket.getaddrinfo(host, CLIENT_PORT, type=socket.SOCK_DGRAM)
        for family, kind, _, _, target in resolved:
            ip = str(target[0])
            ips.add(ip)
            if not is_loopback(ip):
                with socket.socket(family, kind) as probe:
                    probe.connect(target)  # chooses a route, and sends nothing
                    if probe.getsockname()[0] != ip:
                        return set()
    except (OSError, UnicodeError):
        return set()
    return ips


def _credentials(member: LocalEtcd) -> Iterator[ClientTLS]:
    """
    Yield the sets of TLS files with which to try connecting to a local etcd member;
    nothing if its CA is not known.

    A CA or a certificate named in ``ETCDCTL_*`` variables is used instead of searching
    for one. Otherwise client certificates are tried before etcd's own certificate.
    """
    own_ca = _file(member, "trusted-ca-file")
    if (ca := _file_from_environment("CACERT") or own_ca) is None:
        return
    cert = _file_from_environment("CERT")
    key = _file_from_environment("KEY")
    if bool(cert) != bool(key):
        raise Failed("set both ETCDCTL_CERT and ETCDCTL_KEY, or neither")
    # Etcd requires a client certificate whenever it has a CA: ``TLSInfo.ServerConfig``.
    pairs = list(_client_pairs(member, own_ca)) if own_ca and not cert else []
    for found_cert, found_key in pairs:
        yield ClientTLS(ca=ca, cert=found_cert, key=found_key)
    if not pairs:
        yield ClientTLS(ca=ca, cert=cert, key=key)


def _client_pairs(member: LocalEtcd, ca: str) -> Iterator[tuple[str, str]]:
    for name in _USUAL_CLIENTS:
        stem = os.path.join(os.path.dirname(ca), name)
        if os.path.exists(f"{stem}.crt"):
            yield f"{stem}.crt", f"{stem}.key"
    for prefix in ("client-", "", "peer-"):
        cert = _file(member, f"{prefix}cert-file")
        if cert and (key := _file(member, f"{prefix}key-file")):
            yield cert, key


def _no_ca(member: LocalEtcd) -> str:
    if path := member.flags.get("trusted-ca-file"):
        return f"its CA {path} is not at that path here (is etcd in a container?)"
    return "its CA is not known"


def _file(member: LocalEtcd, flag: str) -> str | None:
    path = member.flags.get(flag)
    if path is None or member.pid is None:
        return path
    return EtcdProcesses().path_here(member.pid, path)


def _file_from_environment(name: str) -> str | None:
    path = os.environ.get(f"ETCDCTL_{name}")
    return os.path.abspath(path) if path else None
