"""Tests of `e2d.etcd.process.lifecycle`."""

from __future__ import annotations

import signal
from random import Random

from attrs import define, field

from twisted.internet.task import Clock
from twisted.logger import Logger
from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.process.diagnosis import Exit
from e2d.etcd.process.health import HealthChecker
from e2d.etcd.process.lifecycle import (
    SupervisedProcess,
    SupervisionLimits,
    build_lifecycle,
)
from e2d.interfaces import EtcdUnavailable
from e2d.model import Absent, AddressDrift, EtcdStatus, Serving, Starting, Stopping
from e2d.support.services import Backoff


@define(eq=False)
class _Child:
    """
    A fake process that records its signals.

    :param error: raised for each signal.
    """

    pid: int = 77
    error: OSError | None = None
    signals: list[int] = field(factory=list)
    abandoned: bool = False

    def send_signal(self, number: signal.Signals) -> None:
        """Record the signal."""
        if self.error is not None:
            raise self.error
        self.signals.append(number)

    def stop_watching(self) -> None:
        """Record the call."""
        self.abandoned = True


async def _silence() -> EtcdStatus:
    raise EtcdUnavailable("127.0.0.1:2379", "connection refused")


class LifecycleTests(SynchronousTestCase):
    """The state machine, with events from the test."""

    def setUp(self) -> None:
        """Given a machine without a process."""
        self.clock = Clock()
        self.clears = 0
        self.core = SupervisedProcess(
            clock=self.clock,
            health=HealthChecker(self.clock, _silence, 60.0),
            limits=SupervisionLimits(),
            stop_seconds=10.0,
            backoff=Backoff(),
            random=Random(1),
            diagnose=lambda _: None,
            clean_up=self._clear,
            expected_member=lambda: None,
            log=Logger(observer=lambda _: None),
        )
        self.inputs = build_lifecycle(self.core)
        self.child = _Child()

    def _clear(self) -> None:
        self.clears += 1

    def _spawned(self) -> None:
        self.inputs.prepare()
        self.inputs.spawned(self.child, Starting(pid=77, since=0.0))

    def test_stopped_while_it_was_looked_for(self) -> None:
        """An etcd that is found after a stop was requested is terminated."""
        self.inputs.prepare()
        gone = self.core.wait_for_cleanup()
        self.inputs.terminate()
        self.inputs.spawned(self.child, Starting(pid=77, since=0.0, adopted=True))
        self.assertEqual(self.child.signals, [signal.SIGTERM])
        self.assertFalse(self.child.abandoned)
        self.assertEqual(self.core.state, Stopping(pid=77, since=0.0))
        self.assertNoResult(gone)
        self.inputs.exited(Exit())
        self.inputs.cleaned_up()
        self.successResultOf(gone)
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_refused_where_it_is_not(self) -> None:
        """A denial is not our etcd's if ours has another address."""
        moved = AddressDrift(client_url="http://127.0.0.1:4001", peer_url=None)
        self.inputs.prepare()
        self.inputs.spawned(
            self.child, Starting(pid=77, since=0.0, adopted=True, address_drift=moved)
        )
        self.inputs.probe_denied()
        self.assertIsInstance(self.core.state, Starting)
        self.core.health.stop()

    def test_refused(self) -> None:
        """A denial is an answer: etcd is ready."""
        self._spawned()
        self.inputs.probe_denied()
        self.assertIsInstance(self.core.state, Serving)
        self.core.health.stop()

    def test_absent_when_nothing_is_left(self) -> None:
        """After the exit the state is Stopping until the cleanup has ended."""
        self._spawned()
        gone = self.core.wait_for_cleanup()
        self.inputs.terminate()
        self.inputs.exited(Exit())
        self.assertEqual(self.clears, 1)
        self.assertNoResult(gone)
        self.assertEqual(self.core.state, Stopping(pid=77, since=0.0))
        self.inputs.terminate()
        self.inputs.cleaned_up()
        self.successResultOf(gone)
        self.assertEqual(self.core.state, Absent())

    def test_crash_is_remembered(self) -> None:
        """Only an etcd that serves again has applied its WAL."""
        for serves, ended, has_crashed in (
            (True, Exit(signal=signal.SIGKILL), True),
            (False, Exit(signal=signal.SIGTERM), True),
            (True, Exit(signal=signal.SIGTERM), False),
            (True, Exit(), False),
        ):
            self._spawned()
            if serves:
                self.inputs.ready()
            self.inputs.terminate()
            self.inputs.exited(ended)
            self.inputs.cleaned_up()
            self.assertEqual(self.core.has_crashed, has_crashed)

    def test_stood_still(self) -> None:
        """After a suspension of e2d, etcd gets the full time to stop again."""
        self._spawned()
        self.inputs.terminate()
        self.clock.advance(60.0)
        self.assertEqual(self.child.signals, [signal.SIGTERM])
        self.clock.advance(10.0)
        self.assertEqual(self.child.signals, [signal.SIGTERM, signal.SIGKILL])

    def test_a_little_late(self) -> None:
        """A timer that is a little late, as on a busy machine, is not repeated."""
        self._spawned()
        self.inputs.terminate()
        self.clock.advance(11.5)
        self.assertEqual(self.child.signals, [signal.SIGTERM, signal.SIGKILL])

    def test_may_not_be_signalled(self) -> None:
        """An etcd that we may not signal is reported, and its end is waited for."""
        self.child.error = PermissionError(1, "Operation not permitted")
        self._spawned()
        gone = self.core.wait_for_cleanup()
        self.inputs.terminate()
        self.assertIn("Operation not permitted", self.core.stop_problem)
        self.assertIn("kill 77", self.core.stop_problem)
        self.assertNoResult(gone)
        self.inputs.exited(Exit())
        self.inputs.cleaned_up()
        self.successResultOf(gone)
        self.assertIsNone(self.core.stop_problem)
