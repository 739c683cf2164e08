"""Addresses are read with Go's rules."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.config.endpoints import Endpoint, read_peer, split_host_port
from e2d.model import Address
from tests.config.loading import HOSTLESS, loaded, refused, warned
from tests.options import slow

_ADDRESS_KEYS = {
    "clientAddr": 2379,
    "peerAddr": 2380,
    "gossipAddr": 7980,
    "metrics.addr": 4001,
    "api.addr": 7981,
    "discovery.initialPeers": 7980,
}
"""Every key that takes an address, and its port."""


def _with(path: str, address: str) -> str:
    """A configuration that gives one of them."""
    value = f"['{address}']" if path.endswith("Peers") else f"'{address}'"
    section, _, name = path.rpartition(".")
    return f"{section}: {{{name}: {value}}}" if section else f"{name}: {value}"


class SplitTests(SynchronousTestCase):
    """Host and port are told apart as Go does."""

    def test_forms(self) -> None:
        """A name, an address, an IPv6 address in brackets, nothing."""
        self.assertEqual(("n1", "80"), split_host_port("n1:80"))
        self.assertEqual(("::1", "80"), split_host_port("[::1]:80"))
        self.assertEqual(("", "4001"), split_host_port(":4001"))
        self.assertEqual(("n1", ""), split_host_port("n1:"))

    def test_no_port(self) -> None:
        """A text without a port is refused, brackets or not."""
        for text in ("n1", "", "[::1]"):
            error = self.assertRaises(ValueError, split_host_port, text)
            self.assertEqual("has no port", str(error))

    def test_bare_ipv6(self) -> None:
        """An IPv6 address without brackets is not guessed at."""
        error = self.assertRaises(ValueError, split_host_port, "::1:80")
        self.assertIn("brackets", str(error))

    @given(st.text())
    def test_any_text(self, text: str) -> None:
        """Any text is split or refused, and nothing else."""
        try:
            host, port = split_host_port(text)
        except ValueError:
            return
        self.assertIn(text, {f"{host}:{port}", f"[{host}]:{port}"})


class EndpointTests(SynchronousTestCase):
    """``clientAddr`` and its like."""

    def test_text_and_mapping_are_one(self) -> None:
        """Both forms come to the same."""
        self.assertEqual(
            loaded("clientAddr: 10.0.0.1:1").client,
            loaded("clientAddr: {host: 10.0.0.1, port: 1}").client,
        )

    def test_parts_of_a_mapping(self) -> None:
        """A mapping without a port has the default one."""
        made = loaded("clientAddr: {host: 10.0.0.1}")
        self.assertEqual(Address("10.0.0.1", 2379), made.client.listen)

    def test_port_that_is_no_number(self) -> None:
        """A port that is no number is the default one, and that is said."""
        self.assertEqual(
            Address("10.0.0.1", 2379), loaded("clientAddr: 10.0.0.1:http").client.listen
        )
        self.assertEqual(
            [
                "test.yaml:1:13: `clientAddr`: the port `http` is not a number, so "
                "2379 is used"
            ],
            warned("clientAddr: 10.0.0.1:http"),
        )

    def test_ipv6(self) -> None:
        """IPv6 addresses are kept without brackets, and printed with them."""
        made = loaded("clientAddr: '[2001:db8::1]:2379'")
        self.assertEqual("2001:db8::1", made.client.listen.host)
        self.assertEqual("[2001:db8::1]:2379", str(made.client.listen))

    @slow
    def test_ipv6_without_brackets(self) -> None:
        """The advice is what was meant: the last group is a port where it can be."""
        for written, meant in (
            ("fd00::2:2380", "[fd00::2]:2380"),
            ("fd00::2:12380", "[fd00::2]:12380"),
            ("fd00::2", "[fd00::2]:%d"),
            ("fd00::2:7", "[fd00::2:7]:%d"),
            ("fd00:0:0:0:0:0:1:2380", "[fd00:0:0:0:0:0:1:2380]:%d"),
            ("2001:db8::7", "[2001:db8::7]:%d"),
            ("[fd00::2]", "[fd00::2]:%d"),
        ):
            for path, port in _ADDRESS_KEYS.items():
                if path == "discovery.initialPeers" and "%d" in meant:
                    continue
                (said,) = refused(_with(path, written))
                expected = meant.replace("%d", str(port))
                self.assertTrue(said.endswith(f"; write it as `{expected}`"), said)

    def test_peers_without_ports(self) -> None:
        """Seeds and name servers take their default ports."""
        made = loaded(
            "discovery: {initialPeers: [10.0.2.15, db2, 'fd00::2', 'http://[fd00::3]'],"
            " nameservers: [10.0.0.2]}"
        ).discovery
        self.assertEqual(
            ["10.0.2.15:7980", "db2:7980", "[fd00::2]:7980", "[fd00::3]:7980"],
            list(map(str, made.initial_peers)),
        )
        self.assertEqual((Address("10.0.0.2", 53),), made.nameservers)

    def test_no_address(self) -> None:
        """What is no address at all is not sent after its port or brackets."""
        for written in ("10.0.0.1 10.0.0.2", "10.0.0.1:1;10.0.0.2:1", "[10.0.0.1"):
            self.assertEqual(
                [
                    "test.yaml:1:28: `discovery.initialPeers` must be an address such "
                    f"as `10.0.0.2:7980`, not `{written}`"
                ],
                refused(_with("discovery.initialPeers", written)),
            )

    def test_port_in_a_host(self) -> None:
        """Where a host is wanted, a port behind an IPv6 address is not part of it."""
        for text in (
            "clientAddr: {host: 'fd00::2:2379'}",
            "clientAddr: {host: 'fd00::2:2479', port: 2479}",
            "clientAddr: {host: '[fd00::2]:2379'}",
            "clientAddr: {advertise: 'fd00::2:2379'}",
            "clientAddr: {advertise: 'fd00::2:2479', port: 2479}",
        ):
            (said,) = refused(text)
            self.assertIn("fd00::2", said)
            self.assertIn("port", said)
        self.assertEqual(
            [
                "test.yaml:1:20: `clientAddr.host`: `10.0.0.1:2379` ends with a port; "
                "write `10.0.0.1`, and the port as `clientAddr.port`"
            ],
            refused("clientAddr: {host: '10.0.0.1:2379'}"),
        )
        made = loaded("clientAddr: {host: 'fd00::2:7'}")
        self.assertEqual(Address("fd00::2:7", 2379), made.client.listen)

    def test_brackets_in_a_host(self) -> None:
        """Of all IPv6 addresses the original took these."""
        made = loaded("clientAddr: {host: '[fd00::2]', port: 1}")
        self.assertEqual(Address("fd00::2", 1), made.client.listen)
        made = loaded("clientAddr: {advertise: '[fd00::3]'}")
        self.assertEqual(Address("fd00::3", 2379), made.client.advertise)

    def test_link_local(self) -> None:
        """Without a zone nobody can use such an address, and etcd takes no zone."""
        for path, port in _ADDRESS_KEYS.items():
            said = [
                one
                for one in warned(_with(path, f"[fe80::1]:{port + 1}"))
                if "link-local" in one
            ]
            self.assertEqual(1, len(said), path)
            self.assertIn(f"`{path}`: `[fe80::1]:{port + 1}` is link-local", said[0])
            (refusal,) = refused(_with(path, f"[fe80::1%eth0]:{port}"))
            self.assertIn("link-local", refusal)
            self.assertNotIn("give the name", refusal)

    def test_advertised_name(self) -> None:
        """With a name to advertise, 0.0.0.0 stays, and the host needs no address."""
        made = loaded(
            "clientAddr: {host: 0.0.0.0, advertise: n1.example.com}\n"
            "peerAddr: {host: '::', port: 1, advertise: 'n1.example.com:2'}",
            HOSTLESS,
        )
        self.assertEqual(
            Endpoint(
                listen=Address("0.0.0.0", 2379),  # noqa: S104 - compared only
                advertise=Address("n1.example.com", 2379),
            ),
            made.client,
        )
        self.assertEqual(Address("::", 1), made.peer.listen)
        self.assertEqual(Address("n1.example.com", 2), made.peer.advertise)

    def test_loopback_too(self) -> None:
        """Etcd's clients on the host itself find it on loopback, bound once only."""
        made = loaded("clientAddr: 10.0.0.1:1\npeerAddr: 127.0.0.1:2")
        self.assertEqual(
            (Address("10.0.0.1", 1), Address("127.0.0.1", 1)),
            made.client.listen_addresses,
        )
        self.assertEqual((Address("127.0.0.1", 2),), made.peer.listen_addresses)


