"""Tests of `e2d.archive.retention`."""

from __future__ import annotations

from datetime import date, datetime, timedelta

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.catalogue import Catalogue, StoredSnapshot, catalogue_of
from e2d.archive.retention import (
    RetentionPolicy,
    abandoned_uploads,
    expired_snapshots,
    keeping_rules,
)
from tests.archive.snapshot_names import FOLDER, START, taken
from tests.options import slow

NOTHING = RetentionPolicy(last=0, hourly=0, daily=0, weekly=0)


def every_ten_minutes(days: int) -> Catalogue:
    """The catalogue of a cluster that took snapshots for some days."""
    names = [taken(minute) for minute in range(0, days * 1440, 10)]
    return Catalogue(
        snapshots=tuple(StoredSnapshot(name=each, stored_bytes=1) for each in names),
        unfinished=(),
        unknown=(),
    )


class RetentionTests(SynchronousTestCase):
    """`expired_snapshots`, `abandoned_uploads`."""

    def kept(self, catalogue: Catalogue, keeping: RetentionPolicy) -> list[datetime]:
        """When the snapshots were taken that stay."""
        gone = set(expired_snapshots(catalogue, FOLDER, keeping))
        return [each.name.taken_at for each in catalogue.snapshots if each not in gone]

    def test_newest(self) -> None:
        """The newest backup stays, whatever is configured."""
        catalogue = every_ten_minutes(2)
        newest = catalogue.snapshots[-1].name.taken_at
        self.assertEqual(self.kept(catalogue, NOTHING), [newest])

    @slow
    def test_periods(self) -> None:
        """The newest backups of the last hours, days and weeks stay."""
        catalogue = every_ten_minutes(30)
        end = catalogue.snapshots[-1].name.taken_at
        hours = [end - timedelta(hours=each) for each in (2, 1, 0)]
        self.assertEqual(self.kept(catalogue, evolve(NOTHING, hourly=3)), hours)
        days = [end - timedelta(days=each) for each in (1, 0)]
        self.assertEqual(self.kept(catalogue, evolve(NOTHING, daily=2)), days)
        weekly = self.kept(catalogue, evolve(NOTHING, weekly=9))
        self.assertEqual([each.isoweekday() for each in weekly], [7, 7, 7, 7, 5])

    @slow
    def test_together(self) -> None:
        """A backup stays if any of the rules keeps it."""
        keeping = RetentionPolicy(last=10, hourly=24, daily=7, weekly=4)
        self.assertEqual(
            len(self.kept(every_ten_minutes(60), keeping)), 10 + 22 + 6 + 3
        )

    def test_marked_apart(self) -> None:
        """Marked snapshots and e2d's own do not push each other out."""
        snapshots = tuple(
            StoredSnapshot(name=taken(minute), stored_bytes=1, is_marked=kind == "m")
            for minute, kind in enumerate("mm-m-----")
        )
        catalogue = Catalogue(snapshots=snapshots, unfinished=(), unknown=())
        kept = self.kept(catalogue, evolve(NOTHING, last=2))
        self.assertEqual(kept, [taken(minute).taken_at for minute in (1, 3, 7, 8)])

    def test_months_and_years(self) -> None:
        """Pruning after each snapshot leaves the last of each month and year."""
        policy = evolve(NOTHING, last=2, monthly=3, yearly=3)
        first = START.replace(year=2021, month=1, day=5)
        left: set[StoredSnapshot] = set()
        for number in range(160):
            name = evolve(taken(number), taken_at=first + timedelta(days=10 * number))
            left.add(StoredSnapshot(name=name, stored_bytes=1))
            catalogue = Catalogue(snapshots=tuple(left), unfinished=(), unknown=())
            left -= set(expired_snapshots(catalogue, FOLDER, policy))
        rules = keeping_rules(catalogue, FOLDER, policy)
        self.assertEqual(
            {str(name.taken_at.date()): kept for name, kept in rules.items() if kept},
            {
                "2025-05-14": ["last", "monthly", "yearly"],
                "2025-05-04": ["last"],
                "2025-04-24": ["monthly"],
                "2025-03-25": ["monthly"],
                "2024-12-25": ["yearly"],
                "2023-12-31": ["yearly"],
            },
        )

    def left_after(self, dates: list[date], policy: RetentionPolicy) -> set[date]:
        """The dates that are left if snapshots are pruned after each new one."""
        left: set[StoredSnapshot] = set()
        for number, day in enumerate(dates):
            name = evolve(taken(number), taken_at=datetime.combine(day, START.timetz()))
            left.add(StoredSnapshot(name=name, stored_bytes=1))
            catalogue = Catalogue(snapshots=tuple(left), unfinished=(), unknown=())
            left -= set(expired_snapshots(catalogue, FOLDER, policy))
        return {stored.name.taken_at.date() for stored in left}

    def test_long_rules_and_wrong_clock(self) -> None:
        """A date that is wrong for a while costs no month and no year."""
        policy = evolve(NOTHING, last=2, monthly=3, yearly=3)
        before = [date(2024, 12, 1) + timedelta(days=20 * each) for each in range(27)]
        after = [before[-1] + timedelta(days=each) for each in (1, 2, 3)]
        expected = self.left_after(before + after, policy)
        for wrong in ("1970-01-01", "2025-06-01", "2027-05-05", "2099-01-01"):
            for times in (1, 5):
                dates = before + [date.fromisoformat(wrong)] * times + after
                left = self.left_after(dates, policy)
                self.assertEqual(expected - left, set(), wrong)
                self.assertLessEqual(len(left - expected), 1, wrong)

    def test_after_a_pause(self) -> None:
        """A cluster that was off for a year loses no backups by that."""
        catalogue = every_ten_minutes(3)
        late = StoredSnapshot(name=taken(600_000), stored_bytes=1)
        later = evolve(catalogue, snapshots=(*catalogue.snapshots, late))
        self.assertEqual(len(self.kept(later, evolve(NOTHING, daily=7))), 4)

    def kept_days(self, days: list[int], daily: int) -> list[int]:
        """The days that stay of snapshots with these dates, the oldest first."""
        names = (
            evolve(taken(number), taken_at=START + timedelta(days=day, minutes=number))
            for number, day in enumerate(days)
        )
        snapshots = tuple(StoredSnapshot(name=name, stored_bytes=1) for name in names)
        catalogue = Catalogue(snapshots=snapshots, unfinished=(), unknown=())
        kept = self.kept(catalogue, evolve(NOTHING, daily=daily))
        return [(time - START).days for time in kept]

    def test_wrong_dates(self) -> None:
        """Snapshots with wrong dates do not take the places of real days."""
        self.assertEqual(self.kept_days([1, 2, 3, 400, -400, 3], 3), [1, 2, 3])

    def test_wrong_neighbours(self) -> None:
        """A clock that shows one wrong date again and again outvotes no real day."""
        self.assertEqual(self.kept_days([-900, 1, -900, -900, -900], 3), [1, -900])

    def test_set_back(self) -> None:
        """The days before a lasting correction stay."""
        self.assertEqual(self.kept_days([400, 401, 2, 3, 4], 5), [400, 401, 2, 3, 4])

    def test_others(self) -> None:
        """Backups of other clusters and generations are never removed."""
        other = evolve(FOLDER, generation=2)
        names = [taken(each, folder) for each in range(9) for folder in (FOLDER, other)]
        snapshots = tuple(StoredSnapshot(name=each, stored_bytes=1) for each in names)
        both = Catalogue(snapshots=snapshots, unfinished=(), unknown=())
        gone = expired_snapshots(both, FOLDER, NOTHING)
        self.assertEqual({each.name.folder for each in gone}, {FOLDER})
        self.assertEqual(len(gone), 8)

    def test_given_up(self) -> None:
        """Only uploads that began long before the newest backup count as abandoned."""
        objects = [(taken(1).snapshot, 5), (taken(2000).snapshot, 5)]
        whole = [(taken(2500).snapshot, 5), (taken(2500).manifest, 5)]
        self.assertEqual(abandoned_uploads(catalogue_of(objects), FOLDER), ())
        found = abandoned_uploads(catalogue_of([*objects, *whole]), FOLDER)
        self.assertEqual(found, (taken(1),))

    def test_running_upload(self) -> None:
        """An earlier snapshot that is dated next year does not make it look old."""
        wrong = evolve(taken(1), taken_at=START + timedelta(days=365))
        objects = [(wrong.snapshot, 5), (wrong.manifest, 5), (taken(2).snapshot, 5)]
        self.assertEqual(abandoned_uploads(catalogue_of(objects), FOLDER), ())
