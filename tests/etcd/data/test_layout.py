"""Tests of `e2d.etcd.data.layout`, with real links and their own tables of mounts."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path

from attrs import evolve

from twisted.internet.defer import Deferred

from e2d.etcd.data.lock import DataDirectoryLock
from e2d.etcd.data.record_store import write_record
from e2d.etcd.data.swap import (
    check_can_set_aside,
    finish_swap,
    set_aside,
)
from e2d.interfaces import DataDirectoryError, JobFailed
from e2d.model import Empty, HoldsMember, MemberID
from e2d.snapshots.restoring.drill.workspace import remove_leftovers
from e2d.snapshots.restoring.work_directory import WorkDirectory
from e2d.snapshots.writing.changes.spool import Spool
from e2d.support.machine import mounts
from tests.etcd.on_disk import NOW_AT, ORIGINAL, OnDisk
from tests.etcd.written_logs import WrittenLog

RENAMED = (
    *("member", "member/wal", "member/snap", "member/snap/db"),
    *("e2d", "e2d/aside", "e2d/restoring"),
)
OLD = "e2d/aside/old/member"


class LayoutCase(OnDisk):
    """A member's data, on a host without mounts."""

    def setUp(self) -> None:
        """Give the test its own tables."""
        super().setUp()
        self.path = self.path.resolve()
        self.disk = self.path.with_name("other disk")
        self.etcd_lives()
        for name in ("e2d/aside", "e2d/restoring"):
            (self.path / name).mkdir()
        fstab = {"LIBMOUNT_FSTAB": str(self.path.with_name("fstab"))}
        self.patch(os, "environ", os.environ | fstab)
        self.patch(mounts, "_MOUNTS", str(self.path.with_name("mounts")))

    def table(self, table: str, *names: str) -> None:
        """Write ``mounts`` or ``fstab``, with these paths of the data directory."""
        lines = (f"/dev/b {self.path / name} ext4 rw\n" for name in names)
        self.path.with_name(table).write_text("".join(lines))

    def link(self, name: str) -> None:
        """Move a part of the data directory to the other disk, and link to it."""
        (self.path / name).rename(self.disk)
        (self.path / name).symlink_to(self.disk)

    def empty(self, name: str) -> None:
        """Leave what an unmounted disk leaves."""
        shutil.rmtree(self.path / name)
        (self.path / name).mkdir()

    def refusal(self) -> str:
        """Why the data is not set aside. Nothing is written."""
        before = sorted(self.path.rglob("*"))
        path = str(self.path)
        told = self.assertRaises(DataDirectoryError, check_can_set_aside, path)
        error = self.assertRaises(DataDirectoryError, set_aside, path, "x", NOW_AT)
        self.assertEqual(error.message, told.message)
        self.assertEqual(sorted(self.path.rglob("*")), before)
        return error.message


class InTheWayTests(LayoutCase):
    """A member starts on any layout, but is not moved."""

    def test_mounts(self) -> None:
        """Each mount that a rename would meet is named."""
        for name in RENAMED:
            self.table("mounts", name)
            self.assertIn(f"{self.path / name} is a mount point", self.refusal())
            self.assertIsInstance(self.examine(), HoldsMember)

    def test_hidden_files(self) -> None:
        """The advice renames the files below a mount, unless they may be current."""
        self.table("mounts", "member/wal")
        self.assertIn("mv -bT", self.refusal())
        (self.path / OLD / "wal").mkdir(parents=True)
        self.assertIn("mv -T", self.refusal())

    def test_other_mounts(self) -> None:
        """The data directory itself may be one, as may what is never renamed."""
        self.table("mounts", "", "..", "e2d/drill", "e2d/changes", "member.old")
        self.table("fstab", "", "backups")
        self.assertTrue(Path(set_aside(str(self.path), "x", NOW_AT)).is_dir())

    def test_links(self) -> None:
        """Each link is named, and the advised commands replace it by its files."""
        for name in RENAMED:
            self.link(name)
            refusal = self.refusal()
            self.assertIn(f"{self.path / name} is a symbolic link", refusal)
            self.assertIsInstance(self.examine(), HoldsMember)
            (commands,) = re.findall("`(.*?)`", refusal)
            subprocess.run(["/bin/sh", "-c", commands], check=True)  # noqa: S603 - our own advice
            self.disk.rename(self.disk.with_name(name.replace("/", "-")))
            check_can_set_aside(str(self.path))
            self.assertEqual(self.examine(), ORIGINAL)

    def test_linked_data_directory(self) -> None:
        """That link is allowed, and fstab may name a mount through it."""
        self.link("")
        check_can_set_aside(str(self.path))
        self.table("fstab", "member/wal")
        self.assertIn("not mounted", self.refusal())

    def test_begun_by_an_older_release(self) -> None:
        """A move that is on record is not finished either."""
        write_record(str(self.path / "e2d"), "swap", {"aside": "old"})
        self.table("mounts", "member")
        error = self.assertRaises(DataDirectoryError, finish_swap, str(self.path))
        self.assertIn("is a mount point", error.message)


