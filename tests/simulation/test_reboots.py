"""Simulated machines that reboot after ``e2d wait --for safe-to-stop --reserve``."""

from __future__ import annotations

from collections.abc import Coroutine
from typing import Any

from attrs import evolve

from twisted.internet.defer import Deferred, succeed
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.restarts.record import UNUSED_SECONDS
from e2d.cluster.restarts.reservation import reservation_conditions
from e2d.cluster.situation import Situation
from e2d.interfaces import ClusterChangeRefused, ConfigurationRefused
from e2d.loop import node_control
from e2d.loop.membership_changes import StepRefused
from e2d.loop.restarts import RestartRunner
from e2d.status.document import status_of, turn_of
from simulation.cluster.daemon import Host
from simulation.cluster.fault_injector import FaultInjector
from simulation.cluster.parts import REAL_PARTS, DaemonParts
from simulation.swim.simulation import PropertyViolated
from tests.options import LONG, examples, slow, thorough
from tests.simulation.changed import Edit
from tests.simulation.rolling import FAULTS, NO_LOCK, Roll, changed, daemon

ANY_BOOT: Edit = ("cluster.restarts.reservation", "len(boots) > 1", "True")


class Reboots(Roll):
    """A cluster in which no two machines may be down at once."""

    def answer[T](self, request: Coroutine[Any, Any, T]) -> T:
        """Let time pass until a daemon has answered."""
        answers: list[T | Failure] = []
        Deferred.fromCoroutine(request).addBoth(answers.append)
        self.until(lambda: answers)
        if isinstance(answers[0], Failure):
            answers[0].raiseException()
        return answers[0]

    def reserve(self, host: Host, caller: int = 1) -> str | None:
        """Ask once."""
        return self.answer(daemon(host).reservations.reserve(caller))

    def holder(self) -> str | None:
        """The holder in a new status of the last of the first three hosts."""
        self.answer(daemon(self.hosts[2]).loop.next_situation())
        return daemon(self.hosts[2]).view.report().reserved_by

    def reboot(self, host: Host, seconds: float) -> None:
        """Reset a machine, which is back after some time."""
        self.simulation.kill(host)
        self.simulation.world.kill(host.name)
        host.boots += 1
        self.simulation.after(seconds, lambda: self.simulation.start(host))

    def run_line(self, host: Host) -> None:
        """Ask until the answer is yes, and reboot a little later."""
        simulation = self.simulation
        answers: list[str | None] = []

        def go_on() -> None:
            if answers != [None]:
                self.run_line(host)
                return
            delay = simulation.random.uniform(0.0, 10.0)
            simulation.after(delay, lambda: self.reboot(host, 15.0))

        if host.daemon is not None:
            request = host.daemon.reservations.reserve(host.number)
            Deferred.fromCoroutine(request).addCallback(answers.append)
        simulation.after(5.0, go_on)


def all_at_once(seed: int, parts: DaemonParts) -> None:
    """Each machine reboots, and alone."""
    cluster = Reboots((3, 5)[seed % 2], seed, parts)
    cluster.simulation.latency = 0.2
    for host in cluster.hosts:
        cluster.run_line(host)
    FaultInjector(cluster.simulation, cluster.checks, rate=0.1, faults=FAULTS).run(40.0)
    cluster.until(lambda: len(cluster.stopped) == len(cluster.hosts))
    cluster.simulation.end()


@thorough
class SeededTests(SynchronousTestCase):
    """All nodes ask at once, while daemons and requests fail."""

    def test_one_at_a_time(self) -> None:
        """All get their turn."""
        for seed in range(40 if LONG else examples(2)):
            all_at_once(seed, REAL_PARTS)

    def test_mutants(self) -> None:
        """Two are down if the lock is not compared, or is released before the boot."""
        for edit in NO_LOCK, ANY_BOOT:
            parts = changed(edit)
            with self.assertRaisesRegex(PropertyViolated, "two restart at once"):
                for seed in range(10):
                    all_at_once(seed, parts)


