"""
Faults of fake etcds: what can't go wrong, and what a check must notice.

Instead of e2d a loop of the test restarts etcd where it has data, and nowhere else.
With ``starts_empty`` it also starts a founder as new when it has no data. That is the
oldest way to lose acknowledged writes.
"""

from __future__ import annotations

from random import Random

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from e2d.model import Absent, ChildFailed
from simulation.etcd.server import WorldServer
from simulation.etcd.world import EtcdWorld
from tests.fakes.worlds import founding
from tests.options import examples, slow

NAMES = ("n1", "n2", "n3")


class FaultyCluster:
    """
    Three founders, and faults of their machines and links.

    :ivar written: how many writes were acknowledged.
    :ivar most: the greatest number of leaders with quorum at any time.
    """

    def __init__(self, seed: int, *, starts_empty: bool) -> None:
        self.clock = Clock()
        self.random = Random(seed)
        self.world = EtcdWorld(self.clock, Random(seed))
        self.starts_empty = starts_empty
        self.most = 0
        self.servers: dict[str, WorldServer] = {}
        for name in NAMES:
            self.world.add(name)
            self.servers[name] = self.world.server(name)
            self.start(name)
        self.pass_time(10)

    def start(self, name: str) -> None:
        """Start etcd."""
        done = Deferred.fromCoroutine(self.servers[name].start(founding(name, *NAMES)))
        assert done.called

    def pass_time(self, steps: int) -> None:
        """Start what is down, and let users write."""
        for _ in range(steps):
            self.clock.advance(0.5)
            self.world.put(self.random.choice(NAMES))
            self.most = max(self.most, len(self.world.serving_clusters()))
            for name in NAMES:
                state = self.servers[name].state()
                due = isinstance(state, ChildFailed) and (
                    state.retry_at <= self.clock.seconds()
                )
                if due or isinstance(state, Absent):
                    self.restart(name)

    def restart(self, name: str) -> None:
        """Start etcd again, if it has data or may start as new."""
        if self.starts_empty or self.world.machines[name].mount.disk.etcd is not None:
            self.start(name)

    def inject_fault(self) -> None:
        """Inject one random fault."""
        name = self.random.choice(NAMES)
        others = [other for other in NAMES if other != name]
        event = self.random.randrange(7)
        if event == 0:
            self.world.split([name], others)
        elif event == 1:
            self.world.heal()
        elif event == 2:
            self.world.pause(name)
        elif event == 3:
            self.world.resume(name)
        elif event == 4:
            self.world.cut(name, others[0])
        else:
            self.world.kill(name)

    def recover(self) -> None:
        """Repair everything that can be repaired."""
        self.world.heal()
        for name in NAMES:
            self.world.resume(name)
        self.pass_time(200)


def run_with_faults(seed: int, *, starts_empty: bool, disks: int) -> FaultyCluster:
    """
    Inject forty faults, and then wait for recovery.

    :param disks: how many of the three disks are lost meanwhile.
    """
    cluster = FaultyCluster(seed, starts_empty=starts_empty)
    losses = {cluster.random.randrange(40) for _ in range(disks)}
    victims = cluster.random.sample(NAMES, disks)
    for number in range(40):
        cluster.inject_fault()
        if number in losses and victims:
            cluster.world.replace_machine(victims.pop())
        cluster.pass_time(cluster.random.randrange(1, 8))
    cluster.recover()
    return cluster


class FaultTests(SynchronousTestCase):
    """Many seeds, from the first on."""

    @slow
    def test_nothing_is_lost(self) -> None:
        """
        If no disk is lost, no write is, and in the end all members have all writes.
        """
        for seed in range(examples(20)):
            cluster = run_with_faults(seed, starts_empty=False, disks=0)
            self.assertGreater(len(cluster.world.writes), 20)
            self.assertEqual(cluster.world.lost_writes(), ())
            self.assertEqual(cluster.most, 1)
            self.assertEqual(len(cluster.world.serving_clusters()), 1)
            last = cluster.world.writes[-1]
            self.assertEqual(cluster.world.holders(last), list(NAMES))

    def test_one_disk(self) -> None:
        """Nothing is lost with one disk whose member never comes back."""
        for seed in range(examples(20)):
            cluster = run_with_faults(seed, starts_empty=False, disks=1)
            self.assertEqual(cluster.world.lost_writes(), ())
            self.assertEqual(cluster.most, 1)
            self.assertEqual(len(cluster.world.serving_clusters()), 1)

    def test_started_as_new(self) -> None:
        """One lost disk is enough to lose writes if its founder is started as new."""
        clusters = (
            run_with_faults(seed, starts_empty=True, disks=1) for seed in range(100)
        )
        self.assertTrue(any(cluster.world.lost_writes() for cluster in clusters))

    def test_same_seed(self) -> None:
        """The same seed is the same run."""
        first, second = (
            run_with_faults(7, starts_empty=True, disks=1) for _ in range(2)
        )
        told = [
            [(write.key, write.index, write.at) for write in cluster.world.writes]
            for cluster in (first, second)
        ]
        self.assertEqual(told[0], told[1])
