"""
Keeps a cluster from adding to backups whose history of writes differs from its own.

See Note [Successors and forks] in `e2d.archive.cluster_choice`. A cluster that was
restored by hand, rolled back or cloned would use the same folder of the snapshot store
as the cluster that it came from. So a node compares the backups with its etcd before
its first write to a folder, and again before each heartbeat (but see
`_IDLE_HEARTBEATS`). If they differ, it raises the cluster's generation, which gives the
cluster a new folder.

A single voter at another address does so too, since it may be a clone. If nothing else
differs, it notes that in etcd, so that no node reports a restore.

A new generation never settles a choice that is an operator's. So its rivals are noted
in etcd together with its number, for the node that will write its first heartbeat.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from datetime import datetime
from functools import partial

from attrs import define, evolve, field

from twisted.internet.defer import DeferredLock, execute
from twisted.logger import Logger, LogLevel

from e2d.advice import Command
from e2d.archive.catalogue import Catalogue
from e2d.archive.change_log import LogName
from e2d.archive.cluster_choice import (
    MAX_WATCHED,
    NOTED_AT,
    RIVAL,
    Histories,
    LiveState,
)
from e2d.archive.contents import Table
from e2d.archive.errors import ArchiveError, KeyMissing
from e2d.archive.history import History
from e2d.archive.manifest import (
    ClusterHeartbeat,
    encode_heartbeat,
    heartbeat_path,
)
from e2d.archive.names import ClusterFolder
from e2d.archive.segments import Header, Segment
from e2d.cluster.etcd_keys import (
    LINEAGE,
    MOVED,
    RIVALS,
    SNAPSHOT,
    encode_lineage,
    encode_moved,
    encode_rivals,
    read_keys,
    read_moved,
    read_rivals,
)
from e2d.cluster.maintenance.defrag import has_space_alarm
from e2d.interfaces import (
    Compare,
    EtcdRefused,
    IChangeSource,
    IEtcdClient,
    ISnapshotStore,
    Put,
    StoreError,
)
from e2d.model.changes import MAX_BACKLOG, Change
from e2d.model.etcd import DataEnd
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.before_start import stored_end
from e2d.snapshots.reading.change_log import LogReader
from e2d.snapshots.reading.claims import restore_claim_name
from e2d.snapshots.reading.contents import (
    READ_ATTEMPTS,
    answer,
    contents_of,
    with_retries,
)
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.outline import catalogue_in
from e2d.snapshots.stores.adapters import AdaptedStore

_REVISIONS_BEFORE_END = 5
"""How many revisions before the end of the backups are compared with etcd."""

_REVISIONS_AFTER_END = 20
"""
How many further revisions of the change log are compared with etcd, beyond where the
log ended at the first check.

If this cluster is a clone, the original may keep extending the log until it next checks
the store, before its next heartbeat.
"""

_IDLE_HEARTBEATS = 6
"""
The number of idle heartbeats after which the change log is compared with etcd only once
in this many heartbeats.

A heartbeat is idle if etcd has had no write and no other node has written a heartbeat.
The comparison detects a cloned cluster, and goes on for `_REVISIONS_AFTER_END`
revisions, which an idle cluster never gets past. Comparing less often is safe, since a
clone begins by writing a heartbeat.
"""

_STOPPING_SECONDS = 60.0
"""Seconds after a restore's claim in which the old members may not have seen it yet."""


