"""Finds out who asked for each listed snapshot, what keeps it, and its last drill."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import timedelta
from typing import TYPE_CHECKING

from attrs import Factory, define, evolve

from e2d.archive.catalogue import Catalogue, StoredSnapshot
from e2d.archive.names import SnapshotName
from e2d.archive.retention import keeping_rules
from e2d.interfaces import ISnapshotStore, StoreError
from e2d.snapshots.reading.marks import Mark, read_marks_of
from e2d.snapshots.restoring.drill.history import PastDrill, past_drills

if TYPE_CHECKING:
    from e2d.snapshots.writing.pruning import Pruner

WHO = {True: "operator", False: "e2d", None: "?"}
"""The word in a table for whether something was done by hand."""

KEEP = "keep"
"""The reason for a snapshot whose mark is in force."""

_MAX_EXAMINED = 20
"""
How many of the newest expired snapshots are examined, beside those that passed a drill.

Each may take a request, and a store that denies removals has any number of them.
"""


@define
class Details:
    """
    What ``e2d snapshot list`` shows of one snapshot.

    :ivar kept_by: the reasons why it stays. None if they are not known.
    :ivar drill: its last drill, if that is known.
    """

    stored: StoredSnapshot
    mark: Mark | None = None
    kept_by: list[str] | None = Factory(list)
    drill: PastDrill | None = None

    @property
    def by_hand(self) -> bool | None:
        """Whether an operator saved the snapshot; None if its mark is unreadable."""
        if self.mark is None:
            return None if self.stored.is_marked else False
        return None if self.mark.damage else self.mark.is_saved


@define(eq=False, repr=False)
class DetailReader:
    """
    Reads the details of snapshots. A failure of the store only leaves some unknown.

    :param outline: the newest backups of each cluster in the store, or all.
    :ivar problem: the first such failure.
    """

    _store: ISnapshotStore
    _pruner: Pruner
    _outline: Catalogue
    problem: StoreError | None = None

    async def read(self, snapshots: Sequence[StoredSnapshot]) -> list[Details]:
        """The details of all snapshots of one cluster, which come oldest first."""
        found = {stored.name: Details(stored) for stored in snapshots}
        try:
            marked = (stored.name for stored in snapshots if stored.is_marked)
            for mark in await read_marks_of(self._store, marked):
                found[mark.snapshot].mark = mark
            await self._add_drills(found)
            reasons = await self._reasons(found)
        except StoreError as error:
            self.problem = self.problem or error
            return [evolve(details, kept_by=None) for details in found.values()]
        return [evolve(found[name], kept_by=reasons.get(name)) for name in found]

    async def _add_drills(self, found: dict[SnapshotName, Details]) -> None:
        oldest = min(found, key=lambda name: name.taken_at)
        since = oldest.taken_at - timedelta(days=1)  # the clocks of nodes may differ
        drills, _unread = await past_drills(self._store, oldest.folder, since)
        last = {drill.version: drill for drill in drills if not drill.of_copy}
        for name, details in found.items():
            if at := details.stored.verified_at:
                details.drill = PastDrill(at=at, passed=True, version=name.version)
            details.drill = last.get(name.version, details.drill)

    async def _reasons(
        self, found: dict[SnapshotName, Details]
    ) -> dict[SnapshotName, list[str]]:
        """Why each snapshot stays, if that is known, by the steps of `Pruner.prune`."""
        folder = max(found).folder
        if self._outline.has_later(folder.lineage, folder.generation):
            reasons = {name: ["old generation"] for name in found}
        else:
            reasons = await self._retained(found)
        others = [*found, *(stored.name for stored in self._outline.snapshots)]
        for name, details in found.items():
            mark = details.mark
            if mark and mark.is_in_force(others):
                reasons[name].insert(0, KEEP)
            elif mark:
                try:
                    if await self._is_in_doubt(mark, is_kept=bool(reasons[name])):
                        reasons[name].insert(0, "damaged or unsigned mark")
                except StoreError as error:
                    self.problem = self.problem or error
                    del reasons[name]
        return reasons

    async def _is_in_doubt(self, mark: Mark, *, is_kept: bool) -> bool:
        """Check a signature only where it matters: that takes keys, and time."""
        if is_kept:
            return mark.damage is not None
        return await self._pruner.marks.doubt(mark, needs_keys=True) is not None

    async def _retained(
        self, found: dict[SnapshotName, Details]
    ) -> dict[SnapshotName, list[str]]:
        newest = max(found)
        snapshots = tuple(details.stored for details in found.values())
        catalogue = evolve(self._outline, snapshots=snapshots)
        reasons = keeping_rules(catalogue, newest.folder, self._pruner.policy)
        if all(reasons.values()):
            return reasons
        needed = await self._pruner.needed_by_log(newest.folder)
        for name in found.keys() & {*needed.bases, needed.next_base}:
            reasons[name] = reasons[name] or ["change log"]
        expired = [name for name in reversed(found) if not reasons[name]]
        examined = [
            name
            for index, name in enumerate(expired)
            if index < _MAX_EXAMINED or found[name].drill
        ]
        spared = await self._pruner.spared(newest, examined)
        return reasons | {name: [reason] for name, reason in spared.items()}
