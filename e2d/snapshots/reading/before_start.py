"""
Sums up the whole store once, for a node that may have to create or restore a cluster.

Note [A listing may lie]
------------------------
A listing may be old or incomplete, and look complete. So heartbeats are read by their
names, for each cluster that anything in the store tells of, and each names its newest
backup. If that one is not listed, no backup counts as the newest.
"""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial
from math import inf

from attrs import evolve, field, frozen

from e2d.archive.catalogue import Catalogue, catalogue_of
from e2d.archive.change_log import LogObject
from e2d.archive.cluster_choice import MAX_WATCHED, Histories
from e2d.archive.contents import Contents, LogPart, Table
from e2d.archive.errors import ArchiveError, KeyMissing
from e2d.archive.history import History
from e2d.archive.manifest import ClusterHeartbeat, heartbeat_path
from e2d.archive.names import (
    CLOCK_NAME,
    FOUNDING_CLAIM,
    LEFT_MARK,
    PERMIT,
    RESTORE_CLAIM,
    ClusterFolder,
    SnapshotName,
)
from e2d.archive.refusals import Incomplete, LogBroken, NotListed
from e2d.archive.remains import Remains, is_saved_by_hand
from e2d.cluster.etcd_keys import MAX_SIZE
from e2d.config.endpoints import are_on_loopback
from e2d.interfaces import ORIGINAL, ISnapshotStore, ObjectMissing, ObjectUnreadable
from e2d.model import (
    NewestBackup,
    RestoreClaim,
    SnapshotSource,
    StoreAnswer,
    StoredCluster,
    StoreState,
)
from e2d.model.etcd import DataEnd
from e2d.model.recovery import RestoreOffer
from e2d.model.store import replaced_backups
from e2d.snapshots.reading.backup_store import BackupStore, StoredFile
from e2d.snapshots.reading.choosing import BackupChooser
from e2d.snapshots.reading.claims import decode_restore_claim
from e2d.snapshots.reading.contents import answer
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.left_mark import LeftMark
from e2d.snapshots.reading.outline import Outline, outline_of
from e2d.snapshots.reading.protection import unsigned_original
from e2d.snapshots.stores.objects import read_document

type Heartbeats = Mapping[ClusterFolder, StoredFile[ClusterHeartbeat] | None]
"""Each cluster's heartbeat; None for a cluster that has none."""

_MAX_SNAPSHOTS_TO_LIST = 200
"""The most snapshots in a folder that is listed whole to offer another backup."""

_SAVED_BY_HAND = (
    "WARNING: these snapshots seem to be saved by hand with e2d 1.1 or older, which"
    " wrote no heartbeat. If the store is a copy, later backups may be missing."
)

_LOG_LAG = timedelta(seconds=5)
"""The time by which a change log may lag and still count as up to date."""


