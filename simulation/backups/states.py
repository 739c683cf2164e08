"""All that one etcd holds at one moment, and the same as a database file."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache
from itertools import groupby
from typing import Any

from attrs import evolve, field, frozen

from e2d.archive.bbolt import layout as bbolt
from e2d.archive.bbolt.reader import open_database
from e2d.archive.rows import REVISION_KEY
from e2d.model.changes import Change

__all__ = ["Item", "State", "Users", "database_of", "item_in", "state_in"]

_PAGE_BYTES = 1024
_KEYS_PAGE = 3


@frozen
class Item:
    """A key's value, its revisions and version, and its lease or 0."""

    value: bytes
    created: int
    modified: int
    version: int
    lease: int


@frozen
class Users:
    """What changes without a revision of the keys."""

    revision: int = 1
    is_enabled: bool = False
    names: tuple[bytes, ...] = ()


@frozen(kw_only=True, eq=False)
class State:
    """
    A member's disk. Each method is one entry of Raft's log.

    :param rows: the history that is not compacted.
    :param leases: the TTL of each.
    """

    revision: int = 1
    compacted: int = 0
    keys: Mapping[bytes, Item] = field(factory=dict)
    rows: tuple[Change, ...] = ()
    leases: Mapping[int, int] = field(factory=dict)
    users: Users = Users()
    term: int = 1
    index: int = 3

    def started(self) -> State:
        """After an election."""
        return evolve(self, term=self.term + 1, index=self.index + 2)

    def written(
        self, puts: Iterable[tuple[bytes, bytes, int]], deletes: Iterable[bytes] = ()
    ) -> State:
        """After a transaction that puts keys with values and leases, and deletes."""
        revision, keys, rows = self.revision + 1, dict(self.keys), []
        for key in sorted(set(deletes) & set(keys)):
            del keys[key]
            rows.append(Change(revision, True, _text(1, key)))
        for key, value, lease in puts:
            old = keys.get(key)
            created, version = (old.created, old.version) if old else (revision, 0)
            keys[key] = Item(value, created, revision, version + 1, lease)
            rows.append(Change(revision, False, _row(key, keys[key])))
        return evolve(
            self,
            revision=revision if rows else self.revision,
            keys=keys,
            rows=(*self.rows, *rows),
            index=self.index + 1,
        )

    def granted(self, lease: int, ttl: int) -> State:
        """With a new lease."""
        return evolve(self, leases={**self.leases, lease: ttl}, index=self.index + 1)

    def revoked(self, lease: int) -> State:
        """Without a lease and its keys."""
        after = self.written((), (k for k, e in self.keys.items() if e.lease == lease))
        return evolve(
            after, leases={k: e for k, e in self.leases.items() if k != lease}
        )

    def with_users(self, users: Users) -> State:
        """After a change of users, or of whether they count."""
        return evolve(self, users=users, index=self.index + 1)

    def compacted_at(self, revision: int) -> State:
        """Without the history before a revision, and without that one's deletes."""
        old = {
            _fields(e.row)[1]: e for e in self.rows if e.row and e.revision <= revision
        }
        kept = {each for each in old.values() if not each.is_delete}
        rows = tuple(e for e in self.rows if e.revision > revision or e in kept)
        return evolve(self, compacted=revision, rows=rows, index=self.index + 1)

    def restored(self, bump: int) -> State:
        """As ``etcdutl snapshot restore`` leaves it, with a bump unless that is 0."""
        state = self
        if bump:
            revision = self.revision + bump
            state = evolve(self, revision=revision).compacted_at(revision)
        return evolve(state, term=1, index=1)


def _varint(number: int) -> bytes:
    encoded = bytearray()
    while number >> 7:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes([*encoded, number])


def _text(number: int, text: bytes) -> bytes:
    return bytes([number << 3 | 2]) + _varint(len(text)) + text if text else b""


def _number(number: int, value: int) -> bytes:
    return bytes([number << 3]) + _varint(value) if value else b""


def _row(key: bytes, item: Item) -> bytes:
    numbers = map(_number, (2, 3, 4), (item.created, item.modified, item.version))
    return b"".join(
        [_text(1, key), *numbers, _text(5, item.value), _number(6, item.lease)]
    )


