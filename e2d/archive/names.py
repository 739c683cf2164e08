"""
How the objects of a backup are named.

::

    <lineage>/<generation>-<cluster id>/<revision>-<UTC time>-<version>.snap
    <lineage>/<generation>-<cluster id>/<revision>-<UTC time>-<version>.json

Names sort like the backups themselves: by generation, then by revision. The time is
only for people. The version is random, so that two writers never write the same object.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import UTC, datetime

from attrs import frozen

from e2d.model import ClusterID, Revision

SNAPSHOT_SUFFIX = ".snap"
MANIFEST_SUFFIX = ".json"

FOUNDING_CLAIM = re.compile(r"founding-(?P<number>[0-9]{6})\.json")
RESTORE_CLAIM = re.compile(r"(?P<lineage>[0-9a-f]{16})/(?P<generation>[0-9]{6})\.json")
"""The names of claims: see `e2d.snapshots.claims`."""

TIME_FORMAT = "%Y%m%dT%H%M%SZ"
_FOLDER = re.compile(r"([0-9a-f]{16})/([0-9]{6})-([0-9a-f]{16})")
_NAME = re.compile(r"([0-9]{20})-([0-9]{8}T[0-9]{6}Z)-([0-9a-f]{8})")

_DIGIT, _HEX = "0123456789", "0123456789abcdef"
_GENERATION = (*[_HEX] * 16, "/", *[_DIGIT] * 6)
_FOLDER_LETTERS = (*_GENERATION, "-", *[_HEX] * 16, "/")
_CLAIM_LETTERS = ((*_GENERATION, *".json"), (*"founding-", *[_DIGIT] * 6, *".json"))
"""The letters that each position of such a name may have."""


def skippable_prefix(name: str) -> str | None:
    """
    The shortest beginning of a name behind which no claim and no other cluster can be.

    :return: a cluster's folder with its slash, or a beginning that no name of e2d has.
        None for a claim, and for the mere beginning of one of e2d's names.
    """
    in_folder = _matching(name, _FOLDER_LETTERS)
    if in_folder == len(_FOLDER_LETTERS):
        return name[:in_folder]
    known = max(in_folder, *(_matching(name, each) for each in _CLAIM_LETTERS))
    return name[: known + 1] if known < len(name) else None


def _matching(name: str, letters: Sequence[str]) -> int:
    """How many letters at the beginning of a name are allowed."""
    for index, (letter, allowed) in enumerate(zip(name, letters, strict=False)):
        if letter not in allowed:
            return index
    return min(len(name), len(letters))


def parse_time(text: str) -> datetime | None:
    """Parse the time in a name; None if there is no such time."""
    try:
        return datetime.strptime(text, TIME_FORMAT).replace(tzinfo=UTC)
    except ValueError:
        return None


def is_snapshot_file(name: str) -> bool:
    """Whether a file in any folder is named like the snapshot of a backup."""
    return _NAME.fullmatch(name.removesuffix(SNAPSHOT_SUFFIX)) is not None


@frozen(kw_only=True, order=True)
class ClusterFolder:
    """
    The folder of one cluster's backups.

    :param lineage: 16 hex digits. A cluster that is restored from a snapshot keeps the
        lineage of the cluster that the snapshot is of.
    :param generation: 1 for a new cluster, and one more with each restore.
    """

    lineage: str
    generation: int
    cluster_id: ClusterID

    def __str__(self) -> str:
        """The path relative to the store."""
        return f"{self.lineage}/{self.generation:06d}-{self.cluster_id:016x}"

    @classmethod
    def parse(cls, text: str) -> ClusterFolder | None:
        """Parse a path relative to the store; None if e2d has no such folders."""
        found = _FOLDER.fullmatch(text)
        if found is None:
            return None
        lineage, generation, cluster_id = found.groups()
        return cls(
            lineage=lineage,
            generation=int(generation),
            cluster_id=ClusterID(int(cluster_id, 16)),
        )


@frozen(kw_only=True, order=True)
class SnapshotName:
    """
    The name of one backup. Names are ordered from old to new.

    :param revision: etcd's revision right before the snapshot, which holds at least
        this one.
    :param taken_at: in UTC, in whole seconds.
    :param version: 8 random hex digits, by which commands name the backup.
    """

    folder: ClusterFolder
    revision: Revision
    taken_at: datetime
    version: str

    def __str__(self) -> str:
        """The path relative to the store, without the suffix."""
        time = self.taken_at.strftime(TIME_FORMAT)
        return f"{self.folder}/{self.revision:020d}-{time}-{self.version}"

    @property
    def snapshot(self) -> str:
        """The name of the object that holds the snapshot."""
        return f"{self}{SNAPSHOT_SUFFIX}"

    @property
    def manifest(self) -> str:
        """The name of the object that describes the snapshot."""
        return f"{self}{MANIFEST_SUFFIX}"

    @classmethod
    def parse(cls, text: str) -> SnapshotName | None:
        """Parse a path without its suffix; None if e2d writes no such names."""
        place, _, name = text.rpartition("/")
        folder, found = ClusterFolder.parse(place), _NAME.fullmatch(name)
        if folder is None or found is None:
            return None
        revision, time, version = found.groups()
        taken_at = parse_time(time)
        if taken_at is None:
            return None
        return cls(
            folder=folder,
            revision=Revision(int(revision)),
            taken_at=taken_at,
            version=version,
        )
