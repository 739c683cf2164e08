"""
The *mark* beside a snapshot that an operator has saved, named or kept.

A mark is a signed JSON object of its own, since it changes later, and a copy never
reads a manifest twice.

Note [The end of a keep]
------------------------
A clock that jumps ahead must not end a keep. So no clock is asked, but the dates of the
later snapshots. They show that time has passed up to the last one before the end. What
was left of the keep then must pass again between the snapshots that follow it, and a
leap between two of those counts for little. In a busy cluster that takes a minute.
After a jump of years it would take years, and no retention keeps so much evidence, so
`_LONGEST_DOUBT` is enough.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Collection, Iterable, Mapping
from datetime import UTC, datetime, timedelta
from itertools import pairwise

from attrs import field, frozen

from e2d.archive.errors import ArchiveError
from e2d.archive.manifest import MAX_MANIFEST_BYTES, encode_with_signer
from e2d.archive.names import SnapshotName
from e2d.archive.passphrase_signatures import with_passphrase_signature
from e2d.archive.sealing import KEY_BYTES, WrappedKey
from e2d.formats import fields as check
from e2d.interfaces import ISnapshotStore, ObjectMissing, ObjectUnreadable
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.protection import require_signature
from e2d.snapshots.stores.listing import all_catalogues
from e2d.snapshots.stores.objects import read_document
from e2d.support.files import RunInPool
from e2d.support.services import for_each

FOREVER = datetime.max.replace(tzinfo=UTC)
"""The end of a keep that has none."""

NAME_PATTERN = r"(?![0-9a-f]{8}$|(?:latest|original)$)[A-Za-z][-A-Za-z0-9_]{0,62}"
"""Matches a snapshot's name. It looks like no version, option, path or file name."""

STAND_IN = b"e2d could not read this mark in the store that it copied.\n"
"""Copied in place of an unreadable mark. As any invalid mark, it keeps a snapshot."""

_FORMAT = 1
_READS_AT_ONCE = 8

_LONGEST_DOUBT = timedelta(days=5)
"""
How long a clock must have run after a jump before its date ends a keep.

The default's seven daily snapshots always span that, so an ended keep stays ended.
"""

_LONGEST_STEP = timedelta(days=2)
"""The most time that is believed to have passed between two snapshots."""


@frozen(kw_only=True)
class Mark:
    """
    What an operator has asked for one snapshot.

    :param is_saved: whether ``e2d snapshot save`` took the snapshot, and not e2d.
    :param until: the end of the keep, or `FOREVER`; None leaves it to the retention.
    :param serial: rises with each change, so that a copy can tell the later mark. It is
        0 after a plain ``save``.
    :param damage: why the stored mark is unreadable. The other fields are then unknown.
    :param document: the JSON that the mark was decoded from.
    :param wrapped: what a passphrase derives the key of its signature from.
    """

    snapshot: SnapshotName
    is_saved: bool = False
    name: str | None = None
    until: datetime | None = None
    serial: int = 0
    damage: str | None = None
    document: Mapping[str, object] = field(factory=dict, eq=False, repr=False)
    wrapped: tuple[WrappedKey, ...] = field(default=(), eq=False, repr=False)

    def is_in_force(self, others: Collection[SnapshotName]) -> bool:
        """
        Whether the mark asks to keep its snapshot. See Note [The end of a keep].

        :param others: snapshots of the store, with the newest among them.
        """
        if self.until is None:
            return False
        if all(name.taken_at <= self.until for name in others):  # the usual, quick case
            return True
        own = self.snapshot
        before = own.taken_at
        after: list[datetime] = []
        for name in sorted(others):
            if name <= own or name.folder.lineage != own.folder.lineage:
                continue
            if name.taken_at > self.until:
                after.append(name.taken_at)
            else:
                before, after = name.taken_at, []
        steps = (min(end - start, _LONGEST_STEP) for start, end in pairwise(after))
        left = min(self.until - before, _LONGEST_DOUBT)
        return not after or sum(steps, timedelta()) < left

    @property
    def end(self) -> str | None:
        """The end of the keep, as JSON has it."""
        if self.until == FOREVER:
            return "forever"
        return self.until.isoformat() if self.until else None

    def encode(self, keys: SnapshotKeys) -> bytes:
        """Encode the mark, signed as a manifest is. Blocks."""
        # Not the manifest's keys: after a rekey, the copy has another manifest.
        phrase = keys.passphrase
        wrapped = [phrase.wrap(secrets.token_bytes(KEY_BYTES))] if phrase else []
        document = {
            "format": _FORMAT,
            "marks": str(self.snapshot),
            "saved": self.is_saved,
            "name": self.name,
            "until": self.end,
            "serial": self.serial,
            "keys": wrapped,
        }
        signed = with_passphrase_signature(document, wrapped, phrase)
        return encode_with_signer(signed, keys.signing_key)

    @classmethod
    def decode(cls, snapshot: SnapshotName, content: bytes) -> Mark:
        """Decode a snapshot's mark, or note its ``damage``. No signature is checked."""
        if content == STAND_IN:
            damage = "its original could not be read when the snapshot was copied"
            return cls(snapshot=snapshot, damage=damage)
        try:
            fields = check.Fields(check.parse_json(content, MAX_MANIFEST_BYTES))
            fields.required("format", check.number(_FORMAT))
            if fields.required("marks", check.string) != str(snapshot):
                return cls(snapshot=snapshot, damage="it belongs to another snapshot")
            return cls(
                snapshot=snapshot,
                is_saved=fields.required("saved", check.boolean),
                name=fields.optional("name", check.matching(NAME_PATTERN, "a name")),
                until=fields.required("until", check.nullable(_end)),
                serial=fields.required("serial", check.number(2**63)),
                document=fields.document,
                wrapped=fields.required(
                    "keys", check.list_of(check.typed(dict, "a JSON object"))
                ),
            )
        except check.InvalidDocument as error:
            return cls(snapshot=snapshot, damage=str(error))


