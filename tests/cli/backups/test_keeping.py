"""What ``--name``, ``--keep`` and ``--for`` ask for, and where that arrives."""

import os
from contextlib import chdir
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

from click.testing import CliRunner

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.backups import access
from e2d.cli.backups.keeping import command as keeping
from e2d.cli.backups.keeping.command import keep
from e2d.cli.backups.keeping.request import KeepRequest, parse_keep, time_not_before
from e2d.cli.backups.reading import verify
from e2d.cli.backups.saving import save
from e2d.interfaces import StoreError
from e2d.snapshots import opening
from e2d.snapshots.reading.marks import FOREVER, Mark
from tests.archive.snapshot_names import FOLDER
from tests.snapshots.crowded import old_backup
from tests.snapshots.saved import at_once
from tests.snapshots.writing.changes.logged import result
from tests.snapshots.writing.copy.copied import Copied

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
        spans = ("", "7", "-1d", "y", "999y", "7years", "1y-1d", "6m", "1y6m", "6m15d")
        for command, words in (
            *((save, [f"--name={name}"]) for name in (*names, "a\n", "é")),
            *((save, [f"--keep={span}"]) for span in spans),
        ):
            done = CliRunner().invoke(command, words)
            self.assertEqual(done.exit_code, 2, words)
            self.assertIn(": give ", done.output, words)

    def test_keep_needs_a_duration(self):
        """A new name alone does not turn a keep of 30 days into one for ever."""
        for words in (["0badf00d"], ["0badf00d", "--name=audit"]):
            done = CliRunner().invoke(keep, words)
            self.assertEqual(done.exit_code, 2, words)
            self.assertIn("--for", done.output.splitlines()[-1])


CONFIGURATION = """
apiVersion: e2d.crit.sh/v1beta1
snapshot: {file: "file:///store/", encryption: false, copy: {file: "file:///copy/"}}
"""


class CommandTests(SynchronousTestCase):
    """A store and its copy have a snapshot."""

    def setUp(self):
        """Let the commands use them."""
        self.world = world = Copied(self.mktemp())
        world.save()
        world.copy()
        self.own = world.saving.names()[-1]
        pool = SimpleNamespace(run=at_once, reactor=None)
        for module in (keeping, access):
            self.patch(
                module,
                "with_store",
                lambda _, work, *__: result(work(pool, world.store)),
            )
        self.patch(opening, "make_copy_store", lambda *_: world.target)
        self.path = os.path.abspath(self.mktemp())
        Path(self.path).write_text(CONFIGURATION)

    def run_command(self, command, *words):
        """The result of a command."""
        return CliRunner().invoke(
            command, ["-c", self.path, *words], catch_exceptions=False
        )

    def name_it(self):
        """Change the mark in a way that needs no daemon."""
        return self.run_command(keep, self.own.version, "--name=audit", "--for=0")

    def test_copy(self):
        """It has the mark at once, or the command fails."""
        self.world.target.refusal = StoreError("down")
        failed = self.name_it()
        self.assertEqual(failed.exit_code, 1)
        self.assertIn("but not in its copy: down", failed.stderr)
        self.world.target.refusal = None
        self.assertEqual(self.name_it().exit_code, 0)
        for store in (self.world.store, self.world.target):
            mark = Mark.decode(self.own, store.content[self.own.mark])
            self.assertEqual(mark.name, "audit")

    def test_file_of_that_name(self):
        """It is not read in the snapshot's place."""
        self.name_it()
        directory = Path(self.mktemp())
        directory.mkdir()
        with chdir(directory):
            self.assertIn(self.own.version, self.run_command(verify, "audit").stdout)
            Path("audit").touch()
            refused = self.run_command(verify, "audit")
        self.assertEqual(refused.exit_code, 2)
        self.assertIn("write ./audit", refused.stderr)
