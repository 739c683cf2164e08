"""The commands ``e2d restart``, ``e2d pause`` and ``e2d resume``."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING

import click

from e2d.advice import Advice, Command, on_nodes
from e2d.cli.daemon.access import (
    DaemonLocation,
    ask_at,
    ask_daemon,
    daemon_options,
    save_snapshot_first,
    socket_candidates,
)
from e2d.cli.daemon.following import Pending, follow_order, poll_status
from e2d.cli.rolling_restart import RESTART, cancel_round, restart_all, upgrade_progress
from e2d.cli.terminal import (
    Failed,
    confirm_with_reactor,
    print_result,
    require_terminal,
    understood,
)
from e2d.cli.times import parse_time
from e2d.cluster.wording import duration_text
from e2d.model.codes import Code
from e2d.model.summary import Paused
from e2d.status.document import Status
from e2d.status.json_form import Document, to_json
from e2d.status.sentences import pause_end
from e2d.status.text import printable

if TYPE_CHECKING:
    from e2d.cli.daemon.client import DaemonClient


SERVE_TIMEOUT_SECONDS = 60.0
"""Seconds for etcd to serve again after a restart, apart from reading its database."""

POLL_SECONDS = 0.25


# -- restart ----------------------------------------------------------------------


@click.command()
@click.option("--rolling", is_flag=True, help="Restart all members, one at a time.")
@click.option("--cancel", is_flag=True, help="With --rolling: restart no more members.")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@click.option("--json", "as_json", is_flag=True, help="Print the status as JSON.")
@daemon_options
def restart(
    where: DaemonLocation, *, rolling: bool, cancel: bool, yes: bool, as_json: bool
) -> None:
    """
    Stop etcd and start it again on its data.

    etcd starts with the current configuration, and its count of failures is reset.
    Clients of this node are disconnected meanwhile; a cluster of one node is down. If
    snapshot.file is set, changes since the last snapshot are saved first. The command
    ends when etcd serves again, or when a spare waits again.

    With --rolling each member restarts in turn, once the others have quorum without it.
    Ctrl-C cancels the restarts that have not begun.

    If etcd.version names another minor version of the bundled etcd, each restart moves
    one minor version towards it. Before it asks, the command names any change of etcd's
    version on this node.
    """
    if cancel and not rolling:
        raise click.UsageError("--cancel needs --rolling")
    if cancel:
        cancel_round(RESTART, where, as_json=as_json)
    elif rolling:
        _restart_rolling(where, yes=yes, as_json=as_json)
    else:
        _restart_here(where, yes=yes, as_json=as_json)


def _restart_rolling(where: DaemonLocation, *, yes: bool, as_json: bool) -> None:
    candidates = socket_candidates(where)
    if not yes:
        require_terminal(
            "a rolling restart interrupts the clients of each member in turn"
        )

    async def restart_members(daemon: DaemonClient) -> Status:
        await _show_version_change(daemon)
        if not yes:
            confirm_with_reactor(
                "Restart the etcd of every member, one after the other?"
            )
        return await restart_all(daemon)

    status = ask_at(candidates, restart_members)
    print_result(status.sent, "all members were restarted", as_json=as_json)
    if progress := upgrade_progress(status):
        click.echo(progress, err=True)


_SPARE_OUTCOMES: dict[str | None, str] = {
    Code.LEARNER.value: "etcd was restarted, and is a learner",
    Code.NO_SEAT.value: "the configuration was reloaded; this spare runs no etcd",
}


def _restart_here(where: DaemonLocation, *, yes: bool, as_json: bool) -> None:
    candidates = socket_candidates(where)
    if not yes:
        require_terminal("restarting etcd interrupts its clients")
    status, not_applied = ask_at(candidates, partial(_restart, yes=yes))
    outcome = _SPARE_OUTCOMES.get(status.plan.code, "etcd was restarted and serves")
    print_result(status.sent, outcome, as_json=as_json)
    if progress := upgrade_progress(status):
        click.echo(progress, err=True)
    if not_applied and not as_json:
        keys = printable(", ".join(not_applied))
        click.echo(f"these changed settings apply only once you restart e2d: {keys}")


async def _show_version_change(daemon: DaemonClient) -> None:
    """Say so if a restart starts another etcd. Errors are left to that restart."""
    with suppress(Failed):
        answer = await daemon.post("restart/preview")
        before, after = answer.get("from"), answer.get("to")
        if before and after and before != after:
            text = f"on this node, etcd goes from version {before} to {after}"
            click.echo(printable(text), err=True)


def _restart_question(status: Status) -> str:
    """Name the node, since advice that is meant for another node may be pasted here."""
    name = printable(status.node.name or "this node")
    risk = "" if status.safe_to_stop else " There may be no quorum without it."
    return f"Restart etcd on {name}? Its clients will be disconnected.{risk}"


async def _restart(daemon: DaemonClient, *, yes: bool) -> tuple[Status, Sequence[str]]:
    """
    Restart etcd on this node, and wait until it serves.

    :return: the new status, and the changed settings that need a restart of e2d itself.
    """
    await _show_version_change(daemon)
    if not yes:
        confirm_with_reactor(_restart_question(await daemon.status()))
    starts = (await daemon.status()).etcd.starts
    limit = SERVE_TIMEOUT_SECONDS + daemon.disk_seconds
    await save_snapshot_first(daemon)

    async def follow(answer: Document) -> tuple[Status, Sequence[str]]:
        turns = (await daemon.status()).loop.turns
        status: Status = await poll_status(
            daemon,
            partial(judge_restart, starts=starts, turns=turns),
            every=POLL_SECONDS,
            limit=limit,
            too_long=Advice(
                "etcd was stopped and still does not serve after"
                f" {duration_text(limit)}: see ",
                Command("e2d status"),
            ),
        )
        return status, understood(tuple[str, ...], answer.get("not_applied"))

    return await follow_order(
        daemon.reactor,
        daemon.post("restart"),
        follow,
        advice=Advice(
            "a restart cannot be stopped, and ",
            Command("e2d status"),
            " shows when etcd serves",
        ),
    )


def judge_restart(status: Status, *, starts: int, turns: int) -> Status | Pending:
    """
    Check the progress of a restart of etcd: return the daemon's status if etcd serves
    again, or the node waits as a learner or a spare; else `Pending`.

    :param starts: how often etcd had been started before it was stopped.
    :param turns: how many turns the control loop had made when etcd was stopped. A halt
        in that turn or the next is ignored, as it may have been decided before the
        stop.
    :raises click.ClickException: the restart has failed.
    """
    etcd = status.etcd
    plan = status.plan
    started = etcd.starts > starts
    is_spare = plan.code == Code.NO_SEAT.value and status.loop.turns > turns + 1
    if is_spare or (started and (status.ready or plan.code == Code.LEARNER.value)):
        return status
    if started and etcd.state == "failed":
        raise Failed(Advice(f"etcd does not start: {etcd.problem}; ", etcd.remedy))
    if plan.kind == "halt" and status.loop.turns > turns + 1:
        done = "restarted, but" if started else "stopped and not started again, because"
        raise Failed(
            Advice(f"etcd was {done} e2d has halted ({plan.code}): ", plan.reason)
        )
    return Pending()


# -- pause and resume -------------------------------------------------------------


@click.command()
@click.option(
    "--for",
    "length",
    metavar="DURATION",
    help="How long, such as 90m or 12h.  [default: 1h]",
)
@click.option(
    "--until", metavar="TIME", help="When it ends: 18:00, or 2026-01-31T18:00:00Z."
)
@click.option(
    "--reason", metavar="TEXT", default="", help="Why; e2d status shows this text."
)
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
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

    Until the pause ends, e2d does not create or restore clusters or remove members. No
    node defragments, compacts early or repairs a full database. e2d still starts etcd
    again if that dies. The pause survives restarts of e2d.
    """
    request = _pause_request(length, until, reason)
    answer = ask_daemon(where, lambda daemon: daemon.change("pause", request))
    until = to_json(understood(Paused, answer.get("pause")).until)
    text = Advice(
        f"paused until {until}; run ", Command("e2d resume"), " to end the pause sooner"
    )
    print_result(answer, text, as_json=as_json)


