"""
Reads etcd's database, ``member/snap/db``: its member list and its data format.

The format decides which versions of etcd can open the data. Every etcd stores the
*cluster version*: the version of the oldest member, or 3.0 until all members have been
seen. From 3.6 on there is also a *storage version*. ``server/storage/schema/bucket.go``
of etcd has the keys.

Note [Locked database]: bbolt locks its file while a process has it open, and that
process changes the pages. So a locked database is not read, except for a few settings:
the pages of a transaction stay unchanged at least until the next one is committed.
`e2d.etcd.page_limit` also reads it, for an estimate.
"""

from __future__ import annotations

import fcntl
import json
import os
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import islice

from attrs import frozen

from e2d.archive.bbolt.reader import BboltError, Database, open_database
from e2d.archive.rows import compacted_revision
from e2d.etcd.data.membership import (
    V2Content,
    member_from_json,
    newest_snapshot_membership,
    read_logged_members,
    read_membership,
    read_v2_content,
)
from e2d.etcd.data.wal import WalError, opened
from e2d.model import EtcdMember, EtcdRole, LogPosition, MemberID
from e2d.model.etcd import MinorVersion
from e2d.support.files import database_in, reader_of

APPLIED_INDEX = b"consistent_index"
"""The key in the bucket ``meta`` that has the index of the last applied Raft entry."""


_MEMBER_KEY = re.compile(rb"[0-9a-f]{1,16}")
_MAXIMUM_MEMBERS = 1000


@contextmanager
def open_unused_database(path: str) -> Iterator[Database | None]:
    """
    Open the database for a ``with`` block, if no process has it open.

    :return: None if the file is still empty.
    :raises BlockingIOError: a process has it open: see Note [Locked database].
    :raises OSError: there is no such file, or the disk fails.
    :raises BboltError: the database is damaged.
    """
    with opened(path) as descriptor:
        # Closing the descriptor releases the lock, a moment later.
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
        if os.fstat(descriptor).st_size == 0:
            yield None
        else:
            yield open_database(reader_of(descriptor))


def is_truncated(path: str) -> bool:
    """Whether a database is known to lack pages that its meta page counts. Blocks."""
    try:
        with open_unused_database(path) as database:
            meta = database.meta if database else None
            size_bytes = os.path.getsize(path)
    except (OSError, BboltError):
        return False
    return meta is not None and size_bytes < meta.page_count * meta.page_size


def members_in_database(database: Database) -> tuple[EtcdMember, ...]:
    """
    The member list in the database.

    It may be out of date: `e2d.etcd.data.membership` reads the one that etcd uses.

    :raises BboltError: the database is damaged.
    """
    return tuple(_members(islice(database.pairs(b"members"), _MAXIMUM_MEMBERS)))


def _members(pairs: Iterator[tuple[bytes, bytes]]) -> Iterator[EtcdMember]:
    for key, value in pairs:
        if not _MEMBER_KEY.fullmatch(key):
            # It is not quoted: in a damaged page, it may be a piece of a user's value.
            raise BboltError(
                "the member list in etcd's database has an invalid member ID"
            )
        try:
            entry = json.loads(value)
        except ValueError:
            entry = None
        if not isinstance(entry, dict):
            raise BboltError(
                "the member list in etcd's database has an unreadable entry for member"
                f" {key.decode()}: it should have the member's name and URLs as JSON"
            )
        learner = entry.get("isLearner") is True
        yield member_from_json(MemberID(int(key, 16)), entry, entry, learner=learner)


@frozen(kw_only=True)
class DatabaseSummary:
    """
    The revision, members and alarm state of an etcd database, which a restore needs.

    :param revision: the revision at which etcd would serve the database.
    """

    revision: int
    members: tuple[EtcdMember, ...]
    has_alarms: bool


def summarize_database(path: str) -> DatabaseSummary:
    """
    Read the revision, members and alarms of a database or snapshot file. Blocks.

    :raises OSError: see `open_unused_database`.
    :raises BboltError: the database is damaged.
    :raises ValueError: likewise.
    """
    with open_unused_database(path) as database:
        if database is None:
            raise BboltError("the file is empty")
        last = _main_revision(database.last_key(b"key"))
        return DatabaseSummary(
            revision=max(1, last, compacted_revision(database)),
            members=members_in_database(database),
            has_alarms=database.last_key(b"alarm") is not None,
        )


