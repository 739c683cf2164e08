"""Turns a chosen backup into a database: fetches its snapshot, and replays its log."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from typing import BinaryIO

from e2d.archive.bbolt.reader import BboltError, open_database
from e2d.archive.bbolt.writer import open_for_writing
from e2d.archive.database import SnapshotChecksum
from e2d.archive.errors import ArchiveError, bad_snapshot
from e2d.archive.packing import OpenedSnapshot, OpeningKeys, require_checksum
from e2d.archive.replay import Replay
from e2d.interfaces import (
    BlockingReader,
    StoreError,
)
from e2d.model import Revision
from e2d.snapshots.reading.choosing import Backup, BackupChooser
from e2d.snapshots.stores.objects import pieces_of
from e2d.support.files import create_private_file, explain_error, reader_of
from e2d.support.temporary import new_file

_PIECE_BYTES = 1024 * 1024
_MAX_TAIL_BYTES = 32 * _PIECE_BYTES
"""Bounds what follows a snapshot's last page. etcd sends only its checksum there."""


class SnapshotFetcher(BackupChooser):
    """Verifies and fetches the backups that it has chosen."""

    async def verify(self, backup: Backup, progress: Callable[[int], None]) -> Revision:
        """
        Read a whole backup, and check everything that can be checked.

        :param progress: called in a thread with the number of bytes read so far.
        :return: the revision of the newest write in the backup.
        :raises ArchiveError: the backup is damaged, or can't be opened.
        :raises StoreError: it could not be read.
        """
        revision = (await self._unpack(backup, progress=progress)).revision
        if backup.up_to is None or backup.folder is None:
            return revision
        await self.log.replay(Replay(None, revision, backup.up_to), backup.folder)
        return Revision(backup.up_to)

    async def fetch(
        self, backup: Backup, output: str, progress: Callable[[int], None]
    ) -> Revision:
        """
        Write the snapshot of a backup to a file, and check it as `verify` does.

        See `output_file` for the file.

        :param progress: also counts the bytes that the change log adds.
        :raises StoreError: the backup could not be read, or the file not be written.
        """
        write = self.write if backup.up_to is None else self._write_checksummed
        with output_file(backup, output) as file:
            return await write(backup, file, progress)

    async def fetch_unsynced(
        self, backup: Backup, output: str, progress: Callable[[int], None]
    ) -> Revision:
        """
        Write a backup's database to a scratch file, without syncing it to disk.

        The caller deletes the file, also after a failure. If the change log was
        replayed, the file lacks etcd's checksum, which would cost another pass.

        :raises StoreError: the backup could not be read, or the file not be written.
        """
        try:
            with create_private_file(output) as file:
                return await self.write(backup, file, progress)
        except OSError as error:
            raise StoreError(explain_error(error, output, "write")) from None

    async def was_encrypted(self, backup: Backup) -> bool | None:
        """
        Whether a backup that was just fetched is stored encrypted.

        :return: None for a plain file, which may be a fetched copy of any backup.
        :raises StoreError: it could not be read.
        """
        if backup.manifest is not None:
            return bool(backup.manifest.keys)

        def needs_key(reader: BlockingReader) -> bool | None:
            try:
                next(iter(OpenedSnapshot(pieces_of(reader), OpeningKeys())))
            except ArchiveError:
                return True
            return None

        return await self.store.read(backup.object_name, needs_key)

    async def write(
        self, backup: Backup, file: BinaryIO, progress: Callable[[int], None]
    ) -> Revision:
        """
        Write a backup's snapshot to an open file, and replay its change log onto it.

        :return: the revision that the database has reached.
        :raises OSError: the file could not be written.
        """
        revision = (await self._unpack(backup, file.write, progress)).revision
        return await self._replay(backup, file, revision, progress)

    async def _write_checksummed(
        self, backup: Backup, file: BinaryIO, progress: Callable[[int], None]
    ) -> Revision:
        """As `write`, with a new checksum. The old one is checked at the same time."""
        opened = await self._unpack(backup, file.write, progress, checksum=False)
        with as_damage(backup):
            check = await self._run_in_pool(partial(_later_check, backup, file))
        try:
            revision = await self._replay(backup, file, opened.revision, progress)
        except ArchiveError:
            await self._run_in_pool(check)  # damage to the snapshot may be the cause
            raise
        await self._run_in_pool(partial(append_checksum, file, check))
        return revision

    async def _replay(
        self,
        backup: Backup,
        file: BinaryIO,
        revision: Revision,
        progress: Callable[[int], None],
    ) -> Revision:
        if backup.up_to is None or backup.folder is None:
            return revision
        with as_damage(backup):
            writer = await self._run_in_pool(partial(open_for_writing, file, progress))
            replay = await self._run_in_pool(
                partial(Replay, writer, revision, backup.up_to)
            )
            await self.log.replay(replay, backup.folder)
            await self._run_in_pool(lambda: file.truncate(replay.finish()))
        return Revision(backup.up_to)


