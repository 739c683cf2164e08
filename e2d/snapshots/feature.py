"""The daemon's backup services, and what they add to the status report."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator
from datetime import datetime
from typing import TYPE_CHECKING, Any

from attrs import asdict, define, evolve

from e2d import advice
from e2d.advice import Advice
from e2d.advice.masking import masked_query
from e2d.advice.problem import Problem
from e2d.archive.names import SnapshotName
from e2d.cluster.backups.cautious import encryption_wait
from e2d.cluster.backups.change_log import (
    backup_conditions,
    lasting_doubt,
    lost_backup,
    other_writers,
    snapshot_interval,
    total_loss,
    working_writer,
)
from e2d.cluster.backups.inventory import Inventory
from e2d.cluster.backups.read_back import lost_writes
from e2d.cluster.backups.snapshots import own_snapshot, snapshots_are_late, unsaved_for
from e2d.cluster.observation import Observation
from e2d.cluster.peers import own_lineage
from e2d.cluster.recovery.steps import Salvage, Salvaged
from e2d.cluster.situation import Situation
from e2d.cluster.wording import duration_text
from e2d.config.sections.snapshot import Snapshots
from e2d.interfaces import ILoop
from e2d.model import ChangeLogState, StoreState
from e2d.model.codes import Code
from e2d.model.summary import Setting
from e2d.snapshots.reading.change_log import LogWait
from e2d.snapshots.reading.lost import copy_back, undelete
from e2d.snapshots.reading.polling import StoreCheck
from e2d.snapshots.reading.status_page import TimelineReader
from e2d.snapshots.restoring.drill.reasons import drill_warnings
from e2d.snapshots.restoring.drill.service import DrillService
from e2d.snapshots.writing.changes.upkeep import LogUpkeep
from e2d.snapshots.writing.claiming import StoreClaims
from e2d.snapshots.writing.duties import SnapshotDuties
from e2d.snapshots.writing.heartbeats import HeartbeatService
from e2d.snapshots.writing.lag import WriterLag
from e2d.snapshots.writing.scheduler import SnapshotService
from e2d.snapshots.writing.taking import SnapshotTaker
from e2d.snapshots.writing.waiting import BackupChecks
from e2d.status.report import PlanReport, Report, SnapshotReport
from e2d.status.warnings import StatusWarning, choices, coded
from e2d.support.services import start_logged
from e2d.support.tree import Feature, OrderedServices

if TYPE_CHECKING:
    from e2d.snapshots.writing.changes.service import ChangeLogService
    from e2d.snapshots.writing.copy.service import CopyService


_LATE_SECONDS = 30.0
"""
The seconds by which the change log may lag, beyond three of its recording intervals,
before it counts as late.

