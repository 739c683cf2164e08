"""
Finds the states of one cluster that its backups can restore.

`e2d.archive.cluster_choice` chooses among several clusters.

Note [Times are bounds]
-----------------------
"Revision R had been reached by time T" holds only for a time after R was read. That is
so for the revision and the time in a snapshot's name, and for a mark and its end. The
content of a snapshot may be much later than its name, if the store has hung. So the
revision in its manifest, and its users, count only from the time at which it ended.

Note [Users]
------------
Users, roles and authentication change without a revision, and only snapshots have
them. So a state has the users of the snapshot that it is made from.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from itertools import islice, takewhile

from attrs import evolve, frozen

from e2d.archive import clock_steps
from e2d.archive.change_log import LogName, LogObject, chain_from, replaceable, spans_of
from e2d.archive.contents import Contents, LogPart
from e2d.archive.database import AuthState
from e2d.archive.errors import ArchiveError, bad_snapshot
from e2d.archive.manifest import ClusterHeartbeat, Manifest
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.archive.refusals import Alternative, LogBroken, NotListed, NotRestorable
from e2d.archive.segments import TIME_TOLERANCE, Mark, SeenTerm

_SECOND = timedelta(seconds=1)
"""The resolution of the times in the names of stored objects; they are rounded down."""

_MAX_OVERLAPPING = 3
"""
The number of consecutive snapshots to compare when choosing one to restore. Snapshots
can overlap in time, so the one that began last may not have the newest data.

If more have overlapped, the state chosen for a restore may be earlier than it need be,
but is never later.
"""

COMPARED_SNAPSHOTS = 8
"""
The number of a cluster's last snapshots that are compared to find the newest data.
"""

_MAX_MANIFESTS_TRIED = 32
"""The maximum number of a cluster's manifests read to find an undamaged snapshot."""

_OBJECTS_BEFORE_JUMP = 16
"""How many change log objects are searched for the start of a clock's jump."""


@frozen(kw_only=True)
class Point:
    """
    A state that can be restored: a snapshot, and the change log up to a revision.

    :param newest: the last revision that the store has of this cluster.
    :param reached_at: when the cluster had this revision; None if that is not known.
    :param following: if a time was requested, the next mark with a later revision; None
        if ``was_idle``.
    :param was_idle: whether this revision is known to have lasted until the requested
        time.
    :param held_at: the time up to which this state has all writes, if that is before
        ``reached_at``.
    :param is_replaced: whether the store has a later generation.
    :param other_users: the next snapshot, if its users or roles differ.
    :param unchecked: an unreadable later snapshot, which may have had authentication.
    :param warning: a message that the cluster kept running after its last backup in
        this store.
    :param damage: why the snapshot with the right etcd users is unusable, if ``base``
        is a substitute for it.
    """

    base: SnapshotName
    revision: int
    newest: int
    reached_at: datetime | None = None
    following: Mark | None = None
    was_idle: bool = False
    held_at: datetime | None = None
    is_replaced: bool = False
    other_users: SnapshotName | None = None
    unchecked: SnapshotName | None = None
    warning: str | None = None
    damage: ArchiveError | None = None

    @property
    def after_hole(self) -> Mark | None:
        """
        The next mark, if it is so much later that the changes in between cannot be
        dated.
        """
        mark = self.following
        reached_at = self.reached_at
        return (
            mark
            if mark and reached_at and mark.ended_at - reached_at > TIME_TOLERANCE
            else None
        )

    def may_be_early(self, moment: datetime) -> bool:
        """
        Whether this restore point may lack writes from well before the given time.
        """
        complete_at = self.held_at or self.reached_at
        return not self.was_idle and (
            complete_at is None or moment - complete_at > TIME_TOLERANCE
        )


