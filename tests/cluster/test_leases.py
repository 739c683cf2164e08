"""Tests of `e2d.cluster.leases`."""

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.leases import is_lock_key

LEASE = 0x0A4D8A1B2C3D4E5F


class LockKeyTests(SynchronousTestCase):
    """`is_lock_key`."""

    def test_recipe(self) -> None:
        """The ID may follow any prefix, and be padded or in capitals."""
        keys = (b"l/a4d8a1b2c3d4e5f", b"l-0a4d8a1b2c3d4e5f", b"lA4D8A1B2C3D4E5F")
        self.assertEqual([is_lock_key(key, LEASE) for key in keys], [True] * 3)

    def test_other_lease(self) -> None:
        """A copy of a lock's key is an ordinary key."""
        found = [is_lock_key(b"l/a4d8a1b2c3d4e5f", lease) for lease in (None, 0, 5)]
        self.assertEqual(found, [False] * 3)

    def test_short_id(self) -> None:
        """It counts only as the whole last part of the name."""
        keys = (b"l/1", b"l/0000000000000001", b"l/node1", b"l/10.0.0.1", b"l/21")
        found = [key for key in keys if is_lock_key(key, 1)]
        self.assertEqual(found, [b"l/1", b"l/0000000000000001"])