@click.command()
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@daemon_options
def resume(where: DaemonLocation, *, as_json: bool) -> None:
    """End this node's pause. This does nothing if it is not paused."""
    status, answer = ask_daemon(where, _resume)
    ended = answer.get("ended")
    pause = None if ended is None else understood(Paused, ended)
    text = resumed_text(pause, status.cluster.paused_nodes)
    print_result(answer, text, as_json=as_json)


def resumed_text(pause: Paused | None, others: Sequence[str] = ()) -> str:
    """
    Say in a line which pause ``e2d resume`` ended, and which nodes are still paused.

    :param others: the names of the other nodes that are paused.
    """
    still_paused = (
        Advice(
            f"; still paused: {', '.join(others)}; run ",
            Command("e2d resume", where=on_nodes(others)),
            " there",
        )
        if others
        else ""
    )
    if pause is None:
        return printable(
            Advice(
                f"there was no pause{' on this node' if others else ''}", still_paused
            )
        )
    end = pause_end(pause)
    until = "" if end is None else f" to last until {end}"
    reason = f" (reason: {pause.reason})" if pause.reason else ""
    return printable(
        Advice(f"ended the pause that {pause.by} had set{until}{reason}", still_paused)
    )


async def _resume(daemon: DaemonClient) -> tuple[Status, Document]:
    """
    End the daemon's ``e2d pause``. Return the status from before, and the daemon's
    answer.

    The status is read first, so that its failure cannot hide a pause that has ended.
    """
    return await daemon.status(), await daemon.change("resume")


def _pause_request(length: str | None, until: str | None, reason: str) -> Document:
    """
    Build the body of a pause request from the options of ``e2d pause``.

    They are checked here as well, so that typing errors show without a daemon.
    """
    if length is not None and until is not None:
        raise click.UsageError("give --for or --until, not both")
    request: Document = {"reason": reason}
    if until is not None:
        now_at = datetime.now(UTC)  # noqa: TID251 - a command has no other clock
        request["until"] = parse_time(until, now_at, "--until").isoformat()
    elif length is not None:
        request["seconds"] = _parse_seconds(length)
    return request


def _parse_seconds(text: str) -> float:
    from e2d.config.quantities import parse_duration

    try:
        return parse_duration(text)
    except ValueError as error:
        raise click.BadParameter(
            f"{text[:40]!a} is {error}; write 90m or 12h", param_hint="--for"
        ) from None
