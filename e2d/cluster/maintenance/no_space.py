"""
This node's next step in the repair of a full database.

See "Maintenance never costs quorum or a key" in docs/internals/safety.rst.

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

from e2d.advice import Advice, Command, on_nodes
from e2d.cluster.guards import paused_anywhere, two_clusters
from e2d.cluster.maintenance.compaction import (
    EARLY_COMPACTION_QUOTA_FRACTION,
    REPAIR_STEPS,
    smallest_quota,
)
from e2d.cluster.maintenance.defrag import (
    FULL_FRACTION,
    NEARLY_FULL_FRACTION,
    disk_problem,
    in_use,
    live_bytes,
    local_obstacle,
    report_of,
)
from e2d.cluster.membership.members import MemberView, title
from e2d.cluster.recovery.quarantine import is_quarantined
from e2d.cluster.restarts.reservation import reserved_by
from e2d.cluster.restarts.rules import restart_under_way
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.stopping import successor
from e2d.cluster.wording import duration_text, format_size, list_names
from e2d.model import Alarm, EtcdMember, EtcdStatus, MemberID, Revision

FIRST_REST_SECONDS = 10.0
MAX_REST_SECONDS = 300.0
"""
The longest delay, in seconds, between defragmentations that fail to end a NOSPACE
alarm.

