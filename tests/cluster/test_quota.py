"""What a restore does with data that fills etcd's quota."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.describing import describe
from e2d.cluster.etcd_keys import SizeInForce
from e2d.cluster.quota import is_full, why_too_large
from e2d.cluster.recovery.quarantine import finish_restore
from e2d.cluster.recovery.steps import ClearVolatile, RaiseNoSpace
from e2d.cluster.situation import Situation
from e2d.model import OrderKind, RecoveryRecord, RestorePhase
from tests.cluster.builders import CLUSTER_ID, cluster, member_id, step
from tests.cluster.restores import (
    HEALTHY,
    POLICY,
    PROPOSAL,
    REQUEST,
    SOURCE,
    TOO_LARGE,
    built,
    lost,
    ordered,
    store,
    with_job,
)

MIB = 1024 * 1024


class QuotaTests(SynchronousTestCase):
    """`e2d.cluster.quota`."""

    def test_trial_is_stricter(self):
        """Data that has passed a trial may grow a little, and is still not full."""
        self.assertIsNone(why_too_large(1900 * 1024, 2 * MIB))
        self.assertIn("etcd.quotaBackendBytes", why_too_large(1950 * 1024, 2 * MIB))
        self.assertFalse(is_full(1950 * 1024, 2 * MIB))
        self.assertTrue(is_full(2000 * 1024, 2 * MIB))


class PrepareTests(SynchronousTestCase):
    """The trial start has found the data too large."""

    def test_serving(self):
        """The order ends with the reason, and etcd is not stopped."""
        found = step(built(ordered(HEALTHY, snapshot=SOURCE), TOO_LARGE), POLICY)
        self.assertEqual(
            (found.record.order.kind, found.record.order.problem, found.stops_etcd),
            (OrderKind.STOP, "n1 failed: it is over the quota", False),
        )

    def test_total_loss(self):
        """Where nothing serves, it is restored all the same."""
        seen = with_job(lost(store(1, 2, 3, still_for=3)), REQUEST, result=TOO_LARGE)
        self.assertIn("proposing to restore", describe(step(seen, POLICY)))


class QuarantineTests(SynchronousTestCase):
    """The only voter of a restored cluster that is to have three."""

    def finish(self, restored=CLUSTER_ID, **changes):
        """Its next step."""
        committed = evolve(PROPOSAL, cluster_id=CLUSTER_ID, replaces=())
        record = RecoveryRecord(committed=committed, phase=RestorePhase.QUARANTINE)
        seen = evolve(cluster(1), recovery_record=record, **changes)
        size = SizeInForce(size=3, configured=3)
        seen = evolve(seen, keys=evolve(seen.keys, restored=restored, size=size))
        return finish_restore(Situation(seen, POLICY))

    def test_fits(self):
        """Data that fits waits for a second voter."""
        self.assertIsNone(self.finish())

    def test_cleared_first(self):
        """The alarm would prevent the first write, so it comes after that."""
        self.assertIsInstance(self.finish(None, quota_bytes=1), ClearVolatile)
        self.assertEqual(self.finish(quota_bytes=1), RaiseNoSpace(member_id(1)))

    def test_alarm(self):
        """Clients are let in under the alarm of any member, also of a learner."""
        found = self.finish(alarms=(("2", "NOSPACE"),))
        self.assertEqual(found.record.phase, RestorePhase.COMPARE)
