"""Tests of `e2d.cli.backups.options`."""

from datetime import UTC, datetime, timedelta

import click

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.history import Point
from e2d.archive.segments import Mark
from e2d.cli.backups.commands import snapshot
from e2d.cli.backups.options import local_time, parse_moment, point_lines

NOW = datetime(2026, 3, 3, 12, tzinfo=UTC)


class HelpTests(SynchronousTestCase):
    """The help of the commands with `version_argument`."""

    def test_file(self) -> None:
        """Each says that it takes a file."""
        for name in ("show", "verify", "fetch", "restore"):
            text = " ".join(click.Context(snapshot.commands[name]).get_help().split())
            self.assertRegex(text, r"\[VERSION\|FILE\].* FILE is a snapshot file")


class MomentTests(SynchronousTestCase):
    """`parse_moment`."""

    def test_forms(self) -> None:
        """RFC 3339, a local time, and an age."""
        local = datetime(2026, 3, 1, 14, 3, 20).astimezone()
        self.assertEqual(parse_moment("2026-03-01 14:03:20", NOW), local)
        self.assertEqual(
            parse_moment("2026-03-03T12:30:00+01:00", NOW), NOW - timedelta(minutes=30)
        )
        self.assertEqual(parse_moment(local_time(local), NOW), local)
        utc = parse_moment("2026-03-01 14:03:20 UTC", NOW)
        self.assertEqual(utc, datetime(2026, 3, 1, 14, 3, 20, tzinfo=UTC))
        self.assertEqual(parse_moment("1h 10m ago", NOW), NOW - timedelta(minutes=70))

    def test_refused(self) -> None:
        """A date alone could mean either end of the day."""
        for text in (
            "2026-03-01",
            "soon",
            "2026-03-01 10:00 MARS",
            "2026-13-01 10:00",
            "-5m ago",
            "2027-01-01 10:00",
        ):
            self.assertRaises(click.BadParameter, parse_moment, text, NOW)


class LinesTests(SynchronousTestCase):
    """`point_lines`."""

    def test_hole(self) -> None:
        """It names the next known point, and what is left out."""
        later = NOW + timedelta(minutes=5)
        point = Point(
            base=None,
            revision=7,
            newest=20,
            reached_at=NOW,
            following=Mark(later, later, 12),
        )
        text = " ".join(point_lines(point, NOW))
        self.assertRegex(text, "revision 7.*do not record.*revision 12.*13 later")

    def test_early(self) -> None:
        """The end of the store is in doubt if it is well before the time."""

        def warns(seconds, **known):
            point = Point(base=None, revision=7, newest=7, reached_at=NOW, **known)
            lines = point_lines(point, NOW + timedelta(seconds=seconds))
            return "generation has no later changes" in lines[-1]

        self.assertTrue(warns(6))
        self.assertFalse(warns(5))
        self.assertFalse(warns(6, was_idle=True))
