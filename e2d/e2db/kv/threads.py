"""
Keeps signal handlers out of gRPC, and makes gRPC work with gevent's threads.

Note [Exceptions from signals]
------------------------------
Python runs signal handlers in the main thread, at the start of a function or after a
call. An exception there can leave a ``threading.Condition`` locked for ever, because
its ``__enter__`` and ``__exit__`` are written in Python. gRPC has one for each channel,
and ``threading.Event`` and ``Thread.start`` use one too.

So the main thread leaves these to a `Worker`. It uses only ``SimpleQueue`` and plain
locks in ``with`` statements, which are written in C.

Note [Calls at exit]
--------------------
After the ``atexit`` functions, Python stops all other threads wherever they are. Only
then does it close suspended generators and call ``__del__`` methods. A stopped thread
may hold the channel's lock, for which a call would wait for ever. That can be a thread
with a call under way, or gRPC's own, which outlasts a watch by an unknown time. New
threads never start, so a search, a lease or a watch would hang too. All these calls are
refused.

Note [Green threads]
--------------------
gevent may patch ``threading`` and ``queue`` after e2db is imported, as with gunicorn's
``--preload``. So locks and queues are looked up there when they are made. It may also
patch only ``queue``, and its queues do not work between native threads.
"""

from __future__ import annotations

import _thread
import os
import queue
import sys
import threading
import weakref
from collections.abc import Callable
from functools import cache
from importlib import import_module
from queue import SimpleQueue
from typing import Any

from e2d.e2db.errors import UsageError

_POOL_SECONDS = 0.25
"""
The longest wait for gRPC's task in gevent's pool, which ends after the last channel.
If the process forks meanwhile, the child hangs in ``gevent_increment_channel_count``.
"""

_OPEN_UNDER_GEVENT: weakref.WeakSet[Workers] = weakref.WeakSet()


class Worker:
    """A thread that calls functions. It ends when this object is garbage collected."""

    def __init__(self) -> None:
        self.jobs = new_queue()
        self.outcomes = new_queue()
        end = weakref.ref(self, self.jobs.put)
        _thread.start_new_thread(_work, (self.jobs, self.outcomes, end))


def _work(jobs: SimpleQueue[Any], outcomes: SimpleQueue[Any], end: object) -> None:
    while (job := jobs.get()) is not end:
        try:
            outcomes.put([job(), None])
        except BaseException as error:  # noqa: BLE001 - the caller raises it
            outcomes.put([None, error])
        del job


class Workers:
    """The threads that work for the main thread; see Note [Exceptions from signals]."""

    def __init__(self) -> None:
        self._idle: list[Worker] = []
        self._pid = os.getpid()
        self._gevent_thread = threading.get_native_id() if _uses_gevent() else None
        if _uses_gevent():
            _OPEN_UNDER_GEVENT.add(self)

    def run[R](self, job: Callable[[], R]) -> R:
        """Call a function, which runs to its end even if the caller is interrupted."""
        are_gone = sys.is_finalizing() or self._pid != os.getpid()
        if are_gone or not self._serves_caller():
            return job()
        worker = self._idle.pop() if self._idle else Worker()
        worker.jobs.put(job)
        outcome = worker.outcomes.get()
        self._idle.append(worker)
        if outcome[1] is not None:
            raise outcome.pop()  # a variable would make a cycle with the traceback
        result: R = outcome[0]
        return result

    def close(self) -> None:
        """End the idle threads."""
        self._idle.clear()
        is_last = set(_OPEN_UNDER_GEVENT) == {self}
        _OPEN_UNDER_GEVENT.discard(self)
        if is_last and self._serves_caller():
            gevent = import_module("gevent")
            with gevent.Timeout(_POOL_SECONDS, False):
                gevent.get_hub().threadpool.join()

    def _serves_caller(self) -> bool:
        if _uses_gevent():  # gevent.Timeout and kill() raise in any greenlet
            return threading.get_native_id() == self._gevent_thread
        is_main = threading.get_ident() == threading.main_thread().ident
        return is_main and not _uses_eventlet()


def late(name: str) -> Callable[[], Any]:
    """A function of ``threading``, found at each call; see Note [Green threads]."""
    return lambda: getattr(threading, name)()  # noqa: PLW0108 - it must be late


def new_queue() -> SimpleQueue[Any]:
    """A queue for the kind of threads in use; see Note [Green threads]."""
    kind: type[SimpleQueue[Any]] = queue.SimpleQueue
    if (monkey := sys.modules.get("gevent.monkey")) and not _uses_gevent():
        kind = monkey.get_original("queue", "SimpleQueue")
    return kind()


def prepare_green_threads() -> None:
    """Turn on gRPC's support for gevent if need be."""
    if _uses_gevent():
        _init_gevent()


def refuse_at_exit() -> None:
    """Raise ``UsageError`` if other threads have stopped; see Note [Calls at exit]."""
    if sys.is_finalizing():
        raise UsageError(
            "Python is exiting, and has stopped the threads that this call needs: make"
            " the call earlier, or in an atexit function"
        )


def check_can_watch() -> None:
    """Refuse under eventlet, where an open gRPC stream stops all threads."""
    if _uses_eventlet():
        raise UsageError(
            "under eventlet, gRPC hangs in a watch or a wait for a lock: use gevent or"
            " threads"
        )


def _uses_eventlet() -> bool:
    patcher = sys.modules.get("eventlet.patcher")
    return patcher is not None and bool(patcher.is_monkey_patched("thread"))


def _uses_gevent() -> bool:
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_module_patched("threading"))


@cache
def _init_gevent() -> None:
    import_module("grpc.experimental.gevent").init_gevent()
