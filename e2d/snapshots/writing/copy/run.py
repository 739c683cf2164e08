"""
Copies all backups of one snapshot store to another, once.

See Note [The order of a copy] in ``folder.py``.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from datetime import datetime

from attrs import define, evolve, field

from e2d.advice import Advice, Command, filled
from e2d.advice.problem import Problem
from e2d.archive.errors import ArchiveError, LaterFormat
from e2d.archive.manifest import (
    ClusterHeartbeat,
    heartbeat_path,
    parse_document,
)
from e2d.archive.names import FOUNDING_CLAIM, RESTORE_CLAIM, ClusterFolder, SnapshotName
from e2d.interfaces import (
    ISnapshotStore,
    ObjectMissing,
    ObjectUnreadable,
    RemovalDenied,
    StoreError,
)
from e2d.interfaces.progress import ShowProgress, no_progress
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.outline import outline_of
from e2d.snapshots.stores.listing import listed_as
from e2d.snapshots.stores.objects import read_document
from e2d.snapshots.writing.copy.folder import FolderCopy, Holdings
from e2d.snapshots.writing.copy.snapshots import copy_snapshot, update_marks
from e2d.snapshots.writing.copy.transfers import Transfers
from e2d.support.services import for_each

_SEE_RUNBOOK = Advice("see ", Command("e2d explain E2D-W62"))
_LOG_TRUNCATED = Problem(
    "the change log in {source} was never merged, so only its part after the newest"
    " snapshot was copied"
)
_SOURCE_IS_EMPTY = Problem(
    "{source} has no backups, so {target} was left as it is", _SEE_RUNBOOK
)
_OTHER_CLUSTER = Problem(
    "{source} and {target} have the backups of different clusters, so nothing was"
    " copied",
    "copy to an empty location; " + _SEE_RUNBOOK,
)
_TARGET_IS_AHEAD = Problem(
    "{target} has newer backups than {source}, so nothing was copied",
    "if a cluster uses it as its snapshot.file, copy to another location; "
    + _SEE_RUNBOOK,
)


@define(eq=False, repr=False)
class _Side:
    """
    The listing and the heartbeats of the source or the target store.

    :ivar documents: the heartbeats as they are stored, even if they are damaged.
    """

    store: ISnapshotStore
    sizes: dict[str, int] = field(factory=dict)
    folders: list[ClusterFolder] = field(factory=list)
    documents: dict[ClusterFolder, bytes] = field(factory=dict)
    beats: dict[ClusterFolder, ClusterHeartbeat] = field(factory=dict)

    async def look(self) -> None:
        self.sizes = (await outline_of(self.store)).sizes
        # A cluster's folder is the first two parts of a name.
        places = {"/".join(name.split("/")[:2]) for name in self.sizes}
        self.folders = sorted(filter(None, map(ClusterFolder.parse, places)))

    async def read_heartbeat(self, folder: ClusterFolder) -> None:
        with suppress(ObjectMissing, ArchiveError):
            stored = await BackupStore(self.store).heartbeat_file(folder)
            self.documents[folder] = stored.content
            try:
                self.beats[folder] = stored.decode()
            except LaterFormat as error:
                raise StoreError(f"{self.store.url}: {folder}: {error}") from None

    def named(self, folder: ClusterFolder) -> SnapshotName | None:
        heartbeat = self.beats.get(folder)
        return (
            SnapshotName.parse(heartbeat.snapshot)
            if heartbeat and heartbeat.snapshot
            else None
        )


@define(eq=False, repr=False, kw_only=True)
class CopyRun:
    """
    One pass that copies backups, claims and heartbeats from one store to another.

    :param is_way_back: whether backups are being recovered from a second store, or from
        an earlier state of a store. Then all of the target is checked, and a cluster
        may be writing to it.
    :param prune: removes the target's expired backups, counting back from the given
        snapshot.
    :ivar problems: what could not be copied, although the stores answered.
    :ivar is_first: whether the target was empty, and a new copy was begun.
    :ivar advanced: the heartbeats that were written to the target.
    :ivar kept: the older snapshots that were copied because they are kept.
    """

    transfers: Transfers
    is_way_back: bool = False
    prune: Callable[[SnapshotName], Awaitable[None]] | None = None
    _progress: ShowProgress = no_progress
    problems: list[Problem] = field(factory=list, init=False)
    folders: list[FolderCopy] = field(factory=list, init=False)
    advanced: dict[ClusterFolder, ClusterHeartbeat] = field(factory=dict, init=False)
    kept: list[SnapshotName] = field(factory=list, init=False)
    is_first: bool = field(default=False, init=False)
    _source: _Side = field(init=False)
    _target: _Side = field(init=False)

    def __attrs_post_init__(self) -> None:
        self._source = _Side(self.transfers.source)
        self._target = _Side(self.transfers.target)

    @property
    def warnings(self) -> list[Problem]:
        """What the operator should know, although nothing has failed."""
        return self.transfers.warnings

    async def run(self) -> None:
        """
        Copy the backups that the target store lacks, and prune the target if that is
        enabled and safe.

        :raises StoreError: a store failed, or the two do not belong together.
        """
        sides = [self._source, self._target]
        await for_each(sides, _Side.look, len(sides))
        for side in sides:  # in this order, a store is never behind itself
            await for_each(side.folders, side.read_heartbeat, self.transfers.at_once)
        self._require_related()
        self.is_first = not (self._target.folders or self.is_way_back)
        try:
            await self._copy()
        except StoreError:
            await self._apply_retention()  # the target may be full
            raise
        finally:
            await self.transfers.close()
        await self._apply_retention()

    def _require_related(self) -> None:
        source = self._source
        target = self._target
        if not source.folders:
            raise StoreError(self._filled(_SOURCE_IS_EMPTY))
        offered = {folder.lineage for folder in source.folders}
        held = {folder.lineage for folder in target.folders}
        if offered - held and held - offered:
            raise StoreError(self._filled(_OTHER_CLUSTER))
        for folder, heartbeat in target.beats.items():
            in_source = source.beats.get(folder, heartbeat)
            is_ahead = (
                folder not in source.folders or in_source.revision < heartbeat.revision
            )
            matters = folder.lineage in offered and not self.is_way_back
            if is_ahead and matters and not _is_replaced(folder, source.folders):
                raise StoreError(self._filled(_TARGET_IS_AHEAD))

    async def _copy(self) -> None:
        # First, since the target is pruned even after a failure.
        kept = await update_marks(
            self.transfers, self._source.folders, self._target.folders
        )
        claims = sorted(filter(self._is_due_claim, self._source.sizes))
        for name in filter(FOUNDING_CLAIM.fullmatch, claims):
            await self._copy_claim(name)
        # A restore's claim names backups of the generation before it.
        restores = list(filter(RESTORE_CLAIM.fullmatch, claims))
        for folder in self._source.folders:
            while (
                restores and restores[0] < f"{folder.lineage}/{folder.generation:06d}~"
            ):
                await self._copy_claim(restores.pop(0))
            is_done = _is_replaced(folder, self._target.beats) and not self.is_way_back
            if not is_done or self._is_behind(folder):
                await self._copy_folder(folder)
        for name in restores:
            await self._copy_claim(name)
        for copy in self.folders:
            await self._finish(copy)
        await for_each(kept, self._copy_kept, self.transfers.at_once)

    async def _copy_kept(self, name: SnapshotName) -> None:
        """Copy a kept snapshot that the target has pruned, or was never offered."""
        if await listed_as(self._target.store, name.folder, str(name)):
            return
        try:
            await copy_snapshot(self.transfers, name, replace=True)
            self.kept.append(name)
        except (ArchiveError, ObjectMissing, ObjectUnreadable) as error:
            # No failure: that would keep the target from ever being pruned.
            self.transfers.warn(f"{name} was not copied: {error}")

    def _is_behind(self, folder: ClusterFolder) -> bool:
        return _is_later(self._source.beats.get(folder), self._target.beats.get(folder))

    def _is_due_claim(self, name: str) -> bool:
        if claim := RESTORE_CLAIM.fullmatch(name):
            # Its withdrawal may be lost, and it would stop the cluster that went on.
            claimed = claim["lineage"], int(claim["generation"])
            went_on = filter(self._went_on, self._target.beats)
            if any((own.lineage, own.generation) < claimed for own in went_on):
                return False
        is_same = self._source.sizes[name] == self._target.sizes.get(name)
        return self.is_way_back or not is_same  # a withdrawal changes the size

    def _went_on(self, folder: ClusterFolder) -> bool:
        heartbeat = self._target.beats[folder]
        is_last = not _is_replaced(folder, self._source.folders)
        return is_last and _is_later(
            heartbeat, self._source.beats.get(folder, heartbeat)
        )

    async def _copy_claim(self, name: str) -> None:
        content = await read_document(self._source.store, name)
        if not (claim := _claim_in(content)):
            self.transfers.warn(f"{name} is damaged")
        elif not await self._target.store.create(name, content):
            held = _claim_in(await read_document(self._target.store, name))
            withdraws = claim.get("withdrawn") and not held.get("withdrawn")
            if not held or (withdraws and claim["id"] == held["id"]):
                await self._target.store.write(name, content)

    async def _copy_folder(self, folder: ClusterFolder) -> None:
        copy = FolderCopy(
            folder=folder,
            beat=self._source.beats.get(folder),
            source=Holdings(self._source.store),
            target=Holdings(self._target.store),
            transfers=self.transfers,
            progress=self._progress,
        )
        self.folders.append(copy)
        since = None if self.is_way_back else self._target.named(folder)
        if since is not None:  # snapshots may have overlapped
            since = min(since, self._source.named(folder) or since)
        await copy.run(since, verify=self.is_way_back)

    async def _finish(self, copy: FolderCopy) -> None:
        """Report a cluster's damaged or missing backups, and copy its heartbeat."""
        folder = copy.folder
        url = self._source.store.url
        path = heartbeat_path(folder)
        for name in copy.source.harmful():
            damage = copy.source.damaged[name]
            self.fail(f"{url}: {name} was not copied: {damage}")
        for name in copy.target.harmful():
            self.fail(
                f"{self._target.store.url}: {name}: {copy.target.damaged[name]}; the"
                " source cannot replace it: delete it, or copy to an empty location"
            )
        if copy.source.is_cut:
            messages = self.problems if self.is_way_back else self.warnings
            messages.append(self._filled(_LOG_TRUNCATED))
        # The log of an earlier generation expires, whatever its heartbeat says.
        if (lack := copy.lack()) and not _is_replaced(folder, self._source.folders):
            self.fail(f"{url} lacks {lack}, so the copy ends before that")
        elif copy.beat is None and folder in self._source.documents:
            self.fail(f"{url}: {path} is damaged, and was not copied")
        elif copy.beat is not None and self._is_behind(folder):
            replace = folder in self._target.documents
            held = (
                await BackupStore(self._target.store).heartbeat(folder)
                if replace
                else None
            )
            if _is_later(copy.beat, held):
                content = self._source.documents[folder]
                await self.transfers.write(path, content, replace=replace)
                self.advanced[folder] = copy.beat

    async def _apply_retention(self) -> None:
        """
        Remove the target's expired backups, if exactly one cluster had a newer
        heartbeat in the source.

        That also proves that the target is not the source under another name.
        """
        moved = list(filter(self._is_behind, self._source.folders))
        if self.prune is None or self.problems or len(moved) != 1:
            return
        (folder,) = moved
        side = self._source if folder in self.advanced else self._target
        newest = side.named(folder)
        if newest and not _is_replaced(folder, self._source.folders):
            try:
                await self.prune(newest)
            except StoreError as error:
                may_be_meant = isinstance(error, RemovalDenied)
                messages = self.warnings if may_be_meant else self.problems
                messages.append(Problem.of(error).after("the copy was not pruned: "))

    def fail(self, text: str) -> None:
        """Add to `problems`."""
        self.problems.append(Problem(text))

    def _filled(self, template: Problem) -> Problem:
        urls = {"source": self._source.store.url, "target": self._target.store.url}
        return evolve(template, text=filled(template.text, urls))


def _is_replaced(folder: ClusterFolder, others: Iterable[ClusterFolder]) -> bool:
    return any(
        other.lineage == folder.lineage and other.generation > folder.generation
        for other in others
    )


def _is_later(
    heartbeat: ClusterHeartbeat | None, other: ClusterHeartbeat | None
) -> bool:
    def order(known: ClusterHeartbeat) -> tuple[int, int, datetime, bool]:
        return known.revision, known.raft_index, known.written_at, known.is_shared

    return heartbeat is not None and (other is None or order(heartbeat) > order(other))


def _claim_in(content: bytes) -> dict[str, object]:
    """Parse a claim; return an empty dict if it is damaged."""
    with suppress(ArchiveError):
        if "id" in (document := parse_document(content)):
            return document
    return {}
