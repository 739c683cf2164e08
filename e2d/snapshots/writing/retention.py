"""Builds the objects that remove old backups from the store and from its copy."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from math import ceil

from attrs import asdict, evolve

from e2d.archive.names import SnapshotName
from e2d.archive.retention import RetentionPolicy
from e2d.config.configuration import Configuration
from e2d.config.quantities import DAY
from e2d.interfaces import ISnapshotStore, RemovalDenied, StoreError
from e2d.snapshots.reading.encryption_keys import load_keys
from e2d.snapshots.reading.marks import MarkCheck
from e2d.snapshots.stores.listing import backups_after
from e2d.snapshots.writing.changes.upkeep import LogUpkeep, log_bases
from e2d.snapshots.writing.pruning import Pruner
from e2d.snapshots.writing.signed_snapshots import SignedSnapshots
from e2d.support.files import RunInPool
from e2d.support.machine.clock import wall_clock


def make_pruner(
    configuration: Configuration, store: ISnapshotStore, run_in_pool: RunInPool
) -> Pruner:
    """Create the object that removes old snapshots under the configured retention."""
    policy = RetentionPolicy(**asdict(configuration.snapshot.retention))
    keys = partial(load_keys, configuration, only_to_open=True)
    signed = SignedSnapshots(store, keys, run_in_pool)
    marks = MarkCheck(keys, run_in_pool)
    continuous = configuration.snapshot.continuous
    if not continuous.enabled:
        return Pruner(store, policy, signed=signed, marks=marks)
    # The log is cut only at a snapshot that has outlived the time that is kept.
    daily = max(policy.daily, ceil(continuous.keep / DAY) + 2)
    bases = partial(log_bases, store)
    return Pruner(store, evolve(policy, daily=daily), bases, signed, marks)


def make_copy_retention(
    configuration: Configuration, store: ISnapshotStore, run_in_pool: RunInPool
) -> Callable[[SnapshotName], Awaitable[None]]:
    """
    Return a function that removes old backups from the second store.

    That function takes the name of the newest snapshot, and raises `StoreError` if it
    fails.
    """
    snapshot = configuration.snapshot
    snapshot = evolve(snapshot, retention=snapshot.copy.retention)
    pruner = make_pruner(evolve(configuration, snapshot=snapshot), store, run_in_pool)
    upkeep = LogUpkeep(
        store=store,
        keys=partial(load_keys, configuration, only_to_open=True),
        run_in_pool=run_in_pool,
        wall_clock=wall_clock,
        may_prune=lambda: True,
        keep=snapshot.continuous.keep,
    )

    async def prune(newest: SnapshotName) -> None:
        folder = newest.folder
        page, following = await backups_after(store, folder, "")
        if following is not None:
            # A store that denies this has grown for long, and is not listed further.
            await store.remove(f"{folder}/no-such-object")
        elif not any(stored.name == newest for stored in page.snapshots):
            return
        pruning = await pruner.prune(newest)
        if pruning.errors:
            error_type = RemovalDenied if pruning.is_forbidden else StoreError
            raise error_type(pruning.problem)
        await upkeep.tidy(folder, newest.revision)

    return prune
