"""
Decides whether a sole voter restores its backups over damaged data. Pure.

This is ``recovery.onDamage: restore``, the one exception to "Local data wins" in
docs/internals/safety.rst. It only chooses the backup, in each turn anew. The restore is
the usual one, which sets the old data aside last, when the new data is complete.

Note [The last write]

Each write, also of a member or a lease, goes to the WAL first, so the WAL's
modification time is that of the last write. e2d notes that time before it starts etcd,
since a start that fails may change it. If such a start adds an entry, or an earlier e2d
made it, the time is too late, and an operator decides.

The time of a backup is from the same clock, since there is one voter. An idle
cluster's backup is old, but each heartbeat with its revision shows that it is complete.
A change log that reaches beyond the last heartbeat was stored after an outage. Its time
does not count, since it has no users and roles, and no snapshot could save those.

Note [Salvage]

A database beside a damaged WAL may have acknowledged writes that the backups lack. So a
job first checks it, and stores those writes as at a stop. The restore begins when the
store shows them, and halts if they cannot be stored. Only a database whose content
fails the check is given up. That check also decides about an error of etcd which damage
and a failing disk can both cause.
"""

from __future__ import annotations

from datetime import datetime, timedelta

from attrs import evolve

from e2d.advice import Advice, Command
from e2d.advice.problem import printed
from e2d.advice.recovery import restore_command
from e2d.cluster.guards import recovery_forbidden
from e2d.cluster.jobs import job_for, start_when_due
from e2d.cluster.recovery.steps import Salvage, Salvaged, StartJob
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Obstacle, Wait
from e2d.model import (
    ChildFailed,
    HoldsMember,
    JobKind,
    NewestBackup,
    ProblemKind,
    Serving,
    Starting,
    StoredCluster,
    Unreadable,
)
from e2d.model.codes import Code
from e2d.model.recovery import DamageRestore
from e2d.model.store import ClusterFolder

FAILED_STARTS = 3
"""How many starts of etcd in a row must fail on damaged data."""

MAX_LOSS = timedelta(minutes=1)
"""The longest time between the end of the backups and the last write to the data."""

MIN_PAUSE = timedelta(days=1)
"""The least time between two such restores: damage that returns has another cause."""


def damage_restore(situation: Situation) -> DamageRestore | None:
    """The restore over damaged data that is due now; None if there is none."""
    written_at = _written_at(situation)
    if not is_damaged(situation) or _obstacle(situation) or written_at is None:
        return None
    # A power failure may have reset the clock, and its correction is no day's pause.
    at = max(situation.observation.now_at, written_at)
    return DamageRestore(written_at=written_at, at=at)


def is_damaged(situation: Situation) -> bool:
    """
    Whether ``recovery.onDamage`` is ``restore``, and the damage is certain, or is
    likely and no check of the database has ruled it out: see Note [Salvage].
    """
    child = situation.observation.child
    if not situation.policy.restores_damaged or isinstance(child, Starting | Serving):
        return False
    if _is_certain(situation):
        return True
    job = situation.observation.jobs.get(JobKind.SALVAGE)
    is_cleared = (
        job is not None
        and job.result == Salvaged(is_intact=True)
        and isinstance(job.request, Salvage)
        and not job.request.is_certain
        and job.request.written_at == _written_at(situation)
    )
    return _failed_starts(situation) >= FAILED_STARTS and not is_cleared


def _failed_starts(situation: Situation) -> int:
    """How often in a row etcd has failed, if its last error suggests damage."""
    child = situation.observation.child
    holds = isinstance(situation.observation.data, HoldsMember)
    if not (holds and isinstance(child, ChildFailed)):
        return 0
    return child.times if child.problem.kind is ProblemKind.DATA_CORRUPT else 0


def _is_certain(situation: Situation) -> bool:
    child = situation.observation.child
    data = situation.observation.data
    if not isinstance(data, HoldsMember):
        return isinstance(data, Unreadable) and data.damaged is not None
    return data.damage is not None or (
        isinstance(child, ChildFailed)
        and min(_failed_starts(situation), child.times_alike) >= FAILED_STARTS
        and (child.problem.proves_damage or data.is_truncated)
    )


