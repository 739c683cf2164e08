"""Makes the parts that take, read and remove snapshots, from a configuration."""

from __future__ import annotations

import os
import secrets
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from importlib import import_module
from typing import TypeVar

from attrs import evolve, frozen

from twisted.application.service import IService
from twisted.internet.threads import deferToThreadPool

from e2d import __version__
from e2d.archive.retention import RetentionPolicy
from e2d.cluster.drills import DrillView, drill_warnings
from e2d.config.configuration import Configuration
from e2d.config.sections.snapshot import other_scheme
from e2d.etcd.client.access import etcd_login, own_etcd_address, own_etcd_tls
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.files import RunInPool
from e2d.interfaces import IDaemonReactor, IEtcdClient, ISnapshotStore
from e2d.jobs import JobRunner
from e2d.model import MemberRef
from e2d.services import ResourceService
from e2d.snapshots.claims import StoreClaims
from e2d.snapshots.directory import DirectoryStore
from e2d.snapshots.drill.service import DrillService
from e2d.snapshots.drill.workspace import remove_leftovers
from e2d.snapshots.heartbeats import (
    HeartbeatService,
    HeartbeatWriter,
    heartbeat_interval,
)
from e2d.snapshots.keys import load_keys
from e2d.snapshots.maintenance import Pruner
from e2d.snapshots.plugins import open_plugin
from e2d.snapshots.service import SnapshotService
from e2d.snapshots.store_check import StoreCheck
from e2d.snapshots.store_wrappers import LazyStore
from e2d.snapshots.taking import SnapshotSettings, SnapshotTaker
from e2d.snapshots.work_directory import WorkDirectory
from e2d.status.report import SnapshotReport
from e2d.tap.drills import drill_directory, drill_schedule, make_drill
from e2d.tap.etcd import wall_clock
from e2d.tap.threads import DaemonThreadPool

__all__ = [
    "BackupParts",
    "LoopCallbacks",
    "SnapshotThreads",
    "StoreThreads",
    "backup_parts",
    "make_client",
    "make_pruner",
    "make_store",
    "make_taker",
    "store_of_file",
]

_T = TypeVar("_T")

MAX_THREADS = 12
"""
Three for the parts of an upload, and one each for a drill, heartbeats, claims and the
check of the store. The others are for calls that were cancelled and still hang.
"""


class SnapshotThreads:
    """
    Threads for the blocking calls of snapshots.

    :ivar threads: the pool, which the caller starts.
    """

    def __init__(self, reactor: IDaemonReactor) -> None:
        self.reactor = reactor
        self.threads = DaemonThreadPool(
            minthreads=0, maxthreads=MAX_THREADS, name="snapshots"
        )

    async def run(self, function: Callable[[], _T]) -> _T:
        """See `RunInPool`."""
        return await deferToThreadPool(self.reactor, self.threads, function)

    def stop(self) -> None:
        """Stop the threads without waiting: a store that hangs must not delay etcd."""
        self.threads.stop_without_waiting()


class StoreThreads(SnapshotThreads):
    """Threads for the calls of a store. These may hang, so other work has its own."""

    async def run(self, function: Callable[[], _T]) -> _T:
        """Drop a call that is cancelled before it has a thread: it would come late."""
        waiting = [function]
        try:
            return await super().run(lambda: waiting.pop()())  # noqa: PLW0108 - in the thread
        finally:
            waiting.clear()


@frozen
class BackupParts:
    """
    What a daemon needs to take snapshots.

    :param services: in the order in which they start.
    :param reconnect: has the store read its credentials again.
    """

    services: tuple[IService, ...]
    store_check: StoreCheck
    snapshots: SnapshotService
    claims: StoreClaims
    _heartbeats: HeartbeatService
    _drills: DrillService
    reconnect: Callable[[], None]

    def report(self) -> SnapshotReport:
        """The status of snapshots and drills."""
        return evolve(self.snapshots.report(), drill=self._drills.report())

    def store_fails(self) -> bool:
        """Whether the last heartbeat could not be written."""
        return self._heartbeats.problem is not None

    def warnings(self) -> list[str]:
        """Warnings about drills and heartbeats, a line each."""
        report, problem = self.report(), self._heartbeats.problem
        lines = [] if report.drill is None else drill_warnings(report.drill.record)
        if problem is not None and report.problem is None:
            lines.append(f"no heartbeat was written: {problem}")
        return lines


