"""Clusters, their daemons and one store, on one clock."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Iterator
from datetime import UTC, datetime, timedelta
from functools import partial
from random import Random
from typing import Any

from attrs import define, field, frozen

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.logger import Logger

from e2d.archive.change_log import LogName
from e2d.archive.manifest import HEARTBEAT_NAME
from e2d.archive.names import ClusterFolder
from e2d.cluster.etcd_keys import LINEAGE, encode_lineage, read_keys
from e2d.config.configuration import Configuration
from e2d.model import ClusterID
from e2d.model.etcd import DataEnd
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.support.operations.keeping import begin_kept_generation
from simulation.backups.etcd import LifeClient
from simulation.backups.product import (
    SHORT_RETENTION,
    SURVEY_SECONDS,
    Daemon,
    Disk,
    Parts,
    Surroundings,
)
from simulation.backups.questions import Answer, Questions, Refusal
from simulation.backups.states import State
from simulation.backups.stores import Bucket, StoreConnection, keys_of
from simulation.backups.truth import Capture, ClockErrors, Life, Moment, Stay

__all__ = ["LINEAGE_ID", "Cluster", "Image", "Leap", "Stop", "World", "date_of"]

LINEAGE_ID = "11ea9e0000000000"

_NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)


def date_of(seconds: float) -> datetime:
    """What a right wall clock shows at a time of the reactor."""
    return _NOON + timedelta(seconds=seconds)


@frozen
class Process:
    """A daemon or a command."""

    given: Surroundings
    client: LifeClient
    store: StoreConnection

    def kill(self) -> None:
        """Nothing that it does has any effect from now on."""
        self.client.is_closed = self.store.is_closed = True


@define(eq=False)
class Cluster:
    """A live cluster, and the node that writes its backups."""

    life: Life
    disk: Disk
    process: Process
    daemon: Daemon


@frozen
class Image:
    """A copy of a node's disk, which has so many moments of a life."""

    life: Life
    moments: int
    disk: Disk


@frozen(kw_only=True)
class Stop:
    """
    An orderly stop, as of the daemon's exit.

    :param state: etcd's last one.
    :param restored: the newest state of its generation.
    :param said_complete: whether the daemon said that the store has everything.
    :param was_calm: whether the backups worked until then.
    """

    folder: ClusterFolder
    state: State
    restored: Answer | Refusal
    said_complete: bool
    was_calm: bool


@frozen
class Leap:
    """
    A write that a wrong clock has dated.

    :param error: seconds by which the clock was ahead.
    """

    life: Life
    folder: ClusterFolder
    revision: int
    error: float


