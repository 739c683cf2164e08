"""
Tests of `e2d.loop.membership_changes`: one change at a time, compared before.
"""

from __future__ import annotations

from attrs import evolve

from twisted.internet.defer import Deferred

from e2d.cluster.describing import describe
from e2d.cluster.etcd_keys import (
    CHANGE,
    JOINING,
    SIZE,
    JoiningRecord,
    RemovalRequest,
    SizeInForce,
    departed_key,
    encode_change,
    encode_joining,
    encode_removal_request,
    encode_size,
    leaving_key,
    removal_request_key,
)
from e2d.cluster.steps import (
    AddMember,
    ForgetMembers,
    MembershipChange,
    PromoteLearner,
    RemovalReason,
    RemoveMember,
    UpdatePeerURL,
)
from e2d.interfaces import EtcdError, EtcdRefused, EtcdUnavailable
from e2d.loop.membership_changes import MembershipChanger, StepRefused
from e2d.model import EtcdRole, MemberID, NodeID, NodeName
from tests.loop.members import HERE, MembersCase

THERE = NodeID("00000000000000bb")
URL = "http://n4:2380"
VOTERS = [(f"http://n{number}:2380", EtcdRole.VOTER) for number in (1, 2, 3)]


class ChangingCase(MembersCase):
    """Three members, and the steps that a test may want."""

    def add(self, node_id: NodeID = THERE) -> AddMember:
        """One that is right as things are."""
        return AddMember(
            node_id=node_id,
            name=NodeName("n4"),
            peer_url=URL,
            voter=False,
            expected_members=self.ids(),
        )

    def remove(self, name: str, departed: NodeID | None = None) -> RemoveMember:
        """One that is right as things are, with the operator's request for it."""
        self.put(removal_request_key(self.member(name)), b"{}")
        return RemoveMember(
            member_id=self.member(name),
            reason=RemovalReason.ASKED,
            evidence="a person asked for it",
            expected_members=self.ids(),
            departed=departed,
        )

    def changed(self, step: MembershipChange, changer: MembershipChanger) -> None:
        """It is done, once the seconds that it takes have passed."""
        doing = self.begun(changer.change(step))
        self.clock.pump([0.1] * 13)
        self.successResultOf(doing)

    def refused(self, doing: Deferred[None]) -> str:
        """Why it was refused."""
        return str(self.failureResultOf(doing, StepRefused).value)

    def expired(self) -> None:
        """What was kept of the key, since no answer came, is no more."""
        self.assertIsNotNone(self.value(CHANGE))
        self.clock.pump([1.0] * 31)
        self.assertIsNone(self.value(CHANGE))

    def unavailable(self, step: MembershipChange, changer: MembershipChanger) -> None:
        """No answer comes."""
        doing = self.begun(changer.change(step))
        self.clock.pump([0.5] * 12)
        self.failureResultOf(doing, EtcdUnavailable)


