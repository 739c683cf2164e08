"""Tests of `e2d.gossip.codec.direct_messages`: messages and sent queries."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.gossip.codec.arrays import pack
from e2d.gossip.codec.direct_messages import (
    MAX_MESSAGE_BYTES,
    is_direct_message,
    is_sent_query,
    message_fingerprint,
    pack_direct_message,
    pack_sent_query,
    unpack_direct_message,
    unpack_sent_query,
)
from e2d.gossip.codec.errors import PayloadError
from e2d.gossip.original.messages import OriginalStatus, StatusMessage, encode_status
from e2d.model import NodeName
from tests.gossip.samples import texts


class DirectMessageTests(SynchronousTestCase):
    """Messages with a sender and content."""

    @given(texts(), st.binary(max_size=100))
    def test_there_and_back(self, sender: str, content: bytes) -> None:
        """Decoding an encoded message gives the same message."""
        packed = pack_direct_message(NodeName(sender), content)
        self.assertTrue(is_direct_message(packed))
        self.assertEqual(unpack_direct_message(packed), (sender, content))

    def test_largest(self) -> None:
        """The longest message is accepted, and a longer one is refused."""
        name = NodeName("n" * 255)
        packed = pack_direct_message(name, bytes(MAX_MESSAGE_BYTES))
        self.assertEqual(unpack_direct_message(packed)[0], name)
        self.assertRaises(
            AssertionError, pack_direct_message, name, bytes(MAX_MESSAGE_BYTES + 1)
        )
        larger = pack(("n1", bytes(MAX_MESSAGE_BYTES + 2048)))
        self.assertRaises(PayloadError, unpack_direct_message, larger)

    def test_original(self) -> None:
        """The broadcast of an original is not a direct message."""
        status = StatusMessage(name="o1", status=OriginalStatus.RUNNING)
        self.assertFalse(is_direct_message(encode_status(status)))

    def test_malformed(self) -> None:
        """Values other than a name and bytes are refused."""
        for values in (("n1",), ("n1", "text"), (7, b"x"), ("", b"x")):
            self.assertRaises(PayloadError, unpack_direct_message, pack(values))

    @given(st.binary(max_size=200))
    def test_anything(self, payload: bytes) -> None:
        """Any bytes give a message or a `PayloadError`."""
        try:
            unpack_direct_message(payload)
        except PayloadError:
            return


class SentQueryTests(SynchronousTestCase):
    """Queries whether a message was sent."""

    def test_there_and_back(self) -> None:
        """A query is recognised, and contains the fingerprint."""
        content = pack_direct_message(NodeName("n1"), b"hello")
        fingerprint = message_fingerprint(content, NodeName("n2"))
        query = pack_sent_query(fingerprint)
        self.assertEqual((is_sent_query(query), is_sent_query(content)), (True, False))
        self.assertEqual(unpack_sent_query(query), fingerprint)

    def test_marks(self) -> None:
        """Each message to each node has its own fingerprint."""
        messages = [pack_direct_message(NodeName("n1"), each) for each in (b"x", b"y")]
        names = [NodeName("n2"), NodeName("n3")]
        fingerprints = {
            message_fingerprint(content, to) for content in messages for to in names
        }
        self.assertEqual(len(fingerprints), 4)

    def test_malformed(self) -> None:
        """A fingerprint with a wrong length is refused."""
        self.assertRaises(PayloadError, unpack_sent_query, pack_sent_query(b"x"))
