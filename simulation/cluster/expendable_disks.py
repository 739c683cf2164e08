"""Which disks a simulated cluster may lose without losing acknowledged writes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from attrs import define, field

from e2d.model import MemberID
from simulation.cluster.daemon import Host
from simulation.cluster.simulation import ClusterSimulation
from simulation.etcd.data_directory import DiskCopy
from simulation.etcd.member import FakeEtcd
from simulation.etcd.raft import FakeConsensus

__all__ = ["ExpendableDisks", "newest_voters"]

SETTLED = 15.0
"""Seconds after an etcd started; what its e2d decided before is done by then."""


@define(eq=False)
class ExpendableDisks:
    """
    Protects the disks of a majority of the voters, including one with the newest log.

    Raft needs no more than that, however far the others are behind, provided that a
    member that lost its disk does not vote as if it had never had one.

    :param reckless: whether disks may be lost anyway.
    """

    _simulation: ClusterSimulation
    _reckless: bool
    _lost_early: int = field(default=0, init=False)

    def may_lose(self, host: Host) -> bool:
        """Whether the other disks are enough."""
        clusters = self._simulation.world.clusters.values()
        if self._reckless:
            return True
        if not any(consensus.nodes for consensus in clusters):
            # Founders may have accepted a proposal already. A minority of them may be
            # lost.
            self._lost_early += 1
            return self._lost_early <= (self._simulation.size - 1) // 2
        return all(self._newest_left(each, host) > 0 for each in clusters)

    def may_move(self, host: Host) -> bool:
        """
        Whether a machine with a voter's data may get other addresses.

        A majority of the voters must be reachable at their listed addresses. Until the
        others know the new address, a member that moved counts as lost.
        """
        held = host.machine.mount.disk.etcd
        clusters = self._simulation.world.clusters
        return (
            held is not None
            and held.node.member_id
            in newest_voters(self._simulation, clusters[held.cluster_id])
            and self.may_lose(host)
        )

    def may_set_back(self, host: Host, copy: DiskCopy) -> bool:
        """
        Whether a machine may return to an older snapshot: its newer writes count as
        lost.

        It may not if other members are behind too: it would form a majority with them,
        and they have not seen how long its log was. It may not either if the voters
        have changed since. Then it would know members that were removed meanwhile, and
        might form a majority with one that has not heard of that. No disk of the two
        shows it, so nothing helps against it.
        """
        held = host.machine.mount.disk.etcd
        if (
            host.machine.mount.disk is not copy.disk
            or held is None
            or (held.cluster_id, held.node.member_id)
            != (copy.cluster_id, copy.member_id)
        ):
            return False
        consensus = self._simulation.world.clusters[copy.cluster_id]
        voters = newest_voters(self._simulation, consensus)
        most = self._newest_left(consensus, host) > len(voters) // 2
        return most and copy.voters == set(voters) and self.may_lose(host)

    def _newest_left(self, consensus: FakeConsensus, lost: Host) -> int:
        """
        How many disks with the whole log remain; 0 without those of a majority of the
        voters.
        """
        held = _held_data(self._simulation, consensus)
        if not held:
            return 1
        voters = {
            each.member_id: each for each in _newest(held).replica.member_list.voters()
        }
        left = [
            node
            for member_id, (host, node) in held.items()
            if host is not lost
            and member_id in voters
            and node.log
            and _is_settled(host)
            and host.machine.peer_url in voters[member_id].peer_urls
        ]
        # With fewer voters than a majority of the agreed size, only an operator removes
        # one.
        most = max(len(voters), self._simulation.size)
        newest = _newest(held).newness
        found = sum(node.newness >= newest for node in left)
        return found if len(left) > most // 2 else 0


def newest_voters(
    simulation: ClusterSimulation, consensus: FakeConsensus
) -> Sequence[MemberID]:
    """The voters according to the newest log."""
    held = _held_data(simulation, consensus)
    if not held:
        return ()
    return [each.member_id for each in _newest(held).replica.member_list.voters()]


def _is_settled(host: Host) -> bool:
    """
    Whether a member is here to stay: after a restored snapshot only once it has caught
    up.
    """
    held, process = host.machine.mount.disk.etcd, host.machine.process
    if held is None or held.forgot is None:
        return True
    if process is None or not process.serving:
        return False
    return host.world.clock.seconds() - process.since > SETTLED


def _newest(held: Mapping[MemberID, tuple[Host, FakeEtcd]]) -> FakeEtcd:
    return max((node for _, node in held.values()), key=lambda node: node.newness)


def _held_data(
    simulation: ClusterSimulation, consensus: FakeConsensus
) -> Mapping[MemberID, tuple[Host, FakeEtcd]]:
    """For each member the host on which its data is mounted."""
    return {
        disk.etcd.node.member_id: (host, disk.etcd.node)
        for host in simulation.hosts
        for disk in [host.machine.mount.disk]
        if disk.etcd is not None
        and disk.etcd.cluster_id == consensus.cluster_id
        and not host.gone
    }
