"""
Reads etcd's changes at each *tick*, and packs them into segments, in bounded memory.

Note [A watch for each tick]
----------------------------
A standing watch gets one message for each revision, which costs Python fifteen times as
much as the few messages of a watch that catches up. So each tick reads etcd's current
revision, and watches from the last recorded revision until the current one has arrived.

etcd before 3.4.36 and 3.5.18 silently leaves out the deletes of a revision at which it
has compacted (etcd#18089, etcd#19179). So the watch begins at the revision that is
recorded already, and counts only if that is still not compacted afterwards.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack
from datetime import datetime
from functools import partial
from itertools import islice
from math import inf
from operator import attrgetter

from attrs import define, evolve, field

from twisted.internet.interfaces import IReactorTime
from twisted.python.components import proxyForInterface

from e2d.archive.errors import ArchiveError
from e2d.archive.names import ClusterFolder
from e2d.archive.sealing import KEY_BYTES
from e2d.archive.segments import (
    MAX_RECORD_BYTES,
    NONCE_BYTES,
    DataKey,
    Mark,
    Position,
    Records,
    SegmentWriter,
    fingerprint,
    public_hash,
)
from e2d.cluster.etcd_keys import SNAPSHOT, read_keys
from e2d.cluster.maintenance.defrag import in_use
from e2d.cluster.wording import mebibytes
from e2d.interfaces import (
    EtcdError,
    EtcdRefused,
    IChangeSource,
    IEtcdClient,
    SnapshotFailed,
    StoreError,
)
from e2d.model.changes import MAX_BACKLOG, Change, Changes, TakeChanges, has_hole
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.writing.changes.deletes import DeleteWatch
from e2d.snapshots.writing.changes.leases import LeaseTTLs
from e2d.snapshots.writing.changes.spool import Spool, Spooled
from e2d.support.files import RunInPool

SEGMENT_BYTES = 4 * 1024 * 1024
"""The size at which a segment is closed, once its current revision is complete."""

DATA_KEY_SECONDS = 600.0
"""
Seconds for which one data key encrypts change log segments.

Unwrapping each key with a passphrase takes 0.3 s.
"""

FAILURES = (EtcdError, StoreError, ArchiveError, SnapshotFailed, OSError)
"""The exceptions that recording and storing changes may raise."""

_QUICK_BYTES = 1024 * 1024
"""
How many bytes of a segment are compressed in the reactor's thread.

That is quicker than decoding them was, and a draft of this size is still in memory.
"""

_HOLE = "etcd's watch has left out a revision"

_REQUEST_BYTES = 3 * 512 * 1024
"""The default of etcd's ``--max-request-bytes``."""

_MEMORY_FACTOR = 3
"""
The memory that etcd needs to send a watch's backlog, as a multiple of its size.

etcd holds the backlog as events and as a message, and Go frees memory late.
"""


class Gap(Exception):
    """The change log has missed changes for good. The message says why."""


class Diverged(Exception):
    """etcd's history contradicts the change log: the cluster was restored by hand."""


@define(eq=False, repr=False)
class _Run:
    """
    The state of one call of `Recorder.record`.

    :param start: the position in etcd's history at which the current segment begins.
    :param reached: the revision of the last recorded change.
    :param last_put: a list with the most recent put; empty if there was none so far.
    """

    folder: ClusterFolder
    start: Position
    mark: Mark
    keys: SnapshotKeys
    key: DataKey | None
    keep: Callable[[Spooled], Awaitable[None]]
    reached: int
    has_begun: bool = False
    writer: SegmentWriter | None = None
    files: ExitStack = field(factory=ExitStack)
    last_put: list[Change] = field(factory=list)

    def note(self, changes: Sequence[Change]) -> None:
        """
        Advance the recording of the change log past these changes, and remember the
        latest put.
        """
        if changes:
            self.reached = changes[-1].revision
        puts = (change for change in reversed(changes) if not change.is_delete)
        self.last_put = list(islice(puts, 1)) or self.last_put

    def position(self) -> Position:
        """The end of the log so far, assuming that the last revision is complete."""
        mark = self.mark if self.reached == self.mark.revision else self.start.mark
        put_hash = public_hash(self.last_put, self.reached)
        return Position(revision=self.reached, hash=put_hash, mark=mark)


