"""When the peer port is restricted, and when etcd is restarted to open it."""

from __future__ import annotations

import shutil
from pathlib import Path

from attrs import evolve

from twisted.internet.defer import succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.conditions import NoQuorum
from e2d.cluster.restarts.rules import _needed_for_quorum
from e2d.cluster.situation import Situation
from e2d.cluster.trust.reloading import (
    reload_warnings,
    reload_without_lock,
    wants_open_port,
)
from e2d.etcd.certs.peer_port import PeerPort
from e2d.etcd.certs.rotator import CARotator
from e2d.etcd.data.record_store import RecordStore
from e2d.etcd.process.command_line import (
    EtcdSettings,
    PeerAccess,
    etcd_arguments,
    peer_access_in,
)
from e2d.etcd.scratch.server import _arguments
from e2d.model import Address, EtcdStart, EtcdVersion, InitialState, NodeName
from e2d.model.trust import CAFile, TrustReport
from e2d.support.loop_state import LoopState
from tests.cluster.builders import (
    SERVING,
    THREE,
    cluster,
    holder,
    member_id,
    membership,
    says,
    status,
    with_node,
)
from tests.etcd.certs.samples import NOW, RELEASED, make_files
from tests.etcd.on_disk import at_once

NAMED = TrustReport(named=True)
FOREIGN = TrustReport(named=False)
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
            "no e2d has reported": None,
            "restart --rolling": NAMED,
        }.items():
            (warning,) = self.boot(seeing(NAMED, third)).warnings(PeerAccess.OPEN)
            self.assertIn(words, str(warning))
            self.assertEqual(warning.remedy is not None, third is NAMED)

    def test_unknown_flags(self) -> None:
        """An etcd that was adopted without its record may have an open port."""
        port = self.boot(seeing(NAMED, NAMED))
        (warning,) = port.warnings(None, evolve(SERVING, adopted=True))
        self.assertIn("cannot check", warning.text)
        self.assertEqual(list(port.warnings(None)), [])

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

    def test_emptied_flag(self) -> None:
        """An etcd that was restricted before the flag was emptied can be opened."""
        access = peer_access_in(["--peer-cert-allowed-cn=etcd-peer"], self.emptied())
        self.assertIs(access, PeerAccess.RESTRICTED)

    def test_temporary_etcd(self) -> None:
        """It has no peers, and gets no name for them."""
        command = _arguments(
            self.emptied(), EtcdVersion(3, 5, 16), "/data", Address("127.0.0.1", 0)
        )
        self.assertNotIn("peer-cert-allowed", str(command))

    def emptied(self) -> EtcdSettings:
        """Settings that keep the port open."""
        settings = EtcdSettings.from_configuration(self.files.configuration, "/data")
        extra = (("peer-cert-allowed-cn", ""),)
        return evolve(settings, options=evolve(settings.options, extra_args=extra))

    def test_quarantined(self) -> None:
        """Such a start does not forget a member with another name."""
        self.boot(seeing(NAMED, FOREIGN))
        self.assertFalse(self.restricts(evolve(RESTART, quarantined=True)))
        self.assertFalse(self.restricts(RESTART))

    def test_could_not_start_again(self) -> None:
        """Etcd is stopped only after its certificates were found to work."""
        clock = Clock()
        loop = LoopState(clock, lambda: NOW)
        rotator = CARotator(
            clock=clock,
            files=self.files,
            run_in_pool=at_once,
            utc_now=lambda: NOW,
            loop=loop,
            child=lambda: SERVING,
            started_with=self.files.trusted,
            accept_keys=lambda _: succeed(None),
            use_key=lambda: succeed(None),
        )
        rotator.startService()
        self.addCleanup(rotator.stopService)

        def look() -> Situation:
            clock.advance(3)
            file = rotator.ca_file()
            assert file is not None
            loop.publish(seeing(FOREIGN))
            return seeing(FOREIGN, ca_file=evolve(file, requires_name=True))

        self.assertFalse(wants_open_port(look()))
        self.assertTrue(wants_open_port(look()))
        shutil.copy(self.root / "client.key", self.root / "peer.key")
        self.assertFalse(wants_open_port(look()))
        self.assertRegex(reload_warnings(look())[0], r"refuse n2.*peer\.key")


class OpeningTests(SynchronousTestCase):
    """An etcd that runs restricted."""

    def test_in_turn(self) -> None:
        """It restarts for another name, but not for silence."""
        self.assertTrue(wants_open_port(seeing(FOREIGN)))
        self.assertIsNone(reload_without_lock(seeing(FOREIGN)))
        self.assertFalse(wants_open_port(seeing(NAMED, None)))

    def test_quorum(self) -> None:
        """It gives up the quorum only for a voter that the port keeps out now."""

        def waits(report: TrustReport | None) -> bool:
            answers = {member_id(2): status(2), member_id(3): None}
            seen = membership(seeing(NAMED, report, answers=answers).observation)
            return _needed_for_quorum(seen.voters[0], seen) is not None

        self.assertTrue(waits(FOREIGN))  # only after a rotation
        sent = evolve(FOREIGN, uses_other_name=True).values()
        self.assertFalse(waits(TrustReport.from_values(sent)))

    def test_seen_from_another_node(self) -> None:
        """That node cannot know whether the port is restricted, and says so."""

        def reason(report: TrustReport) -> str:
            answers = {member_id(2): status(2), member_id(3): None}
            seen = membership(seeing(NAMED, report, answers=answers).observation)
            return _needed_for_quorum(seen.voters[1], seen)

        self.assertIn("peer port", reason(evolve(FOREIGN, uses_other_name=True)))
        self.assertNotIn("peer port", reason(NAMED))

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
