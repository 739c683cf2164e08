"""The cost of a tick and of finding the newest backup does not grow with the store."""

from __future__ import annotations

import errno
import os
import shutil
import time
from copy import deepcopy
from pathlib import Path
from tempfile import mkdtemp

from attrs import evolve
from hypothesis import given, settings
from hypothesis import strategies as st

from twisted.logger import Logger
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.catalogue import catalogue_of
from e2d.archive.manifest import decode_manifest, heartbeat_path
from e2d.archive.names import SnapshotName
from e2d.cluster.etcd_keys import LINEAGE, encode_lineage
from e2d.snapshots.reading.before_start import StoreSurvey
from e2d.snapshots.reading.choosing import find_manifest
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.outline import catalogue_in
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.stores.directory import DirectoryStore
from e2d.snapshots.stores.listing import all_catalogues
from e2d.snapshots.writing.pruning import Pruner
from tests.archive.snapshot_names import FOLDER
from tests.options import examples, long, slow, thorough
from tests.snapshots.crowded import CrowdedStore, old_backup
from tests.snapshots.saved import INTERVAL, OURS, Saving, at_once
from tests.snapshots.stores.listings import (
    MILLION,
    CrowdedCase,
    ShortPages,
    advance,
    cluster_after,
)


@thorough
class CostTests(CrowdedCase):
    """Requests and listed objects, with 4000 objects and with a million."""

    def costs(self, work) -> tuple[int, int]:
        """What some work costs, which must be the same in both stores."""
        found = set()
        for backups in (2000, MILLION):
            store = self.run_after(backups)
            store.calls.clear()
            store.listed = 0
            work(store)
            found.add((len(store.calls), store.listed))
        (same,) = found
        return same

    def test_tick(self):
        """A snapshot, its heartbeats, the search for it and the attempt to prune."""
        requests, listed = self.costs(lambda _store: self.tick())
        self.assertEqual(self.saving.service.report().failures, 0)
        self.assertLess(requests, 20 + 3)  # and the mark of each that is to be removed
        self.assertLess(listed, 2100)

    def test_idle(self):
        """The check that the last snapshot is there; a heartbeat read and written."""
        requests, listed = self.costs(lambda _: self.saving.pass_seconds(INTERVAL))
        self.assertEqual(self.saving.service.report().taken, 2)
        self.assertEqual((requests, listed), (3, 4))

    def test_survey(self):
        """The look of the loop, which finds the backup for an automatic restore."""

        def look(store):
            answer, _ = self.successResultOf(StoreSurvey(store, SnapshotKeys()).run())
            self.assertEqual(answer.newest.source.name, str(self.newest))
            self.assertIn("holds at least", answer.words)

        self.assertEqual(self.costs(look), (9, 1007))

    def test_by_hand(self):
        """A command without a version."""

        def choose(store):
            choosing = SnapshotFetcher(store, SnapshotKeys()).choose(None)
            self.assertEqual(self.successResultOf(choosing).title, self.newest.version)

        self.assertEqual(self.costs(choose), (5, 1005))


