"""
Decides whether this node bootstraps a new cluster, and the next step towards it.

Note [What may be new]

A new cluster may be created only if no source could know of an older one: the snapshot
store is empty or not configured, the nodes that may hold the cluster were reached, and
every reachable node of the cluster reports an empty disk. "Unknown" never counts as
"none": an unreachable seed blocks the bootstrap of a single node indefinitely. Several
nodes that agree with each other wait for the seed until ``discovery.bootstrapTimeout``.

Note [Who proposes]

A candidate proposes only if it has the lowest node id among the candidates it sees, and
that set has been stable for three seconds (`Policy.settled_after`). It proposes at once
if there are exactly as many candidates as needed and no others are configured or
discovered, since there is then nothing to choose. A node agrees only to the proposal of
the lowest candidate, and to none while it knows of a second proposal. This keeps groups
that can reach each other from creating two clusters. The guarantee that one proposal
never becomes two clusters does not depend on this rule: see
`e2d.cluster.bootstrap.agreement`.

Note [Nothing better to propose]

A proposer that waits for others gives up only a proposal that it would not repeat. Each
withdrawn proposal stays on record for ever, and the room for them is limited. A node
that is alive and does not agree has a reason, and may agree later.
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve

from e2d.cluster.bootstrap.agreement import BootstrapRules
from e2d.cluster.bootstrap.preconditions import bootstrap_forbidden
from e2d.cluster.bootstrap.rivals import (
    proposal_to_withdraw_from,
    proposer_conditions,
    proposer_is_silent,
    rival_proposal,
)
from e2d.cluster.bootstrap.store import claim_store, has_claim
from e2d.cluster.bootstrap.unheard import peers_given_up
from e2d.cluster.conditions import BoundTo, Condition, SameCandidates
from e2d.cluster.observation import Observation
from e2d.cluster.peers import Peer, bootstrap_records
from e2d.cluster.policy import Policy
from e2d.cluster.situation import Situation
from e2d.cluster.steps import (
    AbandonBootstrap,
    Halt,
    RecordBootstrap,
    StartCluster,
    Step,
    Wait,
)
from e2d.cluster.wording import list_names
from e2d.model import (
    BootstrapPhase,
    BootstrapProposal,
    BootstrapRecord,
    InitialMember,
)
from e2d.model.codes import Code

_MAX_DOUBLINGS = 5
"""How often withdrawals can double a proposal's timeout: up to eight minutes."""


def _other_candidates(situation: Situation) -> list[Peer]:
    """The live peers with empty disks."""
    return [peer for peer in situation.peers if peer.can_bootstrap]


def _candidates(situation: Situation) -> list[InitialMember]:
    """The nodes that could bootstrap a cluster, including this node, sorted by id."""
    node_id = situation.observation.node_id
    name = situation.observation.local_name
    assert node_id is not None
    own = InitialMember(node_id=node_id, name=name, peer_url=situation.policy.peer_url)
    others = (
        InitialMember(
            node_id=peer.node_id, name=peer.meta.name, peer_url=peer.meta.peer_url
        )
        for peer in _other_candidates(situation)
    )
    return sorted((own, *others), key=lambda member: member.node_id)


def _same_candidates(situation: Situation) -> Condition:
    """The timed condition that the bootstrap candidates are unchanged."""
    return SameCandidates(tuple(member.node_id for member in _candidates(situation)))


def bootstrap(situation: Situation) -> Step:
    """
    Choose the next bootstrap step for a node that has no data and no invitation.

    The node may already have agreed to a proposal, and may have begun to start it.
    """
    observation = situation.observation
    record = observation.bootstrap_record
    if record is None or observation.node_id is None:
        return Wait(
            code=Code.DATA_NOT_READ,
            reason="waiting until e2d's records in this node's data directory can be"
            " read",
        )
    forbidden = bootstrap_forbidden(situation)
    rival = rival_proposal(situation, record.proposal)
    obstacle = forbidden or rival
    after = _next_record(situation, forbidden, rival)
    if after != record:
        return _step_towards(after, situation)
    if record.proposal is None:
        return obstacle or _wait_for_nodes(situation)
    if record.started:
        return _step_towards(record, situation)
    if obstacle is not None and record.proposal.proposer == observation.node_id:
        return obstacle
    return _wait_for_commit(situation, record.proposal)


