"""Defragmentation and the repair of a full database, in simulated clusters."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from attrs import evolve, frozen

from twisted.trial.unittest import SynchronousTestCase

from simulation.cluster.full import FullCluster
from simulation.cluster.parts import REAL_PARTS, DaemonParts
from simulation.swim.simulation import PropertyViolated
from tests.options import LONG, slow, thorough
from tests.simulation import maintenance_stories as stories
from tests.simulation.changed import Edit, load_changed
from tests.simulation.cluster_mutants import COPIED
from tests.simulation.maintenance_stories import STORIES, Story, tell
from tests.simulation.rolling import ALL_WANT, NO_LOCK
from tests.simulation.trying import sample

CHANGES = "cluster.membership.changes"
DEFRAG = "cluster.maintenance.defrag"
NO_SPACE = "cluster.maintenance.no_space"
REPORTED = "cluster.restarts.reported"
RULES = "cluster.restarts.rules"

_CLASSES = {
    "observer": ("convergence.observe", "Observer"),
    "service": ("convergence.service", "ConvergenceService"),
    "step_runner": ("convergence.act", "StepRunner"),
    "changer": ("convergence.membership_changes", "MembershipChanger"),
    "restarts": ("convergence.restarts", "RestartRunner"),
    "defrag": ("convergence.defrag_job", "DefragJob"),
    "repair": ("etcd.repair", "SpaceRepair"),
}


def changed(*edits: Edit) -> DaemonParts:
    """The parts of a daemon with changed sources."""
    wanted = [module for module, _ in _CLASSES.values()]
    modules = load_changed(str(edits), (*COPIED, *wanted), edits, wanted)
    classes = {part: getattr(modules[m], name) for part, (m, name) in _CLASSES.items()}
    return evolve(REAL_PARTS, **classes)


@frozen
class Mutant:
    """Edits, and the story and the seed in which they break an invariant."""

    edits: Sequence[Edit]
    breaks: str
    story: Story
    seed: int = 1


MUTANTS = {
    "no_lock": Mutant([NO_LOCK], "two away", stories.all_fragmented),
    "no_queue": Mutant(
        [(NO_SPACE, "not queue[0].local", "not any(e.local for e in queue)")],
        "two away",
        stories.all_full,
        seed=7,
    ),
    "not_queued": Mutant(
        [(NO_SPACE, "missing and progress.queued != revision", "False")],
        "disarmed early",
        stories.all_full,
    ),
    "unconfirmed": Mutant(
        [ALL_WANT, (RULES, "asked and report.restart != own", "False")],
        "two away",
        stories.all_restart,
        seed=2,
    ),
    "no_greatest_value": Mutant(
        [ALL_WANT, (REPORTED, ".writes, report.value)", ".writes,)")],
        "not restarted",
        stories.all_restart,
    ),
    "unhealthy": Mutant(
        [(DEFRAG, "    if unfit:", "    if False:")],
        "unhealthy",
        partial(stories.voter_down, FullCluster.fragment),
    ),
    "unhealthy_repair": Mutant(
        [(NO_SPACE, "if unfit or membership.leader is None", "if False")],
        "unhealthy",
        partial(stories.voter_down, FullCluster.overflow),
    ),
    "old_view": Mutant(
        [("etcd.repair", "self._skipped_seconds() == skipped", "True")],
        "unhealthy",
        stories.repair_stands_still,
    ),
    "leader": Mutant(
        [
            (RULES, "successor(membership) if leads else None", "None"),
            (RULES, 'if leads and not turn["successor"]', "if False"),
            ("convergence.restarts", "await self._require_follower()", "pass"),
        ],
        "leader",
        stories.all_fragmented,
    ),
    "leader_in_repair": Mutant(
        [(NO_SPACE, "len(membership.voters) > 1", "False")], "leader", stories.all_full
    ),
    "snapshot": Mutant(
        [
            (DEFRAG, "if observation.space.snapshot_open", "if False"),
            ("convergence.defrag_job", ".snapshot_open:", " is None:"),
        ],
        "snapshot",
        stories.slow_snapshots,
    ),
    "deletes": Mutant(
        [
            (
                "etcd.repair",
                "self._set_activity(step.reason)",
                'await self._client.delete(b"m", b"n")',
            )
        ],
        "deleted",
        stories.stays_full,
    ),
    "any_coordinator_removes": Mutant(
        [
            (CHANGES, "membership.leader == membership.local_id and ", ""),
            ("convergence.membership_changes", "is not self._client:", "is None:"),
        ],
        "sends remove",
        stories.lost_while_leader_has_no_e2d,
    ),
    "unsteady_majority": Mutant(
        [(CHANGES, ">= LEASE_SECONDS", ">= 0")],
        "haste",
        stories.lost_beside_returned_voter,
        seed=5,
    ),
    "death_forgotten": Mutant(
        [("cluster.memory.last_heard", "self.ends.get(member_id, ", "(")],
        "not removed",
        stories.seen_to_die,
        seed=3,
    ),
    "clean_stop_is_death": Mutant(
        [("cluster.situation", "end is not GossipState.DEAD", "False")],
        "seat",
        partial(stories.reboot_in_defrag, forgotten=True),
        seed=3,
    ),
    "leaving_the_ring_is_ignored": Mutant(
        [("cluster.situation", "return left or member_id", "return member_id")],
        "seat",
        stories.alarm_ends_in_reboot,
        seed=3,
    ),
    "alarm_is_forgotten": Mutant(
        [("convergence.observe", "missed_stops |= ", "missed_stops = ")],
        "seat",
        partial(stories.alarm_ends_in_reboot, forgotten=True),
        seed=3,
    ),
    "other_stops_are_forgotten": Mutant(
        [("convergence.observe", "missed_stops |= ", "missed_stops = ")],
        "seat",
        stories.last_to_stop_is_late,
        seed=3,
    ),
    "starts_beside_tool": Mutant(
        [("cluster.planning", "(\n    await_defrag,\n    advance", "(\n    advance")],
        "tool",
        stories.all_fragmented,
    ),
}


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
