"""
Chooses among the clusters that have written to a store: see `e2d.archive.history`.

Note [Successors and forks]
---------------------------
A revision names a state only within one generation. A restore by e2d claims the next
generation, fences the one before, and skips a billion revisions. A disk image that is
set back, a clone and etcd's own tools do none of that. Such a cluster begins the next
generation once it finds that the store is ahead of it.

The first heartbeat of each generation notes the heartbeats and last revisions of the
earlier ones. It is their successor only while those stay the same. If one moves, two
clusters have lived side by side. They are *rivals*, and no rule can choose. A cluster
that is known to lack the writes of another notes that one as a rival from the start.

An operator ends a rivalry with a further generation, which notes both sides: by a
restore, or by ``e2d recover --keep``. Before a generation that was begun on purpose
like this, the change log may still grow, since members store their last writes without
quorum. So there only a heartbeat or a snapshot shows that a cluster has gone on.

Where nothing is noted, or the store lacked that heartbeat then, clocks have to do.
They never decide which backup is the newest: they only show that an operator has to.

Note [Unreadable generations]
-----------------------------
A bucket may archive old objects, or lose their key. Once a later generation has a
snapshot, an earlier one is only read to see whether it is a rival, and the names of its
objects show that too: a cluster that takes writes stores them. So there an unreadable
heartbeat counts as absent, and an unreadable manifest or claim as damaged. The restore
says so. Nothing else may be unreadable, and no state of that generation is chosen.

Note [Part of a store]
----------------------
Other tools copy objects in any order. e2d writes a claim, a heartbeat, a snapshot, its
manifest and the log, in this order. So a claim, heartbeat or snapshot with nothing
after it may be all that a dying cluster wrote, and only causes a warning. Any other
trace of a later backup causes a refusal, for which `e2d.archive.remains` finds the
offer. Without a heartbeat the end is unknown: commands warn, and empty nodes wait.
But ``e2d snapshot save`` of 1.1 or older wrote no heartbeat. Its stores are restored
with a warning, since half a copy of such a release's store may look the same.
"""

from __future__ import annotations

from bisect import bisect, bisect_left
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from functools import cached_property
from itertools import compress
from operator import attrgetter

from attrs import evolve, field, frozen

from e2d.advice import Advice, Command
from e2d.advice.recovery import KEEP_LATER_WRITES
from e2d.archive.contents import Contents, for_all
from e2d.archive.errors import ArchiveError
from e2d.archive.history import History, Point
from e2d.archive.manifest import ClusterHeartbeat
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.archive.refusals import Alternative, Incomplete, NotListed, NotRestorable
from e2d.formats import fields as check
from e2d.model import GIVEN_FILE, ClusterID, MemberID, RestoreProposal, SnapshotSource

MAX_WATCHED = 8
"""The number of a cluster's latest generations whose heartbeats are read."""

_CLOCK_SKEW = timedelta(minutes=1)
"""
The tolerance when times from two generations of a cluster are compared.

The last write of a lost cluster may be only seconds before its restore.
"""

RIVAL = "rival"
"""In a heartbeat's ``follows``: the note for a generation that it does not succeed."""

NOTED_AT = "noted_at"
"""In a heartbeat's ``follows``: when a restored or kept generation made its notes."""

_LONGEST_WRITE = timedelta(minutes=5)
"""The longest time that a heartbeat is assumed to take on its way to the store."""

_UNFINISHED_COPY_WARNING = (
    "{}. If this store is an unfinished copy, it lacks later backups."
)

_UNREADABLE_WARNING = (
    "the earlier generation {} is archived or unreadable, so only the names of its"
    " objects show that it has no later writes."
)


