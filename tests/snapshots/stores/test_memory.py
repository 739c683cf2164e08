"""Tests of the store in memory that other tests use."""

from __future__ import annotations

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from simulation.snapshot_store import MemorySnapshotStore
from tests.snapshots.stores.contract import StoreContract


class MemoryStoreTests(StoreContract, SynchronousTestCase):
    """`MemorySnapshotStore`."""

    def setUp(self) -> None:
        """An empty one."""
        self.store = MemorySnapshotStore()

    def drive(self, done: Deferred[None]) -> None:
        """Nothing is waited for."""
        self.successResultOf(done)
