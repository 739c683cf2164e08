"""Tests of `e2d.gossip.session` in a ring: messages, keys, names and leaving."""

from __future__ import annotations

import os
from errno import ENETUNREACH

from twisted.internet.defer import Deferred
from twisted.internet.endpoints import TCP4ClientEndpoint
from twisted.internet.protocol import Factory

from e2d.gossip.codec.direct_messages import (
    message_fingerprint,
    pack_direct_message,
    pack_sent_query,
)
from e2d.interfaces import MessageUndelivered
from e2d.model import GossipState, NodeName, NodeStatus
from e2d.swim.encryption import Keyring
from e2d.swim.messages import Ack, UserMessage
from e2d.swim.packets import Framing, pack
from e2d.swim.streams import encode_stream
from e2d.swim.wire import encode
from simulation.contracts.membership import announcement
from tests.gossip.rings import PORT, Node, RingTestCase
from tests.gossip.streams import Raw

OLD, NEW = bytes(range(32)), bytes(range(1, 33))
FRAMING = Framing(label=b"e2d")


class DirectMessageTests(RingTestCase):
    """Direct messages and their senders."""

    def setUp(self) -> None:
        """Two nodes."""
        super().setUp()
        self.one, self.two = self.ring(2)
        self.received: list[tuple[NodeName | None, bytes]] = []
        self.two.service.subscribe_to_messages(
            lambda sender, content: self.received.append((sender, content))
        )

    def stream(self, payload: bytes, host: str = "10.0.0.1") -> Raw:
        """Send this to the second node by a stream."""
        reactor = self.network.reactor(host)
        endpoint = TCP4ClientEndpoint(reactor, self.two.host, PORT)
        connecting = endpoint.connect(Factory.forProtocol(Raw))
        self.network.advance(0.05)
        message = UserMessage(payload=payload)
        raw: Raw = self.successResultOf(connecting)
        raw.tcp.write(encode_stream(message, FRAMING, is_client=True, nonce=os.urandom))
        self.network.advance(0.05)
        return raw

    def test_message(self) -> None:
        """A message arrives with its sender."""
        self.result_of(self.one.service.send_message(NodeName("n2"), b"hello"))
        self.network.advance(0.05)
        self.assertEqual(self.received, [("n1", b"hello")])

    def test_claimed_sender(self) -> None:
        """A message from another address than its sender's arrives without a sender."""
        self.stream(pack_direct_message(NodeName("n1"), b"forged"), host="10.0.0.9")
        self.assertEqual(self.received, [(None, b"forged")])
        said = "on behalf of the node at 10.0.0.1:7980"
        self.assertEqual(self.two.said(said), ["warn"])

    def test_translated(self) -> None:
        """A sender behind a router is asked whether it sent that, and named."""
        self.network.translated[self.one.host] = "10.0.0.9"
        self.result_of(self.one.service.send_message(NodeName("n2"), b"hello"))
        self.network.advance(0.1)
        self.assertEqual(self.received, [("n1", b"hello")])
        self.assertEqual(self.two.said("on behalf of"), [])

    def test_translated_forged(self) -> None:
        """While a sender is being asked, a forged message still has no sender."""
        self.result_of(self.one.service.send_message(NodeName("n2"), b"hello"))
        self.stream(pack_direct_message(NodeName("n1"), b"forged"), host="10.0.0.9")
        self.assertEqual(self.received, [("n1", b"hello"), (None, b"forged")])

    def test_question(self) -> None:
        """A node confirms only messages that it sent, and only to their receiver."""
        self.result_of(self.two.service.send_message(NodeName("n1"), b"hello"))
        answers = []
        for content, to in ((b"hello", "n1"), (b"hello", "n3"), (b"other", "n1")):
            payload = pack_direct_message(NodeName("n2"), content)
            question = pack_sent_query(message_fingerprint(payload, NodeName(to)))
            answers.append(self.stream(question, host="10.0.0.9").heard())
        self.assertEqual(answers, [Ack(sequence=0), None, None])

    def test_malformed_question(self) -> None:
        """An invalid query causes one warning."""
        for _ in range(3):
            self.stream(pack_sent_query(b"x"))
        self.assertEqual(self.two.said("invalid query"), ["warn"])

    def test_unknown_sender(self) -> None:
        """A message in the name of an unknown node arrives without a sender."""
        self.stream(pack_direct_message(NodeName("n7"), b"forged"))
        self.assertEqual(self.received, [(None, b"forged")])

    def test_by_packet(self) -> None:
        """A message in a packet is ignored: its source address proves nothing."""
        parts = [
            encode(UserMessage(payload=pack_direct_message(NodeName("n1"), b"forged")))
        ]
        packet = pack(parts, FRAMING, checksum=False, nonce=os.urandom)
        self.network.send(packet, ("10.0.0.1", PORT), (self.two.host, PORT))
        self.network.advance(0.05)
        self.assertEqual(self.received, [])
        self.assertEqual(self.two.said("invalid broadcast"), ["warn"])

    def test_malformed(self) -> None:
        """An invalid message causes one warning, and is not delivered."""
        for _ in range(3):
            self.stream(pack_direct_message(NodeName("n1"), b"x")[:-2])
        self.assertEqual(self.received, [])
        self.assertEqual(self.two.said("invalid direct message"), ["warn"])

    def test_oversized(self) -> None:
        """A message that is too long causes one warning, and is not delivered."""
        content = pack_direct_message(NodeName("n1"), b"x")
        self.stream(content + bytes(300 * 1024))
        self.assertEqual(self.received, [])
        self.assertEqual(self.two.said("invalid direct message"), ["warn"])

    def test_reader_raises(self) -> None:
        """A reader that raises hides nothing from the others, nor the error."""
        self.two.service.subscribe_to_messages(lambda _sender, _message: 1 // 0)
        more: list[bytes] = []
        self.two.service.subscribe_to_messages(
            lambda _sender, content: more.append(content)
        )
        self.stream(pack_direct_message(NodeName("n1"), b"x"))
        self.assertEqual((len(self.received), more), (1, [b"x"]))
        self.assertEqual(self.two.said("Handling a change"), ["critical"])

    def test_cut_off(self) -> None:
        """Sending to an unreachable node fails within a second."""
        self.network.cut([self.one.host], [self.two.host])
        sending = Deferred.fromCoroutine(
            self.one.service.send_message(NodeName("n2"), b"hello")
        )
        self.network.advance(1.0)
        error = self.failureResultOf(sending, MessageUndelivered).value
        self.assertIn("cannot be reached", error.reason)

    def test_stopped(self) -> None:
        """A message that is being sent when this node stops is undelivered."""
        self.network.cut([self.one.host], [self.two.host])
        sending = Deferred.fromCoroutine(
            self.one.service.send_message(NodeName("n2"), b"hello")
        )
        self.end(self.one)
        self.failureResultOf(sending, MessageUndelivered)


class NoRouteTests(RingTestCase):
    """A node that cannot send to any other."""

    def test_no_route(self) -> None:
        """It notices that it is cut off, and is back when it can."""
        one, two, three = self.ring(3)
        error = OSError(ENETUNREACH, "Network is unreachable")
        (port,) = one.reactor.datagram_ports
        port.write_error = one.reactor.connect_error = error
        self.network.unreachable.add(one.host)  # it cannot answer a connection either
        gone = {"n2": GossipState.DEAD, "n3": GossipState.DEAD}
        self.eventually(lambda: gone.items() <= one.ranks().items(), 60.0)
        port.write_error = one.reactor.connect_error = None
        self.network.unreachable.clear()
        one.service.join([two.address, three.address])
        self.eventually(lambda: one.alive() == three.alive() == ["n1", "n2", "n3"])


class AnnouncementTests(RingTestCase):
    """What a node announces."""

    def incarnation(self, node: Node, name: str) -> int:
        """The incarnation of a node, as another one sees it."""
        member = node.member(name)
        assert member is not None
        return member.incarnation

    def test_same_again(self) -> None:
        """Announcing the same again does not raise the incarnation."""
        one, two = self.ring(2)
        before = self.incarnation(two, "n2")
        two.service.announce(announcement("n2", number=2))
        self.network.advance(1.0)
        self.assertEqual(self.incarnation(one, "n2"), before)

    def test_too_long(self) -> None:
        """Metadata that is too long is a problem until the next announcement."""
        node = self.start(1)
        node.service.announce(announcement("n" * 500))
        self.eventually(lambda: node.service.view().problem is not None)
        self.assertIsNone(node.service.view().members)
        node.service.announce(announcement("n1", number=1))
        self.assertIsNone(node.service.view().problem)
        self.assertEqual(node.alive(), ["n1"])

    def test_announced_as_it_leaves(self) -> None:
        """A listener that announces while a node changes its name is not lost."""
        node = self.start(1)
        names = iter(["third", "fourth"])

        def again() -> None:
            name = next(names, None)
            if name is not None:
                node.service.announce(announcement(name, number=1))

        node.service.subscribe(again)
        node.service.announce(announcement("second", number=1))
        self.network.advance(1.0)
        self.assertEqual(node.alive(), ["fourth"])
        self.assertEqual(node.said("could not leave"), [])

    def test_listener_raises(self) -> None:
        """A listener that raises neither breaks the ring nor hides the error."""
        one = self.start(1)
        heard: list[int] = []
        one.service.subscribe(lambda: 1 // 0)
        one.service.subscribe(lambda: heard.append(1))
        two = self.start(2)
        two.service.join([one.address])
        self.eventually(lambda: one.alive() == ["n1", "n2"])
        self.assertTrue(heard)
        self.assertIn("critical", one.said("Handling a change"))
        two.service.announce(announcement("n2", NodeStatus.RUNNING, 2))
        self.eventually(lambda: self.incarnation(one, "n2") > 1)

    def test_first_claim(self) -> None:
        """The first that others hear of a node is complete."""
        one = self.start(1)
        seen: list[object] = []

        def look() -> None:
            member = one.member("n2")
            if member is not None:
                seen.append(member.meta)

        one.service.subscribe(look)
        two = self.start(2)
        two.service.join([one.address])
        self.eventually(lambda: bool(seen))
        (member,) = [m for m in two.service.view().members or () if m.name == "n2"]
        self.assertIsNotNone(member.meta)
        self.assertEqual(seen[0], member.meta)

    def test_new_address(self) -> None:
        """A dead node's name is accepted from a new address after a while."""
        one, two = self.ring(2)
        self.lose(two)
        self.eventually(lambda: one.ranks().get("n2") is GossipState.DEAD, 30.0)
        moved = self.make(3)
        moved.service.startService()
        moved.service.announce(announcement("n2", number=2))

        def accepted() -> bool:
            moved.service.join([one.address])
            member = one.member("n2")
            return member is not None and member.address.host == moved.host

        seconds = self.eventually(accepted, 30.0)
        self.assertLess(seconds, self.timings.dead_node_reclaim_time + 1.0)
        self.assertIs(one.ranks()["n2"], GossipState.ALIVE)


class KeyTests(RingTestCase):
    """An encrypted ring, whose keys change while it runs."""

    def sealed(self, count: int, *keys: bytes) -> list[Node]:
        """Nodes with these keys."""
        nodes = [self.make(1 + number) for number in range(count)]
        for number, node in enumerate(nodes, 1):
            node.keyring = Keyring(keys)
            node.service.startService()
            node.service.announce(announcement(f"n{number}", number=number))
            node.service.join([nodes[0].address])
        return nodes

    def test_another_key(self) -> None:
        """A node with another key cannot join, and both logs say why."""
        one, two = self.sealed(2, OLD)
        self.end(two)
        two.keyring = Keyring((NEW,))
        two.service.startService()
        two.service.join([one.address])
        self.network.advance(2.0)
        self.assertEqual(two.alive(), ["n2"])
        self.assertEqual(one.said("Gossip with 10.0.0.2")[:1], ["warn"])

    def test_new_key(self) -> None:
        """Both keys are accepted during a change, so that no node is lost."""
        nodes = self.sealed(2, OLD)
        one, two = nodes
        self.eventually(lambda: all(len(node.alive()) == 2 for node in nodes))
        for keys in ((OLD, NEW), (NEW, OLD), (NEW,)):
            for node in nodes:
                node.service.use_keyring(Keyring(keys))
                self.network.advance(5.0)
                self.assertEqual([one.alive(), two.alive()], [["n1", "n2"]] * 2)
        self.assertEqual([one.said("Gossip with"), two.said("Gossip with")], [[], []])
