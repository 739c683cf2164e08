"""
Which node takes the snapshots of the cluster, and whether they are late. Pure.

Note [Who takes snapshots]

A snapshot is read from one member, and costs disk and network there. So it is taken
from the follower with the lowest id that is not behind, and from the leader only if
there is none. Each node decides that for itself. If two nodes disagree for a moment
there are two snapshots, which do no harm.

The chosen node may be healthy and still not reach the store. So the next one takes a
snapshot when the newest is late, and the one after it when that is twice as late.
"""

from __future__ import annotations

from collections.abc import Sequence

from e2d.advice.problem import Problem
from e2d.cluster.backups.cautious import (
    another_keeps_more,
    is_outranked,
    must_not_write,
)
from e2d.cluster.backups.writers import is_fit, writers
from e2d.cluster.conditions import ChangesUnsaved, Condition
from e2d.cluster.diagnosis.settings import (
    has_minority_store,
)
from e2d.cluster.etcd_keys import LastSnapshot
from e2d.cluster.guards import two_clusters
from e2d.cluster.instances import InstanceView
from e2d.cluster.membership.members import MemberView
from e2d.cluster.observation import Observation
from e2d.cluster.recovery.quarantine import is_quarantined
from e2d.cluster.recovery.two_clusters import other_generation
from e2d.cluster.situation import Situation
from e2d.cluster.wording import duration_text
from e2d.model import EtcdRole, Serving, StoreState

_LATE_SECONDS = 600.0
"""
The minimum number of seconds before a snapshot counts as late.

A store may be unreachable for some minutes.
"""

_LATE_INTERVALS = 3

_LATE_DURATIONS = 4
"""
The multiple of the last snapshot's duration that must pass before the next is late.

The next snapshot starts after a rest as long as the last one took, and takes as long
again.
"""

_CHECK_LOG_ADVICE = "check the log of the node that takes the snapshots"


def should_take_snapshots(situation: Situation, interval: float) -> bool:
    """
    Whether this node takes the cluster's next snapshot.

    :param interval: seconds between two snapshots of a cluster that changes.
    """
    return has_turn(situation, interval) and not must_not_write(situation)


def gives_way(situation: Situation, interval: float) -> bool:
    """Whether this node leaves the backups to one with more cautious settings."""
    observation = situation.observation
    # After an idle spell the last snapshot is old, and yet nobody is late.
    limit = _late_after_seconds(observation, interval)
    is_late = any(
        (observation.lasted(unsaved) or 0.0) > limit
        for unsaved in unsaved_conditions(observation)
    )
    return is_outranked(situation, is_late=is_late)


def unsaved_conditions(observation: Observation) -> Sequence[Condition]:
    """Return `ChangesUnsaved` if etcd has changes that no snapshot has."""
    last = own_snapshot(observation)
    return (
        (ChangesUnsaved(last.name if last else None),)
        if unsaved_for(observation)
        else ()
    )


def keeps_trying(situation: Situation) -> bool:
    """
    Whether this node keeps a turn that it may owe to its settings, because it fails.

    Only attempts keep a failure known. Without them it would look willing, and the node
    that has stepped in would give way again. An empty store may be a missing mount.
    """
    observation = situation.observation
    store = observation.store
    if not observation.store_fails or (store and store.state is StoreState.EMPTY):
        return False
    own, *others = writers(situation)
    return any(other.settings != own.settings for other in others)


def has_turn(situation: Situation, interval: float) -> bool:
    """
    Whether this node writes the heartbeats, and the snapshots unless they must wait.

    The voters that can take one are ranked by member ID, with the leader last. The
    first takes it, and the others step in one by one if it is late. Voters that restart
    or lag are left out, unless no other remains. See Note [Who takes snapshots].

    :param interval: seconds between two snapshots of a cluster that changes.
    """
    membership = situation.membership
    if membership is None or is_quarantined(situation) or has_minority_store(situation):
        return False
    if gives_way(situation, interval):
        return False
    able = [
        view
        for view in membership.voters
        if membership.can_coordinate(view) and offers_store(view)
    ]
    fit = [view for view in able if is_fit(view, membership)] or able
    order = sorted(
        (view.member_id == membership.leader, view.member_id) for view in fit
    )
    turns = [member_id for _, member_id in order]
    if membership.local_id not in turns:
        return False
    rank = turns.index(membership.local_id)
    if rank == 0 or keeps_trying(situation):
        return True
    observation = situation.observation
    return unsaved_for(observation) > rank * _late_after_seconds(observation, interval)


