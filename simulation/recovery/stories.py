"""How clusters are lost. Each story ends when all that is left to do is to recover."""

from __future__ import annotations

from datetime import timedelta
from functools import partial
from itertools import combinations

from attrs import evolve

from e2d.archive.manifest import HEARTBEAT_NAME
from e2d.archive.names import PERMIT, RESTORE_CLAIM
from e2d.cluster.recovery.withdrawing import Withdrawal
from e2d.interfaces import RemovalDenied
from e2d.model import Pause, SnapshotSource, format_id
from e2d.model.codes import Code
from simulation.cluster.daemon import Host
from simulation.cluster.stores import SimulatedStore, StoreFault
from simulation.recovery.run import RECOVER, RecoveryRun

LONG_ENOUGH = 130.0
"""Seconds in which every wait of a restore ends."""

HEARD = 25.0
"""Seconds in which nodes start, hear each other, and report a lack of quorum."""


def shared_store(run: RecoveryRun) -> SimulatedStore:
    """The store that all machines use."""
    assert run.store is not None
    return run.store


def _until_proposed(run: RecoveryRun) -> None:
    run.until(lambda: run.checks.promised, None)


def _until_all_promised(run: RecoveryRun) -> None:
    run.until(lambda: len(run.checks.promised) >= len(run.hosts), None)


# -- all is lost ------------------------------------------------------------------


def replaced_in_place(run: RecoveryRun) -> None:
    """Empty machines take the addresses of the old ones."""
    run.replace(run.form())
    run.begin_faults()


def replaced_elsewhere(run: RecoveryRun) -> None:
    """One, three or five empty machines come at new addresses."""
    run.switch_off(run.form())
    size = run.random.choice((1, 3, 5))
    run.resize(size)
    run.switch_on(run.add(size))
    run.begin_faults()


def replaced_by_more(run: RecoveryRun) -> None:
    """Five machines replace three. If they leave one out, a person declares it gone."""
    old = run.form()
    run.switch_off(old)
    run.resize(5)
    run.replace(old[run.random.getrandbits(1) :])
    run.switch_on(run.add(5 - len(run.hosts)))
    if old[0].gone:
        run.expect_no_restore(LONG_ENOUGH)
        run.command(old[1])
        run.until(lambda: run.checks.committed)
    run.begin_faults()


def lost_twice(run: RecoveryRun) -> None:
    """All is lost again during the restore, or soon after it."""
    run.replace(run.form())
    _until_proposed(run)
    run.wait(run.random.choice((0.5, 10.0, 40.0)))
    run.replace(run.hosts)
    run.begin_faults()


def local_stores(run: RecoveryRun) -> None:
    """Each machine has a store of its own, which outlives its data."""
    for host in run.hosts:
        host.store = SimulatedStore(run.random)
    hosts = run.form()
    taker = next(each for each in hosts if each.store and each.store.backups())
    run.switch_off([taker])
    run.wait(50.0)
    run.replace(hosts)
    run.begin_faults()


def lying_store(run: RecoveryRun) -> None:
    """The store has a fault when the empty machines come, after one restore or none."""
    hosts, faults = run.form(), list(StoreFault)
    if run.random.getrandbits(1):
        run.replace(hosts)
        run.simulation.run(1.0)
        run.until(run.is_whole)
    run.simulation.run(HEARD)
    shared_store(run).set_fault(faults[run.simulation.seed % len(faults)])
    run.replace(hosts)
    run.simulation.run(LONG_ENOUGH / 2)
    shared_store(run).set_fault(None)


def backups_hidden(run: RecoveryRun) -> None:
    """
    The store hides all but its permit, if it still has one, when the empty machines
    come. Every other store forbids deleting.
    """
    truth = shared_store(run).truth
    truth.content[PERMIT] = b"{}"
    if run.simulation.seed % 2:
        truth.refused["remove"] = RemovalDenied("403")
    run.replace(run.form())
    hidden = {
        name: truth.content.pop(name) for name in sorted({*truth.content} - {PERMIT})
    }
    if run.within(LONG_ENOUGH / 2, lambda: len(run.checks.opened) > 1):
        run.checks.violated("empty cluster", "the backups were only hidden")
    truth.content.update(hidden)


