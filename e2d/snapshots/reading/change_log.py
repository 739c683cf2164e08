"""Reads and checks the segments inside the change log's objects."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from functools import partial
from io import BytesIO
from math import inf

from attrs import define, field
from zstandard import ZstdDecompressor

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from e2d.advice import Advice, Command
from e2d.archive.bbolt.reader import BboltError
from e2d.archive.change_log import (
    LogName,
    LogObject,
    chain_from,
    replaceable,
)
from e2d.archive.errors import ArchiveError, KeyMissing
from e2d.archive.manifest import check_signature
from e2d.archive.names import ClusterFolder
from e2d.archive.refusals import LogBroken
from e2d.archive.replay import OtherHistory, Replay
from e2d.archive.sealing import WrappedKey
from e2d.archive.segments import (
    Header,
    Records,
    Segment,
    new_decompressor,
    read_segments,
)
from e2d.interfaces import BlockingReader, ISnapshotStore, ObjectMissing, StoreError
from e2d.interfaces.progress import ShowProgress, no_progress
from e2d.snapshots.reading.backup_store import BackupStore, reaching
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.protection import Warn, Weakness, examine, require_signature
from e2d.snapshots.stores.objects import pieces_of, read_in_pool, read_up_to
from e2d.snapshots.stores.read_ahead import BYTES_PER_CALL, WIDE, CallsAhead
from e2d.support.deadlines import finishes_within
from e2d.support.files import RunInPool
from e2d.support.machine.usage import require_memory

_ATTEMPTS = 3
"""Attempts to replay from one revision: a listed object may since have been merged."""

_UNCHECKED = (
    "e2d could not check that the later changes belong to this snapshot, because etcd"
    " was compacted at revision {} and the check needs that revision from the log"
)

_BATCH_BYTES = 1024 * 1024
"""The most bytes of log objects that one call in a thread replays together."""

_ROW_COPIES = 3
"""How often a row may be in memory while it is parsed and written to a file."""

type Wanted = Callable[[Header], bool]

_WAIT_POLL_SECONDS = 0.25

_WAIT_GRACE_SECONDS = 3.0
"""
Seconds to wait for a revision to reach the store, beyond the change log's interval.

If the store is unreachable, the local spool has the changes by then.
"""

_WAIT_REST_SECONDS = 30.0
"""
Seconds for which waits for the change log are skipped after one has timed out.

