"""Tests of `e2d.etcd.process.supervisor`: failures and health checks."""

from __future__ import annotations

import os

from e2d.model import ProblemKind
from tests.etcd.process.supervised import DENIED, SupervisorTests
from tests.etcd.samples import status


class FailureTests(SupervisorTests):
    """Etcd ends by itself."""

    def test_reason(self) -> None:
        """The last log lines are the reason, at once."""
        etcd = self._started()
        line = b'{"level":"fatal","msg":"x","error":"no space left on device"}\n'
        os.write(self._log(), line)
        etcd.end(code=1)
        self.assertEqual(self._failed().problem.kind, ProblemKind.DISK_FULL)

    def _log(self) -> int:
        path = os.path.join(self.directory, "e2d", "etcd.log")
        descriptor = os.open(path, os.O_WRONLY | os.O_APPEND)
        self.addCleanup(os.close, descriptor)
        return descriptor

    def test_words_of_an_earlier_start(self) -> None:
        """Log lines of an earlier start don't count."""
        etcd = self._started()
        os.write(self._log(), b'{"level":"fatal","msg":"no space left on device"}\n')
        etcd.end(code=1)
        self._started().end(code=7)
        self.assertEqual(self._failed().problem.kind, ProblemKind.BAD_FLAG)

    def test_backoff(self) -> None:
        """Each failure in a row makes the wait longer."""
        waits = []
        for _ in range(2):
            self._started().end(signal=9)
            waits.append(self._failed().retry_at - self.reactor.seconds())
        self.assertEqual(waits, [1.0, 2.0])
        self.assertFalse(self._failed().gave_up)

    def test_failures_alike(self) -> None:
        """Failures of another kind do not count as repetitions."""
        self._started().end(signal=9)
        self._started().end(code=7)
        self._started().end(code=7)
        self.assertEqual((self._failed().times, self._failed().times_alike), (3, 2))

    def test_one_proof(self) -> None:
        """Errors that a failing disk explains are no repetitions of a proof."""
        for line in (b"unexpected fault address 0x7f\n", b"panic: invalid database\n"):
            etcd = self._started()
            os.write(self._log(), line)
            etcd.end(code=2)
        self.assertEqual((self._failed().times, self._failed().times_alike), (2, 1))

    def test_long_trace(self) -> None:
        """The traces of all goroutines do not displace the cause."""
        etcd = self._started()
        os.write(self._log(), b"unexpected fault address 0x7f\n" + b"main.f()\n" * 500)
        etcd.end(code=2)
        self.assertIn("fault address", self._failed().problem.message)

    def test_gives_up_visibly(self) -> None:
        """After some failures an operator should look; the starts go on."""
        for _ in range(3):
            self._started().end(signal=9)
        state = self._failed()
        self.assertEqual((state.times, state.gave_up), (3, True))
        self.assertEqual(state.retry_at, 30.0)
        self._serving()

    def test_forgiven(self) -> None:
        """`reset_failures` allows a start at once, and starts to count again."""
        for _ in range(3):
            self._started().end(signal=9)
        self.supervisor.reset_failures()
        state = self._failed()
        self.assertEqual((state.retry_at, state.gave_up), (0.0, False))
        self._started().end(signal=9)
        self.assertEqual(self._failed().times, 1)

    def test_served_for_a_while(self) -> None:
        """After a minute of service the count starts again."""
        self._started().end(signal=9)
        etcd = self._serving()
        self.reactor.pump([10.0] * 6)
        etcd.end(signal=9)
        self.assertEqual(self._failed().times, 1)

    def test_served_briefly(self) -> None:
        """After a moment of service it does not."""
        self._started().end(signal=9)
        self._serving().end(signal=9)
        self.assertEqual(self._failed().times, 2)


class HealthTests(SupervisorTests):
    """Health checks of an etcd that serves."""

    def test_stops_answering(self) -> None:
        """After three failed checks it is Serving, but not answering."""
        self._serving()
        self.answer = None
        self.reactor.advance(10.0)
        self.reactor.advance(5.0)
        self.assertTrue(self.supervisor.state().answering)
        self.reactor.advance(5.0)
        state = self.supervisor.state()
        self.assertFalse(state.answering)
        self.assertGreater(state.silent_since, state.since)

    def test_answers_again(self) -> None:
        """One answer is enough to be answering again."""
        self._serving()
        self.answer = None
        self.reactor.pump([10.0, 5.0, 5.0])
        self.answer = status()
        self.reactor.advance(5.0)
        self.assertTrue(self.supervisor.state().answering)
        self.assertIsNone(self.supervisor.state().silent_since)

    def test_denied(self) -> None:
        """A denial is an answer."""
        self._serving()
        self.answer = None
        self.reactor.pump([10.0, 5.0, 5.0])
        self.answer = DENIED
        self.reactor.advance(5.0)
        self.assertTrue(self.supervisor.state().answering)
        before = self.probes
        self.reactor.pump([10.0] * 30)
        self.assertTrue(self.supervisor.state().answering)
        self.assertEqual(self.probes - before, 30)

    def test_pace(self) -> None:
        """The checks have the configured interval."""
        self._serving()
        before = self.probes
        self.reactor.pump([10.0] * 3)
        self.assertEqual(self.probes - before, 3)
