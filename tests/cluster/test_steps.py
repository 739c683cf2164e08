"""Tests of `e2d.cluster.steps` and `e2d.cluster.describing`."""

from __future__ import annotations

from typing import get_args

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.describing import describe, plan_of
from e2d.cluster.recovery.steps import (
    ClearVolatile,
    InstallRestored,
    RaiseNoSpace,
    RecordRecovery,
    StartJob,
    StopEtcd,
)
from e2d.cluster.restarts.record import RestartRecord
from e2d.cluster.restarts.steps import (
    AbortDefrag,
    DefragSpare,
    ReleaseRestartLock,
    RestartReason,
    StartDefrag,
    StopForRestart,
    WriteRestartRecord,
)
from e2d.cluster.steps import (
    AbandonBootstrap,
    AddMember,
    ClearLeaving,
    EnableAuth,
    EndDaemon,
    FinishSwap,
    ForgetMembers,
    Halt,
    JoinCluster,
    MoveLeader,
    Plan,
    PromoteLearner,
    RecordBootstrap,
    RecordCluster,
    RecordLineage,
    RecordMember,
    RemovalReason,
    RemoveMember,
    RestartMember,
    SetAside,
    StartCluster,
    Step,
    UpdatePeerURL,
    Wait,
)
from e2d.model import (
    Address,
    BootstrapRecord,
    EtcdMember,
    Joining,
    MemberID,
    RecoveryRecord,
    RestoreClaim,
)
from e2d.model.codes import Code
from e2d.model.maintenance import DefragRequest
from tests.cluster.builders import (
    CLUSTER_ID,
    LINEAGE,
    NAME,
    NOON,
    URL,
    acknowledged,
    disk,
    founding,
    member_id,
    member_ids,
    name,
    released,
    started,
    url,
    withdrawn,
)
from tests.cluster.restores import PROPOSAL

TRIO = founding(1, 2, 3)
NOTHING = BootstrapRecord()
ADD = AddMember(
    node_id=disk(3),
    name=name(3),
    peer_url=url(3),
    voter=False,
    expected_members=member_ids(1),
)
RESTARTING = EtcdMember(member_id=MemberID(1), name="n1")
OFFLINE = DefragRequest(offline=True, order=None, rest_seconds=1.0)