@define(eq=False)
class World:
    """
    The state of the machine.

    :ivar clusters: those that serve; a second one is a clone.
    :ivar captures: what each snapshot holds, by its name.
    :ivar writers: the clusters that have stored snapshots or changes in each folder.
    :ivar compacted_forks: folders with another history that a cluster has continued
        after it had compacted the difference.
    :ivar claimed: the generations that e2d has restored.
    :ivar key_names: all that were configured, today's last; see `keys_of`.
    :ivar snapshot_seconds: how long etcd takes to send one.
    :ivar clock_error: of the clock of the first cluster's writer.
    :ivar stops: the orderly stops that have not been judged yet.
    :ivar taken_unasked: backups of a rolled-back disk that counted as the newest.
    :ivar clear_times: times that have to be found although a clock was wrong nearby.
    """

    parts: Parts
    _random: Random
    key_names: list[str]
    configuration: Configuration = SHORT_RETENTION
    survey_seconds: float = SURVEY_SECONDS
    clock: Clock = field(factory=Clock, init=False)
    bucket: Bucket = field(factory=Bucket, init=False)
    clusters: list[Cluster] = field(factory=list, init=False)
    lives: list[Life] = field(factory=list, init=False)
    images: list[Image] = field(factory=list, init=False)
    captures: dict[str, Capture] = field(factory=dict, init=False)
    writers: dict[ClusterFolder, list[Life]] = field(factory=dict, init=False)
    stays: list[Stay] = field(factory=list, init=False)
    clock_errors: ClockErrors = field(factory=ClockErrors, init=False)
    clock_error: float = field(default=0.0, init=False)
    clear_times: list[tuple[Leap, float]] = field(factory=list, init=False)
    stops: list[Stop] = field(factory=list, init=False)
    taken_unasked: list[str] = field(factory=list, init=False)
    snapshot_seconds: float = field(default=0.0, init=False)
    key_changed_at: float = field(default=-1e9, init=False)
    keys: SnapshotKeys = field(init=False)
    all_keys: SnapshotKeys = field(init=False)
    compacted_forks: set[ClusterFolder] = field(factory=set, init=False)
    claimed: set[int] = field(factory=set, init=False)
    _log_ends: dict[ClusterFolder, LogName] = field(factory=dict, init=False)
    _stored_states: dict[int, list[State]] = field(factory=dict, init=False)
    _values: int = field(default=0, init=False)

    def __attrs_post_init__(self) -> None:
        self._load_keys()
        first = State().written([(LINEAGE, encode_lineage(LINEAGE_ID), 0)])
        life = self.new_life([Moment(0.0, first)], first, ClusterID(0xC0))
        self.serve(life, Disk((LINEAGE_ID, 1)))

    @property
    def now(self) -> float:
        """The true time."""
        return self.clock.seconds()

    def wait(self, seconds: float) -> None:
        """Advance the clock, from one deadline to the next."""
        end, calls = self.now + seconds, self.clock.calls
        self.clock.advance(0)
        while calls and calls[0].getTime() < end:
            self.clock.rightNow = max(self.now, calls[0].getTime())
            self.clock.advance(0)
        self.clock.rightNow = end

    def set_clock(self, error: float) -> None:
        """Put the clock of the first cluster's writer so many seconds ahead."""
        self.clock_error = error
        self.clock_errors.note(self.now, error)

    def new_value(self) -> bytes:
        """One that no key has had. All have one size."""
        self._values += 1
        return b"v%04d" % self._values

    def change_key(self) -> None:
        """Replace the configured key by another one of its kind, on all nodes."""
        self.key_names.append(f"{self.key_names[0]} {len(self.key_names)}")
        self.key_changed_at = self.now
        self._load_keys()

    def _load_keys(self) -> None:
        self.keys, self.all_keys = keys_of(self.key_names[-1:]), keys_of(self.key_names)

    def ask(self) -> Questions:
        """For a person who has kept each key."""
        return Questions(self.parts, self.bucket.content, self.all_keys)

    def ask_as_new_node(self) -> Questions:
        """With today's configuration."""
        return Questions(self.parts, self.bucket.content, self.keys)

    def stored(self, folder: ClusterFolder) -> Iterator[tuple[str, Capture]]:
        """The complete snapshots in a folder, in the order of their capture."""
        prefix, content = f"{folder}/", self.bucket.content
        for name, capture in self.captures.items():
            if name.startswith(prefix) and f"{name}.json" in content:
                yield name, capture

    # -- clusters ---------------------------------------------------------------------

    def new_life(self, past: list[Moment], state: State, cluster_id: ClusterID) -> Life:
        """Start etcd on a disk."""
        life = Life(self.clock, f"cluster {len(self.lives) + 1}", cluster_id, past)
        life.become(state.started())
        self.lives.append(life)
        lineage = state.keys.get(LINEAGE)
        own = read_keys([(LINEAGE, lineage.value)] if lineage else []).generation
        life.fits_store = all(map(life.had, self._stored_states.get(own, ())))
        life.lacks_writes = not all(life.had(each.state) for each in self.lives)
        return life

    def serve(self, life: Life, disk: Disk, first_end: DataEnd | None = None) -> None:
        """Start the daemon of a new cluster, which may know where its data began."""
        process = self._process(life, disk)
        daemon = Daemon(process.given, life, first_end)
        self.clusters.append(Cluster(life, disk, process, daemon))
        daemon.start()

    def start_writer(self, cluster: Cluster, disk: Disk) -> None:
        """Start another daemon. The caller sees to the end of the last one."""
        cluster.disk, cluster.process = disk, self._process(cluster.life, disk)
        cluster.daemon = Daemon(cluster.process.given, cluster.life)
        cluster.daemon.start()

    def lose(self, cluster: Cluster) -> None:
        """All its machines are gone at once."""
        cluster.life.ended_at = self.now
        cluster.process.kill()
        cluster.daemon.stop()
        self.clusters.remove(cluster)

    def keep(self, cluster: Cluster) -> None:
        """Do what ``e2d recover --keep`` does on a cluster that serves."""
        keys = read_keys((key, e.value) for key, e in cluster.life.state.keys.items())
        used = (each.folder.generation for each in self.stays)
        generation = 1 + max(*used, *self.claimed, keys.generation)

        async def command(given: Surroundings) -> None:
            assert await begin_kept_generation(given.client, keys, generation)

        self.run_command(cluster.life, command)
        cluster.life.lacks_writes = False

    def take_image(self) -> None:
        """Copy the disk of the first cluster."""
        first = self.clusters[0]
        self.images.append(Image(first.life, len(first.life.past), first.disk.copy()))

    def run_command(
        self, life: Life, command: Callable[[Surroundings], Coroutine[Any, Any, None]]
    ) -> None:
        """Begin a command on a node of a cluster."""
        disk = next(each.disk for each in self.clusters if each.life is life)
        running = Deferred.fromCoroutine(command(self._process(life, disk).given))
        running.addErrback(lambda failure: Logger().failure("a command", failure))  # type: ignore[unused-awaitable]

    def _note_write(self, life: Life, name: str) -> None:
        folder = ClusterFolder.parse("/".join(name.split("/")[:2]))
        assert folder is not None
        end, known = (
            self._log_ends.get(folder),
            self._stored_states.get(folder.generation, ()),
        )
        is_first = not any((e.life, e.folder) == (life, folder) for e in self.stays)
        is_hidden = (
            end and end.first <= life.state.compacted and end.last in life.reached
        )
        if is_first and is_hidden and not all(map(life.had, known)):
            self.compacted_forks.add(folder)
        if (logged := LogName.parse(name)) and logged.last in life.reached:
            self._log_ends[folder] = logged
            states = self._stored_states.setdefault(folder.generation, [])
            states.append(life.reached[logged.last].state)
        life.wrote_at = min(life.wrote_at, self.now)
        stay = next(
            (e for e in self.stays if (e.life, e.folder) == (life, folder)), None
        )
        if stay is None:
            self.stays.append(Stay(life, folder, self.now, self.now))
        else:
            stay.last = self.now
        if not name.endswith(HEARTBEAT_NAME) and life not in self.writers.get(
            folder, ()
        ):
            self.writers.setdefault(folder, []).append(life)

    def _process(self, life: Life, disk: Disk) -> Process:
        def on_snapshot(state: State) -> float:
            self.captures[store.uploading] = Capture(life, self.now, state, store)
            return self.snapshot_seconds

        def wall_clock() -> datetime:
            is_wrong = self.clusters and self.clusters[0].process.store is store
            return date_of(self.now + (self.clock_error if is_wrong else 0.0))

        store = StoreConnection(
            content=self.bucket.content,
            bucket=self.bucket,
            on_write=partial(self._note_write, life),
        )
        client = LifeClient(clock=self.clock, life=life, on_snapshot=on_snapshot)
        given = Surroundings(
            parts=self.parts,
            configuration=self.configuration,
            survey_seconds=self.survey_seconds,
            clock=self.clock,
            wall_clock=wall_clock,
            client=client,
            store=store,
            keys=lambda: self.keys,
            nonce=self._random.randbytes,
            disk=disk,
        )
        return Process(given, client, store)
