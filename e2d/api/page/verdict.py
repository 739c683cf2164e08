"""What the top of the page says: is it up, and what should an operator do? Pure."""

from __future__ import annotations

from collections.abc import Sequence

from attrs import frozen

from e2d.api.page.elements import Tone
from e2d.cluster.codes import Code
from e2d.cluster.wording import list_names
from e2d.model import Alarm, JobKind
from e2d.model.warning_codes import STANDING
from e2d.status.document import Status
from e2d.status.headline import CHILD_WORDS, health, lacks_voters, voters_down
from e2d.status.node_status import plan_in_force
from e2d.status.sentences import TRANSIENT_STATES, outlook, remedies_of, without_e2d
from e2d.status.text import format_count
from e2d.status.warnings import CONCERNS, FAILING, urgency

_NO_QUORUM = {Code.NO_QUORUM.value, Code.NOT_ENOUGH.value, Code.APART.value}
_RESTORING = {Code.RESTORING.value, Code.RESTORE_FAILED.value}


@frozen(kw_only=True)
class Verdict:
    """
    The state of the cluster.

    :param reason: the daemon's own words.
    :param code: names a page of the runbook.
    """

    tone: Tone
    sentence: str
    reason: str | None = None
    remedies: tuple[str, ...] = ()
    code: str | None = None


@frozen
class Notice:
    """
    The warnings of all nodes that have one code.

    :param texts: each with the nodes that give it.
    """

    code: str
    texts: dict[str, list[str]]

    @property
    def is_urgent(self) -> bool:
        """Whether it is about data at risk, or about a node that does not go on."""
        return urgency(self.code) < FAILING


def notices_of(status: Status) -> list[Notice]:
    """The warnings of this node and of the others, but for plans like its own."""
    found: dict[str, Notice] = {}
    for each in status.warning_details:
        if each.code and not (each.is_plan and each.code == status.plan.code):
            notice = found.setdefault(each.code, Notice(each.code, {}))
            notice.texts.setdefault(each.message, []).append(each.node or "this node")
    return list(found.values())


def verdict_of(status: Status, notices: Sequence[Notice]) -> Verdict:
    """Judge the whole cluster, as far as this node knows it."""
    remedies = tuple(remedies_of(status))
    if status.loop.problem is not None:
        return Verdict(
            tone=Tone.UNKNOWN,
            sentence="The cluster's state is not known: e2d is stuck on this node.",
            reason=status.loop.problem,
            remedies=remedies,
            code=plan_in_force(status.plan, status.loop).code,
        )
    plan, etcd = status.plan, status.etcd
    judge = _serving if status.ready else _not_serving
    tone, sentence = _backups(status) if status.agent else judge(status, notices)
    risk = status.agent.risk if status.agent else None
    if status.recovery.two_clusters:
        tone, sentence = Tone.BAD, "There are two clusters with this name."
    elif plan.kind == "halt":
        tone = Tone.BAD
    if status.ready and plan.code is None:
        # A node that is down and says why has better advice.
        if status.warning_details and status.warning_details[0].is_plan:
            remedies = ()
        return Verdict(tone=tone, sentence=sentence, remedies=remedies)
    return Verdict(
        tone=tone,
        sentence=sentence,
        reason=(plan.code is None and etcd.problem) or risk or plan.reason,
        remedies=(*remedies, *outlook(status)),
        code=plan.code,
    )


def _backups(status: Status) -> tuple[Tone, str]:
    if not status.ready:
        return Tone.BAD, "The backups are at risk."
    is_well = all(each.code in STANDING for each in status.warning_details)
    return Tone.GOOD if is_well else Tone.CAUTION, "The backups are current."


def _serving(status: Status, notices: Sequence[Notice]) -> tuple[Tone, str]:
    if status.writable is False:
        return Tone.BAD, "The database is full, and the cluster refuses writes."
    concern = _member_concern(status) or _other_concern(status, notices)
    if concern is not None:
        return Tone.CAUTION, f"The cluster serves, but {concern}."
    if health(status.cluster) != "healthy":
        return Tone.UNKNOWN, "The cluster serves, but its health is not known."
    if status.snapshots is None:
        return Tone.CAUTION, "The cluster is healthy, but this node takes no backups."
    if notices:
        warnings = format_count(sum(len(each.texts) for each in notices), "warning")
        # A page that is always amber would warn nobody.
        tone = Tone.GOOD if {e.code for e in notices} <= STANDING else Tone.CAUTION
        return tone, f"The cluster is healthy, with {warnings}."
    return Tone.GOOD, "The cluster is healthy."