A node that does not write the log cannot estimate the lag more precisely.
"""

_CANNOT_RESTORE = (
    "snapshots are encrypted to public keys only, so this node cannot read them: a"
    " restore needs the private key (--key)"
)
_GAPS = (
    "the change log keeps having gaps ({} so far), probably because something compacts"
    " etcd at its current revision"
)
_SAVE = advice.Advice(
    "run ",
    advice.Command("e2d snapshot save"),
    " on the node with this warning, and check whether something else deletes files in"
    " the store",
)
_MOUNT = advice.Advice(
    "if the store is a directory, check that it is mounted, and that all nodes share"
    " it. Otherwise ",
    _SAVE,
)


def _loss_remedies(settings: Snapshots, inventory: Inventory) -> Iterator[str]:
    """
    Yield the remedies for backups that have vanished from the store, best first.

    See Note [The way back].
    """
    url = masked_query(settings.file or "")
    mount = "the store's mount, and " if url.startswith("file://") else ""
    yield f"check {mount}what deletes or overwrites backups, such as a cleanup rule"
    if url.startswith("s3://") and inventory.snapshots:
        back = undelete(url, inventory.snapshots[-1].taken_at)
        note = " (after an overwrite, give only the last time before it)"
        yield Advice("if the bucket keeps old versions, run ", back, note)
    if copy := settings.copy.file:
        yield Advice("or use the copy: ", copy_back(masked_query(copy), url))
    accept = advice.Command("e2d snapshot save --accept-loss")
    yield Advice("only if the backups are gone for good, run ", accept)


def store_warnings(
    settings: Snapshots,
    duties: SnapshotDuties,
    taker: SnapshotTaker,
    snapshots: SnapshotService,
    upkeep: LogUpkeep,
) -> Iterator[StatusWarning]:
    """Yield warnings if the snapshot store loses backups, or denies their removal."""
    if (inventory := duties.loss(taker.unrecorded_inventory)) and inventory.loss:
        remedy = advice.joined("; ", _loss_remedies(settings, inventory))
        yield StatusWarning(Code.BACKUPS_VANISHED, inventory.loss, remedy=remedy)
    denied = snapshots.removal_denied or upkeep.denied
    if denied and duties.takes_snapshots():
        text = "the snapshot store denies removals, so it grows without limit: "
        (warning,) = coded(Code.APPEND_ONLY, denied.after(text))
        yield evolve(warning, is_choice=True)


def own_lag(
    snapshots: SnapshotService, changes: ChangeLogService | None
) -> float | None:
    """
    The seconds of changes to keys or users that may not be backed up yet.

    :return: None unless this node writes the change log.
    """
    lag = None if changes is None else changes.report().lag_seconds
    users = snapshots.report().users_unsaved_seconds
    return None if lag is None else max(lag, users or 0.0)


@define(eq=False, repr=False, kw_only=True)
class Backups(Feature):
    """
    The daemon's backups: snapshots, change log, heartbeats, retention and drills.

    :param last_writes: the threads, and the services that store etcd's last writes when
        they stop. It is not a child: it must start earlier, and stop after etcd.
    :param salvage: stores the last writes of damaged data.
    :param clean_up: deletes what a killed drill has left.
    :param reconnect: makes the store read its credentials again.
    :param tick: seconds between two writes to the change log.
    :param key_settings: gives the digest of the keys, for the other nodes.
    """

    last_writes: OrderedServices
    store_check: StoreCheck
    claims: StoreClaims
    timeline: TimelineReader
    _clean_up: Callable[[], Coroutine[Any, Any, None]]
    _reconnect: Callable[[], None]
    taker: SnapshotTaker
    _loop: ILoop
    snapshots: SnapshotService
    log_wait: LogWait
    checks: BackupChecks
    _heartbeats: HeartbeatService
    _drills: DrillService | None
    _changes: ChangeLogService | None = None
    salvage: Callable[[Salvage], Awaitable[Salvaged]] | None = None
    _tick: float = 1.0
    _lag: WriterLag | None = None
    _store_warnings: Callable[[], Iterable[StatusWarning]] = tuple
    _can_merge: Callable[[], bool] = lambda: True
    _copy: CopyService | None = None
    key_settings: Callable[[], tuple[Setting, ...]] = tuple

    def startService(self) -> None:
        """Start the services. If drills are off, delete an earlier drill's files."""
        super().startService()
        if self._drills is None:
            start_logged(  # type: ignore[unused-awaitable]
                self._clean_up(), self._log, "A drill's files were not deleted"
            )

    @property
    def refresh(self) -> Callable[[], Awaitable[None]] | None:
        """Asks the change log's writer for its lag; None without a gossip ring."""
        return None if self._lag is None else self._lag.refresh

    def reconnect(self) -> None:
        """Make the snapshot store and its copy read their credentials again."""
        self._reconnect()
        if self._copy is not None:
            self._copy.reload()

    def store_fails(self) -> bool:
        """Whether the last heartbeat could not be written to the snapshot store."""
        return self._heartbeats.problem is not None

    def fails(self) -> bool:
        """Whether heartbeats, snapshots or the change log fail on this node."""
        last = self._loop.last_situation()
        is_empty = last and last.recovery.store.state is StoreState.EMPTY
        if last and is_empty and lasting_doubt(last.observation):
            return True  # a standby without its mount must not take over alone
        log_problem = self._changes and self._changes.problem
        return self.store_fails() or bool(self.snapshots.problem or log_problem)

    def change_log(self) -> ChangeLogState | None:
        """
        The state of this node's change log, as reported to the other nodes. It also
        carries some problems with snapshots, such as unsaved changes to etcd's users.

        :return: None if the log is off, and there are no such problems.
        """
        own = self.snapshots.report()
        off = ChangeLogState(is_on=False)
        users = own.users_unsaved_seconds
        state = evolve(  # rounded up, so that it changes rarely
            off if self._changes is None else self._changes.state(),
            users_seconds=None if users is None else 2 ** int(users).bit_length(),
            unrestorable=own.unrestorable,
            users_unknown=own.users_unknown,
        )
        return None if state == off else state

    def report(self, report: Report) -> Report:
        """Add the state of backups and drills to the status report."""
        changes = None if self._changes is None else self._changes.report()
        own = evolve(
            self.snapshots.report(),
            changes=changes,
            drill=self._drills.report() if self._drills else None,
            failure=self.problem(),
            copy=None if self._copy is None else self._copy.report(),
        )
        if (situation := self._loop.last_situation()) is not None:
            own = self._with_cluster(own, situation, report.at)
            if (observation := situation.observation).keys and observation.status:
                newest = own_snapshot(_with_newest_snapshot(observation))
                report = evolve(report, last_snapshot=newest)
                report = evolve(report, recorded_snapshot=observation.keys.snapshot)
            elif observation.denied is not None:  # others may have taken newer ones
                report = evolve(report, recorded_snapshot=report.last_snapshot)
                report = evolve(report, last_snapshot=None)
        listed = self.taker.inventory.usage() if self.taker.inventory else ()
        return evolve(report, snapshots=own, limits=report.limits + listed)

    def _with_cluster(
        self, own: SnapshotReport, situation: Situation, now_at: datetime
    ) -> SnapshotReport:
        """
        Complete ``own``, this node's backup report, with what etcd and the other nodes
        know about the backups.
        """
        changes = own.changes
        observation = situation.observation
        lag = None if changes is None else changes.lag_seconds
        heard = None if self._lag is None else self._lag.seconds()
        if changes is not None and self._changes and self._changes.is_writing:
            behind = _initial_lag(observation, heard, now_at) if lag is None else lag
            name = self._successor() or observation.local_name
            changes = evolve(changes, writer=name, lag_seconds=behind)
        elif changes is not None:
            writer = min(other_writers(situation), default=None)
            changes = evolve(changes, writer=working_writer(situation) or writer)
        lags = [known for known in (lag, heard) if known is not None]
        known = evolve(own, loss_seconds=min(lags, default=None))
        cost = total_loss(
            situation, known, now_at=now_at, tick=self._tick, merges=self._can_merge()
        )
        bounds = [cost.loss_seconds or 0.0]
        if observation.agents is None:  # an agent's readiness goes by the whole loss
            bounds += [*lags, *other_writers(situation).values()]
        store = situation.recovery.store
        times = filter(None, (cluster.backup_at for cluster in store.clusters))
        newest_at = store.newest.taken_at if store.newest else max(times, default=None)
        return evolve(
            own,
            changes=changes,
            encrypted=_is_encrypted(observation),
            interval=snapshot_interval(situation),
            stored_age_seconds=None
            if newest_at is None
            else (now_at - newest_at).total_seconds(),
            late=self._lateness(min(bounds)),
            replaced=None if store.rivals else store.replaced,
            **asdict(cost),
        )

    def _successor(self) -> str | None:
        """The node that has taken over, while this one cannot write to the store."""
        situation = self._loop.last_situation()
        return working_writer(situation) if situation and self.store_fails() else None

    def _lateness(self, loss: float) -> str | None:
        if self._changes is None or loss <= _LATE_SECONDS + 3 * self._tick:
            return None
        return f"the change log may be {duration_text(loss)} behind"

    def warnings(self) -> Iterator[StatusWarning]:
        """Yield the warnings about backups that are lost, failing or late."""
        situation = self._loop.last_situation()
        lost = None if situation is None else lost_backup(situation)
        if situation is not None and lost is not None:
            store = situation.observation.store
            is_empty = store is not None and store.state is StoreState.EMPTY
            yield StatusWarning(Code.BACKUP, lost, remedy=_MOUNT if is_empty else _SAVE)
        yield from (warning for warning in self._failures() if warning.text != lost)
        yield from self._store_warnings()
        if self._copy is not None and (problem := self._copy.problem):
            if not (situation and situation.observation.agents):
                risk = "; if the copy is unreadable, a total loss needs an operator"
                problem = evolve(problem, text=problem.text + risk)
            yield from coded(Code.COPY, problem.after("snapshot.copy: "))
        if self.taker.only_seals:
            yield from choices(Code.PUBLIC_KEYS, _CANNOT_RESTORE)

    def _failures(self) -> Iterator[StatusWarning]:
        yield from coded(Code.BACKUP, *self._backup_problems())
        if problem := self.snapshots.prune_problem:
            text = "old snapshots were not removed: "
            yield from coded(Code.RETENTION, problem.after(text))
        changes = self._changes
        if changes and (problem := changes.problem) and not self._successor():
            yield from coded(Code.BACKUP, problem.after("the change log is behind: "))
        if changes and (problem := changes.merge_problem):
            text = "the objects of the change log were not merged: "
            yield from coded(Code.RETENTION, problem.after(text))
        if changes and (gaps := changes.gaps) > 1:
            stop = "stop that job, or let it compact an older revision"
            yield StatusWarning(Code.RETENTION, _GAPS.format(gaps), remedy=stop)
        if self._drills is not None:
            yield from drill_warnings(self._drills.report().record)

    def problem(self) -> str | None:
        """The reason why backups fail or are late; None if this node knows of none."""
        problems = (
            warning.published().message
            for warning in self._failures()
            if warning.code is Code.BACKUP
        )
        return next(problems, None)

    def _backup_problems(self) -> Iterator[Problem | str | None]:
        if (why := self.taker.unlogged.unrestorable) is not None:
            yield Advice("the newest backup cannot be restored: ", why)
        situation = self._loop.last_situation()
        waiting = None if situation is None else encryption_wait(situation)
        yield waiting
        unwritten = self._heartbeats.problem
        if unwritten and (successor := self._successor()):
            cause = "because this node cannot write to the snapshot store: "
            yield unwritten.after(f"{successor} writes the backups now, {cause}")
            return
        if problem := self.snapshots.problem:
            yield problem.after("no snapshot was taken: ")
            return
        if situation is not None and (lost := lost_writes(situation)):
            yield lost
            return
        if unwritten:
            yield unwritten.after("no heartbeat was written to the snapshot store: ")
        elif situation and not waiting:  # a symptom, which either would explain
            observation = _with_newest_snapshot(situation.observation)
            yield snapshots_are_late(observation, snapshot_interval(situation))
        if situation and not (waiting or self.taker.only_seals):
            yield _doubt(situation)