@frozen
class StoreSurvey:
    """
    Reads a snapshot store's backups, heartbeats and claims once.

    :param on_claim: called as soon as the claim of a restore is read. Those claims are
        read first, starting with the latest.
    :param reads_term: whether to download the end of the change log for its Raft term,
        which is otherwise unknown.
    """

    _store: ISnapshotStore
    _keys: SnapshotKeys
    _on_claim: Callable[[RestoreClaim], None] = lambda _claim: None
    _reads_term: bool = field(default=True, kw_only=True)

    async def run(self) -> tuple[StoreAnswer, Heartbeats]:
        """
        Return a summary of the store, and each cluster's heartbeat.

        The summary does not say for how long heartbeats have been unchanged.

        :raises StoreError: the store did not answer completely.
        """
        outline = await outline_of(self._store)
        sizes = {
            name: size
            for name, size in outline.sizes.items()
            if not name.endswith(f"/{CLOCK_NAME}")
        }
        has_permit = sizes.pop(PERMIT, 0) > 0
        claims = await self._claims(sizes)
        has_original = await self._store.original() is not None
        foundings = sorted(filter(FOUNDING_CLAIM.fullmatch, sizes))
        if len(foundings) == len(sizes) and not has_original:
            return evolve(await self._empty(foundings), has_permit=has_permit), {}
        catalogue = await outline.catalogue()
        heartbeats = await self._heartbeats(sizes, claims, catalogue)
        catalogue = evolve(catalogue, with_heartbeat=frozenset(heartbeats))
        description = self._describe(catalogue, outline, has_original=has_original)
        summary = StoreAnswer(
            StoreState.HOLDS,
            description,
            claims=claims,
            only_seals=self._keys.only_seals,
            replaced=replaced_backups(
                catalogue.folder_bytes,
                catalogue.unmarked_folders,
                is_partial=not outline.is_whole,
            ),
        )
        chooser = BackupChooser(self._store, self._keys)
        contents = chooser.contents(
            catalogue, catalogue.log if outline.is_whole else None
        )
        logs = Table(partial(_log_part, outline, catalogue, contents))
        contents = evolve(contents, logs=logs)
        for folder, file in heartbeats.items():
            # An operator who has lost the keys must still learn who the voters were.
            contents.heartbeats[folder] = file.if_valid() if file else None
            names = [
                stored.name
                for stored in catalogue.snapshots
                if stored.name.folder == folder
            ]
            if outline.is_whole or len(names) > _MAX_SNAPSHOTS_TO_LIST:
                contents.snapshots[folder] = names
        with suppress(ArchiveError):
            try:
                await answer(Histories(contents).newest)
            except LogBroken:  # the log of a live cluster has moved since the listing
                contents = evolve(contents, logs=chooser.contents(catalogue).logs)
        summary = await answer(
            partial(self._with_newest, summary, contents, heartbeats)
        )
        if has_original and not heartbeats and all(claim.proposal for claim in claims):
            summary = self._with_original(summary)
        summary = await answer(
            partial(_with_clusters, summary, contents, heartbeats, self._keys)
        )
        summary = await self._add_term(summary, contents, heartbeats)
        if LEFT_MARK in sizes or not outline.is_whole:
            summary = await self._unless_left(summary, heartbeats)
        return summary, heartbeats

    async def _add_term(
        self, summary: StoreAnswer, contents: Contents, heartbeats: Heartbeats
    ) -> StoreAnswer:
        if not self._reads_term:
            contents = evolve(contents, terms=Table(_skip_term))
        return await answer(partial(_with_term, summary, contents, heartbeats))

    def _with_original(self, summary: StoreAnswer) -> StoreAnswer:
        """Add Go e2d's snapshot, or the command with which an operator accepts it."""
        if self._keys.trusts_original:
            original = NewestBackup(source=SnapshotSource(ORIGINAL))
            return evolve(summary, newest=original, doubt=None)
        error = unsigned_original()
        return evolve(summary, doubt=error.reason, advice=error.offer(ORIGINAL))

    async def _unless_left(
        self, summary: StoreAnswer, heartbeats: Heartbeats
    ) -> StoreAnswer:
        """Leave the newest backup to an operator if the store is marked as left."""
        try:
            mark = LeftMark.decode(await read_document(self._store, LEFT_MARK))
        except ObjectMissing:
            return summary
        if not mark.stands(beats_of(heartbeats)):
            return summary
        if newest := summary.newest:
            offer = RestoreOffer("for the outdated backup", newest.source.arguments)
            summary = evolve(summary, choices=(offer,))
        place = " at ".join(filter(None, (mark.destination, mark.endpoint)))
        return evolve(
            summary,
            newest=None,
            left_for=mark.destination,
            left_for_endpoint=mark.endpoint,
            doubt=f"the cluster has moved its backups to {place}, so those"
            f" in {self._store.url} are outdated",
            unlisted=None,
            has_lost=False,
        )

    def _with_newest(
        self, summary: StoreAnswer, contents: Contents, heartbeats: Heartbeats
    ) -> StoreAnswer:
        """Add the newest restorable backup, or the reason why there is none."""
        try:
            newest = self._newest(contents, heartbeats, summary.claims)
        except KeyMissing as error:
            doubt = "; ".join([error.reason, *map(str, self._keys.missing[:1])])
            return evolve(summary, doubt=doubt, advice=error.offer())
        except ArchiveError as error:
            return evolve(
                summary,
                doubt=error.failure.reason,
                choices=Remains(contents).offered(error).failure.offers,
                unlisted=error.name if isinstance(error, Incomplete) else None,
                has_lost=isinstance(error, LogBroken | NotListed),
            )
        if newest is None:
            lineage = next((f"{folder.lineage}/" for folder in heartbeats), None)
            return evolve(
                summary, doubt="there is no complete snapshot", unlisted=lineage
            )
        return evolve(summary, newest=newest)

    async def _empty(self, foundings: Sequence[str]) -> StoreAnswer:
        claims = [
            await BackupStore(self._store).founding_claim(name)
            for name in foundings[-MAX_WATCHED:]
        ]
        return StoreAnswer(StoreState.EMPTY, foundings=tuple(claims))

    def _describe(
        self, catalogue: Catalogue, outline: Outline, *, has_original: bool
    ) -> str:
        number = len(catalogue.snapshots)
        noun = "snapshot"
        if not number and has_original:
            return f"{self._store.url} is a snapshot written by Go e2d"
        if not number:
            number = len(outline.sizes)
            noun = "object"
        count = f"{number} {noun}{'' if number == 1 else 's'}"
        at_least = "" if outline.is_whole else "at least "
        if catalogue.unknown and not catalogue.snapshots:
            count += f" (e2d did not write {catalogue.unknown[0][:100]!a})"
        return f"{self._store.url} holds {at_least}{count}"

    async def _claims(self, sizes: Mapping[str, int]) -> tuple[RestoreClaim, ...]:
        claim_names = filter(RESTORE_CLAIM.fullmatch, sizes)
        by_generation = sorted(claim_names, key=posixpath.basename)
        claims: list[RestoreClaim] = []
        for name in reversed(by_generation[-MAX_WATCHED:]):
            try:
                claim = await BackupStore(self._store).restore_claim(name, self._keys)
            except ObjectUnreadable:  # see Note [Unreadable generations]
                claim = decode_restore_claim(name, b"", self._keys)
                before = claim.lineage, claim.generation - 1
                if not catalogue_of(sizes.items()).has_later(*before):
                    raise
            claims.insert(0, claim)
            self._on_claim(claim)
        return tuple(claims)

    async def _heartbeats(
        self, names: Iterable[str], claims: Iterable[RestoreClaim], catalogue: Catalogue
    ) -> Heartbeats:
        """Read the latest clusters' heartbeats. See Note [A listing may lie]."""
        directories = {name.rpartition("/")[0] for name in names}
        listed = set(filter(None, map(ClusterFolder.parse, directories)))
        claimed = {
            ClusterFolder(
                lineage=proposal.lineage,
                generation=proposal.generation,
                cluster_id=proposal.cluster_id,
            )
            for claim in claims
            if (proposal := claim.proposal) is not None and not claim.withdrawn
        }
        heartbeats: dict[ClusterFolder, StoredFile[ClusterHeartbeat] | None] = {}
        backups = BackupStore(self._store)
        by_generation = sorted(
            listed | claimed, key=lambda folder: (folder.generation, folder)
        )
        for folder in by_generation[-MAX_WATCHED:]:
            try:
                heartbeats[folder] = await backups.heartbeat_file(folder)
            except ObjectMissing:
                if folder in listed:
                    heartbeats[folder] = None
            except ObjectUnreadable:  # see Note [Unreadable generations]
                if not catalogue.has_later(folder.lineage, folder.generation):
                    raise
        return heartbeats

    def _newest(
        self, contents: Contents, heartbeats: Heartbeats, claims: Iterable[RestoreClaim]
    ) -> NewestBackup | None:
        """
        The newest backup in e2d's own format; None if nothing shows that there was one.

        :raises ArchiveError: it is not certain which backup is the newest.
        """
        histories = Histories(contents)
        folders = contents.catalogue.folders
        name = histories.newest_snapshot() if folders else None
        generation = 0 if name is None else name.folder.generation
        latest = histories.require_one_writer(generation)
        if any(
            claim.proposal is None and claim.generation > generation for claim in claims
        ):
            raise ArchiveError(
                "the snapshot store has a record of a later restore, which e2d cannot"
                " understand"
            )
        try:
            for folder in latest:
                self._check_signature(folder, heartbeats)
                histories.of(folder).newest_snapshot()
        except KeyMissing as error:
            if name is not None:  # the error of its manifest names all missing keys
                histories.of(name.folder).manifest(name)
            raise ArchiveError(error.reason) from None
        if name is None:
            histories.require_no_traces()
            return None
        point = histories.newest()
        history = histories.of(name.folder)
        manifest = history.manifest(point.base)
        heartbeat = history.heartbeat
        source = SnapshotSource(manifest.name)
        if point.revision > manifest.revision:
            source = SnapshotSource.up_to(manifest.name, point.revision)
        begun = [folder for folder in latest if not contents.catalogue.is_stray(folder)]
        warning = point.warning and f"WARNING: {point.warning}"
        if heartbeat is None and is_saved_by_hand(contents, name.folder):
            begun = [folder for folder in begun if folder != name.folder]
            warning = f"{_SAVED_BY_HAND} {warning or ''}".strip()
        _require_heartbeats(begun, heartbeats, source)
        return NewestBackup(
            warning=warning,
            source=source,
            lineage=name.folder.lineage,
            cluster_id=name.folder.cluster_id,
            cluster_name=manifest.cluster_name,
            revision=point.revision,
            taken_at=point.reached_at,
            stored_bytes=manifest.stored_bytes,
            is_shared=heartbeat is not None and heartbeat.is_shared,
            is_encrypted=bool(manifest.keys),
        )

    def _check_signature(self, folder: ClusterFolder, heartbeats: Heartbeats) -> None:
        """Raise `ArchiveError` if a cluster has a heartbeat that is not valid."""
        try:
            if stored := heartbeats[folder]:
                stored.decode(self._keys.required)
        except ArchiveError as error:
            raise error.about(heartbeat_path(folder)) from None


