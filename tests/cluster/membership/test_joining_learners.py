"""Tests of `e2d.cluster.membership.joining`: how many learners there may be."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.membership.joining import (
    can_add_learner,
    spare_learners,
    spares_warning,
)
from e2d.cluster.observation import Observation
from e2d.cluster.steps import AddMember, RemovalReason, RemoveMember
from e2d.model import DataKind
from tests.cluster.builders import (
    THREE,
    change,
    cluster,
    disk,
    holder,
    lasting,
    member_id,
    member_ref,
    membership,
    node,
    says,
    with_candidate,
    with_learner,
    with_node,
    without_node,
)

TWO = evolve(THREE, spares=2)


def takes(seen: Observation, number: int, learners: int) -> Observation:
    """A node that says how many learners its etcd takes."""
    said = evolve(says(DataKind.HOLDS, member_ref(number)), max_learners=learners)
    return with_node(without_node(seen, number), holder(number), said)


def all_take(seen: Observation, learners: int, *numbers: int) -> Observation:
    """This node and others."""
    seen = evolve(seen, max_learners=learners)
    for number in numbers:
        seen = takes(seen, number, learners)
    return seen


class LearnersTests(SynchronousTestCase):
    """Two spares."""

    one = with_learner(cluster(3), 4)

    def test_a_second_one(self) -> None:
        """It is added once the first has caught up, where all take two."""
        takes_two = evolve(says(), max_learners=2)
        seen = with_node(all_take(self.one, 2, 2, 3, 4), node(5), takes_two)
        step = change(lasting(seen, 60.0, TWO), TWO)
        assert isinstance(step, AddMember), step
        self.assertEqual(step.node_id, disk(5))
        self.assertIsNone(spares_warning(membership(seen, TWO)))

    def test_newcomer_takes_fewer(self) -> None:
        """Its etcd would not start as the second one."""
        seen = with_candidate(all_take(self.one, 2, 2, 3, 4), 5)
        self.assertIsNone(change(lasting(seen, 60.0, TWO), TWO))

    def test_not_while_the_first_catches_up(self) -> None:
        """One at a time."""
        behind = with_learner(cluster(3), 4, behind=5000)
        seen = with_candidate(all_take(behind, 2, 2, 3, 4), 5)
        self.assertIsNone(change(lasting(seen, 60.0, TWO), TWO))

    def test_one_takes_fewer(self) -> None:
        """It would go on without the second: none is added, and it is said why."""
        seen = with_candidate(takes(all_take(self.one, 2, 2, 3, 4), 3, 1), 5)
        self.assertIsNone(change(lasting(seen, 60.0, TWO), TWO))
        words = spares_warning(membership(seen, TWO))
        assert words is not None
        self.assertRegex(words.text, "membership.spares is 2.* only 1 .* n3")

    def test_one_takes_fewer_than_there_are(self) -> None:
        """Its etcd does not start before there are as few."""
        seen = with_learner(self.one, 5)
        seen = takes(all_take(seen, 2, 2, 3, 4, 5), 3, 1)
        step = change(lasting(seen, 60.0, TWO), TWO)
        assert isinstance(step, RemoveMember), step
        self.assertEqual(
            (step.member_id, step.reason), (member_id(5), RemovalReason.SURPLUS)
        )

    def test_one_is_not_heard(self) -> None:
        """What it takes is not known: nobody is added for that, and nobody removed."""
        seen = without_node(all_take(self.one, 2, 2, 3, 4), 3)
        self.assertFalse(can_add_learner(membership(seen, TWO)))
        self.assertEqual(spare_learners(membership(seen, TWO)), 2)
