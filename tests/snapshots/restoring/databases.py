"""Databases with the history of a model of etcd, for the edits of a restore."""

from __future__ import annotations

import os
from collections.abc import Callable
from io import BytesIO
from itertools import starmap
from pathlib import Path
from typing import NamedTuple

from e2d.archive.bbolt.writer import open_for_writing
from e2d.archive.rows import REVISION_KEY, encode_fields, lease_row, with_keys
from e2d.etcd.data.wal import protobuf_fields
from e2d.snapshots.restoring import key_editor, patroni, sessions
from tests.archive.bbolt.databases import checked, rows_of
from tests.archive.samples import DATABASE


class Key(NamedTuple):
    """What etcd has about a key."""

    created: int
    modified: int
    version: int
    value: bytes
    lease: int


def _signed(number: int) -> int:
    return number - (1 << 64) if number >> 63 else number


class Model:
    """Keys, leases with their TTLs, and the rows that etcd would have written."""

    def __init__(self) -> None:
        self.keys: dict[bytes, Key] = {}
        self.leases: dict[int, int] = {}
        self.rows: list[tuple[bytes, bytes]] = []
        self.revision = 1

    def grant(self, ttl: int = 30, lease: int | None = None) -> int:
        """Add a lease, by default with an ID like etcd's."""
        lease = lease or 0x694D8A0000000000 + 256 * self.revision + len(self.leases)
        self.leases[lease] = ttl
        return lease

    def put(self, key: bytes, value: bytes = b"", lease: int = 0) -> None:
        """Write a key."""
        self.revision += 1
        old = self.keys.get(key, Key(self.revision, 0, 0, b"", 0))
        new = Key(old.created, self.revision, old.version + 1, value, lease)
        self.keys[key] = new
        fields = {tag: part for tag, part in enumerate((key, *new), 1) if part}
        position = REVISION_KEY.pack(self.revision, b"_", 0)
        self.rows.append((position, encode_fields(fields)))

    def delete(self, key: bytes) -> None:
        """Delete a key that exists."""
        self.revision += 1
        del self.keys[key]
        position = REVISION_KEY.pack(self.revision, b"_", 0)
        self.rows.append((position + b"t", encode_fields({1: key})))

    def compact(self) -> None:
        """Drop the history."""
        live = {key.modified for key in self.keys.values()}
        self.rows = [row for row in self.rows if int.from_bytes(row[0][:8]) in live]

    def save(self, path: str) -> None:
        """Write the database."""
        data = BytesIO(DATABASE)
        file = open_for_writing(data)
        file.replace(b"key").add(self.rows)
        file.replace(b"lease").add(sorted(starmap(lease_row, self.leases.items())))
        data.truncate(file.commit())
        Path(path).write_bytes(data.getvalue())

    @classmethod
    def load(cls, path: str) -> Model:
        """Read a database, whose pages must be sound."""
        content = Path(path).read_bytes()
        checked(content)
        model = cls()
        model.rows = rows_of(content)
        for position, row in model.rows:
            model.revision = int.from_bytes(position[:8])
            fields = {5: b"", 6: 0} | dict(protobuf_fields(row))
            if len(position) > REVISION_KEY.size:
                del model.keys[fields[1]]
            elif row:
                parts = (fields[tag] for tag in range(2, 6))
                model.keys[fields[1]] = Key(*parts, _signed(fields[6]))
        for _, row in rows_of(content, b"lease"):
            fields = dict(protobuf_fields(row))
            model.leases[_signed(fields[1])] = fields[2]
        return model

    def restored(
        self,
        path: str,
        before: Callable = lambda _keys: None,
        *,
        search=key_editor.KeySearch,
        end_sessions=sessions.end_sessions,
    ) -> Model:
        """What the database has after a restore has ended its sessions."""
        self.save(path)
        found = search(patroni.ENDINGS)
        found.add(with_keys(self.rows))
        edits = end_sessions(path, found, self.revision, before)
        after = self.load(path)
        os.unlink(path)
        assert edits.added_keys == len(after.keys) - len(self.keys)
        assert edits.first_revision == (after if edits.keys else self).revision
        return after
