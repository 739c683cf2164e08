"""What happens to a cluster with a large database. Each story ends with all well."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial

from e2d.cluster.restarts.rules import restart_record
from e2d.interfaces import EtcdRefused
from e2d.model import MemberID
from e2d.model.maintenance import DefragMode
from simulation.cluster.daemon import Host, SimulatedDaemon
from simulation.cluster.fault_injector import DATAGRAM_FAULTS
from simulation.cluster.full import AIMED, FAULTS, LIVE, LOSSES, MB, QUOTA, FullCluster
from simulation.cluster.gossip_ring import gossip_ring
from simulation.cluster.maintenance import UNNOTICED_SECONDS, node_of
from simulation.cluster.parts import REAL_PARTS, DaemonParts
from simulation.cluster.ring import instant_ring
from simulation.swim.simulation import PropertyViolated

FAULT_SECONDS = 45.0


def with_faults(cluster: FullCluster) -> None:
    """Faults of all kinds, while snapshots are taken and a disk may run short."""
    for host in cluster.hosts:
        begins, lasts = (cluster.random.uniform(0.0, 30.0) for _ in range(2))
        cluster.simulation.after(begins, partial(cluster.stream_snapshot, host, lasts))
    faults = cluster.random.choice((FAULTS, AIMED, AIMED, LOSSES))
    real_ring = cluster.simulation.make_ring is gossip_ring
    machine = cluster.random.choice(cluster.hosts).machine
    free_bytes = machine.free_bytes
    if cluster.random.random() < 0.25:
        soon(cluster, partial(setattr, machine, "free_bytes", LIVE // 2))
    cluster.faults(FAULT_SECONDS, (*faults, *(DATAGRAM_FAULTS if real_ring else ())))
    machine.free_bytes = free_bytes


def voters(cluster: FullCluster) -> list[Host]:
    """The hosts of the voters on which e2d runs, in random order."""
    hosts = [
        host
        for host in cluster.hosts
        if host.daemon and (node := node_of(host)) and node.votes
    ]
    return cluster.random.sample(hosts, len(hosts))


def order(cluster: FullCluster, what: str, nodes: int = 1) -> None:
    """Give an order on so many nodes at once, and again until one has taken it."""
    for _ in range(30):
        results = [
            cluster.command(getattr(host.daemon, what).order("uid 0"))
            for host in voters(cluster)[:nodes]
        ]
        for _ in range(100):
            cluster.run(0.1)
            if any(results):
                return
    raise PropertyViolated("order refused", f"seed {cluster.simulation.seed}")


def soon(cluster: FullCluster, act: Callable[[], object]) -> None:
    """Do something while there are faults, if the cluster has quorum then."""

    def if_possible() -> None:
        consensus = cluster.consensus
        if any(map(consensus.commits, consensus.leaders())):
            with suppress(EtcdRefused):
                act()

    cluster.simulation.after(cluster.random.uniform(0.0, 25.0), if_possible)


def automatic(cluster: FullCluster) -> None:
    """Most of each file is unused."""
    cluster.fragment()
    cluster.run(8.0)
    with_faults(cluster)
    cluster.until("fragmented", cluster.is_defragmented)


def ordered(cluster: FullCluster) -> None:
    """``e2d defrag``, which an operator repeats if it has failed."""
    cluster.fragment()
    order(cluster, "defrags")
    with_faults(cluster)
    cluster.settle()
    if cluster.record().ended:
        order(cluster, "defrags")
    cluster.until("fragmented", cluster.is_defragmented)


def repaired(cluster: FullCluster) -> None:
    """History fills the quota."""
    cluster.overflow()
    with_faults(cluster)


def ordered_when_full(cluster: FullCluster) -> None:
    """``e2d defrag`` or a rolling restart is ordered in the middle of the repair."""
    cluster.simulation.latency = 0.2
    cluster.overflow()
    cluster.run(cluster.random.uniform(0.0, 10.0))
    order(cluster, cluster.random.choice(("defrags", "restarts")))
    with_faults(cluster)


def room_is_made(cluster: FullCluster) -> None:
    """Current keys fill the quota, until a user deletes some."""
    cluster.put(b"more", QUOTA - LIVE + MB)
    with_faults(cluster)
    cluster.delete(b"more")


def full_in_defrag(cluster: FullCluster) -> None:
    """The alarm is raised in the middle of a defragmentation."""
    cluster.fragment()
    if cluster.random.random() < 0.5:
        order(cluster, "defrags")
    else:
        cluster.run(12.0)
    soon(cluster, cluster.overflow)
    with_faults(cluster)


def full_in_restart(cluster: FullCluster) -> None:
    """The alarm is raised in the middle of a rolling restart."""
    order(cluster, "restarts")
    soon(cluster, cluster.overflow)
    with_faults(cluster)


def _raise_quota(cluster: FullCluster) -> None:
    cluster.put(b"more", QUOTA - LIVE + MB)
    cluster.run(cluster.random.uniform(0.0, 15.0))
    cluster.set_quota(2 * QUOTA)
    order(cluster, "restarts", nodes=cluster.random.choice((1, 2)))


def _has_new_quota(cluster: FullCluster) -> bool:
    processes = (host.machine.process for host in cluster.hosts)
    return all(each and each.quota_bytes > QUOTA for each in processes)


def _finish_restart(cluster: FullCluster) -> None:
    """The order ends with a lost member, and when all e2ds that know it are killed."""
    done = partial(_has_new_quota, cluster)
    cluster.run(10.0)
    cluster.until("not restarted", lambda: done() or not _is_ordered(cluster))
    if not done() and cluster.simulation.killed:
        order(cluster, "restarts")
    cluster.until("not restarted", done)


def _is_ordered(cluster: FullCluster) -> bool:
    seen = (e.daemon.loop.last_situation() for e in voters(cluster) if e.daemon)
    records = (restart_record(each.observation) for each in seen if each)
    return any(each is None or each.due for each in records)


def quota_raised(cluster: FullCluster) -> None:
    """A rolling restart under the alarm, ordered on one node or on two at once."""
    _raise_quota(cluster)
    with_faults(cluster)
    _finish_restart(cluster)


def disarmed(cluster: FullCluster) -> None:
    """The same, and somebody disarms the alarm in the middle."""
    _raise_quota(cluster)
    soon(cluster, cluster.disarm)
    with_faults(cluster)
    _finish_restart(cluster)


def cancelled(cluster: FullCluster) -> None:
    """The same is cancelled in the middle, and a user makes room."""

    def cancel() -> None:
        for host in voters(cluster)[:1]:
            assert host.daemon is not None
            cluster.command(host.daemon.restarts.cancel("uid 0"))

    _raise_quota(cluster)
    soon(cluster, cancel)
    with_faults(cluster)
    cluster.delete(b"more")


# -- one thing happens ----------------------------------------------------------------


def in_step(cluster: FullCluster) -> None:
    """For a while all nodes look at the same moments, and requests take time."""
    cluster.simulation.latency = 0.1
    for _ in range(5):
        for host in cluster.hosts:
            assert host.daemon is not None
            host.daemon.wake()
        cluster.run(3.0)
    cluster.simulation.latency = 0.0


def all_fragmented(cluster: FullCluster) -> None:
    """All members want a defragmentation at the same moment."""
    cluster.fragment()
    in_step(cluster)
    cluster.until("fragmented", cluster.is_defragmented)


def all_full(cluster: FullCluster) -> None:
    """The alarm ends when all have room, and not before."""
    cluster.run(UNNOTICED_SECONDS)
    cluster.overflow()
    cluster.until("not writable", lambda: not cluster.leader().replica.alarms)
    if not cluster.is_defragmented():
        raise PropertyViolated("disarmed early", f"seed {cluster.simulation.seed}")


def all_restart(cluster: FullCluster) -> None:
    """A rolling restart under the alarm takes 25 s, apart from defragmentations."""
    cluster.simulation.latency = 0.1
    _raise_quota(cluster)
    in_step(cluster)

    def no_defrag() -> bool:  # the repair may get a turn first
        return not any(e.daemon and e.daemon.defragmenter.busy for e in cluster.hosts)

    for _ in range(25):
        cluster.until("still defragmenting", no_defrag)
        cluster.run(1.0)
        if _has_new_quota(cluster):
            return
    raise PropertyViolated("not restarted", f"seed {cluster.simulation.seed}")


def voter_down(fill: Story, cluster: FullCluster) -> None:
    """The etcd of a voter hangs for some time before."""
    leader = cluster.leader()
    host = next(e for e in voters(cluster) if node_of(e) is not leader)
    cluster.world.pause(host.name)
    cluster.run(UNNOTICED_SECONDS)
    fill(cluster)
    cluster.run(30.0)
    cluster.world.resume(host.name)
    cluster.until("fragmented", cluster.is_defragmented)


def _followers(cluster: FullCluster) -> list[Host]:
    leader = cluster.leader()
    return [each for each in voters(cluster) if node_of(each) is not leader]


def _lose(cluster: FullCluster, host: Host) -> Callable[[], bool]:
    """Destroy a machine. The result tells whether its member has been removed."""
    member_id = _member_id(host)
    cluster.simulation.kill(host)
    cluster.world.replace_machine(host.name)
    host.gone = True
    return lambda: cluster.leader().replica.member_list.find(member_id) is None


def _add_machine(cluster: FullCluster) -> None:
    host = cluster.simulation.add_host(named=cluster.hosts[0].named)
    cluster.set_quota(QUOTA)
    cluster.simulation.start(host)


def voter_lost(cluster: FullCluster) -> None:
    """Under the alarm a voter is lost and removed, and ``e2d defrag`` is run."""
    removed = _lose(cluster, _followers(cluster)[0])
    cluster.overflow()
    cluster.until("not removed", removed)
    order(cluster, "defrags")


def minority_lost(cluster: FullCluster) -> None:
    """As many voters as can be spared are lost under the alarm, and new nodes come."""
    cluster.overflow()
    for host in voters(cluster)[: cluster.simulation.size // 2]:
        _lose(cluster, host)
        _add_machine(cluster)


def seen_to_die(cluster: FullCluster) -> None:
    """``evictAfter`` applies, though the ring forgets the death before that."""
    cluster.overflow()
    removed = _lose(cluster, _followers(cluster)[0])
    cluster.until("not removed", removed, cluster.simulation.policy.evict_after + 30.0)
    _add_machine(cluster)


def lost_with_faults(cluster: FullCluster) -> None:
    """The same, with faults at the time of the removal."""
    minority_lost(cluster)
    cluster.run(cluster.simulation.policy.evict_after - 10.0)
    cluster.faults(FAULT_SECONDS, cluster.random.choice((FAULTS, ("lose_answers",))))


def lost_while_leader_has_no_e2d(cluster: FullCluster) -> None:
    """The leader's e2d is frozen. It might act at any moment, so no other does."""
    (leader,) = set(voters(cluster)) - set(_followers(cluster))
    _lose(cluster, _followers(cluster)[0])
    cluster.simulation.pause(leader)
    cluster.overflow()
    cluster.run(2 * cluster.simulation.policy.evict_after)
    cluster.simulation.resume(leader)
    _add_machine(cluster)


