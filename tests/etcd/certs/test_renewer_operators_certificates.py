"""What a node with the CA's key does to certificates that an operator has made."""

from __future__ import annotations

import json
import subprocess
from datetime import UTC, datetime, timedelta
from ipaddress import ip_network
from pathlib import Path

from click.testing import CliRunner
from cryptography import x509

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.daemon.loading import load
from e2d.cli.program import program
from e2d.discovery import host
from e2d.etcd.certs.pem_files import may_be_client, read_certificates
from e2d.etcd.certs.renewer import CertificateRenewer
from e2d.etcd.client.certificates import (
    certificate_expiries,
    examine_certificates,
    tls_error_findings,
)
from e2d.etcd.process.command_line import EtcdSettings
from e2d.etcd.process.gateway import gateway_can_work
from e2d.model import EtcdVersion
from e2d.pki import issuing
from e2d.pki.certificates import common_name_of, names_of
from e2d.pki.issuing import CLIENT_AUTH, SERVER_AUTH
from simulation.certificates import TestAuthority
from tests.etcd.on_disk import at_once

HOST = "10.0.0.9"
DAY = timedelta(days=1)


class NodeTestCase(SynchronousTestCase):
    """A node at `HOST` whose files another tool has made."""

    def setUp(self) -> None:
        """The certificates have no more than they need."""
        self.pki = Path(self.mktemp()).absolute()
        self.pki.mkdir()
        self.now = datetime.now(UTC)  # noqa: TID251 - commands look at the real date
        self.ca = TestAuthority.make(self.pki, self.now)
        self.ca.write_key()
        self.issue_server()
        self.ca.issue("peer", names=[HOST])
        self.ca.issue("client", names=[], usages=[CLIENT_AUTH])
        self.configure()

    def issue_server(self, **but) -> None:
        """Replace ``server.crt`` and its key."""
        self.ca.issue("server", **{"names": [HOST], "usages": [SERVER_AUTH], **but})

    def configure(self, **keys: object) -> None:
        """Write the configuration."""
        self.config = str(self.pki.parent / "e2d.yaml")
        keys = {
            "apiVersion": "e2d.crit.sh/v1beta1",
            "kind": "Configuration",
            "caCert": f"{self.pki}/ca.crt",
            "caKey": f"{self.pki}/ca.key",
            "dataDir": f"{self.pki.parent}/data",
            "clientAddr": f"{HOST}:2379",
            "peerAddr": f"{HOST}:2380",
            **keys,
        }
        Path(self.config).write_text(json.dumps(keys))
        self.configuration = load(self.config).configuration

    def files(self) -> dict[str, bytes]:
        """The content of the directory."""
        return {each.name: each.read_bytes() for each in self.pki.iterdir()}

    def replaced(self) -> set[str]:
        """The files that a start replaces. None is lost, and the next changes none."""
        renewer = CertificateRenewer(
            clock=Clock(),
            configuration=self.configuration,
            run_in_pool=at_once,
            utc_now=lambda: self.now,
            addresses=lambda: [HOST, "192.168.0.9"],
        )
        before = self.files()
        renewer.renew()
        after = self.files()
        self.assertLessEqual(set(before.values()), set(after.values()))
        renewer.renew()
        self.assertEqual((self.files(), renewer.warnings), (after, ()))
        return {name for name in before if before[name] != after[name]}

    def assert_repaired(self, *names: str) -> None:
        """These files are replaced, and then there is no fault."""
        self.assertEqual(self.replaced(), set(names))
        self.assertEqual(examine_certificates(self.configuration, self.now), ())

    def e2d(self, *words: str, code: int = 0) -> str:
        """What a command prints."""
        arguments = [*words, "-c", self.config]
        result = CliRunner().invoke(program, arguments, catch_exceptions=False)
        self.assertEqual(result.exit_code, code, result.output)
        return result.output

    def openssl(self, command: str) -> None:
        """Run it in the directory."""
        words = ["openssl", *command.split()]
        subprocess.run(words, cwd=self.pki, check=True, capture_output=True)  # noqa: S603 - our own words

    def sign_with_openssl(self, digest: str) -> None:
        """Replace ``server.crt``."""
        self.openssl(
            f"req -x509 -CA ca.crt -CAkey ca.key -key server.key -{digest} -days 90"
            f" -subj /CN=db1 -addext subjectAltName=IP:{HOST} -out server.crt"
            " -config /dev/null"
        )
        self.now += timedelta(minutes=10)


