"""What a command about a recovery previews, orders or refuses."""

from __future__ import annotations

from datetime import timedelta
from functools import partial

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice.problem import Problem
from e2d.archive.names import SnapshotName
from e2d.archive.refusals import LogBroken
from e2d.cluster.diagnosis.quorum import OwnVoterList
from e2d.cluster.recovery.rules import advance_recovery
from e2d.cluster.recovery.steps import StopEtcd
from e2d.cluster.situation import Situation
from e2d.cluster.steps import RestartMember, Wait
from e2d.model import (
    DataKind,
    GossipState,
    LogPosition,
    OrderKind,
    SnapshotSource,
)
from e2d.model.recovery import RestoreOffer
from e2d.model.store import SHARED_LOG, Elsewhere
from e2d.model.summary import NodeSummary, NodeWarning
from tests.cluster.builders import (
    LINEAGE,
    MISSING,
    NOON,
    NOW,
    PAUSE,
    PENDING,
    STATUS,
    holder,
    lasting,
    member,
    member_ref,
    says,
    step,
    voter_list,
    with_gossip_state,
    with_node,
    without_node,
)
from tests.cluster.restores import (
    DATA,
    HEALTHY,
    POLICY,
    SOURCE,
    built,
    lost,
    ordered,
    stopped,
    store,
    survivor,
    typed,
    with_empty,
    with_holder,
    with_job,
)


