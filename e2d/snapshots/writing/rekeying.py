"""Changes the keys that decrypt and sign stored snapshots and change logs."""

from __future__ import annotations

import hashlib
import os
import secrets
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from datetime import datetime
from functools import cache
from math import inf
from tempfile import TemporaryFile, gettempdir
from typing import IO

from attrs import evolve, frozen

from e2d.archive.change_log import LogName, LogObject
from e2d.archive.errors import ArchiveError, KeyMissing
from e2d.archive.manifest import (
    MAX_MANIFEST_BYTES,
    Manifest,
    Replacement,
    check_signature,
    decode_heartbeat,
    encode_manifest,
    encode_signed,
    heartbeat_path,
    parse_document,
)
from e2d.archive.names import RESTORE_CLAIM, ClusterFolder, SnapshotName
from e2d.archive.packing import check_stored
from e2d.archive.sealing import KEY_BYTES, ByteReader, Sealer, WrappedKey, unseal
from e2d.archive.segments import Segment
from e2d.cluster.recovery.watching import LONG_INTERVAL
from e2d.interfaces import BlockingReader, ISnapshotStore, ObjectMissing, StoreError
from e2d.interfaces.progress import ShowProgress, no_progress
from e2d.snapshots.reading.backup_store import BackupStore
from e2d.snapshots.reading.change_log import LogReader
from e2d.snapshots.reading.choosing import BackupChooser
from e2d.snapshots.reading.encryption_keys import SnapshotKeys
from e2d.snapshots.reading.marks import Mark, read_mark
from e2d.snapshots.reading.outline import outline_of
from e2d.snapshots.reading.protection import examine, require_signature
from e2d.snapshots.stores.listing import all_catalogues
from e2d.snapshots.stores.objects import completing, keys_in, pieces_of, read_document
from e2d.snapshots.stores.read_ahead import BYTES_PER_CALL
from e2d.snapshots.writing.heartbeats import STALL_SECONDS
from e2d.support.files import NoRoom, require_room_beside

_Name = SnapshotName | LogName

_DECLINED = "{}: it has no signature that can be checked, and signing it was declined"


class _Unconfirmed(Exception):
    """An unsigned backup would be signed before it was named to the operator."""


