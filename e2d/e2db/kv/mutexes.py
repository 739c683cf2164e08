"""Mutual exclusion among the threads or tasks that share a connection."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Awaitable, Callable, Hashable

from attrs import define, field

from e2d.e2db.errors import Conflict, Error, OutcomeUnknown, Unavailable, UsageError
from e2d.e2db.kv.runtime import Blocking, Event, Runtime
from e2d.e2db.kv.threads import late, refuse_at_exit


@define(eq=False)
class _Request:
    """
    A place in the queue of a mutex.

    :ivar earlier_failure: the error with which the previous holder gave up.
    """

    thread: int = field(factory=late("get_ident"))
    granted: Event = field(factory=Event)
    earlier_failure: Error | None = None


@define(eq=False)
class Mutexes:
    """
    Named mutexes, each of which is granted in the order of the requests.

    :param timeout: a waiter fails if etcd answers no call for this many seconds. It
        also fails if it has waited this long, and the holder before it gives up after
        conflicts or unanswered calls. So the timeouts of queued callers don't add up.
    :ivar answers: to be incremented with each answer from etcd.
    :ivar failures: to be incremented with each call that gets no answer.
    """

    _runtime: Runtime
    _timeout: float
    answers: int = field(default=0, init=False)
    failures: int = field(default=0, init=False)
    _queues: dict[Hashable, deque[_Request]] = field(factory=dict, init=False)
    _awaited: dict[int, deque[_Request]] = field(factory=dict, init=False)
    _guard: threading.RLock = field(factory=late("RLock"), init=False)

    async def run[R](self, name: Hashable, work: Callable[[], Awaitable[R]]) -> R:
        """
        Call ``work`` while holding the named mutex, after all who asked for it earlier.

        :raises Unavailable: the earlier work gets no answer.
        :raises Conflict: the earlier work has given up after conflicts.
        """
        request = _Request()
        failure = None
        try:
            with self._guard:
                queue = self._queues.setdefault(name, deque())
                queue.append(request)
                is_first = len(queue) == 1
            if not is_first:
                refuse_at_exit()
                self._refuse_deadlock(request, queue)
                await self._wait(request)
            return await work()
        except (Conflict, Unavailable, OutcomeUnknown) as error:
            failure = error
            raise
        finally:
            try:
                self._leave(name, request, failure)
            except BaseException:  # see Note [Exceptions from signals]
                self._leave(name, request, failure)
                raise

    def _leave(self, name: Hashable, request: _Request, failure: Error | None) -> None:
        """Take a request out of its queue, and wake the next holder. Idempotent."""
        with self._guard:
            self._awaited.pop(request.thread, None)
            queue = self._queues.get(name, deque())
            if len(queue) > 1 and queue[0] is request:
                queue[1].earlier_failure = failure
            if request in queue:
                queue.remove(request)
            if queue:
                queue[0].granted.set()
            else:
                self._queues.pop(name, None)

    def _refuse_deadlock(self, request: _Request, queue: deque[_Request]) -> None:
        """
        Raise `UsageError` if waiting for this mutex would deadlock threads.

        Asynchronous tasks share one thread, and are not checked.
        """
        if not isinstance(self._runtime, Blocking):
            return
        with self._guard:
            if queue[0] is request:
                return
            holder = queue[0].thread
            while holder != request.thread:
                awaited = self._awaited.get(holder)
                if awaited is None or awaited[0].thread == holder:
                    self._awaited[request.thread] = queue
                    return
                holder = awaited[0].thread
        raise UsageError(
            "this call would deadlock with the call that it runs in: a function in "
            "update() must neither write nor use its transaction"
        )

    async def _wait(self, request: _Request) -> None:
        began = self._runtime.now()
        failures = self.failures
        last_answers = None
        while not request.granted.is_set:
            if last_answers == self.answers:
                raise self._unavailable()
            last_answers = self.answers
            await self._runtime.wait(request.granted, self._timeout)
        failure = request.earlier_failure
        if failure is None or self._runtime.now() - began < self._timeout:
            return
        if isinstance(failure, Conflict):
            raise Conflict(str(failure))
        if self.failures != failures:  # otherwise it is a function's own error
            raise self._unavailable()

    def _unavailable(self) -> Error:
        return Unavailable(
            f"waited {self._timeout:g} s for an earlier call on this connection:"
            " check that etcd is healthy, and that no function in update() waits"
        )
