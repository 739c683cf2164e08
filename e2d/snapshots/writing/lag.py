"""
Asks the node that writes the change log how far that lags behind etcd.

Gossip reports are sent only when they change, so a silent writer may have died. But the
writer also includes its lag when it answers a gossip ping over TCP. That lag plus the
time since the ping is an upper bound on the present lag. The bound needs no common
clock, and stays true whatever happens to the writer.

While the writer keeps up, it is asked rarely, and whenever somebody reads the figure.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from struct import Struct
from typing import Protocol

from attrs import define, field

from twisted.internet.defer import Deferred

from e2d.cluster.backups.change_log import other_writers
from e2d.interfaces import ILoop
from e2d.model import ClusterID, NodeName
from e2d.support.deadlines import finishes_within
from e2d.support.services import InterruptibleService

ASK_SECONDS = 1.5
"""
Seconds between pings that ask the change log's writer for its lag.

This keeps the reported lag at most two of the writer's intervals out of date. Each ping
costs a connection.
"""

RARE_ASK_SECONDS = 10.0
"""
Seconds between pings while nobody reads the figure, and the lag is less than this.

So the bound stays well below that of a late backup, and is recent if the writer dies.
"""

READER_SECONDS = 0.5
"""How long a reader waits for the writer. Then it gets the older, larger bound."""

_ANSWER = Struct("!QQ")
"""
The format of the writer's answer to a ping: cluster ID, and lag in milliseconds.

Any further bytes in an answer are ignored.
"""


class Pings(Protocol):
    """The pings of the gossip ring."""

    async def ping(self, to: NodeName) -> bytes:
        """Ping a node, and return its answer; empty if none comes."""

    def answer_pings_with(self, payload: Callable[[], bytes]) -> None:
        """Set the function that supplies this node's answers."""


@define(eq=False, repr=False, kw_only=True)
class WriterLag(InterruptibleService):
    """
    Tracks how far the change log is behind etcd, by pinging the node that writes it.

    On the writing node, it answers those pings.

    :param own_lag: returns the lag in seconds if this node writes the change log, else
        None.
    :param skipped_seconds: returns the total seconds that have passed without the
        reactor's clock counting them.
    """

    _loop: ILoop
    _ring: Pings
    _own_lag: Callable[[], float | None]
    _skipped_seconds: Callable[[], float]
    _heard_of: int | None = field(default=None, init=False)
    _saved_until: float = field(default=0.0, init=False)
    _refresh_at: float = field(default=inf, init=False)
    _readers: list[Deferred[None]] = field(factory=list, init=False)

    def __attrs_post_init__(self) -> None:
        self._ring.answer_pings_with(self._answer)

    def seconds(self) -> float | None:
        """An upper bound on the lag of another node's change log; None if unknown."""
        if self._heard_of is None or self._heard_of != self._cluster_id():
            return None
        return self._now() - self._saved_until

    async def refresh(self) -> None:
        """Ask the writer now, unless it was just asked, or is asked often anyway."""
        if self.running and self._now() >= self._refresh_at:
            if not self._readers:
                self._repeater.wake()
            self._readers.append(Deferred())
            await finishes_within(self._clock, READER_SECONDS, self._readers[-1])

    async def _turn(self) -> float:
        try:
            keeps_up = await self._ask()
        finally:
            self._refresh_at = inf
            while self._readers:
                self._readers.pop().callback(None)  # ignored if it has given up
        if not keeps_up:
            return ASK_SECONDS
        self._refresh_at = self._now() + ASK_SECONDS
        return RARE_ASK_SECONDS

    async def _ask(self) -> bool:
        """Ping the writer, and return whether its answer shows that it keeps up."""
        situation = self._loop.last_situation()
        if situation is not None and (writers := other_writers(situation)):
            asked_at = self._now()
            answer = await self._ring.ping(
                NodeName(min(writers, key=writers.__getitem__))
            )
            if len(answer) >= _ANSWER.size:
                self._heard_of, milliseconds = _ANSWER.unpack_from(answer)
                self._saved_until = asked_at - milliseconds / 1000
                return (self.seconds() or inf) < RARE_ASK_SECONDS
        return False

    def _answer(self) -> bytes:
        lag = self._own_lag()
        if lag is None or (cluster_id := self._cluster_id()) is None:
            return b""
        return _ANSWER.pack(cluster_id, int(lag * 1000) + 1)

    def _cluster_id(self) -> ClusterID | None:
        situation = self._loop.last_situation()
        status = None if situation is None else situation.observation.status
        return None if status is None else status.cluster_id

    def _now(self) -> float:
        return self._clock.seconds() + self._skipped_seconds()
