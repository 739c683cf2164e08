"""
Copies the snapshots and the change log of one cluster to another store, the target.

Note [The order of a copy]
--------------------------
A restore from the target works wherever copying is interrupted. A snapshot is copied
before its manifest. The change log is copied after the snapshots, and its part after
the newest snapshot strictly in sequence.

The cluster's heartbeat, which names its newest backup, is read first. It is written
last, and only if the target has what it names. So the target's heartbeat also tells
where to continue next time: copying does not get slower as the stores grow, and never
brings back what the target has pruned.

Small objects of the change log are read concurrently and written as one. Otherwise
writing them in order would cost a round trip each, and a target that forbids removals
would keep them all.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from attrs import define, field

from e2d.archive.change_log import (
    LogName,
    LogObject,
    Span,
    chain_from,
    hour_of,
    spans_of,
)
from e2d.archive.errors import ArchiveError, LaterFormat
from e2d.archive.manifest import ClusterHeartbeat
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.interfaces import ISnapshotStore, ObjectMissing, StoreError
from e2d.interfaces.progress import ShowProgress
from e2d.model.changes import MAX_BACKLOG
from e2d.snapshots.reading.backup_store import MAX_LISTED, BackupStore
from e2d.snapshots.stores.listing import backups_after
from e2d.snapshots.writing.copy.snapshots import copy_snapshot
from e2d.snapshots.writing.copy.transfers import (
    HELD_BYTES,
    Transfers,
    log_check,
    read_manifest,
    snapshot_check,
)
from e2d.support.services import for_each

_MAX_PASSES = 8
"""
The maximum number of passes over a cluster's backups when they are copied to another
store.

Another pass is needed if a file in the source store was merged into another or pruned
during the copying.
"""

_Name = SnapshotName | LogName


@define(eq=False, repr=False)
class Holdings:
    """
    The backups of one cluster in one store.

    :ivar sizes: the bytes of each stored object that is not known to be damaged or
        gone.
    :ivar halves: the snapshots of which only the data or only the manifest is listed.
    :ivar is_cut: whether the change log before the newest snapshot was too long to
        list.
    """

    store: ISnapshotStore
    sizes: dict[_Name, int] = field(factory=dict)
    halves: set[SnapshotName] = field(factory=set)
    damaged: dict[_Name, str] = field(factory=dict)
    is_cut: bool = False

    @property
    def snapshots(self) -> list[SnapshotName]:
        """A cluster's complete snapshots in one store, the oldest first."""
        return sorted(name for name in self.sizes if isinstance(name, SnapshotName))

    @property
    def log(self) -> list[LogObject]:
        """The change log's objects in this store, except those known to be damaged."""
        sizes = self.sizes.items()
        return [LogObject(key, size) for key, size in sizes if isinstance(key, LogName)]

    async def look(self, folder: ClusterFolder, since: str, after: int) -> None:
        """
        List and remember a cluster's snapshots from the name ``since`` on, and its
        change log after the revision ``after``.
        """
        self.sizes = {}
        position: str | None = since
        while position is not None:
            page, position = await backups_after(self.store, folder, position)
            self.sizes |= {
                stored.name: stored.stored_bytes for stored in page.snapshots
            }
            self.halves.update(page.unfinished, page.missing)
        log = found = await BackupStore(self.store).log(folder, after, _is_too_long)
        while _is_too_long(found):  # old versions include the parts of each merge
            whole = (part for part in log if part.name not in self.damaged)
            log = [part for span in spans_of(whole) for part in span]
            if _is_too_long(log):
                self.is_cut = True
                newest = max((name.revision for name in self.snapshots), default=0)
                log = await BackupStore(self.store).log(folder, max(0, newest - 1))
                break
            after = max(after + 1, found[-1].name.last - 1)
            found = await BackupStore(self.store).log(folder, after, _is_too_long)
            log += found
        self.sizes |= {part.name: part.stored_bytes for part in log}
        for name in self.damaged:
            self.sizes.pop(name, None)

    @contextmanager
    def reading(self, name: _Name) -> Iterator[None]:
        """
        Drop a snapshot or change log object from a store's listing if the ``with``
        block finds it damaged or missing.
        """
        try:
            yield
        except LaterFormat as error:
            raise StoreError(f"{self.store.url}: {name}: {error}") from None
        except (ArchiveError, ObjectMissing) as error:
            del self.sizes[name]
            if isinstance(error, ArchiveError):
                self.damaged[name] = str(error)

    def add(self, name: _Name, size: int) -> None:
        """
        Record that a snapshot or change log object now exists intact in this store.
        """
        self.sizes[name] = size
        self.damaged.pop(name, None)

    def harmful(self) -> list[_Name]:
        """The damaged objects, except log objects whose revisions others cover."""
        log = [part.name for span in spans_of(self.log) for part in span]
        return [
            name
            for name in self.damaged
            if isinstance(name, SnapshotName) or not _is_covered(name, log)
        ]


