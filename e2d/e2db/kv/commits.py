"""
Sends a transaction so that it is applied exactly once, even if its reply is lost.

Note [Commit markers]
---------------------
A write without a reply may have been applied, may be lost, or may still be on its way.
To repeat it could count twice, and the rows can't tell what happened, since others
change them too. So each transaction also writes a marker: a key that no other
transaction uses at the time. It does so only if the marker has not changed.

Without a reply, a second transaction writes "cancelled" to the marker, unless that has
the value of the first. After a cancellation the first can never be applied, so it is
safe to send it again.

Markers have a lease, so those of a killed process disappear. A late transaction then
fails for the lack of that lease.

Note [A full etcd]
------------------
Etcd checks its quota twice. ``quotaKVServer`` refuses a write before it is proposed. If
the database has grown since, ``quotaApplierV3`` applies the write, and yet returns the
same error. The marker tells the two apart.

From then on etcd takes no marker. A transaction that only deletes is sent without one,
and only once, so that a program can free space.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from itertools import count

from attrs import define, field, frozen

from e2d.e2db.errors import (
    Error,
    LeaseExpired,
    OutcomeUnknown,
    Refused,
    Unavailable,
)
from e2d.e2db.kv.client import Client
from e2d.rpc import methods
from e2d.rpc.methods import Fields

_LEASE_USE_SECONDS = 300
"""
Seconds for which commit markers (keys that record whether a transaction was applied)
share one lease. The lease is then replaced, so no thread has to keep it alive.
"""

_SPARE_TIMEOUTS = 4
"""
The extra lifetime of the commit markers' lease, as a multiple of the call timeout.

A commit marker is an etcd key that records whether a transaction was applied. The extra
time ensures that the last commit to use the lease can still be cancelled.
"""

_CANCELLED = b"cancelled"


def unchanged_since(revision: int, key: bytes, end: bytes = b"") -> Fields:
    """The comparison that no key of a range was written after a revision."""
    return {
        "key": key,
        "range_end": end,
        "target": "MOD",
        "result": "LESS",
        "mod_revision": revision + 1,
    }


def _is_full(error: Error) -> bool:
    """Whether this is etcd's ``ErrGRPCNoSpace``; see Note [A full etcd]."""
    return "database space exceeded" in str(error)


def outcome_unknown(cause: Error | str) -> Error:
    """The error for a write that may have been applied."""
    return OutcomeUnknown(
        f"the write may have happened, so read before you repeat it; {cause}"
    )


@frozen
class _Marker:
    key: bytes
    lease: int
    revision: int = 0

    @property
    def value(self) -> bytes:
        """
        The value that a transaction writes to its marker key to show that it was
        applied. No earlier use of the key has this value.
        """
        return b"%d" % self.revision

    def put(self, value: bytes) -> Fields:
        return {"request_put": {"key": self.key, "value": value, "lease": self.lease}}


@define(eq=False)
class _Markers:
    """
    A pool of commit markers, the keys that record whether a transaction was applied.
    They share one lease.
    """

    lease: int
    usable_until: float
    idle: list[_Marker] = field(factory=list)
    _numbers: Iterator[int] = field(factory=count)

    def take(self, prefix: bytes) -> _Marker:
        try:
            return self.idle.pop()
        except IndexError:
            key = b"%scommits/%x-%d" % (prefix, self.lease, next(self._numbers))
            return _Marker(key, self.lease)


