"""
Takes a snapshot: reads it from etcd, packs it, and writes it to the store.

Note [What a snapshot holds at least]
-------------------------------------
A member sends its own copy of the database, which may lag behind the cluster. So e2d
first reads from the same member, linearizably. The member has then applied everything
that was committed before. The snapshot that follows holds at least the revision of that
read, which becomes part of its name.

Note [Recorded when found]
--------------------------
All nodes report the time of the last snapshot from its record in etcd. So the record is
only written once the snapshot has been found in the store, by the search that a restore
would use. Until then only this node knows of the snapshot. So that no restore takes an
older one, the node names it in the heartbeat.

The record also shows that the snapshot is of etcd's own past. But etcd may have been
rolled back while the record waits. So in another Raft term the backups are compared
with etcd again, before the record or a heartbeat is written.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import datetime
from functools import partial

from attrs import define, evolve, field, frozen

from twisted.internet.defer import DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from e2d.advice.problem import Problem
from e2d.archive.catalogue import Catalogue
from e2d.archive.errors import ArchiveError
from e2d.archive.manifest import (
    ClusterHeartbeat,
    Manifest,
    encode_heartbeat,
    encode_manifest,
    heartbeat_path,
)
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.archive.packing import SnapshotPacker, gzip, zstd
from e2d.archive.sealing import KEY_BYTES, Sealer, WrappedKey
from e2d.cluster.etcd_keys import (
    INVENTORY,
    SNAPSHOT,
    LastSnapshot,
    encode_snapshot,
    read_keys,
)
from e2d.cluster.maintenance.defrag import has_space_alarm
from e2d.config.sections.snapshot import Compression
from e2d.interfaces import (
    Compare,
    EtcdDenied,
    EtcdError,
    EtcdUnavailable,
    IChangeSource,
    IEtcdClient,
    ISnapshotStore,
    IUpload,
    ObjectMissing,
    Put,
    SnapshotFailed,
    StoreError,
)
from e2d.model import format_id
from e2d.model.etcd import DataEnd, MinorVersion
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.cluster_state import (
    ClusterState,
    UsersWatch,
    folder_of,
    read_own_keys,
)
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.key_hash import final_hash, hash_keys
from e2d.snapshots.reading.marks import Mark
from e2d.snapshots.reading.outline import catalogue_in
from e2d.snapshots.stores.listing import listed_as
from e2d.snapshots.stores.stalls import StallWatch, WatchedUpload
from e2d.snapshots.stores.wrappers import RateLimitedUpload
from e2d.snapshots.writing.generations import GenerationCheck
from e2d.snapshots.writing.pruning import remove_unfinished
from e2d.snapshots.writing.streaming import StreamCopy
from e2d.snapshots.writing.unlogged import UnloggedChanges
from e2d.snapshots.writing.vanished.check import InventoryCheck
from e2d.support.files import RunInPool

_VERSION_BYTES = 4
_COMPRESSORS = {Compression.ZSTD: zstd, Compression.GZIP: gzip}

_MAX_CHECKS = 2
"""
The maximum number of consecutive checks that the backups in the cluster's store folder
match etcd's history.

One is for the current folder. If the cluster then moves to a new folder, the second is
for that.
"""

_MIN_PASSPHRASE_LENGTH = 12
"""
The fewest characters of the passphrase for a cluster's first backup ever.

