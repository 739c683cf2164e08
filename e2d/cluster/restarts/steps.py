"""The steps of a rolling restart. Each expects that the record in etcd is unchanged."""

from __future__ import annotations

from enum import Enum
from typing import assert_never

from attrs import frozen

from e2d.cluster.restarts.record import RestartRecord, Task
from e2d.model import EtcdMember, MemberID
from e2d.model.maintenance import DefragRequest


class RestartReason(Enum):
    """
    A reason to restart or defragment a serving etcd. The values appear in messages.
    """

    ORDERED = "an operator requested a rolling restart"
    REFUSES_PLAINTEXT = (
        "it refuses plaintext clients although the migration to TLS is not finished"
    )
    CLIENT_AUTH = "it does not check clients as certs.clientAuth says"
    CA_CHANGED = "its CA file has changed"
    REFUSES_NODE = "its peer port may refuse the certificate of another node"
    DEFRAG_ORDERED = "an operator requested a defragmentation"
    FRAGMENTED = "much of its database file is unused"

    @property
    def task(self) -> Task:
        """
        The operation that this reason calls for: a restart of etcd, or a
        defragmentation, which may need no restart.
        """
        defrags = self in {RestartReason.DEFRAG_ORDERED, RestartReason.FRAGMENTED}
        return Task.DEFRAG if defrags else Task.RESTART


@frozen(kw_only=True)
class Turn:
    """
    Take the restart lock, and transfer the leadership if this member leads.

    :param record: the restart record before the step.
    :param pid: the process id of this node's etcd.
    :param successor: the next leader; None unless this member leads.
    """

    member: EtcdMember
    pid: int
    reasons: tuple[RestartReason, ...]
    record: RestartRecord
    expected_members: frozenset[MemberID]
    successor: EtcdMember | None

    @property
    def only_asks(self) -> bool:
        """
        Whether this step only requests the restart lock, without taking it yet.

        While etcd refuses writes, the lock is requested by gossip, and other nodes must
        confirm it.
        """
        record = self.record
        asked = record.unstored and record.holder == self.member.member_id
        return record.read_only and not asked


@frozen(kw_only=True)
class StopForRestart(Turn):
    """
    Read the configuration, take the restart lock, and stop etcd.

    The control loop then starts etcd, as it starts any member that is down.

    :param least_quota_bytes: etcd is not stopped if its configured quota is smaller
        than this, since it would refuse writes afterwards.
    """

    least_quota_bytes: int = 0

    @property
    def is_ordered(self) -> bool:
        """
        Whether an operator requested the restart. Only then may etcd's minor version
        change.
        """
        return RestartReason.ORDERED in self.reasons


@frozen(kw_only=True)
class StartDefrag(Turn):
    """Take the restart lock, stop etcd if requested, and start a defragmentation."""

    request: DefragRequest
    in_use_bytes: int


@frozen
class DefragSpare:
    """Stop the local learner, and start its defragmentation."""

    request: DefragRequest


@frozen
class AbortDefrag:
    """End an offline defragmentation, so that etcd can start."""

    because: str


@frozen(kw_only=True)
class ReleaseRestartLock:
    """
    Release the restart lock, so that the next member can restart.

    :param record: the new restart record. It is written to etcd, or gossiped while etcd
        refuses writes.
    """

    member: EtcdMember
    record: RestartRecord


@frozen
class WriteRestartRecord:
    """
    Write the record of a rolling restart, without taking or releasing the lock.

    :param what: a description of the change, for operators.
    """

    record: RestartRecord
    what: str


RestartStep = (
    StopForRestart
    | StartDefrag
    | DefragSpare
    | AbortDefrag
    | ReleaseRestartLock
    | WriteRestartRecord
)


def describe_restart(step: RestartStep) -> str:
    """Describe a step of a rolling restart or defragmentation in one line."""
    match step:
        case StopForRestart() | StartDefrag():
            reasons = "; ".join(reason.value for reason in step.reasons)
            line = f"{_describe_turn(step)}: {reasons}"
        case DefragSpare():
            cause = RestartReason.FRAGMENTED.value
            line = f"stopping this spare to defragment it: {cause}"
        case AbortDefrag():
            line = f"aborting the defragmentation and starting etcd: {step.because}"
        case ReleaseRestartLock():
            line = f"releasing the restart lock: {step.member.name} is serving"
        case WriteRestartRecord():
            line = step.what
        case _:
            assert_never(step)
    return line


def _describe_turn(step: StopForRestart | StartDefrag) -> str:
    name = step.member.name
    if step.only_asks:
        return f"asking the other nodes to confirm that it is {name}'s turn"
    if isinstance(step, StopForRestart):
        return f"stopping etcd on {name} for a restart"
    return f"defragmenting {name} {'offline' if step.request.offline else 'online'}"
