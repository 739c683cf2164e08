"""
The watch of the heartbeat before a restore, with the default intervals.

See Note [The short watch] in `e2d.cluster.recovery.watching`.
"""

from functools import partial

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.archive.manifest import decode_heartbeat, encode_heartbeat, heartbeat_path
from e2d.archive.names import RESTORE_CLAIM
from e2d.model import InstanceState
from e2d.snapshots.writing import heartbeats
from simulation.cluster.gossip_ring import gossip_ring
from simulation.cluster.stores import StoreFault
from simulation.recovery.scenarios import HOURLY_SURVIVOR
from simulation.swim.simulation import PropertyViolated
from tests.options import LONG, long, slow, thorough
from tests.simulation.cloud_stories import (
    SHORT,
    SINGLE,
    THREE_MINUTES,
    expect_commit,
    form,
    logged,
    start_at_once,
    terminate,
)
from tests.simulation.recovery_mutants import changed_parts
from tests.simulation.trying import failing_seeds, sample


def fleet(bounds, run, cloud):
    """All instances end, and new ones come at other addresses."""
    terminate(run, cloud, form(run))
    start_at_once(run, run.add(3))
    expect_commit(run, *bounds)


def new_writer(run, cloud):
    """The last heartbeat does not tell of the log, as a writer's first one."""
    terminate(run, cloud, form(run))
    folder, content = run.store.backups()[-1].folder, run.store.truth.content
    beat = decode_heartbeat(content[heartbeat_path(folder)], folder, ())
    content[heartbeat_path(folder)] = encode_heartbeat(evolve(beat, logged=None), None)
    start_at_once(run, run.add(3))
    expect_commit(run, *SHORT)


def in_place(run, count, boot=0.0):
    """Empty machines take the addresses of some, so many seconds after their loss."""
    run.store.now = lambda: run.simulation.now
    hosts = run.random.sample(form(run), count)
    run.switch_off(hosts)
    run.simulation.run(boot)
    for host in hosts:
        run.simulation.world.replace_machine(host.name)
    start_at_once(run, hosts)


def single(run, _cloud):
    """Its address proves nothing, so it also waits after its claim."""
    in_place(run, 1)
    expect_commit(run, *SINGLE)


def majority(run, _cloud):
    """The survivor begins soon, and waits only for its work, whose time is random."""
    in_place(run, 2, boot=30.0)
    disks = [each.machine.mount.disk for each in run.hosts]
    if not run.within(16.0, lambda: any(each.recovery.order for each in disks), None):
        run.checks.violated("slow", "no order after three turns without quorum")
    run.until(lambda: any(each.restoring for each in disks), None)
    expect_commit(run, 2, 3)


def booted(run, _cloud):
    """The store's clock shows that the heartbeat has stood since before their start."""
    in_place(run, 3, boot=30.0)
    run.until(lambda: any(h.machine.mount.disk.restoring for h in run.hosts), None)
    expect_commit(run, 2, 5)


def no_clock(run, _cloud):
    """The store gives no time, so the same machines watch the heartbeat."""
    hosts = form(run)
    run.store.now = None
    run.switch_off(hosts)
    run.simulation.run(30.0)
    for host in hosts:
        run.simulation.world.replace_machine(host.name)
    start_at_once(run, hosts)
    expect_commit(run, *SHORT)


def disks_back(run, cloud):
    """The old disks start on new instances, out of reach, right before the claim."""
    old, new = form(run), run.add(3)
    cloud.seconds = 1.0
    terminate(run, cloud, old)
    run.split(old, new)
    start_at_once(run, new)
    disks = [host.machine.mount.disk for host in new]
    run.until(lambda: any(disk.recovery.promises for disk in disks), None)
    for host in old:
        cloud.launch(host)
    start_at_once(run, old)
    run.expect_no_restore(20.0)
    run.switch_off(new)
    run.simulation.heal()


def alive(trouble, run, cloud, after=9.5):
    """
    Only the heartbeat shows that the old cluster serves. The watch begins right after
    one, and by default the trouble begins right before the next.
    """
    old, new, content = form(run), run.add(3), run.store.truth.content
    for host in old:
        cloud.say(host, InstanceState.GONE)
    run.split(old, new)
    path = heartbeat_path(run.store.backups()[-1].folder)
    last = content[path]
    run.until(lambda: content[path] != last, None)
    start_at_once(run, new)
    run.simulation.run(after)
    trouble(run, old)
    if run.within(60.0, lambda: any(map(RESTORE_CLAIM.fullmatch, content))):
        run.checks.violated("unwanted", "a restore has stopped the living cluster")
    run.switch_off(new)
    run.store.delays.clear()
    run.simulation.heal()
    run.switch_on([each for each in old if each.daemon is None])


def writer_of(hosts):
    """The node that writes the change log writes the heartbeat too."""
    (host,) = (h for h in hosts if h.daemon.change_log.report().revision)
    return host


def writer_dies(run, old):
    """Its machine, or only its e2d."""
    if run.simulation.seed % 2:
        run.simulation.kill(writer_of(old))
    else:
        run.switch_off([writer_of(old)])


