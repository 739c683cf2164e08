"""Signatures of passphrases, and the backups whose secrets e2d 1.1.0 misread."""

import gzip
import hashlib
import json
from contextlib import redirect_stderr
from datetime import UTC, datetime
from io import StringIO
from itertools import chain
from pathlib import Path
from tempfile import TemporaryFile

from attrs import evolve

from twisted.python.components import proxyForInterface

import e2d.snapshots.writing.rekeying
from e2d.archive.errors import ArchiveError, KeyMissing
from e2d.archive.names import SnapshotName
from e2d.archive.recipients import Passphrase, _scrypt, parse_key
from e2d.cli.backups.access import _with_its_log
from e2d.cli.backups.options import Wanted
from e2d.cli.backups.reading import _with_mark
from e2d.config import HostFacts, load
from e2d.config.sections.certificates import NEXT_DIRECTORY
from e2d.interfaces import ISnapshotStore, StoreError
from e2d.snapshots.reading.choosing import Backup
from e2d.snapshots.reading.encryption_keys import (
    SnapshotKeys,
    _other_ca_keys,
    load_keys,
)
from e2d.snapshots.reading.protection import Weakness
from e2d.snapshots.restoring.drill.trial import Drill
from e2d.snapshots.restoring.fetching import SnapshotFetcher
from e2d.snapshots.stores.directory import DirectoryStore
from e2d.snapshots.writing.rekeying import Rekeyer
from simulation.snapshot_store import MemorySnapshotStore
from tests.archive.passphrases import lower_scrypt_cost
from tests.archive.private_keys import CURVE
from tests.archive.samples import DATABASE, SNAPSHOT
from tests.options import slow, thorough
from tests.snapshots.reading.protected import StoreCase
from tests.snapshots.saved import at_once
from tests.snapshots.writing.changes.logged import result

TYPED = b"correct horse\n"
SAME_LENGTH = "секрет\n".encode("cp1251")


class FailingStore(proxyForInterface(ISnapshotStore, "_store")):
    """Fails from one of its writes on."""

    writes_left = 0

    def _count(self):
        self.writes_left -= 1
        if self.writes_left < 0:
            raise StoreError("away")

    def write(self, *arguments):
        """See `ISnapshotStore`."""
        self._count()
        return self._store.write(*arguments)

    def upload(self, *arguments):
        """See `ISnapshotStore`."""
        self._count()
        return self._store.upload(*arguments)


