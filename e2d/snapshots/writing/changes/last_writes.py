"""
Backs up etcd's last writes at an orderly stop, or says which revisions are missing.

They are added to the change log.

Note [The last writes]
----------------------
A member acknowledges a write only after it has applied it. So the store has all
acknowledged writes once each node has added what its own database has beyond the log.
That needs no quorum and no agreement on a writer: segments may overlap. A node does so
after its etcd has exited, and when the others have left it without quorum.
After a crash, etcd may have further writes in its WAL alone, so the node says that.

The same is done before ``recovery.onDamage`` restores: see `LastWrites.salvage`.

An agent's etcd goes on, so an agent asks it for the changes up to its own stop.

If the store failed before the stop, the wait for it counts from that failure. A writer
that has only just begun the log keeps etcd up briefly, so that the others can check the
store. The last nodes read the log back, and store damaged parts again.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from math import inf
from typing import TYPE_CHECKING

from attrs import astuple, define, evolve, field

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.task import deferLater
from twisted.logger import Logger

from e2d.archive.bbolt.reader import BboltError
from e2d.archive.change_log import LogName, chain_from
from e2d.archive.cluster_choice import Histories
from e2d.archive.manifest import Manifest
from e2d.archive.names import ClusterFolder
from e2d.archive.rows import key_in
from e2d.archive.segments import Mark, Position
from e2d.cluster.backups.change_log import NEWS_SECONDS
from e2d.cluster.backups.scheduling import Reason
from e2d.cluster.etcd_keys import PREFIX
from e2d.cluster.recovery.steps import Salvage, Salvaged
from e2d.interfaces import IChangeSource, ISnapshotStore, JobFailed, StoreError
from e2d.model.changes import MAX_BACKLOG, Changes
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.contents import answer, contents_of
from e2d.snapshots.reading.outline import catalogue_in
from e2d.snapshots.writing.changes.database import DatabaseChanges
from e2d.snapshots.writing.changes.database_check import database_damage
from e2d.snapshots.writing.changes.progress import Progress
from e2d.snapshots.writing.changes.recording import FAILURES, Diverged, Gap, Recorder
from e2d.snapshots.writing.changes.spool import Spool, Spooled, Uploader
from e2d.snapshots.writing.changes.upkeep import LogUpkeep
from e2d.snapshots.writing.duties import SnapshotDuties
from e2d.snapshots.writing.scheduler import SnapshotService
from e2d.snapshots.writing.taking import NotReady, SnapshotTaker
from e2d.support.deadlines import calling_later, finishes_within
from e2d.support.files import RunInPool
from e2d.support.services import InterruptibleService

if TYPE_CHECKING:
    from e2d.snapshots.writing.changes.service import ChangeLogService

STOP_SECONDS = 75.0
"""
Seconds from the start of a shutdown until e2d gives up storing the last writes.

The systemd units allow 90 seconds.
"""

BRIEF_SECONDS = 4.0
"""
Seconds that a stopping node waits for the store, if others continue the change log.

This is long enough for gossip to show whether those nodes are stopping, too.
"""

_MIN_WAIT_SECONDS = 10.0
"""
Seconds that a stopping node waits for a store that has long been failing.

The wait is short, since the restart may be meant to fix that failure.
"""

_ETCD_STOP_SECONDS = 30.0
"""Seconds reserved after a last snapshot, to stop etcd and store its last writes."""

UPLOAD_SECONDS = 30.0
"""
Seconds allowed for the first attempt of an upload during a shutdown.

With a shorter limit, repeated attempts would use up the time that the shutdown has.
"""

_RETRY_SECONDS = 2.0

_READ_BACK_SECONDS = 2.0
"""
Seconds allowed at a shutdown for verifying the change log's newest uploads.

Older uploads were already verified when they were merged into larger objects.
"""

_PEERS_CHECK_SECONDS = 3.0
"""
Seconds for which a node delays etcd's stop if it has only just begun to write the
change log.

Other nodes may not know of that yet. If they are stopping too, they need a quorum to
compare the backups with the cluster.
"""

_FIRST_CHECK_SECONDS = 10.0
"""
Seconds for which a stopping node retries the check that its last writes depend on.

This covers the election of a new leader, after which etcd acknowledges writes again.
"""

_CHECK_RETRY_SECONDS = 0.5
"""Seconds between those tries. The other nodes' etcd may stop at any moment."""

_MAX_OWN_WRITES = 100
"""
The maximum number of revisions missing from the backups that are searched for writes by
clients.

If e2d itself wrote all of them, there is no need to warn that they are not backed up.
"""

