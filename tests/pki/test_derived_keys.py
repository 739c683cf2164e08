"""Tests of `e2d.pki.derived_keys`."""

from __future__ import annotations

import gzip
import hmac

from cryptography.hazmat.primitives.asymmetric import ed25519, x25519
from cryptography.hazmat.primitives.ciphers import Cipher
from cryptography.hazmat.primitives.ciphers.algorithms import AES
from cryptography.hazmat.primitives.ciphers.modes import CTR
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)

from twisted.trial.unittest import SynchronousTestCase

from e2d.pki.derived_keys import CAKeyError, KeyUse, derive_key, derive_original_key
from tests.options import slow
from tests.pki.samples import FIXTURES, ca_key, curve_key


class DerivedKeyTests(SynchronousTestCase):
    """`derive_key`."""

    def test_vectors(self) -> None:
        """Derived keys never change, and equal those of openssl kdf."""
        self.assertEqual(
            "1f291d48b4088c7cd377b88828d15dddcea444e878bd3de7ca8c4f138fea23eb",
            derive_key(ca_key(), KeyUse.GOSSIP).hex(),
        )
        self.assertEqual(
            "18353ec25f507ed163b9f38e12f3b02cbf661ae688bdc3e7dcee4bf584bba2b7",
            derive_key(curve_key(), KeyUse.GOSSIP).hex(),
        )

    def test_ed25519(self) -> None:
        """Ed25519 keys work as well."""
        key = ed25519.Ed25519PrivateKey.from_private_bytes(bytes(range(1, 33)))
        pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        self.assertEqual(
            "18353ec25f507ed163b9f38e12f3b02cbf661ae688bdc3e7dcee4bf584bba2b7",
            derive_key(pem, KeyUse.GOSSIP).hex(),
        )

    @slow
    def test_forms_of_the_file(self) -> None:
        """A file that was converted gives the same key."""
        loaded = load_pem_private_key(ca_key(), None)
        converted = loaded.private_bytes(
            Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()
        )
        self.assertEqual(
            derive_key(ca_key(), KeyUse.GOSSIP), derive_key(converted, KeyUse.GOSSIP)
        )
        self.assertEqual(
            derive_key(curve_key(PrivateFormat.TraditionalOpenSSL), KeyUse.GOSSIP),
            derive_key(curve_key(), KeyUse.GOSSIP),
        )

    def test_not_the_originals(self) -> None:
        """The original's key, which it uses for everything, reveals no other."""
        self.assertNotEqual(
            derive_original_key(ca_key()), derive_key(ca_key(), KeyUse.GOSSIP)
        )

    def refused(self, pem: bytes) -> str:
        """Why no key can be derived."""
        return str(self.assertRaises(CAKeyError, derive_key, pem, KeyUse.GOSSIP))

    def test_refusals(self) -> None:
        """A file without such a key is refused in one line."""
        nothing = "no PEM private key"
        self.assertIn(nothing, self.refused(b""))
        self.assertIn(nothing, self.refused(ca_key()[:400]))
        encrypted = ed25519.Ed25519PrivateKey.generate().private_bytes(
            Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"secret")
        )
        self.assertIn("passphrase", self.refused(encrypted))
        other = x25519.X25519PrivateKey.generate().private_bytes(
            Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()
        )
        self.assertIn("unsupported type", self.refused(other))


class OriginalKeyTests(SynchronousTestCase):
    """`derive_original_key`."""

    def test_opens_a_snapshot(self) -> None:
        """The key opens, and authenticates, a snapshot that the original sealed."""
        key = derive_original_key(ca_key())
        snapshot = gzip.decompress((FIXTURES / "snapshot-gzip-encrypted").read_bytes())
        self.assertEqual(b"ENCRYPTED:", snapshot[:10])
        nonce, sealed, code = snapshot[13:29], snapshot[29:-32], snapshot[-32:]
        plain = Cipher(AES(key), CTR(nonce)).decryptor().update(sealed)
        self.assertEqual(24576, len(plain))
        self.assertEqual(code, hmac.digest(key, plain, "sha512_256"))

    def test_other_forms(self) -> None:
        """Other forms than PKCS #1 are refused, with the way to convert them."""
        for pem in (curve_key(), curve_key(PrivateFormat.TraditionalOpenSSL), b""):
            error = self.assertRaises(CAKeyError, derive_original_key, pem)
            self.assertIn("openssl rsa -traditional", str(error))

    def test_damaged(self) -> None:
        """A block that holds no key gives none."""
        damaged = ca_key().replace(b"M", b"N", 20)
        self.assertRaises(CAKeyError, derive_original_key, damaged)
