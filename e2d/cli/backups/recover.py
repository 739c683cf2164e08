"""``e2d recover``, and what it shares with ``e2d snapshot restore``."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial, wraps
from typing import TYPE_CHECKING, Any

import click
from attrs import frozen

from e2d.advice import ELSEWHERE, Advice, Command, Place, commands_of, filled, joined
from e2d.cli.daemon.access import DaemonLocation, ask_daemon, daemon_options
from e2d.cli.daemon.answers import RecoveryAnswer
from e2d.cli.daemon.following import (
    Pending,
    Progress,
    await_answer,
    follow_order,
    poll_status,
)
from e2d.cli.terminal import (
    Failed,
    NotForAgent,
    NotUnderstood,
    Unreachable,
    WrongUsage,
    completed,
    confirm_with_reactor,
    echo,
    print_json,
    print_next,
    require_terminal,
)
from e2d.model import Alarm
from e2d.status.restore_notes import new_restore_notes
from e2d.status.sentences import job_row

if TYPE_CHECKING:
    from e2d.cli.daemon.client import DaemonClient
    from e2d.status.document import Status
    from e2d.status.json_form import Document


_POLL_SECONDS = 0.25

_CHOICE_SECONDS = 600.0
"""Seconds to wait for the first snapshot after ``--keep``, which may be a large one."""

_WITHDRAWAL_POLLS = 60
"""
The maximum number of times to ask, a second apart, whether a restore was cancelled. The
restorer learns of a cancellation within seconds, unless it is cut off.
"""

_ADVICE = Advice(
    Command("e2d recover --stop"),
    " stops it, and ",
    Command("e2d status"),
    " shows its progress",
)


class _Refused(Failed):
    """A preview's refusal. If it advises ``--gone``, the whole command follows it."""

    def show(self, _file: object = None) -> None:
        super().show()
        typed = Command("e2d", *sys.argv[1:], where=Place.AS_TYPED)
        for advised in commands_of(self.message):
            if advised.argv[0] == "--gone":
                print_next(
                    "go on, and only if those machines will never run again",
                    typed.with_options(*advised.argv).line,
                )


@frozen(kw_only=True)
class RecoveryOptions:
    """The options of the commands that restore."""

    gone: tuple[str, ...]
    now: bool
    dry_run: bool
    yes: bool
    as_json: bool

    @property
    def body(self) -> Document:
        """The ``--gone`` and ``--now`` options as fields of a request to the daemon."""
        return {"gone": list(self.gone), "now": self.now}

    def confirm(self, preview: RecoveryAnswer) -> bool:
        """
        Show the preview of a recovery, and ask for confirmation.

        :return: False for a dry run.
        :raises click.ClickException: the command would be refused.
        """
        if self.dry_run and self.as_json:
            return False
        for line in preview.preview:
            echo(line, err=not self.dry_run)
        if preview.refusal is not None:
            raise _Refused(preview.refusal)
        if not (self.dry_run or self.yes):
            require_terminal("this command cannot be undone")
            confirm_with_reactor("Go on?")
        return not self.dry_run

    def show(self, outcome: Document) -> None:
        """Print the result of a recovery, as text or as JSON."""
        if "message" in outcome:
            outcome = {**outcome, "message": completed(outcome["message"])}
        if self.as_json:
            print_json(outcome)
        elif "message" in outcome:
            echo(outcome["message"])


