"""
The methods of etcd's gRPC API: their paths and the names of their messages.

This module does not load gRPC, so it is cheap to import.
"""

from __future__ import annotations

from typing import Any

from attrs import field, frozen

type Reply = Any
"""A protobuf message that etcd sent; its fields are those of etcd's ``rpc.proto``."""

type Fields = dict[str, Any]
"""The fields of a gRPC request to etcd, by name; a nested message is a mapping, too."""

type Metadata = tuple[tuple[str, str], ...]
"""The headers of a gRPC call, such as a user's login token."""

REQUIRE_LEADER = ("hasleader", "true")
"""The gRPC header that makes a member without a leader fail a call, or end a stream."""


@frozen
class Method:
    """
    One method of etcd's API.

    :param service: ``KV``, ``Cluster``, ...
    :param name: ``Range``, ``MemberAdd``, ...
    :param message_prefix: the start of its messages' names, if that is not ``name``.
    """

    service: str
    name: str
    message_prefix: str = field(default="")
    package: str = "etcdserverpb"

    @property
    def path(self) -> str:
        """The HTTP/2 path by which this gRPC method is called."""
        return f"/{self.package}.{self.service}/{self.name}"

    @property
    def request(self) -> str:
        """The name of this gRPC method's protobuf request message."""
        return f"{self.message_prefix or self.name}Request"

    @property
    def response(self) -> str:
        """The name of this gRPC method's protobuf response message."""
        return f"{self.message_prefix or self.name}Response"


HEALTH = Method("Health", "Check", "Defragment", package="grpc.health.v1")
"""
gRPC's own health check, which needs neither a login nor etcd's database.

Only the arrival of its reply matters, so it borrows an empty request and reply.
"""

RANGE = Method("KV", "Range")
PUT = Method("KV", "Put")
DELETE_RANGE = Method("KV", "DeleteRange")
TXN = Method("KV", "Txn")
COMPACT = Method("KV", "Compact", "Compaction")
WATCH = Method("Watch", "Watch")
LEASE_GRANT = Method("Lease", "LeaseGrant")
LEASE_REVOKE = Method("Lease", "LeaseRevoke")
LEASE_KEEP_ALIVE = Method("Lease", "LeaseKeepAlive")
LEASE_TIME_TO_LIVE = Method("Lease", "LeaseTimeToLive")
LEASE_LEASES = Method("Lease", "LeaseLeases")
MEMBER_ADD = Method("Cluster", "MemberAdd")
MEMBER_REMOVE = Method("Cluster", "MemberRemove")
MEMBER_UPDATE = Method("Cluster", "MemberUpdate")
MEMBER_LIST = Method("Cluster", "MemberList")
MEMBER_PROMOTE = Method("Cluster", "MemberPromote")
ALARM = Method("Maintenance", "Alarm")
STATUS = Method("Maintenance", "Status")
DEFRAGMENT = Method("Maintenance", "Defragment")
HASH_KV = Method("Maintenance", "HashKV")
SNAPSHOT = Method("Maintenance", "Snapshot")
MOVE_LEADER = Method("Maintenance", "MoveLeader")
AUTHENTICATE = Method("Auth", "Authenticate")
AUTH_STATUS = Method("Auth", "AuthStatus")
AUTH_ENABLE = Method("Auth", "AuthEnable")
USER_ADD = Method("Auth", "UserAdd", "AuthUserAdd")
USER_GET = Method("Auth", "UserGet", "AuthUserGet")
USER_GRANT_ROLE = Method("Auth", "UserGrantRole", "AuthUserGrantRole")
USER_LIST = Method("Auth", "UserList", "AuthUserList")
ROLE_ADD = Method("Auth", "RoleAdd", "AuthRoleAdd")
ROLE_DELETE = Method("Auth", "RoleDelete", "AuthRoleDelete")
ROLE_LIST = Method("Auth", "RoleList", "AuthRoleList")
ROLE_GET = Method("Auth", "RoleGet", "AuthRoleGet")

MAX_LOGIN_SECONDS = 120.0
"""The longest wait for `AUTHENTICATE`, whose bcrypt check is slow on a busy member."""
