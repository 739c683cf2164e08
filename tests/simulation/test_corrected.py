"""The configuration of founders changes after they agreed, before etcd ever ran."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from simulation.cluster.daemon import Host
from simulation.cluster.simulation import ClusterSimulation
from simulation.etcd import process as etcd_process
from simulation.etcd.process import BootstrapFailed
from tests.options import slow, thorough


class CorrectedFounderTests(SynchronousTestCase):
    """The peer port of some founders is in use, and an operator corrects it."""

    def founded(self, wrong: int) -> ClusterSimulation:
        """Three nodes agree on a founding, and the etcds of so many can't start."""
        simulation = ClusterSimulation(seed=1, size=3)
        self.addCleanup(simulation.end)
        taken = {host.name for host in simulation.hosts[:wrong]}
        real = etcd_process.bootstrap

        def bootstrap(world: Any, machine: Any, disk: Any, start: Any) -> Any:  # noqa: ANN401 - handed on
            if machine.name in taken:
                words = "listen tcp 10.0.0.1:2380: bind: address already in use"
                raise BootstrapFailed(words)
            return real(world, machine, disk, start)

        self.patch(etcd_process, "bootstrap", bootstrap)
        for host in simulation.hosts:
            host.named = False
            simulation.start(host)
        simulation.run(60.0)
        taken.clear()
        for host in simulation.hosts[:wrong]:
            simulation.kill(host)
            simulation.world.kill(host.name)
        return simulation

    def ready(self, simulation: ClusterSimulation) -> int:
        """How many nodes serve in the end."""
        simulation.run(1800.0)
        daemons = [host.daemon for host in simulation.hosts if host.daemon is not None]
        return sum(daemon.view.report().ready for daemon in daemons)

    def move(self, simulation: ClusterSimulation, *hosts: Host) -> None:
        """Give nodes another ``peerAddr``."""
        for host in hosts:
            simulation.move(host)
            simulation.start(host)

    @thorough
    def test_one_that_moved(self) -> None:
        """The others serve, and make it a member at its new address."""
        simulation = self.founded(1)
        self.move(simulation, simulation.hosts[0])
        self.assertEqual(self.ready(simulation), 3)

    @slow
    def test_all_that_moved(self) -> None:
        """
        They report the old addresses, because no member serves that could add them.
        """
        simulation = self.founded(3)
        self.move(simulation, *simulation.hosts)
        simulation.run(60.0)
        for host in simulation.hosts:
            assert host.daemon is not None
            plan = host.daemon.view.report().plan
            self.assertEqual(plan.code, "E2D-W19")
            self.assertIn("set peerAddr back to", plan.remedy or "")

    @thorough
    def test_names(self) -> None:
        """A new ``overrideName`` does not change the founding that they agreed on."""
        simulation = self.founded(3)
        for host in simulation.hosts:
            host.named = True
            simulation.start(host)
        self.assertEqual(self.ready(simulation), 3)


class MovedFounderTests(SynchronousTestCase):
    """A founder is cut off before it hears that all founders have agreed."""

    def cut_off(self, simulation: ClusterSimulation) -> Host:
        """Cut off the first such founder; the others go on."""
        while simulation.now < 1100.0:
            simulation.run(0.01)
            for host in simulation.hosts:
                disk = simulation.world.machines[host.name].mount.disk
                founding = disk.agreement.proposal
                if founding is None or founding.proposer == disk.node_id:
                    continue
                assert not disk.agreement.started
                for other in simulation.hosts:
                    if other is not host:
                        simulation.cut(other, host)
                return host
        raise self.failureException("nobody agreed to anything")

    @thorough
    def test_comes_back_elsewhere(self) -> None:
        """It has started nothing, and becomes a member at its new address."""
        simulation = ClusterSimulation(seed=1, size=3)
        self.addCleanup(simulation.end)
        for host in simulation.hosts:
            host.named = False
            simulation.start(host)
        gone = self.cut_off(simulation)
        simulation.run(5.0)
        simulation.kill(gone)
        simulation.world.kill(gone.name)
        simulation.heal()
        simulation.run(60.0)
        simulation.move(gone)
        simulation.start(gone)
        simulation.run(3600.0)
        assert gone.daemon is not None
        self.assertTrue(gone.daemon.view.report().ready)
