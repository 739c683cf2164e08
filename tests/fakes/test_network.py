"""The network in memory carries and loses what a real network does."""

from __future__ import annotations

from twisted.internet import error
from twisted.internet.endpoints import TCP4ClientEndpoint
from twisted.internet.error import (
    CannotListenError,
    ConnectingCancelledError,
    ConnectionAborted,
    ConnectionDone,
    ConnectionLost,
    NoRouteError,
)
from twisted.internet.interfaces import IListeningPort
from twisted.internet.protocol import DatagramProtocol, Factory
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from e2d.interfaces import IDaemonReactor
from simulation.network.hosts import MemoryNetwork
from simulation.network.streams import WINDOW_BYTES
from simulation.swim.network import Quality
from tests.fakes.protocols import ONE, PORT, TWO, Accepting, DatagramNotes, Notes


class MemoryNetworkTests(SynchronousTestCase):
    """A network with two hosts."""

    def setUp(self) -> None:
        """No port is open."""
        self.network = MemoryNetwork()
        self.one, self.two = map(self.network.reactor, (ONE, TWO))

    def test_reactors(self) -> None:
        """Each host has one reactor with its own calls; all have the same time."""
        verifyObject(IDaemonReactor, self.one)
        self.assertIs(self.one, self.network.reactor(ONE))
        called: list[float] = []
        self.one.callLater(1.0, lambda: called.append(self.two.seconds()))
        self.assertEqual(
            (len(self.one.getDelayedCalls()), self.two.getDelayedCalls()), (1, [])
        )
        before = self.two.seconds()
        self.network.advance(5.0)
        self.assertEqual(called, [before + 1.0])
        self.assertEqual(self.one.seconds(), before + 5.0)
        self.assertEqual(self.one.getDelayedCalls(), [])

    # -- datagrams --------------------------------------------------------------------

    def datagrams(self) -> tuple[DatagramNotes, DatagramNotes]:
        """Open a port for datagrams on both hosts."""
        notes = DatagramNotes(), DatagramNotes()
        self.one.listenUDP(PORT, notes[0], ONE)
        self.two.listenUDP(PORT, notes[1], TWO)
        return notes

    def test_datagram(self) -> None:
        """A datagram arrives after a delay, with the address of its sender."""
        one, two = self.datagrams()
        assert one.transport is not None
        one.transport.write(b"hello", (TWO, PORT))
        self.assertEqual(two.received, [])
        self.network.advance(0.01)
        self.assertEqual(two.received, [(b"hello", (ONE, PORT))])

    def test_datagram_lost(self) -> None:
        """
        Datagrams to closed ports, over cut links, and those that are lost do not
        arrive.
        """
        one, two = self.datagrams()
        assert one.transport is not None
        one.transport.write(b"to nobody", (TWO, 1))
        self.network.cut([ONE], [TWO])
        one.transport.write(b"cut", (TWO, PORT))
        self.network.heal()
        self.network.quality = Quality(loss=1.0)
        one.transport.write(b"lost", (TWO, PORT))
        self.network.advance(1.0)
        self.assertEqual(two.received, [])

    def test_some_are_lost(self) -> None:
        """The configured part of many datagrams is lost, the same for the same seed."""
        arrived = []
        for _ in range(2):
            self.network = MemoryNetwork(seed=3, quality=Quality(loss=0.3))
            self.one, self.two = map(self.network.reactor, (ONE, TWO))
            one, two = self.datagrams()
            assert one.transport is not None
            for number in range(200):
                one.transport.write(b"%d" % number, (TWO, PORT))
            self.network.advance(1.0)
            arrived.append([datagram for datagram, _ in two.received])
        self.assertEqual(arrived[0], arrived[1])
        self.assertTrue(120 < len(arrived[0]) < 160, len(arrived[0]))

    def test_one_way(self) -> None:
        """A link that is cut in one direction works in the other."""
        one, two = self.datagrams()
        assert one.transport is not None and two.transport is not None
        self.network.impose([(ONE, TWO)])
        one.transport.write(b"there", (TWO, PORT))
        two.transport.write(b"back", (ONE, PORT))
        self.network.advance(1.0)
        self.assertEqual(two.received, [])
        self.assertEqual(one.received, [(b"back", (TWO, PORT))])
        self.network.impose([(TWO, ONE)])
        one.transport.write(b"there", (TWO, PORT))
        self.network.advance(1.0)
        self.assertEqual(two.received, [(b"there", (ONE, PORT))])

    def test_twice(self) -> None:
        """The configured part of many datagrams arrives twice."""
        self.network.quality = Quality(duplication=0.3)
        one, two = self.datagrams()
        assert one.transport is not None
        for number in range(200):
            one.transport.write(b"%d" % number, (TWO, PORT))
        self.network.advance(1.0)
        self.assertEqual(len({*two.received}), 200)
        self.assertTrue(240 < len(two.received) < 280, len(two.received))

    def test_port_taken(self) -> None:
        """A port can be opened once, and again a moment after it was closed."""
        for listen in (
            lambda: self.one.listenUDP(PORT, DatagramProtocol(), ONE),
            lambda: self.one.listenTCP(PORT, Accepting(), interface=ONE),
        ):
            port: IListeningPort = listen()
            verifyObject(IListeningPort, port)
            self.assertRaises(CannotListenError, listen)
            closed = port.stopListening()
            again = port.stopListening()
            self.assertNoResult(closed)
            self.assertRaises(CannotListenError, listen)
            self.network.advance(0)
            self.successResultOf(closed)
            self.successResultOf(again)
            listen()

    # -- connections ------------------------------------------------------------------

    def connect(self, seconds: float = 3.0) -> list[Notes | Failure]:
        """Connect, and return the outcome."""
        factory = Factory.forProtocol(Notes)
        outcome: list[Notes | Failure] = []
        endpoint = TCP4ClientEndpoint(self.one, TWO, PORT, timeout=seconds)
        self.connecting = endpoint.connect(factory).addBoth(outcome.append)
        return outcome

    def why(self, outcome: list[Notes | Failure]) -> type | None:
        """Why connecting failed."""
        (failure,) = outcome
        assert isinstance(failure, Failure)
        return failure.type

    def connected(self) -> tuple[Notes, Notes]:
        """Connect, and return both protocols."""
        self.accepting = Accepting()
        self.two.listenTCP(PORT, self.accepting, interface=TWO)
        outcome = self.connect()
        self.network.advance(0.01)
        (dialled,) = outcome
        assert isinstance(dialled, Notes)
        return dialled, self.accepting.made[0]

    def test_connect(self) -> None:
        """A connection arrives from the address of the host that made it."""
        dialled, accepted = self.connected()
        assert dialled.transport is not None and accepted.transport is not None
        self.assertEqual(dialled.transport.getPeer().host, TWO)
        self.assertEqual(accepted.transport.getPeer().host, ONE)
        self.assertEqual(self.one.getDelayedCalls(), [])

    def test_write(self) -> None:
        """Data arrives in order, in both directions."""
        dialled, accepted = self.connected()
        assert dialled.transport is not None and accepted.transport is not None
        for number in range(10):
            dialled.transport.write(b"%d" % number)
        accepted.transport.writeSequence([b"a", b"b"])
        self.network.advance(0.1)
        self.assertEqual((dialled.received, accepted.received), (b"ab", b"0123456789"))

    def test_close(self) -> None:
        """A close comes after all data."""
        dialled, accepted = self.connected()
        assert dialled.transport is not None
        dialled.transport.write(bytes(5 * WINDOW_BYTES))
        dialled.transport.loseConnection()
        dialled.transport.write(b"too late")
        self.assertIsNone(dialled.lost)
        self.network.advance(1.0)
        self.assertEqual(accepted.received, bytes(5 * WINDOW_BYTES))
        self.assertEqual(
            (dialled.lost, accepted.lost), (ConnectionDone, ConnectionDone)
        )

    def test_not_read(self) -> None:
        """
        To a peer that does not read only little can be written, and the close has to
        wait.
        """
        dialled, accepted = self.connected()
        assert dialled.transport is not None and accepted.transport is not None
        accepted.transport.pauseProducing()
        dialled.transport.write(bytes(2 * WINDOW_BYTES))
        dialled.transport.loseConnection()
        self.network.advance(60.0)
        self.assertEqual((accepted.received, dialled.lost), (b"", None))
        accepted.transport.resumeProducing()
        self.network.advance(1.0)
        self.assertEqual(len(accepted.received), 2 * WINDOW_BYTES)
        self.assertEqual(accepted.lost, ConnectionDone)

    def test_abort(self) -> None:
        """An abort is told later to both sides, even to one that does not read."""
        dialled, accepted = self.connected()
        assert dialled.transport is not None and accepted.transport is not None
        accepted.transport.pauseProducing()
        dialled.transport.write(b"never read")
        dialled.transport.abortConnection()
        self.assertIsNone(dialled.lost)
        self.network.advance(1.0)
        self.assertEqual(
            (dialled.lost, accepted.lost), (ConnectionAborted, ConnectionLost)
        )
        self.assertEqual(accepted.received, b"")

    def test_closed_unread(self) -> None:
        """A close with unread data, or data after a close, resets the connection."""
        dialled, accepted = self.connected()
        assert dialled.transport is not None and accepted.transport is not None
        accepted.transport.pauseProducing()
        dialled.transport.write(bytes(3 * WINDOW_BYTES))
        dialled.transport.loseConnection()
        self.network.advance(1.0)
        accepted.transport.loseConnection()
        self.network.advance(1.0)
        self.assertEqual(
            (dialled.lost, accepted.lost), (ConnectionLost, ConnectionDone)
        )

    def test_cut(self) -> None:
        """A connection over a cut link stands still, and continues after the repair."""
        dialled, accepted = self.connected()
        assert dialled.transport is not None
        self.network.cut([ONE], [TWO])
        for number in range(5):
            dialled.transport.write(b"%d" % number)
        dialled.transport.loseConnection()
        self.network.advance(60.0)
        self.assertEqual((accepted.received, accepted.lost), (b"", None))
        self.network.heal()
        self.network.advance(1.0)
        self.assertEqual((accepted.received, accepted.lost), (b"01234", ConnectionDone))

    def test_cut_one_way(self) -> None:
        """
        Data passes in the direction that is not cut, but new connections need both.
        """
        dialled, accepted = self.connected()
        assert dialled.transport is not None and accepted.transport is not None
        self.network.impose([(TWO, ONE)])
        dialled.transport.write(b"there")
        accepted.transport.write(b"back")
        outcome = self.connect()
        self.network.advance(1.0)
        self.assertEqual((accepted.received, dialled.received), (b"there", b""))
        self.assertEqual(outcome, [])
        self.network.heal()
        self.network.advance(1.0)
        self.assertEqual(dialled.received, b"back")
        self.assertIsInstance(outcome[0], Notes)

    def test_refused(self) -> None:
        """A connection to a closed port is refused."""
        outcome = self.connect()
        self.network.advance(0.01)
        self.assertEqual(self.why(outcome), error.ConnectionRefusedError)

    def test_unreachable(self) -> None:
        """A connection to a host without a route fails at once."""
        self.network.unreachable.add(TWO)
        outcome = self.connect()
        self.network.advance(0.01)
        self.assertEqual(self.why(outcome), NoRouteError)

    def test_silent(self) -> None:
        """Over a cut link an attempt to connect lasts until its timeout."""
        self.network.cut([ONE], [TWO])
        outcome = self.connect(seconds=3.0)
        self.network.advance(2.9)
        self.assertEqual(outcome, [])
        self.network.advance(0.2)
        self.assertEqual(self.why(outcome), error.TimeoutError)

    def test_given_up(self) -> None:
        """An attempt that was given up does not connect later."""
        self.network.cut([ONE], [TWO])
        outcome = self.connect()
        self.connecting.cancel()
        self.assertEqual(self.why(outcome), ConnectingCancelledError)
        self.assertEqual(self.one.getDelayedCalls(), [])
        self.accepting = Accepting()
        self.two.listenTCP(PORT, self.accepting, interface=TWO)
        self.network.heal()
        self.network.advance(1.0)
        self.assertEqual(self.accepting.made, [])

    def test_not_wanted(self) -> None:
        """A connection that the factory refuses is closed at once."""
        self.accepting = Accepting()
        self.accepting.accepts = False
        self.two.listenTCP(PORT, self.accepting, interface=TWO)
        outcome = self.connect()
        self.network.advance(1.0)
        (dialled,) = outcome
        assert isinstance(dialled, Notes)
        self.assertEqual(dialled.lost, ConnectionDone)
