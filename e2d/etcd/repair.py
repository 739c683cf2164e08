"""
Repairs a full database, by the steps of `e2d.cluster.maintenance.no_space`.

While there is no alarm, it compacts early instead. So the two never overlap.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import assert_never

from attrs import define, field

from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger

from e2d.advice.problem import Problem
from e2d.cluster.maintenance.no_space import (
    Compact,
    Defragment,
    Disarm,
    HandOver,
    Hold,
    Progress,
    Queue,
    Recount,
    RepairStep,
    Save,
    StillFull,
    after,
    repair_step,
)
from e2d.cluster.membership.members import title
from e2d.cluster.situation import Situation
from e2d.etcd.compaction import (
    IDLE_SECONDS,
    AwaitLog,
    EarlyCompaction,
    compact,
    no_log,
    oldest_revision,
)
from e2d.etcd.recount import RECOUNT_SECONDS, recount_when_full
from e2d.interfaces import (
    EtcdError,
    IDefragmenter,
    IEtcdClient,
    ILoop,
    ISnapshotControl,
    SnapshotFailed,
)
from e2d.model import Alarm, format_id
from e2d.support.deadlines import finishes_within
from e2d.support.services import InterruptibleService, shielded

WAIT_SECONDS = 1.0
"""Seconds between two checks while the repair of a full database is waiting."""

EAGER_SECONDS = 15.0
"""
When the repair of a full database has to wait, each of its checks observes the cluster
anew for this many seconds.

Each observation costs a turn of the control loop. Most waits are shorter than this.
"""

RETRY_SECONDS = 10.0
"""Seconds before a failed step in the repair of a full database is tried again."""

SAVE_SECONDS = 30.0
"""
Seconds that the repair of a full database waits for a snapshot before it compacts.

