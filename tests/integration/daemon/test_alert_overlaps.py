"""The alerts for faults that overlap, or that move from node to node."""

from __future__ import annotations

from e2d.model.codes import Code
from tests.harness.cases import SynchronousTestCase
from tests.harness.monitoring.alerts import Scrapes, series

NODES = ("n1", "n2", "n3")


def fault(code: str, **labels: str):
    """A sample of ``e2d_fault``, with the urgency of the code's row."""
    urgency = Code(f"E2D-{code}").traits.severity.value
    return "e2d_fault", {"code": f"E2D-{code}", "urgency": urgency, **labels}, 1


def plan(code: str):
    """A sample of ``e2d_plan_code``."""
    return "e2d_plan_code", {"code": f"E2D-{code}"}, 1


def gauge(name: str, value: float):
    """A sample without labels."""
    return name, {}, value


def fired(minutes: int, samples_of, nodes=NODES) -> list[tuple]:
    """
    Each alert's name with ``!`` if it is critical, its node, and its first minute.

    :param samples_of: yields how a node differs from one that serves, in a minute.
    """
    scrapes = Scrapes()
    for minute in range(minutes):
        samples = {}
        for node in nodes:
            target = {"job": "e2d", "instance": node}
            serving = gauge("up", 1), gauge("e2d_etcd_ready", 1)
            for name, labels, value in (*serving, *samples_of(minute, node)):
                samples[series(name, target | labels)] = value
        scrapes.minutes.append(samples)
    return [
        (
            alert.name + "!" * alert.is_critical,
            alert.labels.get("instance"),
            alert.first,
        )
        for alert in scrapes.alerts()
    ]


class OverlapTests(SynchronousTestCase):
    """One alert hides only the faults that it explains."""

    def test_unrelated(self) -> None:
        """A halt and a full disk do not keep other faults from becoming critical."""

        def samples(_minute, node):
            yield from (fault("W87"), fault("W90"), fault("H22"))
            if node == "n3":
                yield from (plan("H22"), gauge("e2d_disk_free_bytes", 1))

        self.assertEqual(
            [name for name, *_ in fired(62, samples)],
            [
                "E2dHalted!",
                "E2dUnhealthy:W87!",
                "E2dDiskNearlyFull!",
                "E2dUnhealthy:W90!",
            ],
        )

    def test_after_outage(self) -> None:
        """A fault that outlasts an outage is forwarded then, and its symptom is not."""

        def samples(minute, _node):
            yield fault("W92")
            if minute < 20:
                yield from (gauge("e2d_etcd_ready", 0), fault("W05"))

        self.assertEqual(
            fired(35, samples),
            [("E2dNoQuorum!", None, 1), ("E2dUnhealthy:W92", None, 31)],
        )

    def test_cut_off(self) -> None:
        """One node without quorum wakes nobody."""
        self.assertEqual(
            fired(15, lambda *_: [fault("W05")]), [("E2dUnhealthy:W05", None, 11)]
        )

    def test_halted_spare(self) -> None:
        """It wakes nobody while the voters say that the cluster is healthy."""

        def samples(_minute, node):
            if node == "n3":
                yield from (plan("H23"), fault("H23"), gauge("e2d_etcd_ready", 0))
            else:
                yield gauge("e2d_healthy", 1)

        self.assertEqual(fired(20, samples), [("E2dHalted", "n3", 2)])

    def test_store_not_tidied(self) -> None:
        """That is reported only once the store takes backups again."""

        def samples(minute, _node):
            yield from (fault("W39"), ("e2d_warning_code", {"code": "E2D-W39"}, 1))
            if minute < 20:
                yield from (fault("W38"), fault("W90"))

        self.assertEqual(
            [name for name, _, first in fired(40, samples) if first <= 20],
            ["E2dUnhealthy:W38"],
        )
        self.assertIn("E2dStoreNotTidied", [name for name, *_ in fired(40, samples)])

    def test_full_database(self) -> None:
        """Its own rule decides, which leaves e2d time for the repair."""
        full = fault("W12"), ("e2d_etcd_alarm", {"alarm": "NOSPACE"}, 1)
        self.assertEqual(fired(20, lambda *_: full), [("E2dDatabaseFull!", None, 10)])


class MovingTests(SynchronousTestCase):
    """A fault reaches one node after the other."""

    def test_same_node_named(self) -> None:
        """The first node keeps the critical alert, whichever it is."""
        for order in (NODES, NODES[::-1]):

            def samples(minute, node, order=order):
                is_hit = minute >= 8 * order.index(node)
                yield "e2d_plan_code", {"code": "E2D-H20"}, is_hit
                yield gauge("e2d_disk_free_bytes", 99 - minute if is_hit else 1e9)

            self.assertEqual(
                [alert for alert in fired(25, samples) if "!" in alert[0]],
                [("E2dHalted!", order[0], 2), ("E2dDiskNearlyFull!", order[0], 5)],
            )

    def test_pause(self) -> None:
        """Its six hours do not begin again after a gap, or on another node."""

        def samples(minute, node):
            if minute != 102:
                yield gauge("e2d_paused", node == ("n1" if minute < 200 else "n2"))

        self.assertEqual(fired(365, samples, NODES[:2]), [("E2dPaused", "n2", 360)])

    def test_unscraped_pause(self) -> None:
        """The other nodes tell of it."""
        paused = gauge("e2d_paused", 0), gauge("e2d_paused_nodes", 1)
        self.assertEqual(
            fired(365, lambda *_: paused, NODES[:1]), [("E2dPaused", None, 360)]
        )

    def test_reboots(self) -> None:
        """Members that are down in turn raise nothing, unless one stays down."""
        for count, down in ((3, 4), (5, 2), (3, 8)):

            def samples(minute, _node, count=count, down=down):
                turn, since = divmod(minute, down + 1)
                if turn < count and since < down:
                    yield fault("W85", member=f"m{turn}")
                    yield from (fault("W19"), fault("W20"), fault("W26"))

            self.assertEqual(fired(35, samples, NODES[:1]), [])
        self.assertEqual(
            fired(15, lambda *_: [fault("W85", member="m1")]),
            [("E2dUnhealthy:W85", None, 11)],
        )


