"""Tests of `e2d.cluster.backups.scheduling`."""

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.backups.scheduling import Facts, Later, Pace, Reason, decide

PACE = Pace(60.0)
LOGGED = {"age": 90, "changed": True, "logged_interval": 3600}


def decided(request=Reason.INTERVAL, pace=PACE, now=0.0, **facts):
    """The decision on these facts."""
    return decide(request, Facts(**facts), pace, now)


class ScheduleTests(SynchronousTestCase):
    """The scheduler's regular look."""

    def test_interval(self):
        """Changes are saved after the interval, and an idle cluster daily."""
        self.assertEqual(decided(age=None), Reason.FIRST)
        self.assertEqual(decided(age=20, changed=True), Later(40))
        self.assertEqual(decided(age=60, changed=True), Reason.INTERVAL)
        self.assertIsNone(decided(age=60))
        self.assertEqual(decided(age=86400), Reason.AGE)
        self.assertEqual(decided(age=1, is_missing=True), Reason.MISSING)

    def test_log(self):
        """A light log that keeps up replaces snapshots of the same members."""
        self.assertIsNone(decided(**LOGGED, log_bytes=0))
        self.assertEqual(decided(**LOGGED), Reason.INTERVAL)
        self.assertEqual(decided(**LOGGED, log_bytes=1 << 30), Reason.HEAVY_LOG)
        self.assertEqual(
            decided(**LOGGED, log_bytes=0, has_members=False), Reason.INTERVAL
        )

    def test_early(self):
        """Changed users are saved at once, ten times in ten minutes."""
        pace, facts = PACE, {"age": 1, "unlogged": Reason.USERS}
        for now in range(10):
            self.assertEqual(decided(pace=pace, now=now, **facts), Reason.USERS)
            pace = pace.after_attempt(Reason.INTERVAL, Reason.USERS, now, now, 0)
        self.assertEqual(decided(pace=pace, now=10, **facts), Later(59))
        self.assertEqual(decided(pace=pace, now=600, **facts), Reason.USERS)

    def test_rest(self):
        """After any snapshot, etcd rests for as long as it has worked."""
        pace = PACE.after_attempt(Reason.DRILL, Reason.DRILL, 0, 100, 30)
        self.assertEqual(decided(pace=pace, now=100, age=100, changed=True), Later(70))


class RequestTests(SynchronousTestCase):
    """Other services ask."""

    def test_gap(self):
        """A gap needs a snapshot beyond it that a restore would find."""
        self.assertIsNone(decided(Reason.GAP, age=0))
        self.assertEqual(decided(Reason.GAP, age=0, has_revision=False), Reason.GAP)
        self.assertEqual(decided(Reason.GAP, age=0, is_found=False), Reason.GAP)

    def test_limit(self):
        """The log gets a snapshot in thirty seconds. A stop does not wait."""
        pace = PACE.after_attempt(Reason.GAP, Reason.GAP, 0, 1, 0)
        facts = {"age": 1, "has_revision": False}
        self.assertEqual(decided(Reason.GAP, pace, 1, **facts), Later(30))
        self.assertEqual(decided(Reason.STOP, pace, 1, **facts), Reason.STOP)
