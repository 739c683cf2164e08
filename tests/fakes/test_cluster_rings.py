"""Both rings of simulated clusters keep the same contract."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import cast

from attrs import define, evolve, field

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import Clock
from twisted.logger import ILogObserver, Logger
from twisted.trial.unittest import SynchronousTestCase

from e2d.interfaces import IGossipRing, MessageUndelivered
from e2d.model import (
    Address,
    DataKind,
    GossipState,
    NodeID,
    NodeMeta,
    NodeName,
    NodeStatus,
)
from simulation.cluster.gossip_ring import gossip_ring
from simulation.cluster.ring import MakeRing, NodeContext, SimulatedRing, instant_ring
from simulation.contracts.driving import driven
from simulation.contracts.membership import (
    MembershipContract,
    announcement,
    peer_state,
)
from simulation.etcd.data_directory import FakeDisk
from simulation.swim.network import CALM, Quality
from tests.options import slow, thorough

LIVE = frozenset({GossipState.ALIVE, GossipState.SUSPECT})


@define(eq=False)
class Run:
    """A run of e2d, as far as the tests need one."""

    number: int
    membership: IGossipRing
    clock: Clock
    frozen: bool = False
    unseen: float = 0.0


@define(eq=False)
class Machines:
    """
    Machines with one clock, as in a simulated cluster.

    :ivar moments: how often the clock was advanced: for news, or for a call that was
        due.
    """

    make_ring: MakeRing
    seed: int = 1
    clock: Clock = field(factory=Clock, init=False)
    ring: SimulatedRing = field(init=False)
    runs: list[Run] = field(factory=list, init=False)
    disks: dict[int, FakeDisk] = field(factory=dict, init=False)
    moments: int = field(default=0, init=False)

    def __attrs_post_init__(self) -> None:
        self.clock.advance(1000.0)
        self.ring = self.make_ring(self.clock, self.seed)

    def start(
        self,
        number: int,
        seeds: tuple[int, ...] = (1, 2, 3),
        address: int = 0,
        place: int = 0,
    ) -> Run:
        """Start e2d on a machine, which may advertise another address than it has."""
        clock = Clock()
        clock.advance(self.clock.seconds())
        disk = self.disks.setdefault(number, FakeDisk(NodeID(f"{number:016x}")))
        context = NodeContext(
            number=number,
            place=place or number,
            address=address or place or number,
            seeds=seeds,
            clock=clock,
            rate=1.0,
            wall_clock=lambda: datetime(2026, 1, 1, tzinfo=UTC),
            unseen=lambda: run.unseen,
            disk=lambda: disk,
            log=Logger(observer=cast("ILogObserver", lambda _event: None)),
        )
        run = Run(number, self.ring.enter(context), clock)
        self.runs.append(run)
        return run

    def advance(self, seconds: float) -> None:
        """Let time pass."""
        end = self.clock.seconds() + seconds
        while self.clock.seconds() < end - 1e-9:
            self.moments += 1
            calls = self.clock.calls
            until = min([end, *(each.getTime() for each in calls)])
            passed = self.ring.advance(max(0.0, until - self.clock.seconds()))
            self.clock.advance(passed)
            for run in self.runs:
                if not run.frozen:
                    run.clock.advance(passed)

    def crash(self, run: Run) -> None:
        """Kill e2d."""
        self.runs.remove(run)
        self.ring.crash(run.number)

    def freeze(self, run: Run) -> None:
        """SIGSTOP."""
        run.frozen = True
        self.ring.impose((), [each.number for each in self.runs if each.frozen])

    def thaw(self, run: Run, seconds: float) -> None:
        """SIGCONT; the clock leaves out so many seconds."""
        run.frozen, run.unseen = False, run.unseen + seconds
        self.ring.impose((), [each.number for each in self.runs if each.frozen])


class RingContract(MembershipContract):
    """What simulated clusters need from either ring."""

    patience_seconds = 100.0

    def make_ring(self, clock: IReactorTime, seed: int) -> SimulatedRing:
        """Make one of the two rings."""
        raise NotImplementedError

    def setUp(self) -> None:
        """No machine runs e2d yet."""
        self.machines = Machines(self.make_ring)

    def drive(self, done: Deferred[None]) -> object:
        """Everything happens while the clock is advanced."""
        self.successResultOf(done)
        return None

    def make_node(self) -> IGossipRing:
        """Start e2d on another machine."""
        return self.machines.start(1 + len(self.machines.disks)).membership

    def run_of(self, node: IGossipRing) -> Run:
        """The run of e2d that a node belongs to."""
        return next(each for each in self.machines.runs if each.membership is node)

    async def meet(self, node: IGossipRing) -> None:
        """The nodes are configured to find each other."""

    async def advance(self, seconds: float) -> None:
        """Advance the clock."""
        self.machines.advance(seconds)

    async def kill(self, node: IGossipRing) -> None:
        """SIGKILL."""
        self.machines.crash(self.run_of(node))

    async def stop(self, node: IGossipRing) -> None:
        """SIGTERM."""
        run = self.run_of(node)
        await self.finish(self.machines.ring.leave(run.number))
        self.machines.runs.remove(run)

    # -- what a simulation does to it ---------------------------------------------

    async def settle(self) -> None:
        """Wait until every node has heard the others."""
        await self.advance(self.machines.ring.settled)

    async def three(self) -> list[IGossipRing]:
        """
        Three nodes, ``n1`` to ``n3``, that know each other and have reported to each
        other.
        """
        nodes = []
        for number in (1, 2, 3):
            node = await self.enter(f"n{number}", number)
            self.say(node, f"n{number}", number, DataKind.EMPTY)
            nodes.append(node)
        await self.settle()
        for node in nodes:
            self.assertEqual(self.alive(node), ["n1", "n2", "n3"])
            self.assertEqual(len(node.view().reports), 2)
        return nodes

    def alive(self, node: IGossipRing) -> list[str]:
        """The nodes that a node holds alive."""
        members = node.view().members or ()
        return [each.name for each in members if each.gossip_state is GossipState.ALIVE]

    def not_dead(self, node: IGossipRing) -> list[str]:
        """Whom it does not hold dead."""
        members = node.view().members or ()
        return [each.name for each in members if each.gossip_state in LIVE]

    async def refused(self, node: IGossipRing, to: str) -> bool:
        """Whether a direct message can't be delivered."""
        try:
            await self.finish(node.send_message(NodeName(to), b"a message"))
        except MessageUndelivered:
            return True
        return False

    @driven
    async def test_partition(self) -> None:
        """
        Each side of a partition holds the other dead until the links are repaired.
        """
        one, two, three = await self.three()
        self.machines.ring.impose([(1, 2), (2, 1), (1, 3), (3, 1)], ())
        await self.settle()
        self.assertEqual(
            [self.not_dead(node) for node in (one, two, three)],
            [["n1"], ["n2", "n3"], ["n2", "n3"]],
        )
        self.machines.ring.impose((), ())
        await self.settle()
        for node in (one, two, three):
            self.assertEqual(self.alive(node), ["n1", "n2", "n3"])

    @driven
    async def test_one_link(self) -> None:
        """
        Two nodes that reach each other only through a third stay alive, but exchange
        nothing.
        """
        one, two, three = await self.three()
        self.machines.ring.impose([(1, 2), (2, 1)], ())
        two.announce(announcement("n2", NodeStatus.RUNNING, 2))
        await self.settle()
        for node in (one, two, three):
            self.assertEqual(self.not_dead(node), ["n1", "n2", "n3"])
        self.assertIs(self.seen(one, "n2").status, NodeStatus.RUNNING)
        self.assertTrue(await self.refused(one, "n2"))
        self.assertFalse(await self.refused(one, "n3"))

    @driven
    async def test_one_way(self) -> None:
        """A direct message needs a link in both directions."""
        one, two, _three = await self.three()
        self.machines.ring.impose([(1, 2)], ())
        self.assertTrue(await self.refused(one, "n2"))
        self.assertTrue(await self.refused(two, "n1"))

    @driven
    async def test_standing_still(self) -> None:
        """
        A node that is stopped for long is dead to others, and alive again when it
        continues.
        """
        one, two, three = await self.three()
        run = self.run_of(three)
        self.machines.freeze(run)
        await self.settle()
        self.assertEqual(self.not_dead(one), ["n1", "n2"])
        self.machines.thaw(run, self.machines.ring.settled)
        await self.settle()
        for node in (one, two, three):
            self.assertEqual(self.alive(node), ["n1", "n2", "n3"])

    @driven
    async def test_time_of_its_own(self) -> None:
        """No event has a time in the future of the node's own clock."""
        for node in await self.three():
            now = self.run_of(node).clock.seconds()
            for member in node.view().members or ():
                self.assertTrue(now - 1000.0 < member.since <= now)

    @driven
    async def test_back_at_once(self) -> None:
        """A daemon that was killed is heard again after its restart."""
        one, two, three = await self.three()
        self.machines.crash(self.run_of(three))
        again = self.machines.start(3).membership
        said = peer_state(DataKind.LOST)
        again.announce(evolve(announcement("n3", number=3), state=said))
        await self.settle()
        for node in (one, two):
            self.assertEqual(self.alive(node), ["n1", "n2", "n3"])
            self.assertEqual(self.peer_state(node, 3), said)
        self.assertEqual(self.alive(again), ["n1", "n2", "n3"])

    @driven
    async def test_moved(self) -> None:
        """A node that comes back at another address is heard there."""
        one, two, three = await self.three()
        self.machines.crash(self.run_of(three))
        again = self.machines.start(3, place=254).membership
        again.announce(announcement("n3", number=254))
        await self.settle()
        for node in (one, two):
            self.assertEqual(self.alive(node), ["n1", "n2", "n3"])
            self.assertEqual(self.seen(node, "n3").address, Address("10.0.0.254", 7980))
        self.assertEqual(self.alive(again), ["n1", "n2", "n3"])

    @driven
    async def test_moved_and_cut_off(self) -> None:
        """Faults of a machine that moved affect it where it is now."""
        one, two, three = await self.three()
        self.machines.crash(self.run_of(three))
        again = self.machines.start(3, place=254).membership
        again.announce(announcement("n3", number=254))
        await self.settle()
        self.machines.ring.impose([(1, 3), (3, 1), (2, 3), (3, 2)], ())
        await self.settle()
        for node in (one, two):
            self.assertEqual(self.alive(node), ["n1", "n2"])
        self.assertEqual(self.alive(again), ["n3"])

    @driven
    async def test_seeds(self) -> None:
        """A seed counts as unmet until it was met."""
        one = await self.enter("n1")
        absent = (Address("10.0.0.2", 7980), Address("10.0.0.3", 7980))
        await self.advance(20.0)
        self.assertEqual(set(one.view().unreached_seeds) & set(absent), set(absent))
        await self.enter("n2", 2)
        await self.settle()
        self.assertEqual(set(one.view().unreached_seeds) & set(absent), {absent[1]})

    @driven
    async def test_says_another_address(self) -> None:
        """A node that advertises another's address is heard with that address."""
        one = await self.enter("n1")
        other = self.machines.start(2, address=1).membership
        other.announce(announcement("n2", number=2))
        await self.until(
            lambda: self.rank(one, "n2") is GossipState.ALIVE, "it is heard"
        )
        seen = self.seen(one, "n2")
        self.assertEqual(seen.address, Address("10.0.0.1", 7980))
        assert isinstance(seen.meta, NodeMeta)
        self.assertEqual(seen.meta.peer_url, "http://10.0.0.1:2380")

    @driven
    async def test_any_datagrams(self) -> None:
        """The ring recovers from any faults of datagrams."""
        one, two, three = await self.three()
        self.machines.ring.set_quality(
            Quality(loss=0.5, duplication=0.2, most_delay=1.0)
        )
        await self.advance(60.0)
        self.machines.ring.set_quality(CALM)
        await self.settle()
        for node in (one, two, three):
            self.assertEqual(self.alive(node), ["n1", "n2", "n3"])