class PeerTests(SynchronousTestCase):
    """Where another node gossips, in a line of a list."""

    def test_port_left_out(self) -> None:
        """The port may be left out, and so may the brackets of IPv6 then."""
        self.assertEqual(Address("::1", 7980), read_peer("[::1]", 7980))
        self.assertEqual(Address("n1.example", 7980), read_peer("n1.example", 7980))
        self.assertEqual(Address("10.0.0.1", 7980), read_peer("10.0.0.1", 7980))
        self.assertEqual(Address("2001:db8::1", 7980), read_peer("2001:db8::1", 7980))

    def test_port(self) -> None:
        """A port that is given counts, unless it is 0."""
        self.assertEqual(Address("n1", 80), read_peer("n1:80", 7980))
        self.assertEqual(Address("::1", 80), read_peer("http://[::1]:80", 7980))
        self.assertEqual(Address("n1", 7980), read_peer("n1:0", 7980))

    def test_refused(self) -> None:
        """What is no address says why."""
        for text, why in (
            ("", "has no port"),
            ("[n1]", "has no port"),
            ("n1:65536", "not an address"),
            ("n1:-1", "not an address"),
            ("a b:80", "not an address"),
            ("fe80::1%eth0", "has too many colons"),
            ("fd00::2:7980", "needs brackets"),
        ):
            error = self.assertRaises(ValueError, read_peer, text, 7980)
            self.assertIn(why, str(error))
