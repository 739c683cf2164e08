"""The real parts that back a simulated daemon up, as in `e2d.snapshots.building`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import cast

from attrs import frozen

from twisted.application.service import IService
from twisted.logger import Logger

from e2d.archive.retention import RetentionPolicy
from e2d.cluster.backups.scheduling import Pace
from e2d.cluster.policy import Policy
from e2d.config.quantities import DAY
from e2d.config.sections.snapshot import Compression
from e2d.interfaces import IChangeSource, ISnapshotStore
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.polling import StoreCheck
from e2d.snapshots.writing.changes.service import ChangeLogService
from e2d.snapshots.writing.changes.spool import Spool
from e2d.snapshots.writing.changes.upkeep import log_bases
from e2d.snapshots.writing.claiming import StoreClaims
from e2d.snapshots.writing.heartbeats import (
    HeartbeatService,
    heartbeat_interval,
)
from e2d.snapshots.writing.pruning import Pruner
from e2d.snapshots.writing.pruning_rounds import PruningRounds
from e2d.snapshots.writing.scheduler import SnapshotService
from e2d.snapshots.writing.taking import SnapshotSettings, SnapshotTaker
from e2d.support.loop_state import LoopState
from simulation.cluster.calls import Caller
from simulation.cluster.parts import DaemonParts
from simulation.cluster.stores import SimulatedStore, StoreAccess
from simulation.etcd.changes import FakeChangeSource
from simulation.etcd.process import Machine
from simulation.etcd.restorer import SnapshottingClient

__all__ = ["TICK_SECONDS", "BackupContext", "Backups", "make_backups"]


TICK_SECONDS = 1.0
"""Between two segments of the change log."""

_RETENTION = RetentionPolicy(last=3, hourly=0, daily=0, weekly=0)


@frozen(kw_only=True)
class BackupContext:
    """
    What a daemon's backups are made from.

    :param spools: a directory for the segments that wait; None: no change log is kept.
    """

    daemon: Caller
    parts: DaemonParts
    policy: Policy
    machine: Machine
    keys: Callable[[], SnapshotKeys]
    loop: LoopState
    spools: str | None


@frozen(kw_only=True)
class Backups:
    """The parts of a daemon that use its store."""

    store: ISnapshotStore
    check: StoreCheck
    claims: StoreClaims
    snapshots: SnapshotService
    changes: ChangeLogService | None
    store_fails: Callable[[], bool]
    services: Sequence[IService]


async def _at_once[T](function: Callable[[], T]) -> T:
    return function()


def make_backups(
    context: BackupContext, simulated: SimulatedStore, log: Logger
) -> Backups:
    """Make them for a daemon, whose loop need not exist yet."""
    daemon = context.daemon
    clock, policy, machine = daemon.clock, context.policy, context.machine
    world, nonce = daemon.simulation.world, daemon.simulation.random.randbytes
    logs = context.spools is not None
    store = StoreAccess(clock, simulated, machine.name, slow_removals=logs)
    client = SnapshottingClient(world=world, origin=machine, url=machine.client_url)
    duties = context.parts.duties(context.loop)
    load_keys = partial(_at_once, context.keys)
    taker = SnapshotTaker(
        clock=clock,
        client=daemon.client(client),
        store=store,
        settings=SnapshotSettings(
            cluster_name=policy.cluster_name,
            e2d_version="0",
            compression=Compression.NONE,
        ),
        keys=context.keys,
        run_in_pool=_at_once,
        wall_clock=daemon.wall_clock,
        nonce=nonce,
        is_own=lambda folder: machine.mount.disk.is_own_folder(folder),  # noqa: PLW0108 - the disk may change
    )
    heartbeats = HeartbeatService(
        clock=clock,
        writer=context.parts.heartbeats(
            taker=taker,
            store=store,
            keys=context.keys,
            run_in_pool=_at_once,
            wall_clock=daemon.wall_clock,
            nonce=nonce,
            cluster_name=policy.cluster_name,
            interval=heartbeat_interval(policy.snapshot_interval),
            instances=duties.instances,
            size=duties.confirmed_size,
        ),
        is_responsible=duties.writes_heartbeats,
        content=duties.heartbeat_content,
        log=log,
    )
    pruner = Pruner(store, _RETENTION)
    if logs:
        pruner = Pruner(store, _RETENTION, partial(log_bases, store))
    snapshots = SnapshotService(
        clock=clock,
        wall_clock=daemon.wall_clock,
        taker=taker,
        pruning=PruningRounds(clock, pruner, duties.may_prune, log),
        is_responsible=duties.takes_snapshots,
        refusal=duties.refusal,
        on_taken=heartbeats.beat,
        url=store.url,
        pace=Pace(policy.snapshot_interval),
        logged_interval=duties.snapshot_interval,
        log=log,
    )
    changes = _change_log(context, store, taker, snapshots, log) if logs else None
    if changes is not None:
        heartbeats.follow_log(changes)
        snapshots.weigh_log_with(changes.bytes_since)
    return Backups(
        store=store,
        check=context.parts.store_check(
            clock=clock,
            store=store,
            on_change=context.loop.wake,
            keys=load_keys,
            log=log,
        ),
        claims=context.parts.claims(store, load_keys),
        snapshots=snapshots,
        changes=changes,
        store_fails=lambda: heartbeats.problem is not None,
        services=(heartbeats, snapshots, *([changes] if changes else [])),
    )


def _change_log(
    context: BackupContext,
    store: ISnapshotStore,
    taker: SnapshotTaker,
    snapshots: SnapshotService,
    log: Logger,
) -> ChangeLogService:
    daemon = context.daemon
    simulation, parts, machine = daemon.simulation, context.parts, context.machine
    duties = parts.duties(context.loop)
    source = FakeChangeSource(
        world=simulation.world, origin=machine, url=machine.client_url
    )
    client = SnapshottingClient(
        world=simulation.world, origin=machine, url=machine.client_url
    )
    spool = Spool(f"{context.spools}/{machine.mount.disk.node_id}")
    return parts.change_log(
        clock=daemon.clock,
        wall_clock=daemon.wall_clock,
        store=store,
        client=daemon.client(client),
        recorder=parts.recorder(
            clock=daemon.clock,
            wall_clock=daemon.wall_clock,
            source=cast("IChangeSource", daemon.client(source)),
            spool=spool,
            keys=context.keys,
            run_in_pool=_at_once,
            nonce=simulation.random.randbytes,
        ),
        spool=spool,
        upkeep=parts.upkeep(
            store=store,
            keys=context.keys,
            run_in_pool=_at_once,
            wall_clock=daemon.wall_clock,
            may_prune=duties.may_prune,
            keep=DAY,
        ),
        taker=taker,
        snapshots=snapshots,
        run_in_pool=_at_once,
        folder=duties.log_folder,
        interval=TICK_SECONDS,
        log=log,
    )
