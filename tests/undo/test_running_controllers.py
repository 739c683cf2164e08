"""Tests of `e2d.undo.kubernetes.writing` and its order, among simulated controllers."""

from twisted.trial.unittest import SynchronousTestCase

from e2d.undo.kubernetes import order, writing
from tests.options import LONG, QUICK, slow, thorough
from tests.simulation.changed import load_changed
from tests.undo.controllers import Story

SEEDS = range(3000 if LONG else 9 if QUICK else 90)
MODULES = [f"undo.kubernetes.{name}" for name in ("order", "transactions", "writing")]


class SimulationTests(SynchronousTestCase):
    """With lost answers, small transactions, slow operators and interrupts."""

    @slow
    def test_seeds(self) -> None:
        """All objects keep their UIDs, and one pod at a time has the volume."""
        for seed in SEEDS:
            try:
                Story((order, writing), seed).run()
            except AssertionError as error:
                self.fail(f"seed {seed}: {error}")

    def caught(self, finding, module, old, new) -> None:
        """Some seed has this finding if a piece of the code is replaced."""
        change = (f"undo.kubernetes.{module}", old, new)
        code = load_changed(self.id(), MODULES, [change], MODULES)
        for seed in SEEDS:
            try:
                Story((code[MODULES[0]], code[MODULES[2]]), seed).run()
            except AssertionError as error:
                if str(error).startswith(finding):
                    return
        self.fail("the mutant has survived")

    @thorough
    def test_mutant_without_groups(self) -> None:
        """It writes an owner apart from its dependants."""
        self.caught("not restored", "order", "self._bonds(late):", "():")

    @thorough
    def test_mutant_claims_last(self) -> None:
        """Its StatefulSet creates an empty claim."""
        self.caught("not restored", "order", "), Rank.VOLUME)", "), Rank.WEBHOOK)")

    @thorough
    def test_mutant_does_not_wait(self) -> None:
        """It starts a pod beside one that is stopping."""
        self.caught("shared", "writing", "if pod.node", "if False")

    @thorough
    def test_mutant_keeps_workloads(self) -> None:
        """Its ReplicaSet waits for a pod that the namespace refused."""
        self.caught("no pod", "writing", "if is_running and", "if")

    @thorough
    def test_mutant_writes_once(self) -> None:
        """It forgets a deletion that is in progress."""
        self.caught("not restored", "writing", "_PASSES = 12", "_PASSES = 0")

    @thorough
    def test_mutant_puts_in_place(self) -> None:
        """It replaces an object by one put."""
        self.caught("put in place", "transactions", "if replaced:", "if False:")

    @thorough
    def test_mutant_deletes_blindly(self) -> None:
        """It takes any write for the work of Kubernetes."""
        old = "return is_automatic or"
        self.caught("lost a write", "transactions", old, "return True or")

    @thorough
    def test_mutant_without_trial(self) -> None:
        """It deletes an object for one that etcd refuses."""
        old = "(trial) is Fate.TOO_LARGE"
        self.caught("not restored", "transactions", old, "(trial) is None")
