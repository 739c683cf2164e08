"""Tests of `e2d.etcd.client.certificates` and `e2d.etcd.client.certificate_monitor`."""

from __future__ import annotations

import os
from datetime import UTC, datetime, timedelta
from pathlib import Path

from twisted.internet.defer import Deferred
from twisted.logger import LogEvent, Logger, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from e2d.config import HostFacts, load
from e2d.config.configuration import Configuration
from e2d.etcd.client.certificate_monitor import CertificateMonitor
from e2d.etcd.client.certificates import examine_certificates
from e2d.model import CertificateFinding
from simulation.certificates import TestAuthority
from tests.etcd.on_disk import at_once

NOW = datetime(2026, 3, 1, 12, tzinfo=UTC)
THREE = """\
requiredClusterSize: 3
clientAddr: 10.0.0.9:2379
peerAddr: 10.0.0.9:2380
discovery: {initialPeers: ["10.0.0.8:7980"]}
"""


class CertificatesTestCase(SynchronousTestCase):
    """Test cases with a node that has three good certificates for 10.0.0.9."""

    def setUp(self) -> None:
        """Issue the certificates."""
        self.directory = Path(self.mktemp()).absolute()
        self.directory.mkdir()
        self.authority = TestAuthority.make(self.directory, NOW)
        for name in ("server", "peer", "client"):
            self.issue(name)

    def issue(self, name: str, *names: str, until: datetime | None = None) -> None:
        """Replace one certificate."""
        self.authority.issue(
            name, names=names or ("10.0.0.9", "127.0.0.1"), until=until
        )

    def configured(self, more: str = THREE) -> Configuration:
        """A configuration with these certificates."""
        text = f"caCert: {self.authority.ca}\ngossip: {{insecure: true}}\n{more}"
        facts = HostFacts(host_ip="10.0.0.9")
        return load(text, source="test", host=facts).configuration

    def examined(self, more: str = THREE) -> list[tuple[str, str, bool]]:
        """The findings: the file, its problem, and whether it stops anything."""
        found = examine_certificates(self.configured(more), NOW)
        return [(Path(each.path).name, each.problem, each.stops) for each in found]


class ExamineCertificatesTests(CertificatesTestCase):
    """`examine_certificates`: each certificate must be fit for its uses."""

    def test_fit(self) -> None:
        """A cluster of one member needs less than a larger one."""
        self.assertEqual(self.examined(), [])
        self.assertEqual(self.examined(""), [])

    def test_without_tls(self) -> None:
        """Without TLS no file is read."""
        plain = load("{}", source="test", host=HostFacts(host_ip="10.0.0.9"))
        self.assertEqual(examine_certificates(plain.configuration, NOW), ())

    def test_a_node_that_moved(self) -> None:
        """Other members refuse a certificate that does not name the new address."""
        self.issue("peer", "10.0.0.3", "127.0.0.1")
        for found, stops in ((self.examined(), True), (self.examined(""), False)):
            ((path, problem, stopped),) = found
            self.assertEqual((path, stopped), ("peer.crt", stops))
            self.assertRegex(problem, "not 10.0.0.9.*other members")

    def test_loopback_not_named(self) -> None:
        """A certificate without the local address matters only to local clients."""
        self.issue("server", "10.0.0.9")
        ((file, problem, stops),) = self.examined()
        self.assertEqual((file, stops), ("server.crt", False))
        self.assertIn("not 127.0.0.1, the address that etcdctl", problem)

    def test_the_clients(self) -> None:
        """
        Without a client certificate the peer's is used, and an expired one is refused.
        """
        self.issue("client", until=NOW - timedelta(hours=1))
        ((file, problem, stops),) = self.examined()
        self.assertEqual((file, stops), ("client.crt", True))
        self.assertIn("expired on 2026-03-01 at 11:00 UTC", problem)
        (self.directory / "client.key").unlink()
        self.assertEqual(self.examined(), [])

    def test_files_that_cannot_be_read(self) -> None:
        """Each file that can't be read is a finding, and a pipe does not block."""
        (self.directory / "ca.crt").unlink()
        (self.directory / "server.crt").unlink()
        os.mkfifo(self.directory / "server.crt")
        (self.directory / "peer.key").write_bytes(bytes(2 * 1024 * 1024))
        self.assertEqual(
            self.examined(),
            [
                ("ca.crt", "does not exist", True),
                ("server.crt", "is not a regular file", True),
                ("peer.key", "is larger than 1 MiB", True),
            ],
        )


class CertificateMonitorTests(CertificatesTestCase):
    """`CertificateMonitor`."""

    def setUp(self) -> None:
        """Given a monitor of good certificates."""
        super().setUp()
        self.now = NOW
        self.refusal = ""
        self.said: list[LogEvent] = []
        self.watch = CertificateMonitor(
            self.configured(),
            at_once,
            lambda: self.now,
            lambda: self.refusal,
            Logger(observer=self.said.append),
        )

    def look(self) -> tuple[CertificateFinding, ...]:
        """The findings after an examination."""
        return self.watch.findings()

    def test_a_file_that_changed(self) -> None:
        """A changed file is examined at once, also when it was repaired."""
        self.assertEqual(self.look(), ())
        self.issue("peer", "10.0.0.3")
        (found,) = self.look()
        self.assertIn("names 10.0.0.3", found.problem)
        self.issue("peer")
        self.assertEqual(self.look(), ())

    def test_a_share_that_hangs(self) -> None:
        """Files that hang block nobody, and are read only once."""
        asked: list[Deferred[object]] = []

        def hang(_function: object) -> Deferred[object]:
            asked.append(Deferred())
            return asked[-1]

        self.issue("peer", "10.0.0.3")
        (found,) = self.look()
        self.watch._run_in_pool = hang
        self.assertEqual((self.look(), self.look()), ((found,), (found,)))
        (answer,) = asked
        answer.callback(())
        self.assertEqual(self.look(), ())
        self.assertEqual(len(asked), 2)

    def test_time_that_passed(self) -> None:
        """A certificate expires without a change of its file."""
        self.issue("peer", until=NOW + timedelta(seconds=30))
        self.assertFalse(any(each.stops for each in self.look()))
        self.now += timedelta(minutes=1)
        self.assertTrue(any(each.stops for each in self.look()))

    def test_is_said_once(self) -> None:
        """A finding is logged once, and not with each examination."""
        self.issue("peer", "10.0.0.3")
        self.look()
        self.look()
        ((line,)) = [formatEvent(event) for event in self.said]
        self.assertIn("peer.crt names 10.0.0.3 but not 10.0.0.9", line)

    def test_not_valid_yet(self) -> None:
        """So is a certificate that is not valid yet."""
        self.now -= timedelta(days=9)
        self.look()
        said = len(self.said)
        self.now += timedelta(minutes=5)
        self.look()
        self.assertEqual(len(self.said), said)

    def test_tls_that_fails_all_the_same(self) -> None:
        """If TLS fails with good files, a finding names the type of the keys."""
        self.refusal = "Tls handshake failed"
        (found,) = self.look()
        self.assertTrue(found.stops)
        self.assertIn("client.crt was rejected", found.problem)
        self.assertIn(": Tls", found.problem)
        self.issue("peer", "10.0.0.3")
        (found,) = self.look()
        self.assertIn("names 10.0.0.3", found.problem)
        self.issue("peer")
        self.refusal = ""
        self.assertEqual(self.look(), ())