class PreviewTests(SynchronousTestCase):
    """`preview`."""

    def test_living(self):
        """It says what is lost and who is stopped."""
        source, lost, stopped = typed(HEALTHY, snapshot=SOURCE).lines[:3]
        self.assertRegex(source, r"n1 .*0badf00d \(revision 7, 5 m old\)")
        self.assertRegex(lost, rf"lost.* {max(9, STATUS.revision)}\b")
        self.assertRegex(stopped, "set aside.*writes.* c1 .*n1, n2, n3")

    def test_other_name(self):
        """It says that the backup's cluster is not replaced, unless it is held here."""
        named = {"snapshot": SOURCE, "lineage": LINEAGE}
        renamed = store(1, 2, 3, cluster_name="blue")
        for seen, warns in (
            (lost(renamed), True),
            (lost(store(1, 2, 3)), False),
            (evolve(HEALTHY, store=renamed), False),
        ):
            text = " ".join(typed(seen, **named).lines)
            self.assertEqual("'blue' may still be running" in text, warns, text)

    def test_mount_here(self):
        """It is refused, and no order of another node is accepted."""
        refusal = typed(
            evolve(HEALTHY, aside_problem=Problem("a mount")), snapshot=SOURCE
        )
        self.assertEqual(refusal.reason, "a mount")
        for problem in (None, Problem("a mount")):
            seen = evolve(ordered(HEALTHY, snapshot=SOURCE), aside_problem=problem)
            state = Situation(seen, POLICY).recovery.local.state
            self.assertEqual(state.willing, problem is None)

    def test_mount_elsewhere(self):
        """It is refused if another node warns of one."""
        summary = NodeSummary(ready=True, details=(NodeWarning("E2D-W69", "a mount"),))
        state = evolve(says(DataKind.HOLDS, member_ref(2)), summary=summary)
        refusal = typed(with_node(HEALTHY, holder(2), state), snapshot=SOURCE)
        self.assertIn("set aside on n2", refusal.reason)

    def test_change_log(self):
        """With the log, it tells known losses from those that are only possible."""
        source = SnapshotSource.up_to(SOURCE.name, 9)

        def lines(heartbeat, **command):
            answer = store(1, 2, 3, revision=heartbeat)
            newest = evolve(answer.newest, source=source, revision=9)
            return typed(lost(evolve(answer, newest=newest)), **command).lines

        self.assertIn("up to revision 9 (the newest change is 5 m old)", lines(9)[0])
        self.assertRegex(lines(9)[1], "only writes .* none after revision 9 is known")
        self.assertRegex(lines(12)[1], "every write after revision 9; .* is 12")
        earlier = SnapshotSource.up_to(SOURCE.name, 8)
        self.assertRegex(lines(9, snapshot=earlier)[1], "after revision 8; .* is 9")

    def test_newer_copy(self):
        """Its writes count as lost, also if it is unreadable. No store is blamed."""

        def text(**found):
            answer = evolve(store(1, 2, 3), newest=None, doubt="why")
            seen = lost(evolve(answer, elsewhere=Elsewhere(**found)))
            return " ".join(typed(seen, snapshot=SOURCE).lines)

        self.assertRegex(text(places=("the copy",)), "any in the copy.* WARNING: why")
        denied = Problem("denied")
        self.assertIn("any in backups that cannot be checked", text(problem=denied))
        self.assertNotIn("highest", text(places=("the copy",)))

    def test_nothing_to_recover(self):
        """A cluster with a quorum is left alone."""
        self.assertIn("nothing to recover", typed(HEALTHY, now=True).reason)
        self.assertIn("no recovery to stop", typed(HEALTHY, stop=True).reason)
        self.assertIn("another generation", typed(HEALTHY, keep="n2").reason)
        self.assertIn("--keep: 'n9'", typed(HEALTHY, keep="n9").reason)

    def test_each_is_named(self):
        """Even a minority that is not heard must be named, and nobody else."""
        seen = without_node(HEALTHY, 3)
        self.assertIn("--gone n3", typed(seen, snapshot=SOURCE).refusal)
        self.assertIsNone(typed(seen, snapshot=SOURCE, gone=("n3",)).refusal)
        self.assertIn("--gone: 'n2'", typed(seen, snapshot=SOURCE, gone=("n2",)).reason)

    def test_stopped_member(self):
        """Its data counts for the loss, too."""
        seen = stopped(survivor(store(1, 2, 3)))
        seen = evolve(seen, data=evolve(seen.data, revision=1166))
        self.assertRegex(typed(seen, snapshot=SOURCE).lines[1], "1166, .* later ones")

    def test_voter_added_by_hand(self):
        """The list that the member has applied counts, unless it is older."""
        seen = survivor()
        members = [*map(member, (1, 2, 3)), member(4, started=False)]

        def unnamed(applied):
            voters = OwnVoterList()
            update = partial(voters.update, data=None, held=None)
            update(status=evolve(STATUS, raft_index=20), members=members[:3])
            status = evolve(STATUS, raft_applied_index=applied)
            found = update(status=status, members=None, unproved=members)
            return typed(evolve(seen, voter_list=found)).unnamed

        self.assertEqual(unnamed(21), ("a4", "n2", "n3"))
        self.assertEqual(unnamed(19), ("n2", "n3"))

    def test_voter_found_later(self):
        """The halt has the command for a voter that only the stopped log shows."""
        seen = stopped(ordered(survivor(), gone=("n2", "n3")))
        seen = evolve(seen, voter_list=voter_list(1, 2, 3, 4))
        self.assertEqual(step(seen, POLICY).code.value, "E2D-H24")
        self.assertIn("e2d recover --gone n4", step(seen, POLICY).remedy)
        self.assertEqual(
            typed(seen, gone=("n4",)).record.order.gone, ("n2", "n3", "n4")
        )

    def test_source(self):
        """Surviving data comes before a snapshot."""
        self.assertEqual(typed(survivor(store(1, 2, 3))).action, "survivors")
        self.assertEqual(typed(lost(store(1, 2, 3))).record.order.snapshot, SOURCE)

    def test_premise(self):
        """A confirmation does not hold for a voter that fell silent since."""
        before = typed(HEALTHY, snapshot=SOURCE, now=True)
        after = typed(without_node(HEALTHY, 3), snapshot=SOURCE, now=True)
        self.assertNotEqual(before.premise, after.premise)

    def test_not_now(self):
        """A pause, a disk that is not mounted and a suspect forbid it."""
        self.assertIn("e2d resume", typed(evolve(survivor(), pause=PAUSE)).reason)
        self.assertIn("mount its disk", typed(evolve(PENDING, data=MISSING)).reason)
        suspect = with_gossip_state(HEALTHY, 3, GossipState.SUSPECT)
        self.assertIn("dead: n3", typed(suspect).reason)


