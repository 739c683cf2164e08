"""
Writes claims, which only one node can create, so that only one new cluster starts.

Claims are created conditionally, signed like snapshot manifests, and never deleted by
e2d. A claim that has to stop the members of a replaced cluster also carries
`e2d.archive.signatures`.

Note [Gaps]
-----------
If a restoring node is lost before it writes its claim, that generation never gets one,
and a later restore may use a higher number. An outdated listing of the store can hide
the later restore. The skipped generation then looks like the next one, and claiming it
would succeed. So the claims of higher generations are first read directly by name.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress

from attrs import frozen

from twisted.internet.defer import succeed
from zope.interface import implementer

from e2d.archive.errors import ArchiveError
from e2d.archive.manifest import encode_signed
from e2d.archive.names import PERMIT
from e2d.archive.signatures import (
    MAX_SIGNATURES,
    sign_replacement,
)
from e2d.cluster.recovery.documents import proposal_to_json
from e2d.interfaces import (
    IClaims,
    ISnapshotStore,
    JobFailed,
    ObjectMissing,
    RemovalDenied,
    StoreError,
)
from e2d.model import (
    GIVEN_FILE,
    FoundingClaim,
    RestoreClaim,
    SnapshotSource,
)
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.claims import FORMAT, restore_claim_name
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.stores.objects import exists, read_document

LONGEST_GAP = 4
"""The most consecutive generations that may lack a claim. See Note [Gaps]."""

_PERMIT_CONTENT = b'{"format": 1}\n'


@implementer(IClaims)
@frozen
class StoreClaims:
    """
    Writes claims to the snapshot store.

    :param keys: loads the keys that sign the claims.
    :param given_signatures: loads the signatures that authorize a restore, which the
        operator's command has put beside the snapshot file to restore.
    """

    _store: ISnapshotStore
    _keys: Callable[[], Awaitable[SnapshotKeys]]
    _given_signatures: Callable[[], Awaitable[list[object]]] = lambda: succeed([])

    async def claim(self, claim: FoundingClaim | RestoreClaim) -> bool:
        """Create a claim; return False if a rival was first. See `IClaims.claim`."""
        name, document = _encode(claim)
        try:
            keys = await self._keys()
            if signatures := await self._signatures(claim, keys):
                document["signatures"] = signatures
            content = encode_signed(document, keys.signing_key)
            if isinstance(claim, RestoreClaim) and claim.withdrawn:
                await self._store.write(name, content)
                return True
            if isinstance(claim, RestoreClaim) and await self._has_later(claim):
                return False
            if await self._store.create(name, content):
                return True
            # It is our own if the answer to an earlier attempt was lost.
            existing = await BackupStore(self._store).claim_id(name)
        except (StoreError, ArchiveError) as error:
            raise JobFailed(str(error)) from None
        return existing == document["id"]

    async def _signatures(
        self, claim: FoundingClaim | RestoreClaim, keys: SnapshotKeys
    ) -> list[object]:
        """
        Return a claim's signatures, which authorize a restore to stop the old members.

        A claim that stops no member gets none, since it could be edited into a claim
        that does.
        """
        if not isinstance(claim, RestoreClaim) or claim.withdrawn:
            return []
        proposal = claim.proposal
        if proposal is None or not proposal.assumed:
            return []
        is_given = proposal.source == SnapshotSource(GIVEN_FILE)
        given = await self._given_signatures() if is_given else []
        own = sign_replacement(proposal.replaces, keys.opening_keys.keys)
        return [*given, *own][:MAX_SIGNATURES]

    async def _has_later(self, claim: RestoreClaim) -> bool:
        """Whether one of the next few generations is claimed. See Note [Gaps]."""
        for ahead in range(1, LONGEST_GAP + 1):
            name = restore_claim_name(claim.lineage, claim.generation + ahead)
            with suppress(ObjectMissing):
                await BackupStore(self._store).claim_id(name)
                return True
        return False


async def mark_as_used(store: ISnapshotStore, keys: SnapshotKeys) -> None:
    """
    Mark a snapshot store as used, for a cluster that was created without that store.

    This writes the store's first bootstrap claim. Then no new cluster is created beside
    the backups, even if a listing of the store shows nothing.

    :raises StoreError: the store failed.
    """
    name, document = _encode(FoundingClaim(number=1, proposal_id=""))
    await store.create(name, encode_signed(document, keys.signing_key))


async def write_permit(store: ISnapshotStore) -> None:
    """
    Permit one empty cluster: see Note [The permit] in `e2d.cluster.bootstrap.store`.

    :raises StoreError: the store failed.
    """
    await store.write(PERMIT, _PERMIT_CONTENT)


async def use_up_permit(store: ISnapshotStore) -> None:
    """
    Delete the permit for an empty cluster, or empty it if the store forbids deleting.

    :raises StoreError: the store failed.
    """
    # Most stores have none. A needless deletion would leave a marker, or be denied.
    with suppress(StoreError):  # another user's file can be deleted unread
        if not await exists(store, PERMIT) or not await read_document(store, PERMIT):
            return
    try:
        await store.remove(PERMIT)
    except RemovalDenied:
        await store.write(PERMIT, b"")


def _encode(claim: FoundingClaim | RestoreClaim) -> tuple[str, dict[str, object]]:
    if isinstance(claim, FoundingClaim):
        return claim.name, {"format": FORMAT, "id": claim.proposal_id}
    assert claim.proposal is not None
    proposal = proposal_to_json(claim.proposal)
    name = restore_claim_name(claim.lineage, claim.generation)
    return name, {"format": FORMAT, **proposal, "withdrawn": claim.withdrawn}
