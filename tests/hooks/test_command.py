"""Tests of `e2d.hooks.command`."""

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.hooks.command import program_of
from e2d.hooks.delivery import HookFailed


class ProgramTests(SynchronousTestCase):
    """`program_of` says why a program cannot be run."""

    def setUp(self) -> None:
        """Make a directory with a file that is not executable."""
        self.directory = Path(self.mktemp()).absolute()
        self.directory.mkdir()
        (self.directory / "plain").touch()

    def reason(self, name: object) -> str:
        """Why this program is refused."""
        with self.assertRaises(HookFailed) as caught:
            program_of([str(name)], {"PATH": str(self.directory)})
        return caught.exception.reason

    def test_missing(self) -> None:
        """A bare name was looked up in PATH."""
        self.assertRegex(self.reason(self.directory / "gone"), "does not exist$")
        self.assertIn("PATH", self.reason("gone"))

    def test_not_executable(self) -> None:
        """A file that exists is not called missing."""
        self.assertIn("is not executable", self.reason(self.directory / "plain"))
        self.assertIn("is not executable", self.reason("plain"))
