"""
Restores keys to past values. A key that was written after the comparison of its past
and present value is not overwritten.

Note [One condition for each key]
---------------------------------
A transaction writes its keys only if none has changed since the comparison. If it fails
or etcd refuses it, its halves are tried, down to single keys. That finds a key that was
written meanwhile, a lease that has ended, and limits lower than etcd's defaults. A
transaction whose answer was lost can be sent again: its conditions no longer hold.
No condition tells a key that was deleted again from one that was missing all along: see
`e2d.undo.later_deletes`.

Note [Whole revisions]
----------------------
Keys that were last written in one transaction are written in one again, and the oldest
come first. So clients never see a row without its index entries, and those have the
row's revision, which e2db relies on. A revision is only divided if it fails alone.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Container,
    Iterable,
    Iterator,
    Sequence,
)
from contextlib import suppress
from enum import StrEnum
from functools import partial
from itertools import chain
from math import inf

from attrs import define, field, frozen

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from e2d.advice import Advice, Command
from e2d.cluster.quota import DEFAULT_QUOTA_BYTES
from e2d.cluster.wording import mebibytes
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.client.peers import EtcdPeers
from e2d.etcd.recount import COMMIT_SECONDS
from e2d.interfaces import (
    Compare,
    Delete,
    EtcdError,
    EtcdRefused,
    EtcdUnavailable,
    IEtcdClient,
    KeyValue,
    Put,
)
from e2d.model import LeaseID, Revision
from e2d.support.services import for_each
from e2d.undo.comparison import Comparison, Difference, Kind
from e2d.undo.kubernetes.envelope import is_marked, was_marked_since
from e2d.undo.kubernetes.keys import ROOTS
from e2d.undo.sources import PAGE_KEYS
from e2d.undo.temporary_files import UndoError

MAX_OPERATIONS = 128
MAX_BYTES = 1024 * 1024
"""
The maximum size of one transaction of a restore.

etcd's defaults are 128 for ``--max-txn-ops`` and 1.5 MiB for ``--max-request-bytes``.
"""

TRANSACTIONS_AT_ONCE = 4
"""The number of transactions that are sent concurrently; etcd syncs them together."""

RETRY_SECONDS = 1.0
RETRIES = 30

MAX_NAMED_KEYS = 1000
"""The maximum number of keys that are listed by name for each outcome of a restore."""

USABLE_QUOTA_FRACTION = 0.95
"""
The fraction of etcd's quota that a restore of keys may fill.

Clients write too, and etcd counts its pages with a delay.
"""

_SMALL_RESTORE_BYTES = 64 * 1024
_SMALL_RESTORE_QUOTA_FRACTION = 0.98
"""The fraction of etcd's quota that a restore of a few small keys may fill."""

CHECKED_BYTES = 32 * 1024 * 1024
"""
The number of bytes that a restore of keys writes before it measures etcd's free space
again.

It measures earlier if it has used half of the space that was free at the last
measurement.
"""

_ROW_BYTES = 64
_PAGE_BYTES = 4096
_SMALL_BYTES = 800
_SMALL_FACTOR = 1.3
"""
The ratio of the space that a small row takes in etcd's database to its size.

Larger rows may leave half of a page empty.
"""

_QUOTA = b"etcd_server_quota_backend_bytes"
_TOO_MANY = "too many operations"
_TOO_LARGE = ("request is too large", "message larger than max")
_NO_LEASE = "requested lease not found"

_INDEX_ENTRY = re.compile(rb"(/e2db/[^/]+/tables/[^/]+/)index/([^/]+/)[^#]+#(.+#)")
"""
Matches the etcd key of an e2db index entry: see docs/e2db/storage.rst.

The groups are the table's key prefix, its generation (a random id that changes with
each migration), and the row's id.
"""

_COUNTER = re.compile(rb"/e2db/[^/]+/(counters/[^/]+|tables/[^/]+/last-id)")


class Fate(StrEnum):
    """The outcome of a restore for one key that differs from its past state."""

    PUT_BACK = "put_back"
    OVERWRITTEN = "overwritten"
    REMOVED = "removed"
    CHANGED = "left_changed"
    ADDED = "left_added"
    LEASE_GONE = "lease_gone"
    OWN = "own"
    LEADER = "leader"
    LOCK = "lock"
    STALE_INDEX = "stale_index"
    RACED = "written_meanwhile"
    TOO_LARGE = "too_large"
    RUNNING = "pods_running"
    LOST = "lost_again"


