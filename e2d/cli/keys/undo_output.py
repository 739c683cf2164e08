"""What `e2d.cli.keys.commands` prints. Keys and values are escaped, or base64."""

from __future__ import annotations

import heapq
import json
import sys
from base64 import b64encode
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import datetime
from typing import Any

import click
from attrs import asdict, define, field, frozen

from e2d.archive.rows import Selection
from e2d.cli.backups.options import local_time, state_lines
from e2d.cli.key_access import word
from e2d.cli.keys.repairs import Repair
from e2d.cli.terminal import Failed, echo, print_json, print_lines
from e2d.cli.text import Line, Tone
from e2d.etcd.scratch.tools import ADDED_REVISIONS
from e2d.status.text import printable
from e2d.undo.comparison import Comparison, Difference, Kind
from e2d.undo.history_reading import HistoryReader
from e2d.undo.key_history import HistoryEntry, Revisions, first_mark
from e2d.undo.kubernetes.keys import ROOTS, Namespace
from e2d.undo.past import Past
from e2d.undo.putting_back import MAX_OPERATIONS, NAMED, Fate, Tally

LARGEST = 5
"""So many of the largest deletes are shown, however old they are."""

LARGE = 10
"""Keys. A delete of so many stands out."""

SHOWN = 5
"""Keys of each fate, in the preview of a restore."""

_SHOWN_BYTES = 200
"""Of a key in a table or a preview."""

_UNSAFE = {e: f"\\x{e:02x}" for e in (*range(32), ord("\\"), *range(127, 256))}


@frozen
class Addition:
    """What ``--namespace`` adds to the output: lines, or fields of the JSON."""

    lines: Sequence[str] = ()
    fields: dict[str, object] = field(factory=dict)


def _keys(count: int) -> str:
    return "1 key" if count == 1 else f"{count:,} keys"


def _short(key: bytes) -> str:
    return word(key[:_SHOWN_BYTES]) + "..." * (len(key) > _SHOWN_BYTES)


def _value(value: bytes) -> str:
    return value.decode("latin-1").translate(_UNSAFE)


def _base64(data: bytes | None) -> str | None:
    return None if data is None else b64encode(data).decode("ascii")


def _revisions(span: Revisions) -> str:
    first, last = span.after + 1, span.last
    return f"revision {last}" if first == last else f"revisions {first} to {last}"


# -- history --------------------------------------------------------------------------


DiffCommand = Callable[[int, int | None], str]
"""Returns the command that compares the keys with a revision of a generation."""


@frozen(kw_only=True)
class _Found:
    """What is shown of a reader's changes."""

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
    more: Addition,
) -> None:
    """:param readers: the one that was asked for, and those of its ``earlier``."""
    own, *others = (_select(each, since, limit) for each in readers)
    others = [each for each in others if each.count]
    for problem in [each for reader in readers for each in reader.problems][:SHOWN]:
        echo("warning: " + problem, err=True)
    for revision in filter(None, (reader.clock_step for reader in readers)):
        click.echo(
            f"warning: the times go backwards at revision {revision}, so some of them"
            " are wrong, and changes from before --since may be shown",
            err=True,
        )
    if as_json:
        earlier = [{"generation": e.reader.generation, **_document(e)} for e in others]
        document = {**_document(own), **more.fields}
        print_json({**document, **({"earlier": earlier} if earlier else {})})
        return
    lines = []
    for each in others:
        number, end = each.reader.generation, each.reader.span.last
        heading = (
            f"Generation {number}, before a disk was rolled back or restored by hand:"
        )
        lines += [Line(heading, Tone.CAUTION), *_found_lines(each)]
        lines += [
            *_advice(each, diff),
            Line("The cluster may lack these changes. To see what is gone, run"),
            Line(f"  {diff(end, number)}"),
            Line(""),
        ]
    advice = [Line(printable(each)) for each in more.lines] or _advice(own, diff)
    print_lines([*lines, *_found_lines(own), *advice])


