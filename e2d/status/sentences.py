"""The sentences that ``e2d status`` and the status page share. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil

from e2d.advice import ELSEWHERE, HERE, Advice, Command, Place, on_nodes
from e2d.cluster.leases import LONGEST_WAIT
from e2d.cluster.wording import duration_text, list_names
from e2d.model import Alarm
from e2d.model.codes import Code
from e2d.model.limits import ReplacedBackups
from e2d.model.summary import Paused
from e2d.status.document import Snapshots, Status
from e2d.status.json_form import to_json
from e2d.status.report import (
    AgentReport,
    CopyReport,
    JobReport,
    RestartReport,
    SpaceReport,
)
from e2d.status.restore_notes import restore_loss, restore_notes
from e2d.status.text import format_size

NO_END = "9999-12-31T23:59:59Z"
"""The end time that stands for a pause of e2d that lasts until ``e2d resume``."""

CHECK_CLOCKS = "if this lasts and nothing else is wrong, check the clocks"
"""The remedy if the age of the backups is not known."""

TRANSIENT_STATES = frozenset({"starting", "stopping"})
"""The states of etcd's process that end by themselves, and are no reason for alarm."""

STANDING_WORDS = {
    "unanswering": "etcd not answering",
    "stalled": "not following the leader",
    "saturated": "not accepting clients",
    "unheard": "unreachable",
    "silent": "unreachable",
    "unstarted": "not started",
    "learner": "",  # its role says so
}


def pause_end(pause: Paused) -> str | None:
    """The time at which a pause of e2d ends; None if only ``e2d resume`` ends it."""
    until: str = to_json(pause.until)
    return None if until == NO_END else until


def outlook(status: Status) -> Iterator[str]:
    """Yield a sentence on what happens next if etcd has failed or e2d has halted."""
    if status.loop.problem is not None:
        return
    if (wait := status.etcd.retry_in_seconds) is not None:
        yield f"e2d tries to start etcd again in {duration_text(wait)}"
    elif status.plan.kind == "halt":
        yield "nothing happens until the cause is removed"


def agent_facts(status: Status, agent: AgentReport) -> Iterator[tuple[str, str]]:
    """Yield labelled status rows for the backup agents and this agent's etcd member."""
    others = "others not known" if agent.others is None else ", ".join(agent.others)
    yield "agents", f"{status.node.name} (this one), {others or 'no others'}"
    member = status.cluster.member
    answer = "no usable answer"
    if member is not None:
        size = format_size(member.db_size_bytes)
        answer = f"version {member.version}, {size}, revision {member.revision}"
    yield "etcd", f"{status.etcd.client_url}: {answer}"


def uptime_text(status: Status, node: str | None) -> str | None:
    """Describe for how long a node's etcd has been serving; None if that is unknown."""
    etcd = status.etcd
    summary = status.summary_from(node)
    if node == status.node.name and etcd.state == "serving":
        seconds = etcd.for_seconds or 0
        adopted = etcd.adopted
    elif summary is not None and summary.serving_since is not None:
        seconds = (status.at - summary.serving_since).total_seconds()
        adopted = summary.adopted
        if seconds < -1:
            return "unknown: the clocks differ"
    else:
        return None
    return f"{'at least ' if adopted else ''}{duration_text(seconds)}"


def _pause_text(pause: Paused, status: Status, where: Place | str) -> str:
    end = pause_end(pause)
    left = duration_text((pause.until - status.at).total_seconds())
    until = f"{end} ({left} left)"
    if end is None:
        until = Advice("you run ", Command("e2d resume", where=where), ",")
    reason = f": {pause.reason}" if pause.reason else ""
    return Advice("until ", until, f" by {pause.by}{reason}")


def pause_rows(status: Status) -> Iterator[str]:
    """Yield status lines on which nodes have e2d paused, and what that prevents."""
    if status.pause is not None:
        yield _pause_text(status.pause, status, HERE)
    others = status.cluster.paused_nodes
    for name in others:
        if (summary := status.summary_from(name)) and summary.pause:
            yield Advice(f"on {name} ", _pause_text(summary.pause, status, name))
    effects = (
        "no members are changed, nothing is restored, and no old snapshots are removed;"
        " the database is not defragmented, compacted early or repaired; to end the"
        " pause, run "
    )
    if others:
        resume = Command("e2d resume", where=on_nodes(others))
        yield Advice(f"on {', '.join(others)}: {effects}", resume, " there")
    elif status.pause is not None:
        yield Advice(effects, Command("e2d resume"))