def lost_beside_returned_voter(cluster: FullCluster) -> None:
    """A voter that was just away does not count: its removal may be on its way."""
    lost, *away, _ = _followers(cluster)
    removed = _lose(cluster, lost)
    cluster.overflow()
    cluster.run(cluster.simulation.policy.evict_after - 8.0)
    for host in away:
        cluster.world.pause(host.name)
        cluster.run(8.0)
        cluster.world.resume(host.name)
    first_back = cluster.simulation.now - 8.0
    cluster.until("not removed", removed)
    if cluster.simulation.now - first_back < 25.0:
        raise PropertyViolated("haste", f"seed {cluster.simulation.seed}")
    _add_machine(cluster)


def _stopped_for(what: str, cluster: FullCluster) -> Host:
    cluster.world.defrag_bytes_per_second = 10 * MB
    order(cluster, what)
    cluster.until("not stopped", lambda: cluster.checks.away)
    (host,) = cluster.checks.away
    return host


def dies_in_its_turn(what: str, cluster: FullCluster) -> None:
    """A machine is lost after e2d has stopped its etcd: ``evictAfter`` applies."""
    removed = _lose(cluster, _stopped_for(what, cluster))
    cluster.until("not removed", removed, cluster.simulation.policy.evict_after + 30.0)
    _add_machine(cluster)


