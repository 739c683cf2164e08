"""
Compares the inventory with a listing of the store, without I/O.

Note [Vanished or pruned]
-------------------------
With each snapshot, e2d records in etcd an `Inventory` of the store's backups. One of
them counts as lost if it is gone although two retention policies still keep it: this
node's, and that of the node which wrote the inventory. ``e2d snapshot prune`` may run
with any retention and without etcd, so it leaves a list of what it removes in the
store.

A loss does not expire, not even when the cluster is restored or the store's URL
changes. The inventory stays as it is until a lost backup has returned, and no backup
that the retention keeps is missing.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import cached_property

from attrs import evolve, frozen

from e2d.archive.catalogue import Catalogue, StoredSnapshot
from e2d.archive.change_log import LogObject, hour_of, spans_of
from e2d.archive.names import SnapshotName
from e2d.archive.retention import KEPT_SPANS, RetentionPolicy, expired_snapshots
from e2d.cluster.backups.inventory import Inventory, Revisions


@frozen(kw_only=True)
class Listing:
    """
    A cluster's snapshots and change log objects, as listed by the store. A field is
    None if there are too many to list.
    """

    snapshots: set[SnapshotName] | None
    log: Sequence[LogObject] | None

    @cached_property
    def spans(self) -> tuple[Revisions, ...]:
        """The ranges of revisions that the listed change log covers without a gap."""
        spans = spans_of(self.log or ())
        return tuple(
            Revisions(span[0].name.first, span[-1].name.last) for span in spans
        )

    def span_with(self, revision: int) -> Revisions | None:
        """The unbroken range of the change log that contains a revision, if any."""
        return next(
            (span for span in self.spans if span.first <= revision <= span.last), None
        )

    def bases(self, old: Inventory) -> tuple[str, ...]:
        """
        The IDs of the snapshots onto which the change log can be replayed, according to
        the inventory ``old``.

        The result is empty if that inventory is out of date: the change log's gapless
        ranges of revisions no longer begin where it says.
        """
        starts = [span.first for span in self.spans[-KEPT_SPANS:]]
        return old.bases if starts == [span.first for span in old.spans] else ()

    def unlisted(self, old: Inventory) -> set[SnapshotName]:
        """The snapshots that the inventory expects, but the listing lacks."""
        if self.snapshots is None:
            return set(old.lost_snapshots)
        return kept(evolve(old, bases=self.bases(old)), self.snapshots) - self.snapshots

    def hole(self, old: Inventory) -> int:
        """The last revision that vanished from the log before its expiry; 0 if none."""
        if self.log is None:
            return 0
        for span in reversed(old.spans):
            rest = self.span_with(span.last)
            begin = rest.first if rest else span.last + 1
            if begin > span.first:
                later = (part.name for part in self.log if part.name.last >= begin)
                hours = {hour_of(name.ended_at) for name in later}
                # Expiry leaves all kept hours. One is spared, for a listing that lags.
                return begin - 1 if len(hours) < old.rules.log_hours - 1 else 0
        return 0

    def still_lost(self, old: Inventory, present: set[SnapshotName]) -> Inventory:
        """
        Return the backup inventory ``old``, with the backups that have reappeared in
        the store no longer marked as lost.
        """
        lost = set(old.lost) - {name.version for name in present}
        revision = 0 if self.span_with(old.lost_revision) else old.lost_revision
        return evolve(old, lost=tuple(sorted(lost)), lost_revision=revision)


def kept(inventory: Inventory, more: Iterable[SnapshotName]) -> set[SnapshotName]:
    """The snapshots that an inventory's rules keep, among its own and ``more``."""
    names = {*inventory.snapshots, *more}
    stored = tuple(StoredSnapshot(name=name, stored_bytes=0) for name in names)
    catalogue = Catalogue(snapshots=stored, unfinished=(), unknown=())
    rules = inventory.rules._asdict()
    bases = inventory.bases if rules.pop("log_hours") else ()
    expired = expired_snapshots(catalogue, inventory.folder, RetentionPolicy(**rules))
    return names - {old.name for old in expired if old.name.version not in bases}
