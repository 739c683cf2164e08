"""
The checks that must pass before a node bootstraps a new cluster.

See Note [What may be new] in `e2d.cluster.bootstrap.proposal`.

Note [An earlier name]

If a node without a configured name is killed before the bootstrap, it restarts under
another name. Gossip lists both names until it declares the first dead. Both have the
same disk id and address, so this node waits instead of halting for an operator. Two
machines with the same disk id at different addresses are copies. See
"One disk, one member" in docs/internals/safety.rst.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from attrs import evolve

from e2d.advice import Advice, Command, on_nodes
from e2d.advice.problem import retried
from e2d.cluster.backups.encryption import BOTH_CHOICES, bootstrap_without_choice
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
from e2d.cluster.conditions import Condition, DiscoveryFails, SeedUnreached
from e2d.cluster.diagnosis.tcp_gossip import unknown_disks
from e2d.cluster.guards import two_clusters
from e2d.cluster.membership.joining import WHY_NOT_INVITED
from e2d.cluster.observation import Observation
from e2d.cluster.peers import (
    UNCLEAR,
    Peer,
    copies_of_this_disk,
    data_text,
    list_with_states,
    own_addresses,
    undecodable_members,
)
from e2d.cluster.policy import Policy
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Wait
from e2d.cluster.trust.plaintext import plaintext_bootstrap
from e2d.cluster.wording import list_names
from e2d.model import Address, DataKind, NodeID, NodeStatus
from e2d.model.codes import Code
from e2d.model.ring import CLASH_SECONDS

_UNCLEAR = UNCLEAR | {DataKind.LOST}


def bootstrap_forbidden(situation: Situation) -> Halt | Wait | None:
    """
    The wait or halt that forbids bootstrapping a new cluster; None if nothing does.
    """
    return (
        _incomplete_discovery(situation.policy)
        or _paused(situation)
        or two_clusters(situation)
        or _name_taken(situation.observation)
        or _disk_copied(situation.observation)
        or _undecodable_peers(situation)
        or _cluster_exists(situation)
        or _unclear_disks(situation)
        # After the peers: a node that can join a live cluster has nothing to restore.
        or snapshots_forbid(situation)
        or _wait_for_discovery(situation)
        or _configurations_differ(situation)
        # Last, when it is certain that there is no cluster to join or to restore.
        or _missing_choices(situation.policy)
    )


def _missing_choices(policy: Policy) -> Halt | None:
    """Name all the choices that a new cluster lacks, so that one restart is enough."""
    network, backups = plaintext_bootstrap(policy), bootstrap_without_choice(policy)
    if network is None or backups is None:
        return network or backups
    also = f". A new cluster also needs a choice for its backups: {BOTH_CHOICES}"
    return evolve(network, remedy=Advice(network.remedy, also))


def restore_forbidden(situation: Situation) -> Halt | Wait | None:
    """
    The reason why nodes without etcd data may not restore a cluster automatically, such
    as differing configurations; None if they may.

    Unreachable old members and gossip seeds are checked by
    `e2d.cluster.recovery.fencing` instead.
    """
    return (
        _incomplete_discovery(situation.policy)
        or _name_taken(situation.observation)
        or _disk_copied(situation.observation)
        or _undecodable_peers(situation)
        or _unclear_disks(situation)
        or rival_proposal(situation, None)
        or _configurations_differ(situation)
    )


def _incomplete_discovery(policy: Policy) -> Halt | None:
    if policy.unsupported_discovery:
        keys = ", ".join(policy.unsupported_discovery)
        return Halt(
            code=Code.MUST_LISTEN_FIRST,
            reason=f"{keys} lacks a required key, so e2d cannot check whether other"
            " nodes already run this cluster and creates no new cluster",
            remedy=Advice(
                "add the key that ",
                Command("e2d config check"),
                " names, or remove discovery.type from the configuration",
            ),
        )
    return None


def _paused(situation: Situation) -> Wait | None:
    effect = "this node does not join, restore or create a cluster"
    if situation.pause is not None:
        return Wait(
            code=Code.PAUSED,
            reason=f"e2d is paused, so {effect}",
            remedy=Advice("run ", Command("e2d resume")),
        )
    paused = [peer.name for peer in situation.peers if peer.paused]
    if paused:
        return Wait(
            code=Code.PAUSED,
            reason=f"e2d is paused on {list_names(paused)}, so {effect}",
            remedy=Advice(
                "run ", Command("e2d resume", where=on_nodes(paused)), " there"
            ),
        )
    return None


def _name_taken(observation: Observation) -> Wait | None:
    for clash in observation.clashes:
        if clash.ours:
            ours = clash.held in own_addresses(observation)
            other = clash.claimed if ours else clash.held
            if clash.may_be_move(observation.gossip or ()):
                return Wait(
                    code=Code.NAME_TAKEN,
                    reason=f"this node's name {clash.name} was also seen at {other} in"
                    " the gossip ring, so no new cluster is created yet",
                    remedy="if this node only moved from there, wait about"
                    f" {CLASH_SECONDS / 60:.0f} minutes; if another node runs there,"
                    " give it its own overrideName and data directory",
                )
            return Wait(
                code=Code.NAME_TAKEN,
                reason=f"the node at {other} uses this node's name {clash.name} in the"
                " gossip ring too, so no new cluster is created",
                remedy="set a different overrideName on one of them; if a disk was"
                " copied, each copy needs a data directory of its own",
            )
    return None


def _disk_copied(observation: Observation) -> Halt | None:
    """Halt if another node has this node's disk id, which means a disk was cloned."""
    others = copies_of_this_disk(observation)
    if not others:
        return None
    return Halt(
        code=Code.CLONE,
        reason=f"this node has the same node id as {list_with_states(others)}: a data"
        " directory was copied, so no new cluster is created",
        remedy=COPIED_DISK_REMEDY,
    )


