"""Tests of `e2d.status.performance`, with histograms that count as etcd's do."""

from collections import Counter
from datetime import UTC, datetime
from math import inf
from types import SimpleNamespace

from twisted.trial.unittest import SynchronousTestCase

from e2d.model import EtcdMember
from e2d.model.summary import NodeSummary, NodeWarning
from e2d.status.performance import AgentPerformance, Performance

AT = datetime(2030, 1, 1, tzinfo=UTC)
ROUND_TRIPS = "etcd_network_peer_round_trip_time_seconds"
FAST = [0.003] * 100
SLOW_DISK = (
    "the disk of db1 is slow: 100 % of its syncs take over 256 ms (average: 400 ms)"
)


def node(name, **said):
    """Another node of the ring, with this summary."""
    state = SimpleNamespace(summary=NodeSummary(ready=True, **said))
    return SimpleNamespace(name=name, alive=True, state=state)


class PerformanceCase(SynchronousTestCase):
    """db1 has run well for three minutes."""

    kind = Performance

    def setUp(self):
        """It has one peer."""
        self.performance, self.now, self.election = self.kind(), 1000, 1.0
        self.metrics = Counter(process_start_time_seconds=1)
        members = [EtcdMember(member_id=0xAB, name="db2")]
        self.seen = SimpleNamespace(local_name="db1", members=members, answers={})
        self.seen.status = None
        self.nodes = [node("db2", serving_since=AT)]
        self.trips(*[0.001] * 6)

    def observe(self, name, first, values, label=""):
        """Count as a histogram of Prometheus does."""
        for bound in [*(first * 2**n for n in range(16)), inf]:
            key = f'{name}_bucket{{{label and label + ","}le="{bound}"}}'
            self.metrics[key] += sum(each <= bound for each in values)
        self.metrics[f"{name}_sum{label and '{' + label + '}'}"] += sum(values)

    def scrape(self, times=1, syncs=FAST, commits=FAST, *, answers=True):
        """The warnings after so many quarters of a minute."""
        for _ in range(times):
            self.now += 15
            self.observe("etcd_disk_wal_fsync_duration_seconds", 0.001, syncs)
            self.observe("etcd_disk_backend_commit_duration_seconds", 0.001, commits)
            self.performance.add(dict(self.metrics) if answers else None, self.now, AT)
            self.performance.judge(self.seen, self.nodes, self.election)
        warnings = self.performance.warnings
        return warnings and [each.text for each in warnings]

    def trips(self, *averages, other=None, records=1):
        """All warnings while etcd records these, one each half minute."""
        texts = set()
        for each in averages:
            self.observe(
                ROUND_TRIPS, 0.0001, [each, other or each] * records, 'To="ab"'
            )
            texts |= {*(self.scrape() or ()), *(self.scrape() or ())}
        return texts


class DiskTests(PerformanceCase):
    """E2D-W50."""

    def test_begins_and_ends(self):
        """It takes a bad minute, and then half a good one."""
        self.assertEqual(self.scrape(3, [0.4]), [])
        self.assertEqual(self.scrape(1, [0.4]), [SLOW_DISK])
        self.assertEqual(self.scrape(), [SLOW_DISK])
        self.assertEqual(self.scrape(), [])

    def test_noise(self):
        """One sync in a hundred, bursts, and a mediocre disk are not reported."""
        self.assertEqual(self.scrape(8, [*FAST, 3]), [])
        self.assertEqual(self.scrape(8, [0.09], [0.2]), [])
        for _ in range(3):
            self.assertEqual([self.scrape(3, [2]), self.scrape()], [[], []])

    def test_tail(self):
        """Two in a hundred are enough, also among commits."""
        (text,) = self.scrape(4, commits=[*FAST, 0.6, 0.6])
        self.assertIn("2 % of its commits take over 512 ms", text)

    def test_few_syncs(self):
        """A quarter without a finished sync is not a good one."""
        for _ in range(4):
            self.scrape(1, [])
            texts = self.scrape(1, [20])
        self.assertIn("average: 20000 ms", texts[0])

    def test_no_syncs(self):
        """A disk that hangs, or a cluster without quorum, has not recovered."""
        self.scrape(4, [0.4])
        self.assertEqual(self.scrape(100, [], []), [SLOW_DISK])

    def test_no_commits(self):
        """An idle etcd has none, so old ones do not count."""
        self.scrape(4, [0.4], [0.8])
        self.assertEqual(self.scrape(4, FAST, []), [])

    def test_stopped(self):
        """An etcd that is down is not slow."""
        self.scrape(4, [0.4])
        self.performance.add({}, self.now, AT)
        self.assertIsNone(self.scrape(answers=False))

    def test_restart(self):
        """Nothing is known of a new etcd at first."""
        self.scrape(4, [0.4])
        self.metrics = Counter(process_start_time_seconds=2)
        self.assertIsNone(self.scrape(4, [0.4]))
        self.assertEqual(self.scrape(1, [0.4]), [SLOW_DISK])

    def test_no_answer(self):
        """The warning outlasts a missed scrape, but not an etcd that stays down."""
        self.scrape(4, [0.4])
        self.assertEqual(self.scrape(4, answers=False), [SLOW_DISK])
        self.assertIsNone(self.scrape(answers=False))


