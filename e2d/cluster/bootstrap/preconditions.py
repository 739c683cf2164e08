"""
Why no new cluster may be founded here now.

See Note [What may be new] in `e2d.cluster.bootstrap.proposal`.

Note [An earlier name]

A node without a configured name that is killed before a cluster is founded comes back
with another name. The ring knows both until it counts the first one as dead. They are
one disk at one address: this node waits, and calls no person. Two machines with one
disk id at different addresses are copies. See "One disk, one member" in
docs/safety.rst.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from e2d.cluster.bootstrap.rivals import (
    cluster_exists,
    rival_proposal,
    withdrawal_check,
)
from e2d.cluster.bootstrap.store import snapshots_forbid
from e2d.cluster.bootstrap.unheard import (
    has_waited_enough,
    silence_conditions,
    silent_peers,
)
from e2d.cluster.codes import Code
from e2d.cluster.conditions import Condition, DiscoveryFails, SeedUnreached
from e2d.cluster.diagnosis.tcp_gossip import unknown_disks
from e2d.cluster.guards import two_clusters
from e2d.cluster.membership.joining import WHY_NOT_INVITED
from e2d.cluster.observation import Observation
from e2d.cluster.peers import (
    UNCLEAR,
    Peer,
    copies_of_this_disk,
    own_addresses,
    undecodable_members,
)
from e2d.cluster.policy import Policy
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Wait
from e2d.cluster.wording import list_names, list_with_states
from e2d.model import DataKind, NodeID, NodeStatus

__all__ = [
    "END_THE_COPY",
    "bootstrap_forbidden",
    "duplicate_nodes",
    "listening_conditions",
    "no_free_seat",
    "restore_forbidden",
]

_UNCLEAR = UNCLEAR | {DataKind.LOST}


def bootstrap_forbidden(situation: Situation) -> Halt | Wait | None:
    """Why no new cluster may be founded; None if it may."""
    return (
        _not_with_this_configuration(situation.policy)
        or _paused(situation)
        or two_clusters(situation)
        or _name_taken(situation.observation)
        or _disk_copied(situation.observation)
        or _undecodable_peers(situation)
        or _cluster_exists(situation)
        or _unclear_disks(situation)
        # After the peers: a node that can join a live cluster has nothing to restore.
        or snapshots_forbid(situation)
        or _not_heard(situation)
        or _configurations_differ(situation)
    )


def restore_forbidden(situation: Situation) -> Halt | Wait | None:
    """
    Why empty nodes may not restore a cluster by themselves; None if they may.

    Old members and seeds that are not heard are left to `e2d.cluster.recovery.fencing`.
    """
    return (
        _not_with_this_configuration(situation.policy)
        or _name_taken(situation.observation)
        or _disk_copied(situation.observation)
        or _undecodable_peers(situation)
        or _unclear_disks(situation)
        or rival_proposal(situation, None)
        or _configurations_differ(situation)
    )


def _not_with_this_configuration(policy: Policy) -> Halt | None:
    if policy.unsupported_discovery:
        keys = ", ".join(policy.unsupported_discovery)
        return Halt(
            code=Code.MUST_LISTEN_FIRST,
            reason=f"{keys} may name others who hold this cluster and lacks the key"
            " that says what to ask for, so nothing new is founded",
            remedy="add the key that e2d config check names, or take discovery.type"
            " out",
        )
    return None


def _paused(situation: Situation) -> Wait | None:
    if situation.pause is not None:
        return Wait(
            code=Code.PAUSED,
            reason="paused: nothing is founded",
            remedy="e2d resume",
        )
    paused = [each.name for each in situation.peers if each.paused]
    if paused:
        return Wait(
            code=Code.PAUSED,
            reason=f"paused at {list_names(paused)}: nothing is founded",
            remedy="e2d resume there",
        )
    return None


def _name_taken(observation: Observation) -> Wait | None:
    for clash in observation.clashes:
        if clash.ours:
            ours = clash.held in own_addresses(observation)
            other = clash.claimed if ours else clash.held
            return Wait(
                code=Code.NAME_TAKEN,
                reason=f"the node at {other} has the name {clash.name} in the ring too",
                remedy="set overrideName on one of them; if a disk was copied, each"
                " copy needs a data directory of its own",
            )
    return None


def _disk_copied(observation: Observation) -> Halt | None:
    """Halt if another node has this disk id: an image was made of a used disk."""
    others = copies_of_this_disk(observation)
    if not others:
        return None
    return Halt(
        code=Code.CLONE,
        reason="this node's disk and another have the same node id, so nothing is"
        f" founded: {list_with_states(others)}",
        remedy=END_THE_COPY,
    )


# -- what others know -------------------------------------------------------------


def _undecodable_peers(situation: Situation) -> Wait | None:
    undecodable = undecodable_members(situation.observation)
    if undecodable and not situation.policy.allows_originals:
        return Wait(
            code=Code.OTHERS,
            reason="others in the ring may be of this cluster and say nothing that can"
            f" be read, so nothing new is founded: {list_with_states(undecodable)}",
            remedy="update e2d there, or give them another cluster.name and key",
        )
    return None


def _unclear_disks(situation: Situation) -> Halt | Wait | None:
    unclear = [each for each in situation.peers if each.data in _UNCLEAR]
    if unclear:
        return Halt(
            code=Code.DATA_UNCLEAR,
            reason="a node's data is missing or cannot be read, so nothing new is"
            f" founded: {_list_peers(unclear)}",
            remedy="mount or repair it there; to found a new, empty cluster instead,"
            " move the data directories of these nodes away",
        )
    return (
        unknown_disks(situation)
        or silent_peers(situation)
        or _not_beside_peers(situation)
    )


def _cluster_exists(situation: Situation) -> Wait | None:
    """
    Wait for a seat in a cluster that exists, by the word of its nodes or of others.
    """
    observation = situation.observation
    is_over = withdrawal_check(situation)
    founding_peers = [each for each in situation.peers if cluster_exists(each, is_over)]
    holders = [each for each in founding_peers if each.data is DataKind.HOLDS]
    if holders:
        return no_free_seat(situation.policy, holders) or Wait(
            code=Code.NOT_INVITED,
            reason="this cluster is there already, with data at"
            f" {_list_peers(holders)}: this node waits for a seat in it",
            remedy=WHY_NOT_INVITED,
        )
    if founding_peers:
        return Wait(
            code=Code.NOT_INVITED,
            reason="this cluster has been founded, and etcd is yet to start for it at"
            f" {_list_peers(founding_peers)}: this node waits for a seat in it",
            remedy="start these nodes; if their disks are gone for good, take them out"
            " of the configuration and restart e2d here",
        )
    if observation.data_holders:
        return Wait(
            code=Code.NOT_INVITED,
            reason="this cluster is there already, with data at"
            f" {list_names(observation.data_holders)}, not heard any more: silence"
            " does not say that it is gone",
            remedy="start these nodes; if their disks are gone for good, restart e2d"
            " here to found a new, empty cluster",
        )
    if not observation.reported_holders:
        return None
    source, named = next(iter(observation.reported_holders.items()))
    return Wait(
        code=Code.NOT_INVITED,
        reason=f"this cluster is there already, says {source}, with data at"
        f" {list_names(named)}: this node waits for a seat in it",
        remedy="start these nodes; if their disks are gone for good, restart e2d at"
        f" {source}, and here, to found a new, empty cluster",
    )


def _not_beside_peers(situation: Situation) -> Wait | None:
    """
    A cluster of one is never founded while its name has other nodes, whatever they say.
    """
    if situation.policy.required_size > 1:
        return None
    remedy = (
        "set requiredClusterSize to what the cluster is to have, the same on all"
        " of them; for a cluster of this node alone give it a cluster.name of its own"
        " and no seeds"
    )
    others = [each for each in situation.peers if each.alive]
    if others:
        return Wait(
            code=Code.OTHERS,
            reason="others of this cluster are in the ring, so no cluster of one is"
            f" founded: {list_with_states(others)}",
            remedy=remedy,
        )
    gone = situation.observation.peers_ever_heard
    if gone:
        return Wait(
            code=Code.OTHERS,
            reason="others of this cluster were in the ring and are not heard any more,"
            " which does not say that they are gone, so no cluster of one is founded:"
            f" {list_names(gone)}",
            remedy=f"{remedy}; if they are gone for good, restart e2d here",
        )
    return None


def _list_peers(nodes: Iterable[Peer]) -> str:
    return list_names(
        f"{each.name} ({'' if each.data is None else each.data.value},"
        f" {each.gossip_state.value})"
        for each in nodes
    )


def _not_heard(situation: Situation) -> Wait | None:
    observation, policy = situation.observation, situation.policy
    if not policy.discovery_keys:
        return None
    keys = ", ".join(policy.discovery_keys)
    since = observation.listening_since
    if observation.gossip is None or since is None:
        why = observation.ring_problem or "this node does not gossip yet"
        return Wait(
            code=Code.LISTENING,
            reason=f"{keys} may name others who hold this cluster, and {why}",
        )
    if observation.failed_discovery and not has_waited_enough(
        situation, DiscoveryFails()
    ):
        return Wait(
            code=Code.LISTENING,
            reason=f"{keys} may name others who hold this cluster, and cannot be asked:"
            f" {observation.failed_discovery[0]}",
            remedy="do what the message says; it is asked again",
        )
    silent = [
        each
        for each in observation.unreached_seeds
        if not has_waited_enough(situation, SeedUnreached(each))
    ]
    if silent:
        named = list_names(map(str, silent))
        return Wait(
            code=Code.LISTENING,
            reason=f"{keys} may name others who hold this cluster, and not all of them"
            f" answer: {named}",
            remedy="start them, or take them out of the configuration or of DNS if they"
            " are gone for good; the log says why each is not met",
        )
    listened = observation.now - since
    if policy.required_size == 1 and listened < policy.listen_patience:
        return Wait(
            code=Code.LISTENING,
            reason=f"listening in the ring for {policy.listen_patience:.0f} s before a"
            " new cluster is founded",
        )
    return None


def listening_conditions(observation: Observation) -> Sequence[Condition]:
    """
    The sources that may know a cluster and do not answer, while this node listens.
    """
    if observation.gossip is None or observation.listening_since is None:
        return ()
    failing = [DiscoveryFails()] if observation.failed_discovery else []
    unreached = map(SeedUnreached, observation.unreached_seeds)
    return (*failing, *unreached, *silence_conditions(observation))


def _configurations_differ(situation: Situation) -> Halt | Wait | None:
    """Halt if the candidates are configured differently."""
    policy = situation.policy
    for peer in situation.peers:
        state = peer.state
        if state is None or not peer.can_bootstrap:
            continue
        if state.required_size != policy.required_size:
            return Halt(
                code=Code.DISAGREE,
                reason=f"{peer.name} says requiredClusterSize {state.required_size},"
                f" and this node {policy.required_size}: nothing is founded",
                remedy="set the same requiredClusterSize on all nodes of the cluster",
            )
        if state.store != policy.store:
            return Halt(
                code=Code.DISAGREE,
                reason=f"{peer.name} has another snapshot store than this node: nothing"
                " is founded",
                remedy="set the same snapshot.file on all nodes of the cluster",
            )
    return duplicate_nodes(situation)


END_THE_COPY = (
    "end the copy; a copied disk must lose its data directory before it may run"
)
"""What a person does if two nodes have one disk id."""


def duplicate_nodes(situation: Situation) -> Halt | Wait | None:
    """Why these candidates cannot found a cluster; None if they are all different."""
    pending = [each for each in situation.peers if each.can_bootstrap]
    return _same_address(situation, pending) or _same_disk(pending)


def _same_address(situation: Situation, pending: Sequence[Peer]) -> Halt | None:
    """Halt if two candidates have one peer URL: etcd could not tell them apart."""
    taken = {
        situation.policy.peer_url: (
            situation.observation.local_name,
            situation.observation.node_id,
        )
    }
    for peer in pending:
        url = peer.meta.peer_url
        name, other_id = taken.setdefault(url, (peer.name, peer.node_id))
        if other_id != peer.node_id:
            return Halt(
                code=Code.ADDRESS_TAKEN,
                reason=f"{peer.name} and {name} both have the peer address {url}:"
                " nothing is founded",
                remedy="set peerAddr (its advertise host, if they are behind a bridge"
                " or a NAT) to an address of its own on each node",
            )
    return None


def _same_disk(pending: Sequence[Peer]) -> Halt | Wait | None:
    """Two candidates have one disk id: see Note [An earlier name]."""
    disks: dict[NodeID, Peer] = {}
    waits = None
    for peer in pending:
        other = disks.setdefault(peer.node_id, peer)
        if other.address != peer.address:
            return Halt(
                code=Code.CLONE,
                reason=f"{other.name} and {peer.name} have the same node id, so nothing"
                " is founded",
                remedy=END_THE_COPY,
            )
        if other is not peer:
            waits = Wait(
                code=Code.LISTENING,
                reason=f"{other.name} and {peer.name} are one disk at one address: one"
                " is an earlier name, until the ring has forgotten it",
            )
    return waits


_NOT_SERVING = frozenset(
    {None, NodeStatus.PENDING, NodeStatus.STOPPING, NodeStatus.FAILED}
)
"""With this status etcd does not serve, so the seat may soon be free."""


def no_free_seat(policy: Policy, holders: Sequence[Peer]) -> Wait | None:
    """
    Why this node is a spare: all seats are taken. None if it can expect a seat.

    A node without a seat knows only the configured sizes, since the size in force is in
    etcd. If that is larger, the node is invited all the same.

    :param holders: nodes with data of the cluster.
    """
    serving = [
        each for each in holders if each.alive and each.status not in _NOT_SERVING
    ]
    sizes = [each.state.required_size for each in serving if each.state]
    size = max((policy.required_size, *sizes))
    if len(serving) < size + policy.spares:
        return None
    names = list_names(each.name for each in serving)
    return Wait(
        code=Code.NO_SEAT,
        reason=f"this cluster is there already, with as many members as it is to have"
        f" (requiredClusterSize is {size}): {names}; this node is a spare",
    )
