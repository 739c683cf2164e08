"""
How e2db waits: by blocking the thread, or on the event loop of Twisted or asyncio.

Note [One core]
---------------
All of e2db is coroutines, and in the end they await only the methods of a `Runtime`.
Those of `Blocking` block and never suspend, so a single step runs a coroutine to its
end, without an event loop. Those of `Async` await the futures of txaio.
"""

from __future__ import annotations

import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from typing import Any

from attrs import define, field, frozen

from e2d.e2db.errors import UsageError
from e2d.rpc.channel import GrpcChannel
from e2d.rpc.errors import CallError
from e2d.rpc.methods import Fields, Metadata, Method, Reply


@define(eq=False)
class Event:
    """Something that happens once, in any thread, and that any runtime can wait for."""

    is_set: bool = field(default=False, init=False)
    _callbacks: set[Callable[[], object]] = field(factory=set, init=False)

    def set(self) -> None:
        """
        Mark this one-time event as set, and wake the threads and tasks that wait for
        it.
        """
        self.is_set = True
        for callback in self._callbacks.copy():
            callback()

    @contextmanager
    def calling(self, callback: Callable[[], object]) -> Iterator[None]:
        """
        A context manager that calls ``callback``, at least once, if this `Event` is set
        before the ``with`` block ends.
        """
        self._callbacks.add(callback)
        try:
            if self.is_set:
                callback()
            yield
        finally:
            self._callbacks.discard(callback)


class Runtime(ABC):
    """
    The clock, and the way to wait for events and calls: by blocking, or on an event
    loop. See Note [One core].
    """

    def now(self) -> float:
        """Seconds on a clock that never jumps."""
        return time.monotonic()  # noqa: TID251 - this is the clock that is injected

    @abstractmethod
    def run(self, coroutine: Coroutine[Any, Any, Any]) -> object:
        """Start a coroutine, and return its result or a future of it."""

    def run_with_undo[R](
        self, coroutine: Coroutine[Any, Any, R], _undo: Callable[[R], None]
    ) -> object:
        """
        Start a coroutine like `run`. If a cancellation keeps the result from the
        caller, the undo function gets it instead.
        """
        return self.run(coroutine)

    @abstractmethod
    async def wait(self, event: Event, seconds: float) -> None:
        """Wait until an event is set, or some seconds have passed; may be infinite."""

    @abstractmethod
    async def call(
        self,
        channel: GrpcChannel,
        method: Method,
        fields: Fields,
        seconds: float,
        metadata: Metadata,
    ) -> Reply:
        """
        Make one call to etcd.

        :raises CallError: it failed.
        """


class Blocking(Runtime):
    """
    The runtime whose operations block the calling thread and return their results.
    """

    def run[R](self, coroutine: Coroutine[Any, Any, R]) -> R:
        """Run a coroutine to its end."""
        try:
            coroutine.send(None)
        except StopIteration as stop:
            result: R = stop.value
            return result
        coroutine.close()
        raise UsageError("a blocking connection can't await: use connect_asyncio()")

    async def wait(self, event: Event, seconds: float) -> None:
        """Block the thread until the event is set or the time has passed."""
        asleep = threading.Lock()  # see Note [Exceptions from signals]
        asleep.acquire()

        def wake() -> None:
            with suppress(RuntimeError):  # it was called before
                asleep.release()

        timeout = -1 if seconds > threading.TIMEOUT_MAX else max(seconds, 0)
        with event.calling(wake):
            asleep.acquire(timeout=timeout)

    async def call(
        self,
        channel: GrpcChannel,
        method: Method,
        fields: Fields,
        seconds: float,
        metadata: Metadata,
    ) -> Reply:
        """Call etcd, and block the thread until it replies."""
        return channel.call_blocking(method, fields, seconds, metadata)


@frozen
class Async(Runtime):
    """
    The runtime whose operations start at once, and return a Deferred or a future.

    :param txaio: txaio's API for one event loop. txaio's global choice of a framework
        is left to the program.
    :param call_from_thread: calls a function in the thread of the event loop.
    """

    _txaio: Any
    _call_from_thread: Callable[..., object]

    def run(self, coroutine: Coroutine[Any, Any, Any]) -> object:
        """Run a coroutine on the event loop."""
        return self._txaio.as_future(lambda: coroutine)

    async def wait(self, event: Event, seconds: float) -> None:
        """Wait on the event loop until the event is set or the time has passed."""
        future = self._txaio.create_future()
        timer = None
        if seconds <= threading.TIMEOUT_MAX:
            timer = self._txaio.call_later(max(seconds, 0), self._resolve, future, None)
        try:
            with event.calling(lambda: self._resolve_from_thread(future, None)):
                await future
        finally:
            if timer is not None:
                with suppress(ValueError):  # Twisted's AlreadyCalled
                    timer.cancel()

    async def call(
        self,
        channel: GrpcChannel,
        method: Method,
        fields: Fields,
        seconds: float,
        metadata: Metadata,
    ) -> Reply:
        """Call etcd and await gRPC's future, which uses no thread of its own."""
        future = self._txaio.create_future()
        cancel = channel.call(
            method,
            fields,
            seconds,
            metadata,
            lambda *outcome: self._resolve_from_thread(future, outcome),
        )
        try:
            code, details, reply = await future
        except BaseException:
            cancel()
            raise
        if code is not None:
            raise CallError(code, details)
        return reply

    def _resolve_from_thread(self, future: object, result: object) -> None:
        with suppress(RuntimeError):  # asyncio's loop is closed: nobody waits
            self._call_from_thread(self._resolve, future, result)

    def _resolve(self, future: object, result: object) -> None:
        if not self._txaio.is_called(future):
            self._txaio.resolve(future, result)


@frozen
class Twisted(Async):
    """The runtime on Twisted's reactor, whose operations return Deferreds."""

    def run(self, coroutine: Coroutine[Any, Any, Any]) -> object:
        """Run a coroutine. txaio's way causes a warning from Python 3.14 on."""
        from twisted.internet.defer import Deferred  # noqa: PLC0415 - only if it is used

        return Deferred.fromCoroutine(coroutine)