class KeyTests(ChangingCase):
    """The key that only one has."""

    def test_taken(self) -> None:
        """It says who does what, from before the change until after it."""
        seen: list[bytes | None] = []
        self.client.at_change = lambda: seen.append(self.value(CHANGE))
        step = self.add()
        self.changed(step, self.changer())
        self.assertEqual(seen, [encode_change(HERE, describe(step))])
        self.assertIsNone(self.value(CHANGE))
        self.assertEqual(self.roles(), [*VOTERS, (URL, EtcdRole.LEARNER)])

    def test_released(self) -> None:
        """It does not outlive a change that was refused."""
        step = evolve(self.add(), expected_members=frozenset({self.member("n1")}))
        self.refused(self.begun(self.changer().change(step)))
        self.assertIsNone(self.value(CHANGE))

    def test_expires(self) -> None:
        """A release that does not arrive costs a wait, not the change."""
        self.client.unsent.add("revoke")
        self.changed(self.add(), self.changer())
        self.assertIsNotNone(self.value(CHANGE))
        self.clock.pump([1.0] * 31)
        self.assertIsNone(self.value(CHANGE))

    def test_another_has_it(self) -> None:
        """Who comes second changes nothing, not even what is noted."""
        self.put(CHANGE, b"another's")
        why = self.refused(self.begun(self.changer().change(self.add())))
        self.assertIn("holds the membership lock", why)
        self.assertEqual(self.value(CHANGE), b"another's")
        self.assertIsNone(self.value(JOINING))
        self.assertEqual(self.roles(), VOTERS)

    def test_lost_meanwhile(self) -> None:
        """Once it has expired nothing more is noted, nor changed."""
        self.client.slowness = 0.5
        doing = self.begun(self.changer().change(self.add()))
        self.put(CHANGE, b"another's")
        self.clock.advance(0.5)
        why = self.refused(doing)
        self.assertIn("lock expired", why)
        self.assertIsNone(self.value(JOINING))
        self.assertEqual(self.roles(), VOTERS)

    def test_lost_before_a_removal(self) -> None:
        """Whatever is to be changed, also where nothing is to be noted."""
        self.client.slowness = 0.5
        doing = self.begun(self.changer().change(self.remove(self.followers[0])))
        self.put(CHANGE, b"another's")
        self.clock.advance(0.5)
        why = self.refused(doing)
        self.assertIn("lock expired", why)
        self.assertEqual(self.roles(), VOTERS)

    def test_another_size(self) -> None:
        """What depends on the size in force is not done once that is another."""
        three = SizeInForce(size=3, configured=3)
        self.put(SIZE, encode_size(SizeInForce(size=5, configured=3)))
        for step in (self.add(), self.remove(self.followers[0])):
            doing = self.begun(self.changer().change(evolve(step, size=three)))
            self.assertIn("size was changed after", self.refused(doing))
            self.refused(self.begun(self.changer().change(step)))
        self.assertEqual(self.roles(), VOTERS)
        self.assertIsNone(self.value(CHANGE))

    def test_another_size_meanwhile(self) -> None:
        """Until right before it is made."""
        three = SizeInForce(size=3, configured=3)
        self.put(SIZE, encode_size(three))
        self.client.slowness = 0.5
        step = evolve(self.remove(self.followers[0]), size=three)
        doing = self.begun(self.changer().change(step))
        self.put(SIZE, encode_size(SizeInForce(size=5, configured=3)))
        self.clock.advance(0.5)
        self.assertIn("size was changed", self.refused(doing))
        self.assertEqual(self.roles(), VOTERS)

    def test_request_withdrawn(self) -> None:
        """A removal is not made without its request, until right before it is sent."""
        step = self.remove(self.followers[0])
        self.client.slowness = 0.5
        doing = self.begun(self.changer().change(step))
        key = removal_request_key(step.member_id)
        self.successResultOf(self.begun(self.client.delete(key, None)))
        self.clock.advance(0.5)
        self.assertIn("request for a removal", self.refused(doing))
        self.assertIn(
            "withdrawn", self.refused(self.begun(self.changer().change(step)))
        )
        self.assertEqual(self.roles(), VOTERS)

    def test_the_same_size(self) -> None:
        """However somebody has spelled it."""
        self.put(SIZE, b'{"size":5,  "configured":3}')
        five = SizeInForce(size=5, configured=3)
        self.changed(evolve(self.add(), size=five), self.changer())
        self.assertEqual(len(self.roles()), 4)

    def test_no_id(self) -> None:
        """A node that cannot read its disk cannot say who it is."""
        doing = self.begun(self.changer(node_id=None).change(self.add()))
        self.assertIn("node's id", self.refused(doing))
        self.assertEqual(self.client.calls, [])


