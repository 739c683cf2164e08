"""Rings of many peers with random faults; a failure prints the seed that repeats it."""

from __future__ import annotations

from collections.abc import Iterable

from twisted.trial.unittest import SynchronousTestCase

from e2d.swim.effects import Event
from simulation.swim.faults import FaultInjector
from simulation.swim.scenario import RingScenario
from simulation.swim.simulation import SimulatedHost, SwimSimulation, Watch
from tests.options import thorough
from tests.simulation.trying import SeedScenario, failing_seeds, some_seeds


class Trace(Watch):
    """Records all news."""

    def __init__(self) -> None:
        self.lines: list[str] = []

    def told(self, host: SimulatedHost, news: Event, now: float) -> None:
        """Record it."""
        self.lines.append(f"{now} {host.name!r} {news}")


def trace(seed: int) -> list[str]:
    """The events of a small ring with many faults."""
    simulation, kept = SwimSimulation(seed=seed, size=4), Trace()
    simulation.watches.append(kept)
    for host in list(simulation.hosts):
        simulation.start(host, simulation.seeds())
    FaultInjector(simulation, 0.3).run(60.0)
    return kept.lines


class SimulationTests(SynchronousTestCase):
    """`SwimSimulation` itself."""

    def test_the_same_seed_is_the_same_run(self) -> None:
        """The same seed gives the same run, so that failures can be repeated."""
        self.assertEqual(trace(7), trace(7))
        self.assertNotEqual(trace(7), trace(8))

    def test_a_ring_that_never_rejoins_is_told(self) -> None:
        """
        Without further joins a long partition is never healed, and that is noticed.
        """
        simulation = SwimSimulation(seed=1, size=4)
        for host in list(simulation.hosts):
            simulation.start(host, simulation.seeds())
        simulation.run(10.0)
        simulation.network.partition([[0, 1]])
        simulation.run(120.0)
        simulation.network.heal()
        first, last = simulation.hosts[0], simulation.hosts[3]
        assert first.swim is not None
        self.assertIsNone(first.swim.peer(last.name))
        simulation.run(45.0)
        self.assertIsNotNone(first.swim.peer(last.name))


class SeedTests(SynchronousTestCase):
    """No invariant is violated, and each ring recovers within its limits."""

    timeout = 7200.0

    def none_fails(self, scenario: SeedScenario, seeds: Iterable[int]) -> None:
        """Print all failures."""
        stories = failing_seeds(scenario, seeds)
        if stories:
            # Not as a difference of lists: that is cut short.
            self.fail("\n\n".join(stories))

    def test_five_nodes(self) -> None:
        """The usual cluster, faults for two minutes."""
        self.none_fails(RingScenario(size=5), some_seeds(40, 500))

    def test_three_nodes_in_a_heavy_storm(self) -> None:
        """A fault every two seconds."""
        self.none_fails(RingScenario(size=3, fault_rate=0.5), some_seeds(20, 500))

    @thorough
    def test_thirty_nodes(self) -> None:
        """A larger ring, in which not every peer is told everything at once."""
        self.none_fails(RingScenario(size=30, fault_rate=0.4), some_seeds(1, 20))

    def test_two_hundred_nodes(self) -> None:
        """More nodes than any user has."""
        scenario = RingScenario(size=200, fault_seconds=90.0, fault_rate=1.0)
        self.none_fails(scenario, some_seeds(0, 2))
