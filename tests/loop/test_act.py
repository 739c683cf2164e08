"""Tests of `e2d.loop.act`: each step checks first what it was decided from."""

from __future__ import annotations

from attrs import evolve

from twisted.internet.defer import Deferred

from e2d.cluster.etcd_keys import leaving_key
from e2d.cluster.steps import (
    AbandonBootstrap,
    ClearLeaving,
    EndDaemon,
    ForgetMembers,
    Halt,
    JoinCluster,
    MoveLeader,
    Plan,
    RecordBootstrap,
    RecordMember,
    RestartMember,
    Rollback,
    SetAside,
    StartCluster,
    Step,
    Wait,
)
from e2d.interfaces import EtcdUnavailable
from e2d.loop.act import (
    DONE,
    NOTHING_TO_DO,
    START_INTERVAL_SECONDS,
    StepFailed,
    StepRunner,
)
from e2d.model import (
    Absent,
    BootstrapPhase,
    BootstrapRecord,
    ClusterID,
    EtcdStart,
    HoldsMember,
    InitialMember,
    InitialState,
    Joining,
    LogPosition,
    MemberID,
    NeverWritten,
    NodeID,
    NodeName,
    SeenPosition,
)
from e2d.model.codes import Code
from simulation.etcd.data_directory import (
    FakeDataDirectory,
    FakeDisk,
    FakeMount,
)
from simulation.etcd.server import FakeEtcdServer
from tests.loop.members import MembersCase
from tests.loop.one_node import FOUNDING, FRESH, URL, NodeCase

BOUND = BootstrapRecord(proposal=FOUNDING, phase=BootstrapPhase.ACKNOWLEDGED)
STARTED = BootstrapRecord(proposal=FOUNDING, phase=BootstrapPhase.STARTED)
OTHER = evolve(FOUNDING, proposal_id="cd" * 16)
THREE = evolve(
    FOUNDING,
    required_size=3,
    members=(
        *FOUNDING.members,
        InitialMember(
            node_id=NodeID("0000000000000bbb"),
            name=NodeName("n2"),
            peer_url="http://n2:2380",
        ),
        InitialMember(
            node_id=NodeID("0000000000000ccc"),
            name=NodeName("n3"),
            peer_url="http://n3:2380",
        ),
    ),
)
LAST = LogPosition(term=2, index=500)
SET_BACK = Rollback(
    witness=NodeName("n2"),
    seen=SeenPosition(
        cluster_id=ClusterID(0xC1), member_id=MemberID(0xA1), term=2, index=1000
    ),
    last_entry=LAST,
)
JOINING = Joining(
    cluster_id=ClusterID(0xC1),
    member_id=MemberID(0xA4),
    lineage="00112233445566aa",
    peers=((NodeName("n1"), "http://n1:2380"), (NodeName("?"), URL)),
)


class StepsCase(NodeCase):
    """A step runner with a fake disk and a fake process."""

    def setUp(self) -> None:
        """Nothing was done so far."""
        super().setUp()
        self.one = self.node()
        self.disk, self.server = self.one.disk, self.one.server

    def perform(self, *steps: Step) -> Deferred[str]:
        """Try them."""
        plan = Plan(steps=steps, reason="", look_again=5.0)
        return Deferred.fromCoroutine(self.one.step_runner.perform(plan))

    def done(self, *steps: Step) -> str:
        """They succeed."""
        return self.successResultOf(self.perform(*steps))

    def refused(self, *steps: Step) -> str:
        """Why one of them is not done."""
        return str(self.failureResultOf(self.perform(*steps), StepFailed).value)


class PlanTests(StepsCase):
    """A plan as a whole."""

    def test_nothing(self) -> None:
        """To wait is to do nothing, and so is to be told what a person must do."""
        self.assertEqual(self.done(), NOTHING_TO_DO)
        wait = Wait(code=Code.STARTING, reason="")
        halt = Halt(code=Code.LOST, reason="", remedy="")
        self.assertEqual(self.done(wait, halt), NOTHING_TO_DO)
        self.assertIsInstance(self.server.state(), Absent)

    def test_in_order(self) -> None:
        """The first that fails is the last that was tried."""
        bind = RecordBootstrap(record=BOUND, before=BootstrapRecord())
        again = RecordBootstrap(record=BootstrapRecord(), before=BootstrapRecord())
        free = RecordBootstrap(record=BootstrapRecord(), before=BOUND)
        self.assertIn("bootstrap changed", self.refused(bind, again, free))
        self.assertEqual(self.disk.agreement, BOUND)

    def test_what_failed(self) -> None:
        """It is told which one, and the refusal of the disk word by word."""
        self.disk.full = "/d: disk full; free it"
        failed = self.failureResultOf(
            self.perform(RecordBootstrap(record=BOUND, before=BootstrapRecord())),
            StepFailed,
        )
        self.assertEqual(
            str(failed.value),
            "failed while agreeing to bootstrap a cluster of fresh, as proposed by"
            " fresh: /d: disk full; free it",
        )

    def test_end(self) -> None:
        """The daemon is told to end, and why."""
        self.assertEqual(self.done(EndDaemon(reason="it was removed")), NOTHING_TO_DO)
        self.assertEqual(self.one.ended, ["it was removed"])


