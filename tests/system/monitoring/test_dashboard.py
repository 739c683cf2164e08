"""``docs/dashboard.json``, on a real Prometheus that scrapes real clusters."""

from __future__ import annotations

from pathlib import Path

from tests.harness.monitoring.prometheus import (
    PROMETHEUS,
    Dashboard,
    Prometheus,
)
from tests.harness.nodes.clusters import Cluster
from tests.options import long
from tests.system.monitoring.dashboards import (
    DEGRADED,
    HEALTHY,
    DashboardCase,
    address,
    states,
    to_do,
)


class DashboardTests(DashboardCase):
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
