"""A new instance gets the store's answer before it has heard the cluster."""

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.instances import InstanceView
from e2d.cluster.recovery.proposing import restore
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Wait
from e2d.model.codes import Code
from tests.cluster.builders import NOW
from tests.cluster.restores import POLICY, lost, store


class NewInstanceTests(SynchronousTestCase):
    """It has been in the ring for a second."""

    def step(self, **known):
        """Its next step, with this from discovery."""
        instances = InstanceView(own_id="i-1", unreachable=("i-4",), **known)
        seen = evolve(
            lost(store(4, 5, 6)), instances=instances, listening_since=NOW - 1, since={}
        )
        return restore(Situation(seen, POLICY))

    def test_nothing_gone(self):
        """It fetches no backup, and announces no restore."""
        step = self.step()
        self.assertIsInstance(step, Wait)
        self.assertEqual(step.code, Code.LISTENING)

    def test_forgotten(self):
        """After a night without instances it fetches the backup at once."""
        self.assertNotIsInstance(self.step(forgotten=frozenset({"i-5"})), Wait)
