"""Tests of when `writing.scheduler` removes snapshots, and what it reports."""

from __future__ import annotations

from attrs import evolve

from twisted.logger import LogLevel

from e2d.advice.problem import Problem
from e2d.interfaces import ObjectMissing, RemovalDenied, StoreError
from e2d.model.codes import Code
from tests.loop.one_node import OneNode
from tests.options import slow
from tests.snapshots.samples import parts
from tests.snapshots.saved import INTERVAL
from tests.snapshots.writing.cases import DAY, FULL, PruningCase
from tests.snapshots.writing.troubled import objects_of


class PruningTests(PruningCase):
    """Old snapshots are removed; these tests keep the two newest."""

    def test_after_success(self) -> None:
        """Old snapshots are removed after each new one."""
        self.start()
        self.take(3)
        self.assertEqual(self.saving.ages(), [2 * INTERVAL, 3 * INTERVAL])

    def test_paused(self) -> None:
        """No snapshots are removed while e2d is paused."""
        self.saving.may_prune = False
        self.start()
        self.take(3)
        self.assertEqual(len(self.saving.names()), 4)

    def test_refused(self) -> None:
        """A store that forbids removals is no failure, and reported once."""
        self.store.refused = {"remove": StoreError("objects are locked")}
        self.start()
        self.take(4)
        self.assertEqual(len(self.saving.names()), 5)
        self.assertEqual(self.said(LogLevel.error), [])
        self.assertEqual(self.logged_problems(), ["objects are locked"])

    def test_warning(self) -> None:
        """A failure is in the status, and leaves it also if nothing is written."""
        self.store.refused = {"remove": StoreError("500")}
        self.start()
        self.take(3)
        self.assertEqual(self.service.report().prune_problem, Problem("500"))
        self.store.refused = {}
        self.saving.pass_seconds(INTERVAL)
        self.assertIsNone(self.service.report().prune_problem)
        self.assertEqual(len(self.saving.names()), 2)

    def test_warning_after_an_outage(self) -> None:
        """It also leaves the status of an idle cluster if the whole store was away."""
        self.store.refused = {"remove": StoreError("500")}
        self.start()
        self.take(3)
        self.store.refused, self.store.refusal = {}, StoreError("connection refused")
        self.saving.pass_seconds(INTERVAL)
        self.store.refusal = None
        self.saving.pass_seconds(2 * INTERVAL)
        self.assertIsNone(self.service.report().prune_problem)

    def test_in_the_status(self) -> None:
        """The node's warnings say why, also while snapshots fail."""
        node = OneNode()
        node.features.append(evolve(parts(), loop=node.loop, snapshots=self.service))
        node.run()
        self.addCleanup(node.service.stopService)
        self.store.room, self.store.refused = 4, {"remove": StoreError("500")}
        self.start()
        self.take(3)
        [unpruned] = node.view.report().warnings
        self.assertEqual(unpruned.code, Code.RETENTION)
        self.assertIn("500", unpruned.text)
        self.take(1)
        failed, still = node.view.report().warnings
        self.assertEqual((failed.code, still), (Code.BACKUP, unpruned))
        self.assertIn(str(FULL), failed.text)

    @slow
    def test_forbidden(self) -> None:
        """A store that is to keep everything is no warning, and is seldom asked."""
        self.store.refused = {"remove": RemovalDenied("403")}
        self.start()
        self.take(20)
        self.store.calls.clear()
        self.take(1)
        self.assertLessEqual(self.store.calls.count("remove"), 3)
        self.assertIsNone(self.service.report().prune_problem)
        self.assertEqual(self.logged_problems(), ["403"])
        self.store.refused = {}
        self.take(2)
        self.assertEqual(len(self.saving.names()), 2)

    def test_gone_already(self) -> None:
        """It is no failure if a store says that it has no such object to remove."""
        self.store.refused = {"remove": ObjectMissing("404")}
        self.start()
        self.take(3)
        self.assertEqual(self.said(LogLevel.warn), [])


