"""Tests of `e2d.etcd.data.wal_tail`."""

from __future__ import annotations

import os
from pathlib import Path

from hypothesis import given, settings
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.data import wal
from e2d.etcd.data.wal import CachedLogReader
from e2d.etcd.data.wal_tail import TAIL_RECORDS, read_tail, read_torn_tail
from e2d.model import LogPosition
from tests.etcd import original
from tests.etcd.written_logs import FILE_BYTES, WrittenLog
from tests.options import examples, slow


def at(term: int, index: int) -> LogPosition:
    """A position in the log."""
    return LogPosition(term=term, index=index)


def three() -> WrittenLog:
    """A log with three entries, of which two are committed."""
    log = WrittenLog().snapshot(0, 0).entry(1, 1).entry(1, 2).state(1, 1)
    return log.entry(2, 3).state(2, 2)


class Tails(SynchronousTestCase):
    """Test cases with logs on a real disk."""

    def setUp(self) -> None:
        """Given a directory for the log."""
        self.path = Path(self.mktemp()).absolute()

    def tail(self, log: WrittenLog | None = None) -> LogPosition | None:
        """The last entry of the log."""
        if log is not None:
            log.write(self.path)
        return read_tail(str(self.path))


class ReadTailTests(Tails):
    """`read_tail` finds the last entry as etcd does."""

    def test_last_entry(self) -> None:
        """The last entry counts, committed or not."""
        self.assertEqual(self.tail(three()), at(2, 3))

    def test_real(self) -> None:
        """A log that etcd wrote can be read, with its checksums."""
        self.path.mkdir()
        name = "0000000000000000-0000000000000000.wal"
        (self.path / name).write_bytes(original.log_head(65536))
        self.assertEqual(self.tail(), at(2, 51))

    def test_overwritten(self) -> None:
        """An entry with a lower index replaces all from there on."""
        self.assertEqual(self.tail(three().entry(5, 2)), at(5, 2))

    def test_of_the_leader(self) -> None:
        """A snapshot that the leader sent stands for the entries before it."""
        self.assertEqual(self.tail(three().snapshot(4, 900).state(4, 900)), at(4, 900))

    def test_own_snapshot(self) -> None:
        """A snapshot of the member's own is older than its last entry."""
        self.assertEqual(self.tail(three().snapshot(1, 2)), at(2, 3))

    def test_entries_after_a_snapshot(self) -> None:
        """Entries after the leader's snapshot count."""
        self.assertEqual(self.tail(three().snapshot(4, 900).entry(4, 901)), at(4, 901))

    def test_file_just_begun(self) -> None:
        """If the newest file has no entry, the one before counts."""
        log = three()
        log.cut(4)
        self.assertEqual(self.tail(log), at(2, 3))
        self.assertEqual(self.tail(log.entry(3, 4)), at(3, 4))

    def test_only_the_newest_counts(self) -> None:
        """Damage in older files does not matter."""
        log = three()
        log.cut(4)
        log.files[0][100] ^= 1
        self.assertEqual(self.tail(log.entry(3, 4)), at(3, 4))

    def test_no_entry(self) -> None:
        """A log without entries has no last one."""
        self.assertIsNone(self.tail(WrittenLog().snapshot(0, 0)))

    def test_nothing(self) -> None:
        """Without a log the last entry is not known."""
        self.assertIsNone(self.tail())
        self.path.mkdir()
        self.assertIsNone(self.tail())

    @slow
    def test_many_records(self) -> None:
        """The last entry is found in a log of several blocks."""
        log = WrittenLog()
        for index in range(1, TAIL_RECORDS * 2):
            log.entry(1, index, b"v" * 300)
        self.assertEqual(self.tail(log), at(1, TAIL_RECORDS * 2 - 1))

    @slow
    def test_large_record(self) -> None:
        """A record that is larger than a block is skipped."""
        log = WrittenLog().entry(1, 1, b"v" * (3 << 20)).entry(1, 2)
        self.assertEqual(self.tail(log), at(1, 2))

    def test_too_large_to_verify(self) -> None:
        """If the last record is too large to verify, the last entry is not known."""
        self.patch(wal, "MAXIMUM_RECORD_BYTES", 1000)
        log = three().entry(3, 4, bytes(1000)).state(3, 4)
        self.assertIsNone(self.tail(log))


