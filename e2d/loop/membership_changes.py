"""
Changes etcd's membership, one change at a time.

Note [One change at a time]
---------------------------
For a moment two nodes may both think that they are the coordinator. So a node changes
the membership in these steps:

1. It takes the `ChangeLock`, in a transaction that only one node wins.
2. It reads the members at the leader's own endpoint, with a linearizable read, and
   compares them with the members that the change was decided for.
3. It checks, in another transaction, that it still has the lock, and that the target
   size and any request for the removal are unchanged.
4. It sends the change at once, to the same endpoint: etcd judges whether a change is
   safe by the connections of the member that is asked.

Steps 2 to 4 must take less than `MAX_COMPARISON_AGE`. Time in which this process stood
still counts here, though the reactor's clock leaves it out. Even the same members may
be in another state by then: a dead one may be back. So a decision from before a
standstill is refused, and so is an old one.

If etcd doesn't answer, the change may or may not have been made, and the next turn
reads what is there. The request may still be on its way, or lie in a suspended process.
So the lock is not released then, but left to expire. Once the change is in the leader's
log, it comes before all later writes, the next lock included.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

from attrs import define, field

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger

from e2d.advice import Advice, Command
from e2d.cluster.describing import describe
from e2d.cluster.etcd_keys import (
    CHANGE,
    JOINING,
    LINEAGE,
    SIZE,
    JoiningRecord,
    SizeInForce,
    departed_key,
    encode_joining,
    encode_size,
    leaving_key,
    read_keys,
    read_size,
    removal_request_key,
)
from e2d.cluster.membership.changes import LEASE_SECONDS
from e2d.cluster.membership.requests import RequestRefusal
from e2d.cluster.steps import (
    AddMember,
    ForgetMembers,
    MembershipChange,
    PromoteLearner,
    RecordCluster,
    RecordLineage,
    RemovalReason,
    RemoveMember,
    UpdatePeerURL,
)
from e2d.interfaces import (
    ClusterChangeRefused,
    Compare,
    Delete,
    EtcdError,
    EtcdRefused,
    EtcdUnavailable,
    IEtcdClient,
    IEtcdPeers,
    KeyValue,
    Put,
)
from e2d.loop.change_lock import ChangeLock
from e2d.model import (
    Alarm,
    EtcdMember,
    EtcdRole,
    MemberID,
    NodeID,
    format_id,
)
from e2d.support.operations.first_write import lineage_puts


class StepRefused(Exception):
    """A planned step was not carried out, because its preconditions no longer hold."""


def accepted[T](answer: T | RequestRefusal) -> T:
    """
    Return the answer to an operator's request, unless it is a refusal.

    :raises ClusterChangeRefused: the answer is a refusal.
    """
    if isinstance(answer, RequestRefusal):
        raise ClusterChangeRefused(answer.reason)
    return answer


async def or_refuse[T](call: Awaitable[T]) -> T:
    """
    Await a call to etcd on behalf of an operator's command.

    :raises ClusterChangeRefused: the call has failed.
    """
    try:
        return await call
    except EtcdError as error:
        raise ClusterChangeRefused(
            Advice(f"{error}; check the cluster with ", Command("e2d status"))
        ) from error


MAX_COMPARISON_AGE = 1.0
"""The maximum seconds between checking the member list and sending a change to it."""

MAX_DECISION_AGE = 15.0
"""
The maximum age in seconds of a decision to change etcd's membership. An older one is
not carried out.

The age counts from the start of the turn that made the decision. A turn takes less than
this even if its queries are answered slowly.
"""

SAME_ID_SECONDS = 1.2
"""
Seconds between removing a member and adding another at the same URL.