def critical(alerts: list[tuple]) -> list[tuple]:
    """Those of `fired` that wake somebody."""
    return [alert for alert in alerts if alert[0].endswith("!")]


class ReturningTests(SynchronousTestCase):
    """A fault ends for a moment, again and again."""

    def test_refilled(self) -> None:
        """A database that fills after each repair pages, though no scrape sees it."""
        for every, first in ((1, 20), (12, 50)):

            def samples(minute, _node, every=every):
                yield gauge("e2d_database_full_total", minute // every)

            self.assertEqual(
                fired(55, samples), [("E2dDatabaseKeepsFilling!", None, first)]
            )

    def test_import(self) -> None:
        """Repairs that are over within ten minutes raise nothing."""

        def samples(minute, _node):
            yield gauge("e2d_database_full_total", min(max(0, minute - 8), 10))

        self.assertEqual(fired(60, samples), [])

    def test_quorum(self) -> None:
        """Five short outages page. Four restarts of a sole voter do not."""
        for count, alerts in ((4, []), (5, [("E2dNoQuorum!", None, 10)])):

            def samples(minute, _node, count=count):
                yield gauge("e2d_etcd_ready", minute % 2 == 0 or minute > 2 * count)

            self.assertEqual(fired(30, samples, NODES[:1]), alerts)

    def test_halt(self) -> None:
        """The general rule pages for one that never lasts long enough for its own."""

        def samples(minute, _node):
            if minute % 3:
                yield from (plan("H01"), fault("H01"))

        self.assertEqual(
            critical(fired(30, samples, NODES[:1])), [("E2dUnhealthy:H01!", None, 20)]
        )

    def test_disk(self) -> None:
        """Each deleted file of etcd's log lifts the free space over the limit."""

        def samples(minute, _node):
            yield gauge("e2d_disk_free_bytes", (140 - minute % 4 * 20) * 2**20)

        self.assertEqual(
            fired(30, samples, NODES[:1]), [("E2dDiskNearlyFull!", "n1", 18)]
        )

    def test_crashing_daemon(self) -> None:
        """No other node reports a sole one whose e2d is down every other minute."""
        self.assertEqual(
            fired(30, lambda minute, _: [gauge("up", minute % 2 == 0)], NODES[:1]),
            [("E2dNodeDown", "n1", 19)],
        )

    def test_slow_restore(self) -> None:
        """The estimate falls with each hourly snapshot."""

        def samples(minute, _node):
            yield gauge("e2d_restore_estimate_seconds", 100 + minute % 60 * 40)

        self.assertEqual(
            fired(385, samples, NODES[:1]), [("E2dRestoreSlow", None, 381)]
        )


class StoppedAgentTests(SynchronousTestCase):
    """The only agent stops after three minutes, and etcd serves on."""

    def alerts(self, stopped: dict[str, float], *before: str) -> list[tuple]:
        """Each alert, whether it is critical, and its first minute."""
        target = {"job": "e2d", "instance": "a1"}
        running = {series(name, target): 1 for name in ("up", *before)}
        stopped = {series(name, target): value for name, value in stopped.items()}
        alerts = Scrapes([running] * 3 + [stopped] * 75).alerts()
        return [(alert.name, alert.is_critical, alert.first) for alert in alerts]

    def test_stopped(self) -> None:
        """It is a warning, and critical after an hour."""
        self.assertEqual(
            self.alerts({"up": 0}, "e2d_backups_current"),
            [("E2dNodeDown", False, 13), ("E2dAllNodesDown", True, 65)],
        )

    def test_vanished(self) -> None:
        """The same holds if service discovery drops it."""
        self.assertEqual(
            self.alerts({}, "e2d_backups_current"),
            [("E2dBackupsAtRisk", False, 13), ("E2dAllNodesDown", True, 65)],
        )

    def test_crashing(self) -> None:
        """Starts that never bring the backups up to date do not renew the hour."""
        up, current = (
            series(name, {"job": "e2d", "instance": "a1"})
            for name in ("up", "e2d_backups_current")
        )
        crash = [{up: 0}] * 5 + [{up: 1, current: 0}]
        alerts = Scrapes([{up: 1, current: 1}] * 3 + crash * 12).alerts()
        self.assertEqual(
            [(alert.name, alert.first) for alert in alerts if alert.is_critical],
            [("E2dAllNodesDown", 65)],
        )

    def test_taken_over(self) -> None:
        """Nodes that have lately replaced the agents of their job get no hour."""
        self.assertEqual(
            self.alerts({"up": 0}, "e2d_backups_current", "e2d_etcd_ready"),
            [("E2dAllNodesDown", True, 5)],
        )