def _with_newest_snapshot(observation: Observation) -> Observation:
    """
    For the status, replace etcd's record of the last snapshot if the store has a later
    one. A full database refuses that record, but the snapshot counts.
    """
    keys, last = observation.keys, own_snapshot(observation)
    stored = observation.store.newest if observation.store else None
    name = SnapshotName.parse(stored.source.snapshot) if stored else None
    if keys is None or last is None or stored is None or name is None:
        return observation
    if name.taken_at <= last.taken_at or not last.name.startswith(f"{name.folder}/"):
        return observation
    newest = evolve(
        last,
        name=str(name),
        revision=name.revision,
        taken_at=name.taken_at,
        stored_bytes=stored.stored_bytes,
        is_encrypted=stored.is_encrypted,
    )
    return evolve(observation, keys=evolve(keys, snapshot=newest))


def _is_encrypted(observation: Observation) -> bool | None:
    """Whether the newest snapshot is encrypted. Without quorum, the store tells."""
    last = own_snapshot(_with_newest_snapshot(observation))
    if last and last.is_encrypted is not None:
        return last.is_encrypted
    stored = observation.store and observation.store.newest
    if stored and stored.lineage and stored.lineage == own_lineage(observation):
        return stored.is_encrypted
    return None


def _doubt(situation: Situation) -> Problem | None:
    """`lasting_doubt`, which names the writer if only this node's reads fail."""
    doubt, store = lasting_doubt(situation.observation), situation.observation.store
    is_unread = store is not None and store.state is StoreState.UNCLEAR
    if doubt and is_unread and (writer := working_writer(situation)):
        return doubt.after(f"{writer} writes the backups, but ")
    return doubt


