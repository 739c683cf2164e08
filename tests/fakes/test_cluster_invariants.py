"""What the invariants of simulated clusters allow and what they forbid."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.etcd_keys import (
    CHANGE,
    SIZE,
    SizeInForce,
    encode_change,
    encode_size,
)
from e2d.interfaces import Put
from e2d.model import EtcdMember, EtcdStart, InitialState, MemberID, NodeName, Pause
from simulation.cluster.daemon import Host
from simulation.cluster.invariants import ClusterInvariants
from simulation.cluster.removals import Replacements
from simulation.cluster.simulation import ClusterSimulation
from simulation.etcd.member import Entry
from simulation.swim.simulation import PropertyViolated
from tests.options import thorough


class ChecksCase(SynchronousTestCase):
    """A cluster of three machines that serves. One member is about to be removed."""

    def setUp(self) -> None:
        """Start the cluster."""
        self.simulation = ClusterSimulation(seed=1, size=3)
        self.replacements = Replacements(self.simulation)
        self.simulation.watches.append(self.replacements.look)
        self.checks = ClusterInvariants(self.simulation)
        self.checks.watch()
        for host in self.simulation.hosts:
            self.simulation.start(host)
        self.simulation.run(15.0)
        (cluster_id,) = self.simulation.world.serving_clusters()
        self.consensus = self.simulation.world.clusters[cluster_id]
        name = self.simulation.world.leader_of(cluster_id)
        self.host = next(h for h in self.simulation.hosts if h.name != name)
        held = self.host.machine.mount.disk.etcd
        assert held is not None
        assert held.node.entry is not None
        self.member: EtcdMember = held.node.entry
        self.addCleanup(self.simulation.end)

    def crash(self, host: Host) -> None:
        """Switch a machine off."""
        self.simulation.kill(host)
        self.simulation.world.kill(host.name)

    def lasted(self) -> float | None:
        """For how long the member may have been known to be replaced."""
        return self.replacements.known_for(self.member, self.simulation.policy)

    def append(self, entry: Entry) -> None:
        """Append an entry to the log of the cluster."""
        assert self.consensus.leader is not None
        self.consensus.append(self.consensus.nodes[self.consensus.leader], entry)

    def remove(self) -> None:
        """Remove the member, and let the invariants be checked."""
        self.append(lambda replica: replica.member_list.remove(self.member.member_id))
        self.simulation.run(0.1)

    def send(self) -> None:
        """Send the removal, without effect so far."""
        for told in self.simulation.removals:
            told(self.member.member_id)

    def removed(self, member_id: MemberID) -> bool:
        """Whether the member was removed, without any objection."""
        assert self.consensus.leader is not None
        member_list = self.consensus.nodes[self.consensus.leader].replica.member_list
        return member_list.removed(member_id)

    def violated(self, act: Callable[[], None]) -> str:
        """The invariant that an action violates."""
        return self.assertRaises(PropertyViolated, act).property


@thorough
class ReplacementsTests(ChecksCase):
    """`Replacements`: see its Note [When a member counts as replaced]."""

    def test_nobody(self) -> None:
        """Neither a host with the member's data nor one that is off replaces it."""
        self.assertIsNone(self.lasted())
        self.crash(self.host)
        self.simulation.run(20.0)
        self.assertIsNone(self.lasted())

    def test_another_machine(self) -> None:
        """A new machine replaces the member from the moment that its daemon runs."""
        self.crash(self.host)
        self.simulation.world.replace_machine(self.host.name)
        self.simulation.run(20.0)
        self.assertIsNone(self.lasted())
        self.simulation.start(self.host)
        self.simulation.run(10.0)
        lasted = self.lasted()
        assert lasted is not None
        self.assertAlmostEqual(lasted, 10.0, delta=1.0)

    def test_away_for_a_moment(self) -> None:
        """
        A short absence of the replacement does not count; after a long one the time
        starts anew.
        """
        self.crash(self.host)
        self.simulation.world.replace_machine(self.host.name)
        self.simulation.start(self.host)
        self.simulation.run(10.0)
        self.simulation.kill(self.host)
        self.simulation.run(3.0)
        self.simulation.start(self.host)
        self.simulation.run(1.0)
        lasted = self.lasted()
        assert lasted is not None
        self.assertGreater(lasted, 12.0)
        self.simulation.kill(self.host)
        self.simulation.run(self.simulation.ring.settled + 1.0)
        self.simulation.start(self.host)
        self.simulation.run(1.0)
        lasted = self.lasted()
        assert lasted is not None
        self.assertLess(lasted, 3.0)

    def test_a_disk_that_cannot_be_read(self) -> None:
        """
        While its disk can't be read the last report of a node counts, but no new time
        begins.
        """
        self.crash(self.host)
        self.simulation.world.replace_machine(self.host.name)
        self.simulation.start(self.host)
        self.simulation.run(10.0)
        self.simulation.world.break_disk(self.host.name)
        self.simulation.run(15.0)
        lasted = self.lasted()
        assert lasted is not None
        self.assertGreater(lasted, 24.0)
        self.simulation.kill(self.host)
        self.simulation.run(60.0)
        self.simulation.start(self.host)
        self.simulation.run(10.0)
        self.assertIsNone(self.lasted())

    def test_not_mounted(self) -> None:
        """
        A node that misses its disk replaces the member only after the patience is over.
        """
        self.crash(self.host)
        self.simulation.world.unmount(self.host.name)
        self.simulation.start(self.host)
        self.simulation.run(10.0)
        lasted = self.lasted()
        assert lasted is not None
        patience = self.simulation.policy.missing_patience
        self.assertAlmostEqual(lasted, 10.0 - patience, delta=1.0)

    def test_at_its_address(self) -> None:
        """A new machine that is configured with the member's address replaces it."""
        self.crash(self.host)
        newcomer = self.simulation.add_host(named=True, address=self.host.number)
        self.simulation.start(newcomer)
        self.simulation.run(10.0)
        self.assertIsNotNone(self.lasted())

    def test_one_after_the_other(self) -> None:
        """One replacement may take over from another."""
        self.crash(self.host)
        double = self.simulation.add_host(named=True, address=self.host.number)
        self.simulation.start(double)
        self.simulation.run(15.0)
        self.crash(double)
        double.gone = True
        self.simulation.world.replace_machine(self.host.name)
        self.simulation.run(2.0)
        self.simulation.start(self.host)
        self.simulation.run(12.0)
        lasted = self.lasted()
        assert lasted is not None
        self.assertApproximates(lasted, 29.0, 1.0)

    def test_one_long_after_the_other(self) -> None:
        """If there was no replacement for a while, the time starts anew."""
        self.crash(self.host)
        double = self.simulation.add_host(named=True, address=self.host.number)
        self.simulation.start(double)
        self.simulation.run(5.0)
        self.crash(double)
        self.simulation.world.replace_machine(self.host.name)
        self.simulation.run(self.simulation.ring.missed + 2.0)
        self.simulation.start(self.host)
        self.simulation.run(5.0)
        lasted = self.lasted()
        assert lasted is not None
        self.assertApproximates(lasted, 5.0, 1.0)

    def test_elsewhere(self) -> None:
        """A new machine at an address of its own replaces no member."""
        self.crash(self.host)
        self.simulation.start(self.simulation.add_host(named=True))
        self.simulation.run(10.0)
        self.assertIsNone(self.lasted())