def _end(value: object) -> datetime:
    return FOREVER if value == "forever" else check.utc_time(value)


async def read_mark(store: ISnapshotStore, snapshot: SnapshotName) -> Mark | None:
    """
    Read a snapshot's mark, whatever a listing says; None if it has none.

    :raises StoreError: it could not be read.
    """
    try:
        return Mark.decode(snapshot, await read_document(store, snapshot.mark))
    except ObjectMissing:
        return None
    except ObjectUnreadable as error:  # as if archived: asking again does not help
        return Mark(snapshot=snapshot, damage=str(error))


async def read_marks_of(
    store: ISnapshotStore, snapshots: Iterable[SnapshotName]
) -> list[Mark]:
    """
    Read the marks of those snapshots that have one, in any order.

    :raises StoreError: one could not be read.
    """
    found = []

    async def read(snapshot: SnapshotName) -> None:
        if mark := await read_mark(store, snapshot):
            found.append(mark)

    await for_each(snapshots, read, _READS_AT_ONCE)
    return found


async def marks_named(store: ISnapshotStore, name: str) -> list[Mark]:
    """
    Find the marks that give this name to a snapshot of the store.

    :raises StoreError: the store did not answer.
    """
    marks = []
    async for page in all_catalogues(store):
        marked = (stored.name for stored in page.snapshots if stored.is_marked)
        marks += await read_marks_of(store, marked)
    return [mark for mark in marks if mark.name == name]


@frozen
class MarkCheck:
    """
    Checks marks with a node's keys. It raises `StoreError` if those cannot be read.

    :param keys: reads the node's keys; blocks.
    """

    _keys: Callable[[], SnapshotKeys] = SnapshotKeys
    _run_in_pool: RunInPool | None = None

    async def doubt(self, mark: Mark, *, needs_keys: bool = False) -> str | None:
        """
        Why a mark is not to be believed; None if it is whole, and signed enough.

        :param needs_keys: whether a missing key file is an error, rather than a doubt.
        """
        if mark.damage or self._run_in_pool is None:
            return mark.damage
        keys = await self._run_in_pool(self._keys)
        try:
            if keys.signs:
                await self._run_in_pool(
                    lambda: require_signature(mark.document, mark.wrapped, keys)
                )
        except ArchiveError:
            if keys.lacks_signer and needs_keys:
                raise keys.missing[0] from None
            return "no key of this node has signed it"
        return None

    async def keeps(self, mark: Mark | None, others: Collection[SnapshotName]) -> bool:
        """
        Whether a mark keeps its snapshot from every pruning, as one in doubt does.

        :param others: see `Mark.is_in_force`.
        """
        if mark is None:
            return False
        return mark.is_in_force(others) or await self.doubt(mark) is not None
