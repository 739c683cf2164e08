"""What must hold in every run of a simulated cluster, checked at each moment."""

from __future__ import annotations

from attrs import define, field, frozen

from e2d.cluster.etcd_keys import CHANGE
from e2d.model import ClusterID, MemberID
from simulation.cluster.daemon import Host, SimulatedDaemon
from simulation.cluster.removals import RemovalChecks
from simulation.cluster.simulation import ClusterSimulation, size_of
from simulation.etcd.data_directory import EtcdData
from simulation.etcd.member import MembershipChange
from simulation.etcd.raft import FakeConsensus
from simulation.swim.simulation import PropertyViolated

__all__ = ["ClusterInvariants", "DataInvariants"]

CHANGING = frozenset(
    {"add_learner", "add_voter", "promote", "remove", "update_peer_urls"}
)

NOTICED = 8.0
"""Seconds within which nobody needs to know that a member has failed."""

MOST = 24
"""Changes of the membership: more than two for each member of a large cluster."""

BUSY_SECONDS = 60.0


@frozen(eq=False)
class _ReportedSize:
    """
    The size that a node reports, the one before, and since when which daemon reports
    it.
    """

    size: int
    before: int
    daemon: SimulatedDaemon | None
    since: float


@define(eq=False)
class ClusterInvariants:
    """
    Must hold whatever faults happen. A violation is reported under these names:

    ``two clusters``
        Only one cluster is ever served. A second one is allowed if no disk holds data
        of the first, apart from disks of machines that are switched off for good: their
        replacements are configured without them, so those are known to be gone.
    ``split``
        The cluster has one leader with quorum.
    ``lost write``
        Acknowledged writes are kept as long as a majority of the disks survives. The
        fault injector sees to that.
    ``quorum``
        After each change of the membership a majority of the voters takes part. Members
        that failed too recently to be noticed count as present.
    ``floor``
        Removals that nobody requested never leave fewer voters than a majority of the
        size in force.
    ``bound``
        There are never more voters than the size in force, nor more than one learner.
    ``busy``
        The membership is not changed back and forth.
    ``haste``
        No member is removed too early: see `simulation.cluster.removals`.
    ``seat``
        A member that was stopped cleanly is kept for the promised time.
    ``one``
        Only one node at a time changes the membership, and it holds the key for that.
        While etcd refuses the key, the leader's node may remove members.
    ``pause``
        Nobody changes the membership while a node is paused. The pause is on its disk,
        and its daemon has run long enough to have announced it.
    ``size``
        The size in force grows when a majority reports a larger one, and shrinks when
        all report a smaller one.
    ``token``
        The token of a cluster is the id of its bootstrap proposal.
    ``defect``
        No turn of any loop fails.
    """

    _simulation: ClusterSimulation
    reckless: bool = False
    _removals: RemovalChecks = field(init=False)
    _first: ClusterID | None = field(default=None, init=False)
    _seen: dict[ClusterID, int] = field(factory=dict, init=False)
    _flying: list[SimulatedDaemon] = field(factory=list, init=False)
    _broken: PropertyViolated | None = field(default=None, init=False)
    _size: int | None = field(default=None, init=False)
    _said: dict[int, _ReportedSize] = field(factory=dict, init=False)
    _paused: dict[int, tuple[SimulatedDaemon | None, float]] = field(
        factory=dict, init=False
    )

    def __attrs_post_init__(self) -> None:
        self._removals = RemovalChecks(self._simulation)

    def watch(self) -> None:
        """Check from now on."""
        self._simulation.watches.append(self.look)
        self._simulation.calls.append(self.asked)
        self._simulation.removals.append(self._removals.sent)

    @property
    def size_in_force(self) -> int:
        """0 until one is known."""
        return self._size or 0

    # -- at each moment -------------------------------------------------------------

    def look(self) -> None:
        """Check everything that can be seen at any moment."""
        if self._broken is not None:
            raise self._broken
        self._removals.look()
        self._pauses()
        self._clusters()
        self._writes()
        self._sizes()
        self._changes()
        self._pauses()
        self._defects()

    def asked(self, daemon: SimulatedDaemon, call: str, begins: bool) -> None:
        """Check ``one`` and ``pause`` when a daemon sends a request to etcd."""
        if call not in CHANGING:
            return
        if not begins:
            self._flying.remove(daemon)
            return
        others = {each for each in self._flying if each is not daemon}
        self._flying.append(daemon)
        try:
            if any(not each.dead for each in others):
                self._violated("one", f"{daemon.host.name} and another send {call}")
            self._check_key(daemon, call)
            self._check_pause(daemon, call)
        except PropertyViolated as violation:
            # Raised later: here the daemon would treat it as a defect of its own.
            self._broken = violation

    # -- clusters and writes --------------------------------------------------------

    def _clusters(self) -> None:
        serving = self._simulation.world.serving_clusters()
        if len(set(serving)) < len(serving):
            self._violated("split", f"{serving} lead")
        for cluster_id in serving:
            if self._first is None:
                self._first = cluster_id
                self._check_token(self._simulation.world.clusters[cluster_id])
            elif cluster_id != self._first:
                if self._on_a_disk(self._first):
                    self._violated("two clusters", f"{self._first}, {cluster_id}")
                self._first = cluster_id

    def _check_token(self, consensus: FakeConsensus) -> None:
        for host in self._simulation.hosts:
            for disk in host.machine.disks:
                founding = disk.agreement.proposal
                if founding is not None and founding.proposal_id == consensus.token:
                    return
        self._violated("token", consensus.token)

    def _on_a_disk(self, cluster_id: ClusterID) -> bool:
        return any(
            disk.etcd is not None and disk.etcd.cluster_id == cluster_id
            for host in self._simulation.hosts
            if not host.gone
            for disk in host.machine.disks
        )

    def _writes(self) -> None:
        if self.reckless:
            return
        lost = self._simulation.world.lost_writes()
        if lost:
            self._violated("lost write", f"{lost[0]} and {len(lost) - 1} more")

    def _defects(self) -> None:
        for host in self._simulation.hosts:
            if host.daemon is not None and host.daemon.defects:
                self._violated("defect", f"{host.name}: {host.daemon.defects[0]}")

    # -- changes --------------------------------------------------------------------

    def _changes(self) -> None:
        for cluster_id, consensus in self._simulation.world.clusters.items():
            seen = self._seen.get(cluster_id, 0)
            fresh = consensus.history[seen:]
            self._seen[cluster_id] = seen + len(fresh)
            if not fresh:
                continue
            for change in fresh:
                self._check(change, consensus)
            early = self._simulation.now - BUSY_SECONDS
            recent = [each for each in consensus.history[-MOST:] if each.at > early]
            if len(recent) >= MOST:
                self._violated("busy", f"{MOST} changes in {BUSY_SECONDS:.0f} s")

    def _check(self, change: MembershipChange, consensus: FakeConsensus) -> None:
        self._check_quorum(change)
        self._check_bound(change, consensus)
        gone = [each for each in change.before if each not in change.after]
        after = {each.member_id for each in change.after}
        for member in gone:
            if member.member_id not in after:
                size = self._size_then(change, consensus)
                self._removals.check(change, member, size, consensus)

    def _check_quorum(self, change: MembershipChange) -> None:
        voters = change.voters_after
        early = self._simulation.now - NOTICED
        missed = [
            voter
            for voter in voters
            if voter not in change.live and self._removals.heard(voter) < early
        ]
        if len(voters) - len(missed) < len(voters) // 2 + 1:
            self._violated("quorum", f"{change.told}; missed: {missed}")

    def _check_bound(self, change: MembershipChange, consensus: FakeConsensus) -> None:
        size = self._size_then(change, consensus)
        learners = len(change.after) - len(change.voters_after)
        grew = len(change.voters_after) > len(change.voters_before)
        if (grew and len(change.voters_after) > size) or learners > 1:
            self._violated("bound", f"{change.told}; size {size}")
        fell = len(change.voters_after) < len(change.voters_before)
        if (
            fell
            and len(change.voters_before) <= size
            and len(change.voters_after) < size // 2 + 1
        ):
            self._violated("floor", f"{change.told}; size {size}")

    def _size_then(self, change: MembershipChange, consensus: FakeConsensus) -> int:
        """
        The size in force at the change; it may differ at the end of the same moment.
        """
        return size_of(consensus, change.revision) or self._simulation.size

    def _holder(self, member_id: MemberID, consensus: FakeConsensus) -> Host | None:
        """The host with the data of a member, mounted or not."""
        for host in self._simulation.hosts:
            for disk in host.machine.disks:
                held = None if host.gone else disk.etcd
                if (
                    held is not None
                    and held.cluster_id == consensus.cluster_id
                    and held.node.member_id == member_id
                ):
                    return host
        return None

    def _check_key(self, daemon: SimulatedDaemon, call: str) -> None:
        for consensus in self._simulation.world.clusters.values():
            if consensus.leader is None:
                continue
            leader = consensus.nodes[consensus.leader]
            item = leader.replica.store.get(CHANGE)
            own = daemon.host.machine.mount.disk.etcd
            leads = own is not None and own.node is leader
            if call == "remove" and leads and leader.replica.alarms and item is None:
                continue
            holder = "" if item is None else item.value.decode()
            node_id = daemon.host.machine.mount.disk.node_id
            if f'"{node_id}"' not in holder and self._is_member(daemon, consensus):
                self._violated(
                    "one", f"{daemon.host.name} sends {call}; the key: {holder}"
                )

    def _is_member(self, daemon: SimulatedDaemon, consensus: FakeConsensus) -> bool:
        held = daemon.host.machine.mount.disk.etcd
        return held is not None and held.cluster_id == consensus.cluster_id

    def _check_pause(self, daemon: SimulatedDaemon, call: str) -> None:
        simulation = self._simulation
        calm, early = simulation.troubled_at, simulation.now - simulation.ring.settled
        if call == "update_peer_urls" or calm is None or calm >= early:
            return
        for host in simulation.hosts:
            run, since = self._paused.get(host.number, (None, 0.0))
            if run is None or run is not host.daemon or since >= early:
                continue
            missing = run.view.report().data.startswith("missing")
            if host.machine.mount.disk.pause is not None and not missing:
                self._violated("pause", f"{daemon.host.name} sends {call}")

    def _pauses(self) -> None:
        """Each new daemon has to announce the pause again."""
        for host in self._simulation.hosts:
            held = self._paused.get(host.number)
            if held is not None and held[0] is not host.daemon:
                self.hold(host)

    def hold(self, host: Host) -> None:
        """Note that an operator paused a node."""
        self._paused[host.number] = (host.daemon, self._simulation.now)

    def let_go(self, host: Host) -> None:
        """Note that the pause ended."""
        self._paused.pop(host.number, None)

    # -- the size in force ----------------------------------------------------------

    def _sizes(self) -> None:
        now, hosts = self._simulation.now, self._simulation.hosts
        for host in hosts:
            # Others may still know the size that a node reported a moment ago.
            said = self._said.get(host.number)
            if said is None or (said.size, said.daemon) != (host.size, host.daemon):
                was = host.size if said is None else said.size
                self._said[host.number] = _ReportedSize(
                    host.size, was, host.daemon, now
                )
        for consensus in self._simulation.world.clusters.values():
            size = size_of(consensus)
            if size is None:
                continue
            before, self._size = self._size, size
            if before is not None and before != self._size:
                self._check_size(before, self._size, consensus)

    def _check_size(self, before: int, after: int, consensus: FakeConsensus) -> None:
        assert consensus.leader is not None
        calm = self._simulation.troubled_at
        settled = self._simulation.now - self._simulation.ring.settled
        if calm is None or calm > settled:
            return  # nodes may not hear each other
        member_list = consensus.nodes[consensus.leader].replica.member_list.members()
        holders = [self._holder(each.member_id, consensus) for each in member_list]
        said = [self._said[host.number] for host in holders if host is not None]
        early = self._simulation.now - self._simulation.ring.settled
        firm = [each.size for each in said if each.since <= early and each.daemon]
        # Recent reports may not have arrived, so the size before may count, or none.
        late = [{each.size, each.before} for each in said if each.since > early]
        may = sum(after in sizes for sizes in late)
        known = len(firm) + may
        enough = known // 2 + 1 if after > before else known
        if firm.count(after) + may < enough:
            self._violated("size", f"from {before} to {after}: {firm}, {late}")

    def _violated(self, name: str, detail: str) -> None:
        simulation = self._simulation
        raise PropertyViolated(
            name, f"seed {simulation.seed}, {simulation.now:.3f} s: {detail}"
        )


