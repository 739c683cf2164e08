"""
Tests of `e2d.loop.etcd_queries`: what members answer, each within its own time.
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import define, field

from twisted.internet.defer import Deferred

from e2d.cluster.etcd_keys import (
    LINEAGE,
    PREFIX,
    RESTORED,
    SIZE,
    VOLATILE_MARKER,
    ClusterKeys,
    SizeInForce,
    departed_key,
    encode_lineage,
    encode_size,
    leaving_key,
)
from e2d.interfaces import EtcdDenied, EtcdUnavailable, IEtcdClient, IEtcdPeers, Put
from e2d.loop.etcd_queries import MAX_ASKED, Answers, EtcdQueries
from e2d.model import ClusterID, EtcdStatus, HoldsMember, MemberID, NodeID, format_id
from simulation.etcd.peers import WorldPeers
from tests.loop.members import HurtClient, MembersCase
from tests.options import slow

DENIED = EtcdDenied("PERMISSION_DENIED", "etcdserver: permission denied")


class DenyingClient(HurtClient):
    """A member that tells its status to nobody."""

    async def status(self) -> EtcdStatus:
        """Denied."""
        raise DENIED


@define(eq=False)
class MixedPeers(WorldPeers):
    """Peers, of which some are as a test made them."""

    made: dict[str, IEtcdClient] = field(factory=dict, init=False)
    known: list[Sequence[str]] = field(factory=list, init=False)

    def client(self, client_urls: Sequence[str]) -> IEtcdClient | None:
        """By the first URL."""
        self.known.append(client_urls)
        return self.made.get(client_urls[0]) or super().client(client_urls)


class AskingCase(MembersCase):
    """Queries from the leader."""

    def setUp(self) -> None:
        """The leader's, and the ids of the others."""
        super().setUp()
        self.peers = MixedPeers(self.world, self.world.machines[self.leader])
        self.queries = self.make_queries(self.client, self.peers)
        self.second, self.third = map(self.member, self.followers)

    def make_queries(self, client: IEtcdClient, peers: IEtcdPeers) -> EtcdQueries:
        """One that has these."""
        return EtcdQueries(clock=self.clock, client=client, peers=peers)

    def asked(self, queries: EtcdQueries | None = None) -> Answers:
        """All that is there at once."""
        return self.done((queries or self.queries).ask())


