"""Nodes in another network have a living cluster's addresses, or its disks' clones."""

from __future__ import annotations

from datetime import timedelta

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.conditions import TwinSuspected
from e2d.cluster.diagnosis.twins import has_twin, twin_conditions
from e2d.cluster.recovery.fencing import fences
from e2d.cluster.recovery.orders import new_order, record_twin, stop_twin
from e2d.cluster.recovery.watching import seconds_to_watch
from e2d.cluster.situation import Situation
from e2d.model import DataKind, NodeID, OrderKind, RecoveryRecord, RestoreClaim
from e2d.model.codes import Code
from e2d.model.recovery import TwinSighting
from tests.cluster.builders import (
    CLUSTER_ID,
    NOON,
    NOW,
    code,
    holder,
    lasting,
    member,
    member_ref,
    says,
    step,
    url,
    voter_list,
    with_node,
    without_node,
)
from tests.cluster.restores import (
    HEALTHY,
    POLICY,
    PROPOSAL,
    SOURCE,
    lost,
    ordered,
    prepared,
    stopped,
    store,
    survivor,
    typed,
    with_empty,
    with_job,
)


def aged(age, still_for=0.0, **changes):
    """A store whose heartbeat had this age when it was first seen."""
    changes = {"interval": 10.0, "age_when_seen": age, **changes}
    return store(1, 2, 3, still_for=still_for, **changes)


def seconds(observation):
    """How long the restore still waits."""
    situation = Situation(observation, POLICY)
    return seconds_to_watch(situation, fences(situation))


def automatic(observation):
    """Add the order of ``recovery.mode: survivor``."""
    order = new_order(Situation(observation, POLICY), OrderKind.SURVIVORS, None)
    order = evolve(order, cluster_id=CLUSTER_ID, replaces=(CLUSTER_ID,))
    return evolve(observation, recovery_record=RecoveryRecord(order=order))


def clones(answer):
    """Nodes with the disks of all three voters, and no quorum."""
    seen = stopped(survivor(answer))
    for number in (2, 3):
        report = says(DataKind.HOLDS, member_ref(number))
        report = evolve(report, voter_list=voter_list(1, 2, 3))
        seen = with_node(seen, holder(number), report)
    return seen


class AgeTests(SynchronousTestCase):
    """An address proves nothing elsewhere, so the heartbeat has to be old."""

    def test_young(self):
        """The seconds that the store's clock does not show are watched."""
        self.assertEqual(seconds(lost(aged(15.0, still_for=4.0))), 11.0)
        self.assertEqual(code(prepared(aged(15.0, 14.9)), POLICY), Code.RESTORE_DUE)
        proposed = step(prepared(aged(15.0, 15.0)), POLICY)
        self.assertEqual(proposed.record.promises, (PROPOSAL,))

    def test_no_time(self):
        """Without the store's clock, all three intervals are watched."""
        self.assertEqual(seconds(lost(aged(0.0))), 30.0)

    def test_after_an_outage(self):
        """However old the heartbeat is, its writer gets the time to retry."""
        self.assertEqual(seconds(lost(aged(3600.0))), 3.0)

    def test_at_the_commit(self):
        """A new heartbeat cancels a restore that has its claim already."""
        seen = prepared(aged(0.0, moved=True), promises=(PROPOSAL,))
        seen = with_job(seen, RestoreClaim.of(PROPOSAL), result=True)
        self.assertEqual(step(seen, POLICY).record.withdrawn, (PROPOSAL.proposal_id,))

    def test_survivor_mode(self):
        """It also holds for one cloned disk beside empty nodes, and for three."""
        one = with_empty(with_empty(survivor(aged(5.0)), 2), 3)
        self.assertEqual(seconds(automatic(one)), 25.0)
        self.assertEqual(seconds(automatic(clones(aged(5.0)))), 25.0)

    def test_preview(self):
        """An operator is told of the wait, and warned if ``--now`` skips it."""
        seen = lost(aged(5.0))
        self.assertIn("snapshot store for 25 s", " ".join(typed(seen).lines))
        self.assertIn("may still be running", typed(seen, now=True).lines[-1])
        self.assertEqual(seconds(ordered(seen, now=True)), 0.0)

    def test_rollback(self):
        """A cluster that runs on these nodes is rolled back without the wait."""
        seen = evolve(HEALTHY, store=aged(0.0), fresh_id=PROPOSAL.proposal_id)
        self.assertEqual(seconds(ordered(seen, snapshot=SOURCE)), 0.0)

    def test_moved_disks(self):
        """An operator's restore waits if the voters' disks are at other addresses."""
        voters = tuple(evolve(member(n), peer_urls=(url(n + 3),)) for n in (1, 2, 3))
        (old,) = aged(5.0).clusters
        answer = evolve(aged(5.0), clusters=(evolve(old, voters=voters),))
        self.assertEqual(seconds(ordered(clones(answer), snapshot=SOURCE)), 25.0)

    def test_other_restore(self):
        """Others have just restored at these addresses, and have no heartbeat yet."""
        nodes = tuple(
            evolve(node, node_id=NodeID(f"{number:016x}"))
            for number, node in enumerate(PROPOSAL.nodes, start=0xF0)
        )
        claim = RestoreClaim.of(evolve(PROPOSAL, nodes=nodes))
        self.assertEqual(seconds(lost(evolve(aged(99.0), claims=(claim,)))), 180.0)
        own = evolve(aged(99.0), claims=(RestoreClaim.of(PROPOSAL),))
        self.assertEqual(seconds(lost(own)), 3.0)


