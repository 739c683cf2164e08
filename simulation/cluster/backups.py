"""The real parts that back a simulated daemon up, as in `e2d.tap.backups`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, TypeVar

from attrs import frozen

from twisted.application.service import IService
from twisted.logger import Logger

from e2d.archive.retention import RetentionPolicy
from e2d.config.sections.snapshot import Compression
from e2d.interfaces import ISnapshotStore
from e2d.snapshots.claims import StoreClaims
from e2d.snapshots.heartbeats import (
    HeartbeatService,
    HeartbeatWriter,
    heartbeat_interval,
)
from e2d.snapshots.keys import SnapshotKeys
from e2d.snapshots.maintenance import Pruner
from e2d.snapshots.service import SnapshotService
from e2d.snapshots.store_check import StoreCheck
from e2d.snapshots.taking import SnapshotSettings, SnapshotTaker
from simulation.cluster.stores import SimulatedStore, StoreAccess
from simulation.etcd.restorer import SnapshottingClient

if TYPE_CHECKING:
    from simulation.cluster.daemon import SimulatedDaemon

__all__ = ["Backups", "make_backups"]

_T = TypeVar("_T")

_RETENTION = RetentionPolicy(last=3, hourly=0, daily=0, weekly=0)


@frozen(kw_only=True)
class Backups:
    """The parts of a daemon that use its store."""

    store: ISnapshotStore
    check: StoreCheck
    claims: StoreClaims
    snapshots: SnapshotService
    services: Sequence[IService]


async def _at_once(function: Callable[[], _T]) -> _T:
    return function()


async def _no_keys() -> SnapshotKeys:
    return SnapshotKeys()


def make_backups(
    daemon: SimulatedDaemon, simulated: SimulatedStore, log: Logger
) -> Backups:
    """Make them for a daemon, whose loop need not exist yet."""
    clock, policy, machine = daemon.clock, daemon.policy, daemon.host.machine
    world, nonce = daemon.simulation.world, daemon.simulation.random.randbytes
    store = StoreAccess(clock, simulated, machine.name)
    client = SnapshottingClient(world=world, origin=machine, url=machine.client_url)
    duties = daemon.parts.duties(daemon.loop)
    taker = SnapshotTaker(
        clock=clock,
        client=daemon.client(client),
        store=store,
        settings=SnapshotSettings(
            cluster_name=policy.cluster_name,
            e2d_version="0",
            compression=Compression.NONE,
        ),
        keys=SnapshotKeys,
        run_in_pool=_at_once,
        wall_clock=daemon.wall_clock,
        nonce=nonce,
    )
    heartbeats = HeartbeatService(
        clock=clock,
        writer=HeartbeatWriter(
            observe=taker.observe,
            store=store,
            keys=SnapshotKeys,
            run_in_pool=_at_once,
            wall_clock=daemon.wall_clock,
            nonce=nonce,
            cluster_name=policy.cluster_name,
            interval=heartbeat_interval(policy.snapshot_interval),
            instances=duties.instances,
        ),
        is_responsible=duties.takes_snapshots,
        content=duties.heartbeat_content,
        log=log,
    )
    snapshots = SnapshotService(
        clock=clock,
        wall_clock=daemon.wall_clock,
        taker=taker,
        pruner=Pruner(store, _RETENTION),
        is_responsible=duties.takes_snapshots,
        may_prune=duties.may_prune,
        on_taken=heartbeats.beat,
        url=store.url,
        interval=policy.snapshot_interval,
        log=log,
    )
    return Backups(
        store=store,
        check=daemon.parts.store_check(
            clock=clock, store=store, on_change=daemon.wake, log=log
        ),
        claims=daemon.parts.claims(store, _no_keys),
        snapshots=snapshots,
        services=(heartbeats, snapshots),
    )
