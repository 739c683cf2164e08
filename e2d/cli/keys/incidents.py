"""
Renders the incidents (groups of related deletes) that ``e2d keys history`` finds in
Kubernetes, with the commands that undo them.
"""

from __future__ import annotations

import heapq
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from datetime import UTC, datetime
from operator import itemgetter
from typing import TYPE_CHECKING, NotRequired

from attrs import evolve, field, frozen

from e2d.archive.rows import Selection
from e2d.cli.backups.options import Wanted
from e2d.cli.key_access import word
from e2d.cli.keys.incident_layout import headline, when, wrapped
from e2d.cli.keys.undo_output import SHOWN, Addition, as_base64, short_key
from e2d.cli.keys.values import ValueText
from e2d.undo.history_reading import HistoryReader
from e2d.undo.key_history import Moment
from e2d.undo.kubernetes.deletions import (
    INCIDENT_GAP_SECONDS,
    Deletion,
    Edit,
    Name,
    Write,
    edits_of,
    find_deletions,
)
from e2d.undo.kubernetes.incidents import (
    LONG_RUN_SECONDS,
    Incident,
    Series,
    group,
    stem,
)
from e2d.undo.kubernetes.object_history import ObjectHistory

if TYPE_CHECKING:
    from e2d.cli.keys import documents

    class _Entry(documents.Incident):
        """An incident in the JSON. Its field ``lines`` is only for the text."""

        lines: NotRequired[list[str]]


_PLURALS = {
    b"specs": b"services",
    b"minions": b"nodes",
    b"ingress": b"ingresses",
    b"controllers": b"replicationcontrollers",
}
"""
The Kubernetes resources that have another name in etcd's keys, by that name: see
``SpecialDefaultResourcePrefixes`` in ``pkg/kubeapiserver``.
"""

_MAX_NAMED = 3
"""The maximum number of Kubernetes objects that one sentence names."""


