"""Tests of `e2d.status.node_status`."""

from __future__ import annotations

from datetime import UTC, datetime

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.describing import plan_of
from e2d.cluster.observation import Observation
from e2d.cluster.recovery.steps import RecordRecovery
from e2d.cluster.steps import EndDaemon, Halt, Plan, Wait
from e2d.model import (
    Absent,
    AddressDrift,
    ChildFailed,
    ChildProblem,
    ClusterID,
    Empty,
    HoldsMember,
    Joining,
    Lost,
    MemberID,
    Missing,
    NeverWritten,
    NodeName,
    Pause,
    ProblemKind,
    RecoveryRecord,
    Serving,
    Starting,
    Stopping,
    Unreadable,
)
from e2d.model.codes import Code
from e2d.status.node_status import (
    child_report,
    describe_data,
    facts,
    plan_report,
)
from e2d.status.report import ChildReport
from simulation.contracts.membership import announcement
from simulation.membership import claim
from tests.cluster.builders import step
from tests.cluster.restores import HEALTHY, POLICY, survivor, typed, with_holder
from tests.loop.one_node import FOUNDING

START = datetime(2026, 1, 1, tzinfo=UTC)
SEEN = Observation(
    now=0.0, now_at=START, local_name=NodeName("n1"), child=Absent(), data=Empty()
)
ETCD = ChildReport(
    binary="etcd",
    version="3.5.16",
    client_url="http://10.0.0.1:2379",
    peer_url="http://10.0.0.1:2380",
    starts=2,
)
FAILED = ChildFailed(
    times=3,
    problem=ChildProblem(kind=ProblemKind.EXITED, message="it ended", remedy="look"),
    retry_at=15.0,
    gave_up=False,
)


class DataTests(SynchronousTestCase):
    """The data directory in a line."""

    def test_in_use(self) -> None:
        """What etcd runs on is not looked into."""
        self.assertEqual(describe_data(None), "in use by etcd")

    def test_never_written(self) -> None:
        """Which of the two starts it was."""
        joining = Joining(
            cluster_id=ClusterID(0xC1), member_id=MemberID(0xA1), lineage=None, peers=()
        )
        self.assertIn("bootstrap", describe_data(NeverWritten(start=FOUNDING)))
        self.assertRegex(describe_data(NeverWritten(start=joining)), "join.* a1 .* c1")

    def test_gone(self) -> None:
        """Lost is another thing than not mounted, and both than empty."""
        missing = Missing(
            breadcrumb="/b", name=None, member_id=None, cluster_id=None, since=0.0
        )
        self.assertEqual(describe_data(Empty()), "empty")
        self.assertRegex(describe_data(Lost()), "^lost")
        self.assertRegex(describe_data(Lost(aside="/aside")), "^none.* /aside")
        self.assertRegex(describe_data(missing), "^missing: /b")

    def test_there(self) -> None:
        """Whose it is, or why nobody can tell."""
        holds = HoldsMember(
            member_id=MemberID(0xA1), cluster_id=ClusterID(0xC1), name=None
        )
        self.assertEqual(describe_data(holds), "holds member a1 of cluster c1")
        self.assertEqual(describe_data(Unreadable(reason="torn")), "unreadable: torn")


