"""``e2d snapshot prune`` removes snapshots only once that is confirmed."""

from click.testing import CliRunner

from e2d.cli.program import program
from tests.cli.backups.stores import StoreCase
from tests.options import slow
from tests.snapshots.writing.changes.logged import result

KEEP_ONE = """
apiVersion: e2d.crit.sh/v1beta1
snapshot:
  file: file:///backups/
  continuous: {enabled: false}
  retention: {last: 1, hourly: 0, daily: 0}
"""


@slow
class PruneTests(StoreCase):
    """The store has a newer snapshot too, and the configuration keeps one."""

    def setUp(self) -> None:
        """Take the second snapshot."""
        super().setUp()
        self.newer = result(self.log.saving.save())

    def kept(self, *options: str, exit_code: int) -> list:
        """Run the command, and return the snapshots that are left."""
        words = ["snapshot", "prune", "-c", "-", *options]
        done = CliRunner().invoke(program, words, KEEP_ONE, catch_exceptions=False)
        self.assertEqual(done.exit_code, exit_code, done.output)
        self.output = done.stdout
        return list(self.log.saving.names())

    def test_unconfirmed(self) -> None:
        """Without ``--yes`` or a terminal, all snapshots stay."""
        self.assertCountEqual(self.kept(exit_code=2), [self.snapshot, self.newer])

    def test_dry_run(self) -> None:
        """It names the expired snapshot, and leaves it even with ``--yes``."""
        kept = self.kept("--dry-run", "--yes", exit_code=0)
        self.assertCountEqual(kept, [self.snapshot, self.newer])
        self.assertRegex(self.output, f"^{self.snapshot.version} .*\nwould remove 1 ")

    def test_confirmed(self) -> None:
        """With ``--yes``, the configured retention applies."""
        self.assertEqual(self.kept("--yes", exit_code=0), [self.newer])