@frozen
class History:
    """
    One cluster's backups.

    The methods raise `ArchiveError`, and `e2d.archive.contents.Unread` if they need
    more data from the store.
    """

    folder: ClusterFolder
    _contents: Contents

    @property
    def heartbeat(self) -> ClusterHeartbeat | None:
        """The cluster's heartbeat, if one was found. Its signature is not checked."""
        return self._contents.heartbeats[self.folder]

    @property
    def is_unreadable(self) -> bool:
        """Whether this is an earlier generation whose heartbeat cannot be read."""
        return self.heartbeat is None and self.folder in self._contents.unreadable

    @property
    def snapshots(self) -> Sequence[SnapshotName]:
        """This cluster's snapshots, oldest first."""
        return self._contents.snapshots[self.folder]

    @property
    def last_listed(self) -> SnapshotName | None:
        """
        The cluster's newest snapshot in the store's listing, which may be outdated.
        """
        return self._contents.catalogue.newest_in(self.folder)

    @property
    def last_revision(self) -> int:
        """
        The highest revision known to have been backed up, restorable or not; or 0.
        """
        in_heartbeat = self._logged_revision()
        name = self.last_listed
        log = self.last_object
        return max(in_heartbeat, name.revision if name else 0, log.last if log else 0)

    def _logged_revision(self) -> int:
        """The change log's last revision according to the heartbeat; 0 if unknown."""
        heartbeat = self.heartbeat
        return heartbeat.logged if heartbeat and heartbeat.logged else 0

    def had(self, revision: int) -> bool:
        """Whether a revision lies between this cluster's first and last backup."""
        if revision <= self.last_revision:
            return self.snapshots[0].revision <= revision
        last = map(self._manifest_if_valid, self.snapshots[-_MAX_OVERLAPPING:])
        return any(revision <= manifest.revision for manifest in last if manifest)

    def backup_times(self) -> list[datetime]:
        """The times at which this cluster's listed snapshots were taken."""
        names = self._contents.catalogue.snapshot_names.get(self.folder, ())
        return [name.taken_at for name in names]

    def logged_times(self) -> list[datetime]:
        """The end times of this cluster's listed change log objects."""
        names = self._contents.catalogue.log_names.get(self.folder, ())
        return [name.ended_at for name in names]

    @property
    def last_object(self) -> LogName | None:
        """The last object of the change log, if it is newer than the last snapshot."""
        names = (part.name for part in self._end_of_log())
        # Comparing the names themselves is many times slower.
        return max(names, key=lambda name: (name.last, name), default=None)

    def term_after(self, revision: int) -> SeenTerm | None:
        """
        The newest Raft term of the backups beyond a revision; None if it is unreadable.

        See Note [Terms] in `e2d.archive.segments`.
        """
        terms = [SeenTerm()]
        if name := self.last_listed:
            if manifest := self._manifest_if_valid(name):
                terms.append(SeenTerm(manifest.raft_term))
            elif name.revision > revision:
                return None
        last = max(self._end_of_log(), key=lambda part: part.name.last, default=None)
        if last and last.name.last > revision:
            if (term := self._contents.terms[last]) is None:
                return None
            terms.append(term)
        return max(terms)

    def log_reaches(self, revision: int) -> bool:
        """Whether the change log has this revision, or a later one."""
        return bool(self._contents.logs[LogPart(self.folder, revision - 1)])

    def _end_of_log(self) -> Sequence[LogObject]:
        name = self.last_listed
        return self._contents.logs[LogPart(self.folder, name.revision if name else 0)]

    # -- the newest state ------------------------------------------------------------

    def newest_snapshot(self) -> SnapshotName | None:
        """
        This cluster's snapshot with the latest data; None if it has no snapshot.

        :raises NotListed: the heartbeat names a newer snapshot than the store lists.
        """
        listed = self.last_listed
        heartbeat = self.heartbeat
        named = (
            SnapshotName.parse(heartbeat.snapshot)
            if heartbeat and heartbeat.snapshot
            else None
        )
        if named is None or named.folder != self.folder or named == listed:
            return listed
        if listed is None or listed < named:
            if not self._contents.is_listed[named]:
                raise NotListed(named, "its heartbeat")
            return named
        other = self._manifest_if_valid(named)  # the two may have overlapped
        is_later = other and other.revision > self.manifest(listed).revision
        return named if is_later and self._contents.is_listed[named] else listed

    def newest(self) -> Point:
        """
        The newest restorable state: the newest snapshot and the change log after it.

        :raises NotRestorable: there is no snapshot, or later changes are known to be
            missing from the store.
        """
        base = self.newest_snapshot()
        if base is None:
            raise NotRestorable("there are no snapshots")
        point = self._best_beside(base)
        reached = point.revision
        logged = self._logged_revision()
        beyond = [
            part.name.first for part in self._end_of_log() if part.name.last > reached
        ]
        if beyond:
            missing = _revisions(reached + 1, min(beyond) - 1)
            reason = f"the store has later changes, but not {missing}"
            raise LogBroken(self.folder, reached, reason)
        if reached < logged:
            reason = (
                f"it had reached revision {logged} according to the cluster's"
                " heartbeat, but the rest is gone or was not copied"
            )
            if any(self.folder < folder for folder in self._contents.catalogue.folders):
                reason += " (e2d deletes the logs of earlier generations after a while)"
            raise LogBroken(self.folder, reached, reason)
        return point

    def _best_beside(self, base: SnapshotName) -> Point:
        """
        The latest state that can be restored from ``base`` and the change log, or from
        a snapshot taken concurrently if that has a higher revision.
        """
        point = self._continued(base, self._end_of_log())
        for name in self._snapshots_after(self.manifest(base).previous):
            may_overlap = base.taken_at - name.taken_at < timedelta(hours=1)
            other = self._manifest_if_valid(name) if may_overlap else None
            if other and other.revision > point.revision:
                if not self._contents.is_listed[name]:
                    raise NotListed(name, "its manifest")
                point = self._continued(name, self._end_of_log())
        return point

    def _snapshots_after(self, version: str | None) -> list[SnapshotName]:
        """
        The cluster's last few snapshots after the one with this random ID
        (``version``), newest first.

        A snapshot counts even if only its manifest is listed.
        """
        catalogue = self._contents.catalogue
        names = (*catalogue.missing, *catalogue.snapshot_names.get(self.folder, ()))
        own = sorted(name for name in names if name.folder == self.folder)
        last = reversed(own[-COMPARED_SNAPSHOTS:])
        return list(takewhile(lambda name: name.version != version, last))

    def from_snapshot(self, base: SnapshotName, until: int | None = None) -> Point:
        """
        The latest state restorable from a snapshot and the change log, up to revision
        ``until``.
        """
        part = LogPart(self.folder, self.manifest(base).revision, until)
        point = self._continued(base, self._contents.logs[part])
        if until is not None and until < point.revision:
            return evolve(point, revision=until, reached_at=None)
        return point

    def _continued(self, base: SnapshotName, log: Iterable[LogObject]) -> Point:
        manifest = self.manifest(base)
        revision = int(manifest.revision)
        reached_at = manifest.taken_at
        if chain := chain_from(log, revision):
            revision = chain[-1].name.last
            reached_at = chain[-1].name.ended_at
        return Point(
            base=base, revision=revision, newest=revision, reached_at=reached_at
        )

    # -- a revision ------------------------------------------------------------------

    def at_revision(self, revision: int) -> Point:
        """
        Find the snapshot and change log that restore exactly this revision.

        :raises NotRestorable: the revision cannot be restored.
        """
        point = self._whole_up_to(revision, reversed(self.snapshots))
        if point is None or point.revision < revision:
            raise self._not_held(revision, point)
        # A change of users may have followed the revision, and then a snapshot.
        last = self.manifest(point.base)
        before = (name for name in reversed(self.snapshots) if name < point.base)
        if last.revision == revision and last.auth and last.auth.revision > 1:
            first = self._up_to(revision, takewhile(self._manifest_if_valid, before))
            auth = first and self.manifest(first.base).auth
            is_other = (
                auth and auth != last.auth and not _lacks_auth(auth, last.auth_was_on)
            )
            if first and first.revision == revision and is_other:
                point = first
        return evolve(point, reached_at=None)

    def _up_to(self, revision: int, bases: Iterable[SnapshotName]) -> Point | None:
        """
        The latest restorable state at or before a revision, if there is any.

        :param bases: the snapshots to start from, the latest first.
        """
        points: list[Point] = []
        for name in bases:
            if name.revision <= revision and self.manifest(name).revision <= revision:
                points.append(self.from_snapshot(name, revision))
                if points[-1].revision == revision or len(points) == _MAX_OVERLAPPING:
                    break
        return max(points, key=lambda point: point.revision, default=None)

    def _whole_up_to(
        self, revision: int, bases: Iterable[SnapshotName]
    ) -> Point | None:
        """
        The latest state up to a revision that can be restored from one of the snapshots
        ``bases``; None if there is none.

        If the chosen snapshot is damaged, an intact one is used instead where possible.
        """
        point = None
        try:
            if point := self._up_to(revision, bases):
                self.require_whole(point.base)
        except ArchiveError as error:
            other = self._up_to(revision, self.whole_snapshots(revision))
            if error.failure.cause.lacks_key or not (other or point):
                raise
            if other and other.revision < revision:
                raise NotRestorable(
                    str(error), [self._choice(other.revision)], error.fault
                ) from None
            return evolve(other, damage=error) if other else point
        return point

    def whole_snapshots(self, until: float) -> Iterator[SnapshotName]:
        """
        Yield the last snapshots up to a revision that look undamaged, latest first.

        See `require_whole` for the check.
        """
        earlier = (name for name in reversed(self.snapshots) if name.revision <= until)
        for name in islice(earlier, _MAX_MANIFESTS_TRIED):
            with suppress(ArchiveError):
                self.require_whole(name)
                if self.manifest(name).revision <= until:
                    yield name

    def _not_held(self, revision: int, before: Point | None) -> NotRestorable:
        if before is None and self.snapshots[0].revision > revision:
            return self.too_old(f"revision {revision}")
        nearest = [] if before is None else [before.revision]
        manifests = map(self._manifest_if_valid, _around(self.snapshots, revision))
        later = [
            manifest.revision
            for manifest in manifests
            if manifest and manifest.revision > revision
        ]
        if later:
            nearest.append(min(later))
        choices = [self._choice(number) for number in nearest]
        if nearest[-1] < revision:
            return NotRestorable(
                f"revision {revision} cannot be restored: the change log ends at"
                f" revision {nearest[0]}",
                choices,
            )
        listed = " and ".join(map(str, nearest))
        return NotRestorable(
            f"revision {revision} is in a hole of the change log: the nearest that can"
            f" be restored {'are' if len(nearest) > 1 else 'is'} {listed}",
            choices,
        )

    def too_old(self, what: str) -> NotRestorable:
        """
        The error for a revision or time that precedes all of the cluster's backups.
        """
        oldest = self.snapshots[0]
        revision = (self._manifest_if_valid(oldest) or oldest).revision
        return NotRestorable(
            f"{what} is before the oldest snapshot was complete: that snapshot has"
            f" revision {revision} and began at"
            f" {oldest.taken_at:%Y-%m-%d %H:%M:%S} UTC",
            [self._choice(revision)],
        )

    def _choice(self, revision: int) -> Alternative:
        if len(self._contents.catalogue.folders) == 1:
            return Alternative(f"revision {revision}", revision=revision)
        number = self.folder.generation
        what = f"revision {revision} of generation {number}"
        return Alternative(what, revision=revision, generation=number)

    # -- a time ----------------------------------------------------------------------

    def at_time(self, moment: datetime) -> Point | None:
        """
        The last backed-up state that the cluster provably had reached by a time, if
        any.

        See Note [Times are bounds], and `e2d.archive.clock_steps`.

        :raises NotRestorable: the revision at that time is known, but lies in a gap of
            the change log; or the timestamps around it contradict each other.
        """
        marks, loose, names = self._marks(moment)
        log = [self._contents.marks[name] for name in names]
        known = clock_steps.without_leaps(marks, loose, log)
        if clock_steps.is_unclear(marks, known, loose, moment):
            raise self._unclear(clock_steps.candidates(marks, moment))
        before = [mark for mark in known if mark.ended_at <= moment]
        if not before:
            return None
        mark = max(before, key=lambda mark: (mark.revision, mark.ended_at))
        ignored = set(marks).difference(known)
        ended = (
            name
            for name in reversed(self.snapshots)
            if self._precedes(name, mark.revision)
            or (self._has_ended(name, moment) and mark_of(name) not in ignored)
        )
        point = self._whole_up_to(mark.revision, ended)
        if point is None:
            return None
        if point.revision == mark.revision:
            held_at = max(
                other.began_at for other in before if other.revision == mark.revision
            )
            point = evolve(point, reached_at=mark.ended_at, held_at=held_at)
        elif mark not in map(mark_of, self.snapshots):
            self.at_revision(mark.revision)  # refuses if that is in a hole of the log
        since = {later for later in known if later.began_at >= moment} - loose
        if any(later.revision == point.revision for later in since):
            return evolve(point, was_idle=True)
        known += [mark for mark in map(mark_of, self.snapshots) if mark not in ignored]
        later = [mark for mark in known if mark.revision > point.revision]
        following = min(later, key=lambda mark: mark.revision, default=None)
        return evolve(point, following=following)

    def _unclear(self, candidates: Iterable[Mark]) -> NotRestorable:
        choices = []
        for mark in candidates:
            choice = self._choice(mark.revision)
            what = f"{choice.what} (dated {mark.ended_at:%Y-%m-%d %H:%M:%S} UTC)"
            choices.append(evolve(choice, what=what))
        return NotRestorable(
            "the times in the backups go backwards around that time, because a clock"
            " was wrong, so you have to name a revision",
            choices,
        )

    def _marks(self, moment: datetime) -> tuple[list[Mark], set[Mark], list[LogName]]:
        """
        Collect the marks around a time, from snapshots and the change log.

        :return: all of them; those whose revision may have been read long before their
            timestamp; and the names of the change log objects that were read.
        """
        snapshots = self.snapshots
        begun = [name for name in snapshots if name.taken_at <= moment]
        borders = clock_steps.borders(list(map(mark_of, snapshots)), moment)
        near = sorted(
            {*begun[-_MAX_OVERLAPPING:], *(snapshots[index] for index in borders)}
        )
        marks = []
        loose = set()
        for name in near:
            marks.append(mark_of(name))
            manifest = self._manifest_if_valid(name)
            if manifest is None or manifest.revision != name.revision:
                loose.add(mark_of(name))
            if manifest is not None and manifest.ended_at is not None:
                marks.append(Mark(name.taken_at, manifest.ended_at, manifest.revision))
        # The last snapshot may have begun too late for a mark, so the log is listed
        # from the last but one.
        in_order = list(takewhile(lambda name: name.taken_at <= moment, snapshots))
        log: set[LogObject] = set()
        last_in_order = in_order[-2:] or snapshots
        last_begun = begun[-2:]
        starts = [*last_in_order[:1], *last_begun[:1]]
        for name in starts:
            log.update(
                self._contents.logs[LogPart(self.folder, name.revision - 1, moment)]
            )
        names: list[LogName] = []
        if begun or any(part.name.ended_at < snapshots[0].taken_at for part in log):
            names = self._undamaged_around(log, moment, min(starts).revision)
            # A clock may have returned there from a step back that no name shows.
            if edge := clock_steps.before_jump(self._marks_in(names), moment):
                earlier = (part.name for part in log if part.name.last <= edge.revision)
                names = sorted({*names, *sorted(earlier)[-_OBJECTS_BEFORE_JUMP:]})
            marks += self._marks_in(names)
        if unread := self._damaged(names):
            ends = (
                _end_of(part.name) for part in log if part.name.last < unread[0].first
            )
            raise self._untimed(unread[0], [*marks, *ends], moment)
        return marks, loose, names

    def _undamaged_around(
        self, log: set[LogObject], moment: datetime, start: int
    ) -> list[LogName]:
        """
        The change log objects around ``moment``.

        A damaged object is replaced by others only if they hold all its revisions after
        ``start``.
        """
        for name in self._damaged(_objects_around(log, moment)):
            after = max(start, name.first - 1)
            log = log.difference(replaceable(list(log), after, name.last))
        return _objects_around(log, moment)

    def _untimed(self, name: LogName, marks: list[Mark], at: datetime) -> NotRestorable:
        reason = str(self._contents.marks[name].damage)
        proved = [mark.revision for mark in marks if mark.ended_at <= at]
        choices = [self._choice(max(proved))] if proved else []
        return NotRestorable(
            "cannot tell the revision at that time: " + reason, choices
        )

    def _damaged(self, names: Iterable[LogName]) -> list[LogName]:
        return [name for name in names if self._contents.marks[name].damage]

    def _marks_in(self, names: Iterable[LogName]) -> list[Mark]:
        return [mark for name in names for mark in self._contents.marks[name]]

    def _precedes(self, name: SnapshotName, revision: int) -> bool:
        """
        Whether a snapshot's revision is lower than ``revision``, regardless of its
        timestamp. False if its manifest is invalid.
        """
        manifest = self._manifest_if_valid(name) if name.revision < revision else None
        return manifest is not None and manifest.revision < revision

    def _has_ended(self, name: SnapshotName, moment: datetime) -> bool:
        """
        Whether a snapshot had been taken completely by ``moment``.

        The end time comes from the snapshot's manifest, but older manifests have none.
        Then the time in the snapshot's name is used, although it proves only that etcd
        had reached the revision in that name.
        """
        manifest = self._manifest_if_valid(name) if name.taken_at <= moment else None
        if manifest is None or manifest.ended_at is None:
            return mark_of(name).ended_at <= moment
        return manifest.ended_at <= moment

    # -- users -----------------------------------------------------------------------

    def with_users(self, point: Point) -> Point:
        """
        Return a restore point, marked with the next snapshot if that has different etcd
        users or roles.

        A restore gets its users from the point's own snapshot; see Note [Users].

        :raises NotRestorable: the restored etcd would have authentication off, although
            it may have been on at that revision.
        """
        base = point.base
        later = [
            name
            for name in self.snapshots
            if name > base and name.revision >= point.revision
        ]
        after = next(filter(self._manifest_if_valid, later), None)
        # Only a manifest with an end also tells of the time before its snapshot.
        if later and not (after and self.manifest(after).ended_at):
            own = self._auth(base)
            is_on = own and own.enabled
            if not is_on and (after != later[0] or self._auth(later[0]) is None):
                point = evolve(point, unchecked=later[0])
        if after is None:
            self.require_auth(point)
            return point
        own = self._auth(base)
        manifest = self.manifest(after)
        was_on = manifest.auth_was_on
        if own and not own.enabled and manifest.ended_at is None:
            theirs = self._auth(after)
            was_on = theirs.revision if theirs and theirs.enabled else 0
        if own and _lacks_auth(own, was_on):
            raise NotRestorable(
                f"authentication may have been on at revision {point.revision}: it was"
                f" switched on between the snapshots {_title(base)} and"
                f" {_title(after)}, and the earlier one would be restored",
                [Alternative("the later snapshot", after.version), _unprotected(point)],
            )
        differ = own and manifest.auth and own != manifest.auth
        return evolve(point, other_users=after if differ else None)

    def require_auth(self, point: Point) -> None:
        """
        Refuse a restore point if etcd's authentication was enabled after its snapshot,
        since the restore would switch it off.

        This is for points after the newest snapshot; `with_users` checks earlier ones.
        """
        was_on = self.heartbeat.auth_was_on if self.heartbeat else 0
        later = (name for name in self._snapshots_after(None) if name > point.base)
        for manifest in map(self._manifest_if_valid, later):
            was_on = max(was_on, manifest.auth_was_on if manifest else 0)
        auth = self.manifest(point.base).auth
        if auth and _lacks_auth(auth, was_on):
            raise NotRestorable(
                "authentication was switched on after the newest snapshot,"
                f" {_title(point.base)}, so a restore would switch it off",
                [_unprotected(point)],
            )

    def _auth(self, name: SnapshotName) -> AuthState | None:
        manifest = self.manifest(name)
        is_old = manifest.ended_at is None
        return self._contents.auth[name] if is_old else manifest.auth

    def manifest(self, name: SnapshotName) -> Manifest:
        """The manifest of one of this cluster's snapshots; raises if it is invalid."""
        manifest = self._contents.manifests[name]
        if isinstance(manifest, ArchiveError):
            raise manifest
        return manifest

    def require_whole(self, name: SnapshotName) -> None:
        """
        Check that a snapshot has a valid manifest, and the size that the manifest
        states.

        The size is checked only if the catalogue lists the snapshot, and the manifest
        records no pending re-encryption (``replacement``).
        """
        manifest = self.manifest(name)
        if manifest.replacement:
            return
        size = manifest.stored_bytes
        for stored in self._contents.catalogue.snapshots:
            if stored.name == name and stored.stored_bytes != size:
                how = "is truncated" if stored.stored_bytes < size else "was changed"
                problem = f"{how}: it has {stored.stored_bytes} bytes instead of {size}"
                raise bad_snapshot(problem).about(name.version)

    def _manifest_if_valid(self, name: SnapshotName) -> Manifest | None:
        manifest = self._contents.manifests[name]
        return None if isinstance(manifest, ArchiveError) else manifest


