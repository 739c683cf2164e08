"""Tests of `e2d.loop.service`: a member whose data is older than it was."""

from __future__ import annotations

from attrs import evolve

from e2d.model import (
    Announcement,
    DataKind,
    LogPosition,
    Lost,
    MemberID,
    MemberRef,
    NodeID,
    NodeName,
    NodeStatus,
    PeerState,
    ProblemKind,
    SeenPosition,
)
from simulation.membership import MemoryMembership
from tests.loop.one_node import ALONE, NodeCase, OneNode

POLICY = evolve(ALONE, required_size=3)


class SetBackTests(NodeCase):
    """Two others serve, and tell what they have seen."""

    def setUp(self) -> None:
        """A node whose log ends at 500."""
        super().setUp()
        self.one: OneNode = self.node(POLICY, gossips=True)
        self.one.holds = evolve(
            self.one.holds, last_entry=LogPosition(term=2, index=500)
        )
        self.one.disk.write(self.one.holds)
        self.others = [self.one.ring.make_node(), self.one.ring.make_node()]

    def say(self, *seen: int) -> None:
        """Let the others serve, and the first of them have seen that."""
        for number, other in enumerate(self.others, 2):
            self._say(other, number, seen if number == 2 else ())

    def pass_seconds(self, seconds: int) -> None:
        """One by one, and on until no turn is under way: some wait for answers."""
        for _ in range(seconds):
            self.one.clock.advance(1.0)
        for _ in range(20):
            self.one.clock.advance(0.1)

    def _say(self, other: MemoryMembership, number: int, seen: tuple[int, ...]) -> None:
        cluster_id = self.one.holds.cluster_id
        member = MemberRef(cluster_id=cluster_id, member_id=MemberID(0xA0 + number))
        other.announce(
            Announcement(
                name=NodeName(f"n{number}"),
                node_id=NodeID(f"{number:016x}"),
                status=NodeStatus.RUNNING,
                etcd_version=None,
                data=member,
                state=PeerState(
                    data=DataKind.HOLDS,
                    member=member,
                    required_size=3,
                    bootstrap_record=None,
                    seen_positions=tuple(
                        SeenPosition(
                            cluster_id=cluster_id,
                            member_id=self.one.holds.member_id,
                            term=2,
                            index=index,
                        )
                        for index in seen
                    ),
                ),
            )
        )

    def test_starts_at_once(self) -> None:
        """Nobody is waited for: its etcd is started, and ended when somebody tells."""
        self.one.run()
        self.assertEqual(len(self.one.server.started), 1)
        self.say(1000)
        self.one.clock.advance(1.0)
        self.one.turn()
        self.assertEqual(self.one.server.stops, 1)
        self.assertEqual(
            [held.holds for _, held in self.one.disk.aside], [self.one.holds]
        )
        self.assertIsInstance(self.one.disk.state(None), Lost)
        self.one.clock.advance(5.0)
        self.assertEqual(self.one.view.report().plan.code, "E2D-W19")

    def test_died_of_it(self) -> None:
        """An etcd that died of it meanwhile is not started on it again."""
        self.one.run()
        self.one.server.fail(ProblemKind.DATA_CORRUPT)
        self.say(1000)
        self.pass_seconds(20)
        self.assertEqual(len(self.one.server.started), 1)
        self.assertEqual(len(self.one.disk.aside), 1)

    def test_as_far_as_seen(self) -> None:
        """A log that ends where it was seen is left alone, for ever."""
        self.say(500)
        self.one.run()
        self.one.server.serve()
        for _ in range(30):
            self.one.clock.advance(5.0)
        self.assertEqual((self.one.server.stops, self.one.disk.aside), (0, []))

    def test_needed(self) -> None:
        """Where the others are no majority a person is told, and nothing is moved."""
        self.others = self.others[:1]
        self.say(1000)
        self.one.run()
        self.one.clock.advance(5.0)
        plan = self.one.view.report().plan
        self.assertEqual(plan.code, "E2D-H19")
        self.assertIn("entry 1000", plan.reason)
        self.assertIn("entry 500", plan.reason)
        self.assertEqual((self.one.server.stops, self.one.disk.aside), (0, []))

    def test_needed_and_died(self) -> None:
        """An etcd that died then is not started again."""
        self.others = self.others[:1]
        self.say(1000)
        self.one.run()
        self.one.server.fail(ProblemKind.DATA_CORRUPT)
        self.pass_seconds(120)
        self.assertEqual(self.one.view.report().plan.code, "E2D-H19")
        self.assertEqual(len(self.one.server.started), 1)
