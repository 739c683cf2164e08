"""Tests of `e2d.pki.certificate_checks`: all problems that a certificate can have."""

from __future__ import annotations

import base64
from datetime import UTC, datetime, timedelta
from ipaddress import ip_network
from pathlib import Path

from attrs import evolve
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID, ExtensionOID

from twisted.trial.unittest import SynchronousTestCase

from e2d.model import CertificateFinding
from e2d.pki.certificate_checks import (
    CLIENT,
    SERVER,
    CertificateFile,
    NodeCertificate,
    RequiredHost,
    RequiredUse,
    check_certificates,
)
from simulation.certificates import TestAuthority, TestLeaf

NOW = datetime(2026, 3, 1, 12, tzinfo=UTC)
DAY = timedelta(days=1)

HERE = "10.0.0.9"


def read(path: Path) -> CertificateFile:
    """A file in the current directory, so that messages are short."""
    return CertificateFile(path=path.name, content=path.read_bytes())


class CheckCertificatesTests(SynchronousTestCase):
    """Certificates for a server at 10.0.0.9 that is also a client."""

    def setUp(self) -> None:
        """Make a CA, and a certificate without problems."""
        directory = Path(self.mktemp())
        directory.mkdir()
        self.authority = TestAuthority.make(directory, NOW)
        self.ca = read(self.authority.ca)
        self.good = self.issue()

    def issue(self, **but: object) -> TestLeaf:
        """A certificate without problems, except for these changes."""
        return self.authority.issue("server", **{"names": [HERE], **but})  # type: ignore[arg-type]

    def examined(
        self, leaf: TestLeaf | None = None, **but: CertificateFile
    ) -> tuple[CertificateFinding, ...]:
        """The findings for these files; the default ones have no problems."""
        leaf = leaf or self.good
        wanted = NodeCertificate(
            certificate=but.get("certificate") or read(leaf.cert),
            key=but.get("key") or read(leaf.key),
            uses=(
                RequiredUse(word=SERVER, why="clients refuse it", stops=True),
                RequiredUse(word=CLIENT, why="the gateway is silent", stops=False),
            ),
            hosts=(RequiredHost(name=HERE, why="where it is", stops=True),),
        )
        return check_certificates(but.get("ca") or self.ca, [wanted], NOW, 30 * DAY)

    def assert_found(
        self,
        found: tuple[CertificateFinding, ...],
        path: str,
        problem: str,
        *,
        stops: bool = True,
    ) -> None:
        """There is one finding, and its problem has these words."""
        self.assertEqual([(each.path, each.stops) for each in found], [(path, stops)])
        self.assertIn(problem, found[0].problem)

    def test_fit(self) -> None:
        """There are no findings for a good certificate."""
        self.assertEqual(self.examined(), ())

    def test_another_address(self) -> None:
        """The finding names the certificate's hosts, and what a right one needs."""
        leaf = self.issue(names=["10.0.0.1", "n1.example"])
        (found,) = self.examined(leaf)
        self.assertRegex(
            str(found),
            "^server.crt names 10.0.0.1, n1.example but not 10.0.0.9, where it is; .*"
            "server.key.*names 10.0.0.9.*as server and client.*ca.crt",
        )
        self.assertTrue(found.stops)

    def test_no_name(self) -> None:
        """The common name does not count as a name."""
        self.assert_found(
            self.examined(self.issue(names=[])),
            "server.crt",
            "names no host",
        )

    def test_names_that_are_none(self) -> None:
        """A message is one line, whatever the names contain."""
        other = self.made("a\nb\x1b[2J" + 40 * "c")
        leaf = other.issue("server", names=["x\ny"])
        foreign, misnamed = (str(each) for each in self.examined(leaf))
        self.assertIn("is signed by CN=a?b?[2Jccc", foreign)
        self.assertIn("names x?y but not", misnamed)

    def test_many_names(self) -> None:
        """A message only lists some of many names."""
        leaf = self.issue(names=[f"n{number}.example" for number in range(500)])
        (found,) = self.examined(leaf)
        self.assertIn("n7.example and 492 more but not", found.problem)

    def test_expired(self) -> None:
        """An expired certificate is found."""
        self.assert_found(
            self.examined(self.issue(until=NOW - DAY)),
            "server.crt",
            "certificate that expired on 2026-02-28 at 12:00 UTC",
        )

    def test_not_yet_valid(self) -> None:
        """A certificate of the future is found. The message is always the same."""
        self.assert_found(
            self.examined(self.issue(since=NOW + DAY)),
            "server.crt",
            "not valid before 2026-03-02 at 12:00 UTC",
        )

    def test_ends_soon(self) -> None:
        """A certificate that expires soon is a warning."""
        self.assert_found(
            self.examined(self.issue(since=NOW - 60 * DAY, until=NOW + 29 * DAY)),
            "server.crt",
            "certificate that expires on 2026-03-30 at 12:00 UTC",
            stops=False,
        )

    def test_short_lived(self) -> None:
        """A certificate for a day is no reason to warn until it is nearly over."""
        leaf = self.issue(since=NOW - DAY / 2, until=NOW + DAY / 2)
        self.assertEqual(self.examined(leaf), ())

    def test_not_for_clients(self) -> None:
        """A certificate that is not for clients only affects etcd's gateway."""
        leaf = self.issue(usages=[ExtendedKeyUsageOID.SERVER_AUTH])
        self.assert_found(
            self.examined(leaf),
            "server.crt",
            "may not be used as client: the gateway is silent",
            stops=False,
        )

    def test_not_for_servers(self) -> None:
        """A certificate that is not for servers is found."""
        leaf = self.issue(usages=[ExtendedKeyUsageOID.CLIENT_AUTH])
        self.assert_found(
            self.examined(leaf),
            "server.crt",
            "may not be used as server: clients refuse it",
        )

    def test_for_any_use(self) -> None:
        """A certificate may allow all uses, by having no extension or by saying so."""
        any_use = [ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE]
        for usages in ([], any_use):
            self.assertEqual(self.examined(self.issue(usages=usages)), ())

    def test_another_ca(self) -> None:
        """A certificate of another CA is found, even if the CAs have the same name."""
        directory = Path(self.mktemp())
        directory.mkdir()
        other = TestAuthority.make(directory, NOW)
        self.assert_found(
            self.examined(ca=read(other.ca)),
            "server.crt",
            "is signed by CN=test authority, which is not in ca.crt",
        )
        both = self.authority.ca.read_bytes() + other.ca.read_bytes()
        self.assertEqual(
            self.examined(ca=CertificateFile(path="ca.crt", content=both)), ()
        )

    def test_a_leaf_is_no_ca(self) -> None:
        """A certificate that is no CA's can't sign others."""
        leaf = read(self.good.cert)
        self.assertEqual(self.examined(ca=leaf), ())
        (found,) = self.examined(self.authority.issue("x", names=[HERE]), ca=leaf)
        self.assertIn("which is not in server.crt", found.problem)

    def made(self, name: str) -> TestAuthority:
        """Make another CA."""
        return TestAuthority.make(self.directory(), NOW, name)

    def directory(self) -> Path:
        """Make a directory."""
        made = Path(self.mktemp())
        made.mkdir()
        return made

    def test_a_ca_in_between(self) -> None:
        """An intermediate CA may be in the leaf's file or in the CA's."""
        between = self.authority.sign(self.made("between"), self.directory())
        leaf = between.issue("server", names=[HERE])
        chain = CertificateFile(
            path="server.crt", content=leaf.cert.read_bytes() + between.ca.read_bytes()
        )
        self.assertEqual(self.examined(leaf, certificate=chain), ())
        self.assertEqual(self.examined(leaf, ca=read(between.ca)), ())
        (found,) = self.examined(leaf)
        self.assertIn("is signed by CN=between, which is not in ca.crt", found.problem)
        self.assertIn("append the certificate of CN=between to server", found.remedy)

    def test_a_ca_with_two_signatures(self) -> None:
        """Of several chains, one that is valid is enough."""
        between = self.made("between")
        signed = [
            self.made("another").sign(between, self.directory()),
            self.authority.sign(between, self.directory(), until=NOW - DAY),
            self.authority.sign(between, self.directory()),
        ]
        leaf = between.issue("server", names=[HERE])
        for order in (signed, signed[::-1]):
            chain = b"".join(each.ca.read_bytes() for each in order)
            file = CertificateFile(
                path="server.crt", content=leaf.cert.read_bytes() + chain
            )
            self.assertEqual(self.examined(leaf, certificate=file), ())

    def below(self, *cas: TestAuthority, **but) -> tuple[CertificateFinding, ...]:
        """The findings for a leaf of the first CA, whose file carries them all."""
        leaf = cas[0].issue("server", **{"names": [HERE], **but})
        chain = b"".join(
            each.read_bytes() for each in (leaf.cert, *(c.ca for c in cas))
        )
        file = CertificateFile(path="server.crt", content=chain)
        return self.examined(leaf, certificate=file)

    def between(self, *more: x509.ExtensionType, **but) -> TestAuthority:
        """An intermediate CA with these extensions."""
        made = self.made("between")
        return self.authority.sign(made, self.directory(), more=more, **but)

    def test_ca_with_fewer_uses(self) -> None:
        """Each CA of the chain must allow a use; another chain may do so."""
        only = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])
        limited = self.between(only)
        self.assert_found(
            self.below(limited),
            "server.crt",
            "has the CA CN=between in its chain, which does not permit use as server:"
            " clients refuse it",
        )
        free = self.authority.sign(limited, self.directory())
        self.assertEqual(self.below(limited, free), ())

    def test_chain_too_long(self) -> None:
        """A CA may forbid further CAs below itself."""
        upper = self.between(path_length=0)
        self.assertEqual(self.below(upper), ())
        self.assert_found(
            self.below(upper.sign(self.made("lower"), self.directory()), upper),
            "server.crt",
            "has the CA CN=between in its chain, which allows only 0 CAs below itself",
        )

    def test_ca_that_may_not_sign(self) -> None:
        """Its key usage lacks keyCertSign."""
        usage = x509.KeyUsage(True, *[False] * 8)
        self.assert_found(
            self.below(self.between(usage)),
            "server.crt",
            "has the CA CN=between in its chain, which lacks the key usage keyCertSign",
        )

    def test_ca_with_fewer_names(self) -> None:
        """Every name counts, also one that nobody dials."""
        permitted = [x509.DNSName("a.example"), x509.DNSName(".b.example")]
        excluded = [x509.IPAddress(ip_network("10.1.0.0/16"))]
        ca = self.between(x509.NameConstraints(permitted, excluded))
        good = [HERE, "::1", "A.example", "*.a.example", "x.b.example"]
        self.assertEqual(self.below(ca, names=good), ())
        for name in ("b.example", "aa.example", "10.1.0.1"):
            self.assert_found(
                self.below(ca, names=[HERE, name]),
                "server.crt",
                f"has the CA CN=between in its chain, which may not certify {name}",
            )

    def test_many_chains(self) -> None:
        """The search ends although CAs sign each other in every way."""
        first, second = self.made("first"), self.made("second")
        cas = [
            signer.sign(signed, self.directory())
            for signer, signed in [(second, first), (first, second)] * 20
        ]
        (found,) = self.below(*cas)
        self.assertIn("which is not in ca.crt", found.problem)

    def test_other_keys(self) -> None:
        """Keys may be of any kind."""
        keys = (
            ed25519.Ed25519PrivateKey.generate(),
            ec.generate_private_key(ec.SECP521R1()),
        )
        for key in keys:
            self.assertEqual(self.examined(self.issue(key=key)), ())

    def test_text_around_it(self) -> None:
        """Files may contain other text, as openssl writes it."""
        words = b"Certificate:\n    Data:\n"
        curve = b"-----%s EC PARAMETERS-----\n"
        curve = curve % b"BEGIN" + b"BggqhkjOPQMBBw==\n" + curve % b"END"
        certificate = self.good.cert.read_bytes()
        key = self.good.key.read_bytes()
        found = self.examined(
            certificate=CertificateFile(
                path="server.crt", content=words + certificate + key
            ),
            key=CertificateFile(path="server.key", content=curve + key),
        )
        self.assertEqual(found, ())
        found = self.examined(
            key=CertificateFile(path="all.pem", content=certificate + key)
        )
        self.assertEqual(found, ())

    def test_an_expired_ca(self) -> None:
        """If the CA has expired, its file has to be replaced."""
        ca = self.authority
        leaf = self.issue(until=ca.now + 9 * DAY)
        wanted = NodeCertificate(
            certificate=read(leaf.cert),
            key=read(leaf.key),
            uses=(RequiredUse(word=SERVER, why="", stops=True),),
        )
        (found,) = check_certificates(self.ca, [wanted], NOW + 3 * DAY, DAY)
        self.assertEqual(found.path, "ca.crt")
        self.assertIn("expired on", found.problem)
        self.assertRegex(found.remedy, "restart.*clients")

    def test_another_key(self) -> None:
        """A key that does not belong to the certificate is found."""
        before = read(self.good.key)
        self.assert_found(
            self.examined(self.issue(), key=before),
            "server.key",
            "match the certificate server.crt",
        )

    def test_what_cannot_be_read(self) -> None:
        """Each file that can't be read is found."""
        gone = CertificateFile(path="gone", problem="does not exist")
        for name in ("ca", "certificate", "key"):
            self.assert_found(self.examined(**{name: gone}), "gone", "does not exist")

    def test_what_is_no_pem(self) -> None:
        """Files that are not PEM are found."""
        der = CertificateFile(path="der", content=b"\x30\x82\x01\x02")
        for name in ("ca", "certificate", "key"):
            (found,) = self.examined(**{name: der})
            self.assertIn("no valid PEM", found.problem)

    def test_what_is_garbled(self) -> None:
        """Damaged files cause findings, and never errors."""
        der = x509.load_pem_x509_certificate(self.good.cert.read_bytes())
        whole = der.public_bytes(Encoding.DER)
        version = whole.index(b"\xa0\x03\x02\x01\x02") + 4
        for at in (version, *range(0, len(whole), 16)):
            broken = bytearray(whole)
            broken[at] ^= 1 << at % 8
            lines = base64.encodebytes(broken).decode("ascii")
            pem = f"-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n"
            file = CertificateFile(path="server.crt", content=pem.encode("ascii"))
            found = self.examined(certificate=file)
            self.assertTrue(found)
            self.assertFalse([each for each in found if "\n" in str(each)])

    def test_a_name_of_a_kind_that_nobody_uses(self) -> None:
        """Names of unknown kinds are a warning, since Go ignores them."""
        names = x509.UnrecognizedExtension(
            ExtensionOID.SUBJECT_ALTERNATIVE_NAME, bytes.fromhex("3002a300")
        )
        leaf = self.authority.issue("server", names=[], more=[names])
        ((found),) = self.examined(leaf)
        self.assertIn("parse: x400Address", found.problem)
        self.assertFalse(found.stops)

    def test_one_file_for_everything(self) -> None:
        """A file with several uses has one finding, with all that it needs."""
        leaf = self.issue(names=["10.0.0.1"], until=NOW - DAY)
        server = NodeCertificate(
            certificate=read(leaf.cert),
            key=read(leaf.key),
            uses=(RequiredUse(word=SERVER, why="", stops=True),),
            hosts=(RequiredHost(name=HERE, why="here", stops=True),),
        )
        client = evolve(
            server, uses=(RequiredUse(word=CLIENT, why="", stops=False),), hosts=()
        )
        expired, misnamed = check_certificates(self.ca, [client, server], NOW, DAY)
        self.assertIn("expired", expired.problem)
        self.assertTrue(expired.stops)
        self.assertIn("names 10.0.0.1 but not", misnamed.problem)
        self.assertEqual(expired.remedy, misnamed.remedy)
        self.assertIn(
            "names 10.0.0.9, may be used as client and server", expired.remedy
        )
