"""A cluster reports its clone within a minute. The other side is only its heartbeat."""

from __future__ import annotations

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.manifest import decode_heartbeat, encode_heartbeat, heartbeat_path
from e2d.archive.names import ClusterFolder
from simulation.recovery.run import RecoveryRun
from simulation.recovery.scenarios import HOURLY, RecoveryScenario
from tests.options import slow, thorough
from tests.simulation.damaged import Damaged
from tests.simulation.trying import some_seeds

ANSWER_SECONDS = 45.0
"""The origin writes a heartbeat within this time, from which the clone learns of it."""


def settled(run: RecoveryRun) -> Damaged:
    """A cluster that looks at its store as rarely as it ever does."""
    run.form()
    run.simulation.run(100.0)
    run.wait(60.0)
    return Damaged(run, run.store.backups()[-1].folder)


def beat(cluster: Damaged, folder: ClusterFolder) -> None:
    """Let the other side write a heartbeat, which is ahead of this cluster."""
    content, own = cluster.run.store.truth.content, cluster.own
    last = decode_heartbeat(content[heartbeat_path(own)], own, ())
    nonce = cluster.run.random.randbytes(4).hex()
    other = evolve(last, folder=folder, beat=nonce, raft_term=last.raft_term + 9)
    content[heartbeat_path(folder)] = encode_heartbeat(other, None)


def expect_reported(cluster: Damaged) -> None:
    """Each node says it."""
    codes = {each.daemon.view.report().plan.code for each in cluster.run.hosts}
    cluster.expect("the codes", codes, {"E2D-H26"})


def origin(run: RecoveryRun) -> None:
    """The next generation appears in the store."""
    cluster, content = settled(run), run.store.truth.content
    clone, path = evolve(cluster.own, generation=2), heartbeat_path(cluster.own)
    before = content[path]
    beat(cluster, clone)
    run.simulation.run(ANSWER_SECONDS)
    expect_reported(cluster)
    cluster.expect("a new heartbeat", content[path] != before, wanted=True)
    del content[heartbeat_path(clone)]


def clone(run: RecoveryRun) -> None:
    """The cluster starts and takes a new generation, and the origin answers late."""
    cluster, content = settled(run), run.store.truth.content
    hosts, path = run.hosts, heartbeat_path(cluster.own)
    run.switch_off(hosts)
    last = decode_heartbeat(content[path], cluster.own, ())
    content[path] = encode_heartbeat(evolve(last, is_shared=True), None)
    run.switch_on(hosts)
    run.until(run.is_whole)
    run.simulation.run(ANSWER_SECONDS)
    before = content[path]
    beat(cluster, cluster.own)
    run.simulation.run(60.0 - ANSWER_SECONDS)
    expect_reported(cluster)
    content[path] = before


class CloneTests(SynchronousTestCase):
    """With the default intervals."""

    @slow
    def test_origin(self) -> None:
        """See `origin`."""
        for seed in some_seeds(3, 10):
            RecoveryScenario(origin, HOURLY).run(seed)

    @thorough
    def test_clone(self) -> None:
        """See `clone`."""
        for seed in some_seeds(3, 10):
            RecoveryScenario(clone, HOURLY).run(seed)
