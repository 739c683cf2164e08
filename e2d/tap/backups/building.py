"""Builds the objects that take, read, test and remove snapshots, as configured."""

from __future__ import annotations

import json
import os
import secrets
from collections.abc import Callable
from functools import partial
from hashlib import sha256
from importlib import import_module
from typing import TYPE_CHECKING

from attrs import evolve

from e2d import __version__
from e2d.archive.retention import kept_hours
from e2d.cluster.backups.drills import DrillSchedule
from e2d.cluster.backups.scheduling import Pace
from e2d.cluster.quota import DEFAULT_QUOTA_BYTES
from e2d.config.configuration import Configuration
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.data.line import cluster_line
from e2d.etcd.data.records import is_own_folder, read_identity
from e2d.interfaces import (
    IChangeSource,
    IDaemonReactor,
    IGossipRing,
    ILoop,
    ISnapshotStore,
)
from e2d.snapshots.reading.change_log import LogWait
from e2d.snapshots.reading.encryption_keys import SnapshotKeys, load_keys
from e2d.snapshots.reading.polling import StoreCheck
from e2d.snapshots.reading.status_page import TimelineReader
from e2d.snapshots.restoring.drill.room import free_room
from e2d.snapshots.restoring.drill.service import DrillService
from e2d.snapshots.restoring.drill.workspace import remove_leftovers
from e2d.snapshots.restoring.work_directory import WorkDirectory
from e2d.snapshots.stores.remembering import RememberingStore
from e2d.snapshots.stores.wrappers import LazyStore
from e2d.snapshots.writing.changes.database import DatabaseChanges
from e2d.snapshots.writing.changes.last_writes import UPLOAD_SECONDS, LastWrites
from e2d.snapshots.writing.changes.recording import BacklogLimit, Recorder
from e2d.snapshots.writing.changes.spool import Spool, Uploader
from e2d.snapshots.writing.changes.upkeep import LogUpkeep
from e2d.snapshots.writing.claiming import StoreClaims
from e2d.snapshots.writing.duties import SnapshotDuties
from e2d.snapshots.writing.heartbeats import (
    HeartbeatService,
    HeartbeatWriter,
    heartbeat_interval,
)
from e2d.snapshots.writing.pruning_rounds import PruningRounds
from e2d.snapshots.writing.scheduler import SnapshotService
from e2d.snapshots.writing.taking import SnapshotSettings, SnapshotTaker
from e2d.snapshots.writing.vanished.check import InventoryCheck
from e2d.snapshots.writing.waiting import BackupChecks
from e2d.support.files import database_in
from e2d.support.jobs import JobRunner
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.threads import SnapshotThreads, StoreThreads
from e2d.support.services import ResourceService
from e2d.tap.backups.parts import BackupParts, Rechecks, store_warnings
from e2d.tap.backups.retention import make_pruner
from e2d.tap.backups.stores import (
    is_s3,
    load_library,
    make_copy_store,
    make_store,
    unmounted,
)

if TYPE_CHECKING:
    from e2d.agent.duties import AgentDuties
    from e2d.snapshots.restoring.drill.trial import Drill
    from e2d.snapshots.writing.changes.service import ChangeLogService


