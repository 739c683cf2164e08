"""Tests of `e2d.cluster.diagnosis.clocks`."""

from datetime import timedelta

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.diagnosis.clocks import PeerClocks
from e2d.cluster.situation import Situation
from e2d.model.summary import NodeSummary
from tests.cluster.builders import THREE, cluster, holder, says, with_node


class ClockTests(SynchronousTestCase):
    """Node 2 has sent a summary."""

    def setUp(self):
        """Node 1 has just started."""
        self.clocks = PeerClocks()

    def warnings(self, ahead, later=0, step=0):
        """The warnings some seconds later, after a step of node 1's clock."""
        seen = cluster(3)
        summary = NodeSummary(
            ready=True, made_at=seen.now_at + timedelta(seconds=ahead)
        )
        seen = with_node(seen, holder(2), evolve(says(), summary=summary))
        at = seen.now_at + timedelta(seconds=later + step)
        seen = evolve(seen, now=seen.now + later, now_at=at)
        return list(self.clocks.warnings(Situation(seen, THREE)))

    def test_ahead(self):
        """The warning outlasts the difference, until this node's clock is corrected."""
        text = ["the clock of n2 is about 5 m ahead of the clock of n1"]
        self.assertEqual(self.warnings(300), text)
        self.assertEqual(self.warnings(300, later=500), text)
        self.assertEqual(self.warnings(300, later=500, step=300), [])

    def test_old_summary(self):
        """It may only have travelled for long."""
        self.assertEqual(self.warnings(-86400), [])

    def test_small_difference(self):
        """A minute is tolerated."""
        self.assertEqual(self.warnings(60), [])
