"""What becomes of the order of a command that is interrupted."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.recovery.withdrawing import GivenOrder, Withdrawal, withdraw
from e2d.cluster.situation import Situation
from e2d.model import LogPosition, OrderKind, SurvivorSource
from tests.cluster.builders import CLUSTER_ID, founding
from tests.cluster.restores import HEALTHY, POLICY, PROPOSAL, SOURCE, ordered, survivor
from tests.simulation.changed import load_changed

MODULE = "cluster.recovery.withdrawing"


def given(observation):
    """The order that this node took."""
    order = observation.recovery_record.order
    return GivenOrder(
        order_id=order.order_id, serial=order.serial, after_generation=order.generation
    )


def with_record(observation, **changes):
    """The situation with another record."""
    record = evolve(observation.recovery_record, **changes)
    return Situation(evolve(observation, recovery_record=record), POLICY)


class WithdrawTests(SynchronousTestCase):
    """`withdraw`."""

    living = ordered(HEALTHY, snapshot=SOURCE)

    def test_stopped_first(self):
        """It counts as withdrawn only once the order to stop is on disk."""
        step = withdraw(with_record(self.living), given(self.living))
        self.assertEqual(step.before, self.living.recovery_record)
        self.assertIs(step.record.order.kind, OrderKind.STOP)
        after = with_record(self.living, order=step.record.order)
        self.assertIs(withdraw(after, given(self.living)), Withdrawal.WITHDRAWN)

    def test_committed(self):
        """After the commit nothing is written."""
        after = with_record(self.living, committed=PROPOSAL)
        self.assertIs(withdraw(after, given(self.living)), Withdrawal.COMMITTED)

    def test_only_its_own(self):
        """Another order stays, and so does this one once a command has amended it."""
        own = self.living.recovery_record.order
        for other in (evolve(own, order_id="b" * 32), evolve(own, serial=2)):
            after = with_record(self.living, order=other)
            self.assertIs(withdraw(after, given(self.living)), Withdrawal.REPLACED)

    def test_backup_added(self):
        """It is still its own once the restorer has added a newer backup."""
        seen = ordered(survivor(), now=True)
        added = evolve(seen.recovery_record.order, serial=2, snapshot=SOURCE)
        step = withdraw(with_record(seen, order=added), given(seen))
        self.assertIs(step.record.order.kind, OrderKind.STOP)

    def test_promised_to_a_survivor(self):
        """That one may commit before it hears of the stop; a mutant overlooks it."""
        seen = ordered(survivor(), now=True)
        stop = withdraw(with_record(seen), given(seen)).record.order
        promise = evolve(
            PROPOSAL,
            nodes=founding(1, 2).members[::-1],
            source=SurvivorSource(CLUSTER_ID, LogPosition(term=2, index=20)),
            ordered=True,
        )
        after = with_record(seen, order=stop, promises=(promise,))
        self.assertIs(withdraw(after, given(seen)), Withdrawal.PENDING)
        edit = (MODULE, "if may_commit", "if False")
        mutant = load_changed("no promise counts", (MODULE,), [edit], (MODULE,))[MODULE]
        self.assertEqual(mutant.withdraw(after, given(seen)).value, "withdrawn")
