"""Losses in a cloud that need no operator, with the default intervals."""

import re
from functools import partial

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.interfaces import JobFailed
from e2d.model import InstanceState
from e2d.model.codes import Code
from simulation.cluster.gossip_ring import gossip_ring
from simulation.etcd.restorer import FakeRestorer
from simulation.recovery.scenarios import HOURLY_SURVIVOR
from simulation.recovery.stories import expect_backup
from simulation.swim.simulation import PropertyViolated
from tests.options import long, slow, thorough
from tests.simulation.cloud_stories import (
    SHORT,
    expect_commit,
    form,
    logged,
    start_at_once,
    terminate,
)
from tests.simulation.recovery_mutants import changed_parts
from tests.simulation.trying import failing_seeds


def plans(hosts):
    """The plans of the daemons that run."""
    return [host.daemon.view.report().plan for host in hosts if host.daemon]


def expect_no_halt(run, hosts, seconds):
    """Nothing is restored, and no operator is called."""

    def halts():
        return [plan.reason for plan in plans(hosts) if plan.kind == "halt"]

    if run.within(seconds, lambda: run.checks.committed or halts(), 0.5):
        run.checks.violated("unwanted", str(halts() or "a restore"))


def expect_told(run, hosts, pattern):
    """Every node says this."""
    for plan in plans(hosts):
        if not re.search(pattern, f"{plan.code} {plan.reason}; {plan.remedy}"):
            run.checks.violated("untold", f"{plan} lacks {pattern}")


def shut_down(run, cloud, hosts):
    """Switch machines off whose instances are not gone yet."""
    run.switch_off(hosts)
    for host in hosts:
        cloud.shut_down(host)


# -- two of three -----------------------------------------------------------------


def lose_two(run, cloud):
    """Return the survivor."""
    survivor, *lost = run.random.sample(form(run), 3)
    terminate(run, cloud, lost)
    return survivor


def two_lost(run, cloud):
    """New nodes start in the same second."""
    lose_two(run, cloud)
    start_at_once(run, run.add(2))
    expect_no_halt(run, run.hosts, 25.0)
    expect_commit(run, 2, 25)


def two_lost_by_hand(run, cloud):
    """In another mode all nodes name the command."""
    lose_two(run, cloud)
    start_at_once(run, run.add(2))
    run.expect_no_restore(60.0)
    expect_told(run, run.hosts, "instance that is gone.*; run `e2d recover`")
    run.command(run.random.choice(run.hosts))


def survivor_behind(run, cloud):
    """The backup is newer."""
    survivor, *lost = run.random.sample(form(run), 3)
    run.simulation.world.split([survivor.name], [host.name for host in lost])
    run.simulation.run(20.0)
    terminate(run, cloud, lost)
    run.simulation.heal()
    start_at_once(run, run.add(2))
    expect_backup(run)


def survivor_crashes(run, cloud):
    """Its etcd never runs for long."""
    kill = partial(run.simulation.world.kill, lose_two(run, cloud).name)
    start_at_once(run, run.add(2))
    if not run.within(60.0, lambda: run.checks.promised or kill(), 0.5):
        run.checks.violated("slow", "no restore was proposed")


def survivor_without_disk(run, cloud):
    """Its disk is full or broken, so it can promise nothing. It is terminated, too."""
    survivor = lose_two(run, cloud)
    world = run.simulation.world
    (world.fill, world.break_disk)[run.simulation.seed % 2](survivor.name)
    start_at_once(run, run.add(2))
    run.expect_no_restore(60.0)
    expect_told(run, run.hosts[1:], r"run `e2d status` on \w+$")
    terminate(run, cloud, [survivor])
    start_at_once(run, run.add(1))
    expect_commit(run, 2, 60)


def survivor_damaged(run, cloud):
    """The test makes its data unusable. Only an operator gives that data up."""
    survivor = lose_two(run, cloud)
    start_at_once(run, run.add(2))
    run.expect_no_restore(60.0)
    expect_told(run, run.hosts, "page is damaged.*`e2d recover`.*`e2d snapshot restore")
    run.restore(survivor)
    expect_backup(run)


