"""
Names the largest prefixes in the status, while current keys keep the database full.

Note [Key names are private]
----------------------------
Names of keys may hold customers' names or tokens, and etcd shows them only to clients
with a certificate or a login. So they are only in the status on the control socket, and
neither on ``api.addr`` nor in the log or the metrics.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import nullcontext
from math import inf

from attrs import define, field

from twisted.internet.defer import CancelledError

from e2d.advice import Advice, Command
from e2d.cluster.maintenance.prefixes import PrefixCounter, escape_key
from e2d.etcd.key_scan import Counted, KeyScan, count_keys
from e2d.interfaces import EtcdError, IEtcdClient, ILoop
from e2d.model import Alarm
from e2d.model.codes import Code
from e2d.status.text import format_size
from e2d.status.warnings import StatusWarning
from e2d.support.services import InterruptibleService

CHECK_SECONDS = 1.0
"""
Seconds between two checks of whether to search for the largest key prefixes, during the
alarm NOSPACE.
"""

QUIET_SECONDS = 5.0
"""
Seconds between two checks for the alarm NOSPACE while there is none.

The control loop would not see an alarm sooner.
"""

REST_SECONDS = 60.0
REST_FACTOR = 10
"""
The pause after a scan of all keys for the largest prefixes, as a multiple of the scan's
duration.

The pause is at least `REST_SECONDS`. Waiting for a new revision would not be enough,
because expiring leases raise the revision all the time.
"""

PREFIXES_IN_WARNING = 3
"""How many of the largest key prefixes are named in a warning."""


@define(eq=False, repr=False, kw_only=True)
class LargestPrefixes(InterruptibleService):
    """
    Finds the largest key prefixes while etcd's database stays full.

    It runs beside the repair of the database, which does not wait for it.

    :param client: the client of this node's own member.
    :param still_full: returns whether the repair waits for an operator to make room.
    """

    retry_seconds = REST_SECONDS
    _loop: ILoop
    _client: IEtcdClient
    _still_full: Callable[[], bool]
    _result: Counted | EtcdError | None = field(default=None, init=False)
    _scanning: bool = field(default=False, init=False)
    _rests_until: float = field(default=-inf, init=False)

    def warnings(self) -> list[StatusWarning]:
        """
        A warning that names the largest key prefixes while the database stays full.

        See Note [Key names are private].
        """
        result = self._result
        if not self._still_full():
            return []
        if isinstance(result, Counted) and result.top.largest:
            public = Advice(
                Command("e2d status"), " on this node names the largest prefixes"
            )
            return [StatusWarning(Code.NO_SPACE, public, private_text=_text(result))]
        if isinstance(result, EtcdError):
            text = f"could not find the largest prefixes: {result}"
            return [
                StatusWarning(
                    Code.NO_SPACE, text, remedy=Advice("run ", Command("e2d keys top"))
                )
            ]
        if self._scanning:
            return [StatusWarning(Code.NO_SPACE, "looking for the largest prefixes")]
        return []

    async def _turn(self) -> float:
        if self._alarm_is_gone():
            self._result = None
            self._rests_until = -inf
            return QUIET_SECONDS
        if self._is_due():
            began = self._clock.seconds()
            self._scanning = True
            try:
                await self._count()
            finally:
                self._scanning = False
                now = self._clock.seconds()
                self._rests_until = now + max(REST_SECONDS, REST_FACTOR * (now - began))
        return CHECK_SECONDS

    def _alarm_is_gone(self) -> bool:
        last = self._loop.last_situation()
        if last is None or last.observation.alarms is None:
            return False
        return not last.observation.alarmed(Alarm.NO_SPACE)

    def _is_due(self) -> bool:
        if not self._still_full() or self._clock.seconds() < self._rests_until:
            return False
        if not isinstance(self._result, Counted):
            return True
        last = self._loop.last_situation()
        status = None if last is None else last.observation.status
        return status is not None and status.revision > self._result.revision

    async def _count(self) -> None:
        def stop_if_repaired(_done: int) -> None:
            if self._alarm_is_gone():
                raise CancelledError

        scan = KeyScan(self._clock, self._client, b"")
        counter = PrefixCounter(b"", None)
        progress = nullcontext(stop_if_repaired)
        try:
            self._result = await count_keys(scan, counter, lambda _total: progress)
        except EtcdError as error:
            self._result = error
        except CancelledError:
            self._result = None


def _text(counted: Counted) -> str:
    top = counted.top
    named = ", ".join(
        f"{escape_key(name)} ({format_size(usage.size_bytes)})"
        for name, usage in top.largest[:PREFIXES_IN_WARNING]
    )
    return Advice(
        f"the largest prefixes at revision {counted.revision} are {named}, of"
        f" {format_size(top.total.size_bytes)} in keys and values; ",
        Command("e2d keys top"),
        " shows more",
    )
