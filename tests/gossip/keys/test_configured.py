"""Tests of `e2d.gossip.keys.configured`."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.config.secret import Secret
from e2d.config.sections.gossip import GossipCompatibility
from e2d.gossip.keys.configured import RingKeyError, configured_keys
from tests.config.loading import loaded
from tests.pki.samples import ca_key, curve_key

RING = loaded("gossipAddr: 10.0.0.1:7980").gossip_ring
ORIGINAL = evolve(RING, compat=GossipCompatibility.ORIGINAL)
ORIGINAL_0_4 = evolve(RING, compat=GossipCompatibility.ORIGINAL_0_4)

_DERIVED = "1f291d48b4088c7cd377b88828d15dddcea444e878bd3de7ca8c4f138fea23eb"
_ORIGINALS = "40c20c70407f7855d6cecf96c8c87eaa8e7eb52b1abc70a1addc3a0ca8377be5"


class OwnRingTests(SynchronousTestCase):
    """A ring without nodes of the original."""

    def test_derived(self) -> None:
        """
        The key follows from the CA's, for gossip alone.

        The original has one key for everything.
        """
        (key,) = configured_keys(RING, ca_key=ca_key(), keys_file=None)
        self.assertEqual(_DERIVED, key.hex())

    def test_configured(self) -> None:
        """Keys that are configured count instead, in their order and either form."""
        ring = evolve(
            RING,
            keys=(
                Secret("MDEyMzQ1Njc4OWFiY2RlZg=="),
                Secret("ffffffffffffffffffffffffffffffff"),
            ),
        )
        self.assertEqual(
            (b"0123456789abcdef", b"\xff" * 16),
            configured_keys(ring, ca_key=ca_key(), keys_file=None),
        )

    def test_file(self) -> None:
        """The keys in a file also replace the one from the CA."""
        content = "# since May\nMDEyMzQ1Njc4OWFiY2RlZg==\n\n" + "ff" * 32 + "\n"
        self.assertEqual(
            (b"0123456789abcdef", b"\xff" * 32),
            configured_keys(RING, ca_key=ca_key(), keys_file=content),
        )

    def test_none(self) -> None:
        """Without configured keys there are none, and never a well-known one."""
        self.assertEqual((), configured_keys(RING, ca_key=None, keys_file=None))

    def test_broken_file(self) -> None:
        """The error for an invalid file names it and the line, without the content."""
        ring = evolve(RING, keys_file="/etc/e2d/ring")
        for content, problem in (
            ("", "the file has no key"),
            ("planted", "line 1: a key must be base64 or hexadecimal"),
            ("#\ncGxhbnRlZA==", "line 2: a key must be 16, 24 or 32 bytes, not 7"),
        ):
            error = self.assertRaises(
                RingKeyError, configured_keys, ring, ca_key=None, keys_file=content
            )
            self.assertEqual(f"gossip.keysFile /etc/e2d/ring: {problem}", str(error))

    def test_broken_ca_key(self) -> None:
        """The error for an unusable CA key names it."""
        error = self.assertRaises(
            RingKeyError, configured_keys, RING, ca_key=b"planted", keys_file=None
        )
        self.assertRegex(str(error), "^caKey: .*no PEM private key")


class MixedRingTests(SynchronousTestCase):
    """A ring with nodes of the original."""

    def test_derived(self) -> None:
        """Either line's key is the one that it derives from the CA's."""
        for ring in (ORIGINAL, ORIGINAL_0_4):
            (key,) = configured_keys(ring, ca_key=ca_key(), keys_file=None)
            self.assertEqual(_ORIGINALS, key.hex())

    def test_no_ca(self) -> None:
        """Without a CA the 1.0 line has a key of zeros, and 0.4 has none."""
        self.assertEqual(
            (bytes(32),), configured_keys(ORIGINAL, ca_key=None, keys_file=None)
        )
        self.assertEqual((), configured_keys(ORIGINAL_0_4, ca_key=None, keys_file=None))

    def test_configured(self) -> None:
        """A node without the CA's key is given the ring's."""
        keys = configured_keys(ORIGINAL, ca_key=None, keys_file=_ORIGINALS)
        self.assertEqual((bytes.fromhex(_ORIGINALS),), keys)

    def test_other_ca_key(self) -> None:
        """A CA's key that the original does not take is refused."""
        error = self.assertRaises(
            RingKeyError, configured_keys, ORIGINAL, ca_key=curve_key(), keys_file=None
        )
        self.assertIn("PKCS #1", str(error))
