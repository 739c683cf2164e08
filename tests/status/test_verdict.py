"""Tests of `e2d.status.verdict`: the terminal, the page and systemd say the same."""

from __future__ import annotations

from itertools import product

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice import Advice, Command
from e2d.advice.problem import Problem
from e2d.api.metrics import ReportCollector
from e2d.api.systemd import status_line
from e2d.cli.status.rendering import status_lines
from e2d.cluster.etcd_keys import DrillReason, DrillRecord
from e2d.model.codes import Code
from e2d.snapshots.restoring.drill.reasons import drill_warnings
from e2d.status.document import Status, status_of
from e2d.status.findings import findings_of, listed
from e2d.status.json_form import from_json, to_json
from e2d.status.report import AgentReport, ChangeLogReport, RecoveryReport
from e2d.status.summary import summary_of
from e2d.status.timeline import Timeline
from e2d.status.verdict import heading
from e2d.status.warnings import StatusWarning, coded
from simulation.fake_daemon import FakeDaemon
from tests.api.page.samples import HEALTHY, three
from tests.api.page.shown import Shown, beside
from tests.cluster.builders import NOON
from tests.options import slow
from tests.snapshots.samples import parts


def printed(report) -> str:
    """What ``e2d status`` makes of the JSON, in one line."""
    status = from_json(Status, to_json(status_of(report)))
    return " ".join(" ".join(line.text for line in status_lines(status)).split())


def backups(**changes):
    """A healthy cluster with such backups."""
    return evolve(HEALTHY, snapshots=evolve(HEALTHY.snapshots, **changes))