@frozen(kw_only=True)
class LoopCallbacks:
    """
    The methods of the loop that snapshots use; see `e2d.convergence.service`.

    :param takes_snapshots: whether this node takes the cluster's snapshots.
    :param heartbeat_content: changes when a heartbeat is due before its time.
    :param instances: the instance ids of members, for the heartbeat.
    :param drill_view: what drills need to know of the cluster.
    :param may_prune: whether old snapshots may be removed.
    :param wake: starts a turn of the loop.
    """

    takes_snapshots: Callable[[], bool]
    heartbeat_content: Callable[[], object]
    instances: Callable[[], dict[MemberRef, str] | None]
    drill_view: Callable[[], DrillView | None]
    may_prune: Callable[[], bool]
    wake: Callable[[], None]


def backup_parts(
    reactor: IDaemonReactor,
    current: Callable[[], Configuration],
    client: IEtcdClient,
    jobs: JobRunner,
    loop: LoopCallbacks,
) -> BackupParts | None:
    """
    Make the parts that take snapshots; None: no store is configured.

    :param current: returns the configuration. A restart of etcd may change its binary
        and login, which drills then use.
    """
    configuration = current()
    url = configuration.snapshot.file
    if url is None:
        return None
    _load_library(url)
    pool, store_pool = SnapshotThreads(reactor), StoreThreads(reactor)
    store = make_store(configuration, store_pool.run, for_ticks=True)
    taker = make_taker(configuration, client, store, pool)
    keys = partial(load_keys, configuration, secrets.token_bytes)
    heartbeats = HeartbeatService(
        clock=reactor,
        writer=HeartbeatWriter(
            instances=loop.instances,
            observe=taker.observe,
            store=store,
            keys=keys,
            run_in_pool=pool.run,
            wall_clock=wall_clock,
            nonce=secrets.token_bytes,
            cluster_name=configuration.cluster_name,
            interval=heartbeat_interval(configuration.snapshot.interval),
        ),
        is_responsible=loop.takes_snapshots,
        content=loop.heartbeat_content,
    )
    snapshots = SnapshotService(
        clock=reactor,
        wall_clock=wall_clock,
        taker=taker,
        store=store,
        pruner=make_pruner(configuration, store),
        is_responsible=loop.takes_snapshots,
        may_prune=loop.may_prune,
        on_taken=heartbeats.beat,
        url=url,
        interval=configuration.snapshot.interval,
    )
    directory = drill_directory(configuration)
    drills = DrillService(
        clock=reactor,
        wall_clock=wall_clock,
        jobs=jobs,
        client=client,
        snapshots=snapshots,
        schedule=drill_schedule(configuration),
        make_drill=lambda: make_drill(current(), store, pool, keys, directory),
        clean_up=lambda: pool.run(partial(remove_leftovers, directory)),
        view=loop.drill_view,
        is_responsible=loop.takes_snapshots,
    )
    known_keys = partial(
        pool.run,
        partial(load_keys, configuration, secrets.token_bytes, only_to_open=True),
    )
    is_directory = url.startswith("file://")
    searched = make_store(configuration, store_pool.run) if is_directory else store
    store_check = StoreCheck(
        clock=reactor, store=searched, on_change=loop.wake, keys=known_keys
    )
    work = WorkDirectory(os.path.abspath(configuration.data_dir))
    claims = StoreClaims(store, known_keys, partial(pool.run, work.given_signatures))
    services = (
        ResourceService(pool.threads.start, pool.stop),
        ResourceService(store_pool.threads.start, store_pool.stop),
        heartbeats,
        snapshots,
        drills,
    )
    return BackupParts(
        services, store_check, snapshots, claims, heartbeats, drills, store.reconnect
    )


