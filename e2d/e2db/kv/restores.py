"""
Notices that etcd was restored, from the headers of its replies.

Note [Noticing a restore]
-------------------------
gRPC connects again by itself, so a connection may see no error at all. And a user may
have rights for nothing but the namespace, whose keys don't tell of a restore. But each
reply has the cluster's id and its revision. A restore shows as another id, as a
revision that has gone back, or as one that has leapt.

What relies on an earlier reply remembers `Restores.count`: a transaction, a lease, a
watch, and what is known about a table.
"""

from __future__ import annotations

import threading
from typing import NamedTuple

from attrs import define, field

from e2d.e2db.kv.threads import late
from e2d.rpc.methods import Reply

ERA = 500_000_000
"""
The number of etcd revisions in an "era", the unit by which e2db recognizes restores. A
restore by e2d adds two eras to the highest known revision, so a new era begins even if
that revision was out of date.
"""


def era_of(revision: int) -> int:
    """
    Round a revision down to a multiple of `ERA`. A restore by e2d moves etcd's revision
    into a later such block, or "era".
    """
    return revision - revision % ERA


class Seen(NamedTuple):
    """How many restores a connection has noticed, and the highest revision since."""

    restores: int = 0
    revision: int = 0


@define(eq=False)
class Restores:
    """
    Tracks the restores of etcd from a backup that one connection has noticed.
    Thread-safe.

    :ivar first_revision: the revision of the connection's first reply.
    :ivar went_back: whether any restore failed to move etcd's revision into a later
        block of ``ERA`` revisions.
    :ivar put_back: the etcd keys of rows that the connection has inserted since the
        last restore, with primary keys from before that restore.
    :ivar least_key: a cache of the lower bound for new automatic primary keys, indexed
        by the number of restores noticed when it was read.
    """

    seen: Seen = field(default=Seen(), init=False)
    first_revision: int = field(default=0, init=False)
    went_back: bool = field(default=False, init=False)
    put_back: set[bytes] = field(factory=set, init=False)
    least_key: dict[int, int] = field(factory=dict, init=False)
    _cluster_id: int = field(default=0, init=False)
    _guard: threading.RLock = field(factory=late("RLock"), init=False)

    @property
    def count(self) -> int:
        """
        How many restores of etcd the connection has noticed. Several between two
        replies count as one.
        """
        return self.seen.restores

    def note(self, header: Reply, restores: int, least: int) -> None:
        """
        Record the cluster ID and revision of a reply from etcd. If they show that etcd
        was restored from a backup, count that restore.

        :param restores: how many restores had been counted when the request was sent.
        :param least: the lowest revision that the reply can have unless etcd was
            restored.
        """
        with self._guard:
            count, highest = self.seen
            if restores != count or not header.revision:
                return  # it may be a late reply from before the restore
            if highest and (
                header.cluster_id != self._cluster_id
                or header.revision >= highest + ERA
                or header.revision < least
            ):
                self.went_back |= era_of(header.revision) <= era_of(highest)
                self.put_back = set()
                self.least_key = {}
                self.seen = Seen(count + 1, header.revision)
            else:
                self.seen = Seen(count, max(highest, header.revision))
            self._cluster_id = header.cluster_id
            self.first_revision = self.first_revision or header.revision
