"""``e2d certs rotate``: starts a step of a CA rotation, and shows its progress."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

import click
from attrs import asdict

from e2d.advice import ELSEWHERE, Advice, Command, filled, joined
from e2d.cli.daemon.access import (
    DaemonLocation,
    ask_daemon,
    daemon_options,
    read_status,
    save_snapshot_first,
)
from e2d.cli.daemon.following import Pending, follow_order, poll_status
from e2d.cli.rolling_restart import RESTART
from e2d.cli.terminal import (
    Failed,
    NotUnderstood,
    WrongUsage,
    confirm_with_reactor,
    echo,
    print_json,
    require_terminal,
    understood,
)
from e2d.status.report import RotationReport

if TYPE_CHECKING:
    from e2d.cli.daemon.client import DaemonClient
    from e2d.status.document import Status
    from e2d.status.json_form import Document


POLL_SECONDS = 0.5

_PREVIEW = "certs/rotate/preview"

_NO_ROTATION = Advice(
    "No rotation is under way. Put a new CA into next/ beside caCert on each node;"
    " then: ",
    Command("e2d certs rotate trust"),
)

_PREVIEWS = {
    "trust": "Each node will trust the CA {new} as well as {old}, and restart its"
    " etcd in turn. Nodes with caKey keep the private keys of their certificates, so"
    ' replace stolen ones first: see "If keys were stolen" in the manual.',
    "issue": "Each node changes to certificates of the CA {new}. Clients that do not"
    " trust it can no longer connect. First restart each client that reads its CA file"
    " only when it starts, such as kube-apiserver: its open connections would hide the"
    " fault until the step drop restarts etcd.",
    "drop": Advice(
        "Each node drops the CA {old}, and restarts its etcd in turn. Clients with its"
        " certificates are refused, and so are clients that have not loaded the CA"
        " {new}. First restart each client that has got new files: it may still use the"
        " old ones. ",
        Command("e2d certs rotate --abort"),
        " undoes this.",
    ),
    "undo": "Each node trusts the CA {old} again, restarts its etcd in turn, and goes"
    " back to certificates of that CA. Client certificates of both CAs are accepted."
    " Clients that no longer trust {old} can no longer connect.",
    "old": "Each node goes back to the CA {old}, and restarts its etcd in turn."
    " Clients with certificates of {new} are refused. First give them their old"
    " certificates again, and restart them.",
}

_RESULTS = {
    "trust": Advice(
        "Both CAs are trusted. Give all clients {ca_cert}, which holds both, and"
        " restart those that read it only when they start, such as kube-apiserver;"
        " then: ",
        Command("e2d certs rotate issue"),
    ),
    "undo": Advice(
        "Both CAs are trusted, and the nodes use {old} again. When all clients are"
        " ready: ",
        Command("e2d certs rotate issue"),
        ". To stop trusting {new}, run --abort again.",
    ),
    "issue": Advice(
        "The nodes use the CA {new}. Give all clients certificates signed by it, and"
        " restart them, because many read their certificate only when they start;"
        " then: ",
        Command("e2d certs rotate drop"),
    ),
    "drop": "The CA is {new}. Keep a copy of its key elsewhere. Keep the key of {old}"
    " too: it is needed to restore the older backups.",
    "old": "The rotation was aborted: the CA is {old}.",
}


@click.command()
@click.argument("step", type=click.Choice(["trust", "issue", "drop"]), required=False)
@click.option("--abort", is_flag=True, help="Go back to the old CA, also after drop.")
@click.option("--dry-run", is_flag=True, help="Only show what the step would do.")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@daemon_options
def rotate(
    where: DaemonLocation,
    step: str | None,
    *,
    abort: bool,
    dry_run: bool,
    yes: bool,
    as_json: bool,
) -> None:
    """
    Change to a new CA while the cluster serves.

    Put the new CA into next/ beside caCert on each node. Then, on any one node: trust
    both CAs, issue certificates of the new one, drop the old one. Clients need both CAs
    before "issue", and new certificates before "drop". Many read these files only when
    they start: restart the clients before "issue", and again before "drop".

    The nodes finish a step if the command is interrupted; run it again to follow them.
    Without a step it shows how far the rotation is.
    """
    if abort and step:
        raise WrongUsage("--abort cannot be combined with trust, issue or drop")
    step = "old" if abort else step
    if step and not (yes or dry_run):
        require_terminal("a rotation of the CA affects all clients")
    if step is None:
        answer = read_status(where).sent.get("ca_rotation")
    elif dry_run:
        answer = ask_daemon(where, lambda daemon: daemon.post(_PREVIEW, {"step": step}))
    else:
        answer = ask_daemon(where, partial(_take_step, step=step, yes=yes))
    if as_json:
        print_json({"ca_rotation": answer})
    elif answer is None:
        echo(_NO_ROTATION)
    else:
        show = _preview if step and dry_run else _state
        for line in show(understood(RotationReport, answer), step):
            echo(line)


def _text(texts: dict[str, str], rotation: RotationReport, asked: str | None) -> str:
    # The daemon answers an abort after drop with the step trust.
    word = "undo" if (asked, rotation.step) == ("old", "trust") else rotation.step
    if word not in texts:
        raise NotUnderstood
    return filled(texts[word], asdict(rotation))


def _preview(rotation: RotationReport, asked: str | None) -> list[str]:
    return [_text(_PREVIEWS, rotation, asked), f"Nodes: {', '.join(rotation.nodes)}"]


def _state(rotation: RotationReport, asked: str | None) -> list[str]:
    waits = ["waiting: " + wait for wait in rotation.waits_for]
    return waits or [_text(_RESULTS, rotation, asked)]


async def _take_step(daemon: DaemonClient, *, step: str, yes: bool) -> Document:
    await daemon.status()  # for the size of the database, before etcd is stopped
    preview = understood(RotationReport, await daemon.post(_PREVIEW, {"step": step}))
    for line in _preview(preview, step):
        echo(line, err=True)
    if not yes:
        confirm_with_reactor("Go on?")
    if step in {"trust", "drop"}:
        await save_snapshot_first(daemon)
    back = Advice(
        ", and ", Command("e2d certs rotate --abort"), " goes back to the old CA"
    )
    return await follow_order(
        daemon.reactor,
        daemon.post("certs/rotate", {"step": step}),
        partial(_follow, daemon),
        advice=Advice(
            "this step of the CA rotation cannot be cancelled; ",
            Command("e2d certs rotate"),
            " shows its progress",
        )
        + ("" if step == "old" else back),
    )


async def _follow(daemon: DaemonClient, answer: Document) -> Document:
    ordered = understood(RotationReport, answer)

    def judge(status: Status) -> Document | Pending:
        rotation = status.ca_rotation or ordered
        if rotation.step != ordered.step:
            raise Failed(
                Advice(
                    "another step was ordered meanwhile: see ",
                    Command("e2d certs rotate"),
                )
            )
        if _is_done(rotation):
            return dict(status.sent["ca_rotation"])
        return Pending(joined("; ", rotation.waits_for))

    def news(status: Status) -> list[str]:
        waits = (status.ca_rotation or ordered).waits_for
        return [f"waiting: {'; '.join(waits)}"] if waits else []

    if _is_done(ordered):
        return answer
    return await poll_status(
        daemon,
        judge,
        news=news,
        every=POLL_SECONDS,
        limit=RESTART.limit + daemon.disk_seconds,
        too_long=Advice(
            "no progress: {why}; see ",
            Command("e2d status", where=ELSEWHERE),
            " there. The step stays active, and continues once that is fixed",
        ),
        daemon_may_restart=True,
    )


def _is_done(rotation: RotationReport) -> bool:
    ends_rotation = rotation.step not in {"trust", "issue"}
    return not rotation.waits_for and (rotation.finished or not ends_rotation)
