"""Two clusters that share a store and no ring."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.cluster.backups.snapshots import may_prune
from e2d.cluster.conditions import NoQuorum
from e2d.cluster.guards import must_not_run
from e2d.cluster.recovery.rules import store_check_seconds
from e2d.cluster.recovery.steps import StopEtcd
from e2d.cluster.situation import Situation
from e2d.model import (
    DataKind,
    OrderKind,
    RecoveryRecord,
    RecoveryState,
    RestoreClaim,
    Serving,
    SnapshotSource,
    StoreAnswer,
    StoreState,
)
from e2d.model.codes import Code
from e2d.model.recovery import RestoreOffer
from e2d.status.order_status import recovery_report, recovery_warnings
from tests.cluster.builders import (
    NOON,
    NOW,
    code,
    holder,
    member,
    member_ref,
    node,
    says,
    step,
    with_node,
)
from tests.cluster.recovery.two_clusters import OTHER, OWN, beside, newer, of_generation
from tests.cluster.restores import (
    HEALTHY,
    NEW_CLUSTER,
    POLICY,
    PROPOSAL,
    built,
    lost,
    ordered,
    prepared,
    stopped,
    store,
    survivor,
    typed,
)

FAILED = StoreAnswer(StoreState.UNCLEAR, "503")
UNVERIFIED = RestoreClaim.of(PROPOSAL)

OLDER = beside(OWN, OTHER, claims=(UNVERIFIED,))


def rivals(own, other, claim):
    """This node's cluster and a silent one have both written since a claim."""
    clusters = sorted((own, other), key=lambda each: each.generation)
    seen = beside(*clusters, claims=(claim,), seen=of_generation(own.generation))
    return evolve(seen, store=evolve(seen.store, rivals=(1, 2), newest=None))


def older(**silence):
    """The other was restored from this cluster's backups."""
    silence = {"age_when_seen": 0.0, **(silence or {"still_for": 180.0})}
    other = evolve(OTHER, interval=10.0, **silence)
    return rivals(OWN, other, UNVERIFIED)


def restored():
    """This cluster was restored from the other's backups."""
    proposal = evolve(PROPOSAL, cluster_id=OWN.cluster_id, replaces=(NEW_CLUSTER,))
    other = evolve(OTHER, generation=1, still_for=180.0)
    return rivals(evolve(OWN, generation=2), other, RestoreClaim.of(proposal))


class ReplacedTests(SynchronousTestCase):
    """E2D-H25 on a node that has served on without the store."""

    def halt(self, revision, restored=OWN):
        """With this revision on the disk, after a restore of revision 9."""
        folder = ClusterFolder(
            lineage=OWN.lineage, generation=1, cluster_id=restored.cluster_id
        )
        name = SnapshotName(folder=folder, revision=7, taken_at=NOON, version="0" * 8)
        source = SnapshotSource.up_to(str(name), 9)
        proposal = evolve(PROPOSAL, assumed=True, source=source)
        claim = evolve(UNVERIFIED, proposal=proposal)
        seen = stopped(beside(OWN, OTHER, claims=(claim,)))
        seen = evolve(seen, data=evolve(seen.data, revision=revision))
        return must_not_run(Situation(seen, POLICY), OWN.cluster_id)

    def test_local_figures(self):
        """The store's revision and time are outdated, and are left out."""
        halt = self.halt(1166)
        self.assertIn("at revision 1166", halt.reason)
        self.assertNotIn("5 s ago", halt.reason)
        self.assertRegex(halt.remedy, "lose .*1157 or more.* switch")

    def test_way_back(self):
        """Its command names the nodes that were to be stopped."""
        self.assertIn("`e2d recover --keep c1 --gone n4,n5,n6`", self.halt(9).remedy)

    def test_one_ring(self):
        """The restored cluster may wait for this node, so a choice has to be made."""
        proposal = evolve(PROPOSAL, assumed=True, nodes=PROPOSAL.nodes[1:2])
        restored = evolve(member_ref(2), cluster_id=NEW_CLUSTER)
        said = evolve(
            says(DataKind.HOLDS, restored),
            recovery=RecoveryState(record=RecoveryRecord(committed=proposal)),
        )
        restorer = node(2, data=restored, lineage=OWN.lineage)
        seen = with_node(stopped(beside(OWN)), restorer, said)
        remedy = must_not_run(Situation(seen, POLICY), OWN.cluster_id).remedy
        self.assertRegex(remedy, "^run `e2d recover --keep c2`.*--keep c1`")
        self.assertNotRegex(remedy, "do nothing|--gone|stop e2d")
        self.assertIn("cluster c1 on n1, n3 ", str(typed(seen, keep="c2").lines))

    def test_not_known(self):
        """Without revisions that can be compared, it says so."""
        self.assertIn("cannot count", self.halt(None).remedy)
        self.assertIn("cannot count", self.halt(1166, OTHER).remedy)


