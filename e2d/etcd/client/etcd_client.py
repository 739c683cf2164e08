"""
The client of one etcd member over gRPC: the implementation of `IEtcdClient`.

Note [Proof of quorum]
----------------------
`EtcdClient.members` must return a list that a quorum has confirmed. From 3.5 on, the
request can ask for a linearizable list. 3.4 ignores that field and answers from memory.
So a linearizable read comes first: a member that has finished one has applied all that
was committed before it, membership included. Each call does both, because the version
of the member can change between two calls.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress

from attrs import evolve, frozen

from twisted.internet.defer import DeferredLock
from twisted.python.threadpool import ThreadPool
from zope.interface import implementer

from e2d.advice.failure import Failure as CallFailure
from e2d.cluster.quota import disk_seconds
from e2d.etcd.client.connection import (
    PROBE_KEY,
    Connection,
    Redirect,
    Timeouts,
    no_redirect,
)
from e2d.etcd.client.errors import NoMetrics, UnreadableMetrics
from e2d.etcd.client.metrics import (
    METRICS_TIMEOUT_SECONDS,
    Gauge,
    NamedMetrics,
    read_metrics,
)
from e2d.etcd.client.session import ClusterSessions, Login
from e2d.etcd.client.tls import ClientTLS
from e2d.etcd.client.translation import (
    ALARMS,
    compare_fields,
    key_value_of,
    member_of,
    operation_fields,
    status_of,
)
from e2d.interfaces import (
    Compare,
    Delete,
    EtcdRefused,
    EtcdUnavailable,
    IByteSource,
    IChangeSource,
    IDaemonReactor,
    IEtcdClient,
    KeyValue,
    Page,
    Put,
    TxnResult,
)
from e2d.model import (
    Address,
    ClusterID,
    EtcdMember,
    EtcdStatus,
    LeaseID,
    MemberID,
    Revision,
)
from e2d.model.changes import TakeChanges
from e2d.model.etcd import parse_line
from e2d.rpc import methods
from e2d.rpc.errors import is_compacted
from e2d.rpc.methods import Fields, Method, Reply
from e2d.support.deadlines import TimedOut, within

_MAX_PAGE = 10_000

_FRAGILE_READS = {f"3.5.{patch}" for patch in range(7)}
"""
The releases that may crash if a transaction of reads is cancelled, as by Ctrl-C.

etcd's issues 14110 and 14891.
"""

_AUTH_REVISION = b"etcd_debugging_auth_revision"


@frozen
class _RaftEntry:
    """The position of an entry in a cluster's Raft log."""

    cluster_id: ClusterID
    term: int
    index: int


