"""Sends and receives gossip packets over UDP."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.internet.error import InvalidAddressError, MessageLengthError
from twisted.internet.interfaces import IListeningPort, IReactorTime
from twisted.internet.protocol import DatagramProtocol

from e2d.gossip.addresses import peer_address, udp_host
from e2d.gossip.traffic import Traffic
from e2d.interfaces import IDaemonReactor
from e2d.swim.messages import PeerAddress

_MAX_DATAGRAM_BYTES = 65_536
"""The size of the UDP read buffer. No datagram is larger, so none is truncated."""

_BUSY_SECONDS = 0.02
"""
Seconds of work on packets after which the reactor does other work before it reads more.

Twisted would read 256 KiB at a time. That is any number of empty packets, or seconds of
work on compressed ones.
"""


class SendFailed(Exception):
    """A UDP gossip packet could not be sent."""


class UDPProtocol(DatagramProtocol):
    """
    Receives, sends and counts gossip packets over UDP.

    :param on_packet: called with each packet and its source.
    """

    noisy = False
    _clock: IReactorTime

    def __init__(
        self, on_packet: Callable[[bytes, PeerAddress], None], traffic: Traffic
    ) -> None:
        self._on_packet = on_packet
        self._traffic = traffic
        self._over_ipv6 = False
        self._busy_seconds = 0.0

    def listen(
        self, reactor: IDaemonReactor, interface: str, port: int
    ) -> IListeningPort:
        """
        Open the UDP port for gossip.

        :param interface: an address of this machine, or the unspecified address for
            all.
        :raises CannotListenError: that is not possible.
        """
        self._over_ipv6 = ":" in interface
        self._clock = reactor
        return reactor.listenUDP(
            port, self, interface, maxPacketSize=_MAX_DATAGRAM_BYTES
        )

    def datagramReceived(self, datagram: bytes, addr: tuple[str, int]) -> None:
        """
        Count and deliver a received gossip packet. Drop it if its source port is 0: no
        reply is possible.
        """
        self._traffic.packets_in += 1
        self._traffic.bytes_in += len(datagram)
        host, port = addr
        if port == 0:
            self._traffic.count_dropped("no-port")
            return
        started_at = self._clock.seconds()
        self._on_packet(datagram, peer_address(host, port))
        self._busy_seconds += self._clock.seconds() - started_at
        if self._busy_seconds >= _BUSY_SECONDS:
            self._end_reading_for_now()

    def _end_reading_for_now(self) -> None:
        self._busy_seconds = 0.0
        port: Any = self.transport
        self._clock.callLater(0, setattr, port, "maxThroughput", port.maxThroughput)
        port.maxThroughput = 0

    def send(self, packet: bytes, to: PeerAddress) -> None:
        """
        Send a gossip packet over UDP.

        :raises SendFailed: the system refused it, or the port is not open.
        """
        transport = self.transport
        if transport is None:
            raise SendFailed("this node's gossip port is closed")
        try:
            # Twisted raises InvalidAddressError for an IPv6 address on an IPv4 port.
            host = udp_host(to, over_ipv6=self._over_ipv6)
            transport.write(packet, (host, to.port))
        except (
            MessageLengthError,
            InvalidAddressError,
            OverflowError,
            OSError,
        ) as error:
            raise SendFailed(str(error)) from None
        self._traffic.packets_out += 1
        self._traffic.bytes_out += len(packet)