class AgreeTests(StepsCase):
    """What a node is bound to."""

    def test_recorded(self) -> None:
        """It is on disk."""
        self.assertEqual(
            self.done(RecordBootstrap(record=BOUND, before=BootstrapRecord())), DONE
        )
        self.assertEqual(self.disk.agreement, BOUND)

    def test_name(self) -> None:
        """Under the name that the founding has for it, should it be started anew."""
        self.done(RecordBootstrap(record=BOUND, before=BootstrapRecord()))
        self.assertEqual(self.disk.name, FRESH)

    def test_another_record(self) -> None:
        """Not after any other record than the one that it follows."""
        self.disk.agreement = BootstrapRecord(withdrawn=("f",))
        why = self.refused(RecordBootstrap(record=BOUND, before=BootstrapRecord()))
        self.assertIn("bootstrap changed", why)
        self.assertEqual(self.disk.agreement, BootstrapRecord(withdrawn=("f",)))


class StartClusterTests(StepsCase):
    """The first exec of a founder."""

    def start(self, agreement: BootstrapRecord, name: str = FRESH) -> StartCluster:
        """The step."""
        return StartCluster(name=NodeName(name), peer_url=URL, record=agreement)

    def test_on_record_before(self) -> None:
        """From the exec on, an empty disk is a lost one."""
        three = BootstrapRecord(proposal=THREE, phase=BootstrapPhase.STARTED)
        self.done(self.start(three))
        self.assertEqual(self.one.agreement_before_exec, three)
        self.assertEqual(
            self.server.started,
            [
                EtcdStart(
                    name=FRESH,
                    peers=THREE.peers,
                    token=THREE.proposal_id,
                    state=InitialState.NEW,
                )
            ],
        )
        self.assertEqual(self.disk.name, FRESH)

    def test_in_turn(self) -> None:
        """Etcds of a new cluster that start at once would wait for each other."""
        founding = evolve(THREE, proposer=THREE.members[2].node_id)
        three = BootstrapRecord(proposal=founding, phase=BootstrapPhase.STARTED)
        done = self.perform(self.start(three))
        self.assertEqual(self.server.started, [])
        self.one.clock.advance(START_INTERVAL_SECONDS)
        self.assertEqual(self.successResultOf(done), DONE)
        self.assertEqual(len(self.server.started), 1)

    def test_not_recorded(self) -> None:
        """What cannot be put on record is not started."""
        self.disk.full = "/d: disk full"
        self.assertIn("disk full", self.refused(self.start(STARTED)))
        self.assertEqual(self.server.started, [])

    def test_again(self) -> None:
        """What was started and never wrote is started once more, as it was."""
        self.disk.agreement = STARTED
        self.disk.pending_start = FOUNDING
        self.done(self.start(STARTED))
        self.assertEqual(self.server.started[0].peers, FOUNDING.peers)

    def test_another_was_started(self) -> None:
        """Never for another founding than the one that was."""
        self.disk.agreement = STARTED
        self.disk.pending_start = FOUNDING
        other = BootstrapRecord(proposal=OTHER, phase=BootstrapPhase.STARTED)
        self.assertIn("directory changed", self.refused(self.start(other)))
        self.assertEqual(self.server.started, [])

    def test_data(self) -> None:
        """Nothing is founded over what somebody put there since."""
        self.disk.write(self.one.holds)
        self.assertIn("directory changed", self.refused(self.start(STARTED)))
        self.assertEqual(self.server.started, [])
        self.assertEqual(self.disk.agreement, BootstrapRecord())

    def test_renamed_alone(self) -> None:
        """One that nobody knew of yet may be given another name."""
        self.disk.agreement = STARTED
        self.disk.pending_start = FOUNDING
        self.done(self.start(STARTED, "renamed"))
        self.assertEqual(self.server.started[0].peers, (("renamed", URL),))

    def test_renamed_among_others(self) -> None:
        """Where others agreed on it, what they agreed on stays."""
        three = BootstrapRecord(proposal=THREE, phase=BootstrapPhase.STARTED)
        self.disk.agreement = three
        self.disk.pending_start = THREE
        self.done(self.start(three, "renamed"))
        self.assertEqual(self.server.started[0].peers, THREE.peers)