@define(eq=False, repr=False, kw_only=True)
class Recorder:
    """
    Reads changes from this node's etcd, and writes them to the spool as segments.

    :param keys: loads the keys that encrypt and sign the segments; called in a thread.
    :param nonce: returns the given number of random bytes.
    :param deletes: is given each change that is recorded.
    """

    _clock: IReactorTime
    _wall_clock: Callable[[], datetime]
    _source: IChangeSource
    _spool: Spool
    _keys: Callable[[], SnapshotKeys]
    _run_in_pool: RunInPool
    _nonce: Callable[[int], bytes]
    _deletes: DeleteWatch | None = None
    _revision: int = field(default=0, init=False)
    _term: int = field(default=0, init=False)
    _key: DataKey | None = field(default=None, init=False)
    _recorded_with: object = field(default=None, init=False, repr=False)
    _made_for: object = field(default=None, init=False, repr=False)
    _made_at: float = field(default=-inf, init=False)
    _ttls: LeaseTTLs = field(init=False)

    def __attrs_post_init__(self) -> None:
        self._ttls = LeaseTTLs(self._source)

    async def mark(self) -> Mark:
        """
        Read etcd's revision, with its time and Raft term. Success also proves quorum.

        The term is the same before and after the read, or else the read is repeated.
        See Note [Terms] in `e2d.archive.segments`.

        :raises EtcdError: etcd did not answer.
        """
        began_at = self._wall_clock()
        revision = await self._source.revision()
        while revision != self._revision:  # an idle etcd is not asked
            if (term := await self._source.term()) == self._term:
                break
            self._term = term
            revision = await self._source.revision()
        self._revision = revision
        return Mark(began_at, self._wall_clock(), revision, self._term)

    async def record(
        self,
        folder: ClusterFolder,
        start: Position,
        mark: Mark,
        keep: Callable[[Spooled], Awaitable[None]],
        *,
        is_file: bool = False,
    ) -> bool:
        """
        Spool etcd's changes from ``start`` up to the revision of ``mark``, as segments.

        :param keep: called with each segment. The recording waits for it.
        :param is_file: whether the changes come from a file instead of a running etcd,
            so that the limit on the backlog of revisions does not apply.
        :return: False if there were too many changes to record in one call.
        :raises Gap: some changes cannot be read any more.
        :raises Diverged: the cluster has another history than the change log.
        :raises EtcdError: etcd failed. The next attempt may succeed.
        :raises StoreError: a key file cannot be read.
        :raises OSError: the spool cannot be written.
        """
        if mark.revision < start.revision:
            raise Diverged
        if mark.revision - start.revision > MAX_BACKLOG and not is_file:
            raise Gap(f"the log was {mark.revision - start.revision} revisions behind")
        keys = await self._run_in_pool(self._keys)
        key = await self._data_key(keys)
        run = _Run(folder, start, mark, keys, key, keep, reached=start.revision)
        try:
            with run.files:
                take = partial(self._take, run)
                await self._source.changes(start.revision, mark.revision, take)
                await self._end_segment(run)
        except EtcdRefused as error:
            if error.code not in {"OUT_OF_RANGE", "RESOURCE_EXHAUSTED"}:
                raise
            raise Gap(error.message) from None
        return run.reached == mark.revision

    async def _take(self, run: _Run, batch: Changes) -> None:
        """
        Check that a batch continues the change log, and add it to the current segment.

        See Note [A watch for each tick].
        """
        changes = batch.changes
        start = run.start
        if not run.has_begun and not await self._source.has_history(start.revision):
            raise Gap("etcd has compacted changes that were not recorded yet")
        run.has_begun = True
        if has_hole(changes, run.reached):
            raise Gap(_HOLE)
        if run.writer is None:
            known = bisect_right(changes, start.revision, key=attrgetter("revision"))
            run.note(changes[:known])
            batch = Changes(changes[known:], batch.leases[known:])
            if not batch.changes:
                return
            differs = start.hash not in (None, run.position().hash)
            if differs and await self._source.has_history(start.revision - 1):
                raise Diverged
        elif (
            changes[0].revision > run.reached
            and run.writer.records_bytes >= SEGMENT_BYTES
        ):
            await self._end_segment(run)
        await self._add(run, batch)

    async def _add(self, run: _Run, batch: Changes) -> None:
        changes = batch.changes
        sizes = [len(change.row) for change in changes]
        if max(sizes) > MAX_RECORD_BYTES:  # no reader would accept the segment
            raise Gap(f"a key and its value have over {mebibytes(MAX_RECORD_BYTES)}")
        follows = None
        after = run.start.revision
        if run.writer is None:
            file = run.files.enter_context(await self._run_in_pool(self._spool.draft))
            run.writer = SegmentWriter(file, run.key, self._nonce(NONCE_BYTES))
            self._ttls.begin_segment(run.folder, after)
            follows = fingerprint(run.last_put, after)
            if self._deletes is not None:
                self._deletes.begin_segment(run.folder, after)
        part = Records(changes, await self._ttls.of(batch), follows)
        if run.writer.records_bytes + sum(sizes) <= _QUICK_BYTES:
            run.writer.add(part, after)
        else:
            await self._run_in_pool(partial(run.writer.add, part, after))
        run.note(changes)
        if self._deletes is not None:
            self._deletes.add(changes)

    async def _end_segment(self, run: _Run) -> None:
        writer = run.writer
        end = run.position()
        if writer is None:
            raise Gap(_HOLE)

        def write() -> Spooled:
            segment = writer.finish(run.folder, run.start, end, run.mark)
            return self._spool.add(segment, run.keys.signing_key, run.keys.passphrase)

        with run.files:
            spooled = await self._run_in_pool(write)
        run.writer = None
        run.start = end
        self._ttls.end_segment(run.folder, end.revision)
        if self._deletes is not None:
            self._deletes.end_segment(run.mark.ended_at)
        has_new_keys = self._recorded_with != run.keys.identity
        self._recorded_with = run.keys.identity
        await run.keep(evolve(spooled, has_new_keys=has_new_keys))

    def forget_keys(self) -> None:
        """
        Forget which keys encrypted and signed this node's last segment.

        Another node may have written to the log since, with other keys.
        """
        self._recorded_with = None

    async def _data_key(self, keys: SnapshotKeys) -> DataKey | None:
        now = self._clock.seconds()
        if keys.identity != self._made_for or now >= self._made_at + DATA_KEY_SECONDS:
            self._key = await self._run_in_pool(lambda: self._new_key(keys))
            self._made_for = keys.identity
            self._made_at = now
        return self._key

    def _new_key(self, keys: SnapshotKeys) -> DataKey | None:
        key = self._nonce(KEY_BYTES)
        return DataKey(key, keys.wrap(key)) if keys.recipients else None


