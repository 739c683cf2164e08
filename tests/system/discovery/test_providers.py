"""Three machines that know of each other by a provider alone."""

from __future__ import annotations

from twisted.names import dns

from tests.harness.clouds.discovery_sources import NameServer
from tests.harness.machines.network import namespaces_missing
from tests.options import long
from tests.system.discovery.cases import HOSTS, ProviderCase


class DiscoveryTests(ProviderCase):
    """The source is on a fourth machine."""

    skip = namespaces_missing()

    def setUp(self) -> None:
        """Make the network."""
        self.make_network()

    @long
    def test_dns(self) -> None:
        """By the A records of a name, whose lookups stay out of the log."""
        with self.source.entered():
            server = NameServer(self, self.source.host)
        server.records = [dns.Record_A(each) for each in HOSTS.values()]
        self.form({"type": "dns", "name": "etcd.test", "nameservers": [server.address]})
        self.assertNotIn("UDP", self.nodes["n1"].log())

    @long
    def test_exec(self) -> None:
        """By what a program prints."""
        self.form({"type": "exec", "command": ["printf", r"%s\n", *HOSTS.values()]})
