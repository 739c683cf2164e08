"""Tests of `e2d.status.events`: turns become events."""

from __future__ import annotations

import re
from datetime import timedelta

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.advice import Advice, Command
from e2d.advice.problem import Problem
from e2d.cluster.etcd_keys import DrillReason, DrillRecord, LastSnapshot
from e2d.cluster.restarts.record import RestartRecord, Task
from e2d.cluster.situation import Situation
from e2d.model import ClusterID, EtcdRole, Job, JobKind, JobProgress
from e2d.model.codes import Code
from e2d.model.etcd import LongLock
from e2d.model.events import EventKind
from e2d.model.maintenance import DefragRequest
from e2d.model.summary import GivenUp, NodeSummary, NodeWarning
from e2d.status.document import status_of
from e2d.status.events import Event, event_document
from e2d.status.events.facts import BackupState, backup_state, summarize
from e2d.status.events.log import EventLog
from e2d.status.findings import Finding, findings_of
from e2d.status.order_status import last_restore
from e2d.status.report import PlanReport
from e2d.status.restore_notes import RESTART_CACHES
from e2d.status.summary import other_nodes
from e2d.status.warnings import coded
from simulation.fake_daemon import serving_report
from tests.cluster.backups.builders import mass_delete
from tests.cluster.builders import (
    NOON,
    PAUSE,
    THREE,
    cluster,
    dead,
    member,
    member_id,
    member_ids,
    name,
    status,
    unreached,
    with_learner,
    with_member,
)
from tests.cluster.restores import ordered
from tests.docs.pages import DOCS
from tests.options import slow
from tests.snapshots.samples import parts

WELL = cluster()
BLIND = evolve(WELL, members=None, keys=None, alarms=None)
URLS = [f"http://10.0.0.{number}:2379" for number in (1, 2, 3, 4)]
FAILING = "the store refuses"


def plan(kind: str, code: str | None = None) -> PlanReport:
    """A plan with the reason ``why``."""
    return PlanReport(
        kind=kind, code=code, reason="why", remedy=None, steps=(), look_again_seconds=5
    )


CONTENT, HALT, DUE = plan("content"), plan("halt", "E2D-H10"), plan("wait", "E2D-W23")


def keyed(seen=WELL, **keys):
    """With other keys of e2d in etcd."""
    return evolve(seen, keys=evolve(seen.keys, **keys))


def behind(seen):
    """With the highest id for this node's member."""
    own = evolve(member(1), member_id=member_id(7))
    return evolve(
        seen,
        status=evolve(seen.status, member_id=member_id(7)),
        members=(own, *seen.members[1:]),
    )


class EventCase(SynchronousTestCase):
    """
    Node 1, which has the lowest id.

    :ivar unsummarized: the names of the nodes whose reports have no summary.
    :ivar said: the summary of the other nodes.
    """

    unsummarized: tuple[str, ...] = ()
    said = NodeSummary(ready=True)
    policy = THREE
    failed_at = None
    findings = ()

    def setUp(self) -> None:
        """Its e2d has just started."""
        self.log, self.now = EventLog("prod", "r"), 0

    def judged(self, _seen, problem):
        """The state of the backups, and the findings."""
        return BackupState(problem), self.findings

    def turn(self, seen=WELL, decided=CONTENT, backups=None, seconds=5) -> list[str]:
        """Take a turn after some seconds; the kinds that its hooks get."""
        self.now += seconds
        at = NOON + timedelta(seconds=self.now)
        reports = tuple(
            evolve(each, state=evolve(each.state, summary=self.said))
            if each.name not in self.unsummarized
            else each
            for each in seen.reports
        )
        seen = evolve(seen, now=self.now, now_at=at, reports=reports)
        state, findings = self.judged(seen, backups)
        summary = summarize(Situation(seen, self.policy), decided, state)
        summary = evolve(summary, failed_at=self.failed_at, findings=findings)
        self.sent = self.log.record(summary)
        return [each.event for each in self.sent]


