"""The store as one process reaches it, its spool, and keys that cost no time."""

from __future__ import annotations

import hashlib
from base64 import b64encode
from collections.abc import Callable, Iterator, Sequence
from io import BytesIO
from math import inf

from attrs import define, field, frozen
from cryptography.hazmat.primitives.keywrap import aes_key_wrap

from twisted.internet.defer import Deferred

from e2d.archive.packing import OpeningKeys
from e2d.archive.recipients import Passphrase, Secret
from e2d.archive.sealing import WrappedKey
from e2d.archive.segments import Header, Segment
from e2d.interfaces import IUpload, StoreError
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.writing.changes.spool import Spooled
from simulation.snapshot_store import MemorySnapshotStore

__all__ = ["Bucket", "MemorySpool", "StoreConnection", "keys_of"]


@define(eq=False)
class Bucket:
    """
    The objects, and what is wrong with the store.

    :ivar calm_since: when it last began to answer all calls.
    """

    content: dict[str, bytes] = field(factory=dict)
    calm_since: float = 0.0
    _calm: list[tuple[float, float]] = field(factory=list)
    _held: frozenset[str] = frozenset()
    _refused: frozenset[str] = frozenset()
    _waiting: list[Deferred[None]] = field(factory=list)

    def hold(self, calls: Sequence[str], now: float) -> None:
        """Let these calls wait."""
        self._calm.append((self.calm_since, now))
        self._held, self.calm_since = self._held | set(calls), inf

    def refuse(self, calls: Sequence[str], now: float) -> None:
        """Let these calls fail."""
        self._calm.append((self.calm_since, now))
        self._refused, self.calm_since = self._refused | set(calls), inf

    def resume(self, now: float) -> None:
        """Answer all calls, those that have waited too."""
        self._held = self._refused = frozenset()
        self.calm_since = min(self.calm_since, now)
        waiting, self._waiting = self._waiting, []
        for each in waiting:
            if not each.called:
                each.callback(None)

    def calm_seconds(self, first: float, last: float) -> float:
        """The longest time between two others in which it has answered all calls."""
        if last == inf:
            return inf
        periods = (*self._calm, (self.calm_since, inf))
        return max(min(last, end) - max(first, begin) for begin, end in periods)

    async def admit(self, call: str) -> None:
        """Wait or fail."""
        if call in self._held:
            self._waiting.append(Deferred())
            await self._waiting[-1]
        if call in self._refused:
            raise StoreError("memory:// is down")


@define(eq=False, kw_only=True)
class StoreConnection(MemorySnapshotStore):
    """
    One process's access to a bucket, whose ``content`` it has to be given.

    :param on_write: takes the name of each object that is written in one call.
    :ivar uploading: the name of the last snapshot that it began.
    :ivar is_closed: whether the process has ended.
    """

    _bucket: Bucket
    _on_write: Callable[[str], None]
    uploading: str = ""
    is_closed: bool = False

    async def answering(self, call: str) -> None:
        """See `MemorySnapshotStore.answering`."""
        if not self.is_closed:
            await self._bucket.admit(call)
        if self.is_closed:
            raise StoreError("the process has ended")

    async def write(self, name: str, content: bytes) -> None:
        """See `ISnapshotStore.write`."""
        await super().write(name, content)
        self._on_write(name)

    async def upload(self, name: str, expected_bytes: int) -> IUpload:
        """See `ISnapshotStore.upload`."""
        upload = await super().upload(name, expected_bytes)
        if name.endswith(".snap"):
            self.uploading = name.removesuffix(".snap")
        return upload


@define(eq=False)
class MemorySpool:
    """As `e2d.snapshots.writing.changes.spool.Spool`."""

    _files: dict[tuple[int, int], tuple[Header, bytes]] = field(factory=dict)
    directory: str = "spool"

    def copy(self) -> MemorySpool:
        """As it is on an image of the disk."""
        return MemorySpool(dict(self._files))

    def load(self) -> list[Spooled]:
        """See `Spool.load`."""
        files = (self._files[each] for each in sorted(self._files))
        found: list[Spooled] = []
        for header, content in files:
            is_same = bool(found) and found[-1].header.keys == header.keys
            found.append(Spooled(header, len(content), has_new_keys=not is_same))
        return found

    def draft(self) -> BytesIO:
        """See `Spool.draft`."""
        return BytesIO()

    def must_give_way(self) -> bool:
        """See `Spool.must_give_way`."""
        return False

    def add(
        self,
        segment: Segment,
        signing_key: bytes | None,
        passphrase: Passphrase | None = None,
    ) -> Spooled:
        """See `Spool.add`."""
        header, content = (
            segment.header,
            b"".join(segment.encode(signing_key, passphrase)),
        )
        self._files[_file(header)] = header, content
        return Spooled(header, len(content))

    def read(self, segments: Sequence[Spooled]) -> Iterator[bytes]:
        """See `Spool.read`."""
        if any(_file(each.header) not in self._files for each in segments):
            raise FileNotFoundError
        yield from (self._files[_file(each.header)][1] for each in segments)

    def remove(self, segments: Sequence[Spooled]) -> None:
        """See `Spool.remove`."""
        for each in segments:
            self._files.pop(_file(each.header), None)


def _file(header: Header) -> tuple[int, int]:
    return header.folder.generation, header.end.revision


@frozen
class _CheapPassphrase(Passphrase):
    """It wraps at scrypt's least cost, which the real unwrapping then reads."""

    def wrap(self, key: bytes) -> WrappedKey:
        """See `Passphrase.wrap`."""
        words, salt = self._words.encode(), self._salt
        stretched = hashlib.scrypt(words, salt=salt, n=2, r=1, p=1, dklen=32)
        return {
            "kind": "scrypt",
            "for": self.name,
            "salt": b64encode(salt).decode(),
            "n": 2,
            "r": 1,
            "p": 1,
            "key": b64encode(aes_key_wrap(stretched, key)).decode(),
        }


def keys_of(names: Sequence[str]) -> SnapshotKeys:
    """
    The keys of a node that is configured with the last name, and is given the others.

    :param names: each begins with ``passphrase`` or ``secret``, or is ``none``.
    """
    keys = [
        Secret(hashlib.sha256(each.encode()).digest())
        if each.startswith("secret")
        else _CheapPassphrase(f"{each} of a test", bytes(16))
        for each in reversed(names)
        if each != "none"
    ]
    signing = tuple(each.signing_key for each in keys if isinstance(each, Secret))
    return SnapshotKeys(
        recipients=tuple(keys[:1]),
        opening_keys=OpeningKeys(keys=tuple(keys)),
        signing_keys=signing[:1],
        trusted_keys=signing,
        passphrases=tuple(each for each in keys if isinstance(each, Passphrase)),
    )