def _select(reader: HistoryReader, since: datetime | None, limit: int) -> _Found:
    last, count, mark = deque[HistoryEntry](maxlen=limit), 0, None
    largest: list[tuple[int, int, HistoryEntry]] = []
    for each in reader.history.entries(reader.span.after):
        if reader.clock_step or not each.precedes(since):
            count += 1
            last.append(each)
            mark = each if each.marks else mark
            if each.deletes:
                keep = heapq.heappush if len(largest) < LARGEST else heapq.heappushpop
                keep(largest, (each.deletes, each.revision, each))
    deletes = [each for _, _, each in sorted(largest, reverse=True)]
    return _Found(
        reader=reader, last=last, count=count, deletes=deletes, last_mark=mark
    )


def _document(found: _Found) -> dict[str, Any]:
    reader = found.reader
    return {
        "changes": [_entry_document(each) for each in found.last],
        "count": found.count,
        "largest_deletes": [_entry_document(each) for each in found.deletes],
        "sources": [
            {"source": name, **_span_document(span)}
            for name, span in reader.sources.items()
        ],
        "missing": [_span_document(e) for e in reader.history.missing(reader.span)],
    }


def _found_lines(found: _Found) -> Iterator[Line]:
    reader = found.reader
    shown = sorted({*found.last, *found.deletes}, key=lambda each: each.revision)
    yield from _source_lines(reader, reader.history.missing(reader.span))
    yield from _history_table(shown)
    if left_out := found.count - len(shown):
        yield Line(f"{left_out:,} earlier changes are not shown: see --limit.")


def _advice(found: _Found, diff: DiffCommand) -> Iterator[Line]:
    reader = found.reader
    if (top := found.deletes[0] if found.deletes else found.last_mark) is None:
        return
    what = f"largest delete ({_keys(top.deletes)})" if top.deletes else "last deletion"
    began, said = top.revision, f"The {what} begins at revision {top.revision}"
    if top.key.startswith(ROOTS):
        began = first_mark(reader.history.entries(reader.span.after), top)
        said += f", after a mark for deletion at {began}" * (began < top.revision)
    yield Line(f"{said}. To see what is gone, run")
    yield Line(f"  {diff(began - 1, reader.generation_at(began - 1))}")
    if top.key.startswith(ROOTS):
        yield Line(
            "A deleted namespace (see --namespace) or an encrypted object may need an"
            " earlier revision.",
            Tone.CAUTION,
        )


def _source_lines(
    reader: HistoryReader, missing: Iterable[Revisions]
) -> Iterator[Line]:
    for name, span in sorted(reader.sources.items(), key=lambda each: each[1]):
        yield Line(f"Read {_revisions(span)} from the {name}.")
    for span in missing:
        if span.after > 1 and span.last - span.after >= ADDED_REVISIONS // 2:
            yield Line(
                f"The cluster was restored between revisions {span.after} and"
                f" {span.last}."
                " That may have undone changes before it."
            )
        else:
            yield Line(f"No history is available for {_revisions(span)}.", Tone.CAUTION)


def _history_table(entries: list[HistoryEntry]) -> Iterator[Line]:
    if not entries:
        yield Line("No changes were found. --since looks further back.")
    times = [entry_time(each) for each in entries]
    names = [_revisions(Revisions(e.revision - 1, e.last_revision)) for e in entries]
    widths = [max(map(len, column), default=0) for column in (times, names)]
    for each, time, name in zip(entries, times, names, strict=True):
        cells = [time.rjust(widths[0]), name.ljust(widths[1]), _what(each)]
        is_large = each.deletes >= LARGE
        text = "  ".join(filter(None, cells))
        yield Line(
            f"{'!' if is_large else ' '} {text}", Tone.BAD if is_large else Tone.PLAIN
        )
        if each.value is not None:
            yield Line(f"    {_value(each.value)}")


