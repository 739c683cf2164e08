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
"""

from __future__ import annotations

import _thread
import os
import sys
import threading
import weakref
from collections.abc import Callable
from functools import cache
from importlib import import_module
from queue import SimpleQueue
from typing import Any, TypeVar

from e2d.e2db.errors import UsageError

_R = TypeVar("_R")

_LOCK_AT_IMPORT = threading.Lock


class Worker:
    """A thread that calls functions. It ends when this object is garbage collected."""

    def __init__(self) -> None:
        self.jobs: SimpleQueue[Any] = SimpleQueue()
        self.outcomes: SimpleQueue[list[Any]] = SimpleQueue()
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
        # gevent.Timeout and kill() raise in any greenlet.
        self._for_all_threads = _uses_gevent()

    def run(self, job: Callable[[], _R]) -> _R:
        """Call a function, which runs to its end even if the caller is interrupted."""
        is_main = threading.get_ident() == threading.main_thread().ident
        are_gone = sys.is_finalizing() or self._pid != os.getpid()
        if are_gone or not (is_main or self._for_all_threads):
            return job()
        try:
            worker = self._idle.pop() if self._idle else Worker()
        except RuntimeError as error:
            if "new thread" not in str(error):
                raise
            return job()  # Python 3.12 starts no thread in an atexit function
        worker.jobs.put(job)
        outcome = worker.outcomes.get()
        self._idle.append(worker)
        if outcome[1] is not None:
            raise outcome.pop()  # a variable would make a cycle with the traceback
        result: _R = outcome[0]
        return result

    def close(self) -> None:
        """End the idle threads."""
        self._idle.clear()


def prepare_green_threads() -> None:
    """Turn on gRPC's support for gevent if need be, and refuse what would hang."""
    eventlet = sys.modules.get("eventlet.patcher")
    if eventlet is not None and eventlet.is_monkey_patched("thread"):
        raise UsageError("gRPC does not work with eventlet: use gevent or threads")
    if _uses_gevent():
        if threading.Lock is not _LOCK_AT_IMPORT:
            raise UsageError(
                "e2db was imported before gevent patched Python: call"
                " gevent.monkey.patch_all() first, or run gunicorn without --preload"
            )
        _init_gevent()


def _uses_gevent() -> bool:
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_module_patched("threading"))


@cache
def _init_gevent() -> None:
    import_module("grpc.experimental.gevent").init_gevent()
