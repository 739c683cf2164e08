"""
The layout of a bbolt file, as https://github.com/etcd-io/bbolt defines it.

A file consists of pages of one size. The first two are meta pages, and the valid one
with the newest transaction counts. It refers to the root of a B+tree, whose leaves hold
keys with their values. The value of a bucket refers to the root of a tree of its own; a
small bucket has that root inline, right behind its header.

Numbers are little endian. Positions are relative to the element that states them.
"""

from __future__ import annotations

import struct

from attrs import frozen

PAGE = struct.Struct("<QHHI")
"""A page's header: its number, flags, count of elements, and overflow pages."""

FIRST_PAGE = 2
"""The number of the first page after the two meta pages."""

BRANCH_PAGE = 0x01
LEAF_PAGE = 0x02
META_PAGE = 0x04
FREELIST_PAGE = 0x10

META = struct.Struct("<IIIIQQQQQ")
"""
The fields of a bbolt meta page, between its header and its checksum.

Magic number, version, page size, flags, root page, root sequence, freelist page, count
of pages, transaction.
"""

MAGIC = 0xED0CDAED

PAGE_SIZES = tuple(1 << bits for bits in range(9, 17))
"""
The valid bbolt page sizes, 512 bytes to 64 KiB.

A file has the memory page size of the machine that created it.
"""

LARGE_PAGE_BYTES = 256 * 1024 * 1024
"""
The limit on the size of one page when a whole database is read.

A leaf of etcd's key history has up to four values of any size that etcd accepts.
"""

BRANCH_ELEMENT = struct.Struct("<IIQ")
"""An element of a branch page: key position, key size, and child page number."""

LEAF_ELEMENT = struct.Struct("<IIII")
"""An element of a leaf page: flags, key position, key size, and value size."""

BUCKET_VALUE = 0x01
"""The flag of an element whose value is a bucket."""

BUCKET = struct.Struct("<QQ")
"""A bucket's header: its root page, 0 if it is inline, and its sequence."""

NO_FREELIST = (1 << 64) - 1
"""
The freelist page number in a bbolt file that stores no freelist, as is usual for etcd.
"""

_VERSION = 2
_CHECKSUM = struct.Struct("<Q")

META_BYTES = PAGE.size + META.size + _CHECKSUM.size


@frozen(kw_only=True)
class Meta:
    """
    One of a bbolt file's two meta pages. The newest valid page is the current one.
    """

    page_size: int
    root: int
    freelist: int
    page_count: int
    transaction: int


def parse_meta(page: bytes) -> Meta | None:
    """Parse a meta page; None if it is not valid."""
    if len(page) < META_BYTES:
        return None
    _, flags, _, _ = PAGE.unpack_from(page)
    fields = META.unpack_from(page, PAGE.size)
    magic, version, page_size, _, root, _, freelist, page_count, transaction = fields
    (checksum,) = _CHECKSUM.unpack_from(page, PAGE.size + META.size)
    if not flags & META_PAGE or magic != MAGIC or version != _VERSION:
        return None
    if checksum != _fnv1a(page[PAGE.size : PAGE.size + META.size]):
        return None
    if page_size not in PAGE_SIZES:
        return None
    return Meta(
        page_size=page_size,
        root=root,
        freelist=freelist,
        page_count=page_count,
        transaction=transaction,
    )


def encode_meta(meta: Meta) -> bytes:
    """
    Encode a bbolt meta page, without padding.

    It is page 0 for an even transaction ID, and page 1 for an odd ID.
    """
    fields = META.pack(
        *(MAGIC, _VERSION, meta.page_size, 0, meta.root, 0),
        *(meta.freelist, meta.page_count, meta.transaction),
    )
    header = PAGE.pack(meta.transaction % 2, META_PAGE, 0, 0)
    return header + fields + _CHECKSUM.pack(_fnv1a(fields))


def _fnv1a(content: bytes) -> int:
    checksum = 0xCBF29CE484222325
    for byte in content:
        checksum = (checksum ^ byte) * 0x100000001B3 & 0xFFFFFFFFFFFFFFFF
    return checksum
