"""
Reads all keys of a prefix from one member, without stalling its other clients.

Note [Small pages]
------------------
A request can limit the number of keys, but not their bytes, and etcd loads the values
even for ``keys_only`` (``rangeKeys`` in ``mvcc/kvstore_txn.go``). Large values may
follow small ones, so a page never has more keys than fit if all values are large,
unless a `PageLimit` allows more. Then etcd reads the next page while this one is used.

Note [No fixed revision]
------------------------
Each page is read at the member's newest revision, so a compaction cannot end the scan.
A key that exists all the time is read exactly once, and no key is read twice.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager

from attrs import frozen

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from e2d.cluster.maintenance.prefixes import PrefixCounter, Top
from e2d.etcd.page_limit import PageLimit
from e2d.interfaces import EtcdError, EtcdRefused, EtcdUnavailable, IEtcdClient, Page
from e2d.model import Revision
from e2d.rpc.windows import RANGE_KEYS, Window

PAGE_KEYS = 32
"""
The default limit on keys in one range request, while value sizes are unknown.

If every value has etcd's default maximum size, 1.5 MiB, the response has 48 MiB. The
daemon accepts responses of up to 64 MiB.
"""

PAGE_BYTES = 4 * 1024 * 1024
"""The bytes to aim for in one range request, once values are known to be large."""

RETRY_SECONDS = 2.0
RETRIES = 30
"""
How many times in a row a scan repeats a request that got no answer.

A member does not answer while it is defragmented or restarted.
"""

NEW_REVISIONS_FRACTION = 0.1
"""A key counts as new if it was created in this latest fraction of all revisions."""

_TO_THE_END = b"\0"
"""The ``range_end`` with which etcd reads up to the last key."""


class _Ranges:
    """
    Chooses the key range of each request in a scan; see Note [Small ranges].

    :ivar start: the key at which the next request starts; None once the scan is
        complete.
    """

    def __init__(self, prefix: bytes) -> None:
        stem = prefix.rstrip(b"\xff")
        self._last = stem[:-1] + bytes([stem[-1] + 1]) if stem else _TO_THE_END
        self.start: bytes | None = prefix or b"\0"
        self.end = self._last
        self._window = Window()
        self._keys = 0

    def advance(self, page: Page) -> None:
        """Choose the next key range, given etcd's answer for the current one."""
        self._keys += len(page.items)
        if page.next_key is not None:
            self.start = page.next_key
            if page.count > RANGE_KEYS:
                self._window.narrow(page.items[0].key, page.items[-1].key)
                self._begin(page.next_key)
        elif self.end == self._last:
            self.start = None
        else:
            self._window.passed(self._keys)
            self._begin(self.end)

    def _begin(self, start: bytes) -> None:
        self.start = start
        self._keys = 0
        end = self._window.end_after(start) or self._last
        self.end = end if self._last == _TO_THE_END else min(end, self._last)


class KeyScan:
    """
    Reads the etcd keys of a prefix in ascending order, one request at a time.

    :param prefix: empty for all keys.
    :param revision: the revision to read; None reads each page at the newest revision.
        See Note [No fixed revision].
    :param most_keys: the maximum number of keys in a page while values are small. More
        than `PAGE_KEYS` are faster, but cost etcd memory if a page runs into large
        values.
    :ivar total: how many keys the prefix had at the first page.
    """

    def __init__(
        self,
        clock: IReactorTime,
        client: IEtcdClient,
        prefix: bytes,
        revision: Revision | None = None,
        most_keys: int = PAGE_KEYS,
        limit: PageLimit | None = None,
    ) -> None:
        self._revision = revision
        self._most_keys = most_keys
        self._clock = clock
        self._client = client
        self._limit = limit
        self._ahead: Deferred[Page | None] | None = None
        self.total = 0
        self._ranges = _Ranges(prefix)
        self._page_keys = 2
        self._retries = 0  # a member that is down from the start is reported at once

    async def next_page(self) -> Page | None:
        """
        Read the next page of keys.

        The first page has the count of the whole prefix. Any page may be empty.

        :return: None after the last page.
        :raises EtcdError: etcd refuses, or does not answer for long.
        """
        start = self._ranges.start
        if start is None:
            return None
        ahead = self._ahead
        self._ahead = None
        page = await ahead if ahead else None
        if page is None:
            page = await self._read_with_retries(start)
        self._ranges.advance(page)
        self.total = self.total or page.count
        allowed = await self._limit.keys(self.total) if self._limit else 0
        if page.items:
            largest = max(len(item.key) + len(item.value) for item in page.items)
            self._page_keys = max(2, min(2 * self._page_keys, PAGE_BYTES // largest))
        self._page_keys = min(self._page_keys, max(self._most_keys, allowed))
        if self._page_keys <= allowed and self._ranges.start is not None:
            self._ahead = Deferred.fromCoroutine(self._read_ahead(self._ranges.start))
        self._retries = RETRIES
        return page

    async def _read_ahead(self, start: bytes) -> Page | None:
        try:
            return await self._read(start)
        except EtcdError:
            return None  # it is read again, if it is still wanted

    async def _read_with_retries(self, start: bytes) -> Page:
        for _ in range(self._retries):
            try:
                return await self._read(start)
            except EtcdUnavailable:
                await deferLater(self._clock, RETRY_SECONDS)
        return await self._read(start)

    async def _read(self, start: bytes) -> Page:
        client = self._client
        end = self._ranges.end
        revision = self._revision

        async def read(limit: int) -> Page:
            if revision is None:
                return await client.page_serializable(start, end, limit)
            return await client.page(start, end, limit, revision)

        try:
            return await read(self._page_keys)
        except EtcdRefused as error:
            if error.code != "RESOURCE_EXHAUSTED":
                raise
        # Large values have begun, and the page was too large for gRPC.
        self._most_keys = min(self._most_keys, PAGE_KEYS)
        self._page_keys = 1
        return await read(1)


@frozen(kw_only=True)
class Counted:
    """
    The largest key prefixes that `count_keys` has found.

    :param by_size: see `PrefixCounter.top_by_size`.
    :param revision: the revision at which the scan began.
    :param new_after: keys that were created after this revision are the new ones.
    """

    top: Top
    by_size: Top
    revision: Revision
    new_after: Revision


async def count_keys(
    scan: KeyScan,
    counter: PrefixCounter,
    progress: Callable[[int], AbstractContextManager[Callable[[int], None]]],
) -> Counted:
    """
    Count all keys of a scan. Cancelling this ends the reading.

    :param progress: opened with `KeyScan.total`, then called with the count so far.
    :raises EtcdError: as `KeyScan.next_page`.
    """
    page = await scan.next_page()
    assert page is not None
    revision = page.revision
    done = 0
    new_after = Revision(int(revision * (1 - NEW_REVISIONS_FRACTION)))
    with progress(scan.total) as report_progress:
        while page is not None:
            for item in page.items:
                is_new = item.create_revision > new_after
                counter.add(item.key, len(item.value), new=is_new)
            done += len(page.items)
            report_progress(done)
            page = await scan.next_page()
    return Counted(
        top=counter.top(),
        by_size=counter.top_by_size(),
        revision=revision,
        new_after=new_after,
    )
