"""Tests of `e2d.cluster.announcement`: what this node reports to its cluster."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.announcement import NoStore, own_state, why_no_store
from e2d.cluster.observation import Observation
from e2d.cluster.policy import Policy
from e2d.cluster.situation import Situation
from e2d.model import (
    DataKind,
    Empty,
    HoldsMember,
    Invitation,
    Joining,
    LogPosition,
    Lost,
    NeverWritten,
    PeerState,
    Starting,
    Swapping,
    Unreadable,
)
from e2d.model.maintenance import MaintenanceReport
from tests.cluster.builders import (
    CLUSTER_ID,
    HOLDS,
    LOOK,
    MISSING,
    NOON,
    NOW,
    PAUSE,
    THREE,
    acknowledged,
    cluster,
    disk,
    failed,
    founding,
    holder,
    lasting,
    member_id,
    member_ref,
    mute,
    name,
    says,
    voter_list,
    with_node,
)

TRIO = founding(1, 2, 3)
JOINING = Joining(cluster_id=CLUSTER_ID, member_id=member_id(4), lineage=None, peers=())


def said(
    observation: Observation,
    *,
    policy: Policy = THREE,
    before: PeerState | None = None,
    invitation: Invitation | None = None,
) -> PeerState:
    """What it says."""
    return own_state(
        Situation(observation, policy), before=before, invitation=invitation
    )


class OwnStateTests(SynchronousTestCase):
    """`own_state`."""

    def test_store_fails(self) -> None:
        """A member that cannot write the heartbeat leaves it to the next one."""
        policy, failing = evolve(THREE, store="s3"), evolve(cluster(), store_fails=True)
        self.assertEqual(said(cluster(), policy=policy).store, "s3")
        self.assertIsNone(said(failing, policy=policy).store)
        self.assertIs(why_no_store(Situation(failing, policy)), NoStore.FAILING)

    def test_store_not_configured(self) -> None:
        """Such a node sends no ID of a store either."""
        self.assertIs(why_no_store(Situation(cluster(), THREE)), NoStore.NOT_CONFIGURED)
        self.assertEqual(
            (said(cluster()).store, said(cluster()).store_id), (None, None)
        )

    def test_whole(self) -> None:
        """Everything that decisions of others need."""
        offer = Invitation(node_id=disk(4), joining=JOINING)
        policy = evolve(THREE, store="s3")
        seen = evolve(
            LOOK, data=Empty(), bootstrap_record=acknowledged(TRIO), pause=PAUSE
        )
        self.assertEqual(
            said(seen, policy=policy, invitation=offer),
            PeerState(
                confirmations=(),
                data=DataKind.EMPTY,
                member=None,
                required_size=3,
                bootstrap_record=acknowledged(TRIO),
                store="s3",
                paused=True,
                unanswered=(),
                invitation=offer,
                maintenance=MaintenanceReport(quota_bytes=2 << 30, has_room=False),
            ),
        )

    def test_whom_it_knows_to_hold_data(self) -> None:
        """Who waits for a seat says of which cluster; who holds data is enough."""
        known = tuple(name(number) for number in range(1, 12))
        waiting = evolve(LOOK, data=Empty(), data_holders=known)
        self.assertEqual(said(waiting).data_holders, known[:8])
        self.assertEqual(said(evolve(waiting, data=HOLDS)).data_holders, ())

    def test_hearsay_goes_no_further(self) -> None:
        """Two would go on telling each other what is long over."""
        told = evolve(LOOK, data=Empty(), reported_holders={name(2): (name(9),)})
        self.assertEqual(said(told).data_holders, ())

    def test_serving(self) -> None:
        """While etcd serves it says itself as whom."""
        told = said(cluster(3))
        self.assertEqual((told.data, told.member), (DataKind.HOLDS, member_ref(1)))

    def test_who_votes(self) -> None:
        """While etcd runs without quorum, and not for a moment only."""
        known = voter_list(1, 2, 3)
        alone = evolve(
            LOOK,
            child=Starting(pid=7, since=NOW),
            data_at_start=HOLDS,
            voter_list=known,
        )
        self.assertIsNone(said(lasting(alone, 4.9)).voter_list)
        told = said(lasting(alone, 5.0))
        self.assertEqual(told.voter_list, known)
        self.assertEqual(said(alone, before=told).voter_list, known)
        serving = evolve(cluster(3), voter_list=known)
        self.assertIsNone(said(serving, before=told).voter_list)

    def test_who_votes_where_etcd_ended(self) -> None:
        """Its data may be the newest all the same."""
        known = voter_list(1, 2, 3)
        ended = evolve(
            LOOK, child=failed(), data=HOLDS, data_at_start=HOLDS, voter_list=known
        )
        self.assertEqual(said(ended).voter_list, known)
        self.assertIsNone(said(evolve(ended, data=Empty())).voter_list)

    def test_a_list_without_a_date(self) -> None:
        """It is the oldest of all lists, and still says that there is no quorum."""
        undated = evolve(voter_list(1, 2, 3), last=None)
        ended = evolve(LOOK, child=failed(), data=HOLDS, voter_list=undated)
        oldest = evolve(undated, last=LogPosition(term=0, index=0))
        self.assertEqual(said(ended).voter_list, oldest)

    def test_no_list_of_its_own(self) -> None:
        """A member that has only just joined repeats the list of another."""
        known = voter_list(1, 2, 3)
        other = evolve(says(DataKind.HOLDS, member_ref(2)), voter_list=known)
        new = evolve(LOOK, child=failed(), data=HOLDS, data_at_start=HOLDS)
        self.assertEqual(said(with_node(new, holder(2), other)).voter_list, known)

    def test_every_state_of_the_disk(self) -> None:
        """Each has a word of its own; only Empty is empty."""
        for data, kind, member in (
            (Empty(), DataKind.EMPTY, None),
            (NeverWritten(start=TRIO), DataKind.NEVER_WRITTEN, None),
            (NeverWritten(start=JOINING), DataKind.NEVER_WRITTEN, member_ref(4)),
            (HOLDS, DataKind.HOLDS, member_ref(1)),
            (
                Lost(member_id=member_id(1), cluster_id=CLUSTER_ID),
                DataKind.LOST,
                member_ref(1),
            ),
            (Lost(), DataKind.LOST, None),
            (Lost(member_id=member_id(1)), DataKind.LOST, None),
            (MISSING, DataKind.MISSING, member_ref(1)),
            (Unreadable(reason="x"), DataKind.UNREADABLE, None),
            (Swapping(intent="x"), DataKind.SWAPPING, None),
        ):
            told = said(evolve(LOOK, data=data))
            self.assertEqual((told.data, told.member), (kind, member), data)

    def test_missing_for_long(self) -> None:
        """After ten minutes its seat may be given to the empty disk."""
        late = evolve(LOOK, data=MISSING, now=NOW + 600.0)
        self.assertIs(said(late).data, DataKind.LONG_MISSING)
        early = evolve(LOOK, data=MISSING, now=NOW + 599.9)
        self.assertIs(said(early).data, DataKind.MISSING)

    def test_while_etcd_does_not_answer(self) -> None:
        """Whose data it holds does not come and go with its answers."""
        seen = evolve(LOOK, child=Starting(pid=7, since=NOW))
        told = said(seen, before=said(cluster(3)))
        self.assertEqual((told.data, told.member), (DataKind.HOLDS, member_ref(1)))
        self.assertIsNone(said(seen).member)

    def test_what_was_held_before(self) -> None:
        """A disk that is empty now holds nothing, whatever was said before."""
        told = said(evolve(LOOK, data=Empty()), before=said(cluster(3)))
        self.assertEqual((told.data, told.member), (DataKind.EMPTY, None))
        nameless = HoldsMember(member_id=member_id(2), cluster_id=CLUSTER_ID, name=None)
        told = said(evolve(LOOK, data=nameless), before=said(cluster(3)))
        self.assertEqual(told.member, member_ref(2))

    def test_whose_log_it_is(self) -> None:
        """A joiner says so long before its etcd answers: nobody else takes the seat."""
        running = evolve(LOOK, child=Starting(pid=7, since=NOW))
        lost = said(
            evolve(LOOK, data=Lost(member_id=member_id(9), cluster_id=CLUSTER_ID))
        )
        self.assertIsNone(said(running, before=lost).member)
        seen = evolve(running, data_at_start=evolve(HOLDS, member_id=member_id(4)))
        self.assertEqual(said(seen, before=lost).member, member_ref(4))

    def test_who_does_not_answer(self) -> None:
        """For the majority that must find it mute."""
        seen = mute(mute(cluster(5), 5), 3)
        self.assertEqual(said(seen).unanswered, (member_id(3), member_id(5)))
        self.assertEqual(said(cluster(5)).unanswered, ())

    def test_paused(self) -> None:
        """As long as it lasts; and with ``recovery.observe`` from the start."""
        over = evolve(LOOK, pause=evolve(PAUSE, until_at=NOON))
        self.assertFalse(said(over).paused)
        self.assertTrue(said(LOOK, policy=evolve(THREE, starts_paused=True)).paused)

    def test_a_record_that_cannot_be_read(self) -> None:
        """What is not known is not "bound to nothing"."""
        self.assertIsNone(said(evolve(LOOK, bootstrap_record=None)).bootstrap_record)
