"""
Copies the data of a stopped member, and commits all entries of the copy's Raft log.

Note [A database ahead of its log]: from 3.6 on, a follower may apply committed entries
before they are in its WAL, so a crash can leave them in the database alone
(https://github.com/etcd-io/etcd/issues/22655). ``--force-new-cluster`` refuses such
data, or gets the members wrong. So only the database is copied, and restored like a
snapshot. The same is done if etcd would cut off the log at a damaged record that the
database has applied. Either way, the log has nothing more that etcd could read.
"""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterator

from e2d.advice import Advice, Command
from e2d.etcd.data.database import read_entry_beyond
from e2d.etcd.data.wal import WalError, log_files, read_newest_head
from e2d.etcd.data.wal_commit import commit_whole_log
from e2d.etcd.data.wal_tail import read_tail, read_torn_tail
from e2d.interfaces import JobFailed, ReportProgress
from e2d.model import JobProgress, SurvivorSource, format_id
from e2d.support.files import database_in, open_regular

_PIECE_BYTES = 16 * 1024 * 1024


def copy_survivor(
    member: str, source: SurvivorSource, directory: str, progress: ReportProgress
) -> str | None:
    """
    Copy a surviving member's data to ``<directory>/member``, and mark the copy's whole
    WAL as committed, for etcd's ``--force-new-cluster``. Blocks; does not sync.

    :param member: the path of the original, which is only read.
    :param progress: may raise an error to end the copying.
    :return: the path of the database, if it was copied alone: see Note [A database
        ahead of its log].
    :raises JobFailed: etcd runs on the original, or it is not what ``source`` says.
    :raises WalError: its log is damaged.
    :raises OSError: the disk failed.
    """
    copy = os.path.join(directory, "member")
    database_path = os.path.join(member, "snap", "db")
    with open(database_path, "rb", opener=open_regular) as database:
        try:
            # This also makes an etcd wait that is started meanwhile.
            fcntl.flock(database, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            raise JobFailed(
                f"cannot copy {member} while etcd is still running on it: stop that"
                " etcd first"
            ) from None
        is_ahead = _check(member, source)
        for path in (directory, copy, f"{copy}/snap", f"{copy}/wal"):
            os.mkdir(path, 0o700)
        files = [database.name] if is_ahead else _files_of(member)
        total = sum(map(os.path.getsize, files))
        done = 0
        for path in files:
            for size in _copy(path, os.path.join(copy, os.path.relpath(path, member))):
                done += size
                progress(JobProgress("copying the data", done, total))
    if is_ahead:
        return database_in(directory)
    commit_whole_log(os.path.join(copy, "wal"))
    return None


def _check(member: str, source: SurvivorSource) -> bool:
    """
    Check that a member's data is the reported one, and return whether its database is
    ahead of its log.
    """
    wal = os.path.join(member, "wal")
    cluster_id = read_newest_head(wal).cluster_id
    if cluster_id != source.cluster_id:
        raise JobFailed(
            Advice(
                f"{member} belongs to cluster {format_id(cluster_id)}, not to"
                f" {format_id(source.cluster_id)}: check ",
                Command("e2d status"),
                ", then run ",
                Command("e2d recover"),
                " again",
            )
        )
    logged = read_tail(wal)
    expected = source.last_entry
    if logged is None:
        raise WalError("the end of the write-ahead log can't be read")
    database = os.path.join(member, "snap", "db")
    beyond = read_entry_beyond(database, read_torn_tail(wal) or logged)
    last = beyond or logged
    if last != expected:
        raise JobFailed(
            Advice(
                f"{member}: the data ends at entry {last.index} of term"
                f" {last.term}, but the recovery expected entry {expected.index} of"
                f" term {expected.term}: check ",
                Command("e2d status"),
                ", then run ",
                Command("e2d recover"),
                " again",
            )
        )
    return beyond is not None


def _files_of(member: str) -> list[str]:
    """
    The files to copy from ``member/``: the WAL, the database, Raft's snapshots, and
    databases that a leader sent.
    """
    snap = os.path.join(member, "snap")
    names = [name for name in os.listdir(snap) if name.endswith((".snap", ".snap.db"))]
    return [
        *log_files(os.path.join(member, "wal")),
        *(os.path.join(snap, name) for name in ("db", *names)),
    ]


def _copy(path: str, target: str) -> Iterator[int]:
    """Copy a file, and yield the size of each piece."""
    with open(path, "rb", opener=open_regular) as old, open(target, "xb") as new:
        while size := os.sendfile(new.fileno(), old.fileno(), None, _PIECE_BYTES):
            yield size
