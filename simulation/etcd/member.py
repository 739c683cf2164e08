"""
One fake etcd member: its Raft log, and the member list and keys that result from it.

etcd's rules for changes of the member list are here, and what differs between the
release lines of etcd.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Sequence

from attrs import define, evolve, field, frozen

from e2d.cluster.quota import DEFAULT_QUOTA_BYTES
from e2d.interfaces import EtcdRefused
from e2d.model import ClusterID, EtcdMember, EtcdRole, EtcdVersion, MemberID, Revision
from simulation.etcd.store import Store

__all__ = [
    "RULES",
    "Entry",
    "FakeEtcd",
    "Logged",
    "MemberList",
    "MembershipChange",
    "Replica",
    "Rules",
    "member_id_of",
]


@frozen(kw_only=True)
class Rules:
    """
    Differences between the release lines of etcd.

    :param frozen_peer_looks_alive: for so many seconds a stopped process still counts
        as connected when members are changed.
    :param hashes_at_compaction: whether etcd returns a hash at the compacted revision.
        It is the hash that the compaction took, over the compaction before.
    :param entries_each: how many entries of a real log each entry here stands for, to
        have the logs of years in minutes.
    """

    version: EtcdVersion
    max_learners: int = 1
    frozen_peer_looks_alive: float = 40.0
    hashes_at_compaction: bool = True
    entries_each: int = 1


RULES = {
    (3, 4): Rules(
        version=EtcdVersion(3, 4, 23),
        frozen_peer_looks_alive=0.0,
        hashes_at_compaction=False,
    ),
    (3, 5): Rules(version=EtcdVersion(3, 5, 16)),
    (3, 6): Rules(version=EtcdVersion(3, 6, 14)),
    (3, 7): Rules(version=EtcdVersion(3, 7, 1)),
}
"""By release line."""


def member_id_of(peer_urls: Sequence[str], token: str, seconds: int | None) -> MemberID:
    """
    The id that etcd gives a member.

    :param seconds: the time when it is added; None for a member of the initial cluster.
    """
    text = "".join(sorted(peer_urls)) + token
    if seconds is not None:
        text += str(seconds)
    return MemberID(int.from_bytes(hashlib.sha1(text.encode()).digest()[:8]))  # noqa: S324 - as etcd does


@define(eq=False)
class MemberList:
    """The members, and the ids of those that were removed."""

    _rules: Rules
    _members: dict[MemberID, EtcdMember] = field(factory=dict, init=False)
    _removed: set[MemberID] = field(factory=set, init=False)

    def members(self) -> tuple[EtcdMember, ...]:
        """In the order of their ids, as etcd lists them."""
        return tuple(self._members[known] for known in sorted(self._members))

    def voters(self) -> tuple[EtcdMember, ...]:
        """The members that count for quorum, started or not."""
        return tuple(m for m in self.members() if m.role is EtcdRole.VOTER)

    def find(self, member_id: MemberID) -> EtcdMember | None:
        """The member with an id; None if there is none."""
        return self._members.get(member_id)

    def removed(self, member_id: MemberID) -> bool:
        """Whether a member was removed."""
        return member_id in self._removed

    # -- checks before a change is proposed -----------------------------------------

    def check_add_voter(self) -> None:
        """Enough members must have started for the quorum after the change."""
        voters = self.voters()
        started = sum(member.started for member in voters)
        growing_from_one = started == 1 and len(voters) == 1
        if not growing_from_one and started < (len(voters) + 1) // 2 + 1:
            raise _not_enough()

    def check_remove_voter(self, member_id: MemberID) -> None:
        """Enough members must have started for the quorum after the change."""
        others = [m for m in self.voters() if m.member_id != member_id]
        if sum(member.started for member in others) < len(others) // 2 + 1:
            raise _not_enough()

    def check_promote(self) -> None:
        """Enough members must have started; the learner counts as started."""
        voters = self.voters()
        started = sum(member.started for member in voters) + 1
        if started < (len(voters) + 1) // 2 + 1:
            raise _not_enough()

    # -- entries of the log ---------------------------------------------------------

    def add(self, member: EtcdMember) -> EtcdMember:
        """Add a member."""
        if member.member_id in self._removed:
            raise _not_found()
        if member.member_id in self._members:
            raise _refusal("FAILED_PRECONDITION", "member ID already exist")
        self._check_urls(member.listed_urls, None)
        learners = len(self._members) - len(self.voters())
        if member.role is EtcdRole.LEARNER and learners >= self._rules.max_learners:
            raise _refusal("FAILED_PRECONDITION", "too many learner members in cluster")
        self._members[member.member_id] = member
        return member

    def promote(self, member_id: MemberID) -> None:
        """Make a learner vote."""
        member = self._known(member_id)
        if member.role is not EtcdRole.LEARNER:
            raise _refusal("FAILED_PRECONDITION", "can only promote a learner member")
        self._members[member_id] = evolve(member, role=EtcdRole.VOTER)

    def update(self, member_id: MemberID, peer_urls: Sequence[str]) -> None:
        """Change the peer URLs of a member."""
        member = self._known(member_id)
        self._check_urls(peer_urls, member_id)
        self._members[member_id] = evolve(member, peer_urls=tuple(peer_urls))

    def remove(self, member_id: MemberID) -> None:
        """Remove a member. Its id can never be added again."""
        self._known(member_id)
        del self._members[member_id]
        self._removed.add(member_id)

    def publish(
        self, member_id: MemberID, name: str, client_urls: Sequence[str]
    ) -> None:
        """Record the name and the client URLs of a member that started."""
        member = self._members.get(member_id)
        if member is not None:
            urls = tuple(client_urls)
            self._members[member_id] = evolve(member, name=name, client_urls=urls)

    def _known(self, member_id: MemberID) -> EtcdMember:
        member = self._members.get(member_id)
        if member is None:
            raise _not_found()
        return member

    def _check_urls(self, peer_urls: Sequence[str], of: MemberID | None) -> None:
        taken = {
            url
            for member in self._members.values()
            if member.member_id != of
            for url in member.listed_urls
        }
        if taken.intersection(peer_urls):
            raise _refusal("FAILED_PRECONDITION", "Peer URLs already exists")


@frozen(kw_only=True)
class MembershipChange:
    """
    A change of the member list by a leader.

    :param live: the members that had it at once: the leader and those linked to it.
    :param revision: of the keys at that time.
    """

    at: float
    cluster_id: ClusterID
    before: tuple[EtcdMember, ...]
    after: tuple[EtcdMember, ...]
    live: frozenset[MemberID]
    revision: Revision

    @property
    def told(self) -> str:
        """
        For messages: the ids, with a question mark behind each that does not vote.
        """
        before, after = (
            ", ".join(
                f"{each.member_id:x}{'' if each.role is EtcdRole.VOTER else '?'}"
                for each in members
            )
            for members in (self.before, self.after)
        )
        return f"{before} became {after}"

    @property
    def matters(self) -> bool:
        """Whether the members, their votes or their addresses changed."""
        seats = [[_seat(m) for m in members] for members in (self.before, self.after)]
        return seats[0] != seats[1]

    @property
    def voters_before(self) -> frozenset[MemberID]:
        """The ids of the voters before the change."""
        return _voters(self.before)

    @property
    def voters_after(self) -> frozenset[MemberID]:
        """The ids of the voters after it."""
        return _voters(self.after)


def _seat(member: EtcdMember) -> tuple[MemberID, EtcdRole, tuple[str, ...]]:
    return (member.member_id, member.role, member.listed_urls)


def _voters(members: Sequence[EtcdMember]) -> frozenset[MemberID]:
    voters = (member for member in members if member.role is EtcdRole.VOTER)
    return frozenset(voter.member_id for voter in voters)


def _not_found() -> EtcdRefused:
    return _refusal("NOT_FOUND", "member not found")


def _not_enough() -> EtcdRefused:
    # All release lines of etcd return this error without a code.
    words = "re-configuration failed due to not enough started members"
    return _refusal("UNKNOWN", words)


def _refusal(code: str, words: str) -> EtcdRefused:
    return EtcdRefused(code, f"etcdserver: {words}")


KEEPS_UP_SECONDS = 0.5
"""A member that is behind by no more has the next entry in time."""


@define(eq=False)
class Replica:
    """The state of one member that results from its log."""

    member_list: MemberList
    store: Store = field(factory=Store)
    alarms: set[tuple[MemberID, str]] = field(factory=set)

    def must_have_space(self) -> None:
        """Refuse writes while any member is full."""
        self.must_be_sound()
        if any(alarm == "NOSPACE" for _, alarm in self.alarms):
            words = "etcdserver: mvcc: database space exceeded"
            raise EtcdRefused("RESOURCE_EXHAUSTED", words)

    def must_be_sound(self) -> None:
        """Refuse everything while any member is corrupt."""
        if any(alarm == "CORRUPT" for _, alarm in self.alarms):
            raise EtcdRefused("DATA_LOSS", "etcdserver: corrupt cluster")


type Entry = Callable[[Replica], object]


@define(eq=False)
class Logged:
    """
    An entry of the log. A member that has it has all entries before it.

    :param term: of the leader that appended it.
    """

    term: int
    entry: Entry

    def apply(self, replica: Replica) -> None:
        """Apply it. An entry that is refused is refused on all members."""
        try:
            self.entry(replica)
        except EtcdRefused:
            return


@define(eq=False)
class FakeEtcd:
    """
    One member: its log on disk, and the etcd process on that log.

    :ivar log: the entries, all of them applied.
    :ivar term: the newest term that it heard of.
    :ivar leads: whether it believes to be the leader.
    :ivar admits: whether it serves clients already; before that they wait.
    :ivar caught_up_at: when a new member has the whole log. (In fact it has the log at
        once, but reports less and does not count as up to date.)
    :ivar joined_at: when it began to catch up.
    :ivar received: bytes that its process received from each peer.
    :ivar quota_bytes: of its process.
    :ivar defragmenting: whether it does. It then takes part in Raft, but answers no
        client.
    :ivar gets_entries: False if only heartbeats reach it, as with a wrong MTU.
    :ivar ignores_new_clients: whether it is out of file descriptors.
    :ivar streams: its open snapshot streams.
    """

    member_id: MemberID
    name: str
    rules: Rules
    running: bool = True
    paused_since: float | None = None
    caught_up_at: float = 0.0
    joined_at: float = 0.0
    listeners: list[Callable[[], None]] = field(factory=list)
    replica: Replica = field(init=False)
    log: list[Logged] = field(factory=list, init=False)
    term: int = field(default=0, init=False)
    leads: bool = field(default=False, init=False)
    admits: bool = field(default=True, init=False)
    received: dict[MemberID, float] = field(factory=dict, init=False)
    quota_bytes: int = field(default=DEFAULT_QUOTA_BYTES, init=False)
    defragmenting: bool = field(default=False, init=False)
    gets_entries: bool = field(default=True, init=False)
    ignores_new_clients: bool = field(default=False, init=False)
    streams: set[object] = field(factory=set, init=False)

    def __attrs_post_init__(self) -> None:
        self.replica = Replica(MemberList(self.rules))

    @property
    def answers(self) -> bool:
        """Whether the process runs and is not stopped."""
        return self.running and self.paused_since is None

    @property
    def applied(self) -> int:
        """The number of entries in its log."""
        return len(self.log)

    def index(self, now: float) -> int:
        """The Raft index that it reports."""
        entries = self.applied * self.rules.entries_each
        if now >= self.caught_up_at:
            return entries
        whole = self.caught_up_at - self.joined_at
        return int(entries * (now - self.joined_at) / whole)

    def keeps_up(self, now: float) -> bool:
        """Whether it has all entries, apart from a delay that nobody notices."""
        return self.gets_entries and self.caught_up_at - now <= KEEPS_UP_SECONDS

    @property
    def newness(self) -> tuple[int, int]:
        """What Raft compares logs by: the term of the last entry, and their number."""
        return (self.log[-1].term if self.log else 0, len(self.log))

    @property
    def entry(self) -> EtcdMember | None:
        """Its own entry in its member list."""
        return self.replica.member_list.find(self.member_id)

    @property
    def votes(self) -> bool:
        """Whether it is a voter according to its own member list."""
        return self.entry is not None and self.entry.role is EtcdRole.VOTER

    def extend(self, logged: Logged) -> None:
        """Append an entry and apply it."""
        self.log.append(logged)
        logged.apply(self.replica)

    def follow(self, leader: FakeEtcd) -> None:
        """
        Take over the leader's log, and drop entries that the leader does not have.
        """
        if not self._is_behind(leader):
            self.log.clear()
            self.replica = Replica(MemberList(self.rules))
        is_new = not self.log
        for logged in leader.log[len(self.log) :]:
            self.extend(logged)
        if is_new:  # it gets a copy of the leader's file
            self.replica.store.defragment(leader.replica.store.file_bytes)
        self.term = leader.term

    def tell(self) -> None:
        """Call all listeners."""
        for listener in tuple(self.listeners):
            listener()

    def _is_behind(self, leader: FakeEtcd) -> bool:
        # Entries never change their place or their predecessors, so the last one is
        # enough.
        if not self.log:
            return True
        return self.log[-1] in leader.log[len(self.log) - 1 : len(self.log)]

    def has_majority(self, of: Iterable[FakeEtcd]) -> bool:
        """
        Whether it is a voter, and these members include more than half of the voters.
        """
        voters = {voter.member_id for voter in self.replica.member_list.voters()}
        if self.member_id not in voters:
            return False
        return len(voters.intersection(n.member_id for n in of)) > len(voters) // 2
