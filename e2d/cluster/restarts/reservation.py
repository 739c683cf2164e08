"""
Decides when a reservation ends: the restart lock as ``e2d wait --reserve`` takes it.

Only a new boot counts as the holder's return. A new etcd or e2d does not, because an
upgrade of packages may restart both just before the reboot.

A reservation expires only while its holder serves. One that is down or behind keeps the
lock until it has caught up or is removed, as in a rolling restart.
"""

from __future__ import annotations

from e2d.cluster.conditions import Condition, ReservationUnused
from e2d.cluster.membership.evidence import is_close_to_leader
from e2d.cluster.membership.members import MemberView, title
from e2d.cluster.observation import Observation
from e2d.cluster.restarts.record import UNUSED_SECONDS, RestartRecord
from e2d.cluster.restarts.steps import WriteRestartRecord
from e2d.cluster.situation import Membership, Situation


def reserved_by(membership: Membership | None) -> MemberView | None:
    """The member that has a reservation; None if there is none, or that is unknown."""
    keys = None if membership is None else membership.observation.keys
    if membership is None or keys is None or not keys.restart.is_reserved:
        return None
    return membership.find(keys.restart.holder)


def reserved_by_other(membership: Membership | None) -> MemberView | None:
    """The member that has a reservation, unless it is this node's."""
    holder = reserved_by(membership)
    return None if holder is None or holder.local else holder


def about_to_stop(membership: Membership) -> MemberView | None:
    """The member that has a reservation, if it still serves."""
    holder = reserved_by(membership)
    if holder is None or holder.answer is None:
        return None
    return holder if holder.answer.leader == membership.leader else None


def has_rebooted(record: RestartRecord, observation: Observation) -> bool:
    """Whether this machine is known to have booted since it made its reservation."""
    boots = {record.boot_id, observation.boot_id}
    return None not in boots and len(boots) > 1


def reservation_conditions(situation: Situation) -> tuple[Condition, ...]:
    """The condition whose duration lets a reservation expire, if it holds."""
    membership = situation.membership
    holder = None if membership is None else about_to_stop(membership)
    if not (membership and holder and is_close_to_leader(holder, membership)):
        return ()
    return (ReservationUnused(membership.keys.restart.writes),)


def expire(record: RestartRecord, membership: Membership) -> WriteRestartRecord | None:
    """End an unused reservation. Any node does, since the holder's e2d may be dead."""
    holder = about_to_stop(membership)
    unused = membership.observation.lasted(ReservationUnused(record.writes))
    if holder is None or unused is None or unused < UNUSED_SECONDS:
        return None
    return WriteRestartRecord(
        record.released(),
        f"ending the turn of {title(holder.member)} to stop: it has not rebooted"
        f" within {UNUSED_SECONDS / 60:.0f} minutes",
    )