def recovery_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options of the commands that restore, passed as `RecoveryOptions`."""

    @click.option(
        "--gone",
        metavar="NAME,...",
        multiple=True,
        help="Unreachable voters that will never run again. Can be repeated.",
    )
    @click.option(
        "--now",
        is_flag=True,
        help="Treat all unreachable voters as gone, and do not wait to see whether"
        " they still write to the store. e2d waits anyway if they have done so since"
        " the quorum was lost.",
    )
    @click.option("--dry-run", is_flag=True, help="Only show what would be lost.")
    @click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
    @click.option("--json", "as_json", is_flag=True, help="Print JSON.")
    @wraps(command)
    def called(gone: Sequence[str], **others: object) -> object:
        names = (name.strip() for value in gone for name in value.split(","))
        flags = {
            key: bool(others.pop(key)) for key in ("now", "dry_run", "yes", "as_json")
        }
        options = RecoveryOptions(gone=tuple(filter(None, names)), **flags)
        return command(options=options, **others)

    return called


@click.command()
@click.option(
    "--keep",
    metavar="CLUSTER|NODE",
    help="If two generations of the cluster both have data, keep the one with this ID"
    " or node, and give up the other. Use its data even if a backup is newer. A cluster"
    " that serves is not interrupted. No data is deleted.",
)
@click.option("--stop", is_flag=True, help="Stop a restore that is not committed yet.")
@click.option(
    "--new-cluster",
    is_flag=True,
    help="Restore nothing, but permit one empty cluster in spite of"
    " recovery.requireSnapshot. The store must be readable, and have no backups.",
)
@recovery_options
@daemon_options
def recover(
    where: DaemonLocation,
    *,
    keep: str | None,
    stop: bool,
    new_cluster: bool,
    options: RecoveryOptions,
) -> None:
    """
    Bring a cluster back that has lost its quorum for good.

    The new cluster is made from the newest Raft log of any node, or from the newest
    snapshot and the change log after it, whichever is newer. Old data is set aside, not
    deleted. The command shows what would be lost, asks for confirmation, and waits
    until the cluster serves. Ctrl-C cancels the restore, unless the new cluster is
    committed already.
    """
    if stop + new_cluster + bool(keep is not None or options.now or options.gone) > 1:
        alone = "--new-cluster" if new_cluster else "--stop"
        others = "--stop, --keep" if new_cluster else "--keep"
        raise WrongUsage(f"{alone} cannot be combined with {others}, --now or --gone")
    if new_cluster:
        from e2d.cli.init.permit import permit_new_cluster

        permit_new_cluster(
            where, dry_run=options.dry_run, yes=options.yes, as_json=options.as_json
        )
        return
    body = {**options.body, "stop": stop, **({} if keep is None else {"keep": keep})}

    async def give(daemon: DaemonClient) -> Document:
        preview = shown = await daemon.recover("recover/preview", body)
        if preview.action not in _ACCEPTED_MESSAGES:
            shown = preview.with_lines(await _precautions(daemon, preview))
        harmless = stop and not options.dry_run
        if not harmless and not options.confirm(shown):
            return preview.sent
        return await order_recovery(daemon, body, preview)

    try:
        options.show(ask_daemon(where, give))
    except NotForAgent as agent:
        if stop or keep is not None:
            raise
        # That command prints the steps, and makes its advice from these words.
        sys.argv[1:] = ["snapshot", "restore", "-c", agent.config]
        click.get_current_context().find_root().command.main()


async def _precautions(daemon: DaemonClient, preview: RecoveryAnswer) -> list[str]:
    """
    Say what to stop first, for the applications that this node's data may have. Add
    the warnings about passwords.
    """
    from e2d.cli.backups import applications
    from e2d.cli.backups.logins import check_recovery
    from e2d.support.deadlines import TimedOut, within
    from e2d.support.machine.threads import SnapshotThreads

    node = (await daemon.status()).node
    pool = SnapshotThreads(daemon.reactor)
    pool.threads.start()

    async def has(marker: bytes) -> bool | None:
        search = pool.run(partial(applications.member_has, marker, node.data_dir))
        try:
            return await within(daemon.reactor, _SEARCH_SECONDS, search)
        except TimedOut:
            return None

    try:
        found = applications.Applications(
            await has(applications.KUBERNETES), await has(applications.PATRONI)
        )
        from_backup = preview.action == "snapshot"
        login = await check_recovery(node.config, pool, from_backup=from_backup)
    finally:
        pool.stop()
    lines = [*applications.preview_lines(found), *login]
    if found.kubernetes and preview.action == "survivors":
        return [
            "If any writes are lost, this warning about Kubernetes applies:",
            *lines,
        ]
    return lines


_SEARCH_SECONDS = 5.0
"""
A large database or a failing disk must not hold up a recovery. Each application has its
own limit, so that a long search for one does not discard the result for the other.
"""

_ACCEPTED_MESSAGES = {
    "stop": Advice(
        "stopped: nothing is restored until you run ",
        Command("e2d recover"),
        " again, or until quorum has returned",
    ),
    "keep": "keeping the data of {keep}; the cluster that you gave up stops, and its"
    " nodes join {keep} if they are in the same gossip ring. If {keep} still reports"
    " two clusters then, run this command there too",
    "choose": "keeping the data of {keep}: the snapshot store has recorded the choice",
    "serve": "e2d restarts etcd and opens it to clients",
}


_OUTCOMES = {
    "withdrawn": "the restore is cancelled, and nothing was restored; a cluster with a"
    " quorum keeps its data, and one without waits for your next command",
    "committed": Advice(
        "too late to cancel: the new cluster is committed, and the data that it"
        " replaces is set aside; see ",
        Command("e2d status"),
    ),
    "replaced": Advice("a later command has replaced this one, and goes on; ", _ADVICE),
}


async def order_recovery(
    daemon: DaemonClient,
    body: Document,
    preview: RecoveryAnswer,
    discard: Callable[[], None] = lambda: None,
) -> Document:
    """
    Send a recovery request to the daemon, and show its progress until the cluster
    serves or needs an operator.

    :param preview: the preview of the same request, which the operator has confirmed.
    :param discard: called if the request is not accepted, or is withdrawn.
    :raises click.ClickException: the recovery was refused, given up or interrupted.
    """
    request = {**body, "premise": preview.premise}
    if preview.action in _ACCEPTED_MESSAGES:
        taken = await await_answer(
            daemon.reactor,
            daemon.recover("recover", request),
            advice=Advice("see ", Command("e2d status")),
        )
        if preview.action == "choose":
            await _await_choice(daemon)
        return {
            **taken.sent,
            "message": filled(_ACCEPTED_MESSAGES[preview.action], body),
        }
    earlier = (await daemon.status()).recovery.order_id

    async def give() -> RecoveryAnswer:
        try:
            return await daemon.recover("recover", request)
        except click.ClickException:
            discard()
            raise

    return await follow_order(
        daemon.reactor,
        give(),
        partial(_follow, daemon),
        withdraw=partial(_withdraw, daemon, earlier, discard),
        advice=_ADVICE,
    )


async def _await_choice(daemon: DaemonClient) -> None:
    """Wait until the store has the first snapshot of a kept cluster."""
    echo("waiting for a snapshot, with which the choice takes effect", err=True)
    await poll_status(
        daemon,
        lambda status: Pending() if status.recovery.two_clusters else None,
        every=_POLL_SECONDS,
        limit=_CHOICE_SECONDS,
        too_long=Advice(
            "the snapshot store still shows two clusters: see ", Command("e2d status")
        ),
    )


async def _withdraw(
    daemon: DaemonClient,
    earlier: str | None,
    discard: Callable[[], None],
    taken: RecoveryAnswer,
) -> str:
    """
    Try to cancel a recovery after Ctrl-C, and return a message about the result.

    :param earlier: the id of an order that was given before this command. That one is
        not cancelled.
    :param discard: called if the recovery was cancelled.
    :param taken: the daemon's answer to this command's request.
    """
    from twisted.internet.task import deferLater

    if taken.order_id == earlier:
        return Advice(
            "the restore was requested before this command, and goes on; ", _ADVICE
        )
    click.echo("cancelling the restore; Ctrl-C again exits at once", err=True)
    for _ in range(_WITHDRAWAL_POLLS):
        outcome = await daemon.withdraw_recovery(taken)
        if outcome == "withdrawn":
            discard()
        if outcome in _OUTCOMES:
            return _OUTCOMES[outcome]
        await deferLater(daemon.reactor, 1.0)
    return Advice(
        "the restore is stopped here, but the restoring node has not confirmed that"
        " and may have committed it; run ",
        Command("e2d status", where=ELSEWHERE),
        " on that node",
    )


async def _follow(daemon: DaemonClient, taken: RecoveryAnswer) -> Document:
    reasons = Progress()
    jobs = Progress()

    def judge(status: Status) -> Document | Pending:
        if (outcome := _outcome(status, taken)) is not None:
            return {**taken.sent, **outcome}
        if not status.plan.cancels_recovery:  # else the reason follows as the error
            _tell(status, reasons, jobs)
        return Pending()

    try:
        with closing(jobs):
            return await poll_status(daemon, judge, every=_POLL_SECONDS)
    except Unreachable as error:
        stands = Advice(
            "e2d has saved the request and may still carry it out; ", _ADVICE
        )
        raise Unreachable(Advice(f"{error.message}. ", stands)) from None


def _tell(status: Status, reasons: Progress, jobs: Progress) -> None:
    if not status.jobs:
        jobs.close()
    if status.plan.code == "E2D-H24" and status.plan.remedy:  # it needs a person
        reasons.tell(Advice(status.plan.reason, "; ", status.plan.remedy))
    elif status.recovery.waits_for or not status.jobs:
        reasons.tell(status.recovery.waits_for or status.plan.reason)
    if status.jobs:
        job = status.jobs[0]
        jobs.tell(job_row(job), job.done_bytes, job.total_bytes)


def _outcome(status: Status, order: RecoveryAnswer) -> Document | None:
    if order.order_id is None or order.after_generation is None:
        raise NotUnderstood
    recovery = status.recovery
    plan = status.plan
    generation = recovery.committed or 0
    if generation <= order.after_generation:
        if recovery.order_id == order.order_id:
            return None
        reason = recovery.problem or Advice(
            "another command replaced this one; see ", Command("e2d status")
        )
        raise Failed("nothing was restored: " + reason)
    done = f"restored as generation {generation}"
    notes = [note.text for note in new_restore_notes(recovery)]
    if status.ready and recovery.generation == generation:
        state = _READS_ONLY if status.cluster.raised(Alarm.NO_SPACE) else "etcd serves"
        message = joined(". ", [f"{done}: {state}", *notes])
        return {"generation": generation, "ready": True, "message": message}
    alone = plan.code == "E2D-W25" and plan.remedy is not None
    if not (alone or plan.kind == "halt" or plan.code in _LASTING_CODES):
        return None
    reason = joined("; ", filter(None, (plan.reason, plan.remedy)))
    message = Advice(f"{done}, but etcd does not serve here yet: ", reason)
    message = joined(". ", [message, *notes])
    return {"generation": generation, "ready": False, "message": message}


_READS_ONLY = (
    "etcd serves reads, but refuses writes because the data is at its quota;"
    " see `e2d explain E2D-W12`"
)

_LASTING_CODES = ("E2D-W07", "E2D-W11", "E2D-W21", "E2D-W30")
"""
The status codes of waits that do not end by themselves: a pause, etcd denying e2d's
requests, a spare node, and a refused certificate.
"""
