"""A key history that also keeps the Kubernetes metadata of each write."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import groupby
from operator import itemgetter
from typing import Any
from zlib import crc32

from attrs import evolve

from e2d.archive.rows import numbers_in, read_varint, split_row
from e2d.model.changes import Change
from e2d.support.machine.usage import require_memory
from e2d.undo.key_history import TIMES, KeyHistory, Moment, Revisions
from e2d.undo.kubernetes.deletions import Name, State, Write
from e2d.undo.kubernetes.derived import USUALLY_DERIVED
from e2d.undo.kubernetes.envelope import read_envelope
from e2d.undo.kubernetes.keys import Kubernetes
from e2d.undo.kubernetes.routine import Deletes
from e2d.undo.temporary_files import UndoError

MAX_DELETES = 200_000
"""The maximum number of deletes of Kubernetes objects that are analysed."""

_DELETE_BYTES = 2048
"""The most memory that the analysis of one delete takes."""

# The protobuf tags of create_revision and version in a KeyValue.
_CREATED_TAG = 0x10
_VERSION_TAG = 0x20

_SCHEMA = f"""
CREATE TABLE writes (key BLOB, revision INTEGER, source INTEGER, version INTEGER,
    created INTEGER, {", ".join(State._fields)}, PRIMARY KEY (key, revision)
) WITHOUT ROWID
"""
_ADD = f"INSERT INTO writes VALUES (?, ?, ?, ?, ?{', ?' * len(State._fields)})"  # noqa: S608 - constants
_HAS = "SELECT 1 FROM writes WHERE key = ? AND revision = ?"
_WRITES = f"""
SELECT key, revision, {TIMES}, version, created, {", ".join(State._fields)}
FROM writes AS c WHERE revision > ? OR revision = 0 ORDER BY key, revision
"""  # noqa: S608 - constants
_OLDER = """
SELECT first - 1, key FROM (
  SELECT min(revision) AS first, key, version FROM writes
  WHERE revision > ? OR revision = 0 GROUP BY key
) WHERE first > 0 AND version != 1 ORDER BY first
"""
_DELETES = "SELECT count(*) FROM writes WHERE uid IS NULL AND revision > ?"
_CUT = "SELECT revision FROM writes WHERE uid IS NULL ORDER BY 1 DESC LIMIT 1 OFFSET ?"


class ObjectHistory(KeyHistory):
    """
    A history of keys that also records the Kubernetes metadata of each write.

    It records the writes of all namespaces, since an incident may span several.
    """

    selection: Kubernetes

    def __init__(
        self, selection: Kubernetes, *, values: bool, every_key: bool = False
    ) -> None:
        super().__init__(selection, values=values, every_key=every_key)
        self.whole = evolve(selection, namespaces=())
        self._database.execute(_SCHEMA)

    def add(self, changes: Sequence[Change]) -> None:
        """
        Record changes, oldest first, with the metadata of their Kubernetes objects.
        """
        super().add(changes)
        for revision, is_delete, row in changes:
            key, value, _lease = split_row(row)
            # The API server keeps up IPAddresses, and no restore puts them back.
            is_address = key.startswith(self.whole.key + b"ipaddresses/")
            if not (is_address or self.whole.is_transient(key)) and self.whole.has(key):
                self.add_write(
                    key,
                    None if is_delete else value,
                    created=_number(row, _CREATED_TAG),
                    revision=revision,
                    version=_number(row, _VERSION_TAG),
                )

    def add_older(self, key: bytes, row: bytes | None) -> None:
        """
        Record the state that a Kubernetes object had before the revisions that this
        history covers.

        :param row: its encoded etcd ``KeyValue``; None if unknown.
        """
        self.add_write(
            key, row and split_row(row)[1], _number(row or b"", _CREATED_TAG)
        )

    def add_write(
        self,
        key: bytes,
        value: bytes | None,
        created: int,
        revision: int = 0,
        version: int = 0,
    ) -> None:
        """
        Record a put of a Kubernetes object, or a delete if ``value`` is None.

        Revision 0 stands for the key's state before the first recorded write.
        """
        if any(self._database.execute(_HAS, (key, revision))):
            return  # another source had it too
        state = (
            [None] * len(State._fields) if value is None else self._state(key, value)
        )
        self._database.execute(
            _ADD, (key, revision, self._source, version, created, *state)
        )

    def _state(self, key: bytes, value: bytes) -> State:
        if (envelope := read_envelope(value)) is None:
            place = self.whole.place(key)
            is_derived = place is not None and place.resource in USUALLY_DERIVED
            return State(
                str(crc32(value)),
                is_readable=False,
                is_generated=is_derived,
                is_derived=is_derived,
            )
        only = envelope.references[0] if len(envelope.owners) == 1 else None
        owner = envelope.erased_with or envelope.controlling or only
        edits = envelope.edits
        has_status = len(edits) < len(envelope.managers)
        return State(
            uid=envelope.uid,
            is_controlled=bool(envelope.controller),
            owner=owner.uid if owner else "",
            owner_name=owner.name if owner else "",
            is_generated=Deletes(self.whole).is_routine(key, envelope),
            is_marked=envelope.is_marked,
            is_stopped=envelope.is_stopped,
            finalizers=envelope.finalizers,
            edits="\n".join(f"{entry.time!a}\t{entry.name!a}" for entry in edits),
            generation=envelope.generation if has_status else None,
            is_derived=envelope.is_derived,
            node=str(envelope.node).encode(errors="replace").decode(),
        )

    def discard(self, span: Revisions) -> None:
        """
        Drop from the history of Kubernetes objects a range of revisions that the
        current source (etcd or a backup) delivered incompletely.
        """
        super().discard(span)
        self._database.execute(
            "DELETE FROM writes WHERE source = ? AND revision > ? AND revision <= ?",
            (self._source, *span),
        )

    def cut(self) -> int:
        """
        The revision after which at most `MAX_DELETES` deletes remain in this key
        history, since no more can be analysed; 0 if the whole history is within that
        limit.
        """
        return next((at for (at,) in self._database.execute(_CUT, (MAX_DELETES,))), 0)

    def older(self, after: int) -> Iterator[tuple[int, bytes]]:
        """
        Yield the keys that changed after revision ``after`` and whose previous value is
        unknown.

        Each item is the revision at which to read that value, and the key.
        """
        return self._database.execute(_OLDER, (after,))

    def objects(self, after: int) -> Iterator[tuple[Name, Iterator[Write]]]:
        """Yield each Kubernetes object's name with its writes after a revision."""
        (deletes,) = self._database.execute(_DELETES, (after,)).fetchone()
        require_memory(deletes * _DELETE_BYTES, UndoError)
        all_rows = self._database.execute(_WRITES, (after,))
        for key, rows in groupby(all_rows, itemgetter(0)):
            name = Name(key, *self.whole.place(key) or ())
            if name.is_namespace:
                name = name._replace(namespace=name.name)
            yield name, map(_write_of, rows)


def _write_of(row: tuple[Any, ...]) -> Write:
    _key, revision, after, before, version, created, uid, *rest = row
    state = None if uid is None else State(uid, *rest)
    return Write(Moment(revision, after, before), version, created, state)


def _number(row: bytes, tag: int) -> int:
    numbers = numbers_in(row)
    at = 0
    while at < len(numbers) and numbers[at] != tag:
        _, at = read_varint(numbers, at + 1)
    return read_varint(numbers, at + 1)[0] if at < len(numbers) else 0
