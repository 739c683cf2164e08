"""Tests of `e2d.tap.kept_copy`."""

import shutil
from datetime import UTC, datetime, timedelta
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.tap.kept_copy import note_settings
from tests.packaging.tree import ROOT

NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)


class NoteSettingsTests(SynchronousTestCase):
    """`note_settings`."""

    def setUp(self) -> None:
        """A node has run with two values."""
        self.directory = Path(self.mktemp())
        self.first = self.reminded(0, a="1", b="1")

    def reminded(self, hours: int, **values: str) -> tuple[str, ...]:
        """The keys in the reminder of an e2d that starts so many hours after noon."""
        now_at = NOON + timedelta(hours=hours)
        return note_settings(str(self.directory), values, now_at).recent_keys(now_at)

    def test_no_change(self) -> None:
        """Neither a first start nor a key of a newer e2d is one."""
        self.assertEqual((self.first, self.reminded(1, a="1", b="1", c="1")), ((), ()))

    def test_for_a_day(self) -> None:
        """The reminder outlasts restarts, and then ends for good."""
        found = [self.reminded(hours, a="2", b="1") for hours in (1, 24, 25, 99)]
        self.assertEqual(found, [("a",), ("a",), (), ()])

    def test_several_changes(self) -> None:
        """Those of one day add up, and earlier ones are not named again."""
        self.reminded(1, a="2", b="1")
        self.assertEqual(self.reminded(2, a="2", b="2"), ("a", "b"))
        self.assertEqual(self.reminded(99, a="3", b="2"), ("a",))

    def test_damaged(self) -> None:
        """The record is written again."""
        (self.directory / "settings.json").write_text('{"changed": 5}')
        self.reminded(1, a="1")
        self.assertEqual(self.reminded(2, a="2"), ("a",))

    def test_released(self) -> None:
        """The stored form stays readable."""
        stored = ROOT / "tests/fixtures/released/settings-1.json"
        shutil.copy(stored, self.directory / "settings.json")
        found = self.reminded(1, **{"evictAfter": "1m", "recovery.mode": "manual"})
        self.assertEqual(found, ("evictAfter", "recovery.mode"))
