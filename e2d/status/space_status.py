"""Reports the free space in etcd's database and on its disk."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from math import inf

from e2d.advice import Advice, Command
from e2d.cluster.maintenance import defrag
from e2d.cluster.maintenance.growth import Growth
from e2d.cluster.membership.members import MemberView
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.wording import format_size
from e2d.model import Alarm, EtcdRole, EtcdStatus, format_id
from e2d.model.codes import Code
from e2d.model.maintenance import DefragMode
from e2d.model.summary import DISK_OF
from e2d.status.report import MemberSpace, SpaceReport
from e2d.status.warnings import StatusWarning

LOW_DISK_BYTES = 256 * 1024 * 1024
"""
The free disk space below which the status warns.

From here on e2d may give up its own work to leave space for etcd: see
`e2d.support.files.ETCD_RESERVE_BYTES`.
"""


def space_report(
    situation: Situation, growth: Growth, defrags: Mapping[str, int]
) -> SpaceReport:
    """
    Report the database's quota, growth and defragmentation, and the free disk space.

    :param defrags: how many defragmentations have succeeded, by method.
    """
    observation = situation.observation
    membership = situation.membership
    space = observation.space
    status = observation.status
    seconds = None if status is None else growth.full_in_seconds
    unused = _worth_freeing(situation)
    members = None
    if membership is not None:
        members = tuple(_member(view, membership) for view in membership.members)
    return SpaceReport(
        quota_bytes=space.quota_bytes if space.quota_bytes > 0 else None,
        disk_free_bytes=space.fullest.free_bytes if space.fullest else None,
        growing=None if seconds is None else seconds < inf,
        full_in_seconds=None if seconds is None or seconds == inf else round(seconds),
        members=members,
        defrag_frees_bytes=unused,
        defrag_waits_for=_waits_for(situation, status) if status and unused else None,
        defragmenting=space.defragmenting,
        defrags={method: defrags.get(method, 0) for method in ("offline", "online")},
    )


def _member(view: MemberView, membership: Membership) -> MemberSpace:
    answer = view.answer
    report = defrag.report_of(view, membership)
    return MemberSpace(
        member_id=format_id(view.member_id),
        name=view.member.name,
        size_bytes=None if answer is None else answer.db_size_bytes,
        in_use_bytes=None if answer is None else answer.db_size_in_use_bytes,
        quota_bytes=report.quota_bytes if report and report.quota_bytes > 0 else None,
    )


def _worth_freeing(situation: Situation) -> int | None:
    observation = situation.observation
    status = situation.observation.status
    full = observation.alarmed(Alarm.NO_SPACE)
    if status is None or observation.space.defragmenting or full:
        return None  # the plan or the repair says what happens
    if not defrag.pays(observation, status, observation.space.quota_bytes):
        return None
    return status.db_size_bytes - defrag.live_bytes(observation, status)


def _waits_for(situation: Situation, status: EtcdStatus) -> str | None:
    membership = situation.membership
    if reason := defrag.why_not_now(situation):
        return reason
    if status.role is EtcdRole.LEARNER:
        online = situation.policy.defrag is DefragMode.ONLINE
        return "etcd cannot defragment a learner online" if online else None
    if membership is None:
        return "waiting for quorum"
    local = defrag.local_obstacle(situation.observation)
    return local or defrag.followers_first(membership)


def room_warnings(situation: Situation) -> Iterator[StatusWarning]:
    """Warn if this member's disk is nearly full."""
    space = situation.observation.space
    if (disk := space.fullest) and disk.free_bytes < LOW_DISK_BYTES:
        yield StatusWarning(
            Code.NEARLY_FULL,
            f"{DISK_OF}{disk.directory} has only {format_size(disk.free_bytes)} free,"
            " and etcd exits when it is full",
            remedy="free some space or enlarge the disk",
        )


def space_warning(
    situation: Situation, growth: Growth, *, compacts: bool
) -> StatusWarning | None:
    """
    Warn that the database is nearly full, or soon will be.

    :param compacts: False if all history is to be kept.
    """
    observation = situation.observation
    status = observation.status
    if observation.alarmed(Alarm.NO_SPACE):
        return None
    if growth.nearly_full:
        state = "is nearly full"
    elif growth.flooded and status is not None:
        state = "is filling quickly"
    elif growth.full_soon:
        state = "may be full within a day"
    else:
        return None
    if status is not None:
        used = format_size(defrag.in_use(status))
        state += f" ({used} of {format_size(growth.quota_bytes)} in use)"
    history = "" if compacts else "set compactionInterval so that history is removed, "
    room = Advice(
        f"{history}or raise etcd.quotaBackendBytes and run ",
        Command("e2d restart --rolling"),
    )
    if observation.agents is not None:
        room = Advice("compact etcd's history, or raise its --quota-backend-bytes")
    return StatusWarning(
        Code.NEARLY_FULL,
        f"the database {state}",
        remedy=Advice(
            "run ",
            Command("e2d keys top"),
            " to see what fills it. Then stop the client that writes too much, delete"
            " keys, ",
            room,
        ),
    )
