"""
Starts drills when they are due, and records their results in etcd and the store.

A drill has the etcd member hash its keys. It then restores the newest snapshot, and
replays the change log up to the revision of that hash. Without a change log, or if the
hashes cannot be compared, the drill takes a snapshot of its own. So the member need not
hash its keys for every regular snapshot.

The copy's drill is a job of its own, with its own retries, after each recorded pass of
the store. One record holds both results, so neither hides the other.

A backup that cannot be fetched fails the drill only at the third attempt. So does a
copy whose drill lacks room. A copy that still lacks this cluster, or a change of keys,
users or etcd's version, is tried again some minutes later. A drill by hand postpones
the daily one, unless it blocks eight attempts.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import datetime
from functools import partial
from math import ceil
from typing import TYPE_CHECKING

from attrs import define, evolve, field

from twisted.internet.defer import Deferred, DeferredLock
from twisted.logger import Logger

from e2d.advice.problem import Problem
from e2d.archive.names import SnapshotName
from e2d.cluster.backups.change_log import (
    RESTORE_START_SECONDS,
    expected_restore_seconds,
)
from e2d.cluster.backups.drills import DrillSchedule, DrillView
from e2d.cluster.backups.scheduling import Reason
from e2d.cluster.etcd_keys import (
    DRILL,
    DrillReason,
    DrillRecord,
    LastSnapshot,
    encode_drill,
)
from e2d.cluster.quota import disk_seconds
from e2d.interfaces import (
    EtcdError,
    IEtcdClient,
    ISnapshotStore,
    JobFailed,
    ReportProgress,
    SnapshotFailed,
    StoreError,
)
from e2d.model import JobKind, JobProgress
from e2d.snapshots.restoring.drill.history import DrillRecorder
from e2d.snapshots.restoring.drill.live import LiveSnapshots
from e2d.snapshots.restoring.drill.reasons import drill_warnings, reason_of
from e2d.snapshots.restoring.drill.room import DrillRunning, DrillSkipped, NoEtcdToDrill
from e2d.status.report import DrillReport
from e2d.support.deadlines import finishes_within
from e2d.support.jobs import STOP_SECONDS, JobRunner
from e2d.support.services import PeriodicService

if TYPE_CHECKING:
    from e2d.snapshots.restoring.drill.trial import Drill, DrillResult


POLL_SECONDS = 1.0
"""
Seconds between checks of whether a restore drill is due.

A check contacts neither etcd nor the store.
"""

RECORD_RETRY_SECONDS = 30.0
"""Seconds to wait before trying again to write a drill's result to etcd."""

_MAX_SNAPSHOTS = 3
"""
The maximum number of snapshots that one drill takes and restores, to get one whose keys
can be compared with the live member's hash.
"""

_FETCH_ATTEMPTS = 3
"""
How many times a restore drill tries to fetch a backup before it counts as failed.

A brief outage of the store says nothing about the backup.
"""

_OVERLAP_ATTEMPTS = 8
"""From this attempt on, after about two hours, a drill by hand is taken to hang."""


class _NotVerified(JobFailed):
    """The check that stands in for a drill, where there is no etcd, has failed."""