# -- what others know -------------------------------------------------------------


def _undecodable_peers(situation: Situation) -> Wait | None:
    undecodable = undecodable_members(situation.observation)
    if undecodable and not situation.policy.allows_originals:
        return Wait(
            code=Code.OTHERS,
            reason="no new cluster is created, because e2d cannot decode the gossip of"
            f" nodes that may belong to this cluster: {list_with_states(undecodable)}",
            remedy="update e2d on those nodes; if they belong to another cluster, give"
            " them another cluster.name and gossip key",
        )
    return None


def _unclear_disks(situation: Situation) -> Halt | Wait | None:
    unclear = [peer for peer in situation.peers if peer.data in _UNCLEAR]
    if unclear:
        has_backups = situation.recovery.local.state.has_backups
        goal = "restore the backup" if has_backups else "create a new, empty cluster"
        return Halt(
            code=Code.DATA_UNCLEAR,
            reason="no new cluster is created, because a node's data is missing or"
            " unreadable and may belong to an existing cluster:"
            f" {_list_peers(unclear)}",
            remedy=f"mount or repair the disk on those nodes; to {goal} instead,"
            " move their data directories away",
        )
    return (
        unknown_disks(situation)
        or silent_peers(situation)
        or _single_node_has_peers(situation)
    )


def _cluster_exists(situation: Situation) -> Wait | None:
    """Wait for an invitation if any node reports that the cluster already exists."""
    observation = situation.observation
    is_over = withdrawal_check(situation)
    founding_peers = [peer for peer in situation.peers if cluster_exists(peer, is_over)]
    holders = [peer for peer in founding_peers if peer.data is DataKind.HOLDS]
    if holders:
        return wait_as_spare(situation.policy, holders) or Wait(
            code=Code.NOT_INVITED,
            reason="waiting to be invited to join: the cluster already exists, with"
            f" data on {list_with_states(holders)}",
            remedy=_whom_to_ask(situation.policy, holders),
        )
    if founding_peers:
        return Wait(
            code=Code.NOT_INVITED,
            reason="waiting to be invited to join: the cluster has already been"
            f" created, but etcd has not started yet on {_list_peers(founding_peers)}",
            remedy="start those nodes; if their disks are permanently lost, remove"
            " them from the configuration and restart e2d here",
        )
    if observation.data_holders:
        return Wait(
            code=Code.NOT_INVITED,
            reason="the cluster already exists, with data on"
            f" {list_names(observation.data_holders)} (now unreachable); that data may"
            " still exist, so no new cluster is created",
            remedy="start those nodes; if their disks are permanently lost, restart"
            " e2d here to create a new, empty cluster",
        )
    if not observation.reported_holders:
        return None
    source, named = next(iter(observation.reported_holders.items()))
    return Wait(
        code=Code.NOT_INVITED,
        reason=f"waiting to be invited to join: {source} reports that the cluster"
        f" already exists, with data on {list_names(named)}",
        remedy="start the nodes with data; if their disks are permanently lost,"
        f" restart e2d on {source} and then here to create a new, empty cluster",
    )


