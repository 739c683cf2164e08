"""
The rules for a node whose etcd runs and has answered.

Note [A new peer address]

etcd takes its own peer URL from the configuration when a member is created, and from
its data afterwards. So when ``peerAddr`` changes, the member list must be updated. The
node does that itself, once etcd listens at the new address and has quorum.
"""

from __future__ import annotations

from e2d.advice import ELSEWHERE, Advice, Command
from e2d.cluster.bootstrap.authentication import CORRECT_FILE
from e2d.cluster.diagnosis.leader import leader_unreached
from e2d.cluster.diagnosis.quorum import (
    REPORTED_AFTER,
    missing_voters,
    moved_remedy,
    no_quorum,
    seconds_without_quorum,
)
from e2d.cluster.guards import forbidden, two_clusters
from e2d.cluster.membership.admission import is_named_spare, raise_lower_quota
from e2d.cluster.membership.changes import (
    change_membership,
    needs_closer_look,
    new_peer_url,
    removal_when_full,
)
from e2d.cluster.membership.members import title
from e2d.cluster.observation import Observation
from e2d.cluster.recovery.learners import awaits_learner
from e2d.cluster.recovery.quarantine import report_quarantine
from e2d.cluster.restarts.rules import restart_under_way, rolling_restart
from e2d.cluster.situation import Situation
from e2d.cluster.startup import SILENT_REMEDY
from e2d.cluster.steps import (
    ClearLeaving,
    Halt,
    Plan,
    RecordLineage,
    RecordMember,
    Step,
    Wait,
)
from e2d.model import Alarm, EtcdRole, EtcdStatus, Serving, format_id
from e2d.model.codes import Code

CLOSE_LOOK_SECONDS = 1.0
"""
Seconds between turns while the cluster is changing.

The interval is short because decisions depend on how many seconds a condition has been
observed.
"""

COMMIT_LOOK_SECONDS = 0.2
"""Seconds between turns while a restore waits for promises or for a learner."""

_RECOVERING = frozenset(
    {
        Code.RESTORE_DUE,
        Code.RESTORING,
        Code.QUARANTINED,
        Code.CHECKING_STORE,
        Code.INSTANCES_AWAITED,
    }
)

PROMOTED_SECONDS = 60.0
"""
Seconds for which a new learner's node polls etcd more often.

The node is ready as soon as it notices its promotion.
"""

_NEEDS_OPERATOR = frozenset(
    {
        Code.VANISHED,
        Code.NOT_ANSWERING,
        Code.CORRUPT,
        Code.DENIED,
        Code.ROLLED_BACK,
    }
)
"""The codes of problems that need an operator, so that faster polling gains nothing."""


def look_again_after(step: Step | None, situation: Situation) -> float:
    """Seconds until the control loop runs again, unless an event wakes it earlier."""
    interval = situation.policy.turn_interval
    child = situation.observation.child
    view = situation.recovery
    if not view.is_idle and (view.local.proposal or awaits_learner(situation)):
        return min(interval, COMMIT_LOOK_SECONDS)
    if (isinstance(step, Wait) and step.code in _RECOVERING) or (
        not view.is_idle and view.has_work
    ):
        return min(interval, CLOSE_LOOK_SECONDS)
    if not isinstance(child, Serving):
        return interval
    since = situation.observation.now - child.since
    is_new = _is_learner(situation.observation) and since < PROMOTED_SECONDS
    needs_operator = isinstance(step, Wait | Halt) and step.code in _NEEDS_OPERATOR
    busy = needs_closer_look(situation) or restart_under_way(situation.observation)
    if is_new or (busy and not needs_operator):
        return min(interval, CLOSE_LOOK_SECONDS)
    return interval


# -- etcd itself ------------------------------------------------------------------


def data_vanished(situation: Situation) -> Halt | None:
    """Halt if the data directory is gone: etcd still runs on its deleted files."""
    if situation.observation.data_in_place:
        return None
    return Halt(
        code=Code.VANISHED,
        reason="etcd is running but its data directory is gone, or the write-ahead log"
        " in it: new writes will be lost when etcd stops",
        # Not `e2d etcdctl`: the control socket may have vanished with the directory.
        remedy="first save its data (`NO_PROXY='*' etcdctl snapshot save FILE`), then"
        " put the directory back or mount it again; if it is lost, see `e2d explain"
        " E2D-H10`",
    )


def not_answering(situation: Situation) -> Wait | None:
    """Report an etcd that served and fails its health checks now."""
    observation = situation.observation
    child = situation.observation.child
    answers = observation.status is not None or observation.denied is not None
    if isinstance(child, Serving) and child.answering and answers:
        return None
    return Wait(
        code=Code.NOT_ANSWERING,
        reason="etcd is running but does not answer its health checks",
        remedy=SILENT_REMEDY,
    )


