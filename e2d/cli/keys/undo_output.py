"""
The output of ``e2d keys get`` and ``restore``, and the parts that ``diff`` and
``history`` share with them. Keys and values are escaped, or base64.
"""

from __future__ import annotations

import sys
from base64 import b64encode
from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, overload

import click
from attrs import define, field, frozen

from e2d.archive.rows import Selection
from e2d.cli.backups.options import state_lines
from e2d.cli.key_access import word
from e2d.cli.keys.repairs import Repair
from e2d.cli.terminal import Failed, print_json, print_next
from e2d.status.text import printable
from e2d.undo.kubernetes.keys import Kubernetes
from e2d.undo.past import Past
from e2d.undo.putting_back import MAX_NAMED_KEYS, MAX_OPERATIONS, Fate, Tally

if TYPE_CHECKING:
    from e2d.cli.keys import documents

SHOWN = 5
"""How many keys a restore's preview lists in each group, such as "put back"."""

_SHOWN_BYTES = 200
"""The maximum number of a key's bytes that a table or a preview shows."""


@frozen
class Addition[Fields]:
    """
    Extra output of a command about Kubernetes objects: lines, fields of the JSON, or a
    reason to refuse a restore.

    :param first: a line that precedes the preview.
    :param last: a line that follows the result.
    :param undo: the command line that undoes the newest incident.
    """

    lines: Sequence[str]
    fields: Fields
    refusal: str = ""
    first: str = ""
    last: str = ""
    undo: str = ""


def counted_keys(count: int) -> str:
    """Format a number of keys: ``1 key``, ``1,200 keys``."""
    return "1 key" if count == 1 else f"{count:,} keys"


def short_key(key: bytes) -> str:
    """Quote a key for a table or a preview, and shorten it if it is long."""
    shown = word(key[:_SHOWN_BYTES])
    return shown + "..." if len(key) > _SHOWN_BYTES else shown


def some_keys(keys: list[bytes], shown: int = 1) -> str:
    """Name the first keys, and count the rest."""
    more = f" and {len(keys) - shown:,} more" if len(keys) > shown else ""
    return ", ".join(map(word, keys[:shown])) + more


@overload
def as_base64(data: bytes) -> str: ...
@overload
def as_base64(data: bytes | None) -> str | None: ...
def as_base64(data: bytes | None) -> str | None:
    """Encode a key or a value in base64, for JSON."""
    return None if data is None else b64encode(data).decode("ascii")


def print_source(past: Past, wanted: int | datetime) -> None:
    """
    Print to standard error which past revision the keys were read at, and whether from
    etcd or the backups.
    """
    point = past.point
    backup = past.backup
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
        log = "" if backup.up_to is None else " and the change log"
        source = f"the backups: snapshot {printable(backup.title)}{log}"
    click.echo("\n".join([*lines, f"Read {past.title} from {source}."]), err=True)


def print_value(value: bytes) -> None:
    """Write a value to standard output as it is. Refuse binary data on a terminal."""
    text = value.decode(errors="surrogateescape").replace("\n", "").replace("\t", "")
    if sys.stdout.isatty() and not text.isprintable():
        raise Failed("the value is binary: redirect it to a file, or into a program")
    click.echo(value, nl=False)


def past_document(past: Past) -> documents.State:
    """The JSON fields that say which past state was read, and from where."""
    return {
        "revision": past.revision,
        "generation": past.generation,
        "source": "cluster" if past.backup is None else "store",
    }


# -- restore --------------------------------------------------------------------------

_PLANNED = {
    Fate.PUT_BACK: "Put back {keys}, deleted since",
    Fate.OVERWRITTEN: "OVERWRITE {keys}, changed since",
    Fate.REMOVED: "DELETE {keys}, added since",
    Fate.CHANGED: "Leave {keys}, changed since",
    Fate.ADDED: "Leave {keys}, added since",
    Fate.LEASE_GONE: "Leave out {keys} whose lease has ended",
    Fate.OWN: "Leave out {keys} of e2d's own",
    Fate.LEADER: "Leave out {keys} with an old leader or switchover, or two could lead",
    Fate.LOCK: "Leave out {keys} of locks or elections, which only their clients write",
    Fate.STALE_INDEX: "Leave out {keys} of e2db indexes, for rows changed since",
}
_WRITTEN = {
    Fate.PUT_BACK: "put back {keys}",
    Fate.OVERWRITTEN: "overwrote {keys}",
    Fate.REMOVED: "deleted {keys}",
}
_NOT_WRITTEN = {
    Fate.RACED: "Left {keys} that somebody wrote after the preview",
    Fate.LEASE_GONE: _PLANNED[Fate.LEASE_GONE].replace("Leave", "Left"),
    Fate.LOCK: "Left out {keys} of locks or elections",
    Fate.TOO_LARGE: "Could not write {keys}",
    Fate.RUNNING: "Pods have not stopped, so {keys} must wait",
    Fate.LOST: "Kubernetes has at once deleted, replaced or failed {keys}",
}
_DELETED_LOCK = (
    "If a lock's key was deleted by mistake, its holder does not know that, and another"
    " client may hold the lock too. Restart that holder."
)
_RESTART = (
    "Restart the clients that cache these keys without watching them, or that use them"
    " as locks."
)
_UNFINISHED = {
    Fate.TOO_LARGE: "etcd has refused keys as too large: raise its max-request-bytes"
    " (in etcd.extraArgs, if e2d runs it), and run this again",
    Fate.LOST: "restored objects did not last: `kubectl get events -A` may show why. If"
    " a controller or an operator deletes them, stop it, and run this again",
    Fate.RUNNING: "pods may still run: when `kubectl get pods` no longer shows them,"
    " run this again. Force their deletion only if their node is switched off",
    Fate.RACED: "objects were written after the preview, and were left together with"
    " their owners and dependants: run this again",
}
"""The outcomes that make a restore fail; the last one only for Kubernetes."""


