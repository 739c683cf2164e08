"""
Derives events by comparing two summaries of a node's state. Pure.

Each function in `TOPICS` looks at one subject, such as the leader. It gets the summary
of its last change, None before the first, and the present one. It returns None if
nothing has changed, and also if that is not known.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from math import inf

from attrs import frozen

from e2d.advice import Advice, Command, capitalized, with_period
from e2d.cluster.backups.drills import cited_reason
from e2d.cluster.key_text import ADVICE_SECONDS, cited, is_abridged
from e2d.cluster.restarts.record import RESTART, RestartRecord
from e2d.cluster.wording import list_names
from e2d.model import MemberID, format_id
from e2d.model.codes import Code, traits_of
from e2d.model.events import EventKind
from e2d.status.document import ManyKeysDeleted
from e2d.status.events import Event
from e2d.status.events.facts import ClusterSummary, Summary
from e2d.status.json_form import to_json
from e2d.status.restore_notes import new_restore_notes, restore_loss
from e2d.status.text import format_count

FORMING_SECONDS = 10.0
"""The longest delay of the first endpoints event while a new cluster's voters start."""

QUORUM_SECONDS = 15.0
"""
The time for which quorum must be lost before hooks are notified.

An election, or the restart of one of two voters, usually takes less.
"""

ELECTION_SECONDS = 3.0
"""
Seconds to wait before recording a loss of quorum as an event, if other nodes still
report a quorum.

After this time their reports no longer delay the event, since those nodes may just not
have noticed the loss.
"""

HALT_OVER_SECONDS = 60.0
"""
Seconds to wait before a halt is reported as ended. There is no delay if all is well
again.

A halt can seem to be over while e2d makes another attempt, which takes a while to fail.
"""

BACKUP_SECONDS = 30.0
"""
The time for which backups must fail, or work again, before an event says so.

One failed upload is not news, and neither is one that succeeds among failures.
"""


class Sender(Enum):
    """Which of the nodes that record an event pass it to their hooks."""

    THIS_NODE = auto()
    ONE_VOTER = auto()
    """
    One voter sends a cluster-wide event to its hooks on behalf of all nodes; see
    `e2d.status.events.senders`.
    """
    ANOTHER_NODE = auto()
    NONE = auto()
    """
    The event is recorded, but no node sends it to the hooks, unless another part of e2d
    reports the same event.
    """


@frozen
class Change:
    """
    The events for a change of one topic, such as the leader, and how to send them.

    :param events: none if there is nothing to report, as for the first leader.
    :param settle: for how many seconds it must last before it counts.
    :param may_flap: whether it may go back and forth, so that its rate is limited.
    :param absent: the voters that can't have seen it, and so can't be the sender.
    """

    events: tuple[Event, ...] = ()
    sender: Sender = Sender.THIS_NODE
    settle: float = 0.0
    may_flap: bool = True
    absent: frozenset[MemberID] = frozenset()


def _event(
    now: Summary, kind: EventKind, text: str, *, problem: bool = False, **more: object
) -> Event:
    return Event(
        at=now.at,
        event=kind.value,
        text=with_period(text),
        problem=problem,
        node=now.node,
        details=more,
    )


def _failure(now: Summary, kind: EventKind, text: str, code: str | None) -> Event:
    return _event(
        now, kind, Advice(text, f" (`e2d explain {code}`)"), problem=True, code=code
    )


def _earlier(before: Summary | None, now: ClusterSummary) -> ClusterSummary | None:
    """
    The cluster's state in an earlier summary of this node's status; None if it is not
    there, as after e2d's start, or if the cluster id has changed, as after a restore.
    """
    old = None if before is None else before.cluster
    return old if old is not None and old.cluster_id == now.cluster_id else None


def _because(symptom: str, cause: str | None) -> str:
    return Advice(symptom, "; ", cause) if cause else symptom


def _name(cluster: ClusterSummary, member_id: MemberID) -> str:
    return cluster.voters.get(member_id) or format_id(member_id)