@lru_cache(maxsize=4096)
def _fields(message: bytes) -> Mapping[int, Any]:
    """The fields of a protobuf message, by their numbers."""
    found: dict[int, int | bytes] = {}
    at = 0
    while at < len(message):
        tag, value, shift = message[at], 0, 0
        while True:
            at += 1
            value |= (message[at] & 0x7F) << shift
            shift += 7
            if not message[at] & 0x80:
                break
        at += 1
        found[tag >> 3] = message[at : at + value] if tag & 2 else value
        at += value if tag & 2 else 0
    return found


@lru_cache(maxsize=4096)
def item_in(row: bytes) -> tuple[bytes, Item]:
    """Decode a ``KeyValue``."""
    found = _fields(row)
    numbers = (found.get(each, 0) for each in (2, 3, 4, 6))
    return found[1], Item(found.get(5, b""), *numbers)


def _leaf(number: int, flags: int, pairs: Sequence[tuple[bytes, bytes]]) -> bytes:
    elements, position = [], bbolt.LEAF_ELEMENT.size * len(pairs)
    for key, value in pairs:
        elements.append(bbolt.LEAF_ELEMENT.pack(flags, position, len(key), len(value)))
        position += len(key) + len(value) - bbolt.LEAF_ELEMENT.size
    body = b"".join([*elements, *(part for pair in pairs for part in pair)])
    overflow = (bbolt.PAGE.size + len(body) - 1) // _PAGE_BYTES
    return bbolt.PAGE.pack(number, bbolt.LEAF_PAGE, len(pairs), overflow) + body


def _inline(pairs: Mapping[bytes, bytes]) -> bytes:
    return bbolt.BUCKET.pack(0, 0) + _leaf(0, 0, sorted(pairs.items()))


def database_of(state: State) -> bytes:
    """The snapshot that etcd would send."""
    rows = [
        (REVISION_KEY.pack(revision, b"_", at) + b"t" * each.is_delete, each.row)
        for revision, same in groupby(state.rows, lambda each: each.revision)
        for at, each in enumerate(same)
    ]
    users, compacted = state.users, REVISION_KEY.pack(state.compacted, b"_", 0)
    auth = {
        b"authEnabled": bytes([users.is_enabled]),
        b"authRevision": users.revision.to_bytes(8),
    }
    leases = {
        k.to_bytes(8): _number(1, k) + _number(2, e) for k, e in state.leases.items()
    }
    buckets = [
        (b"auth", _inline(auth)),
        (b"authUsers", _inline(dict.fromkeys(users.names, b"user"))),
        (b"key", bbolt.BUCKET.pack(_KEYS_PAGE, 0)),
        (b"lease", _inline(leases)),
        (
            b"meta",
            _inline({b"finishedCompactRev": compacted} if state.compacted else {}),
        ),
    ]
    root, keys = _leaf(2, bbolt.BUCKET_VALUE, buckets), _leaf(_KEYS_PAGE, 0, rows)
    assert len(root) <= _PAGE_BYTES
    count = _KEYS_PAGE - (-len(keys) // _PAGE_BYTES)
    meta = bbolt.Meta(
        page_size=_PAGE_BYTES,
        root=2,
        freelist=bbolt.NO_FREELIST,
        page_count=count,
        transaction=0,
    )
    pages = (*(bbolt.encode_meta(evolve(meta, transaction=e)) for e in (0, 1)), root)
    body = b"".join(each.ljust(_PAGE_BYTES, b"\0") for each in pages) + keys
    body = body.ljust(count * _PAGE_BYTES, b"\0")
    return body + hashlib.sha256(body).digest()


def state_in(content: bytes) -> State:
    """What etcd would find in a database."""
    database = open_database(lambda at, size: content[at : at + size], whole=True)
    rows = tuple(
        Change(int.from_bytes(key[:8]), len(key) > REVISION_KEY.size, row)
        for key, row in database.pairs(b"key")
    )
    keys: dict[bytes, Item] = {}
    for each in rows:
        key, keys[key] = item_in(each.row)
        if each.is_delete:
            del keys[key]
    auth, meta = dict(database.pairs(b"auth")), dict(database.pairs(b"meta"))
    compacted = int.from_bytes(meta.get(b"finishedCompactRev", b"")[:8])
    return State(
        revision=max(compacted, rows[-1].revision if rows else 1),
        compacted=compacted,
        keys=keys,
        rows=rows,
        leases={int.from_bytes(k): _fields(e)[2] for k, e in database.pairs(b"lease")},
        users=Users(
            int.from_bytes(auth[b"authRevision"]),
            auth[b"authEnabled"] == b"\1",
            tuple(name for name, _ in database.pairs(b"authUsers")),
        ),
    )
