"""When a member is defragmented, and how."""

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.announcement import health_conditions
from e2d.cluster.maintenance.defrag import (
    defrag_warning,
    defragment_spare,
    next_rest,
    why_not_now,
)
from e2d.cluster.membership.requests import RequestRefusal
from e2d.cluster.restarts.orders import preview_defrag, with_order
from e2d.cluster.restarts.record import RestartRecord, Task
from e2d.cluster.restarts.rules import restart_reasons, rolling_restart
from e2d.cluster.restarts.steps import (
    AbortDefrag,
    DefragSpare,
    ReleaseRestartLock,
    StartDefrag,
)
from e2d.cluster.situation import Situation
from e2d.model import Absent, EtcdRole, GossipState, Job, JobKind, JobProgress
from e2d.model.codes import Code
from e2d.model.maintenance import DefragMode, DefragRequest
from e2d.model.trust import CAFile, TrustReport
from e2d.status.order_status import restart_report
from tests.cluster.builders import (
    HOLDS,
    NOW,
    PAUSE,
    SERVING,
    THREE,
    code,
    dead,
    done,
    lasting,
    member_id,
    member_ids,
    step,
    voter_list,
    with_gossip_state,
)
from tests.cluster.maintenance.fragmented import MB, fragmented, reporting, with_record

ORDER = RestartRecord(order=1, task=Task.DEFRAG, pending=member_ids(1, 2, 3))


def with_job(seen, *, ago=0.0, rest=300.0, order=None, kind=JobKind.DEFRAG, **job):
    """Add a job, which by default has ended well."""
    request = DefragRequest(offline=True, order=order, rest_seconds=rest)
    fields = {"running": False, "progress": JobProgress(""), **job}
    made = Job(kind=kind, request=request, since=NOW - ago, **fields)
    return evolve(seen, jobs={kind: made})


def turn(seen, policy=THREE, seconds=60.0):
    """What node 1 does once all this has lasted."""
    seen = lasting(seen, seconds, policy)
    reasons = restart_reasons(Situation(seen, policy))
    return done(rolling_restart, evolve(seen, restart_reasons=reasons), policy)


class ThresholdTests(SynchronousTestCase):
    """When it pays."""

    def test_pays(self) -> None:
        """45 % and 100 MB unused, or 80 % of the quota with 10 % to gain."""
        for size, used in (1000, 550), (200, 100), (1600, 1440):
            self.assertIsInstance(turn(fragmented(size, used)), StartDefrag, size)

    def test_does_not_pay(self) -> None:
        """Each of the four numbers, just missed."""
        for size, used in (1000, 551), (199, 100), (1599, 1400), (1600, 1441):
            self.assertIsNone(turn(fragmented(size, used)), size)

    def test_settles(self) -> None:
        """A compaction may still be freeing pages."""
        self.assertIsNone(turn(fragmented(), seconds=5.0))

    def test_own_figure_lags(self) -> None:
        """Another member has counted the free pages already."""
        seen = fragmented()
        lagging = evolve(seen.status, db_size_in_use_bytes=490 * MB)
        self.assertIsInstance(turn(evolve(seen, status=lagging)), StartDefrag)

    def test_window(self) -> None:
        """Only a database that is nearly full does not wait for it."""
        self.assertIsNone(turn(fragmented(in_window=False)))
        self.assertIsInstance(turn(fragmented(1700, in_window=False)), StartDefrag)

    def test_off(self) -> None:
        """Only an operator's order counts then."""
        off = evolve(THREE, defrag=DefragMode.OFF)
        self.assertIsNone(turn(fragmented(), off))
        ordered = with_record(fragmented(), ORDER)
        self.assertIsInstance(turn(ordered, off), StartDefrag)

    def test_rest(self) -> None:
        """It is not repeated at once, even if it has gained nothing."""
        self.assertIsNone(turn(with_job(fragmented(), ago=299.0)))
        self.assertIsInstance(turn(with_job(fragmented(), ago=301.0)), StartDefrag)

    def test_year_of_churn(self) -> None:
        """A database that frees half its file all the time is restarted once a day."""
        rests = [next_rest(fragmented())]
        for _ in range(6):
            rests.append(
                next_rest(with_job(fragmented(), ago=rests[-1], rest=rests[-1]))
            )
        self.assertEqual(rests, [300, 1200, 4800, 19200, 76800, 86400, 86400])
        later = with_job(fragmented(), ago=7 * 86400.0, rest=86400.0)
        self.assertEqual(next_rest(later), 300)


