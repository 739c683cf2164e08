"""Tests of `e2d.archive.database`, with hostile databases."""

from __future__ import annotations

import struct
import tracemalloc

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.database import RevisionFinder
from tests.options import slow

PAGE = 512
BRANCH, LEAF = 1, 2


def hostile(kind: int, count: int, element: bytes, pages: int = 5000) -> bytes:
    """
    Pages that are all alike, and say to have more in them than fits.

    :param count: of elements, as each page says.
    """
    meta = struct.pack("<IIIIQQQQQ", 0xED0CDAED, 2, PAGE, 0, 2, 0, 0, pages, 1)
    inside = element * ((PAGE - 16) // 16)
    made = [struct.pack("<QHHI", 0, 4, 0, 0) + meta]
    made += [
        struct.pack("<QHHI", each, kind, count, 0) + inside for each in range(1, pages)
    ]
    return b"".join(each.ljust(PAGE, b"\0") for each in made)


class HostileTests(SynchronousTestCase):
    """`RevisionFinder` with databases that were made to harm it."""

    @slow
    def test_memory(self) -> None:
        """It needs memory for a small part of the database only."""
        large = [
            hostile(BRANCH, 60, struct.pack("<IIQ", 0, 5, 1 << 40), 40_000),
            hostile(BRANCH, 1000, struct.pack("<IIQ", 0, 5, 1 << 40)),
        ]
        for content in large:
            finder = RevisionFinder()
            tracemalloc.start()
            self.addCleanup(tracemalloc.stop)
            for at in range(0, len(content), 1 << 20):
                finder.update(content[at : at + (1 << 20)])
            held, _ = tracemalloc.get_traced_memory()
            tracemalloc.stop()
            self.assertLess(held, 30_000_000)

    @slow
    def test_copies(self) -> None:
        """Keys that claim to be long are not copied again and again."""
        content = hostile(LEAF, 1000, struct.pack("<IIII", 1, 0, 1 << 31, 1 << 31))
        finder = RevisionFinder()
        finder.update(content)
        self.assertIsNone(finder.finish())


def with_large_page(value_bytes: int) -> bytes:
    """A database whose only leaf has revision 8 with a large value, and revision 9."""
    first, last = (struct.pack(">Q", each) + b"_" + bytes(8) for each in (8, 9))
    table = struct.pack("<8I", 0, 32, 17, value_bytes, 0, 33 + value_bytes, 17, 0)
    content = table + first + bytes(value_bytes) + last
    pages = -(-(16 + len(content)) // PAGE)
    meta = struct.pack("<IIIIQQQQQ", 0xED0CDAED, 2, PAGE, 0, 2, 0, 0, 3 + pages, 1)
    bucket = struct.pack("<IIII", 1, 16, 3, 16) + b"key" + struct.pack("<QQ", 3, 0)
    made = [
        struct.pack("<QHHI", 0, 4, 0, 0) + meta,
        struct.pack("<QHHI", 1, 4, 0, 0) + meta,
        struct.pack("<QHHI", 2, LEAF, 1, 0) + bucket,
        struct.pack("<QHHI", 3, LEAF, 2, pages - 1) + content,
    ]
    return b"".join(each + bytes(-len(each) % PAGE) for each in made)


def revision_of(content: bytes, piece_bytes: int) -> int | None:
    """What `RevisionFinder` finds in pieces of this size."""
    finder = RevisionFinder()
    for at in range(0, len(content), piece_bytes):
        finder.update(content[at : at + piece_bytes])
    return finder.finish()


class LargePageTests(SynchronousTestCase):
    """`RevisionFinder` with pages that have overflow pages."""

    @slow
    def test_any_size(self) -> None:
        """The last key of a page is found without keeping the page."""
        content = with_large_page(20_000_000)
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        self.assertEqual(revision_of(content, 1 << 20), 9)
        self.assertLess(tracemalloc.get_traced_memory()[1], 5_000_000)

    def test_any_place(self) -> None:
        """The last key may lie across the border of two pages, or of two pieces."""
        found = {
            revision_of(with_large_page(size), piece_bytes)
            for size in range(2 * PAGE + 1)
            for piece_bytes in (100, PAGE, 1 << 20)
        }
        self.assertEqual(found, {9})