@frozen(kw_only=True)
class LiveState:
    """
    A running cluster's revision and Raft position, to compare with its backups.

    It is read after the cluster's heartbeat.

    :param raft_index: the Raft index, read after the revision.
    :param recorded_at: the revision at which the last snapshot was recorded in etcd; 0
        if none was.
    :param recorded: that snapshot's name; None if there is no such record.
    :param member_id: the ID of the member that was asked.
    :param address: that member's configured peer address, if it is known.
    :param is_full: whether etcd refuses writes for lack of space.
    """

    revision: int
    raft_term: int
    raft_index: int
    recorded_at: int
    member_id: MemberID
    address: str | None
    is_full: bool
    recorded: str | None = None

    def may_follow(self, revision: int, raft_index: int = 0) -> bool:
        """
        Whether the running cluster can have grown from this revision and Raft index.

        Each revision takes an entry of Raft's log, so more revisions than entries show
        a restore with ``--bump-revision``.
        """
        return 0 <= self.revision - revision <= self.raft_index - raft_index

    def is_behind(self, heartbeat: ClusterHeartbeat | None) -> bool:
        """
        Whether a heartbeat cannot be from the running cluster's own past, for example
        because its Raft term is higher. False for None.
        """
        return heartbeat is not None and (
            heartbeat.is_shared
            or not self.may_follow(heartbeat.revision, heartbeat.raft_index)
            or self.raft_term < heartbeat.raft_term
            or 0 < self.recorded_at < heartbeat.recorded_at
            or self._is_elsewhere(heartbeat)
        )

    def is_set_back(self, heartbeat: ClusterHeartbeat | None, stored: int) -> bool:
        """
        Whether the running cluster certainly lacks writes that its folder has had.

        A restore with ``--bump-revision`` does not count: somebody has meant that.

        :param stored: the folder's last revision.
        """
        if self.revision - stored > self.raft_index:
            return False
        own = heartbeat and evolve(heartbeat, is_shared=False, address=None)
        return self.revision < stored or self.is_behind(own)

    def is_only_voter(self, heartbeat: ClusterHeartbeat) -> bool:
        """Whether a heartbeat names this member, and no other voter."""
        return [member.member_id for member in heartbeat.members] == [self.member_id]

    def _is_elsewhere(self, heartbeat: ClusterHeartbeat) -> bool:
        """
        Whether this member is the heartbeat's only voter, but at another address.

        That reveals a clone. A clone of a sole voter has quorum wherever it runs, and
        its data need not be older than the backups.
        """
        is_alone = self.is_only_voter(heartbeat)
        is_known = self.address is not None and heartbeat.address is not None
        return is_alone and is_known and self.address != heartbeat.address


