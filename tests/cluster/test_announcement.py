"""Tests of `e2d.cluster.announcement`."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.announcement import announcement, farewell, health_conditions
from e2d.cluster.conditions import EtcdNotAnswering
from e2d.cluster.observation import Observation
from e2d.model import (
    Absent,
    Announcement,
    Empty,
    EtcdRole,
    EtcdVersion,
    MemberRef,
    NodeStatus,
    ProblemKind,
    Revision,
    Serving,
    Starting,
    Stopping,
)
from tests.cluster.builders import (
    HOLDS,
    LINEAGE,
    LOOK,
    NOW,
    SERVING,
    STATUS,
    WELL,
    disk,
    failed,
    says,
)

VERSION = EtcdVersion(3, 5, 16)
DATA = MemberRef(cluster_id=STATUS.cluster_id, member_id=STATUS.member_id)


def said(
    observation: Observation, before: Announcement | None = None
) -> Announcement | None:
    """What a node says that knows its id."""
    return announcement(observation, etcd_version=VERSION, before=before)


class AnnouncementTests(SynchronousTestCase):
    """`announcement`."""

    def test_without_an_id(self) -> None:
        """A node that does not know who it is says nothing."""
        nobody = evolve(WELL, node_id=None)
        self.assertIsNone(announcement(nobody, etcd_version=VERSION, before=None))

    def test_cannot_be_ended(self) -> None:
        """What does not even die is no stop that others should wait for."""
        child = Stopping(pid=77, since=NOW - 59.9)
        told = said(evolve(WELL, child=child, status=None))
        assert told is not None
        self.assertIs(told.status, NodeStatus.STOPPING)
        child = Stopping(pid=77, since=NOW - 60.0)
        told = said(evolve(WELL, child=child, status=None))
        assert told is not None
        self.assertIs(told.status, NodeStatus.FAILED)

    def test_serving(self) -> None:
        """RUNNING, with whose data it holds."""
        self.assertEqual(
            said(WELL),
            Announcement(
                name=WELL.local_name,
                node_id=disk(1),
                status=NodeStatus.RUNNING,
                etcd_version=VERSION,
                data=DATA,
            ),
        )

    def test_nothing_that_moves(self) -> None:
        """Writes, elections and time change nothing of what is said."""
        moved = evolve(
            WELL,
            now=WELL.now + 1000.0,
            status=evolve(
                STATUS, revision=Revision(99), raft_term=7, raft_index=500, leader=None
            ),
        )
        self.assertEqual(said(WELL), said(moved))

    def test_statuses(self) -> None:
        """What etcd's process does decides."""
        expected = {
            NodeStatus.PENDING: (
                Absent(),
                Starting(pid=1, since=0.0),
                Serving(pid=1, since=0.0, answering=False),
                failed(),
            ),
            NodeStatus.RUNNING: (SERVING,),
            NodeStatus.STOPPING: (Stopping(pid=1, since=NOW),),
            NodeStatus.FAILED: (
                failed(gave_up=True),
                failed(kind=ProblemKind.MEMBER_REMOVED),
            ),
        }
        for status, children in expected.items():
            for child in children:
                announced = said(evolve(WELL, child=child))
                assert announced is not None
                self.assertIs(announced.status, status, child)

    def test_retry(self) -> None:
        """After e2d has given up, another start changes nothing until it lasts."""
        before = said(evolve(WELL, child=failed(gave_up=True)))
        for child, status in (
            (Starting(pid=1, since=NOW - 29.9), NodeStatus.FAILED),
            (Starting(pid=1, since=NOW - 30.0), NodeStatus.PENDING),
            (SERVING, NodeStatus.RUNNING),
        ):
            self.assertIs(said(evolve(WELL, child=child), before).status, status, child)

    def test_a_learner(self) -> None:
        """It is no running member before it has a vote, as far as is known."""
        learner = evolve(WELL, status=evolve(STATUS, role=EtcdRole.LEARNER))
        first = said(learner)
        assert first is not None
        self.assertIs(first.status, NodeStatus.LEARNING)
        silent = said(evolve(learner, status=None), first)
        assert silent is not None
        self.assertIs(silent.status, NodeStatus.LEARNING)
        promoted = said(WELL, silent)
        assert promoted is not None
        self.assertIs(promoted.status, NodeStatus.RUNNING)
        denied = said(evolve(WELL, status=None), promoted)
        assert denied is not None
        self.assertIs(denied.status, NodeStatus.RUNNING)

    def test_mute_for_long(self) -> None:
        """An etcd that cannot even be killed is beyond what e2d can do."""
        stuck = evolve(WELL, child=evolve(SERVING, answering=False))
        self.assertEqual(health_conditions(stuck), (EtcdNotAnswering(),))
        for seconds, status in (
            (29.9, NodeStatus.PENDING),
            (30.0, NodeStatus.FAILED),
        ):
            announced = said(evolve(stuck, since={EtcdNotAnswering(): NOW - seconds}))
            assert announced is not None
            self.assertIs(announced.status, status)

    def test_not_mute(self) -> None:
        """Who answers, or has never served, is not."""
        self.assertEqual(health_conditions(WELL), ())
        self.assertEqual(health_conditions(LOOK), ())

    def test_lineage_and_peer_state(self) -> None:
        """They are told with it."""
        announced = announcement(
            WELL, etcd_version=None, before=None, state=says(), lineage=LINEAGE
        )
        assert announced is not None
        self.assertEqual(announced.lineage, LINEAGE)
        self.assertEqual(announced.state, says())

    def test_lineage_while_it_is_not_known(self) -> None:
        """Of the same data it is the same; of other data it is not."""
        before = announcement(WELL, etcd_version=None, before=None, lineage=LINEAGE)
        same = said(evolve(WELL, status=None), before)
        assert same is not None
        self.assertEqual(same.lineage, LINEAGE)
        other = said(evolve(LOOK, data=Empty()), before)
        assert other is not None
        self.assertIsNone(other.lineage)

    def test_data_at_rest(self) -> None:
        """Data that no etcd runs on is told all the same."""
        announced = said(evolve(LOOK, data=HOLDS))
        assert announced is not None
        self.assertEqual(announced.data, DATA)

    def test_data_while_etcd_does_not_answer(self) -> None:
        """What a member holds does not come and go with its answers."""
        before = said(WELL)
        silent = said(evolve(WELL, status=None), before)
        assert silent is not None
        self.assertEqual(silent.data, DATA)

    def test_no_data(self) -> None:
        """An empty directory is told as such, whatever was there before."""
        announced = said(evolve(LOOK, data=Empty()), said(WELL))
        assert announced is not None
        self.assertIsNone(announced.data)

    def test_farewell(self) -> None:
        """A node that is told to stop says so, and nothing else new."""
        last = said(WELL)
        assert last is not None
        self.assertEqual(farewell(last), evolve(last, status=NodeStatus.STOPPING))
