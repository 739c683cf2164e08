"""Reads changes from the database of a member that has stopped, or has no quorum."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import groupby

from attrs import define

from zope.interface import implementer

from e2d.archive.bbolt.reader import BboltError, Database, open_database
from e2d.archive.database import AuthState
from e2d.archive.rows import REVISION_KEY, compacted_revision, read_varint, split_row
from e2d.archive.segments import PIECE_BYTES
from e2d.interfaces import EtcdRefused, IChangeSource
from e2d.model import LeaseID
from e2d.model.changes import Change, Changes, TakeChanges
from e2d.support.files import RunInPool, open_regular, reader_of


@implementer(IChangeSource)
@define(eq=False)
class DatabaseChanges:
    """
    Reads the history of changes from etcd's database file.

    The methods may raise `BboltError` and ``OSError``.

    :param term_of: finds the term of a Raft entry by its index, or else returns 0;
        called in a thread.
    """

    path: str
    _run_in_pool: RunInPool
    _term_of: Callable[[int], int] = lambda _index: 0

    async def revision(self) -> int:
        """The last revision that this member has applied."""
        key = await self._read(lambda database: database.last_key(b"key"))
        return max(_revision(key or b""), await self._read(compacted_revision))

    async def term(self) -> int:
        """
        The term of the last Raft entry that this member has applied; 0 if not known.

        etcd 3.4 stores only its index: see etcd's ``server/storage/schema/cindex.go``.
        """
        meta = await self._read(lambda database: dict(database.pairs(b"meta")))
        term, index = (
            int.from_bytes(meta.get(key, b"")) for key in (b"term", b"consistent_index")
        )
        return term or await self._run_in_pool(partial(self._term_of, index))

    async def changes(self, first: int, last: int, take: TakeChanges) -> int:
        """
        Pass revisions ``first`` to ``last`` to ``take`` in batches; return ``last``.
        """
        key: bytes | None = first.to_bytes(8)
        while key is not None:
            piece, key = await self._read(partial(_piece, key, last))
            # The last revision may go on in the next piece, so it is passed on alone.
            for _, part in groupby(piece, partial(_is_in_last_revision, piece)):
                changes = list(part)
                leases = [split_row(change.row)[2] for change in changes]
                await take(Changes(changes, leases))
        return last

    async def has_history(self, revision: int) -> bool:
        """Whether etcd's database file has not been compacted beyond a revision."""
        return revision >= await self._read(compacted_revision)

    async def granted_ttl(self, lease: LeaseID) -> int:
        """
        Return the TTL in seconds that a lease was granted with; 0 if the lease is gone.

        It is read from etcd's database file, where a lease's record begins with the ID
        and the TTL: see etcd's ``server/lease/leasepb``.
        """
        wanted = lease.to_bytes(8, signed=True)
        key, row = await self._read(
            lambda database: next(database.pairs_from(b"lease", wanted), (b"", b""))
        )
        if key != wanted:
            return 0
        _, after_id = read_varint(row, 1)
        ttl, _ = read_varint(row, after_id + 1)
        return ttl

    async def auth(self) -> AuthState:
        """Read the state of users and roles from etcd's database file."""
        pairs = await self._read(lambda database: dict(database.pairs(b"auth")))
        return AuthState.of_bucket(pairs)

    async def _read[T](self, question: Callable[[Database], T]) -> T:
        return await self._run_in_pool(partial(self._ask, question))

    def _ask[T](self, question: Callable[[Database], T]) -> T:
        """
        Run a query on the database file, and fail if etcd wrote to it meanwhile.

        See Note [Locked database] in `e2d.etcd.data.database`.
        """
        with open(self.path, "rb", opener=open_regular) as file:
            read = reader_of(file)
            database = open_database(read, whole=True)
            result = question(database)
            if open_database(read).meta != database.meta:
                raise BboltError("etcd is still writing to its database")
            return result


def _piece(
    first: bytes, last: int, database: Database
) -> tuple[list[Change], bytes | None]:
    """
    Read one batch of changes, from the bbolt key ``first`` up to revision ``last``.

    :return: the changes, and the key at which the next batch begins; None at the end.
    """
    if _revision(first) < compacted_revision(database):
        raise EtcdRefused("OUT_OF_RANGE", "etcd has compacted some of the changes")
    changes: list[Change] = []
    size = 0
    for key, row in database.pairs_from(b"key", first):
        if _revision(key) > last:
            break
        if size >= PIECE_BYTES:
            return changes, key
        if row:  # skip the empty row that `e2d.archive.bump` writes
            changes.append(Change(_revision(key), len(key) > REVISION_KEY.size, row))
            size += len(row)
    return changes, None


def _is_in_last_revision(piece: list[Change], change: Change) -> bool:
    return change.revision == piece[-1].revision


def _revision(key: bytes) -> int:
    return int.from_bytes(key[:8])
