"""Simulated clusters are lost and come back: see `simulation.recovery.scenarios`."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from simulation.cluster.gossip_ring import gossip_ring
from simulation.recovery.scenarios import SCENARIOS
from simulation.swim.simulation import PropertyViolated
from tests.options import LONG, thorough
from tests.simulation.log_mutants import LOG_MUTANTS
from tests.simulation.recovery_mutants import MUTANTS, RecoveryMutant
from tests.simulation.trying import (
    failing_seeds,
    failures,
    sample,
    some_seeds,
    story_of,
)

SEEDS = some_seeds(1, 15)
"""Of each scenario: in the long run, through the 15 dead majorities of five."""

MUTANT_SEEDS = 30
"""Within so many a mutant has to be caught."""

SHORT = (
    "in_place_alone",
    "in_place_disks",
    "elsewhere",
    "lost_twice",
    "lying_store",
    "backups_hidden",
    "two_foundings",
    "partition_after",
    "twin",
    "twin_after_outage",
    "twin_replaces",
    "twin_restarts",
    "twin_interrupted",
    "minority_replaced",
    "replacement_missed",
    "replacement_stored",
    "evicted_first",
    "evicted_first_stale_store",
    "evicted_returns",
    "learner_returns",
    "evicted_unaware",
    "unlisted_returns",
    "former_members",
    "restorer_outdated",
    "back_during_order",
    "majority_back",
    "not_stopped",
    "late_heartbeat",
    "late_claim",
    "survivors",
    "survivor_mode_no_store",
    "only_cut_off",
    "removed_while_cut_off",
    "all_moved",
    "two_orders",
    "image_alone",
    "image_without_store",
    "power_cut",
    "follower_first",
    "set_back_interrupted",
    "lock_set_back",
    "lock_in_place",
    "log_handovers",
    "log_troubled",
    "log_gap",
    "log_damaged",
    "log_survivor_mode",
    "log_leader_cut_off",
    "log_new_term",
    "log_patroni",
)
"""The scenarios of which one seed runs each time."""

SHORT_MUTANTS = [each for each in MUTANTS if each.caught[2] != "comeback"][::3]
"""To show that a cluster does not come back takes long."""


def failed(case: tuple[str, int]) -> str | None:
    """How a scenario fails with a seed; None: it does not."""
    name, seed = case
    return story_of(SCENARIOS[name], seed)


def unnoticed(mutant: RecoveryMutant) -> str | None:
    """Why the mutant is not caught; None: it is."""
    scenario, (_, first, expected) = mutant.load(), mutant.caught
    others = set()
    # Any change of the decisions may move what a seed draws.
    for seed in range(first, first + MUTANT_SEEDS):
        try:
            scenario.run(seed)
        except PropertyViolated as violation:
            if violation.property == expected:
                return None
            others.add(violation.property)
    return f"{expected} does not notice it; these do: {sorted(others)}"


class ScenarioTests(SynchronousTestCase):
    """The invariants hold, and the cluster comes back."""

    timeout = 7200.0

    def test_scenarios(self) -> None:
        """In the ring in which news takes no time."""
        tried = {
            f"{name}, seed {seed}": (name, seed)
            for name in (SCENARIOS if LONG else sample(SHORT))
            for seed in SEEDS
        }
        self.assertEqual(failures(failed, tried), [])

    @thorough
    def test_real_gossip(self) -> None:
        """In the daemon's own ring, with its encoding and its delays."""
        names = ("set_back_kills", "in_place_kills", "survivors", "two_orders")
        for name in names if LONG else names[:1]:
            scenario = evolve(SCENARIOS[name], make_ring=gossip_ring)
            self.assertEqual(failing_seeds(scenario, range(5 if LONG else 1)), [], name)


@thorough
class CorrectedTests(SynchronousTestCase):
    """Seeds that have shown a defect."""

    def test_backup_in_another_store(self) -> None:
        """A node whose heartbeat names a backup in another node's store promises."""
        self.assertEqual(SCENARIOS["local_stores"].run(7), 1)

    def test_lost_after_joining(self) -> None:
        """A member that has not yet seen a quorum does not pass for having one."""
        self.assertEqual(SCENARIOS["lost_after_joining"].run(0), 1)

    def test_overlapping_snapshots(self) -> None:
        """The one with the later data is restored, though its name comes first."""
        self.assertEqual(SCENARIOS["generation_skipped"].run(11), 2)

    def test_skipped_generation(self) -> None:
        """An old listing does not let a restore claim a generation that was skipped."""
        self.assertEqual(SCENARIOS["generation_skipped"].run(0), 2)


@thorough
class MutantTests(SynchronousTestCase):
    """The scenarios notice wrong rules."""

    timeout = 7200.0

    def test_unchanged(self) -> None:
        """A copy of the modules without a change restores as they do."""
        same = tuple((module, old, old) for module, old, _ in MUTANTS[0].edits)
        self.assertEqual(evolve(MUTANTS[0], edits=same).load().run(0), 1)

    def test_noticed(self) -> None:
        """Each violates the invariant that its rule is there for."""
        tried = {each.name: each for each in (MUTANTS if LONG else SHORT_MUTANTS)}
        self.assertEqual(failures(unnoticed, tried), [])

    def test_log_noticed(self) -> None:
        """So does each mutant of the change log."""
        tried = {each.name: each for each in LOG_MUTANTS[:: 1 if LONG else 3]}
        self.assertEqual(failures(unnoticed, tried), [])
