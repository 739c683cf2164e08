"""Tests of `e2d.gossip.keys.messages`."""

from __future__ import annotations

import contextlib

from hypothesis import given
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.gossip.codec.arrays import pack
from e2d.gossip.codec.errors import PayloadError
from e2d.gossip.keys.messages import (
    TOPIC,
    KeyAnswer,
    KeyOperation,
    KeyRequest,
    pack_key_message,
    unpack_key_message,
)
from e2d.model import KeyChange, KeyName, NodeKeys, name_key

KEY = bytes(range(32))
OTHER = KeyName("0badcafe")


class KeyMessageTests(SynchronousTestCase):
    """Encoding and decoding."""

    def test_requests(self) -> None:
        """Each wish."""
        for wish in KeyOperation:
            request = KeyRequest(
                operation=wish,
                request_id=b"12345678",
                name=name_key(KEY),
                key=KEY if wish is KeyOperation.ADD else b"",
                old_name=OTHER if wish is KeyOperation.ADD else KeyName(""),
            )
            self.assertEqual(unpack_key_message(pack_key_message(request)), request)

    def test_answers(self) -> None:
        """With and without a change, and a refusal."""
        for change in (None, KeyChange(new=OTHER, old=name_key(KEY))):
            for refusal in ("", "not today"):
                answer = KeyAnswer(
                    request_id=b"12345678",
                    refusal=refusal,
                    keys=NodeKeys(names=(name_key(KEY), OTHER), change=change),
                )
                self.assertEqual(unpack_key_message(pack_key_message(answer)), answer)

    def test_another_topic(self) -> None:
        """Direct messages with another topic are ignored."""
        self.assertIsNone(unpack_key_message(pack(("weather", *[None] * 7))))

    def test_wrong(self) -> None:
        """Invalid messages about keys are refused."""
        good = [TOPIC, "ask", b"12345678", 1, "", b"", "", None]
        for place, value in (
            (1, "shout"),
            (2, b"1"),
            (3, 99),
            (3, True),
            (4, "XYZ"),
            (5, b"short"),
            (6, 7),
        ):
            wrong = good.copy()
            wrong[place] = value
            with self.assertRaises(PayloadError):
                unpack_key_message(pack(wrong))

    @given(st.binary(max_size=200) | st.lists(st.text(max_size=5)).map(pack))
    def test_anything(self, data: bytes) -> None:
        """Nothing but `PayloadError` comes of it."""
        with contextlib.suppress(PayloadError):
            unpack_key_message(data)
