"""Lists the store's backups for the status page, only while that page is open."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime

from attrs import define, evolve, field

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from e2d.advice import Advice, Command
from e2d.advice.problem import Problem
from e2d.archive.catalogue import Catalogue, StoredSnapshot
from e2d.archive.cluster_choice import Histories
from e2d.archive.errors import ArchiveError
from e2d.archive.names import ClusterFolder
from e2d.cluster.peers import own_lineage
from e2d.interfaces import ILoop, ISnapshotStore, StoreError
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.cluster_state import folder_of
from e2d.snapshots.reading.contents import LogRuns, contents_of
from e2d.snapshots.stores.listing import PAGE, all_catalogues
from e2d.status.timeline import RestorableSpan, StoredPoint, Timeline

REST_SECONDS = 5.0
REST_SECONDS_PER_OBJECT = 0.05
"""Seconds added to the pause between two listings, for each object in the store."""

MAX_PAGES = 10
"""
The maximum number of pages of the snapshot store's listing to read for the status page.

A cluster's backups are a few hundred files, unless the store forbids deleting old ones.
"""

PENDING_SECONDS = 1.0
"""Seconds for which a newly opened status page waits for the list of backups."""

HANG_SECONDS = 30.0
"""
Seconds after which an unfinished listing of the store is reported as hanging.

No second listing is started meanwhile.
"""


@define(eq=False, repr=False, kw_only=True)
class TimelineReader:
    """
    Caches the timeline of backups for the status page. Needs no etcd or quorum.

    :param on_change: called when the newest snapshot has changed or vanished. The rest
        of the status reads the store more rarely, and must not contradict the timeline.
    """

    _clock: IReactorTime
    _wall_clock: Callable[[], datetime]
    _store: ISnapshotStore
    _loop: ILoop
    _on_change: Callable[[], object] = lambda: None
    _log: Logger = field(factory=Logger)
    _timeline: Timeline = field(factory=Timeline, init=False)
    _began: float | None = field(default=None, init=False)
    _due: float | None = field(default=None, init=False)

    def current(self) -> Timeline:
        """Return the cached timeline of backups, and start a refresh if one is due."""
        now = self._clock.seconds()
        if self._began is None and (self._due is None or now >= self._due):
            self._began = now
            listing = Deferred.fromCoroutine(self._update())
            listing.addErrback(self._log_defect)  # type: ignore[unused-awaitable]
        if self._began is None:
            return self._timeline
        if now - self._began >= HANG_SECONDS:
            return evolve(self._timeline, problem=Problem("the store does not answer"))
        was_unwatched = self._due is None or self._began - self._due > REST_SECONDS
        is_pending = was_unwatched and now - self._began < PENDING_SECONDS
        return evolve(self._timeline, is_pending=is_pending)

    async def _update(self) -> None:
        runs = LogRuns()
        pages = objects = 0
        situation = self._loop.last_situation()
        observation = None if situation is None else situation.observation
        folder = (
            None
            if observation is None
            else folder_of(observation.keys, observation.status)
        )
        try:
            async for catalogue in all_catalogues(self._store):
                runs.add(catalogue)
                objects += (
                    len(catalogue.log)
                    + 2 * len(catalogue.snapshots)
                    + len(catalogue.unknown)
                )
                pages += 1
                if pages > MAX_PAGES:
                    raise StoreError(  # noqa: TRY301 - reported like the store's own
                        Advice(
                            f"the store has more than {MAX_PAGES * PAGE} objects, too"
                            " many for this page: use ",
                            Command("e2d snapshot list"),
                        )
                    )
            lineage = None if observation is None else own_lineage(observation)
            stored = (
                StoredSnapshot(name=name, stored_bytes=0) for name in runs.snapshots
            )
            catalogue = Catalogue(snapshots=tuple(stored), unfinished=(), unknown=())
            histories = Histories(contents_of(self._store, catalogue), folder)
            before = self._timeline
            self._timeline = await self._timeline_of(runs, histories.line_of(lineage))
            is_same = before.snapshots[-1:] == self._timeline.snapshots[-1:]
            if before.listed_at is None or not is_same:
                self._on_change()
        except (StoreError, ArchiveError) as error:
            self._timeline = evolve(self._timeline, problem=Problem.of(error))
        finally:
            self._began = None
            self._due = (
                self._clock.seconds() + REST_SECONDS + REST_SECONDS_PER_OBJECT * objects
            )

    async def _timeline_of(
        self, runs: LogRuns, folders: set[ClusterFolder]
    ) -> Timeline:
        spans = [
            RestorableSpan(
                generation=run.folder.generation,
                first_revision=base.revision,
                first_at=base.taken_at,
                last_revision=run.last,
                last_at=max(base.taken_at, run.ended_at),
            )
            async for base, run in runs.restorable(BackupStore(self._store).revision_of)
            if run.folder in folders
        ]
        snapshots = [
            StoredPoint(
                generation=name.folder.generation,
                revision=name.revision,
                taken_at=name.taken_at,
            )
            for name in runs.snapshots
            if name.folder in folders
        ]
        return Timeline(
            listed_at=self._wall_clock(), spans=tuple(spans), snapshots=tuple(snapshots)
        )

    def _log_defect(self, failure: Failure) -> None:
        bug = Problem("a bug in e2d", "see its log")
        self._timeline = evolve(self._timeline, problem=bug)
        self._log.failure("Could not list the snapshot store", failure=failure)
