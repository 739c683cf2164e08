"""A fake etcd with a snapshot service, for tests that advance a clock."""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from random import Random

from attrs import define, evolve, field

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from zope.interface import implementer

from e2d.archive.manifest import Route
from e2d.archive.names import SnapshotName
from e2d.archive.retention import RetentionPolicy
from e2d.cluster.backups.scheduling import Pace, Reason
from e2d.cluster.etcd_keys import LINEAGE, encode_lineage
from e2d.config.sections.snapshot import Compression
from e2d.interfaces import EtcdUnavailable, IByteSource
from e2d.model import EtcdStart, EtcdStatus, InitialState, MemberID, NodeName
from e2d.model.etcd import DataEnd
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.writing.heartbeats import HeartbeatService, HeartbeatWriter
from e2d.snapshots.writing.pruning import Pruner
from e2d.snapshots.writing.pruning_rounds import PruningRounds
from e2d.snapshots.writing.scheduler import SnapshotService
from e2d.snapshots.writing.taking import SnapshotSettings, SnapshotTaker
from e2d.snapshots.writing.vanished.check import InventoryCheck
from simulation.etcd.client import FakeEtcdClient
from simulation.etcd.member import FakeEtcd
from simulation.etcd.world import EtcdWorld
from simulation.network.reactor import MemoryDaemonReactor
from simulation.snapshot_store import MemorySnapshotStore
from tests.archive.samples import DATABASE, REVISION, pieces

__all__ = ["INTERVAL", "NOON", "OURS", "SavedEtcd", "Saving"]


NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)
INTERVAL = 60.0
_KEEP_TWO = RetentionPolicy(last=2, hourly=0, daily=0, weekly=0)
OURS = "11ea9e0000000000"


def database(revision: int) -> bytes:
    """A snapshot whose newest write has this revision."""
    before, after = (struct.pack(">Q", each) + b"_" for each in (REVISION, revision))
    content = DATABASE.replace(before, after)
    return content + hashlib.sha256(content).digest()


@define(eq=False)
class SavedEtcd(FakeEtcdClient):
    """
    A member that sends databases of etcd's form, and has users.

    :ivar users: the revision of users and roles.
    :ivar skipped: entries of Raft's log, for revisions that a test has skipped.
    :ivar lasts: seconds for which it sends one.
    :ivar sent: how many were asked for.
    :ivar piece_bytes: the size of the pieces that it sends.
    :ivar open_streams: how many streams have neither ended nor been closed.
    """

    users: int = 1
    skipped: int = 0
    lasts: float = 0.0
    sent: int = 0
    piece_bytes: int = 1 << 20
    open_streams: int = 0

    async def status(self) -> EtcdStatus:
        """As if each change of `users` had been an entry of Raft's log."""
        status = await super().status()
        index = status.raft_index + self.users + self.skipped
        return evolve(status, raft_index=index, raft_applied_index=index)

    async def auth_revision(self) -> int | None:
        """See `users`."""
        return self.users

    async def snapshot(self) -> IByteSource:
        """Send the database in pieces, each after `lasts` seconds."""
        await (await super().snapshot()).close()
        self.sent += 1
        store = self._node.replica.store
        self.open_streams += 1
        cut = pieces(database(store.revision), self.piece_bytes)
        return _Source(self, self._cluster.clock, cut, self.lasts)


@implementer(IByteSource)
@define(eq=False)
class _Source:
    _etcd: SavedEtcd
    _clock: MemoryDaemonReactor
    _pieces: list[bytes]
    _lasts: float
    _open: bool = True

    async def read(self) -> bytes:
        """See `IByteSource.read`."""
        if not self._pieces:
            await self.close()
            return b""
        if not self._open:
            raise EtcdUnavailable("n1", "it was stopped")
        if self._lasts:
            waiting: Deferred[None] = Deferred()
            self._clock.callLater(self._lasts, waiting.callback, None)
            await waiting
        return self._pieces.pop(0)

    async def close(self) -> None:
        """See `IByteSource.close`."""
        self._etcd.open_streams -= self._open
        self._open = False


async def at_once[T](function: Callable[[], T]) -> T:
    """Run a function without a pool."""
    return function()


