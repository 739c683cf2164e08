"""Stores that a command or another tool has filled."""

from contextlib import nullcontext
from datetime import timedelta

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.change_log import LogName
from e2d.archive.manifest import decode_heartbeat, encode_heartbeat, heartbeat_path
from e2d.archive.refusals import NotRestorable
from e2d.archive.rows import Selection
from e2d.snapshots.reading.before_start import StoreSurvey
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.undo.history_reading import HistoryReader
from e2d.undo.key_history import KeyHistory
from e2d.undo.sources import Backups
from tests.snapshots.saved import Saving
from tests.snapshots.writing.changes.logged import Logging, result
from tests.snapshots.writing.changes.test_point_in_time import PointCase


class SavedByHandTests(SynchronousTestCase):
    """Only ``e2d snapshot save`` writes to the store."""

    def setUp(self) -> None:
        """Found a cluster."""
        self.saving = Saving()
        self.saving.founded()
        self.content = self.saving.store.content

    def save(self):
        """Do what the command does."""
        taker = self.saving.taker
        state = result(taker.read_state())
        taken = result(taker.take(state))
        result(taker.ensure_heartbeat(state))
        return taken.name

    def assert_restores(self, name) -> None:
        """Empty nodes choose this snapshot."""
        found, _ = result(StoreSurvey(self.saving.store, SnapshotKeys()).run())
        self.assertIsNone(found.doubt)
        self.assertEqual(found.newest.source.name, str(name))

    def test_restored(self) -> None:
        """The last save comes back by itself, and replaces no heartbeat."""
        path = heartbeat_path(self.save().folder)
        first = self.content[path]
        self.assert_restores(self.save())
        self.assertEqual(self.content[path], first)

    def test_older_release(self) -> None:
        """Without a heartbeat, the store equals half a copy of a daemon's."""
        daemon = Saving()
        daemon.founded()
        daemon.service.startService()
        daemon.pass_seconds(2)
        self.saving.off = (
            daemon.names()[0].taken_at - self.saving.wall_clock()
        ).seconds
        name = self.save()
        del self.content[heartbeat_path(name.folder)]
        self.assertLessEqual(self.content.items(), daemon.store.content.items())
        found, _ = result(StoreSurvey(self.saving.store, SnapshotKeys()).run())
        self.assertIn("only saved by hand with e2d 1.1 or older", found.doubt)
        self.assertEqual(found.choices[0].arguments[0], name.version)

    def test_foreign_file(self) -> None:
        """A later folder without any backup needs no heartbeat."""
        name = self.save()
        later = str(name.folder).replace("/000001-", "/000002-")
        self.content[f"{later}/.DS_Store"] = b"x"
        self.assert_restores(name)


