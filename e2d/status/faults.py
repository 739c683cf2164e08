"""
Gives a code to each reason why `verdict_of` does not say "healthy". Pure.

The metric ``e2d_fault`` has these codes, and the alert ``E2dUnhealthy`` forwards them.
"""

from __future__ import annotations

from collections.abc import Iterator

from e2d.model import Alarm
from e2d.model.codes import Code, Severity, traits_of
from e2d.status.concerns import unchecked
from e2d.status.document import Snapshots, Status
from e2d.status.health import backup_risk, is_known, lacks_voters, voters_down
from e2d.status.sentences import without_e2d
from e2d.status.verdict import verdict_of

_STOPPED_SECONDS = 300.0
"""A change log that is this far behind has stopped, and is not merely slow."""

_EXPECTED_IN_PAUSE = (Code.NODE_DOWN, Code.CHANGING, Code.RESTART_DUE)
"""A machine is down for its maintenance, and changes wait. ``E2dPaused`` bounds it."""

_ALARMS: dict[str, Code] = {Alarm.NO_SPACE: Code.NO_SPACE, Alarm.CORRUPT: Code.CORRUPT}


def faults_of(status: Status) -> list[str]:
    """The codes of all faults that this node knows of, also of other nodes' faults."""
    verdict = verdict_of(status)
    if verdict.state in ("healthy", "current") and verdict.code is None:
        # An agent is current even if it could not start again.
        warned = {one.code for one in status.warning_details}
        return list(warned & {Code.NODE_FAILURE.value})
    codes = {code.value for code in _without_warning(status)}
    codes |= {one.code for one in status.warning_details if one.code}
    codes = {code for code in codes if traits_of(code).spoils_health}
    if verdict.code is not None:
        codes.add(verdict.code)
    restart = status.restart
    if restart and restart.is_ordered and restart.state == "running":
        codes -= {Code.RESTART_DUE.value, Code.DEFRAGMENTING.value}
    elif not codes:
        codes.add(Code.NOT_KNOWN.value)
    relayed = {
        one.code for one in status.warning_details if one.node != status.node.name
    }
    if status.plan.remedy is None and Code.LEARNER.value not in relayed:
        codes.discard(Code.LEARNER.value)  # this node is a spare
    if Code.PAUSED.value in codes:
        codes -= {code.value for code in _EXPECTED_IN_PAUSE}
    return sorted(code for code in codes if traits_of(code).severity != Severity.NONE)


def members_down(status: Status) -> list[str]:
    """The names of the members whose etcd or e2d does not answer."""
    members = (*voters_down(status.cluster), *without_e2d(status.cluster))
    return sorted({member.name or member.member_id for member in members})


def _without_warning(status: Status) -> Iterator[Code]:
    """The codes of what the status says in its own words."""
    cluster = status.cluster
    yield from (_ALARMS.get(one.alarm, Code.NOT_KNOWN) for one in cluster.alarms or ())
    if status.recovery.two_clusters:
        yield Code.TWO_LINEAGES
    if cluster.denied is not None:
        yield Code.DENIED
    if status.pause or cluster.paused_nodes:
        yield Code.PAUSED
    if status.ready or status.agent:
        yield from _of_backups(status)
    if status.ready and not status.agent:
        yield from _of_members(status)
    elif not (status.agent or status.plan.code):
        yield Code.NOT_SERVING


def _of_members(status: Status) -> Iterator[Code]:
    cluster = status.cluster
    has_risk = status.snapshots and backup_risk(status.snapshots)
    is_unchecked = unchecked(status) and not has_risk
    if members_down(status):
        yield Code.NODE_DOWN
    elif not (is_known(cluster) or cluster.denied) or is_unchecked:
        yield Code.NOT_KNOWN
    if lacks_voters(cluster):
        yield Code.TOO_FEW_VOTERS


def _of_backups(status: Status) -> Iterator[Code]:
    backups = status.snapshots
    if backups and backup_risk(backups):
        yield Code.BACKUP
    if backups and _fail_everywhere(backups, status):
        yield Code.NO_USABLE_BACKUPS


def _fail_everywhere(backups: Snapshots, status: Status) -> bool:
    """
    Whether no node writes backups that can be restored.

    Each node takes over from one that fails, so all of them have to warn. An agent
    speaks for itself alone, since it learns of the others only through etcd.
    """
    if status.agent:
        return bool(status.plan.code or backup_risk(backups))
    serving = [
        one.name for one in status.other_nodes if one.summary and one.summary.ready
    ]
    warned = {
        one.node for one in status.warning_details if one.code == Code.BACKUP.value
    }
    is_behind = backups.late and (backups.loss_seconds or 0) > _STOPPED_SECONDS
    return bool(is_behind) or {status.node.name, *serving} <= warned