class MethodTests(SynchronousTestCase):
    """Whether etcd is stopped."""

    def test_offline(self) -> None:
        """With three voters."""
        self.assertTrue(turn(fragmented()).request.offline)

    def test_changed_ca_file(self) -> None:
        """A restart would load it, although it may cut the member off."""
        report = TrustReport(loaded=False)
        file = CAFile(report=report, trusted={}, started_with={}, defect="unreadable")
        self.assertFalse(turn(evolve(fragmented(), ca_file=file)).request.offline)

    def test_online(self) -> None:
        """With little data, with fewer voters, or as configured."""
        online = evolve(THREE, defrag=DefragMode.ONLINE)
        steps = [
            turn(fragmented(500, 10)),
            turn(fragmented(voters=2)),
            turn(fragmented(voters=1, leader=1)),
            turn(fragmented(), online),
        ]
        self.assertEqual([each.request.offline for each in steps], [False] * 4)


class SpareTests(SynchronousTestCase):
    """A learner whose file keeps the alarm raised."""

    def spare(self, used):
        """Its file has 95 % of the quota."""
        seen = fragmented(1900, used)
        errors = ("memberID:1 alarm:NOSPACE",)
        own = evolve(seen.status, role=EtcdRole.LEARNER, errors=errors)
        return evolve(seen, status=own, members=None, keys=None, answers={})

    def test_small_gain(self) -> None:
        """Less than a tenth is enough, whatever ``maintenance.defrag`` says."""
        off = evolve(THREE, defrag=DefragMode.OFF)
        self.assertIsInstance(
            done(defragment_spare, self.spare(1740), off), DefragSpare
        )

    def test_not_in_vain(self) -> None:
        """Not if it would stay full, or the alarm is only reported."""
        self.assertIsNone(done(defragment_spare, self.spare(1810)))
        reports = evolve(THREE, repairs_no_space=False)
        self.assertIsNone(done(defragment_spare, self.spare(1740), reports))


class StatusTests(SynchronousTestCase):
    """What scripts and other nodes see."""

    def test_automatic_turn(self) -> None:
        """It does not revive the last order."""
        ended = evolve(ORDER, ended="cancelled")
        held = evolve(ended, holder=member_id(2), holder_task=Task.DEFRAG)
        reports = [
            restart_report(Situation(with_record(fragmented(), each), THREE))
            for each in (ended, held)
        ]
        self.assertEqual(reports[0], reports[1])

    def test_long_online(self) -> None:
        """A member that defragments does not come to count as failed."""
        silent = evolve(SERVING, answering=False)
        seen = evolve(fragmented(defragmenting=True), child=silent)
        self.assertEqual(health_conditions(seen), ())


class ObstacleTests(SynchronousTestCase):
    """What it is never done beside."""

    def assert_waits(self, word, seen) -> None:
        """It does not begin, and the status says why."""
        self.assertIsNone(turn(seen))
        self.assertIn(word, why_not_now(Situation(seen, THREE)))

    def test_voter_down(self) -> None:
        """Even with five voters, which could do without two."""
        self.assert_waits("n3", dead(fragmented(voters=5), 3))

    def test_e2d_down(self) -> None:
        """Its etcd answers, but nothing would restart that."""
        seen = with_gossip_state(fragmented(), 3, GossipState.SUSPECT)
        self.assert_waits("n3", seen)

    def test_paused(self) -> None:
        """An operator is at work."""
        self.assert_waits("paused", evolve(fragmented(), pause=PAUSE))

    def test_disk(self) -> None:
        """It warns, too. What an earlier attempt has left counts as free."""
        seen = fragmented(free_bytes=434 * MB)
        self.assert_waits("434.2 MB", seen)
        self.assertIn("434.2 MB", defrag_warning(Situation(seen, THREE)))
        left = fragmented(free_bytes=434 * MB, leftover_bytes=MB)
        self.assertIsInstance(turn(left), StartDefrag)

    def test_snapshot_and_drill(self) -> None:
        """Both are on this node."""
        self.assertIsNone(turn(fragmented(snapshot_open=True)))
        drill = with_job(fragmented(), kind=JobKind.DRILL, running=True)
        self.assertIsNone(turn(drill))

    def test_membership_change(self) -> None:
        """Another node has the membership lock."""
        seen = fragmented()
        self.assertIsNone(turn(evolve(seen, keys=evolve(seen.keys, change="add"))))

    def test_leader_is_last(self) -> None:
        """It waits only for followers that will take their turn, and hands over."""
        seen = fragmented(leader=1)
        self.assertIsNone(turn(seen))
        alone = reporting(reporting(seen, 2, ready=False), 3)
        self.assertIsNotNone(turn(alone).successor)


