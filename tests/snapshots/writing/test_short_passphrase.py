"""A short passphrase is refused for a cluster's first backup ever, and only then."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.recipients import Passphrase
from e2d.interfaces import SnapshotFailed, StoreError
from e2d.snapshots.reading.cluster_state import ClusterState
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from tests.options import slow
from tests.snapshots.saved import Saving
from tests.snapshots.writing.changes.logged import result

ELEVEN = SnapshotKeys(recipients=(Passphrase("x" * 11, bytes(16)),))
TWELVE = SnapshotKeys(recipients=(Passphrase("x" * 12, bytes(16)),))


@slow
class ShortPassphraseTests(SynchronousTestCase):
    """`SnapshotTaker.take`."""

    def setUp(self) -> None:
        """Create a cluster, whose passphrase has eleven characters."""
        self.saving = Saving(keys=ELEVEN)
        self.saving.founded()
        self.first = self.state()

    def state(self) -> ClusterState:
        """The cluster's state now."""
        return result(self.saving.taker.read_state())

    def take(self, state: ClusterState) -> bool:
        """Take a snapshot, and return whether it is encrypted."""
        return bool(result(self.saving.taker.take(state)).manifest.keys)

    def take_earlier(self) -> None:
        """Take a snapshot with twelve characters, and return to eleven."""
        self.saving.keys = TWELVE
        self.assertTrue(self.take(self.first))
        self.saving.keys = ELEVEN
        self.saving.pass_seconds(2)

    def test_first(self) -> None:
        """Nothing is stored, and the error says what to do."""
        error = self.assertRaises(SnapshotFailed, self.take, self.first)
        self.assertIn("openssl rand", str(error))
        self.assertEqual(self.saving.store.content, {})

    def test_other_store(self) -> None:
        """Etcd's record of a snapshot is enough, if the store is a new one."""
        self.take_earlier()
        self.saving.store.content.clear()
        self.assertTrue(self.take(self.state()))

    def test_record_lost(self) -> None:
        """So is a snapshot in the store, if a client has deleted that record."""
        self.take_earlier()
        state = self.state()
        self.assertTrue(self.take(evolve(state, keys=self.first.keys)))

    def test_restored(self) -> None:
        """A cluster that was restored has had a backup."""
        keys = evolve(self.first.keys, restored_encrypted=True)
        self.assertTrue(self.take(evolve(self.first, keys=keys)))

    def test_store_fails(self) -> None:
        """A store that cannot be listed is not taken for an empty one."""
        self.saving.store.refused["objects"] = StoreError("it is down")
        error = self.assertRaises(SnapshotFailed, self.take, self.first)
        self.assertIn("down", str(error))