def bootstrap_conditions(situation: Situation) -> Sequence[Condition]:
    """The conditions that hold now and whose duration the bootstrap rules need."""
    observation = situation.observation
    record = observation.bootstrap_record
    if record is None or observation.node_id is None:
        return ()
    conditions = [_same_candidates(situation)]
    conditions += proposer_conditions(situation)
    if record.proposal is not None and not record.started:
        conditions.append(BoundTo(record.proposal.proposal_id))
    return conditions


def abandon_withdrawn(situation: Situation) -> AbandonBootstrap | None:
    """
    Stop an etcd started for a bootstrap from which the proposer or a majority withdrew.

    :return: None without such a withdrawal, or if this etcd has had quorum.
    """
    withdrawn = withdrawn_bootstrap(situation)
    observation = situation.observation
    if withdrawn is None or observation.quorum or observation.had_quorum:
        return None
    return AbandonBootstrap(proposal_id=withdrawn.proposal_id)


def withdrawn_bootstrap(situation: Situation) -> BootstrapProposal | None:
    """
    The proposal for which this node has started etcd, if its proposer or a majority has
    since withdrawn.
    """
    observation = situation.observation
    record = observation.bootstrap_record
    if record is None or not record.started or observation.node_id is None:
        return None
    proposal = record.proposal
    assert proposal is not None
    # Records are looked up by disk id, whatever the lineage: a node that withdrew may
    # have bootstrapped another cluster since.
    records = {
        report.node_id: report.state.bootstrap_record
        for report in observation.reports
        if report.state is not None
        and report.state.bootstrap_record is not None
        and report.cluster_name == situation.policy.cluster_name
    }
    rules = BootstrapRules(node_id=observation.node_id)
    return proposal if rules.is_over(proposal, record, records) else None


def _next_record(
    situation: Situation, forbidden: Halt | Wait | None, rival: Wait | None
) -> BootstrapRecord:
    """
    Compute this node's next bootstrap record from the other nodes' reports.

    :param forbidden: why no cluster may be bootstrapped now, or None.
    :param rival: a reason to wait for another node's competing bootstrap, or None.
    """
    record = situation.observation.bootstrap_record
    obstacle = forbidden or rival
    assert record is not None and situation.observation.node_id is not None
    rules = BootstrapRules(
        node_id=situation.observation.node_id,
        gone=situation.observation.instances.gone_nodes,
        may_bind=lambda proposal: forbidden is None and _accepts(proposal, situation),
        # Obstacles that arose after the proposal still count: only a commit is final.
        may_commit=obstacle is None and has_claim(situation, record.proposal),
    )
    return rules.advance_fully(
        record,
        bootstrap_records(situation.peers),
        proposal=None if obstacle is not None else _proposal(situation),
        give_up=record.proposal is not None and _gives_up(situation, record, obstacle),
        refused=proposal_to_withdraw_from(situation),
    )


def _step_towards(after: BootstrapRecord, situation: Situation) -> Step:
    """
    Store ``after`` as the bootstrap record, or start etcd if it has come that far.
    """
    observation = situation.observation
    policy = situation.policy
    record = observation.bootstrap_record
    assert record is not None
    if after.proposal is None or not after.started:
        binds = record.proposal is None and after.proposal is not None
        return RecordBootstrap(
            record=after,
            before=record,
            unreached_seeds=observation.unreached_seeds if binds else (),
            silent_peers=peers_given_up(situation) if binds else (),
        )
    others = len(after.proposal.members) > 1
    if others and _just_committed(record, observation):
        # Store and gossip the commit before starting etcd, so all nodes start at once.
        return RecordBootstrap(
            record=evolve(after, phase=BootstrapPhase.COMMITTED), before=record
        )
    # The name and address that the other members know, even if reconfigured since.
    known = [
        member
        for member in after.proposal.members
        if others and member.node_id == observation.node_id
    ]
    if record.started and any(member.peer_url != policy.peer_url for member in known):
        return _address_changed(known[0], policy)
    return StartCluster(
        name=known[0].name if known else observation.local_name,
        peer_url=policy.peer_url,
        record=after,
        quarantined=observation.auth is not None,
    )


