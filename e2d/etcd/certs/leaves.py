"""
Finds out which of a node's leaf certificates have to be issued, and issues them.
Blocks.

A renewal keeps the key. etcd reads both files for each connection, and so can never
meet a new key with an old certificate. No file is replaced without a copy.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from ipaddress import ip_address

from attrs import frozen
from cryptography import x509

from e2d.config.configuration import Configuration
from e2d.config.sections.certificates import CertificatePair, issued_directory
from e2d.etcd.certs.pem_files import (
    CertificateError,
    copy_of,
    read_certificates,
    read_content,
    read_key,
    read_pem,
    replace_files,
)
from e2d.pki.chains import is_signed_by
from e2d.pki.issuing import (
    CLIENT_AUTH,
    Authority,
    LeafKind,
    alt_name,
    certificate_pem,
    common_name,
    is_own,
    issue,
)
from e2d.pki.keys import (
    DEFAULT_KEY_TYPE,
    KEY_TYPES,
    PrivateKey,
    belongs_to,
    leaf_key_pem,
)
from e2d.pki.renewal import LeafNeeds, Renewal, renewal_due, request_for

_EVERYWHERE = {"0.0.0.0", "::"}  # noqa: S104 - compared, not bound

NEW_CA = Renewal("caKey belongs to another CA now")

_NO_USER = x509.Name([x509.NameAttribute(x509.OID_ORGANIZATION_NAME, "etcd-client")])
"""
The subject of a client certificate without a common name, and so without an etcd user.

With authentication on, the JSON gateway refuses a certificate that has a common name.

``accessController`` in
https://github.com/etcd-io/etcd/blob/v3.6.14/server/embed/serve.go
"""


@frozen
class Leaf:
    """
    A leaf certificate of a node: its files, and the requirements it must meet.

    :param in_data_directory: whether it is kept there, where no other tool manages it.
    """

    files: CertificatePair
    needs: LeafNeeds
    in_data_directory: bool = False

    def chain(self) -> tuple[x509.Certificate, ...]:
        """
        The certificate chain in this leaf certificate's file, the leaf first; empty if
        unreadable.
        """
        with suppress(CertificateError):
            return read_certificates(self.files.cert)
        return ()

    def is_foreign(self) -> bool:
        """Whether the certificate's file exists, and a tool other than e2d wrote it."""
        return os.path.exists(self.files.cert) and not _holds_own(self.files.cert)

    def due(self, authority: Authority, now: datetime) -> Renewal | None:
        """
        The reason to issue this certificate automatically now; None if there is none.

        Symbolic links and certificates of another CA are not renewed automatically
        where another tool may manage them. Files that can't be read are left for an
        operator to look at.
        """
        cert = self.files.cert
        key = self.files.key
        if os.path.islink(cert) or os.path.islink(key):
            return None
        if not os.path.exists(cert):
            return Renewal("the certificate was missing")
        chain = self.chain()
        if not chain or not is_signed_by(chain[0], authority.certificate):
            return NEW_CA if chain and self.in_data_directory else None
        if os.path.exists(key) and read_pem(key).content is None:
            return None
        held = self._key()
        if held is None or not belongs_to(held, chain[0]):
            return Renewal(f"{key} does not contain the certificate's key")
        return renewal_due(chain[0], self.needs, authority, now)

    def _key(self) -> PrivateKey | None:
        with suppress(CertificateError):
            return read_key(self.files.key)
        return None

    def contents(
        self, authority: Authority, now: datetime, new_key: PrivateKey | None = None
    ) -> dict[str, bytes]:
        """
        Sign a new certificate, and return the contents of its files by path.

        Nothing is written: `issue` does that.

        :raises CertificateError: the CA's own file would be among them.
        """
        cert_path = self.files.cert
        key_path = self.files.key
        old, *above = self.chain() or (None,)
        if old == authority.certificate:
            raise CertificateError(
                f"{cert_path} is the CA's certificate and will not be overwritten; set"
                " a different file in the certs section of the configuration"
            )
        kept_key = None if new_key else self._key()
        key = new_key or kept_key or KEY_TYPES[DEFAULT_KEY_TYPE]()
        certificate = issue(
            request_for(self.needs, old, authority), key, authority, now
        )
        cas = above if authority.certificate in above else authority.intermediates
        content = b"".join(
            certificate_pem(cert) for cert in (certificate, *cas) if cert
        )
        if cert_path == key_path:
            return {cert_path: content + leaf_key_pem(key)}
        if kept_key:
            return {cert_path: content}
        return {cert_path: content, key_path: leaf_key_pem(key)}

    def issue(
        self, authority: Authority, now: datetime, new_key: PrivateKey | None = None
    ) -> list[str]:
        """
        Issue and write a new certificate, which also has the subject, usages and names
        of the old one.

        :param new_key: None to keep the key, if there is one that can be used.
        :return: the paths of the copies of the old files.
        :raises CertificateError: a file can't be used.
        """
        contents = self.contents(authority, now, new_key)
        cert = self.files.cert
        key = self.files.key
        if _holds_own(cert) and not new_key and self._key():
            # Only the last one, or short-lived certificates would fill the disk.
            last = f"{cert}.previous"
            copies = {} if _holds_own(last) else copy_of(last, now)
            copies[last] = read_content(cert)
            key_copies = {}
        else:
            copies = copy_of(cert, now) if cert != key else {}
            key_copies = copy_of(key, now) if key in contents else {}
        replace_files(copies)
        replace_files(key_copies, secret=True)
        replace_files(contents)
        return [*copies, *key_copies]


