"""What a person reads before a restore from the change log."""

from __future__ import annotations

import time
from datetime import UTC, datetime, timedelta

from tests.harness.etcd.lines import newest
from tests.harness.snapshots.change_log import LogCase
from tests.harness.snapshots.restores import command, lose
from tests.harness.watching import until
from tests.options import long


@long
class PreviewTests(LogCase):
    """One node with a change log."""

    def mark(self, node):
        """Write a key; its revision, and a time at which the store has it."""
        revision = self.gateway.put("mark", "x")
        self.stored(revision, node)
        return revision, datetime.now(UTC).isoformat()  # noqa: TID251 - for real processes

    def preview(self, node, *words, code=0):
        """All that a dry run prints."""
        done = command(node, "snapshot", "restore", "--dry-run", *words, code=code)
        return done.err + done.out

    def test_points(self) -> None:
        """Each names its revision and the loss, and a hole its neighbours."""
        _, node = self.one(newest())
        (first, at), (second, during) = self.mark(node), self.mark(node)
        missing = next(e for e in self.objects() if int(e.name[:20]) == second)
        third, _ = self.mark(node)
        command(node, "snapshot", "save")
        last, _ = self.mark(node)
        others = {e: e.read_bytes() for e in self.objects() if e != missing}
        for option in (f"--revision={first}", f"--time={at}"):
            said = self.preview(node, option)
            self.assertIn(f"state is that of revision {first}", said)
            self.assertIn(f"It lacks {last - first} later revisions", said)
            self.assertIn(f"lost: every write after revision {first};", said)
        for path in set(self.objects()).difference(others):  # it may be merged by now
            path.unlink()
        for path, content in others.items():
            if not path.exists():
                path.write_bytes(content)
        for option in (f"--revision={second}", f"--time={during}"):
            said = self.preview(node, option, code=1)
            self.assertRegex(said, f"{second} is in a hole .* {first} and {third}")
        lose(node)
        node.start()
        until("it sees the loss", lambda: node.view() and node.view()["plan"]["code"])
        said = command(node, "recover", "--dry-run", "--now").out
        self.assertIn(f"none after revision {last} is known", said)

    def test_idle(self) -> None:
        """A time without writes is not taken for a hole."""
        _, node = self.one(newest())
        revision, at = self.mark(node)
        moment = datetime.fromisoformat(at) + timedelta(seconds=3)
        time.sleep(8)  # longer than a hole has to be
        self.mark(node)
        said = self.preview(node, f"--time={moment.isoformat()}")
        self.assertIn(f"state is that of revision {revision}", said)
        self.assertNotIn("do not record", said)
