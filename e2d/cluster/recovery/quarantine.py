"""
The last steps of a restore, including the quarantine that keeps clients out of etcd.

See "Quarantine" and "No session outlasts a restore" in docs/internals/safety.rst.

Note [Counting the wait]

etcd first starts when the holders of revoked leases have given up. The commit takes off
the time for which the old cluster is known to have been down, and records the rest. The
restorer counts that from the commit, and again after a restart.

Note [Data that fills the quota]

No member can be added under the alarm NOSPACE, since that takes a key. So clients are
let in with one voter: they can read, and an operator can make room. The alarm is raised
before a learner is added, which would raise one too, and cannot be defragmented.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import ceil

from attrs import evolve

from e2d.advice import Advice, Command
from e2d.cluster.conditions import Condition, RestoreCommitted, SeemsLost
from e2d.cluster.jobs import job_for, start_when_due
from e2d.cluster.quota import is_full
from e2d.cluster.recovery.cautious import serves_at_once
from e2d.cluster.recovery.steps import (
    ClearVolatile,
    CompareKeys,
    InstallRestored,
    RaiseNoSpace,
    RecordRecovery,
    StopEtcd,
)
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Obstacle, Step, Wait
from e2d.cluster.wording import countdown
from e2d.model import (
    Alarm,
    DataKind,
    JobKind,
    RecoveryRecord,
    RestorePhase,
    RestoreProposal,
    Serving,
    SnapshotSource,
    Starting,
)
from e2d.model.codes import Code

_STOPPING_SECONDS = 24.0
"""
How long etcd may take to stop, by default. It seems lost meanwhile, and writes no
heartbeat, but still renews leases over the connections that it has.
"""


def install(situation: Situation) -> Step | None:
    """
    Return the step that moves restored data into the data directory, if that is due.

    If the data was installed and has been lost since, the step ends the restore.
    """
    view = situation.recovery
    committed = view.record.committed
    phase = view.record.phase
    if committed is not None and phase is RestorePhase.INSTALL:
        return InstallRestored(committed)
    if phase is not None and view.local.data in (DataKind.LOST, DataKind.EMPTY):
        return _enter_phase(
            situation,
            None,
            "ending the restore on this node: the restored data is gone from the data"
            " directory",
        )
    return None


def with_remaining_wait(
    situation: Situation, proposal: RestoreProposal
) -> RestoreProposal:
    """A proposal as it is committed: see Note [Counting the wait]."""
    # A restore that is replaced before it serves has not ended its own wait.
    earlier = (_wait_in(node.state.record) for node in situation.recovery.nodes)
    left = proposal.wait_seconds - _down_for(situation, proposal)
    seconds = 0 if serves_at_once(situation) else ceil(max(left, *earlier))
    return evolve(proposal, wait_seconds=seconds)


def _down_for(situation: Situation, proposal: RestoreProposal) -> float:
    """The seconds since the replaced cluster last served; 0 if that is not known."""
    view = situation.recovery
    if view.held and isinstance(proposal.source, SnapshotSource):
        return 0.0  # it may have served until its members stopped for this restore
    last = next(reversed(view.stored), None)
    if not (last and last.interval and (last.cluster_id,) == proposal.replaces[-1:]):
        return 0.0
    silent = last.age_when_seen + last.still_for - last.interval
    if proposal.ordered:  # an operator may replace a cluster that only lost its store
        silent = min(silent, situation.observation.lasted(SeemsLost()) or 0.0)
    return max(0.0, silent - _STOPPING_SECONDS)


def _wait_in(record: RecoveryRecord) -> int:
    is_closed = record.phase in (RestorePhase.INSTALL, RestorePhase.QUARANTINE)
    return record.committed.wait_seconds if record.committed and is_closed else 0


def holder_conditions(situation: Situation) -> Sequence[Condition]:
    """Return `RestoreCommitted` while this node's restore has a wait."""
    record = situation.recovery.record
    if record.committed is None or not _wait_in(record):
        return ()
    return (RestoreCommitted(record.committed.proposal_id),)


def await_old_holders(situation: Situation) -> Wait | None:
    """The wait before this node starts the etcd that it has restored, if any."""
    seconds = _wait_in(situation.recovery.record)
    for condition in holder_conditions(situation):
        left = seconds - (situation.observation.lasted(condition) or 0.0)
        if left > 0:
            reason = _reason("this node", seconds, " " + countdown(ceil(left)))
            return Wait(code=Code.RESTORING, reason=reason, due=left)
    return None


def explain_by_old_holders(step: Obstacle, situation: Situation) -> Obstacle:
    """Say why a node cannot join yet, while the restorer holds etcd back."""
    if step is not None and step.code in (Code.NOT_INVITED, Code.RESTORING):
        for node in situation.recovery.others:
            if not node.running and (seconds := _wait_in(node.state.record)):
                return Wait(code=Code.RESTORING, reason=_reason(node.name, seconds))
    return step


