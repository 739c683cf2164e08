"""When empty nodes restore a cluster by themselves, and in which steps."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.problem import Problem
from e2d.cluster.recovery.countdown import STORE_PATIENCE
from e2d.cluster.recovery.documents import state_from_json, state_to_json
from e2d.cluster.recovery.steps import (
    InstallRestored,
    RecordRecovery,
    StartJob,
    StopEtcd,
)
from e2d.cluster.situation import Situation
from e2d.cluster.steps import RestartMember, Wait
from e2d.model import (
    DataKind,
    RecoveryRecord,
    RecoveryState,
    RestoreClaim,
    RestorePhase,
    SnapshotSource,
    StoreAnswer,
    StoreState,
    format_id,
)
from e2d.model.codes import Code
from e2d.model.recovery import RestoreOffer
from tests.cluster.builders import (
    CLUSTER_ID,
    HOLDS,
    NOW,
    PAUSE,
    PENDING,
    code,
    founding,
    holder,
    lasting,
    member_id,
    member_ref,
    name,
    node,
    says,
    step,
    with_node,
    without_node,
)
from tests.cluster.restores import (
    POLICY,
    PROPOSAL,
    REQUEST,
    SOURCE,
    built,
    lost,
    prepared,
    store,
    survivor,
    typed,
    with_empty,
    with_job,
)

IN_PLACE = store(1, 2, 3, still_for=3.0)
CLAIM = RestoreClaim.of(PROPOSAL)
PROMISED = prepared(IN_PLACE, promises=(PROPOSAL,))


class StepTests(SynchronousTestCase):
    """Three empty nodes are at the addresses of the three old voters."""

    def test_prepares(self):
        """The lowest node builds the data, above the highest revision known."""
        start = step(lost(IN_PLACE), POLICY)
        self.assertEqual((start, start.request.above_revision), (StartJob(REQUEST), 9))

    def test_prepares_above_the_heartbeat(self):
        """The Raft index in the store counts, in case that the clock is behind."""
        old = evolve(IN_PLACE.clusters[0], raft_index=77)
        start = step(lost(evolve(IN_PLACE, clusters=(old,))), POLICY)
        self.assertEqual(start.request.above_index, 77)

    def test_proposes(self):
        """It proposes the next generation, and waits for each promise."""
        self.assertEqual(step(prepared(IN_PLACE), POLICY).record.promises, (PROPOSAL,))
        self.assertIn("agree: n3", step(with_empty(PROMISED, 3), POLICY).reason)

    def test_claims_and_commits(self):
        """It commits when it has the claim, and has read the store since."""
        self.assertEqual(step(PROMISED, POLICY), StartJob(CLAIM))
        claimed = with_job(PROMISED, CLAIM, result=True)
        before = evolve(claimed, store=evolve(IN_PLACE, asked_at=NOW - 1))
        self.assertEqual(code(before, POLICY), Code.RESTORING)
        record = RecoveryRecord(committed=PROPOSAL, phase=RestorePhase.INSTALL)
        self.assertEqual(step(claimed, POLICY).record, record)

    def test_claim_lost(self):
        """It commits nothing if another node has the claim."""
        self.assertIsInstance(
            step(with_job(PROMISED, CLAIM, result=False), POLICY), Wait
        )

    def test_killed(self):
        """A restore is undone before its commit, and finished after it."""
        undone = step(evolve(PROMISED, jobs={}), POLICY).record
        self.assertEqual(undone, RecoveryRecord(withdrawn=(PROPOSAL.proposal_id,)))
        committed = lost(None, committed=PROPOSAL, phase=RestorePhase.INSTALL)
        self.assertEqual(step(committed, POLICY), InstallRestored(PROPOSAL))

    def test_data_is_back(self):
        """A node with data ends it, even after the claim."""
        seen = with_node(with_job(PROMISED, CLAIM, result=True), holder(4))
        self.assertEqual(step(seen, POLICY).record.withdrawn, (PROPOSAL.proposal_id,))


class ClaimTests(SynchronousTestCase):
    """Only ``e2d recover --now`` commits a restore that the store has not recorded."""

    def commits(self, *, now: bool, **outcome) -> bool:
        """Whether an ordered restore is committed after this outcome of its claim."""
        order = typed(lost(IN_PLACE), now=now).record.order
        ready = built(lost(IN_PLACE, order=order, willing=True))
        (proposal,) = step(ready, POLICY).record.promises
        seen = lost(IN_PLACE, order=order, promises=(proposal,))
        seen = evolve(seen, jobs=ready.jobs)
        seen = with_job(seen, RestoreClaim.of(proposal), **outcome)
        taken = step(seen, POLICY)
        return isinstance(taken, RecordRecovery) and bool(taken.record.committed)

    def test_outcomes(self):
        """It waits for a claim that may yet succeed, and yields to another node's."""
        for outcome, patient, hurried in [
            ({"result": True}, True, True),
            ({"result": False}, False, False),
            ({"problem": "denied"}, False, True),
            ({"running": True, "ago": STORE_PATIENCE - 1}, False, False),
            ({"running": True, "ago": STORE_PATIENCE}, False, True),
        ]:
            found = [self.commits(now=now, **outcome) for now in (False, True)]
            self.assertEqual(found, [patient, hurried], outcome)

    def test_without_an_order(self):
        """It waits however long the claim hangs, and retries one that has failed."""
        hanging = with_job(PROMISED, CLAIM, running=True, ago=1e6)
        self.assertEqual(code(hanging, POLICY), Code.RESTORING)
        failed = {"problem": "denied", "failures": 1}
        waiting = step(with_job(PROMISED, CLAIM, **failed), POLICY)
        self.assertRegex(waiting.reason, "e2d recover --now.*denied")
        later = with_job(PROMISED, CLAIM, ago=60, **failed)
        self.assertEqual(step(later, POLICY), StartJob(CLAIM))


