"""Tests of `e2d.snapshots.reading.encryption_keys`."""

from __future__ import annotations

import os
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
)

from twisted.internet.defer import maybeDeferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.errors import KeyMissing
from e2d.archive.recipients import Passphrase, parse_key
from e2d.config import HostFacts, load
from e2d.interfaces import StoreError
from e2d.snapshots.reading.compared_keys import ComparedKeys
from e2d.snapshots.reading.encryption_keys import SnapshotKeys, load_keys
from tests.archive.passphrases import lower_scrypt_cost
from tests.archive.private_keys import CURVE, RSA
from tests.pki.samples import ca_key


class KeyTests(SynchronousTestCase):
    """`load_keys`."""

    def setUp(self) -> None:
        """The cost of a passphrase does not matter here."""
        lower_scrypt_cost(self)

    def file(self, content: bytes) -> str:
        """Write a key file, and return its path."""
        path = Path(self.mktemp())
        path.write_bytes(content)
        return str(path)

    def loaded(self, text: str, *others: str, **how: bool) -> SnapshotKeys:
        """Load the keys of a configuration."""
        host = HostFacts(host_ip="10.0.0.9")
        made = load(text, source="test", host=host).configuration
        return load_keys(made, others, **how)

    def test_nothing(self) -> None:
        """Without keys, nothing is sealed or signed."""
        self.assertEqual(self.loaded("{}"), SnapshotKeys())

    def test_compared(self) -> None:
        """Nodes tell the same digest for the same contents, whatever the CA."""

        def told(key: str, content: bytes, ca: bytes = RSA[0]) -> tuple:
            path = self.file(ca)
            keys = f"encryption: true, {key}: {self.file(content)}"
            text = f"caCert: {path}\ncaKey: {path}\nsnapshot: {{{keys}}}"
            compared = ComparedKeys(lambda: self.loaded(text), maybeDeferred)
            self.successResultOf(compared.load())
            return compared.settings()

        for key in "passphraseFile", "keyFiles", "signingKeyFile":
            first = told(key, b"a" * 64)
            self.assertEqual(first, told(key, b"a" * 64 + b"\n", CURVE[0]))
            self.assertNotEqual(first, told(key, b"b" * 64))

    def test_ca(self) -> None:
        """The CA's key seals, signs, and opens what the original sealed."""
        path = self.file(ca_key())
        text = f"caCert: {path}\ncaKey: {path}\nsnapshot: {{encryption: %s}}"
        plain, sealed = self.loaded(text % "false"), self.loaded(text % "true")
        self.assertEqual((len(plain.recipients), len(sealed.recipients)), (0, 1))
        for keys in (plain, sealed):
            self.assertEqual(len(keys.signing_keys), 1)
            self.assertEqual(len(keys.opening_keys.original), 1)

    def test_ca_that_only_signs(self) -> None:
        """An Ed25519 key of a CA signs, but can't seal."""
        key = ed25519.Ed25519PrivateKey.generate().private_bytes(
            Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()
        )
        path = self.file(key)
        ca = f"caCert: {path}\ncaKey: {path}\nsnapshot:"
        keys = self.loaded(f"{ca} {{}}")
        self.assertEqual((len(keys.signing_keys), keys.opening_keys.keys), (1, ()))
        self.assertRaises(StoreError, self.loaded, f"{ca} {{encryption: on}}")
        others = f"{{encryption: on, keyFiles: {self.file(RSA[1])}}}"
        keys = self.loaded(f"{ca} {others}")
        self.assertEqual((len(keys.signing_keys), len(keys.recipients)), (1, 1))

    def test_escrow(self) -> None:
        """A public key seals, and its private key opens; no signature is needed."""
        text = f"snapshot: {{encryption: true, keyFiles: {self.file(RSA[1])}}}"
        keys = self.loaded(text, self.file(RSA[0]))
        self.assertEqual(len(keys.recipients), 1)
        self.assertEqual(len(keys.opening_keys.keys), 2)
        self.assertEqual(keys.signing_keys, ())

    def test_secrets_and_passphrases(self) -> None:
        """Snapshots are sealed for all configured keys."""
        secret, phrase = self.file(b"ab" * 32 + b"\n"), self.file(b"correct horse\n")
        named = f"keyFiles: {secret}, passphraseFile: {phrase}"
        keys = self.loaded(f"snapshot: {{encryption: on, {named}}}")
        self.assertEqual(len(keys.recipients), 2)
        self.assertEqual(len(keys.signing_keys), 1)

    def test_signing_key(self) -> None:
        """A signing key replaces the others, whose signatures are still accepted."""
        key = self.file(CURVE[0])
        text = f"snapshot: {{encryption: on, keyFiles: {key}, signingKey: s3cret}}"
        keys = self.loaded(text)
        self.assertEqual(keys.signing_keys[0], b"s3cret")
        self.assertEqual(len(keys.trusted_keys), 3)

    def test_missing(self) -> None:
        """The message names the file."""
        for content in [None, b"planted"]:
            path = "/nowhere/key" if content is None else self.file(content)
            text = f"snapshot: {{encryption: on, keyFiles: {path}}}"
            error = self.assertRaises(StoreError, self.loaded, text)
            self.assertIn(path, str(error))
            self.assertNotIn("planted", str(error))

    def test_pipe(self) -> None:
        """A pipe is refused in a configuration, but serves a command more than once."""
        reading, writing = os.pipe()
        self.addCleanup(os.close, reading)
        os.write(writing, b"correct horse\n")
        os.close(writing)
        path = f"/dev/fd/{reading}"
        text = f"snapshot: {{encryption: on, passphraseFile: {path}}}"
        error = self.assertRaises(StoreError, self.loaded, text)
        self.assertIn("not a regular file", str(error))
        for alone in (False, True):
            keys = self.loaded("kind: Configuration", path, alone=alone)
            self.assertEqual(len(keys.passphrases), 1)

    def test_lost(self) -> None:
        """To open a snapshot one key is enough, and configured files may be missing."""
        escrow = self.file(RSA[0])
        named = "keyFiles: /nowhere/escrow.pub, passphraseFile: /nowhere/words"
        text = (
            "caCert: /nowhere/ca.crt\ncaKey: /nowhere/ca.key\n"
            f"snapshot: {{encryption: on, signingKeyFile: /nowhere/signing, {named}}}"
        )
        self.assertRaises(StoreError, self.loaded, text, escrow)
        keys = self.loaded(text, escrow, only_to_open=True)
        self.assertEqual(len(keys.opening_keys.keys), 1)
        self.assertEqual(len(keys.missing), 4)
        self.assertEqual(keys.signing_keys, ())

    def test_proved(self) -> None:
        """A key that is given to be proved is the only one that is tried."""
        ca, phrase = self.file(ca_key()), self.file(b"correct horse\n")
        text = (
            f"caCert: {ca}\ncaKey: {ca}\n"
            f"snapshot: {{encryption: on, passphraseFile: {phrase}}}"
        )
        keys = self.loaded(text, self.file(RSA[0]), alone=True)
        names = [each.name for each in keys.opening_keys.keys]
        self.assertEqual(
            (names, keys.opening_keys.original), ([parse_key(RSA[0]).name], ())
        )
        self.assertEqual(len(keys.signing_keys), 1)

    def test_old_passphrase(self) -> None:
        """It opens beside the configured one, even if it looks like a secret."""
        new = self.file(b"new\n")
        text = f"snapshot: {{encryption: on, passphraseFile: {new}}}"
        for old in ("correct horse", "ab" * 32):
            keys = self.loaded(text, self.file(f"{old}\n".encode()), only_to_open=True)
            for words in (old, "new"):
                wrapped = Passphrase(words, bytes(16)).wrap(b"k" * 32)
                self.assertEqual(keys.opening_keys.unwrap([wrapped]), b"k" * 32)
            self.assertEqual(keys.recipients, (Passphrase("new", b""),))

    def test_secret_after_empty_line(self) -> None:
        """Such a file is no passphrase, and still a key."""
        keys = self.loaded(
            "snapshot: {}", self.file(b"\n" + b"ab" * 32), only_to_open=True
        )
        self.assertEqual(len(keys.opening_keys.keys), 1)

    def test_other_passphrase(self) -> None:
        """The message does not ask for what the node has."""
        keys = self.loaded(f"snapshot: {{passphraseFile: {self.file(b'new')}}}")
        wrapped = Passphrase("correct horse", bytes(16)).wrap(b"k" * 32)
        error = self.assertRaises(KeyMissing, keys.opening_keys.unwrap, [wrapped])
        self.assertTrue(error.reason.endswith("needs a different passphrase"))
        self.assertEqual(
            error.failure.cause.before_gap + error.failure.cause.nearest, ()
        )
        self.assertTrue(error.about("a").failure.cause.lacks_key)

    def test_named_twice(self) -> None:
        """A configured key still signs if it is also given on the command line."""
        path = self.file(ca_key())
        text = f"caCert: {path}\ncaKey: {path}"
        self.assertEqual(
            self.loaded(text, path).signing_keys, self.loaded(text).signing_keys
        )
