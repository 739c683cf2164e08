"""Runs ``e2d snapshot`` commands on a store in memory."""

import sys
from types import SimpleNamespace

from click.testing import CliRunner

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.backups import access, pruning
from tests.snapshots.saved import at_once
from tests.snapshots.writing.changes.logged import Logging, result


class StoreCase(SynchronousTestCase):
    """The store has a snapshot and a change log."""

    def setUp(self) -> None:
        """Let the commands use that store."""
        self.log = log = Logging(self.mktemp())
        log.saving.heartbeats.startService()
        log.write(3)
        (self.snapshot,) = log.saving.names()
        pool = SimpleNamespace(run=at_once, reactor=log.saving.clock)

        def with_store(_configuration, run, *_, **__):
            with access.store_errors():
                return result(run(pool, log.store))

        self.patch(access, "with_store", with_store)
        self.patch(pruning, "with_store", with_store)

    def refusal(self, command, *options: str, name: str = "e2d") -> str:
        """The output of a command that fails on a node with this ``cluster.name``."""
        options = ("-c", "-", *options)
        self.patch(sys, "argv", ["e2d", "snapshot", command.name, *options])
        done = CliRunner().invoke(command, options, f"cluster: {{name: {name}}}")
        self.assertEqual(done.exit_code, 1, done.output)
        return done.output