class LinkTests(PerformanceCase):
    """E2D-W51."""

    def test_begins_and_ends(self):
        """It also works without a quorum, which a slow link may cost."""
        self.seen.members = None
        self.assertEqual(self.trips(0.2, 0.3), set())
        text = "the link from db1 to db2 is slow: a round trip takes 300 ms"
        self.assertEqual(self.trips(0.3), {text})
        self.assertEqual(self.trips(0.09), set())

    def test_two_links(self):
        """The figure is that of the slower one."""
        self.seen.members.append(EtcdMember(member_id=0xAC, name="db3"))
        for _ in range(3):
            self.observe(ROUND_TRIPS, 0.0001, [0.5, 0.5], 'To="ac"')
            texts = self.trips(0.2)
        self.assertRegex(texts.pop(), "db2, db3 .* takes up to 500 ms")

    def test_one_stall(self):
        """An average that decays, or that of one connection, is no slow link."""
        self.assertEqual(self.trips(5, 1.9, 0.7, 0.26, 0.09), set())
        self.assertEqual(self.trips(1, 1, 1, other=0.001), set())

    def test_two_stalls(self):
        """Nor are two of them."""
        self.assertEqual(self.trips(2.5, 0.9, 0.35, 1.1, 0.4, 0.15), set())

    def test_failing_probes(self):
        """Without a quorum, only the many records show that the peer is dead."""
        self.assertEqual(self.trips(0.3, 0.3, 0.3, records=6), set())

    def test_dead_peer(self):
        """Nor is the last average of a member that does not answer."""
        self.seen.answers = {0xAB: None}
        self.assertEqual(self.trips(0.3, 0.3, 0.3), set())

    def test_tuned(self):
        """A longer election timeout allows longer round trips."""
        self.election = 5.0
        self.assertEqual(self.trips(0.3, 0.3, 0.3), set())


class LeaderTests(PerformanceCase):
    """E2D-W52."""

    def change(self, times, syncs=FAST):
        """The warnings after so many changes of the leader."""
        self.metrics["etcd_server_leader_changes_seen_total"] += times
        return self.scrape(1, syncs)

    def test_without_cause(self):
        """Four changes count for ten minutes."""
        self.assertEqual(self.change(3), [])
        text = (
            "the leader has changed 4 times in 10 minutes, and no node reports a slow"
            " disk or link"
        )
        self.assertEqual(self.change(1), [text])
        self.assertEqual(self.scrape(38), [text])
        self.assertEqual(self.scrape(), [])

    def test_stalls(self):
        """A rare stall of the disk is reported once it matters."""
        self.assertEqual(self.change(2, [*FAST, 3]), [])
        disk, leader = self.change(2)
        self.assertRegex(disk, "4 leader changes .* syncs that took over 500 ms")
        self.assertIn("the likely cause is the slow disk of db1", leader)

    def test_unrelated_stall(self):
        """A disk that has recovered is not blamed for later changes."""
        self.change(1, [6])
        self.scrape()
        (text,) = self.change(3)
        self.assertIn("no node reports", text)

    def test_other_node(self):
        """Its warning counts while it lives."""
        self.nodes = [node("db2", details=(NodeWarning("E2D-W51", ""),))]
        self.assertIn("slow link", self.change(4)[0])
        self.nodes[0].alive = False
        self.assertIn("link (no measurements from db2)", self.scrape()[0])

    def test_node_without_measurements(self):
        """Its silence does not mean that its disk is fast. A spare is not named."""
        self.seen.members += [EtcdMember(member_id=n, name=f"db{n}") for n in (1, 3)]
        self.nodes += [node("db3"), node("spare")]
        self.assertIn("link (no measurements from db3)", self.change(4)[0])

    def test_alone_in_the_ring(self):
        """A member whose node is unknown is named too."""
        self.nodes = []
        self.assertIn("link (no measurements from db2)", self.change(4)[0])


class SampleTests(PerformanceCase):
    """The figures of the graphs and the metrics."""

    def test_figures(self):
        """They cover the time since the scrape before."""
        self.metrics["etcd_mvcc_put_total"] += 120
        self.metrics["etcd_mvcc_delete_total"] += 30
        self.metrics["etcd_mvcc_db_total_size_in_bytes"] = 4096
        self.scrape()
        last = self.performance.samples[-1]
        figures = (last.writes_per_second, last.sync_seconds, last.database_bytes)
        self.assertEqual(figures, (10, 0.004, 4096))

    def test_beyond_the_buckets(self):
        """The figure is still an upper bound."""
        self.scrape(1, [100])
        self.assertAlmostEqual(self.performance.samples[-1].sync_seconds, 100)

    def test_one_hour(self):
        """Older ones are dropped."""
        self.scrape(300, [], [])
        self.assertEqual(len(self.performance.samples), 240)


class AgentTests(PerformanceCase):
    """Beside an etcd that e2d does not run."""

    kind = AgentPerformance

    def test_member(self):
        """The warning names the member, also once that no longer answers."""
        self.seen.status = SimpleNamespace(member_id=0xAB)
        expected = [SLOW_DISK.replace("db1", "db2")]
        self.assertEqual(self.scrape(4, [0.4]), expected)
        self.seen.status = self.seen.members = None
        self.assertEqual(self.scrape(100, [], []), expected)

    def test_idle(self):
        """The warning ends if etcd answers, and has not synced for a minute."""
        self.assertTrue(self.scrape(4, [0.4]))
        self.assertEqual(self.scrape(4, [], []), [])

    def test_only_disk(self):
        """Links and elections are not judged: the election timeout is not known."""
        self.metrics["etcd_server_leader_changes_seen_total"] += 5
        self.assertEqual(self.trips(*[0.3] * 6), set())
