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

    def test_unknown(self) -> None:
        """Data that could not be searched may have Patroni."""
        self.assertIn("Patroni", self.text(patroni=None))

    def test_neither(self) -> None:
        """Other operators are not bothered."""
        self.assertEqual(self.text(patroni=False), "")