def backup_parts(
    reactor: IDaemonReactor,
    current: Callable[[], Configuration],
    client: EtcdClient,
    jobs: JobRunner,
    loop: ILoop,
    *,
    agent: AgentDuties | None = None,
    ring: IGossipRing | None = None,
    has_crashed: Callable[[], bool] = lambda: False,
) -> BackupParts:
    """
    Create the daemon's backup services. ``snapshot.file`` must be set.

    :param current: returns the configuration. A restart of etcd may change its binary
        and login, which drills then use.
    :param agent: decides which backup tasks to perform if e2d is only a backup agent;
        None for a node that runs its etcd.
    :param has_crashed: returns whether etcd has crashed; see `LastWrites`.
    """
    configuration = current()
    url = configuration.snapshot.file
    assert url is not None
    _load_libraries(configuration, url)
    duties = agent or SnapshotDuties(loop, ring)
    pool = SnapshotThreads(reactor)
    store_pool = StoreThreads(reactor)
    store = make_store(configuration, store_pool.run, for_ticks=True)
    taker = make_taker(configuration, client, store, pool, is_command=False)
    if agent is not None:
        taker = evolve(taker, is_own=agent.is_own, when_full=agent.folder_when_full)
    keys = partial(load_keys, configuration)
    heartbeats = HeartbeatService(
        clock=reactor,
        writer=HeartbeatWriter(
            instances=duties.instances,
            size=duties.confirmed_size,
            taker=taker,
            store=store,
            keys=keys,
            run_in_pool=pool.run,
            wall_clock=wall_clock,
            nonce=secrets.token_bytes,
            cluster_name=configuration.cluster_name,
            interval=heartbeat_interval(configuration.snapshot.shortest_interval),
            logged=lambda folder: changes.stored_revision(folder) if changes else None,
        ),
        is_responsible=duties.takes_snapshots,
        # A heartbeat that fails makes another node take over, so the log asks for one.
        content=lambda: (duties.heartbeat_content(), changes and changes.upload_fails),
    )
    snapshots = SnapshotService(
        clock=reactor,
        wall_clock=wall_clock,
        taker=taker,
        pruning=PruningRounds(
            reactor, make_pruner(configuration, store), duties.may_prune
        ),
        is_responsible=duties.takes_snapshots,
        on_taken=heartbeats.beat,
        url=url,
        pace=Pace(configuration.snapshot.shortest_interval),
        logged_interval=duties.snapshot_interval,
        log_bytes=lambda last: changes.bytes_since(last) if changes else None,
        has_loss=lambda: duties.loss(taker.unrecorded_inventory) is not None,
    )
    log_wait = LogWait(
        clock=reactor,
        store=store,
        folder=duties.logged_folder,
        interval=configuration.snapshot.continuous.interval,
    )
    upkeep = LogUpkeep(
        store=store,
        parts_store=_remembering(store, store_pool),
        keys=keys,
        run_in_pool=pool.run,
        wall_clock=wall_clock,
        may_prune=duties.may_prune,
        keep=configuration.snapshot.continuous.keep,
    )
    changes = None
    if configuration.snapshot.continuous.enabled:
        changes = make_change_log(
            configuration, client, pool, taker, snapshots, duties, upkeep
        )
        changes.follow(loop)
    directory = drill_directory(configuration)
    copy_pool = StoreThreads(reactor)
    copy = make_copy_store(configuration, copy_pool.run)
    drills = DrillService(
        clock=reactor,
        wall_clock=wall_clock,
        jobs=jobs,
        client=client,
        snapshots=snapshots,
        schedule=drill_schedule(configuration),
        make_drill=lambda: make_drill(current(), store, pool, keys, directory),
        clean_up=lambda: pool.run(partial(remove_leftovers, directory)),
        await_log=None if changes is None else log_wait.until_stored,
        view=duties.drill_view,
        copy=copy,
        is_responsible=duties.runs_drills,
    )
    known_keys = partial(pool.run, partial(keys, only_to_open=True))
    searched = (
        make_store(configuration, store_pool.run)
        if url.startswith("file://")
        else store
    )
    store_check = StoreCheck(
        clock=reactor,
        store=searched,
        on_change=loop.wake,
        keys=known_keys,
        copy=copy,
        lacks_data=lambda: agent is None and duties.lacks_data(),
        unmounted=partial(store_pool.run, partial(unmounted, url)),
    )
    loop.follow(Rechecks(heartbeats, snapshots, store_check).follow)
    work = WorkDirectory(os.path.abspath(configuration.data_dir))
    claims = StoreClaims(store, known_keys, partial(pool.run, work.given_signatures))
    timeline = TimelineReader(
        clock=reactor, wall_clock=wall_clock, store=searched, loop=loop
    )
    path = os.path.abspath(database_in(configuration.data_dir))
    database = None if agent else DatabaseChanges(path, pool.run)
    etcd = _changes_of(client, pool)
    spool = Spool(_spool_directory(configuration), prefix="last-")
    last_writes = LastWrites(
        clock=reactor,
        store=searched,
        etcd=etcd,
        database=database,
        recorder=_make_recorder(configuration, database or etcd, spool, pool),
        spool=spool,
        uploader=Uploader(reactor, store, spool, pool.run, UPLOAD_SECONDS),
        upkeep=upkeep,
        run_in_pool=pool.run,
        taker=taker,
        snapshots=snapshots,
        changes=changes,
        duties=duties,
        has_crashed=has_crashed,
        has_peers=duties.has_peers,
        store_fails=lambda: bool(heartbeats.problem) or duties.cannot_read_store(),
    )
    for service in (heartbeats, snapshots, drills, last_writes):
        service.follow(loop)
    services = (
        ResourceService(pool.threads.start, pool.stop),
        ResourceService(store_pool.threads.start, store_pool.stop),
        ResourceService(lambda: None, last_writes.finish),
        heartbeats,
        snapshots,
        *(() if changes is None else (changes,)),
        drills,
        last_writes,
    )
    parts = BackupParts(
        services,
        store_check,
        claims,
        timeline,
        partial(_reconnect, store, copy),
        taker,
        loop,
        snapshots,
        log_wait,
        BackupChecks(reactor, duties, taker, store_check, store),
        heartbeats,
        drills,
        changes,
        configuration.snapshot.continuous.interval,
        store_warnings=partial(
            store_warnings, configuration.snapshot, duties, taker, snapshots, upkeep
        ),
        can_merge=lambda: not (upkeep.denied and duties.takes_snapshots()),
    )
    return _with_copy(parts, configuration, copy_pool, loop, duties, upkeep.parts_store)


