"""Listens on ports, and tries again while that fails or after a port was lost."""

from __future__ import annotations

import errno
from collections.abc import Callable

from attrs import define, evolve, field

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import IDelayedCall, IListeningPort, IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from e2d.advice.problem import Problem
from e2d.api.listen_addresses import CannotListen

LISTEN_AGAIN_SECONDS = 5.0
"""
Seconds between attempts to open a port, and between checks of an open port.

This is soon enough for an operator who waits, and little work otherwise.
"""


@define(eq=False, repr=False, kw_only=True)
class RetryingPort:
    """
    Opens a port, and retries in the background until that succeeds.

    So a port that is in use does not keep etcd from running.

    :param name: what the log calls the port.
    :param listen: opens the port, or raises `CannotListen`. Other errors are logged as
        defects, and retried as well.
    :param is_lost: whether clients can't reach the open port any more. Then it is
        opened anew, and afterwards the old one is closed. None for ports that can't
        be lost.
    :ivar listening: the open port; None if there is none now.
    :ivar problem: why the port is not open although it should be.
    """

    _clock: IReactorTime
    _name: str
    _listen: Callable[[], IListeningPort]
    _is_lost: Callable[[IListeningPort], bool] | None = None
    _log: Logger = field(factory=Logger)
    listening: IListeningPort | None = field(default=None, init=False)
    problem: Problem | None = field(default=None, init=False)
    _timer: IDelayedCall | None = field(default=None, init=False)
    _closing: list[Deferred[object]] = field(factory=list, init=False)

    def open(self) -> None:
        """
        Open the listening port, retrying in the background on failure. Idempotent.
        """
        if self.listening is None and self._timer is None:
            self._try()

    async def close(self) -> None:
        """Close the listening port, and stop any attempts to open it. Idempotent."""
        if self._timer is not None:
            self._timer.cancel()
        port = self.listening
        self.listening = None
        self._timer = self.problem = None
        if port is not None:
            self._close_port(port)
        for closing in list(self._closing):
            await closing

    def _try(self) -> None:
        self._timer = None
        try:
            port = self._listen()
        except CannotListen as error:
            if self._retry_later(Problem.of(error)):
                self._log.warn("{problem}", problem=str(self.problem), port=self._name)
        except Exception as error:  # noqa: BLE001 - awaits nothing; must be tried again
            bug = Problem(f"{self._name}: {type(error).__name__}: {error}")
            if self._retry_later(bug):
                self._log.failure(
                    "cannot listen on {port} because of an unexpected error; e2d "
                    "retries",
                    port=self._name,
                )
        else:
            old = self.listening
            self.listening = port
            if old is not None:
                self._close_port(old)
            self._opened()

    def _opened(self) -> None:
        """
        Record that the listening port is open. If it can become unreachable, as a
        deleted UNIX socket does, schedule a check for that.
        """
        if self.problem is not None:
            self._log.info("{port}: listening now", port=self._name)
        self.problem = None
        if self._is_lost is not None:
            self._timer = self._clock.callLater(LISTEN_AGAIN_SECONDS, self._check_port)

    def _check_port(self) -> None:
        self._timer = None
        assert self.listening is not None
        assert self._is_lost is not None
        if not self._is_lost(self.listening):
            self._opened()
            return
        if self.problem is None:
            self._log.warn(
                "{port} was removed or hidden; e2d creates it again", port=self._name
            )
        self._try()

    def _retry_later(self, error: Problem) -> bool:
        """
        Schedule another attempt to open the listening port. Return whether ``error``
        differs from that of the previous failure.
        """
        again = f"trying again every {LISTEN_AGAIN_SECONDS:.0f} s"
        problem = evolve(
            error, remedy=f"{error.remedy}; {again}" if error.remedy else again
        )
        is_new = problem != self.problem
        self.problem = problem
        # An open port that was hidden may become visible again.
        retry = self._try if self.listening is None else self._check_port
        self._timer = self._clock.callLater(LISTEN_AGAIN_SECONDS, retry)
        return is_new

    def _close_port(self, port: IListeningPort) -> None:
        closing: Deferred[object] = maybeDeferred(port.stopListening)
        self._closing.append(closing)
        closing.addErrback(self._not_closed)  # type: ignore[unused-awaitable]
        closing.addCallback(  # type: ignore[unused-awaitable]
            lambda _: self._closing.remove(closing)
        )

    def _not_closed(self, failure: Failure) -> None:
        self._log.failure("could not close {port}", failure=failure, port=self._name)


def listen_error_text(error: CannotListenError) -> str:
    """The reason why a port could not be opened, in a few words for a message."""
    cause = error.socketError
    if isinstance(cause, OSError) and cause.errno == errno.EADDRINUSE:
        return "in use already, perhaps by another e2d"
    if isinstance(cause, OSError) and cause.strerror:
        return cause.strerror.lower()
    return str(cause)
