"""A cluster of three on fake machines, and clients of it that a test hurts."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Sequence
from typing import Any

from attrs import define, field

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater

from e2d.interfaces import (
    Compare,
    Delete,
    EtcdUnavailable,
    IEtcdClient,
    IEtcdPeers,
    Put,
    TxnResult,
)
from e2d.loop.membership_changes import MembershipChanger
from e2d.model import EtcdMember, EtcdRole, LeaseID, MemberID, NodeID
from simulation.etcd.client import FakeEtcdClient
from tests.fakes.worlds import WorldCase, founder_id

__all__ = ["HERE", "HurtClient", "MembersCase"]


HERE = NodeID("00000000000000aa")
"""The id of the node that changes something."""


@define(eq=False)
class HurtClient(FakeEtcdClient):
    """
    A client that says what it was asked for, and whose answers can be bad.

    :ivar calls: what changes something, or is compared with, in order.
    :ivar slowness: seconds until the members are told.
    :ivar lost: calls that are done and whose answer does not come, and
    :ivar unsent: those that never arrive.
    :ivar at_change: called right before the membership changes.
    """

    calls: list[str] = field(factory=list, init=False)
    slowness: float = field(default=0.0, init=False)
    lost: set[str] = field(factory=set, init=False)
    unsent: set[str] = field(factory=set, init=False)
    at_change: Callable[[], None] = field(default=lambda: None, init=False)

    async def members(self) -> Sequence[EtcdMember]:
        """Slowly."""
        self.calls.append("members")
        if self.slowness:
            await deferLater(self._world.clock, self.slowness)
        return await super().members()

    async def transact(
        self,
        conditions: Sequence[Compare],
        then: Sequence[Put | Delete],
        otherwise: Sequence[Put | Delete],
    ) -> TxnResult:
        """With what it writes."""
        keys = " ".join(each.key.decode() for each in then)
        self.calls.append(f"transact {keys}")
        return await super().transact(conditions, then, otherwise)

    async def add_learner(self, peer_urls: Sequence[str]) -> EtcdMember:
        """As hurt."""
        self._before("add")
        return self._after("add", await super().add_learner(peer_urls))

    async def promote(self, member_id: MemberID) -> None:
        """As hurt."""
        self._before("promote")
        self._after("promote", await super().promote(member_id))

    async def update_peer_urls(
        self, member_id: MemberID, peer_urls: Sequence[str]
    ) -> None:
        """As hurt."""
        self._before("update")
        self._after("update", await super().update_peer_urls(member_id, peer_urls))

    async def remove(self, member_id: MemberID) -> None:
        """As hurt."""
        self._before("remove")
        self._after("remove", await super().remove(member_id))

    async def revoke_lease(self, lease: LeaseID) -> None:
        """As hurt."""
        self._before("revoke")
        self._after("revoke", await super().revoke_lease(lease))

    def _before(self, call: str) -> None:
        self.calls.append(call)
        if call in {"add", "remove"}:
            self.at_change()
        if call in self.unsent:
            raise EtcdUnavailable(self.endpoint, "connection lost")

    def _after[R](self, call: str, result: R) -> R:
        if call in self.lost:
            raise EtcdUnavailable(self.endpoint, "connection lost")
        return result


class MembersCase(WorldCase):
    """Three members, of which one leads; n4 is a machine beside them."""

    def setUp(self) -> None:
        """Start them, and let them hear each other for long enough."""
        super().setUp()
        self.found("n1", "n2", "n3")
        self.clock.pump([0.5] * 20)
        (cluster_id,) = self.world.serving_clusters()
        leader = self.world.leader_of(cluster_id)
        assert leader is not None
        self.leader = leader
        self.followers = [each for each in ("n1", "n2", "n3") if each != leader]
        self.client = self.client_of(leader)

    def client_of(self, name: str) -> HurtClient:
        """A client on a machine."""
        machine = self.world.machines[name]
        return HurtClient(world=self.world, origin=machine, url=machine.client_url)

    def changer(
        self,
        client: IEtcdClient | None = None,
        peers: IEtcdPeers | None = None,
        node_id: NodeID | None = HERE,
        unseen: Callable[[], float] = lambda: 0.0,
    ) -> MembershipChanger:
        """One at the leader, if nothing else is said."""
        changer = MembershipChanger(
            clock=self.clock,
            client=client or self.client,
            peers=peers or self.world.peers(self.leader),
            node_id=lambda: node_id,
            skipped_seconds=unseen,
        )
        changer.begin_turn()
        return changer

    def begun[R](self, work: Coroutine[Any, Any, R]) -> Deferred[R]:
        """What is under way."""
        return Deferred.fromCoroutine(work)

    def ids(self) -> frozenset[MemberID]:
        """Of all members."""
        members = self.done(self.world.client(self.leader).members())
        return frozenset(each.member_id for each in members)

    def roles(self) -> list[tuple[str, EtcdRole]]:
        """Of all members, by their peer URLs."""
        members = self.done(self.world.client(self.leader).members())
        return sorted((each.peer_urls[0], each.role) for each in members)

    def value(self, key: bytes) -> bytes | None:
        """What is on record."""
        found = self.done(self.world.client(self.leader).get(key))
        return None if found is None else found.value

    def put(self, key: bytes, value: bytes = b"{}") -> None:
        """Put something on record."""
        self.done(self.world.client(self.leader).put(key, value, None))

    def member(self, name: str) -> MemberID:
        """A founder's id."""
        return founder_id(name)
