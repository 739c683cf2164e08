"""``e2d status`` and ``e2d why``: show the daemon's state, and its last decisions."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

import click

from e2d.cli.daemon.access import (
    DaemonLocation,
    ask_daemon,
    daemon_options,
    socket_candidates,
)
from e2d.cli.daemon.socket_candidate import SocketCandidate
from e2d.cli.status.decisions import decision_lines, mentions, names_of
from e2d.cli.status.rendering import status_lines
from e2d.cli.terminal import (
    Unreachable,
    print_json,
    print_lines,
    run_with_reactor,
    understood,
)
from e2d.cli.text import Line
from e2d.shell import with_config
from e2d.status.document import Decisions, Status
from e2d.status.json_form import Document
from e2d.status.text import printable

if TYPE_CHECKING:
    from e2d.cli.daemon.client import DaemonClient
    from e2d.interfaces import IDaemonReactor


WATCH_SECONDS = 1.0


@click.command()
@click.option("--watch", is_flag=True, help="Repeat every second, until Ctrl-C.")
@click.option(
    "-v", "--verbose", is_flag=True, help="Also show paths, process IDs and peer URLs."
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@daemon_options
def status(where: DaemonLocation, *, watch: bool, verbose: bool, as_json: bool) -> None:
    """Show whether the cluster is healthy and, if not, what to do."""
    candidates = socket_candidates(where)
    if not watch:
        document = run_with_reactor(lambda reactor: _fetch(reactor, candidates))
        _show_status(document, as_json=as_json, verbose=verbose)
        return
    try:
        run_with_reactor(
            lambda reactor: _watch(
                reactor, candidates, as_json=as_json, verbose=verbose
            )
        )
    except click.Abort:
        return


async def _fetch(
    reactor: IDaemonReactor, candidates: list[SocketCandidate]
) -> Document:
    from e2d.cli.daemon.client import find_daemon

    _daemon, document = await find_daemon(reactor, candidates)
    return document


async def _watch(
    reactor: IDaemonReactor,
    candidates: list[SocketCandidate],
    *,
    as_json: bool,
    verbose: bool,
) -> None:
    """Show the status until interrupted, also across restarts of the daemon."""
    from twisted.internet.task import deferLater

    while True:
        try:
            document = await _fetch(reactor, candidates)
        except Unreachable as error:
            _clear(as_json=as_json)
            click.echo(error.format_message(), err=True)
        else:
            _clear(as_json=as_json)
            _show_status(document, as_json=as_json, verbose=verbose)
        await deferLater(reactor, WATCH_SECONDS)


def _clear(*, as_json: bool) -> None:
    if not as_json and sys.stdout.isatty():
        click.clear()


def _show_status(document: Document, *, as_json: bool, verbose: bool) -> None:
    if as_json:
        print_json(document)
        return
    lines = status_lines(understood(Status, document), verbose=verbose)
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

    async def ask(daemon: DaemonClient) -> tuple[Document, Status]:
        return await daemon.decisions(), await daemon.status()

    answer, now = ask_daemon(where, ask)
    names = set() if member is None else names_of(member, now)
    decisions = understood(Decisions, answer).decisions
    shown = [
        n for n, each in enumerate(decisions) if not names or mentions(each, names)
    ]
    if as_json:
        print_json({"decisions": [answer["decisions"][n] for n in shown[-last:]]})
    elif shown:
        lines = decision_lines([decisions[n] for n in shown[-last:]])
        print_lines([Line(with_config(each.text, now.node.config)) for each in lines])
    else:
        about = "" if member is None else f" about {printable(member)}"
        click.echo(f"e2d on this node has no recent decision{about}")