def _address_changed(founder: InitialMember, policy: Policy) -> Wait:
    """
    Wait to join as a new member, because this node's peer URL has changed since it
    agreed to bootstrap the cluster. etcd would refuse to start at the new URL.

    :param founder: this node's entry in the proposal.
    """
    return Wait(
        code=Code.NOT_INVITED,
        reason="this node agreed to bootstrap the cluster with the peer URL"
        f" {founder.peer_url}, but now has {policy.peer_url}; waiting to be invited to"
        " join as a new member",
        remedy="if the other members are serving, they invite it within some minutes;"
        f" if they are not, set peerAddr back to {founder.peer_url}",
    )


def _just_committed(record: BootstrapRecord, observation: Observation) -> bool:
    proposal = record.proposal
    mine = proposal is not None and proposal.proposer == observation.node_id
    return mine and record.phase is BootstrapPhase.ACKNOWLEDGED


# -- binding oneself, and proposing -----------------------------------------------


def _accepts(proposal: BootstrapProposal, situation: Situation) -> bool:
    """Whether this node may agree to another node's bootstrap proposal."""
    observation = situation.observation
    policy = situation.policy
    mine = [
        member for member in proposal.members if member.node_id == observation.node_id
    ]
    return (
        proposal.cluster_name == policy.cluster_name
        and proposal.generation == 1
        and proposal.required_size == len(proposal.members) == policy.required_size
        and proposal.proposer == _candidates(situation)[0].node_id
        and [(member.name, member.peer_url) for member in mine]
        == [(observation.local_name, policy.peer_url)]
        and _all_differ(proposal)
        and rival_proposal(situation, proposal) is None
    )


def _all_differ(proposal: BootstrapProposal) -> bool:
    """Whether all proposed members have distinct names and peer URLs, as etcd needs."""
    size = len(proposal.members)
    names = {member.name for member in proposal.members}
    return size == len(names) == len({member.peer_url for member in proposal.members})


def _proposal(situation: Situation) -> BootstrapProposal | None:
    """
    The new cluster that this node proposes now, or None.

    A node proposes only if there are enough candidates, their set is stable, and it has
    the lowest node id among them: see Note [Who proposes].
    """
    observation = situation.observation
    policy = situation.policy
    size = policy.required_size
    members = _members(situation)
    node_id = observation.node_id
    assert node_id is not None
    if len(members) < size or members[0].node_id != node_id:
        return None
    if observation.fresh_id is None or not _is_settled(situation):
        return None
    return BootstrapProposal(
        proposal_id=observation.fresh_id,
        cluster_name=policy.cluster_name,
        lineage=observation.fresh_id[:16],
        generation=1,
        required_size=size,
        proposer=node_id,
        members=members,
    )


def _members(situation: Situation) -> tuple[InitialMember, ...]:
    """
    The members that this node would propose for a new cluster; there may be too few.
    """
    return tuple(_candidates(situation)[: situation.policy.required_size])


def _is_settled(situation: Situation) -> bool:
    observation = situation.observation
    policy = situation.policy
    lasted = observation.lasted(_same_candidates(situation)) or 0.0
    if lasted >= policy.settled_after:
        return True
    alone = policy.required_size == 1
    others = len(_other_candidates(situation))
    nobody_else = not observation.unreached_seeds and others == len(situation.peers)
    return nobody_else and (alone or others + 1 == policy.required_size)


# -- losing patience --------------------------------------------------------------