BEATING = aged(0.0, moved=True, written_after=NOW - 1.0, alive_after=NOW - 1.0)


class HaltTests(SynchronousTestCase):
    """The heartbeat goes on, although the voters seem to be here."""

    def halted(self, seen):
        """The observation once the node has recorded what it saw."""
        seen = lasting(seen, 601.0, POLICY)
        return evolve(seen, recovery_record=step(seen, POLICY).record)

    def test_halts(self):
        """The node says that a cluster with its addresses is alive."""
        halt = step(self.halted(lost(BEATING)), POLICY)
        self.assertEqual(halt.code, Code.TWIN)
        self.assertIn("addresses is alive", halt.reason)
        self.assertNotIn("for now", halt.reason)

    def test_stored_reason(self):
        """Orders on disks and from other versions are recognized by these words."""
        self.assertEqual(
            self.halted(lost(BEATING)).recovery_record.order.problem,
            "a cluster with these nodes' addresses or disks was alive elsewhere",
        )

    def test_overlap(self):
        """A cluster that ends within minutes was being replaced: it is restored."""
        seen = lasting(lost(BEATING), 599.0, POLICY)
        self.assertEqual(step(seen, POLICY).code, Code.TWIN)
        self.assertRegex(step(seen, POLICY).reason, "for now.* 10 m")
        self.assertIn("is alive", typed(seen, now=True).reason)
        (old,) = BEATING.clusters
        ended = evolve(BEATING, clusters=(evolve(old, still_for=180.0),))
        seen = evolve(prepared(ended), since=seen.since)
        self.assertEqual(step(seen, POLICY).record.promises, (PROPOSAL,))

    def test_last_heartbeat(self):
        """One that arrives just after the members have lost quorum is their own."""
        seen = lasting(clones(BEATING), 3.0, POLICY)
        self.assertFalse(has_twin(Situation(seen, POLICY)))
        seen = lasting(seen, 10.0, POLICY)
        self.assertTrue(has_twin(Situation(seen, POLICY)))

    def test_suspicion_ends(self):
        """Two late heartbeats that are hours apart do not add up to a twin."""
        (old,) = BEATING.clusters
        ended = evolve(BEATING, clusters=(evolve(old, still_for=30.0),))
        self.assertEqual(twin_conditions(Situation(lost(ended), POLICY)), ())

    def test_one_heartbeat(self):
        """A single one may have been late, or copied into the store."""
        seen = lasting(lost(BEATING), 10.0, POLICY)
        seen = evolve(seen, since={**seen.since, TwinSuspected(): NOW - 0.5})
        wait = step(seen, POLICY)
        self.assertEqual(wait.code, Code.RESTORE_DUE)
        self.assertIn("same addresses in another network", wait.reason)

    def test_cut_off(self):
        """A node that lacks most of the voters is only cut off."""
        seen = without_node(without_node(lost(BEATING), 2), 3)
        self.assertEqual(twin_conditions(Situation(seen, POLICY)), ())

    def test_cloned_disks(self):
        """Clones stop their restore, too."""
        order = self.halted(automatic(clones(BEATING))).recovery_record.order
        self.assertEqual(order.kind, OrderKind.STOP)

    def test_refused(self):
        """No command restores while the heartbeat goes on."""
        seen = self.halted(lost(BEATING))
        self.assertIn("is alive", typed(seen, now=True).reason)
        self.assertIn("is alive", typed(seen, snapshot=SOURCE).reason)

    def test_silence(self):
        """After a restart and any silence, only an operator restores, and is warned."""
        record = self.halted(lost(BEATING)).recovery_record
        seen = evolve(lost(aged(9e3, still_for=9e3)), recovery_record=record)
        halt = step(seen, POLICY)
        self.assertEqual(halt.code, Code.TWIN)
        self.assertIn("was alive", halt.reason)
        self.assertRegex(" ".join(typed(seen).lines), "WARNING.*was alive")


