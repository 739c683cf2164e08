"""What ``e2d snapshot restore`` refuses before it touches anything."""

import sys
from types import SimpleNamespace

from click.testing import CliRunner

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.backups import access
from e2d.cli.backups.restore_command import restore
from tests.snapshots.saved import at_once
from tests.snapshots.writing.changes.logged import Logging, result


class OtherNameTests(SynchronousTestCase):
    """The backups have another ``cluster.name``."""

    def test_advice(self) -> None:
        """The advised command keeps the typed options, and includes the change log."""
        log = Logging(self.mktemp())
        log.saving.heartbeats.startService()
        log.write(3)
        pool = SimpleNamespace(run=at_once, reactor=log.saving.clock)
        self.patch(
            access, "with_store", lambda _, run, *__: result(run(pool, log.store))
        )
        options = ["-c", "-", "--now"]
        self.patch(sys, "argv", ["e2d", "snapshot", "restore", *options])
        done = CliRunner().invoke(restore, options, "cluster: {name: blue}")
        (snapshot,) = log.saving.names()
        self.assertEqual(done.exit_code, 1, done.output)
        self.assertIn(
            f"restore -c - --now {snapshot.version} --revision {log.restorable()}`",
            done.output,
        )