@frozen(kw_only=True)
class IncidentReport:
    """
    Reports the incidents (groups of related deletes) in the history of Kubernetes
    objects.

    :param offer: returns a ``keys`` command, for its verb, keys and other arguments.
    :param is_brief: whether to print few changes, so that an undo stays on the screen.
    :param is_earlier: whether the cluster has been restored by hand since. The text
        then only names the incidents, which that may have undone.
    """

    reader: HistoryReader
    history: ObjectHistory
    since: datetime | None
    limit: int
    offer: Callable[[str, Selection, list[str]], str]
    is_brief: bool = False
    is_earlier: bool = False
    _older: set[Deletion] = field(factory=set, init=False)
    _newer: set[Deletion] = field(factory=set, init=False)
    _values: ValueText = field(factory=ValueText, init=False)

    def build(self) -> tuple[Addition[documents.Incidents], set[bytes]]:
        """
        Build the report of deleted and edited Kubernetes objects for ``e2d keys
        history``.

        :return: the lines and JSON fields to add to the command's output, and the names
            of the deleted namespaces whose last good revision is known.
        """
        objects = self.history.objects(self.reader.span.after)
        incidents, series, routine = group(find_deletions(objects))
        incidents = [
            incident for incident in incidents if self._concerns(incident.deletions)
        ]
        self._note_rivals(incidents)
        deleted = [self._incident(incident, series) for incident in incidents]
        steady = [
            self._series(prefix, deletions)
            for prefix, deletions in series.items()
            if self._concerns(deletions)
        ]
        edits = (
            edit
            for name, writes in self.history.objects(self.reader.span.after)
            for edit in edits_of(name, filter(self._is_in_time, writes))
            if self._is_wanted(name, edit.last)
            and not (edit.is_new and stem(name) in series)
        )
        newest = heapq.nlargest(
            self.limit + 1, edits, key=lambda edit: (not edit.is_new, edit.last)
        )
        changed = [self._edit(edit) for edit in newest[: self.limit]]
        is_limited = len(newest) > self.limit
        if self.is_earlier:
            lines = list(self._overview(deleted))
        else:
            lines = list(self._text(deleted, steady, changed, len(newest)))
            if hidden := sum(self._concerns([gone]) for gone in routine):
                lines += wrapped(
                    f"Routine deletes are not shown ({hidden:,}). For every write,"
                    " run: ",
                    self._listing(self.history.whole.key),
                )
            if unread := [
                gone
                for gone in routine
                if gone.is_encrypted and gone.is_derived and self._concerns([gone])
            ]:
                lines += wrapped(
                    f"Pods and endpoints that cannot be read are among them"
                    f" ({len(unread):,}). Users may have created some of them."
                )
        entries = sorted([*deleted, *steady, *changed], key=itemgetter("revision"))
        for entry in entries:
            del entry["lines"]
        fields: documents.Incidents = {
            "incidents": entries,
            "incidents_limited": is_limited,
            "deletions": list(self._namespaces(incidents)),
        }
        names = (
            gone.name
            for incident in incidents
            if not incident.is_cut
            for gone in incident.deletions
        )
        undos = (entry["undo"] for entry in reversed(entries) if entry["undo"])
        return Addition(lines, fields, undo=next(undos, "")), {
            name.name for name in names if name.is_namespace
        }

    def _note_rivals(self, incidents: Sequence[Incident]) -> None:
        """Find the keys that several incidents would restore."""
        last: dict[Name, Deletion] = {}
        for incident in incidents:
            missing = {
                gone.name: gone for gone in incident.restored if not gone.is_back
            }
            for name in missing.keys() & last.keys():
                self._older.add(last[name])
                self._newer.add(missing[name])
            last |= {} if incident.is_undone else missing

    def undo(self, incident: Incident) -> str:
        """The command that undoes an incident."""
        more = ["--until", str(incident.last.revision)]
        if incident.replaced or self._older.intersection(incident.declared):
            more.append("--overwrite")
        whole = self.history.whole
        selection = evolve(whole, excluded=(*whole.excluded, *incident.excluded))
        return self._command(selection, incident.first, *more)

    def _text(
        self,
        deleted: list[_Entry],
        steady: list[_Entry],
        changed: list[_Entry],
        edits: int,
    ) -> Iterator[str]:
        """The incidents in the order in which to undo them, and then the rest."""
        commands = sum(bool(entry["undo"]) for entry in deleted)
        if commands > 1:
            yield "The newest incident is first. To undo several, keep this order."
        for entry in sorted(
            deleted, key=lambda entry: (entry["undone"], -entry["revision"])
        ):
            yield from (*entry["lines"], "")
        shown = changed[:SHOWN] if commands and self.is_brief else changed
        others = sorted(shown, key=itemgetter("last_revision"), reverse=True)
        for entry in (*others, *steady):
            yield from entry["lines"]
        if edits > len(shown):
            yield "All incidents are shown, but not all changes: see --limit."

    def _overview(self, deleted: list[_Entry]) -> Iterator[str]:
        yield from (entry["lines"][0] for entry in reversed(deleted[-SHOWN:]))
        if earlier := deleted[:-SHOWN]:
            yield f"and {len(earlier):,} earlier incidents"
        yield from wrapped(
            "For all its deletions and changes, run: ",
            self.offer("history", self.history.selection, self._same_history),
        )

    def _is_wanted(self, name: Name, at: Moment | None) -> bool:
        since = None if self.reader.clock_step else self.since
        is_old = since and at and at.before and at.before < since.timestamp()
        return not is_old and self.history.selection.has(name.key)

    def _is_in_time(self, write: Write) -> bool:
        return write.at.revision <= self.reader.until

    def _concerns(self, deletions: Sequence[Deletion]) -> bool:
        return any(
            self._is_wanted(gone.name, gone.ended or gone.back)
            and gone.began.revision <= self.reader.until
            for gone in deletions
        )

    @property
    def _same_history(self) -> list[str]:
        generation = Wanted(None, self.reader.generation).arguments
        after, last = self.reader.span
        until = ["--until", str(self.reader.until)] if self.reader.until < last else []
        return ["--since", str(after + 1), *until, *generation]

    def _listing(self, prefix: bytes) -> str:
        """The ``e2d keys history`` command that lists each write below a prefix."""
        keys = Selection(prefix, is_prefix=True)
        return self.offer("history", keys, self._same_history)

    def _command(self, selection: Selection, first: Moment, *more: str) -> str:
        good = first.revision - 1
        at = Wanted(good, self.reader.generation_at(good))
        return self.offer("restore", selection, [*at.arguments, *more])

    def _series(self, prefix: bytes, steady: Sequence[Deletion]) -> _Entry:
        text = (
            f"steadily created and deleted: {short_key(prefix)}*, {len(steady):,} times"
        )
        label, listing = "list them: ", self._listing(prefix)
        entry = _entry("series", steady[0].began, steady[-1].began, text)
        lines = wrapped(f"{when(steady[-1].began)}  {text}")
        lines += wrapped("  " + label, listing)
        return entry | {"notes": [label + listing], "lines": lines}

    def _incident(self, incident: Incident, series: Series) -> _Entry:
        first = incident.first
        counts = _counts(
            [
                gone
                for gone in incident.deletions
                if gone.created.revision < first.revision
            ]
        )
        entry = _entry("deleted", first, incident.last, "deleted " + _summary(counts))
        causes = _titles(incident.causes)
        began = f"It began with {causes}."
        notes = list(self._notes(incident))
        entry |= {
            "deleted": counts,
            "undone": incident.is_undone,
            "terminating": len(self._terminating(incident)),
            "notes": [began, *notes],
        }
        doubts: list[tuple[str, str]] = []  # each with its command, or ""
        if not entry["undone"]:
            entry["undo"] = None if incident.is_cut else self.undo(incident)
            plain = (*self._open_ends(incident), *self._doubts(incident, series))
            doubts = [(text, "") for text in plain]
            doubts += self._further_commands(incident)
            entry["doubts"] = [text + command for text, command in doubts]
        top = _headline(incident)
        below = [] if top.endswith(causes) else [began]
        if len(incident.deletions) > 1:
            below.append(entry["summary"])
        lines = [line for text in below + notes for line in wrapped("  " + text)]
        if entry["undo"]:
            lines.append("  undo: " + entry["undo"])
        for text, command in doubts:
            lines += wrapped("  caution: " + text, command)
        return entry | {"lines": [top, *lines]}

    def _terminating(self, incident: Incident) -> list[Deletion]:
        """The deletions that are known not to have ended: a gap may hide an end."""
        gaps = self.history.missing(self.reader.span)
        known = gaps[-1].last if gaps else 0
        return [gone for gone in incident.terminating if gone.began.revision > known]

    def _notes(self, incident: Incident) -> Iterator[str]:
        if incident.is_undone:
            lost = [gone for gone in incident.causes if gone.is_lost_again]
            yield (
                f"This was undone, but a later incident deleted {_titles(lost)} again."
                if lost
                else "This has been undone."
            )
            return
        if waiting := self._terminating(incident):
            yield f"This incident is NOT OVER. Still terminating: {_titles(waiting)}."
        if replaced := incident.replaced:
            yield (
                "--overwrite replaces what was created again"
                f" ({_summary(_counts(replaced))})."
            )

    def _open_ends(self, incident: Incident) -> Iterator[str]:
        span = self.reader.span
        moment = self.history.moment
        if cut := [gone for gone in incident.declared if gone.is_cut]:
            yield (
                f"the deletion of {_titles(cut)} began earlier: --since looks further"
                " back"
            )
        elif span.after > 1 and moment(span.after).is_near(
            incident.first, INCIDENT_GAP_SECONDS
        ):
            yield "it may have begun earlier: --since looks further back"
        for after, last in self.history.missing(span):
            if incident.may_reach(moment(after + 1), moment(last)):
                yield (
                    f"a part may be in revisions {after + 1} to {last}, which are not"
                    " available"
                )
        if incident.last.is_near(self.reader.end, INCIDENT_GAP_SECONDS):
            yield "it is at the end of the history, and may still be going on"
        last_cause = max(gone.certain for gone in incident.causes)
        if not incident.first.is_exact:
            yield (
                "there are no exact times, so it is grouped by revisions: check the"
                " preview"
            )
        elif not incident.first.is_near(last_cause, LONG_RUN_SECONDS):
            yield (
                "it lasted minutes, so it may include unrelated deletes: run the"
                " history again with --exclude PREFIX for those"
            )

    def _doubts(self, incident: Incident, series: Series) -> Iterator[str]:
        spaces = {gone.name.namespace for gone in incident.deletions}
        for prefix, steady in series.items():
            if steady[0].name.namespace in spaces and incident.touches(
                steady[0].began, steady[-1].began
            ):
                yield f"the steady deletes of {short_key(prefix)}* are not part of it"
        for deletions, text in (
            (
                [gone for gone in incident.causes if gone in self._newer],
                "an earlier incident has an older {}: if its undo was interrupted, run"
                " that again instead",
            ),
            (incident.strays, "the command also puts back {}, which may be unrelated"),
            (
                incident.rotated,
                "the command leaves {}, deleted and replaced at once: if that was the"
                " same mistake, undo it too (--kubernetes lists it)",
            ),
            (
                incident.unsure,
                "an encrypted put may have edited {}, or prepared the delete: check"
                " the result",
            ),
        ):
            if deletions:
                yield text.format(_titles(deletions))

    def _further_commands(self, incident: Incident) -> Iterator[tuple[str, str]]:
        originals = {gone.name: gone for gone in incident.restored}
        inexact = []
        for gone, end in incident.inexact.items():
            if originals.get(gone.name, gone) is gone:
                inexact.append((gone, end))
            else:  # the restored dependents need the UID of the original
                yield (
                    "the undo brings back the original, not its brief replacement: "
                    + _key_before(gone.name, end),
                    "",
                )
        for gone, end in inexact[:SHOWN]:
            reason = (
                "was scaled to zero or lost a finalizer earlier, which the undo keeps"
                if end.revision < incident.first.revision
                else "was created or edited during the incident, which the undo misses"
            )
            alone = Selection(gone.name.key, is_prefix=False)
            yield (
                f"{_title(gone.name)} {reason}. To fix that, run afterwards: ",
                self._command(alone, end, "--overwrite"),
            )
        if rest := inexact[SHOWN:]:
            keys = ", ".join(_key_before(gone.name, end) for gone, end in rest)
            yield "these need such a command too: " + keys, ""

    def _edit(self, edit: Edit) -> _Entry:
        verb = "created" if edit.is_new else "changed"
        times = f" {edit.times:,} times" if edit.times > 1 else ""
        author = f", by {edit.manager}" if edit.manager else ""
        text = f"{verb} {_title(edit.name)}{times}{author}"
        lines = wrapped(f"{when(edit.last)}  {text}")
        if not edit.is_new:
            before = "before: " + _key_before(edit.name, edit.first)
            text += "; " + before
            lines += wrapped("  " + before)
        entry = _entry(verb, edit.first, edit.last, text)
        put = next(self.history.revisions(edit.last.revision - 1))
        if put.value is not None and put.key == edit.name.key:
            entry |= {
                "value": as_base64(put.value),
                "notes": self._values.of(put.value, 0).split("\n"),
            }
        return entry | {
            "key": as_base64(edit.name.key),
            "manager": edit.manager or None,
            "lines": [*lines, *("  " + line for line in entry["notes"])],
        }

    def _namespaces(
        self, incidents: Sequence[Incident]
    ) -> Iterator[documents.DeletedNamespace]:
        for incident in incidents:
            for gone in incident.deletions:
                if gone.name.key in self.history.selection.own_keys:
                    is_cut = incident.is_cut
                    yield {
                        "namespace": gone.name.name.decode(),
                        "last_good_revision": None
                        if is_cut
                        else incident.first.revision - 1,
                        "doubt": next(self._open_ends(incident)) if is_cut else None,
                    }