class OrderTests(SynchronousTestCase):
    """What the loop makes of an order."""

    def given_up(self, observation):
        """Why it becomes an order to stop."""
        order = step(observation, POLICY).record.order
        self.assertEqual(order.kind, OrderKind.STOP)
        return order.problem

    def test_fails(self):
        """A snapshot that cannot be restored stops no member."""
        seen = ordered(HEALTHY, snapshot=SOURCE)
        failed = with_job(
            seen, step(seen, POLICY).request, problem="damaged", failures=1
        )
        self.assertEqual(self.given_up(failed), "n1 failed: damaged")

    def test_expires(self):
        """A node that was down with an order does not carry it out a day later."""
        later = evolve(
            ordered(HEALTHY, snapshot=SOURCE), now_at=NOON + timedelta(days=1)
        )
        self.assertIn("within an hour", self.given_up(later))

    def test_not_gone(self):
        """A survivor stops for the order, unless a voter that it names is back."""
        seen = ordered(survivor(), now=True)
        self.assertIsInstance(step(seen, POLICY), StopEtcd)
        self.assertIn("n2 was declared", self.given_up(with_node(seen, holder(2))))

    def test_stop(self):
        """It holds a restore that e2d would make by itself."""
        seen = ordered(lost(store(1, 2, 3)), stop=True)
        self.assertIn("uid 0 ran", step(seen, POLICY).reason)

    def test_stale(self):
        """An order for survivors that comes back stops no member with a quorum."""
        record = typed(survivor()).record
        self.assertIn(
            "quorum again", self.given_up(with_holder(HEALTHY, 3, record=record))
        )

    def test_cut_off(self):
        """A node that loses touch does not set a serving cluster back later."""
        seen = without_node(ordered(HEALTHY, snapshot=SOURCE), 2)
        self.assertIn("contact with n2", self.given_up(seen))

    def test_no_promise(self):
        """Nobody stops for a node that is not willing, or for long for any other."""
        seen = with_holder(built(ordered(HEALTHY, snapshot=SOURCE)), 2, willing=True)
        self.assertIsNone(advance_recovery(Situation(seen, POLICY)))
        seen = with_holder(seen, 3, willing=True)
        seen = evolve(stopped(seen), recovery_record=step(seen, POLICY).record)
        self.assertIn("did not agree", self.given_up(lasting(seen, 45, POLICY)))

    def test_other_name(self):
        """A restore under another name replaces no cluster of the store."""
        seen = evolve(PENDING, store=store(4, 5, 6, cluster_name="production"))
        seen = built(ordered(seen, snapshot=SOURCE, lineage=LINEAGE, now=True))
        (proposal,) = step(seen, POLICY).record.promises
        self.assertEqual((proposal.replaces, proposal.lineage == LINEAGE), ((), False))

    def test_by_itself(self):
        """Mode survivor names nobody as gone whom the heartbeat lists."""
        policy = evolve(POLICY, restores_from_survivors=True)

        def planned(*voters):
            seen = with_empty(with_empty(survivor(store(*voters)), 2), 3)
            return step(lasting(seen, 30, policy), policy)

        self.assertEqual(planned(1, 2, 3).record.order.kind, OrderKind.SURVIVORS)
        self.assertIsInstance(planned(4, 5, 6), Wait)

    def test_etcd_first(self):
        """A record that a full disk would refuse does not come before etcd's start."""
        record = typed(lost(store(1, 2, 3)), stop=True).record
        seen = with_holder(stopped(HEALTHY), 2, record=record)
        self.assertIsInstance(step(seen, POLICY), RestartMember)