class SlownessTests(EventCase):
    """The warnings of a slow etcd."""

    def texts(self, slowness):
        """Those of the events of a turn."""
        summary = summarize(Situation(BLIND, THREE), CONTENT, BackupState())
        return [e.text for e in self.log.record(evolve(summary, slowness=slowness))]

    def test_restart_is_no_end(self) -> None:
        """Nor does another figure begin it again."""
        first, second = coded(Code.SLOW_DISK, "it is slow", "it is slower")
        self.assertEqual(self.texts([first]), ["It is slow (`e2d explain E2D-W50`)."])
        self.assertEqual([self.texts(None), self.texts([second])], [[], []])
        ended = f"The warning that a disk is slow has cleared on {name(1)}."
        self.assertEqual(self.texts([]), [ended])


class MassDeleteTests(EventCase):
    """The record that many keys were deleted."""

    def deleted(self, seen=WELL, **changes):
        """Take a turn with such a record."""
        events = self.turn(keyed(seen, mass_delete=mass_delete(**changes)))
        return events.count("many-keys-deleted")

    def test_once(self) -> None:
        """A delete that goes on, or whose record was gone for a while, is one event."""
        self.turn()
        self.assertEqual(self.deleted(), 1)
        event = event_document(self.sent[0])
        self.assertEqual((event["problem"], event["keys_left"]), (False, 500))
        self.assertIn("`e2d keys history --prefix '' --since 54`", event["text"])
        self.assertEqual(self.turn() + self.turn(BLIND), [])
        self.assertEqual(self.deleted(last_revision=70, keys_left=9), 0)
        self.assertEqual(self.deleted(first_revision=80, last_revision=80), 1)

    def test_restart(self) -> None:
        """The first record that a new e2d reads is no news."""
        self.turn(BLIND)
        self.assertEqual([self.deleted(), self.deleted()], [0, 0])

    def test_sender(self) -> None:
        """The node that wrote the record sends it, and the others only list it."""
        self.turn(behind(WELL))
        self.assertEqual(self.deleted(behind(WELL)), 1)
        self.assertEqual(self.deleted(behind(WELL), first_revision=55, node="n9"), 0)
        kinds = [each.event for each in self.log.events]
        self.assertEqual(kinds.count("many-keys-deleted"), 2)

    def test_old_record(self) -> None:
        """One that a client has put back is no news."""
        self.turn()
        self.assertEqual(self.deleted(at=NOON - timedelta(hours=2)), 0)


class MemberTests(EventCase):
    """Endpoints, members and leaders."""

    def test_start(self) -> None:
        """There is one event, with all endpoints, and then silence."""
        self.assertEqual(self.turn(BLIND), [])
        self.turn()
        self.assertEqual(
            [event_document(each) for each in self.sent],
            [
                {
                    "at": "2026-01-01T12:00:10Z",
                    "event": "endpoints-changed",
                    "text": f"The endpoints are {', '.join(URLS[:3])}.",
                    "problem": False,
                    "id": "r-1",
                    "cluster": "prod",
                    "node": name(1),
                    "endpoints": URLS[:3],
                }
            ],
        )
        self.assertEqual(self.turn(), [])

    def test_bootstrap(self) -> None:
        """The endpoints wait for the last voter, whose start is no event of its own."""
        self.assertEqual(self.turn(with_member(WELL, member(3, started=False))), [])
        self.assertEqual(self.turn(), ["endpoints-changed"])

    def test_voter_never_starts(self) -> None:
        """They do not wait for long."""
        two = with_member(WELL, member(3, started=False))
        self.turn(two)
        self.assertEqual(self.turn(two, seconds=10), ["endpoints-changed"])

    def test_not_known(self) -> None:
        """A lost quorum, and an election that changes nothing, are no events."""
        self.turn()
        self.turn(BLIND)
        self.turn(evolve(WELL, status=status(1, leader=None)))
        self.turn()
        self.assertEqual(len(self.log.events), 1)

    def test_join(self) -> None:
        """A member counts from its vote on."""
        self.turn()
        self.assertEqual(self.turn(with_learner(WELL, 4)), [])
        self.assertEqual(
            self.turn(cluster(voters=4)), ["member-added", "endpoints-changed"]
        )
        self.assertEqual(self.sent[0].details["member"], name(4))
        self.assertEqual(self.sent[1].details["endpoints"], tuple(URLS))

    def test_leader_removed_meanwhile(self) -> None:
        """Changes across a gap are reported, with the names from before."""
        self.turn(cluster(leader=3))
        self.turn(BLIND)
        self.assertEqual(
            self.turn(cluster(voters=2)),
            ["member-removed", "endpoints-changed", "leader-changed"],
        )
        self.assertEqual(self.sent[2].details, {"leader": name(1), "previous": name(3)})

    @slow
    def test_flapping(self) -> None:
        """An hour of elections is a few events, the last of which has the leader."""
        self.turn()
        for number in range(721):
            self.turn(cluster(leader=2 + number % 2))
        self.assertEqual(len(self.log.events), 1 + 6 + 11)
        self.turn(cluster(leader=1))
        self.turn(cluster(leader=1), seconds=300)
        self.assertEqual(self.log.events[-1].details["leader"], name(1))

    def test_bounded(self) -> None:
        """Members are never held back, and the list keeps the newest events."""
        for number in range(101):
            self.turn(cluster(voters=3 + number % 2))
        self.assertEqual(len(self.log.events), 100)
        self.assertEqual(self.log.events[-1].id, "r-201")


