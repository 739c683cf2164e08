"""The members of etcd, each with the nodes that hold it or could replace it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from attrs import frozen

from e2d.cluster.conditions import RemovalEvidence
from e2d.cluster.etcd_keys import ClusterKeys, SizeInForce
from e2d.cluster.observation import Observation
from e2d.cluster.peers import DATA_GONE, Peer, copies_of_this_disk
from e2d.cluster.policy import Policy
from e2d.cluster.steps import RemovalReason
from e2d.model import (
    ClusterID,
    EtcdMember,
    EtcdRole,
    EtcdStatus,
    MemberID,
    MemberRef,
    NodeID,
    NodeMeta,
    NodeStatus,
    Serving,
    format_id,
)

if TYPE_CHECKING:
    from e2d.cluster.situation import Situation

__all__ = [
    "MemberReport",
    "MemberView",
    "Membership",
    "added_for",
    "may_be_held",
    "member_views",
    "replacement_of",
    "title",
]


@frozen(kw_only=True)
class Membership:
    """
    All members of etcd, and what follows from them together.

    :param members: in the order in which etcd lists them.
    """

    situation: Situation
    members: tuple[MemberView, ...]

    @property
    def observation(self) -> Observation:
        """The observation that it was made from."""
        return self.situation.observation

    @property
    def policy(self) -> Policy:
        """What the operator wants."""
        return self.situation.policy

    @property
    def peers(self) -> tuple[Peer, ...]:
        """The other nodes of this cluster, members or not."""
        return self.situation.peers

    @property
    def status(self) -> EtcdStatus:
        """What this node's member answered."""
        status = self.observation.status
        assert status is not None
        return status

    @property
    def cluster_id(self) -> ClusterID:
        """The id of etcd's cluster."""
        return self.status.cluster_id

    @property
    def local_id(self) -> MemberID:
        """The id of this node's member."""
        return self.status.member_id

    @property
    def leader(self) -> MemberID | None:
        """The leader, as this node's member knows it; None: it knows none."""
        return self.status.leader

    def find(self, member_id: MemberID) -> MemberView | None:
        """A member by its id; None if there is none."""
        return next(
            (each for each in self.members if each.member_id == member_id), None
        )

    @property
    def member_ids(self) -> frozenset[MemberID]:
        """The ids of all members: a change expects that they are still the same."""
        return frozenset(each.member_id for each in self.members)

    @property
    def voters(self) -> tuple[MemberView, ...]:
        """The members that vote, started or not."""
        return tuple(view for view in self.members if view.voter)

    @property
    def learners(self) -> tuple[MemberView, ...]:
        """The members that do not vote."""
        return tuple(view for view in self.members if not view.voter)

    @property
    def unstarted(self) -> tuple[MemberView, ...]:
        """The members that etcd has never run as."""
        return tuple(view for view in self.members if not view.member.started)

    @property
    def keys(self) -> ClusterKeys:
        """The keys of e2d in etcd: nothing is changed before they are known."""
        assert self.observation.keys is not None
        return self.observation.keys

    @property
    def replacing(self) -> bool:
        """Whether a person asked to remove a member once another has caught up."""
        asked = self.keys.removal_requests.items()
        return any(each.replace and self.find(of) is not None for of, each in asked)

    @property
    def recorded_size(self) -> SizeInForce | None:
        """The size on record, which a change expects; None if there is none."""
        keys = self.observation.keys
        return None if keys is None else keys.size

    @property
    def size(self) -> int:
        """The size in force: how many voters there are to be."""
        known = self.recorded_size
        return self.policy.required_size if known is None else known.size

    @property
    def coordinator(self) -> MemberID | None:
        """
        The member whose node changes the membership; None if no node can.

        It is the leader, if its e2d is alive and can act; else the voter with the
        lowest id of which that is true. See "One change at a time" in docs/safety.rst.
        """
        able = sorted(
            view.member_id for view in self.voters if self.can_coordinate(view)
        )
        if self.leader in able:
            return self.leader
        return able[0] if able else None

    @property
    def is_coordinator(self) -> bool:
        """Whether this node is the coordinator."""
        return self.coordinator == self.local_id

    @property
    def leader_answers(self) -> bool:
        """
        Whether the leader itself answers at its client URL.

        A URL that leads elsewhere, as a loopback address does, may reach a follower.
        That one hears nothing from the other followers, however healthy they are.
        """
        view = None if self.leader is None else self.find(self.leader)
        answer = None if view is None else view.answer
        return answer is not None and answer.leader == self.leader

    def can_coordinate(self, view: MemberView) -> bool:
        """Whether the e2d of a member is alive and can use its etcd."""
        if view.local:
            serves = isinstance(self.observation.child, Serving)
            return serves and not self.observation.cannot_act
        peer = view.peer
        if peer is None or peer.status is not NodeStatus.RUNNING:
            return False
        return peer.state is None or not peer.state.cannot_act

    def linked_for(self, member_id: MemberID) -> float | None:
        """For how many seconds the leader has heard a member; None if it does not."""
        if member_id == self.leader:
            return float("inf")
        since = self.observation.linked_since.get(member_id)
        return None if since is None else self.observation.now - since

    def is_silent(self, member_id: MemberID) -> bool:
        """Whether the leader is known to hear nothing from a member."""
        silent = self.observation.silent_since
        return silent is not None and member_id in silent

    def gone_instance(self, view: MemberView) -> str | None:
        """The instance of a member, if it is gone and no live node may hold it."""
        if view.may_be_held or view.answer is not None:
            return None
        return self.observation.instances.gone_instance(
            self.cluster_id, view.member_id, added_for(view.member, self.observation)
        )

    def eviction_delay(self, member_id: MemberID) -> float:
        """For how many seconds a member must be gone before it counts as dead."""
        leaving = member_id in self.keys.leaving
        return self.policy.keep_seat if leaving else self.policy.evict_after

    def report(self, view: MemberView) -> MemberReport:
        """A member as status reports show it."""
        node = self.observation.local_name if view.local else None
        if view.peer is not None:
            node = view.peer.name
        return MemberReport(
            member_id=view.member_id,
            health=_health_word(view, self),
            since_seconds=self._longest_evidence(view.member_id),
            node=node,
        )

    def _longest_evidence(self, member_id: MemberID) -> float | None:
        lasted = [
            lasting
            for reason in RemovalReason
            if (lasting := self.observation.lasted(RemovalEvidence(reason, member_id)))
            is not None
        ]
        return max(lasted, default=None)

    def voters_without(self, without: MemberID | None) -> tuple[int, int]:
        """
        How many voters would serve without a member.

        :return: the voters that have been linked for long enough, and all voters.
        """
        left = [view for view in self.voters if view.member_id != without]
        steady = self.policy.linked_for
        serving = [
            view for view in left if (self.linked_for(view.member_id) or 0.0) >= steady
        ]
        return len(serving), len(left)


