"""Tests of `e2d.gossip.rejoin.service`."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path
from random import Random

from attrs import define, field

from twisted.logger import Logger, formatEvent

from e2d.config.sections.gossip import GossipCompatibility
from e2d.gossip.original.messages import StatusMessage
from e2d.gossip.rejoin.peer_cache import PeerCacheFile
from e2d.gossip.rejoin.resolver import NameResolver
from e2d.gossip.rejoin.scheduler import RejoinScheduler, RejoinSettings
from e2d.gossip.rejoin.service import (
    LOAD_TIMEOUT_SECONDS,
    SAVE_TIMEOUT_SECONDS,
    RejoinService,
)
from e2d.model import Address, GossipState
from e2d.status.ring_status import ring_report
from e2d.swim.settings import LAN
from simulation.contracts.membership import announcement
from simulation.network.reactor import MemoryNames
from tests.gossip.peers import Listening
from tests.gossip.rings import PORT, Node, Pool, RingTestCase, where
from tests.options import slow


def seed(number: int) -> Address:
    """The gossip address of a node."""
    return Address(f"10.0.0.{number}", PORT)


@define(eq=False)
class Joining:
    """A node with a `RejoinService`, and its log."""

    node: Node
    joiner: RejoinService
    disk: Pool
    found: list[Address]
    lines: list[tuple[str, str]] = field(factory=list)

    def said(self, text: str) -> list[str]:
        """The levels of the log lines that contain this text."""
        return [level for level, line in self.lines if text in line]


class RejoinTestCase(RingTestCase):
    """
    Nodes with a `RejoinService`, which are stopped in the same order as in the daemon.
    """

    def setUp(self) -> None:
        """Create a directory for the remembered peers."""
        super().setUp()
        self.joinings: list[Joining] = []
        self.hosts: dict[str, list[str]] = {}
        self.interfaces: tuple[str, ...] = ()
        self.directory = Path(self.mktemp())
        self.directory.mkdir()

    def tearDown(self) -> None:
        """Stop all nodes."""
        for joining in self.joinings:
            joining.disk.work()
            if joining.joiner.running:
                self.stop_joining(joining)
        super().tearDown()

    def stop_joining(self, joining: Joining) -> None:
        """Stop the service. Only what belongs to its node is left."""
        stopped = joining.joiner.stopService()
        self.eventually(
            lambda: bool(stopped.called),
            LOAD_TIMEOUT_SECONDS + SAVE_TIMEOUT_SECONDS + 0.2,
        )
        self.successResultOf(stopped)

    def joining(
        self, number: int, *seeds: Address, gossips: bool = True, **changes: object
    ) -> Joining:
        """Start a node with a `RejoinService`."""
        make = self.start if gossips else self.make
        node = make(number, **changes)
        lines: list[tuple[str, str]] = []
        log = Logger(
            observer=lambda event: lines.append(
                (event["log_level"].name, formatEvent(event))
            )
        )
        disk, found = Pool(), list[Address]()
        own = node.settings.advertise
        peers = PeerCacheFile(node.reactor, str(self.directory / node.host), disk, log)
        joiner = RejoinService(
            clock=node.reactor,
            wall_clock=lambda: datetime.fromtimestamp(node.reactor.seconds(), tz=UTC),
            gossip=node.service,
            resolver=NameResolver(node.reactor, MemoryNames(self.hosts)),
            peer_file=peers,
            scheduler=RejoinScheduler(RejoinSettings(), own, Random(number)),
            seeds=seeds,
            discovered=lambda: found,
            interfaces=lambda: self.interfaces,
            own_address=own,
            label="e2d",
            log=log,
        )
        node.told = joiner.exchange_ended
        made = Joining(node, joiner, disk, found, lines)
        self.joinings.append(made)
        joiner.startService()
        return made


class RejoinServiceTests(RejoinTestCase):
    """`RejoinService` reaches seeds, discovered addresses and remembered peers."""

    def test_meets_a_seed(self) -> None:
        """A seed is reached in the first round."""
        one = self.start(1)
        two = self.joining(2, seed(1))
        self.eventually(lambda: one.alive() == ["n1", "n2"], 1.0)
        self.assertEqual(
            (two.joiner.unreached_addresses(), two.joiner.unreached_seeds()), ((), ())
        )

    def test_before_the_first_round(self) -> None:
        """Before it, all seeds are unreached, but no address has failed to answer."""
        two = self.joining(2, seed(1))
        self.assertEqual(two.joiner.unreached_addresses(), ())
        self.assertEqual(two.joiner.unreached_seeds(), (seed(1),))

    def test_waits(self) -> None:
        """The first round waits until the node gossips."""
        one = self.start(1)
        two = self.joining(2, seed(1), gossips=False)
        self.network.advance(10.0)
        self.assertEqual(two.joiner.unreached_seeds(), (seed(1),))
        two.node.service.startService()
        two.node.service.announce(announcement("n2", number=2))
        self.eventually(lambda: one.alive() == ["n1", "n2"], 1.0)

    def test_unmet(self) -> None:
        """An unreached seed is logged once, and again when it answers."""
        two = self.joining(2, seed(1))
        self.network.advance(20.0)
        self.assertEqual(two.joiner.unreached_addresses(), (seed(1),))
        self.assertEqual(two.joiner.unreached_seeds(), (seed(1),))
        self.assertEqual(two.said("10.0.0.1:7980 (e2d retries): the peer"), ["warn"])
        one = self.start(1)
        self.eventually(lambda: one.alive() == ["n1", "n2"], 31.0)
        self.eventually(lambda: two.joiner.unreached_addresses() == (), 31.0)
        self.assertEqual(two.said("Reached the gossip peer 10.0.0.1:7980"), ["info"])

    def test_starts_a_little_later(self) -> None:
        """Nothing is logged of a seed that is only some seconds late."""
        two = self.joining(2, seed(1))
        self.network.advance(5.0)
        self.assertEqual(two.joiner.unreached_addresses(), (seed(1),))
        self.start(1)
        self.network.advance(60.0)
        self.assertEqual((two.joiner.unreached_seeds(), two.lines), ((), []))

    def test_falls_silent(self) -> None:
        """
        A seed is unreached as soon as the ring has lost it, before the next round.
        """
        one, two = self.start(1), self.joining(2, seed(1))
        self.eventually(lambda: one.alive() == ["n1", "n2"], 1.0)
        self.network.advance(0.5)
        self.assertEqual(two.joiner.unreached_seeds(), ())
        self.lose(one)
        self.eventually(lambda: two.node.ranks().get("n1") is GossipState.DEAD, 25.0)
        self.assertEqual(two.joiner.unreached_seeds(), (seed(1),))

    def test_joins_by_itself(self) -> None:
        """A seed that joins this node is contacted once, at once, and reached."""
        two = self.joining(2, seed(1))
        self.network.advance(70.0)
        one = self.start(1)
        told = list[tuple[Address, ...]]()
        two.node.service.subscribe(lambda: told.append(two.joiner.unreached_seeds()))
        self.network.advance(0.1)
        before = len(two.node.outcomes)
        one.service.join([two.node.address])
        self.eventually(lambda: two.node.alive() == ["n1", "n2"], 0.5)
        self.eventually(lambda: two.joiner.unreached_seeds() == (), 0.1)
        self.assertEqual((told[0], told[-1]), ((seed(1),), ()))
        self.network.advance(5.0)
        self.assertEqual(two.node.outcomes[before:], [(one.address, None)])

    def test_asked_once(self) -> None:
        """A seed that joins by answering is not contacted again."""
        one = self.start(1)
        two = self.joining(2, seed(1))
        self.eventually(lambda: two.joiner.unreached_seeds() == (), 1.0)
        self.network.advance(0.2)
        self.assertEqual(two.node.outcomes, [(one.address, None)])

    @slow
    def test_only_said_to_be_there(self) -> None:
        """Another node that advertises a seed's address does not make it reached."""
        two = self.joining(2, seed(1))
        self.network.advance(1.0)
        three = self.start(3, advertise=seed(1))
        three.service.join([two.node.address])
        self.eventually(lambda: two.node.alive() == ["n2", "n3"], 1.0)
        self.network.advance(0.5)
        self.assertIs(two.node.ranks()["n3"], GossipState.ALIVE)
        self.assertEqual(two.joiner.unreached_seeds(), (seed(1),))
        self.assertEqual(two.joiner.unreached_addresses(), (seed(1),))
        self.network.advance(120.0)
        self.assertEqual(two.joiner.unreached_seeds(), (seed(1),))
        asked = [to for to, _ in two.node.outcomes if to == where("10.0.0.1")]
        self.assertLess(len(asked), 60)

    def test_discovered(self) -> None:
        """A discovered address is contacted at once."""
        one = self.start(1)
        two = self.joining(2)
        self.network.advance(100.0)
        two.found.append(seed(1))
        two.joiner.discovery_changed()
        self.eventually(lambda: one.alive() == ["n1", "n2"], 0.5)

    def test_discovered_and_not_looked_up(self) -> None:
        """It is unreached at once, even while a round waits for something."""
        two = self.joining(2, seed(2))
        two.disk.busy = True
        self.network.advance(1.0)
        two.found.append(seed(1))
        two.joiner.discovery_changed()
        self.assertEqual(two.joiner.unreached_seeds(), (seed(2), seed(1)))
        self.network.advance(LOAD_TIMEOUT_SECONDS)
        self.assertEqual(two.joiner.unreached_seeds(), (seed(1),))
        self.assertEqual(two.joiner.unreached_addresses(), (seed(1),))

    def test_all_interfaces(self) -> None:
        """Other addresses of this machine in this node's name are ignored."""
        self.hosts["n2.example"] = ["10.0.0.2", "172.17.0.1"]
        own_name = Address("n2.example", PORT)
        two = self.joining(2, own_name)
        self.network.advance(1.0)
        (unheard,) = two.joiner.unreached_seeds()
        self.assertEqual(str(unheard), "n2.example:7980 (172.17.0.1:7980)")
        self.interfaces = ("10.0.0.2", "172.17.0.1")
        self.eventually(lambda: two.joiner.unreached_seeds() == (), 31.0)

    def test_leads_back(self) -> None:
        """A load balancer that leads back to this node does not make a seed reached."""
        shared = ("10.0.0.100", PORT)
        ports = self.network.stream_ports
        two = self.joining(2, seed(100))
        self.network.advance(0.05)
        ports[shared] = ports["10.0.0.2", PORT]
        self.network.advance(60.0)
        self.assertEqual(two.joiner.unreached_seeds(), (seed(100),))
        self.assertIn("leads back to this node", str(two.node.outcomes[-1]))
        self.start(1)
        ports[shared] = ports["10.0.0.1", PORT]
        self.eventually(lambda: two.joiner.unreached_seeds() == (), 31.0)
        self.assertEqual(two.node.alive(), ["n1", "n2"])
        del ports[shared]

    def test_remembers(self) -> None:
        """Peers are remembered on disk, and contacted after a restart."""
        one = self.start(1)
        two = self.joining(2, seed(1))
        self.eventually(lambda: one.alive() == ["n1", "n2"], 1.0)
        self.network.advance(35.0)
        self.stop_joining(two)
        self.end(two.node)
        self.nodes.remove(two.node)
        self.joinings.remove(two)
        self.joining(2)
        self.eventually(lambda: one.alive() == ["n1", "n2"], 5.0)

    def test_repeats_its_status(self) -> None:
        """Each round repeats the status broadcast, which originals may have missed."""
        compat = GossipCompatibility.ORIGINAL
        one = self.start(1, compat=compat)
        two = self.joining(2, seed(1), compat=compat)
        self.eventually(lambda: one.alive() == ["n1", "n2"], 1.0)
        self.network.advance(5.0)
        heard: list[StatusMessage] = []
        ports, address = self.network.datagram_ports, (one.host, PORT)
        ports[address] = Listening(ports[address], heard)
        self.eventually(lambda: bool(heard), 31.0)
        self.assertEqual(heard[0].name, "n2")
        self.assertTrue(two.joiner.running)

    def test_stops_with_a_hung_disk(self) -> None:
        """A hanging disk does not delay the stop for long."""
        self.start(1)
        two = self.joining(2, seed(1))
        self.network.advance(2.0)
        two.disk.busy = True
        self.stop_joining(two)
        self.assertEqual(two.said("timed out"), ["warn"])

    def test_meets_with_a_hung_disk(self) -> None:
        """With a hanging disk seeds are reached, and peers are saved when it works."""
        one = self.start(1)
        two = self.joining(2, seed(1))
        two.disk.busy = True
        self.eventually(lambda: one.alive() == ["n1", "n2"], LOAD_TIMEOUT_SECONDS + 0.5)
        self.network.advance(60.0)
        self.assertEqual(two.disk.waiting, 1)
        two.disk.work()
        self.network.advance(31.0)
        self.assertTrue((self.directory / two.node.host / "peers.json").exists())

    def test_stops_while_it_loads(self) -> None:
        """
        A disk that hangs while the cache is loaded does not delay the stop, either.
        """
        two = self.joining(2, seed(1))
        two.disk.busy = True
        self.network.advance(2.0)
        self.assertEqual(two.disk.waiting, 1)
        self.stop_joining(two)


