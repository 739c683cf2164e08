"""Passwords are compared as etcd compares them."""

from __future__ import annotations

import bcrypt

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.data.passwords import is_wrong_password
from e2d.interfaces import EtcdError


def user(password: str) -> bytes:
    """The entry of a user with this password."""
    hashed = bcrypt.hashpw(password.encode(), bcrypt.gensalt(4, b"2a"))
    return b"\n\x04root\x12<" + hashed


class PasswordTests(SynchronousTestCase):
    """`is_wrong_password`."""

    def test_long(self) -> None:
        """Exactly 72 bytes count."""
        self.assertFalse(is_wrong_password(user("ä" * 36), "ä" * 200))
        self.assertTrue(is_wrong_password(user("ä" * 36), "ä" * 35 + "ö"))

    def test_nul(self) -> None:
        """A NUL does not end a password."""
        self.assertFalse(is_wrong_password(user("a\0b"), "a\0b"))
        self.assertTrue(is_wrong_password(user("a\0b"), "a\0c"))

    def test_invalid_hash(self) -> None:
        """No password fits an invalid cost or salt."""
        self.assertTrue(is_wrong_password(user("a").replace(b"$04$", b"$03$"), "a"))
        self.assertTrue(is_wrong_password(b"$2a$04$" + b"z" * 53, "a"))

    def test_high_cost(self) -> None:
        """A hash that takes too long is refused."""
        with self.assertRaisesRegex(EtcdError, "cost 17"):
            is_wrong_password(user("a").replace(b"$04$", b"$17$"), "a")
