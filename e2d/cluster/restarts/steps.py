"""The steps of a rolling restart. Each expects that the record in etcd is unchanged."""

from __future__ import annotations

from enum import Enum

from attrs import frozen

from e2d.cluster.restarts.record import RestartRecord
from e2d.model import EtcdMember, MemberID


class RestartReason(Enum):
    """Why an etcd that serves wants a restart. The values are for people."""

    ORDERED = "an operator requested a rolling restart"
    REFUSES_PLAINTEXT = (
        "it refuses plaintext clients although the migration to TLS is not finished"
    )
    CA_CHANGED = "its CA file has changed"


@frozen(kw_only=True)
class StopForRestart:
    """
    Read the configuration, take the lock, hand leadership over, and stop etcd.

    The next turn starts it, as it starts any member that is down.

    :param record: as it is now.
    :param pid: of the etcd to stop.
    :param successor: who is to lead; None unless this member does.
    """

    member: EtcdMember
    pid: int
    reasons: tuple[RestartReason, ...]
    record: RestartRecord
    expected_members: frozenset[MemberID]
    successor: EtcdMember | None


@frozen(kw_only=True)
class ReleaseRestartLock:
    """
    Let the next member restart.

    :param record: as it is to be.
    """

    member: EtcdMember
    record: RestartRecord


def describe_restart(step: StopForRestart | ReleaseRestartLock) -> str:
    """A step in a line."""
    if isinstance(step, ReleaseRestartLock):
        return f"release the restart lock: {step.member.name} is serving"
    reasons = "; ".join(each.value for each in step.reasons)
    return f"stop etcd on {step.member.name} for a restart: {reasons}"
