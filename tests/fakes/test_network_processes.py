"""Processes in memory can be stopped and killed, and have their own time."""

from __future__ import annotations

from twisted.internet import error
from twisted.internet.endpoints import TCP4ClientEndpoint
from twisted.internet.protocol import Factory
from twisted.internet.task import Clock
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from simulation.network.hosts import MemoryNetwork
from simulation.network.processes import MOST_PACKETS, Process
from simulation.swim.network import Quality
from tests.fakes.protocols import ONE, PORT, TWO, Accepting, DatagramNotes, Notes


class ProcessTestCase(SynchronousTestCase):
    """Two processes with open ports, and a network with delays of at most 5 ms."""

    def setUp(self) -> None:
        """Both processes run."""
        self.network = MemoryNetwork()
        self.clocks = [Clock(), Clock()]
        for clock in self.clocks:
            clock.advance(self.network.clock.seconds())
        self.one = Process(self.network, ONE, self.clocks[0], 1.0)
        self.two = Process(self.network, TWO, self.clocks[1], 1.0)
        self.notes = [DatagramNotes(), DatagramNotes()]
        self.accepting = Accepting()
        self.one.listenUDP(PORT, self.notes[0], ONE)
        self.two.listenUDP(PORT, self.notes[1], TWO)
        self.two.listenTCP(PORT, self.accepting, interface=TWO)

    def pass_time(self, seconds: float, *stopped: Process) -> None:
        """Let time pass in small steps, as a simulation does."""
        for _ in range(round(seconds / 0.01)):
            self.network.advance(0.01)
            for process, clock in zip((self.one, self.two), self.clocks, strict=True):
                while (due := process.due()) is not None:
                    if due > self.network.clock.seconds():
                        break
                    process.turn()
                if process not in stopped:
                    clock.advance(0.01)
                    process.follow()

    def send(self, packet: bytes) -> None:
        """Send a datagram from the first to the second."""
        transport = self.notes[0].transport
        assert transport is not None
        transport.write(packet, (TWO, PORT))

    def packets(self) -> list[bytes]:
        """The datagrams that the second has received."""
        return [packet for packet, _source in self.notes[1].received]

    def connect(self) -> list[Notes | Failure]:
        """Connect from the first to the second, and return the outcome."""
        outcome: list[Notes | Failure] = []
        endpoint = TCP4ClientEndpoint(self.one, TWO, PORT, timeout=3.0)
        connecting = endpoint.connect(Factory.forProtocol(Notes))
        connecting.addBoth(outcome.append)  # type: ignore[unused-awaitable]
        return outcome

    def connected(self) -> tuple[Notes, Notes]:
        """Connect, and return both protocols."""
        outcome = self.connect()
        self.pass_time(0.05)
        (dialled,) = outcome
        assert isinstance(dialled, Notes)
        return dialled, self.accepting.made[-1]

    def failed(self, outcome: list[Notes | Failure]) -> type | None:
        """Why connecting failed."""
        (failure,) = outcome
        assert isinstance(failure, Failure)
        return failure.type


class TimeTests(ProcessTestCase):
    """See Note [The time of a process]."""

    def test_rate(self) -> None:
        """Within a step a process is as far ahead of its clock as the network is."""
        fast = Process(self.network, ONE, Clock(), 2.0)
        self.network.advance(0.5)
        self.assertAlmostEqual(fast.seconds(), 1.0)

    def test_due(self) -> None:
        """Calls are due by the time of the process, and never made early."""
        clock = Clock()
        fast = Process(self.network, ONE, clock, 2.0)
        seen: list[float] = []
        fast.callLater(3.0, lambda: seen.append(fast.seconds()))
        self.assertEqual(fast.due(), 1001.5)
        self.network.advance(1.5)
        fast.turn()
        self.assertGreaterEqual(seen[0], 3.0)
        self.assertIsNone(fast.due())

    def test_reset(self) -> None:
        """A call that was rescheduled is not due at its first time."""
        first = self.one.callLater(1.0, lambda: None)
        self.one.callLater(2.0, lambda: None)
        first.reset(5.0)
        self.assertEqual(self.one.due(), 1002.0)

    def test_never_back(self) -> None:
        """The time never goes back when the clock stops within a step."""
        self.network.advance(0.5)
        self.assertEqual(self.one.seconds(), 1000.5)
        self.one.freeze()
        self.assertEqual(self.one.seconds(), 1000.5)
        self.one.thaw()
        self.assertEqual(self.one.seconds(), 1000.5)
        self.network.advance(1.0)
        self.assertEqual(self.one.seconds(), 1001.0)

    def test_left_out(self) -> None:
        """The clock decides how much of a pause counts."""
        self.two.callLater(5.0, lambda: None)
        self.two.freeze()
        self.network.advance(60.0)
        self.assertEqual(self.two.seconds(), 1000.0)
        self.assertIsNone(self.two.due())
        self.clocks[1].advance(1.0)
        self.two.thaw()
        self.assertEqual(self.two.seconds(), 1001.0)
        self.assertEqual(self.two.due(), 1064.0)