LINES: dict[Step, str] = {
    EnableAuth(): "enabling authentication in etcd (etcd.auth.enable)",
    StopForRestart(
        member=RESTARTING,
        pid=7,
        reasons=(RestartReason.ORDERED,),
        record=RestartRecord(),
        expected_members=frozenset(),
        successor=None,
    ): "n1 for a restart: an operator",
    StartDefrag(
        member=RESTARTING,
        pid=7,
        reasons=(RestartReason.FRAGMENTED,),
        record=RestartRecord(),
        expected_members=frozenset(),
        successor=None,
        request=OFFLINE,
        in_use_bytes=1,
    ): "defragmenting n1 offline: much",
    DefragSpare(OFFLINE): "stopping this spare",
    AbortDefrag("n2 is down"): "starting etcd: n2 is down",
    WriteRestartRecord(RestartRecord(), "storing it"): "storing it",
    ReleaseRestartLock(member=RESTARTING, record=RestartRecord()): "lock: n1",
    StartJob(RestoreClaim.of(PROPOSAL)): "recording the restore (generation 2)",
    RecordRecovery(
        record=RecoveryRecord(), before=RecoveryRecord(), what="noting x"
    ): "noting x",
    StopEtcd(because="it was replaced"): "stopping etcd: it was replaced",
    InstallRestored(PROPOSAL): "generation 2 begins at revision 1000000007",
    ClearVolatile(PROPOSAL, NOON): "/_e2d/",
    RaiseNoSpace(member_id(1)): "raising the alarm NOSPACE: the restored data fills"
    " etcd's quota",
    RecordBootstrap(record=acknowledged(TRIO), before=NOTHING): (
        "n1, n2, n3, as proposed by n1"
    ),
    RecordBootstrap(
        record=acknowledged(TRIO),
        before=NOTHING,
        unreached_seeds=(Address("10.0.0.7", 7980), Address("10.0.0.8", 7980)),
    ): ("10.0.0.7:7980, 10.0.0.8:7980"),
    RecordBootstrap(record=withdrawn(TRIO), before=acknowledged(TRIO)): (
        "withdrawing from the"
    ),
    RecordBootstrap(record=released(TRIO), before=withdrawn(TRIO)): (
        "take part in another"
    ),
    StartCluster(name=NAME, peer_url=URL, record=started(TRIO)): (
        "new cluster of n1, n2, n3"
    ),
    JoinCluster(
        name=NAME,
        joining=Joining(
            cluster_id=CLUSTER_ID, member_id=member_id(4), lineage=LINEAGE, peers=()
        ),
    ): "joining cluster c1 as n1 (member a4)",
    AbandonBootstrap(proposal_id="f00d"): "f00d",
    SetAside(member_id=member_id(1)): "removed member a1",
    EndDaemon(reason="it was removed"): "stopping e2d: it was removed",
    RestartMember(
        name=NAME, member_id=member_id(1)
    ): "starting n1 on its data (member a1)",
    FinishSwap(): "swap",
    RecordMember(member_id=member_id(1)): "belongs to member a1",
    RecordCluster(lineage=LINEAGE, size=3, configured=3, before=None): ("size is 3"),
    RecordLineage(lineage=LINEAGE): (LINEAGE),
    ClearLeaving(member_id=member_id(1)): "a1 is back",
    ForgetMembers(member_ids=member_ids(5, 4)): ("a4, a5"),
    MoveLeader(target=member_id(2)): "leadership to member a2",
    ADD: "adding n3 at http://10.0.0.3:2380 as a learner",
    evolve(ADD, voter=True): "adding n3 at http://10.0.0.3:2380 as a voter",
    PromoteLearner(member_id=member_id(3), expected_members=member_ids(3)): (
        "promoting learner a3: it has caught up"
    ),
    RemoveMember(
        member_id=member_id(3),
        reason=RemovalReason.DEAD,
        evidence="nobody hears it",
        expected_members=member_ids(3),
    ): "removing member a3 (dead): nobody hears it",
    UpdatePeerURL(
        member_id=member_id(1), peer_url=URL, expected_members=member_ids(1)
    ): "a1 to http://10.0.0.1:2380",
    Wait(code=Code.STARTING, reason="it starts"): "waiting (E2D-W01): it starts",
    Halt(code=Code.LOST, reason="it is gone", remedy="put it back"): (
        "halted (E2D-H03): it is gone"
    ),
}


class DescribeTests(SynchronousTestCase):
    """`describe`."""

    def test_lines(self) -> None:
        """For logs and people."""
        for step, line in LINES.items():
            self.assertIn(line, describe(step))

    def test_not_an_order(self) -> None:
        """A line says what e2d is doing, so that nobody takes it for advice."""
        for step in LINES:
            self.assertRegex(describe(step), r"^([a-z]+ing|halted) ")

    def test_each_kind(self) -> None:
        """None is left out above."""
        self.assertEqual({type(step) for step in LINES}, set(get_args(Step)))


class PlanOfTests(SynchronousTestCase):
    """`plan_of`."""

    def test_a_step(self) -> None:
        """Its line is the reason."""
        self.assertEqual(
            plan_of(FinishSwap(), 2.0),
            Plan(
                steps=(FinishSwap(),),
                reason=describe(FinishSwap()),
                look_again=2.0,
            ),
        )

    def test_a_reason(self) -> None:
        """A wait has one of its own."""
        waits = Wait(code=Code.STARTING, reason="it starts")
        self.assertEqual(plan_of(waits, 2.0).reason, "it starts")


class PauseTests(SynchronousTestCase):
    """`Plan.pause`."""

    def test_nothing_due(self) -> None:
        """The next look comes after the usual time."""
        plan = Plan(steps=(), reason="all is well", look_again=5.0)
        self.assertEqual(plan.pause(2.0), 5.0)

    def test_ends_when_it_is_due(self) -> None:
        """Looks are spread so that one ends just then, however long they take."""
        for due, look_seconds in ((14.9, 0.1), (14.9, 2.0), (3.5, 2.0), (0.4, 0.1)):
            left = due
            while left > 0:
                plan = Plan(steps=(), reason="", look_again=1.0, due=left)
                pause = plan.pause(look_seconds)
                self.assertLessEqual(pause, max(1.0, look_seconds) + 0.001)
                left -= pause + look_seconds
            self.assertAlmostEqual(left, -0.1)

    def test_too_late(self) -> None:
        """A look that would end later begins at once."""
        plan = Plan(steps=(), reason="", look_again=1.0, due=0.5)
        self.assertEqual(plan.pause(2.0), 0.0)