def _reconnect(*stores: LazyStore | None) -> None:
    for store in filter(None, stores):
        store.reconnect()


def _load_libraries(configuration: Configuration, url: str) -> None:
    """Import the libraries that the snapshot store and its key files will need."""
    load_library(url)
    if configuration.snapshot.key_files:
        # A key file may be a certificate that is first read after a library upgrade.
        import_module("cryptography.x509")


def _with_copy(
    parts: BackupParts,
    configuration: Configuration,
    pool: StoreThreads,
    loop: ILoop,
    duties: SnapshotDuties,
    log_store: ISnapshotStore,
) -> BackupParts:
    if configuration.snapshot.copy.file is None:
        return parts
    from e2d.tap.backups.copying import make_copy_service

    copy = make_copy_service(configuration, pool, loop, duties, log_store)
    threads = ResourceService(pool.threads.start, pool.stop)
    last_run = ResourceService(lambda: None, copy.finish)
    return evolve(parts, services=(threads, last_run, *parts.services, copy), copy=copy)


def make_change_log(
    configuration: Configuration,
    client: EtcdClient,
    pool: SnapshotThreads,
    taker: SnapshotTaker,
    snapshots: SnapshotService,
    duties: SnapshotDuties,
    upkeep: LogUpkeep,
) -> ChangeLogService:
    """Create the service that backs up etcd's changes between snapshots."""
    from e2d.snapshots.writing.changes.service import ChangeLogService

    spool = Spool(_spool_directory(configuration))
    return ChangeLogService(
        client=client,
        clock=pool.reactor,
        wall_clock=wall_clock,
        store=upkeep.parts_store,
        recorder=_make_recorder(configuration, _changes_of(client, pool), spool, pool),
        spool=spool,
        upkeep=upkeep,
        taker=taker,
        snapshots=snapshots,
        run_in_pool=pool.run,
        folder=duties.log_folder,
        interval=configuration.snapshot.continuous.interval,
    )


def _remembering(store: ISnapshotStore, pool: SnapshotThreads) -> ISnapshotStore:
    if not is_s3(store.url):
        return store
    return RememberingStore(store.url, pool.run, lambda: store)


def _spool_directory(configuration: Configuration) -> str:
    return os.path.join(os.path.abspath(configuration.data_dir), "e2d", "changes")


