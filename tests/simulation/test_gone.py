"""Simulated clusters in a cloud that says which instances are gone."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from attrs import evolve

from twisted.trial.unittest import SynchronousTestCase

from e2d.model import InstanceState, MemberID
from simulation.cluster.cloud import Cloud
from simulation.cluster.daemon import Host
from simulation.cluster.gossip_ring import gossip_ring
from simulation.recovery.faults import KILLS
from simulation.recovery.run import RecoveryRun
from simulation.recovery.scenarios import STORED, SURVIVOR, RecoveryScenario
from simulation.swim.simulation import PropertyViolated
from tests.options import LONG, long, slow, thorough
from tests.simulation.changed import Edit
from tests.simulation.cloud_stories import _tell, in_cloud, terminate
from tests.simulation.recovery_mutants import changed_parts
from tests.simulation.trying import failing_seeds

SOON = 30.0
"""Seconds from a termination until another node votes."""


def move_disks(run: RecoveryRun, cloud: Cloud, hosts: Sequence[Host]) -> None:
    """Start new instances with the disks and addresses of these."""
    for host in hosts:
        cloud.launch(host)
    run.switch_on(hosts)


def expect_whole(run: RecoveryRun, seconds: float = SOON) -> None:
    """There are three voters again in time."""
    if not run.within(seconds, run.is_whole, 1.0):
        run.checks.violated("slow", f"not whole after {seconds} s")


def expect_no_removal(run: RecoveryRun, seconds: float = 45.0) -> None:
    """No member is removed, for less than ``evictAfter``."""
    removed: list[MemberID] = []
    run.simulation.removals.append(removed.append)
    if run.within(seconds, lambda: removed):
        run.checks.violated("haste", "a member was removed")


def terminated(run: RecoveryRun, cloud: Cloud) -> None:
    """Any member, after a clean stop or without."""
    host = run.random.choice(run.form())
    if run.simulation.seed % 2:
        run.simulation.stop(host, lambda: None)
        run.until(lambda: host.daemon is None)
    terminate(run, cloud, [host])
    run.switch_on(run.add(1))
    expect_whole(run)


def others_restarted(run: RecoveryRun, cloud: Cloud) -> None:
    """Only the heartbeat still knows the instance."""
    terminate(run, cloud, run.form()[:1])
    for host in run.hosts:
        run.simulation.kill(host)
    run.simulation.run(2 * SOON)
    run.switch_on([*run.hosts, *run.add(1)])
    expect_whole(run)


def going(run: RecoveryRun, cloud: Cloud) -> None:
    """An instance is stopped, and later not listed by a cloud without scopes."""
    cloud.scope = None
    host = run.form()[0]
    run.switch_off([host])
    cloud.say(host, InstanceState.GOING)
    expect_no_removal(run)
    del cloud.instances[cloud.ids[host]]
    expect_no_removal(run)
    run.switch_on([host])


def wrongly_gone(run: RecoveryRun, cloud: Cloud) -> None:
    """Only raft still hears a follower that the provider calls gone."""
    hosts = run.form()
    (consensus,) = run.simulation.world.clusters.values()
    leader = consensus.nodes[consensus.leader or MemberID(0)]
    host = next(h for h in hosts if (p := h.machine.process) and p.node is not leader)
    cloud.say(host, InstanceState.GONE)
    run.simulation.close_port(host)
    expect_no_removal(run)
    run.simulation.heal()


def disk_moved(run: RecoveryRun, cloud: Cloud) -> None:
    """Members are back on new instances, whose ids they may not know. One reboots."""
    hosts = run.form()[:2]
    terminate(run, cloud, hosts)
    run.simulation.run(SOON)
    cloud.cut_off.update(hosts[: run.simulation.seed % 2])
    move_disks(run, cloud, hosts)
    run.simulation.run(SOON)
    run.switch_off(hosts[:1])
    expect_no_removal(run)
    run.switch_on(hosts[:1])


def founders(run: RecoveryRun, cloud: Cloud) -> None:
    """One or two founders end when two nodes are bound, and none has started."""

    def bound() -> list[Host]:
        return [h for h in run.hosts if h.machine.mount.disk.agreement.proposal]

    run.switch_on(run.hosts)
    run.until(lambda: bound()[1:], None)
    hosts = sorted(run.hosts, key=lambda each: each.machine.mount.disk.node_id)
    lost = (hosts[:2], hosts[:1])[run.simulation.seed % 2]
    terminate(run, cloud, lost)
    run.switch_on(run.add(len(lost)))
    expect_whole(run, 55.0)


def fleet(run: RecoveryRun, cloud: Cloud) -> None:
    """All instances end, and new ones come at other addresses."""
    terminate(run, cloud, run.form())
    run.switch_on(run.add(3))
    run.begin_faults()


def restorer(run: RecoveryRun, cloud: Cloud) -> None:
    """Then the restorer ends, to which all have promised."""
    fleet(run, cloud)
    run.until(lambda: len(run.checks.promised) >= len(run.hosts), None)
    terminate(run, cloud, [h for h in run.hosts if h.machine.mount.disk.restoring])
    run.switch_on(run.add(1))


def majority(run: RecoveryRun, cloud: Cloud) -> None:
    """Two of three end."""
    terminate(run, cloud, run.form()[:2])
    run.switch_on(run.add(2))


def majority_moved(run: RecoveryRun, cloud: Cloud) -> None:
    """Two of three serve on new instances, unheard by the third and by a spare."""
    first, *others = run.form()
    spares = run.add(1)
    run.switch_on(spares)
    run.simulation.run(SOON / 2)
    terminate(run, cloud, others)
    run.split([first, *spares], others)
    move_disks(run, cloud, others)
    run.expect_no_restore(4 * SOON)
    run.simulation.heal()


def spares_took_over(run: RecoveryRun, cloud: Cloud) -> None:
    """A member is cut off, and the cluster moves to nodes that it knew as spares."""
    first, *others = run.form()
    spares = run.add(2)
    run.switch_on(spares)
    run.simulation.run(SOON / 2)
    run.split([first], [*others, *spares])
    run.simulation.run(2 * SOON)
    for host in others:
        terminate(run, cloud, [host])
        run.expect_no_restore(2 * SOON)
    # No old peer is left to tell its etcd of its removal; e2d asks at a start.
    run.switch_off([first])
    run.simulation.heal()
    run.switch_on([first])


def fleet_wrongly_gone(run: RecoveryRun, cloud: Cloud) -> None:
    """Only the heartbeat shows that the old cluster serves."""
    old, new = run.form(), run.add(3)
    for host in old:
        cloud.say(host, InstanceState.GONE)
    run.split(old, new)
    run.switch_on(new)
    run.expect_no_restore(4 * SOON)
    run.switch_off(new)
    run.simulation.heal()


def _overnight(run: RecoveryRun, cloud: Cloud) -> None:
    terminate(run, cloud, run.form())
    cloud.forget()


def _expect_halt(run: RecoveryRun, word: str) -> None:
    """New nodes restore nothing, and say why. Then an operator helps."""
    run.switch_on(run.add(3))
    run.expect_no_restore(3 * SOON)
    step = run.hosts[0].daemon.loop.decisions.plan
    if word not in step.reason:
        run.checks.violated("unexplained", str(step))
    run.command(run.hosts[0])


def forgotten(run: RecoveryRun, cloud: Cloud) -> None:
    """The cloud has forgotten the fleet. That is confirmed during the watch."""
    _overnight(run, cloud)
    run.switch_on(run.add(3))
    run.expect_no_restore(30.0)
    for host in run.hosts:
        if len(host.daemon.loop.last_situation().observation.instances.gone) < 3:
            run.checks.violated("slow", "not confirmed by the end of the watch")


def forgotten_restorers(run: RecoveryRun, cloud: Cloud) -> None:
    """Only a claim names the forgotten instances."""
    terminate(run, cloud, run.form())
    run.switch_on(run.add(3))
    run.until(lambda: run.checks.committed, None)
    terminate(run, cloud, run.hosts)
    cloud.forget()
    run.switch_on(run.add(3))


def other_account(run: RecoveryRun, cloud: Cloud) -> None:
    """The new nodes ask where the old instances never were."""
    _overnight(run, cloud)
    cloud.scope = "2/north"
    _expect_halt(run, "1/north")


def not_recorded(run: RecoveryRun, cloud: Cloud) -> None:
    """The heartbeat is one of e2d 1.1."""
    cloud.scope = None
    _overnight(run, cloud)
    cloud.scope = "1/north"
    _expect_halt(run, "recorded")


def stale_answers(run: RecoveryRun, cloud: Cloud) -> None:
    """A stopped instance is missing from two answers in three."""
    host = run.form()[0]
    run.switch_off([host])
    cloud.say(host, InstanceState.GOING)
    name = cloud.ids[host]
    for _ in range(3):
        instance = cloud.instances.pop(name)
        expect_no_removal(run, 12.0)
        cloud.instances[name] = instance
        expect_no_removal(run, 6.0)
    run.switch_on([host])


def listed_again(run: RecoveryRun, cloud: Cloud) -> None:
    """Stopped instances seem forgotten, and are listed again before the watch ends."""
    old = run.form()
    run.switch_off(old)
    hidden = dict(cloud.instances)
    cloud.instances.clear()
    new = run.add(3)
    run.switch_on(new)
    run.simulation.run(25.0)
    cloud.instances.update(hidden)
    run.expect_no_restore(2 * SOON)
    run.switch_off(new)
    run.switch_on(old)


def no_third_node(run: RecoveryRun, cloud: Cloud) -> None:
    """A cluster that is restored on two nodes opens without waiting for a third."""
    terminate(run, cloud, run.form()[:2])
    run.switch_on(run.add(1))
    run.until(lambda: run.checks.committed)
    if not run.within(SOON, lambda: run.checks.opened[1:]):
        run.checks.violated("slow", "the restored cluster stays closed")
    run.switch_on(run.add(1))


NO_STORE = evolve(SURVIVOR, store=None)
ALONE = evolve(NO_STORE, serves_at_once=True)
"""Only the fence keeps a lone survivor from restoring."""
QUICK = evolve(STORED, snapshot_interval=10.0)
"""Its watch takes 30 seconds, as that of a cluster with a change log."""

SCENARIOS = {
    "terminated": evolve(in_cloud(terminated), make_ring=gossip_ring),
    "others_restarted": in_cloud(others_restarted, STORED),
    "going": in_cloud(going),
    "wrongly_gone": in_cloud(wrongly_gone),
    "disk_moved": in_cloud(disk_moved, STORED),
    "founders": in_cloud(founders, STORED),
    "fleet": evolve(in_cloud(fleet, STORED), faults=KILLS),
    "restorer": in_cloud(restorer, STORED),
    "majority": in_cloud(majority, SURVIVOR),
    "majority_no_store": in_cloud(majority, NO_STORE),
    "majority_moved": in_cloud(majority_moved, NO_STORE),
    "spares_took_over": RecoveryScenario(
        partial(_tell, spares_took_over), evolve(ALONE, evict_after=SOON)
    ),
    "fleet_wrongly_gone": in_cloud(fleet_wrongly_gone, STORED),
    "forgotten": in_cloud(forgotten, QUICK),
    "no_third_node": in_cloud(no_third_node, evolve(SURVIVOR, even_patience=60.0)),
}

LONG_SCENARIOS = {
    story.__name__: in_cloud(story, QUICK)
    for story in (
        forgotten_restorers,
        other_account,
        not_recorded,
        stale_answers,
        listed_again,
    )
}
ALL_SCENARIOS = SCENARIOS | LONG_SCENARIOS

_MEMORY = "cluster.memory.placements"


class GoneTests(SynchronousTestCase):
    """What is gone is not waited for, and all else is."""

    timeout = 3600.0

    @thorough
    def test_scenarios(self) -> None:
        """The invariants hold, and the cluster comes back with no operator."""
        failed = [
            f"{name}, {story}"
            for name, scenario in (ALL_SCENARIOS if LONG else SCENARIOS).items()
            for story in failing_seeds(scenario, range(6 if LONG else 1))
        ]
        self.assertEqual(failed, [])

    @slow
    def test_first_heartbeat(self) -> None:
        """An e2d that has just started does not overwrite ids that it has not read."""
        self.assertEqual(SCENARIOS["others_restarted"].run(4), 0)


@long
class MutantTests(SynchronousTestCase):
    """The scenarios notice wrong rules."""

    def assert_caught(self, name: str, violated: str, *edits: Edit) -> None:
        """One of the first seeds of a scenario violates this."""
        scenario = evolve(ALL_SCENARIOS[name], parts=changed_parts(name, edits))
        with self.assertRaises(PropertyViolated) as caught:
            list(map(scenario.run, range(12)))
        self.assertEqual(caught.exception.property, violated)

    def test_by_address(self) -> None:
        """An instance counts as gone if one at its address is."""
        old = "for instance in ended if instance.instance_id"
        new = "for instance in listed if instance.address in {e.address for e in ended}"
        self.assert_caught("disk_moved", "haste", (_MEMORY, old, new))

    def test_going_counts(self) -> None:
        """So does one that is stopped."""
        edit = (_MEMORY, "is InstanceState.GONE", "is not InstanceState.RUNNING")
        self.assert_caught("going", "haste", edit)

    def test_any_scope(self) -> None:
        """An absence counts wherever discovery looks."""
        edit = (_MEMORY, " and self._scopes.get(name) == scope", "")
        self.assert_caught("other_account", "unwanted", edit)
        self.assert_caught("not_recorded", "unwanted", edit)

    def test_one_answer(self) -> None:
        """The first answer that lacks an instance is believed."""
        edit = (_MEMORY, ">= FORGOTTEN_SECONDS", ">= 0")
        self.assert_caught("stale_answers", "haste", edit)

    def test_no_raft_silence(self) -> None:
        """The leader is not asked."""
        edit = ("cluster.membership.evidence", "if silent and gossips", "if gossips")
        self.assert_caught("wrongly_gone", "haste", edit)

    def test_stale_id(self) -> None:
        """A node that names no instance keeps its last one."""
        old = "if peer.alive or peer.state is not None:"
        new = "if peer.state and peer.state.instance_id:"
        self.assert_caught("disk_moved", "haste", (_MEMORY, old, new))

    def test_disks_end_with_instances(self) -> None:
        """Instances that are not heard do not matter for a fence."""
        edit = ("cluster.recovery.fencing", " and gone_counts", "")
        # A survivor also waits for such instances, since they may be newer members.
        no_wait = ("cluster.recovery.voter_lists", "    if silent:", "    if False:")
        parts = changed_parts("no wait", [no_wait])
        evolve(ALL_SCENARIOS["majority_moved"], parts=parts).run(0)
        self.assert_caught("majority_moved", "unwanted", edit, no_wait)

    def test_founders_are_waited_for(self) -> None:
        """A founding takes no notice."""
        edit = ("cluster.bootstrap.agreement", "self.gone.union", "frozenset")
        self.assert_caught("founders", "slow", edit)
