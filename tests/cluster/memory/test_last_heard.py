"""Tests of `e2d.cluster.memory.last_heard`."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.memory.last_heard import MAX_REMEMBERED, DataHolders, PeersHeard
from e2d.cluster.peers import Peer
from e2d.model import (
    BootstrapProposal,
    BootstrapRecord,
    DataKind,
    GossipState,
    NodeMeta,
    NodeName,
)
from tests.cluster.builders import (
    acknowledged,
    committed,
    founding,
    holder,
    name,
    node,
    released,
    says,
    started,
    url,
)

TRIO = founding(3, 4, 5)


def never(_founding: BootstrapProposal) -> bool:
    """No founding is over."""
    return False


def heard(
    number: int,
    kind: DataKind | None,
    *,
    gossip_state: GossipState = GossipState.ALIVE,
    peer_url: str | None = None,
    knows: tuple[str, ...] = (),
    record: BootstrapRecord = BootstrapRecord(),  # noqa: B008 - a frozen value
) -> Peer:
    """A node that says what is on its disk, and whom it knows to hold data."""
    meta = node(number, peer_url=peer_url).meta
    assert isinstance(meta, NodeMeta)
    said = None if kind is None else says(kind, record=record, holders=knows)
    return Peer(
        name=name(number),
        gossip_state=gossip_state,
        address=node(number).address,
        meta=meta,
        state=said,
    )


class HoldersTests(SynchronousTestCase):
    """`DataHolders`."""

    def setUp(self) -> None:
        """Node 2 was heard to hold data."""
        self.holders = DataHolders()
        self.assertEqual(self.update(heard(2, DataKind.HOLDS)), ("n2",))

    def update(self, *nodes: Peer) -> tuple[NodeName, ...]:
        """Who is remembered then."""
        return self.holders.update(nodes, never)

    def test_nobody(self) -> None:
        """Nothing was heard."""
        self.assertEqual(DataHolders().update((), never), ())
        self.assertEqual(DataHolders().update([heard(2, DataKind.EMPTY)], never), ())

    def test_by_its_digest(self) -> None:
        """What it says to everybody is enough; and the order stays."""
        meta = holder(1).meta
        assert isinstance(meta, NodeMeta)
        other = Peer(
            name=name(1),
            gossip_state=GossipState.DEAD,
            address=node(1).address,
            meta=meta,
            state=None,
        )
        self.assertEqual(self.update(other), ("n1", "n2"))

    def test_forgotten_by_the_ring(self) -> None:
        """Silence says nothing."""
        self.assertEqual(self.update(), ("n2",))
        self.assertEqual(self.update(), ("n2",))

    def test_says_that_it_has_none(self) -> None:
        """Then it is none any more."""
        for kind in (DataKind.EMPTY, DataKind.LOST):
            self.assertEqual(self.update(heard(2, kind)), ())
            self.assertEqual(self.update(heard(2, DataKind.HOLDS)), ("n2",))

    def test_says_something_else(self) -> None:
        """What may be data is not none."""
        for kind in (
            None,
            DataKind.NEVER_WRITTEN,
            DataKind.MISSING,
            DataKind.LONG_MISSING,
            DataKind.UNREADABLE,
            DataKind.SWAPPING,
        ):
            self.assertEqual(self.update(heard(2, kind)), ("n2",), kind)

    def test_said_so_before_it_died(self) -> None:
        """An old word of a node that is gone ends nothing."""
        gone = heard(2, DataKind.EMPTY, gossip_state=GossipState.DEAD)
        self.assertEqual(self.update(gone), ("n2",))

    def test_another_disk_in_its_place(self) -> None:
        """Whoever has its address now says for it."""
        fresh = heard(7, DataKind.EMPTY, peer_url=url(2))
        self.assertEqual(self.update(fresh), ())

    def test_another_disk_under_it(self) -> None:
        """Nor does a mount point, or who has lost data, come to its place."""
        for kind in (DataKind.LONG_MISSING, DataKind.LOST):
            other = heard(7, kind, peer_url=url(2))
            self.assertEqual(self.update(other), ("n2",), kind)

    def test_another_disk_beside_it(self) -> None:
        """Who was there together with it has not come to its place."""
        double = heard(7, DataKind.EMPTY, peer_url=url(2))
        self.assertEqual(self.update(heard(2, DataKind.HOLDS), double), ("n2",))
        self.assertEqual(self.update(double), ("n2",))

    def test_beside_it_before_it_said_what_it_has(self) -> None:
        """Who was there counts from then on."""
        silent = heard(7, None, peer_url=url(2))
        self.assertEqual(self.update(heard(2, DataKind.HOLDS), silent), ("n2",))
        double = heard(7, DataKind.EMPTY, peer_url=url(2))
        self.assertEqual(self.update(double), ("n2",))

    def test_too_many_beside_it(self) -> None:
        """Who cannot be told apart takes nobody's place."""
        doubles = [
            heard(number, DataKind.EMPTY, peer_url=url(2))
            for number in range(7, 8 + MAX_REMEMBERED)
        ]
        self.assertEqual(self.update(heard(2, DataKind.HOLDS), *doubles), ("n2",))
        self.assertEqual(self.update(*doubles), ("n2",))

    def test_another_disk_elsewhere(self) -> None:
        """Another's says nothing of it."""
        self.assertEqual(self.update(heard(7, DataKind.EMPTY)), ("n2",))

    def test_who_is_about_to(self) -> None:
        """
        A founding that is committed is started whenever it can be.

        Who is only bound is in `e2d.cluster.bootstrap.unheard`, and passed on to
        nobody.
        """
        holders = DataHolders()
        bound = heard(3, DataKind.EMPTY, record=acknowledged(TRIO))
        self.assertEqual(holders.update([bound], never), ())
        told = heard(3, DataKind.EMPTY, record=committed(TRIO))
        self.assertEqual(holders.update([told], never), ("n3",))
        self.assertEqual(holders.update([], never), ("n3",))
        self.assertEqual(holders.update([], lambda _: True), ())

    def test_who_holds_data_of_a_founding_that_is_over(self) -> None:
        """It may have come to live in another cluster since."""
        lives = heard(3, DataKind.HOLDS, record=started(TRIO))
        holders = DataHolders()
        self.assertEqual(holders.update([lives], lambda _: True), ("n3",))
        self.assertEqual(holders.update([], lambda _: True), ("n3",))

    def test_who_did_not_start_in_the_end(self) -> None:
        """It says itself that it is free."""
        holders = DataHolders()
        holders.update([heard(3, DataKind.EMPTY, record=committed(TRIO))], never)
        free = heard(3, DataKind.EMPTY, record=released(TRIO))
        self.assertEqual(holders.update([free], never), ())

    def test_a_limit(self) -> None:
        """Whoever floods the ring does not fill our memory."""
        flood = [
            heard(number, DataKind.HOLDS) for number in range(3, 3 + 2 * MAX_REMEMBERED)
        ]
        self.assertEqual(len(self.update(*flood)), MAX_REMEMBERED)

    def test_known_at_the_limit(self) -> None:
        """What is new of who is known is taken in: who was to start holds data now."""
        holders = DataHolders()
        told = heard(3, DataKind.EMPTY, record=committed(TRIO))
        flood = [
            heard(number, DataKind.HOLDS) for number in range(4, 4 + MAX_REMEMBERED)
        ]
        holders.update([told, *flood], never)
        holders.update([heard(3, DataKind.HOLDS)], never)
        self.assertIn("n3", holders.update([], lambda _: True))