def salvage_first(situation: Situation) -> StartJob | Wait | Halt | None:
    """The step that must precede a restore over damaged data; see Note [Salvage]."""
    if (damage := damage_restore(situation)) is None:
        return None
    view = situation.recovery
    stored = view.stored[-1]
    request = Salvage(
        folder=ClusterFolder(
            lineage=stored.lineage,
            generation=stored.generation,
            cluster_id=stored.cluster_id,
        ),
        written_at=damage.written_at,
        is_certain=_is_certain(situation),
    )
    job = job_for(situation.observation, request)
    newest = view.store.newest
    if job and isinstance(job.result, Salvaged):
        if newest and (newest.revision or 0) >= job.result.revision:
            return None
    elif start := start_when_due(situation.observation, request):
        return start
    if problem := job and (job.problem or job.last_problem):
        return Halt(
            code=Code.RESTORE_FAILED,
            reason=Advice(
                "the data is damaged, but a restore may lose writes that are intact in"
                " etcd's database: ",
                problem,
            ),
            remedy=Advice(
                "fix the cause, and e2d retries; or keep those writes with ",
                restore_command("FILE"),
                ", where FILE is member/snap/db in the data directory; or, to restore"
                " without them, run ",
                restore_command(),
            ),
        )
    return Wait(
        code=Code.RESTORING,
        reason="the data is damaged: before it restores, e2d checks etcd's database,"
        " and stores its last writes",
    )


def restoring_remedy(situation: Situation) -> str | None:
    """The advice in place of the steps by hand, if e2d restores or is about to."""
    is_counting = 0 < _failed_starts(situation) < FAILED_STARTS
    if not situation.policy.restores_damaged or _obstacle(situation):
        return None
    if not (is_counting or is_damaged(situation)):
        return None
    return Advice(
        "wait: e2d restores damaged data by itself (recovery.onDamage); to prevent"
        " that, run ",
        Command("e2d recover --stop"),
    )


def halt_on_damage(situation: Situation) -> Halt | None:
    """Halt instead of starting etcd on damage that it would not report."""
    data = situation.observation.data
    if not isinstance(data, HoldsMember) or data.damage is None:
        return None
    return Halt(
        code=Code.UNREADABLE,
        reason=data.damage,
        remedy=Advice(
            "delete nothing, and check the disk. To go on with the keys in the"
            " database, run ",
            Command("e2d recover"),
            "; to take the newest backup instead, run ",
            restore_command(),
        ),
    )


def explain_not_restored(step: Obstacle, situation: Situation) -> Obstacle:
    """Add why ``recovery.onDamage: restore`` does not act to a report of a failure."""
    if step is None:
        return None
    if step.code is Code.BACKING_OFF and (remedy := restoring_remedy(situation)):
        return evolve(step, remedy=remedy)
    if is_damaged(situation):
        reason = _obstacle(situation)
    elif situation.policy.restores_damaged and isinstance(step, Halt):
        reason = "this error does not prove that the data is damaged"
    else:
        return step
    if not reason or step.code not in (Code.BACKING_OFF, Code.GAVE_UP, Code.UNREADABLE):
        return step
    clause = "; despite recovery.onDamage, nothing is restored: "
    if (order := situation.recovery.order) and order.by is None:  # e2d has stopped it
        remedy = Advice("to restore the newest backup, run ", restore_command())
        step = evolve(step, remedy=remedy)
    return evolve(step, reason=Advice(step.reason, clause, reason))


def _written_at(situation: Situation) -> datetime | None:
    data = situation.observation.data
    return data.written_at if isinstance(data, HoldsMember | Unreadable) else None


def _obstacle(situation: Situation) -> str | None:
    """Why an operator must decide about the damaged data; None if e2d may restore."""
    view = situation.recovery
    store = view.store
    if reason := _why_forbidden(situation):
        return reason
    if problem := store.error or store.doubt:
        return Advice("the backups cannot be relied on: ", problem)
    if store.newest is None or not view.stored:
        return "the snapshot store has no backup of this cluster"
    stored = view.stored[-1]
    return (
        _why_unfit(situation, store.newest, stored)
        or _why_not_alone(situation, stored)
        or _why_not_covered(situation, store.newest, stored)
    )


