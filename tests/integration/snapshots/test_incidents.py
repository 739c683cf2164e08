"""``keys history`` for Kubernetes, where etcd no longer has the past."""

from tests.harness.etcd.lines import newest
from tests.harness.snapshots.restores import command
from tests.harness.snapshots.undoing import UndoCase
from tests.options import long
from tests.undo.samples import stored_objects

OBJECTS = stored_objects("before")
DECLARED = {key for key in OBJECTS if b"/shop" in key and b"/pods/" not in key}
SYSTEM = {b"/registry/namespaces/kube-system": b"x"}


@long
class CompactedTests(UndoCase):
    """The objects are older than the history."""

    def test_routine(self) -> None:
        """The backups tell whether a deleted object had an owner, also without etcd."""
        self.begin(newest())
        self.write(OBJECTS | SYSTEM)
        since = f"--since={self.delete(b'/registry/pods/')}"
        self.delete(b"/registry/secrets/")
        self.write({b"/registry/configmaps/shop/new": b"a value"})
        said = self.keys("history", "/kubernetes.io/secrets/shop/db")
        self.assertIn("keys below /registry/", said.err)
        self.compact()
        self.node.stop()
        gone, new = self.told("history", "--kubernetes", since, "--values")["incidents"]
        self.assertEqual(gone["deleted"], {"shop": {"secrets": 1}})
        self.assertEqual(new["notes"], ["a value"])

    def test_cut(self) -> None:
        """The backups tell a restore that its ``--until`` is too early."""
        self.begin(newest())
        self.write(OBJECTS | SYSTEM)
        first = self.delete(b"/registry/secrets/")
        last = self.delete(b"/registry/example.com/")
        self.compact()
        span = (f"--revision={first - 1}", f"--until={first}")
        done = self.keys("restore", "--kubernetes", *span, "--dry-run")
        self.assertRegex(done.out, f"cuts .*\n.* --until {last} ")
        self.assertRegex(done.err, f"\n  e2d keys restore .* --until {first} .*\n$")
        listed = self.keys("history", "--kubernetes").err
        self.assertRegex(listed, f"\n  e2d keys restore .* --until {last} .*\n$")

    def test_only_snapshots(self) -> None:
        """The first command brings back a namespace that went before ``--since``."""
        self.begin_without_log(newest())
        self.write(OBJECTS | SYSTEM)
        command(self.node, "snapshot", "save")
        self.delete(b"/registry/")
        now = self.write(SYSTEM)
        self.node.ctl("compact", "--physical", str(now))
        command(self.node, "snapshot", "save")
        for since in ([], [f"--since={now + 1}"]):
            said = self.keys("history", "--namespace=shop", *since).out
            self.assertRegex(said, r"vanished between the snapshot of .*\sand\s+that")
        self.keys(*self.advised(said, "restore"), "--yes")
        self.assertLessEqual(DECLARED, self.content(b"/registry/").keys())

    def test_recreated(self) -> None:
        """The first command replaces a newer namespace, and keeps what is new in it."""
        shop = b"/registry/namespaces/shop"
        newer = {b"/registry/configmaps/shop/newer": b"x"}
        self.begin_without_log(newest())
        self.write(OBJECTS | SYSTEM)
        command(self.node, "snapshot", "save")
        self.delete(b"/registry/")
        now = self.write(SYSTEM | newer | {shop: b"another"})
        self.node.ctl("compact", "--physical", str(now))
        command(self.node, "snapshot", "save")
        history = ("history", "--namespace=shop", f"--since={now + 1}")
        self.keys(*self.advised(self.keys(*history).out, "restore"), "--yes")
        inside = DECLARED | newer.keys()
        self.assertEqual(inside - self.content(b"/registry/").keys(), set())
        self.assertNotIn("vanished", self.keys(*history).out)