etcd computes a member's id from its URL and the current second. Within the same second
the new member would get the old id, and etcd refuses ids of removed members for ever.
"""


_SIZE_CHANGED = "the cluster's target size was changed after this step was planned"


@define(eq=False, repr=False, kw_only=True)
class MembershipChanger:
    """
    Changes etcd's membership; see Note [One change at a time].

    :param client: a client of this node's own member.
    :param skipped_seconds: how many seconds the clock has left out so far.
    :ivar changes: how many changes were made, by kind.
    """

    _clock: IReactorTime
    _client: IEtcdClient
    _peers: IEtcdPeers
    _node_id: Callable[[], NodeID | None]
    _skipped_seconds: Callable[[], float] = lambda: 0.0
    changes: dict[str, int] = field(factory=dict, init=False)
    _log: Logger = field(factory=Logger)
    _looked_at: float | None = field(default=None, init=False)
    _skipped_before: float = field(default=0.0, init=False)
    _vacated: dict[str, float] = field(factory=dict, init=False)

    def begin_turn(self) -> None:
        """Record when a turn begins, so that a stale membership change is refused."""
        self._looked_at = self._now()
        self._skipped_before = self._skipped_seconds()

    async def change(self, step: MembershipChange) -> None:
        """
        Add, promote, update or remove a member, under the membership lock.

        :raises StepRefused: the step's preconditions no longer hold.
        :raises EtcdError: etcd refused it, or did not answer.
        """
        node_id = self._node_id()
        if node_id is None:
            raise StepRefused(
                "this node's id has not been read from its data directory yet"
            )
        await self._wait_for_new_id(step)
        lock = ChangeLock(self._client, node_id, describe(step))
        try:
            leader = await self._prepare(step, lock)
        except (StepRefused, EtcdError):
            await lock.release(self._log)
            raise
        try:
            await _call(leader, step)
        except EtcdRefused:  # without an answer, the lock is left to expire
            await lock.release(self._log)
            raise
        try:
            await self._finish(step)
        finally:
            await lock.release(self._log)
        kind = _kind(step)
        self.changes[kind] = self.changes.get(kind, 0) + 1

    async def record(self, step: RecordCluster) -> None:
        """
        Write the cluster's target size and lineage to etcd, unless another node has.

        :raises StepRefused: the target size was changed since the decision.
        """
        new = SizeInForce(size=step.size, configured=step.configured)
        writes = [Put(SIZE, encode_size(new))]
        if await self._client.get(LINEAGE) is None:
            writes += await self._lineage_puts(step.lineage, 1)
        item = await self._client.get(SIZE)
        if item is not None and read_size(item.value) == new:
            return  # written by another node, or by this one and the answer was lost
        expected = _unchanged(item, step.before)
        result = await self._client.transact([expected], writes, [])
        if not result.succeeded:
            raise StepRefused(_SIZE_CHANGED)

    async def record_lineage(self, step: RecordLineage) -> None:
        """
        Write to etcd the lineage and generation, unless the stored ones have changed
        since the step was planned.
        """
        item = await self._client.get(LINEAGE)
        keys = read_keys([(LINEAGE, item.value)] if item else [])
        if (keys.lineage, keys.generation) != step.before:
            return
        writes = await self._lineage_puts(step.lineage, step.generation)
        as_read = Compare.holds(LINEAGE, item.value if item else None)
        await self._client.transact([as_read], writes, [])

    async def _lineage_puts(self, lineage: str, generation: int) -> list[Put]:
        status = await self._client.status()
        return lineage_puts(status.cluster_id, lineage, generation)

    async def forget(self, step: ForgetMembers) -> None:
        """
        Delete the records of members that were removed.

        This doesn't need the membership lock: an id that was removed never comes back,
        whatever other nodes change meanwhile.

        :raises StepRefused: one of them is a member.
        """
        members = await self._client.members()
        if any(member.member_id in step.member_ids for member in members):
            raise StepRefused("the member is still in the cluster")
        gone = sorted(step.member_ids)
        await self._client.transact([], _record_deletions(*gone), [])

    async def _prepare(self, step: MembershipChange, lock: ChangeLock) -> IEtcdClient:
        """
        Take the membership lock, and check that a planned change is still valid.

        These are steps 1 to 3 of Note [One change at a time].

        :return: a client of the leader, which the change is to be sent to.
        """
        unlocked = isinstance(step, RemoveMember) and step.without_lock
        if not unlocked and not await lock.take(LEASE_SECONDS):
            raise StepRefused("another change holds the membership lock")
        expected = []
        if not isinstance(step, UpdatePeerURL):
            expected.append(_unchanged(await self._client.get(SIZE), step.size))
        if isinstance(step, RemoveMember) and step.reason is RemovalReason.ASKED:
            request = await self._client.get(removal_request_key(step.member_id))
            if request is None:
                raise StepRefused("the request for the removal was withdrawn")
            expected.append(Compare.holds(request.key, request.value))
        leader = await self._leader()
        # The age counts from the request: when the leader looked is not known.
        asked_at = self._now()
        _check_members(step, await leader.members())
        if unlocked:
            await self._check_nobody_can_lock()
        elif not await lock.confirm(expected, _records_before(step)):
            raise StepRefused(
                "the membership lock expired, the cluster's target size was changed, or"
                " the request for a removal was withdrawn"
            )
        if self._now() - asked_at > MAX_COMPARISON_AGE:
            raise StepRefused(
                "the check of the member list took too long to be relied on"
            )
        self.check_fresh()
        return leader

    async def _check_nobody_can_lock(self) -> None:
        alarms = await self._client.alarms()
        full = any(Alarm.NO_SPACE in raised for raised in alarms.values())
        if not full or await self._client.get(CHANGE) is not None:
            raise StepRefused("the alarm NOSPACE has ended, or a change is in progress")
        if await self._leader() is not self._client:
            raise StepRefused("this member is no longer the leader")

    async def _finish(self, step: MembershipChange) -> None:
        """
        If ``step`` has removed a member, delete e2d's keys about that member, and keep
        its peer URL from being reused at once.

        This runs before the membership lock is released. After a removal without that
        lock, the keys are deleted later.
        """
        if isinstance(step, RemoveMember):
            if not step.vacated:
                await deferLater(self._clock, SAME_ID_SECONDS)
            now = self._clock.seconds()
            recent = {
                url: since
                for url, since in self._vacated.items()
                if now - since < SAME_ID_SECONDS
            }
            self._vacated = recent | dict.fromkeys(step.vacated, now)
            if not step.without_lock:  # else `forget` follows after the alarm
                await self._client.transact([], _record_deletions(step.member_id), [])

    async def _wait_for_new_id(self, step: MembershipChange) -> None:
        """
        Delay adding a member at a URL that was just vacated, so that etcd gives it a
        new ID; see `SAME_ID_SECONDS`.
        """
        if not isinstance(step, AddMember):
            return
        since = self._clock.seconds() - self._vacated.get(step.peer_url, float("-inf"))
        if since < SAME_ID_SECONDS:
            await deferLater(self._clock, SAME_ID_SECONDS - since)

    def check_fresh(self) -> None:
        """
        Check that the control loop's current plan is recent enough to act on.

        :raises StepRefused: the plan is too old, or this process was suspended since.
        """
        now = self._now()
        if self._looked_at is None or now - self._looked_at > MAX_DECISION_AGE:
            raise StepRefused(
                f"the step was planned more than {MAX_DECISION_AGE:g} s ago"
            )
        if self._skipped_seconds() > self._skipped_before:
            raise StepRefused("this node was suspended after the step was planned")

    def _now(self) -> float:
        """
        The clock's time in seconds, including any time this process was suspended.
        """
        # The clock first: reading it is what updates the skipped seconds.
        seconds = self._clock.seconds()
        return seconds + self._skipped_seconds()

    async def _leader(self) -> IEtcdClient:
        """A client of the leader's own endpoint."""
        status = await self._client.status()
        if status.leader == status.member_id:
            return self._client
        members = await self._client.members()
        urls = [
            member.client_urls
            for member in members
            if member.member_id == status.leader
        ]
        client = self._peers.client(urls[0]) if urls else None
        if client is None:
            raise EtcdUnavailable(
                "the leader", "this node cannot reach any of its client URLs"
            )
        return client


