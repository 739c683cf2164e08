"""The largest prefixes in the status."""

from __future__ import annotations

from typing import cast

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.situation import Situation
from e2d.etcd.largest_prefixes import REST_SECONDS, LargestPrefixes
from e2d.interfaces import IEtcdClient, ILoop, Page
from e2d.model import Revision
from tests.cluster.builders import THREE, cluster
from tests.etcd.key_index import Index

KEYS = [b"/registry/events/1", b"/registry/events/2", b"/registry/\x1b pods/1"]


class Failing(Index):
    """A member that stops answering after the first page."""

    async def page_serializable(self, key: bytes, range_end: bytes, limit: int) -> Page:
        """See `IEtcdClient.page_serializable`."""
        page = await super().page_serializable(key, range_end, limit)
        self.down = len(self.walked) == 1
        return page


class LargestPrefixesTests(SynchronousTestCase):
    """`LargestPrefixes`. The test case is its loop."""

    full = True
    revision = len(KEYS)
    alarms: tuple[tuple[str, str], ...] = (("1", "NOSPACE"),)

    def last_situation(self) -> Situation:
        """See `ILoop.last_situation`."""
        seen = cluster()
        status = evolve(seen.status, revision=Revision(self.revision))
        return Situation(evolve(seen, status=status, alarms=self.alarms), THREE)

    def start(self, kind: type[Index] = Index, keys: list[bytes] = KEYS) -> None:
        """Start the service; its first turn is due."""
        self.index = kind(keys, lambda _key: bytes(1 << 20))
        self.service = LargestPrefixes(
            clock=self.index.clock,
            loop=cast("ILoop", self),
            client=cast("IEtcdClient", self.index),
            still_full=lambda: self.full,
        )
        self.service.startService()

    def tearDown(self) -> None:
        """It stops at once, also in a scan, and leaves nothing."""
        self.successResultOf(self.service.stopService())
        self.assertEqual(self.index.clock.getDelayedCalls(), [])

    def requests_in(self, seconds: float) -> int:
        """Let time pass, and count the pages that are read."""
        before = len(self.index.walked)
        self.index.clock.pump([1] * int(seconds))
        return len(self.index.walked) - before

    def test_names(self) -> None:
        """The names are escaped, and only in the private text."""
        self.start()
        self.requests_in(1)
        (warning,) = self.service.warnings()
        self.assertIn(
            r"/registry/events/ (2.1 MB), /registry/\x1b\x20pods/ (1 MB)",
            warning.private_text,
        )
        self.assertNotIn("registry", str(warning))

    def test_not_while_repairing(self) -> None:
        """Nothing is read or said while the repair may still succeed."""
        self.full = False
        self.start()
        self.assertEqual((self.requests_in(10), self.service.warnings()), (0, []))

    def test_once(self) -> None:
        """The scan is not repeated while no key changes."""
        self.start()
        self.requests_in(1)
        self.assertEqual(self.requests_in(3 * REST_SECONDS), 0)

    def test_after_deletes(self) -> None:
        """It is repeated after deletes, but not at once."""
        self.start()
        self.requests_in(1)
        self.revision += 1
        self.assertEqual(self.requests_in(REST_SECONDS - 1), 0)
        self.assertEqual(self.requests_in(1), 2)

    def test_next_alarm(self) -> None:
        """What was found under one alarm is not shown under the next."""
        self.start()
        self.requests_in(1)
        self.alarms = ()
        self.requests_in(1)
        self.assertEqual(self.service.warnings(), [])

    def test_without_an_alarm(self) -> None:
        """It looks only every five seconds, and so notices the next alarm."""
        self.alarms = ()
        self.start()
        self.index.clock.advance(0)
        self.alarms = (("1", "NOSPACE"),)
        self.assertEqual((self.requests_in(4), self.requests_in(1)), (0, 2))

    def test_repaired_meanwhile(self) -> None:
        """A scan ends when the alarm is gone."""
        self.start(Failing, [b"%d" % number for number in range(100)])
        self.requests_in(1)
        self.alarms, self.index.down = (), False
        self.assertEqual(self.requests_in(10), 1)

    def test_under_way(self) -> None:
        """The status says that a scan is under way."""
        self.start(Failing)
        self.requests_in(1)
        self.assertIn("looking", self.service.warnings()[0].text)

    def test_failure(self) -> None:
        """A scan that failed is reported, and tried again later."""
        self.start()
        self.index.down = True
        self.requests_in(1)
        self.assertIn("e2d keys top", self.service.warnings()[0].remedy)
        self.index.down = False
        self.requests_in(REST_SECONDS)
        self.assertIsNotNone(self.service.warnings()[0].private_text)
