"""Renders backups for people and as JSON, and shows the progress of transfers."""

from __future__ import annotations

import json
import sys
from collections.abc import AsyncIterable, Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

import click
from attrs import asdict

from e2d.archive.catalogue import Catalogue, StoredSnapshot
from e2d.archive.change_log import LogName
from e2d.archive.names import SnapshotName
from e2d.cli.terminal import print_lines
from e2d.cli.text import Line, Tone
from e2d.model import format_id
from e2d.snapshots.reading.contents import LogRuns, RevisionOf
from e2d.status.json_form import Document
from e2d.status.text import format_count, format_size, format_time, printable

if TYPE_CHECKING:
    from e2d.snapshots.reading.choosing import Backup


def snapshot_document(name: SnapshotName, stored_bytes: int) -> Document:
    """A snapshot's version, cluster, revision, time and size, as JSON."""
    return {
        "version": name.version,
        "name": str(name),
        "lineage": name.folder.lineage,
        "generation": name.folder.generation,
        "cluster_id": format_id(name.folder.cluster_id),
        "revision": name.revision,
        "taken_at": name.taken_at.isoformat(),
        "stored_bytes": stored_bytes,
    }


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


def manifest_document(backup: Backup) -> Document:
    """A backup's manifest as JSON, without its wrapped encryption keys."""
    manifest = backup.manifest
    assert manifest is not None
    return {
        "version": backup.title,
        "name": backup.object_name,
        "cluster_name": manifest.cluster_name,
        "member_id": manifest.member_id,
        "revision": manifest.revision,
        "taken_at": manifest.taken_at.isoformat(),
        "etcd_version": manifest.etcd_version,
        "e2d_version": manifest.e2d_version,
        "snapshot_bytes": manifest.snapshot_bytes,
        "stored_bytes": manifest.stored_bytes,
        "stored_sha256": manifest.stored_sha256,
        "previous": manifest.previous,
        "sealed_for": [str(key.get("for")) for key in manifest.keys],
        "key_hash": manifest.key_hash and asdict(manifest.key_hash),
        "verified": manifest.verified,
        "verified_at": manifest.verified_at and manifest.verified_at.isoformat(),
    }


def manifest_lines(backup: Backup) -> list[Line]:
    """Render a backup's manifest as lines for the terminal."""
    document = manifest_document(backup)
    document["sealed_for"] = (
        ", ".join(document["sealed_for"]) or "nobody: not encrypted"
    )
    if key_hash := document.pop("key_hash"):
        document["key_hash"] = f"{key_hash['value']} at revision {key_hash['revision']}"
    if verified_at := document.pop("verified_at"):
        document["verified"] += f" at {verified_at}"
    document["snapshot_bytes"] = format_size(document["snapshot_bytes"])
    document["stored_bytes"] = format_size(document["stored_bytes"])
    return [
        Line(f"{key.replace('_', ' '):<15} {printable(str(value))}")
        for key, value in document.items()
    ]


@contextmanager
def progress_bar(label: str, total: int) -> Iterator[Callable[[int], None]]:
    """
    Show a progress bar with the time left, if this is a terminal.

    :param total: roughly how much is to be done, in any unit.
    :return: a function to be called with the number so far, always from the same
        thread.
    """
    if not sys.stderr.isatty() or total <= 0:
        yield lambda _done: None
        return
    shown = 0

    def advance(done: int) -> None:
        nonlocal shown
        before = shown
        shown = min(done, total)
        bar.update(shown - before)

    with click.progressbar(length=total, label=label, file=sys.stderr, width=30) as bar:
        yield advance
