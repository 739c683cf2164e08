"""
The first line of ``e2d status``, which ``systemctl status`` shows too.

Scripts match its first words: ``serving``, ``NOT serving`` or ``NOT KNOWN``. A backup
agent says ``backups current`` instead of ``serving``, and ``backups AT RISK`` instead
of ``NOT serving``.
"""

from __future__ import annotations

from collections.abc import Iterator

from e2d.advice import Advice, joined
from e2d.status.document import Cluster, Status
from e2d.status.health import voters_text
from e2d.status.text import format_count
from e2d.status.verdict import printed_warnings, verdict_of


def headline(status: Status) -> str:
    """The first line of ``e2d status``, which sums up the cluster's health."""
    verdict = verdict_of(status)
    if status.loop.problem is not None:
        return Advice("NOT KNOWN: ", verdict.reason)
    halted = " halted" if status.plan.kind == "halt" else ""
    code = ""
    if verdict.code:
        code = f", halted ({verdict.code})" if halted else f" ({verdict.code})"
    count = len(printed_warnings(status))
    warnings = f", with {format_count(count, 'warning')}" if count else ""
    if not status.ready:
        word = "backups AT RISK" if status.agent else "NOT serving"
        return Advice(f"{word}{code}: ", verdict.reason)
    concern = verdict.concern
    trouble = concern.text if concern else None
    if status.agent is not None:
        parts = [
            Advice(f"backups {verdict.state}{warnings}{code}: ", status.plan.reason),
            trouble,
        ]
    elif verdict.code is not None:
        parts = [
            Advice(f"serving, but{halted} ({verdict.code}): ", verdict.reason),
            trouble,
        ]
    elif concern is None or concern.error is None:
        state = "; ".join(filter(None, (verdict.state, trouble)))
        parts = [f"serving: {state}{warnings}", *_members(status.cluster)]
    else:
        state = f"{verdict.state}{warnings}; " if verdict.state else ""
        parts = [Advice(f"serving: {state}", trouble), *_members(status.cluster)]
    return joined("; ", filter(None, parts))


def _members(cluster: Cluster) -> Iterator[str]:
    yield from sorted({f"alarm {raised.alarm}" for raised in cluster.alarms or ()})
    if cluster.member is not None:
        yield _leader_text(cluster.member.leader, cluster)
    if cluster.members is not None:
        yield voters_text(cluster)


def _leader_text(leader: str | None, cluster: Cluster) -> str:
    if leader is None:
        return "no leader"
    names = {member.member_id: member.name for member in cluster.members or ()}
    return f"{names.get(leader) or f'member {leader}'} is the leader"
