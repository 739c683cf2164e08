"""Makes snapshots and change logs open with other keys."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from functools import cache
from tempfile import TemporaryFile

from attrs import evolve, frozen

from e2d.archive.change_log import LogName, LogObject
from e2d.archive.errors import ArchiveError
from e2d.archive.manifest import encode_manifest
from e2d.archive.names import SnapshotName
from e2d.archive.sealing import WrappedKey
from e2d.archive.segments import Segment
from e2d.interfaces import ISnapshotStore, ObjectMissing
from e2d.snapshots.changes.reading import LogReader, list_log
from e2d.snapshots.fetching import SnapshotFetcher
from e2d.snapshots.keys import SnapshotKeys
from e2d.snapshots.listing import all_catalogues

_PIECE_BYTES = 1024 * 1024


@frozen
class Rekeyer:
    """
    Makes sealed snapshots open with other keys, by changing their manifests only.

    The snapshots themselves stay encrypted with the same data key. So the old keys
    still open them, together with an old manifest or the beginning of the snapshot.
    """

    _store: ISnapshotStore
    _fetcher: SnapshotFetcher
    _keys: SnapshotKeys

    async def rekey_all(self) -> tuple[list[str], list[str]]:
        """
        Call `rekey` for each backup in the store, and change the logs likewise.

        :return: the versions that were changed, and why others were not; newest first.
        :raises StoreError: the store refused, or did not answer.
        """
        changed, problems, seen = [], [], set[LogName]()
        async for catalogue in all_catalogues(self._store):
            for each in catalogue.snapshots:
                try:
                    if await self.rekey(each.name):
                        changed.append(each.name.version)
                except ArchiveError as error:
                    problems.append(str(error))
            problems += await self._rekey_log(catalogue.log, seen)
        # The writer may have merged objects that were not changed yet.
        for folder in sorted({each.folder for each in seen}):
            problems += await self._rekey_log(await list_log(self._store, folder), seen)
        return changed[::-1], problems[::-1]

    async def _rekey_log(
        self, listed: Iterable[LogObject], seen: set[LogName]
    ) -> list[str]:
        problems = []
        for part in (each for each in listed if each.name not in seen):
            seen.add(part.name)
            try:
                with suppress(ObjectMissing):  # it has been merged into another
                    await rekey_object(self._store, self._fetcher.log, self._keys, part)
            except ArchiveError as error:
                problems.append(str(error))
        return problems

    async def rekey(self, name: SnapshotName) -> bool:
        """
        Wrap the data key of a snapshot for the configured keys, and sign the manifest.

        :return: False if the snapshot is not sealed.
        :raises ArchiveError: none of our keys opens the snapshot.
        :raises StoreError: the store refused, or did not answer.
        """
        manifest = await self._fetcher.manifest(name)
        if not manifest.keys:
            return False
        try:
            key = self._keys.opening_keys.unwrap(manifest.keys)
        except ArchiveError as error:
            raise error.about(name.version) from None
        wrapped = tuple(each.wrap(key) for each in self._keys.recipients)
        changed = evolve(manifest, keys=wrapped)
        written = encode_manifest(changed, self._keys.signing_key)
        await self._store.write(name.manifest, written)
        return True


async def rekey_object(
    store: ISnapshotStore, reader: LogReader, keys: SnapshotKeys, part: LogObject
) -> None:
    """
    Write an object again, with its data keys wrapped for the configured keys.

    The payloads stay as they are. For a command: it blocks on a temporary file.

    :raises ArchiveError: it is damaged, or none of our keys opens it.
    :raises StoreError: the store refused, or did not answer.
    """

    @cache
    def wrap(key: bytes) -> tuple[WrappedKey, ...]:
        return tuple(each.wrap(key) for each in keys.recipients)

    with TemporaryFile() as file:

        def rewrite(segment: Segment) -> None:
            key = reader.data_key(segment.header)
            changed = segment if key is None else segment.with_keys(wrap(key))
            file.write(changed.encode(keys.signing_key))

        await reader.read(part.name, rewrite)
        upload = await store.upload(str(part.name), file.tell())
        try:
            file.seek(0)
            while piece := file.read(_PIECE_BYTES):
                await upload.write(piece)
            await upload.complete()
        except BaseException:
            await upload.abort()
            raise