The delay doubles up to this limit. Leases may keep expiring for hours. Each expiry
raises the revision, which prompts another attempt, but frees almost nothing.
"""

_RAISE_QUOTA_ADVICE = Advice(
    "or raise etcd.quotaBackendBytes and run ", Command("e2d restart --rolling")
)


@frozen(kw_only=True)
class Progress:
    """
    The repair steps that this node has taken since the NOSPACE alarm was raised.
    Repeating them is harmless.

    :param queued: the revision at which this node raised an alarm for each full member,
        to queue them for defragmentation. It does that only once, since a member with a
        larger quota would disarm its alarm again.
    :param saved: whether this node has tried to take a snapshot.
    :param partial: the number of its compactions that kept some history.
    :param compacted: the revision up to which it has compacted all history since it
        last defragmented.
    :param defragmented: the revision up to which it has reclaimed the space of deleted
        keys.
    :param rest_seconds: the seconds to wait after a defragmentation before the repair
        may begin again.
    :param rests_until: when that wait ends, on the reactor's clock.
    """

    queued: Revision | None = None
    saved: bool = False
    partial: int = 0
    compacted: Revision | None = None
    defragmented: Revision | None = None
    rest_seconds: float = 0.0
    rests_until: float = -inf


@frozen
class Queue:
    """Raise the NOSPACE alarms of full members, which queues them for repair."""

    member_ids: tuple[MemberID, ...]
    revision: Revision


@frozen
class Save:
    """Take a snapshot, which keeps the history that is about to be compacted."""


@frozen
class Compact:
    """Compact the history up to ``revision``, except its newest fraction ``keep``."""

    revision: Revision
    keep: float = 0.0


@frozen
class HandOver:
    """Transfer the leadership to another member."""

    target: EtcdMember


@frozen
class Defragment:
    """
    Defragment this node's member to repair a full database. ``revision`` is the
    member's current revision.
    """

    revision: Revision


@frozen
class Disarm:
    """Clear the NOSPACE alarm of one etcd member."""

    member_id: MemberID


@frozen
class Hold:
    """Delay the repair of a full database. The reason is one line for the status."""

    reason: str
    remedy: str | None = None


@frozen
class StillFull(Hold):
    """Wait for an operator, since the database is still full after its repair."""


@frozen
class Recount(Hold):
    """Wait, and have etcd recount its bytes in use, on which the repair depends."""


RepairStep = Queue | Save | Compact | HandOver | Defragment | Disarm | Hold


def after(step: RepairStep, progress: Progress, now: float) -> Progress:
    """Update the progress of a NOSPACE repair with a step that finished at ``now``."""
    match step:
        case Queue():
            return evolve(progress, queued=step.revision)
        case Save():
            return evolve(progress, saved=True)
        case Compact():
            partial = evolve(progress, partial=progress.partial + 1)
            return partial if step.keep else evolve(progress, compacted=step.revision)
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


def repair_step(
    situation: Situation, progress: Progress, *, compacts: bool
) -> RepairStep | None:
    """
    Choose the next step in repairing a full database; None if there is no NOSPACE
    alarm, or this member does not serve.

    :param compacts: False if all history is to be kept.
    """
    membership = situation.membership
    alarms = situation.observation.alarmed(Alarm.NO_SPACE)
    if membership is None or not alarms or is_quarantined(situation):
        return None
    obstacle = _obstacle(membership)
    if obstacle is not None:
        return Hold(obstacle)
    full = {view.member_id for view in membership.members if _is_full(view, membership)}
    missing = full.difference(alarms)
    revision = membership.status.revision
    if missing and progress.queued != revision:
        return Queue(tuple(sorted(missing)), revision)
    for member_id in alarms:
        view = membership.find(member_id)
        # etcd keeps the alarm of a member that was removed.
        if view is None or _may_disarm(view, membership):
            return Disarm(member_id)
    queue = [
        view
        for member_id in alarms
        if (view := membership.find(member_id)) and view.voter
    ]
    if queue and not queue[0].local:
        name = title(queue[0].member)
        return Hold(
            f"{name} is repaired first",
            Advice(
                "if this lasts, run ",
                Command("e2d status", where=queue[0].member.name),
                " there",
            ),
        )
    turn = _own_turn if queue else _for_learners
    return turn(membership, progress, compacts=compacts)


def _is_full(view: MemberView, membership: Membership) -> bool:
    report = report_of(view, membership) or membership.observation.space
    limit = FULL_FRACTION * report.quota_bytes
    return view.answer is not None and view.answer.db_size_bytes >= limit


def _may_disarm(view: MemberView, membership: Membership) -> bool:
    """
    Whether this node should disarm a member's NOSPACE alarm now.

    A voter disarms its own alarm once its database has room. etcd lets no learner do
    that, so the coordinator does.
    """
    responsible = view.local if view.voter else membership.is_coordinator
    return responsible and view.answer is not None and not _is_full(view, membership)


def _obstacle(membership: Membership) -> str | None:
    situation = membership.situation
    observation = membership.observation
    stop = paused_anywhere(situation, "nothing is changed") or two_clusters(situation)
    if stop is not None:
        return stop.reason
    if not observation.only_full:
        return "etcd has raised another alarm too, which an operator must clear first"
    keys = observation.keys
    # An unreachable node confirms no lock, so a restart gets no further for now.
    can_restart = all(report_of(view, membership) for view in membership.voters)
    restarts = can_restart and keys and keys.restart.unstored
    restarts = restarts and restart_under_way(observation)
    if keys is None or keys.change is not None or restarts:
        return "waiting for a membership change or a restart to finish"
    if (holder := reserved_by(membership)) is not None:
        return f"waiting for {title(holder.member)} to come back from its reboot"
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
            " must answer this node at its client URL. For a lost voter, see"
            " `e2d explain E2D-W12`"
        )
    return None


def _for_learners(
    membership: Membership, progress: Progress, *, compacts: bool
) -> RepairStep:
    """
    Choose the repair step when only learners still have the NOSPACE alarm.

    The coordinator compacts etcd's history for them. A learner cannot do that itself,
    and a voter with a larger quota needed no repair, so it has not compacted.

    :param compacts: whether a compaction is allowed.
    """
    full = any(_is_full(learner, membership) for learner in membership.learners)
    helps = full and membership.is_coordinator
    if helps and compacts and (step := _compaction(membership, progress)):
        return step
    names = list_names(title(learner.member) for learner in membership.learners)
    hold = Recount if helps else Hold
    return hold(
        f"waiting for a learner ({names}) to be defragmented",
        Advice(
            "if this lasts, run ",
            Command(
                "e2d status",
                where=on_nodes(view.member.name for view in membership.learners),
            ),
            " there, or run ",
            Command("e2d etcdctl member remove ID"),
            ", and e2d adds it again",
        ),
    )


def _own_turn(
    membership: Membership, progress: Progress, *, compacts: bool
) -> RepairStep:
    status = membership.status
    observation = membership.observation
    quota_bytes = observation.space.quota_bytes
    # Only deletes raise the revision now, so this does not go on for ever.
    # A compaction that has ended late frees pages without a new revision.
    dense = in_use(status) >= FULL_FRACTION * status.db_size_bytes
    nothing_to_gain = dense and progress.defragmented == status.revision
    resting = observation.now < progress.rests_until
    # Without compactions, deletes make no room.
    if nothing_to_gain or (resting and dense and not compacts):
        return StillFull(_still_full(status, quota_bytes, compacts=compacts))
    if resting:
        return StillFull(
            Advice(
                "keys or history were deleted since the last defragmentation, and e2d"
                f" tries again within {duration_text(progress.rest_seconds)}. If the"
                " database stays full, delete more keys, ",
                _RAISE_QUOTA_ADVICE,
            )
        )
    step = _compaction(membership, progress) if compacts else None
    return step or _defragment(membership)


def _compaction(membership: Membership, progress: Progress) -> RepairStep | None:
    """
    The next step towards compacting a full database; None if no more is needed.

    See Note [As little as helps] in `e2d.cluster.maintenance.compaction`.
    """
    status = membership.status
    observation = membership.observation
    keep = REPAIR_STEPS[progress.partial]
    # The last of the history goes only if a defragmentation would gain next to nothing.
    limit = (
        EARLY_COMPACTION_QUOTA_FRACTION if keep else NEARLY_FULL_FRACTION
    ) * smallest_quota(membership)
    if live_bytes(observation, status) <= limit or progress.compacted is not None:
        return None
    if not progress.saved:
        return Save()
    if observation.space.snapshot_open:  # it keeps all pages in use
        return Hold("a snapshot of this member is being taken")
    return Compact(status.revision, keep)


def _defragment(membership: Membership) -> RepairStep:
    observation = membership.observation
    if problem := disk_problem(observation, in_use(membership.status)):
        return Recount(problem)
    if obstacle := local_obstacle(observation):
        return Hold(obstacle)
    if membership.leader == membership.local_id and len(membership.voters) > 1:
        # A leader that stalls lets leases expire that are being renewed.
        target = successor(membership)
        return HandOver(target) if target else Hold("no other member can lead now")
    return Defragment(membership.status.revision)


def _still_full(status: EtcdStatus, quota_bytes: int, *, compacts: bool) -> str:
    sizes = (
        f"{format_size(status.db_size_bytes)} of the quota's {format_size(quota_bytes)}"
    )
    cause = (
        f"current keys take {sizes}. Delete keys that you do not need"
        if compacts
        else Advice(
            f"keys and their history take {sizes}, and compactionInterval is 0. Run ",
            Command("e2d etcdctl compact REVISION"),
            ", then ",
            Command("e2d etcdctl defrag"),
        )
    )
    return Advice(cause, ", ", _RAISE_QUOTA_ADVICE, "; e2d then continues")
