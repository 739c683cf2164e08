"""The client API of fake etcds: `IEtcdClient`, with etcd's refusals and failures."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from urllib.parse import urlsplit

from attrs import define, field

from twisted.internet.defer import Deferred
from zope.interface import implementer

from e2d.interfaces import (
    Compare,
    Delete,
    EtcdDenied,
    EtcdRefused,
    EtcdUnavailable,
    IByteSource,
    IEtcdClient,
    KeyValue,
    Page,
    Put,
    TxnResult,
)
from e2d.model import EtcdMember, EtcdRole, EtcdStatus, LeaseID, MemberID, Revision
from simulation.etcd.member import FakeEtcd, Replica, member_id_of
from simulation.etcd.process import FakeProcess, Machine, World
from simulation.etcd.raft import FakeConsensus
from simulation.etcd.store import Store, check_size, check_transaction
from simulation.etcd.streams import FakeByteSource

__all__ = ["FakeEtcdClient"]


_IN_SYNC = 0.9
"""
The part of the leader's log that etcd asks for: of ten million entries one may lack.
"""


@implementer(IEtcdClient)
@define(eq=False)
class FakeEtcdClient:
    """
    A client of the etcd that serves at a URL when a call is made.

    :param origin: the machine of the client; None: a place that reaches every machine.
    :param timeout: the deadline of every call, in seconds of the cluster's clock.
    :param denial: what every call that needs quorum ends with, if it is not None.
    """

    _world: World = field(kw_only=True)
    _origin: Machine | None = field(kw_only=True)
    _url: str = field(kw_only=True)
    _cluster: FakeConsensus = field(init=False)
    _node: FakeEtcd = field(init=False)
    timeout: float = 5.0
    denial: EtcdDenied | None = None
    endpoint: str = field(init=False)
    _closed: bool = field(default=False, init=False)

    def __attrs_post_init__(self) -> None:
        self.endpoint = urlsplit(self._url).netloc

    async def reach(self) -> FakeProcess:
        """
        The process that listens at the URL, though it may not serve yet.

        :raises EtcdUnavailable: there is none, or no answer comes back.
        """
        if not self._is_reachable():
            await self._sleep()
            raise EtcdUnavailable(self.endpoint, "deadline exceeded")
        machine = self._world.at_client_url(self._url, self._origin)
        process = None if machine is None else machine.process
        if process is None or process.node is None:
            raise EtcdUnavailable(self.endpoint, "connection refused")
        if process.quarantined and self._origin is not machine:
            raise EtcdUnavailable(self.endpoint, "connection refused")
        return process

    # -- the member and its cluster -------------------------------------------------

    async def status(self) -> EtcdStatus:
        """As this member sees it."""
        await self._answering()
        node, replica = self._node, self._node.replica
        leader = self._cluster.leader_seen_by(node)
        errors = () if leader is not None else ("etcdserver: no leader",)
        alarms = sorted(f"memberID:{who} alarm:{what} " for who, what in replica.alarms)
        index = node.index(self._cluster.clock.seconds())
        return EtcdStatus(
            cluster_id=self._cluster.cluster_id,
            member_id=node.member_id,
            leader=leader,
            role=EtcdRole.VOTER if node.entry is None else node.entry.role,
            revision=replica.store.revision,
            raft_term=node.term,
            raft_index=index,
            raft_applied_index=index,
            version=str(self._cluster.rules.version),
            db_size_bytes=replica.store.file_bytes,
            db_size_in_use_bytes=replica.store.in_use_bytes,
            errors=(*errors, *alarms),
        )

    async def members(self) -> Sequence[EtcdMember]:
        """With quorum."""
        await self._with_quorum()
        return self._node.replica.member_list.members()

    async def members_serializable(self) -> Sequence[EtcdMember]:
        """As this member sees it."""
        await self._as_voter()
        return self._node.replica.member_list.members()

    async def add_voter(self, peer_urls: Sequence[str]) -> EtcdMember:
        """Under etcd's strict rules for reconfiguration."""
        return await self._add(peer_urls, EtcdRole.VOTER)

    async def add_learner(self, peer_urls: Sequence[str]) -> EtcdMember:
        """Under etcd's strict rules for reconfiguration."""
        return await self._add(peer_urls, EtcdRole.LEARNER)

    async def promote(self, member_id: MemberID) -> None:
        """Only a learner that is in sync with the leader."""
        await self._with_quorum()
        member = self._node.replica.member_list.find(member_id)
        if member is not None and member.role is EtcdRole.LEARNER:
            self._check_in_sync(member_id)
            self._node.replica.member_list.check_promote()
        self._append(lambda replica: replica.member_list.promote(member_id))

    async def update_peer_urls(
        self, member_id: MemberID, peer_urls: Sequence[str]
    ) -> None:
        """The health of the cluster is not checked for it."""
        await self._as_voter()
        _check_urls(peer_urls)
        await self._with_quorum()
        self._append(lambda r: r.member_list.update(member_id, peer_urls))

    async def remove(self, member_id: MemberID) -> None:
        """Under etcd's strict rules for reconfiguration."""
        await self._with_quorum()
        member = self._node.replica.member_list.find(member_id)
        if member is not None and member.role is EtcdRole.VOTER:
            self._check_removal(member_id)
        self._append(lambda replica: replica.member_list.remove(member_id))

    async def move_leader(self, target: MemberID) -> None:
        """Only the leader accepts it."""
        await self._as_voter()
        if self._cluster.leader_seen_by(self._node) != self._node.member_id:
            raise _refusal("FAILED_PRECONDITION", "not leader")
        member = self._node.replica.member_list.find(target)
        if target == self._node.member_id:
            return
        if member is None or member.role is EtcdRole.LEARNER:
            raise _refusal("FAILED_PRECONDITION", "bad leader transferee")
        if not self._cluster.hand_over(self._node, target):
            await self._sleep()
            raise EtcdUnavailable(self.endpoint, "leader transfer took too long")

    # -- maintenance ----------------------------------------------------------------

    async def alarms(self) -> Mapping[MemberID, Sequence[str]]:
        """With quorum."""
        await self._with_quorum()
        raised: dict[MemberID, list[str]] = {}
        for member_id, alarm in sorted(self._node.replica.alarms):
            raised.setdefault(member_id, []).append(alarm)
        return raised

    async def raise_alarm(self, member_id: MemberID, alarm: str) -> None:
        """With quorum."""
        await self._with_quorum()
        self._append(lambda r: r.alarms.add((member_id, alarm)))

    async def disarm(self, member_id: MemberID, alarm: str) -> None:
        """With quorum; nothing happens if there is no such alarm."""
        await self._with_quorum()
        self._append(lambda r: r.alarms.discard((member_id, alarm)))

    async def auth_revision(self) -> int | None:
        """This etcd has no users."""
        return 1

    async def auth_enabled(self) -> bool:
        """It has no authentication either."""
        return False

    async def hash_kv(self, revision: Revision | None) -> tuple[int, Revision]:
        """As this member sees it."""
        await self._as_voter()
        store = self._node.replica.store
        if not revision or revision != store.compacted:
            return (store.hash(revision), store.compacted)
        if not self._cluster.rules.hashes_at_compaction:
            raise _refusal("OUT_OF_RANGE", "mvcc: required revision has been compacted")
        return (store.hash(revision), store.compacted_before)

    async def compact(self, revision: Revision) -> None:
        """With quorum."""
        await self._with_quorum()
        self._append(_sound(lambda store: store.compact(revision)))

    async def defragment(self) -> None:
        """It goes on if the caller gives up."""
        await self._as_voter()
        process = await self.reach()
        seconds = self._world.defrag_seconds(self._node)
        process.defragment(seconds)
        await self._cluster.ready(self._node, seconds + self.timeout, quorum=False)

    # -- keys -----------------------------------------------------------------------

    async def get(self, key: bytes) -> KeyValue | None:
        """With quorum."""
        await self._with_quorum()
        self._node.replica.must_be_sound()
        return self._node.replica.store.get(key)

    async def get_many(
        self, keys: Sequence[bytes], revision: Revision | None
    ) -> Sequence[KeyValue | None]:
        """With quorum."""
        await self._with_quorum()
        self._node.replica.must_be_sound()
        pages = (self._node.replica.store.page(key, b"", 1, revision) for key in keys)
        return [page.items[0] if page.items else None for page in pages]

    async def get_serializable(self, key: bytes) -> KeyValue | None:
        """As this member sees it."""
        await self._answering()
        self._node.replica.must_be_sound()
        return self._node.replica.store.get(key)

    async def put(self, key: bytes, value: bytes, lease: LeaseID | None) -> Revision:
        """With quorum."""
        await self._as_voter()
        check_size(key, value)
        await self._with_quorum()
        return self._write(lambda store: store.put(Put(key, value, lease)))

    async def delete(self, key: bytes, range_end: bytes | None) -> int:
        """With quorum."""
        await self._with_quorum()
        return self._append(_sound(lambda s: s.delete(Delete(key, range_end))))

    async def page(
        self, key: bytes, range_end: bytes, limit: int, revision: Revision | None
    ) -> Page:
        """With quorum."""
        await self._with_quorum()
        self._node.replica.must_be_sound()
        return self._node.replica.store.page(key, range_end, limit, revision)

    async def page_serializable(self, key: bytes, range_end: bytes, limit: int) -> Page:
        """As this member sees it."""
        await self._answering()
        self._node.replica.must_be_sound()
        return self._node.replica.store.page(key, range_end, limit, None)

    async def transact(
        self,
        conditions: Sequence[Compare],
        then: Sequence[Put | Delete],
        otherwise: Sequence[Put | Delete],
    ) -> TxnResult:
        """With quorum."""
        await self._as_voter()
        check_transaction(conditions, then, otherwise)
        await self._with_quorum()
        puts = [o for o in (*then, *otherwise) if isinstance(o, Put)]

        def change(store: Store) -> TxnResult:
            return store.transact(conditions, then, otherwise)

        return self._write(change) if puts else self._append(_sound(change))

    # -- leases ---------------------------------------------------------------------

    async def grant_lease(self, ttl: int, lease: int = 0) -> LeaseID:
        """With quorum."""
        await self._with_quorum()
        lease = LeaseID(lease) or self._cluster.new_lease()
        self._write(lambda store: store.grant(lease, ttl))
        self._cluster.renew(lease, self._node.replica.store.leases[lease])
        return lease

    async def keep_lease(self, lease: LeaseID) -> int:
        """Passed on to the leader."""
        await self._with_quorum()
        ttl = self._node.replica.store.leases.get(lease)
        if ttl is None:
            raise _refusal("NOT_FOUND", "requested lease not found")
        self._cluster.renew(lease, ttl)
        return ttl

    async def leases(self) -> Sequence[LeaseID]:
        """As this member sees them."""
        await self._answering()
        return list(self._node.replica.store.leases)

    async def lease_keys(self, lease: LeaseID) -> Sequence[bytes]:
        """Passed on to the leader."""
        await self._with_quorum()
        return self._node.replica.store.lease_keys(lease)

    async def revoke_lease(self, lease: LeaseID) -> None:
        """With quorum."""
        await self._with_quorum()
        self._append(_sound(lambda store: store.revoke(lease)))
        self._cluster.forget(lease)

    # -- streams --------------------------------------------------------------------

    async def snapshot(self) -> IByteSource:
        """As this member sees it."""
        await self._answering()
        content = self._node.replica.store.dump()
        return FakeByteSource(self._node, content, lambda: self._closed)

    async def close(self) -> None:
        """Calls that are under way end at once or with the next change."""
        self._closed = True

    # -- conditions of an answer ----------------------------------------------------

    async def _answering(self) -> None:
        self._must_be_open()
        process = await self.reach()
        assert process.consensus is not None
        assert process.node is not None
        self._cluster, self._node = process.consensus, process.node
        self._must_be_open()
        await self._cluster.ready(self._node, self.timeout, quorum=False)
        self._must_be_open()

    async def _as_voter(self) -> None:
        await self._answering()
        entry = self._node.entry
        if entry is not None and entry.role is EtcdRole.LEARNER:
            raise _refusal("UNAVAILABLE", "rpc not supported for learner")

    async def _with_quorum(self) -> None:
        await self._as_voter()
        await self._cluster.ready(self._node, self.timeout, quorum=True)
        self._must_be_open()
        if self.denial is not None:
            raise self.denial
        if not self._is_reachable():
            # It was cut off while it waited.
            raise EtcdUnavailable(self.endpoint, "deadline exceeded")

    def _append[T](self, entry: Callable[[Replica], T]) -> T:
        return self._answer(self._cluster.append(self._node, entry))

    def _write[T](self, change: Callable[[Store], T]) -> T:
        return self._answer(self._cluster.write(self._node, change))

    def _answer[T](self, result: T) -> T:
        if self._world.loses_an_answer():
            raise EtcdUnavailable(self.endpoint, "connection lost")
        return result

    def _is_reachable(self) -> bool:
        machine = self._world.at_client_url(self._url, self._origin)
        if machine is None:
            return False
        if self._origin is None or self._origin is machine:
            return True
        closed = machine.name in self._world.closed
        return not closed and self._world.linked(self._origin, machine)

    def _must_be_open(self) -> None:
        if self._closed:
            raise EtcdUnavailable(self.endpoint, "this client was closed")

    async def _sleep(self) -> None:
        passed: Deferred[None] = Deferred()
        waiting = self._world.clock.callLater(self.timeout, passed.callback, None)
        try:
            await passed
        finally:
            if waiting.active():
                waiting.cancel()

    # -- rules of reconfiguration ---------------------------------------------------

    async def _add(self, peer_urls: Sequence[str], role: EtcdRole) -> EtcdMember:
        await self._as_voter()
        _check_urls(peer_urls)
        await self._with_quorum()
        member_list, cluster = self._node.replica.member_list, self._cluster
        if role is EtcdRole.VOTER:
            member_list.check_add_voter()
        if cluster.connected_voters(self._node) < len(member_list.voters()):
            raise _refusal("UNAVAILABLE", "unhealthy cluster")
        now = int(cluster.clock.seconds())
        member = EtcdMember(
            member_id=member_id_of(peer_urls, cluster.token, now),
            name="",
            role=role,
            peer_urls=tuple(peer_urls),
        )
        return self._append(lambda replica: replica.member_list.add(member))

    def _check_removal(self, member_id: MemberID) -> None:
        member_list, cluster = self._node.replica.member_list, self._cluster
        member_list.check_remove_voter(member_id)
        if cluster.connected_for(self._node, member_id) is None:
            return  # it does not count for the current quorum
        remaining = cluster.connected_voters(self._node) - 1
        if remaining < (len(member_list.voters()) - 1) // 2 + 1:
            raise _refusal("UNAVAILABLE", "unhealthy cluster")

    def _check_in_sync(self, member_id: MemberID) -> None:
        cluster, node = self._cluster, self._cluster.nodes.get(member_id)
        now = cluster.clock.seconds()
        in_sync = (
            node is not None
            and cluster.leader_seen_by(node) is not None
            and node.index(now) >= _IN_SYNC * self._node.index(now)
        )
        if not in_sync:
            words = "can only promote a learner member which is in sync with leader"
            raise _refusal("FAILED_PRECONDITION", words)


def _sound[T](change: Callable[[Store], T]) -> Callable[[Replica], T]:
    def entry(replica: Replica) -> T:
        replica.must_be_sound()
        return change(replica.store)

    return entry


def _check_urls(peer_urls: Sequence[str]) -> None:
    for url in peer_urls:
        parts = urlsplit(url)
        if parts.scheme not in {"http", "https"} or parts.port is None or parts.path:
            raise _refusal("INVALID_ARGUMENT", "given member URLs are invalid")
    if not peer_urls:
        raise _refusal("INVALID_ARGUMENT", "given member URLs are invalid")


def _refusal(code: str, words: str) -> EtcdRefused:
    return EtcdRefused(code, f"etcdserver: {words}")
