"""Runs the machine for one seed, and shortens the moves of one that fails."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

from attrs import frozen

from twisted.logger import LogEvent, formatEvent, globalLogPublisher

from simulation.backups.moves import MOVES
from simulation.backups.oracle import Oracle, Violation
from simulation.backups.product import Parts
from simulation.backups.promises import Promises
from simulation.backups.world import World

__all__ = ["Outcome", "moves_of", "run", "shortened"]

_LENGTH = 12
_KINDS = 6

type Move = tuple[str, int]
"""A name of `MOVES`, and the seed of its choices and of the questions after it."""


@frozen
class Outcome:
    """The moves in words, and the first violation of each kind."""

    story: Sequence[str]
    violations: Sequence[Violation]

    @property
    def kinds(self) -> list[str]:
        """Those of the violations."""
        return [each.kind for each in self.violations]

    def __str__(self) -> str:
        """One line for each move and violation."""
        found = (f"{each.kind}: {each.words}" for each in self.violations)
        return "\n".join([*self.story, *found])


def moves_of(
    seed: int, kinds: Sequence[str] = (), known: int = len(MOVES)
) -> list[Move]:
    """
    Each seed has only some kinds of moves, so that those meet each other often.

    :param known: only so many of the first kinds are chosen from.
    """
    random = Random(seed)
    names = ["write", "wait", *(kinds or random.sample(list(MOVES)[2:known], _KINDS))]
    chosen = random.choices(names, [MOVES[each][0] for each in names], k=_LENGTH)
    return [(each, random.getrandbits(32)) for each in chosen]


def run(
    seed: int, moves: Sequence[Move] | None = None, parts: Parts | None = None
) -> Outcome:
    """Make the moves of a seed, or others, and check after each."""
    random = Random(seed)
    key = random.choice(["none", "passphrase", "passphrase", "secret"])
    world = World(parts or Parts(), random, [key])
    oracle, story = Oracle(world), [f"key: {key}"]
    promises = Promises(world, oracle)

    def observe(event: LogEvent) -> None:
        if "log_failure" in event:
            oracle.fail(
                "exception",
                f"{formatEvent(event)}\n{event['log_failure'].getTraceback()}",
            )

    globalLogPublisher.addObserver(observe)  # type: ignore[arg-type]
    try:
        world.wait(2.5)
        for name, choices in moves_of(seed) if moves is None else moves:
            world.take_image()
            began, own = world.now, Random(choices)
            story.append(f"{began:9.2f} {MOVES[name][1](world, own)}")
            world.wait(own.choice([0.01, 0.4, 1.3, 4.0]))
            oracle.check(own)
            promises.check(own)
        story.append(f"{world.now:9.2f} a quiet time")
        own = Random(seed)
        promises.settle(own)
        oracle.check(own)
        promises.check(own)
        for cluster in list(world.clusters):
            world.lose(cluster)
        world.wait(60)
    except BaseException as error:
        error.add_note("\n".join([f"seed {seed}", *story]))
        raise
    finally:
        globalLogPublisher.removeObserver(observe)  # type: ignore[arg-type]
    return Outcome(story, list(oracle.found.values()))


def shortened(seed: int, moves: Sequence[Move], kind: str) -> Outcome:
    """The run without each move that a kind of violation does not need."""
    needed = list(moves)
    for each in reversed(moves):
        fewer = [other for other in needed if other != each]
        if kind in run(seed, fewer).kinds:
            needed = fewer
    return run(seed, needed)