class DownTests(EventCase):
    """Voters that do not answer."""

    def setUp(self) -> None:
        """Node 3 has just died."""
        super().setUp()
        self.turn()
        self.turn(dead(WELL, 3))

    def test_down_and_up(self) -> None:
        """Each is reported once. A lost quorum does not end it."""
        self.assertEqual(self.turn(dead(WELL, 3), seconds=15), ["member-down"])
        (down,) = self.sent
        self.assertEqual(
            (down.text, down.problem, down.details),
            ("n3 does not answer.", True, {"member": "n3", "member_id": "a3"}),
        )
        self.assertEqual(self.turn(BLIND) + self.turn(dead(WELL, 3)), [])
        self.assertEqual(self.turn() + self.turn(), ["member-up"])

    def test_words(self) -> None:
        """They are those of the cause of the member's finding."""
        cause = Finding(Code.GAVE_UP, Problem("no memory"), ("n3",), is_relayed=True)
        down = Finding(Code.NODE_DOWN, Problem("x"), ("n3",), degrades=True)
        self.findings = [evolve(down, cause=cause), cause]
        self.turn(dead(WELL, 3), seconds=15)
        self.assertEqual(self.sent[0].text, "n3 does not answer; on n3: no memory.")

    def test_restarts(self) -> None:
        """Short silences do not add up, neither of one member nor of several."""
        self.turn(dead(WELL, 3), seconds=14)
        self.turn(dead(WELL, 2), seconds=14)
        self.turn(dead(WELL, 3), seconds=14)
        self.assertEqual(len(self.log.events), 1)

    def test_removed(self) -> None:
        """It is not up."""
        self.turn(dead(WELL, 3), seconds=15)
        self.assertEqual(
            self.turn(cluster(voters=2)), ["member-removed", "endpoints-changed"]
        )

    def test_learner(self) -> None:
        """Only voters count."""
        seen = dead(with_learner(WELL, 4), 4)
        self.assertEqual(self.turn(seen) + self.turn(seen, seconds=60), [])

    def test_etcd_of_the_sender(self) -> None:
        """Its e2d is alive, but sees neither event."""
        self.log, well = EventLog("prod", "r"), behind(cluster(voters=2, leader=2))
        self.turn(unreached(well, 2))
        self.assertEqual(self.turn(unreached(well, 2), seconds=15), ["member-down"])
        self.assertEqual(self.turn(well), ["member-up"])

    def test_flapping(self) -> None:
        """An hour of crashes is a few events."""
        for _ in range(144):
            self.turn(dead(WELL, 3), seconds=15)
            self.turn()
            self.turn(dead(WELL, 3))
        self.assertLessEqual(len(self.log.events), 1 + 6 + 12)