@frozen
class Histories:
    """
    The backups of all clusters in a store, from which a state to restore is chosen.

    The methods raise the same exceptions as those of `History`.

    :param own: the store folder of the running cluster for which the choice is made. By
        default, later generations are then left out.
    """

    _contents: Contents
    _own: ClusterFolder | None = None
    _later: Counter[tuple[datetime, int | None]] = field(
        factory=Counter, init=False, eq=False
    )

    def of(self, folder: ClusterFolder) -> History:
        """The backups of one cluster."""
        return History(folder, self._contents)

    @cached_property
    def all(self) -> Sequence[History]:
        """The backups of each cluster with snapshots, the latest generation last."""
        return [self.of(folder) for folder in self._contents.catalogue.folders]

    @cached_property
    def _lineages(self) -> set[str]:
        return {history.folder.lineage for history in self.all}

    # -- which cluster ---------------------------------------------------------------

    def rivals(self) -> list[ClusterFolder]:
        """
        The folders of clusters that ran side by side, so that none is the newest.

        Empty if one cluster succeeds all others, or if the store has several lineages.
        See Note [Successors and forks].
        """
        if len(self._lineages) != 1:
            return []
        return self._rivals_in(self.all)

    def _rivals_in(self, histories: Sequence[History]) -> list[ClusterFolder]:
        *earlier, latest = histories[-MAX_WATCHED:]
        others = [
            history.folder for history in earlier if self._outlives(history, latest)
        ]
        return [*others, latest.folder] if others else []

    def _outlives(self, old: History, new: History) -> bool:
        times = new.backup_times() + new.logged_times()
        follows = None if new.heartbeat is None else new.heartbeat.follows
        notes = check.Fields(dict(follows or {}))
        note = notes.document.get(str(old.folder))
        if note == RIVAL or old.folder.generation == new.folder.generation:
            return True
        if _is_as_noted(old, note):
            return False
        noted_at = notes.if_valid(NOTED_AT, check.utc_time)
        if noted_at or new.folder.generation in self._contents.catalogue.claimed:
            return _has_gone_on(old, note, noted_at or min(times))
        if follows is not None:
            match note:
                case None | [None, _] if old.heartbeat:  # it may have been put back
                    last = max(old.backup_times() + old.logged_times())
                    return max(last, old.heartbeat.written_at) > min(times)
            return True
        logged = [time - _CLOCK_SKEW for time in old.logged_times()]
        return any(time > min(times) for time in old.backup_times() + logged)

    def follows(self, folder: ClusterFolder) -> Mapping[str, object] | None:
        """
        The last heartbeat and revision of up to `MAX_WATCHED` generations that preceded
        a cluster, by folder.

        The cluster records these in its first heartbeat, and keeps them from then on.
        """
        if (own := self.of(folder).heartbeat) is not None:
            return own.follows
        earlier = [history for history in self.all if history.folder < folder]
        notes = {}
        for history in earlier[-MAX_WATCHED:]:
            beat = None if history.heartbeat is None else history.heartbeat.beat
            notes[str(history.folder)] = [beat, history.last_revision]
        # A clone may not have its first snapshot yet.
        catalogue = self._contents.catalogue
        begun = sorted(catalogue.with_heartbeat.difference(catalogue.folders))
        for other in begun[-MAX_WATCHED:]:
            heartbeat = self.of(other).heartbeat if other < folder else None
            if heartbeat is not None and heartbeat.snapshot is None:
                notes[str(other)] = [heartbeat.beat, heartbeat.revision]
        return notes

    def noted_ends(self) -> list[int]:
        """
        The last revision that the store had of each earlier generation, as the latest
        one has noted it. Those backups may have been removed since.
        """
        heartbeat = self.all[-1].heartbeat if self.all else None
        ends = []
        for note in ((heartbeat and heartbeat.follows) or {}).values():
            match note:
                case [_beat, int(revision)]:
                    ends.append(revision)
                case _:
                    continue
        return ends

    def line_of(self, lineage: str | None) -> set[ClusterFolder]:
        """
        Choose one folder for each generation of a lineage, up to the running one.

        Only one folder is chosen even if several clusters have the same generation.

        :param lineage: None for the lineage of the latest snapshot.
        """
        names = (stored.name for stored in self._contents.catalogue.snapshots)
        folders = [
            name.folder for name in sorted(names, key=lambda name: name.taken_at)
        ]
        if not lineage and folders:
            lineage = folders[-1].lineage
        chosen = {
            folder.generation: folder for folder in folders if folder.lineage == lineage
        }
        if (own := self._own) is None:
            return set(chosen.values())
        return {
            own,
            *(
                folder
                for folder in chosen.values()
                if folder.generation < own.generation
            ),
        }

    def require_one_writer(self, generation: int) -> list[ClusterFolder]:
        """
        Check that only one cluster and its successors have written to the store.

        :param generation: the lowest generation to return.
        :return: the folders that have a heartbeat, with or without snapshots, the
            latest first.
        :raises NotRestorable: unrelated clusters have written to the store.
        """
        folders = self._contents.catalogue.with_heartbeat
        latest = [folder for folder in folders if folder.generation >= generation]
        generations = {folder.generation for folder in latest}
        lineages = {folder.lineage for folder in folders}
        if len(lineages) > 1 or len(generations) < len(latest):
            raise NotRestorable(
                "more than one cluster has written to the snapshot store"
            )
        return sorted(latest, reverse=True)

    def must_move(self, folder: ClusterFolder, live: LiveState) -> bool:
        """
        Whether a running cluster needs a new folder for its backups.

        It does if the files in ``folder`` are not from the cluster's own past. It also
        does if ``folder`` has no snapshot, and another folder of its lineage has the
        same or a later generation.
        """
        history = self.of(folder)
        catalogue = self._contents.catalogue
        if history.last_listed is None:
            others = {*catalogue.folders, *catalogue.with_heartbeat} - {folder}
            same = [other for other in others if other.lineage == folder.lineage]
            if any(other.generation >= folder.generation for other in same):
                return True
        elif not live.may_follow(history.last_revision):
            return True
        return live.is_behind(history.heartbeat)

    def has_unknown_snapshot(self, folder: ClusterFolder, live: LiveState) -> bool:
        """
        Whether the newest snapshot in a folder may hold revisions that the running
        cluster never had.

        That is so unless etcd has its record, the change log reaches its revision, or
        the heartbeat is of etcd's present Raft term. A heartbeat of another term proves
        nothing: a disk that was rolled back may have passed its revision since.

        A full etcd can record neither a snapshot nor a new generation, and its backups
        must go on. So there a revision in any name or heartbeat counts as recorded.
        """
        history = self.of(folder)
        name = history.last_listed
        if name is None or str(name) == live.recorded:
            return False
        heartbeat = history.heartbeat
        if heartbeat is not None and heartbeat.raft_term == live.raft_term:
            return False
        revision = history.manifest(name).revision
        named = max(history.last_revision, heartbeat.revision if heartbeat else 0)
        if revision <= live.recorded_at or (live.is_full and revision <= named):
            return False
        return not history.log_reaches(revision)

    def is_replaced(self, folder: ClusterFolder) -> bool:
        """
        Whether the cluster that backs up to ``folder`` has a successor in the snapshot
        store, or a restore is about to create one.
        """
        catalogue = self._contents.catalogue
        for other in (*catalogue.folders, *catalogue.with_heartbeat):
            if other.lineage == folder.lineage and other.generation > folder.generation:
                return True
        return any(self._restores_after(folder))

    def next_generation(self, folder: ClusterFolder) -> int:
        """A cluster's next generation, above all that were used or claimed."""
        catalogue = self._contents.catalogue
        known = (folder, *catalogue.folders, *catalogue.with_heartbeat)
        used = [other.generation for other in known if other.lineage == folder.lineage]
        return 1 + max([*used, *catalogue.claimed])

    def belong_to(self, cluster_id: ClusterID) -> bool:
        """Whether all backups are of the running cluster or its earlier generations."""
        folders = self._contents.catalogue.folders
        # A delete of all keys has removed the lineage, too.
        own = [folder for folder in folders if folder.cluster_id == cluster_id]
        known = [self._own, *own] if self._own else own
        lineage = known[-1].lineage if known else None
        generation = max((folder.generation for folder in known), default=1)
        return all(
            folder.lineage == lineage
            and (folder.cluster_id == cluster_id or folder.generation < generation)
            for folder in folders
        )

    def last_line(
        self, generation: int | None = None
    ) -> tuple[list[SnapshotName], list[int]]:
        """
        Find the last generations, within which a revision means only one state.

        After a restore, revisions may repeat.

        :return: their snapshots, and the numbers of the generations before them.
        """
        histories = list(self._candidates(generation)) if self.all else []
        own = self._own
        folders = {history.folder for history in histories}
        if own and not generation and own not in folders:
            histories.append(self.of(own))  # it has no snapshot yet

        def begins_line(index: int) -> bool:
            number = histories[index].folder.generation
            if not index or number not in self._contents.catalogue.claimed:
                return True
            # A restore may have kept either of two rivals.
            return bool(self._rivals_in(histories[max(0, index - MAX_WATCHED) : index]))

        indexes = range(len(histories))
        first = max(compress(indexes, for_all(begins_line, indexes)), default=0)
        listed = for_all(lambda history: history.snapshots, histories[first:])
        earlier = {history.folder.generation for history in histories[:first]}
        return [name for names in listed for name in names], sorted(earlier)

    def _candidates(self, generation: int | None) -> Sequence[History]:
        """
        The backups of the clusters that a request to restore may refer to; never empty.
        """
        histories = self.all
        lineages = self._lineages
        if len(lineages) > 1:
            raise NotRestorable(
                Advice(
                    f"there are snapshots of {len(lineages)} different clusters: name"
                    " one snapshot (",
                    Command("e2d snapshot list"),
                    " shows them; ",
                    Command("e2d snapshot show VERSION"),
                    " shows the cluster's name). If the newer cluster was created"
                    " empty by mistake, restore a snapshot of the older one"
                    f" {KEEP_LATER_WRITES}",
                )
            )
        number = attrgetter("folder.generation")  # by which they are sorted
        if generation is not None:
            first = bisect_left(histories, generation, key=number)
            histories = histories[first : bisect(histories, generation, key=number)]
            if len(histories) > 1:
                raise self._ambiguous(
                    f"{len(histories)} clusters have that generation", histories
                )
        elif (own := self._own) is not None:
            histories = histories[: bisect(histories, own.generation, key=number)]
        elif rivals := self.rivals():
            raise self._ambiguous(
                "two or more clusters have written to the snapshot store side by side,"
                " after a restore or from a copy of a disk",
                map(self.of, rivals),
            )
        if not histories:
            detail = Advice(
                f" of generation {generation}: see ", Command("e2d snapshot list")
            )
            raise NotRestorable(
                Advice("there are no snapshots", detail if generation else "")
            )
        return histories

    def _ambiguous(self, reason: str, histories: Iterable[History]) -> NotRestorable:
        generations = [history.folder.generation for history in self.all]
        choices = []
        for history in histories:
            number = history.folder.generation
            heartbeat = history.heartbeat
            members = heartbeat.members if heartbeat else ()
            urls = [url for member in members for url in member.peer_urls]
            where = f" at {min(urls)}" if urls else ""
            details = f"revision {history.last_revision}"
            if heartbeat:
                details += f", seen {heartbeat.written_at:%Y-%m-%d %H:%M:%S} UTC"
            what = f"generation {number}{where} ({details})"
            name = history.last_listed
            if name and generations.count(number) > 1:
                revision = None
                with suppress(ArchiveError):  # the restore says what is wrong with it
                    revision = history.from_snapshot(name).revision
                choices.append(Alternative(what, name.version, revision))
            else:
                choices.append(Alternative(what, generation=number))
        return NotRestorable(f"{reason}, so you have to name one", choices)

    # -- which state -----------------------------------------------------------------

    def newest_snapshot(self) -> SnapshotName:
        """The last listed snapshot of the newest cluster in the store."""
        name = self._candidates(None)[-1].last_listed
        assert name is not None
        return name

    def to_restore(
        self, wanted: int | datetime | None, generation: int | None
    ) -> Point:
        """
        Choose the backed-up state to restore.

        A past state whose snapshot has etcd's authentication off is refused if
        authentication may have been turned on by the wanted revision or time.

        :param wanted: a revision, a time, or None for the newest state.
        :param generation: None to choose automatically.
        """
        if wanted is None:
            return self.newest(generation)
        point = self.at(wanted, generation)
        if point.damage is not None:
            raise point.damage
        return self.of(point.base.folder).with_users(point)

    def at(self, wanted: int | datetime, generation: int | None = None) -> Point:
        """
        Find the backed-up state at a revision or time. Its etcd users and roles come
        from a snapshot, so they may be older than its keys.
        """
        if isinstance(wanted, datetime):
            point = self._with_later_backups(self._at_time(wanted, generation))
            is_last = point.may_be_early(wanted) and not point.following
            if is_last and generation is None:
                self._require_none_removed(point.base.folder, wanted)
            return self._with_warning(point, generation) if is_last else point
        return self._with_later_backups(
            self._nearest(wanted, generation).at_revision(wanted)
        )

    def newest(self, generation: int | None = None) -> Point:
        """
        Find the newest backed-up state to restore.

        A state without authentication is refused if authentication was enabled after
        its snapshot.
        """
        if generation is None:
            for later in self._without_snapshots():
                later.newest_snapshot()  # raises if the store has lost one
            if not self.all:
                self.require_no_traces()
        history = self._candidates(generation)[-1]
        point = history.newest()
        self._require_nothing_later(point, generation)
        history.require_auth(point)
        if generation is None and (restore := self._last_restore(history.folder)):
            self._require_same_source(restore, point)
        return self._with_warning(self._with_later_backups(point), generation)

    def require_no_traces(self) -> None:
        """
        Raise an error if a store without complete snapshots shows signs of lost ones.
        """
        catalogue = self._contents.catalogue
        if catalogue.missing:
            raise NotListed(catalogue.missing[-1], "its manifest")
        if trace := max(catalogue.traces, default=None):
            folder, _revision, witness = trace
            raise Incomplete(
                "there are no snapshots, but the snapshot store is incomplete"
                f" according to {witness}",
                f"{folder}/",
            )

    def _require_nothing_later(self, point: Point, generation: int | None) -> None:
        """
        Raise an error if the store shows signs of a missing backup after ``point``.

        See Note [Part of a store].
        """
        catalogue = self._contents.catalogue
        own = point.base.folder
        for name in reversed(catalogue.missing):
            is_later = _continues(name.folder, own, generation) and name > point.base
            if is_later and not self._contents.is_listed[name]:
                raise NotListed(name, "its manifest")
        traces = list(catalogue.traces)
        for restore in self._restores_after(own):
            source = restore.source
            if isinstance(source, SnapshotSource) and (
                base := SnapshotName.parse(source.snapshot)
            ):
                claim = f"the restore that began generation {restore.generation}"
                traces.append((base.folder, source.revision or base.revision, claim))
        for folder, revision, witness in sorted(traces, reverse=True):
            is_later = (folder, revision) > (own, point.revision)
            if is_later and _continues(folder, own, generation):
                raise Incomplete(
                    f"the snapshot store is incomplete: generation {folder.generation}"
                    f" had backups up to revision {revision} according to {witness}",
                    f"{folder}/{revision:020d}" if folder == own else f"{folder}/",
                )

    def _with_warning(self, point: Point, generation: int | None) -> Point:
        """
        Add a warning to a restore point if the store suggests that later backups are
        missing.

        See Note [Part of a store].

        :param generation: if None, a later generation without a snapshot also causes a
            warning.
        """
        catalogue = self._contents.catalogue
        own = point.base.folder
        signs = [
            f"snapshot {name.version} of revision {name.revision} has no manifest"
            for name in catalogue.unfinished
            if _continues(name.folder, own, generation)
            and (name.folder, name.revision) > (own, point.revision)
        ]
        if generation is None:
            later = {
                folder.generation
                for folder in catalogue.seen
                if _continues(folder, own, None)
            }
            later |= {restore.generation for restore in self._restores_after(own)}
            later -= {folder.generation for folder in catalogue.folders}
            if later:
                signs.append(f"generation {max(later)} was begun, but has no snapshot")
        warnings = [_UNFINISHED_COPY_WARNING.format(sign) for sign in signs[-1:]]
        if unreadable := self._contents.unreadable:
            warnings.append(_UNREADABLE_WARNING.format(max(unreadable).generation))
        return evolve(point, warning=" ".join(warnings)) if warnings else point

    def _without_snapshots(self) -> list[History]:
        """
        The clusters that have a heartbeat but no snapshot, newest first.

        Only those that are newer than every cluster with a snapshot count.
        """
        catalogue = self._contents.catalogue
        last = max((folder.generation for folder in catalogue.folders), default=0)
        later = [
            folder for folder in catalogue.with_heartbeat if folder.generation > last
        ]
        return [self.of(folder) for folder in sorted(later, reverse=True)[:MAX_WATCHED]]

    def _last_restore(self, folder: ClusterFolder) -> RestoreProposal | None:
        """The proposal of the latest restore from a backup after ``folder``, if any."""
        for restore in self._restores_after(folder):
            if isinstance(restore.source, SnapshotSource):
                return restore
        return None

    def _restores_after(self, folder: ClusterFolder) -> Iterator[RestoreProposal]:
        """
        Yield the recorded restores that came after the cluster in ``folder``, latest
        first.
        """
        later = (
            number
            for number in self._contents.catalogue.claimed
            if number > folder.generation
        )
        for number in sorted(later, reverse=True)[:MAX_WATCHED]:
            if restore := self._contents.restores[folder.lineage, number]:
                yield restore

    def _require_same_source(self, restore: RestoreProposal, newest: Point) -> None:
        """
        Refuse the newest backup if an operator's last restore chose other data.

        Otherwise a rollback would be undone silently if the restored cluster is lost
        before its first snapshot.
        """
        source = restore.source
        if not restore.ordered or not isinstance(source, SnapshotSource):
            return
        base_revision = self.of(newest.base.folder).manifest(newest.base).revision
        is_same = source.snapshot == str(newest.base)
        if is_same and (source.revision or base_revision) >= newest.revision:
            return
        before = newest.base.folder.generation
        choices = [Alternative("the data from before that restore", generation=before)]
        if SnapshotName.parse(source.snapshot):
            choices.append(
                Alternative("the same again", source.version, source.revision)
            )
        what = "a file" if source.name == GIVEN_FILE else source.title
        raise NotRestorable(
            f"a restore from {what} has begun generation"
            f" {restore.generation}, which has no snapshot yet",
            choices,
        )

    def require_one(
        self, revision: int, generation: int | None = None, *, own_has_it: bool = False
    ) -> History | None:
        """
        The backups of the only cluster that had a revision; None if none is known.

        :param own_has_it: whether the running cluster has the revision in etcd's
            history.
        :raises NotRestorable: several generations had that revision.
        """
        histories = self._candidates(generation) if self.all else []
        had = for_all(lambda history: history.had(revision), histories)
        having = {history.folder: history for history in compress(histories, had)}
        if own_has_it and self._own is not None:
            having[self._own] = self.of(self._own)
        if len(having) > 1:
            reason = (
                f"{len(having)} generations of the cluster have a revision {revision}"
            )
            raise self._ambiguous(reason, having.values())
        for history in having.values():
            return history
        return None

    def _nearest(self, revision: int, generation: int | None) -> History:
        """
        The backups of the cluster that had a revision, or else came closest to it.

        The closest cluster gives the most helpful error message.
        """

        def distance(history: History) -> int:
            first = history.snapshots[0].revision
            return max(first - revision, revision - history.last_revision)

        if owner := self.require_one(revision, generation):
            return owner
        histories = self._candidates(generation)[::-1]
        distances = for_all(distance, histories)
        return histories[distances.index(min(distances))]

    def containing(self, revision: int, generation: int | None) -> SnapshotName | None:
        """
        The first snapshot at or after a revision, if any. It has that revision unless
        it was compacted.
        """
        owner = self.require_one(revision, generation)
        histories = [owner] if owner else self._candidates(generation)
        listed = for_all(lambda history: history.snapshots, histories)
        later = [name for own in listed for name in own if name.revision >= revision]
        return min(later, key=lambda name: name.revision, default=None)

    def _at_time(self, moment: datetime, generation: int | None) -> Point:
        """
        The last backed-up state that a cluster provably had reached by a time.

        ``_later`` counts the clusters that had none, so that the search goes on behind
        them when it is repeated after ``Unread``.
        """
        histories = self._candidates(generation)
        for index in reversed(range(len(histories) - self._later[moment, generation])):
            history = histories[index]
            point = history.at_time(moment)
            if point is not None:
                self._require_ended(histories[:index], history, point)
                return point
            self._later[moment, generation] += 1
        raise histories[0].too_old(f"{moment:%Y-%m-%d %H:%M:%S %Z}")

    def _require_none_removed(self, own: ClusterFolder, moment: datetime) -> None:
        """
        Refuse to let the end of ``own`` stand for a time at which a later generation
        may have served, whose backups of that time have been removed.
        """
        catalogue = self._contents.catalogue
        later = [
            folder
            for folder in sorted(catalogue.with_heartbeat)
            if _continues(folder, own, None) and folder != own
            if catalogue.has_later(folder.lineage, folder.generation)
        ]
        for folder in reversed(later[:MAX_WATCHED]):
            heartbeat = self.of(folder).heartbeat
            if heartbeat is None or heartbeat.snapshot is None:
                continue
            notes = check.Fields(dict(heartbeat.follows or {}))
            began_at = notes.if_valid(NOTED_AT, check.utc_time)
            if began_at <= moment if began_at else folder not in catalogue.folders:
                before = f"the end of generation {own.generation}"
                raise NotRestorable(
                    f"generation {folder.generation} may have served at that time, but"
                    " the store has no backup of it from then",
                    [Alternative(before, generation=own.generation)],
                )

    def _require_ended(
        self, earlier: Sequence[History], history: History, point: Point
    ) -> None:
        """
        Refuse a restore to ``point`` if an earlier cluster in the backup store may
        still have served clients at that time. It is then unclear whose data is wanted.

        :param earlier: the backups of the earlier clusters.
        :param history: the backups of the cluster to which ``point`` belongs.
        """
        reached_at = point.reached_at or point.base.taken_at
        alive = []
        for older in earlier[-MAX_WATCHED:]:
            times = older.backup_times() + older.logged_times()
            if older.heartbeat and self._outlives(older, history):
                times.append(older.heartbeat.written_at)
            if max(times) > reached_at:
                alive.append(older)
        if alive:
            reason = (
                "two or more generations of the cluster may have served at that time"
            )
            raise self._ambiguous(reason, [*alive, history])

    def _with_later_backups(self, point: Point) -> Point:
        """
        Note in a restore point the cluster's last backed-up revision, and whether a
        later cluster has replaced that cluster.
        """
        folder = point.base.folder
        return evolve(
            point,
            newest=max(point.revision, self.of(folder).last_revision),
            is_replaced=folder != self.all[-1].folder,
        )