# -- all three --------------------------------------------------------------------


def scaled_to_zero(run, cloud):
    """The nodes stop one by one, and new ones come when the cloud has forgotten."""
    for host in run.random.sample(form(run), 3):
        run.expect_no_restore(90.0 if len(run.hosts) == 1 else 30.0)
        cloud.shut_down(host)
        run.simulation.stop(host, lambda: None)
        run.until(lambda host=host: host.daemon is None)
        terminate(run, cloud, [host])
    cloud.forget()
    start_at_once(run, run.add(3))
    expect_no_halt(run, run.hosts, 25.0)
    expect_commit(run, 4, 10)


def last_two_end(run, cloud):
    """A member and a spare are still in their termination hooks."""
    hosts = [*form(run), *run.add(1)]
    start_at_once(run, hosts[3:])
    for host in hosts:
        cloud.shut_down(host)
    terminate(run, cloud, hosts[:2])
    run.expect_no_restore(90.0)
    terminate(run, cloud, hosts)
    start_at_once(run, run.add(3))
    expect_commit(run, *SHORT)


def shutting_down(run, cloud):
    """Discovery is late, the old instances end slowly, and a new one boots slowly."""
    old = form(run)
    new = run.add(4)
    shut_down(run, cloud, old)
    # A last write that is stamped later than the new nodes' start lengthens the watch.
    run.simulation.run(10.0)
    cloud.launch(new[3])
    cloud.cut_off.update(new)
    start_at_once(run, new[:3])
    expect_no_halt(run, new, 20.0)
    cloud.cut_off.clear()
    expect_no_halt(run, new, 40.0)
    terminate(run, cloud, old)
    expect_no_halt(run, new, 20.0)
    start_at_once(run, new[3:])
    expect_commit(run, 2, 35)


def never_ending(run, cloud):
    """The wait becomes the halt."""
    old = form(run)
    shut_down(run, cloud, old)
    start_at_once(run, run.add(3))
    run.expect_no_restore(run.simulation.policy.quorum_patience + 30.0)
    expect_told(run, run.hosts, Code.STORE_HOLDS.value)
    terminate(run, cloud, old)


# -- a cluster that serves without its store --------------------------------------


def call_gone(cloud, hosts):
    """Let discovery be wrong."""
    for host in hosts:
        cloud.say(host, InstanceState.GONE)


def still_heartbeat(run, cloud):
    """
    New nodes watch it for minutes, as spares or out of reach. Then it seems lost, and
    reaches the store again within the time of a watch.
    """
    old = form(run)
    new = run.add(3)
    run.store.cut_off.update(host.name for host in old)
    if run.simulation.seed % 2:
        run.split(old, new)
    start_at_once(run, new)
    run.expect_no_restore(100.0)
    run.split(old, new)
    call_gone(cloud, old)
    run.expect_no_restore(20.0)
    run.store.cut_off.clear()
    run.expect_no_restore(40.0)
    run.switch_off(new)
    run.simulation.heal()


def no_verdict(run, cloud):
    """As before, while discovery fails or the old instances are in their hooks."""
    old = form(run)
    new = run.add(3)
    run.store.cut_off.update(host.name for host in old)
    run.split(old, new)
    if run.simulation.seed % 2:
        cloud.cut_off.update(new)
    else:
        for host in old:
            cloud.shut_down(host)
    start_at_once(run, new)
    expect_no_halt(run, new, 45.0)
    cloud.cut_off.clear()
    call_gone(cloud, old)
    run.expect_no_restore(28.0)
    run.switch_off(new)
    run.store.cut_off.clear()
    run.simulation.heal()


def one_witness(run, cloud):
    """Only one of the new nodes has seen it write after it seemed lost."""
    old = form(run)
    new = run.add(3)
    call_gone(cloud, old)
    run.split(old, new)
    start_at_once(run, new[:1])
    run.simulation.run(25.0)
    run.store.cut_off.update(host.name for host in old)
    start_at_once(run, new[1:])
    run.expect_no_restore(70.0)
    expect_told(run, new, "restores in 1 m .* after it seemed lost")
    run.switch_off(old)
    run.simulation.heal()


