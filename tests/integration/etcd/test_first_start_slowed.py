"""etcd's first start is slowed down, and killed at any point."""

from __future__ import annotations

import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random

from e2d.etcd.data.wal import HEAD_BYTES, read_head
from e2d.model import HoldsMember, NeverWritten
from simulation.contracts.data_directory import STARTED
from tests.harness.children import dying_with_parent
from tests.harness.etcd.etcds import EtcdLine, Etcds
from tests.harness.etcd.learners import SNAPSHOTS, Learner
from tests.harness.etcd.lines import on_newest_line
from tests.harness.watching import PATIENCE, is_running, until
from tests.options import LONG

STEPS = (
    "openat,mkdirat,renameat,unlinkat,flock,pwrite64,fallocate,ftruncate,fsync,"
    "fdatasync"
)
"""The system calls by which etcd makes, renames, removes and syncs files."""

STEP = 0.015
"""Seconds that each of them takes."""

LAST = 1.5
"""Seconds after its start: on an idle machine it has its first entries."""

REMOVAL = 60.0
"""Seconds that a removal takes: longer than it takes a busy machine to see it."""

KILLS = 15 if LONG else 2
SEED = int(os.environ.get("E2D_SEED", "1"))


def slowly(calls: str, seconds: float, path: Path | None = None) -> list[str]:
    """
    A command before another, of which then some system calls take so long.

    :param path: if given, only those that concern it.
    """
    delay = f"inject={calls}:delay_enter={seconds * 1e6:.0f}"
    quiet = ["strace", "-f", "-qq", "-o", os.devnull]
    concerning = [] if path is None else ["-P", str(path)]
    return [*quiet, *concerning, "-e", f"trace={calls}", "-e", delay]


@on_newest_line
class SlowedStartTests(Learner):
    """Whatever a start of etcd that was killed leaves, the next one goes on from it."""

    def setUp(self) -> None:
        """Given what slows etcd down."""
        if shutil.which("strace") is None:
            self.skipTest("no strace: it is what slows etcd down")
        trial = [*slowly("openat", 0.0), "true"]
        if subprocess.run(trial, capture_output=True, check=False).returncode:
            self.skipTest("strace may not slow anything down on this machine")

    def test_founding(self, etcd: EtcdLine) -> None:
        """Of the first member of a cluster."""
        self.kill_often(etcd, self.prepare_founding, self.assert_founds)

    def test_joining(self, etcd: EtcdLine) -> None:
        """Of a learner that its leader sends entries."""
        self.kill_often(etcd, self.join, self.assert_goes_on)

    def test_joining_by_snapshot(self, etcd: EtcdLine) -> None:
        """Of a learner that its leader sends a snapshot."""
        option = SNAPSHOTS.get(etcd.name)
        if option is None:
            self.skipTest("a leader of this line cannot be told to send one")
        options = ("--snapshot-count=5", f"--{option}=1")
        self.kill_often(etcd, lambda e: self.join(e, *options), self.assert_goes_on)

    def test_while_it_tries_to_write(self, etcd: EtcdLine) -> None:
        """Of either, at what it does first."""
        self.prepare_founding(etcd)
        self.kill_while_it_tries()
        self.assertEqual(self.examine(), NeverWritten(start=STARTED.proposal))
        self.assert_founds("a founding")
        self.clean_up()
        self.join(etcd)
        self.kill_while_it_tries()
        self.assertEqual(self.examine(), NeverWritten(start=self.seat))
        self.assert_goes_on("a joining")

    def kill_often(
        self,
        etcd: EtcdLine,
        given: Callable[[EtcdLine], None],
        then: Callable[[str], None],
    ) -> None:
        """
        Start and kill it so often, each time from the beginning.

        :param then: is given the words that tell the case apart.
        """
        for number in range(KILLS):
            case = f"{self.id()} {SEED + number}"
            given(etcd)
            self.kill_somewhere(Random(case))
            then(case)
            self.clean_up()

    def clean_up(self) -> None:
        """Have nothing left of it."""
        self.etcds.close()
        self.lock.release()

    def prepare_founding(self, etcd: EtcdLine) -> None:
        """A directory right before the first exec of a cluster's only member."""
        self.etcds = Etcds(etcd)
        self.addCleanup(self.etcds.close)
        url = self.etcds.new_peer_url()
        self.node = self.etcds.prepare("n1", {"n1": url}, url, state="new")
        self.use(self.etcds.directory / "n1")
        self.done(self.make().record_bootstrap(STARTED))

    def assert_founds(self, case: str) -> None:
        """The next start, as e2d does it, serves; and then it holds a member."""
        state = self.examine()
        self.assert_either(case)
        if isinstance(state, NeverWritten):
            self.done(self.make().record_bootstrap(STARTED))
        self.node.start()
        until("it serves", lambda: self.put(self.node))
        self.node.kill()
        self.assertIsInstance(self.examine(), HoldsMember, case)

    def assert_goes_on(self, case: str) -> None:
        """The joining goes on, or begins anew."""
        self.assert_either(case)
        self.assert_joins()

    def assert_either(self, case: str) -> None:
        """It holds a member, or nothing that was ever entered."""
        state = self.examine()
        self.assertIsInstance(state, NeverWritten | HoldsMember, f"{case}: {state}")
        if isinstance(state, NeverWritten):
            for log in self.path.glob("member/wal/*.wal"):
                with log.open("rb") as file:
                    self.assertTrue(read_head(file.read(HEAD_BYTES)).unwritten, case)

    def kill_somewhere(self, random: Random) -> None:
        """Start it in slow motion, and kill it at some step."""
        with self.killed_after(slowly(STEPS, STEP)):
            time.sleep(random.uniform(0.0, LAST))

    def kill_while_it_tries(self) -> None:
        """Start it, and kill it before it removes what it tries to write."""
        tried = self.path / "member/.touch"
        with self.killed_after(slowly("unlinkat", REMOVAL, tried)):
            until("it tries", tried.exists)
        self.assertTrue(tried.exists(), "killed too late")

    @contextmanager
    def killed_after(self, strace: list[str]) -> Iterator[None]:
        """Etcd below strace, until it is killed after what is done meanwhile."""
        binary = self.node.line.binary("etcd")
        dying = ["setpriv", "--pdeathsig=KILL", binary, *self.node.arguments]
        process = subprocess.Popen(
            dying_with_parent([*strace, *dying]),
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        try:
            etcd = until("etcd is there", lambda: below(process.pid, binary))
            yield
            os.kill(etcd, 9)
            # It sits out its delay, even for who is dead.
            process.kill()
            until("etcd has ended", lambda: not is_running(etcd))
        finally:
            process.kill()
            process.wait(PATIENCE)


def below(pid: int, binary: str) -> int | None:
    """The child of a process that executes a binary, None before there is one."""
    for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
        if _executes(child) == os.path.realpath(binary):
            return int(child)
    return None


def _executes(pid: str) -> str | None:
    try:
        return os.readlink(f"/proc/{pid}/exe")
    except OSError:
        return None
