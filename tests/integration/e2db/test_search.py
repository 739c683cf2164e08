"""How long a connection waits for a search, and how often it probes, in an outage."""

from __future__ import annotations

import socket
from random import Random

from e2d.e2db.errors import Unavailable
from e2d.e2db.kv.client import Client
from e2d.e2db.kv.connection import Connection
from e2d.e2db.kv.events import EventStream
from e2d.e2db.kv.members import Members
from e2d.e2db.kv.runtime import Blocking, Event
from e2d.e2db.kv.search import Search
from e2d.e2db.kv.settings import Endpoint, Settings
from tests.harness.cases import SynchronousTestCase
from tests.harness.watching import until


class Skipping(Blocking):
    """A wait only moves the clock."""

    seconds = 0.0

    def now(self) -> float:
        """The sum of the waits."""
        return self.seconds

    async def wait(self, _event: Event, seconds: float) -> None:
        """Return at once."""
        self.seconds += max(seconds, 0.001)


class OutageTests(SynchronousTestCase):
    """The given and the learned address refuse connections."""

    def setUp(self) -> None:
        """Make a client that has learned one."""
        given, learned = self.refusing(), self.refusing()
        connection = Connection([given], Settings(timeout=300))
        self.addCleanup(connection.close)
        connection._members = Members(1, (learned,))
        self.runtime = Skipping()
        self.client = Client(connection, self.runtime, Random(0))

    def refusing(self) -> Endpoint:
        """An address at which nothing listens."""
        bound = socket.socket()
        self.addCleanup(bound.close)
        bound.bind(("127.0.0.1", 0))
        return Endpoint(*bound.getsockname(), None)

    def test_close(self) -> None:
        """Closing does not wait for etcd's return, though it has a lease to revoke."""
        self.client.connection.leases.add(7)
        self.runtime.run(self.client.close())
        self.assertLessEqual(self.runtime.seconds, 1.0)

    def test_watch(self) -> None:
        """A wait for a change ends at its deadline."""
        stream = EventStream(self.client, (b"a", b"b"), 1, 0)
        self.assertEqual([], self.runtime.run(stream.next(0.1)))
        self.assertLess(self.runtime.seconds, 0.25)


class ProbeTests(SynchronousTestCase):
    """An address that fails at once."""

    def test_slower_later(self) -> None:
        """It is probed ten times a second at first, and once a second later."""
        runtime, times = Skipping(), []

        def refuse(_endpoint: Endpoint):
            times.append(runtime.seconds)
            raise Unavailable("refused")

        search = Search([Endpoint("a", 1, None)], refuse, 1.0, Event())
        search._runtime = runtime
        search.begin(Members(1), 200.0)
        until("the end of the search", lambda: not search._probes)
        self.assertEqual(10, sum(1.05 < each < 2.05 for each in times))
        self.assertEqual(10, sum(100.55 < each < 110.55 for each in times))
