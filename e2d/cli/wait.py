"""``e2d wait``: asks the daemon for a condition until that holds."""

from __future__ import annotations

import secrets
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from functools import cache

import click

from e2d.advice import Advice, Command, quoted
from e2d.cli.daemon import exchange
from e2d.cli.daemon.access import DaemonLocation, daemon_options, socket_candidates
from e2d.cli.daemon.finding import find_daemon
from e2d.cli.terminal import (
    Failed,
    NotForAgent,
    Unreachable,
    aborting_on_interrupt,
    echo,
    understood,
)
from e2d.config.quantities import parse_duration
from e2d.status.document import Status, WaitAnswer
from e2d.status.json_form import Document, to_json

_LEAST_PAUSE_SECONDS = 0.2
_MOST_PAUSE_SECONDS = 2.0
"""
The maximum number of seconds between two checks of ``e2d wait``. Each check makes the
daemon ask all members, or the backup store.
"""

_QUIET_SECONDS = 5.0
"""
Seconds before ``e2d wait`` prints why it is waiting. A daemon that the user has just
started has its socket by then.
"""

_MAX_TIMEOUT_SECONDS = 365 * 24 * 3600.0


class _TimeIsUp(BaseException):
    """The time limit was reached. Like an interrupt, it can be raised anywhere."""


class _Reservation:
    """Asks for the turn to stop, and gives it back if the block is interrupted."""

    def __init__(self) -> None:
        self._body: Document = {"caller": secrets.randbits(48)}
        self._path: str | None = None

    def ask(self, path: str) -> Document:
        """Ask the daemon at a socket once."""
        self._path = path
        return exchange.post(path, "wait/reserve", self._body)

    def __enter__(self) -> None:
        pass

    def __exit__(self, _kind: object, error: object, _traceback: object) -> None:
        if self._path is None or not isinstance(error, _TimeIsUp | click.Abort):
            return
        try:
            exchange.post(self._path, "wait/withdraw", self._body)
        except (exchange.NoAnswer, click.ClickException):
            echo("this node may have the turn to stop until that expires", err=True)


@click.command()
@click.option(
    "--for",
    "conditions",
    multiple=True,
    required=True,
    type=click.Choice(["serving", "joined", "safe-to-stop", "backed-up"]),
    help="The condition.",
)
@click.option(
    "--timeout", metavar="DURATION", help="The time limit, such as 5m.  [default: none]"
)
@click.option(
    "--reserve",
    is_flag=True,
    help="With safe-to-stop: also take the cluster's one turn to stop.",
)
@daemon_options
def wait(
    where: DaemonLocation,
    conditions: tuple[str, ...],
    timeout: str | None,
    *,
    reserve: bool,
) -> None:
    """
    Wait until a condition holds on this node, even if e2d has not started yet.

    serving: etcd serves clients here, with quorum.

    joined: the same, or the cluster has all its members and this node can replace one.

    safe-to-stop: a majority serves without this node, and its member is not waiting to
    be removed or replaced. With --reserve, other nodes then wait until this machine has
    rebooted and caught up, or the unused turn has expired.

    backed-up: a restore would have all keys, users and roles from before this command.

    At the time limit, the command prints the reason and exits with 1.
    """
    if len(conditions) > 1:
        raise click.UsageError("give --for once; run one command for each condition")
    [condition] = conditions
    if reserve and condition != "safe-to-stop":
        raise click.UsageError("--reserve works only with --for safe-to-stop")
    reservation = _Reservation() if reserve else None
    reason = "e2d has not answered"
    try:
        with (
            reservation or nullcontext(),
            aborting_on_interrupt(),
            _time_limit(timeout),
        ):
            for latest in _reasons(where, condition, reservation):
                reason = latest
    except _TimeIsUp:
        raise Failed(f"not {condition} after {timeout}: " + reason) from None
    except click.Abort:
        echo(f"not {condition} yet: " + reason, err=True)
        raise


def _reasons(
    where: DaemonLocation, condition: str, reservation: _Reservation | None
) -> Iterator[str]:
    """Poll the daemon until a condition holds, yielding each reason why it does not."""
    began = time.monotonic()  # noqa: TID251 - no reactor
    answer = WaitAnswer("")
    has_printed = False
    warn_once = cache(_warn)
    while True:
        waited = time.monotonic() - began  # noqa: TID251 - no reactor
        sockets = socket_candidates(where)
        try:
            path, sent = find_daemon(sockets)
            status = understood(Status, sent)
            if status.agent is not None and condition != "backed-up":
                raise NotForAgent(
                    quoted("wait", "--for", condition), status.node.config
                )
            yield answer.reason or "e2d is still checking; " + status.plan.reason
            body = {"goal": to_json(answer.goal), "waited_ms": int(waited * 1000)}
            sent = (
                reservation.ask(path)
                if reservation
                else exchange.post(path, f"wait/{condition}", body)
            )
            answer = understood(WaitAnswer, sent)
            warn_once(_warning_of(answer))
        except exchange.NoAnswer as error:
            answer = WaitAnswer(f"e2d does not answer: {error}", answer.goal)
        except Unreachable as error:
            # One of several sockets may belong to the daemon of another user.
            is_final = len(sockets) == 1 or waited > _QUIET_SECONDS
            if isinstance(error, exchange.Denied) and is_final:
                raise
            answer = WaitAnswer(error.message, answer.goal)
        if answer.reason is None:
            _say_done(has_printed=has_printed)
            return
        yield answer.reason
        if waited > _QUIET_SECONDS and not has_printed:
            echo("still waiting: " + answer.reason, err=True)
            has_printed = True
        time.sleep(min(_LEAST_PAUSE_SECONDS + waited / 20, _MOST_PAUSE_SECONDS))


def _say_done(*, has_printed: bool) -> None:
    """Keep "still waiting" from being the last line of a success."""
    if has_printed:
        echo("done waiting", err=True)


def _warning_of(answer: WaitAnswer) -> str | None:
    if answer.reason or answer.goal is None or answer.goal.auth_revision is not None:
        return answer.warning
    return Advice(
        "could not check that the backups have the last changes of users and roles,"
        " since etcd does not report them; to be sure, run ",
        Command("e2d snapshot save"),
    )


def _warn(warning: str | None) -> None:
    if warning:
        echo(Advice("warning: ", warning), err=True)


@contextmanager
def _time_limit(text: str | None) -> Iterator[None]:
    """Raise `_TimeIsUp` in a block that lasts too long, also if the daemon hangs."""

    def expire(*_signal: object) -> None:
        raise _TimeIsUp

    seconds = 0.0 if text is None else _parse_timeout(text)
    before = signal.signal(signal.SIGALRM, expire)
    signal.setitimer(signal.ITIMER_REAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, before)


def _parse_timeout(text: str) -> float:
    try:
        if 0 < (seconds := parse_duration(text)) <= _MAX_TIMEOUT_SECONDS:
            return seconds
        problem = "out of range"
    except ValueError as error:
        problem = str(error)
    message = f"{text[:40]!a} is {problem}; write 30s or 5m"
    raise click.BadParameter(message, param_hint="--timeout")