def one_countdown(run, cloud):
    """Nodes that start at different times show the same time."""
    terminate(run, cloud, form(run))
    for _ in range(3):
        start_at_once(run, run.add(1))
        run.simulation.run(7.0)
    found = [re.search(r"restores in (\d+) s", p.reason) for p in plans(run.hosts)]
    seconds = [int(match[1]) for match in found]
    if max(seconds) - min(seconds) > 2:
        run.checks.violated("untold", f"the countdowns are {seconds}")


in_survivor_mode = partial(logged, policy=HOURLY_SURVIVOR)

SCENARIOS = {
    "two_lost": in_survivor_mode(two_lost, make_ring=gossip_ring),
    "two_lost_by_hand": logged(two_lost_by_hand),
    "survivor_behind": in_survivor_mode(survivor_behind),
    "survivor_crashes": in_survivor_mode(survivor_crashes),
    "survivor_without_disk": in_survivor_mode(survivor_without_disk),
    "scaled_to_zero": in_survivor_mode(scaled_to_zero),
    "last_two_end": in_survivor_mode(last_two_end),
    "shutting_down": logged(shutting_down),
    "never_ending": logged(
        never_ending, policy=evolve(HOURLY_SURVIVOR, quorum_patience=60.0)
    ),
    "still_heartbeat": logged(still_heartbeat),
    "no_verdict": logged(no_verdict),
    "one_witness": logged(one_witness),
    "one_countdown": logged(one_countdown),
}


class UnattendedTests(SynchronousTestCase):
    """The cluster comes back in time, and the nodes say what they know."""

    timeout = 3600.0

    @slow
    def test_still_heartbeat(self):
        """A4: a cluster that has served without its store is still noticed."""
        self.assertEqual(SCENARIOS["still_heartbeat"].run(0), 0)

    @slow
    def test_scaled_to_zero(self):
        """Only the new instances restore the cluster."""
        self.assertEqual(SCENARIOS["scaled_to_zero"].run(0), 1)

    @long
    def test_scenarios(self):
        """Each ends with one cluster."""
        failed = [
            f"{name}, {story}"
            for name, scenario in SCENARIOS.items()
            for story in failing_seeds(scenario, range(4))
        ]
        self.assertEqual(failed, [])

    @thorough
    def test_survivor_damaged(self):
        """All nodes name the failure, and the command that restores the backup."""

        def fail(_restorer, _source):
            raise JobFailed("a page is damaged")

        self.patch(FakeRestorer, "_copy", fail)
        self.assertEqual(in_survivor_mode(survivor_damaged).run(0), 1)


@long
class MutantTests(SynchronousTestCase):
    """The scenarios notice wrong rules."""

    def assert_caught(self, name, module, old, new):
        """One of the first seeds restores when it must not."""
        parts = changed_parts(name, ((f"cluster.recovery.{module}", old, new),))
        with self.assertRaises(PropertyViolated) as caught:
            list(map(evolve(SCENARIOS[name], parts=parts).run, range(12)))
        self.assertIn(caught.exception.property, ("unwanted", "two clusters"))

    def test_early_watch(self):
        """A4: the heartbeat's stillness counts while its cluster serves."""
        old = "min(cluster.still_for, lost_for)"
        self.assert_caught("still_heartbeat", "watching", old, "cluster.still_for")

    def test_watch_without_verdict(self):
        """A4: the watch runs while discovery's verdict is only expected."""
        old = "voter.seems_gone"
        self.assert_caught("no_verdict", "watching", old, "voter.is_ending")

    def test_no_witness(self):
        """The restorer ignores what another node has seen."""
        old = "node.state.saw_writes and is_automatic"
        self.assert_caught("one_witness", "countdown", old, "False")

    def test_last_node(self):
        """A survivor restores although no other node could join it."""
        old = "len(staying) >= needed"
        self.assert_caught("scaled_to_zero", "orders", old, "True")