class SenderTests(EventCase):
    """A node whose id is higher than that of node 2."""

    def setUp(self) -> None:
        """It has seen a new leader."""
        super().setUp()
        self.turn(behind(cluster(leader=2)))
        self.seen = behind(cluster(leader=3))
        self.first = self.turn(self.seen)

    def test_lists_it(self) -> None:
        """It has the event, and leaves it to node 2 for good."""
        self.assertEqual(self.log.events[-1].event, "leader-changed")
        self.assertEqual(self.first + self.turn(self.seen, seconds=45), [])
        self.assertEqual(self.turn(dead(dead(self.seen, 2), 3)), [])

    def test_next_in_line(self) -> None:
        """If the sender has died, only the next one steps in."""
        self.assertEqual(self.turn(dead(self.seen, 2)), [])
        gone = dead(dead(self.seen, 2), 3)
        self.assertEqual(self.turn(gone), ["leader-changed"])
        self.assertEqual(self.turn(gone), [])

    def test_sender_without_etcd(self) -> None:
        """It may come back and see the event, but is not waited for long."""
        down = unreached(unreached(self.seen, 2), 3)
        self.assertEqual(self.turn(down), [])
        self.assertEqual(self.turn(down, seconds=40)[0], "leader-changed")

    def test_senders_have_restarted(self) -> None:
        """They do not know who led before, even if the quorum returns much later."""
        self.turn(self.seen, seconds=45)
        self.turn(dead(dead(BLIND, 2), 3))
        self.turn(BLIND)
        back = behind(cluster(leader=2))
        self.assertEqual(self.turn(back, seconds=60), ["leader-changed"])
        self.assertEqual(self.turn(self.seen, seconds=10), [])

    def test_unsummarized_nodes(self) -> None:
        """They are not waited for."""
        self.turn(self.seen, seconds=45)
        self.unsummarized = (name(2), name(3))
        self.assertEqual(self.turn(behind(cluster(leader=2))), ["leader-changed"])

    def test_new_voter(self) -> None:
        """One with a lower id has not seen itself being added, and is passed over."""
        alone = dead(self.seen, 3)
        self.turn(alone, seconds=45)
        self.turn(with_member(alone, member(2, role=EtcdRole.LEARNER)))
        self.assertIn("member-added", self.turn(alone))

    def test_this_node_is_new(self) -> None:
        """It sends what it sees, since the others may not know that it is new."""
        self.log = EventLog("prod", "r")
        self.turn(evolve(BLIND, status=status(1, role=EtcdRole.LEARNER)))
        self.turn()
        self.assertEqual(self.turn(cluster(leader=2)), ["leader-changed"])


