"""Tests of `e2d.status.headline`: when a cluster that serves is called healthy."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.model.codes import Code
from e2d.status.document import status_of
from e2d.status.headline import headline
from e2d.status.report import Report
from e2d.status.warnings import coded
from simulation.fake_daemon import serving_report
from tests.status.samples import three


def line(report: Report) -> str:
    """The headline."""
    return headline(status_of(report))


class HealthTests(SynchronousTestCase):
    """`headline`."""

    def test_healthy(self) -> None:
        """The leader is named. A member without e2d is up, but needs attention."""
        self.assertRegex(line(three("well", "unmanaged")), "e2d .* n3;.* 3 of 3 ")
        self.assertEqual(
            line(three("well", "well")),
            "serving: healthy; no backups; n2 is the leader; 3 of 3 voters up",
        )

    def test_member_down(self) -> None:
        """One voter that does not answer is enough."""
        self.assertEqual(
            line(three("well", "unanswering")),
            "serving: degraded; n3 does not answer; 2 of 3 voters up; no backups",
        )

    def test_learner(self) -> None:
        """A learner does not make up for a voter, and does no harm beside enough."""
        self.assertRegex(line(three("well", "learner")), "degraded.* 2 of 3 ")
        self.assertRegex(line(three("well", "well", "learner")), "healthy.* 3 of 3 ")

    def test_alarm(self) -> None:
        """An alarm is named, also before the plan has it."""
        report = three("well", "well", alarms=(("2", "NOSPACE"),))
        self.assertIn("degraded; etcd has the alarm NOSPACE", line(report))

    def test_no_leader(self) -> None:
        """An election is under way."""
        status = evolve(serving_report().cluster.status, leader=None)
        report = three("well", "well", status=status)
        self.assertIn("degraded; no leader", line(report))

    def test_not_known(self) -> None:
        """Missing answers are not taken for good ones."""
        denied = three(members=None, list_denied=True)
        self.assertEqual(line(denied), "serving: health not known; no backups")
        self.assertIn("not known", line(three("well", "well", alarms=None)))
        self.assertIn("not known", line(three("well", "well", member_reports=())))

    def test_warnings(self) -> None:
        """Warnings are counted beside the verdict."""
        report = evolve(three("well", "well"), warnings=coded(Code.API, "a", "b"))
        self.assertIn("healthy, with 2 warnings;", line(report))
