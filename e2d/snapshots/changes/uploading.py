"""Stores segments that have waited, as one object."""

from __future__ import annotations

from collections.abc import Sequence

from attrs import define, field

from twisted.internet import defer
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from e2d.interfaces import ISnapshotStore, StoreError
from e2d.snapshots.changes.spool import Spool, Spooled
from e2d.snapshots.log_reading import name_of
from e2d.snapshots.stores.objects import completing
from e2d.support.files import RunInPool

UPLOAD_BYTES = 8 * 1024 * 1024
"""Segments are uploaded together up to this size. A larger one goes in pieces."""

UPLOAD_SECONDS = 5.0
UPLOAD_BYTES_PER_SECOND = 100_000
"""An upload is begun again after the time of both; the seconds double for each further
attempt. The client of S3 would wait a minute for a connection that has died."""


def next_object(waiting: Sequence[Spooled]) -> list[Spooled]:
    """The first segment, and those behind it that may share its object."""
    segments, size = [waiting[0]], waiting[0].size_bytes
    for each in waiting[1:]:
        size += each.size_bytes
        if size > UPLOAD_BYTES or not _follows(segments[-1], each):
            break
        segments.append(each)
    return segments


def _follows(before: Spooled, segment: Spooled) -> bool:
    one, other = before.header, segment.header
    is_next = (one.folder, one.end.revision) == (other.folder, other.start.revision)
    return is_next and other.start.hash is not None and not segment.has_new_keys


@define(eq=False, repr=False)
class Uploader:
    """Copies segments from the spool to the store."""

    _clock: IReactorTime
    _store: ISnapshotStore
    _spool: Spool
    _run_in_pool: RunInPool
    _seconds: float = field(default=UPLOAD_SECONDS, init=False)

    async def write(self, segments: Sequence[Spooled]) -> None:
        """:raises StoreError: it failed; ``OSError`` if the spool did."""
        size = sum(each.size_bytes for each in segments)
        seconds = self._seconds + size / UPLOAD_BYTES_PER_SECOND
        writing = Deferred.fromCoroutine(self._write(segments, size))
        try:
            await writing.addTimeout(seconds, self._clock)
        except defer.TimeoutError:
            self._seconds *= 2
            raise StoreError(f"{self._store.url} does not answer") from None
        self._seconds = UPLOAD_SECONDS

    async def _write(self, segments: Sequence[Spooled], size: int) -> None:
        name = str(name_of(segments[0].header, segments[-1].header))
        pieces = self._spool.read(segments)
        if size <= UPLOAD_BYTES:
            content = await self._run_in_pool(lambda: b"".join(pieces))
            await self._store.write(name, content)
        else:
            async with completing(await self._store.upload(name, size)) as upload:
                while piece := await self._run_in_pool(lambda: next(pieces, b"")):
                    await upload.write(piece)