class QuorumTests(EventCase):
    """A voter whose etcd answers, but has no majority."""

    ALONE = dead(dead(BLIND, 2), 3)

    def after_a_minute(self, seen, decided=CONTENT) -> list[str]:
        """The kinds that are sent while this lasts."""
        return self.turn(seen, decided) + self.turn(seen, decided, seconds=60)

    def test_lost_and_regained(self) -> None:
        """Each is sent once, by every voter, and an election is neither."""
        self.turn(behind(WELL))
        alone = evolve(self.ALONE, status=behind(WELL).status)
        self.assertEqual(self.turn(alone) + self.turn(alone, seconds=14), [])
        self.assertEqual(self.turn(alone, seconds=1), ["quorum-lost"])
        self.assertEqual(self.sent[0].details, {"code": "E2D-W05"})
        self.assertEqual(self.after_a_minute(alone), [])
        self.assertEqual(self.after_a_minute(behind(WELL)), ["quorum-regained"])

    def test_short_outage(self) -> None:
        """It is listed at once, and so is its end, but hooks get neither."""
        self.turn()
        self.assertEqual(self.turn(self.ALONE), [])
        self.assertEqual(self.log.events[-1].event, "quorum-lost")
        self.assertEqual(self.turn(), [])
        self.assertEqual(self.log.events[-1].event, "quorum-regained")

    def test_listed_once(self) -> None:
        """Hooks get the event that is in the list."""
        self.turn()
        self.after_a_minute(self.ALONE)
        self.assertEqual(list(self.log.events[1:]), self.sent)

    def test_election_is_not_listed(self) -> None:
        """Another node still says that it has a quorum."""
        self.turn()
        self.turn(BLIND)
        self.assertEqual(self.log.events[1:], ())

    def test_others_are_frozen(self) -> None:
        """Their nodes claim a quorum for long, so the list does not wait for them."""
        self.turn()
        self.assertEqual(self.turn(BLIND) + self.turn(BLIND), [])
        self.assertEqual(self.log.events[-1].event, "quorum-lost")

    def test_start(self) -> None:
        """A node that waits for the others has lost nothing."""
        self.assertEqual(self.after_a_minute(self.ALONE), [])
        self.assertEqual(self.turn(), ["endpoints-changed"])

    def test_only_this_member(self) -> None:
        """Its etcd is down, or the others say that they have a quorum."""
        self.turn()
        self.assertEqual(self.after_a_minute(evolve(self.ALONE, status=None)), [])
        self.assertEqual(self.after_a_minute(BLIND), [])
        self.assertEqual(self.turn(self.ALONE), ["quorum-lost"])

    def test_restore(self) -> None:
        """It stops the old members, and the new cluster takes a while to serve."""
        self.turn()
        self.assertEqual(self.after_a_minute(ordered(self.ALONE)), [])
        self.assertEqual(self.after_a_minute(self.ALONE, DUE), ["restore-due"])
        new = evolve(self.ALONE, status=evolve(WELL.status, cluster_id=ClusterID(9)))
        self.assertEqual(self.after_a_minute(new), [])


