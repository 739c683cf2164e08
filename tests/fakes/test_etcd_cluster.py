"""A cluster of fake etcds: quorum, elections, learners, links."""

from __future__ import annotations

from collections.abc import Coroutine
from typing import Any

from twisted.internet.defer import Deferred

from e2d.interfaces import Delete, EtcdRefused, EtcdUnavailable, IEtcdClient, Put
from e2d.model import EtcdRole, LeaseID, MemberID
from simulation.etcd.store import Store
from tests.fakes.worlds import WorldCase, joining


class ClusterCase(WorldCase):
    """Members that have known each other for a minute, and perhaps further machines."""

    members: tuple[str, ...] = ("n1", "n2", "n3")

    def setUp(self) -> None:
        """Start the cluster."""
        super().setUp()
        self.cluster = self.world.found(*self.members)
        self.clock.advance(60)
        self.leader, *self.followers = self.by_leadership()

    def by_leadership(self) -> list[str]:
        """The names of all running members, the leader's first."""
        leader = self.cluster.leader
        running = [node for node in self.cluster.nodes.values() if node.running]
        running.sort(key=lambda node: (node.member_id != leader, node.name))
        return [node.name for node in running]

    def id_of(self, name: str) -> MemberID:
        """A member's id."""
        return next(n.member_id for n in self.cluster.nodes.values() if n.name == name)

    def at(self, name: str) -> IEtcdClient:
        """A client of a member."""
        return self.world.client(name)

    def refused(self, asked: Coroutine[Any, Any, object]) -> str:
        """The message with which a request must be refused."""
        failure = self.failureResultOf(Deferred.fromCoroutine(asked), EtcdRefused)
        return str(failure.value.message).removeprefix("etcdserver: ")


class QuorumTests(ClusterCase):
    """What needs a majority and what does not."""

    def test_stopped_member(self) -> None:
        """A stopped member does not answer; the others go on, after an election."""
        self.world.kill(self.leader)
        self.failureResultOf(
            Deferred.fromCoroutine(self.at(self.leader).status()), EtcdUnavailable
        )
        left = self.at(self.followers[0])
        writing = Deferred.fromCoroutine(left.put(b"key", b"", None))
        self.clock.advance(0.5)
        self.assertNoResult(writing)
        self.clock.advance(0.5)
        self.successResultOf(writing)

    def test_cut_off_member(self) -> None:
        """
        A member without quorum answers only from its old state, and catches up later.
        """
        self.world.split(["n1"], ["n2", "n3"])
        self.clock.advance(2)
        self.done(self.at("n2").put(b"key", b"new", None))
        listing = Deferred.fromCoroutine(self.at("n1").members())
        self.clock.advance(5)
        self.failureResultOf(listing, EtcdUnavailable)
        self.assertEqual(len(self.done(self.at("n1").members_serializable())), 3)
        self.assertIsNone(self.done(self.at("n1").get_serializable(b"key")))
        status = self.done(self.at("n1").status())
        self.assertEqual(
            (status.leader, status.errors), (None, ("etcdserver: no leader",))
        )
        self.world.heal()
        held = self.done(self.at("n1").get_serializable(b"key"))
        assert held is not None
        self.assertEqual(held.value, b"new")

    def test_paused_member(self) -> None:
        """A stopped process answers nobody until it continues."""
        self.world.pause("n3")
        asked = Deferred.fromCoroutine(self.at("n3").status())
        self.assertNoResult(asked)
        self.world.resume("n3")
        self.successResultOf(asked)

    def test_lease_outlives_its_leader(self) -> None:
        """A new leader gives leases their whole time again."""
        lease = self.done(self.at("n1").grant_lease(10))
        self.done(self.at("n1").put(b"key", b"", lease))
        self.clock.advance(9)
        target = self.id_of(self.followers[0])
        self.done(self.at(self.leader).move_leader(target))
        self.clock.advance(9)
        self.assertIsNotNone(self.done(self.at("n1").get(b"key")))
        self.clock.advance(1)
        self.assertIsNone(self.done(self.at("n1").get(b"key")))

    def test_full_member(self) -> None:
        """One full member stops all writing until it is cleared; deletes pass."""
        full = (self.id_of("n2"), "NOSPACE")
        leader = self.cluster.leaders()[0]
        self.cluster.append(leader, lambda replica: replica.alarms.add(full))
        words = self.refused(self.at("n1").put(b"key", b"", None))
        self.assertEqual(words, "mvcc: database space exceeded")
        self.assertEqual(self.done(self.at("n1").delete(b"key", None)), 0)
        alarms = self.done(self.at("n3").alarms())
        self.assertEqual(alarms, {self.id_of("n2"): ["NOSPACE"]})
        self.done(self.at("n1").disarm(*full))
        self.done(self.at("n1").put(b"key", b"", None))


