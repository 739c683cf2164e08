"""A wrong time hides no right one, and makes nothing expire early or stay for ever."""

import json
from contextlib import nullcontext, redirect_stderr, redirect_stdout
from datetime import timedelta
from io import StringIO

from e2d.archive.refusals import NotRestorable
from e2d.archive.retention import RetentionPolicy
from e2d.archive.rows import Selection
from e2d.cli.keys.history_output import print_history, select_changes
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.writing.pruning import Pruner
from e2d.undo.history_reading import HistoryReader
from e2d.undo.key_history import KeyHistory
from e2d.undo.sources import Backups
from tests.options import slow, thorough
from tests.snapshots.writing.changes.cases import PointCase
from tests.snapshots.writing.changes.logged import result

HOUR = 3600.0
YEAR = 365 * 24 * HOUR


class StepCase(PointCase):
    """The writer's clock steps."""

    def leap(self, seconds) -> None:
        """The clock is wrong for one write."""
        self.saving.off = seconds
        self.log.write(1)
        self.saving.off = 0.0

    def moment(self):
        """A time between two writes, and the revision at that time."""
        self.log.write(3)
        self.saving.pass_seconds(2)
        found = self.saving.wall_clock(), self.revision
        self.saving.pass_seconds(2)
        self.log.write(3)
        return found

    def quiet(self, seconds):
        """A time amid so many seconds without writes, and the revision then."""
        self.saving.pass_seconds(seconds // 2)
        found = self.saving.wall_clock(), self.revision
        self.saving.pass_seconds(seconds // 2)
        return found

    def assert_found(self, *moments) -> None:
        """Each time gives its revision, without a doubt."""
        for time, revision in moments:
            point = self.chosen(time)
            self.assertEqual(point.revision, revision)
            self.assertFalse(point.may_be_early(time))

    def offered(self, time):
        """The revisions that the refusal of a time names."""
        refusal = self.assertRaises(NotRestorable, self.chosen, time)
        self.assertIn("clock", refusal.reason)
        return [choice.revision for choice in refusal.choices]


class SearchTests(StepCase):
    """The state at a time."""

    @slow
    def test_ahead(self) -> None:
        """One write is dated two hours later. Merging changes nothing."""
        before = self.moment()
        self.leap(2 * HOUR)
        after = self.moment()
        self.assert_found(before, after)
        self.log.write(130)
        self.assert_found(before, after)

    def test_behind(self) -> None:
        """A write and a snapshot are dated before the times that are asked for."""
        before = self.moment()
        self.saving.off = -2 * HOUR
        result(self.saving.save())
        self.leap(-2 * HOUR)
        self.assert_found(before, self.moment())

    def test_small(self) -> None:
        """One write is dated five minutes later, and another one a minute earlier."""
        before = self.moment()
        self.leap(300)
        between = self.moment()
        self.leap(-60)
        self.assert_found(before, between, self.moment())

    def test_snapshot_of_wrong_write(self) -> None:
        """A snapshot has the same revision as the wrong write, as after a pause."""
        time, revision = self.moment()
        self.leap(-300)
        result(self.saving.save())
        self.moment()
        self.assertIn(revision, self.offered(time))

    def test_last_write(self) -> None:
        """No write follows the wrong one, and a tick with a wrong time precedes it."""
        self.moment()
        self.saving.off = 2 * HOUR
        self.saving.pass_seconds(3)
        self.leap(2 * HOUR)
        time, revision = self.quiet(40)
        self.assertEqual(self.chosen(time).revision, revision)

    def test_restart(self) -> None:
        """The clock is corrected while e2d does not run."""
        self.moment()
        self.leap(2 * HOUR)
        self.log.kill(0)
        self.log.start(0)
        time, revision = self.quiet(40)
        self.assertEqual(self.chosen(time).revision, revision)

    @slow
    def test_quiet(self) -> None:
        """The wrong write is dated into the long pause before it."""
        self.moment()
        before = self.quiet(400)
        self.saving.off = -300.0
        self.saving.pass_seconds(3)
        self.leap(-300)
        self.assert_found(before, self.quiet(400), self.moment())

    def test_idle_correction(self) -> None:
        """A clock that is set back for good leaves the rest of a pause clear."""
        self.moment()
        before = self.quiet(100)
        self.saving.off = -20.0
        self.assert_found(before, self.quiet(100), self.moment())

    @slow
    def test_pause_is_no_leap(self) -> None:
        """The clock is set back for good, by the length of the last pause."""
        self.moment()
        time, revision = self.quiet(60)
        self.log.write(1)
        self.saving.off = -60.0
        self.log.write(70)
        self.assertIn(revision, self.offered(time))

    @slow
    def test_long_pause_is_no_leap(self) -> None:
        """The same after eleven minutes without writes."""
        self.moment()
        time, revision = self.quiet(660)
        self.log.write(1)
        self.saving.off = -660.0
        self.log.write(40)
        self.assertIn(revision, self.offered(time))

    def set_back(self) -> None:
        """The clock is set back for good, into a pause that writes have followed."""
        self.moment()
        self.quiet(100)
        self.log.write(5)
        self.saving.off = -90.0

    def test_pause_is_no_return(self) -> None:
        """After three writes, the cluster is idle while the clock catches up."""
        self.set_back()
        self.log.write(3)
        time, revision = self.quiet(60)
        self.quiet(100)
        self.assertIn(revision, self.offered(time))
        self.assert_found(self.moment())

    @slow
    def test_unread_is_no_return(self) -> None:
        """The clock catches up in objects of the log that the search skips."""
        self.set_back()
        self.saving.off = -40.0
        time, revision = self.moment()
        for _ in range(12):
            self.log.write(4)
            self.assertIn(revision, self.offered(time))

    @slow
    def test_only_snapshot(self) -> None:
        """The log has not seen the leap that a snapshot is dated by."""
        before = self.moment()
        self.saving.off = -2 * HOUR
        result(self.saving.save())
        self.saving.off = 0.0
        self.log.write(130)  # for a merge, so that the marks after it are read
        self.assert_found(before)

    def test_right_clock(self) -> None:
        """Without a step, an idle cluster gets no writes, even after a restart."""
        self.moment()
        revision = self.revision
        self.log.kill(0)
        self.quiet(40)
        self.log.start(0)
        self.assertEqual(self.quiet(40)[1], revision)

    def test_base_ahead(self) -> None:
        """The only snapshot that the log continues has a name from next year."""
        self.moment()
        self.saving.off = YEAR
        self.gap()
        self.saving.off = 0.0
        self.assert_found(self.moment())

    @slow
    def test_shown_twice(self) -> None:
        """The clock is set back for good, and nothing tells which time was right."""
        self.log.write(20)
        time, revision = self.moment()
        self.log.write(20)
        self.saving.off = -40.0
        self.log.write(50)
        self.assertIn(revision, self.offered(time))
        self.assert_found(self.moment())

    def test_within_leap(self) -> None:
        """The write with the wrong time may be before or after the time."""
        self.moment()
        time = self.saving.wall_clock() + timedelta(seconds=20)
        self.saving.off = 2 * HOUR
        self.log.write(1)
        revision = self.revision
        self.saving.pass_seconds(22)
        self.saving.off = 0.0
        self.moment()
        self.assertIn(revision, self.offered(time))

    def test_history(self) -> None:
        """``keys history --since`` shows a later write that is dated earlier."""
        since, revision = self.moment()
        self.leap(-2 * HOUR)
        self.log.write(3)
        backups = Backups(
            clock=self.saving.clock,
            fetcher=SnapshotFetcher(self.store, self.log.keys),
            progress=lambda *_bar: nullcontext(int),
            cluster=None,
        )
        key = Selection(b"k", is_prefix=False)
        history = KeyHistory(key, values=False, every_key=True)
        reader = HistoryReader(
            history=history,
            cluster=None,
            backups=backups,
            wall_clock=self.saving.wall_clock,
        )
        result(reader.read(since))
        with redirect_stdout(StringIO()) as out, redirect_stderr(StringIO()) as err:
            shown = [select_changes(reader, since, 30)]
            print_history(shown, diff=None, as_json=True, reports={})
        self.assertEqual(json.loads(out.getvalue())["count"], self.revision - revision)
        self.assertIn("backwards", err.getvalue())


class RetentionTests(StepCase):
    """An hour of the log is kept."""

    def setUp(self) -> None:
        """Start it."""
        self.begin(keep=HOUR)
        policy = RetentionPolicy(last=100, hourly=0, daily=0, weekly=0)
        self.patch(self.saving.service._pruning, "_pruner", Pruner(self.store, policy))

    def hours(self, count) -> None:
        """Each has a snapshot, and a minute of writes."""
        for _ in range(count):
            result(self.saving.save())
            self.saving.off += HOUR
            self.log.write(61)

    @thorough
    def test_not_for_ever(self) -> None:
        """A segment from next year expires with its neighbours."""
        self.log.write(3)
        self.leap(YEAR)
        wrong = self.revision
        self.hours(6)
        self.assertGreater(self.log.names()[0].first, wrong)

    @thorough
    def test_not_early(self) -> None:
        """Several wrong hours do not use up the time that is kept."""
        self.log.write(3)
        result(self.saving.save())
        for days in (1, 2, 3, 4):
            self.log.write(3)
            self.leap(days * 24 * HOUR)
        self.log.write(65)
        self.assertEqual(self.log.names()[0].first, 3)
