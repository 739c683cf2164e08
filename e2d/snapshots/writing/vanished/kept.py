"""
Detects that a kept snapshot has vanished, also from an earlier generation.

The inventory has the versions of the kept snapshots. One that is released or pruned
leaves evidence: a mark that no longer keeps it, and then a note in ``pruned.json``.
"""

from __future__ import annotations

from attrs import define, field

from twisted.logger import Logger

from e2d.archive.catalogue import Catalogue
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.cluster.backups.inventory import Inventory
from e2d.interfaces import ISnapshotStore
from e2d.snapshots.reading.marks import read_marks_of
from e2d.snapshots.reading.outline import catalogue_in
from e2d.snapshots.stores.listing import MAX_CHECKED, first_snapshots
from e2d.snapshots.writing.pruning import is_whole, pruned_by_command


@define(eq=False, repr=False)
class KeptCheck:
    """
    Compares the inventory's kept snapshots with the store.

    :ivar _names: those of the last look, to ask for one that a listing lacks.
    :ivar _limits: why the last look did not cover all kept snapshots.
    """

    _store: ISnapshotStore
    _names: set[SnapshotName] = field(factory=set, init=False)
    _limits: list[str] = field(factory=list, init=False)

    async def compare(self, old: Inventory, own: Catalogue) -> Inventory:
        """
        Return the inventory with the snapshots that are kept now, or are lost.

        :param own: the listing of the inventory's folder.
        :raises StoreError: the store did not answer.
        """
        listings, limits = await self._earlier(old.folder)
        listings[old.folder] = own
        listed = {one.name for page in listings.values() for one in page.snapshots}
        names = self._names.union(*(page.marks for page in listings.values()))
        kept, released = set(), set()
        for mark in await read_marks_of(self._store, names):
            name = mark.snapshot
            if not (mark.damage or mark.is_in_force(listed)):
                released.add(name.version)
            elif name in listed or await is_whole(self._store, name):
                kept.add(name)
        self._names = kept
        versions = [name.version for name in sorted(kept)]
        lost = set(old.kept).difference(versions, released)
        for folder in listings if lost else ():
            lost.difference_update(await pruned_by_command(self._store, folder))
        new = old.with_kept(versions, lost)
        if not lost and len(new.kept) < len(kept):
            limits.append(f"only {len(new.kept)} of the {len(kept)} are checked")
        self._log(limits)
        return new

    async def _earlier(
        self, own: ClusterFolder
    ) -> tuple[dict[ClusterFolder, Catalogue], list[str]]:
        """List the earlier generations, and say which were not listed whole."""
        listings, limits = {}, []
        if own.generation > 1:
            whole = await catalogue_in(self._store)
            for folder in sorted(whole.seen.union(whole.folders)):
                if folder.lineage == own.lineage and folder < own:
                    listings[folder], is_all = await first_snapshots(
                        self._store, folder
                    )
                    if not is_all:
                        limits.append(
                            f"only the first {MAX_CHECKED} snapshots of generation"
                            f" {folder.generation} are listed"
                        )
        return listings, limits

    def _log(self, limits: list[str]) -> None:
        if limits and limits != self._limits:
            why = "; ".join(limits)
            Logger().warn("A kept snapshot may vanish unnoticed: {why}", why=why)
        self._limits = limits
