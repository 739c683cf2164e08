"""A node that was heard and is silent now keeps others from founding a cluster."""

from __future__ import annotations

from collections.abc import Sequence

from twisted.trial.unittest import SynchronousTestCase

from e2d.model import (
    BootstrapPhase,
    BootstrapProposal,
    BootstrapRecord,
    InitialMember,
    NodeName,
)
from e2d.model.codes import Code
from simulation.cluster.daemon import Host
from simulation.cluster.gossip_ring import gossip_ring
from simulation.cluster.invariants import ClusterInvariants
from simulation.cluster.scenario import unconverged
from simulation.cluster.simulation import ClusterSimulation
from tests.options import slow, thorough


def codes(hosts: Sequence[Host]) -> set[str | None]:
    """The codes of the nodes' plans."""
    plans = [
        host.daemon.view.report().plan for host in hosts if host.daemon is not None
    ]
    return {None if plan is None else plan.code for plan in plans}


def switch_off(simulation: ClusterSimulation, *hosts: Host) -> None:
    """Switch machines off."""
    for host in hosts:
        simulation.kill(host)
        simulation.world.kill(host.name)


class BoundTests(SynchronousTestCase):
    """A founder does not know that all founders have acknowledged the proposal."""

    def setUp(self) -> None:
        """Two founders start their cluster, and the third never hears of it."""
        simulation = ClusterSimulation(seed=1, size=3, make_ring=gossip_ring)
        self.simulation = simulation
        ClusterInvariants(simulation).watch()
        for _ in range(3):
            simulation.add_host(named=simulation.hosts[0].named)
        hosts = sorted(
            simulation.hosts, key=lambda host: host.machine.mount.disk.node_id
        )
        self.founders, self.bound, self.rest = hosts[:2], hosts[2], hosts[3:]
        # Nobody has one of them for a seed, so that keeps nobody from founding.
        for host in hosts[:3]:
            host.gone = True
        for host in self.rest:
            simulation.start(host)
        for host in hosts[:3]:
            host.gone = False
        simulation.start(self.bound)
        simulation.run(0.2)
        for host in self.founders:
            simulation.start(host)
        simulation.watches.append(self.cut)
        simulation.run(20.0)
        self.assertEqual(len(simulation.world.serving_clusters()), 1)
        disk = self.bound.machine.mount.disk
        self.assertIs(disk.agreement.phase, BootstrapPhase.ACKNOWLEDGED)

    def tearDown(self) -> None:
        """Nothing is left of it."""
        self.simulation.end()

    def cut(self) -> None:
        """Cut it off as soon as the proposal is committed."""
        disk = self.founders[0].machine.mount.disk
        if disk.agreement.phase in (BootstrapPhase.COMMITTED, BootstrapPhase.STARTED):
            self.simulation.watches.remove(self.cut)
            for one in self.founders:
                for other in (self.bound, *self.rest):
                    self.simulation.cut(one, other)
                    self.simulation.cut(other, one)

    @thorough
    def test_cut_off(self) -> None:
        """The others serve elsewhere; it withdraws, and stays bound."""
        self.simulation.run(2 * self.simulation.policy.bootstrap_timeout)
        disk = self.bound.machine.mount.disk
        self.assertEqual(len(disk.agreement.withdrawn), 1)
        self.assertEqual(codes(self.rest), {Code.AGREEING.value})
        self.simulation.heal()
        self.simulation.run(120.0)
        self.assertEqual(len(self.simulation.world.clusters), 1)
        self.assertEqual(codes(self.rest), {Code.NO_SEAT.value})

    @thorough
    def test_switched_off(self) -> None:
        """The others are switched off, and come back with their data."""
        switch_off(self.simulation, *self.founders)
        self.simulation.heal()
        self.simulation.run(2 * self.simulation.policy.bootstrap_timeout)
        self.assertEqual(codes(self.rest), {Code.AGREEING.value})
        for host in self.founders:
            self.simulation.start(host)
        self.simulation.run(60.0)
        self.assertEqual(len(self.simulation.world.clusters), 1)

    @thorough
    def test_it_falls_silent_itself(self) -> None:
        """
        Its acknowledgement counts until another ``discovery.bootstrapTimeout`` has
        passed.
        """
        self.simulation.run(90.0)
        switch_off(self.simulation, self.bound)
        self.simulation.run(self.simulation.policy.bootstrap_timeout - 30.0)
        self.assertEqual(codes(self.rest), {Code.AGREEING.value})
        self.assertEqual(len(self.simulation.world.clusters), 1)

    @thorough
    def test_a_person_decides(self) -> None:
        """
        The others' disks are lost for good, and an operator moves its directory away.
        """
        switch_off(self.simulation, *self.founders)
        for host in self.founders:
            self.simulation.world.replace_machine(host.name)
        self.simulation.run(90.0)
        self.assertEqual(codes(self.rest), {Code.AGREEING.value})
        self.simulation.stop(self.bound, lambda: None)
        self.simulation.run(5.0)
        self.simulation.world.replace_machine(self.bound.name)
        self.simulation.start(self.bound)
        # What the two had said counts for one timeout, that they are seeds for another.
        self.simulation.run(2 * self.simulation.policy.bootstrap_timeout)
        self.assertEqual(len(self.simulation.world.serving_clusters()), 1)


