"""What ``e2d certs rotate`` says about clients."""

from __future__ import annotations

from attrs import asdict, evolve
from click.testing import CliRunner

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.certs import ca_rotation
from tests.status.samples import full_report


class ClientRestartTests(SynchronousTestCase):
    """Clients need a restart whenever they get new files."""

    def said(self, step: str, *words: str) -> str:
        """What the command prints if the daemon answers that this step is done."""
        report = evolve(full_report().ca_rotation, step=step, waits_for=())
        answer = asdict(report) | {"waits_for": [], "nodes": ["n1"]}
        self.patch(ca_rotation, "ask_daemon", lambda *_: answer)
        result = CliRunner().invoke(ca_rotation.rotate, words, catch_exceptions=False)
        self.assertEqual(result.exit_code, 0, result.output)
        return " ".join(result.output.split())

    def test_after_issue(self) -> None:
        """The restart comes between the new certificates and the step drop."""
        said = self.said("issue", "issue", "--yes")
        self.assertRegex(said, "clients certificates.*restart.*rotate drop")

    def test_before_drop(self) -> None:
        """The preview of drop asks for the restart, and not only of etcd."""
        self.assertRegex(self.said("drop", "drop", "--dry-run"), r"restart \w+ client")

    def test_before_abort(self) -> None:
        """Clients that go back to their old certificates need one too."""
        self.assertRegex(self.said("old", "--abort", "--dry-run"), "Clients.*restart")

    def test_help(self) -> None:
        """The help names both restarts."""
        self.assertRegex(self.said("trust", "--help"), 'restart.*"issue".*"drop"')
