"""
Warns of etcd roles that may write e2d's own keys.

Each request for a role adds an entry to the Raft log (``RoleList`` and ``RoleGet`` in
etcd's ``v3_server.go``). So roles are read again only if their revision has changed.
"""

from __future__ import annotations

from collections.abc import Iterator

from attrs import define, field

from e2d.advice import printable
from e2d.cluster.etcd_keys import PREFIX, RANGE_END
from e2d.cluster.wording import list_names
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.interfaces import EtcdError, ILoop
from e2d.model import ClusterID
from e2d.model.codes import Code
from e2d.rpc import methods
from e2d.rpc.methods import Reply
from e2d.status.warnings import StatusWarning
from e2d.support.services import InterruptibleService

INTERVAL_SECONDS = 300.0
"""Long, because an old etcd logs each question: see Note [Is authentication on]."""

MAX_ROLES = 500
"""How many roles are read, each with a request of its own."""

_RETRY_SECONDS = 5.0
_READ = 0  # ``Permission.Type`` in etcd's ``auth.proto``
_KEYS = f"e2d's keys below {PREFIX.decode()}"


@define(eq=False, repr=False, kw_only=True)
class RoleCheck(InterruptibleService):
    """Reads etcd's roles, except ``root``, which is also the role of e2d's user."""

    _loop: ILoop
    _client: EtcdClient
    _checked: tuple[ClusterID, int] | None = field(default=None, init=False)
    _writers: tuple[str, ...] = field(default=(), init=False)
    _problem: str | None = field(default=None, init=False)
    _has_failed: bool = field(default=False, init=False)

    def warnings(self) -> Iterator[StatusWarning]:
        """Warn as of a risky setting: many clusters have such a role on purpose."""
        if self._writers:
            names = [ascii(name[:64]).replace("`", "?") for name in self._writers]
            roles = "role" if len(names) == 1 else "roles"
            text = f"the etcd {roles} {list_names(names)} may write {_KEYS}"
            yield StatusWarning(
                Code.WIDE_ROLE,
                text,
                remedy="grant only the prefixes that the clients need",
                is_choice=True,
            )
        if self._problem is not None:
            text = f"cannot check which etcd roles may write {_KEYS}: {self._problem}"
            yield StatusWarning(Code.WIDE_ROLE, text, is_choice=True)

    async def _turn(self) -> float:
        situation = self._loop.last_situation()
        if situation is None or situation.membership is None:
            return _RETRY_SECONDS  # the status says what is wrong
        try:
            await self._check(situation.membership.cluster_id)
        except EtcdError as error:
            self._checked = None
            if not self._has_failed:  # an election is no reason for a warning
                self._has_failed = True
                return _RETRY_SECONDS
            self._problem = printable(error)
        else:
            self._has_failed = False
        return INTERVAL_SECONDS

    async def _check(self, cluster_id: ClusterID) -> None:
        revision = await self._client.auth_revision()
        if self._checked == (cluster_id, revision):
            return
        # Authentication needs a user, and adding one raises the revision above 1.
        is_on = revision not in (0, 1) and await self._client.auth_enabled()
        listed = (await self._client.call(methods.ROLE_LIST, {})).roles if is_on else ()
        roles = sorted(set(listed) - {"root"})
        self._writers = tuple(
            [role for role in roles[:MAX_ROLES] if await self._may_write(role)]
        )
        too_many = f"only {MAX_ROLES} of {len(roles)} roles were read"
        self._problem = too_many if len(roles) > MAX_ROLES else None
        # Switching authentication on does not raise the revision, but off does.
        self._checked = (cluster_id, revision) if is_on and revision else None

    async def _may_write(self, role: str) -> bool:
        reply = await self._client.call(methods.ROLE_GET, {"role": role})
        return any(map(_allows_writing, reply.perm))


def _allows_writing(permission: Reply) -> bool:
    """
    Whether a permission allows writing any of e2d's keys.

    Its range ends as that of ``RangeRequest`` in etcd's ``rpc.proto``: without an end
    it is one key, and with a zero byte it has no limit.
    """
    end = permission.range_end or permission.key + b"\0"
    reaches = permission.range_end == b"\0" or end > PREFIX
    return bool(permission.permType != _READ and permission.key < RANGE_END and reaches)
