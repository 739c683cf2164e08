"""Tests of `e2d.loop.observe`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime

from attrs import define, evolve, field

from twisted.internet.defer import Deferred
from twisted.logger import capturedLogs, formatEvent

from e2d.cluster.backups.behind import own_end
from e2d.cluster.conditions import NoQuorum, RemovalEvidence
from e2d.cluster.observation import Observation
from e2d.cluster.policy import Policy
from e2d.cluster.steps import RemovalReason
from e2d.interfaces import DataDirectoryError, EtcdUnavailable, IEtcdClient
from e2d.loop.etcd_queries import EtcdQueries
from e2d.loop.observe import Observer
from e2d.model import (
    Absent,
    BootstrapPhase,
    BootstrapRecord,
    ChildState,
    ClusterID,
    EtcdStart,
    HoldsMember,
    InitialState,
    LogPosition,
    MemberID,
    MemberRef,
    NodeID,
    NodeName,
    NodeStatus,
    Pause,
    ProblemKind,
    RestoreClaim,
    Serving,
    Starting,
    Stopping,
    StoreAnswer,
    StoreState,
    Unreadable,
)
from e2d.model.etcd import DataEnd
from simulation.contracts.membership import announcement, peer_state
from simulation.etcd.data_directory import (
    FakeDataDirectory,
    FakeDisk,
    FakeMount,
)
from simulation.etcd.peers import WorldPeers
from simulation.membership import MEMORY_SECONDS, SUSPICION_SECONDS, MemoryRing
from tests.loop.members import MembersCase
from tests.loop.one_node import FOUNDING, FRESH, START, NodeCase

BROKEN = "/d: Input/output error; see dmesg"
STARTED = BootstrapRecord(proposal=FOUNDING, phase=BootstrapPhase.STARTED)
NO_QUORUM = NoQuorum()


class DiskTests(NodeCase):
    """What is on the disk."""

    def setUp(self) -> None:
        """A disk that a founder was started on."""
        super().setUp()
        self.one = self.node()
        self.disk = self.one.disk
        self.disk.agreement = STARTED

    def look(self) -> Observation:
        """Once."""
        observing = Deferred.fromCoroutine(self.one.observer.observe(None))
        return self.successResultOf(observing)

    def test_records(self) -> None:
        """What is kept beside the data."""
        seen = self.look()
        self.assertEqual(
            (seen.bootstrap_record, seen.lineage, seen.node_id),
            (STARTED, FOUNDING.lineage, self.disk.node_id),
        )
        self.assertEqual(self.one.observer.node_id(), self.disk.node_id)

    def test_early_claims(self) -> None:
        """The claims of a look that still runs are seen, and are no answer yet."""
        claims = (RestoreClaim(lineage=FOUNDING.lineage, generation=2, proposal=None),)
        answer = StoreAnswer(StoreState.UNCLEAR, claims=claims, is_partial=True)
        observer = evolve(self.one.observer, store=lambda _max_age: answer)
        seen = self.successResultOf(observer.observe(None))
        self.assertEqual((seen.store, seen.early_claims), (None, claims))

    def test_unreadable(self) -> None:
        """What cannot be read is not known: not "nothing"."""
        self.disk.failing = BROKEN
        seen = self.look()
        self.assertEqual(seen.data, Unreadable(reason=BROKEN))
        self.assertEqual(
            (seen.bootstrap_record, seen.lineage, seen.node_id), (None, None, None)
        )

    def test_unreadable_pause(self) -> None:
        """A record that may say "hands off" says so, for as long as it lasts."""
        self.disk.failing = BROKEN
        pause = self.look().pause
        assert pause is not None
        self.assertEqual(pause.until_at, datetime.max.replace(tzinfo=UTC))
        self.assertEqual(pause.reason, BROKEN)

    def test_pause(self) -> None:
        """As it is on disk, over or not."""
        pause = Pause(until_at=START, by="uid 0")
        self.disk.pause = pause
        self.assertEqual(self.look().pause, pause)

    def test_missing(self) -> None:
        """A disk that is away is not asked for its id, which would make one."""
        self.disk.agreement = BootstrapRecord()
        self.one.mount.breadcrumb = self.one.holds
        self.assertIsNone(self.look().node_id)

    def test_vanished(self) -> None:
        """Etcd that runs beside its data tells of another disk than the one there."""
        self.disk.write(self.one.holds)
        self.one.server.left_behind = Serving(pid=7, since=0.0)
        self.successResultOf(Deferred.fromCoroutine(self.one.server.adopt()))
        self.assertEqual(self.look().bootstrap_record, STARTED)
        self.disk.lose_member()
        seen = self.look()
        self.assertFalse(seen.data_in_place)
        self.assertEqual((seen.bootstrap_record, seen.node_id), (None, None))

    def test_not_read_under_etcd(self) -> None:
        """Data that is in use is not looked into."""
        self.disk.write(self.one.holds)
        start = EtcdStart(name=FRESH, peers=(), token="", state=InitialState.EXISTING)
        self.successResultOf(Deferred.fromCoroutine(self.one.server.start(start)))
        self.assertIsNone(self.look().data)

    def test_nonce(self) -> None:
        """An id that nobody has used, at hand for whoever proposes."""
        self.assertEqual(self.look().fresh_id, "ab" * 16)

    def test_recorded(self) -> None:
        """Only what was recorded of the member that answers counts."""
        self.disk.write(self.one.holds)
        self.one.server.left_behind = Serving(pid=7, since=0.0)
        self.successResultOf(Deferred.fromCoroutine(self.one.server.adopt()))
        for recorded, told in (
            (None, False),
            (MemberID(1), False),
            (self.one.etcd.member_id, True),
        ):
            observing = Deferred.fromCoroutine(self.one.observer.observe(recorded))
            self.assertIs(self.successResultOf(observing).member_on_record, told)


class NameTests(NodeCase):
    """What this node's member is called."""

    def name(
        self,
        override: str | None = None,
        *,
        recorded: NodeName | None = None,
        data: HoldsMember | None = None,
    ) -> str:
        """The name, with these things on disk."""
        self.one = self.node(override=override)
        self.one.disk.name = recorded
        if data is not None:
            self.one.disk.write(data)
        return self.look()

    def look(self) -> str:
        """The name as it is now."""
        observing = Deferred.fromCoroutine(self.one.observer.observe(None))
        return self.successResultOf(observing).local_name

    def test_fresh(self) -> None:
        """One that never had a name gets a new one."""
        self.assertEqual(self.name(), FRESH)

    def test_recorded(self) -> None:
        """The one that it had."""
        self.assertEqual(self.name(recorded=NodeName("kept")), "kept")

    def test_of_the_data(self) -> None:
        """Etcd's own record is right where they differ."""
        data = HoldsMember(
            member_id=MemberID(1), cluster_id=None, name=NodeName("etcd's")
        )
        self.assertEqual(self.name(recorded=NodeName("kept"), data=data), "etcd's")

    def test_override(self) -> None:
        """A person's word is."""
        self.assertEqual(self.name("mine", recorded=NodeName("kept")), "mine")

    def test_stays(self) -> None:
        """What was told once is told again, though its record is lost meanwhile."""
        self.assertEqual(self.name(recorded=NodeName("kept")), "kept")
        self.one.disk.name = None
        self.assertEqual(self.look(), "kept")
        self.one.disk.failing = BROKEN
        self.assertEqual(self.look(), "kept")