class JoinClusterTests(StepsCase):
    """The first exec of who takes a seat."""

    def setUp(self) -> None:
        """Note what was on disk before the exec."""
        super().setUp()
        self.before: list[object] = []
        self.server.on_start = lambda _: self.before.append(self.disk.state(None))
        self.join = JoinCluster(name=FRESH, joining=JOINING)

    def test_on_record_before(self) -> None:
        """The seat is on disk first, and etcd may not found with it."""
        self.done(self.join)
        self.assertEqual(self.before, [NeverWritten(start=JOINING)])
        (start,) = self.server.started
        self.assertIs(start.state, InitialState.EXISTING)
        self.assertEqual(start.name, FRESH)

    def test_own_name(self) -> None:
        """The others do not know it: the node itself does."""
        self.done(self.join)
        self.assertEqual(
            self.server.started[0].peers, (("n1", "http://n1:2380"), (FRESH, URL))
        )

    def test_data(self) -> None:
        """A disk with data takes no seat."""
        self.disk.write(self.one.holds)
        self.refused(self.join)
        self.assertEqual(self.server.started, [])
        self.assertEqual(self.disk.state(None), self.one.holds)

    def test_taken_before(self) -> None:
        """Nor does one that had this seat and lost its data."""
        self.done(self.join)
        self.server.fail()
        self.disk.lose_member()
        self.refused(self.join)
        self.assertEqual(len(self.server.started), 1)


class MemberTests(StepsCase):
    """What is done with data."""

    def start(self, member_id: MemberID) -> RestartMember:
        """The step."""
        return RestartMember(name=FRESH, member_id=member_id)

    def test_restart_another(self) -> None:
        """Whose data is there is looked at again: a disk may have been changed."""
        self.disk.write(self.one.holds)
        self.assertIn("directory changed", self.refused(self.start(MemberID(1))))
        self.assertEqual(self.server.started, [])

    def test_restart(self) -> None:
        """On its data, and never as new."""
        self.disk.write(self.one.holds)
        self.done(self.start(self.one.holds.member_id))
        (start,) = self.server.started
        self.assertIs(start.state, InitialState.EXISTING)

    def test_set_aside(self) -> None:
        """Etcd is ended first; nothing is deleted."""
        self.disk.write(self.one.holds)
        self.done(self.start(self.one.holds.member_id))
        self.done(SetAside(member_id=self.one.holds.member_id))
        self.assertEqual(self.server.stops, 1)
        self.assertEqual([held.holds for _, held in self.disk.aside], [self.one.holds])

    def test_set_an_older_one_aside(self) -> None:
        """While etcd runs nobody can tell where its log ends by now."""
        self.disk.write(self.one.holds)
        self.done(self.start(self.one.holds.member_id))
        self.done(SetAside(member_id=self.one.holds.member_id, rollback=SET_BACK))
        self.assertEqual(self.server.stops, 1)
        ((where, held),) = self.disk.aside
        self.assertIn("set-back", where)
        self.assertEqual(held.holds, self.one.holds)

    def test_no_longer_older(self) -> None:
        """A newer log that was put there meanwhile is not set aside."""
        step = SetAside(member_id=self.one.holds.member_id, rollback=SET_BACK)
        self.disk.write(evolve(self.one.holds, last_entry=evolve(LAST, index=1000)))
        self.assertIn("log changed", self.refused(step))
        self.assertEqual(self.disk.aside, [])
        self.disk.write(evolve(self.one.holds, last_entry=LAST))
        self.done(step)

    def test_set_another_aside(self) -> None:
        """Not the data of a member that nobody spoke of."""
        self.disk.write(self.one.holds)
        self.done(self.start(self.one.holds.member_id))
        why = self.refused(SetAside(member_id=MemberID(1)))
        self.assertIn("directory changed", why)
        self.assertEqual((self.server.stops, self.disk.aside), (0, []))

    def test_record_a_stranger(self) -> None:
        """Who answers is asked once more, and must be whose data is here."""
        self.one.holds = HoldsMember(
            member_id=MemberID(0xD15C), cluster_id=ClusterID(1), name=None
        )
        self.disk.write(self.one.holds)
        why = self.refused(RecordMember(member_id=self.one.etcd.member_id))
        self.assertIn("another etcd", why)
        self.assertIsNone(self.disk.last_member)

    def test_record_another(self) -> None:
        """Not somebody else than a moment ago."""
        self.disk.write(self.one.holds)
        why = self.refused(RecordMember(member_id=MemberID(1)))
        self.assertIn("different member", why)
        self.assertIsNone(self.disk.last_member)

    def test_record(self) -> None:
        """From then on its loss is a loss."""
        self.disk.write(self.one.holds)
        self.done(RecordMember(member_id=self.one.etcd.member_id))
        assert self.disk.last_member is not None
        self.assertEqual(self.disk.last_member.member_id, self.one.etcd.member_id)