@slow
class HealedPartitionTests(RejoinTestCase):
    """A ring merges again after a partition so long that each part forgot the other."""

    timings = LAN

    def parted(self, *, joiners: bool) -> list[Node]:
        """Two rings that were one ring of four, after a partition of 5 minutes."""
        if joiners:
            nodes = [self.joining(number, seed(1)).node for number in range(1, 5)]
            self.eventually(lambda: len(nodes[0].alive()) == 4, 60.0)
            self.eventually(lambda: all(len(n.alive()) == 4 for n in nodes), 60.0)
        else:
            nodes = self.ring(4)
        hosts = [node.host for node in nodes]
        self.network.cut(hosts[:2], hosts[2:])
        self.network.advance(300.0)
        self.assertEqual(
            nodes[0].ranks(), {"n1": GossipState.ALIVE, "n2": GossipState.ALIVE}
        )
        self.assertEqual(
            nodes[3].ranks(), {"n3": GossipState.ALIVE, "n4": GossipState.ALIVE}
        )
        self.network.heal()
        return nodes

    def test_merges(self) -> None:
        """They become one ring within a minute."""
        nodes = self.parted(joiners=True)
        self.eventually(lambda: all(len(node.alive()) == 4 for node in nodes), 60.0)

    def test_does_not_by_itself(self) -> None:
        """Without a `RejoinService` they would stay two for ever."""
        nodes = self.parted(joiners=False)
        self.network.advance(120.0)
        self.assertEqual([len(node.alive()) for node in nodes], [2, 2, 2, 2])


