"""Mutual exclusion among the threads or tasks that share a connection."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Awaitable, Callable, Hashable
from typing import TypeVar

from attrs import define, field

from e2d.e2db.errors import NotFound, Refused, Unavailable, UniqueViolation
from e2d.e2db.kv.runtime import Event, Runtime

_R = TypeVar("_R")


@define(eq=False)
class Mutexes:
    """
    Named mutexes, each of which is granted in the order of the requests.

    :param timeout: a wait fails if etcd has answered no work for so many seconds.
    """

    _runtime: Runtime
    _timeout: float
    _queues: dict[Hashable, deque[Event]] = field(factory=dict, init=False)
    _guard: threading.RLock = field(factory=threading.RLock, init=False)
    _answers: int = field(default=0, init=False)

    async def run(self, name: Hashable, work: Callable[[], Awaitable[_R]]) -> _R:
        """
        Do some work after all earlier work of the same name.

        :raises Unavailable: the earlier work makes no progress.
        """
        granted = Event()
        with self._guard:
            queue = self._queues.setdefault(name, deque())
            queue.append(granted)
            is_first = len(queue) == 1
        try:
            if not is_first:
                await self._wait(granted)
            result = await work()
        except (NotFound, UniqueViolation, Refused):
            self._answers += 1
            raise
        else:
            self._answers += 1
            return result
        finally:
            with self._guard:
                queue.remove(granted)
                if queue:
                    queue[0].set()
                else:
                    del self._queues[name]

    async def _wait(self, granted: Event) -> None:
        seen = None
        while not granted.is_set:
            if seen == self._answers:
                raise Unavailable(
                    f"waited {self._timeout:g} s for an earlier call on this"
                    " connection: check that etcd is healthy, that no migration runs,"
                    " and that no function in update() calls e2db"
                )
            seen = self._answers
            await self._runtime.wait(granted, self._timeout)
