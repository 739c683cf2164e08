"""The nodes of the gossip ring, and the metadata that they gossip."""

from __future__ import annotations

from enum import Enum
from hashlib import sha256

from attrs import frozen

from e2d.model.etcd import EtcdVersion
from e2d.model.identities import Address, ClusterID, MemberID, NodeID, NodeName

_MARK_BYTES = 8


class GossipState(Enum):
    """The state of a node in the gossip ring."""

    ALIVE = "alive"
    SUSPECT = "suspect"
    DEAD = "dead"
    """The node failed, or left the gossip ring without notice."""
    LEFT = "left"
    """The node announced that it leaves the gossip ring."""
    FORGOTTEN = "departed"
    """Gossip has dropped the node, but etcd still lists its member."""

    @property
    def live(self) -> bool:
        """
        Whether the node is in the gossip ring: alive, or only suspected to be dead.
        """
        return self in (GossipState.ALIVE, GossipState.SUSPECT)


class NodeStatus(Enum):
    """The status of its etcd that a node announces by gossip."""

    PENDING = "pending"
    """The node's etcd does not serve yet: it is waiting, joining or starting."""
    RUNNING = "running"
    """The node's etcd serves as a voter."""
    LEARNING = "learning"
    """The node's etcd serves as a learner, which doesn't count for the quorum yet."""
    STOPPING = "stopping"
    """An operator is stopping the node, and it is expected back."""
    FAILED = "failed"
    """The node's etcd has failed, and its own e2d can't repair it."""


@frozen(kw_only=True)
class ClusterMark:
    """
    Short hashes that identify a node's cluster in gossip; made by `mark_cluster`.

    :param name: a hash of ``cluster.name``.
    :param lineage: a hash of the lineage; None if the node has never been in a cluster.
    """

    name: bytes
    lineage: bytes | None


def mark_cluster(name: str, lineage: str | None) -> ClusterMark:
    """
    Hash a cluster's name and lineage for gossip: eight bytes of SHA-256 each.

    :param name: the configured ``cluster.name``.
    :param lineage: the lineage recorded on disk, if any.
    """
    return ClusterMark(
        name=_mark(name), lineage=None if lineage is None else _mark(lineage)
    )


def _mark(text: str) -> bytes:
    return sha256(text.encode()).digest()[:_MARK_BYTES]


@frozen(kw_only=True)
class MemberRef:
    """The cluster id and member id of the etcd data that a node holds."""

    cluster_id: ClusterID
    member_id: MemberID


@frozen(kw_only=True)
class NodeMeta:
    """
    The metadata that an e2d gossips about its node. It is small, and seldom changes.

    Each change goes to the whole ring. So it holds nothing that changes while etcd
    serves, such as a revision, a size or a time.

    :param name: the current or future name of the node's etcd member.
    :param client_url: where its etcd serves clients.
    :param peer_url: where its etcd serves other members.
    :param status: None if this version does not recognize the status.
    :param etcd_version: None: not known yet.
    :param data: the member whose data the node holds; None if it holds none, or doesn't
        know.
    """

    name: NodeName
    client_url: str
    peer_url: str
    status: NodeStatus | None
    node_id: NodeID
    e2d_version: str
    etcd_version: EtcdVersion | None
    cluster: ClusterMark
    data: MemberRef | None


@frozen(kw_only=True)
class OriginalMeta:
    """
    The metadata that a node gossips if it runs Go e2d, the original implementation.

    :param status: None for "unknown", its status before it finds other nodes.
    """

    name: NodeName
    client_url: str
    peer_url: str
    status: NodeStatus | None


@frozen(kw_only=True)
class UndecodableMeta:
    """
    Gossip metadata that this version of e2d can't decode.

    :param reason: one short phrase.
    """

    reason: str


@frozen(kw_only=True)
class GossipMember:
    """
    One node of the gossip ring, as this node sees it.

    :param address: where it gossips.
    :param since: when this e2d first saw it in its state, in seconds of the reactor's
        clock.
    :param meta: None: it has sent none yet.
    """

    name: NodeName
    gossip_state: GossipState
    address: Address
    incarnation: int
    since: float
    meta: NodeMeta | OriginalMeta | UndecodableMeta | None

    @property
    def status(self) -> NodeStatus | None:
        """The status that the node announces by gossip; None if it is not known."""
        match self.meta:
            case NodeMeta(status=status) | OriginalMeta(status=status):
                return status
            case _:
                return None
