"""What ``e2d keys history`` prints. Keys and values are escaped, or base64."""

from __future__ import annotations

import heapq
import sys
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from itertools import batched, chain, islice
from typing import TYPE_CHECKING

import click
from attrs import frozen

from e2d.cli.backups.options import local_time
from e2d.cli.key_access import word
from e2d.cli.keys.json_stream import stream_json
from e2d.cli.keys.suggestions import (
    LARGE_DELETE_KEYS,
    DiffCommand,
    Suggestions,
    with_progress,
)
from e2d.cli.keys.undo_output import (
    SHOWN,
    Addition,
    as_base64,
    counted_keys,
    short_key,
)
from e2d.cli.keys.values import ValueText
from e2d.cli.terminal import echo, print_lines, print_next
from e2d.cli.text import Line, Tone
from e2d.etcd.scratch.tools import ADDED_REVISIONS
from e2d.status.text import printable
from e2d.undo.history_reading import HistoryReader
from e2d.undo.key_history import (
    HistoryEntry,
    Revisions,
)
from e2d.undo.key_writes import KeyWrite, KeyWrites

if TYPE_CHECKING:
    from e2d.cli.keys import documents

LARGEST_DELETES_SHOWN = 5
"""How many of the largest deletes the history shows, however old they are."""

_VALUES_SHOWN = 20
"""How many keys of one change are shown with their values, on a terminal."""

_LINES_AT_ONCE = 16
"""How many lines are held in memory. Each may have a value of several megabytes."""


@frozen(kw_only=True)
class ShownChanges:
    """The part of a key history that is shown: the last changes and largest deletes."""

    reader: HistoryReader
    since: datetime | None
    last: Sequence[HistoryEntry]
    count: int
    deletes: Sequence[HistoryEntry]
    last_mark: HistoryEntry | None

    @property
    def largest(self) -> Sequence[HistoryEntry]:
        """The largest deletes, or else the last mark for deletion."""
        return self.deletes or ([self.last_mark] if self.last_mark else [])

    @property
    def spans(self) -> list[Revisions]:
        """The ranges of revisions whose changes are shown. They may overlap."""
        ends = [(entry, entry) for entry in self.deletes]
        ends += [(self.last[0], self.last[-1])] if self.last else []
        return [Revisions(one.revision - 1, other.last_revision) for one, other in ends]


def print_history(
    shown: Sequence[ShownChanges],
    *,
    diff: DiffCommand,
    as_json: bool,
    reports: Mapping[HistoryReader, Addition[documents.Incidents]],
) -> None:
    """
    Print the changes to the selected keys or, for Kubernetes, the incidents (groups of
    related deletes).

    :param shown: the requested history, then the histories from before a disk was
        rolled back or restored by hand.
    :param diff: makes the suggested command that shows differences.
    :param reports: for keys of Kubernetes, the lines and JSON fields that describe each
        reader's incidents.
    """

    def incidents(found: ShownChanges) -> documents.Incidents:
        return reports[found.reader].fields if found.reader in reports else {}

    def body(found: ShownChanges) -> Iterator[Line]:
        reader = found.reader
        yield from _source_lines(reader, reader.history.missing(reader.span))
        if reader in reports:
            yield from (Line(printable(line)) for line in reports[reader].lines)
        else:
            yield from _change_lines(found)
            yield from Suggestions(reader, diff).lines(found.largest, found.since)

    own, *others = shown
    others = [other for other in others if other.count]
    _print_warnings([found.reader for found in shown])
    if as_json:
        earlier: list[documents.EarlierHistory] = [
            {"generation": one.reader.generation, **_document(one), **incidents(one)}
            for one in others
        ]
        document: documents.History = {
            **_document(own),
            **incidents(own),
            "earlier": earlier,  # mypy needs each key in a display with **
        }
        if not earlier:
            del document["earlier"]
        stream_json(document)
        return
    before = chain.from_iterable(
        _earlier_lines(other.reader, body(other), diff) for other in others
    )
    # The first undo that is printed must be for the cluster as it is now.
    lines = chain(body(own), before) if reports else chain(before, body(own))
    for some in batched(lines, _LINES_AT_ONCE, strict=False):
        print_lines(some)
    if own.reader in reports and (undo := reports[own.reader].undo):
        print_next("undo the newest incident, heeding any caution above", undo)


