"""Finds what can still be restored from an incomplete store, such as half a copy."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from math import inf

from attrs import evolve, frozen

from e2d.archive.change_log import chain_from, replaceable
from e2d.archive.cluster_choice import Histories
from e2d.archive.contents import Contents, LogPart
from e2d.archive.errors import ArchiveError, KeyMissing
from e2d.archive.history import COMPARED_SNAPSHOTS, History, Point
from e2d.archive.manifest import Manifest
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.archive.refusals import Alternative, NotRestorable
from e2d.model.etcd import parse_line

_ALWAYS_HEARTBEAT = (1, 2)
"""The first release of e2d whose ``snapshot save`` leaves a heartbeat."""


def is_saved_by_hand(contents: Contents, folder: ClusterFolder) -> bool:
    """
    Whether a folder has only what ``snapshot save`` of e2d 1.1 or older writes, and the
    store shows no daemon of that cluster. See Note [Part of a store].
    """
    catalogue = contents.catalogue
    if catalogue.claimed:  # a restore of this folder explains the other records
        has_daemon = min(catalogue.claimed) <= folder.generation
    else:
        heartbeats = (contents.heartbeats[other] for other in catalogue.with_heartbeat)
        has_daemon = catalogue.has_founding or any(heartbeats)
    if has_daemon or History(folder, contents).last_object:
        return False
    last = reversed(catalogue.snapshots[-COMPARED_SNAPSHOTS:])
    return evolve(catalogue, snapshots=()).is_stray(folder) and all(
        _is_of_old_command(contents.manifests[stored.name]) for stored in last
    )


def _is_of_old_command(manifest: Manifest | ArchiveError) -> bool:
    if isinstance(manifest, ArchiveError):
        return isinstance(manifest, KeyMissing)  # earlier keys are no sign of a copy
    release = parse_line(manifest.e2d_version) or _ALWAYS_HEARTBEAT
    return release < _ALWAYS_HEARTBEAT and manifest.key_hash is None


@frozen
class Remains:
    """
    Finds restores that still work in an incomplete store, to suggest after a failure.

    The methods raise `e2d.archive.contents.Unread` if they need something that has not
    been read from the store yet.

    :param generation: the latest generation that may be suggested.
    :param until: the last revision of that generation that may be suggested.
    :param damaged: the version of a snapshot that has failed its content check.
    """

    _contents: Contents
    _generation: int | None = None
    _until: int | None = None
    _damaged: str | None = None

    def offered(self, error: ArchiveError) -> ArchiveError:
        """
        Return the error of a failed restore, with a corrected list of the backups to
        try instead.

        Suggestions that would also fail are dropped, and the newest restorable state is
        added.
        """
        last = self._contents.catalogue.snapshots[-1:]
        if not last or error.failure.cause.lacks_key:
            return error
        if isinstance(self._contents.manifests[last[0].name], KeyMissing):
            return error  # no choice can be checked
        given = list(error.choices) if isinstance(error, NotRestorable) else []
        points = {choice: self._point_of(choice) for choice in given}
        choices = [choice for choice in given if points[choice]]
        known = {
            (point.base.folder, point.revision) for point in points.values() if point
        }
        more = (
            point
            for point in self._newest()
            if (point.base.folder, point.revision) not in known
        )
        choices += map(self._choice_of, more)
        if choices == given:
            return error
        return NotRestorable(error.failure.reason, choices, error.fault)

    def _newest(self) -> Iterator[Point]:
        """
        Yield the newest restorable state; one per cluster if several ran side by side.
        """
        histories = Histories(self._contents)
        if len({history.folder.lineage for history in histories.all}) > 1:
            return
        is_found = False
        for history in reversed(histories.all):
            number = history.folder.generation
            is_wanted = not is_found or history.folder in histories.rivals()
            if is_wanted and number <= (self._generation or number):
                until = self._until if self._generation in (None, number) else None
                if bases := list(
                    islice(self._bases(history, until or inf), COMPARED_SNAPSHOTS)
                ):
                    is_found = True
                    _revision, base = max(bases)
                    yield self._readable(history.from_snapshot(base, until))

    def _bases(
        self, history: History, until: float
    ) -> Iterator[tuple[int, SnapshotName]]:
        for name in history.whole_snapshots(until):
            if name.version != self._damaged:
                yield history.manifest(name).revision, name

    def _readable(self, point: Point) -> Point:
        """Move a point back to before any damage in its last change log object."""
        folder = point.base.folder
        first = History(folder, self._contents).manifest(point.base).revision
        log = self._contents.logs[LogPart(folder, first, point.revision)]
        for part in replaceable(log, first, point.revision)[-1:]:
            if self._contents.ends[part] < part.name.last:
                log = [other for other in log if other != part]
        for part in chain_from(log, first):
            if part.name.last >= point.revision:
                end = max(first, self._contents.ends[part])
                return evolve(point, revision=min(point.revision, end))
        return point

    def _point_of(self, choice: Alternative) -> Point | None:
        """The state that a suggested restore would produce; None if it would fail."""
        histories = Histories(self._contents)
        try:
            if choice.version is None:
                point = histories.to_restore(choice.revision, choice.generation)
            else:
                point = self._named(choice.version, choice.revision)
            histories.of(point.base.folder).require_whole(point.base)
        except ArchiveError:
            return None
        reached = self._readable(point).revision
        return point if reached == (choice.revision or point.revision) else None

    def _named(self, version: str, revision: int | None) -> Point:
        for history in reversed(Histories(self._contents).all):
            for name in history.snapshots:
                if name.version == version:
                    until = revision or history.manifest(name).revision
                    return history.from_snapshot(name, until)
        raise NotRestorable(f"there is no snapshot {version}")

    def _choice_of(self, point: Point) -> Alternative:
        folder = point.base.folder
        what = f"the nearest state that is left (generation {folder.generation})"
        try:
            History(folder, self._contents).require_auth(point)
        except NotRestorable:
            what += ", WITHOUT authentication"
        return Alternative(what, point.base.version, point.revision)
