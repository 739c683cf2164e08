"""Tests of `e2d.cluster.membership.confirmed`, in the loops of three nodes."""

from __future__ import annotations

from twisted.internet.defer import Deferred

from e2d.cluster.etcd_keys import CHANGE, SIZE, SizeInForce, removal_request_key
from e2d.model import format_id
from e2d.snapshots.writing.duties import SnapshotDuties
from tests.loop.requests import RequestsCase
from tests.options import slow, thorough

ONE = b'{"size":1,"configured":3}'
REMOVE = b'{"replace":false,"by":"uid 0"}'


class ConfirmedCase(RequestsCase):
    """A client writes e2d's keys."""

    def write(self, key: bytes, value: bytes) -> None:
        """Write a key, and give the nodes the time to act on it."""
        writing = self.world.client(self.leader()).put(key, value, None)
        self.successResultOf(Deferred.fromCoroutine(writing))
        self.run_for(25)

    def warnings(self, host: str) -> str:
        """The warnings of a node."""
        report = self.nodes[host].view.report()
        return " ".join(map(str, report.warnings))

    @property
    def followers(self) -> list[str]:
        """The nodes that do not lead."""
        return [host for host in self.hosts if host != self.leader()]


@slow
class UnconfirmedTests(ConfirmedCase):
    """A key alone changes nothing."""

    def test_smaller_size(self) -> None:
        """No voter is removed, each node warns, and the advised command ends that."""
        self.write(SIZE, ONE)
        self.assertEqual(self.voters(), self.hosts)
        for host in self.hosts:
            self.assertIn("`e2d scale 3`", self.warnings(host))
        self.told(self.requests.scale(3, "uid 0"))
        self.run_for(6)
        self.assertEqual({*map(self.warnings, self.hosts)}, {""})

    def test_heartbeat_before_the_next_turn(self) -> None:
        """The heartbeat gets the confirmed size, though no turn has seen the key."""
        writing = self.world.client(self.leader()).put(SIZE, ONE, None)
        self.successResultOf(Deferred.fromCoroutine(writing))
        duties = SnapshotDuties(self.nodes[self.first].loop)
        self.assertEqual(duties.confirmed_size(), SizeInForce(size=3, configured=3))

    def test_cancelled_before_gossip(self) -> None:
        """A node withdraws a request that it has not heard of, and it stays so."""
        member_id = self.member_id(self.third)
        key, word = removal_request_key(member_id), format_id(member_id)
        Deferred.fromCoroutine(self.requests.replace_member(word, "uid 0"))
        request = self.value(key)
        assert request is not None
        self.told(self.nodes[self.second].requests.cancel_removal(word, "uid 0"))
        self.write(key, request)
        self.assertIn(f"--cancel {word}", self.warnings(self.first))

    def test_other_configured_size(self) -> None:
        """The key cannot make the configuration look new, and so undo ``e2d scale``."""
        self.told(self.requests.scale(5, "uid 0"))
        self.write(SIZE, b'{"size":5,"configured":5}')
        for host in self.hosts:  # only the disks remember now
            self.kill(host)
        for host in self.hosts:
            self.start_again(host)
        self.run_for(20)
        self.assertEqual(self.nodes[self.leader()].view.report().cluster.size, 5)

    def test_deleted_size(self) -> None:
        """The confirmed size is written again."""
        self.told(self.requests.scale(5, "uid 0"))
        before = self.value(SIZE)
        deleting = self.world.client(self.leader()).delete(SIZE, None)
        self.successResultOf(Deferred.fromCoroutine(deleting))
        self.run_for(10)
        self.assertEqual(self.value(SIZE), before)

    def test_deleted_file(self) -> None:
        """The saved confirmations are checked once a minute, and not in each turn."""
        self.told(self.requests.scale(5, "uid 0"))
        self.run_for(6)
        disk = self.world.machines[self.first].mount.disk
        (saved,), disk.confirmations = disk.confirmations, ()
        self.run_for(15)
        self.assertEqual(disk.confirmations, ())
        self.run_for(50)
        self.assertEqual(disk.confirmations, (saved,))

    def test_removal_request(self) -> None:
        """The member stays, and the status names it."""
        member_id = self.member_id(self.second)
        self.write(removal_request_key(member_id), REMOVE)
        self.assertEqual(self.voters(), self.hosts)
        self.assertIn(format_id(member_id), self.warnings(self.third))

    def test_replacement_made_a_removal(self) -> None:
        """A confirmed replacement does not confirm a removal."""
        self.told(self.requests.replace_member(f"n-{self.second}", "uid 0"))
        self.write(removal_request_key(self.member_id(self.second)), REMOVE)
        self.assertEqual(self.voters(), self.hosts)

    def test_lock_without_a_lease(self) -> None:
        """It would block all changes for ever, so the nodes say how to delete it."""
        self.write(CHANGE, b"{}")
        plan = self.nodes[self.first].view.report().plan
        self.assertEqual(plan.code, "E2D-H20")
        self.assertIn("`e2d etcdctl del /.e2d/change`", plan.remedy)


