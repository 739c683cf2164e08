"""The calls of `IEtcdClient` and `IChangeSource` that backups make, on a `Life`."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from attrs import define, field

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from e2d.interfaces import (
    Compare,
    CompareTarget,
    EtcdRefused,
    EtcdUnavailable,
    KeyValue,
    Page,
    Put,
    TxnResult,
)
from e2d.model import EtcdMember, EtcdRole, EtcdStatus, LeaseID, MemberID, Revision
from e2d.model.changes import Changes, TakeChanges
from simulation.backups.states import Item, State, database_of, item_in
from simulation.backups.truth import Life

__all__ = ["LifeClient"]

_MEMBER = EtcdMember(member_id=MemberID(1), name="n1", peer_urls=("http://n1:2380",))

_MOST_REVISIONS = 20
"""Of one answer, so that a backlog takes several segments."""


@define(eq=False, kw_only=True)
class LifeClient:
    """
    One process's connection.

    :param on_snapshot: takes the state that is sent, and returns how long that lasts.
    :ivar is_closed: whether the process has ended.
    :ivar loses_writes: whether its transactions never reach etcd.
    """

    _clock: IReactorTime
    _life: Life
    _on_snapshot: Callable[[State], float] = lambda _state: 0.0
    is_closed: bool = field(default=False, init=False)
    loses_writes: bool = field(default=False, init=False)

    def reconnect(self, life: Life) -> None:
        """Reach another etcd at the same address."""
        self._life, self.loses_writes = life, False

    def _state(self) -> State:
        if self.is_closed or not self._life.is_live:
            raise EtcdUnavailable("n1", "it was stopped")
        return self._life.state

    async def status(self) -> EtcdStatus:
        """See `IEtcdClient.status`."""
        state = self._state()
        return EtcdStatus(
            cluster_id=self._life.cluster_id,
            member_id=_MEMBER.member_id,
            leader=_MEMBER.member_id,
            role=EtcdRole.VOTER,
            revision=Revision(state.revision),
            raft_term=state.term,
            raft_index=state.index,
            raft_applied_index=state.index,
            version="3.5.21",
            db_size_bytes=4096,
            db_size_in_use_bytes=4096,
        )

    async def members_serializable(self) -> Sequence[EtcdMember]:
        """See `IEtcdClient.members_serializable`."""
        self._state()
        return (_MEMBER,)

    async def auth_revision(self) -> int | None:
        """See `IEtcdClient.auth_revision`."""
        revision = self._state().users.revision
        return None if self._clock.seconds() < self._life.silent_until else revision

    async def auth_enabled(self) -> bool:
        """See `IEtcdClient.auth_enabled`."""
        return self._state().users.is_enabled

    async def get(self, key: bytes) -> KeyValue | None:
        """See `IEtcdClient.get`."""
        item = self._state().keys.get(key)
        return None if item is None else _key_value(key, item)

    async def page(
        self, key: bytes, range_end: bytes, limit: int, revision: int | None
    ) -> Page:
        """See `IEtcdClient.page`."""
        state = self._state()
        if revision:
            if not await self.has_history(revision):
                raise _refusal("has been compacted")
            state = self._life.reached[revision].state
        end = {b"": key + b"\0", b"\0": b"\xff"}.get(range_end, range_end)
        keys = sorted(each for each in state.keys if key <= each < end)
        return Page(
            items=tuple(_key_value(each, state.keys[each]) for each in keys[:limit]),
            revision=Revision(state.revision),
            next_key=keys[limit] if len(keys) > limit else None,
            count=len(keys),
        )

    async def page_serializable(self, key: bytes, range_end: bytes, limit: int) -> Page:
        """See `IEtcdClient.page_serializable`."""
        return await self.page(key, range_end, limit, None)

    async def transact(
        self, conditions: Sequence[Compare], then: Sequence[Put], other: Sequence[Put]
    ) -> TxnResult:
        """See `IEtcdClient.transact`."""
        state = self._state()
        if self.loses_writes:
            raise EtcdUnavailable("n1", "the request was lost")
        holds = all(_holds(each, state.keys.get(each.key)) for each in conditions)
        puts = [(each.key, each.value, 0) for each in (then if holds else other)]
        self._life.become(state.written(puts))
        return TxnResult(succeeded=holds, revision=Revision(self._life.state.revision))

    async def snapshot(self) -> _Stream:
        """See `IEtcdClient.snapshot`."""
        state = self._state()
        seconds = self._on_snapshot(state)
        return _Stream(self._clock, self._state, database_of(state), seconds)

    async def revision(self) -> int:
        """See `IChangeSource.revision`."""
        return self._state().revision

    async def term(self) -> int:
        """See `IChangeSource.term`."""
        return (await self.status()).raft_term

    async def changes(self, first: int, last: int, take: TakeChanges) -> int:
        """See `IChangeSource.changes`."""
        state = self._state()
        if first < state.compacted:
            raise _refusal("has been compacted")
        assert last <= state.revision, "this watch would wait for a future revision"
        last = min(last, first + _MOST_REVISIONS)
        rows = [each for each in state.rows if first <= each.revision <= last]
        for each in rows:
            await take(Changes([each], [item_in(each.row)[1].lease]))
        return last

    async def has_history(self, revision: int) -> bool:
        """See `IChangeSource.has_history`."""
        state = self._state()
        if revision > state.revision:
            raise _refusal("is a future revision")
        return max(1, revision) >= state.compacted

    async def granted_ttl(self, lease: int) -> int:
        """See `IChangeSource.granted_ttl`."""
        ttl = self._state().leases.get(lease, 0)
        self._life.told_ttls.append((self._clock.seconds(), lease, ttl))
        return ttl


@define(eq=False)
class _Stream:
    _clock: IReactorTime
    _check: Callable[[], object]
    _content: bytes
    _seconds: float

    async def read(self) -> bytes:
        """See `IByteSource.read`."""
        if self._content and self._seconds:
            await deferLater(self._clock, self._seconds)
        self._check()
        content, self._content = self._content, b""
        return content

    async def close(self) -> None:
        """See `IByteSource.close`."""


def _refusal(words: str) -> EtcdRefused:
    return EtcdRefused("OUT_OF_RANGE", f"etcdserver: mvcc: required revision {words}")


def _key_value(key: bytes, item: Item) -> KeyValue:
    return KeyValue(
        key=key,
        value=item.value,
        create_revision=Revision(item.created),
        mod_revision=Revision(item.modified),
        version=item.version,
        lease=LeaseID(item.lease) if item.lease else None,
    )


def _holds(condition: Compare, item: Item | None) -> bool:
    found = {
        CompareTarget.VALUE: item.value if item else None,
        CompareTarget.VERSION: item.version if item else 0,
        CompareTarget.MOD_REVISION: item.modified if item else 0,
    }
    return found[condition.target] == condition.operand