def first_base(
    run: LogName,
    snapshots: Sequence[SnapshotName],
    revisions: Mapping[SnapshotName, int],
) -> SnapshotName | None:
    """
    The earliest snapshot onto which a gapless run of the change log can be replayed.

    :param snapshots: the cluster's snapshots, the oldest first.
    :param revisions: each snapshot's revision according to its manifest.
    :return: None if no snapshot fits.
    """
    near = (
        name for name in _around(snapshots, run.first - 1) if name.revision <= run.last
    )
    inside = [name for name in near if run.first - 1 <= revisions[name] <= run.last]
    return min(inside, key=revisions.__getitem__, default=None)


def mark_of(name: SnapshotName) -> Mark:
    """The revision in a snapshot's name, with the time by which it was reached."""
    return Mark(name.taken_at, name.taken_at + _SECOND, name.revision)


def _end_of(name: LogName) -> Mark:
    return Mark(name.ended_at, name.ended_at + _SECOND, name.last)


def _around(snapshots: Sequence[SnapshotName], revision: int) -> Sequence[SnapshotName]:
    """The few snapshots around a revision, including the first that contains it."""
    earlier = bisect_right(snapshots, revision, key=lambda name: name.revision)
    return snapshots[
        max(0, earlier - _MAX_OVERLAPPING) : earlier + _MAX_OVERLAPPING - 1
    ]


