"""Tests of `e2d.etcd.process.log_file`."""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from io import BytesIO

from attrs import evolve

from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.logger import Logger
from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.process.log_file import LogFile, LogFollower, copy_at_most, open_log
from e2d.etcd.process.log_lines import LogLevel

_LONG = b"x" * 300_000 + b"\n"


class LogFileTests(SynchronousTestCase):
    """`LogFile` and `open_log`."""

    def setUp(self) -> None:
        """Given an empty log, open for writing."""
        self.path = self.mktemp()
        self.writer = open_log(self.path)
        self.addCleanup(os.close, self.writer)
        self.file = LogFile(self.path, limit_bytes=1000)
        self.addCleanup(self.file.close)

    def _write(self, content: bytes) -> None:
        os.write(self.writer, content)

    def _lines(self) -> list[bytes]:
        return list(self.file.read().lines)

    def test_private(self) -> None:
        """Only its owner can read the log."""
        self.assertEqual(os.stat(self.path).st_mode & 0o777, 0o600)

    def test_reads_what_is_new(self) -> None:
        """Only new lines are read, and each of them once."""
        self._write(b"old\n")
        self.file.open()
        self.assertEqual(self._lines(), [])
        self._write(b"one\ntwo\n")
        self.assertEqual(self._lines(), [b"one", b"two"])
        self.assertEqual(self._lines(), [])

    def test_half_a_line(self) -> None:
        """An incomplete line waits for its end."""
        self.file.open()
        self._write(b"ha")
        self.assertEqual(self._lines(), [])
        self._write(b"lf\nre")
        self.assertEqual(self._lines(), [b"half"])
        self.assertEqual(self.file.take_partial_line(), b"re")

    def test_line_without_end(self) -> None:
        """A very long line is returned once, cut off; the next one is complete."""
        self.file = LogFile(self.path, limit_bytes=10_000_000)
        self.addCleanup(self.file.close)
        self.file.open()
        self._write(b"x" * 300_000)
        lines = self._lines() + self._lines()
        self.assertEqual([len(line) for line in lines], [16 * 1024])
        self._write(b"x" * 300_000 + b"\nnext\n")
        self.assertEqual(self._lines() + self._lines(), [b"next"])

    def test_truncated_by_someone(self) -> None:
        """A truncated log is read from its new start."""
        self.file.open()
        self._write(b"one\ntwo\n")
        self._lines()
        os.truncate(self.path, 0)
        self._write(b"new\n")
        self.assertEqual(self._lines(), [b"new"])

    def test_renamed_by_someone(self) -> None:
        """A renamed log is still read, because etcd writes to it."""
        self.file.open()
        os.rename(self.path, self.path + ".old")
        self._write(b"still\n")
        self.assertEqual(self._lines(), [b"still"])

    def test_found_by_the_writers_descriptor(self) -> None:
        """A log without a name is found through the process that writes it."""
        os.unlink(self.path)
        self.file.open(f"/proc/self/fd/{self.writer}")
        self._write(b"here\n")
        self.assertEqual(self._lines(), [b"here"])

    def test_too_large(self) -> None:
        """A log over its limit is moved to .1, and goes on empty."""
        self.file.open()
        self._write(b"x" * 999 + b"\n" + b"y" * 99 + b"\n")
        self.assertEqual(len(self._lines()), 2)
        self.assertEqual(os.stat(self.path).st_size, 0)
        self.assertEqual(os.stat(self.path + ".1").st_size, 1100)
        self._write(b"on\n")
        self.assertEqual(self._lines(), [b"on"])
        with open(self.path, "rb") as file:
            self.assertEqual(file.read(), b"on\n")

    def test_only_one_predecessor(self) -> None:
        """However often it grows, there are only two files."""
        self.file.open()
        for letter in (b"a", b"b", b"c"):
            self._write(letter * 1100 + b"\n")
            self._lines()
        directory = os.path.dirname(os.path.abspath(self.path))
        self.assertEqual(len(os.listdir(directory)), 2)
        with open(self.path + ".1", "rb") as file:
            self.assertEqual(file.read(1), b"c")

    def test_no_room_for_the_copy(self) -> None:
        """A log that can't be copied is truncated all the same."""
        os.mkdir(self.path + ".1.part")
        self.addCleanup(os.rmdir, self.path + ".1.part")
        self.file.open()
        self._write(b"x" * 2000 + b"\n")
        self.assertEqual(len(self._lines()), 1)
        self.assertEqual(os.stat(self.path).st_size, 0)

    def test_too_fast(self) -> None:
        """
        If the log grows too fast, the reader skips bytes and reports their number.
        """
        self.file.open()
        for _ in range(5):
            self._write(b"line\n" * 200_000)
        batch = self.file.read()
        self.assertEqual(batch.skipped_bytes, 5_000_000 - 256 * 1024)
        self.assertEqual(set(batch.lines), {b"line"})

    def test_always_behind(self) -> None:
        """The log is rotated though the reader never catches up. No line is torn."""
        self.file.open()
        line = b"x" * 999
        for _ in range(30):
            self._write((line + b"\n") * 270)
            self.assertEqual(set(self._lines()), {line})
            self.assertLess(os.stat(self.path).st_size, 5_000_000)

    def test_symbolic_link(self) -> None:
        """A symbolic link at the place of the log is not followed."""
        link = self.mktemp()
        os.symlink(self.path, link)
        self.assertRaises(OSError, open_log, link)

    def test_a_writer_that_is_faster(self) -> None:
        """The copy has a limit, although the log grows meanwhile."""
        new = BytesIO()
        copy_at_most(BytesIO(b"x" * 5000), new, 2000)
        self.assertEqual(len(new.getvalue()), 2000)


