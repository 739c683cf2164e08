"""
Decides when and how an etcd member is defragmented. The rules in
`e2d.cluster.restarts.rules` ensure that members are defragmented one at a time.

See "Maintenance never costs quorum or a key" in docs/internals/safety.rst.
"""

from __future__ import annotations

from collections.abc import Sequence

from e2d.cluster.conditions import Condition, DefragPays
from e2d.cluster.guards import paused_anywhere
from e2d.cluster.membership.members import MemberView, title
from e2d.cluster.observation import Observation
from e2d.cluster.peers import Peer
from e2d.cluster.restarts.reservation import reserved_by
from e2d.cluster.restarts.steps import AbortDefrag, DefragSpare
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.steps import Wait
from e2d.cluster.stopping import member_serves
from e2d.cluster.wording import duration_text, format_size, list_names
from e2d.model import (
    Absent,
    Alarm,
    EtcdRole,
    EtcdStatus,
    GossipState,
    Job,
    JobKind,
    NodeStatus,
)
from e2d.model.codes import Code
from e2d.model.maintenance import (
    DefragMode,
    DefragRequest,
    MaintenanceReport,
)

UNUSED_SHARE = 0.45
UNUSED_BYTES = 100_000_000
"""
The unused bytes in a database file from which a defragmentation is worthwhile.

This threshold and `UNUSED_SHARE` are those of OpenShift's cluster-etcd-operator
(``defragcontroller.go``).
"""

NEARLY_FULL_FRACTION = 0.8
"""
The fraction of the quota from which a database file counts as nearly full.

The example of ahrtr/etcd-defrag uses the same value.
"""

FULL_FRACTION = 0.9
"""
The fraction of the quota from which a database file counts as full.

etcd-defrag, too, disarms only when all members are below it.
"""

NEARLY_FULL_GAIN = 0.1
"""The fraction of a nearly full database file that a defragmentation must free."""

ONLINE_BYTES = 10_000_000
"""
The bytes in use up to which a member is defragmented without stopping etcd.

So little data is copied in about 0.2 s, which disturbs less than a restart.
"""

SETTLE_SECONDS = 10.0
"""
Seconds for which a defragmentation must look worthwhile before it starts.

A compaction frees its pages over some seconds, and not at once on all members.
"""

FIRST_REST_SECONDS = 300.0
MAX_REST_SECONDS = 86400.0
"""
The longest enforced delay between automatic defragmentations, in seconds.

A busy database fills its free pages again, and each compaction frees them again. So the
delay grows fourfold each time, up to this limit.
"""

SPARE_REST_SECONDS = 10.0
"""Seconds between defragmentations of a learner whose size blocks all writes."""

START_FOLLOWS_SECONDS = 10.0
"""Seconds after a defragmentation in which a start of etcd counts as part of it."""

_WAL_BYTES = 128 * 1024 * 1024
"""The size of two files of etcd's write-ahead log; etcd allocates one in advance."""


def in_use(status: EtcdStatus) -> int:
    """
    The bytes in use in a member's database, which a defragmentation keeps; the file's
    size if etcd does not report them.
    """
    return status.db_size_in_use_bytes or status.db_size_bytes


def live_bytes(observation: Observation, status: EtcdStatus) -> int:
    """
    Estimate a member's database size after a defragmentation: the fewest bytes in use
    on any member that is at least as up to date.

    All have the same data. But a member counts the pages that a compaction has freed
    only after later writes.
    """
    answers = (status, observation.status, *observation.answers.values())
    return min(
        in_use(answer)
        for answer in answers
        if answer and answer.revision >= status.revision
    )


def pays(observation: Observation, status: EtcdStatus, quota_bytes: int) -> bool:
    """Whether a defragmentation of a member would free enough to be worth it."""
    size = status.db_size_bytes
    unused = size - live_bytes(observation, status)
    if size >= NEARLY_FULL_FRACTION * quota_bytes and unused >= NEARLY_FULL_GAIN * size:
        return True
    return unused >= max(UNUSED_BYTES, UNUSED_SHARE * size)


