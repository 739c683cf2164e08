"""
Reads what decisions need to know of a store: backups, heartbeats and claims.

Note [A listing may lie]
------------------------
A listing may be old or incomplete, and look complete. So heartbeats are read by their
names, for each cluster that anything in the store tells of, and each names its newest
backup. If that one is not listed, no backup counts as the newest.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime

from attrs import evolve, frozen

from e2d.archive.catalogue import Catalogue
from e2d.archive.change_log import LogObject
from e2d.archive.errors import ArchiveError, KeyMissing
from e2d.archive.manifest import (
    ClusterHeartbeat,
    Manifest,
    decode_heartbeat,
    heartbeat_path,
)
from e2d.archive.names import FOUNDING_CLAIM, RESTORE_CLAIM, ClusterFolder, SnapshotName
from e2d.cluster.etcd_keys import MAX_SIZE
from e2d.interfaces import ORIGINAL, ISnapshotStore, ObjectMissing
from e2d.model import (
    NewestBackup,
    RestoreClaim,
    SnapshotSource,
    StoreAnswer,
    StoredCluster,
    StoreState,
)
from e2d.snapshots.changes.points import Point, newest_point
from e2d.snapshots.changes.reading import LogBroken, list_log
from e2d.snapshots.claims import decode_founding_claim, decode_restore_claim
from e2d.snapshots.documents import read_document
from e2d.snapshots.fetching import SnapshotFetcher
from e2d.snapshots.keys import SnapshotKeys
from e2d.snapshots.listing import Outline, outline_of

MAX_READ = 8
"""How many heartbeats and claims are read: those of the latest generations."""

Heartbeats = Mapping[ClusterFolder, bytes | None]
"""Each cluster's heartbeat as it is stored; None if it has none."""


class _NotListed(ArchiveError):
    """A heartbeat names a newer backup than any that is listed."""

    def __init__(self, name: str) -> None:
        version = SnapshotSource(name).version
        super().__init__(
            f"the cluster's newest snapshot was {version}, but the snapshot store does"
            " not list it"
        )
        self.name = name