@define(eq=False)
class ForgetfulPeers(WorldPeers):
    """
    Peers that do not always tell what they have received.

    :ivar asked: how often they were asked for it.
    :ivar met: the first client URL of each that a client was made of.
    """

    silent: bool = field(default=False, init=False)
    asked: int = field(default=0, init=False)
    met: set[str] = field(factory=set, init=False)

    def client(self, client_urls: Sequence[str]) -> IEtcdClient | None:
        """As it is."""
        self.met.add(client_urls[0])
        return super().client(client_urls)

    async def received_bytes(
        self, client_urls: Sequence[str]
    ) -> Mapping[MemberID, int]:
        """Unless they are silent."""
        self.asked += 1
        if self.silent:
            raise EtcdUnavailable("somewhere", "connection lost")
        return await super().received_bytes(client_urls)


class LookingCase(MembersCase):
    """A node that looks at three members, and hears nothing of their nodes."""

    kind_of_directory = FakeDataDirectory

    def setUp(self) -> None:
        """It is the leader's."""
        super().setUp()
        self.second, self.third = map(self.member, self.followers)
        self.ring = MemoryRing(self.clock)
        self.membership = self.ring.make_node()
        self.membership.announce(announcement("here", number=9))
        self.observer = self.observer_of(self.leader)

    def observer_of(self, name: str) -> Observer:
        """The one of a node."""
        self.peers = ForgetfulPeers(self.world, self.world.machines[name])
        client = self.world.client(name)
        self.disk = FakeDisk(NodeID("0123456789abcdef"))
        (cluster_id,) = self.world.clusters
        member_id = self.member(name)
        self.disk.write(
            HoldsMember(member_id=member_id, cluster_id=cluster_id, name=NodeName(name))
        )
        return Observer(
            clock=self.clock,
            wall_clock=lambda: START,
            policy=Policy(
                required_size=3,
                peer_url=f"http://{name}:2380",
            ),
            server=self.servers[name],
            directory=self.kind_of_directory(FakeMount(self.disk)),
            queries=EtcdQueries(clock=self.clock, client=client, peers=self.peers),
            override=NodeName(name),
            fresh_name=FRESH,
            nonce=lambda size: b"\xab" * size,
            ring=self.membership,
        )

    def look(self, after: float = 0.0) -> Observation:
        """So many seconds later, for as long as it takes."""
        self.clock.advance(after)
        observing = Deferred.fromCoroutine(self.observer.observe(None))
        for _ in range(20):
            if observing.called:
                break
            self.clock.advance(0.5)
        return self.successResultOf(observing)


