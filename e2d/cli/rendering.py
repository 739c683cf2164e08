"""
Renders ``/status`` and ``/decisions`` as lines for people. Pure.

The first lines of a status are the most important: whether etcd serves clients and, if
not, why and what to do.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from datetime import datetime
from enum import Enum
from typing import Any

from attrs import frozen

from e2d.cli.member_table import member_rows
from e2d.cli.recovery_rows import job_rows, recovery_rows
from e2d.cli.ring_summary import ring_lines
from e2d.cli.text import (
    format_count,
    format_days_left,
    format_size,
    paragraph,
    printable,
    with_config,
)
from e2d.cluster.wording import duration_text
from e2d.status.headline import CHILD_WORDS, headline

__all__ = [
    "Line",
    "Tone",
    "decision_lines",
    "decisions_about",
    "resumed_text",
    "status_lines",
]

Document = dict[str, Any]

INDENT = 10
"""The column at which the text of a section begins."""

DECISION_INDENT = 13

NO_END = "9999-12-31T23:59:59Z"
"""The end of a pause that lasts until a person resumes."""

NAME_AND_ID = re.compile(r"([^\s,]+) \(([0-9a-f]+)\)")
"""A member with its ID, as decisions write it."""

STALE_SECONDS = 30.0
"""The status mentions the loop's last success if it was longer ago than this."""


class Tone(Enum):
    """Whether a line is good or bad news, which decides its colour."""

    PLAIN = "plain"
    GOOD = "good"
    BAD = "bad"
    CAUTION = "caution"


@frozen
class Line:
    """One line, without the newline."""

    text: str
    tone: Tone = Tone.PLAIN


LOOP_REMEDY = (
    "look at e2d's log and at the disk; if neither tells, restart e2d: etcd stops and"
    " starts with it"
)

TRANSIENT_STATES = frozenset({"starting", "stopping"})
"""States that end by themselves and are no reason for alarm."""


def status_lines(status: Document) -> list[Line]:
    """
    Render a status.

    :param status: the answer of ``/status``.
    :raises KeyError: it has another form. TypeError and ValueError mean the same.
    """
    return [
        *_verdict(status),
        Line(""),
        *_section("node", _node(status)),
        *_section("data", [f"{status['node']['data_dir']}: {status['data']}"]),
        *_section("etcd", _etcd(status["etcd"])),
        *_section("members", member_rows(status["cluster"])),
        *_section("database", _database(status["cluster"])),
        *_section("alarms", _alarms(status["cluster"])),
        *_section("snapshots", _snapshots(status.get("snapshots"))),
        *_section("certs", _certificates(status)),
        *_section("recovery", recovery_rows(status)),
        *_section("restart", _restart(status.get("restart")), Tone.CAUTION),
        *_section("jobs", job_rows(status)),
        *_section("gossip", _gossip(status["gossip"])),
        *_section("loop", _loop(status)),
        *_section("stop", [_stop(status)]),
        *_section("paused", _pause(status) + _other_pauses(status), Tone.CAUTION),
        *_warnings(status),
    ]


def decision_lines(decisions: Sequence[Document]) -> list[Line]:
    """
    Render decisions, with a blank line between them.

    :param decisions: from ``/decisions``, in the order in which they are shown.
    :raises KeyError: they have another form.
    """
    lines: list[Line] = []
    for decision in decisions:
        if lines:
            lines.append(Line(""))
        lines.extend(_decision(decision))
    return lines


def resumed_text(pause: Document | None, others: Sequence[str] = ()) -> str:
    """
    Say in a line which pause ``e2d resume`` ended, and which nodes are still paused.

    :param pause: ``ended`` of the daemon's answer.
    :param others: the names of the other nodes that are paused.
    :raises KeyError: it has another form. TypeError means the same.
    """
    rest = (
        f"; still paused: {', '.join(others)}; run e2d resume there" if others else ""
    )
    if pause is None:
        return printable(f"there was no pause{' on this node' if others else ''}{rest}")
    until = "" if pause["until"] == NO_END else f" until {pause['until']}"
    reason = f": {pause['reason']}" if pause["reason"] else ""
    return printable(f"ended the pause by {pause['by']}{until}{reason}{rest}")


def decisions_about(decisions: Sequence[Document], member: str) -> list[Document]:
    """
    Select the decisions that mention a member by its name or its ID.

    Their observations are ignored, since these always list all members.

    :param member: the name or the ID, as a whole word.
    """
    names = "|".join(map(re.escape, {member, *_other_names(decisions, member)}))
    word = re.compile(rf"(?<![\w-])(?:{names})(?![\w-])", re.IGNORECASE)
    return [
        decision
        for decision in decisions
        if any(word.search(text) for text in _decision_texts(decision))
    ]


