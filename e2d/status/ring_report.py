"""The gossip ring in the daemon's status: the values behind status and metrics."""

from __future__ import annotations

from collections.abc import Mapping

from attrs import frozen

from e2d.model import RingTraffic


@frozen(kw_only=True)
class RingMemberReport:
    """
    One node of the gossip ring, for the status. IDs are as etcd's tools print them.

    :param address: where it gossips.
    :param rank: its state in the ring, as the value of a `e2d.model.GossipState`.
    :param for_seconds: how long this e2d has seen it in that state.
    :param unreachable_seconds: for how long neither it nor its etcd has answered, in
        whichever states; None if one of them does.
    :param kind: ``e2d``; ``original``; ``unreadable`` if this version can't decode its
        metadata; ``silent`` if it has none.
    :param unreadable: why its metadata can't be decoded; None if it can.
    :param own_cluster: whether it belongs to this node's cluster; None: not known.
    :param status: the status that it announces; None: none that this version knows.
    :param etcd_version: None: not known yet.
    :param cluster_id: the cluster whose data it holds; None: none, or not known.
    :param member_id: the member whose data it holds; None: none, or not known.
    """

    name: str
    local: bool
    address: str
    rank: str
    for_seconds: float
    incarnation: int
    kind: str
    unreachable_seconds: float | None = None
    unreadable: str | None = None
    own_cluster: bool | None = None
    status: str | None = None
    node_id: str | None = None
    client_url: str | None = None
    peer_url: str | None = None
    e2d_version: str | None = None
    etcd_version: str | None = None
    cluster_id: str | None = None
    member_id: str | None = None


@frozen(kw_only=True)
class RingClash:
    """
    A conflict between two nodes that claim the same name in the gossip ring.

    :param held: the address of the node that the ring knows by this name.
    :param claimed: the address of the other node.
    :param ours: whether it is the name of this node.
    :param seconds_ago: when it was last claimed.
    """

    name: str
    held: str
    claimed: str
    ours: bool
    seconds_ago: float


@frozen(kw_only=True)
class RingReport:
    """
    The gossip ring as this node sees it, at one moment.

    :param problem: why this node does not gossip, one line.
    :param remedy: what to do about that, if its cause is known.
    :param for_seconds: how long it has listened; None: it does not.
    :param ranks: how many nodes are in each state, this one included; None: this node
        is not in the ring, or not yet.
    :param members: nodes by state and name, as many as a report takes; None as above.
    :param left_out: how many more there are.
    :param unmet: seeds and discovered addresses that did not answer the last time.
    :param encrypted: whether gossip is encrypted.
    :param health_score: 0 is healthy; more means that this node or its network is slow.
    :param queue_length: how many updates wait to be gossiped.
    :param tcp_only: the addresses of live nodes that keep answering only by TCP.
    """

    problem: str | None
    for_seconds: float | None
    encrypted: bool
    ranks: Mapping[str, int] | None
    members: tuple[RingMemberReport, ...] | None
    left_out: int
    unmet: tuple[str, ...]
    clashes: tuple[RingClash, ...]
    health_score: int
    queue_length: int
    traffic: RingTraffic
    tcp_only: tuple[str, ...] = ()
    remedy: str | None = None
