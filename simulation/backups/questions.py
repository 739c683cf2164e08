"""Asks the store what commands ask it, by e2d's own code."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime
from io import BytesIO
from typing import Any

from attrs import define, evolve, field, frozen

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.python.failure import Failure

from e2d.archive.errors import ArchiveError, KeyMissing
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.archive.rows import Selection
from e2d.interfaces import EtcdRefused, KeyValue
from e2d.model import SnapshotSource
from e2d.model.recovery import RestoreOffer
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.choosing import Backup
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.stores.listing import all_catalogues
from e2d.undo.comparison import Comparison, PastRow
from e2d.undo.temporary_files import UndoError
from simulation.backups.etcd import LifeClient
from simulation.backups.product import Disk, Parts
from simulation.backups.states import State, state_in
from simulation.backups.truth import Life
from simulation.snapshot_store import MemorySnapshotStore

__all__ = ["Answer", "Questions", "Refusal", "Span", "Undone", "result_of"]


Wanted = int | datetime | None


@frozen(kw_only=True)
class Answer:
    """
    What a restore would give.

    :param source: its name, as a claim has it.
    :param is_exact: whether it is said to have all but the last seconds before a time.
    """

    base: SnapshotName
    source: str
    revision: int
    state: State
    is_exact: bool = False
    warning: str | None = None

    @property
    def folder(self) -> ClusterFolder:
        """The history that it names."""
        return self.base.folder


@frozen(kw_only=True)
class Refusal:
    """:param chosen: the folder of a state that was chosen, but not fetched."""

    words: str
    lacks_key: bool = False
    chosen: ClusterFolder | None = None
    offers: Sequence[RestoreOffer] = ()

    @classmethod
    def of(cls, error: ArchiveError) -> Refusal:
        """What an error says."""
        lacks_key = isinstance(error, KeyMissing)
        return cls(words=str(error), lacks_key=lacks_key, offers=error.failure.offers)


@frozen
class Span:
    """Revisions that ``e2d snapshot list`` shows as restorable."""

    folder: ClusterFolder
    first: int
    last: int


@frozen
class Undone:
    """
    The past that ``e2d keys diff`` compares with.

    :param timed_by: the folder whose backups gave the revision for a time.
    :param own_generation: that of the cluster that asks, which means no later one.
    :param is_unchecked: whether it warns that other generations may have that one.
    """

    revision: int
    values: dict[bytes, bytes]
    timed_by: ClusterFolder | None
    own_generation: int
    is_unchecked: bool


@frozen
class Questions:
    """The store answers these at once, whatever it does to the daemons."""

    _parts: Parts
    _content: dict[str, bytes]
    _keys: SnapshotKeys
    _kind: Callable[..., MemorySnapshotStore] = MemorySnapshotStore

    def _store(self) -> MemorySnapshotStore:
        return self._kind(content=self._content)

    def _fetcher(self) -> SnapshotFetcher:
        return self._parts.fetcher(self._store(), self._keys)

    def restore(
        self, wanted: Wanted, generation: int | None = None
    ) -> Answer | Refusal:
        """As ``e2d snapshot fetch``."""
        try:
            backup, point = result_of(self._fetcher().choose_point(wanted, generation))
        except ArchiveError as error:
            return Refusal.of(error)
        assert point is not None
        is_exact = isinstance(wanted, datetime) and not point.may_be_early(wanted)
        return self._fetch(backup, point.revision, is_exact=is_exact)

    def paste(self, arguments: Sequence[str]) -> Answer | Refusal:
        """As ``e2d snapshot fetch`` with the arguments of an offer."""
        words = list(arguments)
        version = words.pop(0) if len(words) % 2 else None
        options = dict(zip(words[::2], map(int, words[1::2]), strict=True))
        if version is None:
            return self.restore(options.get("--revision"), options.get("--generation"))
        try:
            manifest = result_of(self._fetcher().choose(version)).manifest
            assert manifest is not None
            revision = options.get("--revision", manifest.revision)
            source = SnapshotSource.up_to(manifest.name, revision)
            backup = result_of(self._fetcher().named(source.name))
        except ArchiveError as error:
            return Refusal.of(error)
        return self._fetch(backup, revision, is_exact=False)

    def restore_without_auth(self) -> Answer | Refusal | None:
        """The newest state by its name, if that is what its refusal offers."""
        try:
            result_of(self._fetcher().choose_point(None))
        except ArchiveError as error:
            for each in getattr(error, "choices", ()):
                if "WITHOUT authentication" in each.what:
                    base = result_of(self._fetcher().choose(each.version))
                    source = SnapshotSource.up_to(base.source.snapshot, each.revision)
                    backup = result_of(self._fetcher().named(source.name))
                    return self._fetch(backup, each.revision, is_exact=False)
        return None

    def recover(self) -> Answer | Refusal:
        """As a node without data does by itself."""
        answer, _ = result_of(self._parts.survey(self._store(), self._keys).run())
        if answer.newest is None:
            return Refusal(
                words=str(answer.doubt),
                lacks_key=bool(answer.advice),
                offers=answer.choices,
            )
        try:
            backup = result_of(self._fetcher().named(answer.newest.source.name))
        except ArchiveError as error:  # a passphrase's signature is checked only now
            return Refusal.of(error)
        backup = evolve(backup, warnings=tuple(filter(None, [answer.newest.warning])))
        return self._fetch(backup, answer.newest.revision or 0, is_exact=False)

    def _fetch(
        self, backup: Backup, revision: int, *, is_exact: bool
    ) -> Answer | Refusal:
        file = BytesIO()
        try:
            result_of(self._fetcher().write(backup, file, lambda _done: None))
        except ArchiveError as error:
            offered = result_of(self._fetcher().offered(error, backup.source))
            return evolve(Refusal.of(offered), chosen=backup.folder)
        base = SnapshotName.parse(backup.source.snapshot)
        assert base is not None
        return Answer(
            base=base,
            source=backup.source.name,
            revision=revision,
            state=state_in(file.getvalue()),
            is_exact=is_exact,
            warning=backup.warning,
        )

    def spans(self) -> list[Span]:
        """As ``e2d snapshot list``."""

        async def listed() -> list[Span]:
            store, runs = self._store(), self._parts.runs()
            async for catalogue in all_catalogues(store):
                runs.add(catalogue)
            found = runs.restorable(BackupStore(store).revision_of)
            return [
                Span(run.folder, base.revision, run.last) async for base, run in found
            ]

        return result_of(listed())

    def undo(self, life: Life, disk: Disk, wanted: int | datetime) -> Undone | Refusal:
        """As ``e2d keys diff`` on a node of a cluster."""
        clock = Clock()
        comparison: Any = _Comparison()

        async def compare() -> Undone:
            client = LifeClient(clock=clock, life=life)
            cluster = await self._parts.look_at_cluster(
                clock, client, _no_progress, disk.folder(life)
            )
            comparer = self._parts.comparer(
                cluster=cluster,
                backups=self._parts.backups(
                    clock=clock,
                    fetcher=self._fetcher(),
                    progress=_no_progress,
                    cluster=cluster,
                ),
                selection=Selection(b"k", is_prefix=True),
                comparison=comparison,
            )
            past = await comparer.compare_with(wanted)
            values = {key: each for key, each in comparison.past.items() if each}
            folder = None if past.point is None else past.point.base.folder
            return Undone(
                past.revision, values, folder, cluster.generation, bool(past.unchecked)
            )

        try:
            return result_of(compare(), clock)
        except (ArchiveError, UndoError, EtcdRefused) as error:
            return Refusal(words=str(error))


@define(eq=False)
class _Comparison:
    """As `e2d.undo.comparison.Comparison`, but it only keeps the past."""

    past: dict[bytes, bytes | None] = field(factory=dict)

    add_changes = Comparison.add_changes

    def add_writes(self, rows: Iterable[PastRow]) -> None:
        self.past |= {key: value for key, _, _, value in rows}

    def forget(self) -> None:
        self.past.clear()

    def add_range(self, then: Iterable[KeyValue], _now: object) -> None:
        self.past |= {each.key: each.value for each in then}

    def leases(self) -> list[int]:
        return []


@contextmanager
def _no_progress(_label: str, _total: int) -> Iterator[Callable[[int], None]]:
    yield lambda _done: None


def result_of[T](work: Coroutine[Any, Any, T], clock: Clock | None = None) -> T:
    """Of a coroutine that waits for nothing but this clock."""
    found: list[T | Failure] = []
    Deferred.fromCoroutine(work).addBoth(found.append)  # type: ignore[unused-awaitable]
    while not found:
        assert clock is not None and clock.getDelayedCalls()
        clock.advance(1)
    if isinstance(found[0], Failure):
        found[0].raiseException()
    return found[0]
