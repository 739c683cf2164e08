"""Tests of `e2d.etcd.data.directory` and `e2d.etcd.data.examination`."""

from __future__ import annotations

import os
import shutil
from collections.abc import Coroutine
from pathlib import Path
from typing import Any

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.logger import capturedLogs, formatEvent

from e2d.etcd.data.directory import DataDirectory
from e2d.etcd.data.lock import DataDirectoryLock
from e2d.model import (
    BootstrapRecord,
    Empty,
    HoldsMember,
    Lost,
    MemberID,
    NeverWritten,
    NodeName,
    Swapping,
)
from simulation.contracts.data_directory import (
    FOUNDING,
    JOINING,
    STARTED,
)
from simulation.contracts.restored_data import RestoredDataContract
from tests.etcd import original
from tests.etcd.on_disk import (
    HEAD_ONLY,
    ORIGINAL,
    OnDisk,
    locked_database,
    write_database,
    write_log,
    write_snapshot,
)
from tests.etcd.written_logs import ADD, REMOVE, WrittenLog, change


class DataDirectoryContractTests(OnDisk, RestoredDataContract):
    """`DataDirectory` passes the contract suite."""

    def setUp(self) -> None:
        """Given a data directory on a new disk."""
        super().setUp()
        self.directory = self.make()

    def restore(self) -> None:
        """Write a log with one entry."""
        WrittenLog().entry(1, 1).write(self.path / "e2d/restoring/member/wal")

    def count_aside(self) -> int:
        """Count them on the disk."""
        return len(list(self.path.glob("e2d/aside/*/member")))


class IdentityTests(OnDisk):
    """The identity of a node is on its disk."""

    def done[T](self, work: Coroutine[Any, Any, T]) -> T:
        """The result of a call."""
        return self.successResultOf(Deferred.fromCoroutine(work))

    def open(self, path: Path) -> DataDirectory:
        """Make a `DataDirectory` for another path, as another e2d does."""
        self.lock.release()
        self.path, self.lock = path, DataDirectoryLock(str(path))
        self.lock.acquire()
        self.addCleanup(self.lock.release)
        return self.make()

    def test_moves_with_the_data(self) -> None:
        """A volume keeps the node id, the name and the bootstrap record."""
        self.start_founding()
        first = self.done(self.make().node_id())
        self.done(self.make().record_name(NodeName("n1")))
        moved = self.open(self.path.rename(self.path.parent / "elsewhere"))
        self.assertEqual(self.done(moved.node_id()), first)
        self.assertEqual(self.done(moved.node_name()), "n1")
        self.assertEqual(self.done(moved.bootstrap_record()), STARTED)
        self.assertEqual(os.listdir(self.path.parent), ["elsewhere"])

    def test_is_lost_with_the_data(self) -> None:
        """A new container is a new node without a bootstrap record."""
        self.start_founding()
        first = self.done(self.make().node_id())
        self.path.rename(self.path.parent / "gone")
        fresh = self.open(self.path)
        self.assertNotEqual(self.done(fresh.node_id()), first)
        self.assertEqual(self.done(fresh.bootstrap_record()), BootstrapRecord())

    def test_another_disk_is_another_node(self) -> None:
        """So is another disk that appears while e2d runs."""
        directory = self.make()
        first = self.successResultOf(Deferred.fromCoroutine(directory.node_id()))
        (self.path / "e2d" / "node.json").unlink()
        second = self.successResultOf(Deferred.fromCoroutine(directory.node_id()))
        self.assertNotEqual(first, second)


class ConfirmationsTests(OnDisk):
    """The record of confirmed keys."""

    def read(self, content: bytes) -> list[str]:
        """The values that are read from a file with this content."""
        path = self.path / "e2d/confirmed.json"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
        reading = Deferred.fromCoroutine(self.make().confirmations())
        return [each.value for each in self.successResultOf(reading)]

    def test_released(self) -> None:
        """The released format is read."""
        fixture = Path(__file__).parents[2] / "fixtures/released/confirmed-1.json"
        self.assertEqual(
            self.read(fixture.read_bytes()), ['{"configured": 3, "size": 3}', "replace"]
        )

    def test_damaged(self) -> None:
        """A damaged record confirms nothing."""
        for content in (b"{", b"{}", b'{"keys": [1]}'):
            self.assertEqual(self.read(content), [])