def _other_names(decisions: Sequence[Document], member: str) -> set[str]:
    """Find the IDs that go with a name, or the names that go with an ID."""
    lists = [
        fact
        for decision in decisions
        for fact in decision["observation"]
        if fact.startswith("members: ")
    ]
    pairs = {pair for each in lists for pair in NAME_AND_ID.findall(each)}
    both_ways = {*pairs, *((member_id, name) for name, member_id in pairs)}
    return {other for one, other in both_ways if one.lower() == member.lower()}


# -- the verdict ------------------------------------------------------------------


def _verdict(status: Document) -> Iterator[Line]:
    text = with_config(headline(status), status["node"]["config"])
    if status["loop"]["problem"] is not None:
        yield from _lines("", text, Tone.BAD, indent=0)
        yield from _lines("do:", LOOP_REMEDY, Tone.BAD)
        return
    if not status["ready"]:
        tone = Tone.CAUTION if status["etcd"]["state"] in TRANSIENT_STATES else Tone.BAD
        yield from _lines("", text, tone, indent=0)
        yield from _remedy_lines(status)
    elif status["plan"]["code"] is not None:
        yield from _lines("", text, Tone.BAD, indent=0)
        yield from _remedy_lines(status)
    else:
        yield from _lines("", text, Tone.GOOD, indent=0)


def _remedy_lines(status: Document) -> Iterator[Line]:
    etcd, plan = status["etcd"], status["plan"]
    halted = plan["kind"] == "halt"
    remedy = plan["remedy"] or etcd["remedy"]
    if remedy is not None:
        yield from _lines(
            "do:", with_config(remedy, status["node"]["config"]), Tone.BAD
        )
    if etcd["retry_in_seconds"] is not None:
        yield from _lines(
            "then:", f"next try in {duration_text(etcd['retry_in_seconds'])}"
        )
    elif halted:
        yield from _lines("then:", "nothing happens until a person acts")
    ends_soon = etcd["state"] in TRANSIENT_STATES and remedy is None
    if plan["code"] is not None and not ends_soon:
        yield from _lines("see:", f"e2d explain {plan['code']}")


# -- the sections -----------------------------------------------------------------


def _certificates(status: Document) -> list[str]:
    kinds: dict[str, list[str]] = {}
    for each in status.get("certificates", ()):
        kinds.setdefault(format_days_left(each["days_left"]), []).append(each["kind"])
    return [f"{', '.join(names)}: {left}" for left, names in kinds.items()]


def _node(status: Document) -> list[str]:
    node = status["node"]
    up = (_parse_time(status["at"]) - _parse_time(node["started_at"])).total_seconds()
    return [
        f"{node['name'] or 'not named yet'} in cluster {node['cluster_name']},"
        f" up {duration_text(up)}",
        f"e2d {node['e2d_version']}, pid {node['pid']}",
        f"configuration {node['config']}",
        f"control socket {node['socket']}",
    ]


def _etcd(etcd: Document) -> list[str]:
    state: str = etcd["state"]
    parts = [
        etcd["version"] or "version not known yet",
        CHILD_WORDS.get(state, state),
    ]
    if etcd["for_seconds"] is not None:
        parts[-1] += f" for {duration_text(etcd['for_seconds'])}"
    if etcd["failures_in_a_row"]:
        parts[-1] += (
            f", failed {format_count(etcd['failures_in_a_row'], 'time')} in a row"
        )
    if etcd["pid"] is not None:
        parts.append(f"pid {etcd['pid']}")
    parts.append(format_count(etcd["starts"], "start"))
    if etcd["adopted"]:
        parts.append("adopted from an earlier e2d")
    return [
        ", ".join(parts),
        f"clients {etcd['client_url']}, peers {etcd['peer_url']}",
    ]


def _database(cluster: Document) -> list[str]:
    member = cluster["member"]
    if member is None:
        return []
    sizes = format_size(member["db_size_bytes"])
    if member["db_size_in_use_bytes"] is not None:
        sizes += f", {format_size(member['db_size_in_use_bytes'])} in use"
    return [
        f"{sizes}; revision {member['revision']}, raft term {member['raft_term']},"
        f" index {member['raft_index']}"
    ]


def _alarms(cluster: Document) -> list[str]:
    alarms = cluster["alarms"]
    if alarms is None:
        return ["not known"]
    raised = [f"{alarm['alarm']} of {alarm['member_id']}" for alarm in alarms]
    return raised or ["none"]


def _snapshots(snapshots: Document | None) -> list[str]:
    if snapshots is None:
        return []
    newest = snapshots["newest"]
    words = "none yet"
    if newest is not None:
        words = (
            f"newest {duration_text(newest['age_seconds'])} old, revision"
            f" {newest['revision']}, {format_size(newest['stored_bytes'])}"
        )
    if snapshots["taking"]:
        words += "; another is being taken here"
    return [words, f"in {snapshots['store']}", *_drill(snapshots.get("drill"))]