class MisreadTests(StoreCase):
    """Old backups open with ``--unsigned`` and a warning, and ``rekey`` ends it."""

    def setUp(self) -> None:
        """The cost of a passphrase does not matter here."""
        lower_scrypt_cost(self)

    @thorough
    def test_typed_again(self) -> None:
        """After a rekey, the words alone are enough."""
        for name in ("mark", "utf-16"):
            self.use(name)
            self.assertEqual(self.verify(unsigned=True), [Weakness.MISREAD] * 2)
            self.assertEqual((self.rekey(unsigned=True), self.verify()), ([], []))
            self.secret.write_bytes(TYPED)
            self.assertEqual((self.verify(), self.backup.signed), ([], True))

    def test_encrypts_for_the_words(self) -> None:
        """A new backup is encrypted for the right reading alone."""
        self.use("mark")
        (wrapped,) = self.keys().wrap(bytes(32))
        self.assertTrue(Passphrase("correct horse", b"").opens([wrapped]))

    @thorough
    def test_same_length(self) -> None:
        """After a rekey, another passphrase opens not even the bare snapshot."""
        self.use("cp1251")
        self.assertEqual(self.verify(unsigned=True), [Weakness.MISREAD] * 2)
        before = self.open_alone()
        self.assertEqual((self.rekey(unsigned=True), self.verify()), ([], []))
        self.assertEqual(self.open_alone(), before)
        self.secret.write_bytes(SAME_LENGTH)
        self.assertRaises(KeyMissing, self.verify)
        self.assertRaises(KeyMissing, self.open_alone)

    @thorough
    def test_interrupted(self) -> None:
        """The backup is whole after each write, and a second rekey ends the job."""
        for writes in (1, 2):
            self.use("cp1251")
            old = self.replace_secret(TYPED)
            store = FailingStore(self.store)
            store.writes_left = writes
            self.assertRaises(StoreError, self.rekey, old, store=store, unsigned=True)
            self.verify(old, unsigned=True)
            self.assertEqual((self.rekey(old, unsigned=True), self.verify()), ([], []))
            self.open_alone()

    @slow
    def test_upload_without_effect(self) -> None:
        """A store's word is not enough to drop the old snapshot's key."""
        self.use("cp1251")
        store = FailingStore(self.store)
        store.writes_left = 99
        store.upload = lambda _name, size: self.store.upload("elsewhere", size)
        store.write = lambda name, content: self.store.write(
            "elsewhere" if name.endswith(".snap") else name, content
        )
        self.assertRaises(StoreError, self.rekey, store=store, unsigned=True)
        self.verify(unsigned=True)

    @slow
    def test_no_room(self) -> None:
        """All gets the new key, and a second rekey encrypts the snapshot again."""
        self.use("cp1251")
        old = self.replace_secret(TYPED)
        # Only the snapshot's file is on a full disk. The unsigned log is read first.
        logs = (TemporaryFile() for _ in self.root.rglob("*.log"))  # noqa: SIM115 - rekey closes them
        files = chain(logs, [open("/dev/full", "r+b")], iter(TemporaryFile, None))  # noqa: SIM115 - rekey closes it
        self.patch(e2d.snapshots.writing.rekeying, "TemporaryFile", lambda: next(files))
        problems = self.rekey(old, unsigned=True)
        self.assertIn("TMPDIR", problems[0])
        self.assertEqual((self.verify(), self.rekey(old)), ([], []))
        self.open_alone()

    def interrupt(self):
        """Stop a rekey before the snapshot's last manifest, and return its name."""
        self.verify(unsigned=True)
        name = SnapshotName.parse(self.backup.manifest.name)
        store, keys = FailingStore(self.store), self.keys()
        store.writes_left = 2
        rekeying = Rekeyer(store, SnapshotFetcher(store, keys, True), keys).rekey(name)
        self.assertRaises(StoreError, result, rekeying)
        return name

    @slow
    def test_drill(self) -> None:
        """A rekey just before a drill writes its mark is not undone."""
        self.use("plain")
        self.verify(unsigned=True)
        store = FailingStore(self.store)

        def write_late(*arguments):
            old = self.replace_secret(b"new\n")
            self.assertEqual(self.rekey(old, unsigned=True), [])
            return self.store.write(*arguments)

        store.write = write_late
        unused = dict.fromkeys(["clock", "tools", "free_room", "directory", "timeout"])
        drill = Drill(
            store=store, run_in_pool=at_once, keys=self.keys, quota_bytes=0, **unused
        )
        at = datetime(2026, 1, 1, tzinfo=UTC)
        self.assertEqual(
            (result(drill.mark(self.backup, at)), self.verify()), (None, [])
        )

    def test_users_after_interruption(self) -> None:
        """They are read from the new snapshot."""
        self.use("cp1251")
        fetcher = SnapshotFetcher(self.store, self.keys())
        self.assertIsNotNone(result(fetcher._auth_in(self.interrupt())))

    @slow
    def test_also_unsigned(self) -> None:
        """One weakness does not hide another."""
        self.use("mark")
        self.verify(unsigned=True)
        found = []
        fetcher = SnapshotFetcher(
            self.store,
            self.keys(),
            True,
            warn=lambda _, weakness: found.append(weakness),
        )
        result(fetcher.choose(None))
        self.assertEqual(found, [Weakness.UNSIGNED, Weakness.MISREAD])

    def test_log_is_not_listed(self) -> None:
        """A named snapshot is used alone then, with a warning."""

        async def refuse(*_arguments):
            raise StoreError("denied")

        self.use("plain")
        fetcher = SnapshotFetcher(self.store, self.keys(), True)
        backup = result(fetcher.choose(None))
        self.patch(DirectoryStore, "objects_below", refuse)
        with redirect_stderr(StringIO()) as said:
            result(_with_its_log(fetcher, backup, Wanted(None, None)))
        self.assertIn("denied", said.getvalue())

    def test_signs_with_the_words(self) -> None:
        """The misread key is only trusted, and a rekey makes it needless."""
        self.use("signed-mark")
        self.assertEqual(self.keys().signing_key, b"correct horse")
        self.assertEqual(self.verify(), [Weakness.MISREAD_SIGNER] * 2)
        self.assertEqual((self.rekey(), self.verify()), ([], []))
        self.secret.write_bytes(TYPED)
        self.assertEqual((self.verify(), self.backup.signed), ([], True))

    def test_compared_signing_key(self) -> None:
        """Nodes compare the misread key, as those of 1.6 do."""
        self.use("signed-mark")
        misread = "correct horse".encode("utf-8-sig")
        self.assertEqual(self.keys().configured, (misread.hex(),))

    def test_new_signing_key(self) -> None:
        """A passphrase of ``--key`` is no signing key, so it takes ``--unsigned``."""
        for name in ("signed-cp1251", "signed-mark"):
            self.use(name)
            old = self.replace_secret(TYPED)
            self.assertRaises(KeyMissing, self.verify, old)
            self.assertEqual((self.rekey(old, unsigned=True), self.verify()), ([], []))

    def test_pem_of_next_ca(self) -> None:
        """It is read like the current CA's key."""
        root = Path(self.mktemp()).absolute()
        (root / NEXT_DIRECTORY).mkdir(parents=True)
        (root / NEXT_DIRECTORY / "ca.key").write_text(CURVE[0].decode(), "utf-16")
        loaded = load("{}", source="test", host=HostFacts(host_ip="127.0.0.1"))
        configuration = evolve(loaded.configuration, ca_cert=str(root / "ca.crt"))
        self.assertEqual([pem for _, pem in _other_ca_keys(configuration)], [CURVE[0]])

    def test_only_signed(self) -> None:
        """A rekey without encryption leaves the keys of encrypted backups alone."""
        self.use("plain")
        self.settings = {"signingKeyFile": str(self.secret)}
        keys = self.keys()
        fetcher = SnapshotFetcher(self.store, keys, allow_unsigned=True)
        result(Rekeyer(self.store, fetcher, keys).rekey_all())
        self.assertEqual(self.verify(str(self.secret)), [])

    def test_pem(self) -> None:
        """An escrow key may have been through an editor."""
        self.use("plain")
        self.settings = {}
        for encoding in ("utf-8-sig", "utf-16"):
            self.secret.write_text(CURVE[0].decode(), encoding, newline="\r\n")
            (key,) = self.keys(str(self.secret)).opening_keys.keys
            self.assertEqual(key.name, parse_key(CURVE[0]).name)