def entry_time(entry: HistoryEntry) -> str:
    """Empty if it is not known."""
    if entry.before is None:
        return ""
    return ("" if entry.is_exact else "before ") + local_time(entry.before)


def _what(entry: HistoryEntry) -> str:
    if entry.puts + entry.deletes == 1:
        if entry.marks:
            return f"marked for deletion {_short(entry.key)}"
        return f"{'put' if entry.puts else 'deleted'} {_short(entry.key)}"
    counts = (("deleted", entry.deletes), ("put", entry.puts))
    done = " and ".join(f"{verb} {_keys(count)}" for verb, count in counts if count)
    return f"{done}, first {_short(entry.key)}"


def _entry_document(entry: HistoryEntry) -> dict[str, Any]:
    return {
        "revision": entry.revision,
        "last_revision": entry.last_revision,
        "after": entry.after and entry.after.isoformat(),
        "before": entry.before and entry.before.isoformat(),
        "puts": entry.puts,
        "deletes": entry.deletes,
        **({} if entry.marked_at is None else {"marked_at": entry.marked_at}),
        "first_key": _base64(entry.key),
        **({} if entry.value is None else {"value": _base64(entry.value)}),
    }


def _span_document(span: Revisions) -> dict[str, int]:
    return {"first_revision": span.after + 1, "last_revision": span.last}


# -- diff -----------------------------------------------------------------------------


def print_source(past: Past, wanted: int | datetime) -> None:
    """Say on standard error which revision is meant, and where it was read."""
    point, backup = past.point, past.backup
    lines = [] if point is None else state_lines(point, wanted)
    if past.may_be_early:
        lines.append(
            "WARNING: keys may have changed between that revision and your --time."
        )
    if past.unchecked is not None:
        lines.append(
            "WARNING: an earlier generation of the cluster may have a revision with the"
            f" same number, and the check for it failed: {printable(past.unchecked)}"
        )
    source = "the cluster"
    if backup is not None:
        lines += filter(None, [backup.warning])
        log = " and the change log" * (backup.up_to is not None)
        source = f"the backups: snapshot {printable(backup.title)}{log}"
    click.echo("\n".join([*lines, f"Read {past.title} from {source}."]), err=True)


def print_value(value: bytes) -> None:
    """Write just these bytes, unless they could upset a terminal."""
    text = value.decode(errors="surrogateescape").replace("\n", "").replace("\t", "")
    if sys.stdout.isatty() and not text.isprintable():
        raise Failed("the value is binary: redirect it to a file, or into a program")
    click.echo(value, nl=False)


def _past_document(past: Past) -> dict[str, Any]:
    return {
        "revision": past.revision,
        "generation": past.generation,
        "source": "cluster" if past.backup is None else "store",
    }


def _listed(
    comparison: Comparison, counts: Counter[str]
) -> Iterator[tuple[str, Difference]]:
    """All differences but those of e2d's own keys. All are counted."""
    for kind in Kind:
        for each in comparison.differences(kind):
            counts["own" if each.is_own else kind.value] += 1
            if not each.is_own:
                yield kind.value, each


def print_diff(comparison: Comparison, past: Past, *, values: bool) -> None:
    """A line for each key, and the sums."""
    counts = Counter[str]()
    for kind, each in _listed(comparison, counts):
        ended = "  (its lease has ended)" * bool(each.lease_gone)
        sys.stdout.write(f"{kind:8} {word(each.key)}{ended}\n")
        for name, value in (("was", each.was), ("now", each.now)) if values else ():
            if value is not None:
                sys.stdout.write(f"    {name}: {_value(value)}\n")
    sums = ", ".join(f"{counts[kind.value]:,} {kind.value}" for kind in Kind)
    own = f"; {counts['own']} of e2d's own are left out" * bool(counts["own"])
    click.echo(f"Keys since {past.title}: {sums}{own}.")