def _continues(folder: ClusterFolder, own: ClusterFolder, only: int | None) -> bool:
    """
    Whether the backup folder ``folder`` is ``own``, or holds a later generation of the
    same cluster.

    :param only: the generation that was asked for; later ones count only if it is None.
    """
    is_later = folder.lineage == own.lineage and folder.generation > own.generation
    return folder == own or (is_later and only is None)


def _is_as_noted(history: History, note: object) -> bool:
    """
    Whether a cluster has stored nothing since its successor noted how far it had got.

    :param note: an entry of `Histories.follows`: the id of the last heartbeat, and the
        last revision.
    """
    match note:
        case [beat, int(revision)]:
            is_silent = history.heartbeat is None or history.heartbeat.beat == beat
            return is_silent and history.last_revision <= revision
        case _:
            return False


def _has_gone_on(history: History, note: object, since: datetime) -> bool:
    """
    Whether a cluster has had quorum since a restored or kept one took its place.

    :param note: as for `_is_as_noted`; None if there is none.
    :param since: when that generation began, by its own clock.
    """
    if history.is_unreadable:
        logged = [part.ended_at] if (part := history.last_object) else []
        return max(history.backup_times() + logged) > since
    heartbeat = history.heartbeat
    match note:
        case [str(beat), int(revision)] if heartbeat and heartbeat.beat != beat:
            # An earlier one was on its way then, or has come back from a copy.
            is_recent = since - heartbeat.written_at < _LONGEST_WRITE
            is_known = is_recent or heartbeat.revision <= revision
            return heartbeat.written_at > since or not is_known
        case [str(), int(revision)] if heartbeat:  # as after ``e2d snapshot save``
            last = history.last_listed
            return bool(last and last.revision > revision and last.taken_at > since)
    times = history.backup_times() + ([heartbeat.written_at] if heartbeat else [])
    return max(times) > since + _CLOCK_SKEW