class NewerBackupTests(SynchronousTestCase):
    """The only survivor's log ends in term 2, and the backup at revision 7."""

    CHOICES = (RestoreOffer("for less", ("--revision", "5")),)
    DAMAGED = evolve(store(1, 2, 3), newest=None, doubt="a hole", choices=CHOICES)
    GONE = ("n2", "n3")

    def compared(self, answer, revision, **command):
        """The observation once the survivor's data is built, with the watch ahead."""
        seen = stopped(ordered(survivor(answer), gone=self.GONE, **command))
        return built(seen, evolve(DATA, revision=revision))

    def order(self, answer, revision):
        """The order that follows from that."""
        return step(self.compared(answer, revision), POLICY).record.order

    def added(self):
        """The observation once the order names the backup."""
        seen = self.compared(store(1, 2, 3), 6)
        return evolve(seen, recovery_record=step(seen, POLICY).record)

    def assert_survivor(self, answer, revision, **command):
        """The survivor's data is proposed."""
        seen = self.compared(answer, revision, now=True, **command)
        (proposal,) = step(seen, POLICY).record.promises
        self.assertEqual(proposal.source.last_entry.term, 2)

    def test_removed_member(self):
        """A log that removes its own member is no source, and the wait names a way."""
        seen = stopped(ordered(survivor(store(1, 2, 3)), now=True))
        waits = step(evolve(seen, data=evolve(seen.data, removed=True)), POLICY)
        self.assertRegex(waits.reason, "waiting for n1; .*e2d recover --gone")

    def test_preview(self):
        """It names the backup, or says that it is unusable and what to type."""

        def said(answer, **command):
            return " ".join(typed(survivor(answer), gone=self.GONE, **command).lines)

        self.assertRegex(said(store(1, 2, 3)), "instead: snapshot 0badf00d")
        self.assertIn("Users, roles and authentication", said(store(1, 2, 3)))
        self.assertRegex(said(self.DAMAGED), "WARNING.* --keep n1 --gone n2,n3")
        self.assertNotIn("0badf00d", said(store(1, 2, 3), keep="n1"))

    def test_newer_is_taken(self):
        """The backup is fetched at once, while the heartbeat is still watched."""
        self.assertEqual(step(self.added(), POLICY).request.source, SOURCE)
        self.assert_survivor(store(1, 2, 3), 7)

    def test_keep(self):
        """A person may choose the older data."""
        self.assert_survivor(store(1, 2, 3), 3, keep="n1")

    def test_backup_moves_on(self):
        """A backup that has grown during the watch is fetched again after it."""
        seen, later = built(self.added()), SnapshotSource.up_to(SOURCE.name, 9)

        def after(seconds):
            answer = store(1, 2, 3, still_for=seconds, backup_revision=9)
            answer = evolve(answer, newest=evolve(answer.newest, source=later))
            return step(evolve(seen, store=answer), POLICY)

        self.assertIsInstance(after(179.0), Wait)
        self.assertEqual(after(180.0).record.order.snapshot, later)

    def test_unusable(self):
        """The order ends at once, with a whole command however long the reason is."""
        order = self.order(self.DAMAGED, 6)
        self.assertIs(order.kind, OrderKind.STOP)
        self.assertIn("restore --gone n2,n3 --revision 5 -c CONFIG`; ", order.problem)
        order = self.order(evolve(self.DAMAGED, doubt="x" * 350), 6)
        self.assertRegex(order.problem, "x; [^;]* recover --keep n1 --gone n2,n3`$")
        self.assert_survivor(self.DAMAGED, 7)

    def test_long_reason(self):
        """A semicolon does not end it."""
        order = self.order(evolve(self.DAMAGED, doubt="a; " + "x" * 350), 6)
        self.assertIn("x" * 350, order.problem)

    def test_shared_log(self):
        """A preview warns if e2d may choose a backup that a clone has written to."""
        plain = store(1, 2, 3)
        shared = evolve(plain, newest=evolve(plain.newest, is_shared=True))
        seen = evolve(survivor(), store=shared)
        warning = f"WARNING: {SHARED_LOG}"
        self.assertIn(warning, typed(seen).lines)
        self.assertIn(warning, typed(lost(shared)).lines)
        self.assertNotIn(warning, typed(lost(plain)).lines)
        self.assertNotIn(warning, typed(seen, keep="n1").lines)
        self.assertNotIn(warning, typed(seen, snapshot=SOURCE).lines)

    def test_damage_inside(self):
        """So it does if the damage shows only when the backup is read."""
        folder = SnapshotName.parse(SOURCE.name).folder
        seen, error = self.added(), LogBroken(folder, 5, "damaged")
        outcome = {"problem": str(error), "failure": error.failure, "failures": 1}
        failed = with_job(seen, step(seen, POLICY).request, **outcome)
        problem = step(failed, POLICY).record.order.problem
        self.assertRegex(
            problem, "--gone n2,n3 --revision 5 -c CONFIG`;.* --keep n1 --gone n2,n3`$"
        )

    def test_newer_survivor_appears(self):
        """The backup was compared with an older log, so the order ends."""
        seen = with_holder(self.added(), 4, last_entry=LogPosition(term=2, index=21))
        self.assertIn("newer log", step(seen, POLICY).record.order.problem)

    def test_uncommitted_entries(self):
        """A higher revision does not count against a backup of a later term."""
        answer = store(1, 2, 3, raft_term=3, revision=7)
        self.assertEqual(self.order(answer, 12).snapshot, SOURCE)
        self.assert_survivor(store(1, 2, 3, raft_term=2, revision=7), 12)

    def test_either_may_be_newer(self):
        """If that backup is behind its heartbeat, a person has to choose."""
        problem = self.order(store(1, 2, 3, raft_term=3, revision=9), 8).problem
        self.assertRegex(problem, "restore --gone n2,n3 -c CONFIG`;.* --keep n1 --gone")


