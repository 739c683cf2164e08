"""
Empty machines start in another network, with a living cluster's addresses and store.

See Note [Twins] in `e2d.cluster.diagnosis.twins`, and Note [The store's clock] in
`e2d.cluster.recovery.watching`.
"""

from __future__ import annotations

from collections.abc import Sequence

from e2d.model.codes import Code
from simulation.cluster.daemon import Host
from simulation.cluster.stores import SimulatedStore, StoreFault
from simulation.recovery.run import RecoveryRun

NOTICED = 50.0
"""Seconds in which a twin sees two heartbeats, also after a pause of their writer."""

RECORDED = NOTICED + 150.0
"""Seconds in which it also records the order to stop, with the scenarios' interval."""

OUTAGE = 45.0
"""Seconds after which a heartbeat is old enough for a restore."""

LONGEST_WATCH = 70.0
"""Seconds in which the longest watch ends, with the scenarios' short interval."""

DAY = 86400.0


def _store(run: RecoveryRun) -> SimulatedStore:
    assert run.store is not None
    return run.store


def _start_twin(run: RecoveryRun, old: Sequence[Host]) -> list[Host]:
    twin = run.add(len(old))
    run.split(old, twin)
    for host, original in zip(twin, old, strict=True):
        run.simulation.move(host, original.place)
    for host in twin:
        run.simulation.start(host)
    return twin


def _expect_code(run: RecoveryRun, hosts: Sequence[Host], code: Code) -> None:
    for host in hosts:
        assert host.daemon is not None
        plan = host.daemon.view.report().plan
        if plan.code != code.value:
            run.checks.violated("untold", f"{host.name} says: {plan.reason}")


def _end(run: RecoveryRun, twin: Sequence[Host]) -> None:
    """The twin halts, and is switched off."""
    run.expect_no_restore(NOTICED)
    _expect_code(run, twin, Code.TWIN)
    run.switch_off(twin)
    run.simulation.heal()


def _pause(run: RecoveryRun, old: Sequence[Host], seconds: float) -> None:
    """Hold e2d, but not etcd."""
    for host in old:
        run.simulation.pause(host)
    run.expect_no_restore(seconds)
    for host in old:
        run.simulation.resume(host)


def _reboot(run: RecoveryRun, hosts: Sequence[Host], clock_step: float) -> None:
    run.switch_off(hosts)
    for host in hosts:
        host.wall += clock_step
    run.switch_on(hosts)


def _lose_store(run: RecoveryRun, hosts: Sequence[Host], seconds: float) -> None:
    _store(run).cut_off.update(host.name for host in hosts)
    run.expect_no_restore(seconds)
    _store(run).cut_off.clear()


def beside_a_pause(run: RecoveryRun) -> None:
    """The cluster's e2d is held for 15 seconds as the twin starts."""
    old = run.form()
    twin = _start_twin(run, old)
    _pause(run, old, 15.0)
    _end(run, twin)


def from_an_image(run: RecoveryRun) -> None:
    """The twin has an old copy of the disk, and an operator follows its first halt."""
    (original,) = run.form()
    image = run.simulation.world.copy(original.name)
    assert image is not None
    run.simulation.run(NOTICED)
    (twin,) = run.add(1)
    image.write_to(twin.machine.mount)
    run.split([original], [twin])
    run.simulation.move(twin, original.place)
    run.simulation.start(twin)
    run.simulation.run(1.0)
    _expect_code(run, [twin], Code.ROLLED_BACK)
    run.command(twin)
    run.expect_no_restore(NOTICED)
    _end(run, [twin])


def lies_in_wait(run: RecoveryRun) -> None:
    """The twin is forgotten and restarts, while the cluster loses its store."""
    old = run.form()
    twin = _start_twin(run, old)
    run.expect_no_restore(RECORDED)
    _store(run).cut_off.update(host.name for host in old)
    run.switch_off(twin)
    run.switch_on(twin)
    run.expect_no_restore(LONGEST_WATCH)
    _store(run).cut_off.clear()
    _end(run, twin)


def restarts_early(run: RecoveryRun) -> None:
    """The twin reboots just after its halt, and still waits for three minutes."""
    old = run.form()
    twin = _start_twin(run, old)
    run.expect_no_restore(NOTICED)
    _expect_code(run, twin, Code.TWIN)
    _reboot(run, twin, DAY)
    _lose_store(run, old, 160.0)
    _end(run, twin)


