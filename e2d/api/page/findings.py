"""The top of the status page: the cluster's health, and each finding."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from twisted.web.template import Tag

from e2d.advice import ELSEWHERE, Advice, Command, with_period
from e2d.api.page.elements import Content, element, icon, marked, quiet, runbook_link
from e2d.api.runbook import title_of
from e2d.cluster.wording import list_names
from e2d.model.codes import is_setting
from e2d.status.document import Status
from e2d.status.findings import Finding, listed
from e2d.status.sentences import deleted_rows, outlook, pause_rows, restored_rows
from e2d.status.text import format_count
from e2d.status.verdict import heading

MAX_UNFOLDED = 4
"""The maximum number of codes that the status page shows without a click."""

MAX_SIMILAR = 3
"""The maximum number of findings that it then shows for each of these."""

MAX_FOLDED = 50
"""The maximum number of further findings. Any node in the ring can add some."""


def findings_section(
    status: Status, findings: Sequence[Finding], runbook: Mapping[str, str]
) -> Tag:
    """
    Render the heading of the status page and the findings, in the colour of the worst.

    :param runbook: the source text of the runbook's pages, by code.
    """
    tone, sentence = heading(status, findings)
    # Some warnings last for months, and would push the members off the screen.
    urgent = [one for one in findings if one.spoils_health or not is_setting(one.code)]
    groups = _by_code(urgent)[:MAX_UNFOLDED]
    shown = [one for group in groups for one in group[:MAX_SIMILAR]]
    shown = shown or listed(findings)[:1]
    notes = [
        *(_labelled("Next", row) for row in outlook(status)),
        *(_labelled("Keys", row) for row in deleted_rows(status)),
        *(_labelled("Paused", row) for row in pause_rows(status)),
        *(_labelled("Data", row) for row in restored_rows(status)),
    ]
    title = element("h1", icon(tone), element("span", sentence))
    return element(
        "section",
        element("div", title, aria_live="polite"),
        element(
            "div",
            (_group(group, runbook) for group in _by_code(shown)),
            element("div", notes) if notes else None,
            _folded([one for one in findings if one not in shown], runbook),
            id="findings",
        ),
        id="verdict",
        class_=tone.value,
        aria_label="Verdict",
    )


def _by_code(findings: Sequence[Finding]) -> list[list[Finding]]:
    groups: dict[str, list[Finding]] = {}
    for finding in findings:
        groups.setdefault(finding.code, []).append(finding)
    return list(groups.values())


def _group(findings: Sequence[Finding], runbook: Mapping[str, str]) -> Tag:
    """Render the findings that share a code, and a link to its page."""
    code, nodes = findings[0].code, list_names(findings[0].nodes)
    link: Content = quiet(marked(f"Run `e2d explain {code}` on {nodes}."))
    if code in runbook:  # a newer e2d on another node may have more codes
        link = runbook_link(code, f"Runbook {code}: {title_of(runbook[code])}")
    return element("div", map(_finding, findings), element("p", link))


def _finding(finding: Finding) -> Content:
    is_said = finding.warning or finding.is_plan
    label = f"On {list_names(finding.nodes)}" if is_said else "Problem"
    if finding.cause:
        label = f"Effect of {finding.cause.code}"
    remedy = finding.remedy and _labelled("What to do", finding.remedy)
    return [_labelled(label, finding.problem.text), remedy]


def _folded(findings: Sequence[Finding], runbook: Mapping[str, str]) -> Tag | None:
    if not findings:
        return None
    items = [_group(group, runbook) for group in _by_code(findings[:MAX_FOLDED])]
    if len(findings) > MAX_FOLDED:
        rest = Advice("run ", Command("e2d status", where=ELSEWHERE), " on each node")
        items.append(_labelled("More", rest))
    summary = element("summary", _counted(findings))
    return element("details", summary, element("div", items), id="more-warnings")


def _counted(findings: Sequence[Finding]) -> str:
    """Count other nodes' settings apart, since the heading leaves them out."""
    remote = sum(one.is_remote_setting for one in findings)
    counts = {"more warning": len(findings) - remote, "note": remote}
    text = " and ".join(
        format_count(count, noun) for noun, count in counts.items() if count
    )
    return f"{text} on other nodes' settings" if remote else text


def _labelled(label: str, message: str) -> Tag:
    # No capital: it may begin with a name.
    return element("p", element("b", f"{label}: "), marked(with_period(message)))
