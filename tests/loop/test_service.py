"""Tests of `e2d.loop.service`: the loop with a fake process, disk and etcd."""

from __future__ import annotations

from datetime import UTC, datetime

from twisted.internet.defer import Deferred
from twisted.logger import LogEvent, globalLogPublisher
from zope.interface.verify import verifyObject

from e2d.cluster.etcd_keys import SIZE, SNAPSHOT, LastSnapshot, encode_snapshot
from e2d.cluster.policy import Policy
from e2d.cluster.steps import Plan, UpdatePeerURL
from e2d.interfaces import EtcdDenied, IDaemonControl, IDaemonView, ILoop
from e2d.loop.act import StepFailed
from e2d.model import (
    BootstrapPhase,
    BootstrapRecord,
    EtcdStart,
    InitialState,
    Starting,
    format_id,
)
from simulation.contracts.membership import announcement
from tests.loop.one_node import (
    FOUNDING,
    FRESH,
    URL,
    NodeCase,
    OneNode,
    defect,
)


class LoopTests(NodeCase):
    """Observe, decide, act."""

    def test_provides_what_it_promises(self) -> None:
        """The loop is what the API reads and tells."""
        node = self.node()
        self.assertTrue(verifyObject(IDaemonView, node.view))
        self.assertTrue(verifyObject(ILoop, node.loop))
        self.assertTrue(verifyObject(IDaemonControl, node.control))

    def test_defect_of_a_follower(self) -> None:
        """It is logged once, and etcd is started all the same."""
        node = self.node()
        node.loop.follow(lambda _situation, _plan: 1 / 0)
        node.run()
        self.assertEqual(len(self.flushLoggedErrors(ZeroDivisionError)), 1)
        self.assertEqual(len(node.server.started), 1)

    def test_founds_with_the_founding_on_record(self) -> None:
        """`started` is on disk before the first exec; the token is its id."""
        node = self.node()
        node.run()
        self.assertEqual(
            node.server.started,
            [
                EtcdStart(
                    name=FRESH,
                    peers=((FRESH, URL),),
                    token="ab" * 16,
                    state=InitialState.NEW,
                )
            ],
        )
        self.assertEqual(
            node.agreement_before_exec,
            BootstrapRecord(proposal=FOUNDING, phase=BootstrapPhase.STARTED),
        )
        self.assertEqual(node.disk.name, FRESH)

    def test_serves_and_says_so(self) -> None:
        """Once etcd answers, the report says serving, with quorum."""
        node = self.node()
        node.run()
        node.server.serve()
        node.turn()
        report = node.view.report()
        self.assertTrue(report.ready)
        self.assertEqual(report.plan.reason, "etcd serves with quorum")
        self.assertEqual(report.child.starts, 1)
        self.assertEqual(report.warnings, ())

    def test_restarts_a_child_that_died_on_its_data(self) -> None:
        """Etcd's end is not e2d's: it is started again, as EXISTING."""
        node = self.node()
        node.run()
        node.server.serve()
        node.turn()
        node.server.fail(retry_in=1.0)
        node.turn()
        self.assertEqual(node.view.report().plan.code, "E2D-W03")
        self.assertEqual(len(node.server.started), 1)
        node.clock.advance(1.0)
        self.assertEqual(
            [start.state for start in node.server.started],
            [InitialState.NEW, InitialState.EXISTING],
        )

    def test_a_turn_that_breaks_is_survived(self) -> None:
        """An exception in a turn is counted and logged, and the next turn comes."""
        node = self.node()
        node.server.on_start = defect
        node.run()
        self.assertEqual(len(self.flushLoggedErrors(ZeroDivisionError)), 1)
        self.assertEqual(node.view.report().loop.failures, 1)
        node.server.on_start = node.executed
        node.clock.advance(1.0)
        self.assertIsInstance(node.server.state(), Starting)

    def test_a_step_that_fails_is_told(self) -> None:
        """Status says what could not be done and why, and it is tried again."""
        node = self.node()
        node.disk.full = "/d/e2d/name.json: disk full; free it"
        node.run()
        report = node.view.report()
        self.assertEqual(
            (report.plan.code, report.plan.reason),
            (
                "E2D-W09",
                "failed while bootstrapping a new cluster of fresh: /d/e2d/name.json:"
                " disk full; free it",
            ),
        )
        self.assertEqual(report.plan.usual_seconds, 0.0)  # a warning at once
        self.assertEqual(node.server.started, [])
        node.disk.full = None
        node.clock.advance(5.0)
        self.assertEqual(len(node.server.started), 1)

    def test_an_abandoned_turn_is_told(self) -> None:
        """A defect is not silent: status names it, and how to report it."""
        node = self.node()
        node.server.on_start = defect
        node.run()
        self.flushLoggedErrors(ZeroDivisionError)
        self.assertEqual(node.view.report().plan.code, "E2D-W10")

    def test_a_loop_that_broke_does_not_tell_of_etcd(self) -> None:
        """Once nothing is looked at any more, nothing is said to be ready."""
        node = self.node()
        node.run()
        node.server.serve()
        node.turn()
        self.assertTrue(node.view.report().ready)
        node.clock.rightNow += 36.0
        report = node.view.report()
        self.assertFalse(report.ready)
        self.assertFalse(report.safe_to_stop)

    def test_decisions_are_kept_once_each(self) -> None:
        """What repeats itself is one decision, with its facts and its outcome."""
        node = self.node()
        node.run()
        node.server.serve()
        node.turn()
        for _ in range(20):
            node.clock.advance(5.0)
        decisions = node.view.decisions()
        self.assertEqual(
            [decision.plan.kind for decision in decisions],
            ["acting", "wait", "acting", "acting", "content"],
        )
        steps = [decision.plan.steps for decision in decisions[2:4]]
        (member,), (size,) = steps
        self.assertIn(format_id(node.etcd.member_id), member)
        self.assertIn("size is 1", size)
        self.assertEqual(decisions[0].outcome, "done")
        self.assertIn("data directory: empty", decisions[0].observation)

    def test_new_peer_address(self) -> None:
        """Etcd's member list is told of a changed peer address, once."""
        node = self.node(Policy(required_size=1, peer_url="http://new:2380"))
        node.run()
        node.server.serve()
        node.turn()
        node.clock.advance(5.0)
        (member,) = node.view.report().cluster.members
        self.assertEqual(member.peer_urls, ("http://new:2380",))
        self.assertEqual(node.view.report().plan.kind, "content")

    def test_new_peer_address_of_a_member_with_company(self) -> None:
        """Whoever joined since the decision must not be cut off from this member."""
        node = self.node()
        node.run()
        node.server.serve()
        node.turn()
        node.clock.advance(10.0)
        joined = node.client.add_learner(["http://other:2380"])
        self.successResultOf(Deferred.fromCoroutine(joined))
        step = UpdatePeerURL(
            member_id=node.etcd.member_id,
            peer_url="http://x:2380",
            expected_members=frozenset({node.etcd.member_id}),
        )
        plan = Plan(steps=(step,), reason="", look_again=5.0)
        acting = Deferred.fromCoroutine(node.step_runner.perform(plan))
        failure = self.failureResultOf(acting, StepFailed)
        self.assertIn("membership changed", str(failure.value))

    def test_a_long_wait(self) -> None:
        """Seconds that pass are no news: one decision, and a line when it lasts."""
        events: list[LogEvent] = []
        self.addCleanup(globalLogPublisher.removeObserver, events.append)
        globalLogPublisher.addObserver(events.append)
        node = self.node()
        node.run()
        for _ in range(20):
            node.clock.advance(5.0)
        waits = [event for event in events if event.get("code") == "E2D-W01"]
        self.assertEqual([event["lasts"] for event in waits], ["", " after 1 m 5 s"])
        decided = [each.plan.code for each in node.view.decisions()]
        self.assertEqual(decided, [None, "E2D-W01"])
        self.assertIn("100 s", node.view.report().plan.reason)

    def test_lost_quorum_is_told(self) -> None:
        """A member list that nobody proved is not shown as one."""
        node = self.node()
        node.run()
        node.server.serve()
        node.turn()
        node.world.kill(FRESH)
        node.clock.advance(5.0)
        report = node.view.report()
        self.assertFalse(report.ready)
        self.assertIsNone(report.cluster.members)
        self.assertEqual(report.plan.code, "E2D-W04")

    def test_newest_snapshot_is_remembered(self) -> None:
        """Who has lost the quorum wants to know how old the newest snapshot is."""
        node = self.node()
        last = LastSnapshot(
            name="a/b/c-0badf00d",
            revision=1,
            taken_at=datetime(2026, 1, 1, tzinfo=UTC),
            stored_bytes=1,
            state="",
        )
        putting = node.client.put(SNAPSHOT, encode_snapshot(last), None)
        node.run()
        node.server.serve()
        self.successResultOf(Deferred.fromCoroutine(putting))
        node.clock.advance(5.0)
        self.assertEqual(node.view.report().last_snapshot, last)
        node.world.kill(FRESH)
        node.clock.advance(5.0)
        self.assertEqual(node.view.report().last_snapshot, last)

    def test_denied_is_told(self) -> None:
        """An etcd that serves and lets e2d ask nothing is ready, and W11."""
        node = self.node()
        node.run()
        node.server.serve()
        node.turn()
        words = "etcdserver: permission denied"
        node.client.denial = EtcdDenied("PERMISSION_DENIED", words)
        node.clock.advance(5.0)
        report = node.view.report()
        self.assertEqual(
            (report.plan.code, report.cluster.denied, report.ready),
            ("E2D-W11", words, True),
        )
        self.assertIn(f"etcd refused: {words}", node.view.decisions()[-1].observation)

    def test_alive_while_turns_end(self) -> None:
        """The watchdog's question: yes while turns come, no once they are overdue."""
        node = self.node()
        node.run()
        self.assertTrue(node.view.alive())
        node.clock.rightNow += 36.0
        self.assertFalse(node.view.alive())
        self.assertIn("31 s late", node.view.report().loop.problem or "")

    def test_alive_while_turns_fail(self) -> None:
        """The watchdog has no quarrel with turns that fail; /healthz has."""
        node = self.node()
        node.server.on_start = defect
        node.run()
        for _ in range(60):
            node.clock.advance(1.0)
        self.flushLoggedErrors(ZeroDivisionError)
        self.assertTrue(node.view.alive())
        self.assertIn("60 s: ZeroDivisionError", node.view.report().loop.problem)
        node.server.on_start = node.executed
        node.clock.advance(1.0)
        self.assertIsNone(node.view.report().loop.problem)


