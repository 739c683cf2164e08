"""
Safety checks that can forbid a step of a plan, whichever rule proposed the step.

`e2d.cluster.planning.plan` calls `forbidden` for every step of a plan. It matches all
kinds of steps, so that a new kind cannot forget a guard.

Note [Two clusters under one name]

While nodes of one cluster name hold data of two clusters, e2d does not choose between
them. See "Two clusters, one name" in docs/internals/safety.rst.

Note [Unusable keys]

The keys below ``/.e2d/`` may have been written by a newer version, or by hand and with
a mistake. They are not overwritten, since they may be right. Nor is the membership
changed without them: e2d would have to make up the size from the configuration of one
node. The lineage is the exception: see "Identity is on the disks" in
docs/internals/safety.rst.

Note [Who may be paused]

A pause is stored on the disk of the node that an operator paused, and other nodes do
not relay it. A newly started e2d has received no reports yet. It may have a quorum in
its first turn, and would then make changes despite the pause. So it waits for a report
from every member, every node that could become one, and every seed, for at most
`Policy.listen_patience`. A node that has not reported by then is assumed to be down,
and delays nothing.

Note [Beside originals]

Go e2d creates clusters, restores them and evicts members based on gossip alone. It
acknowledges nothing, and is unaware of agreements between the nodes of this e2d. So a
step that needs the agreement of all nodes is impossible while a Go e2d node is in the
ring. Dead Go nodes count, because a partitioned node looks the same; those that
announced their departure do not. A node whose metadata is missing or undecodable counts
too, since it may run Go e2d. This node must listen to gossip for a while before it can
rule out such nodes.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import assert_never

from e2d.advice import ELSEWHERE, Advice, Command, joined, on_nodes
from e2d.advice.problem import retried
from e2d.advice.recovery import gone_option
from e2d.cluster.backups.behind import held_back
from e2d.cluster.conditions import Condition, PeersUnheard
from e2d.cluster.etcd_keys import CHANGE, PREFIX, SIZE
from e2d.cluster.membership.members import title
from e2d.cluster.observation import Observation
from e2d.cluster.peers import (
    held_member,
    is_local,
    list_with_states,
    undecodable_members,
)
from e2d.cluster.recovery.generations import (
    generation_of,
    unrestored_writes,
    was_overlooked,
)
from e2d.cluster.recovery.quarantine import await_old_holders, is_quarantined
from e2d.cluster.recovery.steps import (
    ClearVolatile,
    InstallRestored,
    RaiseNoSpace,
    RecordRecovery,
    StartJob,
    StopEtcd,
)
from e2d.cluster.recovery.view import RecoveryNode
from e2d.cluster.restarts.steps import (
    AbortDefrag,
    DefragSpare,
    ReleaseRestartLock,
    StartDefrag,
    StopForRestart,
    WriteRestartRecord,
)
from e2d.cluster.situation import Membership, Situation
from e2d.cluster.steps import (
    AbandonBootstrap,
    AddMember,
    ClearLeaving,
    EnableAuth,
    EndDaemon,
    FinishSwap,
    ForgetMembers,
    Halt,
    JoinCluster,
    MoveLeader,
    PromoteLearner,
    RecordBootstrap,
    RecordCluster,
    RecordLineage,
    RecordMember,
    RemoveMember,
    RestartMember,
    SetAside,
    StartCluster,
    Step,
    UpdatePeerURL,
    Wait,
)
from e2d.cluster.wording import list_names
from e2d.formats.peer_urls import address_in, usual_spelling
from e2d.model import (
    ClusterID,
    NeverWritten,
    NodeMeta,
    RestoreProposal,
    RestoreRequest,
    StoreState,
    format_id,
)
from e2d.model.codes import Code


def forbidden(  # noqa: C901, PLR0911, PLR0912 - one case for each kind of step
    step: Step, situation: Situation
) -> Wait | Halt | None:
    """The wait or halt that forbids a step now; None if the step is allowed."""
    match step:
        case RecordBootstrap() | StartCluster():
            return _wait_for_go_nodes(situation)
        case AbandonBootstrap():
            return _paused_bootstrap(situation) or _wait_for_go_nodes(situation)
        case JoinCluster():
            return must_not_run(situation, step.joining.cluster_id) or (
                None
                if _has_accepted_invitation(step, situation)
                else two_clusters(situation)
            )
        case SetAside(replaced=True):
            return _data_stays(step, situation)
        case SetAside():
            return _data_stays(step, situation) or two_clusters(situation)
        case AddMember() | PromoteLearner() | RemoveMember() | MoveLeader():
            return _membership_forbidden(situation) or _wait_for_go_nodes(situation)
        case UpdatePeerURL() if _changes_own_scheme(step, situation):
            return two_clusters(situation)
        case EnableAuth() if is_quarantined(situation):
            return None  # it is a part of etcd's start, which no pause holds back
        case EnableAuth():
            return paused_anywhere(situation, "authentication is not enabled")
        case RecordLineage():
            return None  # snapshots need it, also in a pause or beside another cluster
        case UpdatePeerURL() | RecordCluster() | ForgetMembers():
            return _membership_forbidden(situation)
        case RecordRecovery(stops_etcd=True) | StartJob(RestoreRequest()):
            return recovery_forbidden(situation)
        case (
            StartJob()
            | RecordRecovery()
            | StopEtcd()
            | InstallRestored()
            | ClearVolatile()
            | RaiseNoSpace()
        ):
            return None  # they finish or undo what was allowed, or end a second cluster
        case RestartMember():
            return (
                _promises_unknown(situation)
                or must_not_run(situation, situation.recovery.local.holds)
                or await_old_holders(situation)
                or _claims_unread(situation)
                or held_back(situation)
            )
        case StopForRestart() | StartDefrag():
            return _restart_forbidden(situation)
        case DefragSpare():
            return _promises_unknown(situation)
        case AbortDefrag() | WriteRestartRecord():
            return None  # they end what was allowed
        case FinishSwap() | RecordMember() | ClearLeaving() | ReleaseRestartLock():
            return None  # a member is needed by its cluster, whatever else holds
        case EndDaemon() | Wait() | Halt():
            return None
        case _:
            assert_never(step)


def _membership_forbidden(situation: Situation) -> Wait | Halt | None:
    membership = situation.membership
    assert membership is not None
    return (
        two_clusters(situation)
        or paused_anywhere(situation)
        or _unheard_peers(membership)
    )


def _changes_own_scheme(step: UpdatePeerURL, situation: Situation) -> bool:
    """
    Whether a step changes only the scheme (http or https) of the local member's peer
    URL, during a configured migration to TLS.

    Such a step changes no members, votes or addresses, and the local etcd uses the new
    scheme already. If ``e2d pause`` held the step back on one node after another, the
    cluster would lose its quorum.
    """
    membership = situation.membership
    view = None if membership is None else membership.find(step.member_id)
    if view is None or not view.local or not situation.policy.switches_to_tls:
        return False
    listed, url = view.member.peer_urls, usual_spelling(step.peer_url)
    return url not in listed and list(map(address_in, listed)) == [address_in(url)]


def _restart_forbidden(situation: Situation) -> Wait | Halt | None:
    """
    The wait or halt that forbids restarting etcd now, or None.

    An etcd that would not be started again is not stopped.
    """
    return (
        paused_anywhere(situation, "etcd is not restarted")
        or _membership_forbidden(situation)
        or _promises_unknown(situation)
    )


# -- pauses -----------------------------------------------------------------------


def paused_anywhere(
    situation: Situation, effect: str = "the membership is not changed"
) -> Wait | None:
    """
    A reason to wait that names the nodes on which e2d is paused; None if no node is
    paused.

    :param effect: the consequence of the pause, for the message.
    """
    paused = [peer.name for peer in situation.peers if peer.paused]
    if situation.pause is not None:
        paused.insert(0, situation.observation.local_name)
    if not paused:
        return None
    return Wait(
        code=Code.PAUSED,
        reason=f"e2d is paused on {', '.join(paused)}, so {effect}",
        remedy=Advice(
            "to end the pause, run ",
            Command("e2d resume", where=on_nodes(paused)),
            " there",
        ),
    )


def _paused_bootstrap(situation: Situation) -> Wait | None:
    if situation.pause is None:
        return None
    return Wait(
        code=Code.PAUSED,
        reason="a majority of the nodes cancelled the bootstrap that this node had"
        " started; e2d is paused here, so the data of that attempt is not set aside",
        remedy=Advice("to end the pause, run ", Command("e2d resume")),
    )


def _data_stays(step: SetAside, situation: Situation) -> Halt | None:
    code = Code.MEMBER_REMOVED if step.rollback is None else Code.ROLLED_BACK
    if problem := situation.observation.aside_problem:
        reason = Advice(step.because, "; ", problem.text)
        return Halt(code=code, reason=reason, remedy=problem.remedy or retried(problem))
    if situation.pause is None:
        return None
    return Halt(
        code=code,
        reason=f"{step.because}; e2d is paused on this node, so the data is not set"
        " aside",
        remedy=Advice(
            "run ",
            Command("e2d resume"),
            ": the node then sets the data aside and waits to join as a new member",
        ),
    )


_MAX_NAMED = 3
"""The maximum number of nodes that a message lists by name."""


def _unheard_peers(membership: Membership) -> Wait | None:
    """
    Delay membership changes, for a limited time, until all nodes have reported whether
    they are paused. See Note [Who may be paused].
    """
    missing = _unreported_nodes(membership)
    lasted = membership.observation.lasted(PeersUnheard())
    patience = membership.policy.listen_patience
    if not missing or (lasted is not None and lasted >= patience):
        return None
    return Wait(
        code=Code.CHANGING,
        reason=f"waiting up to {patience:.0f} s for a report from"
        f" {list_names(missing, _MAX_NAMED)} before the membership is changed, because"
        " e2d may be paused there",
    )


def hearing_conditions(situation: Situation) -> Sequence[Condition]:
    """Return `PeersUnheard` if a node has not reported yet whether it is paused."""
    membership = situation.membership
    if membership is None or not _unreported_nodes(membership):
        return ()
    return (PeersUnheard(),)


def _unreported_nodes(membership: Membership) -> tuple[str, ...]:
    live = [peer for peer in membership.peers if peer.alive]
    silent = [peer.name for peer in live if peer.state is None]
    members = [
        title(view.member)
        for view in membership.members
        if not view.local and not view.peer and not membership.gone_instance(view)
    ]
    return (*members, *silent, *_awaited_seeds(membership))


def _awaited_seeds(membership: Membership) -> tuple[str, ...]:
    """
    The unreached gossip seeds that a membership change still waits for.

    A node that restores has already waited for the seeds, and does not wait twice.
    """
    observation = membership.observation
    listened = membership.situation.has_listened
    if listened and observation.recovery_record.phase is not None:
        return ()
    return tuple(map(str, observation.unreached_seeds))


# -- restores -----------------------------------------------------------------------


def recovery_forbidden(situation: Situation) -> Wait | None:
    """Wait to begin or commit a restore while any node is paused or may run Go e2d."""
    paused = paused_anywhere(situation, "nothing is restored")
    return paused or _wait_for_go_nodes(situation)


def must_not_run(
    situation: Situation, cluster_id: ClusterID | None
) -> Wait | Halt | None:
    """
    Forbid running etcd for a cluster that a restore replaces or has replaced.

    See "Fencing" in docs/internals/safety.rst.
    """
    view = situation.recovery
    promised = view.promise_against(cluster_id)
    successor = view.successor(cluster_id)
    if cluster_id is None or not (promised or successor):
        return None
    if promised is not None:
        name = promised.restorer.name
        is_reachable = any(node.proposal == promised for node in view.nodes)
        return Wait(
            code=Code.RESTORING,
            reason="etcd stays stopped here because this node has agreed to a restore"
            f" by {name}, which replaces cluster {format_id(cluster_id)}",
            remedy=None
            if is_reachable
            else Advice(
                f"start e2d on {name}; if that node is gone for good, run ",
                Command("e2d recover", *gone_option([name])),
            ),
        )
    assert successor is not None
    return _replaced(situation, cluster_id, successor)


def _replaced(
    situation: Situation, cluster_id: ClusterID, successor: RestoreProposal
) -> Wait | Halt:
    view = situation.recovery
    old = format_id(cluster_id)
    new = format_id(successor.cluster_id)
    has = "has" if view.committed_generation >= successor.generation else "may have"
    restored = f"{successor.restorer.name} {has} restored"
    restorer_works = any(node.state.record.phase for node in view.others)
    if successor.names(view.local.node_id) and restorer_works:
        return Wait(
            code=Code.RESTORING,
            reason=f"{restored} cluster {new} (generation {successor.generation}) to"
            f" replace this node's cluster {old}: this node joins the new cluster next",
        )
    if _awaits_restorer(situation, successor):
        name = successor.restorer.name
        return Wait(
            code=Code.RESTORING,
            reason=f"this node waits for {name}, which has the restored data",
            remedy=Advice(
                f"start e2d on {name}; if that node is gone for good, and the restored"
                " cluster has not served, go back to the old one with ",
                Command("e2d recover --keep", old),
                ", which names any voters that you must declare gone",
            ),
        )
    reason = (
        f"{restored} {generation_of(situation, successor.cluster_id)} to replace this"
        f" node's {generation_of(situation, cluster_id)}: etcd stays stopped here, and"
        " its data is kept"
    )
    if was_overlooked(situation, successor):
        reason += (
            ". That restore was automatic and did not know of this member, whose data"
            " may be newer than the restored data"
        )
    return Halt(
        code=Code.REPLACED, reason=reason, remedy=_choices(situation, old, successor)
    )


def _awaits_restorer(situation: Situation, restore: RestoreProposal) -> bool:
    """Whether this node took part in a restore whose restorer is away or starting."""
    view = situation.recovery
    return (
        restore == view.committed
        and restore.names(view.local.node_id)
        and all(each.cluster_id != restore.cluster_id for each in view.store.clusters)
        and all(
            node.data is None or node.holds == restore.cluster_id
            for node in view.nodes
            if node.node_id == restore.restorer.node_id
        )
    )


def _choices(situation: Situation, old: str, successor: RestoreProposal) -> str:
    """Advice on how to keep the restored cluster, or go back to this node's old one."""
    new = format_id(successor.cluster_id)
    keep = f"keep cluster {new} and lose {unrestored_writes(situation, successor)}"
    back = f"go back to cluster {old} and lose all writes since the restore"
    if situation.recovery.holders(successor.cluster_id):
        # In one ring, the restored cluster may not serve until the choice is made.
        return Advice(
            "run ",
            Command("e2d recover --keep", new),
            f" to {keep}, or ",
            Command("e2d recover --keep", old),
            f" to {back}. That command names any voters that you must declare gone",
        )
    later = generation_of(situation, successor.cluster_id)
    return Advice(
        f"to {keep}, check that it serves, and switch this machine off. To {back},"
        f" first stop e2d on all nodes of {later.title}, then run ",
        Command("e2d recover --keep", old, *gone_option(later.names)),
    )


