"""The options that select keys, which several commands of ``e2d keys`` share."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from datetime import datetime
from functools import wraps
from os.path import abspath
from typing import Any

import click

from e2d.advice import Command
from e2d.archive.rows import Selection
from e2d.cli.backups.options import (
    KeyOptions,
    key_arguments,
    parse_moment,
)
from e2d.cli.daemon.files import default_file
from e2d.cli.key_access import key_of
from e2d.cli.terminal import (
    WrongUsage,
)
from e2d.cluster.maintenance.prefixes import escape_key
from e2d.undo.kubernetes.keys import Kubernetes

values_option = click.option(
    "--values", is_flag=True, help="Also show values, which may be secrets."
)


def revision_or_time(text: str, option: str) -> int | datetime:
    """Read the value of an option that takes a revision, an age or a past time."""
    if re.fullmatch("[0-9]{1,18}", text):
        return int(text)
    from e2d.support.machine.clock import wall_clock

    return parse_moment(text, wall_clock(), option)


def is_before(one: int | datetime | None, other: int | datetime) -> bool:
    """Whether both are revisions or both are times, and ``one`` is the earlier."""
    if isinstance(one, int) and isinstance(other, int):
        return one < other
    return isinstance(one, datetime) and isinstance(other, datetime) and one < other


def selection_options(
    default_prefix: str | None = None,
) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    """
    Make a decorator that adds the options for selecting etcd keys to a click command.
    The command gets them as ``selection``.

    If Kubernetes objects are selected, ``Session.locate`` later fills in the key prefix
    under which they are stored.
    """

    def decorate(command: Callable[..., Any]) -> Callable[..., Any]:
        @click.argument("name", metavar="[KEY]", required=False)
        @click.option("--prefix", metavar="P", help="All keys that begin with P.")
        @click.option(
            "--kubernetes",
            is_flag=True,
            help="All objects of Kubernetes. If etcd has several clusters, --prefix"
            " chooses one.",
        )
        @click.option(
            "--namespace",
            metavar="NAME",
            multiple=True,
            help="A Kubernetes namespace, with all its objects. May be repeated.",
        )
        @click.option(
            "--exclude",
            metavar="P",
            multiple=True,
            help="Leave out the keys that begin with P. May be repeated.",
        )
        @wraps(command)
        def called(
            *,
            name: str | None,
            prefix: str | None,
            kubernetes: bool,
            namespace: Sequence[str],
            exclude: Sequence[str],
            **others: object,
        ) -> object:
            excluded = tuple(key_of("--exclude", text) for text in exclude)
            selection: Selection
            if name is None and (kubernetes or namespace):
                selection = _objects(prefix, namespace, excluded)
            elif name is None and (prefix, default_prefix) != (None, None):
                start = key_of("--prefix", prefix or default_prefix or "")
                selection = Selection(start, is_prefix=True, excluded=excluded)
            elif name is None or prefix is not None or kubernetes or namespace:
                raise WrongUsage(
                    "give either a KEY or --prefix P or --namespace NAME or"
                    " --kubernetes; --prefix '' is all keys"
                )
            elif not name:
                raise WrongUsage("KEY is empty; for all keys, give --prefix ''")
            else:
                selection = Selection(
                    key_of("KEY", name), is_prefix=False, excluded=excluded
                )
            return command(selection=selection, **others)

        return called

    return decorate


def _objects(
    root: str | None, namespaces: Sequence[str], excluded: tuple[bytes, ...]
) -> Kubernetes:
    for name in namespaces:
        if not re.fullmatch("[a-z0-9][-a-z0-9]{0,62}", name):  # RFC 1123
            raise WrongUsage(
                "--namespace takes up to 63 characters of a-z, 0-9 and `-`"
            )
    prefix = b""
    if root is not None:
        prefix = re.sub(b"/+", b"/", b"/%b/" % key_of("--prefix", root))
    return Kubernetes(
        prefix,
        namespaces=tuple(name.encode() for name in dict.fromkeys(namespaces)),
        excluded=excluded,
        is_chosen=root is not None,
    )


def _repeated(option: str, values: Sequence[bytes]) -> list[str]:
    return [text for value in values for text in (option, escape_key(value))]


def command_for(
    selection: Selection, path: str | None, opening: KeyOptions, name: str, *more: str
) -> str:
    """
    The command line of ``e2d keys NAME`` for the selected etcd keys, ready to paste.

    :param path: the configuration file, if one was given.
    :param opening: the options for decrypting and verifying backups.
    :param more: further arguments to include.
    """
    key = escape_key(selection.key)
    path = path if path in {None, "-"} else abspath(str(path))
    config = [] if path is None or path == default_file(lambda: None) else ["-c", path]
    excluded = _repeated("--exclude", selection.excluded)
    options = [*more, *excluded, *config, *key_arguments(opening)]
    if isinstance(selection, Kubernetes):
        which = _repeated("--namespace", selection.namespaces) or ["--kubernetes"]
        root = ["--prefix", key] if selection.is_chosen else []
        return Command("e2d keys", name, *which, *root, *options).line
    if selection.is_prefix:
        return Command("e2d keys", name, "--prefix", key, *options).line
    words = ["--", key] if key.startswith("-") else [key]
    return Command("e2d keys", name, *words).with_options(*options).line
