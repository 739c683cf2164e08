"""Commands work beside errors in keys that they do not use."""

from __future__ import annotations

import shutil

from tests.harness.etcd.etcds import EtcdLine
from tests.harness.etcd.lines import on_newest_line
from tests.harness.nodes.daemon import E2D, DaemonTestCase

WITHOUT_NETWORK = ("unshare", "--map-root-user", "--net")


@on_newest_line
class NeededKeysTests(DaemonTestCase):
    """The file was edited while the daemon ran."""

    def test_commands(self, etcd: EtcdLine) -> None:
        """The daemon is found, and a snapshot is saved, and fetched off the network."""
        node = self.daemon(etcd)
        (node.root / "store").mkdir()
        node.configure(snapshot={"file": f"file://{node.root}/store/"})
        node.serve()
        node.configure(evictAfter="soon")
        for command in (["status"], ["snapshot", "save", "--json"]):
            done = node.e2d(*command)
            self.assertEqual(done.code, 0, done.err)
            self.assertRegex(done.err, "^warning: .*`evictAfter`.*\n$")

        if not shutil.which("unshare") or node.run(*WITHOUT_NETWORK, "true").code:
            self.skipTest("no network namespace can be made")
        node.configure(evictAfter=None, peerAddr=None, clientAddr=None)
        fetch = ("snapshot", "fetch", "--output", str(node.root / "fetched.db"))
        done = node.run(*WITHOUT_NETWORK, *E2D, *fetch, "-c", str(node.config))
        self.assertEqual(done.code, 0, done.err)
        self.assertNotIn("warning", done.err)
