"""
This node's next step in the repair of a full database.

See "Maintenance never costs quorum or a key" in docs/safety.rst.

Note [The alarms are the queue]
-------------------------------
Under the alarm NOSPACE etcd refuses puts and leases, so no lock can be taken. But each
member has an alarm of its own, and Raft replicates these. So they are the queue: a node
raises the alarm of each full member, and the voter with the lowest id among the alarms
defragments its own database. It disarms its alarm once it has room, which passes the
turn on. etcd accepts writes again when the last alarm is gone.

No member can get ahead of one that defragments. It would have to be full and not in the
queue, but all full members were queued before, and databases do not grow meanwhile. An
alarm that is raised late, from an old view, is for a member that has room. That member
only disarms it.
"""

from __future__ import annotations

from math import inf

from attrs import evolve, frozen

from e2d.cluster.guards import paused_anywhere, two_clusters
from e2d.cluster.membership.members import MemberView, title
from e2d.cluster.recovery.quarantine import is_quarantined
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.stopping import successor
from e2d.cluster.wording import list_names
from e2d.model import Alarm, EtcdMember, EtcdStatus, JobKind, MemberID, Revision

FULL = 0.9
"""Of the quota. etcd-defrag, too, disarms only when all members are below it."""

ROOMY = 0.5
"""Of the quota. With so little in use, a defragmentation is enough: history is kept."""

FIRST_REST_SECONDS = 10.0
MAX_REST_SECONDS = 300.0
"""
The time between two defragmentations that leave the member full doubles up to this.
Leases may expire for hours, and each raises the revision and frees almost nothing.
"""

_MEBIBYTE = 1024 * 1024

_WAL_BYTES = 128 * _MEBIBYTE
"""Two files of etcd's write-ahead log: it allocates the next one in advance."""


@frozen(kw_only=True)
class Progress:
    """
    What this node has done since the alarm was raised. Doing it again is harmless.

    :param queued: the revision at which it has raised the alarms of full members. It
        does that once, since a member with a larger quota disarms its alarm again.
    :param saved: whether it has tried to take a snapshot.
    :param compacted: up to which revision it has compacted since it last defragmented.
    :param defragmented: up to which revision it has reclaimed the space of deletes.
    :param rest_seconds: for how long it does not begin again after a defragmentation.
    :param rests_until: when that ends, on the reactor's clock.
    """

    queued: Revision | None = None
    saved: bool = False
    compacted: Revision | None = None
    defragmented: Revision | None = None
    rest_seconds: float = 0.0
    rests_until: float = -inf


@frozen
class Queue:
    """Raise the alarms of these members."""

    member_ids: tuple[MemberID, ...]
    revision: Revision


@frozen
class Save:
    """Take a snapshot, which keeps the history that is about to be compacted."""


@frozen
class Compact:
    """Delete the history below a revision."""

    revision: Revision


@frozen
class HandOver:
    """Let another member lead."""

    target: EtcdMember


@frozen
class Defragment:
    """Defragment this node's member, which is at this revision."""

    revision: Revision


@frozen
class Disarm:
    """Clear the alarm of one member."""

    member_id: MemberID


@frozen
class Hold:
    """Do nothing now. The reason is one line for the status."""

    reason: str


RepairStep = Queue | Save | Compact | HandOver | Defragment | Disarm | Hold


def after(step: RepairStep, progress: Progress, now: float) -> Progress:
    """The progress once a step is done, at this time of the reactor's clock."""
    match step:
        case Queue():
            return evolve(progress, queued=step.revision)
        case Save():
            return evolve(progress, saved=True)
        case Compact():
            return evolve(progress, compacted=step.revision)
        case Defragment():
            rest = min(
                2 * progress.rest_seconds or FIRST_REST_SECONDS, MAX_REST_SECONDS
            )
            return evolve(
                progress,
                compacted=None,
                defragmented=progress.compacted or step.revision,
                rest_seconds=rest,
                rests_until=now + rest,
            )
        case Disarm():
            return Progress()
        case _:
            return progress


def no_space_alarms(situation: Situation) -> list[MemberID]:
    """The members that have the alarm NOSPACE, the lowest id first."""
    return sorted(
        MemberID(int(member_id, 16))
        for member_id, alarm in situation.observation.alarms or ()
        if alarm == Alarm.NO_SPACE
    )


