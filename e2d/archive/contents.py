"""
The data that has been read from a snapshot store, which grows as queries need more.

Note [Reading on demand]
------------------------
A store may have a million objects, and an answer depends on a few of them. So the
answers come from `Contents`, whose tables begin empty. A missing entry raises `Unread`:
`e2d.snapshots.reading.contents` reads that entry from the store, and asks again.
A question about each of many generations uses `for_all`, or it would start over for
each of them.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from datetime import datetime
from typing import Any

from attrs import frozen

from e2d.archive.catalogue import Catalogue
from e2d.archive.change_log import LogName, LogObject
from e2d.archive.database import AuthState
from e2d.archive.errors import ArchiveError
from e2d.archive.manifest import ClusterHeartbeat, Manifest
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.archive.segments import Mark, SeenTerm
from e2d.model import RestoreProposal


class Table[K, V](dict[K, V]):
    """
    A cache of one kind of data from the backup store.

    Looking up a missing entry raises `Unread`. The caller can then fetch the entry with
    the cache's ``read`` function, add it, and try again.
    """

    def __init__(self, read: Callable[[K], Awaitable[V]]) -> None:
        self.read = read

    def __missing__(self, key: K) -> V:
        raise Unread([(self, key)])


class Unread(Exception):
    """
    More data has to be read from the snapshot store before a query about backups can be
    answered.

    See Note [Reading on demand].

    :ivar entries: each missing key, with its table. They may repeat.
    """

    def __init__(self, entries: Sequence[tuple[Table[Any, Any], object]]) -> None:
        self.entries = entries


def for_all[T, A](question: Callable[[T], A], subjects: Iterable[T]) -> list[A]:
    """
    Answer a question about each subject.

    :raises Unread: with what all the answers lack.
    """
    answers = []
    entries: list[tuple[Table[Any, Any], object]] = []
    for subject in subjects:
        try:
            answers.append(question(subject))
        except Unread as unread:
            entries += unread.entries
    if entries:
        raise Unread(entries)
    return answers


class Marks(list[Mark]):
    """
    The marks in one change log object, up to any damage.

    :ivar last_revision: the revision of the last change that was read. It is later than
        the last mark if the log was still catching up with etcd.
    """

    last_revision: int | None = None
    damage: ArchiveError | None = None


@frozen
class LogPart:
    """
    A range of a change log to list: after a revision, up to a revision or time.

    The listing may extend further.
    """

    folder: ClusterFolder
    after: int
    until: int | datetime | None = None

    def among(self, log: Sequence[LogObject]) -> list[LogObject]:
        """Pick this part from a listing of all change logs."""
        own = (stored for stored in log if stored.name.folder == self.folder)
        return [stored for stored in own if stored.name.last > self.after]


@frozen(kw_only=True)
class Contents:
    """
    The data that has been read from a snapshot store so far.

    :param catalogue: a listing that has each cluster and its newest backup, and may
        lack the rest.
    :param restores: the claims by lineage and generation, unless they are withdrawn.
    :param snapshots: all snapshots of each cluster, the oldest first.
    :param is_listed: whether another listing finds a snapshot that ``catalogue`` lacks.
    :param manifests: each snapshot's checked manifest, or the error from reading it.
    :param auth: the state of etcd's authentication, read from the snapshot itself.
    :param ends: the last revision before any damage, for each object of the change log.
    :param terms: the term of each such object's last segment; None if it is unreadable.
    :param unreadable: the folders whose heartbeat was found to be unreadable: see Note
        [Unreadable generations] in `e2d.archive.cluster_choice`.
    """

    catalogue: Catalogue
    unreadable: Collection[ClusterFolder]
    heartbeats: Table[ClusterFolder, ClusterHeartbeat | None]
    restores: Table[tuple[str, int], RestoreProposal | None]
    snapshots: Table[ClusterFolder, Sequence[SnapshotName]]
    is_listed: Table[SnapshotName, bool]
    manifests: Table[SnapshotName, Manifest | ArchiveError]
    auth: Table[SnapshotName, AuthState | None]
    logs: Table[LogPart, Sequence[LogObject]]
    marks: Table[LogName, Marks]
    ends: Table[LogObject, int]
    terms: Table[LogObject, SeenTerm | None]
