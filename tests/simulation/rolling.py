"""A simulated cluster whose members restart in turn."""

from __future__ import annotations

from collections.abc import Callable

from attrs import evolve

from twisted.internet.defer import Deferred

from e2d.status.report import RestartReport
from simulation.cluster.daemon import Host, SimulatedDaemon
from simulation.cluster.invariants import ClusterInvariants
from simulation.cluster.parts import REAL_PARTS, DaemonParts
from simulation.cluster.scenario import unconverged
from simulation.cluster.simulation import ClusterSimulation
from simulation.swim.simulation import PropertyViolated
from tests.simulation.changed import Edit, load_changed
from tests.simulation.cluster_mutants import COPIED

FAULTS = (
    "kill_e2d",
    "freeze_e2d",
    "slow_requests",
    "lose_answers",
    "delay_requests",
    "cut_link",
)
"""None of them ends an etcd, so each one that is down was stopped for a restart."""

ALL_WANT: Edit = (
    "cluster.restarts.rules",
    "if view.member_id in record.due and membership.can_coordinate(view)",
    "if False",
)
"""Nodes do not queue, as when each has a reason of its own: only the lock is left."""

NO_LOCK: Edit = (
    "loop.change_lock",
    "transact(expected, writes, [])",
    "transact([], writes, [])",
)


def changed(*edits: Edit) -> DaemonParts:
    """The parts of a daemon with changed sources."""
    wanted = [
        f"loop.{each}"
        for each in ("service", "act", "membership_changes", "restarts", "reservations")
    ]
    copied = (*COPIED, "loop.restarts", "loop.reservations")
    service, act, changes, restarts, reservations = load_changed(
        "restarts", copied, edits, wanted
    ).values()
    return evolve(
        REAL_PARTS,
        service=service.LoopService,
        step_runner=act.StepRunner,
        changer=changes.MembershipChanger,
        restarts=restarts.RestartRunner,
        reservations=reservations.Reservations,
    )


def daemon(host: Host) -> SimulatedDaemon:
    """The e2d that runs there."""
    assert host.daemon is not None
    return host.daemon


class Roll:
    """
    A cluster that serves, and in which no two members may be stopped at once.

    :ivar stopped: the hosts whose etcd went down, in order.
    :ivar lost: those that the test has switched off.
    """

    def __init__(
        self, size: int, seed: int = 1, parts: DaemonParts = REAL_PARTS
    ) -> None:
        self.simulation = ClusterSimulation(seed=seed, size=size, parts=parts)
        self.hosts, self.run = self.simulation.hosts, self.simulation.run
        self.checks = ClusterInvariants(self.simulation)
        self.checks.watch()
        for host in self.hosts:
            self.simulation.start(host)
        self.until(lambda: unconverged(self.simulation) is None)
        self.run(10.0)
        self.stopped: list[Host] = []
        self.lost: list[Host] = []
        self._down: list[Host] = []
        self.simulation.watches.append(self._watch)

    def _watch(self) -> None:
        down = [
            host
            for host in self.hosts
            if host not in self.lost
            and not (host.machine.process and host.machine.process.serving)
        ]
        self.stopped += [host for host in down if host not in self._down]
        self._down = down
        if len(down) > 1:
            raise PropertyViolated(
                "two restart at once", f"seed {self.simulation.seed}"
            )

    def until(self, holds: Callable[[], object]) -> None:
        """Let time pass until something holds."""
        end = self.simulation.now + 600.0
        while not holds():
            assert self.simulation.now < end, (
                self.simulation.seed,
                *self.simulation.lines,
            )
            self.run(0.25)

    def order(self) -> Deferred[tuple[int, bool]]:
        """Order a rolling restart at the first host."""
        ordered = Deferred.fromCoroutine(daemon(self.hosts[0]).restarts.order("uid 0"))
        self.until(lambda: ordered.called)
        return ordered

    def report(self) -> RestartReport | None:
        """What the first node that knows it says of the rolling restart."""
        reports = (
            host.daemon.view.report().restart for host in self.hosts if host.daemon
        )
        return next(filter(None, reports), None)

    def reach(self, state: str) -> RestartReport:
        """Let time pass until it has this state."""
        self.until(lambda: (report := self.report()) and report.state == state)
        report = self.report()
        assert report is not None
        return report

    def switch_off(self, host: Host) -> None:
        """End e2d and etcd."""
        self.lost.append(host)
        self.simulation.kill(host)
        self.simulation.world.kill(host.name)
