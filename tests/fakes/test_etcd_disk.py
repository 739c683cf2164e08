"""Disks of fake etcds: what is left of a node when everything else is gone."""

from __future__ import annotations

from attrs import evolve

from twisted.internet.defer import Deferred
from zope.interface.verify import verifyObject

from e2d.interfaces import DataDirectoryError, IEtcdDataDirectory
from e2d.model import (
    BootstrapPhase,
    BootstrapProposal,
    BootstrapRecord,
    DataState,
    Empty,
    HoldsMember,
    InitialMember,
    Joining,
    LogPosition,
    Lost,
    Missing,
    NeverWritten,
    NodeName,
    Unreadable,
)
from tests.fakes.worlds import WorldCase, founder_id, founding, joining


class DiskTests(WorldCase):
    """The disk of a single founder, from its agreement on."""

    def setUp(self) -> None:
        """A directory with the record of a founding that is about to be started."""
        super().setUp()
        self.directory = self.world.directory("n1")
        node_id = self.done(self.directory.node_id())
        founder = InitialMember(
            node_id=node_id, name=NodeName("n1"), peer_url="http://n1:2380"
        )
        self.founding = BootstrapProposal(
            proposal_id="f1",
            cluster_name="blue",
            lineage="0011223344556677",
            generation=1,
            required_size=1,
            proposer=node_id,
            members=(founder,),
        )
        started = BootstrapRecord(proposal=self.founding, phase=BootstrapPhase.STARTED)
        self.done(self.directory.record_bootstrap(started))
        self.started = started

    def state(self) -> DataState:
        """The state of the directory for an e2d that has just started."""
        return self.done(self.world.directory("n1").examine(self.clock.seconds()))

    def last(self) -> LogPosition:
        """The end of the log in the only cluster."""
        (cluster,) = self.world.clusters.values()
        (node,) = cluster.nodes.values()
        return LogPosition(term=node.newness[0], index=node.newness[1])

    def live(self) -> HoldsMember:
        """Let etcd serve, and record its member."""
        self.start(founding("n1", "n1"))
        self.settle()
        holds = self.state()
        assert isinstance(holds, HoldsMember)
        self.done(self.directory.record_member(holds))
        return holds

    def test_interface(self) -> None:
        """It is a data directory."""
        self.assertTrue(verifyObject(IEtcdDataDirectory, self.directory))

    def test_born(self) -> None:
        """The state is NeverWritten until etcd writes."""
        self.assertEqual(self.state(), NeverWritten(start=self.founding))
        holds = self.live()
        self.assertEqual(holds.member_id, founder_id("n1"))
        self.assertEqual(holds.name, "n1")
        (member,) = holds.members
        self.assertEqual(member.client_urls, ("http://n1:2379",))

    def test_killed_before_it_wrote(self) -> None:
        """The state stays NeverWritten if etcd is killed right after its start."""
        self.start(founding("n1", "n1"))
        self.world.kill("n1")
        self.assertEqual(self.state(), NeverWritten(start=self.founding))

    def test_survives(self) -> None:
        """All records survive when all processes are killed."""
        self.done(self.directory.record_name(NodeName("n1")))
        holds = self.live()
        self.world.kill("n1")
        after = self.world.directory("n1")
        self.assertEqual(self.state(), evolve(holds, last_entry=self.last()))
        self.assertEqual(self.done(after.bootstrap_record()), self.started)
        self.assertEqual(self.done(after.node_name()), "n1")
        self.assertEqual(self.done(after.node_id()), self.founding.proposer)

    def test_joiner_is_never_written_until_it_hears(self) -> None:
        """A member that joins is NeverWritten until its log has an entry."""
        self.live()
        member_id = self.add_learner("n2", "n1")
        cluster_id = self.done(self.world.client("n1").status()).cluster_id
        start = joining("n2", "n1", "n2")
        seat = Joining(
            cluster_id=cluster_id, member_id=member_id, lineage=None, peers=start.peers
        )
        directory = self.world.directory("n2")
        self.done(directory.record_joining(seat))
        self.start(start)
        self.clock.advance(0.4)
        self.assertEqual(self.done(directory.examine(0.0)), NeverWritten(start=seat))
        self.clock.advance(0.1)
        holds = self.done(directory.examine(0.0))
        assert isinstance(holds, HoldsMember)
        self.assertEqual((holds.member_id, holds.name), (member_id, "n2"))
        self.assertEqual(holds.cluster_id, cluster_id)

    def test_deleted_under_etcd(self) -> None:
        """An etcd runs on without its files, and when it exits they are lost."""
        holds = self.live()
        self.world.lose_member("n1")
        self.assertFalse(self.done(self.directory.wal_is_in_place()))
        self.assertIsNotNone(self.world.put("n1"))
        self.world.kill("n1")
        lost = Lost(member_id=holds.member_id, cluster_id=holds.cluster_id)
        self.assertEqual(self.state(), lost)

    def test_another_disk(self) -> None:
        """With another disk only the records of the host are left."""
        holds = self.live()
        self.world.replace_disk("n1")
        found = self.state()
        assert isinstance(found, Missing)
        self.assertEqual(found.member_id, holds.member_id)
        self.assertEqual(found.since, self.clock.seconds())
        node_id = self.done(self.directory.node_id())
        self.assertNotEqual(node_id, self.founding.proposer)

    def test_missing_since(self) -> None:
        """The time since when a disk is missing starts anew after it was back."""
        holds = self.live()
        self.world.unmount("n1")
        first = self.done(self.directory.examine(1.0))
        later = self.done(self.directory.examine(9.0))
        assert isinstance(later, Missing)
        self.assertEqual(first, later)
        self.assertEqual(later.since, 1.0)
        self.world.mount("n1")
        back = self.done(self.directory.examine(10.0))
        self.assertEqual(back, evolve(holds, last_entry=self.last()))

    def test_another_machine(self) -> None:
        """A new machine with an old name has no records."""
        self.live()
        self.world.replace_machine("n1")
        self.assertEqual(self.state(), Empty())

    def test_exchanged(self) -> None:
        """A disk that is moved to another machine keeps its node id and its member."""
        holds = self.live()
        self.world.exchange_disks("n1", "n2")
        there = self.world.directory("n2")
        self.assertEqual(self.done(there.node_id()), self.founding.proposer)
        found = self.done(there.examine(0.0))
        self.assertEqual(found, evolve(holds, last_entry=self.last()))

    def test_set_aside(self) -> None:
        """Data that was set aside is not used, but still exists."""
        self.live()
        write = self.world.put("n1")
        assert write is not None
        self.world.kill("n1")
        self.done(self.directory.set_aside("superseded"))
        self.assertIsInstance(self.state(), Lost)
        self.assertEqual(self.world.holders(write), ["n1"])

    def test_abandoned(self) -> None:
        """A founding that never had quorum is withdrawn, and the disk is Empty."""
        self.done(self.directory.abandon_bootstrap())
        self.assertEqual(self.state(), Empty())
        withdrawn = BootstrapRecord(withdrawn=("f1",))
        self.assertEqual(self.done(self.directory.bootstrap_record()), withdrawn)

    def test_no(self) -> None:
        """A full disk can't be written, and a broken one can't be read either."""
        self.world.fill("n1")
        refused = self.refuses(NodeName("n1"))
        self.assertIn("no space left on device", refused)
        self.assertEqual(self.state(), NeverWritten(start=self.founding))
        self.world.break_disk("n1")
        self.assertIsInstance(self.state(), Unreadable)
        self.assertIn("input/output error", self.refuses(NodeName("n1")))

    def refuses(self, name: NodeName) -> str:
        """Why a name can't be recorded."""
        recording = Deferred.fromCoroutine(self.directory.record_name(name))
        failure = self.failureResultOf(recording, DataDirectoryError)
        return str(failure.value)
