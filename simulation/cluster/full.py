"""Simulated clusters whose databases are fragmented or full, and what people do."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from attrs import evolve

from twisted.internet.defer import Deferred

from e2d.cluster.restarts.record import RestartRecord
from e2d.interfaces import ClusterChangeRefused, Delete, Put
from e2d.model.maintenance import DefragMode
from simulation.cluster.daemon import Host
from simulation.cluster.fault_injector import FaultInjector
from simulation.cluster.invariants import ClusterInvariants
from simulation.cluster.maintenance import MaintenanceInvariants, node_of
from simulation.cluster.parts import REAL_PARTS, DaemonParts
from simulation.cluster.ring import MakeRing, instant_ring
from simulation.cluster.scenario import unconverged
from simulation.cluster.simulation import PATIENCE, ClusterSimulation, keys_of
from simulation.etcd.member import FakeEtcd
from simulation.etcd.store import Store, value_of_size
from simulation.etcd.streams import FakeByteSource
from simulation.swim.simulation import PropertyViolated

__all__ = ["AIMED", "FAULTS", "LIVE", "LOSSES", "MB", "QUOTA", "FullCluster"]

MB = 1_000_000
QUOTA = 1000 * MB
LIVE = 200 * MB

SPEEDS = (200 * MB, 50 * MB, 10 * MB)
"""Of disks, in bytes a second: a defragmentation takes 1, 4 or 20 seconds."""

PATIENCE_SECONDS = 900.0
"""A defragmentation that has failed is tried again after five minutes."""

FAULTS = (
    *("kill_e2d", "kill_e2d", "freeze_e2d", "freeze_e2d", "kill_etcd", "kill_machine"),
    *("slow_requests", "lose_answers", "delay_requests", "cut_link", "pause_node"),
)
AIMED = ("ambush", "ambush", "ambush", "slow_requests", "delay_requests")
LOSSES = ("replace_machine", "ambush", "slow_requests")


class FullCluster:
    """
    A cluster that serves `LIVE` bytes, with all invariants watched.

    :param make_ring: reports are stale and overtake each other in the real ring only.
    """

    def __init__(
        self,
        seed: int,
        size: int,
        parts: DaemonParts = REAL_PARTS,
        *,
        mode: DefragMode = DefragMode.AUTO,
        spares: int = 0,
        make_ring: MakeRing = instant_ring,
    ) -> None:
        simulation = self.simulation = ClusterSimulation(
            seed=seed,
            size=size,
            parts=parts,
            policy=evolve(PATIENCE, defrag=mode, spares=spares),
            make_ring=make_ring,
            maintained=True,
        )
        self.hosts, self.run = simulation.hosts, simulation.run
        self.random, self.world = simulation.random, simulation.world
        self.world.defrag_bytes_per_second = self.random.choice(SPEEDS)
        for _ in range(spares):
            simulation.add_host(named=self.hosts[0].named)
        self._safety = ClusterInvariants(simulation)
        self._safety.watch()
        self.checks = MaintenanceInvariants(simulation)
        self._told: list[str] = []
        self.set_quota(QUOTA)
        for host in self.hosts:
            simulation.start(host)
        self.until("no cluster", lambda: unconverged(simulation) is None)
        (self.consensus,) = self.world.clusters.values()
        self.until("no spare", lambda: len(self.consensus.nodes) == len(self.hosts))
        self.run(6.0)
        self.checks.watch()
        self.put(b"live", LIVE)

    # -- users ----------------------------------------------------------------------

    def put(self, key: bytes, size_bytes: int) -> None:
        """Write a large value."""
        value = value_of_size(size_bytes)
        self.consensus.write(self.leader(), lambda store: store.put(Put(key, value)))
        self.checks.kept[key] = value

    def delete(self, key: bytes) -> None:
        """Delete it."""
        self.consensus.append(self.leader(), lambda r: r.store.delete(Delete(key)))
        del self.checks.kept[key]

    def fragment(self) -> None:
        """Leave most of each file unused."""
        self.put(b"history", 2 * LIVE)
        self.delete(b"history")
        self.compact()

    def compact(self) -> None:
        """Delete all history."""
        self.consensus.append(
            self.leader(), lambda r: r.store.compact(r.store.revision)
        )

    def overflow(self) -> None:
        """Exceed the quota with history."""
        self.put(b"history", QUOTA - LIVE + MB)
        self.delete(b"history")

    def stream_snapshot(self, host: Host, seconds: float) -> None:
        """Read a snapshot for so long, if the member is not away."""
        daemon, process = host.daemon, host.machine.process
        if not (daemon and process and process.node) or host in self.checks.away:
            return
        if not daemon.defragmenter.busy:
            stream = FakeByteSource(process.node, b"")
            close = partial(process.node.streams.discard, stream)
            self.simulation.after(seconds, close)

    # -- operators ------------------------------------------------------------------

    def set_quota(self, quota_bytes: int) -> None:
        """Change the configuration of all nodes."""
        for host in self.hosts:
            host.machine.quota_bytes = quota_bytes

    def command(self, call: Coroutine[Any, Any, object]) -> list[object]:
        """Run a command of e2d. The list gets its result, unless it is refused."""
        results: list[object] = []

        async def run() -> None:
            with suppress(ClusterChangeRefused):
                results.append(await call)

        Deferred.fromCoroutine(run())  # type: ignore[unused-awaitable]
        return results

    def disarm(self) -> None:
        """``etcdctl alarm disarm``."""
        self.consensus.append(self.leader(), lambda replica: replica.alarms.clear())

    # -- time -----------------------------------------------------------------------

    def faults(self, seconds: float, faults: Sequence[str] = FAULTS) -> None:
        """Inject faults for so long, and repair everything."""
        injector = FaultInjector(self.simulation, self._safety, 0.12, faults=faults)
        self._told = injector.told
        injector.run(seconds)

    def until(
        self,
        otherwise: str,
        holds: Callable[[], object],
        seconds: float = PATIENCE_SECONDS,
    ) -> None:
        """
        Let time pass until something holds.

        :raises PropertyViolated: it does not in time; with this name.
        """
        end = self.simulation.now + seconds
        while not holds():
            if self.simulation.now >= end:
                raise PropertyViolated(otherwise, f"seed {self.simulation.seed}")
            self.run(0.25)

    def settle(self) -> None:
        """Let time pass until the cluster is healthy and writable, without a lock."""
        self.until("not writable", lambda: not self.leader().replica.alarms)
        self.until("a lock is left", self._is_idle)
        self.until("not healthy", lambda: unconverged(self.simulation) is None)

    def _is_idle(self) -> bool:
        """Whether there is neither a lock nor an order, in etcd or in a report."""
        seen = (e.daemon and e.daemon.loop.last_situation() for e in self.hosts)
        voters = (each.observation for each in seen if each and each.membership)
        record = self.record()
        reported = any(each.reported_restart for each in voters)
        return not (record.holder or record.due or reported)

    # -- results --------------------------------------------------------------------

    def leader(self) -> FakeEtcd:
        """The leader, once it has quorum."""
        consensus = self.consensus
        self.until(
            "no leader", lambda: any(map(consensus.commits, consensus.leaders()))
        )
        return consensus.leaders()[-1]

    def record(self) -> RestartRecord:
        """The restart record that is stored in etcd."""
        voters = self.leader().replica.member_list.voters()
        keys = keys_of(self.consensus)
        assert keys is not None
        return keys.restart.among({each.member_id for each in voters})

    def stores(self) -> list[Store]:
        """Those on the disks."""
        return [node.replica.store for node in map(node_of, self.hosts) if node]

    def is_defragmented(self) -> bool:
        """Whether no file has much unused."""
        return all(e.file_bytes - e.in_use_bytes < MB for e in self.stores())

    def story(self) -> str:
        """The faults and the last log lines, to be printed with a failure."""
        lines = (each.strip() for each in (*self._told, *self.simulation.lines))
        return "\n".join(sorted(lines, key=lambda line: float(line.split()[0])))