class InstantRingTests(RingContract, SynchronousTestCase):
    """The quick ring."""

    def make_ring(self, clock: IReactorTime, seed: int) -> SimulatedRing:
        """It needs no seed."""
        return instant_ring(clock, seed)


class GossipTests(RingContract, SynchronousTestCase):
    """The daemon's own ring."""

    def make_ring(self, clock: IReactorTime, seed: int) -> SimulatedRing:
        """It runs on a network in memory."""
        return gossip_ring(clock, seed)

    def trace(self, seed: int) -> list[object]:
        """What is heard, and when, in a ring with faults."""
        machines = Machines(gossip_ring, seed)
        heard: list[object] = []
        for number in (1, 2, 3):
            run = machines.start(number)
            run.membership.announce(announcement(f"n{number}", number=number))
            run.membership.subscribe(
                lambda run=run: heard.append(  # type: ignore[misc]
                    (machines.clock.seconds(), run.membership.view().members)
                )
            )
        machines.ring.set_quality(Quality(loss=0.3, most_delay=0.5))
        machines.advance(60.0)
        return heard

    @thorough
    def test_same_seed(self) -> None:
        """The same seed gives the same run."""
        self.assertEqual(self.trace(1), self.trace(1))
        self.assertNotEqual(self.trace(1), self.trace(2))

    def test_goes_on_by_itself(self) -> None:
        """The simulation is interrupted only when a node hears news."""
        for number in (1, 2, 3):
            run = self.machines.start(number)
            run.membership.announce(announcement(f"n{number}", number=number))
        self.machines.advance(60.0)
        before = self.machines.moments
        self.machines.advance(60.0)
        self.assertLess(self.machines.moments - before, 10)

    @slow
    @driven
    async def test_remembers_peers(self) -> None:
        """
        A node without seeds finds the peers that its disk remembers, and no others.
        """
        one, _two, _three = await self.three()
        await self.advance(90.0)
        self.machines.crash(self.run_of(one))
        self.assertEqual(await self.found_at_once(), ["n1", "n2", "n3"])
        self.machines.disks[1].peers = None
        self.assertEqual(await self.found_at_once(), ["n1"])

    async def found_at_once(self) -> list[str]:
        """
        The nodes that the first machine finds within a second of its start, without
        seeds.
        """
        node = self.machines.start(1, seeds=()).membership
        node.announce(announcement("n1", number=1))
        await self.advance(1.0)
        found = self.alive(node)
        self.machines.crash(self.run_of(node))
        return found

    @slow
    @driven
    async def test_divided(self) -> None:
        """The ring reports whether all nodes that run hold exactly each other alive."""
        one, _two, three = await self.three()
        self.assertIsNone(self.machines.ring.divided())
        self.machines.ring.impose([(1, 3), (3, 1), (2, 3), (3, 2)], ())
        await self.until(
            lambda: self.rank(one, "n3") is GossipState.SUSPECT, "it is missed"
        )
        self.assertIn("10.0.0.", self.machines.ring.divided() or "")
        self.machines.ring.impose((), ())
        await self.settle()
        self.assertIsNone(self.machines.ring.divided())
        self.machines.crash(self.run_of(three))
        self.assertIn("'n3': 'ALIVE'", self.machines.ring.divided() or "")
        await self.settle()
        self.assertIsNone(self.machines.ring.divided())

    @slow
    @driven
    async def test_lost_datagrams(self) -> None:
        """If all datagrams are lost, connections replace the probes."""
        one, _two, _three = await self.three()
        before = one.view().traffic.streams_out
        self.machines.ring.set_quality(Quality(loss=1.0))
        await self.advance(30.0)
        self.assertGreater(one.view().traffic.streams_out, before + 20)
        self.assertEqual(self.not_dead(one), ["n1", "n2", "n3"])
