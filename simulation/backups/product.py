"""The real services of one process, wired as in `e2d.snapshots.building`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import datetime
from tempfile import NamedTemporaryFile
from types import SimpleNamespace
from typing import Any

from attrs import define, evolve, field, frozen

from twisted.application.service import Service
from twisted.internet.interfaces import IReactorTime

from e2d.advice.problem import printed
from e2d.archive.names import ClusterFolder
from e2d.archive.retention import RetentionPolicy, kept_hours
from e2d.cluster.backups.scheduling import Pace
from e2d.cluster.etcd_keys import (
    LINEAGE,
    SNAPSHOT,
    encode_lineage,
    read_keys,
)
from e2d.cluster.recovery.steps import Salvage, Salvaged
from e2d.config import HostFacts, load
from e2d.config.configuration import Configuration
from e2d.config.sections.snapshot import Compression
from e2d.interfaces import IChangeSource, ISnapshotStore, SnapshotFailed, StoreError
from e2d.model import StoreAnswer
from e2d.model.etcd import DataEnd
from e2d.snapshots.reading.before_start import StoreSurvey
from e2d.snapshots.reading.contents import LogRuns
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.writing.changes.database import DatabaseChanges
from e2d.snapshots.writing.changes.last_writes import UPLOAD_SECONDS, LastWrites
from e2d.snapshots.writing.changes.recording import Recorder
from e2d.snapshots.writing.changes.service import ChangeLogService
from e2d.snapshots.writing.changes.spool import Spool, Uploader
from e2d.snapshots.writing.changes.upkeep import LogUpkeep
from e2d.snapshots.writing.heartbeats import HeartbeatService, HeartbeatWriter
from e2d.snapshots.writing.pruning import Pruner
from e2d.snapshots.writing.pruning_rounds import PruningRounds
from e2d.snapshots.writing.retention import make_copy_retention, make_pruner
from e2d.snapshots.writing.scheduler import SnapshotService
from e2d.snapshots.writing.taking import SnapshotSettings, SnapshotTaker
from e2d.snapshots.writing.vanished.check import InventoryCheck
from e2d.status.report import SnapshotReport
from e2d.support.services import InterruptibleService, Repeater
from e2d.undo.past import Comparer
from e2d.undo.sources import Backups, look_at_cluster
from simulation.backups.states import database_of
from simulation.backups.stores import MemorySpool
from simulation.backups.truth import Life

TICK_SECONDS = 1.0
INTERVAL_SECONDS = 60.0
LOGGED_INTERVAL_SECONDS = 3600.0
KEEP_SECONDS = 3600.0
SURVEY_SECONDS = 30.0
RETENTION = RetentionPolicy(last=2, hourly=0, daily=3, weekly=0)
"""The days are those that the daemon's ``make_pruner`` adds for the change log."""


def configured(text: str) -> Configuration:
    """The configuration with these keys."""
    text = f"apiVersion: e2d.crit.sh/v1beta1\nkind: Configuration\n{text}"
    return load(text, source="test", host=HostFacts(host_ip="10.0.0.9")).configuration


SHORT_RETENTION = configured(
    "snapshot: {file: 's3://bucket/', retention: {last: 2, hourly: 0, daily: 0},"
    " continuous: {keep: 1h}}"
)
"""It results in `RETENTION` and `KEEP_SECONDS`."""


@frozen(kw_only=True)
class Parts:
    """What is tested. A mutant has changed copies."""

    taker: type[SnapshotTaker] = SnapshotTaker
    heartbeats: type[HeartbeatService] = HeartbeatService
    heartbeat_writer: type[HeartbeatWriter] = HeartbeatWriter
    snapshots: type[SnapshotService] = SnapshotService
    changes: type[ChangeLogService] = ChangeLogService
    last_writes: type[LastWrites] = LastWrites
    recorder: type[Recorder] = Recorder
    upkeep: type[LogUpkeep] = LogUpkeep
    pruner: Callable[..., Pruner] = make_pruner
    copy_retention: Callable[..., Any] = make_copy_retention
    inventory: type[InventoryCheck] = InventoryCheck
    survey: type[StoreSurvey] = StoreSurvey
    fetcher: type[SnapshotFetcher] = SnapshotFetcher
    runs: type[LogRuns] = LogRuns
    comparer: type[Comparer] = Comparer
    backups: type[Backups] = Backups
    look_at_cluster: Callable[..., Any] = look_at_cluster


