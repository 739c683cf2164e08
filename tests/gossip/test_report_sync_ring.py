"""Reports in a ring: each node gets the reports of the others."""

from __future__ import annotations

import os

from attrs import evolve

from twisted.internet.endpoints import TCP4ClientEndpoint
from twisted.internet.protocol import Factory

from e2d.config.sections.gossip import GossipCompatibility
from e2d.gossip.codec.direct_messages import ReportMessage, pack_report_message
from e2d.gossip.codec.metadata import encode_meta
from e2d.gossip.sender_verifier import MAX_REQUESTS, REQUEST_WINDOW_SECONDS
from e2d.model import DataKind, GossipState, NodeID, NodeMeta, PeerReport, PeerState
from e2d.swim.messages import Alive, Dead, UserMessage, Versions
from e2d.swim.packets import Framing, pack
from e2d.swim.streams import encode_stream
from e2d.swim.wire import encode
from simulation.contracts.membership import announcement, peer_state
from tests.gossip.rings import PORT, QUICK, Node, RingTestCase
from tests.gossip.samples import REPORT
from tests.gossip.streams import Raw
from tests.options import slow

FRAMING = Framing(label=b"e2d")
SLOW = evolve(QUICK, push_pull_interval=3600.0)


class ReportRingTestCase(RingTestCase):
    """Nodes with reports. States are exchanged at a join only."""

    timings = SLOW

    def say(self, node: Node, data: DataKind) -> PeerState:
        """Announce this state, without any other change."""
        number = 1 + self.nodes.index(node)
        said = peer_state(data)
        node.service.announce(
            evolve(announcement(f"n{number}", number=number), state=said)
        )
        return said

    def enter(self, number: int, **changes: object) -> Node:
        """Add a node that announces a state from the beginning."""
        node = self.make(number, **changes)
        node.service.startService()
        self.say(node, DataKind.EMPTY)
        return node

    def report(self, node: Node, number: int) -> PeerReport | None:
        """What a node holds of another."""
        reports = {each.name: each for each in node.service.view().reports}
        return reports.get(f"n{number}")

    def kinds(self, node: Node) -> dict[str, DataKind | None]:
        """What a node holds of all others, in a word."""
        return {
            each.name: each.state and each.state.data
            for each in node.service.view().reports
        }

    def all_hold(self, *nodes: Node) -> bool:
        """Whether each holds the report of each other."""
        names = {f"n{1 + self.nodes.index(node)}": node for node in nodes}
        return all(
            self.kinds(node).keys() == names.keys() - {own}
            for own, node in names.items()
        )


