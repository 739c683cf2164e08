"""Pools of threads for calls that block, some of them for ever."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from threading import Thread
from typing import Any

from twisted.internet.threads import deferToThreadPool
from twisted.python.threadpool import ThreadPool

from e2d.interfaces import IDaemonReactor
from e2d.support.machine.heap import share_one_arena

MAX_THREADS = 48
"""
The maximum number of threads in a pool for the blocking calls of backups.

Three upload the parts of a file. One each runs a drill, writes the heartbeat, writes a
claim, and checks the store. Downloading ahead takes 24 for a drill, 4 for merging the
change log, and 4 for each of two checks of that log. The others are for calls that were
cancelled and still hang.
"""


class ShrinkingThreadPool(ThreadPool):
    """
    A thread pool that ends idle threads; Twisted's keeps all that it ever started.

    :ivar spares: how many idle threads are kept.
    """

    spares = 1

    def callInThreadWithCallback(self, *arguments: Any, **options: Any) -> None:  # noqa: ANN401 - as of any
        """
        End surplus idle threads, and run a function in the pool.

        A spare is kept, since the next call may come before this one's thread is
        idle.
        """
        for _ in self.waiters[1 + self.spares :]:  # one is for this call
            self.stopAWorker()
        self.threads = [thread for thread in self.threads if thread.is_alive()]
        super().callInThreadWithCallback(*arguments, **options)


class DaemonThreadPool(ShrinkingThreadPool):
    """
    A thread pool whose threads don't keep the process alive, even while they block.
    """

    threadFactory = staticmethod(partial(Thread, daemon=True))  # type: ignore[assignment]

    def start(self) -> None:
        """
        Start the thread pool, with all threads sharing one malloc arena to save memory.

        That matters for command-line tools as well as the daemon: a download in
        parallel parts would otherwise take 40 MB more.
        """
        share_one_arena()
        super().start()

    def stop_without_waiting(self) -> None:
        """Stop the pool in the background: each thread ends when its call returns."""
        Thread(target=self.stop, daemon=True).start()


class SnapshotThreads:
    """
    Threads for the blocking calls of snapshots.

    :ivar threads: the pool, which the caller starts.
    """

    def __init__(self, reactor: IDaemonReactor) -> None:
        self.reactor = reactor
        self.threads = DaemonThreadPool(
            minthreads=0, maxthreads=MAX_THREADS, name="snapshots"
        )

    async def run[T](self, function: Callable[[], T]) -> T:
        """Call a blocking function in a thread of the pool, and return its result."""
        return await deferToThreadPool(self.reactor, self.threads, function)

    def stop(self) -> None:
        """
        Stop the backup thread pool without waiting: a store that hangs must not delay
        etcd.
        """
        self.threads.stop_without_waiting()


class StoreThreads(SnapshotThreads):
    """A separate thread pool for calls to a snapshot store, since these may hang."""

    async def run[T](self, function: Callable[[], T]) -> T:
        """
        Call a blocking function in a thread, unless it is cancelled while queued.

        A cancelled call would otherwise reach the store late.
        """
        waiting = [function]
        try:
            return await super().run(lambda: waiting.pop()())  # noqa: PLW0108 - in the thread
        finally:
            waiting.clear()
