"""A ring with `gossip.compat`: the status broadcasts of its nodes."""

from __future__ import annotations

import os

from e2d.config.sections.gossip import GossipCompatibility
from e2d.gossip.original.messages import OriginalStatus, StatusMessage
from e2d.model import NodeStatus
from e2d.swim.messages import UserMessage
from e2d.swim.packets import pack
from e2d.swim.wire import encode
from simulation.contracts.membership import announcement
from simulation.swim.network import Quality
from tests.gossip.peers import FRAMING, Listening
from tests.gossip.rings import PORT, Node, RingTestCase

COMPAT = GossipCompatibility.ORIGINAL


class StatusBroadcastTests(RingTestCase):
    """Statuses are broadcast, and lost broadcasts are repeated."""

    def setUp(self) -> None:
        """Two nodes; what reaches the second is read along."""
        super().setUp()
        self.one, self.two = self.ring(2, compat=COMPAT)
        self.network.advance(5.0)
        self.heard: list[StatusMessage] = []
        ports, address = self.network.datagram_ports, (self.two.host, PORT)
        ports[address] = Listening(ports[address], self.heard)

    def run_etcd(self, node: Node) -> None:
        """The first node runs etcd from now on."""
        node.service.announce(announcement("n1", NodeStatus.RUNNING, 1))

    def test_broadcast(self) -> None:
        """A change of status is broadcast for originals."""
        self.run_etcd(self.one)
        self.network.advance(2.0)
        said = {(message.name, message.status) for message in self.heard}
        self.assertEqual(said, {("n1", OriginalStatus.RUNNING)})

    def test_repeated(self) -> None:
        """If all packets with a broadcast were lost, the next round repeats it."""
        self.network.quality = Quality(loss=1.0)
        self.run_etcd(self.one)
        self.network.advance(0.2)
        self.eventually(lambda: self.one.service.view().queue_length == 0, 30.0)
        self.network.quality = Quality()
        self.network.advance(2.0)
        self.assertEqual(self.heard, [])
        self.one.service.rebroadcast_status()
        self.eventually(lambda: bool(self.heard), 2.0)
        self.assertIs(self.heard[0].status, OriginalStatus.RUNNING)

    def test_nothing_new(self) -> None:
        """Repeating a status replaces the waiting broadcast."""
        for _ in range(10):
            self.one.service.rebroadcast_status()
        self.assertLessEqual(self.one.service.view().queue_length, 1)

    def test_malformed(self) -> None:
        """A broadcast that cannot be read is complained of once."""
        message = encode(UserMessage(payload=b"\x07nonsense"))
        packet = pack([message], FRAMING, checksum=False, nonce=os.urandom)
        for _ in range(3):
            self.network.send(packet, ("10.0.0.9", 5), (self.one.host, PORT))
        self.network.advance(0.05)
        self.assertEqual(self.one.said("invalid broadcast"), ["warn"])
