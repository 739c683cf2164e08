"""When the alerts for a real fault begin and end, as its metrics come and go."""

import re

from tests.harness.faults import store
from tests.harness.faults.scene import Scene, restart, serve
from tests.harness.monitoring.alerts import Scrapes
from tests.harness.monitoring.prometheus import PANELS
from tests.harness.watching import until


def await_faults(daemon, *codes: str) -> None:
    """Wait until a node's metrics have these faults, and no others."""

    def are_exported() -> bool:
        text = daemon.get("/metrics")[1]
        found = re.findall(r'^e2d_fault\{code="E2D-(\w+)"', text, re.MULTILINE)
        return bool(text) and found == list(codes)

    until(f"the faults are {codes}", are_exported, poll=0.2)


def fired(*minutes: Scrapes) -> list[tuple[str, str, int, int]]:
    """The alerts if these scrapes follow each other, and when they fire."""
    scrapes = Scrapes([minute for part in minutes for minute in part.minutes])
    return [(e.name, e.labels["severity"], e.first, e.last) for e in scrapes.alerts()]


class ForwardingTests(Scene):
    """One node goes through several states, which are then put in different orders."""

    def scraped(self, *codes: str) -> Scrapes:
        """One minute of the node, once it has these faults."""
        await_faults(self.nodes["n1"], *codes)
        scrapes = Scrapes()
        scrapes.add(self.nodes)
        return scrapes

    def test_story(self) -> None:
        """A fault is forwarded after ten minutes, even if it does not stand still."""
        only = self.one()
        store.in_directory(only)
        store.await_snapshot(serve(only))
        well = self.scraped()
        configured = only.keys["snapshot"]
        restart(only, snapshot=None)
        dropped = self.scraped("W91")
        restart(only, acknowledged=["E2D-W91"])
        self.scraped()
        only.stop()
        down, vanished = Scrapes(), Scrapes()
        down.add(self.nodes)
        vanished.add({})
        only.configure(snapshot=configured)
        store.without_restore_tool(only)
        only.start()
        lacking = self.scraped("W92")

        name = "E2dUnhealthy:W92"
        self.assertEqual(fired(*[lacking] * 8, *[well] * 12), [])
        self.assertEqual(
            fired(*[lacking] * 20, *[well] * 9), [(name, "warning", 11, 26)]
        )
        restarts = [lacking, lacking, lacking, down, down] * 4
        self.assertEqual([e[:3] for e in fired(*restarts)], [(name, "warning", 13)])
        self.assertEqual(
            [e[:3] for e in fired(*[lacking, well] * 9)], [(name, "warning", 11)]
        )
        changes = fired(*[dropped] * 4, *[lacking] * 8)
        self.assertEqual(changes, [(name, "warning", 11, 11)])

        alerts = [e[1:3] for e in fired(*[dropped] * 30, down, down, *[dropped] * 30)]
        self.assertEqual(alerts, [("warning", 11), ("critical", 60)])

        gone = [well, *[vanished] * 70]
        self.assertEqual(fired(*gone), [("E2dAllNodesDown", "critical", 3, 60)])
        self.check_dashboard(Scrapes([part.minutes[0] for part in gone]))

    def check_dashboard(self, scrapes: Scrapes) -> None:
        """It says that the nodes have vanished, also after the alert has ended."""

        def shown(title: str):
            return scrapes.query(
                PANELS[title]["targets"][0]["expr"].replace("$job", "e2d")
            )

        ((_, value),) = shown("Cluster")
        words = PANELS["Cluster"]["fieldConfig"]["defaults"]["mappings"][0]["options"]
        self.assertIn("vanished", words[f"{value:g}"]["text"])
        ((row, _),) = shown("To do")
        self.assertIn("service discovery", row["problem"])

    def test_saved_by_hand(self) -> None:
        """A cluster that never had a store is healthy, even if it has a snapshot."""
        only = serve(self.one())
        store.in_directory(only)  # the daemon does not read its file again
        done = only.e2d("snapshot", "save")
        self.assertEqual(done.code, 0, done)
        until("e2d knows it", lambda: "e2d_snapshot_bytes" in only.get("/metrics")[1])
        self.assertIn("\ne2d_healthy 1", only.get("/metrics")[1])
