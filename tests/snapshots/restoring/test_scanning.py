"""A check that runs beside a step of a restore."""

from twisted.internet.defer import CancelledError, Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.snapshots.restoring.scanning import check_beside


class BesideTests(SynchronousTestCase):
    """The step has a process, which takes time to end."""

    def setUp(self) -> None:
        """Begin both."""
        self.check, self.step, self.process = Deferred(), Deferred(), Deferred()

        async def check():
            return await self.check

        async def step():
            try:
                return await self.step
            finally:
                await self.process

        self.both = Deferred.fromCoroutine(check_beside(check(), step()))

    def test_waits_for_the_check(self) -> None:
        """Nothing follows the step until the check has passed."""
        self.step.callback("data")
        self.process.callback(None)
        self.assertNoResult(self.both)
        self.check.callback("found")
        self.assertEqual(self.successResultOf(self.both), ("found", "data"))

    def test_failed_check(self) -> None:
        """The step is cancelled, and its end is awaited."""
        self.check.errback(ValueError())
        self.assertNoResult(self.both)
        self.process.callback(None)
        self.failureResultOf(self.both, ValueError)

    def test_both_fail(self) -> None:
        """The check names the cause, although the step fails first."""
        self.step.errback(KeyError())
        self.process.callback(None)
        self.check.errback(ValueError())
        self.failureResultOf(self.both, ValueError)

    def test_cancelled(self) -> None:
        """Ctrl-C ends both."""
        self.both.cancel()
        self.assertNoResult(self.both)
        self.process.callback(None)
        self.failureResultOf(self.both, CancelledError)
