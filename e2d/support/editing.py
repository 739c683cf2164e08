"""Changes an etcd database file that no process has open."""

from __future__ import annotations

import fcntl
from collections.abc import Iterator
from contextlib import contextmanager

from e2d.archive.bbolt.writer import BboltWriter, open_for_writing
from e2d.interfaces import JobFailed


@contextmanager
def edit_database(path: str) -> Iterator[BboltWriter]:
    """
    Change a restore's database under bbolt's own lock, and commit. Does not sync.

    :raises JobFailed: a process has it open.
    :raises BboltError: the database is damaged.
    """
    with open(path, "r+b") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise JobFailed(
                f"a temporary etcd or etcdutl still runs on {path}: stop it. If"
                " etcd.binary is a shell script, put `exec` before its etcd command"
            ) from None
        try:
            writer = open_for_writing(file)
            yield writer
            file.truncate(writer.commit())
        finally:
            # Closing would leave the lock with a child that has just been forked.
            fcntl.flock(file, fcntl.LOCK_UN)
