"""
Fills a `KeyHistory` from the cluster, the change log and the snapshots.

The log comes first, since a watch that is far behind holds up etcd's writes. A snapshot
has the history since its last compaction, and is fetched only to fill gaps.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import datetime
from itertools import takewhile

from attrs import define, field

from twisted.internet.defer import execute

from e2d.advice import Advice, joined
from e2d.archive.change_log import LogObject, spans_of
from e2d.archive.errors import ArchiveError, KeyMissing
from e2d.archive.history import mark_of
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.archive.refusals import Incomplete, LogBroken, NotRestorable
from e2d.archive.rows import Selection
from e2d.archive.segments import Mark, Segment
from e2d.etcd.compaction import oldest_revision
from e2d.interfaces import EtcdRefused, ObjectMissing, StoreError
from e2d.model import Revision
from e2d.model.changes import MAX_BACKLOG, between
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.change_log import LogReader
from e2d.undo.key_history import ALL_REVISIONS, KeyHistory, Moment, Revisions
from e2d.undo.kubernetes.object_history import MAX_DELETES, ObjectHistory
from e2d.undo.kubernetes.older_values import older_from_backups, older_from_cluster
from e2d.undo.sources import Backups, ServingCluster
from e2d.undo.temporary_files import UndoError

CLUSTER = "cluster"
LOG = "change log"
SNAPSHOTS = "snapshots"

_EMPTY_REVISION = 1
"""The revision of an empty cluster. No change has this revision."""

_ATTEMPTS = 3
"""
The maximum number of attempts to continue reading the change log from the same
position.

A listed file may be gone by the time it is read, because e2d merges small files into
larger ones.
"""

_LARGE_LOG_BYTES = 16 * 1024 * 1024
"""
The size of the change log, in bytes, above which missing revisions are looked for in
snapshots before etcd is asked.

