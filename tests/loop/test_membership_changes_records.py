"""
Tests of `e2d.loop.membership_changes`: what a cluster writes down of itself
once.
"""

from __future__ import annotations

from e2d.cluster.etcd_keys import (
    LINEAGE,
    SIZE,
    SizeInForce,
    encode_lineage,
    encode_size,
)
from e2d.cluster.steps import RecordCluster, RecordLineage
from e2d.loop.membership_changes import StepRefused
from tests.loop.members import MembersCase

MINE = "00112233445566aa"
THREE = SizeInForce(size=3, configured=3)
FIVE = SizeInForce(size=5, configured=5)


def record(size: SizeInForce, before: SizeInForce | None) -> RecordCluster:
    """The step."""
    return RecordCluster(
        lineage=MINE, size=size.size, configured=size.configured, before=before
    )


class RecordClusterTests(MembersCase):
    """Lineage and size."""

    def test_first(self) -> None:
        """Both, where nobody has."""
        self.done(self.changer().record(record(THREE, None)))
        self.assertEqual(self.value(LINEAGE), encode_lineage(MINE))
        self.assertEqual(self.value(SIZE), encode_size(THREE))

    def test_written_already(self) -> None:
        """A lineage is never written over; a size that is right is right."""
        self.put(LINEAGE, encode_lineage("00112233445566bb"))
        self.put(SIZE, encode_size(THREE))
        self.done(self.changer().record(record(THREE, None)))
        self.assertEqual(self.value(LINEAGE), encode_lineage("00112233445566bb"))
        self.assertEqual(self.value(SIZE), encode_size(THREE))

    def test_after_a_pause(self) -> None:
        """The first size keeps a generation that was raised during the pause."""
        self.put(LINEAGE, encode_lineage(MINE, 2))
        self.done(self.changer().record(record(THREE, None)))
        self.assertEqual(self.value(LINEAGE), encode_lineage(MINE, 2))
        self.assertEqual(self.value(SIZE), encode_size(THREE))

    def test_changed(self) -> None:
        """Another size takes the place of the one that it was decided from."""
        self.put(SIZE, encode_size(THREE))
        self.done(self.changer().record(record(FIVE, THREE)))
        self.assertEqual(self.value(SIZE), encode_size(FIVE))

    def test_lineage_deleted(self) -> None:
        """It is written where there is none, and not over one that came since."""
        self.put(SIZE, encode_size(THREE))
        self.done(self.changer().record_lineage(RecordLineage(lineage=MINE)))
        self.assertEqual(self.value(LINEAGE), encode_lineage(MINE))
        self.put(LINEAGE, encode_lineage(MINE, 2))
        self.done(self.changer().record_lineage(RecordLineage(lineage=MINE)))
        self.done(self.changer().record(record(FIVE, THREE)))
        self.assertEqual(self.value(LINEAGE), encode_lineage(MINE, 2))

    def test_spelled_by_hand(self) -> None:
        """What it says counts, and not how somebody has written it."""
        self.put(SIZE, b'{"size":3,  "configured":3}')
        self.done(self.changer().record(record(FIVE, THREE)))
        self.assertEqual(self.value(SIZE), encode_size(FIVE))

    def test_not_understood(self) -> None:
        """What was written since, and says nothing that is known, is left alone."""
        for before in (None, THREE):
            self.put(SIZE, b"three")
            doing = self.begun(self.changer().record(record(FIVE, before)))
            self.failureResultOf(doing, StepRefused)
            self.assertEqual(self.value(SIZE), b"three")

    def test_changed_by_another(self) -> None:
        """And not of one that somebody else has written since."""
        self.put(SIZE, encode_size(FIVE))
        seven = SizeInForce(size=7, configured=7)
        doing = self.begun(self.changer().record(record(seven, THREE)))
        why = str(self.failureResultOf(doing, StepRefused).value)
        self.assertIn("size was changed after", why)
        self.assertEqual(self.value(SIZE), encode_size(FIVE))
