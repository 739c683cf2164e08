"""Tests of `e2d.etcd.data.directory`: disks that are missing or hidden."""

from __future__ import annotations

import os
import shutil
from collections.abc import Awaitable
from pathlib import Path

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.data.lock import DataDirectoryLock
from e2d.interfaces import DataDirectoryError
from e2d.model import (
    DataState,
    Empty,
    HoldsMember,
    Lost,
    Missing,
    NodeName,
    Unreadable,
)
from simulation.contracts.data_directory import STARTED, lost
from tests.etcd import original
from tests.etcd.on_disk import (
    ORIGINAL,
    OnDisk,
)


class MountedOverTests(OnDisk):
    """Another volume is mounted over the locked directory."""

    def setUp(self) -> None:
        """Given a directory in use, and another one at its path."""
        super().setUp()
        self.directory = self.make()
        os.rename(self.path, self.path.with_name("hidden"))

    def look(self) -> DataState:
        """The state of the directory for the e2d that runs."""
        return self.successResultOf(Deferred.fromCoroutine(self.directory.examine(1.0)))

    def test_it_is_locked_too(self) -> None:
        """The new directory is examined, and locked against a second e2d."""
        self.assertEqual(self.look(), Empty())
        second = DataDirectoryLock(str(self.path))
        self.assertRaises(DataDirectoryError, second.acquire)

    def test_another_e2d_has_it(self) -> None:
        """If another e2d has locked it, it is Unreadable, with the pid."""
        other = DataDirectoryLock(str(self.path))
        other.acquire()
        self.addCleanup(other.release)
        state = self.look()
        assert isinstance(state, Unreadable)
        self.assertIn(f"another e2d (pid {os.getpid()})", state.reason)
        other.release()
        self.assertEqual(self.look(), Empty())


class MissingTests(OnDisk):
    """A directory whose volume is not mounted."""

    def setUp(self) -> None:
        """Given a host that had the original's member, and now an empty directory."""
        super().setUp()
        self.state_directory = str(self.path.parent / "state")
        self.etcd_lives()
        self.directory = self.make()
        recording = self.directory.record_member(ORIGINAL)
        self.successResultOf(Deferred.fromCoroutine(recording))
        shutil.rmtree(self.path)
        self.path.mkdir()

    def test_missing(self) -> None:
        """It is Missing, with the member and the path of the breadcrumb."""
        state = self.examine()
        assert isinstance(state, Missing)
        self.assertTrue(state.breadcrumb.startswith(f"{self.state_directory}/"))
        self.assertEqual(
            evolve(state, breadcrumb=""),
            Missing(
                breadcrumb="",
                name=NodeName(original.NAME),
                member_id=ORIGINAL.member_id,
                cluster_id=ORIGINAL.cluster_id,
                since=10.0,
            ),
        )

    def test_since(self) -> None:
        """It has the time since when it is Missing, until the data is back."""
        self.assertEqual(self.since(20.0), 20.0)
        self.assertEqual(self.since(30.0), 20.0)
        self.etcd_lives()
        self.successResultOf(Deferred.fromCoroutine(self.directory.examine(40.0)))
        shutil.rmtree(self.path / "member")
        self.assertEqual(self.since(50.0), 50.0)

    def since(self, now: float) -> float:
        """The time since when it is Missing."""
        examining = Deferred.fromCoroutine(self.directory.examine(now))
        state = self.successResultOf(examining)
        assert isinstance(state, Missing)
        return state.since

    def test_no_founding(self) -> None:
        """No cluster can be started in it."""
        recording = Deferred.fromCoroutine(self.directory.record_bootstrap(STARTED))
        failure = self.failureResultOf(recording, DataDirectoryError)
        self.assertIn("Missing", str(failure.value))

    def test_kept_nowhere(self) -> None:
        """A breadcrumb that can't be written is a warning, not an error."""
        self.etcd_lives()
        self.state_directory = str(self.path / original.LOG)
        directory = self.make()
        recording = directory.record_member(ORIGINAL)
        self.successResultOf(Deferred.fromCoroutine(recording))
        self.assertEqual(len(directory.warnings), 1)
        self.assertIn("could not write this file", directory.warnings[0].text)


