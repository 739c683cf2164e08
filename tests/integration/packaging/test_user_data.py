"""How ``deploy/find-volume`` finds its volume, with files as disks."""

from __future__ import annotations

import shutil
import signal
import subprocess
from pathlib import Path

from twisted.trial.unittest import SkipTest

from tests.harness.cases import SynchronousTestCase
from tests.packaging.tree import ROOT

PATH = "/usr/sbin:/sbin:/usr/bin:/bin"

PARTITION_TABLE = bytes(446) + bytes.fromhex("00000000 83000000 00080000 00080000")
"""A master boot record up to its first entry, which has the second MiB."""


def run(*command: str | Path) -> str:
    """What a program prints."""
    return subprocess.check_output(command, env={"PATH": PATH}, text=True).strip()


class VolumeTests(SynchronousTestCase):
    """The first disk is the root disk."""

    if not all(shutil.which(each, path=PATH) for each in ("mkfs.ext4", "wipefs")):
        skip = "needs mkfs.ext4 and wipefs"

    def setUp(self) -> None:
        """Attach the root disk."""
        self.directory = Path(self.mktemp()).absolute()
        (self.directory / "by-id").mkdir(parents=True)
        self.disk("0", PARTITION_TABLE.ljust(510, b"\0") + b"\x55\xaa")

    def disk(self, name: str, start: bytes = b"", label: str = "") -> Path:
        """Attach one, which has two links, as udev makes them for NVMe."""
        path = self.directory / name
        path.write_bytes(start.ljust(4 << 20, b"\0"))
        if label:
            run("mkfs.ext4", "-q", "-L", label, path)
        for link in (name, f"{name}_1"):
            (self.directory / "by-id" / link).symlink_to(path)
        return path

    def contents(self) -> dict[str, bytes]:
        """Those of all disks."""
        return {each.name: each.read_bytes() for each in self.directory.glob("?")}

    def start(self, *wrapper: str) -> subprocess.Popen[str]:
        """Run the script. Its ``sleep`` ends when the test sends a line."""
        script = (ROOT / "deploy/find-volume").read_text()
        pattern = f"{self.directory}/by-id/*"
        process = subprocess.Popen(
            [
                *wrapper,
                "sh",
                "-c",
                f"sleep() {{ read -r _; }}\n{script}",
                "sh",
                pattern,
            ],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env={"PATH": PATH},
            text=True,
        )
        self.addCleanup(process.__exit__, None, None, None)
        self.addCleanup(process.send_signal, signal.SIGKILL)
        return process

    def assert_takes(self, process: subprocess.Popen[str], disk: Path) -> None:
        """The script ends with the UUID of this disk."""
        process.stdin.write("\n")
        process.stdin.flush()
        printed = process.stdout.readline().strip()
        self.assertEqual(process.wait(), 0)
        self.assertEqual(printed, run("blkid", "-p", "-ovalue", "-sUUID", disk))
        self.assertEqual("e2d", run("blkid", "-p", "-ovalue", "-sLABEL", disk))

    def assert_waits(self) -> subprocess.Popen[str]:
        """The script says so, and has changed no disk."""
        before, process = self.contents(), self.start()
        self.assertIn("Waiting for exactly one disk", process.stderr.readline())
        self.assertTrue(self.contents() == before)
        return process

    def test_attached_late(self) -> None:
        """It waits, and formats only the new disk, which is noise if encrypted."""
        self.disk("1", label="other")
        before, process = self.contents(), self.assert_waits()
        self.assert_takes(process, self.disk("2", b"noise" * 9999))
        self.assertTrue(before.items() <= self.contents().items())

    def test_old_volume(self) -> None:
        """It is taken as it is, also beside a blank disk."""
        process = self.assert_waits()
        self.disk("1")
        old, before = self.disk("2", label="e2d"), self.contents()
        self.assert_takes(process, old)
        self.assertTrue(self.contents() == before)

    def test_unreadable_volume(self) -> None:
        """A disk whose reads fail shows no signature, and is not blank for that."""
        if not shutil.which("strace", path=PATH):
            raise SkipTest("needs strace")
        disk, before = self.disk("1", label="e2d"), self.contents()
        process = self.start(
            *("strace", "-DfqqP", str(disk), "-o/dev/null", "-einject=read:error=EIO")
        )
        waiting = (line for line in process.stderr if "Waiting for" in line)
        self.assertIn("blank: none", next(waiting, "it did not wait"))
        self.assertTrue(self.contents() == before)

    def test_two_blank_disks(self) -> None:
        """It does not guess."""
        self.disk("1")
        self.disk("2")
        self.assert_waits()

    def test_two_old_volumes(self) -> None:
        """It takes neither, nor a blank one in their place."""
        self.disk("1", label="e2d")
        self.disk("2", label="e2d")
        self.disk("3")
        self.assert_waits()
