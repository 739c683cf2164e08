"""
Decides which node writes the change log, and estimates the data and time that losing
all machines would cost. Pure.

Note [Handing over the log]

The node that takes the snapshots writes the log. Nodes notice a new leader seconds
apart, each in its own control loop. So a writer continues until another node reports
that it is writing. It also continues through an election, for up to `ELECTION_SECONDS`
without a quorum. Two simultaneous writers do no harm.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime
from math import inf

from attrs import evolve

from e2d.advice import Advice
from e2d.advice.problem import Problem, printed
from e2d.cluster.backups.cautious import must_not_write
from e2d.cluster.backups.other_store import other_store_problem
from e2d.cluster.backups.read_back import lost_writes
from e2d.cluster.backups.snapshots import (
    own_snapshot,
    should_take_snapshots,
    unsaved_for,
)
from e2d.cluster.conditions import BackupInDoubt, Condition
from e2d.cluster.diagnosis.quorum import seconds_without_quorum
from e2d.cluster.diagnosis.settings import (
    has_minority_store,
)
from e2d.cluster.observation import Observation
from e2d.cluster.recovery.cautious import recovery_after
from e2d.cluster.recovery.proposing import CLAIM_SECONDS
from e2d.cluster.recovery.quarantine import is_quarantined
from e2d.cluster.recovery.two_clusters import RESTING_SECONDS, other_generation
from e2d.cluster.recovery.watching import WATCHED_INTERVALS, watched_interval
from e2d.cluster.situation import Situation
from e2d.model import ChangeLogState, GossipState, Serving, StoreState
from e2d.model.codes import Code
from e2d.model.summary import LossCost

RARE_INTERVAL = 3600.0
"""Seconds between two snapshots while the change log allows them to be rare."""

STUCK_SECONDS = 600.0
"""
The lag, in seconds, beyond which the change log counts as stuck, so that snapshots are
due at their normal interval again.
"""

ELECTION_SECONDS = 15.0
"""Seconds for which the writer of the change log continues without a quorum."""

NEWS_SECONDS = 10.0
"""Seconds that it may take to learn that another node has fallen behind or died."""

RESTORE_START_SECONDS = 3.0
_RESTORE_BYTES_PER_SECOND = 60e6
_RESTORE_REVISIONS_PER_SECOND = 50_000
"""
The speed at which a restore replays changes from a directory, on two cores.

