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
        self.assertIn(
            "last 10 minutes Writes 5.0/s peak 1,200.0/s"
            "Disk sync (p99) ≤ 400 ms peak ≤ 400 msDatabase 2 kB peak 2 kB",
            page({20: 1200, 5: 5})["history"],
        )

    def test_gaps(self):
        """Neither a missing sample nor an unknown value is drawn over."""
        self.assertEqual(
            line({200: 0, 180: 2, 30: 1, 15: None, 0: 1}),
            "M400 100h0L420 10M570 55h0M600 55h0",
        )

    def test_hour(self):
        """Older samples are left out, and so are those from before a clock's reset."""
        self.assertEqual(line({3700: 9, 1800: 0, -50: 9}), "M1800 100h0")

    def test_no_data(self):
        """An old value is not shown as the present one."""
        self.assertIn("Writes no data peak 7.0/s", page({90: 7})["history"])
        self.assertNotIn("peak", page({})["history"])
