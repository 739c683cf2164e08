"""Tests of `e2d.etcd.client.peers`: the choice among client URLs."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.etcd.client.peers import usable_address
from e2d.model import Address


def plain(*urls: str) -> Address | None:
    """The usable address in plain text."""
    return usable_address(urls, secure=False)


class UsableAddressTests(SynchronousTestCase):
    """`usable_address`."""

    def test_what_hosts_there_are(self) -> None:
        """A host is a name or an address; a final slash is ignored."""
        self.assertEqual(plain("http://10.0.0.1:2379"), Address("10.0.0.1", 2379))
        self.assertEqual(plain("http://n1.example:80/"), Address("n1.example", 80))
        self.assertEqual(plain("http://[fd00::1]:2379"), Address("fd00::1", 2379))

    def test_scheme_must_fit(self) -> None:
        """The scheme must be the one that this node uses."""
        urls = ["http://10.0.0.1:2379", "https://10.0.0.2:2379"]
        self.assertEqual(plain(*urls), Address("10.0.0.1", 2379))
        secure = usable_address(urls, secure=True)
        self.assertEqual(secure, Address("10.0.0.2", 2379))
        self.assertIsNone(usable_address(urls[:1], secure=True))
        self.assertIsNone(plain(urls[1]))

    def test_loopback_comes_last(self) -> None:
        """Loopback leads to this node, so any other URL is better."""
        other = "http://10.0.0.1:2379"
        expected = Address("10.0.0.1", 2379)
        self.assertEqual(plain("http://127.0.0.2:2379", other), expected)
        self.assertEqual(plain("http://localhost:2379", other), expected)
        self.assertEqual(plain("http://[::1]:2379", other), expected)
        self.assertEqual(plain("http://[::ffff:127.0.0.1]:2379", other), expected)
        self.assertEqual(plain("http://127.0.0.2:1"), Address("127.0.0.2", 1))

    def test_first_of_equals(self) -> None:
        """Otherwise the first URL is used."""
        first = plain("http://10.0.0.2:2379", "http://10.0.0.1:2379")
        self.assertEqual(first, Address("10.0.0.2", 2379))

    def test_everywhere_is_nowhere(self) -> None:
        """An unspecified address can't be used."""
        self.assertIsNone(plain("http://0.0.0.0:2379"))
        self.assertIsNone(plain("http://[::]:2379"))
        self.assertIsNone(plain("http://[::ffff:0.0.0.0]:2379"))
        self.assertIsNone(plain("http://224.0.0.1:2379"))

    def test_numbers_that_resolvers_take_for_addresses(self) -> None:
        """Numbers that resolvers read as addresses can't be used."""
        self.assertIsNone(plain("http://0:2379"))
        self.assertIsNone(plain("http://127.1:2379"))
        self.assertIsNone(plain("http://10.0.0.256:2379"))
        self.assertIsNone(plain("http://010.0.0.1:2379"))

    def test_not_of_etcd(self) -> None:
        """A URL that etcd would not accept can't be used."""
        self.assertIsNone(plain())
        self.assertIsNone(plain(""))
        self.assertIsNone(plain("http://n1"))
        self.assertIsNone(plain("http://n1:0"))
        self.assertIsNone(plain("http://n1:65536"))
        self.assertIsNone(plain("http://user@n1:2379"))
        self.assertIsNone(plain("http://n1:2379/path"))
        self.assertIsNone(plain("http://n1:2379\n"))
        self.assertIsNone(plain("http://n 1:2379"))
        self.assertIsNone(plain("http://n1..example:2379"))
        self.assertIsNone(plain("http://[fd00::1%eth0]:2379"))
        self.assertIsNone(plain("unix://n1:2379"))
        self.assertIsNone(plain("http://n1:\u0661"))

    def test_looks_at_so_many(self) -> None:
        """Only the first URLs of a long list are examined."""
        urls = ["nonsense"] * 16
        self.assertEqual(plain(*urls[:15], "http://n1:1"), Address("n1", 1))
        self.assertIsNone(plain(*urls, "http://n1:1"))

    @given(st.text(max_size=40))
    def test_any_text(self, text: str) -> None:
        """Any text is a valid address or none."""
        found = plain(f"http://{text}:2379")
        if found is not None:
            self.assertTrue(found.host.isascii())
            self.assertEqual(found.port, 2379)
