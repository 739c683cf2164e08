"""Tests of `e2d.gossip.service`: listening, joining and stopping."""

from __future__ import annotations

from itertools import pairwise

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.internet.endpoints import TCP4ClientEndpoint
from twisted.internet.protocol import DatagramProtocol, Factory, Protocol

from e2d.gossip.keys.configured import RingKeyError
from e2d.interfaces import IGossipRing
from e2d.model import GossipState, NodeStatus
from e2d.swim.encryption import Keyring
from simulation.contracts.membership import MembershipContract, announcement
from simulation.swim.network import Quality
from tests.gossip.rings import PORT, Node, RingTestCase, where

ONE = Keyring((bytes(range(32)),))
OTHER = Keyring((bytes(range(1, 33)),))


class ContractTests(MembershipContract, RingTestCase):
    """The service fulfils the contract of `IGossipRing`, on a simulated network."""

    keyring: Keyring | None = None

    def drive(self, done: Deferred[None]) -> object:
        """Everything comes about as the clock is moved."""
        self.successResultOf(done)
        return None

    def make_node(self) -> IGossipRing:
        """A service that has started."""
        node = self.make(1 + len(self.nodes))
        node.keyring = self.keyring
        node.service.startService()
        return node.service

    def node(self, service: IGossipRing) -> Node:
        """The node of a ring."""
        return next(node for node in self.nodes if node.service is service)

    async def meet(self, node: IGossipRing) -> None:
        """Tell a node the addresses of the others."""
        self.node(node).service.join(
            other.address for other in self.nodes if other.service.running
        )

    async def advance(self, seconds: float) -> None:
        """The clock is ours."""
        self.network.advance(seconds)

    async def kill(self, node: IGossipRing) -> None:
        """At once."""
        self.lose(self.node(node))

    async def stop(self, node: IGossipRing) -> None:
        """In order."""
        self.end(self.node(node))


class SealedContractTests(ContractTests):
    """The same with encryption."""

    keyring = ONE


