"""
Checks the conditions about backups in the snapshot store for which ``e2d wait`` can
wait.
"""

from __future__ import annotations

from attrs import frozen

from twisted.internet.interfaces import IReactorTime

from e2d.advice import quoted
from e2d.interfaces import (
    ClusterChangeRefused,
    ISnapshotStore,
    SnapshotFailed,
    StoreError,
)
from e2d.model import NewestBackup, StoreState
from e2d.snapshots.reading.polling import StoreCheck
from e2d.snapshots.stores.adapters import try_upload
from e2d.snapshots.writing.duties import SnapshotDuties
from e2d.snapshots.writing.taking import SnapshotTaker
from e2d.status.document import BackupGoal, WaitAnswer

_RECENT_SECONDS = 30.0
"""
The maximum age, in seconds, of a read of the snapshot store that ``e2d wait`` accepts
as proof that this node can read the backups.
"""


@frozen
class BackupChecks:
    """
    Checks the conditions of ``e2d wait`` that concern backups.

    Each check reads the store itself, so it works on any node.
    """

    _clock: IReactorTime
    _duties: SnapshotDuties
    _taker: SnapshotTaker
    _store_check: StoreCheck
    _store: ISnapshotStore

    async def backed_up(self, goal: BackupGoal | None, waited: float) -> WaitAnswer:
        """
        Check once, for ``e2d wait``, whether a restore from the backups would reach an
        etcd revision.

        :param goal: the awaited revision, as the previous check returned it; None for
            etcd's present revision.
        :param waited: seconds since the command began.
        :raises ClusterChangeRefused: the cluster's backups moved to another folder
            during the wait, as after a restore.
        """
        if not self._duties.serves():
            reason = "etcd does not serve e2d on this node; see " + quoted("status")
            return WaitAnswer(reason, goal)
        try:
            state = await self._taker.observe()
        except SnapshotFailed as error:
            return WaitAnswer(str(error), goal)
        if goal is None:
            # The record of a snapshot raises the revision, but needs no backup.
            last = None if state.changed else state.last_snapshot
            goal = BackupGoal(str(state.folder), (last or state).revision)
        if goal.folder != str(state.folder):
            raise ClusterChangeRefused(
                "the cluster was restored during the wait, and may have lost revision"
                f" {goal.revision}: check the latest writes"
            )
        newest = self._newest(waited)
        if isinstance(newest, str):
            return WaitAnswer(newest, goal)
        if not newest.source.name.startswith(f"{goal.folder}/"):
            return WaitAnswer("the newest backup is of another generation", goal)
        if (newest.revision or 0) < goal.revision:
            reason = f"the store has revision {newest.revision} of {goal.revision}"
            return WaitAnswer(reason, goal)
        return WaitAnswer(None, goal)

    async def store_problem(self) -> str | None:
        """Why this node cannot read the newest backup, or begin an upload."""
        newest = self._newest(_RECENT_SECONDS)
        if isinstance(newest, str):
            return newest
        try:
            await try_upload(self._store, "e2d-wait")
        except StoreError as error:
            return "cannot write to the snapshot store: " + str(error)
        return None

    def _newest(self, max_age: float) -> NewestBackup | str:
        """The backup that a restore would take, or why that is not known."""
        answer = self._store_check.current_answer(max_age=0.0)
        if answer is not None and answer.state is StoreState.UNCLEAR:
            return "cannot read the snapshot store: " + answer.words
        if answer is None or self._clock.seconds() - answer.asked_at > max_age:
            return "the snapshot store has not answered yet"
        return answer.newest or answer.doubt or "the snapshot store has no backup"
