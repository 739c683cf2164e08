"""Tests of `e2d.loop.service`: what a node does with the data on its disk."""

from __future__ import annotations

from attrs import evolve

from twisted.internet.defer import Deferred

from e2d.advice.problem import Problem
from e2d.interfaces import DataDirectoryError
from e2d.model import (
    BootstrapPhase,
    BootstrapRecord,
    ClusterID,
    DataState,
    EtcdStart,
    HoldsMember,
    InitialState,
    MemberID,
    NodeName,
    ProblemKind,
    Serving,
    Starting,
)
from simulation.etcd.data_directory import FakeDataDirectory
from tests.etcd.on_disk import OnDisk, write_database
from tests.loop.one_node import (
    ALONE,
    FOUNDING,
    FRESH,
    NodeCase,
    OneNode,
)


class RefusingDirectory(FakeDataDirectory):
    """While its disk fails it can't even say that it is unreadable."""

    async def examine(self, now: float) -> DataState:
        """Refused like every other call."""
        await self.node_id()
        return await super().examine(now)


class MountedDirectory(FakeDataDirectory):
    """Has a mount inside."""

    async def check_layout(self) -> None:
        """Refused."""
        raise DataDirectoryError(Problem("wal is a mount point", "unmount it"))


class DiskTests(NodeCase):
    """A node begins with what is on its disk."""

    def test_a_stranger_on_our_port_is_not_our_member(self) -> None:
        """Who answers is put on record only if its log is the one on our disk."""
        node = self.node()
        node.holds = evolve(node.holds, member_id=MemberID(0xD15C))
        node.run()
        node.server.serve()
        node.turn()
        self.assertIsNone(node.disk.last_member)
        self.assertIn("another etcd", node.view.report().plan.reason)

    def test_a_never_written_founding_keeps_its_id(self) -> None:
        """A start that never wrote a log goes on under the same token, as NEW."""
        node = self.node()
        founding = evolve(FOUNDING, proposal_id="cafe")
        agreement = BootstrapRecord(proposal=founding, phase=BootstrapPhase.STARTED)
        node.disk.agreement = agreement
        node.disk.pending_start = founding
        node.run()
        (start,) = node.server.started
        self.assertEqual((start.token, start.state), ("cafe", InitialState.NEW))

    def test_etcds_own_record_of_the_name_wins(self) -> None:
        """Takeover: the name that the data has is the name that is started."""
        node = self.node()
        node.disk.name = NodeName("stale")
        node.disk.write(
            HoldsMember(
                member_id=node.holds.member_id,
                cluster_id=ClusterID(1),
                name=NodeName("from-the-data"),
            )
        )
        node.run()
        self.assertEqual(node.server.started[0].name, "from-the-data")
        self.assertEqual(node.disk.name, "from-the-data")

    def test_override_name_wins_over_the_data(self) -> None:
        """``overrideName`` is the operator's word."""
        node = self.node(override="mine")
        node.disk.write(node.holds)
        node.run()
        self.assertEqual(node.server.started[0].name, "mine")

    def test_adopts_what_an_earlier_e2d_left_running(self) -> None:
        """An etcd that runs is taken over; nothing is started."""
        node = self.node()
        node.disk.write(node.holds)
        node.server.left_behind = Serving(pid=7, since=0.0)
        node.run()
        node.turn()
        self.assertEqual(node.server.started, [])
        report = node.view.report()
        self.assertTrue(report.ready and report.child.adopted)

    def test_the_version_that_runs(self) -> None:
        """An etcd that was adopted says itself which it is, whatever is installed."""
        node = self.node()
        node.disk.write(node.holds)
        node.server.left_behind = Serving(pid=7, since=0.0)
        node.run()
        node.turn()
        self.assertIsNone(node.server.version())
        running = str(node.cluster.rules.version)
        self.assertEqual(node.view.report().child.version, running)

    def test_a_missing_disk_is_waited_for(self) -> None:
        """Nothing is founded while the disk is away, and its return is seen."""
        node = self.node()
        node.mount.breadcrumb = node.holds
        node.run()
        self.assertEqual(node.view.report().plan.code, "E2D-W06")
        node.disk.write(node.holds)
        node.clock.advance(5.0)
        self.assertEqual(node.server.started[0].state, InitialState.EXISTING)

    def test_a_disk_that_refuses_is_not_empty(self) -> None:
        """What cannot be examined founds nothing, and its refusal is shown."""
        node = self.node()
        node.disk.failing = "/d: Input/output error; see dmesg"
        node.run()
        plan = node.view.report().plan
        self.assertEqual(
            (plan.code, plan.reason), ("E2D-H02", "/d: Input/output error; see dmesg")
        )

    def test_a_full_disk_does_not_keep_a_member_from_its_data(self) -> None:
        """Etcd restarts on a full disk; that nothing could be written is shown."""
        node = self.node()
        node.disk.write(node.holds)
        node.disk.full = "/d/e2d/member.json: disk full"
        node.run()
        self.assertEqual(node.server.started[0].state, InitialState.EXISTING)
        warnings = " ".join(map(str, node.view.report().warnings))
        self.assertIn("/d/e2d/member.json: disk full", warnings)

    def test_what_lives_here_is_on_record_before_it_is_started(self) -> None:
        """Lost data of a cluster that others founded is not a new machine."""
        node = self.node()
        node.disk.write(node.holds)
        node.server.on_start = lambda _start: self.assertIsNotNone(
            node.disk.last_member
        )
        node.run()
        self.assertEqual(len(node.server.started), 1)
        node.disk.lose_member()
        node.server.fail(retry_in=0.0)
        node.turn()
        self.assertEqual(node.view.report().plan.code, "E2D-H03")

    def test_a_disk_that_cannot_be_read_is_no_defect(self) -> None:
        """It is said to be what it is, and what runs there is adopted once it can."""
        node = self.node(kind_of_directory=RefusingDirectory)
        node.disk.write(node.holds)
        node.server.left_behind = Serving(pid=7, since=0.0)
        node.disk.failing = "/d: Input/output error; see dmesg"
        node.run()
        report = node.view.report()
        self.assertEqual(
            (report.plan.code, report.plan.reason, report.loop.failures),
            ("E2D-H02", "/d: Input/output error; see dmesg", 0),
        )
        node.disk.failing = None
        node.clock.advance(5.0)
        self.assertTrue(node.view.report().child.adopted)
        self.assertEqual(node.server.started, [])

    def test_nothing_is_adopted_beside_what_runs(self) -> None:
        """An etcd that could be started after all is the one that is looked after."""
        node = self.node(kind_of_directory=RefusingDirectory)
        node.disk.write(node.holds)
        node.disk.failing = "/d: Input/output error; see dmesg"
        node.run()
        node.disk.failing = None
        node.server.left_behind = Serving(pid=7, since=0.0)
        start = EtcdStart(name=FRESH, peers=(), token="", state=InitialState.EXISTING)
        self.successResultOf(Deferred.fromCoroutine(node.server.start(start)))
        node.turn()
        self.assertIsInstance(node.server.state(), Starting)

    def test_data_that_vanishes_under_etcd_is_told(self) -> None:
        """Writes into deleted files are not called well, nor is anything restarted."""
        node = self.node()
        node.run()
        node.server.serve()
        node.turn()
        node.disk.lose_member()
        node.clock.advance(5.0)
        self.assertEqual(node.view.report().plan.code, "E2D-H10")
        self.assertEqual((len(node.server.started), node.server.stops), (1, 0))

    def test_a_removed_member_is_set_aside(self) -> None:
        """A removed id never comes back, however long one waits; nothing is deleted."""
        node = self.node()
        node.disk.write(node.holds)
        node.run()
        node.server.fail(ProblemKind.MEMBER_REMOVED)
        node.turn()
        self.assertEqual([held.holds for _, held in node.disk.aside], [node.holds])
        for _ in range(10):
            node.clock.advance(5.0)
        self.assertEqual(len(node.server.started), 1)
        self.assertEqual(node.view.report().plan.code, "E2D-H03")

    def test_a_mount_in_the_way(self) -> None:
        """The member starts, with a warning. Once it is removed, the node halts."""
        node = self.node(kind_of_directory=MountedDirectory)
        node.disk.write(node.holds)
        node.run()
        warnings = list(map(str, node.view.report().warnings))
        self.assertEqual(warnings, ["E2D-W69: wal is a mount point; unmount it"])
        node.server.fail(ProblemKind.MEMBER_REMOVED)
        node.turn()
        plan = node.view.report().plan
        self.assertEqual((plan.code, plan.remedy), ("E2D-H08", "unmount it"))
        self.assertIn("wal is a mount point", plan.reason)
        self.assertEqual((len(node.server.started), node.disk.aside), (1, []))

    def test_a_removed_member_that_ends(self) -> None:
        """``onEviction: exit``: the daemon ends, and touches nothing."""
        node = self.node(evolve(ALONE, exit_when_removed=True))
        node.disk.write(node.holds)
        node.run()
        node.server.fail(ProblemKind.MEMBER_REMOVED)
        node.turn()
        (reason,) = set(node.ended)
        self.assertIn("membership.onEviction is exit", reason)
        self.assertEqual(node.disk.aside, [])
        self.assertEqual(len(node.server.started), 1)


