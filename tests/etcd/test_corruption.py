"""
Tests of `e2d.etcd.corruption`.

``tests.system.clusters.test_repair_advice`` damages real data.
"""

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.corruption import compare

GOOD, BAD = (1, 7), (2, 7)


def text(*hashes):
    """The finding for the members a, b, c and so on."""
    return compare(dict(zip("abcde", hashes, strict=False)))


class CompareTests(SynchronousTestCase):
    """A member is named only against a majority."""

    def test_majority(self):
        """The one that differs is named, wherever it stands."""
        named = "the keys of a differ from those of b, c, which agree"
        self.assertEqual(text(BAD, GOOD, GOOD).replace(" and", ","), named)

    def test_no_majority(self):
        """Members without a hash count among all."""
        self.assertIn(
            "no majority agrees (no comparable hash from c)", text(GOOD, BAD, None)
        )
        self.assertIn("no majority", text(GOOD, GOOD, BAD, None, None))

    def test_same(self):
        """The damaged member may have been stopped already."""
        self.assertIn(
            "have the same keys (no comparable hash from c)", text(GOOD, GOOD, None)
        )

    def test_not_comparable(self):
        """Hashes from different compactions differ anyway."""
        self.assertIn("no comparable hash from c", text(GOOD, GOOD, (2, 8)))
        self.assertIn("cannot be compared", text(GOOD))
