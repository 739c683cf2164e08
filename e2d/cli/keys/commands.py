"""
``e2d keys``: looks at the keys in etcd, and puts them back.

These commands do not need the daemon. They reach this node's etcd with the address,
the certificates and the login of the configuration.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from typing import TYPE_CHECKING, Any

import click

from e2d.cli.backups.options import (
    KeyOptions,
    Wanted,
    key_options,
    point_options,
)
from e2d.cli.config import file_option, file_or_default, json_option, load_or_refuse
from e2d.cli.key_access import key_of, with_etcd, word
from e2d.cli.keys.history import history
from e2d.cli.keys.options import (
    is_before,
    revision_or_time,
    selection_options,
    values_option,
)
from e2d.cli.keys.top import top
from e2d.cli.terminal import (
    Failed,
    WrongUsage,
    require_terminal,
)
from e2d.config import needs
from e2d.undo.kubernetes.keys import Kubernetes

if TYPE_CHECKING:
    from e2d.cli.backups.session import Session

_REVISION = click.IntRange(1, (1 << 63) - 2)
_until = click.option(
    "--until",
    metavar="M",
    type=_REVISION,
    help="Only the keys deleted after --revision or --time, up to revision M.",
)


@click.group()
def keys() -> None:
    r"""
    Undo a wrong delete, or see which keys fill the database.

    In keys and prefixes, \xNN stands for any byte. A prefix can be passed to --prefix
    as it is printed.
    """


keys.add_command(history)
keys.add_command(top)


def _required_point(command: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(command)
    def called(wanted: Wanted, **others: object) -> object:
        if wanted.at is None:
            raise WrongUsage(
                "give --revision N or --time T; `e2d keys history` shows both"
            )
        return command(wanted=wanted.at, generation=wanted.generation, **others)

    return point_options(called)


@keys.command()
@selection_options(default_prefix="")
@_required_point
@click.option(
    "--to",
    metavar="T",
    help="Compare with this later revision, time or age, and not with now.",
)
@_until
@values_option
@file_option
@key_options
@json_option
def diff(*, to: str | None, **options: Any) -> None:  # noqa: ANN401 - the fields of Diff
    """
    Show which keys were deleted, changed and added since a revision or time.

    The default is all keys. Their past is read from etcd while it has that revision,
    and else from the backups. With --to, this also works while etcd is down.

    On a terminal, over 100 keys are summed up by prefix. A pipe gets every key.
    """
    from e2d.cli.backups.session import with_session
    from e2d.cli.keys.diff import Diff

    asked = Diff(to=None if to is None else revision_or_time(to, "--to"), **options)
    if to is not None and asked.until:
        raise WrongUsage("give only one of --to and --until")
    if asked.to == 0 or is_before(asked.to, asked.wanted):
        raise WrongUsage("--to is before the revision or time to compare it with")
    with_session(asked.path, asked.opening, asked.run, needs_cluster=to is None)


@keys.command()
@selection_options()
@_required_point
@_until
@click.option(
    "--back-to",
    metavar="R",
    type=_REVISION,
    help="Undo the restore with --until that began at revision R.",
)
@click.option(
    "--overwrite",
    is_flag=True,
    help="Also undo changes, and delete keys that were added since. With --until,"
    " only replace keys that were created again.",
)
@click.option("--dry-run", is_flag=True, help="Only show what would be done.")
@click.option("--yes", is_flag=True, help="Do not ask.")
@file_option
@key_options
@json_option
def restore(**options: Any) -> None:  # noqa: ANN401 - the fields of Restore
    """
    Put deleted keys back, while the cluster serves.

    Keys that were changed or added since are left, unless --overwrite is given. A key
    that somebody writes after the preview is always left. The command shows what it
    would do, and asks. After an interrupt, run it again.

    With --kubernetes or --namespace, objects that were marked for deletion since are
    overwritten too, unless they are encrypted.
    """
    from e2d.cli.backups.session import with_session
    from e2d.cli.keys.restore_keys import Restore

    asked = Restore(**options)
    is_cluster = (
        isinstance(asked.selection, Kubernetes) and not asked.selection.namespaces
    )
    if is_cluster and asked.overwrite and not asked.until:
        raise WrongUsage(
            "--kubernetes --overwrite would delete every newer object: add --until M or"
            " --namespace NAME"
        )
    if asked.back_to and not asked.until:
        raise WrongUsage("--back-to needs the --until of the restore that it undoes")
    if not (asked.yes or asked.dry_run):
        require_terminal("this writes keys")
    with_session(asked.path, asked.opening, asked.run)


@keys.command()
@click.argument("name", metavar="KEY")
@point_options
@file_option
@key_options
def get(*, name: str, wanted: Wanted, path: str | None, opening: KeyOptions) -> None:
    """
    Write the value of a key to standard output, as it is or was.

    A past value can also be read while etcd is down.
    """
    from e2d.cli.backups.session import with_session
    from e2d.cli.keys.undo_output import print_source, print_value

    if not (key := key_of("KEY", name)):
        raise WrongUsage("KEY is empty")
    if wanted.at is None and wanted.generation is not None:
        raise WrongUsage("--generation needs --revision N or --time T")

    def show(value: bytes | None, when: str = "") -> None:
        if value is None:
            raise Failed(f"there is no key {word(key)}{when}")
        print_value(value)

    async def show_past(session: Session) -> None:
        assert wanted.at is not None
        value, past = await session.value(key, wanted.at, wanted.generation)
        print_source(past, wanted.at)
        show(value, f" at {past.title}")

    if wanted.at is None:  # neither the store nor its keys are needed
        loaded = load_or_refuse(file_or_default(path), needs.OWN_ETCD)
        item = with_etcd(loaded.configuration, lambda _pool, client: client.get(key))
        show(None if item is None else item.value)
    else:
        with_session(path, opening, show_past, needs_cluster=False)
