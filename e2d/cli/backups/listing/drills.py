"""``e2d snapshot drills``: shows past drills, from the store alone."""

from __future__ import annotations

from datetime import UTC, datetime

import click

from e2d.advice import Command
from e2d.archive.names import ClusterFolder
from e2d.cli.backups.access import configuration_or_default, with_store
from e2d.cli.backups.listing.details import WHO
from e2d.cli.backups.options import parse_moment, store_config_option
from e2d.cli.config import json_option
from e2d.cli.terminal import print_json, print_lines, print_next
from e2d.cli.text import Line, Tone, aligned
from e2d.config import needs
from e2d.interfaces import ISnapshotStore
from e2d.model import format_id
from e2d.snapshots.reading.outline import outline_of
from e2d.snapshots.restoring.drill.history import PastDrill, past_drills
from e2d.status.json_form import Document
from e2d.status.text import format_count, format_time, printable
from e2d.support.machine.clock import wall_clock

_HEADER = ("ENDED", "RESULT", "VERSION", "BY", "NODE", "DETAILS")

type _Clusters = dict[ClusterFolder, list[PastDrill]]


@click.command()
@store_config_option
@click.option(
    "--since",
    metavar="T",
    default="400d",
    show_default=True,
    help="An age such as 90d or 1y, or a time such as '2026-03-01 00:00'.",
)
@json_option
def drills(config: str | None, since: str, *, as_json: bool) -> None:
    """
    List past test restores, the newest last.

    The list has the passed and the failed drills of e2d and of e2d snapshot verify
    --drill. It is read from the store, so the cluster need not run.
    """
    start = parse_moment(since, wall_clock(), "--since").astimezone(UTC)
    configuration = configuration_or_default(config, needs.LIST)
    clusters, unread = with_store(configuration, lambda _, store: _read(store, start))
    if as_json:
        listed = _documents(clusters)
        print_json({"since": start.isoformat(), "drills": listed, "unread": unread})
    else:
        summary = _summary(clusters, start, is_complete=not unread)
        print_lines([*_tables(clusters), summary])
    for problem in unread:
        click.echo(printable(f"warning: drills are left out: {problem}"), err=True)
    if not (clusters or as_json):
        print_next("run one", Command("e2d snapshot verify --drill"))


async def _read(store: ISnapshotStore, since: datetime) -> tuple[_Clusters, list[str]]:
    """Read the drills of each cluster, and say which could not be read."""
    names = (await outline_of(store)).sizes
    places = {"/".join(name.split("/")[:2]) for name in names}
    clusters = {}
    unread = []
    for folder in sorted(filter(None, map(ClusterFolder.parse, places))):
        found, problems = await past_drills(store, folder, since)
        unread += problems
        if found:
            clusters[folder] = found
    return clusters, unread


def _documents(clusters: _Clusters) -> list[Document]:
    return [
        drill.document()
        | {
            "lineage": folder.lineage,
            "generation": folder.generation,
            "cluster_id": format_id(folder.cluster_id),
        }
        for folder, found in clusters.items()
        for drill in found
    ]


def _tables(clusters: _Clusters) -> list[Line]:
    lines = []
    for folder, found in clusters.items():
        header, *rows = aligned([_HEADER, *map(_cells, found)])
        tones = (Tone.PLAIN if drill.passed else Tone.BAD for drill in found)
        lines += [Line(f"cluster {folder}"), Line(header), *map(Line, rows, tones)]
    return lines


def _cells(drill: PastDrill) -> list[str]:
    details = [
        drill.of_copy and "in the copy",
        drill.revision is not None and f"revision {drill.revision}",
        drill.keys_compared and "keys compared",
        drill.problem,
    ]
    cells = (
        format_time(drill.at),
        "passed" if drill.passed else "FAILED",
        drill.version or "-",
        WHO[drill.by_hand],
        drill.node or "?",
        ", ".join(detail for detail in details if isinstance(detail, str)),
    )
    return list(map(printable, cells))


def _summary(clusters: _Clusters, since: datetime, *, is_complete: bool) -> Line:
    results = [drill.passed for found in clusters.values() for drill in found]
    count = format_count(len(results), "drill")
    return Line(
        f"{'' if is_complete else 'at least '}{count} since {format_time(since)}:"
        f" {results.count(True)} passed, {results.count(False)} failed"
    )