@slow
class SearchTests(CrowdedCase):
    """The newest of a million objects is found, whatever the heartbeat says."""

    _left: tuple[CrowdedStore, SnapshotName] | None = None

    def setUp(self):
        """Run the cluster once, and give each test a copy of its store."""
        if SearchTests._left is None:
            SearchTests._left = (self.run_after(MILLION), self.newest)
        store, self.newest = SearchTests._left
        self.store = deepcopy(store)
        self.heartbeat = heartbeat_path(self.newest.folder)

    def check_found(self, most_requests: int) -> None:
        """Search the store."""
        self.store.calls.clear()
        found = self.successResultOf(catalogue_in(self.store))
        self.assertEqual(max(found.snapshots).name, self.newest)
        self.assertLessEqual(len(self.store.calls), most_requests)

    def test_no_heartbeat(self):
        """Without a heartbeat, and with a damaged one."""
        self.store.content[self.heartbeat] = b"{"
        self.check_found(30)
        del self.store.content[self.heartbeat]
        self.check_found(30)

    def test_old_heartbeat(self):
        """With one that was not written for a year."""
        old = old_backup(self.newest.folder, 7, MILLION)
        content = self.store.content[self.heartbeat]
        self.assertIn(str(self.newest).encode(), content)
        content = content.replace(str(self.newest).encode(), str(old).encode())
        self.store.content[self.heartbeat] = content
        self.check_found(30)

    def test_newest_missing(self):
        """An older backup does not take the place of one that the heartbeat names."""
        del self.store.content[self.newest.manifest]
        survey = StoreSurvey(self.store, SnapshotKeys())
        answer, _ = self.successResultOf(survey.run())
        self.assertEqual((answer.newest, answer.unlisted), (None, str(self.newest)))
        self.assertLess(len(self.store.calls), 200)

    def test_others(self):
        """Other objects, in any of the folders, are skipped."""
        folder = self.newest.folder
        for place in ["0-", "logs/", f"{OURS}/log/", f"{folder}/log/", f"{folder}/c"]:
            self.store.content |= {f"{place}{n:05d}": b"" for n in range(5000)}
        self.check_found(8)

    def test_restored_by_hand(self):
        """A cluster with a lower revision than its backups begins a generation."""
        saving = Saving(store=self.store)
        saving.put(LINEAGE, encode_lineage(OURS))
        state = self.successResultOf(saving.taker.read_state())
        self.assertEqual(state.folder, evolve(self.newest.folder, generation=2))


class PageTests(SynchronousTestCase):
    """Wherever pages end, the search agrees with a whole listing."""

    @settings(max_examples=examples(60), deadline=None, database=None, derandomize=True)
    @given(
        st.lists(
            st.tuples(st.integers(1, 3), st.integers(0, 30), st.sampled_from("bbbbsm")),
            max_size=60,
        ),
        st.integers(4, 9),
    )
    def test_same(self, backups, size):
        """With whole backups, and snapshots and manifests that are alone."""
        store = ShortPages(content={"founding-000001.json": b""})
        store.size = size
        for generation, number, kind in backups:
            name = old_backup(evolve(FOLDER, generation=generation), number, 50)
            store.content[f"{FOLDER.lineage}/{generation:06d}.json"] = b""
            if kind != "m":
                store.content[name.snapshot] = b""
            if kind != "s":
                store.content[name.manifest] = b""
        whole = catalogue_of((each, 0) for each in store.content)
        found = self.successResultOf(catalogue_in(store))
        self.assertEqual(found.claimed, whole.claimed)
        for folder in whole.folders:
            self.assertEqual(found.newest_in(folder), whole.newest_in(folder))

        async def all_snapshots():
            return [s async for page in all_catalogues(store) for s in page.snapshots]

        self.assertEqual(self.successResultOf(all_snapshots()), list(whole.snapshots))


class ManifestTests(CrowdedCase):
    """The manifest that describes a snapshot in a file."""

    @slow
    def test_in_the_middle(self):
        """It is found although the search for the newest backup skips it."""
        store = self.run_after(0)
        first, last = self.saving.names()
        wanted = decode_manifest(store.content[first.manifest], ())
        for revision in (*range(1, 600), *range(last.revision, last.revision + 600)):
            other = evolve(last, revision=revision)
            store.content[other.snapshot] = b"x"
            store.content[other.manifest] = store.content[last.manifest]
        finding = find_manifest(store, wanted.revision, wanted.snapshot_bytes)
        self.assertEqual(self.successResultOf(finding), wanted)