class DamagedTests(Tails):
    """
    A record that was interrupted is dropped; other damage makes the result unknown.
    """

    def test_cut_off(self) -> None:
        """An incomplete last record is dropped, as etcd does."""
        log = three()
        whole = len(log.files[0])
        del log.entry(2, 4, b"v" * 600).files[0][whole + 200 :]
        self.assertEqual(self.tail(log), at(2, 3))

    def test_cut_off_with_the_file(self) -> None:
        """So is one that is longer than the file."""
        file = three().entry(2, 4, b"v" * 600).write(self.path)
        size = file.read_bytes().rstrip(b"\0")
        os.truncate(file, len(size) - 200)
        self.assertEqual(self.tail(), at(2, 3))

    def test_zeros_in_the_last(self) -> None:
        """So is one with a hole."""
        log = three()
        start = len(log.files[0])
        log.entry(2, 4, b"v" * 1200).files[0][start + 512 : start + 1024] = bytes(512)
        self.assertEqual(self.tail(log), at(2, 3))

    def test_before_the_last(self) -> None:
        """If an earlier record is damaged, the last entry is not known."""
        log = three().entry(2, 4)
        log.files[0][-8] ^= 1
        self.assertIsNone(self.tail(log.state(2, 4)))

    def test_no_log(self) -> None:
        """So it is if the file is not a log."""
        file = three().write(self.path)
        for content in (b"", bytes(FILE_BYTES), b"\xff" * FILE_BYTES, b"x" * 7):
            file.write_bytes(content)
            self.assertIsNone(self.tail(), content[:8])

    def test_directory_in_its_place(self) -> None:
        """So it is if the file can't be read."""
        (self.path / "0000000000000000-0000000000000000.wal").mkdir(parents=True)
        self.assertIsNone(self.tail())

    @slow
    def test_thousands_of_elections(self) -> None:
        """So it is if too many other records come after the last entry."""
        log = three()
        log.cut(4)
        log.entry(3, 4)
        for term in range(4, 4204):
            log.state(term, 4)
        self.assertIsNone(self.tail(log))

    @settings(max_examples=examples(300))
    @given(st.binary(max_size=200), st.integers(0, 400), st.booleans())
    def test_any_bytes(self, block: bytes, size: int, over: bool) -> None:
        """Any bytes after the head, or a part of it, raise no error."""
        start = bytes(three().files[0][:size])
        content = start + block + (b"" if over else bytes(64))
        self.path.mkdir(exist_ok=True)
        name = "0000000000000000-0000000000000000.wal"
        (self.path / name).write_bytes(content)
        self.tail()

    @settings(max_examples=examples(300))
    @given(st.lists(st.tuples(st.integers(0, 250), st.integers(0, 255)), max_size=3))
    def test_changed(self, changes: list[tuple[int, int]]) -> None:
        """Nor does any change in the log, and no false entry is returned."""
        log = three()
        for position, byte in changes:
            if position < len(log.files[0]):
                log.files[0][position] = byte
        self.assertIn(self.tail(log), {None, at(1, 1), at(1, 2), at(2, 3)})


class OnceReadTests(Tails):
    """`CachedLogReader` reads a log again after a change."""

    def test_again(self) -> None:
        """New entries are read, and so is an older copy that was restored."""
        reader = CachedLogReader(read_tail)
        three().write(self.path)
        first = reader(str(self.path))
        self.assertEqual(first, at(2, 3))
        self.assertIs(reader(str(self.path)), first)
        file = three().entry(2, 4).write(self.path)
        later = reader(str(self.path))
        self.assertEqual(later, at(2, 4))
        kept = file.stat()
        copy = file.with_name("copy")
        three().write(self.path / "old").rename(copy)
        os.utime(copy, ns=(kept.st_atime_ns, kept.st_mtime_ns))
        copy.rename(file)
        self.assertEqual(reader(str(self.path)), first)

    def test_nothing(self) -> None:
        """Without a log the result is None."""
        self.assertIsNone(CachedLogReader(read_tail)(str(self.path)))


class TornTailTests(Tails):
    """`read_torn_tail` finds where etcd would cut off a log of five entries."""

    def torn(self, offset: int, content: bytes, value=b"v" * 1200):
        """The result if the third entry has other bytes at an offset."""
        log = WrittenLog().snapshot(0, 0).entry(1, 1).entry(1, 2)
        start = len(log.files[0]) + offset
        log.entry(1, 3, value).entry(1, 4).entry(1, 5)
        log.files[0][start : start + len(content)] = content
        log.write(self.path)
        return read_torn_tail(str(self.path))

    def test_intact(self) -> None:
        """Zeros in a value are no damage."""
        self.assertIsNone(self.torn(0, b"", bytes(1200)))

    def test_zeros(self) -> None:
        """The lengths lead beyond a sector of zeros, but etcd does not get there."""
        self.assertEqual(self.torn(400, bytes(512)), at(1, 2))
        self.assertEqual(self.tail(), at(1, 5))

    def test_wrong_byte_among_zeros(self) -> None:
        """Etcd takes that for an interrupted write too."""
        self.assertEqual(self.torn(100, b"?", bytes(1200)), at(1, 2))

    def test_beyond_the_file(self) -> None:
        """The upper half of a length is wrong."""
        self.assertEqual(self.torn(5, b"\1"), at(1, 2))

    def test_beyond_the_record(self) -> None:
        """The length is too short for the data."""
        self.assertEqual(self.torn(1, b"\1"), at(1, 2))

    def test_wrong_checksum(self) -> None:
        """Etcd refuses to start on that."""
        self.assertIsNone(self.torn(100, b"?"))