@frozen
class Rekeyer:
    """
    Makes encrypted snapshots readable with new keys, by changing only their manifests.

    A snapshot itself stays encrypted with the same data key. So the old keys can still
    decrypt it, by recovering the data key from an old manifest or from the snapshot's
    header. A snapshot is encrypted anew only if its header can be decrypted with a
    passphrase that e2d 1.1 weakened by misreading it.

    :param confirm: given the names of unsigned objects, returns whether to sign them.
    :param describe: words the error of a backup that was not changed.
    """

    _store: ISnapshotStore
    _fetcher: BackupChooser
    _keys: SnapshotKeys
    _allow_unsigned: bool = False
    _data_directory: str = ""
    _confirm: Callable[[Sequence[str]], bool] = lambda _names: True
    _describe: Callable[[ArchiveError], str] = str

    async def rekey_all(
        self, progress: ShowProgress = no_progress
    ) -> tuple[list[str], list[str]]:
        """
        Switch all backups in the store to the configured encryption and signing keys.
        Unencrypted backups stay unencrypted.

        :return: the versions of the snapshots that were changed, and an error message
            for each backup file that could not be; both newest first.
        :raises StoreError: the store refused, or did not answer.
        """
        changed: list[SnapshotName] = []
        problems: list[str] = []
        due: list[_Name] = []
        log: list[LogObject] = []
        async for catalogue in all_catalogues(self._store):
            due += [snapshot.name for snapshot in catalogue.snapshots]
            due += [part.name for part in catalogue.log]
            log += catalogue.log
            self._require_room(
                max((part.stored_bytes for part in catalogue.log), default=0)
            )
        listed = set(due)
        await self._change_all(due, log, progress, changed, problems)
        # The writer may have merged objects that were not changed yet.
        for folder in sorted({known.folder for known in listed}):
            log = await BackupStore(self._store).log(folder)
            due = [part.name for part in log if part.name not in listed]
            await self._change_all(due, log, progress, changed, problems)
        return [name.version for name in sorted(changed, reverse=True)], problems[::-1]

    async def _change_all(
        self,
        names: Sequence[_Name],
        log: Sequence[LogObject],
        progress: ShowProgress,
        changed: list[SnapshotName],
        problems: list[str],
    ) -> None:
        """Change the signed backups, and then the others if that is confirmed."""
        reader = self._fetcher.log
        for confirmed in (False, True):
            unsigned: list[_Name] = []
            wanted = set(names)
            ahead = reader.ahead([part for part in log if part.name in wanted])
            with progress("changing keys", len(names)) as show, ahead:
                for done, name in enumerate(names, 1):
                    try:
                        with suppress(ObjectMissing):  # merged or expired since
                            if isinstance(name, LogName):
                                await self._rekey_log(reader, name, confirmed=confirmed)
                            elif await self.rekey(name, confirmed=confirmed):
                                changed.append(name)
                    except _Unconfirmed:
                        unsigned.append(name)
                    except ArchiveError as error:
                        problems.append(self._describe(error))
                    show(done)
            names = unsigned
            if not names or not self._confirm(list(map(str, names))):
                break
        problems += map(_DECLINED.format, names)

    def _signs(self, wrapped: Sequence[WrappedKey]) -> bool:
        """Whether a backup with these data keys gets a signature."""
        return bool(self._keys.signing_key or (wrapped and self._keys.passphrase))

    def _require_room(self, size_bytes: int) -> None:
        """Raise `StoreError` unless the temporary directory has room for an object."""
        try:
            if size_bytes:
                require_room_beside(self._data_directory, gettempdir(), size_bytes)
        except NoRoom as error:
            raise StoreError(error.for_temporary_file()) from None

    async def sign_records(
        self, now: datetime, wait: Callable[[float], Awaitable[None]]
    ) -> list[str]:
        """
        Sign the store's restore claims and heartbeats with the current key, if other
        keys have signed them. Nothing else in them changes.

        A store cannot replace an object conditionally. So this waits until the next
        heartbeat is overdue, and skips one that has changed meanwhile.

        :param wait: sleeps for the given number of seconds.
        :return: one message for each object that could not be signed.
        :raises StoreError: the store refused, or did not answer.
        """
        names = (await outline_of(self._store)).sizes
        # A cluster's folder is the first two parts of a name.
        folders = {ClusterFolder.parse("/".join(name.split("/")[:2])) for name in names}
        heartbeats = {heartbeat_path(folder): folder for folder in folders if folder}
        claims = list(filter(RESTORE_CLAIM.fullmatch, names))
        to_sign = sorted([*heartbeats, *claims]) if self._keys.signing_key else []
        contents, unsigned = await self._read_records(to_sign)
        problems = list(unsigned.values())
        for name in sorted(contents.keys() - unsigned):
            try:
                document = parse_document(content := contents[name])
                document.pop("signature", None)
                signed = encode_signed(document, self._keys.signing_key)
                if signed == content:
                    continue
                if name in heartbeats:
                    heartbeat = decode_heartbeat(content, heartbeats[name], ())
                    age = max(0, (now - heartbeat.written_at).total_seconds())
                    overdue = (
                        min(heartbeat.interval or inf, LONG_INTERVAL) + STALL_SECONDS
                    )
                    if age < overdue:
                        await wait(overdue - age)
                if await read_document(self._store, name) == content:
                    await self._store.write(name, signed)
            except ObjectMissing:
                continue
            except ArchiveError as error:
                problems.append(str(error.about(name)))
        return problems

    async def _read_records(
        self, names: Sequence[str]
    ) -> tuple[dict[str, bytes], dict[str, str]]:
        """Return their contents, and why some of them may not be signed."""
        contents: dict[str, bytes] = {}
        unsigned: dict[str, str] = {}
        for name in names:
            try:
                with suppress(ObjectMissing):
                    content = contents[name] = await read_document(self._store, name)
                    check_signature(parse_document(content), self._keys.trusted_keys)
            except ArchiveError as error:
                unsigned[name] = self._describe(error.about(name))
        if unsigned and self._allow_unsigned and self._confirm(list(unsigned)):
            unsigned.clear()
        return contents, unsigned

    async def rekey(self, name: SnapshotName, *, confirmed: bool = True) -> bool:
        """
        Encrypt a snapshot's data key for the configured keys, and sign it and its mark.

        :param confirmed: whether it may be signed even if it is unsigned.
        :return: False if the snapshot gets no signature and is not encrypted for any
            recipient, although new ones are.
        :raises ArchiveError: none of our keys decrypts it, or TMPDIR has no room for
            it.
        :raises StoreError: the store refused, or did not answer.
        """
        backup = await self._fetcher.named(str(name))
        manifest = backup.manifest
        assert manifest is not None
        if not (confirmed or backup.signed) and self._signs(manifest.keys):
            if self._keys.recipients:  # its signature may only need the old passphrase
                self._fetcher.check_opens(backup)
            raise _Unconfirmed
        wraps = bool(manifest.keys and self._keys.recipients)
        if wraps:
            try:
                key = self._keys.opening_keys.unwrap(manifest.keys)
                manifest = evolve(manifest, keys=self._keys.wrap(key))
                if await self._is_weakened(name):
                    manifest = await self._encrypt_again(name, manifest, key)
            except ArchiveError as error:
                raise error.about(name.version) from None
        await self._write_manifest(name, manifest)
        if mark := await read_mark(self._store, name):
            await self._sign_mark(mark, confirmed=confirmed)
        return wraps or self._signs(manifest.keys) or not self._keys.recipients

    async def _sign_mark(self, mark: Mark, *, confirmed: bool) -> None:
        """Sign a mark again. A forged one would then release a kept snapshot."""
        subject = f"the mark of {mark.snapshot.version}"
        if mark.damage:
            raise ArchiveError(f"{subject} is unreadable: {mark.damage}")
        try:
            require_signature(mark.document, mark.wrapped, self._keys)
        except KeyMissing as error:
            if self._keys.signs and not self._allow_unsigned:
                raise error.about(subject) from None
            if self._keys.signs and not confirmed:
                raise _Unconfirmed from None
        renewed = evolve(mark, serial=mark.serial + 1).encode(self._keys)
        await self._store.write(mark.snapshot.mark, renewed)

    async def _write_manifest(self, name: SnapshotName, manifest: Manifest) -> None:
        keys = self._keys
        written = encode_manifest(manifest, keys.signing_key, keys.passphrase)
        await self._store.write(name.manifest, written)

    async def _is_weakened(self, name: SnapshotName) -> bool:
        if not any(phrase.weakened for phrase in self._keys.passphrases):
            return False
        return self._keys.is_weakened(await keys_in(self._store, name.snapshot))

    async def _encrypt_again(
        self, name: SnapshotName, manifest: Manifest, old_key: bytes
    ) -> Manifest:
        """
        Replace a snapshot by one with a new data key, and return its manifest.

        Meanwhile the stored manifest describes both, so an interruption does no harm.
        """
        key = secrets.token_bytes(KEY_BYTES)
        wrapped = self._keys.wrap(key)
        with TemporaryFile() as file:
            size = manifest.stored_bytes + MAX_MANIFEST_BYTES  # the header may grow
            try:
                require_room_beside(self._data_directory, gettempdir(), size)
                os.posix_fallocate(file.fileno(), 0, size)
            except OSError as error:
                await self._write_manifest(name, manifest)
                raise ArchiveError(
                    "it opens with the new keys, but was not encrypted again:"
                    f" {gettempdir()}: {error.strerror}: set TMPDIR to a directory on a"
                    " disk with more room, and repeat this command"
                ) from None

            def encrypt(reader: BlockingReader) -> Replacement:
                sealer = Sealer(key, wrapped)
                stored = check_stored(
                    pieces_of(reader), manifest.stored_bytes, manifest.stored_sha256
                )
                for chunk in unseal(ByteReader(stored), lambda _wrapped: old_key):
                    file.write(sealer.update(chunk))
                file.write(sealer.finish())
                file.truncate()
                file.seek(0)
                sha256 = hashlib.file_digest(file, "sha256").hexdigest()
                return Replacement(
                    stored_bytes=file.tell(), stored_sha256=sha256, keys=wrapped
                )

            replacement = await self._store.read(name.snapshot, encrypt)
            manifest = evolve(manifest, replacement=replacement)
            await self._write_manifest(name, manifest)
            await self._upload(name.snapshot, file)
        if await keys_in(self._store, name.snapshot) != wrapped:
            raise StoreError(
                f"{self._store.url} did not replace {name.version}: repeat this command"
            )
        return manifest.settled(wrapped)

    async def _rekey_log(
        self, reader: LogReader, name: LogName, *, confirmed: bool
    ) -> None:
        """
        Rewrite a change log object, with its data keys wrapped for the configured keys.

        The payloads stay as they are. For a command: it blocks on a temporary file.

        :raises ArchiveError: it is damaged, or none of our keys opens it.
        :raises StoreError: the store refused, or did not answer.
        """
        keys = self._keys
        wrap = cache(keys.wrap)
        with TemporaryFile() as file:

            def rewrite(segment: Segment) -> None:
                key = reader.data_key(segment) if keys.recipients else None
                wrapped = segment.header.keys
                asks = not confirmed and self._signs(wrapped)
                if asks and not examine(segment.document, wrapped, keys)[0]:
                    raise _Unconfirmed
                if key:
                    segment = segment.with_keys(wrap(key))
                file.writelines(segment.encode(keys.signing_key, keys.passphrase))

            await reader.read(name, rewrite)
            await self._upload(str(name), file)

    async def _upload(self, name: str, file: IO[bytes]) -> None:
        """Upload a whole file to the store. The file's position must be at its end."""
        size = file.tell()
        file.seek(0)
        if size <= BYTES_PER_CALL:  # one request in place of five
            await self._store.write(name, file.read())
            return
        async with completing(await self._store.upload(name, size)) as upload:
            for piece in pieces_of(file):
                await upload.write(piece)
