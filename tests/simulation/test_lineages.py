"""Two clusters with the same name meet: both go on, and nothing is decided for them."""

from __future__ import annotations

from collections.abc import Sequence

from twisted.trial.unittest import SynchronousTestCase

from e2d.api.metrics import ReportCollector
from simulation.cluster.simulation import ClusterSimulation
from simulation.fake_daemon import FakeDaemon
from tests.options import slow, thorough

ALARM = 'e2d_plan_code{code="E2D-H14"} 1.0'


def met(seed: int) -> ClusterSimulation:
    """
    Two groups of three machines found a cluster each, and then meet.

    They have the same cluster name, and wait for each other until ``bootstrapTimeout``.
    """
    simulation = ClusterSimulation(seed=seed, size=3)
    for _ in range(3):
        simulation.add_host(named=True)
    for here in simulation.hosts[:3]:
        for there in simulation.hosts[3:]:
            simulation.cut(here, there)
            simulation.cut(there, here)
    for host in simulation.hosts:
        simulation.start(host)
    simulation.run(60.0)
    assert simulation.world.serving_clusters() == ()
    simulation.run(simulation.policy.bootstrap_timeout + 60.0)
    assert len(simulation.world.serving_clusters()) == 2
    assert alarming(simulation) == []
    simulation.heal()
    simulation.run(30.0)
    return simulation


def alarming(simulation: ClusterSimulation) -> Sequence[str]:
    """The nodes whose metrics show two clusters."""
    found = []
    for host in simulation.hosts:
        if host.daemon is None:
            continue
        daemon = FakeDaemon()
        daemon.current = host.daemon.view.report()
        _, told = ReportCollector(daemon).exposition("")
        if ALARM in told.decode().splitlines():
            found.append(host.name)
    return found


class TwoClustersTests(SynchronousTestCase):
    """Clusters of two lineages, or of two generations of one, are in the same ring."""

    @slow
    def test_each_node_says_so(self) -> None:
        """The metrics of all nodes show it, and only after the clusters have met."""
        simulation = met(1)
        names = [host.name for host in simulation.hosts]
        self.assertEqual(alarming(simulation), names)
        simulation.end()

    @thorough
    def test_nothing_is_changed(self) -> None:
        """Neither cluster removes or adds a member, and no data is set aside."""
        simulation = met(2)
        world = simulation.world
        fresh = simulation.add_host(named=True)
        simulation.start(fresh)
        for lost in (simulation.hosts[0], simulation.hosts[3]):
            simulation.kill(lost)
            world.kill(lost.name)
        simulation.run(4 * simulation.policy.evict_after)
        changes = [change.told for change in world.membership_history()]
        self.assertEqual(changes, [])
        self.assertEqual(len(world.serving_clusters()), 2)
        disks = [host.machine.mount.disk for host in simulation.hosts]
        self.assertEqual([len(disk.aside) for disk in disks], [0] * 7)
        self.assertIs(fresh.machine.process is None, True)
        simulation.end()

    @thorough
    def test_one_gives_way(self) -> None:
        """Once an operator has decided, the other cluster goes on by itself."""
        simulation = met(3)
        world = simulation.world
        kept, lost = simulation.hosts[:3], simulation.hosts[3:]
        for host in (*lost, kept[0]):
            simulation.kill(host)
            world.kill(host.name)
            world.replace_machine(host.name)
        simulation.start(lost[0])
        simulation.run(4 * simulation.policy.evict_after)
        self.assertEqual(alarming(simulation), [])
        self.assertIs(lost[0].machine.process is None, False)
        self.assertEqual(len(world.serving_clusters()), 1)
        simulation.end()
