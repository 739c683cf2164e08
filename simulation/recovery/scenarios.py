"""The scenarios of recoveries: a story, a configuration, and faults on top."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import nullcontext
from functools import partial
from math import inf
from tempfile import TemporaryDirectory

from attrs import evolve, frozen

from e2d.cluster.policy import Policy
from e2d.model import DataState, NeverWritten
from simulation.cluster.gossip_ring import gossip_ring
from simulation.cluster.parts import REAL_PARTS, DaemonParts
from simulation.cluster.ring import MakeRing, instant_ring
from simulation.cluster.simulation import PATIENCE, ClusterSimulation
from simulation.cluster.stores import SimulatedStore
from simulation.etcd.data_directory import FakeDataDirectory
from simulation.recovery import (
    image_stories,
    list_stories,
    log_stories,
    rival_stories,
    stories,
    twin_stories,
)
from simulation.recovery.faults import (
    DISK_LOSSES,
    KILLS,
    LIES,
    PARTITIONS,
    Fault,
    RecoveryFaults,
)
from simulation.recovery.invariants import RecoveryInvariants
from simulation.recovery.log_invariants import LogInvariants
from simulation.recovery.run import RecoveryRun
from simulation.swim.simulation import PropertyViolated

__all__ = ["SCENARIOS", "RecoveryScenario"]

STORED = evolve(PATIENCE, store="memory://", snapshot_interval=15.0)
AFTER = evolve(STORED, recovery_after=60.0)
SURVIVOR = evolve(STORED, restores_from_survivors=True)
NO_STORE_SURVIVOR = evolve(SURVIVOR, store=None)
HOURLY = evolve(STORED, snapshot_interval=60.0, rare_snapshots=True)
RARE = evolve(HOURLY, snapshot_interval=3600.0)
HOURLY_SURVIVOR = evolve(HOURLY, restores_from_survivors=True)

WHILE_SERVING = 70.0
"""Seconds in which a daemon that serves finds the claim against its cluster."""

_USER_PAUSES = (0.7, 5.0)
"""Mean seconds between further writes beside a log: few ticks are idle, or many."""

CALM = 10.0
TOLD = 120
"""How many lines of the logs are printed with a failure."""


class _Directory(FakeDataDirectory):
    """
    Names a running learner that has no entry yet, as the real directory does.

    See Note [Log of a new learner] in `e2d.etcd.data.examination`.
    """

    def _state(self) -> DataState:
        state, data = super()._state(), self._mount.disk.etcd
        if isinstance(state, NeverWritten) and data is not None and data.node.running:
            return data.holds
        return state


@frozen
class RecoveryScenario:
    """
    What each seed goes through. Besides `RecoveryInvariants`, these must hold:

    ``unwanted``
        Nothing is restored or set aside where the story says so.
    ``untold``
        Both sides report two clusters that nothing has stopped, and a node says why
        it halts.
    ``old data``
        Rolled-back disks serve no client unless an operator has chosen them.
    ``comeback``
        Once the faults end, there is one healthy cluster again in bounded time.

    :param helped: whether that may take an operator's commands, beyond the story's.
    :param overlap: as of `RecoveryInvariants`.
    :param logs: whether the daemons keep a change log, and `LogInvariants` hold.
    :param lock_ttl: as of `RecoveryInvariants`.
    """

    story: Callable[[RecoveryRun], None]
    policy: Policy = STORED
    size: int = 3
    faults: Sequence[Fault] = ()
    helped: bool = False
    overlap: float | None = None
    parts: DaemonParts = REAL_PARTS
    make_ring: MakeRing = instant_ring
    logs: bool = False
    lock_ttl: int = 0

    def run(self, seed: int) -> int:
        """
        Run it with one seed.

        :return: how many restores were committed.
        :raises PropertyViolated: an invariant was violated.
        """
        with TemporaryDirectory() if self.logs else nullcontext() as spools:
            return self._simulate(seed, spools)

    def _simulate(self, seed: int, spools: str | None) -> int:
        simulation = ClusterSimulation(
            seed=seed,
            size=self.size,
            parts=evolve(self.parts, directory=_Directory),
            policy=self.policy,
            make_ring=self.make_ring,
            spools=spools,
            walls=seed // 2 % 2 if self.logs else 1.0,
        )
        checks = RecoveryInvariants(simulation, self.overlap)
        checks.lock_ttl = self.lock_ttl
        simulation.watches.append(checks.look)
        store = None if self.policy.store is None else SimulatedStore(simulation.random)
        if store is not None and (seed + 1) % 4 == 0:
            store.page_size = 4  # Note [Skipping] in `e2d.snapshots.reading.outline`
        if store is not None and (seed + 1) % 5:
            store.now = lambda: simulation.now
        for host in simulation.hosts:
            host.store = store
        run = RecoveryRun(simulation, checks, store)
        if store is not None and self.logs:
            run.log = LogInvariants(simulation, checks, store)
            simulation.watches.append(run.log.look)
            run.write_at_random(simulation.random.choice(_USER_PAUSES))
        try:
            self._run(run)
        except PropertyViolated as violation:
            lines = (
                str(violation),
                *list(simulation.lines)[-TOLD:],
                *_plans(simulation),
            )
            raise PropertyViolated(violation.property, "\n".join(lines)) from None
        finally:
            simulation.end()
        return len(checks.committed)

    def _run(self, run: RecoveryRun) -> None:
        faults = RecoveryFaults(run, self.faults)
        if self.faults:
            run.begin_faults = faults.begin
        self.story(run)
        faults.end()
        run.simulation.run(CALM)
        if self.helped:
            run.recover_with_help()
        run.until(run.is_whole)
        run.expect_no_restore(CALM)


def _plans(simulation: ClusterSimulation) -> Iterator[str]:
    for host in simulation.hosts:
        if host.daemon is not None:
            report = host.daemon.view.report()
            plan = report.plan
            yield f"{host.name} ({report.data}) {plan.kind}: {plan.reason}"


_HARMLESS = (*KILLS, *PARTITIONS, *LIES)
"""After these all data is still there."""

_ALL = (*_HARMLESS, *DISK_LOSSES)
_S = RecoveryScenario
_L = partial(RecoveryScenario, policy=HOURLY, logs=True)

SCENARIOS = {
    "in_place": _S(stories.replaced_in_place),
    "in_place_alone": _S(stories.replaced_in_place, size=1, faults=KILLS),
    "in_place_at_once": _S(
        stories.replaced_in_place, evolve(STORED, serves_at_once=True), faults=KILLS
    ),
    "in_place_kills": _S(stories.replaced_in_place, faults=_HARMLESS),
    "in_place_lies": _S(stories.replaced_in_place, faults=LIES),
    "in_place_disks": _S(stories.replaced_in_place, faults=_ALL, helped=True),
    "larger": _S(stories.replaced_by_more, faults=_HARMLESS),
    "elsewhere": _S(stories.replaced_elsewhere, AFTER, faults=_HARMLESS),
    "lost_twice": _S(stories.lost_twice),
    "lost_twice_lies": _S(stories.lost_twice, faults=LIES),
    "local_stores": _S(stories.local_stores, faults=KILLS),
    "lying_store": _S(stories.lying_store),
    "backups_hidden": _S(stories.backups_hidden, evolve(STORED, require_snapshot=True)),
    "lost_answers": _S(stories.lost_answers),
    "generation_skipped": _S(stories.generation_skipped),
    "two_groups": _S(stories.two_groups, AFTER),
    "two_groups_kills": _S(
        stories.two_groups,
        AFTER,
        faults=(*KILLS, *LIES),
        helped=True,
        overlap=WHILE_SERVING,
    ),
    "two_foundings": _S(stories.two_foundings),
    "partition": _S(stories.empty_beyond_a_partition),
    "partition_after": _S(stories.empty_beyond_a_partition, AFTER),
    "partition_outage": _S(stories.outage_beside_a_partition, AFTER),
    "twin": _S(twin_stories.beside_a_pause),
    "twin_alone": _S(twin_stories.lies_in_wait, size=1),
    "twin_from_image": _S(twin_stories.from_an_image, size=1),
    "twin_waits": _S(twin_stories.lies_in_wait),
    "twin_restarts": _S(twin_stories.restarts_early, HOURLY),
    "twin_interrupted": _S(twin_stories.is_interrupted, size=1),
    "twin_sleeps": _S(twin_stories.sleeps, size=1),
    "twin_replaces_rebooted": _S(twin_stories.replaces_after_reboot),
    "twin_takes_over": _S(twin_stories.takes_over),
    "twin_replaces": _S(twin_stories.replaces, size=1),
    "twin_joins": _S(twin_stories.joins_later),
    "twin_in_outage": _S(twin_stories.during_an_outage),
    "twin_after_outage": _S(twin_stories.after_an_outage),
    "twin_unnoticed": _S(twin_stories.beside_a_silent_cluster),
    "minority_replaced": _S(stories.minority_replaced),
    "replacement_missed": _L(list_stories.replacement_missed),
    "replacement_stored": _L(list_stories.replacement_stored),
    "growth_missed": _L(list_stories.growth_missed),
    "evicted_first": _S(list_stories.evicted_boots_first, NO_STORE_SURVIVOR),
    "evicted_first_stale_store": _S(list_stories.evicted_boots_first, SURVIVOR),
    "evicted_returns": _S(list_stories.evicted_voter_returns),
    "learner_returns": _S(list_stories.learner_returns, evolve(STORED, spares=1)),
    "evicted_unaware": _S(list_stories.evicted_knows_no_successor, NO_STORE_SURVIVOR),
    "unlisted_returns": _S(list_stories.unlisted_voter_returns),
    "former_members": _S(list_stories.lost_beside_former_members, size=5),
    "former_members_alone": _S(list_stories.lost_beside_former_members),
    "restorer_outdated": _S(list_stories.restorer_outdated, size=5),
    "one_disk_left": _S(stories.one_disk_left),
    "back_during": _S(stories.back_during, AFTER, helped=True),
    "back_during_order": _S(stories.back_during, helped=True),
    "back_during_faults": _S(
        stories.back_during, AFTER, faults=_ALL, helped=True, overlap=WHILE_SERVING
    ),
    "back_at_the_claim": _S(stories.back_at_the_claim, AFTER),
    "minority_back": _S(stories.minority_back, AFTER),
    "majority_back": _S(stories.majority_back, AFTER),
    "majority_back_order": _S(stories.majority_back),
    "majority_back_kills": _S(stories.majority_back, AFTER, faults=KILLS, helped=True),
    "not_stopped": _S(stories.not_stopped, overlap=inf),
    "staging_lost": _S(rival_stories.all_lost, overlap=inf),
    "staging_kept": _L(rival_stories.kept, overlap=inf),
    "staging_kept_no_log": _S(rival_stories.kept, RARE, overlap=inf),
    "staging_returns": _S(rival_stories.given_up_returns, overlap=inf),
    "staging_survivor": _S(rival_stories.loses_quorum, SURVIVOR, overlap=inf),
    "late_heartbeat": _L(rival_stories.late_heartbeat),
    "late_claim": _S(stories.store_down_at_the_restore),
    "cut_off": _S(stories.cut_off_from_all, AFTER, overlap=WHILE_SERVING),
    "survivors": _S(stories.majority_dead, PATIENCE, size=5),
    "survivors_faults": _S(stories.majority_dead, size=5, faults=_ALL, helped=True),
    "survivor_mode": _S(stories.majority_replaced, SURVIVOR, size=5),
    "survivor_mode_faults": _S(
        stories.majority_replaced, SURVIVOR, size=5, faults=_ALL, helped=True
    ),
    "survivor_mode_no_store": _S(
        stories.majority_replaced,
        NO_STORE_SURVIVOR,
        size=5,
        faults=(*KILLS, *PARTITIONS),
    ),
    "majority_away": _S(stories.majority_away, evolve(SURVIVOR, serves_at_once=True)),
    "majority_not_dead": _S(stories.majority_not_dead),
    "only_cut_off": _S(stories.only_cut_off),
    "removed_while_cut_off": _S(stories.removed_while_cut_off),
    "stale_survivor": _S(stories.stale_survivor, SURVIVOR),
    "hurried": _S(stories.hurried, HOURLY),
    "lost_after_joining": _S(stories.lost_after_joining),
    "all_moved": _S(stories.all_moved, SURVIVOR, faults=_HARMLESS),
    "set_back": _S(stories.set_back),
    "set_back_kills": _S(stories.set_back, faults=_HARMLESS),
    "set_back_disks": _S(stories.set_back, faults=_ALL, helped=True),
    "lock_set_back": _S(stories.set_back_under_lock, lock_ttl=60),
    "lock_set_back_kills": _S(stories.set_back, faults=_HARMLESS, lock_ttl=60),
    "lock_in_place": _S(stories.replaced_in_place, faults=KILLS, lock_ttl=60),
    "lock_lost_twice": _S(stories.lost_twice, lock_ttl=60),
    "lock_survivors": _S(stories.majority_dead, PATIENCE, size=5, lock_ttl=60),
    "lock_survivor_mode": _S(stories.majority_replaced, SURVIVOR, size=5, lock_ttl=60),
    "restorer_killed": _S(stories.restorer_killed),
    "two_orders": _S(stories.two_orders, faults=_HARMLESS),
    "stopped": _S(stories.stopped, AFTER),
    "set_back_interrupted": _S(stories.set_back_interrupted),
    "survivors_interrupted": _S(
        stories.survivors_interrupted, size=5, make_ring=gossip_ring
    ),
    "image_alone": _S(image_stories.all_rolled_back, size=1),
    "image_of_all": _S(image_stories.all_rolled_back),
    "image_of_majority": _S(image_stories.majority_rolled_back),
    "image_without_store": _S(image_stories.one_without_store),
    "image_after_heartbeat": _L(image_stories.after_the_heartbeat, size=1),
    "power_cut": _L(image_stories.power_cut),
    "power_cut_alone": _L(image_stories.power_cut, size=1),
    "power_cut_store_hangs": _S(image_stories.store_hangs),
    "follower_first": _S(image_stories.follower_first),
    "follower_without_gossip": _S(image_stories.follower_without_gossip),
    "paused": _S(stories.paused),
    "manual": _S(stories.left_to_a_person, evolve(STORED, restores_snapshots=False)),
    "too_old": _S(stories.left_to_a_person, evolve(STORED, max_backup_age=100.0)),
    "log_total_loss": _L(log_stories.lost_under_writes),
    "log_total_loss_faults": _L(log_stories.lost_under_writes, faults=_HARMLESS),
    "log_handovers": _L(log_stories.handovers),
    "log_troubled": _L(log_stories.troubled),
    "log_outage": _L(log_stories.outage),
    "log_gap": _L(log_stories.gap),
    "log_spool_back": _L(log_stories.spool_comes_back),
    "log_damaged": _L(log_stories.damaged),
    "log_mended": _L(log_stories.mended),
    "log_patroni": _L(log_stories.lost_under_patroni),
    "log_patroni_survivor": _L(log_stories.lost_under_patroni, policy=HOURLY_SURVIVOR),
    "log_survivor": _L(log_stories.survivor_behind),
    "log_survivor_mode": _L(log_stories.survivor_behind, policy=HOURLY_SURVIVOR),
    "log_survivor_faults": _L(stories.majority_dead, size=5, faults=_ALL, helped=True),
    "log_leader_cut_off": _L(log_stories.leader_cut_off, policy=HOURLY_SURVIVOR),
    "log_new_term": _L(log_stories.lost_before_heartbeat, policy=HOURLY_SURVIVOR),
    "snapshot_new_term": _S(log_stories.lost_before_heartbeat, SURVIVOR),
    "log_survivor_damage": _L(
        log_stories.survivor_behind_damage, policy=HOURLY_SURVIVOR
    ),
}
"""By the names that tests use."""