class JobTests(SynchronousTestCase):
    """While the tool runs, and afterwards."""

    def stopped(self):
        """Node 1 has stopped its etcd, and the tool runs."""
        seen = evolve(
            fragmented(defragmenting=True),
            child=Absent(),
            data=HOLDS,
            status=None,
            members=None,
            keys=None,
            voter_list=voter_list(1, 2, 3),
        )
        return with_job(seen, running=True)

    def ended(self, **job):
        """What node 1 writes once it is back from its ordered turn."""
        held = evolve(ORDER, holder=member_id(1), pid=5, holder_task=Task.DEFRAG)
        seen = with_record(fragmented(250, 250), held)
        release = turn(with_job(seen, order=(1, 1), **job) if job else seen)
        self.assertIsInstance(release, ReleaseRestartLock)
        self.assertNotEqual(held.pid, SERVING.pid)
        return release.record

    def test_etcd_is_not_started(self) -> None:
        """It would open a file that the tool is about to replace."""
        self.assertEqual(code(self.stopped(), THREE), Code.DEFRAGMENTING)

    def test_check_for_corruption(self) -> None:
        """Only the start that follows a success leaves it out."""
        ends = [{"ago": 1.0}, {"ago": 60.0}, {"problem": "it was killed"}]
        starts = [step(with_job(self.stopped(), **each), THREE) for each in ends]
        self.assertEqual([each.checked for each in starts], [False, True, True])

    def test_repair(self) -> None:
        """A member that the repair defragments is not reported as hanging."""
        seen = evolve(fragmented(defragmenting=True), status=None)
        self.assertEqual(code(seen, THREE), Code.DEFRAGMENTING)

    def test_voter_lost(self) -> None:
        """The cluster needs this member back."""
        seen = with_gossip_state(self.stopped(), 3, GossipState.SUSPECT)
        self.assertEqual(type(step(seen, THREE)), AbortDefrag)

    def test_done(self) -> None:
        """The next member may go."""
        record = self.ended(ago=1.0)
        self.assertEqual((record.holder, record.due), (None, member_ids(2, 3)))

    def test_failed(self) -> None:
        """The order ends, and says why on every node."""
        record = self.ended(problem="no space left")
        self.assertEqual((record.due, record.ended), (set(), "on n1, no space left"))

    def test_e2d_was_killed(self) -> None:
        """The restart of etcd alone does not count."""
        self.assertIn(member_id(1), self.ended().due)


class OrderTests(SynchronousTestCase):
    """``e2d defrag``."""

    def refusal(self, seen, task=Task.DEFRAG) -> str:
        """Why the order is refused."""
        found = with_order(Situation(seen, THREE), "uid 0", task)
        self.assertIsInstance(found, RequestRefusal)
        return found.reason

    def test_preview(self) -> None:
        """The leader is last, and each node's own mode counts."""
        seen = reporting(fragmented(), 3, may_stop=False)
        members = preview_defrag(Situation(seen, THREE)).members
        self.assertEqual(
            [(each.name, each.method) for each in members],
            [("n1", "offline"), ("n3", "online"), ("n2", "offline")],
        )

    def test_disk(self) -> None:
        """The disks of all nodes are checked first."""
        seen = reporting(fragmented(), 3, has_room=False)
        self.assertRegex(self.refusal(seen), "n3 .* 434.2 MB")

    def test_other_order(self) -> None:
        """Neither kind is taken for the other."""
        seen = with_record(fragmented(), ORDER)
        self.assertIn("e2d defrag --cancel", self.refusal(seen, Task.RESTART))

    def test_restart_during_automatic_turn(self) -> None:
        """A script's rolling restart is not refused, and the holder restarts too."""
        held = RestartRecord(holder=member_id(1), pid=5, holder_task=Task.DEFRAG)
        seen = with_record(fragmented(250, 250), held)
        record = with_order(Situation(seen, THREE), "uid 0")
        self.assertEqual(
            turn(with_record(seen, record)).record.due, member_ids(1, 2, 3)
        )
