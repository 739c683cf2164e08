"""The forms in which an application may give its keys."""

from __future__ import annotations

import warnings
from base64 import b64encode, urlsafe_b64encode

from twisted.trial.unittest import SynchronousTestCase

from e2d.e2db import UsageError
from e2d.e2db.models.encryption import parse_keys

KEY = b"\xfb\xff" * 16
"""Its base64 has both characters in which the two alphabets differ."""


class KeyTests(SynchronousTestCase):
    """`parse_keys`."""

    def test_forms(self) -> None:
        """Raw bytes and both alphabets are read without a warning, as text or bytes."""
        encoded = [b64encode(KEY), urlsafe_b64encode(KEY) + b"\n"]
        given = [KEY, *encoded, *(each.decode() + "\xa0" for each in encoded)]
        with warnings.catch_warnings(action="error"):
            self.assertEqual(parse_keys(given), [KEY] * 5)

    def test_refused(self) -> None:
        """Anything else is refused with its position."""
        for wrong in ("hunter2", "é" * 44, "\udc80", b64encode(KEY[1:]), None, 7, []):
            error = self.assertRaises(UsageError, parse_keys, [KEY, wrong])
            self.assertIn("keys[1] is not 32 bytes", str(error))
