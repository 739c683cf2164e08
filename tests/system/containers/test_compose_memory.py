"""Commands that are typed in a container with a memory limit spare its member."""

from __future__ import annotations

import json

from tests.harness.containers.compose import ComposeTestCase
from tests.harness.packaging.environments import Outcome, must
from tests.harness.stories import step
from tests.options import long

NODE = "e2d-etcd-0-1"
KEYS = 200
CONFIG = "-c /etc/e2d/e2d.yaml"
FREE_MIB = 350
"""Holds a command, but not the snapshot and the keys besides."""

_FILL = f"""
import base64, json, os, urllib.request
for number in range({KEYS}):
    pair = dict(key=b"/app/%d" % number, value=os.urandom(1_000_000))
    body = json.dumps({{k: base64.b64encode(v).decode() for k, v in pair.items()}})
    urllib.request.urlopen("http://etcd-0:2379/v3/kv/put", body.encode()).read()
"""


@long
class MemoryLimitTests(ComposeTestCase):
    """The shipped file, with 200 MB of keys and a limit on one node."""

    def inside(self, line: str) -> Outcome:
        """Run a line of the shell in the node's container."""
        return self.engine.attempt("exec", NODE, "sh", "-c", line)

    def etcdctl(self, words: str):
        """The answer of a command of etcdctl, which must succeed."""
        return json.loads(must(self.inside(f"e2d etcdctl {words} -w json")).out)

    def scores(self) -> dict[str, str]:
        """The ``oom_score_adj`` of the daemon and of etcd, by their paths."""
        names = "grep -lx -e etcd -e e2d [0-9]*/comm"
        line = f"cd /proc; grep -H . $({names} | sed s/comm/oom_score_adj/)"
        return dict(each.split(":") for each in must(self.inside(line)).out.split())

    def used(self) -> int:
        """The bytes of memory that the container's processes hold."""
        lines = must(self.inside("cat /sys/fs/cgroup/memory/memory.stat")).out
        return int(dict(map(str.split, lines.splitlines()))["total_rss"])

    def leave_free(self, mib: int) -> None:
        """Fill the rest of the memory with a file in the tmpfs."""
        size = self.limit - self.used() - (mib << 20)
        must(self.inside(f"rm -f /tmp/ballast; fallocate -l {size} /tmp/ballast"))

    def assert_member_lives(self) -> None:
        """Neither the container nor a process of the node was started again."""
        restarts = self.engine("inspect", "--format", "{{.RestartCount}}", NODE)
        self.assertEqual((restarts, self.scores()), ("0", self.before))

    def assert_refused(self, line: str, words: str) -> None:
        """A command fails with one line about memory."""
        done = self.inside(line)
        self.assertEqual(done.code, 1, done)
        self.assertRegex(done.err.splitlines()[-1], "^Error: .*MiB of memory")
        self.assertIn(words, done.err)
        self.assert_member_lives()

    def test_commands(self) -> None:
        """An undo works, and what does not fit is refused or killed."""
        self.lose_the_keys()
        self.undo_reads_on_the_volume()
        self.tmpfs_counts_as_memory()
        self.work_is_refused_near_the_limit()
        self.kernel_chooses_the_command()
        self.undo_puts_the_keys_back()

    @step
    def lose_the_keys(self) -> None:
        """Only the backups have them. Then the node gets its limit."""
        self.choose_trial()
        self.compose("up --detach --wait")
        self.engine("exec", NODE, "python3", "-c", _FILL)
        must(self.inside(f"e2d snapshot save {CONFIG}"))
        deleted = self.etcdctl("del --prefix /app/")["header"]["revision"]
        must(self.inside(f"e2d etcdctl compact {deleted}"))
        self.past = f"{CONFIG} --prefix /app/ --revision {deleted - 1}"
        self.limit = self.used() + (FREE_MIB << 20)
        limits = (f"--{name}={self.limit}" for name in ("memory", "memory-swap"))
        self.engine("update", *limits, NODE)
        self.before = self.scores()
        self.assertEqual(len(self.before), 2)
        self.assertNotIn("1000", self.before.values())

    @step
    def undo_reads_on_the_volume(self) -> None:
        """It leaves nothing there."""
        files = self.inside("ls -A /var/lib/e2d").out
        done = self.inside(f"e2d keys restore {self.past} --dry-run")
        self.assert_member_lives()
        self.assertIn(str(KEYS), must(done).out)
        self.assertEqual(self.inside("ls -A /var/lib/e2d").out, files)

    @step
    def tmpfs_counts_as_memory(self) -> None:
        """Files that would not fit are refused, and files that are there count."""
        self.leave_free(260)
        self.assert_refused(f"TMPDIR=/tmp e2d keys diff {self.past}", "tmpfs")
        self.assert_refused(f"e2d snapshot fetch {CONFIG} --output /tmp/db", "tmpfs")

    @step
    def work_is_refused_near_the_limit(self) -> None:
        """A look at the status is not."""
        self.leave_free(220)
        restore = f"e2d snapshot restore {CONFIG} --yes"
        self.assert_refused(restore, "needs 129 MiB")
        self.leave_free(150)
        for line in (
            f"keys diff {self.past}",
            *(f"snapshot {verb} {CONFIG}" for verb in ("save", "verify")),
        ):
            self.assert_refused(f"e2d {line}", "add memory")
        self.assertIn("etcd-0", self.inside("e2d status --full").out)

    @step
    def kernel_chooses_the_command(self) -> None:
        """Little memory is left, so the command's processes are not the largest."""
        program = "python3 -c 'ballast = bytes([1]) * 2**30'"
        done = self.inside(f"e2d etcdctl lock memory -- {program}")
        self.assert_member_lives()
        control = self.inside("cat /sys/fs/cgroup/memory/memory.oom_control").out
        self.assertRegex(control, "oom_kill [1-9]", done)
        must(self.inside("rm /tmp/ballast"))

    @step
    def undo_puts_the_keys_back(self) -> None:
        """A part of them, since etcd keeps recent requests in memory."""
        part = self.past.replace("/app/", "/app/2")
        must(self.inside(f"e2d keys restore {part} --yes"))
        self.assertEqual(self.etcdctl("get --prefix /app/ --keys-only")["count"], 11)
        self.assert_member_lives()