class SignatureTests(StoreCase):
    """A node has only a passphrase."""

    def setUp(self) -> None:
        """The passphrase has signed the backups."""
        lower_scrypt_cost(self)
        self.use("plain", "passphrase-signed-1")

    @slow
    def test_signed(self) -> None:
        """The check needs no scrypt but that which decrypts."""
        _scrypt.cache_clear()
        self.assertEqual((self.verify(), self.backup.signed), ([], True))
        self.assertEqual(_scrypt.cache_info().misses, 1)

    def test_one_call_in_a_thread(self) -> None:
        """A rekey makes these checks for each snapshot."""
        calls = []
        fetcher = SnapshotFetcher(
            self.store, self.keys(), run_in_pool=lambda f: calls.append(f) or at_once(f)
        )
        name = self.snapshot.relative_to(self.root / "store").with_suffix("")
        backup = result(fetcher.named(str(name)))
        self.assertEqual((backup.signed, len(calls)), (True, 1))

    def test_drilled(self) -> None:
        """The mark of e2d 1.2 does not break the passphrase's signature."""
        self.edit(verified="drilled", verified_at="2026-01-01T00:00:00+00:00")
        self.assertEqual(self.verify(), [])

    def test_edited_manifest(self) -> None:
        """It is refused, and not signed again."""
        self.edit(cluster_name="other")
        self.assertIn("edited", str(self.assertRaises(ArchiveError, self.verify)))
        self.assertIn("edited", self.rekey()[0])

    def test_edited_log(self) -> None:
        """It is refused."""
        log = max(self.root.rglob("*.log"))
        log.write_bytes(log.read_bytes().replace(b'"began_at": "2', b'"began_at": "1'))
        self.assertIn("edited", str(self.assertRaises(ArchiveError, self.verify)))

    @slow
    def test_changed_passphrase(self) -> None:
        """The old one is asked for, and then checks the signature."""
        old = self.replace_secret(b"new\n")
        self.assertFalse(self.assertRaises(KeyMissing, self.verify).to_check)
        self.assertEqual((self.verify(old), self.backup.signed), ([], True))

    def test_signing_key(self) -> None:
        """A passphrase does not stand in for it."""
        self.settings["signingKey"] = "other"
        self.assertTrue(self.assertRaises(KeyMissing, self.verify).to_check)

    def test_older(self) -> None:
        """Backups of 1.1.0 need ``--unsigned``, also for the rekey that ends that."""
        self.use("plain")
        self.assertIn("--unsigned", self.rekey()[0])
        self.assertTrue(self.assertRaises(KeyMissing, self.verify).to_check)
        self.assertEqual(self.verify(unsigned=True), [Weakness.UNSIGNED] * 2)
        self.assertEqual((self.rekey(unsigned=True), self.verify()), ([], []))

    def test_forged_signature(self) -> None:
        """The field alone does not pass, with or without a key that decrypts."""
        for keys in ([], [Passphrase("forger", bytes(16)).wrap(bytes(32))]):
            self.edit(keys=keys)
            self.assertRaises(KeyMissing, self.verify)
            self.assertIn("run the same command", self.rekey()[0])

    def test_unsigned_log(self) -> None:
        """A signed snapshot does not vouch for the segments after it."""
        log = max(self.root.rglob("*.log"))
        field = b"passphrase_signature"
        log.write_bytes(log.read_bytes().replace(field, field.upper()))
        self.assertIn("--unsigned", self.rekey()[0])
        self.assertTrue(self.assertRaises(KeyMissing, self.verify).to_check)
        self.assertEqual(self.verify(unsigned=True), [Weakness.UNSIGNED])

    def test_unused_passphrase(self) -> None:
        """Without encryption it signs nothing, so it demands nothing."""
        self.use("plain")
        self.settings["encryption"] = False
        self.assertEqual(self.verify(), [])

    def test_file_without_manifest(self) -> None:
        """Removing the manifest evades no check. A file of another name needs none."""
        self.manifest.unlink()
        fetcher = SnapshotFetcher(self.store, self.keys(), warn=lambda *_: None)
        self.assertRaises(KeyMissing, result, fetcher.choose_file(self.snapshot.name))
        self.assertTrue(result(fetcher.choose_file("fetched.db")).copied)

    def test_unreadable_key(self) -> None:
        """A lost file does not end the demand, unless it is only a certificate."""
        lost = str(self.root / "lost")
        for settings, signs in (
            ({"snapshot": {"encryption": True, "passphraseFile": lost}}, True),
            ({"snapshot": {"signingKeyFile": lost}}, True),
            ({"snapshot": {"keyFiles": [lost]}}, True),
            ({"caCert": lost, "caKey": f"{lost}.key"}, True),
            ({"caCert": lost}, False),
        ):
            host = HostFacts(host_ip="127.0.0.1")
            loaded = load(json.dumps(settings), source="test", host=host)
            keys = load_keys(loaded.configuration, only_to_open=True)
            self.assertEqual(keys.signs, signs, settings)

    def test_only_a_given_key(self) -> None:
        """With ``--key`` alone, an unchecked backup warns, encrypted or not."""
        for name in ("plain", "signed-mark"):
            self.use(name)
            self.settings = {}
            found = self.verify(str(self.secret))
            self.assertEqual(found, [Weakness.UNSIGNED] * 2, name)

    def test_declined(self) -> None:
        """Only unsigned snapshots and logs are named, and they stay unsigned."""
        asked = []
        self.assertEqual((self.rekey(confirm=asked.extend), asked), ([], []))
        self.use("plain")
        problems = self.rekey(unsigned=True, confirm=asked.extend)
        stored = [*self.root.rglob("*.snap"), *self.root.rglob("*.log")]
        self.assertEqual({Path(name).stem for name in asked}, {p.stem for p in stored})
        self.assertEqual(len(problems), len(stored))
        self.assertEqual(self.verify(unsigned=True), [Weakness.UNSIGNED] * 2)

    def test_only_signed(self) -> None:
        """A snapshot that stays unencrypted counts as changed if it is signed."""
        encrypting = self.settings
        self.use("signed-mark")
        self.replace_secret(TYPED)
        self.settings |= encrypting
        keys = self.keys()
        rekeyer = Rekeyer(self.store, SnapshotFetcher(self.store, keys, True), keys)
        self.assertIn(self.snapshot.stem[-8:], result(rekeyer.rekey_all())[0])

    def test_unencrypted(self) -> None:
        """The warning says whether they are at least signed."""
        encrypting = self.settings
        self.use("signed-mark")
        self.replace_secret(TYPED)
        self.rekey(unsigned=True)
        self.settings |= encrypting
        self.assertEqual(self.verify(), [Weakness.UNENCRYPTED] * 2)
        self.settings = encrypting
        self.assertEqual(self.verify(unsigned=True), [Weakness.UNPROTECTED] * 2)
        self.settings = {}
        self.assertEqual(self.verify(), [])

    def test_only_said_to_be_encrypted(self) -> None:
        """Keys in a manifest do not make a plain snapshot pass for encrypted."""
        self.use("plain")
        plain = self.open_alone()
        self.snapshot.write_bytes(plain)
        digest = hashlib.sha256(plain).hexdigest()
        self.edit(stored_bytes=len(plain), stored_sha256=digest)
        error = self.assertRaises(ArchiveError, self.verify, unsigned=True)
        self.assertIn("not encrypted", str(error))


