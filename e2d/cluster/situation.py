"""What one turn decides from: an observation, a policy, and what follows from them."""

from __future__ import annotations

from functools import cached_property

from attrs import frozen

from e2d.cluster.membership.members import Membership, MemberView, member_views
from e2d.cluster.observation import Observation
from e2d.cluster.peers import Peer, peers_of
from e2d.cluster.policy import Policy, pause_in_force
from e2d.cluster.recovery.view import RecoveryView
from e2d.model import Pause

__all__ = ["Situation"]


@frozen(eq=False)
class Situation:
    """
    An observation under a policy: the only argument of a rule.

    It is made once a turn. Views that several rules need are computed on first use.
    """

    observation: Observation
    policy: Policy

    @cached_property
    def peers(self) -> tuple[Peer, ...]:
        """The other nodes of this cluster, dead or alive."""
        return peers_of(self.observation, self.policy)

    @cached_property
    def pause(self) -> Pause | None:
        """The pause that is in force on this node; None if it is not paused."""
        observation = self.observation
        return pause_in_force(observation.pause, observation.now_at, self.policy)

    @cached_property
    def recovery(self) -> RecoveryView:
        """What is known of generations, restores and orders."""
        return RecoveryView(self.observation, self.policy, self.peers)

    @cached_property
    def _members(self) -> tuple[MemberView, ...]:
        return member_views(self)

    @property
    def membership(self) -> Membership | None:
        """The members of etcd; None without a quorum, or before they are known."""
        observation = self.observation
        if observation.status is None or observation.members is None:
            return None
        return Membership(situation=self, members=self._members)