async def _call(leader: IEtcdClient, step: MembershipChange) -> None:
    match step:
        case AddMember(voter=True):
            await leader.add_voter([step.peer_url])
        case AddMember():
            await leader.add_learner([step.peer_url])
        case PromoteLearner():
            await leader.promote(step.member_id)
        case UpdatePeerURL():
            await leader.update_peer_urls(step.member_id, [step.peer_url])
        case RemoveMember():
            await leader.remove(step.member_id)


def _records_before(step: MembershipChange) -> list[Put]:
    """The keys that must be written to etcd before a membership change is made."""
    writes = []
    if isinstance(step, AddMember):
        # Another coordinator must know which node the unstarted member is for.
        joining = JoiningRecord(
            node_id=step.node_id,
            peer_url=step.peer_url,
            untaken_seats=step.untaken_seats,
        )
        writes.append(Put(JOINING, encode_joining(joining)))
    elif isinstance(step, RemoveMember):
        if step.departed is not None:
            # Else its node would be invited again at once.
            writes.append(Put(departed_key(step.departed), b"{}"))
        if step.joining is not None:
            writes.append(Put(JOINING, encode_joining(step.joining)))
    return writes


def _unchanged(item: KeyValue | None, size: SizeInForce | None) -> Compare:
    """
    Check that the target size has not changed since a step was planned.

    :param item: the etcd key that holds the target, as just read; None if it is
        missing.
    :param size: the target with which the step was planned.
    :return: a transaction condition that the key's value stays the same.
    :raises StepRefused: the target has changed.
    """
    if item is None and size is None:
        return Compare.holds(SIZE, None)
    if item is None or size is None or read_size(item.value) != size:
        raise StepRefused(_SIZE_CHANGED)
    return Compare.holds(SIZE, item.value)


def _record_deletions(*gone: MemberID) -> list[Put | Delete]:
    return [
        Delete(key(member_id))
        for member_id in gone
        for key in (removal_request_key, leaving_key)
    ]


def _kind(step: MembershipChange) -> str:
    match step:
        case AddMember():
            return "add"
        case PromoteLearner():
            return "promote"
        case UpdatePeerURL():
            return "update"
        case RemoveMember():
            return f"remove-{step.reason.value}"


def _check_members(step: MembershipChange, members: Sequence[EtcdMember]) -> None:
    """
    Check that etcd's members are still those for which a membership change was planned.

    :raises StepRefused: they are not.
    """
    member_ids = frozenset(member.member_id for member in members)
    if member_ids != step.expected_members:
        raise StepRefused(
            "the membership changed after this step was planned; the members are now"
            f" {', '.join(map(format_id, sorted(member_ids)))}"
        )
    if isinstance(step, PromoteLearner | UpdatePeerURL):
        member_id = step.member_id
        role = EtcdRole.LEARNER if isinstance(step, PromoteLearner) else EtcdRole.VOTER
        if not any(
            member.member_id == member_id and member.role is role for member in members
        ):
            raise StepRefused(f"member {format_id(member_id)} is not a {role.value}")
