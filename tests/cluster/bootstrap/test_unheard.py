"""
Tests of `e2d.cluster.bootstrap.unheard`, and of what `e2d.cluster.memory.last_heard`
keeps for it.
"""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.bootstrap.unheard import (
    peers_awaited,
    peers_given_up,
    silence_conditions,
)
from e2d.cluster.conditions import PeerSilent
from e2d.cluster.memory.last_heard import MAX_REMEMBERED, LastHeardPeers
from e2d.cluster.observation import LastHeard
from e2d.cluster.peers import Peer, gone_or_decodable
from e2d.cluster.situation import Situation
from e2d.model import (
    BootstrapProposal,
    BootstrapRecord,
    DataKind,
    GossipState,
    NodeMeta,
    NodeName,
    UndecodableMeta,
)
from tests.cluster.builders import (
    PENDING,
    SELF,
    THREE,
    acknowledged,
    committed,
    disk,
    founding,
    lasting,
    name,
    node,
    pending,
    released,
    says,
    started,
    url,
    withdrawn,
)

TRIO = founding(4, 5, 6)

UNCLEAR = (
    DataKind.MISSING,
    DataKind.LONG_MISSING,
    DataKind.UNREADABLE,
    DataKind.SWAPPING,
)


def never(_founding: BootstrapProposal) -> bool:
    """No founding is over."""
    return False


def heard(
    number: int,
    kind: DataKind | None = DataKind.EMPTY,
    *,
    gossip_state: GossipState = GossipState.ALIVE,
    peer_url: str | None = None,
    record: BootstrapRecord | None = BootstrapRecord(),  # noqa: B008 - a frozen value
) -> Peer:
    """A node, and what it says."""
    meta = node(number, peer_url=peer_url).meta
    assert isinstance(meta, NodeMeta)
    said = None if kind is None else says(kind, record=record)
    return Peer(
        name=name(number),
        gossip_state=gossip_state,
        address=node(number).address,
        meta=meta,
        state=said,
    )


class LastHeardCase(SynchronousTestCase):
    """What is remembered once nobody is heard."""

    def setUp(self) -> None:
        """Nothing so far."""
        self.words = LastHeardPeers()

    def hear(self, *nodes: Peer) -> None:
        """These are in the ring."""
        self.words.update(nodes, never)

    def left(self, *nodes: Peer) -> dict[NodeName, DataKind | BootstrapProposal | None]:
        """What was said by whoever is not alive, once only these are in the ring."""
        return {word.name: word.state for word in self.words.update(nodes, never)}


class UnclearTests(LastHeardCase):
    """There may be data."""

    def test_silence(self) -> None:
        """It is remembered, whatever it was; while it is heard it says so itself."""
        for kind in UNCLEAR:
            self.assertEqual(self.left(heard(4, kind)), {})
            self.assertEqual(
                self.left(heard(4, kind, gossip_state=GossipState.DEAD)), {"n4": kind}
            )
            self.assertEqual(self.left(), {"n4": kind})

    def test_left(self) -> None:
        """A clean stop says nothing of the disk."""
        self.hear(heard(4, DataKind.LONG_MISSING, gossip_state=GossipState.LEFT))
        self.assertEqual(self.left(), {"n4": DataKind.LONG_MISSING})

    def test_it_says_otherwise(self) -> None:
        """Empty, or lost: it says itself that nothing is there."""
        for kind in (DataKind.EMPTY, DataKind.LOST):
            self.hear(heard(4, DataKind.LONG_MISSING))
            self.hear(heard(4, kind))
            self.assertEqual(self.left(), {})

    def test_it_holds_data(self) -> None:
        """Then it is a holder, and remembered as that."""
        self.hear(heard(4, DataKind.UNREADABLE))
        self.hear(heard(4, DataKind.HOLDS))
        self.assertEqual(self.left(), {})

    def test_it_has_not_said_again(self) -> None:
        """A node that was started again has not taken anything back."""
        self.hear(heard(4, DataKind.LONG_MISSING))
        self.hear(heard(4, None))
        self.assertEqual(self.left(), {"n4": DataKind.LONG_MISSING})

    def test_an_old_word(self) -> None:
        """What the dead said before takes nothing back."""
        self.hear(heard(4, DataKind.LONG_MISSING))
        self.hear(heard(4, gossip_state=GossipState.DEAD))
        self.assertEqual(self.left(), {"n4": DataKind.LONG_MISSING})

    def test_an_old_word_of_a_founding(self) -> None:
        """Nor does that it is bound, which ends with the founding."""
        self.hear(heard(4, DataKind.LONG_MISSING))
        self.hear(heard(4, record=acknowledged(TRIO), gossip_state=GossipState.DEAD))
        self.assertEqual(self.left(), {"n4": DataKind.LONG_MISSING})

    def test_of_a_cluster(self) -> None:
        """Its founding may be over, and its data of another since."""
        for kind in (DataKind.MISSING, DataKind.SWAPPING, DataKind.UNREADABLE):
            self.hear(heard(4, kind, record=started(TRIO)))
            self.assertEqual(self.left(), {"n4": kind})

    def test_the_disk_is_mounted(self) -> None:
        """Under the mount point was another node id; so is after a disk is moved."""
        for kind in (DataKind.HOLDS, DataKind.EMPTY):
            self.hear(heard(4, DataKind.LONG_MISSING))
            self.hear(heard(7, kind, peer_url=url(4)))
            self.assertEqual(self.left(), {})

    def test_another_lost_its_data_there(self) -> None:
        """Of what was there before that says nothing."""
        self.hear(heard(4, DataKind.LONG_MISSING))
        self.hear(heard(7, DataKind.LOST, peer_url=url(4)))
        self.assertEqual(self.left(), {"n4": DataKind.LONG_MISSING})

    def test_another_beside_it(self) -> None:
        """Two at one address are two."""
        self.hear(heard(4, DataKind.LONG_MISSING), heard(7, peer_url=url(4)))
        self.hear(heard(7, peer_url=url(4)))
        self.assertEqual(self.left(), {"n4": DataKind.LONG_MISSING})

    def test_a_limit(self) -> None:
        """Whoever floods the ring does not fill our memory."""
        self.hear(
            *(
                heard(each, DataKind.LONG_MISSING)
                for each in range(4, 4 + 2 * MAX_REMEMBERED)
            )
        )
        self.assertEqual(len(self.left()), MAX_REMEMBERED)