CLAIMS_SECONDS = 3.0
"""
The most seconds that a newly started e2d waits for the snapshot store before it starts
etcd.
"""


def _claims_unread(situation: Situation) -> Wait | None:
    """
    Delay the start of etcd briefly, to check in the snapshot store whether a restore
    has replaced this cluster. See "Ask before serving" in docs/internals/safety.rst.
    """
    observation = situation.observation
    left = observation.started + CLAIMS_SECONDS - observation.now
    unread = situation.recovery.store.state is StoreState.UNCLEAR
    if situation.policy.store is None or not unread or left <= 0:
        return None
    return Wait(
        code=Code.CHECKING_STORE,
        reason="checking in the snapshot store whether this cluster has been"
        f" replaced; etcd starts within {CLAIMS_SECONDS:.0f} s",
        due=left,
    )


def _promises_unknown(situation: Situation) -> Halt | None:
    problem = situation.observation.recovery_problem
    if problem is None:
        return None
    return Halt(
        code=Code.UNREADABLE,
        reason="etcd is not started or restarted, because e2d cannot tell whether this"
        f" node has agreed to a restore that replaces its cluster: {problem.text}",
        remedy="make sure that no other node has restored the cluster in the meantime,"
        f" then {problem.remedy or 'fix the file that the message names'}",
    )


