"""A node with a fake process, a fake disk and a fake etcd of one member."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from random import Random

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.policy import Policy
from e2d.loop.act import StepRunner
from e2d.loop.etcd_queries import EtcdQueries
from e2d.loop.handover import Handover
from e2d.loop.membership_changes import MembershipChanger
from e2d.loop.node_control import NodeControl
from e2d.loop.observe import Observer
from e2d.loop.reporter import Reporter
from e2d.loop.service import LoopService
from e2d.model import (
    BootstrapProposal,
    BootstrapRecord,
    EtcdStart,
    HoldsMember,
    InitialMember,
    NodeID,
    NodeName,
)
from e2d.support.loop_state import LoopState
from simulation.etcd.data_directory import (
    FakeDataDirectory,
    FakeDisk,
    FakeMount,
)
from simulation.etcd.server import FakeEtcdServer
from simulation.etcd.world import EtcdWorld
from simulation.fake_daemon import unnamed_node
from simulation.membership import MemoryRing

START = datetime(2026, 1, 1, tzinfo=UTC)
FRESH = NodeName("fresh")
URL = "http://fresh:2380"
ALONE = Policy(required_size=1, peer_url=URL)

FOUNDING = BootstrapProposal(
    proposal_id="ab" * 16,
    cluster_name="e2d",
    lineage="ab" * 8,
    generation=1,
    required_size=1,
    proposer=NodeID("0123456789abcdef"),
    members=(
        InitialMember(node_id=NodeID("0123456789abcdef"), name=FRESH, peer_url=URL),
    ),
)
"""What a node alone founds."""


def defect(_start: EtcdStart) -> None:
    """What no step and no source of a turn is expected to raise."""
    raise ZeroDivisionError("nobody thought of it")


class OneNode:
    """A node whose etcd writes its log as soon as it is executed."""

    def __init__(
        self,
        policy: Policy | None = None,
        override: str | None = None,
        *,
        gossips: bool = False,
        kind_of_directory: type[FakeDataDirectory] = FakeDataDirectory,
    ) -> None:
        self.clock = Clock()
        self.ring = MemoryRing(self.clock)
        self.membership = self.ring.make_node() if gossips else None
        self.disk = FakeDisk(NodeID("0123456789abcdef"))
        self.mount = FakeMount(self.disk)
        self.directory = kind_of_directory(self.mount)
        self.world = EtcdWorld(self.clock, Random(1))
        self.world.add(FRESH)
        self.cluster = self.world.found(FRESH)
        (self.etcd,) = self.cluster.nodes.values()
        self.holds = HoldsMember(
            member_id=self.etcd.member_id,
            cluster_id=self.cluster.cluster_id,
            name=FRESH,
        )
        self.server = FakeEtcdServer(self.clock, on_start=self.executed)
        self.agreement_before_exec: BootstrapRecord | None = None
        self.client = self.world.client(FRESH)
        empty = EtcdWorld(self.clock, Random(2))
        empty.add(FRESH)
        self.peers = empty.peers(FRESH)  # nobody is there
        self.policy = policy or ALONE
        self.ended: list[str] = []
        self.observer = self.make_observer(override)
        self.step_runner = self.make_step_runner()
        self.loop = LoopState(self.clock, self.wall_clock)
        self.features = []
        shared = {"wall_clock": self.wall_clock, "server": self.server}
        self.service = LoopService(
            **shared,
            clock=self.clock,
            state=self.loop,
            observer=self.observer,
            step_runner=self.step_runner,
            handover=Handover(clock=self.clock, client=self.client),
            policy=self.policy,
            ring=self.membership,
        )
        self.view = Reporter(
            **shared,
            clock=self.clock,
            loop=self.loop,
            step_runner=self.step_runner,
            node=unnamed_node(),
            client_url="http://10.0.0.1:2379",
            peer_url=self.policy.peer_url,
            ring=self.membership,
            features=self.features,
        )
        self.control = NodeControl(
            **shared,
            loop=self.loop,
            observer=self.observer,
            directory=self.directory,
            policy=self.policy,
        )

    def make_observer(self, override: str | None) -> Observer:
        """What it sees with."""
        return Observer(
            clock=self.clock,
            wall_clock=self.wall_clock,
            policy=self.policy,
            server=self.server,
            directory=self.directory,
            queries=EtcdQueries(clock=self.clock, client=self.client, peers=self.peers),
            override=None if override is None else NodeName(override),
            fresh_name=FRESH,
            nonce=lambda size: b"\xab" * size,
            ring=self.membership,
        )

    def make_step_runner(self) -> StepRunner:
        """What it acts with."""
        return StepRunner(
            clock=self.clock,
            server=self.server,
            directory=self.directory,
            client=self.client,
            changer=MembershipChanger(
                clock=self.clock,
                client=self.client,
                peers=self.peers,
                node_id=self.observer.node_id,
            ),
            peer_url=URL,
            stop_with_failure=self.ended.append,
        )

    def wall_clock(self) -> datetime:
        """The time of day, in step with the clock."""
        return START + timedelta(seconds=self.clock.seconds())

    def executed(self, _start: EtcdStart) -> None:
        """What etcd does first."""
        self.agreement_before_exec = self.disk.agreement
        self.disk.write(self.holds)

    def run(self) -> None:
        """The loop's first turn."""
        self.service.startService()
        self.clock.advance(0)

    def turn(self) -> None:
        """Let news be heard."""
        self.clock.advance(0)
        self.clock.advance(0)


class NodeCase(SynchronousTestCase):
    """Nodes that are stopped in the end."""

    def node(
        self,
        policy: Policy | None = None,
        override: str | None = None,
        *,
        gossips: bool = False,
        kind_of_directory: type[FakeDataDirectory] = FakeDataDirectory,
    ) -> OneNode:
        """A node; nothing of it is left running."""
        node = OneNode(
            policy, override, gossips=gossips, kind_of_directory=kind_of_directory
        )

        def stopped() -> None:
            self.successResultOf(node.service.stopService())

        self.addCleanup(stopped)
        return node
