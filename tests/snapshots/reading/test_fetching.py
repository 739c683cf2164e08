"""Tests of `e2d.snapshots.restoring.fetching`, and of the choice of a backup."""

from __future__ import annotations

import hashlib
import json
import shutil
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import yaml

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.errors import ArchiveError
from e2d.archive.history import Point
from e2d.archive.manifest import decode_manifest, encode_manifest, heartbeat_path
from e2d.archive.names import SnapshotName
from e2d.config import HostFacts, load
from e2d.interfaces import ORIGINAL, StoreError
from e2d.snapshots.reading.encryption_keys import SnapshotKeys, load_keys
from e2d.snapshots.reading.outline import catalogue_in
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.stores.directory import DirectoryStore
from e2d.snapshots.writing.rekeying import Rekeyer
from tests.archive.passphrases import lower_scrypt_cost
from tests.archive.samples import DATABASE, SNAPSHOT
from tests.options import slow
from tests.snapshots.released import REVISIONS, unpack
from tests.snapshots.saved import at_once


class FetchingTestCase(SynchronousTestCase):
    """A store with snapshots of the first release."""

    _keys: SnapshotKeys | None = None

    def setUp(self) -> None:
        """Unpack the store."""
        lower_scrypt_cost(self)
        self.root = Path(self.mktemp()).absolute()
        self.root.mkdir()
        self.settings: Any = unpack(self.root)
        self.original = self.root / "etcd.gz"
        self.store = DirectoryStore(
            "file:///x/", str(self.root / "store"), str(self.original), at_once
        )

    def keys(self, *others: str, **changes: object) -> SnapshotKeys:
        """The keys of the configuration, with changed options of ``snapshot``."""
        if not others and not changes and self._keys is not None:
            return self._keys
        text = yaml.safe_dump(
            {**self.settings, "snapshot": {**self.settings["snapshot"], **changes}}
        )
        host = HostFacts(host_ip="127.0.0.1")
        made = load(text, source="test", host=host).configuration
        keys = load_keys(made, others)
        if not others and not changes:
            self._keys = keys
        return keys

    def done[T](self, work: Coroutine[Any, Any, T]) -> T:
        """The result of a coroutine."""
        return self.successResultOf(Deferred.fromCoroutine(work))

    def verified(
        self,
        version: str | None,
        keys: SnapshotKeys | None = None,
        *,
        unsigned: bool = False,
    ) -> int:
        """The revision of a snapshot, after verifying it."""
        fetcher = SnapshotFetcher(self.store, keys or self.keys(), unsigned)

        async def verify() -> int:
            backup = await fetcher.choose(version)
            return await fetcher.verify(backup, lambda _done: None)

        return self.done(verify())

    def versions(self) -> list[str]:
        """The versions of all snapshots, oldest first."""
        catalogue = self.done(catalogue_in(self.store))
        self.assertEqual((catalogue.unfinished, catalogue.unknown), ((), ()))
        return [each.name.version for each in catalogue.snapshots]

    def refused(self, why: str, work: Callable[[], object]) -> None:
        """A call fails with one line that contains this text."""
        with self.assertRaises(self.failureException) as caught:
            work()
        self.assertIn(why, str(caught.exception))


class ReleasedTests(FetchingTestCase):
    """Snapshots of the first release still open."""

    def test_whole(self) -> None:
        """All snapshots open, and the last one is the newest."""
        self.assertEqual([self.verified(each) for each in self.versions()], REVISIONS)
        self.assertEqual(self.verified(None), REVISIONS[-1])

    @slow
    def test_either_key(self) -> None:
        """Each recipient's key opens a sealed snapshot."""
        only_words = self.keys(keyFiles=[])
        # That release did not sign with the passphrase.
        self.assertEqual(self.verified(None, only_words, unsigned=True), REVISIONS[-1])
        only_key = self.keys(passphraseFile=None)
        self.assertEqual(self.verified(None, only_key), REVISIONS[-1])