@thorough
class HasteTests(ChecksCase):
    """The property ``haste``."""

    def test_dead(self) -> None:
        """
        A dead member is not removed too early, even if another node waits for its
        place.
        """
        self.simulation.start(self.simulation.add_host(named=True))
        self.crash(self.host)
        self.simulation.run(50.0)
        self.assertEqual(self.violated(self.remove), "haste")

    def test_just_back(self) -> None:
        """
        A removal that was on its way may take effect just after the member is back.
        """
        self.crash(self.host)
        self.simulation.run(59.0)
        self.simulation.start(self.host)
        self.simulation.run(1.5)
        self.remove()
        self.assertTrue(self.removed(self.member.member_id))

    def test_back_for_a_while(self) -> None:
        """A member that takes part is not removed, however long it was away."""
        self.crash(self.host)
        self.simulation.run(59.0)
        self.simulation.start(self.host)
        self.simulation.run(6.0)
        self.assertEqual(self.violated(self.remove), "haste")

    def test_sent_in_time(self) -> None:
        """A removal that was sent before the member was back may take effect late."""
        self.crash(self.host)
        self.simulation.run(59.0)
        self.send()
        self.simulation.start(self.host)
        self.simulation.run(10.0)
        self.remove()
        self.assertTrue(self.removed(self.member.member_id))

    def test_sent_too_early(self) -> None:
        """A removal that was sent too early is wrong, even if it takes effect late."""
        self.crash(self.host)
        self.simulation.run(50.0)
        self.send()
        self.simulation.run(9.5)
        self.assertEqual(self.violated(self.remove), "haste")

    def test_sent_again(self) -> None:
        """A removal that is sent again is judged by what is known then."""
        self.crash(self.host)
        self.simulation.run(59.0)
        self.send()
        self.simulation.start(self.host)
        self.simulation.run(10.0)
        self.send()
        self.assertEqual(self.violated(self.remove), "haste")

    def test_gone_for_good(self) -> None:
        """
        A machine that is off for good makes no difference, because no node can know it.
        """
        self.crash(self.host)
        self.host.gone = True
        self.simulation.run(50.0)
        self.assertEqual(self.violated(self.remove), "haste")

    def test_just_replaced(self) -> None:
        """A member is not removed just after its replacement started."""
        self.crash(self.host)
        self.simulation.world.replace_machine(self.host.name)
        self.simulation.run(35.0)
        self.simulation.start(self.host)
        self.simulation.run(10.0)
        self.assertEqual(self.violated(self.remove), "haste")

    def test_not_mounted(self) -> None:
        """A member is not removed while its disk may come back."""
        self.crash(self.host)
        self.simulation.world.unmount(self.host.name)
        self.simulation.start(self.host)
        self.simulation.run(50.0)
        self.assertEqual(self.violated(self.remove), "haste")

    def test_replaced_by_who_is_frozen(self) -> None:
        """A replacement that was stopped a moment ago still counts."""
        self.crash(self.host)
        self.simulation.world.replace_machine(self.host.name)
        self.simulation.start(self.host)
        self.simulation.run(28.0)
        self.simulation.pause(self.host)
        self.simulation.run(4.0)
        self.remove()
        self.assertTrue(self.removed(self.member.member_id))

    def test_replaced(self) -> None:
        """A member whose machine was replaced is removed soon, by e2d itself."""
        self.crash(self.host)
        self.simulation.world.replace_machine(self.host.name)
        self.simulation.start(self.host)
        self.simulation.run(40.0)
        self.assertTrue(self.removed(self.member.member_id))

    def test_another_disk_is_mounted_over_it(self) -> None:
        """
        A member whose disk was mounted over may be removed.

        While the first disk was away, the node joined with the disk below it. When the
        first is mounted again, its old member was removed meanwhile, so its data is set
        aside, and the node reports that its data is lost.
        """
        simulation, world = self.simulation, self.simulation.world
        self.crash(self.host)
        world.unmount(self.host.name)
        simulation.start(self.host)
        simulation.run(simulation.policy.missing_patience + 60.0)
        held = self.host.machine.mount.disk.etcd
        assert held is not None
        joined = held.node.member_id
        self.crash(self.host)
        world.mount(self.host.name)
        simulation.start(self.host)
        simulation.run(40.0)
        self.assertTrue(self.removed(joined))


