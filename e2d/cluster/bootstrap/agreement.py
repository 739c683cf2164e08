"""
How the nodes agree to bootstrap exactly one cluster: the rules by which a node agrees
to a proposed list of R initial members, or withdraws from it.

Note [One founding]

A proposal names R disks by their node ids; a node that loses its disk counts as a
different node. A node is bound to (has agreed to) one proposal at a time, and writes
that to disk before gossiping it. Only the proposer counts the bound nodes, and it
commits once all R have reported that they are bound. Only a node that knows of the
commit starts etcd.

So a majority that started and a majority that withdrew cannot both exist: a node does
one of the two, and never takes it back. A node that withdrew stays bound until a
majority has withdrawn, or the proposer has before it committed. After that the proposal
can never have a quorum, and all nodes are free for another. A node that is named but
was never bound withdraws in the same way. Otherwise, if the proposer lost its disk
after it had reached only some nodes, there might never be enough to end the proposal.

A report may be old, repeated, out of order, or never arrive: any earlier record of a
node may be the one that another node acts on. ``tests/simulation/founding_search``
searches all of these cases.

Note [Members that are gone]

A node whose instance is terminated cannot withdraw, and may have started etcd. So it
counts as withdrawn only once all the other nodes have withdrawn: an unreachable node
may have formed a quorum with it, and hold the data.

Note [Three simpler rules that fail]

Each of these rules leads to two clusters: identifying nodes by name instead of node id;
letting a node free itself after a timeout; letting every node count the bound nodes.
The search demonstrates this by substituting each rule.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from attrs import evolve, frozen

from e2d.model import BootstrapPhase, BootstrapProposal, BootstrapRecord, NodeID

type BootstrapRecords = Mapping[NodeID, BootstrapRecord]
"""The bootstrap records that the other nodes last reported, by node id."""


@frozen(kw_only=True)
class BootstrapRules:
    """
    One node's state machine for agreeing on a new cluster. See Note [One founding].

    :param node_id: the id of this node's disk.
    :param may_bind: whether this node may agree to a cluster that another node
        proposes. By default it may not, which suffices for callers that only inspect
        the state.
    :param may_commit: whether this node may now make its own proposal final.
    :param gone: the nodes whose machines are terminated; see Note [Members that are
        gone].
    """

    node_id: NodeID
    may_bind: Callable[[BootstrapProposal], bool] = lambda _founding: False
    may_commit: bool = True
    gone: frozenset[NodeID] = frozenset()

    def advance(
        self,
        record: BootstrapRecord,
        others: BootstrapRecords,
        *,
        proposal: BootstrapProposal | None,
        give_up: bool,
        refused: BootstrapProposal | None = None,
    ) -> BootstrapRecord:
        """
        Compute this node's next bootstrap record; ``record`` if there is nothing to do.

        :param others: the records of the other nodes.
        :param proposal: the cluster that this node would propose if it has not agreed
            to one yet.
        :param give_up: whether it has waited long enough for the proposal that it has
            agreed to.
        :param refused: a proposal that lists this node as a member, but to which this
            node has not agreed and never will.
        """
        current = record.proposal
        if current is None:
            after = self._acknowledge(record, others, proposal)
        elif self.is_over(current, record, others):
            after = _released(record, current)
        elif record.started or current.proposal_id in record.withdrawn:
            after = record
        elif self.is_committed(current, record, others):
            after = evolve(record, phase=BootstrapPhase.STARTED)
        elif self._commits(current, others):
            after = evolve(record, phase=BootstrapPhase.COMMITTED)
        elif give_up:
            mine = current.proposer == self.node_id
            after = (_released if mine else _withdrawn)(record, current)
        else:
            after = record
        if after == record and refused is not None:
            assert refused != current
            after = _withdrawn(record, refused)
        return after

    def advance_fully(
        self,
        record: BootstrapRecord,
        others: BootstrapRecords,
        *,
        proposal: BootstrapProposal | None,
        give_up: bool,
        refused: BootstrapProposal | None = None,
    ) -> BootstrapRecord:
        """
        Advance this node's bootstrap record until it needs news from another node.

        This repeats `advance`, which describes the parameters. The intermediate records
        need not be written to disk, since they are never gossiped.
        """
        for _ in BootstrapPhase:
            after = self.advance(
                record, others, proposal=proposal, give_up=give_up, refused=refused
            )
            if after == record or after.proposal is None:
                return after
            record = after
            give_up = False
            refused = None
        return record

    # -- what is known of a proposal ------------------------------------------------

    def is_over(
        self,
        proposal: BootstrapProposal,
        record: BootstrapRecord,
        others: BootstrapRecords,
    ) -> bool:
        """
        Whether a proposal can no longer reach a quorum, because its proposer or a
        majority has withdrawn, or each of its nodes has withdrawn or is gone.

        :param record: this node's record.
        :param others: the records of the other nodes.
        """
        proposer = others.get(proposal.proposer)
        if proposer is not None and proposal.proposal_id in proposer.withdrawn:
            return True
        withdrew = [
            node_id
            for node_id in proposal.node_ids
            if proposal.proposal_id
            in self._record_of(node_id, record, others).withdrawn
        ]
        if self.gone.union(withdrew).issuperset(proposal.node_ids):
            return True
        return len(withdrew) >= proposal.majority

    def is_committed(
        self,
        proposal: BootstrapProposal,
        record: BootstrapRecord,
        others: BootstrapRecords,
    ) -> bool:
        """Whether this node knows that a proposal was committed by its proposer."""
        return any(
            node_record.proposal == proposal and node_record.committed
            for node_record in (
                self._record_of(node_id, record, others)
                for node_id in proposal.node_ids
            )
        )

    def not_acknowledged(
        self, proposal: BootstrapProposal, others: BootstrapRecords
    ) -> tuple[NodeID, ...]:
        """
        The other nodes of a bootstrap proposal that are not known to have agreed to it.
        """
        return tuple(
            node_id
            for node_id in proposal.node_ids
            if node_id != self.node_id and not _is_bound(others.get(node_id), proposal)
        )

    def _commits(self, proposal: BootstrapProposal, others: BootstrapRecords) -> bool:
        mine = proposal.proposer == self.node_id and self.may_commit
        return mine and not self.not_acknowledged(proposal, others)

    def _record_of(
        self, node_id: NodeID, record: BootstrapRecord, others: BootstrapRecords
    ) -> BootstrapRecord:
        if node_id == self.node_id:
            return record
        return others.get(node_id, _EMPTY_RECORD)

    def _acknowledge(
        self,
        record: BootstrapRecord,
        others: BootstrapRecords,
        proposal: BootstrapProposal | None,
    ) -> BootstrapRecord:
        offered = [
            theirs.proposal
            for node_id, theirs in others.items()
            if theirs.proposal is not None
            and theirs.proposal.proposer == node_id
            and theirs.proposal.proposal_id not in theirs.withdrawn
            and self.node_id in theirs.proposal.node_ids
            and theirs.proposal.proposal_id not in record.withdrawn
        ]
        for offer in sorted(
            offered, key=lambda candidate: (candidate.proposer, candidate.proposal_id)
        ):
            if self.may_bind(offer):
                return evolve(record, proposal=offer, phase=BootstrapPhase.ACKNOWLEDGED)
        if proposal is None or proposal.proposal_id in record.withdrawn:
            return record
        assert proposal.proposer == self.node_id and self.node_id in proposal.node_ids
        return evolve(record, proposal=proposal, phase=BootstrapPhase.ACKNOWLEDGED)


_EMPTY_RECORD = BootstrapRecord()


def _is_bound(record: BootstrapRecord | None, proposal: BootstrapProposal) -> bool:
    return (
        record is not None
        and record.proposal == proposal
        and proposal.proposal_id not in record.withdrawn
    )


def _withdrawn(record: BootstrapRecord, proposal: BootstrapProposal) -> BootstrapRecord:
    """Mark a proposal as withdrawn, without freeing the node to agree to another."""
    if proposal.proposal_id in record.withdrawn:
        return record
    return evolve(record, withdrawn=(*record.withdrawn, proposal.proposal_id))


def _released(record: BootstrapRecord, proposal: BootstrapProposal) -> BootstrapRecord:
    """
    Copy a node's bootstrap record, marking a proposal as withdrawn and freeing the node
    to agree to another.
    """
    return evolve(_withdrawn(record, proposal), proposal=None, phase=None)
