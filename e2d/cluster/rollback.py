"""
Detects a member whose Raft log has shrunk because its disk or machine was rolled back.

Note [An older log]

Such a member returns with the same id, but lacks entries that it had acknowledged. If
it counted in a majority, acknowledged writes could be lost. So its data counts as
*lost*, as if the disk were empty: the data is set aside, and the node rejoins as a new
member. The start of etcd does not wait for this check, because there is usually no
evidence, and a cluster needs its members. But the data is set aside as soon as a live
node of the cluster reports having seen a longer log than etcd was started with.

A healthy log never looks older. What other nodes saw was on its disk by then (see Note
[What is on disk] in `e2d.cluster.memory.raft_progress`), and it is compared with the
log as it is while etcd does not run. Once etcd serves, others may have seen it after
its start. So the log counts as older only if etcd itself reports less, and keeps doing
so for a while. A member that has caught up by then is as good as any other: any harm
that its vote could do is done.

Note [Who can be spared]

The data is set aside only if a majority of the voters serves without it. Members that
may be rolled back themselves do not count: two such members must not both be given up.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from e2d.cluster.conditions import Condition, LogOlder
from e2d.cluster.observation import Observation
from e2d.cluster.peers import Peer
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Rollback, SetAside
from e2d.model import (
    Absent,
    ChildFailed,
    EtcdRole,
    HoldsMember,
    NodeStatus,
    SeenPosition,
    Serving,
    Starting,
    format_id,
)
from e2d.model.codes import Code

_FRESH_SECONDS = 30.0
"""Seconds after its start in which etcd is assumed not to have answered other nodes."""

_SURE_SECONDS = 1.0
"""
Seconds for which a serving etcd's Raft log must stay shorter than other nodes have seen
it, before its disk counts as rolled back.

A brief difference may only mean that the other nodes have queried it more recently.
"""


def rollback_conditions(situation: Situation) -> Sequence[Condition]:
    """
    Return `LogOlder` if the local member's Raft log seems to have been rolled back.
    """
    return () if _rollback(situation) is None else (LogOlder(),)


def set_aside_old_data(situation: Situation) -> SetAside | Halt | None:
    """
    Set this member's data aside if its disk was certainly rolled back.

    Halt instead if no majority of the voters is known to serve without this member.
    """
    rollback = _rollback(situation)
    if rollback is None or not _is_sure(situation.observation):
        return None
    data = situation.observation.data_at_start
    assert data is not None
    older = (
        f"the data of member {format_id(data.member_id)} was rolled back to an older"
        " state"
    )
    serving, voters = _voters_without(situation, data)
    if 2 * serving <= voters:
        return Halt(
            code=Code.ROLLED_BACK,
            reason=f"{older}: {rollback}; e2d cannot replace the member, because"
            f" without it only {serving} of {voters} voters are known to serve, which"
            " is not a majority",
            remedy="put the newest data of this member back, or start the other"
            " members; to continue with the older data and risk losing writes, restart"
            f" e2d on {rollback.witness}",
        )
    return SetAside(
        member_id=data.member_id, because=f"{older}: {rollback}", rollback=rollback
    )


def _is_sure(observation: Observation) -> bool:
    if not isinstance(observation.child, Serving):
        return True
    lasting = observation.lasted(LogOlder())
    return lasting is not None and lasting >= _SURE_SECONDS


def _rollback(situation: Situation) -> Rollback | None:
    """
    Detect that the local member's Raft log has shrunk, as after a disk rollback. See
    Note [An older log].

    :return: the peer that saw a longer log on this member, and both log positions; None
        if no live peer did.
    """
    data = situation.observation.data_at_start
    end = _known_log_end(situation.observation)
    if data is None or data.last_entry is None or end is None:
        return None
    sightings = [
        (position.index, peer.name, position)
        for peer in situation.peers
        if peer.alive and peer.cluster_id == data.cluster_id
        for position in _seen_by(peer)
        if position.cluster_id == data.cluster_id
        and position.member_id == data.member_id
        and position.index > end
    ]
    if not sightings:
        return None
    _, witness, position = max(sightings, key=lambda sighting: sighting[:2])
    return Rollback(witness=witness, seen=position, last_entry=data.last_entry)


def _known_log_end(observation: Observation) -> int | None:
    """An index that the local member's Raft log is known to reach, or None."""
    data = observation.data_at_start
    child = observation.child
    if data is None or data.last_entry is None or not observation.data_in_place:
        return None
    status = observation.status
    match child:
        case Absent() | ChildFailed():
            return data.last_entry.index
        case Starting(adopted=False) if observation.now - child.since < _FRESH_SECONDS:
            return data.last_entry.index
        case Serving(adopted=False) if status and status.member_id == data.member_id:
            return max(data.last_entry.index, status.raft_index)
        case _:
            return None


def _seen_by(peer: Peer) -> tuple[SeenPosition, ...]:
    return () if peer.state is None else peer.state.seen_positions


# -- who can be spared ------------------------------------------------------------


def _voters_without(situation: Situation, data: HoldsMember) -> tuple[int, int]:
    """
    Count the voters that serve without the local member. See Note [Who can be spared].

    :return: how many other voters serve for sure, and how many voters there are at
        most.
    """
    peers = situation.peers
    members = situation.observation.members or data.members
    learners = {
        member.member_id for member in members if member.role is EtcdRole.LEARNER
    }
    uncertain = learners | {
        position.member_id for position in _all_seen_positions(situation)
    }
    serving = {
        peer.meta.data.member_id
        for peer in peers
        if peer.alive
        and peer.status is NodeStatus.RUNNING
        and peer.meta.data is not None
        and peer.meta.data.cluster_id == data.cluster_id
    }
    sure = serving - uncertain - {data.member_id}
    return len(sure), max(len(members) - len(learners), situation.policy.required_size)


def _all_seen_positions(situation: Situation) -> Iterator[SeenPosition]:
    yield from situation.observation.seen_positions
    for peer in situation.peers:
        if peer.alive:
            yield from _seen_by(peer)
