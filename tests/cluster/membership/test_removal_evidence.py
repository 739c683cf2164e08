"""Tests of `e2d.cluster.membership.removal`: dead, unfit and replaced members."""

from __future__ import annotations

from datetime import timedelta

from attrs import evolve

from e2d.cluster.describing import plan_of
from e2d.cluster.etcd_keys import SizeInForce
from e2d.cluster.steps import RemovalReason, RemoveMember, Wait
from e2d.model import (
    ClusterID,
    DataKind,
    GossipState,
    NodeStatus,
    UndecodableMeta,
)
from tests.cluster.builders import (
    FIVE,
    LINEAGE,
    NOW,
    cluster,
    dead,
    founding,
    holder,
    member,
    member_id,
    member_ids,
    member_ref,
    mute,
    name,
    node,
    says,
    started,
    status,
    url,
    with_gossip_state,
    with_keys,
    with_member,
    with_node,
    without_node,
)
from tests.cluster.removals import RemovalTests, decided


class DeadTests(RemovalTests):
    """
    DEAD: neither gossip, nor the leader, nor any member hears it for ``evictAfter``.
    """

    gone = dead(cluster(3), 3)

    def test_is_removed(self) -> None:
        """
        With all of the evidence the member is removed, and the step says what it
        expects.
        """
        step = decided(self.gone, 300.0)
        self.assertEqual(
            step,
            RemoveMember(
                member_id=member_id(3),
                reason=RemovalReason.DEAD,
                evidence="unreachable through both gossip and etcd for 300 s",
                expected_members=member_ids(1, 2, 3),
                size=SizeInForce(size=3, configured=3),
                vacated=("http://10.0.0.3:2380",),
            ),
        )

    def test_due(self) -> None:
        """The wait says when the member may be removed."""
        wait = decided(self.gone, 290.0)
        assert isinstance(wait, Wait)
        self.assertEqual(plan_of(wait, 1.0).due, 10.0)

    def test_all_well(self) -> None:
        """No member of a healthy cluster is removed."""
        self.assertIsNone(decided(cluster(3)))

    def test_the_time_of_day_is_no_time(self) -> None:
        """A step of the wall clock counts against no member."""
        later = evolve(self.gone, now_at=self.gone.now_at + timedelta(hours=1))
        self.assertIn("if this lasts", self.kept(later, 10.0))

    def test_not_before_its_time(self) -> None:
        """The member stays until ``evictAfter``, and the wait says what comes."""
        self.assertRegex(
            self.kept(self.gone, 299.9), r"n3 .*if this lasts for 5 m .dead\D*$"
        )

    def test_alive_in_gossip(self) -> None:
        """A member whose e2d is alive is not dead, whatever etcd says."""
        self.assertEqual(self.kept(mute(cluster(3), 3)), "")

    def test_suspected_in_gossip(self) -> None:
        """A suspected node is not dead."""
        self.assertEqual(
            self.kept(with_gossip_state(self.gone, 3, GossipState.SUSPECT)), ""
        )

    def test_this_node_does_not_gossip(self) -> None:
        """A node that does not gossip cannot know that another e2d is gone."""
        self.assertEqual(self.kept(evolve(self.gone, gossip=None)), "")

    def test_left_departed_or_absent(self) -> None:
        """A node that left or was forgotten is as dead as one that died."""
        for gossip_state in (GossipState.LEFT, GossipState.FORGOTTEN):
            self.assertEqual(
                self.removed(with_gossip_state(self.gone, 3, gossip_state), 300.0),
                (member_id(3), RemovalReason.DEAD),
            )
        self.assertEqual(
            self.removed(without_node(self.gone, 3), 300.0),
            (member_id(3), RemovalReason.DEAD),
        )

    def test_raft_hears_it(self) -> None:
        """
        A member that the leader hears is alive, even if its client and gossip ports are
        closed.
        """
        self.assertEqual(self.kept(evolve(self.gone, silent_since={})), "")

    def test_nobody_can_tell_of_raft(self) -> None:
        """If the leader cannot be asked, the member does not count as silent."""
        self.assertEqual(self.kept(evolve(self.gone, silent_since=None)), "")

    def test_it_answers(self) -> None:
        """A member that answers a status request is not dead."""
        answers = {**self.gone.answers, member_id(3): status(3)}
        self.assertEqual(self.kept(evolve(self.gone, answers=answers)), "")

    def test_it_was_not_asked(self) -> None:
        """A member that was not asked this turn has not failed to answer."""
        answers = {k: v for k, v in self.gone.answers.items() if k != member_id(3)}
        self.assertEqual(self.kept(evolve(self.gone, answers=answers)), "")

    def test_it_answers_the_others(self) -> None:
        """A majority of the nodes must get no answer: this one may be cut off."""
        alone = mute(
            with_gossip_state(cluster(3), 3, GossipState.DEAD), 3, unanswered=False
        )
        self.assertEqual(self.kept(alone), "")

    def test_a_majority_gets_no_answer(self) -> None:
        """Of four serving nodes three are a majority, and two are not."""
        one = mute(
            with_gossip_state(cluster(5), 5, GossipState.DEAD), 5, unanswered=False
        )
        two = with_node(
            one, holder(2), says(DataKind.HOLDS, member_ref(2), size=5, unanswered=[5])
        )
        self.assertEqual(self.kept(two, policy=FIVE), "")
        three = with_node(
            two, holder(3), says(DataKind.HOLDS, member_ref(3), size=5, unanswered=[5])
        )
        self.assertEqual(
            self.removed(three, policy=FIVE), (member_id(5), RemovalReason.DEAD)
        )

    def test_who_has_not_said_whom_it_hears(self) -> None:
        """A node whose state is not known confirms nothing."""
        self.assertEqual(self.kept(with_node(self.gone, holder(2))), "")

    def test_only_who_serves_counts(self) -> None:
        """Only serving nodes are asked for a confirmation."""
        pending = holder(2, state=NodeStatus.PENDING)
        seen = mute(
            with_gossip_state(cluster(3), 3, GossipState.DEAD), 3, unanswered=False
        )
        seen = with_node(seen, pending, says(DataKind.HOLDS, member_ref(2)))
        self.assertEqual(self.removed(seen), (member_id(3), RemovalReason.DEAD))

    def test_nobody_leads_it(self) -> None:
        """A node never removes its own member as dead."""
        self.assertIsNone(decided(mute(cluster(3, leader=2), 1)))

    def test_a_member_that_never_started(self) -> None:
        """A member that never started is an orphan, not dead."""
        seen = with_member(self.gone, member(3, started=False))
        self.assertNotIn("dead", self.kept(seen, 300.0))

    def test_an_empty_disk_that_may_come_back(self) -> None:
        """A live node that waits for its disk to be mounted is never dead."""
        for kind in (
            DataKind.MISSING,
            DataKind.UNREADABLE,
            DataKind.SWAPPING,
            DataKind.HOLDS,
            None,
        ):
            seen = with_node(self.gone, node(3), says(kind, member_ref(3)))
            self.assertEqual(self.kept(seen), "", kind)

    def test_its_node_cannot_tell_what_it_holds(self) -> None:
        """A live node with the name of the member may hold its data."""
        for kind in (DataKind.HOLDS, None):
            seen = with_node(self.gone, node(3), says(kind))
            self.assertEqual(self.kept(seen), "", kind)
        self.assertEqual(self.kept(with_node(self.gone, node(3))), "")

    def test_its_node_says_nothing_that_can_be_read(self) -> None:
        """So may one whose metadata cannot be decoded."""
        for meta in (None, UndecodableMeta(reason="in format 9")):
            mumbling = evolve(node(3), meta=meta)
            ring = (*(without_node(self.gone, 3).gossip or ()), mumbling)
            self.assertEqual(self.kept(evolve(self.gone, gossip=ring)), "")

    def test_its_name_is_another_members_now(self) -> None:
        """A live node that holds another member does not count for this one."""
        seen = with_node(
            without_node(dead(cluster(3, voters=4), 3), 3),
            node(
                4,
                called=name(3),
                status=NodeStatus.RUNNING,
                data=member_ref(4),
                lineage=LINEAGE,
            ),
            says(DataKind.HOLDS, member_ref(4), unanswered=[3]),
        )
        self.assertEqual(self.removed(seen), (member_id(3), RemovalReason.DEAD))

    def test_a_clean_stop(self) -> None:
        """A member that was stopped cleanly stays for ``membership.keepSeat``."""
        stopped = with_keys(self.gone, leaving=[3])
        self.assertIn("stopped cleanly", self.kept(stopped, 1799.9))
        self.assertEqual(
            self.removed(stopped, 1800.0), (member_id(3), RemovalReason.DEAD)
        )

    def test_a_clean_stop_without_a_record(self) -> None:
        """Having left the ring counts, if the record was refused or is deleted."""
        left = evolve(self.gone, ring_ends={member_id(3): GossipState.LEFT})
        self.assertIn("stopped cleanly", self.kept(left, 1799.9))
        self.assertEqual(self.removed(left, 1800.0), (member_id(3), RemovalReason.DEAD))

    def test_a_stop_that_may_have_been_missed(self) -> None:
        """In doubt the member is kept, unless this e2d saw its node die."""
        unsure = evolve(self.gone, may_have_missed_stops=True)
        self.assertIn("lasts for 30 m", self.kept(unsure, 1799.9))
        died = evolve(unsure, ring_ends={member_id(3): GossipState.DEAD})
        self.assertEqual(self.removed(died, 300.0), (member_id(3), RemovalReason.DEAD))

    def test_reasons_for_doubt(self) -> None:
        """Any alarm, a denial and the clean stop of another member are such reasons."""
        doubtful = (
            evolve(self.gone, alarms=(("a1", "CORRUPT"),)),
            evolve(self.gone, denied="permission denied"),
            with_keys(self.gone, leaving=[1]),
        )
        self.assertTrue(all(seen.stops_may_go_unrecorded for seen in doubtful))
        self.assertFalse(self.gone.stops_may_go_unrecorded)

    def test_another_that_stopped_cleanly(self) -> None:
        """The clean stop of another member changes nothing."""
        self.assertEqual(
            self.removed(with_keys(self.gone, leaving=[2]), 300.0),
            (member_id(3), RemovalReason.DEAD),
        )

    def test_while_others_are_stopped(self) -> None:
        """No member is removed while another node is being stopped."""
        leaving = with_node(
            self.gone,
            holder(2, state=NodeStatus.STOPPING),
            says(DataKind.HOLDS, member_ref(2), unanswered=[3]),
        )
        self.assertIn("being stopped", self.kept(leaving))

    def test_after_others_were_stopped(self) -> None:
        """A node that has stopped and is gone delays no removal."""
        seen = dead(cluster(5), 5)
        seen = with_gossip_state(
            with_node(seen, holder(4, state=NodeStatus.STOPPING)), 4, GossipState.DEAD
        )
        self.assertEqual(
            self.removed(seen, policy=FIVE), (member_id(5), RemovalReason.DEAD)
        )