def restart_reason(restart: RestartReport) -> str | None:
    """The reason for a rolling restart's state. A text from etcd is quoted."""
    if restart.state != "ended" or restart.reason is None:
        return restart.reason
    if restart.advice is not None:
        return restart.advice
    # These imports would slow every `e2d status` down.
    from e2d.cluster.key_text import cited  # noqa: PLC0415
    from e2d.cluster.restarts.record import RESTART  # noqa: PLC0415

    return cited(RESTART, restart.reason)


def restart_rows(restart: RestartReport | None) -> list[str]:
    """
    The status lines of a rolling restart or defragmentation; none once it is done.
    """
    if restart is None or restart.state == "done":
        return []
    done = "defragmented" if restart.task == "defrag" else "restarted"
    pending = f"will not be {done}" if restart.state == "ended" else "pending"
    groups = {
        done: restart.restarted,
        pending: restart.pending,
        "skipped": restart.skipped,
    }
    return [
        Advice(f"{restart.state}: ", restart_reason(restart)),
        *[f"{word}: {', '.join(names)}" for word, names in groups.items() if names],
    ]


def replaced_text(replaced: ReplacedBackups) -> str:
    """Say how much earlier generations take in the store, and how to remove one."""
    numbers = list_names(map(str, sorted(replaced.generations)))
    largest, *others = replaced.generations
    subject = f"generations {numbers} take" if others else f"generation {numbers} takes"
    least = "at least " if replaced.is_partial else ""
    return Advice(
        f"the replaced {subject} {least}{format_size(replaced.stored_bytes)} in the",
        " store; to remove the backups that are not kept, run ",
        Command("e2d snapshot prune --generation", str(largest)),
    )


def aside_rows(status: Status) -> Iterator[str]:
    """Say how much disk space the data takes that this node has set aside."""
    for usage in status.limits:
        if usage.name == "aside_bytes":
            yield (
                f"{format_size(usage.used)} of old data in {usage.path}; e2d never"
                " deletes it, so remove the directories there that you do not need"
            )


def space_outlook(status: Status, space: SpaceReport) -> Iterator[str]:
    """Yield phrases on when the database will be full, and on free disk space."""
    if status.cluster.raised(Alarm.NO_SPACE):
        yield "the cluster refuses writes"
    elif space.full_in_seconds is not None:
        yield f"full in {_roughly(space.full_in_seconds)} at the present rate"
    elif space.growing is not None:
        yield "not growing"
    elif status.cluster.member is not None and space.quota_bytes is not None:
        yield "growth not known yet"
    if space.disk_free_bytes is not None:
        yield f"{format_size(space.disk_free_bytes)} free on the disk"


def _roughly(seconds: float) -> str:
    """Format an estimated duration in the largest unit of which it has at least two."""
    for unit in (86400, 3600, 60):
        if seconds >= 2 * unit:
            return f"about {duration_text(round(seconds / unit) * unit)}"
    return "less than 2 m"


def loss_phrases(cost: Snapshots) -> tuple[str, str] | None:
    """
    Describe the writes lost if all nodes failed now, and the time to restore.

    :return: the two phrases; None if the loss is not known.
    """
    loss = cost.loss_seconds
    restore = cost.restore_seconds
    if loss is None:
        return None
    lost = f"up to {duration_text(ceil(loss))} of writes" if loss else "no writes"
    if cost.users_unsaved_seconds is not None:
        lost += ", and changes of users, roles or authentication that are not saved yet"
    if restore is None:
        return lost, "an unknown time"
    takes = f"about {duration_text(restore)}"
    if (elsewhere := cost.restore_elsewhere_seconds or 0) > restore:
        takes += f" ({duration_text(elsewhere)} at other addresses)"
    # Which of them there will be at the moment of a loss cannot be known.
    return lost, f"{takes}, and up to {LONGEST_WAIT} s more if clients hold leases"


