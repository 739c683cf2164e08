"""
Tracks the members' Raft log positions and traffic, to notice rollbacks and silence.

Note [What is on disk]

etcd reports how far its log is committed (``raft_index``) before it has written all of
that to disk. A member that dies at that moment comes back with less and is healthy,
since it has not acknowledged the rest. etcd writes the entries of one round of raft
before it reports the next. So a reported index is on disk once the member has reported
a higher one. An index that the member never exceeded does not count.

Note [For a while after]

A member that was rolled back answers soon after it starts, and catches up. Its earlier
position is gossiped for another minute, so that its e2d receives the position whatever
the order of events.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from attrs import define, evolve, field, frozen

from e2d.model import (
    ClusterID,
    EtcdMember,
    EtcdStatus,
    MemberID,
    SeenPosition,
)

LINGER_SECONDS = 60.0
"""
Seconds for which a member's earlier Raft log position is still gossiped after the
member answers again, so that its e2d can notice a disk that was rolled back.

That is far more than a node needs after its start to receive the others' gossip.
"""

MAX_TRACKED_MEMBERS = 64
"""How many members' log positions are kept and reported. A cluster has up to nine."""


@define(eq=False)
class _Trace:
    """
    The Raft log positions that were observed for one member, to notice if its data is
    rolled back.

    :ivar latest: the position in its last answer; None while it does not answer.
    :ivar on_disk: the highest position known to be on its disk, if any. See Note [What
        is on disk].
    :ivar reported: the position to gossip, which is ``on_disk`` as of when the member
        stopped answering; None if there is nothing to report.
    :ivar back_since: the time at which the member began to answer again.
    """

    latest: SeenPosition | None = None
    on_disk: SeenPosition | None = None
    reported: SeenPosition | None = None
    back_since: float | None = None

    def answered(self, now: float, position: SeenPosition) -> None:
        latest = self.latest
        known = self.on_disk
        if (
            latest is not None
            and position.index > latest.index
            and (known is None or latest.index > known.index)
        ):
            self.on_disk = latest
        self.latest = position
        if self.reported is None:
            return
        self.back_since = now if self.back_since is None else self.back_since
        if now - self.back_since >= LINGER_SECONDS:
            self._forget(position)

    def _forget(self, position: SeenPosition) -> None:
        """
        Stop gossiping the Raft log position that a member had before it went silent,
        since it has had time to catch up.

        If its current ``position`` is still behind the one believed to be on its disk,
        forget that one too.
        """
        if self.on_disk is not None and position.index < self.on_disk.index:
            self.on_disk = None
        self.reported = self.back_since = None

    def silent(self) -> None:
        self.latest = self.back_since = None
        self.reported = self.on_disk


@define(eq=False)
class LogPositions:
    """Remembers, in memory only, how long the other members' Raft logs have been."""

    _cluster_id: ClusterID | None = field(default=None, init=False)
    _traces: dict[MemberID, _Trace] = field(factory=dict, init=False)

    def update(
        self,
        now: float,
        *,
        status: EtcdStatus | None,
        members: Iterable[EtcdMember] | None,
        answers: Mapping[MemberID, EtcdStatus | None],
    ) -> tuple[SeenPosition, ...]:
        """
        Record how far the other members' Raft logs reach, and return the positions to
        gossip, by which a member whose disk was rolled back can be noticed.

        :param now: the current time in seconds, on the control loop's clock.
        :param status: the status of this node's member; None if it did not answer.
        :param members: etcd's member list; None if it is not known now, in which case
            no member is forgotten.
        :param answers: the statuses of the other members. One that was not asked counts
            as not answering.
        :return: the positions to gossip; empty once all members have been answering for
            a while.
        """
        if status is not None and status.cluster_id != self._cluster_id:
            self._cluster_id = status.cluster_id
            self._traces.clear()
        if members is not None:
            listed = {member.member_id for member in members}
            for gone in self._traces.keys() - listed:
                del self._traces[gone]
        for member_id, answer in answers.items():
            if answer is not None and answer.cluster_id == self._cluster_id:
                self._answered(now, member_id, answer)
        for member_id, trace in self._traces.items():
            if answers.get(member_id) is None:
                trace.silent()
        reported = (trace.reported for _, trace in sorted(self._traces.items()))
        return tuple(position for position in reported if position is not None)

    def _answered(self, now: float, member_id: MemberID, answer: EtcdStatus) -> None:
        trace = self._traces.get(member_id)
        if trace is None:
            if len(self._traces) >= MAX_TRACKED_MEMBERS:
                return
            trace = self._traces[member_id] = _Trace()
        position = SeenPosition(
            cluster_id=answer.cluster_id,
            member_id=member_id,
            term=answer.raft_term,
            index=answer.raft_index,
        )
        trace.answered(now, position)