# -- the members ------------------------------------------------------------------


def _member_event(
    now: Summary, kind: EventKind, cluster: ClusterSummary, member: MemberID, words: str
) -> Event:
    text = f"{_name(cluster, member)} {words}"
    return _event(now, kind, text, problem=False, **_member_details(cluster, member))


def _down_event(now: Summary, cluster: ClusterSummary, member: MemberID) -> Event:
    name = _name(cluster, member)
    text = silent = f"{name} does not answer"
    for one in now.findings:
        if one.has_code(Code.NODE_DOWN) and one.degrades and name in one.nodes:
            text = _because(silent, one.root.text) if one.cause else one.text
    details = _member_details(cluster, member)
    return _event(now, EventKind.MEMBER_DOWN, text, problem=True, **details)


def _member_details(cluster: ClusterSummary, member: MemberID) -> dict[str, str]:
    return {"member": _name(cluster, member), "member_id": format_id(member)}


def _endpoints(before: Summary | None, now: Summary) -> Change | None:
    cluster = now.cluster
    old = before and before.cluster
    if cluster is None or not cluster.endpoints:
        return None
    if old and old.endpoints == cluster.endpoints:
        return None
    text = (
        f"The endpoints are {'now ' if old else ''}{list_names(cluster.endpoints, 9)}"
    )
    event = _event(now, EventKind.ENDPOINTS_CHANGED, text, endpoints=cluster.endpoints)
    forming = not old and not all(cluster.voters.values())
    return Change((event,), settle=FORMING_SECONDS if forming else 0.0, may_flap=False)


def _voters(before: Summary | None, now: Summary) -> Change | None:
    if (cluster := now.cluster) is None:
        return None
    if (old := _earlier(before, cluster)) is None:
        return Change()
    if old.voters == cluster.voters:
        return None
    where = f"the cluster, which has {format_count(len(cluster.voters), 'voter')} now"
    added = [
        _member_event(
            now, EventKind.MEMBER_ADDED, cluster, voter, f"was added to {where}"
        )
        for voter in sorted(cluster.voters.keys() - old.voters.keys())
    ]
    removed = [
        _member_event(
            now, EventKind.MEMBER_REMOVED, old, voter, f"was removed from {where}"
        )
        for voter in sorted(old.voters.keys() - cluster.voters.keys())
    ]
    events = added + removed
    return Change(tuple(events), Sender.ONE_VOTER, may_flap=False)


def _down(before: Summary | None, now: Summary) -> Change | None:
    if (cluster := now.cluster) is None:
        return None
    old = _earlier(before, cluster)
    was_down = frozenset() if old is None else old.down
    if was_down == cluster.down:
        return None
    voters = cluster.voters.keys()
    events = [
        _down_event(now, cluster, voter)
        for voter in sorted((cluster.down - was_down) & voters)
    ]
    events += [
        _member_event(now, EventKind.MEMBER_UP, cluster, voter, "answers again")
        for voter in sorted((was_down - cluster.down) & voters)
    ]
    return Change(tuple(events), Sender.ONE_VOTER, absent=was_down | cluster.down)


def _leader(before: Summary | None, now: Summary) -> Change | None:
    if (cluster := now.cluster) is None or cluster.leader is None:
        return None
    if (old := _earlier(before, cluster)) is None or old.leader is None:
        return Change()
    if old.leader == cluster.leader:
        return None
    leader = _name(cluster, cluster.leader)
    previous = _name(cluster if old.leader in cluster.voters else old, old.leader)
    text = f"{leader} is the leader now, after {previous}"
    event = _event(
        now, EventKind.LEADER_CHANGED, text, leader=leader, previous=previous
    )
    return Change((event,), Sender.ONE_VOTER)


