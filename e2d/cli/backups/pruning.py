"""``e2d snapshot prune``: removes the snapshots that retention does not keep."""

from __future__ import annotations

from itertools import groupby
from typing import TYPE_CHECKING

import click
from attrs import evolve

from e2d.archive.catalogue import Catalogue
from e2d.archive.cluster_choice import Histories
from e2d.cli.backups.access import (
    require_file,
    with_store,
)
from e2d.cli.backups.options import (
    store_config_option,
)
from e2d.cli.config import json_option, load_or_refuse
from e2d.cli.terminal import (
    confirm_with_reactor,
    print_result,
    require_terminal,
)
from e2d.config import needs
from e2d.interfaces import ISnapshotStore, StoreError
from e2d.snapshots.reading.contents import answer, contents_of
from e2d.snapshots.reading.outline import catalogue_in
from e2d.status.text import format_count, printable

if TYPE_CHECKING:
    from e2d.snapshots.writing.pruning import Pruning
    from e2d.support.machine.threads import SnapshotThreads

_MAX_PRUNED = 10_000
"""The approximate limit on a cluster's snapshots that one ``prune`` removes."""

_FORKED = (
    "two clusters of lineage {} have written to the snapshot store side by side, so all"
    " their snapshots stay: choose one as `e2d explain E2D-H26` describes"
)


@click.command()
@store_config_option
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@json_option
def prune(config: str | None, *, yes: bool, as_json: bool) -> None:
    """
    Remove the snapshots that snapshot.retention does not keep.

    The rules apply to each cluster in the store separately. The daemon does the same
    for its own cluster after each snapshot. If a cluster and its clone have both
    written to the store, all their snapshots are kept.
    """
    configuration = load_or_refuse(config, needs.PRUNE).configuration
    require_file(config, configuration)

    async def clear(pool: SnapshotThreads, store: ISnapshotStore) -> Pruning:
        from e2d.cli.backups.agent import recognize_if_up
        from e2d.etcd.client.building import make_client
        from e2d.snapshots.writing.retention import make_pruner

        if configuration.is_agent:
            client = make_client(configuration, pool)
            try:
                await recognize_if_up(client, store)
            finally:
                await client.close()
        catalogue = await catalogue_in(store)
        pruner = make_pruner(configuration, store, pool.run)
        forked = await _forked_lineages(store, catalogue)
        folders = (
            folder for folder in catalogue.folders if folder.lineage not in forked
        )
        newest = filter(None, map(catalogue.newest_in, folders))
        expired = [await pruner.expired(name, _MAX_PRUNED) for name in newest]
        due = sorted(name for batch in expired for name in batch.removed)
        if due and not yes:
            subject = format_count(len(due), "snapshot")
            clusters = len({name.folder for name in due})
            if clusters > 1:
                subject = f"{subject} of {clusters} clusters"
            require_terminal(f"{subject} would be removed for good")
            confirm_with_reactor(f"Remove {subject} for good?")
        listed = [stored.name for stored in catalogue.snapshots]
        pruning = await pruner.remove_with_note(due, listed)
        pruning.errors += [error for batch in expired for error in batch.errors]
        pruning.errors += [StoreError(_FORKED.format(lineage)) for lineage in forked]
        pruning.is_finished = all(batch.is_finished for batch in expired)
        return pruning

    _print_pruning(with_store(configuration, clear), as_json=as_json)


def _print_pruning(pruning: Pruning, *, as_json: bool) -> None:
    if pruning.unnoted is not None:
        effect = "a cluster with a longer retention will miss these snapshots (E2D-W58)"
        click.echo(printable(f"warning: {effect}: {pruning.unnoted}"), err=True)
    removed = f"removed {format_count(len(pruning.removed), 'snapshot')}"
    if pruning.problem is not None:
        raise click.ClickException(printable(f"{pruning.problem} ({removed})"))
    if not pruning.is_finished:
        removed += "; run the command again to remove more"
    versions = [name.version for name in pruning.removed]
    document = {"removed": versions, "finished": pruning.is_finished}
    print_result(document, removed, as_json=as_json)


async def _forked_lineages(store: ISnapshotStore, catalogue: Catalogue) -> list[str]:
    forked = []
    for lineage, own in groupby(
        catalogue.snapshots, lambda stored: stored.name.folder.lineage
    ):
        contents = contents_of(store, evolve(catalogue, snapshots=tuple(own)))
        if await answer(Histories(contents).rivals):
            forked.append(lineage)
    return forked