WRITES = {
    Kind.DELETED: Fate.PUT_BACK,
    Kind.CHANGED: Fate.OVERWRITTEN,
    Kind.ADDED: Fate.REMOVED,
}
_WITHOUT_OVERWRITE = {**WRITES, Kind.CHANGED: Fate.CHANGED, Kind.ADDED: Fate.ADDED}


@define(eq=False)
class Tally:
    """
    Counts the keys with each outcome of ``e2d keys restore``, and keeps the first keys
    of each outcome.

    :ivar marked: the keys of Kubernetes objects that would be restored with a
        ``deletionTimestamp``.
    :ivar counters: the keys of e2db's shared and auto-increment counters that would be
        written.
    """

    counts: Counter[Fate] = field(factory=Counter)
    keys: dict[Fate, list[bytes]] = field(factory=lambda: {fate: [] for fate in Fate})
    marked: list[bytes] = field(factory=list)
    counters: list[bytes] = field(factory=list)

    def add(self, fate: Fate, key: bytes) -> None:
        """
        Count a key under its outcome in a restore. The first keys of each outcome are
        also kept by name.
        """
        self.counts[fate] += 1
        if self.counts[fate] <= MAX_NAMED_KEYS:
            self.keys[fate].append(key)

    @property
    def writes(self) -> int:
        """The number of keys that the restore puts or deletes."""
        return sum(self.counts[fate] for fate in WRITES.values())


type _Write = tuple[Fate, Difference]


@frozen
class UndoPlan:
    """
    Decides what a restore of keys does with each key that differs from its past state.

    :param overwrite: whether to undo changes and additions, as well as deletions.
    :param undoes_marks: whether to also restore objects that Kubernetes has marked for
        deletion.
    :param objects: the keys of Kubernetes objects, which `Writer.run` does not write.
    :param spared: the keys to which ``overwrite`` does not apply.
    :param deleted_again: the keys that were put and deleted since the preview.
    """

    _comparison: Comparison
    overwrite: bool
    undoes_marks: bool = False
    objects: Container[bytes] = ()
    spared: Container[bytes] = ()
    deleted_again: Container[bytes] = ()

    def preview(self) -> tuple[Tally, int]:
        """
        Count the keys by what the restore would do with them, and estimate the
        database's growth in bytes.
        """
        tally = Tally()
        size = 0
        for difference in chain.from_iterable(map(self._comparison.differences, Kind)):
            fate = self._fate(difference)
            tally.add(fate, difference.key)
            if fate in _WRITTEN:
                size += _room_for(difference)
                is_object = difference.key in self.objects or difference.key.startswith(
                    ROOTS
                )
                if is_object and is_marked(difference.was):
                    tally.marked.append(difference.key)
                if _COUNTER.fullmatch(difference.key):
                    tally.counters.append(difference.key)
        return tally, size

    def fates(self) -> Iterator[_Write]:
        """
        Yield each key that differs from its past state, with what the restore will do
        with it, in the order for writing.

        Added keys come last.
        """
        added = self._comparison.differences(Kind.ADDED)
        for difference in chain(self._comparison.as_written(), added):
            yield self._fate(difference), difference

    def differences(self, prefix: bytes) -> Iterator[Difference]:
        """Yield the keys with a prefix that differ from their past state."""
        for kind in Kind:
            yield from self._comparison.differences(kind, prefix)

    def writes(self, prefix: bytes) -> Iterator[Difference]:
        """The keys with a prefix that the restore would put or delete."""
        for difference in self.differences(prefix):
            if self._fate(difference) in _WRITTEN:
                yield difference

    def _indexes_changed_row(self, key: bytes) -> bool:
        row = _indexed_row(key)
        return row is not None and any(self._comparison.differences(Kind.CHANGED, row))

    def _was_deleted_again(self, key: bytes) -> bool:
        """Whether a key was, or its e2db row. Objects are judged with their group."""
        row = _indexed_row(key) or key
        is_found = key in self.deleted_again or row in self.deleted_again
        return is_found and key not in self.objects

    def _fate(self, difference: Difference) -> Fate:
        if difference.is_own:
            return Fate.OWN
        overwrites = self.overwrite and difference.key not in self.spared
        fates = WRITES if overwrites else _WITHOUT_OVERWRITE
        usual = fates[difference.kind]
        if usual is Fate.PUT_BACK and self._was_deleted_again(difference.key):
            return _why_left_out(difference) or Fate.RACED
        keeps_rows = usual is Fate.PUT_BACK and not self.overwrite
        if keeps_rows and self._indexes_changed_row(difference.key):
            return Fate.STALE_INDEX
        is_left = self.undoes_marks and usual is Fate.CHANGED
        if is_left and was_marked_since(difference.was, difference.now):
            usual = Fate.OVERWRITTEN
        return (_why_left_out(difference) if usual in _WRITTEN else None) or usual