class VerdictTests(SynchronousTestCase):
    """The first line, and the heading of the page."""

    def agreed(self, report) -> str:
        """The line of systemd, after a comparison with the other outputs."""
        line = status_line(report)
        self.assertTrue(printed(report).startswith(line), line)
        self.assertEqual("healthy" in line, "healthy" in Shown(report)["h1"], line)
        return line

    @slow
    def test_every_warning(self) -> None:
        """Only one about settings leaves the cluster healthy, on whichever node."""
        numbers = (33, 34, 37, 43, 53, 54, 55, 56, 59, 61, 64, 69, 71, 75, 78, 82)
        settings = {f"E2D-W{number}" for number in numbers}
        for code in (code for code in Code if not code.traits.is_plan):
            here = evolve(HEALTHY, warnings=coded(code, "x"))
            there = beside(HEALTHY, n2={"warnings": (f"{code.value}: x",)})
            for line in (self.agreed(here), self.agreed(there)):
                self.assertRegex(line, "^serving: ")
                self.assertEqual("healthy" in line, code.value in settings, code)

    def test_refused_clients(self) -> None:
        """They are shown, but change no verdict, here or on an older node."""
        report = evolve(HEALTHY, warnings=coded(Code.REFUSED_CLIENTS, "x"))
        self.assertIn("E2D-W64: x", printed(report))
        status = status_of(report)
        well = heading(status_of(HEALTHY), [])
        self.assertEqual(heading(status, findings_of(status)), well)
        self.assertRegex(status_line(report), "^serving: healthy")
        self.assertEqual(summary_of(report), summary_of(HEALTHY))

    def test_drill_is_told_once(self) -> None:
        """The words of the node that ran it replace the quotations of the others."""

        def told(own: DrillRecord, other: DrillRecord) -> str:
            details = (
                warning.published(node)
                for node, record in (("n1", own), ("n2", other))
                for warning in drill_warnings(record)
            )
            status = evolve(status_of(HEALTHY), warning_details=tuple(details))
            return " ".join(str(one.problem) for one in listed(findings_of(status)))

        read = DrillRecord(generation=1, store_problem=DrillReason("run `e2d why`"))
        own = Problem(Advice("run ", Command("e2d why")))
        ran = DrillRecord(generation=1, store_problem=DrillReason(str(own), own))
        for text in (told(ran, read), told(read, ran)):
            self.assertEqual(text.count("drill failed"), 1)
            self.assertIn("e2d why", text)
        self.assertEqual(told(read, read).count("drill failed"), 1)
        skipped = DrillRecord(
            generation=1, skipped=DrillReason("no room", Problem("no room"))
        )
        self.assertRegex(told(read, skipped), "drill failed.*are skipped")

    def test_backups_fail(self) -> None:
        """The first line says so, with or without a warning."""
        for state in ({"problem": "full"}, {"no_promise": "a hole"}, {"late": "5 m"}):
            self.assertIn("backups", self.agreed(backups(**state)))

    def test_hook_elsewhere(self) -> None:
        """The node is named, and its warning is printed."""
        report = beside(HEALTHY, n3={"warnings": ("E2D-W48: hook 1 fails",)})
        self.assertEqual(self.agreed(report), "serving: on n3: hook 1 fails")
        self.assertRegex(printed(report), "on n3: hook 1 fails.* E2D-W48$")

    def test_own_words(self) -> None:
        """The most urgent warning is the headline, and its remedy the advice."""
        warnings = (
            StatusWarning(Code.HOOK, "hook 1 fails", remedy="mend it"),
            StatusWarning(Code.BACKUP, "cannot write", remedy="mount it"),
        )
        report = evolve(HEALTHY, warnings=warnings)
        self.assertEqual(self.agreed(report), "serving: cannot write")
        self.assertIn("cannot write do: mount it", printed(report))

    def test_restore_is_not_advised_for_another_node(self) -> None:
        """A node without quorum cannot see that the cluster serves."""
        line = "E2D-W05: no quorum. What to do: run `e2d recover`"
        report = beside(three("well", "unanswering"), n3={"warnings": (line,)})
        advice = findings_of(status_of(report))[0].advice
        self.assertIn("on n3: no quorum", self.agreed(report))
        self.assertNotIn("recover", advice)

    def test_not_hidden(self) -> None:
        """Neither a missing voter nor a wait hides the backups."""
        report = backups(problem="full")
        small = evolve(report, cluster=evolve(report.cluster, size=5))
        waits = evolve(report, plan=evolve(report.plan, kind="wait", code="E2D-W12"))
        self.assertRegex(self.agreed(small), "^serving: degraded; .*backups")
        self.assertNotIn("backups", self.agreed(waits))
        self.assertRegex(printed(waits), "^serving, but .*W38: backups")

    def test_public_keys(self) -> None:
        """They are a choice, and no failure."""
        report = evolve(HEALTHY, warnings=tuple(parts(blind=True).warnings()))
        self.assertIn("healthy, with 1 warning", self.agreed(report))

    def test_one_count(self) -> None:
        """Neither output counts other nodes' settings, or refused clients."""
        own = (*coded(Code.NO_TLS, "a", "b"), *coded(Code.REFUSED_CLIENTS, "c"))
        other = {"warnings": ("E2D-W33: d", "E2D-W34: e")}
        report = beside(evolve(HEALTHY, warnings=own), n2=other)
        self.assertIn("healthy, with 2 warnings;", status_line(report))
        self.assertIn("healthy, with 2 warnings.", Shown(report)["h1"])

    def test_not_checked(self) -> None:
        """A check that could not be made is named, and has not passed."""
        self.assertIn("users", self.agreed(backups(users_unknown=True)))
        self.assertIn("not known", self.agreed(backups(loss_seconds=None)))
        self.assertIn("n2 is not known", self.agreed(beside(HEALTHY, n2=None)))

    def test_late(self) -> None:
        """The reason is shown, with a remedy."""
        report = backups(late="5 m behind")
        for text in (printed(report), Shown(report, Timeline())["body"]):
            self.assertRegex(text, "5 m behind: run .?e2d status")

    def test_metric(self) -> None:
        """The dashboard gets the same verdict."""
        for report, value in ((HEALTHY, b"1"), (backups(problem="full"), b"0")):
            _, text = ReportCollector(FakeDaemon(report)).exposition("")
            self.assertTrue(b"\ne2d_healthy " + value in text)

    def test_start(self) -> None:
        """The process may be ahead of the loop's last turn."""
        for quarantined, alarms in product((False, True), (None, (("1", "CORRUPT"),))):
            report = evolve(
                HEALTHY,
                child=evolve(HEALTHY.child, quarantined=quarantined),
                cluster=evolve(HEALTHY.cluster, members=None, alarms=alarms),
            )
            word, _, why = self.agreed(report).partition(": ")
            self.assertEqual(word, "NOT serving")
            self.assertNotIn("serving", why)
            self.assertIn(why, Shown(report)["findings"])

    def test_users_not_known(self) -> None:
        """An agent's backups are not simply current then."""
        report = evolve(backups(users_unknown=True), agent=AgentReport(others=()))
        self.assertRegex(self.agreed(report), "^backups current, .*users")
        self.assertIn("users", Shown(report)["h1"])
        self.assertIn("snapshot save", printed(backups(users_unknown=True)))


class FigureTests(SynchronousTestCase):
    """The lines below the verdict."""

    def test_lag_above_loss(self) -> None:
        """A later snapshot or another writer outdates the lag of this node's log."""
        log = ChangeLogReport(revision=7, lag_seconds=160, writer="n1")
        self.assertNotIn("2 m 40 s", printed(backups(changes=log, loss_seconds=145)))
        self.assertIn("2 m 40 s", printed(backups(changes=log, loss_seconds=161)))

    def test_restored(self) -> None:
        """The status says as of when the data is, or that this is not known."""
        report = evolve(HEALTHY, recovery=RecoveryReport(generation=2))
        self.assertIn("may be lost", printed(report))
        report = evolve(report, recovery=RecoveryReport(generation=2, as_of=NOON))
        for text in (printed(report), Shown(report)["verdict"]):
            self.assertIn(f"as of {NOON:%Y-%m-%d %H:%M:%S} UTC", text)
