"""Stores that a command or another tool has filled."""

from contextlib import nullcontext
from datetime import timedelta

from attrs import evolve

from twisted.internet.defer import succeed
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.change_log import LogName
from e2d.archive.manifest import (
    KeyHash,
    decode_heartbeat,
    decode_manifest,
    encode_heartbeat,
    encode_manifest,
    heartbeat_path,
)
from e2d.archive.refusals import NotRestorable
from e2d.archive.rows import Selection
from e2d.model import RestoreClaim, SnapshotSource
from e2d.snapshots.reading.before_start import StoreSurvey
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.writing.claiming import StoreClaims, mark_as_used
from e2d.undo.history_reading import HistoryReader
from e2d.undo.key_history import KeyHistory
from e2d.undo.sources import Backups
from tests.options import slow
from tests.snapshots.reading.samples import CLAIM
from tests.snapshots.saved import Saving
from tests.snapshots.writing.changes.cases import PointCase
from tests.snapshots.writing.changes.logged import Logging, result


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

    def assert_restores(self, name):
        """Empty nodes choose this snapshot."""
        found, _ = result(StoreSurvey(self.saving.store, SnapshotKeys()).run())
        self.assertIsNone(found.doubt)
        self.assertEqual(found.newest.source.name, str(name))
        return found.newest

    def test_restored(self) -> None:
        """The last save comes back by itself, and replaces no heartbeat."""
        path = heartbeat_path(self.save().folder)
        first = self.content[path]
        self.assert_restores(self.save())
        self.assertEqual(self.content[path], first)

    def save_as(self, release="1.1.0", **fields):
        """Save without a heartbeat, and with this release in the manifest."""
        self.saving.pass_seconds(2)
        name = self.save()
        del self.content[heartbeat_path(name.folder)]
        manifest = decode_manifest(self.content[name.manifest], ())
        changed = evolve(manifest, e2d_version=release, **fields)
        self.content[name.manifest] = encode_manifest(changed, None)
        return name

    def assert_halts(self) -> None:
        """Empty nodes take the store for half a copy, and offer what it has."""
        found, _ = result(StoreSurvey(self.saving.store, SnapshotKeys()).run())
        self.assertIn("lacks the heartbeat", found.doubt or "")
        self.assertTrue(found.choices)

    def test_older_release(self) -> None:
        """Its command wrote no heartbeat. The restore says what it cannot check."""
        self.save_as("0.2.0")
        name = self.save_as("1.1.0")
        self.content[f"{name.folder}/.DS_Store"] = b"x"
        self.assertIn("may be missing", self.assert_restores(name).warning)

    def test_older_release_restored_again(self) -> None:
        """The records of a restore that died before its first snapshot do not count."""
        name = self.save_as()
        proposal = evolve(
            CLAIM.proposal,
            lineage=name.folder.lineage,
            generation=2,
            source=SnapshotSource(str(name)),
        )
        claims = StoreClaims(self.saving.store, lambda: succeed(SnapshotKeys()))
        result(claims.claim(RestoreClaim.of(proposal)))
        result(mark_as_used(self.saving.store, SnapshotKeys()))
        self.assert_restores(name)

    def test_later_release(self) -> None:
        """Since 1.2, each writer leaves a heartbeat."""
        self.save_as("1.2.0")
        self.assert_halts()
        self.save_as("1.1.0")
        self.assert_halts()

    def test_taken_for_a_drill(self) -> None:
        """Only a daemon hashes the keys."""
        self.save_as(key_hash=KeyHash(value=1, revision=1, compact_revision=0))
        self.save_as()
        self.assert_halts()

    def test_claimed(self) -> None:
        """Only a daemon writes claims."""
        self.save_as()
        result(mark_as_used(self.saving.store, SnapshotKeys()))
        self.assert_halts()

    def test_half_a_snapshot(self) -> None:
        """A snapshot without its manifest shows an unfinished copy."""
        self.save_as()
        del self.content[self.save_as().manifest]
        self.assert_halts()

    def test_logged(self) -> None:
        """Only a daemon writes a change log."""
        logging = Logging(self.mktemp())
        logging.write(2)
        self.content |= {
            name: content
            for name, content in logging.store.content.items()
            if name.count("/") > 1 and not name.endswith("head.json")
        }
        self.assert_halts()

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

    @slow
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
