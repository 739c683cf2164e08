"""
Judges the overall health of the cluster and its backups. Pure.

``e2d status``, the page, systemd's status and the hooks all take it from `verdict_of`.

Note [Healthy]
--------------
A cluster is healthy if it has a leader, as many voters as its target size, all of them
serve, there is no alarm, the backups are not in doubt, and no node reports a failure.
A check that could not be made has not passed.
Warnings about settings don't change this word, since some last for months.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime, timedelta
from enum import Enum

from attrs import evolve, frozen

from e2d.advice import Advice
from e2d.advice.drills import DRILL_FAILED, drill_parts
from e2d.cluster.wording import list_names
from e2d.model import Alarm
from e2d.model.codes import Code, is_setting, traits_of
from e2d.model.summary import NodeWarning
from e2d.status.concerns import Concern, concern_of, most_urgent
from e2d.status.document import Status
from e2d.status.health import (
    CHILD_WORDS,
    backup_risk,
    is_degraded,
    is_known,
    lacks_voters,
    voters_down,
)
from e2d.status.sentences import TRANSIENT_STATES, remedies_of
from e2d.status.text import format_count

_NO_QUORUM = {Code.NO_QUORUM.value, Code.NOT_ENOUGH.value, Code.APART.value}
_RESTORING = {Code.RESTORING.value, Code.QUARANTINED.value, Code.RESTORE_FAILED.value}
_RESTORE_JOB = "restore"  # to import JobKind would slow `e2d status` down
_BACKUP = Code.BACKUP.value


class Tone(Enum):
    """The severity of a status message, which chooses its icon and colour."""

    GOOD = "good"
    CAUTION = "caution"
    BAD = "bad"
    UNKNOWN = "unknown"


@frozen
class BackupVerdict:
    """
    The assessment of whether the backups can be relied on.

    :param failure: why they fail on this node.
    :param in_doubt: whether any node knows a reason not to rely on them.
    :param saved_until: up to when the store is known to have all writes; None if that
        is not known, or while backups fail on any node.
    :param drill_advice: why the last drill failed, as the node that ran it says.
    """

    failure: str | None = None
    in_doubt: bool = False
    saved_until: datetime | None = None
    drill_advice: str | None = None


@frozen(kw_only=True)
class Verdict:
    """
    The overall assessment of the cluster's health, with its reason and remedies.

    :param state: a word such as ``healthy`` or ``degraded``, for a node that is ready;
        None if only ``concern`` is to be shown.
    :param concern: the most urgent trouble beside what the control loop waits for.
    :param reason: the explanation, as the daemon gave it.
    :param code: names a page of the runbook.
    """

    tone: Tone
    sentence: str
    state: str | None = None
    concern: Concern | None = None
    backups: BackupVerdict = BackupVerdict()
    reason: str | None = None
    remedies: tuple[str, ...] = ()
    code: str | None = None

    @property
    def advice(self) -> tuple[str, ...]:
        """The remedies, followed by that of a warning which the headline quotes."""
        quoted = self.concern.remedy if self.concern else None
        return (*self.remedies, quoted) if quoted else self.remedies


@frozen
class Notice:
    """
    The warnings with the same code, collected from all nodes.

    :param texts: the names of the nodes that report each text.
    """

    code: str
    texts: dict[str, list[str]]


def notices_of(status: Status) -> list[Notice]:
    """
    Group all nodes' warnings by code, omitting any that repeat the reason why this node
    waits or halts.
    """
    notices: dict[str, Notice] = {}
    for warning in status.warning_details:
        if warning.code and not (warning.is_plan and warning.code == status.plan.code):
            notice = notices.setdefault(warning.code, Notice(warning.code, {}))
            notice.texts.setdefault(warning.message, []).append(
                warning.node or "this node"
            )
    if drill := notices.get(Code.DRILL.value):
        _drop_quotations(drill.texts)
    return list(notices.values())


def _drop_quotations(texts: dict[str, list[str]]) -> None:
    """Drop what nodes quote from etcd, if the node that ran the drill says it too."""
    parts = {text: drill_parts(text) for text in texts}
    said = {headline for headline, reason in parts.values() if reason is not None}
    for text, (headline, reason) in parts.items():
        if reason is None and headline in said:
            del texts[text]


def printed_warnings(status: Status) -> list[str]:
    """This node's warnings, and the failures of other nodes, a line each."""
    own = status.node.name or "this node"
    lines = [str(warning) for warning in status.warning_details if not warning.code]
    for notice in notices_of(status):
        for text, nodes in notice.texts.items():
            if own in nodes:
                lines.append(Advice(f"{notice.code}: ", text))
            elif traits_of(notice.code).is_relayed:
                lines.append(
                    Advice(f"{notice.code}: on {list_names(sorted(nodes))}: ", text)
                )
    return lines


