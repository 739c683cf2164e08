"""
Starts an operation in the daemon (an "order"), shows its progress, and handles Ctrl-C.

Note [An interrupt]

SIGINT, SIGTERM and SIGHUP cancel a command (`e2d.cli.terminal.run_with_reactor`). The
daemon carries out a request even if its client is gone, so a request that was sent is
not cancelled: its answer is awaited. Then the order is withdrawn if that is possible.
Otherwise the command says that the order goes on, and how to stop it. Each request has
its time limit, and a second Ctrl-C ends the wait.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from typing import IO, TYPE_CHECKING, Any, Protocol

import click
from attrs import define, field, frozen

from e2d.advice import Advice, filled
from e2d.cli.terminal import Failed, Unreachable, echo
from e2d.cluster.wording import without_progress

if TYPE_CHECKING:
    from e2d.interfaces import IDaemonReactor
    from e2d.model import JobProgress
    from e2d.status.document import Status


class Interrupted(Failed):
    """The command was interrupted; the message says whether its operation goes on."""

    def show(self, file: IO[Any] | None = None) -> None:
        """
        Print this error's message after ``Interrupted:``, in place of click's
        ``Error:``.
        """
        click.echo("Interrupted: " + self.message, file, err=True)


class NoProgress(Failed):
    """The daemon's status showed no progress within the time limit of `poll_status`."""


@frozen
class Pending:
    """
    The result of a poll when the daemon's operation has not finished yet.

    :param waits_for: the reason, for the error at the time limit.
    """

    waits_for: str = ""


@define
class Progress:
    """
    Prints progress messages, except those that change only a duration or a size.

    On a terminal, a stage that is counted gets a bar below its message.
    """

    _last: str = ""
    _bar: ExitStack = field(factory=ExitStack, init=False)
    _advance: Callable[[int], None] | None = field(default=None, init=False)
    _total: int = field(default=0, init=False)

    def tell(
        self, text: str, done: int | None = None, total: int | None = None
    ) -> None:
        """
        Print a progress line, unless it repeats the last apart from durations and
        sizes. A countdown, such as ``(25 s left)``, is printed every ten seconds.
        """
        words = without_progress(text)
        if words != self._last:
            if self._advance is not None:  # a poll seldom sees the end of a stage
                self._advance(self._total)
            self.close()
            echo(text, err=True)
        self._last = words
        if total and done is not None:
            from e2d.cli.backups.output import progress_bar

            if self._advance is None:
                self._total = total
                self._advance = self._bar.enter_context(progress_bar("", total))
            self._advance(done)

    def report(self, progress: JobProgress) -> None:
        """Tell the stage of a job in this process, and how far it has come."""
        self.tell(progress.stage, progress.done_bytes, progress.total_bytes)

    def close(self) -> None:
        """End the bar where it stands, if there is one."""
        self._bar.close()
        self._advance = None


class _Daemon(Protocol):
    """
    The part of `e2d.cli.daemon.client.DaemonClient` that is needed to poll the daemon's
    status.
    """

    @property
    def reactor(self) -> IDaemonReactor: ...

    async def status(self) -> Status: ...


async def poll_status[R](
    daemon: _Daemon,
    judge: Callable[[Status], R | Pending],
    *,
    every: float,
    limit: float = math.inf,
    too_long: str = "",
    daemon_may_restart: bool = False,
    news: Callable[[Status], Iterable[str]] = lambda _status: (),
) -> R:
    """
    Poll the daemon's status until an operation has finished, and return its result.

    :param judge: returns the result, or `Pending`; raises if the order has failed.
    :param every: seconds before each reading.
    :param limit: seconds without progress until the command gives up.
    :param too_long: the error then; ``{why}`` stands for `Pending.waits_for`.
    :param daemon_may_restart: whether to wait for a daemon that does not answer.
    :param news: what has happened. Each line is printed once, and counts as progress.
    :raises NoProgress: the limit was reached.
    :raises Unreachable: the daemon does not answer, and may not restart.
    """
    from twisted.internet.task import deferLater

    reactor = daemon.reactor
    since = reactor.seconds()
    shown = set()
    while True:
        await deferLater(reactor, every)
        state: R | Pending = Pending("e2d on this node does not answer")
        with suppress(Unreachable) if daemon_may_restart else nullcontext():
            status = await daemon.status()
            for line in news(status):
                if line not in shown:
                    shown.add(line)
                    since = reactor.seconds()
                    echo(line, err=True)
            state = judge(status)
        if not isinstance(state, Pending):
            return state
        if reactor.seconds() - since > limit:
            raise NoProgress(filled(too_long, {"why": state.waits_for}))


