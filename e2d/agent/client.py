"""
The backup agent's client, which can neither harm etcd nor back up a wrong cluster.

Note [Each connection may reach another etcd]

A name may have the addresses of several etcds, such as those of two Compose projects,
and etcds with the same flags have the same IDs. So the lineage is checked for each
snapshot, and for each read of new changes. But watches have a connection of their own.

Two connections are compared by reading the lineage key through the first, the second,
and the first again. One member gives the same key, IDs and term each time, and
revisions in that order. A copy has the same lineage, but soon has another revision.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from twisted.internet.defer import CancelledError

from e2d.agent.identity import own_lineage
from e2d.cluster.etcd_keys import LINEAGE, read_keys
from e2d.etcd.client.connection import Call
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.client.metrics import make_scrape
from e2d.etcd.client.session import Login
from e2d.interfaces import (
    Compare,
    Delete,
    EtcdError,
    EtcdUnavailable,
    IByteSource,
    Put,
    TxnResult,
)
from e2d.model.changes import TakeChanges
from e2d.rpc import methods
from e2d.rpc.methods import Fields, Method, Reply

if TYPE_CHECKING:
    from e2d.etcd.client.scrape import Scrape

_ALLOWED = frozenset(
    {
        methods.AUTH_STATUS,
        methods.HASH_KV,
        methods.LEASE_GRANT,
        methods.LEASE_KEEP_ALIVE,
        methods.LEASE_REVOKE,
        methods.LEASE_TIME_TO_LIVE,
        methods.MEMBER_LIST,
        methods.PUT,
        methods.RANGE,
        methods.ROLE_GET,
        methods.ROLE_LIST,
        methods.STATUS,
        methods.TXN,
    }
)


class _NotRecognized(EtcdUnavailable):
    def __str__(self) -> str:
        return f"etcd at {self.endpoint} {self.reason}"


class _OneEtcdClient(EtcdClient):
    """
    An etcd client whose address may lead to another etcd at any moment.

    See Note [Each connection may reach another etcd].

    :ivar lineage: the expected lineage, if it is known.
    :ivar strangers: how many connections for watches have reached another etcd.
    """

    lineage: str | None = None
    strangers = 0

    async def revision(self) -> int:
        """
        Return etcd's current revision, after checking that it is the expected cluster.

        :raises EtcdUnavailable: also if another cluster has answered.
        """
        page = await self.page(LINEAGE, b"", 1, None)
        in_etcd = read_keys((item.key, item.value) for item in page.items).lineage
        own = self.lineage
        if own and in_etcd != own and await own_lineage(self, [own]) is None:
            raise _NotRecognized(self.endpoint, "may belong to another cluster")
        return page.revision

    async def snapshot(self) -> IByteSource:
        """
        Start to stream a snapshot, if etcd is the expected cluster.

        :raises EtcdUnavailable: also if another cluster has answered.
        """
        await self.revision()
        stream = await super().snapshot()
        try:
            await self.revision()  # gRPC may have connected again in between
        except (EtcdError, CancelledError):
            await stream.close()
            raise
        return stream

    async def changes(self, first: int, last: int, take: TakeChanges) -> int:
        """Like `EtcdClient.changes`, but only from the etcd that answers the calls."""
        from e2d.etcd.client.changes import read_changes  # noqa: PLC0415 - see there

        return await read_changes(self._connection, first, last, take, self._guard)

    async def _guard(self, other: Call) -> None:
        if not await self.is_same_etcd(other):
            self.strangers += 1
            raise _NotRecognized(self.endpoint, "is one of several at that address")
        await self.revision()

    async def is_same_etcd(self, other: Call) -> bool:
        """
        Whether another connection leads to the same etcd member as this client's calls.

        :raises EtcdError: that could not be found out.
        """
        before = await self.call(methods.RANGE, {"key": LINEAGE})
        theirs = await other(methods.RANGE, {"key": LINEAGE, "serializable": True})
        after = await self.call(methods.RANGE, {"key": LINEAGE})
        if _marks(before) != _marks(after):
            raise _NotRecognized(self.endpoint, "has changed while e2d checked it")
        first, between, last = (one.header.revision for one in (before, theirs, after))
        return _marks(theirs) == _marks(before) and first <= between <= last


def _marks(reply: Reply) -> tuple[object, ...]:
    """The parts of a reply about the lineage key that usual writes do not change."""
    header = reply.header
    return header.cluster_id, header.member_id, header.raft_term, *reply.kvs


class CommandClient(_OneEtcdClient):
    """The client of a command that has an agent's configuration."""

    async def transact(
        self,
        conditions: Sequence[Compare],
        then: Sequence[Put | Delete],
        otherwise: Sequence[Put | Delete],
    ) -> TxnResult:
        """Like `EtcdClient.transact`, if etcd is still the expected cluster."""
        await self.revision()
        return await super().transact(conditions, then, otherwise)


class AgentClient(_OneEtcdClient):
    """
    An etcd client that permits only harmless calls, and no backups while its
    ``lineage`` is None.

    :ivar login_source: the file or the key that has the password, for messages.
    """

    login_source: str = "etcd.auth"

    def log_in_as(self, login: Login | None) -> None:
        """Use this login from the next call on, and remember where it is from."""
        super().log_in_as(login)
        self.login_source = "etcd.auth" if login is None else login.source

    async def revision(self) -> int:
        """Like `_OneEtcdClient.revision`, but refuse an etcd that is not recognized."""
        revision = await super().revision() if self.lineage else None
        if revision is None or self.lineage is None:  # it may have changed meanwhile
            # The plan says why, and etcd may merely be stopped.
            raise _NotRecognized(self.endpoint, "is not read while backups are on hold")
        return revision

    async def scrape(self) -> Scrape:
        """Prepare HTTP requests to etcd's client port; see `make_scrape`."""
        return await make_scrape(self._reactor, self._pool, *self._connection.target())

    async def call(
        self, method: Method, fields: Fields, seconds: float | None = None
    ) -> Reply:
        """
        Call a gRPC method of etcd, if a backup agent is allowed to.

        :raises PermissionError: the call could harm etcd.
        """
        if method not in _ALLOWED and fields != {"action": "GET"}:  # lists alarms
            raise PermissionError(f"an agent never calls {method}")
        return await super().call(method, fields, seconds)
