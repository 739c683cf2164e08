"""
Finds mounts and symbolic links inside a data directory. All functions block.

Note [One plain tree]: data is set aside by renaming ``member/``, and restored data is
renamed into its place. A rename fails on a mount point, and between two mounts even of
one file system. It carries along a mount below ``member/``, and the next boot mounts
that old data over the new. A link is carried along too, so the new data is not on the
disk that the operator chose. Therefore no data is moved while the data directory has a
mount or a link in those places. Etcd still starts on it. The data directory itself is
never renamed, and may be either.
"""

from __future__ import annotations

import os
from glob import glob

from e2d.advice import quoted
from e2d.advice.problem import Problem
from e2d.interfaces import DataDirectoryError
from e2d.support.machine.mounts import fstab_path, listed_mounts, present_mounts

_TREES = ("member", "e2d/aside", "e2d/restoring")
_LINKS = ("member/snap/db", "member/snap", "member/wal", *_TREES, "e2d")


def require_plain_tree(data_directory: str, program: str = "e2d") -> None:
    """
    Check that no mount or link is in the way of a rename: see Note [One plain tree].

    :param program: the program that runs etcd, for the advice.
    :raises DataDirectoryError: there is one, or the next boot will add one.
    """
    root = os.path.realpath(data_directory)
    for path in _within(root, present_mounts()):
        if path.startswith(f"{root}/e2d/aside/"):
            raise DataDirectoryError(
                Problem(
                    f"a mount has moved to {path} with the old data, and may hide the"
                    " current data after the next boot",
                    f"remove its line from {fstab_path()}, and run"
                    f" `{quoted('umount', path)}`",
                )
            )
        # The files below a mount that e2d 1.3 has moved may be the current ones.
        move = "-T" if _was_moved(root, path) else "-bT"
        raise _in_the_way(path, "a mount point", program, "umount", move)
    for path in (f"{root}/{name}" for name in _LINKS):
        if os.path.islink(path):
            raise _in_the_way(path, "a symbolic link", program, "rm", "-T")
    require_listed_mounts(data_directory)


def _in_the_way(
    path: str, kind: str, program: str, detach: str, move: str
) -> DataDirectoryError:
    """
    The refusal, with the commands that replace a mount or link by a copy of its files.

    :param move: the options of ``mv``. With ``-b``, it renames what the mount has
        hidden. Without, it refuses to replace a directory that has files.
    """
    copy = f"{path}.copy"
    commands = [("cp", "-aHT", path, copy), (detach, path), ("mv", move, copy, path)]
    if _is_empty(path):  # an empty wal/ would look like the remains of a start
        commands = (
            [("rm", path)] if detach == "rm" else [(detach, path), ("rmdir", path)]
        )
    unlist = "" if detach == "rm" else f"remove it from {fstab_path()}, "
    line = " && ".join(quoted(*command) for command in commands)
    return DataDirectoryError(
        Problem(
            f"{path} is {kind}, so etcd's data cannot be set aside for a restore or a"
            " rejoin",
            f"{unlist}stop {program}, run `{line}`, and start {program} again",
        )
    )


def require_listed_mounts(data_directory: str) -> None:
    """
    Check that fstab lists no mount inside the data directory that is missing now.

    :raises DataDirectoryError: it lists one.
    """
    root = os.path.realpath(data_directory)
    given = os.path.abspath(data_directory)
    # A path of fstab is not resolved, since it may be on a server that hangs.
    listed = {
        root + path.removeprefix(given) if path.startswith(f"{given}/") else path
        for path in listed_mounts()
    }
    for path in _within(root, listed - present_mounts()):
        remedy = "remove that line, or the next boot will hide the files there"
        if not os.path.exists(path) or _is_empty(path):
            remedy = "mount it or, if its data is no longer needed, remove that line"
        raise DataDirectoryError(
            Problem(f"{path} is not mounted, although {fstab_path()} lists it", remedy)
        )


def require_link_targets(data_directory: str) -> None:
    """
    Check that no link leads to nothing, which would look like data that is gone.

    :raises OSError: one does.
    """
    for name in reversed(_LINKS):
        path = os.path.join(data_directory, name)
        if name.startswith("member") and os.path.islink(path):
            os.stat(path)


def require_not_empty(path: str) -> None:
    """
    Check ``member/wal`` or ``member/snap``, given that the other one has data.

    :raises DataDirectoryError: it is an empty directory.
    """
    if _is_empty(path):
        raise DataDirectoryError(
            f"{path} is empty, but the rest of etcd's data is there: if a disk belongs"
            " at that path, mount it; if one is mounted, unmount it, since it may hide"
            " the files; if they are lost, see `e2d explain E2D-H02`"
        )


def require_no_moved_mount(data_directory: str) -> None:
    """
    Check, given that etcd's log and database do not match, that the cause is not a
    mount which e2d 1.3 has set aside, and which a boot has put back.

    :raises DataDirectoryError: it is.
    """
    root = os.path.realpath(data_directory)
    for name in ("member/wal", "member/snap"):
        path = f"{root}/{name}"
        if path in present_mounts() and _was_moved(root, path):
            raise DataDirectoryError(
                f"the disk at {path} has data from before a restore or a rejoin, and"
                f" hides the current data: remove it from {fstab_path()}, and run"
                f" `{quoted('umount', path)}`"
            )


def _was_moved(root: str, path: str) -> bool:
    """Whether the set-aside data has an empty mount point in place of this path."""
    left = glob(f"e2d/aside/*{path.removeprefix(root)}", root_dir=root)
    return any(_is_empty(f"{root}/{old}") for old in left)


def _within(root: str, mounts: set[str]) -> list[str]:
    """The mount points that are in the way of a rename, the innermost first."""
    trees = tuple(f"{root}/{name}/" for name in _TREES)
    found = (
        path for path in mounts if f"{path}/".startswith(trees) or path == f"{root}/e2d"
    )
    return sorted(found, reverse=True)


def _is_empty(path: str) -> bool:
    try:
        return set(os.listdir(path)) <= {"lost+found"}
    except OSError:
        return False
