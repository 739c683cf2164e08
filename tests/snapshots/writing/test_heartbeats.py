"""Tests of `e2d.snapshots.writing.heartbeats`."""

from __future__ import annotations

from twisted.internet.defer import Deferred
from twisted.logger import LogLevel

from e2d.archive.manifest import HEARTBEAT_NAME, ClusterHeartbeat, decode_heartbeat
from e2d.archive.names import PERMIT, ClusterFolder
from e2d.cluster.etcd_keys import (
    LINEAGE,
    SIZE,
    SizeInForce,
    encode_lineage,
    encode_size,
)
from e2d.interfaces import RemovalDenied, StoreError
from tests.snapshots.saved import INTERVAL, NOON, OURS
from tests.snapshots.writing.cases import SavingCase


class HeartbeatTests(SavingCase):
    """`HeartbeatService` beside the service that takes snapshots."""

    def start(self) -> None:
        """Start both services."""
        self.saving.heartbeats.startService()
        super().start()
        self.addCleanup(self.saving.heartbeats.stopService)

    def head(self) -> ClusterHeartbeat:
        """The heartbeat of the newest generation."""
        name = max(each for each in self.store.content if HEARTBEAT_NAME in each)
        folder = ClusterFolder.parse(name.rpartition("/")[0])
        return decode_heartbeat(self.store.content[name], folder, ())

    def written_after(self, seconds: float) -> float:
        """Let time pass, and tell when the last heartbeat was written."""
        self.saving.pass_seconds(seconds)
        return (self.head().written_at - NOON).total_seconds()

    def test_content(self) -> None:
        """A heartbeat has the size, its interval, and a new snapshot at once."""
        self.saving.put(SIZE, encode_size(SizeInForce(size=3, configured=1)))
        self.start()
        head, (name,) = self.head(), self.saving.names()
        self.assertEqual((head.size, head.interval, head.snapshot), (3, 60, str(name)))

    def test_marks_the_store(self) -> None:
        """A store that no founding has claimed is claimed with the first heartbeat."""
        self.start()
        self.assertIn("founding-000001.json", self.store.content)

    def test_uses_up_the_permit(self) -> None:
        """The permit is deleted, at the next heartbeat if that fails at first."""
        self.store.content[PERMIT] = b"{}"
        self.store.refused = {"remove": StoreError("busy")}
        self.start()
        self.assertEqual(self.store.content[PERMIT], b"{}")
        self.store.refused = {}
        self.saving.pass_seconds(INTERVAL)
        self.assertNotIn(PERMIT, self.store.content)

    def test_permit_stays(self) -> None:
        """A permit that may not be deleted is emptied."""
        self.store.content[PERMIT] = b"{}"
        self.store.refused = {"remove": RemovalDenied("403")}
        self.start()
        self.assertEqual(self.store.content[PERMIT], b"")

    def test_without_permit(self) -> None:
        """Nothing is deleted from a store that has no permit."""
        self.saving.heartbeats.startService()
        self.addCleanup(self.saving.heartbeats.stopService)
        self.assertEqual(self.written_after(1), 0)
        self.assertNotIn("remove", self.store.calls)

    def test_long_snapshot(self) -> None:
        """Heartbeats go on while a snapshot is being taken."""
        self.saving.etcd.lasts = 5 * INTERVAL
        self.start()
        self.assertEqual(self.written_after(150), 120)
        self.assertIsNone(self.head().snapshot)

    def test_changed(self) -> None:
        """A change of the voters is written within a second, and once."""
        self.start()
        self.saving.seen = "other voters"
        self.assertEqual(self.written_after(30), 1)

    def test_no_quorum(self) -> None:
        """Without a linearizable read there is no heartbeat."""
        self.start()
        self.saving.world.kill("n1")
        self.assertEqual(self.written_after(200), 0)

    def test_store_fails(self) -> None:
        """A failure is logged once, and the write is soon tried again."""
        self.start()
        self.store.refused = {"write": StoreError("the disk is full")}
        self.saving.pass_seconds(70)
        self.store.refused = {}
        self.assertEqual(self.written_after(10), 72)
        self.assertEqual(len(self.said(LogLevel.warn)), 1)

    def test_store_hangs(self) -> None:
        """The service stops although a write hangs."""
        self.start()
        self.store.held, self.saving.seen = Deferred(), "other voters"
        self.assertEqual(self.written_after(5), 0)

    def test_named_one_stays(self) -> None:
        """Retention keeps the snapshot that the heartbeat names."""
        self.start()
        self.saving.heartbeats.stopService()
        for _ in range(4):
            self.saving.put()
            self.saving.pass_seconds(INTERVAL)
        self.assertEqual(self.saving.ages(), [0, 180, 240])

    def test_restored(self) -> None:
        """A restored cluster names no snapshot of the old one, and takes its own."""
        self.start()
        self.successResultOf(self.service.stopService())
        self.saving.put(LINEAGE, encode_lineage(OURS, 2))
        self.saving.seen = "other voters"
        self.assertEqual((self.written_after(1), self.head().snapshot), (1, None))
        self.service.startService()
        self.saving.pass_seconds(0)
        self.assertEqual(self.saving.ages(), [0, 1])