class ExamineTests(OnDisk):
    """The state of a directory follows from its files."""

    def test_takeover(self) -> None:
        """The data directory of the original holds its member."""
        self.etcd_lives()
        self.assertEqual(self.examine(), ORIGINAL)

    def test_whose_data_it_is(self) -> None:
        """After an examination the member in the directory is known."""
        directory = self.make()
        self.assertIsNone(directory.member_id)
        self.etcd_lives()
        self.successResultOf(Deferred.fromCoroutine(directory.examine(10.0)))
        self.assertEqual(directory.member_id, original.MEMBER_ID)
        self.lose_member()
        self.successResultOf(Deferred.fromCoroutine(directory.examine(11.0)))
        self.assertIsNone(directory.member_id)

    def test_set_aside(self) -> None:
        """`Lost` has the path of data that e2d set aside itself."""
        directory = self.make()
        self.etcd_lives()
        where = self.successResultOf(Deferred.fromCoroutine(directory.set_aside("x")))
        state = self.examine()
        assert isinstance(state, Lost), state
        self.assertEqual((state.aside, state.member_id), (where, original.MEMBER_ID))
        # Another member ran here since, and its data is gone indeed.
        joining = evolve(JOINING, member_id=MemberID(7))
        self.successResultOf(Deferred.fromCoroutine(directory.record_joining(joining)))
        self.lose_member()
        state = self.examine()
        assert isinstance(state, Lost), state
        self.assertEqual((state.aside, state.member_id), (None, 7))

    def test_foreign_entries_beside_member(self) -> None:
        """Files beside an empty ``member/`` don't matter."""
        (self.path / "lost+found").mkdir()
        (self.path / "README").write_text("hands off")
        (self.path / "member").mkdir()
        self.assertEqual(self.examine(), Empty())

    def test_no_database(self) -> None:
        """A log without a database is data, and lists the members."""
        write_log(self.path)
        self.assertEqual(self.examine(), ORIGINAL)

    def test_damaged_database(self) -> None:
        """So is a log with a damaged database, which etcd itself will judge."""
        write_log(self.path)
        write_database(self.path, b"\0" * 8192)
        self.assertEqual(self.examine(), ORIGINAL)

    def test_name_in_log(self) -> None:
        """If the database has another id, the name is found in the log."""
        write_log(self.path)
        key = b"502ca7132ab14e67"
        database = original.database().replace(key, b"502ca7132ab14e68")
        write_database(self.path, database)
        state = self.examine()
        assert isinstance(state, HoldsMember)
        self.assertEqual(state.name, original.NAME)

    def examine_log(self, *changes: bytes, commit: int) -> HoldsMember:
        """Examine member 1's log. The member in the database has its address."""
        log = WrittenLog(member_id=1)
        for index, data in enumerate(changes, 1):
            log.change(1, index, data)
        log.state(1, commit).write(self.path / "member/wal")
        write_database(self.path, original.database())
        state = self.examine()
        assert isinstance(state, HoldsMember), state
        return state

    def test_no_name_from_an_address(self) -> None:
        """A removed member does not take the name of one that had its address."""
        added = change(ADD, 1, name="n1", peerURLs=[original.PEER_URL])
        self.assertIsNone(self.examine_log(added, change(REMOVE, 1), commit=2).name)

    def test_removed(self) -> None:
        """Only a committed removal counts. A new learner is not listed either."""
        changes = change(ADD, 2), change(ADD, 1), change(REMOVE, 2), change(REMOVE, 1)
        self.assertEqual(
            [self.examine_log(*changes, commit=at).removed for at in range(1, 5)],
            [False, False, False, True],
        )

    def test_directory_as_log(self) -> None:
        """An error of a read names the file, as that of opening it does."""
        write_log(self.path)
        (log,) = self.path.glob("member/wal/*.wal")
        log.unlink()
        log.mkdir()
        self.assertIn(f"{log}: could not examine", self.examine().reason)

    def test_joiner(self) -> None:
        """If e2d started no member, a log without entries belongs to a learner."""
        write_log(self.path, HEAD_ONLY)
        self.assertEqual(
            self.examine(), evolve(ORIGINAL, name=None, members=(), last_entry=None)
        )

    def test_locked_database(self) -> None:
        """A database in use is not read, and its lock is not waited for."""
        self.etcd_lives()
        with locked_database(self.path):
            state = self.examine()
        self.assertEqual(
            state, evolve(ORIGINAL, name=None, members=(), last_entry=None)
        )

    def test_empty_log_file(self) -> None:
        """An empty log file is unreadable."""
        write_log(self.path)
        (self.path / original.LOG).write_bytes(b"")
        self.assertIn("no member id", self.unreadable())

    def test_log_of_other_name(self) -> None:
        """A log file with an unknown name is unreadable."""
        (self.path / "member/wal").mkdir(parents=True)
        (self.path / "member/wal/1.wal").write_bytes(b"")
        self.assertIn("1.wal", self.unreadable())

    def test_database_only(self) -> None:
        """A database with a member but without a log is unreadable."""
        write_database(self.path, original.database())
        self.assertIn("database but no", self.unreadable())

    def test_database_only_after_a_start(self) -> None:
        """So it is with the start mark."""
        self.start_founding()
        write_database(self.path, original.database())
        self.assertIn("database but no", self.unreadable())

    def test_foreign_entry_in_member(self) -> None:
        """An unknown file in ``member/`` is unreadable."""
        (self.path / "member").mkdir()
        (self.path / "member/wal-backup").mkdir()
        self.assertIn("wal-backup but no", self.unreadable())

    def test_snapshot_of_raft_only(self) -> None:
        """A snapshot of Raft without a log is unreadable."""
        self.start_founding()
        write_snapshot(self.path)
        self.assertIn(".snap but no", self.unreadable())

    def test_start_cut_short_by_others(self) -> None:
        """An interrupted start by another program is unreadable, not Empty."""
        (self.path / "member/wal.tmp").mkdir(parents=True)
        self.assertIn("interrupted", self.unreadable())

    def test_start_of_others_cut_short_at_once(self) -> None:
        """So it is if that start left only an empty file."""
        (self.path / "member").mkdir()
        (self.path / "member/.touch").touch()
        self.assertIn("interrupted", self.unreadable())

    def test_member_is_a_file(self) -> None:
        """A file at the place of ``member/`` is unreadable."""
        (self.path / "member").write_text("")
        self.assertIn("a file is where a directory should be", self.unreadable())

    def test_torn_founding(self) -> None:
        """A damaged record makes the directory Unreadable, not Empty."""
        (self.path / "e2d/founding.json").write_text('{"founding": "f1", "pee')
        self.assertIn("founding.json", self.unreadable())

    def test_half_founding(self) -> None:
        """So does a record that lacks a value."""
        (self.path / "e2d/founding.json").write_text('{"peers": []}')
        self.assertIn("'founding' is missing", self.unreadable())

    def test_intent(self) -> None:
        """The intent of a swap comes before everything else."""
        self.etcd_lives()
        (self.path / "e2d/swap.json").write_text('{"aside": "x-1"}')
        self.assertEqual(self.examine(), Swapping(intent="set member/ aside as x-1"))

    def test_reads_only(self) -> None:
        """An examination changes no file."""
        self.etcd_lives()
        before = self.listing()
        self.examine()
        self.assertEqual(self.listing(), before)

    def listing(self) -> list[tuple[str, int, int]]:
        """Every file with its size and modification time."""
        return [
            (str(file), file.stat().st_size, file.stat().st_mtime_ns)
            for file in sorted(self.path.rglob("*"))
        ]


