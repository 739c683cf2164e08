"""Tests of `e2d.cluster.diagnosis.unserved`, and of the doubt behind its warnings."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.conditions import CaughtUp
from e2d.cluster.diagnosis.unserved import stalled_warnings
from e2d.cluster.observation import Observation
from e2d.cluster.restarts.record import RestartRecord
from e2d.cluster.situation import Situation
from e2d.cluster.steps import RemoveMember
from e2d.cluster.stopping import safe_to_stop, successor
from tests.cluster.builders import (
    THREE,
    change,
    cluster,
    dead,
    lasting,
    member_id,
    member_ids,
    membership,
    report,
    status,
    step,
    voter_list,
    with_learner,
)


def behind(received: int, applied: int) -> Observation:
    """Member 2 stands still, while the others have applied entry 20."""
    seen = reporting(cluster(3), confirmations=())
    answer = evolve(status(2), raft_index=received, raft_applied_index=applied)
    answers = {**seen.answers, member_id(2): answer}
    return evolve(seen, answers=answers, unmoved=member_ids(2))


def reporting(seen: Observation, **state: object) -> Observation:
    """Let the node of member 2 report something."""
    reports = (
        evolve(each, state=evolve(each.state, **state))
        if each == report(2, each.state)
        else each
        for each in seen.reports
    )
    return evolve(seen, reports=tuple(reports))


def warning(seen: Observation) -> str:
    """The text of E2D-W72, if any."""
    return "".join(map(str, stalled_warnings(membership(seen))))


class BehindTests(SynchronousTestCase):
    """A member lacks entries."""

    def test_cause(self) -> None:
        """Entries that do not arrive point to the link, and others to the disk."""
        self.assertIn("MTU", warning(lasting(behind(19, 19), 20)))
        self.assertIn("disk", warning(lasting(behind(20, 19), 20)))

    def test_copy_unknown(self) -> None:
        """A stopped e2d cannot report a copy, so the cause is left open."""
        for seen, cause in ((behind(19, 19), "snapshot"), (behind(20, 19), "defrag")):
            self.assertNotIn(cause, warning(lasting(seen, 20)))
            self.assertIn(cause, warning(lasting(evolve(seen, gossip=()), 20)))

    def test_brief(self) -> None:
        """A short standstill is not reported, but nothing relies on the member."""
        seen = lasting(behind(20, 19), 19)
        self.assertEqual(warning(seen), "")
        self.assertFalse(safe_to_stop(Situation(seen, THREE)))
        self.assertEqual(successor(membership(seen)).name, "n3")

    def test_slow(self) -> None:
        """Each applied entry starts the time again."""
        since = lasting(behind(20, 10), 60).since
        self.assertEqual(warning(evolve(behind(20, 11), since=since)), "")

    def test_defragmenting(self) -> None:
        """The holder of the restart lock may leave entries unapplied."""
        seen = behind(20, 10)
        keys = evolve(seen.keys, restart=RestartRecord(holder=member_id(2)))
        self.assertEqual(warning(lasting(evolve(seen, keys=keys), 60)), "")

    def test_copying(self) -> None:
        """A growing copy starts the time again, but nothing relies on the member."""
        seen = lasting(reporting(behind(10, 10), copies_database=True), 600)
        self.assertEqual(warning(seen), "")
        self.assertFalse(safe_to_stop(Situation(seen, THREE)))
        self.assertEqual(warning(evolve(behind(10, 10), since=seen.since)), "")

    def test_copying_here(self) -> None:
        """The member's own node does not blame the network."""
        seen = evolve(
            cluster(3), members=None, keys=None, voter_list=voter_list(1, 2, 3)
        )
        seen = evolve(seen, space=evolve(seen.space, copies_database=True))
        self.assertIn("receiving a snapshot", step(lasting(seen, 60), THREE).reason)

    def test_learner(self) -> None:
        """A learner that stands still has not caught up, however small the gap."""
        seen = with_learner(cluster(3), 4, behind=1)
        self.assertIn(CaughtUp(member_id(4)), lasting(seen, 9).since)
        seen = evolve(seen, unmoved=member_ids(4))
        self.assertNotIn(CaughtUp(member_id(4)), lasting(seen, 9).since)

    def test_leader_without_commits(self) -> None:
        """A member that still has a leader advises no restore, even without gossip."""
        seen = lasting(evolve(cluster(3), members=None, keys=None, gossip=()), 10)
        self.assertRegex(step(seen, THREE).remedy, "MTU.*Do not restore")

    def test_first_turn(self) -> None:
        """While the leader may still be there, no loss is claimed."""
        seen = evolve(cluster(3), members=None, keys=None, gossip=())
        said = step(lasting(seen, 0), THREE)
        self.assertNotRegex(f"{said.reason} {said.remedy}", "no quorum|e2d recover")


class SaturatedTests(SynchronousTestCase):
    """Member 2 accepts no new clients."""

    def test_dead_member_goes(self) -> None:
        """That does not prevent the replacement of a dead member."""
        seen = reporting(dead(cluster(3), 3), ignores_new_clients=True)
        self.assertIsInstance(change(lasting(seen, 3600)), RemoveMember)

    def test_live_member_stays(self) -> None:
        """It does not count when a live member is to be removed."""
        seen = lasting(reporting(cluster(3), ignores_new_clients=True), 60)
        self.assertEqual(membership(seen).voters_without(member_id(3)), (1, 2))