@define(eq=False)
class Disk:
    """What e2d keeps beside etcd's data. A restore by hand leaves no identity."""

    identity: tuple[str, int] | None = None
    spool: MemorySpool = field(factory=MemorySpool)

    def copy(self) -> Disk:
        """An image of it."""
        return Disk(self.identity, self.spool.copy())

    def folder(self, life: Life) -> ClusterFolder | None:
        """The identity as it is on record."""
        if self.identity is None:
            return None
        lineage, generation = self.identity
        return ClusterFolder(
            lineage=lineage, generation=generation, cluster_id=life.cluster_id
        )

    def allows(self, lineage: str | None, generation: int) -> bool:
        """Whether these continue the identity, so that they are believed."""
        own = self.identity
        return own is None or (lineage == own[0] and generation >= own[1])


@frozen(kw_only=True)
class Surroundings:
    """What a process is given. The client stands for both of etcd's interfaces."""

    parts: Parts
    configuration: Configuration
    survey_seconds: float
    clock: IReactorTime
    wall_clock: Callable[[], datetime]
    client: Any
    store: ISnapshotStore
    keys: Callable[[], SnapshotKeys]
    nonce: Callable[[int], bytes]
    disk: Disk


@frozen
class Promise:
    """The seconds of writes, and of changes of users, that a total loss would cost."""

    writes: float
    users: float
    users_unknown: bool


async def _at_once[T](function: Callable[[], T]) -> T:
    return function()


def _taker(
    given: Surroundings, address: str | None = None, first_end: DataEnd | None = None
) -> SnapshotTaker:
    return given.parts.taker(
        inventory=given.parts.inventory(
            clock=given.clock,
            client=given.client,
            store=given.store,
            pruner=_pruner(given),
            store_id="bucket",
            log_hours=kept_hours(given.configuration.snapshot.continuous.keep),
        ),
        clock=given.clock,
        client=given.client,
        changes=given.client,
        address=address,
        first_end=lambda: first_end,
        is_own=lambda folder: given.disk.allows(folder.lineage, folder.generation),
        store=given.store,
        settings=SnapshotSettings(
            cluster_name="e2d", e2d_version="0", compression=Compression.NONE
        ),
        keys=given.keys,
        run_in_pool=_at_once,
        wall_clock=given.wall_clock,
        nonce=given.nonce,
    )


def _pruner(given: Surroundings) -> Pruner:
    return given.parts.pruner(given.configuration, given.store, _at_once)


async def save(given: Surroundings) -> None:
    """As ``e2d snapshot save``."""
    taker = _taker(given)
    with suppress(SnapshotFailed):
        await taker.take(await taker.read_state())


async def save_and_retry(given: Surroundings, pause: Awaitable[None]) -> None:
    """As an agent, which takes a snapshot, and later tries to record it again."""
    taker = _taker(given)
    with suppress(SnapshotFailed):
        await taker.take(await taker.read_state())
    await pause
    with suppress(SnapshotFailed):
        await taker.read_state()


async def prune(given: Surroundings) -> None:
    """As ``e2d snapshot prune``."""
    taker = _taker(given)
    with suppress(SnapshotFailed):
        if newest := await taker.last_good(await taker.observe()):
            await _pruner(given).prune(newest)