class TroubleTests(EventCase):
    """Halts, restores, backups and drills."""

    def test_halt(self) -> None:
        """It needs no quorum, and another attempt does not end it."""
        self.assertEqual(self.turn(BLIND, HALT), ["halt-began"])
        self.assertEqual(self.sent[0].details, {"code": "E2D-H10"})
        self.assertTrue(self.sent[0].problem)
        self.assertEqual(self.turn(BLIND, plan("wait", "E2D-W01")), [])
        self.assertEqual(self.turn(BLIND, HALT, seconds=60), [])
        self.assertEqual(self.turn(BLIND, plan("halt", "E2D-H13")), ["halt-began"])
        self.assertEqual(self.turn(), ["halt-ended", "endpoints-changed"])

    def test_halt_ends_in_a_wait(self) -> None:
        """After a minute, as for a node that has become a spare."""
        self.turn(BLIND, HALT)
        spare = plan("wait", "E2D-W21")
        self.turn(BLIND, spare)
        self.assertEqual(self.turn(BLIND, spare, seconds=60), ["halt-ended"])

    def test_restore_begun(self) -> None:
        """The plan's advice is for a wait that lasts, and would mislead in a chat."""
        self.assertEqual(self.turn(BLIND, plan("wait", "E2D-W24")), ["restore-due"])
        self.assertNotIn("why", self.sent[0].text)

    def test_restore_cancelled(self) -> None:
        """The old cluster is back, even if that came from a restore itself."""
        old = keyed(restored=WELL.status.cluster_id, generation=2)
        self.assertEqual(self.turn(BLIND, DUE), ["restore-due"])
        self.assertEqual(self.turn(BLIND, plan("wait", "E2D-W24")), [])
        self.assertEqual(self.turn(old), ["restore-cancelled", "endpoints-changed"])

    def test_restore_cancelled_on_a_spare(self) -> None:
        """It hears that from other nodes. When it joins later, nothing was restored."""
        spare = evolve(BLIND, status=None)
        self.turn(spare, DUE)
        self.assertEqual(
            self.turn(spare, plan("wait", "E2D-W21")), ["restore-cancelled"]
        )
        self.turn(keyed(restored=WELL.status.cluster_id, generation=2))
        self.assertEqual([e.event for e in self.log.events[2:]], ["endpoints-changed"])

    def test_restored_elsewhere(self) -> None:
        """This node lists it. New members and a new leader are part of the restore."""
        self.turn()
        self.turn(BLIND, DUE)
        new = keyed(cluster(voters=2, leader=2), restored=ClusterID(9), generation=2)
        new = evolve(new, status=evolve(new.status, cluster_id=ClusterID(9)))
        self.assertEqual(self.turn(new), ["endpoints-changed"])
        self.assertEqual(
            [each.event for each in self.log.events[1:]],
            ["restore-due", "restore-done", "endpoints-changed"],
        )
        self.assertIn("may be lost", self.log.events[2].text)

    def restored(self, locks=(), **keys) -> str:
        """The text of the event for a cluster that was restored."""
        self.turn()
        self.turn(BLIND, DUE)
        new = keyed(restored=ClusterID(9), generation=2, **keys)
        status = evolve(new.status, cluster_id=ClusterID(9))
        self.turn(evolve(new, status=status, long_locks=locks))
        return self.log.events[2].text

    def test_kubernetes_restored(self) -> None:
        """The event warns of pods that run twice."""
        self.assertIn("pods", self.restored(kubernetes_restored_at=WELL.now_at))

    def test_kubernetes_restored_a_day_ago(self) -> None:
        """That advice has ended."""
        at = WELL.now_at - timedelta(days=1)
        self.assertNotIn("pods", self.restored(kubernetes_restored_at=at))

    def test_patroni_restored(self) -> None:
        """The event names a cancelled switchover."""
        text = self.restored(patroni={"switchover": WELL.now_at})
        self.assertIn("cancelled a switchover", text)

    def test_patroni_restored_a_day_ago(self) -> None:
        """That advice has ended."""
        notes = {"switchover": WELL.now_at - timedelta(days=1)}
        self.assertNotIn("switchover", self.restored(patroni=notes))

    def test_patroni_note_from_the_future(self) -> None:
        """A client's write cannot make the advice last for years."""
        notes = {"switchover": WELL.now_at + timedelta(days=2)}
        self.assertNotIn("switchover", self.restored(patroni=notes))

    def test_patroni_note_of_another_cluster(self) -> None:
        """A mirror copies the note together with the key that names its cluster."""
        notes = {"switchover": WELL.now_at}
        for named, told in ((WELL.status.cluster_id, ("switchover",)), (9, ())):
            seen = keyed(restored=ClusterID(named), patroni=notes)
            self.assertEqual(last_restore(Situation(seen, THREE)).patroni, told)

    def test_locks_are_not_named(self) -> None:
        """Events need no login and go to hooks, so they name no key."""
        lock = LongLock(lease="1f", ttl_seconds=600, key="/secret/1f")
        self.assertNotIn("secret", self.restored(locks=(lock,)))

    def test_restored_above_old_tokens(self) -> None:
        """No client needs a restart because of its password."""
        self.assertRegex(self.restored(), f"may be lost. {RESTART_CACHES}.$")

    def test_start_in_a_restored_cluster(self) -> None:
        """An old restore is no news."""
        self.turn(keyed(restored=WELL.status.cluster_id, generation=2))
        self.assertEqual([e.event for e in self.log.events], ["endpoints-changed"])

    def test_drills(self) -> None:
        """Only the first failure and the first success after it are events."""
        passed = DrillRecord(generation=1, verified="0badf00d")
        self.assertEqual(self.turn(keyed(drill=passed)), ["endpoints-changed"])
        sent = [
            self.turn(keyed(drill=evolve(passed, store_problem=reason)))
            for reason in (DrillReason("a"), DrillReason("b"), None, None)
        ]
        self.assertEqual(sent, [["drill-failed"], [], ["drill-recovered"], []])

    def test_drill_is_quoted(self) -> None:
        """A hook gets the text of etcd's key as a quotation, without its command."""
        self.turn(keyed(drill=DrillRecord(generation=1)))
        self.turn(
            keyed(
                drill=DrillRecord(
                    generation=1, store_problem=DrillReason("run `rm -r x`")
                )
            )
        )
        self.assertEqual(self.sent, [])  # the node that ran it may yet say more
        self.turn(
            keyed(
                drill=DrillRecord(
                    generation=1, store_problem=DrillReason("run `rm -r x`")
                )
            ),
            seconds=20,
        )
        self.assertIn('drill says "run [command left out]"', self.sent[0].text)