def _member_concern(status: Status) -> str | None:
    cluster = status.cluster
    if cluster.denied is not None:
        return "etcd refuses e2d's requests"
    if down := [each.name or each.member_id for each in voters_down(cluster)]:
        return f"{list_names(down)} {'is' if len(down) == 1 else 'are'} down"
    if cluster.member is not None and cluster.member.leader is None:
        return "it has no leader"
    if cluster.alarms:
        return f"etcd has raised the alarm {cluster.alarms[0].alarm}"
    return "it has too few voters" if lacks_voters(cluster) else None


def _other_concern(status: Status, notices: Sequence[Notice]) -> str | None:
    if status.plan.kind == "halt":
        return "e2d has halted on this node"
    if notices and notices[0].is_urgent:
        return _concern(notices[0])
    if names := without_e2d(status.cluster):
        return f"e2d does not answer on {names}"
    if status.plan.code is not None:
        return "e2d is waiting on this node"
    return "e2d is paused" if status.pause or status.cluster.paused_nodes else None


def _concern(notice: Notice) -> str:
    names = sorted({name for nodes in notice.texts.values() for name in nodes})
    return CONCERNS.get(notice.code, f"e2d needs attention on {list_names(names)}")


def _not_serving(status: Status, notices: Sequence[Notice]) -> tuple[Tone, str]:
    if any(each.alarm == Alarm.CORRUPT for each in status.cluster.alarms or ()):
        return Tone.BAD, "The members' data differs, and the cluster refuses writes."
    serving = [e.name for e in status.other_nodes if e.summary and e.summary.ready]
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
    """It has no etcd to ask, and knows only what the others say."""
    spare = "This node is a spare"
    if not serving:
        return Tone.UNKNOWN, f"{spare}, and no node says that the cluster serves."
    where = f"{spare}, and the cluster serves on {list_names(serving)}"
    if notices and notices[0].is_urgent:
        return Tone.CAUTION, f"{where}, but {_concern(notices[0])}."
    ring = (status.gossip and status.gossip.members) or ()
    holders = {each.name for each in ring if each.own_cluster and each.member_id}
    return Tone.GOOD if holders <= set(serving) else Tone.CAUTION, f"{where}."


def _no_majority_serves(status: Status) -> bool:
    """Voters that cannot be reached may be cut off, and serve by themselves."""
    said_so = {e.name for e in status.other_nodes if e.summary and not e.summary.ready}
    voters = [each.name for each in status.cluster.last_voters]
    others = [each for each in voters if each not in (status.node.name, *said_so)]
    return bool(voters) and len(others) <= len(voters) // 2


def _serving_nowhere(status: Status) -> tuple[Tone, str]:
    code, etcd = status.plan.code, status.etcd
    summaries = [each.summary for each in status.other_nodes if each.summary]
    jobs = {e.kind for e in status.jobs} | {e.kind for s in summaries for e in s.jobs}
    if code in _RESTORING or JobKind.RESTORE.value in jobs or etcd.quarantined:
        if status.plan.kind == "halt" or (etcd.quarantined and status.plan.remedy):
            return Tone.BAD, "The cluster's restore waits for an operator."
        return Tone.CAUTION, "The cluster is being restored, and does not serve yet."
    if code == Code.RESTORE_DUE.value:
        return Tone.BAD, "The cluster is lost, and a restore is due."
    if etcd.state in TRANSIENT_STATES and not status.plan.remedy:
        return Tone.CAUTION, f"etcd is {CHILD_WORDS[etcd.state]} on this node."
    all_have_told = summaries and len(summaries) == len(status.other_nodes)
    where = "any reachable node" if all_have_told else "this node"
    return Tone.BAD, f"etcd does not serve on {where}."
