"""Test cases in which a node takes and prunes snapshots."""

from __future__ import annotations

from twisted.logger import LogLevel, globalLogPublisher
from twisted.trial.unittest import SynchronousTestCase

from e2d.interfaces import StoreError
from tests.snapshots.saved import INTERVAL, Saving
from tests.snapshots.writing.troubled import Troubled

DAY = 24 * 3600.0

FULL = StoreError("the disk is full")


class SavingCase(SynchronousTestCase):
    """An etcd, and the service that takes its snapshots."""

    def setUp(self) -> None:
        """Found a cluster. The service is not started yet."""
        self.saving = self.make_saving()
        self.saving.founded()
        self.store, self.service = self.saving.store, self.saving.service
        self.events: list[dict[str, object]] = []
        globalLogPublisher.addObserver(self.events.append)
        self.addCleanup(globalLogPublisher.removeObserver, self.events.append)

    def make_saving(self) -> Saving:
        """The etcd and its services."""
        return Saving()

    def start(self) -> None:
        """Start the service, and stop it at the end of the test."""
        self.service.startService()
        self.addCleanup(self.stop)
        self.saving.pass_seconds(0)

    def stop(self) -> None:
        """Stop the service, and check that it leaves no delayed calls."""
        if self.service.running:
            self.successResultOf(self.service.stopService())
        self.saving.pass_seconds(10 * INTERVAL)
        self.assertEqual(self.saving.clock.getDelayedCalls(), [])

    def said(self, level: LogLevel) -> list[str]:
        """The logged messages of a level."""
        return [
            str(each["log_format"]).format(**each)
            for each in self.events
            if each["log_level"] is level
        ]


class Small(Troubled):
    """It takes no further snapshot once it holds `room` of them."""

    room = 1000

    async def upload(self, name, expected_bytes):
        """See `ISnapshotStore.upload`."""
        if sum(each.endswith(".snap") for each in self.content) >= self.room:
            raise FULL
        return await super().upload(name, expected_bytes)


class PruningCase(SavingCase):
    """The two newest snapshots are to be kept."""

    def make_saving(self) -> Saving:
        """With a store that can be full."""
        return Saving(store=Small())

    def take(self, count: int) -> None:
        """Take so many snapshots."""
        for _ in range(count):
            self.saving.put()
            self.saving.pass_seconds(INTERVAL)

    def logged_problems(self) -> list[str]:
        """The reasons that the warnings in the log give."""
        return [each.partition(": ")[2] for each in self.said(LogLevel.warn)]

    def pile_up(self, count: int) -> None:
        """Start during a pause, and take so many snapshots."""
        self.saving.may_prune = False
        self.start()
        self.take(count - 1)
