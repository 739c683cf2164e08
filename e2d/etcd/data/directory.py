"""
The data directory of this node: the implementation of `IEtcdDataDirectory`.

It holds etcd's ``member/`` and e2d's own ``e2d/``, under one lock. This module runs
blocking functions in the injected pool, one write at a time. The functions themselves
are in other modules: `e2d.etcd.data.examination` decides what state the directory is
in, `e2d.etcd.data.first_start` prepares the first start of a member,
`e2d.etcd.data.swap` sets data aside, `e2d.etcd.data.records` reads and writes e2d's
records, `e2d.etcd.data.restored` installs restored data, and
`e2d.etcd.data.breadcrumb` tells an unmounted volume from an empty one.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime

from twisted.internet.defer import DeferredLock
from twisted.logger import Logger
from zope.interface import implementer

from e2d.advice.problem import Problem
from e2d.archive.names import ClusterFolder
from e2d.etcd.data.breadcrumb import Breadcrumb, write_breadcrumb
from e2d.etcd.data.disk import disk_errors
from e2d.etcd.data.examination import DirectoryExaminer
from e2d.etcd.data.first_start import (
    abandon_bootstrap,
    record_after_abandon,
    record_bootstrap,
    record_joining,
)
from e2d.etcd.data.layout import require_plain_tree
from e2d.etcd.data.lock import DataDirectoryLock
from e2d.etcd.data.member_files import START_MARK, WAL, published_in_snapshot
from e2d.etcd.data.record_store import (
    RecordStore,
    read_field,
    read_record,
    record_path,
    write_record,
)
from e2d.etcd.data.records import (
    IDENTITY,
    MEMBER,
    NAME,
    NODE,
    member_identity_to_json,
    pause_from_json,
    pause_to_json,
    read_as,
    read_bootstrap_record,
    read_identity,
    read_lineage,
    read_node_id,
)
from e2d.etcd.data.restored import (
    has_restore_files,
    install_restored,
    read_recovery_record,
    write_recovery_record,
)
from e2d.etcd.data.swap import check_can_set_aside, finish_swap, set_aside
from e2d.formats.fields import string
from e2d.interfaces import DataDirectoryError, IEtcdDataDirectory
from e2d.model import (
    BootstrapRecord,
    DataState,
    Empty,
    HoldsMember,
    Joining,
    Lost,
    MemberID,
    Missing,
    NeverWritten,
    NodeID,
    NodeName,
    Pause,
    RecoveryRecord,
    RestoreProposal,
    Unreadable,
)
from e2d.model.peer_state import Confirmation, read_confirmations
from e2d.support.files import RunInPool, remove_file

_log = Logger()

_CONFIRMED = "confirmed"
_PAUSE = "pause"
_NODE_ID_BYTES = 8


def _lost_state(state: DataState) -> Lost | None:
    """
    The state to report for the data directory if all its files disappeared now.

    :return: None if there is nothing to lose, or if that is not known.
    """
    match state:
        case HoldsMember(member_id=member_id, cluster_id=cluster_id):
            return Lost(member_id=member_id, cluster_id=cluster_id)
        case NeverWritten(start=Joining(member_id=member_id, cluster_id=cluster_id)):
            return Lost(member_id=member_id, cluster_id=cluster_id)
        case NeverWritten():
            return Lost()
        case Lost():
            return state
        case _:
            return None


def _is_missing(path: str) -> bool:
    try:
        os.stat(path)
    except FileNotFoundError:
        return True
    except OSError:
        return False  # unknown counts as present
    return False


def _has_no_log(directory: str) -> bool:
    """Whether a directory certainly has no file of a write-ahead log."""
    try:
        return not any(name.endswith(".wal") for name in os.listdir(directory))
    except OSError:
        return _is_missing(directory)


@implementer(IEtcdDataDirectory)
class DataDirectory:
    """
    The etcd data directory of this node.

    :param run_in_pool: runs blocking functions.
    :param path: the absolute path of the directory, which exists.
    :param state_directory: systemd's ``$STATE_DIRECTORY``, None if it is not set.
    :param nonce: returns as many random bytes as asked for.
    :param utc_now: the wall clock, for naming the directories that are set aside.
    :param lock: the lock of the data directory, acquired already.
    :ivar warnings: for the operator, one for each breadcrumb that could not be
        written.
    """

    path: str

    def __init__(
        self,
        *,
        run_in_pool: RunInPool,
        path: str,
        state_directory: str | None,
        nonce: Callable[[int], bytes],
        utc_now: Callable[[], datetime],
        lock: DataDirectoryLock,
    ) -> None:
        assert os.path.isabs(path)
        self._lock = lock
        self.path = path
        self._e2d_directory = os.path.join(path, "e2d")
        self._member_directory = os.path.join(path, "member")
        # systemd separates several by colons; the first is the unit's own.
        self._state_directory = (state_directory or "").split(":")[0] or None
        self._run_in_pool = run_in_pool
        self._nonce = nonce
        self._utc_now = utc_now
        self._records = RecordStore(self._e2d_directory, run_in_pool)
        self._examiner = DirectoryExaminer(
            path=path, state_directory=self._state_directory
        )
        self._write_lock = DeferredLock()
        self._node_id: NodeID | None = None
        self._missing_since: float | None = None
        self._last_state: DataState | None = None
        self._state_if_lost: Lost | None = None
        self.warnings: Sequence[Problem] = ()

    @property
    def member_id(self) -> MemberID | None:
        """
        The ID of the member whose data was last found in the data directory; None if
        the last examination found no data.
        """
        state = self._last_state
        return state.member_id if isinstance(state, HoldsMember) else None

    async def examine(self, now: float) -> DataState:
        """
        Find the data directory's state; an error of the disk becomes `Unreadable`.
        """
        since = now if self._missing_since is None else self._missing_since
        state = self._lost_if_emptied(
            await self._run_in_pool(lambda: self._examine(since))
        )
        self._state_if_lost = _lost_state(state) or self._state_if_lost
        self._missing_since = since if isinstance(state, Missing) else None
        self._last_state = state
        return state

    def _examine(self, since: float) -> DataState:
        try:
            self._lock.lock_current_directory()
        except DataDirectoryError as error:
            return Unreadable(reason=error.message)
        return self._examiner.examine(since)

    def _lost_if_emptied(self, state: DataState) -> DataState:
        if self._state_if_lost is not None and isinstance(state, Empty):
            # The records disappeared with the data: only this process remembers it.
            return self._state_if_lost
        return state

    async def wal_is_in_place(self) -> bool:
        """Whether the write-ahead log of the running etcd still exists."""
        return await self._run_in_pool(self._is_in_place)

    def _is_in_place(self) -> bool:
        if _has_no_log(os.path.join(self._member_directory, WAL)):
            return False
        # The file of the lock may be missing, with all of e2d/: then it is made anew.
        self._lock.lock_current_directory()
        return True

    async def published_in_snapshot(self, member_id: MemberID) -> bool:
        """
        Whether the local etcd has installed a Raft snapshot that lists ``member_id`` as
        a learner with a name.

        A member gets its name in that list by publishing it when it starts.
        """
        path = os.path.join(self._member_directory, "snap")
        return await self._run_in_pool(lambda: published_in_snapshot(path, member_id))

    async def node_id(self) -> NodeID:
        """Read this node's ID from the data directory; the first call creates it."""
        async with self._write_lock:
            node_id = await self._read(read_node_id)
            if node_id is None:
                log = os.path.join(self._member_directory, WAL)
                gone = await self._run_in_pool(lambda: _is_missing(log))
                # If the data is gone as well, this may be another disk: a new node.
                node_id = None if gone else self._node_id
                node_id = node_id or NodeID(self._nonce(_NODE_ID_BYTES).hex())
                await self._records.write(NODE, {"id": node_id})
            self._node_id = node_id
            return node_id

    async def node_name(self) -> NodeName | None:
        """Read this node's recorded name; None if there is none."""
        name = await self._read(
            lambda e2d_directory: read_field(e2d_directory, NAME, "name", string)
        )
        return None if name is None else NodeName(name)

    async def record_name(self, name: NodeName) -> None:
        """Record this node's name for the next start."""
        await self._write(lambda: self._write_if_changed(NAME, {"name": name}))

    async def bootstrap_record(self) -> BootstrapRecord:
        """Read the record of cluster bootstraps; an empty one if there is none."""
        return await self._read(read_bootstrap_record)

    async def lineage(self) -> str | None:
        """Read the cluster's lineage, if it is recorded."""
        return await self._read(read_lineage)

    async def identity(self) -> ClusterFolder | None:
        """
        Read the cluster's identity from the data directory; None if it is missing or
        unreadable.
        """
        return await self._read(read_identity)

    async def record_identity(self, identity: ClusterFolder) -> None:
        """Write the cluster's identity to the data directory, if it has changed."""
        record = {"folder": str(identity)}
        await self._write(lambda: self._write_if_changed(IDENTITY, record))

    async def confirmations(self) -> Sequence[Confirmation]:
        """Read the confirmations of e2d's keys; none if they are unreadable."""
        try:
            record = await self._records.read(_CONFIRMED) or {}
        except DataDirectoryError:
            return ()
        return read_confirmations(record.get("keys"))

    async def record_confirmations(self, confirmations: Sequence[Confirmation]) -> None:
        """Write the confirmations of e2d's keys to the data directory."""
        record = {"keys": [confirmation.values() for confirmation in confirmations]}
        await self._write(lambda: self._write_if_changed(_CONFIRMED, record))

    async def record_bootstrap(self, bootstrap: BootstrapRecord) -> None:
        """Record a bootstrap; if it has started, prepare ``member/`` first."""
        node_id = await self.node_id()

        def record() -> None:
            state = self._lost_if_emptied(self._examine(0.0))
            record_bootstrap(self.path, bootstrap, state=state, node_id=node_id)

        async with self._write_lock:
            await self._run_in_pool(record)
            if bootstrap.started and self._state_if_lost is None:
                self._state_if_lost = Lost()

    async def abandon_bootstrap(self) -> None:
        """Undo a started cluster bootstrap that a majority has withdrawn."""
        now_at = self._utc_now()
        async with self._write_lock:
            if await self._run_in_pool(lambda: abandon_bootstrap(self.path, now_at)):
                self._state_if_lost = None

    async def check_can_abandon_bootstrap(self) -> None:
        """
        Check, while etcd runs, that this node's started bootstrap of a new cluster
        could still be undone.
        """
        await self._run_in_pool(lambda: record_after_abandon(self.path))

    async def record_joining(self, joining: Joining) -> None:
        """Record which member etcd is about to join as, and prepare ``member/``."""
        node_id = await self.node_id()
        now_at = self._utc_now()

        def record() -> None:
            state = self._lost_if_emptied(self._examine(0.0))
            record_joining(
                self.path, joining, state=state, node_id=node_id, now_at=now_at
            )

        async with self._write_lock:
            await self._run_in_pool(record)
            self._state_if_lost = _lost_state(NeverWritten(start=joining))

    async def record_member(self, member_data: HoldsMember) -> None:
        """
        Record which member etcd serves as, in the data directory and its breadcrumb.

        A breadcrumb that can't be written becomes one of the `warnings`.
        """
        self._state_if_lost = _lost_state(member_data)
        breadcrumb = Breadcrumb(
            data_directory=self.path,
            node_id=await self.node_id(),
            name=member_data.name,
            member_id=member_data.member_id,
            cluster_id=member_data.cluster_id,
        )
        async with self._write_lock:
            self.warnings = await self._run_in_pool(
                lambda: self._record_member(member_data, breadcrumb)
            )

    def _record_member(
        self, data: HoldsMember, breadcrumb: Breadcrumb
    ) -> Sequence[Problem]:
        # The record comes before the removal of the mark: a kill between the two must
        # not leave a started member that has neither.
        self._write_if_changed(MEMBER, member_identity_to_json(data))
        mark = os.path.join(self._member_directory, START_MARK)
        with disk_errors(mark, "remove the marker file of etcd's first start"):
            remove_file(mark)
        return write_breadcrumb(breadcrumb, self._state_directory)

    async def set_aside(self, reason: str) -> str:
        """Move ``member/`` into ``e2d/aside/``, and return its new path."""
        now_at = self._utc_now()
        return await self._write(lambda: self._set_aside(reason, now_at))

    def _set_aside(self, reason: str, now_at: datetime) -> str:
        state = self._examine(0.0)
        if isinstance(state, HoldsMember):
            # With this record the directory is Lost afterwards, never Empty.
            self._write_if_changed(MEMBER, member_identity_to_json(state))
        return set_aside(self.path, reason, now_at)

    async def check_layout(self) -> None:
        """Check that no mount or link is in the way of renaming ``member/``."""
        await self._run_in_pool(lambda: require_plain_tree(self.path))

    async def check_can_set_aside(self) -> None:
        """Check that nothing would keep ``member/`` from moving into ``e2d/aside/``."""
        await self._run_in_pool(lambda: check_can_set_aside(self.path))

    async def finish_swap(self) -> None:
        """Finish an interrupted move of ``member/`` into ``e2d/aside/``. Idempotent."""
        await self._write(lambda: finish_swap(self.path))

    async def pause(self) -> Pause | None:
        """Read the operator's recorded pause of e2d, expired or not; None if none."""
        return await self._read(
            lambda e2d_directory: read_as(e2d_directory, _PAUSE, pause_from_json)
        )

    async def record_pause(self, pause: Pause) -> None:
        """Record a pause in place of any earlier one; an expired one resumes e2d."""
        await self._records.write(_PAUSE, pause_to_json(pause))

    async def recovery_record(self) -> RecoveryRecord:
        """Read the record of cluster recoveries; an empty one if there is none."""
        return await self._read(read_recovery_record)

    async def record_recovery(self, record: RecoveryRecord) -> None:
        """Write the record of cluster recoveries to the data directory."""
        await self._write(lambda: write_recovery_record(self._e2d_directory, record))

    async def has_restore_files(self) -> bool:
        """Whether the data directory has working files of a restore."""
        return await self._read(has_restore_files)

    async def install_restored(self, proposal: RestoreProposal) -> bool:
        """
        Move restored data into ``member/``; return False if there is no such data.

        Etcd must be stopped.
        """
        now_at = self._utc_now()
        member_id = await self._write(
            lambda: install_restored(self.path, proposal, now_at)
        )
        if member_id is None:
            return False
        installed = self._last_state = HoldsMember(
            member_id=member_id,
            cluster_id=proposal.cluster_id,
            name=proposal.restorer.name,
        )
        await self.record_member(installed)
        return True

    async def _read[T](self, read: Callable[[str], T]) -> T:
        """Call ``read`` in the thread pool with the path of ``<dataDir>/e2d``."""
        return await self._run_in_pool(lambda: read(self._e2d_directory))

    async def _write[T](self, write: Callable[[], T]) -> T:
        """Call a writing function in the thread pool, after all earlier writes."""
        async with self._write_lock:
            return await self._run_in_pool(write)

    def _write_if_changed(self, name: str, record: Mapping[str, object]) -> None:
        """
        Write a JSON state file unless it has this content already: the disk may be
        full.
        """
        try:
            if read_record(self._e2d_directory, name) == record:
                return
        except DataDirectoryError:
            write_record(self._e2d_directory, name, record)
            path = record_path(self._e2d_directory, name)
            _log.warn("Rewrote {path}, which was damaged or unreadable", path=path)
        else:
            write_record(self._e2d_directory, name, record)
