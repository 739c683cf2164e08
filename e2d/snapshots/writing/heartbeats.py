"""Writes the cluster's heartbeat to the snapshot store."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import datetime
from typing import TYPE_CHECKING

from attrs import define, field

from twisted.internet.defer import Deferred, DeferredLock, succeed
from twisted.logger import Logger

from e2d.advice.problem import Problem
from e2d.archive.errors import ArchiveError
from e2d.archive.manifest import (
    ClusterHeartbeat,
    Route,
    encode_heartbeat,
    heartbeat_path,
)
from e2d.archive.names import ClusterFolder
from e2d.cluster.etcd_keys import SizeInForce
from e2d.cluster.instances import InstanceView
from e2d.cluster.recovery.watching import HEARTBEAT_SECONDS, RETRY_SECONDS
from e2d.config.endpoints import are_on_loopback
from e2d.interfaces import (
    EtcdError,
    ISnapshotStore,
    SnapshotFailed,
    StoreError,
)
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.stores.stalls import StallWatch
from e2d.snapshots.writing.claiming import mark_as_used, use_up_permit
from e2d.snapshots.writing.taking import NotReady, SnapshotTaker, as_failure
from e2d.support.files import RunInPool
from e2d.support.repeats import RepeatFilter
from e2d.support.services import InterruptibleService

if TYPE_CHECKING:
    from e2d.snapshots.writing.changes.service import ChangeLogService

POLL_SECONDS = 1.0
"""
Seconds between checks of whether a heartbeat is due.

A check contacts neither etcd nor the store.
"""

STALL_SECONDS = 10.0
"""Seconds after which a write counts as failed, so that another node takes over."""

_BEAT_BYTES = 4


def heartbeat_interval(snapshot_interval: float) -> float:
    """Seconds between two heartbeats."""
    return min(snapshot_interval, HEARTBEAT_SECONDS)


@define(eq=False, repr=False, kw_only=True)
class HeartbeatWriter:
    """
    Writes the cluster's heartbeat.

    :param taker: reads the state of the cluster, linearizably.
    :param keys: loads the key that signs; called in a thread.
    :param nonce: returns random bytes, given their number.
    :param interval: see `heartbeat_interval`.
    :param instances: returns the instance ids of members; None if it is too early.
    :param logged: returns up to which revision a cluster's change log is stored.
    :param size: returns the confirmed target size; None if it is not known.
    :param route: this node's way to the store.
    """

    _taker: SnapshotTaker
    _store: ISnapshotStore
    _keys: Callable[[], SnapshotKeys]
    _run_in_pool: RunInPool
    _wall_clock: Callable[[], datetime]
    _nonce: Callable[[int], bytes]
    _cluster_name: str
    interval: float
    _instances: Callable[[], InstanceView | None] = InstanceView
    logged: Callable[[ClusterFolder], int | None] = lambda _folder: None
    _size: Callable[[], SizeInForce | None] = lambda: None
    _route: Route | None = None
    _last_beat: str | None = field(default=None, init=False)
    _has_marked: bool = field(default=False, init=False)
    _has_used_permit: bool = field(default=False, init=False)

    @property
    def url(self) -> str:
        """The store's URL."""
        return self._store.url

    async def write(self, stalls: StallWatch) -> None:
        """
        Check that etcd has quorum, and write the heartbeat.

        :param stalls: reports calls to the store that hang.
        :raises NotReady: etcd does not answer, or the previous heartbeat has not been
            read from the store yet.
        :raises SnapshotFailed: etcd refuses, or the store fails.
        """
        state = await self._taker.observe()
        instances = self._instances()
        if instances is None:
            raise NotReady(
                "waiting to read the cluster's last heartbeat from the snapshot store"
            )
        follows = await self._confirm(state.folder, stalls)
        if self._taker.generations.raft_term != state.status.raft_term:
            raise NotReady("the revision may be of a later Raft term than the status")
        size = self._size() or state.keys.size
        last = state.last_snapshot
        before = self._taker.generations.heartbeat
        heartbeat = ClusterHeartbeat(
            folder=state.folder,
            cluster_name=self._cluster_name,
            revision=state.revision,
            written_at=self._wall_clock(),
            beat=self._nonce(_BEAT_BYTES).hex(),
            members=state.members,
            size=None if size is None else size.size,
            interval=self.interval,
            snapshot=None if last is None else last.name,
            logged=self.logged(state.folder),
            raft_term=state.status.raft_term,
            raft_index=state.status.raft_applied_index or 0,
            recorded_at=state.recorded_at,
            auth_was_on=max(state.auth_was_on, before.auth_was_on if before else 0),
            follows=follows,
            address=self._taker.generations.address,
            route=self._route,
            has_remote_clients=not are_on_loopback(
                url for member in state.members for url in member.client_urls
            ),
            scopes=tuple(instances.scopes.items()),
            instances=tuple(
                (member.member_id, instance_id)
                for member, instance_id in instances.by_member.items()
                if member.cluster_id == state.folder.cluster_id
            ),
        )
        with as_failure(StoreError, ArchiveError):
            keys = await self._run_in_pool(self._keys)
            written = encode_heartbeat(heartbeat, keys.signing_key)
            await stalls.wait(self._store.write(heartbeat_path(state.folder), written))
        self._last_beat = heartbeat.beat
        if not self._has_marked:
            with suppress(StoreError):  # it is tried again with the next heartbeat
                await stalls.wait(mark_as_used(self._store, keys))
                self._has_marked = True
        if not self._has_used_permit:
            with suppress(StoreError):  # likewise
                await stalls.wait(use_up_permit(self._store))
                self._has_used_permit = True

    async def _confirm(
        self, folder: ClusterFolder, stalls: StallWatch
    ) -> Mapping[str, object] | None:
        """
        Check that no clone of the cluster writes to its folder in the snapshot store.

        :return: the heartbeat's ``follows`` field, which describes any earlier
            generations.
        """
        with as_failure(EtcdError, StoreError, may_wait=True):
            confirming = self._taker.generations.confirm(folder, self._last_beat)
            if not await stalls.wait(confirming):
                raise NotReady("the cluster has begun a new generation")
            noting = self._taker.generations.follows(folder, self._wall_clock())
            return await stalls.wait(noting)