def _quorum(before: Summary | None, now: Summary) -> Change | None:
    if now.cluster is not None:
        if before is not None and before.without_quorum is not None:
            text = f"{now.node} has a quorum again"
            return Change((_event(now, EventKind.QUORUM_REGAINED, text),))
        return None if _earlier(before, now.cluster) else Change()
    # A cluster that is starting, or was just restored, has not had a quorum here yet.
    old = None if before is None else before.cluster
    if old is None or old.cluster_id != now.without_quorum:
        return None
    text = _because(
        f"{now.node} has lost the quorum: it gets no answer from a majority", now.cause
    )
    event = _failure(now, EventKind.QUORUM_LOST, text, Code.NO_QUORUM.value)
    # Nodes that have died still claim a quorum until the ring notices their death.
    return Change((event,), settle=QUORUM_SECONDS if now.elsewhere is None else inf)


def _quorum_at_once(before: Summary | None, now: Summary) -> Change | None:
    """
    List a loss or return of quorum promptly, without notifying hooks.

    So the list of events also has the outages that are too short to wake an operator.
    """
    if (change := _quorum(before, now)) is None:
        return None
    settle = 0.0 if now.elsewhere is None else ELECTION_SECONDS
    return Change(change.events, Sender.NONE, settle=settle, may_flap=False)


def _slowness(before: Summary | None, now: Summary) -> Change | None:
    old = {warning.code.value for warning in (before and before.slowness) or ()}
    new = {warning.code.value: warning.text for warning in now.slowness or ()}
    if now.slowness is None or old == new.keys():
        return None
    events = []
    for code in sorted(new.keys() - old):
        text = capitalized(new[code])
        events.append(_failure(now, EventKind.SLOWNESS_BEGAN, text, code))
    for code in sorted(old - new.keys()):
        text = f"The warning that {traits_of(code).topic} has cleared on {now.node}"
        events.append(_event(now, EventKind.SLOWNESS_ENDED, text, code=code))
    return Change(tuple(events))


# -- halts and restores -----------------------------------------------------------


def _halt_code(summary: Summary | None) -> str | None:
    return summary.plan.code if summary and summary.plan.kind == "halt" else None


def _halt(before: Summary | None, now: Summary) -> Change | None:
    old = _halt_code(before)
    code = _halt_code(now)
    if code == old:
        return None
    if code is not None:
        text: str = Advice(
            f"{now.node} has halted, and needs an operator: ", now.plan.reason
        )
        return Change((_failure(now, EventKind.HALT_BEGAN, text, code),))
    text = f"{now.node} is no longer halted (the code was {old})"
    event = _event(now, EventKind.HALT_ENDED, text, code=old)
    well = now.plan.kind == "content"
    return Change((event,), settle=0.0 if well else HALT_OVER_SECONDS)


def _restore(before: Summary | None, now: Summary) -> Change | None:
    old = None if before is None else before.to_replace
    if now.to_replace is not None:
        return Change((_restore_due(now),)) if old is None else None
    if old is not None and now.elsewhere in old:  # this node may never become a member
        return _restore_cancelled(now)
    if (cluster := now.cluster) is None or cluster.keys is None:
        return None
    if _earlier(before, cluster) is not None:
        return None
    is_new = before and cluster.cluster_id not in {*(old or ()), before.elsewhere}
    if is_new and cluster.keys.restored == cluster.cluster_id:
        generation = cluster.keys.generation
        notes = new_restore_notes(cluster.last_restore)
        text = ". ".join(
            [
                f"The cluster was restored, and serves as generation {generation}",
                restore_loss(cluster.last_restore.as_of),
                *(note.text for note in notes if not note.is_private),
            ]
        )
        event = _event(now, EventKind.RESTORE_DONE, text, generation=generation)
        sender = Sender.THIS_NODE if cluster.restored_here else Sender.ANOTHER_NODE
        return Change((event,), sender, may_flap=False)
    return Change() if old is None else _restore_cancelled(now)


def _restore_cancelled(now: Summary) -> Change:
    text = "The restore was cancelled, because the cluster is serving again"
    return Change((_event(now, EventKind.RESTORE_CANCELLED, text),))


