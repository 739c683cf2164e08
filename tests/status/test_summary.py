"""Tests of `e2d.status.summary` and `e2d.model.summary`."""

from datetime import UTC, datetime, timedelta

import msgpack
from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice import Advice
from e2d.advice.recovery import restore_command
from e2d.cluster.policy import INITIAL_PAUSE
from e2d.model import Address
from e2d.model.codes import Code
from e2d.model.summary import JobSummary, NodeSummary, NodeWarning, Paused
from e2d.status.report import JobReport
from e2d.status.summary import SteadySummary, summary_of
from e2d.status.warnings import StatusWarning
from simulation.fake_daemon import failed_report, serving_report, starting_report


def warning(text, code=Code.BACKUP):
    """A node with this warning."""
    return evolve(serving_report(), warnings=(StatusWarning(code, text, "/private"),))


class SummaryTests(SynchronousTestCase):
    """What a node says of itself, and when."""

    def test_no_keys(self):
        """The text that may name keys is not sent."""
        self.assertEqual(summary_of(warning("late")).warnings, ("E2D-W38: late",))

    def test_retry(self):
        """Why etcd failed is still said while it starts again, unless that lasts."""
        steady = SteadySummary()
        failure = steady.update(failed_report(), 0.0).warnings
        self.assertNotEqual(failure, ())
        self.assertEqual(steady.update(starting_report(), 29.0).warnings, failure)
        self.assertEqual(steady.update(starting_report(), 30.0).warnings, ())
        steady.update(failed_report(), 40.0)
        steady.update(serving_report(), 41.0)
        self.assertEqual(steady.update(starting_report(), 42.0).warnings, ())

    def test_plans(self):
        """Only a plan that needs an operator is sent."""
        starting = NodeSummary(
            ready=False, socket="/run/e2d/e2d.sock", made_at=starting_report().at
        )
        self.assertEqual(summary_of(starting_report()), starting)
        (text,) = summary_of(failed_report()).warnings
        self.assertRegex(text, "^E2D-W03: .* in use .* What to do: stop that process")

    def test_usual_wait(self):
        """It is sent once it has lasted longer than is usual."""
        report, steady = failed_report(), SteadySummary()
        report = evolve(report, plan=evolve(report.plan, usual_seconds=30))
        self.assertEqual(steady.update(report, 100).warnings, ())
        self.assertEqual(len(steady.update(report, 130).warnings), 1)

    def test_urgent_first(self):
        """Many warnings of one code do not crowd out another."""
        texts = [StatusWarning(Code.CONFIGURATION, str(n)) for n in range(9)]
        texts += [StatusWarning(e, "x") for e in (Code.API, Code.BACKUP)]
        summary = summary_of(evolve(serving_report(), warnings=tuple(texts)))
        self.assertEqual(
            summary.warnings[:3], ("E2D-W38: x", "E2D-W43: x", "E2D-W33: 0")
        )

    def test_new_settings(self):
        """These warnings are not sent: an older e2d would take them for failures."""
        for code in Code.WIDE_ROLE, Code.SETTINGS_DIFFER:
            self.assertEqual(summary_of(warning("x", code)).warnings, ())

    def test_job(self):
        """Its progress is a percentage, which changes less often than its bytes."""
        job = JobReport(
            kind="drill", stage="s", done_bytes=50, total_bytes=200, for_seconds=1
        )
        summary = summary_of(evolve(serving_report(), jobs=(job,)))
        self.assertEqual(summary.jobs, (JobSummary("drill", "s", 25),))

    def test_new_words_wait(self):
        """An age in a warning does not wake the other nodes at each turn."""
        steady = SteadySummary()
        first = steady.update(warning("1 s old"), 0)
        self.assertIs(steady.update(warning("60 s old"), 59), first)
        self.assertEqual(
            steady.update(warning("61 s old"), 60).warnings, ("E2D-W38: 61 s old",)
        )

    def test_uptime_is_steady(self):
        """A drift of the clocks is no news, but a restart of etcd is."""
        steady, report = SteadySummary(), serving_report()
        first = steady.update(report, 0)
        drifted = evolve(report, at=report.at + timedelta(seconds=0.1))
        self.assertEqual(steady.update(drifted, 99), first)
        restarted = evolve(report, child=evolve(report.child, for_seconds=0))
        self.assertEqual(steady.update(restarted, 100).serving_since, report.at)

    def test_new_remedy_does_not(self):
        """It means that the cause has changed."""
        steady, report = SteadySummary(), failed_report()
        steady.update(report, 0)
        report = evolve(report, plan=evolve(report.plan, remedy="add memory"))
        self.assertEqual(steady.update(report, 1).details[0].remedy, "add memory")

    def test_time_is_renewed(self):
        """But only every ten minutes."""
        steady, report = SteadySummary(), starting_report()
        first = steady.update(report, 0)
        later = evolve(report, at=report.at + timedelta(minutes=10))
        self.assertIs(steady.update(later, 599), first)
        self.assertEqual(steady.update(later, 600).made_at, later.at)

    def test_new_code_does_not(self):
        """Nor does the end of a warning."""
        steady = SteadySummary()
        steady.update(warning("late"), 0)
        self.assertEqual(
            steady.update(warning("x", Code.DRILL), 1).warnings, ("E2D-W40: x",)
        )
        self.assertEqual(steady.update(serving_report(), 2).warnings, ())