def _why_forbidden(situation: Situation) -> str | None:
    observation = situation.observation
    view = situation.recovery
    last = view.committed and view.committed.damage
    if not situation.policy.restores_snapshots:
        return "recovery.mode is manual"
    if last and observation.now_at - last.at < MIN_PAUSE:
        return "e2d has restored damaged data within the last day"
    if view.order is not None:
        return view.order.problem or "a recovery was requested or stopped"
    if wait := recovery_forbidden(situation):
        return wait.reason
    return printed(observation.recovery_problem or observation.aside_problem)


def _why_unfit(
    situation: Situation, newest: NewestBackup, stored: StoredCluster
) -> str | None:
    """Why the newest backup may not be that of this data, or is not to be restored."""
    view = situation.recovery
    policy = situation.policy
    own = view.local.member.cluster_id if view.local.member else None
    is_own = own == newest.cluster_id == stored.cluster_id
    if not is_own or newest.lineage != stored.lineage or view.successor(own):
        return "the newest backup may be of another cluster"
    if newest.is_shared:
        return "a clone of this cluster has also written backups"
    if view.store.is_older_than(policy.max_backup_age, situation.observation.now_at):
        return "the newest backup is older than recovery.maxAge"
    return view.store.name_problem(policy.cluster_name)


def _why_not_alone(situation: Situation, stored: StoredCluster) -> str | None:
    """
    Why there may be another member. The heartbeat may be a minute old, so the data's
    own list must agree. If that is unreadable, the nodes that could have joined count.
    """
    observation = situation.observation
    view = situation.recovery
    data = observation.data
    own = {view.local.member and view.local.member.member_id}
    listed = data.members if isinstance(data, HoldsMember) else ()
    if (
        (situation.policy.required_size, stored.size) != (1, 1)
        or not stored.voters
        or {member.member_id for member in (*stored.voters, *listed)} != own
        or view.others
        or observation.data_holders
    ):
        return "this node may not be the only member"
    is_unheard = observation.unreached_seeds or observation.failed_discovery
    has_heard_all = situation.has_listened and not is_unheard
    if not (listed or situation.policy.is_standalone or has_heard_all):
        return "discovery has not ruled out other members yet"
    return None


def _is_past_heartbeat(situation: Situation, stored: StoredCluster) -> bool:
    """Whether the data is known to have a write that the heartbeat does not count."""
    data = situation.observation.data
    if not isinstance(data, HoldsMember):
        return False
    index = data.last_entry.index if data.last_entry else 0
    return (data.revision or 0) > stored.revision or 0 < stored.raft_index < index


def _why_not_covered(
    situation: Situation, newest: NewestBackup, stored: StoredCluster
) -> str | None:
    """Why a restore may lose more than `MAX_LOSS`: see Note [The last write]."""
    written_at = _written_at(situation)
    if not (written_at and newest.taken_at and stored.heartbeat_at and newest.revision):
        return "the time of the last write, or of the last backup, is not known"
    known_write_at = newest.taken_at
    if _is_past_heartbeat(situation, stored):
        known_write_at = max(known_write_at, stored.heartbeat_at)
    if known_write_at - written_at > MAX_LOSS:
        return "the WAL is older than the backups, so its time cannot be trusted"
    # e2d records each snapshot in etcd, which is one more revision.
    own_writes = 1 if newest.source.revision is None else 0
    saved_at = stored.heartbeat_at
    if newest.revision + own_writes < stored.revision:
        saved_at = min(saved_at, newest.taken_at)
    if written_at - saved_at > MAX_LOSS:
        end = "end at"
        if newest.taken_at > saved_at:
            end = (
                f"have the keys up to {newest.taken_at:%F %T} UTC, but may lack changes"
                " of users and roles after"
            )
        return (
            f"the backups {end} {saved_at:%F %T} UTC, over a minute before the last"
            f" write to the data at {written_at:%F %T} UTC"
        )
    return None
