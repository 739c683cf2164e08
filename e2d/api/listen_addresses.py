"""
Determines the path of the daemon's control socket.

The daemon and the commands find the control socket by the same rules. Linux limits the
path of a socket to 107 bytes. A configured path that is longer is an error. A default
path that is longer is replaced by a short one, derived from the data directory.

This module loads quickly, since every start and every command needs it.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Sequence
from contextlib import suppress
from hashlib import sha256

from attrs import frozen

from e2d.advice.problem import Problem

MAX_SOCKET_PATH_BYTES = 107
"""The size of ``sun_path`` in Linux, without the final zero."""


SOCKET_NAME = "e2d.sock"

MAX_LINKED_SOCKETS = 16
"""
The maximum number of control sockets that a command finds through symbolic links.

This is more daemons than one user runs on a host. The newest links are used, since
those of dead daemons are older.
"""


class CannotListen(Exception):
    """
    A port can't be opened now, but maybe later. Nothing is left half open.

    It carries a `Problem` that names the address or path.
    """


@frozen(kw_only=True)
class SocketLocation:
    """
    A path for the control socket.

    :param own_directory: the directory of the socket, if the daemon makes it when it is
        missing, with mode 0700; None if others make it.
    :param shared: whether ``own_directory`` is below a directory that everybody can
        write to. Its owner must then be checked before it is used.
    """

    path: str
    own_directory: str | None = None
    shared: bool = False


def socket_location(
    *,
    configured: str | None,
    runtime_directory: str | None,
    data_dir: str,
    uid: int,
    user_runtime: str | None,
) -> SocketLocation:
    """
    Choose the path at which the daemon creates its control socket.

    :param configured: ``api.socket``, whose length `e2d.config.checks` has checked.
    :param runtime_directory: ``$RUNTIME_DIRECTORY``. If it names several directories,
        the first counts.
    :param data_dir: an absolute path.
    :param uid: the daemon's user.
    :param user_runtime: ``/run/user/UID`` if that exists.
    """
    if configured is not None:
        return SocketLocation(path=configured)
    if runtime_directory:
        location = SocketLocation(
            path=os.path.join(runtime_directory.split(":")[0], SOCKET_NAME)
        )
        if _length_bytes(location.path) <= MAX_SOCKET_PATH_BYTES:
            return location
    return default_socket_locations(
        data_dir=data_dir, uid=uid, user_runtime=user_runtime
    )[0]


def default_socket_locations(
    *, data_dir: str, uid: int, user_runtime: str | None
) -> tuple[SocketLocation, ...]:
    """
    The control socket's possible paths, if neither ``api.socket`` nor
    ``$RUNTIME_DIRECTORY`` is set.

    A daemon uses the first of these. A command tries all, since ``/run/user/UID`` may
    have been made or removed since the daemon was started.

    :param data_dir: an absolute path.
    :param uid: the daemon's user.
    :param user_runtime: ``/run/user/UID`` if that exists.
    """
    directory = os.path.join(data_dir, "e2d")
    path = os.path.join(directory, SOCKET_NAME)
    if _length_bytes(path) <= MAX_SOCKET_PATH_BYTES:
        return (SocketLocation(path=path, own_directory=directory),)
    digest = sha256(os.fsencode(data_dir)).hexdigest()[:12]
    locations = []
    if user_runtime is not None:
        locations.append(
            SocketLocation(path=os.path.join(user_runtime, f"e2d-{digest}.sock"))
        )
    # Not in $TMPDIR, which may differ between daemon and command.
    private = f"/tmp/e2d-{uid}-{digest}"  # noqa: S108 - mode and owner are checked
    locations.append(
        SocketLocation(
            path=os.path.join(private, SOCKET_NAME), own_directory=private, shared=True
        )
    )
    return tuple(locations)


def _length_bytes(path: str) -> int:
    return len(os.fsencode(path))


def check_owner(directory: str, uid: int) -> None:
    """
    Check that a directory is owned by a user and inaccessible to all others.

    This is needed below a directory that everybody can write to, such as ``/tmp``.

    :param uid: who must own it.
    :raises CannotListen: somebody else owns it or has access to it.
    """
    file_status = os.lstat(directory)
    is_owned = stat.S_ISDIR(file_status.st_mode) and file_status.st_uid == uid
    if not is_owned or stat.S_IMODE(file_status.st_mode) & 0o077:
        raise CannotListen(
            Problem(
                f"{directory} is not a private directory of uid {uid}",
                "remove it, or set api.socket",
            )
        )


def link_directories(uid: int, runtime_directory: str | None) -> Sequence[str]:
    """
    The directories that may hold symbolic links to a user's control sockets.

    A daemon uses the first directory that it can write to.

    See Note [Links to control sockets] in `e2d.api.control_socket`.

    :param runtime_directory: ``$XDG_RUNTIME_DIR``. It is ignored if another user owns
        it, which happens after ``su``.
    """
    usual = f"/run/user/{uid}"
    named = usual if runtime_directory is None else os.path.normpath(runtime_directory)
    if named != usual and _is_owned(named, uid):
        return (os.path.join(named, "e2d"),)
    # The user's runtime directory only exists during sessions.
    return (os.path.join(usual, "e2d"), f"/tmp/e2d-{uid}")  # noqa: S108 - checked


def linked_sockets(directories: Sequence[str], uid: int) -> Sequence[str]:
    """
    The control sockets that symbolic links in the directories point to, newest first.

    :param uid: the user of the command. Sockets of others, except root, are left out.
    """
    links = [link for directory in directories for link in _links_in(directory, uid)]
    sockets = []
    for _, link in sorted(links, reverse=True):
        with suppress(OSError):
            path = os.readlink(link)
            file_status = os.lstat(path)
            if stat.S_ISSOCK(file_status.st_mode) and file_status.st_uid in {uid, 0}:
                sockets.append(path)
    return tuple(dict.fromkeys(sockets))[:MAX_LINKED_SOCKETS]


def _links_in(directory: str, uid: int) -> Sequence[tuple[float, str]]:
    try:
        check_owner(directory, uid)
        with os.scandir(directory) as entries:
            return [
                (entry.stat(follow_symlinks=False).st_mtime, entry.path)
                for entry in entries
                if entry.is_symlink()
            ]
    except (OSError, CannotListen):
        return ()


def _is_owned(directory: str, uid: int) -> bool:
    try:
        return os.stat(directory).st_uid == uid
    except OSError:
        return False