_PROBLEMS = (*FAILURES, BboltError, Gap, Diverged)

_OTHER_HISTORY = "it has another history of the cluster"
_UNCHECKED = "e2d could not check that it has this cluster's history"


@define(eq=False, repr=False, kw_only=True)
class LastWrites(InterruptibleService):
    """
    Adds a member's last writes to the change log when it stops or loses quorum.

    This service is stopped before etcd, and `finish` is called after etcd has exited.
    See Note [The last writes].

    :param database: reads changes from the member's database file; None for a backup
        agent, which reads them from ``etcd``.
    :param recorder: records those changes into ``spool``, which is separate from the
        change log's own.
    :param upkeep: knows which objects of the change log are damaged.
    :param has_crashed: whether etcd has ended without writing out its database.
    :param store_fails: whether the last use of the store has failed, or hangs.
    :param changes: None if the change log is switched off.
    :param has_peers: whether other nodes run members of this cluster.
    """

    _store: ISnapshotStore
    _etcd: IChangeSource
    _database: DatabaseChanges | None
    _recorder: Recorder
    _spool: Spool
    _uploader: Uploader
    _upkeep: LogUpkeep
    _run_in_pool: RunInPool
    _taker: SnapshotTaker
    _snapshots: SnapshotService
    _changes: ChangeLogService | None
    _duties: SnapshotDuties
    _has_crashed: Callable[[], bool]
    _store_fails: Callable[[], bool]
    _has_peers: Callable[[], bool] = bool
    _log: Logger = field(factory=Logger)
    _folder: ClusterFolder | None = field(default=None, init=False)
    _logged: ClusterFolder | None = field(default=None, init=False)
    _unchecked_at: float = field(default=-inf, init=False)
    _has_served: bool = field(default=False, init=False)
    _stops_with_quorum: bool = field(default=False, init=False)
    _needs_snapshot: bool = field(default=False, init=False)
    _has_saved_users: bool = field(default=False, init=False)
    _is_corrupt: bool = field(default=False, init=False)
    _failing_since: float | None = field(default=None, init=False)
    _deadline: float = field(default=0.0, init=False)

    @property
    def _source(self) -> IChangeSource:
        return self._database or self._etcd

    def stopService(self) -> Deferred[None]:
        """
        Check the store, and take a last snapshot if needed, while etcd still runs.
        """
        super().stopService()  # type: ignore[unused-awaitable]
        self._deadline = self._clock.seconds() + STOP_SECONDS
        return Deferred.fromCoroutine(self._prepare())

    async def finish(self) -> bool:
        """
        Back up a stopping member's last writes, log the result, and return whether the
        store has them all.
        """
        if self._folder is None:
            self._log.info(
                "This node holds no member that e2d has seen serve, so e2d does not"
                " check whether the snapshot store has its last writes"
            )
            return False
        stored = self._changes.stored_revision(self._folder) if self._changes else None
        is_unsaved = self._taker.unlogged.users_unsaved_seconds is not None
        was_running = self.running
        progress = Progress(
            stored or 0,
            lacks_users=is_unsaved,
            knows_users=self._database is not None or self._has_saved_users,
            has_crashed=self._has_crashed(),
        )
        await self._try_in_time(self._folder, progress)
        # A stop that has interrupted this will call it again.
        return self.running == was_running and self._report(progress)

    async def salvage(self, request: Salvage) -> Salvaged:
        """
        Store what the intact database of damaged data has beyond the change log.

        :raises JobFailed: a restore may still lack something that the database has.
        """
        assert self._database is not None
        path = self._database.path
        progress = Progress(
            0, lacks_users=False, knows_users=True, has_crashed=False, is_damaged=True
        )
        try:
            if damage := await database_damage(path, self._run_in_pool):
                self._log.warn(
                    "No write can be saved from {path}: {why}", path=path, why=damage
                )
                return Salvaged(is_intact=False)
            if not request.is_certain:
                return Salvaged(is_intact=True)
            at = request.written_at  # the machine may have been off for days since
            mark = await self._recorder.mark()
            progress.reached = evolve(mark, began_at=at, ended_at=at)
            await self._complete(request.folder, progress)
        except _PROBLEMS as error:
            progress.problem = str(error) or _OTHER_HISTORY
        if missing := progress.missing():
            raise JobFailed(f"the snapshot store {missing}")
        self._report(progress)
        # Without a change log, e2d's own last writes count as stored, but are not.
        stored = progress.stored if self._changes else 0
        return Salvaged(is_intact=True, revision=stored)

    async def _try_in_time(self, folder: ClusterFolder, progress: Progress) -> None:
        work = Deferred.fromCoroutine(self._keep_trying(folder, progress))

        def reconsider() -> None:
            can_store = self._changes is not None and self._is_checked()
            if self._duties.others_go_on() or not can_store:
                work.cancel()
            elif progress.missing():  # a container may be killed before the result
                self._log_missing(self._log.info, progress, "e2d keeps trying")

        def give_up() -> None:
            if self._failing_since is not None:
                work.cancel()

        seconds = max(BRIEF_SECONDS, self._deadline - self._clock.seconds())
        with (
            calling_later(self._clock, BRIEF_SECONDS, reconsider),
            calling_later(self._clock, self._seconds_to_wait(), give_up),
            suppress(CancelledError),
        ):
            await finishes_within(self._clock, seconds, work)

    async def _turn(self) -> float:
        has_quorum = self._note_cluster()
        if not self._is_checked():
            self._unchecked_at = self._clock.seconds()
        if self._store_fails():
            self._note_failure()
        elif has_quorum:  # without one, nothing is written that could fail
            self._failing_since = None
        if not has_quorum and self._has_served and self._duties.is_left_alone():
            self._has_served = False
            self._deadline = self._clock.seconds() + STOP_SECONDS
            await self.finish()
        is_settled = has_quorum and self._is_checked() and self._failing_since is None
        if is_settled and not self._duties.takes_snapshots():
            return self._repeater.rest(1.0)
        return 1.0

    def _note_failure(self) -> None:
        if self._failing_since is None:
            self._failing_since = self._clock.seconds()

    def _seconds_to_wait(self) -> float:
        """
        Seconds to wait for the snapshot store at a shutdown, less the time for which
        the store has been failing.
        """
        if self._failing_since is None:
            return STOP_SECONDS
        lasted = self._clock.seconds() - self._failing_since
        return max(_MIN_WAIT_SECONDS, STOP_SECONDS - lasted)

    def _note_cluster(self) -> bool:
        """
        Cache the cluster's store folder and alarms, and return whether it has quorum.

        etcd reports them only while it has quorum.
        """
        if (is_corrupt := self._duties.is_corrupt()) is not None:
            self._is_corrupt = is_corrupt
        if (folder := self._duties.served_folder()) is not None:
            self._folder = folder
            self._logged = self._duties.logged_folder() or self._logged
            self._has_served = True
        elif self._folder is not None and self._duties.has_left(self._folder):
            self._folder = None
            self._has_served = False
        return folder is not None

    def _is_checked(self) -> bool:
        """
        Whether a node that writes backups has verified that the cluster's store folder
        holds this cluster's history.
        """
        checked = {self._logged, self._taker.generations.checked}
        return self._folder is not None and self._folder in checked

    def _only_this_node_has_checked(self) -> bool:
        """
        Whether this node became ready to write the change log so recently that the
        other nodes may not know it yet.
        """
        is_recent = self._clock.seconds() - self._unchecked_at < NEWS_SECONDS
        has_checked = self._taker.generations.checked is not None
        return is_recent and has_checked and bool(self._changes) and self._has_peers()

    async def _prepare(self) -> None:
        has_quorum = self._note_cluster() or self._duties.serves()
        self._stops_with_quorum = has_quorum
        if has_quorum and self._only_this_node_has_checked():
            await deferLater(self._clock, _PEERS_CHECK_SECONDS)
        if not has_quorum or (self._is_checked() and self._duties.others_go_on()):
            return
        with suppress(*FAILURES):
            await self._check_with_retries()
            if self._needs_snapshot and not self._duties.others_go_on():
                left = self._deadline - _ETCD_STOP_SECONDS - self._clock.seconds()
                seconds = min(max(0.0, left), self._seconds_to_wait())
                await finishes_within(self._clock, seconds, self._save())

    async def _check_with_retries(self) -> None:
        """Run `_check_before_stop`, and again if the last writes depend on it."""
        retry_until = self._clock.seconds() + _FIRST_CHECK_SECONDS
        is_first = True
        while True:
            with suppress(NotReady):
                check = self._check_before_stop()
                if await finishes_within(self._clock, BRIEF_SECONDS, check):
                    return
            is_needed = not (self._is_checked() or self._duties.others_go_on())
            has_time = self._clock.seconds() < retry_until
            if not (is_needed and has_time and self._failing_since is None):
                return
            if is_first:
                self._log.info(
                    "Delaying the stop for some seconds: etcd has not answered the"
                    " check of the snapshot store"
                )
            is_first = False
            await deferLater(self._clock, _CHECK_RETRY_SECONDS)

    async def _save(self) -> None:
        await self._snapshots.request(Reason.STOP)
        self._has_saved_users = True

    async def _check_before_stop(self) -> None:
        """
        Before the member stops, check that the cluster's folder in the snapshot store
        still matches etcd's history, and decide whether a final snapshot is needed.
        """
        state = await self._taker.observe()
        self._folder = state.folder
        unlogged = self._taker.unlogged
        await unlogged.look()
        self._has_saved_users = not unlogged.users_unknown
        lacks_base = self._changes and (
            self._changes.has_gap or not state.last_snapshot
        )
        self._needs_snapshot = bool(
            lacks_base or unlogged.reason or unlogged.users_unknown
        )
        # A clone may have written here, which the next heartbeat would have found.
        if not await self._taker.generations.confirm(state.folder):
            self._logged = None
            self._folder = (await self._taker.observe()).folder
            self._needs_snapshot = True
        elif (
            self._changes and not self._needs_snapshot and (last := state.last_snapshot)
        ):
            self._needs_snapshot = await self._is_compacted(state.folder, last.revision)

    async def _is_compacted(self, folder: ClusterFolder, snapshot: int) -> bool:
        """
        Whether etcd has compacted revisions that the change log lacks. The log's writer
        may not have noticed this gap yet.

        :param snapshot: the revision of the snapshot that the log continues.
        """
        if await self._etcd.has_history(snapshot):
            return False
        stored, _ = await self._stored(folder, snapshot)
        return not await self._etcd.has_history(stored)

    async def _keep_trying(self, folder: ClusterFolder, progress: Progress) -> None:
        retry_until = self._clock.seconds() + _MIN_WAIT_SECONDS
        while not self._duties.has_left(folder):
            try:
                await self._complete(folder, progress)
                break
            except _PROBLEMS as error:
                progress.problem = str(error) or _OTHER_HISTORY
                is_transient = isinstance(error, StoreError | BboltError)
                if isinstance(error, StoreError):
                    self._note_failure()
            # The spool may have changes that etcd has compacted, or cannot tell now.
            if not is_transient and self._changes and await self._changes.upload_rest():
                continue
            has_more = progress.reached and progress.stored < progress.reached.revision
            is_worth_it = has_more or self._clock.seconds() < retry_until
            if not (is_transient and is_worth_it and self._is_checked()):
                break
            await deferLater(self._clock, _RETRY_SECONDS)

    async def _finds_damage(self, folder: ClusterFolder, snapshot: int) -> bool:
        known = len(self._upkeep.damaged)
        if not self._duties.others_go_on():
            with suppress(StoreError):
                reading = self._upkeep.read_back(folder, snapshot)
                await finishes_within(self._clock, _READ_BACK_SECONDS, reading)
        return len(self._upkeep.damaged) > known

    async def _complete(self, folder: ClusterFolder, progress: Progress) -> None:
        mark = progress.reached = progress.reached or await self._recorder.mark()
        snapshot = await self._last_snapshot(folder, progress)
        if self._database is not None:
            auth = await self._database.auth()  # it may be older than the snapshot's
            if snapshot.auth is None:
                progress.knows_users = auth.revision <= 1  # there never were any
            else:
                progress.lacks_users = astuple(auth) > astuple(snapshot.auth)
        await self._extend(folder, snapshot, mark, progress)
        if await self._finds_damage(folder, snapshot.revision):
            progress.is_listed = False
            await self._extend(folder, snapshot, mark, progress)

    async def _extend(
        self, folder: ClusterFolder, snapshot: Manifest, mark: Mark, progress: Progress
    ) -> None:
        progress.stored, last = await self._stored(folder, snapshot.revision)
        progress.is_listed = True
        if progress.stored >= mark.revision:
            return
        if self._changes is None:
            if await self._has_client_writes(progress.stored, mark.revision):
                raise Gap("the change log is switched off")
            progress.stored = mark.revision
            return
        keys = await self._taker.unlogged.compared_with(snapshot.name)
        if keys.keys_differ:  # see Note [Other keys]
            raise Gap("the keys for backups have changed since the last snapshot")
        start = await self._end(snapshot, last)
        if progress.is_damaged and start.hash is None:
            raise Gap(_UNCHECKED)
        if last in self._upkeep.damaged:
            progress.stored, _ = await self._stored(folder, snapshot.revision)
        await self._append(folder, start, mark, progress)
        if self._upkeep.damaged:  # a restore may prefer such an object to the new ones
            progress.is_listed = False
            progress.stored, _ = await self._stored(folder, snapshot.revision)
            progress.is_listed = True
            progress.problem = "a part of the change log is damaged"

    async def _stored(
        self, folder: ClusterFolder, snapshot: int
    ) -> tuple[int, LogName | None]:
        """
        Find how far the change log continues a snapshot without a gap or known damage.

        :param snapshot: the snapshot's revision.
        :return: the revision that is reached, and the log's last object up to there, if
            any.
        """
        listed = await BackupStore(self._store).log(
            folder, max(0, snapshot - MAX_BACKLOG)
        )
        stored = snapshot
        for part in chain_from(listed, snapshot):
            if await self._upkeep.damage_of(part.name):
                break
            stored = part.name.last
        names = (part.name for part in listed if part.name.last <= stored)
        return stored, max(names, default=None)

    async def _end(self, snapshot: Manifest, last: LogName | None) -> Position:
        """
        Return the position from which the last writes are added to the change log.

        To avoid a gap, this is where the log ends, even if that is before the snapshot.
        If there is no log, or the member no longer has that revision, it is the
        snapshot's revision.

        :param last: the log's newest object, if any.
        """
        end = None if last is None else await self._upkeep.end_of_object(last)
        if end is not None and await self._source.has_history(end.revision):
            return end
        ended_at = snapshot.ended_at or (await self._recorder.mark()).ended_at
        mark = Mark(snapshot.taken_at, ended_at, snapshot.revision)
        return Position(revision=snapshot.revision, hash=None, mark=mark)

    async def _last_snapshot(
        self, folder: ClusterFolder, progress: Progress
    ) -> Manifest:
        catalogue = await catalogue_in(self._store)
        histories = Histories(contents_of(self._store, catalogue))
        # A clone does not replace a live cluster: see Note [Successors and forks].
        is_claimed = max(catalogue.claimed, default=0) > folder.generation
        is_live = self._stops_with_quorum and not is_claimed
        if not is_live and await answer(partial(histories.is_replaced, folder)):
            raise Gap("a later generation has replaced this cluster")
        if (name := catalogue.newest_in(folder)) is None:
            raise Gap("it has no snapshot of this cluster")
        if not (self._is_checked() or progress.is_damaged):
            raise Gap(_UNCHECKED)
        if self._is_corrupt or self._duties.is_corrupt():
            raise Gap("etcd has raised the alarm CORRUPT")
        return await answer(partial(histories.of(folder).manifest, name))

    async def _append(
        self, folder: ClusterFolder, start: Position, mark: Mark, progress: Progress
    ) -> None:
        async def upload(segment: Spooled) -> None:
            nonlocal start
            try:
                await self._uploader.write([segment])
            finally:
                await self._run_in_pool(partial(self._spool.remove, [segment]))
            self._failing_since = None
            start = segment.header.end
            progress.stored = max(start.revision, progress.stored)

        is_file = self._database is not None
        if is_file:
            # Other members may have acknowledged more since the last linearizable read.
            mark = evolve(mark, began_at=min(start.mark.began_at, mark.began_at))
        while start.revision < mark.revision:
            await self._recorder.record(folder, start, mark, upload, is_file=is_file)

    async def _has_client_writes(self, after: int, last: int) -> bool:
        if last - after > _MAX_OWN_WRITES or not await self._source.has_history(after):
            return True
        are_own: set[bool] = set()

        async def take(batch: Changes) -> None:
            are_own.update(key_in(row).startswith(PREFIX) for *_, row in batch.changes)

        await self._source.changes(after + 1, last, take)
        return not all(are_own)

    def _report(self, progress: Progress) -> bool:
        missing = progress.missing()
        if not missing:
            self._log.info(
                "The snapshot store has this member's writes, up to revision {last}",
                last=progress.reached and progress.reached.revision,
            )
        elif self._duties.others_go_on():
            self._log_missing(
                self._log.info, progress, "the other nodes go on with the backups"
            )
        else:
            self._log_missing(
                self._log.warn, progress, "keep that data until it is backed up"
            )
        return not missing

    def _log_missing(
        self, log: Callable[..., None], progress: Progress, outlook: str
    ) -> None:
        database = self._database  # the place is ``member``, which also has the WAL
        log(
            "The snapshot store {missing}. They are in {place}; {outlook}",
            missing=progress.missing(),
            place=os.path.normpath(f"{database.path}/../..") if database else "etcd",
            outlook=outlook,
        )