def _restore_due(now: Summary) -> Event:
    if now.plan.code == Code.RESTORE_DUE.value:
        text = Advice("The cluster is lost, and a restore is due: ", now.plan.reason)
        return _failure(now, EventKind.RESTORE_DUE, text, now.plan.code)
    # Not the plan: its advice is for a wait that lasts, and is dangerous before that.
    text = Advice(
        "A restore of the cluster has begun; ",
        Command("e2d status"),
        " shows its progress",
    )
    return _failure(now, EventKind.RESTORE_DUE, text, Code.RESTORING.value)


# -- backups ----------------------------------------------------------------------


def _backups(before: Summary | None, now: Summary) -> Change | None:
    # Without a quorum backups fail too, but they are not the cause. An agent has no
    # other event for that.
    wait_code = now.plan.code if now.agent and now.plan.kind == "wait" else None
    if now.keys is None and not wait_code:
        return None
    failed = before if before and before.backups.failure else None
    if (problem := now.backups.failure) is not None:
        if failed:
            return None
        text = Advice(f"Backups fail on {now.node}: ", problem)
        code = wait_code or Code.BACKUP.value
        event = _failure(now, EventKind.BACKUP_FAILED, text, code)
        return Change((event,), settle=BACKUP_SECONDS)
    since = now.failed_at if before is None else failed and failed.at
    if not since:
        return None
    # A node also loses its problem when the duty passes to another one.
    if (saved_until := now.backups.saved_until) is None:
        return None
    event = _event(now, EventKind.BACKUP_RECOVERED, "Backups work again")
    return Change((event,), settle=BACKUP_SECONDS if saved_until > since else inf)


def _drill(before: Summary | None, now: Summary) -> Change | None:
    if not now.keys or (record := now.keys.drill) is None:
        return None
    old = before and before.keys
    had_failed = bool(old and old.drill and old.drill.problem is not None)
    advice = _first_hand_drill_failure(now)
    if record.problem is not None and not had_failed:
        quoted = Advice("A restore drill failed: ", cited_reason(record.problem))
        text = capitalized(advice) if advice else quoted
        event = _failure(now, EventKind.DRILL_FAILED, text, Code.DRILL.value)
    elif record.problem is None and record.verified is not None and had_failed:
        text = f"A restore drill passed again, with the backup {record.verified}"
        event = _event(now, EventKind.DRILL_RECOVERED, text)
    else:
        return None
    if now.agent and now.agent.agents and now.agent.agents.older:
        # The oldest agent sends it. If that has just died, its key expires meanwhile.
        return Change((event,), Sender.ANOTHER_NODE, settle=QUORUM_SECONDS)
    if now.agent:  # agents do not gossip
        return Change((event,))
    stored = record.problem.line if record.problem else None
    return Change((event,), Sender.ONE_VOTER, _wait_for_advice(stored, advice))


def _first_hand_drill_failure(now: Summary) -> str | None:
    """Why the last drill failed, in the words of the node that ran it."""
    warnings = filter(None, (finding.warning for finding in now.findings))
    failed = (one for one in warnings if one.drill == "failed" and not one.is_quoted)
    return next((one.message for one in failed), None)


def _mass_delete(before: Summary | None, now: Summary) -> Change | None:
    """
    Report a new record of a mass delete, but none that is there at e2d's start.

    The node that has written it tells its hooks. The usual sender may run an e2d that
    does not know this event, and agents have none.
    """
    if now.keys is None:
        return None
    if before is None:
        return Change()
    old, record = before.keys and before.keys.mass_delete, now.keys.mass_delete
    if record is None or (old and old.first_revision == record.first_revision):
        return None
    if (deleted := ManyKeysDeleted.of(record, now.at)) is None:
        return None
    text = deleted.describe()  # without an end, since the deletes may go on
    event = _event(now, EventKind.MANY_KEYS_DELETED, text, **to_json(deleted))
    is_own = record.node == now.node
    return Change((event,), Sender.THIS_NODE if is_own else Sender.ANOTHER_NODE)


