"""
One replica's key space: revisions, versions, leases, transactions, compaction.

It knows no time and no network: whatever changes it is an entry of the cluster's log,
so that all replicas which applied the same entries are equal.
"""

from __future__ import annotations

import hashlib
import json
import zlib
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from attrs import define, field, frozen

from e2d.interfaces import (
    Compare,
    CompareTarget,
    Delete,
    EtcdRefused,
    KeyValue,
    Page,
    Put,
    TxnResult,
)
from e2d.model import LeaseID, Revision

__all__ = [
    "Store",
    "check_size",
    "check_transaction",
    "item_of",
    "row_of",
    "value_of_size",
]

_MAX_OPERATIONS = 128
_MAX_REQUEST = 1_572_864
_MAX_TTL = 9_000_000_000
_MIN_TTL = 2
_SECTOR = 512
_COMMA = ", "
_DECLARED = b"bytes:"


def value_of_size(size_bytes: int) -> bytes:
    """A short value that counts as so many bytes in the database file."""
    return b"%s%d" % (_DECLARED, size_bytes)


def _declared(item: KeyValue) -> int:
    value = item.value
    return int(value[len(_DECLARED) :]) if value.startswith(_DECLARED) else 0


def _selects(key: bytes, range_end: bytes | None) -> Callable[[bytes], bool]:
    if not range_end:
        return lambda other: other == key
    if range_end == b"\0":
        return lambda other: other >= key
    return lambda other: key <= other < range_end


@frozen(kw_only=True)
class Event:
    """One change of a key. If that was deleted, ``item`` has an empty value."""

    item: KeyValue
    deleted: bool


