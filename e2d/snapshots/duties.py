"""What this node has to do about snapshots, as of the loop's last turn."""

from __future__ import annotations

from attrs import frozen

from e2d.archive.names import ClusterFolder
from e2d.cluster.drills import DrillView, drill_view
from e2d.cluster.snapshots import (
    heartbeat_content,
    may_prune,
    member_instances,
    should_take_snapshots,
)
from e2d.interfaces import ILoop
from e2d.model import MemberRef


@frozen
class SnapshotDuties:
    """Applies the rules of `e2d.cluster.snapshots` to the last situation, if any."""

    _loop: ILoop

    def takes_snapshots(self) -> bool:
        """Whether this node takes the cluster's snapshots."""
        last = self._loop.last_situation()
        return last is not None and should_take_snapshots(
            last, last.policy.snapshot_interval
        )

    def log_folder(self) -> ClusterFolder | None:
        """The cluster whose change log this node writes; None if it writes none."""
        last = self._loop.last_situation()
        if last is None or not self.takes_snapshots():
            return None
        keys, status = last.observation.keys, last.observation.status
        if keys is None or keys.lineage is None or status is None:
            return None
        return ClusterFolder(
            lineage=keys.lineage,
            generation=keys.generation,
            cluster_id=status.cluster_id,
        )

    def may_prune(self) -> bool:
        """Whether old snapshots may be removed."""
        last = self._loop.last_situation()
        return last is not None and may_prune(last)

    def heartbeat_content(self) -> object:
        """A value that changes when a heartbeat is due before its time."""
        last = self._loop.last_situation()
        return None if last is None else heartbeat_content(last.observation)

    def instances(self) -> dict[MemberRef, str] | None:
        """The instance ids of members, for the heartbeat."""
        return member_instances(self._loop.last_situation())

    def drill_view(self) -> DrillView | None:
        """What drills need to know of the cluster."""
        last = self._loop.last_situation()
        return None if last is None else drill_view(last.observation)