class AbandonTests(StepsCase):
    """A founding that a majority withdrew."""

    def setUp(self) -> None:
        """It was started here."""
        super().setUp()
        self.done(StartCluster(name=FRESH, peer_url=URL, record=STARTED))

    def test_abandoned(self) -> None:
        """Its etcd is ended, and it is never started again."""
        self.done(AbandonBootstrap(proposal_id=FOUNDING.proposal_id))
        self.assertIsInstance(self.server.state(), Absent)
        self.assertEqual(
            self.disk.agreement,
            BootstrapRecord(withdrawn=(FOUNDING.proposal_id,)),
        )
        self.assertEqual(len(self.disk.aside), 1)

    def test_another(self) -> None:
        """Etcd runs on for a founding that nobody withdrew."""
        why = self.refused(AbandonBootstrap(proposal_id=OTHER.proposal_id))
        self.assertIn("bootstrap changed", why)
        self.assertEqual(self.server.stops, 0)
        self.assertEqual(self.disk.agreement, STARTED)

    def test_a_member_that_lived(self) -> None:
        """What had quorum is not stopped, whatever others say that they withdrew."""
        self.disk.write(self.one.holds)
        self.done(RecordMember(member_id=self.one.etcd.member_id))
        why = self.refused(AbandonBootstrap(proposal_id=FOUNDING.proposal_id))
        self.assertIn("has lived here", why)
        self.assertEqual(self.server.stops, 0)


class ToldTests(MembersCase):
    """What the cluster is told."""

    def perform(self, step: Step) -> Deferred[str]:
        """At the leader."""
        step_runner = StepRunner(
            clock=self.clock,
            server=FakeEtcdServer(self.clock),
            directory=FakeDataDirectory(FakeMount(FakeDisk(NodeID("a1")))),
            client=self.client,
            changer=self.changer(),
            peer_url=URL,
            stop_with_failure=lambda _: None,
        )
        plan = Plan(steps=(step,), reason="", look_again=5.0)
        return Deferred.fromCoroutine(step_runner.perform(plan))

    def test_hand_over(self) -> None:
        """Another leads."""
        (cluster_id,) = self.world.clusters
        target = self.member(self.followers[1])
        self.assertEqual(
            self.successResultOf(self.perform(MoveLeader(target=target))), DONE
        )
        self.assertEqual(self.world.leader_of(cluster_id), self.followers[1])

    def test_come_back(self) -> None:
        """What was said at the stop is taken back, for this member."""
        mine, other = self.member(self.leader), self.member(self.followers[0])
        self.put(leaving_key(mine))
        self.put(leaving_key(other))
        self.successResultOf(self.perform(ClearLeaving(member_id=mine)))
        self.assertIsNone(self.value(leaving_key(mine)))
        self.assertIsNotNone(self.value(leaving_key(other)))

    def test_forget(self) -> None:
        """What was on record of a member that is gone is cleared."""
        self.put(leaving_key(MemberID(0xD4)))
        step = ForgetMembers(member_ids=frozenset({MemberID(0xD4)}))
        self.assertEqual(self.successResultOf(self.perform(step)), DONE)
        self.assertIsNone(self.value(leaving_key(MemberID(0xD4))))

    def test_no_answer(self) -> None:
        """An etcd that does not answer is a step that failed."""
        self.world.kill(self.leader)
        failing = self.perform(ClearLeaving(member_id=self.member(self.leader)))
        error = self.failureResultOf(failing, StepFailed).value
        self.assertIsInstance(error.__cause__, EtcdUnavailable)
