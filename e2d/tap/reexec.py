"""
Executes the installed e2d in place of the running one, after an upgrade.

The process keeps its pid, so the service manager notices nothing. For everything else
this is the same as a crash: nothing is stopped, and the new e2d adopts etcd.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress

from attrs import define, field

from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger

from e2d.interfaces import ConfigurationRefused, IDaemonReactor
from e2d.model import Job, JobKind
from e2d.support.deadlines import TimedOut, within
from e2d.support.services import start_logged

DELAY_SECONDS = 1.0
"""
The seconds before e2d re-executes itself, and between its checks for running jobs.

The delay lets the answer reach the command. The command also recognizes the new daemon
by its start time, which the status has in whole seconds.
"""

LOAD_SECONDS = 60.0
"""
The seconds allowed for a trial load of the newly installed e2d.

It takes one second, or several without bytecode.
"""

_OOM_SCORE = "/proc/self/oom_score_adj"

type Jobs = Callable[[], Mapping[JobKind, Job]]
type Trial = Callable[[], Awaitable[str | None]]


def _own_command() -> list[str]:
    is_script = os.access(sys.argv[0], os.X_OK)
    return sys.argv if is_script else [sys.executable, *sys.orig_argv[1:]]


def own_trial(reactor: IDaemonReactor) -> Trial:
    """
    Return a function that tests in a subprocess whether the installed e2d can load.
    """
    command = [*_own_command(), "--load-only"]
    environment = dict(os.environ)

    async def trial() -> str | None:
        from e2d.support.programs import run_program

        loading = run_program(reactor, command, environment)
        try:
            done = await within(reactor, LOAD_SECONDS, loading)
        except TimedOut:
            return f"the installed e2d did not load in {LOAD_SECONDS:g} s; try again"
        if not done.failure:
            return None
        last_line = done.errors.rpartition("\n")[2]
        reason = last_line.removeprefix("e2d: ") or done.failure
        return f"the installed e2d cannot start ({reason}); fix that, and try again"

    return trial


def own_program() -> Callable[[], None]:
    """Return a function that executes this program again, as it was started."""
    command = _own_command()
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
    Re-executes the daemon once no background job, such as a restore, is running.

    :param execute: does not return, or raises ``OSError``. None under twistd, which
        would find its own pid file.
    :param obstacle: returns the reason not to re-execute now, if any.
    :param trial: returns why the installed e2d would not start, if it would not.
    """

    _clock: IReactorTime
    _execute: Callable[[], None] | None
    _obstacle: Callable[[], str | None]
    _trial: Trial
    _timer: IDelayedCall | None = field(default=None, init=False)
    _log: Logger = field(factory=Logger, init=False)

    async def request(self, jobs: Jobs) -> Sequence[str]:
        """
        Re-execute the daemon as soon as no job is running. Idempotent.

        :return: the jobs that have to end first.
        :raises ConfigurationRefused: the daemon can't be re-executed.
        """
        if self._execute is None:
            reason: str | None = "it runs under twistd; restart twistd instead"
        else:
            reason = self._obstacle() or await self._trial()
        if reason:
            raise ConfigurationRefused(f"e2d was not re-executed: {reason}")
        self._try_later(jobs)
        return _running(jobs)

    def _try_later(self, jobs: Jobs) -> None:
        if self._timer is None or not self._timer.active():
            step = self._wait if _running(jobs) else self._try
            self._timer = self._clock.callLater(DELAY_SECONDS, step, jobs)

    def _wait(self, jobs: Jobs) -> None:
        async def try_again() -> None:
            # A job may take hours, in which another version may be installed.
            self._try(jobs, None if _running(jobs) else await self._trial())

        start_logged(try_again(), self._log, "e2d was not re-executed")  # type: ignore[unused-awaitable]

    def _try(self, jobs: Jobs, problem: str | None = None) -> None:
        assert self._execute is not None
        if _running(jobs):
            self._try_later(jobs)
        elif reason := problem or self._obstacle():
            self._log.error("e2d was not re-executed: {reason}", reason=reason)
        else:
            self._log.info("Executing the installed e2d; etcd keeps running")
            try:
                self._execute()
            except OSError as error:
                self._log.error("e2d was not re-executed: {reason}", reason=str(error))


def _running(jobs: Jobs) -> list[str]:
    return [kind.value for kind, job in jobs().items() if job.running]
