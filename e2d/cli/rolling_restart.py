"""Orders a rolling restart or defragmentation, and shows how the nodes carry it out."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

import click
from attrs import frozen

from e2d.advice import Advice, Command, on_nodes
from e2d.cli.daemon.access import (
    DaemonLocation,
    ask_daemon,
    save_snapshot_first,
)
from e2d.cli.daemon.answers import RestartOrder
from e2d.cli.daemon.following import (
    NoProgress,
    Pending,
    Progress,
    follow_order,
    poll_status,
)
from e2d.cli.terminal import Failed, print_result, understood
from e2d.cluster.wording import duration_text
from e2d.model.etcd import parse_line
from e2d.status.sentences import restart_reason
from e2d.status.text import printable

if TYPE_CHECKING:
    from e2d.cli.daemon.client import DaemonClient
    from e2d.status.document import Status
    from e2d.status.report import RestartReport


POLL_SECONDS = 0.5

CLUSTER_VERSION_SECONDS = 4.0
"""
Seconds between the leader's checks whether to raise the cluster's version:
monitorVersionInterval in etcd's ``server/etcdserver/server.go``.
"""


@frozen(kw_only=True)
class Round:
    """
    An operation that the members carry out one at a time (restart or defragmentation),
    with the wording of its messages.

    :param task: the operation's name in the status.
    :param limit: the seconds allowed for one member with a small database.
    """

    task: str
    noun: str
    command: Command
    doing: str
    done: str
    limit: float
    cancelled: str
    not_ordered: str

    @property
    def cancel(self) -> Command:
        """The command that cancels this rolling restart or defragmentation."""
        return self.command.with_options("--cancel")

    @property
    def stands(self) -> str:
        """
        A message that the rolling restart or defragmentation stays active until it is
        cancelled.
        """
        return Advice(f"the {self.noun} stays active until you run ", self.cancel)


RESTART = Round(
    task="restart",
    noun="rolling restart",
    command=Command("e2d restart --rolling"),
    doing="restarting",
    done="restarted",
    limit=120.0,  # to stop, start and catch up
    cancelled="the rolling restart is cancelled: no more members are restarted",
    not_ordered="no rolling restart was under way",
)

DEFRAG = Round(
    task="defrag",
    noun="defragmentation",
    command=Command("e2d defrag"),
    doing="being defragmented",
    done="defragmented",
    limit=900.0,
    cancelled="the defragmentation is cancelled: no other member gets a turn",
    not_ordered="no defragmentation was ordered",
)

_BETWEEN_RUNS = frozenset({"stopping", "absent", "starting"})


async def restart_all(daemon: DaemonClient) -> Status:
    """
    Start a rolling restart of all members, or join the one under way, and show its
    progress.

    :return: the status once all members were restarted.
    :raises click.ClickException: it does not go on, or has left members out.
    """
    if _judge_local_etcd(await daemon.status()):  # its turn in an earlier order?
        click.echo("waiting for etcd on this node to start", err=True)
        with suppress(NoProgress):
            await poll_status(
                daemon, _judge_local_etcd, every=POLL_SECONDS, limit=RESTART.limit
            )
    await save_snapshot_first(daemon)
    status = await order_and_follow(RESTART, daemon)
    if upgrade_progress(status) is not None:
        from twisted.internet.task import deferLater

        # Until then, another restart would not go on to the next line.
        await deferLater(daemon.reactor, CLUSTER_VERSION_SECONDS)
        return await daemon.status()
    return status


def upgrade_progress(status: Status) -> str | None:
    """
    A notice that an upgrade of etcd may be unfinished; None if ``etcd.version`` is not
    set or has no effect, or if all members are known to run that minor version.
    """
    wanted = status.etcd.wanted_line
    if wanted is None:
        return None
    members = status.cluster.members or ()
    known = [(member.name, member.version) for member in members if member.version]
    if any(parse_line(version) != parse_line(wanted) for _, version in known):
        versions = ", ".join(f"{name} runs {version}" for name, version in known)
        return printable(
            Advice(
                f"this node's etcd.version {wanted} is not reached yet ({versions})."
                " Each node moves one minor version towards its own setting; once all"
                " have the right setting, run ",
                RESTART.command,
            )
        )
    if not members or len(known) < len(members):
        return printable(
            Advice(
                f"could not check that all members run etcd {wanted}: see ",
                Command("e2d status"),
            )
        )
    return None


async def order_and_follow(kind: Round, daemon: DaemonClient) -> Status:
    """
    Start a rolling restart or defragmentation, and return the status once all members
    are done.
    """
    return await follow_order(
        daemon.reactor,
        daemon.order_restarts(kind.task),
        partial(follow_restarts, daemon, kind=kind),
        withdraw=partial(_withdraw, kind, daemon),
        advice=Advice(kind.cancel, " stops it"),
    )


def cancel_round(kind: Round, where: DaemonLocation, *, as_json: bool) -> None:
    """Cancel a rolling restart or defragmentation, and print whether there was one."""
    answer = ask_daemon(where, lambda daemon: daemon.change(f"{kind.task}/cancel"))
    was_ordered = understood(bool, answer.get("cancelled"))
    text = kind.cancelled if was_ordered else kind.not_ordered
    print_result(answer, text, as_json=as_json)


def _judge_local_etcd(status: Status) -> Pending | None:
    between_runs = status.etcd.state in _BETWEEN_RUNS and status.plan.kind != "halt"
    return Pending() if between_runs else None


def _judge_record(status: Status) -> Pending | None:
    return Pending() if status.restart is None and status.plan.kind != "halt" else None


async def _withdraw(
    kind: Round, daemon: DaemonClient, answer: RestartOrder
) -> str | None:
    if not answer.new:
        return None  # another command gave the order
    click.echo(f"cancelling the {kind.noun}; Ctrl-C again exits at once", err=True)
    try:
        cancelled = await daemon.withdraw_restarts(answer.order, kind.task)
    except click.ClickException:  # in its own turn this node has no etcd to write to
        click.echo("waiting for etcd on this node to answer", err=True)
        limit = kind.limit + daemon.disk_seconds
        with suppress(NoProgress):
            await poll_status(daemon, _judge_record, every=POLL_SECONDS, limit=limit)
        cancelled = await daemon.withdraw_restarts(answer.order, kind.task)
    if not cancelled:
        return Advice(f"the {kind.noun} had ended already; see ", Command("e2d status"))
    return (
        f"the {kind.noun} is cancelled; a member that is {kind.doing} now finishes"
        f" that, and no other is {kind.done}"
    )


async def follow_restarts(
    daemon: DaemonClient, answer: RestartOrder, kind: Round = RESTART
) -> Status:
    """
    Show the progress of a rolling restart or defragmentation, and return the status at
    its end.

    :param answer: the daemon's answer to the request that started or joined it.
    """
    if not answer.new:
        click.echo(f"following the {kind.noun} that is under way", err=True)
    limit = kind.limit + daemon.disk_seconds
    failures = Progress()
    generations: set[int] = set()

    def judge(status: Status) -> Status | Pending:
        if status.recovery.generation is not None:
            generations.add(status.recovery.generation)
        if len(generations) > 1:  # an order holds only in its own
            raise Failed(_new_generation(kind))
        return _judge(kind, answer.order, failures, status)

    status = await poll_status(
        daemon,
        judge,
        news=partial(_news, kind, answer.order),
        every=POLL_SECONDS,
        limit=limit,
        too_long=Advice(
            f"no progress for {duration_text(limit)}: {{why}}; ", kind.stands
        ),
        daemon_may_restart=True,
    )
    if status.restart is not None and status.restart.state == "ended":
        reason = restart_reason(await _with_advice(daemon, status.restart))
        raise Failed(Advice(f"the {kind.noun} was given up: ", reason))
    return status


def _new_generation(kind: Round) -> str:
    return Advice(
        f"the {kind.noun} has ended early, because the cluster has begun a new"
        " generation of backups: see ",
        Command("e2d status"),
        ", and then run ",
        kind.command,
        " again",
    )


async def _with_advice(daemon: DaemonClient, ended: RestartReport) -> RestartReport:
    """Wait for the whole reason from the node that gave up, if etcd's is abridged."""
    from e2d.cluster.key_text import ADVICE_SECONDS, is_abridged

    def judge(status: Status) -> RestartReport | Pending:
        restart = status.restart
        is_same = restart is not None and restart.order == ended.order
        return restart if restart and is_same and restart.advice else Pending()

    if ended.advice is None and is_abridged(ended.reason or ""):
        with suppress(NoProgress):
            return await poll_status(
                daemon,
                judge,
                every=POLL_SECONDS,
                limit=ADVICE_SECONDS,
                daemon_may_restart=True,
            )
    return ended


