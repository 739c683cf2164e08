"""Assembles the status page from its sections, the most urgent first."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from twisted.web.template import Tag

from e2d.advice import ELSEWHERE, Advice, Command, joined
from e2d.api.page import activity
from e2d.api.page.backups import backups_section
from e2d.api.page.elements import (
    Content,
    complete_commands,
    element,
    icon,
    marked,
    quiet,
    state,
)
from e2d.api.page.graphs import graphs_section
from e2d.api.page.members import members_section
from e2d.api.runbook import Block, blocks_of, title_of
from e2d.cluster.wording import list_names
from e2d.model.codes import is_setting
from e2d.status.document import Status, status_of, target_of
from e2d.status.findings import Finding, findings_of
from e2d.status.headline import leading
from e2d.status.report import Report
from e2d.status.sentences import outlook, pause_rows, restored_rows
from e2d.status.text import format_count, format_time
from e2d.status.timeline import Timeline
from e2d.status.verdict import Tone, doubts_backups, heading

MAX_UNFOLDED = 3
"""The maximum number of warning codes that the status page shows expanded."""

MAX_NOTICES = 8
"""The maximum number of warning codes in the status page's collapsed list."""

MAX_TEXTS = 20
"""The maximum number of messages that the status page shows for one warning code."""


def page_of(
    report: Report, timeline: Timeline | None, runbook: Mapping[str, str]
) -> Tag:
    """
    Render the status page, with empty elements for the style sheet and the script.

    :param runbook: the source text of the runbook's pages, by code.
    """
    status = status_of(report)
    findings = findings_of(status)
    _, sentence = heading(status, findings)
    head = element(
        "head",
        element("meta", charset="utf-8"),
        element("meta", name="viewport", content="width=device-width, initial-scale=1"),
        element("title", f"{status.node.cluster_name}: {sentence}"),
        element("link", rel="icon", href="data:,"),  # else browsers ask for one
        element("style", id="sheet"),
    )
    main = element(
        "main",
        _verdict(status, findings, runbook),
        activity.agent_section(status) or members_section(status),
        backups_section(status, timeline, warned=doubts_backups(findings)),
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
    body = element("body", _lost_banner(), page, element("script"))
    html = element("html", head, body, lang="en")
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


def _verdict(
    status: Status, findings: Sequence[Finding], runbook: Mapping[str, str]
) -> Tag:
    tone, sentence = heading(status, findings)
    worst = leading(findings)
    if worst and worst.root.warning:  # it is the first of the notices
        worst = None
    code = worst and worst.root.code
    by_code: dict[str, list[Finding]] = {}
    for finding in findings:
        if not finding.cause and not (worst and finding == worst.root):
            by_code.setdefault(finding.code, []).append(finding)
    notices = list(by_code.values())
    remedies = joined("; ", filter(None, [worst and worst.advice, *outlook(status)]))
    pauses = [_labelled("Paused", row) for row in pause_rows(status)]
    is_explained = bool(worst or remedies or pauses)
    # Some warnings last for months, and would push the members off the screen.
    failing = sum(not is_setting(notice[0].code) for notice in notices[:MAX_UNFOLDED])
    minimum_shown = 0 if is_explained else 1
    shown = max(failing, minimum_shown)
    return element(
        "section",
        element(
            "div",
            element("h1", icon(tone), element("span", sentence)),
            aria_live="polite",
        ),
        element(
            "div",
            worst and _labelled("Why", worst.root.text),
            pauses,
            remedies and _labelled("What to do", remedies),
            _runbook_page(code, runbook, "this node"),
            id="remedy",
            hidden=None if is_explained else "hidden",
        ),
        element(
            "div",
            (
                _notice(notice, None if notice[0].code == code else runbook)
                for notice in notices[:shown]
            ),
            _folded(notices[shown:], "more warning" if shown else "warning", runbook),
            id="warnings",
            hidden=None if notices else "hidden",
        ),
        (_labelled("Data", row) for row in restored_rows(status)),
        id="verdict",
        class_=tone.value,
        aria_label="Verdict",
    )


def _labelled(label: str, message: str) -> Tag:
    # No capital: it may begin with a name.
    sentence = message if message.endswith(".") else message + "."
    return element("p", element("b", f"{label}: "), marked(sentence))


def _folded(
    notices: Sequence[Sequence[Finding]], noun: str, runbook: Mapping[str, str]
) -> Content:
    if not notices:
        return None
    items = [_notice(notice, runbook) for notice in notices[:MAX_NOTICES]]
    if len(notices) > MAX_NOTICES:
        items.append(
            _labelled(
                "More",
                Advice("run ", Command("e2d status", where=ELSEWHERE), " on each node"),
            )
        )
    summary = element(
        "summary", format_count(sum(len(notice) for notice in notices), noun)
    )
    return element("details", summary, element("div", items), id="more-warnings")


def _notice(notice: Sequence[Finding], runbook: Mapping[str, str] | None) -> Tag:
    """
    Render the warnings that share one problem code, with the runbook's page for that
    code.

    :param runbook: None if that page is already shown elsewhere.
    """
    first, *others = (
        _labelled(f"On {list_names(one.nodes) or 'the cluster'}", str(one.problem))
        for one in notice[:MAX_TEXTS]
    )
    code, node = notice[0].code, next(iter(notice[0].nodes), "this node")
    more = element("summary", format_count(len(others), "similar warning"))
    return element(
        "div",
        first,
        None if runbook is None else _runbook_page(code, runbook, node),
        element("details", more, element("div", others)) if others else None,
        id=code,
        class_="notice",
    )


def _runbook_page(code: str | None, runbook: Mapping[str, str], node: str) -> Content:
    """
    Render the runbook's page for a problem code, as a collapsed element.

    It is embedded so that it can be read when nothing else is reachable.

    :param node: a node that reports the code, and so can explain it.
    """
    if code is None:
        return None
    if (source := runbook.get(code)) is None:  # a newer e2d on another node
        return element("p", quiet(marked(f"Run `e2d explain {code}` on {node}.")))
    _title, *blocks = blocks_of(source)
    summary = element("summary", f"Runbook {code}: {title_of(source)}")
    return element("details", summary, element("div", map(_block, blocks)))


def _block(block: Block) -> Tag:
    if block.kind in ("bullets", "steps"):
        items = (element("li", marked(text)) for text in block.texts)
        return element("ul" if block.kind == "bullets" else "ol", items)
    return element("h2" if block.kind == "heading" else "p", marked(block.texts[0]))
