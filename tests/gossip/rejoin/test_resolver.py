"""Tests of `e2d.gossip.rejoin.resolver`."""

from __future__ import annotations

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IHostnameResolver
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from e2d.gossip.rejoin.resolver import (
    NameResolver,
    Resolution,
    ResolvedName,
    UnresolvedName,
)
from e2d.model import Address
from simulation.network.reactor import MemoryNames

N2 = Address("n2.example", 7980)


class NameResolverTests(SynchronousTestCase):
    """`NameResolver` looks names up within time limits."""

    def setUp(self) -> None:
        """Given a name server that knows one name."""
        self.clock = Clock()
        self.memory = MemoryNames({"n2.example": ["10.0.0.2", "2001:db8::2"]})
        self.names = NameResolver(self.clock, self.memory)

    def begin(self, *wanted: Address) -> Deferred[tuple[Resolution, ...]]:
        """Look these up."""
        return Deferred.fromCoroutine(self.names.resolve_all(wanted))

    def resolved(self, *wanted: Address) -> tuple[Resolution, ...]:
        """The immediate result; no timer is left."""
        result: tuple[Resolution, ...] = self.successResultOf(self.begin(*wanted))
        self.assertEqual([], self.clock.getDelayedCalls())
        return result

    def reason(self, wanted: Address) -> str:
        """Why one is not found."""
        (result,) = self.resolved(wanted)
        assert isinstance(result, UnresolvedName)
        self.assertEqual(wanted, result.configured)
        return result.reason

    def test_fake(self) -> None:
        """The name server provides Twisted's interface."""
        self.assertTrue(verifyObject(IHostnameResolver, self.memory))

    def test_name(self) -> None:
        """A name comes to all its addresses, with the port that is wanted."""
        addresses = (Address("10.0.0.2", 7980), Address("2001:db8::2", 7980))
        self.assertEqual((ResolvedName(N2, addresses),), self.resolved(N2))

    def test_address(self) -> None:
        """An IP address needs no lookup, and gets its shortest form."""
        mapped = Address("::ffff:10.0.0.3", 80)
        expected = (
            ResolvedName(Address("10.0.0.2", 80), (Address("10.0.0.2", 80),)),
            ResolvedName(mapped, (Address("10.0.0.3", 80),)),
        )
        self.assertEqual(expected, self.resolved(Address("10.0.0.2", 80), mapped))
        self.assertEqual([], self.memory.asked)

    def test_no_address(self) -> None:
        """A name without an address is not found, and the next one is."""
        wanted = (Address("n9.example", 1), N2)
        first, second = self.resolved(*wanted)
        assert isinstance(first, UnresolvedName)
        self.assertEqual(first, UnresolvedName(wanted[0], first.reason))
        self.assertIn("no address", first.reason)
        self.assertIsInstance(second, ResolvedName)

    def test_no_name(self) -> None:
        """What the system would choke on is not looked up."""
        for host in ("a..b", "n" * 64, ".", "", "a." * 127 + "b", "nö"):
            self.assertIn("not a valid", self.reason(Address(host, 7980)))
        self.assertEqual([], self.memory.asked)

    def test_two_ports(self) -> None:
        """A name that is wanted with two ports is looked up once."""
        self.memory.hanging.add("n2.example")
        looking = self.begin(N2, Address("n2.example", 80))
        self.memory.answer()
        first, second = self.successResultOf(looking)
        self.assertEqual(
            (7980, 80), (first.addresses[0].port, second.addresses[0].port)
        )
        self.assertEqual(["n2.example"], self.memory.asked)

    def test_rooted(self) -> None:
        """The dot at the end of a name and its capitals mean nothing here."""
        (result,) = self.resolved(Address("N2.example.", 7980))
        self.assertIsInstance(result, ResolvedName)

    def test_many_addresses(self) -> None:
        """A name may have 256 addresses, each of which counts once."""
        hosts = [f"10.0.1.{number}" for number in range(256)]
        self.memory.hosts["n2.example"] = [*hosts, "10.0.1.0"]
        (result,) = self.resolved(N2)
        assert isinstance(result, ResolvedName)
        self.assertEqual(256, len(result.addresses))

    def test_too_many_addresses(self) -> None:
        """A name with more addresses is refused as a whole."""
        hosts = [f"10.0.{number // 256}.{number % 256}" for number in range(257)]
        self.memory.hosts["n2.example"] = hosts
        self.assertIn("more than 256 addresses", self.reason(N2))

    def test_zone(self) -> None:
        """An address that needs a zone cannot be gossiped with."""
        self.memory.hosts["n2.example"] = ["fe80::1%eth0"]
        self.assertIn("no address", self.reason(N2))

    def test_hangs(self) -> None:
        """A lookup that hangs is given up after five seconds."""
        self.memory.hanging.add("n2.example")
        looking = self.begin(N2)
        self.clock.advance(4.9)
        self.assertNoResult(looking)
        self.clock.advance(0.1)
        (result,) = self.successResultOf(looking)
        assert isinstance(result, UnresolvedName)
        self.assertIn("after 5 seconds", result.reason)

    def test_hangs_still(self) -> None:
        """While it hangs the name is not looked up again; once it ended, it is."""
        self.memory.hanging.add("n2.example")
        self.begin(N2)
        self.clock.advance(5)
        self.assertIn("in progress", self.reason(N2))
        self.assertEqual(["n2.example"], self.memory.asked)
        self.memory.answer()
        self.assertIsInstance(self.resolved(N2)[0], ResolvedName)

    def test_all_hang(self) -> None:
        """However many names there are, it takes five seconds and eight threads."""
        many = [Address(f"m{number}.example", 7980) for number in range(100)]
        self.memory.hanging.update(one.host for one in many)
        looking = self.begin(*many)
        self.clock.advance(5)
        results = self.successResultOf(looking)
        self.assertIn("timed out", results[0].reason)
        self.assertIn("took too long", results[-1].reason)
        self.assertIn("too many lookups hang", self.reason(N2))
        self.assertEqual(8, len(self.memory.asked))

    def test_in_turns(self) -> None:
        """Names that hang each time have their turn after those that had none yet."""
        many = [Address(f"m{number}.example", 7980) for number in range(8)]
        hosts = {one.host for one in many}
        self.memory.hanging = set(hosts)
        self.begin(*many, N2)
        self.clock.advance(5)
        self.memory.answer()
        self.memory.hanging = set(hosts)
        looking = self.begin(*many, N2)
        self.clock.advance(5)
        self.assertIsInstance(self.successResultOf(looking)[-1], ResolvedName)