class FailingTests(PruningCase):
    """Five snapshots have piled up, and new ones fail."""

    def setUp(self) -> None:
        """The store is full, and the pause goes on."""
        super().setUp()
        self.store.room = 5
        self.pile_up(7)
        self.names = self.saving.names()

    def test_paused(self) -> None:
        """A full store does not overrule a pause."""
        self.assertEqual(len(self.names), 5)
        self.assertEqual(self.service.report().problem, Problem.of(FULL))

    def test_makes_room(self) -> None:
        """Old snapshots are removed all the same, so that new ones fit."""
        self.saving.may_prune = True
        self.take(1)
        self.assertEqual(self.saving.names(), self.names[-2:])
        self.take(1)
        self.assertIsNone(self.service.report().problem)

    def test_taken_over(self) -> None:
        """So does a node that has taken none of them."""
        self.saving.appointed = False
        self.take(1)
        self.saving.appointed = self.saving.may_prune = True
        self.take(2)
        self.assertIsNone(self.service.report().problem)

    def test_for_a_year(self) -> None:
        """The last good ones stay, however old they get."""
        self.store.room, self.saving.may_prune = 0, True
        for _ in range(12):
            self.saving.off += 31 * DAY
            self.take(1)
        self.assertEqual(self.saving.names(), self.names[-2:])

    def test_remains_of_failures(self) -> None:
        """What only looks like newer backups does not replace the good ones."""
        torn = [evolve(self.names[-1], version=f"ffffff0{each}") for each in range(3)]
        self.store.content |= objects_of(torn)
        self.store.room, self.saving.may_prune = 0, True
        self.take(2)
        self.assertEqual(self.saving.names(), self.names[-2:] + torn)

    def test_newest_is_torn(self) -> None:
        """Two good ones stay if the last one that was taken is damaged."""
        self.store.content[self.names[-1].snapshot] = b"x"
        self.store.room, self.saving.may_prune = 0, True
        self.take(2)
        self.assertEqual(self.saving.names(), self.names[-3:])

    def test_restored_by_hand(self) -> None:
        """Nothing is removed from a folder that is ahead of the cluster."""
        self.store.content |= objects_of([evolve(self.names[-1], revision=999)])
        self.saving.may_prune = True
        self.take(3)
        self.assertEqual(self.saving.names()[:5], self.names)

    def test_no_room_for_the_manifest(self) -> None:
        """A snapshot without one is removed at once, or it would fill the store."""
        self.store.room, self.store.refused = 1000, {"write": FULL}
        before = set(self.store.content)
        self.take(3)
        self.assertEqual(set(self.store.content), before)


@slow
class SteadyWarningTests(PruningCase):
    """The warning stays as long as one snapshot cannot be removed."""

    def check_steady(self, problem: str) -> None:
        """It is logged once, and in the status while the cluster is busy or idle."""
        self.saving.may_prune = True
        self.take(6)
        seen = set()
        for writes in [True, False, False] * 4:
            if writes:
                self.saving.put()
            self.saving.pass_seconds(INTERVAL)
            seen.add(str(self.service.report().prune_problem))
        self.assertEqual(seen, {problem})
        self.assertEqual(self.logged_problems(), [problem])
        self.store.locked = self.store.unreadable = frozenset()
        self.take(6)
        self.assertIsNone(self.service.report().prune_problem)

    def test_other_pages(self) -> None:
        """A page of the listing without a failure does not end it."""
        self.pile_up(8)
        self.store.size = 5
        self.store.unreadable = {self.saving.names()[0].manifest}
        self.check_steady("unreadable")

    def test_locked(self) -> None:
        """The store is not taken for one that keeps all when nothing else is due."""
        self.pile_up(4)
        self.store.locked = {self.saving.names()[0].manifest}
        self.check_steady("locked")