class FenceTests(SynchronousTestCase):
    """Not all old voters were replaced."""

    def test_silence_is_not_enough(self):
        """However long it lasts, a person has to name a missing majority."""
        halt = step(
            lasting(prepared(store(1, 5, 6, still_for=1e6)), 1e6, POLICY), POLICY
        )
        self.assertEqual(halt.code, Code.STORE_HOLDS)
        self.assertRegex(halt.remedy, "E2D-W06.*e2d recover --gone n5,n6")

    def test_copy_of_a_single_node(self):
        """A node without discovery does not call the old voter unreachable."""
        alone = evolve(POLICY, required_size=1, discovery_keys=())
        seen = evolve(PENDING, store=store(5), gossip=None, listening_since=None)
        halt = step(seen, alone)
        self.assertEqual(halt.code, Code.STORE_HOLDS)
        self.assertRegex(halt.reason, "^this configuration is for a single node.*n5")
        self.assertNotIn("unreachable", halt.reason + halt.remedy)
        self.assertRegex(halt.remedy, "initialPeers.*e2d recover --gone n5")

    def test_majority_is_not_enough(self):
        """One listed voter may have a quorum with voters that the list lacks."""
        seen = lasting(prepared(store(1, 2, 6, still_for=1e6)), 1e6, POLICY)
        halt = step(seen, POLICY)
        self.assertEqual(halt.code, Code.STORE_HOLDS)
        self.assertIn("e2d recover --gone n6", halt.remedy)

    def test_announced(self):
        """With a free slot, the heartbeat is watched for three intervals."""
        seen = prepared(store(1, 2, size=3, still_for=50))
        self.assertRegex(
            step(seen, POLICY).reason,
            "n1 .* 2 m 10 s unless unknown-1 .*0badf00d.*n2 was replaced.*unreachable",
        )
        proposed = step(prepared(store(1, 2, size=3, still_for=180)), POLICY)
        self.assertEqual(proposed.record.promises, (PROPOSAL,))

    def test_free_slots(self):
        """The free slots must be fewer than the listed voters."""
        few = step(prepared(store(1, 2, 3, size=5, still_for=180)), POLICY)
        self.assertEqual(few.record.promises, (PROPOSAL,))
        many = step(prepared(store(1, 2, 3, size=7, still_for=180)), POLICY)
        self.assertIn("--gone unknown-1,unknown-2,unknown-3,unknown-4", many.remedy)

    def test_old_restore(self):
        """The nodes of a restore that others have replaced hold no free slots."""
        old = evolve(PROPOSAL, generation=1, cluster_id=CLUSTER_ID, replaces=())
        old = evolve(old, proposal_id="1" * 32, nodes=founding(6, 7, 8).members)
        answer = store(1, 2, size=3, still_for=180)
        seen = prepared(evolve(answer, claims=(RestoreClaim.of(old),)))
        self.assertEqual(step(seen, POLICY).record.promises, (PROPOSAL,))

    def test_former_member(self):
        """Lost data blocks a restore, unless it was set aside and is on no list."""

        def beside(seen, member, *, has_set_aside):
            state = RecoveryState(has_set_aside=has_set_aside)
            said = evolve(says(DataKind.LOST, member_ref(member)), recovery=state)
            return with_node(seen, node(4), said)

        listed = beside(lost(IN_PLACE), 3, has_set_aside=True)
        self.assertEqual(code(listed, POLICY), Code.DATA_UNCLEAR)
        vanished = beside(lost(IN_PLACE), 4, has_set_aside=False)
        self.assertEqual(code(vanished, POLICY), Code.DATA_UNCLEAR)
        former = beside(prepared(IN_PLACE), 4, has_set_aside=True)
        self.assertEqual(len(step(former, POLICY).record.promises[0].nodes), 4)

    def test_known_voters(self):
        """An automatic restore records the voters that it knew of."""
        (proposal,) = step(prepared(IN_PLACE), POLICY).record.promises
        self.assertEqual(proposal.known_voters, tuple(map(member_id, (1, 2, 3))))

    def test_recovery_after(self):
        """Silence counts once it has lasted both in the ring and in the store."""
        policy = evolve(POLICY, recovery_after=600.0)

        def after(ring, still_for):
            seen = prepared(store(4, 5, 6, still_for=still_for))
            return step(lasting(seen, ring, policy), policy)

        self.assertEqual(after(599, 600).code, Code.RESTORE_DUE)
        self.assertEqual(after(600, 599).code, Code.RESTORE_DUE)
        self.assertEqual(
            after(600, 600).record.promises, (evolve(PROPOSAL, assumed=True),)
        )

    def test_heard_with_data(self):
        """The last survivor is not given up because its e2d restarts."""
        seen = evolve(prepared(store(1, 2, 6, still_for=1e6)), data_holders=(name(6),))
        self.assertIn("e2d recover --gone n6", step(seen, POLICY).remedy)

    def test_heartbeat_moves(self):
        """Nothing is even fetched while the old cluster writes."""
        self.assertEqual(
            code(lost(store(1, 2, 3, moved=True)), POLICY), Code.RESTORE_DUE
        )

    def test_restorer_has_failed(self):
        """Other nodes show the restorer's halt, and no countdown."""
        seen = lost(store(1, 2, 3, moved=True))
        failed = RecoveryState(
            newest_backup=f"{SOURCE.name}2", has_backups=True, problem="damaged"
        )
        report = evolve(says(store=POLICY.store), recovery=failed)
        seen = with_node(seen, node(2), report)
        self.assertEqual(code(seen, POLICY), Code.RESTORE_FAILED)

    def test_retry(self):
        """The last failure stays in the status and in gossip while a retry runs."""
        for answer in (IN_PLACE, store(1, 2, 3, moved=True, still_for=91)):
            seen = with_job(lost(answer), REQUEST, running=True, last_problem="memory")
            self.assertIn("memory", step(seen, POLICY).reason)
            own = Situation(seen, POLICY).recovery.report
            self.assertEqual(state_from_json(state_to_json(own)).last_problem, "memory")

    def test_retry_elsewhere(self):
        """Nodes that wait for the restorer's retry name its last failure."""
        retries = RecoveryState(
            newest_backup=f"{SOURCE.name}2", has_backups=True, last_problem="memory"
        )
        report = evolve(says(store=POLICY.store), recovery=retries)
        wait = step(with_node(lost(IN_PLACE), node(2), report), POLICY)
        self.assertEqual(wait.code, Code.RESTORING)
        self.assertIn(f"failed on {name(2)}: memory", wait.reason)

    def test_retry_after_another_node(self):
        """A node that takes over the restore names the other's failure."""
        failed = RecoveryState(has_backups=True, failures=1, problem="memory")
        report = evolve(says(store=POLICY.store), recovery=failed)
        seen = with_job(lost(IN_PLACE), REQUEST, running=True)
        wait = step(with_node(seen, node(2), report), POLICY)
        self.assertIn(f"failed on {name(2)}: memory", wait.reason)

    def test_retry_of_claim(self):
        """The claim's last failure stays in the status, too."""
        seen = with_job(PROMISED, CLAIM, running=True, last_problem="denied")
        self.assertIn("denied", step(seen, POLICY).reason)

    def test_heartbeat_has_stopped(self):
        """Once it is late, the data is built during the watch."""
        start = step(lost(store(1, 2, 3, moved=True, still_for=91)), POLICY)
        self.assertEqual(start, StartJob(REQUEST))

    def test_growing(self):
        """The free seats of a cluster may have been taken since its heartbeat."""
        halt = step(prepared(store(1, size=3, still_for=1e6)), POLICY)
        self.assertIn("--gone unknown-1,unknown-2", halt.remedy)

    def test_single(self):
        """A single node always watches: its address proves little."""
        seen = without_node(without_node(prepared(store(1, still_for=3.0)), 2), 3)
        self.assertEqual(code(seen, evolve(POLICY, required_size=1)), Code.RESTORE_DUE)


