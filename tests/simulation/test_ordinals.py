"""An orchestrator resizes a simulated cluster of numbered nodes."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from simulation.cluster.daemon import Host
from simulation.recovery.run import RecoveryRun
from simulation.recovery.scenarios import STORED, RecoveryScenario
from simulation.swim.simulation import PropertyViolated
from tests.options import thorough
from tests.simulation.damaged import Damaged
from tests.simulation.recovery_mutants import changed_parts
from tests.simulation.trying import some_seeds

URLS = tuple(f"http://10.0.0.{ordinal + 1}:2380" for ordinal in range(9))
NUMBERED = evolve(STORED, numbered_urls=URLS, keep_seat=1800.0)
SIZE = "cluster.membership.size"


def expect_voters(run: RecoveryRun, size: int, seconds: float = 200.0) -> None:
    """The lowest ordinals become the only voters, and stay so."""
    (consensus,) = run.simulation.world.clusters.values()

    def reached() -> bool:
        if consensus.leader is None:
            return False
        listed = consensus.nodes[consensus.leader].replica.member_list
        urls = sorted(each.peer_urls[0] for each in listed.members())
        return urls == [*URLS[:size]] and len(listed.voters()) == size

    run.within(seconds, reached, 1.0)
    run.simulation.run(20.0)
    if not reached():
        run.checks.violated("identity", f"the voters are not the first {size}")


def stop(run: RecoveryRun, hosts: Sequence[Host]) -> None:
    """Stop nodes cleanly, all at once."""
    for host in hosts:
        run.simulation.stop(host, lambda: None)
    run.until(lambda: all(host.daemon is None for host in hosts), 1.0)
    run.switch_off(hosts)


def roll(run: RecoveryRun, hosts: Sequence[Host], size: int) -> None:
    """Restart nodes from the highest down, which changes no voter."""
    for host in reversed(hosts):
        stop(run, [host])
        run.switch_on([host])
        expect_voters(run, size, 20.0)


def grow(run: RecoveryRun, old: Sequence[Host], new: Sequence[Host]) -> None:
    """The new nodes vote before an old one has the new size."""
    run.resize(size := len(old) + len(new))
    run.switch_on(new)
    expect_voters(run, size)
    roll(run, old, size)


def by_command(run: RecoveryRun) -> None:
    """Two nodes come, leave by ``e2d scale``, and return."""
    old, new = run.form(), run.add(2)
    grow(run, old, new)
    assert run.store is not None
    assert old[0].daemon is not None
    cluster = Damaged(run, run.store.backups()[-1].folder)
    cluster.done(old[0].daemon.requests.scale(len(old), "uid 0"))
    expect_voters(run, len(old))
    run.resize(len(old))
    stop(run, new)
    roll(run, old, len(old))
    grow(run, old, new)


def unannounced(run: RecoveryRun) -> None:
    """Two voters are just stopped, and return with their old data."""
    hosts = run.form()
    run.resize(3)
    stop(run, hosts[2:])
    run.switch_on([hosts[2]])
    expect_voters(run, 3, 60.0)
    roll(run, hosts[:2], 3)
    grow(run, hosts[:3], hosts[3:])


@thorough
class OrdinalTests(SynchronousTestCase):
    """Each story holds, and fails without the rule that it is about."""

    def check(
        self,
        story: Callable[[RecoveryRun], None],
        size: int,
        *mutants: tuple[str, str, str],
    ) -> None:
        """Run a story as e2d is, and then with each edit."""
        scenario = RecoveryScenario(story, policy=NUMBERED, size=size)
        for seed in some_seeds(1, 10):
            scenario.run(seed)
        for edit in mutants:
            mutant = evolve(scenario, parts=changed_parts(edit[1], (edit,)))
            violation = self.assertRaises(PropertyViolated, mutant.run, 1)
            self.assertEqual(violation.property, "identity")

    def test_three_and_five(self) -> None:
        """See `by_command`."""
        self.check(by_command, 3, (SIZE, "runs_exactly(declared, membership)", "False"))

    def test_one_and_three(self) -> None:
        """See `by_command`."""
        self.check(by_command, 1)

    def test_unannounced(self) -> None:
        """See `unannounced`."""
        self.check(unannounced, 5, (SIZE, "declared_size(membership)", "None"))
