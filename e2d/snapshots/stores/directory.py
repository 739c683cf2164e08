"""A store in a directory, on a local disk or a network file system."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from tempfile import NamedTemporaryFile, mkstemp
from threading import Event
from typing import BinaryIO

from attrs import define, field, frozen

from zope.interface import implementer

from e2d.advice.failure import Cause
from e2d.advice.problem import Problem
from e2d.archive.names import SNAPSHOT_SUFFIX, is_foreign
from e2d.archive.retention import NO_ROOM_ADVICE
from e2d.interfaces import (
    ORIGINAL,
    BlockingReader,
    ISnapshotStore,
    IUpload,
    ObjectMissing,
    ObjectPage,
    ObjectUnreadable,
    StoredObject,
    StoreError,
)
from e2d.snapshots.stores.directory_names import TEMPORARY_SUFFIX, DirectoryNames
from e2d.snapshots.stores.listing import all_objects
from e2d.snapshots.stores.objects import read_in_pool
from e2d.support.files import (
    NotRegularFile,
    RunInPool,
    chown_to_data_owner,
    explain_error,
    lacks_inodes_for,
    open_regular,
    require_room_beside,
    sync_directory,
)

_LOST_AND_FOUND = "lost+found/"
"""A directory at the top of many file systems, which only root can read."""

_ABANDONED_SECONDS = 24 * 3600.0
"""
Seconds without a write after which a temporary file counts as abandoned.

