"""
Snapshots of fake etcds that e2d's real packer accepts, and a fake `IRestorer` of them.

A snapshot begins with as much of a bbolt database as shows its revision. The members
and the keys follow in the fake's own form, and the SHA-256 ends it as it ends etcd's.
"""

from __future__ import annotations

import hashlib
import json
from functools import partial

from attrs import define, field

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from zope.interface import implementer

from e2d.archive.bbolt import layout as bbolt
from e2d.archive.errors import ArchiveError
from e2d.archive.names import SNAPSHOT_SUFFIX, SnapshotName
from e2d.archive.packing import OpenedSnapshot
from e2d.archive.sealing import MAGIC
from e2d.cluster.leases import is_lock_key, seconds_to_wait
from e2d.interfaces import (
    IByteSource,
    IRestorer,
    ISnapshotStore,
    JobFailed,
    ReportProgress,
    StoreError,
)
from e2d.model import (
    ClusterID,
    EtcdMember,
    JobProgress,
    MemberID,
    RecoveryRecord,
    RestoredData,
    RestoreProposal,
    RestoreRequest,
    Revision,
    SnapshotSource,
    SurvivorSource,
)
from e2d.snapshots.reading.change_log import LogReader
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from simulation.encryption import OPENING_KEYS
from simulation.etcd.changes import StoreReplay
from simulation.etcd.client import FakeEtcdClient
from simulation.etcd.data_directory import EtcdData, FakeDataDirectory
from simulation.etcd.member import FakeEtcd, Logged, Replica, member_id_of
from simulation.etcd.process import Machine
from simulation.etcd.store import Store
from simulation.etcd.streams import FakeByteSource
from simulation.etcd.world import EtcdWorld

__all__ = [
    "PATRONI_SYNC",
    "REVISION_BUMP",
    "FakeRestorer",
    "SnapshottingClient",
    "SyncingDirectory",
]

REVISION_BUMP = 1_000_000_000

_SECONDS = (0.5, 3.0, 20.0)
"""How long a restore takes; one is drawn each time."""

_SYNC_SECONDS = 0.01

_PAGE_BYTES = 512
_ROOT_PAGE = 2
_MEMBERS_AT = (_ROOT_PAGE + 1) * _PAGE_BYTES
_KEYS_AT = _MEMBERS_AT + 4 * _PAGE_BYTES
_MAX_BYTES = 1 << 30

PATRONI_SYNC = b"/service/db/sync"
"""The key that stands for a Patroni with ``synchronous_mode``."""


@define(eq=False)
class SnapshottingClient(FakeEtcdClient):
    """A client whose snapshots can be backed up and restored."""

    async def snapshot(self) -> IByteSource:
        """As this member sees it."""
        await self._answering()
        return FakeByteSource(self._node, _encode(self._node.replica))


def _leaf(number: int, flags: int, key: bytes, value: bytes) -> bytes:
    element = bbolt.LEAF_ELEMENT.pack(
        flags, bbolt.LEAF_ELEMENT.size, len(key), len(value)
    )
    return bbolt.PAGE.pack(number, bbolt.LEAF_PAGE, 1, 0) + element + key + value


def _encode(replica: Replica) -> bytes:
    meta = bbolt.META.pack(bbolt.MAGIC, 2, _PAGE_BYTES, 0, _ROOT_PAGE, 0, 0, 3, 1)
    last = _leaf(0, 0, replica.store.revision.to_bytes(8) + b"_" + bytes(8), b"")
    pages = (
        *(bbolt.PAGE.pack(each, bbolt.META_PAGE, 0, 0) + meta for each in (0, 1)),
        _leaf(_ROOT_PAGE, bbolt.BUCKET_VALUE, b"key", bbolt.BUCKET.pack(0, 0) + last),
    )
    voters = [
        (m.member_id, m.name, m.listed_urls) for m in replica.member_list.voters()
    ]
    body = b"".join(each.ljust(_PAGE_BYTES, b"\0") for each in pages)
    body = (body + json.dumps(voters).encode()).ljust(_KEYS_AT)
    return _with_hash(body + _without_hash(replica.store.dump()))


def _decode(snapshot: bytes) -> tuple[bytes, tuple[EtcdMember, ...]]:
    """What `Store.load` reads, and the voters."""
    body = _without_hash(snapshot)
    if _with_hash(body) != snapshot:
        raise JobFailed("the snapshot is damaged")
    voters = tuple(
        EtcdMember(member_id=MemberID(member_id), name=name, peer_urls=tuple(urls))
        for member_id, name, urls in json.loads(body[_MEMBERS_AT:_KEYS_AT])
    )
    return _with_hash(body[_KEYS_AT:]), voters


def _with_hash(body: bytes) -> bytes:
    return body + hashlib.sha256(body).digest()


def _without_hash(snapshot: bytes) -> bytes:
    return snapshot[: -hashlib.sha256().digest_size]


