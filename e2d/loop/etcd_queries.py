"""
Queries etcd for the status, members, alarms and keys that planning needs.

The queries run at the same time, and each has a time limit.

Note [A denial proves quorum]
-----------------------------
The query for the members is a linearizable read, possibly after a login. Without a
majority etcd answers neither, not even with "permission denied": it checks permissions
only after it has heard from the leader (tried on 3.4.23, 3.5.16 and 3.6). A member
answers the query for its status alone, so a denial of that proves nothing.
"""

from __future__ import annotations

from collections.abc import Awaitable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime

from attrs import define, evolve, field, frozen

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from e2d.cluster.etcd_keys import (
    CHANGE,
    KUBERNETES_MARKERS,
    LINEAGE,
    PREFIX,
    RANGE_END,
    VOLATILE_MARKER,
    ClusterKeys,
    read_keys,
    read_restore_time,
)
from e2d.cluster.leases import shown_lock
from e2d.cluster.maintenance.compaction import DUMMY_MEMBER_ID
from e2d.interfaces import (
    EtcdDenied,
    EtcdError,
    EtcdUnavailable,
    IEtcdClient,
    IEtcdPeers,
    KeyValue,
)
from e2d.model import (
    ClusterID,
    EtcdMember,
    EtcdStatus,
    HoldsMember,
    Joining,
    LeaseID,
    MemberID,
    RestoreProposal,
    format_id,
)
from e2d.model.etcd import LongLock
from e2d.rpc.errors import is_leader_change
from e2d.support.deadlines import TimedOut, within

STATUS_SECONDS = 2.0
"""The seconds to wait for another member's answer: one exchange on the same network."""

PROGRESS_SECONDS = 0.25
"""The seconds after which a member that is behind is asked again: a few disk syncs."""

MAX_ASKED = 16
"""
The maximum number of etcd members to ask at once whether this node's member was
removed.

Many may give no answer: four of nine voters may be down, and neither learners nor
removed members answer this question.
"""

PAGE_KEYS = 1000
MAX_PAGES = 8
"""
The maximum number of pages fetched in one read of e2d's own keys from etcd.

Each member that an operator had removed leaves a key: a few pages after years.
"""


@frozen(kw_only=True)
class Answers:
    """
    Etcd's answers (status, members, alarms, keys) in one turn.

    See `e2d.cluster.observation.Observation` for the fields.

    :param others: the status of each other member; None if it did not answer.
    :param unproved_members: the local etcd's own member list, if no list was confirmed
        by a quorum.
    """

    status: EtcdStatus | None = None
    members: tuple[EtcdMember, ...] | None = None
    alarms: tuple[tuple[str, str], ...] | None = None
    keys: ClusterKeys | None = None
    denied: str | None = None
    list_denied: bool = False
    others: Mapping[MemberID, EtcdStatus | None] = field(factory=dict)
    unmoved: frozenset[MemberID] = frozenset()
    unproved_members: Sequence[EtcdMember] | None = None