def may_prune(situation: Situation) -> bool:
    """
    Whether old snapshots may be deleted: not during a pause or a recovery, while a
    second cluster exists or another node keeps more, or before the snapshot store has
    first been checked.
    """
    view = situation.recovery
    if situation.pause or view.has_work or two_clusters(situation):
        return False
    unread = situation.policy.store and situation.observation.store is None
    if unread or other_generation(situation) or view.successor(view.local.holds):
        return False
    is_paused = any(peer.paused for peer in situation.peers)
    return not (is_paused or another_keeps_more(situation))


def heartbeat_content(observation: Observation) -> object:
    """
    A value that changes when the cluster's heartbeat object in the snapshot store needs
    rewriting, as after a change of voters.
    """
    members = observation.members
    keys = observation.keys
    if members is None or keys is None:
        return None
    voters = {
        (member.member_id, member.name, member.listed_urls)
        for member in members
        if member.role is EtcdRole.VOTER
    }
    instances = observation.instances
    return voters, keys.size, keys.snapshot, instances.by_member, instances.scopes


def member_instances(situation: Situation | None) -> InstanceView | None:
    """
    The members' cloud instances, for the heartbeat.

    :return: None until reading the store has succeeded or failed. After e2d restarts,
        only the last heartbeat has the instance id of a member that is down.
    """
    if situation is None or not situation.observation.instances.placements:
        return InstanceView()
    observation = situation.observation
    return None if observation.store is None else observation.instances


def offers_store(view: MemberView) -> bool:
    """
    Whether a member's node offers a snapshot store. This node, and a node that has not
    reported, are assumed to do so.
    """
    return view.local or view.state is None or view.state.offers_store


def snapshots_are_late(observation: Observation, interval: float) -> Problem | None:
    """
    A warning that snapshots are overdue; None if they are not known to be.

    :param interval: seconds between two snapshots of a cluster that changes.
    """
    if observation.denied is not None:
        return Problem(
            "this node takes no snapshots, because etcd refuses e2d's requests",
            "see `e2d explain E2D-W11`",
        )
    age = unsaved_for(observation)
    if age <= _late_after_seconds(observation, interval):
        return None
    if own_snapshot(observation) is None:
        return Problem("there is no snapshot of this cluster yet", _CHECK_LOG_ADVICE)
    old = f"the newest snapshot is {duration_text(age)} old"
    return Problem(f"{old}, and etcd has changed since", _CHECK_LOG_ADVICE)


def own_snapshot(observation: Observation) -> LastSnapshot | None:
    """
    This cluster's newest snapshot; None if unknown, or taken before the last restore.
    """
    keys = observation.keys
    status = observation.status
    if keys is None or keys.snapshot is None or status is None:
        return None
    folder = f"{keys.lineage}/{keys.generation:06d}-{status.cluster_id:016x}/"
    return keys.snapshot if keys.snapshot.name.startswith(folder) else None


def unsaved_for(observation: Observation) -> float:
    """
    An upper bound on the age, in seconds, of the oldest change that no snapshot has.
    """
    status = observation.status
    child = observation.child
    if observation.keys is None or status is None:
        return 0.0
    if (last := own_snapshot(observation)) is None:
        return observation.now - child.since if isinstance(child, Serving) else 0.0
    if status.revision <= last.revision + 1 + observation.keys.drill_writes:
        return 0.0  # the record of the snapshot is a write itself
    return (observation.now_at - last.taken_at).total_seconds()


def _late_after_seconds(observation: Observation, interval: float) -> float:
    """Seconds without a snapshot after which something is wrong."""
    last = own_snapshot(observation)
    duration = 0 if last is None else last.seconds
    return max(_LATE_SECONDS, _LATE_INTERVALS * interval, _LATE_DURATIONS * duration)
