"""A fake of etcd's index of keys."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable
from contextlib import nullcontext
from typing import cast

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from e2d.cluster.maintenance.prefixes import PrefixCounter
from e2d.etcd.key_scan import Counted, KeyScan, count_keys
from e2d.interfaces import EtcdRefused, EtcdUnavailable, IEtcdClient, KeyValue, Page
from e2d.model import Revision


class Index:
    """
    Answers pages as etcd does, and records what they would cost it.

    The keys were created in their order, one at each revision.
    """

    def __init__(
        self, keys: Iterable[bytes], value: Callable[[bytes], bytes] = lambda _key: b""
    ) -> None:
        self.keys, self._value = sorted(keys), value
        self.clock = Clock()
        self.walked: list[int] = []
        self.loaded: list[int] = []
        self.down = False

    async def page_serializable(self, key: bytes, range_end: bytes, limit: int) -> Page:
        """See `IEtcdClient.page_serializable`."""
        if self.down:
            raise EtcdUnavailable("here", "down")
        assert range_end == b"\0" or key < range_end
        low = bisect_left(self.keys, key)
        high = bisect_left(self.keys, range_end if range_end != b"\0" else b"\xff" * 99)
        items = tuple(map(self._item, range(low, min(high, low + limit))))
        self.walked.append(high - low)
        self.loaded.append(sum(len(each.value) for each in items))
        if self.loaded[-1] > 64 << 20:
            raise EtcdRefused("RESOURCE_EXHAUSTED", "Received message larger than max")
        return Page(
            items=items,
            revision=Revision(len(self.keys)),
            next_key=items[-1].key + b"\0" if high - low > limit else None,
            count=high - low,
        )

    def _item(self, place: int) -> KeyValue:
        key, created = self.keys[place], Revision(place + 1)
        return KeyValue(
            key=key,
            value=self._value(key),
            create_revision=created,
            mod_revision=created,
            version=1,
        )

    def scan(self, prefix: bytes = b"") -> KeyScan:
        """A scan of these keys."""
        return KeyScan(self.clock, cast("IEtcdClient", self), prefix)

    def count_and_fail(self) -> Deferred[Counted]:
        """Count all keys, while the member goes down after the first page."""

        def fail_once(_done: int) -> None:
            self.down = len(self.walked) == 1

        counter = PrefixCounter(b"", 1)
        return Deferred.fromCoroutine(
            count_keys(self.scan(), counter, lambda _: nullcontext(fail_once))
        )
