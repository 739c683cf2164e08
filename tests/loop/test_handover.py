"""Tests of `e2d.loop.handover`: a member that stops tells the cluster."""

from __future__ import annotations

from twisted.internet.defer import Deferred

from e2d.cluster.etcd_keys import leaving_key
from e2d.model import MemberID
from tests.loop.nodes import NodesCase
from tests.options import slow


class LeavingTests(NodesCase):
    """The loop is stopped, and etcd runs on for as long as nobody ends it."""

    def member_id(self, host: str) -> MemberID:
        """As the node tells it."""
        status = self.nodes[host].view.report().cluster.status
        assert status is not None
        return status.member_id

    def stopping(self, host: str) -> Deferred[None]:
        """A stop of the loop alone; it is stopped again in the end."""
        return self.nodes[host].service.stopService()

    def test_leader(self) -> None:
        """Its seat is to be kept, and another leads before it ends."""
        self.form()
        before = self.leader()
        self.successResultOf(self.stopping(before))
        self.assertNotEqual(self.leader(), before)
        self.assertIsNotNone(self.value(leaving_key(self.member_id(before))))

    def test_follower(self) -> None:
        """It has nothing to hand over."""
        hosts = self.form()
        leader = self.leader()
        follower = next(host for host in hosts if host != leader)
        self.successResultOf(self.stopping(follower))
        self.assertEqual(self.leader(), leader)
        self.assertIsNotNone(self.value(leaving_key(self.member_id(follower))))

    @slow
    def test_to_whom(self) -> None:
        """Who is well leads next: not who has lost its e2d."""
        hosts = self.form()
        leader = self.leader()
        hurt, well = (host for host in hosts if host != leader)
        self.kill(hurt)
        self.run_for(20)
        self.successResultOf(self.stopping(leader))
        self.assertEqual(self.leader(), well)

    @slow
    def test_to_whom_else(self) -> None:
        """And it is not always the same one."""
        hosts = self.form()
        leader = self.leader()
        well, hurt = (host for host in hosts if host != leader)
        self.kill(hurt)
        self.run_for(20)
        self.successResultOf(self.stopping(leader))
        self.assertEqual(self.leader(), well)

    def beside_one_that_stops(self, number: int) -> None:
        """Who is being stopped, too, does not lead, not even for a moment."""
        hosts = self.form()
        leader = self.leader()
        followers = [host for host in hosts if host != leader]
        self.successResultOf(self.stopping(followers.pop(number)))
        self.run_for(6)
        self.successResultOf(self.stopping(leader))
        self.assertEqual(self.leader(), followers[0])

    def test_the_first_stops(self) -> None:
        """Then the second leads."""
        self.beside_one_that_stops(0)

    def test_the_second_stops(self) -> None:
        """Then the first leads."""
        self.beside_one_that_stops(1)

    @slow
    def test_nobody_is_well(self) -> None:
        """Then etcd finds the next leader itself."""
        hosts = self.form()
        leader = self.leader()
        for host in hosts:
            if host != leader:
                self.kill(host)
        self.run_for(20)
        member_id = self.member_id(leader)
        self.successResultOf(self.stopping(leader))
        self.assertEqual(self.leader(), leader)
        self.assertIsNotNone(self.value(leaving_key(member_id)))

    def test_no_answer(self) -> None:
        """It takes three seconds at most, whoever does not answer."""
        hosts = self.form()
        leader = self.leader()
        self.world.split([leader], [host for host in hosts if host != leader])
        stopping = self.stopping(leader)
        self.run_for(2.9)
        self.assertNoResult(stopping)
        self.run_for(0.1)
        self.successResultOf(stopping)

    def test_alone(self) -> None:
        """A member that has no others tells nobody."""
        host = self.start(required_size=1, discovery_keys=())
        self.run_for(30)
        member_id = self.member_id(host)
        self.successResultOf(self.stopping(host))
        self.assertIsNone(self.value(leaving_key(member_id)))

    def test_before_there_is_a_cluster(self) -> None:
        """Nor does a node that is no member."""
        host = self.start()
        self.run_for(5)
        self.successResultOf(self.stopping(host))
        self.assertEqual(self.world.clusters, {})
