"""A client that cannot harm etcd, nor back up another cluster by mistake."""

from __future__ import annotations

from e2d.agent.identity import own_lineage
from e2d.cluster.etcd_keys import LINEAGE, read_keys
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.interfaces import EtcdUnavailable, IByteSource
from e2d.rpc import methods
from e2d.rpc.methods import Fields, Method, Reply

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
        methods.STATUS,
        methods.TXN,
    }
)


class _NotRecognized(EtcdUnavailable):
    def __str__(self) -> str:
        return f"etcd at {self.endpoint} {self.reason}"


class AgentClient(EtcdClient):
    """
    Etcd may be replaced at any moment, so each snapshot and each tick checks it.

    :ivar lineage: of the cluster to back up; None while backups must not be written.
    """

    lineage: str | None = None

    async def revision(self) -> int:
        """:raises EtcdUnavailable: also if another cluster has answered."""
        page = await self.page(LINEAGE, b"", 1, None)
        found = read_keys((each.key, each.value) for each in page.items).lineage
        own = self.lineage
        if own is None or (found != own and await own_lineage(self, [own]) is None):
            raise _NotRecognized(self.endpoint, "may belong to another cluster")
        return page.revision

    async def snapshot(self) -> IByteSource:
        """:raises EtcdUnavailable: as `revision` does."""
        await self.revision()
        return await super().snapshot()

    async def call(
        self, method: Method, fields: Fields, seconds: float | None = None
    ) -> Reply:
        """:raises PermissionError: the call could harm etcd."""
        if method not in _ALLOWED and fields != {"action": "GET"}:  # lists alarms
            raise PermissionError(f"an agent never calls {method}")
        return await super().call(method, fields, seconds)
