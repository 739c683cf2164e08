"""
Draws the status page's timeline of restorable backups, on an axis that ends now.

The axis is logarithmic, as the retention is: the last seconds and the last weeks both
have room on it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from itertools import pairwise
from math import log1p

from attrs import evolve, frozen

from twisted.web.template import Tag

from e2d.api.page.elements import element, icon
from e2d.status.document import Snapshots
from e2d.status.timeline import RestorableSpan, Timeline
from e2d.status.verdict import Tone

_DAY = 86400
_TICKS = {
    60: "1 min",
    600: "10 min",
    3600: "1 h",
    _DAY: "1 d",
    7 * _DAY: "7 d",
    60 * _DAY: "60 d",
    730 * _DAY: "2 y",
}
_LINEAR_SECONDS = 20
"""
The age in seconds below which the backup timeline's logarithmic axis is roughly linear.
"""

_USUAL_LAG_SECONDS = 20.0
"""
The backup lag in seconds up to which the status page's timeline shows the backup as up
to date.

Any healthy node reports a lag of this size.
"""

LATE_SECONDS = 30.0
"""
The backup lag in seconds above which the status page's timeline shows the latest
changes as not backed up.

The node that writes the backup change log then warns, too.
"""

_LISTING_LAG = timedelta(seconds=10)
"""The time by which the change log may trail a new snapshot in a listing."""


@frozen(kw_only=True)
class Hole:
    """
    A period whose revisions are missing from the change log.

    :param after: the last revision before it.
    :param begins: the generation that begins after it, if that is a new one.
    """

    first_at: datetime
    last_at: datetime
    after: int
    begins: int | None = None


def current_spans(
    timeline: Timeline, snapshots: Snapshots, generation: int | None, now: datetime
) -> list[RestorableSpan]:
    """
    The periods to which the change log can restore the cluster.

    They come from a listing of the snapshot store. While a node writes the log, the
    last one may be extended to the present, less any unusual backup lag in the node's
    status. That is because the listing is older than the status, and an idle cluster
    stores nothing.
    """
    spans = list(timeline.spans)
    loss = snapshots.loss_seconds
    own_snapshots = [
        snapshot for snapshot in timeline.snapshots if snapshot.generation == generation
    ]
    is_logged = snapshots.changes is not None and snapshots.changes.writer is not None
    if loss is None or not is_logged or not own_snapshots or timeline.listed_at is None:
        return spans
    newest = own_snapshots[-1]
    is_settled = newest.taken_at < timeline.listed_at - _LISTING_LAG
    if (
        not spans
        or spans[-1].generation != generation
        or (is_settled and spans[-1].last_revision < newest.revision)
    ):
        spans.append(
            RestorableSpan(
                generation=newest.generation,
                first_revision=newest.revision,
                first_at=newest.taken_at,
                last_revision=newest.revision,
                last_at=newest.taken_at,
            )
        )
    behind = timedelta(seconds=loss if loss > _USUAL_LAG_SECONDS else 0)
    reached = max(spans[-1].last_at, now - behind)
    return [*spans[:-1], evolve(spans[-1], last_at=reached)]


def holes_of(
    spans: Sequence[RestorableSpan], snapshots: Snapshots, now: datetime
) -> Iterator[Hole]:
    """Yield the gaps between ``spans``, and one up to ``now`` if the log lags."""
    for before, after in pairwise(spans):
        yield Hole(
            first_at=min(before.last_at, after.first_at),
            last_at=after.first_at,
            after=before.last_revision,
            begins=None if before.generation == after.generation else after.generation,
        )
    loss = snapshots.loss_seconds or 0.0
    if spans and snapshots.changes is not None and loss > LATE_SECONDS:
        since = max(spans[-1].last_at, now - timedelta(seconds=loss))
        yield Hole(first_at=since, last_at=now, after=spans[-1].last_revision)


@frozen
class _Axis:
    now: datetime
    seconds: int

    def percent(self, moment: datetime) -> float:
        age = min(self.seconds, max(0.0, (self.now - moment).total_seconds()))
        whole = log1p(self.seconds / _LINEAR_SECONDS)
        return round(100 - 100 * log1p(age / _LINEAR_SECONDS) / whole, 1)

    def bar(self, first: datetime, last: datetime, name: str) -> Tag:
        """
        Draw a bar on the backup timeline between two times, always wide enough to be
        visible.
        """
        width = max(0.6, self.percent(last) - self.percent(first))
        left = min(self.percent(first), 100 - width)
        return element(
            "rect",
            x=f"{left:.1f}%",
            width=f"{width:.1f}%",
            y="24",
            height="18",
            class_=name,
        )

    def ticks(self) -> Iterator[Tag]:
        for age, label in {0: "now", **_TICKS}.items():
            if age <= self.seconds:
                x = f"{self.percent(self.now - timedelta(seconds=age))}%"
                anchor = {0: "end", self.seconds: "start"}.get(age, "middle")
                words = f"{label} ago" if age == self.seconds else label
                yield element("line", x1=x, x2=x, y1="42", y2="47", class_="tick")
                yield element("text", words, x=x, y="61", text_anchor=anchor)


def draw(
    timeline: Timeline,
    spans: Sequence[RestorableSpan],
    holes: Sequence[Hole],
    drills: Sequence[tuple[datetime, Tone]],
    now: datetime,
    deleted_at: datetime | None = None,
) -> Tag:
    """
    Draw the backup timeline and its legend. The text beside it has the same facts.

    :param spans: the periods that can be restored.
    :param holes: the periods that cannot.
    :param drills: the time of each drill, and the style in which to mark it.
    :param deleted_at: the time of a recent mass delete.
    """
    taken = [snapshot.taken_at for snapshot in timeline.snapshots]
    oldest = min([*taken, *(at for at, _tone in drills), deleted_at or now])
    age = max(600.0, (now - oldest).total_seconds())
    axis = _Axis(
        now, min((tick for tick in _TICKS if tick >= age), default=max(_TICKS))
    )
    positions = sorted({round(2 * axis.percent(taken_at)) / 2 for taken_at in taken})
    stripes = element(
        "pattern",
        element("rect", width="2.5", height="6"),
        id="stripes",
        width="6",
        height="6",
        patternUnits="userSpaceOnUse",
        patternTransform="rotate(45)",
    )
    picture = element(
        "svg",
        element("defs", stripes),
        element("rect", width="100%", y="24", height="18", class_="track"),
        (axis.bar(span.first_at, span.last_at, "span") for span in spans),
        (axis.bar(hole.first_at, hole.last_at, "hole") for hole in holes),
        (
            element("circle", cx=f"{x}%", cy="33", r="4", class_="point")
            for x in positions
        ),
        (_drill_mark(axis.percent(at), tone) for at, tone in drills),
        _delete_mark(f"{axis.percent(deleted_at)}%", "19", "47")
        if deleted_at
        else None,
        axis.ticks(),
        class_="timeline",
        role="img",
        aria_label="Time line of the backups. The list below has the same facts.",
    )
    legend = _legend(has_holes=bool(holes), has_delete=bool(deleted_at))
    return element("figure", picture, legend)


def _delete_mark(x: str, top: str, bottom: str) -> Tag:
    return element("line", x1=x, x2=x, y1=top, y2=bottom, class_="deleted")


def _drill_mark(percent: float, tone: Tone) -> Tag:
    shape = icon(tone)
    shape.attributes.update(x="-8", y="3", width="16", height="16")
    x, anchor = ("12", "start") if percent < 50 else ("-12", "end")  # noqa: PLR2004 - the middle
    label = element("text", "drill", x=x, y="15", text_anchor=anchor)
    return element("svg", shape, label, x=f"{percent}%", class_="drill")


def _legend(*, has_holes: bool, has_delete: bool) -> Tag:
    def sample(shape: Tag, words: str) -> Tag:
        return element(
            "span", element("svg", shape, aria_hidden="true", class_="sample"), words
        )

    return element(
        "figcaption",
        element(
            "span", "Logarithmic scale: older times are closer together", class_="scale"
        ),
        sample(
            element("rect", width="16", height="12", class_="span"), "every revision"
        ),
        sample(element("circle", cx="8", cy="6", r="4", class_="point"), "snapshot"),
        sample(element("rect", width="16", height="12", class_="hole"), "hole")
        if has_holes
        else None,
        sample(_delete_mark("8", "0", "12"), "many keys deleted")
        if has_delete
        else None,
    )