class ReportTests(SynchronousTestCase):
    """Both sides say it first, and prune nothing."""

    def assert_reported(self, seen):
        """In the plan and the metric."""
        situation = Situation(seen, POLICY)
        self.assertEqual(code(seen, POLICY), Code.TWO_IN_STORE)
        self.assertTrue(recovery_report(situation, 0).two_clusters)
        self.assertFalse(may_prune(situation))

    def test_older(self):
        """The message says what each side holds."""
        self.assert_reported(OLDER)
        own, other = step(OLDER, POLICY).reason.split("the other is")
        self.assertRegex(own, "c1 on n1, n2, n3 .*generation 1, at revision 12 .* 7")
        self.assertRegex(other, "c2 on n4, n5, n6 .*generation 2.* 1000000020 .* 3 m")

    def test_claim_or_folder(self):
        """Either is enough, but not a claim that was withdrawn."""
        self.assert_reported(beside(OWN, OTHER))
        self.assert_reported(beside(OWN, claims=(UNVERIFIED,)))
        withdrawn = beside(OWN, claims=(evolve(UNVERIFIED, withdrawn=True),))
        self.assertTrue(may_prune(Situation(withdrawn, POLICY)))

    def test_newer(self):
        """The older one counts while its heartbeat goes on."""
        self.assert_reported(newer(NOW - 70))
        self.assertTrue(may_prune(Situation(newer(NOW - 240), POLICY)))
        self.assertTrue(may_prune(Situation(newer(None), POLICY)))

    def test_last_heartbeat(self):
        """The last one of a cluster that was stopped for the restore does not count."""
        seen = evolve(newer(NOW - 20), child=Serving(pid=77, since=NOW - 25))
        self.assertTrue(may_prune(Situation(seen, POLICY)))

    def test_same_id_again(self):
        """A cluster whose id was used before counts as its latest generation."""
        stored = OWN, OTHER, evolve(OWN, generation=3)
        seen = beside(*stored, claims=(UNVERIFIED,), seen=of_generation(3))
        self.assertTrue(may_prune(Situation(seen, POLICY)))

    def test_clone(self):
        """Its origin sees a later generation, and the clone that the origin lives."""
        both = OWN, evolve(OWN, generation=2)
        self.assert_reported(beside(*both))
        clone = beside(*both, seen=of_generation(2))
        self.assertTrue(may_prune(Situation(clone, POLICY)))
        forked = evolve(clone, store=evolve(clone.store, rivals=(1, 2)))
        self.assert_reported(forked)
        self.assertRegex(
            step(forked, POLICY).reason, "generation 2.*other is.*generation 1"
        )
        self.assertIn("--keep", step(forked, POLICY).remedy)

    def test_store_unread(self):
        """Pruning waits for the first look at the store, but not for its success."""
        self.assertFalse(may_prune(Situation(evolve(HEALTHY, store=None), POLICY)))
        self.assertTrue(may_prune(Situation(evolve(HEALTHY, store=FAILED), POLICY)))

    def test_other_lineage(self):
        """A restore of a plain file without the store has a lineage of its own."""
        other = evolve(OTHER, lineage="e" * 16, cluster_name=POLICY.cluster_name)
        seen = beside(OWN, evolve(other, alive_after=NOW - 70))
        self.assert_reported(seen)
        self.assertNotIn("--keep", step(seen, POLICY).remedy)
        for unrelated in ({"cluster_name": "staging"}, {"generation": 1}):
            seen = beside(OWN, evolve(other, alive_after=NOW - 70, **unrelated))
            self.assertTrue(may_prune(Situation(seen, POLICY)))

    def test_other_trouble(self):
        """A wait is still told, and under another code the warning stands in."""
        seen = beside(OWN, OTHER, seen=survivor())
        self.assertIn("; also E2D-W05: ", step(seen, POLICY).reason)
        situation = Situation(OLDER, POLICY)
        self.assertEqual(list(recovery_warnings(situation, "E2D-H26")), [])
        self.assertIn("E2D-H26", str(next(recovery_warnings(situation, None))))