def defrag_conditions(observation: Observation) -> Sequence[Condition]:
    """Return `DefragPays` if defragmenting the local member is worthwhile now."""
    status = observation.status
    holds = status is not None and pays(
        observation, status, observation.space.quota_bytes
    )
    return (DefragPays(),) if holds else ()


def disk_needed(in_use_bytes: int) -> int:
    """The free disk space, in bytes, that a defragmentation needs for its copy."""
    return int(1.2 * in_use_bytes) + _WAL_BYTES


def disk_problem(observation: Observation, in_use_bytes: int) -> str | None:
    """Explain that the disk lacks room for a defragmentation; None if it has room."""
    # etcd 3.4 and 3.5 crash if the disk fills during a defragmentation (etcd#18810).
    space = observation.space
    needed = disk_needed(in_use_bytes)
    if space.free_bytes is None:
        return "the free space on the disk of the database cannot be read"
    if space.free_bytes + space.leftover_bytes >= needed:
        return None
    return (
        f"a defragmentation needs {format_size(needed)} on the disk of the database"
        " (member/snap), and less is free: make room there"
    )


def last_job(observation: Observation) -> tuple[Job, DefragRequest] | None:
    """This node's running or most recent defragmentation job, with its request."""
    job = observation.jobs.get(JobKind.DEFRAG)
    if job is None:
        return None
    assert isinstance(job.request, DefragRequest)
    return job, job.request


def just_defragmented(observation: Observation) -> bool:
    """
    Whether etcd is down only for a defragmentation, which has succeeded.

    etcd then starts without its corruption check, which does not run after an online
    defragmentation either. The check would stall each of the other members in turn.
    """
    last = last_job(observation)
    if last is None or not isinstance(observation.child, Absent):
        return False
    job, request = last
    succeeded = request.offline and not job.running and job.problem is None
    return succeeded and observation.now - job.since < START_FOLLOWS_SECONDS


def delay(situation: Situation) -> str | None:
    """
    The reason why this node would not defragment its etcd automatically now; None if it
    would.
    """
    observation = situation.observation
    status = situation.observation.status
    if situation.policy.defrag is DefragMode.OFF and not _blocks_writes(situation):
        return "maintenance.defrag is off"
    if status is None:
        return "etcd does not answer"
    space = observation.space
    rest = _rest_left(observation, status)
    if (
        not space.in_window
        and status.db_size_bytes < NEARLY_FULL_FRACTION * space.quota_bytes
    ):
        return "waiting for maintenance.window"
    if rest > 0:
        return f"the last one was recent, so the next is due in {duration_text(rest)}"
    paused = paused_anywhere(situation, "nothing is defragmented")
    return paused.reason if paused else disk_problem(observation, in_use(status))


def _rest_left(observation: Observation, status: EtcdStatus) -> float:
    last = last_job(observation)
    if last is None:
        return 0.0
    job, request = last
    urgent = (
        status.role is EtcdRole.LEARNER and has_space_alarm(status) and not job.problem
    )
    rest = SPARE_REST_SECONDS if urgent else request.rest_seconds
    return job.since + rest - observation.now


def has_space_alarm(status: EtcdStatus) -> bool:
    """
    Whether a member's status names the alarm NOSPACE. A learner cannot list alarms.
    """
    return any(Alarm.NO_SPACE in error for error in status.errors)


def _blocks_writes(situation: Situation) -> bool:
    """
    Whether the local member is a learner whose database file is so large that the
    NOSPACE alarm stays raised, and a defragmentation would shrink it enough.

    False if the automatic repair of NOSPACE is off.
    """
    observation = situation.observation
    status = situation.observation.status
    if (
        status is None
        or status.role is not EtcdRole.LEARNER
        or not has_space_alarm(status)
    ):
        return False
    limit = FULL_FRACTION * observation.space.quota_bytes
    helps = live_bytes(observation, status) < limit <= status.db_size_bytes
    return helps and situation.policy.repairs_no_space