def _reason(restorer: str, seconds: int, left: str = "") -> str:
    return (
        f"{restorer} has restored the cluster, and starts etcd after {seconds} s{left},"
        " so that the holders of revoked leases give up first; other clients with"
        " shorter leases may give up theirs meanwhile"
    )


def is_quarantined(situation: Situation) -> bool:
    """Whether this node's etcd is running, but closed to clients."""
    child = situation.observation.child
    return isinstance(child, Starting | Serving) and child.quarantined


def is_closed_for_auth(situation: Situation) -> bool:
    """Whether a quarantine, if any, is for ``etcd.auth.enable`` and for no restore."""
    observation = situation.observation
    return observation.auth is not None and observation.recovery_record.phase is None


def needs_quarantine(situation: Situation) -> bool:
    """Whether etcd must be started closed to clients, since a restore is unfinished."""
    return situation.recovery.record.phase is RestorePhase.QUARANTINE


def is_compared(situation: Situation) -> bool:
    """
    Whether the restorer is about to compare this member's keys with the others'.

    If so, etcd can skip its own check at startup.
    """
    view = situation.recovery
    jobs = situation.observation.jobs
    if view.record.phase is RestorePhase.COMPARE:
        return JobKind.RESTORE in jobs and JobKind.COMPARE not in jobs
    phases = (node.state.record.phase for node in view.holders(view.local.holds))
    return RestorePhase.QUARANTINE in phases


def end_quarantine(situation: Situation) -> StopEtcd | None:
    """Return the step that stops a closed etcd, to restart it open to clients."""
    if not is_quarantined(situation) or needs_quarantine(situation):
        return None
    if situation.observation.lacks_auth:
        return None
    cluster = "cluster" if is_closed_for_auth(situation) else "restored cluster"
    return StopEtcd(because=f"e2d restarts it to open the {cluster} to clients")


def finish_restore(situation: Situation) -> Step | None:
    """
    Return the next step of a restore whose etcd is already running, if any.

    The steps delete the volatile keys, end the quarantine, and compare the keys of the
    members that join.
    """
    record = situation.recovery.record
    membership = situation.membership
    keys = situation.observation.keys
    committed = record.committed
    if record.phase is None or committed is None or membership is None or keys is None:
        return None
    if membership.cluster_id != committed.cluster_id:
        return _enter_phase(
            situation,
            None,
            "ending the restore on this node: the data directory now holds another"
            " cluster",
        )
    if record.phase is RestorePhase.COMPARE:
        return _compare(situation)
    if keys.restored != committed.cluster_id:
        return ClearVolatile(committed, situation.observation.now_at)
    return _let_clients_in(situation)


def _let_clients_in(situation: Situation) -> Step | None:
    """
    End the quarantine; None while it must wait for a second voter to have the data.

    If the data fills etcd's quota, the NOSPACE alarm is raised first: see Note [Data
    that fills the quota].
    """
    observation = situation.observation
    membership = situation.membership
    status = observation.status
    assert membership is not None
    if observation.alarmed(Alarm.NO_SPACE):
        return _enter_phase(
            situation,
            RestorePhase.COMPARE,
            "opening the restored cluster to clients, for reads and deletes only: its"
            " data fills etcd's quota",
        )
    if status is not None and is_full(status.db_size_bytes, observation.quota_bytes):
        return RaiseNoSpace(status.member_id)
    copied = len(membership.voters) > 1
    if copied or membership.size == 1 or serves_at_once(situation):
        return _enter_phase(
            situation, RestorePhase.COMPARE, "opening the restored cluster to clients"
        )
    return None


def _compare(situation: Situation) -> Step | None:
    observation = situation.observation
    membership = situation.membership
    assert membership is not None
    voters = membership.voters
    request = CompareKeys(frozenset(voter.member_id for voter in voters))
    job = job_for(observation, request)
    equal = len(voters) == 1 or (job is not None and job.result == ())
    if equal and len(voters) >= membership.size:
        return _enter_phase(
            situation, None, "finishing the restore: all voters have the same keys"
        )
    if equal or any(voter.answer is None for voter in voters):
        return None
    return start_when_due(observation, request)


def _enter_phase(
    situation: Situation, phase: RestorePhase | None, what: str
) -> RecordRecovery:
    record = situation.recovery.record
    return RecordRecovery(record=evolve(record, phase=phase), before=record, what=what)


def report_quarantine(situation: Situation, step: Step | None) -> Step | None:
    """
    Replace an idle step of the control loop with a notice that the restored etcd still
    keeps clients out.
    """
    waits = step is None or (isinstance(step, Wait) and step.code is Code.CHANGING)
    if not waits or not is_quarantined(situation):
        return step
    detail = Advice(": ", step.reason) if isinstance(step, Wait) else ""
    remedy = None
    if not situation.recovery.others:
        remedy = Advice(
            "start e2d on the other nodes with empty data directories, or run ",
            Command("e2d recover --now"),
            " to serve from this one disk",
        )
    return Wait(
        code=Code.QUARANTINED,
        reason=Advice(
            "the cluster is restored, and accepts clients once two voters have the"
            " data",
            detail,
        ),
        remedy=remedy,
    )