class ComparedTests(ChangingCase):
    """What was decided from is what is there."""

    def test_others(self) -> None:
        """Not with other members than it was decided for."""
        step = self.add()
        self.changed(self.add(NodeID("00000000000000cc")), self.changer())
        why = self.refused(self.begun(self.changer().change(step)))
        self.assertIn("membership changed", why)
        # For whom the one is that was added: not what would have been added.
        first = JoiningRecord(node_id=NodeID("00000000000000cc"), peer_url=URL)
        self.assertEqual(self.value(JOINING), encode_joining(first))

    def test_too_long_ago(self) -> None:
        """Not with a list that is as old as the question."""
        self.client.slowness = 1.1
        doing = self.begun(self.changer().change(self.add()))
        self.clock.advance(1.1)
        self.assertIn("took too long", self.refused(doing))
        self.assertEqual(self.roles(), VOTERS)

    def test_after_standing_still(self) -> None:
        """Time that does not count against others counts here."""
        self.client.slowness = 0.1
        unseen = [7.0]
        changer = self.changer(unseen=lambda: unseen[0])
        changer.begin_turn()
        doing = self.begun(changer.change(self.add()))
        unseen[0] = 3607.0
        self.clock.advance(0.1)
        self.assertIn("took too long", self.refused(doing))
        self.assertEqual(self.roles(), VOTERS)

    def test_standing_still_before(self) -> None:
        """A member that was dead before need not be so after."""
        unseen = [7.0]
        changer = self.changer(unseen=lambda: unseen[0])
        changer.begin_turn()
        unseen[0] = 11.0
        why = self.refused(self.begun(changer.change(self.add())))
        self.assertIn("suspended", why)
        self.assertEqual(self.roles(), VOTERS)
        changer.begin_turn()
        self.changed(self.add(), changer)

    def test_decided_long_ago(self) -> None:
        """What was seen a while ago may be otherwise."""
        changer = self.changer()
        changer.begin_turn()
        self.clock.advance(15.1)
        why = self.refused(self.begun(changer.change(self.add())))
        self.assertIn("s ago", why)
        self.assertEqual(self.roles(), VOTERS)

    def test_in_time(self) -> None:
        """A list that took a while is good."""
        self.client.slowness = 0.9
        doing = self.begun(self.changer().change(self.add()))
        self.clock.advance(0.9)
        self.successResultOf(doing)
        self.assertEqual(len(self.roles()), 4)

    def test_order(self) -> None:
        """The key, the list, what is noted, the change, the release."""
        self.changed(self.add(), self.changer())
        self.assertEqual(
            self.client.calls,
            [
                "transact /.e2d/change",
                "members",
                "transact /.e2d/change /.e2d/joining",
                "add",
                "revoke",
            ],
        )

    def test_at_the_leader(self) -> None:
        """A follower compares and changes at the leader's own endpoint."""
        follower = self.client_of(self.followers[0])
        changer = self.changer(follower, self.world.peers("n4"))
        self.changed(self.add(), changer)
        self.assertNotIn("add", follower.calls)
        self.assertEqual(len(self.roles()), 4)

    def test_leader_out_of_reach(self) -> None:
        """Who cannot ask the leader changes nothing through anybody else."""
        follower = self.client_of(self.followers[0])
        self.world.cut("n4", self.leader)
        self.unavailable(self.add(), self.changer(follower, self.world.peers("n4")))
        self.assertEqual(self.roles(), VOTERS)

    def test_promote_a_voter(self) -> None:
        """Who votes already is not promoted."""
        step = PromoteLearner(member_id=self.member("n2"), expected_members=self.ids())
        why = self.refused(self.begun(self.changer().change(step)))
        self.assertIn("not a learner", why)

    def test_move_a_learner(self) -> None:
        """A learner would be promoted by it (etcd#21694)."""
        self.changed(self.add(), self.changer())
        (learner,) = self.ids() - {self.member(name) for name in ("n1", "n2", "n3")}
        step = UpdatePeerURL(
            member_id=learner, peer_url="http://n5:2380", expected_members=self.ids()
        )
        why = self.refused(self.begun(self.changer().change(step)))
        self.assertIn("not a voter", why)
        self.assertIn((URL, EtcdRole.LEARNER), self.roles())

    def test_move(self) -> None:
        """A voter's address is changed, and that is counted."""
        changer = self.changer()
        step = UpdatePeerURL(
            member_id=self.member(self.followers[0]),
            peer_url="http://n5:2380",
            expected_members=self.ids(),
        )
        self.changed(step, changer)
        self.assertIn(("http://n5:2380", EtcdRole.VOTER), self.roles())
        self.assertEqual(changer.changes, {"update": 1})


class AddTests(ChangingCase):
    """Who is added, and for whom the seat is."""

    def test_noted_before(self) -> None:
        """An unstarted member is never there without saying for whom."""
        noted: list[bytes | None] = []
        self.client.at_change = lambda: noted.append(self.value(JOINING))
        self.changed(self.add(), self.changer())
        self.assertEqual(
            noted, [encode_joining(JoiningRecord(node_id=THERE, peer_url=URL))]
        )

    def test_lost_answer(self) -> None:
        """One that was made and not answered is not made again, nor counted."""
        self.client.lost.add("add")
        changer, step = self.changer(), self.add()
        self.unavailable(step, changer)
        self.assertEqual(len(self.roles()), 4)
        self.assertEqual(changer.changes, {})
        self.client.lost.clear()
        self.expired()
        self.assertIn(
            "membership changed", self.refused(self.begun(changer.change(step)))
        )
        self.assertEqual(len(self.roles()), 4)

    def test_never_sent(self) -> None:
        """One that was not made leaves nothing in the way of the next try."""
        self.client.unsent.add("add")
        step = self.add()
        self.unavailable(step, self.changer())
        self.assertEqual(self.roles(), VOTERS)
        self.client.unsent.clear()
        self.expired()
        self.changed(step, self.changer())
        self.assertEqual(len(self.roles()), 4)

    def test_voter(self) -> None:
        """``membership.learners: false``: with a vote from the start."""
        changer = self.changer()
        self.changed(evolve(self.add(), voter=True), changer)
        self.assertIn((URL, EtcdRole.VOTER), self.roles())
        self.assertEqual(changer.changes, {"add": 1})

    def test_promote(self) -> None:
        """A learner that is not in sync stays one; etcd's words are passed on."""
        self.changed(self.add(), self.changer())
        (learner,) = self.ids() - {self.member(name) for name in ("n1", "n2", "n3")}
        step = PromoteLearner(member_id=learner, expected_members=self.ids())
        doing = self.begun(self.changer().change(step))
        self.failureResultOf(doing, EtcdRefused)
        self.assertIsNone(self.value(CHANGE))
        self.assertIn((URL, EtcdRole.LEARNER), self.roles())


