"""The snapshot count that e2d gives etcd 3.5 is only a default."""

from tests.harness.etcd.lines import line_at_hand
from tests.harness.nodes.daemon import DaemonTestCase


class SnapshotCountTests(DaemonTestCase):
    """A single node runs etcd 3.5."""

    def test_own_count(self) -> None:
        """The operator's count replaces the default, after a restart."""
        node = self.daemon(line_at_hand("3.5"))
        node.serve()
        self.assertEqual(node.etcd_arguments()["snapshot-count"], "10000")

        node.configure(etcd={**node.keys["etcd"], "extraArgs": {"snapshot-count": 500}})
        self.assertEqual(node.e2d("reexec").code, 0)
        node.wait_status("it warns", lambda status: "(--snapshot-count)" in str(status))
        self.assertEqual(node.e2d("restart", "--yes").code, 0)
        self.assertEqual(node.etcd_arguments()["snapshot-count"], "500")

    def test_script(self) -> None:
        """A script can set the count by a variable, beside which etcd takes no flag."""
        line = line_at_hand("3.5")
        node = self.daemon(line)
        script = node.root / "run-etcd"
        run = f'ETCD_SNAPSHOT_COUNT=500 exec {line.binary("etcd")} "$@"'
        script.write_text(f"#!/bin/sh\n{run}\n")
        script.chmod(0o755)
        node.configure(etcd={"binary": str(script)})
        node.serve()
        self.assertNotIn("snapshot-count", node.etcd_arguments())
        self.assertEqual(node.e2d("reexec").code, 0)
        self.assertNotIn(
            "restart to apply", node.e2d("status", "--full").out + node.log()
        )