def beats_of(heartbeats: Heartbeats) -> dict[str, str]:
    """The beat of each readable heartbeat by its folder, as a `LeftMark` has them."""
    return {
        str(folder): heartbeat.beat
        for folder, file in heartbeats.items()
        if file and (heartbeat := file.if_valid())
    }


async def _log_part(
    outline: Outline, catalogue: Catalogue, contents: Contents, part: LogPart
) -> Sequence[LogObject]:
    """List a part of the change log, unless the outline has it already."""
    if part.after < outline.log_after.get(part.folder, inf):
        return await contents.logs.read(part)
    return part.among(catalogue.log)


def _require_heartbeats(
    folders: Iterable[ClusterFolder], heartbeats: Heartbeats, newest: SnapshotSource
) -> None:
    """
    Refuse half a copy. See Note [Part of a store] in `e2d.archive.cluster_choice`.
    """
    for folder in folders:
        if heartbeats[folder] is None:
            raise Incomplete(
                f"the snapshot store lacks the heartbeat {heartbeat_path(folder)}, as"
                " an unfinished copy does, so later backups may be missing (if the"
                " snapshots were copied by hand, do not wait)",
                max(newest.name, f"{folder}/"),
            )


def _with_clusters(
    summary: StoreAnswer, contents: Contents, heartbeats: Heartbeats, keys: SnapshotKeys
) -> StoreAnswer:
    histories = Histories(contents)
    return evolve(
        summary,
        rivals=tuple(rival.generation for rival in histories.rivals()),
        clusters=tuple(
            _cluster(histories.of(folder), file, keys)
            for folder, file in heartbeats.items()
        ),
    )


