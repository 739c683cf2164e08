"""Tests of `e2d.cli.status.rendering`: the status of nodes with problems."""

from __future__ import annotations

from textwrap import dedent

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.status.rendering import status_lines
from e2d.cli.text import Line, Tone
from e2d.status.report import PlanReport, Report
from simulation.fake_daemon import failed_report, serving_report, starting_report
from tests.cli.status.shown import received, shown


class TroubleTests(SynchronousTestCase):
    """`status_lines`, letter by letter."""

    maxDiff = None

    def assert_shown(self, report: Report, expected: str) -> None:
        """The whole status."""
        self.assertEqual(shown(report), dedent(expected))

    def test_failed(self) -> None:
        """A failed start says why, what to do, and when the next one comes."""
        self.assert_shown(
            failed_report(),
            """\
            NOT serving (E2D-W03): 127.0.0.1:2379 is in use by another process
            do:       stop that process or change clientAddr
            then:     e2d tries to start etcd again in 4 s

            snapshots this node takes none: snapshot.file is not set
            members   not known: etcd lists them reliably only with quorum
            stop      this node has no etcd data, so stopping it does not affect quorum
            etcd      3.5.16, not running, failed 2 times in a row
                      clients http://127.0.0.1:2379, peers http://127.0.0.1:2380
            node      n1 in cluster e2d, e2d 0.1.0, up 2 m 11 s
            data      /var/lib/e2d: empty
            see:      e2d explain E2D-W03
            """,
        )

    def test_gave_up(self) -> None:
        """A node that gave up is halted, and still says when it tries again."""
        failed = failed_report()
        child = evolve(failed.child, failures_in_a_row=10, retry_in_seconds=300.0)
        plan = evolve(
            failed.plan,
            kind="halt",
            code="E2D-H01",
            reason="etcd failed 10 times in a row: 127.0.0.1:2379 is in use by another"
            " process",
        )
        lines = shown(evolve(failed, child=child, plan=plan)).splitlines()
        self.assertEqual(
            [*lines[:4], lines[-1]],
            [
                "NOT serving, halted (E2D-H01): etcd failed 10 times in a row:"
                " 127.0.0.1:2379 is",
                "in use by another process",
                "do:       stop that process or change clientAddr",
                "then:     e2d tries to start etcd again in 5 m",
                "see:      e2d explain E2D-H01",
            ],
        )
        self.assertIn("etcd      3.5.16, not running, failed 10 times in a row", lines)

    def test_halted(self) -> None:
        """A halt says what a person has to do, and that nothing happens before."""
        plan = PlanReport(
            kind="halt",
            code="E2D-H03",
            reason="etcd ran in this data directory and its member/ is gone",
            remedy="put member/ back, or move the whole data directory away",
            steps=(),
            look_again_seconds=5.0,
        )
        report = starting_report()
        child = evolve(report.child, state="absent", pid=None, for_seconds=None)
        lines = shown(evolve(report, child=child, plan=plan)).splitlines()
        self.assertEqual(
            [*lines[:4], lines[-1]],
            [
                "NOT serving, halted (E2D-H03): etcd ran in this data directory and its"
                " member/",
                "is gone",
                "do:       put member/ back, or move the whole data directory away",
                "then:     nothing happens until the cause is removed",
                "see:      e2d explain E2D-H03",
            ],
        )

    def test_halted_while_etcd_starts(self) -> None:
        """The same holds for a start that waits for members that are gone."""
        report = starting_report()
        plan = evolve(
            report.plan,
            kind="halt",
            code="E2D-H13",
            reason="too few members are there",
            remedy="bring them back",
        )
        lines = shown(evolve(report, plan=plan)).splitlines()
        self.assertEqual(
            [*lines[:3], lines[-1]],
            [
                "NOT serving, halted (E2D-H13): too few members are there",
                "do:       bring them back",
                "then:     nothing happens until the cause is removed",
                "see:      e2d explain E2D-H13",
            ],
        )

    def test_no_quorum(self) -> None:
        """A member that answers without quorum does not serve."""
        report = serving_report()
        plan = PlanReport(
            kind="wait",
            code="E2D-W05",
            reason="this member answers, a majority of the voters does not",
            remedy="start the other members",
            steps=(),
            look_again_seconds=5.0,
        )
        cluster = evolve(report.cluster, members=None)
        lines = shown(evolve(report, cluster=cluster, plan=plan)).splitlines()
        self.assertEqual(
            lines[:2],
            [
                "NOT serving (E2D-W05): this member answers, a majority of the voters"
                " does not",
                "do:       start the other members",
            ],
        )
        self.assertIn("members   not known", " ".join(lines))

    def test_adopted(self) -> None:
        """An adopted etcd has served for longer than this e2d has seen."""
        report = serving_report()
        adopted = evolve(report, child=evolve(report.child, adopted=True))
        self.assertIn("serving for at least", shown(adopted))
        self.assertNotIn("serving for at least", shown(report))

    def test_failing_loop(self) -> None:
        """A loop that fails or hangs is mentioned."""
        report = serving_report()
        loop = evolve(report.loop, failures=1, last_success_age_seconds=65.0)
        lines = shown(evolve(report, loop=loop))
        self.assertIn("1 of its 27", lines)
        self.assertIn("1 m 5 s ago", lines)

    def test_broken_loop(self) -> None:
        """If the loop is stuck, its last observations are not shown as facts."""
        report = serving_report()
        problem = "every turn of the loop has failed for 60 s: OSError: [Errno 5]"
        lines = status_lines(
            received(evolve(report, loop=evolve(report.loop, problem=problem)))
        )
        self.assertEqual(lines[0], Line(f"NOT KNOWN: {problem}", Tone.BAD))
        self.assertRegex(lines[1].text, "^do: .*e2d's log")