class RefusalTests(SynchronousTestCase):
    """The old cluster is fenced, and something else is against a restore."""

    def halts(self, words, answer=IN_PLACE, **policy):
        """A person is called."""
        halt = step(lost(answer), evolve(POLICY, **policy))
        self.assertEqual(halt.code, Code.STORE_HOLDS)
        self.assertIn(words, halt.reason)

    def test_configured(self):
        """The mode and the highest age hold."""
        self.halts("recovery.mode is manual", restores_snapshots=False)
        self.halts("recovery.maxAge", max_backup_age=299.0)

    def test_mount(self):
        """No backup is fetched for a restore to which this node could not agree."""
        mount = Problem("wal is a mount point", "unmount it")
        halt = step(evolve(lost(IN_PLACE), aside_problem=mount), POLICY)
        self.assertEqual(getattr(halt, "code", halt), Code.STORE_HOLDS)
        self.assertIn(mount.text, halt.reason)
        self.assertIn("unmount it", halt.remedy)

    def test_store(self):
        """The backup must surely be the newest, and of this cluster's name."""
        self.halts(
            "one is missing", evolve(IN_PLACE, newest=None, doubt="one is missing")
        )
        other = evolve(IN_PLACE.newest, cluster_name="staging")
        self.halts("'staging'", evolve(IN_PLACE, newest=other))

    def test_left(self):
        """A store that was left names its successor. Its backup has to be named."""
        offer = RestoreOffer("for the outdated backup", SOURCE.arguments)
        left = evolve(IN_PLACE, newest=None, doubt="moved", choices=(offer,))
        seen = lost(evolve(left, left_for="s3://new/"))
        seen = without_node(without_node(seen, 2), 3)
        halt = step(seen, POLICY)
        self.assertEqual(halt.code, Code.STORE_LEFT)
        self.assertRegex(halt.remedy, "to s3://new/.*snapshot restore 0badf00d")
        self.assertRegex(typed(seen).reason, "moved.*s3://new/.*restore 0badf00d")
        self.assertIn("WARNING: moved.", typed(seen, snapshot=SOURCE).lines)

    def test_renamed(self):
        """The command for a snapshot of the earlier name includes the change log."""
        source = SnapshotSource.up_to(SOURCE.name, 9)
        newest = evolve(IN_PLACE.newest, cluster_name="old", source=source)
        seen = lost(evolve(IN_PLACE, newest=newest))
        for advice in (step(seen, POLICY).remedy, typed(seen).reason):
            self.assertIn("snapshot restore 0badf00d --revision 9", advice)
            self.assertNotIn("set cluster.name", advice)

    def test_renamed_without_these_nodes(self):
        """The cluster under its new name may be alive, and would not be fenced."""
        seen = lost(store(1, 2, 3, cluster_name="new"))
        self.assertEqual(code(seen, POLICY), Code.STORE_HOLDS)
        for advice in (step(seen, POLICY).remedy, typed(seen).reason):
            self.assertIn("set cluster.name to 'new'", advice)

    def test_any_snapshot(self):
        """Advice to choose a snapshot says how to get the change log too."""
        seen = lost(evolve(IN_PLACE, newest=None, doubt="why"))
        seen = without_node(without_node(seen, 2), 3)
        for advice in (step(seen, POLICY).remedy, typed(seen).reason):
            self.assertRegex(advice, "restore VERSION.* --revision")

    def test_unsigned(self):
        """Whoever planted the newest backup does not leave it as the only way on."""
        offer = RestoreOffer("if you trust it", ("--unsigned",))
        seen = lost(evolve(IN_PLACE, newest=None, doubt="not signed", advice=offer))
        seen = without_node(without_node(seen, 2), 3)
        self.assertRegex(step(seen, POLICY).remedy, "--unsigned.*restore VERSION")

    def test_nodes_start_together(self):
        """Nobody is told to start the last node in the first seconds."""
        seen = without_node(lost(IN_PLACE), 3)
        said = step(evolve(seen, listening_since=seen.now - 1.0), POLICY)
        self.assertEqual((said.code, said.remedy), (Code.LISTENING, None))

    def test_nodes(self):
        """All nodes must be there, empty and not paused."""
        seen = lost(IN_PLACE)
        unmounted = with_node(seen, node(3), says(DataKind.LONG_MISSING))
        self.assertEqual(code(unmounted, POLICY), Code.DATA_UNCLEAR)
        too_few = step(without_node(seen, 3), POLICY)
        self.assertEqual(too_few.code, Code.RESTORE_DUE)
        self.assertIn("e2d recover --gone n3", too_few.remedy)
        self.assertEqual(code(evolve(seen, pause=PAUSE), POLICY), Code.PAUSED)


