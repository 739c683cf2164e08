"""
Removes the expired backups of a store.

Note [A page at a time]
-----------------------
A backup expires only because newer ones exist. So one that has expired among some of a
cluster's backups has also expired among all of them, and the policy can be applied to
one page of a listing, together with what it kept of the pages before. Each attempt
takes the next page, and after the last one the first again. Within a page it goes on
behind the last failure, so objects that cannot be removed do not hold up others.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress

from attrs import define, evolve, field

from e2d.advice import Advice, Command
from e2d.advice.problem import Problem
from e2d.archive.catalogue import Catalogue, StoredSnapshot
from e2d.archive.manifest import MAX_MANIFEST_BYTES
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.archive.retention import (
    LogNeeds,
    RetentionPolicy,
    abandoned_uploads,
    expired_snapshots,
)
from e2d.formats import fields as check
from e2d.interfaces import ISnapshotStore, ObjectMissing, RemovalDenied, StoreError
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.drill_marks import read_marks
from e2d.snapshots.reading.marks import MarkCheck, read_mark
from e2d.snapshots.stores.listing import backups_after
from e2d.snapshots.stores.objects import exists, read_document
from e2d.snapshots.writing.signed_snapshots import SignedSnapshots

_MAX_FAILURES = 3
"""The number of failures after which pruning stops until its next attempt."""

_MAX_COMMAND_FAILURES = 9
"""The maximum number of store failures that a command tolerates while it prunes."""

_NOT_SIGNED = Problem(
    "no key of this node has signed the newest snapshot, so older ones are kept",
    Advice(
        "check who can write to the store, and this node's keys: ",
        Command("e2d snapshot verify"),
    ),
)

_PRUNED_PATH = "{}/pruned.json"
_MAX_NOTED_VERSIONS = 5000
"""The maximum number of snapshots in ``pruned.json``, to keep it small enough."""


@define(eq=False, repr=False)
class Pruning:
    """
    The result of one attempt to remove backups.

    :ivar errors: each concerns one object, and did not keep others from being removed.
    :ivar is_finished: whether the attempt got to the end of the cluster's backups.
    :ivar unnoted: why `Pruner.remove_with_note` could not write ``pruned.json``.
    """

    removed: list[SnapshotName] = field(factory=list)
    errors: list[StoreError] = field(factory=list)
    is_finished: bool = False
    unnoted: str | None = None

    @property
    def is_forbidden(self) -> bool:
        """Whether the store denied every removal, as an append-only store does."""
        denied = [isinstance(error, RemovalDenied) for error in self.errors]
        return bool(denied) and all(denied) and not self.removed

    @property
    def problem(self) -> Problem | None:
        """The most important error of this pruning attempt; None if there was none."""
        errors = sorted(self.errors, key=lambda error: isinstance(error, RemovalDenied))
        return Problem.of(errors[0]) if errors else None


@define(eq=False, repr=False)
class _Sweep:
    """
    The position of a pruning pass in the listing of a cluster's backups.

    See Note [A page at a time].

    :ivar after: where the next page begins.
    :ivar kept: the backups of earlier pages that were kept.
    :ivar stopped_at: the backup at which failures ended the work on that page.
    """

    after: str = ""
    kept: tuple[StoredSnapshot, ...] = ()
    stopped_at: SnapshotName | None = None


@define(eq=False, repr=False)
class Pruner:
    """
    Removes backups that the retention policy does not keep.

    Up to three expired backups are kept: the one that the heartbeat names, the newest
    that passed a drill, and the newest that was taken for a drill, which may still run.
    So is each that its mark keeps. A mark is read just before its snapshot is removed.

    :param bases: returns the snapshots that a cluster's change log needs. They are
        kept too.
    :param signed: tells which snapshots may make others expire; None if all may.
    """

    _store: ISnapshotStore
    policy: RetentionPolicy
    _bases: Callable[[ClusterFolder], Awaitable[LogNeeds]] | None = None
    _signed: SignedSnapshots | None = None
    marks: MarkCheck = MarkCheck()
    _sweep: _Sweep = field(factory=_Sweep, init=False)

    async def prune(self, newest: SnapshotName) -> Pruning:
        """
        Remove the expired backups and abandoned uploads in the next page of the listing
        of one cluster's store folder.

        :param newest: the cluster's newest good backup, from which the policy counts.
            Newer ones stay, and make no older one expire.
        """
        if not self._sweep.after.startswith(f"{newest.folder}/"):
            self._sweep = _Sweep(f"{newest.folder}/")
        pruning = await self._next_page(self._sweep, newest, is_dry=False)
        if pruning.is_finished:
            self._sweep = _Sweep()
        return pruning

    async def needed_by_log(self, folder: ClusterFolder) -> LogNeeds:
        """The snapshots that are kept for the change log."""
        return await self._bases(folder) if self._bases else LogNeeds()

    async def spared(
        self, newest: SnapshotName, expired: Sequence[SnapshotName]
    ) -> dict[SnapshotName, str]:
        """
        Find the expired backups that stay for a ``drill`` or the ``heartbeat``.

        :param expired: the newest first.
        :raises StoreError: the store did not answer.
        """
        spared = _Spared(self._store, newest)
        pruning = Pruning()
        if expired:
            await spared.read_heartbeat(pruning)
        if pruning.errors:
            raise pruning.errors[0]
        for name in expired:
            await spared.includes(name, is_complete=True)
        return spared.names

    async def expired(self, newest: SnapshotName, most: int) -> Pruning:
        """
        Find the backups that `prune` would remove, without removing them.

        The search ends once ``most`` are found, or when the store keeps failing.
        """
        sweep = _Sweep()
        total = Pruning()
        while not total.is_finished and len(total.removed) < most:
            before = sweep.after, sweep.stopped_at
            pruning = await self._next_page(sweep, newest, is_dry=True)
            total.removed += pruning.removed
            total.errors += pruning.errors
            total.is_finished = pruning.is_finished
            is_stuck = (sweep.after, sweep.stopped_at) == before
            if is_stuck or len(total.errors) > _MAX_COMMAND_FAILURES:
                break
        return total

    async def remove(
        self,
        names: Iterable[SnapshotName],
        listed: Sequence[SnapshotName] = (),
        progress: Callable[[int], None] = lambda _done: None,
    ) -> Pruning:
        """
        Remove backups that no mark keeps; give up when several removals in a row fail.

        :param listed: the store's snapshots, which show that a keep has ended.
        :param progress: called with the number of backups that are done.
        :return: the backups that were removed, and the errors.
        """
        pruning = Pruning()
        in_a_row = 0
        for done, name in enumerate(names, 1):
            try:
                if await self._remove(name, listed):
                    pruning.removed.append(name)
                    in_a_row = 0
            except StoreError as error:
                pruning.errors.append(error)
                in_a_row += 1
                if in_a_row > _MAX_COMMAND_FAILURES:
                    break
            progress(done)
        return pruning

    async def remove_with_note(
        self,
        names: Sequence[SnapshotName],
        listed: Sequence[SnapshotName] = (),
        progress: Callable[[int], None] = lambda _done: None,
    ) -> Pruning:
        """Remove backups, and list them in ``pruned.json`` so no loss is reported."""
        problem = await self._note(names)
        pruning = await self.remove(names, listed, progress)
        if problem and (problem := await self._note(pruning.removed)):  # it was full
            pruning.unnoted = problem
        return pruning

    async def _note(self, names: Sequence[SnapshotName]) -> str | None:
        try:
            for folder in sorted({name.folder for name in names}):
                versions = await pruned_by_command(self._store, folder)
                versions += [name.version for name in names if name.folder == folder]
                note = json.dumps({"versions": versions[-_MAX_NOTED_VERSIONS:]})
                await self._store.write(_PRUNED_PATH.format(folder), note.encode())
        except StoreError as error:
            return str(error)
        return None

    async def _next_page(
        self, sweep: _Sweep, newest: SnapshotName, *, is_dry: bool
    ) -> Pruning:
        folder = newest.folder
        pruning = Pruning()
        try:
            page, following = await backups_after(self._store, folder, sweep.after)
            needed = await self.needed_by_log(folder)
            page = _up_to(newest, page, sweep.kept)
            expired = expired_snapshots(page, folder, self.policy)
            old = {stored.name for stored in expired}
            old -= {*needed.bases, needed.next_base}
            old = await self._replaced_by_signed(old, page, pruning)
        except StoreError as error:
            return Pruning(errors=[error])
        due = sorted([*old, *abandoned_uploads(page, folder)], reverse=True)
        spared = _Spared(self._store, newest)
        listed = [stored.name for stored in page.snapshots]
        if old:
            await spared.read_heartbeat(pruning)
        for name in due:
            if sweep.stopped_at is not None and name >= sweep.stopped_at:
                continue
            try:
                stays = await spared.includes(name, is_complete=name in old)
                if not stays and await self._remove(name, listed, is_dry=is_dry):
                    pruning.removed.append(name)
            except StoreError as error:
                pruning.errors.append(error)
                if len(pruning.errors) >= _MAX_FAILURES and name != due[-1]:
                    sweep.stopped_at = name
                    return pruning
        gone = old - spared.names.keys()
        sweep.kept = tuple(
            stored for stored in page.snapshots if stored.name not in gone
        )
        sweep.after = following or ""
        sweep.stopped_at = None
        pruning.is_finished = following is None
        return pruning

    async def _replaced_by_signed(
        self, old: set[SnapshotName], page: Catalogue, pruning: Pruning
    ) -> set[SnapshotName]:
        """
        Return the expired backups that have expired among the signed ones, too.

        :param pruning: gets an error if the newest backup is unsigned, and holds up
            any.
        """
        if not (old and self._signed and await self._signed.are_required()):
            return old
        oldest = min(old)
        newest_first = sorted(page.snapshots, reverse=True)
        signed: list[StoredSnapshot] = []
        replaced = set()
        for stored in (stored for stored in newest_first if stored.name >= oldest):
            name = stored.name
            if name in old and stored in expired_snapshots(
                evolve(page, snapshots=(*signed, stored)), name.folder, self.policy
            ):
                replaced.add(name)
            elif await _is_signed(self._signed, name, pruning):
                signed.append(stored)
        if replaced != old and newest_first[0] not in signed and not pruning.errors:
            pruning.errors.append(StoreError(_NOT_SIGNED))
        return replaced

    async def _remove(
        self,
        name: SnapshotName,
        listed: Sequence[SnapshotName],
        *,
        is_dry: bool = False,
    ) -> bool:
        """Remove a backup, or return False if its mark keeps it."""
        mark = await read_mark(self._store, name)
        if await self.marks.keeps(mark, listed):
            return False
        if is_dry:
            return True
        # First the manifest: without it, the rest counts as unfinished.
        for path in (name.manifest, name.snapshot):
            with suppress(ObjectMissing):
                await self._store.remove(path)
        # The inventory may still list it as kept, so a note or the mark must remain.
        is_unnoted = mark and mark.serial and await self._note([name])
        if mark and not is_unnoted:
            with suppress(ObjectMissing):
                await self._store.remove(name.mark)
        return True


async def _is_signed(
    signed: SignedSnapshots, name: SnapshotName, pruning: Pruning
) -> bool:
    """Whether a snapshot is known to be signed. A failure is added to ``pruning``."""
    if len(pruning.errors) < _MAX_FAILURES:
        try:
            return await signed.include(name)
        except StoreError as error:
            pruning.errors.append(error)
    return False


def _up_to(
    newest: SnapshotName, page: Catalogue, kept: Iterable[StoredSnapshot]
) -> Catalogue:
    """A page with the kept backups and the newest one, and without any later one."""
    known = {newest: StoredSnapshot(name=newest, stored_bytes=0)}
    listed = (*kept, *page.snapshots)
    known |= {stored.name: stored for stored in listed if stored.name <= newest}
    marks_alone = set(page.marks).difference(stored.name for stored in listed)
    incomplete = tuple(marks_alone.union(page.unfinished, page.missing))
    return evolve(page, snapshots=tuple(known.values()), unfinished=incomplete)


async def is_whole(store: ISnapshotStore, name: SnapshotName) -> bool:
    """Whether a snapshot and its manifest can both be read, whatever a listing says."""
    return await exists(store, name.manifest) and await exists(store, name.snapshot)


async def pruned_by_command(store: ISnapshotStore, folder: ClusterFolder) -> list[str]:
    """
    Read the IDs (versions) of the snapshots that an operator pruned, the latest last.
    """
    with suppress(ObjectMissing, check.InvalidDocument):
        content = await read_document(store, _PRUNED_PATH.format(folder))
        note = check.Fields(check.parse_json(content, MAX_MANIFEST_BYTES))
        return list(note.required("versions", check.list_of(check.line(8))))
    return []


async def remove_unfinished(
    store: ISnapshotStore, name: SnapshotName, *, is_marked: bool
) -> None:
    """
    Remove a snapshot whose manifest could not be written.

    The snapshot is kept if the manifest exists, and only the store's answer was lost.

    :raises StoreError: the store refused, or did not answer.
    """
    if not await exists(store, name.manifest):
        await store.remove(name.snapshot)
        if is_marked:
            await store.remove(name.mark)


@define(eq=False, repr=False)
class _Spared:
    """
    Finds the expired backups that must be kept: the newest that passed a drill, the
    newest taken for one since, and the one that the heartbeat names.

    Backups must be passed to `includes` from newest to oldest.

    :ivar names: the backups to keep that were found so far, with the reason.
    """

    _store: ISnapshotStore
    _newest: SnapshotName
    names: dict[SnapshotName, str] = field(factory=dict, init=False)
    _named: str | None = field(default=None, init=False)
    _marked: set[str] | None = field(default=None, init=False)
    _has_verified: bool = field(default=False, init=False)
    _has_hashed: bool = field(default=False, init=False)

    async def read_heartbeat(self, pruning: Pruning) -> None:
        """
        Read which backup the heartbeat names, so that it is not pruned.

        A restore does not trust a listing of the store that lacks that backup.

        :param pruning: collects the error if the store fails.
        """
        try:
            self._named = await BackupStore(self._store).named_by_heartbeat(
                self._newest.folder
            )
        except StoreError as error:
            pruning.errors.append(error)

    async def includes(self, name: SnapshotName, *, is_complete: bool) -> bool:
        """
        Whether a backup that is due for removal must be kept.

        :param is_complete: whether the store listed both the snapshot and its manifest.
        :raises StoreError: the manifest could not be read, so the backup has to stay.
        """
        if not is_complete:
            # The listing may have been incomplete.
            return await is_whole(self._store, name)
        if str(name) == self._named:
            self.names[name] = "heartbeat"
        elif await self._is_for_drills(name):
            self.names[name] = "drill"
        return name in self.names

    async def _is_for_drills(self, name: SnapshotName) -> bool:
        backups = BackupStore(self._store)
        manifest = None if self._has_verified else await backups.manifest(name)
        if manifest is None:
            return False
        if self._marked is None:
            self._marked = set(await read_marks(self._store, name.folder))
        self._has_verified = name.version in self._marked or bool(manifest.verified_at)
        is_first_hashed = manifest.key_hash is not None and not self._has_hashed
        self._has_hashed |= is_first_hashed
        return self._has_verified or is_first_hashed
