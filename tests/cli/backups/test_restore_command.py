"""What ``e2d snapshot restore`` and ``show`` refuse, and suggest instead."""

import sys
from types import SimpleNamespace

from attrs import evolve
from click.testing import CliRunner

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.backups import access
from e2d.cli.backups.reading import show
from e2d.cli.backups.restore_command import restore
from e2d.interfaces import StoreError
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

        def with_store(_configuration, run, *_):
            with access.store_errors():
                return result(run(pool, log.store))

        self.patch(access, "with_store", with_store)

    def refusal(self, command, *options: str, name: str = "e2d") -> str:
        """The output of a command that fails on a node with this ``cluster.name``."""
        options = ("-c", "-", *options)
        self.patch(sys, "argv", ["e2d", "snapshot", command.name, *options])
        done = CliRunner().invoke(command, options, f"cluster: {{name: {name}}}")
        self.assertEqual(done.exit_code, 1, done.output)
        return done.output


class OtherNameTests(StoreCase):
    """The backups have another ``cluster.name``."""

    def test_advice(self) -> None:
        """The advised command keeps the typed options, and includes the change log."""
        point = f"{self.snapshot.version} --revision {self.log.restorable()}"
        refusal = self.refusal(restore, "--now", name="blue")
        self.assertIn(f"restore -c - --now {point}`", refusal)

    def test_renamed_since(self) -> None:
        """Only the heartbeat has the new name. That cluster would not be fenced."""
        saving = self.log.saving
        saving.cluster_name = "blue"
        saving.store.refused["upload"] = StoreError("the disk is full")
        saving.restart()
        saving.pass_seconds(3)
        self.assertIn("another cluster.name, 'blue'", self.refusal(restore))


class LeftTests(StoreCase):
    """The cluster has left the store."""

    def test_refused(self) -> None:
        """The refusal names the new store, and the command that restores anyway."""
        self.log.store.content["left.json"] = b'{"file": "s3://new/"}'
        point = f"{self.snapshot.version} --revision {self.log.restorable()}"
        self.assertRegex(self.refusal(restore), f"(?s)to s3://new/.*-c - {point}`")


class RivalTests(StoreCase):
    """Two clusters have the same generation."""

    def test_show(self) -> None:
        """A command without ``--revision`` suggests the snapshots alone."""
        folder = evolve(self.snapshot.folder, cluster_id=1)
        other = evolve(self.snapshot, folder=folder, version="0" * 8)
        self.log.store.content |= {other.snapshot: b"x", other.manifest: b"{}"}
        self.assertIn(f"show -c - {self.snapshot.version}`", self.refusal(show))
