"""A data directory on a real disk, for tests."""

from __future__ import annotations

import fcntl
import os
import shutil
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

from twisted.internet.defer import Deferred, succeed
from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.data.directory import DataDirectory
from e2d.etcd.data.lock import DataDirectoryLock
from e2d.model import (
    ClusterID,
    DataState,
    EtcdMember,
    HoldsMember,
    LogPosition,
    MemberID,
    NodeName,
    Unreadable,
)
from simulation.contracts.data_directory import STARTED
from tests.etcd import original

NOW_AT = datetime(2026, 3, 1, 12, 30, 15, tzinfo=UTC)

ORIGINAL = HoldsMember(
    member_id=MemberID(original.MEMBER_ID),
    cluster_id=ClusterID(original.CLUSTER_ID),
    name=NodeName(original.NAME),
    members=(
        EtcdMember(
            member_id=MemberID(original.MEMBER_ID),
            name=original.NAME,
            peer_urls=("https://127.0.0.71:2380",),
            client_urls=("https://127.0.0.71:2710",),
        ),
    ),
    last_entry=LogPosition(term=2, index=51),
)

HEAD_ONLY = 80
"""How much of a log etcd writes before its first entry: three records."""


def at_once[T](function: Callable[[], T]) -> Awaitable[T]:
    """Run a function at once, in place of a thread pool."""
    return succeed(function())


def write_log(path: Path, size: int = 65536) -> None:
    """Write the start of a real etcd's log into a data directory."""
    log = path / original.LOG
    log.parent.mkdir(parents=True, exist_ok=True)
    log.write_bytes(original.log_head(size).ljust(65536, b"\0"))


def write_database(path: Path, content: bytes) -> None:
    """Write a database into a data directory."""
    (path / "member/snap").mkdir(parents=True, exist_ok=True)
    (path / "member/snap/db").write_bytes(content)


def write_snapshot(path: Path) -> None:
    """Write a snapshot of Raft into a data directory that has none."""
    (path / "member/snap").mkdir()
    (path / "member/snap/0000000000000002-0000000000000005.snap").touch()


@contextmanager
def locked_database(path: Path) -> Iterator[None]:
    """Lock the database for a ``with`` block, as a running etcd does."""
    with (path / "member/snap/db").open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


class OnDisk(SynchronousTestCase):
    """Test cases with a data directory on a real disk."""

    def setUp(self) -> None:
        """Given a locked data directory on a new disk."""
        self.path = Path(self.mktemp()).absolute() / "data"
        self.lock = DataDirectoryLock(str(self.path))
        self.lock.acquire()
        self.addCleanup(self.lock.release)
        self.state_directory: str | None = None

    def make(self) -> DataDirectory:
        """Make a `DataDirectory` for the directory, as a new e2d does."""
        return DataDirectory(
            run_in_pool=at_once,
            path=str(self.path),
            state_directory=self.state_directory,
            nonce=os.urandom,
            utc_now=lambda: NOW_AT,
            lock=self.lock,
        )

    def etcd_lives(self) -> HoldsMember:
        """Write the files of an etcd that has served."""
        write_log(self.path)
        write_database(self.path, original.database())
        return ORIGINAL

    def fill_with_copy(self) -> None:
        """Let a copy that was set aside leave no room on the disk."""
        (self.path / "e2d/aside/x-1").mkdir(parents=True)
        full = shutil.disk_usage(self.path)._replace(free=0)
        self.patch(shutil, "disk_usage", lambda _path: full)

    def lose_member(self) -> None:
        """Remove ``member/``."""
        shutil.rmtree(self.path / "member")

    def examine(self) -> DataState:
        """The state of the directory for a new e2d."""
        return self.successResultOf(Deferred.fromCoroutine(self.make().examine(10.0)))

    def unreadable(self) -> str:
        """The reason why the directory is Unreadable."""
        state = self.examine()
        assert isinstance(state, Unreadable), state
        self.assertEqual(state.reason.count("\n"), 0)
        self.assertIn(str(self.path), state.reason)
        return state.reason

    def start_founding(self) -> None:
        """Record a started bootstrap, as right before the first start of etcd."""
        recording = self.make().record_bootstrap(STARTED)
        self.successResultOf(Deferred.fromCoroutine(recording))
