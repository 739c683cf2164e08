"""
The interfaces of etcd's API: clients of one member, their values and their errors.

`IEtcdClient` is the client of one member. `IEtcdPeers` makes clients for the other
members of the cluster. `IChangeSource` is what the change log asks of a member.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import Enum
from typing import NamedTuple

from attrs import frozen

from zope.interface import Attribute, Interface

from e2d.model import EtcdMember, EtcdStatus, LeaseID, MemberID, Revision
from e2d.model.changes import TakeChanges


class EtcdError(Exception):
    """A call to etcd failed."""


class EtcdUnavailable(EtcdError):
    """
    The outcome of a call to etcd is not known: no connection, no quorum, or no answer
    in time.

    A change may have been made or not: read the state before you repeat the call.

    :param endpoint: ``host:port`` of the member.
    :param reason: one line.
    """

    def __init__(self, endpoint: str, reason: str) -> None:
        super().__init__(f"etcd at {endpoint} did not answer: {reason}")
        self.endpoint = endpoint
        self.reason = reason


class EtcdRefused(EtcdError):
    """
    Etcd refused the call and changed nothing.

    :param code: gRPC's name of the status: ``FAILED_PRECONDITION``.
    :param message: etcd's own message.
    """

    def __init__(self, code: str, message: str) -> None:
        super().__init__(f"etcd refused ({code}): {message}")
        self.code = code
        self.message = message


class EtcdDenied(EtcdRefused):
    """
    Etcd denied access: there was no login, or the user lacks the right.

    See "Denied is not dead" in docs/internals/safety.rst.
    """


class KeyValue(NamedTuple):
    """
    A key with its value, as of some revision. A tuple, since there may be millions.

    :param lease: the lease that deletes the key when it ends, None for none.
    """

    key: bytes
    value: bytes
    create_revision: Revision
    mod_revision: Revision
    version: int
    lease: LeaseID | None = None


@frozen(kw_only=True)
class Page:
    """
    One page of etcd's keys in a range.

    :param revision: the revision of etcd at which it was read.
    :param next_key: the start of the next page, None after the last one.
    :param count: the number of keys in the whole range that was asked for.
    """

    items: tuple[KeyValue, ...]
    revision: Revision
    next_key: bytes | None
    count: int


@frozen
class Put:
    """An operation of an etcd transaction that sets a key."""

    key: bytes
    value: bytes
    lease: LeaseID | None = None


@frozen
class Delete:
    """
    An operation of an etcd transaction that deletes a key or ``[key, range_end)``.

    :param range_end: None for the one key; a single zero byte for "to the end".
    """

    key: bytes
    range_end: bytes | None = None


class CompareTarget(Enum):
    """The property of a key that an etcd transaction's condition compares."""

    VALUE = "value"
    VERSION = "version"
    MOD_REVISION = "mod-revision"


@frozen
class Compare:
    """
    A condition of a transaction: a property of a key equals the operand.

    A missing key has version 0 and revision 0. No comparison of its value succeeds.

    :param operand: bytes for VALUE, int for the others.
    """

    key: bytes
    target: CompareTarget
    operand: bytes | int

    @classmethod
    def holds(cls, key: bytes, value: bytes | None) -> Compare:
        """The condition that a key has this value or, with None, is missing."""
        if value is None:
            return cls(key, CompareTarget.VERSION, 0)
        return cls(key, CompareTarget.VALUE, value)

    @classmethod
    def written_at(cls, key: bytes, revision: int) -> Compare:
        """
        The condition that a key was last written at a revision or, with 0, is missing.
        """
        return cls(key, CompareTarget.MOD_REVISION, revision)


@frozen(kw_only=True)
class TxnResult:
    """
    The result of an etcd transaction.

    :param succeeded: whether all comparisons succeeded, which selects the branch.
    """

    succeeded: bool
    revision: Revision


