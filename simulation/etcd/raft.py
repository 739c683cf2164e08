"""
The members of one etcd cluster in memory, with Raft's rules between them.

Note [How the fake reaches consensus]
-------------------------------------
Each member has a log on its disk. A leader appends only while it is linked to a
majority of its voters, and every member that is linked to it has the entry at once. So
each appended entry is committed. A member that is not linked falls behind, and answers
from what it has: stale member lists, reads and snapshots follow from that, as do loss
of quorum and catching up. A leader needs the votes of a majority of the voters that it
knows. A voter refuses if its own log is newer, or if it hears another leader. So an
entry is lost only as in etcd: disks that had it are gone, and their members are back
without it. Then the log of the new leader counts, and members with another log drop
theirs.

Note [How leadership is transferred]
------------------------------------
The leader tells a voter whose log is complete to campaign. It must reach that voter. A
majority of the voters must be linked to the candidate and must not have a newer log:
they vote for it although they hear the leader, and so does the leader. If any of that
is missing, the leader stays. The client that asked gets no answer before its own
deadline: etcd gives up after one election timeout and does not report it.

Elections take `ELECTION_SECONDS` of the injected clock. Nothing else takes time unless
a test says so.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import combinations
from random import Random

from attrs import define, field

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from e2d.interfaces import EtcdRefused, EtcdUnavailable
from e2d.model import ClusterID, EtcdMember, LeaseID, MemberID
from simulation.etcd.member import (
    RULES,
    FakeEtcd,
    Logged,
    MembershipChange,
    Replica,
    Rules,
)
from simulation.etcd.store import Store

__all__ = ["ELECTION_SECONDS", "FakeConsensus", "Traffic"]

_BYTES_PER_SECOND = 100.0


@define(eq=False)
class Traffic:
    """Counts the bytes that members receive from each other as time passes."""

    _clock: IReactorTime
    _hearing: Sequence[tuple[FakeEtcd, MemberID]] = field(default=(), init=False)
    _since: float = field(init=False)

    def __attrs_post_init__(self) -> None:
        self._since = self._clock.seconds()

    def count(self, hearing: Sequence[tuple[FakeEtcd, MemberID]]) -> None:
        """
        Add what was received until now.

        :param hearing: which member hears which peer from now on.
        """
        now = self._clock.seconds()
        heard = (now - self._since) * _BYTES_PER_SECOND
        for node, peer in self._hearing:
            node.received[peer] = node.received.get(peer, 0.0) + heard
        self._since, self._hearing = now, hearing


ELECTION_SECONDS = 1.0
_FOUNDING_TERM = 1
_FIRST_TERM = 2
_HEALTH_SECONDS = 5.0


@define(eq=False)
class FakeConsensus:
    """
    The members with one cluster id.

    :param token: etcd's initial cluster token; ids are derived from it and the URLs.
    :param founders: the initial members.
    :param linked: whether two different members can talk, if both processes answer.
    :ivar nodes: the members that have, or had, a process.
    :ivar history: each change of the membership, oldest first.
    :ivar elected: called with each new leader.
    """

    clock: IReactorTime
    random: Random
    cluster_id: ClusterID
    token: str
    founders: Sequence[EtcdMember]
    linked: Callable[[FakeEtcd, FakeEtcd], bool]
    rules: Rules = RULES[(3, 5)]
    term: int = field(default=_FIRST_TERM, init=False)
    nodes: dict[MemberID, FakeEtcd] = field(factory=dict, init=False)
    history: list[MembershipChange] = field(factory=list, init=False)
    elected: list[Callable[[FakeEtcd], None]] = field(factory=list, init=False)
    _founding: tuple[Logged, ...] = field(init=False)
    _linked_since: dict[frozenset[MemberID], float] = field(factory=dict, init=False)
    _election: IDelayedCall | None = field(default=None, init=False)
    _waiting: list[Deferred[None]] = field(factory=list, init=False)
    _expiries: dict[LeaseID, IDelayedCall] = field(factory=dict, init=False)
    _traffic: Traffic = field(init=False)

    def __attrs_post_init__(self) -> None:
        self._founding = tuple(_added(member) for member in self.founders)
        self._traffic = Traffic(self.clock)

    @property
    def leader(self) -> MemberID | None:
        """The leader. If several believe to lead, the one with the newest term."""
        newest: FakeEtcd | None = None
        for node in self.nodes.values():
            if node.leads and (newest is None or node.term >= newest.term):
                newest = node
        return None if newest is None else newest.member_id

    def found(self, node: FakeEtcd) -> None:
        """Give an initial member the entries that it has before it hears any other."""
        for logged in self._founding:
            node.extend(logged)

    # -- connections between members ------------------------------------------------

    def leader_seen_by(self, node: FakeEtcd) -> MemberID | None:
        """The leader that this member hears; None if it hears none."""
        leader = self._leader_of(node)
        return None if leader is None else leader.member_id

    def connected_for(self, node: FakeEtcd, other: MemberID) -> float | None:
        """For how many seconds a peer has looked connected; None if it does not."""
        if other == node.member_id:
            return float("inf")
        since = self._linked_since.get(frozenset((node.member_id, other)))
        return None if since is None else self.clock.seconds() - since

    def connected_voters(self, node: FakeEtcd) -> int:
        """How many voters have looked connected for five seconds, itself included."""
        links = (
            self.connected_for(node, member.member_id)
            for member in node.replica.member_list.voters()
        )
        return sum(link is not None and link >= _HEALTH_SECONDS for link in links)

    def received(self, node: FakeEtcd) -> Mapping[MemberID, int]:
        """How many bytes a process has received from each peer."""
        self._count_bytes()
        return {peer: int(count) for peer, count in node.received.items() if count >= 1}

    # -- the log --------------------------------------------------------------------

    async def ready(self, node: FakeEtcd, seconds: float, *, quorum: bool) -> None:
        """
        Wait until a member can answer.

        :param quorum: whether it needs a leader with quorum for that.
        :raises EtcdUnavailable: it does not run, or can't answer within so many
            seconds.
        """
        deadline = self.clock.seconds() + seconds
        while True:
            if not node.running:
                raise EtcdUnavailable(node.name, "connection refused")
            serves = node.answers and node.admits and not node.defragmenting
            if serves and (not quorum or self.commits(node)):
                return
            if self.clock.seconds() >= deadline:
                raise EtcdUnavailable(node.name, "deadline exceeded")
            await self._change(deadline - self.clock.seconds())

    def commits(self, node: FakeEtcd) -> bool:
        """Whether the member hears a leader whose entries reach a majority."""
        leader = self._leader_of(node)
        if leader is None or not node.gets_entries:
            return False
        now = self.clock.seconds()
        following = (v for v in self._linked(leader) if v.keeps_up(now))
        return leader.has_majority(following)

    def append[T](self, node: FakeEtcd, entry: Callable[[Replica], T]) -> T:
        """
        Append an entry, and return its result on the leader.

        :param node: the member that got the request. It must hear a leader.
        """
        leader = self._leader_of(node)
        assert leader is not None
        results: list[T] = []
        refusals: list[EtcdRefused] = []

        def first(replica: Replica) -> None:
            try:
                result = entry(replica)
            except EtcdRefused as refusal:
                refusals.append(refusal)
            else:
                results.append(result)

        before = leader.replica.member_list.members()
        leader.extend(Logged(leader.term, first))
        self._replicate()
        self._note_change(leader, before)
        if refusals:
            raise refusals[0]
        return results[0]

    def write[T](self, node: FakeEtcd, change: Callable[[Store], T]) -> T:
        """
        Append a change that needs room: a put or a new lease.

        The first member that applies it with a full file raises the alarm NOSPACE for
        itself (``applyEntryNormal`` in etcd's ``server.go``).
        """

        def entry(replica: Replica) -> T:
            replica.must_have_space()
            return change(replica.store)

        result = self.append(node, entry)
        for each in self._answering():
            full = each.replica.store.file_bytes > each.quota_bytes
            if full and not each.defragmenting and self.commits(each):
                alarm = (each.member_id, "NOSPACE")
                self.append(each, lambda replica: replica.alarms.add(alarm))  # noqa: B023 - the last turn
                break
        return result

    def hand_over(self, leader: FakeEtcd, target: MemberID) -> bool:
        """
        Let a leader transfer the leadership to a voter.

        :return: whether it succeeds; see Note [How leadership is transferred].
        """
        successor = self.nodes.get(target)
        if successor is None or self._leader_of(successor) is not leader:
            return False
        votes = (v for v in self._linked(successor) if v.newness <= successor.newness)
        if not successor.has_majority(votes):
            return False
        self._lead(successor)
        return True

    def renew(self, lease: LeaseID, ttl: int) -> None:
        """Give a lease its whole time again."""
        self.forget(lease)
        self._expiries[lease] = self.clock.callLater(ttl, self._expire, lease)

    def forget(self, lease: LeaseID) -> None:
        """Stop the clock of a lease that ended."""
        expiry = self._expiries.pop(lease, None)
        if expiry is not None and expiry.active():
            expiry.cancel()

    def new_lease(self) -> LeaseID:
        """Draw an id for a lease."""
        return LeaseID(self.random.getrandbits(62) + 1)

    def changed(self) -> None:
        """
        Call it when processes or links changed: updates leaders and logs, and wakes
        waiters.
        """
        self._count_bytes()
        self._relink()
        for leader in self.leaders():
            if self._leader_of(leader) is not leader or not self._keeps(leader):
                leader.leads = False
        if any(self._leader_of(node) is None for node in self._answering()):
            self._call_election()
        self._replicate()

    # -- links ----------------------------------------------------------------------

    def _answering(self) -> list[FakeEtcd]:
        return [node for node in self.nodes.values() if node.answers]

    def _linked(self, node: FakeEtcd) -> Iterator[FakeEtcd]:
        """
        The members that it can talk to, including itself. None if another process runs
        as it.
        """
        if self._is_there(node):
            for other in self._answering():
                if other is node or self.linked(node, other):
                    yield other

    def _is_there(self, node: FakeEtcd) -> bool:
        return node.answers and self.nodes.get(node.member_id) is node

    def _relink(self) -> None:
        now = self.clock.seconds()
        for one, other in combinations(self.nodes.values(), 2):
            pair = frozenset((one.member_id, other.member_id))
            looks_linked = self._looks_alive(one) and self._looks_alive(other)
            if looks_linked and self.linked(one, other):
                self._linked_since.setdefault(pair, now)
            else:
                self._linked_since.pop(pair, None)

    def _looks_alive(self, node: FakeEtcd) -> bool:
        if node.paused_since is None:
            return node.running
        frozen_for = self.clock.seconds() - node.paused_since
        return node.running and frozen_for < self.rules.frozen_peer_looks_alive

    def _count_bytes(self) -> None:
        hearing = []
        for node in self._answering():
            leader = self.leader_seen_by(node)
            if leader is not None and leader != node.member_id:
                hearing.append((node, leader))
                hearing.append((self.nodes[leader], node.member_id))
        self._traffic.count(hearing)

    # -- leaders --------------------------------------------------------------------

    def leaders(self) -> list[FakeEtcd]:
        """
        All that believe to lead, the newest last. More than one only where data was
        lost.
        """
        leaders = [node for node in self.nodes.values() if node.leads]
        return sorted(leaders, key=lambda node: node.term)

    def _leader_of(self, node: FakeEtcd) -> FakeEtcd | None:
        # This is called very often. Few members lead, so links are checked last.
        newest: FakeEtcd | None = None
        for other in self.nodes.values():
            newer = other.leads and (newest is None or other.term > newest.term)
            if newer and self._hears(node, other):
                newest = other
        return newest if newest is not None and newest.term >= node.term else None

    def _hears(self, node: FakeEtcd, leader: FakeEtcd) -> bool:
        if leader is node:
            return self._is_there(node)
        # A leader sends only to members in its own member list.
        known = leader.replica.member_list.find(node.member_id) is not None
        there = known and leader.answers and self._is_there(node)
        return there and self.linked(node, leader)

    def _keeps(self, leader: FakeEtcd) -> bool:
        following = (v for v in self._linked(leader) if v.term <= leader.term)
        return leader.has_majority(following)

    def _call_election(self) -> None:
        if self._election is None or not self._election.active():
            self._election = self.clock.callLater(ELECTION_SECONDS, self.elect)

    def elect(self) -> None:
        """Make leaders of all members that can win an election now."""
        while able := [node for node in self._answering() if self._wins(node)]:
            self._lead(max(able, key=lambda node: (node.newness, -node.member_id)))

    def _wins(self, candidate: FakeEtcd) -> bool:
        if not candidate.keeps_up(self.clock.seconds()):
            return False
        if self._leader_of(candidate) is not None:
            return False
        granting = (
            voter
            for voter in self._linked(candidate)
            if voter.newness <= candidate.newness and self._leader_of(voter) is None
        )
        return candidate.has_majority(granting)

    def _lead(self, node: FakeEtcd) -> None:
        self.term += 1
        for other in self._linked(node):
            other.leads = False
        node.leads, node.term = True, self.term
        node.extend(Logged(node.term, lambda _replica: None))
        for lease, ttl in node.replica.store.leases.items():
            self.renew(lease, ttl)
        for told in self.elected:
            told(node)
        self.changed()

    # -- inside ---------------------------------------------------------------------

    def _replicate(self) -> None:
        for node in self._answering():
            leader = self._leader_of(node)
            if leader is not None and leader is not node and node.gets_entries:
                node.follow(leader)
        for node in self._answering():
            if self._hears_of_removal(node):
                # A member that learns that it was removed exits for good.
                node.running = False
                self.clock.callLater(0, self.changed)
        waiting, self._waiting = self._waiting, []
        for waiter in waiting:
            waiter.callback(None)
        for node in tuple(self.nodes.values()):
            node.tell()

    def _hears_of_removal(self, node: FakeEtcd) -> bool:
        rosters = (other.replica.member_list for other in self._linked(node))
        return any(member_list.removed(node.member_id) for member_list in rosters)

    def _note_change(self, leader: FakeEtcd, before: tuple[EtcdMember, ...]) -> None:
        now = self.clock.seconds()
        change = MembershipChange(
            at=now,
            cluster_id=self.cluster_id,
            before=before,
            after=leader.replica.member_list.members(),
            live=frozenset(
                node.member_id for node in self._linked(leader) if node.keeps_up(now)
            ),
            revision=leader.replica.store.revision,
        )
        if change.matters:
            self.history.append(change)
            self.changed()

    def _expire(self, lease: LeaseID) -> None:
        # Without a leader no lease expires: the next leader gives it its whole time
        # again.
        self._expiries.pop(lease, None)
        for leader in self.leaders():
            if lease in leader.replica.store.leases:
                self.append(leader, lambda replica: replica.store.revoke(lease))

    async def _change(self, seconds: float) -> None:
        waiter: Deferred[None] = Deferred()
        self._waiting.append(waiter)
        late = self.clock.callLater(seconds, self._stop_waiting, waiter)
        try:
            await waiter
        finally:
            if late.active():
                late.cancel()
            if waiter in self._waiting:
                self._waiting.remove(waiter)

    def _stop_waiting(self, waiter: Deferred[None]) -> None:
        if waiter in self._waiting:
            self._waiting.remove(waiter)
            waiter.callback(None)


def _added(member: EtcdMember) -> Logged:
    return Logged(_FOUNDING_TERM, lambda replica: replica.member_list.add(member))