def make_store(
    configuration: Configuration, run_in_pool: RunInPool, *, for_ticks: bool = False
) -> LazyStore:
    """
    Make the store of ``snapshot.file``, which must be set.

    The store is opened at its first use, so that etcd starts even if the store hangs.

    :param for_ticks: see `DirectoryStore`; other stores ignore it.
    """
    url = configuration.snapshot.file
    assert url is not None
    if url.startswith("file://"):
        return LazyStore(
            url,
            run_in_pool,
            partial(
                _open_directory_store,
                url,
                configuration.data_dir,
                run_in_pool,
                for_ticks=for_ticks,
            ),
        )
    if other_scheme(url) is not None:
        return LazyStore(url, run_in_pool, partial(open_plugin, url, run_in_pool))

    def open_s3() -> ISnapshotStore:
        # Imported late, since that takes 25 MB and a quarter of a second.
        from e2d.snapshots.s3 import open_s3_store

        return open_s3_store(url, configuration.snapshot, run_in_pool)

    return LazyStore(url, run_in_pool, open_s3)


def _load_library(url: str) -> None:
    """Load boto3 now, and not in the 3 seconds for which etcd waits for the store."""
    if not url.startswith("file://") and other_scheme(url) is None:
        with suppress(ImportError):  # the store's first use reports it
            import_module("e2d.snapshots.s3")


def _open_directory_store(
    url: str, data_dir: str, run_in_pool: RunInPool, *, for_ticks: bool
) -> ISnapshotStore:
    """Blocks."""
    rest = url.removeprefix("file://")
    path = os.path.abspath(rest)
    beside = f"{path}.e2d"
    if rest.endswith("/") or (os.path.isdir(path) and not os.path.isdir(beside)):
        return DirectoryStore(
            url, path, None, run_in_pool, data_dir, for_ticks=for_ticks
        )
    # The original e2d writes its snapshot to a file with the configured name.
    return DirectoryStore(url, beside, path, run_in_pool, data_dir, for_ticks=for_ticks)


def store_of_file(path: str, run_in_pool: RunInPool) -> ISnapshotStore:
    """Make a store of the directory around a file, to read the file as an object."""
    return DirectoryStore(
        path, os.path.dirname(os.path.abspath(path)), None, run_in_pool
    )


def make_client(configuration: Configuration, pool: SnapshotThreads) -> EtcdClient:
    """Make a client of this node's etcd."""
    return EtcdClient(
        pool.reactor,
        pool.threads,
        own_etcd_address(configuration),
        tls=own_etcd_tls(configuration),
        login=etcd_login(configuration),
    )


def make_pruner(configuration: Configuration, store: ISnapshotStore) -> Pruner:
    """Make the part that removes old snapshots."""
    retention = configuration.snapshot.retention
    policy = RetentionPolicy(
        last=retention.last,
        hourly=retention.hourly,
        daily=retention.daily,
        weekly=retention.weekly,
    )
    return Pruner(store, policy)


def make_taker(
    configuration: Configuration,
    client: IEtcdClient,
    store: ISnapshotStore,
    pool: SnapshotThreads,
) -> SnapshotTaker:
    """Make the part that takes snapshots of one member."""
    settings = SnapshotSettings(
        cluster_name=configuration.cluster_name,
        e2d_version=__version__,
        compression=configuration.snapshot.compression,
        limit_rate=configuration.snapshot.limit_rate,
    )
    return SnapshotTaker(
        clock=pool.reactor,
        client=client,
        store=store,
        settings=settings,
        keys=lambda: load_keys(configuration, secrets.token_bytes),
        run_in_pool=pool.run,
        wall_clock=wall_clock,
        nonce=secrets.token_bytes,
    )
