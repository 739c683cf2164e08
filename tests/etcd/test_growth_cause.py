"""Tests of `e2d.etcd.growth_cause`."""

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.maintenance.growth import SAMPLE_SECONDS, Growth
from e2d.etcd.growth_cause import (
    CONFIRMING_WRITES,
    REST_SECONDS,
    SCAN_REST_SECONDS,
    GrowthCause,
)
from e2d.interfaces import EtcdUnavailable
from e2d.model.codes import Code
from e2d.status.warnings import StatusWarning
from tests.etcd.written import Written

CATALOG = [(b"/catalog/%d" % number, 1000) for number in range(9)]
REWRITES = [(b"/scanner/report", 1000)] * 100


class GrowthCauseTests(SynchronousTestCase):
    """`GrowthCause`. The test case is its `GrowthWatch`."""

    warns = True

    def warning(self):
        """See `GrowthWatch.warning`."""
        return StatusWarning(Code.NEARLY_FULL, "it fills") if self.warns else None

    def start(self, puts, *, flooded=False) -> None:
        """Start the service beside a member that has had these puts."""
        self.growth = Growth()
        self.growth.flooded = flooded
        self.member = Written(puts)
        self.service = GrowthCause(
            clock=self.member.clock, client=self.member, watch=self
        )
        self.service.startService()

    def tearDown(self) -> None:
        """It stops at once, and leaves nothing."""
        self.successResultOf(self.service.stopService())
        self.assertEqual(self.member.clock.getDelayedCalls(), [])

    def text_after(self, seconds):
        """The private text. The public one never names a key."""
        self.member.clock.advance(seconds)
        (warning,) = self.service.warnings()
        self.assertEqual(warning.text, "it fills")
        return warning.private_text

    def test_flood(self) -> None:
        """The newest writes explain it, without a scan of the keys."""
        self.start(CATALOG + REWRITES, flooded=True)
        self.assertEqual(self.text_after(0), "it fills; most writes go to /scanner/")
        self.assertEqual(self.member.walked, [])

    def test_flood_has_ended(self) -> None:
        """If only e2d's own writes are left in the history, the keys are scanned."""
        self.start([*CATALOG, *[(b"/.e2d/snapshot", 10)] * 3], flooded=True)
        self.member.compacted = len(CATALOG) + 2
        self.assertIn("/catalog/ takes the most space", self.text_after(0))

    def test_lasting_flood(self) -> None:
        """Few writes confirm a known cause, but only a full sample changes it."""
        puts = [(b"/scanner/report", 10)] * (3 * CONFIRMING_WRITES)
        self.start(puts, flooded=True)
        self.text_after(0)
        self.member.watched.clear()
        self.assertIn("/scanner/", self.text_after(REST_SECONDS))
        self.assertGreater(min(self.member.watched), len(puts) - CONFIRMING_WRITES)
        burst = [(b"/burst/report", 10)] * (2 * CONFIRMING_WRITES)
        puts += burst
        self.assertIn("/scanner/", self.text_after(REST_SECONDS))
        puts += burst
        self.assertIn("/burst/", self.text_after(REST_SECONDS))

    def test_lasting_history(self) -> None:
        """A rewritten key outweighs larger current values."""
        self.start(CATALOG + REWRITES)
        self.assertEqual(self.text_after(0), "it fills; /scanner/ takes the most space")

    def test_new_keys(self) -> None:
        """A growing prefix is named beside the largest, even without history."""
        self.start([*CATALOG, (b"/events/1", 10), (b"/events/2", 10)])
        self.member.compacted = 12
        self.assertRegex(self.text_after(0), "/catalog/ takes.*new data.* /events/$")

    def test_odd_name(self) -> None:
        """A name cannot control the terminal."""
        self.start([(b"\x1b[2J/a", 10)], flooded=True)
        self.assertIn(r"'\x1b[2J/'", self.text_after(0))

    def test_rest(self) -> None:
        """Scans are rare, and a flood does not wait for the next one."""
        self.start(CATALOG + REWRITES)
        first = self.text_after(0)
        self.member.walked.clear()
        self.growth.flooded = True
        self.assertIn("writes", self.text_after(REST_SECONDS))
        self.growth.flooded = False
        self.assertEqual(self.text_after(REST_SECONDS), first)
        self.assertEqual(self.member.walked, [])
        self.text_after(SCAN_REST_SECONDS)
        self.assertNotEqual(self.member.walked, [])

    def test_no_warning(self) -> None:
        """Without the warning etcd is asked nothing, and the cause is forgotten."""
        self.start(REWRITES)
        self.text_after(0)
        self.member.watched.clear()
        self.warns = False
        self.member.clock.advance(REST_SECONDS)
        self.assertEqual((self.service.warnings(), self.member.watched), ([], []))
        self.warns = True
        self.assertIsNone(self.text_after(0))
        self.assertIn("/scanner/", self.text_after(SAMPLE_SECONDS))

    def test_error(self) -> None:
        """The warning stands with etcd's error, until a later attempt succeeds."""
        self.start(REWRITES, flooded=True)
        self.text_after(0)
        self.member.error = EtcdUnavailable("here", "connection reset")
        self.assertIn("connection reset", self.text_after(REST_SECONDS))
        self.member.error = None
        self.assertIn("/scanner/", self.text_after(REST_SECONDS))
