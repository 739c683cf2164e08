"""Copies objects between two stores, with every check that needs no secret key."""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from functools import partial

from attrs import define, field

from twisted.internet.defer import Deferred, DeferredSemaphore
from twisted.internet.interfaces import IReactorFromThreads
from twisted.internet.threads import blockingCallFromThread

from e2d.advice.problem import Problem
from e2d.archive.change_log import LogName
from e2d.archive.errors import ArchiveError
from e2d.archive.manifest import Manifest
from e2d.archive.names import SnapshotName
from e2d.archive.packing import check_stored
from e2d.interfaces import BlockingReader, ISnapshotStore, IUpload, StoreError
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.change_log import LogReader
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.stores.adapters import AdaptedUpload
from e2d.snapshots.stores.objects import exists, keys_in, pieces_of

HELD_BYTES = 8 * 1024 * 1024
"""The size in bytes up to which an object is copied in memory, and not streamed."""

_STREAM_WEIGHT = 4
"""How many in-memory transfers need about as much memory as one streamed transfer."""

type Check = Callable[[Iterator[bytes]], Iterator[bytes]]
"""
A filter that yields an object's chunks, and raises `ArchiveError` on damage, perhaps
only after the last chunk.
"""


async def read_manifest(
    store: ISnapshotStore, name: SnapshotName
) -> tuple[bytes, Manifest]:
    """A snapshot's manifest, as stored and decoded. Raises `ArchiveError`."""
    stored = await BackupStore(store).manifest_file(name)
    manifest = stored.decode()
    if manifest.name != str(name):
        raise ArchiveError("its manifest belongs to another snapshot")
    if manifest.replacement is not None:
        manifest = manifest.settled(await keys_in(store, name.snapshot))
    return stored.content, manifest


def snapshot_check(manifest: Manifest) -> Check:
    """
    Return a filter that checks a snapshot's size and SHA-256 against its manifest.
    """
    size = manifest.stored_bytes
    sha256 = manifest.stored_sha256
    return partial(check_stored, size=size, sha256=sha256)


def log_check(store: ISnapshotStore, name: LogName, after: int = 0) -> Check:
    """
    Return a filter that checks a log object, and passes on the segments that end after
    revision ``after``.
    """

    def check(pieces: Iterator[bytes]) -> Iterator[bytes]:
        for segment in LogReader(store, SnapshotKeys()).segments(name, pieces):
            if segment.header.end.revision > after:
                yield segment.head
                yield from segment.payload.pieces

    return check


@define(eq=False, repr=False, kw_only=True)
class Transfers:
    """
    Copies single backup objects from one snapshot store to another, and verifies them.

    The methods raise `StoreError` and `ArchiveError`.

    :param at_once: how many objects are read at a time, and how many are written.
    :param is_overwritten: tells whether the named object in the target has overwritten
        the version that the source has. Such an object counts as damaged.
    :param limit: wraps an upload to limit its rate.
    :ivar progress: called with ``read_bytes``, the number of bytes read so far.
    :ivar warnings: what the operator should know, although copying goes on.
    """

    source: ISnapshotStore
    target: ISnapshotStore
    at_once: int
    _reactor: IReactorFromThreads
    is_overwritten: Callable[[str], Awaitable[bool]] | None = None
    limit: Callable[[IUpload], IUpload] = lambda upload: upload
    progress: Callable[[int], None] = lambda _done: None
    read_bytes: int = field(default=0, init=False)
    warnings: list[Problem] = field(factory=list, init=False)
    _reads: DeferredSemaphore = field(init=False)
    _streams: DeferredSemaphore = field(init=False)
    _aborts: list[Deferred[None]] = field(factory=list, init=False)

    def __attrs_post_init__(self) -> None:
        self._reads = DeferredSemaphore(self.at_once)
        self._streams = DeferredSemaphore(max(1, self.at_once // _STREAM_WEIGHT))

    async def verify(self, name: str, check: Check) -> None:
        """
        Raise `ArchiveError` if the target's object is overwritten or fails ``check``.
        """
        if self.is_overwritten and await self.is_overwritten(name):
            raise ArchiveError("it was overwritten")
        await self.target.read(name, lambda reader: deque(check(pieces_of(reader)), 0))

    async def read(self, name: str, check: Check) -> bytes:
        """Read a small object of the source store into memory, and check it."""

        def consume(reader: BlockingReader) -> bytes:
            content = bytearray()
            for piece in check(pieces_of(reader)):
                content += piece
                if len(content) > HELD_BYTES:
                    raise ArchiveError("it is larger than the listing said")
            return bytes(content)

        async with self._reads:
            content = await self.source.read(name, consume)
        self._count(content)
        return content

    async def write(self, name: str, content: bytes, *, replace: bool) -> None:
        """
        Write a small object to the target store.

        Without ``replace``, the store is asked to write it only if it does not exist.
        An object may exist although the store's listing lacked it.
        """
        if replace:
            await self.target.write(name, content)
        else:
            await self.target.create(name, content)

    async def copy(self, name: str, size: int, check: Check, *, replace: bool) -> None:
        """
        Copy an object of any size to the target store, where it appears only if its
        content passes ``check``.
        """
        if size <= HELD_BYTES:
            await self.write(name, await self.read(name, check), replace=replace)
        elif replace or not await exists(self.target, name):
            async with self._streams:
                await self._stream(name, size, check)

    async def _stream(self, name: str, size: int, check: Check) -> None:
        upload = await self.target.upload(name, size)
        if self._streams.limit > 1:
            AdaptedUpload(upload).widen()
        try:
            await self._fill(self.limit(upload), name, check)
            await upload.complete()
        except BaseException:
            # Not awaited here, where the failure of another transfer would cancel it.
            self._aborts.append(Deferred.fromCoroutine(upload.abort()))
            raise

    async def _fill(self, upload: IUpload, name: str, check: Check) -> None:
        has_ended = False

        async def write(piece: bytes) -> None:
            if has_ended:
                raise StoreError("the copy was cancelled")
            await upload.write(piece)
            self._count(piece)

        def consume(reader: BlockingReader) -> StoreError | None:
            for piece in check(pieces_of(reader)):
                try:
                    _ = blockingCallFromThread(self._reactor, write, piece)
                except StoreError as error:
                    return error  # the source must not take it for its own
            return None

        try:
            if error := await self.source.read(name, consume):
                raise error
        finally:
            has_ended = True

    async def close(self) -> None:
        """Wait until the unfinished uploads of a copy between stores are removed."""
        while self._aborts:
            await self._aborts.pop()

    def warn(self, text: str) -> None:
        """Add a remark about the source store to ``warnings``."""
        self.warnings.append(Problem(f"{self.source.url}: {text}"))

    def _count(self, content: bytes) -> None:
        self.read_bytes += len(content)
        self.progress(self.read_bytes)
