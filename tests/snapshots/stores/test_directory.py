"""Tests of `e2d.snapshots.stores.directory`."""

from __future__ import annotations

import contextlib
import errno
import os
import shutil
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Barrier

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from e2d.interfaces import ORIGINAL, StoredObject, StoreError
from e2d.model import StoreState
from e2d.snapshots.reading.before_start import StoreSurvey
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.stores.directory import DirectoryStore
from tests.snapshots.saved import Saving, at_once
from tests.snapshots.stores.contract import StoreContract


def small_disk(directory: Path) -> bool:
    """Mount a file system of one megabyte, which needs root."""
    command = ["mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", directory]
    done = subprocess.run(command, check=False, stderr=subprocess.DEVNULL)  # noqa: S603 - a path of the test's own
    return done.returncode == 0


class DirectoryStoreTests(StoreContract, SynchronousTestCase):
    """`DirectoryStore`."""

    def setUp(self) -> None:
        """An empty directory."""
        self.root = Path(self.mktemp())
        self.root.mkdir()
        self.file = Path(self.mktemp())
        self.store = DirectoryStore(
            "file:///x", str(self.root), str(self.file), at_once
        )

    def drive(self, done: Deferred[None]) -> None:
        """Do nothing: there is nothing to wait for."""
        self.successResultOf(done)

    def failed(self, doing: Callable[[], object]) -> str:
        """The message of a failed call."""
        error = self.failureResultOf(Deferred.fromCoroutine(doing()), StoreError)
        return str(error.value)

    def test_pipe(self) -> None:
        """A pipe is unreadable: neither waited for, nor missing, nor empty."""
        os.mkfifo(self.root / "head.json")
        for call in (self.store.read("head.json", repr), self.store.age("head.json")):
            error = self.failureResultOf(call, StoreError).value
            self.assertRegex(str(error), "head.json: .* not a regular file")

    def test_below(self) -> None:
        """Only the prefix is listed, and no link to a directory is followed."""
        for name in ("a/b/01", "a/b/02", "a/b/1", "a/b/c/0", "a/c/0"):
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).touch()
        (self.root / "a/link").symlink_to("b")

        def below(prefix: str, after: str = "") -> list[str]:
            page = self.successResultOf(self.store.objects_below(prefix, after, 9))
            return [stored.name for stored in page.objects]

        self.assertEqual(below("a/b/0"), ["a/b/01", "a/b/02"])
        self.assertEqual(below("a/b/", "a/b/02"), ["a/b/1", "a/b/c/0"])
        self.assertEqual(below("a/link/") + below("a/a/") + below("a/b/", "b"), [])

    def test_age(self) -> None:
        """A file's age is measured against a new file, which does not stay."""
        self.successResultOf(self.store.write("a/b", b"x"))
        path = self.root / "a/b"
        os.utime(path, (0, path.stat().st_mtime - 3600))
        self.assertEqual(self.successResultOf(self.store.age("a/b")) // 3600, 1)
        self.assertIn("a/none", self.failed(lambda: self.store.age("a/none")))
        self.assertEqual(list(path.parent.iterdir()), [path])

    def test_remove_at_once(self) -> None:
        """Only the named files go, and a missing one is no error."""
        for name in "a/1", "a/2", "b/1":
            self.successResultOf(self.store.write(name, b"x"))
        names = ["a/1", "missing/1", "b/1"]
        gone = self.successResultOf(self.store.remove_at_once(names))
        self.assertEqual(gone, set(names))
        left = self.successResultOf(self.store.objects())
        self.assertEqual(left, (StoredObject("a/2", 1),))

    def test_removal_is_synced(self) -> None:
        """Each directory that has lost files is synced once."""
        names = ["a/1", "a/2", "b/1"]
        for name in names:
            self.successResultOf(self.store.write(name, b"x"))
        synced = []
        self.patch(os, "fsync", lambda file: synced.append(os.fstat(file).st_ino))
        self.successResultOf(self.store.remove_at_once(names))
        inodes = [(self.root / name).stat().st_ino for name in "ab"]
        self.assertCountEqual(synced, inodes)

    def test_syncs_of_a_pruned_snapshot(self) -> None:
        """The manifest is gone for good before its snapshot, which needs no sync."""
        for name in "1.json", "1.snap":
            self.successResultOf(self.store.write(name, b"x"))
        synced = []
        self.patch(os, "fsync", lambda _file: synced.append(os.listdir(self.root)))
        for name in "1.json", "1.snap":
            self.successResultOf(self.store.remove(name))
        self.assertEqual((synced, os.listdir(self.root)), ([["1.snap"]], []))

    def test_cost_of_a_write(self) -> None:
        """One call in a thread syncs the file, and then the directory with its name."""
        calls, synced = [], []
        self.store = DirectoryStore(
            "file:///x/", str(self.root), None, lambda f: calls.append(f) or at_once(f)
        )

        def sync(file: int) -> None:
            names = [name for name in os.listdir(self.root) if name[0] != "."]
            synced.append(
                (os.fstat(file).st_ino, len(names), len(os.listdir(self.root)))
            )

        self.patch(os, "fsync", sync)
        self.successResultOf(self.store.create("a", b"x"))
        self.successResultOf(self.store.write("b", b"x"))
        root, a, b = ((self.root / name).stat().st_ino for name in ".ab")
        self.assertEqual(synced, [(a, 0, 1), (root, 1, 1), (b, 1, 2), (root, 2, 2)])
        self.assertEqual(len(calls), 2)

    def test_cancelled_write(self) -> None:
        """A write that was given up while the disk hung does not arrive late."""
        queued = []

        async def run(function):
            queued.append(function)
            return await Deferred()

        self.store = DirectoryStore("file:///x/", str(self.root), None, run)
        writing = Deferred.fromCoroutine(self.store.write("a", b"x"))
        writing.cancel()
        writing.addErrback(lambda _failure: None).cancel()
        for function in queued:
            with contextlib.suppress(StoreError):
                function()
        self.assertEqual(os.listdir(self.root), [])

    def test_original(self) -> None:
        """The file at the URL itself is the original e2d's snapshot."""
        self.file.write_bytes(b"abc")
        found = self.successResultOf(Deferred.fromCoroutine(self.store.original()))
        self.assertEqual(found, StoredObject(ORIGINAL, 3))

    def test_beside_the_original(self) -> None:
        """The store is empty, and not missing, if only its parent exists."""
        root = self.root / "etcd.gz.e2d"
        self.store = DirectoryStore("file:///x", str(root), str(self.file), at_once)
        listing = Deferred.fromCoroutine(self.store.objects())
        self.assertEqual(self.successResultOf(listing), ())
        root.write_bytes(b"in the way")
        self.failed(self.store.objects)

    def test_mounted_late(self) -> None:
        """A directory that appears at the URL may hold the real backups."""
        root = self.root / "etcd.gz.e2d"
        self.store = DirectoryStore("file:///x", str(root), str(self.file), at_once)
        self.file.mkdir()
        self.assertIn("restart e2d", self.failed(self.store.original))

    def test_not_there(self) -> None:
        """A missing directory is an error, and is not made."""
        missing = str(self.root / "missing")
        self.store = DirectoryStore("file:///x/", missing, None, at_once)
        for doing in [self.store.objects, lambda: self.store.write("a/b", b"x")]:
            self.assertIn(f"{missing}: there is no such directory", self.failed(doing))
        self.assertEqual(list(self.root.iterdir()), [])

    def test_vanishing(self) -> None:
        """If the directory vanishes during a write, later writes still work."""
        self.store = DirectoryStore("file:///x/", str(self.root), None, at_once)
        upload = self.successResultOf(
            Deferred.fromCoroutine(self.store.upload("a/b", 1))
        )
        self.successResultOf(Deferred.fromCoroutine(upload.write(b"x")))
        shutil.rmtree(self.root)
        self.assertIn("mount", self.failed(upload.complete))
        self.successResultOf(Deferred.fromCoroutine(upload.abort()))
        self.assertFalse(self.root.exists())
        self.root.mkdir()
        self.successResultOf(Deferred.fromCoroutine(self.put("a/b", b"x")))
        found = self.successResultOf(Deferred.fromCoroutine(self.store.objects()))
        self.assertEqual(found, (StoredObject("a/b", 1),))

    def test_full(self) -> None:
        """A full disk is reported in one line, and nothing is left behind."""
        if not small_disk(self.root):
            raise SkipTest("no file system can be mounted here")
        self.addCleanup(subprocess.run, ["umount", self.root], check=True)
        self.successResultOf(Deferred.fromCoroutine(self.put("a/b", b"x" * 600_000)))
        for _ in range(2):
            line = self.failed(lambda: self.store.write("a/c", b"x" * 600_000))
            self.assertIn("snapshot.retention", line)
        self.successResultOf(Deferred.fromCoroutine(self.put("a/c", b"x" * 300_000)))
        names = [each.name for each in (self.root / "a").iterdir()]
        self.assertEqual(sorted(names), ["b", "c"])

    def test_no_room(self) -> None:
        """A full disk or quota names the policy, so that nobody deletes by hand."""
        for number in (errno.ENOSPC, errno.EDQUOT):

            def fail(_descriptor: int, number: int = number) -> None:
                raise OSError(number, os.strerror(number))

            self.patch(os, "fsync", fail)
            line = self.failed(lambda: self.store.write("a/c", b"x"))
            self.assertRegex(line, "snapshot.retention.*restart")

    def test_immutable(self) -> None:
        """An immutable directory is named, not the file that it refuses."""
        command = ["chattr", "-f", "+i", self.root]
        if not shutil.which("chattr") or subprocess.call(command):  # noqa: S603 - a path of the test's own
            raise SkipTest("no directory can be made immutable here")
        self.addCleanup(subprocess.run, ["chattr", "-i", self.root], check=True)
        for name in ("a", "a/b"):
            line = self.failed(lambda name=name: self.store.write(name, b"x"))
            self.assertIn(f"{self.root}: ", line)
            self.assertIn("immutable", line)

    def test_no_directory(self) -> None:
        """A file instead of a directory is an error."""
        self.root.rmdir()
        self.root.write_bytes(b"")
        self.assertIn(str(self.root), self.failed(self.store.objects))
        self.assertIn(
            str(self.root), self.failed(lambda: self.store.write("a/b", b"x"))
        )

    def test_two_writers(self) -> None:
        """Several nodes can write the same object at once."""
        contents = [bytes([each]) * 50_000 for each in range(4)]
        begin = Barrier(len(contents))

        def write(content: bytes) -> None:
            begin.wait()
            for number in range(10):
                writing = self.store.write(f"{number}/b/head.json", content)
                self.successResultOf(Deferred.fromCoroutine(writing))

        with ThreadPoolExecutor(len(contents)) as threads:
            for done in [threads.submit(write, each) for each in contents]:
                done.result()
        for path in self.root.glob("*/b/*"):
            self.assertIn(path.read_bytes(), contents)
        self.assertEqual(len(list(self.root.glob("*/b/.*"))), 0)

    def test_left_behind(self) -> None:
        """Temporary files of killed writers are removed after a day."""
        self.successResultOf(Deferred.fromCoroutine(self.put("a/b", b"x")))
        old, new = self.root / "a/.old.snap.tmp", self.root / "a/.new.snap.tmp"
        for path, age in [(old, 86_500), (new, 86_300)]:
            path.write_bytes(b"x")
            written = os.stat(self.root / "a/b").st_mtime - age
            os.utime(path, (written, written))
        self.successResultOf(Deferred.fromCoroutine(self.put("a/c", b"x")))
        left = sorted(each.name for each in (self.root / "a").iterdir())
        self.assertEqual(left, [".new.snap.tmp", "b", "c"])

    def test_disk_of_its_own(self) -> None:
        """The directory lost+found is ignored."""
        (self.root / "lost+found").mkdir()
        (self.root / "lost+found/#12").touch()
        found = self.successResultOf(Deferred.fromCoroutine(self.store.objects()))
        self.assertEqual(found, ())

    def test_private(self) -> None:
        """Only the owner can read what is written."""
        self.successResultOf(Deferred.fromCoroutine(self.put("a/b", b"x")))
        modes = [os.stat(self.root / each).st_mode & 0o777 for each in ("a", "a/b")]
        self.assertEqual(modes, [0o700, 0o600])


class UnreadableTests(SynchronousTestCase):
    """A store with folders that e2d's user may not read."""

    def setUp(self) -> None:
        """Take a backup, and give up root's rights."""
        saving = Saving()
        saving.founded()
        for each in (saving.heartbeats, saving.service):
            each.startService()
            self.addCleanup(each.stopService)
        saving.pass_seconds(1)
        self.content = saving.store.content
        (self.snapshot,) = (name for name in self.content if name.endswith(".snap"))
        self.folder = os.path.dirname(self.snapshot)
        if os.geteuid() == 0:
            os.seteuid(65534)
            self.addCleanup(os.seteuid, 0)
        self.root = Path(self.enterContext(TemporaryDirectory(dir="/tmp")))
        self.store = DirectoryStore("file:///x/", str(self.root), None, at_once)

    def lock(self, name: str, mode: int = 0) -> None:
        """Make a folder with a file, and take the rights away."""
        (self.root / name).mkdir(parents=True, exist_ok=True)
        (self.root / name / "file").touch()
        (self.root / name).chmod(mode)
        self.addCleanup((self.root / name).chmod, 0o700)

    def survey(self):
        """Look at the store as a node without data does."""
        return StoreSurvey(self.store, SnapshotKeys()).run()

    def test_foreign(self) -> None:
        """The backup is found beside them, wherever they are."""
        for name, content in self.content.items():
            self.successResultOf(self.store.write(name, content))
        for parent in (".", self.folder[:16], self.folder, f"{self.folder}/changes"):
            self.lock(f"{parent}/#recycle")
            self.lock(f"{parent}/@eaDir", 0o400)
        (self.root / "link").symlink_to("#recycle/file")
        (self.root / "loop").symlink_to("loop")
        answer, _ = self.successResultOf(self.survey())
        self.assertEqual(f"{answer.newest.source.name}.snap", self.snapshot)

    def test_not_empty(self) -> None:
        """Such a folder may hide backups, so it is named, and forbids a bootstrap."""
        self.lock("#recycle")
        answer, _ = self.successResultOf(self.survey())
        self.assertIs(answer.state, StoreState.HOLDS)
        self.assertIn("#recycle/", answer.words)

    def test_pages(self) -> None:
        """A page that ends with such a folder is followed by the next name."""
        self.lock("x")
        self.lock("y")
        page = self.successResultOf(self.store.objects_after("x/", 4))
        self.assertEqual(page.objects, (StoredObject("y/", 0),))

    def test_own(self) -> None:
        """A folder that may be e2d's is never skipped."""
        for name in (f"{self.folder}/changes", self.folder, self.folder[:16]):
            for mode in (0, 0o400):
                self.lock(name, mode)
                self.failureResultOf(self.store.objects(), StoreError)
                (self.root / name).chmod(0o700)
