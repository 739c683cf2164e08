"""The *inventory*: etcd's record of the backups that the store should have. Pure."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from attrs import asdict, evolve, frozen

from e2d.cluster.etcd_keys import fields_in, printable_text
from e2d.formats import fields as check
from e2d.formats.fields import InvalidDocument
from e2d.model.store import ClusterFolder, SnapshotName

_MAX_NAMED = 48
"""
The maximum number of snapshots in the inventory, and of kept ones.

If there are more, it lists an evenly spaced sample, because the value is limited to
4096 bytes.
"""

_MAX_LOST_KEPT = 3

_number = check.number(2**63)
_texts = check.list_of(printable_text)
_versions = check.list_of(check.matching("[0-9a-f]{8}", "a version"))


class Rules(NamedTuple):
    """
    A retention policy: the numbers of snapshots, and the hours of change log, to keep.

    ``log_hours`` is 0 without a change log. The inventory stores ``monthly`` and
    ``yearly`` in a field of their own, since e2d 1.6 discards one with more than five
    rules.
    """

    last: int
    hourly: int
    daily: int
    weekly: int
    log_hours: int
    monthly: int = 0
    yearly: int = 0

    def within(self, other: Rules) -> Rules:
        """The retention rules that keep only what both these and ``other`` keep."""
        return Rules(*map(min, self, other))


class Revisions(NamedTuple):
    """A range of revisions that the change log covers without a gap."""

    first: int
    last: int


@frozen(kw_only=True)
class Inventory:
    """
    The backups that a store had, and those of them that have vanished.

    :param store: a digest of the store's address.
    :param snapshots: oldest first.
    :param spans: the newest gapless revision ranges of the change log.
    :param bases: the short ids of the snapshots that these ranges begin with.
    :param lost: the short ids of the snapshots that have vanished.
    :param lost_revision: the last revision that has vanished from the log; 0 if none.
    :param accepted_at: the revision at which a loss was last accepted. Older snapshots
        may be overwritten.
    :param kept: the short ids of the kept snapshots, also of earlier generations.
    :param lost_kept: the first of those that have vanished.
    """

    store: str
    folder: ClusterFolder
    rules: Rules
    snapshots: tuple[SnapshotName, ...] = ()
    spans: tuple[Revisions, ...] = ()
    bases: tuple[str, ...] = ()
    lost: tuple[str, ...] = ()
    lost_revision: int = 0
    accepted_at: int = 0
    kept: tuple[str, ...] = ()
    lost_kept: tuple[str, ...] = ()

    @property
    def lost_snapshots(self) -> list[SnapshotName]:
        """The snapshots that have vanished, oldest first."""
        return [name for name in self.snapshots if name.version in self.lost]

    @property
    def loss(self) -> str | None:
        """A warning that names the backups that have vanished; None if none have."""
        parts = []
        if lost := self.lost_snapshots:
            count = "the snapshot"
            if len(lost) > 1:
                count = f"{len(lost)} snapshots, the oldest"
            parts.append(f"{count} of {lost[0].taken_at:%Y-%m-%d %H:%M:%S} UTC")
        parts += [f"the kept snapshot {version}" for version in self.lost_kept]
        if self.lost_revision:
            parts.append(f"logged changes up to revision {self.lost_revision}")
        losses = ", and ".join(parts)
        return f"the snapshot store has lost at least {losses}" if parts else None

    def with_loss(self, names: Iterable[SnapshotName], revision: int) -> Inventory:
        """
        Copy the inventory of backups, marking these snapshots as lost, and also a
        change log revision unless it is 0.
        """
        lost = tuple(sorted({*self.lost, *(name.version for name in names)}))
        return evolve(self, lost=lost, lost_revision=revision or self.lost_revision)

    def with_snapshots(self, more: Iterable[SnapshotName]) -> Inventory:
        """
        Copy the inventory, adding the snapshots in ``more``.

        Nothing is added while listed backups are missing from the store, since new
        snapshots may then be going to the wrong disk.
        """
        names = _sample(sorted({*self.snapshots, *more}))
        return self if self.loss else evolve(self, snapshots=names)

    def with_kept(self, present: Sequence[str], lost: Collection[str]) -> Inventory:
        """Copy the inventory with the kept snapshots, or with those that are lost."""
        kept = self.kept if lost else _sample(present)
        return evolve(self, kept=kept, lost_kept=tuple(sorted(lost)[:_MAX_LOST_KEPT]))

    def up_to(self, newest: SnapshotName) -> Inventory:
        """Copy the inventory, without the backups that came after a snapshot."""
        snapshots = tuple(name for name in self.snapshots if name <= newest)
        spans = tuple(
            Revisions(span.first, min(span.last, newest.revision))
            for span in self.spans
            if span.first <= newest.revision
        )
        return evolve(self, snapshots=snapshots, spans=spans, kept=())

    def encode(self) -> bytes:
        """
        Encode the inventory of backups for the etcd key
        `e2d.cluster.etcd_keys.INVENTORY`.
        """
        record = asdict(self, recurse=False) | {"folder": str(self.folder)}
        record["rules"] = self.rules[:5]
        if any(self.rules[5:]):
            record["long_rules"] = self.rules[5:]
        record["snapshots"] = [str(name).rpartition("/")[2] for name in self.snapshots]
        if not self.kept:
            del record["kept"], record["lost_kept"]
        return json.dumps(record, sort_keys=True).encode()

    @classmethod
    def decode(cls, value: bytes | None, folder: ClusterFolder) -> Inventory | None:
        """
        Decode the inventory from its etcd value; None if it is invalid or belongs to
        another cluster.

        An earlier generation's inventory is accepted only if it records that backups
        have vanished.

        :param folder: this cluster's folder in the snapshot store.
        """
        record = fields_in(value)
        own = ClusterFolder.parse(str(record.document.get("folder")))
        if own is None or own.lineage != folder.lineage:
            return None
        spans = check.list_of(check.list_of(_number, 2, 2))
        try:
            paths = (f"{own}/{end}" for end in record.required("snapshots", _texts))
            inventory = cls(
                store=record.required("store", printable_text),
                folder=own,
                rules=Rules(
                    *record.required("rules", check.list_of(_number, 5, 5)),
                    *record.get("long_rules", check.list_of(_number, 2, 2), ()),
                ),
                snapshots=tuple(filter(None, map(SnapshotName.parse, paths))),
                spans=tuple(map(Revisions._make, record.required("spans", spans))),
                bases=record.required("bases", _texts),
                lost=record.required("lost", _texts),
                lost_revision=record.required("lost_revision", _number),
                accepted_at=record.get("accepted_at", _number, 0),
                kept=record.get("kept", _versions, ()),
                lost_kept=record.get("lost_kept", _versions, ()),
            )
        except InvalidDocument:
            return None
        return inventory if own == folder or inventory.loss else None


def _sample[T](items: Sequence[T]) -> tuple[T, ...]:
    if len(items) <= _MAX_NAMED:
        return tuple(items)
    step = (len(items) - 1) / (_MAX_NAMED - 1)
    return tuple(items[round(index * step)] for index in range(_MAX_NAMED))
