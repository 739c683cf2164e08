"""
Executes the installed e2d in place of the running one, after an upgrade.

The process keeps its pid, so the service manager notices nothing. For everything else
this is the same as a crash: nothing is stopped, and the new e2d adopts etcd.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress

from attrs import define, field

from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger

from e2d.interfaces import ConfigurationRefused
from e2d.model import Job, JobKind

DELAY_SECONDS = 1.0
"""
For the answer to reach the command, and between two looks at running jobs. The command
knows the new daemon by its time of start, which the status has in whole seconds.
"""

_OOM_SCORE = "/proc/self/oom_score_adj"

Jobs = Callable[[], Mapping[JobKind, Job]]


def own_program() -> Callable[[], None]:
    """Return a function that executes this program again, as it was started."""
    is_script = os.access(sys.argv[0], os.X_OK)
    command = sys.argv if is_script else [sys.executable, *sys.orig_argv[1:]]
    environment = dict(os.environ)
    # Each e2d raises its own score, and gives etcd the one that it began with.
    oom_score = b""
    with suppress(OSError), open(_OOM_SCORE, "rb") as file:
        oom_score = file.read()

    def execute() -> None:
        with suppress(OSError), open(_OOM_SCORE, "wb") as file:
            file.write(oom_score)
        os.execve(command[0], command, environment)  # noqa: S606 - our own

    return execute


@define(eq=False, repr=False)
class Reexec:
    """
    Re-executes the daemon when no job runs, such as a restore.

    :param execute: does not return, or raises ``OSError``. None under twistd, which
        would find its own pid file.
    :param obstacle: returns what stands against it now, if anything.
    """

    _clock: IReactorTime
    _execute: Callable[[], None] | None
    _obstacle: Callable[[], str | None]
    _timer: IDelayedCall | None = field(default=None, init=False)
    _log: Logger = field(factory=Logger, init=False)

    def request(self, jobs: Jobs) -> Sequence[str]:
        """
        Re-execute the daemon as soon as possible. Idempotent.

        :return: the jobs that have to end first.
        :raises ConfigurationRefused: it can't be done.
        """
        reason = "it runs under twistd; restart twistd instead"
        if self._execute is None or (reason := self._obstacle() or ""):
            raise ConfigurationRefused(f"e2d was not re-executed: {reason}")
        if self._timer is None or not self._timer.active():
            self._try_later(jobs)
        return _running(jobs)

    def _try_later(self, jobs: Jobs) -> None:
        self._timer = self._clock.callLater(DELAY_SECONDS, self._try, jobs)

    def _try(self, jobs: Jobs) -> None:
        assert self._execute is not None
        if _running(jobs):
            self._try_later(jobs)
        elif reason := self._obstacle():
            self._log.error("e2d was not re-executed: {reason}", reason=reason)
        else:
            self._log.info("Executing the installed e2d; etcd keeps running")
            try:
                self._execute()
            except OSError as error:
                self._log.error("e2d was not re-executed: {reason}", reason=str(error))


def _running(jobs: Jobs) -> list[str]:
    return [kind.value for kind, job in jobs().items() if job.running]
