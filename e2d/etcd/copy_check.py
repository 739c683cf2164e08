"""
Finds out whether this node's data is a copy of a member that still runs elsewhere.

See "One disk, one member" in docs/internals/safety.rst.

Note [A copy stays a copy]
--------------------------
A member that has answered elsewhere has gone on voting and acknowledging writes, which
this data lacks. So its answer counts until e2d is restarted. Otherwise the copy would
start, and take over the peer URL, during the member's next reboot.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress

from attrs import define, field, frozen

from twisted.logger import Logger

from e2d.cluster.observation import Observation
from e2d.etcd.client.errors import NoConnection
from e2d.etcd.data.record_store import RecordStore
from e2d.formats.peer_urls import address_in
from e2d.interfaces import DataDirectoryError, EtcdUnavailable
from e2d.model import ChildFailed, HoldsMember, Serving

_RECORD = "served-at"


@frozen
class ServedAt:
    """
    Remembers on which addresses etcd last served.

    A node needs that if it advertises a name or the address of a NAT, because its copy
    advertises the same.

    :param addresses: returns the addresses on which etcd would listen for peers now.
    """

    _records: RecordStore
    _addresses: Callable[[], list[str]]

    async def is_current(self) -> bool:
        """Whether etcd is known to have served on the present addresses."""
        with suppress(DataDirectoryError):
            record = await self._records.read(_RECORD) or {}
            return record.get("addresses") == self._addresses()
        return False

    async def record(self) -> None:
        """Record the present addresses. After a failure, the next start asks first."""
        if not await self.is_current():
            with suppress(DataDirectoryError):
                await self._records.write(_RECORD, {"addresses": self._addresses()})


@define(eq=False, repr=False, kw_only=True)
class CopyCheck:
    """
    Asks at the member's peer URL before each start of etcd, if the disk has moved.

    :param peer_url: the peer URL that this node advertises.
    :param runs_as: see `e2d.etcd.client.peer_identity.runs_as`.
    :param served_at: None if this node listens at the address that it advertises.
    """

    _peer_url: str
    _runs_as: Callable[[str, HoldsMember], Awaitable[bool]]
    _served_at: ServedAt | None = None
    _log: Logger = field(factory=Logger)
    _asked_for: object = field(default=None, init=False)
    _found_at: str | None = field(default=None, init=False)
    _is_recorded: bool = field(default=False, init=False)

    async def member_elsewhere(self, observation: Observation) -> str | None:
        """The peer URL at which this node's member has answered; None if it has not."""
        child, data = observation.child, observation.data
        if isinstance(child, Serving) and observation.data_in_place:
            await self._record()
        if not isinstance(data, HoldsMember):  # also while etcd runs
            self._asked_for = self._found_at = None
            return None
        is_due = not isinstance(child, ChildFailed) or child.retry_at <= observation.now
        # See Note [A copy stays a copy].
        if self._found_at is None and is_due and self._asked_for != (child, data):
            self._found_at = await self._find(data)
            self._asked_for = child, data
        return self._found_at

    async def _record(self) -> None:
        if self._served_at is not None and not self._is_recorded:
            self._is_recorded = True
            await self._served_at.record()

    async def _find(self, data: HoldsMember) -> str | None:
        own = [member for member in data.members if member.member_id == data.member_id]
        urls = [url for member in own for url in member.peer_urls]
        if not urls:
            if not data.removed:  # such data is never started
                self._warn("the member's peer URL cannot be read from the data")
            return None
        # A switch to TLS is no move.
        here = [url for url in urls if address_in(url) == address_in(self._peer_url)]
        if here and (self._served_at is None or await self._served_at.is_current()):
            return None
        url = (here or urls)[0]
        try:
            return url if await self._runs_as(url, data) else None
        except NoConnection as error:
            self._log.info(
                "This node may have moved, and assumes that its member no longer runs"
                " at {url}: {reason}",
                url=url,
                reason=error.reason,
            )
        except EtcdUnavailable as error:
            self._warn(f"it may have moved from {url} ({error.reason})")
        return None

    def _warn(self, reason: str) -> None:
        self._log.warn(
            "Cannot check whether this node's data is a copy of a running member's:"
            " {reason}. If it is a copy, stop e2d and etcd on this node: see"
            " `e2d explain E2D-H18`",
            reason=reason,
        )