# -- data of two clusters -----------------------------------------------------------


def _has_accepted_invitation(step: JoinCluster, situation: Situation) -> bool:
    """
    Whether this node already accepted the invitation, so the step only starts etcd.
    """
    data = situation.observation.data
    return isinstance(data, NeverWritten) and data.start == step.joining


def two_clusters(situation: Situation) -> Wait | Halt | None:
    """
    Forbid bootstraps, joins and membership changes while nodes have the data of
    different clusters. See Note [Two clusters under one name].

    :return: None if the ring holds data of one cluster at most.
    """
    holders = _holders_by_cluster(situation)
    if len(holders) <= 1:
        return None
    view = situation.recovery
    old = [node for node in view.nodes if view.successor(node.holds)]
    if old and view.committed is not None:
        return _two_generations(view.committed, old)
    sides = " and ".join(
        f"cluster {format_id(cluster_id)} on {list_names(sorted(nodes))}"
        for cluster_id, nodes in sorted(holders.items())
    )
    return Halt(
        code=Code.TWO_LINEAGES,
        reason=f"different etcd clusters have the same cluster.name: {sides}; e2d"
        " creates no cluster, joins none, changes no membership and sets no data aside",
        remedy=Advice(
            "decide which cluster to give up. On each of its nodes, stop e2d, move the"
            " data directory away, start e2d, and remove the file that ",
            Command("e2d status", where=ELSEWHERE),
            " then names; or, to keep both, give one cluster another cluster.name",
        ),
    )


