"""Tests of `e2d.undo.narrowing`."""

from hypothesis import given
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.rows import Selection
from e2d.undo.kubernetes.keys import Kubernetes
from e2d.undo.narrowing import bounds_of, narrowest

ALL = Selection(b"", is_prefix=True)
KEY = st.lists(st.sampled_from([b"/", b"a", b"0", b"1", b"\xff"]), max_size=5).map(
    b"".join
)


def prefix_of(*keys):
    """The suggestion among all keys, which must be a prefix."""
    found = narrowest(ALL, bounds_of(*keys))
    assert found.is_prefix
    return found.key


class NarrowestTests(SynchronousTestCase):
    """`narrowest`."""

    def test_prefix(self) -> None:
        """It need not end with a slash, but does not end within a number."""
        self.assertEqual(prefix_of(b"/orders/001", b"/orders/009"), b"/orders/")
        self.assertEqual(prefix_of(b"/app/eu-a", b"/app/eu-b"), b"/app/eu-")
        self.assertEqual(prefix_of(b"/t/42", b"/t/42/a"), b"/t/42")
        self.assertEqual(prefix_of(b"\xff\x00a", b"\xff\x00b"), b"\xff\x00")

    def test_one_key(self) -> None:
        """It is named itself, unless it is too long for a command."""
        self.assertEqual(narrowest(ALL, (b"/a1", b"/a1")), Selection(b"/a1", False))
        self.assertEqual(prefix_of(b"a" * 10**6), b"a" * 500)

    def test_table(self) -> None:
        """An e2db table is not split."""
        table = b"/e2db/shop/tables/Order/"
        self.assertEqual(prefix_of(table + b"rows/1"), table)

    def test_kubernetes(self) -> None:
        """A namespace stays a namespace."""
        shop = Kubernetes(b"/registry/", namespaces=(b"shop",))
        self.assertEqual(narrowest(shop, bounds_of(b"/registry/pods/shop/a")), shop)

    @given(KEY, st.lists(KEY, max_size=2), st.lists(KEY, max_size=3), KEY)
    def test_part(self, prefix, excluded, keys, other) -> None:
        """It has the keys, and none that was not selected. Its exclusions are valid."""
        selection = Selection(prefix, True, tuple(prefix + end for end in excluded))
        selected = [key for end in keys if selection.has(key := prefix + end)]
        found = narrowest(selection, bounds_of(*selected))
        self.assertTrue(all(map(found.has, selected)))
        self.assertTrue(selection.has(other) or not found.has(other))
        self.assertTrue(all(part.startswith(found.key) for part in found.excluded))
