"""
The membership lock: the key in etcd that a node holds while it changes the membership
or restarts its etcd, so that only one of these happens at a time.

The key has a lease, so a holder that never comes back does not block the cluster.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from twisted.logger import Logger

from e2d.cluster.etcd_keys import CHANGE, encode_change
from e2d.interfaces import (
    Compare,
    Delete,
    EtcdError,
    EtcdRefused,
    IEtcdClient,
    Put,
)
from e2d.model import LeaseID, NodeID


class ChangeLock:
    """
    One use of the membership lock, for a membership change or a restart.

    The methods that take ``expected`` and ``writes`` add these conditions and writes to
    their etcd transaction. They return whether the transaction succeeded, or raise
    `EtcdError`.

    :param purpose: a description of what the node does under the lock. It is stored in
        the lock with the node's id, so that the node recognizes its own lock even after
        e2d was restarted.
    """

    def __init__(self, client: IEtcdClient, node_id: NodeID, purpose: str) -> None:
        self._client = client
        self._value = encode_change(node_id, purpose)
        self._lease: LeaseID | None = None

    async def take(self, seconds: int) -> bool:
        """
        Take the membership lock with a lease of ``seconds``; return False if the lock
        is not free.
        """
        return await self._take(seconds, [Compare.holds(CHANGE, None)], [])

    async def take_or_renew(
        self, seconds: int, expected: Sequence[Compare], writes: Sequence[Put]
    ) -> bool:
        """Take the lock if it is free, or held by an earlier attempt of this node."""
        free = await self._if_own() or [Compare.holds(CHANGE, None)]
        return await self._take(seconds, [*expected, *free], writes)

    async def confirm(self, expected: Sequence[Compare], writes: Sequence[Put]) -> bool:
        """
        Check with a quorum that this node still holds the membership lock and that the
        ``expected`` conditions hold, and apply ``writes`` if so.
        """
        # Without a write, etcd could answer the transaction without its quorum.
        again = Put(CHANGE, self._value, self._lease)
        held = Compare.holds(CHANGE, self._value)
        return await self._transact([held, *expected], [again, *writes])

    async def release(self, log: Logger) -> None:
        """
        Release the membership lock by revoking its lease. If that fails, the lock
        expires.
        """
        if self._lease is None:
            return
        try:
            await self._client.revoke_lease(self._lease)
        except EtcdError as error:
            log.debug(
                "The membership lock was not released and will expire: {reason}",
                reason=str(error),
            )

    async def release_earlier(
        self, expected: Sequence[Compare], writes: Sequence[Put]
    ) -> bool:
        """
        Apply ``writes``, and release the lock if this node holds it from an earlier
        step.
        """
        own = await self._if_own()
        deletion = [Delete(CHANGE)] if own else []
        return await self._transact([*expected, *own], [*writes, *deletion])

    async def revoke_earlier(self) -> None:
        """
        Revoke the membership lock's lease if this node still holds the lock from an
        earlier step.

        This needs no transaction, which etcd 3.4 refuses under NOSPACE.
        """
        item = await self._client.get(CHANGE)
        if item is not None and item.value == self._value and item.lease:
            with suppress(EtcdRefused):  # it has just expired
                await self._client.revoke_lease(item.lease)

    async def _take(
        self, seconds: int, expected: Sequence[Compare], writes: Sequence[Put]
    ) -> bool:
        self._lease = await self._client.grant_lease(seconds)
        lock = Put(CHANGE, self._value, self._lease)
        return await self._transact(expected, [*writes, lock])

    async def _if_own(self) -> list[Compare]:
        """
        A transaction's condition that this node holds the membership lock; empty if the
        node does not hold it.
        """
        item = await self._client.get(CHANGE)
        is_own = item is not None and item.value == self._value
        return [Compare.holds(CHANGE, self._value)] if is_own else []

    async def _transact(
        self, expected: Sequence[Compare], writes: Sequence[Put | Delete]
    ) -> bool:
        return (await self._client.transact(expected, writes, [])).succeeded
