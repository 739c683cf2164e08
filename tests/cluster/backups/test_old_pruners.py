"""Which nodes might prune a kept snapshot."""

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.backups.old_pruners import knows_marks, old_pruners
from e2d.cluster.situation import Situation
from e2d.config.writing import agent_settings, shared_settings
from e2d.model import DataKind
from tests.cluster.builders import THREE, cluster, holder, member_ref, says, with_node
from tests.config.loading import beta, loaded


class OldPrunerTests(SynchronousTestCase):
    """Nodes are known by the settings that they tell."""

    def test_own_settings(self):
        """Every node and agent of this release tells the key, without setting it."""
        configuration = loaded(beta(""))
        self.assertTrue(knows_marks(shared_settings(configuration)))
        self.assertTrue(knows_marks(agent_settings(configuration)))

    def test_members(self):
        """One that has told nothing counts, as does one that lacks the key."""
        new = shared_settings(loaded(beta("")))
        old = tuple(one for one in new if not knows_marks([one]))
        for told, expected in ((new, ()), (old, ("n3",)), ((), ("n3",))):
            seen = cluster()
            for number, settings in ((2, new), (3, told)):
                state = says(DataKind.HOLDS, member_ref(number))
                seen = with_node(seen, holder(number), evolve(state, settings=settings))
            self.assertEqual(old_pruners(Situation(seen, THREE)), expected)
