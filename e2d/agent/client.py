"""
The backup agent's client, which can neither harm etcd nor back up a wrong cluster.
"""

from __future__ import annotations

from e2d.agent.identity import own_lineage
from e2d.cluster.etcd_keys import LINEAGE, read_keys
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.client.session import Login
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
        methods.ROLE_GET,
        methods.ROLE_LIST,
        methods.STATUS,
        methods.TXN,
    }
)


class _NotRecognized(EtcdUnavailable):
    def __str__(self) -> str:
        return f"etcd at {self.endpoint} {self.reason}"


class AgentClient(EtcdClient):
    """
    An etcd client that permits only harmless calls, and verifies the cluster's
    identity.

    etcd may be replaced at any moment, so the identity is checked for each snapshot,
    and for each read of new changes.

    :ivar lineage: the expected lineage; None while backups must not be written.
    :ivar login_source: the file or the key that has the password, for messages.
    """

    lineage: str | None = None
    login_source: str = "etcd.auth"

    def log_in_as(self, login: Login | None) -> None:
        """Use this login from the next call on, and remember where it is from."""
        super().log_in_as(login)
        self.login_source = "etcd.auth" if login is None else login.source

    async def revision(self) -> int:
        """
        Return etcd's current revision, after checking that it is the expected cluster.

        :raises EtcdUnavailable: also if another cluster has answered.
        """
        page = await self.page(LINEAGE, b"", 1, None)
        in_etcd = read_keys((item.key, item.value) for item in page.items).lineage
        own = self.lineage
        if own is None or (in_etcd != own and await own_lineage(self, [own]) is None):
            raise _NotRecognized(self.endpoint, "may belong to another cluster")
        return page.revision

    async def snapshot(self) -> IByteSource:
        """
        Start to stream a snapshot, after checking that etcd is the expected cluster.

        :raises EtcdUnavailable: also if another cluster has answered.
        """
        await self.revision()
        return await super().snapshot()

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
