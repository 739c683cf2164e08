"""What tests share in which all nodes were down."""

from __future__ import annotations

from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import Cluster


def serve_without_third(
    cluster: Cluster, first: Node, second: Node, third: Node
) -> None:
    """Start two of three nodes. They have all data, and accept writes."""
    for each in (first, second):
        each.start()
    cluster.await_voters(first.name, second.name, third.name, on=[first, second])
    cluster.check(first, second)
    cluster.write(first)
    cluster.check(second)
