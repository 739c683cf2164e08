"""
Checks that this node's etcd answers on a new connection.

Etcd stops accepting clients when they hold all but 150 of its file descriptors
(``reservedInternalFDNum`` in its ``embed/etcd.go``). The kernel still completes their
connections, so new clients time out, while e2d's old connection works.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

from attrs import define, field

from e2d.interfaces import EtcdError
from e2d.model import Address, ChildState, Serving
from e2d.support.services import InterruptibleService

CHECK_SECONDS = 15.0
"""The seconds between two checks. Each costs up to two TLS handshakes."""

ERROR_SECONDS = 600.0
"""
The seconds until an etcd is checked again that has rejected a connection.

A bad certificate has its own warning. Etcd logs each attempt, and attempts less than
five minutes apart would be reported as a refused client.
"""

_LOOPBACKS = {"0.0.0.0": "127.0.0.1", "::": "127.0.0.1"}  # noqa: S104 - not bound

_MISSES = 2
"""So many checks in a row must fail, since one may fall into a pause of etcd."""


@define(eq=False, repr=False, kw_only=True)
class NewConnectionCheck(InterruptibleService):
    """
    Connects to the local etcd regularly, as a new client would.

    :param addresses: where etcd listens. It counts the clients of each separately.
    :param probe: see `e2d.etcd.client.connection.Connection.ignores_new_connections`.
    """

    _child: Callable[[], ChildState]
    _addresses: Sequence[Address]
    _probe: Callable[[Address], Awaitable[bool]]
    _pid: int | None = field(default=None, init=False)
    _misses: int = field(default=0, init=False)
    _due: float = field(default=0.0, init=False)

    def fails(self) -> bool:
        """Whether the running etcd answers only on old connections."""
        return self._misses >= _MISSES and self._pid == self._serving_pid()

    def _serving_pid(self) -> int | None:
        child = self._child()
        return child.pid if isinstance(child, Serving) else None

    async def _is_ignored(self) -> bool:
        for address in self._addresses:
            host = _LOOPBACKS.get(address.host, address.host)
            if await self._probe(Address(host, address.port)):
                return True
        return False

    async def _turn(self) -> float:
        if (pid := self._serving_pid()) != self._pid:
            self._pid, self._misses, self._due = pid, 0, 0.0
        if pid is None or self._clock.seconds() < self._due:
            return CHECK_SECONDS
        try:
            self._misses = self._misses + 1 if await self._is_ignored() else 0
        except EtcdError:
            self._misses = 0
            self._due = self._clock.seconds() + ERROR_SECONDS
        return self.retry_seconds if self._misses == 1 else CHECK_SECONDS
