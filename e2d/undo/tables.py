"""
Checks the e2db tables that a restore of keys writes to.

The keys and their revisions are enough for that (docs/e2db/storage.rst), so it needs
neither a table's model nor its encryption key.
"""

from __future__ import annotations

import sqlite3
from collections import Counter
from collections.abc import Iterator
from enum import IntEnum, StrEnum, auto
from itertools import groupby
from operator import itemgetter

from attrs import frozen

from e2d.e2db.errors import Error
from e2d.e2db.models.schema import Schema
from e2d.etcd.key_scan import KeyScan
from e2d.interfaces import EtcdError
from e2d.model import Revision
from e2d.undo.narrowing import TABLE
from e2d.undo.putting_back import UndoPlan
from e2d.undo.sources import PAGE_KEYS, ServingCluster
from e2d.undo.temporary_files import Growth, UndoError, scratch_database

_SCHEMA = "CREATE TABLE keys (key BLOB PRIMARY KEY, revision INT, origin INT)"

_NO_ENTRIES = "rows are selected without their index entries: select the whole table"


class _Origin(IntEnum):
    """How a key of a table has come to exist."""

    OLD = auto()
    """It has existed since the past revision."""
    LATER = auto()
    RESTORED = auto()


class Damage(StrEnum):
    """A reason why an e2db table needs repair after a restore, or may need it."""

    HIDDEN_ROWS = "hidden_rows"
    DUPLICATES = "duplicates"
    POSSIBLE_DUPLICATES = "possible_duplicates"
    INDEXES = "indexes"
    UNCHECKED = "unchecked"


@frozen
class Finding:
    """
    Damage to an e2db table.

    :param detail: the error of a check that could not be made, or the field in which
        the restore would make a duplicate.
    :param row: the key of the row that has taken a restored row's unique value.
    :param forbids: whether the restore may make duplicates, and so must not write.
    """

    table: bytes
    damage: Damage
    detail: str = ""
    row: bytes = b""
    forbids: bool = False


async def check_tables(
    cluster: ServingCluster,
    plan: UndoPlan,
    selected: bytes | None,
    since: int = 0,
    *,
    is_written: bool,
) -> list[Finding]:
    """
    Find the damage that a restore of keys leaves in e2db tables.

    :param plan: the writes that restore the keys.
    :param selected: the key or prefix that is restored; None if only a part of it is.
    :param since: the restored revision; 0 if it is of another generation.
    :param is_written: whether those writes have already been made.
    """
    # Also tables without writes, since an interrupted run may have written to them.
    matches = (TABLE.match(changed.key) for changed in plan.differences(b"/e2db/"))
    findings = []
    for prefix in sorted({match[0] for match in matches if match}):
        table = _Table(prefix, plan)
        is_whole = selected is not None and prefix.startswith(selected)
        try:
            await table.read(cluster, since)
            table.add_plan(is_written=is_written)
            worst: dict[Damage, Finding] = {}
            for finding in table.damage(is_whole=is_whole):
                if finding.forbids or finding.damage not in worst:
                    worst[finding.damage] = finding
        except (EtcdError, Error, UndoError, sqlite3.Error) as error:
            mixes = any(plan.writes(prefix)) and not (is_whole and plan.overwrite)
            findings.append(
                Finding(prefix, Damage.UNCHECKED, str(error), forbids=mixes)
            )
        else:
            findings += [worst[kind] for kind in Damage if kind in worst]
    return findings


