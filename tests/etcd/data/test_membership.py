"""Tests of `e2d.etcd.data.membership`."""

from __future__ import annotations

import shutil
from pathlib import Path

from hypothesis import given
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.data import membership
from e2d.etcd.data.membership import read_membership
from e2d.etcd.data.stage_check import skipped_stage
from e2d.interfaces import DataDirectoryError
from e2d.model import EtcdMember, EtcdRole
from e2d.model.tls_stage import TLSStage
from tests.etcd.data.samples import FIXTURE
from tests.etcd.written_logs import (
    ADD,
    FILE_BYTES,
    LEARNER,
    REMOVE,
    WrittenLog,
    change,
)


class FixtureTests(SynchronousTestCase):
    """
    `read_membership`, on data that real etcds left.

    n1 started the cluster, n2 and n3 were promoted, and n3 moved to port 23813. The
    database of 3.5.16 lacks the promotions, the names and the new port.
    """

    def setUp(self) -> None:
        """Given their data directories."""
        self.path = Path(self.mktemp())
        shutil.unpack_archive(FIXTURE, self.path, filter="data")

    def check(self, line: str) -> None:
        """Check that all three are voters, with their names and their URLs."""
        members = read_membership(str(self.path / line / "member/wal"))
        assert members is not None
        self.assertEqual(
            {
                (each.name, each.role, each.peer_urls, each.client_urls)
                for each in members
            },
            {
                (
                    name,
                    EtcdRole.VOTER,
                    (f"http://127.0.0.1:{peer}",),
                    (f"http://127.0.0.1:{client}",),
                )
                for name, peer, client in (
                    ("n1", 23801, 23791),
                    ("n2", 23802, 23792),
                    ("n3", 23813, 23793),
                )
            },
        )

    def test_stage_in_long_log(self) -> None:
        """A skipped stage of the switch to TLS is found in a log of any length."""
        self.patch(membership, "MAXIMUM_LOG_BYTES", 1)
        self.assertIsNotNone(skipped_stage(str(self.path / "3.6"), max(TLSStage)))

    def test_stage_not_checked(self) -> None:
        """A log that is damaged, or over a limit, does not pass. No log does."""
        data = self.path / "3.6"
        stage = max(TLSStage)
        self.assertIsNone(skipped_stage(str(self.path / "new"), stage))
        for path in data.glob("member/wal/*.wal"):
            path.write_bytes(b"\xff" * 999)
        self.assertRaises(DataDirectoryError, skipped_stage, str(data), stage)
        with self.assertRaises(DataDirectoryError):
            skipped_stage(str(self.path / "3.5"), stage, limit_bytes=1)

    def test_3_4(self) -> None:
        """Etcd 3.4."""
        self.check("3.4")

    def test_3_5(self) -> None:
        """Etcd 3.5, with a snapshot of Raft before the last changes."""
        self.check("3.5")

    def test_3_5_without_snapshot(self) -> None:
        """Etcd 3.5, with all changes in the log."""
        self.check("3.5-log")

    def test_3_6(self) -> None:
        """Etcd 3.6."""
        self.check("3.6")

    def test_3_7(self) -> None:
        """Etcd 3.7."""
        self.check("3.7")

    def test_damaged_snapshot(self) -> None:
        """Without a valid snapshot the log counts, if it has all entries."""
        (snapshot,) = (self.path / "3.5/member/snap").glob("*.snap")
        content = bytearray(snapshot.read_bytes())
        content[len(content) // 2] ^= 1
        snapshot.write_bytes(content)
        self.assertIsNone(read_membership(str(self.path / "3.5/member/wal")))

    def test_older_snapshot(self) -> None:
        """If the newest snapshot is damaged, the one before it and the log count."""
        snapshots = self.path / "3.5/member/snap"
        (snapshots / f"{2:016x}-{12:016x}.snap").write_bytes(b"\x08\x01\x12\x02ab")
        self.check("3.5")

    def test_truncated(self) -> None:
        """A snapshot that is truncated anywhere raises no error."""
        (snapshot,) = (self.path / "3.6/member/snap").glob("*.snap")
        content = snapshot.read_bytes()
        for size in range(0, len(content), 97):
            snapshot.write_bytes(content[:size])
            self.assertIsNone(read_membership(str(self.path / "3.6/member/wal")))


ONE = EtcdMember(member_id=1, name="n1", peer_urls=("http://a",))  # type: ignore[arg-type]


class WrittenTests(SynchronousTestCase):
    """`read_membership`, on logs that the test writes."""

    def setUp(self) -> None:
        """Given a log with one member."""
        self.path = Path(self.mktemp()) / "wal"
        self.log = WrittenLog()
        self.log.change(1, 1, change(ADD, 1, name="n1", peerURLs=["http://a"]))

    def read(self) -> tuple[EtcdMember, ...] | None:
        """The members in the log."""
        self.log.write(self.path)
        return read_membership(str(self.path))

    def test_not_committed(self) -> None:
        """A change that is not committed does not count."""
        self.log.change(1, 2, change(ADD, 2, peerURLs=["http://b"])).state(1, 1)
        self.assertEqual(self.read(), (ONE,))

    def test_removed(self) -> None:
        """A removed member is not listed."""
        self.log.change(1, 2, change(ADD, 2, peerURLs=["http://b"]))
        self.log.change(1, 3, change(REMOVE, 2)).state(1, 3)
        self.assertEqual(self.read(), (ONE,))

    def test_replaced(self) -> None:
        """
        A change that a later leader replaced does not count, nor do those after it.
        """
        self.log.change(1, 2, change(ADD, 2, peerURLs=["http://b"]))
        self.log.change(1, 3, change(ADD, 3, peerURLs=["http://c"]))
        self.log.entry(2, 2).entry(2, 3).state(2, 3)
        self.assertEqual(self.read(), (ONE,))

    def test_next_file(self) -> None:
        """The log continues in the next file."""
        self.log.state(1, 1).cut(2)
        self.log.change(1, 2, change(REMOVE, 1)).state(1, 2)
        self.assertEqual(self.read(), ())

    def test_files_are_missing(self) -> None:
        """
        Without the start of the log, and without a snapshot, the members are not known.
        """
        self.log.state(1, 1).cut(2)
        self.log.entry(1, 2).state(1, 2).write(self.path)
        next(self.path.glob("0000000000000000-*")).unlink()
        self.assertIsNone(read_membership(str(self.path)))

    def test_cut_off(self) -> None:
        """An incomplete change at the end of the log does not count."""
        self.log.state(1, 1)
        before = len(self.log.files[0])
        self.log.change(1, 2, change(ADD, 2, peerURLs=["b" * 90]))
        whole = bytes(self.log.files[0])
        for size in range(before, len(whole), 7):
            self.log.files[0][:] = whole[:size].ljust(len(whole), b"\0")
            self.assertEqual(self.read(), (ONE,), size)

    def test_damaged_in_the_middle(self) -> None:
        """After a damaged change the members are not known."""
        start = len(self.log.files[0])
        self.log.change(1, 2, change(LEARNER, 2, peerURLs=["http://b"]))
        self.log.files[0][start + 40 :] = b"\xff" * (
            len(self.log.files[0]) - start - 40
        )
        self.log.state(1, 2)
        self.assertIsNone(self.read())

    def test_too_much(self) -> None:
        """A log that would take minutes is not read."""
        self.patch(membership, "MAXIMUM_LOG_BYTES", FILE_BYTES - 1)
        self.assertIsNone(self.read())

    def test_no_json(self) -> None:
        """An invalid change raises no error."""
        self.log.change(1, 2, b"\x10\x00\x18\x02\x22\x02{]").state(1, 2)
        self.assertIsNone(self.read())

    def test_nothing(self) -> None:
        """Without a log the members are not known."""
        self.assertIsNone(read_membership(str(self.path)))

    @given(st.integers(0, FILE_BYTES - 1), st.binary(min_size=1, max_size=40))
    def test_damaged(self, place: int, damage: bytes) -> None:
        """Any content of a log is read, or the members are not known."""
        self.log.change(1, 2, change(LEARNER, 2, peerURLs=["http://b"])).state(1, 2)
        file = self.log.write(self.path)
        content = bytearray(file.read_bytes())
        content[place : place + len(damage)] = damage
        file.write_bytes(content)
        read_membership(str(self.path))
