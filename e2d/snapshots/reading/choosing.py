"""Chooses one backup by name, revision or time, and checks that our keys open it."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import datetime
from functools import cache, partial

from attrs import evolve, field, frozen

from e2d.advice import Advice, Command, filled
from e2d.archive.catalogue import Catalogue
from e2d.archive.change_log import LogObject
from e2d.archive.cluster_choice import Histories
from e2d.archive.contents import Contents
from e2d.archive.database import AuthState
from e2d.archive.errors import ArchiveError, KeyMissing, bad_snapshot
from e2d.archive.history import Point
from e2d.archive.manifest import Manifest, check_signature
from e2d.archive.names import (
    SNAPSHOT_SUFFIX,
    ClusterFolder,
    SnapshotName,
    is_snapshot_file,
)
from e2d.archive.packing import OpenedSnapshot
from e2d.archive.refusals import LogBroken, NotRestorable
from e2d.archive.remains import Remains
from e2d.interfaces import (
    ORIGINAL,
    ISnapshotStore,
    ObjectMissing,
    ObjectUnreadable,
    StoreError,
)
from e2d.interfaces.progress import ShowProgress, no_progress
from e2d.model import SnapshotSource
from e2d.model.store import SHARED_LOG
from e2d.snapshots.reading.backup_store import BackupStore, StoredFile
from e2d.snapshots.reading.change_log import LogReader
from e2d.snapshots.reading.contents import answer, contents_of
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.marks import NAME_PATTERN, MarkCheck, marks_named
from e2d.snapshots.reading.outline import catalogue_in, outline_of
from e2d.snapshots.reading.protection import (
    Warn,
    Weakness,
    examine,
    log_weakness,
    may_need_passphrase,
    require_signature,
    unsigned_original,
)
from e2d.snapshots.reading.unpacking import unpack
from e2d.snapshots.stores.listing import all_catalogues
from e2d.snapshots.stores.objects import keys_in
from e2d.support.files import RunInPool

_NOT_FOUND = Advice(
    "there is no snapshot {version} and no file of that name: see ",
    Command("e2d snapshot list"),
)

_UNREADABLE_HEARTBEAT = (
    "the cluster's heartbeat in the store is unreadable. So e2d cannot check"
    " whether later backups are missing, authentication was switched on, or a clone"
    " also wrote to this change log."
)

_NO_HEARTBEAT = (
    "the store lacks the cluster's heartbeat (head.json), as an unfinished copy does,"
    " or a copy of single snapshots. Later backups may be missing."
)

_AFTER_ORIGINAL = "the store also has parts of backups later than Go e2d's."

_MAX_CANDIDATES = 8
"""The most manifests to read in search of the one that describes a snapshot file."""


async def find_manifest(
    store: ISnapshotStore, revision: int, snapshot_bytes: int
) -> Manifest | None:
    """
    Find the manifest of the snapshot with this revision and size, in order to describe
    a snapshot file; None if none is found.

    The manifest's signature is not checked. Backups named after earlier revisions are
    tried too, since the revision in a name may be lower than that of the snapshot.

    :raises ArchiveError: a manifest is not valid.
    :raises StoreError: the store did not answer.
    """

    def nearest(catalogue: Catalogue, others: list[SnapshotName]) -> list[SnapshotName]:
        names = [*others, *(snapshot.name for snapshot in catalogue.snapshots)]
        earlier = [name for name in names if name.revision <= revision]
        return sorted(earlier, key=lambda name: -name.revision)[:_MAX_CANDIDATES]

    async def matching(names: list[SnapshotName]) -> Manifest | None:
        for name in names:
            manifest = (await BackupStore(store).manifest_file(name)).decode()
            if (manifest.revision, manifest.snapshot_bytes) == (
                revision,
                snapshot_bytes,
            ):
                return manifest
        return None

    outline = await outline_of(store)
    found = await matching(nearest(await outline.catalogue(), []))
    if found is not None or not outline.cut:
        return found
    # It may be among the older backups, which that search skips.
    names: list[SnapshotName] = []
    async for page in all_catalogues(store):
        names = nearest(page, names)
    return await matching(names)


@frozen(kw_only=True)
class Backup:
    """
    A backup that was chosen to be fetched, verified or restored.

    :param title: the backup's name in messages.
    :param object_name: the object that holds the snapshot.
    :param manifest: None if Go e2d or ``etcdctl`` wrote the snapshot.
    :param signed: whether one of our keys signed the manifest. If not, damage is
        noticed, but not manipulation.
    :param copied: whether the snapshot is a file outside of its store.
    :param up_to: the revision up to which the change log is replayed; None for no log.
    :param warnings: what to tell the operator before the backup is used.
    """

    title: str
    object_name: str
    manifest: Manifest | None
    signed: bool = False
    copied: bool = False
    up_to: int | None = None
    warnings: tuple[str, ...] = ()

    @property
    def warning(self) -> str | None:
        """The warnings as one line for the terminal, if there are any."""
        return " ".join(f"WARNING: {text}" for text in self.warnings) or None

    @property
    def etcd_version(self) -> str:
        """The version of the member that sent the snapshot; empty if not known."""
        return "" if self.manifest is None else self.manifest.etcd_version

    @property
    def source(self) -> SnapshotSource:
        """The name that identifies this backup to a daemon with the same store."""
        name = self.object_name if self.manifest is None else self.manifest.name
        if self.up_to is None:
            return SnapshotSource(name)
        return SnapshotSource.up_to(name, self.up_to)

    @property
    def folder(self) -> ClusterFolder | None:
        """The store folder of the cluster that was backed up; None if not known."""
        name = None if self.manifest is None else SnapshotName.parse(self.manifest.name)
        return None if name is None else name.folder


async def _run_here[T](function: Callable[[], T]) -> T:
    return function()


@frozen
class BackupChooser:
    """
    Chooses and checks backups of a store.

    :param keys: open the backups, and check the signatures of their manifests.
    :param allow_unsigned: whether backups need no signature by one of our keys. One
        that is known to have been changed is refused all the same.
    :param run_in_pool: runs work on local files, apart from the store's own threads.
    :param warn: called with each weakness of a chosen backup, and of its change log.
    :param progress: shows the replay of a change log, which follows its snapshot.
    """

    store: ISnapshotStore
    keys: SnapshotKeys
    _allow_unsigned: bool = False
    _run_in_pool: RunInPool = field(default=_run_here, kw_only=True)
    _warn: Warn = field(factory=lambda: cache(log_weakness), kw_only=True)
    _progress: ShowProgress = field(default=no_progress, kw_only=True)

    @property
    def _needs_signature(self) -> bool:
        return self.keys.signs and not self._allow_unsigned

    def contents(
        self, catalogue: Catalogue, log: Sequence[LogObject] | None = None
    ) -> Contents:
        """Return a view of the backups that reads on demand, with our keys."""
        return contents_of(
            self.store,
            catalogue,
            log=log,
            reader=self.log,
            manifest=self.manifest,
            auth=self._auth_in,
        )

    async def _auth_in(self, name: SnapshotName) -> AuthState | None:
        backup = await self._named(str(name))
        with suppress(ArchiveError):  # it is reported if that one is restored
            return (await self._unpack(await self._settled(backup))).auth
        return None

    async def _settled(self, backup: Backup) -> Backup:
        """
        Return the backup with a manifest that matches the stored snapshot file.

        If encrypting a snapshot for new keys was interrupted, its manifest describes
        both the old and the new file.
        """
        if backup.manifest is None or backup.manifest.replacement is None:
            return backup
        stored_keys = await keys_in(self.store, backup.object_name)
        return evolve(backup, manifest=backup.manifest.settled(stored_keys))

    async def choose_point(
        self,
        wanted: int | datetime | None,
        generation: int | None = None,
        listed: Catalogue | None = None,
    ) -> tuple[Backup, Point | None]:
        """
        Choose the backup that restores a revision, a time, or else the newest state.

        :param listed: the whole store, if it has just been listed.
        :return: the backup and the point that it restores; no point for Go e2d's
            snapshot.
        :raises ArchiveError: that state cannot be restored, with its users.
        :raises StoreError: the store did not answer.
        """
        catalogue = listed or await catalogue_in(self.store)
        if not (wanted or generation or catalogue.snapshots):
            if catalogue.seen and await self.store.original() is None:
                await answer(Histories(self.contents(catalogue)).newest)  # it raises
            warnings = (_AFTER_ORIGINAL,) if catalogue.seen else ()
            return evolve(await self.choose(None), warnings=warnings), None
        contents = self.contents(catalogue)
        histories = Histories(contents)
        try:
            point = await answer(partial(histories.to_restore, wanted, generation))
            histories.of(point.base.folder).require_whole(point.base)
        except ArchiveError as error:
            if wanted and isinstance(error, NotRestorable):  # it names the nearest
                raise
            if isinstance(wanted, datetime):
                point = await answer(partial(histories.at, wanted, generation))
                wanted = point.revision
                generation = point.base.folder.generation
            remains = Remains(contents, generation, wanted)
            raise await answer(partial(remains.offered, error)) from None
        return await self.up_to(point), point

    async def offered(
        self, error: ArchiveError, source: SnapshotSource
    ) -> ArchiveError:
        """Add the nearest restorable state to a damaged backup's error."""
        name = SnapshotName.parse(source.snapshot)
        if name is not None:
            with suppress(StoreError):
                contents = self.contents(await catalogue_in(self.store))
                until = source.revision or name.revision
                if not source.revision:
                    with suppress(StoreError):
                        until = await BackupStore(self.store).revision_of(name)
                remains = Remains(contents, name.folder.generation, until, name.version)
                if isinstance(error, LogBroken):
                    remains = Remains(contents, name.folder.generation, error.reached)
                return await answer(partial(remains.offered, error))
        return error

    async def up_to(self, point: Point) -> Backup:
        """Return the backup that restores a point in history, with any warnings."""
        source = SnapshotSource.up_to(str(point.base), point.revision)
        backup = await self.named(source.name)
        try:
            stored = await BackupStore(self.store).heartbeat_file(point.base.folder)
            warning = SHARED_LOG if stored.decode().is_shared else None
        except ObjectMissing:
            warning = _NO_HEARTBEAT
        except ObjectUnreadable:  # see Note [Unreadable generations]
            raise
        except (ArchiveError, StoreError):
            warning = _UNREADABLE_HEARTBEAT
        return evolve(backup, warnings=tuple(filter(None, (warning, point.warning))))

    @property
    def log(self) -> LogReader:
        """A reader for the change logs, with the same keys."""
        return LogReader(
            self.store,
            self.keys,
            self._allow_unsigned,
            self._warn,
            self._run_in_pool,
            self._progress,
        )

    async def choose(self, version: str | None) -> Backup:
        """
        Find the backup that an operator has named.

        :param version: see `find`; or ``original`` for Go e2d's snapshot.
            None for the newest backup or, if there is none, Go e2d's.
        :raises ArchiveError: there is none, or it is not clear which one is meant.
        :raises StoreError: the store did not answer.
        """
        if version and version != ORIGINAL:
            return await self.named(str(await self.find(version)))
        catalogue = await catalogue_in(self.store)
        may_be_original = version == ORIGINAL or (
            version is None and not catalogue.snapshots
        )
        if may_be_original and await self.store.original() is not None:
            return await self.named(ORIGINAL)
        if version:
            raise ArchiveError(filled(_NOT_FOUND, {"version": ascii(version)}))
        histories = Histories(self.contents(catalogue))
        return await self.named(str(await answer(histories.newest_snapshot)))

    async def find(self, version: str) -> SnapshotName:
        """
        Search the whole store for the one snapshot that an operator has named.

        :param version: the name in its mark, or see `Catalogue.matching`.
        """
        found: list[SnapshotName] = []
        if re.fullmatch(NAME_PATTERN, version):
            found = await self._with_name(version)
        else:
            async for catalogue in all_catalogues(self.store):
                found += catalogue.matching(version)
        if not found:
            raise ArchiveError(filled(_NOT_FOUND, {"version": ascii(version)}))
        if len(found) > 1:
            raise ArchiveError(
                f"{version!a} matches {len(found)} snapshots: give the full name, such"
                f" as {max(found)}"
            )
        return found[0]

    async def _with_name(self, name: str) -> list[SnapshotName]:
        """A name needs a signature too, or anybody could point it at older data."""
        marks = await marks_named(self.store, name)
        if not self._needs_signature:
            return [mark.snapshot for mark in marks]
        check = MarkCheck(lambda: self.keys, self._run_in_pool)
        signed = [mark.snapshot for mark in marks if not await check.doubt(mark)]
        if marks and not signed:
            version = marks[0].snapshot.version
            reason = f"no key of this node has signed that {version} is named {name}"
            raise KeyMissing(reason, to_check=True)
        return signed

    async def named(self, full_name: str) -> Backup:
        """
        Find a backup by its name, without listing the snapshot store.

        :param full_name: the snapshot's path in the store without its suffix,
            optionally followed by ``@`` and a revision; see `SnapshotSource`.
        :raises ArchiveError: there is no such backup, or its manifest is not valid.
        :raises StoreError: its manifest could not be read.
        """
        return await self._examined(await self._named(full_name))

    async def _named(self, full_name: str) -> Backup:
        if full_name == ORIGINAL and await self.store.original() is not None:
            if not (self.keys.trusts_original or self._allow_unsigned):
                raise unsigned_original()
            return Backup(title=ORIGINAL, object_name=ORIGINAL, manifest=None)
        source = SnapshotSource(full_name)
        name = SnapshotName.parse(source.snapshot)
        if name is None:
            raise ArchiveError(
                Advice(
                    f"{self.store.url} has no snapshot {full_name[:200]!a}: see ",
                    Command("e2d snapshot list"),
                )
            )
        manifest = await self.manifest(name)
        up_to = source.revision
        if up_to is not None and up_to < manifest.revision:
            raise ArchiveError(f"{name.version} is newer than revision {up_to}")
        return Backup(
            title=name.version,
            object_name=name.snapshot,
            manifest=manifest,
            up_to=None if up_to == manifest.revision else up_to,
        )

    async def choose_file(self, name: str) -> Backup:
        """
        Choose as the backup a snapshot file that was copied out of its store, with its
        manifest if that is in the same directory.

        A file that is not named like a store's needs no signature: the operator has
        chosen it, and nothing that ``etcdctl`` or a fetch writes has one.

        :param name: the name of the file. The store is its directory.
        :raises ArchiveError: its manifest is not valid.
        :raises StoreError: its manifest could not be read.
        """
        backup = Backup(title=name, object_name=name, manifest=None, copied=True)
        if is_snapshot_file(name):
            base = name.removesuffix(SNAPSHOT_SUFFIX)
            try:
                backup = evolve(backup, manifest=await self.manifest(base))
            except ObjectMissing:
                if self._needs_signature:
                    reason = f"{name}: its .json file, with the signature, is missing"
                    raise KeyMissing(reason, to_check=True) from None
        return await self._examined(backup)

    async def _examined(self, backup: Backup) -> Backup:
        """
        Check how a chosen backup is signed and encrypted, and warn of weaknesses.

        These checks are too slow to make for every manifest.
        """
        manifest = backup.manifest
        subject = f"snapshot {backup.title}"
        if manifest is None:
            if self.keys.expects_signature:
                self._warn(subject, Weakness.UNSIGNED)
            return backup
        to_check = manifest.document, manifest.keys, self.keys

        def check() -> tuple[bool, list[Weakness]]:
            if self._needs_signature:
                require_signature(*to_check)
            return examine(*to_check, signed=self._needs_signature)

        try:
            signed, weaknesses = await self._run_in_pool(check)
            backup = await self._settled(backup)
            for weakness in weaknesses:
                with suppress(KeyMissing):  # reading it will report that instead
                    await self._run_in_pool(partial(self._require_key, backup.manifest))
                    self._warn(subject, weakness)
        except ArchiveError as error:
            raise error.about(backup.title) from None
        return evolve(backup, signed=signed)

    async def manifest(self, name: SnapshotName | str) -> Manifest:
        """
        Read the manifest of a backup, and check its signature.

        A passphrase's signature is slow to check, so that waits until the backup is
        chosen.

        :param name: the name that the manifest must state, or the end of that name.
        :raises ArchiveError: the manifest is not valid.
        :raises StoreError: it could not be read.
        """
        stored = await BackupStore(self.store).manifest_file(name)
        version = str(name).rpartition("-")[2]
        try:
            manifest = self._decode(stored)
        except ArchiveError as error:
            raise error.about(version) from None
        if not f"/{manifest.name}".endswith(f"/{name}"):
            raise bad_snapshot("belongs to another snapshot", "manifest").about(version)
        return manifest

    def _decode(self, stored: StoredFile[Manifest]) -> Manifest:
        manifest = stored.decode()
        try:
            check_signature(manifest.document, self.keys.trusted_keys)
        except KeyMissing as error:
            is_checked_later = may_need_passphrase(manifest.document, self.keys)
            if self._needs_signature and not is_checked_later:
                raise self._all_missing(error, manifest) from None
        return manifest

    def _all_missing(self, to_check: KeyMissing, manifest: Manifest) -> KeyMissing:
        """Name a missing decryption key too, so that one more attempt is enough."""
        try:
            self._require_key(manifest)
        except KeyMissing as to_open:
            reason = f"{to_open.reason}; {to_check.reason}"
            return KeyMissing(reason, to_open=True, to_check=True)
        return to_check

    def _require_key(self, manifest: Manifest | None) -> None:
        if manifest is not None and manifest.keys:
            self.keys.opening_keys.unwrap(manifest.keys)

    def check_opens(self, backup: Backup) -> None:
        """
        Check by its manifest that one of the configured keys can decrypt a backup.

        The check is skipped if this process cannot read one of the keys, since the
        daemon may be able to.

        :raises ArchiveError: no key can decrypt the backup.
        """
        try:
            self._require_key(None if self.keys.missing else backup.manifest)
        except ArchiveError as error:
            raise error.about(backup.title) from None

    async def _unpack(
        self,
        backup: Backup,
        write: Callable[[bytes], object] = lambda _piece: None,
        progress: Callable[[int], object] = lambda _done: None,
        *,
        checksum: bool = True,
    ) -> OpenedSnapshot:
        manifest = backup.manifest
        consume = partial(
            unpack, manifest, self.keys.opening_keys, write, progress, checksum=checksum
        )
        try:
            opened = await self.store.read(backup.object_name, consume)
        except ArchiveError as error:
            raise error.about(backup.title) from None
        if manifest is None and not opened.has_checksum:
            self._warn(f"snapshot {backup.title}", Weakness.NO_CHECKSUM)
        return opened
