"""What every `IGossipRing` does, in memory or over a network."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any

from attrs import evolve

from twisted.internet.defer import Deferred
from zope.interface.verify import verifyObject

from e2d.interfaces import IGossipRing, MessageUndelivered
from e2d.model import (
    Announcement,
    BootstrapRecord,
    DataKind,
    GossipMember,
    GossipState,
    NodeID,
    NodeMeta,
    NodeName,
    NodeStatus,
    PeerReport,
    PeerState,
    RingView,
)
from simulation.contracts.driving import DrivenTests, driven

__all__ = [
    "A_WHILE_SECONDS",
    "MembershipContract",
    "PeerStateTests",
    "RingTests",
    "announcement",
    "peer_state",
]

STEP_SECONDS = 0.05
A_WHILE_SECONDS = 1.0
"""Some rounds of gossip: everything that was sent has arrived."""


def announcement(
    name: str, status: NodeStatus = NodeStatus.PENDING, number: int = 1
) -> Announcement:
    """
    What a node without data announces.

    :param number: makes the id of its disk.
    """
    return Announcement(
        name=NodeName(name),
        node_id=NodeID(f"{number:016x}"),
        status=status,
        etcd_version=None,
        data=None,
    )


def peer_state(data: DataKind = DataKind.EMPTY) -> PeerState:
    """
    What a node that has agreed to nothing so far reports to the nodes of its cluster.
    """
    return PeerState(
        data=data, member=None, required_size=3, bootstrap_record=BootstrapRecord()
    )


class RingTests(DrivenTests):
    """
    Mix into a test case that makes the nodes of one ring and injects faults.

    All nodes belong to one cluster.
    """

    patience_seconds = 30.0
    """The limit for changes that take the ring a while."""

    # -- what a test case says ------------------------------------------------------

    def make_node(self) -> IGossipRing:
        """Make another node that may gossip, but has announced nothing."""
        raise NotImplementedError

    async def meet(self, node: IGossipRing) -> None:
        """
        Make sure that a node finds the others. Called whenever it has entered the ring.
        """
        raise NotImplementedError

    async def advance(self, seconds: float) -> None:
        """Let so many seconds pass."""
        raise NotImplementedError

    async def kill(self, node: IGossipRing) -> None:
        """End a node without a leave message."""
        raise NotImplementedError

    async def stop(self, node: IGossipRing) -> None:
        """Stop a node cleanly."""
        raise NotImplementedError

    # -- what the tests share -------------------------------------------------------

    async def until(self, claim: Callable[[], bool], what: str) -> None:
        """Wait until a condition becomes true."""
        waited = 0.0
        while not claim():
            if waited > self.patience_seconds:
                raise self.failureException(f"not within {waited:.0f} s: {what}")
            await self.advance(STEP_SECONDS)
            waited += STEP_SECONDS

    async def finish[T](self, work: Coroutine[Any, Any, T]) -> T:
        """The result of a call that may take time."""
        done = Deferred.fromCoroutine(work)
        await self.until(lambda: done.called, "its end")
        return await done

    async def enter(self, name: str, number: int = 1) -> IGossipRing:
        """Make a node that gossips, and wait until it sees itself."""
        node = self.make_node()
        node.announce(announcement(name, number=number))
        await self.until(lambda: node.view().members is not None, f"{name} gossips")
        await self.meet(node)
        return node

    async def two(self) -> tuple[IGossipRing, IGossipRing]:
        """Make ``one`` and ``other``, and wait until they know each other."""
        one = await self.enter("one", 1)
        other = await self.enter("other", 2)
        await self.until(
            lambda: self.rank(one, "other") is GossipState.ALIVE, "one sees it"
        )
        await self.until(
            lambda: self.rank(other, "one") is GossipState.ALIVE, "so it is seen"
        )
        return one, other

    def find(self, node: IGossipRing, name: str) -> GossipMember | None:
        """A gossip member as a node sees it; None if it does not know it."""
        members = node.view().members or ()
        return next((each for each in members if each.name == name), None)

    def seen(self, node: IGossipRing, name: str) -> GossipMember:
        """A gossip member that a node must know."""
        found = self.find(node, name)
        assert found is not None, f"{name} is not seen"
        return found

    def rank(self, node: IGossipRing, name: str) -> GossipState | None:
        """The state of a gossip member; None if a node does not know it."""
        found = self.find(node, name)
        return None if found is None else found.gossip_state


class PeerStateTests(RingTests):
    """Reports to the nodes of the cluster arrive soon and in order."""

    soon_seconds = 1.0
    """The limit within which each other node of the cluster has a changed report."""

    def say(
        self, node: IGossipRing, name: str, number: int, data: DataKind
    ) -> PeerState:
        """Let a node report another state of its data directory, and nothing else."""
        said = peer_state(data)
        node.announce(evolve(announcement(name, number=number), state=said))
        return said

    def report(self, node: IGossipRing, number: int) -> PeerReport | None:
        """The report that a node has from the node with a disk."""
        node_id = NodeID(f"{number:016x}")
        found = [each for each in node.view().reports if each.node_id == node_id]
        return found[0] if found else None

    def peer_state(self, node: IGossipRing, number: int) -> PeerState | None:
        """The state in that report."""
        report = self.report(node, number)
        return None if report is None else report.state

    async def hears(self, node: IGossipRing, number: int, said: PeerState) -> None:
        """Wait until a node has this state of another."""
        waited = 0.0
        while self.peer_state(node, number) != said:
            self.assertLess(waited, self.soon_seconds, "it is not told")
            await self.advance(STEP_SECONDS)
            waited += STEP_SECONDS

    @driven
    async def test_peer_state(self) -> None:
        """Each node of the cluster soon has each change that a node reports."""
        one, other = await self.two()
        for data in (DataKind.EMPTY, DataKind.NEVER_WRITTEN, DataKind.HOLDS):
            await self.hears(other, 1, self.say(one, "one", 1, data))
            await self.hears(one, 2, self.say(other, "other", 2, data))
        report = self.report(one, 2)
        assert report is not None
        self.assertEqual((report.name, report.cluster_name), ("other", "e2d"))

    @driven
    async def test_peer_state_costs_nothing(self) -> None:
        """A report needs no new incarnation, and other nodes are not told."""
        one, other = await self.two()
        await self.advance(A_WHILE_SECONDS)
        before = self.seen(one, "other")
        await self.hears(one, 2, self.say(other, "other", 2, DataKind.HOLDS))
        await self.advance(A_WHILE_SECONDS)
        self.assertEqual(self.seen(one, "other"), before)
        self.assertEqual(self.seen(other, "other").incarnation, before.incarnation)

    @driven
    async def test_peer_state_of_each(self) -> None:
        """
        A node that enters later soon has all reports, and the others have its own.
        """
        one, other = await self.two()
        first = self.say(one, "one", 1, DataKind.HOLDS)
        second = self.say(other, "other", 2, DataKind.LOST)
        third = peer_state(DataKind.NEVER_WRITTEN)
        late = self.make_node()
        late.announce(evolve(announcement("late", number=3), state=third))
        await self.until(lambda: late.view().members is not None, "it gossips")
        await self.meet(late)
        for node in (one, other):
            await self.until(
                lambda n=node: self.rank(n, "late") is GossipState.ALIVE,  # type: ignore[misc]
                "seen",
            )
        for number, said in ((1, first), (2, second)):
            await self.hears(late, number, said)
        for node in (one, other):
            await self.hears(node, 3, third)
        self.assertIsNone(self.report(late, 3))

    @driven
    async def test_peer_state_withdrawn(self) -> None:
        """A node may withdraw its report."""
        one, other = await self.two()
        await self.hears(one, 2, self.say(other, "other", 2, DataKind.HOLDS))
        other.announce(announcement("other", number=2))
        await self.until(lambda: self.peer_state(one, 2) is None, "it is told")
        self.assertIsNotNone(self.report(one, 2))

    @driven
    async def test_listener_of_peer_state(self) -> None:
        """Listeners are called when a report has changed."""
        one, other = await self.two()
        await self.advance(A_WHILE_SECONDS)
        told: list[PeerState | None] = []
        one.subscribe(lambda: told.append(self.peer_state(one, 2)))
        said = self.say(other, "other", 2, DataKind.UNREADABLE)
        await self.until(lambda: told == [said], "it is called, once")

    @driven
    async def test_peer_state_forgotten(self) -> None:
        """A report is kept as long as the ring remembers its node, and no longer."""
        one, other = await self.two()
        said = self.say(other, "other", 2, DataKind.HOLDS)
        await self.hears(one, 2, said)
        await self.stop(other)
        await self.until(lambda: self.rank(one, "other") is GossipState.LEFT, "it left")
        self.assertEqual(self.peer_state(one, 2), said)
        await self.until(lambda: self.rank(one, "other") is None, "it is forgotten")
        self.assertIsNone(self.report(one, 2))


_GONE = {GossipState.SUSPECT, GossipState.DEAD}


class MembershipContract(PeerStateTests):
    """The whole contract; see `RingTests` for what a test case provides."""

    async def refusal(self, node: IGossipRing, to: str) -> MessageUndelivered:
        """Why a direct message can't be delivered."""
        try:
            await self.finish(node.send_message(NodeName(to), b"a message"))
        except MessageUndelivered as error:
            return error
        raise self.failureException(f"delivered to {to}")

    # -- the interface --------------------------------------------------------------

    def test_provides_interface(self) -> None:
        """It provides `IGossipRing`."""
        self.assertTrue(verifyObject(IGossipRing, self.make_node()))

    # -- entering -------------------------------------------------------------------

    @driven
    async def test_silent_at_first(self) -> None:
        """
        A node that has announced nothing does not gossip. That differs from an empty
        ring.
        """
        node = self.make_node()
        await self.advance(A_WHILE_SECONDS)
        view = node.view()
        self.assertEqual((view.members, view.problem), (None, None))

    @driven
    async def test_alone(self) -> None:
        """A node enters the ring with its first announcement, and sees itself."""
        node = await self.enter("one")
        (member,) = node.view().members or ()
        self.assertEqual((member.name, member.gossip_state), ("one", GossipState.ALIVE))
        self.assertGreater(member.incarnation, 0)
        self.assertIsNotNone(node.view().listening_since)

    @driven
    async def test_see_each_other(self) -> None:
        """Nodes see each other by name, with everything that each announces."""
        one, other = await self.two()
        names = [
            [each.name for each in node.view().members or ()] for node in (one, other)
        ]
        self.assertEqual(names, [["one", "other"], ["one", "other"]])
        digest = self.seen(one, "other").meta
        assert isinstance(digest, NodeMeta)
        self.assertEqual((digest.name, digest.node_id), ("other", f"{2:016x}"))
        self.assertIs(digest.status, NodeStatus.PENDING)
        self.assertIsNone(digest.data)
        mine = self.seen(other, "other").meta
        assert isinstance(mine, NodeMeta)
        self.assertEqual(mine.cluster, digest.cluster)

    @driven
    async def test_one_address(self) -> None:
        """A node has the same address in its own view and in others'."""
        one, other = await self.two()
        self.assertEqual(
            self.seen(one, "other").address, self.seen(other, "other").address
        )

    # -- saying something else ------------------------------------------------------

    @driven
    async def test_same_again(self) -> None:
        """The same announcement again needs no new incarnation."""
        one, other = await self.two()
        before = self.seen(other, "other").incarnation
        other.announce(announcement("other", number=2))
        await self.advance(A_WHILE_SECONDS)
        self.assertEqual(self.seen(other, "other").incarnation, before)
        self.assertEqual(self.seen(one, "other").incarnation, before)

    @driven
    async def test_another_status(self) -> None:
        """A changed announcement reaches the others with a higher incarnation."""
        one, other = await self.two()
        before = self.seen(one, "other")
        await self.advance(A_WHILE_SECONDS)
        other.announce(announcement("other", NodeStatus.RUNNING, 2))
        await self.until(
            lambda: self.seen(one, "other").status is NodeStatus.RUNNING, "it is told"
        )
        after = self.seen(one, "other")
        self.assertGreater(after.incarnation, before.incarnation)
        self.assertEqual(
            (after.gossip_state, after.since), (before.gossip_state, before.since)
        )

    @driven
    async def test_own_status(self) -> None:
        """A node sees its own announcement at once."""
        one = await self.enter("one")
        one.announce(announcement("one", NodeStatus.RUNNING))
        self.assertIs(self.seen(one, "one").status, NodeStatus.RUNNING)

    @driven
    async def test_another_name(self) -> None:
        """A node that changes its name leaves the ring and enters it again."""
        one, other = await self.two()
        other.announce(announcement("renamed", number=2))
        await self.until(
            lambda: self.rank(other, "renamed") is GossipState.ALIVE, "it enters"
        )
        await self.meet(other)
        await self.until(
            lambda: self.rank(one, "renamed") is GossipState.ALIVE, "it is seen"
        )
        self.assertIs(self.rank(one, "other"), GossipState.LEFT)

    # -- views and listeners --------------------------------------------------------

    @driven
    async def test_view_stays(self) -> None:
        """A view does not change later."""
        one = await self.enter("one")
        view = one.view()
        traffic = dict(view.traffic.packets_dropped)
        copy = evolve(view, traffic=evolve(view.traffic, packets_dropped=traffic))
        await self.enter("other", 2)
        await self.until(lambda: self.rank(one, "other") is not None, "it is seen")
        self.assertEqual(view, copy)
        self.assertNotEqual(one.view().members, view.members)

    @driven
    async def test_listener(self) -> None:
        """Listeners are called when a node enters, changes or goes."""
        one = await self.enter("one")
        views: list[RingView] = []
        one.subscribe(lambda: views.append(one.view()))
        other = await self.enter("other", 2)
        await self.until(
            lambda: self.told(views) == (GossipState.ALIVE, "pending"), "came"
        )
        other.announce(announcement("other", NodeStatus.RUNNING, 2))
        await self.until(
            lambda: self.told(views) == (GossipState.ALIVE, "running"), "changed"
        )
        await self.stop(other)
        await self.until(
            lambda: self.told(views) == (GossipState.LEFT, "running"), "left"
        )

    def told(self, views: list[RingView]) -> tuple[GossipState, str] | None:
        """What a listener last saw of ``other``."""
        members = (views[-1].members if views else None) or ()
        found = [each for each in members if each.name == "other"]
        if not found or found[0].status is None:
            return None
        return (found[0].gossip_state, found[0].status.value)

    @driven
    async def test_each_listener(self) -> None:
        """There may be several listeners, and none is called without news."""
        one, other = await self.two()
        await self.advance(A_WHILE_SECONDS)
        calls: list[str] = []
        one.subscribe(lambda: calls.append("first"))
        one.subscribe(lambda: calls.append("second"))
        one.announce(announcement("one"))
        self.assertEqual(calls, [])
        await self.stop(other)
        await self.until(lambda: {*calls} == {"first", "second"}, "both are called")

    # -- ends -----------------------------------------------------------------------

    @driven
    async def test_killed(self) -> None:
        """A node whose process is killed becomes suspect and then dead, never left."""
        one, other = await self.two()
        ranks: list[GossipState | None] = []
        one.subscribe(lambda: ranks.append(self.rank(one, "other")))
        await self.kill(other)
        await self.until(
            lambda: self.rank(one, "other") is GossipState.DEAD, "it is dead"
        )
        self.assertEqual({*ranks} - {GossipState.ALIVE}, _GONE)
        self.assertEqual(ranks[-1], GossipState.DEAD)

    @driven
    async def test_stopped(self) -> None:
        """A node that is stopped has left at once, and does not gossip any more."""
        one, other = await self.two()
        await self.stop(other)
        self.assertIsNone(other.view().members)
        await self.until(lambda: self.rank(one, "other") is GossipState.LEFT, "it left")

    @driven
    async def test_since(self) -> None:
        """The time of a state is that of the last change."""
        one, other = await self.two()
        alive = self.seen(one, "other").since
        await self.advance(A_WHILE_SECONDS)
        await self.stop(other)
        await self.until(lambda: self.rank(one, "other") is GossipState.LEFT, "it left")
        self.assertGreater(self.seen(one, "other").since, alive)

    # -- messages --------------------------------------------------------------------

    @driven
    async def test_message(self) -> None:
        """A message arrives as it was sent, with the name of who sent it, once."""
        one, other = await self.two()
        messages: list[tuple[NodeName | None, bytes]] = []
        other.subscribe_to_messages(
            lambda sender, message: messages.append((sender, message))
        )
        await self.finish(one.send_message(NodeName("other"), b"\x00hello\xff"))
        await self.until(lambda: bool(messages), "it arrives")
        await self.finish(one.send_message(NodeName("other"), b""))
        await self.until(lambda: len(messages) > 1, "an empty one arrives")
        self.assertEqual(messages, [("one", b"\x00hello\xff"), ("one", b"")])

    @driven
    async def test_message_to_unknown(self) -> None:
        """There must be such a node."""
        one = await self.enter("one")
        error = await self.refusal(one, "nobody")
        self.assertEqual(error.name, "nobody")

    @driven
    async def test_message_to_dead(self) -> None:
        """It must be alive: a dead one is not even tried."""
        one, other = await self.two()
        await self.kill(other)
        await self.until(
            lambda: self.rank(one, "other") is GossipState.DEAD, "it is dead"
        )
        await self.refusal(one, "other")

    @driven
    async def test_message_to_gone(self) -> None:
        """Who is gone cannot be reached, even if the ring does not know it yet."""
        one, other = await self.two()
        await self.kill(other)
        await self.refusal(one, "other")

    @driven
    async def test_message_to_left(self) -> None:
        """Nor is one who left."""
        one, other = await self.two()
        await self.stop(other)
        await self.until(lambda: self.rank(one, "other") is GossipState.LEFT, "it left")
        await self.refusal(one, "other")

    @driven
    async def test_message_to_itself(self) -> None:
        """A message is for another node."""
        one = await self.enter("one")
        await self.refusal(one, "one")

    @driven
    async def test_message_before_it_gossips(self) -> None:
        """Who is not in the ring sends nothing in it."""
        await self.refusal(self.make_node(), "one")
