"""Prefetches from a store concurrently, since remote requests are mostly waiting."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Coroutine, Iterable
from typing import Any

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

WIDE = 24
"""The number of concurrent store requests for a restore or a command."""

NARROW = 4
"""The number of concurrent store requests for a daemon's routine work."""

BYTES_PER_CALL = 16 * 1024 * 1024 // WIDE


class CallsAhead[K, T]:
    """
    Prefetches from the snapshot store: runs a known sequence of calls concurrently,
    before their results are needed.

    The caller must call `close`.

    It makes one call at a time until the first succeeds. So if the store hangs, each
    new instance blocks only one thread.

    :param plan: the argument of each call and the size of its result in bytes, in
        order.
    :param width: the maximum number of results that are being fetched or wait to be
        used. If there are several, their total size is at most ``width`` times
        `BYTES_PER_CALL`.
    """

    def __init__(
        self,
        call: Callable[[K], Coroutine[Any, Any, T]],
        plan: Iterable[tuple[K, int]],
        width: int = WIDE,
    ) -> None:
        self._call = call
        self._plan = deque(plan)
        self._max_width = width
        self._width = 1
        self._begun = deque[tuple[K, int, Deferred[T]]]()

    def is_next(self, key: K) -> bool:
        """Whether ``key`` is the argument of the next call in the plan."""
        upcoming = self._begun or self._plan
        if not upcoming:
            return False
        next_key = upcoming[0][0]
        return next_key == key

    def has_succeeded(self, key: K) -> bool:
        """Whether ``key`` is next, and `result` would return for it at once."""
        if not self._begun or not self.is_next(key):
            return False
        _key, _size, answer = self._begun[0]
        return answer.called and not isinstance(answer.result, Failure)

    async def result(self, key: K) -> T:
        """The result for ``key``: prefetched if next in the plan, else fetched now."""
        if not self.is_next(key):
            return await self._call(key)
        while self._plan and self._has_room():
            later, size = self._plan.popleft()
            self._begun.append((later, size, Deferred.fromCoroutine(self._call(later))))
        _key, _size, answer = self._begun.popleft()
        result = await answer
        self._width = self._max_width
        return result

    def _has_room(self) -> bool:
        _next_key, next_size = self._plan[0]
        held = next_size + sum(size for _key, size, _answer in self._begun)
        fits = len(self._begun) < self._width and held <= self._width * BYTES_PER_CALL
        return fits or not self._begun

    def close(self) -> None:
        """
        Cancel the prefetching calls whose results were not used, and drop their errors.
        """
        self._plan.clear()
        while self._begun:
            _key, _size, answer = self._begun.pop()
            answer.addErrback(lambda _failure: None).cancel()
