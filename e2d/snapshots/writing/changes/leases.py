"""
Finds the TTLs of the leases in the change log, with one request for each new lease.

Note [A lease that is granted again]
------------------------------------
A client may grant the ID of an ended lease again, with another TTL, and no watch tells
of that. But the end of a lease deletes all its keys. So a TTL is remembered with one of
the lease's keys, until that key is deleted or put without the lease. That takes every
change, so all is forgotten unless a segment begins where this writer's last one ended.

A segment's revisions are chosen before etcd is asked. So a second request for the same
segment could not tell more about them than the first.
"""

from __future__ import annotations

from attrs import define, field

from e2d.archive.names import ClusterFolder
from e2d.archive.rows import key_in
from e2d.interfaces import IChangeSource
from e2d.model import LeaseID
from e2d.model.changes import Changes
from e2d.support.services import for_each

MAX_LEASES = 250_000
"""
The number of living leases whose TTLs are remembered, in about 50 MB.

Further ones are asked for in each segment.
"""

_LEASES_AT_ONCE = 16


@define(eq=False, repr=False)
class LeaseTTLs:
    """
    The TTLs of the leases that puts name. See Note [A lease that is granted again].

    :ivar _holders: each remembered lease, by the hash of one of its keys. A key with
        the same hash can only make that lease be forgotten early.
    :ivar _answers: the TTLs that etcd was asked for in the current segment.
    """

    _source: IChangeSource
    _end: tuple[ClusterFolder, int] | None = field(default=None, init=False)
    _holders: dict[int, int] = field(factory=dict, init=False)
    _remembered: dict[int, int] = field(factory=dict, init=False)
    _answers: dict[int, int] = field(factory=dict, init=False)

    def begin_segment(self, folder: ClusterFolder, after: int) -> None:
        """Note the revision that the next changes follow."""
        if self._end != (folder, after):
            self._holders.clear()
            self._remembered.clear()
        self._end = None
        self._answers.clear()

    def end_segment(self, folder: ClusterFolder, last: int) -> None:
        """Note that `of` has been given all changes up to a revision."""
        self._end = folder, last

    async def of(self, batch: Changes) -> dict[int, int]:
        """
        The TTL of each lease in the next batch of changes; 0 if the lease has ended.

        :raises EtcdError: etcd did not answer.
        """
        if not (batch.leases or self._holders):
            return {}
        ttls = {}
        unknown = set()
        leases = batch.leases or [0] * len(batch.changes)
        held = {}  # the last lease of each key
        for change, lease in zip(batch.changes, leases, strict=True):
            key = hash(key_in(change.row))
            held[key] = lease
            if self._holders.get(key, lease) != lease:
                del self._remembered[self._holders.pop(key)]
            if lease in self._remembered:
                ttls[lease] = self._remembered[lease]
            elif lease:
                unknown.add(lease)
        if new := sorted(unknown.difference(self._answers)):
            await for_each(new, self._ask, min(len(new), _LEASES_AT_ONCE))
        ttls.update((lease, self._answers[lease]) for lease in unknown)
        self._remember(held)
        return ttls

    async def _ask(self, lease: int) -> None:
        self._answers[lease] = await self._source.granted_ttl(LeaseID(lease))

    def _remember(self, held: dict[int, int]) -> None:
        """Keep etcd's answers about the living leases that these keys have now."""
        for key, lease in held.items():
            ttl = 0 if lease in self._remembered else self._answers.get(lease)
            if ttl and len(self._holders) < MAX_LEASES:
                self._holders[key] = lease
                self._remembered[lease] = ttl
