"""``e2d restart --rolling``: gives the order, and shows how the nodes carry it out."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

import click

from e2d.cli.daemon_access import save_snapshot_first
from e2d.cli.following import NoProgress, Pending, Progress, follow_order, poll_status
from e2d.cli.terminal import Failed
from e2d.cluster.wording import duration_text

if TYPE_CHECKING:
    from e2d.cli.daemon_client import DaemonClient
    from e2d.status.document import Status
    from e2d.status.json_form import Document


MEMBER_TIMEOUT_SECONDS = 120.0
"""For one member to stop, read its database, and catch up."""

POLL_SECONDS = 0.5

_STANDS = (
    "the rolling restart stays active until you run e2d restart --rolling --cancel"
)

_BETWEEN_RUNS = frozenset({"stopping", "absent", "starting"})


async def restart_all(daemon: DaemonClient) -> Status:
    """
    Order a rolling restart, or follow the one that is under way.

    :return: the status once all members were restarted.
    :raises click.ClickException: it does not go on, or has left members out.
    """
    if _judge_local_etcd(await daemon.status()):  # its turn in an earlier order?
        click.echo("waiting for etcd on this node to start", err=True)
        with suppress(NoProgress):
            await poll_status(
                daemon,
                _judge_local_etcd,
                every=POLL_SECONDS,
                limit=MEMBER_TIMEOUT_SECONDS,
            )
    await save_snapshot_first(daemon)
    return await follow_order(
        daemon.reactor,
        daemon.order_restarts(),
        partial(follow_restarts, daemon),
        withdraw=partial(_withdraw, daemon),
        advice="e2d restart --rolling --cancel stops it",
    )


def _judge_local_etcd(status: Status) -> Pending | None:
    between_runs = status.etcd.state in _BETWEEN_RUNS and status.plan.kind != "halt"
    return Pending() if between_runs else None


async def _withdraw(daemon: DaemonClient, answer: Document) -> str | None:
    if not answer.get("new"):
        return None  # another command gave the order
    click.echo("cancelling the rolling restart; Ctrl-C again exits at once", err=True)
    if not await daemon.withdraw_restarts(answer["order"]):
        return "the rolling restart had ended already; see e2d status"
    return (
        "the rolling restart is cancelled; a member that is restarting now starts"
        " again, and no other is restarted"
    )


async def follow_restarts(daemon: DaemonClient, answer: Document) -> Status:
    """Follow the order that the daemon has answered with this; see `restart_all`."""
    if not answer.get("new"):
        click.echo("following the rolling restart that is under way", err=True)
    waited = duration_text(MEMBER_TIMEOUT_SECONDS)
    return await poll_status(
        daemon,
        partial(_judge, answer["order"], Progress()),
        news=partial(_news, answer["order"]),
        every=POLL_SECONDS,
        limit=MEMBER_TIMEOUT_SECONDS,
        too_long=f"no progress for {waited}: {{}}; {_STANDS}",
        daemon_may_restart=True,
    )


def _judge(order: int, failures: Progress, status: Status) -> Status | Pending:
    restart, etcd = status.restart, status.etcd
    if etcd.state == "failed" and status.plan.kind == "halt":
        raise Failed(f"etcd does not start on this node: {etcd.problem}; {_STANDS}")
    if etcd.state == "failed":  # not in the news, which extend the time limit
        failures.tell(f"on this node: {etcd.problem}")
    if restart is None or restart.order < order:
        return Pending(f"on this node, {status.plan.reason}")
    match restart.state:
        case "ended":
            raise Failed(f"the rolling restart was given up: {restart.reason}")
        case "blocked":
            raise Failed(f"{restart.reason}; {_STANDS}")
        case "done" if restart.skipped:
            names = ", ".join(restart.skipped)
            raise Failed(
                f"all members were restarted except {names}: run e2d restart there"
            )
        case "done":
            return status
        case _:
            return Pending(str(restart.reason))


def _news(order: int, status: Status) -> Iterator[str]:
    restart = status.restart
    if restart is None or restart.order < order:
        return
    for name in restart.skipped:
        yield f"{name} is skipped: it runs an older e2d, or is a learner"
    for name in restart.restarted:
        yield f"{name} was restarted and serves"
    if restart.restarting is not None:
        yield f"{restart.restarting} is restarting"