def _reboot(
    cluster: FullCluster,
    host: Host,
    *,
    forgotten: bool,
    meanwhile: Callable[[], object] = lambda: None,
) -> None:
    member_id, simulation = _member_id(host), cluster.simulation
    simulation.stop(host, lambda: None)
    cluster.run(20.0)
    if forgotten:
        (leader,) = (e for e in cluster.hosts if node_of(e) is cluster.leader())
        simulation.kill(leader)
        cluster.run(1.0)
        simulation.start(leader)
    end = simulation.now + simulation.policy.keep_seat - 40.0
    meanwhile()
    cluster.run(end - simulation.now)
    if cluster.leader().replica.member_list.find(member_id) is None:
        raise PropertyViolated("seat", f"seed {simulation.seed}")
    simulation.start(host)


def reboot_when_full(cluster: FullCluster, *, forgotten: bool = False) -> None:
    """A clean stop keeps the member, though etcd refuses the note of it."""
    cluster.overflow()
    _reboot(cluster, voters(cluster)[0], forgotten=forgotten)


def alarm_ends_in_reboot(cluster: FullCluster, *, forgotten: bool = False) -> None:
    """The member is still kept when etcd accepts writes again."""

    def make_room() -> None:
        cluster.run(10.0)
        cluster.set_quota(4 * QUOTA)
        for node in cluster.consensus.nodes.values():
            node.quota_bytes = 4 * QUOTA
        cluster.disarm()
        cluster.run(5.0)
        assert not cluster.leader().replica.alarms

    cluster.overflow()
    _reboot(cluster, _followers(cluster)[0], forgotten=forgotten, meanwhile=make_room)