@implementer(IRestorer)
@define(eq=False)
class FakeRestorer:
    """
    Restores onto the disk of a machine.

    :param clock: of its daemon, so that a restore ends when that is killed.
    :param store: None if there is none.
    :param reader: the class that reads change logs.
    """

    _clock: IReactorTime
    _world: EtcdWorld
    _machine: Machine
    _store: ISnapshotStore | None
    _reader: type[LogReader] = LogReader

    async def prepare(
        self, request: RestoreRequest, progress: ReportProgress
    ) -> RestoredData:
        """See `IRestorer.prepare`."""
        await self.discard()
        progress(JobProgress("restoring"))
        if isinstance(request.source, SnapshotSource):
            keys, voters, was_encrypted = await self._fetch(request.source)
        else:
            keys, voters, was_encrypted = self._copy(request.source), (), None
        await deferLater(self._clock, self._world.random.choice(_SECONDS))
        disk = self._machine.mount.disk
        if problem := disk.failing or disk.full:
            raise JobFailed(problem)
        revision = Store.load(keys).revision
        first = Revision(max(revision, request.above_revision) + REVISION_BUMP)
        data = disk.restoring = self._first_member(request)
        data.node.extend(Logged(1, partial(_load, keys, first)))
        return RestoredData(
            cluster_id=data.cluster_id,
            member_id=data.node.member_id,
            revision=revision,
            first_revision=first,
            old_members=voters,
            wait_seconds=seconds_to_wait(_lock_ttls(Store.load(keys))),
            was_encrypted=was_encrypted,
            has_synchronous_patroni=Store.load(keys).get(PATRONI_SYNC) is not None,
        )

    async def discard(self) -> None:
        """See `IRestorer.discard`."""
        self._machine.mount.disk.restoring = None

    async def _fetch(
        self, source: SnapshotSource
    ) -> tuple[bytes, tuple[EtcdMember, ...], bool | None]:
        if self._store is None:
            raise JobFailed("this node has no store")
        try:
            snapshot = await self._store.read(
                source.snapshot + SNAPSHOT_SUFFIX, lambda each: each.read(_MAX_BYTES)
            )
            if was_encrypted := snapshot.startswith(MAGIC):
                snapshot = b"".join(OpenedSnapshot(iter([snapshot]), OPENING_KEYS))
            keys, voters = _decode(snapshot)
            if source.revision is not None:
                name, store = SnapshotName.parse(source.snapshot), Store.load(keys)
                assert name is not None
                reader = self._reader(
                    self._store, SnapshotKeys(opening_keys=OPENING_KEYS)
                )
                await reader.replay(StoreReplay(store, source.revision), name.folder)
                keys = store.dump()
        except ArchiveError as error:
            raise JobFailed(str(error), error.failure) from None
        except StoreError as error:
            raise JobFailed(str(error)) from None
        return keys, voters, was_encrypted

    def _copy(self, source: SurvivorSource) -> bytes:
        data = self._machine.mount.disk.etcd
        if data is None or (data.cluster_id, data.holds.last_entry) != (
            source.cluster_id,
            source.last_entry,
        ):
            raise JobFailed("the data is in use, or is not what was to be restored")
        return data.node.replica.store.dump()

    def _first_member(self, request: RestoreRequest) -> EtcdData:
        world, urls = self._world, (request.peer_url,)
        token = world.random.randbytes(16).hex()
        member_id = member_id_of(urls, token, None)
        cluster_id = ClusterID(member_id_of((), token, None))
        member = EtcdMember(member_id=member_id, name=request.name, peer_urls=urls)
        world.add_cluster(cluster_id, token, [member])
        node = FakeEtcd(member_id, request.name, world.rules, running=False)
        world.clusters[cluster_id].found(node)
        return EtcdData(cluster_id, node)


def _lock_ttls(store: Store) -> list[int]:
    return [
        ttl
        for lease, ttl in store.leases.items()
        if any(is_lock_key(key, lease) for key in store.lease_keys(lease))
    ]


def _load(keys: bytes, first_revision: Revision, replica: Replica) -> None:
    """As ``--bump-revision --mark-compacted`` does."""
    replica.store = Store.load(keys)
    replica.store.revision = first_revision
    replica.store.compact(first_revision)


@define(eq=False)
class SyncingDirectory(FakeDataDirectory):
    """
    The writes of a recovery take time here, so that a fault can follow each.

    :param clock: of its daemon.
    """

    _clock: IReactorTime = field(kw_only=True)

    async def record_recovery(self, record: RecoveryRecord) -> None:
        """`IEtcdDataDirectory.record_recovery`."""
        await super().record_recovery(record)
        await deferLater(self._clock, _SYNC_SECONDS)

    async def install_restored(self, proposal: RestoreProposal) -> bool:
        """`IEtcdDataDirectory.install_restored`."""
        installed = await super().install_restored(proposal)
        await deferLater(self._clock, _SYNC_SECONDS)
        return installed
