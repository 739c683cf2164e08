"""The "Backups" section of the status page, which shows whether the data is safe."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta

from attrs import evolve

from twisted.web.template import Tag

from e2d.advice import Advice, Command
from e2d.api.page.elements import (
    Content,
    age_text,
    ago,
    element,
    facts,
    marked,
    quiet,
    section,
    state,
)
from e2d.api.page.timeline import LATE_SECONDS, Hole, current_spans, draw, holes_of
from e2d.cluster.wording import duration_text
from e2d.status.document import Drill, Snapshots, Status
from e2d.status.health import lacks_address
from e2d.status.sentences import (
    copy_text,
    doubt_rows,
    lacks_first_snapshot,
    loss_phrases,
    why_no_writer,
)
from e2d.status.text import format_size, format_time
from e2d.status.timeline import RestorableSpan, Timeline
from e2d.status.verdict import Tone

_MAX_HOLES_LISTED = 3
_MAX_LISTING_AGE = timedelta(minutes=1)


def backups_section(status: Status, timeline: Timeline | None, *, warned: bool) -> Tag:
    """
    Render the status page's "Backups" section.

    :param warned: whether the cluster's health summary casts doubt on the backups.
    """
    snapshots = status.snapshots
    now = status.at
    if snapshots is None or timeline is None:
        words = "This node takes no backups: snapshot.file is not set."
        if lacks_address(status):
            words = "The backups are not known until this node has its address."
        return section("Backups", aside=state(Tone.CAUTION, words))
    if status.loop.problem is not None:
        snapshots = evolve(snapshots, loss_seconds=None)  # the value is stale
    spans = list(timeline.spans)
    if not _is_listing_stale(timeline, now):
        spans = current_spans(timeline, snapshots, status.recovery.generation, now)
    holes = list(holes_of(spans, snapshots, now))
    drill = snapshots.drill
    agent = status.agent
    is_cut_off = status.cluster.denied or (agent and agent.others is None)
    can_tell = status.ready and not status.cluster.denied
    restored = status.recovery.restored_generation
    remarks = [element("li", text) for text in _remarks(timeline, holes, restored, now)]
    remarks += [element("li", marked(row)) for row in doubt_rows(status)]
    deleted = status.many_keys_deleted
    deleted_at = deleted.deleted_at if deleted else None
    return section(
        "Backups",
        draw(timeline, spans, holes, list(_drill_marks(drill)), now, deleted_at),
        facts(
            ("Can be restored", _restorable(timeline, spans, now)),
            ("Change log", None if is_cut_off else _change_log(status, snapshots)),
            ("Newest snapshot", _newest(status, timeline)),
            ("Encrypted", _encrypted(snapshots)),
            ("Copy", copy_text(snapshots.copy) if snapshots.copy else "not configured"),
            ("Drill", _drill(drill, now) if can_tell or _has_run(drill) else None),
        ),
        element("ul", remarks, class_="rows note") if remarks else None,
        aside=_total_loss(status, snapshots, timeline, warned=warned),
    )


def _is_listing_stale(timeline: Timeline, now: datetime) -> bool:
    listed_at = timeline.listed_at
    return (
        listed_at is None
        or now - listed_at > _MAX_LISTING_AGE
        or timeline.problem is not None
    )


def _is_empty(timeline: Timeline) -> bool:
    return bool(timeline.listed_at and not (timeline.snapshots or timeline.problem))


def _total_loss(
    status: Status, snapshots: Snapshots, timeline: Timeline, *, warned: bool
) -> Tag:
    phrases = loss_phrases(snapshots)
    caveat = snapshots.no_promise
    if caveat and phrases is None:
        tone = Tone.BAD if snapshots.newest else Tone.CAUTION
        return state(tone, f"{caveat[0].upper()}{caveat[1:]}.")
    if phrases is None:
        return state(
            Tone.UNKNOWN, "The cost of a total loss is not known on this node."
        )
    if _is_empty(timeline):  # the rest of the status follows in a moment
        return state(Tone.BAD, "The store lists no snapshot of this cluster.")
    lost_writes, restore_time = phrases
    wait: Content = [". The restore would take ", element("b", restore_time)]
    return state(
        Tone.CAUTION if warned or caveat or timeline.problem else Tone.GOOD,
        "If all machines failed now, you would lose ",
        element("b", lost_writes),
        None if status.agent else wait,
        f". But {caveat}." if caveat else ".",
    )


def _restorable(
    timeline: Timeline, spans: Sequence[RestorableSpan], now: datetime
) -> Content:
    if timeline.listed_at is None:
        return (
            None
            if timeline.problem
            else quiet("not known yet: the store is being listed")
        )
    words = (
        _stored_text(timeline, spans, now)
        if timeline.snapshots
        else state(Tone.BAD, "nothing")
    )
    as_of = quiet(" (as listed ", ago(timeline.listed_at, now), ")")
    return [words, as_of if _is_listing_stale(timeline, now) else None]


def _remarks(
    timeline: Timeline, holes: Sequence[Hole], restored: int | None, now: datetime
) -> Iterator[Content]:
    if timeline.problem is not None:
        yield state(
            Tone.UNKNOWN, "Cannot list the store: ", marked(str(timeline.problem))
        )
    for hole in reversed(holes[-_MAX_HOLES_LISTED:]):
        yield _hole(hole, restored, now)
    if len(holes) > _MAX_HOLES_LISTED:
        yield quiet(
            marked(Advice(Command("e2d snapshot list"), " shows the older holes."))
        )


def _stored_text(
    timeline: Timeline, spans: Sequence[RestorableSpan], now: datetime
) -> str:
    oldest = age_text(min(snapshot.taken_at for snapshot in timeline.snapshots), now)
    count = len(timeline.snapshots)
    words = (
        f"{count} snapshots, the oldest from {oldest}" if count > 1 else "1 snapshot"
    )
    if not spans:
        return words
    first = age_text(spans[-1].first_at, now)
    last = spans[-1].last_at
    end = "now" if last >= now else f"the last stored change, {age_text(last, now)}"
    return f"every revision from {first} until {end}; {words}"


def _hole(hole: Hole, restored: int | None, now: datetime) -> Content:
    first = f"{format_time(hole.first_at)} ({age_text(hole.first_at, now)})"
    if hole.last_at == now:
        return state(Tone.BAD, f"Hole: nothing has been stored since {first}.")
    lasted = duration_text((hole.last_at - hole.first_at).total_seconds())
    words = f"Hole of {lasted} from {first}"
    if hole.begins is not None:
        if hole.begins == restored:
            return quiet(f"{words}, when the cluster was restored.")
        return quiet(f"{words}, when generation {hole.begins} began.")
    return state(Tone.CAUTION, f"{words}, after revision {hole.after}.")


def _change_log(status: Status, snapshots: Snapshots) -> Content:
    changes = snapshots.changes
    if changes is None:
        return "off"
    if changes.writer is None:
        return state(Tone.CAUTION, why_no_writer(status))
    words: Content = ["written by ", element("bdi", changes.writer)]
    is_late = (snapshots.loss_seconds or 0) > LATE_SECONDS
    return state(Tone.CAUTION, words, ", but not up to date") if is_late else words


def _newest(status: Status, timeline: Timeline) -> Content:
    recorded = status.snapshots.newest if status.snapshots else None
    listed = next(reversed(timeline.snapshots), None)
    is_listing_ahead = listed and recorded and listed.taken_at > recorded.taken_at
    newest = listed if is_listing_ahead else recorded or listed
    if newest is None:
        return "none yet" if lacks_first_snapshot(status) else None
    details = f"revision {newest.revision}"
    if _is_empty(timeline):
        details = "but the store does not list it"
    elif recorded and newest is recorded:
        details += f", {format_size(recorded.stored_bytes)}"
    return [ago(newest.taken_at, status.at), ", ", quiet(details)]


def _encrypted(snapshots: Snapshots) -> Content:
    if snapshots.encrypted is None:
        return None
    words = "yes" if snapshots.encrypted else state(Tone.CAUTION, "no")
    return [words, " ", quiet("(the newest snapshot)")]


def _has_run(drill: Drill | None) -> bool:
    return drill is None or drill.ended_at is not None


def _drill(drill: Drill | None, now: datetime) -> Content:
    if drill is None:
        return "off"
    if drill.problem is not None:
        return state(Tone.BAD, "the last trial restore failed")
    if drill.verified is None:
        return "skipped" if drill.skipped else "no trial restore yet"
    passed: Content = ["a trial restore passed ", ago(drill.verified.at, now)]
    if drill.verified.keys_compared is False:
        passed = [passed, ", without a comparison of the keys"]
    return [passed, "; the last was skipped" if drill.skipped else None]


def _drill_marks(drill: Drill | None) -> Iterator[tuple[datetime, Tone]]:
    if drill is not None and drill.verified is not None:
        yield drill.verified.at, Tone.GOOD
    if drill is not None and drill.problem is not None and drill.ended_at is not None:
        yield drill.ended_at, Tone.BAD