class TurnTests(SynchronousTestCase):
    """One thing happens to a turn."""

    def reserved(self, size: int = 3) -> tuple[Reboots, Host, Host]:
        """A cluster, the host that has the turn, and another."""
        cluster = Reboots(size)
        self.addCleanup(cluster.simulation.end)
        self.assertIsNone(cluster.reserve(cluster.hosts[0]))
        return cluster, cluster.hosts[0], cluster.hosts[1]

    def test_without_the_flag(self) -> None:
        """Another voter waits, even if the quorum could spare both."""
        cluster, holder, other = self.reserved(5)
        self.assertIn("turn", str(cluster.answer(daemon(other).checks.safe_to_stop())))
        self.assertIsNone(cluster.answer(daemon(holder).checks.safe_to_stop()))

    def test_nothing_waits(self) -> None:
        """No node reports a wait while the membership needs no change."""
        cluster, _, _ = self.reserved()
        cluster.run(10.0)
        codes = [daemon(host).view.report().plan.code for host in cluster.hosts]
        self.assertEqual(codes, [None] * 3)

    @slow
    def test_service_restarted(self) -> None:
        """A new e2d and etcd in the same boot keep the turn."""
        cluster, holder, other = self.reserved()
        cluster.simulation.stop(holder, lambda: cluster.simulation.start(holder))
        cluster.run(30.0)
        self.assertIn("turn", str(cluster.reserve(other)))
        self.assertIsNone(cluster.reserve(holder))

    def test_withdrawn(self) -> None:
        """An interrupted command frees both locks at once."""
        cluster, holder, other = self.reserved()
        cluster.answer(daemon(holder).reservations.withdraw(1))
        self.assertIsNone(cluster.reserve(other))

    @thorough
    def test_withdrawn_before_the_answer(self) -> None:
        """No turn is left, however far the request has got."""
        cluster = Reboots(3)
        cluster.simulation.latency = 0.2
        reservations = daemon(cluster.hosts[0]).reservations
        answers: list[str | None] = []
        for caller in range(12):
            Deferred.fromCoroutine(reservations.reserve(caller)).addCallback(
                answers.append
            )
            cluster.run(caller / 5)
            cluster.answer(reservations.withdraw(caller))
            cluster.run(3.0)
            self.assertIsNone(cluster.holder(), caller)
        self.assertIn("withdrawn", str(answers[0]))
        self.assertIn(None, answers)

    def test_withdrawn_after_a_failure(self) -> None:
        """A turn is given back even if its request failed after the write."""
        cluster, lock = Reboots(3), RestartRunner.lock

        async def fail_late(*arguments: object) -> None:
            await lock(*arguments)
            raise StepRefused("late")

        self.patch(RestartRunner, "lock", fail_late)
        self.assertIn("late", str(cluster.reserve(cluster.hosts[0])))
        cluster.answer(daemon(cluster.hosts[0]).reservations.withdraw(1))
        self.assertIsNone(cluster.holder())

    def test_not_withdrawn(self) -> None:
        """The caller learns if another write came first, or etcd is down."""
        cluster, holder, _ = self.reserved()
        withdraw = daemon(holder).reservations.withdraw
        self.patch(RestartRunner, "release", lambda *_: succeed(False))
        with self.assertRaisesRegex(ClusterChangeRefused, "changed"):
            cluster.answer(withdraw(1))
        cluster.simulation.world.kill(holder.name)
        with self.assertRaisesRegex(ClusterChangeRefused, "cannot read"):
            cluster.answer(withdraw(1))

    def test_two_commands_at_once(self) -> None:
        """The loser of a race does not give back the winner's turn."""
        cluster = Reboots(3)
        cluster.simulation.latency = 0.2
        node = daemon(cluster.hosts[0])
        node.wake()
        first = Deferred.fromCoroutine(node.reservations.reserve(1))
        self.assertIn("could not", str(cluster.reserve(cluster.hosts[0], 2)))
        self.assertIsNone(self.successResultOf(first))
        cluster.answer(node.reservations.withdraw(2))
        self.assertIsNotNone(cluster.holder())

    def test_holder_down(self) -> None:
        """The status and the refusals name the way out."""
        cluster, holder, other = self.reserved()
        node = daemon(other)
        self.assertIn("expires", str(cluster.reserve(other)))
        self.assertIn("expires", str(turn_of(status_of(node.view.report()))))
        cluster.switch_off(holder)
        cluster.run(15.0)
        advice = f"not back.*`e2d member remove {cluster.holder()}`"
        self.assertRegex(str(cluster.reserve(other)), advice)
        self.assertRegex(str(turn_of(status_of(node.view.report()))), advice)
        with self.assertRaisesRegex(ConfigurationRefused, advice):
            cluster.answer(node.control.restart_etcd("me"))

    @slow
    def test_restart_with_majority(self) -> None:
        """Five voters can spare a second one."""
        cluster, holder, other = self.reserved(5)
        cluster.switch_off(holder)
        cluster.run(15.0)
        cluster.answer(daemon(other).control.restart_etcd("me"))
        cluster.until(lambda: cluster.stopped == [other])

    def test_reserved_during_trial_start(self) -> None:
        """A restart respects a turn that began after its request."""
        cluster = Reboots(3)
        trial: Deferred[None] = Deferred()
        self.patch(node_control, "restart_refusal", lambda *_, **__: trial)
        control = daemon(cluster.hosts[2]).control
        restart = Deferred.fromCoroutine(control.restart_etcd("me"))
        cluster.reserve(cluster.hosts[0])
        self.assertIsNotNone(cluster.holder())
        trial.callback(None)
        self.failureResultOf(restart, ConfigurationRefused)

    def test_holder_lags(self) -> None:
        """The time for catching up does not count as unused."""
        cluster, holder, _ = self.reserved()
        situation = cluster.answer(daemon(holder).loop.next_situation())
        self.assertTrue(reservation_conditions(situation))
        seen = situation.observation
        ahead = {who: evolve(e, raft_index=10**6) for who, e in seen.answers.items()}
        own = evolve(seen.status, raft_index=10**6, raft_applied_index=1)
        lagging = Situation(evolve(seen, status=own, answers=ahead), situation.policy)
        self.assertEqual(reservation_conditions(lagging), ())

    def test_two_commands(self) -> None:
        """Neither gives back a turn that the other relies on."""
        cluster, holder, _ = self.reserved()
        self.assertIsNone(cluster.reserve(holder, 2))
        for caller in 1, 2:
            cluster.answer(daemon(holder).reservations.withdraw(caller))
        self.assertIsNotNone(cluster.holder())

    @thorough
    def test_expires(self) -> None:
        """The time counts from the last yes, also if the holder's e2d is dead."""
        cluster, holder, other = self.reserved()
        cluster.run(30.0)
        self.assertIsNone(cluster.reserve(holder, 2))
        cluster.simulation.kill(holder)
        cluster.run(UNUSED_SECONDS - 15.0)
        self.assertIsNotNone(cluster.holder())
        cluster.run(35.0)
        self.assertIsNone(cluster.reserve(other))

    @thorough
    def test_never_back(self) -> None:
        """The turn outlasts the lease, and ends when the member is removed."""
        cluster, holder, other = self.reserved(5)
        cluster.simulation.stop(holder, lambda: None)
        cluster.run(150.0)
        self.assertIn("turn", str(cluster.reserve(other)))
        cluster.until(lambda: cluster.reserve(other) is None)
        self.assertEqual(len(daemon(other).view.report().cluster.members or ()), 4)

    @thorough
    def test_membership_waits(self) -> None:
        """No member is removed while the holder may stop at any moment."""
        cluster, holder, other = self.reserved(5)
        cluster.switch_off(cluster.hosts[4])
        cluster.run(150.0)
        report = daemon(other).view.report
        self.assertEqual(len(report().cluster.members or ()), 5)
        cluster.reboot(holder, 5.0)
        cluster.until(lambda: len(report().cluster.members or ()) == 4)

    @thorough
    def test_rolling_restart(self) -> None:
        """It waits for the reboot, and the next reboot waits for it."""
        cluster, holder, other = self.reserved()
        self.successResultOf(cluster.order())
        cluster.run(90.0)
        self.assertEqual(cluster.stopped, [])
        self.assertIn("reboot", str(cluster.reach("running").reason))
        cluster.reboot(holder, 5.0)
        cluster.until(lambda: cluster.reserve(other) is None)
        self.assertCountEqual(cluster.stopped, [holder, *cluster.hosts])

    def test_spare(self) -> None:
        """A node that the cluster does not need stops without a turn."""
        cluster = Reboots(3)
        spare = cluster.simulation.add_host(named=True)
        cluster.simulation.start(spare)
        cluster.run(10.0)
        self.assertIsNone(cluster.reserve(spare))
        self.assertIsNone(cluster.holder())
