"""``e2d restart``, ``e2d pause`` and ``e2d resume``."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from e2d.cli.daemon_access import (
    DaemonLocation,
    SocketCandidate,
    ask_daemon,
    daemon_options,
    save_snapshot_first,
    socket_candidates,
)
from e2d.cli.following import follow_order
from e2d.cli.rendering import Document, resumed_text
from e2d.cli.rolling_restart import restart_all
from e2d.cli.terminal import NotUnderstood, confirm, print_json, run_with_reactor
from e2d.cli.text import printable
from e2d.cluster.wording import duration_text

if TYPE_CHECKING:
    from e2d.cli.daemon_client import DaemonClient
    from e2d.interfaces import IDaemonReactor

__all__ = ["pause", "restart", "resume"]

SERVE_TIMEOUT_SECONDS = 60.0
"""How long etcd may take to serve again; it reads a large database for a while."""

POLL_SECONDS = 0.25


# -- restart ----------------------------------------------------------------------


@click.command()
@click.option("--rolling", is_flag=True, help="All members, one after the other.")
@click.option("--cancel", is_flag=True, help="With --rolling: restart no more members.")
@click.option("--yes", is_flag=True, help="Do not ask.")
@click.option("--json", "as_json", is_flag=True, help="For machines: the status.")
@daemon_options
def restart(
    where: DaemonLocation, *, rolling: bool, cancel: bool, yes: bool, as_json: bool
) -> None:
    """
    Stop etcd and start it again on its data.

    etcd starts with the current configuration, and its count of failures begins anew.
    Clients of this node are disconnected meanwhile; a cluster of one node is down. If
    snapshot.file is set, changes since the last snapshot are saved first. The command
    ends when etcd serves again.

    With --rolling each member does that in turn, when the cluster can do without it.
    Ctrl-C cancels the restarts that have not begun.
    """
    if cancel and not rolling:
        raise click.UsageError("--cancel needs --rolling")
    if cancel:
        _cancel_rolling(where, as_json=as_json)
    elif rolling:
        _restart_rolling(where, yes=yes, as_json=as_json)
    else:
        _restart_here(where, yes=yes, as_json=as_json)


def _cancel_rolling(where: DaemonLocation, *, as_json: bool) -> None:
    answer = ask_daemon(where, lambda daemon: daemon.cancel_restarts())
    if as_json:
        print_json(answer)
    elif answer.get("cancelled"):
        click.echo("cancelled: no more members are restarted")
    else:
        click.echo("no rolling restart was under way")


def _restart_rolling(where: DaemonLocation, *, yes: bool, as_json: bool) -> None:
    candidates = socket_candidates(where)
    if not yes:
        confirm(
            "a rolling restart interrupts the clients of each member in turn",
            "Restart the etcd of every member, one after the other?",
        )
    status = run_with_reactor(lambda reactor: restart_all(reactor, candidates))
    if as_json:
        print_json(status)
    else:
        click.echo("all members were restarted")


def _restart_here(where: DaemonLocation, *, yes: bool, as_json: bool) -> None:
    candidates = socket_candidates(where)
    if not yes:
        confirm(
            "restarting etcd interrupts its clients",
            "Interrupt the clients of this node's etcd?",
        )
    status, not_applied = run_with_reactor(
        lambda reactor: _restart(reactor, candidates)
    )
    if as_json:
        print_json(status)
        return
    click.echo("etcd was restarted and serves")
    if not_applied:
        keys = printable(", ".join(map(str, not_applied)))
        click.echo(f"changed as well, and not in force before e2d is restarted: {keys}")


async def _restart(
    reactor: IDaemonReactor, candidates: list[SocketCandidate]
) -> tuple[Document, list[object]]:
    """Return the new status, and changed keys that need a restart of e2d itself."""
    from e2d.cli.daemon_client import find_daemon

    daemon, before = await find_daemon(reactor, candidates)
    await save_snapshot_first(daemon)
    starts = _status_number(before, "etcd", "starts")
    return await follow_order(
        reactor,
        daemon.restart(),
        lambda answer: _await_start(daemon, answer, starts),
        advice="a restart cannot be stopped, and e2d status shows when etcd serves",
    )


async def _await_start(
    daemon: DaemonClient, answer: Document, starts: int
) -> tuple[Document, list[object]]:
    from twisted.internet.task import deferLater

    reactor = daemon.reactor
    turns = _status_number(await daemon.status(), "loop", "turns")
    deadline = reactor.seconds() + SERVE_TIMEOUT_SECONDS
    while True:
        status = await daemon.status()
        if _status_number(status, "etcd", "starts") > starts and status.get("ready"):
            return status, answer.get("not_applied", [])
        failure = restart_failure(status, starts=starts, turns=turns)
        if failure is not None:
            raise click.ClickException(failure)
        if reactor.seconds() > deadline:
            waited = duration_text(SERVE_TIMEOUT_SECONDS)
            raise click.ClickException(
                f"etcd was stopped and does not serve after {waited}: see e2d status"
            )
        await deferLater(reactor, POLL_SECONDS)


def _status_number(status: Document, section: str, key: str) -> int:
    try:
        return int(status[section][key])
    except (KeyError, TypeError, ValueError):
        raise NotUnderstood from None


def restart_failure(status: Document, *, starts: int, turns: int) -> str | None:
    """
    Say why a restart failed, if it did.

    :param starts: how often etcd had been started before it was stopped.
    :param turns: how many turns the loop had made when etcd was stopped. The plan of
        that turn and of the next one may have been made before the stop.
    :return: one line; None if etcd may still start.
    :raises NotUnderstood: this is not a status.
    """
    try:
        etcd, plan = status["etcd"], status["plan"]
        started = etcd["starts"] > starts
        fresh = status["loop"]["turns"] > turns + 1
        if started and etcd["state"] == "failed":
            return printable(
                f"etcd does not start: {etcd['problem']}; {etcd['remedy']}"
            )
        if plan["kind"] != "halt" or not fresh:
            return None
        done = "restarted, but" if started else "stopped and is not started"
        return printable(f"etcd was {done} ({plan['code']}): {plan['reason']}")
    except (KeyError, TypeError):
        raise NotUnderstood from None


# -- pause and resume -------------------------------------------------------------


@click.command()
@click.option(
    "--for",
    "length",
    metavar="DURATION",
    help="How long, such as 90m or 12h.  [default: 1h]",
)
@click.option("--until", metavar="TIME", help="Its end, such as 2026-01-31T18:00:00Z.")
@click.option("--reason", metavar="TEXT", default="", help="Shown in the status.")
@click.option("--json", "as_json", is_flag=True, help="For machines.")
@daemon_options
def pause(
    where: DaemonLocation,
    *,
    length: str | None,
    until: str | None,
    reason: str,
    as_json: bool,
) -> None:
    """
    Keep e2d from making changes for a while.

    Until the pause ends, e2d does not found or restore clusters or remove members. If
    its etcd dies, it still starts it again. The pause survives restarts of e2d.
    """
    request = _pause_request(length, until, reason)
    answer = ask_daemon(where, lambda daemon: daemon.pause(request))
    if as_json:
        print_json(answer)
        return
    kept = answer.get("pause")
    if not isinstance(kept, dict):
        raise NotUnderstood
    click.echo(
        f"paused until {printable(kept.get('until'))}; e2d resume ends it sooner"
    )


@click.command()
@click.option("--json", "as_json", is_flag=True, help="For machines.")
@daemon_options
def resume(where: DaemonLocation, *, as_json: bool) -> None:
    """End this node's pause; harmless without one."""
    status, answer = ask_daemon(where, _resume)
    if as_json:
        print_json(answer)
        return
    try:
        others = status["cluster"].get("paused_nodes", ())  # an older daemon has none
        click.echo(resumed_text(answer["ended"], others))
    except (AttributeError, KeyError, TypeError):
        raise NotUnderstood from None


async def _resume(daemon: DaemonClient) -> tuple[Document, Document]:
    """Read the status first, so that its failure cannot hide a pause that has ended."""
    return await daemon.status(), await daemon.resume()


def _pause_request(length: str | None, until: str | None, reason: str) -> Document:
    """Check the options here as well, so that typing errors show without a daemon."""
    if length is not None and until is not None:
        raise click.UsageError("give --for or --until, not both")
    request: Document = {"reason": reason}
    if until is not None:
        request["until"] = _checked_time(until)
    elif length is not None:
        request["seconds"] = _parse_seconds(length)
    return request


def _checked_time(text: str) -> str:
    from e2d.api.request_parsing import BadRequest, parse_time

    try:
        parse_time(text)
    except BadRequest as error:
        raise click.BadParameter(error.message, param_hint="--until") from None
    return text


def _parse_seconds(text: str) -> float:
    from e2d.config.quantities import parse_duration

    try:
        return parse_duration(text)
    except ValueError as error:
        raise click.BadParameter(
            f"{text[:40]!a} is {error}; write 90m or 12h", param_hint="--for"
        ) from None