def verdict_of(status: Status) -> Verdict:
    """Judge the whole cluster and its backups, as far as this node knows them."""
    plan = status.plan
    remedies = tuple(remedies_of(status))
    if status.loop.problem is not None:
        has_failed = plan.code == Code.TURN_ABANDONED.value
        return Verdict(
            tone=Tone.UNKNOWN,
            sentence="The cluster's state is not known: e2d is stuck on this node.",
            reason=status.loop.problem,
            remedies=remedies,
            code=plan.code if has_failed else Code.STANDS_STILL.value,
        )
    # See Note [Anybody can be refused].
    refused = Code.REFUSED_CLIENTS.value
    notices = [notice for notice in notices_of(status) if notice.code != refused]
    backups = evolve(_backups(status, notices), drill_advice=_drill_advice(notices))
    verdict = evolve(_judge(status, notices), backups=backups)
    if status.recovery.two_clusters:
        sentence = "There are two clusters with this name."
        verdict = evolve(verdict, tone=Tone.BAD, sentence=sentence)
    elif plan.kind == "halt":
        verdict = evolve(verdict, tone=Tone.BAD)
    if not status.ready or plan.code is not None:
        return evolve(
            verdict, reason=_reason(status), remedies=remedies, code=plan.code
        )
    concern = verdict.concern
    down = {voter.name for voter in voters_down(status.cluster)}
    if (
        concern
        and concern.warning
        and concern.remedy
        and down == {concern.warning.node}
    ):
        return verdict  # a node that is down and says why has better advice
    return evolve(
        verdict,
        remedies=remedies,
        reason=concern.error if concern and not concern.warning else None,
    )


def _judge(status: Status, notices: Sequence[Notice]) -> Verdict:
    if status.agent is not None:
        return _agent(status, notices)
    if not status.ready:
        tone, sentence = _not_serving(status, notices)
        return Verdict(tone=tone, sentence=sentence)
    concern = concern_of(status, _warnings_of(status, notices))
    state = None if concern and concern.spoils_health else "healthy"
    if is_degraded(status.cluster):
        state = "degraded"
    elif not is_known(status.cluster) or status.cluster.denied:
        state = "health not known"
    tone, sentence = _serving(status, notices, concern)
    return Verdict(tone=tone, sentence=sentence, state=state, concern=concern)


def _warnings_of(status: Status, notices: Sequence[Notice]) -> list[NodeWarning]:
    """The warnings that went into these notices."""
    kept = {(notice.code, text) for notice in notices for text in notice.texts}
    return [one for one in status.warning_details if (one.code, one.message) in kept]


def _reason(status: Status) -> str:
    """
    Explain why this node is not ready, or is waiting.

    Unless the control loop reports a wait or a halt, the state of etcd's process is
    consulted first. It is more recent than the loop's last decision, and than etcd's
    last answers.
    """
    etcd = status.etcd
    if status.agent or status.plan.code:
        return (status.agent and status.agent.risk) or status.plan.reason
    if etcd.state != "serving":
        return etcd.problem or f"etcd is {CHILD_WORDS.get(etcd.state, etcd.state)}"
    if etcd.quarantined:
        aim = "the restore is complete" if status.recovery.committed else "it restarts"
        return f"etcd keeps clients out until {aim}"
    if status.cluster.quorum:
        if any(raised.alarm == Alarm.CORRUPT for raised in status.cluster.alarms or ()):
            return f"etcd has the alarm {Alarm.CORRUPT}"
        return "etcd does not answer new connections"
    return "etcd answers, but has not confirmed a quorum yet"


def _drill_advice(notices: Sequence[Notice]) -> str | None:
    drills = (notice for notice in notices if notice.code == Code.DRILL.value)
    parts = (drill_parts(text) for notice in drills for text in notice.texts)
    return next((why for what, why in parts if what == DRILL_FAILED and why), None)


def _backups(status: Status, notices: Sequence[Notice]) -> BackupVerdict:
    backups = status.snapshots
    if backups is None:
        return BackupVerdict()
    if status.agent and status.plan.kind == "wait":
        return BackupVerdict(status.plan.reason, in_doubt=True)
    codes = {notice.code for notice in notices}
    # The next agent takes over from one that fails, and an agent's risk covers that.
    if backup_risk(backups) or (_BACKUP in codes and not status.agent):
        return BackupVerdict(backups.failure, in_doubt=True)
    saved_until = backups.newest.taken_at if backups.newest else None
    all_would_warn = all(node.summary for node in status.other_nodes)
    if backups.loss_seconds is not None and all_would_warn:
        saved_until = status.at - timedelta(seconds=backups.loss_seconds)
    in_doubt = any(traits_of(code).about_backups for code in codes) or bool(
        status.agent and status.agent.risk
    )
    return BackupVerdict(None, in_doubt, saved_until)


