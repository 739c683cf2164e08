"""What a node with the CA's key issues by itself, and when."""

from __future__ import annotations

import shutil
from datetime import UTC, datetime, timedelta
from pathlib import Path
from tempfile import TemporaryDirectory

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.config import HostFacts, load
from e2d.etcd.certs.leaves import leaves_of
from e2d.etcd.certs.pem_files import load_authority, read_certificates
from e2d.etcd.certs.renewer import CertificateRenewer
from e2d.etcd.client.certificates import certificate_expiries, examine_certificates
from e2d.pki.certificates import names_of
from e2d.pki.issuing import certificate_pem, make_authority
from e2d.pki.keys import KEY_TYPES, key_pem, load_key
from e2d.pki.renewal import MAX_DETECTED, renews_at
from e2d.support.config_directory import issues_into
from tests.etcd.on_disk import at_once
from tests.options import slow

NOW = datetime(2026, 3, 1, 12, tzinfo=UTC)
CERTIFICATES = {"client.crt", "peer.crt", "server.crt"}


class RenewerTests(SynchronousTestCase):
    """`CertificateRenewer`."""

    def setUp(self) -> None:
        """A node that has issued its first certificates."""
        self.pki = Path(self.mktemp()).absolute()
        self.pki.mkdir()
        self.clock, self.addresses = Clock(), ["10.0.0.9", "fe80::1"]
        self.make_ca()
        self.configure("")
        self.renewer.renew()

    def make_ca(self) -> None:
        """Put a new CA there, of 1000 days."""
        ca = make_authority(KEY_TYPES["p256"](), timedelta(1000), NOW)
        (self.pki / "ca.crt").write_bytes(certificate_pem(ca.certificate))
        (self.pki / "ca.key").write_bytes(key_pem(ca.key))
        (self.pki / "ca.key").chmod(0o600)

    def configure(self, more: str) -> None:
        """Make the renewer anew."""
        text = f"caCert: {self.pki}/ca.crt\ncaKey: {self.pki}/ca.key\n{more}"
        facts = HostFacts(host_ip="10.0.0.9", issues_into=issues_into)
        self.configuration = load(text, source="test", host=facts).configuration
        self.renewer = CertificateRenewer(
            clock=self.clock,
            configuration=self.configuration,
            run_in_pool=at_once,
            utc_now=self.now,
            addresses=lambda: self.addresses,
        )

    def now(self) -> datetime:
        """The time of day."""
        return NOW + timedelta(seconds=self.clock.seconds())

    def written(self, days: float = 0) -> set[str]:
        """The files that a look changes, so many days later, copies aside."""
        self.clock.advance(days * 86400)
        before = {each: each.read_bytes() for each in self.pki.iterdir()}
        self.renewer.renew()
        return {
            each.name
            for each in self.pki.iterdir()
            if each.read_bytes() != before.get(each) and each.suffix != ".previous"
        }

    def certificate(self, kind: str):
        """One of the three."""
        return read_certificates(f"{self.pki}/{kind}.crt")[0]

    def test_first(self) -> None:
        """They are without fault, and last a year."""
        self.assertEqual(examine_certificates(self.configuration, NOW), ())
        days = {
            each.kind: (each.expires_at - NOW).days
            for each in certificate_expiries(self.configuration)
        }
        self.assertEqual(days, {"ca": 1000, "server": 365, "peer": 365, "client": 365})

    def test_key_form(self) -> None:
        """New keys are in PKCS #8."""
        self.assertIn("BEGIN PRIVATE KEY", (self.pki / "client.key").read_text())

    def test_key_in_older_form(self) -> None:
        """A renewal uses a key in SEC 1, and leaves its file alone."""
        key = self.pki / "client.key"
        key.write_bytes(key_pem(load_key(key.read_bytes())))
        self.assertEqual(self.written(days=340), CERTIFICATES)

    def test_named_certificates(self) -> None:
        """A node that names its other two keeps the client's beside a read-only CA."""
        text = (
            "caCert: /pki/ca.crt\ncaKey: /pki/ca.key\n"
            "certs: {server: {cert: /s, key: /sk}, peer: {cert: /p, key: /pk}}"
        )
        facts = HostFacts(host_ip="10.0.0.9", issues_into=lambda *_: True)
        certs = load(text, source="test", host=facts).configuration.certs
        self.assertEqual(certs.client_cert, "/pki/client.crt")

    def test_in_data_directory(self) -> None:
        """Certificates there follow another CA, but only at a start."""
        issued = self.pki / "data/e2d/pki"
        issued.mkdir(parents=True)
        self.configure(f"dataDir: {self.pki}/data")
        self.assertEqual(self.configuration.certs.peer_cert, f"{self.pki}/peer.crt")
        for name in CERTIFICATES:
            (self.pki / name).unlink()
        self.configure(f"dataDir: {self.pki}/data")
        self.renewer.renew()
        first = (issued / "peer.crt").read_bytes()

        self.make_ca()
        self.renewer.renew()
        (warning,) = self.renewer.warnings
        self.assertIn("restart each e2d in turn", warning.remedy)
        self.assertEqual((issued / "peer.crt").read_bytes(), first)

        self.configure(f"dataDir: {self.pki}/data")
        self.renewer.renew()
        self.assertEqual(examine_certificates(self.configuration, NOW), ())

    def test_cause_of_missing_files(self) -> None:
        """One finding names the CA's key, instead of one for each file."""
        for name in ("ca.key", *CERTIFICATES):
            (self.pki / name).unlink()
        (found,) = examine_certificates(self.configuration, NOW)
        self.assertIn(f"can't be issued: {self.pki}/ca.key does not", found.problem)

    def test_exposed_key(self) -> None:
        """A key that all can read is warned of; its group may read it."""
        directory = TemporaryDirectory(dir="/tmp")
        self.addCleanup(directory.cleanup)
        for name, mode in (("ca.key", 0o644), ("peer.key", 0o640)):
            key = self.pki / name
            key.symlink_to(shutil.move(key, directory.name))
            key.chmod(mode)
        self.assertEqual(examine_certificates(self.configuration, NOW), ())
        Path(directory.name).chmod(0o755)
        (found,) = examine_certificates(self.configuration, NOW)
        self.assertEqual((found.path, found.stops), (f"{self.pki}/ca.key", False))

    def test_older_than_the_switch(self) -> None:
        """A certificate that shuts plaintext JSON clients out is issued again."""
        self.configure("certs: {migration: accept}")
        (found,) = examine_certificates(self.configuration, NOW)
        self.assertIn("JSON gateway", found.problem)
        self.assertEqual(self.written(), {"server.crt"})
        self.assertEqual(examine_certificates(self.configuration, NOW), ())

    def test_in_time(self) -> None:
        """From 45 to 36 days before the end, with the same keys; see W-31."""
        self.assertEqual(self.written(365 - 45), set())
        self.assertEqual(self.written(9), CERTIFICATES)

    def test_jitter(self) -> None:
        """Certificates with the same end are renewed at different times."""
        times = set()
        for _ in range(8):
            (self.pki / "peer.crt").unlink()
            self.assertEqual(self.written(), {"peer.crt"})
            times.add(renews_at(self.certificate("peer"), timedelta(30)))
        self.assertGreater(len(times), 1)

    @slow
    def test_short_lived(self) -> None:
        """Those of 30 seconds never come as far as a warning."""
        self.configure("certs: {lifetime: 30s}")
        self.written(400)
        self.renewer.startService()
        for _ in range(90):
            self.clock.advance(1)
            self.assertEqual(examine_certificates(self.configuration, self.now()), ())
        self.successResultOf(self.renewer.stopService())
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_one_copy_of_its_own(self) -> None:
        """Renewals do not fill the directory."""
        self.written(360)
        last = (self.pki / "peer.crt").read_bytes()
        self.written(360)
        self.assertEqual([e.read_bytes() for e in self.pki.glob("peer.crt.*")], [last])

    def test_configured_names(self) -> None:
        """The original's defect W-30. Names stay that are no longer configured."""
        self.configure("peerAddr: {host: 10.0.0.7, advertise: n1.example}")
        self.assertEqual(self.written(), {"peer.crt", "server.crt"})
        self.configure("")
        self.written(360)
        names = set(names_of(self.certificate("peer")))
        self.assertLessEqual({"n1.example", "10.0.0.7", "10.0.0.9", "127.0.0.1"}, names)
        self.assertNotIn("fe80::1", names)

    @slow
    def test_many_addresses(self) -> None:
        """New ones are added up to a limit, and once."""
        self.addresses = [f"10.1.0.{each}" for each in range(200)]
        self.assertEqual(
            (self.written(), self.written()), ({"peer.crt", "server.crt"}, set())
        )
        self.assertEqual(len(self.named("10.1.")), MAX_DETECTED)
        self.assertEqual([usage.ratio for usage in self.renewer.usage], [2])

    def named(self, prefix: str) -> set[str]:
        """The names in the peer certificate that begin with a prefix."""
        return {n for n in names_of(self.certificate("peer")) if n.startswith(prefix)}

    def move(self, *addresses: str) -> set[str]:
        """Give the host other addresses, and return the files that are written."""
        self.addresses = list(addresses)
        return self.written()

    def test_lost_address(self) -> None:
        """A lost address causes no renewal, and the next certificate lacks it."""
        self.move("fd00::1", "fd00::2")
        self.assertEqual(self.move("fd00::2"), set())
        self.move("fd00::2", "fd00::3")
        self.assertEqual(self.named("fd00"), {"fd00::2", "fd00::3"})

    def test_lost_but_advertised(self) -> None:
        """A lost address stays for as long as it is advertised."""
        self.move("10.0.0.8")
        self.assertEqual(self.named("10."), {"10.0.0.8", "10.0.0.9"})
        self.configure("peerAddr: 10.0.0.7:2380\nclientAddr: 10.0.0.7:2379")
        self.move("10.0.0.7")
        self.assertEqual(self.named("10."), {"10.0.0.7"})

    def test_lost_but_asked_for(self) -> None:
        """An address that was once given as an alternative name stays."""
        self.move("fd00::1")
        self.configure("certs: {altNames: ['fd00::1']}")
        self.written(360)
        self.configure("")
        self.move("fd00::2")
        self.assertEqual(self.named("fd00"), {"fd00::1", "fd00::2"})

    def test_addresses_not_known(self) -> None:
        """A certificate issued without a look at the host keeps them as detected."""
        self.move("fd00::1")
        ca = load_authority(f"{self.pki}/ca.crt", f"{self.pki}/ca.key", NOW)
        leaves_of(self.configuration, None)[-1].issue(ca, NOW)
        self.assertEqual(self.named("fd00"), {"fd00::1"})
        self.move("fd00::2")
        self.assertEqual(self.named("fd00"), {"fd00::2"})

    @slow
    def test_full_of_old_names(self) -> None:
        """A hundred names of unknown origin stay, and keep no new address out."""
        self.configure(f"certs: {{altNames: {[f'10.1.0.{n}' for n in range(100)]}}}")
        self.written()
        self.configure("")
        self.move("fd00::1")
        self.assertEqual(
            (len(self.named("10.1.")), self.named("fd")), (100, {"fd00::1"})
        )

    def test_nothing_else(self) -> None:
        """Not a link, a file that is no certificate, or one whose key is unreadable."""
        (self.pki / "peer.crt").symlink_to(
            (self.pki / "peer.crt").rename(self.pki / "x")
        )
        (self.pki / "server.crt").write_text("notes")
        (self.pki / "client.key").write_bytes(bytes(2 << 20))
        self.assertEqual(self.written(360), set())

    def test_not_those_of_another_ca(self) -> None:
        """The other nodes may trust that one alone."""
        self.make_ca()
        self.assertEqual(self.written(360), set())

    def test_end_of_the_ca(self) -> None:
        """Certificates that end with it are not issued again and again."""
        self.assertEqual((self.written(990), self.written(9)), (CERTIFICATES, set()))
        self.written(2)
        self.assertIn("e2d certs init --renew", self.renewer.warnings[0].remedy)

    def test_keeps_its_user(self) -> None:
        """Without a client certificate e2d was the user that the peer's names."""
        (self.pki / "client.crt").unlink()
        self.written()
        self.assertEqual(
            self.certificate("client").subject, self.certificate("peer").subject
        )

    def test_one_file_for_all(self) -> None:
        """It holds the key too, and is good for every use."""
        pair = f"{{cert: {self.pki}/all.pem, key: {self.pki}/all.pem}}"
        self.configure(f"certs: {{server: {pair}, peer: {pair}, client: {pair}}}")
        self.assertEqual(
            (self.written(), self.written(360)), ({"all.pem"}, {"all.pem"})
        )
        self.assertEqual(examine_certificates(self.configuration, self.now()), ())
        self.assertEqual((self.pki / "all.pem").stat().st_mode & 0o777, 0o600)

    def test_cannot_write(self) -> None:
        """That is a warning, and the others are issued."""
        self.configure(
            f"certs: {{server: {{cert: {self.pki}/ca.crt/a, key: {self.pki}/b}}}}"
        )
        self.assertEqual(self.written(360), {"client.crt", "peer.crt"})
        self.assertIn("ca.crt/a can't be written", self.renewer.warnings[0].text)