RESTARTED = 75.0
"""Seconds: the backoff is thirty at most, and starts anew after a pause."""

LOOKED = 3.0
"""Seconds between the observation of a log and the action that follows from it."""


@define(eq=False)
class DataInvariants:
    """
    Must hold for the data of every member, whatever faults happen:

    ``idle``
        A node with data runs etcd on it if the disk works, paused or not.
    ``aside``
        Data is set aside only if its member was removed, or if an older snapshot was
        restored and has not caught up.
    """

    _simulation: ClusterSimulation
    _idle: dict[int, float] = field(factory=dict, init=False)
    _aside: dict[int, int] = field(factory=dict, init=False)
    _behind: dict[int, float] = field(factory=dict, init=False)

    def watch(self) -> None:
        """Check from now on."""
        self._simulation.watches.append(self.look)

    def look(self) -> None:
        """Check each host."""
        for host in self._simulation.hosts:
            self._check_idle(host)
            self._check_aside(host)

    def _check_idle(self, host: Host) -> None:
        now, daemon = self._simulation.now, host.daemon
        waiting = daemon is not None and not daemon.dead and daemon.paused_at is None
        if not waiting or not _can_run(host):
            self._idle.pop(host.number, None)
        elif now - self._idle.setdefault(host.number, now) > RESTARTED:
            self._violated("idle", f"{host.name} has data, and runs no etcd")

    def _check_aside(self, host: Host) -> None:
        disk, now = host.machine.mount.disk, self._simulation.now
        if disk.etcd is not None and _is_set_back(disk.etcd):
            self._behind[host.number] = now
        was_behind = self._behind.get(host.number, 0.0) > now - LOOKED
        seen = self._aside.get(id(disk), 0)
        if len(disk.aside) == seen:
            return
        self._aside[id(disk)] = len(disk.aside)
        for _, data in disk.aside[seen:]:
            if data is not None and not was_behind and self._is_member(data):
                self._violated("aside", f"{host.name}: {data.holds.member_id:x}")

    def _is_member(self, data: EtcdData) -> bool:
        """Whether the serving cluster has this member."""
        consensus = self._simulation.world.clusters[data.cluster_id]
        leader = consensus.leader
        if leader is None:
            return False
        member_list = consensus.nodes[leader].replica.member_list
        return member_list.find(data.node.member_id) is not None

    def _violated(self, name: str, detail: str) -> None:
        simulation = self._simulation
        raise PropertyViolated(
            name, f"seed {simulation.seed}, {simulation.now:.3f} s: {detail}"
        )


def _is_set_back(data: EtcdData) -> bool:
    return data.forgot is not None and data.node.applied < data.forgot


def _can_run(host: Host) -> bool:
    """Whether there is data to run etcd on, and no etcd runs."""
    machine = host.machine
    disk = machine.mount.disk
    return (
        machine.process is None
        and disk.etcd is not None
        and bool(disk.etcd.node.log)
        and disk.failing is None
        and not disk.full
    )
