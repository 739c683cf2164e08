"""What the daemon does to keep its memory small."""

import gc
import linecache
import weakref

from attrs import frozen

from twisted.trial.unittest import SynchronousTestCase

from e2d.tap.footprint import clean_up_after_start


class CleanUpTests(SynchronousTestCase):
    """`clean_up_after_start`."""

    def test_frees_what_attrs_leaves(self) -> None:
        """Generated source and discarded classes are freed, and the collector runs."""
        self.addCleanup(gc.enable)
        gc.disable()

        class Point:
            x: int

        discarded = weakref.ref(Point)
        source = frozen(Point).__init__.__code__.co_filename
        del Point
        self.assertIn(source, linecache.cache)
        clean_up_after_start()
        self.assertNotIn(source, linecache.cache)
        self.assertIsNone(discarded())
        self.assertTrue(gc.isenabled())
