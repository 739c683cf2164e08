"""
Turns the changes since a position into a segment.

Note [A watch for each tick]
----------------------------
A standing watch gets one message for each revision, which costs Python fifteen times as
much as the few messages of a watch that catches up. So each tick reads the revision,
and watches from the last recorded one until that has arrived.

etcd before 3.4.36 and 3.5.18 silently leaves out the deletes of a revision at which it
has compacted (etcd#18089, etcd#19179). So the watch begins at the revision that is
recorded already, and counts only if that is still not compacted afterwards.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime
from math import inf

from attrs import define, evolve, field

from twisted.internet.interfaces import IReactorTime

from e2d.archive.names import ClusterFolder
from e2d.archive.sealing import KEY_BYTES
from e2d.archive.segments import (
    NONCE_BYTES,
    DataKey,
    Mark,
    Position,
    Records,
    fingerprint,
    make_segment,
    public_hash,
)
from e2d.files import RunInPool
from e2d.interfaces import EtcdRefused, IChangeSource
from e2d.model import LeaseID
from e2d.model.changes import Change, Changes
from e2d.services import for_each
from e2d.snapshots.changes.spool import Spool, Spooled
from e2d.snapshots.keys import SnapshotKeys

MAX_BACKLOG = 30_000
"""Revisions. For each segment etcd reads all that are left, under a lock that writes
need. So to catch up costs it their square."""

SEGMENT_BYTES = 4 * 1024 * 1024
"""A segment ends with the message of etcd's that makes it larger than this."""

DATA_KEY_SECONDS = 600.0
"""For how long one data key is used. A passphrase takes 0.3 s to unwrap each."""

_LEASES_AT_ONCE = 16


class Gap(Exception):
    """The changes after a position cannot be read any more. The message says why."""


class Diverged(Exception):
    """The cluster has another history than the log: it was restored by hand."""


@define(eq=False, kw_only=True)
class Recorder:
    """
    Reads changes from this node's member, and writes segments to the spool.

    :param keys: loads the keys that seal and sign; called in a thread.
    :param nonce: returns random bytes, given their number.
    """

    _clock: IReactorTime
    _wall_clock: Callable[[], datetime]
    _source: IChangeSource
    _spool: Spool
    _keys: Callable[[], SnapshotKeys]
    _run_in_pool: RunInPool
    _nonce: Callable[[int], bytes]
    _key: DataKey | None = field(default=None, init=False)
    _recorded_with: object = field(default=None, init=False, repr=False)
    _made_for: object = field(default=None, init=False, repr=False)
    _made_at: float = field(default=-inf, init=False)

    async def mark(self) -> Mark:
        """
        Read the cluster's revision, which proves quorum too.

        :raises EtcdError: etcd did not answer.
        """
        began_at = self._wall_clock()
        revision = await self._source.revision()
        return Mark(began_at, self._wall_clock(), revision)

    async def record(
        self, folder: ClusterFolder, start: Position, mark: Mark
    ) -> Spooled:
        """
        Record the changes up to a mark, or the first of them if they are large.

        :raises Gap: see there; likewise `Diverged`.
        :raises EtcdError: etcd failed. The next attempt may succeed.
        :raises StoreError: a key file cannot be read.
        :raises OSError: the spool cannot be written.
        """
        found = await self._read(start, mark.revision)
        changes = [each for each in found.changes if each.revision > start.revision]
        # No TTL is remembered: a client may grant the ID of an ended lease again.
        leases = await self._ttls(sorted(found.leases))
        records = Records(changes, leases, fingerprint(found.changes, start.revision))
        keys = await self._run_in_pool(self._keys)
        key, signing_key = await self._data_key(keys), keys.signing_key
        last = mark if changes[-1].revision == mark.revision else start.mark

        def write() -> Spooled:
            nonce = self._nonce(NONCE_BYTES)
            made = make_segment(folder, start, last, records, key=key, nonce=nonce)
            return self._spool.add(made.header, made.encode(signing_key))

        spooled = await self._run_in_pool(write)
        before, self._recorded_with = self._recorded_with, keys.identity
        return evolve(spooled, has_new_keys=before != keys.identity)

    async def _read(self, start: Position, revision: int) -> Changes:
        """See Note [A watch for each tick]."""
        if revision < start.revision:
            raise Diverged
        if revision - start.revision > MAX_BACKLOG:
            raise Gap(f"it was {revision - start.revision} revisions behind")
        try:
            found = await self._source.changes(start.revision, revision, SEGMENT_BYTES)
        except EtcdRefused as error:
            if error.code not in {"OUT_OF_RANGE", "RESOURCE_EXHAUSTED"}:
                raise
            raise Gap(error.message) from None
        if not await self._source.has_history(start.revision):
            raise Gap("etcd has compacted changes that were not recorded yet")
        if not _has_no_hole(found.changes, start.revision):
            raise Gap("etcd's watch has left out a revision")
        differs = start.hash not in (None, public_hash(found.changes, start.revision))
        if differs and await self._source.has_history(start.revision - 1):
            raise Diverged
        return found

    async def _ttls(self, leases: Sequence[int]) -> dict[int, int]:
        ttls = dict.fromkeys(leases, 0)

        async def ask(lease: int) -> None:
            ttls[lease] = await self._source.granted_ttl(LeaseID(lease))

        await for_each(leases, ask, _LEASES_AT_ONCE)
        return ttls

    def forget_keys(self) -> None:
        """Another node may have written the log since, with other keys."""
        self._recorded_with = None

    async def _data_key(self, keys: SnapshotKeys) -> DataKey | None:
        now = self._clock.seconds()
        if keys.identity != self._made_for or now >= self._made_at + DATA_KEY_SECONDS:
            self._key = await self._run_in_pool(lambda: self._new_key(keys))
            self._made_for, self._made_at = keys.identity, now
        return self._key

    def _new_key(self, keys: SnapshotKeys) -> DataKey | None:
        key = self._nonce(KEY_BYTES)
        wrapped = tuple(each.wrap(key) for each in keys.recipients)
        return DataKey(key, wrapped) if wrapped else None


def _has_no_hole(changes: Sequence[Change], after: int) -> bool:
    last = after
    for each in changes:
        if each.revision - last not in {0, 1}:
            return False
        last = each.revision
    return last > after
