"""
The *spool*: keeps segments in the data directory until they are uploaded.

The files are not synced: a segment is no backup before it is in the store, and after a
power cut etcd still has the changes.

If the disk has no room to spare, segments wait in memory, so recording goes on as long
as the uploads keep up. While a segment is in memory, later ones are not written to disk
either: a crash would leave a gap before them.

All methods of `Spool` block. `Uploader` joins waiting segments into one upload.
"""

from __future__ import annotations

import errno
import os
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from math import inf
from tempfile import SpooledTemporaryFile
from typing import IO

from attrs import define, evolve, field, frozen

from twisted.internet.interfaces import IReactorTime

from e2d.archive.errors import ArchiveError
from e2d.archive.recipients import Passphrase
from e2d.archive.segments import HELD_BYTES, PIECE_BYTES, Header, Segment, read_segments
from e2d.interfaces import ISnapshotStore, StoreError
from e2d.snapshots.reading.change_log import name_of
from e2d.snapshots.stores.objects import completing
from e2d.snapshots.stores.stalls import unanswered
from e2d.support.deadlines import finishes_within
from e2d.support.files import NoRoom, RunInPool, open_regular, require_room, spare_bytes

MARGIN_BYTES = 64 * 1024 * 1024
"""
Bytes of disk, beyond etcd's reserve, that the spool leaves free.

Etcd can then add one more WAL file before the spool has to be deleted.
"""

UPLOAD_BYTES = 8 * 1024 * 1024
"""The maximum size of one upload. A larger segment is sent in pieces."""

UPLOAD_SECONDS = 5.0
UPLOAD_BYTES_PER_SECOND = 100_000
"""
The slowest expected upload rate, from which an upload's timeout is computed.

The timeout also includes `UPLOAD_SECONDS`, doubled for each further attempt. The S3
client would wait a minute for a connection that has died.
"""


@frozen
class Spooled:
    """
    A segment of the change log that waits to be uploaded.

    :param has_new_keys: whether the previous segment may be encrypted with other keys.
    :param in_memory: whether the disk had no room for the segment.
    :param queued_at: when it began to wait, on the reactor's clock.
    """

    header: Header
    size_bytes: int
    has_new_keys: bool = False
    in_memory: bool = False
    queued_at: float = -inf


_NAME = re.compile(r"(last-)?[0-9]{6,}-[0-9]{20}")
"""The name of a segment's file. A mounted or linked directory may have other files."""


@frozen
class Spool:
    """
    A local directory for the segments that await upload.

    :param directory: is made when it is needed; its parent exists.
    :param prefix: starts the file names of a second instance that shares the directory.
        `load` deletes such files.
    """

    directory: str
    _prefix: str = ""
    _held: dict[str, list[bytes]] = field(factory=dict, init=False)

    def load(self) -> list[Spooled]:
        """
        Load, in order, the change log segments that an earlier e2d process left on
        disk.

        The first damaged file and all later files are deleted.
        """
        try:
            names = sorted(filter(_NAME.fullmatch, os.listdir(self.directory)))
        except FileNotFoundError:
            return []
        segments: list[Spooled] = []
        for name in names:
            segment = self._load(name)
            if segment is None:
                break
            has_same_keys = (
                bool(segments) and segments[-1].header.keys == segment.header.keys
            )
            segments.append(evolve(segment, has_new_keys=not has_same_keys))
        for name in names[len(segments) :]:
            os.unlink(os.path.join(self.directory, name))
        return segments

    def draft(self) -> IO[bytes]:
        """Open a temporary file for a segment's payload. A write may raise `NoRoom`."""
        return _Draft(self._volume())

    def add(
        self,
        segment: Segment,
        signing_key: bytes | None,
        passphrase: Passphrase | None = None,
    ) -> Spooled:
        """
        Sign a change log segment and queue it for upload: on disk, or in memory if the
        disk is too full.

        :raises NoRoom: it fits neither on the disk nor into memory.
        """
        header = segment.header
        size = segment.payload.size_bytes
        path = self._path(header)
        pieces = segment.encode(signing_key, passphrase)
        if self._held or spare_bytes(self._volume()) < size + MARGIN_BYTES:
            if size > HELD_BYTES:
                raise NoRoom(errno.ENOSPC, "the disk is nearly full")
            self._held[path] = held = list(pieces)
            return Spooled(header, sum(map(len, held)), in_memory=True)
        with suppress(FileExistsError):
            os.mkdir(self.directory, 0o700)
        try:
            with open(path, "wb", opener=open_regular) as file:
                file.writelines(pieces)
                return Spooled(header, file.tell())
        except BaseException:  # the next start would delete all that is behind it
            self.remove([Spooled(header, size)])
            raise

    def must_give_way(self) -> bool:
        """
        Whether the spool must be deleted, since the disk has less free space than is
        reserved for etcd.
        """
        return spare_bytes(self._volume()) < 0

    def read(self, segments: Sequence[Spooled]) -> Iterator[bytes]:
        """Yield the bytes of change log segments that await upload as one object."""
        for segment in segments:
            path = self._path(segment.header)
            yield from self._held.get(path) or _read(path)

    def remove(self, segments: Sequence[Spooled]) -> None:
        """
        Delete change log segments from the local spool, where they awaited upload.
        """
        for segment in segments:
            self._held.pop(self._path(segment.header), None)
            with suppress(FileNotFoundError):
                os.unlink(self._path(segment.header))

    def _load(self, name: str) -> Spooled | None:
        path = os.path.join(self.directory, name)
        try:
            [segment] = read_segments(_read(path), lambda *_: None)
        except (ArchiveError, ValueError):
            return None
        is_in_place = self._path(segment.header) == path
        return Spooled(segment.header, os.path.getsize(path)) if is_in_place else None

    def _volume(self) -> str:
        """
        An existing directory on the spool's file system: its own, which may be a mount
        point, or else its parent.
        """
        exists = os.path.isdir(self.directory)
        return self.directory if exists else os.path.dirname(self.directory)

    def _path(self, header: Header) -> str:
        name = f"{header.folder.generation:06d}-{header.end.revision:020d}"
        return os.path.join(self.directory, self._prefix + name)