That spares etcd, which would have to read all changes after the missing revisions.
"""


@define(eq=False, kw_only=True)
class HistoryReader:
    """
    Reads the history of keys from etcd, and from the backups: snapshots and change log.

    If the backups cannot be read, they are left out, unless they are the only source. A
    failure of etcd is always raised.

    A later generation may reuse revision numbers.

    :param cluster: the running etcd cluster; None if it does not serve.
    :param backups: None if no store is configured.
    :param generation: the only generation to read; None for the latest one and those
        that it continues.
    :param limit: the last revision to read.
    :ivar earlier: the generations that have used the same revisions, and were not read.
    :ivar span: the revisions that were asked for.
    :ivar until: the last revision to show. For Kubernetes objects ``span`` goes on,
        since an incident may go on, or be undone.
    :ivar oldest: the oldest revision that etcd still had.
    :ivar sources: the revisions that each source has contributed, from first to last.
    :ivar snapshots: the snapshots of the generations that were read, the oldest first.
    :ivar ends: the last revisions of earlier generations, as far as they are known.
    :ivar problems: why parts of the history were not read.
    :ivar clock_step: the first revision at which the times go backwards, if any.
    """

    history: KeyHistory
    cluster: ServingCluster | None
    backups: Backups | None
    _wall_clock: Callable[[], datetime]
    generation: int | None = None
    limit: int = ALL_REVISIONS.last
    earlier: list[int] = field(factory=list, init=False)
    span: Revisions = field(
        default=Revisions(_EMPTY_REVISION, _EMPTY_REVISION), init=False
    )
    until: int = field(default=ALL_REVISIONS.last, init=False)
    oldest: int = field(default=_EMPTY_REVISION, init=False)
    sources: dict[str, Revisions] = field(factory=dict, init=False)
    problems: list[str] = field(factory=list, init=False)
    clock_step: int | None = field(default=None, init=False)
    snapshots: list[SnapshotName] = field(factory=list, init=False)
    ends: list[int] = field(factory=list, init=False)
    _damaged: set[LogObject] = field(factory=set, init=False)
    _logged_bytes: int = field(default=0, init=False)
    _key_missing: KeyMissing | None = field(default=None, init=False)
    _opens: Callable[[Revisions], bool] = field(default=lambda _span: True, init=False)

    async def read(
        self, since: int | datetime, until: int | datetime | None = None
    ) -> None:
        """
        Read the changes between two revisions or times, both included. A time includes
        every change that may have been on its side.
        """
        cluster = self.cluster
        now_at = self._wall_clock()
        after = (
            max(_EMPTY_REVISION, since - 1)
            if isinstance(since, int)
            else _EMPTY_REVISION
        )
        self.span = Revisions(after, after)
        if cluster is not None:
            self._extend_to(cluster.revision)
            newest = Revision(cluster.revision)
            self.oldest = await oldest_revision(cluster.client, newest)
        self._end_at(until)
        if self.backups is not None:
            await self._unless_it_fails(
                self._begin_with_store(self.backups, since, until)
            )
        self._end_at(until)  # the times are known now
        spares_etcd = self._logged_bytes > _LARGE_LOG_BYTES
        if spares_etcd and self.backups is not None:
            await self._unless_it_fails(self._fill(self.backups))
        if cluster is not None:
            if self.snapshots:
                self.history.add_mark(Mark(now_at, now_at, cluster.revision))
            await self._from_cluster(cluster)
        if not spares_etcd and self.backups is not None:
            await self._unless_it_fails(self._fill(self.backups))
        self.clock_step = self.history.clock_step(self.span.after)
        if isinstance(self.history, ObjectHistory):
            await self._complete(self.history)

    def _end_at(self, until: int | datetime | None) -> None:
        """Leave out the changes that are known to be after a revision or time."""
        last = self.history.last_by(until) if isinstance(until, datetime) else until
        if last is None:
            return
        self.until = min(self.until, last)
        if not isinstance(self.history, ObjectHistory):
            self.limit = min(self.limit, last)
            after = self.span.after
            self.span = Revisions(after, max(after, min(self.span.last, last)))

    async def _complete(self, history: ObjectHistory) -> None:
        """Read what the changed Kubernetes objects were before."""
        if (cut := history.cut()) > self.span.after:
            self.span = Revisions(cut, self.span.last)
            self.problems.append(
                f"only the last {MAX_DELETES:,} deletes are shown, after revision"
                f" {cut}: with --exclude, leave out busy keys such as"
                f" {history.whole.key.decode(errors='replace')}pods/"
            )
        after = self.span.after
        if self.cluster is not None:
            await older_from_cluster(history, after, self.cluster, self.oldest)
        self.problems += await older_from_backups(
            history, after, self.backups, self.generation_at
        )

    @property
    def end(self) -> Moment:
        """
        The first revision after the key history that was read, with the earliest time
        at which it can have been written.
        """
        at = self.history.moment(self.span.last + 1)
        return at._replace(before=at.after)

    def proves_unchanged(self, keys: Selection) -> bool:
        """
        Whether the requested history was read completely, and changes none of the keys.
        """
        is_whole = not self.problems and not self.history.missing(self.span)
        entries = self.history.revisions(self.span.after, self.until)
        return is_whole and not any(keys.has(entry.key) for entry in entries)

    def generation_at(self, revision: int) -> int | None:
        """
        The ``--generation`` that a command needs to identify a revision, since
        generations may reuse revisions; None if it needs none.
        """
        if not (self.earlier or self.generation) or not self.snapshots:
            return self.generation
        begun = [name for name in self.snapshots if name.revision <= revision]
        nearest = begun[-1] if begun else self.snapshots[0]
        return nearest.folder.generation

    def _extend_to(self, revision: int) -> None:
        last = max(self.span.last, min(revision, self.limit))
        self.span = Revisions(self.span.after, last)

    async def _unless_it_fails(self, reading: Awaitable[None]) -> None:
        """
        Await a read of the keys' history from the backups. If it fails and etcd serves,
        note the problem and stop using the backups; without etcd, raise the error.
        """
        try:
            await reading
        except (StoreError, UndoError, KeyMissing) as error:
            if self.cluster is None:
                raise
            self.backups = None
            reason = str(error)
            if isinstance(error, KeyMissing):
                reason = f"{error.reason}; see --key and --unsigned"
            which = "some" if self.sources.keys() - {CLUSTER} else "the"
            self.problems.append(Advice(f"{which} backups were not read: ", reason))

    async def _begin_with_store(
        self, backups: Backups, since: int | datetime, until: int | datetime | None
    ) -> None:
        """
        Begin to read the history of keys from the backups: find the revision to start
        at, then read the snapshots' times and the change log.

        :param since: the revision or time from which the history is wanted.
        :param until: likewise, up to which; None for all.
        """
        own, self.earlier = await backups.ask(
            lambda histories: histories.last_line(self.generation)
        )
        self.ends = await backups.ask(lambda histories: histories.noted_ends())
        self.snapshots = sorted(own, key=lambda name: name.revision)
        marks = [mark_of(name) for name in self.snapshots]
        for mark in marks:
            self.history.add_mark(mark)
        if isinstance(since, datetime):
            reached = takewhile(lambda mark: mark.ended_at < since, marks)
            after = max((mark.revision for mark in reached), default=_EMPTY_REVISION)
            try:
                point = await backups.ask(
                    lambda histories: histories.at(since, self.generation)
                )
                after = point.revision if point.base in own else after
            except NotRestorable as refusal:  # a clock may have shown that time twice
                offered = (choice.revision or after for choice in refusal.choices)
                after = min([after, *offered])
            except ArchiveError:
                pass  # the damage is reported when that part is read
            self.span = Revisions(after, max(after, self.span.last))
        if isinstance(until, datetime):
            self._end_at(await self._last_by(backups, until))
        if self.cluster is None:
            newest = max(
                (name.revision for name in self.snapshots), default=_EMPTY_REVISION
            )
            self._extend_to(newest)
            await self._note_missing(backups)
        elif not await backups.match_cluster():
            limit = max(self.oldest, self.span.last - MAX_BACKLOG)
            self._opens = lambda span: span.after < limit
        await self._from_log(backups)

    async def _last_by(self, backups: Backups, time: datetime) -> int | None:
        """
        The last revision that may have been written by a time, if the backups tell it
        at once. That spares the reading of the later change log.
        """
        with suppress(ArchiveError):
            point = await backups.ask(
                lambda histories: histories.at(time, self.generation)
            )
            following = point.following
            if point.base in self.snapshots and point.was_idle:
                return point.revision
            if point.base in self.snapshots and following and following.began_at > time:
                return following.revision
        return None

    async def _note_missing(self, backups: Backups) -> None:
        """
        Record a problem if the snapshot store seems to lack its newest backups.

        When etcd cannot be asked, this is the only sign that a key's history is missing
        its latest changes.
        """
        with suppress(ArchiveError):  # other damage is reported when it is read
            try:
                point = await backups.ask(
                    lambda histories: histories.newest(self.generation)
                )
                warnings = (await backups.fetcher.up_to(point)).warnings
            except (Incomplete, LogBroken) as refusal:
                warnings = (refusal.reason,)
            if warnings:  # the output labels the first
                self.problems.append(joined(" WARNING: ", warnings))

    async def _fill(self, backups: Backups) -> None:
        """
        Fill the key history's gaps from the backups, including revisions that etcd
        compacted during the read.
        """
        self._opens = lambda _span: True
        self._key_missing = None
        if self.history.missing(self.span):
            await self._from_log(backups, only_missing=True)
        for gap in self.history.missing(self.span):
            await self._from_snapshots(backups, gap)
        if self._key_missing is not None:  # only now: later changes may have other keys
            raise self._key_missing

    async def _from_cluster(self, cluster: ServingCluster) -> None:
        uncompacted = Revisions(max(self.oldest, self.span.after), self.span.last)
        for after, last in self.history.missing(uncompacted):
            at = after
            with cluster.progress("reading etcd's history", last - after) as show:
                while at < last:
                    at = await self._some_changes(cluster, at, last)
                    show(at - after)

    async def _some_changes(self, cluster: ServingCluster, at: int, last: int) -> int:
        """
        Read a batch of etcd's changes after revision ``at``, skipping compacted ones.

        :return: the last revision that was read or skipped.
        """
        self.history.next_source()
        await cluster.client.revision()  # a token may have expired since the last call
        try:
            reached = await cluster.client.changes(
                at + 1, last, lambda batch: execute(self.history.add, batch.changes)
            )
        except EtcdRefused as error:
            if error.code != "OUT_OF_RANGE":
                raise
            # It has been compacted meanwhile.
            self.history.discard(Revisions(at, last))
            return max(at + 1, await oldest_revision(cluster.client, Revision(last)))
        self._covered(CLUSTER, Revisions(at, reached))
        return reached

    async def _from_log(self, backups: Backups, *, only_missing: bool = False) -> None:
        for folder in sorted({name.folder for name in self.snapshots}, reverse=True):
            done: set[LogObject] = set()
            attempts = Counter[int]()  # at each place: a backlog has many merges
            while attempts[len(done)] < _ATTEMPTS:
                attempts[len(done)] += 1
                with suppress(ObjectMissing):
                    await self._read_log(
                        backups, folder, done, only_missing=only_missing
                    )
                    break

    async def _read_log(
        self,
        backups: Backups,
        folder: ClusterFolder,
        done: set[LogObject],
        *,
        only_missing: bool,
    ) -> None:
        listed = await BackupStore(backups.fetcher.store).log(folder, self.span.after)
        listed = [part for part in listed if part.name.first <= self.limit]
        damaged = [part for part in listed if part in self._damaged]
        # Damaged objects come last, so that they hide no others with their revisions.
        spans = [*spans_of(set(listed) - self._damaged), damaged]
        wanted = [part for span in spans for part in span if part not in done]
        if only_missing:
            wanted = [part for part in wanted if self._lacks_part_of(part)]
        reader = backups.fetcher.log
        size = in_part = 0
        total = sum(part.stored_bytes for part in wanted)

        def take(segment: Segment) -> None:
            nonlocal in_part
            self._take(reader, segment)
            in_part += len(segment.head) + segment.payload.size_bytes
            show(size + in_part)

        with (
            backups.progress("reading the change log", total) as show,
            reader.ahead(wanted),
        ):
            for part in wanted:
                if self.cluster is None or folder != self.cluster.folder:
                    self._extend_to(part.name.last)
                try:
                    await reader.read(part.name, take)
                except KeyMissing as error:
                    self._key_missing = error
                except ArchiveError as error:
                    self._damaged.add(part)
                    if str(error) not in self.problems:
                        self.problems.append(str(error))
                done.add(part)
                size, in_part = size + part.stored_bytes, 0
                show(size)

    def _lacks_part_of(self, stored: LogObject) -> bool:
        last = min(stored.name.last, self.limit)
        return bool(self.history.missing(Revisions(stored.name.first - 1, last)))

    def _take(self, reader: LogReader, segment: Segment) -> None:
        """
        Add a segment's times and changes to the key history.

        This runs in a thread, while nothing else uses the history.
        """
        start = segment.header.start
        end = segment.header.end
        self.history.add_mark(start.mark)
        self.history.add_mark(end.mark)
        after, last = self.span
        span = Revisions(max(start.revision, after), min(end.revision, last))
        if self._opens(span) and self.history.missing(span):
            self.history.next_source()
            try:
                for part in reader.open(segment):
                    self.history.add(between(part.changes, 0, span.last))
            except KeyMissing as error:
                self._key_missing = error
                return
            except BaseException:
                self.history.discard(ALL_REVISIONS)
                raise
            self._covered(LOG, span)
            self._logged_bytes += segment.header.records_bytes

    async def _from_snapshots(self, backups: Backups, gap: Revisions) -> None:
        """
        Fill a gap in the history of keys from the uncompacted revisions in snapshots.

        The gap is filled from its newest revision backwards. Each round reads the
        oldest snapshot that reaches the newest missing revision, or else the newest
        unread one.
        """
        after, top = gap
        left = [name for name in self.snapshots if name.revision > after]
        while left and top > after:
            name = next((name for name in left if name.revision >= top), left[-1])
            left = left[: left.index(name)]
            self.history.next_source()
            try:
                backup = await backups.fetcher.named(str(name))
                compacted = await backups.read(
                    backup, self.history.selection, self.history.add
                )
            except (ArchiveError, StoreError, UndoError) as error:
                self.history.discard(ALL_REVISIONS)
                is_this_snapshot = isinstance(error, ArchiveError | ObjectMissing)
                if not is_this_snapshot or isinstance(error, KeyMissing):
                    raise
                self.problems.append(str(error))
                continue
            assert backup.manifest is not None
            self.history.discard(Revisions(0, compacted))
            self.history.discard(Revisions(self.limit, ALL_REVISIONS.last))
            last = min(top, backup.manifest.revision)
            self._covered(SNAPSHOTS, Revisions(max(after, compacted), last))
            top = min(top, compacted)

    def _covered(self, source: str, span: Revisions) -> None:
        if span.after < span.last:
            self.history.cover(span)
            known = self.sources.get(source, span)
            after = min(known.after, span.after)
            last = max(known.last, span.last)
            self.sources[source] = Revisions(after, last)
