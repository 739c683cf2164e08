"""Simulated members that answer e2d, but do not serve clients."""

from __future__ import annotations

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.status.document import status_of
from e2d.status.headline import headline
from simulation.cluster.parts import REAL_PARTS, DaemonParts
from simulation.swim.simulation import PropertyViolated
from tests.options import examples, slow, thorough
from tests.simulation.changed import load_changed
from tests.simulation.rolling import Roll, changed, daemon


class Faulty(Roll):
    """Three members, of which the follower ``bad`` gets a fault."""

    def __init__(self, seed: int = 1, parts: DaemonParts = REAL_PARTS) -> None:
        super().__init__(3, seed, parts)
        self.bad, self.other, self.leader = sorted(
            self.hosts, key=lambda host: host.machine.process.node.leads
        )
        self.etcd = self.bad.machine.process.node

    def drop_entries(self) -> None:
        """Let the follower miss one write, and all later ones."""
        self.etcd.gets_entries = False
        assert self.simulation.world.put(self.leader.name)

    def repair(self) -> None:
        """End the fault."""
        self.etcd.gets_entries, self.etcd.ignores_new_clients = True, False
        self.simulation.world.heal()

    def why_needed(self) -> str | None:
        """The answer to ``safe-to-stop`` on the other follower."""
        answers: list[str | None] = []
        check = daemon(self.other).checks.safe_to_stop()
        Deferred.fromCoroutine(check).addCallback(answers.append)
        self.until(lambda: answers)
        return answers[0]

    def removes_other(self) -> bool:
        """Whether a request to remove the other follower is followed in a minute."""
        member_id = self.other.machine.process.node.member_id
        request = daemon(self.leader).requests.remove_member(f"{member_id:x}", "uid 0")
        Deferred.fromCoroutine(request)
        self.run(60.0)
        members = self.leader.machine.process.node.replica.member_list
        return members.find(member_id) is None


@slow
class UnservedTests(SynchronousTestCase):
    """e2d waits and warns."""

    def cluster(self, seed: int = 1, parts: DaemonParts = REAL_PARTS) -> Faulty:
        """A cluster that ends with the test."""
        cluster = Faulty(seed, parts)
        self.addCleanup(cluster.simulation.end)
        return cluster

    def test_no_entries(self) -> None:
        """The doubt comes at once, the warning later, and no advice to restore."""
        for seed in range(examples(3)):
            cluster = self.cluster(seed)
            view = daemon(cluster.leader).view
            cluster.drop_entries()
            self.assertIn("behind", cluster.why_needed())
            self.assertNotIn("E2D-W72", str(view.report().warnings))
            cluster.run(90.0)
            self.assertRegex(str(view.report().warnings), "W72.*no entries.*MTU")
            self.assertRegex(headline(status_of(view.report())), "^serving: degraded")
            self.assertIn("MTU", daemon(cluster.bad).view.report().plan.remedy)
            for decision in daemon(cluster.bad).view.decisions():
                self.assertNotIn("e2d recover", decision.plan.remedy or "")
                self.assertNotIn("no quorum", decision.plan.reason)
            cluster.repair()
            self.assertIsNone(cluster.why_needed())

    def test_no_new_clients(self) -> None:
        """The node is not ready, and the others do not count on it."""
        cluster = self.cluster()
        cluster.etcd.ignores_new_clients = True
        cluster.run(15.0)
        report = daemon(cluster.bad).view.report()
        self.assertEqual((report.ready, report.plan.code), (False, "E2D-W73"))
        self.assertIn("clients", cluster.why_needed())
        cluster.repair()
        cluster.run(15.0)
        self.assertIsNone(cluster.why_needed())

    def test_rolling_restart(self) -> None:
        """No member restarts until the stalled one follows again."""
        cluster = self.cluster()
        cluster.drop_entries()
        Deferred.fromCoroutine(daemon(cluster.leader).restarts.order("uid 0"))
        cluster.run(60.0)
        self.assertEqual(cluster.stopped, [])
        cluster.repair()
        cluster.until(lambda: len(cluster.stopped) == 3)

    def test_removal(self) -> None:
        """The healthy follower is not removed on request."""
        cluster = self.cluster()
        cluster.drop_entries()
        self.assertFalse(cluster.removes_other())

    @thorough
    def test_stays_a_member(self) -> None:
        """Neither fault is a reason for a removal."""
        cluster = self.cluster()
        before = cluster.simulation.world.membership_history()
        cluster.drop_entries()
        cluster.etcd.ignores_new_clients = True
        cluster.run(1200.0)
        self.assertEqual(cluster.simulation.world.membership_history(), before)
        self.assertNotIn("e2d recover", daemon(cluster.bad).view.report().plan.remedy)
        self.assertIn("MTU", daemon(cluster.bad).view.report().plan.remedy)

    @thorough
    def test_mutant_stops(self) -> None:
        """If standing still counts as progress, the needed follower may stop."""
        name = "loop.etcd_queries"
        edit = (name, "<= applied", "< applied")
        queries = load_changed("still", [name], [edit], [name])[name].EtcdQueries
        cluster = self.cluster(parts=evolve(REAL_PARTS, queries=queries))
        cluster.drop_entries()
        self.assertIsNone(cluster.why_needed())

    @thorough
    def test_mutant_removes(self) -> None:
        """If traffic alone counts, a removal ends the quorum."""
        edit = ("cluster.situation", "not view.in_doubt", "True")
        cluster = self.cluster(parts=changed(edit))
        cluster.drop_entries()
        self.assertRaises(PropertyViolated, cluster.removes_other)