def _whom_to_ask(policy: Policy, holders: Sequence[Peer]) -> str:
    """
    Advice on where to find out why this node is not invited to join the cluster.

    If no majority of the members is alive, perhaps none is serving, so the advice names
    a particular node to ask.

    :param holders: the other nodes that have etcd data.
    """
    live = [peer for peer in holders if peer.alive]
    if 2 * len(live) > policy.required_size:
        return WHY_NOT_INVITED
    name = (live or holders)[0].name
    status = Command("e2d status", where=name)
    return Advice("if this lasts, run ", status, f" on {name}")


def _single_node_has_peers(situation: Situation) -> Wait | None:
    """
    Forbid a new single-node cluster if other nodes have used the same cluster name.
    """
    if situation.policy.required_size > 1:
        return None
    remedy = (
        "set requiredClusterSize to the intended number of members on all these nodes;"
        " to run this node alone, give it its own cluster.name and no"
        " discovery.initialPeers"
    )
    others = [peer for peer in situation.peers if peer.alive]
    if others:
        return Wait(
            code=Code.OTHERS,
            reason="no single-node cluster is created, because other nodes with this"
            f" cluster.name are in the gossip ring: {list_with_states(others)}",
            remedy=remedy,
        )
    gone = situation.observation.peers_ever_heard
    if gone:
        return Wait(
            code=Code.OTHERS,
            reason="no single-node cluster is created, because other nodes with this"
            " cluster.name were in the gossip ring and may still exist, although they"
            f" are unreachable now: {list_names(gone)}",
            remedy=f"{remedy}; if those nodes are permanently gone, restart e2d here",
        )
    return None


def _list_peers(nodes: Iterable[Peer]) -> str:
    return list_names(
        f"{peer.name} ({data_text(peer.data)}, {peer.gossip_state.value})"
        for peer in nodes
    )


def _wait_for_discovery(situation: Situation) -> Wait | None:
    observation = situation.observation
    policy = situation.policy
    if not policy.discovery_keys:
        return None
    keys = ", ".join(policy.discovery_keys)
    waiting = f"waiting to check whether the nodes in {keys} already run this cluster"
    if observation.gossip is None or observation.listening_since is None:
        problem = observation.ring_problem or "this node is not in the gossip ring yet"
        return Wait(
            code=Code.LISTENING,
            reason=f"{waiting}: {problem}",
        )
    if observation.failed_discovery and not has_waited_enough(
        situation, DiscoveryFails()
    ):
        error = observation.failed_discovery[0]
        return Wait(
            code=Code.LISTENING,
            reason=f"{waiting}; discovery failed: {error.text}",
            remedy=retried(error, "the discovery error"),
        )
    silent = [
        seed
        for seed in observation.unreached_seeds
        if not has_waited_enough(situation, SeedUnreached(seed))
    ]
    if silent:
        return _wait_for_seeds(waiting, silent, policy.unlisted_address)
    if policy.required_size == 1 and not situation.has_listened:
        return Wait(
            code=Code.LISTENING,
            reason=f"waiting {policy.listen_patience:.0f} s for other nodes to appear"
            " in the gossip ring before creating a new cluster",
        )
    return None


def _wait_for_seeds(
    waiting: str, silent: Sequence[Address], unlisted_address: str | None
) -> Wait:
    reason = f"{waiting}; no answer from: {list_names(map(str, silent))}"
    remedy = (
        "start those nodes, or remove them from the configuration or from DNS if they"
        " are permanently gone"
    )
    if unlisted_address is not None:
        reason += f"; this node's address {unlisted_address} is not listed"
        own = silent[0].host if len(silent) == 1 else "one of them"
        remedy = (
            f"if {own} is this node behind NAT, give that address as `advertise` in"
            " clientAddr, peerAddr and gossipAddr, and restart e2d; if it is this"
            f" node's name, make it resolve to {unlisted_address}; otherwise {remedy}"
        )
    return Wait(code=Code.LISTENING, reason=reason, remedy=remedy)


