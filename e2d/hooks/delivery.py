"""
Queues the events for one hook, and delivers them with retries.

The control loop only ever adds to the queue.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from random import Random
from typing import Any

from attrs import define, field, frozen

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from e2d.advice.problem import Problem
from e2d.model.codes import Code
from e2d.model.events import EventKind
from e2d.status.events import Event, one_line
from e2d.status.warnings import StatusWarning
from e2d.support.deadlines import TimedOut, within
from e2d.support.services import Backoff, InterruptibleService

ATTEMPT_SECONDS = 30.0
"""
The time limit of one attempt to deliver an event to a hook.

It is enough for a cloud's command line program to change a DNS record.
"""

GIVE_UP_SECONDS = 900.0
"""
The age in seconds at which an event that cannot be delivered to a hook is dropped, so
that it holds up no others.
"""

MAX_QUEUE = 100

STOP_SECONDS = 3.0
"""
Seconds that a hook gets at shutdown to receive the remaining events.

One of these may report the halt that makes e2d exit.
"""

WARNING_SECONDS = 3600.0
"""
Seconds for which the status warns after a hook has failed.

The warning expires because the next event, which would show that the hook works, may be
weeks away.
"""

_RETRIES = Backoff(initial=1.0, maximum=60.0)
_IDLE_SECONDS = 86400.0

_FASTER = "find out what the hook's program or server waits for, and make it faster"


class HookFailed(Exception):
    """
    An event could not be delivered to a hook.

    :ivar reason: the cause, without the hook's URL or arguments.
    :ivar output: the end of a command's error output, which may contain anything.
    :ivar remedy: what to do about the cause, if that is known.
    """

    def __init__(
        self, reason: str, output: str = "", *, remedy: str | None = None
    ) -> None:
        super().__init__(Problem(reason, remedy))
        self.remedy = remedy
        self.reason = reason
        self.output = one_line(output)


type Send = Callable[[Event], Coroutine[Any, Any, None]]
"""
A function that makes one attempt to deliver an event to a hook.

The attempt can be cancelled. It raises `HookFailed` if it fails.
"""


@frozen(kw_only=True)
class _FailedAttempt:
    """A failure to deliver an event to a hook, with its time on the reactor's clock."""

    seconds: float
    error: HookFailed
    event_kind: str


@frozen(eq=False)
class _Queued:
    event: Event
    since: float

    @property
    def has_endpoints(self) -> bool:
        return self.event.event == EventKind.ENDPOINTS_CHANGED


