"""The input of the planning rules: an observation, a policy, and derived views."""

from __future__ import annotations

from functools import cached_property

from attrs import frozen

from e2d.cluster.conditions import RemovalEvidence
from e2d.cluster.etcd_keys import ClusterKeys, SizeInForce
from e2d.cluster.membership.members import (
    MemberReport,
    MemberView,
    added_for,
    member_views,
)
from e2d.cluster.observation import Observation
from e2d.cluster.peers import Peer, peers_of
from e2d.cluster.policy import Policy, pause_in_force
from e2d.cluster.recovery.view import RecoveryView
from e2d.cluster.steps import RemovalReason
from e2d.model import (
    ClusterID,
    EtcdStatus,
    GossipState,
    MemberID,
    NodeStatus,
    Pause,
    Serving,
)


@frozen(eq=False)
class Situation:
    """
    A node's observation together with its policy: the only argument of a planning rule.

    Each turn of the control loop makes one. Views that several rules need are computed
    on first use.
    """

    observation: Observation
    policy: Policy

    @cached_property
    def peers(self) -> tuple[Peer, ...]:
        """The other nodes of this cluster, dead or alive."""
        return peers_of(self.observation, self.policy)

    @cached_property
    def pause(self) -> Pause | None:
        """
        The operator's pause of e2d that is in force on this node; None if there is
        none.
        """
        observation = self.observation
        return pause_in_force(observation.pause, observation.now_at, self.policy)

    @property
    def has_listened(self) -> bool:
        """
        Whether this node has gossiped for at least `Policy.listen_patience` seconds.
        """
        since = self.observation.listening_since
        now = self.observation.now
        return since is not None and now - since >= self.policy.listen_patience

    @cached_property
    def recovery(self) -> RecoveryView:
        """This node's view of past, running and requested restores of the cluster."""
        return RecoveryView(self.observation, self.policy, self.peers)

    @cached_property
    def _members(self) -> tuple[MemberView, ...]:
        return member_views(self.observation, self.peers)

    @cached_property
    def _voters(self) -> tuple[MemberView, ...]:
        return tuple(view for view in self._members if view.voter)

    @property
    def membership(self) -> Membership | None:
        """The members of etcd; None without a quorum, or before they are known."""
        observation = self.observation
        if observation.status is None or observation.members is None:
            return None
        return Membership(situation=self, members=self._members, voters=self._voters)