def record_member(situation: Situation) -> Plan | None:
    """
    Plan to record the local etcd member's id on disk, once it serves and has a leader.
    """
    status = situation.observation.status
    if (
        status is None
        or status.leader is None
        or situation.observation.member_on_record
    ):
        return None
    return Plan(
        steps=(RecordMember(member_id=status.member_id),),
        reason="recording this node's member ID on disk, now that etcd is serving",
        look_again=situation.policy.turn_interval,
    )


def learner_waits(situation: Situation) -> Wait | None:
    """Wait until this learner is promoted: it answers hardly any request before."""
    status = situation.observation.status
    if situation.observation.quorum or status is None:
        return None
    if not _is_learner(situation.observation):
        return None
    return Wait(
        code=Code.LEARNER,
        reason="this member is a learner: etcd refuses most requests on this node"
        " until the member is promoted to a voter",
        remedy=_how_to_get_a_vote(situation, status),
    )


def _how_to_get_a_vote(situation: Situation, status: EtcdStatus) -> str | None:
    """
    Advice on how to get the local learner promoted.

    :return: None if the cluster has all its voters: a spare is meant to wait.
    """
    voters = situation.recovery.other_voters(status.cluster_id)
    if voters >= situation.policy.required_size or is_named_spare(situation):
        return None
    if voters:
        return Advice(
            "e2d promotes it once it has caught up; if that takes long, run ",
            Command("e2d status", where=ELSEWHERE),
            " on the node that manages the membership (usually the leader's) to see"
            " why",
        )
    return Advice(
        "start e2d on a voter, which promotes this member; if the voters run without"
        " e2d, run ",
        Command("e2d etcdctl member promote", format_id(status.member_id)),
    )


def _is_learner(observation: Observation) -> bool:
    status = observation.status
    return status is not None and status.role is EtcdRole.LEARNER


def wait_for_majority(situation: Situation) -> Wait | Halt | None:
    """Wait for the other voters: this member answers, but there is no quorum."""
    if situation.observation.quorum:
        return None
    return no_quorum(situation) or _name_missing_voters(situation)


def _name_missing_voters(situation: Situation) -> Wait:
    """Wait for a quorum, and name the missing voters once the outage has lasted."""
    if situation.recovery.has_work:
        reason = (
            "etcd has no quorum; waiting for a restore that is in progress and stops"
            " all members"
        )
        return Wait(code=Code.NO_QUORUM, reason=reason)
    missing = None
    if seconds_without_quorum(situation.observation) >= REPORTED_AFTER:
        missing = missing_voters(situation)
    return Wait(
        code=Code.NO_QUORUM,
        reason="this member answers, but cannot confirm a quorum"
        + ("" if missing is None else f"; {missing}"),
        remedy=(missing and moved_remedy(situation))
        or Advice(
            "start the other members. If they are gone for good, ",
            Command("e2d recover"),
            " first shows what is missing, and which names to give to --gone. With"
            " those, it creates a new cluster from the remaining data, but can lose"
            " writes: read `e2d explain E2D-W05` first",
        ),
    )


def alarm_raised(situation: Situation) -> Step | None:
    """Report an etcd alarm (CORRUPT or NOSPACE), during which etcd refuses writes."""
    if situation.observation.alarmed(Alarm.CORRUPT):
        return Halt(
            code=Code.CORRUPT,
            reason="etcd refuses writes because its members' data differs (alarm"
            " CORRUPT)",
            remedy=Advice(
                "the alarm may name the wrong member, so e2d compares their keys: ",
                Command("e2d status"),
                " shows the result. Read `e2d explain E2D-H11` before you disarm the"
                " alarm or remove a member",
            ),
        )
    full = ", ".join(map(format_id, situation.observation.alarmed(Alarm.NO_SPACE)))
    if full:
        return _step_when_full(situation) or Wait(
            code=Code.NO_SPACE,
            reason="etcd refuses writes because its database has reached its quota"
            f" (alarm NOSPACE on member {full})",
            remedy=raise_lower_quota(situation)
            or Advice(
                "if your keys fill it (see ",
                Command("e2d keys top"),
                "), delete some, or raise etcd.quotaBackendBytes and run ",
                Command("e2d restart --rolling"),
                ". e2d does the rest. Only if maintenance.onNoSpace is report, also run"
                " ",
                Command("e2d etcdctl compact REVISION"),
                ", ",
                Command("e2d defrag"),
                " and ",
                Command("e2d etcdctl alarm disarm"),
            ),
        )
    return None


