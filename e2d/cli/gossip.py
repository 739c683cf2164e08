"""``e2d gossip``: shows the gossip ring, and changes the keys that encrypt it."""

from __future__ import annotations

import secrets
from base64 import b64encode
from collections.abc import Mapping
from json import detect_encoding

import click
from attrs import frozen

from e2d.advice import Advice, Command
from e2d.cli.daemon.access import (
    DaemonLocation,
    ask_daemon,
    daemon_options,
    read_status,
    require_address,
)
from e2d.cli.daemon.following import Interrupted
from e2d.cli.options import path_option
from e2d.cli.status.ring import member_lines
from e2d.cli.terminal import (
    NotUnderstood,
    WrongUsage,
    confirm,
    print_json,
    print_lines,
    print_result,
    understood,
)
from e2d.status.json_form import Document
from e2d.status.text import printable

KEY_BYTES = 32
FILE_BYTES = 4096

key_file_option = path_option(
    "--key-file",
    help="A file with the key in base64 or hexadecimal; - for standard input.",
)
generate_option = click.option(
    "--generate",
    is_flag=True,
    help="Generate a random key and print it. Save it for the configuration.",
)


@click.group()
def gossip() -> None:
    """Show the gossip ring, and change its keys."""


@gossip.group()
def keys() -> None:
    """
    Show and change the keys that encrypt the gossip ring.

    Keys are shown by names of 8 hex digits, never by their values. Each command changes
    all nodes that are alive in the ring, and ends when all have answered. No messages
    are lost: rotate makes all nodes accept the new key before one uses it, and they
    accept the old key for gossip.keyGrace longer. Afterwards, put the new key into the
    configuration of all nodes.
    """


@keys.command("list")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@daemon_options
def list_keys(where: DaemonLocation, *, as_json: bool) -> None:
    """Ask each node which keys it has."""
    answer = ask_daemon(where, lambda daemon: daemon.post("gossip/keys"))
    if as_json:
        print_json(answer)
        return
    for node, node_keys in understood(_RingKeys, answer).nodes.items():
        click.echo(printable(f"{node}: {_keys_text(node_keys)}"))


@keys.command()
@key_file_option
@generate_option
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@daemon_options
def rotate(
    where: DaemonLocation, *, key_file: str | None, generate: bool, as_json: bool
) -> None:
    """
    Replace the key on all nodes: add a new one, then use it.

    The new key is sent to the other nodes encrypted with the old one. If the old key
    has leaked, do not use this command: see "Changing gossip keys" in the manual.
    """
    _change_key(where, "rotate", key_file, generate, as_json)


@keys.command()
@key_file_option
@generate_option
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@daemon_options
def add(
    where: DaemonLocation, *, key_file: str | None, generate: bool, as_json: bool
) -> None:
    """Make all nodes accept one more key."""
    _change_key(where, "add", key_file, generate, as_json)


@keys.command()
@click.argument("name")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@daemon_options
def use(where: DaemonLocation, name: str, *, as_json: bool) -> None:
    """Make all nodes encrypt with a key that they accept already."""
    answer = _request_keys(where, "use", {"name": name})
    text = f"all nodes use the key {_key_name(answer, 'used')}"
    print_result(answer, text, as_json=as_json)


@keys.command()
@click.argument("name")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@daemon_options
def remove(where: DaemonLocation, name: str, *, yes: bool, as_json: bool) -> None:
    """
    Remove a key that is not in use from all nodes.

    A node that is down now and has no other key cannot rejoin the gossip ring.
    """
    if not yes:
        confirm(
            "nodes that are down and have only this key cannot rejoin the gossip ring",
            "Nodes that are down and have only this key cannot rejoin the gossip ring."
            " Go on?",
        )
    answer = _request_keys(where, "remove", {"name": name})
    removed = _key_name(answer, "removed")
    text = f"no node accepts the key {removed} any more"
    print_result(answer, text, as_json=as_json)


