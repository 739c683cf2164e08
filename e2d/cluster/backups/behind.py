"""
Keeps voters whose data is older than the snapshot store's from forming a quorum.

Note [Behind the store]

A heartbeat and the change log hold only what was committed, and a majority of the
voters had that in their logs. So a sole voter, or a majority, is never behind the store
unless disks were rolled back or have lost writes. Only an operator knows whether that
was meant. Any other voter may just have been down, and waits only for a sign that it
will not be elected: Raft prefers a voter with a longer log.

Each node compares the other voters' data with its own answer from the store. So a node
whose store hangs starts its own etcd, but does not release the others.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf

from e2d.advice import Advice, Command
from e2d.advice.recovery import gone_option
from e2d.cluster.conditions import Condition, NoQuorum
from e2d.cluster.observation import Observation
from e2d.cluster.peers import Peer, undecodable_members
from e2d.cluster.recovery.fencing import fences, unaccounted
from e2d.cluster.recovery.generations import stored_generation
from e2d.cluster.recovery.steps import StopEtcd
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Wait
from e2d.cluster.wording import list_names
from e2d.model import EtcdRole, NodeStatus, Starting, StoredCluster
from e2d.model.codes import Code
from e2d.model.etcd import DataEnd


def own_end(observation: Observation) -> DataEnd | None:
    """Where this node's data ends; None if that is not known, or etcd has served."""
    data = observation.data_at_start
    return None if data is None else data.end


def _ahead_of(situation: Situation, end: DataEnd | None) -> StoredCluster | None:
    """
    The latest stored generation that has writes beyond a voter's data, if any.

    The log may end before the database, and the other way round, so both must end
    earlier. But the log of another cluster ID has other indexes.
    """
    if end is None:
        return None
    for stored in _compared(situation):
        if stored.end is not None and end.revision < stored.end.revision:
            is_same = stored.cluster_id == situation.recovery.local.holds
            if end.index < stored.end.index or not is_same:
                return stored
    return None


def _compared(situation: Situation) -> Sequence[StoredCluster]:
    """
    The latest generation that may continue this node's without a restore, and its own.

    A clone that is known to have run beside this cluster says nothing about its disks.
    """
    view = situation.recovery
    same = [stored for stored in view.stored if stored.cluster_id == view.local.holds]
    number = situation.observation.generation or (same[-1].generation if same else inf)
    claimed = [claim.generation for claim in view.claimed if claim.generation > number]
    later = [
        stored
        for stored in view.stored
        if stored.generation > number and number not in view.store.rivals
        if stored in same or stored.generation < min(claimed, default=inf)
    ]
    return [*later[-1:], *(stored for stored in same if stored.generation == number)]


def is_superseded(situation: Situation) -> bool:
    """
    Whether all reachable data is behind, and a later generation has the newest backup.

    Revisions of two generations are not compared, so no survivor can be the newer one.
    """
    view = situation.recovery
    own = situation.observation.generation
    is_later = own and any(
        stored.generation > own and stored.has_snapshot for stored in view.stored
    )
    voters = _other_voters(situation)
    return bool(
        is_later
        and view.store.newest
        and view.held == (view.local.holds,)
        and isinstance(held_back(situation), Halt)
        and len(_names_behind(situation, voters)) == len(voters)
    )


def held_back(situation: Situation) -> Wait | Halt | None:
    """Why etcd must not start on this node's data: see Note [Behind the store]."""
    end = own_end(situation.observation)
    stored = _ahead_of(situation, end)
    if end is None or stored is None:
        return None
    size = _voter_count(situation)
    if size > 1 and any(node.has_quorum for node in situation.recovery.others):
        return None
    voters = _other_voters(situation)
    behind = _names_behind(situation, voters)
    if 2 * (1 + len(behind)) > size:
        return _halt(situation, end, stored, behind)
    # A voter that has not reported yet may complete a majority that is behind.
    has_all_reports = all(peer.state for peer in voters)
    if (has_all_reports and len(behind) < len(voters)) or _serves_unheard(
        situation, stored
    ):
        return None
    remedy = Advice(
        "start e2d on the other voters; if they are gone for good, run ",
        Command("e2d recover", *_gone_option(situation)),
    )
    return Wait(
        code=Code.STARTING,
        reason="this member's data is older than the backups, so etcd starts once a"
        " voter with newer data is reachable by gossip",
        # Every follower that restarts during writes waits so for a moment.
        remedy=remedy if _has_run_long_enough(situation) else None,
    )


