"""What a command about a recovery previews, orders or refuses."""

from __future__ import annotations

from datetime import timedelta

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.recovery.commands import RecoveryCommand, preview
from e2d.cluster.recovery.steps import StopEtcd
from e2d.cluster.situation import Situation
from e2d.model import GossipState, OrderKind
from tests.cluster.builders import (
    MISSING,
    NOON,
    PAUSE,
    PENDING,
    STATUS,
    cluster,
    holder,
    step,
    voter_list,
    with_gossip_state,
    with_node,
    without_node,
)
from tests.cluster.restores import POLICY, SOURCE, lost, store, survivor, with_job

HEALTHY = evolve(cluster(), voter_list=voter_list(1, 2, 3), store=store(1, 2, 3))


def typed(observation, **command):
    """The preview or the refusal."""
    return preview(
        Situation(observation, POLICY), RecoveryCommand(by="uid 0", **command)
    )


def ordered(observation, **command):
    """The observation once the command is taken."""
    return evolve(observation, recovery_record=typed(observation, **command).record)


class PreviewTests(SynchronousTestCase):
    """`preview`."""

    def test_living(self):
        """It says what is lost and who is stopped."""
        self.assertEqual(
            typed(HEALTHY, snapshot=SOURCE).lines[:3],
            (
                "n1 restores snapshot 0badf00d (revision 7, 5 m old).",
                "Lost: every write after that snapshot; the highest revision known is"
                f" {max(9, STATUS.revision)}.",
                "Stopped and set aside, with the writes that only it has: cluster c1 at"
                " n1, n2, n3.",
            ),
        )

    def test_nothing_to_recover(self):
        """A cluster with a quorum is left alone."""
        self.assertIn("nothing to recover", typed(HEALTHY, now=True).reason)
        self.assertIn("no recovery to stop", typed(HEALTHY, stop=True).reason)
        self.assertIn("another generation", typed(HEALTHY, keep="n2").reason)
        self.assertIn("has data of 'n9'", typed(HEALTHY, keep="n9").reason)

    def test_each_is_named(self):
        """Even a minority that is not heard must be named, and nobody else."""
        seen = without_node(HEALTHY, 3)
        self.assertIn("--gone n3", typed(seen, snapshot=SOURCE).refusal)
        self.assertIsNone(typed(seen, snapshot=SOURCE, gone=("n3",)).refusal)
        self.assertIn(
            "'n2' is not among", typed(seen, snapshot=SOURCE, gone=("n2",)).reason
        )

    def test_source(self):
        """Surviving data comes before a snapshot."""
        self.assertEqual(typed(survivor(store(1, 2, 3))).action, "survivors")
        self.assertEqual(typed(lost(store(1, 2, 3))).record.order.snapshot, SOURCE)

    def test_premise(self):
        """A confirmation does not hold for a voter that fell silent since."""
        before = typed(HEALTHY, snapshot=SOURCE, now=True)
        after = typed(without_node(HEALTHY, 3), snapshot=SOURCE, now=True)
        self.assertNotEqual(before.premise, after.premise)

    def test_not_now(self):
        """A pause, a disk that is not mounted and a suspect forbid it."""
        self.assertIn("e2d resume", typed(evolve(survivor(), pause=PAUSE)).reason)
        self.assertIn("mount its disk", typed(evolve(PENDING, data=MISSING)).reason)
        suspect = with_gossip_state(HEALTHY, 3, GossipState.SUSPECT)
        self.assertIn("whether these are dead: n3", typed(suspect).reason)


class OrderTests(SynchronousTestCase):
    """What the loop makes of an order."""

    def given_up(self, observation):
        """Why it becomes an order to stop."""
        order = step(observation, POLICY).record.order
        self.assertEqual(order.kind, OrderKind.STOP)
        return order.problem

    def test_fails(self):
        """A snapshot that cannot be restored stops no member."""
        seen = ordered(HEALTHY, snapshot=SOURCE)
        failed = with_job(
            seen, step(seen, POLICY).request, problem="damaged", failures=1
        )
        self.assertEqual(self.given_up(failed), "n1 failed: damaged")

    def test_expires(self):
        """A node that was down with an order does not carry it out a day later."""
        later = evolve(
            ordered(HEALTHY, snapshot=SOURCE), now_at=NOON + timedelta(days=1)
        )
        self.assertIn("within an hour", self.given_up(later))

    def test_not_gone(self):
        """A survivor stops for the order, unless a voter that it names is back."""
        seen = ordered(survivor(), now=True)
        self.assertIsInstance(step(seen, POLICY), StopEtcd)
        self.assertIn(
            "n2 was said to be gone", self.given_up(with_node(seen, holder(2)))
        )

    def test_stop(self):
        """It holds a restore that e2d would make by itself."""
        seen = ordered(lost(store(1, 2, 3)), stop=True)
        self.assertIn("uid 0 stopped it", step(seen, POLICY).reason)
