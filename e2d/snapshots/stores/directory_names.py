"""
Reads the names in directories in order, in bounded memory. All of it blocks.

Note [Large directories]
------------------------
A directory cannot be read from a name on, so even its last names cost a pass through
all. One pass therefore keeps what the next calls will ask for: the first names, the
last names, and those behind the name that was asked for. They are used for as long as
the directory's times show no other change than those that this process has reported.

Those times can hide a change: they may be coarse, another node may write in the same
moment as this one, and some mounted buckets never update them. A hidden name is
harmless for taking snapshots and removing old ones, and appears with the next pass.
It is not harmless for a restore, whose search must therefore `DirectoryNames.forget`.
"""

from __future__ import annotations

import os
from bisect import bisect_right
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import islice
from threading import Lock

from attrs import define, field, frozen

TEMPORARY_SUFFIX = ".tmp"

_NAMES_AT_EACH_END = 2000
"""
How many of a directory's first names, and of its last names, are cached in sorted
order: enough for two pages of a listing.

A directory with no more names than this is read each time.
"""

_NAMES_AHEAD = 50_000
"""
How many of the names in a directory are cached for the next pages of a listing.

They take about 6 MB. To list a million names, the directory is read 20 times.
"""

_NAMES_PER_WRITE = 1000
"""
Sets how often a large directory's cached listing is refreshed: after as many file
writes as the directory has names, divided by this number, but at least ``_MIN_WRITES``.

A refresh reveals changes that the directory's timestamps did not show. Larger
directories are read less often, so the average cost per write stays the same.
"""

_MIN_WRITES = 100
"""
The minimum number of file writes that a directory's cached listing survives before it
expires. About 30 snapshots cause that many writes.
"""


@frozen
class _Stamp:
    """The identity and timestamps of a directory, which show whether it has changed."""

    device: int
    inode: int
    mtime_ns: int
    ctime_ns: int


@define(eq=False, repr=False)
class _Run:
    """
    A contiguous part of a directory's sorted names, which begins after a given name.

    :ivar is_last: whether the directory has no later names.
    """

    after: str
    names: list[str]
    is_last: bool

    def covers(self, name: str) -> bool:
        """
        Whether this part of a directory's listing has the names that follow ``name``.
        """
        return self.after <= name and (self.is_last or name < self.names[-1])

    def following(self, name: str) -> _Run:
        """The part of this range after ``name``, whose position it must cover."""
        return _Run(name, self.names[bisect_right(self.names, name) :], self.is_last)

    def add(self, name: str) -> None:
        """
        Insert a new file's name into a cached range of a directory's sorted names, if
        it belongs in that range.
        """
        index = bisect_right(self.names, name)
        is_known = name == (self.names[index - 1] if index else self.after)
        if self.covers(name) and not is_known:
            self.names.insert(index, name)


