"""What tests of ``docs/dashboard.json`` share."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from tests.harness.monitoring.prometheus import Dashboard
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, ClusterTestCase
from tests.harness.watching import until

Screen = dict[str, Any]

HEALTHY = {
    "Cluster": "serving: healthy",
    "Voters up": 3,
    "Target size": 3,
    "After one more loss": "still serving",
    "Backups": "stored, not drilled",
    "Since a drill passed": "never",
    "Certificates expire in": "no TLS",
}
DEGRADED = HEALTHY | {
    "Cluster": "serving: degraded",
    "Voters up": 2,
    "After one more loss": "no quorum",
}


def address(node: Node) -> str:
    """Its name in Prometheus."""
    return f"127.0.0.1:{node.api}"


def states(screen: Screen) -> list[str]:
    """Those of the nodes, sorted."""
    return sorted(each["State"] for each in screen["Nodes"])


def to_do(screen: Screen) -> set[tuple[str, ...]]:
    """The rows of that table, but for the warning of bugs in Debian's etcd."""
    rows = {tuple(each.values()) for each in screen["To do"]}
    return {each for each in rows if "warning: E2D-W34" not in each}


class DashboardCase(ClusterTestCase):
    """Waits for what the dashboard shows."""

    def await_screen(
        self,
        dashboard: Dashboard,
        wanted: Screen,
        also: Callable[[Screen], object] = bool,
    ) -> Screen:
        """The first that has these values, and of which ``also`` is true."""

        def shown() -> Screen | None:
            screen = dashboard.read()
            return screen if screen | wanted == screen and also(screen) else None

        try:
            return until(f"it shows {wanted}", shown, FORMING, 0.5)
        except AssertionError as error:
            self.fail(f"{error}: {dashboard.read()}")
