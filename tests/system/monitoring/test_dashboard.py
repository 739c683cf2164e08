"""``docs/dashboard.json``, on a real Prometheus that scrapes real clusters."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

from e2d import __version__
from tests.harness.etcd.lines import newest
from tests.harness.monitoring.prometheus import (
    PANELS,
    PROMETHEUS,
    Dashboard,
    Prometheus,
)
from tests.harness.nodes.cluster_node import Node
from tests.harness.nodes.clusters import FORMING, Cluster, ClusterTestCase
from tests.harness.ports import free_ports
from tests.harness.watching import until
from tests.options import long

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


def row_of(node: Node, screen: Screen) -> dict[str, Any]:
    """Its cells in the table of nodes, without its name."""
    (row,) = [each for each in screen["Nodes"] if each["Node"] == address(node)]
    return {column: cell for column, cell in row.items() if column != "Node"}


def states(screen: Screen) -> list[str]:
    """Those of the nodes, sorted."""
    return sorted(each["State"] for each in screen["Nodes"])


def to_do(screen: Screen) -> set[tuple[str, ...]]:
    """The rows of that table, but for the warning of bugs in Debian's etcd."""
    rows = {tuple(each.values()) for each in screen["To do"]}
    return {each for each in rows if "warning: E2D-W34" not in each}


class DashboardTests(ClusterTestCase):
    """Each look at the dashboard runs all of its queries."""

    skip = None if PROMETHEUS else "no Prometheus: run make programs"

    def scraped(
        self, drill_delay: str = "1h", **others: list[int]
    ) -> tuple[Cluster, Prometheus]:
        """Three nodes with backups as the job ``e2d-orders``, beside other jobs."""
        self.store = Path(self.mktemp()).absolute()
        self.store.mkdir()
        snapshot = {"file": f"file://{self.store}/", "drill": {"delay": drill_delay}}
        cluster = self.cluster(
            snapshot=snapshot,
            evictAfter="1h",
            unsafeNoFsync=False,
            acknowledged=["E2D-W54"],
        )
        nodes = cluster.prepare(3)
        for each in nodes:
            each.start()
        jobs = {"e2d-orders": [each.api for each in nodes], **others}
        return cluster, Prometheus(self, jobs)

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

    def assert_backed_up(self, screen: Screen) -> None:
        """The figures about backups are those of a young, small cluster."""
        self.assertNotIn(screen["A total loss would cost"], ("unknown", "all data"))
        self.assertTrue(0 <= screen["Writes not in the store"]["at most"][-1] < 600)
        for title in ("A restore would take", "Age of the newest snapshot"):
            self.assertTrue(0 < screen[title] < 600, title)

    def test_killed_node(self) -> None:
        """It shows a healthy cluster, and the loss of a node; other jobs stay apart."""
        cluster, prometheus = self.scraped(e2d=free_ports(1), other=free_ports(1))
        dashboard = Dashboard(prometheus, "e2d-orders")
        screen = self.await_screen(
            dashboard,
            HEALTHY,
            lambda screen: (
                states(screen) == ["follower", "follower", "leader"]
                and to_do(screen) <= {("all is well", "any", "none", "nothing")}
            ),
        )
        self.assertEqual(prometheus.label_values("job"), ["e2d", "e2d-orders"])
        self.assert_backed_up(screen)
        self.assertNotEqual(screen["To do"], [])
        leader, victim, _ = cluster.leader_first()
        row = row_of(leader, screen)
        self.assertEqual(
            (row["State"], row["Quota"], row["etcd"], row["e2d"]),
            ("leader", 2**31, str(newest().version), __version__),
        )
        self.assertTrue(0 < row["In use"] <= row["Database"] < row["Disk free"])
        (used,) = screen["Database against quota"].values()
        self.assertTrue(0 < used[-1] < 0.01)

        victim.crash()
        screen = self.await_screen(
            dashboard, DEGRADED, lambda screen: "no answer" in states(screen)
        )
        self.assert_backed_up(screen)
        self.assertEqual(
            list(row_of(victim, screen).values()), ["no answer", *["unknown"] * 6]
        )
        history = screen["Nodes over time"][address(victim)]
        self.assertIn("follower", history)
        self.assertEqual(history[-1], "no answer")
        down = ("look soon", address(victim), "e2d does not answer")
        self.assertIn((*down, "systemctl status e2d"), to_do(screen))
        self.assertNotIn("all is well", str(screen["To do"]))

        unreached = Dashboard(prometheus, "e2d").read()
        self.assertEqual(unreached.pop("Cluster"), "unknown: no e2d answers")
        stats = {unreached[t] for t in unreached if PANELS[t]["type"] == "stat"}
        self.assertEqual(stats, {"unknown"})

    @long
    def test_outage(self) -> None:
        """It follows the loss of the leader, of quorum, and of the last node."""
        cluster, prometheus = self.scraped()
        dashboard = Dashboard(prometheus, "e2d-orders")
        graphs = ("Disk syncs", "Round trips", "Leader changes")
        self.await_screen(
            dashboard, HEALTHY, lambda screen: all(len(screen[e]) == 3 for e in graphs)
        )
        first, second, last = cluster.leader_first()
        first.crash()
        self.await_screen(
            dashboard,
            DEGRADED,
            lambda screen: states(screen) == ["follower", "leader", "no answer"],
        )
        second.crash()
        waiting = ("note", address(last), "waiting: E2D-W05", "e2d explain E2D-W05")
        alert = ("act now", "any", "alert: E2dNoQuorum", "e2d status")
        unknown = ("Voters up", "Backups", "A total loss would cost")
        self.await_screen(
            dashboard,
            {"Cluster": "NOT serving", **dict.fromkeys(unknown, "unknown")},
            lambda screen: {waiting, alert} <= to_do(screen),
        )
        last.crash()
        screen = self.await_screen(dashboard, {"Cluster": "unknown: no e2d answers"})
        self.assertEqual(states(screen), ["no answer"] * 3)
        self.assertTrue(60 < screen["Age of the newest snapshot"] < 900)

    @long
    def test_two_clusters(self) -> None:
        """One with a failing store, and a single node with TLS and without backups."""
        lone = self.cluster(tls=self.tls(), requiredClusterSize=1).add("n1")
        lone.start()
        cluster, prometheus = self.scraped("1s", e2d=[lone.api])
        orders = Dashboard(prometheus, "e2d-orders")
        screen = self.await_screen(orders, {"Backups": "stored and drilled"})
        self.assertTrue(0 < screen["Since a drill passed"] < 600)
        self.store.rename(self.mktemp())
        self.store.touch()
        cluster.write(cluster.leader())
        screen = self.await_screen(
            orders,
            {"Cluster": "serving: needs attention", "Backups": "behind or failing"},
        )
        self.assertIn("e2d explain E2D-W38", [each[-1] for each in to_do(screen)])
        self.await_screen(
            orders,
            {},
            lambda screen: screen["Writes not in the store"]["at most"][-1] > 20,
        )
        screen = self.await_screen(
            Dashboard(prometheus, "e2d"),
            {
                "Cluster": "serving: healthy",
                "Voters up": 1,
                "After one more loss": "no quorum",
                "Backups": "NONE configured",
                "A total loss would cost": "all data",
            },
        )
        self.assertEqual(states(screen), ["leader"])
        self.assertGreater(screen["Certificates expire in"], 3600)
