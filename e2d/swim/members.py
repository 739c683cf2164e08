"""The gossip member list, and the order in which its members are probed."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice
from typing import TYPE_CHECKING

from attrs import define, evolve

from e2d.swim.lifeguard import Suspicion
from e2d.swim.messages import MemberState, PeerAddress, PushPullEntry, Versions

if TYPE_CHECKING:
    from random import Random


_GONE = frozenset({MemberState.DEAD, MemberState.LEFT})

_SCAN_FACTOR = 3
"""
The factor that decides how random gossip members are chosen from the member list.

If the list is shorter than this many times the wanted number of members, the whole list
is shuffled and searched. In a longer list, a few random picks are enough, as in
memberlist. If these find too few, the list is searched all the same: in a ring of
three, memberlist misses the only possible helper of a probe once in forty times.
"""


@define(eq=False, kw_only=True)
class MemberRecord:
    """
    A member of the gossip ring, as this node knows it.

    :ivar entry: what we tell others about it in a push/pull. Ours always has versions.
    :ivar since: when it got its current state, on the core's clock.
    :ivar suspicion: set while it is a suspect.
    :ivar stream_only_probes: how many probes it has answered only by TCP since its last
        ack by UDP.
    """

    entry: PushPullEntry
    since: float
    suspicion: Suspicion | None = None
    stream_only_probes: int = 0

    @property
    def name(self) -> bytes:
        """The name that identifies the peer in the gossip ring."""
        return self.entry.node

    @property
    def address(self) -> PeerAddress:
        """The IP address and port at which the peer gossips."""
        return self.entry.address

    @property
    def state(self) -> MemberState:
        """Whether the peer is alive, suspect, dead, or has left."""
        return self.entry.state

    @property
    def versions(self) -> Versions:
        """The gossip protocol versions that the peer speaks and understands."""
        assert self.entry.versions is not None
        return self.entry.versions

    @property
    def gone(self) -> bool:
        """Whether the peer is dead or has left the gossip ring."""
        return self.entry.state in _GONE

    def change_state(self, state: MemberState, incarnation: int, now: float) -> None:
        """Set the gossip member's state and incarnation number, and record the time."""
        self.entry = evolve(self.entry, state=state, incarnation=incarnation)
        self.since = now


class MemberList:
    """
    All known gossip members, in the order in which they are probed.

    :param own_name: the name of this node, which is never probed, chosen or forgotten.
    :param random: for the probe order and for random choices.
    """

    def __init__(self, own_name: bytes, random: Random) -> None:
        self._own_name = own_name
        self._random = random
        self._probe_order: list[MemberRecord] = []
        self._by_name: dict[bytes, MemberRecord] = {}
        self._next_index = 0

    def __len__(self) -> int:
        return len(self._probe_order)

    def __iter__(self) -> Iterator[MemberRecord]:
        return iter(self._probe_order)

    def get(self, name: bytes) -> MemberRecord | None:
        """The record of the gossip member with this name; None if it is unknown."""
        return self._by_name.get(name)

    def add(self, record: MemberRecord) -> None:
        """
        Add a new gossip member at a random place in the order in which members are
        pinged.
        """
        assert record.name not in self._by_name
        order = self._probe_order
        order.append(record)
        index = self._random.randrange(max(1, len(order) - 1))
        order[index], order[-1] = order[-1], order[index]
        self._by_name[record.name] = record

    def next_to_probe(
        self, forget_before: float
    ) -> tuple[MemberRecord | None, list[MemberRecord]]:
        """
        Choose the next gossip member to ping. Also return the long-gone members that
        were dropped at the end of a pass through the list.

        The chosen member is None if all other members are dead or have left. With two
        or three members, it can also be None when the list is reshuffled.

        :param forget_before: members that died or left before this time are forgotten.
        """
        forgotten: list[MemberRecord] = []
        checked = 0
        while checked < len(self._probe_order):
            checked += 1
            if self._next_index >= len(self._probe_order):
                forgotten += self._forget(forget_before)
                self._random.shuffle(self._probe_order)
                self._next_index = 0
                continue
            record = self._probe_order[self._next_index]
            self._next_index += 1
            if not record.gone and record.name != self._own_name:
                return record, forgotten
        return None, forgotten

    def choose_random(
        self, count: int, accepts: Callable[[MemberRecord], bool]
    ) -> list[MemberRecord]:
        """
        Choose up to ``count`` other gossip members at random, among those for which
        ``accepts`` is true.
        """
        size = len(self._probe_order)
        if size < _SCAN_FACTOR * count:
            return self._scan(count, accepts)
        chosen: list[MemberRecord] = []
        for _ in range(_SCAN_FACTOR * size):
            if len(chosen) == count:
                break
            record = self._probe_order[self._random.randrange(size)]
            if self._is_eligible(record, accepts) and record not in chosen:
                chosen.append(record)
        missed = count - len(chosen)
        if missed:
            others = (other for other in self._probe_order if other not in chosen)
            eligible = (other for other in others if self._is_eligible(other, accepts))
            chosen += islice(eligible, missed)
        return chosen

    def _scan(
        self, count: int, accepts: Callable[[MemberRecord], bool]
    ) -> list[MemberRecord]:
        shuffled = self._random.sample(self._probe_order, len(self._probe_order))
        eligible = [record for record in shuffled if self._is_eligible(record, accepts)]
        return eligible[:count]

    def _is_eligible(
        self, record: MemberRecord, accepts: Callable[[MemberRecord], bool]
    ) -> bool:
        return record.name != self._own_name and accepts(record)

    def _forget(self, since: float) -> list[MemberRecord]:
        forgotten = [
            record
            for record in self._probe_order
            if self._is_forgettable(record, since)
        ]
        for record in forgotten:
            del self._by_name[record.name]
        if forgotten:
            self._probe_order = [
                record for record in self._probe_order if record.name in self._by_name
            ]
        return forgotten

    def _is_forgettable(self, record: MemberRecord, since: float) -> bool:
        own = record.name == self._own_name
        return record.gone and record.since < since and not own