def _earlier_lines(
    reader: HistoryReader, body: Iterable[Line], diff: DiffCommand
) -> Iterator[Line]:
    number = reader.generation
    heading = f"Generation {number}, before a restore, a rollback or a move:"
    yield Line(heading, Tone.CAUTION)
    yield from body
    yield Line("The cluster may lack the last of these changes. To check, run")
    yield Line(f"  {diff(reader.history.selection, reader.span.last, number)}")
    yield Line("")


def _print_warnings(readers: Sequence[HistoryReader]) -> None:
    for problem in [text for reader in readers for text in reader.problems][:SHOWN]:
        echo("warning: " + problem, err=True)
    for revision in filter(None, (reader.clock_step for reader in readers)):
        click.echo(
            f"warning: the times go backwards at revision {revision}, so some of them"
            " are wrong, and changes outside --since and --until may be shown",
            err=True,
        )


def select_changes(
    reader: HistoryReader, since: datetime | None, limit: int
) -> ShownChanges:
    """Choose the last ``limit`` changes since a time, and the largest deletes."""
    last = deque[HistoryEntry](maxlen=limit)
    count = 0
    mark = None
    largest: list[tuple[int, int, HistoryEntry]] = []
    since = None if reader.clock_step else since
    span = reader.span.after, reader.until
    entries = reader.history.entries(*span)
    writes = reader.history.count_writes(*span)
    for entry in with_progress("choosing changes", entries, writes):
        if not entry.precedes(since):
            count += 1
            last.append(entry)
            if entry.marks:
                mark = entry
            if entry.deletes:
                ranked = (entry.deletes, entry.revision, entry)
                if len(largest) < LARGEST_DELETES_SHOWN:
                    heapq.heappush(largest, ranked)
                else:
                    heapq.heappushpop(largest, ranked)
    deletes = [entry for _, _, entry in sorted(largest, reverse=True)]
    return ShownChanges(
        reader=reader,
        since=since,
        last=last,
        count=count,
        deletes=deletes,
        last_mark=mark,
    )


def _document(found: ShownChanges) -> documents.Changes:
    reader = found.reader
    writes = reader.history.writes
    return {
        "changes": [_entry_document(entry, writes) for entry in found.last],
        "count": found.count,
        "largest_deletes": [_entry_document(entry, writes) for entry in found.deletes],
        "sources": [
            {"source": name, **_span_document(span)}
            for name, span in reader.sources.items()
        ],
        "missing": [_span_document(gap) for gap in reader.history.missing(reader.span)],
    }


def _change_lines(found: ShownChanges) -> Iterator[Line]:
    shown = sorted({*found.last, *found.deletes}, key=lambda entry: entry.revision)
    yield from _history_table(shown, found.reader.history.writes)
    if left_out := found.count - len(shown):
        changes = "change is" if left_out == 1 else "changes are"
        yield Line(f"{left_out:,} earlier {changes} not shown: see --limit.")


def _source_lines(
    reader: HistoryReader, missing: Iterable[Revisions]
) -> Iterator[Line]:
    for name, span in sorted(reader.sources.items(), key=lambda item: item[1]):
        yield Line(f"Read {_revisions(span)} from the {name}.")
    for span in missing:
        is_leap = span.last - span.after >= ADDED_REVISIONS // 2
        if is_leap and span.after > 1:
            ends = (end for end in reader.ends if span.after < end < span.last)
            end = max(ends, default=span.after)
            if end > span.after:  # the last backups before the restore were removed
                yield _unavailable(Revisions(span.after, end))
            yield Line(
                f"The cluster was restored between revisions {end} and {span.last}."
            )
            yield Line("That may have undone changes before it.")
        elif is_leap and reader.earlier:
            yield Line(
                f"The cluster was restored, and went on from revision {span.last}."
            )
        else:
            yield _unavailable(span)


def _unavailable(span: Revisions) -> Line:
    return Line(f"No history is available for {_revisions(span)}.", Tone.CAUTION)


