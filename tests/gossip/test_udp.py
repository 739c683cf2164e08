"""Tests of `e2d.gossip.udp`."""

from __future__ import annotations

import socket
from errno import EAGAIN, EHOSTUNREACH, ENETDOWN, ENETUNREACH, EPERM

from twisted.internet import udp
from twisted.internet.error import MessageLengthError
from twisted.trial.unittest import SynchronousTestCase

from e2d.gossip.traffic import Traffic
from e2d.gossip.udp import SendFailed, UDPProtocol
from e2d.swim.messages import PeerAddress
from simulation.network.reactor import MemoryDaemonReactor, MemoryDatagramPort
from tests.gossip.rings import PORT, where


class UDPProtocolTests(SynchronousTestCase):
    """`UDPProtocol` on a simulated port."""

    def setUp(self) -> None:
        """It is not open."""
        self.reactor = MemoryDaemonReactor()
        self.traffic = Traffic()
        self.received: list[tuple[bytes, PeerAddress]] = []
        self.datagrams = UDPProtocol(
            lambda packet, source: self.received.append((packet, source)), self.traffic
        )

    def open(self, interface: str = "10.0.0.1") -> MemoryDatagramPort:
        """Open it."""
        self.datagrams.listen(self.reactor, interface, PORT)
        (port,) = self.reactor.datagram_ports
        return port

    def test_whole(self) -> None:
        """The largest datagram is read whole."""
        self.assertEqual(self.open().max_packet_size, 65536)

    def test_received(self) -> None:
        """What arrives is passed on, and counted."""
        self.open().arrive(b"packet", ("10.0.0.2", 5))
        self.assertEqual(self.received, [(b"packet", where("10.0.0.2", 5))])
        self.assertEqual((self.traffic.packets_in, self.traffic.bytes_in), (1, 6))

    def test_mapped_source(self) -> None:
        """IPv4 on a port of IPv6 is IPv4."""
        self.open("::").arrive(b"packet", ("::ffff:10.0.0.2", 5))
        self.assertEqual(self.received, [(b"packet", where("10.0.0.2", 5))])

    def test_no_port(self) -> None:
        """A packet with source port 0 is dropped."""
        self.open().arrive(b"packet", ("10.0.0.2", 0))
        self.assertEqual(self.received, [])
        self.assertEqual(dict(self.traffic.snapshot().packets_dropped), {"no-port": 1})

    def test_sends(self) -> None:
        """Sent packets are counted."""
        port = self.open()
        self.datagrams.send(b"packet", where("10.0.0.2", 5))
        self.assertEqual(port.sent, [(b"packet", ("10.0.0.2", 5))])
        self.assertEqual((self.traffic.packets_out, self.traffic.bytes_out), (1, 6))

    def test_sends_over_ipv6(self) -> None:
        """A port of IPv6 is given addresses of IPv6."""
        port = self.open("::")
        self.datagrams.send(b"packet", where("10.0.0.2", 5))
        self.assertEqual(port.sent, [(b"packet", ("::ffff:10.0.0.2", 5))])

    def test_unsent(self) -> None:
        """Any error of the system is raised, and nothing is counted as sent."""
        self.open()
        for error in (
            OSError(EHOSTUNREACH, "No route to host"),
            OSError(ENETUNREACH, "Network is unreachable"),
            OSError(EPERM, "Operation not permitted"),
            OSError(ENETDOWN, "Network is down"),
            BlockingIOError(EAGAIN, "Resource temporarily unavailable"),
            MessageLengthError("too long"),
        ):
            with self.subTest(error=error):
                self.reactor.datagram_ports[0].write_error = error
                unsent = self.assertRaises(
                    SendFailed, self.datagrams.send, b"packet", where("10.0.0.2", 5)
                )
                self.assertEqual(str(unsent), str(error))
        self.assertEqual(self.traffic.packets_out, 0)

    def test_closed(self) -> None:
        """Sending on a closed port raises an error."""
        self.assertRaises(
            SendFailed, self.datagrams.send, b"packet", where("10.0.0.2", 5)
        )
        port = self.open()
        port.stopListening()
        self.assertRaises(
            SendFailed, self.datagrams.send, b"packet", where("10.0.0.2", 5)
        )

    def test_opened_again(self) -> None:
        """It can be opened again after it was closed."""
        port = self.open()
        port.stopListening()
        self.datagrams.listen(self.reactor, "10.0.0.1", PORT)
        self.datagrams.send(b"packet", where("10.0.0.2", 5))
        self.assertEqual(len(self.reactor.datagram_ports[1].sent), 1)


class FloodTests(SynchronousTestCase):
    """`UDPProtocol` on Twisted's own port, on loopback."""

    def test_other_work(self) -> None:
        """Packets that take long are left for the reactor's next iterations."""
        reactor = MemoryDaemonReactor()
        traffic = Traffic()
        protocol = UDPProtocol(lambda *_: reactor.advance(0.015), traffic)
        protocol.listen(reactor, "127.0.0.1", PORT).stopListening()
        port = udp.Port(0, protocol, "127.0.0.1", reactor=reactor)
        port.startListening()
        self.addCleanup(port.socket.close)
        with socket.socket(type=socket.SOCK_DGRAM) as sender:
            for _ in range(5):
                sender.sendto(b"", port.socket.getsockname())
        for expected in (2, 4, 5):
            port.doRead()
            self.assertEqual(traffic.packets_in, expected)
            reactor.advance(0)
