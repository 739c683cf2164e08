"""What ``e2d keys history`` prints. Keys and values are escaped, or base64."""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any

import click
from attrs import frozen

from e2d.cli.backups.options import local_time
from e2d.cli.keys.undo_output import (
    SHOWN,
    Addition,
    as_base64,
    counted_keys,
    short_key,
)
from e2d.cli.keys.values import ValueText
from e2d.cli.terminal import echo, print_json, print_lines, print_next
from e2d.cli.text import Line, Tone
from e2d.etcd.scratch.tools import ADDED_REVISIONS
from e2d.status.text import printable
from e2d.undo.history_reading import HistoryReader
from e2d.undo.key_history import HistoryEntry, Revisions, beginning
from e2d.undo.kubernetes.keys import ROOTS

LARGEST_DELETES_SHOWN = 5
"""How many of the largest deletes the history shows, however old they are."""

LARGE_DELETE_KEYS = 10
"""The number of keys from which a delete is highlighted in the history."""

type DiffCommand = Callable[[int, int | None], str]
"""Returns the ``e2d keys diff`` command for a revision and a generation."""


@frozen(kw_only=True)
class _ShownChanges:
    """The part of a key history that is shown: the last changes and largest deletes."""

    reader: HistoryReader
    last: Sequence[HistoryEntry]
    count: int
    deletes: Sequence[HistoryEntry]
    last_mark: HistoryEntry | None


def print_history(
    readers: Sequence[HistoryReader],
    *,
    since: datetime | None,
    limit: int,
    diff: DiffCommand,
    as_json: bool,
    reports: Mapping[HistoryReader, Addition],
) -> None:
    """
    Print the changes to the selected keys or, for Kubernetes, the incidents (groups of
    related deletes).

    :param readers: the requested history, then the histories from before a disk was
        rolled back or restored by hand.
    :param diff: makes the suggested command that shows differences.
    :param reports: for keys of Kubernetes, the lines and JSON fields that describe each
        reader's incidents.
    """

    def document(found: _ShownChanges) -> dict[str, Any]:
        return _document(found) | reports.get(found.reader, Addition()).fields

    def body(found: _ShownChanges) -> Iterator[Line]:
        reader = found.reader
        yield from _source_lines(reader, reader.history.missing(reader.span))
        if reader in reports:
            yield from (Line(printable(line)) for line in reports[reader].lines)
        else:
            yield from (*_change_lines(found), *_advice(found, diff))

    own, *others = (_select(reader, since, limit) for reader in readers)
    others = [other for other in others if other.count]
    _print_warnings(readers)
    if as_json:
        earlier = [
            {"generation": other.reader.generation, **document(other)}
            for other in others
        ]
        print_json({**document(own), **({"earlier": earlier} if earlier else {})})
        return
    lines = []
    for other in others:
        number = other.reader.generation
        end = other.reader.span.last
        heading = f"Generation {number}, before a restore, a rollback or a move:"
        lines += [Line(heading, Tone.CAUTION), *body(other)]
        lines += [
            Line("The cluster may lack the last of these changes. To check, run"),
            Line(f"  {diff(end, number)}"),
            Line(""),
        ]
    # The first undo that is printed must be for the cluster as it is now.
    print_lines([*body(own), *lines] if reports else [*lines, *body(own)])
    if undo := reports.get(own.reader, Addition()).undo:
        print_next("undo the newest incident, heeding any caution above", undo)


def _print_warnings(readers: Sequence[HistoryReader]) -> None:
    for problem in [text for reader in readers for text in reader.problems][:SHOWN]:
        echo("warning: " + problem, err=True)
    for revision in filter(None, (reader.clock_step for reader in readers)):
        click.echo(
            f"warning: the times go backwards at revision {revision}, so some of them"
            " are wrong, and changes from before --since may be shown",
            err=True,
        )