class NotSaidTests(LastHeardCase):
    """It could have said anything."""

    def test_silence(self) -> None:
        """It is remembered that it was there."""
        self.hear(heard(4, None))
        self.assertEqual(
            self.left(heard(4, None, gossip_state=GossipState.DEAD)), {"n4": None}
        )
        self.assertEqual(self.left(), {"n4": None})

    def test_it_said(self) -> None:
        """That nothing is there, and that it is bound to nothing."""
        self.hear(heard(4, None))
        self.hear(heard(4))
        self.assertEqual(self.left(), {})

    def test_its_last_word_was_heard_late(self) -> None:
        """What a node said before it died counts."""
        self.hear(heard(4, None))
        self.hear(heard(4, record=acknowledged(TRIO), gossip_state=GossipState.DEAD))
        self.assertEqual(self.left(), {"n4": TRIO})

    def test_dead_when_it_was_heard_of(self) -> None:
        """An instance that died in its first minute holds nobody up."""
        self.hear(heard(4, None, gossip_state=GossipState.DEAD))
        self.assertEqual(self.left(), {})

    def test_left(self) -> None:
        """It said that it goes: that is no silence."""
        self.hear(heard(4, None))
        self.hear(heard(4, None, gossip_state=GossipState.LEFT))
        self.assertEqual(self.left(), {})


class BoundTests(LastHeardCase):
    """Its founding may be a cluster."""

    def test_silence(self) -> None:
        """Withdrawn or not: its proposer may have committed."""
        for record in (acknowledged(TRIO), withdrawn(TRIO)):
            self.hear(heard(4, record=record))
            self.assertEqual(self.left(), {"n4": TRIO})

    def test_dead_when_it_was_heard_of(self) -> None:
        """Others heard it."""
        self.hear(heard(4, record=acknowledged(TRIO), gossip_state=GossipState.DEAD))
        self.assertEqual(self.left(), {"n4": TRIO})

    def test_free_again(self) -> None:
        """It says so itself."""
        self.hear(heard(4, record=withdrawn(TRIO)))
        self.hear(heard(4, record=released(TRIO)))
        self.assertEqual(self.left(), {})

    def test_its_record_is_not_known(self) -> None:
        """Who cannot read it is not free."""
        self.hear(heard(4, record=withdrawn(TRIO)))
        self.hear(heard(4, record=None))
        self.assertEqual(self.left(), {"n4": TRIO})

    def test_over(self) -> None:
        """Whoever says so."""
        self.hear(heard(4, record=withdrawn(TRIO)))
        self.assertEqual(self.words.update((), lambda _: True), ())
        self.assertEqual(self.left(), {})

    def test_committed(self) -> None:
        """Then it is as good as a cluster, and remembered as that."""
        self.hear(heard(4, record=acknowledged(TRIO)))
        self.hear(heard(4, record=committed(TRIO)))
        self.assertEqual(self.left(), {})

    def test_it_lost_its_disk(self) -> None:
        """Whose disk is gone is another; so is who moved the directory away."""
        self.hear(heard(4, record=withdrawn(TRIO)))
        self.hear(heard(7, peer_url=url(4)))
        self.assertEqual(self.left(), {})


class WaitedForTests(SynchronousTestCase):
    """Who is waited for, and until when."""

    def test_claims(self) -> None:
        """What is unclear is not timed: time alone says nothing of a disk."""
        words = (
            LastHeard(node_id=disk(4), name=name(4), state=DataKind.LONG_MISSING),
            LastHeard(node_id=disk(5), name=name(5), state=None),
            LastHeard(node_id=disk(6), name=name(6), state=TRIO),
        )
        seen = evolve(pending(2, 3), last_heard=words)
        self.assertEqual(
            silence_conditions(seen), [PeerSilent(disk(5)), PeerSilent(disk(6))]
        )
        self.assertEqual(
            peers_awaited(Situation(lasting(seen, 1799.9), THREE)), words[2:]
        )
        self.assertEqual(peers_given_up(Situation(lasting(seen, 1799.9), THREE)), ())
        self.assertEqual(peers_awaited(Situation(lasting(seen, 1800.0), THREE)), ())
        self.assertEqual(
            peers_given_up(Situation(lasting(seen, 1800.0), THREE)), (name(5), name(6))
        )

    def test_settled(self) -> None:
        """Who left, whatever it was; who lives and can be read."""
        newer = evolve(node(4), meta=UndecodableMeta(reason="in format 9"))
        gone = evolve(newer, name=name(5), gossip_state=GossipState.LEFT)
        seen = evolve(
            PENDING, gossip=(SELF, newer, gone, node(6, gossip_state=GossipState.DEAD))
        )
        self.assertEqual(gone_or_decodable(seen), (SELF, gone))
