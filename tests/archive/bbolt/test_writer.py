"""Tests of `e2d.archive.bbolt.writer`."""

from random import Random

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.bbolt.layout import BRANCH_PAGE, PAGE
from tests.archive.bbolt.databases import appended, checked, rows_after, rows_of
from tests.archive.samples import DATABASE
from tests.options import slow


class WriterTests(SynchronousTestCase):
    """`BboltWriter`."""

    @slow
    def test_again_and_again(self) -> None:
        """Each result is a sound tree, with all rows and the other buckets."""
        random, content, expected = Random(1), DATABASE, rows_of(DATABASE)
        for count in (0, 1, 3, 200, 1, 3000, 2, 500):
            new = rows_after(expected, count, lambda: random.choice([0, 80, 9000]))
            content, expected = appended(content, new), expected + new
            self.assertTrue(rows_of(content) == expected, count)
            checked(content)
        self.assertEqual(rows_of(content, b"members"), rows_of(DATABASE, b"members"))

    def test_no_lonely_child(self) -> None:
        """A branch with one child makes bbolt panic. These counts nearly fill one."""
        old = rows_of(DATABASE)
        for count in range(110, 130):
            content = appended(DATABASE, rows_after(old, count, lambda: 3000))
            pages = range(len(DATABASE), len(content), 4096)
            headers = [PAGE.unpack_from(content, at) for at in pages]
            children = [each[2] for each in headers if each[1] == BRANCH_PAGE]
            self.assertGreaterEqual(min(children), 2, count)