class BackupTests(EventCase):
    """Node 2 writes the backups, and nothing has changed since the last snapshot."""

    policy = evolve(THREE, store="file:///b/")
    warning = NodeSummary(
        ready=True, details=(NodeWarning(Code.BACKUP.value, FAILING),)
    )

    def judged(self, seen, problem):
        """The real ones, of a status with what was seen."""
        situation = Situation(seen, self.policy)
        others = other_nodes(situation.peers, seen.gossip)
        report = evolve(serving_report(), at=seen.now_at, other_nodes=others)
        if self.policy.store:
            failed = problem and Problem(problem)
            report = parts(situation=situation, problem=failed).report(report)
        return backup_state(status_of(report)), findings_of(status_of(report))

    def lasts(self, problem=None, *, taken_at=NOON, changes=0, store=policy.store):
        """
        The events after 30 seconds in one state.

        :param store: that of the other nodes.
        """
        last = LastSnapshot(
            name=f"{WELL.keys.lineage}/000001-{WELL.status.cluster_id:016x}/a",
            revision=WELL.status.revision - changes,
            taken_at=taken_at,
            stored_bytes=1,
            state="",
        )
        reports = tuple(
            evolve(e, state=evolve(e.state, store=store)) for e in WELL.reports
        )
        seen = evolve(keyed(snapshot=last), reports=reports)
        self.assertNotIn("backup", str(self.turn(seen, backups=problem)))
        return self.turn(seen, backups=problem, seconds=30)

    def test_lasting(self) -> None:
        """A failure counts when it lasts. So does its end, without a new snapshot."""
        self.turn(backups=FAILING)
        self.assertEqual(self.lasts(), [])
        self.assertEqual(self.lasts(FAILING), ["backup-failed"])
        self.assertEqual(self.lasts(), ["backup-recovered"])

    def test_drill_advice(self) -> None:
        """The event of a failed drill has the advice of the node that ran it."""
        self.turn(keyed(drill=DrillRecord(generation=1)))
        text = Advice("a restore drill failed: see ", Command("e2d snapshot list"))
        warning = NodeWarning(Code.DRILL.value, text)
        self.said = NodeSummary(ready=True, details=(warning,))
        self.turn(
            keyed(
                drill=DrillRecord(
                    generation=1, store_problem=DrillReason("see `rm -r x`")
                )
            )
        )
        self.assertIn("drill failed: see `e2d snapshot list`", self.sent[0].text)

    def test_passed_on(self) -> None:
        """That another node tries now is no recovery; that it succeeds is one."""
        self.lasts(FAILING)
        self.assertEqual(self.lasts(changes=5), [])
        self.said = self.warning
        self.assertEqual(self.lasts(), [])
        at = NOON + timedelta(seconds=self.now)
        self.assertEqual(self.lasts(taken_at=at), [])
        self.said = EventCase.said
        self.assertEqual(self.lasts(taken_at=at, changes=5), ["backup-recovered"])

    def test_own_duty(self) -> None:
        """The node that writes them needs a proof too, not just no warning."""
        self.lasts(FAILING)
        self.assertEqual(self.lasts(store=None, changes=5), [])
        self.assertEqual(self.lasts(FAILING), [])
        self.assertEqual(self.lasts(store=None), ["backup-recovered"])

    def test_unsummarized_node(self) -> None:
        """It would not tell of its failure."""
        self.lasts(FAILING)
        self.unsummarized = (name(2),)
        self.assertEqual(self.lasts(), [])

    def test_restart(self) -> None:
        """The failure that an earlier e2d has sent ends once."""
        self.failed_at = NOON
        self.assertEqual([self.lasts(), self.lasts()], [["backup-recovered"], []])

    def test_restart_in_vain(self) -> None:
        """A failure that goes on is sent again."""
        self.failed_at = NOON
        self.assertEqual(self.lasts(FAILING), ["backup-failed"])

    def test_store_removed(self) -> None:
        """That is no recovery."""
        self.failed_at, self.policy = NOON, THREE
        self.assertEqual(self.lasts(), [])


