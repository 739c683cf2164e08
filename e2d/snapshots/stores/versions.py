"""Finds a store's folders and claims among millions of old object versions."""

from __future__ import annotations

from collections.abc import AsyncIterator

from e2d.archive.manifest import heartbeat_path
from e2d.archive.names import ClusterFolder, skippable_prefix
from e2d.interfaces.snapshot_store import (
    IOldVersions,
    NoOldVersions,
    ObjectVersion,
    VersionPage,
)

SKIMMED = 100
"""The page size, in object versions, of a listing that only seeks the next folder."""


class NotVersioned(NoOldVersions):
    """The server lacks the call that lists old versions, so it keeps none."""


async def skim(
    versions: IOldVersions,
    below: str = "",
    start: str = "",
    first: VersionPage | None = None,
) -> AsyncIterator[ClusterFolder | ObjectVersion]:
    """
    Yield each folder in a versioned store, and the latest version of each claim.

    The contents of folders are skipped, so each folder costs one request.

    :param below: the prefix of the names to list.
    :param start: the name after which the listing begins.
    :param first: the first page of the listing, if it was fetched already.
    """
    page = first or await versions.page(below, (start, None), SKIMMED)
    last = None
    while True:
        for version in page.versions:
            prefix = skippable_prefix(version.name)
            if prefix is None and version.is_latest:
                yield version
            elif prefix and prefix != last:
                last = prefix
                if folder := ClusterFolder.parse(prefix.removesuffix("/")):
                    yield folder
        if (after := page.following) is None:
            return
        if last and after[0] < f"{last}~":
            after = (f"{last}~", None)
        page = await versions.page(below, after, SKIMMED)


async def folders_in(versions: IOldVersions) -> list[ClusterFolder]:
    """
    List a store's cluster folders, also deleted ones; none if it is not versioned.
    """
    folders = [
        entry async for entry in skim(versions) if isinstance(entry, ClusterFolder)
    ]
    if not folders:
        return []
    for prefix in ("", *map(heartbeat_path, folders)):
        if shows_versioning(await versions.page(prefix, ("", None), 2)):
            return folders
    return []


def shows_versioning(page: VersionPage) -> bool:
    """Whether a listing shows versioning: any version that is old, or has a real ID."""
    return any(
        version.version_id != "null" or not version.is_latest
        for version in page.versions
    )
