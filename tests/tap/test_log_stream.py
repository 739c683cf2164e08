"""Tests of `e2d.tap.log_stream`, with a real pipe."""

import os

from twisted.logger import Logger
from twisted.trial.unittest import SynchronousTestCase

from e2d.support.machine.clock import boottime
from e2d.tap.log_stream import LogCheck, LogStream, queued
from tests.options import scaled

LINES = [f"{number:999}\n" for number in range(2000)]


class LogStreamTests(SynchronousTestCase):
    """Nobody reads at first."""

    def setUp(self) -> None:
        """A stream whose own log goes into it."""
        reading, writing = os.pipe()
        self.reader, self.pipe = os.fdopen(reading), os.fdopen(writing, "w")
        self.addCleanup(self.reader.close)
        self.addCleanup(self.pipe.close)
        self.stream = LogStream(self.pipe)
        self.stream._log = Logger(
            observer=lambda event: self.stream.write(f"lost {event['count']}\n")
        )
        self.stream.start()
        self.check = LogCheck(stream=self.stream)

    def test_stalled(self) -> None:
        """The first lines arrive whole and in order, then the count of all others."""
        self.stream.writelines(LINES)
        lost = self.stream.dropped
        (warning,) = self.check.warnings()
        self.assertIn(f"({lost} lines", warning.text)
        expected = [*LINES[:-lost], f"lost {lost}\n"]
        self.assertEqual([self.reader.readline() for _ in expected], expected)
        self.assertEqual(list(self.check.warnings()), [])

    def test_few_lines(self) -> None:
        """A write that waits for long causes the warning before any line is dropped."""
        self.stream.write("".join(LINES))
        self.reader.readline()
        later = LogCheck(stream=self.stream, seconds=lambda: boottime() + 31)
        self.assertIn("(0 lines", next(later.warnings()).text)
        self.reader.close()
        self.stream.drain(scaled(10))
        self.assertEqual(list(later.warnings()), [])

    def test_non_blocking(self) -> None:
        """That also holds if another process has made the pipe non-blocking."""
        os.set_blocking(self.pipe.fileno(), False)
        self.test_stalled()

    def test_reader_gone(self) -> None:
        """Lines are discarded, so that the end of the process does not wait."""
        self.reader.close()
        self.stream.writelines(LINES[:3])
        self.stream.drain(scaled(10))
        self.assertFalse(self.stream._queue)

    def test_file(self) -> None:
        """A file gets each line at once, so that a kill loses none."""
        with open(self.mktemp(), "w") as file:
            self.assertIsNone(queued(file))