def repair_step(
    situation: Situation, progress: Progress, *, compacts: bool, free_bytes: int
) -> RepairStep | None:
    """
    The next step; None if there is no alarm, or this member does not serve.

    :param compacts: False if all history is to be kept.
    :param free_bytes: on the disk of the data directory.
    """
    membership, alarms = situation.membership, no_space_alarms(situation)
    if membership is None or not alarms or is_quarantined(situation):
        return None
    obstacle = _obstacle(membership)
    if obstacle is not None:
        return Hold(obstacle)
    full = {each.member_id for each in membership.members if _is_full(each, membership)}
    missing, revision = full.difference(alarms), membership.status.revision
    if missing and progress.queued != revision:
        return Queue(tuple(sorted(missing)), revision)
    for member_id in alarms:
        view = membership.find(member_id)
        # etcd keeps the alarm of a member that was removed.
        if view is None or (view.local and member_id not in full):
            return Disarm(member_id)
    queue = [view for each in alarms if (view := membership.find(each)) and view.voter]
    if not queue or not queue[0].local:
        return Hold(_waits_for(queue, membership))
    return _own_turn(membership, progress, compacts=compacts, free_bytes=free_bytes)


def _is_full(view: MemberView, membership: Membership) -> bool:
    limit = FULL * membership.observation.quota_bytes
    return view.answer is not None and view.answer.db_size_bytes >= limit


def _obstacle(membership: Membership) -> str | None:
    situation, observation = membership.situation, membership.observation
    stop = paused_anywhere(situation, "nothing is changed") or two_clusters(situation)
    if stop is not None:
        return stop.reason
    if any(alarm != Alarm.NO_SPACE for _, alarm in observation.alarms or ()):
        return "etcd has raised another alarm too, which an operator must clear first"
    if observation.keys is None or observation.keys.change is not None:
        return "waiting for a membership change or a restart to finish"
    # A node that has not reported may be paused.
    unfit = [
        title(view.member)
        for view in membership.voters
        if view.answer is None
        or view.answer.leader != membership.leader
        or not (view.local or (view.peer and view.peer.state))
    ]
    if unfit or membership.leader is None:
        names = list_names(unfit) if unfit else "a leader"
        return (
            f"waiting for {names}: e2d must be running on all voters, and their etcd"
            " must answer this node at its client URL"
        )
    return None


def _waits_for(queue: list[MemberView], membership: Membership) -> str:
    if queue:
        name = title(queue[0].member)
        return f"it is the turn of {name}; if this lasts, run e2d status there"
    names = list_names(title(each.member) for each in membership.learners)
    return (
        f"a learner ({names}) cannot be defragmented: remove it with etcdctl member"
        " remove, and e2d adds it again afterwards"
    )


def _own_turn(
    membership: Membership, progress: Progress, *, compacts: bool, free_bytes: int
) -> RepairStep:
    status, observation = membership.status, membership.observation
    # Only deletes raise the revision now, so this does not go on for ever.
    # A compaction that has ended late frees pages without a new revision.
    dense = _in_use(status) >= FULL * status.db_size_bytes
    nothing_to_gain = dense and progress.defragmented == status.revision
    if nothing_to_gain or observation.now < progress.rests_until:
        return Hold(_still_full(status, observation.quota_bytes, compacts=compacts))
    in_use = min(_in_use(view.answer) for view in membership.voters if view.answer)
    needs_room = in_use > ROOMY * observation.quota_bytes
    if compacts and needs_room and progress.compacted is None:
        return Compact(status.revision) if progress.saved else Save()
    return _defragment(membership, free_bytes, in_use)


def _defragment(membership: Membership, free_bytes: int, in_use: int) -> RepairStep:
    # etcd 3.4 and 3.5 crash if the disk fills during a defragmentation (etcd#18810).
    needed = int(1.2 * in_use) + _WAL_BYTES
    if free_bytes < needed:
        return Hold(
            f"a defragmentation needs {needed // _MEBIBYTE} MiB on the disk of the data"
            f" directory, and {free_bytes // _MEBIBYTE} MiB are free: make room there"
        )
    drill = membership.observation.jobs.get(JobKind.DRILL)
    if drill is not None and drill.running:
        return Hold("waiting for a restore drill on this node to finish")
    if membership.leader == membership.local_id and len(membership.voters) > 1:
        # A leader that stalls lets leases expire that are being renewed.
        target = successor(membership)
        return HandOver(target) if target else Hold("no other member can lead now")
    return Defragment(membership.status.revision)


def _in_use(status: EtcdStatus) -> int:
    return status.db_size_in_use_bytes or status.db_size_bytes


def _still_full(status: EtcdStatus, quota_bytes: int, *, compacts: bool) -> str:
    sizes = (
        f"{status.db_size_bytes / _MEBIBYTE:.0f} of the quota's"
        f" {quota_bytes / _MEBIBYTE:.0f} MiB"
    )
    cause = (
        f"current keys take {sizes}. Delete keys that you do not need"
        if compacts
        else f"keys and their history take {sizes}, and compactionInterval is 0. Run"
        " etcdctl compact and etcdctl defrag"
    )
    return (
        f"{cause}, or raise etcd.quotaBackendBytes and run e2d restart on each node;"
        " e2d then continues"
    )
