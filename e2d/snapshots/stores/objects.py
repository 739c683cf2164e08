"""Reads the objects of a store, and writes large ones in pieces."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import asynccontextmanager
from io import BytesIO
from threading import Event

from attrs import define

from e2d.archive.manifest import MAX_MANIFEST_BYTES
from e2d.archive.sealing import ByteReader, WrappedKey, read_header
from e2d.interfaces import (
    BlockingReader,
    ISnapshotStore,
    IUpload,
    ObjectMissing,
    StoreError,
)
from e2d.support.files import RunInPool

_PIECE_BYTES = 1024 * 1024


def pieces_of(reader: BlockingReader) -> Iterator[bytes]:
    """Iterate over the rest of an object or a file in chunks. Blocks."""
    return iter(lambda: reader.read(_PIECE_BYTES), b"")


class PieceReader:
    """A `BlockingReader` that reads from an iterable of non-empty chunks."""

    def __init__(self, pieces: Iterable[bytes]) -> None:
        self.read = ByteReader(iter(pieces)).read_some


async def exists(store: ISnapshotStore, name: str) -> bool:
    """Whether an object can be read, whatever a listing says."""
    try:
        await store.read(name, lambda reader: reader.read(1))
    except ObjectMissing:
        return False
    return True


async def read_document(store: ISnapshotStore, name: str) -> bytes:
    """
    Read a small JSON object, such as a manifest; only its beginning if it is too long.

    :raises ObjectMissing: there is none.
    :raises StoreError: it could not be read.
    """
    return await store.read(
        name, lambda reader: read_up_to(reader, MAX_MANIFEST_BYTES + 1)
    )


async def keys_in(store: ISnapshotStore, name: str) -> tuple[WrappedKey, ...]:
    """
    Read the wrapped data keys from the header of an encrypted snapshot.

    Raises the same errors as `read_header`.
    """
    wrapped, _digest = await store.read(
        name, lambda reader: read_header(ByteReader(pieces_of(reader)))
    )
    return tuple(wrapped)


def read_up_to(reader: BlockingReader, limit: int) -> bytes:
    """Read ``limit`` bytes, or fewer if the reader ends first. Blocks."""
    content = BytesIO()
    while (left := limit - content.tell()) and (piece := reader.read(left)):
        content.write(piece)
    return content.getvalue()


@asynccontextmanager
async def completing(upload: IUpload) -> AsyncIterator[IUpload]:
    """Complete an upload after a block has written to it, or abort it on an error."""
    try:
        yield upload
        await upload.complete()
    except BaseException:
        await upload.abort()
        raise


@define(eq=False, repr=False)
class _CancellableReader:
    """A reader that another thread can cancel."""

    _reader: BlockingReader
    _cancelled: Event

    def read(self, size: int) -> bytes:
        """Read up to ``size`` bytes; raise `StoreError` if reading was cancelled."""
        if self._cancelled.is_set():
            raise StoreError("reading from the snapshot store was cancelled")
        return self._reader.read(size)


async def read_in_pool[T](
    run_in_pool: RunInPool,
    open_reader: Callable[[], BlockingReader],
    consume: Callable[[BlockingReader], T],
) -> T:
    """
    Open an object and call ``consume`` with it, both in a thread; return the result.

    If the caller is cancelled, the next read in the thread fails and so ends it.
    """
    ended = Event()
    try:
        return await run_in_pool(
            lambda: consume(_CancellableReader(open_reader(), ended))
        )
    finally:
        ended.set()
