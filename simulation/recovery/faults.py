"""
Random faults during a recovery.

Most steps of a recovery take milliseconds, and chance would seldom strike between two.
So faults also follow changes of a node's records and data, mostly on that very node.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from attrs import define, field

from simulation.cluster.daemon import Host
from simulation.cluster.stores import StoreFault
from simulation.recovery.run import RecoveryRun

__all__ = [
    "DISK_LOSSES",
    "KILLS",
    "LIES",
    "PARTITIONS",
    "Fault",
    "RecoveryFaults",
    "Undo",
]

type Undo = Callable[[], None]
type Fault = Callable[[RecoveryRun, Host], Undo]
"""Strikes a host, and returns what ends the fault."""

SECONDS = 100.0
"""For how long faults go on after a story has been told."""

MOST = 6
"""Faults in a run."""

_BETWEEN_SECONDS = 40.0
_LASTING_SECONDS = (1.0, 15.0, 120.0)
_AFTER_A_CHANGE = 0.15


def _kill_e2d(run: RecoveryRun, host: Host) -> Undo:
    run.simulation.kill(host)
    return lambda: run.simulation.start(host)


def _kill_etcd(run: RecoveryRun, host: Host) -> Undo:
    run.simulation.world.kill(host.name)
    return lambda: None


def _kill_machine(run: RecoveryRun, host: Host) -> Undo:
    undo = _kill_e2d(run, host)
    run.simulation.world.kill(host.name)
    return undo


def _freeze_e2d(run: RecoveryRun, host: Host) -> Undo:
    run.simulation.pause(host)
    return lambda: run.simulation.resume(host)


def _replace_machine(run: RecoveryRun, host: Host) -> Undo:
    undo = _kill_machine(run, host)
    run.simulation.world.replace_machine(host.name)
    return undo


def _replace_disk(run: RecoveryRun, host: Host) -> Undo:
    undo = _kill_machine(run, host)
    run.simulation.world.replace_disk(host.name)
    return undo


def _delete_data(run: RecoveryRun, host: Host) -> Undo:
    undo, disk = _kill_machine(run, host), host.machine.mount.disk
    run.checks.forget_data(disk)
    disk.lose_member()
    disk.restoring = None
    return undo


def _isolate(run: RecoveryRun, host: Host) -> Undo:
    hosts = run.simulation.hosts
    here = [host, run.random.choice(hosts)]
    run.split(here, [each for each in hosts if each not in here])
    return run.simulation.heal


def _break_store(run: RecoveryRun, host: Host) -> Undo:
    store = host.store
    assert store is not None
    store.set_fault(run.random.choice(list(StoreFault)))
    run.simulation.told(host, f"** {store.fault}")
    return lambda: store.set_fault(None)


KILLS = (_kill_e2d, _kill_etcd, _kill_machine, _freeze_e2d)
DISK_LOSSES = (_replace_machine, _replace_disk, _delete_data)
PARTITIONS = (_isolate,)
LIES = (_break_store,)


@define(eq=False)
class RecoveryFaults:
    """Injects some kinds of faults from `begin` to `end`."""

    _run: RecoveryRun
    _faults: Sequence[Fault]
    _left: int = field(default=0, init=False)
    _due: float = field(default=0.0, init=False)
    _seen: dict[Host, object] = field(factory=dict, init=False)
    _undos: list[Undo] = field(factory=list, init=False)

    def begin(self) -> None:
        """Strike from now on."""
        self._left = self._run.random.randint(1, MOST)
        self._draw_time()
        self._run.simulation.watches.append(self._look)

    def end(self) -> None:
        """Go on for a while, and then repair what can be repaired."""
        self._run.within(SECONDS, lambda: not (self._left or self._undos))
        self._left = 0
        for undo in tuple(self._undos):
            self._undo(undo)

    def _draw_time(self) -> None:
        pause = self._run.random.expovariate(1 / _BETWEEN_SECONDS)
        self._due = self._run.simulation.now + pause

    def _look(self) -> None:
        if not self._left:
            return
        random, hosts = self._run.random, self._run.hosts
        if hosts and self._run.simulation.now >= self._due:
            self._draw_time()
            self._strike(random.choice(hosts))
        for host in hosts:
            disk = host.machine.mount.disk
            state = (disk.recovery, disk.etcd, disk.restoring, host.machine.process)
            changed, self._seen[host] = self._seen.get(host, state) != state, state
            if changed and self._left and random.random() < _AFTER_A_CHANGE:
                self._strike(random.choice([host, random.choice(hosts)]))

    def _strike(self, host: Host) -> None:
        simulation, random = self._run.simulation, self._run.random
        fault = random.choice(self._faults)
        seconds = random.uniform(0.1, random.choice(_LASTING_SECONDS))
        simulation.told(host, f"** {fault.__name__} for {seconds:.1f} s")
        self._left -= 1
        undo = fault(self._run, host)
        self._undos.append(undo)
        simulation.after(seconds, lambda: self._undo(undo))

    def _undo(self, undo: Undo) -> None:
        if undo in self._undos:
            self._undos.remove(undo)
            undo()
