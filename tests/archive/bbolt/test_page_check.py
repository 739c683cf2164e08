"""Tests of `e2d.archive.bbolt.page_check`."""

from __future__ import annotations

import contextlib
import struct
from functools import reduce
from itertools import chain, cycle

from hypothesis import given
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.bbolt.layout import MAGIC, META, NO_FREELIST, PAGE
from e2d.archive.bbolt.page_check import PageCheck
from e2d.archive.errors import ArchiveError
from tests.archive.bbolt.databases import (
    appended,
    checked,
    reading,
    rows_after,
    rows_of,
)
from tests.archive.samples import DATABASE

SIZE = 512


def leaf(number: int, keys: bytes, value_bytes: int = 0) -> bytes:
    """A leaf whose keys are single bytes."""
    table = [struct.pack("<IIII", 0, at, 1, value_bytes) for at in _positions(keys)]
    return PAGE.pack(number, 2, len(keys), 0) + b"".join(table) + keys


def branch(number: int, keys: bytes, *children: int) -> bytes:
    """A branch whose keys are single bytes."""
    pairs = zip(_positions(keys), children, strict=True)
    table = [struct.pack("<IIQ", at, 1, child) for at, child in pairs]
    return PAGE.pack(number, 1, len(keys), 0) + b"".join(table) + keys


def _positions(keys: bytes) -> list[int]:
    return [16 * (len(keys) - index) + index for index in range(len(keys))]


def free(number: int, *pages: int) -> bytes:
    """A freelist."""
    return PAGE.pack(number, 16, len(pages), 0) + struct.pack(f"<{len(pages)}Q", *pages)


def file(*pages: bytes, freelist: int = NO_FREELIST) -> bytes:
    """A file whose root is the first of these pages, number 2."""
    meta = META.pack(MAGIC, 2, SIZE, 0, 2, 0, freelist, len(pages) + 2, 1)
    fnv = reduce(lambda a, b: (a ^ b) * 0x100000001B3 % 2**64, meta, 0xCBF29CE484222325)
    metas = [PAGE.pack(n, 4, 0, 0) + meta + struct.pack("<Q", fnv) for n in (0, 1)]
    return b"".join(each.ljust(SIZE, b"\0") for each in (*metas, *pages))


ROOT = branch(2, b"am", 3, 4)
SOUND = file(ROOT, leaf(3, b"ab"), leaf(4, b"mn"), free(5, 6), b"", freelist=5)


class PageCheckTests(SynchronousTestCase):
    """`PageCheck`."""

    def test_sound(self) -> None:
        """A sound file passes, and its keys are counted."""
        self.assertEqual(checked(SOUND).keys, 4)
        self.assertGreater(checked(DATABASE).keys, 46)

    def test_rows(self) -> None:
        """The rows of one bucket are handed on as the reader gives them."""
        added = rows_after(rows_of(DATABASE), 3000, cycle([8, 200, 9000]).__next__)
        content = appended(DATABASE, added)
        for bucket in (b"key", b"meta", b"none"):
            pages = PageCheck.of(reading(content)).pages(bucket)
            self.assertEqual(list(chain(*pages)), rows_of(content, bucket))

    def test_damaged(self) -> None:
        """Each kind of damage is reported with its page."""
        deep = [branch(number, b"a", number + 1) for number in range(2, 40)]
        for content, words in [
            (b"", "0 .*meta page"),
            (SOUND[:SIZE], "1 .*meta page"),
            (SOUND[:-1], "6 is beyond the end"),
            (file(ROOT, leaf(3, b"a")), "4 is beyond the end"),
            (file(ROOT, leaf(3, b"a"), b""), "4 .*number 0"),
            (file(ROOT, leaf(3, b"am"), leaf(4, b"n")), "3 has keys out of order"),
            (file(ROOT, leaf(3, b"a"), leaf(4, b"b")), "4 has keys out of order"),
            (file(leaf(2, b"aa")), "2 has keys out of order"),
            (file(leaf(2, b"a", SIZE)), "2 has more content"),
            (file(leaf(2, b"ab", 1)), "2 .*position"),
            (file(branch(2, b"a", 2)), "2 is used twice"),
            (file(free(2)), "2 is neither a leaf nor a branch"),
            (file(leaf(2, b"a"), free(3, 2), freelist=3), "2 is used twice"),
            (file(leaf(2, b"a"), free(3), b"", freelist=3), "4 is neither used nor"),
            (file(PAGE.pack(2, 2, 0, 1 << 30)), "2 is too long"),
            (file(*deep), "35 is too deep"),
        ]:
            with self.subTest(words), self.assertRaisesRegex(ArchiveError, words):
                checked(content)

    @given(st.integers(0, 5), st.integers(0, 400), st.binary(min_size=1, max_size=8))
    def test_any_damage(self, page: int, offset: int, noise: bytes) -> None:
        """No damage raises anything but `ArchiveError`."""
        at = page * 4096 + offset
        with contextlib.suppress(ArchiveError):
            checked(DATABASE[:at] + noise + DATABASE[at + len(noise) :])
