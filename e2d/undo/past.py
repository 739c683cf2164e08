"""Finds out how keys differ from what they were at a revision, or at a time."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from itertools import islice

from attrs import evolve, frozen

from e2d.archive.errors import ArchiveError, KeyMissing
from e2d.archive.history import Point
from e2d.archive.rows import Selection, key_in
from e2d.interfaces import EtcdError, EtcdRefused, StoreError
from e2d.model import LeaseID
from e2d.model.changes import Change
from e2d.rpc.errors import is_compacted
from e2d.snapshots.reading.choosing import Backup
from e2d.support.services import for_each
from e2d.undo.comparison import Comparison
from e2d.undo.sources import Backups, ServingCluster
from e2d.undo.temporary_files import UndoError

_LEASES_AT_ONCE = 16

_FEW_LEASES = 100
"""So many leases are not worth a list of all, which may have a million."""


@frozen
class Past:
    """
    The past revision with which keys are compared, and where it was read from.

    :param generation: the generation that had the revision.
    :param backup: the backup that was read; None if etcd still had the revision.
    :param point: the restore point found in the store; None unless a time was asked
        for.
    :param may_be_early: whether writes from well before that time may be missing.
    :param unchecked: why it is not known whether other generations have that revision.
    :param is_own: whether the generation is that of the cluster now.
    """

    revision: int
    generation: int
    backup: Backup | None = None
    point: Point | None = None
    may_be_early: bool = False
    unchecked: str | None = None
    is_own: bool = True

    @property
    def title(self) -> str:
        """
        The revision's name in messages, with its generation unless that is the running
        one.
        """
        suffix = "" if self.is_own else f" of generation {self.generation}"
        return f"revision {self.revision}{suffix}"


@frozen(kw_only=True)
class StoredPast:
    """Reads the past values of keys from the backups, without a running cluster."""

    _selection: Selection
    _comparison: Comparison

    async def read(
        self, backups: Backups, wanted: int | datetime, generation: int | None
    ) -> Past:
        """
        Read the selected keys from the backups, as of a revision or time. Raises the
        errors of `Backups`.
        """
        if isinstance(wanted, int):
            return await self._from_store(backups, wanted, generation)
        point = await backups.ask(lambda histories: histories.at(wanted, generation))
        past = await self.read(backups, point.revision, point.base.folder.generation)
        return evolve(past, point=point, may_be_early=point.may_be_early(wanted))

    async def _from_store(
        self, backups: Backups, revision: int, generation: int | None
    ) -> Past:
        """Read a revision's keys from the change log, or else from a later snapshot."""
        try:
            point = await backups.ask(
                lambda histories: histories.at(revision, generation)
            )
            name = point.base
            backup = await backups.fetcher.up_to(point)
            await self._read(backups, backup, revision)
        except KeyMissing:
            raise
        except ArchiveError as error:
            later = await backups.ask(
                lambda histories: histories.containing(revision, generation)
            )
            if later is None:
                raise
            name = later
            try:
                backup = await backups.fetcher.named(str(name))
                compacted = await self._read(backups, backup, revision)
            except ArchiveError as second:  # only the first error has an offer
                raise (second if second.failure.cause.lacks_key else error) from None
            if compacted > revision:
                raise error from None
        return Past(revision, name.folder.generation, backup)

    async def _read(self, backups: Backups, backup: Backup, revision: int) -> int:
        """Read the keys at a revision from a backup; return its compacted revision."""

        def take(changes: Sequence[Change]) -> None:
            self._comparison.add_changes(
                change
                for change in changes
                if change.revision <= revision
                and self._selection.has(key_in(change.row))
            )

        self._comparison.forget()
        return await backups.read(backup, self._selection, take)