STEADY_SECONDS = 0.9
"""
The minimum number of seconds between two readings of a member's Raft traffic that are
compared to see whether it is silent.

Closer readings prove nothing: each voter answers ten Raft heartbeats a second by
default, and one a second with slow settings.
"""


@frozen
class _Count:
    """
    A reading of the etcd leader's counter of bytes received from one member.

    :param at: when the counter was first seen at this value.
    :param read: when the counter was last read.
    :param interrupted: whether the leader could not be asked since then.
    """

    number: int
    at: float
    read: float
    interrupted: bool = False


@define(eq=False)
class RaftTraffic:
    """
    Which members take part in raft, by what the leader has received from each.

    See "Frozen members look connected" in docs/internals/hazards.rst.

    :ivar silent_since: the inactive members, and since when; None if unknown.
    :ivar linked_since: the active members, and since when without interruption.
    """

    silent_since: dict[MemberID, float] | None = field(default=None, init=False)
    linked_since: dict[MemberID, float] = field(factory=dict, init=False)
    _leader: MemberID | None = field(default=None, init=False)
    _counts: dict[MemberID, _Count] = field(factory=dict, init=False)

    def update(
        self,
        now: float,
        leader: MemberID | None,
        members: Iterable[MemberID],
        counts: Mapping[MemberID, int] | None,
    ) -> None:
        """
        Mark each member as active or silent, by whether the leader's count of bytes
        received from it has changed.

        :param leader: the member that counted.
        :param members: the other members.
        :param counts: bytes received from each; None if the leader did not answer.
        """
        if counts is None or leader is None or leader != self._leader:
            self._interrupt()
        if leader is None or leader != self._leader:
            self._counts.clear()
            self._leader = leader
        if counts is None or leader is None:
            return
        known = frozenset(members)
        for gone in self._counts.keys() - known:
            self._forget(gone)
        for member_id in known:
            self._compare(now, member_id, counts.get(member_id, 0))

    def _interrupt(self) -> None:
        """
        Record a failure to read the leader's counts of the bytes received from each
        member.

        The previous counts are kept. They only rise, so a member whose count is
        unchanged at the next reading was silent in between. A count of 0 is forgotten,
        since a leader that has restarted would report 0 too.
        """
        self.linked_since.clear()
        self.silent_since = None
        self._counts = {
            member_id: evolve(count, interrupted=True)
            for member_id, count in self._counts.items()
            if count.number
        }

    def _forget(self, member_id: MemberID) -> None:
        del self._counts[member_id]
        self.linked_since.pop(member_id, None)
        if self.silent_since is not None:
            self.silent_since.pop(member_id, None)

    def _compare(self, now: float, member_id: MemberID, number: int) -> None:
        before = self._counts.get(member_id)
        if before is None or (before.interrupted and number != before.number):
            self._counts[member_id] = _Count(number, now, now)
            return
        if now - before.read < STEADY_SECONDS:
            return
        if before.interrupted:
            # A restarted leader may have the same count by chance: compare once more.
            self._counts[member_id] = _Count(number, before.at, now)
            return
        if self.silent_since is None:
            self.silent_since = {}
        if number == before.number:
            self._counts[member_id] = _Count(number, before.at, now)
            self.linked_since.pop(member_id, None)
            self.silent_since.setdefault(member_id, before.at)
        else:
            # A smaller count means that the leader restarted, and has received traffic
            # from the member since.
            self._counts[member_id] = _Count(number, now, now)
            self.silent_since.pop(member_id, None)
            self.linked_since.setdefault(member_id, before.read)