@define(eq=False, repr=False, kw_only=True)
class DrillService(PeriodicService):
    """
    Runs drills on the node that takes the snapshots.

    No drill runs while that node's member is the leader of other members.

    :param make_drill: makes a drill with the current configuration.
    :param clean_up: deletes what a killed drill has left.
    :param view: what the loop has last seen; None without quorum.
    :param is_responsible: whether this node takes the snapshots.
    :param await_log: waits for the change log to have a revision, and returns whether
        it has; None if the log is switched off.
    :param copy: the store of ``snapshot.copy``, if there is one.
    """

    _wall_clock: Callable[[], datetime]
    _jobs: JobRunner
    _client: IEtcdClient
    _snapshots: LiveSnapshots
    _schedule: DrillSchedule
    _history: DrillRecorder
    _make_drill: Callable[[], Drill]
    _clean_up: Callable[[], Awaitable[None]]
    _view: Callable[[], DrillView | None]
    _is_responsible: Callable[[], bool]
    _await_log: Callable[[int], Awaitable[bool]] | None = None
    _copy: ISnapshotStore | None = None
    _log: Logger = field(factory=Logger)
    _drilling: DeferredLock = field(factory=DeferredLock, init=False)
    _cleaned: bool = field(default=False, init=False)
    _cluster: tuple[str | None, int] | None = field(default=None, init=False)
    _waits_until: float = field(default=0.0, init=False)
    _not_before: float = field(default=0.0, init=False)
    _newest: LastSnapshot | None = field(default=None, init=False)
    _in_etcd: DrillRecord | None = field(default=None, init=False)
    _record: DrillRecord | None = field(default=None, init=False)
    _unrecorded: bool = field(default=False, init=False)
    _attempts: int = field(default=0, init=False)
    _copy_is_owed: bool = field(default=False, init=False)
    _copy_not_before: float = field(default=0.0, init=False)
    _copy_attempts: int = field(default=0, init=False)
    _passed: int = field(default=0, init=False)
    _failures: int = field(default=0, init=False)

    def stopService(self) -> Deferred[None]:
        """Cancel any drill; fires when its files are deleted, or after some seconds."""
        super().stopService()  # type: ignore[unused-awaitable]
        self._jobs.cancel(JobKind.DRILL)
        return Deferred.fromCoroutine(self._drill_ended())

    async def _drill_ended(self) -> None:
        await finishes_within(
            self._clock, STOP_SECONDS, self._drilling.run(lambda: None)
        )

    def report(self) -> DrillReport:
        """The status of drills."""
        return DrillReport(
            record=self._record, passed=self._passed, failures=self._failures
        )

    async def _turn(self) -> float:
        if not self._cleaned:
            await self._clean_up()
            self._cleaned = True
            return POLL_SECONDS
        schedule = self._schedule
        view = self._view()
        if view is None:
            return POLL_SECONDS
        self._follow(view, schedule)
        if self._drilling.locked:
            if view.leads_others:
                self._jobs.cancel(JobKind.DRILL)
        elif self._is_copy_due(view):
            job = partial(self._copy_job, view, schedule)
            self._jobs.start(JobKind.DRILL, None, job)
        elif self._is_due(view, schedule):
            self._jobs.start(JobKind.DRILL, None, partial(self._job, view, schedule))
        elif self._unrecorded:
            await self._write_record()
            return RECORD_RETRY_SECONDS
        has_duty = self._drilling.locked or self._is_responsible()
        return POLL_SECONDS if has_duty else self._repeater.rest(POLL_SECONDS)

    def _follow(self, view: DrillView, schedule: DrillSchedule) -> None:
        keys = view.keys
        if self._cluster != (keys.lineage, keys.generation):
            self._jobs.cancel(JobKind.DRILL)
            self._cluster = (keys.lineage, keys.generation)
            self._not_before = self._clock.seconds() + schedule.delay
            self._copy_not_before = self._not_before
            self._record = self._in_etcd = None
            self._attempts = self._copy_attempts = 0
        # The loop sees a result some seconds late, and the empty record that the first
        # drill begins with even later. Neither replaces what this node knows.
        if keys.drill != self._in_etcd and keys.drill and keys.drill.ended_at:
            self._in_etcd = keys.drill
            if keys.drill != self._record:  # only this node's own record has commands
                self._record = keys.drill
            self._unrecorded = False
            if not drill_warnings(keys.drill):  # it may have passed on another node
                self._attempts = 0

    def _is_due(self, view: DrillView, schedule: DrillSchedule) -> bool:
        last = view.keys.snapshot
        now = self._clock.seconds()
        if view.all_answer:  # else one may be stalled by the hash for its own drill
            self._waits_until = now + disk_seconds(view.database_bytes)
        return (
            last is not None
            and not view.leads_others
            and now >= self._not_before
            and (view.all_answer or now >= self._waits_until)
            and schedule.is_due(self._record, last, self._wall_clock())
            and self._is_responsible()
            and self._snapshots.report().problem is None  # or it would get none
        )

    async def _job(
        self, view: DrillView, schedule: DrillSchedule, report: ReportProgress
    ) -> None:
        async with self._drilling:
            began = self._clock.seconds()
            before = self._record or DrillRecord(generation=view.keys.generation)
            self._newest = view.keys.snapshot
            # This holds for a cancellation, and for a defect.
            self._not_before = began + schedule.retry_seconds(self._attempts + 1)
            attempts = self._attempts
            stalled = self._snapshots.stalled_seconds
            try:
                record = await self._drill(view, before, report)
                await self._conclude(record)
            except SnapshotFailed as error:
                # As after any snapshot that failed, so an outage leaves no long wait.
                self._attempts = attempts
                hung = self._snapshots.stalled_seconds - stalled
                work = self._clock.seconds() - began - hung
                self._wait(max(schedule.retry_seconds(), work))
                await self._skipped(before, reason_of(view, error))
            except DrillSkipped as error:
                # What was skipped before any work is cheap to try again.
                worked = self._attempts > attempts
                self._wait(schedule.retry_seconds(self._attempts if worked else 1))
                overlaps = isinstance(error, DrillRunning)
                if not overlaps or self._attempts >= _OVERLAP_ATTEMPTS:
                    await self._skipped(before, reason_of(view, error))
            except JobFailed as error:
                self._wait(schedule.retry_seconds(self._attempts))
                store = "" if self._copy is None else "snapshot.file: "
                reason = reason_of(view, error, store)
                is_unread = isinstance(error.__cause__, StoreError)
                if is_unread and self._attempts < _FETCH_ATTEMPTS:
                    await self._skipped(before, reason)
                    return
                no_etcd = isinstance(error, _NotVerified)
                await self._failed(evolve(before, failed_without_etcd=no_etcd), reason)
                await self._add_failure(self._newest, error, view)
                await self._replace_newest()
                raise
            else:
                self._attempts = 0
                self._copy_is_owed = self._copy is not None
                self._wait(self._clock.seconds() - began)  # as long as it took

    def _is_copy_due(self, view: DrillView) -> bool:
        record = self._record
        return (
            record is not None
            and record.store_problem is None
            and (self._copy_is_owed or record.copy_problem is not None)
            and self._clock.seconds() >= self._copy_not_before
            and not view.leads_others
            and self._is_responsible()
        )

    async def _copy_job(
        self, view: DrillView, schedule: DrillSchedule, report: ReportProgress
    ) -> None:
        async def on_pass(result: DrillResult) -> None:
            at = self._wall_clock()
            await self._history.passed(result, at, view.member, of_copy=True)

        newest = view.keys.snapshot
        async with self._drilling:
            try:
                if self._copy is None or await self._make_drill().run_on_copy(
                    self._copy, newest, self._wall_clock, report, on_pass
                ):
                    self._copy_is_owed = False
                    await self._record_copy(None)
                self._copy_attempts = 0
            except DrillRunning:
                pass  # if that lasts, the store's drill reports it
            except (DrillSkipped, JobFailed) as error:
                self._copy_attempts += 1
                is_skip = isinstance(error, DrillSkipped)
                store = "snapshot.copy.file: " if is_skip else ""
                why = reason_of(view, error, store)
                may_pass = is_skip or isinstance(error.__cause__, StoreError)
                if may_pass and self._copy_attempts < _FETCH_ATTEMPTS:
                    self._log.warn("A restore drill was skipped: {why}", why=str(why))
                else:
                    self._log_failure(why)
                    await self._record_copy(why)
                    if not is_skip:
                        await self._add_failure(newest, error, view, of_copy=True)
            finally:  # the extra poll leaves the store its turn
                wait = schedule.retry_seconds(self._copy_attempts or _FETCH_ATTEMPTS)
                self._copy_not_before = self._clock.seconds() + wait + POLL_SECONDS

    async def _record_copy(self, reason: DrillReason | None) -> None:
        record = self._record
        if record and not record.store_problem and record.copy_problem != reason:
            self._record = evolve(record, copy_problem=reason)
            await self._write_record()

    async def _add_failure(
        self,
        last: LastSnapshot | None,
        error: Exception,
        view: DrillView,
        *,
        of_copy: bool = False,
    ) -> None:
        if last and (name := SnapshotName.parse(last.name)):
            version = None if of_copy else name.version
            at = self._wall_clock()
            await self._history.failed(
                name.folder, version, error, at, view.member, of_copy=of_copy
            )

    def _wait(self, seconds: float) -> None:
        self._not_before = self._clock.seconds() + seconds

    async def _drill(
        self, view: DrillView, before: DrillRecord, report: ReportProgress
    ) -> DrillRecord:
        drill = self._make_drill()
        try:
            await drill.check_possible(view.database_bytes, view.etcd_version)
        except NoEtcdToDrill as error:
            reason = reason_of(view, error)
            if self._is_recent_skip(before, reason):
                raise
            return await self._verify(drill, before, reason)
        self._attempts += 1
        # An idle cluster is compacted up to its last revision, and has no hash there.
        with suppress(EtcdError):
            await self._client.put(DRILL, encode_drill(before), None)
        if view.may_hash:
            result = await self._prove_the_log(drill, report)
            result = result or await self._prove_a_snapshot(drill, report)
        else:
            self._log.info(
                "The drill restores a new snapshot without comparing its keys: to hash"
                " them would hold up all writes, since this member is the leader"
            )
            name = await self._new_snapshot(Reason.DRILL)
            result = await drill.run_stored(name, None, report)
        backup = result.backup
        passed_at = self._wall_clock()
        with_log = f", with the change log up to revision {backup.up_to}"
        self._log.info(
            "Snapshot {version} has passed a restore drill{log}",
            version=backup.title,
            log=with_log if backup.up_to else "",
        )
        if problem := await drill.mark(backup, passed_at):
            self._log.warn(
                "The snapshot passed its restore drill, but the result could not be"
                " saved in the store: {problem}",
                problem=problem,
            )
        await self._history.passed(result, passed_at, view.member)
        self._passed += 1
        return DrillRecord(
            generation=before.generation,
            verified=backup.title,
            verified_at=passed_at,
            keys_compared=view.may_hash,
            time_percent=_time_percent(view, result),
            copy_problem=before.copy_problem,
        )

    async def _verify(
        self, drill: Drill, before: DrillRecord, reason: DrillReason
    ) -> DrillRecord:
        """
        Verify the newest backup without etcd, and return the updated record.

        Success does not clear the failure of an earlier drill.

        :param reason: why a drill is impossible.
        """
        self._attempts += 1
        try:
            await drill.verify_newest("verifying the backup without etcd")
        except JobFailed as error:
            raise _NotVerified(Problem.of(error)) from error.__cause__
        self._log.warn("The newest backup is intact, but {reason}", reason=str(reason))
        problem = None if before.failed_without_etcd else before.store_problem
        return evolve(before, store_problem=problem, skipped=reason)

    async def _prove_the_log(
        self, drill: Drill, report: ReportProgress
    ) -> DrillResult | None:
        """
        Drill the last snapshot and its change log, and compare with the cluster's keys.

        :return: None if they cannot be compared now.
        """
        if self._await_log is None:
            return None
        report(JobProgress("hashing the keys"))
        state = await self._snapshots.hashed_state(self._await_log)
        last = state.last_snapshot
        expected = state.key_hash
        # With other users than the cluster, it might refuse this node's login.
        fits = last is not None and state.fits(last)
        name = SnapshotName.parse(last.name) if last and fits else None
        # After a gap, the log goes on only behind a new snapshot.
        if not (name and expected) or not await self._snapshots.is_still_last(state):
            return None
        self._newest = last
        try:
            result = await drill.run_stored(name, state, report)
        except JobFailed:
            if await self._snapshots.still_has_last(state):
                raise
            return None  # the retention has removed it meanwhile
        return result if result.not_compared is None else None

    async def _prove_a_snapshot(
        self, drill: Drill, report: ReportProgress
    ) -> DrillResult:
        reason = None
        for _ in range(_MAX_SNAPSHOTS):
            report(JobProgress("taking a snapshot"))
            name = await self._new_snapshot(Reason.HASHED_DRILL)
            result = await drill.run_stored(name, None, report)
            if (reason := result.not_compared) is None:
                return result
        raise DrillSkipped(
            f"{_MAX_SNAPSHOTS} snapshots were test-restored, but their keys could not"
            f" be compared with the cluster's: {reason}; e2d retries"
        )

    async def _new_snapshot(self, reason: Reason) -> SnapshotName:
        taken = self._newest = await self._snapshots.request(reason)
        name = SnapshotName.parse(taken.name) if taken else None
        assert name is not None, "no rate limit applies to drills"
        return name

    def _is_recent_skip(self, before: DrillRecord, reason: DrillReason) -> bool:
        last = before.skipped
        if before.ended_at is None or last is None or last.kind != reason.kind:
            return False
        age = (self._wall_clock() - before.ended_at).total_seconds()
        return abs(age) < self._schedule.interval

    async def _skipped(self, before: DrillRecord, reason: DrillReason) -> None:
        if self._is_recent_skip(before, reason):
            return  # a write at each attempt would make an idle cluster change
        self._log.warn("A restore drill was skipped: {reason}", reason=str(reason))
        await self._conclude(evolve(before, skipped=reason))

    def _log_failure(self, problem: DrillReason) -> None:
        self._failures += 1
        self._log.error("A restore drill failed: {problem}", problem=str(problem))

    async def _failed(self, before: DrillRecord, problem: DrillReason) -> None:
        self._log_failure(problem)
        await self._conclude(evolve(before, store_problem=problem, skipped=None))

    async def _replace_newest(self) -> None:
        """Take a snapshot after a failed drill: a restore takes the newest backup."""
        try:
            await self._snapshots.request(Reason.FAILED_DRILL)
        except SnapshotFailed as error:
            self._log.error("No snapshot was taken: {problem}", problem=str(error))

    async def _conclude(self, record: DrillRecord) -> None:
        newest = self._newest
        assert newest is not None
        self._record = evolve(
            record,
            ended_at=self._wall_clock(),
            after=newest.version,
            number=newest.number,
        )
        await self._write_record()

    async def _write_record(self) -> None:
        self._unrecorded = self._record is not None
        if self._record is not None:
            with suppress(EtcdError):
                await self._client.put(DRILL, encode_drill(self._record), None)
                self._unrecorded = False


def _time_percent(view: DrillView, result: DrillResult) -> int:
    manifest = result.backup.manifest
    assert manifest is not None
    expected = expected_restore_seconds(
        view.database_bytes, result.revision - manifest.revision, result.objects
    )
    return ceil(100 * (RESTORE_START_SECONDS + result.seconds) / expected)
