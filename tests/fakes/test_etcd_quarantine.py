"""A quarantined fake etcd, like the real one in `tests.integration.etcd`."""

from __future__ import annotations

from attrs import evolve

from twisted.internet.defer import Deferred

from e2d.interfaces import EtcdUnavailable
from e2d.model import Serving
from tests.fakes.worlds import WorldCase, founding


class QuarantineTests(WorldCase):
    """Two members, the first in quarantine."""

    def setUp(self) -> None:
        """Start both."""
        super().setUp()
        self.start(evolve(founding("n1", "n1", "n2"), quarantined=True))
        self.start(founding("n2", "n1", "n2"))
        self.settle()

    def test_users(self) -> None:
        """It votes, and takes no user's write itself."""
        self.assertIsNone(self.world.put("n1"))
        self.assertIsNotNone(self.world.put("n2"))

    def test_daemons(self) -> None:
        """Its own daemon reaches it, and no other."""
        self.assertEqual(self.voters("n1"), ["n1", "n2"])
        reading = self.world.peers("n2").received_bytes(["http://n1:2379"])
        self.failureResultOf(Deferred.fromCoroutine(reading), EtcdUnavailable)

    def test_adopted(self) -> None:
        """The next daemon knows that it is quarantined."""
        server = self.world.server("n1")
        self.done(server.adopt())
        state = server.state()
        self.assertTrue(isinstance(state, Serving) and state.quarantined)