class RemoveTests(ChangingCase):
    """Who is removed, and what is forgotten then."""

    def test_removed(self) -> None:
        """With it goes what was asked and noted of it, and nothing else."""
        gone, stays = self.followers
        for name in (gone, stays):
            asked = encode_removal_request(RemovalRequest(replace=False, by="uid 0"))
            self.put(removal_request_key(self.member(name)), asked)
            self.put(leaving_key(self.member(name)))
        changer = self.changer()
        self.changed(self.remove(gone), changer)
        self.assertNotIn(self.member(gone), self.ids())
        self.assertIsNone(self.value(removal_request_key(self.member(gone))))
        self.assertIsNone(self.value(leaving_key(self.member(gone))))
        self.assertIsNotNone(self.value(removal_request_key(self.member(stays))))
        self.assertIsNotNone(self.value(leaving_key(self.member(stays))))
        self.assertEqual(changer.changes, {"remove-asked": 1})

    def test_departed_before(self) -> None:
        """Who is not to be invited again is known before it is gone."""
        known: list[bytes | None] = []
        self.client.at_change = lambda: known.append(self.value(departed_key(THERE)))
        self.changed(self.remove(self.followers[0], THERE), self.changer())
        self.assertEqual(known, [b"{}"])

    def test_untaken(self) -> None:
        """How often a seat was made in vain is on record with its removal."""
        self.changed(self.add(), self.changer())
        untaken = JoiningRecord(node_id=THERE, peer_url=URL, untaken_seats=1)
        (added,) = self.ids() - {self.member(f"n{number}") for number in (1, 2, 3)}
        step = RemoveMember(
            member_id=added,
            reason=RemovalReason.IDLE,
            evidence="silent",
            expected_members=self.ids(),
            joining=untaken,
        )
        doing = self.begun(self.changer().change(step))
        self.clock.pump([0.1] * 20)
        self.successResultOf(doing)
        self.assertEqual(self.value(JOINING), encode_joining(untaken))

    def test_same_url(self) -> None:
        """No other is added within the second of which etcd makes its id."""
        doing = self.begun(self.changer().change(self.remove(self.followers[0])))
        self.assertEqual(len(self.ids()), 2)
        self.clock.advance(1.1)
        other = self.changer(self.client_of(self.leader), node_id=THERE)
        self.assertIn(
            "holds the membership lock",
            self.refused(self.begun(other.change(self.add()))),
        )
        self.assertNoResult(doing)
        self.clock.advance(0.2)
        self.successResultOf(doing)
        self.changed(self.add(), other)
        self.assertEqual(len(self.ids()), 3)

    def test_nobody_at_its_url(self) -> None:
        """The next change need not wait, but for who comes there right then."""
        changer = self.changer()
        step = evolve(self.remove(self.followers[0]), vacated=(URL,))
        self.successResultOf(self.begun(changer.change(step)))
        self.assertIsNone(self.value(CHANGE))
        doing = self.begun(changer.change(self.add()))
        self.clock.advance(1.1)
        self.assertEqual(len(self.ids()), 2)
        self.clock.advance(0.2)
        self.successResultOf(doing)
        self.assertEqual(len(self.ids()), 3)

    def test_refused_by_etcd(self) -> None:
        """What etcd does not do is not said to be done."""
        self.world.kill(self.followers[0])
        self.clock.pump([0.5] * 4)
        changer = self.changer()
        doing = self.begun(changer.change(self.remove(self.followers[1])))
        self.clock.pump([0.5] * 6)
        self.failureResultOf(doing, EtcdError)
        self.assertEqual(changer.changes, {})