def _holds_own(path: str) -> bool:
    with suppress(CertificateError):
        return is_own(read_certificates(path)[0])
    return False


def leaves_of(
    configuration: Configuration, addresses: Sequence[str] | None
) -> list[Leaf]:
    """
    The client, server and peer certificates of a node with TLS, in that order.

    One file may serve for several of them.

    :param addresses: the addresses of the host's interfaces; None if the certificates
        are for another host.
    :raises CertificateError: a configured name can't be in a certificate.
    """
    certs = configuration.certs
    pairs = {
        LeafKind.CLIENT: certs.client,
        LeafKind.SERVER: certs.server,
        LeafKind.PEER: certs.peer,
    }
    configured = _alt_names(_configured_hosts(configuration))
    own_names = () if addresses is None else tuple(_host_names())
    detected = _routed_addresses(addresses) if addresses else None
    files = [os.path.realpath(pair.cert) for pair in pairs.values() if pair]
    issued = issued_directory(configuration.data_dir)
    leaves = []
    for kind, pair in pairs.items():
        assert pair is not None
        kinds = [other for other in pairs if pairs[other] == pair]
        usages = [usage for role in kinds for usage in role.usages]
        hosts = [host for role in kinds for host in _dialled_hosts(configuration, role)]
        if certs.serves_json and LeafKind.SERVER in kinds:
            usages.append(CLIENT_AUTH)
        is_shared = files.count(os.path.realpath(pair.cert)) > 1
        needs = LeafNeeds(
            kind=kind,
            subject=_client_subject(configuration)
            if LeafKind.CLIENT in kinds
            else None,
            more_usages=tuple(usages),
            names=_alt_names(hosts),
            optional_names=(*configured, *own_names) if hosts else (),
            addresses=detected if hosts else None,
            lasting_names=_alt_names(certs.alt_names) if hosts else (),
            for_gateway=certs.serves_json and kind is LeafKind.SERVER and not is_shared,
            lifetime=timedelta(seconds=certs.lifetime),
            renew_before=timedelta(seconds=certs.renew_before),
        )
        leaves.append(Leaf(pair, needs, os.path.dirname(pair.cert) == issued))
    return leaves


def _client_subject(configuration: Configuration) -> x509.Name | None:
    """
    The subject for a new client certificate; None if no particular one is required.

    While e2d has no client certificate, etcd knows it by the name in the peer
    certificate, so that name is kept.
    """
    certs = configuration.certs
    if certs.client_common_name == "":
        return _NO_USER
    if certs.client_common_name is not None:
        return common_name(certs.client_common_name)
    if certs.client_cert and certs.peer_cert and not os.path.exists(certs.client_cert):
        with suppress(CertificateError):
            return read_certificates(certs.peer_cert)[0].subject
    return None


def _alt_names(hosts: Iterable[str]) -> tuple[x509.GeneralName, ...]:
    try:
        return tuple(alt_name(host) for host in hosts if host not in _EVERYWHERE)
    except ValueError as error:
        raise CertificateError(str(error)) from None


def _dialled_hosts(configuration: Configuration, kind: LeafKind) -> list[str]:
    """The configured hosts that others connect to, which a certificate must name."""
    if kind is LeafKind.CLIENT:
        return []
    metrics = configuration.metrics
    endpoints = [configuration.peer if kind is LeafKind.PEER else configuration.client]
    if kind is LeafKind.SERVER and metrics is not None and not metrics.disable_auth:
        endpoints.append(metrics.endpoint)
    return [
        *(endpoint.advertise.host for endpoint in endpoints),
        *configuration.certs.alt_names,
    ]


def _configured_hosts(configuration: Configuration) -> list[str]:
    endpoints = [configuration.client, configuration.peer]
    if configuration.metrics is not None:
        endpoints.append(configuration.metrics.endpoint)
    hosts = [
        address.host
        for endpoint in endpoints
        for address in (endpoint.advertise, endpoint.listen)
    ]
    return [*hosts, "127.0.0.1"]


def _routed_addresses(addresses: Iterable[str]) -> tuple[x509.GeneralName, ...]:
    """The host's addresses that a certificate names only while the host has them."""
    return tuple(
        alt_name(address)
        for address in dict.fromkeys(addresses)
        if address not in {"127.0.0.1", "::1"} and not ip_address(address).is_link_local
    )


def _host_names() -> Iterator[x509.GeneralName]:
    for host in (socket.gethostname(), "localhost", "::1"):
        with suppress(ValueError):  # the name of a host may be any text
            yield alt_name(host)
