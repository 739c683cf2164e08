"""A data directory that the original left behind, for tests."""

from __future__ import annotations

import shutil
import tarfile
from functools import cache
from pathlib import Path

FIXTURES = Path(__file__).parents[1] / "fixtures" / "original"

MEMBER_ID = 5777176122771983975
CLUSTER_ID = 17247815010757217502
NAME = "6F8E7D4D3EABBEDC"
PEER_URL = "https://127.0.0.71:2380"

LOG = "member/wal/0000000000000000-0000000000000000.wal"


def unpack(destination: Path) -> Path:
    """
    Unpack the archive; the log stays a sparse file.

    :return: the data directory, ``data`` in the destination.
    """
    shutil.unpack_archive(FIXTURES / "data-dir.tar.xz", destination, filter="data")
    return destination / "data"


@cache
def _read(name: str, size: int = -1) -> bytes:
    with tarfile.open(FIXTURES / "data-dir.tar.xz") as archive:
        # To look a file up by its name would decompress all 64 MB of the log.
        member = next(each for each in archive if each.name == f"data/{name}")
        file = archive.extractfile(member)
        assert file is not None
        return file.read(size)


def database() -> bytes:
    """The content of its database, ``member/snap/db``."""
    return _read("member/snap/db")


def log_head(size: int) -> bytes:
    """The first bytes of its log."""
    return _read(LOG, size)