@define(eq=False)
class Store:
    """A key space with revisions, as etcd keeps it."""

    revision: Revision = field(default=Revision(1), init=False)
    compacted: Revision = field(default=Revision(0), init=False)
    compacted_before: Revision = field(default=Revision(0), init=False)
    leases: dict[LeaseID, int] = field(factory=dict, init=False)
    _history: dict[bytes, list[KeyValue]] = field(factory=dict, init=False)
    _events: list[Event] = field(factory=list, init=False)
    _rows_bytes: int = field(default=0, init=False)
    _declared_bytes: int = field(default=0, init=False)
    _grown_to: int = field(default=0, init=False)

    # -- reading --------------------------------------------------------------------

    def get(self, key: bytes) -> KeyValue | None:
        """The current version of a key."""
        _check_key(key)
        return self._at(key, self.revision)

    def page(
        self, key: bytes, range_end: bytes, limit: int, revision: Revision | None
    ) -> Page:
        """As `IEtcdClient.page`."""
        _check_key(key)
        at = revision or self.revision
        self._check_revision(at)
        items = self._range(key, range_end, at)
        more = len(items) > limit
        shown = items[:limit]
        return Page(
            items=shown,
            revision=at,
            next_key=shown[-1].key + b"\0" if more else None,
            count=len(items),
        )

    def events(
        self, key: bytes, range_end: bytes | None, start: Revision
    ) -> tuple[Event, ...]:
        """The events since ``start``, with which a watch begins."""
        if start < self.compacted:
            raise _refusal("OUT_OF_RANGE", "mvcc: required revision has been compacted")
        selects = _selects(key, range_end)
        return tuple(
            event
            for event in self._events
            if event.item.mod_revision >= start and selects(event.item.key)
        )

    def hash(self, revision: Revision | None) -> int:
        """A hash of everything up to a revision."""
        at = revision or self.revision
        self._check_revision(at)
        kept = [
            [item.key.hex(), item.value.hex(), item.mod_revision, item.version]
            for key in sorted(self._history)
            for item in self._history[key]
            if item.mod_revision <= at
        ]
        return zlib.crc32(json.dumps(kept).encode())

    def dump(self) -> bytes:
        """
        A snapshot file in etcd's format: whole sectors, followed by their SHA-256.
        """
        rows = [
            row_of(item) for key in sorted(self._history) for item in self._history[key]
        ]
        body = json.dumps(self._lines(rows)).encode()
        body += b" " * (-len(body) % _SECTOR)
        return body + hashlib.sha256(body).digest()

    @property
    def size_bytes(self) -> int:
        """The size of a snapshot without the SHA-256."""
        # The status is read very often, so each row is measured only when it is
        # written.
        rows = max(0, self._rows_bytes - len(_COMMA))
        # A tuple of two is as long in Python's notation as a list of two in JSON.
        numbers = (self.revision, self.compacted, list(self.leases.items()))
        names = '{"revision": , "compacted": , "leases": , "history": []}'
        body = len(names) + sum(len(str(each)) for each in numbers) + rows
        return body + (-body % _SECTOR)

    @property
    def in_use_bytes(self) -> int:
        """The size of the keys and their history; see `value_of_size`."""
        return self.size_bytes + self._declared_bytes

    @property
    def file_bytes(self) -> int:
        """The most that was in use since the last `defragment`."""
        return max(self._grown_to, self.in_use_bytes)

    @classmethod
    def load(cls, snapshot: bytes) -> Store:
        """
        Read a snapshot file.

        :raises ValueError: the hash is wrong.
        """
        body, digest = snapshot[:-32], snapshot[-32:]
        if hashlib.sha256(body).digest() != digest:
            raise ValueError("expected sha256 does not match")
        lines = json.loads(body)
        store = cls()
        store.revision = Revision(lines["revision"])
        store.compacted = Revision(lines["compacted"])
        store.leases = {LeaseID(lease): ttl for lease, ttl in lines["leases"]}
        for row in lines["history"]:
            store._keep(item_of(row))
        return store

    # -- writing --------------------------------------------------------------------

    def put(self, put: Put) -> Revision:
        """As `IEtcdClient.put`."""
        self._check_put(put)
        self._write([put])
        return self.revision

    def delete(self, delete: Delete) -> int:
        """As `IEtcdClient.delete`."""
        _check_key(delete.key)
        return self._write([delete])

    def transact(
        self,
        conditions: Sequence[Compare],
        then: Sequence[Put | Delete],
        otherwise: Sequence[Put | Delete],
    ) -> TxnResult:
        """As `IEtcdClient.transact`; call `check_transaction` before it."""
        succeeded = all(self._holds(condition) for condition in conditions)
        branch = then if succeeded else otherwise
        for operation in branch:
            if isinstance(operation, Put):
                self._check_lease(operation.lease)
        self._write(branch)
        return TxnResult(succeeded=succeeded, revision=self.revision)

    def append(self, item: KeyValue) -> None:
        """Add a version as it is, as the replay of a change log does."""
        self._keep(item)
        self.revision = item.mod_revision

    def compact(self, revision: Revision) -> None:
        """As `IEtcdClient.compact`."""
        if revision <= self.compacted:
            raise _refusal("OUT_OF_RANGE", "mvcc: required revision has been compacted")
        self._check_revision(revision)
        self._grown_to = self.file_bytes
        self.compacted_before, self.compacted = self.compacted, revision
        for key, versions in list(self._history.items()):
            old = [item for item in versions if item.mod_revision <= revision]
            kept = [item for item in versions if item.mod_revision > revision]
            if old and old[-1].version:
                kept.insert(0, old[-1])
            if kept:
                self._history[key] = kept
            else:
                del self._history[key]
        self._events = [e for e in self._events if e.item.mod_revision >= revision]
        items = [item for versions in self._history.values() for item in versions]
        self._rows_bytes = sum(map(_row_bytes, items))
        self._declared_bytes = sum(map(_declared, items))

    def defragment(self, file_bytes: int = 0) -> None:
        """Shrink the file. Unlike all other changes, this is one replica's own."""
        self._grown_to = file_bytes

    def grant(self, lease: LeaseID, ttl: int) -> None:
        """As `IEtcdClient.grant_lease`."""
        if ttl > _MAX_TTL:
            raise _refusal("OUT_OF_RANGE", "too large lease TTL")
        self.leases[lease] = max(ttl, _MIN_TTL)

    def revoke(self, lease: LeaseID) -> None:
        """As `IEtcdClient.revoke_lease`."""
        self._check_lease(lease)
        self._write([Delete(key) for key in self.lease_keys(lease)])
        del self.leases[lease]

    def lease_keys(self, lease: LeaseID) -> list[bytes]:
        """As `IEtcdClient.lease_keys`."""
        held = self._range(b"\0", b"\0", self.revision)
        return [item.key for item in held if item.lease == lease]

    # -- inside ---------------------------------------------------------------------

    def _at(self, key: bytes, revision: Revision) -> KeyValue | None:
        for item in reversed(self._history.get(key, ())):
            if item.mod_revision <= revision:
                return item if item.version else None
        return None

    def _range(
        self, key: bytes, range_end: bytes | None, revision: Revision
    ) -> tuple[KeyValue, ...]:
        selects = _selects(key, range_end)
        keys = sorted(filter(selects, self._history))
        found = (self._at(k, revision) for k in keys)
        return tuple(item for item in found if item is not None)

    def _write(self, operations: Sequence[Put | Delete]) -> int:
        """Apply all operations at one revision; a new one only if anything changes."""
        revision = Revision(self.revision + 1)
        changes = [
            change
            for operation in operations
            for change in self._changes(operation, revision)
        ]
        if changes:
            self.revision = revision
        return sum(event.deleted for event in changes)

    def _changes(self, operation: Put | Delete, revision: Revision) -> list[Event]:
        match operation:
            case Put(key, value, lease):
                held = self._at(key, revision)
                item = KeyValue(
                    key=key,
                    value=value,
                    create_revision=revision if held is None else held.create_revision,
                    mod_revision=revision,
                    version=1 if held is None else held.version + 1,
                    lease=lease,
                )
                return [self._record(item)]
            case Delete(key, range_end):
                gone = self._range(key, range_end, revision)
                return [self._record(_tombstone(item, revision)) for item in gone]

    def _record(self, item: KeyValue) -> Event:
        self._keep(item)
        event = Event(item=item, deleted=item.version == 0)
        self._events.append(event)
        return event

    def _keep(self, item: KeyValue) -> None:
        self._history.setdefault(item.key, []).append(item)
        self._rows_bytes += _row_bytes(item)
        self._declared_bytes += _declared(item)

    def _lines(self, rows: Sequence[object]) -> Mapping[str, object]:
        return {
            "revision": self.revision,
            "compacted": self.compacted,
            "leases": list(self.leases.items()),
            "history": rows,
        }

    def _holds(self, condition: Compare) -> bool:
        held = self._at(condition.key, self.revision)
        if condition.target is CompareTarget.VALUE:
            assert isinstance(condition.operand, bytes)
            return held is not None and held.value == condition.operand
        assert isinstance(condition.operand, int)
        if held is None:
            return condition.operand == 0
        numbers = {
            CompareTarget.VERSION: held.version,
            CompareTarget.MOD_REVISION: held.mod_revision,
        }
        return numbers[condition.target] == condition.operand

    def _check_put(self, put: Put) -> None:
        _check_key(put.key)
        self._check_lease(put.lease)

    def _check_lease(self, lease: LeaseID | None) -> None:
        if lease is not None and lease not in self.leases:
            raise _refusal("NOT_FOUND", "requested lease not found")

    def _check_revision(self, revision: Revision) -> None:
        if revision > self.revision:
            raise _refusal(
                "OUT_OF_RANGE", "mvcc: required revision is a future revision"
            )
        if revision < self.compacted:
            raise _refusal("OUT_OF_RANGE", "mvcc: required revision has been compacted")


