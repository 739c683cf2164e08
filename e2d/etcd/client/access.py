"""The address, the credentials and the login for etcd, from the configuration."""

from __future__ import annotations

import os

from attrs import evolve

from e2d.advice.problem import Problem
from e2d.config.configuration import Configuration
from e2d.config.sections.etcd import ROOT
from e2d.etcd.client.session import Login
from e2d.etcd.client.tls import ClientTLS
from e2d.interfaces import EtcdError
from e2d.model import Address


def own_etcd_address(configuration: Configuration) -> Address:
    """
    The address at which e2d reaches its own etcd: on loopback if it listens there.
    """
    if configuration.is_agent:
        return configuration.client.listen
    listens = configuration.client.listen_addresses
    port = configuration.client.listen.port
    loopback = Address("127.0.0.1", port)
    everywhere = {"0.0.0.0", "::"}  # noqa: S104 - compared, not bound
    if loopback in listens or listens[0].host in everywhere:
        return loopback
    return listens[0]


def client_tls(configuration: Configuration) -> ClientTLS | None:
    """
    The TLS files for connections to other members; None without TLS.

    The peer certificate is used if there is no client certificate.
    """
    if configuration.ca_cert is None:
        return None
    certs = configuration.certs
    client = certs.client
    peer = certs.peer
    return ClientTLS(
        ca=configuration.ca_cert,
        cert=None if client is None else client.cert,
        key=None if client is None else client.key,
        fallback=None if peer is None else (peer.cert, peer.key),
        is_optional=certs.wants_passwords_only,
        server_cert=None if certs.server is None else certs.server.cert,
        advertised_host=configuration.client.advertise.host,
    )


def own_etcd_tls(configuration: Configuration) -> ClientTLS | None:
    """The TLS files for connections to this node's own etcd; None without TLS."""
    tls = client_tls(configuration)
    return None if tls is None else evolve(tls, advertised_host=None)


def peer_tls(configuration: Configuration) -> ClientTLS | None:
    """The TLS files for connections to a member's peer port; None without TLS."""
    peer = configuration.certs.peer
    if configuration.ca_cert is None or peer is None:
        return None
    return ClientTLS(ca=configuration.ca_cert, cert=peer.cert, key=peer.key)


def password_file_warnings(configuration: Configuration) -> tuple[Problem, ...]:
    """
    A warning if the file with e2d's password for etcd can't be read.

    The warning stays until a reload, so it ignores the content, which may come later.
    """
    auth = configuration.etcd.auth
    login = etcd_login(configuration)
    path = None if login is None else login.password_file
    if path is None or (os.access(path, os.R_OK) and not os.path.isdir(path)):
        return ()
    key = "passwordFile" if auth and auth.password_file else "rootPasswordFile"
    return (
        Problem(
            f"etcd.auth.{key}: {path} could not be read, so e2d cannot log in to etcd"
            " or back it up",
            "make the file readable by e2d's user, and reload e2d",
        ),
    )


def usable_passwords(login: Login) -> list[str]:
    """
    Read the passwords to try for a login; see `Login.read_passwords`. Blocks.

    :raises EtcdError: they are unreadable or empty.
    """
    try:
        passwords = login.read_passwords()
    except (OSError, ValueError) as error:
        raise EtcdError(login.explain(error)) from error
    if not any(passwords):
        raise EtcdError(f"{login.source} is empty")
    return passwords


def etcd_login(configuration: Configuration) -> Login | None:
    """The user as which e2d logs in to etcd, None if etcd has no users."""
    auth = configuration.etcd.auth
    if auth is None:
        return None
    if auth.password is None and auth.password_file is None:
        return Login(auth.user, auth.root_password_file)
    return Login(auth.user, auth.password_file, auth.password)


def declared_logins(configuration: Configuration) -> tuple[Login, ...]:
    """The users that e2d maintains with ``etcd.auth.enable``: root, and its own."""
    auth = configuration.etcd.auth
    own = etcd_login(configuration)
    if auth is None or own is None or not auth.enable:
        return ()
    return (own,) if own.user == ROOT else (Login(ROOT, auth.root_password_file), own)
