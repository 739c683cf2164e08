"""
Hashes a member's keys, and compares restored keys with the hash in a manifest.

Note [Hash for a drill]
-----------------------
The revision of a snapshot is known at its end, so the member hashes its keys then. But
a compaction during the upload makes that hash useless, and a slow upload always meets
one. So the member also hashes them right before the snapshot, at the revision that the
snapshot holds at least. That hash is stored if the compact revision has moved since.
"""

from __future__ import annotations

from contextlib import suppress

from twisted.internet.defer import DeferredLock

from e2d.archive.errors import ArchiveError
from e2d.archive.manifest import KeyHash, Manifest
from e2d.interfaces import EtcdError, EtcdRefused, IEtcdClient
from e2d.model import Revision
from e2d.rpc.errors import is_compacted
from e2d.support.operations.compacting import compact_up_to


async def hash_keys(client: IEtcdClient, revision: Revision) -> KeyHash | None:
    """
    Have etcd hash its keys up to a revision; return None if that is compacted.

    Later writes don't count, such as the deletions of a lease that expires.

    :raises EtcdError: etcd failed.
    """
    try:
        value, compacted = await client.hash_kv(revision)
    except EtcdRefused as error:
        if is_compacted(error.message):
            return None
        raise
    return KeyHash(value=value, revision=revision, compact_revision=compacted)


async def final_hash(
    client: IEtcdClient, lock: DeferredLock, first: KeyHash | None, revision: Revision
) -> KeyHash | None:
    """
    Choose the hash of etcd's keys that is stored with a finished snapshot.

    The keys are hashed again at the snapshot's revision. If that fails, or etcd has
    compacted meanwhile, the first hash is used: see Note [Hash for a drill].

    :param lock: held while the member hashes.
    :param first: the hash from before the snapshot; None if no hash is wanted.
    """
    if first is not None and first.revision != revision:
        with suppress(EtcdError):
            last = await lock.run(hash_keys, client, revision)
            if last is not None and last.compact_revision == first.compact_revision:
                return last
    return first


async def compare_keys(restored: IEtcdClient, manifest: Manifest | None) -> str | None:
    """
    Compare the keys of a restored etcd with those of the member that was saved.

    :return: why they can't be compared; None if they are equal.
    :raises ArchiveError: they differ.
    :raises EtcdError: etcd failed.
    """
    if manifest is None or manifest.key_hash is None:
        await restored.hash_kv(None)  # shows that etcd can read all keys
        return (
            "no hash of the keys was stored with the snapshot (only a snapshot that is"
            " taken for a scheduled drill gets one)"
        )
    return await _compare(restored, manifest.key_hash, manifest.etcd_version)


async def compare_replayed(
    restored: IEtcdClient, expected: KeyHash, version: str
) -> str | None:
    """
    Compare the keys restored from a snapshot and its change log with a live member's
    hash.

    Like `compare_keys`, this raises ``ArchiveError`` if they differ, and ``EtcdError``
    if etcd fails.

    :param version: the etcd version of that member.
    :return: why they can't be compared; None if they are equal.
    """
    # The change log has the history that the cluster has compacted since the snapshot.
    await compact_up_to(restored, expected.compact_revision)
    return await _compare(restored, expected, version)


async def _compare(
    restored: IEtcdClient, expected: KeyHash, version: str
) -> str | None:
    actual = await hash_keys(restored, expected.revision)
    if actual is None or actual.compact_revision != expected.compact_revision:
        return (
            "etcd compacted its history between hashing the keys and taking the"
            " snapshot"
        )
    if actual == expected:
        return None
    if (await restored.status()).version != version:
        return "the stored hash was computed by another version of etcd"
    raise ArchiveError(
        f"the restored keys have the hash {actual.value} at revision {actual.revision},"
        f" but the member that sent the snapshot reported {expected.value}: do not"
        " rely on this snapshot"
    )
