"""Tests of `e2d.cluster.membership.requests`."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.membership.members import MemberReport
from e2d.cluster.membership.requests import (
    RequestRefusal,
    find_member,
    members_to_remove,
    size_problem,
    size_refusal,
)
from e2d.model import EtcdMember, EtcdRole, MemberID


def voter(number: int, name: str) -> EtcdMember:
    """A member with a vote."""
    return EtcdMember(member_id=MemberID(number), name=name)


N1 = voter(0xA1, "n1")
N2 = voter(0xA2, "n2")
NEW = EtcdMember(member_id=MemberID(0xA3), name="", role=EtcdRole.LEARNER)
THREE = (N1, N2, NEW)


class MembersToRemoveTests(SynchronousTestCase):
    """`members_to_remove`."""

    def setUp(self) -> None:
        """Given five voters, of which the last would go first, and a learner."""
        self.voters = [voter(number, f"n{number}") for number in range(1, 6)]
        self.order = [each.member_id for each in reversed(self.voters[1:])]

    def going(self, size: int, *chosen: str) -> str:
        """Who goes, or why not."""
        found = members_to_remove(size, chosen, [*self.voters, NEW], self.order)
        if isinstance(found, RequestRefusal):
            return found.reason
        return " ".join(each.name for each in found)

    def test_by_the_usual_order(self) -> None:
        """As many as are too many."""
        self.assertEqual(self.going(3), "n5 n4")
        self.assertEqual(self.going(5), "")
        self.assertEqual(self.going(7), "")

    def test_chosen(self) -> None:
        """Those that a person names, by name or id; then by the usual order."""
        self.assertEqual(self.going(3, "n2", "1"), "n2 n1")
        self.assertEqual(self.going(3, "n2", "2"), "n2 n5")

    def test_too_many(self) -> None:
        """Who would not go for that size is removed by another command."""
        self.assertIn("2 of the 5", self.going(3, "1", "2", "3"))
        self.assertIn("cannot name 1 (n1)", self.going(5, "1"))
        self.assertIn("e2d member remove", self.going(3, "a3"))
        self.assertIn("no member is called 'n9'", self.going(3, "n9"))


class FindMemberTests(SynchronousTestCase):
    """`find_member`."""

    def refused(self, word: str, *members: EtcdMember) -> str:
        """Why a word means nobody."""
        found = find_member(word, members)
        assert isinstance(found, RequestRefusal)
        return found.reason

    def test_by_name(self) -> None:
        """A name is enough where it is one member's."""
        self.assertEqual(find_member("n2", THREE), N2)

    def test_by_id(self) -> None:
        """An id is taken as etcd's tools print it, and as people copy it."""
        for word in ("a3", "A3", "0xa3", "00000000000000a3"):
            self.assertEqual(find_member(word, THREE), NEW)

    def test_by_node(self) -> None:
        """One that never started has no name, but perhaps a node."""
        member_ids = (
            MemberReport(member_id=NEW.member_id, health="joining", node="n3"),
        )
        self.assertEqual(find_member("n3", THREE, member_ids), NEW)
        self.assertIn("a1 (n1), a2 (n2), a3 (not started)", self.refused("n3", *THREE))

    def test_nobody(self) -> None:
        """Nothing does not mean a member that has no name."""
        for word in ("", "0", "0x", "N1", "n"):
            self.assertIn("no member is called", self.refused(word, *THREE))

    def test_one_name_for_two(self) -> None:
        """It is said which ids there are to choose from."""
        self.assertIn("a2 (n2), a4 (n2)", self.refused("n2", N1, N2, voter(0xA4, "n2")))

    def test_a_name_that_is_another_ones_id(self) -> None:
        """Neither is guessed to be meant."""
        self.assertIn("several", self.refused("a2", N1, N2, voter(0xA4, "a2")))

    def test_a_member_on_the_node_of_its_name(self) -> None:
        """To be meant twice by one word is no second member."""
        member_ids = (
            MemberReport(member_id=N2.member_id, health="serving", node="n2"),
        )
        self.assertEqual(find_member("n2", THREE, member_ids), N2)

    def test_the_last_voter(self) -> None:
        """Without it there is no cluster; learners and the unstarted do not help."""
        unstarted = voter(0xA5, "")
        self.assertIn("only voter", self.refused("n1", N1, NEW, unstarted))
        self.assertEqual(find_member("a3", (N1, NEW)), NEW)

    def test_no_quorum(self) -> None:
        """A list that nobody proved names nobody."""
        found = find_member("n1", None)
        assert isinstance(found, RequestRefusal)
        self.assertIn("quorum", found.reason)

    def test_a_name_that_moves_the_cursor(self) -> None:
        """Names come from other machines: they are told as one printable line."""
        reason = self.refused("n9", N1, voter(0xA2, "n\x1b[2J\n" + "n" * 999))
        self.assertIn("a2 (n?[2J?nnn", reason)
        self.assertLess(len(reason), 200)

    @given(st.text(max_size=300))
    def test_any_word(self, word: str) -> None:
        """Whatever is typed means one of the members, or is refused in one line."""
        found = find_member(word, THREE)
        if isinstance(found, RequestRefusal):
            self.assertTrue(found.reason.isprintable())
            self.assertLess(len(found.reason), 2000)
        else:
            self.assertIn(found, THREE)


class SizeTests(SynchronousTestCase):
    """`size_problem` and `size_refusal`."""

    def test_sizes(self) -> None:
        """Odd, and no more than etcd bears."""
        fine = [size for size in range(-3, 20) if size_problem(size) is None]
        self.assertEqual(fine, [1, 3, 5, 7, 9])

    def test_may_be_changed(self) -> None:
        """In both directions, and to what it is already."""
        for size in (1, 3, 5):
            self.assertIsNone(size_refusal(size, THREE, 3))

    def test_even(self) -> None:
        """A cluster of four fails with two, as one of three does."""
        refusal = size_refusal(4, THREE, 3)
        assert refusal is not None
        self.assertIn("odd", refusal.reason)

    def test_no_quorum(self) -> None:
        """What cannot be written is not promised."""
        refusal = size_refusal(5, None, 3)
        assert refusal is not None
        self.assertIn("quorum", refusal.reason)

    def test_not_understood(self) -> None:
        """What is there and says nothing is what a person mends by that."""
        self.assertIsNone(size_refusal(5, THREE, None, unclear=True))
        self.assertIsNotNone(size_refusal(4, THREE, None, unclear=True))
        self.assertIsNotNone(size_refusal(5, None, None, unclear=True))

    def test_not_read_yet(self) -> None:
        """What is not known is not overwritten."""
        refusal = size_refusal(5, THREE, None)
        assert refusal is not None
        self.assertIn("not read", refusal.reason)