class StandingStillTests(ProcessTestCase):
    """See Note [A stopped process]."""

    def test_packets(self) -> None:
        """Datagrams wait in order until the process continues, up to a limit."""
        self.network.quality = Quality(least_delay=0.001, most_delay=0.001)
        self.two.freeze()
        for number in range(MOST_PACKETS + 10):
            self.send(b"%d" % number)
        self.pass_time(1.0, self.two)
        self.assertEqual(self.packets(), [])
        self.two.thaw()
        self.pass_time(0.05)
        self.assertEqual(self.packets(), [b"%d" % each for each in range(MOST_PACKETS)])
        self.send(b"later")
        self.pass_time(0.05)
        self.assertEqual(self.packets()[-1], b"later")

    def test_accepted(self) -> None:
        """The operating system accepts connections and data meanwhile."""
        self.two.freeze()
        outcome = self.connect()
        self.pass_time(0.05, self.two)
        (dialled,) = outcome
        assert isinstance(dialled, Notes) and dialled.transport is not None
        dialled.transport.write(b"hello")
        dialled.transport.loseConnection()
        self.pass_time(60.0, self.two)
        self.assertEqual(self.accepting.made, [])
        self.two.thaw()
        self.pass_time(0.1)
        (accepted,) = self.accepting.made
        self.assertEqual(
            (accepted.received, accepted.lost), (b"hello", error.ConnectionDone)
        )

    def test_does_nothing(self) -> None:
        """
        A process that was stopped while it connected sees the connection when it
        continues.
        """
        outcome = self.connect()
        self.one.freeze()
        self.pass_time(1.0, self.one)
        self.assertEqual(outcome, [])
        self.one.thaw()
        self.pass_time(0.05)
        self.assertIsInstance(outcome[0], Notes)
        self.assertEqual(len(self.accepting.made), 1)


class EndTests(ProcessTestCase):
    """A process that was killed."""

    def test_killed(self) -> None:
        """
        Its ports are free, its connections are closed, and it receives nothing more.
        """
        dialled, accepted = self.connected()
        self.two.callLater(1.0, lambda: self.fail("it is dead"))
        self.send(b"on its way")
        self.two.kill()
        self.pass_time(2.0)
        self.assertEqual((dialled.lost, accepted.lost), (error.ConnectionDone, None))
        self.assertEqual(self.packets(), [])
        outcome = self.connect()
        self.pass_time(0.05)
        self.assertIs(self.failed(outcome), error.ConnectionRefusedError)

    def test_killed_while_it_stood_still(self) -> None:
        """Data that waited for a stopped process is never read."""
        self.two.freeze()
        self.send(b"hello")
        outcome = self.connect()
        self.pass_time(0.05, self.two)
        self.two.kill()
        self.pass_time(1.0)
        self.assertEqual((self.packets(), self.accepting.made), ([], []))
        self.assertIsInstance(outcome[0], Notes)

    def test_again(self) -> None:
        """
        Another process can start on the host, and receives what arrives from then on.
        """
        self.connected()
        self.two.kill()
        self.two = Process(self.network, TWO, self.clocks[1], 1.0)
        self.notes[1], self.accepting = DatagramNotes(), Accepting()
        self.two.listenUDP(PORT, self.notes[1], TWO)
        self.two.listenTCP(PORT, self.accepting, interface=TWO)
        self.send(b"hello")
        self.connected()
        self.assertEqual(self.packets(), [b"hello"])

    def test_without_power(self) -> None:
        """If the machine goes off too, no peer is told."""
        dialled, _accepted = self.connected()
        self.two.lose_power()
        self.network.cut([ONE], [TWO])
        outcome = self.connect()
        self.pass_time(4.0)
        self.assertIsNone(dialled.lost)
        self.assertIs(self.failed(outcome), error.TimeoutError)