class TrafficTests(LookingCase):
    """Who takes part, by what the leader receives."""

    def test_linked(self) -> None:
        """Since it was first read, once it was read twice."""
        first = self.look()
        self.assertEqual((first.silent_since, first.linked_since), (None, {}))
        for _ in range(3):
            seen = self.look(after=1.0)
        self.assertEqual(seen.silent_since, {})
        self.assertEqual(
            seen.linked_since, {self.second: first.now, self.third: first.now}
        )

    def test_silent(self) -> None:
        """Since the last count that was another one."""
        self.look()
        heard = self.look(after=1.0)
        self.world.kill(self.followers[0])
        self.look(after=1.0)
        self.look(after=1.0)
        seen = self.look(after=1.0)
        assert seen.silent_since is not None
        self.assertEqual(set(seen.silent_since), {self.second})
        self.assertLessEqual(heard.now, seen.silent_since[self.second])
        self.assertEqual(set(seen.linked_since), {self.third})

    def test_gap(self) -> None:
        """What was not told for once begins anew: nobody is silent or linked."""
        self.look()
        self.look(after=1.0)
        self.peers.silent = True
        seen = self.look(after=1.0)
        self.assertEqual((seen.silent_since, seen.linked_since), (None, {}))
        self.peers.silent = False
        again = self.look(after=1.0)
        self.assertEqual((again.silent_since, again.linked_since), (None, {}))
        seen = self.look(after=1.0)
        self.assertEqual(set(seen.linked_since.values()), {again.now})

    def test_who_does_not_act(self) -> None:
        """A node that changes nothing does not ask for it."""
        (cluster_id,) = self.world.clusters
        said = announcement(self.leader, NodeStatus.RUNNING, number=1)
        self.ring.make_node().announce(
            evolve(
                said,
                data=MemberRef(
                    cluster_id=cluster_id, member_id=self.member(self.leader)
                ),
            )
        )
        self.observer = self.observer_of(self.followers[0])
        self.look()
        seen = self.look(after=1.0)
        self.assertEqual((seen.silent_since, seen.linked_since), (None, {}))
        self.assertEqual(self.peers.asked, 0)


