"""What must hold while members are defragmented or restarted, at each moment."""

from __future__ import annotations

from collections import Counter

from attrs import define, field

from e2d.loop.membership_changes import MAX_DECISION_AGE
from e2d.model import Stopping
from simulation.cluster.daemon import Host
from simulation.cluster.simulation import ClusterSimulation
from simulation.etcd.member import FakeEtcd
from simulation.swim.simulation import PropertyViolated

__all__ = ["UNNOTICED_SECONDS", "MaintenanceInvariants", "node_of"]

TRAVEL_SECONDS = 1.5
"""The longest way of a request or of its answer."""

UNNOTICED_SECONDS = MAX_DECISION_AGE + TRAVEL_SECONDS
"""From the start of the turn that has checked something until etcd acts."""


@define(eq=False)
class MaintenanceInvariants:
    """
    "Maintenance never costs quorum or a key" in docs/internals/safety.rst.

    A voter is *away* from when e2d stops its etcd until that serves again, and while it
    defragments online. It is *down* if a fault keeps it from serving with a leader.
    No fault may stop e2d cleanly.

    ``two away``
        Never are two voters away.
    ``unhealthy``
        No voter begins a defragmentation while another has been down for
        `UNNOTICED_SECONDS`. A failure after the check cannot be ruled out.
    ``leader``
        No voter begins one while it leads others, unless it was elected after the
        check: within `UNNOTICED_SECONDS`.
    ``snapshot``
        None begins one while a snapshot is read from it.
    ``deleted``
        No member loses a key of a user, or a user's last write to it.
    ``tool``
        etcd never runs beside the offline tool.

    :ivar begun: for each host, how often its etcd went away.
    :ivar kept: the keys and values that users have written and not deleted.
    """

    _simulation: ClusterSimulation
    begun: Counter[Host] = field(factory=Counter, init=False)
    kept: dict[bytes, bytes] = field(factory=dict, init=False)
    away: set[Host] = field(factory=set, init=False)
    _down_since: dict[Host, float] = field(factory=dict, init=False)
    _leads_since: dict[Host, float] = field(factory=dict, init=False)

    def watch(self) -> None:
        """Check from now on."""
        self._simulation.watches.append(self.look)

    def look(self) -> None:
        """Check each host. One may go at the same moment as another comes back."""
        self.away -= {host for host in self.away if _is_back_or_empty(host)}
        for host in self._simulation.hosts:
            node = node_of(host)
            if node is not None:
                self._look_at(host, node)

    def _look_at(self, host: Host, node: FakeEtcd) -> None:
        daemon, process = host.daemon, host.machine.process
        if daemon and daemon.defragmenter.tool_runs and process:
            self._violated("tool", host.name)
        serves = _serves(host, node)
        if _is_busy(host, node) and host not in self.away:
            self.begun[host] += 1
            self._begins(host, node)
            self.away.add(host)
        follows = (
            serves and process and process.consensus and process.consensus.commits(node)
        )
        self._time(self._down_since, host, holds=node.votes and not follows)
        self._time(self._leads_since, host, holds=node.leads)
        if node.leads:
            self._check_keys(node)

    def _time(self, since: dict[Host, float], host: Host, *, holds: bool) -> None:
        if holds:
            since.setdefault(host, self._simulation.now)
        else:
            since.pop(host, None)

    def _begins(self, host: Host, node: FakeEtcd) -> None:
        others = [each.name for each in self.away if _votes(each)]
        if node.votes and others:
            self._violated("two away", f"{host.name} and {others}")
        if not (node.defragmenting or _stops_for_defrag(host)):
            return
        if node.streams:
            self._violated("snapshot", host.name)
        now = self._simulation.now
        early = now - UNNOTICED_SECONDS
        down = [
            each.name
            for each, since in self._down_since.items()
            if each is not host and since < early and _votes(each)
        ]
        if node.votes and down:
            self._violated("unhealthy", f"{host.name} begins without {down}")
        alone = len(node.replica.member_list.voters()) == 1
        if node.leads and not alone and self._leads_since.get(host, now) < early:
            self._violated("leader", host.name)

    def _check_keys(self, leader: FakeEtcd) -> None:
        """The leader has all acknowledged writes; `ClusterInvariants` checks that."""
        store, writes = leader.replica.store, self._simulation.world.writes
        last = {each.key: b"" for each in (*writes[:1], *writes[-1:])}
        for key, value in (self.kept | last).items():
            item = store.get(key)
            if item is None or item.value != value:
                self._violated("deleted", key.decode())

    def _violated(self, name: str, detail: str) -> None:
        simulation = self._simulation
        raise PropertyViolated(
            name, f"seed {simulation.seed}, {simulation.now:.3f} s: {detail}"
        )


def _serves(host: Host, node: FakeEtcd) -> bool:
    process = host.machine.process
    return bool(process and process.serving and node.answers)


def _is_busy(host: Host, node: FakeEtcd) -> bool:
    stops = host.daemon and isinstance(host.daemon.server.state(), Stopping)
    return bool(stops or node.defragmenting)


def _is_back_or_empty(host: Host) -> bool:
    node = node_of(host)
    return node is None or (_serves(host, node) and not _is_busy(host, node))


def node_of(host: Host) -> FakeEtcd | None:
    """The member on its disk."""
    data = host.machine.mount.disk.etcd
    return None if data is None else data.node


def _votes(host: Host) -> bool:
    """By the leader's list: a member that was removed does not know it yet."""
    data = host.machine.mount.disk.etcd
    if data is None:
        return False
    leaders = host.world.clusters[data.cluster_id].leaders()
    voters = (leaders[-1] if leaders else data.node).replica.member_list.voters()
    return any(each.member_id == data.node.member_id for each in voters)


def _stops_for_defrag(host: Host) -> bool:
    assert host.daemon is not None
    return "defragment" in host.daemon.loop.decisions.plan.reason
