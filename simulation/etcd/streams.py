"""The stream of a fake member's snapshot."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from attrs import define

from zope.interface import implementer

from e2d.interfaces import (
    EtcdUnavailable,
    IByteSource,
)

if TYPE_CHECKING:
    from simulation.etcd.member import FakeEtcd

__all__ = ["FakeByteSource"]

_PIECE = 32 * 1024


@implementer(IByteSource)
@define(eq=False)
class FakeByteSource:
    """A snapshot in pieces. Reading fails once the member or client has stopped."""

    _node: FakeEtcd
    _rest: bytes
    _client_closed: Callable[[], bool] = bool

    def __attrs_post_init__(self) -> None:
        self._node.streams.add(self)

    async def read(self) -> bytes:
        """Return 32 KiB."""
        if self._rest and (self._client_closed() or not self._node.running):
            raise EtcdUnavailable(self._node.name, "connection lost")
        piece, self._rest = self._rest[:_PIECE], self._rest[_PIECE:]
        if not piece:
            self._node.streams.discard(self)
        return piece

    async def close(self) -> None:
        """Drop the rest."""
        self._rest = b""
        self._node.streams.discard(self)