A slower snapshot continues meanwhile.
"""

_UNSAVED = "The repair of the full database continues without a snapshot: {why}"


@define(eq=False, repr=False, kw_only=True)
class SpaceRepair(InterruptibleService):
    """
    Repairs a full etcd database: compacts, defragments and disarms the alarm NOSPACE.

    It runs beside the control loop, since these steps may take minutes.

    :param client: the client of this node's own member.
    :param snapshots: None if no store is configured.
    :param compacts: returns whether history may be deleted.
    :param skipped_seconds: returns for how long this process has stood still so far.
    :ivar doing: what it does or waits for; None if there is no alarm.
    :ivar still_full: whether it waits for an operator to make room.
    :ivar times_full: how often it has found a new alarm.
    """

    retry_seconds = RETRY_SECONDS
    _loop: ILoop
    _client: IEtcdClient
    _defragmenter: IDefragmenter
    _snapshots: ISnapshotControl | None
    _compacts: Callable[[], bool]
    _await_log: AwaitLog = no_log
    _skipped_seconds: Callable[[], float] = float
    _log: Logger = field(factory=Logger)
    doing: Problem | None = field(default=None, init=False)
    still_full: bool = field(default=False, init=False)
    times_full: int = field(default=0, init=False)
    _is_counted: bool = field(default=False, init=False)
    _progress: Progress = field(default=Progress(), init=False)
    _unrecorded: bool = field(default=False, init=False)
    _eager_until: float = field(default=-inf, init=False)
    _recounted: float = field(default=-inf, init=False)
    _early: EarlyCompaction = field(init=False)

    def __attrs_post_init__(self) -> None:
        self._early = EarlyCompaction(
            clock=self._clock,
            loop=self._loop,
            client=self._client,
            await_log=self._await_log,
            log=self._log,
        )

    async def _turn(self) -> float:
        last = self._loop.last_situation()
        if last is None:
            return IDLE_SECONDS
        full = last.observation.alarmed(Alarm.NO_SPACE)
        if last.observation.alarms is not None:
            if full and not self._is_counted:
                self.times_full += 1
            self._is_counted = bool(full)
        try:
            return await (self._repair(last) if full else self._prevent(last))
        except (CancelledError, EtcdError, OSError) as error:
            if self.running and full:
                self._set_activity(f"the last step failed, and e2d retries: {error}")
            elif self.running:  # the loop reports that etcd fails
                self._log.debug("The early compaction failed: {why}", why=str(error))
            return RETRY_SECONDS if full else IDLE_SECONDS

    async def _prevent(self, last: Situation) -> float:
        if last.observation.alarms is not None:
            self._progress = Progress()
            self.doing = None
            self.still_full = False
            if self._unrecorded and self._snapshots is not None:
                self._unrecorded = False
                self._snapshots.record_last()  # etcd refused that under the alarm
        if not self._compacts():
            return self._repeater.rest(IDLE_SECONDS)
        pause = await self._early.look()
        return self._repeater.rest(pause) if self._early.waits_for_loop() else pause

    async def _repair(self, last: Situation) -> float:
        step = repair_step(last, self._progress, compacts=self._compacts())
        if not isinstance(step, Hold) or self._clock.seconds() < self._eager_until:
            situation = await self._fresh_situation()
            step = repair_step(situation, self._progress, compacts=self._compacts())
        self.still_full = isinstance(step, StillFull)
        if step is None:
            self.doing = None
            return WAIT_SECONDS
        doing_before = self.doing
        await self._perform(step)
        now = self._clock.seconds()
        if self.doing != doing_before or not isinstance(step, Hold):
            self._eager_until = now + EAGER_SECONDS
        self._progress = after(step, self._progress, now)
        return WAIT_SECONDS if isinstance(step, Hold | HandOver) else 0.0

    async def _fresh_situation(self) -> Situation:
        """Observe the cluster anew; repeat if this process was suspended meanwhile."""
        while True:
            skipped = self._skipped_seconds()
            situation = await self._loop.next_situation()
            self._clock.seconds()  # which updates the skipped seconds
            if self._skipped_seconds() == skipped:
                return situation

    async def _perform(self, step: RepairStep) -> None:  # noqa: C901 - a case a step
        match step:
            case Hold():
                self._set_activity(step.reason, step.remedy)
                due = self._clock.seconds() >= self._recounted + RECOUNT_SECONDS
                if isinstance(step, Recount) and due:
                    await self._recount()
            case Queue():
                for member_id in step.member_ids:
                    await self._client.raise_alarm(member_id, Alarm.NO_SPACE)
            case Save():
                await self._save()
            case Compact():
                await self._compact(step)
            case HandOver():
                self._set_activity(
                    f"transferring the leadership to {title(step.target)}"
                )
                await self._client.move_leader(step.target.member_id)
            case Defragment():
                self._set_activity("defragmenting this member")
                await self._defragmenter.online()
            case Disarm():
                self._set_activity(
                    f"disarming the alarm of member {format_id(step.member_id)}"
                )
                await self._client.disarm(step.member_id, Alarm.NO_SPACE)
                self._loop.wake()
            case _:
                assert_never(step)

    async def _save(self) -> None:
        """
        Try to take a snapshot before the history is compacted.

        The repair goes on if the snapshot store fails or hangs, since the cluster would
        otherwise stay read-only.
        """
        if self._snapshots is None:
            return
        newest = (await self._client.status()).revision
        if await oldest_revision(self._client, newest) == newest:
            return  # the node before has saved the history, and compacted all of it
        self._set_activity("taking a snapshot")
        self._unrecorded = True
        saving = Deferred.fromCoroutine(self._try_to_save(self._snapshots))
        if not await finishes_within(self._clock, SAVE_SECONDS, shielded(saving)):
            self._log.warn(_UNSAVED, why=f"it takes more than {SAVE_SECONDS:.0f} s")

    async def _try_to_save(self, snapshots: ISnapshotControl) -> None:
        try:
            await snapshots.save_changes()
        except SnapshotFailed as error:
            self._log.warn(_UNSAVED, why=str(error))

    async def _compact(self, step: Compact) -> None:
        part = "the older part of the history" if step.keep else "all history"
        self._set_activity(f"compacting {part}")
        revision = await compact(
            self._client, step.revision, step.keep, self._await_log
        )
        if revision:
            self._set_activity(f"compacted the history up to revision {revision}")
        await self._recount()

    async def _recount(self) -> None:
        self._recounted = self._clock.seconds()
        await recount_when_full(self._clock, self._client)

    def _set_activity(self, text: str, remedy: str | None = None) -> None:
        doing = Problem(text, remedy)
        if doing != self.doing:
            self._log.info("Repair of the full database: {doing}", doing=str(doing))
        self.doing = doing
