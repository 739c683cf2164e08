"""Tests of `Pruner`: retention is right in any store, whatever else fails."""

from __future__ import annotations

from datetime import timedelta

from attrs import evolve
from hypothesis import given, settings
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.catalogue import catalogue_of
from e2d.archive.manifest import heartbeat_path
from e2d.archive.retention import RetentionPolicy, expired_snapshots
from e2d.interfaces import RemovalDenied
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.marks import FOREVER, Mark, MarkCheck
from e2d.snapshots.writing.pruning import Pruner
from tests.archive.snapshot_names import FOLDER
from tests.options import examples, slow
from tests.simulation.changed import load_changed
from tests.snapshots.crowded import CrowdedStore, old_backup
from tests.snapshots.saved import at_once
from tests.snapshots.stores.listings import ShortPages
from tests.snapshots.writing.troubled import Troubled, objects_of

TWO = RetentionPolicy(last=2, hourly=0, daily=0, weekly=0)
SIGNING = SnapshotKeys(signing_keys=(b"ours",), trusted_keys=(b"ours",))


def kept_of(objects, policy):
    """What the policy keeps, given a whole listing."""
    whole = catalogue_of((each, 0) for each in objects)
    gone = set(expired_snapshots(whole, FOLDER, policy))
    return set(objects_of(each.name for each in whole.snapshots if each not in gone))


class TroubleTests(SynchronousTestCase):
    """There is a backup of each of twenty days, and two are to be kept."""

    def setUp(self):
        """Store them."""
        self.names = [old_backup(FOLDER, 1440 * each, 50_000) for each in range(20)]
        self.store = Troubled(content=objects_of(self.names))
        self.pruner = Pruner(self.store, TWO)

    def prune(self):
        """Make one attempt."""
        return self.successResultOf(self.pruner.prune(self.names[-1]))

    def check_left(self, *others):
        """These are left, and the two newest."""
        left = objects_of([*others, *self.names[-2:]])
        self.assertEqual(set(self.store.content), set(left))

    def test_locked(self):
        """One that cannot be removed is reported, and the others are removed."""
        self.store.locked = {self.names[9].manifest}
        pruning = self.prune()
        self.assertEqual(
            (str(pruning.problem), pruning.is_forbidden), ("locked", False)
        )
        self.check_left(self.names[9])

    def test_many_locked(self):
        """Later attempts go on behind the failures."""
        self.store.locked = set(objects_of(self.names[10:]))
        for _ in range(3):
            self.prune()
        self.check_left(*self.names[10:])

    def test_unreadable_manifest(self):
        """Its backup stays, since it may be the last that passed a drill."""
        self.store.unreadable = {self.names[9].manifest}
        self.assertEqual(str(self.prune().problem), "unreadable")
        self.check_left(self.names[9])

    def test_unreadable_heartbeat(self):
        """It is reported, and holds nothing up."""
        self.store.unreadable = {heartbeat_path(FOLDER)}
        self.assertEqual(str(self.prune().problem), "unreadable")
        self.check_left()

    def test_halves(self):
        """A snapshot without a manifest is removed, and so is a manifest alone."""
        del self.store.content[self.names[3].manifest]
        del self.store.content[self.names[5].snapshot]
        self.assertIsNone(self.prune().problem)
        self.check_left()

    def test_snapshot_not_listed(self):
        """A listing that lacks a snapshot does not make its manifest an orphan."""
        self.store.unlisted = {self.names[3].snapshot}
        self.prune()
        self.check_left(self.names[3])

    def test_manifest_not_listed(self):
        """A listing that lacks a manifest does not make its snapshot an orphan."""
        self.store.unlisted = {self.names[3].manifest}
        self.prune()
        self.check_left(self.names[3])

    def test_by_hand(self):
        """What would be removed is found in all pages, and nothing is removed yet."""
        self.store.size = 6
        found = self.successResultOf(self.pruner.expired(self.names[-1], 100))
        self.assertEqual(sorted(found.removed), self.names[:-2])
        self.check_left(*self.names)
        some = self.successResultOf(self.pruner.expired(self.names[-1], 5))
        self.assertFalse(some.is_finished)


