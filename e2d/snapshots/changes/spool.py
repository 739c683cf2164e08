"""
The segments that wait for the store, as files in the data directory. All of it blocks.

They are not synced: a segment is no backup before it is in the store, and after a power
cut etcd still has the changes.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress

from attrs import evolve, frozen

from e2d.archive.errors import ArchiveError
from e2d.archive.segments import Header, read_segments


@frozen
class Spooled:
    """
    One segment on the disk.

    :param has_new_keys: whether the one before may have been sealed with other keys.
    """

    header: Header
    size_bytes: int
    has_new_keys: bool = False


@frozen
class Spool:
    """:param directory: is made when it is needed; its parent exists."""

    directory: str

    def load(self) -> list[Spooled]:
        """What an earlier e2d has left, in order, up to a file that is not whole."""
        try:
            names = sorted(os.listdir(self.directory))
        except FileNotFoundError:
            return []
        found: list[Spooled] = []
        for name in names:
            each = self._load(name)
            if each is None:
                break
            is_same = bool(found) and found[-1].header.keys == each.header.keys
            found.append(evolve(each, has_new_keys=not is_same))
        for name in names[len(found) :]:
            os.unlink(os.path.join(self.directory, name))
        return found

    def add(self, header: Header, content: bytes) -> Spooled:
        """Keep a segment."""
        with suppress(FileExistsError):
            os.mkdir(self.directory, 0o700)
        spooled = Spooled(header, len(content))
        try:
            with open(self._path(header), "wb", opener=_private) as file:
                file.write(content)
        except OSError:  # the next start would delete all that is behind it
            self.remove([spooled])
            raise
        return spooled

    def read(self, segments: Sequence[Spooled]) -> bytes:
        """The content of an object that holds these."""
        return b"".join(_read(self._path(each.header)) for each in segments)

    def remove(self, segments: Sequence[Spooled]) -> None:
        """Delete their files."""
        for each in segments:
            with suppress(FileNotFoundError):
                os.unlink(self._path(each.header))

    def _load(self, name: str) -> Spooled | None:
        path = os.path.join(self.directory, name)
        content = _read(path)
        try:
            [segment] = read_segments(iter([content]), lambda *_: None)
        except (ArchiveError, ValueError):
            return None
        is_in_place = self._path(segment.header) == path
        return Spooled(segment.header, len(content)) if is_in_place else None

    def _path(self, header: Header) -> str:
        name = f"{header.folder.generation:06d}-{header.end.revision:020d}"
        return os.path.join(self.directory, name)


def _read(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()


def _private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)