class KeepTests(SynchronousTestCase):
    """``e2d recover --keep`` without a common ring."""

    def test_keep_the_newer(self):
        """On an old node, the command makes the claim count."""
        self.assertIs(typed(OLDER, keep="n5").record.order.kind, OrderKind.KEEP)
        self.assertIsInstance(step(ordered(OLDER, keep="c2"), POLICY), StopEtcd)

    def test_wrong_side(self):
        """On a node of the cluster to give up, it may say where to go."""
        self.assertIn(
            "To keep cluster c2, stop e2d on all nodes of cluster c1 (n1, n2, n3). Then"
            " run `e2d status` on a node of cluster c2 (n4, n5, n6)",
            typed(newer(NOW - 70), keep="n4").reason,
        )

    def test_keep_the_serving(self):
        """Either side only begins a generation above all others, and gives no order."""
        for seen in (older(), restored()):
            for name in ("n1", "n2", "c1"):
                preview = typed(seen, keep=name)
                self.assertEqual((preview.action, preview.generation), ("choose", 3))
                self.assertIsNone(preview.record.order)

    def test_only_a_claim(self):
        """The kept generation is also above one that has yet to start."""
        seen = beside(OWN, claims=(UNVERIFIED,), seen=of_generation(1))
        self.assertEqual(typed(seen, keep="n1").generation, 3)

    def test_other_still_writes(self):
        """The choice would not hold, so the other has to miss three heartbeats."""
        reason = typed(older(still_for=20.0), keep="n1").reason
        self.assertRegex(reason, "generation 2.* may still be .* 10 s$")
        self.assertEqual(typed(older(age_when_seen=30.0), keep="n1").generation, 3)

    def test_both_answers(self):
        """The halt has a command for each, also if the other's machines are gone."""
        self.assertRegex(
            step(older(), POLICY).remedy,
            "--keep n1`.*--keep n4`.*restore --generation 2 --gone n4,n5,n6",
        )

    def test_silent_rival(self):
        """The restored side does not turn healthy when the other falls silent."""
        self.assertEqual(code(restored(), POLICY), Code.TWO_IN_STORE)

    def test_no_quorum(self):
        """A plain recovery would choose, too, so it asks."""
        seen = survivor(older().store)
        self.assertRegex(typed(seen, now=True).reason, "--generation 2.*--keep n1")
        self.assertTrue(typed(seen, keep="n1", now=True).record.order.chosen)

    def test_newer_is_not_called_old(self):
        """Going back to the old cluster, no message calls the restored one "old"."""
        words = {"keep": "c1", "gone": ("n4", "n5", "n6")}
        claim = RestoreClaim.of(evolve(PROPOSAL, assumed=True))
        seen = stopped(beside(OWN, evolve(OTHER, still_for=1.0), claims=(claim,)))
        failed = evolve(seen, store=evolve(seen.store, state=StoreState.UNCLEAR))
        for preview in (
            typed(seen, **words),
            typed(seen, now=True, **words),
            typed(failed, **words),
        ):
            text = " ".join(preview.lines)
            self.assertNotRegex(text, "[Oo]ld (cluster|voters|members)")
            self.assertIn("the cluster to be replaced", text)

    def test_just_started(self):
        """Voters that are about to elect a leader are not restored."""
        seen = survivor(older().store)
        for number in (2, 3):
            said = says(DataKind.HOLDS, member_ref(number))
            said = evolve(said, voter_list=seen.voter_list)
            seen = with_node(seen, holder(number), said)
        early, late = (evolve(seen, since={NoQuorum(): NOW - n}) for n in (5, 30))
        self.assertIn("elect a leader", typed(early, keep="n1").reason)
        self.assertEqual(typed(late, keep="n1").action, "survivors")

    def test_store_fails(self):
        """The choice could not be recorded."""
        seen = older()
        failed = evolve(seen, store=evolve(seen.store, state=StoreState.UNCLEAR))
        self.assertIn("cannot be recorded", typed(failed, keep="n1").reason)

    def test_keys_unread(self):
        """A cluster that has quorum is never stopped for it."""
        self.assertIn("has quorum", typed(evolve(older(), keys=None), keep="n1").reason)


