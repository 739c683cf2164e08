"""Computes SHA-256 on another core, while the caller prepares the next bytes."""

from __future__ import annotations

import hashlib
from collections import deque
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Self

_MAX_PIECES = 8
"""How many pieces may wait. Those of a snapshot have at most 1 MiB."""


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
