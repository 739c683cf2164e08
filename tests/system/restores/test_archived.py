"""A bucket has archived the objects of an earlier generation."""

from __future__ import annotations

import re
from itertools import repeat
from typing import Any

from tests.harness.snapshots.restores import RestoreTestCase, command, lose, save
from tests.harness.stores.s3_proxy import FaultyProxy, forward, refuse
from tests.harness.stores.s3_server import CREDENTIALS


def in_glacier(asked: Any) -> None:  # noqa: ANN401 - the proxy's request
    """Answer as Amazon does for the first generation, and for the second's claim."""
    is_old = re.search(r"/000001-|/000002\.json|founding", asked.path)
    (refuse(403, "InvalidObjectState") if is_old else forward)(asked)


class ArchivedTests(RestoreTestCase):
    """The newest generation is readable."""

    def test_restored(self) -> None:
        """Commands and an empty node take it, and refuse the earlier one."""
        snapshot = self.bucket()
        proxy = FaultyProxy.to(snapshot["s3"]["endpoint"])
        self.addCleanup(proxy.stop)
        snapshot["s3"]["endpoint"] = proxy.endpoint
        cluster = self.backed_up(
            snapshot=snapshot, requiredClusterSize=1, discovery=None
        )
        cluster.variables = CREDENTIALS
        (node,) = cluster.found(1)
        save(cluster, node)
        command(node, "snapshot", "restore", "--yes")
        node.wait_ready()
        save(cluster, node)
        proxy.faults = {"read": repeat(in_glacier)}
        revision = save(cluster, node)
        verify = ("snapshot", "verify")
        self.assertIn("only the names", command(node, *verify).err)
        command(node, *verify, f"--revision={revision}")
        self.assertIn("archived", command(node, *verify, "--generation=1", code=1).err)
        lose(node)
        node.start()
        self.assert_restored(cluster, node)
        save(cluster, node)
