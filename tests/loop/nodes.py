"""Nodes of one cluster: each with its loop, on fake machines and a ring in memory."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from random import Random

from attrs import define, evolve, field

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.policy import Policy
from e2d.loop.act import StepRunner
from e2d.loop.etcd_queries import EtcdQueries
from e2d.loop.handover import Handover
from e2d.loop.membership_changes import MembershipChanger
from e2d.loop.observe import Observer
from e2d.loop.operator_requests import OperatorRequests
from e2d.loop.reporter import Reporter
from e2d.loop.service import LoopService
from e2d.model import EtcdRole, NodeMeta, NodeName, NodeStatus
from e2d.support.loop_state import LoopState
from simulation.etcd.server import WorldServer
from simulation.etcd.world import EtcdWorld
from simulation.fake_daemon import unnamed_node
from simulation.membership import MemoryMembership, MemoryRing

__all__ = ["POLICY", "START", "Node", "NodesCase"]

START = datetime(2026, 1, 1, tzinfo=UTC)

POLICY = Policy(
    required_size=3,
    peer_url="",
    discovery_keys=("discovery.initialPeers",),
    evict_after=60.0,
    keep_seat=240.0,
)
"""Of each node, but for where it is."""


@define(eq=False)
class Node:
    """
    One e2d, on a machine whose name is its address.

    :ivar ended: why it ended by itself, each time that it said so.
    """

    world: EtcdWorld
    ring: MemoryRing
    host: str
    policy: Policy
    gossips: bool = True
    membership: MemoryMembership = field(init=False)
    server: WorldServer = field(init=False)
    handover: Handover = field(init=False)
    service: LoopService = field(init=False)
    loop: LoopState = field(init=False)
    view: Reporter = field(init=False)
    requests: OperatorRequests = field(init=False)
    ended: list[str] = field(factory=list, init=False)
    stopped: bool = field(default=False, init=False)

    def __attrs_post_init__(self) -> None:
        number = int(self.host.rpartition(".")[2])
        self.membership = self.ring.make_node(number=number)
        ring = self.membership if self.gossips else None
        self.server = self.world.server(self.host)
        clock, client = self.world.clock, self.world.client(self.host)
        self.handover = Handover(clock=clock, client=client)
        peers = self.world.peers(self.host)
        directory = self.world.directory(self.host)
        observer = Observer(
            clock=clock,
            wall_clock=self.wall_clock,
            policy=self.policy,
            server=self.server,
            directory=directory,
            queries=EtcdQueries(clock=clock, client=client, peers=peers),
            override=None,
            fresh_name=NodeName(f"n-{self.host}"),
            nonce=self.world.random.randbytes,
            ring=ring,
        )
        step_runner = StepRunner(
            clock=clock,
            server=self.server,
            directory=directory,
            client=client,
            changer=MembershipChanger(
                clock=clock, client=client, peers=peers, node_id=observer.node_id
            ),
            peer_url=self.policy.peer_url,
            stop_with_failure=self.ended.append,
        )
        self.loop = LoopState(clock, self.wall_clock)
        shared = {
            "clock": clock,
            "wall_clock": self.wall_clock,
            "step_runner": step_runner,
            "server": self.server,
            "ring": ring,
        }
        self.service = LoopService(
            **shared,
            state=self.loop,
            observer=observer,
            handover=self.handover,
            policy=self.policy,
        )
        self.view = Reporter(
            **shared,
            loop=self.loop,
            node=unnamed_node(),
            client_url=f"http://{self.host}:2379",
            peer_url=self.policy.peer_url,
        )
        self.requests = OperatorRequests(
            client=client,
            loop=self.loop,
            confirmed=observer.confirmed,
            configured_size=self.policy.required_size,
        )

    def wall_clock(self) -> datetime:
        """The time of day, in step with the clock."""
        return START + timedelta(seconds=self.world.clock.seconds())

    @property
    def code(self) -> str | None:
        """Of what it is about."""
        return self.view.report().plan.code


class NodesCase(SynchronousTestCase):
    """Machines whose addresses are those that the ring tells."""

    gossips = True

    def setUp(self) -> None:
        """None so far."""
        self.clock = Clock()
        self.clock.advance(1000)
        self.world = EtcdWorld(self.clock, Random(1))
        self.ring = MemoryRing(self.clock)
        self.nodes: dict[str, Node] = {}
        self._number = 0
        self.addCleanup(self.end)

    def end(self) -> None:
        """Every loop is stopped, and nothing of it is left."""
        self.die(*self.nodes)

    def start(self, **changes: object) -> str:
        """
        Start an e2d on a new machine.

        :param changes: of the policy.
        :return: its address.
        """
        self._number += 1
        host = f"10.0.0.{self._number}"
        self.world.add(host)
        self._begin(host, evolve(POLICY, peer_url=f"http://{host}:2380", **changes))
        return host

    def _begin(self, host: str, policy: Policy) -> None:
        self.nodes[host] = Node(self.world, self.ring, host, policy, self.gossips)
        self.nodes[host].service.startService()

    def start_again(self, host: str, **changes: object) -> None:
        """Start an e2d on a machine on which there was one."""
        self._begin(host, evolve(POLICY, peer_url=f"http://{host}:2380", **changes))

    def form(self, **changes: object) -> list[str]:
        """Three of them, once they have formed a cluster."""
        hosts = [self.start(**changes) for _ in range(3)]
        self.run_for(20)
        for host in hosts:
            self.assertTrue(self.nodes[host].view.report().ready)
        return hosts

    def run_for(self, seconds: float) -> None:
        """Let time pass, from one thing that happens to the next."""
        end = self.clock.seconds() + seconds
        while (due := self._due()) <= end:
            self.clock.advance(max(0.0, due - self.clock.seconds()))
        self.clock.advance(max(0.0, end - self.clock.seconds()))

    def _due(self) -> float:
        times = [call.getTime() for call in self.clock.getDelayedCalls()]
        return min(times, default=float("inf"))

    def die(self, *hosts: str) -> None:
        """Machines are gone, without a word."""
        for host in hosts:
            self.world.kill(host)
        self._forget(*map(self.nodes.pop, hosts))

    def kill(self, host: str) -> None:
        """Only e2d is gone: its etcd runs on."""
        self._forget(self.nodes.pop(host))

    def _forget(self, *nodes: Node) -> None:
        for node in nodes:
            node.server.abandon()
            self.ring.kill(node.membership)
        stops = [node.service.stopService() for node in nodes]
        self.run_for(10)
        for stop in stops:
            self.successResultOf(stop)

    def stopped(self, host: str) -> None:
        """A clean stop: of the loop, then of etcd, then of the ring."""
        node = self.nodes.pop(host)

        async def stop() -> None:
            await node.service.stopService()
            await node.server.stop()
            self.ring.stop(node.membership)

        stopping = Deferred.fromCoroutine(stop())
        self.run_for(15)
        self.successResultOf(stopping)

    def leader(self) -> str:
        """The machine that leads the one cluster."""
        (cluster_id,) = self.world.serving_clusters()
        leader = self.world.leader_of(cluster_id)
        assert leader is not None
        return leader

    def members(self) -> list[tuple[str, EtcdRole]]:
        """Of the one cluster, by host."""
        client = self.world.client(self.leader())
        members = self.successResultOf(Deferred.fromCoroutine(client.members()))
        hosts = [(self.world.at_peer_url(each.peer_urls[0]), each) for each in members]
        return sorted((at.name, each.role) for at, each in hosts if at is not None)

    def voters(self) -> list[str]:
        """The machines whose members vote."""
        return [host for host, role in self.members() if role is EtcdRole.VOTER]

    def announced(self, host: str) -> NodeStatus | None:
        """What a machine says of itself in the ring, as the leader hears it."""
        ring = self.nodes[self.leader()].membership.view().members or ()
        (status,) = (
            each.status
            for each in ring
            if isinstance(each.meta, NodeMeta)
            and each.meta.peer_url == f"http://{host}:2380"
        )
        return status

    def value(self, key: bytes) -> bytes | None:
        """What the cluster has on record."""
        client = self.world.client(self.leader())
        found = self.successResultOf(Deferred.fromCoroutine(client.get(key)))
        return None if found is None else found.value