class JoinTests(ReportRingTestCase):
    """After a join all nodes have all reports within a second, in whatever order."""

    def met(self, *nodes: Node) -> None:
        """Each holds all within a second of each seeing all."""
        seen = self.eventually(
            lambda: all(len(node.alive()) == len(nodes) for node in nodes)
        )
        self.assertLess(seen, 2.0)
        self.eventually(lambda: self.all_hold(*nodes), 1.0)

    def test_two(self) -> None:
        """Two nodes join."""
        one, two = self.enter(1), self.enter(2)
        two.service.join([one.address])
        self.met(one, two)

    def test_three(self) -> None:
        """The third knows the address of one of them only."""
        one, two, three = self.enter(1), self.enter(2), self.enter(3)
        two.service.join([one.address])
        self.met(one, two)
        three.service.join([one.address])
        self.met(one, two, three)

    def test_second_address(self) -> None:
        """Each host has another address, which its system prefers."""
        for number in (1, 2, 3):
            self.network.second[f"10.0.0.{number}"] = f"10.0.0.{100 + number}"
        one, two, three = (self.enter(number) for number in (1, 2, 3))
        for each in (two, three):
            each.service.join([one.address])
        self.met(one, two, three)
        self.say(three, DataKind.HOLDS)
        self.eventually(lambda: self.kinds(one)["n3"] is DataKind.HOLDS, 0.2)

    def test_translated(self) -> None:
        """All are behind routers, so that nothing comes from where they gossip."""
        for number in (1, 2, 3):
            self.network.translated[f"10.0.0.{number}"] = f"10.0.0.{100 + number}"
        one, two, three = (self.enter(number) for number in (1, 2, 3))
        for each in (two, three):
            each.service.join([one.address])
        self.met(one, two, three)
        self.say(three, DataKind.HOLDS)
        self.eventually(lambda: self.kinds(one)["n3"] is DataKind.HOLDS, 0.2)
        self.network.advance(5.0)
        before = [node.service.view().traffic.streams_out for node in self.nodes]
        self.network.advance(60.0)
        after = [node.service.view().traffic.streams_out for node in self.nodes]
        self.assertEqual(before, after)
        dropped = [node.service.view().traffic.packets_dropped for node in self.nodes]
        self.assertEqual(dropped, [{}] * 3)

    def test_report_before_the_news(self) -> None:
        """A report that arrives before the news of its node is sent again soon."""
        self.timings = evolve(SLOW, gossip_interval=0.4)
        one, two, three = self.enter(1), self.enter(2), self.enter(3)
        two.service.join([one.address])
        self.met(one, two)
        before = two.service.view().traffic.streams_in
        three.service.join([one.address])
        self.eventually(lambda: two.service.view().traffic.streams_in > before)
        self.network.advance(0.02)
        self.assertEqual((two.alive(), self.report(two, 3)), (["n1", "n2"], None))
        self.met(one, two, three)

    def test_both_at_once(self) -> None:
        """All ask all at the same time."""
        nodes = [self.enter(number) for number in (1, 2, 3)]
        for node in nodes:
            node.service.join(other.address for other in nodes if other is not node)
        self.met(*nodes)

    def test_back_at_once(self) -> None:
        """After a fast restart that the ring did not notice, reports are sent again."""
        one, two, three = self.enter(1), self.enter(2), self.enter(3)
        for node in (two, three):
            node.service.join([one.address])
        self.met(one, two, three)
        for data in (DataKind.NEVER_WRITTEN, DataKind.HOLDS, DataKind.EMPTY):
            self.say(three, data)
            self.network.advance(0.2)
        before = self.report(one, 3)
        assert before is not None
        self.lose(three)
        self.nodes.remove(three)
        again = self.enter(3)
        again.service.join([two.address])
        self.say(again, DataKind.LOST)
        self.eventually(
            lambda: (
                self.kinds(one).get("n3") is DataKind.LOST
                and self.kinds(two).get("n3") is DataKind.LOST
            ),
            1.0,
        )
        after = self.report(one, 3)
        assert after is not None
        self.assertGreater(after.sequence, before.sequence)
        self.eventually(lambda: self.all_hold(one, two, again), 1.0)

    def test_back_from_the_dead(self) -> None:
        """The same after a partition in which each considered the other dead."""
        one, two = self.enter(1), self.enter(2)
        two.service.join([one.address])
        self.met(one, two)
        self.network.cut([one.host], [two.host])
        self.eventually(lambda: one.ranks()["n2"] is GossipState.DEAD)
        self.eventually(lambda: two.ranks()["n1"] is GossipState.DEAD)
        self.say(one, DataKind.NEVER_WRITTEN)
        self.network.heal()
        two.service.join([one.address])
        self.met(one, two)
        self.assertEqual(self.kinds(two), {"n1": DataKind.NEVER_WRITTEN})

    def test_dead_and_alive(self) -> None:
        """The same if one packet reports the death and the return of a node."""
        one, two = self.enter(1), self.enter(2)
        two.service.join([one.address])
        self.met(one, two)
        self.network.advance(2.0)
        digest = two.member("n2").meta  # type: ignore[union-attr]
        assert isinstance(digest, NodeMeta)
        back = Alive(
            incarnation=2,
            node=b"n2",
            address=two.address,
            meta=encode_meta(digest),
            versions=Versions(protocol_min=1, protocol_max=5, protocol=2),
        )
        dead = Dead(incarnation=1, node=b"n2", sender=b"n3")
        parts = [encode(dead), encode(back)]
        packet = pack(parts, FRAMING, checksum=False, nonce=os.urandom)
        self.network.send(packet, ("10.0.0.3", PORT), (one.host, PORT))
        before = one.service.view().traffic.streams_out
        self.network.advance(1.0)
        self.assertEqual(one.service.view().traffic.streams_out, before + 1)
        self.assertTrue(self.all_hold(one, two))

    def test_quiet(self) -> None:
        """Once all hold all, nothing is sent any more."""
        nodes = [self.enter(number) for number in (1, 2, 3)]
        for node in nodes[1:]:
            node.service.join([nodes[0].address])
        self.met(*nodes)
        self.network.advance(5.0)
        before = [node.service.view().traffic.streams_out for node in nodes]
        self.network.advance(60.0)
        after = [node.service.view().traffic.streams_out for node in nodes]
        self.assertEqual(before, after)


