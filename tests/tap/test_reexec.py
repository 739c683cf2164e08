"""When the daemon executes itself anew."""

from __future__ import annotations

from attrs import evolve

from twisted.internet.defer import succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.interfaces import ConfigurationRefused
from e2d.model import Job, JobKind, JobProgress
from e2d.tap.reexec import DELAY_SECONDS, Reexec

DRILL = Job(kind=JobKind.DRILL, request=None, since=0.0, progress=JobProgress("x"))


class ReexecTests(SynchronousTestCase):
    """`Reexec`."""

    def setUp(self) -> None:
        """A daemon without jobs, and with a good configuration."""
        self.clock, self.executed, self.jobs, self.obstacle = Clock(), [], {}, None
        self.reexec = Reexec(
            self.clock,
            lambda: self.executed.append(True),
            lambda: self.obstacle,
            lambda: succeed(self.problem),
        )
        self.problem = None

    def request(self):
        """Make a request that is granted."""
        return self.successResultOf(self.reexec.request(self.jobs.copy))

    def test_cannot_start(self) -> None:
        """An installed e2d that fails its trial is refused."""
        self.problem = "no module"
        self.failureResultOf(self.reexec.request(self.jobs.copy), ConfigurationRefused)
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_broken_during_a_job(self) -> None:
        """The trial is repeated after a job."""
        self.jobs[JobKind.DRILL] = DRILL
        self.request()
        self.jobs.clear()
        self.problem = "no module"
        self.clock.advance(DELAY_SECONDS)
        self.assertEqual((self.executed, self.clock.getDelayedCalls()), ([], []))

    def test_answers_first(self) -> None:
        """It is done after the answer, and once for two requests."""
        self.request()
        self.assertEqual((self.request(), self.executed), ([], []))
        self.clock.advance(DELAY_SECONDS)
        self.assertEqual(self.executed, [True])

    def test_waits_for_jobs(self) -> None:
        """A job is not interrupted."""
        self.jobs[JobKind.DRILL] = DRILL
        self.assertEqual(self.request(), ["drill"])
        self.clock.advance(DELAY_SECONDS)
        self.assertEqual(self.executed, [])
        self.jobs[JobKind.DRILL] = evolve(DRILL, running=False)
        self.clock.advance(DELAY_SECONDS)
        self.assertEqual(self.executed, [True])

    def test_obstacle_meanwhile(self) -> None:
        """A daemon that was told to stop meanwhile does stop."""
        self.request()
        self.obstacle = "e2d is stopping"
        self.clock.advance(DELAY_SECONDS)
        self.assertEqual((self.executed, self.clock.getDelayedCalls()), ([], []))

    def test_twistd(self) -> None:
        """Under twistd it is refused."""
        reexec = Reexec(self.clock, None, lambda: None, lambda: succeed(None))
        error = self.failureResultOf(reexec.request(dict), ConfigurationRefused).value
        self.assertIn("twistd", str(error))
