"""
Measures the age of an object in a bucket, by writing a new object beside it.

Only the times that the store gave to the two objects are compared. The ``Date`` of a
response would need no write, but a proxy such as nginx replaces it with its own time.
"""

from __future__ import annotations

import posixpath
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import datetime

from e2d.archive.names import CLOCK_NAME
from e2d.interfaces import ISnapshotStore, ObjectMissing, StoreError

_ATTEMPTS = 3
"""How often the new object is written, since another node may remove it too early."""


async def measure_age(
    store: ISnapshotStore,
    name: str,
    modified_at: Callable[[str], Awaitable[datetime | None]],
) -> float | None:
    """
    Return a lower bound on an object's age in seconds; None if it is not known.

    All nodes use one name for the new object, so a store that forbids removals keeps
    only one.

    :param modified_at: asks for an object's ``Last-Modified``, in whole seconds.
    :raises StoreError: the store failed, is read-only, or has no such object.
    """
    # This comes first, so that nothing is ever written to an empty store.
    if (written_at := await modified_at(name)) is None:
        return None
    clock = posixpath.join(posixpath.dirname(name), CLOCK_NAME)
    for _ in range(_ATTEMPTS):
        await store.write(clock, b"\n")
        try:
            now_at = await modified_at(clock)
        except ObjectMissing:
            continue
        with suppress(StoreError):
            await store.remove(clock)
        return None if now_at is None else (now_at - written_at).total_seconds() - 1
    return None
