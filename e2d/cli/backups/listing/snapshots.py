"""``e2d snapshot list``: shows the snapshots and change logs of a store."""

from __future__ import annotations

import json
from collections.abc import AsyncIterable, AsyncIterator
from typing import TYPE_CHECKING

import click

from e2d.advice import Command
from e2d.archive.catalogue import Catalogue, StoredSnapshot
from e2d.archive.change_log import LogName
from e2d.archive.names import SnapshotName
from e2d.cli.backups.access import (
    configuration_or_default,
    note_ways_back,
    warn_of_missing,
    with_store,
)
from e2d.cli.backups.options import (
    store_as_of_option,
    store_config_option,
)
from e2d.cli.backups.output import (
    snapshot_document,
)
from e2d.cli.config import json_option
from e2d.cli.terminal import (
    print_lines,
    print_next,
)
from e2d.cli.text import Line, Tone
from e2d.config import needs
from e2d.interfaces import ISnapshotStore
from e2d.model import format_id
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.contents import LogRuns, RevisionOf, compared_catalogues
from e2d.status.json_form import Document
from e2d.status.text import format_count, format_size, format_time, printable

if TYPE_CHECKING:
    from e2d.interfaces.snapshot_store import Period
    from e2d.support.machine.threads import SnapshotThreads


@click.command("list")
@store_config_option
@json_option
@store_as_of_option
def list_snapshots(
    config: str | None, *, as_json: bool, store_as_of: Period | None
) -> None:
    """List the snapshots in the store, the newest last."""

    async def look(pool: SnapshotThreads, store: ISnapshotStore) -> None:
        only_page: Catalogue | None = None  # several may not fit in memory

        async def pages() -> AsyncIterator[Catalogue]:
            nonlocal only_page
            is_first = True
            async for page in compared_catalogues(store):
                only_page = page if is_first else None
                is_first = False
                yield page

        original = await store.original() is not None
        show = print_catalogues_as_json if as_json else print_catalogues
        await show(pages(), BackupStore(store).revision_of, original=original)
        if await warn_of_missing(store, only_page, store_as_of):
            await note_ways_back(configuration, pool, store)
        elif not (as_json or store_as_of):
            drill = Command("e2d snapshot verify --drill")
            print_next("test that the newest backup can be restored", drill)

    configuration = configuration_or_default(config, needs.LIST)
    with_store(configuration, look, as_of=store_as_of)


async def print_catalogues(
    pages: AsyncIterable[Catalogue], revision_of: RevisionOf, *, original: bool
) -> None:
    """
    List all backups as they arrive, with a heading for each cluster.

    :param original: whether there is a snapshot of the original e2d.
    """
    folder = None
    first_unknown = ""
    unfinished = 0
    unknown = 0
    last_missing = ""
    missing = 0
    unread = 0
    runs = LogRuns()
    async for catalogue in pages:
        runs.add(catalogue)
        lines = []
        for snapshot in catalogue.snapshots:
            if snapshot.name.folder != folder:
                folder = snapshot.name.folder
                lines.append(Line(f"cluster {folder}"))
            lines.append(Line(_snapshot_row(snapshot)))
        unread += sum(snapshot.is_damaged is None for snapshot in catalogue.snapshots)
        print_lines(lines)
        first_unknown = first_unknown or next(iter(catalogue.unknown), "")
        unfinished += len(catalogue.unfinished)
        unknown += len(catalogue.unknown)
        missing += len(catalogue.missing)
        if catalogue.missing:
            last_missing = catalogue.missing[-1].version
    lines = [
        Line(_run_row(base, run)) async for base, run in runs.restorable(revision_of)
    ]
    if original:
        lines.append(Line("original  the snapshot that Go e2d wrote"))
    elif folder is None:
        lines.append(Line("there are no snapshots"))
    lost = f"such as {last_missing}"
    foreign = f"such as {printable(first_unknown)}"
    remarks = (
        (unfinished, "snapshot", "incomplete: still being written, or interrupted"),
        (missing, "snapshot", f"missing, {lost}: only the manifest (.json) is left"),
        (unread, "snapshot", "not compared with a manifest: unreadable, or too many"),
        (unknown, "object", f"that e2d did not write, {foreign}"),
    )
    lines += [
        Line(f"{format_count(count, noun)} {remark}", Tone.CAUTION)
        for count, noun, remark in remarks
        if count
    ]
    print_lines(lines)


async def print_catalogues_as_json(
    pages: AsyncIterable[Catalogue], revision_of: RevisionOf, *, original: bool
) -> None:
    """
    List all backups as one JSON document, printing each page as it arrives.

    :param revision_of: reads the revision of a snapshot.
    :param original: whether the store has a snapshot of Go e2d.
    """
    opening = '{"snapshots": ['
    before = opening
    runs = LogRuns()
    async for catalogue in pages:
        runs.add(catalogue)
        documents = [
            snapshot_document(snapshot.name, snapshot.stored_bytes)
            | {
                "revision": snapshot.revision or snapshot.name.revision,
                "damaged": snapshot.is_damaged,
            }
            for snapshot in catalogue.snapshots
        ]
        if documents:
            items = json.dumps(documents).removeprefix("[").removesuffix("]")
            click.echo(before + items, nl=False)
            before = ", "
    spans = [
        _run_document(base, run) async for base, run in runs.restorable(revision_of)
    ]
    changes = f', "changes": {json.dumps(spans)}' if spans else ""
    end = f'], "original": {json.dumps(original)}{changes}}}'
    click.echo(opening + end if before == opening else end)


def _run_row(base: SnapshotName, run: LogName) -> str:
    return (
        f"change log of generation {run.folder.generation}: every revision from"
        f" {base.revision} ({format_time(base.taken_at)}) to {run.last}"
        f" ({format_time(run.ended_at)})"
    )


def _run_document(base: SnapshotName, run: LogName) -> Document:
    return {
        "generation": run.folder.generation,
        "cluster_id": format_id(run.folder.cluster_id),
        "first_revision": base.revision,
        "first_at": base.taken_at.isoformat(),
        "last_revision": run.last,
        "last_at": run.ended_at.isoformat(),
    }


def _snapshot_row(item: StoredSnapshot) -> str:
    name = item.name
    taken = format_time(name.taken_at)
    size = format_size(item.stored_bytes)
    row = f"{name.version}  {taken}  revision {item.revision or name.revision}  {size}"
    return f"{row}  DAMAGED: does not match its manifest" if item.is_damaged else row