def _entry(kind: str, first: Moment, last: Moment, summary: str) -> _Entry:
    began, ended = (
        datetime.fromtimestamp(at.before, UTC) if at.before else None
        for at in (first, last)
    )
    return {
        "type": kind,
        "revision": first.revision,
        "last_revision": last.revision,
        "began_by": began.isoformat() if began else None,
        "ended_by": ended.isoformat() if ended else None,
        "exact": first.is_exact and last.is_exact,
        "summary": summary,
        "undo": None,
        "notes": [],
        "doubts": [],
    }


def _headline(incident: Incident) -> str:
    cause, *others = incident.causes
    title = _title(cause.name)
    if cause.name.is_release and cause.began != cause.ended:  # it was uninstalled
        release = cause.name.name.removeprefix(b"sh.helm.release.v1.")
        name = cause.name.namespace + b"/" + release.rpartition(b".")[0]
        title = "Helm release " + short_key(name)
    more = f" and {len(others):,} more" if others else ""
    return headline(incident.first, "deleted " + title, more)


def _counts(deletions: Sequence[Deletion]) -> dict[str, Counter[str]]:
    """The numbers of deleted objects, by namespace and resource."""
    counts = defaultdict[str, Counter[str]](Counter)
    for name in sorted({gone.name for gone in deletions}):
        counts[short_key(name.namespace) if name.namespace else ""][_plural(name)] += 1
    return counts


