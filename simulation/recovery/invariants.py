"""What must hold while clusters are lost and restored, checked at each moment."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf
from typing import NoReturn

from attrs import define, field

from e2d.archive.manifest import decode_heartbeat, decode_manifest, heartbeat_path
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.interfaces import Put
from e2d.model import (
    ClusterID,
    Empty,
    Lost,
    NodeID,
    RestoreProposal,
    SnapshotSource,
    SurvivorSource,
)
from simulation.cluster.daemon import Host, SimulatedDaemon
from simulation.cluster.simulation import ClusterSimulation
from simulation.cluster.stores import SimulatedStore
from simulation.etcd.data_directory import EtcdData, FakeDisk
from simulation.etcd.member import FakeEtcd
from simulation.swim.simulation import PropertyViolated

__all__ = ["RecoveryInvariants"]

_VOLATILE = b"/_e2d/lock"
_LASTING = b"/_e2d-of-a-user"


@define(eq=False)
class RecoveryInvariants:
    """
    A cluster is *open* while a client's write to it would be acknowledged.

    ``two clusters``
        No cluster is open after a later one was. See ``overlap`` for the exception.
    ``empty cluster``
        No cluster is founded beside a backup.
    ``older cluster``
        Without an order, only the newest backup is restored. If the store has lied, at
        least the newest that a heartbeat names.
    ``beside data``
        Without an order, nothing is restored while a node is heard that is not empty,
        unless it has set its data aside.
    ``promise``
        All nodes of a committed proposal have promised, and no node runs a cluster
        against the record on its disk.
    ``lost write``
        No leader lacks an acknowledged write of its cluster, and a cluster that is made
        from survivors has each that any of them held.
    ``volatile``
        Clients see no volatile key of an earlier cluster, and lose no other key.
    ``single copy``
        A restored cluster opens with two voters, unless its size is one.
    ``revision``
        It opens at a higher revision than any that clients saw before.
    ``old holder``
        Its etcd starts only when the lease of a lock has run out for its holder.
    ``deleted``
        Data stays on its disk, and each cluster's newest backup in the store.
    ``defect``
        No turn of any loop fails.

    :param overlap: behind an assumed fence, for how many seconds an old cluster may
        stay open once its daemons run and can read the store (without one: reach the
        new nodes). None: it is never open.
    :ivar opened: the clusters that were ever open, in order.
    :ivar committed: the proposal of each restored cluster.
    :ivar promised: which nodes have ever promised to which proposals.
    :ivar chosen: whether a person has named what to restore, or would not wait.
    :ivar lock_ttl: the TTL of a lock that a client holds in the first cluster, or 0.
    :ivar is_open: whether any cluster is open now.
    """

    _simulation: ClusterSimulation
    overlap: float | None = None
    opened: list[ClusterID] = field(factory=list, init=False)
    committed: dict[ClusterID, RestoreProposal] = field(factory=dict, init=False)
    chosen: bool = field(default=False, init=False)
    lock_ttl: int = field(default=0, init=False)
    is_open: bool = field(default=False, init=False)
    _renewed_at: float = field(default=-inf, init=False)
    _revisions: dict[ClusterID, int] = field(factory=dict, init=False)
    promised: set[tuple[NodeID, str]] = field(factory=set, init=False)
    _data: dict[FakeDisk, list[EtcdData]] = field(factory=dict, init=False)
    _awake: dict[SimulatedDaemon, float] = field(factory=dict, init=False)
    _uninformed_at: dict[ClusterID, float] = field(factory=dict, init=False)
    _lied: bool = field(default=False, init=False)
    _backed_up: dict[SimulatedStore, dict[ClusterFolder, SnapshotName]] = field(
        factory=dict, init=False
    )

    def look(self) -> None:
        """Check everything that can be seen at any moment."""
        for host in self._simulation.hosts:
            self._check_daemon(host)
            self._check_disk(host.machine.mount.disk)
            self._check_process(host)
        for host in self._simulation.hosts:
            proposal = host.machine.mount.disk.recovery.committed
            if proposal is not None and proposal.cluster_id not in self.committed:
                self.committed[proposal.cluster_id] = proposal
                self._check_commit(host, proposal)
        members = dict(self._open_members())
        self.is_open = bool(members)
        for cluster_id, node in members.items():
            self._check_open(cluster_id, node)
        if lost := self._simulation.world.lost_writes():
            self.violated("lost write", str(lost[0]))

    def look_at_stores(self) -> None:
        """Check what is too slow for each moment."""
        for store in self._stores():
            newest = {each.folder: each for each in store.backups()}
            for folder, name in self._backed_up.get(store, {}).items():
                if folder not in newest or newest[folder] < name:
                    self.violated("deleted", str(name))
            self._backed_up[store] = newest

    def forget_data(self, disk: FakeDisk) -> None:
        """Note that a fault deletes ``member/`` of a disk."""
        self._data[disk] = [d for d in self._data.get(disk, ()) if d is not disk.etcd]

    def forget_disk(self, disk: FakeDisk) -> None:
        """Note that a fault has overwritten a whole disk."""
        self._data.pop(disk, None)

    def violated(self, name: str, detail: str) -> NoReturn:
        """End the run."""
        simulation = self._simulation
        raise PropertyViolated(
            name, f"seed {simulation.seed}, {simulation.now:.3f} s: {detail}"
        )

    def _stores(self) -> list[SimulatedStore]:
        hosts = self._simulation.hosts
        return list(dict.fromkeys(h.store for h in hosts if h.store and not h.gone))

    # -- nodes ----------------------------------------------------------------------

    def _check_daemon(self, host: Host) -> None:
        daemon = host.daemon
        self._lied = self._lied or bool(host.store and host.store.fault)
        if daemon is None:
            return
        if daemon.defects:
            self.violated("defect", f"{host.name}: {daemon.defects[0]}")
        if daemon.paused_at is not None or daemon not in self._awake:
            self._awake[daemon] = self._simulation.now

    def _check_disk(self, disk: FakeDisk) -> None:
        for each in disk.recovery.promises:
            self.promised.add((disk.node_id, each.proposal_id))
        known = self._data.setdefault(disk, [])
        if disk.etcd is not None and disk.etcd.node.log and disk.etcd not in known:
            known.append(disk.etcd)
        for data in known:
            if data is not disk.etcd and all(data is not d for _, d in disk.aside):
                self.violated("deleted", f"data of cluster {data.cluster_id:x}")

    def _check_process(self, host: Host) -> None:
        process, record = host.machine.process, host.machine.mount.disk.recovery
        if process is None or process.consensus is None:
            return
        cluster_id, now = process.consensus.cluster_id, self._simulation.now
        for each in (*record.promises, record.committed):
            if each is not None and cluster_id in each.replaces:
                self.violated("promise", f"{host.name} runs cluster {cluster_id:x}")
        is_trusted = self.lock_ttl and now < self._renewed_at + self.lock_ttl
        if is_trusted and cluster_id != self.opened[0]:
            self.violated("old holder", f"{host.name} runs cluster {cluster_id:x}")
        since = now
        if host.daemon is not None and self._can_learn(host):
            since = self._awake[host.daemon]
        self._uninformed_at[cluster_id] = max(
            since, self._uninformed_at.get(cluster_id, 0.0)
        )

    def _can_learn(self, host: Host) -> bool:
        if host.store is None:
            return self._simulation.troubled_at is not None
        return host.store.fault is None and host.name not in host.store.cut_off

    # -- commits --------------------------------------------------------------------

    def _check_commit(self, restorer: Host, proposal: RestoreProposal) -> None:
        for each in proposal.nodes:
            if (each.node_id, proposal.proposal_id) not in self.promised:
                self.violated("promise", f"{each.name} has not promised")
        heard = list(self._heard(proposal))
        if isinstance(proposal.source, SurvivorSource):
            self._check_survivors(restorer, proposal.source, heard)
        elif not proposal.ordered:
            self._check_newest(proposal.source)
            for host in heard:
                mount = host.machine.mount
                state = mount.disk.state(mount.breadcrumb)
                is_former = isinstance(state, Lost) and mount.disk.aside
                if not isinstance(state, Empty) and not is_former:
                    self.violated("beside data", f"{host.name} is not empty")

    def _heard(self, proposal: RestoreProposal) -> Iterator[Host]:
        """The hosts that a restorer has heard, or must have."""
        simulation = self._simulation
        calm, early = simulation.troubled_at, simulation.now - simulation.ring.settled
        for host in simulation.hosts:
            daemon = host.daemon
            # A node does not gossip while it waits for its disk to be mounted.
            if proposal.names(host.machine.mount.disk.node_id) or (
                daemon is not None
                and calm is not None
                and max(calm, self._awake[daemon]) < early
                and daemon.membership.view().members
            ):
                yield host

    def _check_survivors(
        self, restorer: Host, source: SurvivorSource, heard: list[Host]
    ) -> None:
        restored = restorer.machine.mount.disk.restoring
        if restored is None:
            self.violated("deleted", "the data that was committed")
        for host in heard:
            data = host.machine.mount.disk.etcd
            if data is None or data.cluster_id != source.cluster_id:
                continue
            old, new = data.node.replica.store, restored.node.replica.store
            for write in self._simulation.world.writes:
                if old.get(write.key) and not new.get(write.key):
                    self.violated("lost write", f"{host.name} holds {write}")

    def _check_newest(self, source: SnapshotSource) -> None:
        for store in self._stores():
            for name in store.backups():
                certain = not self._lied or _is_in_heartbeat(store, name)
                if certain and _is_later(store, name, source):
                    self.violated("older cluster", f"{source.name} beside {name}")

    # -- clients --------------------------------------------------------------------

    def _open_members(self) -> Iterator[tuple[ClusterID, FakeEtcd]]:
        found = set()
        for host in self._simulation.hosts:
            process = host.machine.process
            if process is None or process.quarantined or not process.serving:
                continue
            node, consensus = process.node, process.consensus
            assert node is not None
            assert consensus is not None
            if consensus not in found and node.votes and consensus.commits(node):
                found.add(consensus)
                yield consensus.cluster_id, node

    def _check_open(self, cluster_id: ClusterID, node: FakeEtcd) -> None:
        mark = f"{cluster_id:x}".encode()
        if cluster_id not in self.opened:
            self._check_opening(cluster_id, node)
            self.opened.append(cluster_id)
            puts = [Put(_VOLATILE, mark), Put(_LASTING, mark)]
            self._simulation.world.clusters[cluster_id].append(
                node, lambda replica: replica.store.transact([], puts, [])
            )
        elif node.replica.store.get(_VOLATILE) is None:
            self.violated("volatile", "a key of this cluster's own clients is gone")
        if cluster_id == self.opened[0]:
            self._renewed_at = self._simulation.now
        self._revisions[cluster_id] = node.replica.store.revision
        if cluster_id != self.opened[-1] and not self._may_overlap(cluster_id):
            self.violated("two clusters", f"{cluster_id:x} after {self.opened[-1]:x}")

    def _may_overlap(self, cluster_id: ClusterID) -> bool:
        return self.overlap is not None and any(
            each.assumed
            and cluster_id in each.replaces
            and self._simulation.now - self._uninformed_at[cluster_id] <= self.overlap
            for each in self.committed.values()
        )

    def _check_opening(self, cluster_id: ClusterID, node: FakeEtcd) -> None:
        proposal, store = self.committed.get(cluster_id), node.replica.store
        if proposal is None:
            if any(each.backups() for each in self._stores()):
                self.violated("empty cluster", f"{cluster_id:x}")
            return
        if store.get(_VOLATILE) is not None or store.get(_LASTING) is None:
            self.violated("volatile", "too few keys were cleared, or too many")
        alone = len(node.replica.member_list.voters()) == 1 < proposal.size
        if alone and not self._simulation.policy.serves_at_once:
            self.violated("single copy", f"{cluster_id:x}")
        seen = max(self._revisions.values(), default=0)
        if store.revision <= seen:
            self.violated("revision", f"{store.revision} after {seen}")


def _is_later(
    store: SimulatedStore, name: SnapshotName, source: SnapshotSource
) -> bool:
    """
    Whether a snapshot should have been restored instead of the source.

    Of two snapshots that overlapped, the earlier name may have the later data.
    """
    if str(name) <= source.name:
        return False
    content, chosen = store.truth.content, SnapshotName.parse(source.snapshot)
    if chosen is None or chosen.folder != name.folder or chosen.manifest not in content:
        return True
    other, restored = (decode_manifest(content[n.manifest], ()) for n in (name, chosen))
    return other.revision >= restored.revision


def _is_in_heartbeat(store: SimulatedStore, name: SnapshotName) -> bool:
    beat = store.truth.content.get(heartbeat_path(name.folder))
    return beat is not None and decode_heartbeat(beat, name.folder, ()).snapshot == str(
        name
    )