def check_transaction(
    conditions: Sequence[Compare],
    then: Sequence[Put | Delete],
    otherwise: Sequence[Put | Delete],
) -> None:
    """
    The checks that etcd makes before it proposes a transaction.

    :raises EtcdRefused: it is malformed.
    """
    longest = max(len(conditions), len(then), len(otherwise))
    if longest > _MAX_OPERATIONS:
        raise _refusal("INVALID_ARGUMENT", "too many operations in txn request")
    for keyed in (*conditions, *then, *otherwise):
        _check_key(keyed.key)
    for branch in (then, otherwise):
        _check_branch(branch)


def check_size(*parts: bytes) -> None:
    """
    Refuse a request that is too large for one entry of the log.

    :raises EtcdRefused: it is.
    """
    if sum(map(len, parts)) > _MAX_REQUEST:
        raise _refusal("INVALID_ARGUMENT", "request is too large")


def _check_branch(branch: Sequence[Put | Delete]) -> None:
    puts = [operation.key for operation in branch if isinstance(operation, Put)]
    ranges = [
        _selects(operation.key, operation.range_end)
        for operation in branch
        if isinstance(operation, Delete)
    ]
    overlap = any(selects(key) for selects in ranges for key in puts)
    if overlap or len(puts) != len(set(puts)):
        raise _refusal("INVALID_ARGUMENT", "duplicate key given in txn request")


def _check_key(key: bytes) -> None:
    if not key:
        raise _refusal("INVALID_ARGUMENT", "key is not provided")


def row_of(item: KeyValue) -> Sequence[object]:
    """One version of a key, for JSON."""
    return (
        item.key.hex(),
        item.value.hex(),
        item.create_revision,
        item.mod_revision,
        item.version,
        item.lease,
    )


def item_of(row: Sequence[Any]) -> KeyValue:
    """The reverse of `row_of`."""
    key, value, created, modified, version, lease = row
    return KeyValue(
        key=bytes.fromhex(key),
        value=bytes.fromhex(value),
        create_revision=Revision(created),
        mod_revision=Revision(modified),
        version=version,
        lease=lease,
    )


def _row_bytes(item: KeyValue) -> int:
    return len(json.dumps(row_of(item))) + len(_COMMA)


def _tombstone(item: KeyValue, revision: Revision) -> KeyValue:
    return item._replace(
        value=b"",
        create_revision=Revision(0),
        mod_revision=revision,
        version=0,
        lease=None,
    )


def _refusal(code: str, words: str) -> EtcdRefused:
    return EtcdRefused(code, f"etcdserver: {words}")
