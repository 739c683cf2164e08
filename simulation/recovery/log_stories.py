"""Stories of clusters that keep a change log, and have a snapshot only each hour."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import pairwise
from math import inf

from attrs import evolve

from e2d.archive.change_log import LogName
from e2d.archive.manifest import heartbeat_path
from e2d.archive.names import ClusterFolder
from e2d.archive.segments import MAGIC
from e2d.interfaces import Put
from e2d.model import format_id
from simulation.cluster.daemon import Host
from simulation.cluster.stores import SimulatedStore, StoreFault
from simulation.etcd.member import Logged
from simulation.etcd.restorer import PATRONI_SYNC
from simulation.recovery.faults import KILLS, LIES, PARTITIONS, Fault, Undo
from simulation.recovery.log_invariants import LogInvariants
from simulation.recovery.run import BOUND, RECOVER, RecoveryRun
from simulation.recovery.stories import HEARD, expect_backup

FRESH = 1.5
"""Seconds within which a write is in the store, while nothing is wrong."""

CATCHING_UP = 75.0
"""Seconds after the last fault: a call that hangs, and a snapshot that is retried."""

MERGED = 130.0
"""Seconds in which some minute's objects are merged."""


def _parts(run: RecoveryRun) -> tuple[SimulatedStore, LogInvariants]:
    assert run.store is not None
    assert run.log is not None
    return run.store, run.log


def _folder(run: RecoveryRun) -> ClusterFolder:
    return _parts(run)[0].backups()[-1].folder


def _writer(run: RecoveryRun) -> Host:
    """One of the nodes that write the log; any node if none does."""
    logs = ((each, each.daemon and each.daemon.change_log) for each in run.hosts)
    writers = [host for host, log in logs if log and log.report().revision]
    return run.random.choice(writers or run.hosts)


def _serve(run: RecoveryRun, seconds: float) -> None:
    """The log catches up, and then stays fresh for so long."""
    _, log = _parts(run)
    run.simulation.run(CATCHING_UP if log.behind() > FRESH else 5.0)
    log.limit = FRESH
    run.simulation.run(seconds)
    log.limit = inf


def lost_under_writes(run: RecoveryRun) -> None:
    """All is lost while nothing else is wrong."""
    hosts = run.form()
    _serve(run, run.random.uniform(0.0, MERGED))
    run.replace(hosts)
    run.begin_faults()


# -- the writer is in trouble -----------------------------------------------------


def _cut_from_store(run: RecoveryRun, host: Host) -> Undo:
    store, _ = _parts(run)
    store.cut_off.add(host.name)
    return lambda: store.cut_off.discard(host.name)


def _compact(run: RecoveryRun, _host: Host) -> Undo:
    """A user writes, and compacts all history."""
    world = run.simulation.world
    for host in run.hosts:
        if (write := world.put(host.name)) and host.machine.process:
            node = host.machine.process.node
            assert node is not None
            revision = write.revision
            world.clusters[write.cluster_id].append(
                node,
                lambda replica: replica.store.compact(revision),  # noqa: B023 - the last turn
            )
            break
    return lambda: None


def _trouble(run: RecoveryRun, faults: Sequence[Fault], count: int) -> None:
    """Strike whoever writes the log. Faults overlap, and all have ended afterwards."""
    simulation, end = run.simulation, 0.0
    for _ in range(count):
        fault, host = run.random.choice(faults), _writer(run)
        seconds = run.random.uniform(0.1, run.random.choice((3.0, 15.0, 50.0)))
        simulation.told(host, f"** {fault.__name__} for {seconds:.1f} s")
        simulation.after(seconds, fault(run, host))
        end = max(end, simulation.now + seconds)
        run.wait(1.5 * seconds)
    simulation.run(max(0.0, end - simulation.now))


def handovers(run: RecoveryRun) -> None:
    """Writers are killed, frozen and cut off. Their successors go on with one chain."""
    hosts, (_, log) = run.form(), _parts(run)
    _trouble(run, (*KILLS, *PARTITIONS, _cut_from_store), 5)
    _serve(run, 10.0)
    names = log.names(_folder(run))
    for count, each in enumerate(names[1:], 1):
        if each.first > max(before.last for before in names[:count]) + 1:
            run.checks.violated("hole", f"before {each}, though nothing was compacted")
    run.replace(hosts)


