"""Has the log merged each minute, and takes a snapshot if it cannot be restored."""

from __future__ import annotations

from collections.abc import Callable

from attrs import define, field

from twisted.logger import Logger

from e2d.archive.names import ClusterFolder
from e2d.cluster.etcd_keys import LastSnapshot
from e2d.interfaces import StoreError
from e2d.snapshots.changes.upkeep import LogUpkeep
from e2d.snapshots.cluster_state import ClusterState
from e2d.snapshots.service import SnapshotService
from e2d.snapshots.taking import SnapshotTaker

UPKEEP_SECONDS = 60.0

_TIDYINGS = 2
"""After an upload, of which the second finds its minute ended. Then the store rests."""


@define(eq=False, repr=False)
class LogTidier:
    """:param folder: returns the cluster's folder if this node is responsible."""

    _upkeep: LogUpkeep
    _taker: SnapshotTaker
    _snapshots: SnapshotService
    _folder: Callable[[], ClusterFolder | None]
    _log: Logger
    _unreported: tuple[int, str] | None = field(default=None, init=False)
    _tidyings_left: int = field(default=_TIDYINGS, init=False)

    def note_upload(self) -> None:
        """The log in the store has changed."""
        self._tidyings_left = _TIDYINGS

    def note_gap(self, after: int, why: str) -> None:
        """It is logged once the store shows it: another node may have the changes."""
        if self._unreported is not None:
            after, _ = self._unreported  # report from the first gap on
        self._unreported = after, why

    async def turn(self) -> float:
        """Do what is due, and return the seconds until the next turn."""
        folder = self._folder()
        state = None if folder is None else await self._taker.observe()
        if state is None or (last := state.last_snapshot) is None:
            return UPKEEP_SECONDS
        # Members change without a revision, so only a snapshot has them.
        if not state.has_members_of(last):
            await self._snapshots.save()
        elif self._tidyings_left:
            failure = None
            try:
                await self._upkeep.tidy(state.folder, last.revision)
            except StoreError as error:  # the log must be examined all the same
                failure = error
            self._log_gaps()
            if why := await self._why_not_restorable(state, last):
                self._log.warn("Taking a new snapshot, because {why}", why=why)
                await self._snapshots.save()
            if failure is not None:
                raise failure
            self._tidyings_left -= 1
        return UPKEEP_SECONDS

    def _log_gaps(self) -> None:
        if self._unreported is None:
            return
        since, why = self._unreported
        for revision in (each for each in self._upkeep.gaps if each >= since):
            self._unreported = None
            self._log.warn(
                "The change log has a gap after revision {revision}, and continues with"
                " a new snapshot: {reason}",
                revision=revision,
                reason=why,
            )

    async def _why_not_restorable(
        self, state: ClusterState, last: LastSnapshot
    ) -> str | None:
        if state.unfound is None and not await self._taker.is_stored(last, state):
            return "the last snapshot is missing from the store"
        broken = await self._upkeep.examine(state.folder, last.revision)
        return broken and f"the change log in the store is broken: {broken}"
