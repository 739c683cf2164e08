"""
Finds the keys that were missing in a restore's preview, and were deleted again since.

No condition of a transaction tells such a key from one that was missing all along. Only
etcd's history does. An e2db row that was only put counts too: its own condition fails,
but not those of its old index entries.
"""

from __future__ import annotations

from collections.abc import Callable

from attrs import define, field

from e2d.archive.rows import key_in
from e2d.interfaces import EtcdDenied, EtcdRefused, IChangeSource
from e2d.model.changes import MAX_BACKLOG, Changes
from e2d.rpc.errors import is_compacted
from e2d.undo.comparison import Comparison, Kind
from e2d.undo.temporary_files import UndoError

_CANNOT_CHECK = "cannot check whether keys were put and deleted again since the preview"


@define(eq=False)
class LaterDeletes:
    """
    The missing keys of a comparison that somebody has put and deleted again.

    :param revision: up to which the history needs no reading; at first, the preview's.
    :param note: tells the operator of a check that could not be made.
    """

    _source: IChangeSource
    _comparison: Comparison
    _revision: int
    _note: Callable[[str], None]
    _keys: set[bytes] = field(factory=set, init=False)
    _noted: set[str] = field(factory=set, init=False)
    _has_read: bool = field(default=False, init=False)

    def __contains__(self, key: object) -> bool:
        """Whether the history that was read has a delete of a missing key."""
        return key in self._keys

    async def require(self) -> None:
        """
        Read the history up to now, before the first write.

        :raises UndoError: etcd no longer has it, or it is too long.
        """
        if problem := await self._read():
            raise UndoError(
                f"nothing was changed: e2d {_CANNOT_CHECK}, because {problem}. Run the"
                " same command again, and check its preview, which lists such keys as"
                " deleted"
            )

    async def follow(self) -> None:
        """
        Read the history up to now, during the writing. A gap is only reported, since
        stopping would leave workloads deleted, and a second run would know no more.
        """
        if problem := await self._read():
            self._note_once(problem)

    async def _read(self) -> str | None:
        """Read the new revisions; return why some of them were skipped."""
        last = await self._source.revision()
        problem = None
        if last < self._revision:
            problem = "etcd's revision has gone back"
        elif last - self._revision > MAX_BACKLOG:
            problem = f"etcd has over {MAX_BACKLOG:,} new revisions"
        elif last > self._revision and not await self._read_up_to(last):
            problem = "etcd has compacted that history"
        self._revision = last
        self._has_read = True
        return problem

    async def _read_up_to(self, last: int) -> bool:
        """Read the new revisions up to ``last``; return False if some are compacted."""
        at = self._revision
        try:
            while at < last:
                await self._source.revision()  # see `IChangeSource.changes`
                # See Note [A watch for each tick] in snapshots/writing/changes.
                first = at
                at = await self._source.changes(first, last, self._take)
                if not await self._source.has_history(first):
                    return False
        except EtcdDenied:  # a refusal would last, and --yes would know no more
            self._note_once("this user may not read all keys")
        except EtcdRefused as error:
            if not is_compacted(error.message):
                raise
            return False
        return True

    async def _take(self, batch: Changes) -> None:
        for revision, is_delete, row in batch.changes:
            key = key_in(row)
            # After the first reading, a put may be the restore's own.
            counts = is_delete or (key.startswith(b"/e2db/") and not self._has_read)
            is_new = counts and revision > self._revision
            if is_new and self._comparison.difference(key).kind is Kind.DELETED:
                self._keys.add(key)

    def _note_once(self, problem: str) -> None:
        if problem not in self._noted:
            self._noted.add(problem)
            self._note(f"{_CANNOT_CHECK}, because {problem}")
