"""Tests of `e2d.etcd.data.wal_commit`; etcd reads such logs in `tests.integration`."""

from __future__ import annotations

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.data import wal
from e2d.etcd.data.wal import (
    ENTRY_RECORD,
    STATE_RECORD,
    WalError,
    protobuf_fields,
)
from e2d.etcd.data.wal_commit import commit_whole_log
from e2d.etcd.data.wal_tail import records_backwards
from tests.etcd.written_logs import WrittenLog

OWN_REMOVAL = b"\x10\x01\x18\xa1\x01"


def two() -> WrittenLog:
    """Two entries, of which one is committed."""
    return WrittenLog().entry(1, 1).state(1, 1).entry(1, 2)


class CommitTests(SynchronousTestCase):
    """`commit_whole_log`."""

    def committed(self, log: WrittenLog) -> list[object]:
        """The data of the entries as etcd reads them, without the two added ones."""
        path = self.mktemp()
        log.write(Path(path))
        commit_whole_log(path)
        entries: list[object] = []
        for record, _ in reversed(list(records_backwards(path))):
            values = dict(protobuf_fields(record.data))
            if record.kind == ENTRY_RECORD:
                entries[int(values[3]) - 1 :] = [values[4]]
        self.assertEqual((record.kind, values[3]), (STATE_RECORD, len(entries)))
        return entries[:-2]

    def test_pending(self) -> None:
        """The records continue the checksum, before the free space of the file."""
        self.assertEqual(self.committed(two()), [b"put", b"put"])

    def test_torn(self) -> None:
        """A record that was half written is replaced, also if it is longer."""
        log = two().entry(1, 3, b"x" * 2000)
        del log.files[-1][-600:]
        self.assertEqual(self.committed(log), [b"put", b"put"])

    def test_new_file(self) -> None:
        """The last entry may be in the file before."""
        log = two()
        log.cut(3)
        self.assertEqual(self.committed(log), [b"put", b"put"])

    def test_overwritten(self) -> None:
        """Entries that a later leader has replaced do not come back."""
        log = two().change(1, 3, OWN_REMOVAL).entry(1, 4).entry(2, 2, b"new")
        self.assertEqual(self.committed(log), [b"put", b"new"])

    def test_own_removal(self) -> None:
        """It becomes an empty entry, and those after it stay."""
        log = two().change(1, 3, OWN_REMOVAL).entry(1, 4).entry(2, 4, b"new")
        self.assertEqual(self.committed(log), [b"put", b"put", b"", b"new"])

    def test_too_large(self) -> None:
        """A last entry that is too large to be verified is not taken for a torn one."""
        self.patch(wal, "MAXIMUM_RECORD_BYTES", 1000)
        with self.assertRaises(WalError):
            self.committed(two().entry(1, 3, bytes(1000)))