@define(eq=False, repr=False, kw_only=True)
class GenerationCheck:
    """
    Checks that the backups in a store folder match this cluster's history, and
    otherwise starts a new generation.

    The methods raise `EtcdError` and `StoreError`.

    :param changes: reads key changes from the same member as ``client``, to compare
        them with the change log; None to skip that comparison.
    :param address: that member's peer address; see `LiveState`.
    :param first_end: returns where the member's data ended before it first served under
        this process; None if that is not known.
    :param is_agent: whether something else runs etcd. Then each restore is one by
        hand, and a new generation begins without rivals.
    :ivar checked: the folder that is known to be this cluster's.
    :ivar heartbeat: that folder's heartbeat, as last read.
    :ivar setbacks: how often the heartbeat was gone, or older than before.
    :ivar raft_term: etcd's term at the last comparison.
    """

    _client: IEtcdClient
    _changes: IChangeSource | None
    _store: ISnapshotStore
    _keys: Callable[[], Awaitable[SnapshotKeys]]
    address: str | None = None
    _first_end: Callable[[], DataEnd | None] = lambda: None
    _is_agent: bool = False
    _log: Logger = field(factory=Logger)
    checked: ClusterFolder | None = field(default=None, init=False)
    heartbeat: ClusterHeartbeat | None = field(default=None, init=False)
    setbacks: int = field(default=0, init=False)
    raft_term: int = field(default=0, init=False)
    _lock: DeferredLock = field(factory=DeferredLock, init=False)
    _may_have_written: bool = field(default=False, init=False)
    _compared: int = field(default=0, init=False)
    _quiet: int = field(default=0, init=False)
    _until: int = field(default=0, init=False)
    _logged_levels: set[object] = field(factory=set, init=False)

    def doubt(self) -> None:
        """Make the next `check` a full one: etcd may have been restored by hand."""
        self.checked = None

    async def check(self, folder: ClusterFolder) -> None:
        """Accept a folder that matches etcd's history; else begin a new generation."""
        async with self._lock:
            if folder != self.checked:
                await self._check(folder)

    async def _check(self, folder: ClusterFolder) -> None:
        histories = await self._histories()
        history = histories.of(folder)
        live = await self._read_after(histories, folder)
        must_move = await _must_move(histories, folder, evolve(live, address=None))
        if must_move is None:
            must_move = not live.is_full  # which could not record a new generation
        end = history.last_revision
        self._compared = max(1, end - _REVISIONS_BEFORE_END)
        self._until = end + _REVISIONS_AFTER_END
        self._quiet = 0
        self._logged_levels.clear()
        if self._began_behind(history, live):
            await self.move(folder, history.heartbeat, has_diverged=True)
        elif must_move or await self._differs(folder):
            await self.move(folder, history.heartbeat)
        elif live.is_behind(history.heartbeat):  # only by its address
            await self._follow_address(folder)
        else:
            self.checked = folder
            self.heartbeat = history.heartbeat
            self._may_have_written = True

    def _began_behind(self, history: History, live: LiveState) -> bool:
        """
        Whether a sole voter has served on data that ended before its own backups.

        That is the halt that a late store has missed: see Note [Behind the store] in
        `e2d.cluster.backups.behind`. etcd may have passed the backups since, and have
        compacted the proof. With several voters, this one may just have been down.
        """
        end, heartbeat = self._first_end(), history.heartbeat
        if self._may_have_written or end is None or heartbeat is None:
            return False
        # A snapshot does not count, since a command may have saved it since the start.
        logged = history.last_object
        stored = stored_end(heartbeat, logged.last if logged else 0)
        is_behind = end.revision < stored.revision and end.index < stored.index
        return is_behind and live.is_only_voter(heartbeat)

    async def confirm(self, folder: ClusterFolder, own_beat: str | None = None) -> bool:
        """
        Check quickly that the backups in a folder of the store still match etcd's
        history.

        If they do not, begin a new generation and return False. For any folder but the
        one that passed the full check (`checked`), return False and change nothing.

        :param own_beat: the nonce in the folder's latest heartbeat, if this node wrote
            it.
        """
        async with self._lock:
            if folder != self.checked:
                return False
            heartbeat = await self._readable_heartbeat(folder)
            known = self.heartbeat
            is_gone = heartbeat is None and (known or own_beat)
            if is_gone or (heartbeat and known and heartbeat.revision < known.revision):
                self.setbacks += 1
            live = await self._live_state()
            is_quiet = (
                heartbeat
                and heartbeat.beat == own_beat
                and heartbeat.revision == live.revision
            )
            self._quiet = self._quiet + 1 if is_quiet else 0
            may_skip = self._quiet > _IDLE_HEARTBEATS and self._quiet % _IDLE_HEARTBEATS
            heartbeat = heartbeat or self.heartbeat
            if live.is_behind(heartbeat):
                await self._mark_shared(folder)
            elif may_skip or not await self._differs(folder):
                self.heartbeat = heartbeat
                return True
            await self.move(folder, heartbeat)
            return False

    async def _mark_shared(self, folder: ClusterFolder) -> None:
        """
        Record in a heartbeat that a cluster and its clone may both have used its
        folder.

        The other cluster then has to move to a new folder, too.
        """
        keys = await self._keys()
        path = heartbeat_path(folder)
        try:
            stored = await BackupStore(self._store).heartbeat_file(folder)
            heartbeat = evolve(stored.decode(keys.required), is_shared=True)
            await self._store.write(path, encode_heartbeat(heartbeat, keys.signing_key))
        except (ArchiveError, StoreError) as error:
            self._log.warn(
                "A clone may also have written to generation {old}, but a restore will"
                " not warn of it, because the heartbeat cannot be updated: {why}",
                old=folder.generation,
                why=str(error),
            )

    async def is_replaced(self, folder: ClusterFolder) -> bool:
        """
        Whether the store shows a later generation, or that a restore is making one.
        """
        return await answer(partial((await self._histories()).is_replaced, folder))

    async def owns(self, folder: ClusterFolder, catalogue: Catalogue) -> bool:
        """
        Whether the backups in a store folder still match this cluster's history,
        judging by a listing.
        """
        histories = await self._histories(catalogue)
        live = await self._read_after(histories, folder)
        return not await _must_move(histories, folder, live)

    async def move(
        self,
        folder: ClusterFolder,
        heartbeat: ClusterHeartbeat | None = None,
        *,
        has_diverged: bool = False,
    ) -> None:
        """
        Give the cluster a higher generation, unless another node has done so.

        :param heartbeat: the old folder's heartbeat. If a second cluster has noted
            there that it shares the folder, the next number is skipped: that cluster
            takes it, although the store may not show this yet.
        :param has_diverged: whether the caller has found other writes in the folder.
        """
        self.checked = None
        histories = await self._histories()
        generation = histories.next_generation(folder)
        if heartbeat is not None and heartbeat.is_shared:
            generation = max(generation, folder.generation + 2)
        live = await self._read_after(histories, folder)
        lacks_writes = (
            has_diverged
            or live.is_set_back(heartbeat, histories.of(folder).last_revision)
            or await self._differs(folder)
        )
        lacked = [folder] if lacks_writes else []
        rivals = await self._note_rivals(histories, folder, generation, lacked)
        if await self._raise_generation(folder, generation, *rivals):
            self._log.warn(
                "Backups continue as generation {new}, because this etcd's data may"
                " differ from generation {old}, as after a disk was rolled back,"
                " cloned or restored by hand. Snapshots of earlier generations are"
                " never pruned automatically: use {prune} or delete their folders",
                prune=Command("e2d snapshot prune"),
                new=generation,
                old=folder.generation,
            )

    async def _follow_address(self, folder: ClusterFolder) -> None:
        """Begin a generation for a single voter whose data matches its backups."""
        self.checked = None
        histories = await self._histories()
        generation = histories.next_generation(folder)
        rivals = await self._note_rivals(histories, folder, generation, [])
        last = await self._client.get(MOVED)
        first = last and read_moved(last.value, folder.generation)
        note = Put(MOVED, encode_moved(generation, first or folder.generation))
        if await self._raise_generation(folder, generation, note, *rivals):
            self._log.warn(
                "Backups continue as generation {new}, because the only voter has moved"
                " to {address}. Snapshots of earlier generations are never pruned"
                " automatically: use {prune}. To stay in one generation, set"
                " `advertise` to a name",
                prune=Command("e2d snapshot prune"),
                new=generation,
                address=self.address,
            )

    async def _note_rivals(
        self,
        histories: Histories,
        folder: ClusterFolder,
        generation: int,
        lacked: Iterable[ClusterFolder],
    ) -> list[Put]:
        """
        Return the write that notes a new generation's rivals in etcd, if it has any.

        They are the rivals of the old ``folder``, all later generations, and the
        folders with writes that etcd lacks (``lacked``).
        """
        if self._is_agent:
            return []
        later = [
            history.folder
            for history in histories.all
            if history.folder.lineage == folder.lineage
            and history.folder.generation > folder.generation
        ]
        others = {*await self._stored_rivals(), *later} - {folder}
        inherited = await self._rivals_of(folder) or ()
        rivals = sorted({*inherited, *map(str, (*others, *lacked))})[-MAX_WATCHED:]
        return [Put(RIVALS, encode_rivals(generation, rivals))] if rivals else []

    async def _stored_rivals(self) -> list[ClusterFolder]:
        """
        The rivals in the store; all generations if it lists them, but cannot tell.

        An outage fails the listing too, so it only delays the new generation.
        """
        for _ in range(READ_ATTEMPTS):
            contents = contents_of(self._store, await catalogue_in(self._store))
            with suppress(StoreError):
                return await answer(Histories(contents).rivals)
        return list((await catalogue_in(self._store)).folders)

    async def _rivals_of(self, folder: ClusterFolder) -> tuple[str, ...] | None:
        stored = await self._client.get(RIVALS)
        return stored and read_rivals(stored.value, folder.generation)

    async def _raise_generation(
        self, folder: ClusterFolder, generation: int, *notes: Put
    ) -> bool:
        """Write the generation to etcd; False if another node has raised it first."""
        before = encode_lineage(folder.lineage, folder.generation)
        unchanged = Compare.holds(LINEAGE, before)
        put = Put(LINEAGE, encode_lineage(folder.lineage, generation))
        return (await self._client.transact([unchanged], [put, *notes], [])).succeeded

    async def follows(
        self, folder: ClusterFolder, now_at: datetime
    ) -> Mapping[str, object] | None:
        """
        Return the heartbeat's ``follows`` field, which describes earlier generations;
        None if there are none, or they are not known.

        The folder must just have passed `confirm`.
        """
        if self.heartbeat is not None:
            return self.heartbeat.follows
        if folder.generation == 1:
            return None
        rivals = await self._rivals_of(folder)
        catalogue = await catalogue_in(self._store)
        histories = Histories(contents_of(self._store, catalogue))
        is_claimed = folder.generation in catalogue.claimed
        notes: dict[str, object] = {}
        try:
            question = partial(histories.follows, folder)
            notes |= await with_retries(answer, question) or {}
        except StoreError:  # a wrong note would show two clusters for good
            # This may not be the first heartbeat, so the choice must not seem newer.
            now_at = min([now_at, *histories.of(folder).backup_times()])
        if rivals == () or (is_claimed and notes):
            notes.setdefault(NOTED_AT, now_at.isoformat())
        if is_claimed:
            with suppress(StoreError):
                notes |= await with_retries(self._outlived_claim, folder, catalogue)
        # An emptied store may get the earlier generations back.
        return notes | dict.fromkeys(rivals or (), RIVAL) or None

    async def _outlived_claim(
        self, folder: ClusterFolder, catalogue: Catalogue
    ) -> dict[str, str]:
        """
        Note as rivals the clusters that went on while a restored one had yet to start.
        """
        store = AdaptedStore(self._store)
        claim = restore_claim_name(folder.lineage, folder.generation)
        since = (await store.age(claim) or 0.0) - _STOPPING_SECONDS
        earlier = sorted(other for other in catalogue.with_heartbeat if other < folder)
        notes = {}
        for other in earlier[-MAX_WATCHED:] if since > 0 else ():
            age = await store.age(heartbeat_path(other))
            if age is not None and age < since:
                notes[str(other)] = RIVAL
        return notes

    async def _histories(self, catalogue: Catalogue | None = None) -> Histories:
        contents = contents_of(
            self._store, catalogue or await catalogue_in(self._store)
        )
        return Histories(evolve(contents, heartbeats=Table(self._readable_heartbeat)))

    async def _readable_heartbeat(
        self, folder: ClusterFolder
    ) -> ClusterHeartbeat | None:
        """
        Read a folder's heartbeat; None if there is none, or the store fails.

        Backups must continue in a store that can be listed and written, but not read.
        """
        with suppress(StoreError):
            return await with_retries(BackupStore(self._store).heartbeat, folder)
        return None

    async def _read_after(
        self, histories: Histories, folder: ClusterFolder
    ) -> LiveState:
        # The store is read first: another node of this cluster may be writing to it.
        await answer(lambda: histories.of(folder).last_revision)
        return await self._live_state()

    async def _live_state(self) -> LiveState:
        page = await self._client.page(SNAPSHOT, b"", 1, None)
        status = await self._client.status()
        self.raft_term = status.raft_term
        last = read_keys((item.key, item.value) for item in page.items).snapshot
        return LiveState(
            revision=page.revision,
            raft_term=status.raft_term,
            raft_index=status.raft_index,
            recorded_at=page.items[0].mod_revision if page.items else 0,
            recorded=last.name if last else None,
            member_id=status.member_id,
            address=self.address,
            is_full=has_space_alarm(status),
        )

    async def _differs(self, folder: ClusterFolder) -> bool:
        """
        Whether the backups in ``folder`` contain writes that etcd's own history lacks.
        Revisions that cannot be read on both sides are not compared.
        """
        source = self._changes
        after = self._compared
        if source is None or after >= self._until:
            return False
        try:
            listed = await BackupStore(self._store).log(folder, after, enough=bool)
            stored = await self._changes_in(part.name for part in listed)
        except StoreError as error:
            self._log_unchecked(str(error))
            return False
        last = max((part.name.last for part in listed), default=after)
        revision = await source.revision()
        if last > revision:
            return True
        if revision - after > MAX_BACKLOG:
            self._log_unchecked("etcd is too far ahead of the revisions to compare")
            self._compared = self._until
            return False
        last = min(last, self._until)
        differs = False
        try:
            while after < last and not await source.has_history(after):
                after += 1
            if stored and all(logged <= after for logged, _ in stored):
                self._log_unchecked("etcd has compacted the revisions to compare")
            stored = {(logged, total) for logged, total in stored if logged > after}
            differs = bool(stored) and await _lacks_any(source, after, last, stored)
        except EtcdRefused as error:
            is_compacting = error.code == "OUT_OF_RANGE"
            self._log_unchecked(error.message, is_fault=not is_compacting)
        # See Note [A watch for each tick] in `e2d.snapshots.writing.changes.recording`.
        differs = differs and await source.has_history(after)
        self._compared = after if differs else last
        return differs

    def _log_unchecked(self, reason: str, *, is_fault: bool = False) -> None:
        """
        Log why the change log cannot be compared with etcd, once per folder and level.

        :param is_fault: whether to log a warning. That is not the default, since most
            causes also occur in a healthy cluster.
        """
        level = LogLevel.warn if is_fault else LogLevel.info
        if level not in self._logged_levels:
            self._logged_levels.add(level)
            self._log.emit(
                level,
                "Cannot check whether the change log has this cluster's history: {why}",
                why=reason,
            )

    async def _changes_in(self, names: Iterable[LogName]) -> set[tuple[int, int]]:
        """
        Read each revision that remains to be compared, with its changes' checksum.
        """
        reader = LogReader(self._store, await self._keys())
        after = self._compared
        until = self._until
        found: set[tuple[int, int]] = set()

        def is_near(header: Header) -> bool:
            return after < header.end.revision and header.start.revision < until

        def take(segment: Segment) -> None:
            sums = Counter[int]()
            for part in reader.open(segment):
                _sum_up(sums, part.changes)
            found.update(
                (revision, total)
                for revision, total in sums.items()
                if after < revision <= until
            )

        for name in names:
            if name.first <= until:
                try:
                    await reader.read(name, take, is_near)
                except ArchiveError as error:
                    is_damaged = not isinstance(error, KeyMissing)
                    self._log_unchecked(str(error), is_fault=is_damaged)
        return found


async def _must_move(
    histories: Histories, folder: ClusterFolder, live: LiveState
) -> bool | None:
    """Whether the folder may have another history; None if that cannot be checked."""
    if histories.must_move(folder, live):
        return True
    for _ in range(READ_ATTEMPTS):
        with suppress(ArchiveError, StoreError):
            return await answer(partial(histories.has_unknown_snapshot, folder, live))
    return None


async def _lacks_any(
    source: IChangeSource, after: int, last: int, sums: set[tuple[int, int]]
) -> bool:
    etcd_sums = Counter[int]()
    reached = await source.changes(
        after + 1, last, lambda batch: execute(_sum_up, etcd_sums, batch.changes)
    )
    return any(
        revision <= reached and etcd_sums[revision] != total for revision, total in sums
    )


def _sum_up(sums: Counter[int], changes: Iterable[Change]) -> None:
    """
    Add each change's hash to the checksum of its revision in ``sums``.

    A revision may have millions of changes.
    """
    for change in changes:
        sums[change.revision] += hash(change)