class RefusedTests(FetchingTestCase):
    """Changed and foreign objects are refused."""

    def error(
        self,
        version: str | None,
        keys: SnapshotKeys | None = None,
        *,
        unsigned: bool = False,
    ) -> str:
        """The message of the refusal."""
        fetcher = SnapshotFetcher(self.store, keys or self.keys(), unsigned)

        async def fetch() -> None:
            backup = await fetcher.choose(version)
            await fetcher.fetch(backup, str(self.root / "out"), lambda _done: None)

        failure = self.failureResultOf(
            Deferred.fromCoroutine(fetch()), ArchiveError, StoreError
        )
        left = [each.name for each in self.root.iterdir() if "out" in each.name]
        self.assertEqual(left, [])
        return str(failure.value)

    def files(self, suffix: str) -> list[Path]:
        """The files of the snapshots, oldest first."""
        found = (self.root / "store").rglob(f"*{suffix}")
        return sorted(each for each in found if each.name != "head.json")

    def test_any_byte(self) -> None:
        """A change of any byte is noticed, and no file is written."""
        for version, path in zip(self.versions(), self.files(".snap"), strict=True):
            whole = path.read_bytes()
            for at in range(0, len(whole), max(1, len(whole) // 7)):
                path.write_bytes(whole[:at] + bytes([whole[at] ^ 1]) + whole[at + 1 :])
                self.assertIn(version, self.error(version))
            path.write_bytes(whole[:-1])
            self.assertIn("truncated", self.error(version))
            path.write_bytes(whole)

    def test_exchanged(self) -> None:
        """The data of another snapshot is noticed."""
        first, second = self.files(".snap")[:2]
        first.write_bytes(second.read_bytes())
        self.assertIn("truncated", self.error(self.versions()[0]))

    def test_set_back(self) -> None:
        """An old snapshot under the name of the newest is noticed."""
        for suffix in [".snap", ".json"]:
            old, *_, new = self.files(suffix)
            new.write_bytes(old.read_bytes())
        self.assertIn("belongs to another", self.error(None))

    def test_other_content(self) -> None:
        """The content is compared with the manifest, even if that is not signed."""
        path = self.files(".json")[-1]
        document = json.loads(path.read_bytes())
        for key in ["revision", "snapshot_bytes"]:
            path.write_text(json.dumps({**document, key: document[key] - 1}))
            self.assertIn("match its manifest", self.error(None, unsigned=True))

    def test_edited(self) -> None:
        """An edited manifest is noticed by its signature."""
        path = self.files(".json")[-1]
        document = json.loads(path.read_bytes())
        path.write_text(json.dumps({**document, "revision": 99}))
        self.assertIn("matches no key", self.error(None))

    def sign_anew(self, key: bytes | None) -> Path:
        """Write the newest manifest as this version does."""
        path = self.files(".json")[-1]
        path.write_bytes(encode_manifest(decode_manifest(path.read_bytes(), ()), key))
        return path

    def test_edited_under_our_key(self) -> None:
        """A manifest that names our key as its signer is refused even if unsigned."""
        path = self.sign_anew(self.keys().signing_key)
        document = json.loads(path.read_bytes())
        path.write_text(json.dumps({**document, "cluster_name": "other"}))
        for said in (self.error(None), self.error(None, unsigned=True)):
            self.assertIn("was edited", said)
            self.assertNotIn("--unsigned", said)

    def test_signed_by_a_lost_key(self) -> None:
        """It is not called edited, and all options that it needs are named at once."""
        self.sign_anew(b"lost")
        self.assertNotIn("edited", self.error(None))
        self.assertIn("the same command with --unsigned", self.error(None))
        new_ca = SnapshotKeys(signing_keys=(b"new",), trusted_keys=(b"new",))
        self.assertIn("with --key KEYFILE --unsigned", self.error(None, new_ca))

    def test_not_signed(self) -> None:
        """With a signing key, unsigned manifests are refused unless allowed."""
        version = self.versions()[0]
        path = self.files(".json")[0]
        document = json.loads(path.read_bytes())
        document.pop("signature", None)
        path.write_text(json.dumps(document))
        self.assertIn("not signed", self.error(version))
        fetcher = SnapshotFetcher(self.store, self.keys(), True)
        backup = self.done(fetcher.choose(version))
        revision = self.done(fetcher.verify(backup, lambda _done: None))
        self.assertEqual(revision, REVISIONS[0])

    def test_whether_signed(self) -> None:
        """A backup says whether one of our keys signed it."""
        nobody, signer = SnapshotKeys(), self.keys()
        for keys, signed in [(nobody, False), (signer, True)]:
            backup = self.done(SnapshotFetcher(self.store, keys).choose(None))
            self.assertIs(backup.signed, signed)

    def test_wrong_key(self) -> None:
        """The message names the recipients, and the keys that we have."""
        (self.root / "other").write_text("ab" * 32)
        other = self.keys(keyFiles=str(self.root / "other"), passphraseFile=None)
        said = self.error(None, SnapshotKeys(opening_keys=other.opening_keys))
        self.assertIn("a passphrase", said)
        self.assertIn("secret ", said)

    def test_no_such_version(self) -> None:
        """An unknown version is refused, and not replaced by another."""
        self.assertIn("there is no snapshot 'beef'", self.error("beef"))


class FetchedTests(FetchingTestCase):
    """Fetched files."""

    def test_original(self) -> None:
        """The original's snapshot is fetched by its name, and gets a checksum."""
        self.original.write_bytes(DATABASE)
        output = self.root / "out"
        fetcher = SnapshotFetcher(self.store, SnapshotKeys())
        backup = self.done(fetcher.choose(ORIGINAL))
        self.done(fetcher.fetch(backup, str(output), lambda _done: None))
        self.assertEqual(output.read_bytes(), SNAPSHOT)

    def test_file_that_exists(self) -> None:
        """Existing files are not overwritten."""
        output = self.root / "out"
        output.write_text("kept")
        fetcher = SnapshotFetcher(self.store, self.keys())
        backup = self.done(fetcher.choose(None))
        fetching = fetcher.fetch(backup, str(output), lambda _done: None)
        error = self.failureResultOf(Deferred.fromCoroutine(fetching), StoreError)
        self.assertIn("exists", str(error.value))
        self.assertEqual(output.read_text(), "kept")

    def test_no_file(self) -> None:
        """The message says what is wrong with the output path."""
        self.original.write_bytes(DATABASE)
        fetcher = SnapshotFetcher(self.store, SnapshotKeys())
        backup = self.done(fetcher.choose(ORIGINAL))
        for output, why in [
            (str(self.root / "no/out"), "no such directory"),
            (str(self.original / "out"), "no such directory"),
            (f"{self.root}/new/", "not a file name"),
            ("", "not a file name"),
        ]:
            fetching = fetcher.fetch(backup, output, lambda _done: None)
            error = self.failureResultOf(Deferred.fromCoroutine(fetching), StoreError)
            self.assertIn(why, str(error.value))

    def test_rekeyed(self) -> None:
        """New keys open old snapshots after rekeying, which changes no data."""
        (self.root / "new").write_text("ab" * 32)
        before = self.digests()
        new = str(self.root / "new")
        both = self.keys(str(self.root / "ca.key"), keyFiles=new)
        rekeyer = Rekeyer(self.store, SnapshotFetcher(self.store, both), both)
        names = [each.name for each in self.done(catalogue_in(self.store)).snapshots]
        changed = [self.done(rekeyer.rekey(each)) for each in names]
        self.assertEqual(changed, [True] * 4)  # three are only signed
        self.assertEqual(self.digests(), before)
        only_new = self.keys(keyFiles=new, passphraseFile=None)
        self.assertEqual(self.verified(None, only_new), REVISIONS[-1])
        self.assertEqual(self.copied(names[-1], only_new), REVISIONS[-1])

    def copied(self, name: SnapshotName, keys: SnapshotKeys) -> int:
        """The revision of a snapshot that was copied, with its manifest."""
        copies = self.root / "copies"
        copies.mkdir()
        for each in [name.snapshot, name.manifest]:
            shutil.copy(self.root / "store" / each, copies)
        store = DirectoryStore("copies", str(copies), None, at_once)
        fetcher = SnapshotFetcher(store, keys)
        backup = self.done(fetcher.choose_file(name.snapshot.rpartition("/")[2]))
        return self.done(fetcher.verify(backup, lambda _done: None))

    def digests(self) -> list[str]:
        """The checksums of all data objects."""
        paths = sorted((self.root / "store").rglob("*.snap"))
        return [hashlib.sha256(path.read_bytes()).hexdigest() for path in paths]


class UnreadHeartbeatTests(FetchingTestCase):
    """Only the heartbeat tells whether a clone has written to the same log."""

    def test_warning(self) -> None:
        """The backup can be used, and says which check is missing."""
        name = self.done(catalogue_in(self.store)).snapshots[-1].name
        point = Point(base=name, revision=REVISIONS[-1], newest=REVISIONS[-1])
        fetcher = SnapshotFetcher(self.store, self.keys())
        self.assertFalse(self.done(fetcher.up_to(point)).warning)
        heartbeat = self.root / "store" / heartbeat_path(name.folder)
        heartbeat.unlink(missing_ok=True)
        heartbeat.symlink_to(heartbeat)
        self.assertIn("cannot check", str(self.done(fetcher.up_to(point)).warning))
