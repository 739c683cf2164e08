"""Reads single manifests, heartbeats and claims as values, and lists a change log."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial

from attrs import field, frozen

from e2d.advice import Advice, Command
from e2d.archive.change_log import (
    LogName,
    LogObject,
    log_prefix,
)
from e2d.archive.errors import ArchiveError
from e2d.archive.manifest import (
    ClusterHeartbeat,
    Manifest,
    decode_heartbeat,
    decode_manifest,
    heartbeat_path,
)
from e2d.archive.names import (
    FOUNDING_CLAIM,
    MANIFEST_SUFFIX,
    ClusterFolder,
    SnapshotName,
)
from e2d.interfaces import ISnapshotStore, ObjectMissing, StoreError
from e2d.model import FoundingClaim, RestoreClaim, RestoreProposal, Revision
from e2d.snapshots.reading.claims import (
    decode_restore_claim,
    parse_claim,
    restore_claim_name,
)
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.stores.adapters import AdaptedStore
from e2d.snapshots.stores.listing import PAGE
from e2d.snapshots.stores.objects import (
    read_document,
)

MAX_LISTED = 200_000
"""The most log objects to list: those of two days without merging, in about 60 MB."""


@frozen
class StoredFile[T]:
    """A manifest or heartbeat as it is stored."""

    content: bytes
    _decode: Callable[[Sequence[bytes]], T] = field(eq=False)

    def decode(self, signers: Sequence[bytes] = ()) -> T:
        """
        Decode the file. If there are ``signers``, one of them must have signed it.

        :raises ArchiveError: it is damaged, has a later format, or is not so signed.
        """
        return self._decode(signers)

    def if_valid(self, signers: Sequence[bytes] = ()) -> T | None:
        """Like `decode`, with None in place of an error."""
        with suppress(ArchiveError):
            return self._decode(signers)
        return None


@frozen
class BackupStore:
    """
    Reads e2d's records in a store. It caches nothing, so make one wherever needed.

    A method that may return None does so for a missing or invalid record, and checks no
    signature. The others raise `ObjectMissing`. All raise `StoreError` if the store
    fails, so that a failure never passes for a missing record.
    """

    _store: ISnapshotStore

    async def manifest_file(self, name: SnapshotName | str) -> StoredFile[Manifest]:
        """Read the manifest of the snapshot with this name, which has no suffix."""
        content = await read_document(self._store, f"{name}{MANIFEST_SUFFIX}")
        return StoredFile(content, partial(decode_manifest, content))

    async def manifest(self, name: SnapshotName) -> Manifest | None:
        """Read and decode a snapshot's manifest."""
        with suppress(ObjectMissing):
            return (await self.manifest_file(name)).if_valid()
        return None

    async def revision_of(self, name: SnapshotName) -> Revision:
        """A snapshot's revision by its manifest, or else the one in its name."""
        return (await self.manifest(name) or name).revision

    async def heartbeat_file(
        self, folder: ClusterFolder
    ) -> StoredFile[ClusterHeartbeat]:
        """Read a cluster's heartbeat."""
        content = await read_document(self._store, heartbeat_path(folder))
        return StoredFile(content, partial(decode_heartbeat, content, folder))

    async def heartbeat(self, folder: ClusterFolder) -> ClusterHeartbeat | None:
        """Read and decode a cluster's heartbeat."""
        with suppress(ObjectMissing):
            return (await self.heartbeat_file(folder)).if_valid()
        return None

    async def named_by_heartbeat(self, folder: ClusterFolder) -> str | None:
        """The name of a cluster's newest snapshot, according to its heartbeat."""
        heartbeat = await self.heartbeat(folder)
        return None if heartbeat is None else heartbeat.snapshot

    async def claim_id(self, name: str) -> str:
        """The ID of the bootstrap or restore that made a claim; empty if damaged."""
        claimed = parse_claim(await read_document(self._store, name)).get("id")
        return claimed if isinstance(claimed, str) else ""

    async def founding_claim(self, name: str) -> FoundingClaim:
        """Read a bootstrap's claim."""
        parts = FOUNDING_CLAIM.fullmatch(name)
        assert parts is not None
        proposal_id = await self.claim_id(name)
        return FoundingClaim(number=int(parts["number"]), proposal_id=proposal_id)

    async def restore_claim(self, name: str, keys: SnapshotKeys) -> RestoreClaim:
        """Read a restore's claim: see `decode_restore_claim`."""
        return decode_restore_claim(name, await read_document(self._store, name), keys)

    async def restore_of(self, generation: tuple[str, int]) -> RestoreProposal | None:
        """The restore that has claimed a lineage's generation, unless it withdrew."""
        with suppress(ObjectMissing):
            name = restore_claim_name(*generation)
            claim = await self.restore_claim(name, SnapshotKeys())
            return None if claim.withdrawn else claim.proposal
        return None

    async def log(
        self,
        folder: ClusterFolder,
        after: int = 0,
        enough: Callable[[Sequence[LogObject]], bool] = lambda _found: False,
    ) -> list[LogObject]:
        """
        List the objects of a cluster's change log that have revisions above ``after``.

        :param enough: whether to stop after a page, given all that was found.
        :raises StoreError: the store did not answer, or there are too many.
        """
        found: list[LogObject] = []
        prefix = log_prefix(folder)
        position = f"{prefix}{after + 1:020d}"
        while len(found) <= MAX_LISTED:
            page = await AdaptedStore(self._store).objects_below(prefix, position, PAGE)
            inside = [
                stored for stored in page.objects if stored.name.startswith(prefix)
            ]
            for stored in inside:
                name = LogName.parse(stored.name)
                if name is not None:
                    found.append(LogObject(name, stored.size_bytes))
            is_last_page = not page.more or len(inside) < len(page.objects)
            if is_last_page or (found and enough(found)):
                return found
            position = inside[-1].name
        raise StoreError(
            Advice(
                f"{self._store.url}: the change log has more than {MAX_LISTED} objects"
                " after one snapshot: give e2d permission to delete objects there, or"
                " name a snapshot from ",
                Command("e2d snapshot list"),
            )
        )


def reaching(revision: int) -> Callable[[Sequence[LogObject]], bool]:
    """Make `BackupStore.log` stop at the object that has this revision."""
    return lambda found: any(
        part.name.first <= revision <= part.name.last for part in found[-PAGE:]
    )