def _would_start_again(observation: Observation) -> bool:
    """
    Whether etcd would restart with the same CA file that it has loaded.

    A changed CA file may cut the member off from its peers, and only a rolling restart
    checks for that risk.
    """
    file = observation.ca_file
    return file is None or file.report.loaded


def is_due(situation: Situation) -> bool:
    """Whether an automatic defragmentation of the local member is due."""
    lasted = situation.observation.lasted(DefragPays()) or 0.0
    return lasted >= SETTLE_SECONDS and why_not_now(situation) is None


def why_not_now(situation: Situation) -> str | None:
    """
    The reason, local or in the cluster, not to defragment this member now, or None.
    """
    membership = situation.membership
    local = None if membership is None else membership.find(membership.local_id)
    if membership is None or local is None:
        return delay(situation)
    return delay(situation) or cluster_obstacle(local, membership)


def defrag_warning(situation: Situation) -> str | None:
    """A warning that a worthwhile defragmentation has failed or lacks disk space."""
    observation = situation.observation
    status = situation.observation.status
    if status is None or not pays(observation, status, observation.space.quota_bytes):
        return None
    last = last_job(observation)
    if last is not None and last[0].problem is not None:
        return f"the last defragmentation of this member failed: {last[0].problem}"
    if situation.policy.defrag is DefragMode.OFF:
        return None
    problem = disk_problem(observation, in_use(status))
    return problem and f"much of the database file is unused, but {problem}"


def own_report(situation: Situation) -> MaintenanceReport:
    """Build this node's gossip report on its quota and its readiness to defragment."""
    observation = situation.observation
    status = situation.observation.status
    return MaintenanceReport(
        quota_bytes=observation.space.quota_bytes,
        may_stop=situation.policy.defrag is not DefragMode.ONLINE
        and _would_start_again(observation),
        has_room=not disk_problem(observation, 0 if status is None else in_use(status)),
        ready=delay(situation) is None,
        restart=observation.reported_restart,
    )


def report_of(view: MemberView, membership: Membership) -> MaintenanceReport | None:
    """The maintenance report of a member's node; None if it is unreachable."""
    if view.local:
        return own_report(membership.situation)
    return None if view.state is None else view.state.maintenance


def goes_offline(view: MemberView, membership: Membership) -> bool:
    """
    Whether a voter's etcd is to be stopped for defragmentation, instead of being
    defragmented while it serves.
    """
    report = report_of(view, membership)
    large = view.answer is not None and in_use(view.answer) > ONLINE_BYTES
    spared = len(membership.voters) >= 3  # noqa: PLR2004 - a quorum without it
    return large and spared and report is not None and report.may_stop


def next_rest(observation: Observation) -> float:
    """Seconds that must pass between a defragmentation that begins now and the next."""
    last = last_job(observation)
    if last is None:
        return FIRST_REST_SECONDS
    job, request = last
    if observation.now - job.since > 2 * MAX_REST_SECONDS:
        return FIRST_REST_SECONDS
    return min(4 * request.rest_seconds, MAX_REST_SECONDS)


def cluster_obstacle(view: MemberView, membership: Membership) -> str | None:
    """
    The cluster-wide reason not to defragment a voter now, such as another voter being
    unhealthy; None if there is none.
    """
    unfit = [
        title(voter.member)
        for voter in membership.voters
        if voter.member_id != view.member_id and not _is_healthy(voter, membership)
    ]
    if (holder := reserved_by(membership)) is not None:
        return f"waiting for {title(holder.member)} to come back from its reboot"
    if unfit:
        return f"waiting until etcd and e2d are healthy on {list_names(unfit)}"
    wants_voter = len(membership.voters) < membership.size or membership.replacing
    joins = membership.unstarted or (membership.learners and wants_voter)
    # A join stalls under NOSPACE, and the repair waits for an operator's order to end.
    if joins and not membership.observation.only_full:
        return "a new member is joining the cluster"
    return None