class OtherGenerationTests(SynchronousTestCase):
    """Generations 1 and 2 have the survivor's cluster ID. It is at revision 50."""

    ASKS = (
        "restore --now --generation 1 -c CONFIG`;.* --now --generation 2 -c CONFIG`;"
        ".* `e2d recover --keep n1 --now`$"
    )

    def both(self, saved=7, **more):
        """The store, in which generation 2 has a later term."""
        answer = store(1, 2, 3, revision=saved, backup_revision=saved, raft_term=3)
        later = evolve(answer.clusters[0], generation=2)
        return evolve(answer, clusters=(*store(1, 2, 3).clusters, later), **more)

    def decided(self, answer, generation, **command):
        """The record of a restorer that sees the store only after the command."""
        seen = stopped(ordered(survivor(store(1, 2, 3)), now=True, **command))
        seen = evolve(seen, store=answer, generation=generation)
        return step(built(seen, evolve(DATA, revision=50)), POLICY).record

    def test_refused(self):
        """The command stops nothing, and names each choice."""
        seen = evolve(survivor(self.both()), generation=1)
        self.assertRegex(typed(seen, now=True).reason, self.ASKS)
        self.assertIn("add `--gone n2,n3`", typed(seen).refusal)  # the choices need it

    def test_not_compared(self):
        """Neither the term nor the revision of another generation counts."""
        self.assertRegex(self.decided(self.both(7), 1).order.problem, self.ASKS)
        self.assertRegex(self.decided(self.both(60), 1).order.problem, self.ASKS)
        self.assertRegex(self.decided(self.both(60), 3).order.problem, self.ASKS)

    def test_not_sure(self):
        """The disk has no record, or the earlier generation has gone on."""
        self.assertRegex(self.decided(self.both(), None).order.problem, self.ASKS)
        rivals = self.both(rivals=(1, 2), newest=None)
        self.assertRegex(self.decided(rivals, 2).order.problem, self.ASKS)

    def test_own_past(self):
        """An earlier generation that has ended is no obstacle."""
        self.assertEqual(self.decided(self.both(60), 2).order.snapshot, SOURCE)

    def test_keep(self):
        """The advised command takes the survivor."""
        (proposal,) = self.decided(self.both(60), 1, keep="n1").promises
        self.assertEqual(proposal.source.last_entry.term, 2)


class HurryTests(SynchronousTestCase):
    """``--now``, a minute after the quorum was lost."""

    def preview(self, *voters, written_after=None, lost_for=60.0, **more):
        """Its last line."""
        answer = store(*voters, moved=True, written_after=written_after, **more)
        seen = with_empty(survivor(answer), 2)
        return typed(lasting(seen, lost_for, POLICY), now=True).lines[-1]

    def test_moved_before(self):
        """A heartbeat from before the loss holds nothing up."""
        self.assertNotIn(
            "first watches", self.preview(1, 4, 5, written_after=NOW - 61.0)
        )

    def test_moved_since(self):
        """A later one does, and the preview says so."""
        line = self.preview(1, 4, written_after=NOW - 59.0)
        self.assertRegex(line, "even with --now.* 1 m 30 s")

    def test_offered(self):
        """A preview offers ``--now`` only if that would skip the wait."""
        for age, expected in ((61.0, "add `--now`"), (59.0, "first watches")):
            answer = store(1, 4, moved=True, written_after=NOW - age)
            seen = lasting(with_empty(survivor(answer), 2), 60.0, POLICY)
            self.assertIn(expected, typed(seen, gone=("n3", "n4")).lines[-1])

    def test_may_be_alive(self):
        """The preview says how short the silence is, unless it is long enough."""
        line = self.preview(1, 4, 5, still_for=70.0)
        self.assertRegex(line, "^WARNING: .* may still be running.* as 1 m 10 s ago")
        self.assertIn("WARNING", self.preview(1, 4, 5, still_for=180.0))
        line = self.preview(1, 4, 5, still_for=180.0, lost_for=180.0)
        self.assertNotIn("WARNING", line)

    def test_logged_since(self):
        """A change that was stored since the loss is a sign of life, too."""
        since, before = (NOON - timedelta(seconds=each) for each in (40, 61))
        self.assertIn("even with --now", self.preview(1, 4, 5, last_write_at=since))
        line = self.preview(1, 4, 5, still_for=70.0, last_write_at=before)
        self.assertIn("as recently as 1 m 1 s", line)