class ValuesTests(SynchronousTestCase):
    """The summary as it is sent."""

    def test_form(self):
        """Its values keep their places, and later ones are ignored."""
        summary = NodeSummary(
            ready=True,
            details=(NodeWarning("E2D-W38", "late"),),
            jobs=(JobSummary("drill", "s", None),),
            certificates_expire_at=datetime(2030, 1, 1, tzinfo=UTC),
        )
        values = [True, ["E2D-W38: late"], [["drill", "s", None]], 1893456000]
        values.append([["E2D-W38", 4, 13, None, False]])
        values += [None, False, None, None, [], None, None, None]
        self.assertEqual(summary.values(), values)
        self.assertEqual(NodeSummary.from_values([*values, "new"]), summary)

    def test_fields(self):
        """They arrive as they were, whatever words the text has."""
        since = datetime(2030, 1, 1, tzinfo=UTC)
        sent = NodeWarning("E2D-W48", "ä. What to do: b; c", "d; e", since=since)
        values = NodeSummary(ready=True, details=(sent,)).values()
        self.assertEqual(values[4], [["E2D-W48", 19, 30, 1893456000, False]])
        self.assertEqual(NodeSummary.from_values(values).details, (sent,))

    def test_halt(self):
        """Its line separates the remedy in other words than that of a warning."""
        halt = NodeWarning("E2D-H01", "a", "b", is_plan=True)
        summary = NodeSummary(ready=False, details=(halt,))
        self.assertEqual(summary.values()[1], ["E2D-H01: a. What to do: b"])
        self.assertEqual(NodeSummary.from_values(summary.values()), summary)

    def test_invalid_fields(self):
        """The line is still shown whole."""
        summary = NodeSummary.from_values([False, ["E2D-H01: a"], [], None, [[1]]])
        self.assertEqual(summary.warnings, ("E2D-H01: a",))

    def test_long_text(self):
        """It is cut, and its remedy is left out."""
        sent = NodeSummary(
            ready=True, details=(NodeWarning("E2D-W38", "ä" * 999, "b"),)
        )
        (read,) = NodeSummary.from_values(sent.values()).details
        self.assertEqual(read, NodeWarning("E2D-W38", "ä" * 344 + "..."))

    def test_long_command(self):
        """No half of it is left to be pasted."""
        text = "ä" * 330 + " run "
        whole = NodeWarning(
            "E2D-W38", Advice(text, restore_command("--revision", "1234"))
        )
        sent = NodeSummary(ready=True, details=(whole,))
        (read,) = NodeSummary.from_values(sent.values()).details
        self.assertEqual(read.text, f"{text}...")

    def test_bounded(self):
        """It leaves most of a report to the rest, and can always be encoded."""
        text = "\udc80ä" * 9999
        summary = NodeSummary(
            ready=True,
            details=(NodeWarning("E2D-W38", text, text),) * 99,
            jobs=(JobSummary("drill", text, 1),) * 99,
        )
        self.assertLess(len(msgpack.packb(summary.values())), 16 * 1024 / 3)
        pause = Paused(INITIAL_PAUSE.until_at, text, text)
        summary = evolve(summary, pause=pause, outlooks=(("f" * 16, text),) * 99)
        self.assertLess(len(msgpack.packb(summary.values())), 16 * 1024 / 2)

    def test_node_facts(self):
        """They arrive as they were, also a pause without an end."""
        summary = NodeSummary(
            ready=True,
            serving_since=datetime(2030, 1, 1, tzinfo=UTC),
            adopted=True,
            api=Address("fd00::1", 7981),
            pause=Paused(INITIAL_PAUSE.until_at.replace(microsecond=0), "uid 0", "why"),
            outlooks=(("a3", "due for removal"),),
        )
        self.assertEqual(NodeSummary.from_values(summary.values()), summary)

    def test_bad_node_facts(self):
        """They are left out. Only an IP address and a port can become a link."""
        for api in (["face.de", 80], ["::1%x", 80], ["10.0.0.1", "1/"], 7):
            values = [True, [], [], None, [], "x", 1, api, [-1, "", ""], [[1, 2], 3]]
            self.assertEqual(NodeSummary.from_values(values), NodeSummary(ready=True))

    def test_nonsense(self):
        """What is not understood is left out."""
        self.assertIsNone(NodeSummary.from_values([1, 2, 3, 4]))
        self.assertEqual(
            NodeSummary.from_values([False, [1, b"x"], [[], ["a", "b", 101]], 2**63]),
            NodeSummary(ready=False, jobs=(JobSummary("a", "b", None),)),
        )
