"""What changed between two moments, and what was there before."""

import contextlib
import os
import pty
import subprocess
from base64 import b64decode
from datetime import UTC, datetime

from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.clusters import FORMING
from tests.harness.snapshots.restores import command
from tests.harness.snapshots.undoing import UndoCase
from tests.options import long

PREFIX = "--prefix=/k/"
BINARY = b"/k/\x1b[2J\xff"


@on_newest_line
class BetweenTests(UndoCase):
    """``e2d keys history --until --values``, and ``e2d keys diff --to``."""

    def moment(self, revision):
        """A time at which the log has a revision."""
        self.stored(revision, self.node)
        return datetime.now(UTC).isoformat()  # noqa: TID251 - for real processes

    def writes(self, *words):
        """The key, previous value and value of each write in the history."""

        def decoded(text):
            return text and b64decode(text)

        return [
            (
                decoded(e["key"]),
                e["was_unknown"] or decoded(e["was"]),
                decoded(e["now"]),
            )
            for change in self.told("history", PREFIX, "--values", *words)["changes"]
            for e in change["keys"]
        ]

    def on_terminal(self, *words):
        """All that a command prints on a terminal."""
        screen, terminal = pty.openpty()
        self.addCleanup(os.close, screen)
        line = [*self.node.program, "keys", *words, "-c", str(self.node.config)]
        said = b""
        with subprocess.Popen(
            line, env=self.node.environment(), stdout=terminal, stderr=terminal
        ) as process:
            os.close(terminal)
            with contextlib.suppress(OSError):  # the end of a terminal's output
                while data := os.read(screen, 65536):
                    said += data
        self.assertEqual(process.returncode, 0, said)
        return said.decode().replace("\r\n", "\n")

    def test_between(self, etcd) -> None:
        """The answers are the same from etcd, and from the backups alone."""
        self.begin(etcd)
        began = self.moment(self.write({b"/k/a": b"1", BINARY: b"\x00"}))
        self.write({b"/k/a": b"2", b"/k/new": b"3"})
        deleted = self.delete(b"/k/")
        self.stored(deleted, self.node)
        ended = self.moment(self.gateway.put("other", "x"))
        # The next tick may have begun before that time.
        self.stored(self.gateway.put("other", "x"), self.node)
        self.write({b"/k/later": b"4"})

        def check() -> None:
            self.assertEqual(
                self.writes(f"--since={began}", f"--until={ended}"),
                [
                    (b"/k/a", b"1", b"2"),
                    (b"/k/new", None, b"3"),
                    (BINARY, b"\x00", None),
                    (b"/k/a", b"2", None),
                    (b"/k/new", b"3", None),
                ],
            )
            diff = self.keys("diff", PREFIX, f"--time={began}", f"--to={ended}")
            self.assertIn("2 deleted, 0 changed, 0 added", diff.out)
            self.diff = diff

        check()
        self.compact()
        self.node.stop()
        check()
        self.node.serve()
        self.gateway.close()
        self.keys(*self.advised(self.diff.err, "restore"), "--yes")
        self.assertEqual(
            self.content(b"/k/"), {b"/k/a": b"1", BINARY: b"\x00", b"/k/later": b"4"}
        )

    @long
    def test_mass_delete(self, etcd) -> None:
        """Three short outputs lead from a delete of 40,000 keys to its undo."""
        self.begin(etcd)
        orders = {b"/orders/%05d" % n: b"order %d" % n for n in range(40_000)}
        self.write(orders | {b"/users/ann": b"1"})
        deleted = self.delete(b"/orders/")
        self.write({b"/users/bob": b"2"})
        self.compact()

        history = self.on_terminal("history", "--prefix=", "--limit=3", "--values")
        self.assertRegex(
            history, "deleted /orders/00019\n +was: order 19\n +and 39,980"
        )
        words = self.advised(history, "diff")
        self.assertEqual(
            words[1:5], ["--prefix", "/orders/", "--revision", str(deleted - 1)]
        )
        span = f"--since={deleted}", f"--until={deleted}"
        (change,) = self.told("history", "--prefix=", *span, "--values")["changes"]
        found = {b64decode(e["key"]): b64decode(e["was"]) for e in change["keys"]}
        self.assertEqual(found, orders)

        diff = self.on_terminal(*words)
        self.assertRegex(diff, r"deleted +40,000 keys +/orders/\n(.*\n){3}  e2d .*\n\Z")
        self.keys(*self.advised(diff, "restore"), "--yes")
        self.assertEqual(self.content(b"/orders/"), orders)

    @long
    def test_across_restore(self, etcd) -> None:
        """A write that a restore has undone is not the next write's previous value."""
        self.begin(etcd)
        good = self.write({b"/k/a": b"good"})
        undone = self.write({b"/k/a": b"undone", b"/k/b": b"lost"})
        self.stored(undone, self.node)
        command(
            self.node, "snapshot", "restore", f"--revision={good}", "--yes", "--now"
        )
        self.node.wait_ready(FORMING)
        self.gateway.close()
        last = self.write({b"/k/a": b"last"})
        for prepare in (bool, self.compact):
            prepare()
            self.assertEqual(
                self.writes(),
                [
                    (b"/k/a", None, b"good"),
                    (b"/k/a", b"good", b"undone"),
                    (b"/k/b", None, b"lost"),
                    (b"/k/a", b"good", b"last"),
                ],
            )
            diff = self.keys("diff", PREFIX, f"--revision={undone}", f"--to={last}")
            self.assertIn("1 deleted, 1 changed, 0 added", diff.out)
        # No restore can end at --to, so what it would put back is shown first.
        self.assertNotIn("keys restore", diff.err)
        diff = self.keys(*self.advised(diff.err, "diff"))
        self.keys(*self.advised(diff.err, "restore"), "--yes")
        self.assertEqual(self.content(b"/k/"), {b"/k/a": b"last", b"/k/b": b"lost"})

    @long
    def test_unknown(self, etcd) -> None:
        """Without its snapshot, the log has the delete but not the value."""
        self.begin(etcd)
        self.write({b"/k/a": b"1"})
        deleted = self.delete(b"/k/")
        self.compact()
        for path in self.store.glob("*/*/0*"):
            if path.suffix != ".json":
                path.write_bytes(b"damaged")
        self.assertEqual(self.writes(f"--since={deleted}"), [(b"/k/a", True, None)])
        shown = self.keys("history", PREFIX, "--values", f"--since={deleted}")
        self.assertIn("unknown", shown.out)
        self.assertIn("unknown for 1", shown.err)
        self.keys("diff", "--revision=2", f"--to={deleted}", code=1)
