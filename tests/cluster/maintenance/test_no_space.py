"""Tests of `e2d.cluster.maintenance.no_space`."""

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.maintenance.defrag import cluster_obstacle, disk_needed
from e2d.cluster.maintenance.no_space import (
    Compact,
    Defragment,
    Disarm,
    HandOver,
    Hold,
    Progress,
    Queue,
    Recount,
    Save,
    after,
    repair_step,
)
from e2d.cluster.restarts.record import RestartRecord
from e2d.cluster.situation import Situation
from e2d.model import DataKind, EtcdRole
from e2d.model.maintenance import Space
from tests.cluster.builders import (
    THREE,
    dead,
    holder,
    member,
    member_id,
    member_ref,
    says,
    with_node,
)
from tests.cluster.maintenance.filled import QUOTA, ROOM, seen_by
from tests.options import slow

PARTIAL = [Compact(12, 1 / 2), Compact(12, 1 / 2), Compact(12, 1 / 4)]


def later(seen, seconds, revision):
    """The same after some time, in which keys may have been deleted."""
    own = evolve(seen.status, revision=revision)
    return evolve(seen, now=seen.now + seconds, status=own)


def follow(views, *, compacts=True):
    """The steps of a node that has these views, one after the other."""
    found, progress = [], Progress()
    for seen in views:
        situation = Situation(seen, THREE)
        found.append(repair_step(situation, progress, compacts=compacts))
        progress = after(found[-1], progress, seen.now)
    return found


def steps(seen, count, **options):
    """The next steps of a node, while nothing but the time changes."""
    views = (later(seen, 1000 * each, 12) for each in range(count))
    return follow(views, **options)


