"""
Serializable transactions on keys, in the manner of etcd's software transactional
memory.

All reads are at one revision, and writes are kept in memory. The commit is one etcd
transaction, which compares everything that was read.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import NamedTuple, NoReturn

from attrs import define, field

from e2d.e2db.errors import Compacted, Conflict, Error, LockLost, TooLarge
from e2d.e2db.kv.client import Client
from e2d.e2db.kv.commits import Committer, outcome_unknown, unchanged_since
from e2d.e2db.kv.ranges import Range, Ranges, request_for, single, union
from e2d.rpc import methods
from e2d.rpc.methods import Fields, Reply

_MAX_EXCESS_EXPECTATIONS = 10_000
"""
How many commit conditions a transaction records beyond etcd's limit. They serve only
for the count in the error message.
"""

_REQUEST_OVERHEAD_BYTES = 1024
_OPERATION_OVERHEAD_BYTES = 32
"""
The maximum number of bytes that encoding adds to the key and value of one operation in
a transaction.

Etcd's header, and the key that marks the transaction as committed, count as overhead of
the whole request instead.
"""


class Entry(NamedTuple):
    """
    A key with its value. Etcd's ``KeyValue`` has the same fields, and is used as it is.

    The revision is 0 for a write that is not committed.
    """

    key: bytes
    value: bytes
    lease: int = 0
    mod_revision: int = 0
    create_revision: int = 0


def conflict() -> Error:
    """The error for a transaction that has read data which has changed since."""
    return Conflict(
        "data that this transaction read was changed, by another writer or by a call "
        "outside the transaction: run it again"
    )


def _restored() -> Error:
    return Compacted("etcd was restored during this transaction: begin again")


class Expectation(NamedTuple):
    """
    A condition for committing a transaction: an etcd key was last modified at
    ``revision`` or, if that is 0, a range of keys is empty.

    :param error: makes the exception to raise if the condition fails.
    :param restores: if given, the condition also fails unless the connection has
        noticed exactly this many restores of the cluster.
    """

    keys: Range
    revision: int
    error: Callable[[], Error] = conflict
    restores: int | None = None


@define(eq=False)
class STM:
    """
    One attempt at an optimistic etcd transaction: it reads at one revision, and buffers
    its writes until the commit.

    :param conflicts: how many earlier attempts have failed.
    :ivar revision: the revision of all reads; 0 before the first.
    :ivar writes: the pending writes by key; None deletes the key.
    :ivar scans: for each scan, a function that returns the key ranges read so far.
    :ivar comparisons: more conditions of the commit.
    :ivar cleared: key ranges to delete at the commit. Reads still see their keys, and
        no write may be in them.
    :ivar on_commit: called after the commit has succeeded.
    :ivar expected: the conditions that `expect` has added.
    :ivar violated: those of them that have made `verify` fail.
    :ivar restores: how often the connection had found etcd restored from a backup, as
        of the first read, or else the start.
    :ivar undo: takes the commit back, if only its reply reveals that etcd was restored.
    """

    _committer: Committer
    conflicts: int = 0
    revision: int = field(default=0, init=False)
    writes: dict[bytes, Entry | None] = field(factory=dict, init=False)
    scans: list[Callable[[], Ranges]] = field(factory=list, init=False)
    comparisons: list[Fields] = field(factory=list, init=False)
    cleared: list[Range] = field(factory=list, init=False)
    on_commit: list[Callable[[], None]] = field(factory=list, init=False)
    expected: dict[tuple[Range, int], Expectation] = field(factory=dict, init=False)
    violated: list[Expectation] = field(factory=list, init=False)
    restores: int = field(init=False)
    undo: Callable[[STM], Awaitable[None]] | None = field(default=None, init=False)

    def __attrs_post_init__(self) -> None:
        self.restores = self.client.restores.count

    @property
    def is_before_restore(self) -> bool:
        """Whether the connection has noticed a restore since this transaction began."""
        return self.restores != self.client.restores.count

    @property
    def client(self) -> Client:
        """The client that the transaction reads with."""
        return self._committer.client

    async def read(self, requests: Sequence[Fields]) -> Sequence[Reply]:
        """
        Make range requests in one call, at this transaction's revision, without making
        the commit depend on them.
        """
        if not self.revision:
            self.restores = self.client.restores.count
        for request in requests:
            request["revision"] = self.revision
        if len(requests) == 1:
            reply = await self.client.call(methods.RANGE, requests[0])
            results = [reply]
        else:
            success = [{"request_range": request} for request in requests]
            reply = await self.client.call(methods.TXN, {"success": success})
            results = [response.response_range for response in reply.responses]
        if self.is_before_restore:
            if self.revision:
                raise _restored()
            return await self.read(requests)  # the reply may predate the restore
        self.revision = self.revision or reply.header.revision
        return results

    async def peek(
        self, keys: Sequence[bytes], writes: Mapping[bytes, Entry | None] | None = None
    ) -> list[Entry | None]:
        """
        Read keys, or this transaction's writes to them, without making the commit
        depend on them.

        :param writes: an earlier copy of the transaction's writes, to use instead.
        """
        writes = self.writes if writes is None else writes
        results = await self.read([{"key": key} for key in keys])
        return [
            writes.get(key, result.kvs[0] if result.kvs else None)
            for key, result in zip(keys, results, strict=True)
        ]

    async def get(self, key: bytes) -> Entry | None:
        """
        Read a key in the transaction. Unless the transaction has already written the
        key, the commit then depends on it being unchanged.
        """
        if key in self.writes:
            return self.writes[key]
        (entry,) = await self.peek([key])
        self.expect(
            Expectation(single(key), 0 if entry is None else entry.mod_revision)
        )
        return entry

    def put(self, key: bytes, value: bytes, lease: int = 0) -> None:
        """Buffer a write of a key until the transaction commits."""
        self.writes[key] = Entry(key, value, lease)

    def expect(self, *expectations: Expectation) -> None:
        """Add conditions that must hold for the transaction to commit."""
        if (
            len(self.expected)
            < self.client.settings.max_txn_ops + _MAX_EXCESS_EXPECTATIONS
        ):
            for expectation in expectations:
                identity = (expectation.keys, expectation.revision)
                self.expected.setdefault(identity, expectation)

    async def verify(self, expectations: Sequence[Expectation]) -> None:
        """
        Check conditions on etcd keys now instead of at the commit, and raise the error
        of the first that fails.

        If those keys change afterwards, the commit fails with a conflict.
        """
        found = await self._first_entries(expectations) if expectations else []
        for expectation, entry in zip(expectations, found, strict=True):
            keys = expectation.keys if entry.mod_revision == 0 else single(entry.key)
            seen = Expectation(keys, entry.mod_revision)
            self.expect(seen)
            if entry.mod_revision != expectation.revision:
                self.violated.append(seen)
                raise expectation.error()

    async def nested[R](self, work: Callable[[STM], Awaitable[R]]) -> R:
        """
        Run ``work`` in a transaction that becomes part of this one only if it succeeds.
        Nothing else may write to this one meanwhile.

        After a failure the commit depends only on a key that made `verify` fail, since
        the error has told the caller about it.
        """
        inner = STM(self._committer, self.conflicts)
        inner.revision, inner.restores = self.revision, self.restores
        inner.writes = self.writes.copy()
        try:
            result = await work(inner)
        finally:
            self.revision, self.restores = inner.revision, inner.restores
            self.expect(*inner.violated)
        self.expect(*inner.expected.values())
        self.scans += inner.scans
        self.comparisons += inner.comparisons
        self.cleared += inner.cleared
        self.on_commit += inner.on_commit
        self.writes = inner.writes
        return result

    async def commit(self) -> None:
        """
        Commit the transaction's writes. If a condition added with `expect` fails, raise
        that condition's error.

        :raises Conflict: something that was read has changed.
        """
        if not self.writes and not self.cleared:
            return
        compare = self._all_comparisons()
        success = self._operations()
        self._check_limits(compare, len(success))
        self._check_restores()
        if not await self._committer.commit(compare, success):
            raise await self._cause_of_failure()
        if self._is_outdated():
            await self._take_back()
        for callback in self.on_commit:
            callback()

    def _is_outdated(self) -> bool:
        """Whether the transaction's writes rest on data from before a restore."""
        return self.is_before_restore and bool(self.revision or self.undo)

    def _check_restores(self) -> None:
        for expectation in self.expected.values():
            if expectation.restores not in (None, self.client.restores.count):
                raise expectation.error()
        if self._is_outdated():
            raise _restored()

    async def _take_back(self) -> NoReturn:
        if self.undo is not None:
            try:
                await transact(self._committer, (), self.undo)
            except Error as error:
                raise outcome_unknown(error) from None
            raise _restored()
        raise outcome_unknown(
            "etcd was restored between the transaction's reads and its commit"
        )

    def _all_comparisons(self) -> list[Fields]:
        compare: list[Fields] = [
            {"key": key, "range_end": end, "target": "MOD", "mod_revision": revision}
            for (key, end), revision in self.expected
        ]
        if self.scans:
            # This finds new and changed keys. Deleted ones need an expectation each.
            scanned = union(keys for scan in self.scans for keys in scan())
            compare += [unchanged_since(self.revision, *keys) for keys in scanned]
        return compare + self.comparisons

    def _operations(self) -> list[Fields]:
        operations: list[Fields] = [
            {"request_delete_range": {"key": key}}
            if entry is None
            else {
                "request_put": {"key": key, "value": entry.value, "lease": entry.lease}
            }
            for key, entry in self.writes.items()
        ]
        cleared = [{"request_delete_range": request_for(keys)} for keys in self.cleared]
        return operations + cleared

    def _check_limits(self, compare: Sequence[Fields], operations: int) -> None:
        settings = self.client.settings
        # The commit marker adds one comparison and one write.
        comparisons = len(compare) + 1
        writes = operations + 1
        if max(comparisons, writes) > settings.max_txn_ops:
            more = " or more" if comparisons > _MAX_EXCESS_EXPECTATIONS else ""
            raise TooLarge(
                f"this transaction has {writes} writes"
                f" and {comparisons}{more} comparisons,"
                f" and etcd allows {settings.max_txn_ops} of each:"
                " split it, or raise etcd's --max-txn-ops and max_txn_ops"
            )
        size = _REQUEST_OVERHEAD_BYTES + _OPERATION_OVERHEAD_BYTES * (
            comparisons + writes
        )
        for comparison in compare:
            size += 2 * len(comparison["key"])
        for key, entry in self.writes.items():
            size += len(key) + (0 if entry is None else len(entry.value))
        if size > settings.max_request_bytes:
            raise TooLarge(
                f"this transaction has {size} bytes, and etcd allows"
                f" {settings.max_request_bytes}: store less at once,"
                " or raise etcd's --max-request-bytes and max_request_bytes"
            )

    async def _cause_of_failure(self) -> Error:
        self._check_restores()
        expectations = list(self.expected.values())
        self.revision = 0
        found = await self._first_entries(expectations)
        errors = [
            expectation.error()
            for expectation, entry in zip(expectations, found, strict=True)
            if entry.mod_revision != expectation.revision
        ]
        # Any other error may only be the result of a read that is out of date.
        errors.sort(
            key=lambda error: (
                not isinstance(error, LockLost),
                not isinstance(error, Conflict),
            )
        )
        return errors[0] if errors else conflict()

    async def _first_entries(self, expectations: Iterable[Expectation]) -> list[Entry]:
        requests = [
            request_for(expectation.keys, limit=1, keys_only=True)
            for expectation in expectations
        ]
        return [
            result.kvs[0] if result.kvs else Entry(b"", b"")
            for result in await self.read(requests)
        ]


async def transact[R](
    committer: Committer,
    fences: Sequence[Expectation],
    work: Callable[[STM], Awaitable[R]],
) -> R:
    """
    Run ``work`` in an etcd transaction, and return its result. Retry after each
    conflict, until the client's timeout.

    :param fences: the locks that must be held at the commit.
    """
    client = committer.client
    deadline = None
    conflicts = 0
    while True:
        stm = STM(committer, conflicts)
        stm.expect(*fences)
        try:
            result = await work(stm)
            await stm.commit()
        except Conflict as error:
            conflicts += 1
            deadline = deadline or client.runtime.now() + client.settings.timeout
            if client.runtime.now() >= deadline:
                raise type(error)(
                    f"gave up after {conflicts} attempts: {error}"
                ) from None
        else:
            return result
        await client.back_off(conflicts)
