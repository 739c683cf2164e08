"""Tests of `e2d.cli.backups.output`."""

from __future__ import annotations

import re
from contextlib import closing, redirect_stderr, redirect_stdout
from io import StringIO
from pathlib import Path

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.cli.backups import pruning, reading
from e2d.cli.backups.output import progress_bar
from e2d.cli.daemon.following import Progress
from e2d.model import JobProgress
from tests.cli.backups.stores import StoreCase
from tests.options import slow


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

    def test_ended(self) -> None:
        """A thread that goes on after its caller was cancelled draws nothing."""
        with redirect_stderr(Terminal()) as out:
            with progress_bar("", 10) as report:
                report(2)
            report(5)
        self.assertNotIn("50%", out.getvalue())

    def test_stages(self) -> None:
        """Each stage of a job has a line, and a bar if it is counted."""
        reports = [("fetching", 1, 4), ("fetching", 3, 4), ("restoring",)]
        with redirect_stderr(Terminal()) as out, closing(Progress()) as stages:
            for report in [*reports, ("restoring",), ("checking", 1, 2)]:
                stages.report(JobProgress(*report))
        self.assertRegex(
            out.getvalue(),
            "^fetching\n.*25%.*75%.*100%.*\nrestoring\nchecking\n.*50%[^%]*\n$",
        )

    def test_second_attempt(self) -> None:
        """The bar of a job that has failed is not filled, and the next has its own."""
        with redirect_stderr(Terminal()) as out, closing(Progress()) as stages:
            stages.tell("fetching", 3, 4)
            stages.close()
            stages.tell("fetching", 1, 4)
        self.assertRegex(out.getvalue(), "75%[^%]*\n.*25%[^%]*\n$")


class CommandTests(StoreCase):
    """The bars of commands."""

    def bars(self, command, *options: str) -> list[tuple[str, list[int]]]:
        """The label and the percentages of each line that a command draws."""
        config = self.mktemp()
        Path(config).write_text(
            "snapshot: {file: 'file:///x/', retention: {last: 1, hourly: 0, daily: 0},"
            " continuous: {enabled: false}}"
        )
        with redirect_stderr(Terminal()) as out, redirect_stdout(StringIO()):
            command.main(["-c", config, *options], standalone_mode=False)
        found = (
            re.findall(r"\?25l([a-z ]+)  \[.*?(\d+)%", line)
            for line in out.getvalue().split("\n")
        )
        return [(bar[0][0], [int(step) for _, step in bar]) for bar in found if bar]

    def test_verify(self) -> None:
        """The change log has a bar of its own, which advances with the revisions."""
        self.assertEqual(
            self.bars(reading.verify),
            [("verifying", [0, 100]), ("replaying the change log", [0, 50, 75, 100])],
        )

    @slow
    def test_prune(self) -> None:
        """The bar counts the snapshots that are removed."""
        self.log.saving.may_prune = False
        for _ in range(4):
            Deferred.fromCoroutine(self.log.saving.save())
            self.log.write(3)
        self.assertEqual(
            self.bars(pruning.prune, "--yes"), [("removing", [0, 25, 50, 75, 100])]
        )