def listening_conditions(observation: Observation) -> Sequence[Condition]:
    """
    List what keeps a node from hearing of an existing cluster before it bootstraps:
    failing discovery, unreached seeds and unreachable peers.

    The control loop measures how long each of these conditions lasts.
    """
    if observation.gossip is None or observation.listening_since is None:
        return ()
    failing = [DiscoveryFails()] if observation.failed_discovery else []
    unreached = map(SeedUnreached, observation.unreached_seeds)
    return (*failing, *unreached, *silence_conditions(observation))


def _configurations_differ(situation: Situation) -> Halt | Wait | None:
    """
    Halt if the nodes of a new cluster are configured differently, or share an address
    or a disk id.
    """
    policy = situation.policy
    pending = [peer for peer in situation.peers if peer.can_bootstrap]
    for peer in pending:
        state = peer.state
        if state is None:
            continue
        if state.required_size != policy.required_size:
            return Halt(
                code=Code.DISAGREE,
                reason=f"{peer.name} has requiredClusterSize {state.required_size} but"
                f" this node has {policy.required_size}, so no cluster is created",
                remedy="set the same requiredClusterSize on all nodes of the cluster",
            )
        if state.store != policy.store:
            return Halt(
                code=Code.DISAGREE,
                reason=f"{peer.name} uses a different snapshot store than this node,"
                " so no cluster is created",
                remedy="set the same snapshot.file on all nodes of the cluster",
            )
    return _same_address(situation, pending) or _same_disk(pending)


COPIED_DISK_REMEDY = (
    "stop e2d and etcd on the node that is the copy, and move its data directory away"
    " before you start it again"
)
"""The advice for an operator when two nodes have the same disk id."""


def _same_address(situation: Situation, pending: Sequence[Peer]) -> Halt | None:
    """
    Halt if two nodes of a new cluster have the same peer URL, since etcd could not tell
    them apart.
    """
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
                reason=f"{peer.name} and {name} both have the peer address {url}, so"
                " no cluster is created",
                remedy="give each node a unique peerAddr (set peerAddr.advertise if"
                " the nodes are behind a bridge or NAT)",
            )
    return None


def _same_disk(pending: Sequence[Peer]) -> Halt | Wait | None:
    """
    Halt or wait if two nodes of a new cluster have the same disk id.

    See Note [An earlier name].
    """
    disks: dict[NodeID, Peer] = {}
    waits = None
    for peer in pending:
        other = disks.setdefault(peer.node_id, peer)
        if other.address != peer.address:
            return Halt(
                code=Code.CLONE,
                reason=f"{other.name} and {peer.name} have the same node id: a data"
                " directory was copied, so no cluster is created",
                remedy=COPIED_DISK_REMEDY,
            )
        if other is not peer:
            waits = Wait(
                code=Code.LISTENING,
                reason=f"{other.name} and {peer.name} are the same node (same disk and"
                " address); waiting for its earlier name to expire from the gossip"
                " ring",
            )
    return waits


_NOT_SERVING = frozenset(
    {None, NodeStatus.PENDING, NodeStatus.STOPPING, NodeStatus.FAILED}
)
"""
The node statuses in which etcd does not serve, so the member may soon be replaced.
"""


def wait_as_spare(policy: Policy, holders: Sequence[Peer]) -> Wait | None:
    """
    Wait as a spare if the cluster has all its members; None if this node can expect an
    invitation.

    A node that is not a member knows only the configured sizes, since the target size
    is in etcd. If that size is larger, the node is invited all the same.

    :param holders: nodes with data of the cluster.
    """
    serving = [
        peer for peer in holders if peer.alive and peer.status not in _NOT_SERVING
    ]
    sizes = [peer.state.required_size for peer in serving if peer.state]
    size = max((policy.required_size, *sizes))
    if len(serving) < size + policy.spares:
        return None
    names = list_names(peer.name for peer in serving)
    return Wait(
        code=Code.NO_SEAT,
        reason="the cluster already has all its members (requiredClusterSize is"
        f" {size}): {names}; this node waits as a spare",
    )