class VanishedTests(OnDisk):
    """Data that disappears while e2d runs."""

    def setUp(self) -> None:
        """Given data that this e2d has examined."""
        super().setUp()
        self.directory = self.make()
        self.etcd_lives()
        self.assertIsInstance(self.examine(), HoldsMember)
        self.identity = self.now(self.directory.node_id())

    def now[T](self, work: Awaitable[T]) -> T:
        """The result of a call."""
        return self.successResultOf(Deferred.fromCoroutine(work))  # type: ignore[arg-type]

    def examine(self) -> DataState:
        """The state of the directory for this e2d."""
        return self.now(self.directory.examine(5.0))

    def test_all_of_it(self) -> None:
        """If the records disappear as well, the directory is Lost, not Empty."""
        shutil.rmtree(self.path / "member")
        shutil.rmtree(self.path / "e2d")
        self.assertEqual(self.examine(), lost(ORIGINAL))

    def test_recorded_member(self) -> None:
        """So it is after a member was recorded."""
        directory = self.make()
        holds = evolve(ORIGINAL, members=())
        self.now(directory.record_member(holds))
        shutil.rmtree(self.path / "member")
        shutil.rmtree(self.path / "e2d")
        self.assertEqual(self.now(directory.examine(5.0)), lost(ORIGINAL))

    def test_founding_under_way(self) -> None:
        """So it is after a bootstrap was started whose etcd has not served."""
        shutil.rmtree(self.path / "member")
        shutil.rmtree(self.path / "e2d")
        directory = self.make()
        self.assertEqual(self.now(directory.examine(5.0)), Empty())
        self.now(directory.record_bootstrap(STARTED))
        shutil.rmtree(self.path / "member")
        shutil.rmtree(self.path / "e2d")
        self.assertEqual(self.now(directory.examine(5.0)), Lost())

    def test_files_of_the_log(self) -> None:
        """A cleanup of old files leaves the directory, and etcd does not notice."""
        for path in (self.path / "member" / "wal").glob("*.wal"):
            path.unlink()
        self.assertFalse(self.now(self.directory.wal_is_in_place()))

    def test_own_records(self) -> None:
        """
        If only ``e2d/`` disappears, the lock is taken again and the node id stays.
        """
        shutil.rmtree(self.path / "e2d")
        self.assertTrue(self.now(self.directory.wal_is_in_place()))
        another = DataDirectoryLock(str(self.path))
        self.assertRaises(DataDirectoryError, another.acquire)
        self.assertEqual(self.now(self.directory.node_id()), self.identity)
        self.assertEqual(self.now(self.make().node_id()), self.identity)


class OneLevelOffTests(OnDisk):
    """The node has run in the directory above, or in ``data/`` below."""

    def now[T](self, work: Awaitable[T]) -> T:
        """The result of a call."""
        return self.successResultOf(Deferred.fromCoroutine(work))  # type: ignore[arg-type]

    def state(self, path: Path) -> DataState:
        """What an e2d finds that starts there."""
        self.lock.release()
        self.path, self.lock = path, DataDirectoryLock(str(path))
        self.lock.acquire()
        self.addCleanup(self.lock.release)
        self.now(self.make().node_id())
        return self.now(self.make().examine(1.0))

    def test_above(self) -> None:
        """``data/`` is not empty below a data directory, which stays usable itself."""
        above = self.path
        self.assertEqual(self.state(above), Empty())
        self.assertEqual(self.state(above / "data").elsewhere, str(above))
        self.assertEqual(self.state(above), Empty())

    def test_below(self) -> None:
        """A new volume is open to its group, and still is not called foreign."""
        below = self.path
        self.now(self.make().record_bootstrap(STARTED))
        below.parent.chmod(0o770)
        self.assertEqual(self.state(below.parent).elsewhere, str(below))

    def test_other_name(self) -> None:
        """Only ``data`` is a default that a node can fall back to."""
        self.state(self.path)
        self.assertEqual(self.state(self.path / "second"), Empty())

    def test_neighbour_named_e2d(self) -> None:
        """A checkout, a program or a link loop beside ``data`` has no records."""
        top = self.path
        (top / "checkout/e2d/node").mkdir(parents=True)
        (top / "checkout/e2d/node.json").write_text("{}")
        (top / "program").mkdir()
        (top / "program/e2d").touch()
        (top / "loop").mkdir()
        (top / "loop/e2d").symlink_to("e2d")
        for name in ("checkout", "program", "loop"):
            self.assertEqual(self.state(top / name / "data"), Empty())


class ForeignTests(SynchronousTestCase):
    """A directory that another program uses."""

    def test_left_alone(self) -> None:
        """It is refused, and its mode is not changed."""
        path = Path(self.mktemp()).absolute()
        path.mkdir(mode=0o755)
        path.chmod(0o755)
        (path / "precious").touch()
        lock = DataDirectoryLock(str(path))
        error = self.assertRaises(DataDirectoryError, lock.acquire)
        self.assertIn("precious", error.message)
        self.assertEqual(path.stat().st_mode & 0o777, 0o755)
        self.assertEqual(os.listdir(path), ["precious"])

    def test_temporary_files(self) -> None:
        """A directory that a killed command has left is not another program's."""
        path = Path(self.mktemp()).absolute()
        (path / "e2d-temporary-0").mkdir(parents=True)
        path.chmod(0o770)
        lock = DataDirectoryLock(str(path))
        lock.acquire()
        self.addCleanup(lock.release)
        self.assertIn("e2d", os.listdir(path))

    def test_of_the_original(self) -> None:
        """A directory with ``member/`` in it is used, and made private."""
        path = Path(self.mktemp()).absolute()
        (path / "member").mkdir(parents=True)
        path.chmod(0o755)
        lock = DataDirectoryLock(str(path))
        lock.acquire()
        self.addCleanup(lock.release)
        self.assertEqual(path.stat().st_mode & 0o777, 0o700)
