"""``certs``: the leaf certificates."""

from __future__ import annotations

from enum import Enum
from pathlib import PurePosixPath

from attrs import evolve, frozen

from e2d.config.keys import Applies, Shared, key
from e2d.config.kinds import PATH, Boolean, Choice, ListOf, Text
from e2d.config.quantities import DAY, Duration


class Migration(Enum):
    """The stages between plaintext and TLS: see `e2d.model.tls_stage.TLSStage`."""

    ACCEPT = "accept"
    PREFER = "prefer"


class ClientAuth(Enum):
    """What a client must show at the client port, with TLS."""

    CERTIFICATE = "certificate"
    PASSWORD = "password"  # noqa: S105 - a name


NEXT_DIRECTORY = "next"
"""The directory beside ``caCert`` in which an operator puts the CA to rotate to."""

USED_NEXT_PREFIX = "next-"
"""The start of the name under which a finished rotation moves ``next`` aside."""

ASIDE_DIRECTORY = "aside"
"""
The directory beside ``caCert`` with a subdirectory for each CA that a rotation has
replaced.
"""

OTHER_CA_KEY = "other-ca.key"
"""
The file beside a read-only ``caCert`` with the key of the next or the previous CA.

It stands for ``next`` and ``aside``, since a Kubernetes Secret has no directories.
"""


def issued_directory(data_dir: str) -> str:
    """The directory for a node's certificates if that of ``caCert`` is read-only."""
    return str(PurePosixPath(data_dir, "e2d", "pki"))


@frozen(kw_only=True)
class CertificatePair:
    """
    The files of one certificate.

    :param cert: path of the PEM certificate.
    :param key: path of its PEM private key.
    """

    cert: str
    key: str


def _file(path: str, file: str, about: str) -> str | None:
    return key(
        path,
        PATH,
        default=None,
        default_words=f"`{file}` next to `caCert`, or in `<dataDir>/e2d/pki/` if"
        " e2d cannot issue it there",
        about=about,
    )


@frozen(kw_only=True)
class Certificates:
    """The settings for this node's server, peer and client certificates."""

    server_cert: str | None = _file(
        "certs.server.cert", "server.crt", "The file of the server certificate."
    )
    server_key: str | None = _file(
        "certs.server.key", "server.key", "The private key of the server certificate."
    )
    peer_cert: str | None = _file(
        "certs.peer.cert", "peer.crt", "The file of the peer certificate."
    )
    peer_key: str | None = _file(
        "certs.peer.key", "peer.key", "The private key of the peer certificate."
    )
    client_cert: str | None = _file(
        "certs.client.cert", "client.crt", "The file of the client certificate."
    )
    client_key: str | None = _file(
        "certs.client.key", "client.key", "The private key of the client certificate."
    )
    lifetime: float = key(
        "certs.lifetime",
        Duration(minimum=30.0),
        default=365 * DAY,
        about="How long a leaf certificate that e2d issues is valid.",
    )
    renew_before: float = key(
        "certs.renewBefore",
        Duration(minimum=10.0),
        default=30 * DAY,
        about="How long before a certificate expires e2d warns of it; a third of its "
        "lifetime at most. Certificates that e2d issues are renewed somewhat "
        "earlier.",
    )
    alt_names: tuple[str, ...] = key(
        "certs.altNames",
        ListOf(
            item=Text(
                words="a DNS name or an address", pattern=r"[A-Za-z0-9:*._-]{1,253}"
            ),
            what="DNS names and addresses",
        ),
        default=(),
        about="Names and addresses in leaf certificates besides the node's own.",
    )
    client_common_name: str | None = key(
        "certs.clientCommonName",
        Text(words="the name of a user of etcd", pattern=r"[ -~]{1,64}"),
        default=None,
        default_words="that of the old certificate, else `etcd-client`",
        shared=Shared.YES,
        about="The common name in client certificates that e2d issues: its user in"
        " etcd, where authentication is on.",
    )
    client_auth: ClientAuth = key(
        "certs.clientAuth",
        Choice(choices=ClientAuth),
        default=ClientAuth.CERTIFICATE,
        applies=Applies.ETCD_START,
        shared=Shared.YES,
        about="What clients must show. With `password` they need no certificate, and a"
        " certificate no longer names a user. That needs `etcd.auth.enable`, and a"
        " recent etcd. After a"
        " change, e2d restarts etcd by itself, on one member at a time.",
    )
    json_gateway: bool = key(
        "certs.jsonGateway",
        Boolean(),
        default=False,
        shared=Shared.YES,
        about="Whether clients use etcd's JSON gateway, as Patroni does. With TLS it "
        "runs only if the server certificate is also valid as a client "
        "certificate. e2d issues one that is, or warns if it cannot.",
    )
    migration: Migration | None = key(
        "certs.migration",
        Choice(choices=Migration),
        default=None,
        shared=Shared.YES,
        about="Switches a running cluster to TLS: `accept` on all nodes, then `prefer`,"
        " then none. While it is set, clients are served without TLS too.",
    )

    def next_to(self, ca_cert: str) -> Certificates:
        """
        Copy these settings, with unset paths defaulting to files beside the CA's
        certificate.
        """
        return self.within(str(PurePosixPath(ca_cert).parent))

    def within(self, directory: str) -> Certificates:
        """Copy these settings, with unset paths defaulting to files in a directory."""
        folder = PurePosixPath(directory)
        return evolve(
            self,
            server_cert=self.server_cert or str(folder / "server.crt"),
            server_key=self.server_key or str(folder / "server.key"),
            peer_cert=self.peer_cert or str(folder / "peer.crt"),
            peer_key=self.peer_key or str(folder / "peer.key"),
            client_cert=self.client_cert or str(folder / "client.crt"),
            client_key=self.client_key or str(folder / "client.key"),
        )

    @property
    def serves_json(self) -> bool:
        """
        Whether the server certificate is issued so that etcd's JSON gateway can use it.

        That is also so during a switch to TLS: on a port that serves both HTTP and
        HTTPS, the gateway needs the certificate even for plaintext clients.
        """
        return self.json_gateway or self.migration is not None

    @property
    def wants_passwords_only(self) -> bool:
        """Whether clients are to need a password, and no certificate."""
        return self.client_auth is ClientAuth.PASSWORD

    @property
    def server(self) -> CertificatePair | None:
        """The certificate and key that etcd uses towards clients; None without TLS."""
        return _pair(self.server_cert, self.server_key)

    @property
    def peer(self) -> CertificatePair | None:
        """The certificate and key that etcd uses towards peers; None without TLS."""
        return _pair(self.peer_cert, self.peer_key)

    @property
    def client(self) -> CertificatePair | None:
        """The certificate and key that e2d uses towards etcd; None without TLS."""
        return _pair(self.client_cert, self.client_key)


def _pair(cert: str | None, key: str | None) -> CertificatePair | None:
    if cert is None or key is None:
        return None
    return CertificatePair(cert=cert, key=key)
