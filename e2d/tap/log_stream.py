"""
Writes the log without waiting for its reader.

journald, a container's log driver or a terminal may stop reading. A write would then
block the reactor. The descriptor is shared with other processes, so it is not made
non-blocking: a thread writes to it.
"""

from __future__ import annotations

import atexit
import io
import os
import select
import stat
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from math import inf
from threading import Condition, Thread
from typing import TextIO

from attrs import define

from twisted.logger import Logger

from e2d.model.codes import Code
from e2d.status.warnings import StatusWarning
from e2d.support.machine.clock import boottime
from e2d.support.machine.heap import share_one_arena
from e2d.support.tree import Feature

MAX_QUEUED_BYTES = 1 << 20
"""Room for some thousand lines."""

STALL_SECONDS = 30.0
"""How long a line may wait for the reader before the status warns."""

DRAIN_SECONDS = 2.0
"""How long the last lines may delay the end of the process."""


class LogStream(io.TextIOBase):
    """
    A text stream that queues its lines. Once the queue is full, it drops new lines
    until the queue is empty, and then logs their number.

    :ivar dropped: the number of lines that were dropped, and not yet reported.
    :ivar writing_since: the `boottime` at which the current write began, if any.
    """

    _log = Logger()

    def __init__(self, stream: TextIO) -> None:
        self.dropped = 0
        self.writing_since = inf
        self._stream = stream
        self._queue: deque[bytes] = deque()
        self._queued_bytes = 0
        self._changed = Condition()

    def fileno(self) -> int:
        """The descriptor that the lines are written to."""
        return self._stream.fileno()

    def write(self, text: str) -> int:
        """Queue or drop the text. Any thread may call this."""
        data = text.encode(self._stream.encoding, "backslashreplace")
        with self._changed:
            if self.dropped or self._queued_bytes > MAX_QUEUED_BYTES:
                self.dropped += text.count("\n")
                return len(text)
            self._queue.append(data)
            self._queued_bytes += len(data)
            self._changed.notify_all()
        return len(text)

    def start(self) -> None:
        """Start to write."""
        Thread(target=self._write_queue, name="log", daemon=True).start()

    def drain(self, seconds: float = DRAIN_SECONDS) -> None:
        """Wait until all lines are written, or the time is up."""
        with self._changed:
            self._changed.wait_for(lambda: not self._queue, seconds)

    def _write_queue(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._queue)
            self.writing_since = boottime()
            with suppress(OSError):  # the reader is gone
                self._send(self._queue[0])
            self.writing_since = inf
            with self._changed:
                self._queued_bytes -= len(self._queue.popleft())
                if self.dropped and not self._queue:
                    count, self.dropped = self.dropped, 0
                    self._log.warn(
                        "Dropped {count} lines, because the log was not being read",
                        count=count,
                    )
                self._changed.notify_all()

    def _send(self, data: bytes) -> None:
        while data:
            try:
                data = data[os.write(self.fileno(), data) :]
            except BlockingIOError:  # another process has made it non-blocking
                select.select([], [self.fileno()], [])


def queued(stream: TextIO) -> LogStream | None:
    """Start a queue in front of a stream; None for a file, which has no reader."""
    try:
        if stat.S_ISREG(os.fstat(stream.fileno()).st_mode):
            return None
    except (OSError, AttributeError):  # it is closed, or has no descriptor
        return None
    log = LogStream(stream)
    share_one_arena()
    log.start()
    atexit.register(log.drain)
    return log


@define(eq=False, repr=False, kw_only=True)
class LogCheck(Feature):
    """Warns in the status while the reader stalls, since the log cannot say so."""

    _stream: LogStream
    _seconds: Callable[[], float] = boottime

    def warnings(self) -> Iterator[StatusWarning]:
        """Yield the warning, if a line waits for long or lines are being dropped."""
        count = self._stream.dropped
        if count or self._seconds() > self._stream.writing_since + STALL_SECONDS:
            yield StatusWarning(
                Code.LOG_STALLED,
                f"e2d's log is not being read ({count} lines dropped so far)",
                remedy="check journald, or the container's log driver",
            )
