"""Tests of `e2d.cli.backups.output`."""

from __future__ import annotations

import re
from contextlib import redirect_stderr, redirect_stdout
from io import StringIO
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.backups import reading
from e2d.cli.backups.output import progress_bar
from tests.cli.backups.stores import StoreCase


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


class ReplayTests(StoreCase):
    """The change log has a bar of its own, after the snapshot's."""

    def bars(self, command, *options: str) -> list[tuple[str, list[int]]]:
        """The label and the percentages of each line that a command draws."""
        config = self.mktemp()
        Path(config).write_text("cluster: {name: e2d}")
        with redirect_stderr(Terminal()) as out, redirect_stdout(StringIO()):
            command.main(["-c", config, *options], standalone_mode=False)
        found = (
            re.findall(r"\?25l([a-z ]+)  \[.*?(\d+)%", line)
            for line in out.getvalue().split("\n")
        )
        return [(bar[0][0], [int(step) for _, step in bar]) for bar in found if bar]

    def test_verify(self) -> None:
        """It advances with the revisions."""
        self.assertEqual(
            self.bars(reading.verify),
            [("verifying", [0, 100]), ("replaying the change log", [0, 50, 75, 100])],
        )
