"""Tests of `e2d.gossip.rejoin.peer_cache`: the cache in memory."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta

from hypothesis import given
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.formats.fields import InvalidDocument
from e2d.gossip.rejoin.peer_cache import PeerCache
from e2d.model import Address, NodeName

OWN = Address("10.0.0.1", 7980)
N2 = Address("10.0.0.2", 7980)
N3 = Address("2001:db8::3", 7980)
NOW = datetime(2026, 3, 1, 12, tzinfo=UTC)
HOUR = 3600.0


def numbered(number: int) -> Address:
    """One of many."""
    return Address("10.0.1.1", number + 1)


class PeerCacheTests(SynchronousTestCase):
    """`PeerCache` remembers peers that answered, and forgets silent ones."""

    def setUp(self) -> None:
        """Given an empty cache."""
        self.known = PeerCache("blue", OWN)

    def meet(self, *addresses: Address, at: datetime = NOW) -> None:
        """These answer."""
        for address in addresses:
            self.known.peer_answered(address, NodeName("n"), at)

    def ask(self, seconds: float) -> list[Address]:
        """Let time pass in steps of a minute; returns the forgotten peers."""
        forgotten: list[Address] = []
        for _ in range(int(seconds // 60)):
            forgotten.extend(self.known.count_unanswered(60.0))
        return forgotten

    def test_met(self) -> None:
        """A peer that answered is remembered; only the first time is a change."""
        self.assertTrue(self.known.peer_answered(N2, NodeName("n2"), NOW))
        self.assertFalse(self.known.peer_answered(N2, NodeName("n2"), NOW))
        self.assertEqual((N2,), self.known.addresses())

    def test_name(self) -> None:
        """An answer without a name leaves the name; a new one replaces it."""
        self.known.peer_answered(N2, NodeName("n2"), NOW)
        self.known.peer_answered(N2, None, NOW)
        self.assertEqual("n2", self.known.peers()[0].name)
        self.known.peer_answered(N2, NodeName("m2"), NOW)
        self.assertEqual("m2", self.known.peers()[0].name)

    def test_own(self) -> None:
        """This node is no acquaintance of its own."""
        self.assertFalse(self.known.peer_answered(OWN, NodeName("n1"), NOW))
        self.assertEqual((), self.known.addresses())

    def test_nowhere(self) -> None:
        """Addresses that no peer can have are not remembered."""
        for host, port in (
            ("10.0.0.2", 0),
            ("::", 7980),
            ("224.0.0.1", 7980),
            ("n2.example", 7980),
        ):
            self.assertFalse(self.known.peer_answered(Address(host, port), None, NOW))
        self.assertEqual((), self.known.addresses())

    def test_newest_first(self) -> None:
        """The peer that answered last is first, whatever the wall clock says."""
        self.meet(N2, at=NOW)
        self.known.count_unanswered(30.0)
        self.meet(N3, at=NOW - timedelta(days=1))
        self.assertEqual((N3, N2), self.known.addresses())

    def test_forgotten(self) -> None:
        """24 hours of questions without an answer are enough, and not less."""
        self.meet(N2, N3)
        self.assertEqual([], self.ask(23 * HOUR))
        self.meet(N3)
        self.assertEqual([], self.ask(HOUR - 60))
        self.assertEqual([N2], self.ask(60))
        self.assertEqual((N3,), self.known.addresses())

    def test_clock_jumps(self) -> None:
        """A jump of the clock in either direction makes no peer forgotten."""
        self.meet(N2)
        self.assertEqual((), self.known.count_unanswered(30 * 24 * HOUR))
        self.assertEqual((), self.known.count_unanswered(-HOUR))
        (one,) = self.known.peers()
        self.assertEqual(300.0, one.unanswered_seconds)

    def test_full(self) -> None:
        """At most 256 peers are kept: the one silent for longest is replaced."""
        self.meet(N3)
        self.known.count_unanswered(60.0)
        self.meet(*map(numbered, range(255)))
        self.known.count_unanswered(61.0)
        self.assertTrue(self.known.peer_answered(N2, None, NOW))
        self.assertEqual(256, len(self.known.addresses()))
        self.assertEqual(N2, self.known.addresses()[0])
        self.assertFalse(N3 in self.known.addresses())

    def test_full_of_those_who_answer(self) -> None:
        """Peers that answer are not replaced, however large the ring is."""
        self.meet(*map(numbered, range(256)))
        self.known.count_unanswered(120.0)
        self.assertFalse(self.known.peer_answered(N2, None, NOW))
        self.assertFalse(N2 in self.known.addresses())

    def test_long_name(self) -> None:
        """A name that is too long is not remembered, but the address is."""
        self.known.peer_answered(N2, NodeName("n" * 256), NOW)
        self.assertIsNone(self.known.peers()[0].name)


class DocumentTests(SynchronousTestCase):
    """The cache survives as JSON, and other JSON is refused."""

    def read(
        self, document: object, label: str | None = "blue", at: datetime = NOW
    ) -> PeerCache:
        """Restore a cache from a document, by way of JSON text."""
        written = json.loads(json.dumps(document))
        return PeerCache.from_document(written, label=label, own_address=OWN, at=at)

    def document(self, **changed: object) -> dict[str, object]:
        """A good one, with one peer that is described otherwise in some respect."""
        known = PeerCache("blue", OWN)
        known.peer_answered(N2, NodeName("n2"), NOW)
        document = known.to_document()
        assert isinstance(document["peers"], list)
        document["peers"][0].update(changed)
        return document

    def refusal(self, document: object, label: str | None = "blue") -> str:
        """Why one is refused."""
        error = self.assertRaises(InvalidDocument, self.read, document, label)
        return str(error)

    def test_all_of_it(self) -> None:
        """All of it comes back, and time that was counted goes on."""
        known = PeerCache("blue", OWN)
        known.peer_answered(N2, NodeName("n2\udc80"), NOW)
        known.count_unanswered(90.5)
        known.peer_answered(N3, None, NOW)
        self.assertEqual(known.peers(), self.read(known.to_document()).peers())

    def test_off_for_a_week(self) -> None:
        """A node that was off for a week still knows its peers."""
        later = NOW + timedelta(days=7)
        read = self.read(self.document(), at=later)
        self.assertEqual((N2,), read.addresses())
        self.assertEqual((), read.count_unanswered(30.0))

    def test_from_the_future(self) -> None:
        """An answer from the future counts as one from now."""
        earlier = NOW - timedelta(days=1)
        (one,) = self.read(self.document(), at=earlier).peers()
        self.assertEqual(earlier, one.answered_at)

    def test_no_label(self) -> None:
        """A ring without a label has a document of its own."""
        document = PeerCache(None, OWN).to_document()
        self.assertEqual((), self.read(document, None).addresses())
        self.assertIn("another label", self.refusal(document))

    def test_another_ring(self) -> None:
        """A file with another label is refused."""
        self.assertIn("another label", self.refusal(self.document(), "green"))

    def test_version(self) -> None:
        """What another version wrote is refused."""
        document = {**self.document(), "version": 2}
        self.assertIn("version", self.refusal(document))
        self.assertIn("version", self.refusal({"version": "1"}))

    def test_own(self) -> None:
        """What became this node's own address meanwhile is left out."""
        for host in ("10.0.0.1", "::ffff:10.0.0.1"):
            document = self.document(host=host)
            self.assertEqual((), self.read(document).addresses())

    def test_silent(self) -> None:
        """Peers that were silent for too long are left out."""
        for seconds in (86400.0, 10**400, float("inf")):
            document = self.document(unansweredSeconds=seconds)
            self.assertEqual((), self.read(document).addresses())

    def test_not_a_peer(self) -> None:
        """A peer that is described otherwise spoils the whole."""
        for changed in (
            {"host": "n2.example"},
            {"host": "fe80::1%eth0"},
            {"host": 1},
            {"port": 0},
            {"port": 65536},
            {"port": True},
            {"port": "7980"},
            {"name": 3},
            {"answeredAt": "yesterday"},
            {"answeredAt": "2026-03-01T12:00:00"},
            {"unansweredSeconds": -1},
            {"unansweredSeconds": float("nan")},
            {"unansweredSeconds": True},
            {"unansweredSeconds": None},
        ):
            self.refusal(self.document(**changed))

    def test_many(self) -> None:
        """More than are ever written are refused."""
        document = self.document()
        assert isinstance(document["peers"], list)
        document["peers"] *= 257
        self.assertIn("at most 256", self.refusal(document))

    @given(
        st.recursive(
            st.none() | st.booleans() | st.integers() | st.floats() | st.text(),
            lambda inner: (
                st.lists(inner, max_size=3)
                | st.dictionaries(st.text(), inner, max_size=3)
            ),
            max_leaves=8,
        ),
        st.sampled_from(["host", "port", "name", "answeredAt", "unansweredSeconds"]),
    )
    def test_any(self, value: object, key: str) -> None:
        """Whatever JSON holds, it is read or it is no document."""
        for document in (value, self.document(**{key: value})):
            try:
                self.read(document)
            except InvalidDocument:
                continue
