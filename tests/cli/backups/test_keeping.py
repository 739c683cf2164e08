"""What ``--name``, ``--keep`` and ``--for`` ask for."""

from datetime import UTC, datetime, timedelta

from click.testing import CliRunner

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.backups.keeping.command import keep
from e2d.cli.backups.keeping.request import KeepRequest, parse_keep, time_not_before
from e2d.cli.backups.saving import save
from e2d.snapshots.reading.marks import FOREVER, Mark
from tests.archive.snapshot_names import FOLDER
from tests.snapshots.crowded import old_backup

NOW = datetime(2027, 3, 1, tzinfo=UTC)
OLD = Mark(snapshot=old_backup(FOLDER, 1, 1), name="old", until=NOW, serial=2**40)


def asked(text, name=None, now=NOW):
    """The mark that replaces `OLD`."""
    return KeepRequest(name, parse_keep(None, None, text)).applied_to(OLD, now)


class RequestTests(SynchronousTestCase):
    """The options become a mark."""

    def test_ends(self):
        """A name alone means for ever."""
        self.assertEqual(asked("36h").until, NOW + timedelta(hours=36))
        self.assertEqual(asked("forever").until, FOREVER)
        self.assertEqual(asked(None, "new").until, FOREVER)
        self.assertIsNone(asked("0").until)

    def test_years(self):
        """They are never shorter than the calendar's, and a day longer at most."""
        for years in range(1, 30):
            extra = asked(f"{years}y").until - NOW.replace(year=NOW.year + years)
            self.assertIn(extra.days, (0, 1))

    def test_replaces(self):
        """The name stays unless one is given, and the new mark is the later one."""
        self.assertEqual((asked("1d").name, asked("1d", "new").name), ("old", "new"))
        self.assertGreater(asked("1d").serial, OLD.serial)

    def test_clock_behind(self):
        """The keep counts from the newest snapshot."""
        now = time_not_before(NOW.replace(year=1970), NOW)
        self.assertEqual(asked("1d", now=now).until, NOW + timedelta(days=1))

    def test_bad_input(self):
        """It is refused before any configuration is read."""
        names = ("", "deadbeef", "latest", "original", "a.db", "a/b", "1st", "a" * 64)
        spans = ("", "7", "-1d", "y", "999y", "7years", "1y-1d", "6m")
        for command, words in (
            *((save, [f"--name={name}"]) for name in (*names, "a\n", "é")),
            *((save, [f"--keep={span}"]) for span in spans),
            (keep, ["0badf00d"]),
        ):
            done = CliRunner().invoke(command, words)
            self.assertEqual(done.exit_code, 2, words)
            self.assertIn(": give ", done.output, words)
