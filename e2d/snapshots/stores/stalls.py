"""
Notices that a store hangs.

Note [Streams and a store that hangs]
-------------------------------------
A snapshot stream holds a read transaction in etcd. A defragmentation waits for that
transaction, and all reads of the member wait for the defragmentation. So the stream is
closed when the store has not taken a piece for some seconds. S3 takes megabytes at a
time, so there each block that the network accepts counts.

The call of the store is still awaited: its thread cannot be stopped, and another
attempt would only hang in one more. If the call succeeds after all, the store may
merely be slow. The snapshot then begins again with a longer limit. That limit ends with
the snapshot: a store that was slow an hour ago may hang now. So a store that always
pauses costs up to three short attempts for each snapshot. A copy on the local disk
would avoid them, but could fill the disk that etcd needs.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from math import inf

from attrs import define, field, frozen

from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger
from zope.interface import implementer

from e2d.advice.failure import Cause
from e2d.advice.problem import Problem
from e2d.interfaces import IUpload, StoreError
from e2d.support.repeats import RepeatFilter

OUTAGE_SECONDS = 4.0
"""
Seconds for which a request is repeated while a store reports a temporary failure.

That is less than a store may hold up etcd's snapshot stream, so a store that keeps
failing is reported with its error, and not as one that hangs.
"""

_LIMIT_GROWTH_FACTOR = 4

_MAX_LIMIT_SECONDS = 320.0
"""
The maximum number of seconds that a call to the snapshot store may go without progress
before it counts as stalled.

This is enough for 16 MiB at 55 kB a second, where a proxy or a plugin hides the
progress.
"""

_POLL_SECONDS = 1.0

_MAX_GAP_SECONDS = 120.0
"""
The maximum number of seconds between two stalled calls to the snapshot store that count
as the same hang.

This is twice the wait before a failed call is retried.
"""


def unanswered(url: str, seconds: float | None = None) -> Problem:
    """The problem and the remedy of a store that hangs, perhaps for a known time."""
    problem = f"{url} does not answer: {Cause.TIMED_OUT.words}"
    if seconds is not None:
        problem = f"{url} hangs: it has not answered for {seconds:.0f} s (timed out)"
    return Problem(problem, Cause.TIMED_OUT.remedy("the snapshot store's server"))


@define(eq=False, repr=False)
class StallWatch:
    """
    Times the calls to a snapshot store, and reports those that hang.

    See Note [Streams and a store that hangs].

    :param min_limit: seconds after which a call of a fast store has stalled.
    :ivar limit: seconds after which a call has stalled now.
    :ivar stalled_seconds: the sum of the durations of all calls that have stalled.
    """

    _clock: IReactorTime
    _url: str
    _min_limit: float
    _log: Logger = field(factory=Logger)
    limit: float = field(init=False)
    stalled_seconds: float = field(default=0.0, init=False)
    _has_warned: bool = field(default=False, init=False)
    _stalled_since: list[float] = field(factory=list, init=False)
    _unanswered_since: float = field(default=inf, init=False)
    _given_up_at: float = field(default=-inf, init=False)
    _repeats: RepeatFilter = field(init=False)

    def __attrs_post_init__(self) -> None:
        self.limit = self._min_limit
        self._repeats = RepeatFilter(self._clock)

    @property
    def problem(self) -> Problem | None:
        """A status message while a call to the snapshot store hangs; otherwise None."""
        if not self._stalled_since:
            return None
        since = min(self._unanswered_since, *self._stalled_since)
        seconds = self._clock.seconds() - since
        return unanswered(self._url, seconds)

    async def wait[T](
        self,
        call: Awaitable[T],
        on_stall: Callable[[], object] = lambda: None,
        progress: Callable[[], int] = lambda: 0,
    ) -> T:
        """
        Await a call to the snapshot store however long it takes, and report a stall.

        :param on_stall: called when it has made no progress for `limit` seconds.
        :param progress: returns a number that changes while the call gets on.
        """
        began = self._clock.seconds()
        try:
            result = await self.time(call, on_stall, progress)
        except StoreError:
            if self._clock.seconds() - began < self.limit:  # a refusal, not a timeout
                self._unanswered_since = inf
            raise
        self._unanswered_since = inf
        if self._has_warned and not self._stalled_since:
            self._has_warned = False
            self._log.info("The snapshot store {url} answers again", url=self._url)
        return result

    async def time[T](
        self,
        call: Awaitable[T],
        on_stall: Callable[[], object] = lambda: None,
        progress: Callable[[], int] = lambda: 0,
    ) -> T:
        """
        Await a call to the snapshot store. If it stalls, report that and call
        ``on_stall``.

        Unlike `wait`, this does not take the call's return as proof that the store
        answers.

        :param progress: returns a number that changes as long as the call makes
            progress.
        """
        began = self._clock.seconds()
        last_progress = progress()
        if began - self._given_up_at > _MAX_GAP_SECONDS:
            self._unanswered_since = inf
        timer: IDelayedCall

        def check() -> None:
            nonlocal began, last_progress, timer
            now = self._clock.seconds()
            if progress() != last_progress:
                began = now
                last_progress = progress()
                self._unanswered_since = inf
            if (left := began + self.limit - now) > 0:
                timer = self._clock.callLater(min(left, _POLL_SECONDS), check)
                return
            self._stalled_since.append(began)
            on_stall()
            if self._repeats.is_new("hangs"):
                self._has_warned = True
                self._log.warn("{problem}", problem=str(self.problem))

        timer = self._clock.callLater(_POLL_SECONDS, check)
        try:
            return await call
        finally:
            if timer.active():
                timer.cancel()
            else:
                self._stalled_since.remove(began)
                self._unanswered_since = min(self._unanswered_since, began)
                self._given_up_at = self._clock.seconds()
                self.stalled_seconds += self._clock.seconds() - began

    def extend(self) -> bool:
        """
        Raise the time limit after which a store call counts as stalled; return False if
        the limit is at its maximum.
        """
        before = self.limit
        self.limit = min(before * _LIMIT_GROWTH_FACTOR, _MAX_LIMIT_SECONDS)
        return self.limit > before

    def reset(self) -> None:
        """Restore the minimum time limit after which a store call counts as stalled."""
        self.limit = self._min_limit


@implementer(IUpload)
@frozen
class WatchedUpload:
    """
    An upload that reports when the store stops making progress.

    :param on_stall: called when a write has stalled.
    """

    _upload: IUpload
    _watch: StallWatch
    _on_stall: Callable[[], object]

    async def write(self, piece: bytes) -> None:
        """Append bytes to the upload, and report it if the store stalls."""
        await self._watch.wait(
            self._upload.write(piece), self._on_stall, self._progress
        )

    async def complete(self) -> None:
        """Complete the upload, and report it if the store stalls."""
        await self._watch.wait(self._upload.complete(), progress=self._progress)

    async def abort(self) -> None:
        """Abort the upload, and report it if the store stalls."""
        await self._watch.time(self._upload.abort(), progress=self._progress)

    def _progress(self) -> int:
        """The number of blocks that the upload has sent; always 0 except with S3."""
        return getattr(self._upload, "blocks_sent", 0)