class AskTests(AskingCase):
    """One round of questions."""

    def test_all_well(self) -> None:
        """Everybody's own answer, and what is on record."""
        self.put(LINEAGE, encode_lineage("00112233445566aa"))
        self.put(SIZE, encode_size(SizeInForce(size=3, configured=3)))
        self.put(leaving_key(self.second))
        self.put(departed_key(NodeID("00000000000000dd")))
        answers = self.asked()
        assert answers.status is not None and answers.members is not None
        self.assertEqual(answers.status.member_id, self.member(self.leader))
        self.assertEqual(len(answers.members), 3)
        self.assertEqual(
            {
                member: each and each.member_id
                for member, each in answers.others.items()
            },
            {self.second: self.second, self.third: self.third},
        )
        self.assertEqual(
            answers.keys,
            ClusterKeys(
                lineage="00112233445566aa",
                size=SizeInForce(size=3, configured=3),
                leaving=frozenset({self.second}),
                departed=frozenset({NodeID("00000000000000dd")}),
            ),
        )
        self.assertEqual((answers.alarms, answers.denied), ((), None))

    def test_leader_changed(self) -> None:
        """A read that an election has ended is repeated, but only once."""
        members = type(self.client).members
        errors = []

        async def interrupted(client):
            if errors:
                raise errors.pop()
            return await members(client)

        self.patch(type(self.client), "members", interrupted)
        changed = EtcdUnavailable("a:2379", "etcdserver: leader changed")
        errors[:] = [changed]
        self.assertIsNotNone(self.asked().members)
        errors[:] = [changed] * 2
        self.assertIsNone(self.asked().members)

    def record_departures(self, count: int) -> None:
        """Write the keys of so many departed nodes, a hundred in a transaction."""
        puts = [Put(departed_key(NodeID(f"{n:016x}")), b"{}") for n in range(count)]
        client = self.world.client(self.leader)
        for start in range(0, count, 100):
            self.done(client.transact((), puts[start : start + 100], ()))

    def test_many_keys(self) -> None:
        """What comes after years of removals counts like what comes first."""
        self.record_departures(1001)
        self.put(SIZE, encode_size(SizeInForce(size=3, configured=3)))
        keys = self.asked().keys
        assert keys is not None
        self.assertEqual(len(keys.departed), 1001)
        self.assertEqual(keys.size, SizeInForce(size=3, configured=3))

    @slow
    def test_more_keys_than_are_read(self) -> None:
        """Half of them would be worse than none; that it is so is known."""
        self.record_departures(8001)
        self.assertEqual(self.asked().keys, ClusterKeys(unusable=frozenset({PREFIX})))

    def test_alarms(self) -> None:
        """By member, as people read its id."""
        (consensus,) = self.world.clusters.values()
        node = consensus.nodes[self.member(self.leader)]
        consensus.append(
            node, lambda replica: replica.alarms.add((self.second, "NOSPACE"))
        )
        self.assertEqual(self.asked().alarms, ((format_id(self.second), "NOSPACE"),))

    def test_another_is_frozen(self) -> None:
        """It costs two seconds and its own answer, and nobody else's."""
        self.world.pause(self.followers[0])
        asking = Deferred.fromCoroutine(self.queries.ask())
        self.clock.advance(1.9)
        self.assertNoResult(asking)
        self.clock.advance(0.1)
        answers = self.successResultOf(asking)
        self.assertIsNone(answers.others[self.second])
        self.assertIsNotNone(answers.others[self.third])
        self.assertIsNotNone(answers.members)

    def test_another_is_dead(self) -> None:
        """It was asked, and said nothing."""
        self.world.kill(self.followers[0])
        self.clock.pump([0.5] * 4)
        answers = self.asked()
        self.assertIsNone(answers.others[self.second])
        self.assertIsNotNone(answers.others[self.third])

    def test_another_listens_there(self) -> None:
        """The answer of a member is its own, or none."""
        elsewhere = self.client_of(self.followers[1])
        self.peers.made[f"http://{self.followers[0]}:2379"] = elsewhere
        answers = self.asked()
        self.assertIsNone(answers.others[self.second])
        self.assertIsNotNone(answers.others[self.third])

    def test_no_quorum(self) -> None:
        """What needs a majority is not known; this member's own answer is."""
        self.world.split([self.leader], self.followers)
        self.clock.pump([0.5] * 6)
        asking = Deferred.fromCoroutine(self.queries.ask())
        self.clock.pump([0.5] * 12)
        answers = self.successResultOf(asking)
        self.assertIsNotNone(answers.status)
        self.assertEqual(
            (answers.members, answers.keys, answers.alarms), (None, None, None)
        )
        self.assertEqual((answers.others, answers.denied), ({}, None))

    def test_dead(self) -> None:
        """A member that does not answer at all says nothing of the others either."""
        self.world.kill(self.leader)
        self.assertEqual(self.asked(), Answers())

    def test_denied(self) -> None:
        """A denial of the list proves a quorum, and tells nothing more."""
        self.client.denial = DENIED
        answers = self.asked()
        self.assertEqual(
            (answers.members, answers.keys, answers.list_denied, answers.denied),
            (None, None, True, "etcdserver: permission denied"),
        )
        self.assertIsNotNone(answers.status)

    def test_status_denied(self) -> None:
        """A denial of what a member answers alone proves none."""
        machine = self.world.machines[self.leader]
        client = DenyingClient(world=self.world, origin=machine, url=machine.client_url)
        answers = self.asked(self.make_queries(client, self.peers))
        self.assertEqual(answers.denied, "etcdserver: permission denied")
        self.assertFalse(answers.list_denied)
        self.assertIsNone(answers.status)

    def test_many_elsewhere(self) -> None:
        """So many are known as are ever asked, whatever the ring says."""
        urls = [(f"http://10.0.0.{number}:2379",) for number in range(1, 100)]
        self.world.kill(self.leader)
        self.done(self.queries.ask(urls))
        self.assertEqual(self.peers.known, urls[:MAX_ASKED])

    def test_another_denies(self) -> None:
        """It answers: it is not one of those that do not."""
        machine = self.world.machines[self.followers[0]]
        client = DenyingClient(world=self.world, origin=machine, url=machine.client_url)
        self.peers.made[machine.client_url] = client
        self.assertEqual(set(self.asked().others), {self.third})

    def test_unstarted(self) -> None:
        """Who never started has no address, and is not asked."""
        self.done(self.client.add_learner(["http://n4:2380"]))
        answers = self.asked()
        assert answers.members is not None
        self.assertEqual(len(answers.members), 4)
        self.assertEqual(set(answers.others), {self.second, self.third})


