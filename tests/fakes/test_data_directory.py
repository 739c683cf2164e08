"""Tests of `simulation.etcd.data_directory`: it keeps the contract of the real one."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from e2d.interfaces import IEtcdDataDirectory
from e2d.model import ClusterID, HoldsMember, MemberID, Missing, NodeID
from simulation.contracts.restored_data import RESTORED, RestoredDataContract
from simulation.etcd.data_directory import (
    EtcdData,
    FakeDataDirectory,
    FakeDisk,
    FakeMount,
)
from simulation.etcd.member import RULES, FakeEtcd, Logged


class ContractTests(RestoredDataContract, SynchronousTestCase):
    """`FakeDataDirectory` keeps the contract."""

    def make(self) -> IEtcdDataDirectory:
        """Mount a new disk."""
        self.disk = FakeDisk(NodeID("0123456789abcdef"))
        self.mount = FakeMount(self.disk)
        return FakeDataDirectory(self.mount)

    def etcd_lives(self) -> HoldsMember:
        """One entry in its log is enough."""
        node = FakeEtcd(MemberID(0xB1), "n1", RULES[(3, 5)])
        node.extend(Logged(1, lambda _: None))
        self.disk.etcd = EtcdData(ClusterID(0xC0), node)
        return self.disk.etcd.holds

    def lose_member(self) -> None:
        """Delete ``member/``."""
        self.disk.lose_member()

    def restore(self) -> None:
        """Make the data on another disk."""
        other = FakeDisk(self.disk.node_id)
        other.write(RESTORED)
        self.disk.restoring = other.etcd

    def count_aside(self) -> int:
        """As the disk lists them."""
        return len(self.disk.aside)

    def test_failure(self) -> None:
        """It can be told to fail."""
        self.disk.failing = "/d: disk on fire"
        self.assertEqual(self.refused(self.directory.node_id()), "/d: disk on fire")

    def test_missing_since(self) -> None:
        """It remembers since when the data has been missing."""
        self.mount.breadcrumb = HoldsMember(
            member_id=MemberID(0xB1), cluster_id=ClusterID(0xC0), name=None
        )
        first = self.done(self.directory.examine(5.0))
        assert isinstance(first, Missing)
        self.assertEqual(first.since, 5.0)
        self.assertEqual(self.done(self.directory.examine(7.0)), first)


class DescribedDataTests(ContractTests):
    """Data that a test describes behaves like data that an etcd wrote."""

    def etcd_lives(self) -> HoldsMember:
        """No etcd has written it."""
        holds = HoldsMember(
            member_id=MemberID(0xB1), cluster_id=ClusterID(0xC0), name=None
        )
        self.disk.write(holds)
        return holds