class ChildTests(SynchronousTestCase):
    """The process."""

    def test_serving(self) -> None:
        """For how long, and whether it was there before us."""
        report = child_report(Serving(pid=7, since=10.0, adopted=True), 12.5, ETCD)
        self.assertEqual(
            (report.state, report.pid, report.for_seconds, report.adopted),
            ("serving", 7, 2.5, True),
        )
        self.assertEqual((report.starts, report.retry_in_seconds), (2, None))

    def test_adopted(self) -> None:
        """An etcd that was found running is not called starting."""
        report = child_report(Starting(pid=7, since=10.0, adopted=True), 12.5, ETCD)
        self.assertEqual(report.state, "not-answering")

    def test_not_answering(self) -> None:
        """The time counts from when e2d noticed, and afterwards is the uptime again."""
        for silent, seconds in ((97.0, 3.0), (None, 90.0)):
            child = Serving(
                pid=7, since=10.0, answering=not silent, silent_since=silent
            )
            self.assertEqual(child_report(child, 100.0, ETCD).for_seconds, seconds)

    def test_words(self) -> None:
        """Each state has one."""
        states = (
            Absent(),
            Starting(pid=7, since=0.0),
            Serving(pid=7, since=0.0, answering=False),
            Stopping(pid=7, since=0.0),
            FAILED,
        )
        self.assertEqual(
            [child_report(each, 0.0, ETCD).state for each in states],
            ["absent", "starting", "not-answering", "stopping", "failed"],
        )

    def test_failed(self) -> None:
        """Why, what to do, and when it is started again."""
        report = child_report(FAILED, 12.0, ETCD)
        self.assertEqual(
            (report.problem, report.remedy, report.failures_in_a_row),
            ("it ended", "look", 3),
        )
        self.assertEqual(report.retry_in_seconds, 3.0)
        self.assertEqual(child_report(FAILED, 20.0, ETCD).retry_in_seconds, 0.0)

    def test_removed(self) -> None:
        """What was removed is not started again."""
        problem = evolve(FAILED.problem, kind=ProblemKind.MEMBER_REMOVED)
        report = child_report(evolve(FAILED, problem=problem), 12.0, ETCD)
        self.assertIsNone(report.retry_in_seconds)

    def test_elsewhere(self) -> None:
        """Where it really is, not where it would be after a restart."""
        moved = AddressDrift(client_url="http://10.0.0.1:4001", peer_url=None)
        report = child_report(
            Starting(pid=7, since=0.0, address_drift=moved), 0.0, ETCD
        )
        self.assertEqual(
            (report.client_url, report.peer_url),
            ("http://10.0.0.1:4001", "http://10.0.0.1:2380"),
        )


class PlanTests(SynchronousTestCase):
    """What the loop wants."""

    def told(
        self, *steps: Wait | Halt | EndDaemon
    ) -> tuple[str, str | None, str | None]:
        """Its kind, code and remedy."""
        report = plan_report(Plan(steps=steps, reason="r", look_again=5.0))
        return (report.kind, report.code, report.remedy)

    def test_kinds(self) -> None:
        """The last step tells what it comes to."""
        wait = Wait(code=Code.STARTING, reason="r")
        halt = Halt(code=Code.LOST, reason="r", remedy="do it")
        self.assertEqual(self.told(), ("content", None, None))
        self.assertEqual(self.told(wait), ("wait", "E2D-W01", None))
        self.assertEqual(self.told(wait, halt), ("halt", "E2D-H03", "do it"))
        self.assertEqual(self.told(wait, EndDaemon(reason="x")), ("acting", None, None))

    def test_cancels_recovery(self) -> None:
        """Only the step that gives up a recovery is marked for the commands."""
        needless = with_holder(HEALTHY, 3, record=typed(survivor()).record)
        cancelling = plan_report(plan_of(step(needless, POLICY), 5.0))
        self.assertIs(cancelling.cancels_recovery, True)
        record = RecoveryRecord()
        other = RecordRecovery(record=record, before=record, what="promising")
        self.assertIs(plan_report(plan_of(other, 5.0)).cancels_recovery, False)


class FactsTests(SynchronousTestCase):
    """An observation, as a decision keeps it."""

    def test_unknown(self) -> None:
        """What is not known is said to be so."""
        self.assertEqual(
            facts(SEEN),
            (
                "etcd's process: absent",
                "data directory: empty",
                "member name: n1",
                "this member: no answer",
                "members: not known without quorum",
            ),
        )

    def test_pause(self) -> None:
        """Until when."""
        seen = evolve(SEEN, pause=Pause(until_at=START, by="uid 0"))
        self.assertEqual(facts(seen)[-1], "paused until 2026-01-01T00:00:00+00:00")

    def test_ring(self) -> None:
        """Who is in it, and of a large one how many more."""
        ring = tuple(
            claim(announcement(f"n{number}"), number, "e2d", 1, 0.0)
            for number in range(1, 19)
        )
        line = facts(evolve(SEEN, gossip=ring))[-1]
        self.assertTrue(line.startswith("gossip ring: n1 alive, n2 alive, "), line)
        self.assertTrue(line.endswith("n16 alive, and 2 more"), line)
