"""Tests of `e2d.loop.operator_requests`."""

from __future__ import annotations

from twisted.internet.defer import Deferred
from zope.interface.verify import verifyObject

from e2d.cluster.etcd_keys import (
    CHANGE,
    LINEAGE,
    SIZE,
    RemovalRequest,
    SizeInForce,
    departed_key,
    encode_lineage,
    encode_removal_request,
    encode_size,
    removal_request_key,
)
from e2d.interfaces import ClusterChangeRefused, IClusterControl
from e2d.model import format_id
from tests.loop.nodes import NodesCase
from tests.loop.requests import RequestsCase
from tests.options import slow, thorough


class RemoveTests(RequestsCase):
    """``e2d member remove``."""

    def test_interface(self) -> None:
        """It is what the API asks."""
        self.assertTrue(verifyObject(IClusterControl, self.requests))

    def test_on_record(self) -> None:
        """The request is in etcd once it is taken, with who asked."""
        word = format_id(self.member_id(self.second))
        said = self.told(self.requests.remove_member(word, "uid 0"))
        self.assertIn("not be invited", said)
        self.assertEqual(
            self.value(removal_request_key(self.member_id(self.second))),
            encode_removal_request(RemovalRequest(replace=False, by="uid 0")),
        )

    def test_at_once(self) -> None:
        """Nobody waits for the next turn of a loop that has nothing to do."""
        leader = self.leader()
        other = next(host for host in self.hosts if host != leader)
        self.told(self.nodes[leader].requests.remove_member(f"n-{other}", "uid 0"))
        self.run_for(0)
        self.assertIn("by uid 0", self.reason(leader))

    def reason(self, host: str) -> str:
        """What the node says that it does."""
        return self.nodes[host].view.report().plan.reason

    @slow
    def test_removed(self) -> None:
        """By its node's name, and for good: its node gets no other seat."""
        gone = f"n-{self.second}"
        member_id = self.member_id(self.second)
        self.told(self.requests.remove_member(gone, "uid 0"))
        self.run_for(120)
        self.assertEqual(self.voters(), [self.first, self.third])
        self.assertIsNone(self.value(removal_request_key(member_id)))

    @slow
    def test_seat_is_free(self) -> None:
        """Another node takes its place."""
        self.told(self.requests.remove_member(f"n-{self.second}", "uid 0"))
        fresh = self.start()
        self.run_for(120)
        self.assertEqual(self.voters(), [self.first, self.third, fresh])

    @slow
    def test_who_was_down(self) -> None:
        """Its node gets no other seat when it comes back, either."""
        gone = next(host for host in self.hosts if host != self.leader())
        self.die(gone)
        self.run_for(20)
        requests = self.nodes[self.leader()].requests
        self.told(requests.remove_member(f"n-{gone}", "uid 0"))
        self.run_for(30)
        self.start_again(gone)
        self.run_for(120)
        self.assertNotIn(gone, self.voters())

    @slow
    def test_itself(self) -> None:
        """Whoever is asked: also the one that leads, and through itself."""
        leader = self.leader()
        requests = self.nodes[leader].requests
        self.told(requests.remove_member(f"n-{leader}", "uid 0"))
        self.run_for(120)
        self.assertEqual(self.voters(), [host for host in self.hosts if host != leader])

    def test_unknown(self) -> None:
        """Nobody is removed who is not meant."""
        why = self.refused(self.requests.remove_member("n9", "uid 0"))
        self.assertIn("no member is called 'n9'", why)

    def test_no_quorum(self) -> None:
        """Without a majority there is nobody who could say who is a member."""
        self.die(self.second)
        self.die(self.third)
        self.run_for(20)
        why = self.refused(self.requests.remove_member(f"n-{self.first}", "uid 0"))
        self.assertIn("without quorum", why)

    @slow
    def test_etcd_does_not_take_it(self) -> None:
        """What could not be put on record was not asked for, and it is said so."""
        self.world.kill(self.first)
        why = self.refused(self.requests.remove_member(f"n-{self.second}", "uid 0"))
        self.assertIn("e2d status", why)
        self.run_for(60)
        self.assertEqual(self.voters(), self.hosts)


