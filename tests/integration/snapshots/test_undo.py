"""A wrong delete is found and undone, while the cluster serves."""

import re
import shlex

from tests.harness.lines import on_newest_line
from tests.harness.undoing import UndoCase

ORDERS = {b"/orders/%03d" % n: b"secret %d" % n for n in range(300)}
ORDERS[b"/orders/\x1b[2J\xff"] = b"\x00\x1b"


@on_newest_line
class UndoTests(UndoCase):
    """The commands as the manual gives them."""

    def advised(self, text, name):
        """The words of a command in some output."""
        return shlex.split(re.search(f"e2d keys ({name} .*)", text)[1])

    def test_wrong_delete(self, etcd) -> None:
        """From the cluster and from the store; and then the undo is undone."""
        self.begin(etcd)
        self.write(ORDERS)
        deleted = self.delete(b"/orders/")
        since = {b"/orders/001": b"again", b"/orders/new": b"new"}
        self.write(since)
        planned = self.told(
            "restore", "--prefix=/orders/", f"--revision={deleted - 1}", "--dry-run"
        )
        self.assertEqual(
            (planned["source"], planned["counts"]["put_back"]), ("cluster", 300)
        )
        self.compact()

        history = self.keys("history", "--prefix", "/orders/").out
        self.assertRegex(history, rf"! .*:\d\d .*revision {deleted} +deleted 301 keys")
        self.assertIn("from the change log", history)
        diff = self.keys(*self.advised(history, "diff"))
        self.assertIn("300 deleted, 1 changed, 1 added", diff.out)
        self.assertIn("from the backups", diff.err)
        self.assertNotRegex(history + diff.out, "secret|\x1b")

        done = self.keys(
            "restore", "--prefix=/orders/", f"--revision={deleted - 1}", "--yes"
        )
        self.assertEqual(self.content(b"/orders/"), ORDERS | since)
        self.keys(*self.advised(done.out, "restore"), "--yes")
        self.assertEqual(self.content(b"/orders/"), since)