@thorough
class BoundTests(ChecksCase):
    """The property ``bound``."""

    def agree(self, size: int) -> None:
        """An operator sets the size of the cluster."""
        value = encode_size(SizeInForce(size=size, configured=3))
        self.append(lambda replica: replica.store.put(Put(SIZE, value)))

    def add_voter(self) -> None:
        """Add a fourth voter."""
        fourth = evolve(self.member, member_id=MemberID(4), peer_urls=("http://n4:1",))
        self.append(lambda replica: replica.member_list.add(fourth))

    def look(self) -> None:
        """Let the invariants be checked."""
        self.simulation.run(0.0)

    def test_one_too_many(self) -> None:
        """There are never more voters than the size in force."""
        self.agree(5)
        self.agree(3)
        self.add_voter()
        self.assertEqual(self.violated(self.look), "bound")

    def test_when_it_was_agreed(self) -> None:
        """The size at the time of the change counts."""
        self.agree(5)
        self.add_voter()
        self.agree(3)
        self.look()
        self.assertEqual(len(self.consensus.history[-1].voters_after), 4)


@thorough
class TwoClustersTests(ChecksCase):
    """The property ``two clusters``."""

    def setUp(self) -> None:
        """All machines are switched off."""
        super().setUp()
        for host in self.simulation.hosts:
            self.crash(host)

    def found_another(self) -> None:
        """An operator starts another cluster by hand."""
        host = self.simulation.add_host(named=True)
        name = NodeName(host.name)
        start = EtcdStart(
            name=name,
            peers=((name, host.machine.peer_url),),
            token="another",
            state=InitialState.NEW,
        )
        server = self.simulation.world.server(host.name)
        self.successResultOf(Deferred.fromCoroutine(server.start(start)))
        self.simulation.run(5.0)

    def test_while_a_disk_is_left(self) -> None:
        """It is a violation while one machine with data may come back."""
        self.host.gone = True
        self.assertEqual(self.violated(self.found_another), "two clusters")

    def test_when_all_are_gone(self) -> None:
        """It is allowed once all machines with data are gone for good."""
        for host in self.simulation.hosts:
            host.gone = True
        self.found_another()
        self.assertEqual(len(self.simulation.world.clusters), 2)
        self.assertEqual(len(self.simulation.world.serving_clusters()), 1)


