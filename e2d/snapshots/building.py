"""Builds the daemon's backup services from its configuration."""

from __future__ import annotations

import os
import secrets
from collections.abc import Callable
from functools import cache, partial
from typing import TYPE_CHECKING

from attrs import evolve, frozen

from e2d.archive.manifest import Route
from e2d.cluster.backups.drills import DrillSchedule
from e2d.cluster.backups.scheduling import Pace
from e2d.config.configuration import Configuration
from e2d.config.sections.snapshot import S3Options, store_id
from e2d.interfaces import (
    IChangeSource,
    IDaemonReactor,
    IEtcdClient,
    ILoop,
    ISnapshotStore,
)
from e2d.snapshots.feature import (
    Backups,
    Rechecks,
    own_lag,
    store_warnings,
)
from e2d.snapshots.opening import (
    is_s3,
    make_copy_store,
    make_store,
    unmounted,
)
from e2d.snapshots.reading.change_log import LogWait
from e2d.snapshots.reading.compared_keys import ComparedKeys
from e2d.snapshots.reading.encryption_keys import SnapshotKeys, load_keys
from e2d.snapshots.reading.polling import StoreCheck
from e2d.snapshots.reading.status_page import TimelineReader
from e2d.snapshots.restoring.drill.history import DrillRecorder
from e2d.snapshots.restoring.drill.service import DrillService
from e2d.snapshots.restoring.drill.workspace import remove_leftovers
from e2d.snapshots.restoring.work_directory import WorkDirectory
from e2d.snapshots.stores.remembering import RememberingStore
from e2d.snapshots.writing.changes.database import DatabaseChanges
from e2d.snapshots.writing.changes.deletes import DeleteWatch
from e2d.snapshots.writing.changes.last_writes import UPLOAD_SECONDS, LastWrites
from e2d.snapshots.writing.changes.recording import BacklogLimit, Recorder
from e2d.snapshots.writing.changes.spool import Spool, Uploader
from e2d.snapshots.writing.changes.upkeep import LogUpkeep
from e2d.snapshots.writing.claiming import StoreClaims
from e2d.snapshots.writing.duties import SnapshotDuties
from e2d.snapshots.writing.gateways import GatewayCheck
from e2d.snapshots.writing.heartbeats import (
    HeartbeatService,
    HeartbeatWriter,
    heartbeat_interval,
)
from e2d.snapshots.writing.lag import Pings, WriterLag
from e2d.snapshots.writing.leaving import FormerStores
from e2d.snapshots.writing.pruning_rounds import PruningRounds
from e2d.snapshots.writing.retention import make_pruner
from e2d.snapshots.writing.scheduler import SnapshotService
from e2d.snapshots.writing.taking import SnapshotTaker
from e2d.snapshots.writing.waiting import BackupChecks
from e2d.support.files import database_in
from e2d.support.jobs import JobRunner
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.threads import SnapshotThreads, StoreThreads
from e2d.support.machine.usage import free_memory
from e2d.support.services import ResourceService, released
from e2d.support.tree import OrderedServices

if TYPE_CHECKING:
    from e2d.snapshots.restoring.drill.trial import Drill
    from e2d.snapshots.writing.changes.service import ChangeLogService
    from e2d.snapshots.writing.copy.service import CopyService


class BackupStores:
    """
    The stores of a daemon, and the threads that they run in.

    :ivar main: the store that backups are written to.
    :ivar searched: the same store, without file names from earlier listings.
    :ivar log: the same store, for the change log.
    :ivar copy: the second store, if there is one.
    """

    def __init__(self, reactor: IDaemonReactor, configuration: Configuration) -> None:
        self.pool = StoreThreads(reactor)
        self.copy_pool = StoreThreads(reactor)
        main = make_store(configuration, self.pool.run, for_ticks=True)
        self.main = self.searched = self.log = main
        if main.url.startswith("file://"):
            self.searched = make_store(configuration, self.pool.run)
        elif is_s3(main.url):
            self.log = RememberingStore(main.url, self.pool.run, lambda: main)
        self.copy = make_copy_store(configuration, self.copy_pool.run)

    def reconnect(self) -> None:
        """Make the stores read their credentials again."""
        for store in filter(None, (self.main, self.copy)):
            store.reconnect()


