"""
Reads what the objects in an `ObjectHistory` were before they changed.

The record of a delete has no value.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress

from e2d.archive.errors import ArchiveError
from e2d.archive.refusals import NotRestorable
from e2d.archive.rows import split_row
from e2d.interfaces import EtcdRefused, StoreError
from e2d.model import Revision
from e2d.model.changes import Change
from e2d.support.services import for_each
from e2d.undo.comparison import Comparison
from e2d.undo.kubernetes.object_history import ObjectHistory
from e2d.undo.past import StoredPast
from e2d.undo.sources import READS_AT_ONCE, Backups, ServingCluster
from e2d.undo.temporary_files import UndoError

_MAX_FETCHES = 3
"""The most backups that are downloaded. One is enough if the history has no gaps."""


class _StoredRows(Comparison):
    """
    Collects the past state of etcd keys from a backup. It keeps each whole encoded
    ``KeyValue`` instead of only the value, so that the create revision is known.
    """

    def add_changes(self, changes: Iterable[Change]) -> None:
        rows = [
            (split_row(row)[0], 0, revision, None if is_delete else row)
            for revision, is_delete, row in changes
        ]
        self.add_writes(rows)


async def older_from_cluster(
    history: ObjectHistory, after: int, cluster: ServingCluster, oldest: int
) -> None:
    """
    Add to a history the earlier values that etcd still has.

    :param after: the revision after which the history begins.
    :param oldest: the oldest revision that etcd has.
    """
    older = [(at, key) for at, key in history.older(after) if at >= oldest]

    async def read(place: int) -> None:
        revision, key = older[place]
        show(place + 1)
        with suppress(EtcdRefused):  # it has been compacted meanwhile
            page = await cluster.client.page(key, b"", 1, Revision(revision))
            for item in page.items:
                history.add_write(key, item.value, item.create_revision)

    with cluster.progress("reading earlier values", len(older)) as show:
        await for_each(range(len(older)), read, READS_AT_ONCE)


async def older_from_backups(
    history: ObjectHistory,
    after: int,
    backups: Backups | None,
    generation_at: Callable[[int], int | None],
) -> list[str]:
    """Add the earlier values that are still unknown; return why any were not read."""
    stored = _StoredRows()
    past = StoredPast(selection=history.whole, comparison=stored)
    problems = []
    fetches = 0
    unknown = 0
    for revision, key in history.older(after):
        is_missing = stored.past_value(key) is None
        if is_missing and backups and fetches < _MAX_FETCHES:
            fetches += 1
            try:
                await past.read(backups, revision, generation_at(revision))
            except NotRestorable:  # counted below; its advice is for a restore
                stored.forget()
            except (ArchiveError, StoreError, UndoError) as error:
                stored.forget()
                if not isinstance(error, ArchiveError):
                    fetches = _MAX_FETCHES  # other backups would fail too
                problems.append(str(error))
        row = stored.past_value(key)
        if row is None:
            unknown += 1
        history.add_older(key, row)
    if unknown:
        problems.append(
            f"the earlier state of {unknown:,} of the objects was not read, so an"
            " incident may be routine, or may have begun earlier"
        )
    return problems
