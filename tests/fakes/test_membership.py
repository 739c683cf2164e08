"""The ring in memory keeps the contract, and can have the faults of a real one."""

from __future__ import annotations

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.interfaces import IGossipRing, MessageUndelivered
from e2d.model import GossipState, NodeMeta, NodeName, NodeStatus, mark_cluster
from simulation.contracts.membership import (
    MembershipContract,
    announcement,
    peer_state,
)
from simulation.membership import (
    MEMORY_SECONDS,
    SUSPICION_SECONDS,
    MemoryMembership,
    MemoryRing,
)


class MemoryContractTests(MembershipContract, SynchronousTestCase):
    """A node of the ring in memory keeps the contract."""

    def setUp(self) -> None:
        """Make a ring."""
        self.clock = Clock()
        self.clock.advance(1000)
        self.ring = MemoryRing(self.clock)

    def drive(self, done: Deferred[None]) -> object:
        """Everything happens while the clock is advanced."""
        self.successResultOf(done)
        return None

    def make_node(self) -> IGossipRing:
        """Make a node."""
        return self.ring.make_node()

    async def meet(self, node: IGossipRing) -> None:
        """Nodes of this ring need not be told of each other."""

    async def advance(self, seconds: float) -> None:
        """Advance the clock."""
        self.clock.advance(seconds)

    async def kill(self, node: IGossipRing) -> None:
        """It is gone at once."""
        assert isinstance(node, MemoryMembership)
        self.ring.kill(node)

    async def stop(self, node: IGossipRing) -> None:
        """It has left at once."""
        assert isinstance(node, MemoryMembership)
        self.ring.stop(node)


