"""
Names the prefix that fills the database, in the warning that it will soon be full.

See Note [Key names are private] in `e2d.etcd.largest_prefixes`.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import nullcontext
from math import inf

from attrs import define, evolve, field

from e2d.advice import quoted
from e2d.cluster.etcd_keys import PREFIX, VOLATILE
from e2d.cluster.maintenance.growth import SAMPLE_SECONDS
from e2d.cluster.maintenance.prefixes import PrefixCounter, Usage, escape_key
from e2d.etcd.client.etcd_client import EtcdClient
from e2d.etcd.growth_watch import GrowthWatch
from e2d.etcd.key_scan import KeyScan, count_keys
from e2d.etcd.recent_writes import MAX_WRITES, read_writes
from e2d.interfaces import EtcdError
from e2d.status.warnings import StatusWarning
from e2d.support.services import InterruptibleService

REST_SECONDS = 60.0
"""The seconds between two samples of the history during a flood of writes."""

SCAN_REST_SECONDS = 600.0
SCAN_REST_FACTOR = 50
"""
The pause after a scan of all keys, as a multiple of the scan's duration.

The pause is at least `SCAN_REST_SECONDS`. The warning may last for days, on all nodes.
"""

SAMPLE_BYTES = 16 * 1024 * 1024
"""The bytes of history to read. That is little, since etcd may be overloaded."""

CONFIRMING_WRITES = 1000
"""
The writes to read if the cause of a flood is known. A full sample is read only if they
show another, since it may be most of the writes of a minute.
"""


@define(eq=False, repr=False, kw_only=True)
class GrowthCause(InterruptibleService):
    """
    Finds what fills the database, while `GrowthWatch` warns of it.

    The newest writes explain a flood. Lasting growth also needs a scan of all keys,
    since its cause may write far less than a client that rewrites its keys.
    """

    retry_seconds = REST_SECONDS
    _client: EtcdClient
    _watch: GrowthWatch
    _cause: str | None = field(default=None, init=False)
    _scanned: str | None = field(default=None, init=False)
    _next_scan: float = field(default=-inf, init=False)

    def warnings(self) -> list[StatusWarning]:
        """The watch's warning, with the prefix in its private text once it is known."""
        if (warning := self._watch.warning()) is None:
            return []
        text = self._cause and f"{warning.text}; {self._cause}"
        return [evolve(warning, private_text=text)]

    async def _turn(self) -> float:
        if self._watch.warning() is None:
            self._cause = None
            return SAMPLE_SECONDS
        try:
            is_flood = self._watch.growth.flooded
            self._cause = await (self._of_flood() if is_flood else self._of_growth())
        except EtcdError as error:
            self._cause = f"could not find the cause: {error}"
        # Right after a compaction there may be no writes to see.
        return REST_SECONDS if self._cause else SAMPLE_SECONDS

    async def _of_flood(self) -> str | None:
        if self._cause and self._cause == await self._most_written(CONFIRMING_WRITES):
            return self._cause
        return await self._most_written(MAX_WRITES)

    async def _most_written(self, max_writes: int) -> str | None:
        largest = (await self._count_writes(max_writes)).top().largest
        if not largest:
            return None
        prefix, _usage = largest[0]
        if prefix.startswith((PREFIX, VOLATILE)):  # the flood has been compacted away
            return await self._of_growth()
        return f"most writes go to {_word(prefix)}"

    async def _of_growth(self) -> str | None:
        began = self._clock.seconds()
        if began < self._next_scan:
            return self._scanned
        scan = KeyScan(self._clock, self._client, b"")
        unseen = nullcontext(lambda _done: None)
        try:
            counted = await count_keys(
                scan, await self._count_writes(), lambda _: unseen
            )
        finally:  # a scan that fails has loaded etcd too
            now = self._clock.seconds()
            self._next_scan = now + max(
                SCAN_REST_SECONDS, SCAN_REST_FACTOR * (now - began)
            )
        self._scanned = _describe(counted.top.largest)
        return self._scanned

    async def _count_writes(self, max_writes: int = MAX_WRITES) -> PrefixCounter:
        status = await self._client.status()
        recent = await read_writes(
            self._clock, self._client, status, b"", SAMPLE_BYTES, max_writes=max_writes
        )
        return PrefixCounter(b"", None, recent)


def _describe(largest: Sequence[tuple[bytes, Usage]]) -> str | None:
    """Name the prefix with the most bytes, and the one with the most in new keys."""
    if not largest:
        return None
    first = largest[0][0]
    newest, usage = max(largest, key=lambda row: row[1].new_bytes)
    text = f"{_word(first)} takes the most space"
    if usage.new_keys and newest != first:
        text += f", and most new data is in {_word(newest)}"
    return text


def _word(prefix: bytes) -> str:
    return quoted(escape_key(prefix))