def at(seconds):
    """A time by the other cluster's clock."""
    return NOON + timedelta(days=3, seconds=seconds)


def sighting(first, last):
    """The record of a node that saw heartbeats of these times."""
    return TwinSighting(cluster_id=CLUSTER_ID, first_at=at(first), last_at=at(last))


def restarted(heartbeat, twin, nodes=lost):
    """A new e2d has this on record, and finds an old heartbeat of a logged cluster."""
    seen = nodes(aged(40.0, is_logged=True, heartbeat_at=at(heartbeat)))
    return evolve(seen, recovery_record=RecoveryRecord(twin=twin))


class RecordTests(SynchronousTestCase):
    """A twin has on its disk when it first and last saw the other cluster."""

    def test_first(self):
        """The node writes the record before it halts."""
        (old,) = BEATING.clusters
        answer = evolve(BEATING, clusters=(evolve(old, heartbeat_at=at(0)),))
        seen = lasting(lost(answer), 10.0, POLICY)
        record = step(seen, POLICY).record
        self.assertEqual(record, RecoveryRecord(twin=sighting(0, 0)))
        self.assertEqual(code(evolve(seen, recovery_record=record), POLICY), Code.TWIN)

    def test_last(self):
        """The record is written once a minute, and not for each heartbeat."""
        seen = restarted(59, sighting(0, 0))
        self.assertIsNone(record_twin(Situation(seen, POLICY)))
        seen = restarted(60, sighting(0, 0))
        self.assertEqual(step(seen, POLICY).record.twin, sighting(0, 60))

    def test_three_minutes(self):
        """After a restart, no age shortens the watch, with or without cloned disks."""
        self.assertEqual(seconds(restarted(0, None)), 3.0)
        self.assertEqual(seconds(restarted(0, sighting(0, 0))), 180.0)
        cloned = automatic(restarted(0, None, clones))
        record = evolve(cloned.recovery_record, twin=sighting(0, 0))
        self.assertEqual(seconds(evolve(cloned, recovery_record=record)), 180.0)

    def test_ten_minutes(self):
        """A heartbeat from ten minutes after the first stops all restores."""
        self.assertIsNone(step(restarted(599, sighting(0, 0)), POLICY).record.order)
        order = step(restarted(600, sighting(0, 0)), POLICY).record.order
        self.assertEqual(order.kind, OrderKind.STOP)

    def test_clock_set_back(self):
        """The minutes so far still count if the other cluster's clock is set back."""
        seen = restarted(-3600, sighting(0, 300))
        self.assertEqual(step(seen, POLICY).record.twin, sighting(-3900, -3600))

    def test_operator(self):
        """The record does not stop an operator's restore of a silent cluster."""
        seen = ordered(restarted(600, None))
        record = evolve(seen.recovery_record, twin=sighting(0, 600))
        situation = Situation(evolve(seen, recovery_record=record), POLICY)
        self.assertIsNone(stop_twin(situation))

    def test_other_cluster(self):
        """The record delays no restore of another cluster."""
        seen = restarted(600, evolve(sighting(0, 0), cluster_id=CLUSTER_ID + 1))
        self.assertEqual(seconds(seen), 3.0)
        self.assertIsNone(stop_twin(Situation(seen, POLICY)))

    def test_quorum(self):
        """A node that reaches a quorum is no twin any more."""
        seen = evolve(HEALTHY, recovery_record=RecoveryRecord(twin=sighting(0, 0)))
        self.assertEqual(step(seen, POLICY).record, RecoveryRecord())
