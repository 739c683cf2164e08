"""Discovery in memory: it finds what the test says."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from attrs import define, field

from twisted.internet.defer import Deferred
from zope.interface import implementer

from e2d.interfaces import IDiscovery
from e2d.model import Address, Instance

__all__ = ["MemoryDiscovery"]


@implementer(IDiscovery)
@define(eq=False)
class MemoryDiscovery:
    """
    Finds the addresses that a test gave it.

    :ivar answer: the addresses, or the error to fail with.
    :ivar asked: how often it was called.
    :ivar hanging: whether calls wait for `resume`.
    :ivar cut_off: how many callers gave up while they waited.
    """

    answer: Sequence[Address | Instance] | Exception
    label: str = "the test"
    asked: int = 0
    watched: set[str] = field(factory=set)
    hanging: bool = False
    cut_off: int = 0
    _waiting: list[Deferred[None]] = field(factory=list, init=False)

    async def discover(self, watched: Collection[str] = ()) -> Sequence[Instance]:
        """Return or raise `answer`."""
        self.asked += 1
        self.watched = set(watched)
        if self.hanging:
            await self._wait()
        if isinstance(self.answer, Exception):
            raise self.answer
        return [
            Instance(each) if isinstance(each, Address) else each
            for each in self.answer
        ]

    def resume(self) -> None:
        """Answer all callers that wait."""
        self.hanging = False
        waiting, self._waiting = self._waiting, []
        for waiter in waiting:
            waiter.callback(None)

    def _wait(self) -> Deferred[None]:
        waiting: Deferred[None] = Deferred(self._cut_off)
        self._waiting.append(waiting)
        return waiting

    def _cut_off(self, waiting: Deferred[None]) -> None:
        self.cut_off += 1
        self._waiting.remove(waiting)