class ReceivedTests(AskingCase):
    """What the leader has heard of each."""

    def received(self, leader: MemberID) -> object:
        """The counts."""
        members = self.done(self.world.client(self.leader).members())
        return self.done(self.queries.received_bytes(leader, members))

    def test_counts(self) -> None:
        """Of each of the others."""
        counts = self.received(self.member(self.leader))
        assert isinstance(counts, dict)
        self.assertEqual(set(counts), {self.second, self.third})

    def test_not_in_the_list(self) -> None:
        """A leader that is no member any more is not looked for."""
        self.assertIsNone(self.received(MemberID(1)))

    def test_out_of_reach(self) -> None:
        """Nobody else is asked in its place."""
        self.world.kill(self.followers[0])
        self.assertIsNone(self.received(self.second))


class RemovedTests(AskingCase):
    """Whether this member was removed, as others of its cluster say."""

    def setUp(self) -> None:
        """Data of a member that is gone."""
        super().setUp()
        (self.cluster_id,) = self.world.clusters
        self.gone = HoldsMember(
            member_id=MemberID(0xD0), cluster_id=self.cluster_id, name=None
        )

    def is_removed(self, data: HoldsMember, *names: str) -> bool:
        """As told within the seconds that it takes."""
        urls = [(self.world.machines[name].client_url,) for name in names]
        asking = Deferred.fromCoroutine(self.queries.is_removed(data, urls))
        self.clock.pump([0.5] * 20)
        return self.successResultOf(asking)

    def test_removed(self) -> None:
        """A quorum's list does not have it."""
        self.assertTrue(self.is_removed(self.gone, self.followers[0]))

    def test_member(self) -> None:
        """Who is in it was not removed."""
        data = HoldsMember(member_id=self.second, cluster_id=self.cluster_id, name=None)
        self.assertFalse(self.is_removed(data, self.followers[0]))

    def test_another_cluster(self) -> None:
        """Of its own cluster alone a list says anything."""
        data = HoldsMember(member_id=MemberID(0xD0), cluster_id=ClusterID(1), name=None)
        self.assertFalse(self.is_removed(data, *self.followers))

    def test_no_quorum(self) -> None:
        """A list that no majority proved is not believed."""
        self.world.kill(self.leader)
        self.world.kill(self.followers[1])
        self.clock.pump([0.5] * 4)
        self.assertFalse(self.is_removed(self.gone, self.followers[0]))

    def test_next(self) -> None:
        """Who does not answer is passed over."""
        self.world.pause(self.followers[0])
        self.assertTrue(self.is_removed(self.gone, *self.followers))

    def test_nobody(self) -> None:
        """Where nobody answers nothing is believed; and not for long."""
        self.world.pause(self.leader)
        urls = [(self.world.machines[self.leader].client_url,)] * 9
        asking = Deferred.fromCoroutine(self.queries.is_removed(self.gone, urls))
        self.clock.pump([0.5] * 4)
        self.assertFalse(self.successResultOf(asking))

    def test_the_last_of_many(self) -> None:
        """Of nine four may be down, and a learner may come before who can tell."""
        urls = [("http://nowhere:2379",)] * 8
        urls.append((self.world.machines[self.followers[0]].client_url,))
        asking = Deferred.fromCoroutine(self.queries.is_removed(self.gone, urls))
        self.clock.pump([0.5] * 4)
        self.assertTrue(self.successResultOf(asking))

    def test_one_that_is_of_another_cluster(self) -> None:
        """It is passed over like one that does not answer."""
        self.found("n4")
        self.assertTrue(self.is_removed(self.gone, "n4", self.followers[0]))

    def test_not_more_than_a_few(self) -> None:
        """Whatever the ring says: a look is bounded."""
        urls = [("http://nowhere:2379",)] * 16
        urls.append((self.world.machines[self.followers[0]].client_url,))
        asking = Deferred.fromCoroutine(self.queries.is_removed(self.gone, urls))
        self.clock.pump([0.5] * 4)
        self.assertFalse(self.successResultOf(asking))


class RestoredTests(AskingCase):
    """A cluster that was restored."""

    def setUp(self) -> None:
        """It has the keys that a restore writes."""
        super().setUp()
        cluster = format_id(self.asked().status.cluster_id)
        self.put(RESTORED, f'{{"cluster": "{cluster}"}}'.encode())
        self.put(VOLATILE_MARKER, b"2026-05-04T03:02:01Z")

    def test_without_kubernetes(self) -> None:
        """Other data needs no advice about pods, but about its own clients."""
        self.assertEqual(
            str(self.asked().keys.restored_at), "2026-05-04 03:02:01+00:00"
        )
        self.assertIsNone(self.asked().keys.kubernetes_restored_at)

    def test_with_kubernetes(self) -> None:
        """The time of the restore is known."""
        self.put(b"/registry/namespaces/kube-system", b"")
        at = self.asked().keys.kubernetes_restored_at
        self.assertEqual(str(at), "2026-05-04 03:02:01+00:00")