class StartCutShortTests(OnDisk):
    """A kill between the first start of a new cluster's member and its readiness."""

    def setUp(self) -> None:
        """Given a started bootstrap."""
        super().setUp()
        self.start_founding()

    def test_before_the_log(self) -> None:
        """While etcd still makes its log, the directory is NeverWritten."""
        (self.path / "member/snap").mkdir()
        (self.path / "member/snap/db").write_bytes(b"")
        (self.path / "member/wal.tmp").mkdir()
        self.assertEqual(self.examine(), NeverWritten(start=FOUNDING))

    def test_while_it_tries_to_write(self) -> None:
        """The empty file with which etcd tests write access does not matter."""
        (self.path / "member/.touch").touch()
        self.assertEqual(self.examine(), NeverWritten(start=FOUNDING))
        write_log(self.path, HEAD_ONLY)
        write_database(self.path, b"")
        self.assertEqual(self.examine(), NeverWritten(start=FOUNDING))

    def test_entries_in_a_log_in_the_making(self) -> None:
        """Entries in ``wal.tmp`` are data, though etcd would delete them."""
        write_log(self.path)
        (self.path / "member/wal").rename(self.path / "member/wal.tmp")
        self.assertIn("wal.tmp", self.unreadable())

    def test_head_of_a_log_in_the_making(self) -> None:
        """The head in ``wal.tmp`` does not matter, complete or not."""
        for size in (0, HEAD_ONLY // 2, HEAD_ONLY):
            write_log(self.path, size)
            (self.path / "member/wal").rename(self.path / "member/wal.tmp")
            self.assertEqual(self.examine(), NeverWritten(start=FOUNDING))
            shutil.rmtree(self.path / "member/wal.tmp")

    def test_log_that_was_renamed(self) -> None:
        """A log under another name is unreadable."""
        write_log(self.path)
        (self.path / "member/wal").rename(self.path / "member/wal.broken.20260301")
        self.assertIn("wal.broken.20260301 but no", self.unreadable())

    def test_head_only(self) -> None:
        """With a log that has only a head, it is NeverWritten, too."""
        write_log(self.path, HEAD_ONLY)
        self.assertEqual(self.examine(), NeverWritten(start=FOUNDING))

    def test_head_only_is_cleared(self) -> None:
        """If the bootstrap starts again, such a log is moved to ``wal.tmp``."""
        write_log(self.path, HEAD_ONLY)
        self.start_founding()
        self.assertEqual(
            sorted(os.listdir(self.path / "member")), ["e2d-founding", "wal.tmp"]
        )
        self.assertEqual(self.examine(), NeverWritten(start=FOUNDING))

    def test_first_entry(self) -> None:
        """A log with an entry is data."""
        write_log(self.path)
        self.assertIsInstance(self.examine(), HoldsMember)

    def test_head_only_with_a_database(self) -> None:
        """A log without entries beside a member's database is unreadable."""
        write_log(self.path, HEAD_ONLY)
        write_database(self.path, original.database())
        self.assertIn("empty write-ahead", self.unreadable())

    def test_head_only_with_a_locked_database(self) -> None:
        """So it is while a process has the database open."""
        write_log(self.path, HEAD_ONLY)
        write_database(self.path, b"")
        with locked_database(self.path):
            self.assertIn("damaged or in use", self.unreadable())
        self.assertEqual(self.examine(), NeverWritten(start=FOUNDING))

    def test_head_only_without_the_mark(self) -> None:
        """A log without entries, and without the start mark, is unreadable."""
        write_log(self.path, HEAD_ONLY)
        (self.path / "member/e2d-founding").unlink()
        self.assertIn("etcd would wait for ever", self.unreadable())

    def test_mark_of_another_disk(self) -> None:
        """The start mark of another node does not count."""
        (self.path / "e2d/node.json").write_text('{"id": "ffffffffffffffff"}')
        self.assertEqual(self.examine(), Lost())

    def test_kill_before_the_record(self) -> None:
        """A start mark without a record of the start does not count."""
        (self.path / "e2d/founding.json").unlink()
        self.assertEqual(self.examine(), Empty())

    def test_kill_while_marking(self) -> None:
        """Nor does an incomplete start mark."""
        member = self.path / "member"
        (member / "e2d-founding").rename(member / ".e2d-founding.tmp")
        (self.path / "e2d/founding.json").unlink()
        self.assertEqual(self.examine(), Empty())

    def test_private(self) -> None:
        """E2d makes ``member/`` with mode 0700, as etcd wants it."""
        self.assertEqual((self.path / "member").stat().st_mode & 0o777, 0o700)


class RecordsBesideDataTests(OnDisk):
    """E2d's records beside data, and without it."""

    def test_a_torn_founding_beside_data(self) -> None:
        """Good data counts whatever state the records are in."""
        self.etcd_lives()
        (self.path / "e2d/founding.json").write_text("")
        (self.path / "e2d/node.json").write_text("{")
        self.assertEqual(self.examine(), ORIGINAL)

    def test_a_torn_member_without_data(self) -> None:
        """Without data a damaged record makes the directory Unreadable."""
        (self.path / "e2d/member.json").write_text("{")
        self.assertIn("member.json", self.unreadable())

    def test_a_torn_name(self) -> None:
        """The log says that the record was rewritten, and asks for no repair."""
        (self.path / "e2d/name.json").write_text("{")
        with capturedLogs() as events:
            self.successResultOf(self.make().record_name(NodeName("n1")))
        [line] = map(formatEvent, events)
        self.assertRegex(line, "Rewrote .*name.json")
        self.assertNotIn("repair", line)

    def test_the_same_name_needs_no_writing(self) -> None:
        """
        An unchanged record is not written, so a member can restart on a full disk.
        """
        directory = self.make()
        name = NodeName("n1")
        self.successResultOf(Deferred.fromCoroutine(directory.record_name(name)))
        before = os.stat(self.path / "e2d/name.json").st_ino
        self.successResultOf(Deferred.fromCoroutine(directory.record_name(name)))
        self.assertEqual(os.stat(self.path / "e2d/name.json").st_ino, before)