def print_diff_as_json(comparison: Comparison, past: Past, *, values: bool) -> None:
    """As `print_diff`, in one document that is never whole in memory."""
    counts, separator = Counter[str](), ""
    sys.stdout.write(json.dumps(_past_document(past))[:-1] + ', "keys": [')
    for kind, each in _listed(comparison, counts):
        found = {
            "change": kind,
            "key": _base64(each.key),
            "lease_gone": bool(each.lease_gone),
        }
        if values:
            found |= {"was": _base64(each.was), "now": _base64(each.now)}
        sys.stdout.write(separator + json.dumps(found))
        separator = ", "
    sums = {name: counts[name] for name in (*(kind.value for kind in Kind), "own")}
    click.echo(f'], "counts": {json.dumps(sums)}}}')


# -- restore --------------------------------------------------------------------------

_PLANNED = {
    Fate.PUT_BACK: "Put back {keys}, deleted since",
    Fate.OVERWRITTEN: "OVERWRITE {keys}, changed since",
    Fate.REMOVED: "DELETE {keys}, added since",
    Fate.CHANGED: "Leave {keys}, changed since",
    Fate.ADDED: "Leave {keys}, added since",
    Fate.LEASE_GONE: "Leave out {keys} whose lease has ended",
    Fate.OWN: "Leave out {keys} of e2d's own",
    Fate.STALE_INDEX: "Leave out {keys} of e2db indexes, for rows changed since",
}
_WRITTEN = {
    Fate.PUT_BACK: "put back {keys}",
    Fate.OVERWRITTEN: "overwrote {keys}",
    Fate.REMOVED: "deleted {keys}",
}
_SURPRISES = {
    Fate.RACED: "Left {keys} that somebody wrote after the preview",
    Fate.LEASE_GONE: _PLANNED[Fate.LEASE_GONE].replace("Leave", "Left"),
    Fate.TOO_LARGE: "Could not write {keys}",
}