class RingTests(NodeCase):
    """What is told of the gossip ring."""

    def setUp(self) -> None:
        """A node that has looked once."""
        super().setUp()
        self.gossiping = self.node(gossips=True)
        self.gossiping.run()

    def test_no_ring(self) -> None:
        """A node that takes part in none says so: not "in an empty one"."""
        self.assertIsNone(self.node().view.report().ring)

    def test_ring(self) -> None:
        """The report is of the ring as it is when asked, seen from this node."""
        assert self.gossiping.membership is not None
        self.gossiping.membership.announce(announcement(FRESH))
        self.gossiping.ring.make_node().announce(announcement("n2", number=2))
        self.gossiping.clock.advance(3.0)
        ring = self.gossiping.view.report().ring
        assert ring is not None and ring.members is not None
        told = [(each.name, each.local, each.for_seconds) for each in ring.members]
        self.assertEqual(told, [(FRESH, True, 3.0), ("n2", False, 3.0)])
        self.assertEqual([each.own_cluster for each in ring.members], [True, True])

    def test_news(self) -> None:
        """They are looked at at once; where they do not end, once a second."""
        node = self.gossiping
        assert node.membership is not None
        node.server.serve()
        node.clock.pump([1.0] * 10)
        looks = []
        for number in range(80):
            before = node.view.report().loop.turns
            node.membership.hinder(f"problem {number}")
            node.clock.advance(0.1)
            looks.append(node.view.report().loop.turns - before)
        self.assertEqual(looks[:5], [1] * 5)
        self.assertEqual(sum(looks[20:70]), 5)

    def test_problem(self) -> None:
        """That it cannot gossip is a warning, and hinders nothing else."""
        assert self.gossiping.membership is not None
        self.gossiping.membership.hinder("gossip cannot listen: free the port")
        report = self.gossiping.view.report()
        [warning] = report.warnings
        self.assertEqual(str(warning), "E2D-W36: gossip cannot listen: free the port")
        self.assertIsNone(report.loop.problem)


class StopTests(NodeCase):
    """The daemon is told to end."""

    def stopped_in_a_turn(self) -> OneNode:
        """A node that waited for etcd's answer when it was stopped."""
        node = OneNode()
        node.run()
        node.world.pause(FRESH)
        node.server.serve()
        node.clock.advance(0)
        stopping = node.service.stopService()
        self.assertNoResult(stopping)
        node.world.resume(FRESH)
        node.clock.pump([0.5] * 4)
        self.successResultOf(stopping)
        return node

    def test_begins_nothing(self) -> None:
        """What a turn under way finds to be done is not done any more."""
        node = self.stopped_in_a_turn()
        self.assertIsNone(node.etcd.replica.store.get(SIZE))

    def test_leaves_nothing(self) -> None:
        """Nothing of the loop is left to happen."""
        node = self.stopped_in_a_turn()
        node.clock.advance(60.0)
        self.assertEqual(node.clock.getDelayedCalls(), [])
