"""Works out which backups a store holds, from the names of its objects alone."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from functools import cached_property

from attrs import frozen

from e2d.archive.change_log import LogName, LogObject
from e2d.archive.manifest import HEARTBEAT_NAME
from e2d.archive.names import (
    CLOCK_NAME,
    DRILLS_NAME,
    FOUNDING_CLAIM,
    LEFT_MARK,
    MANIFEST_SUFFIX,
    MARK_SUFFIX,
    PERMIT,
    RESTORE_CLAIM,
    SNAPSHOT_SUFFIX,
    ClusterFolder,
    SnapshotName,
)

_TEMPORARY = re.compile(r"(.{40})/(?:changes/)?\.?([0-9]{20})-[-.\w]{,99}", re.ASCII)
"""
Matches the temporary name of a backup object that another tool is copying.

rsync names such a file .NAME.XXXXXX, and rclone NAME.XXX.partial.
"""


@frozen(kw_only=True, order=True)
class StoredSnapshot:
    """
    A complete backup: the store lists both its snapshot and its manifest.

    :param stored_bytes: the size of the object that holds the snapshot.
    :param revision: the revision in its manifest, if the manifest was read. The
        revision in the name may be lower.
    :param is_damaged: whether the manifest is invalid, or states another size; None if
        the manifest was not read.
    :param is_marked: whether the snapshot has a mark, from being saved or kept.
    :param is_encrypted: None unless the manifest was read, and is valid.
    :param verified_at: when a drill passed, if the manifest says so, as up to e2d 1.2.
    """

    name: SnapshotName
    stored_bytes: int
    revision: int | None = None
    is_damaged: bool | None = None
    is_marked: bool = False
    is_encrypted: bool | None = None
    verified_at: datetime | None = None


@frozen(kw_only=True)
class Catalogue:
    """
    The listed objects of a snapshot store, sorted by kind. A listing may be partial.

    :param snapshots: the complete backups, grouped by cluster, oldest first.
    :param unfinished: snapshots without a manifest. Their upload is running or was
        abandoned.
    :param unknown: the names of objects that e2d did not write.
    :param missing: manifests whose snapshot was removed by something other than e2d.
    :param claimed: the generations that e2d's restores have claimed, each after a
        fence.
    :param log: the objects of change logs.
    :param with_heartbeat: the clusters for which a heartbeat is listed.
    :param has_founding: whether the claim of a bootstrap is listed.
    :param marks: the snapshots whose mark is listed, even if nothing else of them is.
    """

    snapshots: tuple[StoredSnapshot, ...]
    unfinished: tuple[SnapshotName, ...]
    unknown: tuple[str, ...]
    missing: tuple[SnapshotName, ...] = ()
    claimed: frozenset[int] = frozenset()
    log: tuple[LogObject, ...] = ()
    with_heartbeat: frozenset[ClusterFolder] = frozenset()
    has_founding: bool = False
    marks: tuple[SnapshotName, ...] = ()

    @cached_property
    def folders(self) -> tuple[ClusterFolder, ...]:
        """The folders of the clusters that have complete backups, sorted."""
        return tuple(sorted(self.snapshot_names))

    @cached_property
    def snapshot_names(self) -> Mapping[ClusterFolder, Sequence[SnapshotName]]:
        """The names in ``snapshots``, by folder."""
        return _by_folder(stored.name for stored in self.snapshots)

    @cached_property
    def log_names(self) -> Mapping[ClusterFolder, Sequence[LogName]]:
        """The names in ``log``, by folder."""
        return _by_folder(part.name for part in self.log)

    @property
    def seen(self) -> set[ClusterFolder]:
        """
        The cluster folders that hold anything other than complete snapshots, such as an
        unfinished upload or a change log.
        """
        named = {name.folder for name in (*self.unfinished, *self.missing)}
        places = (ClusterFolder.parse(name.rpartition("/")[0]) for name in self.unknown)
        return named.union(self.log_names, self.with_heartbeat, filter(None, places))

    @property
    def folder_bytes(self) -> Counter[ClusterFolder]:
        """The size of each cluster's listed snapshots and change log."""
        sizes = Counter[ClusterFolder]()
        for listed in (self.snapshots, self.log):
            for stored in listed:
                sizes[stored.name.folder] += stored.stored_bytes
        return sizes

    @property
    def unmarked_folders(self) -> set[ClusterFolder]:
        """The folders with a change log, or with a snapshot that no mark can keep."""
        unmarked = (stored for stored in self.snapshots if not stored.is_marked)
        return {stored.name.folder for stored in unmarked}.union(self.log_names)

    def is_stray(self, folder: ClusterFolder) -> bool:
        """
        Whether a folder in the snapshot store has no trace of a backup, or of a
        heartbeat being copied.
        """
        used = {name.folder for name in (*self.unfinished, *self.missing)}
        used.update(self.folders)
        used.update(place for place, _revision, _name in self.traces)
        others = (name for name in self.unknown if name.startswith(f"{folder}/"))
        return folder not in used and not any(".json" in name for name in others)

    def has_later(self, lineage: str, generation: int) -> bool:
        """Whether a later generation of a lineage has a complete backup."""
        return any(
            folder.lineage == lineage and folder.generation > generation
            for folder in self.folders
        )

    def newest_in(self, folder: ClusterFolder) -> SnapshotName | None:
        """The newest backup of one cluster; None if it has none."""
        return max(self.snapshot_names.get(folder, ()), default=None)

    @cached_property
    def traces(self) -> Sequence[tuple[ClusterFolder, int, str]]:
        """
        The folder, revision and name of each object that hints at a missing backup.

        Such an object is either a copying tool's temporary file, or part of the change
        log of a cluster that has no snapshot.
        """
        traces = [
            (part.name.folder, part.name.last, str(part.name))
            for part in self.log
            if part.name.folder not in self.snapshot_names
        ]
        return traces + [
            (folder, int(found[2]), found[0])
            for found in filter(None, map(_TEMPORARY.fullmatch, self.unknown))
            if (folder := ClusterFolder.parse(found[1]))
        ]

    def matching(self, version: str) -> list[SnapshotName]:
        """
        The backups that match a version or name that an operator has given.

        :param version: the 8 hex digits of its version, or the name of one of its
            objects, with or without the folder and the suffix.
        """
        wanted = version.removesuffix(SNAPSHOT_SUFFIX).removesuffix(MANIFEST_SUFFIX)
        names = (stored.name for stored in self.snapshots)
        return [
            name
            for name in names
            if wanted in {name.version, str(name), _base_name(name)}
        ]


