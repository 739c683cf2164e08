"""``e2d snapshot list``: shows the snapshots and change logs of a store."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import AsyncIterable, AsyncIterator, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

import click
from attrs import define, field

from e2d.advice import Command
from e2d.archive.catalogue import Catalogue, StoredSnapshot
from e2d.archive.change_log import LogName
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.cli.backups.access import (
    configuration_or_default,
    note_ways_back,
    warn_of_missing,
    with_store,
)
from e2d.cli.backups.keeping.request import keep_document
from e2d.cli.backups.listing.details import KEEP, WHO, DetailReader, Details
from e2d.cli.backups.options import store_as_of_option, store_config_option
from e2d.cli.backups.output import snapshot_document
from e2d.cli.config import json_option
from e2d.cli.terminal import print_lines, print_next
from e2d.cli.text import Line, Tone, aligned
from e2d.config import needs
from e2d.interfaces import ISnapshotStore
from e2d.model import format_id
from e2d.model.store import replaced_backups
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.contents import LogRuns, compared_catalogues
from e2d.snapshots.reading.marks import FOREVER, Mark
from e2d.snapshots.reading.outline import catalogue_in
from e2d.status.json_form import Document
from e2d.status.sentences import replaced_text
from e2d.status.text import format_count, format_size, format_time, printable

if TYPE_CHECKING:
    from e2d.interfaces.snapshot_store import Period
    from e2d.support.machine.threads import SnapshotThreads

_HEADER = (
    "VERSION",
    "TAKEN",
    "REVISION",
    "SIZE",
    "BY",
    "NAME",
    "ENCRYPTED",
    "DRILL",
    "KEPT BY",
)


@click.command("list")
@store_config_option
@json_option
@store_as_of_option
def list_snapshots(
    config: str | None, *, as_json: bool, store_as_of: Period | None
) -> None:
    """
    List the snapshots in the store, the newest last.

    The table says who asked for each snapshot, whether it is encrypted, how its last
    drill ended, and which rule of snapshot.retention or which date keeps it.
    """

    async def look(pool: SnapshotThreads, store: ISnapshotStore) -> None:
        from e2d.snapshots.writing.retention import make_pruner

        original = await store.original() is not None
        pages = compared_catalogues(store)
        first = [await anext(pages)]
        # The default of anext() fails if a Deferred in the generator gives a tuple.
        with suppress(StopAsyncIteration):
            first.append(await anext(pages))
        has_more = len(first) > 1
        # All pages may not fit in memory.
        outline = await catalogue_in(store) if has_more else first[0]
        pruner = make_pruner(configuration, store, pool.run)
        reader = DetailReader(store, pruner, outline)
        listing = _Listing(store, original)
        clusters = (
            await reader.read(snapshots)
            async for snapshots in listing.clusters(_chained(first, pages))
        )
        await (_print_json if as_json else _print_tables)(clusters, listing)
        if reader.problem:
            unknown = f"warning: some details are not known: {reader.problem}"
            click.echo(printable(unknown), err=True)
        if await warn_of_missing(store, None if has_more else outline, store_as_of):
            await note_ways_back(configuration, pool, store)
        elif not (as_json or store_as_of):
            drill = Command("e2d snapshot verify --drill")
            print_next("test that the newest backup can be restored", drill)

    configuration = configuration_or_default(config, needs.LIST)
    with_store(configuration, look, as_of=store_as_of)


async def _chained[T](first: Sequence[T], rest: AsyncIterable[T]) -> AsyncIterator[T]:
    for item in first:
        yield item
    async for item in rest:
        yield item


@define(eq=False, repr=False)
class _Listing:
    """
    Sorts the pages of a listing into clusters, and sums up all else that they have.

    :ivar has_original: whether the store has a snapshot of Go e2d.
    """

    _store: ISnapshotStore
    has_original: bool
    _runs: LogRuns = field(factory=LogRuns)
    _counts: Counter[str] = field(factory=Counter)
    _sizes: Counter[ClusterFolder] = field(factory=Counter)
    _unmarked: set[ClusterFolder] = field(factory=set)
    _first_unknown: str = ""
    _last_missing: str = ""

    async def clusters(
        self, pages: AsyncIterable[Catalogue]
    ) -> AsyncIterator[list[StoredSnapshot]]:
        """Yield the snapshots of each cluster, without waiting for its long log."""
        own: list[StoredSnapshot] = []
        async for page in pages:
            self._count(page)
            for stored in page.snapshots:
                if own and own[0].name.folder != stored.name.folder:
                    yield own
                    own = []
                own.append(stored)
            if own and page.log and page.log[-1].name.folder >= own[0].name.folder:
                yield own
                own = []
        if own:
            yield own

    def _count(self, page: Catalogue) -> None:
        self._runs.add(page)
        self._sizes.update(page.folder_bytes)
        self._unmarked |= page.unmarked_folders
        self._counts.update(
            snapshots=len(page.snapshots),
            unread=sum(stored.is_damaged is None for stored in page.snapshots),
            unfinished=len(page.unfinished),
            unknown=len(page.unknown),
            missing=len(page.missing),
        )
        self._first_unknown = self._first_unknown or next(iter(page.unknown), "")
        if page.missing:
            self._last_missing = page.missing[-1].version

    def runs(self) -> AsyncIterator[tuple[SnapshotName, LogName]]:
        """Yield the restorable ranges of the change logs, with their bases."""
        return self._runs.restorable(BackupStore(self._store).revision_of)

    def remarks(self) -> list[Line]:
        """The lines about old generations, and objects that are no whole backup."""
        lines = []
        if self.has_original:
            lines.append(Line("original  the snapshot that Go e2d wrote"))
        elif not self._counts["snapshots"]:
            lines.append(Line("there are no snapshots"))
        if replaced := replaced_backups(self._sizes, self._unmarked):
            lines.append(Line(replaced_text(replaced)))
        lost = f"such as {self._last_missing}: only the manifest (.json) is left"
        foreign = f"such as {printable(self._first_unknown)}"
        unread = "unreadable, or too many"
        remarks = (
            (
                "unfinished",
                "snapshot",
                "incomplete: still being written, or interrupted",
            ),
            ("missing", "snapshot", f"missing, {lost}"),
            ("unread", "snapshot", f"not compared with a manifest: {unread}"),
            ("unknown", "object", f"that e2d did not write, {foreign}"),
        )
        return lines + [
            Line(f"{format_count(self._counts[kind], noun)} {remark}", Tone.CAUTION)
            for kind, noun, remark in remarks
            if self._counts[kind]
        ]


async def _print_tables(
    clusters: AsyncIterable[list[Details]], listing: _Listing
) -> None:
    async for cluster in clusters:
        heading = f"cluster {cluster[0].stored.name.folder}"
        rows = aligned([_HEADER, *map(_cells, cluster)])
        print_lines([Line(text) for text in (heading, *rows)])
    runs = [Line(_run_row(base, run)) async for base, run in listing.runs()]
    print_lines([*runs, *listing.remarks()])


async def _print_json(
    clusters: AsyncIterable[list[Details]], listing: _Listing
) -> None:
    """Print one JSON document, a cluster at a time."""
    opening = '{"snapshots": ['
    before = opening
    async for cluster in clusters:
        items = (json.dumps(_document(details)) for details in cluster)
        click.echo(before + ", ".join(items), nl=False)
        before = ", "
    spans = [_run_document(base, run) async for base, run in listing.runs()]
    changes = f', "changes": {json.dumps(spans)}' if spans else ""
    end = f'], "original": {json.dumps(listing.has_original)}{changes}}}'
    click.echo(opening + end if before == opening else end)


def _cells(details: Details) -> list[str]:
    stored, mark, drill = details.stored, details.mark, details.drill
    result = "?" if details.kept_by is None else "-"
    damage = "  DAMAGED: does not match its manifest" if stored.is_damaged else ""
    return [
        stored.name.version,
        format_time(stored.name.taken_at),
        str(stored.revision or stored.name.revision),
        format_size(stored.stored_bytes),
        WHO[details.by_hand],
        (mark and mark.name) or "-",
        {True: "yes", False: "no", None: "?"}[stored.is_encrypted],
        ("passed" if drill.passed else "FAILED") if drill else result,
        _kept_by(details) + damage,
    ]


def _kept_by(details: Details) -> str:
    if details.kept_by is None:
        return "?"
    until = details.mark and details.mark.until
    if until and KEEP in details.kept_by:
        return (
            "keep, forever" if until == FOREVER else f"keep, until {format_time(until)}"
        )
    return ", ".join(details.kept_by) or "nothing: expired"


def _document(details: Details) -> Document:
    stored, mark, drill = details.stored, details.mark, details.drill
    return snapshot_document(stored.name, stored.stored_bytes) | {
        "revision": stored.revision or stored.name.revision,
        "damaged": stored.is_damaged,
        "by_hand": details.by_hand,
        **keep_document(mark or Mark(snapshot=stored.name)),
        "kept_by": details.kept_by,
        "encrypted": stored.is_encrypted,
        "drill": drill and {"passed": drill.passed, "at": drill.at.isoformat()},
    }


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
