"""Reads, checks and extends databases in memory."""

from __future__ import annotations

import struct
from collections.abc import Callable
from io import BytesIO

from e2d.archive.bbolt.page_check import PageCheck
from e2d.archive.bbolt.reader import open_database
from e2d.archive.bbolt.writer import open_for_writing


def reading(content: bytes) -> Callable[[int, int], bytes]:
    """A function that reads bytes like a file."""
    return lambda offset, size: content[offset : offset + size]


def checked(content: bytes) -> PageCheck:
    """Check a whole file."""
    check = PageCheck.of(lambda offset, size: content[offset : offset + size])
    list(check.pages(b"key"))
    return check


def appended(content, rows):
    """The database with these rows at the end of its history."""
    data = BytesIO(content)
    file = open_for_writing(data)
    file.append_to(b"key").add(rows)
    data.truncate(file.commit())
    return data.getvalue()


def rows_of(content, bucket=b"key"):
    """The rows of a bucket."""
    return list(open_database(reading(content), whole=True).pairs(bucket))


def rows_after(old, count, size):
    """Rows of the next revisions."""
    first = int.from_bytes(old[-1][0][:8]) + 1
    keys = (struct.pack(">QcQ", first + each, b"_", 0) for each in range(count))
    return [(key, key[:8] * (size() // 8)) for key in keys]
