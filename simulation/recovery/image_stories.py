"""Stories of disks that are older than the store: rolled back, or only switched off."""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve

from e2d.model import SurvivorSource, format_id
from e2d.model.codes import Code
from simulation.cluster.daemon import Host
from simulation.cluster.stores import StoreFault
from simulation.recovery.run import RECOVER, RecoveryRun
from simulation.recovery.stories import HEARD, LONG_ENOUGH, expect_backup, shared_store


def _write(run: RecoveryRun, host: Host, count: int = 5) -> None:
    for _ in range(count):
        run.until(lambda: run.simulation.world.put(host.name))


def _roll_back(run: RecoveryRun, hosts: Sequence[Host], seconds: float = HEARD) -> None:
    """Copy disks, write, and put the copies back after a power cut some time later."""
    world = run.simulation.world
    images = [world.copy(host.name) for host in hosts]
    _write(run, run.hosts[0], 20)
    run.simulation.run(seconds)
    run.switch_off(run.hosts)
    for host, image in zip(hosts, images, strict=True):
        assert image is not None
        run.simulation.told(host, "** is rolled back")
        world.set_back(host.name, image)
        run.checks.forget_disk(host.machine.mount.disk)


def _code(host: Host) -> str | None:
    return host.daemon.view.report().plan.code if host.daemon else None


def _expect_halt(run: RecoveryRun, hosts: Sequence[Host]) -> None:
    run.simulation.run(0.1)
    if run.within(LONG_ENOUGH, lambda: run.checks.is_open, None):
        run.checks.violated("old data", "clients are served")
    if {_code(host) for host in hosts} != {Code.ROLLED_BACK.value}:
        run.checks.violated("untold", "a node that is behind does not halt")


def all_rolled_back(run: RecoveryRun) -> None:
    """All disks come back from images. An operator takes the backup or the disks."""
    hosts = run.form()
    _roll_back(run, hosts)
    run.switch_on(hosts)
    _expect_halt(run, hosts)
    if run.simulation.seed % 2 == 0:
        run.command(hosts[0])
        expect_backup(run)
        return
    run.command(hosts[0], evolve(RECOVER, keep=format_id(run.checks.opened[0])))
    run.until(lambda: run.checks.committed)
    (proposal,) = run.checks.committed.values()
    if not isinstance(proposal.source, SurvivorSource):
        run.checks.violated("unwanted", f"{proposal.source} was restored")


def after_the_heartbeat(run: RecoveryRun) -> None:
    """Only the change log has the writes that the image lacks."""
    hosts = run.form()
    run.simulation.run(HEARD)
    store, names = shared_store(run), []
    store.watches.append(lambda _machine, name, _content: names.append(name))
    run.until(lambda: any(name.endswith("head.json") for name in names), None)
    _roll_back(run, hosts, 3.0)
    run.switch_on(hosts)
    _expect_halt(run, hosts)
    run.command(hosts[0])
    expect_backup(run)


def majority_rolled_back(run: RecoveryRun) -> None:
    """The one good disk comes last, and does not let the others outvote it."""
    good, *old = run.form()
    _roll_back(run, old)
    run.switch_on(old)
    _expect_halt(run, old)
    run.switch_on([good])
    _expect_halt(run, old)
    run.command(old[0])


def one_without_store(run: RecoveryRun) -> None:
    """One rolled-back node cannot read the store, and starts its etcd."""
    blind, second, _third = hosts = run.form()
    _roll_back(run, hosts)
    shared_store(run).cut_off.add(blind.name)
    run.switch_on([blind])
    run.simulation.run(HEARD)
    run.switch_on([second])
    _expect_halt(run, [second])
    shared_store(run).cut_off.clear()
    run.switch_on(hosts)
    _expect_halt(run, hosts)
    run.command(blind)
    expect_backup(run)


def power_cut(run: RecoveryRun) -> None:
    """All machines lose power during writes, and any majority of them comes back."""
    hosts = run.form()
    _write(run, hosts[0])
    run.wait(15.0)
    run.switch_off(hosts)
    run.random.shuffle(hosts)
    _come_back(run, hosts[: len(hosts) // 2 + 1])
    run.switch_on(hosts)


def _come_back(run: RecoveryRun, hosts: Sequence[Host]) -> None:
    """Start machines, which must serve without a halt and without an operator."""
    run.switch_on(hosts)
    run.simulation.run(0.1)

    def serves() -> bool:
        if Code.ROLLED_BACK.value in map(_code, hosts):
            run.checks.violated("unwanted", "a disk that has lost nothing halts")
        return run.checks.is_open

    run.until(serves, None)


def _miss_writes(run: RecoveryRun) -> list[Host]:
    """Switch the first machine off, and let the others write."""
    hosts = run.form()
    run.switch_off(hosts[:1])
    _write(run, hosts[1])
    run.simulation.run(12.0)
    return hosts


def follower_first(run: RecoveryRun) -> None:
    """A follower that has missed writes boots first, and is needed for a quorum."""
    follower, *others = hosts = _miss_writes(run)
    run.switch_off(others)
    run.switch_on([follower])
    run.simulation.run(HEARD)
    _come_back(run, [follower, others[0]])
    run.switch_on(hosts)


def follower_without_gossip(run: RecoveryRun) -> None:
    """Such a follower reaches the others' etcd, but not their gossip."""
    follower, *others = _miss_writes(run)
    for other in others:
        run.simulation.close_port(other)
    run.switch_on([follower])
    run.until(lambda: follower.machine.process)
    run.simulation.heal()


def store_hangs(run: RecoveryRun) -> None:
    """A store that hangs after a power cut stops nobody."""
    hosts = run.form()
    run.switch_off(hosts)
    shared_store(run).set_fault(StoreFault.HANG)
    _come_back(run, hosts)
    shared_store(run).set_fault(None)
