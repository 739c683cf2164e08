"""No node of a simulated cluster promises a smaller loss than the true one."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from statistics import median

from attrs import evolve

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from e2d.cluster.backups import change_log
from e2d.model.summary import LossCost
from e2d.snapshots.writing.lag import WriterLag
from simulation.cluster.backups import TICK_SECONDS
from simulation.cluster.gossip_ring import gossip_ring
from simulation.cluster.simulation import WALL_ERROR
from simulation.recovery.run import RecoveryRun
from simulation.recovery.scenarios import SCENARIOS
from simulation.swim.simulation import PropertyViolated
from tests.options import long, thorough
from tests.simulation.trying import some_seeds


def pinging() -> Callable:
    """Return a function that gives a daemon's `WriterLag`, and starts it at first."""

    @cache
    def writer_lag(daemon) -> WriterLag:
        lag = WriterLag(
            clock=daemon.clock,
            loop=daemon.loop,
            ring=daemon.membership,
            own_lag=lambda: daemon.change_log.report().lag_seconds,
            skipped_seconds=lambda: daemon.unseen,
        )
        lag.startService()
        return lag

    return writer_lag


def check_promises(run: RecoveryRun, said: list[LossCost], pings=None) -> None:
    """Compare what each node says now with what the store holds."""
    assert run.log is not None
    for host in run.hosts:
        daemon, data = host.daemon, host.machine.mount.disk.etcd
        situation = daemon and daemon.loop.last_situation()
        if not situation or daemon.paused_at is not None or data is None:
            continue
        own = LossCost(loss_seconds=daemon.change_log.report().lag_seconds)
        if pings:
            Deferred.fromCoroutine(pings(daemon).refresh())
        if pings and (heard := pings(daemon).seconds()) is not None:
            lag = own.loss_seconds
            own = LossCost(loss_seconds=heard if lag is None else min(lag, heard))
        cost = change_log.total_loss(
            situation, own, now_at=daemon.wall_clock(), tick=TICK_SECONDS
        )
        said.append(cost)
        if (loss := cost.loss_seconds) is None:
            continue
        if situation.observation.status.cluster_id not in run.log.held:
            run.checks.violated("promise", f"{host.name} has no backup")
        truth = run.log.behind(data.cluster_id)
        if loss < truth - 2 * WALL_ERROR * run.simulation.walls:
            run.checks.violated("promise", f"{host.name}: {loss:.2f} s of {truth:.2f}")


def promises_in(name: str, seed: int, pings=None) -> list[LossCost]:
    """Run a scenario on real gossip, and return all that was promised."""
    scenario, said = SCENARIOS[name], list[LossCost]()

    def story(run: RecoveryRun) -> None:
        def look() -> None:
            run.simulation.watches.remove(look)
            check_promises(run, said, pings)

        def plan_look() -> None:
            # A timer runs before the daemons' clocks have advanced, and a watch after.
            run.simulation.watches.append(look)
            run.simulation.after(0.25, plan_look)

        plan_look()
        scenario.story(run)

    evolve(scenario, story=story, make_ring=gossip_ring).run(seed)
    return said


class PromiseTests(SynchronousTestCase):
    """`total_loss`, on each node and at each moment."""

    @thorough
    def test_writers_fail(self) -> None:
        """Writers die, freeze and lose the store. Then the cluster is restored."""
        for seed in some_seeds(1, 4):
            said = promises_in("log_handovers", seed)
            self.assertTrue(any(each.loss_seconds for each in said))
            self.assertIn("all changes since the restore", str(said))

    @long
    def test_store_fails(self) -> None:
        """The store fails too, and history is compacted."""
        for seed in some_seeds(1, 4):
            promises_in("log_troubled", seed)
            promises_in("log_troubled", seed, pinging())

    @thorough
    def test_pings(self) -> None:
        """The writer's answers give a bound that is true, and mostly close."""
        for seed in some_seeds(1, 4):
            said = promises_in("log_handovers", seed, pinging())
            self.assertLess(
                median(filter(None, (cost.loss_seconds for cost in said))), 4
            )

    @thorough
    def test_answer_does_not_age(self) -> None:
        """The check notices a node that takes the last answer for current."""
        self.patch(WriterLag, "_now", lambda _self: 0.0)
        with self.assertRaises(PropertyViolated) as caught:
            for seed in range(30):
                promises_in("log_handovers", seed, pinging())
        self.assertEqual(caught.exception.property, "promise")

    @thorough
    def test_news_is_late(self) -> None:
        """The check notices a node that takes the writer's last word for current."""
        self.patch(change_log, "NEWS_SECONDS", 0.0)
        with self.assertRaises(PropertyViolated) as caught:
            for seed in range(4, 34):
                promises_in("log_troubled", seed)
        self.assertEqual(caught.exception.property, "promise")