def _main_revision(stored: bytes | None) -> int:
    return int.from_bytes((stored or b"")[:8], "big")


_VERSION = re.compile(rb"(\d{1,4})\.(\d{1,4})\.\d{1,4}")

_MINIMUM_CLUSTER_VERSION: MinorVersion = (3, 0)
"""
The cluster version until all members have been seen: MinClusterVersion of etcd's
``api/version/version.go``.
"""

_MAXIMUM_KEYS = 100
"""
How many keys are searched in a metadata bucket of etcd's database, which has only a
few.
"""

_READ_ATTEMPTS = 100
"""
How often to try for a consistent read of a database that etcd is writing to.

A read takes about a millisecond, and etcd commits about ten times a second.
"""


@frozen(kw_only=True)
class DataFormat:
    """
    The properties of a data directory that decide which etcd versions can open it.

    :param cluster_version: None if it is not known.
    :param storage_version: None if there is none.
    :param member_count: the number of members.
    :param learner_count: how many of them are learners to etcd 3.6 and later.
    :param promoted_count: how many of those learners are really voters.
    :param v2: the remains of the v2 API, as far as they were searched for.
    :param has_stale_schemes: the database has missed a switch of peer URLs to or from
        TLS; False if that was not compared.
    :param has_other_members: the database has a former member, or lacks a present one;
        False if that was not compared.
    """

    cluster_version: MinorVersion | None
    storage_version: MinorVersion | None
    member_count: int
    learner_count: int
    promoted_count: int
    v2: V2Content
    has_stale_schemes: bool = False
    has_other_members: bool = False


def read_data_format(
    data_dir: str, *, read_log: bool, compare_members: bool = False
) -> DataFormat | None:
    """
    Read the facts that decide which etcd versions can open a data directory. Blocks.
    Etcd may be running on it.

    :param read_log: also search the write-ahead log for v2 data, which takes longer.
    :param compare_members: if etcd 3.6 has not run on this data yet, read the
        write-ahead log, and check that it agrees with the database on the members, and
        on the schemes of their peer URLs.
    :return: None if there is no database, or if it can't be read.
    """
    member = os.path.join(data_dir, "member")
    wal = os.path.join(member, "wal")
    try:
        stored = _read_unlocked(database_in(data_dir))
    except (OSError, BboltError):
        return None
    members = stored.members
    cluster = stored.cluster_version
    storage = stored.storage_version
    learners = _learners_at_start(os.path.join(member, "snap"), members)
    before_3_6 = (storage or _MINIMUM_CLUSTER_VERSION) < (3, 6)
    compares = compare_members and storage is None
    logged = read_membership(wal) if compares or learners else None
    return DataFormat(
        cluster_version=None if cluster == _MINIMUM_CLUSTER_VERSION else cluster,
        storage_version=storage,
        member_count=len(members),
        learner_count=len(learners),
        promoted_count=len(learners & _voters(logged)),
        v2=read_v2_content(wal, read_log=read_log or (compare_members and before_3_6)),
        has_stale_schemes=compares and _schemes_differ(members, logged or ()),
        has_other_members=compares and _members_differ(stored, wal),
    )


def read_stored_line(path: str) -> MinorVersion | None:
    """
    The oldest minor version of etcd that can open a database or snapshot. Blocks.

    :return: None if that is not known.
    """
    try:
        stored = _read_unlocked(path)
    except (OSError, BboltError):
        return None
    versions = (stored.cluster_version, stored.storage_version)
    line = max(filter(None, versions), default=None)
    return None if line == _MINIMUM_CLUSTER_VERSION else line


def read_auth_enabled(data_dir: str) -> bool | None:
    """
    Whether authentication is on in a data directory. Blocks. Etcd may be running on it.

    :return: None if there is no database, or if it can't be read.
    """
    try:
        return _read_unlocked(database_in(data_dir)).has_auth
    except (OSError, BboltError):
        return None


def read_user(data_dir: str, name: str) -> bytes | None:
    """
    The entry of an etcd user, if it exists. Blocks. Etcd may be running.

    :raises OSError: the database can't be read.
    :raises BboltError: the database is damaged.
    """

    def read(database: Database) -> bytes | None:
        users = database.pairs(b"authUsers")
        return next((user for key, user in users if key == name.encode()), None)

    return _between_commits(database_in(data_dir), read)


