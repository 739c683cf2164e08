"""Turns a view of the gossip ring into a `RingReport`. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from math import inf

from attrs import define, evolve, field

from e2d.cluster.wording import list_names
from e2d.model import (
    ClusterMark,
    GossipMember,
    GossipState,
    NameClash,
    NodeMeta,
    NodeName,
    OriginalMeta,
    RingView,
    UndecodableMeta,
    format_id,
)
from e2d.model.codes import Code
from e2d.status.ring_report import RingClash, RingMemberReport, RingReport
from e2d.status.warnings import StatusWarning

MEMBERS_REPORTED = 512
"""
The maximum number of gossip members in the status.

It is more than a cluster has, and keeps a flooded ring from flooding the status too.
"""

_ORDER = (
    GossipState.ALIVE,
    GossipState.SUSPECT,
    GossipState.DEAD,
    GossipState.FORGOTTEN,
    GossipState.LEFT,
)


def ring_report(view: RingView, now: float, local: NodeName | None) -> RingReport:
    """
    Describe the gossip ring for the status.

    :param now: seconds of the reactor's clock.
    :param local: the name of this node; None: not known yet.
    """
    members = None if view.members is None else _sorted(view.members, local)
    return RingReport(
        problem=view.problem,
        remedy=next(
            (one.remedy for one in view.failures.values() if view.problem), None
        ),
        for_seconds=None
        if view.listening_since is None
        else max(0.0, now - view.listening_since),
        ranks=None if members is None else _count(members),
        members=None if members is None else _members(members, now, local),
        left_out=max(0, len(members or ()) - MEMBERS_REPORTED),
        clashes=tuple(
            _clash(clash, now)
            for clash in view.clashes
            if not clash.may_be_move(members or ())
        ),
        unmet=tuple(str(address) for address in view.unreached_addresses),
        encrypted=view.encrypted,
        health_score=view.health_score,
        queue_length=view.queue_length,
        traffic=view.traffic,
        tcp_only=tuple(map(str, view.tcp_only[:MEMBERS_REPORTED])),
    )


@define(eq=False)
class Absences:
    """
    Times for how long nodes have been unreachable.

    Gossip begins to count again with each state of a lost node, and the wait for a
    member's removal does so with each quorum.
    """

    _lost_at: dict[str, float] = field(factory=dict)

    def timed(
        self, ring: RingReport, answered_at: Mapping[str | None, float], now: float
    ) -> RingReport:
        """
        Add ``unreachable_seconds`` to the nodes of a report.

        :param answered_at: when each member's etcd answered in the last turn, by ID.
        """
        if ring.members is None:
            return ring
        self._lost_at = {
            node.name: max(
                self._lost_at.get(node.name, now - node.for_seconds),
                answered_at.get(node.member_id, -inf),
            )
            for node in ring.members
            if node.rank != GossipState.ALIVE.value
        }
        members = (
            evolve(node, unreachable_seconds=now - self._lost_at[node.name])
            if node.name in self._lost_at and node.member_id not in answered_at
            else node
            for node in ring.members
        )
        return evolve(ring, members=tuple(members))


def ring_warnings(report: RingReport | None) -> Iterator[StatusWarning]:
    """Yield warnings if gossip fails, or another node uses this node's name."""
    if report is None:
        return
    if report.problem is not None:
        yield StatusWarning(Code.GOSSIP, report.problem, remedy=report.remedy)
    if report.tcp_only:
        yield StatusWarning(
            Code.UDP_BLOCKED,
            f"gossip with {list_names(report.tcp_only)} works over TCP but not over"
            " UDP, probably because of a firewall",
            remedy="open the gossip port for UDP in both directions, at both ends",
        )
    for clash in (clash for clash in report.clashes if clash.ours):
        yield StatusWarning(
            Code.GOSSIP,
            f"the node at {clash.claimed} also uses this node's name, {clash.name}, and"
            " names must be unique in the gossip ring",
            remedy="give one of the two another overrideName, or shut down the copy of"
            " this machine",
        )


def same_cluster(mine: ClusterMark, theirs: ClusterMark) -> bool:
    """
    Whether two nodes belong to the same cluster.

    A node that has never been in a cluster belongs to the one that it is configured
    for.
    """
    if mine.name != theirs.name:
        return False
    lineages = {mine.lineage, theirs.lineage} - {None}
    return len(lineages) <= 1


def _sorted(
    members: Sequence[GossipMember], local: NodeName | None
) -> Sequence[GossipMember]:
    """
    Sort gossip members by state and name; this node first, so it is never cut off.
    """
    return sorted(
        members,
        key=lambda member: (
            member.name != local,
            _ORDER.index(member.gossip_state),
            member.name,
        ),
    )


def _count(members: Sequence[GossipMember]) -> dict[str, int]:
    counts = Counter(member.gossip_state for member in members)
    return {state.value: counts[state] for state in _ORDER}


def _members(
    members: Sequence[GossipMember], now: float, local: NodeName | None
) -> tuple[RingMemberReport, ...]:
    own = members[0].meta if members and members[0].name == local else None
    mine = own.cluster if isinstance(own, NodeMeta) else None
    return tuple(
        _member(member, mine, now, local) for member in members[:MEMBERS_REPORTED]
    )


def _member(
    member: GossipMember, mine: ClusterMark | None, now: float, local: NodeName | None
) -> RingMemberReport:
    """
    Describe one gossip member from its state and the metadata that it announces.

    :param mine: identifies this node's cluster, to tell whether the member belongs to
        it.
    :param local: this node's name.
    """
    report = RingMemberReport(
        name=member.name,
        local=member.name == local,
        address=str(member.address),
        rank=member.gossip_state.value,
        for_seconds=max(0.0, now - member.since),
        incarnation=member.incarnation,
        kind="silent",
    )
    meta = member.meta
    if meta is None:
        return report
    if isinstance(meta, UndecodableMeta):
        return evolve(report, kind="unreadable", unreadable=meta.reason)
    report = evolve(
        report,
        status=None if meta.status is None else meta.status.value,
        client_url=meta.client_url,
        peer_url=meta.peer_url,
    )
    if isinstance(meta, OriginalMeta):
        return evolve(report, kind="original")
    data = meta.data
    version = meta.etcd_version
    return evolve(
        report,
        kind="e2d",
        own_cluster=None if mine is None else same_cluster(mine, meta.cluster),
        node_id=meta.node_id,
        e2d_version=meta.e2d_version,
        etcd_version=None if version is None else str(version),
        cluster_id=None if data is None else format_id(data.cluster_id),
        member_id=None if data is None else format_id(data.member_id),
    )


def _clash(clash: NameClash, now: float) -> RingClash:
    return RingClash(
        name=clash.name,
        held=str(clash.held),
        claimed=str(clash.claimed),
        ours=clash.ours,
        seconds_ago=max(0.0, now - clash.last),
    )
