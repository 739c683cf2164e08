"""
Finds the backups that a store has lost, among its old versions and in its copy.

Note [The way back]
-------------------
A recursive delete takes minutes, and the cluster may write on. Then the bucket never
had both the snapshot and the end of the log. Nor do the times of deletions show when
the accident began, since e2d deletes all the time. So the way back names no moment. It
takes all that the bucket has held since before its newest snapshot was written.
"""

from __future__ import annotations

from contextlib import suppress
from datetime import UTC, datetime, timedelta

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.internet.defer import TimeoutError as TimedOut
from twisted.internet.interfaces import IReactorTime

from e2d.advice import Advice, Command
from e2d.archive.histories import MAX_WATCHED
from e2d.archive.names import SNAPSHOT_SUFFIX, ClusterFolder
from e2d.interfaces import ISnapshotStore, StoreError
from e2d.interfaces.snapshot_store import IOldVersions, NoOldVersions, Period
from e2d.model.store import Elsewhere, FoundingClaim, StoreAnswer, StoreState
from e2d.snapshots.stores.as_of import StoreAsOf
from e2d.snapshots.stores.listing import catalogue_in, named_by_heartbeat
from e2d.snapshots.stores.versions import folders_in, versions_of

_MARGIN = timedelta(hours=1)
"""For the upload of that snapshot, and for a delete that began before it."""

_ALWAYS = Period(datetime.min.replace(tzinfo=UTC), None)
_FIRST_CLAIM = FoundingClaim(number=1, proposal_id="").name

_COPY_SECONDS = 15.0
"""The longest that a copy may delay the answer about the store itself."""


def lacks_backups(answer: StoreAnswer) -> bool:
    """Whether a store is empty, or shows that some of it is missing."""
    has_none = not any(cluster.has_snapshot for cluster in answer.clusters)
    lacks = has_none or answer.has_lost or answer.unlisted is not None
    return lacks and answer.newest is None and answer.state is not StoreState.UNCLEAR


async def look_elsewhere(
    store: ISnapshotStore, copy: ISnapshotStore | None, clock: IReactorTime
) -> Elsewhere:
    """Look for the backups of a store. Errors are part of the answer."""
    try:
        found = await _in_old_versions(store)
    except NoOldVersions as error:
        found = Elsewhere(unchecked=f"cannot check for deleted backups: {error}")
    except StoreError as error:
        found = Elsewhere(failure=str(error))
    if copy is None:
        return found
    search = Deferred.fromCoroutine(catalogue_in(copy))
    try:
        folders = (await search.addTimeout(_COPY_SECONDS, clock)).folders
    except TimedOut:
        return evolve(found, failure=f"snapshot.copy.file: {copy.url} does not answer")
    except StoreError as error:
        return evolve(found, failure=f"snapshot.copy.file: {error}")
    if not folders:
        return found
    back = Command("e2d snapshot copy --from", copy.url, "--to", store.url)
    return evolve(
        found,
        places=(*found.places, f"the copy {copy.url}"),
        ways=(*found.ways, Advice("to use the copy, run ", back)),
        folders=(*found.folders, *folders),
    )


async def _in_old_versions(store: ISnapshotStore) -> Elsewhere:
    if (versions := await versions_of(store)) is None:
        return Elsewhere()
    try:
        folders = await folders_in(versions)
    except NoOldVersions as error:
        if not await versions.is_deleted(_FIRST_CLAIM):
            raise
        place = f"old versions, to judge by the deleted {_FIRST_CLAIM}"
        return Elsewhere(places=(place,), ways=(str(error),))
    saved = {
        folder: saved_at
        for folder in folders[-MAX_WATCHED:]
        if (saved_at := await _last_saved_at(store.url, versions, folder))
    }
    if not saved:
        return Elsewhere()
    since = max(saved.values()).astimezone(UTC) - _MARGIN
    period = f"{since:%Y-%m-%dT%H:%M:%SZ}..now"
    back = Command("e2d snapshot copy --store-as-of", period, "--to", store.url)
    return Elsewhere(
        places=("the bucket's old versions",),
        ways=(Advice("to bring deleted backups back, run ", back),),
        folders=tuple(saved),
    )


async def _last_saved_at(
    url: str, versions: IOldVersions, folder: ClusterFolder
) -> datetime | None:
    """When a cluster's newest snapshot was written, whether it is deleted or not."""
    past = StoreAsOf(url, versions, _ALWAYS)
    named = saved_at = None
    with suppress(StoreError):  # the heartbeat only shortens the listing
        named = await named_by_heartbeat(past, folder)
    for after in dict.fromkeys((named or "", "")):
        async for version in past.existing(f"{folder}/0", after):
            if version.name.endswith(SNAPSHOT_SUFFIX):
                saved_at = version.made_at
        if saved_at is not None:
            break
    return saved_at