def _indexed_row(key: bytes) -> bytes | None:
    """The key of the row for which a key is an e2db index entry, if it is one."""
    entry = _INDEX_ENTRY.fullmatch(key)
    return None if entry is None else b"%srows/%s%s" % entry.groups()


def _why_left_out(difference: Difference) -> Fate | None:
    if difference.is_lock:
        return Fate.LOCK
    if difference.named_leader:
        return Fate.LEADER
    return Fate.LEASE_GONE if difference.lease_gone else None


_WRITTEN = tuple(WRITES.values())


@define(eq=False)
class Quota:
    """
    Keeps each etcd member's database below its quota while keys are restored, since a
    full one stops all writes.

    Free pages do not count as room: they may be too scattered for the values.

    :param note: tells the operator of a check that could not be made.
    """

    _clock: IReactorTime
    _client: EtcdClient
    _peers: EtcdPeers
    _quota_bytes: int | None
    _is_agent: bool
    _note: Callable[[str], None]
    _noted: set[str] = field(factory=set, init=False)
    _allowed_bytes: float = field(default=0, init=False)

    async def require(self, size_bytes: int) -> None:
        """
        Check that this many more bytes fit within the quota of each etcd member that
        answers.

        :raises UndoError: they may not fit, or etcd has an alarm.
        """
        if any((await self._client.alarms()).values()):
            raise UndoError(
                Advice(
                    "etcd refuses writes because of an alarm: see ",
                    Command("e2d status"),
                )
            )
        largest, limit = await self._fullest_member(await self._limit_bytes())
        room = _room_bytes(largest, limit)
        if room < size_bytes:
            quota: str = Advice(
                "etcd.quotaBackendBytes and run ", Command("e2d restart --rolling")
            )
            defrag: str = Advice("run ", Command("e2d defrag"))
            if self._is_agent:
                quota = "etcd's --quota-backend-bytes and any etcd.quotaBackendBytes"
                defrag = "defragment it"
            raise UndoError(
                Advice(
                    f"the keys need about {mebibytes(size_bytes)}, but a member's"
                    f" database file takes {mebibytes(largest)} of etcd's quota of"
                    f" {mebibytes(limit)}. Raise ",
                    quota,
                    ", or restore a longer prefix at a time. Only if the backups have"
                    " the keys, wait until etcd has compacted the delete, and ",
                    defrag,
                    ": a compaction removes them from etcd for good",
                )
            )
        self._allowed_bytes = min(room / 2, CHECKED_BYTES)

    async def _fullest_member(self, own_limit: int) -> tuple[int, int]:
        """
        The database size and quota, in bytes, of the answering member with the least
        free space.

        :param own_limit: the quota of this node's member. It is also assumed for
            members that do not report theirs.
        """
        own = await self._client.status()
        sizes = {own.member_id: own.db_size_bytes}
        limits = {own.member_id: own_limit}
        for member in await self._client.members_serializable():
            with suppress(EtcdError):  # a member that is down prevents no undo
                peer = self._peers.client(member.client_urls)
                if peer is not None and member.member_id != own.member_id:
                    sizes[member.member_id] = (await peer.status()).db_size_bytes
                    limits[member.member_id] = await peer.gauge(_QUOTA) or own_limit
            if member.started and member.member_id not in limits:
                self._note_once(
                    f"cannot check whether the keys fit on {member.name}, which does"
                    " not answer; a member that exceeds its quota stops all writes"
                )
        pairs = [(size, limits.get(key, own_limit)) for key, size in sizes.items()]
        return min(pairs, key=lambda pair: _room_bytes(*pair))

    async def _limit_bytes(self) -> int:
        """The quota that etcd runs with, which may not be the configured one yet."""
        default = None if self._is_agent else DEFAULT_QUOTA_BYTES
        assumed = self._quota_bytes or default
        try:
            reported = await self._reported_limit()
        except EtcdUnavailable as error:
            problem = f"cannot read etcd's quota ({error})"
            if assumed is None:
                raise UndoError(
                    f"{problem}: try again, or set etcd.quotaBackendBytes"
                ) from None
            self._note_once(f"{problem}; assuming {mebibytes(assumed)}")
            return assumed
        self._quota_bytes = reported or assumed
        if self._quota_bytes is None:
            raise UndoError(
                "etcd's metrics do not tell its quota, which the keys must not exceed:"
                " set etcd.quotaBackendBytes to it; etcd's default is 2GiB"
            )
        if reported is None:
            size = mebibytes(self._quota_bytes)
            self._note_once(f"etcd's metrics do not tell its quota; assuming {size}")
        return self._quota_bytes

    async def _reported_limit(self) -> int | None:
        with suppress(EtcdUnavailable):  # a busy machine misses the short time limit
            return await self._client.gauge(_QUOTA)
        return await self._client.gauge(_QUOTA)

    def _note_once(self, text: str) -> None:
        if text not in self._noted:
            self._noted.add(text)
            self._note(text)

    async def take(self, size_bytes: int) -> None:
        """
        Count a write that is about to be sent against the room left in etcd's quota.
        Raises as `require` does.
        """
        if self._allowed_bytes < size_bytes:
            await deferLater(self._clock, COMMIT_SECONDS)  # only then the file grows
            try:
                await self.require(size_bytes)
            except EtcdUnavailable as error:  # the transaction waits for it
                self._note_once(f"cannot check whether the next keys fit: {error}")
        self._allowed_bytes -= size_bytes