class SingleNodeTests(SynchronousTestCase):
    """An empty node is at the address of the only voter."""

    def test_assumed(self):
        """Its claim stops the old machine, which may have the same address."""
        (proposal,) = step(prepared(store(1, still_for=180.0)), POLICY).record.promises
        self.assertTrue(proposal.assumed)


def cloned(own, other, still_for=180.0):
    """This cluster is one generation, and a clone with its ID is another."""
    clusters = (
        evolve(OWN, generation=own, moved=True, still_for=180.0),
        evolve(
            OWN, generation=other, moved=True, still_for=still_for, age_when_seen=0.0
        ),
    )
    seen = beside(*sorted(clusters, key=lambda each: each.generation))
    return evolve(
        seen,
        store=evolve(seen.store, rivals=(1, 2), newest=None),
        keys=evolve(seen.keys, generation=own, lineage=OWN.lineage),
    )


class CloneTests(SynchronousTestCase):
    """``--keep`` with a node's own name, on either side."""

    SIDES = ((1, 2), (2, 1))

    def test_preview(self):
        """It names the other generation as given up."""
        for own, other in self.SIDES:
            lines = " ".join(typed(cloned(own, other), keep="n1").lines)
            self.assertRegex(lines, rf"given up.* at http\S+ \(generation {other}")

    def test_no_snapshot_yet(self):
        """The messages say that the other generation cannot be fetched."""
        seen = beside(OWN, evolve(OWN, generation=2, backup_revision=0))
        (warning,) = recovery_warnings(Situation(seen, POLICY), None)
        for text in (step(seen, POLICY).reason, warning.text):
            self.assertRegex(text, r"\(generation 2[^)]*no snapshot yet")

    def test_same_name(self):
        """A new node is not told to make sure that it never runs itself."""
        answer = evolve(
            store(4), newest=None, doubt="two", choices=(RestoreOffer("a"),)
        )
        clone = evolve(answer.clusters[0], voters=(evolve(member(4), name="n1"),))
        remedy = step(lost(evolve(answer, clusters=(clone,))), POLICY).remedy
        self.assertIn("that the other machine named n1 will never run", remedy)

    def test_looks_at_the_store(self):
        """Only a second cluster makes them frequent, and no other doubt."""
        seen = beside(OWN)
        broken = evolve(seen, store=evolve(seen.store, newest=None, doubt="a hole"))
        self.assertEqual(store_check_seconds(Situation(broken, POLICY)), 30)
        self.assertEqual(store_check_seconds(Situation(cloned(1, 2), POLICY)), 5)

    def test_other_still_writes(self):
        """Nothing is recorded until the other side has been silent."""
        for own, other in self.SIDES:
            reason = typed(cloned(own, other, 170.0), keep="n1").reason
            self.assertRegex(reason, f"generation {other}.* may still be .* 10 s$")

    def test_next_generation(self):
        """Without quorum the survivors make it, with a claim that stops the other."""
        seen = ordered(survivor(cloned(1, 2).store), keep="n1", now=True)
        self.assertIsInstance(step(seen, POLICY), StopEtcd)
        seen = stopped(seen)
        (proposal,) = step(built(seen), POLICY).record.promises
        self.assertEqual((proposal.generation, proposal.assumed), (3, True))