Such a file was left behind by a killed process.
"""

_NO_HARD_LINKS = {errno.EPERM, errno.EOPNOTSUPP, errno.ENOSYS}
"""The error numbers of a file system without hard links; link(2) names the first."""


@implementer(ISnapshotStore)
@frozen
class DirectoryStore:
    """
    A snapshot store that keeps its objects as files below a directory.

    The store never makes the configured directory: if that is missing, a file system is
    probably not mounted.

    :param url: as configured.
    :param root: the absolute path of the directory.
    :param original: the file that the original e2d would have written. If it is set,
        ``root`` is a directory beside it that the store makes, and only the parent of
        both must exist. None if there can be no such file.
    :param data_directory: its owner gets what root writes; see `chown_to_data_owner`.
    :param for_ticks: whether a new listing may use names from an earlier one. Such a
        store must not choose a backup to restore: see Note [Large directories] in
        `e2d.snapshots.stores.directory_names`.
    """

    url: str
    _root: str
    _original: str | None
    _run_in_pool: RunInPool
    _data_directory: str | None = None
    _for_ticks: bool = field(default=False, kw_only=True)
    _names: DirectoryNames = field(factory=DirectoryNames, init=False, eq=False)

    async def objects(self) -> tuple[StoredObject, ...]:
        """List all files below the store's directory."""
        return await all_objects(self)

    async def objects_after(self, name: str, limit: int) -> ObjectPage:
        """
        List one page of the files that sort after ``name``, except temporary files.
        """
        return await self.objects_below("", name, limit)

    async def objects_below(self, prefix: str, name: str, limit: int) -> ObjectPage:
        """As `objects_after`, but only the files whose names begin with a prefix."""
        if not name and not self._for_ticks:
            self._names.forget()
        found = await self.in_pool("list", lambda: self._files(prefix, name, limit + 1))
        return ObjectPage(found[:limit], more=len(found) > limit)

    async def original(self) -> StoredObject | None:
        """Return the snapshot file that Go e2d wrote at the configured path, if any."""
        path = self._original
        if path is None:
            return None

        def look() -> StoredObject | None:
            if os.path.isdir(path) and not os.path.isdir(self._root):  # mounted late
                raise StoreError(f"{path} has become a directory: restart e2d")
            try:
                return StoredObject(ORIGINAL, os.stat(path).st_size)
            except FileNotFoundError:
                return None

        return await self.in_pool("read", look)

    async def read[T](self, name: str, consume: Callable[[BlockingReader], T]) -> T:
        """
        Read a file of the store, by calling ``consume`` with a reader in a thread.
        """
        path = self._path(name)

        def opened() -> BlockingReader:
            try:
                return _FileReader(
                    open(path, "rb", buffering=0, opener=open_regular), path
                )
            except FileNotFoundError:
                raise ObjectMissing(f"{path}: there is no such file") from None
            except (PermissionError, NotRegularFile) as error:
                raise ObjectUnreadable(explain_error(error, path, "read")) from None
            except OSError as error:
                raise StoreError(explain_error(error, path, "read")) from None

        return await read_in_pool(self._run_in_pool, opened, consume)

    async def write(self, name: str, content: bytes) -> None:
        """Write a small file atomically, replacing any of the same name."""
        await self._write(name, content, os.rename)

    async def create(self, name: str, content: bytes) -> bool:
        """
        Write a file unless it exists, and return whether it was written.

        A temporary file is hard-linked, which unlike a rename never replaces a file.
        """
        return await self._write(name, content, _link)

    async def _write[T](
        self, name: str, content: bytes, give_name: Callable[[str, str], T]
    ) -> T:
        def finish(upload: _Upload) -> T:
            upload.append(content)
            return upload.publish(give_name)

        return await self._begin(name, finish)

    async def upload(self, name: str, expected_bytes: int) -> IUpload:  # noqa: ARG002 - a disk says it when it is full
        """Begin an upload into a uniquely named temporary file beside the final one."""

        def tidy(upload: _Upload) -> _Upload:
            upload.remove_abandoned()
            return upload

        return await self._begin(name, tidy)

    async def _begin[T](self, name: str, go_on: Callable[[_Upload], T]) -> T:
        """
        Begin an upload, and abort it if ``go_on`` fails or the caller is cancelled.

        :param go_on: runs in the same thread: a change of threads costs as much as a
            small file.
        """
        begun: list[_Upload] = []
        has_failed = Event()

        def begin() -> T:
            upload = self._create(self._path(name))
            begun.append(upload)
            if has_failed.is_set():
                upload.discard()
                raise StoreError("writing to the snapshot store was cancelled")
            return go_on(upload)

        try:
            return await self.in_pool("write", begin)
        except BaseException:
            has_failed.set()
            if begun:
                await begun[0].abort()
            raise

    def _create(self, path: str) -> _Upload:
        directory, base = os.path.split(path)
        if not os.path.isdir(directory):
            _make_directories(directory, self._existing_directory, self._data_directory)
            self._names.forget()
        with self._names.changing(directory):
            descriptor, temporary = mkstemp(TEMPORARY_SUFFIX, f".{base}.", directory)
        chown_to_data_owner(temporary, self._data_directory)
        file = os.fdopen(descriptor, "wb", buffering=0)
        return _Upload(self, self._names, path, temporary, file, self._data_directory)

    async def remove(self, name: str) -> None:
        """Delete a file of the store. A missing file is not an error."""
        await self.remove_at_once([name])

    async def remove_at_once(self, names: Sequence[str]) -> set[str]:
        """
        Delete files, and sync their directories only once; return their names.

        A snapshot needs no sync. Its manifest was removed before it, so a crash only
        brings back an unfinished upload, which pruning removes.
        """

        def remove() -> None:
            changed = set()
            for path in map(self._path, names):
                if _unlink(self._names, path) and not path.endswith(SNAPSHOT_SUFFIX):
                    changed.add(os.path.dirname(path))
            for directory in changed:
                sync_directory(directory)

        await self.in_pool("remove", remove)
        return set(names)

    async def age(self, name: str) -> float:
        """
        Compare the time of a file with that of a new temporary file beside it.

        A network file system takes both from its server's clock.
        """
        path = self._path(name)
        directory = os.path.dirname(path)

        def compare() -> float:
            with (
                self._names.changing(directory),
                NamedTemporaryFile(
                    suffix=TEMPORARY_SUFFIX, prefix=".clock.", dir=directory
                ) as new,
                # Unless it is opened, NFS may give a cached time.
                open(path, "rb", opener=open_regular) as old,
            ):
                return os.fstat(new.fileno()).st_mtime - os.fstat(old.fileno()).st_mtime

        return await self.in_pool("read", compare)

    def _path(self, name: str) -> str:
        if name == ORIGINAL and self._original is not None:
            return self._original
        return os.path.join(self._root, *name.split("/"))

    def _files(self, prefix: str, after: str, limit: int) -> tuple[StoredObject, ...]:
        own = self._root != self._existing_directory
        if (
            own
            and os.path.isdir(self._existing_directory)
            and not os.path.lexists(self._root)
        ):
            return ()  # the first upload makes it
        return tuple(islice(_walk(self._names, self._root, "", prefix, after), limit))

    async def in_pool[T](self, action: str, function: Callable[[], T]) -> T:
        """
        Run a blocking function in a thread.

        :param action: what the function does, as in "could not *write*".
        :raises StoreError: the function raised ``OSError``.
        """

        def work() -> T:
            try:
                return function()
            except OSError as error:
                if not os.path.isdir(self._existing_directory):
                    place = self._existing_directory
                    problem = f"{place}: there is no such directory for snapshots"
                    remedy = "mount its file system, or create the directory"
                    missing = Problem(problem, remedy, cause=Cause.NOT_FOUND)
                    raise StoreError(missing) from None
                is_full = error.errno in {errno.ENOSPC, errno.EDQUOT}
                if is_full and not lacks_inodes_for(error, self._existing_directory):
                    problem = f"{self._root}: could not {action}: {error.strerror}"
                    raise StoreError(Problem(problem, NO_ROOM_ADVICE)) from None
                if _is_about_directory(error):
                    error.filename = os.path.dirname(error.filename)
                raise StoreError(explain_error(error, self._root, action)) from None

        return await self._run_in_pool(work)

    @property
    def _existing_directory(self) -> str:
        """
        The directory that must exist before a ``file://`` store is used, since the
        store never creates it.
        """
        return self._root if self._original is None else os.path.dirname(self._root)