def _drill(drill: Document | None) -> list[str]:
    if drill is None:
        return []
    verified = drill["verified"]
    if verified is None:
        return ["none verified by a drill yet"]
    age = duration_text(verified["age_seconds"])
    return [f"{verified['version']} verified by a drill {age} ago"]


def _gossip(ring: Document | None) -> list[str]:
    return [] if ring is None else ring_lines(ring)


def _loop(status: Document) -> list[str]:
    plan, loop = status["plan"], status["loop"]
    code = "" if plan["code"] is None else f" ({plan['code']})"
    lines = [
        f"{plan['kind']}{code}: {plan['reason']}",
        *[f"step: {step}" for step in _steps(plan)],
        f"looks again in {duration_text(plan['look_again_seconds'])}",
    ]
    if loop["failures"]:
        lines.append(
            f"{format_count(loop['failures'], 'turn')} of {loop['turns']} failed"
        )
    age = loop["last_success_age_seconds"]
    if age is not None and age >= STALE_SECONDS:
        lines.append(f"last turned well {duration_text(age)} ago")
    return lines


def _restart(restart: Document | None) -> list[str]:
    if restart is None or restart["state"] == "done":
        return []
    rows = [f"{restart['state']}: {restart['reason']}"]
    groups = ("restarted", "pending", "skipped")
    return rows + [
        f"{key}: {', '.join(restart[key])}" for key in groups if restart[key]
    ]


def _stop(status: Document) -> str:
    if status["safe_to_stop"]:
        return "safe: a serving majority remains without this node"
    if status["cluster"]["alarms"]:
        return "not safe: etcd raised an alarm"
    return "not safe: no serving majority is known to remain without this node"


def _pause(status: Document) -> list[str]:
    pause = status["pause"]
    if pause is None:
        return []
    if pause["until"] == NO_END:
        text = "until a person resumes,"
    else:
        left = (_parse_time(pause["until"]) - _parse_time(status["at"])).total_seconds()
        text = f"until {pause['until']} ({duration_text(left)} left)"
    text += f" by {pause['by']}"
    return [text if not pause["reason"] else f"{text}: {pause['reason']}"]


def _other_pauses(status: Document) -> list[str]:
    names = status["cluster"].get("paused_nodes")  # an older daemon has none
    if not names:
        return []
    return [
        f"on {', '.join(names)}: no members are changed, nothing is restored, and no"
        " old snapshots are removed; to end it, run e2d resume there"
    ]


def _warnings(status: Document) -> Iterator[Line]:
    for warning in status["warnings"]:
        yield from _lines("warning", warning, Tone.CAUTION)


def _decision(decision: Document) -> Iterator[Line]:
    plan = decision["plan"]
    code = "" if plan["code"] is None else f" ({plan['code']})"
    head = f"{decision['at']} {plan['kind']}{code}: {plan['reason']}"
    yield from _lines("", head, indent=0)
    if plan["remedy"] is not None:
        yield from _lines("  to do", plan["remedy"], indent=DECISION_INDENT)
    if plan["code"] is not None:
        yield from _lines(
            "  see", f"e2d explain {plan['code']}", indent=DECISION_INDENT
        )
    for number, step in enumerate(_steps(plan)):
        label = "" if number else "  steps"
        yield from _lines(label, step, indent=DECISION_INDENT)
    yield from _lines("  outcome", decision["outcome"], indent=DECISION_INDENT)
    for number, fact in enumerate(decision["observation"]):
        label = "" if number else "  observed"
        yield from _lines(label, fact, indent=DECISION_INDENT)


def _steps(plan: Document) -> list[str]:
    """The steps of a plan; none if it waits, since they only repeat its reason."""
    return list(plan["steps"]) if plan["kind"] == "acting" else []


def _decision_texts(decision: Document) -> Iterator[str]:
    plan = decision["plan"]
    yield plan["reason"]
    yield plan["remedy"] or ""
    yield from plan["steps"]
    yield decision["outcome"]


def _section(
    label: str, texts: Sequence[str], tone: Tone = Tone.PLAIN
) -> Iterator[Line]:
    for number, text in enumerate(texts):
        yield from _lines("" if number else label, text, tone)


def _lines(
    label: str, text: str, tone: Tone = Tone.PLAIN, *, indent: int = INDENT
) -> Iterator[Line]:
    for line in paragraph(label, printable(text), indent):
        yield Line(line, tone)


def _parse_time(text: str) -> datetime:
    return datetime.fromisoformat(text)