def lacks_first_snapshot(status: Status) -> bool:
    """Whether the cluster is known to have no snapshot yet."""
    can_tell = status.ready and status.cluster.denied is None
    return bool(can_tell and status.snapshots and status.snapshots.newest is None)


def why_no_writer(status: Status) -> str:
    """What to say of a change log whose writer is not known."""
    if lacks_first_snapshot(status):  # until then, its writer does not report
        return "waiting for the first snapshot"
    return "no reachable node is writing it"


def doubt_rows(status: Status) -> Iterator[str]:
    """
    Yield status lines, with advice, for backup problems that the status's warnings do
    not cover, such as a late backup.
    """
    if (backups := status.snapshots) is None:
        return
    if status.ready and backups.late and not backups.failure:
        yield Advice(f"{backups.late}: ", late_remedy(backups))
    if status.warning_nodes(Code.BACKUPS_VANISHED) and backups.store.startswith(
        "file://"
    ):
        yield "if the store is not mounted, new backups are lost with a node's disk"
    has_figure = backups.loss_seconds is not None or backups.no_promise
    if status.ready and backups.newest and not has_figure:
        yield f"the age of the backups is not known: {CHECK_CLOCKS}"
    if backups.users_unknown:
        yield Advice(
            "e2d cannot find out whether users or roles have changed since the last"
            " snapshot: ",
            users_remedy(backups, status.node.name),
        )


def late_remedy(backups: Snapshots) -> str:
    """Where to find out why the change log is far behind."""
    writer = backups.changes and backups.changes.writer
    command = Command("e2d status", where=writer or ELSEWHERE)
    return Advice("run ", command, f" on {writer or 'the leader'}")


def users_remedy(backups: Snapshots, node: str | None) -> str:
    """How to back up changes of users. This node may not reach the store."""
    writer = backups.changes and backups.changes.writer
    other = None if writer == node else writer
    save = Command("e2d snapshot save", where=other or HERE)
    where = f" on {other}" if other else ""
    return Advice("run ", save, where, " after you change users or roles")


def restored_rows(status: Status) -> Iterator[str]:
    """
    Yield status lines on what the last restore, if any, means for clients.
    """
    recovery = status.recovery
    if (recovery.restored_generation or 1) > 1:
        restored = f"the cluster was restored; this is generation {recovery.generation}"
        yield f"{restored}. {restore_loss(recovery.as_of)}"
    yield from (note.text for note in restore_notes(recovery))


def deleted_rows(status: Status) -> list[str]:
    """The status line on a recent mass delete, if there was one."""
    deleted = status.many_keys_deleted
    return [deleted.describe("--until", str(deleted.last_revision))] if deleted else []


def order_rows(status: Status) -> list[str]:
    """The status lines for a recovery that is under way, or was given up."""
    recovery = status.recovery
    rows: list[str] = []
    if recovery.problem is not None:
        rows.append(Advice("the last recovery was given up: ", recovery.problem))
    elif recovery.order is not None:
        what = {
            "snapshot": "restoring a backup",
            "survivors": "restoring the cluster from its surviving members",
            "keep": "keeping one of two clusters",
            "stop": Advice(
                "restoring nothing until you run ",
                Command("e2d recover"),
                " or quorum returns",
            ),
        }.get(recovery.order, recovery.order)
        rows.append(Advice(f"ordered by {recovery.by or 'recovery.mode'}: ", what))
    if recovery.waits_for not in (None, status.plan.reason):
        rows += filter(None, (recovery.waits_for, recovery.remedy))
    return rows


def job_row(job: JobReport) -> str:
    """Describe the progress of a background job in one line."""
    text = f"{job.kind}, for {duration_text(job.for_seconds)}: {job.stage}"
    if job.done_bytes is not None:
        text += f", {format_size(job.done_bytes)}"
    if job.total_bytes is not None:
        text += f" of {format_size(job.total_bytes)}"
    return text


def copy_text(copy: CopyReport) -> str:
    """Describe where the second copy of the backups is, and how far it lags."""
    if copy.lag_seconds is None:
        return f"{copy.store} is not known to be complete"
    return f"{copy.store} is {duration_text(copy.lag_seconds)} behind"