A database that is filling up cannot afford many such delays.
"""


def name_of(first: Header, last: Header) -> LogName:
    """The name of the log object that begins and ends with these segments."""
    return LogName(
        folder=last.folder,
        last=last.end.revision,
        first=first.start.revision + 1,
        ended_at=last.end.mark.ended_at.replace(microsecond=0),
    )


@define(eq=False, repr=False)
class LogReader:
    """
    Reads a change log, and checks the signatures and the order of its segments.

    :param allow_unsigned: whether to accept segments that none of our keys has signed.
    :param warn: called with each security weakness of the segments that were decrypted.
    :param run_in_pool: processes the objects that `ahead` has downloaded. Without it,
        nothing is downloaded in advance.
    :param progress: shows how far `replay` has come.
    """

    _store: ISnapshotStore
    _keys: SnapshotKeys
    _allow_unsigned: bool = False
    _warn: Warn = lambda _subject, _weakness: None
    _run_in_pool: RunInPool | None = None
    _progress: ShowProgress = no_progress
    _show_revision: Callable[[int], None] = field(init=False)
    _ahead: CallsAhead[LogName, bytes | None] | None = field(default=None, init=False)
    _zstd: ZstdDecompressor = field(factory=new_decompressor, init=False)
    _weaknesses: set[Weakness] = field(factory=set, init=False)
    _last_key: tuple[tuple[WrappedKey, ...], bytes] = field(
        default=((), b""), init=False
    )
    _last_verified: Mapping[str, object] | None = field(default=None, init=False)

    @contextmanager
    def ahead(self, objects: Iterable[LogObject], width: int = WIDE) -> Iterator[None]:
        """
        Prefetch objects for a ``with`` block that will `read` them in order.

        :param width: the maximum number of concurrent downloads.
        """
        sizes = {
            stored.name: stored.stored_bytes
            for stored in objects
            if 2 * stored.stored_bytes <= width * BYTES_PER_CALL  # others are streamed
        }

        async def download(name: LogName) -> bytes | None:
            """Download an object; None if longer than listed, as after a rekey."""
            read = partial(read_up_to, limit=sizes[name] + 1)
            content = await self._store.read(str(name), read)
            return content if len(content) <= sizes[name] else None

        with closing(CallsAhead(download, sizes.items(), width)) as self._ahead:
            yield

    async def _consume(
        self, name: LogName, consume: Callable[[BlockingReader], None]
    ) -> None:
        if self._run_in_pool and self._ahead and self._ahead.is_next(name):
            content = await self._ahead.result(name)
            if content is not None:
                opened = partial(BytesIO, content)
                return await read_in_pool(self._run_in_pool, opened, consume)
        return await self._store.read(str(name), consume)

    async def read(
        self, name: LogName, take: Callable[[Segment], object], wanted: Wanted = bool
    ) -> None:
        """
        Read an object of the change log, and call ``take`` with each segment.

        :param take: runs in a thread.
        :param wanted: selects the segments to read. It does not matter if the others
            are signed with an unknown key.
        :raises ArchiveError: the object is damaged; ``take`` has received the segments
            before the damage.
        :raises StoreError: the object could not be read.
        """

        def consume(reader: BlockingReader) -> None:
            _take_all(self.segments(name, pieces_of(reader), wanted), take)

        with self._warning_of_weaknesses():
            await self._consume(name, consume)

    @contextmanager
    def _warning_of_weaknesses(self) -> Iterator[None]:
        try:
            yield
        finally:
            for weakness in Weakness:
                if weakness in self._weaknesses:
                    self._weaknesses.remove(weakness)
                    self._warn("a part of the change log", weakness)

    def segments(
        self, name: LogName, pieces: Iterator[bytes], wanted: Wanted = bool
    ) -> Iterator[Segment]:
        """Yield the wanted segments of an object, and check them against its name."""
        first = last = None
        try:
            for segment in read_segments(pieces, partial(self._trust, wanted)):
                _require_next(name, last, segment.header)
                first = first or segment.header
                last = segment.header
                if wanted(segment.header):
                    yield segment
        except ArchiveError as error:
            raise error.about(_title(name)) from None
        if first is None or last is None or name_of(first, last) != name:
            raise ArchiveError(
                f"{_title(name)}: its last segment does not match its name"
            )

    def data_key(self, segment: Segment) -> bytes | None:
        """
        Return the key that decrypts a segment; None if it is not encrypted.

        Many segments share one key.

        :raises ArchiveError: none of the configured keys decrypts the segment, or its
            header was changed.
        """
        key = self._unwrap(segment.header)
        if key is not None or self._keys.expects_signature or self._keys.misread_keys:
            signed = segment.document is self._last_verified
            _, weaknesses = examine(
                segment.document, segment.header.keys, self._keys, signed=signed
            )
            self._weaknesses.update(weaknesses)
        return key

    def _unwrap(self, header: Header) -> bytes | None:
        if not header.keys:
            return None
        last_wrapped, key = self._last_key
        if header.keys != last_wrapped:
            key = self._keys.opening_keys.unwrap(header.keys)
            self._last_key = header.keys, key
        return key

    def open(self, segment: Segment) -> Iterator[Records]:
        """Decode a segment, only one at a time. Blocks, and raises as `data_key`."""
        return segment.open(self.data_key(segment), self._zstd, _require_memory)

    async def _read_at(
        self, folder: ClusterFolder, revision: int, take: Callable[[Segment], object]
    ) -> bool:
        """Read the segment that has a revision, and return whether there is one."""
        backups = BackupStore(self._store)
        listed = await backups.log(folder, revision - 1, reaching(revision))
        if chain := chain_from(listed, revision - 1):
            await self.read(
                chain[0].name,
                take,
                lambda header: header.start.revision < revision <= header.end.revision,
            )
        return bool(chain)

    async def replay(self, replay: Replay, folder: ClusterFolder) -> None:
        """
        Replay a cluster's change log onto a snapshot, up to the target revision of
        ``replay``.

        :raises ArchiveError: a key is missing, or the log is `LogBroken`.
        :raises StoreError: the store did not answer.
        """
        attempts = Counter[int]()  # at each revision: a backlog has many merges
        start = replay.revision
        with self._progress("replaying the change log", replay.target - start) as show:
            self._show_revision = lambda revision: show(revision - start)
            while attempts[replay.revision] < _ATTEMPTS:
                attempts[replay.revision] += 1
                with suppress(ObjectMissing):
                    await self._follow(replay, folder)
                if replay.revision == replay.target:
                    return
        missing = f"revision {replay.revision + 1} is not in the store"
        raise LogBroken(folder, replay.revision, missing)

    async def _follow(self, replay: Replay, folder: ClusterFolder) -> None:
        """List the change log once, and replay it up to the target or the first gap."""
        listed = await BackupStore(self._store).log(
            folder, replay.revision, reaching(replay.target)
        )
        for part in replaceable(listed, replay.revision, replay.target):
            try:  # beforehand, since half a segment cannot be taken back
                await self.read(
                    part.name,
                    lambda segment: deque(segment.payload.pieces, maxlen=0),
                    replay.needs,
                )
            except ArchiveError:
                listed.remove(part)
        chain = deque(chain_from(listed, replay.revision))
        with self.ahead(part for part in chain if part.name.first <= replay.target):
            while chain:
                try:
                    await self._apply(replay, chain.popleft().name)
                    await self._apply_downloaded(replay, chain)
                except KeyMissing:
                    raise
                except ArchiveError as error:
                    if replay.revision < replay.target:
                        raise LogBroken(
                            folder, replay.revision, str(error), error.fault
                        ) from None
                if replay.revision == replay.target:
                    return

    async def _take_downloaded(self, chain: deque[LogObject]) -> dict[LogName, bytes]:
        """Remove the first objects from a chain, if they are small and have arrived."""
        assert self._ahead is not None
        batch = {}
        room = _BATCH_BYTES
        while chain and self._ahead.has_succeeded(chain[0].name):
            room -= chain[0].stored_bytes
            if room < 0 or not (content := await self._ahead.result(chain[0].name)):
                break
            batch[chain.popleft().name] = content
        return batch

    async def _apply_downloaded(self, replay: Replay, chain: deque[LogObject]) -> None:
        """Apply objects in batches: a change of threads costs as much as an object."""
        apply = partial(self._apply_segment, replay)

        def apply_all(batch: dict[LogName, bytes], reader: BlockingReader) -> None:
            for name, content in batch.items():
                pieces = iter([reader.read(len(content))])  # fails once cancelled
                _take_all(self.segments(name, pieces, replay.needs), apply)

        while self._run_in_pool and (batch := await self._take_downloaded(chain)):
            opened = partial(BytesIO, b"".join(batch.values()))
            with self._warning_of_weaknesses():
                await read_in_pool(self._run_in_pool, opened, partial(apply_all, batch))

    def _apply_segment(self, replay: Replay, segment: Segment) -> None:
        replay.apply(segment, self.data_key(segment), _require_memory)
        self._show_revision(replay.revision)

    async def _apply(self, replay: Replay, name: LogName) -> None:
        apply = partial(self._apply_segment, replay)
        try:
            await self.read(name, apply, replay.needs)
        except OtherHistory:
            if not replay.may_lack_put:
                raise
            try:
                await self._find_lost_put(replay, name.folder)
            except ArchiveError as error:
                raise error.about(_UNCHECKED.format(replay.revision)) from None
            await self.read(name, apply, replay.needs)

    async def _find_lost_put(self, replay: Replay, folder: ClusterFolder) -> None:
        """
        Read from the change log a put that compaction has removed from the snapshot
        being restored.

        The replay needs it to check that the log continues this snapshot. See Note [A
        put that its own revision deletes] in `e2d.archive.replay`.
        """

        def search(segment: Segment) -> None:
            replay.find_lost_put(self.open(segment))

        if not await self._read_at(folder, replay.revision, search):
            raise ArchiveError(
                Advice(
                    "it is not in the store; use a later snapshot if ",
                    Command("e2d snapshot list"),
                    " shows one",
                )
            )

    def _trust(
        self, wanted: Wanted, header: Header, signed: Mapping[str, object]
    ) -> None:
        keys = self._keys
        if not (keys.trusted_keys or keys.signs):
            return
        try:
            check_signature(signed, keys.trusted_keys)
            self._last_verified = signed
        except KeyMissing:
            if keys.signs and not self._allow_unsigned and wanted(header):
                require_signature(signed, header.keys, keys)
        except ArchiveError:
            raise ArchiveError("a header was changed after it was signed") from None


def _require_memory(row_bytes: int) -> None:
    """Refuse a row that does not fit. An `ArchiveError` would call the log damaged."""
    title = f"the change log has a key with {row_bytes >> 20} MiB of data"
    require_memory(_ROW_COPIES * row_bytes, lambda why: StoreError(f"{title}; {why}"))


def _take_all(segments: Iterable[Segment], take: Callable[[Segment], object]) -> None:
    for segment in segments:
        try:
            take(segment)
        except BboltError:
            # A bad row may be damage that shows only at the end of the payload.
            for _piece in segment.payload.pieces:
                pass
            raise


def _require_next(name: LogName, before: Header | None, header: Header) -> None:
    start = header.start.revision
    end = header.end.revision
    if before is None:
        follows = start + 1 == name.first
    else:
        follows = start <= before.end.revision < end
    if header.folder != name.folder or not follows or end > name.last:
        raise ArchiveError("a segment in it is missing, repeated or out of place")


def _title(name: LogName) -> str:
    return str(name).removeprefix(f"{name.folder}/")


@define(eq=False, repr=False, kw_only=True)
class LogWait:
    """
    Polls the store until the change log has a revision, whichever node writes it.

    :param folder: returns the cluster's folder; None if no node writes the log.
    :param interval: seconds between two segments.
    """

    _clock: IReactorTime
    _store: ISnapshotStore
    _folder: Callable[[], ClusterFolder | None]
    _interval: float
    _rests_until: float = field(default=-inf, init=False)

    async def until_stored(self, revision: int) -> bool:
        """Wait some seconds for a revision to be stored; return whether it was."""
        folder = self._folder()
        if folder is None or self._clock.seconds() < self._rests_until:
            return False
        seconds = self._interval + _WAIT_GRACE_SECONDS
        if not await finishes_within(
            self._clock, seconds, self._poll(folder, revision)
        ):
            self._rests_until = self._clock.seconds() + _WAIT_REST_SECONDS
            return False
        return True

    async def _poll(self, folder: ClusterFolder, revision: int) -> None:
        backups = BackupStore(self._store)
        while True:
            with suppress(StoreError):
                if await backups.log(folder, revision - 1, enough=bool):
                    return
            await deferLater(self._clock, _WAIT_POLL_SECONDS)
