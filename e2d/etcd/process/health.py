"""Health checks of the etcd process: frequent until it is ready, then regular."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Protocol

from attrs import define, field

from twisted.internet import defer
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from e2d.interfaces import EtcdDenied, EtcdError
from e2d.model import EtcdStatus

type Probe = Callable[[], Awaitable[EtcdStatus]]
"""Asks etcd for its status; raises `EtcdError` when there is no answer."""

_TIMEOUT_SECONDS = 5.0
_RETRY_SECONDS = 5.0

_STARTUP_INTERVALS = ((5.0, 0.02), (30.0, 0.2))
"""
How often a starting etcd is probed: pairs of (up to this age, interval), in seconds.

A start usually takes 0.4 s, and e2d should notice its end at once. With a large
database or a missing quorum a start can take hours.
"""

_SLOW_SECONDS = 1.0
"""Seconds between two probes of an etcd that is still not ready after 30 s."""


class ProbeListener(Protocol):
    """Receives the outcome of each health check of etcd."""

    def probe_answered(self, status: EtcdStatus) -> None:
        """Report that etcd answered a health check."""

    def probe_denied(self) -> None:
        """Report that etcd answered a health check with "permission denied"."""

    def probe_missed(self) -> None:
        """Report that etcd did not answer a health check in time."""


@define(eq=False, repr=False)
class HealthChecker:
    """
    Checks the health of one etcd repeatedly, by asking for its status.

    :param interval: seconds between two checks once etcd is ready.
    """

    _clock: IReactorTime
    _probe: Probe
    _interval: float
    _log: Logger = field(factory=Logger, init=False)
    _started_seconds: float = field(default=0.0, init=False)
    _ready: bool = field(default=False, init=False)
    _timer: IDelayedCall | None = field(default=None, init=False)
    _pending_probe: Deferred[None] | None = field(default=None, init=False)
    _listener: ProbeListener | None = field(default=None, init=False)

    def start(self, listener: ProbeListener) -> None:
        """Start the health checks of etcd, with the first one at once."""
        assert self._timer is None
        assert self._pending_probe is None
        self._listener = listener
        self._started_seconds = self._clock.seconds()
        self._ready = False
        self._timer = self._clock.callLater(0, self._send_probe)

    def mark_ready(self) -> None:
        """Note that etcd serves, and probe it at the regular interval from now on."""
        self._ready = True

    def stop(self) -> None:
        """Stop the health checks; the listener is not called again. Idempotent."""
        self._listener = None
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        probe = self._pending_probe
        self._pending_probe = None
        if probe is not None:
            probe.cancel()

    def _send_probe(self) -> None:
        self._timer = None
        answer = Deferred.fromCoroutine(self._status())
        in_time = answer.addTimeout(_TIMEOUT_SECONDS, self._clock)
        probe = in_time.addCallbacks(self._on_status, self._on_failure)
        # If etcd answered at once, the timer of the next probe runs already.
        self._pending_probe = None if self._timer is not None else probe

    async def _status(self) -> EtcdStatus:
        return await self._probe()

    def _on_status(self, status: EtcdStatus) -> None:
        listener = self._listener
        if listener is not None:
            self._report_reply(lambda: listener.probe_answered(status))

    def _report_reply(self, report: Callable[[], None]) -> None:
        self._pending_probe = None
        # The timer comes first, because the callback may call `stop`.
        self._schedule(self._startup_interval)
        report()
        if self._ready and self._timer is not None:
            self._timer.reset(self._interval)

    def _on_failure(self, failure: Failure) -> None:
        if self._listener is None:
            return
        if failure.check(EtcdDenied):
            self._report_reply(self._listener.probe_denied)
            return
        if not failure.check(EtcdError, defer.TimeoutError, CancelledError):
            self._log.failure(
                "The health check of etcd failed unexpectedly", failure=failure
            )
        self._pending_probe = None
        again = min(self._interval, _RETRY_SECONDS)
        self._schedule(again if self._ready else self._startup_interval)
        self._listener.probe_missed()

    @property
    def _startup_interval(self) -> float:
        passed = self._clock.seconds() - self._started_seconds
        for until, interval in _STARTUP_INTERVALS:
            if passed < until:
                return interval
        return _SLOW_SECONDS

    def _schedule(self, delay: float) -> None:
        self._timer = self._clock.callLater(delay, self._send_probe)