class ShowTests(StoreCase):
    """``e2d snapshot show``."""

    def test_unreadable_marks(self) -> None:
        """The manifest is shown, with a warning."""
        self.use("plain")
        self.verify(unsigned=True)
        fetcher = SnapshotFetcher(MemorySnapshotStore(), self.keys())
        fetcher.store.refusal = StoreError("denied")
        with redirect_stderr(StringIO()) as said:
            self.assertIs(result(_with_mark(None, fetcher, self.backup)), self.backup)
        self.assertIn("denied", said.getvalue())


class ChecksumTests(StoreCase):
    """Etcd's checksum at the end of a snapshot."""

    @slow
    def test_with_log(self) -> None:
        """A fetch checks it after the replay, even if the manifest matches."""
        self.use("mark")
        self.verify(unsigned=True)
        fetcher = SnapshotFetcher(self.store, self.keys(), True)
        output = self.root / "out"
        whole = self.open_alone()

        def fetch(content):
            self.snapshot.write_bytes(content)
            manifest = evolve(
                self.backup.manifest,
                keys=(),
                stored_bytes=len(content),
                stored_sha256=hashlib.sha256(content).hexdigest(),
            )
            backup = evolve(self.backup, manifest=manifest)
            result(fetcher.fetch(backup, str(output), lambda _done: None))

        for at in (4000, -33, -1):
            damaged = bytearray(whole)
            damaged[at] ^= 1
            with self.assertRaisesRegex(ArchiveError, "checksum does not match"):
                fetch(damaged)
            self.assertFalse(output.exists())
        fetch(whole)
        fetched = output.read_bytes()
        self.assertEqual(fetched[-32:], hashlib.sha256(fetched[:-32]).digest())

    def test_bare_database(self) -> None:
        """Only a file without any checksum causes a warning."""
        store = MemorySnapshotStore()
        found = []
        fetcher = SnapshotFetcher(
            store, SnapshotKeys(), warn=lambda _, weakness: found.append(weakness)
        )
        for content in (SNAPSHOT, gzip.compress(DATABASE), DATABASE):
            self.assertEqual(found, [])
            result(store.write("file", content))
            backup = Backup(title="file", object_name="file", manifest=None)
            result(fetcher.verify(backup, lambda _done: None))
        self.assertEqual(found, [Weakness.NO_CHECKSUM])
