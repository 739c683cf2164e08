"""Waits until the change log in the store has a revision, whichever node writes it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from math import inf

from attrs import define, field

from twisted.internet import defer
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from e2d.archive.names import ClusterFolder
from e2d.interfaces import ISnapshotStore, StoreError
from e2d.snapshots.log_reading import any_object, list_log

POLL_SECONDS = 0.25

GRACE_SECONDS = 3.0
"""Beyond the interval. If the store is away, the spool has the changes by then."""

REST_SECONDS = 30.0
"""After a wait in vain there is none: a database that fills up cannot afford many."""


@define(eq=False, repr=False, kw_only=True)
class LogWait:
    """
    Lists the store until the log has come far enough.

    :param folder: returns the cluster's folder; None if no node writes the log.
    :param interval: seconds between two segments.
    """

    _clock: IReactorTime
    _store: ISnapshotStore
    _folder: Callable[[], ClusterFolder | None]
    _interval: float
    _rests_until: float = field(default=-inf, init=False)

    async def until_stored(self, revision: int) -> bool:
        """Wait for some seconds at most, and return whether the store has it."""
        folder = self._folder()
        if folder is None or self._clock.seconds() < self._rests_until:
            return False
        polling = Deferred.fromCoroutine(self._poll(folder, revision))
        try:
            await polling.addTimeout(self._interval + GRACE_SECONDS, self._clock)
        except defer.TimeoutError:
            self._rests_until = self._clock.seconds() + REST_SECONDS
            return False
        return True

    async def _poll(self, folder: ClusterFolder, revision: int) -> None:
        while True:
            with suppress(StoreError):
                if await list_log(self._store, folder, revision - 1, any_object):
                    return
            await deferLater(self._clock, POLL_SECONDS)