def _make_recorder(
    configuration: Configuration,
    source: IChangeSource,
    spool: Spool,
    pool: SnapshotThreads,
) -> Recorder:
    return Recorder(
        clock=pool.reactor,
        wall_clock=wall_clock,
        source=source,
        spool=spool,
        keys=partial(load_keys, configuration),
        run_in_pool=pool.run,
        nonce=secrets.token_bytes,
    )


def _changes_of(client: EtcdClient, pool: SnapshotThreads) -> BacklogLimit:
    return BacklogLimit(client, partial(pool.run, lambda: free_room("/").memory_bytes))


def make_taker(
    configuration: Configuration,
    client: EtcdClient,
    store: ISnapshotStore,
    pool: SnapshotThreads,
    *,
    is_command: bool = True,
) -> SnapshotTaker:
    """
    Create the object that takes snapshots of one etcd member, and stores them.

    :param is_command: whether it is for a command, rather than for the daemon. A
        command may use any store, so it creates no inventory.
    """
    settings = SnapshotSettings(
        cluster_name=configuration.cluster_name,
        e2d_version=__version__,
        compression=configuration.snapshot.compression,
        limit_rate=configuration.snapshot.limit_rate,
    )
    continuous = configuration.snapshot.continuous
    # Not resolved: a link that now leads elsewhere is a loss, and not a new store.
    place = (configuration.snapshot.file, configuration.snapshot.s3.endpoint)
    inventory = InventoryCheck(
        clock=pool.reactor,
        client=client,
        store=store,
        pruner=make_pruner(configuration, store),
        store_id=sha256(json.dumps(place).encode()).hexdigest()[:16],
        log_hours=kept_hours(continuous.keep) if continuous.enabled else 0,
        is_command=is_command,
    )
    has_address = not is_command and not configuration.is_agent
    return SnapshotTaker(
        inventory=inventory,
        clock=pool.reactor,
        client=client,
        changes=_changes_of(client, pool),
        address=str(configuration.peer.advertise) if has_address else None,
        store=store,
        settings=settings,
        keys=lambda: load_keys(configuration),
        run_in_pool=pool.run,
        wall_clock=wall_clock,
        is_own=lambda folder: is_own_folder(
            read_identity(f"{configuration.data_dir}/e2d"), folder
        ),
        is_exclusive=configuration.is_agent,
        stored_line=lambda: cluster_line(configuration.data_dir),
        nonce=secrets.token_bytes,
    )


def drill_directory(configuration: Configuration) -> str:
    """The directory in which a node runs its drills."""
    return os.path.join(os.path.abspath(configuration.data_dir), "e2d", "drill")


def drill_schedule(configuration: Configuration) -> DrillSchedule | None:
    """The configured schedule of drills; None if they are disabled."""
    drill = configuration.snapshot.drill
    if not drill.enabled:
        return None
    return DrillSchedule(interval=drill.interval, every=drill.every, delay=drill.delay)


def make_drill(
    configuration: Configuration,
    store: ISnapshotStore,
    pool: SnapshotThreads,
    keys: Callable[[], SnapshotKeys],
    directory: str,
    *,
    as_root: bool = False,
) -> Drill:
    """
    Create a drill whose programs run at the lowest priority.

    :param as_root: see ``make_tools``.
    """
    # Imported late, to keep it off the daemon's start.
    from e2d.snapshots.restoring.drill.trial import Drill
    from e2d.tap.backups.tools import make_tools

    disk = directory if os.path.ismount(directory) else os.path.dirname(directory)
    return Drill(
        clock=pool.reactor,
        store=store,
        tools=make_tools(configuration, pool, low_priority=True, as_root=as_root),
        run_in_pool=pool.run,
        keys=keys,
        free_room=partial(free_room, disk),
        directory=directory,
        timeout=configuration.snapshot.drill.timeout,
        quota_bytes=configuration.etcd.quota_backend_bytes or DEFAULT_QUOTA_BYTES,
        is_agent=configuration.is_agent,
    )
