"""
Tries many seeds or mutants, one after another or, in the long run, on all cores.

Note [A process for some dozens]
--------------------------------
Simulations leave many reference cycles behind, and a seed may crash its process. So
each process tries only some dozens of cases, and is followed by another. If a process
ends too early, the case that it was trying has failed, and the next process tries the
rest.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import partial
from multiprocessing import get_context
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from typing import Protocol, cast

from attrs import define

from simulation.swim.simulation import PropertyViolated
from tests.options import CORES, LONG, ROUNDS, examples

__all__ = [
    "SeedScenario",
    "failing_seeds",
    "failures",
    "failures_on_cores",
    "not_noticed_by",
    "noticed_by",
    "sample",
    "some_seeds",
    "story_of",
]


MOST = 32
"""Cases for each process."""

SHARES = 4
"""
At least so many processes for each core, so that no core idles for long at the end.
"""

type Attempt[T] = Callable[[T], str | None]
"""Tries a case and describes its failure; None: it succeeded."""


class SeedScenario(Protocol):
    """What each seed goes through."""

    def run(self, seed: int) -> object:
        """
        Run it with one seed.

        :raises PropertyViolated: an invariant was violated.
        """


def some_seeds(short: int, long: int) -> range:
    """So many seeds. With ``E2D_LONG=10`` they are ten times those of the long run."""
    return range(long * ROUNDS if LONG else examples(short))


def sample[T](cases: Collection[T]) -> list[T]:
    """All cases, or in the quick run the first few."""
    return list(cases)[: examples(len(cases))]


def failing_seeds(scenario: SeedScenario, seeds: Iterable[int]) -> list[str]:
    """The descriptions of all seeds that fail."""
    return failures(
        partial(story_of, scenario), {f"seed {seed}": seed for seed in seeds}
    )


def failures[T](attempt: Attempt[T], cases: Mapping[str, T]) -> list[str]:
    """
    The descriptions of all cases that fail.

    :param attempt: tries one case. In the long run it and the cases are sent to other
        processes.
    :param cases: by names for people.
    """
    if LONG:
        return failures_on_cores(attempt, cases, CORES)
    told = ((name, attempt(case)) for name, case in cases.items())
    return [f"{name}: {story}" for name, story in told if story is not None]


def failures_on_cores[T](
    attempt: Attempt[T], cases: Mapping[str, T], cores: int
) -> list[str]:
    """See Note [A process for some dozens]."""
    waiting = deque(_shares(cases, cores))
    running: dict[Connection, _Run[T]] = {}
    failed: list[str] = []
    while waiting or running:
        while waiting and len(running) < cores:
            run = _Run.begin(attempt, waiting.popleft())
            running[run.stories] = run
        for ready in wait(list(running)):
            stories = cast("Connection", ready)
            run = running[stories]
            try:
                failed.extend(run.hear())
            except (EOFError, OSError):
                del running[stories]
                failed.extend(run.end())
                if run.cases:
                    waiting.append(run.cases)
    return failed


def _shares[T](cases: Mapping[str, T], cores: int) -> Iterator[deque[tuple[str, T]]]:
    listed = list(cases.items())
    share = max(1, min(MOST, len(listed) // (SHARES * cores)))
    for first in range(0, len(listed), share):
        yield deque(listed[first : first + share])


def noticed_by(
    scenario: SeedScenario, seeds: int, first: int = 0
) -> tuple[str, int] | None:
    """
    The invariant that is violated first, and its seed counted from 1; None: none is.

    :param first: the seed to begin with; the lower ones are tried last.
    """
    for seed in (*range(first, seeds), *range(first)):
        try:
            scenario.run(seed)
        except PropertyViolated as violation:
            return violation.property, seed + 1
    return None


def not_noticed_by(
    scenario: SeedScenario, seeds: int, properties: Collection[str], first: int = 0
) -> str | None:
    """
    Why none of these invariants is violated first within so many seeds; None: one is.
    """
    found = noticed_by(scenario, seeds, first)
    if found is None:
        return "nothing notices it"
    return None if found[0] in properties else f"it is {found[0]} that notices it"


def story_of(scenario: SeedScenario, seed: int) -> str | None:
    """The description of a seed that fails; None: it does not."""
    try:
        scenario.run(seed)
    except PropertyViolated as violation:
        return str(violation)
    return None


@define(eq=False)
class _Run[T]:
    """
    A process, and the cases that it still has to try.

    :ivar stories: receives one description for each case, in order.
    """

    process: BaseProcess
    stories: Connection
    cases: deque[tuple[str, T]]

    @classmethod
    def begin(cls, attempt: Attempt[T], cases: deque[tuple[str, T]]) -> _Run[T]:
        """Start a process that tries some cases."""
        context = get_context("spawn")
        stories, told = context.Pipe(duplex=False)
        arguments = (attempt, [case for _, case in cases], told)
        process = context.Process(target=_try, args=arguments, daemon=True)
        process.start()
        told.close()
        return cls(process, stories, cases)

    def hear(self) -> Iterable[str]:
        """
        The description of the next case, if it failed.

        :raises EOFError: the process has ended; `OSError` if it ended within a message.
        """
        story: str | None = self.stories.recv()
        name, _ = self.cases.popleft()
        return () if story is None else (f"{name}: {story}",)

    def end(self) -> Iterable[str]:
        """Wait until the process has ended. The case that it was trying has failed."""
        self.stories.close()
        self.process.join()
        code = self.process.exitcode
        self.process.close()
        if not self.cases:
            return ()
        name, _ = self.cases.popleft()
        return (f"{name}: its process ended with {code}",)


def _try[T](attempt: Attempt[T], cases: Iterable[T], told: Connection) -> None:
    for case in cases:
        told.send(attempt(case))
