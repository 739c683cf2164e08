"""The estimate of a database's size without its history."""

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.rows import REVISION_KEY, with_keys
from e2d.snapshots.restoring import live_size

PUT = REVISION_KEY.pack(1, b"_", 0)
DELETE = PUT + b"t"


def row(key, size=0):
    """A ``KeyValue``, as far as the estimate reads it."""
    return b"\n" + bytes([len(key)]) + key + bytes(size)


class LiveSizeTests(SynchronousTestCase):
    """Rows come in the order of their revisions."""

    def test_history(self) -> None:
        """Old versions, deleted keys and a raised revision take no room."""
        size = live_size.LiveSize()
        size.add(with_keys([(PUT, row(b"kept", 100_000))]))
        size.add(with_keys([(PUT, row(b"deleted", 100_000))]))
        size.add(with_keys([(PUT, b"")]))
        size.add(with_keys([(PUT, row(b"kept", 1500))]))
        size.add(with_keys([(DELETE, row(b"deleted"))]))
        size.add(with_keys([(DELETE, row(b"compacted"))]))
        self.assertApproximates(size.fraction(), 1500 / 201_500, 0.0001)

    def test_sample(self) -> None:
        """Many keys are estimated from few, also with busy keys and large values."""
        self.patch(live_size, "_MAX_SAMPLE", 500)
        size = live_size.LiveSize()
        for number in range(5000):
            size.add(with_keys([(PUT, row(b"/pods/%d" % number, 1500))]))
            size.add(with_keys([(PUT, row(b"/leases/%d" % (number % 20), 1500))]))
        for number in range(5):
            size.add(with_keys([(PUT, row(b"/large/%d" % number, 1_000_000))]))
        self.assertLessEqual(len(size._sizes), 500)
        self.assertApproximates(size.fraction(), 12.5 / 20, 0.03)