def _select(reader: HistoryReader, since: datetime | None, limit: int) -> _ShownChanges:
    last = deque[HistoryEntry](maxlen=limit)
    count = 0
    mark = None
    largest: list[tuple[int, int, HistoryEntry]] = []
    for entry in reader.history.entries(reader.span.after):
        if reader.clock_step or not entry.precedes(since):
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
    return _ShownChanges(
        reader=reader, last=last, count=count, deletes=deletes, last_mark=mark
    )


def _document(found: _ShownChanges) -> dict[str, Any]:
    reader = found.reader
    return {
        "changes": [_entry_document(entry) for entry in found.last],
        "count": found.count,
        "largest_deletes": [_entry_document(entry) for entry in found.deletes],
        "sources": [
            {"source": name, **_span_document(span)}
            for name, span in reader.sources.items()
        ],
        "missing": [_span_document(gap) for gap in reader.history.missing(reader.span)],
    }


def _change_lines(found: _ShownChanges) -> Iterator[Line]:
    shown = sorted({*found.last, *found.deletes}, key=lambda entry: entry.revision)
    yield from _history_table(shown)
    if left_out := found.count - len(shown):
        changes = "change is" if left_out == 1 else "changes are"
        yield Line(f"{left_out:,} earlier {changes} not shown: see --limit.")


def _advice(found: _ShownChanges, diff: DiffCommand) -> Iterator[Line]:
    reader = found.reader
    top = found.deletes[0] if found.deletes else found.last_mark
    if top is None:
        return
    subject = (
        f"largest delete ({counted_keys(top.deletes)})"
        if top.deletes
        else "last deletion"
    )
    if top.key.startswith(ROOTS):
        yield Line(
            "For objects of Kubernetes, run this with only --kubernetes: it shows"
            " what was deleted together, and how to undo it.",
            Tone.CAUTION,
        )
    message = f"The {subject} begins at revision {top.revision}"
    if top.began < top.revision:
        message += f", after a mark for deletion at {top.began}"
    yield Line(f"{message}. To see what is gone, run")
    yield Line(f"  {diff(top.began - 1, reader.generation_at(top.began - 1))}")
    began = beginning(reader.history.revisions(reader.span.after), top)
    if began < top.began:
        yield Line(
            f"Other deletes lead up to it, from revision {began} on. If they are"
            " part of the mistake, also run",
            Tone.CAUTION,
        )
        yield Line(f"  {diff(began - 1, reader.generation_at(began - 1))}")


def _source_lines(
    reader: HistoryReader, missing: Iterable[Revisions]
) -> Iterator[Line]:
    for name, span in sorted(reader.sources.items(), key=lambda item: item[1]):
        yield Line(f"Read {_revisions(span)} from the {name}.")
    for span in missing:
        is_leap = span.last - span.after >= ADDED_REVISIONS // 2
        if is_leap and span.after > 1:
            yield Line(
                f"The cluster was restored between revisions {span.after} and"
                f" {span.last}."
            )
            yield Line("That may have undone changes before it.")
        elif is_leap and reader.earlier:
            yield Line(
                f"The cluster was restored, and went on from revision {span.last}."
            )
        else:
            yield Line(f"No history is available for {_revisions(span)}.", Tone.CAUTION)


def _history_table(entries: list[HistoryEntry]) -> Iterator[Line]:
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
        if entry.value is not None:
            yield Line(f"    {values.of(entry.value, indent=4)}")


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


def _entry_document(entry: HistoryEntry) -> dict[str, Any]:
    return {
        "revision": entry.revision,
        "last_revision": entry.last_revision,
        "after": entry.after and entry.after.isoformat(),
        "before": entry.before and entry.before.isoformat(),
        "puts": entry.puts,
        "deletes": entry.deletes,
        **({} if entry.marked_at is None else {"marked_at": entry.marked_at}),
        "first_key": as_base64(entry.key),
        **({} if entry.value is None else {"value": as_base64(entry.value)}),
    }


def _span_document(span: Revisions) -> dict[str, int]:
    return {"first_revision": span.after + 1, "last_revision": span.last}


def _revisions(span: Revisions) -> str:
    first = span.after + 1
    last = span.last
    return f"revision {last}" if first == last else f"revisions {first} to {last}"