class OthersTests(SynchronousTestCase):
    """`PeersHeard`: a cluster of one is founded beside nobody."""

    def setUp(self) -> None:
        """Node 2 was heard, and is empty."""
        self.others = PeersHeard()
        self.assertEqual(self.update(heard(2, DataKind.EMPTY)), ("n2",))

    def update(self, *nodes: Peer) -> tuple[NodeName, ...]:
        """Who is remembered then."""
        return self.others.update(nodes, ())

    def test_nobody(self) -> None:
        """Nothing was heard."""
        self.assertEqual(PeersHeard().update((), ()), ())

    def test_forgotten_by_the_ring(self) -> None:
        """Silence says nothing, nor does death."""
        self.assertEqual(
            self.update(heard(2, DataKind.EMPTY, gossip_state=GossipState.DEAD)),
            ("n2",),
        )
        self.assertEqual(self.update(), ("n2",))

    def test_heard_when_it_was_dead_already(self) -> None:
        """Others heard it."""
        dead = heard(3, None, gossip_state=GossipState.DEAD)
        self.assertEqual(self.update(dead), ("n2", "n3"))

    def test_left_with_nothing(self) -> None:
        """It said itself that it is gone, and has nothing to come back with."""
        left = heard(2, DataKind.EMPTY, gossip_state=GossipState.LEFT)
        self.assertEqual(self.update(left), ())
        self.assertEqual(self.update(), ())
        self.assertEqual(self.update(heard(2, DataKind.EMPTY)), ("n2",))

    def test_left_with_something(self) -> None:
        """What it takes along may come back."""
        for kind in (None, *DataKind):
            if kind is not DataKind.EMPTY:
                left = heard(2, kind, gossip_state=GossipState.LEFT)
                self.assertEqual(self.update(left), ("n2",), kind)

    def test_left_with_what_it_knows(self) -> None:
        """It knows of data."""
        left = heard(2, DataKind.EMPTY, gossip_state=GossipState.LEFT, knows=("n9",))
        self.assertEqual(self.update(left), ("n2",))

    def test_left_with_its_word_given(self) -> None:
        """It may yet start for a founding."""
        bound = acknowledged(founding(2, 3, 4))
        left = heard(2, DataKind.EMPTY, gossip_state=GossipState.LEFT, record=bound)
        self.assertEqual(self.update(left), ("n2",))

    def test_strangers(self) -> None:
        """Of whom nothing is known but that they were there."""
        others = PeersHeard()
        self.assertEqual(others.update((), [name(5)]), ("n5",))
        self.assertEqual(others.update((), ()), ("n5",))
        flood = [NodeName(f"{number}") for number in range(2 * MAX_REMEMBERED)]
        self.assertEqual(len(others.update((), flood)), MAX_REMEMBERED)

    def test_a_limit(self) -> None:
        """Whoever floods the ring does not fill our memory."""
        flood = [
            heard(number, DataKind.EMPTY, knows=("n2",))
            for number in range(3, 3 + 2 * MAX_REMEMBERED)
        ]
        self.assertEqual(len(self.update(*flood)), MAX_REMEMBERED)
        self.assertEqual(len(self.others.reported_holders), MAX_REMEMBERED)