class HandOverTests(ClusterCase):
    """How a leader transfers the leadership."""

    names = members = ("n1", "n2", "n3", "n4", "n5")

    def setUp(self) -> None:
        """The first of five members leads."""
        super().setUp()
        self.first, self.second, self.third, *_ = self.leader, *self.followers

    def leaders(self) -> list[str]:
        """The names of the members that lead."""
        return [node.name for node in self.cluster.leaders()]

    def not_handed_over(self) -> None:
        """
        The transfer fails without an answer, and the first member keeps the leadership.
        """
        client = self.at(self.first)
        asked = Deferred.fromCoroutine(client.move_leader(self.id_of(self.second)))
        self.assertNoResult(asked)
        self.clock.advance(5)
        self.failureResultOf(asked, EtcdUnavailable)
        self.assertEqual(self.leaders(), [self.first])
        self.done(client.put(b"key", b"", None))

    def test_hand_over(self) -> None:
        """
        The next leader leads at once, in a later term, and the old one follows it.
        """
        before = self.done(self.at(self.first).status())
        self.done(self.at(self.first).move_leader(self.id_of(self.second)))
        self.assertEqual(self.leaders(), [self.second])
        after = self.done(self.at(self.first).status())
        self.assertEqual(after.leader, self.id_of(self.second))
        self.assertGreater(after.raft_term, before.raft_term)

    def test_only_by_the_leader(self) -> None:
        """A follower refuses the request."""
        asked = self.at(self.second).move_leader(self.id_of(self.third))
        self.assertEqual(self.refused(asked), "not leader")

    def test_out_of_reach(self) -> None:
        """A member that does not hear the leader can't take over."""
        self.world.split([self.first], [self.second])
        self.clock.advance(2)
        self.not_handed_over()

    def test_without_votes(self) -> None:
        """A member that hears only the leader gets no majority."""
        self.world.split([self.second], self.followers[1:])
        self.clock.advance(2)
        self.not_handed_over()

    def test_frozen(self) -> None:
        """A member whose process is stopped does not campaign."""
        self.world.pause(self.second)
        self.not_handed_over()