class HalfCopiedTests(SynchronousTestCase):
    """The copy of a store with a change log was interrupted."""

    def setUp(self) -> None:
        """Log some changes."""
        self.logging = Logging(self.mktemp())
        self.logging.write(5)
        self.content = self.logging.store.content

    def test_no_snapshot(self) -> None:
        """The refusal names the evidence."""
        (name,) = self.logging.saving.names()
        del self.content[name.snapshot]
        error = self.assertRaises(NotRestorable, self.logging.restorable)
        self.assertIn(name.version, str(error))

    def test_end_of_a_backlog_is_missing(self) -> None:
        """The offer has the whole segments, although their marks are older."""
        self.logging.write(1, each=180)
        self.logging.write(15)
        names = self.logging.names()
        last = next(name for name in names if name.last - name.first > 40)
        del self.content[str(names[names.index(last) + 1])]
        self.assertIn(str(last.last), self.logging.survey().choices[0].arguments)

    def test_truncated_merge(self) -> None:
        """Its parts are used instead."""
        parts = self.logging.names()
        merged = b"".join(self.content[str(part)] for part in parts)
        self.content[str(LogName.joined(parts))] = merged[: len(merged) // 2]
        self.assertEqual(self.logging.restorable(), parts[-1].last)


class TruncatedTests(SynchronousTestCase):
    """A time is asked for, which follows the second snapshot."""

    def setUp(self) -> None:
        """Log changes before and after it."""
        self.logging = log = Logging(self.mktemp())
        log.write(3)
        result(log.saving.save())
        log.write(5)
        self.moment = log.saving.wall_clock() + timedelta(seconds=0.5)
        log.write(5)
        self.revision = log.restorable(self.moment)
        self.content = log.store.content
        self.first, self.second = log.saving.names()

    def backups(self):
        """The store as ``e2d keys`` reads it."""
        return Backups(
            clock=self.logging.saving.clock,
            fetcher=SnapshotFetcher(self.logging.store, SnapshotKeys()),
            progress=lambda *_bar: nullcontext(int),
            cluster=None,
        )

    def offer(self):
        """The only choice in the refusal of that time."""
        error = self.assertRaises(NotRestorable, self.logging.restorable, self.moment)
        (choice,) = error.choices
        return choice

    def test_snapshot(self) -> None:
        """Keys come from the one before. A restore only offers it, for its users."""
        for path in (self.second.snapshot, self.second.manifest):
            self.content[path] = self.content[path][:50]
            offer = self.offer()
            self.assertEqual(offer.version, self.first.version)
            self.assertEqual(offer.revision, self.revision)
            for wanted in (self.moment, self.revision):
                point = result(self.backups().ask(lambda h, at=wanted: h.at(at)))
                self.assertEqual(
                    (point.base, point.revision), (self.first, self.revision)
                )

    def test_snapshot_after_gap(self) -> None:
        """The offer names no version, which ``e2d keys`` would not take."""
        self.content[self.second.snapshot] = b""
        del self.content[str(self.logging.names()[1])]
        offer = self.offer()
        self.assertIsNone(offer.version)
        self.assertEqual(self.logging.restorable(offer.revision), offer.revision)

    def test_log(self) -> None:
        """Wherever it is cut, the offer works, and is not after that time."""
        parts = self.logging.names()
        merged = b"".join(self.content.pop(str(part)) for part in parts)
        for size in range(0, len(merged), len(merged) // 20):
            self.content[str(LogName.joined(parts))] = merged[:size]
            revision = self.offer().revision
            self.assertLessEqual(revision, self.revision)
            self.assertEqual(self.logging.restorable(revision), revision)
        self.assertEqual(revision, self.revision)

    def truncate_merge(self):
        """Add the beginning of a merged object, and return its last revision."""
        parts = self.logging.names()
        self.content[str(LogName.joined(parts))] = self.content[str(parts[0])]
        return parts[-1].last

    def test_merge(self) -> None:
        """Its parts have the times."""
        self.truncate_merge()
        self.assertEqual(self.logging.restorable(self.moment), self.revision)

    def test_history(self) -> None:
        """The history of keys is read from the parts, too."""
        last = self.truncate_merge()
        reader = HistoryReader(
            history=KeyHistory(Selection(b"", is_prefix=True), values=False),
            cluster=None,
            backups=self.backups(),
            wall_clock=self.logging.saving.wall_clock,
        )
        result(reader.read(self.revision))
        self.assertEqual(reader.span.last, last)
        self.assertFalse(reader.history.missing(reader.span))


class RepairedTests(PointCase):
    """A generation begins without a claim, while the store lacks part of the first."""

    def setUp(self) -> None:
        """The first generation has a heartbeat."""
        super().setUp()
        self.saving.heartbeats.startService()
        self.log.write(3)
        self.saving.pass_seconds(3)
        self.folder = self.saving.names()[0].folder

    def assert_follows_without(self, prefix) -> None:
        """The objects return. Only a later heartbeat shows a second cluster."""
        content = self.store.content
        lost = {
            path: content.pop(path) for path in [*content] if path.startswith(prefix)
        }
        self.next_generation()
        self.log.write(12)
        content |= lost
        self.assertEqual(self.log.survey().rivals, ())
        path = heartbeat_path(self.folder)
        beat = decode_heartbeat(content[path], self.folder, ())
        alive = evolve(beat, written_at=self.saving.wall_clock())
        content[path] = encode_heartbeat(alive, None)
        self.assertIn(1, self.log.survey().rivals)

    def test_heartbeat(self) -> None:
        """The successor has noted no heartbeat."""
        self.assert_follows_without(heartbeat_path(self.folder))

    def test_generation(self) -> None:
        """The third generation has noted only the second."""
        self.next_generation()
        self.log.write(12)
        self.assert_follows_without(f"{self.folder}/")