class LogFollowerTests(SynchronousTestCase):
    """`LogFollower`."""

    def setUp(self) -> None:
        """Given an empty log, open for writing."""
        self.path = self.mktemp()
        self.writer = open_log(self.path)
        self.addCleanup(os.close, self.writer)
        self.clock = Clock()
        self.events: list[dict] = []
        self.lines: list[str] = []
        self.follower = LogFollower(
            self.clock,
            LogFile(self.path),
            lambda function: succeed(function()),
            lambda line: self.lines.append(line.message),
            Logger(namespace="etcd", observer=self.events.append),
        )

    def _finish(self, work: object) -> None:
        self.successResultOf(Deferred.fromCoroutine(work))

    def test_events(self) -> None:
        """A line becomes an event with its level and its fields."""
        self._finish(self.follower.start())
        os.write(self.writer, b'{"level":"error","msg":"slow","took":"2s"}\n')
        self.clock.advance(0)
        self.clock.advance(1.0)
        (event,) = self.events
        self.assertEqual(event["log_level"].name, "error")
        self.assertEqual(event["text"], "slow took=2s")
        self.assertEqual(event["etcd_fields"], {"took": "2s"})
        self._finish(self.follower.stop())
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_hidden(self) -> None:
        """A hidden level reaches only the observer of all lines. gRPC's text stays."""
        seen = []
        follower = evolve(
            self.follower, hidden=lambda: [LogLevel.WARN], on_any_line=seen.append
        )
        self._finish(follower.start())
        os.write(self.writer, b'{"level":"warn","msg":"slow"}\nWARNING: grpc\n')
        self._finish(follower.stop())
        self.assertEqual([line.message for line in seen], ["slow", "grpc"])
        self.assertEqual((self.lines, len(self.events)), (["grpc"], 1))

    def test_flood(self) -> None:
        """Skipped bytes are reported once in half an hour."""
        for seconds, warnings in ((0, 1), (1799, 1), (1, 2)):
            self.clock.advance(seconds)
            self._finish(self.follower.start())
            os.write(self.writer, _LONG * 15)
            self._finish(self.follower.stop())
            self.assertEqual(len(self.events), warnings)

    def test_quiet(self) -> None:
        """A quiet log is read every three seconds, and each second after a line."""
        self._finish(self.follower.start())
        self.clock.pump([0] + [1] * 10)
        for seconds, lines in ((2, 0), (1, 2), (1, 3)):
            os.write(self.writer, b'{"level":"warn","msg":"slow"}\n')
            self.clock.advance(seconds)
            self.assertEqual(len(self.lines), lines)
        self._finish(self.follower.stop())

    def test_the_same_over_and_over(self) -> None:
        """A repeated error is logged as one only once in half an hour."""
        levels = []
        for seconds in (0, 30, 1770, 30):
            self.clock.advance(seconds)
            self._finish(self.follower.start())
            os.write(self.writer, b'{"level":"fatal","msg":"no database"}\n')
            self._finish(self.follower.stop())
            levels.append(self.events[-1]["log_level"].name)
        self.assertEqual(levels, ["critical", "debug", "critical", "debug"])

    def test_end_in_good_order(self) -> None:
        """Errors that etcd logs at each stop are not logged as errors."""
        self._finish(self.follower.start())
        for error in (
            "http: Server closed",
            "mux: server closed",
            "accept tcp 127.0.0.1:2379: use of closed network connection",
            "tls: private key does not match public key",
        ):
            said = "setting up serving from embedded etcd failed."
            line = {"level": "error", "msg": said, "error": error}
            os.write(self.writer, json.dumps(line).encode() + b"\n")
        self._finish(self.follower.stop())
        levels = [event["log_level"].name for event in self.events]
        self.assertEqual(levels, ["debug", "debug", "debug", "error"])

    def test_as_many_errors_as_there_are(self) -> None:
        """The number of remembered errors is limited."""
        self._finish(self.follower.start())
        for number in range(500):
            os.write(self.writer, b'{"level":"error","msg":"no %d"}\n' % number)
        self._finish(self.follower.stop())
        self.assertEqual(len(self.events), 500)
        self.assertEqual(len(self.follower._recent_errors), 100)

    def test_stop_reads_the_rest(self) -> None:
        """A stop reads the last lines, also an incomplete one."""
        self._finish(self.follower.start())
        os.write(self.writer, b"panic: oh\nno")
        self._finish(self.follower.stop())
        self.assertEqual(self.lines, ["panic: oh", "no"])

    def _slow(self) -> tuple[LogFollower, list[Callable[[], None]]]:
        """A follower whose disk waits for the test."""
        waiting: list[Callable[[], None]] = []

        def later(function: Callable[[], object]) -> Deferred[object]:
            done: Deferred[object] = Deferred()
            done.addCallback(lambda _: function())
            waiting.append(lambda: done.callback(None))
            return done

        follower = LogFollower(
            self.clock,
            LogFile(self.path),
            later,
            lambda line: self.lines.append(line.message),
            Logger(namespace="etcd", observer=self.events.append),
        )
        return follower, waiting

    def test_started_while_it_is_stopped(self) -> None:
        """A slow stop closes its own file, and not that of the next start."""
        follower, waiting = self._slow()
        first = Deferred.fromCoroutine(follower.start())
        waiting.pop()()
        self.successResultOf(first)
        os.write(self.writer, b"old\n")
        stopping = Deferred.fromCoroutine(follower.stop())
        second = Deferred.fromCoroutine(follower.start())
        while waiting:
            waiting.pop(0)()
        self.successResultOf(stopping)
        self.successResultOf(second)
        os.write(self.writer, b"new\n")
        self.clock.advance(0)
        waiting.pop(0)()
        self.assertEqual(self.lines, ["old", "new"])
        ending = Deferred.fromCoroutine(follower.stop())
        while waiting:
            waiting.pop(0)()
        self.successResultOf(ending)

    def test_stopped_while_somebody_writes_on(self) -> None:
        """A log that grows as fast as it is read does not delay a stop."""
        self._finish(self.follower.start())
        self.follower._listener = lambda _: os.write(self.writer, _LONG)
        os.write(self.writer, _LONG)
        self._finish(self.follower.stop())

    def test_panic_after_removal(self) -> None:
        """A removed member's panic is no alarm, but still reaches the diagnosis."""
        self._finish(self.follower.start())
        os.write(self.writer, b"panic: failed to find local ID in cluster members\n")
        self._finish(self.follower.stop())
        self.assertEqual(self.events[0]["log_level"].name, "debug")
        self.assertEqual(len(self.lines), 1)

    def test_usage_is_for_developers(self) -> None:
        """Other text is logged at level debug."""
        self._finish(self.follower.start())
        os.write(self.writer, b"Usage:\n")
        self._finish(self.follower.stop())
        self.assertEqual(self.events[0]["log_level"].name, "debug")

    def test_missing_log(self) -> None:
        """A log that can't be read is one warning, and no error."""
        follower = LogFollower(
            self.clock,
            LogFile(self.mktemp()),
            lambda function: succeed(None).addCallback(lambda _: function()),
            self.lines.append,
            Logger(namespace="etcd", observer=self.events.append),
        )
        self._finish(follower.start())
        self._finish(follower.stop())
        self.assertEqual(len(self.events), 1)