@frozen(kw_only=True)
class MemberView:
    """
    One member, and the nodes that hold it or could replace it.

    :param local: whether it is the member of this node.
    :param peer: the live node that holds its data; None if there is none.
    :param may_be_held: whether a live node holds it, or may do so.
    :param claimants: how many live nodes say that they hold it.
    :param replacement: see `replacement_of`.
    :param answer: what it answered this turn; None if it did not, or was not asked.
    :param asked: whether it was asked this turn.
    """

    member: EtcdMember
    local: bool
    peer: Peer | None
    may_be_held: bool
    claimants: int
    replacement: Peer | None
    answer: EtcdStatus | None
    asked: bool

    @property
    def member_id(self) -> MemberID:
        """The id of the member."""
        return self.member.member_id

    @property
    def voter(self) -> bool:
        """Whether it votes."""
        return self.member.role is EtcdRole.VOTER


def member_views(situation: Situation) -> tuple[MemberView, ...]:
    """All members, in the order in which etcd lists them."""
    members = situation.observation.members
    assert members is not None
    return tuple(_member_view(member, situation) for member in members)


def _member_view(member: EtcdMember, situation: Situation) -> MemberView:
    observation = situation.observation
    status = observation.status
    assert status is not None
    local = member.member_id == status.member_id
    holders = [
        peer
        for peer in situation.peers
        if peer.alive
        and peer.member_id == member.member_id
        and peer.cluster_id == status.cluster_id
    ]
    answers = observation.answers
    # Two names of one disk at one address are one node: see Note [An earlier name] in
    # `e2d.cluster.bootstrap.preconditions`.
    machines = {(peer.node_id, peer.address) for peer in holders}
    copies = 1 + len(copies_of_this_disk(observation)) if local else 0
    return MemberView(
        member=member,
        local=local,
        peer=holders[0] if holders else None,
        may_be_held=local or may_be_held(member, situation),
        claimants=len(machines) + copies,
        replacement=replacement_of(member, situation),
        answer=status if local else answers.get(member.member_id),
        asked=local or member.member_id in answers,
    )