@define(eq=False, repr=False, kw_only=True)
class _Pass:
    """
    The file names that are cached from one scan of a directory.

    :ivar runs: the cached ranges of the sorted names: the first names, the last names,
        and perhaps those that a listing asked for.
    :ivar count: how many names the directory had.
    :ivar writes: how many files this process has written to the directory since the
        scan.
    """

    stamp: _Stamp
    runs: list[_Run]
    temporaries: list[str]
    count: int
    writes: int = 0

    def is_valid(self, stamp: _Stamp | None) -> bool:
        """
        Whether a directory's cached listing is still valid, given the directory's
        current timestamps.
        """
        most = max(_MIN_WRITES, self.count // _NAMES_PER_WRITE)
        return stamp == self.stamp and self.writes < most

    def following(self, name: str) -> _Run | None:
        """The cached names that follow ``name``; None if that part is not cached."""
        for run in self.runs:
            if run.covers(name):
                return run.following(name)
        return None


@define(eq=False, repr=False)
class DirectoryNames:
    """
    A thread-safe cache of the sorted names in large directories.

    See Note [Large directories].

    The names of subdirectories end with a slash. A file that this process has removed
    may still be listed. The cache's lock is never held during a file system call, which
    may hang.
    """

    _passes: dict[str, _Pass] = field(factory=dict, init=False)
    _changes: int = field(default=0, init=False)
    _lock: Lock = field(factory=Lock, init=False)

    def after(self, directory: str, name: str) -> Iterator[str]:
        """
        Yield a directory's names that sort after ``name``, in order.

        Temporary files and symbolic links to directories are left out.
        """
        while True:
            run = self._following(directory, name)
            yield from run.names
            if run.is_last:
                return
            name = run.names[-1]

    def temporaries(self, directory: str) -> list[str]:
        """The names of the temporary files in a directory."""
        return (self._kept(directory) or self._read(directory, "")).temporaries

    def forget(self) -> None:
        """Clear the cached directory listings, so that each directory is read again."""
        with self._lock:
            self._changes += 1
            self._passes.clear()

    @contextmanager
    def changing(self, directory: str, written: str | None = None) -> Iterator[None]:
        """
        Keep a directory's cached names valid while a ``with`` block changes one file.

        :param written: the name of a file that is there afterwards.
        """
        before = _stamp(directory) if directory in self._passes else None
        yield
        after = None if before is None else _stamp(directory)
        with self._lock:
            self._changes += 1
            kept = self._passes.pop(directory, None)
            if kept is None or after is None or not kept.is_valid(before):
                return
            kept.stamp = after
            self._passes[directory] = kept
            if written is not None:
                kept.writes += 1
                for run in kept.runs:
                    run.add(written)

    def _following(self, directory: str, name: str) -> _Run:
        kept = self._kept(directory)
        while True:
            with self._lock:
                if kept is not None and (run := kept.following(name)) is not None:
                    return run
            kept = self._read(directory, name)

    def _kept(self, directory: str) -> _Pass | None:
        kept = self._passes.get(directory)
        return kept if kept and kept.is_valid(_stamp(directory)) else None

    def _read(self, directory: str, after: str) -> _Pass:
        changes = self._changes
        scan = _read(directory, after)
        with self._lock:
            self._passes.pop(directory, None)
            # A pass may miss a file that another thread writes meanwhile.
            if scan.count > _NAMES_AT_EACH_END and changes == self._changes:
                for other in self._passes.values():
                    del other.runs[2:]  # keep only its beginning and its end
                self._passes[directory] = scan
        return scan


def _stamp(directory: str) -> _Stamp:
    """
    Return a directory's device, inode and timestamps, to detect changes.

    The directory is opened, which makes NFS ask its server: see "Close-to-open" in
    nfs(5).
    """
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        status = os.fstat(descriptor)
    finally:
        os.close(descriptor)
    return _Stamp(status.st_dev, status.st_ino, status.st_mtime_ns, status.st_ctime_ns)


def _read(directory: str, after: str) -> _Pass:
    scan = _Pass(stamp=_stamp(directory), runs=[], temporaries=[], count=0)
    first = list[str]()
    last = list[str]()
    asked = list[str]()
    most = _NAMES_AHEAD if after else _NAMES_AT_EACH_END
    names = _names_in(directory, scan.temporaries)
    while batch := sorted(islice(names, _NAMES_AHEAD)):
        scan.count += len(batch)
        first = sorted(first + batch[:_NAMES_AT_EACH_END])[:_NAMES_AT_EACH_END]
        last = sorted(last + batch[-_NAMES_AT_EACH_END:])[-_NAMES_AT_EACH_END:]
        asked = sorted(asked + batch[bisect_right(batch, after) :])[:most]
    scan.runs.append(_Run("", first, is_last=scan.count <= _NAMES_AT_EACH_END))
    if scan.count > _NAMES_AT_EACH_END:
        scan.runs.append(_Run(last[0], last[1:], is_last=True))
        scan.runs.append(_Run(after, asked, is_last=len(asked) < most))
    return scan


def _names_in(directory: str, temporaries: list[str]) -> Iterator[str]:
    """
    Yield a directory's names unsorted, but put temporary files in ``temporaries``.
    """
    with os.scandir(directory) as entries:
        for entry in entries:
            name = entry.name
            if entry.is_symlink() and os.path.isdir(entry):
                continue
            if entry.is_dir(follow_symlinks=False):
                yield f"{name}/"
            elif not (name.startswith(".") and name.endswith(TEMPORARY_SUFFIX)):
                yield name
            elif len(temporaries) < _NAMES_AT_EACH_END:
                temporaries.append(name)
