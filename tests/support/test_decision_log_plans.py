"""Tests of `e2d.support.decision_log`: which plans are logged, and when again."""

from __future__ import annotations

from attrs import evolve

from twisted.internet.task import Clock
from twisted.logger import ILogObserver, LogEvent, Logger, formatEvent
from twisted.trial.unittest import SynchronousTestCase
from zope.interface import implementer

from e2d.cluster.describing import plan_of
from e2d.cluster.steps import Wait
from e2d.model.codes import Code
from e2d.status.node_status import plan_report
from e2d.status.report import PlanReport
from e2d.support.decision_log import PlanLog

HOUR = 3600
TURN = 5.0

CONTENT = PlanReport(
    kind="content",
    code=None,
    reason="etcd serves with quorum",
    remedy=None,
    steps=(),
    look_again_seconds=TURN,
)
RESTARTS = evolve(
    CONTENT, kind="acting", reason="starting n1 on its data", steps=("starting n1",)
)
ADDS = evolve(CONTENT, kind="acting", reason="adding n4", steps=("adding n4",))
STARTING = evolve(
    CONTENT, kind="wait", code="E2D-W01", reason="etcd has been starting for 0 s"
)
ALONE = evolve(
    STARTING, code="E2D-W05", reason="no majority", remedy="start the other members"
)
USUAL = evolve(ALONE, usual_seconds=10.0)
HALTED = evolve(ALONE, kind="halt", code="E2D-H13", reason="not heard: n2, n3")
FAILED = evolve(ALONE, code="E2D-W03", reason="etcd was killed", remedy="see dmesg")


@implementer(ILogObserver)
class Lines:
    """What was logged, and when."""

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self.lines: list[tuple[float, str, str]] = []

    def __call__(self, event: LogEvent) -> None:
        """One more."""
        level = event["log_level"].name
        self.lines.append((self.clock.seconds(), level, formatEvent(event)))