class DirectoryTests(SynchronousTestCase):
    """A real directory, in which a cluster has left its backups."""

    def fill(self, backups: int) -> None:
        """Make the files, as hard links in memory, and take two more snapshots."""
        memory = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None  # noqa: S108 - mkdtemp is safe there
        root = self.root = Path(mkdtemp(dir=memory))
        self.addCleanup(shutil.rmtree, root)
        crowded = CrowdedStore()
        cluster_after(backups, crowded)
        (folder,) = crowded.crowds
        self.folder = root / str(folder)
        self.folder.mkdir(parents=True)
        for number, name in enumerate(crowded.names_after("")):
            if number % 50_000 == 0:  # ext4 allows 65,000 links
                first = root / name
                first.write_bytes(b"x")
            else:
                os.link(first, f"{root}/{name}")
        self.passes, scandir = 0, os.scandir

        def counted(path):
            self.passes += Path(path) == self.folder
            return scandir(path)

        self.patch(os, "scandir", counted)
        saving = self.saving = Saving(store=self.open(for_ticks=True), may_prune=False)
        advance(saving, backups)
        for each in (saving.heartbeats, saving.service):
            each.startService()
            self.addCleanup(each.stopService)
        saving.pass_seconds(1)
        self.tick()

    def open(self, **options) -> DirectoryStore:
        """The store, as another process has it."""
        return DirectoryStore("file:///x/", str(self.root), None, at_once, **options)

    def tick(self) -> None:
        """Write, and wait for the snapshot."""
        self.saving.put()
        self.saving.pass_seconds(INTERVAL)

    def passes_of(self, title: str, work) -> int:
        """How often some work reads the folder. Its time goes into trial's log."""
        self.passes, began = 0, time.process_time()
        work()
        Logger().info(
            "{title}: {passes} passes, {seconds:.3f} s of processor time",
            title=title,
            passes=self.passes,
            seconds=time.process_time() - began,
        )
        return self.passes

    def check(self, backups: int, most_passes: int) -> None:
        """A tick does not read the folder, a search reads it once, and all is found."""
        self.fill(backups)
        saving = self.saving
        self.assertEqual(self.passes_of("tick", self.tick), 0)
        self.assertEqual(self.passes_of("idle", lambda: saving.pass_seconds(60)), 0)
        saving.may_prune, unlink = True, os.unlink

        def deny(path):
            if not str(path).endswith(".tmp"):
                raise PermissionError(errno.EACCES, "Permission denied")
            unlink(path)

        denying = self.patch(os, "unlink", deny)
        self.assertEqual(self.passes_of("tick that may not remove", self.tick), 0)
        denying.restore()
        report = saving.service.report()
        self.assertEqual((report.taken, report.failures), (4, 0))
        self.assertIsNotNone(report.prune_problem)
        newest = self.successResultOf(saving.taker.read_state()).last_snapshot.name
        self.check_cold(newest, backups + 4, most_passes)

    def check_cold(self, newest: str, backups: int, most_passes: int) -> None:
        """The search of a restore and the commands, each in a store of its own."""

        def search():
            survey = StoreSurvey(self.open(), SnapshotKeys())
            answer, _ = self.successResultOf(survey.run())
            self.assertEqual(answer.newest.source.name, newest)

        self.assertEqual(self.passes_of("search", search), 1)

        def by_version():
            choosing = SnapshotFetcher(self.open(), SnapshotKeys()).choose(newest[-8:])
            self.assertEqual(self.successResultOf(choosing).manifest.name, newest)

        async def count():
            return sum([len(e.snapshots) async for e in all_catalogues(self.open())])

        def listing():
            self.assertEqual(self.successResultOf(count()), backups)

        def prune():
            pruner = Pruner(self.open(), self.saving.retention)
            due = self.successResultOf(
                pruner.expired(SnapshotName.parse(newest), 10_000)
            )
            pruning = self.successResultOf(pruner.remove(due.removed))
            self.assertEqual([*due.errors, *pruning.errors], [])
            self.assertGreaterEqual(len(pruning.removed), min(backups - 4, 10_000))

        for work in (by_version, listing, prune):
            self.assertLessEqual(self.passes_of(work.__name__, work), most_passes)

    @thorough
    def test_thousands(self):
        """With 4000 files."""
        self.check(2000, most_passes=2)

    @long
    def test_million(self):
        """With a million."""
        self.check(MILLION, most_passes=21)
