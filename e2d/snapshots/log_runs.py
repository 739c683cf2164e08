"""Finds the parts of change logs that can be restored, from a listing of the store."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial

from attrs import define, evolve, field

from e2d.archive.catalogue import Catalogue
from e2d.archive.change_log import LogName
from e2d.archive.history import Table, first_base
from e2d.archive.names import SnapshotName
from e2d.model import Revision
from e2d.snapshots.contents import answer

RevisionOf = Callable[[SnapshotName], Awaitable[Revision]]
"""Reads the revision of a snapshot, which may be higher than its name says."""


@define
class LogRuns:
    """Collects the parts of change logs that have no hole, from a listing in order."""

    runs: list[LogName] = field(factory=list)
    snapshots: deque[SnapshotName] = field(factory=lambda: deque(maxlen=10_000))

    def add(self, catalogue: Catalogue) -> None:
        """Take the next page of the listing."""
        self.snapshots += [each.name for each in catalogue.snapshots]
        for each in catalogue.log:
            run = each.name
            while self.runs and _touches(self.runs[-1], run):
                before = self.runs.pop()
                run = evolve(run, first=min(run.first, before.first))
            self.runs.append(run)

    async def restorable(
        self, revision_of: RevisionOf
    ) -> AsyncIterator[tuple[SnapshotName, LogName]]:
        """Each with its first snapshot: a part before that cannot be restored."""
        revisions = Table(revision_of)
        for run in self.runs:
            own = [each for each in self.snapshots if each.folder == run.folder]
            if base := await answer(partial(first_base, run, own, revisions)):
                yield evolve(base, revision=revisions[base]), run


def _touches(before: LogName, run: LogName) -> bool:
    return before.folder == run.folder and run.first <= before.last + 1
