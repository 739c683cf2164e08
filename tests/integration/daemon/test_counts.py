"""A daemon loads and does about as much as ``tests/fixtures/counts.json`` says."""

from tests.harness.cases import SynchronousTestCase
from tests.harness.counts.modules import count_modules
from tests.harness.counts.record import REWRITE, count_minutes, differences, recorded
from tests.options import long

MUTANT = """
from twisted.internet.task import LoopingCall
from e2d.snapshots.stores import remembering
from e2d.tap import control

def reporter(*, make=control.Reporter, **parts):
    view = make(**parts)
    timer = LoopingCall(view.report)
    timer.clock = parts["clock"]
    timer.start(1, now=False)
    return view

control.Reporter = reporter
remembering.MAX_OBJECTS = 0
"""
"""Builds a report each second for nobody, and downloads the segments that it merges."""


class CountsTests(SynchronousTestCase):
    """A change that makes e2d heavier has to change the record."""

    def assert_as_recorded(self, counts) -> None:
        """Fail with the differences, and the command that accepts them."""
        if found := "\n".join(differences(recorded(), counts)):
            self.fail(f"\n{found}\nIf that is intended, rewrite the record: {REWRITE}")

    def test_modules(self) -> None:
        """Idle daemons have loaded the recorded numbers of modules."""
        self.assert_as_recorded(count_modules())

    def test_minutes(self) -> None:
        """A cluster makes the recorded numbers of calls and requests."""
        self.assert_as_recorded(count_minutes())

    @long
    def test_mutant(self) -> None:
        """Needless work and needless requests are noticed."""
        found = "\n".join(differences(recorded(), count_minutes(MUTANT)))
        self.assertIn("an idle minute: calls for the rest rose", found)
        self.assertIn("a busy minute: requests to the store rose", found)

    def test_limits(self) -> None:
        """A rise by a tenth counts, as do a large fall and a new or missing name."""
        record = {"x": {**dict.fromkeys("abcde", 100), "g": 0}}
        counts = {"x": {"a": 109, "b": 110, "c": 86, "d": 85, "f": 1, "g": 0}}
        self.assertEqual(
            list(differences(record, counts)),
            [
                "x: b rose from 100 to 110",
                "x: d fell from 100 to 85",
                "x: e fell from 100 to 0",
                "x: f rose from 0 to 1",
            ],
        )