class UnfitTests(RemovalTests):
    """UNFIT: its own e2d says FAILED, and etcd does not answer, for ``evictAfter``."""

    failing = mute(
        with_node(
            cluster(3),
            holder(3, state=NodeStatus.FAILED),
            says(DataKind.HOLDS, member_ref(3)),
        ),
        3,
    )

    def test_is_removed(self) -> None:
        """A frozen etcd with a live e2d is removed."""
        self.assertEqual(
            self.removed(self.failing, 300.0), (member_id(3), RemovalReason.UNFIT)
        )

    def test_not_before_its_time(self) -> None:
        """It stays until ``evictAfter``: its e2d may still start it."""
        self.assertIn("unfit", self.kept(self.failing, 299.9))

    def test_its_e2d_says_something_else(self) -> None:
        """With any other status it is not unfit."""
        for state in (NodeStatus.PENDING, NodeStatus.RUNNING, None):
            seen = with_node(
                self.failing,
                holder(3, state=state),
                says(DataKind.HOLDS, member_ref(3)),
            )
            self.assertEqual(self.kept(seen), "", state)

    def test_it_answers(self) -> None:
        """A member that answers is not unfit."""
        answers = {**self.failing.answers, member_id(3): status(3)}
        self.assertEqual(self.kept(evolve(self.failing, answers=answers)), "")

    def test_it_takes_part(self) -> None:
        """A voter that the leader hears is not unfit, even if nobody can ask it."""
        heard = evolve(
            self.failing, silent_since={}, linked_since={member_id(3): NOW - 150.0}
        )
        self.assertEqual(self.kept(heard), "")
        # One that is started again and again is heard in between.
        heard = evolve(
            heard, linked_since={member_id(2): NOW - 900.0, member_id(3): NOW - 149.0}
        )
        self.assertEqual(
            self.removed(heard, 300.0), (member_id(3), RemovalReason.UNFIT)
        )

    def test_it_was_not_asked(self) -> None:
        """A member that was not asked has not failed to answer."""
        answers = {k: v for k, v in self.failing.answers.items() if k != member_id(3)}
        self.assertEqual(self.kept(evolve(self.failing, answers=answers)), "")

    def test_who_says_so_is_dead(self) -> None:
        """The last status of a dead node is no evidence."""
        seen = with_gossip_state(
            evolve(self.failing, silent_since={}), 3, GossipState.DEAD
        )
        self.assertEqual(self.kept(seen), "")

    def test_never_this_node(self) -> None:
        """The coordinator never finds itself unfit."""
        mine = mute(cluster(3), 1)
        self.assertIsNone(decided(mine))


