"""
Follows the file that etcd logs to, and keeps it small.

Note [A file, not a pipe]: a pipe breaks when its reader ends, and then etcd dies at its
next line. So etcd's standard output and error are a file, opened for appending, which
outlives e2d.

Note [Polling]: one ``fstat`` a second costs almost nothing, works on every file system,
and does not use one of the few inotify instances that a user may have. After etcd has
ended, `LogFollower.stop` reads the rest of the log at once.

Note [Copy, then truncate]: etcd can't switch to another file. So a log that is too
large is copied to ``etcd.log.1`` and truncated in place. Lines that etcd writes between
the two are lost.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Collection, Sequence
from typing import BinaryIO

from attrs import define, field, frozen

from twisted.internet.defer import DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from twisted.logger import LogLevel as Severity

from e2d.etcd.process.log_lines import LINE_LIMIT_BYTES, LogLevel, LogLine, parse_line
from e2d.support.files import RunInPool, open_regular, spare_bytes
from e2d.support.services import Repeater

FILE_LIMIT_BYTES = 16 * 1024 * 1024
"""The size above which etcd's log is rotated: weeks of errors, or hours of debug."""

_READ_BYTES = 256 * 1024
_BACKLOG_LIMIT_BYTES = 4 * 1024 * 1024
"""The unread bytes of etcd's log above which the reader skips to the end."""

_DRAIN_READS = 2 * _BACKLOG_LIMIT_BYTES // _READ_BYTES
"""
The most reads spent on catching up with etcd's log file: enough to reach its present
end, however fast etcd writes.
"""

_POLL_SECONDS = 1.0
_QUIET_POLL_SECONDS = 3.0
"""
Seconds between two reads of etcd's log while it is quiet.

One poll a second would take a fifth of an idle daemon's processor time.
"""

_QUIET_SECONDS = 10.0
"""Seconds without a new line after which etcd's log counts as quiet."""

_REPEAT_SECONDS = 1800.0
"""
Seconds during which e2d logs a repeated error of etcd only at the level debug.

An etcd that fails again and again repeats its errors. Etcd's own log has all of them.
"""

_RECENT_ERRORS_LIMIT = 100

_REMOVED_PANIC = "failed to find local ID in cluster members"
"""
The text of etcd's panic if a request arrives between its member's removal and its exit.

See ``IsLocalMemberLearner`` in ``membership/cluster.go``. The exit itself is reported.
"""

_SHUTDOWN_ERRORS = (
    "use of closed network connection",
    "erver closed",
    "server is stopping",
)
"""
The ends of errors that etcd logs at each stop, when it closes its own listeners.

See ``errHandler`` in
https://github.com/etcd-io/etcd/blob/v3.6.14/server/embed/etcd.go
"""


def open_log(path: str) -> int:
    """
    Open a log for etcd to write to, and create it (0600) if necessary. Blocks.

    :return: a descriptor, which the caller must close.
    :raises OSError: the log can't be opened.
    """
    flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW
    return open_regular(path, flags)


@frozen(kw_only=True)
class LogBatch:
    """
    The result of one read of etcd's log file.

    :param lines: complete lines, without their line ends; a very long one is cut off.
    :param skipped_bytes: bytes that were not read, because etcd writes too fast.
    :param more: there is more to read at once.
    """

    lines: Sequence[bytes]
    skipped_bytes: int = 0
    more: bool = False


