"""
Tests of `e2d.etcd.corruption`.

``tests.system.clusters.test_repair_advice`` damages real data.
"""

from types import SimpleNamespace

from attrs import evolve

from twisted.internet.task import Clock, deferLater
from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.situation import Situation
from e2d.etcd.corruption import CorruptionCheck, compare
from e2d.model import Alarm
from tests.cluster.builders import THREE, cluster

GOOD, BAD = (1, 7), (2, 7)


def text(*hashes):
    """The finding for the members a, b, c and so on."""
    return compare(dict(zip("abcde", hashes, strict=False)))


class CompareTests(SynchronousTestCase):
    """A member is named only against a majority."""

    def test_majority(self):
        """The one that differs is named, wherever it stands."""
        named = "the keys of a differ from those of b, c, which agree"
        self.assertEqual(text(BAD, GOOD, GOOD).replace(" and", ","), named)

    def test_no_majority(self):
        """Members without a hash count among all."""
        self.assertIn(
            "no majority agrees (no comparable hash from c)", text(GOOD, BAD, None)
        )
        self.assertIn("no majority", text(GOOD, GOOD, BAD, None, None))

    def test_same(self):
        """The damaged member may have been stopped already."""
        self.assertIn(
            "have the same keys (no comparable hash from c)", text(GOOD, GOOD, None)
        )

    def test_not_comparable(self):
        """Hashes from different compactions differ anyway."""
        self.assertIn("no comparable hash from c", text(GOOD, GOOD, (2, 8)))
        self.assertIn("cannot be compared", text(GOOD))


class RestTests(SynchronousTestCase):
    """`CorruptionCheck`. The test case is the client of all three members."""

    async def status(self):
        """The member has the alarm."""
        return SimpleNamespace(errors=[Alarm.CORRUPT])

    async def hash_kv(self, _revision):
        """Hashing takes a second."""
        self.asked_at.append(self.clock.seconds())
        return await deferLater(self.clock, 1, lambda: GOOD)

    def test_rest(self):
        """A comparison that took 3 s is repeated after 90 s."""
        self.clock, self.asked_at = Clock(), []
        self.clock.advance(1000)
        seen = Situation(evolve(cluster(), alarms=(("1", Alarm.CORRUPT),)), THREE)
        check = CorruptionCheck(
            clock=self.clock,
            loop=SimpleNamespace(last_situation=lambda: seen),
            peers=SimpleNamespace(client=lambda _urls: self),
        )
        check.startService()
        self.addCleanup(check.stopService)
        self.clock.pump([0] + [1] * 100)
        self.assertEqual(len(self.asked_at), 6)
        self.assertIn(self.asked_at[3] - self.asked_at[0], range(90, 96))