def _step_when_full(situation: Situation) -> Step | None:
    """
    The step to take despite a NOSPACE alarm, such as removing a member or restarting
    etcd; None if there is none.

    These cannot wait: a lost member blocks the repair of the full database, and a
    higher quota takes effect through a rolling restart.
    """
    if situation.observation.denied is not None:
        return None
    rules = (clear_leaving, removal_when_full, rolling_restart)
    step = _preferred_step(situation, *(rule(situation) for rule in rules))
    return None if isinstance(step, Wait | Halt) else step


def requests_denied(situation: Situation) -> Wait | None:
    """Wait if etcd has authentication enabled and refuses e2d's requests."""
    denied = situation.observation.denied
    if denied is None:
        return None
    if error := situation.observation.password_error:
        reason = f"etcd is serving, but e2d cannot log in: {error}"
        return Wait(code=Code.DENIED, reason=reason, remedy=CORRECT_FILE)
    if login := situation.observation.failures.login:
        reason = f"etcd is serving, but e2d {login}"
        return Wait(code=Code.DENIED, reason=reason, remedy=login.remedy)
    return Wait(
        code=Code.DENIED,
        reason=f"etcd is serving but refuses e2d's requests: {denied}",
        remedy=Advice(
            "etcd's authentication is on: set etcd.auth to a user with the role root,"
            " then run ",
            Command("e2d restart"),
        ),
    )


# -- the cluster ------------------------------------------------------------------


def put_lineage_back(situation: Situation) -> RecordLineage | None:
    """
    Rewrite the lineage in etcd, if something has changed it.

    Any node does this, because the others may not have the right lineage on disk.
    """
    keys = situation.observation.keys
    if keys is None or keys.lineage is None or keys.overruled is None:
        return None
    return RecordLineage(keys.lineage, keys.generation, before=keys.overruled)


def clear_leaving(situation: Situation) -> ClearLeaving | None:
    """Delete etcd's record of this member's clean stop, now that it serves again."""
    status = situation.observation.status
    keys = situation.observation.keys
    if status is None or keys is None or status.member_id not in keys.leaving:
        return None
    return ClearLeaving(member_id=status.member_id)


def two_clusters_in_ring(situation: Situation) -> Wait | Halt | None:
    """
    Halt or wait if gossiping nodes have the data of two different clusters.

    This applies to every node, even to nodes that would change nothing.
    """
    known = situation.membership is not None and situation.observation.keys is not None
    return two_clusters(situation) if known else None


def change_cluster(situation: Situation) -> Step | Plan:
    """
    Plan the next membership change, or else this node's part in a rolling restart; no
    steps if neither is due.
    """
    step = _preferred_step(
        situation,
        _own_address(situation),
        change_membership(situation),
        rolling_restart(situation),
    )
    if step is None or (isinstance(step, Wait) and step.code is Code.CHANGING):
        # The wait may never end if the leader's traffic counters cannot be read.
        step = leader_unreached(situation) or step
    step = report_quarantine(situation, step)
    if step is not None:
        return step
    look_again = look_again_after(None, situation)
    return Plan(steps=(), reason=_all_is_well(situation), look_again=look_again)


def _preferred_step(situation: Situation, *steps: Step | None) -> Step | None:
    """
    Choose this node's next step: prefer an action that is allowed, then a halt, then a
    wait. Return None if there are no steps.

    So a node that is blocked from correcting its own member's address still makes the
    other changes to the cluster, which no other node would make.
    """
    allowed = [forbidden(step, situation) or step for step in steps if step is not None]
    return min(allowed, key=_step_rank, default=None)


def _step_rank(step: Step) -> int:
    match step:
        case Wait():
            return 2
        case Halt():
            return 1
        case _:
            return 0


def _own_address(situation: Situation) -> Step | None:
    """
    Update the local member's peer URL in etcd if the configured address has changed.

    See Note [A new peer address].
    """
    child = situation.observation.child
    if situation.pause is not None and not situation.policy.switches_to_tls:
        return None
    if isinstance(child, Serving) and child.address_drift is not None:
        return None
    return new_peer_url(situation)


def _all_is_well(situation: Situation) -> str:
    """The status line of a healthy node, naming the coordinator if that is a peer."""
    membership = situation.membership
    if membership is None or len(membership.members) == 1 or membership.is_coordinator:
        return "etcd serves with quorum"
    coordinator = membership.find(membership.coordinator)
    if coordinator is None:
        return "etcd serves with quorum"
    return (
        f"etcd serves with quorum; {title(coordinator.member)} manages the membership"
    )