class ChangeTests(ReportRingTestCase):
    """Changes of a node's state."""

    def setUp(self) -> None:
        """Two nodes that hold each other's."""
        super().setUp()
        self.one, self.two = self.enter(1), self.enter(2)
        self.two.service.join([self.one.address])
        self.eventually(lambda: self.all_hold(self.one, self.two))
        self.network.advance(2.0)

    def test_at_once(self) -> None:
        """All nodes get a change at once, without a new incarnation."""
        before = self.one.member("n2")
        self.say(self.two, DataKind.HOLDS)
        self.network.advance(0.1)
        self.assertEqual(self.kinds(self.one), {"n2": DataKind.HOLDS})
        self.network.advance(2.0)
        self.assertEqual(self.one.member("n2"), before)

    def test_out_of_reach(self) -> None:
        """A node that was unreachable gets the report within two retries."""
        self.network.cut([self.one.host], [self.two.host])
        self.say(self.two, DataKind.HOLDS)
        self.network.advance(0.5)
        self.network.heal()
        self.eventually(lambda: self.kinds(self.one) == {"n2": DataKind.HOLDS}, 3.0)

    def test_stopped_as_it_is_sent(self) -> None:
        """A node that stops then leaves nothing behind."""
        self.network.cut([self.one.host], [self.two.host])
        self.say(self.two, DataKind.HOLDS)
        self.network.advance(0.1)
        self.end(self.two)

    def test_stopped_before_a_retry(self) -> None:
        """A node that stops before a retry leaves nothing behind."""
        self.network.cut([self.one.host], [self.two.host])
        self.say(self.two, DataKind.HOLDS)
        self.network.advance(1.2)
        self.end(self.two)

    def test_stopped_as_it_is_packed(self) -> None:
        """A node also stops while its thread pool is busy."""
        self.two.pool.busy = True
        self.say(self.two, DataKind.HOLDS)
        self.network.advance(0.05)
        stopped = self.two.service.stopService()
        self.network.advance(1.0)
        self.assertNoResult(stopped)
        self.two.pool.work()
        self.eventually(lambda: bool(stopped.called), 10.0)
        self.successResultOf(stopped)
        self.assertEqual(self.two.leftovers(), [])

    def test_renamed(self) -> None:
        """A report under a new name is kept when the old name is forgotten."""
        said = peer_state(DataKind.HOLDS)
        self.two.service.announce(evolve(announcement("renamed", number=2), state=said))
        self.eventually(lambda: self.two.alive() == ["renamed"])
        self.two.service.join([self.one.address])
        self.eventually(lambda: "renamed" in self.one.alive())
        self.eventually(lambda: "n2" not in self.one.ranks())
        self.assertEqual(self.kinds(self.one), {"renamed": DataKind.HOLDS})


class OthersTests(ReportRingTestCase):
    """Nodes of other clusters get reports by push/pull only."""

    def test_other_cluster(self) -> None:
        """A node of another cluster is not sent changes, nor sends them."""
        one, two = self.enter(1), self.enter(2, cluster_name="green")
        two.service.join([one.address])
        self.eventually(lambda: len(one.alive()) == len(two.alive()) == 2)
        self.network.advance(1.0)
        self.say(one, DataKind.HOLDS)
        self.say(two, DataKind.HOLDS)
        self.network.advance(5.0)
        self.assertEqual(self.kinds(one), {"n2": DataKind.EMPTY})
        self.assertEqual(self.kinds(two), {"n1": DataKind.EMPTY})

    def test_with_originals(self) -> None:
        """Nodes of e2d also get reports in a ring with originals."""
        nodes = [
            self.enter(number, compat=GossipCompatibility.ORIGINAL) for number in (1, 2)
        ]
        nodes[1].service.join([nodes[0].address])
        self.eventually(lambda: self.all_hold(*nodes))
        self.say(nodes[0], DataKind.HOLDS)
        self.network.advance(0.1)
        self.assertEqual(self.kinds(nodes[1]), {"n1": DataKind.HOLDS})