def _judge(
    kind: Round, order: int, failures: Progress, status: Status
) -> Status | Pending:
    restart = status.restart
    etcd = status.etcd
    if etcd.state == "failed" and status.plan.kind == "halt":
        raise Failed(
            Advice(f"etcd does not start on this node: {etcd.problem}; ", kind.stands)
        )
    if etcd.state == "failed":  # not in the news, which extend the time limit
        failures.tell(f"on this node: {etcd.problem}")
    if restart is None or restart.order < order:
        return Pending(Advice("on this node, ", status.plan.reason))
    match restart.state:
        case "blocked":
            raise Failed(Advice(restart.reason, "; ", kind.stands))
        case "done" if restart.skipped and kind is RESTART:
            names = ", ".join(restart.skipped)
            raise Failed(
                Advice(
                    f"all members were restarted except {names}: run ",
                    Command("e2d restart", where=on_nodes(restart.skipped)),
                    " there",
                )
            )
        case "done" | "ended":
            return status
        case _:
            return Pending(str(restart.reason))


def _news(kind: Round, order: int, status: Status) -> Iterator[str]:
    restart = status.restart
    if restart is None or restart.order < order:
        return
    for name in restart.skipped:
        yield f"{name} is skipped: it is a learner"
    for name in restart.restarted:
        yield f"{name} was {kind.done} and serves"
    if restart.restarting is not None:
        yield f"{restart.restarting} is {kind.doing}"
    elif restart.state == "running" and (kind is DEFRAG or status.reserved_by):
        yield str(restart.reason)  # it may wait for minutes