def troubled(run: RecoveryRun) -> None:
    """So does the store fail, and history is compacted. All is lost, then or later."""
    hosts = run.form()
    _trouble(run, (*KILLS, *PARTITIONS, *LIES, _cut_from_store, _compact, _compact), 8)
    if run.random.getrandbits(1):
        _serve(run, 10.0)
    run.replace(hosts)


def outage(run: RecoveryRun) -> None:
    """The store is away for a while, and perhaps history is compacted meanwhile."""
    hosts, (store, _) = run.form(), _parts(run)
    store.set_fault(run.random.choice((StoreFault.OUTAGE, StoreFault.HANG)))
    run.simulation.run(HEARD)
    if run.simulation.seed % 2:
        _compact(run, hosts[0])
    run.wait(60.0)
    store.set_fault(None)
    _serve(run, 10.0)
    run.replace(hosts)


def gap(run: RecoveryRun) -> None:
    """History is compacted while no e2d runs."""
    hosts = run.form()
    for host in hosts:
        run.simulation.kill(host)
    run.simulation.run(10.0)
    _compact(run, hosts[0])
    run.switch_on(hosts)
    _serve(run, 10.0)
    run.replace(hosts)


def spool_comes_back(run: RecoveryRun) -> None:
    """A writer returns with its spool after the restore. Then all is lost again."""
    old, writer = run.form(), _writer(run)
    undo = _cut_from_store(run, writer)
    run.simulation.run(5.0)
    run.switch_off(old)
    undo()
    new = run.add(3)
    run.switch_on(new)
    run.simulation.run(HEARD)
    run.command(new[0])
    run.until(lambda: run.checks.committed)
    run.wait(2 * HEARD)
    run.switch_on([writer])
    run.until(lambda: writer.machine.mount.disk.aside and run.is_whole())
    run.replace(run.hosts)


# -- the log is damaged -----------------------------------------------------------

type _Content = dict[str, bytes]


def _flip(content: _Content, name: str, _next: str) -> None:
    content[name] = content[name][:-1] + bytes([content[name][-1] ^ 1])


def _cut(content: _Content, name: str, _next: str) -> None:
    content[name] = content[name][: max(content[name].rfind(MAGIC), len(MAGIC))]


def _swap(content: _Content, name: str, following: str) -> None:
    content[name], content[following] = content[following], content[name]


def _repeat(content: _Content, name: str, following: str) -> None:
    content[following] = content[name]


def _remove(content: _Content, name: str, _next: str) -> None:
    del content[name]


def _remove_the_rest(content: _Content, name: str, _next: str) -> None:
    for each in [each for each in content if each.endswith(".log") and each >= name]:
        del content[each]


_DAMAGES = (_remove, _remove_the_rest, _flip, _cut, _swap, _repeat)


def _damage(
    run: RecoveryRun, how: Callable[[_Content, str, str], None], after: int = 0
) -> LogName:
    """Wait for an object beyond a revision that another one follows, and damage it."""
    store, log = _parts(run)

    def choices() -> list[tuple[LogName, LogName]]:
        newest = store.backups()[-1]
        pairs = list(pairwise(log.names(newest.folder)))
        if any(a.last >= b.first for a, b in pairs):
            return []  # a merge is under way
        first = max(after, newest.revision)
        # A missing end is noticed only as far as the heartbeat knew it.
        last = log.logged(newest.folder) if how is _remove_the_rest else inf
        return [
            (a, b) for a, b in pairs if max(first + 1, a.first) <= min(last, a.last)
        ]

    run.until(choices)
    name, following = run.random.choice(choices())
    if after and how is _remove_the_rest:
        name, following = choices()[0]  # so that only the heartbeat knows of more
    run.simulation.told(run.hosts[0], f"** {how.__name__} {name}")
    log.undamaged = dict(store.truth.content)
    how(store.truth.content, str(name), str(following))
    return name


def _expect_halt(run: RecoveryRun, words: str) -> None:
    """Nothing is restored, and the status of a node says why."""

    def is_told() -> bool:
        reports = (each.daemon.view.report() for each in run.hosts if each.daemon)
        return any(words in f"{each.plan} {each.recovery}" for each in reports)

    if not run.within(BOUND, lambda: run.checks.committed or is_told()):
        run.checks.violated("untold", f"no node says {words!a}")
    if run.within(HEARD, lambda: run.checks.committed):
        run.checks.violated("unwanted", "a restore was committed")


