"""Tests of `e2d.cluster.diagnosis.cut_off`: the cluster serves without this node."""

from __future__ import annotations

from functools import partial

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.diagnosis.cut_off import RECONNECT, serves_elsewhere
from e2d.cluster.situation import Situation
from e2d.model import Starting
from e2d.model.codes import Code
from e2d.status.order_status import recovery_report
from tests.cluster.builders import NOW, PENDING, lasting, step
from tests.cluster.restores import (
    DATA,
    POLICY,
    SOURCE,
    built,
    ordered,
    stopped,
    store,
    survivor,
    typed,
    with_holder,
)

SERVES = "the cluster still serves, but this node is cut off from n2, n3"
BEATING = store(1, 2, 3, moved=True, written_after=NOW - 10.0, alive_after=NOW - 10.0)


def cut_off(answer=BEATING, seconds=60.0):
    """Node 1, which has heard of no quorum for some time."""
    seen = evolve(survivor(answer), member_on_record=True)
    return lasting(seen, seconds, POLICY)


class StatusTests(SynchronousTestCase):
    """What the plan says."""

    def assert_serves(self, observation, code, words=SERVES):
        """It says first that the cluster serves, and advises no restore."""
        said = step(observation, POLICY)
        self.assertEqual((said.code, said.remedy), (code, RECONNECT))
        self.assertTrue(said.reason.startswith(words), said.reason)

    def assert_lost(self, observation):
        """It gives the advice for a lost quorum."""
        self.assertRegex(step(observation, POLICY).remedy, "^start .*e2d recover")

    def test_member(self):
        """The code stays, before and after ten minutes, and after a reboot."""
        self.assert_serves(cut_off(), Code.NO_QUORUM)
        self.assert_serves(cut_off(seconds=600.0), Code.NOT_ENOUGH)
        child = Starting(pid=7, since=NOW - 60.0)
        self.assert_serves(evolve(cut_off(), child=child, status=None), Code.STARTING)

    def test_empty_node(self):
        """A new machine beyond a partition is not told to name the voters as gone."""
        answer = store(
            2, 3, 4, moved=True, written_after=NOW - 10.0, alive_after=NOW - 10.0
        )
        seen = lasting(evolve(PENDING, store=answer), 60.0, POLICY)
        self.assert_serves(seen, Code.STORE_HOLDS, "the cluster still serves")
        report = recovery_report(Situation(seen, POLICY), 0)
        self.assertIn("the cluster still serves", report.waits_for)
        self.assertIsNone(report.remedy)

    def test_frequent_heartbeats(self):
        """Their writer may change in between, but three that are missing count."""
        beat = partial(
            store,
            1,
            2,
            3,
            interval=10.0,
            written_after=NOW - 35.0,
            alive_after=NOW - 35.0,
        )
        self.assert_serves(cut_off(beat(still_for=29.0)), Code.NO_QUORUM)
        self.assert_lost(cut_off(beat(still_for=30.0)))

    def test_last_heartbeat(self):
        """One that may have been written before the quorum was lost proves nothing."""
        self.assert_lost(cut_off(seconds=9.0))

    def test_repaired_heartbeat(self):
        """One that was only copied back proves nothing, but still delays a restore."""
        seen = cut_off(store(1, 2, 3, moved=True, written_after=NOW - 10.0))
        self.assert_lost(seen)
        self.assertIn("just copied", serves_elsewhere(Situation(seen, POLICY)))

    def test_lost_since(self):
        """Neither does one whose successor is late, or a store that has gone silent."""
        late = store(
            1,
            2,
            3,
            still_for=90.0,
            moved=True,
            written_after=NOW - 95.0,
            alive_after=NOW - 95.0,
        )
        self.assert_lost(cut_off(late, 200.0))
        self.assert_lost(cut_off(evolve(BEATING, asked_at=NOW - 120.0)))

    def test_only_etcd(self):
        """The ring tells it too, once it would have told of a loss."""
        seen = with_holder(with_holder(cut_off(None), 2), 3)
        self.assert_serves(seen, Code.NO_QUORUM, "the cluster still serves on n2, n3")
        early = step(lasting(seen, 44.0, POLICY), POLICY)
        self.assertNotIn("still serves", early.reason)
        self.assertRegex(early.remedy, "^n2, n3 last reported a quorum.*Do not restore")


class CommandTests(SynchronousTestCase):
    """``e2d recover`` and ``e2d snapshot restore``."""

    def test_refused(self):
        """No option gets a second cluster, and none is advised."""
        for options in (
            {},
            {"gone": ("n2", "n3")},
            {"now": True, "keep": "n1"},
            {"now": True, "snapshot": SOURCE},
        ):
            reason = typed(cut_off(), **options).reason
            self.assertTrue(reason.startswith(SERVES), reason)
            self.assertNotIn("--", reason)

    def test_order_ends(self):
        """An order that was given before the next heartbeat ends with it."""
        seen = ordered(cut_off(store(1, 2, 3)), gone=("n2", "n3"))
        order = step(evolve(stopped(seen), store=BEATING), POLICY).record.order
        self.assertTrue(order.problem.startswith(SERVES), order.problem)

    def test_newer_snapshot(self):
        """It is not restored while the heartbeat is still watched."""
        seen = ordered(cut_off(store(1, 2, 3)), gone=("n2", "n3"))
        seen = built(stopped(seen), evolve(DATA, revision=3))
        seen = built(evolve(seen, recovery_record=step(seen, POLICY).record))
        self.assertEqual(step(seen, POLICY).code, Code.RESTORE_DUE)
