"""
How many voters there are to be: one number for the whole cluster, stored in etcd.

Note [Who may change the size]

A configuration only proposes a size: during a roll-out the nodes differ, and the size
must not depend on which of them leads. The cluster grows when the coordinator and a
majority of the live nodes are configured for the new size. It shrinks when all are, and
every member's node is reachable: the configuration of a node that is down is unknown. A
size that an operator set with ``e2d scale`` overrides the configuration until the
configured number changes. For the pods of a StatefulSet, see Note [Numbered nodes] in
`e2d.cluster.membership.ordinals`.
"""

from __future__ import annotations

from e2d.advice import Advice, Command
from e2d.advice.chart import is_chart_pod
from e2d.advice.problem import Problem
from e2d.cluster.etcd_keys import SizeInForce
from e2d.cluster.guards import paused_anywhere
from e2d.cluster.membership.ordinals import (
    declared_size,
    may_run_unseen,
    member_ordinals,
    runs_exactly,
)
from e2d.cluster.peers import own_lineage
from e2d.cluster.situation import Membership
from e2d.cluster.steps import RecordCluster, RecordLineage
from e2d.model import MemberID, format_id


def removal_order(membership: Membership) -> tuple[MemberID, ...]:
    """
    The voters in the order in which they are removed while there are too many.

    Voters that an operator chose come first, then the highest ordinals, then the least
    useful voters, and the coordinator last. The leader stays unless it was chosen, or
    the nodes are numbered.
    """
    in_force = membership.observation.keys and membership.observation.keys.size
    chosen = frozenset() if in_force is None else in_force.leaving
    ordinals = member_ordinals(membership)
    leaving = [
        view
        for view in membership.voters
        if view.member_id != membership.leader or view.member_id in chosen or ordinals
    ]
    coordinator = membership.coordinator
    leaving.sort(
        key=lambda view: (
            view.member_id in chosen,
            # Among the ordinals that all have to go, a failed voter goes first.
            min(ordinals.get(view.member_id, 0), membership.size),
            view.member_id != membership.leader,
            not view.member.started,
            view.answer is None,
            view.peer is None and not view.local,
            view.member_id != coordinator,
            view.member_id,
        ),
        reverse=True,
    )
    return tuple(view.member_id for view in leaving)


def size_to_record(membership: Membership) -> RecordCluster | RecordLineage | None:
    """The step that writes the target size or the lineage to etcd, if needed."""
    observation = membership.observation
    policy = membership.policy
    keys = membership.keys
    lineage = own_lineage(observation) or f"{format_id(membership.cluster_id):0>16}"
    if keys.lineage is None and (keys.size or paused_anywhere(membership.situation)):
        # The key and the record are lost, or a pause holds back only the size.
        return RecordLineage(lineage, before=(None, keys.generation))
    if keys.size is None:
        # A cluster that e2d did not create keeps its size until that is changed.
        record = observation.bootstrap_record
        proposal = None if record is None else record.proposal
        size = odd(len(membership.voters))
        configured = policy.required_size
        if proposal is not None and proposal.required_size >= size:
            size = configured = proposal.required_size
        # The cluster may have grown and lost its keys since: no voter is surplus.
        return RecordCluster(
            lineage=lineage, size=size, configured=configured, before=None
        )
    before = membership.recorded_size
    wanted = keys.size if before is None else agreed_size(membership, keys.size)
    # Only the coordinator knows whom the leader hears, so `agreed_size` cannot ask.
    if wanted is None or (before and may_run_unseen(wanted.size, membership)):
        return None
    return RecordCluster(
        lineage=lineage, size=wanted.size, configured=wanted.configured, before=before
    )


def agreed_size(membership: Membership, present: SizeInForce) -> SizeInForce | None:
    """The new size that the configurations agree on; None if they ask for none."""
    wanted = membership.policy.required_size
    declared = declared_size(membership)
    if declared is not None and runs_exactly(declared, membership):
        wanted = declared
    elif declared not in (None, wanted) or not _is_agreed(
        membership, wanted, present.size
    ):
        return None
    if wanted == present.configured:
        return None
    return SizeInForce(size=wanted, configured=wanted)


def size_warning(membership: Membership) -> Problem | None:
    """
    A warning that the configured size is not the target size; None if it is.

    Nodes that differ have the warning about settings instead.
    """
    keys = membership.observation.keys
    if keys is None or keys.size is None:
        return None
    configured = _configured_sizes(membership)
    if set(configured.values()) <= {keys.size.size}:
        return None
    if len(set(configured.values())) > 1:
        return None
    if is_chart_pod(membership.policy.peer_url):
        replicas = membership.policy.required_size
        return Problem(
            f"the cluster's target size is {keys.size.size}, but the Helm value"
            f" replicas is {replicas}",
            Advice(
                f"set replicas={keys.size.size}, or run ",
                Command("e2d scale", str(replicas)),
            ),
        )
    listed = ", ".join(f"{name} {size}" for name, size in sorted(configured.items()))
    return Problem(
        f"the cluster's target size is {keys.size.size}, but requiredClusterSize on its"
        f" nodes is: {listed}",
        Advice(
            "after a change of that setting, the cluster grows once a majority has the"
            " new number and shrinks once all have it; ",
            Command("e2d scale N"),
            " sets the size at once",
        ),
    )


def odd(size: int) -> int:
    """
    Round a number of voters up to an odd cluster size.

    Two voters are a cluster of three that lacks one, never one that is complete.
    """
    return size if size % 2 else size + 1


def _configured_sizes(membership: Membership) -> dict[str, int]:
    sizes: dict[str, int] = {
        peer.name: peer.state.required_size
        for peer in membership.peers
        if peer.alive and peer.state is not None and peer.member_id is not None
    }
    sizes[membership.observation.local_name] = membership.policy.required_size
    return sizes


def _living_members(membership: Membership) -> int:
    """How many started members are not known to be dead."""
    dead = {peer.member_id for peer in membership.peers if not peer.alive}
    return sum(
        view.member.started and (view.peer is not None or view.member_id not in dead)
        for view in membership.members
    )


def _is_agreed(membership: Membership, wanted: int, present: int) -> bool:
    sizes = list(_configured_sizes(membership).values())
    if wanted > present:
        # Members whose configured size is not known count as live.
        return sizes.count(wanted) > max(len(sizes), _living_members(membership)) // 2
    everybody = all(view.local or view.state is not None for view in membership.members)
    return everybody and set(sizes) == {wanted}
