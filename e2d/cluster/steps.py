"""
The actions that a node can take, as values: comparable, printable and without
behaviour.

`e2d.loop.act` carries them out. The preconditions that a step states are checked
right before it runs. A membership change requires the member ids that it was planned
for, and the same target size if it depends on the size.
"""

from __future__ import annotations

from enum import Enum
from math import ceil

from attrs import field, frozen

from e2d.cluster.etcd_keys import JoiningRecord, SizeInForce
from e2d.cluster.recovery.steps import (
    RecoveryStep,
)
from e2d.cluster.restarts.steps import RestartStep
from e2d.model import (
    Address,
    BootstrapRecord,
    Joining,
    LogPosition,
    MemberID,
    NodeID,
    NodeName,
    SeenPosition,
)
from e2d.model.codes import Code


@frozen(kw_only=True)
class AddMember:
    """
    Add a member for a node whose disk is empty.

    :param voter: whether the member votes from the start (``membership.learners:
        false``).
    :param size: the target size that the change expects; None if none is recorded.
    :param untaken_seats: how many times in a row the node has failed to join.
    """

    node_id: NodeID
    name: NodeName
    peer_url: str
    voter: bool
    expected_members: frozenset[MemberID]
    size: SizeInForce | None = None
    untaken_seats: int = 0


@frozen(kw_only=True)
class PromoteLearner:
    """Promote a learner that has caught up to a voter."""

    member_id: MemberID
    expected_members: frozenset[MemberID]
    size: SizeInForce | None = None


class RemovalReason(Enum):
    """Why a member may be removed. Each reason has evidence of its own."""

    DEAD = "dead"
    GONE = "gone"
    UNFIT = "unfit"
    REPLACED = "replaced"
    ORPHAN = "orphan"
    IDLE = "idle"
    STUCK = "stuck"
    MOVED = "moved"
    SURPLUS = "surplus"
    ASKED = "asked"


@frozen(kw_only=True)
class RemoveMember:
    """
    Remove a member; its id never comes back.

    :param evidence: the grounds for the removal, in one line for operators.
    :param departed: the node that is not to be invited again; None if it may be.
    :param joining: the record of the node that failed to join as this member, if any.
    :param vacated: the member's peer URLs; empty if a live node uses them and could be
        added at once.
    :param without_lock: etcd is full; see "One change at a time" in
        docs/internals/safety.rst.
    """

    member_id: MemberID
    reason: RemovalReason
    evidence: str
    expected_members: frozenset[MemberID]
    size: SizeInForce | None = None
    departed: NodeID | None = None
    joining: JoiningRecord | None = None
    vacated: tuple[str, ...] = ()
    without_lock: bool = False


@frozen(kw_only=True)
class UpdatePeerURL:
    """
    Change a member's peer URL in etcd's member list.

    The list must be as expected, and the member must be a voter: this change would
    promote a learner (etcd#21694).
    """

    member_id: MemberID
    peer_url: str
    expected_members: frozenset[MemberID]


MembershipChange = AddMember | PromoteLearner | RemoveMember | UpdatePeerURL


@frozen(kw_only=True)
class RecordBootstrap:
    """
    Write this node's bootstrap record to disk, before it is gossiped.

    Precondition: the record on disk equals ``before``.

    :param before: the record that is replaced.
    :param unreached_seeds: configured or discovered peer addresses that were not
        reached. They may know of an existing cluster, but this node no longer waits for
        them.
    :param silent_peers: likewise, nodes that were seen and have become unreachable.
    """

    record: BootstrapRecord
    before: BootstrapRecord
    unreached_seeds: tuple[Address, ...] = ()
    silent_peers: tuple[NodeName, ...] = ()


@frozen(kw_only=True)
class StartCluster:
    """
    Start etcd for a committed bootstrap proposal, for the first time or again.

    Precondition: the data directory is Empty, or NeverWritten after a start for the
    same proposal; and the node's bootstrap record is bound to no other proposal.

    :param record: the node's bootstrap record, with the proposal marked as started.
    :param quarantined: whether clients are kept out.
    """

    name: NodeName
    peer_url: str
    record: BootstrapRecord
    quarantined: bool = False


@frozen
class EnableAuth:
    """Create the users that e2d needs, and enable etcd's authentication."""


@frozen(kw_only=True)
class JoinCluster:
    """
    Start etcd as the new member that an existing cluster has added for this node.

    The data directory must hold no etcd data: it is ``Empty``, ``Lost`` or ``Missing``,
    or ``NeverWritten`` after an earlier attempt to join.

    :param passwords_only: whether clients need no certificate.
    """

    name: NodeName
    joining: Joining
    passwords_only: bool = False


@frozen(kw_only=True)
class AbandonBootstrap:
    """
    Stop an etcd started for a bootstrap from which the proposer or a majority withdrew.
    """

    proposal_id: str


@frozen(kw_only=True)
class Rollback:
    """
    The evidence that a member's Raft log is shorter than it once was.

    :param witness: the node that saw more of the log.
    :param seen: the log position that the witness saw.
    :param last_entry: where the log ended when etcd was last started on it, or will be.
    """

    witness: NodeName
    seen: SeenPosition
    last_entry: LogPosition

    def __str__(self) -> str:
        """
        Describe a rollback for operators: where the member's Raft log once ended, and
        where it ends now.
        """
        return (
            f"{self.witness} saw entry {self.seen.index} in this member's log, which"
            f" now ends at entry {self.last_entry.index}"
        )