def last_to_stop_is_late(cluster: FullCluster) -> None:
    """All nodes are stopped in turn. The last one, which had no quorum, is kept too."""
    simulation = cluster.simulation
    *early, late = voters(cluster)
    member_id = _member_id(late)
    simulation.watches.remove(cluster.checks.look)  # they allow only one stop at a time
    for host in (*early, late):
        simulation.stop(host, lambda: None)
        cluster.run(15.0)
    for host in early:
        simulation.start(host)
    cluster.run(simulation.policy.keep_seat - 10.0)
    if cluster.leader().replica.member_list.find(member_id) is None:
        raise PropertyViolated("seat", f"seed {simulation.seed}")
    simulation.start(late)


def reboot_in_defrag(cluster: FullCluster, *, forgotten: bool = False) -> None:
    """So it does if etcd is already stopped."""
    host = _stopped_for("defrags", cluster)
    cluster.run(5.0)
    _reboot(cluster, host, forgotten=forgotten)


def slow_snapshots(cluster: FullCluster) -> None:
    """Snapshots are read from all members."""
    for host in cluster.hosts:
        cluster.stream_snapshot(host, 30.0)
    cluster.fragment()
    cluster.until("fragmented", cluster.is_defragmented)


def repair_stands_still(cluster: FullCluster) -> None:
    """An e2d is frozen when it has seen that it may defragment. Then a voter hangs."""
    simulation, world = cluster.simulation, cluster.world
    first, other, last = sorted(cluster.hosts, key=_member_id)
    cluster.consensus.hand_over(cluster.leader(), _member_id(last))
    cluster.overflow()
    cluster.compact()
    cluster.stream_snapshot(first, 12.0)
    cluster.run(11.5)
    calls = []

    def freeze(daemon: SimulatedDaemon, call: str, begins: bool) -> None:
        if daemon.host is first and not begins:
            calls.append(call)
        if calls[-2:] == ["page", "status"]:
            simulation.calls.remove(freeze)
            simulation.pause(first)
            simulation.after(0.1, partial(world.pause, other.name))

    simulation.calls.append(freeze)
    cluster.run(UNNOTICED_SECONDS + 5.0)
    simulation.resume(first)
    cluster.run(5.0)
    world.resume(other.name)


def _member_id(host: Host) -> MemberID:
    node = node_of(host)
    assert node is not None
    return node.member_id


def stays_full(cluster: FullCluster) -> None:
    """Each member is defragmented once at most while current keys fill the quota."""
    cluster.put(b"more", QUOTA - LIVE + MB)
    cluster.run(60.0)
    if max(cluster.checks.begun.values()) > 1:
        raise PropertyViolated("busy", f"seed {cluster.simulation.seed}")
    cluster.delete(b"more")


Story = Callable[[FullCluster], None]

STORIES: tuple[Story, ...] = (
    *(automatic, ordered, repaired, room_is_made, full_in_defrag, full_in_restart),
    *(ordered_when_full, quota_raised, disarmed, cancelled, lost_with_faults),
)


def tell(story: Story, seed: int, parts: DaemonParts = REAL_PARTS) -> None:
    """Run a story. The seed also chooses the size, the mode, a spare and the ring."""
    online, spare = seed % 4 == 2, seed % 8 == 4
    cluster = FullCluster(
        seed,
        {5: 5, 9: 1, 11: 5}.get(seed % 12, 3),
        parts,
        mode=DefragMode.ONLINE if online else DefragMode.AUTO,
        spares=int(
            spare and story in {automatic, repaired, full_in_defrag, voter_lost}
        ),
        make_ring=gossip_ring if seed % 5 == 3 else instant_ring,
    )
    try:
        story(cluster)
        cluster.settle()
    except PropertyViolated as violation:
        violation.add_note(cluster.story())
        raise
    finally:
        cluster.simulation.end()
