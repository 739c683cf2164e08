"""
Seeded rotations of the CA: late reports, aborts, partitions and a node that sleeps.

The decisions are the real ones. A node is its report, which is all on disk, and the
stage in which its etcd was started.
"""

from __future__ import annotations

from itertools import permutations, product
from random import Random

from e2d.cluster.trust.rotation import Rotation
from e2d.model.trust import RotationOrder, Stage, TrustReport

__all__ = ["RotationSimulation"]

OLD, NEW = "a" * 16, "b" * 16

_EVENTS = ("hear", "turn", "alone", "restart")

_TRUSTED = {
    Stage.OLD: {OLD},
    Stage.TRUST: {OLD, NEW},
    Stage.ISSUE: {OLD, NEW},
    Stage.DROP: {NEW},
}


class RotationSimulation:
    """
    One run.

    :param rules: `Rotation`, or a mutant of it.
    """

    def __init__(self, seed: int, rules: type[Rotation] = Rotation) -> None:
        self._random, self._rules, self._now = Random(seed), rules, 0
        names = [f"n{each}" for each in range(self._random.choice([3, 4]))]
        self._awake = names[:3]
        self._files = dict.fromkeys(names, Stage.OLD)
        self._started = dict(self._files)
        self._orders: dict[str, RotationOrder | None] = dict.fromkeys(names)
        self._lacks_files = {self._random.choice(names)}
        self._heard = {pair: self._report(pair[1]) for pair in permutations(names, 2)}

    def run(self) -> Stage:
        """
        Run it, and return the stage in which all nodes end.

        :raises AssertionError: two nodes refuse each other, or they do not all arrive.
        """
        for _ in range(600):
            if self._random.random() < 1 / 4:
                self._command()
            if self._random.random() < 1 / 50:
                self._lacks_files.clear()
            (event,) = self._random.choices(_EVENTS, [8, 5, 1, 1])
            self._event(event, *self._random.sample(self._awake, 2))
            self._check()
        self._lacks_files.clear()
        for awake in (self._awake, list(self._files)):
            self._awake = awake
            for _, pair, event in product(range(8), permutations(awake, 2), _EVENTS):
                self._event(event, *pair)
        goal = max(filter(None, self._orders.values())).goal
        assert not any(self._view(name).waits_for() for name in self._awake)
        self._check()
        return goal

    def _report(self, name: str) -> TrustReport:
        stage, order = self._files[name], self._orders[name]
        return TrustReport(
            issuer=NEW if stage >= Stage.ISSUE else OLD,
            order=order,
            stage=None if order is None else stage,
            loaded=_TRUSTED[stage] == _TRUSTED[self._started[name]],
            problem="no files" if order and name in self._lacks_files else None,
        )

    def _view(self, name: str, *, quorum: bool = True) -> Rotation:
        others = {each: self._heard[name, each] for each in self._awake if each != name}
        return self._rules(
            name=name,
            own=self._report(name),
            others=others if quorum else {},
            quorum=quorum,
        )

    def _command(self) -> None:
        name = self._random.choice(self._awake)
        (goal,) = self._random.choices(list(Stage), [1, 8, 8, 4])
        self._now += 1
        order = self._view(name).command(goal, NEW, self._now)
        if isinstance(order, RotationOrder):
            self._orders[name] = order

    def _event(self, event: str, name: str, other: str) -> None:
        if event == "hear":
            self._heard[name, other] = self._report(other)
        elif event == "restart":
            self._started[name] = self._files[name]
        else:
            view = self._view(name, quorum=event == "turn")
            self._orders[name] = view.newest_order()
            stage = view.next_stage()
            if stage is not None and self._orders[name] == view.own.order:
                self._files[name] = stage

    def _check(self) -> None:
        for name, other in permutations(self._awake, 2):
            trusted = _TRUSTED[self._files[name]] & _TRUSTED[self._started[name]]
            assert self._report(other).issuer in trusted, f"{name} refuses {other}"
            assert other not in self._lacks_files or self._files[name] is Stage.OLD
