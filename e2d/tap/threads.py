"""Threads for calls that may block for ever."""

from __future__ import annotations

from threading import Thread
from typing import Any

from twisted.python.threadpool import ThreadPool

__all__ = ["DaemonThreadPool"]


class _DaemonThread(Thread):
    def __init__(self, *arguments: Any, **options: Any) -> None:  # noqa: ANN401 - as of any
        super().__init__(*arguments, **options, daemon=True)


class DaemonThreadPool(ThreadPool):
    """Its threads don't keep the process alive, even while they block."""

    threadFactory = _DaemonThread

    def stop_without_waiting(self) -> None:
        """Let each thread end when its call returns."""
        _DaemonThread(target=self.stop).start()
