"""Draws the status page's graphs of this node's etcd in the last hour."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from math import floor, inf, log10

from twisted.web.template import Tag

from e2d.api.page.elements import element, quiet, section
from e2d.status.performance import SAMPLE_SECONDS, Sample
from e2d.status.text import format_size

_GAP_SECONDS = 2 * SAMPLE_SECONDS - 1
"""
The longest gap between two samples that a graph bridges with a line.

A longer gap means that a sample is missing.
"""

_LONG_SPAN_SECONDS = 3600
"""The period that the status page's graphs normally cover."""

_SHORT_SPAN_SECONDS = 600
"""The period that the status page's graphs cover while all samples fit into it."""

_TICK_SECONDS = {_SHORT_SPAN_SECONDS: 120, _LONG_SPAN_SECONDS: 900}


def graphs_section(samples: Sequence[Sample], now: datetime) -> Tag:
    """Render graphs of writes, disk latency and database size."""
    by_age = {(now - sample.at).total_seconds(): sample for sample in samples}
    span = (
        _LONG_SPAN_SECONDS
        if max(by_age, default=0) > _SHORT_SPAN_SECONDS
        else _SHORT_SPAN_SECONDS
    )
    shown = [(age, sample) for age, sample in by_age.items() if 0 <= age <= span]
    writes = {age: sample.writes_per_second for age, sample in shown}
    syncs = {age: sample.sync_seconds for age, sample in shown}
    sizes = {age: sample.database_bytes for age, sample in shown}
    graphs = (
        _graph("Puts and deletes", writes, _rate_text, span, now),
        _graph("Disk sync (p99, at most)", syncs, _latency_text, span, now),
        _graph("Database", sizes, format_size, span, now),
    )
    period = quiet(f"This node's etcd in the last {span // 60} minutes. Times are UTC.")
    return section("History", element("div", graphs, class_="cards"), aside=period)


def _rate_text(rate: float) -> str:
    return f"{rate:,.1f}".removesuffix(".0") + "/s"


def _latency_text(seconds: float) -> str:
    return f"{seconds * 1000:,.0f} ms"


def _graph(
    title: str,
    by_age: Mapping[float, float | None],
    text: Callable[[float], str],
    span: int,
    now: datetime,
) -> Tag:
    """
    Render a line graph, with the latest value and the peak in its caption.

    :param by_age: the values by their age in seconds, oldest first; None leaves a gap.
    :param text: formats a value.
    :param span: the number of seconds that the graph covers.
    """
    peak = max(filter(None, by_age.values()), default=0)
    top = _round_up(peak or 1)
    line = ""
    last_age = inf
    latest = "no data"
    for age, value in by_age.items():
        if value is not None:
            point = f"{span - age:.0f} {100 - 100 * value / top:.0f}"
            # "h0" makes a dot of a point that has no neighbour.
            line += f"L{point}" if 0 < last_age - age <= _GAP_SECONDS else f"M{point}h0"
        last_age = inf if value is None else age
        latest = "no data" if value is None or age > _GAP_SECONDS else text(value)
    picture = element(
        "svg",
        _level("0", "100%", "tick"),
        _level(text(top), "0", "grid") if line else None,
        element("line", y2="100%", class_="tick"),
        _times(span, now),
        element(
            "svg",
            element("path", d=line),
            viewBox=f"0 0 {span} 100",
            preserveAspectRatio="none",
        ),
        aria_hidden="true",
    )
    peak_label = quiet(f" peak {text(peak)}") if line else None
    caption = element("figcaption", f"{title} ", element("b", latest), peak_label)
    return element("figure", caption, picture, class_="graph")


def _round_up(value: float) -> float:
    """The next of 1, 2, 5, 10, 20 and so on, also below 1, for the top of an axis."""
    unit = 10.0 ** floor(log10(value))
    return next(step * unit for step in (1, 2, 5, 10) if step * unit >= value)


def _level(label: str, y: str, style: str) -> list[Tag]:
    """Draw a horizontal line, with its value at the left."""
    return [
        element("line", x2="100%", y1=y, y2=y, class_=style),
        element("text", label, x="-6", y=y, dy="4", text_anchor="end"),
    ]


def _times(span: int, now: datetime) -> Iterator[Tag]:
    """Draw a vertical line at each round time of the clock, with that time below it."""
    step = _TICK_SECONDS[span]
    for age in range(int(now.timestamp()) % step, span + 1, step):
        x = f"{100 - 100 * age / span:.1f}%"
        label = f"{now - timedelta(seconds=age):%H:%M}"
        yield element("line", x1=x, x2=x, y2="100%", class_="grid")
        yield element("text", label, x=x, y="100%", dy="16", text_anchor="middle")