class OldMemberTests(SynchronousTestCase):
    """A member of the old cluster is back."""

    def test_promised(self):
        """It does not start while it has promised, or cannot read whether it has."""
        seen = evolve(PENDING, data=HOLDS)
        promise = evolve(PROPOSAL, nodes=PROPOSAL.nodes[::-1])
        promised = evolve(seen, recovery_record=RecoveryRecord(promises=(promise,)))
        self.assertEqual(code(promised, POLICY), Code.RESTORING)
        self.assertEqual(
            code(evolve(seen, recovery_problem=Problem("EIO")), POLICY), Code.UNREADABLE
        )

    def test_stopped(self):
        """
        It stops when a node knows of the commit, or the store of an assumed fence.
        """
        claim = RestoreClaim.of(evolve(PROPOSAL, assumed=True))
        told = with_empty(survivor(), 4, committed=PROPOSAL)
        self.assertIsInstance(step(told, POLICY), StopEtcd)
        self.assertIsInstance(
            step(survivor(evolve(IN_PLACE, claims=(claim,))), POLICY), StopEtcd
        )
        withdrawn = evolve(IN_PLACE, claims=(evolve(claim, withdrawn=True),))
        self.assertEqual(code(survivor(withdrawn), POLICY), Code.NO_QUORUM)

    def test_asks_first(self):
        """After a start of e2d, etcd waits for the store, but for 3 seconds at most."""
        seen = evolve(PENDING, data=HOLDS, started=NOW - 2.9)
        failed = evolve(seen, store=StoreAnswer(StoreState.UNCLEAR, "no route"))
        self.assertEqual(code(seen, POLICY), Code.CHECKING_STORE)
        self.assertEqual(code(failed, POLICY), Code.CHECKING_STORE)
        self.assertIsInstance(
            step(evolve(failed, started=NOW - 3), POLICY), RestartMember
        )

    def test_early_claim(self):
        """A claim keeps etcd down after that wait, although the store's look hangs."""
        claim = RestoreClaim.of(evolve(PROPOSAL, assumed=True))
        seen = evolve(PENDING, data=HOLDS, started=NOW - 3, early_claims=(claim,))
        self.assertEqual(code(seen, POLICY), Code.REPLACED)

    def test_going_back(self):
        """The preview names the restored cluster, whose writes are lost."""
        claim = RestoreClaim.of(evolve(PROPOSAL, assumed=True))
        seen = evolve(
            PENDING, data=HOLDS, store=evolve(store(1, 2, 3), claims=(claim,))
        )
        preview = typed(seen, keep=format_id(PROPOSAL.replaces[0]))
        (line,) = [each for each in preview.lines if "Will be given up" in each]
        self.assertIn(format_id(PROPOSAL.cluster_id), line)

    def test_starts_at_once(self):
        """It starts open as soon as the store has answered, or if there is none."""
        seen = evolve(PENDING, data=HOLDS, started=NOW)
        policy = evolve(POLICY, recovery_after=600.0)
        self.assertFalse(step(evolve(seen, store=IN_PLACE), policy).quarantined)
        self.assertIsInstance(step(seen, evolve(POLICY, store=None)), RestartMember)
