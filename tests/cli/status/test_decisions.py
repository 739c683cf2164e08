"""Tests of `e2d.cli.status.decisions`."""

from __future__ import annotations

from datetime import UTC, datetime
from textwrap import dedent

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.status.decisions import decision_lines, mentions, names_of
from e2d.loop.act import NOTHING_TO_DO
from e2d.status.document import status_of
from e2d.status.report import Decision, PlanReport
from simulation.fake_daemon import gossiping_report, ring_member, starting_report
from tests.status.samples import three


class DecisionTests(SynchronousTestCase):
    """`decision_lines` and `mentions`."""

    def setUp(self) -> None:
        """Given two decisions."""
        founding = Decision(
            at=datetime(2026, 1, 2, 3, 1, 55, tzinfo=UTC),
            plan=PlanReport(
                kind="acting",
                code=None,
                reason="etcd is to run here",
                remedy=None,
                steps=("start a new cluster as n1",),
                look_again_seconds=5.0,
            ),
            observation=("child: absent", "data: empty"),
            outcome="done",
        )
        waiting = Decision(
            at=datetime(2026, 1, 2, 3, 1, 56, tzinfo=UTC),
            plan=PlanReport(
                kind="wait",
                code="E2D-W04",
                reason="etcd runs and does not answer its health checks",
                remedy="look at the disk and at etcd's log",
                steps=("wait (E2D-W04): etcd runs and does not answer",),
                look_again_seconds=1.0,
            ),
            observation=("child: serving as n1", "data: empty"),
            outcome=NOTHING_TO_DO,
        )
        self.decisions = [founding, waiting]

    def test_decisions(self) -> None:
        """The first decision has all facts, the next only those that changed."""
        self.assertEqual(
            "\n".join(line.text for line in decision_lines(self.decisions)) + "\n",
            dedent(
                """\
                2026-01-02T03:01:55Z acting: etcd is to run here
                  steps      start a new cluster as n1
                  outcome    done
                  observed   child: absent
                             data: empty

                2026-01-02T03:01:56Z waiting (E2D-W04): etcd runs and does not answer its health
                checks
                  to do      look at the disk and at etcd's log
                  see        e2d explain E2D-W04
                  outcome    e2d made no change
                  before     child: absent
                  now        child: serving as n1
                """  # noqa: E501 - as wide as the terminal
            ),
        )

    def test_mentions(self) -> None:
        """A member is found as a whole word, but not in observations."""
        first, second = self.decisions
        removal = evolve(first, outcome="removed n10 (a10)")
        self.assertTrue(mentions(first, {"n1"}))
        self.assertFalse(mentions(second, {"n1"}))
        self.assertTrue(mentions(removal, {"A10"}))
        self.assertFalse(mentions(removal, {"a1"}))


class NamesTests(SynchronousTestCase):
    """`names_of`."""

    def test_member(self) -> None:
        """A name leads to the ID, and the ID to the name."""
        status = status_of(three("well"))
        self.assertEqual(names_of("n2", status), {"n2", "2"})
        self.assertEqual(names_of("2", status), {"n2", "2"})

    def test_without_quorum(self) -> None:
        """Without a list of members, the ring gives the ID."""
        ring = gossiping_report(evolve(ring_member("n2"), member_id="a2")).ring
        status = status_of(evolve(starting_report(), ring=ring))
        self.assertEqual(names_of("n2", status), {"n2", "a2"})

    def test_long_gone(self) -> None:
        """A member that the daemon has forgotten is looked for as it was given."""
        self.assertEqual(names_of("n9", status_of(three("well"))), {"n9"})