class PageTests(SynchronousTestCase):
    """A page at a time has the result of a whole listing."""

    @settings(max_examples=examples(60), deadline=None, database=None, derandomize=True)
    @given(
        st.lists(st.integers(0, 30_000), min_size=1, max_size=40, unique=True),
        st.builds(
            RetentionPolicy,
            **dict.fromkeys(("last", "hourly", "daily", "weekly"), st.integers(0, 4)),
        ),
        st.integers(4, 9),
        st.booleans(),
    )
    def test_same(self, minutes, policy, size, clock_is_right):
        """With a clock that jumps, more may stay, but never less."""
        times = sorted(minutes) if clock_is_right else minutes
        names = [
            evolve(old_backup(FOLDER, minute, 30_000), revision=revision)
            for revision, minute in enumerate(times, 1)
        ]
        store = ShortPages(content=objects_of(names))
        store.size = size
        kept, pruner = kept_of(store.content, policy), Pruner(store, policy)
        while not self.successResultOf(pruner.prune(names[-1])).is_finished:
            pass
        self.assertLessEqual(kept, set(store.content))
        if clock_is_right:
            self.assertEqual(kept, set(store.content))

    @slow
    def test_catches_up(self):
        """Once removals are allowed again, each attempt removes a page."""
        policy = RetentionPolicy(last=10, hourly=24, daily=7, weekly=4)
        store = CrowdedStore(crowds={FOLDER: 2500})
        kept, pruner = kept_of(store.names_after(""), policy), Pruner(store, policy)
        store.refused = {"remove": RemovalDenied("403")}
        for attempt in range(9):
            self.successResultOf(pruner.prune(old_backup(FOLDER, 2499, 2500)))
            if attempt == 1:
                store.refused = {}
        self.assertEqual(set(store.names_after("")), kept)


class MarkTests(SynchronousTestCase):
    """Of twenty daily backups two are to be kept, and the fourth has a mark."""

    def setUp(self):
        """Store them."""
        self.names = [old_backup(FOLDER, 1440 * each, 50_000) for each in range(20)]
        self.store = Troubled(content=objects_of(self.names))
        self.pruner = Pruner(self.store, TWO, marks=MarkCheck(lambda: SIGNING, at_once))
        self.own = self.names[3]
        self.store.unlisted = {self.own.mark}  # no listing has to show it

    def mark(self, until, keys=None):
        """Write the mark."""
        mark = Mark(snapshot=self.own, until=until)
        self.store.content[self.own.mark] = mark.encode(keys or SIGNING)

    def left(self):
        """How many of the backup's three objects a pruning leaves."""
        self.successResultOf(self.pruner.prune(self.names[-1]))
        self.assertNotIn(self.names[2].snapshot, self.store.content)
        return sum(name.startswith(str(self.own)) for name in self.store.content)

    def test_kept(self):
        """It stays."""
        self.mark(FOREVER)
        self.assertEqual(self.left(), 3)

    def test_ended(self):
        """It goes with its mark."""
        self.mark(self.names[9].taken_at)
        self.assertEqual(self.left(), 0)

    def test_clock_jumps(self):
        """Days of snapshots that are dated after the keep's end do not end it."""
        self.mark(self.own.taken_at + timedelta(days=2557))
        ahead = [
            evolve(
                name,
                revision=name.revision + 10**6,
                taken_at=name.taken_at.replace(year=2099),
            )
            for name in self.names[:5]
        ]
        self.store.content |= objects_of(ahead)
        self.names += ahead
        self.assertEqual(self.left(), 3)

    def test_mark_alone(self):
        """One that e2d 1.6 has left behind is removed, unless it keeps."""
        del self.store.content[self.own.snapshot], self.store.content[self.own.manifest]
        self.store.unlisted = set()
        self.mark(FOREVER)
        self.assertEqual(self.left(), 1)
        self.mark(None)
        self.assertEqual(self.left(), 0)

    def test_not_signed(self):
        """Only a node's key can release it."""
        self.mark(None, SnapshotKeys())
        self.assertEqual(self.left(), 3)

    def test_unreadable(self):
        """It stays if the mark is damaged, or the store withholds it."""
        self.store.content[self.own.mark] = b"{"
        self.assertEqual(self.left(), 3)
        self.mark(None)
        self.store.unreadable = {self.own.mark}
        self.assertEqual(self.left(), 3)

    def test_kept_after_preview(self):
        """A command reads the mark again after it has asked."""
        due = self.successResultOf(self.pruner.expired(self.names[-1], 100)).removed
        self.mark(FOREVER)
        pruning = self.successResultOf(self.pruner.remove(due, self.names))
        self.assertEqual(set(due) - set(pruning.removed), {self.own})
        self.assertEqual(self.left(), 3)

    def test_saved(self):
        """e2d's own snapshots do not push out one that is only marked."""
        self.store.unlisted = set()
        self.mark(None)
        self.assertEqual(self.left(), 3)

    @slow
    def test_mutants(self):
        """The tests above notice a pruner that overlooks what a mark says."""
        pruning, rules = "snapshots.writing.pruning", "archive.retention"
        keeps = "await self.marks.keeps(mark, listed)"
        for test, *edit in (
            (self.test_kept, pruning, keeps, "False"),
            (self.test_kept_after_preview, pruning, keeps, f"is_dry and {keeps}"),
            (self.test_not_signed, pruning, keeps, "mark and mark.is_in_force(listed)"),
            (self.test_saved, rules, "marked[:last] + unmarked", "newest_first"),
        ):
            code = load_changed(self.id(), [pruning, rules], [tuple(edit)], [pruning])
            self.setUp()
            self.pruner = code[pruning].Pruner(self.store, TWO, marks=self.pruner.marks)
            self.assertRaises(self.failureException, test)