class EvidenceTests(LookingCase):
    """Since when something holds."""

    def test_no_quorum(self) -> None:
        """From the first look that did not find one, without a gap."""
        self.assertNotIn(NO_QUORUM, self.look().since)
        self.world.split([self.leader], self.followers)
        self.clock.pump([0.5] * 4)
        first = self.look()
        self.assertIsNone(first.members)
        self.assertEqual(first.since[NO_QUORUM], first.now)
        later = self.look(after=30.0)
        self.assertEqual(later.lasted(NO_QUORUM), later.now - first.now)

    def test_gap(self) -> None:
        """Once it did not hold it begins anew."""
        self.world.split([self.leader], self.followers)
        self.clock.pump([0.5] * 4)
        self.look()
        self.world.heal()
        self.clock.pump([0.5] * 12)
        self.assertNotIn(NO_QUORUM, self.look().since)
        self.world.split([self.leader], self.followers)
        self.clock.pump([0.5] * 4)
        again = self.look()
        self.assertEqual(again.lasted(NO_QUORUM), 0.0)

    def dead(self) -> bool:
        """Whether a member that was killed is held for dead."""
        self.world.kill(self.followers[0])
        self.look()
        self.look(after=1.0)
        seen = self.look(after=1.0)
        assert seen.silent_since is not None
        self.assertIn(self.second, seen.silent_since)
        return RemovalEvidence(RemovalReason.DEAD, self.second) in seen.since

    def test_dead(self) -> None:
        """Neither etcd hears it nor the ring, nor does it answer."""
        self.assertTrue(self.dead())

    def test_dead_to_one_eye(self) -> None:
        """Who does not gossip cannot tell whether its e2d is gone, too."""
        self.membership.hinder("gossip cannot listen: free the port")
        self.assertFalse(self.dead())

    def test_not_asked(self) -> None:
        """Etcd that does not serve is asked nothing."""
        self.world.kill(self.leader)
        seen = self.look()
        self.assertEqual((seen.status, seen.members, seen.keys), (None, None, None))
        self.assertIs(self.failed(self.leader).problem.kind, ProblemKind.KILLED)


class SwappedDirectory(FakeDataDirectory):
    """What lies there is not what etcd runs on."""

    async def wal_is_in_place(self) -> bool:
        """No."""
        return False


class UnlockableDirectory(FakeDataDirectory):
    """A directory on a failing disk."""

    async def wal_is_in_place(self) -> bool:
        """Fail."""
        raise DataDirectoryError(BROKEN)


class HeldTests(LookingCase):
    """Which data etcd runs on, where it was not started by this e2d."""

    def held(self) -> HoldsMember | None:
        """As it is seen."""
        self.disk.write(
            HoldsMember(member_id=MemberID(1), cluster_id=ClusterID(2), name=None)
        )
        return self.look().data_at_start

    def test_adopted(self) -> None:
        """Its log tells."""
        held = self.held()
        assert held is not None
        self.assertEqual(held.cluster_id, ClusterID(2))

    def test_failing_disk(self) -> None:
        """A failed check is logged once, and is no reason to stop etcd."""
        self.kind_of_directory = UnlockableDirectory
        self.observer = self.observer_of(self.leader)
        with capturedLogs() as events:
            self.look()
            self.assertTrue(self.look().data_in_place)
        self.assertEqual(" ".join(map(formatEvent, events)).count(BROKEN), 1)

    def test_another_disk(self) -> None:
        """Another log tells nothing of it."""
        self.kind_of_directory = SwappedDirectory
        self.observer = self.observer_of(self.leader)
        self.assertIsNone(self.held())


class DataEndTests(LookingCase):
    """Where the data ends that etcd was started on."""

    END = DataEnd(index=7, revision=5)

    def setUp(self) -> None:
        """The states of etcd are given by the test."""
        super().setUp()
        self.child: ChildState = Absent()
        self.patch(type(self.servers[self.leader]), "state", lambda _: self.child)
        self.boot(self.END)

    def boot(self, end: DataEnd) -> None:
        """Read stopped data that ends there, and start etcd."""
        data = HoldsMember(
            member_id=self.member(self.leader),
            cluster_id=ClusterID(2),
            name=None,
            last_entry=LogPosition(term=2, index=end.index),
            revision=end.revision,
        )
        self.disk.write(data)
        self.seen(Absent())
        self.seen(Starting(pid=7, since=0.0))

    def seen(self, child: ChildState) -> Observation:
        """What is observed in a state."""
        self.child = child
        return self.look()

    def test_stopped_before_serving(self) -> None:
        """It is known until etcd serves."""
        self.assertEqual(own_end(self.seen(Stopping(pid=7, since=0.0))), self.END)

    def test_served(self) -> None:
        """An etcd that has served may have gone far beyond it, also when it stops."""
        self.assertIsNone(own_end(self.seen(Serving(pid=7, since=0.0))))
        self.assertIsNone(own_end(self.seen(Stopping(pid=7, since=0.0))))

    def test_first_end(self) -> None:
        """The end of the data that first served is kept through a restart of etcd."""
        replaced = DataEnd(index=9, revision=8)
        self.boot(replaced)
        self.seen(Serving(pid=7, since=0.0))
        self.boot(DataEnd(index=20, revision=19))
        self.assertEqual(self.seen(Serving(pid=7, since=0.0)).first_end, replaced)