class MaintenanceTests(EventCase):
    """Orders, defragmentations, pauses and a full database."""

    def setUp(self) -> None:
        """A node that serves."""
        super().setUp()
        self.turn()

    def test_order(self) -> None:
        """Its progress is no event. One that ends early is a problem."""
        record = RestartRecord(order=1, task=Task.DEFRAG, pending=member_ids(1, 2))
        self.assertEqual(self.turn(keyed(restart=record)), ["maintenance-began"])
        record = evolve(record, pending=member_ids(2))
        self.assertEqual(self.turn(keyed(restart=record)), [])
        self.turn(keyed(restart=evolve(record, ended="it was cancelled")))
        self.assertEqual(
            [(each.event, each.problem, each.details) for each in self.sent],
            [("maintenance-ended", True, {"task": "defrag"})],
        )

    def test_order_advice(self) -> None:
        """The end of an order waits for the advice of the node that gave it up."""
        record = RestartRecord(order=1, pending=member_ids(1, 2))
        self.turn(keyed(restart=record))
        ended = keyed(restart=evolve(record, ended="run `rm -r x`"))
        self.assertEqual(self.turn(ended), [])
        given_up = GivenUp(1, Advice("run ", Command("e2d restart")))
        self.said = NodeSummary(ready=True, given_up=given_up)
        self.turn(ended)
        self.assertIn("ended early: run `e2d restart`", self.sent[0].text)

    def test_automatic_defragmentation(self) -> None:
        """One between two turns has both events; a part of an order has none."""
        request = DefragRequest(offline=True, order=None, rest_seconds=0)
        job = Job(
            kind=JobKind.DEFRAG, request=request, since=1, progress=JobProgress("")
        )
        jobs = [
            job,
            job,
            evolve(job, running=False, since=2),
            evolve(job, running=False, since=3, problem="no room"),
            evolve(job, request=evolve(request, order=(1, 1)), since=4),
        ]
        began, ended = "maintenance-began", "maintenance-ended"
        sent = [self.turn(evolve(BLIND, jobs={job.kind: each})) for each in jobs]
        self.assertEqual(sent, [[began], [], [ended], [began, ended], []])
        self.assertTrue(self.log.events[-1].problem)

    def test_pause(self) -> None:
        """It also ends by expiring."""
        paused = evolve(WELL, pause=PAUSE)
        self.assertEqual(self.turn(paused), ["maintenance-began"])
        self.assertEqual(self.turn(paused, seconds=3600), ["maintenance-ended"])

    def test_full(self) -> None:
        """Alarms that are not known are not gone."""
        full = evolve(WELL, alarms=(("1", "NOSPACE"),))
        self.assertEqual(self.turn(full), ["database-full"])
        self.assertEqual(self.turn(evolve(WELL, alarms=None)), [])
        self.assertEqual(self.turn(), ["database-recovered"])


class EventTests(SynchronousTestCase):
    """Single events."""

    def test_text(self) -> None:
        """It is one short line, whatever another node or program has said."""
        event = Event(at=NOON, event="x", text="a\n\x1b[2J\ud800" + "b" * 9999)
        self.assertEqual((event.text[:8], len(event.text)), ("a  [2J b", 600))

    def test_documented(self) -> None:
        """The manual's table has all kinds, and no others."""
        page = (DOCS / "reference/programming/events.rst").read_text()
        self.assertEqual(re.findall(r"\* - ``(.+)``", page), list(EventKind))
