"""
The list of a cluster's snapshots that have passed a drill.

It is an object of its own, because no store can replace an object conditionally: a
drill that wrote to a manifest could undo a rekey, or bring back a pruned manifest. Two
drills that end together can only lose a mark. No restore reads the list.
"""

from __future__ import annotations

import json
from contextlib import suppress
from datetime import datetime

from e2d.archive.manifest import MAX_MANIFEST_BYTES
from e2d.archive.names import ClusterFolder
from e2d.formats import fields as check
from e2d.interfaces import ISnapshotStore, ObjectMissing
from e2d.snapshots.stores.objects import read_document

MARKS_PATH = "{}/verified.json"

_MAX_MARKS = 1000
"""Years of daily drills, and less than `MAX_MANIFEST_BYTES`."""


async def read_marks(
    store: ISnapshotStore, folder: ClusterFolder
) -> dict[str, datetime]:
    """When each version last passed. Up to e2d 1.2, that is in its manifest instead."""
    with suppress(ObjectMissing, check.InvalidDocument):
        content = await read_document(store, MARKS_PATH.format(folder))
        marks = check.Fields(check.parse_json(content, MAX_MANIFEST_BYTES))
        return {key: marks.required(key, check.utc_time) for key in marks.document}
    return {}


def with_mark(marks: dict[str, datetime], version: str, at: datetime) -> bytes:
    """Encode the list with one more mark, and without the oldest if it is full."""
    others = [mark for mark in marks.items() if mark[0] != version]
    newest = [*others, (version, at)][-_MAX_MARKS:]
    return json.dumps({key: time.isoformat() for key, time in newest}).encode()
