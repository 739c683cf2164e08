"""
Tracks which nodes and etcd members ran on cloud instances that have been terminated.

See "Only instances are gone" in docs/internals/safety.rst.

Note [A disk may outlive its instance]

The disk's node then returns with another instance id, perhaps where this node cannot
reach it. A removal is still safe, since it also requires that the leader receives
nothing from the member. A bootstrap or a restore has no leader to ask. So for those
two, no node counts as gone while discovery lists an instance without a reachable node:
the disk may be attached there. Earlier contact with a node there is not enough, since a
spare may have become a member meanwhile. Only the old voters' own instances are exempt,
because fencing counts them individually.

Note [Forgotten instances]

EC2 forgets an instance about an hour after its end. An id that it does not know may
also be too new, or of another account or region. So the scope in which an instance was
listed is recorded, and its absence only counts in answers for that same scope. One
answer may be stale, so the absence has to last. Discovery goes on asking, also after
the claim of a restore, and an instance that is listed again is no longer gone.
"""

from __future__ import annotations

from collections.abc import Mapping

from attrs import field, frozen

from e2d.model import Address, ClusterID, MemberID, MemberRef, NodeID


@frozen(kw_only=True)
class Placement:
    """
    The cloud instance on which a node ran, according to its last report, a heartbeat or
    a restore proposal.

    :param instance_id: None if the node reported none.
    :param member: the etcd member whose data the node held; None if it held none.
    :param node_id: None if the source is a heartbeat.
    :param address: the node's gossip address; None unless the node was seen in gossip.
    :param alive: whether the node is alive in the gossip ring.
    """

    instance_id: str | None
    member: MemberRef | None
    node_id: NodeID | None = None
    address: Address | None = None
    alive: bool = False


@frozen(kw_only=True)
class InstanceView:
    """
    The state of the cloud instances according to discovery, and the nodes that ran on
    them.

    :param own_id: the id of this node's instance; None if it is not known.
    :param placements: the nodes' instances: first according to the store, then to
        gossip.
    :param gone: ids of the instances that will never run again.
    :param unreachable: the other instances that have no reachable node now.
    :param is_after_claim: whether discovery was asked after this node last reserved the
        snapshot store.
    :param ending: the instances that are being terminated, or on which discovery's
        verdict is expected soon. They may still serve.
    :param scopes: where discovery has listed each instance, now or earlier.
    :param forgotten: see Note [Forgotten instances]. They are ending, and then gone.
    :param unlisted: the instances that discovery does not know, which proves nothing.
    """

    own_id: str | None = None
    placements: tuple[Placement, ...] = ()
    gone: frozenset[str] = frozenset()
    unreachable: tuple[str, ...] = ()
    is_after_claim: bool = False
    ending: frozenset[str] = frozenset()
    scopes: Mapping[str, str] = field(factory=dict, hash=False)
    forgotten: frozenset[str] = frozenset()
    unlisted: frozenset[str] = frozenset()

    def gone_instance(
        self,
        cluster_id: ClusterID | None,
        member_id: MemberID | None,
        node_id: NodeID | None = None,
    ) -> str | None:
        """
        The id of a member's or node's last cloud instance, if every instance that it
        may be on is terminated; otherwise None.
        """
        placements = self.placements_of(cluster_id, member_id, node_id)
        ended = placements and all(map(self.is_gone, placements))
        return placements[-1].instance_id if ended else None

    def placements_of(
        self,
        cluster_id: ClusterID | None,
        member_id: MemberID | None,
        node_id: NodeID | None,
    ) -> list[Placement]:
        """The records of the cloud instances on which a member or node may be."""
        return [
            placement
            for placement in self.placements
            if (node_id is not None and placement.node_id == node_id)
            or (
                placement.member is not None
                and placement.member.member_id == member_id
                and placement.member.cluster_id == cluster_id
            )
        ]

    def is_gone(self, placement: Placement) -> bool:
        """Whether a node's instance is terminated. A reachable node disproves that."""
        return placement.instance_id in self.gone and not placement.alive

    @property
    def gone_nodes(self) -> frozenset[NodeID]:
        """
        The nodes that a bootstrap may ignore because their instances are terminated.

        See Note [A disk may outlive its instance].
        """
        left = {
            placement.node_id
            for placement in self.placements
            if not self.is_gone(placement)
        }
        return frozenset(() if self.unreachable else self.by_node.keys() - left)

    @property
    def by_node(self) -> dict[NodeID, str]:
        """The id of each node's last known cloud instance."""
        last = {
            placement.node_id: placement.instance_id for placement in self.placements
        }
        return {
            node: instance_id
            for node, instance_id in last.items()
            if node and instance_id
        }

    @property
    def by_member(self) -> dict[MemberRef, str]:
        """The id of each etcd member's last known cloud instance."""
        last = {
            placement.member: placement.instance_id for placement in self.placements
        }
        return {
            member: instance_id
            for member, instance_id in last.items()
            if member and instance_id
        }
