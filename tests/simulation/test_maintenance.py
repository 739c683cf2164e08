"""Defragmentation and the repair of a full database, in simulated clusters."""

from __future__ import annotations

from functools import partial

from twisted.trial.unittest import SynchronousTestCase

from simulation.swim.simulation import PropertyViolated
from tests.options import LONG, slow, thorough
from tests.simulation import maintenance_stories as stories
from tests.simulation.maintenance_mutants import MUTANTS, changed
from tests.simulation.maintenance_stories import STORIES, tell
from tests.simulation.rolling import ALL_WANT
from tests.simulation.trying import sample


class StoryTests(SynchronousTestCase):
    """The invariants hold, and the cluster ends writable and without a lock."""

    @slow
    def test_faults(self) -> None:
        """Each story, with faults."""
        for number, story in enumerate(sample(STORIES)):
            for seed in range(30) if LONG else [number]:
                tell(story, seed)

    @thorough
    def test_stories_of_mutants(self) -> None:
        """It is the mutants that break them. The last test has the others."""
        alone = (each for each in MUTANTS.values() if ALL_WANT not in each.edits)
        for story, seed in dict.fromkeys((each.story, each.seed) for each in alone):
            tell(story, seed)

    @thorough
    def test_learner_is_needed(self) -> None:
        """A full learner that waits for its vote holds up neither order nor repair."""
        tell(stories.voter_lost, 4)

    @thorough
    def test_lost_when_full(self) -> None:
        """One of three voters, or two of five, are replaced without an operator."""
        for seed in (1, 5):
            tell(stories.minority_lost, seed)

    @thorough
    def test_dies_in_defragmentation(self) -> None:
        """That is no clean stop."""
        tell(partial(stories.dies_in_its_turn, "defrags"), 1)

    @thorough
    def test_dies_in_restart(self) -> None:
        """Nor is this."""
        tell(partial(stories.dies_in_its_turn, "restarts"), 1)

    @thorough
    def test_reboot_in_defragmentation(self) -> None:
        """This is one."""
        tell(stories.reboot_in_defrag, 1)

    @thorough
    def test_seen_to_die(self) -> None:
        """A death that the leader's e2d saw keeps no seat."""
        tell(stories.seen_to_die, 3)

    @thorough
    def test_stop_when_full(self) -> None:
        """A clean stop keeps the member while the alarm lasts."""
        tell(stories.reboot_when_full, 3)

    @thorough
    def test_forgotten_stop_when_full(self) -> None:
        """A new e2d on the leader allows for a clean stop that it has not seen."""
        tell(partial(stories.reboot_when_full, forgotten=True), 3)

    @thorough
    def test_forgotten_stop_in_defragmentation(self) -> None:
        """Also for that of the member whose turn it is."""
        tell(partial(stories.reboot_in_defrag, forgotten=True), 3)

    @thorough
    def test_the_confirmation_is_enough(self) -> None:
        """Under the alarm, nodes that all want to go first restart one at a time."""
        parts = changed(ALL_WANT)
        for seed in range(20) if LONG else [1]:
            tell(stories.all_restart, seed, parts)


@thorough
class MutantTests(SynchronousTestCase):
    """Each part of the rule is needed."""

    def test_caught(self) -> None:
        """Each mutant breaks its invariant."""
        for name, mutant in MUTANTS.items():
            with self.assertRaises(PropertyViolated, msg=name) as caught:
                tell(mutant.story, mutant.seed, changed(*mutant.edits))
            self.assertIn(mutant.breaks, str(caught.exception), name)
