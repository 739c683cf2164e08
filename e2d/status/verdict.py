"""Words the findings as the heading of the status page, and gives it a tone. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum

from e2d.cluster.wording import list_names
from e2d.model.codes import Code, Rank, Severity, is_setting
from e2d.status.document import Status
from e2d.status.findings import Finding, is_healthy
from e2d.status.headline import agent_state, with_warnings
from e2d.status.health import CHILD_WORDS
from e2d.status.sentences import TRANSIENT_STATES


class Tone(Enum):
    """The severity of a status message, which chooses its icon and colour."""

    GOOD = "good"
    CAUTION = "caution"
    BAD = "bad"
    UNKNOWN = "unknown"


_STUCK = "The cluster's state is not known: e2d is stuck on this node."
_EMERGENCIES = {
    Code.TWO_LINEAGES: "There are two clusters with this name.",
    Code.CORRUPT: "The members' data differs, and the cluster refuses writes.",
    Code.NO_SPACE: "The database is full, and the cluster refuses writes.",
}
_NO_QUORUM = (Code.NO_QUORUM, Code.NOT_ENOUGH, Code.APART)
_RESTORING = (Code.RESTORING, Code.QUARANTINED, Code.RESTORE_FAILED)
_RESTORE_JOB = "restore"  # to import JobKind would slow `e2d status` down


def heading(status: Status, findings: Sequence[Finding]) -> tuple[Tone, str]:
    """The tone of the status, and one sentence on the cluster's health."""
    # See Note [Anybody can be refused].
    refused = Code.REFUSED_CLIENTS
    findings = [one for one in findings if one.is_plan or not one.has_code(refused)]
    own = {one.code for one in findings if not one.is_relayed}
    if Code.STANDS_STILL.value in own:
        return Tone.UNKNOWN, _STUCK
    if status.agent and status.ready:
        return _mild_tone(findings), f"The backups are {agent_state(findings)}."
    if status.agent:
        return Tone.BAD, "The backups are at risk."
    for code, sentence in _EMERGENCIES.items():
        if code.value in own and (status.ready or code is not Code.NO_SPACE):
            return Tone.BAD, sentence
    tone, sentence = (_serving if status.ready else _not_serving)(status, findings)
    return Tone.BAD if any(one.is_halt for one in findings) else tone, sentence


def doubts_backups(status: Status, findings: Sequence[Finding]) -> bool:
    """Whether there is a reason not to rely on the backups, or on this node's view."""
    return not status.ready or any(one.traits.about_backups for one in findings)


def _mild_tone(findings: Sequence[Finding]) -> Tone:
    """Settings leave the page green, since one that is always amber warns nobody."""
    return Tone.GOOD if all(is_setting(one.code) for one in findings) else Tone.CAUTION


def _topic(finding: Finding) -> str:
    if topic := finding.topic or finding.traits.topic:
        return topic
    if finding.is_plan:
        return f"e2d {'has halted' if finding.is_halt else 'is waiting'} on this node"
    return f"there is a problem on {list_names(finding.nodes)}"


def _serving(status: Status, findings: Sequence[Finding]) -> tuple[Tone, str]:
    if not is_healthy(findings):
        worst = findings[0]
        is_unknown = worst.has_code(Code.NOT_KNOWN) and not worst.degrades
        tone = Tone.UNKNOWN if is_unknown else Tone.CAUTION
        if worst.traits.severity is Severity.CRITICAL and not worst.is_relayed:
            tone = Tone.BAD
        return tone, f"The cluster serves, but {_topic(worst)}."
    if status.snapshots is None:
        return Tone.CAUTION, "The cluster is healthy, but this node takes no backups."
    return _mild_tone(findings), f"The cluster is healthy{with_warnings(findings)}."


def _not_serving(status: Status, findings: Sequence[Finding]) -> tuple[Tone, str]:
    """Say where the cluster serves, as far as gossip tells."""
    reason, *others = findings
    serving = [
        node.name for node in status.other_nodes if node.summary and node.summary.ready
    ]
    if reason.has_code(Code.NO_SEAT):
        return _spare(status, serving, others)
    if reason.has_code(*_NO_QUORUM):
        where = "The cluster has" if _no_majority_serves(status) else "This node has"
        return Tone.BAD, f"{where} no quorum, and does not serve."
    if serving:
        where = list_names(serving)
        return Tone.CAUTION, f"The cluster serves on {where}, but not on this node."
    return _serving_nowhere(status, reason)


def _spare(
    status: Status, serving: Sequence[str], findings: Sequence[Finding]
) -> tuple[Tone, str]:
    spare = "This node is a spare"
    if not serving:
        return Tone.UNKNOWN, f"{spare}, and no node says that the cluster serves."
    where = f"{spare}, and the cluster serves on {list_names(serving)}"
    if not is_healthy(findings):
        return Tone.CAUTION, f"{where}, but {_topic(findings[0])}."
    ring = (status.gossip and status.gossip.members) or ()
    holders = {
        member.name for member in ring if member.own_cluster and member.member_id
    }
    return Tone.GOOD if holders <= set(serving) else Tone.CAUTION, f"{where}."


def _no_majority_serves(status: Status) -> bool:
    """
    Whether the nodes' reports show that no majority of the last known voters serves.

    Voters that cannot be reached may be cut off, and serve by themselves.
    """
    not_ready = {
        node.name
        for node in status.other_nodes
        if node.summary and not node.summary.ready
    }
    voters = [voter.name for voter in status.cluster.last_voters]
    may_serve = [name for name in voters if name not in (status.node.name, *not_ready)]
    return bool(voters) and len(may_serve) <= len(voters) // 2


def _serving_nowhere(status: Status, reason: Finding) -> tuple[Tone, str]:
    etcd = status.etcd
    summaries = [node.summary for node in status.other_nodes if node.summary]
    jobs = {job.kind for job in status.jobs}
    jobs |= {job.kind for summary in summaries for job in summary.jobs}
    is_restored = etcd.quarantined and status.recovery.committed is not None
    if reason.has_code(*_RESTORING) or _RESTORE_JOB in jobs or is_restored:
        if reason.traits.rank is Rank.HALT or (etcd.quarantined and reason.remedy):
            return Tone.BAD, "The cluster's restore waits for an operator."
        return Tone.CAUTION, "The cluster is being restored, and does not serve yet."
    if reason.has_code(Code.RESTORE_DUE):
        return Tone.BAD, "The cluster is lost, and a restore is due."
    if etcd.state in TRANSIENT_STATES and not reason.remedy:
        return Tone.CAUTION, f"etcd is {CHILD_WORDS[etcd.state]} on this node."
    all_have_reported = summaries and len(summaries) == len(status.other_nodes)
    where = "any reachable node" if all_have_reported else "this node"
    return Tone.BAD, f"etcd does not serve on {where}."
