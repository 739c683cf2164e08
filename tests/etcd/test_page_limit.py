"""Scans with large pages, where the database file allows them."""

from pathlib import Path
from types import SimpleNamespace

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.key_scan import PAGE_KEYS, RETRY_SECONDS, KeyScan
from e2d.etcd.page_limit import MOST_KEYS, PageLimit
from e2d.interfaces import EtcdRefused
from tests.archive.bbolt.databases import appended, rows_after, rows_of
from tests.archive.samples import DATABASE
from tests.etcd.key_index import Index
from tests.options import slow


class Member(Index):
    """It has 10,000 keys, and tells the size of its database."""

    def __init__(self) -> None:
        super().__init__(b"%05d" % number for number in range(10_000))
        self.size = self.used = len(DATABASE)
        self.denies, self.statuses = False, 0

    async def status(self):
        """See `IEtcdClient.status`."""
        self.statuses += 1
        if self.denies:
            raise EtcdRefused("PERMISSION_DENIED", "etcdserver: permission denied")
        return SimpleNamespace(db_size_bytes=self.size, db_size_in_use_bytes=self.used)


class PageLimitTests(SynchronousTestCase):
    """`KeyScan` with a `PageLimit`."""

    def setUp(self) -> None:
        """The file has only small values."""
        directory, member = self.mktemp(), Member()
        self.file = Path(directory, "member/snap/db")
        self.file.parent.mkdir(parents=True)
        self.file.write_bytes(DATABASE)
        self.notes = []
        limit = self.limit = PageLimit(
            member.clock, member, directory, self.notes.append
        )
        self.scan = KeyScan(member.clock, member, b"", limit=limit)
        self.member, self.found = member, []

    def next_page(self):
        """The size of the next page; None after the last."""
        reading = Deferred.fromCoroutine(self.scan.next_page())
        self.member.clock.advance(RETRY_SECONDS)
        if page := self.successResultOf(reading):
            self.found += [each.key for each in page.items]
        return page and len(page.items)

    def largest_page(self):
        """Of the rest of the scan, which reads each key once and notes small pages."""
        largest = max(iter(self.next_page, None))
        self.assertEqual(self.found, self.member.keys)
        self.assertEqual(len(self.notes), 1 if largest == PAGE_KEYS else 0)
        return largest

    def test_small_values(self) -> None:
        """Pages are large."""
        self.assertEqual(self.largest_page(), MOST_KEYS)

    @slow
    def test_large_values(self) -> None:
        """They keep pages small, before the scan has met any of them."""
        rows = rows_after(rows_of(DATABASE), 34, lambda: 1 << 20)
        self.file.write_bytes(appended(DATABASE, rows))
        self.addCleanup(self.file.unlink)
        self.member.size = self.file.stat().st_size
        self.assertEqual(self.largest_page(), PAGE_KEYS)
        self.assertEqual(self.member.statuses, 2)

    def test_short_scan_first(self) -> None:
        """One that is too short to pay for the file does not hold up a longer one."""
        self.member.size = 1 << 30
        for _ in range(2):
            self.assertEqual(self.successResultOf(self.limit.keys(3000)), 0)
        self.assertEqual(self.member.statuses, 1)
        self.member.size = len(DATABASE)
        self.assertEqual(self.largest_page(), MOST_KEYS)

    def test_later_writes(self) -> None:
        """They may be large, and may have filled free pages."""
        while self.next_page() <= PAGE_KEYS:
            continue
        self.member.used += 17 << 20
        self.next_page()  # it was read before
        self.assertEqual(self.largest_page(), PAGE_KEYS)

    def test_other_file(self) -> None:
        """A file of another size is not the member's."""
        self.member.size += 17 << 20
        self.assertEqual(self.largest_page(), PAGE_KEYS)

    def test_no_file(self) -> None:
        """The scan does not need it."""
        self.file.unlink()
        self.assertEqual(self.largest_page(), PAGE_KEYS)

    def test_damaged_file(self) -> None:
        """Nor does a damaged one stop it."""
        self.file.write_bytes(DATABASE[:9000])
        self.assertEqual(self.largest_page(), PAGE_KEYS)

    def test_status_denied(self) -> None:
        """A user needs only the permission to read the keys."""
        self.member.denies = True
        self.assertEqual(self.largest_page(), PAGE_KEYS)

    def test_reading_ahead_fails(self) -> None:
        """The page is read again."""
        while self.next_page() <= PAGE_KEYS:
            continue
        self.member.down = True
        self.next_page()
        self.member.down = False
        self.assertEqual(self.largest_page(), MOST_KEYS)
