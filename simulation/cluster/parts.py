"""The classes that a simulated daemon is made of."""

from __future__ import annotations

from collections.abc import Callable

from attrs import frozen

from e2d.etcd.copy_check import CopyCheck
from e2d.etcd.repair import SpaceRepair
from e2d.interfaces import (
    IEtcdDataDirectory,
)
from e2d.loop.act import StepRunner
from e2d.loop.defrag_job import DefragJob
from e2d.loop.etcd_queries import EtcdQueries
from e2d.loop.handover import Handover
from e2d.loop.membership_changes import MembershipChanger
from e2d.loop.observe import Observer
from e2d.loop.recovery_orders import RecoveryOrders
from e2d.loop.recovery_steps import RecoveryRunner
from e2d.loop.reservations import Reservations
from e2d.loop.restarts import RestartRunner
from e2d.loop.service import LoopService
from e2d.snapshots.reading.change_log import LogReader
from e2d.snapshots.reading.polling import StoreCheck
from e2d.snapshots.writing.changes.recording import Recorder
from e2d.snapshots.writing.changes.service import ChangeLogService
from e2d.snapshots.writing.changes.upkeep import LogUpkeep
from e2d.snapshots.writing.claiming import StoreClaims
from e2d.snapshots.writing.duties import SnapshotDuties
from e2d.snapshots.writing.heartbeats import HeartbeatWriter
from simulation.etcd.data_directory import FakeDataDirectory, FakeMount

__all__ = ["REAL_PARTS", "DaemonParts"]


@frozen(kw_only=True)
class DaemonParts:
    """
    The classes that decide and act in a daemon. A mutant replaces some of them.

    :param directory: makes the data directory of a mount.
    """

    observer: type[Observer] = Observer
    copy_check: type[CopyCheck] = CopyCheck
    queries: type[EtcdQueries] = EtcdQueries
    step_runner: type[StepRunner] = StepRunner
    changer: type[MembershipChanger] = MembershipChanger
    handover: type[Handover] = Handover
    service: type[LoopService] = LoopService
    recovery: type[RecoveryRunner] = RecoveryRunner
    orders: type[RecoveryOrders] = RecoveryOrders
    restarts: type[RestartRunner] = RestartRunner
    reservations: type[Reservations] = Reservations
    defrag: type[DefragJob] = DefragJob
    repair: type[SpaceRepair] = SpaceRepair
    duties: type[SnapshotDuties] = SnapshotDuties
    store_check: type[StoreCheck] = StoreCheck
    claims: type[StoreClaims] = StoreClaims
    heartbeats: type[HeartbeatWriter] = HeartbeatWriter
    change_log: type[ChangeLogService] = ChangeLogService
    recorder: type[Recorder] = Recorder
    upkeep: type[LogUpkeep] = LogUpkeep
    log_reader: type[LogReader] = LogReader
    directory: Callable[[FakeMount], IEtcdDataDirectory] = FakeDataDirectory


REAL_PARTS = DaemonParts()
