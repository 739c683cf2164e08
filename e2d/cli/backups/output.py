"""Renders backups for people and as JSON, and shows the progress of transfers."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING

import click
from attrs import asdict

from e2d.archive.names import SnapshotName
from e2d.cli.text import Line
from e2d.model import format_id
from e2d.status.json_form import Document
from e2d.status.text import format_size, printable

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
    recipients = ", ".join(document.pop("sealed_for"))
    document["encrypted"] = f"yes, for {recipients}" if recipients else "no"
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

    A full bar ends at once, so the bar of the next stage may begin inside the block.

    :param total: roughly how much is to be done, in any unit.
    :return: a function to be called with the number so far, by one thread at a time.
    """
    if not sys.stderr.isatty() or total <= 0:
        yield lambda _done: None
        return
    shown = 0

    def advance(done: int) -> None:
        nonlocal shown
        if shown < total:
            bar.update(done - shown)
            shown = done
        if shown >= total:
            stack.close()

    with ExitStack() as stack:
        bar = stack.enter_context(
            click.progressbar(length=total, label=label, file=sys.stderr, width=30)
        )
        try:
            yield advance
        finally:
            shown = total  # a cancelled thread must not hide the cursor again
