"""Tests of `e2d.etcd.client.new_connections`."""

from __future__ import annotations

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.client.new_connections import NewConnectionCheck
from e2d.interfaces import EtcdUnavailable
from e2d.model import Address, Serving

OUTSIDE = Address("10.0.0.1", 2379)
LOOPBACK = Address("127.0.0.1", 2379)


class CheckTests(SynchronousTestCase):
    """An etcd listens at two addresses, and has passed its first check."""

    def setUp(self) -> None:
        """Start the check."""
        self.clock = Clock()
        self.child = Serving(pid=1, since=0.0)
        self.full: Address | None = None
        self.rejected: list[float] | None = None
        self.check = NewConnectionCheck(
            clock=self.clock,
            child=lambda: self.child,
            addresses=(OUTSIDE, LOOPBACK),
            probe=self.probe,
        )
        self.check.startService()
        self.addCleanup(self.check.stopService)
        self.clock.advance(0)

    async def probe(self, address: Address) -> bool:
        """Whether that address ignores new connections."""
        if self.rejected is not None:
            self.rejected.append(self.clock.seconds())
            raise EtcdUnavailable(str(address), "bad certificate")
        return address == self.full

    def test_two_misses(self) -> None:
        """The second miss at either address counts, until the next answer."""
        for address in (OUTSIDE, LOOPBACK):
            self.full = address
            self.clock.advance(15)
            self.assertFalse(self.check.fails())
            self.clock.advance(1)
            self.assertTrue(self.check.fails())
            self.full = None
            self.clock.advance(15)
            self.assertFalse(self.check.fails())

    def test_restart(self) -> None:
        """A new process is not blamed for the old one."""
        self.full = OUTSIDE
        self.clock.pump([15, 1])
        self.child = Serving(pid=2, since=16.0)
        self.assertFalse(self.check.fails())

    def test_rejected(self) -> None:
        """A bad certificate is no failure, and is tried only every ten minutes."""
        self.rejected = []
        self.clock.pump([15] * 60)
        self.assertEqual((self.rejected, self.check.fails()), ([15, 615], False))
