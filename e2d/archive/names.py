"""
The names of a backup's objects in the store.

::

    <lineage>/<generation>-<cluster id>/<revision>-<UTC time>-<version>.snap
    <lineage>/<generation>-<cluster id>/<revision>-<UTC time>-<version>.json
    <lineage>/<generation>-<cluster id>/<revision>-<UTC time>-<version>.bookmark

Names sort like the backups themselves: by generation, then by revision. The time is
only for people. The version is random, so that two writers never write the same object.
Decisions read these names too, so their classes are defined in `e2d.model.store`.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from e2d.model.store import (
    MANIFEST_SUFFIX,
    MARK_SUFFIX,
    SNAPSHOT_SUFFIX,
    TIME_FORMAT,
    ClusterFolder,
    SnapshotName,
    is_snapshot_file,
    parse_time,
)

__all__ = [
    "DRILLS_NAME",
    "FOUNDING_CLAIM",
    "LEFT_MARK",
    "MANIFEST_SUFFIX",
    "MARK_SUFFIX",
    "PERMIT",
    "RESTORE_CLAIM",
    "SNAPSHOT_SUFFIX",
    "TIME_FORMAT",
    "ClusterFolder",
    "SnapshotName",
    "is_foreign",
    "is_snapshot_file",
    "parse_time",
    "skippable_prefix",
]

CLOCK_NAME = "clock"
"""The name of an object that is written beside a heartbeat to read the store's time."""

DRILLS_NAME = re.compile(r"drills-[0-9]{4}-[0-9]{2}\.ndjson")
"""
Matches the name of a month's drills, beside a heartbeat.

With ``.json`` in its name, e2d 1.6 would take it for a heartbeat that is being copied.
"""

FOUNDING_CLAIM = re.compile(r"founding-(?P<number>[0-9]{6})\.json")
RESTORE_CLAIM = re.compile(r"(?P<lineage>[0-9a-f]{16})/(?P<generation>[0-9]{6})\.json")
"""Matches the name of a restore's claim. See `e2d.snapshots.reading.claims`."""

PERMIT = "new-cluster.json"
"""See Note [The permit] in `e2d.cluster.bootstrap.store`."""

LEFT_MARK = "left.json"
"""The name of the mark of a store that was left: `e2d.snapshots.reading.left_mark`."""


_DIGIT = "0123456789"
_HEX = "0123456789abcdef"
_GENERATION = (*[_HEX] * 16, "/", *[_DIGIT] * 6)
_FOLDER_LETTERS = (*_GENERATION, "-", *[_HEX] * 16, "/")
_CLAIM_LETTERS = ((*_GENERATION, *".json"), (*"founding-", *[_DIGIT] * 6, *".json"))
"""
The characters allowed at each position in the name of a stored object that records a
restore or bootstrap.
"""


def skippable_prefix(name: str) -> str | None:
    """
    The shortest prefix of an object's name that a search for clusters can skip.

    No other cluster's objects have that prefix, nor does any claim.

    :return: the cluster's folder with its slash, or a prefix that e2d never uses. None
        if nothing can be skipped: the name is that of a claim, or is itself a prefix of
        a name that e2d may use.
    """
    in_folder = _matching(name, _FOLDER_LETTERS)
    if in_folder == len(_FOLDER_LETTERS):
        return name[:in_folder]
    known = max(in_folder, *(_matching(name, letters) for letters in _CLAIM_LETTERS))
    return name[: known + 1] if known < len(name) else None


def _matching(name: str, letters: Sequence[str]) -> int:
    """
    Count the leading characters of a name that match a pattern.

    :param letters: the pattern: the allowed characters for each position.
    """
    for index, (letter, allowed) in enumerate(zip(name, letters, strict=False)):
        if letter not in allowed:
            return index
    return min(len(name), len(letters))


def is_foreign(name: str) -> bool:
    """
    Whether a file or folder of a store cannot be e2d's, nor contain anything of e2d's.

    :param name: a folder's ends with a slash.
    """
    prefix = skippable_prefix(name)
    if prefix is None:
        return False
    if ClusterFolder.parse(prefix.removesuffix("/")) is None:
        return True
    return "/" in name.removeprefix(prefix).removeprefix("changes/")