@define(eq=False)
class Committer:
    """
    Commits the transactions of one connection exactly once, even if a reply is lost.
    See Note [Commit markers].
    """

    client: Client
    _markers: _Markers | None = field(default=None, init=False)

    async def commit(
        self, compare: Sequence[Fields], success: Sequence[Fields]
    ) -> bool:
        """
        Apply operations if all comparisons hold, and say whether they did.

        Nothing is sent once etcd is found to have been restored from a backup, since
        the operations were based on its earlier data.

        :raises OutcomeUnknown: the reply was lost, and etcd did not answer again in
            time.
        """
        try:
            return await self._commit_with_marker(compare, success)
        except Refused as error:
            if _is_full(error) and not any(
                "request_put" in operation for operation in success
            ):
                return await self._commit_without_marker(compare, success)
            raise

    async def _commit_without_marker(
        self, compare: Sequence[Fields], success: Sequence[Fields]
    ) -> bool:
        request = {"compare": compare, "success": success}
        try:
            reply = await self.client.call_once(
                methods.TXN, request, self.client.settings.timeout
            )
        except Error as error:
            if isinstance(error, Unavailable) or _is_full(error):
                raise outcome_unknown(error) from None
            raise
        return bool(reply.succeeded)

    async def _commit_with_marker(
        self, compare: Sequence[Fields], success: Sequence[Fields]
    ) -> bool:
        client = self.client
        deadline = client.runtime.now() + client.settings.timeout
        failures = 0
        restores = client.restores.count
        while True:
            markers = self._usable()
            if markers is None:
                markers = await client.mutexes.run(self, self._renew)
            if restores != client.restores.count:
                return False
            try:
                return await self._send(markers, compare, success)
            except Unavailable:
                if client.runtime.now() >= deadline:
                    raise
            except LeaseExpired:
                alive = await client.call(
                    methods.LEASE_TIME_TO_LIVE, {"ID": markers.lease}
                )
                if alive.TTL > 0:
                    raise  # it was the lease of a row
                markers.usable_until = -math.inf
            failures += 1
            await client.back_off(failures)

    def _usable(self) -> _Markers | None:
        markers = self._markers
        if markers is None or self.client.runtime.now() > markers.usable_until:
            return None
        return markers

    async def _renew(self) -> _Markers:
        markers = self._usable()
        if markers is None:
            spare = math.ceil(_SPARE_TIMEOUTS * self.client.settings.timeout)
            lease = await self.client.grant(_LEASE_USE_SECONDS + spare)
            until = self.client.runtime.now() + _LEASE_USE_SECONDS
            leases = self.client.connection.leases
            if self._markers is not None:
                leases.discard(self._markers.lease)
            leases.add(lease)
            self._markers = markers = _Markers(lease, until)
        return markers

    async def _send(
        self, markers: _Markers, compare: Sequence[Fields], success: Sequence[Fields]
    ) -> bool:
        """
        Send a transaction to etcd once, with a marker key that records whether it was
        applied. Return whether the comparisons held.

        After an error the attempt's marker is never used again.
        """
        marker = markers.take(self.client.prefix)
        request = {
            "compare": [*compare, unchanged_since(marker.revision, marker.key)],
            "success": [*success, marker.put(marker.value)],
        }
        try:
            reply = await self.client.call_once(
                methods.TXN, request, self.client.settings.timeout
            )
        except Unavailable:
            if await self._cancel(marker):
                raise
            return True
        except Refused as error:
            if _is_full(error) and await self._was_applied(marker):
                return True
            raise
        markers.idle.append(_Marker(marker.key, marker.lease, reply.header.revision))
        return bool(reply.succeeded)

    async def _cancel(self, marker: _Marker) -> bool:
        """
        Prevent a transaction that etcd did not answer from ever being applied. Return
        False if it was applied already.

        :param marker: the key that the transaction requires to be unchanged. Writing to
            it cancels the transaction.
        """
        request = {
            "compare": [{"key": marker.key, "target": "VALUE", "value": marker.value}],
            "failure": [marker.put(_CANCELLED)],
        }
        try:
            reply = await self.client.call(methods.TXN, request)
        except Error as error:
            if _is_full(error) and await self._was_applied(marker):
                return False
            raise outcome_unknown(error) from None
        if not reply.succeeded and reply.header.revision <= marker.revision:
            # The write's comparison of the marker would still hold.
            raise outcome_unknown(
                Unavailable("etcd was restored to an earlier revision")
            )
        return not reply.succeeded

    async def _was_applied(self, marker: _Marker) -> bool:
        try:
            reply = await self.client.call(methods.RANGE, {"key": marker.key})
        except Error as error:
            raise outcome_unknown(error) from None
        return any(entry.value == marker.value for entry in reply.kvs)
