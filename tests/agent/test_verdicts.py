"""Tests of `e2d.agent.verdicts`."""

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.agent.verdicts import no_answer
from e2d.interfaces import EtcdUnavailable
from tests.cluster.restores import HEALTHY


class NoAnswerTests(SynchronousTestCase):
    """`no_answer`."""

    def test_no_leader(self) -> None:
        """A member without a leader may be cut off from others that have quorum."""
        error = EtcdUnavailable(endpoint="127.0.0.1:2379", reason="timed out")
        wait = no_answer(error, evolve(HEALTHY.status, leader=None))
        self.assertEqual(wait.reason, "this agent's etcd member has no leader")
        self.assertIn("if they are serving", wait.remedy)