A shorter one can be guessed, or was cut: Compose and shells drop a ``$`` and the word
after it.
"""

STALL_SECONDS = 5.0
"""
Seconds that a store may hold up etcd's snapshot stream; etcdctl waits as long for a
read.
"""


class NotReady(SnapshotFailed):
    """
    A snapshot is not possible yet, but probably will be soon.

    etcd may be electing a leader, or the cluster is too new to have a lineage.
    """


class NotFound(SnapshotFailed):
    """The store has accepted a snapshot, but a restore would not find it there."""


@contextmanager
def as_failure(*errors: type[Exception], may_wait: bool = False) -> Iterator[None]:
    """
    Convert exceptions of the given types into `SnapshotFailed`.

    :param may_wait: whether to raise `NotReady` instead if etcd is unavailable.
    """
    try:
        yield
    except errors as error:
        if isinstance(error, EtcdDenied):
            remedy = "set etcd.auth to a user with the role root"
            remedy += " (`e2d explain E2D-W11`)"
            raise SnapshotFailed(Problem(str(error), remedy)) from None
        is_early = may_wait and isinstance(error, EtcdUnavailable)
        raise (NotReady if is_early else SnapshotFailed)(Problem.of(error)) from None


@frozen(kw_only=True)
class SnapshotSettings:
    """
    The settings for labelling, compressing and uploading snapshots.

    :param cluster_name: configured ``cluster.name``.
    :param limit_rate: bytes per second of an upload; None for no limit.
    """

    cluster_name: str
    e2d_version: str
    compression: Compression
    limit_rate: int | None = None


@frozen(kw_only=True)
class TakenSnapshot:
    """
    A backup that was written to the store.

    :param record: what is kept in etcd about it.
    :param unrecorded: why the record could not be written to etcd; None if it was.
    :param is_newest: whether the store lists no newer backup of the cluster.
    """

    name: SnapshotName
    manifest: Manifest
    record: LastSnapshot
    unrecorded: str | None = None
    is_newest: bool = False
    mark: Mark | None = None


@define(eq=False, repr=False)
class _Unrecorded:
    """
    A stored snapshot that is not yet recorded in etcd as the cluster's last: see Note
    [Recorded when found].

    :param recorded_at: the etcd revision of the previous snapshot's record.
    :param inventory: the value of `INVENTORY` to write with the new record.
    :ivar raft_term: the last term in which the snapshot was known to be of this etcd.
    :ivar unfound: why a restore would not find the snapshot; None if it would.
    """

    taken: TakenSnapshot
    recorded_at: int
    inventory: bytes | None
    raft_term: int
    unfound: Problem | None = Problem(
        "still checking that the snapshot store lists the last snapshot"
    )
    is_refused: bool = False


@define(eq=False, repr=False, kw_only=True)
class SnapshotTaker:
    """
    Takes snapshots from one etcd member, and writes them to the backup store.

    :param keys: loads the keys that encrypt and sign snapshots; called in a thread.
    :param run_in_pool: runs compression and encryption in a thread.
    :param wall_clock: the current time as an aware datetime.
    :param nonce: returns random bytes, given their number.
    :param changes: reads the member's changes, to compare them with the backups. It is
        passed to `GenerationCheck`, as are ``address``, ``first_end`` and ``is_agent``.
    :param is_own: whether a store folder matches the cluster identity on this node's
        disk; called in a thread.
    :param stored_line: reads the etcd minor version that the database records
        (`ClusterState.stored_line`); called in a thread.
    :param when_full: returns the store folder to use if etcd is full and has lost its
        lineage key.
    :param is_exclusive: whether to refuse a store that has only other lineages.
    :param inventory: None to keep no inventory of the store.
    :ivar only_seals: whether this node can't decrypt the last snapshot that it
        encrypted.
    :ivar stalls: knows whether the store hangs.
    :ivar hashing: locked while the member hashes its keys, which may take minutes.
    """

    _clock: IReactorTime
    _client: IEtcdClient
    _store: ISnapshotStore
    _settings: SnapshotSettings
    _keys: Callable[[], SnapshotKeys]
    _run_in_pool: RunInPool
    _wall_clock: Callable[[], datetime]
    _nonce: Callable[[int], bytes]
    _changes: IChangeSource | None = None
    _address: str | None = None
    _first_end: Callable[[], DataEnd | None] = lambda: None
    _is_agent: bool = False
    _is_own: Callable[[ClusterFolder], bool] = lambda _folder: True
    _when_full: Callable[[], ClusterFolder | None] = lambda: None
    _is_exclusive: bool = False
    _stored_line: Callable[[], MinorVersion | None] = lambda: None
    inventory: InventoryCheck | None = None
    only_seals: bool = field(default=False, init=False)
    stalls: StallWatch = field(init=False)
    hashing: DeferredLock = field(factory=DeferredLock, init=False)
    generations: GenerationCheck = field(init=False)
    unlogged: UnloggedChanges = field(init=False)
    _users: UsersWatch = field(init=False)
    _unrecorded: _Unrecorded | None = field(default=None, init=False)

    def __attrs_post_init__(self) -> None:
        self.stalls = StallWatch(self._clock, self._store.url, STALL_SECONDS)
        self._users = UsersWatch(self._client)
        self.generations = GenerationCheck(
            client=self._client,
            changes=self._changes,
            address=self._address,
            first_end=self._first_end,
            is_agent=self._is_agent,
            store=self._store,
            keys=lambda: self._run_in_pool(self._keys),
        )
        self.unlogged = UnloggedChanges(
            clock=self._clock,
            wall_clock=self._wall_clock,
            client=self._client,
            store=self._store,
            keys=self._keys,
            run_in_pool=self._run_in_pool,
            observe=self.observe,
            users=self._users,
            cluster_name=self._settings.cluster_name,
        )

    @property
    def unrecorded_inventory(self) -> bytes | None:
        """The encoded inventory that a full etcd refused to store, if any."""
        pending = self._unrecorded
        return pending.inventory if pending and pending.is_refused else None

    async def read_state(self) -> ClusterState:
        """
        Read what a snapshot needs to know first, such as the member's status and the
        cluster's folder in the store.

        :raises NotReady: etcd does not answer, or the cluster has no lineage yet.
        :raises SnapshotFailed: etcd refuses, or the store fails.
        """
        state = await self.observe()
        if self._unrecorded is None:
            return state
        with suppress(SnapshotFailed, EtcdError):
            await self._record(self._unrecorded)
        return await self.observe()

    async def observe(self) -> ClusterState:
        """
        Read the cluster's state, and check that its folder matches its history.

        Unlike `read_state`, this is safe to call while a snapshot is being taken.
        """
        with as_failure(EtcdError, StoreError, may_wait=True):
            pending = self._unrecorded
            state = await self._read_state()
            raft_term = state.status.raft_term
            if pending and pending.raft_term != raft_term:
                self.generations.doubt()  # see Note [Recorded when found]
            for _ in range(_MAX_CHECKS):
                if state.folder != self.generations.checked:
                    await self._check(state.folder)
                    state = await self._read_state()
        if state.folder != self.generations.checked:
            raise NotReady("the cluster is beginning a new generation")
        if pending and pending.taken.name.folder == state.folder:
            pending.raft_term = raft_term
        elif pending and pending is self._unrecorded:
            self._unrecorded = None
        return state

    async def _check(self, folder: ClusterFolder) -> None:
        if not await self._run_in_pool(lambda: self._is_own(folder)):
            raise NotReady(
                "a client has overwritten /.e2d/lineage: a running e2d repairs that"
                " key, so try again in a moment"
            )
        await self.stalls.wait(self.generations.check(folder))

    async def _read_state(self) -> ClusterState:
        """
        Read the cluster's state linearizably from the member that sends snapshots.

        See Note [What a snapshot holds at least].
        """
        pending = self._unrecorded  # it may be recorded just after the page is read
        status = await self._client.status()
        page = await read_own_keys(self._client)
        # Read these after the linearizable read, when this member is up to date.
        members = await self._client.members_serializable()
        recorded = [item for item in page.items if item.key == SNAPSHOT]
        keys = read_keys((item.key, item.value) for item in page.items)
        recorded_at = recorded[0].mod_revision if recorded else 0
        unfound = None
        pending = self._unrecorded or pending
        if pending is not None and recorded_at <= pending.recorded_at:
            inventory = pending.inventory or keys.inventory
            keys = evolve(keys, snapshot=pending.taken.record, inventory=inventory)
            unfound = pending.unfound
        folder = folder_of(keys, status)
        if folder is None and has_space_alarm(status):
            folder = self._when_full()
        if folder is None:
            raise NotReady(
                "e2d has not yet given this cluster the ID under which its snapshots"
                " are stored: let e2d run for a moment, then try again"
            )
        auth = await self._users.read(folder)
        return ClusterState(
            folder=folder,
            status=status,
            members=members,
            keys=keys,
            revision=page.revision,
            recorded_at=recorded_at,
            unfound=unfound,
            auth=auth,
            auth_was_on=self._auth_was_on(folder),
            stored_line=await self._run_in_pool(self._stored_line),
        )

    def _auth_was_on(self, folder: ClusterFolder) -> int:
        """
        The last auth revision at which etcd's authentication was seen enabled; 0 if
        never.

        This includes what other nodes, and an earlier e2d process, have recorded in the
        heartbeat.
        """
        heartbeat = self.generations.heartbeat
        stored = (
            heartbeat.auth_was_on if heartbeat and heartbeat.folder == folder else 0
        )
        return max(stored, self._users.enabled_at, self.unlogged.auth_was_on(folder))

    async def with_hash(self, state: ClusterState) -> ClusterState:
        """
        Ask etcd for the hash of its keys, and return a copy of ``state`` with that
        hash, which `take` then stores with the snapshot.

        :raises SnapshotFailed: etcd did not compute the hash.
        """
        with as_failure(EtcdError):
            key_hash = await self.hashing.run(hash_keys, self._client, state.revision)
            return evolve(state, key_hash=key_hash)

    async def is_stored(self, last: LastSnapshot, state: ClusterState) -> bool:
        """
        Whether the store still lists a snapshot, with the right size.

        :raises SnapshotFailed: the store did not answer.
        """
        with as_failure(StoreError):
            listing = listed_as(self._store, state.folder, last.name)
            found = await self.stalls.wait(listing)
        return found is not None and found.stored_bytes == last.stored_bytes

    async def last_good(self, state: ClusterState) -> SnapshotName | None:
        """
        The newest backup that was taken without a failure, and is still in the store.

        :return: None if there is none, or the cluster may have been restored by hand.
        :raises SnapshotFailed: the store did not answer.
        """
        if (last := state.last_snapshot) is None:
            return None
        catalogue = await self._search()
        folder = state.folder
        with as_failure(EtcdError, StoreError):
            if not await self.stalls.wait(self.generations.owns(folder, catalogue)):
                return None
        good = (
            stored.name
            for stored in catalogue.snapshots
            if str(stored.name) < last.name
            or (str(stored.name), stored.stored_bytes) == (last.name, last.stored_bytes)
        )
        return max((name for name in good if name.folder == folder), default=None)

    async def _search(self) -> Catalogue:
        """List the store's newest backups in the same way as a restore does."""
        with as_failure(StoreError):
            return await self.stalls.wait(catalogue_in(self._store))

    async def _check_found(self, name: SnapshotName) -> bool:
        """
        Check that a restore would find a snapshot that was just written.

        :return: whether the snapshot is its cluster's newest. If not, the cluster may
            have been restored by hand, so the next `read_state` checks again that the
            backups match etcd's history.
        :raises SnapshotFailed: a search of the store finds only older snapshots or
            none, or fails.
        """
        newest = (await self._search()).newest_in(name.folder)
        if newest is None or newest < name:
            raise SnapshotFailed(
                f"{self._store.url} accepted snapshot {name.version} but does not list"
                " it, so a restore would not find it: check snapshot.file and the store"
            )
        if newest != name:
            self.generations.doubt()
        return newest == name

    async def take(
        self,
        state: ClusterState,
        progress: Callable[[int], None] = lambda _done: None,
        mark_for: Callable[[SnapshotName], Mark] | None = None,
    ) -> TakenSnapshot:
        """
        Take a snapshot now, and record it in etcd.

        :param state: what `read_state` has just returned.
        :param progress: called with the number of bytes that etcd has sent so far.
        :param mark_for: returns the mark of a snapshot that an operator has asked for.
        :raises SnapshotFailed: it failed, or a restore would not find it.
        """
        if self._is_exclusive:
            await self._check_lineages(state)
        with as_failure(EtcdError, StoreError, ArchiveError):
            taken = await self._take(state, progress, mark_for)
        inventory = None
        if self.inventory is not None:
            inventory = self.inventory.value_with(state, taken.name)
        pending = self._unrecorded = _Unrecorded(
            taken, state.recorded_at, inventory, taken.manifest.raft_term
        )
        try:
            await self._record(pending)
        except EtcdError as error:
            # The backup still counts: an etcd without free space needs it most.
            pending.is_refused = True
            return evolve(pending.taken, unrecorded=str(error))
        return pending.taken

    async def ensure_heartbeat(self, state: ClusterState) -> None:
        """
        Write the cluster's heartbeat, unless there is one.

        Without one, the store looks like an unfinished copy of another store. This
        heartbeat may never be renewed, so it names neither the voters nor the cluster's
        size.

        :raises SnapshotFailed: the store did not answer.
        """
        path = heartbeat_path(state.folder)
        with as_failure(EtcdError, StoreError, ArchiveError):
            with suppress(ObjectMissing):
                await BackupStore(self._store).heartbeat_file(state.folder)
                return
            heartbeat = ClusterHeartbeat(
                folder=state.folder,
                cluster_name=self._settings.cluster_name,
                revision=state.revision,
                written_at=self._wall_clock(),
                beat=self._nonce(_VERSION_BYTES).hex(),
                members=(),
                follows=await self.generations.follows(
                    state.folder, self._wall_clock()
                ),
            )
            keys = await self._run_in_pool(self._keys)
            await self._store.write(path, encode_heartbeat(heartbeat, keys.signing_key))

    async def _check_lineages(self, state: ClusterState) -> None:
        """
        Refuse a snapshot store that holds only other clusters' backups. Warn if it is
        empty although this cluster has taken snapshots.

        While e2d runs, the store may have been emptied, or its volume may only now have
        been mounted.
        """
        url = self._store.url
        lineages = {folder.lineage for folder in (await self._search()).folders}
        if lineages and state.folder.lineage not in lineages:
            raise SnapshotFailed(
                f"{url} holds the backups of another cluster: see `e2d explain E2D-H27`"
            )
        if not lineages and state.last_snapshot is not None:
            Logger().warn("{url} has none of this cluster's earlier backups", url=url)

    async def _check_passphrase(self, state: ClusterState, keys: SnapshotKeys) -> None:
        """Refuse a short passphrase, unless the cluster has ever had a backup."""
        if keys.passphrase is None or keys.passphrase.length >= _MIN_PASSPHRASE_LENGTH:
            return
        if state.keys.snapshot or state.keys.restored_encrypted is not None:
            return
        folders = (await self._search()).folders
        if any(folder.lineage == state.folder.lineage for folder in folders):
            return
        if await self.stalls.wait(self._store.original()) is None:
            raise SnapshotFailed(
                Problem(
                    "the passphrase in snapshot.passphraseFile has fewer than"
                    f" {_MIN_PASSPHRASE_LENGTH} characters (Compose or a shell may have"
                    " cut it at a $)",
                    "write the output of `openssl rand -hex 32` into that file, and"
                    " keep a copy elsewhere",
                )
            )

    async def _take(
        self,
        state: ClusterState,
        progress: Callable[[int], None],
        mark_for: Callable[[SnapshotName], Mark] | None,
    ) -> TakenSnapshot:
        name = self._name(state)
        status = state.status
        before = state.keys.snapshot
        keys = await self._run_in_pool(self._keys)
        self.only_seals = keys.only_seals
        await self._check_passphrase(state, keys)
        try:
            packing, wrapped, raft_term = await self._upload(
                name, state, keys, progress
            )
        finally:
            self.stalls.reset()
        auth = packing.auth
        was_on = auth.revision if auth and auth.enabled else 0
        manifest = Manifest(
            name=str(name),
            cluster_name=self._settings.cluster_name,
            member_id=format_id(status.member_id),
            revision=packing.revision,
            taken_at=name.taken_at,
            ended_at=self._wall_clock(),
            auth=auth,
            auth_was_on=max(was_on, self._auth_was_on(name.folder)),
            raft_term=raft_term,
            etcd_version=status.version,
            e2d_version=self._settings.e2d_version,
            snapshot_bytes=packing.snapshot_bytes,
            stored_bytes=packing.stored_bytes,
            stored_sha256=packing.stored_sha256,
            previous=None if before is None else before.version,
            keys=wrapped,
            key_hash=await final_hash(
                self._client, self.hashing, state.key_hash, packing.revision
            ),
        )
        encode = partial(encode_manifest, manifest, keys.signing_key, keys.passphrase)
        mark = mark_for(name) if mark_for else None
        signed = await self._run_in_pool(partial(mark.encode, keys)) if mark else None
        await self._finish(name, await self._run_in_pool(encode), signed)
        self.unlogged.note_snapshot(str(name), keys, auth)
        record = LastSnapshot(
            name=str(name),
            revision=manifest.revision,
            taken_at=manifest.taken_at,
            stored_bytes=manifest.stored_bytes,
            state=state.members_digest,
            etcd_minor=state.etcd_minor,
            in_use_bytes=state.status.db_size_in_use_bytes or 0,
            seconds=int((self._wall_clock() - name.taken_at).total_seconds()),
            number=1 if before is None else before.number + 1,
            is_encrypted=bool(manifest.keys),
        )
        return TakenSnapshot(name=name, manifest=manifest, record=record, mark=mark)

    async def _finish(
        self, name: SnapshotName, manifest: bytes, mark: bytes | None
    ) -> None:
        """
        Write a snapshot's mark, and then its manifest, which completes the backup.
        """
        try:
            if mark:
                await self.stalls.wait(self._store.write(name.mark, mark))
            await self.stalls.wait(self._store.write(name.manifest, manifest))
        except StoreError:
            # Retention leaves it until there is a newer backup, which needs the space.
            with suppress(StoreError):
                removal = remove_unfinished(self._store, name, is_marked=bool(mark))
                await self.stalls.wait(removal)
            raise

    def _name(self, state: ClusterState) -> SnapshotName:
        return SnapshotName(
            folder=state.folder,
            revision=state.revision,
            taken_at=self._wall_clock().replace(microsecond=0),
            version=self._nonce(_VERSION_BYTES).hex(),
        )

    async def _record(self, pending: _Unrecorded) -> None:
        """
        Record a new snapshot in etcd as the latest, unless another node has changed
        that record meanwhile.

        :raises NotFound: searching the store as a restore would did not find the
            snapshot; see Note [Recorded when found].
        :raises NotReady: the cluster has begun a new generation.
        """
        if pending.unfound is not None:
            try:
                is_newest = await self._check_found(pending.taken.name)
            except SnapshotFailed as error:
                pending.unfound = Problem.of(error)
                raise NotFound(pending.unfound) from None
            pending.taken = evolve(pending.taken, is_newest=is_newest)
            pending.unfound = None
        if (await self._client.status()).raft_term != pending.raft_term:
            state = await self.observe()
            if state.folder != pending.taken.name.folder:
                raise NotReady("the cluster has begun a new generation")
        unchanged = Compare.written_at(SNAPSHOT, pending.recorded_at)
        puts = [Put(SNAPSHOT, encode_snapshot(pending.taken.record))]
        if pending.inventory is not None:
            puts.append(Put(INVENTORY, pending.inventory))
        await self._client.transact([unchanged], puts, [])
        self._unrecorded = None

    async def _upload(
        self,
        name: SnapshotName,
        state: ClusterState,
        keys: SnapshotKeys,
        progress: Callable[[int], None],
    ) -> tuple[SnapshotPacker, tuple[WrappedKey, ...], int]:
        """
        Stream a snapshot from etcd to the store, and start over if the store stalls.

        See Note [Streams and a store that hangs] in ``stores/stalls.py``.

        :return: the packer, which knows the sizes and hashes; the wrapped data key; and
            the Raft term in which the stream began.
        """
        while True:
            data_key = self._nonce(KEY_BYTES)  # never the same for two streams
            wrapped = keys.wrap(data_key)
            compressor = _COMPRESSORS.get(self._settings.compression)
            stages = [compressor()] if compressor else []
            if wrapped:
                stages.append(Sealer(data_key, wrapped))
            packing = SnapshotPacker(tuple(stages), state.revision)
            copy = StreamCopy(self._client, self._run_in_pool, packing, progress)
            store_upload = await self.stalls.wait(
                self._store.upload(name.snapshot, state.status.db_size_bytes)
            )
            upload: IUpload = WatchedUpload(
                store_upload, self.stalls, copy.close_stream
            )
            if (rate := self._settings.limit_rate) is not None:
                upload = RateLimitedUpload(upload, self._clock, rate)
            if await copy.run(upload):
                return packing, wrapped, copy.raft_term
            if not self.stalls.extend():
                raise StoreError(
                    f"{self._store.url} is too slow: one write took more than"
                    f" {self.stalls.limit:.0f} s; check the store and the network"
                )