class LostProposerTests(SynchronousTestCase):
    """The proposer's disk is lost when it has told only one of two founders."""

    @slow
    def test_a_new_machine(self) -> None:
        """No new machine is needed: the founder that was not told withdraws as well."""
        simulation = ClusterSimulation(seed=5, size=3)
        ClusterInvariants(simulation).watch()
        hosts = sorted(
            simulation.hosts, key=lambda host: host.machine.mount.disk.node_id
        )
        disks = [host.machine.mount.disk for host in hosts]
        named = [
            InitialMember(
                node_id=disk.node_id,
                name=NodeName(host.name),
                peer_url=host.machine.peer_url,
            )
            for host, disk in zip(hosts, disks, strict=True)
        ]
        founding = BootstrapProposal(
            proposal_id="f00d" * 8,
            cluster_name=simulation.policy.cluster_name,
            lineage="f00d" * 4,
            generation=1,
            required_size=3,
            proposer=disks[0].node_id,
            members=tuple(named),
        )
        disks[1].agreement = BootstrapRecord(
            proposal=founding, phase=BootstrapPhase.ACKNOWLEDGED
        )
        simulation.world.replace_machine(hosts[0].name)
        for host in hosts:
            simulation.start(host)
        simulation.run(simulation.policy.proposer_patience - 10.0)
        self.assertEqual(simulation.world.clusters, {})
        simulation.run(40.0)
        self.assertIsNone(unconverged(simulation))
        simulation.end()


class UnmountedTests(SynchronousTestCase):
    """The only node with data starts without its disk."""

    @slow
    def test_switched_off_to_be_repaired(self) -> None:
        """
        Nodes that have heard of the data wait until it is back, however long it takes.
        """
        simulation = ClusterSimulation(seed=3, size=3)
        ClusterInvariants(simulation).watch()
        for host in simulation.hosts:
            simulation.start(host)
        simulation.run(60.0)
        self.assertIsNone(unconverged(simulation))
        holder, *others = simulation.hosts
        switch_off(simulation, holder, *others)
        for host in others:
            simulation.world.replace_machine(host.name)
        simulation.world.unmount(holder.name)
        others.append(simulation.add_host(named=holder.named))
        simulation.start(holder)
        simulation.run(simulation.policy.missing_patience + 20.0)
        for host in others:
            simulation.start(host)
        simulation.run(30.0)
        self.assertEqual(codes(others), {Code.DATA_UNCLEAR.value})
        switch_off(simulation, holder)
        simulation.run(2 * simulation.policy.bootstrap_timeout)
        self.assertEqual(codes(others), {Code.DATA_UNCLEAR.value})
        simulation.world.mount(holder.name)
        simulation.start(holder)
        simulation.run(60.0)
        self.assertEqual(codes(others), {Code.NOT_INVITED.value})
        self.assertEqual(len(simulation.world.clusters), 1)
        simulation.end()