@define(eq=False, repr=False)
class LogFile:
    """
    Reads the lines that another process adds to a log. Every method blocks.

    The file may be truncated or renamed at any time, and lines may be incomplete or
    endless.

    :param path: the path of the log.
    :param limit_bytes: a larger log is rotated.
    """

    path: str
    _limit_bytes: int = FILE_LIMIT_BYTES
    _descriptor: int | None = field(default=None, init=False)
    _offset: int = field(default=0, init=False)
    _partial: bytes = field(default=b"", init=False)
    _overlong: bool = field(default=False, init=False)

    def open(self, alternative_path: str | None = None) -> None:
        """
        Open etcd's log file; `read` returns what is added from now on.

        :param alternative_path: another path of the file, tried first:
            ``/proc/PID/fd/2`` is the file that a process writes to, even if it was
            renamed.
        :raises OSError: there is no such file.
        """
        self.close()
        flags = os.O_RDWR | os.O_CLOEXEC | os.O_NONBLOCK
        descriptor = None
        if alternative_path is not None:
            with contextlib.suppress(OSError):
                descriptor = os.open(alternative_path, flags)
        if descriptor is None:
            descriptor = os.open(self.path, flags | os.O_NOFOLLOW)
        self._descriptor = descriptor
        self._offset = os.fstat(descriptor).st_size

    def close(self) -> None:
        """Close etcd's log file. Idempotent."""
        if self._descriptor is not None:
            os.close(self._descriptor)
        self._descriptor = None
        self._partial = b""
        self._overlong = False

    def read(self) -> LogBatch:
        """
        Read the lines added to etcd's log file since the last call; rotate the file if
        it is too large.

        :raises OSError: the disk fails.
        """
        if self._descriptor is None:
            return LogBatch(lines=())
        size = os.fstat(self._descriptor).st_size
        skipped = 0
        if size < self._offset:  # another process truncated it
            self._skip_to(0)
        elif size - self._offset > _BACKLOG_LIMIT_BYTES:
            skipped = size - _READ_BYTES - self._offset
            self._skip_to(size - _READ_BYTES)
            self._overlong = True
        if size == self._offset:
            return LogBatch(lines=(), skipped_bytes=skipped)
        data = os.pread(self._descriptor, _READ_BYTES, self._offset)
        self._offset += len(data)
        more = self._offset < size
        is_tight = spare_bytes(self._descriptor) < size  # so the old copy gives way too
        limit = min(self._limit_bytes, _READ_BYTES) if is_tight else self._limit_bytes
        lines = self._split(data)
        if more and size > limit + _BACKLOG_LIMIT_BYTES:  # it may never catch up
            skipped += size - self._offset
            self._skip_to(size)
            more = False
        if not more and size > limit:
            self._rotate(self._descriptor, 2 * limit)
        return LogBatch(lines=lines, skipped_bytes=skipped, more=more)

    def take_partial_line(self) -> bytes:
        """
        Return the incomplete last line of etcd's log, for use after etcd has ended.
        """
        rest = self._partial
        self._partial = b""
        return rest

    def _skip_to(self, offset: int) -> None:
        self._offset = offset
        self._partial = b""
        self._overlong = False

    def _split(self, data: bytes) -> list[bytes]:
        *ended, rest = data.split(b"\n")
        lines = []
        for piece in ended:
            line = self._partial + piece
            self._partial = b""
            if self._overlong:  # the rest of a line that was returned cut off
                self._overlong = False
            elif line:
                lines.append(line[:LINE_LIMIT_BYTES])
        if self._overlong:
            return lines
        self._partial += rest
        if len(self._partial) > LINE_LIMIT_BYTES:
            lines.append(self._partial[:LINE_LIMIT_BYTES])
            self._partial = b""
            self._overlong = True
        return lines

    def _rotate(self, descriptor: int, kept_bytes: int) -> None:
        # See Note [Copy, then truncate]. If the copy fails, the log is truncated all
        # the same: on a full disk it must not grow.
        rotated = f"{self.path}.1"
        partial = f"{self.path}.1.part"
        try:
            with (
                open(descriptor, "rb", closefd=False) as old,
                open(partial, "wb", opener=_open_private) as new,
            ):
                old.seek(max(0, self._offset - kept_bytes))
                copy_at_most(old, new, kept_bytes)
            os.replace(partial, rotated)
        except OSError:
            with contextlib.suppress(OSError):
                os.unlink(partial)
        os.ftruncate(descriptor, 0)
        self._offset = 0


def copy_at_most(old: BinaryIO, new: BinaryIO, most_bytes: int) -> None:
    """Copy up to a number of bytes: the file may grow faster than it is copied."""
    while most_bytes > 0 and (piece := old.read(min(most_bytes, _READ_BYTES))):
        new.write(piece)
        most_bytes -= len(piece)


def _open_private(path: str, flags: int) -> int:
    return open_regular(path, flags | os.O_NOFOLLOW)


