"""Builds the observation and the policy of the node that would restore in a view."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache

from attrs import evolve, frozen

from e2d.cluster.memory.placements import Placements
from e2d.cluster.observation import Observation
from e2d.cluster.policy import Policy
from e2d.cluster.situation import Situation
from e2d.model import (
    Absent,
    Address,
    BootstrapRecord,
    DataKind,
    Empty,
    EtcdRole,
    EtcdStatus,
    GossipMember,
    GossipState,
    HoldsMember,
    Instance,
    InstanceState,
    LogPosition,
    Lost,
    MemberRef,
    NodeID,
    NodeMeta,
    NodeName,
    NodeStatus,
    PeerReport,
    PeerState,
    RecoveryState,
    Revision,
    Serving,
    StoreAnswer,
    Voter,
    VoterList,
    mark_cluster,
)
from simulation.fencing.stores import (
    CLUSTER_ID,
    LINEAGE,
    LONG_SECONDS,
    NOW,
    NOW_AT,
    instance_id,
    member,
    node_id,
    node_name,
    store_answer,
)
from simulation.fencing.views import View
from simulation.fencing.worlds import Discovery, Fate

_LAST_ENTRY = LogPosition(term=2, index=20)
_DATA_BY_FATE = {
    Fate.HERE: DataKind.HOLDS,
    Fate.EMPTY: DataKind.EMPTY,
    Fate.MOVED: DataKind.EMPTY,
    Fate.SPARE: DataKind.LOST,
}


@frozen
class _Node:
    """A reachable node, with the number of the machine whose address it has."""

    number: int
    data: DataKind
    node_id: NodeID
    meta: NodeMeta
    gossip: GossipMember


def _address(number: int) -> Address:
    return Address(f"10.0.0.{number}", 7980)


@cache
def _node(number: int, data: DataKind) -> _Node:
    """A node without data has a new name, disk and instance."""
    voter = member(number)
    holds = data is DataKind.HOLDS
    name = node_name(number) if holds else NodeName(f"new{number}")
    # The lowest ID restores a backup, and the highest an equally long log.
    disk = {DataKind.HOLDS: 0, DataKind.EMPTY: 0x100, DataKind.LOST: 0x200}[data]
    own = MemberRef(cluster_id=CLUSTER_ID, member_id=voter.member_id)
    meta = NodeMeta(
        name=name,
        client_url=voter.client_urls[0],
        peer_url=voter.peer_urls[0],
        status=NodeStatus.RUNNING if holds else NodeStatus.PENDING,
        node_id=node_id(disk + number),
        e2d_version="1.6.0",
        etcd_version=None,
        cluster=mark_cluster("e2d", LINEAGE if holds else None),
        data=own if holds else None,
    )
    gossip = GossipMember(
        name=name,
        gossip_state=GossipState.ALIVE,
        address=_address(number),
        incarnation=1,
        since=0.0,
        meta=meta,
    )
    return _Node(number, data, node_id(disk + number), meta, gossip)


class Ring:
    """The deciding nodes of a view, as the one that would restore observes them."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._store: StoreAnswer | None = store_answer(view)
        self._nodes = [
            _node(number, _DATA_BY_FATE[sighting.fate])
            for number, sighting in view.numbered(*_DATA_BY_FATE).items()
        ]
        holders = [node for node in self._nodes if node.data is DataKind.HOLDS]
        first = min(self._nodes, key=lambda node: node.node_id)
        self._own = holders[-1] if holders else first
        self._voters = {
            number: member(number)
            for number, sighting in view.numbered().items()
            if sighting.is_in_log
        }
        self._voter_list = VoterList(
            cluster_id=CLUSTER_ID,
            last=_LAST_ENTRY,
            voters=tuple(
                Voter(
                    member_id=each.member_id, name=each.name, peer_urls=each.peer_urls
                )
                for each in self._voters.values()
            ),
        )
        self.policy = Policy(
            required_size=view.setting.required,
            peer_url=self._own.meta.peer_url,
            snapshot_interval=60.0,
            discovery_keys=("discovery.initialPeers",),
            store=None if self._store is None else "5d1f0a7b",
            restores_from_survivors=bool(holders),
            recovery_after=1800.0 if view.setting.counts_silence else None,
        )

    def observe(self) -> Observation:
        """The observation before any step."""
        view, own = self._view, self._own
        living = view.numbered(Fate.AWAY, Fate.MOVED) if view.setting.remembers else {}
        observation = Observation(
            now=NOW,
            now_at=NOW_AT,
            local_name=own.meta.name,
            child=Absent(),
            data=Lost(aside="aside") if own.data is DataKind.LOST else Empty(),
            node_id=own.node_id,
            bootstrap_record=BootstrapRecord(),
            fresh_id="f00d" * 8,
            gossip=tuple(node.gossip for node in self._nodes),
            listening_since=NOW - LONG_SECONDS,
            reports=self._reports(self._nodes, has_order=False),
            store=self._store,
            unreached_seeds=tuple(
                _address(number)
                for number, sighting in view.numbered().items()
                if sighting.is_discovered
            ),
            data_holders=tuple(map(node_name, living)),
        )
        if own.data is DataKind.HOLDS:
            observation = self._without_quorum(observation)
        if view.setting.discovery is Discovery.CLOUD:
            observation = self._in_cloud(observation)
        return observation

    def reports_after_order(self) -> tuple[PeerReport, ...]:
        """The other nodes' reports once they have obeyed an order to recover."""
        return self._reports(self._nodes, has_order=True)

    def _reports(
        self, nodes: Sequence[_Node], *, has_order: bool
    ) -> tuple[PeerReport, ...]:
        return tuple(
            PeerReport(
                node_id=node.node_id,
                name=node.meta.name,
                incarnation=1,
                sequence=1,
                cluster_name="e2d",
                state=self._state(node, has_order=has_order),
            )
            for node in nodes
            if node is not self._own
        )

    def _state(self, node: _Node, *, has_order: bool) -> PeerState:
        holds = node.data is DataKind.HOLDS
        is_in_cloud = self._view.setting.discovery is Discovery.CLOUD
        newest = self._store.newest if self._store else None
        backup = newest.source.name if newest and node.data is DataKind.EMPTY else None
        return PeerState(
            data=node.data,
            member=node.meta.data,
            required_size=self.policy.required_size,
            bootstrap_record=BootstrapRecord(),
            store=self.policy.store,
            voter_list=self._voter_list if holds else None,
            instance_id=instance_id(node.meta.name) if is_in_cloud else None,
            recovery=RecoveryState(
                has_set_aside=node.data is DataKind.LOST,
                willing=has_order,
                last_entry=_LAST_ENTRY if holds and has_order else None,
                newest_backup=backup,
                has_backups=backup is not None,
            ),
        )

    def _without_quorum(self, observation: Observation) -> Observation:
        """Add an etcd that has long been without a leader."""
        voter = member(self._own.number)
        return evolve(
            observation,
            child=Serving(pid=7, since=NOW - LONG_SECONDS),
            data=None,
            data_at_start=HoldsMember(
                member_id=voter.member_id,
                cluster_id=CLUSTER_ID,
                name=self._own.meta.name,
                last_entry=_LAST_ENTRY,
            ),
            status=EtcdStatus(
                cluster_id=CLUSTER_ID,
                member_id=voter.member_id,
                leader=None,
                role=EtcdRole.VOTER,
                revision=Revision(12),
                raft_term=_LAST_ENTRY.term,
                raft_index=_LAST_ENTRY.index,
                raft_applied_index=_LAST_ENTRY.index,
                version="3.6.0",
                db_size_bytes=20480,
                db_size_in_use_bytes=16384,
            ),
            voter_list=self._voter_list,
            lineage=LINEAGE,
            member_on_record=True,
        )

    def _in_cloud(self, observation: Observation) -> Observation:
        """Add what the provider says. A survivor knows the instances of its voters."""
        listed = [
            Instance(
                node.gossip.address,
                instance_id(node.meta.name),
                is_self=node is self._own,
            )
            for node in self._nodes
        ]
        for number, sighting in self._view.numbered().items():
            old = instance_id(node_name(number))
            if sighting.fate is Fate.AWAY:
                listed.append(Instance(_address(number), old))
            elif sighting.fate is not Fate.HERE:
                listed.append(Instance(None, old, InstanceState.GONE))
            if sighting.fate is Fate.MOVED:
                listed.append(Instance(None, instance_id(f"moved{number}")))
        placements = Placements()
        if self._voters:
            voters = [_node(number, DataKind.HOLDS) for number in self._voters]
            earlier = evolve(
                observation,
                gossip=tuple(node.gossip for node in voters),
                reports=self._reports(voters, has_order=False),
            )
            placements.update(Situation(earlier, self.policy), listed, {})
        return placements.update(Situation(observation, self.policy), listed, {})