def damaged(run: RecoveryRun) -> None:
    """All is lost, and the log is damaged. A person mends it, or takes what is left."""
    hosts, (store, log) = run.form(), _parts(run)
    name = _damage(run, _DAMAGES[run.simulation.seed % len(_DAMAGES)])
    run.replace(hosts)
    _expect_halt(run, "e2d snapshot restore --revision")
    if run.random.getrandbits(1):
        store.truth.content.update(log.undamaged)
        log.undamaged = {}
    else:
        run.restore(hosts[0], max(name.first - 1, store.backups()[-1].revision))


def mended(run: RecoveryRun) -> None:
    """An object disappears while the cluster serves, which then takes a snapshot."""
    hosts, (store, log) = run.form(), _parts(run)
    name = _damage(run, _remove)
    if not run.within(MERGED, lambda: store.backups()[-1].revision >= name.last):
        run.checks.violated("hole", f"{name} is missing, and no snapshot is taken")
    log.undamaged = {}
    run.replace(hosts)


def lost_under_patroni(run: RecoveryRun) -> None:
    """Only the log shows ``synchronous_mode``. No restore is automatic even so."""
    hosts = run.form()
    cluster = run.simulation.world.clusters[run.checks.opened[0]]
    sync = Put(PATRONI_SYNC, b"")
    cluster.append(next(iter(cluster.leaders())), lambda r: r.store.put(sync))
    _serve(run, 2.0)
    survivors = int(run.simulation.policy.restores_from_survivors)
    run.replace(hosts[survivors:])
    _expect_halt(run, "synchronous_mode")
    run.switch_off(hosts)
    run.switch_on(hosts)
    run.replace(hosts[-1:])
    run.expect_no_restore(MERGED)
    run.command(hosts[0])


# -- survivors --------------------------------------------------------------------


def _cut_one_off(run: RecoveryRun) -> tuple[Host, list[Host], int]:
    """Wait until the log has passed it. Returns it, the others, and its revision."""
    hosts, (_, log) = run.form(), _parts(run)
    late = hosts.pop(run.simulation.seed % len(hosts))
    run.split([late], hosts)
    data = late.machine.mount.disk.etcd
    assert data is not None
    store = data.node.replica.store
    run.until(lambda: log.held[data.cluster_id] > store.revision, None)
    return late, hosts, store.revision


def survivor_behind(run: RecoveryRun) -> None:
    """The only survivor lacks the last moments of the log. The log is restored."""
    late, others, _ = _cut_one_off(run)
    run.replace(others)
    run.simulation.heal()
    if not run.simulation.policy.restores_from_survivors:
        run.simulation.run(MERGED)  # the last heartbeat may look like a sign of life
        run.command(late)
    expect_backup(run)


def _cut_leader_off(run: RecoveryRun) -> tuple[list[Host], int]:
    """Give it many uncommitted writes. Returns the others, and its last revision."""
    others = run.form()
    data = {h: d for h in others if (d := h.machine.mount.disk.etcd)}
    late = next(each for each in others if data[each].node.leads)
    others.remove(late)
    node = data[late].node
    run.split([late], others)
    committed = node.replica.store.revision
    for _ in range(500):
        node.extend(Logged(node.term, lambda r: r.store.put(Put(b"pending", b""))))
    return others, committed


def _await_later_writes(run: RecoveryRun, revision: int) -> None:
    run.simulation.run(2 * HEARD)
    if (log := run.log) is not None:
        cluster_id = run.checks.opened[0]
        run.until(lambda: log.held[cluster_id] > revision and not log.behind(), None)


def leader_cut_off(run: RecoveryRun) -> None:
    """The survivor led, and has more uncommitted writes than the others made since."""
    others, committed = _cut_leader_off(run)
    _await_later_writes(run, committed)
    run.replace(others)
    run.simulation.heal()


def lost_before_heartbeat(run: RecoveryRun) -> None:
    """As before, but no heartbeat of the new leader has reached the store."""
    others, committed = _cut_leader_off(run)
    assert run.store is not None
    content = run.store.truth.content
    path = heartbeat_path(run.store.backups()[-1].folder)
    before_election = content[path]
    _await_later_writes(run, committed)
    run.replace(others)
    content[path] = before_election
    run.simulation.heal()
    expect_backup(run)


def survivor_behind_damage(run: RecoveryRun) -> None:
    """As before, and an object that it lacks is missing. A person keeps its data."""
    late, others, revision = _cut_one_off(run)
    _damage(run, _DAMAGES[run.simulation.seed % 3 // 2], after=revision)
    run.replace(others)
    run.simulation.heal()
    _expect_halt(run, "e2d recover --keep")
    run.command(late, evolve(RECOVER, keep=format_id(_folder(run).cluster_id)))
