"""What a drill needs of the scheduler, which belongs to the writing side."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Protocol

from e2d.cluster.backups.scheduling import Reason
from e2d.cluster.etcd_keys import LastSnapshot
from e2d.snapshots.reading.cluster_state import ClusterState
from e2d.status.report import SnapshotReport


class LiveSnapshots(Protocol):
    """The snapshots of the running cluster. Its coroutines raise ``SnapshotFailed``."""

    @property
    def stalled_seconds(self) -> float:
        """The total seconds for which calls to the store have hung."""

    def report(self) -> SnapshotReport:
        """This node's part of the status of snapshots."""

    async def request(self, reason: Reason) -> LastSnapshot | None:
        """Take a snapshot."""

    async def hashed_state(self, log: Callable[[int], Awaitable[bool]]) -> ClusterState:
        """Read the cluster's state, with a hash of keys that the change log has."""

    async def is_still_last(self, state: ClusterState) -> bool:
        """Whether no snapshot was taken since ``state`` was read."""

    async def still_has_last(self, state: ClusterState) -> bool:
        """Whether the store still has the last snapshot of ``state``."""
