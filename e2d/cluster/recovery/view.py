"""Combines the recovery state of this node, its live peers and the snapshot store."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from functools import cached_property
from hashlib import sha256

from attrs import evolve, frozen

from e2d.cluster.observation import Observation
from e2d.cluster.peers import Peer, own_data, own_lineage
from e2d.cluster.policy import Policy
from e2d.cluster.recovery.documents import MAX_ITEMS, as_text
from e2d.model import (
    ClusterID,
    DataKind,
    Empty,
    HoldsMember,
    JobKind,
    Lost,
    MemberRef,
    NodeID,
    NodeName,
    NodeStatus,
    OrderKind,
    RecoveryOrder,
    RecoveryRecord,
    RecoveryState,
    RestoreClaim,
    RestoreProposal,
    SnapshotSource,
    StoreAnswer,
    StoredCluster,
    StoreState,
    Unreadable,
    VoterList,
)
from e2d.model.recovery import FailureCause, TwinSighting

_EMPTY_STATE = RecoveryState()
_NO_ANSWER = StoreAnswer(StoreState.UNCLEAR, "the store has not answered yet")


@frozen(kw_only=True)
class RecoveryNode:
    """
    The data, etcd member and recovery state of this node or a live peer.

    :param data: the state of its data directory; None if it has not reported that.
    :param member: the member whose data it holds, held, or was about to hold.
    :param running: whether its etcd answers, as a voter.
    :param has_quorum: whether that etcd has quorum, according to its last report.
    :param required_size: its ``requiredClusterSize``; None if it has not reported that.
    """

    node_id: NodeID
    name: NodeName
    peer_url: str
    data: DataKind | None
    member: MemberRef | None
    running: bool
    has_quorum: bool
    required_size: int | None
    voter_list: VoterList | None
    state: RecoveryState

    @property
    def holds(self) -> ClusterID | None:
        """
        The cluster whose data the node holds; None if it is not known to hold any.
        """
        if self.member is None or self.data is not DataKind.HOLDS:
            return None
        return self.member.cluster_id

    @property
    def proposal(self) -> RestoreProposal | None:
        """
        The restore that the node has proposed, and not yet committed or withdrawn.
        """
        promises = self.state.record.promises
        return next(
            (
                proposal
                for proposal in promises
                if proposal.restorer.node_id == self.node_id
            ),
            None,
        )


@frozen(eq=False)
class RecoveryView:
    """
    The combined recovery state of this node, its live peers and the snapshot store.

    Rules get it as ``situation.recovery``.
    """

    _observation: Observation
    _policy: Policy
    _peers: tuple[Peer, ...]

    @property
    def record(self) -> RecoveryRecord:
        """This node's recovery record from disk; an empty one if it cannot be read."""
        return self._observation.recovery_record

    @property
    def store(self) -> StoreAnswer:
        """The result of the last check of the snapshot store; "unclear" before any."""
        observation = self._observation
        if observation.early_claims:
            return evolve(_NO_ANSWER, claims=observation.early_claims)
        return observation.store or _NO_ANSWER

    @cached_property
    def is_idle(self) -> bool:
        """Whether there is no sign of a past, running or possible recovery."""
        observation = self._observation
        return not (
            self.record != _EMPTY_STATE.record
            or observation.store
            or observation.early_claims
            or observation.restore_files
            or observation.jobs
            or self._policy.restores_from_survivors
            or any(peer.state and peer.state.recovery for peer in self._peers)
        )

    # -- nodes -----------------------------------------------------------------------

    @cached_property
    def local(self) -> RecoveryNode:
        """
        This node's data, etcd member and recovery state, as recovery decisions see
        them.
        """
        observation = self._observation
        data, member = own_data(observation, self._policy)
        # With ``recovery.onDamage``, a lone node may restore over a damaged log.
        if isinstance(observation.data, Unreadable) and observation.data.damaged:
            is_alone = self._policy.required_size == 1 and not self.others
            if self._policy.restores_damaged and is_alone:
                data, member = DataKind.LOST, observation.data.damaged
        return RecoveryNode(
            node_id=observation.node_id or NodeID(""),
            name=observation.local_name,
            peer_url=self._policy.peer_url,
            data=data,
            member=member,
            running=observation.status is not None,
            has_quorum=observation.quorum,
            required_size=self._policy.required_size,
            voter_list=observation.voter_list,
            state=self._own_state(),
        )

    @cached_property
    def others(self) -> tuple[RecoveryNode, ...]:
        """The live peers, sorted by node ID."""
        live = (_node_of(peer) for peer in self._peers if peer.alive)
        return tuple(sorted(live, key=lambda node: node.node_id))

    @property
    def nodes(self) -> tuple[RecoveryNode, ...]:
        """The recovery state of this node, followed by that of each live peer."""
        return (self.local, *self.others)

    def holders(self, cluster_id: ClusterID | None) -> tuple[RecoveryNode, ...]:
        """The nodes that hold data of a cluster."""
        return tuple(
            node for node in self.nodes if node.holds and node.holds == cluster_id
        )

    def other_voters(self, cluster_id: ClusterID) -> int:
        """The number of live peers that run a voter of the given cluster."""
        return sum(node.running and node.holds == cluster_id for node in self.others)

    @property
    def held(self) -> tuple[ClusterID, ...]:
        """The IDs of the clusters whose data any live node holds."""
        return tuple(sorted({node.holds for node in self.nodes if node.holds}))

    @property
    def far_rivals(self) -> set[ClusterID]:
        """
        The clusters outside this gossip ring that ``e2d recover --keep`` gives up.
        """
        replaces = self.order.replaces if self.order and self.order.chosen else ()
        return set(Counter(replaces) - Counter(self.held))

    def _own_state(self) -> RecoveryState:
        data = self._observation.data
        job = self._observation.jobs.get(JobKind.RESTORE)
        has_backups = isinstance(data, Empty) and self.store.state is StoreState.HOLDS
        newest = self.store.newest if has_backups else None
        # etcd cannot make a new cluster from a log that removes its own member.
        source = data if isinstance(data, HoldsMember) and not data.removed else None
        last_entry = None if source is None else source.newest_entry
        problem = self._observation.recovery_problem or self._observation.aside_problem
        return RecoveryState(
            record=self.record,
            willing=self.has_work and problem is None,
            lineage=own_lineage(self._observation) if self.has_work else None,
            last_entry=last_entry if self.has_work else None,
            newest_backup=None if newest is None else newest.source.name,
            has_backups=has_backups,
            has_set_aside=isinstance(data, Lost) and data.aside is not None,
            failures=0 if job is None else job.failures,
            problem=as_text(job.problem) if job and job.problem else None,
            cause=job.failure.cause if job and job.failure else FailureCause(),
            last_problem=as_text(job.last_problem)
            if job and job.last_problem
            else None,
            quota_bytes=self._observation.quota_bytes if self.has_work else None,
        )

    @property
    def report(self) -> RecoveryState | None:
        """The recovery state to report to peers; None if there is nothing to report."""
        return (
            None
            if self.is_idle or self.local.state == _EMPTY_STATE
            else self.local.state
        )

    # -- proposals and orders --------------------------------------------------------

    @cached_property
    def _records(self) -> tuple[RecoveryRecord, ...]:
        return (self.record, *(node.state.record for node in self.others))

    @cached_property
    def withdrawn(self) -> frozenset[str]:
        """The IDs of the proposed restores that are known to be withdrawn."""
        stored = (claim.proposal for claim in self.store.claims if claim.withdrawn)
        in_store = frozenset(
            proposal.proposal_id for proposal in stored if proposal is not None
        )
        return in_store.union(*(record.withdrawn for record in self._records))

    @cached_property
    def committed(self) -> RestoreProposal | None:
        """The newest restore that any live node knows to be committed."""
        known = [record.committed for record in self._records if record.committed]
        return max(known, key=lambda proposal: proposal.generation, default=None)

    @property
    def committed_generation(self) -> int:
        """The generation of the newest committed restore; 0 if there is none."""
        return 0 if self.committed is None else self.committed.generation

    @cached_property
    def proposals(self) -> tuple[RestoreProposal, ...]:
        """
        All proposed restores that are or may yet be committed, oldest first.

        This node's own open proposal is left out.
        """
        candidates = (
            *(claim.proposal for claim in self._claims),
            *(proposal for record in self._records for proposal in record.promises),
            *(record.committed for record in self._records),
        )
        known = {
            proposal.proposal_id: proposal
            for proposal in candidates
            if self._is_other(proposal) and proposal
        }
        kept = (
            proposal
            for proposal in known.values()
            if proposal.proposal_id not in self.withdrawn
        )
        return tuple(
            sorted(
                kept, key=lambda proposal: (proposal.generation, proposal.proposal_id)
            )
        )

    def _is_other(self, proposal: RestoreProposal | None) -> bool:
        own = self.local.proposal
        return (
            own is None or proposal is None or proposal.proposal_id != own.proposal_id
        )

    @cached_property
    def order(self) -> RecoveryOrder | None:
        """The latest order on any live node, unless it has been carried out."""
        orders = [
            record.order
            for record in self._records
            if record.order and record.order.generation >= self.committed_generation
        ]
        return max(orders, key=_precedence, default=None)

    @property
    def has_work(self) -> bool:
        """Whether a request to restore from a snapshot or from survivors is pending."""
        kind = None if self.order is None else self.order.kind
        return kind in (OrderKind.SNAPSHOT, OrderKind.SURVIVORS)

    @cached_property
    def claimed(self) -> tuple[RestoreProposal, ...]:
        """
        The restores recorded in the snapshot store and not withdrawn, newest first.
        """
        proposals = (claim.proposal for claim in reversed(self.store.claims))
        return tuple(
            proposal
            for proposal in proposals
            if proposal and proposal.proposal_id not in self.withdrawn
        )

    def successor(self, cluster_id: ClusterID | None) -> RestoreProposal | None:
        """
        The restore that has replaced a cluster, or may have; None if none is known.

        See Note [Whose word stops a member] in `e2d.cluster.recovery.old_members`.
        """
        order = self.order
        kept = order.cluster_id if order and order.kind is OrderKind.KEEP else None
        claimed = (
            proposal
            for proposal in self.claimed
            if proposal.assumed or proposal.cluster_id == kept
        )
        known = (
            self.committed,
            *(record.committed for record in self._records),
            *claimed,
        )
        return next(
            (
                proposal
                for proposal in known
                if proposal and cluster_id in proposal.replaces
            ),
            None,
        )

    def sighting(self, cluster_id: ClusterID) -> TwinSighting | None:
        """When this node saw a cluster alive elsewhere; None once that is replaced."""
        twin = self.record.twin
        is_replaced = self.committed and cluster_id in self.committed.replaces
        return (
            twin if twin and twin.cluster_id == cluster_id and not is_replaced else None
        )

    def promise_against(self, cluster_id: ClusterID | None) -> RestoreProposal | None:
        """The latest proposal for which this node has promised not to run a cluster."""
        promises = reversed(self.record.promises)
        return next(
            (proposal for proposal in promises if cluster_id in proposal.replaces), None
        )

    # -- the next generation ---------------------------------------------------------

    @cached_property
    def lineage(self) -> str:
        """
        Choose a restored cluster's lineage.

        A cluster whose nodes still exist keeps its lineage, whichever backup it gets.
        The lineage of a cluster with another name is never used, so that cluster is
        never replaced. If no lineage is known, all nodes that use one store derive the
        same one, so that they see each other's claims.
        """
        seed = self._policy.store or (self.order and self.order.order_id)
        digest = sha256(f"{seed} {self._policy.cluster_name}".encode()).hexdigest()
        derived = digest[:16]  # a lineage has 16 hexadecimal digits
        return next(filter(None, self._known_lineages()), derived)

    def _known_lineages(self) -> Iterator[str | None]:
        yield own_lineage(self._observation)
        yield from (node.state.lineage for node in self.others)
        yield from (
            cluster.lineage
            for cluster in self.store.clusters
            if cluster.cluster_id in self.held
        )
        names = {
            cluster.lineage: cluster.cluster_name for cluster in self.store.clusters
        }
        foreign = {
            lineage
            for lineage in names
            if names[lineage] not in (None, self._policy.cluster_name)
        }
        stored = names.keys() - foreign
        yield stored.pop() if len(stored) == 1 else None
        for source in (self.order, self.store.newest):
            yield (
                None if source is None or source.lineage in foreign else source.lineage
            )
        yield None if self.committed is None else self.committed.lineage

    @property
    def stored(self) -> tuple[StoredCluster, ...]:
        """
        The records in the snapshot store of this cluster's generations, oldest first.
        """
        return tuple(
            cluster
            for cluster in self.store.clusters
            if cluster.lineage == self.lineage
        )

    @property
    def competing(self) -> list[StoredCluster]:
        """
        The stored clusters whose backups may be newer than the survivor's data.

        They have the etcd cluster ID that the order names, and come oldest first. The
        list is empty if the operator chose that data regardless of newer backups.
        """
        order = self.order
        wanted = None if order is None or order.chosen else order.cluster_id
        return [
            cluster
            for cluster in self.stored
            if cluster.cluster_id == wanted and cluster.backup_revision
        ]

    @property
    def competing_backup(self) -> tuple[StoredCluster | None, SnapshotSource | None]:
        """
        Find the newest stored cluster whose backups may be ahead of the survivors.

        :return: that cluster, or None; and its backup, or None if none is usable.
        """
        stored = next(reversed(self.competing), None)
        newest = self.store.newest
        if stored and newest and newest.cluster_id == stored.cluster_id:
            return stored, newest.source
        return stored, None

    @property
    def _claims(self) -> tuple[RestoreClaim, ...]:
        return tuple(
            claim for claim in self.store.claims if claim.lineage == self.lineage
        )

    @property
    def next_generation(self) -> int:
        """A generation above all known ones, even those of withdrawn restores."""
        claims = [claim for claim in self._claims if self._is_other(claim.proposal)]
        return 1 + max(
            1,
            self.committed_generation,
            *(cluster.generation for cluster in self.stored),
            *(proposal.generation for proposal in self.proposals),
            *(claim.generation for claim in claims),
        )

    @property
    def target_size(self) -> int:
        """
        The size of a restored cluster: the ``requiredClusterSize`` of most nodes.

        In a tie the larger size wins, since it costs no replica.
        """
        votes = Counter(node.required_size for node in self.nodes if node.required_size)
        return max(votes, key=lambda size: (votes[size], size))

    @property
    def to_replace(self) -> tuple[ClusterID, ...]:
        """The IDs of the clusters that a new restore would replace, newest last."""
        known = (
            *(
                cluster_id
                for proposal in self.proposals
                for cluster_id in proposal.replaces
            ),
            *(cluster.cluster_id for cluster in self.stored),
            *(proposal.cluster_id for proposal in self.proposals),
            *self.held,
        )
        return tuple(dict.fromkeys(known))[-MAX_ITEMS:]

    @property
    def own_revision(self) -> int | None:
        """
        A lower bound on the revision of this node's data; None if it is not known.
        """
        if (status := self._observation.status) is not None:
            return status.revision
        data = self._observation.data
        return data.revision if isinstance(data, HoldsMember) else None

    @property
    def highest_revision(self) -> int:
        """The highest revision known of any generation of this cluster, or else 0."""
        status = self._observation.status
        return max(
            (
                0 if status is None else status.revision,
                *(cluster.revision for cluster in self.stored),
                *(proposal.first_revision for proposal in self.proposals),
            )
        )


def _precedence(order: RecoveryOrder) -> tuple[int, bool, str]:
    return order.serial, order.kind is OrderKind.STOP, order.order_id


def _node_of(peer: Peer) -> RecoveryNode:
    state = peer.state
    running = peer.status is NodeStatus.RUNNING
    voter_list = None if state is None else state.voter_list
    return RecoveryNode(
        node_id=peer.node_id,
        name=peer.meta.name,
        peer_url=peer.meta.peer_url,
        data=peer.data,
        member=peer.meta.data or (None if state is None else state.member),
        running=running,
        # A node reports its voters once it has been without a quorum for some seconds.
        has_quorum=running and voter_list is None,
        required_size=None if state is None else state.required_size,
        voter_list=voter_list,
        state=(None if state is None else state.recovery) or _EMPTY_STATE,
    )