def _history_table(
    entries: list[HistoryEntry], writes: KeyWrites | None
) -> Iterator[Line]:
    if not entries:
        yield Line("No changes were found. --since looks further back.")
    times = [_time(entry) for entry in entries]
    names = [
        _revisions(Revisions(entry.revision - 1, entry.last_revision))
        for entry in entries
    ]
    widths = [max(map(len, column), default=0) for column in (times, names)]
    values = ValueText()
    for entry, time, name in zip(entries, times, names, strict=True):
        cells = [time.rjust(widths[0]), name.ljust(widths[1]), _describe_change(entry)]
        is_large = entry.deletes >= LARGE_DELETE_KEYS
        text = "  ".join(filter(None, cells))
        yield Line(
            f"{'!' if is_large else ' '} {text}", Tone.BAD if is_large else Tone.PLAIN
        )
        if writes is not None and writes.has_values:
            yield from map(Line, _value_lines(entry, writes, values))


def _value_lines(
    entry: HistoryEntry, writes: KeyWrites, values: ValueText
) -> Iterator[str]:
    """The keys of a change, with their values. A terminal gets only the first ones."""
    count = entry.puts + entry.deletes
    shown = _VALUES_SHOWN if sys.stdout.isatty() else count
    margin = " " * (4 if count == 1 else 6)
    for write in islice(writes.between(entry.revision - 1, entry.last_revision), shown):
        if count > 1:
            yield f"    {'deleted' if write.is_delete else 'put'} {word(write.key)}"
        if write.previous is None:
            why = "the key is new" if write.is_new else "the previous value is unknown"
            yield f"{margin}({why})"
        for name, value in (("was", write.previous), ("now", write.value)):
            if value is not None:
                yield f"{margin}{name}: {values.of(value, indent=len(margin) + 5)}"
    if count > shown:
        yield f"    and {count - shown:,} more: to list all keys, add `| cat`"


def _time(entry: HistoryEntry) -> str:
    """Format the time of a change; empty if it is not known."""
    if entry.before is None:
        return ""
    return ("" if entry.is_exact else "before ") + local_time(entry.before)


def _describe_change(entry: HistoryEntry) -> str:
    if entry.puts + entry.deletes == 1:
        if entry.marks:
            return f"marked for deletion {short_key(entry.key)}"
        return f"{'put' if entry.puts else 'deleted'} {short_key(entry.key)}"
    counts = (("deleted", entry.deletes), ("put", entry.puts))
    done = " and ".join(
        f"{verb} {counted_keys(count)}" for verb, count in counts if count
    )
    return f"{done}, first {short_key(entry.key)}"


def _entry_document(entry: HistoryEntry, writes: KeyWrites | None) -> documents.Change:
    assert writes is not None
    mark: documents.Details = (
        {} if entry.marked_at is None else {"marked_at": entry.marked_at}
    )
    value: documents.Details = (
        {} if entry.value is None else {"value": as_base64(entry.value)}
    )
    return {
        "revision": entry.revision,
        "last_revision": entry.last_revision,
        "after": entry.after.isoformat() if entry.after else None,
        "before": entry.before.isoformat() if entry.before else None,
        "puts": entry.puts,
        "deletes": entry.deletes,
        **mark,
        "first_key": as_base64(entry.key),
        **value,
        "keys": (
            _write_document(write, values=writes.has_values)
            for write in writes.between(entry.revision - 1, entry.last_revision)
        ),
    }


def _write_document(write: KeyWrite, *, values: bool) -> documents.Write:
    document: documents.Write = {
        "revision": write.revision,
        "change": "deleted"
        if write.is_delete
        else "added"
        if write.is_new
        else "changed",
        "key": as_base64(write.key),
    }
    if values:
        document |= {
            "was": as_base64(write.previous),
            "was_unknown": write.previous is None and not write.is_new,
            "now": as_base64(write.value),
        }
    return document


def _span_document(span: Revisions) -> documents.Span:
    return {"first_revision": span.after + 1, "last_revision": span.last}


def _revisions(span: Revisions) -> str:
    first = span.after + 1
    last = span.last
    return f"revision {last}" if first == last else f"revisions {first} to {last}"