@define(eq=False)
class RestoreOutput:
    """
    Prints the preview and the result of ``e2d keys restore``. If the output is JSON,
    the text for humans goes to standard error.

    :param diff: the command line that a shortened preview recommends for listing all
        affected keys; if empty, the preview lists more keys itself.
    :ivar repairs: the repairs that e2db tables need after the restore.
    """

    _past: Past
    _diff: str
    _as_json: bool = field(kw_only=True)
    _more: Addition[documents.Findings] = field(
        factory=lambda: Addition((), {}), kw_only=True
    )
    _until: int | None = field(default=None, kw_only=True)
    repairs: Sequence[Repair] = field(default=(), init=False)
    _overwrite: bool = field(default=True, init=False)
    _undo: documents.Undo | None = field(default=None, init=False)

    def preview(
        self,
        planned: Tally,
        selection: Selection,
        *,
        existed: bool,
        overwrite: bool = True,
    ) -> None:
        """
        Print what ``e2d keys restore`` would do.

        :param planned: the counts of keys, by what would happen to them.
        :param selection: the keys that the operator asked to restore.
        :param existed: whether any of the keys existed at the revision to restore.
        :param overwrite: False if only marks for deletion are overwritten.
        """
        self._overwrite = overwrite
        marks = (
            {} if overwrite else {Fate.OVERWRITTEN: "Call off the deletion of {keys}"}
        )
        lines = list(
            _groups(planned, _PLANNED | marks, SHOWN if self._diff else MAX_NAMED_KEYS)
        )
        puts = planned.counts[Fate.PUT_BACK] + planned.counts[Fate.OVERWRITTEN]
        if not (planned.writes if self._until else puts):
            revision = self._past.revision
            lines.append(_why_none(selection, revision, self._until, existed=existed))
        if self._diff and any(count > SHOWN for count in planned.counts.values()):
            lines.append(f"To list all keys, run: {self._diff} | cat")
        has_left = planned.counts[Fate.CHANGED] or planned.counts[Fate.ADDED]
        is_explained = self._until and self._more.fields  # by the recreated objects
        if existed and has_left and not is_explained:
            lines.append(
                "--overwrite would also undo the changes"
                + ("." if self._until else ", and delete the added keys.")
            )
        if planned.writes > 1 and not self._more.fields:
            lines.append(
                f"The keys are written in transactions of up to {MAX_OPERATIONS}, not"
                " all at once: clients may see a part of them."
            )
        lines += [_DELETED_LOCK] if planned.counts[Fate.LOCK] else []
        if marked := planned.marked:
            self._more.fields["marked"] = list(map(as_base64, marked[:MAX_NAMED_KEYS]))
            lines.append(
                f"WARNING: {counted_keys(len(marked))} would come back marked"
                " for deletion, and be deleted again; try an earlier revision:"
            )
            lines += [f"  {short_key(key)}" for key in marked[:SHOWN]]
        if counters := planned.counters:
            self._more.fields["counters"] = list(
                map(as_base64, counters[:MAX_NAMED_KEYS])
            )
            lines.append(
                f"WARNING: {counted_keys(len(counters))} of e2db counters would go back"
                f" to revision {self._past.revision}. Any numbers or automatic keys"
                " that were handed out since can be handed out again:"
            )
            lines += [f"  {short_key(key)}" for key in counters[:SHOWN]]
        if self._more.first:
            self._print(self._more.first)
        warnings = (str(repair) for repair in self.repairs if not repair.refused)
        self._print(*lines, *self._more.lines, *warnings)

    def unchanged(self, planned: Tally, *, dry_run: bool, again: str = "") -> None:
        """
        Report that the restore has written nothing.

        :param again: the command line that carries out a dry run's plan.
        """
        self._print(
            "Nothing was changed." if planned.writes else "There is nothing to restore."
        )
        self._document(planned, dry_run=dry_run)
        if not dry_run:
            self.require_finished(planned)
        elif again and planned.writes and not self._as_json:
            print_next("restore", again)

    def require_finished(self, done: Tally) -> None:
        """
        Check that the restore leaves nothing to do. Suspected damage does not count.

        :raises Failed: keys were not restored, or an e2db table needs repair.
        """
        if problem := self._problem(done):
            raise Failed(problem)

    def _problem(self, done: Tally) -> str:
        for fate, text in _UNFINISHED.items():
            if done.counts[fate] and (
                fate is not Fate.RACED or "kinds" in self._more.fields
            ):
                return text
        if self._needs_repair():
            return "e2db tables still need the steps in the warnings above"
        return ""

    def _needs_repair(self) -> bool:
        has_begun = bool(self._undo)
        return any(repair.is_failure(has_written=has_begun) for repair in self.repairs)

    def begin(self, revision: int, undo: str) -> None:
        """
        Print etcd's revision and the command to undo the restore. Call before any
        write.
        """
        self._undo = {"revision_before": revision, "undo": undo}
        self._print(
            f"The cluster is at revision {revision}. To undo this restore, run",
            f"  {undo}",
        )

    def missing(self, keys: list[bytes]) -> None:
        """Name the keys that the restore has deleted in order to put them back."""
        if keys:
            self._print(
                "WARNING: this restore has deleted objects, and NOT YET put them back:"
                f" {some_keys(keys, SHOWN)}."
            )

    def interrupted(self, done: Tally, planned: Tally) -> None:
        """Report how far the restore got before an error or Ctrl-C."""
        click.echo(
            f"Stopped after at least {done.writes:,} of {counted_keys(planned.writes)}."
            " Run the same command again to write the rest. To undo both runs, keep"
            " the undo command of this one.",
            err=True,
        )
        click.echo(_RESTART, err=True)
        self._print(*map(str, self.repairs), *filter(None, [self._more.last]))

    def done(self, done: Tally, *notes: str) -> None:
        """Report the result of a restore that has tried all its keys."""
        counts = done.counts
        marks = {} if self._overwrite else {Fate.OVERWRITTEN: "unmarked {keys}"}
        phrases = [
            text.format(keys=counted_keys(counts[fate]))
            for fate, text in (_WRITTEN | marks).items()
            if counts[fate]
        ]
        outcome = "Not finished" if self._problem(done) else "Done"
        self._print(
            *notes,
            *([_RESTART] if done.writes else []),
            *_groups(done, _NOT_WRITTEN, SHOWN),
            f"{outcome}: {', '.join(phrases) or 'no key was written'}.",
            *map(str, self.repairs),
            *filter(None, [self._more.last]),
        )
        self._document(done, dry_run=False)

    def _document(self, tally: Tally, *, dry_run: bool) -> None:
        if not self._as_json:
            return
        left = (Fate.CHANGED, Fate.ADDED, *_NOT_WRITTEN)
        undo: documents.Undo = self._undo or {"revision_before": None, "undo": None}
        document: documents.Restore = {
            **past_document(self._past),
            "dry_run": dry_run,
            **undo,
            **self._more.fields,
            "repairs": [repair.document() for repair in self.repairs],
            "counts": {fate.value: tally.counts[fate] for fate in Fate},
            "keys": {
                fate.value: list(map(as_base64, tally.keys[fate])) for fate in left
            },
        }
        print_json(document)

    def _print(self, *lines: str) -> None:
        if lines:
            click.echo("\n".join(map(printable, lines)), err=self._as_json)


