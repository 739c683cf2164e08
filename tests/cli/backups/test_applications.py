"""Tests of `e2d.cli.backups.applications`."""

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.backups.applications import Applications, preview_lines


class PreviewTests(SynchronousTestCase):
    """`preview_lines`."""

    def text(self, *, patroni: bool | None) -> str:
        """The preview for data without Kubernetes."""
        return " ".join(preview_lines(Applications(kubernetes=False, patroni=patroni)))

    def test_patroni(self) -> None:
        """Its owner hears of the switchover, and how to protect the primary."""
        wanted = "switchover.*synchronous_mode.*patronictl pause"
        self.assertRegex(self.text(patroni=True), wanted)

    def test_steps(self) -> None:
        """A leader is chosen before the replicas start, and the pause ends last."""
        wanted = "pause --wait.*patronictl failover.*on the replicas.*patronictl resume"
        self.assertRegex(self.text(patroni=True), wanted)

    def test_limits(self) -> None:
        """It names the outage that the steps can cause."""
        self.assertIn("failsafe_mode", self.text(patroni=True))

    def test_unknown(self) -> None:
        """Data that could not be searched may have Patroni."""
        self.assertIn("Patroni", self.text(patroni=None))

    def test_neither(self) -> None:
        """Other operators are not bothered."""
        self.assertEqual(self.text(patroni=False), "")
