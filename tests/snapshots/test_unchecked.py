"""A check of the backups that cannot be made is reported."""

from attrs import evolve

from twisted.logger import Logger, formatEvent

from e2d.archive.change_log import LogName
from e2d.archive.manifest import (
    decode_heartbeat,
    decode_manifest,
    encode_heartbeat,
    encode_manifest,
    heartbeat_path,
)
from e2d.cli.backups.options import point_lines
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.writing import generations
from tests.snapshots.saved import at_once
from tests.snapshots.writing.changes.cases import AWAY, PointCase
from tests.snapshots.writing.changes.logged import result


class AuthenticationTests(PointCase):
    """A revision between two snapshots is restored, without authentication."""

    def setUp(self) -> None:
        """Take the later snapshot."""
        super().setUp()
        self.log.write(3)
        self.wanted = self.revision
        self.log.write(3)
        result(self.saving.save())
        self.later = self.saving.names()[-1]

    def preview(self):
        """The text before the question."""
        return " ".join(point_lines(self.chosen(self.wanted), self.wanted))

    def assert_damage_is_reported(self, path) -> None:
        """The preview warns once this object is damaged."""
        self.assertNotIn("authentication", self.preview())
        self.store.content[path] = b"damaged"
        self.assertRegex(self.preview(), f"authentication.*{self.later.version}")

    def test_damaged_manifest(self) -> None:
        """The warning ends with a further snapshot, which knows the same."""
        self.assert_damage_is_reported(self.later.manifest)
        self.log.write(3)
        result(self.saving.save())
        self.assertNotIn("authentication", self.preview())

    def test_damaged_old_snapshot(self) -> None:
        """The manifests of e2d 1.1.0 do not tell, so the snapshot is needed."""
        path = self.later.manifest
        old = evolve(decode_manifest(self.store.content[path], ()), ended_at=None)
        self.store.content[path] = encode_manifest(old, None)
        self.assert_damage_is_reported(self.later.snapshot)

    def test_damaged_heartbeat(self) -> None:
        """It causes a warning, and so does a missing one."""
        fetcher = SnapshotFetcher(self.store, self.log.keys)
        path = heartbeat_path(self.later.folder)
        self.store.content.pop(path, None)
        self.assertIn("head.json", str(result(fetcher.choose_point(None))[0].warning))
        self.store.content[path] = b"damaged"
        backup, _ = result(fetcher.choose_point(None))
        self.assertIn("authentication", str(backup.warning))


class CloneTests(PointCase):
    """A node compares the change log with its etcd."""

    def setUp(self) -> None:
        """The log has some changes."""
        super().setUp()
        self.log.write(8)
        self.folder = self.saving.names()[0].folder
        self.logged = []
        self.check = generations.GenerationCheck(
            client=self.saving.etcd,
            changes=self.log.history,
            store=self.store,
            keys=lambda: at_once(lambda: self.log.keys),
            log=Logger(observer=lambda event: self.logged.append(formatEvent(event))),
        )

    def assert_goes_on(self, *, doubts) -> None:
        """The node keeps the folder, and logs so many lines."""
        result(self.check.check(self.folder))
        self.assertTrue(result(self.check.confirm(self.folder)))
        self.assertEqual(str(self.logged).count("Cannot check"), doubts)

    def test_healthy(self) -> None:
        """Nothing is logged."""
        self.assert_goes_on(doubts=0)

    def test_write_only(self) -> None:
        """The store refuses reads."""
        self.store.refused["read"] = AWAY
        self.assert_goes_on(doubts=1)

    def test_damaged(self) -> None:
        """The segments are damaged."""
        for name in filter(LogName.parse, self.store.content):
            self.store.content[name] = b"damaged"
        self.assert_goes_on(doubts=1)

    def test_backlog(self) -> None:
        """Etcd is too far ahead for a watch."""
        self.patch(generations, "MAX_BACKLOG", 1)
        self.assert_goes_on(doubts=1)

    def test_compacted(self) -> None:
        """Etcd no longer has the revisions."""
        self.saving.put()
        self.saving.forget_history()
        self.assert_goes_on(doubts=1)

    def test_not_marked(self) -> None:
        """A clone is found, but the store does not take the mark for restores."""
        self.saving.heartbeats.startService()
        self.saving.pass_seconds(2)
        self.assert_goes_on(doubts=0)
        path = heartbeat_path(self.folder)
        beat = decode_heartbeat(self.store.content[path], self.folder, ())
        self.store.content[path] = encode_heartbeat(evolve(beat, revision=9999), None)
        self.store.refused["write"] = AWAY
        self.assertFalse(result(self.check.confirm(self.folder)))
        self.assertIn("will not warn", str(self.logged))
