"""Tests of `e2d.host`: what is asked and remembered to choose the node's address."""

from __future__ import annotations

from ipaddress import ip_address, ip_interface
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from e2d.config.host_addresses import ChosenAddress, InterfaceAddress, MemberAddress
from e2d.config.own_address import AddressSettings
from e2d.discovery import host
from e2d.etcd.data.address import recorded_address
from e2d.host.address import choose_address, remember_address

FIRST, SECOND = ip_address("10.0.1.1"), ip_address("10.0.2.1")
PEERS = ("10.0.2.2", "peer.example")


class AddressTests(SynchronousTestCase):
    """The host has two addresses. No name resolves, and no peer has a route."""

    def setUp(self) -> None:
        """Replace the network, and make an empty data directory."""
        self.data_dir = self.mktemp()
        Path(self.data_dir, "e2d").mkdir(parents=True)
        self.ips = [FIRST, SECOND]
        self.looked_up: list[str] = []
        self.patch(host, "interface_addresses", self._addresses)
        self.patch(host, "is_unavailable", lambda ip: ip not in self.ips)
        self.patch(host, "resolve", self._resolve)

    def _addresses(self) -> tuple[InterfaceAddress, ...]:
        return tuple(
            InterfaceAddress(
                ip=ip, subnet=ip_interface(f"{ip}/24").network, interface="eth0"
            )
            for ip in self.ips
        )

    def _resolve(self, peers, _seconds) -> dict:
        self.looked_up = list(peers)
        return {}

    def choose(self, unnamed=("peerAddr",), **settings):
        """The decision for a node with two listed peers."""
        return choose_address(
            AddressSettings(
                unnamed=unnamed, peers=PEERS, data_dir=self.data_dir, **settings
            )
        )

    def remember(self, *, has_data: bool = True) -> None:
        """Let the node have run on its second address."""
        remember_address(self.data_dir, ChosenAddress(ip=SECOND, reason="a test's"))
        if has_data:
            Path(self.data_dir, "member/wal").mkdir(parents=True)

    def test_names_in_settings(self) -> None:
        """DNS delays a start only if a setting makes the peers' names matter."""
        for settings, peers in [
            ({}, PEERS[:1]),
            ({"portable": True}, PEERS),
            ({"network": "eth0"}, PEERS),
            ({"advertise": "own.example"}, PEERS),
        ]:
            self.choose(**settings)
            self.assertEqual(self.looked_up, list(peers), settings)

    def test_member(self) -> None:
        """A member keeps its address, without asking DNS."""
        self.remember()
        self.assertEqual(self.choose().ip, SECOND)
        self.assertEqual(self.looked_up, list(PEERS[:1]))

    def test_address_is_gone(self) -> None:
        """The peers' names may show which address replaces it."""
        self.remember()
        self.ips = [FIRST]
        self.choose()
        self.assertEqual(self.looked_up, list(PEERS))

    def test_data_is_gone(self) -> None:
        """A node without data chooses anew."""
        self.remember(has_data=False)
        self.assertEqual(self.choose().ip, FIRST)

    def test_named(self) -> None:
        """A configured address leaves no choice, but is waited for."""
        self.assertIsNone(self.choose((), named={"peerAddr": SECOND}))
        self.ips = [FIRST]
        self.assertTrue(self.choose((), named={"peerAddr": SECOND}).is_named)
        self.assertEqual(self.looked_up, [])

    def test_record(self) -> None:
        """It has the host's other addresses too, and ends with the choice."""
        self.remember()
        self.assertEqual(
            recorded_address(self.data_dir),
            MemberAddress(ip=SECOND, interface="eth0", others=(FIRST,)),
        )
        remember_address(self.data_dir, None)
        self.assertIsNone(recorded_address(self.data_dir))