class ReplaceTests(RequestsCase):
    """``e2d member replace``."""

    @slow
    def test_waits(self) -> None:
        """As long as no other node is there nobody is removed."""
        said = self.told(self.requests.replace_member(f"n-{self.second}", "uid 0"))
        self.assertIn("a new node", said)
        self.run_for(120)
        self.assertEqual(self.voters(), self.hosts)
        self.assertEqual(
            self.value(removal_request_key(self.member_id(self.second))),
            encode_removal_request(RemovalRequest(replace=True, by="uid 0")),
        )

    @slow
    def test_replaced(self) -> None:
        """Then the new one is there before the old one goes."""
        self.told(self.requests.replace_member(f"n-{self.second}", "uid 0"))
        old = self.member_id(self.second)
        fresh = self.start()
        self.run_for(120)
        self.assertEqual(self.voters(), [self.first, self.third, fresh])
        sizes = [len(change.after) for change in self.world.membership_history()]
        self.assertEqual(sizes, [4, 3, 3])  # added, removed, promoted
        self.assertIsNone(self.value(removal_request_key(old)))

    def fewest(self) -> int:
        """How many voters there were, at the least, in the next two minutes."""
        counts = []
        for _ in range(600):
            self.run_for(0.2)
            counts.append(len(self.voters()))
        return min(counts)

    @thorough
    def test_two_by_one(self) -> None:
        """One new node takes the place of one, not of both."""
        for host in (self.second, self.third):
            self.told(self.requests.replace_member(f"n-{host}", "uid 0"))
        self.start()
        self.assertEqual(self.fewest(), 2)
        self.assertEqual(len(self.voters()), 3)

    @thorough
    def test_beside_a_free_seat(self) -> None:
        """A new node takes that one first."""
        leader = self.leader()
        gone, other = (host for host in self.hosts if host != leader)
        self.die(gone)
        self.run_for(100)
        self.assertEqual(len(self.voters()), 2)
        self.told(self.nodes[leader].requests.replace_member(f"n-{other}", "uid 0"))
        self.start()
        self.assertEqual(self.fewest(), 2)
        self.assertIn(other, self.voters())


class SingleNodeTests(NodesCase):
    """``e2d scale`` on a node whose configuration names no other node."""

    def scale(self, size: int) -> Deferred[str]:
        """Start such a node, and ask it for a size."""
        host = self.start(required_size=1, discovery_keys=())
        self.run_for(10)
        asking = Deferred.fromCoroutine(self.nodes[host].requests.scale(size, "uid 0"))
        self.run_for(1)
        return asking

    def test_without_gossip(self) -> None:
        """Nothing is written, and the refusal says what to change."""
        self.gossips = False
        refusal = self.failureResultOf(self.scale(3), ClusterChangeRefused)
        self.assertIn("requiredClusterSize to 3", str(refusal.value))
        self.assertEqual(
            self.value(SIZE), encode_size(SizeInForce(size=1, configured=1))
        )

    def test_stays_alone(self) -> None:
        """A size of one is accepted, which undoes a larger one on record."""
        self.gossips = False
        self.assertIn("1", self.successResultOf(self.scale(1)))

    def test_with_gossip(self) -> None:
        """With ``gossipAddr`` it grows, but not by copies of its configuration."""
        self.assertIn("initialPeers", self.successResultOf(self.scale(3)))