def lost_answers(run: RecoveryRun) -> None:
    """Half of the writes of a restore seem to fail."""
    run.replace(run.form())
    shared_store(run).set_fault(StoreFault.LOST_ANSWERS)
    run.simulation.run(LONG_ENOUGH / 2)
    shared_store(run).set_fault(None)


def generation_skipped(run: RecoveryRun) -> None:
    """A restorer is lost before its claim. A later listing hides the next restore."""
    hosts = run.form()
    listing = shared_store(run).listing()
    run.replace(hosts)
    _until_all_promised(run)
    run.replace([each for each in hosts if each.machine.mount.disk.restoring])
    run.simulation.run(1.0)
    run.until(run.is_whole)
    run.simulation.run(1.0)
    shared_store(run).list_only(listing)
    run.replace(hosts)
    run.simulation.run(2 * HEARD)
    shared_store(run).set_fault(None)


def two_groups(run: RecoveryRun) -> None:
    """Two groups of empty machines that do not hear each other share the store."""
    run.switch_off(run.form())
    _start_two_groups(run)


def _start_two_groups(run: RecoveryRun) -> None:
    groups = run.add(3), run.add(3)
    run.split(*groups)
    for own, others in (groups, groups[::-1]):
        for host in (*own, *others):
            host.gone = host in others  # which keeps it out of the seeds
        for host in own:
            run.simulation.start(host)
    run.switch_on(groups[0])
    run.begin_faults()
    run.simulation.run(LONG_ENOUGH * 1.5)
    run.simulation.heal()


def two_foundings(run: RecoveryRun) -> None:
    """So do two groups at the very beginning."""
    run.switch_off(run.hosts)
    _start_two_groups(run)


# -- not all is lost --------------------------------------------------------------


def empty_beyond_a_partition(run: RecoveryRun) -> None:
    """Empty machines start where they hear nothing of the cluster, which serves."""
    old = run.form()
    new = run.add(3)
    run.split(old, new)
    if run.simulation.policy.recovery_after is None:
        shared_store(run).cut_off.update(each.name for each in old)
    run.switch_on(new)
    run.expect_no_restore(LONG_ENOUGH)
    shared_store(run).cut_off.clear()
    run.simulation.heal()


def outage_beside_a_partition(run: RecoveryRun) -> None:
    """As before, and for a long time nobody reaches the store."""
    old = run.form()
    new = run.add(3)
    run.split(old, new)
    run.switch_on(new)
    run.simulation.run(HEARD)
    shared_store(run).cut_off.update(each.name for each in old)
    run.simulation.run(10.0)
    shared_store(run).set_fault(run.random.choice((StoreFault.OUTAGE, StoreFault.HANG)))
    run.expect_no_restore(LONG_ENOUGH)
    shared_store(run).set_fault(None)
    run.expect_no_restore(40.0)
    shared_store(run).cut_off.clear()
    run.simulation.heal()


def minority_replaced(run: RecoveryRun) -> None:
    """One voter is replaced in place, while the others serve beyond a partition."""
    first, *others = run.form()
    new = [first, *run.add(2)]
    run.split(new, others)
    store = shared_store(run)
    store.cut_off.update(each.name for each in others)
    if run.simulation.seed % 2:
        for name in [n for n in store.truth.content if n.endswith(HEARTBEAT_NAME)]:
            del store.truth.content[name]
    run.replace(new)
    run.expect_no_restore(LONG_ENOUGH)
    store.cut_off.clear()
    run.simulation.heal()