def _why_none(
    selection: Selection, revision: int, until: int | None, *, existed: bool
) -> str:
    """Explain why a restore has no keys to put back, with hints at usual mistakes."""
    if existed and until:
        return f"No key that was deleted up to revision {until} is left to write."
    if existed:  # as after a restore that has succeeded
        return (
            f"No key that was deleted after revision {revision} is left to put back. If"
            " other keys are missing, look for an earlier delete in `e2d keys history`."
        )
    earlier = f"If revision {revision} is the delete, give {revision - 1}."
    key = short_key(selection.key)
    if isinstance(selection, Kubernetes) and selection.namespaces:
        names = " or ".join(map(word, selection.namespaces))
        return f"At that revision, there was no namespace {names}."
    if selection.is_prefix:
        return f"At that revision, no key began with {key}. {earlier}"
    hint = "for a prefix, add --prefix"
    return f"At that revision, there was no key {key}; {hint}. {earlier}"


def _groups(tally: Tally, texts: dict[Fate, str], shown: int) -> Iterator[str]:
    for fate, text in texts.items():
        if not (count := tally.counts[fate]):
            continue
        is_listed = fate is not Fate.OWN
        yield text.format(keys=counted_keys(count)) + (":" if is_listed else ".")
        if is_listed:
            yield from (f"  {short_key(key)}" for key in tally.keys[fate][:shown])
            if count > shown:
                yield f"  and {count - shown:,} more"
