"""An operator changes ``cluster.name``, as E2D-H14 advises."""

import json
import re
import shlex

from tests.harness.manual.advice import change
from tests.harness.nodes.clusters import FORMING, POLL
from tests.harness.snapshots.restores import RestoreTestCase, await_code, command, lose
from tests.harness.watching import until


def advised(text: str) -> list[str]:
    """The arguments of the restore command in a message."""
    found = re.search("`e2d (snapshot restore [^`]*)`", " ".join(text.split()))
    assert found, text
    return shlex.split(found[1])


class RenamingTests(RestoreTestCase):
    """A single node has a store and a change log."""

    def test_disk_is_lost(self) -> None:
        """A snapshot follows at once. If it is too late, the advice loses no write."""
        snapshot = self.directory()
        cluster, node = self.alone(snapshot=snapshot)
        backed_up = ("wait", "--for", "backed-up", "--timeout")
        change(node, cluster={"name": "blue"})
        command(node, *backed_up, f"{FORMING:.0f}s")
        shown = json.loads(command(node, "snapshot", "show", "--json").out)
        self.assertEqual(shown["cluster_name"], "blue")

        # At this rate no snapshot gets done, so only the change log has new writes.
        node.ctl("put", "ballast", "x" * 100_000)
        slow = {**snapshot, "limitRate": 1024, "compression": "none"}
        change(node, cluster={"name": "green"}, snapshot=slow)
        until("it serves", node.ready, FORMING, POLL)
        cluster.write(node)
        last = json.loads(node.ctl("put", "last", "x", "-w", "json"))["header"]

        def is_logged() -> bool:
            changes = until("it answers", node.view)["snapshots"]["changes"]
            return (changes["revision"] or 0) >= last["revision"]

        until("the log has the writes", is_logged, FORMING, POLL)
        waited = command(node, *backed_up, "1s", code=1)
        self.assertIn("cluster.name 'blue', not 'green'", waited.err)

        lose(node)
        node.configure(snapshot=snapshot)
        node.start()
        await_code(node, "E2D-H23", "cluster.name 'blue', not 'green'")
        printed = advised(node.e2d("status").out)
        refused = command(node, "snapshot", "restore", code=1)
        self.assertEqual(sorted(advised(refused.err)), sorted(printed))
        done = node.run(*node.program, *printed, "--yes", seconds=FORMING)
        self.assertEqual(done.code, 0, done)
        self.assert_restored(cluster, node)
        command(node, *backed_up, f"{FORMING:.0f}s")
