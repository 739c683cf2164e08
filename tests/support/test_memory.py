"""e2d's own work leaves memory to etcd. Each case runs in a process of its own."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.support.machine.mounts import is_in_memory
from tests.harness.machines.disks import mount_disk, with_free_memory
from tests.harness.nodes.daemon import ROOT
from tests.options import slow

_IMPORTS = """
import sys
from e2d.snapshots.restoring.work_directory import WorkDirectory
from e2d.support.files import require_room_beside
from e2d.undo.temporary_files import require_space, scratch_database, scratch_file
place, MIB = sys.argv[1], 1 << 20
"""

_AT_EXIT = """
import atexit, os
score = lambda: open("/proc/self/oom_score_adj").read().strip()
atexit.register(lambda: print(score(), os.getenv("TMPDIR")))
from e2d.cli import main
main()
"""


@slow
class LimitTests(SynchronousTestCase):
    """A cgroup's files show little free memory, and ``TMPDIR`` is a large tmpfs."""

    def setUp(self) -> None:
        """Mount it."""
        self.tmpfs = mount_disk(self, Path(self.mktemp()).absolute(), 4000)

    def refusal(self, free_mib: int, code: str, limit: str = "memory.max") -> str:
        """The last line of the error of some code; empty if it succeeds."""
        limited = with_free_memory(free_mib, limit)
        done = subprocess.run(  # noqa: S603 - our own code
            [*limited, sys.executable, "-c", _IMPORTS + code, self.tmpfs],
            env=os.environ | {"TMPDIR": str(self.tmpfs)},
            cwd=ROOT,
            capture_output=True,
            text=True,
            check=False,
        )
        return done.stderr.strip().rpartition("\n")[2]

    def test_kind(self) -> None:
        """A tmpfs is recognized."""
        paths = (str(self.tmpfs), "/proc", f"{self.tmpfs}/missing")
        self.assertEqual(list(map(is_in_memory, paths)), [True, False, False])

    def test_disk_costs_no_table(self) -> None:
        """Each write to a store asks, so a disk is known without the mounts."""
        self.patch(os, "major", lambda _device: 8)
        self.patch(Path, "read_bytes", lambda path: self.fail(f"{path} was read"))
        self.assertFalse(is_in_memory(str(ROOT)))

    def test_scratch_file(self) -> None:
        """A file may take all memory but etcd's reserve."""
        self.assertEqual(self.refusal(164, "scratch_file(100 * MIB).close()"), "")
        self.assertRegex(self.refusal(163, "scratch_file(100 * MIB)"), "tmpfs.*TMPDIR")

    def test_output(self) -> None:
        """A tmpfs counts although etcd's data is not on it."""
        code = "require_room_beside('/missing', place, 100 * MIB)"
        self.assertIn("tmpfs", self.refusal(163, code))

    def test_restore(self) -> None:
        """Only a restore beside a serving etcd is refused."""
        code = "WorkDirectory(place, beside_etcd={}).require_space(100 * MIB)"
        (self.tmpfs / "e2d").mkdir()
        self.assertIn("tmpfs", self.refusal(200, code.format(True)))
        self.assertEqual(self.refusal(200, code.format(False)), "")

    def test_own_memory(self) -> None:
        """A command does not begin without memory for its caches."""
        self.assertIn("add memory", self.refusal(127, "scratch_database('')"))

    def test_throttled(self) -> None:
        """The limit at which the kernel would slow etcd down counts too."""
        refusal = self.refusal(127, "scratch_database('')", "memory.high")
        self.assertIn("127 MiB", refusal)


@slow
class CommandTests(SynchronousTestCase):
    """The score and the ``TMPDIR`` that a command has, and passes on."""

    def after(self, words: str, **variables: str) -> str:
        """Both, at the end of a command."""
        output = subprocess.check_output(  # noqa: S603 - our own code
            [sys.executable, "-c", _AT_EXIT, *words.split()],
            env=variables,
            cwd=ROOT,
            text=True,
        )
        return output.splitlines()[-1]

    def test_command(self) -> None:
        """The kernel kills it first."""
        self.assertEqual(self.after("etcdctl --help run"), "1000 None")

    def test_daemon(self) -> None:
        """Its etcd would inherit the score."""
        own = Path("/proc/self/oom_score_adj").read_text().strip()
        self.assertEqual(self.after("-v run --help", E2D_IN_IMAGE="1"), f"{own} None")

    def test_image(self) -> None:
        """Temporary files go to the volume, unless the user has chosen a place."""
        image = {"E2D_IN_IMAGE": "1"}
        self.assertEqual(self.after("--help", **image), "1000 /var/lib/e2d")
        self.assertEqual(self.after("--help", **image, TMPDIR="/a"), "1000 /a")