See docs/internals/benchmarks.rst.
"""

_REQUEST_SECONDS = 0.004
"""
Estimated seconds to request a change log object; see the manual's "A distant store".
"""

_MERGED_OBJECTS = 180
"""
The maximum number of objects in an hour of merged change log: one for each of 60
minutes, and 120 recent segments.
"""

_NOT_RESTORED = "a total loss would not be restored automatically: "
_NONE_YET = "this cluster has no snapshot yet"


def snapshot_interval(situation: Situation) -> float:
    """
    Seconds between two snapshots of a cluster that changes, if the change log works.

    Snapshots are rare only if all nodes have the change log on, since a node without it
    would restore only the snapshot.
    """
    states = (peer.state for peer in situation.peers if peer.state is not None)
    logs = (situation.observation.change_log, *(state.change_log for state in states))
    lags = [_own_lag(situation.observation), *other_writers(situation).values()]
    is_stuck = min(filter(None, lags), default=0) > STUCK_SECONDS
    policy = situation.policy
    is_known = all(log and log.is_on for log in logs)
    is_rare = policy.rare_snapshots and is_known and not is_stuck
    return RARE_INTERVAL if is_rare else policy.snapshot_interval


def should_write_log(situation: Situation) -> bool:
    """Whether this node writes the change log: see Note [Handing over the log]."""
    if should_take_snapshots(situation, snapshot_interval(situation)):
        return True
    observation = situation.observation
    return (
        _own_lag(observation) is not None
        and isinstance(observation.child, Serving)
        and seconds_without_quorum(observation) < ELECTION_SECONDS
        and not is_quarantined(situation)
        and not other_writers(situation)
        and not (observation.keys and must_not_write(situation))
    )


def other_writers(situation: Situation) -> dict[str, int]:
    """The other reachable writers of the change log, each with its lag in seconds."""
    return {
        name: log.lag_seconds
        for name, log in _other_logs(situation)
        if log.lag_seconds is not None
    }


def working_writer(situation: Situation) -> str | None:
    """Another node that writes the change log, and reports no failure of its store."""
    agents = situation.observation.agents
    failing: set[str] = {
        peer.name
        for peer in situation.peers
        if peer.state and not peer.state.offers_store
    }
    failing.update(
        agent.name for agent in (agents.all if agents else ()) if agent.fails
    )
    return min(other_writers(situation).keys() - failing, default=None)


def _other_logs(situation: Situation) -> Iterator[tuple[str, ChangeLogState]]:
    """Yield the name and change log state of each other reachable node or agent."""
    for peer in situation.peers:
        if peer.alive and peer.state and peer.state.change_log:
            yield peer.name, peer.state.change_log
    if (agents := situation.observation.agents) is not None:
        yield from (
            (agent.name, agent.change_log) for agent in agents.all if agent.change_log
        )


def log_is_written(situation: Situation) -> bool:
    """Whether any node is writing the change log."""
    return _own_lag(situation.observation) is not None or bool(other_writers(situation))


def _own_lag(observation: Observation) -> int | None:
    log = observation.change_log
    return None if log is None else log.lag_seconds


def total_loss(
    situation: Situation,
    own: LossCost,
    *,
    now_at: datetime,
    tick: float,
    merges: bool = True,
) -> LossCost:
    """
    Estimate the data loss and downtime if all machines were lost now. All forms of the
    status show this estimate.

    :param own: this node's own figures. Their loss is the lag of the change log.
    :param tick: seconds between two segments. It is added to the lag, which leaves out
        one such interval while the log is idle.
    :param merges: whether segments can be merged; False if this node has found that the
        store denies removals.
    """
    observation = situation.observation
    delay = NEWS_SECONDS + max(0.0, (now_at - observation.now_at).total_seconds())
    lags = [own.loss_seconds]
    users = [own.users_unsaved_seconds]
    reasons = [own.unrestorable]
    unknown = own.users_unknown
    peers = situation.peers
    suspects = {
        peer.name for peer in peers if peer.gossip_state is not GossipState.ALIVE
    }
    for name, log in _other_logs(situation):
        users.append(log.users_seconds and log.users_seconds + delay)
        reasons.append(log.unrestorable)
        unknown |= log.users_unknown
        if name not in suspects:  # such a node may have died
            lags.append(log.lag_seconds and log.lag_seconds + delay)
    users_seconds = max(
        (seconds for seconds in users if seconds is not None), default=None
    )
    unrestorable = next(filter(None, reasons), None)
    cost = LossCost(
        users_unsaved_seconds=users_seconds,
        unrestorable=unrestorable,
        users_unknown=unknown,
    )
    no_promise, may_be_moving = (
        other_store_problem(situation)
        if has_minority_store(situation)
        else (_no_promise(situation, unrestorable), False)
    )
    if no_promise or own_snapshot(observation) is None:
        return evolve(cost, no_promise=no_promise, store_may_be_moving=may_be_moving)
    bounds = [lag + tick for lag in lags if lag is not None]
    if (unsaved := unsaved_for(observation)) >= 0:  # else this node's clock is behind
        bounds.append(unsaved + delay)
    loss = max(min(bounds), users_seconds or 0) if bounds else None
    cost = evolve(cost, loss_seconds=loss)
    if unread := _store_problem(observation):
        # The store is only unreadable, so the loss is known.
        return evolve(cost, no_promise=str(unread))
    if problem := situation.recovery.store.name_problem(situation.policy.cluster_name):
        return evolve(cost, no_promise=_not_restored(observation, problem))
    if observation.agents is not None:
        # An operator restores, so there is no time to promise.
        return cost
    cost = evolve(cost, no_promise=_needs_operator(situation))
    is_merged = merges and not _peer_cannot_remove(situation)
    return _with_restore_time(
        cost, situation, tick, _MERGED_OBJECTS if is_merged else inf
    )


def _peer_cannot_remove(situation: Situation) -> bool:
    return any(
        peer.state.summary.has_warning(Code.APPEND_ONLY.value)
        for peer in situation.peers
        if peer.state and peer.state.summary
    )


def _not_restored(observation: Observation, reason: str | None) -> str:
    if observation.agents is not None:
        return Advice("the newest data may not be restorable: ", reason)
    return Advice(_NOT_RESTORED, reason)


def _needs_operator(situation: Situation) -> str | None:
    if not situation.policy.restores_snapshots:
        return f"{_NOT_RESTORED}recovery.mode is manual"
    store = situation.recovery.store
    if store.only_seals:
        return f"{_NOT_RESTORED}this node has no private key"
    if store.is_older_than(
        situation.policy.max_backup_age, situation.observation.now_at
    ):
        return f"{_NOT_RESTORED}the newest backup is older than recovery.maxAge"
    return None


def backup_conditions(observation: Observation) -> Sequence[Condition]:
    """Return `BackupInDoubt` while a cluster with a snapshot has a store problem."""
    is_in_doubt = own_snapshot(observation) and _store_problem(observation)
    return (BackupInDoubt(),) if is_in_doubt else ()


def lasting_doubt(observation: Observation) -> Problem | None:
    """The store's problem, once a second listing has confirmed it."""
    lasts = (observation.lasted(BackupInDoubt()) or 0.0) >= 2 * RESTING_SECONDS
    return _store_problem(observation) if lasts else None


