"""Tests of the hash that a snapshot for a drill gets."""

from __future__ import annotations

from twisted.internet.defer import Deferred

from tests.snapshots.writing.cases import SavingCase


class StoredHashTests(SavingCase):
    """A key is written between the first hash and the snapshot."""

    def setUp(self) -> None:
        """Begin a snapshot that takes a while."""
        super().setUp()
        taker = self.saving.taker
        state = self.successResultOf(Deferred.fromCoroutine(taker.read_state()))
        state = self.successResultOf(Deferred.fromCoroutine(taker.with_hash(state)))
        self.first = state.key_hash
        self.saving.put()
        self.saving.etcd.lasts = 5
        self.taking = Deferred.fromCoroutine(taker.take(state))

    def test_at_its_revision(self) -> None:
        """The stored hash covers all of the snapshot."""
        self.saving.pass_seconds(5)
        manifest = self.successResultOf(self.taking).manifest
        self.assertEqual(manifest.key_hash.revision, self.first.revision + 1)

    def test_compacted_meanwhile(self) -> None:
        """After a compaction during the upload, the first hash is stored."""
        Deferred.fromCoroutine(self.saving.etcd.compact(self.first.revision))
        self.saving.pass_seconds(5)
        self.assertEqual(
            self.successResultOf(self.taking).manifest.key_hash, self.first
        )
