"""Connects the backups to etcd's data directory and programs."""

from __future__ import annotations

import os
import secrets
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from attrs import evolve

from e2d import __version__
from e2d.archive.retention import kept_hours
from e2d.cluster.quota import DEFAULT_QUOTA_BYTES
from e2d.config.configuration import Configuration
from e2d.config.sections.snapshot import store_id
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.data.line import cluster_line
from e2d.etcd.data.records import is_own_folder, read_identity
from e2d.etcd.data.wal_tail import read_term
from e2d.interfaces import (
    IDaemonReactor,
    ILoop,
    ISnapshotStore,
)
from e2d.snapshots.building import (
    BackupBuilder,
    BackupStores,
    changes_of,
    drill_directory,
)
from e2d.snapshots.feature import Backups
from e2d.snapshots.reading.encryption_keys import SnapshotKeys, load_keys
from e2d.snapshots.restoring.drill.room import free_room
from e2d.snapshots.writing.duties import SnapshotDuties
from e2d.snapshots.writing.retention import make_pruner
from e2d.snapshots.writing.taking import SnapshotSettings, SnapshotTaker
from e2d.snapshots.writing.vanished.check import InventoryCheck
from e2d.support.jobs import JobRunner
from e2d.support.machine.clock import wall_clock
from e2d.support.machine.threads import SnapshotThreads

if TYPE_CHECKING:
    from e2d.agent.duties import AgentDuties
    from e2d.gossip.service import GossipService
    from e2d.snapshots.restoring.drill.trial import Drill


def make_snapshots(
    reactor: IDaemonReactor,
    current: Callable[[], Configuration],
    client: EtcdClient,
    jobs: JobRunner,
    loop: ILoop,
    *,
    agent: AgentDuties | None = None,
    ring: GossipService | None = None,
    skipped_seconds: Callable[[], float] = float,
    has_crashed: Callable[[], bool] = lambda: False,
) -> Backups:
    """
    Create the daemon's backup services. ``snapshot.file`` must be set.

    :param current: returns the configuration. A restart of etcd may change its binary
        and login, which drills then use.
    :param agent: decides which backup tasks to perform if e2d is only a backup agent;
        None for a node that runs its etcd.
    """
    configuration = current()
    pool = SnapshotThreads(reactor)
    stores = BackupStores(reactor, configuration)
    taker = make_taker(configuration, client, stores.main, pool, is_command=False)
    duties = agent or SnapshotDuties(loop, ring)
    taker = evolve(taker, first_end=duties.first_end)
    if agent is not None:
        taker = evolve(taker, is_own=agent.is_own, when_full=agent.folder_when_full)
    keys = partial(load_keys, configuration)
    directory = drill_directory(configuration)
    return BackupBuilder(
        clock=reactor,
        configuration=configuration,
        client=client,
        jobs=jobs,
        loop=loop,
        ring=ring,
        duties=duties,
        pool=pool,
        stores=stores,
        taker=taker,
        make_drill=lambda: make_drill(current(), stores.main, pool, keys, directory),
        skipped_seconds=skipped_seconds,
        has_crashed=has_crashed,
        term_of=partial(read_term, f"{configuration.data_dir}/member/wal"),
    ).build()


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
    inventory = InventoryCheck(
        clock=pool.reactor,
        client=client,
        store=store,
        pruner=make_pruner(configuration, store, pool.run),
        store_id=store_id(configuration.snapshot.file, configuration.snapshot.s3),
        log_hours=kept_hours(continuous.keep) if continuous.enabled else 0,
        is_command=is_command,
    )
    has_address = not is_command and not configuration.is_agent
    return SnapshotTaker(
        inventory=inventory,
        clock=pool.reactor,
        client=client,
        changes=changes_of(client, pool),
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
        is_agent=configuration.is_agent,
        stored_line=lambda: cluster_line(configuration.data_dir),
        nonce=secrets.token_bytes,
    )


def make_drill(
    configuration: Configuration,
    store: ISnapshotStore,
    pool: SnapshotThreads,
    keys: Callable[[], SnapshotKeys],
    directory: str,
    *,
    as_root: bool = False,
    pauses: bool = True,
) -> Drill:
    """
    Create a drill whose programs run at the lowest priority.

    :param as_root: see ``make_tools``.
    :param pauses: see ``Scanner``.
    """
    # Imported late, since ``e2d snapshot save`` does not need them.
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
        pauses=pauses,
        is_agent=configuration.is_agent,
    )
