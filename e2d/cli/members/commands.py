"""``e2d member`` and ``e2d scale``: change the members of the etcd cluster."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click
from attrs import frozen

from e2d.advice import Advice, Command
from e2d.cli.daemon.access import (
    DaemonLocation,
    ask_at,
    daemon_options,
    read_status,
    save_snapshot_first,
    socket_candidates,
)
from e2d.cli.terminal import (
    Failed,
    WrongUsage,
    confirm,
    confirm_with_reactor,
    echo,
    print_result,
    require_terminal,
    understood,
)
from e2d.status.text import format_count, printable

if TYPE_CHECKING:
    from e2d.cli.daemon.client import DaemonClient
    from e2d.status.document import Status
    from e2d.status.json_form import Document


@click.group()
def member() -> None:
    """
    Remove and replace members of etcd.

    Members are given by name, or by ID as e2d status shows it. The commands write a
    request to etcd and end. One node of the cluster then carries it out, and e2d status
    shows the progress. If snapshot.file is set, changes since the last snapshot are
    saved first.
    """


@member.command()
@click.argument("name", metavar="NAME|ID")
@click.option(
    "--cancel",
    is_flag=True,
    help="Withdraw a removal or replacement of the member that still waits.",
)
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@daemon_options
def remove(
    where: DaemonLocation, name: str, *, cancel: bool, yes: bool, as_json: bool
) -> None:
    """
    Remove a member permanently, whether it is alive or not.

    Its node does not join again. The node sets its data aside and does not delete it.
    Another node may take the member's place: to have fewer members, use e2d scale.
    """
    if cancel:
        body = {"member": _checked_name(name)}
        sockets = socket_candidates(where)
        answer = ask_at(sockets, lambda daemon: daemon.change("member/cancel", body))
        _show_answer(answer, as_json)
        return
    reason = f"removing {name} is permanent"
    question = f"Remove {name} from the cluster permanently?"
    answer = _change_member(where, "member/remove", name, reason, question, yes=yes)
    _show_answer(answer, as_json)


@member.command()
@click.argument("name", metavar="NAME|ID")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@daemon_options
def replace(where: DaemonLocation, name: str, *, yes: bool, as_json: bool) -> None:
    """
    Replace a member with another node.

    A member that is alive serves until a node without data has caught up with it. Start
    that node before or after this command.
    """
    reason = f"replacing {name} removes it permanently"
    question = f"Replace {name} with another node permanently?"
    answer = _change_member(where, "member/replace", name, reason, question, yes=yes)
    _show_answer(answer, as_json)


@click.command()
@click.argument("size", metavar="N", type=int)
@click.option(
    "--remove",
    "chosen",
    metavar="NAME|ID",
    multiple=True,
    help="A member to remove if the cluster gets smaller. Can be repeated.",
)
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@daemon_options
def scale(
    where: DaemonLocation, size: int, *, chosen: Sequence[str], yes: bool, as_json: bool
) -> None:
    """
    Change how many members the cluster has: an odd number from 1 to 9.

    The size is kept in etcd; requiredClusterSize is only the size for new clusters. A
    growing cluster waits for nodes to join. A shrinking one removes members one by one,
    the least useful first, unless you choose others with --remove. The command names
    them before it asks for confirmation.

    A single node needs another configuration before it can grow. There the command
    changes nothing, prints the steps, and exits with 1.
    """
    _check_size(size)
    body: Document = {"size": size}
    if chosen:
        body["remove"] = [_checked_name(name) for name in chosen]
    sockets = socket_candidates(where)
    if not yes:
        require_terminal(f"resizing the cluster to {size} may remove members")
    if size > 1:
        _explain_single_node(read_status(where), size)

    async def change(daemon: DaemonClient) -> Document:
        preview = await daemon.post("scale/leaving", body)
        leaving = understood(tuple[_LeavingMember, ...], preview.get("leaving"))
        if not yes:
            body.update(_confirm_size(size, leaving))
        if leaving:
            await save_snapshot_first(daemon)
        return await daemon.change("scale", body)

    _show_answer(ask_at(sockets, change), as_json)


def _explain_single_node(status: Status, size: int) -> None:
    """If this is a single node that others cannot find, say how to grow it, and end."""
    if status.gossip is None and len(status.cluster.members or ()) == 1:
        from e2d.cli.members.growing import growing_steps

        for line in growing_steps(status, size):
            echo(line, err=True)
        sys.exit(Failed.exit_code)


@frozen
class _LeavingMember:
    name: str
    member_id: str


def _confirm_size(size: int, leaving: Sequence[_LeavingMember]) -> Document:
    """
    Show which members a resize would remove, and ask for confirmation.

    :return: what to add to the request, so that the members shown are those removed.
    """
    if leaving:
        names = printable(
            ", ".join(f"{leaver.name} ({leaver.member_id})" for leaver in leaving)
        )
        click.echo(f"these members will be removed, one at a time: {names}", err=True)
    confirm_with_reactor(f"Resize the cluster to {format_count(size, 'member')}?")
    return {"remove": [leaver.member_id for leaver in leaving]} if leaving else {}


def _checked_name(name: str) -> str:
    """Check a member's name before it is sent, so that errors show without a daemon."""
    if not name or not name.isprintable():
        raise WrongUsage(
            Advice(
                "the member's name is empty or has control characters; give its name or"
                " its id as ",
                Command("e2d status --full"),
                " shows it",
            )
        )
    return name


def _check_size(size: int) -> None:
    from e2d.cluster.membership.requests import size_problem

    problem = size_problem(size)
    if problem is not None:
        raise WrongUsage(problem)


def _require_member(status: Status, name: str) -> None:
    """
    Fail if the name identifies no etcd member.

    The daemon would refuse it too, but only after the command had saved a precautionary
    snapshot in vain.
    """
    from e2d.cli.endpoints import members_of
    from e2d.cluster.membership.requests import RequestRefusal, find_member

    for listed in status.cluster.members or ():
        if listed.node == name and listed.name != name:
            return  # the name of a node whose member has another, or none yet
    found = find_member(name, members_of(status) or None)
    if isinstance(found, RequestRefusal):
        raise Failed(printable(found.reason))


def _change_member(
    where: DaemonLocation, route: str, name: str, reason: str, question: str, yes: bool
) -> Document:
    body = {"member": _checked_name(name)}
    sockets = socket_candidates(where)
    if not yes:
        confirm(reason, question)

    async def change(daemon: DaemonClient) -> Document:
        if (status := await daemon.status()).snapshots:
            _require_member(status, name)
            await save_snapshot_first(daemon)
        advice = Advice(
            "see ",
            Command("e2d status"),
            ", or withdraw the request with ",
            Command("e2d member remove --cancel", name),
        )
        return await daemon.change(route, body, advice)

    return ask_at(sockets, change)


def _show_answer(answer: Document, as_json: bool) -> None:
    message = printable(understood(str, answer.get("message")))
    print_result(answer, message, as_json=as_json)