def is_interrupted(run: RecoveryRun) -> None:
    """Reboots and errors of the store never let the twin watch for long."""
    old = run.form()
    twin = _start_twin(run, old)
    for _ in range(2):
        run.expect_no_restore(NOTICED)
        _reboot(run, twin, -DAY)
        run.expect_no_restore(NOTICED)
        _lose_store(run, twin, 5.0)
    _lose_store(run, old, LONGEST_WATCH)
    _end(run, twin)


def sleeps(run: RecoveryRun) -> None:
    """The twin is switched off early, and returns when the cluster has no store."""
    old = run.form()
    twin = _start_twin(run, old)
    run.expect_no_restore(NOTICED)
    run.switch_off(twin)
    run.simulation.run(RECORDED)
    run.switch_on(twin)
    _lose_store(run, old, LONGEST_WATCH)
    _end(run, twin)


def takes_over(run: RecoveryRun) -> None:
    """An operator lets the twin replace the cluster. A later loss needs no operator."""
    old = run.form()
    twin = _start_twin(run, old)
    run.expect_no_restore(RECORDED)
    run.command(twin[0])
    run.expect_no_restore(10.0)
    run.switch_off(old)
    run.expect_no_restore(LONGEST_WATCH)
    run.command(twin[0])
    run.until(run.is_whole)
    run.replace(twin)
    run.until(lambda: len(run.checks.committed) > 1)


def replaces(run: RecoveryRun) -> None:
    """A deployment starts the new machines first, and then ends the old ones."""
    old = run.form()
    new = _start_twin(run, old)
    run.expect_no_restore(NOTICED)
    _expect_code(run, new, Code.TWIN)
    run.switch_off(old)
    run.until(lambda: run.checks.committed)


def replaces_after_reboot(run: RecoveryRun) -> None:
    """The new machines of a deployment reboot, and their clocks jump ahead."""
    old = run.form()
    new = _start_twin(run, old)
    run.expect_no_restore(NOTICED)
    _reboot(run, new, DAY)
    run.expect_no_restore(NOTICED)
    _expect_code(run, new, Code.TWIN)
    run.switch_off(old)
    run.until(run.is_whole)
    run.until(lambda: not any(each.machine.mount.disk.recovery.twin for each in new))


def joins_later(run: RecoveryRun) -> None:
    """A twin's node moves into the cluster's network, and later helps to restore it."""
    old = run.form()
    twin = _start_twin(run, old)
    run.expect_no_restore(RECORDED - NOTICED)
    _end(run, twin)
    for host in twin:
        run.simulation.move(host)
    run.switch_on(twin[:1])
    run.simulation.run(LONGEST_WATCH)
    run.replace(old)
    run.until(lambda: run.checks.committed)


def during_an_outage(run: RecoveryRun) -> None:
    """The twin sees the outage. The cluster's calls take 20 seconds longer to end."""
    old, store = run.form(), _store(run)
    store.set_fault(StoreFault.OUTAGE)
    store.cut_off.update(host.name for host in old)
    run.simulation.run(OUTAGE)
    twin = _start_twin(run, old)
    run.simulation.run(5.0)
    store.set_fault(None)
    run.expect_no_restore(20.0)
    store.cut_off.clear()
    _end(run, twin)


def after_an_outage(run: RecoveryRun) -> None:
    """The twin starts at the moment when the store is back, and sees no failure."""
    old, store = run.form(), _store(run)
    store.set_fault(StoreFault.OUTAGE)
    run.simulation.run(OUTAGE)
    run.wait(2.0)
    store.set_fault(None)
    _end(run, _start_twin(run, old))


def beside_a_silent_cluster(run: RecoveryRun) -> None:
    """
    Only the cluster has lost the store, so the twin cannot know of it, and restores.

    The cluster is not stopped, and both sides report the other.
    """
    old, store = run.form(), _store(run)
    store.cut_off.update(host.name for host in old)
    run.simulation.run(OUTAGE)
    before = set(store.truth.content)
    run.simulation.watches.remove(run.checks.look)  # there will be two clusters
    twin = _start_twin(run, old)
    run.until(lambda: len({name.folder for name in store.backups()}) > 1)
    store.cut_off.clear()
    run.simulation.run(2 * LONGEST_WATCH)
    _expect_code(run, [*old, *twin], Code.TWO_IN_STORE)
    if not all(run.simulation.world.put(host.name) for host in old):
        run.checks.violated("unwanted", "the twin has stopped the cluster")
    run.switch_off(twin)
    run.simulation.heal()
    own = f"{store.backups()[0].folder}/"
    for name in store.truth.content.keys() - before:
        if not name.startswith(own):
            del store.truth.content[name]
