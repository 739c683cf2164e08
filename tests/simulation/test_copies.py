"""A member's disk starts at another address: as a copy beside it, or after a move."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from simulation.cluster.daemon import Host
from simulation.cluster.parts import REAL_PARTS
from simulation.recovery.run import RecoveryRun
from simulation.recovery.scenarios import RecoveryScenario
from simulation.swim.simulation import PropertyViolated
from tests.options import slow, thorough
from tests.simulation.changed import load_changed
from tests.simulation.cluster_mutants import COPIED
from tests.simulation.trying import some_seeds

_CHECK = "etcd.copy_check"


def copy_of(run: RecoveryRun, original: Host) -> Host:
    """A machine with a copy of that disk, on which etcd must never start."""
    (copy,) = run.add(1)
    copy.named = False  # its data has the name
    run.simulation.world.copy(original.name).write_to(copy.machine.mount)

    def look() -> None:
        if copy.machine.process is not None:
            run.checks.violated("copy started", f"beside {original.name}")

    run.simulation.watches.append(look)
    return copy


def expect_halt(run: RecoveryRun, copy: Host) -> None:
    """The copy says why it does not start, and no other node hears of it."""
    if (code := copy.daemon.view.report().plan.code) != "E2D-H18":
        run.checks.violated("untold", f"the copy says {code}")
    if copy.daemon.membership.view().members is not None:
        run.checks.violated("copy gossips", copy.name)


def beside(run: RecoveryRun) -> None:
    """The copy stays down, also while the original reboots, and changes no member."""
    original = run.random.choice(run.form())
    copy = copy_of(run, original)
    changes = len(run.simulation.world.membership_history())
    run.wait(30.0)
    run.switch_on([copy])
    run.simulation.run(20.0)
    expect_halt(run, copy)
    run.switch_off([original])
    run.simulation.run(45.0)
    run.switch_on([original])
    run.simulation.run(20.0)
    expect_halt(run, copy)
    run.switch_off([copy])
    if len(run.simulation.world.membership_history()) != changes:
        run.checks.violated("unwanted", "the member list has changed")


def seconds_to_start(run: RecoveryRun, host: Host) -> float:
    """Start e2d, and wait until it has started etcd."""
    began, host.gone = run.simulation.now, False
    run.simulation.start(host)
    run.until(lambda: host.machine.process, 0.1)
    return run.simulation.now - began


def moves(run: RecoveryRun) -> None:
    """A restart is not delayed, and a move only by the time limit."""
    host = run.random.choice(run.form())
    run.switch_off([host])
    if seconds_to_start(run, host) > 1.0:
        run.checks.violated("late", "a node that has not moved")
    run.until(run.is_whole)
    run.switch_off([host])
    run.simulation.move(host)
    if seconds_to_start(run, host) > 4.0:
        run.checks.violated("late", "a node that has moved")


def mutant(module: str, old: str, new: str):
    """The parts of a daemon in which one text is replaced."""
    wanted = (_CHECK, "loop.service")
    edits = [(module, old, new)]
    check, service = load_changed(old, (*COPIED, _CHECK), edits, wanted).values()
    return evolve(REAL_PARTS, copy_check=check.CopyCheck, service=service.LoopService)


class CopyTests(SynchronousTestCase):
    """With one voter and with three."""

    @slow
    def test_beside(self) -> None:
        """See `beside`."""
        for seed in some_seeds(2, 20):
            RecoveryScenario(beside, size=(3, 1)[seed % 2]).run(seed)

    @slow
    def test_moves(self) -> None:
        """See `moves`."""
        for seed in some_seeds(2, 20):
            RecoveryScenario(moves, size=(3, 1)[seed % 2]).run(seed)


@thorough
class MutantTests(SynchronousTestCase):
    """Each mistake is noticed."""

    def assert_caught(self, violated: str, *edit: str) -> None:
        """The first seed of `beside` violates that property."""
        scenario = RecoveryScenario(beside, parts=mutant(*edit))
        error = self.assertRaises(PropertyViolated, scenario.run, 0)
        self.assertEqual(error.property, violated)

    def test_does_not_ask(self) -> None:
        """The copy starts at once."""
        self.assert_caught("copy started", _CHECK, "await self._find(data)", "None")

    def test_forgets(self) -> None:
        """The copy asks in each turn, and starts when the original reboots."""
        old = "self._found_at is None and is_due and self._asked_for != (child, data)"
        self.assert_caught("copy started", _CHECK, old, "is_due")

    def test_gossips(self) -> None:
        """The copy claims the original's name in the ring."""
        old = "observation.member_elsewhere is not None and before is None"
        self.assert_caught("copy gossips", "cluster.announcement", old, "False")