def read_applied_index(path: str) -> int:
    """The Raft index of a database or snapshot; 0 if it can't be read. Blocks."""
    try:
        return _read_unlocked(path).applied_index
    except (OSError, BboltError):
        return 0


def read_entry_beyond(path: str, logged: LogPosition) -> LogPosition | None:
    """
    The last entry that a database has applied, if its log ends before that, at
    ``logged``. Blocks.
    """
    try:
        stored = _read_unlocked(path)
    except (OSError, BboltError):
        return None
    if stored.applied_index <= logged.index:
        return None
    term = max(stored.applied_term, logged.term)  # 3.4 stores no term
    return LogPosition(term=term, index=stored.applied_index)


@frozen
class _StoredCluster:
    """The facts about its cluster that etcd has stored in its database."""

    members: tuple[EtcdMember, ...]
    cluster_version: MinorVersion | None
    storage_version: MinorVersion | None
    applied_index: int
    applied_term: int
    has_auth: bool


def _read_unlocked(path: str) -> _StoredCluster:
    """Read the members and versions from a database that etcd may be using."""

    def read(database: Database) -> _StoredCluster:
        return _StoredCluster(
            members_in_database(database),
            _stored_version(database, b"cluster", b"clusterVersion"),
            _stored_version(database, b"meta", b"storageVersion"),
            int.from_bytes(_stored_value(database, b"meta", APPLIED_INDEX)[:8], "big"),
            int.from_bytes(_stored_value(database, b"meta", b"term")[:8], "big"),
            _stored_value(database, b"auth", b"authEnabled") == b"\x01",
        )

    return _between_commits(path, read)


def _between_commits[T](path: str, read: Callable[[Database], T]) -> T:
    """Repeat a read until no commit disturbs it: see Note [Locked database]."""
    with opened(path) as descriptor:

        def newest() -> Database:
            return open_database(reader_of(descriptor))

        for _ in range(_READ_ATTEMPTS):
            database = newest()
            with suppress(BboltError, ValueError, RecursionError):
                result = read(database)
                if newest().meta == database.meta:
                    return result
    raise BboltError("the database is damaged")


def _members_differ(stored: _StoredCluster, wal: str) -> bool:
    """Compare as of the database's last entry, since it may lag behind the log."""
    logged = read_logged_members(wal, as_of=stored.applied_index)
    return logged is not None and _ids(logged.members) != _ids(stored.members)


def _ids(members: Iterable[EtcdMember]) -> set[MemberID]:
    return {member.member_id for member in members}


def _schemes_differ(stored: Iterable[EtcdMember], logged: Iterable[EtcdMember]) -> bool:
    def schemes(members: Iterable[EtcdMember]) -> dict[MemberID, set[str]]:
        return {
            member.member_id: {url.partition(":")[0] for url in member.peer_urls}
            for member in members
        }

    old = schemes(stored)
    new = schemes(logged)
    return any(
        old[member_id] != new[member_id] for member_id in old.keys() & new.keys()
    )


def _stored_value(database: Database, bucket: bytes, key: bytes) -> bytes:
    pairs = zip(database.pairs(bucket), range(_MAXIMUM_KEYS), strict=False)
    return next((value for (found, value), _ in pairs if found == key), b"")


def _stored_version(
    database: Database, bucket: bytes, key: bytes
) -> MinorVersion | None:
    found = _VERSION.fullmatch(_stored_value(database, bucket, key))
    return None if found is None else (int(found[1]), int(found[2]))


def _voters(members: Iterable[EtcdMember] | None) -> set[MemberID]:
    return {
        member.member_id for member in members or () if member.role is EtcdRole.VOTER
    }


def _learners_at_start(
    snapshots: str, members: tuple[EtcdMember, ...]
) -> set[MemberID]:
    """
    The learners in the database, without those that Raft's snapshot lists as voters.

    Etcd 3.6 counts learners in this way before it reads the log:
    SyncLearnerPromotionIfNeeded in ``server/etcdserver/api/membership/cluster.go``.
    """
    try:
        saved = newest_snapshot_membership(snapshots)
    except (OSError, WalError):
        saved = None
    voters = _voters(None if saved is None else saved.members.values())
    return {
        member.member_id
        for member in members
        if member.role is EtcdRole.LEARNER and member.member_id not in voters
    }