class ListeningTests(RingTestCase):
    """The port is opened, however many attempts that takes."""

    def problem(self, node: Node) -> str:
        """The problem in the node's view."""
        problem = node.service.view().problem
        assert problem is not None
        return problem

    def test_listens(self) -> None:
        """Both ports are open after the start, before anything is announced."""
        node = self.make(1)
        node.service.startService()
        self.assertEqual([*self.network.datagram_ports], [("10.0.0.1", PORT)])
        self.assertEqual([*self.network.stream_ports], [("10.0.0.1", PORT)])
        self.assertEqual(node.service.view().listening_since, 1000.0)
        self.assertIsNone(node.service.view().members)

    def test_not_before(self) -> None:
        """What is announced before the start takes effect after it."""
        node = self.make(1)
        node.service.announce(announcement("n1"))
        self.assertIsNone(node.service.view().members)
        node.service.startService()
        self.assertEqual(node.alive(), ["n1"])

    def test_port_taken(self) -> None:
        """A taken port is logged once, and opened when it is free."""
        node = self.make(1)
        taken = node.reactor.listenUDP(PORT, DatagramProtocol(), node.host)
        changes: list[str | None] = []
        node.service.subscribe(lambda: changes.append(node.service.view().problem))
        node.service.startService()
        node.service.announce(announcement("n1"))
        self.assertEqual(
            self.problem(node),
            "cannot listen for gossip on 10.0.0.1:7980: the port is already in use"
            ' ("Address already in use")',
        )
        (failure,) = node.service.view().failures.values()
        self.assertIn("change gossipAddr", failure.remedy)
        self.network.advance(60.0)
        self.assertEqual(node.said("cannot listen"), ["error"])
        self.assertEqual(changes, [self.problem(node)])
        taken.stopListening()
        self.eventually(lambda: node.alive() == ["n1"], 15.1)
        self.assertIsNone(node.service.view().problem)
        self.assertEqual(node.said("Listening for gossip"), ["info"])

    def test_backoff(self) -> None:
        """It is tried after a second, and later every 15 at the most."""
        node = self.make(1)
        tries: list[float] = []
        listen = node.reactor.listenUDP

        def count(*args: object, **kw: object) -> object:
            tries.append(node.reactor.seconds())
            return listen(*args, **kw)  # type: ignore[arg-type]

        node.reactor.listenUDP = count  # type: ignore[assignment, method-assign]
        taken = node.reactor.listenTCP(PORT, Factory(), interface=node.host)
        node.service.startService()
        self.network.advance(120.0)
        taken.stopListening()
        self.network.advance(0)
        gaps = [late - early for early, late in pairwise(tries)]
        self.assertTrue(0.8 <= gaps[0] <= 1.0, gaps)
        self.assertTrue(all(12.0 <= gap <= 15.0 for gap in gaps[5:]), gaps)

    def test_half_taken(self) -> None:
        """Where one of the two ports cannot be had, the other is given back."""
        node = self.make(1)
        taken = node.reactor.listenTCP(PORT, Factory(), interface=node.host)
        node.service.startService()
        self.network.advance(0)
        self.assertIn("cannot listen", self.problem(node))
        self.assertEqual(self.network.datagram_ports, {})
        taken.stopListening()
        self.network.advance(1.1)
        self.assertIsNone(node.service.view().problem)

    def test_half_taken_and_stopped(self) -> None:
        """A service that stops during an attempt leaves nothing open."""
        node = self.make(1)
        taken = node.reactor.listenTCP(PORT, Factory(), interface=node.host)
        node.service.startService()
        self.network.advance(0.1)
        taken.stopListening()
        self.network.advance(0)
        self.end(node)

    def test_no_key(self) -> None:
        """Without its key a node does not listen; once it can be had, it does."""
        node = self.make(1)
        node.keyring = RingKeyError("caKey: /etc/ca.key: No such file or directory")
        node.service.startService()
        self.assertIn(
            "key: caKey: /etc/ca.key: No such file or directory", self.problem(node)
        )
        self.assertEqual(self.network.datagram_ports, {})
        self.assertIs(node.service.view().encrypted, False)
        node.keyring = ONE
        self.network.advance(1.1)
        self.assertIsNone(node.service.view().problem)
        self.assertIs(node.service.view().encrypted, True)
        self.assertEqual(node.said("usable key"), ["error"])

    def test_defect(self) -> None:
        """An unexpected error is logged as a failure, and the attempt is repeated."""
        node = self.make(1)
        node.keyring = ZeroDivisionError()
        node.service.startService()
        self.assertIn("a bug", self.problem(node))
        self.assertEqual(node.said("could not start"), ["critical", "error"])
        node.keyring = None
        self.network.advance(1.1)
        self.assertIsNone(node.service.view().problem)


