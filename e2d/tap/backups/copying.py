"""Makes the parts that copy backups to a second store."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from attrs import evolve

from e2d.archive.names import SnapshotName
from e2d.config.configuration import Configuration
from e2d.interfaces import ISnapshotStore, StoreError
from e2d.snapshots.changes.upkeep import LogUpkeep
from e2d.snapshots.encryption_keys import SnapshotKeys
from e2d.snapshots.stores.listing import listed_as
from e2d.support.files import RunInPool
from e2d.tap.backups.building import make_pruner
from e2d.tap.clock import wall_clock


def make_retention(
    configuration: Configuration, store: ISnapshotStore, run_in_pool: RunInPool
) -> Callable[[SnapshotName], Awaitable[str | None]]:
    """Make the function that prunes the copy, and returns what went wrong."""
    snapshot = configuration.snapshot
    snapshot = evolve(snapshot, retention=snapshot.copy.retention)
    pruner = make_pruner(evolve(configuration, snapshot=snapshot), store)
    upkeep = LogUpkeep(
        store=store,
        keys=SnapshotKeys,
        run_in_pool=run_in_pool,
        wall_clock=wall_clock,
        may_prune=lambda: True,
        keep=snapshot.continuous.keep,
    )

    async def prune(newest: SnapshotName) -> str | None:
        try:
            if await listed_as(store, newest.folder, str(newest)) is None:
                return None
            pruning = await pruner.prune(newest)
            if pruning.is_forbidden:  # the copy is to keep everything
                return None
            await upkeep.tidy(newest.folder, newest.revision)
        except StoreError as error:
            return str(error)
        return pruning.problem

    return prune