class ReplacementTests(NodeTestCase):
    """Which files are replaced."""

    def test_valid(self) -> None:
        """They need not name the host's name, its other addresses, or loopback."""
        self.sign_with_openssl("sha256")
        self.assertEqual(self.replaced(), set())

    def test_only_the_advertised_host_of_its_kind(self) -> None:
        """The server's needs neither the peer's host nor the one that it listens on."""
        self.configure(clientAddr={"host": "10.0.0.7", "advertise": "db.example"})
        self.issue_server(names=["db.example"])
        self.assertEqual(self.replaced(), set())

    def test_configured_name(self) -> None:
        """The new ones have it, and the names of the old."""
        self.issue_server(names=[HOST, "old.example"])
        self.configure(certs={"altNames": ["db.example"]})
        self.assert_repaired("server.crt", "peer.crt")
        names = names_of(read_certificates(f"{self.pki}/server.crt")[0])
        self.assertLessEqual({"old.example", "db.example"}, set(names))

    def test_expired(self) -> None:
        """The key stays."""
        self.issue_server(until=self.now - DAY)
        self.assert_repaired("server.crt")

    def test_not_valid_yet(self) -> None:
        """It was issued while a clock was ahead."""
        self.issue_server(since=self.now + DAY)
        self.assert_repaired("server.crt")

    def test_wrong_use(self) -> None:
        """It is a client's."""
        self.issue_server(usages=[CLIENT_AUTH])
        self.assert_repaired("server.crt")

    def test_json_gateway(self) -> None:
        """The use is added when the configuration asks for it, but no user."""
        self.configure(certs={"jsonGateway": True})
        self.assert_repaired("server.crt")
        self.assertEqual(self.server_user(), "")

    def server_user(self) -> str:
        """The common name in ``server.crt``."""
        return common_name_of(read_certificates(f"{self.pki}/server.crt")[0])

    def issue_as_1_2(self) -> None:
        """Give ``server.crt`` the default name and both uses."""
        both = self.ca.issue("etcd-server", names=[HOST])
        Path(both.cert).replace(self.pki / "server.crt")
        self.e2d("certs", "generate", "server")
        self.now += timedelta(minutes=10)

    def test_gateway_loses_default_user(self) -> None:
        """It does so at once, and a renewal without the setting adds none."""
        self.issue_as_1_2()
        self.configure(certs={"jsonGateway": True})
        self.assert_repaired("server.crt")
        self.configure()
        self.e2d("certs", "generate", "server")
        self.assertEqual(self.server_user(), "")

    def test_gateway_keeps_operators_user(self) -> None:
        """Scripts may log in with that certificate."""
        self.issue_server(usages=[SERVER_AUTH, CLIENT_AUTH])
        self.configure(certs={"jsonGateway": True})
        self.e2d("certs", "generate", "server")
        self.assertEqual(self.server_user(), "server")

    def test_gateway_keeps_shared_user(self) -> None:
        """E2d itself logs in with that certificate."""
        self.issue_as_1_2()
        for suffix in ("crt", "key"):
            (self.pki / f"client.{suffix}").unlink()
            (self.pki / f"client.{suffix}").symlink_to(f"server.{suffix}")
        self.configure(certs={"jsonGateway": True})
        self.replaced()
        self.assertEqual(self.server_user(), "etcd-server")

    def test_key_of_another(self) -> None:
        """The new certificate is for the key that is there."""
        (self.pki / "server.key").write_bytes((self.pki / "client.key").read_bytes())
        self.assert_repaired("server.crt")

    def test_key_with_passphrase(self) -> None:
        """Its copy is as private as the new key."""
        self.openssl("pkey -in server.key -aes128 -passout pass:word -out locked")
        (self.pki / "locked").replace(self.pki / "server.key")
        self.assert_repaired("server.crt", "server.key")
        (copy,) = self.pki.glob("server.key.aside-*")
        self.assertEqual(copy.stat().st_mode & 0o777, 0o600)

    def test_key_that_is_not_pem(self) -> None:
        """Its copy is private too."""
        self.openssl("pkey -in server.key -outform DER -out binary")
        (self.pki / "binary").replace(self.pki / "server.key")
        self.assert_repaired("server.crt", "server.key")
        (copy,) = self.pki.glob("server.key.aside-*")
        self.assertEqual(copy.stat().st_mode & 0o777, 0o600)

    def test_of_the_first_version(self) -> None:
        """Those of e2d 0.1, whose serial numbers have no mark, follow the host."""
        # Version 0.1 wrote no comment about detected addresses.
        self.patch(host, "available_addresses", tuple)
        with_other_mark = self.patch(issuing, "_SERIAL_MARK", 2**22)
        self.e2d("certs", "generate", "all")
        with_other_mark.restore()
        self.now += timedelta(minutes=10)
        self.assert_repaired("server.crt", "peer.crt")
        names = names_of(read_certificates(f"{self.pki}/peer.crt")[0])
        self.assertIn("192.168.0.9", names)

    def test_operators_previous(self) -> None:
        """A file of the operator's may have the name that e2d gives its last copy."""
        (self.pki / "server.crt").rename(self.pki / "server.crt.previous")
        self.configure(certs={"lifetime": "1h"})
        self.replaced()
        self.now += DAY
        self.assertIn("server.crt.previous", self.replaced())

    def test_sha1(self) -> None:
        """Go refuses that signature."""
        self.sign_with_openssl("sha1")
        self.assert_repaired("server.crt")

    def test_check_announces_it(self) -> None:
        """``config check`` says what a start would replace, and changes nothing."""
        self.issue_server(until=self.now - DAY)
        before = self.files()
        said = self.e2d("config", "check")
        self.assertIn(f"e2d will replace {self.pki}/server.crt", said)
        self.assertEqual(self.files(), before)

    def test_commands_keep_copies(self) -> None:
        """Neither ``generate`` nor ``init --renew`` loses a file."""
        before = set(self.files().values())
        self.e2d("certs", "generate", "all")
        self.e2d("certs", "init", "--renew")
        self.assertLessEqual(before, set(self.files().values()))

    def test_ca_file_of_another_host(self) -> None:
        """It has the right CA already, and more that must not be lost."""
        there = self.pki.parent / "out" / "ca.crt"
        there.parent.mkdir()
        there.write_bytes(content := self.ca.ca.read_bytes() + self.files()["ca.key"])
        where = ["--cert-dir", str(self.pki), "--out-dir", str(there.parent)]
        done = CliRunner().invoke(program, ["certs", "generate", "client", *where])
        self.assertEqual(done.exit_code, 0, done.output)
        self.assertEqual(there.read_bytes(), content)


