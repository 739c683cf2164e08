"""Tests of `e2d.cluster.diagnosis.quorum`: which list of voters is the newest."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.diagnosis.quorum import OwnVoterList
from e2d.model import (
    ClusterID,
    DataState,
    Empty,
    EtcdRole,
    HoldsMember,
    LogPosition,
    Voter,
    VoterList,
)
from tests.cluster.builders import (
    CLUSTER_ID,
    HOLDS,
    member,
    member_id,
    status,
    url,
    voter_list,
)


def holding(*numbers: int, index: int = 20, term: int = 2) -> HoldsMember:
    """Data of member 1, with a list that old."""
    return evolve(
        HOLDS,
        members=tuple(map(member, numbers)),
        last_entry=LogPosition(term=term, index=index),
    )


class OwnVoterListTests(SynchronousTestCase):
    """`OwnVoterList`."""

    def setUp(self) -> None:
        """Given a node that has just begun to look."""
        self.own = OwnVoterList()

    def finds(self, data: DataState) -> VoterList | None:
        """Nothing runs, and this is on the disk."""
        held = data if isinstance(data, HoldsMember) else None
        return self.own.update(data=data, held=held, status=None, members=None)

    def runs(self, held: HoldsMember | None) -> VoterList | None:
        """Etcd was started on that, and answers nothing."""
        return self.own.update(data=None, held=held, status=None, members=None)

    def proves(self, *numbers: int, index: int) -> VoterList | None:
        """Etcd has quorum, and these are the members."""
        said = evolve(status(1), raft_index=index)
        members = tuple(map(member, numbers))
        return self.own.update(
            data=None, held=holding(1, 2, 3), status=said, members=members
        )

    def test_of_data(self) -> None:
        """As of the log's last entry."""
        self.assertEqual(self.finds(holding(1, 2, 3)), voter_list(1, 2, 3))
        self.assertEqual(self.runs(holding(1, 2, 3)), voter_list(1, 2, 3))

    def test_learners_do_not_vote(self) -> None:
        """Who was never started does."""
        learner = member(3, role=EtcdRole.LEARNER)
        held = evolve(HOLDS, members=(member(1), member(2, started=False), learner))
        known = self.runs(held)
        assert known is not None
        self.assertEqual(known.cluster_id, CLUSTER_ID)
        self.assertIsNone(known.last)
        second = Voter(member_id=member_id(2), name=None, peer_urls=(url(2),))
        self.assertEqual(known.voters[1:], (second,))

    def test_proved_since(self) -> None:
        """What etcd was started on grows old while it runs."""
        self.assertEqual(self.proves(1, 2, 4, index=30), voter_list(1, 2, 4, index=30))
        self.assertEqual(self.runs(holding(1, 2, 3)), voter_list(1, 2, 4, index=30))

    def test_data_that_is_newer(self) -> None:
        """Its member heard of a change after this node last asked."""
        self.proves(1, 2, 4, index=30)
        self.assertEqual(
            self.finds(holding(1, 4, index=31)), voter_list(1, 4, index=31)
        )

    def test_data_that_is_older(self) -> None:
        """A disk that was set back takes nothing back of what was proved."""
        self.proves(1, 2, 4, index=30)
        self.assertEqual(
            self.finds(holding(1, 2, 3, index=29)), voter_list(1, 2, 4, index=30)
        )

    def test_another_cluster(self) -> None:
        """Data of another has nothing to do with it."""
        self.proves(1, 2, 4, index=30)
        other = evolve(holding(1, index=1), cluster_id=ClusterID(0xC2))
        found = self.finds(other)
        assert found is not None
        self.assertEqual(found.cluster_id, ClusterID(0xC2))

    def test_no_data(self) -> None:
        """Where nothing is, nobody votes by it."""
        self.finds(holding(1, 2, 3))
        self.assertIsNone(self.finds(Empty()))
        self.assertIsNone(self.runs(None))

    def test_a_list_that_cannot_be_read(self) -> None:
        """No members are not none."""
        self.assertIsNone(self.finds(HOLDS))