def _is_healthy(view: MemberView, membership: Membership) -> bool:
    """
    Whether a member serves, keeps up with the leader, and has a running e2d.

    Only its e2d could report that the node is paused, or has stopped.
    """
    return member_serves(view, membership) and (view.local or _serves(view.peer))


def local_obstacle(observation: Observation) -> str | None:
    """The snapshot or restore drill that delays a defragmentation here, in words."""
    if observation.space.snapshot_open:
        return "a snapshot of this member is being taken"
    drill = observation.jobs.get(JobKind.DRILL)
    if drill is not None and drill.running:
        return "a restore drill is running on this node"
    return None


def followers_first(membership: Membership) -> str | None:
    """
    Name the follower that is to be defragmented before this leader; None if none is.

    The leader goes last, so that leadership moves only once.
    """
    if membership.leader != membership.local_id:
        return None
    for view in membership.voters:
        report = report_of(view, membership)
        answer = view.answer
        if view.local or not (report and report.ready and answer):
            continue
        if pays(membership.observation, answer, report.quota_bytes):
            return f"{title(view.member)} is defragmented before the leader"
    return None


# -- rules of the loop --------------------------------------------------------------


def await_defrag(situation: Situation) -> AbortDefrag | Wait | None:
    """
    Decide to wait while this member is being defragmented; None if it is not. Above
    all, etcd must not be started on the files meanwhile.

    If etcd was stopped for the defragmentation and another voter seems to be lost,
    decide to abort instead, so that this member serves again at once.
    """
    observation = situation.observation
    last = last_job(situation.observation)
    stopped = isinstance(observation.child, Absent)
    # The repair of a full database defragments online, and without a job.
    repairs = observation.space.defragmenting and not stopped
    if not (repairs or (last is not None and last[0].running)):
        return None
    lost = _lost_voters(situation) if stopped else ()
    if lost and observation.space.defragmenting:
        return AbortDefrag(f"{list_names(lost)} stopped serving in the meantime")
    how = "is stopped" if stopped else "does not answer"
    return Wait(
        code=Code.DEFRAGMENTING,
        reason=f"the database is being defragmented; this member {how} until then",
    )


def _lost_voters(situation: Situation) -> Sequence[str]:
    known = situation.observation.voter_list
    own = situation.recovery.local.member
    voters = (
        {} if known is None else {voter.member_id: voter.name for voter in known.voters}
    )
    if own is None or voters.pop(own.member_id, None) is None:
        return ()  # a spare
    serving = {peer.member_id for peer in situation.peers if _serves(peer)}
    return [str(name) for member_id, name in voters.items() if member_id not in serving]


def _serves(peer: Peer | None) -> bool:
    if peer is None:
        return False
    return peer.gossip_state is GossipState.ALIVE and peer.status is NodeStatus.RUNNING


def defragment_spare(situation: Situation) -> DefragSpare | None:
    """
    The action that stops this node's etcd and defragments it, if it is a spare learner;
    None if that is not due. etcd does not defragment a learner online.

    A spare serves no client and has no vote, so it needs no restart lock. Under the
    alarm NOSPACE any learner counts as a spare, since none is promoted until it has
    room.
    """
    observation = situation.observation
    status = situation.observation.status
    if status is None or status.role is not EtcdRole.LEARNER:
        return None
    voters = situation.recovery.other_voters(status.cluster_id)
    is_spare = voters >= situation.policy.required_size or has_space_alarm(status)
    pays_now = (
        is_spare and situation.policy.defrag is DefragMode.AUTO and is_due(situation)
    )
    must = _blocks_writes(situation) and delay(situation) is None
    if not ((pays_now or must) and _would_start_again(observation)):
        return None
    return DefragSpare(
        DefragRequest(offline=True, order=None, rest_seconds=next_rest(observation))
    )