@define(eq=False)
class Writer:
    """
    Puts keys in etcd back to their past values, except for keys that have changed since
    the preview; see Note [One condition for each key].

    :ivar done: what has happened so far, also after an error or a cancellation.
    :ivar revision: etcd's, after the last transaction.
    """

    _clock: IReactorTime
    _client: IEtcdClient
    _quota: Quota | None = None
    done: Tally = field(factory=Tally, init=False)
    revision: int = field(default=0, init=False)
    _operations: int = field(default=MAX_OPERATIONS, init=False)
    _reads: int = field(default=PAGE_KEYS, init=False)

    async def run(self, plan: UndoPlan, progress: Callable[[int], None]) -> None:
        """
        Write all keys of a restore plan to etcd, in conditional transactions.

        :param progress: called with the number of keys that were tried.
        :raises EtcdError: etcd is full, denies it, or does not answer for long.
        :raises UndoError: the database would be full.
        """
        tried = 0

        async def write(batch: Sequence[_Write]) -> None:
            nonlocal tried
            await self.reserve(difference for _, difference in batch)
            await self._write(batch)
            tried += len(batch)
            progress(tried)

        await for_each(self._batches(plan), write, TRANSACTIONS_AT_ONCE)

    async def reserve(self, writes: Iterable[Difference]) -> None:
        """Count writes against etcd's quota; see `Quota.take`."""
        if self._quota is not None:
            await self._quota.take(sum(map(_room_for, writes)))

    def _writes(self, plan: UndoPlan) -> Iterator[_Write]:
        for fate, difference in plan.fates():
            if fate not in _WRITTEN:
                self.done.add(fate, difference.key)
            elif difference.key not in plan.objects:
                yield fate, difference

    def _batches(self, plan: UndoPlan) -> Iterator[Sequence[_Write]]:
        batch = list[_Write]()
        size = 0
        for keys, more in _revisions(self._writes(plan)):
            is_full = len(batch) + len(keys) > self._operations
            if batch and (is_full or size + more > MAX_BYTES):
                yield batch
                batch = []
                size = 0
            batch += keys
            size += more
        if batch:
            yield batch

    async def _write(self, batch: Sequence[_Write]) -> None:
        failure = await self.attempt([difference for _, difference in batch])
        if failure is None:
            for fate, difference in batch:
                self.done.add(fate, difference.key)
        elif half := _middle(batch):
            await self._write(batch[:half])
            await self._write(batch[half:])
        else:
            fate, difference = batch[0]
            is_done = failure is Fate.RACED and await self._is_as_it_was(difference)
            self.done.add(fate if is_done else failure, difference.key)

    async def attempt(self, batch: Sequence[Difference]) -> Fate | None:
        """
        Try to write a batch of restored keys in one transaction; return why it failed,
        or None.
        """
        try:
            return None if await self._transact(batch) else Fate.RACED
        except EtcdRefused as error:
            if _NO_LEASE in error.message:
                return Fate.LEASE_GONE
            if _TOO_MANY in error.message:
                self._operations = max(1, min(self._operations, len(batch) // 2))
            elif not any(phrase in error.message for phrase in _TOO_LARGE):
                raise
            return Fate.TOO_LARGE

    async def _transact(self, batch: Sequence[Difference]) -> bool:
        conditions = [Compare.written_at(old.key, old.revision) for old in batch]
        operations = [_operation(old) for old in batch]
        answer = await self.retried(
            lambda: self._client.transact(conditions, operations, [])
        )
        self.revision = max(self.revision, answer.revision)
        return answer.succeeded

    async def get(self, key: bytes) -> KeyValue | None:
        """Read a key, with retries."""
        return await self.retried(lambda: self._client.get(key))

    async def read(
        self, keys: Sequence[bytes], revision: Revision | None = None
    ) -> AsyncIterator[tuple[bytes, KeyValue | None]]:
        """Yield each key with what it holds now, or held at a revision."""
        done = 0
        while part := keys[done : done + self._reads]:
            try:
                found = await self.retried(
                    partial(self._client.get_many, part, revision)
                )
            except EtcdRefused:  # too many for etcd, or too large for one answer
                if len(part) == 1:
                    raise
                self._reads = len(part) // 2
            else:
                done += len(part)
                for pair in zip(part, found, strict=True):
                    yield pair

    async def retried[T](self, request: Callable[[], Awaitable[T]]) -> T:
        """Repeat a request for some time while etcd is unavailable."""
        for _ in range(RETRIES):
            try:
                return await request()
            except EtcdUnavailable:
                await deferLater(self._clock, RETRY_SECONDS)
        return await request()

    async def _is_as_it_was(self, difference: Difference) -> bool:
        current = await self.get(difference.key)
        if current is None:
            return difference.was is None
        return (current.value, current.lease or 0) == (difference.was, difference.lease)


def _room_bytes(size: int, limit: int) -> float:
    room = USABLE_QUOTA_FRACTION * limit - size if limit > 0 else inf
    takes_few = size < _SMALL_RESTORE_QUOTA_FRACTION * limit - _SMALL_RESTORE_BYTES
    return max(room, _SMALL_RESTORE_BYTES) if takes_few else room


def _revisions(writes: Iterable[_Write]) -> Iterator[tuple[list[_Write], int]]:
    """
    Group writes by their original transaction; yield each group with its bytes.

    See Note [Whole revisions].
    """
    keys = list[_Write]()
    size = 0
    for write in writes:
        _, difference = write
        more = _size(difference) + len(difference.key)  # its condition names it again
        if keys and (size + more > MAX_BYTES or not _belong_together(keys[-1], write)):
            yield keys, size
            keys = []
            size = 0
        keys.append(write)
        size += more
    if keys:
        yield keys, size


def _belong_together(first: _Write, second: _Write) -> bool:
    _, before = first
    _, after = second
    return after.was is not None and before.written == after.written


def _middle(batch: Sequence[_Write]) -> int:
    """
    The index at which to halve a batch of writes, between revisions if possible; 0 for
    one key.
    """
    half = len(batch) // 2
    places = range(1, len(batch))
    borders = (at for at in places if not _belong_together(batch[at - 1], batch[at]))
    return min(borders, key=lambda at: abs(at - half), default=half)


def _operation(difference: Difference) -> Put | Delete:
    if difference.was is None:
        return Delete(difference.key)
    return Put(
        difference.key,
        difference.was,
        LeaseID(difference.lease) if difference.lease else None,
    )


def _size(difference: Difference) -> int:
    return len(difference.key) + len(difference.was or b"")


def _room_for(difference: Difference) -> int:
    """Estimate the bytes that restoring a key adds to etcd's database."""
    size = _size(difference) + _ROW_BYTES
    if size <= _SMALL_BYTES:
        return int(_SMALL_FACTOR * size)
    return size + min(size, _PAGE_BYTES)