class UnansweredTests(ChangingCase):
    """
    What was sent and not answered may be done yet: nobody else changes anything.

    For as long as the key lasts, whatever the change is.
    """

    def nobody_else(self, step: MembershipChange, call: str) -> None:
        """Others wait until the key expires, and no longer."""
        self.client.unsent.add(call)
        self.failureResultOf(self.begun(self.changer().change(step)), EtcdUnavailable)
        other = self.changer(self.client_of(self.followers[0]), node_id=THERE)
        self.clock.pump([1.0] * 28)
        self.assertIn(
            "holds the membership lock",
            self.refused(self.begun(other.change(self.add(THERE)))),
        )
        self.expired()

    def test_add(self) -> None:
        """A learner that may be added."""
        self.nobody_else(self.add(), "add")

    def test_promote(self) -> None:
        """A learner that may vote."""
        self.changed(self.add(), self.changer())
        (learner,) = self.ids() - {self.member(name) for name in ("n1", "n2", "n3")}
        step = PromoteLearner(member_id=learner, expected_members=self.ids())
        self.nobody_else(step, "promote")

    def test_update(self) -> None:
        """A member that may be elsewhere."""
        step = UpdatePeerURL(
            member_id=self.member(self.followers[0]),
            peer_url="http://n5:2380",
            expected_members=self.ids(),
        )
        self.nobody_else(step, "update")

    def test_remove(self) -> None:
        """A voter that may be gone; nor is its id made again."""
        self.nobody_else(self.remove(self.followers[0]), "remove")

    def test_not_sent(self) -> None:
        """What failed before it was sent keeps nobody waiting."""
        follower = self.client_of(self.followers[0])
        self.world.cut("n4", self.leader)
        self.unavailable(self.add(), self.changer(follower, self.world.peers("n4")))
        self.assertIsNone(self.value(CHANGE))

    def test_done_and_not_settled(self) -> None:
        """Nor does what is known to be done, and could not be tidied up."""
        gone = self.followers[0]
        self.put(leaving_key(self.member(gone)))
        doing = self.begun(self.changer().change(self.remove(gone)))
        self.world.answers_lost = 1.0
        self.clock.pump([0.1] * 13)
        self.failureResultOf(doing, EtcdUnavailable)
        self.world.answers_lost = 0.0
        self.assertIsNone(self.value(CHANGE))


class ForgetTests(ChangingCase):
    """What is on record of members that are gone."""

    gone = (MemberID(0xD4), MemberID(0xD5))

    def setUp(self) -> None:
        """Something of two of them, and of one that is there."""
        super().setUp()
        asked = encode_removal_request(RemovalRequest(replace=False, by="uid 0"))
        for member_id in (*self.gone, self.member("n2")):
            self.put(removal_request_key(member_id), asked)
            self.put(leaving_key(member_id))

    def left(self) -> list[bool]:
        """Of whom something is there: the two, then the one."""
        return [
            self.value(removal_request_key(each)) is not None
            and self.value(leaving_key(each)) is not None
            for each in (*self.gone, self.member("n2"))
        ]

    def test_cleared(self) -> None:
        """Of these, of nobody else, and nothing that is not e2d's."""
        foreign = (b"/.e2d/leaving", b"/.e2d0", b"/_e2d/volatile", b"user")
        for key in foreign:
            self.put(key)
        self.done(self.changer().forget(ForgetMembers(member_ids=frozenset(self.gone))))
        self.assertEqual(self.left(), [False, False, True])
        self.assertNotIn(None, [self.value(key) for key in foreign])

    def test_a_member(self) -> None:
        """Who is a member by a list that a quorum proves keeps its seat."""
        step = ForgetMembers(member_ids=frozenset({self.gone[0], self.member("n2")}))
        why = self.refused(self.begun(self.changer().forget(step)))
        self.assertIn("still in", why)
        self.assertEqual(self.left(), [True, True, True])

    def test_no_quorum(self) -> None:
        """Without one nothing is known, so nothing is cleared."""
        self.world.split([self.leader], self.followers)
        self.clock.pump([0.5] * 6)
        step = ForgetMembers(member_ids=frozenset(self.gone))
        doing = self.begun(self.changer().forget(step))
        self.clock.pump([0.5] * 12)
        self.failureResultOf(doing, EtcdUnavailable)
