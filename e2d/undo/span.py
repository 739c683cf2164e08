"""Tells which keys were deleted between two revisions, from their two states alone."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from e2d.archive.rows import numbers_in, read_varint, split_row
from e2d.interfaces import KeyValue
from e2d.model.changes import Change
from e2d.undo.comparison import PastStates


class SpanEnd(PastStates):
    """
    Collects the keys that existed throughout a range of revisions, to tell which others
    were deleted within it.

    etcd's current keys are ignored, so that an interrupted restore selects the same
    keys when it is run again.
    """

    def __init__(self, begin: int) -> None:
        super().__init__()
        self._begin = begin

    def add_range(self, then: Sequence[KeyValue], _now: Sequence[KeyValue], /) -> None:
        """
        Record which keys have existed throughout this range of revisions. A key's value
        is kept only if it was written within the range.

        :param then: a page of keys, read from etcd at the end of the range.
        """
        self.add_past(
            (item.key, 0, 0, item.value if item.mod_revision > self._begin else b"")
            for item in then
            if item.create_revision <= self._begin
        )

    def add_changes(self, changes: Iterable[Change]) -> None:
        """
        Record which keys have existed throughout this range of revisions. A key's value
        is kept only if it was written within the range.

        :param changes: puts and deletes from a backup, up to the end of the range.
        """
        rows = []
        for revision, is_delete, row in changes:
            key, value, _ = split_row(row)
            is_gone = is_delete or _create_revision(row) > self._begin
            kept = value if revision > self._begin else b""
            rows.append((key, 0, 0, None if is_gone else kept))
        self.add_writes(rows)

    def lacks(self, key: bytes) -> bool:
        """
        Whether ``key`` was deleted within this range of revisions. The key must have
        existed at the start of the range.
        """
        return self.past_value(key) is None


def _create_revision(row: bytes) -> int:
    revision, _end = read_varint(numbers_in(row), 1)  # the first number, after its tag
    return revision