# -- maintenance ------------------------------------------------------------------


def _full(before: Summary | None, now: Summary) -> Change | None:
    full = None if now.cluster is None else now.cluster.full
    if full is None or full == bool(before and before.cluster and before.cluster.full):
        return None
    if full:
        text = "The database is full, and etcd refuses writes"
        event = _failure(now, EventKind.DATABASE_FULL, text, Code.NO_SPACE.value)
    else:
        text = "The database has room again, and etcd accepts writes"
        event = _event(now, EventKind.DATABASE_RECOVERED, text)
    return Change((event,), Sender.ONE_VOTER)


def _order(before: Summary | None, now: Summary) -> Change | None:
    """Report the start or end of an operator's rolling restart or defragmentation."""
    if (cluster := now.cluster) is None or (record := cluster.restart) is None:
        return None
    if (old := _earlier(before, cluster)) is None or old.restart is None:
        return Change()
    is_new = record.order > old.restart.order
    if not is_new and bool(record.due) == bool(old.restart.due):
        return None
    events = []
    if is_new:
        text = f"A {record.task.noun} of all members has begun"
        task = record.task.value
        events.append(_event(now, EventKind.MAINTENANCE_BEGAN, text, task=task))
    if not record.due:
        events.append(_order_ended(now, record, cluster.restart_advice))
    settle = _wait_for_advice(record.ended, cluster.restart_advice)
    return Change(tuple(events), Sender.ONE_VOTER, settle, may_flap=False)


def _wait_for_advice(stored: str | None, advice: str | None) -> float:
    """The seconds for which an event waits for the original of a text from etcd."""
    return ADVICE_SECONDS if advice is None and is_abridged(stored or "") else 0.0


def _order_ended(now: Summary, record: RestartRecord, advice: str | None) -> Event:
    how: str = "is done"
    if record.ended is not None:
        how = Advice("has ended early: ", advice or cited(RESTART, record.ended))
    return _event(
        now,
        EventKind.MAINTENANCE_ENDED,
        Advice(f"The {record.task.noun} ", how),
        problem=record.ended is not None,
        task=record.task.value,
    )


def _defrag(before: Summary | None, now: Summary) -> Change | None:
    job = now.defrag
    old = before and before.defrag
    if job is None or (old and (old.running, old.since) == (job.running, job.since)):
        return None
    events = []
    if not (old and old.running):
        text = f"{now.node} has begun to defragment its member"
        events.append(_event(now, EventKind.MAINTENANCE_BEGAN, text, task="defrag"))
    if not job.running:
        failed = job.problem is not None
        how = f"failed: {job.problem}" if failed else "is done"
        text = f"The defragmentation on {now.node} {how}"
        kind = EventKind.MAINTENANCE_ENDED
        events.append(_event(now, kind, text, problem=failed, task="defrag"))
    return Change(tuple(events))


def _pause(before: Summary | None, now: Summary) -> Change | None:
    if (now.pause is not None) == bool(before and before.pause):
        return None
    if now.pause is None:
        kind = EventKind.MAINTENANCE_ENDED
        text = f"The pause on {now.node} has ended"
    else:
        kind = EventKind.MAINTENANCE_BEGAN
        text = f"e2d is paused on {now.node} until {to_json(now.pause.until_at)}"
    return Change((_event(now, kind, text, task="pause"),), may_flap=False)


Topic = Callable[[Summary | None, Summary], Change | None]

TOPICS: tuple[Topic, ...] = (
    _halt,
    _restore,
    _quorum_at_once,
    _quorum,
    _voters,
    _endpoints,
    _down,
    _leader,
    _slowness,
    _backups,
    _drill,
    _mass_delete,
    _full,
    _order,
    _defrag,
    _pause,
)
"""The functions that detect events, in the order in which their events are listed."""
