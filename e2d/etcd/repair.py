"""Repairs a full database, by the steps of `e2d.cluster.maintenance.no_space`."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import assert_never

from attrs import define, field

from twisted.application.service import Service
from twisted.internet import defer
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from e2d.cluster.maintenance.no_space import (
    Compact,
    Defragment,
    Disarm,
    HandOver,
    Hold,
    Progress,
    Queue,
    RepairStep,
    Save,
    StillFull,
    after,
    repair_step,
)
from e2d.cluster.membership.members import title
from e2d.interfaces import (
    EtcdError,
    EtcdRefused,
    IDefragmenter,
    IEtcdClient,
    ILoop,
    ISnapshotControl,
    SnapshotFailed,
)
from e2d.model import Alarm, Revision, format_id
from e2d.rpc.errors import is_compacted
from e2d.services import Repeater, shielded

IDLE_SECONDS = 2.0
"""Between two looks at the loop's last situation, which cost nothing."""

WAIT_SECONDS = 1.0
"""Between two turns of the loop while the alarm is raised."""

RETRY_SECONDS = 10.0
"""After a step that failed."""

SAVE_SECONDS = 30.0
"""How long a compaction waits for a snapshot. A slower one goes on meanwhile."""


@define(eq=False, kw_only=True)
class SpaceRepair(Service):
    """
    Works beside the loop, since a compaction and a defragmentation may take minutes.

    :param client: of this node's own member.
    :param snapshots: None if no store is configured.
    :param compacts: returns whether history may be deleted.
    :ivar doing: what it does or waits for, in a line; None if there is no alarm.
    :ivar still_full: whether it waits for an operator to make room.
    """

    _clock: IReactorTime
    _loop: ILoop
    _client: IEtcdClient
    _defragmenter: IDefragmenter
    _snapshots: ISnapshotControl | None
    _compacts: Callable[[], bool]
    _log: Logger = field(factory=Logger)
    doing: str | None = field(default=None, init=False)
    still_full: bool = field(default=False, init=False)
    _progress: Progress = field(default=Progress(), init=False)
    _work: Deferred[float] | None = field(default=None, init=False)
    _repeater: Repeater = field(init=False)

    def __attrs_post_init__(self) -> None:
        self._repeater = Repeater(
            clock=self._clock, turn=self._turn, retry_seconds=RETRY_SECONDS
        )

    def startService(self) -> None:
        """Look for the alarm every few seconds."""
        super().startService()
        self._repeater.start()

    def stopService(self) -> Deferred[None]:
        """Stop waiting for etcd, which finishes what it was asked for by itself."""
        super().stopService()
        stopped = self._repeater.stop()
        if self._work is not None:
            self._work.cancel()
        return stopped

    async def _turn(self) -> float:
        last = self._loop.last_situation()
        if last is None or not last.observation.alarmed(Alarm.NO_SPACE):
            if last is not None and last.observation.alarms is not None:
                self._progress, self.doing, self.still_full = Progress(), None, False
            return IDLE_SECONDS
        self._work = Deferred.fromCoroutine(self._repair())
        try:
            return await self._work
        except (CancelledError, EtcdError, OSError) as error:
            if self.running:
                self._tell(f"the last step failed, and e2d retries: {error}")
            return RETRY_SECONDS
        finally:
            self._work = None

    async def _repair(self) -> float:
        situation = await self._loop.next_situation()
        step = repair_step(situation, self._progress, compacts=self._compacts())
        self.still_full = isinstance(step, StillFull)
        if step is None:
            self.doing = None
            return WAIT_SECONDS
        await self._perform(step)
        self._progress = after(step, self._progress, self._clock.seconds())
        return WAIT_SECONDS if isinstance(step, Hold | HandOver) else 0.0

    async def _perform(self, step: RepairStep) -> None:  # noqa: C901 - a case a step
        match step:
            case Hold():
                self._tell(step.reason)
            case Queue():
                for each in step.member_ids:
                    await self._client.raise_alarm(each, Alarm.NO_SPACE)
            case Save():
                await self._save()
            case Compact():
                await self._compact(step.revision)
            case HandOver():
                self._tell(f"transferring the leadership to {title(step.target)}")
                await self._client.move_leader(step.target.member_id)
            case Defragment():
                self._tell("defragmenting this member")
                await self._defragmenter.online()
            case Disarm():
                self._tell(f"disarming the alarm of member {format_id(step.member_id)}")
                await self._client.disarm(step.member_id, Alarm.NO_SPACE)
                self._loop.wake()
            case _:
                assert_never(step)

    async def _save(self) -> None:
        """Try to. A store that fails or hangs must not keep the cluster read-only."""
        if self._snapshots is None:
            return
        self._tell("taking a snapshot")
        saving = Deferred.fromCoroutine(self._try_to_save(self._snapshots))
        with suppress(defer.TimeoutError):
            await shielded(saving).addTimeout(SAVE_SECONDS, self._clock)

    async def _try_to_save(self, snapshots: ISnapshotControl) -> None:
        try:
            await snapshots.save_changes()
        except SnapshotFailed as error:
            self._log.warn(
                "The repair of the full database continues without a snapshot: {why}",
                why=str(error),
            )

    async def _compact(self, revision: Revision) -> None:
        self._tell(f"compacting the history up to revision {revision}")
        try:
            await self._client.compact(revision)
        except EtcdRefused as error:
            if not is_compacted(error.message):
                raise

    def _tell(self, doing: str) -> None:
        if doing != self.doing:
            self._log.info("Repair of the full database: {doing}", doing=doing)
        self.doing = doing