@define(eq=False, repr=False)
class LogFollower:
    """
    Copies etcd's log into e2d's own, line by line.

    `start` and `stop` may overlap: each waits for the one before.

    :param listener: called with each line, after it was logged.
    :param hidden: returns the levels of etcd's logger that are neither logged nor
        passed to ``listener``.
    :param on_any_line: called with each line, even a hidden one.
    """

    _clock: IReactorTime
    _file: LogFile
    _run_in_pool: RunInPool
    _listener: Callable[[LogLine], None]
    _log: Logger = field(factory=lambda: Logger(namespace="etcd"))
    _hidden: Callable[[], Collection[LogLevel]] = tuple
    _on_any_line: Callable[[LogLine], None] = lambda _line: None
    _read_lock: DeferredLock = field(factory=DeferredLock, init=False)
    _start_stop_lock: DeferredLock = field(factory=DeferredLock, init=False)
    _repeater: Repeater | None = field(default=None, init=False)
    _recent_errors: dict[str, float] = field(factory=dict, init=False)
    _quiet_from: float = field(default=0.0, init=False)

    async def start(self, alternative_path: str | None = None) -> None:
        """
        Follow etcd's log file from its present end on. If it can't be read, log a
        warning.

        :param alternative_path: another path of the file, see `LogFile.open`.
        """
        await self._start_stop_lock.acquire()
        try:
            await self._stop_reading()
            await self._run_in_pool(lambda: self._file.open(alternative_path))
        except OSError as error:
            self._log.warn(
                "etcd's messages will be missing from this log, because {path} can't"
                " be read: {reason}",
                path=self._file.path,
                reason=str(error),
            )
        else:
            self._quiet_from = self._clock.seconds() + _QUIET_SECONDS
            self._repeater = Repeater(self._clock, self._poll)
            self._repeater.start()
        finally:
            self._start_stop_lock.release()

    async def stop(self) -> None:
        """Read the rest of etcd's log file, then close it. Idempotent."""
        try:
            async with self._start_stop_lock:
                await self._stop_reading()
        except OSError as error:
            self._log.warn(
                "{path} could not be closed: {reason}",
                path=self._file.path,
                reason=str(error),
            )

    async def _stop_reading(self) -> None:
        repeater = self._repeater
        self._repeater = None
        if repeater is None:
            return
        await repeater.stop()
        await self._drain()
        rest = self._file.take_partial_line()
        if rest:
            self._log_line(rest)
        await self._run_in_pool(self._file.close)

    async def _drain(self) -> None:
        """Read up to the present end of etcd's log file."""
        for _ in range(_DRAIN_READS):
            if not await self._read():
                return

    async def _poll(self) -> float:
        if await self._read():
            return 0.0
        is_quiet = self._clock.seconds() >= self._quiet_from
        return _QUIET_POLL_SECONDS if is_quiet else _POLL_SECONDS

    async def _read(self) -> bool:
        try:
            async with self._read_lock:
                batch = await self._run_in_pool(self._file.read)
        except OSError as error:
            self._log.warn(
                "{path} can't be read: {reason}",
                path=self._file.path,
                reason=str(error),
            )
            return False
        if batch.skipped_bytes and not self._is_repeated("bytes were skipped"):
            self._log.warn(
                "{bytes} bytes of etcd's log were skipped, because etcd writes it"
                " faster than e2d can read it; see what fills {path} and {path}.1",
                path=self._file.path,
                bytes=batch.skipped_bytes,
            )
        for line in batch.lines:
            self._log_line(line)
        return batch.more

    def _log_line(self, raw: bytes) -> None:
        line = parse_line(raw)
        self._on_any_line(line)
        # gRPC writes plain text, whatever the level of etcd's logger is.
        if raw.startswith(b"{") and line.level in self._hidden():
            return
        self._quiet_from = self._clock.seconds() + _QUIET_SECONDS
        # Other text is usage or the trace of a panic: for developers.
        severity = Severity.levelWithName((line.level or LogLevel.DEBUG).value)
        is_shutdown = (line.field("error") or "").endswith(_SHUTDOWN_ERRORS)
        is_shutdown |= _REMOVED_PANIC in line.message
        if line.is_error and (is_shutdown or self._is_repeated(line.text)):
            severity = Severity.debug
        self._log.emit(
            severity,
            "etcd: {text}",
            text=line.text,
            etcd_message=line.message,
            etcd_fields=dict(line.fields),
        )
        self._listener(line)

    def _is_repeated(self, text: str) -> bool:
        """Whether the same error of etcd was logged within `_REPEAT_SECONDS`."""
        now = self._clock.seconds()
        logged = self._recent_errors.pop(text, None)
        repeated = logged is not None and now - logged < _REPEAT_SECONDS
        if len(self._recent_errors) == _RECENT_ERRORS_LIMIT:
            del self._recent_errors[next(iter(self._recent_errors))]
        self._recent_errors[text] = logged if logged is not None and repeated else now
        return repeated