@define(eq=False)
class Saving:
    """
    What saves it.

    :param limit_rate: bytes per second.
    :ivar appointed: whether it is this node's turn.
    :ivar may_prune: whether nobody has paused it.
    :ivar seen: what the loop knows of the heartbeat's content.
    :ivar first_end: what it knows of the data that etcd was started on.
    :ivar off: seconds that the wall clock is wrong by.
    :ivar log_bytes: the size of the change log since a snapshot; None without one.
    """

    clock: MemoryDaemonReactor = field(factory=MemoryDaemonReactor)
    store: MemorySnapshotStore = field(factory=MemorySnapshotStore)
    world: EtcdWorld = field(init=False)
    etcd: SavedEtcd = field(init=False)
    pruner: Pruner = field(init=False)
    taker: SnapshotTaker = field(init=False)
    service: SnapshotService = field(init=False)
    heartbeats: HeartbeatService = field(init=False)
    cluster_name: str = "e2d"
    seen: object = None
    first_end: DataEnd | None = None
    route: Route | None = None
    limit_rate: int | None = None
    interval: float = INTERVAL
    retention: RetentionPolicy = _KEEP_TWO
    appointed: bool = True
    refusal: str | None = None
    may_prune: bool = True
    off: float = 0.0
    keys: SnapshotKeys = SnapshotKeys()
    log_bytes: Callable[[object], int | None] = lambda _last: None

    def __attrs_post_init__(self) -> None:
        self.world = EtcdWorld(self.clock, Random(1))
        machine = self.world.add("n1")
        self.world.found("n1")
        self.etcd = SavedEtcd(world=self.world, origin=machine, url=machine.client_url)
        self._make_services(Random(2))

    def restart(self) -> None:
        """Stop the services, and start new ones with the present name and store."""
        for service in (self.service, self.heartbeats):
            if service.running:
                service.stopService()
        self._make_services(Random(self.clock.seconds()))
        self.heartbeats.startService()
        self.service.startService()

    def _make_services(self, random: Random) -> None:
        self.pruner = Pruner(self.store, self.retention)
        self.taker = SnapshotTaker(
            inventory=InventoryCheck(
                clock=self.clock,
                client=self.etcd,
                store=self.store,
                pruner=self.pruner,
                store_id="memory",
                log_hours=0,
            ),
            clock=self.clock,
            client=self.etcd,
            store=self.store,
            settings=SnapshotSettings(
                cluster_name=self.cluster_name,
                e2d_version="1.0",
                compression=Compression.NONE,
                limit_rate=self.limit_rate,
            ),
            first_end=lambda: self.first_end,
            keys=lambda: self.keys,
            run_in_pool=at_once,
            wall_clock=self.wall_clock,
            nonce=random.randbytes,
        )
        self.heartbeats = HeartbeatService(
            clock=self.clock,
            writer=HeartbeatWriter(
                taker=self.taker,
                store=self.store,
                keys=SnapshotKeys,
                run_in_pool=at_once,
                wall_clock=self.wall_clock,
                nonce=random.randbytes,
                cluster_name=self.cluster_name,
                interval=self.interval,
                route=self.route,
            ),
            is_responsible=lambda: self.appointed,
            content=lambda: self.seen,
        )
        self.service = SnapshotService(
            refusal=lambda: self.refusal,
            clock=self.clock,
            wall_clock=self.wall_clock,
            taker=self.taker,
            pruning=PruningRounds(self.clock, self.pruner, lambda: self.may_prune),
            is_responsible=lambda: self.appointed,
            on_taken=self.heartbeats.beat,
            url="memory://",
            pace=Pace(self.interval),
            logged_interval=lambda: 3600.0,
            log_bytes=lambda last: self.log_bytes(last),  # noqa: PLW0108 - set later
        )

    async def save(self) -> SnapshotName:
        """Take a snapshot, even if nothing has changed."""
        return SnapshotName.parse((await self.service.request(Reason.DRILL)).name)

    def wall_clock(self) -> datetime:
        """The time, which is noon when a test begins."""
        return NOON + timedelta(seconds=self.clock.seconds() + self.off)

    def after(self, seconds: float) -> Deferred[None]:
        """Fires after this time."""
        return deferLater(self.clock, seconds)

    def founded(self) -> None:
        """Record the lineage of the cluster."""
        self.put(LINEAGE, encode_lineage(OURS))

    @property
    def member(self) -> FakeEtcd:
        """The only member."""
        (cluster,) = self.world.clusters.values()
        (node,) = cluster.nodes.values()
        return node

    def start_etcd(self) -> None:
        """Start etcd on its data."""
        start = EtcdStart(
            name=NodeName("n1"), peers=(), token="", state=InitialState.EXISTING
        )
        self.world.run(start)

    def raise_alarm(self, alarm: str) -> MemberID:
        """Raise an alarm of the only member."""
        (cluster,) = self.world.clusters.values()
        (node,) = cluster.nodes.values()
        cluster.append(node, lambda r: r.alarms.add((node.member_id, alarm)))
        return node.member_id

    def forget_history(self) -> None:
        """Compact the keys and free the log's entries, so that the fake stays small."""
        node = self.member
        store = node.replica.store
        if store.compacted < store.revision:
            store.compact(store.revision)
        node.log[:] = node.log[-1:] * len(node.log)

    def put(self, key: bytes = b"colour", value: bytes = b"blue") -> None:
        """Write a key."""
        done = Deferred.fromCoroutine(self.etcd.put(key, value, None))
        assert done.called

    def pass_seconds(self, seconds: float) -> None:
        """Advance the clock, from one deadline to the next."""
        end = self.clock.seconds() + seconds
        while self.clock.seconds() < end:
            calls = [each.getTime() for each in self.clock.getDelayedCalls()]
            following = min([end, *calls])
            self.clock.advance(max(0.0, following - self.clock.seconds()))
        self.clock.advance(0)

    def names(self) -> list[SnapshotName]:
        """The names of all complete snapshots, oldest first."""
        found = [each.removesuffix(".json") for each in sorted(self.store.content)]
        parsed = [SnapshotName.parse(each) for each in found]
        return [
            each
            for each in parsed
            if each is not None and each.snapshot in self.store.content
        ]

    def ages(self) -> list[float]:
        """When the snapshots were taken, in seconds after noon."""
        return [(each.taken_at - NOON).total_seconds() for each in self.names()]
