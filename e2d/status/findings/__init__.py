"""
Judges a cluster and its backups: turns a `Status` into one list of findings. Pure.

The first line, the advice, the page's heading, ``e2d_fault`` and the words of events
all come from `findings_of` and `e2d.model.codes`, so they cannot disagree.

Note [Healthy]
--------------
A cluster is healthy if no finding spoils its health: it has a leader, as many voters as
its target size, all of them serve, there is no alarm, the backups are not in doubt, and
no node reports a failure. A check that could not be made has not passed.
Warnings about settings don't change this word, since some last for months.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from attrs import evolve

from e2d.model.codes import Code, Rank, Severity, urgency
from e2d.status.document import Status
from e2d.status.findings.finders import OF_AGENTS, OF_NODES, agent_risk
from e2d.status.findings.finding import Finding

__all__ = [
    "Finding",
    "agent_risk",
    "findings_of",
    "is_healthy",
    "listed",
    "without_repeats",
]

_CAUSES = {
    Code.NOT_SERVING.value: (Code.STANDS_STILL, Code.CORRUPT),
    Code.TOO_FEW_VOTERS.value: (Code.NOT_ADDED, Code.CHANGING),
    Code.NO_USABLE_BACKUPS.value: (Code.AGENT_WAITS, Code.BACKUP),
    Code.RETENTION.value: (Code.AGENT_WAITS,),
}
"""For the code of an effect, the codes of its possible causes, the deepest first."""

_EXPECTED_IN_PAUSE = (Code.NODE_DOWN, Code.CHANGING, Code.RESTART_DUE)
"""A machine is down for its maintenance, and changes wait. ``E2dPaused`` bounds it."""

_EXPECTED_IN_ORDER = (Code.RESTART_DUE, Code.DEFRAGMENTING)
"""Members wait for their turn in an operator's restart or defragmentation."""


def findings_of(status: Status) -> list[Finding]:
    """
    All that this node knows to be wrong, the worst first.

    If the node is not ready, the first finding says why.
    """
    found = _once(
        finding
        for finder in (OF_AGENTS if status.agent else OF_NODES)
        for finding in finder(status)
    )
    found = [_with_cause(finding, found) for finding in found]
    expected = _expected(status, found)
    found = [evolve(one, is_expected=True) if one in expected else one for one in found]
    first = 0 if status.ready else 1
    return found[:first] + sorted(found[first:], key=_badness)


def is_healthy(findings: Iterable[Finding]) -> bool:
    """Whether no finding spoils the health; see Note [Healthy]."""
    return not any(finding.spoils_health for finding in findings)


def listed(findings: Iterable[Finding]) -> list[Finding]:
    """The findings without those that a cause explains, and other nodes' settings."""
    return [one for one in findings if not (one.cause or one.is_remote_setting)]


def without_repeats(findings: Sequence[Finding]) -> list[Finding]:
    """Keep one warning of each code about the whole cluster: this node's, if any."""
    first = {one.code: one for one in reversed(findings) if one.is_about_cluster}
    return [
        one for one in findings if not one.is_about_cluster or one is first[one.code]
    ]


def _once(findings: Iterable[Finding]) -> list[Finding]:
    """Drop repetitions, and bare facts of which this node's plan says more."""
    found = list({(one.code, str(one.problem)): one for one in findings}.values())
    planned = {one.code for one in found if one.is_plan}
    return [
        one for one in found if one.is_plan or one.warning or one.code not in planned
    ]


def _with_cause(finding: Finding, found: Sequence[Finding]) -> Finding:
    codes = _CAUSES.get(finding.code, ())
    causes = (one for code in codes for one in found if one.has_code(code))
    return evolve(finding, cause=finding.cause or next(causes, None))


def _expected(status: Status, found: Sequence[Finding]) -> list[Finding]:
    """The findings that raise no alert in the present state, whatever their code."""
    codes: list[Code] = []
    restart = status.restart
    if any(one.has_code(Code.PAUSED) for one in found):
        codes += _EXPECTED_IN_PAUSE
    if restart and restart.is_ordered and restart.state == "running":
        codes += _EXPECTED_IN_ORDER
    doubts = (one.has_code(Code.BACKUPS_VANISHED, Code.NOT_KNOWN) for one in found)
    if status.agent and status.ready and not any(doubts):
        # Its backups are current. It only must be able to start again.
        codes += set(Code) - {Code.NODE_FAILURE}
    return [one for one in found if one.has_code(*codes)]


def _badness(finding: Finding) -> tuple[bool, bool, tuple[Rank, int], bool]:
    """The sort key. An effect is as bad as its cause, and equals keep their order."""
    return min(
        (
            not one.spoils_health,
            one.traits.severity is Severity.NONE,
            urgency(one.code),
            one is finding,  # an effect comes before its cause
        )
        for one in (finding, finding.root)
    )
