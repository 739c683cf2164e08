"""Tests of `e2d.archive.sealing` and `e2d.archive.recipients`."""

from __future__ import annotations

from cryptography.hazmat.primitives.asymmetric import ed25519, rsa
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
)

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.errors import ArchiveError
from e2d.archive.recipients import (
    BadKey,
    Key,
    Passphrase,
    PublicKey,
    parse_key,
    unwrap_key,
)
from e2d.archive.sealing import CHUNK_BYTES, ByteReader, Sealer, unseal
from tests.archive.passphrases import lower_scrypt_cost
from tests.archive.private_keys import CURVE, RSA, pem
from tests.archive.samples import pieces
from tests.options import slow

KEY = bytes(range(32))
SECRET = parse_key(b"%064x" % 1234)


def sealed(content: bytes, *keys: Key) -> bytes:
    """Seal content for some keys."""
    sealing = Sealer(KEY, [each.wrap(KEY) for each in keys or (SECRET,)])
    return b"".join([*map(sealing.update, pieces(content, 70_000)), sealing.finish()])


def unsealed(content: bytes, *keys: Key) -> bytes:
    """Open sealed content with some keys."""
    source = ByteReader(iter(pieces(content, 50_000)))
    return b"".join(
        unseal(source, lambda wrapped: unwrap_key(wrapped, keys or (SECRET,)))
    )


class SealingTests(SynchronousTestCase):
    """`Sealer`, `unseal`."""

    @slow
    def test_and_back(self) -> None:
        """Content of any length opens again, including full chunks and none at all."""
        for size in [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 700_000]:
            content = bytes(index % 251 for index in range(size))
            self.assertEqual(unsealed(sealed(content)), content)

    @slow
    def test_any_byte(self) -> None:
        """Each changed byte is noticed."""
        whole = sealed(b"x" * 2000)
        for at in range(len(whole)):
            changed = bytearray(whole)
            changed[at] ^= 1
            with self.assertRaises(ArchiveError):
                unsealed(bytes(changed))

    def test_chunks(self) -> None:
        """Missing, swapped, repeated and foreign chunks are noticed."""
        chunk = CHUNK_BYTES + 16
        whole = sealed(b"a" * CHUNK_BYTES + b"b" * CHUNK_BYTES + b"c" * CHUNK_BYTES)
        head, first = whole[: -3 * chunk], whole[-3 * chunk : -2 * chunk]
        second, third = whole[-2 * chunk : -chunk], whole[-chunk:]
        other = sealed(b"a" * CHUNK_BYTES * 3, SECRET, SECRET)[-3 * chunk : -2 * chunk]
        for order in [
            [first, second],
            [first, third],
            [second, first, third],
            [first, first, second, third],
            [first, second, third, third],
            [other, second, third],
            [],
        ]:
            with self.assertRaises(ArchiveError):
                unsealed(head + b"".join(order))
        self.assertEqual(len(unsealed(head + first + second + third)), 3 * CHUNK_BYTES)

    def test_cut_off(self) -> None:
        """Each missing end is noticed."""
        whole = sealed(b"x" * 300_000)
        for at in [*range(400), *range(400, len(whole), 9973), len(whole) - 1]:
            with self.assertRaises(ArchiveError):
                unsealed(whole[:at])


class RecipientTests(SynchronousTestCase):
    """Each kind of key wraps and unwraps data keys."""

    def test_pairs(self) -> None:
        """A public key seals, and only its private key opens."""
        for private, public in [RSA, CURVE]:
            whole = sealed(b"x", parse_key(public))
            self.assertEqual(unsealed(whole, parse_key(private)), b"x")
            error = self.assertRaises(
                ArchiveError, unsealed, whole, parse_key(public), SECRET
            )
            self.assertIn(parse_key(private).name, str(error))

    def test_several_in_a_file(self) -> None:
        """A key is found among other blocks of ``openssl ecparam -genkey``."""
        before = b"-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n"
        before += before.replace(b"BEGIN", b"END").partition(b"\n")[0] + b"\n"
        self.assertEqual(parse_key(before + CURVE[0]).name, parse_key(CURVE[0]).name)

    def test_several(self) -> None:
        """Each of several recipients can open a backup by itself."""
        phrase = Passphrase("correct horse", bytes(16))
        both = [parse_key(RSA[0]), SECRET, phrase]
        whole = sealed(b"x", *both)
        for each in both:
            self.assertEqual(unsealed(whole, each), b"x")

    @slow
    def test_passphrase(self) -> None:
        """The passphrase is enough to open a backup on another machine."""
        whole = sealed(b"x", Passphrase("correct horse", bytes(16)))
        self.assertEqual(unsealed(whole, Passphrase("correct horse", b"1" * 16)), b"x")
        with self.assertRaises(ArchiveError):
            unsealed(whole, Passphrase("battery staple", bytes(16)))

    def test_passphrase_that_takes_for_ever(self) -> None:
        """A hostile backup can't demand too much memory or time."""
        lower_scrypt_cost(self)
        asked = {**Passphrase("x", bytes(16)).wrap(KEY), "n": 1 << 30}
        self.assertIsNone(Passphrase("x", bytes(16)).unwrap(asked))
        often = [{"kind": "scrypt", "n": 1 << 17, "r": 8, "p": 8, "salt": ""}] * 1000
        with self.assertRaises(ArchiveError):
            unwrap_key(often, [Passphrase("x", bytes(16))])

    def test_strange_files(self) -> None:
        """The message says what a key file may hold, and reveals nothing of it."""
        small = pem(rsa.generate_private_key(65537, 1024))[0]  # noqa: S505 - refused
        signing = ed25519.Ed25519PrivateKey.generate().private_bytes(
            Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()
        )
        cut = RSA[0][:300]
        for content in [b"", b"planted", b"\xff" * 32, small, signing, cut]:
            error = self.assertRaises(BadKey, parse_key, content)
            self.assertNotIn("planted", str(error))

    def test_public_half_opens_nothing(self) -> None:
        """A public key does not unwrap what it has wrapped."""
        key = parse_key(RSA[1])
        assert isinstance(key, PublicKey)
        self.assertIsNone(key.unwrap(key.wrap(KEY)))
