"""
Makes ``twistd e2d`` fail and log as ``e2d run`` does.

Note [The command waits for e2d]
--------------------------------
twistd forks before it starts its services, and the command waits for a word from the
child. It knows no exit code but 1, cuts the reason at 100 bytes, and waits forever if
the child ends without a word: see ``daemonize`` in Twisted's ``_twistd_unix.py``. So
the command waits on a pipe of e2d's first, from a hook that runs right after the fork.

The start cannot be tried before the fork instead: twistd has not changed the user or
the directory by then.
"""

from __future__ import annotations

import json
import os
import signal
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, redirect_stderr, suppress
from typing import Any, TextIO

from attrs import define, field

from twisted.logger import LogEvent, PredicateResult

from e2d.support.files import create_private_file
from e2d.tap.loading import EXIT_FAILED, CannotStart, exit_with
from e2d.tap.log_format import log_levels


@define(eq=False, repr=False)
class Twistd:
    """
    The twistd that is about to start the daemon.

    :param options: twistd's own.
    """

    _options: Mapping[str, Any]
    # twistd is about to redirect it to its log.
    _stderr: TextIO = field(factory=lambda: sys.stderr, init=False)
    _command_pid: int = field(factory=os.getpid, init=False)
    _pipe: tuple[int, int] | None = field(default=None, init=False)
    _has_begun: bool = field(default=False, init=False)

    @property
    def _log_file(self) -> str | None:
        options = self._options
        if options.get("syslog") or options.get("logger"):
            return None
        default = "-" if options.get("nodaemon") else "twistd.log"
        path = options.get("logfile") or default
        return None if path == "-" else str(path)

    def prepare(self) -> None:
        """
        Check twistd's files, and see Note [The command waits for e2d].

        :raises SystemExit: after a line on standard error, if a path can't be used.
        """
        if not self._options.get("chroot"):
            _require_directory(self._options.get("rundir", "."))
            if self._options.get("pidfile"):
                _require_writable(self._options["pidfile"], "--pidfile")
        if path := self._log_file:
            _require_writable(path, "--logfile")
            # The log quotes the output of hooks. twistd would create it with the
            # shell's umask, and keeps the mode when it rotates.
            with suppress(OSError):  # it exists, or twistd is about to report the error
                create_private_file(path).close()
        if not self._options.get("nodaemon"):
            self._pipe = os.pipe()
            os.register_at_fork(after_in_parent=self._wait_for_start)

    @contextmanager
    def starting(self) -> Iterator[None]:
        """Tell whoever has typed the command how the start within the block ends."""
        self._has_begun = True
        if self._pipe is None:
            with redirect_stderr(self._stderr):
                yield
            return
        reading, writing = self._pipe
        try:
            yield
        except CannotStart as failure:
            _send(writing, failure.code, str(failure))
            raise
        _send(writing, 0, "")
        os.close(writing)
        os.close(reading)

    def _wait_for_start(self) -> None:
        """In the command's process, return if the daemon has started, or else exit."""
        if self._pipe is None or os.getpid() != self._command_pid:
            return
        signal.signal(signal.SIGINT, signal.SIG_DFL)  # a hook's exceptions are ignored
        reading, writing = self._pipe
        os.close(writing)
        silent = f"the start has failed; see {self._log_file or 'the log'}"
        with open(reading, "rb") as pipe, redirect_stderr(self._stderr):
            line = pipe.readline()
            code, message = json.loads(line) if line else (EXIT_FAILED, silent)
            if code == 0:
                return
            try:
                exit_with(message, code)
                pipe.read()  # until the daemon has ended
                # twistd leaves it if it has given up by itself, or is no longer root.
                with suppress(OSError):
                    os.unlink(self._options["pidfile"])
            finally:
                os._exit(code)

    def hide_details(self, event: LogEvent) -> None:
        """
        Blank a log event that ``e2d run`` would leave out, so that twistd skips it.

        twistd has no log levels. This observer must precede those that write.
        """
        # twistd reports a failure to change the user as a legacy event of level info.
        is_twistds = not self._has_begun and event.get("log_namespace") == "log_legacy"
        if self._options.get("logger") or is_twistds:
            return
        if _LEVELS(event) is PredicateResult.no:
            event.update(log_format=None, message=())
            event.pop("format", None)


_LEVELS = log_levels(verbose=False)


def _send(descriptor: int, code: object, message: str) -> None:
    os.write(descriptor, f"{json.dumps([code, message])}\n".encode())


def _require_directory(path: str) -> None:
    if not (os.path.isdir(path) and os.access(path, os.X_OK)):
        raise exit_with(
            f"cannot enter {path}; choose another directory with twistd's option"
            " --rundir",
            EXIT_FAILED,
        )


def _require_writable(path: str, option: str) -> None:
    path = os.path.abspath(path)
    existing = path if os.path.exists(path) else os.path.dirname(path)
    if os.path.isdir(path) or not os.access(existing, os.W_OK):
        raise exit_with(
            f"cannot write {path}; choose another file with twistd's option {option}",
            EXIT_FAILED,
        )
