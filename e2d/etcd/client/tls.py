"""
The credentials for connections to etcd.

Note [Expected name in a certificate]
-------------------------------------
E2d connects to its own etcd on loopback. The certificate need not name that address,
because clients are on other machines. Then e2d expects one of the names in the file of
etcd's server certificate. Everything else is checked as usual, above all the CA. To
answer in place of our etcd, a program would need a certificate of the same CA for that
name, and would have to listen on this machine.

Certificates need not name the addresses that nodes advertise either, if all clients use
one name for the cluster. If this node's certificate does not name its address, the name
in it is expected of the other members too. A program with a certificate for that name
could deceive the clients as well.
"""

from __future__ import annotations

import os

from attrs import frozen

from e2d.support.files import open_regular

_MAX_FILE_BYTES = 1024 * 1024


@frozen(kw_only=True)
class ClientTLS:
    """
    The paths of an etcd client's TLS files, which are read for each new connection.

    :param ca: the CA certificates that etcd's certificate is verified with, PEM.
    :param cert: the client's certificate, PEM; None for none.
    :param key: its key, PEM.
    :param fallback: another certificate and its key, used while the first don't exist.
    :param is_optional: whether to present no certificate if neither exists.
    :param server_cert: the certificate of this node's own etcd; see
        Note [Expected name in a certificate].
    :param advertised_host: for connections to other members: the host that this node's
        etcd advertises. None for connections to this node's own etcd.
    :param name: the host name for which an IP address stands, if it does.
    """

    ca: str
    cert: str | None = None
    key: str | None = None
    fallback: tuple[str, str] | None = None
    is_optional: bool = False
    server_cert: str | None = None
    advertised_host: str | None = None
    name: str | None = None

    def client_certificate(self) -> tuple[str | None, str | None]:
        """
        The paths of the client certificate and key to present to etcd now. Blocks.
        """
        pair = (self.cert, self.key)
        exists = all(path is not None and os.path.exists(path) for path in pair)
        if not exists and self.fallback is not None:
            pair = self.fallback
        is_left_out = self.is_optional and not (pair[0] and os.path.exists(pair[0]))
        return (None, None) if is_left_out else pair

    def expected_name(self, host: str) -> str:
        """The name that the certificate of the etcd at a host must have. Blocks."""
        host = self.name or host
        if self.server_cert is None:
            return host
        # Imported late: without TLS, the module that reads certificates is not needed.
        from e2d.pki.certificates import expected_server_name  # noqa: PLC0415

        try:
            with open(self.server_cert, "rb", opener=open_regular) as file:
                content = file.read(_MAX_FILE_BYTES)
        except OSError:
            return host
        return expected_server_name(content, self.advertised_host or host) or host
