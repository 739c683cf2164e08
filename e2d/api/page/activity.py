"""The bottom of the status page: certificates, running jobs and recent events."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta

from twisted.web.template import Tag

from e2d.advice import joined
from e2d.api.page.elements import (
    Content,
    ago,
    element,
    facts,
    marked,
    meter,
    quiet,
    section,
    state,
)
from e2d.model.codes import Code
from e2d.model.events import EventKind
from e2d.status import sentences
from e2d.status.document import Status, turn_of
from e2d.status.events import Event
from e2d.status.text import format_days_left
from e2d.status.verdict import Tone

EVENTS_SHOWN = 6


def agent_section(status: Status) -> Tag | None:
    """Render the status page's "Agent" section; None unless this is a backup agent."""
    rows = list(sentences.agent_facts(status, status.agent)) if status.agent else []
    return section("Agent", facts(*rows)) if rows else None


def certificates_section(status: Status) -> Tag:
    """
    Render the status page's section on the expiry of certificates.

    It lists each certificate of this node, and the first to expire of each other node.
    """
    own = [
        ("CA" if certificate.kind == "ca" else certificate.kind, certificate.expires_at)
        for certificate in status.certificates
    ]
    others = [
        (node.name, node.summary.certificates_expire_at if node.summary else None)
        for node in status.other_nodes
    ]
    others = [(name, at) for name, at in others if at or own]
    rows = [
        (f"{prefix}{', '.join(names)}", words)
        for prefix, times in (("", own), ("on ", others))
        for words, names in _by_time_left(times, status.at).items()
    ]
    # A day may be much or little, so only the daemons know whether it is too soon.
    warned = status.warning_nodes(Code.CERTIFICATE_FAULT)
    if rows:
        aside = state(Tone.CAUTION, "see the warning") if warned else None
        return section("Certificates", facts(*rows), aside=aside)
    uses_tls = status.etcd.client_url.startswith("https")
    words = "Not known yet." if uses_tls else "None: this node does not use TLS."
    return section("Certificates", element("p", quiet(words)))


def _by_time_left(
    times: Sequence[tuple[str, datetime | None]], now: datetime
) -> dict[str | None, list[str]]:
    """
    Group the names of certificates, or of their nodes, by the formatted time until
    expiry. The key None stands for an unknown expiry.
    """
    groups: dict[str | None, list[str]] = {}
    for name, at in times:
        left = None if at is None else format_days_left((at - now) / timedelta(days=1))
        groups.setdefault(left, []).append(name)
    return groups


def jobs_section(status: Status) -> Tag:
    """Render the status page's list of running jobs and operator requests."""
    items = [element("li", row) for row in (*_jobs(status), *_orders(status))]
    idle = element("p", quiet("Nothing is running."))
    return section("Jobs", element("ul", items, class_="rows") if items else idle)


def _jobs(status: Status) -> Iterator[Content]:
    for job in status.jobs:
        yield _job(status.node.name or "this node", sentences.job_row(job), job.percent)
    for node in status.other_nodes:
        for remote_job in node.summary.jobs if node.summary else ():
            yield _job(
                node.name, f"{remote_job.kind}: {remote_job.stage}", remote_job.percent
            )


def _job(node: str, words: str, percent: int | None) -> Content:
    bar = None if percent is None else [quiet(f" ({percent}%)"), meter(percent / 100)]
    return [element("b", element("bdi", node)), " ", words, bar]


def _orders(status: Status) -> Iterator[Content]:
    restart = status.restart
    rotation = status.ca_rotation
    if restart is not None and (rows := sentences.restart_rows(restart)):
        total = len(restart.restarted) + len(restart.pending)
        name = "Defragmentation" if restart.task == "defrag" else "Rolling restart"
        bar = meter(len(restart.restarted) / total) if total else None
        yield [element("b", name), " ", marked(joined("; ", rows)), bar]
    if turn := turn_of(status):
        yield [element("b", "Reboot"), " ", marked(turn)]
    if rotation is not None and not rotation.finished:
        words = joined("; ", (f"step {rotation.step}", *rotation.waits_for))
        yield [element("b", "Rotation of the CA"), " ", marked(words)]
    for row in sentences.order_rows(status):
        yield [element("b", "Recovery"), " ", marked(row)]


def events_section(events: Sequence[Event], now: datetime) -> Tag:
    """
    Render the status page's list of recent events, newest first.

    Changes of the endpoints are left out, since they only repeat membership changes.
    """
    events = [event for event in events if event.event != EventKind.ENDPOINTS_CHANGED]
    items = [
        element(
            "li",
            quiet(ago(event.at, now)),
            state(Tone.CAUTION, marked(event.text))
            if event.problem
            else element("span", marked(event.text)),
        )
        for event in reversed(events[-EVENTS_SHOWN:])
    ]
    empty = element("p", quiet("None since e2d was started on this node."))
    return section(
        "Events", element("ol", items, class_="rows events") if items else empty
    )