@define(eq=False, repr=False, kw_only=True)
class EtcdQueries:
    """
    Queries this node's own etcd and the other members.

    :param client: a client of this node's own member.
    """

    _clock: IReactorTime
    _client: IEtcdClient
    _peers: IEtcdPeers
    _restores: dict[ClusterID, tuple[datetime | None, bool]] = field(factory=dict)
    _freed: dict[ClusterID, set[LongLock]] = field(factory=dict)

    async def ask(self, other_urls: Sequence[Sequence[str]] = ()) -> Answers:
        """
        Query this node's member, and the status of the others.

        :param other_urls: client URLs of other members, as the ring knows them; to be
            given while this member has no list of members. With authentication on, a
            learner can't log in by itself: it uses a session of these members.
        """
        for urls in other_urls[:MAX_ASKED]:
            self._peers.client(urls)
        return await self._ask(may_repeat=True)

    async def _ask(self, may_repeat: bool) -> Answers:
        # All queries are under way before the first is awaited.
        status_query = Deferred.fromCoroutine(_answer(self._client.status()))
        members_query = Deferred.fromCoroutine(_answer(self._client.members()))
        alarms_query = Deferred.fromCoroutine(_answer(self._client.alarms()))
        keys_query = Deferred.fromCoroutine(_answer(self._keys()))
        status = await status_query
        members = await members_query
        alarms = await alarms_query
        keys = await keys_query
        if may_repeat and any(
            isinstance(answer, EtcdError) and is_leader_change(str(answer))
            for answer in (members, keys)
        ):
            # There is a new leader, so this failure does not mean that quorum is lost.
            return await self._ask(may_repeat=False)
        denials = [
            answer.message
            for answer in (members, status, alarms, keys)
            if isinstance(answer, EtcdDenied)
        ]
        known = None if isinstance(members, EtcdError) else tuple(members)
        own_status = None if isinstance(status, EtcdError) else status
        if own_status is not None and isinstance(keys, ClusterKeys):
            keys = await self._with_restore_time(keys, own_status.cluster_id)
        unproved = None
        if own_status is not None and isinstance(members, EtcdUnavailable):
            unproved = await self._within_limit(self._client.members_serializable())
        answers = Answers(
            status=own_status,
            members=known,
            unproved_members=None if isinstance(unproved, EtcdError) else unproved,
            alarms=None if isinstance(alarms, EtcdError) else _flatten(alarms),
            keys=None if isinstance(keys, EtcdError) else keys,
            denied=denials[0] if denials else None,
            list_denied=isinstance(members, EtcdDenied),
            others={}
            if own_status is None
            else await self._ask_others(own_status, known or ()),
        )
        return evolve(answers, unmoved=await self._unmoved(answers))

    async def _unmoved(self, answers: Answers) -> frozenset[MemberID]:
        """
        The members that are behind, and apply nothing within `PROGRESS_SECONDS`.

        The others were asked after the local member, so they should have its entries.
        """
        if (own := answers.status) is None:
            return frozenset()
        behind = {
            member: answer.applied_index
            for member in answers.members or ()
            if (answer := answers.others.get(member.member_id))
            and answer.applied_index < own.raft_index
        }
        if behind:
            await deferLater(self._clock, PROGRESS_SECONDS)
        later = await self._ask_others(own, list(behind))
        return frozenset(
            member.member_id
            for member, applied in behind.items()
            if not (answer := later.get(member.member_id))
            or answer.applied_index <= applied
        )

    async def ask_at(self, client_url: str) -> Answers:
        """
        Query the etcd member at a client URL about itself and its cluster.

        Its own status is also added to the result's ``others``, the statuses by member
        ID.
        """
        client = self._peers.client((client_url,))
        answers = (
            Answers() if client is None else await evolve(self, client=client).ask()
        )
        if (status := answers.status) is None:
            return answers
        return evolve(answers, others={**answers.others, status.member_id: status})

    async def _keys(self) -> ClusterKeys:
        """
        Read all of e2d's own keys from etcd, at one revision.

        If there are too many to read, they count as unusable. So does a membership
        lock without a lease, as a mirror copies it: it would never expire.
        """
        items: list[KeyValue] = []
        start = PREFIX
        revision = None
        for _ in range(MAX_PAGES):
            page = await self._client.page(start, RANGE_END, PAGE_KEYS, revision)
            items += page.items
            if page.next_key is None:
                keys = read_keys((item.key, item.value) for item in items)
                if any(item.key == CHANGE and not item.lease for item in items):
                    return evolve(keys, unusable=keys.unusable | {CHANGE})
                return keys
            start = page.next_key
            revision = page.revision
        item = await self._client.get(LINEAGE)
        keys = read_keys([(LINEAGE, item.value)] if item else [])
        return evolve(keys, unusable=frozenset({PREFIX}))

    async def _with_restore_time(
        self, keys: ClusterKeys, cluster: ClusterID
    ) -> ClusterKeys:
        """Add the time of the restore to the keys, asking once for each restore."""
        if keys.restored == cluster and cluster not in self._restores:
            await self._within_limit(self._ask_about_applications(cluster))
        at, has_kubernetes = self._restores.get(cluster, (None, False))
        if at is None:
            return keys
        kubernetes_at = at if has_kubernetes else None
        return evolve(keys, restored_at=at, kubernetes_restored_at=kubernetes_at)

    async def _ask_about_applications(self, cluster: ClusterID) -> None:
        marker = None
        has_kubernetes = False
        with suppress(EtcdDenied):  # etcd would log each further attempt
            marker = await self._client.get(VOLATILE_MARKER)
            for key in KUBERNETES_MARKERS:
                has_kubernetes |= await self._client.get(key) is not None
        at = read_restore_time(marker.value) if marker else None
        self._restores[cluster] = at, has_kubernetes

    async def standing_locks(self, restore: RestoreProposal) -> tuple[LongLock, ...]:
        """Those of a restore's long locks that are not known to be free, with keys."""
        locks = restore.long_locks
        freed = self._freed.setdefault(restore.cluster_id, set())
        standing = []
        for lock in locks:
            if lock in freed:
                continue
            lease = LeaseID(int(lock.lease, 16))
            keys = await self._within_limit(self._client.lease_keys(lease))
            if keys is None or isinstance(keys, EtcdError):
                return tuple(lock for lock in locks if lock not in freed)
            if shown := shown_lock(keys, lease):
                standing.append(evolve(lock, key=shown))
            else:
                freed.add(lock)
        return tuple(standing)

    async def received_bytes(
        self, leader: MemberID, members: Sequence[EtcdMember]
    ) -> Mapping[MemberID, int] | None:
        """The bytes that the leader has received from each peer; None if not known."""
        for member in members:
            if member.member_id == leader:
                try:
                    return await self._peers.received_bytes(member.client_urls)
                except EtcdUnavailable:
                    return None
        return None

    async def is_removed(
        self, data: HoldsMember | Joining, client_urls: Sequence[Sequence[str]]
    ) -> bool:
        """
        Whether a member was removed, as a quorum of its own cluster says.

        See "Quorum is proved" in docs/internals/safety.rst. The id of a removed member
        never comes back, so one list of members without it is enough.

        :param client_urls: the URLs of other nodes that hold data of the same cluster.
        """
        asked = [
            Deferred.fromCoroutine(self._confirms_removal(data, urls))
            for urls in client_urls[:MAX_ASKED]
        ]
        return any([await query for query in asked])

    async def _confirms_removal(
        self, data: HoldsMember | Joining, urls: Sequence[str]
    ) -> bool:
        """Whether the member at ``urls`` proves that this node's member was removed."""
        client = self._peers.client(urls)
        if client is None:
            return False
        answer = await self._within_limit(_cluster_and_members(client))
        if answer is None or isinstance(answer, EtcdError):
            return False
        cluster_id, members = answer
        listed = {member.member_id for member in members}
        return cluster_id == data.cluster_id and data.member_id not in listed

    async def _ask_others(
        self, own_status: EtcdStatus, members: Sequence[EtcdMember]
    ) -> Mapping[MemberID, EtcdStatus | None]:
        asked = [
            (member.member_id, Deferred.fromCoroutine(self._ask_other(member)))
            for member in members
            if member.started and member.member_id != own_status.member_id
        ]
        answers = [(member_id, await query) for member_id, query in asked]
        return {
            member_id: answer if isinstance(answer, EtcdStatus) else None
            for member_id, answer in answers
            # A member that denies the query does answer: it isn't down.
            if not isinstance(answer, EtcdDenied)
        }

    async def _ask_other(self, member: EtcdMember) -> EtcdStatus | EtcdError | None:
        client = self._peers.client(member.client_urls)
        answer = None if client is None else await self._within_limit(client.status())
        if isinstance(answer, EtcdStatus) and answer.member_id != member.member_id:
            return None  # another member listens there
        return answer

    async def _within_limit[T](self, call: Awaitable[T]) -> T | EtcdError | None:
        """Await a call to etcd, and return its result or error; None on a timeout."""
        try:
            return await within(self._clock, STATUS_SECONDS, _answer(call))
        except TimedOut:
            return None


async def _cluster_and_members(
    client: IEtcdClient,
) -> tuple[ClusterID, Sequence[EtcdMember]]:
    status = await client.status()
    return status.cluster_id, await client.members()


async def _answer[T](call: Awaitable[T]) -> T | EtcdError:
    try:
        return await call
    except EtcdError as error:
        return error


def _flatten(alarms: Mapping[MemberID, Sequence[str]]) -> tuple[tuple[str, str], ...]:
    return tuple(
        (format_id(member), alarm)
        for member, raised in sorted(alarms.items())
        for alarm in raised
        # The dummy member's alarm lasts a moment. It must be disarmed only if it is
        # left behind.
        if member != DUMMY_MEMBER_ID or len(alarms) == 1
    )
