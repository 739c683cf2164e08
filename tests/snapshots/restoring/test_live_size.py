"""The estimate of a database's size without its history."""

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.rows import REVISION_KEY
from e2d.snapshots.restoring import live_size

PUT = REVISION_KEY.pack(1, b"_", 0)
DELETE = PUT + b"t"


def row(key, size=0):
    """A ``KeyValue``, as far as the estimate reads it."""
    return b"\n" + bytes([len(key)]) + key + bytes(size)


class LiveSizeTests(SynchronousTestCase):
    """With pages of 4 KiB."""

    def test_history(self) -> None:
        """Old versions, deleted keys and a raised revision take no room."""
        size = live_size.LiveSize(4096)
        size.add(PUT, row(b"kept", 100_000))
        size.add(PUT, row(b"deleted", 100_000))
        size.add(PUT, b"")
        size.add(PUT, row(b"kept", 1500))
        size.add(DELETE, row(b"deleted"))
        size.add(DELETE, row(b"compacted"))
        self.assertEqual(size.total_bytes(), 2048)

    def test_sample(self) -> None:
        """Many keys are estimated from few, however often some were written."""
        self.patch(live_size, "_MAX_SAMPLE", 500)
        size = live_size.LiveSize(4096)
        for number in range(5000):
            size.add(PUT, row(b"/pods/%d" % number, 1500))
            size.add(PUT, row(b"/leases/%d" % (number % 20), 1500))
        self.assertLessEqual(len(size._sizes), 500)
        self.assertApproximates(size.total_bytes() / (5020 * 2048), 1, 0.05)
