"""A wrong delete is found and undone, while the cluster serves."""

from tests.harness.etcd.lines import on_newest_line
from tests.harness.snapshots.undoing import UndoCase

ORDERS = {b"/orders/%03d" % n: b"secret %d" % n for n in range(300)}
ORDERS[b"/orders/\x1b[2J\xff"] = b"\x00\x1b"


@on_newest_line
class UndoTests(UndoCase):
    """The commands as the manual gives them."""

    def test_wrong_delete(self, etcd) -> None:
        """From the store; and then the undo is undone from the cluster."""
        self.begin(etcd)
        self.write(ORDERS)
        deleted = self.delete(b"/orders/")
        since = {b"/orders/001": b"again", b"/orders/new": b"new"}
        self.write(since)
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
        undone = self.keys(*self.advised(done.out, "restore"), "--yes")
        self.assertIn("from the cluster", undone.err)
        self.assertEqual(self.content(b"/orders/"), since)
