"""``e2d status`` and ``e2d why``: show the daemon's state, and its last decisions."""

from __future__ import annotations

import gc
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial

import click

from e2d.advice.target import map_texts
from e2d.cli.daemon.access import DaemonLocation, daemon_options, socket_candidates
from e2d.cli.daemon.exchange import NoAnswer, get, unreachable
from e2d.cli.daemon.finding import SocketCandidate, find_daemon
from e2d.cli.status.brief import brief_lines
from e2d.cli.status.decisions import decision_lines, mentions, names_of
from e2d.cli.status.rendering import status_lines
from e2d.cli.terminal import (
    Unreachable,
    aborting_on_interrupt,
    completed,
    print_json,
    print_lines,
    understood,
)
from e2d.cli.text import Line
from e2d.status.document import Decisions, Status
from e2d.status.json_form import Document
from e2d.status.text import printable

WATCH_SECONDS = 1.0

type Render = Callable[[Status], list[Line]]


@click.command()
@click.option("--watch", is_flag=True, help="Repeat every second, until Ctrl-C.")
@click.option("--full", is_flag=True, help="Show every section, and each member.")
@click.option(
    "-v", "--verbose", is_flag=True, help="Like --full, with paths, PIDs and peer URLs."
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@daemon_options
def status(
    where: DaemonLocation, *, watch: bool, full: bool, verbose: bool, as_json: bool
) -> None:
    """Show whether the cluster is healthy and, if not, what to do."""
    render = partial(status_lines, verbose=verbose) if full or verbose else brief_lines
    candidates = socket_candidates(where)
    if not watch:
        _path, document = find_daemon(candidates)
        _show_status(document, render, as_json=as_json)
        return
    with suppress(click.Abort), aborting_on_interrupt():
        _watch(candidates, render, as_json=as_json)


def _watch(candidates: list[SocketCandidate], render: Render, *, as_json: bool) -> None:
    """Show the status until interrupted, also across restarts of the daemon."""
    gc.enable()
    while True:
        try:
            _path, document = find_daemon(candidates)
        except Unreachable as error:
            _clear(as_json=as_json)
            click.echo(error.format_message(), err=True)
        else:
            _clear(as_json=as_json)
            _show_status(document, render, as_json=as_json)
        time.sleep(WATCH_SECONDS)


def _clear(*, as_json: bool) -> None:
    if not as_json and sys.stdout.isatty():
        click.clear()


def _show_status(document: Document, render: Render, *, as_json: bool) -> None:
    if as_json:
        print_json(document)
        return
    # The commands get their final length before the lines are wrapped.
    lines = render(understood(Status, map_texts(document, completed)))
    print_lines([*lines, Line("")] if sys.stdout.isatty() else lines)


DEFAULT_DECISIONS = 5


@click.command()
@click.argument("member", required=False)
@click.option(
    "-n",
    "--last",
    metavar="N",
    type=click.IntRange(1, 100),
    default=DEFAULT_DECISIONS,
    show_default=True,
    help="How many decisions to show.",
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@daemon_options
def why(where: DaemonLocation, *, member: str | None, last: int, as_json: bool) -> None:
    """
    Show the last decisions and the reasons for them, the newest last.

    The first decision is shown with all that e2d observed, the others with what had
    changed. With MEMBER, a name or an ID, only decisions about that member are shown.
    """
    path, sent = find_daemon(socket_candidates(where))
    try:
        answer = get(path, "decisions")
    except NoAnswer as error:
        raise unreachable([(path, error)]) from None
    now = understood(Status, sent)
    names = set() if member is None else names_of(member, now)
    decisions = understood(Decisions, answer).decisions
    shown = [
        index
        for index, decision in enumerate(decisions)
        if not names or mentions(decision, names)
    ]
    if as_json:
        print_json(
            {"decisions": [answer["decisions"][index] for index in shown[-last:]]}
        )
    elif shown:
        print_lines(decision_lines([decisions[index] for index in shown[-last:]]))
    else:
        about = "" if member is None else f" about {printable(member)}"
        click.echo(f"e2d on this node has no recent decision{about}")