class ReplacedTests(RemovalTests):
    """
    REPLACED: a live node without data has its place, and the leader hears nothing, for
    30 s.
    """

    wiped = with_node(
        without_node(mute(cluster(3), 3), 3), node(7, called=name(3)), says()
    )

    def test_is_removed(self) -> None:
        """A member is removed if a node of its name comes back with an empty disk."""
        step = decided(self.wiped, 30.0)
        assert isinstance(step, RemoveMember)
        self.assertEqual(step.member_id, member_id(3))
        self.assertIs(step.reason, RemovalReason.REPLACED)
        self.assertRegex(step.evidence, "n3 .*empty.* 30 s")

    def test_not_before_its_time(self) -> None:
        """It stays for 30 s."""
        self.assertIn("replaced", self.kept(self.wiped, 29.9))

    def test_by_its_address(self) -> None:
        """A node with another name may have its peer URL."""
        seen = with_node(without_node(self.wiped, 3), node(7, peer_url=url(3)), says())
        self.assertEqual(
            self.removed(seen, 30.0), (member_id(3), RemovalReason.REPLACED)
        )

    def test_by_its_own_word(self) -> None:
        """A node may say which member it was, under a new name and address."""
        for kind in (DataKind.LOST, DataKind.LONG_MISSING):
            seen = with_node(
                without_node(self.wiped, 3), node(7), says(kind, member_ref(3))
            )
            self.assertEqual(
                self.removed(seen, 30.0), (member_id(3), RemovalReason.REPLACED)
            )

    def test_nobody_has_its_place(self) -> None:
        """A node with another name, address and history replaces no member."""
        seen = with_node(without_node(self.wiped, 3), node(7), says())
        self.assertNotIn("replaced", self.kept(seen, 40.0))
        lost = with_node(seen, node(7), says(DataKind.LOST, member_ref(2)))
        self.assertNotIn("replaced", self.kept(lost, 40.0))

    def test_its_raft_link_is_heard(self) -> None:
        """A new node at the address of a live member removes nobody."""
        self.assertEqual(self.kept(evolve(self.wiped, silent_since={})), "")
        self.assertEqual(self.kept(evolve(self.wiped, silent_since=None)), "")

    def test_a_live_node_holds_its_member(self) -> None:
        """A member that a live node still holds is not replaced."""
        seen = with_node(self.wiped, holder(3), says(DataKind.HOLDS, member_ref(3)))
        self.assertEqual(self.kept(seen), "")

    def test_the_newcomer_is_dead(self) -> None:
        """A dead node replaces no member."""
        seen = with_node(
            self.wiped, node(7, called=name(3), gossip_state=GossipState.DEAD), says()
        )
        self.assertNotIn("replaced", self.kept(seen, 40.0))

    def test_the_newcomer_says_something_else(self) -> None:
        """Only an empty, lost or long missing disk has no data."""
        for kind in (
            DataKind.NEVER_WRITTEN,
            DataKind.HOLDS,
            DataKind.MISSING,
            DataKind.UNREADABLE,
            DataKind.SWAPPING,
            None,
        ):
            seen = with_node(self.wiped, node(7, called=name(3)), says(kind))
            self.assertNotIn("replaced", self.kept(seen, 40.0), kind)

    def test_the_newcomer_says_nothing(self) -> None:
        """Unknown does not count as empty."""
        seen = with_node(self.wiped, node(7, called=name(3)))
        self.assertNotIn("replaced", self.kept(seen, 40.0))

    def test_the_newcomer_is_bound_to_a_founding(self) -> None:
        """A node that is bound to a proposal may still start for it."""
        bound = says(record=started(founding(3, 4, 5)))
        seen = with_node(self.wiped, node(7, called=name(3)), bound)
        self.assertNotIn("replaced", self.kept(seen, 40.0))

    def test_its_data_is_of_another_cluster(self) -> None:
        """The same member id in another cluster is another member."""
        other = member_ref(3, ClusterID(0xC2))
        seen = with_node(self.wiped, node(6, data=other), says(DataKind.HOLDS, other))
        self.assertEqual(
            self.removed(seen, 30.0), (member_id(3), RemovalReason.REPLACED)
        )
