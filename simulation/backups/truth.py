"""What each cluster held, and when. Times are true ones, in seconds of the reactor."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from math import inf

from attrs import define, field, frozen

from twisted.internet.interfaces import IReactorTime

from e2d.archive.names import ClusterFolder
from e2d.model import ClusterID
from simulation.backups.states import State

__all__ = ["Capture", "ClockErrors", "Life", "Moment", "Stay"]


@frozen(eq=False)
class Moment:
    """A state, and when it began."""

    at: float
    state: State


@define(eq=False)
class Life:
    """
    A cluster, from its creation, restore or copying until its end.

    :ivar past: all that led to its state, also in the clusters that it comes from.
    :ivar reached: the first of those moments for each revision.
    :ivar told_ttls: when etcd was asked for a lease, which one, and its answer.
    :ivar fits_store: whether its folder had nothing but its own past, from its own
        address, when it began.
    :ivar lacks_writes: whether it began from an old disk or by hand, without the writes
        of another cluster, and no operator has kept it since.
    :ivar wrote_at: when it first wrote to the store.
    :ivar silent_until: until when etcd does not tell the revision of its users.
    """

    _clock: IReactorTime
    name: str
    cluster_id: ClusterID
    past: list[Moment]
    address: str = "n1:2380"
    reached: dict[int, Moment] = field(factory=dict, init=False)
    told_ttls: list[tuple[float, int, int]] = field(factory=list, init=False)
    born_at: float = field(init=False)
    ended_at: float = field(default=inf, init=False)
    fits_store: bool = field(default=False, init=False)
    lacks_writes: bool = field(default=False, init=False)
    wrote_at: float = field(default=inf, init=False)
    silent_until: float = field(default=-inf, init=False)

    def __attrs_post_init__(self) -> None:
        self.born_at = self._clock.seconds()
        self.reached = {each.state.revision: each for each in reversed(self.past)}

    @property
    def state(self) -> State:
        """The present one, or the last."""
        return self.past[-1].state

    @property
    def is_live(self) -> bool:
        """Whether it serves."""
        return self.ended_at == inf

    def become(self, state: State) -> None:
        """Change now."""
        self.past.append(Moment(self._clock.seconds(), state))
        self.reached.setdefault(state.revision, self.past[-1])

    def had(self, state: State) -> bool:
        """Whether it had these keys at this revision."""
        own = self.reached.get(state.revision)
        return own is not None and own.state.keys == state.keys

    def at(self, time: float) -> State:
        """The state after all that happened before a time."""
        return next((e for e in reversed(self.past) if e.at < time), self.past[0]).state

    def during(self, first: float, last: float) -> Iterator[State]:
        """All states between two times."""
        yield self.at(first)
        yield from (each.state for each in self.past if first <= each.at <= last)

    def time_with_auth(self, time: float) -> tuple[float, float]:
        """When authentication was switched on and off, if it was on at this time."""
        changes = [
            after.at
            for before, after in pairwise(self.past)
            if before.state.users.is_enabled != after.state.users.is_enabled
        ]
        began = max((each for each in changes if each <= time), default=0.0)
        return began, min((each for each in changes if each > time), default=inf)

    def overlaps(self, other: Life) -> bool:
        """Whether another cluster has served at the same time."""
        is_beside = self.born_at < other.ended_at and other.born_at < self.ended_at
        return other is not self and is_beside


@frozen(eq=False)
class Capture:
    """
    What etcd has sent for a snapshot.

    :param taker: the process that asked for it.
    """

    life: Life
    at: float
    state: State
    taker: object


@define(eq=False)
class Stay:
    """The first and the last time that a cluster has written to a folder."""

    life: Life
    folder: ClusterFolder
    first: float
    last: float


@define(eq=False)
class ClockErrors:
    """The errors that wall clocks have had. Only one is wrong at a time."""

    _changes: list[tuple[float, float]] = field(factory=list)

    def note(self, now: float, seconds: float) -> None:
        """From now on, a clock may be so far ahead."""
        self._changes.append((now, seconds))

    def is_right_at(self, time: float) -> bool:
        """Whether no clock has passed this time at any other moment."""
        return self.first_showing(time) == self.last_showing(time)

    def _periods(self) -> Iterator[tuple[float, float, float]]:
        """When each error began and ended, and its seconds; first the right clocks."""
        yield -inf, inf, 0.0
        for (began, seconds), (ended, _) in pairwise([*self._changes, (inf, 0.0)]):
            yield began, ended, seconds

    def first_showing(self, reading: float) -> float:
        """The first time at which any clock showed this reading, or more."""
        return min(
            max(began, reading - seconds)
            for began, ended, seconds in self._periods()
            if ended + seconds >= reading
        )

    def last_showing(self, reading: float) -> float:
        """The last time at which any clock showed this reading, or less."""
        return max(
            min(ended, reading - seconds)
            for began, ended, seconds in self._periods()
            if began + seconds <= reading
        )