@slow
class CancelTests(RequestsCase):
    """``e2d member remove --cancel``."""

    def put(self, key: bytes, value: bytes) -> None:
        """Write a key."""
        writing = self.world.client(self.leader()).put(key, value, None)
        self.successResultOf(Deferred.fromCoroutine(writing))

    def test_wrong_member(self) -> None:
        """The removal waits while another member is down, and any node withdraws it."""
        leader = self.leader()
        down, wrong = (host for host in self.hosts if host != leader)
        word = format_id(self.member_id(wrong))
        self.die(down)
        said = self.told(self.nodes[leader].requests.remove_member(word, "uid 0"))
        self.assertIn(f"`e2d member remove --cancel {word}`", said)
        self.run_for(10)
        said = self.told(self.nodes[wrong].requests.cancel_removal(word, "uid 0"))
        self.assertIn("is withdrawn", said)
        self.start_again(down)
        self.run_for(30)
        self.assertEqual(self.voters(), self.hosts)

    def test_written_again(self) -> None:
        """A client cannot bring the request back."""
        key = removal_request_key(self.member_id(self.second))
        self.told(self.requests.replace_member(f"n-{self.second}", "uid 0"))
        request = self.value(key)
        assert request is not None
        self.told(self.requests.cancel_removal(f"n-{self.second}", "uid 0"))
        self.put(key, request)
        self.start()
        self.run_for(30)
        self.assertEqual(self.world.membership_history(), [])

    def test_after_a_refused_attempt(self) -> None:
        """The member's node may be invited again."""
        node_id = self.nodes[self.second].view.report().node.node_id
        assert node_id is not None
        self.put(departed_key(node_id), b"{}")
        self.told(self.requests.cancel_removal(f"n-{self.second}", "uid 0"))
        self.assertIsNone(self.value(departed_key(node_id)))

    def test_nothing_waits(self) -> None:
        """That is no error."""
        said = self.told(self.requests.cancel_removal(f"n-{self.second}", "uid 0"))
        self.assertIn("no request", said)

    def test_too_late(self) -> None:
        """Whether or not this node has seen the removal yet."""
        member_id = self.member_id(self.second)
        self.kill(self.second)  # or its node would join again
        removing = self.world.client(self.first).remove(member_id)
        self.successResultOf(Deferred.fromCoroutine(removing))
        for words in ("too late: ", "no member is called .* too late"):
            cancelling = self.requests.cancel_removal(format_id(member_id), "uid 0")
            self.assertRegex(self.refused(cancelling), words)

    def test_change_in_progress(self) -> None:
        """The command does not promise that the member stays."""
        self.put(CHANGE, b"{}")
        why = self.refused(self.requests.cancel_removal(f"n-{self.second}", "uid 0"))
        self.assertIn("may be that removal", why)

    def test_no_quorum(self) -> None:
        """The request cannot be deleted."""
        self.die(self.second, self.third)
        self.run_for(20)
        why = self.refused(self.requests.cancel_removal(f"n-{self.first}", "uid 0"))
        self.assertIn("without quorum", why)