class IByteSource(Interface):
    """A stream of bytes that is read on demand, at the pace of the reader."""

    async def read() -> bytes:
        """
        Read the stream's next piece of up to a few MiB; ``b""`` at the end, also if
        repeated.

        :raises EtcdUnavailable: the stream broke, so the bytes so far are incomplete.
        """

    async def close() -> None:
        """Close the byte stream. Idempotent."""


class IEtcdClient(Interface):
    """
    A client of one etcd member.

    It has one endpoint and no failover, so each answer is that member's own. Every call
    has a time limit, after which it raises `EtcdUnavailable`. It raises `EtcdRefused`
    if etcd refuses. A call may be cancelled.
    """

    endpoint: str = Attribute("``host:port``")

    async def status() -> EtcdStatus:
        """Get the connected etcd member's status. This needs no quorum."""

    async def members() -> Sequence[EtcdMember]:
        """
        The etcd cluster's members, confirmed by a quorum during this call.

        :raises EtcdUnavailable: there is no quorum.
        """

    async def members_serializable() -> Sequence[EtcdMember]:
        """
        List the etcd members as the connected member knows them. The list may be stale,
        so base no decision on it.
        """

    async def add_voter(peer_urls: Sequence[str]) -> EtcdMember:
        """Add a voter to etcd's member list. This does not start its process."""

    async def add_learner(peer_urls: Sequence[str]) -> EtcdMember:
        """Add a learner to etcd's member list. This does not start its process."""

    async def promote(member_id: MemberID) -> None:
        """Promote a learner to a voter."""

    async def update_peer_urls(member_id: MemberID, peer_urls: Sequence[str]) -> None:
        """Change the peer URLs of a voter. Never call this for a learner."""

    async def remove(member_id: MemberID) -> None:
        """Remove a member from the etcd cluster. Its ID is never used again."""

    async def move_leader(target: MemberID) -> None:
        """
        Transfer etcd's leadership to ``target``; only the leader accepts this call.
        """

    async def alarms() -> Mapping[MemberID, Sequence[str]]:
        """Etcd's active alarms, ``NOSPACE`` or ``CORRUPT``, by member."""

    async def raise_alarm(member_id: MemberID, alarm: str) -> None:
        """Raise one alarm of one member. Idempotent."""

    async def disarm(member_id: MemberID, alarm: str) -> None:
        """Clear one alarm of one member."""

    async def auth_revision() -> int | None:
        """
        The revision of etcd's users and roles, which increases with each change of
        them.

        The call adds nothing to the Raft log of a cluster that may still run etcd 3.4.

        :return: None if it is not known.
        """

    async def auth_enabled() -> bool:
        """
        Whether etcd requires clients to log in.

        This sends a request without a valid login. So if authentication is enabled,
        etcd counts one refused request.
        """

    async def hash_kv(revision: Revision | None) -> tuple[int, Revision]:
        """
        The hash of this member's keys, and its compact revision, where the hash begins.

        :param revision: where the hash ends; None for this member's newest revision.
        """

    async def compact(revision: Revision) -> None:
        """Delete etcd's history below a revision; it is gone from disk on return."""

    async def defragment() -> None:
        """
        Defragment the etcd member's database, which blocks its reads and writes.

        The call is refused while this client has a `snapshot` open, for whose end etcd
        would wait with all requests blocked. A `snapshot` waits for the
        defragmentation.
        """

    async def get(key: bytes) -> KeyValue | None:
        """A linearizable read of one key."""

    async def get_many(
        keys: Sequence[bytes], revision: Revision | None
    ) -> Sequence[KeyValue | None]:
        """A linearizable read of as many keys as a transaction may have."""

    async def get_serializable(key: bytes) -> KeyValue | None:
        """
        Read a key from the connected etcd member alone. The value may be stale, but the
        call works on learners.
        """

    async def put(key: bytes, value: bytes, lease: LeaseID | None) -> Revision:
        """Set a key; return the revision of the change."""

    async def delete(key: bytes, range_end: bytes | None) -> int:
        """Delete a key or ``[key, range_end)``; return the number of deleted keys."""

    async def page(
        key: bytes, range_end: bytes, limit: int, revision: Revision | None
    ) -> Page:
        """
        A linearizable read of at most ``limit`` keys of ``[key, range_end)``.

        :param limit: 1 to 10,000.
        :param revision: the revision of the first page, for the pages after it.
        """

    async def page_serializable(key: bytes, range_end: bytes, limit: int) -> Page:
        """
        Read one page of a key range from the connected etcd member alone, which needs
        no quorum.
        """

    async def transact(
        conditions: Sequence[Compare],
        then: Sequence[Put | Delete],
        otherwise: Sequence[Put | Delete],
    ) -> TxnResult:
        """
        Run a transaction: all of one branch at one revision, or nothing. It may have at
        most 128 operations.
        """

    async def grant_lease(ttl: int) -> LeaseID:
        """
        Create a lease.

        :param ttl: its time to live, in seconds.
        """

    async def keep_lease(lease: LeaseID) -> int:
        """
        Renew a lease once; return its new time to live, in seconds.

        :raises EtcdRefused: ``NOT_FOUND``: the lease has expired or was revoked.
        """

    async def leases() -> Sequence[LeaseID]:
        """All leases that the connected member knows."""

    async def lease_keys(lease: LeaseID) -> Sequence[bytes]:
        """The keys of a lease, in any order; none if it has ended."""

    async def revoke_lease(lease: LeaseID) -> None:
        """End a lease and delete its keys."""

    async def snapshot() -> IByteSource:
        """
        The etcd member's whole database as etcd sends it: the file, then its SHA-256.
        """

    async def close() -> None:
        """
        Close the connection to etcd. Pending calls raise `EtcdUnavailable`. Idempotent.
        """


