"""Tests of `e2d.gossip.local_node`."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.config.sections.gossip import GossipCompatibility
from e2d.gossip.codec.errors import MetadataTooLong
from e2d.gossip.local_node import LocalNode
from e2d.gossip.payloads import Payloads
from e2d.model import NodeStatus, PeerReport, mark_cluster
from simulation.contracts.membership import announcement, peer_state
from tests.gossip.rings import ring_settings

SAID = announcement("n1", NodeStatus.RUNNING)


class LocalNodeTests(SynchronousTestCase):
    """`LocalNode` combines settings and an announcement."""

    def setUp(self) -> None:
        """A node that runs."""
        self.payloads = Payloads(None)
        self.local_node = LocalNode(ring_settings("10.0.0.1"), SAID)

    def test_digest(self) -> None:
        """The metadata contains all of both."""
        digest = self.local_node.meta
        self.assertEqual((digest.name, digest.status), ("n1", NodeStatus.RUNNING))
        self.assertEqual(digest.client_url, "http://10.0.0.1:2379")
        self.assertEqual(digest.peer_url, "http://10.0.0.1:2380")
        self.assertEqual(digest.cluster, mark_cluster("e2d", None))

    def test_metadata(self) -> None:
        """Others read what was written."""
        metadata = self.local_node.metadata(self.payloads)
        self.assertEqual(self.payloads.read_metadata(metadata), self.local_node.meta)

    def test_state(self) -> None:
        """
        The user state of a push/pull has the node's identity, incarnation and sequence.
        """
        state = self.local_node.push_pull_state(
            self.payloads, self.local_node.report(7, 3)
        )
        self.assertEqual(
            self.payloads.read_state(state),
            PeerReport(
                node_id=SAID.node_id,
                name=SAID.name,
                incarnation=7,
                sequence=3,
                cluster_name="e2d",
            ),
        )

    def test_peer_state(self) -> None:
        """The peer state is in the report, and does not change the metadata."""
        said = evolve(SAID, state=peer_state())
        local_node = LocalNode(ring_settings("10.0.0.1"), said)
        self.assertEqual(local_node.report(7, 3).state, peer_state())
        self.assertEqual(
            local_node.metadata(self.payloads), self.local_node.metadata(self.payloads)
        )

    def test_state_for_originals(self) -> None:
        """In a ring with originals, both kinds of nodes can read it."""
        payloads = Payloads(GossipCompatibility.ORIGINAL)
        told = self.local_node.report(7, 3)
        report = payloads.read_state(self.local_node.push_pull_state(payloads, told))
        assert isinstance(report, PeerReport)
        self.assertEqual((report.incarnation, report.sequence), (7, 3))

    def test_check(self) -> None:
        """What fits now and would not later is refused before the start."""
        self.local_node.check_metadata_size(self.payloads)
        name = "n" * 425
        local_node = LocalNode(
            ring_settings("10.0.0.1"), evolve(announcement(name), etcd_version=None)
        )
        local_node.metadata(self.payloads)
        self.assertRaises(
            MetadataTooLong, local_node.check_metadata_size, self.payloads
        )