class ScaleTests(RequestsCase):
    """``e2d scale``."""

    def configure(self, size: int) -> None:
        """All nodes, one after the other."""
        for host in tuple(self.nodes):
            self.kill(host)
            self.start_again(host, required_size=size)
            self.run_for(20)

    @thorough
    def test_files_that_follow(self) -> None:
        """The number is put into the files as well; later they are changed."""
        self.start()
        self.start()
        self.told(self.requests.scale(5, "uid 0"))
        self.run_for(200)
        self.assertEqual(len(self.voters()), 5)
        self.configure(5)
        self.configure(3)
        self.run_for(200)
        self.assertEqual(len(self.voters()), 3)

    @slow
    def test_on_record(self) -> None:
        """The size in force is another one, of the same configuration."""
        said = self.told(self.requests.scale(5, "uid 0"))
        self.assertIn("has 5 members", said)
        five = SizeInForce(size=5, configured=3)
        self.assertEqual(self.value(SIZE), encode_size(five))
        self.run_for(60)
        self.assertEqual(self.value(SIZE), encode_size(five))

    @slow
    def test_up(self) -> None:
        """Who is there is added; and by twos, since an even number is no use."""
        self.told(self.requests.scale(5, "uid 0"))
        fourth = self.start()
        fifth = self.start()
        self.run_for(120)
        self.assertEqual(self.voters(), [*self.hosts, fourth, fifth])

    @slow
    def test_down(self) -> None:
        """One after the other is removed."""
        said = self.told(self.requests.scale(1, "uid 0"))
        self.assertIn("down to 1: n-", said)
        self.run_for(120)
        self.assertEqual(len(self.voters()), 1)

    @slow
    def test_down_as_told(self) -> None:
        """Every node tells the same, and so it happens."""
        told = {
            tuple(each.name for each in node.requests.members_to_remove(1, ()))
            for node in self.nodes.values()
        }
        (leaving,) = told
        self.assertEqual(len(leaving), 2)
        self.told(self.requests.scale(1, "uid 0"))
        self.run_for(120)
        (stays,) = self.voters()
        self.assertNotIn(f"n-{stays}", leaving)

    @slow
    def test_down_by_choice(self) -> None:
        """Who goes is who was told, be it the leader."""
        leader = self.leader()
        follower = next(host for host in self.hosts if host != leader)
        chosen = [f"n-{leader}", f"n-{follower}"]
        told = self.requests.members_to_remove(1, chosen)
        self.assertEqual([each.name for each in told], chosen)
        self.told(self.requests.scale(1, "uid 0", chosen))
        self.run_for(120)
        self.assertEqual(
            self.voters(), [each for each in self.hosts if f"n-{each}" not in chosen]
        )

    @slow
    def test_changed_back(self) -> None:
        """Nobody goes, and nobody is added, if nobody was added yet."""
        self.told(self.requests.scale(5, "uid 0"))
        self.run_for(10)
        said = self.told(self.requests.scale(3, "uid 0"))
        self.assertIn("now 3", said)

    def test_nothing_new(self) -> None:
        """To ask for what is so writes nothing."""
        said = self.told(self.requests.scale(3, "uid 0"))
        self.assertIn("already 3", said)

    def test_even(self) -> None:
        """No size that survives no more than the one below."""
        why = self.refused(self.requests.scale(4, "uid 0"))
        self.assertIn("odd number", why)
        self.assertEqual(
            self.value(SIZE), encode_size(SizeInForce(size=3, configured=3))
        )

    def test_etcd_does_not_take_it(self) -> None:
        """What could not be written is not in force."""
        self.world.kill(self.first)
        why = self.refused(self.requests.scale(5, "uid 0"))
        self.assertIn("e2d status", why)


class UnclearTests(RequestsCase):
    """What the cluster keeps of itself is not understood, until a person mends it."""

    def codes(self) -> set[str | None]:
        """What all nodes say."""
        return {node.code for node in self.nodes.values()}

    def garble(self, key: bytes, value: bytes) -> None:
        """Somebody writes nonsense there."""
        writing = self.world.client(self.leader()).put(key, value, None)
        self.successResultOf(Deferred.fromCoroutine(writing))
        self.run_for(10)

    @slow
    def test_the_size(self) -> None:
        """Every node says so, nothing is changed, and e2d scale mends it."""
        self.garble(SIZE, b"three")
        self.assertEqual(self.codes(), {"E2D-H20"})
        gone = next(host for host in self.hosts if host != self.leader())
        self.die(gone)
        fresh = self.start()
        self.run_for(100)
        self.assertEqual(self.world.membership_history(), [])
        requests = self.nodes[self.leader()].requests
        said = self.told(requests.scale(3, "uid 0"))
        self.assertIn("now 3", said)
        self.run_for(100)
        rest = [host for host in self.hosts if host != gone]
        self.assertEqual(self.voters(), [*rest, fresh])
        self.assertEqual(self.codes(), {None})

    @slow
    def test_the_lineage(self) -> None:
        """A lineage needs no person: it is put back, and members are replaced."""
        lineage = self.value(LINEAGE)
        self.garble(LINEAGE, encode_lineage("production"))
        self.assertEqual(self.codes(), {None})
        self.assertEqual(self.value(LINEAGE), lineage)
        self.assertIsNotNone(lineage)
        self.die(next(host for host in self.hosts if host != self.leader()))
        fresh = self.start()
        self.run_for(100)
        self.assertIn(fresh, self.voters())