class IChangeSource(Interface):
    """
    Reads the history of changes to all keys from one etcd member. Each call may raise
    `EtcdError`.
    """

    async def revision() -> int:
        """The cluster's revision, read linearizably."""

    async def term() -> int:
        """The Raft term that the member has reached; 0 if it is not known."""

    async def changes(first: int, last: int, take: TakeChanges) -> int:
        """
        Pass etcd's key changes from revision ``first`` through ``last`` to ``take``, in
        small batches.

        Call `revision` right before this. Etcd reads all the changes before it sends
        the first batch, so a later compaction does not matter.

        :return: the last revision that was passed on. No revision is passed on in part.
            The call may stop before ``last``, as when there are many thousands of
            revisions, but then gets at least to ``first + 1``.
        :raises EtcdRefused: with the code ``OUT_OF_RANGE`` if the revisions are
            compacted.
        """

    async def has_history(revision: int) -> bool:
        """Whether etcd's keys can still be read at a revision."""

    async def granted_ttl(lease: LeaseID) -> int:
        """The seconds that a lease was granted for; 0 if it has ended."""


class IEtcdPeers(Interface):
    """Makes clients of other etcd members from the URLs in the member list."""

    def client(client_urls: Sequence[str]) -> IEtcdClient | None:
        """
        A client of another etcd member, with this node's certificate and login.

        The client is kept for the next call, so the caller must not close it. Its token
        can also be used by other clients, whose own member refuses logins because it is
        a learner.

        :param client_urls: from the member list; the first usable one is used, those of
            loopback last.
        :return: None if there is no usable URL.
        """

    async def received_bytes(client_urls: Sequence[str]) -> Mapping[MemberID, int]:
        """
        How many bytes a member has received from each of its peers since its start.

        The counts are from its metrics (``etcd_network_peer_received_bytes_total``). If
        a leader's count of a voter does not change for seconds, that voter does not
        take part. A peer that was never heard is left out. After a restart of the
        member its counts start again.

        See "Frozen members look connected" in docs/internals/hazards.rst.

        :raises EtcdUnavailable: there was no complete answer in time.
        """

    async def close() -> None:
        """Close all connections to other etcd members. Idempotent."""
