"""The dashboard and the status page follow one cluster while its nodes die."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SkipTest

from e2d import __version__
from tests.harness.etcd.lines import newest
from tests.harness.monitoring.prometheus import (
    PANELS,
    PROMETHEUS,
    Dashboard,
    Prometheus,
)
from tests.harness.nodes.cluster_node import Node, Places
from tests.harness.nodes.clusters import Cluster
from tests.harness.ports import free_ports
from tests.harness.snapshots.restores import RestoreTestCase, start
from tests.harness.stories import step
from tests.system.monitoring.dashboards import (
    DEGRADED,
    HEALTHY,
    DashboardCase,
    Screen,
    address,
    states,
    to_do,
)
from tests.system.monitoring.pages import BrowserCase

HOSTILE = "</bdi><script>alert(1)</script>"
ENTER = "\ue007"


def row_of(node: Node, screen: Screen) -> dict[str, Any]:
    """Its cells in the table of nodes, without its name."""
    (row,) = [each for each in screen["Nodes"] if each["Node"] == address(node)]
    return {column: cell for column, cell in row.items() if column != "Node"}


class StoryTests(DashboardCase, BrowserCase, RestoreTestCase):
    """Three nodes with backups. The name of one is a piece of HTML."""

    def test_story(self) -> None:
        """Both show each state of the cluster, and what to do about it."""
        cluster = self.backed_up(
            snapshot={"file": self.directory()["file"], "drill": {"delay": "1h"}},
            unsafeNoFsync=False,
            acknowledged=["E2D-W54"],
        )
        places = [Places() for _ in range(3)]
        nodes = [
            cluster.add(name, *places, places=own)
            for name, own in zip(("n1", "n2", HOSTILE), places, strict=True)
        ]
        start(*nodes)
        if PROMETHEUS:
            jobs = {"e2d": free_ports(1), "other": free_ports(1)}
            prometheus = Prometheus(
                self, {"e2d-orders": [e.api for e in nodes], **jobs}
            )
            self.dashboard_shows_health(cluster, prometheus)
            victim = cluster.followers()[0]
            self.dashboard_shows_lost_follower(prometheus, victim)
            victim.start()
        self.start_browser()
        leader, viewed, other = self.page_shows_health(cluster)
        self.page_shows_lost_leader(leader)
        self.page_shows_lost_quorum(other)
        self.page_shows_lost_daemon(viewed)
        if not PROMETHEUS:
            raise SkipTest("no Prometheus for the dashboard: run make programs")

    def assert_backed_up(self, screen: Screen) -> None:
        """The figures about backups are those of a young, small cluster."""
        self.assertNotIn(screen["A total loss would cost"], ("unknown", "all data"))
        self.assertTrue(0 <= screen["Writes not in the store"]["at most"][-1] < 600)
        for title in ("A restore would take", "Age of the newest snapshot"):
            self.assertTrue(0 < screen[title] < 600, title)

    @step
    def dashboard_shows_health(self, cluster: Cluster, prometheus: Prometheus) -> None:
        """The dashboard shows a healthy cluster, its leader and its backups."""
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
        row = row_of(cluster.leader(), screen)
        self.assertEqual(
            (row["State"], row["Quota"], row["etcd"], row["e2d"]),
            ("leader", 2**31, str(newest().version), __version__),
        )
        self.assertTrue(0 < row["In use"] <= row["Database"] < row["Disk free"])
        (used,) = screen["Database against quota"].values()
        self.assertTrue(0 < used[-1] < 0.01)

    @step
    def dashboard_shows_lost_follower(
        self, prometheus: Prometheus, victim: Node
    ) -> None:
        """The dashboard names the lost node, and keeps other jobs apart."""
        dashboard = Dashboard(prometheus, "e2d-orders")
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

    @step
    def page_shows_health(self, cluster: Cluster) -> list[Node]:
        """
        A follower's page shows a healthy cluster, and the hostile name as text.

        :return: the leader, that follower, and the other follower.
        """
        cluster.await_voters(*cluster.nodes)
        leader, viewed, other = cluster.leader_first()
        cluster.write(leader, 1)
        self.look_at(viewed)
        self.sees("#members", HOSTILE, "3 of 3 voters up", "survive one loss", "leader")
        self.sees("#backups", "you would lose", "written by")
        self.sees("h1", "The cluster is healthy")
        self.assertEqual(self.browser.run("return document.scripts.length"), 1)
        self.examine("hostile")
        return [leader, viewed, other]

    @step
    def page_shows_lost_leader(self, leader: Node) -> None:
        """The page names the lost node, and warns of the next loss."""
        leader.crash()
        self.sees("h1", f"The cluster serves, but {leader.name} is down.")
        self.sees("#members", "unreachable", "One more loss would stop the cluster.")
        self.sees("#verdict", f"What to do: check {leader.name}", "Runbook E2D-W85")

    @step
    def page_shows_lost_quorum(self, other: Node) -> None:
        """The page links to the runbook, from which the keyboard copies a command."""
        other.crash()
        self.sees("h1", "no quorum")
        self.sees("#members", "1 of 3 voters reachable by gossip. Quorum needs 2.")
        self.sees("#verdict", "Runbook E2D-W05")
        self.browser.click("#verdict a")
        self.sees("#runbook", "E2D-W05", "What e2d does")
        self.browser.run("document.querySelector('.command button').focus()")
        self.browser.press(ENTER)
        self.assertEqual(self.browser.clipboard(), self.browser.text(".command"))
        self.examine("runbook")
        self.browser.click("#top a")
        self.sees("h1", "no quorum, and does not serve")

    @step
    def page_shows_lost_daemon(self, viewed: Node) -> None:
        """The page says that its own node is gone."""
        viewed.crash()
        self.sees("#lost", "e2d does not answer.")
