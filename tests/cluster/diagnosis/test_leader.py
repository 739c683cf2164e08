"""Tests of `e2d.cluster.diagnosis.leader`."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.conditions import LeaderUnreached
from e2d.cluster.diagnosis.leader import (
    LEADER_SECONDS,
    leader_conditions,
    leader_unreached,
)
from e2d.cluster.observation import Observation
from e2d.cluster.planning import plan
from e2d.cluster.policy import Policy
from e2d.cluster.situation import Situation
from e2d.cluster.steps import PromoteLearner, Wait
from e2d.model import DataKind, NodeStatus
from e2d.model.codes import Code
from tests.cluster.builders import (
    ALONE,
    FIVE,
    NOW,
    PAUSE,
    THREE,
    WELL,
    cluster,
    code,
    dead,
    holder,
    lasting,
    member_id,
    member_ref,
    mute,
    report,
    says,
    status,
    step,
    unreached,
    with_candidate,
    with_keys,
    with_learner,
    with_node,
    without_node,
)

CLAIM = LeaderUnreached(member_id(2))

LED = unreached(without_node(cluster(3, leader=2), 2), 2)
"""n2 leads and its e2d is gone, so n1 acts; and it gets no answer from the leader."""

CUT = evolve(LED, silent_since=None, linked_since={})
"""So nobody tells it whom the leader hears."""


def told(
    observation: Observation, seconds: float = 3600.0, policy: Policy = THREE
) -> Wait:
    """What is said of the leader."""
    wait = leader_unreached(Situation(lasting(observation, seconds, policy), policy))
    assert wait is not None
    assert wait.code is Code.LEADER_UNREACHED
    return wait


def unheard(observation: Observation, *numbers: int) -> Observation:
    """These say that they get no answer from n1."""
    reports = [
        report(each, says(DataKind.HOLDS, member_ref(each), unanswered=[1]))
        for each in numbers
    ]
    others = [
        each
        for each in observation.reports
        if each.name not in {new.name for new in reports}
    ]
    return evolve(observation, reports=(*others, *reports))


class ConditionsTests(SynchronousTestCase):
    """`leader_conditions`: since when it is so."""

    def test_all_well(self) -> None:
        """A leader that can be asked, or need not be."""
        self.assertEqual(leader_conditions(Situation(cluster(3), THREE)), ())
        self.assertEqual(
            leader_conditions(Situation(evolve(cluster(3), silent_since=None), THREE)),
            (),
        )
        self.assertEqual(leader_conditions(Situation(dead(cluster(3), 3), THREE)), ())

    def test_no_answer(self) -> None:
        """By the leader's id, so that it begins anew with another one."""
        self.assertEqual(leader_conditions(Situation(CUT, THREE)), (CLAIM,))

    def test_it_tells_all_the_same(self) -> None:
        """Its status was late, and what it receives was told."""
        self.assertEqual(
            leader_conditions(Situation(evolve(CUT, silent_since={}), THREE)), ()
        )

    def test_its_own_node(self) -> None:
        """Whose own e2d cannot read what it receives, while it matters."""
        blind = evolve(dead(cluster(3), 3), silent_since=None, linked_since={})
        self.assertEqual(
            leader_conditions(Situation(blind, THREE)), (LeaderUnreached(member_id(1)),)
        )

    def test_the_others_get_no_answer(self) -> None:
        """Before it matters: most of them say so."""
        seen = unheard(cluster(5), 2, 3, 4)
        self.assertEqual(
            leader_conditions(Situation(seen, FIVE)), (LeaderUnreached(member_id(1)),)
        )
        self.assertEqual(
            leader_conditions(Situation(unheard(cluster(5), 2, 3), FIVE)), ()
        )

    def test_only_who_serves_counts(self) -> None:
        """Whose own etcd is down, or whose e2d is gone, is no witness."""
        failed = with_node(
            unheard(cluster(3), 2),
            holder(2, state=NodeStatus.FAILED),
            says(DataKind.HOLDS, member_ref(2), unanswered=[1]),
        )
        self.assertEqual(leader_conditions(Situation(failed, THREE)), ())

    def test_nobody_else_says_anything(self) -> None:
        """No witness is none against it."""
        quiet = evolve(cluster(3), reports=())
        self.assertEqual(leader_conditions(Situation(quiet, THREE)), ())

    def test_a_cluster_of_one(self) -> None:
        """There is nobody whom the leader could hear."""
        alone = evolve(with_keys(WELL, size=3), silent_since=None)
        self.assertEqual(leader_conditions(Situation(alone, ALONE)), ())

    def test_who_does_not_act(self) -> None:
        """What the leader tells is of no concern to others."""
        seen = evolve(unreached(cluster(3, leader=2), 2), silent_since=None)
        self.assertEqual(leader_conditions(Situation(seen, THREE)), ())

    def test_nobody_leads(self) -> None:
        """Nor is there anybody to ask without quorum."""
        self.assertEqual(
            leader_conditions(
                Situation(evolve(CUT, status=status(1, leader=None)), THREE)
            ),
            (),
        )
        self.assertEqual(
            leader_conditions(Situation(evolve(CUT, members=None), THREE)), ()
        )