@frozen
class StoreSurvey:
    """
    One look at a store.

    :param on_claim: called as soon as the claim of a restore is read. These are read
        first, the latest one before the others.
    """

    _store: ISnapshotStore
    _keys: SnapshotKeys
    _on_claim: Callable[[RestoreClaim], None] = lambda _claim: None

    async def run(self) -> tuple[StoreAnswer, Heartbeats]:
        """
        Look at the store. The answer says nothing about time.

        :raises StoreError: it did not answer completely.
        """
        outline = await outline_of(self._store)
        sizes = outline.sizes
        claims = await self._claims(sizes)
        has_original = await self._store.original() is not None
        foundings = sorted(filter(FOUNDING_CLAIM.fullmatch, sizes))
        if len(foundings) == len(sizes) and not has_original:
            return await self._empty(foundings), {}
        catalogue = await outline.catalogue()
        heartbeats = await self._heartbeats(sizes, claims)
        newest, doubt, advice, unlisted = None, None, None, None
        try:
            log = catalogue.log if outline.is_whole else None
            newest = await self._newest(catalogue, heartbeats, claims, log)
            unlisted = next((f"{each.lineage}/" for each in heartbeats), None)
        except _NotListed as error:
            doubt, unlisted = str(error), error.name
        except KeyMissing as error:
            doubt, advice = error.reason, error.advice_to_restore()
        except LogBroken as error:
            doubt, folder = str(error), catalogue.newest().name.folder
            rest = await list_log(self._store, folder, error.reached)
            catalogue = evolve(catalogue, log=tuple(rest))  # for `_cluster`
        except ArchiveError as error:
            doubt = str(error)
        if has_original and not heartbeats and doubt is None:
            newest = NewestBackup(source=SnapshotSource(ORIGINAL))
        answer = StoreAnswer(
            StoreState.HOLDS,
            self._words(catalogue, outline, has_original=has_original),
            newest=newest,
            doubt=None if newest else doubt or "there is no complete snapshot",
            advice=advice,
            unlisted=None if newest else unlisted,
            clusters=tuple(
                _cluster(catalogue, newest, *each) for each in heartbeats.items()
            ),
            claims=claims,
        )
        return answer, heartbeats

    async def _empty(self, foundings: Sequence[str]) -> StoreAnswer:
        claims = [
            decode_founding_claim(each, await read_document(self._store, each))
            for each in foundings[-MAX_READ:]
        ]
        return StoreAnswer(StoreState.EMPTY, foundings=tuple(claims))

    def _words(
        self, catalogue: Catalogue, outline: Outline, *, has_original: bool
    ) -> str:
        number, noun = len(catalogue.snapshots), "snapshot"
        if not number and has_original:
            return f"{self._store.url} is a snapshot written by Go e2d"
        if not number:
            number, noun = len(outline.sizes), "other object"
        count = f"{number} {noun}{'' if number == 1 else 's'}"
        return (
            f"{self._store.url} holds {'' if outline.is_whole else 'at least '}{count}"
        )

    async def _claims(self, names: Iterable[str]) -> tuple[RestoreClaim, ...]:
        found = filter(RESTORE_CLAIM.fullmatch, names)
        latest = sorted(found, key=lambda each: each.rpartition("/")[2])[-MAX_READ:]
        claims: list[RestoreClaim] = []
        for name in reversed(latest):
            content = await read_document(self._store, name)
            claims.insert(0, decode_restore_claim(name, content, self._keys))
            self._on_claim(claims[0])
        return tuple(claims)

    async def _heartbeats(
        self, names: Iterable[str], claims: Iterable[RestoreClaim]
    ) -> Heartbeats:
        """See Note [A listing may lie]."""
        places = {each.rpartition("/")[0] for each in names}
        listed = set(filter(None, map(ClusterFolder.parse, places)))
        claimed = {
            ClusterFolder(
                lineage=p.lineage, generation=p.generation, cluster_id=p.cluster_id
            )
            for each in claims
            if (p := each.proposal) is not None and not each.withdrawn
        }
        found: dict[ClusterFolder, bytes | None] = {}
        for folder in sorted(listed | claimed, key=lambda f: (f.generation, f))[
            -MAX_READ:
        ]:
            try:
                found[folder] = await read_document(self._store, heartbeat_path(folder))
            except ObjectMissing:
                if folder in listed:
                    found[folder] = None
        return found

    async def _newest(
        self,
        catalogue: Catalogue,
        heartbeats: Heartbeats,
        claims: Iterable[RestoreClaim],
        log: Sequence[LogObject] | None,
    ) -> NewestBackup | None:
        """
        The newest of e2d's own backups; None if nothing says that there ever was one.

        :param log: the objects of all change logs; None if they were not listed.
        :raises ArchiveError: it is not certain which one that is.
        """
        name = catalogue.newest().name if catalogue.snapshots else None
        generation = 0 if name is None else name.folder.generation
        latest = {f: heartbeats[f] for f in heartbeats if f.generation >= generation}
        lineages = {each.lineage for each in heartbeats}
        if len(lineages) > 1 or len({each.generation for each in latest}) < len(latest):
            raise ArchiveError(
                "more than one cluster has written to the snapshot store"
            )
        if any(c.proposal is None and c.generation > generation for c in claims):
            raise ArchiveError(
                "the snapshot store has a record of a later restore, which e2d cannot"
                " understand"
            )
        fetcher = SnapshotFetcher(self._store, self._keys)
        try:
            for folder, content in reversed(latest.items()):
                self._check_listed(catalogue, folder, content)
        except KeyMissing as error:
            if name is not None:
                await fetcher.manifest(name)  # its error names all keys that it needs
            raise ArchiveError(error.reason) from None
        if name is None:
            return None
        manifest = await fetcher.manifest(name)
        beat = _unverified(name.folder, heartbeats.get(name.folder))
        point = await self._end_of_log(
            name, manifest, None if beat is None else beat.logged, log
        )
        return NewestBackup(
            source=SnapshotSource.up_to(str(name), point.revision)
            if point.revision > manifest.revision
            else SnapshotSource(str(name)),
            lineage=name.folder.lineage,
            cluster_id=name.folder.cluster_id,
            cluster_name=manifest.cluster_name,
            revision=point.revision,
            taken_at=point.reached_at,
        )

    async def _end_of_log(
        self,
        name: SnapshotName,
        manifest: Manifest,
        logged: int | None,
        log: Sequence[LogObject] | None,
    ) -> Point:
        """
        :param logged: the revision that the heartbeat says the log has reached.
        :raises LogBroken: the store is known to have held more than can be restored.
        """
        if log is not None:
            with suppress(LogBroken):  # the log of a live cluster has moved since
                own = [each for each in log if each.name.folder == name.folder]
                return newest_point(name, manifest, own, logged)
        listed = await list_log(self._store, name.folder, manifest.revision)
        return newest_point(name, manifest, listed, logged)

    def _check_listed(
        self, catalogue: Catalogue, folder: ClusterFolder, content: bytes | None
    ) -> None:
        """:raises ArchiveError: the heartbeat names a newer backup, or is not valid."""
        if content is None:
            return
        keys = self._keys.trusted_keys if self._keys.signing_keys else ()
        try:
            named = decode_heartbeat(content, folder, keys).snapshot
        except ArchiveError as error:
            raise error.about(heartbeat_path(folder)) from None
        listed = catalogue.newest_in(folder)
        if named is not None and (listed is None or str(listed) < named):
            raise _NotListed(named)


def _cluster(
    catalogue: Catalogue,
    best: NewestBackup | None,
    folder: ClusterFolder,
    content: bytes | None,
) -> StoredCluster:
    beat, newest = _unverified(folder, content), catalogue.newest_in(folder)
    saved, written_at = (
        0 if newest is None else newest.revision,
        _last_write_at(beat, newest),
    )
    if (
        best is not None
        and best.source.revision
        and best.source.snapshot == str(newest)
    ):
        saved = best.source.revision
        written_at = max(filter(None, (written_at, best.taken_at)))
    # Even a log that cannot be restored shows that a survivor is behind.
    ends = (each.name.last for each in catalogue.log if each.name.folder == folder)
    saved = max(saved, (beat and beat.logged) or 0, *ends)
    return StoredCluster(
        lineage=folder.lineage,
        generation=folder.generation,
        cluster_id=folder.cluster_id,
        voters=() if beat is None else tuple(beat.members),
        instances=() if beat is None else beat.instances,
        size=min(beat.size, MAX_SIZE) if beat and beat.size else None,
        revision=max(beat.revision if beat else 0, saved),
        backup_revision=saved,
        raft_term=0 if beat is None else beat.raft_term,
        cluster_name=None if beat is None else beat.cluster_name,
        interval=None if beat is None else beat.interval,
        last_write_at=written_at,
    )


def _last_write_at(
    beat: ClusterHeartbeat | None, newest: SnapshotName | None
) -> datetime | None:
    """A snapshot follows each change, and its record in etcd is one more revision."""
    if newest is not None and (beat is None or beat.revision <= newest.revision + 1):
        return newest.taken_at
    return None if beat is None else beat.written_at


def _unverified(
    folder: ClusterFolder, content: bytes | None
) -> ClusterHeartbeat | None:
    """A person who has lost the keys must still learn who the voters were."""
    try:
        return None if content is None else decode_heartbeat(content, folder, ())
    except ArchiveError:
        return None
