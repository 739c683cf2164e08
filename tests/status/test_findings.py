"""Tests of `e2d.status.findings`: what is not healthy has a code, and is said once."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.api.metrics import ReportCollector
from e2d.cluster.etcd_keys import DrillRecord
from e2d.model.codes import Code
from e2d.status.document import status_of
from e2d.status.findings import findings_of, is_healthy
from e2d.status.report import AgentReport, DrillReport, RecoveryReport, RestartReport
from e2d.status.summary import summary_of
from e2d.status.warnings import coded
from simulation.fake_daemon import FakeDaemon
from tests.api.page.samples import HEALTHY, three, waiting
from tests.api.page.shown import beside
from tests.docs.pages import DOCS

WELL = {"warnings": ()}
FAILS = {"warnings": ("E2D-W38: cannot write",)}


def faults_of(status) -> list[str]:
    """The codes that raise alerts."""
    return sorted({one.code for one in findings_of(status) if one.is_fault})


def faults(report) -> str:
    """The codes of a report, as in ``W38 W90``."""
    return " ".join(faults_of(status_of(report))).replace("E2D-", "")


def changed(part: str, report=HEALTHY, **changes):
    """A report with changes in one of its parts."""
    return evolve(report, **{part: evolve(getattr(report, part), **changes)})


def warned(code: Code, report=HEALTHY):
    """A report with this warning."""
    return evolve(report, warnings=tuple(coded(code, "x")))


class FaultTests(SynchronousTestCase):
    """The codes of a node that runs etcd."""

    def test_every_warning(self) -> None:
        """It is a fault exactly if it spoils the verdict, on whichever node."""
        for code in (code for code in Code if not code.traits.is_plan):
            there = beside(HEALTHY, n2={"warnings": (f"{code.value}: x",)})
            here = beside(warned(code), n2=WELL)
            for status in map(status_of, (here, there)):
                expected = [] if is_healthy(findings_of(status)) else [code.value]
                self.assertEqual(faults_of(status), expected)

    def test_every_plan(self) -> None:
        """Each wait and halt is a fault, ready or not, but for a spare and a pause."""
        no_faults = (Code.NO_SEAT, Code.LEARNER, Code.PAUSED)
        for code in (code for code in Code if code.traits.is_plan):
            expected = [] if code in no_faults else [code.value]
            for report in (waiting(code.value), changed("plan", code=code.value)):
                self.assertEqual(faults_of(status_of(report)), expected)

    def test_without_a_warning(self) -> None:
        """What the status says in its own words has a code too."""
        for report, expected in (
            (three("well", "unanswering"), "W85"),
            (three("well", "unmanaged"), "W85"),
            (changed("cluster", size=5), "W86"),
            (changed("cluster", alarms=None), "W88"),
            (changed("cluster", alarms=(("1", "NOSPACE"),)), "W12"),
            (changed("cluster", alarms=(("1", "CORRUPT"),)), "H11 W89"),
            (changed("cluster", denied="permission denied"), "W11"),
            (changed("child", state="starting"), "W89"),
            (changed("loop", problem="a turn hangs"), "W45 W89"),
            (changed("snapshots", no_promise="a hole"), "W38"),
            (changed("snapshots", users_unknown=True), "W88"),
            (beside(HEALTHY, n2=None), "W88"),
            (evolve(HEALTHY, recovery=RecoveryReport(two_clusters=True)), "H14"),
        ):
            self.assertEqual(faults(report), expected)

    def test_pause(self) -> None:
        """It is no fault, and hides none. Nor does being a spare."""
        paused = changed("cluster", paused_nodes=("n2",))
        self.assertEqual(faults(paused), "")
        self.assertEqual(faults(warned(Code.HOOK, paused)), "W48")
        self.assertEqual(faults(changed("cluster", paused, alarms=None)), "W88")
        self.assertEqual(faults(warned(Code.HOOK, waiting("E2D-W21"))), "W48")

    def test_down_in_pause(self) -> None:
        """A machine may be down for its maintenance, but a lost quorum is a fault."""
        down = changed("plan", beside(HEALTHY, n2=None), code=Code.CHANGING.value)
        self.assertIn("W20", faults(down))
        self.assertNotIn("W20", faults(changed("cluster", down, paused_nodes=("n3",))))
        lost = changed("cluster", waiting("E2D-W05"), paused_nodes=("n3",))
        self.assertEqual(faults(lost), "W05")

    def test_learner(self) -> None:
        """It is a spare unless it has advice on how to become a voter."""
        self.assertEqual(faults(waiting("E2D-W13")), "")
        self.assertEqual(faults(waiting("E2D-W13", remedy="start a voter")), "W13")

    def test_other_learner(self) -> None:
        """Another node's stuck learner is a fault, even if this node is a spare."""
        stuck = {"warnings": ("E2D-W13: this member is a learner",), "ready": False}
        for report in (HEALTHY, waiting("E2D-W13"), waiting("E2D-W21")):
            self.assertEqual(faults(beside(report, n2=stuck)), "W13")

    def test_member_down(self) -> None:
        """The metric names it, so that each member is counted apart."""
        report = three("well", "unanswering")
        _, text = ReportCollector(FakeDaemon(report)).exposition("")
        self.assertIn(
            b'\ne2d_fault{code="E2D-W85",member="n3",urgency="warning"}', text
        )

    def test_other_node_paused(self) -> None:
        """That is no fault, so it has a metric of its own."""
        report = changed("cluster", paused_nodes=("n2",))
        _, text = ReportCollector(FakeDaemon(report)).exposition("")
        self.assertIn(b"\ne2d_paused_nodes 1", text)

    def test_unrestorable(self) -> None:
        """Backups that are written in vain get a code whose title covers that."""
        told = {"warnings": ("E2D-W38: the newest backup cannot be restored: x",)}
        self.assertIn("W90", faults(beside(warned(Code.BACKUP), n2=told, n3=told)))
        title = (DOCS / "runbook/E2D-W90.rst").read_text().splitlines()[0]
        self.assertIn("cannot be restored", title)

    def test_rolling_restart(self) -> None:
        """Waiting for a turn is a fault only once the restart is blocked."""
        waits = changed("plan", code=Code.RESTART_DUE.value)
        names = {"pending": ("n1",), "restarted": (), "skipped": (), "restarting": None}
        for state, expected in (("running", ""), ("blocked", "W26")):
            restart = RestartReport(order=1, by=None, state=state, reason="", **names)
            self.assertEqual(faults(evolve(waits, restart=restart)), expected)

    def test_backups_have_stopped(self) -> None:
        """No node that serves can take over, or the change log is far behind."""
        fails = warned(Code.BACKUP)
        self.assertEqual(faults(beside(fails, n2=FAILS, n3=WELL)), "W38")
        self.assertEqual(faults(beside(fails, n2=FAILS, n3=FAILS)), "W38 W90")
        self.assertIn("W90", faults(beside(fails, n2=FAILS, n3={"ready": False})))
        for seconds, expected in ((60, "W38"), (400, "W38 W90")):
            late = changed("snapshots", late="behind", loss_seconds=seconds)
            self.assertEqual(faults(beside(late, n2=WELL)), expected)

    def test_older_nodes(self) -> None:
        """They take an unknown code for a wait, so they hear of none that is milder."""
        for code in (Code.NO_CLIENT_SERVED, Code.STORE_DROPPED):
            self.assertEqual(summary_of(warned(code)).details, ())

    def test_agent(self) -> None:
        """Only "current" is healthy, with any warning but a failure of the node."""
        agent = evolve(HEALTHY, agent=AgentReport())
        self.assertEqual(faults(warned(Code.SLOW_DISK, agent)), "")
        self.assertEqual(faults(warned(Code.NODE_FAILURE, agent)), "W57")
        self.assertEqual(faults(warned(Code.BACKUPS_VANISHED, agent)), "W58")
        self.assertEqual(faults(changed("snapshots", agent, users_unknown=True)), "W88")
        at_risk = changed("agent", agent, risk="a reason")
        self.assertEqual(faults(at_risk), "W88")  # a newer agent's reason
        drill = DrillReport(record=DrillRecord(generation=1, problem="x"))
        failed = changed("snapshots", at_risk, drill=drill)
        self.assertEqual(faults(warned(Code.DRILL, failed)), "W40")
        self.assertEqual(faults(changed("plan", at_risk, code="E2D-W49")), "W49 W90")

    def test_metric(self) -> None:
        """It has the urgency of the code's row, also if the node is not ready."""
        _, text = ReportCollector(FakeDaemon(waiting("E2D-H01"))).exposition("")
        self.assertIn(b'\ne2d_fault{code="E2D-H01",urgency="critical"} 1', text)
