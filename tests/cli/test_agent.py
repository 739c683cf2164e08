"""Commands that do not apply to a backup agent."""

from pathlib import Path

from click.testing import CliRunner

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.program import program

MANAGING = (
    *("restart", "restart --rolling", "defrag", "reexec", "pause", "resume"),
    *("member remove a", "member replace a", "scale 3", "discover"),
    *("recover --stop", "recover --keep a"),
    *("gossip members", "gossip keys list", "gossip keys rotate --generate"),
    *("certs init", "certs generate all", "certs show", "certs migration"),
)


class RefusalTests(SynchronousTestCase):
    """With an agent's file."""

    def test_one_line(self) -> None:
        """Each refuses before it asks anything, also while the agent is stopped."""
        path = Path(self.mktemp())
        path.write_text(
            "kind: BackupAgent\nsnapshot: {file: 'file:///b/'}\n"
            f"api: {{socket: none.sock}}\ncaCert: {path}.crt"
        )
        for words in MANAGING:
            done = CliRunner().invoke(program, [*words.split(), "-c", str(path)])
            self.assertRegex(done.output, "^Error: .*a backup agent; .*\n$", words)
            self.assertEqual(done.exit_code, 2)
            self.assertEqual("restart the agent" in done.output, words == "reexec")

    def test_all_errors(self) -> None:
        """A snapshot command names each error of the file, also of a daemon's."""
        path = Path(self.mktemp())
        for kind in ("BackupAgent", "Configuration"):
            path.write_text(f"kind: {kind}\nsnapshot: {{file: 1, interval: x}}")
            done = CliRunner().invoke(program, ["snapshot", "restore", "-c", str(path)])
            self.assertRegex(done.output, r"snapshot\.file.*\n.*snapshot\.interval")