def one_disk_left(run: RecoveryRun) -> None:
    """Enough empty machines hear one that has data, mounted or not."""
    kept, *others = run.form()
    if run.simulation.seed % 2:
        run.switch_off(run.hosts)
        run.simulation.world.unmount(kept.name)
        run.switch_on([kept])
        run.simulation.run(run.simulation.policy.missing_patience)  # then it gossips
    run.replace([*others, *run.add(1)])
    run.expect_no_restore(LONG_ENOUGH)
    run.simulation.world.mount(kept.name)
    run.simulation.run(HEARD)
    run.command(kept)


def _replaced_while_off(run: RecoveryRun) -> tuple[list[Host], list[Host]]:
    old = run.form()
    run.switch_off(old)
    new = run.add(3)
    run.switch_on(new)
    if run.simulation.policy.recovery_after is None:
        run.simulation.run(HEARD)
        run.command(new[0])
    return old, new


def back_during(run: RecoveryRun) -> None:
    """One, two or all old machines come back during a restore, heard by it or not."""
    old, new = _replaced_while_off(run)
    if run.random.getrandbits(1):
        run.split(old, new)
    if run.random.getrandbits(2):
        _until_proposed(run)
    run.wait(run.random.choice((0.0, 15.0, 70.0)))
    run.switch_on(old[: 1 + run.simulation.seed % 3])
    run.begin_faults()
    run.simulation.run(2 * HEARD)
    run.simulation.heal()


def back_at_the_claim(run: RecoveryRun) -> None:
    """All old machines come back when only the commit is missing."""
    old, _ = _replaced_while_off(run)
    _until_proposed(run)
    run.switch_on(old)
    run.expect_no_restore(HEARD)


def minority_back(run: RecoveryRun) -> None:
    """One old machine comes back after the restore."""
    old, _ = _replaced_while_off(run)
    run.simulation.run(1.0)
    run.until(run.is_whole)
    run.switch_on(old[:1])
    run.until(lambda: old[0].machine.mount.disk.aside)


def majority_back(run: RecoveryRun) -> None:
    """Two or all come back after it, at first unheard. Either cluster is kept."""
    old, new = _replaced_while_off(run)
    run.simulation.run(1.0)
    run.until(run.is_whole)
    run.split(old, new)
    run.switch_on(old[run.random.getrandbits(1) :])
    for host in run.hosts:
        run.simulation.start(host)
    # Their etcds would be up before the store answers.
    shared_store(run).cut_off.update(each.name for each in old)
    run.simulation.run(1.8)
    shared_store(run).cut_off.clear()
    run.simulation.run(HEARD)
    run.simulation.heal()
    run.simulation.run(2 * HEARD)
    if any(each.machine.mount.disk.aside for each in old):
        run.checks.violated("unwanted", "the data of a majority was set aside")
    kept = format_id(run.checks.opened[run.simulation.seed % 2])
    run.command(run.random.choice(run.hosts), evolve(RECOVER, keep=kept))
    run.begin_faults()


def not_stopped(run: RecoveryRun) -> None:
    """The old machines come back to a claim that stops nobody. Either side is kept."""
    old, new = _replaced_while_off(run)
    run.simulation.run(1.0)
    run.until(run.is_whole)
    store, first, second = shared_store(run), *run.checks.opened
    name = next(n for n in store.truth.content if RESTORE_CLAIM.fullmatch(n))
    claim = store.truth.content[name]
    store.truth.content[name] = claim.replace(b'"assumed": true', b'"assumed": false')
    saved = {each for each in store.backups() if each.folder.cluster_id == first}
    run.split(old, new)
    for host in old:
        host.gone = False
    for host in old:
        run.simulation.start(host)
    run.simulation.run(LONG_ENOUGH)
    if not saved <= set(store.backups()):
        run.checks.violated("deleted", "a backup, while there were two clusters")
    for host in run.hosts:
        assert host.daemon is not None
        if host.daemon.view.report().plan.code != Code.TWO_IN_STORE.value:
            run.checks.violated("untold", f"{host.name} does not report two clusters")
    kept, lost = (second, old) if run.simulation.seed % 2 else (first, new)
    run.switch_off(lost)
    run.simulation.run(LONG_ENOUGH / 2)
    run.command(run.random.choice(run.hosts), evolve(RECOVER, keep=format_id(kept)))
    run.checks.opened.sort(key=lambda cluster_id: cluster_id == kept)