class PlanLogTests(SynchronousTestCase):
    """A node that takes a turn every five seconds."""

    def setUp(self) -> None:
        """Nothing was said so far."""
        self.clock = Clock()
        self.lines = Lines(self.clock)
        log = Logger(observer=self.lines)
        self.plans = PlanLog(seconds=self.clock.seconds, log=log)

    def tell(self, *reports: PlanReport) -> list[str]:
        """What is said of them at this moment."""
        for report in reports:
            self.plans.write(report)
        said, self.lines.lines = self.lines.lines, []
        return [text for _at, _level, text in said]

    def lasting(self, seconds: float, *reports: PlanReport) -> list[float]:
        """When something is said while these follow each other, a turn each."""
        end = self.clock.seconds() + seconds
        turn = 0
        while self.clock.seconds() < end:
            self.plans.write(reports[turn % len(reports)])
            self.clock.advance(TURN)
            turn += 1
        said, self.lines.lines = self.lines.lines, []
        return [at for at, _level, _text in said]

    def test_an_outage(self) -> None:
        """It begins, has another cause, lasts, and is over."""
        self.assertEqual(
            self.tell(ALONE),
            [
                "E2D-W05: no majority. What to do: start the other members"
                " (`e2d explain E2D-W05`)"
            ],
        )
        self.clock.advance(600)
        self.assertEqual(
            self.tell(HALTED),
            [
                "E2D-H13: not heard: n2, n3. What to do: start the other"
                " members (`e2d explain E2D-H13`)"
            ],
        )
        self.clock.advance(130)
        self.assertEqual(
            self.tell(CONTENT),
            ["Resolved after 12 m 10 s (E2D-W05, E2D-H13): etcd serves with quorum"],
        )
        self.assertEqual(self.tell(CONTENT), [])

    def test_levels(self) -> None:
        """What a person can do something about is a warning."""
        self.plans.write(evolve(FAILED, remedy=None))
        self.plans.write(HALTED)
        self.assertEqual(
            [level for _at, level, _text in self.lines.lines], ["info", "warn"]
        )

    def warnings(self, seconds: float, *reports: PlanReport) -> list[tuple[float, str]]:
        """The warnings while these follow each other, a turn each."""
        for turn in range(int(seconds / TURN)):
            self.plans.write(reports[turn % len(reports)])
            self.clock.advance(TURN)
        return [(at, text) for at, level, text in self.lines.lines if level == "warn"]

    def test_usual_wait(self) -> None:
        """It is information at first, and a warning once it has taken too long."""
        warned = self.warnings(15, USUAL)
        self.assertEqual(
            self.lines.lines[0],
            (5.0, "info", "E2D-W05: no majority (`e2d explain E2D-W05`)"),
        )
        text = "E2D-W05 after 10 s: no majority. What to do: start the other members"
        self.assertEqual(warned, [(10.0, f"{text} (`e2d explain E2D-W05`)")])

    def test_usual_wait_in_a_long_outage(self) -> None:
        """The time of other causes does not count, and its own adds up."""
        self.warnings(600, STARTING)
        self.assertEqual(self.warnings(25, USUAL, ADDS)[0][0], 620.0)

    def test_time_of_the_code(self) -> None:
        """A line says how long its own code has lasted, not the whole outage."""
        self.warnings(55, STARTING)
        texts = [text.partition(":")[0] for _at, text in self.warnings(75, USUAL)]
        self.assertEqual(texts, ["E2D-W05 after 10 s", "E2D-W05 after 1 m 10 s"])

    def test_warning_after_many_lines(self) -> None:
        """Information does not use up the lines that a warning needs."""
        self.warnings(5, USUAL)
        self.tell(*(evolve(USUAL, reason=f"not n{number}") for number in range(9)))
        self.assertEqual(self.warnings(15, USUAL)[0][0], 10.0)

    def test_growing_intervals(self) -> None:
        """1, 2, 4, 8, 16, and then 30 minutes after the line before."""
        said = self.lasting(2.5 * HOUR, HALTED)
        self.assertEqual([at / 60 for at in said], [0, 1, 3, 7, 15, 31, 61, 91, 121])

    def test_a_start(self) -> None:
        """A start without a long wait logs its step and its result, and no code."""
        self.assertEqual(self.tell(RESTARTS, STARTING), ["Starting n1 on its data"])
        self.clock.advance(4)
        self.assertEqual(self.tell(STARTING, USUAL), [])
        self.clock.advance(4)
        self.assertEqual(self.tell(USUAL, CONTENT), [CONTENT.reason])

    def test_quorum_lost_briefly(self) -> None:
        """That is no start, so it is logged at once."""
        self.tell(CONTENT)
        self.assertIn("E2D-W05", self.tell(USUAL)[0])

    def test_a_long_start(self) -> None:
        """Seconds that pass are no news; that it lasts is, after a while."""
        self.assertEqual(self.lasting(30, STARTING), [5.0])
        later = evolve(STARTING, reason="etcd has been starting for 30 s")
        self.assertEqual(self.tell(later), [])
        self.clock.advance(30)
        self.clock.advance(5)
        self.assertEqual(len(self.tell(later)), 1)
        self.assertIn("Resolved after 1 m", self.tell(CONTENT)[0])

    def test_the_cause_is_found(self) -> None:
        """Whom etcd waits for is told as soon as that is known."""
        self.tell(STARTING)
        self.clock.advance(5)
        known = evolve(STARTING, reason="etcd waits for a majority; not heard: n2")
        self.assertEqual(len(self.tell(known)), 1)

    def test_an_etcd_that_fails_over_and_over(self) -> None:
        """Each cause is told once, not with every attempt."""
        starting = evolve(STARTING, reason="etcd has been starting for 1 s")
        said = self.tell(FAILED, RESTARTS, STARTING)
        for _attempt in range(5):
            self.clock.advance(2)
            said += self.tell(FAILED)
            self.clock.advance(2)
            said += self.tell(RESTARTS, starting)
        self.assertEqual([each[:7] for each in said], ["E2D-W03", "Startin", "E2D-W01"])

    def test_back_to_a_cause(self) -> None:
        """What was told before is told again once it has stood for a while."""
        self.tell(ALONE, HALTED, ALONE)
        self.assertEqual(self.tell(ALONE), [])
        self.clock.advance(10)
        self.assertEqual(len(self.tell(ALONE)), 1)

    def test_a_step_that_fails(self) -> None:
        """It is tried with every turn, and said to fail once."""
        failed = evolve(
            FAILED, code="E2D-W09", reason="failed while adding n4: no answer"
        )
        self.assertEqual(len(self.tell(ADDS, failed)), 2)
        self.assertEqual(self.tell(ADDS, failed, ADDS, failed), [])
        other = evolve(failed, reason="failed while adding n4: refused")
        self.assertEqual(len(self.tell(ADDS, other)), 1)

    def test_a_step_with_an_age(self) -> None:
        """It is the same step, though what it names grows older."""
        young = evolve(ADDS, steps=("restore 3fa2c1d0 (59 s old)",))
        older = evolve(ADDS, steps=("restore 3fa2c1d0 (1 m 4 s old)",))
        self.assertEqual(len(self.tell(young, older)), 1)

    def test_the_same_step_later(self) -> None:
        """What was done long ago and is done again is said again."""
        self.tell(ADDS)
        self.clock.advance(600)
        self.assertEqual(len(self.tell(ADDS)), 1)

    def test_flapping(self) -> None:
        """An outage that comes and goes all the time costs a few lines an hour."""
        first = self.lasting(HOUR, ALONE, CONTENT)
        self.assertLess(len(first), 20)
        self.assertLess(len(self.lasting(HOUR, ALONE, CONTENT)), 10)

    def test_causes_without_end(self) -> None:
        """Nor does one whose words are always others cost more."""
        for number in range(1000):
            self.plans.write(evolve(FAILED, reason=f"port :{number}"))
            self.clock.advance(TURN)
        self.assertLess(len(self.lines.lines), 15)

    def test_after_flapping(self) -> None:
        """What is so then is told in the end, though there was no room at once."""
        self.lasting(HOUR, ALONE, CONTENT)
        began = self.clock.seconds()
        said = self.lasting(HOUR, ALONE)
        self.assertLess(said[0] - began, 15 * 60)

    def test_a_spare(self) -> None:
        """It waits for months, as it is meant to."""
        spare = evolve(ALONE, code="E2D-W21", reason="all seats are taken")
        self.assertEqual(self.lasting(5 * HOUR, spare), [0.0])

    def test_who_acts(self) -> None:
        """A cluster that goes on to serve says what is new about it."""
        self.tell(CONTENT)
        acts = evolve(CONTENT, reason="etcd serves with quorum; n2 acts")
        self.assertEqual(len(self.tell(acts, acts)), 1)

    def test_one_missed_answer(self) -> None:
        """A removed member misses one as it exits. A second one is a warning."""
        step = Wait(code=Code.NOT_ANSWERING, reason="no answer", remedy="check it")
        self.assertEqual(self.warnings(10, plan_report(plan_of(step, TURN)))[0][0], 5.0)