def _has_run_long_enough(situation: Situation) -> bool:
    """Like `Situation.has_listened`, but from e2d's start: gossip may not work."""
    observation = situation.observation
    return observation.now - observation.started >= situation.policy.listen_patience


def _voter_count(situation: Situation) -> int:
    """The voters according to this node's data, by which its etcd counts a quorum."""
    data = situation.observation.data_at_start
    members = () if data is None else data.members
    voters = sum(member.role is EtcdRole.VOTER for member in members)
    # A learner beside one voter must not pass for that sole voter.
    is_learner = data is not None and data.member_id in _learners(situation)
    return (voters + is_learner) or situation.policy.required_size


def _learners(situation: Situation) -> set[int]:
    data = situation.observation.data_at_start
    members = () if data is None else data.members
    return {member.member_id for member in members if member.role is EtcdRole.LEARNER}


def _other_voters(situation: Situation) -> list[Peer]:
    return [
        peer
        for peer in situation.peers
        if peer.alive
        and peer.meta.data is not None
        and peer.meta.data.cluster_id == situation.recovery.local.holds
        and peer.meta.data.member_id not in _learners(situation)
        and peer.status is not NodeStatus.LEARNING
    ]


def _names_behind(situation: Situation, voters: Sequence[Peer]) -> list[str]:
    """The voters that report older data. One that serves, or runs 1.6, reports none."""
    return [
        peer.name
        for peer in voters
        if peer.state and _ahead_of(situation, peer.state.data_end)
    ]


def _serves_unheard(situation: Situation, stored: StoredCluster) -> bool:
    """
    Whether the other voters seem to serve although gossip does not show that.

    Their heartbeat goes on if only gossip is broken. Go e2d reports nothing.
    """
    if not _has_run_long_enough(situation):
        return False
    undecodable = undecodable_members(situation.observation)
    return stored.alive_after is not None or bool(undecodable)


def _gone_option(situation: Situation) -> Sequence[str]:
    return gone_option(unaccounted(fences(situation)))


def _halt(
    situation: Situation, end: DataEnd, stored: StoredCluster, others: Sequence[str]
) -> Halt:
    name = situation.observation.local_name
    gone = _gone_option(situation)
    return Halt(
        code=Code.ROLLED_BACK,
        reason=f"the data on {list_names(sorted([name, *others]))} is older than the"
        " snapshot store's, as after a disk was rolled back, so etcd is not started:"
        f" this node's database is at revision {end.revision}, but"
        f" {stored_generation(situation, stored).title} had reached revision"
        f" {stored.revision}, and was last seen at {stored.heartbeat_at:%F %T} UTC",
        remedy=Advice(
            "to continue with the newest backup, run ",
            Command("e2d recover", *gone),
            "; to continue with the older data and lose the later writes, run ",
            Command("e2d recover --keep", name, *gone),
        ),
    )


def stop_behind(situation: Situation) -> StopEtcd | None:
    """Stop an etcd that has not served yet, if the halt comes after its start."""
    if not isinstance(situation.observation.child, Starting):
        return None
    halt = held_back(situation)
    return StopEtcd(because=halt.reason) if isinstance(halt, Halt) else None


def held_back_conditions(situation: Situation) -> Sequence[Condition]:
    """
    Return `NoQuorum` while etcd waits, as if it ran and found no majority.

    A halt does not count, since ``recovery.mode: survivor`` must not end it.
    """
    return (NoQuorum(),) if isinstance(held_back(situation), Wait) else ()