def store_down_at_the_restore(run: RecoveryRun) -> None:
    """``--now`` makes no claim. The store comes back, and then the old majority."""
    kept, *old = run.form()
    run.switch_off(old)
    new = run.add(2)
    run.switch_on(new)
    run.simulation.run(HEARD)
    shared_store(run).set_fault(StoreFault.OUTAGE)
    run.command(kept, evolve(RECOVER, now=True))
    run.until(lambda: len(run.checks.opened) > 1)
    shared_store(run).set_fault(None)
    run.simulation.run(LONG_ENOUGH / 1.5)
    run.split(old, [kept, *new])
    run.switch_on(old)
    run.simulation.run(HEARD)
    run.switch_off(old)
    run.simulation.heal()


def cut_off_from_all(run: RecoveryRun) -> None:
    """The cluster serves on where it reaches neither the new machines nor the store."""
    old = run.form()
    new = run.add(3)
    run.split(old, new)
    shared_store(run).cut_off.update(each.name for each in old)
    run.switch_on(new)
    run.until(lambda: len(run.checks.opened) > 1)
    shared_store(run).cut_off.clear()
    run.simulation.run(LONG_ENOUGH / 1.5)
    run.simulation.heal()
    run.simulation.run(HEARD)
    run.command(new[0], evolve(RECOVER, keep=format_id(run.checks.opened[-1])))


# -- survivors --------------------------------------------------------------------


