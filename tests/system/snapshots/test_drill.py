"""Three nodes with one store: which one drills, and what all of them report."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, POLL, ClusterTestCase
from tests.harness.watching import until
from tests.options import long


class DrillTests(ClusterTestCase):
    """The daemons drill on schedule."""

    @long
    def test_follower(self) -> None:
        """A follower drills, and each node shows the result."""
        store = Path(self.mktemp()).absolute()
        store.mkdir()
        drill = {"delay": "10s"}
        cluster = self.cluster(snapshot={"file": f"file://{store}/", "drill": drill})
        cluster.found()
        nodes = cluster.running()
        until(
            "all know of it",
            lambda: all(_drill(each)["verified"] for each in nodes),
            FORMING,
            POLL,
        )
        self.assertEqual(_drill(cluster.leader())["passed"], 0)


def _drill(node: Node) -> dict[str, Any]:
    return until(f"{node.name} tells", node.view)["snapshots"]["drill"]