class MemoryRingTests(SynchronousTestCase):
    """Faults of the ring in memory."""

    def setUp(self) -> None:
        """Three nodes that know each other."""
        self.clock = Clock()
        self.ring = MemoryRing(self.clock)
        self.one, self.two, self.three = (
            self.enter(name, number) for number, name in enumerate(("n1", "n2", "n3"))
        )

    def enter(self, name: str, number: int) -> MemoryMembership:
        """Make a node that gossips."""
        node = self.ring.make_node()
        node.announce(announcement(name, number=number))
        return node

    def ranks(self, node: MemoryMembership) -> dict[str, GossipState]:
        """The states of all nodes that a node knows."""
        return {each.name: each.gossip_state for each in node.view().members or ()}

    def incarnation(self, node: MemoryMembership, name: str) -> int:
        """The incarnation of a node as another sees it."""
        found = {each.name: each for each in node.view().members or ()}
        return found[name].incarnation

    def deliver(self, node: MemoryMembership, to: str) -> Deferred[None]:
        """Send a direct message."""
        return Deferred.fromCoroutine(node.send_message(NodeName(to), b"x"))

    def test_cut_off(self) -> None:
        """Each side of a cut considers the other dead, and no node itself."""
        self.ring.cut_off(self.three)
        self.clock.advance(SUSPICION_SECONDS)
        self.assertEqual(
            self.ranks(self.one),
            {"n1": GossipState.ALIVE, "n2": GossipState.ALIVE, "n3": GossipState.DEAD},
        )
        self.assertEqual(
            self.ranks(self.three),
            {"n1": GossipState.DEAD, "n2": GossipState.DEAD, "n3": GossipState.ALIVE},
        )

    def test_deaf_to_news(self) -> None:
        """News from beyond a cut arrives only after the repair."""
        self.ring.cut_off(self.three)
        self.three.announce(announcement("n3", NodeStatus.RUNNING, 2))
        statuses = {each.name: each.status for each in self.one.view().members or ()}
        self.assertIs(statuses["n3"], NodeStatus.PENDING)
        self.ring.heal()
        statuses = {each.name: each.status for each in self.one.view().members or ()}
        self.assertIs(statuses["n3"], NodeStatus.RUNNING)

    def test_refuted(self) -> None:
        """A suspect that is heard again has a higher incarnation."""
        before = self.incarnation(self.one, "n3")
        self.ring.cut_off(self.three)
        self.assertIs(self.ranks(self.one)["n3"], GossipState.SUSPECT)
        self.ring.heal()
        self.assertIs(self.ranks(self.one)["n3"], GossipState.ALIVE)
        self.assertGreater(self.incarnation(self.one, "n3"), before)
        self.clock.advance(2 * SUSPICION_SECONDS)
        self.assertIs(self.ranks(self.one)["n3"], GossipState.ALIVE)

    def test_one_link(self) -> None:
        """Gossip takes another way round a cut link; direct messages can't."""
        self.ring.cut(self.one, self.three)
        self.assertIs(self.ranks(self.one)["n3"], GossipState.ALIVE)
        self.failureResultOf(self.deliver(self.one, "n3"), MessageUndelivered)
        self.successResultOf(self.deliver(self.two, "n3"))

    def test_muted(self) -> None:
        """
        A node that is not heard is suspect to all others, and sees all of them alive.
        """
        self.ring.mute(self.two)
        self.assertIs(self.ranks(self.one)["n2"], GossipState.SUSPECT)
        self.assertIs(self.ranks(self.three)["n2"], GossipState.SUSPECT)
        self.assertEqual({*self.ranks(self.two).values()}, {GossipState.ALIVE})
        self.failureResultOf(self.deliver(self.two, "n1"), MessageUndelivered)

    def test_listeners_of_time(self) -> None:
        """
        Listeners are called when a suspect is declared dead, without any other event.
        """
        self.ring.kill(self.three)
        calls: list[GossipState] = []
        self.one.subscribe(lambda: calls.append(self.ranks(self.one)["n3"]))
        self.clock.advance(SUSPICION_SECONDS)
        self.assertEqual(calls, [GossipState.DEAD])

    def test_back_from_the_dead(self) -> None:
        """A node that restarts with its old name replaces what others remember."""
        before = self.incarnation(self.one, "n3")
        self.ring.kill(self.three)
        self.clock.advance(SUSPICION_SECONDS)
        self.enter("n3", 2)
        self.assertIs(self.ranks(self.one)["n3"], GossipState.ALIVE)
        self.assertGreater(self.incarnation(self.one, "n3"), before)

    def test_reports(self) -> None:
        """Each node has the newest reports of all others, and none of itself."""
        self.two.announce(announcement("n2", NodeStatus.RUNNING, 1))
        reports = {each.name: each for each in self.one.view().reports}
        self.assertEqual(set(reports), {"n2", "n3"})
        self.assertEqual(reports["n2"].incarnation, self.incarnation(self.one, "n2"))
        self.assertEqual(reports["n2"].cluster_name, "e2d")

    def test_reports_take_no_detour(self) -> None:
        """Reports take the direct link only, as direct messages do."""
        self.ring.cut(self.one, self.three)
        said = evolve(announcement("n3", number=2), state=peer_state())
        self.three.announce(said)
        self.assertEqual([each.state for each in self.one.view().reports], [None] * 2)
        self.assertIn(peer_state(), [each.state for each in self.two.view().reports])
        self.ring.heal()
        self.assertIn(peer_state(), [each.state for each in self.one.view().reports])

    def test_forgotten(self) -> None:
        """A node that is dead for long is forgotten with its report."""
        self.ring.kill(self.three)
        self.clock.advance(SUSPICION_SECONDS)
        self.assertIs(self.ranks(self.one)["n3"], GossipState.DEAD)
        self.clock.advance(MEMORY_SECONDS - 0.1)
        self.assertIn("n3", self.ranks(self.one))
        self.clock.advance(0.1)
        self.assertEqual(set(self.ranks(self.one)), {"n1", "n2"})
        self.assertEqual([each.name for each in self.one.view().reports], ["n2"])

    def test_other_disk(self) -> None:
        """The report of a node is dropped when another disk has its name."""
        self.ring.kill(self.three)
        self.clock.advance(SUSPICION_SECONDS)
        self.enter("n3", 7)
        ids = [each.node_id for each in self.one.view().reports]
        self.assertEqual(ids, [f"{1:016x}", f"{7:016x}"])

    def test_problem(self) -> None:
        """A node that can't gossip reports the reason, and is in no ring."""
        node = self.ring.make_node()
        node.hinder("gossip cannot listen on 10.0.0.4:7980: in use")
        node.announce(announcement("n4", number=3))
        view = node.view()
        self.assertEqual(view.problem, "gossip cannot listen on 10.0.0.4:7980: in use")
        self.assertEqual((view.members, view.listening_since), (None, None))
        self.assertNotIn("n4", self.ranks(self.one))
        node.hinder(None)
        self.assertIn("n4", self.ranks(self.one))

    def test_other_cluster(self) -> None:
        """The ring also accepts nodes of another cluster."""
        node = self.ring.make_node("blue")
        node.announce(announcement("b1", number=9))
        clusters = [
            each.meta.cluster
            for each in self.one.view().members or ()
            if isinstance(each.meta, NodeMeta) and each.name in {"b1", "n1"}
        ]
        self.assertEqual(
            clusters, [mark_cluster("blue", None), mark_cluster("e2d", None)]
        )
