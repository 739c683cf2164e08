"""Tests of `e2d.cluster.diagnosis.releases`."""

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d import __version__
from e2d.cluster.diagnosis.releases import old_release_warning
from e2d.cluster.situation import Situation
from e2d.model import GossipState
from tests.cluster.builders import THREE, cluster, holder, says, with_node


def beside(version: str, state: GossipState = GossipState.ALIVE) -> Situation:
    """A cluster whose third node runs this version of e2d."""
    third = holder(3)
    meta = evolve(third.meta, e2d_version=version)
    third = evolve(third, meta=meta, gossip_state=state)
    return Situation(with_node(cluster(), third, says()), THREE)


class OldReleaseTests(SynchronousTestCase):
    """`old_release_warning`."""

    def test_named(self) -> None:
        """It names only the old node, and the release to go to."""
        for version in ("1.5.0", "0.9.1"):
            problem = old_release_warning(beside(version))
            self.assertIn("on n3 is older", problem.text)
            self.assertIn("1.6 first", problem.remedy)

    def test_not_old(self) -> None:
        """Versions are compared as numbers, and an unreadable one is not blamed."""
        for version in ("1.6.0", "1.10.0", "2.0.0.dev1", "unknown", __version__):
            self.assertIsNone(old_release_warning(beside(version)), version)

    def test_dead(self) -> None:
        """A node that has been replaced stays in the ring for a while."""
        self.assertIsNone(old_release_warning(beside("1.5.0", GossipState.DEAD)))
