"""Tests of `e2d.api.page.graphs`."""

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.status.performance import Sample
from tests.api.page.samples import HEALTHY
from tests.api.page.shown import Shown, before


def page(writes):
    """The page of a node with these writes a second, by their ages."""
    samples = tuple(
        Sample(
            at=before(age),
            writes_per_second=rate,
            sync_seconds=0.4,
            database_bytes=2000,
        )
        for age, rate in writes.items()
    )
    return Shown(evolve(HEALTHY, samples=samples))


def line(writes):
    """The path in its first graph."""
    found = [attributes for _, attributes in page(writes).elements]
    place = next(n for n, each in enumerate(found) if "preserveaspectratio" in each)
    return found[place + 1]["d"]


class GraphTests(SynchronousTestCase):
    """The lines, and their captions."""

    def test_captions(self):
        """They have the present value and the peak."""
        self.assertEqual(
            page({20: 1200, 5: 5.5})["figcaption"],
            "Puts and deletes 5.5/s peak 1,200/s Disk sync (p99, at most) 400 ms"
            " peak 400 ms Database 2 kB peak 2 kB",
        )

    def test_axes(self):
        """Values go from zero to a round number, and times are those of the clock."""
        times = "03:04 03:02 03:00 02:58 02:56"
        self.assertEqual(
            page({20: 1200})["text"],
            f"0 2,000/s {times} 0 500 ms {times} 0 2 kB {times}",
        )
        self.assertIn("0 1/s 03:00 02:45 02:30 02:15 0", page({700: 0})["text"])

    def test_gaps(self):
        """Neither a missing sample nor an unknown value is drawn over."""
        self.assertEqual(
            line({200: 0, 180: 2, 30: 1, 15: None, 0: 1}),
            "M400 100h0L420 0M570 50h0M600 50h0",
        )

    def test_hour(self):
        """Older samples are left out, and so are those from before a clock's reset."""
        self.assertEqual(line({3700: 9, 1800: 0, -50: 9}), "M1800 100h0")

    def test_no_data(self):
        """An old value is not shown as the present one."""
        self.assertIn("deletes no data peak 7/s", page({90: 7})["history"])
        self.assertNotIn("peak", page({})["history"])