class UnreadableDataTests(OnDisk, NodeCase):
    """A node on a real data directory that can't be understood."""

    def test_adopts_the_etcd_that_runs_on_it(self) -> None:
        """A running member is needed by its cluster, and nothing is started."""
        write_database(self.path, b"no database")
        self.unreadable()
        node = self.node(kind_of_directory=lambda _mount: self.make())
        node.server.left_behind = Serving(pid=7, since=0.0)
        node.run()
        self.assertTrue(node.view.report().child.adopted)
        node.clock.advance(5.0)
        self.assertEqual((node.server.started, node.server.stops), ([], 0))

    def test_starts_nothing_on_it(self) -> None:
        """Without an etcd that runs, the node halts and says why."""
        write_database(self.path, b"no database")
        node = self.node(kind_of_directory=lambda _mount: self.make())
        node.run()
        node.clock.advance(5.0)
        plan = node.view.report().plan
        self.assertEqual((plan.code, plan.reason), ("E2D-H02", self.unreadable()))
        self.assertEqual(node.server.started, [])


class TakenTests(NodeCase):
    """Its etcd answers nobody before it has caught up, however long that takes."""

    def test_says_whose_it_is(self) -> None:
        """What its log tells is told, so that nobody else is given the seat."""
        node: OneNode = self.node(gossips=True)
        assert node.membership is not None
        node.run()
        node.turn()
        node.turn()
        said = node.service._announced
        assert said is not None and said.state is not None
        member = said.state.member
        assert member is not None
        self.assertEqual(member.member_id, node.holds.member_id)
