"""Kinds of damage to a stopped member's ``member/``."""

from __future__ import annotations

import os
import re
from pathlib import Path

from e2d.archive.bbolt.reader import open_database
from e2d.etcd.data.wal import ENTRY_RECORD, log_files, protobuf_fields
from e2d.etcd.data.wal_tail import records_backwards


def wal_of(member: Path) -> Path:
    """The newest file of the WAL."""
    return max(member.glob("wal/*.wal"))


def overwrite(path: Path, offset: int, content: bytes) -> None:
    """Change bytes as a power failure does, which leaves the file's time."""
    before = path.stat()
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(content)
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def torn_wal(member: Path) -> None:
    """Half of a record is wrong, and later ones were written: etcd cannot drop it."""
    records = records_backwards(str(member / "wal"))
    offsets = [at for record, at in records if len(record.data) > 1000]
    overwrite(wal_of(member), offsets[5] + 500, b"?" * 400)


def zeroed_block(member: Path) -> None:
    """A sector within a record is zeros: etcd would drop the rest, and run."""
    records = records_backwards(str(member / "wal"))
    offsets = [at for record, at in records if len(record.data) > 1000]
    overwrite(wal_of(member), (offsets[5] + 560) // 512 * 512, bytes(512))


def record_head(member: Path) -> None:
    """One byte in the header of a record is wrong: "proto: wrong wireType"."""
    offsets = [at for _, at in records_backwards(str(member / "wal"))]
    overwrite(wal_of(member), offsets[10] + 8, b"\x0d")


def in_rows(member: Path, old: bytes, new: bytes) -> None:
    """Change bytes of the database, also in the old copies of their page."""
    content = (member / "snap/db").read_bytes()
    assert old in content
    overwrite(member / "snap/db", 0, content.replace(old, new))


def row(member: Path) -> None:
    """One byte in a row is wrong. Etcd touches the WAL before it fails on that."""
    in_rows(member, b"\x0a\x07large-3", b"\x0d\x07large-3")


def element(member: Path) -> None:
    """A page says that a key is far beyond the file: "unexpected fault address"."""
    content = (member / "snap/db").read_bytes()
    size = open_database(lambda at, size: content[at : at + size]).meta.page_size
    for found in re.finditer(b"large-3", content):
        overwrite(member / "snap/db", found.start() // size * size + 23, b"\x10")


def wal_header(member: Path) -> None:
    """The first sector of the WAL is zeros."""
    overwrite(wal_of(member), 0, bytes(512))


def page(member: Path) -> None:
    """The root page of the database is garbage."""
    content = (member / "snap/db").read_bytes()
    meta = open_database(lambda at, size: content[at : at + size]).meta
    overwrite(member / "snap/db", meta.root * meta.page_size, b"\xff" * meta.page_size)


def truncated(member: Path) -> None:
    """The database has only its meta pages."""
    os.truncate(member / "snap/db", 2 * os.sysconf("SC_PAGE_SIZE"))


def cut_log_after(wal, index):
    """Drop the entries after an index from the newest file of ``member/wal``."""
    offset = next(
        offset
        for record, offset in records_backwards(wal)
        if record.kind == ENTRY_RECORD
        and dict(protobuf_fields(record.data))[3] == index + 1
    )
    os.truncate(log_files(wal)[-1], offset)