def lost_backup(situation: Situation) -> str | None:
    """A warning if the store has lost all or part of this cluster's newest backup."""
    observation = situation.observation
    store = observation.store
    if store is None or not _is_listed_after_upload(observation):
        return None
    # With two clusters the loss may be the other's, and they have their own warning.
    if other_generation(situation) is not None or has_minority_store(situation):
        return None
    if store.has_lost or store.state is StoreState.EMPTY:
        return _not_restored(observation, _why_unrestorable(observation))
    return None


def _is_listed_after_upload(observation: Observation) -> bool:
    """Whether the store was listed since this cluster's newest snapshot was stored."""
    store, last = observation.store, own_snapshot(observation)
    if store is None or last is None:
        return False
    upload_age = (observation.now_at - last.taken_at).total_seconds() - last.seconds - 2
    return observation.now - store.asked_at <= upload_age


def _store_problem(observation: Observation) -> Problem | None:
    """A warning if this node cannot read the store, or could not restore from it."""
    store = observation.store
    if store is not None and store.state is StoreState.UNCLEAR:
        # Other nodes, and new machines, may well reach it.
        unread = "this node cannot read the snapshot store to check it: "
        return store.finding.after(unread)
    if store is None or not (reason := _why_unrestorable(observation)):
        return None
    problem = store.problem or Problem(reason)  # the copy's error has a remedy
    return evolve(problem, text=_not_restored(observation, problem.text))


def _why_unrestorable(observation: Observation) -> str | None:
    """Why the store, as last listed, would not restore the newest snapshot."""
    store, last = observation.store, own_snapshot(observation)
    if store is None or last is None:
        return store.doubt if store else None
    stored = store.newest.revision if store.newest else None
    if stored is not None and stored < last.revision:
        missing = "the snapshot store lacks the newest snapshot"
    elif store.unlisted or store.state is StoreState.EMPTY:
        missing = store.doubt or "the snapshot store is empty"
    else:
        return store.doubt
    # A listing from before the upload raises no doubt, but it ends none either.
    was_in_doubt = observation.lasted(BackupInDoubt()) is not None
    return missing if was_in_doubt or _is_listed_after_upload(observation) else None


def _no_promise(situation: Situation, unrestorable: str | None) -> str | None:
    """
    Why the loss cannot be estimated, if so.

    :param unrestorable: the reason that a writer of the change log gives, if any.
    """
    observation = situation.observation
    keys = observation.keys
    is_unrecognized = observation.agents is not None and keys is None
    reason = printed(lost_writes(situation)) or _why_unrestorable(observation)
    if not is_unrecognized and other_generation(situation) is not None:
        reason = "two clusters use the snapshot store"
    if reason is None and keys and observation.status and not own_snapshot(observation):
        if keys.snapshot is not None:
            return f"a total loss would cost all changes since the restore: {_NONE_YET}"
        reason = _NONE_YET
    reason = unrestorable or reason
    return reason and _not_restored(observation, reason)


def expected_restore_seconds(
    database_bytes: int, revisions: int, objects: float
) -> float:
    """
    Estimate the seconds that a restore takes on the machine that ran e2d's benchmarks.

    :param revisions: how many revisions are replayed on top of the snapshot.
    :param objects: how many files are fetched from the snapshot store.
    """
    return (
        RESTORE_START_SECONDS
        + database_bytes / _RESTORE_BYTES_PER_SECOND
        + revisions / _RESTORE_REVISIONS_PER_SECOND
        + objects * _REQUEST_SECONDS
    )


def _with_restore_time(
    cost: LossCost, situation: Situation, tick: float, max_objects: float
) -> LossCost:
    """
    Add to ``cost`` the estimated time until a restored cluster accepts writes.

    The estimate is scaled by the speed of the last successful drill.

    :param tick: the seconds between two segments.
    :param max_objects: the maximum number of change log objects that a restore would
        read.
    """
    observation = situation.observation
    policy = situation.policy
    keys = observation.keys
    status = observation.status
    last = own_snapshot(observation)
    assert keys and status and last
    revisions = status.revision - last.revision if log_is_written(situation) else 0
    ticks = (observation.now_at - last.taken_at).total_seconds() / tick
    objects = max(0, min(revisions, ticks, max_objects))
    work = expected_restore_seconds(status.db_size_bytes, max(0, revisions), objects)
    work *= ((keys.drill and keys.drill.time_percent) or 100) / 100
    # These waits run side by side: see `e2d.cluster.recovery.watching`. So does some of
    # the work, but the estimate should rather be too high.
    stored = next(reversed(situation.recovery.stored), None)
    watch = WATCHED_INTERVALS * watched_interval(policy, stored)
    listening = policy.listen_patience if policy.discovery_keys else 0.0
    after = recovery_after(situation) or 0.0
    silence = 0.0 if observation.instances.placements else after
    here = listening if observation.unreached_seeds else 0.0
    if situation.membership is None or len(situation.membership.voters) == 1:
        here = max(here, watch) + CLAIM_SECONDS
    moved = work + max(watch, listening, silence) + CLAIM_SECONDS
    return evolve(cost, restore_seconds=work + here, restore_elsewhere_seconds=moved)