@frozen(kw_only=True)
class SetAside:
    """
    Set aside the data of a member that was removed, rolled back or replaced.

    Nothing is deleted. Precondition: the data directory holds this member, and its Raft
    log ends at the position stated in ``rollback``, if that is known.

    :param because: the reason, for operators.
    :param rollback: None unless the member's Raft log has gone back to an older state.
    :param replaced: whether a restore has replaced the member's cluster.
    """

    member_id: MemberID
    because: str = field(default="", eq=False)
    rollback: Rollback | None = None
    replaced: bool = False


@frozen(kw_only=True)
class EndDaemon:
    """End the daemon with an exit code that reports a failure."""

    reason: str


@frozen(kw_only=True)
class RestartMember:
    """
    Start etcd on its own data.

    Precondition: the directory holds this member.

    :param quarantined: whether clients are kept out.
    :param checked: whether etcd first compares its data with the other members'.
    :param passwords_only: whether clients need no certificate.
    """

    name: NodeName
    member_id: MemberID
    quarantined: bool = False
    checked: bool = True
    passwords_only: bool = False


@frozen(kw_only=True)
class FinishSwap:
    """Finish or undo an interrupted replacement of etcd's data directory."""


@frozen(kw_only=True)
class RecordMember:
    """Record which member lives on this disk, inside and outside the data directory."""

    member_id: MemberID


@frozen(kw_only=True)
class RecordCluster:
    """
    Write the cluster's target size and lineage to etcd.

    :param size: the new target size.
    :param configured: the ``requiredClusterSize`` that the size comes from.
    :param before: the target size until now; None if there is none. The transaction
        writes only if etcd still has this value.
    """

    lineage: str
    size: int
    configured: int
    before: SizeInForce | None


@frozen
class RecordLineage:
    """
    Write the cluster's lineage and generation to etcd.

    :param before: the lineage and generation that etcd must still hold for the write to
        succeed. The lineage is None if the key is missing or invalid.
    """

    lineage: str
    generation: int = 1
    before: tuple[str | None, int] = (None, 1)


@frozen(kw_only=True)
class ClearLeaving:
    """Delete etcd's record of this member's clean stop, now that it serves again."""

    member_id: MemberID


@frozen(kw_only=True)
class ForgetMembers:
    """
    Clear the records of members that are gone: clean stops and requests to remove them.

    Precondition: none of the ids belongs to a current member.
    """

    member_ids: frozenset[MemberID]


@frozen(kw_only=True)
class MoveLeader:
    """Transfer the leadership, since the leader is to be removed."""

    target: MemberID


@frozen(kw_only=True)
class Wait:
    """
    Do nothing until something changes outside; the reason says what.

    :param due: seconds until the awaited timer expires; None if no timer is awaited.
    :param lacks_nodes: whether a restore waits for more nodes to appear.
    """

    code: Code
    reason: str
    remedy: str | None = None
    due: float | None = field(default=None, eq=False)
    lacks_nodes: bool = False


@frozen(kw_only=True)
class Halt:
    """
    Wait for an operator to decide. The daemon stays up, reports, and checks again.

    See "A halt is not an exit" in docs/internals/safety.rst.

    :param remedy: what to do about it.
    :param setting: what the remedy changes without naming it; see `e2d.advice.chart`.
    """

    code: Code
    reason: str
    remedy: str
    setting: str | None = None


type Obstacle = Wait | Halt | None
"""Why a node does not act; None if all is well, and there is nothing to do."""


Step = (
    RecordBootstrap
    | StartCluster
    | EnableAuth
    | JoinCluster
    | AbandonBootstrap
    | SetAside
    | EndDaemon
    | RestartMember
    | FinishSwap
    | RecordMember
    | RecordCluster
    | RecordLineage
    | ClearLeaving
    | ForgetMembers
    | MoveLeader
    | MembershipChange
    | RecoveryStep
    | RestartStep
    | Wait
    | Halt
)


DUE_MARGIN_SECONDS = 0.1
"""
Seconds by which the control loop aims past a deadline.

A turn that ends just before the deadline would be wasted.
"""


@frozen(kw_only=True)
class Plan:
    """
    The steps that a node takes now, their reason, and the time until it plans again.

    :param steps: the steps in order; the first that fails ends the plan.
    :param reason: one sentence.
    :param look_again: seconds until the control loop runs again, unless an event wakes
        it earlier.
    :param due: seconds until an awaited timer expires; None if no timer is awaited.
    """

    steps: tuple[Step, ...]
    reason: str
    look_again: float
    due: float | None = field(default=None, eq=False)

    def pause(self, look_seconds: float) -> float:
        """
        Seconds to sleep before the next turn.

        If this node is waiting for a deadline, the sleep is chosen so that a turn ends
        just after it.

        :param look_seconds: how long a turn takes, including its wait for members that
            do not answer.
        """
        if self.due is None:
            return self.look_again
        until = self.due + DUE_MARGIN_SECONDS
        turns = ceil(until / (self.look_again + look_seconds))
        if turns * look_seconds > until:
            turns = max(1, turns - 1)  # rather one that begins a little later
        return max(0.0, until / turns - look_seconds)
