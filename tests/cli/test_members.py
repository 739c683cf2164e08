"""Tests of `e2d.cli.members.commands`, without a daemon."""

from __future__ import annotations

from click.testing import CliRunner

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.program import program


class MembershipTests(SynchronousTestCase):
    """Errors that need no daemon."""

    def wrong(self, *arguments: str) -> str:
        """The message of a wrong command, which ends with exit code 2."""
        result = CliRunner().invoke(program, arguments, prog_name="e2d")
        self.assertEqual(result.exit_code, 2, result.output)
        return result.output

    def test_an_even_size(self) -> None:
        """An even size is refused, with the reason."""
        for size in ("0", "2", "4", "11"):
            self.assertIn(
                "size must be an odd number from 1 to 9",
                self.wrong("scale", size, "--yes"),
            )

    def test_no_size(self) -> None:
        """A size that is no number is refused."""
        self.assertIn("'three' is not a valid integer", self.wrong("scale", "three"))

    def test_asks(self) -> None:
        """Without a terminal, ``--yes`` is needed."""
        for arguments in (
            ("member", "remove", "n2"),
            ("member", "replace", "n2"),
            ("scale", "3"),
        ):
            self.assertIn("add --yes", self.wrong(*arguments))

    def test_a_name_that_moves_the_cursor(self) -> None:
        """A name with control characters is refused and not repeated."""
        output = self.wrong("member", "remove", "n\x1b[2J", "--yes")
        self.assertNotIn("\x1b", output)
        self.assertIn("is empty", self.wrong("member", "replace", ""))