class LendersTests(LookingCase):
    """Who can let a learner in where etcd has users of its own."""

    def setUp(self) -> None:
        """This node's etcd runs on data of its cluster; another node has some, too."""
        super().setUp()
        (self.cluster_id,) = self.world.serving_clusters()
        member_id = self.member(self.leader)
        self.disk.write(
            HoldsMember(member_id=member_id, cluster_id=self.cluster_id, name=None)
        )
        self.other = self.ring.make_node()
        self.tell(self.cluster_id)

    def tell(self, cluster_id: ClusterID) -> None:
        """Let the other say whose data it has."""
        data = MemberRef(cluster_id=cluster_id, member_id=MemberID(0xC7))
        self.other.announce(evolve(announcement("there", number=7), data=data))

    def met(self) -> int:
        """
        How many are known that are no members, while etcd here tells of none, and
        after the first look.
        """
        self.world.split([self.leader], self.followers)
        self.clock.pump([0.5] * 4)
        self.look()
        self.look(after=1.0)
        return len(
            self.peers.met - {each.client_url for each in self.world.machines.values()}
        )

    def test_same_cluster(self) -> None:
        """It is known before etcd here says what it belongs to."""
        self.assertEqual(self.met(), 1)

    def test_another_cluster(self) -> None:
        """It never hears a password of ours."""
        self.tell(ClusterID(self.cluster_id + 1))
        self.assertEqual(self.met(), 0)

    def test_another_name_or_lineage(self) -> None:
        """A copy of this cluster keeps its id, and never hears a password of ours."""
        self.disk.agreement = STARTED
        data = MemberRef(cluster_id=self.cluster_id, member_id=MemberID(0xC7))
        said = announcement("there", number=7)
        self.other.announce(evolve(said, data=data, lineage="another"))
        self.assertEqual(self.met(), 0)

    def test_dead(self) -> None:
        """It would only be waited for."""
        self.ring.kill(self.other)
        self.clock.advance(SUSPICION_SECONDS)
        self.assertEqual(self.met(), 0)

    def test_listed(self) -> None:
        """Who has a list of the members needs nobody else."""
        self.look()
        self.look(after=1.0)
        self.assertEqual(len(self.peers.met), 2)

    def test_not_read(self) -> None:
        """What is on the disk here is not known."""
        self.disk.failing = BROKEN
        self.assertEqual(self.met(), 0)


class RememberingTests(LookingCase):
    """Whom the ring has forgotten."""

    def setUp(self) -> None:
        """This node is in the ring under its own name."""
        super().setUp()
        self.membership.announce(announcement(self.leader, number=9))

    def test_who_was_heard(self) -> None:
        """It was of this cluster, and knew of data."""
        other = self.ring.make_node()
        known = evolve(peer_state(), data_holders=(NodeName("n9"),))
        other.announce(evolve(announcement("there", number=8), state=known))
        seen = self.look()
        self.assertEqual(
            (seen.peers_ever_heard, seen.reported_holders),
            (("there",), {"there": ("n9",)}),
        )
        self.ring.kill(other)
        self.look(after=SUSPICION_SECONDS)
        later = self.look(after=MEMORY_SECONDS)
        self.assertEqual([each.name for each in later.gossip or ()], [self.leader])
        self.assertEqual(
            (later.peers_ever_heard, later.reported_holders),
            (seen.peers_ever_heard, seen.reported_holders),
        )

    def test_a_copy(self) -> None:
        """It says that it is this node's disk."""
        self.world.kill(self.leader)
        node_id = self.look().node_id
        assert node_id is not None
        other = self.ring.make_node()
        other.announce(evolve(announcement("copy"), node_id=node_id))
        self.assertEqual(self.look().peers_ever_heard, ("copy",))