class BacklogLimit(proxyForInterface(IChangeSource)):  # type: ignore[misc]
    """
    Refuses to watch a backlog of changes that could exhaust etcd's memory.

    Etcd does not tell the size of a backlog, so this goes by the database's growth.

    :param client: also provides `IChangeSource`.
    :param free_bytes: measures the machine's memory; None if it cannot.
    """

    def __init__(
        self, client: IEtcdClient, free_bytes: Callable[[], Awaitable[int | None]]
    ) -> None:
        super().__init__(client)
        self._client = client
        self._free_bytes = free_bytes
        self._last = self._size_at_last = self._size_at_first = 0

    async def changes(self, first: int, last: int, take: TakeChanges) -> int:
        """
        Pass the changes of a range of revisions to ``take``, if etcd has the memory.

        :raises EtcdRefused: with ``RESOURCE_EXHAUSTED`` if the changes may not fit.
        """
        status = await self._client.status()
        size = in_use(status)
        if first > self._last:  # another node has read the revisions before
            self._size_at_first = await self._size_at_snapshot() or size
        elif first == self._last:
            self._size_at_first = self._size_at_last
        self._last = last
        self._size_at_last = size
        most = (status.revision - first) * _REQUEST_BYTES  # etcd reads up to its end
        backlog = min(size - self._size_at_first, most)
        free = None if backlog < SEGMENT_BYTES else await self._free_bytes()
        needed = _MEMORY_FACTOR * backlog
        if free is not None and free < needed:
            raise EtcdRefused(
                "RESOURCE_EXHAUSTED",
                f"etcd might need {mebibytes(needed)} of memory to send the"
                f" missing changes, and only {mebibytes(free)} are free",
            )
        return int(await self.original.changes(first, last, take))

    async def _size_at_snapshot(self) -> int:
        record = await self._client.get(SNAPSHOT)
        last = read_keys([(SNAPSHOT, record.value)] if record else []).snapshot
        return 0 if last is None else last.in_use_bytes
