"""Tests of `e2d.e2db.kv.ranges`."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.e2db.kv.ranges import complement, contains, intersection, union

KEYS = st.text("abc", max_size=2).map(str.encode)
PAIRS = st.lists(st.tuples(KEYS, KEYS), max_size=5)


class RangesTests(SynchronousTestCase):
    """Ranges are sets of keys."""

    @given(PAIRS, PAIRS, KEYS)
    def test_set_operations(self, first, second, key) -> None:
        """Union, complement and intersection have the keys that they should."""
        in_first, in_second = (
            any(start <= key < end for start, end in each) for each in (first, second)
        )
        self.assertEqual(in_first, contains(union(first), key))
        self.assertEqual(not in_first, contains(complement(union(first)), key))
        both = intersection(union(first), union(second))
        self.assertEqual(in_first and in_second, contains(both, key))