def _two_generations(new: RestoreProposal, old: Sequence[RecoveryNode]) -> Wait | Halt:
    new_id = format_id(new.cluster_id)
    old_names = list_names(sorted(node.name for node in old))
    reason = (
        f"the cluster was restored as {new_id} (generation {new.generation}), and the"
        f" old data is still on {old_names}: restores, joins, membership changes and"
        " snapshot pruning wait until that data is set aside"
    )
    if all(new.names(node.node_id) for node in old):
        return Wait(code=Code.RESTORING, reason=reason)
    return Halt(
        code=Code.REPLACED,
        reason=reason,
        remedy=Advice(
            "run ",
            Command("e2d recover --keep", new_id),
            f" to keep the restored cluster on {list_names(n.name for n in new.nodes)},"
            " or ",
            Command("e2d recover --keep", min(node.name for node in old)),
            f" to keep the old cluster on {old_names}. Either choice loses the writes"
            " that only the other cluster has: see ",
            Command("e2d status", where=ELSEWHERE),
            " on its nodes. e2d sets the old data aside by itself only if those nodes"
            " are a minority, and have no writes that the restore has overlooked",
        ),
    )


def _holders_by_cluster(situation: Situation) -> dict[ClusterID, list[str]]:
    """
    The live nodes of this cluster name, by the cluster whose data they hold.

    Only nodes with data are compared: a node without data belongs to whatever cluster
    it joins.
    """
    observation = situation.observation
    holders: dict[ClusterID, list[str]] = {}
    if (own := held_member(observation)) is not None:
        holders[own.cluster_id] = [f"{observation.local_name} (this node)"]
    for member in observation.gossip or ():
        meta = member.meta
        if (
            isinstance(meta, NodeMeta)
            and not is_local(member, observation)
            and member.gossip_state.live
            and meta.cluster.name == situation.policy.cluster_mark
            and meta.data is not None
        ):
            nodes = holders.setdefault(meta.data.cluster_id, [])
            nodes.append(f"{member.name} ({member.address})")
    return holders