@contextmanager
def output_file(backup: Backup, output: str) -> Iterator[BinaryIO]:
    """
    Open the file to which a backup is fetched.

    It only appears once the block has succeeded. It has the time of the snapshot.

    :raises StoreError: the file could not be written.
    """
    if output in {"-", "/dev/stdout"}:
        raise StoreError(
            "a snapshot is only whole once it is checked, so it is not written to"
            " standard output: give the path of a new file"
        )
    if os.path.lexists(output):
        raise StoreError(
            f"{output}: the file already exists: choose another output file"
        )
    directory, base = os.path.split(output)
    if not base:
        raise StoreError(
            f"{output!a} is not a file name: give the path of the file to write"
        )
    if not os.path.isdir(directory or os.curdir):
        raise StoreError(f"{directory}: there is no such directory: create it first")
    try:
        with new_file(output) as file:
            yield file
            file.flush()
            if backup.manifest is not None and backup.up_to is None:
                with suppress(OSError):  # not every file system allows it
                    taken = backup.manifest.taken_at.timestamp()
                    os.utime(file.fileno(), (taken, taken))
    except OSError as error:
        # Do not mention the temporary file in the message.
        without_path = OSError(error.errno, error.strerror)
        raise StoreError(explain_error(without_path, output, "write")) from None


@contextmanager
def as_damage(backup: Backup) -> Iterator[None]:
    """Report a `BboltError` as damage to a backup's snapshot."""
    try:
        yield
    except BboltError as error:
        raise bad_snapshot(f"is damaged: {error}").about(backup.title) from None


def _later_check(backup: Backup, file: BinaryIO) -> Callable[[], None]:
    """
    Prepare a check of a snapshot's checksum that also works after a replay. Blocks.

    A replay overwrites only the two meta pages and what follows the last page, so these
    are read now. Every snapshot that has a change log has a checksum.
    """
    read = reader_of(file)
    file.flush()
    meta = open_database(read).meta
    start = 2 * meta.page_size
    end = meta.page_count * meta.page_size
    head = read(0, start)
    tail = read(end, _MAX_TAIL_BYTES)

    def check() -> None:
        checksum = SnapshotChecksum()
        checksum.update(head)
        for at in range(start, end, _PIECE_BYTES):
            checksum.update(read(at, min(_PIECE_BYTES, end - at)))
        checksum.update(tail)
        try:
            require_checksum(checksum)
        except ArchiveError as error:
            raise error.about(backup.title) from None

    return check


def append_checksum(file: BinaryIO, check: Callable[[], None] = lambda: None) -> None:
    """
    Append the SHA-256 that turns a database file into an etcd snapshot. Blocks.

    The database goes to disk meanwhile, so the caller's sync has little left to do.

    :param check: runs in another thread meanwhile, and may raise.
    """
    file.flush()
    file.seek(0)
    with ThreadPoolExecutor(2, "checksum") as threads:
        calls = [threads.submit(check), threads.submit(os.fsync, file.fileno())]
        digest = hashlib.file_digest(file, "sha256").digest()  # type: ignore[arg-type]
        for call in calls:
            call.result()
    file.write(digest)
