"""Tests of `e2d.etcd.data.record_store`."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable
from pathlib import Path

from hypothesis import given
from hypothesis import strategies as st

from twisted.internet.defer import Deferred, succeed
from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.data.record_store import RecordStore, read_record
from e2d.interfaces import DataDirectoryError


def at_once[T](function: Callable[[], T]) -> Awaitable[T]:
    """Run a function at once, in place of a thread pool."""
    return succeed(function())


class RecordsTests(SynchronousTestCase):
    """`RecordStore`."""

    def setUp(self) -> None:
        """Given a directory that does not exist yet."""
        self.directory = Path(self.mktemp()) / "e2d"
        self.directory.parent.mkdir()
        self.records = RecordStore(str(self.directory), at_once)

    def write(self, name: str, record: dict[str, object]) -> None:
        """Write a record."""
        self.successResultOf(Deferred.fromCoroutine(self.records.write(name, record)))

    def read(self, name: str) -> object:
        """Read a record."""
        return self.successResultOf(Deferred.fromCoroutine(self.records.read(name)))

    def refusal(self, name: str) -> str:
        """The error for a record that can't be read."""
        reading = Deferred.fromCoroutine(self.records.read(name))
        return str(self.failureResultOf(reading, DataDirectoryError).value)

    def test_absent(self) -> None:
        """A record that was never written is None, also without the directory."""
        self.assertIsNone(self.read("pause"))

    def test_read_back(self) -> None:
        """The latest content is read."""
        self.write("node", {"name": "n1", "count": 1})
        self.write("node", {"name": "n2"})
        self.assertEqual(self.read("node"), {"name": "n2"})

    def test_private(self) -> None:
        """Other users can read neither the records nor their names."""
        self.write("node", {"name": "n1"})
        self.assertEqual(self.directory.stat().st_mode & 0o777, 0o700)
        self.assertEqual((self.directory / "node.json").stat().st_mode & 0o777, 0o600)

    def test_nothing_else_left(self) -> None:
        """A write leaves no other file."""
        self.write("node", {"name": "n1"})
        self.assertEqual(os.listdir(self.directory), ["node.json"])

    def test_takes_over_what_a_crash_left(self) -> None:
        """The files of an interrupted write do not disturb the next one."""
        self.directory.mkdir()
        (self.directory / ".node.json.tmp").write_text('{"na')
        self.assertIsNone(self.read("node"))
        self.write("node", {"name": "n1"})
        self.assertEqual(os.listdir(self.directory), ["node.json"])

    def test_remove(self) -> None:
        """A record can be removed, also twice."""
        self.write("pause", {"by": "uid 0"})
        for _ in range(2):
            self.successResultOf(Deferred.fromCoroutine(self.records.remove("pause")))
        self.assertIsNone(self.read("pause"))

    def test_torn(self) -> None:
        """A damaged record is an error with its path, never None."""
        self.directory.mkdir()
        (self.directory / "node.json").write_text('{"name": "n')
        self.assertIn(f"{self.directory}/node.json: ", self.refusal("node"))

    def test_emptied(self) -> None:
        """So is an empty file, which some file systems leave after a crash."""
        self.directory.mkdir()
        (self.directory / "node.json").write_text("")
        self.assertIn("not a valid", self.refusal("node"))

    def test_not_an_object(self) -> None:
        """JSON that is not an object is an error."""
        self.directory.mkdir()
        (self.directory / "node.json").write_text("[1]")
        self.assertIn("JSON object", self.refusal("node"))

    def test_too_long(self) -> None:
        """A very large file is an error, and is not loaded."""
        self.directory.mkdir()
        (self.directory / "node.json").write_text(" " * 65537)
        self.assertIn("longer than 65536 bytes", self.refusal("node"))

    def test_symbolic_link(self) -> None:
        """A symbolic link is not followed."""
        self.directory.mkdir()
        (self.directory / "node.json").symlink_to("/etc/passwd")
        self.assertIn("not allowed", self.refusal("node"))

    def test_fifo(self) -> None:
        """A named pipe does not block."""
        self.directory.mkdir()
        os.mkfifo(self.directory / "node.json")
        self.assertIn("not a regular file", self.refusal("node"))

    def test_file_in_the_way(self) -> None:
        """A file at the place of the directory is an error that says what to do."""
        self.directory.write_text("")
        writing = Deferred.fromCoroutine(self.records.write("node", {}))
        message = str(self.failureResultOf(writing, DataDirectoryError).value)
        self.assertEqual(message.count("\n"), 0)
        self.assertIn(str(self.directory), message)

    @given(st.binary(max_size=200))
    def test_any_bytes(self, content: bytes) -> None:
        """Any content of the file is a record or a DataDirectoryError."""
        self.directory.mkdir(exist_ok=True)
        (self.directory / "any.json").write_bytes(content)
        try:
            record = read_record(str(self.directory), "any")
        except DataDirectoryError:
            return
        self.assertIsInstance(record, dict)

    def test_deep(self) -> None:
        """A file of nested brackets is an error."""
        self.directory.mkdir()
        (self.directory / "node.json").write_text("[" * 60000)
        self.assertIn("not a valid", self.refusal("node"))