@slow
class MovedTests(RejoinTestCase):
    """The name ``n2`` appears at a second address."""

    timings = LAN

    def setUp(self) -> None:
        """Two nodes, which find each other by name."""
        super().setUp()
        self.hosts["n2.example"] = ["10.0.0.2"]
        self.two = self.start(2)
        self.one = self.joining(1, Address("n2.example", PORT))

    def appear(self) -> Node:
        """Start ``n2`` at the second address."""
        self.hosts["n2.example"] = ["10.0.0.3"]
        node = self.joining(3, seed(1), gossips=False).node
        node.service.startService()
        node.service.announce(announcement("n2", number=2))
        return node

    def clashes(self, node: Node) -> list[str]:
        """The names that a node's status shows as used twice."""
        view = node.service.view()
        report = ring_report(view, node.reactor.seconds(), view.local)
        return [clash.name for clash in report.clashes]

    def test_killed(self) -> None:
        """A node that returns before it is missed is not reported as two."""
        self.network.advance(40.0)
        self.network.cut([self.two.host], ["10.0.0.1", "10.0.0.3"])
        moved = self.appear()
        for seconds in (5.0, 60.0):
            self.network.advance(seconds)
            for node in (self.one.node, moved):
                self.assertTrue(node.service.view().clashes)
                self.assertEqual(self.clashes(node), [])

    def test_former_address(self) -> None:
        """It is still contacted but not listed, even if it was only briefly in use."""
        self.network.advance(0.5)
        self.end(self.two)
        self.appear()
        self.network.advance(70.0)
        self.assertIn(
            self.two.address, [to for to, why in self.one.node.outcomes if why]
        )
        self.assertEqual(self.one.joiner.unreached_addresses(), ())

    def test_only_each_other(self) -> None:
        """A node that is alone reports at once that its copy has contacted it."""
        first, second = self.start(4), self.make(5)
        second.service.startService()
        second.service.announce(announcement("n4", number=4))
        second.service.join([first.address])
        self.network.advance(1.0)
        self.assertEqual(self.clashes(first), ["n4"])

    def test_copy(self) -> None:
        """If both run, that is reported: at once by the ring, and later by the copy."""
        self.network.advance(40.0)
        copy = self.appear()
        self.network.advance(1.0)
        self.assertEqual(self.clashes(self.one.node), ["n2"])
        for seconds in (60.0, 300.0):
            self.network.advance(seconds)
            for node in (self.one.node, copy):
                self.assertEqual(self.clashes(node), ["n2"])

    def test_copy_of_a_suspect(self) -> None:
        """A known copy stays reported while the name's holder is suspected."""
        self.network.advance(40.0)
        self.appear()
        self.network.advance(100.0)
        node = self.one.node
        self.network.cut([self.two.host], ["10.0.0.1"])
        self.eventually(lambda: node.ranks()["n2"] is GossipState.SUSPECT, 10.0)
        self.assertEqual(self.clashes(node), ["n2"])
        self.network.heal()
        self.eventually(lambda: node.ranks()["n2"] is GossipState.ALIVE, 10.0)
        self.assertEqual(self.clashes(node), ["n2"])

    def test_moved_suspect(self) -> None:
        """A node that has moved is not reported while its old address is suspected."""
        self.network.advance(40.0)
        self.network.cut([self.two.host], ["10.0.0.1", "10.0.0.3"])
        self.appear()
        node = self.one.node
        self.eventually(lambda: node.ranks()["n2"] is GossipState.SUSPECT, 10.0)
        self.assertTrue(node.service.view().clashes)
        self.assertEqual(self.clashes(node), [])
