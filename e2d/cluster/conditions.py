"""
Conditions that must last before a decision acts on them, each with its subject.

`e2d.cluster.planning.conditions` says which of them hold, and
`e2d.cluster.memory.timers` since when.
"""

from __future__ import annotations

from attrs import frozen

from e2d.cluster.steps import RemovalReason
from e2d.model import Address, MemberID, NodeID


@frozen
class RemovalEvidence:
    """There is evidence for the removal of a member."""

    reason: RemovalReason
    member_id: MemberID


@frozen
class CaughtUp:
    """A learner has caught up with the leader."""

    member_id: MemberID


@frozen
class LearnerUnreached:
    """A learner does not answer, and no e2d says that it is still starting."""

    member_id: MemberID


@frozen
class DeathUnconfirmed:
    """A member would count as dead if other nodes confirmed that it does not answer."""

    member_id: MemberID


@frozen
class AddressMoved:
    """A member is at another peer URL than the one that etcd has."""

    member_id: MemberID
    peer_url: str


@frozen
class AwaitsNextSeat:
    """A node did not take the seat that was made for it, and waits for another."""

    node_id: NodeID


@frozen
class SameCandidates:
    """These nodes, and no others, are heard and could found a cluster."""

    node_ids: tuple[NodeID, ...]


@frozen
class BoundTo:
    """This node is bound to a proposal that has not been started."""

    proposal_id: str


@frozen
class ProposerSilent:
    """The proposer of a cluster that names this node is not heard."""

    proposal_id: str


@frozen
class BackupInDoubt:
    """Nothing would be restored from the snapshot store."""


@frozen
class DiscoveryFails:
    """A source of discovery cannot tell where other nodes are."""


@frozen
class SeedUnreached:
    """Nobody was reached at the address of a seed."""

    address: Address


@frozen
class PeerSilent:
    """A node was heard once, and is not heard any more."""

    node_id: NodeID


@frozen
class NoTCPGossip:
    """A node is alive in the ring, and what it exchanges by TCP does not arrive."""

    node_id: NodeID


@frozen
class PeersUnheard:
    """Not every node that may be paused was heard."""


@frozen
class LeaderUnreached:
    """The leader cannot be asked what it receives from the others."""

    member_id: MemberID | None


@frozen
class NoQuorum:
    """etcd runs here, and there is no quorum."""


@frozen
class QuorumUnheard:
    """Neither this node nor any that it reaches has a quorum."""


@frozen
class SeemsLost:
    """Nothing shows that the cluster serves, so the watch of its heartbeat runs."""


@frozen
class EtcdNotAnswering:
    """etcd served, still runs, and does not answer its health checks."""


@frozen
class LogOlder:
    """The log of this node's member is older than others saw it."""


@frozen
class VoterUnheard:
    """No live node stands for a voter of a cluster that may have to be restored."""

    name: str


@frozen
class SuccessorRuns:
    """The cluster that has replaced this node's is heard to run."""


@frozen
class PromisesAwaited:
    """This node has proposed a restore, and not committed it."""

    proposal_id: str


@frozen
class DefragPays:
    """A defragmentation of this node's member would free enough."""


Condition = (
    RemovalEvidence
    | CaughtUp
    | LearnerUnreached
    | DeathUnconfirmed
    | AddressMoved
    | AwaitsNextSeat
    | SameCandidates
    | BoundTo
    | ProposerSilent
    | BackupInDoubt
    | DiscoveryFails
    | SeedUnreached
    | PeerSilent
    | NoTCPGossip
    | PeersUnheard
    | LeaderUnreached
    | NoQuorum
    | QuorumUnheard
    | SeemsLost
    | EtcdNotAnswering
    | LogOlder
    | VoterUnheard
    | SuccessorRuns
    | PromisesAwaited
    | DefragPays
)