async def follow_order[T, R](
    reactor: IDaemonReactor,
    give: Coroutine[Any, Any, T],
    follow: Callable[[T], Awaitable[R]],
    *,
    advice: str,
    withdraw: Callable[[T], Awaitable[str | None]] | None = None,
) -> R:
    """
    Give the daemon an order, and wait for its end. After Ctrl-C, try to cancel it if
    ``withdraw`` is given; see Note [An interrupt].

    :param give: sends the order, and returns the daemon's answer.
    :param follow: called with that answer; returns when the order is carried out.
    :param advice: tells the user how to watch or stop an order that keeps running.
    :param withdraw: called with that answer to cancel the order. It describes the
        outcome, or returns None if the order keeps running.
    :raises Interrupted: the command was interrupted.
    """
    from twisted.internet.defer import CancelledError

    with _delaying_exit(reactor):
        answer, interrupted = await _answer_of(give, advice)
        if not interrupted:
            try:
                return await follow(answer)
            except CancelledError:
                pass
        try:
            outcome = None if withdraw is None else await withdraw(answer)
        except CancelledError:
            outcome = Advice("the request may still be carried out; ", advice)
        except click.ClickException as error:
            outcome = Advice(
                "the request could not be withdrawn (",
                error.message,
                ") and may still be carried out; ",
                advice,
            )
        raise Interrupted(
            outcome or Advice("the daemon still carries out the request; ", advice)
        )


async def await_answer[T](
    reactor: IDaemonReactor, request: Coroutine[Any, Any, T], *, advice: str
) -> T:
    """
    Send a request that cannot be withdrawn. One interrupt does not end the command.

    :param advice: how to find out whether it was carried out.
    :raises Interrupted: the command was interrupted, and got no answer.
    """
    with _delaying_exit(reactor):
        answer, interrupted = await _answer_of(request, advice)
    if interrupted:
        click.echo("too late to interrupt: the daemon accepted the request", err=True)
    return answer


async def _answer_of[T](request: Coroutine[Any, Any, T], advice: str) -> tuple[T, bool]:
    """
    Wait for the daemon's answer to a request, even after a first Ctrl-C.

    :param advice: what to tell the operator if the command then exits without an
        answer.
    :return: the answer, and whether the command was interrupted meanwhile.
    """
    from twisted.internet.defer import CancelledError, Deferred

    from e2d.support.services import shielded

    asking = Deferred.fromCoroutine(request)
    try:
        return await shielded(asking), False
    except CancelledError:
        click.echo("waiting for the daemon; Ctrl-C again exits at once", err=True)
    try:
        return await asking, True
    except (CancelledError, Unreachable):
        raise Interrupted(
            Advice(
                "the daemon has not answered, and may still carry out the request; ",
                advice,
            )
        ) from None


@contextmanager
def _delaying_exit(reactor: IDaemonReactor) -> Iterator[None]:
    """Keep the reactor running until a ``with`` block has ended."""
    from twisted.internet.defer import Deferred

    ended: Deferred[None] = Deferred()
    reactor.addSystemEventTrigger("before", "shutdown", lambda: ended)
    try:
        yield
    finally:
        # Not at once: the command first has to pass its result on.
        reactor.callLater(0, ended.callback, None)