class GatewayTests(NodeTestCase):
    """The server's certificate is not good for a client."""

    def test_plaintext(self) -> None:
        """While it serves both schemes, etcd 3.4.23 needs none for plaintext."""
        old, new = EtcdVersion(3, 4, 23), EtcdVersion(3, 5, 16)
        for certs, works in (({}, []), ({"migration": "accept"}, [old])):
            self.configure(certs=certs)
            settings = EtcdSettings.from_configuration(self.configuration, "/data")
            found = [each for each in (old, new) if gateway_can_work(settings, each)]
            self.assertEqual(found, works)


class IntermediateTests(NodeTestCase):
    """The node's CA is signed by another."""

    def subordinate(self, *limits: x509.ExtensionType) -> None:
        """Put both CAs into ``ca.crt``, and remove the leaves."""
        (self.pki.parent / "root").mkdir()
        root = TestAuthority.make(self.pki.parent / "root", self.now, "root")
        root.sign(self.ca, self.pki, more=limits)
        self.ca.ca.write_bytes(root.ca.read_bytes() + self.ca.ca.read_bytes())
        for name in ("server", "peer", "client"):
            (self.pki / f"{name}.crt").unlink()

    def test_carried(self) -> None:
        """A client that trusts only the root accepts what the node issues."""
        self.subordinate()
        self.assert_repaired()
        self.e2d("certs", "generate", "client")
        for name in ("server.crt", "peer.crt", "client.crt"):
            self.openssl(f"verify -CAfile ../root/ca.crt -untrusted {name} {name}")
            self.assertEqual(len(read_certificates(f"{self.pki}/{name}")), 2)

    def test_end_of_the_ca(self) -> None:
        """The CA that has signed counts, not the root above it."""
        self.subordinate()
        root = TestAuthority.make(self.pki.parent, self.now, "root")
        root.sign(self.ca, self.pki, until=self.now + DAY)
        self.ca.ca.write_bytes(root.ca.read_bytes() + self.ca.ca.read_bytes())
        self.replaced()
        ends = {each.expires_at for each in certificate_expiries(self.configuration)}
        self.assertEqual(ends, {self.now.replace(microsecond=0) + DAY})

    def test_for_servers_only(self) -> None:
        """``config check`` fails before anything is issued, and afterwards."""
        self.subordinate(x509.ExtendedKeyUsage([SERVER_AUTH]))
        problem = "has the CA CN=test authority in its chain, which does not permit"
        self.assertIn(problem, self.e2d("config", "check", code=2))
        self.replaced()
        self.assertIn(problem, self.e2d("config", "check", code=2))
        self.assertFalse(may_be_client(f"{self.pki}/peer.crt", f"{self.pki}/ca.crt"))

    def test_limited_names(self) -> None:
        """One name that the CA may not certify would spoil a whole certificate."""
        permitted = [x509.DNSName("example"), x509.IPAddress(ip_network("10.0.0.0/8"))]
        self.subordinate(x509.NameConstraints(permitted, None))
        self.replaced()
        self.assertEqual(
            names_of(read_certificates(f"{self.pki}/peer.crt")[0]), (HOST,)
        )
        said = self.e2d("certs", "generate", "peer", "--alt-names", "a.example,b.test")
        self.assertIn("the CA may not certify b.test", said)
        self.openssl("verify -CAfile ca.crt server.crt peer.crt")

    def test_root_with_limited_names(self) -> None:
        """Clients that trust only the root apply its limits."""
        self.subordinate()
        root = TestAuthority.make(self.pki.parent / "root", self.now, "root")
        limits = x509.NameConstraints([x509.DNSName("example")], None)
        root.sign(root, self.pki.parent / "root", more=[limits])
        root.sign(self.ca, self.pki)
        self.ca.ca.write_bytes(root.ca.read_bytes() + self.ca.ca.read_bytes())
        self.assert_repaired()
        self.openssl("verify -CAfile ../root/ca.crt -untrusted server.crt server.crt")

    def test_limit_above_the_trusted_ca(self) -> None:
        """It does not hold for those that trust ``ca.crt``, so no name is dropped."""
        self.subordinate()
        root = TestAuthority.make(self.pki.parent / "root", self.now, "root")
        limits = x509.NameConstraints([x509.IPAddress(ip_network("11.0.0.0/8"))], None)
        upper = TestAuthority.make(self.pki.parent, self.now, "upper")
        upper = root.sign(upper, self.pki.parent, more=[limits])
        upper.sign(self.ca, self.pki)
        self.ca.ca.write_bytes(upper.ca.read_bytes() + self.ca.ca.read_bytes())
        self.issue_server()
        self.assertEqual(self.replaced(), set())
        self.assertIn(HOST, names_of(read_certificates(f"{self.pki}/peer.crt")[0]))

    def test_critical_extension(self) -> None:
        """Go knows policy mappings, which ``cryptography`` does not."""
        for extension, code in (
            ("policyMappings=critical,1.2.3:1.2.4", 0),
            ("1.2.3=critical,ASN1:NULL", 2),
        ):
            self.openssl(
                "req -x509 -key ca.key -subj /CN=ca -config /dev/null -out ca.crt"
                f" -addext basicConstraints=CA:true -addext {extension}"
            )
            for name in ("server", "peer", "client"):
                (self.pki / f"{name}.crt").unlink(missing_ok=True)
            self.e2d("config", "check", code=code)

    def test_keys_are_not_blamed(self) -> None:
        """Other types of key are advised only where the present one is unusual."""
        (found,) = tls_error_findings(self.configuration, "bad certificate")
        self.assertNotIn("P-256", found.remedy)