@frozen(kw_only=True)
class Membership:
    """
    etcd's member list, with derived facts such as the voters and the target size.

    :param members: the members, in the order in which etcd lists them.
    :param voters: the members that vote, started or not.
    """

    situation: Situation
    members: tuple[MemberView, ...]
    voters: tuple[MemberView, ...]

    @property
    def observation(self) -> Observation:
        """
        This node's observation of etcd and its peers, which the member list is taken
        from.
        """
        return self.situation.observation

    @property
    def policy(self) -> Policy:
        """The configuration settings that decisions depend on."""
        return self.situation.policy

    @property
    def peers(self) -> tuple[Peer, ...]:
        """The other nodes of this cluster, members or not."""
        return self.situation.peers

    @property
    def status(self) -> EtcdStatus:
        """The local etcd member's answer to a status request."""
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
        """The id of the leader according to the local member; None if it knows none."""
        return self.status.leader

    def find(self, member_id: MemberID | None) -> MemberView | None:
        """A member by its id; None if there is none."""
        return next(
            (view for view in self.members if view.member_id == member_id), None
        )

    @property
    def member_ids(self) -> frozenset[MemberID]:
        """
        The ids of all etcd members. A membership change is made only if they are still
        the same.
        """
        return frozenset(view.member_id for view in self.members)

    @property
    def learners(self) -> tuple[MemberView, ...]:
        """The members that do not vote."""
        return tuple(view for view in self.members if not view.voter)

    @property
    def unstarted(self) -> tuple[MemberView, ...]:
        """The members that were added, but have never been started."""
        return tuple(view for view in self.members if not view.member.started)

    @property
    def keys(self) -> ClusterKeys:
        """
        e2d's own keys in etcd, decoded. The membership is not changed before they have
        been read.
        """
        assert self.observation.keys is not None
        return self.observation.keys

    @property
    def replacing(self) -> bool:
        """Whether an operator asked to remove a member once another has caught up."""
        requests = self.keys.removal_requests.items()
        return any(
            request.replace and self.find(member_id) is not None
            for member_id, request in requests
        )

    @property
    def recorded_size(self) -> SizeInForce | None:
        """
        The target number of voters as recorded in etcd, or None. A membership change
        that depends on it checks that it is unchanged.
        """
        keys = self.observation.keys
        if keys is None:
            return None
        return keys.stored_size if keys.size_overruled else keys.size

    @property
    def size(self) -> int:
        """
        The cluster's target number of voters: as recorded in etcd and confirmed, or
        else as configured.
        """
        keys = self.observation.keys
        known = None if keys is None else keys.size
        return self.policy.required_size if known is None else known.size

    @property
    def coordinator(self) -> MemberID | None:
        """
        The member whose node changes the membership; None if no node can.

        It is the leader, if its e2d is alive and can act; else the voter with the
        lowest id of which that is true. See "One change at a time" in
        docs/internals/safety.rst.
        """
        able = sorted(
            view.member_id for view in self.voters if self.can_coordinate(view)
        )
        if self.leader in able:
            return self.leader
        return able[0] if able else None

    @property
    def is_coordinator(self) -> bool:
        """Whether this node is the coordinator, which makes the membership changes."""
        return self.coordinator == self.local_id

    @property
    def leader_answers(self) -> bool:
        """
        Whether the leader itself answers at its client URL.

        A URL that leads elsewhere, such as a loopback address, may reach a follower. A
        follower receives nothing from the other followers, even if they are healthy.
        """
        view = self.find(self.leader)
        answer = None if view is None else view.answer
        return answer is not None and answer.leader == self.leader

    def can_coordinate(self, view: MemberView) -> bool:
        """
        Whether a member's e2d could make membership changes: it is alive and can use
        its etcd.
        """
        if view.local:
            serves = isinstance(self.observation.child, Serving)
            return serves and not self.observation.cannot_act
        peer = view.peer
        if peer is None or peer.status is not NodeStatus.RUNNING:
            return False
        return peer.state is None or not peer.state.cannot_act

    def linked_for(self, member_id: MemberID) -> float | None:
        """
        Seconds for which the leader has had traffic from a member; None if it has none.
        """
        if member_id == self.leader:
            return float("inf")
        since = self.observation.linked_since.get(member_id)
        return None if since is None else self.observation.now - since

    def is_silent(self, member_id: MemberID) -> bool:
        """Whether the leader is known to receive no traffic from a member."""
        silent = self.observation.silent_since
        return silent is not None and member_id in silent

    def gone_instance(self, view: MemberView) -> str | None:
        """
        The id of a member's cloud instance, if the instance is terminated and no live
        node may hold the member's data.
        """
        if view.may_be_held or view.answer is not None:
            return None
        return self.observation.instances.gone_instance(
            self.cluster_id, view.member_id, added_for(view.member, self.observation)
        )

    def stopped_cleanly(self, member_id: MemberID) -> bool:
        """Whether etcd or gossip shows that a member's e2d was stopped cleanly."""
        left = self.observation.ring_ends.get(member_id) is GossipState.LEFT
        return left or member_id in self.keys.leaving

    def _keeps_seat(self, member_id: MemberID) -> bool:
        """
        Whether an absent member gets the longer eviction delay of a clean stop.

        If etcd may have failed to record a clean stop, one is assumed unless gossip saw
        the node die.
        """
        observation = self.observation
        unnoted = observation.only_full or self.keys.restart.holder == member_id
        end = observation.ring_ends.get(member_id)
        unnoted |= end is None and observation.may_have_missed_stops
        possible = end is not GossipState.DEAD
        return self.stopped_cleanly(member_id) or (unnoted and possible)

    def eviction_delay(self, member_id: MemberID) -> float:
        """The seconds for which a member must be absent before it counts as dead."""
        leaving = self._keeps_seat(member_id)
        return self.policy.keep_seat if leaving else self.policy.evict_after

    def report(self, view: MemberView) -> MemberReport:
        """Summarize a member's health for status reports."""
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
        evidence = (RemovalEvidence(reason, member_id) for reason in RemovalReason)
        lasted = map(self.observation.lasted, evidence)
        return max((seconds for seconds in lasted if seconds is not None), default=None)

    def voters_without(self, without: MemberID | None) -> tuple[int, int]:
        """
        Count the voters that would remain if the member ``without`` were removed.

        A voter that accepts no new clients still votes. It counts if the removed member
        is silent, whose clients may be the very cause.

        :return: how many of them serve and have been connected for long enough to allow
            a membership change, and how many there are in all.
        """
        left = [view for view in self.voters if view.member_id != without]
        is_lost = without is not None and self.is_silent(without)
        steady = self.policy.linked_for
        serving = [
            view
            for view in left
            if (not view.in_doubt or (is_lost and not view.unmoved))
            and (self.linked_for(view.member_id) or 0.0) >= steady
        ]
        return len(serving), len(left)


def _health_word(view: MemberView, membership: Membership) -> str:
    """The health of a member in one of a few words."""
    if not view.member.started:
        return "unstarted"
    if not view.voter:
        return "learner"
    if view.local or (view.answer is not None and view.peer is not None):
        return view.fault or "well"
    if view.answer is not None:
        return view.fault or "unmanaged"
    if view.peer is not None:
        return "unanswering"
    return "silent" if membership.is_silent(view.member_id) else "unheard"