# -- unusable keys ------------------------------------------------------------------

_KEY_DESCRIPTIONS = {
    SIZE: SIZE.decode(),
    CHANGE: f"{CHANGE.decode()}: a lock that never expires",
    PREFIX: f"{PREFIX.decode()}: too many keys",
}

_REMEDIES = {
    SIZE: Advice(
        "run ",
        Command("e2d scale N"),
        ", with the intended number of members, to write the size again",
    ),
    CHANGE: Advice(
        "stop the client or mirror that wrote the lock, and run ",
        Command("e2d etcdctl del", CHANGE.decode()),
    ),
    PREFIX: Advice(
        "run ",
        Command("e2d etcdctl get --prefix --keys-only", PREFIX.decode()),
        "; then delete the keys that are not e2d's, and those under departed/ for"
        " machines that no longer exist",
    ),
}


def unusable_keys(observation: Observation) -> Halt | None:
    """
    Halt membership changes if e2d cannot use its own keys in etcd.

    See Note [Unusable keys].
    """
    keys = observation.keys
    if keys is None or not keys.unusable:
        return None
    unclear = [key for key in _REMEDIES if key in keys.unusable]
    return Halt(
        code=Code.KEYS_UNCLEAR,
        reason="e2d cannot use its own keys in etcd"
        f" ({', '.join(_KEY_DESCRIPTIONS[key] for key in unclear)}): the membership is"
        " not changed, and dead members are not replaced",
        remedy=joined("; ", (_REMEDIES[key] for key in unclear))
        + "; or, if a newer e2d wrote the keys, update e2d on this node",
    )


# -- the original e2d ---------------------------------------------------------------


def _wait_for_go_nodes(situation: Situation) -> Wait | None:
    """
    Wait while nodes of Go e2d are in the gossip ring, or may be. Return None if there
    are none, or ``gossip.compat`` is not set.

    See Note [Beside originals].
    """
    if not situation.policy.allows_originals:
        return None
    observation = situation.observation
    patience = situation.policy.listen_patience
    if observation.gossip is None or not situation.has_listened:
        return Wait(
            code=Code.ORIGINALS,
            reason=f"gossip.compat is set, so e2d first listens for {patience:.0f} s to"
            " find out whether Go e2d nodes are in the gossip ring",
        )
    go_nodes = undecodable_members(observation)
    if not go_nodes:
        return None
    named = list_with_states(go_nodes)
    return Wait(
        code=Code.ORIGINALS,
        reason="Go e2d nodes are in the gossip ring, so no cluster is created or"
        f" restored and no member is removed: {named}",
        remedy="replace Go e2d with this e2d on one node at a time, then unset"
        " gossip.compat",
    )