@frozen(kw_only=True)
class Comparer(StoredPast):
    """
    Reads the present values of etcd keys, and their values at a past revision or time,
    into a `Comparison`.

    :param backups: the source of values that etcd no longer has; None if no snapshot
        store is configured.
    """

    _cluster: ServingCluster
    _backups: Backups | None

    async def compare_with(
        self, wanted: int | datetime, generation: int | None = None
    ) -> Past:
        """
        Compare the selected keys with their state at a past revision or time.

        Errors from reading etcd or the backups are passed on.

        :return: the past revision that was used, and where it was read from.
        :raises UndoError: the state at that revision or time is not known.
        """
        if isinstance(wanted, int):
            past = await self._at_revision(wanted, generation)
        else:
            past = await self._at_time(wanted, generation)
        if past.backup is not None:
            # A fetch takes long, and a member that was cut off since would not say so.
            await self._cluster.client.revision()
            await self._cluster.read(self._selection, None, self._comparison.add_range)
        await self._check_leases()
        return evolve(past, is_own=past.generation == self._cluster.generation)

    async def _check_leases(self) -> None:
        """Note which leases of the keys that differ have ended."""
        client = self._cluster.client
        leases = self._comparison.leases
        if any(islice(leases(), _FEW_LEASES, None)):
            with suppress(EtcdError):  # the list may be denied, or too long
                await client.revision()  # the list is not linearizable
                living = set(await client.leases())
                for lease in leases():
                    if lease not in living:
                        self._comparison.note_gone(lease)
                return
        await for_each(leases(), self._check_lease, _LEASES_AT_ONCE)

    async def _check_lease(self, lease: int) -> None:
        if await self._cluster.client.granted_ttl(LeaseID(lease)) <= 0:
            self._comparison.note_gone(lease)

    async def _at_revision(self, revision: int, generation: int | None) -> Past:
        own = self._cluster.generation
        backups = self._backups
        unchecked = None
        is_future = revision > self._cluster.revision
        is_own = generation in (None, own)
        in_cluster = is_own and not is_future and await self._from_cluster(revision)
        if backups is not None and generation is None and own > 1:
            # After a disk was set back, the generation before has the same numbers.
            try:
                await backups.ask(
                    lambda histories: histories.require_one(
                        revision, own_has_it=in_cluster
                    )
                )
            except (StoreError, UndoError) as error:
                unchecked = str(error)
            is_future = False  # for that generation
        if in_cluster:
            return Past(revision, own, unchecked=unchecked)
        if is_future and is_own:
            raise UndoError(
                f"revision {revision} is in the future: the cluster is at revision"
                f" {self._cluster.revision}"
            )
        if backups is None:
            raise UndoError(
                f"etcd has compacted revision {revision}, and there are no backups,"
                " since snapshot.file is not set; `e2d keys history` lists the"
                " revisions that etcd still has"
            )
        return await self._from_store(backups, revision, generation)

    async def _at_time(self, moment: datetime, generation: int | None) -> Past:
        if self._backups is None:
            raise UndoError(
                "only the backups know the times of revisions, and snapshot.file is not"
                " set: give --revision, which `e2d keys history` shows"
            )
        point = await self._backups.ask(
            lambda histories: histories.at(moment, generation)
        )
        is_checked = await self._backups.match_cluster()
        is_own = is_checked and point.base.folder == self._cluster.folder
        is_present = is_own and point.revision == self._cluster.revision
        may_be_early = point.may_be_early(moment) and not is_present
        past = Past(
            point.revision,
            point.base.folder.generation,
            point=point,
            may_be_early=may_be_early,
        )
        if is_own and await self._from_cluster(point.revision):
            return past
        backup = await self._backups.fetcher.up_to(point)
        await self._read(self._backups, backup, point.revision)
        return evolve(past, backup=backup)

    async def _from_cluster(self, at: int) -> bool:
        """
        Read the keys at a revision, and their present values, from etcd.

        :return: False if the revision is compacted, which may happen between two pages.
        """
        try:
            await self._cluster.read(self._selection, at, self._comparison.add_range)
        except EtcdRefused as error:
            if not is_compacted(error.message):
                raise
            return False
        return True
