"""The decisions of ``recovery.mode: survivor`` that may need an operator."""

from datetime import timedelta

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.problem import Problem
from e2d.cluster.conditions import QuorumUnheard, SeemsLost
from e2d.cluster.diagnosis.lost_majority import explain_lost_majority
from e2d.cluster.recovery.orders import new_order, prefer_backup
from e2d.cluster.recovery.proposing import restore
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Wait
from e2d.model import DataKind, OrderKind, RecoveryRecord
from e2d.model.codes import Code
from tests.cluster.builders import CLUSTER_ID, NOW, node, says, with_node
from tests.cluster.restores import (
    DATA,
    POLICY,
    SOURCE,
    stopped,
    store,
    survivor,
    with_empty,
    with_job,
)

AUTOMATIC = evolve(POLICY, restores_from_survivors=True)


def with_order(seen, by=None):
    """Add an order to restore from the survivors, and stop etcd."""
    order = new_order(Situation(seen, AUTOMATIC), OrderKind.SURVIVORS, by)
    order = evolve(order, cluster_id=CLUSTER_ID, replaces=(CLUSTER_ID,))
    return evolve(stopped(seen), recovery_record=RecoveryRecord(order=order))


class MissedElectionTests(SynchronousTestCase):
    """The backup is behind the heartbeat, and the survivor has an earlier term."""

    def decide(self, *, is_logged, by=None):
        """The next order, whose reason has to give both revisions."""
        seen = survivor(store(1, 2, 3, raft_term=3, is_logged=is_logged))
        step = prefer_backup(Situation(with_order(seen, by), AUTOMATIC), 50000)
        self.assertRegex(step.what, r"revision 50000\) missed an election.*revision 7")
        return step.record.order

    def test_no_log(self):
        """An old snapshot does not replace the survivor's data."""
        self.assertEqual(self.decide(is_logged=False).kind, OrderKind.STOP)

    def test_current_log(self):
        """A backup that lacks only seconds is used."""
        self.assertEqual(self.decide(is_logged=True).snapshot, SOURCE)

    def test_by_hand(self):
        """An operator gets the choice."""
        self.assertEqual(self.decide(is_logged=True, by="uid 0").kind, OrderKind.STOP)


class BackupTermTests(SynchronousTestCase):
    """The survivor has the heartbeat's term, 2, and a higher revision than the log."""

    def decide(self, by=None, **stored):
        """The step, if any."""
        answer = store(1, 2, 3, raft_term=2, **{"revision": 7, **stored})
        seen = with_order(survivor(answer), by)
        return prefer_backup(Situation(seen, AUTOMATIC), 50000)

    def test_same_term(self):
        """The survivor's data is used, as it is beside a backup without a term."""
        self.assertIsNone(self.decide(backup_term=2))
        self.assertIsNone(self.decide(backup_term=0))

    def test_later_term(self):
        """The backup is used."""
        self.assertEqual(self.decide(backup_term=3).record.order.snapshot, SOURCE)

    def test_catching_up(self):
        """An operator chooses if the log lacks writes from before that term."""
        order = self.decide("uid 0", backup_term=3, revision=8).record.order
        self.assertRegex(order.problem, "snapshot restore.*recover --keep")

    def test_unreadable(self):
        """Not even survivor mode guesses."""
        order = self.decide(backup_term=None, is_logged=True).record.order
        self.assertRegex(order.problem, "cannot be read.*snapshot restore.*--keep")


class NoDiscoveryTests(SynchronousTestCase):
    """The restorer cannot confirm that the voters of an automatic order are gone."""

    def test_wait_ends(self):
        """The wait becomes a halt, with a store or without one."""
        for answer, lost in ((store(1, 2, 3), QuorumUnheard()), (None, SeemsLost())):
            seen = with_order(survivor(answer))
            request = restore(Situation(seen, AUTOMATIC)).request
            seen = with_job(seen, request, result=DATA)
            long_lost = evolve(seen, since={lost: NOW - AUTOMATIC.quorum_patience})
            old_order = evolve(long_lost, now_at=seen.now_at + timedelta(minutes=3))
            for case, code in (
                (evolve(old_order, since={lost: NOW - 1}), Code.INSTANCES_AWAITED),
                (long_lost, Code.INSTANCES_AWAITED),
                (old_order, Code.RESTORE_FAILED),
            ):
                self.assertEqual(restore(Situation(case, AUTOMATIC)).code, code)


class AdviceTests(SynchronousTestCase):
    """Empty nodes have replaced two of three voters."""

    def remedy(self, seen):
        """What the survivor advises."""
        step = Wait(code=Code.NO_QUORUM, reason="no quorum")
        return explain_lost_majority(step, Situation(seen, AUTOMATIC)).remedy

    def test_unclear_disk(self):
        """No restore is promised while a node's disk prevents it."""
        seen = with_empty(with_empty(survivor(store(1, 2, 3)), 2), 3)
        self.assertIn("automatically", self.remedy(seen))
        seen = with_node(seen, node(4), says(DataKind.MISSING, store=POLICY.store))
        self.assertNotIn("automatically", self.remedy(seen))

    def test_mount(self):
        """Nor is one promised while a mount keeps the data from being set aside."""
        seen = with_empty(with_empty(survivor(store(1, 2, 3)), 2), 3)
        seen = evolve(seen, aside_problem=Problem("a mount"))
        self.assertNotIn("automatically", self.remedy(seen))
