"""Tests of `e2d.discovery.host`."""

from __future__ import annotations

import socket
from threading import Event

from ifaddr import IP, Adapter

from twisted.trial.unittest import SynchronousTestCase

from e2d.config.host_addresses import parse_ip
from e2d.discovery.host import interface_addresses, resolve


class HostTests(SynchronousTestCase):
    """What the system says."""

    def test_interfaces(self):
        """Each address comes with its subnet and its interface."""
        ips = [IP("10.0.0.5", 24, "eth0"), IP(("fe80::1", 0, 2), 64, "eth0")]
        found = interface_addresses(lambda: [Adapter("eth0", "eth0", ips)])
        self.assertEqual(
            [f"{own.interface} {own.ip} {own.subnet}" for own in found],
            ["eth0 10.0.0.5 10.0.0.0/24", "eth0 fe80::1 fe80::/64"],
        )

    def test_system_says_no(self):
        """If the system does not list addresses, there is none."""

        def refuse():
            raise OSError(1, "Operation not permitted")

        self.assertEqual((), interface_addresses(refuse))

    def test_hanging_dns(self):
        """A name that does not resolve in time is left out."""
        asked, released = Event(), Event()
        self.addCleanup(released.set)
        self.patch(
            socket,
            "getaddrinfo",
            lambda *_, **__: asked.set() or (released.wait() and []),
        )
        found = resolve(["db1", "10.0.0.1"], 0)
        asked.wait()
        self.assertEqual(found, {"10.0.0.1": (parse_ip("10.0.0.1"),)})
