"""The advice that ``e2d status`` gives: after following it, a real etcd is healthy."""

from __future__ import annotations

import re

from tests.harness.etcd.lines import newest
from tests.harness.nodes.daemon import Daemon, DaemonTestCase

QUOTA_BYTES = 512 * 1024
"""Full after a few values; etcd takes any number."""


class FullTests(DaemonTestCase):
    """E2D-W12: the database has reached its quota."""

    def full(self) -> Daemon:
        """A node whose etcd takes no writes any more."""
        node = self.daemon(newest())
        node.configure(etcd={**node.keys["etcd"], "quotaBackendBytes": QUOTA_BYTES})
        node.configure(maintenance={"onNoSpace": "report"})
        node.serve()
        value = "x" * (100 * 1024)
        while node.etcdctl("put", "big", value).code == 0:
            pass
        node.wait_status("the alarm is told", lambda s: s["plan"]["code"] == "E2D-W12")
        return node

    def assert_mended(self, node: Daemon) -> None:
        """Nothing is left of it, and writes are taken."""
        node.wait_status("it is well again", lambda s: s["plan"]["code"] is None)
        self.assertEqual(node.etcdctl("put", "small", "x").code, 0)

    def test_raise_the_quota(self) -> None:
        """The file is changed, and ``e2d restart`` takes it."""
        node = self.full()
        self.assertIn(
            "etcd.quotaBackendBytes",
            " ".join(node.e2d("status", "--full").out.split()),
        )
        node.configure(etcd={**node.keys["etcd"], "quotaBackendBytes": "1Gi"})
        self.assertEqual(node.e2d("restart", "--yes").code, 0)
        self.assertEqual(node.etcdctl("alarm", "disarm").code, 0)
        self.assert_mended(node)
        self.assertEqual(node.etcd_arguments()["quota-backend-bytes"], str(1 << 30))

    def test_make_room(self) -> None:
        """The history is removed, and then what it took of the file."""
        node = self.full()
        shown = re.search(r"revision (\d+)", node.e2d("status", "--full").out)
        assert shown is not None
        self.assertEqual(node.etcdctl("compact", shown[1]).code, 0)
        self.assertEqual(node.etcdctl("defrag").code, 0)
        self.assertEqual(node.etcdctl("alarm", "disarm").code, 0)
        self.assert_mended(node)


class DeniedTests(DaemonTestCase):
    """E2D-W11: authentication was switched on in etcd."""

    def test_log_in(self) -> None:
        """The file names the user, and ``e2d restart`` takes it."""
        node = self.serving(newest())
        node.etcdctl("user", "add", "root:secret")
        node.etcdctl("user", "grant-role", "root", "root")
        node.etcdctl("auth", "enable")
        node.wait_status("it is told", lambda s: s["plan"]["code"] == "E2D-W11")
        auth = {"user": "root", "password": "secret"}
        node.configure(etcd={**node.keys["etcd"], "auth": auth})
        self.assertEqual(node.e2d("restart", "--yes").code, 0)
        node.wait_status("it is well again", lambda s: s["plan"]["code"] is None)
