"""Describes where a backup comes from, for the preview of a restore."""

from __future__ import annotations

import os
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any

from attrs import frozen

from e2d.archive.errors import ArchiveError
from e2d.archive.manifest import Manifest
from e2d.cli.backups.output import progress_bar
from e2d.config.configuration import Configuration
from e2d.interfaces import (
    StoreError,
)
from e2d.model import SnapshotSource
from e2d.snapshots.opening import make_store
from e2d.snapshots.reading.choosing import Backup, find_manifest
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.status.text import format_time
from e2d.support.deadlines import TimedOut, within
from e2d.support.machine.threads import SnapshotThreads

_STORE_TIMEOUT_SECONDS = 5.0
"""
Seconds to search the store for the manifest of a snapshot file. The file can be
restored without the store, which may be broken.
"""


@frozen
class Origin:
    """
    Where a snapshot comes from, and when it was taken.

    :param text: a description for the operator who confirms the restore.
    """

    text: str
    revision: int | None = None
    taken_at: datetime | None = None

    @property
    def document(self) -> dict[str, Any]:
        """The snapshot's revision and time, as fields for ``--json``."""
        taken_at = None if self.taken_at is None else self.taken_at.isoformat()
        return {"revision": self.revision, "taken_at": taken_at}


async def find_origin(
    configuration: Configuration,
    pool: SnapshotThreads,
    fetcher: SnapshotFetcher,
    backup: Backup,
    path: str | None,
) -> Origin:
    """
    Describe where a backup comes from. A file without a manifest is read in full to
    find its revision, which also verifies it.

    :param path: its file; None if it is in the store.
    :raises ArchiveError: the file is no whole snapshot.
    :raises StoreError: it can't be read.
    """
    manifest = backup.manifest
    if manifest is not None:
        text = (
            f"Snapshot {backup.title} is from cluster {manifest.cluster_name}, has "
            f"revision {manifest.revision}, and was taken at "
            f"{format_time(manifest.taken_at)}."
        )
        if backup.up_to is not None:
            text += f" The change log brings it to revision {backup.up_to}."
        return Origin(text, backup.up_to or manifest.revision, manifest.taken_at)
    if path is None:
        return Origin(
            f"Snapshot {backup.title} was written by Go e2d, and has no manifest."
        )
    file = os.stat(path)
    with progress_bar("checking", file.st_size) as show:
        revision = await fetcher.verify(backup, show)
    text = f"The file {backup.title} has revision {revision}"
    match = await _matching_manifest(configuration, pool, revision, file.st_size)
    if match is None:
        modified = format_time(datetime.fromtimestamp(file.st_mtime, UTC))
        return Origin(f"{text}, and was last modified at {modified}.", revision)
    version = SnapshotSource(match.name).version
    text += (
        f". Its revision and size are those of snapshot {version} of cluster"
        f" {match.cluster_name}, which was taken at {format_time(match.taken_at)}."
    )
    return Origin(text, revision, match.taken_at)


async def _matching_manifest(
    configuration: Configuration, pool: SnapshotThreads, revision: int, size: int
) -> Manifest | None:
    if configuration.snapshot.file is None:
        return None
    with suppress(ArchiveError, StoreError, TimedOut):
        store = make_store(configuration, pool.run)
        finding = find_manifest(store, revision, size)
        return await within(pool.reactor, _STORE_TIMEOUT_SECONDS, finding)
    return None
