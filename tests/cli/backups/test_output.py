"""Tests of `e2d.cli.backups.output`."""

from __future__ import annotations

from contextlib import redirect_stderr
from io import StringIO

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.backups.output import progress_bar


class Terminal(StringIO):
    """A stream on which a progress bar is shown."""

    def isatty(self) -> bool:
        """It always is one."""
        return True


class ProgressBarTests(SynchronousTestCase):
    """The bar of a long transfer."""

    def test_advances(self) -> None:
        """It ends at 100 %, even if the transfer is larger than expected."""
        with redirect_stderr(Terminal()) as out, progress_bar("", 10) as report:
            for done in (2, 5, 12):
                report(done)
        self.assertRegex(out.getvalue(), "20%.*50%.*100%")
