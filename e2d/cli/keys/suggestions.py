"""The ``e2d keys diff`` commands that ``e2d keys history`` suggests for deletes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import datetime

from attrs import frozen

from e2d.archive.rows import Selection
from e2d.cli.backups.output import progress_bar
from e2d.cli.keys.undo_output import counted_keys
from e2d.cli.text import Line, Tone
from e2d.undo.history_reading import HistoryReader
from e2d.undo.key_history import Burst, HistoryEntry, bulk_of, bursts_in
from e2d.undo.kubernetes.keys import ROOTS
from e2d.undo.narrowing import Bounds, narrowest

LARGE_DELETE_KEYS = 10
"""The number of keys from which a delete is highlighted in the history."""

_DWARFS = 10
"""A delete dwarfs another if it has so many times the keys."""

_MANY_WRITES = 100_000
"""To go through so many writes of a history takes about a second."""

_ENTRIES_PER_STEP = 1000

type DiffCommand = Callable[[Selection, int, int | None], str]
"""Returns the ``e2d keys diff`` command for keys, a revision and a generation."""


def with_progress(
    label: str, entries: Iterable[HistoryEntry], writes: int
) -> Iterator[HistoryEntry]:
    """Yield entries that have so many writes in all, with a bar if these are many."""
    done = 0
    with progress_bar(label, writes if writes > _MANY_WRITES else 0) as show:
        for number, entry in enumerate(entries):
            done += entry.puts + entry.deletes
            if number % _ENTRIES_PER_STEP == 0:
                show(done)
            yield entry
        show(writes)


@frozen
class Suggestions:
    """Suggests how to see what the deletes in a history have removed."""

    _reader: HistoryReader
    _diff: DiffCommand

    def lines(
        self, largest: Sequence[HistoryEntry], since: datetime | None
    ) -> Iterator[Line]:
        """
        Suggest a command for the largest delete, and for a series that dwarfs it.

        The puts of other clients cut a slow delete into many entries that are alike.
        A queue makes such a series too, so a delete that stands out comes first.

        :param largest: the entries with the most deletes, in descending order.
        """
        if not largest:
            return
        top = largest[0]
        if top.key.startswith(ROOTS):
            yield Line(
                "For objects of Kubernetes, run this with only --kubernetes: it shows"
                " what was deleted together, and how to undo it.",
                Tone.CAUTION,
            )
        burst, series = self._bursts(top, since)
        if series is None:
            yield from self._for_delete(top, burst, None)
        elif top.deletes >= _DWARFS * max(1, largest[-1].deletes):
            yield from self._for_delete(top, burst, series)
            yield from self._for_series(series)
        else:
            yield from self._for_series(series)
            if top.deletes >= LARGE_DELETE_KEYS:
                yield from self._for_delete(top, burst, series)

    def _bursts(
        self, top: HistoryEntry, since: datetime | None
    ) -> tuple[Burst, Burst | None]:
        """The burst that a delete belongs to, and the largest one that dwarfs it."""
        reader = self._reader
        own = series = None
        least = _DWARFS * max(1, top.deletes)
        history = reader.history
        span = history.deleting(reader.span.after, reader.until)
        writes = history.count_writes(*span)
        entries = with_progress("grouping deletes", history.revisions(*span), writes)
        for burst in bursts_in(entries):
            if own is None and burst.last.revision >= top.revision:
                own = burst
            if burst.deletes >= least and not burst.last.precedes(since):
                series, least = burst, burst.deletes + 1
        assert own is not None
        return own, series

    def _for_series(self, series: Burst) -> Iterator[Line]:
        yield Line(
            f"The largest series of deletes ({counted_keys(series.deletes)}) begins at"
            f" revision {series.began}. To see what is gone, run"
        )
        yield self._command(series.began, series.bounds)

    def _for_delete(
        self, top: HistoryEntry, burst: Burst, series: Burst | None
    ) -> Iterator[Line]:
        """Also suggest the deletes around it, unless they are that series."""
        subject = (
            f"largest delete ({counted_keys(top.deletes)})"
            if top.deletes
            else "last deletion"
        )
        message = f"The {subject} begins at revision {top.revision}"
        if top.began < top.revision:
            message += f", after a mark for deletion at {top.began}"
        narrow = self._command(top.began, bulk_of(self._reader.history, top))
        yield Line(f"{message}. To see what is gone, run")
        yield narrow
        wider = self._command(burst.began, burst.bounds)
        if wider != narrow and burst != series:
            others = (
                f"Other deletes lead up to it, from revision {burst.began} on"
                if burst.began < top.began
                else "Other keys were deleted with it or right after it"
            )
            message = f"{others}. If they are part of the mistake, also run"
            yield Line(message, Tone.CAUTION)
            yield wider

    def _command(self, began: int, bounds: Bounds) -> Line:
        reader, good = self._reader, began - 1
        keys = narrowest(reader.history.selection, bounds)
        return Line(f"  {self._diff(keys, good, reader.generation_at(good))}")
