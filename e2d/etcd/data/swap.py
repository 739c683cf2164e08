"""
Moves etcd's ``member/`` directory aside, in a way that survives a kill at any point.

See "Nothing is deleted" in docs/internals/safety.rst.

A record of the intended move is written to disk before anything moves, and removed when
the move is on disk. Each step can be repeated, so after a kill `finish_swap` does what
the record says. The move is one rename: see Note [One plain tree] of
`e2d.etcd.data.layout`.
"""

from __future__ import annotations

import os
import re
from datetime import datetime

from e2d.advice import Advice, Command
from e2d.etcd.data.disk import disk_errors, list_names
from e2d.etcd.data.layout import require_plain_tree
from e2d.etcd.data.record_store import (
    read_field,
    read_record,
    remove_record,
    write_record,
)
from e2d.formats.fields import typed
from e2d.interfaces import DataDirectoryError
from e2d.support.files import (
    NoRoom,
    database_in,
    make_directory,
    require_room,
    sync_directory,
)

_INTENT = "swap"
_ASIDE = "aside"
_NAME = re.compile(r"[A-Za-z0-9-]{1,128}")


def set_aside(data_directory: str, reason: str, now_at: datetime) -> str:
    """
    Move ``member/`` to ``e2d/aside/<time>-<reason>-<n>/member``. Blocks.

    :param reason: becomes a part of the directory's name.
    :param now_at: an aware datetime, in UTC.
    :return: the new path of ``member/``.
    :raises DataDirectoryError: there is no ``member/``, a swap is unfinished, or as
        `check_can_set_aside`.
    """
    e2d_directory = os.path.join(data_directory, "e2d")
    if read_record(e2d_directory, _INTENT) is not None:
        raise DataDirectoryError(
            f"{e2d_directory}: an earlier move of member/ was interrupted, and e2d"
            " must finish that first"
        )
    if not os.path.isdir(os.path.join(data_directory, "member")):
        raise DataDirectoryError(
            f"{data_directory}: there is no member/ directory to set aside"
        )
    aside = os.path.join(e2d_directory, _ASIDE)
    check_can_set_aside(data_directory)
    count = count_set_aside(data_directory)
    words = re.sub(r"[^a-z0-9]+", "-", reason.lower()).strip("-")[:40] or "unknown"
    name = f"{now_at:%Y%m%dT%H%M%SZ}-{words}-{count + 1}"
    write_record(e2d_directory, _INTENT, {"aside": name})
    finish_swap(data_directory)
    return os.path.join(aside, name, "member")


def check_can_set_aside(data_directory: str) -> None:
    """
    Check that one more ``member/`` may be set aside. Blocks.

    The move takes no space, but the database that replaces the old one does. E2d
    deletes no copy, so a node that keeps losing its place in the cluster must stop
    before the copies fill its disk.

    :raises DataDirectoryError: a mount or link is in the way, older copies take the
        room that is needed, or the disk fails.
    """
    require_plain_tree(data_directory)  # first: `rm -r` would delete through a mount
    own = os.path.join(data_directory, "e2d")
    count = count_set_aside(data_directory)
    is_replacement_built = os.path.isdir(os.path.join(own, "restoring", "member"))
    if not count or is_replacement_built:
        return
    database = database_in(data_directory)
    with disk_errors(data_directory, "measure the free space"):
        size_bytes = os.path.getsize(database) if os.path.isfile(database) else 0
        try:
            require_room(data_directory, size_bytes)
        except NoRoom as error:
            raise DataDirectoryError(
                Advice(
                    f"{own}/{_ASIDE}: no room for another copy of etcd's data beside"
                    f" the {count} already set aside: {error.strerror}; enlarge the"
                    " disk, or remove the copies that you do not need: ",
                    Command("rm -r", f"{own}/{_ASIDE}/NAME"),
                )
            ) from error


def count_set_aside(data_directory: str) -> int:
    """
    Count the copies in ``e2d/aside/``. Blocks.

    :raises DataDirectoryError: the disk fails.
    """
    aside = os.path.join(data_directory, "e2d", _ASIDE)
    return len(list_names(aside, "list the data that was set aside"))


def last_set_aside(data_directory: str) -> str | None:
    """
    Find the ``member/`` directory that was last moved into ``e2d/aside/``. Blocks.

    :return: its path, None if there is none.
    :raises OSError: the disk fails.
    """
    aside = os.path.join(data_directory, "e2d", _ASIDE)
    try:
        # The names begin with the time.
        last = max(os.listdir(aside), default=None)
    except FileNotFoundError:
        return None
    return None if last is None else os.path.join(aside, last, "member")


def unfinished_swap(data_directory: str) -> str | None:
    """
    Describe an interrupted move of etcd's ``member/`` into ``e2d/aside/``. Blocks.

    :return: one line; None if no move was interrupted.
    :raises DataDirectoryError: the file that records the planned move can't be read.
    """
    name = _unfinished_name(data_directory)
    return None if name is None else f"set member/ aside as {name}"


def _unfinished_name(data_directory: str) -> str | None:
    e2d_directory = os.path.join(data_directory, "e2d")
    return read_field(
        e2d_directory, _INTENT, "aside", typed(str, "a plain name", _NAME.fullmatch)
    )


def finish_swap(data_directory: str) -> None:
    """
    Finish an interrupted move of ``member/`` into ``e2d/aside/``, if there is one.
    Blocks. Idempotent.

    :raises DataDirectoryError: the disk fails, or the directory is in both places or in
        neither. The move then stays recorded as unfinished, and an operator must look.
    """
    name = _unfinished_name(data_directory)
    if name is None:
        return
    own = os.path.join(data_directory, "e2d")
    member = os.path.join(data_directory, "member")
    aside = os.path.join(own, _ASIDE)
    target = os.path.join(aside, name)
    moved = os.path.join(target, "member")
    if os.path.lexists(member) == os.path.lexists(moved):
        which = "both exist" if os.path.lexists(member) else "neither exists"
        raise DataDirectoryError(
            f"e2d was interrupted while it moved {member} to {moved}, and now {which};"
            f" undo any manual move of them, or remove {own}/{_INTENT}.json to cancel"
            " the move"
        )
    with disk_errors(member, "set member/ aside"):
        make_directory(aside)
        make_directory(target)
        if os.path.lexists(member):
            require_plain_tree(data_directory)  # e2d 1.3 began without this check
            os.rename(member, moved)
        for directory in (target, aside, own, data_directory):
            sync_directory(directory)
    remove_record(own, _INTENT)