@keys.command()
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@daemon_options
def abort(where: DaemonLocation, *, as_json: bool) -> None:
    """Abort a change of keys, and go back to the old key."""
    answer = _request_keys(where, "abort", {})
    text = f"all nodes use the key {_key_name(answer, 'used')} again"
    print_result(answer, text, as_json=as_json)


def _change_key(
    where: DaemonLocation,
    command: str,
    key_file: str | None,
    generate: bool,
    as_json: bool,
) -> None:
    key = _read_or_generate_key(key_file, generate=generate)
    try:
        answer = _request_keys(where, command, {"key": key})
        name = _key_name(answer, "used" if command == "rotate" else "added")
    except (Interrupted, NotUnderstood):
        if generate:  # the nodes may change to it, and nobody else has it
            click.echo(f"the key itself, for gossip.keys: {key}", err=as_json)
        raise
    if generate:
        answer["key"] = key
    verb = "use" if command == "rotate" else "accept"
    text = f"all nodes {verb} the key {name}"
    print_result(answer, text, as_json=as_json)
    if generate and not as_json:
        click.echo(f"the key itself, for gossip.keys: {key}")


def _read_or_generate_key(key_file: str | None, *, generate: bool) -> str:
    """
    Read a gossip key from a file, or generate one.

    A key is never an argument, since all users of the machine can see those.
    """
    if (key_file is None) is not generate:
        raise click.UsageError("give either --key-file FILE or --generate")
    if key_file is None:
        return b64encode(secrets.token_bytes(KEY_BYTES)).decode()
    try:
        with click.open_file(key_file, "rb") as file:
            content: bytes = file.read(FILE_BYTES)
        return content.decode(detect_encoding(content)).strip()
    except (OSError, UnicodeDecodeError) as error:
        reason = (
            error.strerror
            if isinstance(error, OSError)
            else "the file is not text; write the key in base64 or hexadecimal"
        )
        raise WrongUsage(f"cannot read the key from {key_file}: {reason}") from None


def _request_keys(where: DaemonLocation, command: str, body: Document) -> Document:
    route = f"gossip/keys/{command}"
    advice = Advice(
        "check with ",
        Command("e2d gossip keys list"),
        "; ",
        Command("e2d gossip keys abort"),
        " undoes an unfinished change",
    )
    return ask_daemon(where, lambda daemon: daemon.change(route, body, advice))


def _key_name(answer: Document, field: str) -> str:
    return printable(understood(str, answer.get(field)))


@frozen
class _KeyChange:
    new: str


@frozen
class _NodeKeys:
    primary: str
    accepted: tuple[str, ...]
    changing: _KeyChange | None


@frozen
class _RingKeys:
    nodes: Mapping[str, _NodeKeys | None]


def _keys_text(keys: _NodeKeys | None) -> str:
    if keys is None:
        return "no answer"
    text = f"uses {keys.primary}"
    if accepted := [name for name in keys.accepted if name != keys.primary]:
        text += f", accepts {', '.join(accepted)}"
    if keys.changing is not None:
        text += f"; a change to {keys.changing.new} is under way"
    return text


@gossip.command()
@click.option("--all", "everybody", is_flag=True, help="Include nodes that left.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
@daemon_options
def members(where: DaemonLocation, *, everybody: bool, as_json: bool) -> None:
    """
    Show the nodes of the gossip ring, as this node sees them.

    The column "rank" is the state of a node: alive; suspect, if it does not answer and
    may soon count as dead; dead, if it vanished; departed, if the ring has forgotten it
    but etcd still lists its member; or left, if it announced that it was leaving.
    """
    status = read_status(where)
    require_address(status)
    if status.gossip is None:
        raise click.ClickException("this node does not take part in a gossip ring")
    if as_json:
        print_json(status.sent["gossip"])
    else:
        print_lines(member_lines(status.gossip, everybody=everybody))
