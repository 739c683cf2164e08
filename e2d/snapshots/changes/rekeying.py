"""Makes the segments of a change log open with other keys."""

from __future__ import annotations

from functools import cache
from tempfile import TemporaryFile

from e2d.archive.change_log import LogObject
from e2d.archive.sealing import WrappedKey
from e2d.archive.segments import Segment
from e2d.interfaces import ISnapshotStore
from e2d.snapshots.changes.reading import LogReader
from e2d.snapshots.keys import SnapshotKeys

_PIECE_BYTES = 1024 * 1024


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