def stored_end(heartbeat: ClusterHeartbeat, saved: int) -> DataEnd:
    """How far a cluster had come at least, by its heartbeat and last saved revision."""
    # Each revision that was backed up after the heartbeat took an entry of the log.
    later = max(0, saved - heartbeat.revision)
    return DataEnd(
        index=heartbeat.raft_index + later, revision=heartbeat.revision + later
    )


def _cluster(
    history: History, file: StoredFile[ClusterHeartbeat] | None, keys: SnapshotKeys
) -> StoredCluster:
    signed = file.if_valid(keys.required) if file else None
    folder = history.folder
    heartbeat = history.heartbeat
    route = heartbeat.route if heartbeat else None
    newest = history.last_listed
    last = history.last_object
    # Even a log that cannot be restored shows that a survivor is behind.
    saved = history.last_revision
    logged_at = last.ended_at if last else None
    times = (_last_write_at(heartbeat, newest), logged_at)
    saved_times = (newest.taken_at if newest else None, logged_at)
    backup_at = max(filter(None, saved_times), default=None)
    return StoredCluster(
        lineage=folder.lineage,
        generation=folder.generation,
        cluster_id=folder.cluster_id,
        voters=() if heartbeat is None else tuple(heartbeat.members),
        is_on_loopback=heartbeat is not None and _is_on_loopback(heartbeat),
        instances=() if heartbeat is None else heartbeat.instances,
        scopes=() if heartbeat is None else heartbeat.scopes,
        size=min(heartbeat.size, MAX_SIZE) if heartbeat and heartbeat.size else None,
        revision=max(heartbeat.revision if heartbeat else 0, saved),
        backup_revision=saved,
        backup_at=backup_at,
        raft_term=0 if heartbeat is None else heartbeat.raft_term,
        raft_index=0 if heartbeat is None else heartbeat.raft_index,
        end=stored_end(signed, saved) if signed else None,
        cluster_name=None if heartbeat is None else heartbeat.cluster_name,
        interval=None if heartbeat is None else heartbeat.interval,
        written_through=route.store_id if route else None,
        has_snapshot=newest is not None,
        is_logged=_is_logged(history, backup_at),
        last_write_at=max(filter(None, times), default=None),
        heartbeat_at=None if heartbeat is None else heartbeat.written_at,
    )


