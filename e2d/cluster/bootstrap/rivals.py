"""
Detects existing clusters and competing proposals, which forbid a new bootstrap.

A node belongs to a cluster if it holds data, or has accepted an invitation and not
started yet. A committed proposal counts as a cluster: each node that knows of it starts
etcd, now or at its next boot. The proposal ends only if a majority of its members
withdraws.

Note [Another founding]

A live node that is bound to a proposal does not know whether all the others are. But
the proposer may know, as may every node that received its report. So until the proposal
ends, its cluster may exist, and no other cluster is created, proposed or committed. One
node's withdrawal does not change this: that node merely lost contact with the proposer,
and the proposal ends only when a majority has withdrawn. If that majority is
permanently lost, only an operator can know that no cluster exists, and the message says
so.

A node reports the clusters that it has seen, but not other nodes' proposals: all
members of a proposal know of it, and would only wait for each other.

A node withdraws if its proposer was silent for long enough. So does a node that is only
named in a proposal, when others report that they are bound to it: see Note [One
founding] in `e2d.cluster.bootstrap.agreement`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from e2d.cluster.bootstrap.agreement import BootstrapRules
from e2d.cluster.bootstrap.unheard import peers_awaited
from e2d.cluster.conditions import Condition, ProposerSilent
from e2d.cluster.peers import DATA_GONE, Peer, bootstrap_records, may_still_bootstrap
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Wait
from e2d.cluster.wording import list_names
from e2d.model import BootstrapProposal, BootstrapRecord, DataKind, NodeID
from e2d.model.codes import Code

type IsWithdrawn = Callable[[BootstrapProposal], bool]
"""A function that tells whether a bootstrap proposal can no longer reach a quorum."""

_NOBODY = NodeID("")


def withdrawal_check(situation: Situation) -> IsWithdrawn:
    """Build a function that tells whether a bootstrap proposal has failed for good."""
    record = situation.observation.bootstrap_record or BootstrapRecord()
    records = bootstrap_records(situation.peers)
    rules = BootstrapRules(
        node_id=situation.observation.node_id or _NOBODY,
        gone=situation.observation.instances.gone_nodes,
    )
    known = (record, *records.values())
    return lambda proposal: (
        rules.is_over(proposal, record, records)
        or any(_is_free_of(node_record, proposal) for node_record in known)
    )


def _is_free_of(record: BootstrapRecord, proposal: BootstrapProposal) -> bool:
    """
    Whether a node has withdrawn from a proposal, and may agree to another.

    Then the proposal can no longer succeed. A node that had agreed to it is not free
    any earlier, and a proposed member that withdraws without ever having agreed ends
    the proposal.
    """
    withdrew = proposal.proposal_id in record.withdrawn
    return withdrew and record.proposal != proposal


def cluster_exists(peer: Peer, is_over: IsWithdrawn) -> bool:
    """
    Whether a peer belongs to a cluster, or is committed to starting one.

    :param is_over: returns whether a proposed bootstrap was withdrawn, in which case a
        commitment to it does not count.
    """
    if peer.data is DataKind.HOLDS or peer.member_id is not None:
        return True
    proposal = committed_proposal(peer)
    return proposal is not None and not is_over(proposal)


def committed_proposal(peer: Peer) -> BootstrapProposal | None:
    """
    The committed bootstrap proposal that a peer may still start etcd for, or None.
    """
    record = peer.bootstrap_record
    if record is None or peer.data in DATA_GONE:
        return None
    return record.proposal if record.committed and may_still_bootstrap(record) else None


def rival_proposal(
    situation: Situation, except_for: BootstrapProposal | None
) -> Wait | None:
    """
    Wait while a peer has agreed to a bootstrap proposal other than ``except_for``.

    See Note [Another founding].
    """
    is_over = withdrawal_check(situation)
    for name, rival, remedy in _bound_peers(situation):
        if rival != except_for and not is_over(rival):
            return _wait(situation, name, rival, remedy)
    return None


def _bound_peers(situation: Situation) -> Iterator[tuple[str, BootstrapProposal, str]]:
    """
    Yield each peer that has agreed to a bootstrap: its name, the proposal, and advice
    on how to discard the proposal.
    """
    for peer in situation.peers:
        if peer.alive and peer.proposal is not None:
            remedy = f"move the data directory away on {peer.name}"
            yield peer.name, peer.proposal, remedy
    for silent in peers_awaited(situation):
        if isinstance(silent.state, BootstrapProposal):
            yield silent.name, silent.state, "restart e2d here"


def _wait(
    situation: Situation, name: str, rival: BootstrapProposal, remedy: str
) -> Wait:
    reachable = _reachable(situation)
    silent = [
        member.name for member in rival.members if member.node_id not in reachable
    ]
    names = list_names(member.name for member in rival.members)
    reason = (
        f"{name} has already agreed to bootstrap a cluster of {names}; that"
        " cluster may exist or still start, so this node waits and creates no other"
    )
    if not silent:
        return Wait(code=Code.AGREEING, reason=reason)
    named = list_names(silent)
    return Wait(
        code=Code.AGREEING,
        reason=f"{reason}; unreachable: {named}",
        remedy="start the unreachable nodes; if their disks are permanently lost and"
        f" that cluster was never created, {remedy}",
    )


def _reachable(situation: Situation) -> set[NodeID | None]:
    live = (peer.node_id for peer in situation.peers if peer.alive)
    return {situation.observation.node_id, *live}


def proposer_conditions(situation: Situation) -> Sequence[Condition]:
    """
    Return a `ProposerSilent` for each bootstrap proposal that includes this node and
    whose proposer is unreachable.
    """
    record = situation.observation.bootstrap_record
    if record is None or record.started:
        return ()
    bound = () if record.proposal is None else (record.proposal,)
    return [
        ProposerSilent(proposal.proposal_id)
        for proposal in (*bound, *_proposals_naming_this_node(situation))
        if proposal.proposer not in _reachable(situation)
    ]


def proposer_is_silent(proposal: BootstrapProposal, situation: Situation) -> bool:
    """
    Whether a bootstrap's proposer is terminated, or has been unreachable for so long
    that this node withdraws.
    """
    if proposal.proposer in situation.observation.instances.gone_nodes:
        return True
    silence = situation.observation.lasted(ProposerSilent(proposal.proposal_id))
    return silence is not None and silence >= situation.policy.proposer_patience


def proposal_to_withdraw_from(situation: Situation) -> BootstrapProposal | None:
    """
    A proposal that this node should reject because its proposer is lost, or None.

    The nodes that agreed to the proposal may need this rejection before they can give
    it up.
    """
    for proposal in _proposals_naming_this_node(situation):
        if proposer_is_silent(proposal, situation):
            return proposal
    return None


def _proposals_naming_this_node(situation: Situation) -> tuple[BootstrapProposal, ...]:
    """
    The peers' bootstrap proposals that name this node, and that it has not answered.
    """
    record = situation.observation.bootstrap_record
    if record is None or record.started:
        return ()
    proposals = {
        other.proposal.proposal_id: other.proposal
        for other in bootstrap_records(situation.peers).values()
        if other.proposal is not None
        and other.proposal != record.proposal
        and situation.observation.node_id in other.proposal.node_ids
        and other.proposal.proposal_id not in record.withdrawn
    }
    return tuple(proposals[proposal_id] for proposal_id in sorted(proposals))
