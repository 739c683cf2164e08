"""Tests of `e2d.status.removal_status`."""

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.steps import RemoveMember
from e2d.status.removal_status import outlooks
from tests.cluster.builders import (
    PAUSE,
    THREE,
    change,
    cluster,
    dead,
    lasting,
    membership,
    unreached,
    with_candidate,
    with_learner,
)

DEAD = dead(cluster(), 3)


def outlook(seen, left=25):
    """That of n3, so many seconds before ``evictAfter`` is over."""
    return dict(outlooks(membership(lasting(seen, THREE.evict_after - left)))).get("a3")


class OutlookTests(SynchronousTestCase):
    """What is said of a failed voter."""

    def test_spare(self):
        """An empty node or a learner is named."""
        for seen in (with_candidate(DEAD, 4), dead(with_learner(cluster(), 4), 3)):
            self.assertEqual(
                outlook(seen), "will be removed in about 30 s; n4 can replace it"
            )

    def test_no_spare(self):
        """The time ends when the member is removed, and no replacement is promised."""
        self.assertEqual(
            outlook(DEAD, 0), "due for removal; there is no spare node to replace it"
        )
        self.assertIsInstance(change(lasting(DEAD, THREE.evict_after)), RemoveMember)

    def test_paused(self):
        """There is no countdown."""
        self.assertRegex(
            outlook(evolve(DEAD, pause=PAUSE)), "^not replaced for now: e2d is paused"
        )

    def test_too_few_voters(self):
        """Nor is there one for a removal that will be refused."""
        self.assertRegex(
            outlook(dead(cluster(5, voters=3), 3)), "^not replaced .* target size 5"
        )

    def test_alarm(self):
        """The reason is given why there is no countdown."""
        alarms = (("a1", "CORRUPT"),)
        self.assertIn("no estimate", outlook(evolve(DEAD, alarms=alarms)))
        self.assertIsNone(outlook(evolve(unreached(cluster(), 3), alarms=alarms)))

    def test_not_known(self):
        """Nothing is said without evidence, or by another node."""
        self.assertIsNone(outlook(unreached(cluster(), 3)))
        self.assertIsNone(outlook(dead(cluster(leader=2), 3)))