@define(eq=False, repr=False, kw_only=True)
class FolderCopy:
    """
    Copies one cluster's snapshots and change log from one store to another.

    See Note [The order of a copy].

    :param beat: the source's heartbeat, as it was read earlier.
    :ivar copied: how many of the source's snapshots and change log objects were copied.
    """

    folder: ClusterFolder
    beat: ClusterHeartbeat | None
    source: Holdings
    target: Holdings
    _transfers: Transfers
    _progress: ShowProgress
    copied: int = field(default=0, init=False)
    _base_revision: int = field(default=0, init=False)

    async def run(self, since: SnapshotName | None, *, verify: bool) -> None:
        """
        Copy the snapshots and change log objects that the target store lacks.

        :param since: the snapshot up to which an earlier run has copied everything.
        :param verify: whether to read all of the target, too.
        """
        start = self.folder, str(since or ""), await self._log_start(since)
        source = self.source
        target = self.target
        await for_each([source, target], lambda side: side.look(*start), 2)
        # A joined object has no size to compare, so the one to be continued is read.
        last = max((part.name for part in target.log), default=None)
        goes_on = last and any(part.name.last > last.last for part in source.log)
        suspect = [
            name
            for name, size in target.sizes.items()
            if verify
            or source.sizes.get(name, size) != size
            or (goes_on and name == last)
        ]
        await self._verify_all(suspect)
        for _ in range(_MAX_PASSES):
            listed = set(source.sizes)
            await self._copy_listed()
            if listed == set(source.sizes) and self.lack() is None:
                return
            await source.look(*start)
            if listed == set(source.sizes):
                return

    def lack(self) -> str | None:
        """
        Name a snapshot or revision that the target store still needs before the source
        store's newest backup can be restored from it; None if nothing is missing.
        """
        named = self.beat and self.beat.snapshot
        if named and not any(str(name) >= named for name in self.target.snapshots):
            return f"the snapshot {named}"
        known = [part.name.last for part in self.source.log]
        logged = (self.beat and self.beat.logged) or 0
        if (reached := self._reached()) < max([logged, *known]):
            return f"revision {reached + 1}"
        return None

    def _reached(self) -> int:
        chain = chain_from(self.target.log, self._base_revision)
        return chain[-1].name.last if chain else self._base_revision

    async def _log_start(self, since: SnapshotName | None) -> int:
        """
        Return the revision after which the change log may still have to be copied to
        the target store.

        :param since: the snapshot up to which backups were copied earlier; None to copy
            everything. The change log may not have reached that snapshot's revision at
            the time, so the result can be lower.
        """
        if since is None:
            return 0
        before = max(0, since.revision - 1)
        for after in (before, max(0, before - MAX_BACKLOG)):
            log = await BackupStore(self.target.store).log(self.folder, after)
            if ends := [part.name.last for part in log if part.name.first <= before]:
                return min(before, max(ends))
        return after

    async def _verify_all(self, names: Sequence[_Name]) -> None:
        sizes = {name: self.target.sizes[name] for name in names}
        done = 0

        async def verify(name: _Name) -> None:
            nonlocal done
            await self._verify(name)
            done += sizes[name]
            show(done)

        with self._progress("checking the target", sum(sizes.values())) as show:
            await for_each(names, verify, self._transfers.at_once)

    async def _verify(self, name: _Name) -> None:
        store = self.target.store
        with self.target.reading(name):
            if isinstance(name, LogName):
                await self._transfers.verify(str(name), log_check(store, name))
            else:
                await self._transfers.verify(name.manifest, iter)
                _content, manifest = await read_manifest(store, name)
                await self._transfers.verify(name.snapshot, snapshot_check(manifest))

    async def _copy_listed(self) -> None:
        transfers = self._transfers
        snapshots = [
            key for key in self.source.snapshots if key not in self.target.sizes
        ]
        held = spans_of(self.target.log)
        runs = [LogName.joined([part.name for part in span]) for span in held]
        log = [
            part
            for part in self.source.log
            if part.name in self.target.damaged or not _is_covered(part.name, runs)
        ]
        names: list[_Name] = [*snapshots, *(part.name for part in log)]
        total = sum(self.source.sizes[name] for name in names)
        before = transfers.read_bytes
        with self._progress("copying", total) as show:
            transfers.progress = lambda done: show(done - before)
            await for_each(reversed(snapshots), self._copy_snapshot, transfers.at_once)
            await self._find_base()
            await self._copy_log(list(_batches(log)))

    async def _find_base(self) -> None:
        for name in reversed(self.target.snapshots):
            with self.target.reading(name):
                _content, manifest = await read_manifest(self.target.store, name)
                self._base_revision = manifest.revision
                return

    async def _copy_snapshot(self, name: SnapshotName) -> None:
        replace = name in self.target.damaged or name in self.target.halves
        with self.source.reading(name):
            size = await copy_snapshot(self._transfers, name, replace=replace)
            self.target.add(name, size)
            self.copied += 1

    async def _copy_log(self, batches: Sequence[Span]) -> None:
        async def in_order(chain: Sequence[Span]) -> None:
            reached = base
            for batch in chain:
                if batch[0].name.first > reached + 1:
                    reached = self._reached()  # the target may have what lies between
                    if batch[0].name.first > reached + 1:
                        return
                if await self._copy_batch(batch):
                    reached = max(reached, batch[-1].name.last)

        base = self._base_revision
        later = [batch for batch in batches if batch[-1].name.last > base]
        earlier = [[batch] for batch in batches if batch[-1].name.last <= base]
        await for_each([later, *earlier], in_order, self._transfers.at_once)

    async def _copy_batch(self, parts: Span) -> bool:
        """Copy log objects as one. Return False if one is damaged or gone."""
        transfers = self._transfers
        store = self.source.store
        name = LogName.joined([part.name for part in parts])
        size = sum(part.stored_bytes for part in parts)
        replace = name in self.target.damaged
        contents = [b""] * len(parts)

        async def read(index: int) -> None:
            part = parts[index].name
            check = log_check(store, part, parts[index - 1].name.last if index else 0)
            with self.source.reading(part):
                contents[index] = await transfers.read(str(part), check)

        if len(parts) == 1:
            with self.source.reading(name):
                check = log_check(store, name)
                await transfers.copy(str(name), size, check, replace=replace)
        else:
            await for_each(range(len(parts)), read, transfers.at_once)
            if all(contents):
                await transfers.write(str(name), b"".join(contents), replace=replace)
        if is_copied := all(part.name in self.source.sizes for part in parts):
            self.target.add(name, size)
            self.copied += len(parts)
        return is_copied


def _is_too_long(log: Sequence[LogObject]) -> bool:
    return len(log) > MAX_LISTED // 2


def _is_covered(name: LogName, others: Sequence[LogName]) -> bool:
    return any(
        other.first <= name.first and name.last <= other.last for other in others
    )


def _batches(log: Sequence[LogObject]) -> Iterator[Span]:
    """
    Group consecutive change log objects into batches that fit into memory.

    The objects of a batch all end in the same hour, as the removal of expired changes
    expects.
    """
    for span in spans_of(log):
        start = size = 0
        for index, part in enumerate(span):
            size += part.stored_bytes
            is_later = hour_of(part.name.ended_at) != hour_of(span[start].name.ended_at)
            if index > start and (size > HELD_BYTES or is_later):
                yield span[start:index]
                start = index
                size = part.stored_bytes
        yield span[start:]