class _Table:
    """The keys of an e2db table with their revisions, in a temporary file."""

    def __init__(self, prefix: bytes, plan: UndoPlan) -> None:
        self._prefix = prefix
        self._plan = plan
        self._keys = scratch_database(_SCHEMA)
        self._values = {prefix + b"schema": b"", prefix + b"last-id": b""}

    async def read(self, cluster: ServingCluster, since: int) -> None:
        client = cluster.client
        at = Revision(await client.revision())
        scan = KeyScan(
            cluster.clock, client, self._prefix, at, PAGE_KEYS, cluster.limit
        )
        growth = Growth()
        while page := await scan.next_page():
            growth.add(len(page.items), sum(len(item.key) for item in page.items))
            for item in page.items:
                origin = _Origin.LATER if item.create_revision > since else _Origin.OLD
                self._put(item.key, item.value, item.mod_revision, origin)

    def add_plan(self, *, is_written: bool) -> None:
        for write in self._plan.writes(self._prefix):
            if not is_written:  # see Note [Whole revisions]; 0 is a deleted key
                revision = 0 if write.was is None else -write.written
                self._put(write.key, write.was or b"", revision, _Origin.RESTORED)
            query = "UPDATE keys SET origin = ? WHERE key = ?"
            self._keys.execute(query, (_Origin.RESTORED, write.key))

    def _put(self, key: bytes, value: bytes, revision: int, origin: _Origin) -> None:
        self._keys.execute(
            "REPLACE INTO keys VALUES (?, ?, ?)", (key, revision, origin)
        )
        if key in self._values:
            self._values[key] = value

    def _below(self, path: str) -> Iterator[tuple[bytes, int, int]]:
        start = self._prefix + path.encode(errors="replace")
        query = (
            "SELECT * FROM keys WHERE key >= ? AND key < ? AND revision ORDER BY key"
        )
        for key, revision, origin in self._keys.execute(
            query, (start, start + b"\xff")
        ):
            yield key.removeprefix(start), revision, origin

    def damage(self, *, is_whole: bool) -> Iterator[Finding]:
        stored, last_id = self._values.values()
        if not stored:
            if any(self._below("rows/")):
                yield Finding(self._prefix, Damage.HIDDEN_ROWS)
            return
        schema = Schema.decode(self._prefix.decode(errors="replace"), stored)
        if self._hides_rows(schema, is_whole=is_whole):
            yield Finding(self._prefix, Damage.HIDDEN_ROWS)
        # Each index has one entry for each row, with the revision of that row.
        checksum = 0
        greatest = b""
        for greatest, revision, _ in self._below(f"rows/{schema.generation}/"):
            checksum += hash(b"%d %s" % (revision, greatest))
        for name, description in schema.fields.items():
            flags = description.split()
            if "auto" in flags and greatest.removesuffix(b"#") > max(last_id, b"p"):
                yield Finding(self._prefix, Damage.INDEXES)
            if "primary" not in flags and {"indexed", "unique"}.intersection(flags):
                yield from self._index_damage(schema.generation, name, checksum, flags)

    def _hides_rows(self, schema: Schema, *, is_whole: bool) -> bool:
        has_old_schema = any(self._plan.writes(self._prefix + b"schema"))
        if is_whole and (has_old_schema or self._plan.overwrite):
            return False  # other generations are from an unfinished migration
        return any(
            origin == _Origin.RESTORED or has_old_schema
            for key, _, origin in self._below("rows/")
            if not key.startswith(schema.generation.encode())
        )

    def _index_damage(
        self, generation: str, field: str, checksum: int, flags: list[str]
    ) -> Iterator[Finding]:
        for key, revision, _ in self._below(f"index/{generation}/{field}/"):
            checksum -= hash(b"%d %s" % (revision, key.partition(b"#")[2]))
        if checksum:
            yield Finding(self._prefix, Damage.INDEXES)
        if "unique" in flags:
            yield from self._duplicates(generation, field, flags)
            if checksum and self._hides_duplicates(generation, field):
                yield Finding(self._prefix, Damage.UNCHECKED, _NO_ENTRIES, forbids=True)

    def _hides_duplicates(self, generation: str, field: str) -> bool:
        """Whether rows come back without entries in an index that has new values."""
        rows, entries = (
            Counter(origin for _, _, origin in self._below(path))
            for path in (f"rows/{generation}/", f"index/{generation}/{field}/")
        )
        may_collide = rows[_Origin.RESTORED] and entries[_Origin.LATER]
        return bool(may_collide) and rows.total() > entries.total()

    def _duplicates(
        self, generation: str, field: str, flags: list[str]
    ) -> Iterator[Finding]:
        # Once it is encrypted, None looks like any other value.
        is_optional = "?" in "".join(flags) or "." in field  # or its parent may be
        hides_none = is_optional and "encrypted" in flags
        damage = Damage.POSSIBLE_DUPLICATES if hides_none else Damage.DUPLICATES
        rows = self._prefix + f"rows/{generation}/".encode(errors="replace")
        entries = (
            (*key.partition(b"#")[::2], origin)
            for key, _, origin in self._below(f"index/{generation}/{field}/")
        )
        for value, same in groupby(entries, itemgetter(0)):
            origins = []
            other = b""
            for _, row_id, origin in same:
                origins.append(origin)
                if origin != _Origin.RESTORED:
                    other = rows + row_id
            # Only None can be in two rows at a time.
            was_shared = sorted(origins) != [_Origin.LATER, _Origin.RESTORED]
            is_none = was_shared if hides_none else value == b"!"
            if len(origins) > 1 and not is_none:
                is_new = bool(other) and _Origin.RESTORED in origins
                yield Finding(self._prefix, damage, field, other, forbids=is_new)
