"""
Staging restores from production's store while production is off, and both go on.

See Note [Successors and forks] in `e2d.archive.cluster_choice`.
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve

from e2d.archive.manifest import decode_heartbeat, encode_heartbeat, heartbeat_path
from e2d.archive.names import RESTORE_CLAIM
from e2d.model import ClusterID, Revision, SnapshotSource, format_id
from e2d.model.codes import Code
from e2d.model.store import SnapshotName
from simulation.cluster.daemon import Host
from simulation.recovery.run import RECOVER, RecoveryRun
from simulation.recovery.stories import HEARD, shared_store

NOTICED = 50.0
"""Seconds in which a cluster writes a heartbeat, and the other looks at the store."""

WAITED = 100.0
"""Seconds after which an automatic restore would have begun."""


def _rivals(run: RecoveryRun) -> tuple[list[Host], list[Host], ClusterID]:
    """Return the side that is still on, the other, and the cluster of the first."""
    production = run.form()
    run.switch_off(production)
    staging = run.add(3)
    run.switch_on(staging)
    run.simulation.run(HEARD)
    run.command(staging[0])
    run.simulation.run(1.0)
    run.until(run.is_whole)
    # As if staging had production's addresses, its claim stops nobody.
    content = shared_store(run).truth.content
    name = next(filter(RESTORE_CLAIM.fullmatch, content))
    content[name] = content[name].replace(b'"assumed": true', b'"assumed": false')
    run.split(production, staging)
    run.switch_on(production)
    run.simulation.run(NOTICED)
    side = run.simulation.seed % 2
    on, off = (production, staging)[side], (staging, production)[side]
    run.switch_off(off)
    run.simulation.run(WAITED)
    _expect_code(run, on, Code.TWO_IN_STORE)
    return on, off, run.checks.opened[side]


def _expect_code(run: RecoveryRun, hosts: Sequence[Host], code: Code) -> None:
    for host in hosts:
        assert host.daemon is not None
        plan = host.daemon.view.report().plan
        if plan.code != code.value:
            run.checks.violated("untold", f"{host.name} says: {plan.reason}")


def _keep(run: RecoveryRun, hosts: Sequence[Host], cluster_id: ClusterID) -> None:
    """The cluster is healthy soon, and no member has been restarted."""
    processes = [host.machine.process for host in hosts]
    run.command(run.random.choice(hosts), evolve(RECOVER, keep=format_id(cluster_id)))
    run.checks.opened.sort(key=lambda each: each == cluster_id)
    if not run.within(NOTICED, run.is_whole):
        run.checks.violated("unsettled", "the choice has not taken effect")
    if processes != [host.machine.process for host in hosts]:
        run.checks.violated("unwanted", "the kept cluster was interrupted")


def _restore(run: RecoveryRun, host: Host, cluster_id: ClusterID) -> None:
    backups = shared_store(run).backups()
    name = max(each for each in backups if each.folder.cluster_id == cluster_id)
    source = SnapshotSource(str(name))
    run.command(host, evolve(RECOVER, snapshot=source, lineage=name.folder.lineage))


def _expect_restore(run: RecoveryRun, cluster_id: ClusterID) -> None:
    before = len(run.checks.committed)
    run.until(lambda: len(run.checks.committed) > before)
    source = [*run.checks.committed.values()][-1].source
    name = isinstance(source, SnapshotSource) and SnapshotName.parse(source.snapshot)
    if not name or name.folder.cluster_id != cluster_id:
        run.checks.violated("older cluster", f"{source} is of the other cluster")


def all_lost(run: RecoveryRun) -> None:
    """After a total loss only a restore that names one side takes place."""
    on, _off, cluster_id = _rivals(run)
    run.replace(on)
    run.expect_no_restore(WAITED)
    run.command(on[0])
    run.expect_no_restore(WAITED)
    _restore(run, on[0], cluster_id)
    _expect_restore(run, cluster_id)


def kept(run: RecoveryRun) -> None:
    """One side is kept. It reboots, and comes back by itself after a total loss."""
    on, _off, cluster_id = _rivals(run)
    _keep(run, on, cluster_id)
    run.switch_off(on)
    run.switch_on(on)
    run.simulation.run(HEARD)
    run.until(run.is_whole)
    run.replace(on)
    _expect_restore(run, cluster_id)


def given_up_returns(run: RecoveryRun) -> None:
    """The side that was given up runs again, so the operator chooses again."""
    on, off, cluster_id = _rivals(run)
    _keep(run, on, cluster_id)
    run.checks.opened.sort(key=lambda each: each in run.checks.committed)
    run.switch_on(off)
    run.simulation.run(2 * NOTICED)
    _expect_code(run, [*on, *off], Code.TWO_IN_STORE)
    run.switch_off(off)
    run.simulation.run(NOTICED)
    _keep(run, on, cluster_id)


def loses_quorum(run: RecoveryRun) -> None:
    """A recovery from survivors would choose too, so it waits for ``--keep``."""
    on, _off, cluster_id = _rivals(run)
    run.replace(on[1:])
    run.expect_no_restore(2 * WAITED)
    run.command(on[0], evolve(RECOVER, keep=format_id(cluster_id), now=True))
    run.until(lambda: len(run.checks.committed) > 1)


def late_heartbeat(run: RecoveryRun) -> None:
    """A lost cluster's last heartbeat arrives after its restore, and is no rival."""
    hosts, store = run.form(), shared_store(run)
    folder = store.backups()[-1].folder
    path = heartbeat_path(folder)
    last = decode_heartbeat(store.truth.content[path], folder, ())
    run.replace(hosts)
    run.until(lambda: store.backups()[-1].folder != folder)
    late = evolve(last, beat="late", revision=Revision(last.revision + 99))
    store.truth.content[path] = encode_heartbeat(late, None)
    run.simulation.run(NOTICED)
    if not run.within(NOTICED, run.is_whole):
        run.checks.violated("unsettled", "an operator has to choose")
