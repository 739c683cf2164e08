"""
Estimates how many keys one range request can ask etcd for without too large a response,
even if they have the largest values.

etcd's API does not tell the size of a value without loading it. But each value lies in
one leaf page of the bbolt database file, so N values are no larger than the N largest
leaves. Only page headers are read, without locking the file. A misread header can only
make the estimate wrong, and never affects the data.

The sizes could also be read from a snapshot. But taking one needs the root role, and a
member that begins a defragmentation serves no clients until its running snapshots have
ended.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable
from heapq import nlargest
from itertools import accumulate

from attrs import define, field

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from e2d.archive.bbolt.reader import BboltError, open_database
from e2d.interfaces import EtcdError, IEtcdClient
from e2d.support.files import database_in, open_regular, reader_of

MOST_KEYS = 2000
"""The most keys in one range request. Larger pages are no faster."""

_FEWEST_KEYS = 100
"""
The minimum number of keys per range request for which a key scan uses enlarged pages.

Such a page requires a check of etcd's status before each request. With fewer keys, that
check costs more time than the page saves.
"""

LEAF_BYTES = 32 << 20
"""
The maximum total size of the values that one range request to etcd should return. Their
sizes are estimated from the last measurement of etcd's database file.
"""

CHANGED_BYTES = 16 << 20
"""
The bytes by which etcd's database may change in size before a key scan stops trusting
the value sizes that it measured.
"""

_BYTES_PER_KEY = 32 * 1024
"""
The maximum size of etcd's database file, per key to be scanned, at which measuring the
file pays off.

A scan that knows the sizes of the values can request more keys at once. Reading the
bbolt page headers in this many bytes takes about the time that this saves on one key.
"""

_HEADERS_AT_ONCE = 10_000


@define(eq=False)
class PageLimit:
    """
    Estimates from etcd's database file how many keys a request can safely ask for.

    :param data_directory: the member's data directory, if it is known. It need
        not be readable.
    """

    _clock: IReactorTime
    _client: IEtcdClient
    _data_directory: str | None
    _tell: Callable[[str], None]
    _keys: int | None = field(default=None, init=False)
    _too_few: float = field(default=MOST_KEYS, init=False)
    _file_bytes: int = field(default=0, init=False)
    _used_bytes: int = field(default=0, init=False)

    async def keys(self, total: int) -> int:
        """
        How many keys the next range request may safely ask for, in a scan of ``total``
        keys; 0 if that is not known.
        """
        if total <= self._too_few:
            return 0
        try:
            status = await self._client.status()
            size = status.db_size_bytes
            used = status.db_size_in_use_bytes or 0
            change = max(abs(size - self._file_bytes), abs(used - self._used_bytes))
            if self._keys is None:
                if size <= total * _BYTES_PER_KEY:  # else a longer scan may measure it
                    self._keys = await self._measure()
                    self._used_bytes = used
                self._too_few = total if self._keys is None else MOST_KEYS
                return 0  # the status is old by now
            if change <= CHANGED_BYTES and self._keys >= _FEWEST_KEYS:
                return self._keys
            reason = "the database file has large values, or its size has changed"
        except (EtcdError, OSError, BboltError) as error:
            reason = f"the sizes of the values cannot be checked ({error})"
        self._too_few = float("inf")  # no scan tries again
        self._tell(f"reading in small pages, which is slower: {reason}")
        return 0

    async def _measure(self) -> int:
        if self._data_directory is None:
            raise OSError("a backup agent does not read etcd's files")
        largest = [0] * MOST_KEYS
        with open(database_in(self._data_directory), "rb", opener=open_regular) as file:
            database = open_database(reader_of(file))
            pages = range(database.meta.page_count)
            for first in pages[::_HEADERS_AT_ONCE]:
                leaf_sizes = map(
                    database.leaf_bytes, pages[first : first + _HEADERS_AT_ONCE]
                )
                largest = nlargest(MOST_KEYS, [*largest, *leaf_sizes])
                await deferLater(self._clock, 0)  # for Ctrl-C
        self._file_bytes = len(pages) * database.meta.page_size
        return bisect_right(list(accumulate(largest)), LEAF_BYTES)