def may_be_held(member: EtcdMember, situation: Situation) -> bool:
    """
    Whether a live node may hold this member, so that the member does not count as dead.

    A node whose disk is empty, or holds another member, does not.
    """
    known = {peer.name: peer for peer in situation.peers}
    for each in situation.observation.gossip or ():
        if not each.gossip_state.live:
            continue
        peer = known.get(each.name)
        if peer is not None:
            found = not peer.has_no_data and _may_hold(peer, member)
        elif isinstance(each.meta, NodeMeta):
            # Of another cluster by its name, which may be a mistake: not by its data.
            found = each.meta.data == _summary(member, situation.observation)
        else:
            # It says nothing that can be read.
            found = each.name == member.name
        if found:
            return True
    return False


def _summary(member: EtcdMember, observation: Observation) -> MemberRef:
    """What a node that holds the data of this member says in its metadata."""
    status = observation.status
    assert status is not None
    return MemberRef(cluster_id=status.cluster_id, member_id=member.member_id)


def _may_hold(peer: Peer, member: EtcdMember) -> bool:
    if peer.member_id is not None:
        return peer.member_id == member.member_id
    lost = None if peer.state is None else peer.state.member
    return (
        peer.meta.name == member.name
        or peer.meta.peer_url in member.peer_urls
        or (lost is not None and lost.member_id == member.member_id)
    )


def added_for(member: EtcdMember, observation: Observation) -> NodeID | None:
    """The disk that an unstarted member was added for, as recorded in etcd."""
    keys = observation.keys
    joining = None if keys is None else keys.joining
    if joining is None or member.started:
        return None
    return joining.node_id if joining.peer_url in member.peer_urls else None


def replacement_of(member: EtcdMember, situation: Situation) -> Peer | None:
    """
    A live node without data that has the name or address of a member; None if there is
    none.

    The node that the member was added for is not a replacement: it has yet to start.
    """
    expected = added_for(member, situation.observation)
    replacements = (
        peer
        for peer in situation.peers
        if peer.has_no_data
        and peer.alive
        and peer.node_id != expected
        and _has_place_of(peer, member)
    )
    return next(replacements, None)


def _has_place_of(peer: Peer, member: EtcdMember) -> bool:
    """
    Whether a node has the address or name of a member, or says that it was that member.
    """
    return (
        peer.meta.peer_url in member.peer_urls
        or (member.started and peer.meta.name == member.name)
        or _lost_member(peer) == member.member_id
    )


def _lost_member(peer: Peer) -> MemberID | None:
    """The member that a node held before it lost its data; None if there was none."""
    state = peer.state
    if state is None or state.member is None:
        return None
    return state.member.member_id if state.data in DATA_GONE else None


@frozen(kw_only=True)
class MemberReport:
    """
    What status reports say of one member of etcd.

    :param health: one of a few words, since it is a label of a metric: no names and no
        numbers.
    :param since_seconds: for how long there has been evidence against the member,
        without a gap; None if there is none.
    :param node: the name of the live node that holds the member; None if there is none.
    """

    member_id: MemberID
    health: str
    since_seconds: float | None = None
    node: str | None = None


def _health_word(view: MemberView, membership: Membership) -> str:
    """The health of a member in one of a few words."""
    if not view.member.started:
        return "unstarted"
    if not view.voter:
        return "learner"
    if view.local or (view.answer is not None and view.peer is not None):
        return "well"
    if view.answer is not None:
        return "unmanaged"
    if view.peer is not None:
        return "unanswering"
    return "silent" if membership.is_silent(view.member_id) else "unheard"


def title(member: EtcdMember) -> str:
    """The name and id of a member, for messages."""
    return f"{member.name or 'unstarted'} ({format_id(member.member_id)})"