@thorough
class ConfirmedTests(ConfirmedCase):
    """A command counts, whatever becomes of the node that took it."""

    def test_node_is_removed_first(self) -> None:
        """The shrink goes on without it."""
        taker, other = self.followers
        chosen = [f"n-{taker}", f"n-{other}"]
        self.told(self.nodes[taker].requests.scale(1, "uid 0", chosen))
        self.kill(taker)
        self.run_for(60)
        self.assertEqual(len(self.voters()), 1)

    def test_full_disk(self) -> None:
        """The other nodes keep the confirmation that this one cannot save."""
        taker, other = self.followers
        self.world.machines[taker].mount.disk.full = "no space left on device"
        self.told(self.nodes[taker].requests.remove_member(f"n-{other}", "uid 0"))
        self.run_for(30)
        self.assertNotIn(other, self.voters())

    def test_two_nodes_at_once(self) -> None:
        """Neither command overwrites the other's confirmation."""
        for host in (self.first, self.second):
            replacing = self.nodes[host].requests.replace_member(f"n-{host}", "uid 0")
            Deferred.fromCoroutine(replacing)
        self.run_for(10)
        self.assertEqual(len(self.nodes[self.third].view.report().cluster.leaving), 2)


@thorough
class ConfiguredTests(ConfirmedCase):
    """A size that the configurations agree on needs no command."""

    def configure(self, size: int, *hosts: str) -> None:
        """Restart one e2d after the other with another ``requiredClusterSize``."""
        for host in hosts:
            self.kill(host)
            self.start_again(host, required_size=size)
            self.run_for(6)

    def assert_in_force(self, size: int) -> None:
        """All nodes have this target size, and ignore no key."""
        for host in self.hosts:
            self.assertEqual(self.nodes[host].view.report().cluster.size, size)
            self.assertNotIn("is ignored", self.warnings(host))

    def test_growth(self) -> None:
        """The node with the old configuration believes the majority."""
        self.configure(5, *self.followers)
        self.configure(3, self.leader())  # so that one of those two coordinates
        self.assert_in_force(5)

    def test_shrink_is_undone(self) -> None:
        """A majority can raise the size again while the voters are still there."""
        client = self.world.client(self.leader())
        lease = self.successResultOf(Deferred.fromCoroutine(client.grant_lease(600)))
        self.successResultOf(Deferred.fromCoroutine(client.put(CHANGE, b"{}", lease)))
        self.configure(1, *self.hosts)
        self.assert_in_force(1)
        self.configure(3, *self.followers)
        self.configure(1, self.leader())  # so that one of those two coordinates
        self.assert_in_force(3)

    def test_node_dies_meanwhile(self) -> None:
        """A shrink that nobody could confirm in time goes on when all are back."""
        first, last = self.followers
        self.configure(1, self.leader(), first)
        self.kill(last)
        self.write(SIZE, b'{"size":1,"configured":1}')
        self.assertEqual(self.voters(), self.hosts)
        self.start_again(last, required_size=1)
        self.run_for(40)
        self.assertEqual(len(self.voters()), 1)
