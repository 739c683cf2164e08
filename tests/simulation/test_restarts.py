"""Rolling restarts of simulated clusters, with and without faults."""

from __future__ import annotations

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.interfaces import ClusterChangeRefused
from e2d.model import Pause
from simulation.cluster.daemon import Host
from simulation.cluster.fault_injector import FOR_EVER, FaultInjector
from simulation.cluster.parts import REAL_PARTS, DaemonParts
from simulation.cluster.scenario import unconverged
from simulation.cluster.simulation import keys_of
from simulation.swim.simulation import PropertyViolated
from tests.options import LONG, examples, slow, thorough
from tests.simulation.rolling import ALL_WANT, FAULTS, NO_LOCK, Roll, changed, daemon


def roll_with_faults(seed: int, parts: DaemonParts) -> None:
    """Each member is restarted exactly once, and alone."""
    roll = Roll((3, 5)[seed % 2], seed, parts)
    roll.simulation.latency = 0.2
    roll.order()
    for host in roll.hosts:
        daemon(host).wake()
    FaultInjector(roll.simulation, roll.checks, rate=0.2, faults=FAULTS).run(40.0)
    roll.reach("done")
    assert sorted(roll.stopped, key=roll.hosts.index) == roll.hosts, seed
    roll.simulation.end()


class SeededTests(SynchronousTestCase):
    """Daemons are killed and frozen, and requests are slow, late and lost."""

    seeds = range(60 if LONG else examples(2))

    def test_one_at_a_time(self) -> None:
        """The order is carried out all the same."""
        for seed in self.seeds:
            roll_with_faults(seed, REAL_PARTS)

    @thorough
    def test_the_lock_is_enough(self) -> None:
        """Nodes that all want to go first restart one at a time."""
        parts = changed(ALL_WANT)
        for seed in self.seeds:
            roll_with_faults(seed, parts)

    @slow
    def test_mutant(self) -> None:
        """If the lock is taken without a comparison, two of them restart at once."""
        parts = changed(ALL_WANT, NO_LOCK)
        with self.assertRaisesRegex(PropertyViolated, "two restart at once"):
            for seed in self.seeds:
                roll_with_faults(seed, parts)


class OrderTests(SynchronousTestCase):
    """One thing happens to an order."""

    def under_way(self, size: int) -> tuple[Roll, Host]:
        """A cluster whose first member has just stopped, and another of its hosts."""
        roll = Roll(size)
        roll.order()
        roll.until(lambda: roll.stopped)
        return roll, next(host for host in roll.hosts if host not in roll.stopped)

    @slow
    def test_leader_last(self) -> None:
        """The leader restarts last, and nothing is left behind."""
        roll = Roll(3)
        (consensus,) = roll.simulation.world.clusters.values()
        leader = consensus.leader
        roll.order()
        roll.reach("done")
        roll.run(5.0)
        last = daemon(roll.stopped[2]).view.report().cluster.status
        self.assertEqual(last and last.member_id, leader)
        self.assertIsNone(unconverged(roll.simulation))

    def test_alone(self) -> None:
        """A cluster of one just restarts."""
        roll = Roll(1)
        roll.order()
        roll.reach("done")
        self.assertEqual(roll.stopped, roll.hosts)

    @slow
    def test_two(self) -> None:
        """So does one that has two voters left."""
        roll = Roll(3)
        roll.switch_off(roll.hosts[2])
        roll.run(120.0)
        roll.order()
        self.assertEqual(len(roll.reach("done").restarted), 2)

    def test_membership_waits(self) -> None:
        """The member that restarts has the key for changes, with 1.0.0's value."""
        roll, _ = self.under_way(3)
        keys = keys_of(*roll.simulation.world.clusters.values())
        self.assertIn("restart its etcd", str(keys and keys.change))

    @thorough
    def test_not_back(self) -> None:
        """No other member restarts, though one could; not after its removal either."""
        roll, _ = self.under_way(5)
        roll.switch_off(roll.stopped[0])
        self.assertIn("removed before it came back", str(roll.reach("ended").reason))
        roll.run(20.0)
        self.assertEqual(len(roll.stopped), 1)

    @slow
    def test_needed(self) -> None:
        """No member restarts while the quorum depends on it."""
        roll, other = self.under_way(3)
        roll.switch_off(other)
        roll.run(50.0)
        self.assertIn("lose quorum", str(roll.reach("running").reason))
        self.assertEqual(len(roll.stopped), 1)

    @slow
    def test_paused(self) -> None:
        """A pause on any node holds the order until it ends."""
        roll, other = self.under_way(3)
        self.successResultOf(
            daemon(other).control.pause(Pause(until_at=FOR_EVER, by="me"))
        )
        roll.reach("blocked")
        roll.run(20.0)
        self.assertEqual(len(roll.stopped), 1)
        self.successResultOf(daemon(other).control.resume("me"))
        roll.reach("done")

    @slow
    def test_cancelled(self) -> None:
        """The member that restarts comes back, and no other follows."""
        roll, other = self.under_way(3)
        cancelled = Deferred.fromCoroutine(daemon(other).restarts.cancel("me"))
        roll.run(30.0)
        self.assertTrue(self.successResultOf(cancelled))
        self.assertEqual(
            (roll.reach("ended").reason, len(roll.stopped)), ("cancelled by me", 1)
        )

    @slow
    def test_withdrawn(self) -> None:
        """An interrupted command cancels its own order, and no other."""
        roll, other = self.under_way(3)
        earlier = Deferred.fromCoroutine(daemon(other).restarts.cancel("me", 0))
        own = Deferred.fromCoroutine(daemon(other).restarts.cancel("me", 1))
        roll.run(30.0)
        self.assertFalse(self.successResultOf(earlier))
        self.assertTrue(self.successResultOf(own))

    @slow
    def test_unheard(self) -> None:
        """No order is taken while the e2d of a voter is dead."""
        roll = Roll(3)
        roll.simulation.kill(roll.hosts[2])
        roll.run(40.0)
        self.failureResultOf(roll.order(), ClusterChangeRefused)
