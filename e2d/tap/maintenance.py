"""Makes the part that repairs a full database."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence

from attrs import frozen

from e2d.cluster.codes import Code
from e2d.config.configuration import Configuration
from e2d.etcd.repair import SpaceRepair
from e2d.interfaces import IDaemonReactor, ILoop, ISnapshotControl
from e2d.status.warnings import StatusWarning, coded
from e2d.tap.etcd import EtcdParts
from e2d.tap.feature import Feature


@frozen
class MaintenanceParts(Feature):
    """The repair of the alarm NOSPACE."""

    _repair: SpaceRepair

    def warnings(self) -> Sequence[StatusWarning]:
        """What the repair does, or waits for."""
        doing = self._repair.doing
        return coded(Code.NO_SPACE, doing and f"repair of the full database: {doing}")


def maintenance_parts(
    reactor: IDaemonReactor,
    current: Callable[[], Configuration],
    etcd: EtcdParts,
    snapshots: ISnapshotControl | None,
    loop: ILoop,
) -> MaintenanceParts:
    """:param current: returns the configuration, which a reload may change."""

    def free_bytes() -> int:
        disk = os.statvfs(etcd.directory.path)
        return disk.f_bavail * disk.f_frsize

    repair = SpaceRepair(
        clock=reactor,
        loop=loop,
        client=etcd.client,
        snapshots=snapshots,
        compacts=lambda: current().etcd.compaction_interval > 0,
        quota_bytes=etcd.server.quota_bytes_in_force,
        free_bytes=lambda: etcd.on_disk(free_bytes),
    )
    return MaintenanceParts([repair], repair)