class StepTests(SynchronousTestCase):
    """What one node does."""

    def test_reboot_first(self):
        """No member is repaired or defragmented while another has the turn to stop."""
        seen = seen_by()
        keys = evolve(seen.keys, restart=RestartRecord().reserved(member_id(2), "boot"))
        for step in steps(evolve(seen, keys=keys), 3):
            self.assertIn("reboot", str(step))
        membership = Situation(evolve(seen, keys=keys), THREE).membership
        self.assertIn("reboot", cluster_obstacle(membership.voters[0], membership))

    def assert_holds(self, word, seen, **options) -> None:
        """It waits before it would defragment, and says why."""
        found = steps(seen, 6, **options)
        self.assertNotIn(Defragment(12), found)
        self.assertIn(word, found[-1].reason)

    def test_remedy_of_a_wait(self) -> None:
        """It stands apart from the reason."""
        (held,) = steps(seen_by(alarms=(2, 3), sizes=(800, 990, 990)), 1)
        self.assertRegex(held.reason, "repaired first$")
        self.assertIn("e2d status", held.remedy)

    def test_no_alarm(self) -> None:
        """A full database alone is not its business."""
        self.assertEqual(steps(seen_by(alarms=()), 1), [None])

    def test_once(self) -> None:
        """If the database stays full, it names the ways out and does no more."""
        *done, held = steps(seen_by(alarms=(1,)), 8)
        others = Queue((member_id(2), member_id(3)), 12)
        self.assertEqual(done, [others, Save(), *PARTIAL, Compact(12), Defragment(12)])
        self.assertRegex(held.reason, "Delete keys.*quotaBackendBytes")

    def test_deletes_after_the_compaction(self) -> None:
        """Keys that are deleted just before the defragmentation are not overlooked."""
        seen = seen_by()
        found = follow([*[seen] * 5, later(seen, 1, 13), later(seen, 60, 13)])
        self.assertEqual(found[4:], [Compact(12), Defragment(13), Compact(13)])

    def test_room_appears_late(self) -> None:
        """A compaction that ends after the defragmentation makes it try again."""
        seen = seen_by()
        found = follow([*[seen] * 6, later(seen_by(in_use=100), 60, 12)])
        self.assertEqual(found[5:], [Defragment(12), Defragment(12)])

    @slow
    def test_leases_expire(self) -> None:
        """An hour of small deletes does not stall the member all the time."""
        seen = seen_by()
        found = follow(later(seen, 5 * each, 12 + each) for each in range(720))
        self.assertEqual(sum(isinstance(each, Defragment) for each in found), 16)

    def test_keeps_history(self) -> None:
        """It does not compact if that is switched off, or not needed."""
        self.assertEqual(steps(seen_by(), 1, compacts=False), [Defragment(12)])
        self.assertEqual(steps(seen_by(in_use=400), 1), [Defragment(12)])

    def test_as_far_as_needed(self) -> None:
        """It stops compacting as soon as there is enough room."""
        found = follow([seen_by(), seen_by(), seen_by(in_use=701), seen_by(in_use=700)])
        self.assertEqual(found, [Save(), *PARTIAL[:2], Defragment(12)])

    def test_snapshot_stream(self) -> None:
        """While one is open no step would seem to help, and all history would go."""
        space = Space(quota_bytes=QUOTA, free_bytes=ROOM, snapshot_open=True)
        found = steps(evolve(seen_by(), space=space), 6)
        self.assertEqual({type(each) for each in found}, {Save, Hold})

    def test_rest_after_deletes(self) -> None:
        """It does not ask for deletes as if there had been none."""
        seen = seen_by()
        held = follow([*[seen] * 6, later(seen, 1, 13)])[-1]
        self.assertIn("were deleted", held.reason)

    def test_only_a_learner(self) -> None:
        """The coordinator compacts for it, though no voter has a turn."""
        seen = seen_by(sizes=(850, 850, 990), alarms=(3,), leader=1)
        learner = member(3, role=EtcdRole.LEARNER)
        found = steps(evolve(seen, members=(*seen.members[:2], learner)), 6)
        self.assertEqual(found[:5], [Save(), *PARTIAL, Compact(12)])
        self.assertIsInstance(found[5], Recount)

    def test_disk_for_own_data(self) -> None:
        """Another member's smaller figure does not count for this disk."""
        seen = seen_by(in_use=100)
        space = Space(quota_bytes=QUOTA, free_bytes=disk_needed(500))
        own = evolve(seen.status, db_size_in_use_bytes=990)
        self.assert_holds("free", evolve(seen, status=own, space=space))

    def test_leader(self) -> None:
        """It hands the leadership over first."""
        self.assertIsInstance(steps(seen_by(leader=1, in_use=400), 1)[0], HandOver)

    def test_disarms(self) -> None:
        """Its own alarm once it has room, and that of a member that was removed."""
        self.assertEqual(
            steps(seen_by(sizes=(899, 990, 990)), 1), [Disarm(member_id(1))]
        )
        self.assertEqual(steps(seen_by(alarms=(1, 2, 3, 7)), 1), [Disarm(member_id(7))])

    def test_voter_down(self) -> None:
        """The others are needed for the quorum."""
        seen = seen_by()
        self.assert_holds(
            "n2", evolve(seen, answers={**seen.answers, member_id(2): None})
        )

    def test_voter_lost(self) -> None:
        """The repair waits until the loop has removed it."""
        self.assert_holds("For a lost voter", dead(seen_by(), 2))

    def test_paused(self) -> None:
        """On any node."""
        paused = says(DataKind.HOLDS, member_ref(2), paused=True)
        self.assert_holds("paused", with_node(seen_by(), holder(2), paused))

    def test_restart_without_reports(self) -> None:
        """Not all nodes can confirm its lock, so the repair goes first."""
        seen = seen_by(in_use=400)
        record = RestartRecord(
            order=1, pending=frozenset({member_id(2)}), unstored=True
        )
        seen = evolve(seen, keys=evolve(seen.keys, restart=record))
        self.assertEqual(steps(seen, 1), [Defragment(12)])

    def test_current_keys_fit(self) -> None:
        """History is kept if the free pages are enough."""
        self.assertEqual(steps(seen_by(in_use=650), 1), [Defragment(12)])
        compactions = [
            e for e in steps(seen_by(in_use=790), 6) if isinstance(e, Compact)
        ]
        self.assertEqual([each.keep for each in compactions], [0.5, 0.5, 0.25])

    def test_corrupt(self) -> None:
        """The history is evidence then."""
        seen = seen_by()
        self.assert_holds(
            "another alarm", evolve(seen, alarms=(*seen.alarms, ("a2", "CORRUPT")))
        )

    def test_disk(self) -> None:
        """A defragmentation writes a second copy."""
        space = Space(quota_bytes=QUOTA, free_bytes=1 << 20)
        self.assert_holds("free", evolve(seen_by(), space=space))
