"""Tests of `e2d.status.findings`: what is not healthy has a code, and is said once."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.api.metrics import ReportCollector
from e2d.cluster.etcd_keys import DrillReason, DrillRecord
from e2d.model.codes import Code
from e2d.model.summary import STORE_MAY_BE_MOVING, NodeSummary, NodeWarning
from e2d.status.document import Status, status_of
from e2d.status.findings import findings_of, is_healthy, listed
from e2d.status.headline import headline
from e2d.status.json_form import from_json
from e2d.status.report import AgentReport, DrillReport, RecoveryReport, RestartReport
from e2d.status.summary import summary_of
from e2d.status.warnings import StatusWarning, coded
from simulation.fake_daemon import FakeDaemon
from tests.api.page.samples import HEALTHY, three, waiting
from tests.api.page.shown import beside
from tests.docs.pages import DOCS
from tests.status.samples import sent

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
        drill = DrillReport(
            record=DrillRecord(generation=1, store_problem=DrillReason("x"))
        )
        failed = changed("snapshots", at_risk, drill=drill)
        self.assertEqual(faults(warned(Code.DRILL, failed)), "W40")
        self.assertEqual(faults(changed("plan", at_risk, code="E2D-W49")), "W49 W90")

    def test_metric(self) -> None:
        """It has the urgency of the code's row, also if the node is not ready."""
        _, text = ReportCollector(FakeDaemon(waiting("E2D-H01"))).exposition("")
        self.assertIn(b'\ne2d_fault{code="E2D-H01",urgency="critical"} 1', text)


class ListTests(SynchronousTestCase):
    """The order of the findings, and their causes."""

    down = three("well", "silent")

    def test_nothing_unrelated(self) -> None:
        """On every node the member leads, before its removal and another warning."""
        follower = warned(Code.HOOK, self.down)
        leader = changed("plan", follower, kind="wait", code=Code.CHANGING.value)
        for report, rest in ((follower, []), (leader, ["E2D-W20"])):
            status = status_of(report)
            codes = [one.code for one in findings_of(status)]
            self.assertEqual(codes, ["E2D-W85", *rest, "E2D-W48"])
            self.assertEqual(
                headline(status),
                "serving: degraded; n3 does not answer; 2 of 3 voters up; no backups",
            )

    def test_error_before_guess(self) -> None:
        """A member's error leads, even if no client is served."""
        found = findings_of(status_of(warned(Code.NO_CLIENT_SERVED, self.down)))
        self.assertEqual([one.code for one in listed(found)], ["E2D-W85", "E2D-W87"])

    def test_cause(self) -> None:
        """Its remedy replaces that of its effect, and only the cause is listed."""
        halt = "E2D-H01: no memory. What to do: free some"
        found = findings_of(status_of(beside(self.down, n3={"warnings": (halt,)})))
        effect, cause = found
        self.assertEqual((effect.code, effect.cause), ("E2D-W85", cause))
        self.assertEqual((effect.remedy, effect.advice), (None, "on n3: free some"))
        self.assertEqual(listed(found), [cause])

    def test_cause_on_another_node(self) -> None:
        """The trouble of n2 does not explain why n3 is down."""
        halt = "E2D-H01: no memory. What to do: free some"
        found = findings_of(status_of(beside(self.down, n2={"warnings": (halt,)})))
        self.assertEqual([one.cause for one in found], [None, None])

    def test_reason_comes_first(self) -> None:
        """A node that is not ready says why, even if another node has halted."""
        halt = {"warnings": ("E2D-H01: x. What to do: y",)}
        first, _ = findings_of(status_of(beside(waiting("E2D-W05"), n2=halt)))
        self.assertEqual((first.code, first.is_plan), ("E2D-W05", True))

    def test_same_wait_elsewhere(self) -> None:
        """It does not take the place of this node's own."""
        report = waiting("E2D-W05")
        same = {"warnings": (f"E2D-W05: {report.plan.reason}. What to do: y",)}
        (only,) = findings_of(status_of(beside(report, n2=same)))
        self.assertEqual((only.nodes, only.is_plan), (("n1",), True))

    def test_equal_warnings(self) -> None:
        """They are one finding, which names the nodes."""
        (only,) = findings_of(status_of(beside(HEALTHY, n3=FAILS, n2=FAILS)))
        self.assertEqual(only.text, "on n2, n3: cannot write")

    def test_full_database(self) -> None:
        """The alarm leads. Another node's words about it end when the alarm does."""
        told = {"warnings": ("E2D-W12: n1 is repaired first",)}
        self.assertEqual(findings_of(status_of(beside(HEALTHY, n2=told))), [])
        full = changed("cluster", alarms=(("1", "NOSPACE"),))
        own, other = findings_of(status_of(beside(full, n2=told)))
        self.assertEqual((own.is_relayed, other.is_relayed), (False, True))
        unknown = changed("cluster", alarms=None)
        self.assertIn("W12", faults(beside(unknown, n2=told)))

    def test_agent_without_etcd(self) -> None:
        """That explains why it removes and merges nothing."""
        agent = evolve(warned(Code.RETENTION), agent=AgentReport(risk="x"))
        report = changed("plan", agent, code=Code.AGENT_WAITS.value)
        (only,) = listed(findings_of(status_of(report)))
        self.assertEqual((only.code, faults(report)), ("E2D-W49", "W39 W49 W90"))

    def test_agents_own_risk(self) -> None:
        """It leads, whatever the agent says of other agents."""
        report = changed("snapshots", failure="cannot write; mount it")
        warnings = (
            StatusWarning(Code.BACKUP, "the agent b cannot write backups"),
            StatusWarning(Code.BACKUP, "cannot write", remedy="mount it"),
        )
        report = evolve(report, agent=AgentReport(risk="x"), warnings=warnings)
        first, _other = listed(findings_of(status_of(report)))
        self.assertEqual((first.text, first.remedy), ("cannot write", "mount it"))


class FactTests(SynchronousTestCase):
    """Fields decide. The sentences of version 1.6 are read where they arrive."""

    def test_drill_in_gossip(self) -> None:
        """The fields arrive, whatever the words are."""
        warning = NodeWarning("E2D-W40", "new words", drill="failed", is_quoted=True)
        values = NodeSummary(ready=True, details=(warning,)).values()
        self.assertEqual(NodeSummary.from_values(values).details, (warning,))

    def test_drill_of_1_6(self) -> None:
        """Its gossip ends before these fields."""
        for text, expected in (
            ('a restore drill failed: the key /.e2d/drill says "x"', ("failed", True)),
            ("restore drills are skipped: no room", ("skipped", False)),
        ):
            fields = ["E2D-W40", len(text), len(text) + 9, None, False]
            values = [True, [f"E2D-W40: {text}"], [], None, [fields]]
            (warning,) = NodeSummary.from_values(values).details
            self.assertEqual((warning.drill, warning.is_quoted), expected)

    def test_store_may_be_moving(self) -> None:
        """That is no fault, in any words or in those of version 1.6."""
        moving = changed("snapshots", no_promise="new words", store_may_be_moving=True)
        self.assertEqual(faults(moving), "")
        for words, expected in ((STORE_MAY_BE_MOVING, []), ("a hole", ["E2D-W38"])):
            document = sent(changed("snapshots", no_promise=words))
            del document["snapshots"]["store_may_be_moving"]
            self.assertEqual(faults_of(from_json(Status, document)), expected)