@frozen(eq=False, repr=False, kw_only=True)
class BackupBuilder:
    """
    Builds `Backups` from the parts that its services share.

    :param skipped_seconds: see `WriterLag`.
    :param has_crashed: see `LastWrites`.
    :param term_of: see `DatabaseChanges`.
    """

    _clock: IDaemonReactor
    _configuration: Configuration
    _client: IEtcdClient
    _jobs: JobRunner
    _loop: ILoop
    _ring: Pings | None
    _duties: SnapshotDuties
    _pool: SnapshotThreads
    _stores: BackupStores
    _taker: SnapshotTaker
    _make_drill: Callable[[], Drill]
    _skipped_seconds: Callable[[], float]
    _has_crashed: Callable[[], bool]
    _term_of: Callable[[int], int]

    def build(self) -> Backups:
        """Create the services and connect them, without starting them."""
        clock, loop, duties, taker = self._clock, self._loop, self._duties, self._taker
        settings, stores = self._configuration.snapshot, self._stores
        tick = settings.continuous.interval
        log_wait = LogWait(
            clock=clock, store=stores.main, folder=duties.logged_folder, interval=tick
        )
        upkeep = self._upkeep()
        load = partial(load_keys, self._configuration, only_to_open=True)
        compared_keys = ComparedKeys(load, self._pool.run)
        check = self._store_check(compared_keys)
        heartbeats = self._heartbeats()
        scheduler = self._scheduler(heartbeats)
        deletes = DeleteWatch(
            clock=clock, client=self._client, node=duties.name, on_written=loop.wake
        )
        changes = self._change_log(heartbeats, scheduler, upkeep, deletes)
        drills = self._drills(scheduler, log_wait if changes else None)
        last_writes = self._last_writes(heartbeats, scheduler, changes, upkeep)
        copy = self._copy()
        former, gateways = self._former_stores(), self._gateway_check()
        lag = self._writer_lag(partial(own_lag, scheduler, changes))
        loop.follow(Rechecks(heartbeats, scheduler, check).follow)
        for service in (heartbeats, scheduler, drills, last_writes, former, gateways):
            if service is not None:
                service.follow(loop)
        return Backups(
            children={
                "heartbeats": heartbeats,
                "scheduler": scheduler,
                "deletes": changes and deletes,
                "change-log": changes,
                "drill": drills,
                "last-writes": last_writes,
                "copy": copy,
                "writer-lag": lag,
                "former-stores": former,
                "gateways": gateways,
            },
            last_writes=self._after_etcd(last_writes, copy),
            salvage=last_writes.salvage,
            store_check=check,
            key_settings=compared_keys.settings,
            claims=self._claims(),
            timeline=TimelineReader(
                clock=clock,
                wall_clock=wall_clock,
                store=stores.searched,
                loop=loop,
                on_change=partial(check.current_answer, max_age=0.0),
            ),
            taker=taker,
            log_wait=log_wait,
            checks=BackupChecks(clock, duties, taker, check, stores.main),
            clean_up=self._clean_up,
            reconnect=stores.reconnect,
            loop=loop,
            snapshots=scheduler,
            heartbeats=heartbeats,
            drills=drills,
            changes=changes,
            copy=copy,
            lag=lag,
            tick=tick,
            store_warnings=lambda: (
                *store_warnings(settings, duties, taker, scheduler, upkeep),
                *former.warnings(),
            ),
            can_merge=lambda: not (upkeep.denied and duties.takes_snapshots()),
        )

    def _after_etcd(
        self, last_writes: LastWrites, copy: CopyService | None
    ) -> OrderedServices:
        def threads(pool: SnapshotThreads) -> ResourceService:
            return ResourceService(pool.threads.start, pool.stop)

        return OrderedServices(
            {
                "copy-threads": copy and threads(self._stores.copy_pool),
                "last-copy": copy and released(copy.finish),
                "threads": threads(self._pool),
                "store-threads": threads(self._stores.pool),
                "last-upload": released(last_writes.finish),
            }
        )

    def _heartbeats(self) -> HeartbeatService:
        writer = HeartbeatWriter(
            instances=self._duties.instances,
            size=self._duties.confirmed_size,
            taker=self._taker,
            store=self._stores.main,
            route=self._route(),
            keys=self._keys,
            run_in_pool=self._pool.run,
            wall_clock=wall_clock,
            nonce=secrets.token_bytes,
            cluster_name=self._configuration.cluster_name,
            interval=heartbeat_interval(self._configuration.snapshot.shortest_interval),
        )
        return HeartbeatService(
            clock=self._clock,
            writer=writer,
            is_responsible=self._duties.writes_heartbeats,
            content=self._duties.heartbeat_content,
        )

    def _scheduler(self, heartbeats: HeartbeatService) -> SnapshotService:
        duties = self._duties
        pruner = make_pruner(self._configuration, self._stores.main, self._pool.run)
        return SnapshotService(
            clock=self._clock,
            wall_clock=wall_clock,
            taker=self._taker,
            pruning=PruningRounds(self._clock, pruner, duties.may_prune),
            is_responsible=duties.takes_snapshots,
            refusal=duties.refusal,
            on_taken=heartbeats.beat,
            url=self._stores.main.url,
            pace=Pace(self._configuration.snapshot.shortest_interval),
            logged_interval=duties.snapshot_interval,
            has_loss=lambda: duties.loss(self._taker.unrecorded_inventory) is not None,
        )

    def _change_log(
        self,
        heartbeats: HeartbeatService,
        scheduler: SnapshotService,
        upkeep: LogUpkeep,
        deletes: DeleteWatch,
    ) -> ChangeLogService | None:
        if not self._configuration.snapshot.continuous.enabled:
            return None
        from e2d.snapshots.writing.changes.service import ChangeLogService

        spool = Spool(_own_directory(self._configuration, "changes"))
        etcd = changes_of(self._client, self._pool)
        changes = ChangeLogService(
            client=self._client,
            clock=self._clock,
            wall_clock=wall_clock,
            store=self._stores.log,
            recorder=self._recorder(etcd, spool, deletes),
            spool=spool,
            upkeep=upkeep,
            taker=self._taker,
            snapshots=scheduler,
            run_in_pool=self._pool.run,
            folder=self._duties.log_folder,
            interval=self._configuration.snapshot.continuous.interval,
        )
        changes.follow(self._loop)
        heartbeats.follow_log(changes)
        scheduler.weigh_log_with(changes.bytes_since)
        return changes

    def _drills(
        self, scheduler: SnapshotService, log: LogWait | None
    ) -> DrillService | None:
        drill = self._configuration.snapshot.drill
        if not drill.enabled:
            return None
        schedule = DrillSchedule(
            interval=drill.interval, every=drill.every, delay=drill.delay
        )
        return DrillService(
            clock=self._clock,
            wall_clock=wall_clock,
            jobs=self._jobs,
            client=self._client,
            snapshots=scheduler,
            schedule=schedule,
            history=DrillRecorder(self._stores.main),
            make_drill=self._make_drill,
            clean_up=self._clean_up,
            await_log=None if log is None else log.until_stored,
            view=self._duties.drill_view,
            copy=self._stores.copy,
            is_responsible=self._duties.runs_drills,
        )

    async def _clean_up(self) -> None:
        directory = drill_directory(self._configuration)
        await self._pool.run(partial(remove_leftovers, directory))

    def _last_writes(
        self,
        heartbeats: HeartbeatService,
        scheduler: SnapshotService,
        changes: ChangeLogService | None,
        upkeep: LogUpkeep,
    ) -> LastWrites:
        configuration, duties, run = self._configuration, self._duties, self._pool.run
        path = os.path.abspath(database_in(configuration.data_dir))
        is_agent = configuration.is_agent
        database = None if is_agent else DatabaseChanges(path, run, self._term_of)
        etcd = changes_of(self._client, self._pool)
        spool = Spool(_own_directory(configuration, "changes"), prefix="last-")
        return LastWrites(
            clock=self._clock,
            store=self._stores.searched,
            etcd=etcd,
            database=database,
            recorder=self._recorder(database or etcd, spool),
            spool=spool,
            uploader=Uploader(
                self._clock, self._stores.main, spool, run, UPLOAD_SECONDS
            ),
            upkeep=upkeep,
            run_in_pool=run,
            taker=self._taker,
            snapshots=scheduler,
            changes=changes,
            duties=duties,
            has_crashed=self._has_crashed,
            has_peers=duties.has_peers,
            store_fails=lambda: bool(heartbeats.problem) or duties.cannot_read_store(),
        )

    def _copy(self) -> CopyService | None:
        stores = self._stores
        if stores.copy is None:
            return None
        from e2d.snapshots.copying import make_copy_service

        return make_copy_service(
            self._configuration, stores.copy_pool, self._loop, self._duties, stores.log
        )

    def _former_stores(self) -> FormerStores:
        configuration, run = self._configuration, self._stores.pool.run

        def open_store(url: str, s3: S3Options) -> ISnapshotStore:
            snapshot = evolve(configuration.snapshot, file=url, s3=s3)
            return make_store(evolve(configuration, snapshot=snapshot), run)

        return FormerStores(
            clock=self._clock,
            path=_own_directory(configuration, "stores.json"),
            store=self._stores.main,
            url=configuration.snapshot.file or "",
            s3=configuration.snapshot.s3,
            open_store=cache(open_store),
            unmounted=unmounted,
            inventory=self._duties.inventory,
            gateways=self._duties.gateways,
            run_in_pool=run,
        )

    def _gateway_check(self) -> GatewayCheck:
        return GatewayCheck(
            clock=self._clock,
            client=self._client,
            store=self._stores.main,
            route=self._route(),
            folder=self._duties.served_folder,
            inventory=self._duties.inventory,
            gateways=self._duties.gateways,
            written_through=self._duties.written_through,
            is_writer=self._duties.writes_heartbeats,
        )

    def _route(self) -> Route:
        url, s3 = self._configuration.snapshot.file, self._configuration.snapshot.s3
        return Route(url_id=store_id(url, S3Options()), store_id=store_id(url, s3))

    def _writer_lag(self, own: Callable[[], float | None]) -> WriterLag | None:
        if self._ring is None:
            return None
        return WriterLag(
            clock=self._clock,
            loop=self._loop,
            ring=self._ring,
            own_lag=own,
            skipped_seconds=self._skipped_seconds,
        )

    def _store_check(self, keys: ComparedKeys) -> StoreCheck:
        stores = self._stores
        return StoreCheck(
            clock=self._clock,
            store=stores.searched,
            on_change=self._loop.wake,
            keys=keys.load,
            copy=stores.copy,
            lacks_data=bool
            if self._configuration.is_agent
            else self._duties.lacks_data,
            unmounted=partial(stores.pool.run, partial(unmounted, stores.main.url)),
        )

    def _claims(self) -> StoreClaims:
        work = WorkDirectory(os.path.abspath(self._configuration.data_dir))
        signatures = partial(self._pool.run, work.given_signatures)
        return StoreClaims(self._stores.main, self._keys_to_open, signatures)

    def _upkeep(self) -> LogUpkeep:
        return LogUpkeep(
            store=self._stores.main,
            parts_store=self._stores.log,
            keys=self._keys,
            run_in_pool=self._pool.run,
            wall_clock=wall_clock,
            may_prune=self._duties.may_prune,
            keep=self._configuration.snapshot.continuous.keep,
        )

    def _recorder(
        self, source: IChangeSource, spool: Spool, deletes: DeleteWatch | None = None
    ) -> Recorder:
        return Recorder(
            clock=self._clock,
            wall_clock=wall_clock,
            source=source,
            spool=spool,
            keys=self._keys,
            run_in_pool=self._pool.run,
            nonce=secrets.token_bytes,
            deletes=deletes,
        )

    def _keys(self) -> SnapshotKeys:
        return load_keys(self._configuration)

    async def _keys_to_open(self) -> SnapshotKeys:
        load = partial(load_keys, self._configuration, only_to_open=True)
        return await self._pool.run(load)


def changes_of(client: IEtcdClient, pool: SnapshotThreads) -> BacklogLimit:
    """Create a source of etcd's changes that is limited by the free memory."""
    return BacklogLimit(client, partial(pool.run, free_memory))


def drill_directory(configuration: Configuration) -> str:
    """The directory in which a node runs its drills."""
    return _own_directory(configuration, "drill")


def _own_directory(configuration: Configuration, name: str) -> str:
    return os.path.join(os.path.abspath(configuration.data_dir), "e2d", name)
