"""How a new cluster begins, and how a node joins one that exists."""

from __future__ import annotations

import re
from enum import Enum

from attrs import field, frozen

from e2d.model.identities import ClusterID, MemberID, NodeID, NodeName

MAX_INITIAL_MEMBERS = 9
"""The maximum number of members of a new cluster."""

MAX_WITHDRAWN = 64
"""
The maximum number of withdrawn proposals in a bootstrap record.

They are never removed from the record, and one is withdrawn only after a minute without
the node that proposed it. So reaching the limit shows a problem that an operator should
look at first.
"""

_PROPOSAL_ID = re.compile(r"[0-9a-f]{32}")
_HEX_16 = re.compile(r"[0-9a-f]{16}")
_CLUSTER_NAME = re.compile(r"[^\0-\x1f\x7f\ud800-\udfff]{1,128}")
_NAME = re.compile(r"[^\s,=\0-\x1f\x7f\ud800-\udfff]{1,128}")
_PEER_URL = re.compile(r"[!-+\--~]{1,300}")


@frozen(kw_only=True)
class InitialMember:
    """
    One node of a proposed cluster, identified by its node id, never by its name.

    :param name: the name of its etcd member.
    :param peer_url: where the other members reach it.
    """

    node_id: NodeID
    name: NodeName
    peer_url: str


@frozen(kw_only=True)
class BootstrapProposal:
    """
    A new cluster, as one of its nodes proposes it. A proposal never changes.

    :param proposal_id: 32 random hex digits; also etcd's cluster token.
    :param cluster_name: the configured ``cluster.name``.
    :param lineage: 16 random hex digits, which the cluster keeps when it is restored.
    :param generation: 1 for a new cluster; each restore adds 1.
    :param required_size: how many members the cluster begins with.
    :param proposer: the only node that may commit it.
    :param members: the initial members, in the order of their node ids.
    """

    proposal_id: str
    cluster_name: str
    lineage: str
    generation: int
    required_size: int
    proposer: NodeID
    members: tuple[InitialMember, ...]

    @property
    def peers(self) -> tuple[tuple[NodeName, str], ...]:
        """Name and peer URL of each member, for ``--initial-cluster``."""
        return tuple((member.name, member.peer_url) for member in self.members)

    @property
    def node_ids(self) -> tuple[NodeID, ...]:
        """The ids of the proposed nodes, all of which must agree."""
        return tuple(member.node_id for member in self.members)

    @property
    def majority(self) -> int:
        """The number of members that form a majority of the proposed cluster."""
        return len(self.members) // 2 + 1


class BootstrapPhase(Enum):
    """A node's progress in agreeing to a new cluster and starting it."""

    ACKNOWLEDGED = "acknowledged"
    """The node has agreed to the proposed cluster, and agrees to no other."""
    COMMITTED = "committed"
    """All nodes have agreed to the proposed cluster, so the node may start etcd."""
    STARTED = "started"
    """The node has started etcd for the proposed cluster, or is about to."""


@frozen(kw_only=True)
class BootstrapRecord:
    """
    A node's record of its answers to bootstrap proposals. The record is written to disk
    before it is gossiped.

    :param proposal: the proposal that the node has agreed to, if any.
    :param phase: how far the node has gone with it; None without one.
    :param withdrawn: ids of proposals that the node will never start, or start again.
    """

    proposal: BootstrapProposal | None = None
    phase: BootstrapPhase | None = field(default=None)
    withdrawn: tuple[str, ...] = ()

    def __attrs_post_init__(self) -> None:
        assert (self.proposal is None) == (self.phase is None)

    @property
    def committed(self) -> bool:
        """
        Whether this node knows that all nodes have agreed to the proposed cluster.
        """
        return self.phase in {BootstrapPhase.COMMITTED, BootstrapPhase.STARTED}

    @property
    def started(self) -> bool:
        """Whether this node has started etcd for the proposed cluster."""
        return self.phase is BootstrapPhase.STARTED


def proposal_problem(proposal: BootstrapProposal) -> str | None:
    """
    Why a proposal for a new cluster is invalid; None if it is valid.

    Records on disk and gossip messages share this validation, so a node can record
    every proposal that it receives.
    """
    node_ids = proposal.node_ids
    for subject, valid in (
        ("'id'", is_proposal_id(proposal.proposal_id)),
        ("'cluster'", _CLUSTER_NAME.fullmatch(proposal.cluster_name) is not None),
        ("'lineage'", is_lineage(proposal.lineage)),
        ("'generation'", 1 <= proposal.generation < 1 << 63),
        ("'size'", 1 <= proposal.required_size <= MAX_INITIAL_MEMBERS),
        ("a node id", all(_HEX_16.fullmatch(node_id) for node_id in node_ids)),
        ("a name or URL", all(is_initial_peer(*peer) for peer in proposal.peers)),
    ):
        if not valid:
            return f"{subject} is not valid"
    if list(node_ids) != sorted(set(node_ids)) or proposal.proposer not in node_ids:
        return "the initial members are not sorted, or do not include the proposer"
    if proposal.required_size != len(node_ids):
        return "the number of initial members differs from the cluster size"
    return None


def is_initial_peer(name: str, peer_url: str) -> bool:
    """Whether a name and a peer URL are valid in etcd's ``--initial-cluster``."""
    return bool(_NAME.fullmatch(name) and _PEER_URL.fullmatch(peer_url))


def is_proposal_id(word: str) -> bool:
    """Whether a word has the form of a bootstrap proposal's id: 32 hex digits."""
    return _PROPOSAL_ID.fullmatch(word) is not None


def is_lineage(word: str) -> bool:
    """Whether a word is a valid lineage: 16 hex digits."""
    return _HEX_16.fullmatch(word) is not None


@frozen(kw_only=True)
class Joining:
    """
    The parameters with which a node without data joins an existing cluster.

    :param member_id: the member that was added for this node, and was never started.
    :param lineage: the cluster's lineage; None if none is recorded.
    :param peers: name and peer URL of every member, this node included, as
        ``--initial-cluster`` wants them.
    """

    cluster_id: ClusterID
    member_id: MemberID
    lineage: str | None
    peers: tuple[tuple[NodeName, str], ...]


@frozen(kw_only=True)
class Invitation:
    """
    A coordinator's offer to one node to join as a member that was added for it.

    :param node_id: the only node that may accept.
    :param has_auth: whether etcd's authentication is known to be on.
    """

    node_id: NodeID
    joining: Joining
    has_auth: bool = False