class MembershipTests(ClusterCase):
    """etcd's rules for changes of the membership."""

    def test_learner(self) -> None:
        """A learner answers status and serializable reads, catches up, and votes."""
        learner = self.done(self.at("n1").add_learner(["http://n4:2380"]))
        self.world.catch_up_seconds = 3.0
        self.world.run(joining("n4", "n1", "n2", "n3", "n4"))
        client = self.at("n4")
        self.assertIs(self.done(client.status()).role, EtcdRole.LEARNER)
        self.assertIsNone(self.done(client.get_serializable(b"key")))
        unsupported = "rpc not supported for learner"
        self.assertEqual(self.refused(client.get(b"key")), unsupported)
        self.assertEqual(self.refused(client.members()), unsupported)
        words = "can only promote a learner member which is in sync with leader"
        self.assertEqual(self.refused(self.at("n1").promote(learner.member_id)), words)
        self.clock.advance(3)
        self.done(self.at("n1").promote(learner.member_id))
        self.assertIs(self.done(client.status()).role, EtcdRole.VOTER)
        self.assertEqual([m.name for m in self.done(client.members())].count("n4"), 1)

    def test_five_seconds(self) -> None:
        """No member is added before all voters were connected for five seconds."""
        away, add = self.followers[0], ["http://n4:2380"]
        client = self.at(self.leader)
        self.world.kill(away)
        self.assertEqual(self.refused(client.add_learner(add)), "unhealthy cluster")
        self.world.run(joining(away))
        self.clock.advance(4.9)
        self.assertEqual(self.refused(client.add_learner(add)), "unhealthy cluster")
        self.clock.advance(0.1)
        self.done(client.add_learner(add))

    def test_dead_member_is_removed(self) -> None:
        """A dead voter can be removed; a live one can't while another is dead."""
        dead = self.id_of("n3")
        self.world.kill("n3")
        self.clock.advance(2)
        leader, alive = self.by_leadership()
        client = self.at(leader)
        self.assertEqual(
            self.refused(client.remove(self.id_of(alive))), "unhealthy cluster"
        )
        self.done(client.remove(dead))
        self.assertEqual(len(self.done(client.members())), 2)

    def test_removed_member_exits(self) -> None:
        """A removed member's process ends for good."""
        gone = self.id_of(self.followers[0])
        self.done(self.at(self.leader).remove(gone))
        self.assertFalse(self.cluster.nodes[gone].running)


class FrozenTests_3_4(ClusterCase):  # noqa: N801 - named by the line
    """With the 3.4 line a stopped process counts as disconnected at once."""

    line = (3, 4)
    refused_at_once = True

    def test_add_while_one_is_frozen(self) -> None:
        """Whether a member can be added while another is frozen."""
        self.world.pause(self.followers[0])
        self.clock.advance(1)
        adding = self.at(self.leader).add_learner(["http://n4:2380"])
        if self.refused_at_once:
            self.assertEqual(self.refused(adding), "unhealthy cluster")
        else:
            self.done(adding)


class FrozenTests_3_5(FrozenTests_3_4):  # noqa: N801 - named by the line
    """With the 3.5 line it still looks connected."""

    line = (3, 5)
    refused_at_once = False


class StoreTests(ClusterCase):
    """Snapshots of the fake can be loaded."""

    def test_round_trip(self) -> None:
        """A snapshot contains everything."""
        self.done(self.at("n1").put(b"key", b"\xff", None))
        store = self.cluster.nodes[self.id_of("n1")].replica.store
        loaded = Store.load(store.dump())
        self.assertEqual(loaded.get(b"key"), store.get(b"key"))
        self.assertEqual(loaded.hash(None), store.hash(None))

    def measured(self, store: Store) -> None:
        """The reported size is that of a snapshot without the SHA-256."""
        self.assertEqual(store.size_bytes, len(store.dump()) - 32)

    def test_size(self) -> None:
        """The size is right after any writes, without making a snapshot."""
        store = Store()
        self.measured(store)
        store.grant(LeaseID(1 << 60), 60)
        store.grant(LeaseID(7), 60)
        for number in range(40):
            key = f"key/{number}".encode()
            lease = LeaseID(7) if number % 3 else None
            store.put(Put(key, b"\xff" * number, lease))
            self.measured(store)
        store.delete(Delete(b"key/1", b"key/2"))
        self.measured(store)
        store.revoke(LeaseID(7))
        self.measured(store)
        store.compact(store.revision)
        self.measured(store)
        self.measured(Store.load(store.dump()))

    def test_damage(self) -> None:
        """A flipped bit is noticed."""
        dump = bytearray(self.cluster.nodes[self.id_of("n1")].replica.store.dump())
        dump[3] ^= 1
        self.assertRaises(ValueError, Store.load, bytes(dump))