class ForgedTests(ReportRingTestCase):
    """Reports from another address than their node's."""

    def setUp(self) -> None:
        """Two nodes."""
        super().setUp()
        self.one, self.two = self.enter(1), self.enter(2)
        self.two.service.join([self.one.address])
        self.eventually(lambda: self.all_hold(self.one, self.two))
        held = self.report(self.two, 1)
        assert held is not None
        self.forged = evolve(
            held, sequence=1 << 63, state=peer_state(DataKind.SWAPPING)
        )

    def payload(self, report: PeerReport) -> bytes:
        """To be sent."""
        return pack_report_message(ReportMessage(report=report, acknowledged=None))

    def stream(self, payload: bytes, host: str) -> None:
        """Send this to the second node by a stream."""
        endpoint = TCP4ClientEndpoint(self.network.reactor(host), self.two.host, PORT)
        connecting = endpoint.connect(Factory.forProtocol(Raw))
        self.network.advance(0.05)
        message = UserMessage(payload=payload)
        self.successResultOf(connecting).tcp.write(
            encode_stream(message, FRAMING, is_client=True, nonce=os.urandom)
        )
        self.network.advance(0.05)

    def test_by_packet(self) -> None:
        """A report in a packet is ignored: its source address proves nothing."""
        parts = [encode(UserMessage(payload=self.payload(self.forged)))]
        packet = pack(parts, FRAMING, checksum=False, nonce=os.urandom)
        self.network.send(packet, (self.one.host, PORT), (self.two.host, PORT))
        self.network.advance(0.05)
        self.assertEqual(self.kinds(self.two), {"n1": DataKind.EMPTY})
        self.assertEqual(self.two.said("invalid broadcast"), ["warn"])

    def test_from_its_address(self) -> None:
        """From its own address it would be believed: so the others prove something."""
        self.stream(self.payload(self.forged), self.one.host)
        self.assertEqual(self.kinds(self.two), {"n1": DataKind.SWAPPING})

    def test_from_elsewhere(self) -> None:
        """A report from another address makes this node ask the sender itself."""
        for _ in range(3):
            self.stream(self.payload(self.forged), "10.0.0.9")
        self.assertEqual(self.kinds(self.two), {"n1": DataKind.EMPTY})
        self.assertEqual(self.two.outcomes[-3:], [(self.one.address, None)] * 3)

    def test_not_confirmed(self) -> None:
        """Where it cannot be asked, that is complained of once, and counted."""
        self.network.unreachable.add(self.one.host)
        for _ in range(3):
            self.stream(self.payload(self.forged), "10.0.0.9")
        self.assertEqual(self.kinds(self.two), {"n1": DataKind.EMPTY})
        said = "on behalf of the node at 10.0.0.1:7980"
        self.assertEqual(self.two.said(said), ["warn"])
        traffic = self.two.service.view().traffic
        self.assertEqual(traffic.packets_dropped, {"source": 3})

    @slow
    def test_flood(self) -> None:
        """Many forged reports cause few requests, and delay real ones only briefly."""
        before = self.two.service.view().traffic.streams_out
        for _ in range(10 * MAX_REQUESTS):
            self.stream(self.payload(self.forged), "10.0.0.9")
        seconds = 10 * MAX_REQUESTS * 0.1
        asked = self.two.service.view().traffic.streams_out - before
        self.assertLessEqual(
            asked, MAX_REQUESTS * (1 + seconds // REQUEST_WINDOW_SECONDS)
        )
        self.assertGreaterEqual(asked, MAX_REQUESTS)
        self.network.translated[self.one.host] = "10.0.0.9"
        self.say(self.one, DataKind.HOLDS)
        self.eventually(
            lambda: self.kinds(self.two) == {"n1": DataKind.HOLDS},
            REQUEST_WINDOW_SECONDS,
        )

    def test_of_a_stranger(self) -> None:
        """Reports of unknown nodes, of other disks and of this node are ignored."""
        stranger = NodeID("ff" * 8)
        for forged, host in (
            (evolve(REPORT, name=evolve(self.forged).name + "x"), self.one.host),
            (evolve(self.forged, node_id=stranger), self.one.host),
            (evolve(self.forged, name=announcement("n2").name), self.two.host),
        ):
            self.stream(self.payload(forged), host)
        self.assertEqual(self.kinds(self.two), {"n1": DataKind.EMPTY})

    def test_malformed(self) -> None:
        """What cannot be read is complained of, once."""
        for _ in range(3):
            self.stream(self.payload(self.forged)[:-3], self.one.host)
        self.assertEqual(self.two.said("invalid state report"), ["warn"])
        self.assertEqual(self.kinds(self.two), {"n1": DataKind.EMPTY})
