"""
Detects a client address that leads to several etcds, which may have the same IDs.

See Note [Each connection may reach another etcd] in `e2d.agent.client`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from enum import Enum, auto

from attrs import define, field

from twisted.internet.defer import DeferredLock

from e2d.agent.client import AgentClient
from e2d.interfaces import EtcdDenied, EtcdError
from e2d.support.services import InterruptibleService

LOOKUP_SECONDS = 10.0
"""The seconds between two lookups of the name."""

_CONNECTIONS = 3
"""
The connections made to a single IP address, which may be that of a load balancer.

Each costs etcd a login. The guard of the watches finds a balancer that has passed.
"""


class _Answer(Enum):
    SAME = auto()
    OTHER = auto()
    DENIED = auto()
    NONE = auto()


@define(eq=False, repr=False, kw_only=True)
class SharedAddressCheck(InterruptibleService):
    """
    Compares the etcd at each IP address of the agent's ``clientAddr`` with the agent's.

    It connects only when the addresses have changed, or a watch has met another etcd.
    If no address leads to the agent's etcd, the name may have moved. That is checked
    again at each lookup, since the agent follows the name once its connection ends.

    :param connect: makes another client, for one IP address.
    :param resolve: returns the IP addresses; none if the lookup fails.
    :ivar hosts: the IP addresses, while they lead to several etcds; otherwise empty.
    """

    _client: AgentClient
    _connect: Callable[[str], AgentClient]
    _resolve: Callable[[], Awaitable[set[str]]]
    hosts: list[str] = field(factory=list, init=False)
    _passed: object = field(default=None, init=False)
    _failed: list[str] = field(factory=list, init=False)
    _has_moved: bool = field(default=False, init=False)
    _lock: DeferredLock = field(factory=DeferredLock, init=False)

    async def _turn(self) -> float:
        if self._has_moved:
            self._failed = []
        if self._client.lineage is not None:  # else the monitor checks
            await self.check(is_known=True)
        return LOOKUP_SECONDS

    async def check(self, *, is_known: bool) -> None:
        """
        Bring `hosts` up to date.

        :param is_known: whether the agent has recognized a cluster. Until then two new
            etcds may look alike, since neither has a lineage.
        """
        async with self._lock:
            hosts = sorted(await self._resolve())
            state = (hosts, is_known, self._client.strangers)
            if not hosts or hosts == self._failed or state == self._passed:
                return
            tried = hosts if len(hosts) > 1 else hosts * _CONNECTIONS
            answers = {await self._ask(host) for host in tried}
            # If all refuse the login, the password has changed.
            if _Answer.OTHER in answers or {_Answer.SAME, _Answer.DENIED} <= answers:
                self.hosts = self._failed = hosts
                self._has_moved = _Answer.SAME not in answers
            elif _Answer.SAME in answers:
                self.hosts = self._failed = []
            self._passed = state if answers == {_Answer.SAME} else None

    async def _ask(self, host: str) -> _Answer:
        other = self._connect(host)
        try:
            is_same = await self._client.is_same_etcd(other.call)
        except EtcdDenied:
            return _Answer.DENIED
        except EtcdError:
            return _Answer.NONE
        finally:
            await other.close()
        return _Answer.SAME if is_same else _Answer.OTHER