def leader_dies(run, old):
    """The election may also make another node the writer."""
    leader = run.simulation.world.leader_of(run.checks.opened[0])
    run.switch_off([each for each in old if each.name == leader])


def writer_freezes(run, old):
    """Its etcd hangs, and its e2d goes on."""
    world, name = run.simulation.world, writer_of(old).name
    world.pause(name)
    run.simulation.after(55.0, partial(world.resume, name))
    # A new node that saw an earlier write holds the restore back, so check the cause.
    content = run.store.truth.content
    path = heartbeat_path(run.store.backups()[-1].folder)
    last = content[path]
    if not run.within(SHORT[0], lambda: content[path] != last, 0.5):
        run.checks.violated("unwanted", "the heartbeat stood still for a whole watch")


def writer_cut_off(run, old):
    """Its etcd reaches no other member, and its e2d still gossips."""
    writer = writer_of(old)
    run.simulation.world.split([writer.name], [h.name for h in old if h is not writer])


def writer_stalls(run, old):
    """The store hangs for that node alone."""
    run.store.delays[writer_of(old).name] = 60.0


def store_stalls(run, old):
    """It hangs for all without an error, and answers the new nodes first."""
    for host in run.hosts:
        run.store.delays[host.name] = 48.0 if host in old else 40.0
    run.simulation.run(39.0)
    run.store.delays.clear()


def later_outage(run, old):
    """The new nodes see a heartbeat. Then the old ones lose the store for a while."""
    run.simulation.run(15.0)
    run.store.cut_off.update(each.name for each in old)
    if run.simulation.seed % 2:
        run.store.set_fault(StoreFault.OUTAGE)
        run.simulation.after(5.0, partial(run.store.set_fault, None))
    run.simulation.after(50.0, run.store.cut_off.clear)


SCENARIOS = {
    "single": logged(single, size=1),
    "fleet": logged(fleet, SHORT),
    "new_writer": logged(new_writer),
    "no_log": logged(fleet, THREE_MINUTES, logs=False),
    "majority": logged(majority, policy=HOURLY_SURVIVOR),
    "booted": logged(booted),
    "no_clock": logged(no_clock),
    "disks_back": logged(disks_back),
    "writer_dies": logged(alive, writer_dies, make_ring=gossip_ring),
    "leader_dies": logged(alive, leader_dies),
    "writer_freezes": logged(alive, writer_freezes),
    "writer_cut_off": logged(alive, writer_cut_off),
    "writer_stalls": logged(alive, writer_stalls, make_ring=gossip_ring),
    "store_stalls": logged(alive, store_stalls),
    # No new node has seen a late write yet, which would make the watch longer.
    "store_stalls_early": logged(partial(alive, after=3.0), store_stalls),
    "writer_stalls_early": logged(
        partial(alive, after=3.0), writer_stalls, make_ring=gossip_ring
    ),
    "later_outage": logged(alive, later_outage),
}


class WatchTests(SynchronousTestCase):
    """A lost cluster is restored soon, and a living one is noticed."""

    timeout = 3600.0

    @slow
    def test_scenarios(self):
        """Each ends with one cluster."""
        failed = [
            f"{name}, {story}"
            for name, scenario in sample(SCENARIOS.items())
            for story in failing_seeds(scenario, range(10 if LONG else 1))
        ]
        self.assertEqual(failed, [])

    @thorough
    def test_older_release(self):
        """Its heartbeat says that the next one takes a minute."""
        self.patch(heartbeats, "HEARTBEAT_SECONDS", 60.0)
        self.assertEqual(logged(fleet, THREE_MINUTES).run(0), 1)


@long
class MutantTests(SynchronousTestCase):
    """The scenarios notice wrong rules."""

    def assert_caught(self, name, old, new, module="cluster.recovery.watching"):
        """One of the first seeds restores when it must not."""
        parts = changed_parts(name, ((module, old, new),))
        with self.assertRaises(PropertyViolated) as caught:
            list(map(evolve(SCENARIOS[name], parts=parts).run, range(12)))
        self.assertEqual(caught.exception.property, "unwanted")

    def test_too_short(self):
        """The watch leaves no time for another writer."""
        self.assert_caught("writer_stalls_early", "INTERVALS = 3.0", "INTERVALS = 1.8")

    def test_no_log(self):
        """It is short without a change log."""
        self.assert_caught("no_log", " and stored.is_logged", "")

    def test_seen_alive(self):
        """It is short for a cluster that has just been seen to write."""
        old = "long_interval if may_outlive else "
        self.assert_caught("later_outage", old, "")

    def test_old_listing(self):
        """An answer of discovery from before the claim will do."""
        old = "situation.observation.instances.is_after_claim"
        self.assert_caught("disks_back", old, "True", "cluster.recovery.fencing")

    def test_frozen_writer(self):
        """A node stays the writer although its etcd has no quorum."""
        old = "(view.asked and not has_leader) or is_alone"
        self.assert_caught("writer_freezes", old, "False", "cluster.backups.writers")

    def test_stall_counts(self):
        """A store that hangs shows that the heartbeat stands still."""
        self.assert_caught(
            "store_stalls_early",
            "watch.leave_out(now",
            "float(now",
            "snapshots.reading.polling",
        )