def _agent(status: Status, notices: Sequence[Notice]) -> Verdict:
    if not status.ready:
        return Verdict(tone=Tone.BAD, sentence="The backups are at risk.")
    state = "current"
    if status.snapshots and status.snapshots.users_unknown:
        state += ", except perhaps for users and roles"
    if any(notice.code == Code.BACKUPS_VANISHED.value for notice in notices):
        state = "AT RISK"  # still ready, or a rolling update could not fix the cause
    is_well = all(is_setting(notice.code) for notice in notices)
    return Verdict(
        tone=Tone.GOOD if is_well else Tone.CAUTION,
        sentence=f"The backups are {state}.",
        state=state,
        # Any warning about backups is of another agent, or this one would not be ready.
        concern=most_urgent(
            status,
            [one for one in _warnings_of(status, notices) if one.code != _BACKUP],
        ),
    )


def _serving(
    status: Status, notices: Sequence[Notice], concern: Concern | None
) -> tuple[Tone, str]:
    if status.writable is False:
        return Tone.BAD, "The database is full, and the cluster refuses writes."
    halted = "e2d has halted on this node" if status.plan.kind == "halt" else None
    waiting = "e2d is waiting on this node" if status.plan.code else None
    brief = concern.brief if concern and concern.spoils_health else None
    if trouble := _member_concern(status) or halted or brief or waiting:
        return Tone.CAUTION, f"The cluster serves, but {trouble}."
    if not is_known(status.cluster):
        return Tone.UNKNOWN, "The cluster serves, but its health is not known."
    if status.snapshots is None:
        return Tone.CAUTION, "The cluster is healthy, but this node takes no backups."
    if notices:
        warnings = format_count(sum(len(notice.texts) for notice in notices), "warning")
        # A page that is always amber would warn nobody.
        only_settings = all(is_setting(notice.code) for notice in notices)
        tone = Tone.GOOD if only_settings else Tone.CAUTION
        return tone, f"The cluster is healthy, with {warnings}."
    return Tone.GOOD, "The cluster is healthy."


def _member_concern(status: Status) -> str | None:
    cluster = status.cluster
    if cluster.denied is not None:
        return "etcd refuses e2d's requests"
    if down := [voter.name or voter.member_id for voter in voters_down(cluster)]:
        return f"{list_names(down)} {'is' if len(down) == 1 else 'are'} down"
    if cluster.member is not None and cluster.member.leader is None:
        return "it has no leader"
    if cluster.alarms:
        return f"etcd has raised the alarm {cluster.alarms[0].alarm}"
    return "it has too few voters" if lacks_voters(cluster) else None


def _not_serving(status: Status, notices: Sequence[Notice]) -> tuple[Tone, str]:
    if any(raised.alarm == Alarm.CORRUPT for raised in status.cluster.alarms or ()):
        return Tone.BAD, "The members' data differs, and the cluster refuses writes."
    serving = [
        node.name for node in status.other_nodes if node.summary and node.summary.ready
    ]
    if status.plan.code == Code.NO_SEAT.value:
        return _spare(status, serving, notices)
    if status.plan.code in _NO_QUORUM:
        where = "The cluster has" if _no_majority_serves(status) else "This node has"
        return Tone.BAD, f"{where} no quorum, and does not serve."
    if serving:
        where = list_names(serving)
        return Tone.CAUTION, f"The cluster serves on {where}, but not on this node."
    return _serving_nowhere(status)


def _spare(
    status: Status, serving: Sequence[str], notices: Sequence[Notice]
) -> tuple[Tone, str]:
    """Judge the cluster from a spare node, which has no etcd and relies on gossip."""
    spare = "This node is a spare"
    if not serving:
        return Tone.UNKNOWN, f"{spare}, and no node says that the cluster serves."
    where = f"{spare}, and the cluster serves on {list_names(serving)}"
    concern = most_urgent(status, _warnings_of(status, notices))
    if concern and concern.spoils_health:
        return Tone.CAUTION, f"{where}, but {concern.brief}."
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


def _serving_nowhere(status: Status) -> tuple[Tone, str]:
    code = status.plan.code
    etcd = status.etcd
    summaries = [node.summary for node in status.other_nodes if node.summary]
    jobs = {job.kind for job in status.jobs}
    jobs |= {job.kind for summary in summaries for job in summary.jobs}
    is_restored = etcd.quarantined and status.recovery.committed is not None
    if code in _RESTORING or _RESTORE_JOB in jobs or is_restored:
        if status.plan.kind == "halt" or (etcd.quarantined and status.plan.remedy):
            return Tone.BAD, "The cluster's restore waits for an operator."
        return Tone.CAUTION, "The cluster is being restored, and does not serve yet."
    if code == Code.RESTORE_DUE.value:
        return Tone.BAD, "The cluster is lost, and a restore is due."
    if etcd.state in TRANSIENT_STATES and not status.plan.remedy:
        return Tone.CAUTION, f"etcd is {CHILD_WORDS[etcd.state]} on this node."
    all_have_reported = summaries and len(summaries) == len(status.other_nodes)
    where = "any reachable node" if all_have_reported else "this node"
    return Tone.BAD, f"etcd does not serve on {where}."