@implementer(IEtcdClient, IChangeSource)
class EtcdClient:
    """
    A client of one etcd member: the calls of etcd's API, made on a `Connection`.

    The parameters are those of `Connection`.

    :ivar endpoint: the member's usual ``host:port``, regardless of any redirect.
    """

    def __init__(
        self,
        reactor: IDaemonReactor,
        pool: ThreadPool,
        address: Address,
        *,
        tls: ClientTLS | None = None,
        login: Login | None = None,
        timeouts: Timeouts | None = None,
        sessions: ClusterSessions | None = None,
        redirect: Redirect = no_redirect,
        grpc: tuple[tuple[str, int], ...] = (),
        sockets: str | None = None,
    ) -> None:
        self.endpoint = str(address)
        self._reactor = reactor
        self._pool = pool
        self._timeouts = Timeouts() if timeouts is None else timeouts
        self._connection = Connection(
            reactor,
            pool,
            address,
            tls=tls,
            login=login,
            timeouts=self._timeouts,
            sessions=ClusterSessions() if sessions is None else sessions,
            redirect=redirect,
            grpc=grpc,
            sockets=sockets,
        )
        self._defragmenting = DeferredLock()
        self._lacked_metrics = False
        self._auth_status_entry: _RaftEntry | None = None
        self._auth_revision = 0

    # -- the connection ---------------------------------------------------------

    @property
    def snapshot_open(self) -> bool:
        """Whether a snapshot is being read through this client."""
        return self._connection.snapshot_open

    @property
    def tls_error(self) -> str:
        """The reason why TLS failed at the last call; empty if it did not fail."""
        return self._connection.tls_error

    @property
    def login_failure(self) -> CallFailure | None:
        """Etcd's refusal of the password, until a login succeeds."""
        return self._connection.login_failure

    @property
    def password_error(self) -> str:
        """Why the last login could not read its password file; empty if it could."""
        return self._connection.password_error

    def follow(self, redirect: Redirect) -> None:
        """Follow this node's etcd into quarantine and back."""
        self._connection.follow(redirect)

    def log_in_as(self, login: Login | None) -> None:
        """Use another etcd login from the next call on; with None, do not log in."""
        self._connection.log_in_as(login)

    async def call(
        self, method: Method, fields: Fields, seconds: float | None = None
    ) -> Reply:
        """Call a method of etcd's API and return the reply; see `Connection.call`."""
        return await self._connection.call(method, fields, seconds)

    async def auth_enabled(self) -> bool:
        """Whether authentication is enabled in etcd."""
        return await self._connection.auth_enabled()

    async def ignores_new_connections(self, address: Address) -> bool:
        """See `Connection.ignores_new_connections`."""
        return await self._connection.ignores_new_connections(address)

    async def close(self) -> None:
        """End all calls and streams of this client. Idempotent."""
        await self._connection.close()

    # -- the member and its cluster ---------------------------------------------

    async def status(self) -> EtcdStatus:
        """Get the member's status (``Maintenance.Status``)."""
        return status_of(await self.call(methods.STATUS, {}))

    async def members(self) -> Sequence[EtcdMember]:
        """List the members, as confirmed by a quorum; see Note [Proof of quorum]."""
        await self.get(PROBE_KEY)
        return await self._list_members({"linearizable": True})

    async def members_serializable(self) -> Sequence[EtcdMember]:
        """List the members as this member knows them, without asking a quorum."""
        return await self._list_members({"linearizable": False})

    async def add_voter(self, peer_urls: Sequence[str]) -> EtcdMember:
        """Add a voting member to the cluster (``Cluster.MemberAdd``)."""
        return await self._add_member({"peerURLs": list(peer_urls)})

    async def add_learner(self, peer_urls: Sequence[str]) -> EtcdMember:
        """Add a learner to the cluster (``Cluster.MemberAdd``)."""
        return await self._add_member({"peerURLs": list(peer_urls), "isLearner": True})

    async def promote(self, member_id: MemberID) -> None:
        """Promote a learner to a voter. Any member forwards this to the leader."""
        await self.call(methods.MEMBER_PROMOTE, {"ID": member_id})

    async def update_peer_urls(
        self, member_id: MemberID, peer_urls: Sequence[str]
    ) -> None:
        """Replace a member's peer URLs (``Cluster.MemberUpdate``)."""
        fields = {"ID": member_id, "peerURLs": list(peer_urls)}
        await self.call(methods.MEMBER_UPDATE, fields)

    async def remove(self, member_id: MemberID) -> None:
        """Remove a member from the cluster (``Cluster.MemberRemove``)."""
        await self.call(methods.MEMBER_REMOVE, {"ID": member_id})

    async def move_leader(self, target: MemberID) -> None:
        """Transfer the leadership to a member (``Maintenance.MoveLeader``)."""
        await self.call(methods.MOVE_LEADER, {"targetID": target})

    # -- maintenance ------------------------------------------------------------

    async def alarms(self) -> Mapping[MemberID, Sequence[str]]:
        """List the active alarms of each member (``Maintenance.Alarm``)."""
        reply = await self.call(methods.ALARM, {"action": "GET"})
        raised: dict[MemberID, list[str]] = {}
        for entry in reply.alarms:
            name = ALARMS.get(entry.alarm, f"ALARM-{entry.alarm}")
            raised.setdefault(MemberID(entry.memberID), []).append(name)
        return raised

    async def raise_alarm(self, member_id: MemberID, alarm: str) -> None:
        """Activate an alarm for a member (``Maintenance.Alarm``)."""
        await self._change_alarm("ACTIVATE", member_id, alarm)

    async def disarm(self, member_id: MemberID, alarm: str) -> None:
        """Deactivate an alarm of a member (``Maintenance.Alarm``)."""
        await self._change_alarm("DEACTIVATE", member_id, alarm)

    async def auth_revision(self) -> int | None:
        """
        The revision of etcd's users and roles; None if it cannot be read.

        See Note [Revision of users and roles] of `e2d.etcd.client.metrics`.
        """
        with suppress(EtcdUnavailable, EtcdRefused):
            if http2 := self._connection.watch_channel():
                gauge = Gauge((_AUTH_REVISION,))
                with suppress(UnreadableMetrics, TimedOut):  # try a new connection
                    gauge.feed(await http2.start_of_metrics(METRICS_TIMEOUT_SECONDS))
                if gauge.has_all():
                    return int(gauge.values[_AUTH_REVISION.decode()])
            revision = await self.gauge(_AUTH_REVISION)
            return await self._auth_revision_by_raft() if revision is None else revision
        return None

    async def _auth_revision_by_raft(self) -> int | None:
        status = await self.status()
        if (parse_line(status.version) or (0, 0)) < (3, 6):
            return None
        # AuthStatus adds an entry to the Raft log. Its answer is reused while that
        # entry is the last one, so that an idle etcd stays idle.
        last = _RaftEntry(status.cluster_id, status.raft_term, status.raft_index)
        if last != self._auth_status_entry:
            reply = await self.call(methods.AUTH_STATUS, {})
            self._auth_revision = reply.authRevision
            self._auth_status_entry = evolve(last, index=last.index + 1)
        return self._auth_revision

    async def gauge(self, name: bytes) -> int | None:
        """
        Read one of etcd's metrics; None if the client port does not serve it.

        :raises EtcdUnavailable: etcd did not answer.
        """
        try:
            value = (await self._read_metrics(Gauge((name,)))).get(name.decode())
        except NoMetrics:
            if self._lacked_metrics:
                return None
            # Try once more: an etcd that is stopping drops a request, too.
            self._lacked_metrics = True
            return await self.gauge(name)
        self._lacked_metrics = False
        return None if value is None else int(value)

    async def metrics(self, names: Sequence[str]) -> Mapping[str, float] | None:
        """
        Read the metrics whose names begin with any of ``names``.

        :return: the values by name with labels; None if etcd does not answer.
        """
        metrics = NamedMetrics(tuple(name.encode() for name in names))
        try:
            if (text := await self._metrics_without_handshake()) is None:
                return await self._read_metrics(metrics)
            metrics.feed(text)
            metrics.end()
        except (EtcdUnavailable, UnreadableMetrics, TimedOut):
            return None
        return metrics.values

    async def _metrics_without_handshake(self) -> bytes | None:
        _address, tls = self._connection.target()
        if tls is None:
            return None
        seconds = METRICS_TIMEOUT_SECONDS
        channel = await within(self._reactor, seconds, self._connection.http2_channel())
        return await channel.metrics(seconds)

    async def _read_metrics(self, metrics: NamedMetrics) -> Mapping[str, float]:
        address, tls = self._connection.target()
        await read_metrics(self._reactor, self._pool, address, tls, metrics)
        return metrics.values

    async def hash_kv(self, revision: Revision | None) -> tuple[int, Revision]:
        """
        The hash of the member's keys up to a revision, and its compact revision.

        The compact revision is 0 before any compaction.
        """
        fields = {"revision": revision or 0}
        reply = await self._call_slow(methods.HASH_KV, fields)
        return (reply.hash, Revision(max(0, reply.compact_revision)))

    async def compact(self, revision: Revision) -> None:
        """Compact the history up to a revision, and wait until it is removed."""
        fields = {"revision": revision, "physical": True}
        await self._call_slow(methods.COMPACT, fields)

    async def defragment(self) -> None:
        """Defragment the member, or refuse if this client is reading a snapshot."""
        async with self._defragmenting:
            if self.snapshot_open:
                raise EtcdRefused(
                    "FAILED_PRECONDITION", "a snapshot of this member is being taken"
                )
            await self._call_slow(methods.DEFRAGMENT, {})

    # -- keys -------------------------------------------------------------------

    async def get(self, key: bytes) -> KeyValue | None:
        """Read a key linearizably; None if it does not exist."""
        return await self._get({"key": key})

    async def get_many(
        self, keys: Sequence[bytes], revision: Revision | None
    ) -> Sequence[KeyValue | None]:
        """Read keys in one transaction, at a revision or else the newest."""
        if (await self.status()).version in _FRAGILE_READS:
            pages = [await self.page(key, b"", 1, revision) for key in keys]
            return [page.items[0] if page.items else None for page in pages]
        at = revision or 0
        reads = [{"request_range": {"key": key, "revision": at}} for key in keys]
        reply = await self.call(methods.TXN, {"success": reads})
        found = (answer.response_range.kvs for answer in reply.responses)
        return [key_value_of(items[0]) if items else None for items in found]

    async def get_serializable(self, key: bytes) -> KeyValue | None:
        """Read a key without asking a quorum; None if it does not exist."""
        return await self._get({"key": key, "serializable": True})

    async def put(self, key: bytes, value: bytes, lease: LeaseID | None) -> Revision:
        """Write a key, and return the revision of the write."""
        fields = {"key": key, "value": value, "lease": lease or 0}
        reply = await self.call(methods.PUT, fields)
        return Revision(reply.header.revision)

    async def delete(self, key: bytes, range_end: bytes | None) -> int:
        """Delete a key or a range of keys, and return how many were deleted."""
        fields = {"key": key, "range_end": range_end or b""}
        reply = await self.call(methods.DELETE_RANGE, fields)
        return int(reply.deleted)

    async def page(
        self, key: bytes, range_end: bytes, limit: int, revision: Revision | None
    ) -> Page:
        """Read up to ``limit`` keys of a range, at a revision or else the newest."""
        return await self._page(key, range_end, limit, {"revision": revision or 0})

    async def page_serializable(self, key: bytes, range_end: bytes, limit: int) -> Page:
        """Read up to ``limit`` keys of a range, without asking a quorum."""
        return await self._page(key, range_end, limit, {"serializable": True})

    async def transact(
        self,
        conditions: Sequence[Compare],
        then: Sequence[Put | Delete],
        otherwise: Sequence[Put | Delete],
    ) -> TxnResult:
        """Apply ``then`` if all conditions hold, else ``otherwise``, atomically."""
        fields = {
            "compare": [compare_fields(condition) for condition in conditions],
            "success": [operation_fields(operation) for operation in then],
            "failure": [operation_fields(operation) for operation in otherwise],
        }
        reply = await self.call(methods.TXN, fields)
        return TxnResult(
            succeeded=reply.succeeded, revision=Revision(reply.header.revision)
        )

    # -- leases -----------------------------------------------------------------

    async def grant_lease(self, ttl: int, lease: int = 0) -> LeaseID:
        """Create a lease of ``ttl`` seconds. By default etcd chooses the ID."""
        reply = await self.call(methods.LEASE_GRANT, {"TTL": ttl, "ID": lease})
        return LeaseID(reply.ID)

    async def keep_lease(self, lease: LeaseID) -> int:
        """
        Renew a lease once, and return its new time to live in seconds.

        ``Lease.LeaseKeepAlive`` is a stream, which is used for one message each way.
        """
        reply = await self.call(methods.LEASE_KEEP_ALIVE, {"ID": lease})
        if reply.TTL <= 0:
            raise EtcdRefused("NOT_FOUND", "etcdserver: requested lease not found")
        return int(reply.TTL)

    async def leases(self) -> Sequence[LeaseID]:
        """List all leases."""
        reply = await self.call(methods.LEASE_LEASES, {})
        return [LeaseID(lease.ID) for lease in reply.leases]

    async def lease_keys(self, lease: LeaseID) -> Sequence[bytes]:
        """List the keys of a lease."""
        reply = await self.call(methods.LEASE_TIME_TO_LIVE, {"ID": lease, "keys": True})
        return list(reply.keys)

    async def revoke_lease(self, lease: LeaseID) -> None:
        """Revoke a lease, which deletes its keys."""
        await self.call(methods.LEASE_REVOKE, {"ID": lease})

    # -- streams ----------------------------------------------------------------

    async def snapshot(self) -> IByteSource:
        """Open a stream with a snapshot of the member's database."""
        async with self._defragmenting:
            return await self._connection.open_snapshot()

    # -- the change log ---------------------------------------------------------

    async def revision(self) -> int:
        """The cluster's current revision, from a linearizable read."""
        reply = await self.call(methods.RANGE, {"key": PROBE_KEY})
        return int(reply.header.revision)

    async def term(self) -> int:
        """The Raft term in the member's status."""
        return (await self.status()).raft_term

    async def changes(self, first: int, last: int, take: TakeChanges) -> int:
        """
        Read the changes of all keys from revision ``first`` up to at most ``last``,
        pass them to ``take``, and return the last revision that was read.
        """
        from e2d.etcd.client.changes import read_changes  # noqa: PLC0415 - see there

        return await read_changes(self._connection, first, last, take)

    async def has_history(self, revision: int) -> bool:
        """Whether a revision can still be read, that is, has not been compacted."""
        fields = {"key": PROBE_KEY, "revision": max(1, revision), "serializable": True}
        try:
            await self.call(methods.RANGE, fields)
        except EtcdRefused as error:
            if is_compacted(error.message):
                return False
            raise
        return True

    async def granted_ttl(self, lease: LeaseID) -> int:
        """The seconds for which a lease was granted; 0 if the lease has ended."""
        reply = await self.call(methods.LEASE_TIME_TO_LIVE, {"ID": lease})
        return int(reply.grantedTTL)

    # -- calls ------------------------------------------------------------------

    async def _call_slow(self, method: Method, fields: Fields) -> Reply:
        status = await self.call(methods.STATUS, {}, self._timeouts.slow)
        seconds = self._timeouts.slow + disk_seconds(status.dbSize)
        return await self.call(method, fields, seconds)

    async def _change_alarm(self, action: str, member_id: MemberID, alarm: str) -> None:
        numbers = {name: number for number, name in ALARMS.items()}
        fields = {"action": action, "memberID": member_id, "alarm": numbers[alarm]}
        await self.call(methods.ALARM, fields)

    async def _list_members(self, fields: Fields) -> Sequence[EtcdMember]:
        reply = await self.call(methods.MEMBER_LIST, fields)
        return tuple(member_of(member) for member in reply.members)

    async def _add_member(self, fields: Fields) -> EtcdMember:
        reply = await self.call(methods.MEMBER_ADD, fields)
        return member_of(reply.member)

    async def _page(self, key: bytes, end: bytes, limit: int, options: Fields) -> Page:
        assert 1 <= limit <= _MAX_PAGE
        fields = {"key": key, "range_end": end, "limit": limit, **options}
        reply = await self.call(methods.RANGE, fields)
        items = tuple(map(key_value_of, reply.kvs))
        return Page(
            items=items,
            revision=Revision(options.get("revision") or reply.header.revision),
            next_key=items[-1].key + b"\0" if reply.more and items else None,
            count=reply.count,
        )

    async def _get(self, fields: Fields) -> KeyValue | None:
        reply = await self.call(methods.RANGE, fields)
        return key_value_of(reply.kvs[0]) if reply.kvs else None