@define(eq=False, repr=False, kw_only=True)
class HeartbeatService(InterruptibleService):
    """
    Writes the heartbeat at each interval, and when its content has changed.

    :param is_responsible: whether this node writes the heartbeats now.
    :param content: returns a value that changes when the voters, the target size or
        the last snapshot do.
    """

    retry_seconds = RETRY_SECONDS
    _writer: HeartbeatWriter
    _is_responsible: Callable[[], bool]
    _content: Callable[[], object]
    _log: Logger = field(factory=Logger)
    _problem: Problem | None = field(default=None, init=False)
    _stalls: StallWatch = field(init=False)
    _repeats: RepeatFilter = field(init=False)
    _lock: DeferredLock = field(factory=DeferredLock, init=False)
    _due: float | None = field(default=None, init=False)
    _seen: object = field(default=None, init=False)

    def __attrs_post_init__(self) -> None:
        url = self._writer.url
        self._stalls = StallWatch(self._clock, url, STALL_SECONDS, self._log)
        self._repeats = RepeatFilter(self._clock)

    @property
    def problem(self) -> Problem | None:
        """Why the last write of the heartbeat failed or hangs; None if it succeeded."""
        return self._stalls.problem or self._problem

    def follow_log(self, changes: ChangeLogService) -> None:
        """
        Record the change log's revision, and write a heartbeat when its uploads fail.

        If that heartbeat fails too, another node takes over.
        """
        content = self._content
        self._content = lambda: (content(), changes.upload_fails)
        self._writer.logged = changes.stored_revision

    def stopService(self) -> Deferred[None]:
        """Stop. A write in progress is cancelled, not awaited: the store may hang."""
        super().stopService()  # type: ignore[unused-awaitable]
        return succeed(None)

    async def beat(self) -> None:
        """Write a heartbeat now, after any write in progress. A failure is logged."""
        async with self._lock:
            if self.running:
                began = self._clock.seconds()
                self._seen = self._content()
                self._due = began + min(await self._write(), self._writer.interval)

    async def _write(self) -> float:
        """Try to write one heartbeat; return the seconds until the next attempt."""
        try:
            await self._writer.write(self._stalls)
        except NotReady:
            return POLL_SECONDS
        except SnapshotFailed as error:
            if self._repeats.is_new(str(error)):
                self._log.warn(
                    "Could not write the cluster's heartbeat to the snapshot store:"
                    " {why}",
                    why=str(error),
                )
            self._problem = Problem.of(error)
            return RETRY_SECONDS
        self._problem = None
        self._repeats.clear()
        return self._writer.interval

    async def _turn(self) -> float:
        if not self._is_responsible():
            self._due = self._problem = None
            return self._repeater.rest(POLL_SECONDS)
        if self._seconds_left() <= 0 or self._content() != self._seen:
            await self.beat()
        return min(POLL_SECONDS, self._seconds_left())

    def _seconds_left(self) -> float:
        return 0.0 if self._due is None else self._due - self._clock.seconds()
