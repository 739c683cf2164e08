"""Unpacks and checks a stored snapshot, and computes its hashes on other cores."""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Self

from e2d.archive.errors import ArchiveError, bad_snapshot
from e2d.archive.manifest import Manifest
from e2d.archive.packing import OpenedSnapshot, OpeningKeys, check_stored
from e2d.interfaces import BlockingReader
from e2d.snapshots.stores.objects import pieces_of

_MAX_PIECES = 8
"""How many pieces may wait. Those of a snapshot have at most 1 MiB."""


def unpack(
    manifest: Manifest | None,
    keys: OpeningKeys,
    write: Callable[[bytes], object],
    progress: Callable[[int], object],
    reader: BlockingReader,
    *,
    checksum: bool,
) -> OpenedSnapshot:
    """
    Write the snapshot in a stored object, and compare it with its manifest. Blocks.

    :param checksum: False if the caller checks etcd's checksum itself.
    :raises ArchiveError: it is damaged, or can't be opened.
    """
    with ThreadedHash() as stored, ThreadedHash() as plain:
        pieces = pieces_of(reader)
        if manifest is not None:
            size = manifest.stored_bytes
            pieces = check_stored(pieces, size, manifest.stored_sha256, stored)
        wrapped = () if manifest is None else manifest.keys
        opened = OpenedSnapshot(pieces, keys, wrapped, plain if checksum else None)
        done = 0
        for piece in opened:
            done += len(piece)
            if manifest is not None and done > manifest.snapshot_bytes:
                raise _manifest_mismatch("more bytes")
            write(piece)
            progress(done)
    if manifest is not None and done < manifest.snapshot_bytes:
        raise _manifest_mismatch("fewer bytes")
    if manifest is not None and opened.revision != manifest.revision:
        raise _manifest_mismatch(f"revision {opened.revision}")
    return opened


def _manifest_mismatch(content: str) -> ArchiveError:
    return bad_snapshot(f"does not match its manifest: it holds {content}")


class ThreadedHash:
    """A SHA-256 with a thread of its own, which lasts for a ``with`` block."""

    def __init__(self) -> None:
        self._hash = hashlib.sha256()
        self._thread = ThreadPoolExecutor(1, "hash")
        self._waiting = deque[Future[None]]()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self._thread.shutdown(cancel_futures=True)

    def update(self, data: bytes | memoryview, /) -> None:
        """Add bytes that will not change. Blocks while the queue is full."""
        if len(self._waiting) >= _MAX_PIECES:
            self._waiting.popleft().result()
        self._waiting.append(self._thread.submit(self._hash.update, data))

    def copy(self) -> hashlib._Hash:
        """Wait until all bytes are hashed, and return an ordinary hash of them."""
        while self._waiting:
            self._waiting.popleft().result()
        return self._hash.copy()
