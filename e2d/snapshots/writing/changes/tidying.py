"""Schedules the change log's upkeep, and takes a snapshot if the log is broken."""

from __future__ import annotations

from collections.abc import Callable

from attrs import define, field

from twisted.logger import Logger

from e2d.archive.names import ClusterFolder
from e2d.cluster.backups.scheduling import Reason
from e2d.cluster.etcd_keys import LastSnapshot
from e2d.interfaces import StoreError
from e2d.snapshots.reading.cluster_state import ClusterState
from e2d.snapshots.writing.changes.upkeep import LogUpkeep
from e2d.snapshots.writing.scheduler import SnapshotService
from e2d.snapshots.writing.taking import SnapshotTaker

UPKEEP_SECONDS = 60.0
"""Seconds between two rounds of merging and checking the change log."""

_TIDYINGS_PER_UPLOAD = 2
"""
How many times the stored change log is merged and checked after an upload, before this
work pauses until the next upload.

Objects can be merged only once the minute of their upload has ended, which it has by
the second time.
"""


@define(eq=False, repr=False)
class LogTidier:
    """
    Merges the change log each minute, and takes a snapshot if the log is broken.

    :param folder: returns the cluster's folder if this node writes the change log, else
        None.
    """

    _upkeep: LogUpkeep
    _taker: SnapshotTaker
    _snapshots: SnapshotService
    _folder: Callable[[], ClusterFolder | None]
    _log: Logger
    _unreported: tuple[int, str] | None = field(default=None, init=False)
    _tidyings_left: int = field(default=_TIDYINGS_PER_UPLOAD, init=False)

    def note_upload(self) -> None:
        """
        Schedule more merging and checking of the change log, since an upload has
        extended it.
        """
        self._tidyings_left = _TIDYINGS_PER_UPLOAD

    def note_gap(self, after: int, reason: str) -> None:
        """
        Remember why this node failed to record etcd's changes after the revision
        ``after``, for a later warning.

        The warning is given only once the change log in the store shows a gap, since
        another node may have recorded those changes.
        """
        if self._unreported is not None:
            after, _ = self._unreported  # report from the first gap on
        self._unreported = after, reason

    async def turn(self) -> float:
        """
        Merge the change log, and take a snapshot if the log is broken or etcd's members
        have changed.

        :return: the seconds until this is due again.
        """
        folder = self._folder()
        state = None if folder is None else await self._taker.observe()
        if state is None or (last := state.last_snapshot) is None:
            return UPKEEP_SECONDS
        # Members change without a revision, so only a snapshot has them.
        if not state.has_members_of(last):
            await self._snapshots.request(Reason.MEMBERS)
        elif self._tidyings_left:
            failure = None
            try:
                await self._upkeep.tidy(state.folder, last.revision)
            except StoreError as error:  # the log must be examined all the same
                failure = error
            self._log_gaps()
            await self._keep_restorable(state, last)
            if failure is not None:
                raise failure
            self._tidyings_left -= 1
        return UPKEEP_SECONDS

    def _log_gaps(self) -> None:
        if self._unreported is None:
            return
        since, reason = self._unreported
        for revision in (gap for gap in self._upkeep.gaps if gap >= since):
            self._unreported = None
            self._log.warn(
                "The change log has a gap after revision {revision}, and continues with"
                " a new snapshot: {reason}",
                revision=revision,
                reason=reason,
            )

    async def _keep_restorable(self, state: ClusterState, last: LastSnapshot) -> None:
        if state.unfound is None and not await self._taker.is_stored(last, state):
            await self._snapshots.request(Reason.MISSING)
        elif broken := await self._upkeep.examine(state.folder, last.revision):
            self._log.warn(
                "Taking a new snapshot, because the change log in the store is broken:"
                " {why}",
                why=broken,
            )
            await self._snapshots.request(Reason.BROKEN_LOG)
