"""The record in etcd of the backups that the store should have. Pure."""

from __future__ import annotations

import json
from collections.abc import Iterable

from attrs import asdict, evolve, frozen

from e2d import fields as check
from e2d.cluster.etcd_keys import fields_in, printable_text
from e2d.fields import InvalidDocument
from e2d.model.store import ClusterFolder, SnapshotName

_AT_EACH_END = 24
"""Of more snapshots, so many old and new ones are named: a value has 4096 bytes."""

_number = check.number(2**63)
_texts = check.list_of(printable_text)


@frozen(kw_only=True)
class Inventory:
    """
    The backups that a store had, and those of them that have vanished.

    :param store: a digest of the store's address.
    :param rules: the four counts of the retention, and the hours of log that are kept.
    :param snapshots: oldest first.
    :param spans: the first and last revision of the newest unbroken parts of the log.
    :param bases: the versions of the snapshots that these parts begin with.
    :param lost: the versions of the snapshots that have vanished.
    :param lost_revision: the last revision that has vanished from the log; 0 if none.
    """

    store: str
    folder: ClusterFolder
    rules: tuple[int, ...]
    snapshots: tuple[SnapshotName, ...] = ()
    spans: tuple[tuple[int, ...], ...] = ()
    bases: tuple[str, ...] = ()
    lost: tuple[str, ...] = ()
    lost_revision: int = 0

    @property
    def loss(self) -> str | None:
        """A warning that names the backups that have vanished; None if none have."""
        parts = []
        if lost := [name for name in self.snapshots if name.version in self.lost]:
            count = f"{len(lost)} snapshots, the oldest" if lost[1:] else "the snapshot"
            parts.append(f"{count} of {lost[0].taken_at:%Y-%m-%d %H:%M:%S} UTC")
        if self.lost_revision:
            parts.append(f"logged changes up to revision {self.lost_revision}")
        what = ", and ".join(parts)
        return f"the snapshot store has lost at least {what}" if parts else None

    def with_snapshots(self, more: Iterable[SnapshotName]) -> Inventory:
        """Add snapshots, but not during a loss: they may be on the wrong disk."""
        names = sorted({*self.snapshots, *more})
        del names[_AT_EACH_END:-_AT_EACH_END]
        return self if self.loss else evolve(self, snapshots=tuple(names))

    def encode(self) -> bytes:
        """The value of `e2d.cluster.etcd_keys.INVENTORY`."""
        record = asdict(self, recurse=False) | {"folder": str(self.folder)}
        record["snapshots"] = [str(name).rpartition("/")[2] for name in self.snapshots]
        return json.dumps(record, sort_keys=True).encode()

    @classmethod
    def decode(cls, value: bytes | None, folder: ClusterFolder) -> Inventory | None:
        """Decode a value; None if it is invalid, or was inherited by a restore."""
        record = fields_in(value)
        if record.document.get("folder") != str(folder):
            return None
        span = check.list_of(_number, 2, 2)
        try:
            paths = (f"{folder}/{end}" for end in record.required("snapshots", _texts))
            return cls(
                store=record.required("store", printable_text),
                folder=folder,
                rules=record.required("rules", check.list_of(_number, 5, 5)),
                snapshots=tuple(filter(None, map(SnapshotName.parse, paths))),
                spans=record.required("spans", check.list_of(span)),
                bases=record.required("bases", _texts),
                lost=record.required("lost", _texts),
                lost_revision=record.required("lost_revision", _number),
            )
        except InvalidDocument:
            return None