class UnreachedTests(SynchronousTestCase):
    """`leader_unreached`: what is said of it."""

    def test_whose_and_for_how_long(self) -> None:
        """A person knows where to look."""
        wait = told(CUT, 95.0)
        self.assertRegex(
            wait.reason, r"n2 \(a2\).* this node.*http://10.0.0.2:2379.* 95 s"
        )
        assert wait.remedy is not None
        self.assertIn("n2 (a2) at http://10.0.0.2:2379", wait.remedy)

    def test_metrics(self) -> None:
        """It answers, and does not tell what it receives."""
        seen = without_node(
            evolve(cluster(3, leader=2), silent_since=None, linked_since={}), 2
        )
        self.assertIn("/metrics", told(seen).reason)

    def test_the_others(self) -> None:
        """Its own node reaches it."""
        reason = told(unheard(cluster(3), 2, 3)).reason
        self.assertIn("the other members", reason)

    def test_not_for_a_moment(self) -> None:
        """A restart, or one lost answer, is no reason to call anybody."""
        before = lasting(CUT, LEADER_SECONDS - 0.1)
        self.assertIsNone(leader_unreached(Situation(before, THREE)))
        told(CUT, LEADER_SECONDS)

    def test_no_longer_than_it_lasts(self) -> None:
        """It ends with the first answer."""
        seen = evolve(lasting(CUT, 3600.0), since={})
        self.assertIsNone(leader_unreached(Situation(seen, THREE)))

    def test_another_leader(self) -> None:
        """What was so of one is not so of the next."""
        since = {CLAIM: NOW - 3600.0}
        seen = evolve(cluster(3), since=since)
        self.assertIsNone(leader_unreached(Situation(seen, THREE)))

    def test_no_url(self) -> None:
        """One that advertises nothing."""
        assert CUT.members is not None
        members = tuple(
            evolve(each, client_urls=()) if each.member_id == member_id(2) else each
            for each in CUT.members
        )
        self.assertIn("(none)", told(evolve(CUT, members=members)).reason)


class PlannedTests(SynchronousTestCase):
    """What a node is about while the leader cannot be asked."""

    def test_nothing_else(self) -> None:
        """Where all seems well it is said, and looked at often."""
        seen = lasting(CUT, 3600.0)
        self.assertIs(code(seen, THREE), Code.LEADER_UNREACHED)
        self.assertEqual(plan(Situation(seen, THREE)).look_again, 1.0)

    def test_what_cannot_be_done_for_it(self) -> None:
        """Who is to be added waits for voters that hear each other: in vain."""
        seen = evolve(
            with_candidate(cluster(3, voters=2, leader=2), 3), silent_since=None
        )
        seen = evolve(unreached(without_node(seen, 2), 2), linked_since={})
        self.assertIs(code(lasting(seen, 10.0), THREE), Code.CHANGING)
        self.assertIs(code(lasting(seen, 30.0), THREE), Code.LEADER_UNREACHED)

    def test_what_can_be_done(self) -> None:
        """A change that is due is made all the same."""
        seen = unheard(with_learner(cluster(3, voters=2), 3), 2)
        self.assertIsInstance(step(lasting(seen, 3600.0), THREE), PromoteLearner)

    def test_what_a_person_has_to_do(self) -> None:
        """A pause is the nearer reason."""
        seen = unheard(with_candidate(cluster(3, voters=2), 3), 2)
        paused = lasting(evolve(seen, pause=PAUSE), 3600.0)
        self.assertIs(code(paused, THREE), Code.PAUSED)

    def test_a_member_that_is_dead(self) -> None:
        """It is not said that it is removed if this lasts: it is not."""
        seen = evolve(mute(dead(cluster(3), 3), 3), silent_since=None, linked_since={})
        self.assertIs(code(lasting(seen, 3600.0), THREE), Code.LEADER_UNREACHED)
