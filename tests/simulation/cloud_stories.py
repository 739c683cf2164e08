"""Steps of stories in which a cloud ends instances, and a restore follows."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from attrs import evolve

from e2d.cluster.policy import Policy
from e2d.model import InstanceState
from simulation.cluster.cloud import Cloud
from simulation.cluster.daemon import Host
from simulation.cluster.simulation import PATIENCE
from simulation.recovery.run import RecoveryRun
from simulation.recovery.scenarios import HOURLY, RecoveryScenario

Story = Callable[[RecoveryRun, Cloud], None]

SHORT, SINGLE, THREE_MINUTES = (30, 35), (38, 42), (180, 185)
"""Seconds from the start of the new nodes to the commit."""


def terminate(run: RecoveryRun, cloud: Cloud, hosts: Sequence[Host]) -> None:
    """End instances. Their disks stay."""
    run.switch_off(hosts)
    for host in hosts:
        cloud.say(host, InstanceState.GONE)


def _tell(story: Story, run: RecoveryRun) -> None:
    cloud = run.simulation.cloud = Cloud()
    story(run, cloud)


def in_cloud(story: Story, policy: Policy = PATIENCE) -> RecoveryScenario:
    """A scenario in which ``evictAfter`` and ``keepSeat`` never end."""
    tell = partial(_tell, story)
    return RecoveryScenario(tell, evolve(policy, evict_after=9e3, keep_seat=9e3))


def start_at_once(run, hosts):
    """Without the random delay of a machine."""
    for host in hosts:
        host.gone = False
        run.simulation.start(host)


def expect_commit(run, earliest, latest):
    """The restore is committed within these seconds."""
    run.expect_no_restore(earliest - 2)
    if not run.within(latest - earliest + 2, lambda: run.checks.committed, 0.5):
        run.checks.violated("slow", f"no restore after {latest} s")


def form(run):
    """A cluster whose heartbeat tells of its change log."""
    hosts = run.form()
    run.simulation.run(15.0)
    return hosts


def logged(story, *arguments, policy=HOURLY, **changes):
    """A scenario with a change log."""
    scenario = in_cloud(partial(story, *arguments), policy)
    return evolve(scenario, **{"logs": True, **changes})
