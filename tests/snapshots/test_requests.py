"""How often a cluster asks its store, and what it notices all the same."""

from collections import Counter
from hashlib import md5

from attrs import evolve

from twisted.internet.defer import succeed

from e2d.archive.manifest import decode_heartbeat, encode_heartbeat, heartbeat_path
from e2d.cluster.recovery.two_clusters import RESTING_SECONDS
from e2d.cluster.recovery.watching import HEARTBEAT_SECONDS
from e2d.snapshots.reading.before_start import StoreSurvey
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.stores.objects import read_document
from e2d.snapshots.stores.remembering import (
    MAX_OBJECT_BYTES,
    MAX_OBJECTS,
    RememberingStore,
)
from e2d.snapshots.stores.wrappers import LazyStore
from simulation.snapshot_store import MemorySnapshotStore
from tests.options import slow
from tests.snapshots.saved import at_once
from tests.snapshots.writing.changes.cases import PointCase
from tests.snapshots.writing.changes.logged import result


class RequestCase(PointCase):
    """The store lists ETags, as S3 does."""

    def setUp(self) -> None:
        """Add them."""
        super().setUp()
        plain = MemorySnapshotStore.objects_after

        async def with_etags(store, name, limit):
            page = await plain(store, name, limit)
            return evolve(page, objects=tuple(map(self.with_etag, page.objects)))

        self.patch(MemorySnapshotStore, "objects_after", with_etags)

    def with_etag(self, listed):
        """That of its content."""
        digest = md5(self.store.content[listed.name], usedforsecurity=False)
        return evolve(listed, etag=digest.hexdigest())

    def remembering(self):
        """The store as one node has it."""
        return RememberingStore(self.store.url, at_once, lambda: self.store)


def survey(store):
    """A node's look at it."""
    return result(StoreSurvey(store, SnapshotKeys()).run())[0]


class IdleTests(RequestCase):
    """Nothing was written for three minutes."""

    def setUp(self) -> None:
        """Write heartbeats, and compare the log with etcd."""
        super().setUp()
        self.saving.taker.generations._changes = self.log.history
        self.saving.heartbeats._writer.interval = HEARTBEAT_SECONDS
        self.saving.heartbeats.startService()
        self.log.write(2)
        self.saving.pass_seconds(200)
        self.folder = self.saving.names()[0].folder

    @slow
    def test_three_nodes(self) -> None:
        """The requests of ten minutes, without the snapshots' listing each minute."""
        self.store.calls.clear()
        for _ in range(round(600 / RESTING_SECONDS)):
            self.saving.pass_seconds(RESTING_SECONDS)
            for _node in range(3):
                survey(self.store)
        calls = Counter(self.store.calls)
        del calls["original"]  # no request if the URL ends with a slash
        self.assertEqual(calls, {"write": 60, "read": 181, "objects": 72})

    def assert_clone_is_noticed(self, seconds) -> None:
        """It has logged revisions that this etcd lacks."""
        name = evolve(self.log.names()[-1], first=self.revision + 1, last=9999)
        self.store.content[str(name)] = b""
        self.saving.pass_seconds(seconds)
        self.assertNotEqual(self.saving.taker.generations.checked, self.folder)

    def test_clone(self) -> None:
        """After another's heartbeat, each of ours compares the log again."""
        path = heartbeat_path(self.folder)
        beat = decode_heartbeat(self.store.content[path], self.folder, ())
        self.store.content[path] = encode_heartbeat(evolve(beat, beat="0" * 8), None)
        self.saving.pass_seconds(HEARTBEAT_SECONDS)
        self.assert_clone_is_noticed(HEARTBEAT_SECONDS)

    def test_write(self) -> None:
        """So it does after a write."""
        self.log.write(1)
        self.assert_clone_is_noticed(HEARTBEAT_SECONDS)

    def test_clone_without_heartbeat(self) -> None:
        """One that died before its first heartbeat is noticed within a minute."""
        self.assert_clone_is_noticed(60)


class BatchTests(RequestCase):
    """The store deletes in batches."""

    @slow
    def test_merge(self) -> None:
        """Only the parts that a batch has left are removed one by one."""
        store, parts = self.remembering(), []

        async def all_but_one(_store, names):
            parts.extend(names)
            return {name for name in names[1:] if self.store.content.pop(name)}

        self.patch(LazyStore, "remove_at_once", all_but_one)
        self.log.nodes[0]._upkeep._store = store
        self.store.calls.clear()
        self.log.write(130)
        self.assertGreater(len(parts), 40)
        self.assertEqual(self.store.content.keys() & parts, set())
        self.assertLess(self.store.calls.count("remove"), 5)
        self.assertEqual(self.log.restorable(), self.revision)


class RememberingTests(RequestCase):
    """`RememberingStore`."""

    @slow
    def test_merge(self) -> None:
        """It downloads only its result, before the parts are removed."""
        node = self.log.nodes[0]
        node._upkeep.parts_store = node._uploader._store = self.remembering()
        self.store.calls.clear()
        self.log.write(130)
        calls = Counter(self.store.calls)
        self.assertGreater(calls["remove"], 40)
        self.assertEqual(calls["read"], calls["complete"])
        self.assertEqual(self.log.restorable(), self.revision)

    def test_copy(self) -> None:
        """The copy downloads only what has changed, and leaves the rest to a merge."""
        node = self.remembering()
        copy = node.shared_with(self.store, at_once)
        result(node.write("same", b"old"))
        result(node.write("changed", b"old"))
        self.store.content["changed"] = b"new"
        result(copy.objects_after("", 1000))
        self.store.calls.clear()
        self.assertEqual(result(read_document(copy, "same")), b"old")
        self.assertEqual(result(read_document(node, "same")), b"old")
        self.assertEqual(result(read_document(copy, "changed")), b"new")
        self.assertEqual(self.store.calls, ["read"])

    def test_late_listing(self) -> None:
        """The copy's listing from before a rekey does not revive the old content."""
        node = self.remembering()
        result(node.write("a", b"old"))
        older = result(self.store.objects_after("", 1000))
        self.store.content["a"] = b"new"
        result(node.objects_after("", 1000))
        self.patch(LazyStore, "objects_after", lambda *_: succeed(older))
        result(node.shared_with(self.store, at_once).objects_after("", 1000))
        self.assertEqual(result(read_document(node, "a")), b"new")

    def test_limits(self) -> None:
        """Old and large objects are downloaded, and any without a new listing."""
        node = self.remembering()
        for number in range(MAX_OBJECTS + 1):
            result(node.write(str(number), b"small"))
        result(node.write("large", bytes(MAX_OBJECT_BYTES + 1)))
        result(node.objects_after("", 1000))
        self.store.content = dict.fromkeys(self.store.content, b"new")
        found = [result(read_document(node, name)) for name in ("0", "large", "1", "1")]
        self.assertEqual(found, [b"new", b"new", b"small", b"new"])
