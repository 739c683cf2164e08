"""``e2d reexec``: replaces the running daemon with the installed version."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

import click

from e2d.advice import Advice, Command
from e2d.cli.daemon.access import DaemonLocation, ask_daemon, daemon_options
from e2d.cli.daemon.following import Pending, follow_order, poll_status
from e2d.cli.terminal import echo, understood

if TYPE_CHECKING:
    from e2d.cli.daemon.client import DaemonClient
    from e2d.status.document import Status
    from e2d.status.json_form import Document


POLL_SECONDS = 0.25
TAKEOVER_TIMEOUT_SECONDS = 60.0
"""
Seconds to wait for the new daemon after ``e2d reexec``. About one second is enough,
unless the machine is very busy.
"""


@click.command()
@daemon_options
def reexec(where: DaemonLocation) -> None:
    """
    Run the installed version of e2d; etcd runs on.

    Use this after upgrading e2d or its libraries. The daemon keeps its process id, and
    clients of etcd notice nothing. A restore or a drill that is under way ends first.
    The command fails if etcd served before, and does not serve afterwards.
    """
    echo(ask_daemon(where, _reexec))


def _judge(before: Status, status: Status) -> str | Pending:
    if status.node.started_at == before.node.started_at:
        return Pending("the installed version of e2d has not taken over")
    done = f"e2d {status.node.e2d_version} has taken over"
    if status.ready:
        return f"{done}; etcd was not touched"
    if before.ready:
        return Pending(f"{done}, but etcd does not serve here ({status.plan.reason})")
    return Advice(
        f"{done}; etcd was not touched. It did not serve here before, and does not"
        " now: see ",
        Command("e2d status"),
    )


async def _reexec(daemon: DaemonClient) -> str:
    before = await daemon.status()

    async def follow(answer: Document) -> str:
        if jobs := understood(tuple[str, ...], answer.get("after_jobs")):
            return f"the installed e2d takes over after the {' and the '.join(jobs)}"
        return await poll_status(
            daemon,
            partial(_judge, before),
            every=POLL_SECONDS,
            limit=TAKEOVER_TIMEOUT_SECONDS,
            too_long="after a minute, {why}: see e2d's log",
            daemon_may_restart=True,
        )

    return await follow_order(
        daemon.reactor,
        daemon.post("reexec"),
        follow,
        advice=Advice(
            "e2d restarts itself with the installed version, which cannot be undone; ",
            Command("e2d status --full"),
            " shows which version of e2d runs",
        ),
    )