@define(eq=False, repr=False)
class Rechecks:
    """Retries failed backup checks once the store works, so their warnings end soon."""

    _heartbeats: HeartbeatService
    _snapshots: SnapshotService
    _store_check: StoreCheck
    _signs: object = None

    def follow(self, situation: Situation, _plan: PlanReport) -> None:
        """
        Retry failed backup checks if the snapshot store shows a sign of working again.

        A sign is a new snapshot by any node, or a successful heartbeat after a failed
        one.
        """
        observation = situation.observation
        works = self._heartbeats.problem is None
        signs = (own_snapshot(observation), works)
        if works and signs != self._signs:
            self._snapshots.retry()
            name = situation.policy.cluster_name
            is_renamed = situation.recovery.store.name_problem(name)
            if backup_conditions(observation) or is_renamed:
                self._store_check.current_answer(max_age=0.0)
        self._signs = signs


def _initial_lag(
    observation: Observation, heard: float | None, now_at: datetime
) -> float:
    """
    The lag of a new writer of the change log, in seconds, until the store has answered.

    It counts from the last snapshot, unless the last writer was further ahead.

    :param heard: the lag that the last writer has reported, if any.
    """
    last = observation.keys and observation.keys.snapshot
    if last and not own_snapshot(observation):  # just restored
        behind = (now_at - last.taken_at).total_seconds()
    else:
        age = max(0.0, (now_at - observation.now_at).total_seconds())
        behind = unsaved_for(observation) + age
    return behind if heard is None else min(behind, heard)