def _summary(counts: dict[str, Counter[str]]) -> str:
    def listed(kinds: Counter[str]) -> str:
        return ", ".join(
            f"{count:,} {_singular(kind) if count == 1 else kind}"
            for kind, count in kinds.items()
        )

    parts = [f"in {name}: {listed(counts[name])}" for name in sorted(counts) if name]
    if len(parts) > SHOWN + 1:
        parts[SHOWN:] = [f"in {len(parts) - SHOWN:,} more namespaces"]
    if "" in counts:
        parts.append(("and " if parts else "") + listed(counts[""]))
    return "; ".join(parts)


def _plural(name: Name) -> str:
    last = name.resource.rpartition(b"/")[2]
    return short_key(_PLURALS.get(last, last))


def _singular(plural: str) -> str:
    if plural == "endpoints":
        return plural
    if plural.endswith("ies"):
        return plural.removesuffix("ies") + "y"
    return plural.removesuffix("es" if plural.endswith("sses") else "s")


def _title(name: Name) -> str:
    inside = name.namespace + b"/" if name.namespace and not name.is_namespace else b""
    return f"{_singular(_plural(name))} {short_key(inside + name.name)}"


def _key_before(name: Name, write: Moment) -> str:
    """
    Format a Kubernetes object's full etcd key with the revision just before ``write``.
    """
    return f"{word(name.key)} at revision {write.revision - 1}"


def _titles(deletions: Sequence[Deletion]) -> str:
    named = ", ".join(_title(gone.name) for gone in deletions[:_MAX_NAMED])
    others = len(deletions) - _MAX_NAMED
    return f"{named} and {others:,} more" if others > 0 else named
