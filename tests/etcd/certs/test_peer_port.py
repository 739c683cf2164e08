"""When the peer port is restricted, and when etcd is restarted to open it."""

from __future__ import annotations

import shutil
from pathlib import Path

from attrs import evolve

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.conditions import NoQuorum
from e2d.cluster.situation import Situation
from e2d.cluster.trust.reloading import reload_without_lock, wants_open_port
from e2d.etcd.certs.peer_port import PeerPort
from e2d.etcd.data.record_store import RecordStore
from e2d.etcd.process.command_line import (
    EtcdSettings,
    PeerAccess,
    etcd_arguments,
    peer_access_in,
)
from e2d.model import EtcdStart, EtcdVersion, InitialState, NodeName
from e2d.model.trust import CAFile, TrustReport
from e2d.support.loop_state import LoopState
from tests.cluster.builders import SERVING, THREE, cluster, holder, says, with_node
from tests.etcd.certs.test_ca_directory import NOW, RELEASED, make_files
from tests.etcd.on_disk import at_once

NAMED = TrustReport(named=True)
FOREIGN = TrustReport(named=False)
OLDER = TrustReport.from_values([None, None, None, True, None])
FILE = CAFile(report=NAMED, trusted={}, started_with={}, requires_name=True)
RESTART = EtcdStart(
    name=NodeName("n1"), peers=(), token="", state=InitialState.EXISTING
)
JOIN = evolve(RESTART, peers=((NodeName("n3"), "https://elsewhere:2380"),))


def seeing(*reports: TrustReport | None, **changes) -> Situation:
    """A cluster of three, with the reports of the second node and the third."""
    seen = evolve(cluster(), **{"ca_file": FILE, **changes})
    for number, report in enumerate(reports, 2):
        seen = with_node(seen, holder(number), evolve(says(), trust=report))
    return Situation(seen, THREE)


class PeerPortTests(SynchronousTestCase):
    """A node with e2d's certificates."""

    def setUp(self) -> None:
        """It has no record."""
        self.root = Path(self.mktemp()).absolute()
        self.record = self.root / "peer-port.json"
        self.files = make_files(self.root)

    def boot(self, situation: Situation) -> PeerPort:
        """Start e2d, and let it see something."""
        clock = Clock()
        loop = LoopState(clock, lambda: NOW)
        records = RecordStore(str(self.root), at_once)
        port = PeerPort(
            clock=clock,
            files=self.files,
            records=records,
            run_in_pool=at_once,
            loop=loop,
        )
        port.startService()
        self.addCleanup(port.stopService)
        clock.advance(0)
        loop.publish(situation)
        port.observe(situation)
        clock.advance(3)
        return port

    def restricts(self, start: EtcdStart, *reports: TrustReport) -> bool:
        """Whether the first start after a boot does."""
        port = self.boot(seeing(*reports, members=None))
        return self.successResultOf(port.may_restrict(start))

    def test_remembered(self) -> None:
        """Silence changes nothing, in either direction."""
        self.assertFalse(self.restricts(RESTART))
        self.boot(seeing(NAMED, NAMED))
        self.assertTrue(self.restricts(RESTART))
        self.boot(seeing(NAMED, FOREIGN))
        self.boot(seeing(NAMED))
        self.assertFalse(self.restricts(RESTART))

    def test_reasons(self) -> None:
        """The warning names the cause, and advises a restart only if that helps."""
        for words, third in {
            "n3 is not named": FOREIGN,
            "n3 is too old": OLDER,
            "no e2d has reported": None,
            "restart --rolling": NAMED,
        }.items():
            (warning,) = self.boot(seeing(NAMED, third)).warnings(PeerAccess.OPEN)
            self.assertIn(words, str(warning))
            self.assertEqual(warning.remedy is not None, third is NAMED)

    def test_joining(self) -> None:
        """A new member believes the cluster, and not its record of an earlier one."""
        knows = TrustReport.from_values(evolve(NAMED, all_named=True).values())
        assert knows is not None
        self.assertTrue(self.restricts(JOIN, knows))
        self.assertFalse(self.restricts(JOIN, NAMED))
        self.assertFalse(self.restricts(JOIN, knows, FOREIGN))

    def test_released(self) -> None:
        """The first format of the record is read, but the node's own name counts."""
        shutil.copy(RELEASED.with_name("peer-port-1.json"), self.record)
        self.assertTrue(self.restricts(RESTART))
        shutil.copy(self.root / "client.crt", self.root / "peer.crt")
        self.assertFalse(self.restricts(RESTART))

    def test_unusable_record(self) -> None:
        """A record that can be neither read nor written prevents no start."""
        self.record.mkdir()
        self.assertFalse(self.restricts(RESTART))
        self.assertTrue(self.restricts(evolve(RESTART, quarantined=True)))

    def test_half_written_certificate(self) -> None:
        """It does not open the ports of the cluster."""
        (self.root / "peer.crt").write_text("-----BEGIN CERTIFICATE-----\n")
        self.assertTrue(self.files.has_peer_name())

    def test_operators_flags(self) -> None:
        """They replace e2d's flag. An empty one would make etcd refuse all peers."""
        settings = EtcdSettings.from_configuration(self.files.configuration, "/data")
        for (flag, value), access in {
            ("cn", ""): PeerAccess.OPEN_BY_OPERATOR,
            ("cn", "etcd-peer"): PeerAccess.RESTRICTED_BY_OPERATOR,
            ("hostname", "peers"): PeerAccess.RESTRICTED_BY_OPERATOR,
        }.items():
            extra = ((f"peer-cert-allowed-{flag}", value),)
            options = evolve(settings.options, extra_args=extra)
            given = evolve(settings, options=options, restricts_peers=True)
            command = etcd_arguments(given, RESTART, EtcdVersion(3, 5, 16))
            self.assertEqual(str(command).count("peer-cert-allowed"), bool(value))
            self.assertIs(peer_access_in(command, given), access)


class OpeningTests(SynchronousTestCase):
    """An etcd that runs restricted."""

    def test_in_turn(self) -> None:
        """It restarts for another name, but not for silence or a downgraded member."""
        self.assertTrue(wants_open_port(seeing(FOREIGN)))
        self.assertIsNone(reload_without_lock(seeing(FOREIGN)))
        self.assertFalse(wants_open_port(seeing(OLDER, None)))

    def test_at_once(self) -> None:
        """Without a quorum, and in quarantine, there is no turn to wait for."""
        since = {NoQuorum(): cluster().now - 10}
        self.assertTrue(reload_without_lock(seeing(FOREIGN, members=None, since=since)))
        child = evolve(SERVING, quarantined=True)
        self.assertTrue(reload_without_lock(seeing(FOREIGN, child=child)))

    def test_broken_ca_file(self) -> None:
        """It keeps running if it would not come back."""
        file = evolve(FILE, report=evolve(NAMED, loaded=False), defect="unreadable")
        self.assertFalse(wants_open_port(seeing(FOREIGN, ca_file=file)))