def _lose_majority(run: RecoveryRun) -> tuple[list[Host], list[Host]]:
    """Seeds in a row go through all majorities. One survivor may lag behind."""
    hosts = run.form()
    size = len(hosts)
    majorities = [m for n in range(size // 2 + 1, size) for m in combinations(hosts, n)]
    dead = list(majorities[run.simulation.seed % len(majorities)])
    left = [each for each in hosts if each not in dead]
    if len(left) > 1:
        late = run.random.choice(left)
        run.split([late], [each for each in hosts if each is not late])
        run.wait(15.0)
    run.switch_off(dead)
    run.simulation.heal()
    return dead, left


def majority_dead(run: RecoveryRun) -> None:
    """A majority is gone, new machines come, and a person gives the order."""
    dead, _ = _lose_majority(run)
    run.switch_on(run.add(len(dead)))
    run.expect_no_restore(HEARD)
    run.command(run.random.choice(run.hosts))
    run.begin_faults()


def majority_replaced(run: RecoveryRun) -> None:
    """Empty machines take the addresses of a majority."""
    dead, _ = _lose_majority(run)
    run.replace(dead)
    run.begin_faults()


def majority_away(run: RecoveryRun) -> None:
    """A majority is switched off for long, and comes back."""
    dead, _ = _lose_majority(run)
    run.expect_no_restore(LONG_ENOUGH)
    run.switch_on(dead)


def majority_not_dead(run: RecoveryRun) -> None:
    """A person says that a majority is gone, and it comes back at once."""
    dead, left = _lose_majority(run)
    run.simulation.run(HEARD)
    run.command(left[0])
    run.until(lambda: left[0].machine.mount.disk.recovery.order)
    run.switch_on(dead)
    run.expect_no_restore(LONG_ENOUGH / 2)


def only_cut_off(run: RecoveryRun) -> None:
    """A person gives a majority up that serves on: at once, and later in a hurry."""
    hosts = run.form()
    alone = hosts.pop(run.simulation.seed % len(hosts))
    run.split([alone], hosts)
    run.simulation.run(HEARD)
    run.command(alone)
    run.expect_no_restore(LONG_ENOUGH / 2)
    run.command(alone, evolve(RECOVER, keep=alone.name, now=True))
    run.expect_no_restore(HEARD)
    assert alone.daemon is not None
    reason = alone.daemon.view.report().plan.reason
    if not reason.startswith("the cluster still serves"):
        run.checks.violated("unwanted", f"the node that is cut off says: {reason}")
    run.simulation.heal()


def removed_while_cut_off(run: RecoveryRun) -> None:
    """A member runs on alone while it is replaced, and then all that it knew."""
    hosts = run.form()
    alone = hosts.pop(run.simulation.seed % len(hosts))
    new = run.add(3)
    run.split([alone], [*hosts, *new])
    for lost, host in zip((None, *hosts), new, strict=True):
        run.switch_off([lost] if lost else [])
        run.switch_on([host])
        run.until(partial(serves, host))
    disk = alone.machine.mount.disk
    if disk.aside:
        run.checks.violated("unwanted", "data was set aside without a proof")
    run.simulation.heal()
    run.switch_off(new[:1])
    run.until(lambda: disk.aside and serves(alone))


def serves(host: Host) -> bool:
    """Whether a host's daemon says that it is ready."""
    return host.daemon is not None and host.daemon.view.report().ready


def stale_survivor(run: RecoveryRun) -> None:
    """The only survivor is older than the newest backup."""
    stale, *others = run.form()
    run.switch_off([stale])
    run.simulation.run(2 * HEARD)
    run.replace(others)
    run.switch_on([stale])
    expect_backup(run)


def expect_backup(run: RecoveryRun) -> None:
    """Wait for a restore, whose source has to be the store."""
    run.until(lambda: run.checks.committed)
    (proposal,) = run.checks.committed.values()
    if not isinstance(proposal.source, SnapshotSource):
        run.checks.violated("unwanted", f"{proposal.source} was restored")


def hurried(run: RecoveryRun) -> None:
    """``--now`` does not wait for a heartbeat that has moved only before the loss."""
    kept, *dead = run.form()
    run.simulation.run(LONG_ENOUGH)
    run.switch_off(dead)
    run.switch_on(run.add(2))
    run.simulation.run(HEARD)
    run.command(kept, evolve(RECOVER, now=True))

    def is_committed() -> bool:
        assert kept.daemon is not None
        if "restores in" in kept.daemon.view.report().plan.reason:
            run.checks.violated("unwanted", "--now watches the heartbeat")
        return bool(run.checks.committed)

    run.until(is_committed)


def lost_after_joining(run: RecoveryRun) -> None:
    """The quorum is lost just as a member is promoted. The order comes elsewhere."""
    new, *dead = run.form()
    run.replace([new])
    disk = new.machine.mount.disk
    run.until(lambda: disk.etcd and disk.etcd.node.votes, None)
    run.switch_off(dead)
    if run.simulation.seed % 2:  # an etcd that is adopted has no known position
        run.simulation.kill(new)
        run.simulation.start(new)
    empty = run.add(2)
    run.switch_on(empty)
    run.simulation.run(2 * HEARD)
    run.command(empty[0])


def all_moved(run: RecoveryRun) -> None:
    """All machines come back with their data at other addresses."""
    hosts = run.form()
    run.switch_off(hosts)
    for host in hosts:
        run.simulation.move(host)
    run.switch_on(hosts)
    run.begin_faults()


# -- orders -----------------------------------------------------------------------


def set_back(run: RecoveryRun) -> None:
    """A person restores a backup into a cluster that serves."""
    run.restore(run.random.choice(run.form()))
    run.begin_faults()
    run.simulation.run(1.0)


def set_back_under_lock(run: RecoveryRun) -> None:
    """As before. No node takes the wait for the lock's holder for a fault."""
    run.restore(run.random.choice(run.form()))
    run.until(lambda: run.checks.committed)
    run.simulation.run(HEARD)
    for host in run.hosts:
        assert host.daemon is not None
        plan = host.daemon.view.report().plan
        if plan.code != Code.RESTORING.value or "revoked leases" not in plan.reason:
            run.checks.violated("untold", f"{host.name}: {plan.reason}")
    run.until(run.is_whole)
    if len(run.checks.committed) > 1:
        run.checks.violated("unwanted", "a second restore")


def restorer_killed(run: RecoveryRun) -> None:
    """As before, and its e2d is killed for a while once all have promised."""
    restorer = run.random.choice(run.form())
    run.restore(restorer)
    _until_all_promised(run)
    run.simulation.kill(restorer)
    run.simulation.run(HEARD)
    run.simulation.start(restorer)


def two_orders(run: RecoveryRun) -> None:
    """Two people give orders at two nodes, at once or nearly; the second may stop."""
    one, other = run.random.sample(run.form(), 2)
    run.restore(one)
    run.wait(run.random.choice((0.0, 1.0, 5.0)))
    if run.random.getrandbits(2):
        run.restore(other)
    else:
        run.command(other, evolve(RECOVER, stop=True))
    run.begin_faults()
    run.simulation.run(1.0)


def stopped(run: RecoveryRun) -> None:
    """A person stops a restore at a node that is then lost, and allows it later."""
    _, new = _replaced_while_off(run)
    run.simulation.run(HEARD)
    run.command(new[0], evolve(RECOVER, stop=True))
    run.simulation.run(HEARD / 2)
    run.replace(new[:1])
    run.expect_no_restore(LONG_ENOUGH)
    run.command(new[1])


def set_back_interrupted(run: RecoveryRun) -> None:
    """A person restores a backup into a cluster that serves, and presses Ctrl-C."""
    host = run.random.choice(run.form())
    run.restore(host)
    _interrupt(run, host)


def survivors_interrupted(run: RecoveryRun) -> None:
    """The same with the order for survivors, of which another one may restore."""
    dead, _ = _lose_majority(run)
    run.switch_on(run.add(len(dead)))
    run.expect_no_restore(HEARD)
    host = run.random.choice(run.hosts)
    run.command(host, evolve(RECOVER, now=True))
    if _interrupt(run, host) is Withdrawal.WITHDRAWN:
        run.command(host)


def _interrupt(run: RecoveryRun, host: Host) -> Withdrawal:
    """Interrupt a command, mostly close to the commit. Its answer has to be true."""
    disk = host.machine.mount.disk
    run.until(lambda: disk.recovery.order, None)
    order = disk.recovery.order
    assert order is not None
    if run.random.random() < 0.8:  # noqa: PLR2004 - a chance
        run.until(lambda: disk.recovery.promises or disk.recovery.committed, None)
    run.wait(run.random.choice((0.0, 0.1, 10.0)))
    outcome = run.interrupt(host, order)
    while outcome is Withdrawal.PENDING:
        run.simulation.run(1.0)
        outcome = run.interrupt(host, order)
    run.within(2 * HEARD, lambda: run.checks.committed)
    if bool(run.checks.committed) != (outcome is Withdrawal.COMMITTED):
        run.checks.violated("unwanted", f"the command said {outcome.value}")
    return outcome


def paused(run: RecoveryRun) -> None:
    """One of the empty machines is paused for a while."""
    hosts = run.form()
    assert hosts[0].daemon is not None
    until_at = hosts[0].daemon.wall_clock() + timedelta(seconds=3 * HEARD)
    run.replace(hosts)
    disk = run.random.choice(hosts).machine.mount.disk
    disk.pause = Pause(until_at=until_at, by="uid 0", reason="")
    run.expect_no_restore(2 * HEARD)


def left_to_a_person(run: RecoveryRun) -> None:
    """All is lost, and the configuration allows no restore without an order."""
    hosts = run.form()
    run.switch_off(hosts)
    run.simulation.run(LONG_ENOUGH)
    run.replace(hosts)
    run.expect_no_restore(2 * HEARD)
    run.command(run.random.choice(hosts))
