"""Tests of `simulation.cluster.expendable_disks`."""

from __future__ import annotations

from collections.abc import Sequence

from twisted.trial.unittest import SynchronousTestCase

from simulation.cluster.daemon import Host
from simulation.cluster.expendable_disks import SETTLED, ExpendableDisks
from simulation.cluster.simulation import ClusterSimulation
from simulation.etcd.data_directory import DiskCopy
from tests.options import thorough


class DisksCase(SynchronousTestCase):
    """A cluster that serves."""

    size = 3

    def setUp(self) -> None:
        """Start the cluster."""
        self.simulation = ClusterSimulation(seed=1, size=self.size)
        self.spares = ExpendableDisks(self.simulation, False)
        for host in self.simulation.hosts:
            self.simulation.start(host)
        self.simulation.run(30.0)
        self.addCleanup(self.simulation.end)

    def fall_behind(self, *hosts: Host) -> None:
        """Let the others write while a member is away."""
        self.switch_off(*hosts)
        self.simulation.run(20.0)

    def switch_off(self, *hosts: Host) -> None:
        """Switch a machine off."""
        for host in hosts:
            self.simulation.kill(host)
            self.simulation.world.kill(host.name)

    def lose(self, host: Host) -> None:
        """Replace the disk of a machine."""
        self.switch_off(host)
        self.simulation.world.replace_disk(host.name)

    def spared(self) -> Sequence[int]:
        """The numbers of the hosts whose disks may be lost."""
        return [
            host.number for host in self.simulation.hosts if self.spares.may_lose(host)
        ]

    def snapshot(self, host: Host) -> DiskCopy:
        """Take a snapshot of a machine with data."""
        copy = self.simulation.world.copy(host.name)
        assert copy is not None
        return copy


@thorough
class ThreeTests(DisksCase):
    """One disk of three may be lost."""

    def test_any_of_them(self) -> None:
        """Any disk may be lost while all members have the whole log."""
        self.assertEqual(self.spared(), [1, 2, 3])

    def test_no_second_one(self) -> None:
        """A second disk may not be lost."""
        first, second, third = self.simulation.hosts
        self.lose(first)
        self.assertFalse(self.spares.may_lose(second))
        self.assertFalse(self.spares.may_lose(third))

    def test_one_of_two_that_have_all_of_it(self) -> None:
        """If the third member is behind, one of the other two may still be lost."""
        behind = self.simulation.hosts[2]
        self.fall_behind(behind)
        self.assertEqual(self.spared(), [1, 2, 3])
        self.switch_off(*self.simulation.hosts)
        self.assertEqual(self.spared(), [1, 2, 3])

    def test_not_the_only_one_that_has_all_of_it(self) -> None:
        """The only mounted disk with the whole log may not be lost."""
        first, second, third = self.simulation.hosts
        self.fall_behind(third)
        self.switch_off(first)
        self.simulation.world.unmount(first.name)
        self.assertFalse(self.spares.may_lose(second))

    def test_who_has_moved_counts_as_lost_until_it_is_known_where_it_is(self) -> None:
        """A member that moved counts as lost until the others know its new address."""
        first, second, third = self.simulation.hosts
        self.assertTrue(self.spares.may_move(first))
        self.switch_off(first)
        self.simulation.move(first)
        self.assertFalse(self.spares.may_move(second))
        self.assertFalse(self.spares.may_lose(third))
        self.simulation.start(first)
        self.simulation.run(30.0)
        self.assertTrue(self.spares.may_move(second))
        self.assertTrue(self.spares.may_lose(third))

    def test_only_voters_move(self) -> None:
        """A machine without data has no membership to keep, so it does not move."""
        other = self.simulation.add_host(named=True)
        self.assertFalse(self.spares.may_move(other))

    def test_where_nobody_has_data(self) -> None:
        """Before the bootstrap only a minority of the founders may be lost."""
        spares = ExpendableDisks(ClusterSimulation(seed=1, size=3), False)
        host = self.simulation.hosts[0]
        self.assertTrue(spares.may_lose(host))
        self.assertFalse(spares.may_lose(host))

    def test_reckless(self) -> None:
        """With ``reckless`` any disk may be lost."""
        self.lose(self.simulation.hosts[0])
        spares = ExpendableDisks(self.simulation, True)
        self.assertTrue(spares.may_lose(self.simulation.hosts[1]))


@thorough
class SetBackTests(DisksCase):
    """When a snapshot of a machine may be restored."""

    def test_where_the_others_have_all_of_it(self) -> None:
        """It may if the others have the whole log."""
        first = self.simulation.hosts[0]
        copy = self.snapshot(first)
        self.simulation.run(10.0)
        self.assertTrue(self.spares.may_set_back(first, copy))

    def test_not_where_another_is_behind(self) -> None:
        """It may not if another member is behind: together they would be a majority."""
        first, _, behind = self.simulation.hosts
        copy = self.snapshot(first)
        self.fall_behind(behind)
        self.assertTrue(self.spares.may_lose(first))
        self.assertFalse(self.spares.may_set_back(first, copy))

    def test_not_another_disk(self) -> None:
        """It may not if another disk is mounted now."""
        first = self.simulation.hosts[0]
        copy = self.snapshot(first)
        self.lose(first)
        self.assertFalse(self.spares.may_set_back(first, copy))

    def test_who_was_set_back_does_not_count_before_it_has_settled(self) -> None:
        """A restored member counts as lost until it has caught up."""
        first, second, _ = self.simulation.hosts
        copy = self.snapshot(first)
        self.simulation.run(10.0)
        self.simulation.world.set_back(first.name, copy)
        self.assertFalse(self.spares.may_lose(second))
        self.simulation.run(60.0)
        self.assertGreater(60.0, SETTLED)
        self.assertTrue(self.spares.may_lose(second))


@thorough
class FiveTests(DisksCase):
    """Two disks of five may be lost."""

    size = 5

    def test_two_behind(self) -> None:
        """A snapshot may be restored only if three other members have the whole log."""
        first, second, third, _, fifth = self.simulation.hosts
        copy = self.snapshot(first)
        self.fall_behind(fifth)
        self.assertTrue(self.spares.may_set_back(first, copy))
        self.fall_behind(third)
        self.assertFalse(self.spares.may_set_back(first, copy))
        self.lose(first)
        self.assertTrue(self.spares.may_lose(second))
        self.lose(second)
        self.assertEqual(self.spared(), [1, 2])