class UndecodableTests(SynchronousTestCase):
    """`PeersHeard.unread`: whom nothing was known of, but that it was there."""

    def test_silence(self) -> None:
        """It stays what it was."""
        others = PeersHeard()
        self.assertEqual(others.undecodable_nodes, ())
        others.update((), (), [node(5)])
        others.update((), ())
        self.assertEqual(others.undecodable_nodes, ("n5",))
        self.assertEqual(others.update((), ()), ())

    def test_left(self) -> None:
        """It said so, as one that is stopped does: that is no silence."""
        others = PeersHeard()
        others.update((), (), [node(5), node(6)])
        others.update((), (), [node(6)], [node(5, gossip_state=GossipState.LEFT)])
        self.assertEqual(others.undecodable_nodes, ("n6",))

    def test_understood_since(self) -> None:
        """It speaks for itself then; another of its name elsewhere does not."""
        others = PeersHeard()
        others.update((), (), [node(5)])
        others.update((), (), (), [node(6, called=name(5))])
        self.assertEqual(others.undecodable_nodes, ("n5",))
        others.update((), (), (), [node(5)])
        self.assertEqual(others.undecodable_nodes, ())

    def test_a_limit(self) -> None:
        """Whoever floods the ring does not fill our memory."""
        others = PeersHeard()
        flood = [node(number) for number in range(2 * MAX_REMEMBERED)]
        others.update((), (), flood)
        self.assertEqual(len(others.undecodable_nodes), MAX_REMEMBERED)


class ReportedHoldersTests(SynchronousTestCase):
    """`PeersHeard.hearsay`: who knows of data that this node never heard."""

    def setUp(self) -> None:
        """Node 2 was heard to know of data at node 9."""
        self.others = PeersHeard()
        self.assertEqual(self.others.reported_holders, {})
        self.assert_heard(heard(2, DataKind.EMPTY, knows=("n9",)), says_so=True)

    def assert_heard(self, *nodes: Peer, says_so: bool) -> None:
        """Whether it still counts that node 2 said so."""
        self.others.update(nodes, ())
        self.assertEqual(
            self.others.reported_holders, {"n2": ("n9",)} if says_so else {}
        )

    def test_silence(self) -> None:
        """Who is not heard any more has not taken it back."""
        self.assert_heard(says_so=True)
        self.assert_heard(
            heard(2, DataKind.EMPTY, gossip_state=GossipState.DEAD), says_so=True
        )
        self.assert_heard(heard(2, None), says_so=True)

    def test_taken_back(self) -> None:
        """It was told otherwise."""
        self.assert_heard(heard(2, DataKind.EMPTY), says_so=False)
        self.assert_heard(says_so=False)

    def test_of_somebody_dead(self) -> None:
        """What the dead said last counts."""
        dead = heard(3, DataKind.EMPTY, gossip_state=GossipState.DEAD, knows=("n8",))
        self.others.update([dead], ())
        self.assertEqual(self.others.reported_holders, {"n2": ("n9",), "n3": ("n8",)})
