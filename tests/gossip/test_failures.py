"""Tests of `e2d.gossip.failures`."""

from twisted.internet.error import ConnectionRefusedError as Refused
from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.failure import Cause
from e2d.gossip.failures import MAX_ADDRESSES, GossipFailures
from e2d.model import Address
from e2d.swim.errors import Fault
from tests.cluster.builders import node

PEER = Address("10.0.0.2", 7980)


class FailureTests(SynchronousTestCase):
    """A connection to a peer has been refused."""

    def setUp(self):
        """Record that."""
        self.failures = GossipFailures()
        self.failures.failed(PEER, "unreachable", Refused(), 0.0)

    def causes(self, ring=(), sought=(PEER,), now=1.0):
        """The causes that are current."""
        return [one.cause for one in self.failures.current(ring, sought, now).values()]

    def test_ends_with_the_seed(self):
        """The error of a seed that was taken out explains nothing."""
        self.assertEqual(self.causes(sought=()), [])

    def test_ends_with_an_answer(self):
        """Until then it is kept."""
        self.assertEqual(self.causes(), [Cause.REFUSED])
        self.failures.succeeded(PEER)
        self.assertEqual(self.causes(), [])

    def test_ends_with_the_peer(self):
        """It does not come back when the peer fails for another reason."""
        self.assertEqual(self.causes(ring=[node(2)]), [])
        self.assertEqual(self.causes(), [])

    def test_expires(self):
        """Nobody contacts that address any more."""
        self.assertEqual(self.causes(now=120.0), [])

    def test_other_key(self):
        """The last error counts."""
        self.failures.failed(PEER, Fault.SEALED, ValueError(), 1.0)
        self.assertEqual(self.causes(), [Cause.CANNOT_DECRYPT])

    def test_other_label(self):
        """Such a peer hangs up."""
        self.failures.failed(PEER, "no-reply", ValueError(), 1.0)
        self.assertEqual(self.causes(), [Cause.HANGS_UP])

    def test_bounded(self):
        """The oldest errors go."""
        others = [Address("10.0.0.3", port) for port in range(1, MAX_ADDRESSES + 1)]
        for address in others:
            self.failures.failed(address, "lost", ValueError(), 1.0)
        self.assertEqual(self.causes(sought=(PEER, *others)), [None] * MAX_ADDRESSES)