async def _skip_term(_part: LogObject) -> None:
    """Leave the Raft term of an object of the change log unknown."""


def _with_term(
    summary: StoreAnswer, contents: Contents, folders: Iterable[ClusterFolder]
) -> StoreAnswer:
    """Add the latest backups' term: see Note [Terms] in `e2d.archive.segments`."""
    clusters = dict(zip(folders, summary.clusters, strict=True))
    saved = [folder for folder, cluster in clusters.items() if cluster.has_snapshot]
    for folder in saved[-1:]:
        history, cluster = History(folder, contents), clusters[folder]
        heartbeat = history.heartbeat
        known = heartbeat.revision if heartbeat and heartbeat.raft_term else 0
        term = history.term_after(known)
        clusters[folder] = evolve(
            cluster,
            backup_term=term.number if term else None,
            revision=max(cluster.revision, term.revision if term else 0),
        )
    return evolve(summary, clusters=tuple(clusters.values()))


def _is_logged(history: History, saved_at: datetime | None) -> bool:
    heartbeat = history.heartbeat
    if heartbeat is None or saved_at is None:
        return False
    # The first heartbeat of a new writer does not tell of the log yet.
    has_log = heartbeat.logged is not None or history.last_object is not None
    is_whole = history.last_revision >= heartbeat.revision
    return has_log and (is_whole or heartbeat.written_at - saved_at <= _LOG_LAG)


def _last_write_at(
    heartbeat: ClusterHeartbeat | None, newest: SnapshotName | None
) -> datetime | None:
    """
    Estimate when a cluster was last written to; None if both arguments are None.

    This is the time of the newest snapshot, unless the heartbeat shows later writes:
    then it is the heartbeat's time. One later revision does not count, since e2d
    records each snapshot in etcd.
    """
    if newest is not None and (
        heartbeat is None or heartbeat.revision <= newest.revision + 1
    ):
        return newest.taken_at
    return None if heartbeat is None else heartbeat.written_at


def _is_on_loopback(heartbeat: ClusterHeartbeat) -> bool:
    urls = [url for voter in heartbeat.members for url in voter.peer_urls]
    return bool(urls) and are_on_loopback(urls) and not heartbeat.has_remote_clients