@define(eq=False, repr=False, kw_only=True)
class Delivery(InterruptibleService):
    """
    Delivers cluster events to one hook (a program or URL), one at a time and in order.

    Events that list etcd's endpoints describe a state. So newer ones replace those that
    still wait, and the newest are never dropped.

    :ivar label: what messages call the hook.
    :ivar failures: failed attempts, and events that the queue had no room for.
    """

    label: str
    _send: Send
    _random: Random
    _log: Logger = field(factory=Logger)
    failures: int = field(default=0, init=False)
    _queue: list[_Queued] = field(factory=list, init=False)
    _failures_in_a_row: int = field(default=0, init=False)
    _dropped: int = field(default=0, init=False)
    _failure: _FailedAttempt | None = field(default=None, init=False)
    _deadline: IDelayedCall | None = field(default=None, init=False)

    def add(self, event: Event) -> None:
        """Queue an event for delivery to the hook, and return at once."""
        new = _Queued(event, self._clock.seconds())
        was_idle = not self._queue
        if new.has_endpoints:
            self._queue = [queued for queued in self._queue if not queued.has_endpoints]
        self._queue.append(new)
        if len(self._queue) > MAX_QUEUE:
            self._queue.remove(
                next(queued for queued in self._queue if not queued.has_endpoints)
            )
            self._dropped += 1
            if not self._failures_in_a_row:
                slow = HookFailed("it is too slow for the events", remedy=_FASTER)
                self._failed(slow, event)
            else:
                self.failures += 1
        if was_idle:
            # The event that failed was given up, perhaps long ago.
            self._failures_in_a_row = 0
            self._repeater.wake()

    def warning(self) -> StatusWarning | None:
        """A status warning if the hook's last attempt failed recently; else None."""
        if self._failure is None:
            return None
        error = self._failure.error
        kind = self._failure.event_kind
        if self._clock.seconds() - self._failure.seconds >= WARNING_SECONDS:
            return None
        counts = f"events waiting: {len(self._queue)}, dropped: {self._dropped}"
        text = f"{self.label} fails: {error.reason} (event: {kind}; {counts})"
        output = error.output.replace('"', "'")
        private = f'{text}: "{output}"' if output else None
        return StatusWarning(Code.HOOK, text, private, remedy=error.remedy)

    async def finish(self) -> None:
        """
        Stop delivering events to the hook. Unless the hook is failing, first allow a
        moment to deliver the queued events.
        """
        if self._queue and not self._failures_in_a_row:
            grace_ended: Deferred[None] = Deferred()
            self._deadline = self._clock.callLater(
                STOP_SECONDS, grace_ended.callback, None
            )
            await grace_ended
        await self.stopService()
        self._log_lost(len(self._queue))

    def hand_over(self, wants: Callable[[str], bool]) -> list[Event]:
        """
        Stop delivering to the hook at once, and return the queued events whose kind
        ``wants`` accepts.
        """
        wanted = [queued.event for queued in self._queue if wants(queued.event.event)]
        self._log_lost(len(self._queue) - len(wanted))
        self.stopService()  # type: ignore[unused-awaitable] # it ends at once
        return wanted

    def _log_lost(self, count: int) -> None:
        if count:
            self._log.warn(
                "Stopped {hook}; events that it did not get: {count}",
                hook=self.label,
                count=count,
            )

    async def _turn(self) -> float:
        pause = await self._attempt(self._queue[0]) if self._queue else 0.0
        if self._deadline and self._deadline.active() and (pause or not self._queue):
            self._deadline.reset(0)
        return pause if self._queue else _IDLE_SECONDS

    async def _attempt(self, first: _Queued) -> float:
        """
        Try to deliver a queued event to the hook; return the seconds until the next
        attempt.
        """
        if (error := await self._try(first.event)) is None:
            self._remove(first)
            if self._failure is not None:
                self._log.info("Events reach {hook} again", hook=self.label)
            self._failure = None
            self._failures_in_a_row = 0
            self._dropped = 0
            return 0.0
        self._failed(error, first.event)
        pause = _RETRIES.delay(self._failures_in_a_row, self._random)
        if self._clock.seconds() - first.since < GIVE_UP_SECONDS:
            return pause
        if not self._remove(first):
            return 0.0
        if first.has_endpoints:
            self._queue.append(first)
            return pause
        self._dropped += 1
        self._log.warn(
            "Gave up on passing the event {kind} to {hook}",
            kind=first.event.event,
            hook=self.label,
        )
        return 0.0

    async def _try(self, event: Event) -> HookFailed | None:
        try:
            await within(self._clock, ATTEMPT_SECONDS, self._send(event))
        except TimedOut:
            reason = f"it timed out: it did not finish in {ATTEMPT_SECONDS:g} s"
            return HookFailed(reason, remedy=_FASTER)
        except HookFailed as error:
            return error
        except CancelledError:
            raise
        except Exception as error:  # noqa: BLE001 - its message may have the URL
            return HookFailed(f"an unexpected {type(error).__name__}, a bug in e2d")
        return None

    def _remove(self, queued: _Queued) -> bool:
        """
        Remove an event from the hook's delivery queue.

        :return: False if it was replaced or dropped during the attempt to deliver it.
        """
        is_queued = queued in self._queue
        if is_queued:
            self._queue.remove(queued)
        return is_queued

    def _failed(self, error: HookFailed, event: Event) -> None:
        if self._failure is None or self._failure.error.reason != error.reason:
            self._log.warn(
                "{code}: {hook} fails: {reason} (event: {kind})",
                kind=event.event,
                code=Code.HOOK.value,
                hook=self.label,
                reason=": ".join(filter(None, [error.reason, error.output])),
            )
        self.failures += 1
        self._failures_in_a_row += 1
        self._failure = _FailedAttempt(
            seconds=self._clock.seconds(), error=error, event_kind=event.event
        )