class Daemon:
    """
    The node that writes a cluster's backups, with a stand-in for its loop.

    :ivar folder: as the loop has last read it.
    :ivar survey: the store's last answer to the loop.
    :ivar prunes_since: since when the store has shown no other cluster; else None.
    """

    def __init__(
        self, given: Surroundings, life: Life, first_end: DataEnd | None = None
    ) -> None:
        self._given, self._life, self._disk = given, life, given.disk
        self.folder: ClusterFolder | None = None
        self.survey: StoreAnswer | None = None
        self.prunes_since: float | None = None
        self._seen: object = None
        self._lineage: bytes | None = None
        self._loops = [
            Repeater(clock=given.clock, turn=each) for each in (self._turn, self._look)
        ]
        taker = _taker(given, life.address, first_end)
        self._heartbeats = self._make_heartbeats(taker)
        self._snapshots = self._make_snapshots(taker)
        self._upkeep = self._make_upkeep()
        self._changes = self._make_changes(taker)
        self._heartbeats.follow_log(self._changes)
        self._snapshots.weigh_log_with(self._changes.bytes_since)
        self.duties: Any = SimpleNamespace(
            serves=lambda: self.folder is not None,
            served_folder=lambda: self.folder,
            logged_folder=lambda: None,
            has_left=lambda _folder: False,
            is_left_alone=lambda: False,
            is_corrupt=lambda: False,
            takes_snapshots=lambda: True,
            others_go_on=lambda: False,
        )
        self._has_crashed = False
        self._database = DatabaseChanges("", _at_once)
        self._last_writes = self._make_last_writes(taker)

    def _services(self) -> list[Service]:
        return [self._heartbeats, self._snapshots, self._changes]

    def start(self) -> None:
        """Start the loop and the services."""
        for loop in self._loops:
            loop.start()
        for each in self._services():
            each.startService()
        self._last_writes.startService()

    def stop(self) -> None:
        """Stop the loop and the services, without the last writes."""
        for loop in self._loops:
            loop.stop()  # type: ignore[unused-awaitable]
        InterruptibleService.stopService(self._last_writes)  # type: ignore[unused-awaitable]
        for each in reversed(self._services()):
            each.stopService()

    async def stop_in_order(
        self,
        stop_etcd: Callable[[], Awaitable[None]],
        *,
        others_go_on: bool = False,
        has_crashed: bool = False,
    ) -> bool:
        """SIGTERM. Returns whether the daemon's log says that the store has all."""
        with NamedTemporaryFile() as database:
            self._database.path = database.name
            self._has_crashed = has_crashed
            self.duties.others_go_on = lambda: others_go_on
            await self._last_writes.stopService()
            self.stop()
            await stop_etcd()
            database.write(database_of(self._life.state))
            database.flush()
            return await self._last_writes.finish()

    async def salvage(self, request: Salvage, content: bytes) -> Salvaged:
        """Store the last writes in a database, as before a restore over damage."""
        with NamedTemporaryFile() as database:
            self._database.path = database.name
            database.write(content)
            database.flush()
            return await self._last_writes.salvage(request)

    def report(self) -> SnapshotReport:
        """The backups' part of the status."""
        return evolve(
            self._snapshots.report(),
            changes=self._changes.report(),
            failure=printed(self._heartbeats.problem),
        )

    def promise(self) -> Promise | None:
        """What the status says; None if that is unknown, or "cannot be restored"."""
        lag = self._changes.report().lag_seconds
        report = self._snapshots.report()
        is_doubted = not self.survey or self.survey.doubt or self.prunes_since is None
        if lag is None or report.unrestorable or is_doubted:
            return None
        return Promise(lag, report.users_unsaved_seconds or 0.0, report.users_unknown)

    def _make_heartbeats(self, taker: SnapshotTaker) -> HeartbeatService:
        given = self._given
        return given.parts.heartbeats(
            clock=given.clock,
            writer=given.parts.heartbeat_writer(
                taker=taker,
                store=given.store,
                keys=given.keys,
                run_in_pool=_at_once,
                wall_clock=given.wall_clock,
                nonce=given.nonce,
                cluster_name="e2d",
                interval=INTERVAL_SECONDS,
            ),
            is_responsible=lambda: True,
            content=lambda: self._seen,
        )

    def _make_snapshots(self, taker: SnapshotTaker) -> SnapshotService:
        given = self._given
        return given.parts.snapshots(
            clock=given.clock,
            wall_clock=given.wall_clock,
            taker=taker,
            pruning=PruningRounds(
                given.clock, _pruner(given), lambda: self.prunes_since is not None
            ),
            is_responsible=lambda: True,
            on_taken=self._heartbeats.beat,
            url=given.store.url,
            pace=Pace(INTERVAL_SECONDS),
            logged_interval=lambda: LOGGED_INTERVAL_SECONDS,
        )

    def _make_changes(self, taker: SnapshotTaker) -> ChangeLogService:
        given = self._given
        spool: Any = self._disk.spool
        return given.parts.changes(
            client=given.client,
            clock=given.clock,
            wall_clock=given.wall_clock,
            store=given.store,
            recorder=self._make_recorder(given.client, spool),
            spool=spool,
            upkeep=self._upkeep,
            taker=taker,
            snapshots=self._snapshots,
            run_in_pool=_at_once,
            folder=lambda: self.folder,
            interval=TICK_SECONDS,
        )

    def _make_last_writes(self, taker: SnapshotTaker) -> LastWrites:
        given = self._given
        spool: Any = MemorySpool()
        return given.parts.last_writes(
            clock=given.clock,
            store=given.store,
            etcd=given.client,
            database=self._database,
            recorder=self._make_recorder(self._database, spool),
            spool=spool,
            uploader=Uploader(
                given.clock, given.store, spool, _at_once, UPLOAD_SECONDS
            ),
            upkeep=self._upkeep,
            run_in_pool=_at_once,
            taker=taker,
            snapshots=self._snapshots,
            changes=self._changes,
            duties=self.duties,
            has_crashed=lambda: self._has_crashed,
            store_fails=lambda: bool(self._heartbeats.problem),
        )

    def _make_recorder(self, source: IChangeSource, spool: Spool) -> Recorder:
        given = self._given
        return given.parts.recorder(
            clock=given.clock,
            wall_clock=given.wall_clock,
            source=source,
            spool=spool,
            keys=given.keys,
            run_in_pool=_at_once,
            nonce=given.nonce,
        )

    def _make_upkeep(self) -> LogUpkeep:
        given = self._given
        return given.parts.upkeep(
            store=given.store,
            keys=given.keys,
            run_in_pool=_at_once,
            wall_clock=given.wall_clock,
            may_prune=lambda: self.prunes_since is not None,
            keep=given.configuration.snapshot.continuous.keep,
        )

    async def _turn(self) -> float:
        """Read the keys, and write the lineage again unless the disk allows it."""
        state, disk = self._life.state, self._disk
        stored = self.survey.clusters if self.survey else ()
        terms = [(each.generation, each.raft_term) for each in stored]
        self._seen = state.keys.get(SNAPSHOT), terms, state.term
        item = state.keys.get(LINEAGE)
        if item is not None and item.value == self._lineage:
            return 1.0
        keys = read_keys([] if item is None else [(LINEAGE, item.value)])
        if item and keys.lineage and disk.allows(keys.lineage, keys.generation):
            disk.identity, self._lineage = (keys.lineage, keys.generation), item.value
        elif disk.identity is not None:
            value = encode_lineage(*disk.identity)
            self._life.become(state.written([(LINEAGE, value, 0)]))
        self.folder = disk.folder(self._life)
        return 1.0

    async def _look(self) -> float:
        """Survey the store, and allow pruning unless it shows another cluster."""
        given = self._given
        try:
            self.survey, _ = await given.parts.survey(given.store, given.keys()).run()
        except StoreError:
            return SURVEY_SECONDS / 6
        own, stored = self.folder, self.survey.clusters
        is_last = own and all(each.generation <= own.generation for each in stored)
        if not is_last or self.survey.rivals:
            self.prunes_since = None
        elif self.prunes_since is None:
            self.prunes_since = given.clock.seconds()
        return given.survey_seconds
