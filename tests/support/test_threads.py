"""Tests of `e2d.support.machine.threads`, with real threads."""

from threading import Barrier

from twisted.trial.unittest import SynchronousTestCase

from e2d.support.machine.threads import DaemonThreadPool
from tests.harness.watching import until


class ShrinkingTests(SynchronousTestCase):
    """A pool that has just needed eight threads."""

    def setUp(self) -> None:
        """All are idle again."""
        self.pool = DaemonThreadPool(minthreads=0, maxthreads=8)
        self.pool.start()
        self.addCleanup(self.pool.stop)
        self.call_at_once(8)

    def call_at_once(self, count: int) -> None:
        """Make calls that wait for each other."""
        barrier = Barrier(count + 1, timeout=60)
        for _ in range(count):
            self.pool.callInThread(barrier.wait)
        barrier.wait()
        until("all are idle", lambda: len(self.pool.waiters) == self.pool.workers)

    def test_spare_threads_end(self) -> None:
        """Two stay, and the pool forgets the others."""
        threads = list(self.pool.threads)
        self.call_at_once(1)
        self.assertEqual(self.pool.workers, 2)
        until("six have ended", lambda: sum(e.is_alive() for e in threads) == 2)
        self.call_at_once(2)
        self.assertEqual(self.pool.threads, [e for e in threads if e.is_alive()])

    def test_grows_again(self) -> None:
        """Its limit stays the same."""
        self.call_at_once(1)
        self.call_at_once(8)
        self.assertEqual(self.pool.workers, 8)
