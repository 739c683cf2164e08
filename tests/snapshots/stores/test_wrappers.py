"""Tests of `e2d.snapshots.stores.wrappers`."""

from __future__ import annotations

import os
from pathlib import Path
from typing import NoReturn

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from e2d.config import HostFacts, load
from e2d.interfaces import ISnapshotStore, IUpload, StoreError
from e2d.snapshots.opening import make_store
from e2d.snapshots.stores.directory import DirectoryStore
from e2d.snapshots.stores.wrappers import LazyStore, RateLimitedUpload
from simulation.snapshot_store import MemorySnapshotStore
from tests.snapshots.saved import at_once
from tests.snapshots.stores.contract import StoreContract


class LazyStoreTests(StoreContract, SynchronousTestCase):
    """`LazyStore`, before a directory."""

    def setUp(self) -> None:
        """Make an empty directory."""
        self.root = Path(self.mktemp())
        self.root.mkdir()
        self.opened = 0
        self.store = LazyStore("file:///x", at_once, self.open)

    def drive(self, done: Deferred[None]) -> None:
        """Do nothing: there is nothing to wait for."""
        self.successResultOf(done)

    def open(self) -> ISnapshotStore:
        """Open the store."""
        self.opened += 1
        return DirectoryStore("file:///x", str(self.root), "/nowhere", at_once)

    def test_once(self) -> None:
        """The store is opened by the first call only."""
        self.assertEqual(self.opened, 0)
        for _ in range(2):
            self.successResultOf(Deferred.fromCoroutine(self.store.objects()))
            self.assertEqual(self.opened, 1)

    def test_nothing_before(self) -> None:
        """Making a lazy store does not open anything."""

        def hang(_: object) -> NoReturn:
            raise AssertionError("it was looked at")

        self.patch(os.path, "isdir", hang)
        for url in ("s3://bucket/path/", "file:///mnt/backup"):
            text = f"snapshot: {{file: '{url}'}}"
            loaded = load(text, source="test", host=HostFacts(host_ip="10.0.0.9"))
            store = make_store(loaded.configuration, hang)
            self.assertIsInstance(store, LazyStore)
            self.assertEqual(store.url, url)

    def test_directory_is_chosen_once(self) -> None:
        """A store that is opened after its mount has gone does not move beside it."""
        path = os.path.abspath(self.mktemp())
        os.mkdir(path)
        text = f"snapshot: {{file: 'file://{path}'}}"
        loaded = load(text, source="test", host=HostFacts(host_ip="10.0.0.9"))
        early, late = (make_store(loaded.configuration, at_once) for _ in range(2))
        self.successResultOf(Deferred.fromCoroutine(early.objects()))
        os.rmdir(path)
        Deferred.fromCoroutine(late.write("a", b"")).addErrback(lambda _failure: None)
        self.assertFalse(os.path.exists(f"{path}.e2d"))

    def test_broken(self) -> None:
        """If the library is missing, each call reports that."""

        def fail() -> ISnapshotStore:
            raise ImportError("No module named 'boto3'")

        asked = Deferred.fromCoroutine(LazyStore("s3://a/", at_once, fail).objects())
        error = self.failureResultOf(asked, StoreError).value
        self.assertIn("No module named 'boto3'", str(error))


class RateLimitedUploadTests(SynchronousTestCase):
    """`RateLimitedUpload`."""

    def setUp(self) -> None:
        """Limit an upload to 1000 bytes a second."""
        self.clock, self.store = Clock(), MemorySnapshotStore()
        beginning = Deferred.fromCoroutine(self.store.upload("a/b", 0))
        self.upload = RateLimitedUpload(
            self.successResultOf(beginning), self.clock, 1000
        )

    def write(self, size: int) -> Deferred[None]:
        """Write so many bytes."""
        return Deferred.fromCoroutine(self.upload.write(b"x" * size))

    def test_large_pieces(self) -> None:
        """Writing a large piece takes as long as the limit says."""
        self.assertTrue(verifyObject(IUpload, self.upload))
        writing = self.write(3000)
        self.clock.advance(2.9)
        self.assertNoResult(writing)
        self.clock.advance(0.1)
        self.successResultOf(writing)

    def test_small_pieces(self) -> None:
        """Many small pieces take as long as a large one."""
        for _ in range(200):
            writing = self.write(10)
            if not writing.called:
                self.clock.advance(0.06)
            self.successResultOf(writing)
        self.assertAlmostEqual(self.clock.seconds(), 2.0, places=1)

    def test_slow_store(self) -> None:
        """A store that is slower than the limit is not delayed."""
        self.clock.advance(10)
        self.successResultOf(self.write(10_000))

    def test_ends(self) -> None:
        """Completing and aborting are passed on."""
        self.successResultOf(self.write(10))
        self.successResultOf(Deferred.fromCoroutine(self.upload.complete()))
        self.assertEqual(self.store.content, {"a/b": b"x" * 10})
        self.successResultOf(Deferred.fromCoroutine(self.upload.abort()))
