"""Wrong rules for defragmentation and the repair of a full database."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from attrs import evolve, frozen

from simulation.cluster.full import FullCluster
from simulation.cluster.parts import REAL_PARTS, DaemonParts
from tests.simulation import maintenance_stories as stories
from tests.simulation.changed import Edit, load_changed
from tests.simulation.cluster_mutants import COPIED
from tests.simulation.maintenance_stories import Story
from tests.simulation.rolling import ALL_WANT, NO_LOCK

CHANGES = "cluster.membership.changes"
DEFRAG = "cluster.maintenance.defrag"
NO_SPACE = "cluster.maintenance.no_space"
REPORTED = "cluster.restarts.reported"
RULES = "cluster.restarts.rules"

_CLASSES = {
    "observer": ("loop.observe", "Observer"),
    "service": ("loop.service", "LoopService"),
    "step_runner": ("loop.act", "StepRunner"),
    "changer": ("loop.membership_changes", "MembershipChanger"),
    "restarts": ("loop.restarts", "RestartRunner"),
    "defrag": ("loop.defrag_job", "DefragJob"),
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
        seed=11,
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
            ("loop.restarts", "await self._require_follower()", "pass"),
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
            ("loop.defrag_job", ".snapshot_open:", " is None:"),
        ],
        "snapshot",
        stories.slow_snapshots,
    ),
    "deletes": Mutant(
        [
            (
                "etcd.repair",
                "self._set_activity(step.reason, step.remedy)",
                'await self._client.delete(b"m", b"n")',
            )
        ],
        "deleted",
        stories.stays_full,
    ),
    "any_coordinator_removes": Mutant(
        [
            (CHANGES, "membership.leader == membership.local_id and ", ""),
            ("loop.membership_changes", "is not self._client:", "is None:"),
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
        [("loop.observe", "missed_stops |= ", "missed_stops = ")],
        "seat",
        partial(stories.alarm_ends_in_reboot, forgotten=True),
        seed=3,
    ),
    "other_stops_are_forgotten": Mutant(
        [("loop.observe", "missed_stops |= ", "missed_stops = ")],
        "seat",
        stories.last_to_stop_is_late,
        seed=3,
    ),
    "starts_beside_tool": Mutant(
        [("cluster.planning", "await_defrag,\n    advance", "advance")],
        "tool",
        stories.all_fragmented,
    ),
}
