"""Tests of `e2d.cli.status.brief`."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from textwrap import dedent

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.problem import Problem
from e2d.cli.status.brief import brief_lines
from e2d.model import Pause, format_id
from e2d.model.codes import Code
from e2d.status.report import RecoveryReport, Report
from e2d.status.warnings import coded
from simulation.fake_daemon import failed_report, starting_report
from tests.api.page.samples import backed_up, waiting
from tests.api.page.shown import Shown, beside
from tests.cli.status.shown import received
from tests.cli.status.shown import shown as shown_in_full
from tests.cluster.backups.builders import mass_delete
from tests.status.samples import three


def shown(report: Report) -> str:
    """The short status as it is printed."""
    return "".join(line.text + "\n" for line in brief_lines(received(report)))


class BriefTests(SynchronousTestCase):
    """`brief_lines`."""

    maxDiff = None

    def test_mass_delete(self) -> None:
        """Both forms of the status have it for an hour, and it is no fault."""

        def after(minutes: int) -> Report:
            at = backed_up().at - timedelta(minutes=minutes)
            return evolve(backed_up(), mass_delete=mass_delete(at=at))

        for text in (shown(after(59)), shown_in_full(after(59))):
            self.assertRegex(text, "^serving: healthy;.*\nkeys .* 500 of 5,000 ")
            self.assertIn("e2d keys history --prefix '' --since 54 --until 60", text)
        self.assertEqual(shown(after(60)), shown(backed_up()))
        self.assertEqual(shown(after(-60)), shown(backed_up()))

    def test_healthy(self) -> None:
        """Members, backups, database and stopping have a line each."""
        self.assertEqual(
            shown(backed_up()),
            dedent("""\
            serving: healthy; n2 is the leader; 3 of 3 voters up

            members   n1 (this node), n2 (leader), n3
            backups   snapshot 10 m old; a total loss would cost up to 1 s of writes
            database  20.5 kB
            stop      not safe to stop this node: there may be no quorum without it
            see:      `e2d status --full`
            """),
        )

    def test_whole_cluster(self) -> None:
        """Such a warning comes once, in this node's words, except with ``--full``."""
        for code in (Code.BACKUPS_VANISHED, Code.NEARLY_FULL, Code.LEADER_CHANGES):
            others = {
                name: {"warnings": (f"{code.value}: {name}-words",)}
                for name in ("n2", "n3")
            }
            report = beside(backed_up(), **others)
            self.assertEqual(shown(report).count("-words"), 1)
            report = evolve(report, warnings=coded(code, "own-words"))
            for text in (shown(report), Shown(report)["findings"]):
                self.assertEqual(re.findall(r"(\w+)-words", text), ["own"])
            self.assertEqual(shown_in_full(report).count("-words"), 3)

    def test_disk_elsewhere(self) -> None:
        """A full disk is not hidden by the database's warning, which has its code."""
        disk = {"warnings": ("E2D-W47: the disk of /d has only 27 MiB free",)}
        report = evolve(backed_up(), warnings=coded(Code.NEARLY_FULL, "it fills"))
        self.assertIn("on n2: the disk of /d", shown(beside(report, n2=disk)))

    def test_member_down_and_a_warning(self) -> None:
        """The first line has only the member, and each remedy comes once."""
        warnings = coded(Code.HOOK, Problem("hook 1 fails", "fix the hook"))
        self.assertEqual(
            shown(evolve(three("well", "silent"), warnings=warnings)),
            dedent("""\
            serving: degraded; n3 does not answer; 2 of 3 voters up; no backups
            do:       check n3: run `e2d status` there, or start the machine if it is \
off
            warning   E2D-W48: hook 1 fails; fix the hook

            members   n1 (this node), n2 (leader), n3 (unreachable)
            backups   none: snapshot.file is not set
            database  20.5 kB
            stop      not safe to stop this node: there may be no quorum without it
            see:      e2d explain E2D-W85
            """),
        )

    def test_removal_is_told_once(self) -> None:
        """The leader's notice of it yields to the member's outlook."""
        report = evolve(three("well", "silent"), warnings=coded(Code.CHANGING, "soon"))
        self.assertIn("E2D-W20: soon", shown(report))
        lost = format_id(report.cluster.members[2].member_id)
        cluster = evolve(report.cluster, outlooks=((lost, "will be removed in 5 m"),))
        text = shown(evolve(report, cluster=cluster))
        self.assertIn("\nthen:     n3: will be removed in 5 m\n\n", text)

    def test_warning_in_the_first_line(self) -> None:
        """It is not repeated, and the last line has its code."""
        warnings = coded(Code.HOOK, Problem("hook 1 fails", "fix the hook"))
        text = shown(evolve(backed_up(), warnings=warnings))
        self.assertEqual((text.count("hook 1"), text.count("fix the hook")), (1, 1))
        self.assertRegex(text, "\nsee: +e2d explain E2D-W48\n$")

    def test_not_serving(self) -> None:
        """What is not known is said to be so."""
        self.assertEqual(
            shown(failed_report()),
            dedent("""\
            NOT serving (E2D-W03): 127.0.0.1:2379 is in use by another process
            do:       stop that process or change clientAddr
            then:     e2d tries to start etcd again in 4 s

            members   not known: etcd lists them reliably only with quorum
            backups   none: snapshot.file is not set
            database  size not known
            stop      this node has no etcd data, so stopping it does not affect quorum
            see:      e2d explain E2D-W03
            """),
        )

    def test_starting(self) -> None:
        """A start that ends by itself needs no runbook."""
        self.assertNotIn("explain", shown(starting_report()))

    def test_paused(self) -> None:
        """A pause is shown once, with its end and the command that ends it."""
        pause = Pause(until_at=datetime(2026, 1, 2, 4, 0, tzinfo=UTC), by="uid 0")
        text = shown(evolve(three("well", "silent"), pause=pause))
        self.assertRegex(text, "(?s)\npaused +until 2026.*`e2d resume`")
        self.assertNotIn("E2D-W07", text)

    def test_held_up_by_pause(self) -> None:
        """What a pause holds up is named, even if something else is worse."""
        report = three("well", "silent")
        reason = "e2d is paused on n2, so n3 is not removed"
        plan = evolve(report.plan, kind="wait", code=Code.PAUSED.value, reason=reason)
        self.assertIn(f"E2D-W07: {reason}", shown(evolve(report, plan=plan)))

    def test_doubt_of_backups(self) -> None:
        """It is named once, also without quorum or beside another node's warning."""
        report = backed_up(restore_seconds=None, no_promise="keys-differ")
        for case in (
            report,
            beside(report, n2={"warnings": ("E2D-W38: cannot write",)}),
            evolve(waiting("E2D-W05"), snapshots=report.snapshots),
        ):
            self.assertEqual(shown(case).count("keys-differ"), 1)

    def test_restored(self) -> None:
        """A recent restore gets a line, and an old one none."""
        old = RecoveryReport(generation=2)
        self.assertNotIn("restored", shown(evolve(backed_up(), recovery=old)))
        recent = evolve(old, restored_recently=True)
        text = shown(evolve(backed_up(), recovery=recent))
        self.assertRegex(text, "\nrestored .*`e2d status --full`")
        self.assertLessEqual(text.count("\n"), 10)