def _gives_up(
    situation: Situation, record: BootstrapRecord, obstacle: Halt | Wait | None
) -> bool:
    observation = situation.observation
    policy = situation.policy
    proposal = record.proposal
    assert proposal is not None
    if proposal.proposer != observation.node_id:
        return proposer_is_silent(proposal, situation)
    if any(peer.node_id < proposal.proposer for peer in _other_candidates(situation)):
        return True  # the candidate with the lowest id proposes
    withdrawn = (
        other.withdrawn for other in bootstrap_records(situation.peers).values()
    )
    if any(proposal.proposal_id in proposal_ids for proposal_ids in withdrawn):
        return True  # a node that has withdrawn never agrees
    peers = {peer.node_id: peer for peer in situation.peers}
    # A member whose disk is not empty any more will never agree.
    if any(
        peers[node_id].data is not None and not peers[node_id].can_bootstrap
        for node_id in proposal.node_ids
        if node_id in peers and peers[node_id].alive
    ):
        return True
    waited = observation.lasted(BoundTo(proposal.proposal_id)) or 0.0
    all_exist = observation.instances.gone_nodes.isdisjoint(proposal.node_ids)
    if all_exist and waited < _patience(record, policy):
        return False
    same = proposal.members == _members(situation)
    return obstacle is not None or not same  # Note [Nothing better to propose]


def _patience(record: BootstrapRecord, policy: Policy) -> float:
    """
    Seconds that a proposer waits for the other nodes to agree.

    The time doubles with each withdrawn proposal, since ``record`` keeps them all and
    has limited room.
    """
    return policy.founder_patience * 2.0 ** min(len(record.withdrawn), _MAX_DOUBLINGS)


# -- waiting ----------------------------------------------------------------------


def _wait_for_nodes(situation: Situation) -> Wait:
    others = _other_candidates(situation)
    size = situation.policy.required_size
    missing = size - 1 - len(others)
    names = list_names(peer.name for peer in others) or "none"
    if missing > 0:
        return Wait(
            code=Code.AGREEING,
            reason=f"waiting for {missing} more {'node' if missing == 1 else 'nodes'}"
            f" to bootstrap a cluster of {size}; other nodes seen so far: {names}",
            remedy="start the other nodes; each needs a way to find this one"
            " (discovery.initialPeers) and the same requiredClusterSize",
        )
    _, proposer = min(
        (situation.observation.node_id, situation.observation.local_name),
        *((peer.node_id, peer.name) for peer in others),
    )
    return Wait(
        code=Code.AGREEING,
        reason=f"waiting for {proposer} to propose a new cluster of {size}; other"
        f" nodes seen: {names}",
    )


def _wait_for_commit(situation: Situation, proposal: BootstrapProposal) -> Step:
    """
    This node's next step, usually a wait, until a proposal is committed.

    Once all have agreed, the proposer first claims the snapshot store, so that no other
    group of nodes creates a cluster too.
    """
    observation = situation.observation
    assert observation.node_id is not None
    names = {member.node_id: member.name for member in proposal.members}
    record = observation.bootstrap_record
    if record is not None and proposal.proposal_id in record.withdrawn:
        return _wait_for_a_majority(situation, proposal)
    if proposal.proposer == observation.node_id:
        rules = BootstrapRules(node_id=observation.node_id)
        silent = rules.not_acknowledged(proposal, bootstrap_records(situation.peers))
        if not silent and not has_claim(situation, proposal):
            return claim_store(situation, proposal)
        named = ", ".join(names[node_id] for node_id in silent)
        reason = (
            "this node proposed a new cluster and is waiting for these nodes to agree:"
            f" {named}"
        )
    else:
        reason = (
            f"this node agreed to the new cluster that {names[proposal.proposer]}"
            " proposed, and is waiting for confirmation that all nodes have agreed"
        )
    return Wait(code=Code.AGREEING, reason=reason)


def _wait_for_a_majority(situation: Situation, proposal: BootstrapProposal) -> Wait:
    records = bootstrap_records(situation.peers)
    others = (
        node_id
        for node_id in records
        if proposal.proposal_id in records[node_id].withdrawn
    )
    withdrew = {situation.observation.node_id, *others}
    asked = [
        member.name for member in proposal.members if member.node_id not in withdrew
    ]
    return Wait(
        code=Code.AGREEING,
        reason="this node withdrew from an unfinished bootstrap, and cannot take part"
        " in another until a majority has withdrawn too; waiting for:"
        f" {', '.join(asked)}",
        remedy="start those nodes; if their disks are permanently lost and the cluster"
        " was never created, move this node's data directory away",
    )
