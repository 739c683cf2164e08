"""Names of snapshots in one cluster's folder."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.model import ClusterID, Revision

FOLDER = ClusterFolder(lineage="a" * 16, generation=1, cluster_id=ClusterID(1))
START = datetime(2026, 1, 1, tzinfo=UTC)


def taken(minutes: int, folder: ClusterFolder = FOLDER) -> SnapshotName:
    """The name of a snapshot that was taken so many minutes after the first."""
    return SnapshotName(
        folder=folder,
        revision=Revision(minutes + 1),
        taken_at=START + timedelta(minutes=minutes),
        version=f"{minutes:08x}",
    )
