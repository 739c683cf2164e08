"""The record of rolling restarts, as etcd keeps it."""

from __future__ import annotations

from pathlib import Path

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.restarts.record import Task, encode_restart, read_restart

RELEASED = Path(__file__).parents[2] / "fixtures/released"
STORED = (RELEASED / "restart-1.json").read_bytes()


class RecordTests(SynchronousTestCase):
    """`read_restart` and `encode_restart`."""

    def test_released(self) -> None:
        """The first format is read, and written again with the next number."""
        record = read_restart(STORED, 1)
        self.assertEqual((record.holder, record.pid, record.due), (11, 4711, {11, 12}))
        self.assertEqual(encode_restart(record), STORED.strip().replace(b"11}", b"12}"))

    def test_task(self) -> None:
        """A defragmentation adds two fields; without them it is a restart."""
        stored = (RELEASED / "restart-with-task-1.json").read_bytes()
        record = read_restart(stored, 1)
        self.assertEqual((record.task, record.holder_task), (Task.DEFRAG, Task.DEFRAG))
        self.assertEqual(encode_restart(record), stored.strip().replace(b"11}", b"12}"))
        self.assertEqual(read_restart(STORED, 1).task, Task.RESTART)

    def test_reserved(self) -> None:
        """A reservation is one even without its boot, but not after a restore."""
        stored = (RELEASED / "restart-reserved-1.json").read_bytes()
        record = read_restart(stored, 1)
        self.assertTrue(record.is_reserved)
        self.assertEqual(encode_restart(record), stored.strip().replace(b"11}", b"12}"))
        self.assertTrue(read_restart(stored.replace(b"boot_id", b"x"), 1).is_reserved)
        self.assertFalse(read_restart(stored, 2).is_reserved)

    def test_restored(self) -> None:
        """A restored cluster inherits neither the order nor the lock."""
        record = read_restart(STORED, 2)
        self.assertEqual(
            (record.holder, record.due, record.stored), (None, set(), STORED)
        )

    def test_undecodable(self) -> None:
        """What is not understood is not taken for a free lock."""
        values = [b"", b"[]", b"{}", b"\xff", b"[" * 9000, STORED.replace(b'"b"', b"1")]
        self.assertEqual([v for v in values if not read_restart(v, 1).undecodable], [])

    def test_long_text(self) -> None:
        """No message makes the record too long to be read."""
        text = "\N{GRINNING FACE}" * 5000
        value = encode_restart(evolve(read_restart(STORED, 1), by=text, ended=text))
        self.assertFalse(read_restart(value, 1).undecodable)
