"""``e2d recover``, and what it shares with ``e2d snapshot restore``."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from functools import wraps
from typing import TYPE_CHECKING, Any

import click
from attrs import define, frozen

from e2d.cli.daemon_access import DaemonLocation, ask_daemon, daemon_options
from e2d.cli.recovery_rows import job_rows
from e2d.cli.terminal import (
    NotUnderstood,
    WrongUsage,
    confirm_with_reactor,
    print_json,
    require_terminal,
)
from e2d.cli.text import printable

if TYPE_CHECKING:
    from e2d.cli.daemon_client import DaemonClient
    from e2d.cli.rendering import Document

__all__ = ["Progress", "RecoveryOptions", "follow", "recover", "recovery_options"]

_POLL_SECONDS = 0.25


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
        """Their part of a request."""
        return {"gone": list(self.gone), "now": self.now}

    def confirm(self, preview: Document) -> bool:
        """
        Show a preview, and ask.

        :return: False for a dry run.
        :raises click.ClickException: the command would be refused.
        """
        if self.dry_run and self.as_json:
            return False
        for line in preview["preview"]:
            click.echo(printable(line), err=not self.dry_run)
        if preview["refusal"] is not None:
            raise click.ClickException(printable(preview["refusal"]))
        if not (self.dry_run or self.yes):
            require_terminal("this cannot be taken back")
            confirm_with_reactor("Go on?")
        return not self.dry_run

    def show(self, outcome: Document) -> None:
        """Print what came of a command."""
        if self.as_json:
            print_json(outcome)
        elif "message" in outcome:
            click.echo(printable(outcome["message"]))


def recovery_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add these options; the command gets them as ``options``."""

    @click.option(
        "--gone",
        metavar="NAME,...",
        multiple=True,
        help="Voters that are not heard and will never run again. Can be repeated.",
    )
    @click.option(
        "--now",
        is_flag=True,
        help="Count all who are not heard as gone, and do not watch the store first.",
    )
    @click.option("--dry-run", is_flag=True, help="Only show what would be lost.")
    @click.option("--yes", is_flag=True, help="Do not ask.")
    @click.option("--json", "as_json", is_flag=True, help="For machines.")
    @wraps(command)
    def called(gone: Sequence[str], **others: object) -> object:
        names = (name.strip() for each in gone for name in each.split(","))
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
    help="Of two generations, keep this one and set the data of the other aside.",
)
@click.option("--stop", is_flag=True, help="Stop a restore that is not committed yet.")
@recovery_options
@daemon_options
def recover(
    where: DaemonLocation, *, keep: str | None, stop: bool, options: RecoveryOptions
) -> None:
    """
    Bring a cluster back that has lost its quorum for good.

    If any node still has data, the new cluster is made from the newest log, else from
    the newest snapshot. Old data is set aside. The command shows what would be lost,
    asks, and waits until the cluster serves; the daemon goes on if it is interrupted.
    """
    if stop and (keep is not None or options.now or options.gone):
        raise WrongUsage("--stop goes with none of --keep, --now and --gone")
    body = {**options.body, "stop": stop, **({} if keep is None else {"keep": keep})}

    async def give(daemon: DaemonClient) -> Document:
        preview = await daemon.recover("recover/preview", body)
        harmless = stop and not options.dry_run
        if not harmless and not options.confirm(preview):
            return preview
        taken = await daemon.recover("recover", {**body, "premise": preview["premise"]})
        return await follow(daemon, taken)

    options.show(ask_daemon(where, give))


_TAKEN = {
    "stop": "stopped: nothing is restored until e2d recover, or until a quorum is back",
    "keep": "the other nodes set their data aside and join: see e2d status",
    "serve": "etcd is started again, open to clients",
}


async def follow(daemon: DaemonClient, taken: Document) -> Document:
    """
    Show how a restore goes, until the cluster serves or needs a person.

    :param taken: the daemon's answer to the command.
    :raises click.ClickException: it was given up.
    """
    if taken["action"] in _TAKEN:
        return {**taken, "message": _TAKEN[taken["action"]]}
    progress = Progress()
    while True:
        status = await daemon.status_after(_POLL_SECONDS)
        try:
            outcome = _outcome(status, taken)
            waits_for = status["recovery"]["waits_for"]
            doing = [*job_rows(status), waits_for or status["plan"]["reason"]]
        except (KeyError, TypeError):
            raise NotUnderstood from None
        if outcome is not None:
            return {**taken, **outcome}
        progress.tell(doing[0])


def _outcome(status: Document, taken: Document) -> Document | None:
    recovery, plan = status["recovery"], status["plan"]
    generation = recovery["committed"] or 0
    if generation <= taken["after_generation"]:
        if recovery["order_id"] == taken["order_id"]:
            return None
        why = recovery["problem"] or "another order was given, see e2d status"
        raise click.ClickException(printable(f"nothing was restored: {why}"))
    ready = status["ready"] and recovery["generation"] == generation
    done = f"restored as generation {generation}"
    if ready:
        return {
            "generation": generation,
            "ready": True,
            "message": f"{done}: etcd serves",
        }
    alone = plan["code"] == "E2D-W25" and plan["remedy"] is not None
    if not (alone or plan["kind"] == "halt" or plan["code"] in _LASTING):
        return None
    why = "; ".join(filter(None, (plan["reason"], plan["remedy"])))
    message = f"{done}, but etcd does not serve here yet: {why}"
    return {"generation": generation, "ready": False, "message": message}


_LASTING = ("E2D-W07", "E2D-W11", "E2D-W21", "E2D-W30")
"""Paused, denied, a spare, a certificate: none of these ends by itself."""


@define
class Progress:
    """Prints what is going on, unless only its numbers have changed."""

    _last: str = ""

    def tell(self, text: str) -> None:
        """Print a line, if it is news."""
        words = re.sub(r"[\d.]+ (?:[dhms]|[kMGT]?B)\b ?", "", text)
        if words != self._last:
            click.echo(printable(text), err=True)
        self._last = words
