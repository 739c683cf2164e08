"""Tests of `e2d.etcd.client.access`."""

from __future__ import annotations

import os
from datetime import UTC, datetime
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.config import HostFacts, load
from e2d.config.configuration import Configuration
from e2d.etcd.client.access import (
    client_tls,
    etcd_login,
    own_etcd_address,
    own_etcd_tls,
    password_file_warnings,
)
from e2d.model import Address
from simulation.certificates import TestAuthority


def configured(text: str) -> Configuration:
    """A checked configuration."""
    return load(text, source="test", host=HostFacts(host_ip="10.0.0.9")).configuration


class LoginTests(SynchronousTestCase):
    """`etcd_login` and `password_file_warnings`."""

    def test_nobody(self) -> None:
        """Without ``etcd.auth`` there is no login."""
        self.assertIsNone(etcd_login(configured("{}")))

    def test_a_password_in_the_file(self) -> None:
        """A password in the configuration is used, and never printed."""
        found = etcd_login(configured("etcd: {auth: {user: root, password: s3cret}}"))
        assert found is not None
        self.assertEqual((found.user, found.read_password()), ("root", "s3cret"))
        self.assertNotIn("s3cret", repr(found))

    def test_a_file_of_its_own(self) -> None:
        """A byte order mark and a final newline are not part of the password."""
        path = self.mktemp()
        found = etcd_login(
            configured(f"etcd: {{auth: {{user: root, passwordFile: {path}}}}}")
        )
        assert found is not None
        for content in (b"s3cret\n", b"\xef\xbb\xbfs3cret\r\n"):
            with open(path, "wb") as stream:
                stream.write(content)
            self.assertEqual(found.read_password(), "s3cret")

    def test_a_file_that_cannot_be_read(self) -> None:
        """A password file that can't be read is a warning."""
        text = "etcd: {auth: {user: root, passwordFile: /nowhere/password}}"
        (warning,) = password_file_warnings(configured(text))
        self.assertIn("etcd.auth.passwordFile: /nowhere/password", warning.text)

    def test_a_directory(self) -> None:
        """So is a directory in its place."""
        text = "etcd: {auth: {user: root, passwordFile: /usr}}"
        self.assertEqual(len(password_file_warnings(configured(text))), 1)

    def test_a_file_that_can_be_read(self) -> None:
        """A password file that can be read is not a warning."""
        path = os.path.abspath(self.mktemp())
        with open(path, "w") as stream:
            stream.write("s3cret\n")
        text = f"etcd: {{auth: {{user: root, passwordFile: {path}}}}}"
        self.assertEqual(password_file_warnings(configured(text)), ())


class OwnAddressTests(SynchronousTestCase):
    """`own_etcd_address`."""

    def test_on_loopback_where_it_listens_there(self) -> None:
        """Loopback is preferred, because it does not depend on a network."""
        self.assertEqual(
            own_etcd_address(configured("clientAddr: 10.0.0.1:2379")),
            Address("127.0.0.1", 2379),
        )

    def test_another_loopback_address_as_it_is(self) -> None:
        """An etcd on 127.0.0.2 does not listen on 127.0.0.1."""
        self.assertEqual(
            own_etcd_address(configured("clientAddr: 127.0.0.2:2379")),
            Address("127.0.0.2", 2379),
        )


class ClientTLSTests(SynchronousTestCase):
    """`client_tls`: certificates for connections to etcd."""

    def setUp(self) -> None:
        """A directory for certificates."""
        self.directory = self.mktemp()
        os.makedirs(self.directory)
        self.configuration = configured(
            f"caCert: {self.directory}/ca.crt\ncaKey: {self.directory}/ca.key\n"
        )

    def pair(self, name: str) -> None:
        """Write the files of a certificate."""
        for suffix in ("crt", "key"):
            path = os.path.join(self.directory, f"{name}.{suffix}")
            with open(path, "w"):
                pass

    def shown(self) -> tuple[str | None, str | None]:
        """The certificate that e2d presents to etcd."""
        tls = client_tls(self.configuration)
        assert tls is not None
        return tls.client_certificate()

    def paths(self, name: str) -> tuple[str, str]:
        """The paths of a pair."""
        return f"{self.directory}/{name}.crt", f"{self.directory}/{name}.key"

    def test_the_clients(self) -> None:
        """The client certificate is used if its files exist."""
        self.pair("client")
        self.pair("peer")
        self.assertEqual(self.shown(), self.paths("client"))

    def test_else_the_peers(self) -> None:
        """Without a client certificate the peer's is used, as the original did."""
        self.pair("peer")
        self.assertEqual(self.shown(), self.paths("peer"))

    def test_one_that_comes_later(self) -> None:
        """The files are looked up for each connection, so e2d needs no restart."""
        tls = client_tls(self.configuration)
        assert tls is not None
        self.pair("client")
        self.assertEqual(tls.client_certificate(), self.paths("client"))

    def names(self, *names: str) -> tuple[str, str]:
        """The names that are expected of this etcd, and of one at 10.0.0.8."""
        directory = Path(self.directory)
        authority = TestAuthority.make(directory, datetime(2026, 1, 1, tzinfo=UTC))
        authority.issue("server", names=names)
        own, others = own_etcd_tls(self.configuration), client_tls(self.configuration)
        assert own is not None
        assert others is not None
        return own.expected_name("127.0.0.1"), others.expected_name("10.0.0.8")

    def test_certificates_of_a_node(self) -> None:
        """If certificates name the advertised address, each member is expected to."""
        self.assertEqual(self.names("10.0.0.9"), ("10.0.0.9", "10.0.0.8"))
        self.assertEqual(self.names("10.0.0.9", "127.0.0.1"), ("127.0.0.1", "10.0.0.8"))

    def test_certificates_of_a_cluster(self) -> None:
        """
        If all members have one name in their certificates, it is expected of each.
        """
        shared = ("etcd.example", "etcd.example")
        self.assertEqual(self.names("etcd.example"), shared)
        self.assertEqual(self.names("127.0.0.1", "*.example"), ("127.0.0.1", shared[1]))

    def test_no_certificate_yet(self) -> None:
        """Without a certificate the host is the expected name."""
        tls = client_tls(self.configuration)
        assert tls is not None
        self.assertEqual(tls.expected_name("10.0.0.8"), "10.0.0.8")

    def test_none_without_a_ca(self) -> None:
        """Without a CA, connections are plain text."""
        self.assertIsNone(client_tls(configured("{}")))
