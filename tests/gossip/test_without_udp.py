"""Tests of `e2d.gossip.without_udp`, in rings on a simulated network."""

from itertools import permutations

from e2d.model import GossipState
from e2d.status.ring_status import ring_report, ring_warnings
from e2d.swim.settings import LAN
from simulation.network.hosts import MemoryNetwork
from simulation.swim.network import Quality
from tests.gossip.rings import RingTestCase
from tests.options import examples, slow

FIRST, *OTHERS = HOSTS = ("10.0.0.1", "10.0.0.2", "10.0.0.3")
INBOUND = {(other, FIRST) for other in OTHERS}
OUTBOUND = {(FIRST, other) for other in OTHERS}
EVERYWHERE = set(permutations(HOSTS, 2))


def warnings(node):
    """The warnings about gossip in a node's status."""
    report = ring_report(node.service.view(), 0.0, None)
    return "".join(map(str, ring_warnings(report)))


@slow
class FirewallTests(RingTestCase):
    """A firewall drops UDP, and passes TCP."""

    timings = LAN

    def behind(self, links, seed=0):
        """A new ring of three, some time after these links began to drop UDP."""
        self.tearDown()
        self.nodes = []
        self.network = MemoryNetwork(seed=seed)
        nodes = self.ring(3)
        self.network.no_udp = links
        self.network.advance(6 + seed % 30)
        return nodes

    def assert_nobody_dies(self, links) -> None:
        """A short outage causes a suspicion, which is refuted in time."""
        for seed in range(examples(10)):
            nodes = self.behind(links, seed)
            self.network.cut([FIRST], OTHERS)
            self.eventually(lambda: any(len(node.alive()) < 3 for node in self.nodes))
            self.network.advance(seed % 2 * 2.5)
            self.network.heal()
            self.network.advance(12)
            for node in nodes:
                self.assertEqual(node.said("declared dead"), [], seed)
                self.assertEqual(len(node.alive()), 3, seed)

    def test_inbound(self) -> None:
        """Nobody is declared dead if one node receives no UDP."""
        self.assert_nobody_dies(INBOUND)

    def test_outbound(self) -> None:
        """Nobody is declared dead if one node sends no UDP."""
        self.assert_nobody_dies(OUTBOUND)

    def test_everywhere(self) -> None:
        """Nobody is declared dead if no UDP arrives anywhere."""
        self.assert_nobody_dies(EVERYWHERE)

    def test_warning(self) -> None:
        """Both sides name UDP and the other side's port, until the port is opened."""
        for links in (INBOUND, OUTBOUND, INBOUND | OUTBOUND):
            one, two, _ = self.behind(links)
            self.network.advance(20)
            self.assertRegex(warnings(one), r"E2D-W74.*\.2:7980.*\.3:7980.*UDP")
            self.assertRegex(warnings(two), r"E2D-W74.* with 10.0.0.1:7980 works")
            self.assertEqual(len(two.said("not over UDP")), 1)
            self.network.no_udp = set()
            self.network.advance(5)
            self.assertEqual(warnings(one) + warnings(two), "")

    def test_lost_packets(self) -> None:
        """The loss of every fifth packet causes no warning."""
        one, _ = self.ring(2)
        self.network.quality = Quality(loss=0.2)
        for _ in range(120):
            self.network.advance(1)
            self.assertEqual(warnings(one), "")
        self.assertGreater(len(one.said("not over UDP")), 10)

    def test_dead(self) -> None:
        """A lost node is still declared dead, and UDP is not blamed for that."""
        one, two, _ = self.behind(INBOUND)
        self.eventually(lambda: warnings(two))
        self.lose(one)
        self.eventually(lambda: two.ranks()["n1"] is GossipState.DEAD)
        self.assertEqual(warnings(two), "")

    def test_restart(self) -> None:
        """All nodes learn that a node has left, and soon that it is back."""
        one, two, three = self.behind(EVERYWHERE)
        self.end(one)
        ranks = {two.ranks()["n1"], three.ranks()["n1"]}
        self.assertEqual(ranks, {GossipState.LEFT})
        self.start(1).service.join([two.address])
        self.network.advance(4)
        self.assertEqual(three.alive(), ["n1", "n2", "n3"])
