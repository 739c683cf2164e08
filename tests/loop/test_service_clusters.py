"""Tests of `e2d.loop.service`: nodes form a cluster and keep it alive."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from twisted.internet.defer import Deferred

from e2d.cluster.etcd_keys import LINEAGE, SIZE, SizeInForce, encode_size, leaving_key
from e2d.interfaces import EtcdUnavailable
from e2d.model import EtcdRole, MemberID, NodeStatus
from simulation.etcd.peers import WorldPeers
from tests.loop.nodes import NodesCase
from tests.options import slow, thorough


class FormTests(NodesCase):
    """Nodes with empty disks."""

    def test_three(self) -> None:
        """They found one cluster together; nobody is added to it later."""
        hosts = self.form()
        self.assertEqual(self.voters(), hosts)
        self.assertEqual(self.world.membership_history(), [])
        self.assertEqual(len(self.world.clusters), 1)
        three = SizeInForce(size=3, configured=3)
        self.assertEqual(self.value(SIZE), encode_size(three))
        self.assertIsNotNone(self.value(LINEAGE))

    def test_too_few(self) -> None:
        """Two of three found nothing, and say for whom they wait."""
        self.start()
        self.start()
        self.run_for(120)
        self.assertEqual(self.world.clusters, {})
        for node in self.nodes.values():
            self.assertFalse(node.view.report().ready)
            self.assertFalse(node.view.report().safe_to_stop)

    @slow
    def test_a_fourth(self) -> None:
        """Who comes when all seats are taken stays without one."""
        hosts = self.form()
        fourth = self.start()
        self.run_for(120)
        self.assertEqual(self.voters(), hosts)
        self.assertFalse(self.nodes[fourth].view.report().ready)
        self.assertEqual(len(self.world.clusters), 1)


class LossTests(NodesCase):
    """Machines that are gone, for a while or for good."""

    @slow
    def test_safe_to_stop(self) -> None:
        """Any of three may be stopped; none of two."""
        first, second, third = self.form()
        safe = [self.nodes[each].view.report().safe_to_stop for each in self.nodes]
        self.assertEqual(safe, [True, True, True])
        self.die(first)
        self.run_for(20)
        self.assertFalse(self.nodes[second].view.report().safe_to_stop)
        self.assertFalse(self.nodes[third].view.report().safe_to_stop)

    def test_not_safe_to_stop_before_the_next_turn(self) -> None:
        """The report does not wait for a turn to doubt a voter that is suspect."""
        first, second, _ = (self.nodes[host] for host in self.form())
        turns = first.view.report().loop.turns
        self.ring.cut_off(second.membership)
        report = first.view.report()
        self.assertEqual((report.safe_to_stop, report.loop.turns), (False, turns))
        self.ring.heal()
        self.assertTrue(first.view.report().safe_to_stop)

    @slow
    def test_replaced(self) -> None:
        """Who is dead for long gives way to a new machine, and nothing is lost."""
        gone, *rest = self.form()
        written = self.world.put(self.leader())
        assert written is not None
        self.die(gone)
        fresh = self.start()
        self.run_for(50)
        self.assertEqual(self.world.membership_history(), [])
        self.run_for(60)
        self.assertEqual(self.voters(), [*rest, fresh])
        self.assertEqual(self.world.lost_writes(), ())
        self.assertIn(fresh, self.world.holders(written))
        self.assertTrue(self.nodes[fresh].view.report().ready)
        (acting,) = [
            node.view.report().cluster.changes
            for node in self.nodes.values()
            if node.view.report().cluster.changes
        ]
        self.assertEqual(acting, {"remove-dead": 1, "add": 1, "promote": 1})

    @slow
    def test_returns(self) -> None:
        """Who is back in time has kept its seat."""
        gone, *_ = hosts = self.form()
        self.die(gone)
        self.run_for(40)
        self.start_again(gone)
        self.run_for(80)
        self.assertEqual(self.voters(), hosts)
        self.assertEqual(self.world.membership_history(), [])
        self.assertTrue(self.nodes[gone].view.report().ready)

    @thorough
    def test_returns_after_a_clean_stop(self) -> None:
        """Who said that it would come back is waited for longer."""
        gone, *_ = hosts = self.form()
        member_id = self.nodes[gone].view.report().cluster.status.member_id
        self.stopped(gone)
        self.assertIsNotNone(self.value(leaving_key(member_id)))
        self.run_for(180)
        self.assertEqual(self.voters(), hosts)
        self.start_again(gone)
        self.run_for(60)
        self.assertIsNone(self.value(leaving_key(member_id)))
        self.assertEqual(self.world.membership_history(), [])
        self.assertTrue(self.nodes[gone].view.report().ready)

    @slow
    def test_gone_after_a_clean_stop(self) -> None:
        """What it was promised goes with it, also where a person removes it."""
        self.form()
        leader = self.leader()
        gone = next(host for host in self.nodes if host != leader)
        member_id = self.nodes[gone].view.report().cluster.status.member_id
        self.stopped(gone)
        removing = self.world.client(leader).remove(member_id)
        self.successResultOf(Deferred.fromCoroutine(removing))
        self.assertIsNotNone(self.value(leaving_key(member_id)))
        self.run_for(20)
        self.assertIsNone(self.value(leaving_key(member_id)))

    @thorough
    def test_stopped_for_too_long(self) -> None:
        """But not for ever."""
        gone, *rest = self.form()
        self.stopped(gone)
        fresh = self.start()
        self.run_for(280)
        self.assertEqual(self.voters(), [*rest, fresh])

    @thorough
    def test_who_was_down_names_who_is_missing_now(self) -> None:
        """Not by its own old list, but by the newest."""
        hosts = [self.start(required_size=5) for _ in range(5)]
        self.run_for(20)
        away, removed, stays, *rest = hosts
        self.stopped(away)
        self.die(removed)
        self.run_for(120)
        self.assertEqual(self.voters(), [away, stays, *rest])
        for each in rest:
            self.die(each)
        self.start_again(away, required_size=5)
        self.run_for(60)
        self.assert_missed(away, *rest)
        self.run_for(600)
        for waiting in (away, stays):
            self.assertEqual(self.nodes[waiting].code, "E2D-H13")
            self.assert_missed(waiting, *rest)

    def assert_missed(self, host: str, *missing: str) -> None:
        """Whom a machine says it does not hear."""
        reason = self.nodes[host].view.report().plan.reason
        told = reason.partition("unreachable: ")[2]
        hosts = [part.partition(":")[0] for part in told.split("(http://")[1:]]
        self.assertEqual(sorted(hosts), sorted(missing), reason)

    @slow
    def test_adopted(self) -> None:
        """Etcd does not notice that its e2d is another one."""
        host, *_ = hosts = self.form()
        process = self.world.machines[host].process
        self.kill(host)
        self.run_for(20)
        self.start_again(host)
        self.run_for(30)
        self.assertIs(self.world.machines[host].process, process)
        self.assertTrue(self.nodes[host].view.report().ready)
        self.assertTrue(self.nodes[host].view.report().child.adopted)
        self.assertEqual(self.voters(), hosts)

    @slow
    def test_all_at_once(self) -> None:
        """Everything is gone and back: it goes on with what is on its disks."""
        hosts = self.form()
        written = self.world.put(self.leader())
        assert written is not None
        for host in hosts:
            self.die(host)
        for host in hosts:
            self.start_again(host)
        self.run_for(30)
        self.assertEqual(self.voters(), hosts)
        self.assertEqual(len(self.world.clusters), 1)
        self.assertEqual(self.world.lost_writes(), ())

    @slow
    def test_lost_data(self) -> None:
        """A disk that lost its data gets a new seat, and the old one is given up."""
        lost, *_ = hosts = self.form()
        before = self.nodes[lost].view.report().cluster.status.member_id
        self.world.kill(lost)
        self.world.lose_member(lost)
        self.run_for(120)
        self.assertEqual(self.voters(), hosts)
        after = self.nodes[lost].view.report().cluster.status.member_id
        self.assertNotEqual(after, before)
        self.assertEqual(self.world.lost_writes(), ())


class LeaderTests(NodesCase):
    """A leader that serves, and that nobody else can ask."""

    @slow
    def test_is_said(self) -> None:
        """Once, with the time that it lasts; and it ends when the port is opened."""
        hosts = self.form()
        leader = self.leader()
        status = self.nodes[leader].view.report().cluster.status
        assert status is not None
        self.world.closed.add(leader)
        self.run_for(20)
        self.assertEqual({self.nodes[host].code for host in hosts}, {None})
        self.run_for(20)
        self.assertEqual(self.nodes[leader].code, "E2D-W22")
        self.kill(leader)  # which hands over first
        moving = self.world.client(self.leader()).move_leader(status.member_id)
        self.successResultOf(Deferred.fromCoroutine(moving))
        self.run_for(100)
        self.assertEqual(self.leader(), leader)
        (acting,) = [each for each in self.nodes.values() if each.code is not None]
        self.assertEqual(acting.code, "E2D-W22")
        codes = [each.plan.code for each in acting.view.decisions()]
        self.assertEqual(codes.count("E2D-W22"), 1)
        self.world.closed.clear()
        self.run_for(5)
        self.assertIsNone(acting.code)


class CorruptTests(NodesCase):
    """A member whose data differs, and what ``docs/runbook/E2D-H11.rst`` advises."""

    @slow
    def test_is_replaced(self) -> None:
        """Its data is moved away, and the alarm disarmed: e2d does the rest."""
        hosts = self.form()
        leader = self.leader()
        bad = next(host for host in hosts if host != leader)
        status = self.nodes[bad].view.report().cluster.status
        assert status is not None
        alarm = (status.member_id, "CORRUPT")
        (cluster,) = self.world.clusters.values()
        assert cluster.leader is not None
        cluster.append(cluster.nodes[cluster.leader], lambda r: r.alarms.add(alarm))
        self.run_for(10)
        self.assertEqual({node.code for node in self.nodes.values()}, {"E2D-H11"})
        self.stopped(bad)
        self.world.lose_member(bad)
        self.start_again(bad)
        self.run_for(60)
        self.assertEqual(self.nodes[bad].code, "E2D-W19")
        cluster.append(cluster.nodes[cluster.leader], lambda r: r.alarms.clear())
        self.run_for(120)
        self.assertEqual(self.voters(), hosts)
        after = self.nodes[bad].view.report().cluster.status
        assert after is not None
        self.assertNotEqual(after.member_id, status.member_id)


class VanishedLeaderTests(NodesCase):
    """The data directory of the leader is gone, and its etcd runs on (E2D-H10)."""

    @thorough
    def test_somebody_else_acts(self) -> None:
        """Who dies is replaced all the same."""
        hosts = self.form()
        leader = self.leader()
        gone = next(host for host in hosts if host != leader)
        self.world.lose_member(leader)
        self.run_for(60)
        self.assertEqual(self.nodes[leader].code, "E2D-H10")
        self.die(gone)
        fresh = self.start()
        self.run_for(900)
        self.assertEqual(self.leader(), leader)
        self.assertIn(fresh, self.voters())


class HurtLeaderTests(NodesCase):
    """A leader that does not always, or never, tell what it receives."""

    def hinder(self, every: float) -> None:
        """For a second in so many, its metrics are not to be had."""
        real, clock = WorldPeers.received_bytes, self.clock

        async def received(
            peers: WorldPeers, urls: Sequence[str]
        ) -> Mapping[MemberID, int]:
            if clock.seconds() % every < 1.0:
                raise EtcdUnavailable("leader", "no metrics within 3 s")
            return await real(peers, urls)

        self.patch(WorldPeers, "received_bytes", received)

    @thorough
    def test_now_and_then(self) -> None:
        """Who is dead is replaced all the same; ``evictAfter`` is 60 s here."""
        hosts = self.form()
        gone = next(host for host in hosts if host != self.leader())
        self.hinder(50.0)
        self.die(gone)
        self.start()
        self.run_for(400)
        self.assertNotIn(gone, self.voters())

    @thorough
    def test_never(self) -> None:
        """That is the reason why who lost its disk has no seat, and it is said."""
        hosts = self.form(spares=1)
        leader = self.leader()
        gone = next(host for host in hosts if host != leader)
        self.hinder(1.0)
        self.die(gone)
        self.world.replace_disk(gone)
        self.start_again(gone, spares=1)
        self.run_for(600)
        self.assertEqual(self.nodes[leader].code, "E2D-W22")


class EvictedTests(NodesCase):
    """A member that was removed while it was away."""

    def evicted(self, **changes: object) -> str:
        """One that comes back to a cluster that has replaced it."""
        gone, *_ = self.form(**changes)
        self.die(gone)
        self.start(**changes)
        self.run_for(120)
        self.start_again(gone, **changes)
        return gone

    @slow
    def test_rejoin(self) -> None:
        """Its data is set aside; it waits for a seat that is free."""
        gone = self.evicted()
        self.run_for(60)
        self.assertEqual(self.nodes[gone].ended, [])
        ((_, data),) = self.world.machines[gone].mount.disk.aside
        self.assertIsNotNone(data)
        self.assertNotIn(gone, self.voters())
        other = next(each for each in self.nodes if each not in {gone, self.leader()})
        self.die(other)
        self.run_for(120)
        self.assertIn(gone, self.voters())

    @thorough
    def test_nobody_is_where_they_were(self) -> None:
        """Its etcd waits for members that are no more; the others know better."""
        first, second, third = self.form()
        self.die(first)
        self.start()
        self.run_for(120)
        for gone in (second, third):
            self.die(gone)
            self.start()
            self.run_for(150)
        self.assertEqual(len(self.voters()), 3)
        self.start_again(first)
        self.run_for(60)
        self.assertEqual(len(self.world.machines[first].mount.disk.aside), 1)
        self.assertEqual(self.nodes[first].code, "E2D-W21")

    @slow
    def test_exit(self) -> None:
        """``onEviction: exit``: it ends, and its data stays where it is."""
        gone = self.evicted(exit_when_removed=True)
        self.run_for(60)
        self.assertIn("membership.onEviction is exit", self.nodes[gone].ended[0])
        self.assertEqual(self.world.machines[gone].mount.disk.aside, [])
        self.assertEqual(len(self.voters()), 3)


class LearnerTests(NodesCase):
    """Who joins has no vote before it has caught up."""

    @thorough
    def test_slow(self) -> None:
        """It stays a learner for as long as it takes."""
        self.world.catch_up_seconds = 100.0
        gone, *rest = self.form()
        self.die(gone)
        fresh = self.start()
        self.run_for(120)
        self.assertEqual(self.voters(), rest)
        self.assertIn((fresh, EtcdRole.LEARNER), self.members())
        self.assertIs(self.announced(fresh), NodeStatus.LEARNING)
        self.run_for(80)
        self.assertEqual(self.voters(), [*rest, fresh])
        self.assertIs(self.announced(fresh), NodeStatus.RUNNING)

    @thorough
    def test_nobody_can_ask_it(self) -> None:
        """It is given up, and others are replaced meanwhile."""
        changes = {"required_size": 5, "unreached_after": 120.0}
        hosts = [self.start(**changes) for _ in range(5)]
        self.run_for(20)
        self.assertEqual(self.voters(), hosts)
        dead, dying, *rest = sorted(hosts, key=lambda host: host == self.leader())
        self.die(dead)
        deaf = self.start(**changes)
        self.world.closed.add(deaf)
        self.run_for(80)
        self.assertIn((deaf, EtcdRole.LEARNER), self.members())
        self.die(dying)
        self.run_for(80)
        self.assertIn(dying, self.voters())
        other = self.start(**changes)
        self.run_for(120)
        self.assertEqual(self.voters(), sorted([*rest, other]))


class ReluctantTests(NodesCase):
    """A node that does not agree."""

    @thorough
    def test_in_the_end_replaced(self) -> None:
        """Whatever time it takes a person, the others have not used up their trust."""
        self.start()
        self.start()
        third = self.start(require_snapshot=True)
        self.run_for(2400)
        self.assertEqual(self.world.clusters, {})
        self.die(third)
        self.start()
        self.run_for(120)
        self.assertEqual(len(self.world.clusters), 1)
        for node in self.nodes.values():
            self.assertTrue(node.view.report().ready)
