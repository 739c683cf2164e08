"""``e2d snapshot keep``: names or keeps a snapshot that is in the store."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from e2d.advice import Advice, Command
from e2d.archive.catalogue import Catalogue
from e2d.archive.names import SnapshotName
from e2d.cli.backups.access import configuration_or_default, why_outdated, with_store
from e2d.cli.backups.keeping.request import (
    KeepRequest,
    keep_document,
    keep_text,
    name_option,
    parse_keep,
    time_not_before,
)
from e2d.cli.backups.options import store_config_option
from e2d.cli.config import json_option
from e2d.cli.terminal import (
    Failed,
    confirm_with_reactor,
    print_result,
    require_terminal,
)
from e2d.config import needs
from e2d.interfaces import StoreError
from e2d.snapshots.reading.choosing import BackupChooser
from e2d.snapshots.reading.encryption_keys import load_keys
from e2d.snapshots.reading.marks import FOREVER, Mark, MarkCheck, read_mark
from e2d.snapshots.reading.outline import catalogue_in
from e2d.snapshots.writing.pruning import is_whole

if TYPE_CHECKING:
    from e2d.config.configuration import Configuration
    from e2d.interfaces import ISnapshotStore
    from e2d.support.machine.threads import SnapshotThreads


@click.command()
@click.argument("version")
@click.option(
    "--for",
    "seconds",
    metavar="DURATION",
    required=True,
    callback=parse_keep,
    help="How long from now: 30d, 7y or forever. 0 leaves it to the retention again.",
)
@name_option
@store_config_option
@click.option("--yes", is_flag=True, help="Shorten a keep without asking.")
@json_option
def keep(
    version: str,
    seconds: float,
    name: str | None,
    config: str | None,
    *,
    yes: bool,
    as_json: bool,
) -> None:
    """
    Keep a snapshot, whatever snapshot.retention says.

    VERSION is the snapshot's version or name. No pruning removes it in that time, from
    the store or from its copy.
    """
    request = KeepRequest(name, seconds)
    configuration = configuration_or_default(config, needs.KEEP)
    request.require_later_nodes(config, configuration)

    async def change(
        pool: SnapshotThreads, store: ISnapshotStore
    ) -> tuple[Mark, Catalogue]:
        from e2d.support.machine.clock import wall_clock

        if reason := await why_outdated(store):
            raise Failed(f"{reason}: correct snapshot.file")
        if request.seconds:
            await _ask_etcd(request, configuration, pool, store)
        keys = await pool.run(lambda: load_keys(configuration))
        snapshot = await BackupChooser(store, keys, run_in_pool=pool.run).find(version)
        await request.require_free_name(store, snapshot)
        old = await read_mark(store, snapshot)
        if old is None or await MarkCheck(lambda: keys, pool.run).doubt(old):
            old = Mark(snapshot=snapshot, until=FOREVER if old else None)
        catalogue = await catalogue_in(store)
        newest = max(stored.name for stored in catalogue.snapshots)
        now = time_not_before(wall_clock(), newest.taken_at)
        mark = request.applied_to(old, now)
        if not yes and old.until and old.until > max(now, mark.until or now):
            was = f"{snapshot.version} is kept {keep_text(old, configuration)}"
            require_terminal(f"{was}, which would end sooner")
            confirm_with_reactor(
                f"{was}. Keep it only {keep_text(mark, configuration)}?"
            )
        content = await pool.run(lambda: mark.encode(keys))
        await store.write(snapshot.mark, content)
        if mark.until and not await is_whole(store, snapshot):
            raise Failed(f"{snapshot.version} has just been pruned: choose another")
        await _tell_copy(configuration, pool, snapshot, content)
        return mark, catalogue

    mark, catalogue = with_store(configuration, change)
    snapshot = mark.snapshot
    named = f" ({mark.name})" if mark.name else ""
    document = {"version": snapshot.version, "name": str(snapshot)}
    if mark.until:
        state = f"kept {keep_text(mark, configuration)}"
    else:
        state = _released(snapshot, catalogue)
    text = Advice(f"snapshot {snapshot.version}{named} is ", state)
    print_result(document | keep_document(mark), text, as_json=as_json)


def _released(snapshot: SnapshotName, catalogue: Catalogue) -> str:
    """Say what removes a snapshot that is no longer kept."""
    folder = snapshot.folder
    if not catalogue.has_later(folder.lineage, folder.generation):
        return "left to snapshot.retention"
    return Advice(
        "no longer kept; its generation was replaced, so it stays until you run ",
        Command("e2d snapshot prune --generation", str(folder.generation)),
    )


async def _ask_etcd(
    request: KeepRequest,
    configuration: Configuration,
    pool: SnapshotThreads,
    store: ISnapshotStore,
) -> None:
    """Refuse a keep if the store's cluster has an agent that would prune it."""
    from e2d.cli.backups.agent import recognize
    from e2d.cli.key_access import command_client

    client = command_client(configuration, pool)
    try:
        if configuration.is_agent:
            await recognize(client, store)
        await request.require_later_agents(client)
    finally:
        await client.close()


async def _tell_copy(
    configuration: Configuration,
    pool: SnapshotThreads,
    snapshot: SnapshotName,
    content: bytes,
) -> None:
    """
    Write the mark to the copy now.

    The daemon may not: it looks only at a generation's first snapshots, prunes a full
    copy before it can write there, and may prune a released snapshot first.
    """
    from e2d.snapshots.opening import make_copy_store

    try:
        copy = make_copy_store(configuration, pool.run)
        if copy is not None and await is_whole(copy, snapshot):
            await copy.write(snapshot.mark, content)
    except StoreError as error:
        raise Failed(
            f"{snapshot.version} is marked in the store, but not in its copy: {error};"
            " run the command again"
        ) from None
