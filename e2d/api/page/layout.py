"""Assembles the status page from its sections, the most urgent first."""

from __future__ import annotations

from collections.abc import Mapping

from twisted.web.template import Tag

from e2d.api.page import activity
from e2d.api.page.backups import backups_section
from e2d.api.page.elements import (
    Content,
    complete_commands,
    document,
    element,
    quiet,
    state,
)
from e2d.api.page.findings import findings_section
from e2d.api.page.graphs import graphs_section
from e2d.api.page.members import members_section
from e2d.status.document import Status, status_of, target_of
from e2d.status.findings import findings_of, without_repeats
from e2d.status.report import Report
from e2d.status.text import format_time
from e2d.status.timeline import Timeline
from e2d.status.verdict import Tone, doubts_backups, heading


def page_of(
    report: Report, timeline: Timeline | None, runbook: Mapping[str, str]
) -> Tag:
    """
    Render the status page, with empty elements for the style sheet and the script.

    :param runbook: the source text of the runbook's pages, by code.
    """
    status = status_of(report)
    findings = without_repeats(findings_of(status))
    _tone, sentence = heading(status, findings)
    main = element(
        "main",
        findings_section(status, findings, runbook),
        activity.agent_section(status) or members_section(status),
        backups_section(status, timeline, warned=doubts_backups(status, findings)),
        None if status.agent else graphs_section(report.samples, status.at),
        element(
            "div",
            activity.certificates_section(status),
            activity.jobs_section(status),
            activity.events_section(report.events, status.at),
            class_="columns",
        ),
    )
    page = element("div", _top(status), main, _footer(status), id="page")
    html = document(f"{status.node.cluster_name}: {sentence}", _lost_banner(), page)
    complete_commands(html, target_of(status))
    return html


def _lost_banner() -> Tag:
    """
    Render the hidden banner that says that e2d does not answer.

    The page's script shows the banner, and fills in the time.
    """
    words: Content = [
        element("b", "e2d does not answer."),
        " The state of the cluster is not known. This page is from ",
        element("span", id="lost-since"),
        ". Check this node, or open the page of another one.",
    ]
    banner = element("p", state(Tone.UNKNOWN, words), id="lost", hidden="hidden")
    return element(
        "aside", element("div", banner, role="alert"), aria_label="Connection"
    )


def _top(status: Status) -> Tag:
    node = status.node
    generation = status.recovery.generation or 1
    return element(
        "header",
        element(
            "p",
            quiet("e2d backup agent of " if status.agent else "e2d cluster "),
            element("b", element("bdi", node.cluster_name)),
            quiet(f", generation {generation}") if generation > 1 else None,
        ),
        element(
            "p",
            "seen from ",
            element("bdi", node.name or "this node"),
            " at ",
            element("span", format_time(status.at), id="at"),
            class_="quiet",
        ),
        id="top",
    )


def _footer(status: Status) -> Tag:
    return element(
        "footer",
        f"e2d {status.node.e2d_version}. This page only reads. ",
        element("noscript", "Reload it to see the present state."),
        class_="quiet",
    )