@thorough
class PauseTests(ChecksCase):
    """The property ``pause``."""

    def setUp(self) -> None:
        """An operator pauses a node."""
        super().setUp()
        self.pause = Pause(until_at=datetime(2100, 1, 1, tzinfo=UTC), by="uid 0")
        self.host.machine.mount.disk.pause = self.pause
        self.checks.hold(self.host)
        self.simulation.run(self.simulation.ring.settled + 1.0)

    def change(self) -> None:
        """Another node that holds the key changes the membership."""
        other = next(h for h in self.simulation.hosts if h is not self.host)
        node_id = other.machine.mount.disk.node_id
        value = encode_change(node_id, "add somebody")
        self.append(lambda replica: replica.store.put(Put(CHANGE, value)))
        assert other.daemon is not None
        self.checks.asked(other.daemon, "add_learner", True)
        self.simulation.run(0.0)

    def test_paused(self) -> None:
        """Nobody may change the membership."""
        self.assertEqual(self.violated(self.change), "pause")

    def test_let_go(self) -> None:
        """Changes are allowed after the pause has ended."""
        self.checks.let_go(self.host)
        self.change()

    def test_another_disk(self) -> None:
        """They are allowed if another disk without the pause is mounted."""
        self.crash(self.host)
        self.simulation.world.replace_machine(self.host.name)
        self.simulation.start(self.host)
        self.simulation.run(1.0)
        self.change()

    def test_back_again(self) -> None:
        """They are allowed until the daemon of the paused node has been heard again."""
        self.simulation.kill(self.host)
        self.simulation.run(5.0)
        self.simulation.start(self.host)
        self.simulation.run(1.0)
        self.change()