def _by_folder[N: (SnapshotName, LogName)](
    names: Iterable[N],
) -> dict[ClusterFolder, list[N]]:
    grouped = defaultdict(list)
    for name in names:
        grouped[name.folder].append(name)
    return dict(grouped)


def catalogue_of(objects: Iterable[tuple[str, int]]) -> Catalogue:
    """
    Sort the objects of a store into a catalogue.

    :param objects: the name and the size in bytes of each object in the store.
    """
    sizes: Mapping[str, int] = dict(objects)
    snapshots = []
    unfinished = []
    unknown = []
    missing = []
    log = []
    with_heartbeat = set()
    for text in sorted(sizes):
        place, _, base = text.rpartition("/")
        if base == HEARTBEAT_NAME and (folder := ClusterFolder.parse(place)):
            with_heartbeat.add(folder)
            continue
        if _is_metadata(text, sizes):
            continue
        if (logged := LogName.parse(text)) is not None:
            log.append(LogObject(logged, sizes[text]))
            continue
        name = SnapshotName.parse(text.rpartition(".")[0])
        if name is None or text not in {name.snapshot, name.manifest}:
            unknown.append(text)
        elif text == name.manifest:
            missing.append(name)
        elif name.manifest in sizes:
            snapshots.append(
                StoredSnapshot(
                    name=name, stored_bytes=sizes[text], is_marked=name.mark in sizes
                )
            )
        else:
            unfinished.append(name)
    claims = (RESTORE_CLAIM.fullmatch(path) for path in sizes)
    marks = (
        path.removesuffix(MARK_SUFFIX) for path in sizes if path.endswith(MARK_SUFFIX)
    )
    return Catalogue(
        marks=tuple(filter(None, map(SnapshotName.parse, marks))),
        snapshots=tuple(sorted(snapshots)),
        unfinished=tuple(unfinished),
        unknown=tuple(unknown),
        missing=tuple(missing),
        log=tuple(log),
        with_heartbeat=frozenset(with_heartbeat),
        has_founding=any(map(FOUNDING_CLAIM.fullmatch, sizes)),
        claimed=frozenset(int(claim["generation"]) for claim in claims if claim),
    )


def _is_metadata(text: str, sizes: Mapping[str, int]) -> bool:
    """
    Whether the object named ``text`` is only bookkeeping, which the catalogue omits.

    That is a claim, a note of prunes or drills, a reading of the store's clock, the
    mark of a store that was left, the permit for a new cluster, a snapshot's mark, or
    the manifest of a listed snapshot.

    :param sizes: the sizes of the store's objects, by name.
    """
    if FOUNDING_CLAIM.fullmatch(text) or RESTORE_CLAIM.fullmatch(text):
        return True
    if text in {LEFT_MARK, PERMIT} or DRILLS_NAME.fullmatch(text.rpartition("/")[2]):
        return True
    if text.endswith(("/pruned.json", "/verified.json", MARK_SUFFIX, f"/{CLOCK_NAME}")):
        return True
    data = text.removesuffix(MANIFEST_SUFFIX) + SNAPSHOT_SUFFIX
    return text.endswith(MANIFEST_SUFFIX) and data in sizes


def _base_name(name: SnapshotName) -> str:
    return str(name).rpartition("/")[2]
