"""
Finds the values that the writes of a key history have replaced.

Neither the change log nor a delete in etcd's history has them. A previous value is that
of the key's last write in the history, if no gap lies between. All the others of a
stretch without gaps are in one state: the one before the first write that lacks its
previous value. That is read from etcd if possible, and else from the backups.
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve, frozen

from e2d.archive.errors import ArchiveError
from e2d.archive.refusals import NotRestorable
from e2d.archive.rows import Selection
from e2d.interfaces import EtcdRefused, StoreError
from e2d.rpc.errors import is_compacted
from e2d.support.services import for_each
from e2d.undo.comparison import PastStates
from e2d.undo.history_reading import HistoryReader
from e2d.undo.key_history import Revisions
from e2d.undo.key_writes import KeyWrites
from e2d.undo.narrowing import narrowest
from e2d.undo.past import StoredPast
from e2d.undo.sources import READS_AT_ONCE
from e2d.undo.temporary_files import UndoError

_MAX_SINGLE_READS = 1_000
"""The most keys that are read from etcd one by one, and not by their prefix."""


async def read_previous(reader: HistoryReader, spans: Sequence[Revisions]) -> None:
    """
    Fill in the previous values in ranges of revisions, if the history keeps values.

    Those that cannot be read stay unknown, and are counted in ``reader.problems``.
    """
    history = reader.history
    writes = history.writes
    if writes is None or not writes.has_values:
        return
    reading = _Reading(reader, writes)
    for known in history.known:
        for span in spans:
            after = max(known.after, span.after)
            last = min(known.last, span.last)
            if after < last:
                writes.want_previous(after, last, known_after=known.after)
        await reading.from_cluster(known)
        await reading.from_backups(known)
    if unknown := writes.unknown(*reader.span):
        reader.problems.append(
            f"the previous value is unknown for {unknown.writes:,} of the writes,"
            " because neither etcd nor the backups gave the state before them"
        )


@frozen
class _Reading:
    """Reads one state for a range of revisions in which the history has no gap."""

    _reader: HistoryReader
    _writes: KeyWrites

    async def from_cluster(self, known: Revisions) -> None:
        reader = self._reader
        unknown = self._writes.unknown(max(known.after, reader.oldest), known.last)
        if unknown is None or reader.cluster is None:
            return
        at = unknown.revision - 1
        cluster = evolve(reader.cluster, skips_present=True)
        parts = [narrowest(reader.history.selection, (unknown.lowest, unknown.highest))]
        if unknown.writes <= _MAX_SINGLE_READS:
            keys = set(self._writes.unknown_keys(at, known.last))
            parts = [Selection(key, is_prefix=False) for key in keys]
        state = PastStates()
        try:
            await for_each(
                parts,
                lambda part: cluster.read(part, at, state.add_range),
                READS_AT_ONCE,
            )
        except EtcdRefused as error:
            if not is_compacted(error.message):  # else the backups may have the rest
                raise
        self._writes.take_previous(at, known.last, state)

    async def from_backups(self, known: Revisions) -> None:
        reader = self._reader
        unknown = self._writes.unknown(*known)
        if unknown is None or reader.backups is None:
            return
        at = unknown.revision - 1
        keys = narrowest(reader.history.selection, (unknown.lowest, unknown.highest))
        state = PastStates()
        past = StoredPast(selection=keys, comparison=state)
        try:
            await past.read(reader.backups, at, reader.generation_at(at))
        except NotRestorable as refusal:  # its advice is for a restore
            reader.problems.append(refusal.reason)
        except (ArchiveError, StoreError, UndoError) as error:
            reader.problems.append(str(error))
            if not isinstance(error, ArchiveError):
                reader.backups = None  # other backups would fail too
        else:
            self._writes.take_previous(at, known.last, state)
