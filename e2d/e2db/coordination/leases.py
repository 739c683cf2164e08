"""Leases that last as long as the program keeps them alive."""

from __future__ import annotations

import math
import threading
from contextlib import suppress

from attrs import define, field

from e2d.e2db.errors import Error, UsageError
from e2d.e2db.kv.client import Client
from e2d.e2db.kv.runtime import Event
from e2d.e2db.kv.settings import check_seconds, check_timeout
from e2d.e2db.kv.threads import refuse_at_exit
from e2d.e2db.operations import Block, Mode, operation, operation_with_undo
from e2d.rpc import methods

DEFAULT_TTL_SECONDS = 15

_MAX_TTL_SECONDS = 9_000_000_000
"""The longest lease: ``MaxLeaseTTL`` in etcd's ``server/lease/lessor.go``."""

_RENEWALS_IN_TTL = 3


def check_ttl(ttl: float) -> int:
    """Check a time to live, and round it up: etcd counts whole seconds."""
    return math.ceil(check_seconds("ttl", ttl, 1, _MAX_TTL_SECONDS))


@define(eq=False)
class Session:
    """
    An etcd lease that a thread renews, so that a busy event loop does not lose it.

    The session ends if the cluster is restored. The restored etcd may still have the
    lease, but not the keys that were attached to it.

    :param restores: how many restores the connection had noticed when the lease was
        granted.
    :param expiry: when the lease expires, on the client's clock. It is counted from
        before the request, so it is never later than the expiry in etcd.
    :ivar ended: set when the lease is given up or lost.
    """

    _client: Client
    id: int
    ttl: int
    restores: int
    _expiry: float
    ended: Event = field(factory=Event, init=False)

    @classmethod
    async def start(cls, client: Client, ttl: int) -> Session:
        """Make a lease, and keep it until `end`, or until the connection is closed."""
        refuse_at_exit()
        began = client.runtime.now()
        lease = await client.grant(ttl)
        session = cls(client, lease, ttl, client.restores.count, began + ttl)
        if not session.alive:  # the time went by on a member that did not answer
            await session._renew(client)
        client.connection.leases.add(session.id)
        blocking = client.blocking()
        thread = threading.Thread(
            target=lambda: blocking.runtime.run(session._keep_alive(blocking)),
            name="e2db-lease",
            daemon=True,
        )
        try:
            client.connection.workers.run(thread.start)
        except BaseException:
            session.ended.set()
            raise
        return session

    @property
    def is_over(self) -> bool:
        """Whether the lease is known to have ended."""
        return self.ended.is_set or self.restores != self._client.restores.count

    @property
    def alive(self) -> bool:
        """Whether the lease has neither ended nor outlived its last renewal."""
        return not self.is_over and self._client.runtime.now() < self._expiry

    async def wait_until_lost(self, seconds: float) -> bool:
        """
        Wait for the lease to end, and return whether it did within the given time.

        A lease whose renewal is late counts as ended.
        """
        runtime = self._client.runtime
        deadline = runtime.now() + seconds
        while self.alive:
            if runtime.now() >= deadline:
                return False
            refuse_at_exit()
            await runtime.wait(self.ended, min(deadline, self._expiry) - runtime.now())
        self.ended.set()
        return True

    async def end(self) -> None:
        """Revoke the lease. If etcd is unreachable, the lease expires by itself."""
        try:
            await self._client.revoke(self.id)
        finally:
            self.ended.set()

    async def _keep_alive(self, client: Client) -> None:
        with client.connection.closed.calling(self.ended.set), suppress(Error):
            while await self._renew(client):
                pass
        self.ended.set()
        await client.revoke(self.id)

    async def _renew(self, client: Client) -> bool:
        now = self._client.runtime.now
        pause = self.ttl / _RENEWALS_IN_TTL
        await client.runtime.wait(self.ended, self._expiry - self.ttl + pause - now())
        if self.is_over:
            return False
        began = now()
        reply = await client.call(
            methods.LEASE_KEEP_ALIVE, {"ID": self.id}, max(self._expiry - began, pause)
        )
        self._expiry = began + min(reply.TTL, self.ttl)
        return reply.TTL > 0 and not self.is_over


class Lease(Block[Mode]):
    """
    An etcd lease for rows, which vanish when its ``with`` block ends or its process
    dies.
    """

    def __init__(self, client: Client, ttl: float) -> None:
        super().__init__(client)
        self._ttl = check_ttl(ttl)
        self._session: Session | None = None

    @property
    def id(self) -> int:
        """The lease's ID in etcd."""
        return self._started().id

    @property
    def alive(self) -> bool:
        """Whether the lease was granted, and has been renewed in time."""
        return self._session is not None and self._session.alive

    def _abandon(self, _result: None) -> None:
        self._started().ended.set()

    @operation_with_undo(_abandon)
    async def grant(self) -> None:
        """Create the lease in etcd and keep it alive, without a ``with`` block."""
        await self._enter()

    @operation
    async def revoke(self) -> None:
        """End the lease, which deletes the rows that are attached to it."""
        await self._started().end()

    @operation
    async def wait_until_lost(self, timeout: float | None = None) -> bool:
        """Wait for the lease to end, and return whether it did before the timeout."""
        return await self._started().wait_until_lost(check_timeout(timeout))

    async def _enter(self) -> None:
        if self.alive:
            raise UsageError(
                "this lease is already granted: get a new one from db.lease()"
            )
        if self._session is not None:
            self._session.ended.set()  # a late renewal would keep it for ever
        self._session = await Session.start(self._client, self._ttl)

    async def _exit(self, _error: BaseException | None) -> None:
        await self._started().end()

    def _interrupted(self) -> None:
        if self._session is not None:
            self._session.ended.set()

    def _started(self) -> Session:
        if self._session is None:
            raise UsageError(
                "this lease is not granted: use it in a with block, or call grant()"
            )
        return self._session