class StoppingTests(RingTestCase):
    """A stopped service leaves nothing behind; `stop` checks that."""

    def test_before_it_listens(self) -> None:
        """While the port is taken."""
        node = self.make(1)
        taken = node.reactor.listenUDP(PORT, DatagramProtocol(), node.host)
        node.service.startService()
        self.network.advance(0.1)
        taken.stopListening()
        self.network.advance(0)
        self.end(node)

    def test_while_it_reads_its_key(self) -> None:
        """It waits for the file, and does not listen then."""
        node = self.make(1)
        node.reading.busy = True
        node.service.startService()
        stopped = node.service.stopService()
        self.assertNoResult(stopped)
        node.reading.work()
        self.successResultOf(stopped)
        self.assertEqual(self.network.datagram_ports, {})

    def test_before_it_gossips(self) -> None:
        """While nothing was announced."""
        node = self.make(1)
        node.service.startService()
        self.end(node)
        self.assertIsNone(node.service.view().listening_since)

    def test_alone(self) -> None:
        """A node alone in its ring leaves at once."""
        node = self.start(1)
        before = node.reactor.seconds()
        self.end(node)
        self.assertLess(node.reactor.seconds() - before, 0.2)

    def test_in_the_ring(self) -> None:
        """The other nodes learn that it left."""
        one, two = self.ring(2)
        self.end(two)
        self.eventually(lambda: one.ranks()["n2"] is GossipState.LEFT, 1.0)
        self.assertEqual(two.said("could not be notified"), [])

    def test_nobody_hears(self) -> None:
        """If no node can be reached, leaving ends after 5 seconds with a warning."""
        _one, two = self.ring(2)
        self.network.quality = Quality(loss=1.0)
        stopped = two.service.stopService()
        seconds = self.eventually(lambda: bool(stopped.called), 6.0)
        self.assertLess(seconds, 5.2)
        self.assertEqual(two.leftovers(), [])

    def test_told_too_slowly(self) -> None:
        """If the broadcast takes over 5 seconds, the ring declares the node dead."""
        self.timings = evolve(self.timings, gossip_interval=6.0, probe_interval=60.0)
        _one, two = self.ring(2)
        self.network.advance(30.0)
        stopped = two.service.stopService()
        self.network.advance(4.9)
        self.assertNoResult(stopped)
        self.network.advance(0.2)
        self.successResultOf(stopped)
        self.assertEqual(two.said("could not be notified"), ["warn"])
        self.assertEqual(two.leftovers(), [])

    def test_twice(self) -> None:
        """Stopped again while it is leaving, both wait for the one end."""
        self.timings = evolve(self.timings, gossip_interval=2.0)
        _one, two = self.ring(2)
        first, second = two.service.stopService(), two.service.stopService()
        self.network.advance(0.5)
        self.assertNoResult(first)
        self.assertNoResult(second)
        self.assertIn((two.host, PORT), self.network.datagram_ports)
        self.network.advance(6.0)
        self.successResultOf(first)
        self.successResultOf(second)
        self.successResultOf(two.service.stopService())
        self.assertEqual(two.leftovers(), [])

    def test_announced_while_leaving(self) -> None:
        """An announcement while the node leaves does not bring it back."""
        self.timings = evolve(self.timings, gossip_interval=2.0)
        _one, two = self.ring(2)
        stopped = two.service.stopService()
        two.service.announce(announcement("n2", NodeStatus.RUNNING, 2))
        two.service.announce(announcement("renamed", NodeStatus.RUNNING, 2))
        self.network.advance(10.0)
        self.successResultOf(stopped)
        self.assertEqual(two.leftovers(), [])

    def test_while_it_moves(self) -> None:
        """While it leaves to come back under another name."""
        self.timings = evolve(self.timings, gossip_interval=2.0)
        one, two = self.ring(2)
        two.service.announce(announcement("renamed", number=2))
        self.network.advance(0.1)
        self.end(two)
        self.assertNotIn("renamed", one.ranks())

    def test_while_it_connects(self) -> None:
        """It stops while it connects to a node that does not answer."""
        node = self.start(1)
        self.network.cut([node.host], ["10.0.0.9"])
        node.service.join([where("10.0.0.8"), where("10.0.0.9")])
        self.end(node)
        self.assertEqual(node.outcomes, [])

    def test_while_it_is_answered(self) -> None:
        """While a peer that it asked does not answer."""
        one, two = self.make(1), self.start(2)
        one.reactor.listenTCP(PORT, Factory.forProtocol(Protocol), interface=one.host)
        two.service.join([one.address])
        self.network.advance(0.1)
        self.assertEqual(len(two.reactor.ends), 1)
        self.end(two)
        self.assertEqual(two.outcomes, [])

    def test_while_its_pool_works(self) -> None:
        """It waits for an encoding in progress, but does not send the result."""
        one = self.start(1)
        self.start(2)
        one.pool.busy = True
        one.service.join([where("10.0.0.2")])
        self.network.advance(0.1)
        self.assertEqual(one.pool.waiting, 1)
        stopped = one.service.stopService()
        self.network.advance(0.2)
        self.assertNoResult(stopped)
        one.pool.work()
        self.network.advance(0.1)
        self.successResultOf(stopped)
        self.assertEqual(one.leftovers(), [])
        self.assertEqual(one.outcomes, [])

    def test_while_others_ask(self) -> None:
        """It stops while an accepted connection is silent."""
        one = self.start(1)
        two = self.make(2)
        notes = Factory.forProtocol(Protocol)
        connecting = TCP4ClientEndpoint(two.reactor, one.host, PORT).connect(notes)
        self.network.advance(0.1)
        self.successResultOf(connecting)
        self.end(one)

    def test_starts_again(self) -> None:
        """A stopped service can be started again, with the same announcement."""
        _one, two = self.ring(2)
        self.end(two)
        two.service.startService()
        self.assertEqual(two.alive(), ["n2"])