class MissingTests(LayoutCase):
    """A missing disk is not taken for lost data."""

    def test_dangling_links(self) -> None:
        """The link is named."""
        for name in RENAMED[:4]:
            self.link(name)
            hidden = self.disk.rename(self.disk.with_name("hidden"))
            self.assertRegex(self.unreadable(), f"/{name}: .* leads to nothing")
            hidden.replace(self.disk)
            (self.path / name).unlink()
            self.disk.rename(self.path / name)

    def test_dangling_data_directory(self) -> None:
        """It is not mistaken for a file."""
        self.disk.symlink_to("nowhere")
        lock = DataDirectoryLock(str(self.disk))
        error = self.assertRaises(DataDirectoryError, lock.acquire)
        self.assertIn("leads to nothing", error.message)

    def test_log(self) -> None:
        """The advice is to mount the disk."""
        self.empty("member/wal")
        self.assertRegex(self.unreadable(), "member/wal is empty.* mount it")

    def test_database(self) -> None:
        """Etcd is not started on its log alone."""
        self.empty("member/snap")
        self.assertRegex(self.unreadable(), "member/snap is empty.* mount it")

    def test_member(self) -> None:
        """No member begins in a directory that the next boot would hide."""
        self.empty("member")
        self.table("fstab", "member")
        self.assertRegex(self.unreadable(), "member is not mounted.* mount it")
        self.table("mounts", "member")
        self.assertEqual(self.examine(), Empty())

    def test_new_node(self) -> None:
        """A mount point for the log is not taken for an interrupted start."""
        self.empty("member")
        (self.path / "member/wal").mkdir()
        self.table("mounts", "member/wal")
        self.assertRegex(self.unreadable(), "is a mount point.*`umount .* && rmdir ")

    def test_lost_member(self) -> None:
        """Nor is such a node invited, which would fail each time."""
        self.successResultOf(
            Deferred.fromCoroutine(self.make().record_member(ORIGINAL))
        )
        self.test_new_node()


class MovedMountTests(LayoutCase):
    """An older release has set a mount aside."""

    def test_before_the_boot(self) -> None:
        """The member starts. Neither mounting again nor ``rm -r`` is advised."""
        self.fill_with_copy()
        self.table("fstab", "member/wal")
        self.table("mounts", f"{OLD}/wal")
        self.assertRegex(self.refusal(), f"has moved .*`umount .*/{OLD}/wal`")
        self.assertIsInstance(self.examine(), HoldsMember)
        self.table("mounts")
        self.assertIn("lists it; remove that line", self.refusal())

    def test_old_log(self) -> None:
        """After the boot, the log is not that of the recorded member."""
        (self.path / OLD / "wal").mkdir(parents=True)
        self.table("mounts", "member/wal")
        self.assertEqual(self.examine(), ORIGINAL)
        restored = evolve(ORIGINAL, member_id=MemberID(7))
        self.successResultOf(
            Deferred.fromCoroutine(self.make().record_member(restored))
        )
        self.assertRegex(self.unreadable(), "hides the current.*`umount .*/member/wal`")

    def test_old_database(self) -> None:
        """The database does not list the log's member; a removal also has that."""
        self.empty("member/wal")
        WrittenLog().entry(1, 1).write(self.path / "member/wal")
        self.table("mounts", "member/snap")
        self.assertIsInstance(self.examine(), HoldsMember)
        (self.path / OLD / "snap").mkdir(parents=True)
        self.assertRegex(self.unreadable(), "`umount .*/member/snap`")


class OtherFilesTests(LayoutCase):
    """Nothing but e2d's own files is deleted on a disk that an operator has added."""

    def precious(self, name: str) -> Path:
        """Mount a disk that has a file."""
        self.table("mounts", name)
        (self.path / name).mkdir(exist_ok=True)
        (self.path / name / "precious").touch()
        return self.path / name

    def test_restoring(self) -> None:
        """The work directory is not used, and so not emptied."""
        self.precious("e2d/restoring")
        with self.assertRaises(JobFailed), WorkDirectory(str(self.path)).locked():
            pass

    def test_drill(self) -> None:
        """Only the drill's own directory goes."""
        disk = self.precious("e2d/drill")
        (disk / "work").mkdir()
        remove_leftovers(str(disk))
        self.assertEqual(os.listdir(disk), ["precious"])

    def test_spool(self) -> None:
        """Only damaged segments go."""
        disk = self.precious("e2d/changes")
        (disk / "lost+found").mkdir()
        for prefix in ("", "last-"):
            (disk / f"{prefix}{1:06d}-{1:020d}").touch()
        self.assertEqual(Spool(str(disk)).load(), [])
        self.assertEqual(sorted(os.listdir(disk)), ["lost+found", "precious"])
