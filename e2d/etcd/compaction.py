"""
Compacts a part of etcd's revision history, as `e2d.cluster.maintenance.compaction`
decides.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from attrs import define, field

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from e2d.cluster.etcd_keys import PREFIX
from e2d.cluster.maintenance.compaction import (
    EARLY_COMPACTION_QUOTA_FRACTION,
    EARLY_STEPS,
    Filling,
    first_kept,
    may_compact_early,
    mostly_new_keys,
    smallest_quota,
)
from e2d.cluster.maintenance.defrag import in_use
from e2d.cluster.situation import Situation
from e2d.cluster.wording import mebibytes
from e2d.etcd.recent_writes import first_revision
from e2d.etcd.recount import recount
from e2d.interfaces import EtcdRefused, IEtcdClient, ILoop
from e2d.model import Revision
from e2d.rpc.errors import is_compacted
from e2d.support.operations.compacting import compact_up_to

IDLE_SECONDS = 1.0
"""
Seconds between two checks of whether to compact early.

A check only reads the control loop's last observation, so it costs nothing.
"""

FAST_SECONDS = 0.25
"""Seconds between two requests for etcd's status while the database grows fast."""

type AwaitLog = Callable[[Revision], Awaitable[object]]
"""
A function that waits, a few seconds at most, until a revision is in the backups' change
log.
"""


async def no_log(_revision: Revision) -> None:
    """Return at once: without a change log, a compaction has nothing to wait for."""


async def oldest_revision(client: IEtcdClient, newest: Revision) -> Revision:
    """
    Find the oldest revision that is not compacted. etcd's status does not have it.
    """

    async def has_history(revision: int) -> bool:
        try:
            await client.page(PREFIX, PREFIX + b"\0", 1, Revision(revision))
        except EtcdRefused as error:
            if not is_compacted(error.message):
                raise
            return False
        return True

    return await first_revision(has_history, newest)


async def compact(
    client: IEtcdClient, newest: Revision, keep: float, await_log: AwaitLog
) -> Revision | None:
    """
    Compact etcd's history, but keep the newest fraction ``keep`` of its revisions.

    :param newest: etcd's current revision.
    :param await_log: waits briefly for a revision to be backed up before it is
        compacted.
    :return: the revision that was compacted to; None if there was nothing to compact.
    """
    oldest = await oldest_revision(client, newest)
    revision = first_kept(oldest, newest, keep)
    if revision <= oldest:
        return None
    await await_log(revision)
    # etcd's own compaction may have come first.
    return revision if await compact_up_to(client, revision) else None


@define(eq=False, repr=False, kw_only=True)
class EarlyCompaction:
    """
    Compacts etcd's history ahead of schedule, before it fills the quota.

    :param client: the client of this node's own member.
    """

    _clock: IReactorTime
    _loop: ILoop
    _client: IEtcdClient
    _await_log: AwaitLog
    _log: Logger
    _filling: Filling = field(factory=Filling, init=False)
    _settled: Situation | None = field(default=None, init=False)

    def waits_for_loop(self) -> bool:
        """Whether `look` has nothing to do before the control loop's next turn."""
        return self._loop.last_situation() is self._settled

    async def look(self) -> float:
        """
        Compact etcd's history if that is due; return the seconds until the next check.

        :raises EtcdError: etcd failed.
        """
        last = self._loop.last_situation()
        if last is None or last is self._settled:
            return IDLE_SECONDS
        if (membership := last.membership) is None:
            return IDLE_SECONDS
        if not membership.is_coordinator:
            self._filling = Filling()
            self._settled = last
            return IDLE_SECONDS
        filling = self._filling
        quota_bytes = smallest_quota(membership)
        filling.note(last.observation.now, in_use(membership.status), quota_bytes)
        if not may_compact_early(last):
            return IDLE_SECONDS
        fast = filling.is_fast(self._clock.seconds())
        if fast:
            await self._measure(quota_bytes)
        if filling.is_due(quota_bytes):
            await self._attempt(quota_bytes)
        elif not fast:
            self._settled = last  # another look at it would end the same
        return FAST_SECONDS if fast else IDLE_SECONDS

    async def _measure(self, quota_bytes: int) -> int:
        used = in_use(await self._client.status())
        self._filling.note(self._clock.seconds(), used, quota_bytes)
        return used

    async def _attempt(self, quota_bytes: int) -> None:
        before = await self._measure(quota_bytes)
        reached = None
        if not self._filling.is_due(quota_bytes):
            return
        try:
            if await self._mostly_new_keys():
                return
            for keep in EARLY_STEPS:
                if not may_compact_early(await self._loop.next_situation()):
                    break
                newest = (await self._client.status()).revision
                step = await compact(self._client, newest, keep, self._await_log)
                reached = step or reached
                await recount(self._clock, self._client)
                if (
                    await self._measure(quota_bytes)
                    < EARLY_COMPACTION_QUOTA_FRACTION * quota_bytes
                ):
                    break
        finally:
            self._filling.attempted()
            if reached is not None:
                self._log.info(
                    "Compacted the history early, up to revision {revision}, because"
                    " {used} of etcd's quota of {quota} were in use. To keep more"
                    " history, raise etcd.quotaBackendBytes",
                    revision=reached,
                    used=mebibytes(before),
                    quota=mebibytes(quota_bytes),
                )

    async def _mostly_new_keys(self) -> bool:
        newest_page = await self._client.page(b"\0", b"\0", 1, None)
        oldest = await oldest_revision(self._client, newest_page.revision)
        oldest_page = await self._client.page(b"\0", b"\0", 1, oldest)
        return mostly_new_keys(
            added_keys=newest_page.count - oldest_page.count,
            revisions=newest_page.revision - oldest,
        )