class _Draft(SpooledTemporaryFile[bytes]):
    """
    A buffer for a change log segment's payload: in memory while small, then a temporary
    file.
    """

    def __init__(self, directory: str) -> None:
        super().__init__(HELD_BYTES, dir=directory)
        self._directory = directory

    def write(self, data: bytes) -> int:  # type: ignore[override]
        """
        Append data to the payload of an unfinished segment.

        :raises NoRoom: the payload's copy in the spool would not fit on the disk.
        """
        if (size := self.tell() + len(data)) > HELD_BYTES:
            require_room(self._directory, size + MARGIN_BYTES)
        return super().write(data)


def _read(path: str) -> Iterator[bytes]:
    with open(path, "rb", opener=open_regular) as file:
        yield from iter(partial(file.read, PIECE_BYTES), b"")


def next_object(waiting: Sequence[Spooled]) -> list[Spooled]:
    """
    Select the segments to upload next, as one object.

    They are taken from the start of ``waiting``, up to a gap, a change of folder or of
    encryption or signing keys, or the size limit. The first is always included.
    """
    segments = [waiting[0]]
    size = waiting[0].size_bytes
    for segment in waiting[1:]:
        size += segment.size_bytes
        if size > UPLOAD_BYTES or not _follows(segments[-1], segment):
            break
        segments.append(segment)
    return segments


def _follows(before: Spooled, segment: Spooled) -> bool:
    previous = before.header
    header = segment.header
    is_next = (previous.folder, previous.end.revision) == (
        header.folder,
        header.start.revision,
    )
    return is_next and header.start.hash is not None and not segment.has_new_keys


@define(eq=False, repr=False)
class Uploader:
    """Uploads segments from the spool to the snapshot store."""

    _clock: IReactorTime
    _store: ISnapshotStore
    _spool: Spool
    _run_in_pool: RunInPool
    _first_seconds: float = UPLOAD_SECONDS
    _timeouts: int = field(default=0, init=False)

    async def write(self, segments: Sequence[Spooled]) -> None:
        """
        Upload consecutive segments as one object.

        :raises StoreError: the store failed, or did not answer in time.
        :raises OSError: a segment could not be read from the disk.
        """
        size = sum(segment.size_bytes for segment in segments)
        seconds = (
            self._first_seconds * 2**self._timeouts + size / UPLOAD_BYTES_PER_SECOND
        )
        if not await finishes_within(self._clock, seconds, self._write(segments, size)):
            self._timeouts += 1
            raise StoreError(unanswered(self._store.url))
        self._timeouts = 0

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