def _objects_around(log: Iterable[LogObject], moment: datetime) -> list[LogName]:
    """
    The objects needed to find the revision at a time: those around that time, or around
    a step of the clock.
    """
    names = [part.name for span in spans_of(log) for part in span]
    ends = list(map(_end_of, names))
    wanted = set(clock_steps.borders(ends, moment))
    for index, end in enumerate(ends):
        has_begun = index == 0 or end.began_at <= moment
        if has_begun and (index == len(ends) - 1 or moment < end.ended_at):
            wanted.add(index)
    return [names[index] for index in sorted(wanted)]


def _lacks_auth(auth: AuthState, was_on: int) -> bool:
    """
    Whether etcd's authentication is off in a snapshot, but was enabled later.

    :param auth: the state of authentication in the snapshot.
    :param was_on: the last auth revision at which it was seen enabled; 0 if none.
    """
    return not auth.enabled and was_on > 0 and was_on >= auth.revision


def _unprotected(point: Point) -> Alternative:
    what = "that revision WITHOUT authentication"
    return Alternative(what, point.base.version, point.revision)


def _title(name: SnapshotName) -> str:
    return f"{name.version} ({name.taken_at:%Y-%m-%d %H:%M:%S} UTC)"


def _revisions(first: int, last: int) -> str:
    return f"revision {first}" if first == last else f"the revisions {first} to {last}"
