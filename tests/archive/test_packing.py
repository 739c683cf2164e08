"""Tests of `e2d.archive.packing`: into the stored form, and back."""

from __future__ import annotations

import bz2
import gzip
import hashlib
import io
import lzma
import tarfile
import zipfile
from collections.abc import Callable
from itertools import repeat
from random import Random

import zstandard

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive import packing
from e2d.archive.errors import ArchiveError
from e2d.archive.packing import (
    OpenedSnapshot,
    OpeningKeys,
    PackingStage,
    SnapshotPacker,
    check_stored,
)
from e2d.model import Revision
from e2d.pki.derived_keys import derive_original_key
from tests.archive.samples import DATABASE, ORIGINAL, REVISION, SNAPSHOT, pieces
from tests.options import slow
from tests.pki.samples import ca_key


class PackingTests(SynchronousTestCase):
    """`SnapshotPacker`."""

    def test_and_back(self) -> None:
        """A packed snapshot opens again, and its size and checksum are reported."""
        ways: list[tuple[Callable[[], PackingStage], ...]] = [
            (),
            (packing.zstd,),
            (packing.gzip,),
        ]
        for way in ways:
            for size in (100, 1000, len(SNAPSHOT)):
                packer = SnapshotPacker(
                    tuple(make() for make in way), Revision(REVISION)
                )
                stored = b"".join(map(packer.update, pieces(SNAPSHOT, size)))
                stored += packer.finish()
                digest = hashlib.sha256(stored).hexdigest()
                self.assertEqual(packer.stored_sha256, digest)
                self.assertEqual(packer.stored_bytes, len(stored))
                unpacked = OpenedSnapshot(iter(pieces(stored)), OpeningKeys())
                self.assertEqual(b"".join(unpacked), SNAPSHOT)


KEYS = OpeningKeys(original=(derive_original_key(ca_key()),))


def opened(content: bytes, keys: OpeningKeys = KEYS) -> bytes:
    """The snapshot in a stored object."""
    found = OpenedSnapshot(iter(pieces(content)), keys)
    whole = b"".join(found)
    assert found.revision == REVISION
    return whole


class OpenedTests(SynchronousTestCase):
    """`OpenedSnapshot`."""

    def refused(self, content: bytes, why: str = "") -> None:
        """The object is refused with a message that contains this text."""
        error = self.assertRaises(ArchiveError, opened, content)
        self.assertIn(why, str(error))

    def test_forms(self) -> None:
        """A snapshot opens however often, and with whatever, it was compressed."""
        zstd = zstandard.ZstdCompressor().compress(SNAPSHOT)
        for form in [SNAPSHOT, gzip.compress(SNAPSHOT), zstd, gzip.compress(zstd)]:
            self.assertEqual(opened(form), SNAPSHOT)

    def test_other_archives(self) -> None:
        """A snapshot in another kind of archive is refused with what unpacks it."""
        zipped, tarred = io.BytesIO(), io.BytesIO()
        with zipfile.ZipFile(zipped, "w") as archive:
            archive.writestr("snapshot.db", SNAPSHOT)
        with tarfile.open(fileobj=tarred, mode="w:gz") as tape:
            tape.addfile(tarfile.TarInfo("snapshot.db"))
        self.refused(zipped.getvalue(), "unzip")
        self.refused(tarred.getvalue(), "with tar -xf")
        self.refused(lzma.compress(SNAPSHOT), "with unxz")
        self.refused(bz2.compress(SNAPSHOT), "with bunzip2")

    def test_incompressible(self) -> None:
        """A compressed file is not taken for a database that begins like it."""
        database = DATABASE + Random(1).randbytes(100_000 // 512 * 512)
        snapshot = database + hashlib.sha256(database).digest()
        for level in (1, 3, 19):
            zstd = zstandard.ZstdCompressor(level).compressobj()
            self.assertEqual(opened(zstd.compress(snapshot) + zstd.flush()), snapshot)

    def test_without_checksum(self) -> None:
        """A copy of a database gets the checksum that etcd's tools need."""
        self.assertEqual(opened(DATABASE), SNAPSHOT)

    def test_original(self) -> None:
        """A snapshot that the original e2d sealed opens with its CA's key."""
        sealed = (ORIGINAL / "snapshot-gzip-encrypted").read_bytes()
        self.assertEqual(len(opened(sealed)) % 512, 32)

    def test_original_without_its_key(self) -> None:
        """Without the right CA's key, the message says that it is missing."""
        sealed = (ORIGINAL / "snapshot-gzip-encrypted").read_bytes()
        for keys in [(), (bytes(32),)]:
            error = self.assertRaises(
                ArchiveError, opened, sealed, OpeningKeys(original=keys)
            )
            self.assertIn("CA key", str(error))

    def test_original_damaged(self) -> None:
        """Each changed byte and each missing end of such a snapshot is noticed."""
        sealed = gzip.decompress((ORIGINAL / "snapshot-gzip-encrypted").read_bytes())
        for at in [*range(10, 60), *range(60, len(sealed), 997)]:
            changed = bytearray(sealed)
            changed[at] ^= 1
            self.refused(bytes(changed))
            self.refused(sealed[:at])

    def test_rest_of_an_older_file(self) -> None:
        """Bytes behind the end of a gzip file are ignored; the original left some."""
        shorter = gzip.compress(SNAPSHOT)
        self.assertEqual(opened(shorter + gzip.compress(SNAPSHOT)[-500:]), SNAPSHOT)

    def test_no_snapshot(self) -> None:
        """Other files are refused."""
        for content in [b"", b"x", b"hello" * 100, gzip.compress(b"hello" * 100)]:
            self.refused(content, "not an etcd snapshot")

    @slow
    def test_bomb(self) -> None:
        """A small file that unpacks to a huge one is refused without much memory."""
        self.refused(
            gzip.compress(gzip.compress(bytes(50_000_000))), "not an etcd snapshot"
        )

    def test_cut_off(self) -> None:
        """A snapshot that is cut off anywhere is refused."""
        for form in [SNAPSHOT, DATABASE, gzip.compress(SNAPSHOT)]:
            for at in range(0, len(form) - 1, 499):
                self.refused(form[:at])
        for missing in range(1, 32):
            self.refused(SNAPSHOT[:-missing], "truncated")


class StoredTests(SynchronousTestCase):
    """`check_stored`."""

    def test_compared(self) -> None:
        """An object that was changed or cut off anywhere does not pass."""
        digest = hashlib.sha256(SNAPSHOT).hexdigest()

        def whole(content: bytes) -> bytes:
            return b"".join(check_stored(iter(pieces(content)), len(SNAPSHOT), digest))

        self.assertEqual(whole(SNAPSHOT), SNAPSHOT)
        error = self.assertRaises(ArchiveError, whole, SNAPSHOT[:-1])
        self.assertIn("truncated", str(error))
        for other in [SNAPSHOT + b"x", b"x" + SNAPSHOT[1:]]:
            error = self.assertRaises(ArchiveError, whole, other)
            self.assertIn("SHA-256", str(error))

    def test_without_end(self) -> None:
        """No more is read than the manifest says."""
        endless = check_stored(repeat(bytes(1000)), 10_000, "ab" * 32)
        with self.assertRaises(ArchiveError):
            for _piece in endless:
                pass