@define(eq=False)
class RestoreOutput:
    """
    Tells how a restore goes. With JSON, the words go to standard error.

    :param diff: the command that lists all keys.
    :ivar repairs: those that e2db tables need after the restore.
    """

    _past: Past
    _diff: str
    _as_json: bool = field(kw_only=True)
    _more: Addition = field(factory=Addition, kw_only=True)
    repairs: Sequence[Repair] = field(default=(), init=False)
    _undo: dict[str, object] = field(factory=dict, init=False)

    def preview(self, planned: Tally, selection: Selection, *, existed: bool) -> None:
        """
        What would be done.

        :param existed: whether any of the keys did at that revision.
        """
        lines = list(_groups(planned, _PLANNED))
        if not planned.counts[Fate.PUT_BACK] and not planned.counts[Fate.OVERWRITTEN]:
            lines.append(_why_none(selection, self._past.revision, existed=existed))
        if any(count > SHOWN for count in planned.counts.values()):
            lines.append(f"To list all keys, run: {self._diff}")
        if existed and (planned.counts[Fate.CHANGED] or planned.counts[Fate.ADDED]):
            lines.append(
                "--overwrite would also undo the changes, and delete the added keys."
            )
        if planned.writes > 1:
            lines.append(
                f"The keys are written in transactions of up to {MAX_OPERATIONS}, not"
                " all at once: clients may see a part of them."
            )
        if marked := planned.marked:
            self._more.fields["marked"] = list(map(_base64, marked[:NAMED]))
            lines.append(
                f"WARNING: {_keys(len(marked))} would come back marked for deletion,"
                " and be deleted again; try an earlier revision:"
            )
            lines += [f"  {_short(each)}" for each in marked[:SHOWN]]
        if counters := planned.counters:
            self._more.fields["counters"] = list(map(_base64, counters[:NAMED]))
            lines.append(
                f"WARNING: {_keys(len(counters))} of e2db counters would go back"
                f" to revision {self._past.revision}. Any numbers or automatic keys"
                " that were handed out since can be handed out again:"
            )
            lines += [f"  {_short(key)}" for key in counters[:SHOWN]]
        self._say(*lines, *self._more.lines, *map(str, self.repairs))

    def unchanged(self, planned: Tally, *, dry_run: bool) -> None:
        """Nothing was written."""
        self._say(
            "Nothing was changed." if planned.writes else "There is nothing to restore."
        )
        self._document(planned, dry_run=dry_run)
        if not dry_run:
            self.require_consistent()

    def require_consistent(self) -> None:
        """:raises Failed: a table needs repair."""
        if self._needs_repair():
            raise Failed("e2db tables still need the steps in the warnings above")

    def _needs_repair(self) -> bool:
        has_begun = bool(self._undo)
        return any(repair.is_failure(has_written=has_begun) for repair in self.repairs)

    def begin(self, revision: int, undo: str) -> None:
        """The first write follows."""
        self._undo = {"revision_before": revision, "undo": undo}
        self._say(
            f"The cluster is at revision {revision}. To undo this restore, run",
            f"  {undo}",
        )

    def interrupted(self, done: Tally, planned: Tally) -> None:
        """An error or Ctrl-C has ended it."""
        click.echo(
            f"Stopped after at least {done.writes:,} of {_keys(planned.writes)}. Run"
            " the same command again to write the rest.",
            err=True,
        )
        self._say(*map(str, self.repairs))

    def done(self, done: Tally) -> None:
        """All keys were tried."""
        counts = done.counts
        said = [
            text.format(keys=_keys(counts[fate]))
            for fate, text in _WRITTEN.items()
            if counts[fate]
        ]
        outcome = "Not finished" if self._needs_repair() else "Done"
        self._say(
            *_groups(done, _SURPRISES),
            f"{outcome}: {', '.join(said) or 'no key was written'}.",
            *map(str, self.repairs),
        )
        self._document(done, dry_run=False)

    def _document(self, tally: Tally, *, dry_run: bool) -> None:
        if not self._as_json:
            return
        left = (Fate.CHANGED, Fate.ADDED, Fate.LEASE_GONE, Fate.RACED, Fate.TOO_LARGE)
        print_json(
            {
                **_past_document(self._past),
                "dry_run": dry_run,
                "revision_before": None,
                "undo": None,
                **self._undo,
                **self._more.fields,
                "repairs": [asdict(repair) for repair in self.repairs],
                "counts": {fate.value: tally.counts[fate] for fate in Fate},
                "keys": {
                    fate.value: list(map(_base64, tally.keys[fate])) for fate in left
                },
            }
        )

    def _say(self, *lines: str) -> None:
        if lines:
            click.echo("\n".join(map(printable, lines)), err=self._as_json)


def _why_none(selection: Selection, revision: int, *, existed: bool) -> str:
    """The usual mistakes."""
    if existed:  # as after a restore that has succeeded
        return (
            f"No key that was deleted after revision {revision} is left to put back. If"
            " other keys are missing, look for an earlier delete in `e2d keys history`."
        )
    earlier = f"If revision {revision} is the delete, give {revision - 1}."
    key = _short(selection.key)
    if isinstance(selection, Namespace):
        return f"At that revision, there was no namespace {key}."
    if selection.is_prefix:
        return f"At that revision, no key began with {key}. {earlier}"
    hint = "for a prefix, add --prefix"
    return f"At that revision, there was no key {key}; {hint}. {earlier}"


def _groups(tally: Tally, texts: dict[Fate, str]) -> Iterator[str]:
    for fate, text in texts.items():
        if not (count := tally.counts[fate]):
            continue
        is_listed = fate is not Fate.OWN
        yield text.format(keys=_keys(count)) + (":" if is_listed else ".")
        if is_listed:
            yield from (f"  {_short(each)}" for each in tally.keys[fate][:SHOWN])
            if count > SHOWN:
                yield f"  and {count - SHOWN:,} more"