@frozen
class _FileReader:
    """Reads a file, and closes it at its end."""

    _file: BinaryIO
    _path: str

    def read(self, size: int) -> bytes:
        """Read up to ``size`` bytes of the file; return no bytes at its end."""
        if self._file.closed:
            return b""
        try:
            data = self._file.read(size)
        except OSError as error:
            raise StoreError(explain_error(error, self._path, "read")) from None
        if not data:
            self._file.close()
        return data


@implementer(IUpload)
@define(eq=False, repr=False)
class _Upload:
    _store: DirectoryStore
    _names: DirectoryNames
    _path: str
    _temporary: str
    _file: BinaryIO
    _data_directory: str | None

    async def write(self, piece: bytes) -> None:
        """Append bytes to the upload's temporary file."""

        def write() -> None:
            self.append(piece)
            # Make the kernel write now. Otherwise `complete` would wait for it all.
            os.posix_fadvise(self._file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

        await self._store.in_pool("write", write)

    def remove_abandoned(self) -> None:
        """
        Remove old temporary files that killed processes left in the upload's directory.

        Their age is measured by the file system's clock.
        """
        before = os.fstat(self._file.fileno()).st_mtime - _ABANDONED_SECONDS
        directory = os.path.dirname(self._path)
        for name in self._names.temporaries(directory):
            path = os.path.join(directory, name)
            with suppress(OSError):  # another node was faster, or another user owns it
                if os.stat(path).st_mtime < before:
                    _unlink(self._names, path)

    def append(self, piece: bytes) -> None:
        """Append bytes to the temporary file. Blocks."""
        # Documents are small, and a restore cannot do without claims and heartbeats.
        if self._data_directory and not self._path.endswith(".json"):
            require_room_beside(self._data_directory, self._temporary, len(piece))
        rest = memoryview(piece)
        while rest:
            rest = rest[self._file.write(rest) :]

    async def complete(self) -> None:
        """
        Complete an upload: sync its temporary file, and rename that to the final name.
        """
        await self._store.in_pool("write", lambda: self.publish(os.rename))

    def publish[T](self, give_name: Callable[[str, str], T]) -> T:
        """Sync the temporary file, and give it its final name for good. Blocks."""
        os.fsync(self._file.fileno())
        self._file.close()
        with self._names.changing(*os.path.split(self._path)):
            result = give_name(self._temporary, self._path)
        sync_directory(os.path.dirname(self._path))
        return result

    async def abort(self) -> None:
        """Abandon the upload, and delete its temporary file."""
        with suppress(StoreError):  # listings ignore it
            await self._store.in_pool("remove", self.discard)

    def discard(self) -> None:
        """Delete the temporary file. Blocks."""
        self._file.close()
        _unlink(self._names, self._temporary)


def _is_about_directory(error: OSError) -> bool:
    """
    Whether an error's message should name the directory in place of the file.

    This is so for a temporary file, and for a file that could not be created for lack
    of permission.
    """
    path = error.filename
    return isinstance(path, str) and (
        path.endswith(TEMPORARY_SUFFIX)
        or (isinstance(error, PermissionError) and not os.path.lexists(path))
    )


def _unlink(names: DirectoryNames, path: str) -> bool:
    """Delete a file without a sync, and return whether it was there."""
    with suppress(FileNotFoundError), names.changing(os.path.dirname(path)):
        os.unlink(path)
        return True
    return False


def _link(source: str, target: str) -> bool:
    """Rename a file unless the new name is taken; the old name goes in any case."""
    try:
        os.link(source, target)
    except FileExistsError:
        return False
    except OSError as error:
        if error.errno not in _NO_HARD_LINKS:
            raise
        if os.path.lexists(target):
            return False
        os.rename(source, target)
    finally:
        with suppress(OSError):  # listings ignore it
            os.unlink(source)
    return True


def _make_directories(path: str, existing: str, data_directory: str | None) -> None:
    """
    Make a directory and its missing parents, and sync each to disk before anything is
    put into it.

    :param existing: a directory above them that must exist already.
    :param data_directory: when running as root, the new directories are given to the
        owner of this one.
    """
    if path == existing or os.path.isdir(path):
        return
    parent = os.path.dirname(path)
    _make_directories(parent, existing, data_directory)
    with suppress(FileExistsError):  # another node may just have made it
        os.mkdir(path, 0o700)
        chown_to_data_owner(path, data_directory)
    sync_directory(parent)


def _walk(
    names: DirectoryNames, directory: str, folder: str, prefix: str, after: str
) -> Iterator[StoredObject]:
    """
    Yield the files in and below a directory that sort after ``after``, in order.

    A foreign file or folder that cannot be read is listed as one empty object. So it
    stops neither backups nor a restore, and the store never passes for empty.

    :param folder: the directory's name in the store: "", or with a slash at its end.
    :param prefix: what the names must begin with, after ``folder``.
    """
    inside = after.removeprefix(folder) if after.startswith(folder) else ""
    step, slash, rest = prefix.partition("/")
    path = os.path.join(directory, step)
    if slash and os.path.isdir(path) and not os.path.islink(path):
        entries: Iterable[str] = [step + slash]  # it may have many neighbours
    else:
        following = names.after(directory, inside.partition("/")[0])
        entries = (entry for entry in following if entry.startswith(step + slash))
    for entry in entries:
        name = folder + entry
        path = os.path.join(directory, entry.removesuffix("/"))
        last = after
        try:
            for stored in _objects_at(names, path, name, rest, after):
                last = stored.name
                yield stored
        except OSError:
            if not is_foreign(name):
                raise
            if name > last:
                yield StoredObject(name, 0)


def _objects_at(
    names: DirectoryNames, path: str, name: str, prefix: str, after: str
) -> Iterator[StoredObject]:
    if not name.endswith("/"):
        if name > after:
            with suppress(FileNotFoundError):  # it has been removed since
                yield StoredObject(name, os.stat(path).st_size)
    elif name != _LOST_AND_FOUND and (name > after or after.startswith(name)):
        yield from _walk(names, path, name, prefix, after)
