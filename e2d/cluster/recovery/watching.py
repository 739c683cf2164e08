"""
Decides how long an old cluster's heartbeat must stand still before a restore. That wait
is called the *watch*.

`e2d.cluster.recovery.fencing` finds out what became of that cluster's voters.

Note [The short watch]

Three heartbeats of ten seconds leave a living cluster time to change its writer. The
watch takes three minutes instead in two cases. If the change log was off or behind, a
data volume that attaches late has more than a second of writes that the store lacks.
And a cluster that was seen to write after it seemed lost is probably only cut off: the
new nodes may watch it for days, and a short outage must not replace it. A twin
has that on record, and watches for the whole three minutes again after a restart.

Note [When the watch begins]

A cluster that has lost its store serves with a heartbeat that stands still. So only the
time since the cluster seems lost counts: no node reports a quorum, and empty nodes, who
may be out of its reach, have a fence. An operator has judged the latter.
For this fence, one answer that an instance is gone or forgotten is enough. A failed
lookup is not, nor is an instance that is being terminated: it may serve in its hook.

Note [The store's clock]

Nodes in another network may have the addresses, names or cloned disks of a living
cluster's voters. So the heartbeat must be three intervals old even if all voters seem
to be here. The store's clock may show that age, so that machines that had to boot do
not wait. But every heartbeat is old just after an outage of the store. A node that saw
the outage ignores the store's clock. One that started later cannot know of it, and so
always leaves the old cluster the time to retry a failed heartbeat.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import StrEnum
from math import inf

from e2d.cluster.backups.behind import held_back
from e2d.cluster.conditions import Condition, QuorumUnheard, SeemsLost
from e2d.cluster.policy import Policy
from e2d.cluster.recovery.fencing import (
    PROVED,
    Fence,
    fences,
    silence_left,
    unaccounted,
    with_gone,
)
from e2d.cluster.recovery.view import RecoveryView
from e2d.cluster.situation import Situation
from e2d.model import (
    ClusterID,
    GossipState,
    StoredCluster,
)

WATCHED_INTERVALS = 3.0
"""
The number of heartbeat intervals for which a cluster must be silent before a restore.

One heartbeat may fail, and one may be late.
"""

HURRIED_INTERVALS = 1.5
"""
The number of silent heartbeat intervals that a restore awaits even with ``--now``.

This applies if the old cluster wrote a heartbeat after it seemed to have lost quorum.
"""

HEARTBEAT_SECONDS = 10.0
"""The maximum number of seconds between two heartbeats."""

RETRY_SECONDS = 2.0
"""Seconds before a failed heartbeat is retried, but at most one heartbeat interval."""

SHORTEST_WATCH = RETRY_SECONDS + 1.0
"""Seconds of the watch that no age replaces: see Note [The store's clock]."""

LONG_INTERVAL = 60.0
"""
The maximum number of seconds between two heartbeats of e2d 1.0.

A watch that needs extra caution lasts a multiple of this: see Note [The short watch].
"""

_ANSWER_SECONDS = 10.0
_LAST_SEGMENT_SECONDS = 5.0


class Delay(StrEnum):
    """
    The reason why the wait before a restore is longer than usual.

    Each value completes a sentence that begins "that cluster".
    """

    NONE = ""
    NO_LOG = "had no current change log, or ran an older e2d"
    NO_HEARTBEAT = "may not have begun to write yet"
    WROTE_LATE = "wrote after it seemed lost, or its backups were copied back"


def watch_conditions(situation: Situation) -> Sequence[Condition]:
    """
    Return ``SeemsLost`` while the cluster seems not to serve, and may need a restore.

    Only that time counts towards the watch: see Note [When the watch begins].
    """
    view = situation.recovery
    # A node that is left alone takes long to declare the others dead.
    suspects = {
        peer.node_id
        for peer in situation.peers
        if peer.gossip_state is GossipState.SUSPECT
    }
    if any(node.has_quorum and node.node_id not in suspects for node in view.nodes):
        return ()
    expected = with_gone(fences(situation), lambda voter: voter.seems_gone)
    is_open = not view.held and seconds_to_watch(situation, expected) is None
    return () if is_open else (SeemsLost(),)


def _lost_for(situation: Situation) -> float:
    """
    The seconds for which the cluster had seemed lost at the last check of the store.

    Only these seconds count towards the watch: see Note [When the watch begins]. The
    result is infinite if an operator replaces a cluster that does not seem lost.
    """
    view = situation.recovery
    by_hand = view.order is not None and view.order.by is not None
    lost = QuorumUnheard() if by_hand and not view.held else SeemsLost()
    since = situation.observation.since.get(lost)
    if since is not None:
        return max(0.0, view.store.asked_at - since)
    # An operator may replace a cluster that has quorum, and so never seems lost.
    # The heartbeat of a rival must still stand for the whole watch.
    return inf if by_hand else 0.0


def seconds_to_watch(situation: Situation, all_fences: Sequence[Fence]) -> float | None:
    """
    The seconds for which the old clusters must still be silent before a restore.

    :return: None if no time is enough, since too few voters are accounted for.
    """
    view = situation.recovery
    # An order must name all unreachable voters: one may have the newest log.
    if view.has_work and unaccounted(all_fences):
        return None
    open_fences = [fence for fence in all_fences if not fence.holds()]
    # A free slot's holder that was seen with its data has newer writes than a snapshot.
    survivors = _known_data_holders(situation).intersection(unaccounted(all_fences))
    awaited = survivors.union(unaccounted(open_fences))
    silences = [silence_left(situation, name) for name in awaited]
    if None in silences:
        return None
    watches = (seconds for seconds, _delay in _watches(situation, all_fences))
    return max((0.0, *filter(None, silences), *watches))


def longest_watch(
    situation: Situation, all_fences: Sequence[Fence]
) -> tuple[float, Delay]:
    """
    How much longer the old clusters' heartbeats must stand still before a restore.

    :return: the seconds, and the cause if the wait is longer than usual; see Note [The
        short watch].
    """
    return max(((0.0, Delay.NONE), *_watches(situation, all_fences)))


def long_interval(policy: Policy, stored: StoredCluster | None = None) -> float:
    """
    A cautious heartbeat interval in seconds, for when there is no reason to hurry.
    """
    least = min(policy.snapshot_interval, LONG_INTERVAL)
    if stored is None:
        return least
    return max(least, stored.interval or policy.snapshot_interval)


def watched_interval(policy: Policy, stored: StoredCluster | None) -> float:
    """
    The heartbeat interval, in seconds, on which the watch is based.

    It is short only if the change log was up to date, so that a restore loses little:
    see Note [The short watch].
    """
    if stored is not None and stored.interval and stored.is_logged:
        return stored.interval
    return long_interval(policy, stored)


def _watches(
    situation: Situation, all_fences: Sequence[Fence]
) -> Iterator[tuple[float, Delay]]:
    view = situation.recovery
    policy = situation.policy
    observation = situation.observation
    if policy.store is None:
        return
    hurried = view.order is not None and view.order.now
    # The store may have been lost with the cluster.
    store_down = max(0.0, observation.now - view.store.asked_at - _ANSWER_SECONDS)
    doubted = {
        fence.cluster_id for fence in all_fences if _is_in_doubt(situation, fence)
    }
    doubted |= {old.cluster_id for old in view.stored if view.sighting(old.cluster_id)}
    lost_for = _lost_for(situation)
    last = view.committed
    ended = last.replaces if last is not None and not last.assumed else ()
    for cluster in view.stored:
        outlives = _outlives_quorum(situation, cluster)
        may_outlive = may_outlive_quorum(situation, cluster)
        interval_of = long_interval if may_outlive else watched_interval
        interval = interval_of(policy, cluster)
        delay = Delay.WROTE_LATE if may_outlive else Delay.NO_LOG
        is_known = cluster.cluster_id in ended or view.holders(cluster.cluster_id)
        suspect = cluster.cluster_id in doubted or not is_known
        if suspect and hurried and outlives:
            yield HURRIED_INTERVALS * interval - cluster.still_for - store_down, delay
        elif not hurried and (
            cluster.cluster_id in doubted or (cluster.moved and suspect)
        ):
            left = WATCHED_INTERVALS * interval - min(cluster.still_for, lost_for)
            yield left, delay if interval > HEARTBEAT_SECONDS else Delay.NONE
        elif (
            not hurried
            and cluster.voters
            and _needs_age(situation, cluster, all_fences)
        ):
            wanted = WATCHED_INTERVALS * (cluster.interval or interval)
            unproved = max(wanted - cluster.age_when_seen, min(wanted, SHORTEST_WATCH))
            yield unproved - cluster.still_for, Delay.NONE
    doubted |= _restored_by_others(view) & {fence.cluster_id for fence in all_fences}
    if not hurried and doubted - {stored.cluster_id for stored in view.stored}:
        watched_for = min(view.store.watched_for, lost_for)
        left = WATCHED_INTERVALS * long_interval(policy) - watched_for
        yield left, Delay.NO_HEARTBEAT


def _needs_age(
    situation: Situation, stored: StoredCluster, all_fences: Sequence[Fence]
) -> bool:
    """
    Whether a restore needs a cluster's heartbeat to be old: Note [The store's clock].

    An operator may replace a cluster that runs on these nodes, and is still writing.
    But disks that are too old to start may be copies of those that it runs on. It is
    not enough that this node is behind, since the others write on after it has stopped.
    They stop before they agree, so the end of their data is known before the commit.
    A voter of 1.6 reports no end, and counts as current.
    """
    order = situation.recovery.order
    if order is None or order.by is None or held_back(situation):
        return True
    own = [fence for fence in all_fences if fence.cluster_id == stored.cluster_id]
    in_place = with_gone(own, lambda voter: voter.moved)
    return not all(fence.is_current for fence in in_place)


def _restored_by_others(view: RecoveryView) -> set[ClusterID]:
    """The claimed clusters in whose restore no reachable node took part."""
    return {
        proposal.cluster_id
        for proposal in view.claimed
        if not view.holders(proposal.cluster_id)
        and not any(proposal.names(node.node_id) for node in view.nodes)
    }


def may_outlive_quorum(situation: Situation, stored: StoredCluster) -> bool:
    """
    Whether a cluster may still be alive: it wrote to the snapshot store after its
    quorum seemed lost, or it was seen to write at an unknown time.
    """
    is_unknown = stored.moved and stored.written_after is None
    return is_unknown or _outlives_quorum(situation, stored)


def _outlives_quorum(situation: Situation, stored: StoredCluster) -> bool:
    """
    Whether a cluster wrote to the snapshot store after this node stopped hearing of a
    quorum.

    If the live nodes hold only the data of other clusters, this one is a competing
    copy. Then any observed write counts, whenever it was made.
    """
    view = situation.recovery
    if view.sighting(stored.cluster_id):
        return True
    since = situation.observation.since.get(QuorumUnheard())
    if since is None or (view.held and not view.holders(stored.cluster_id)):
        return stored.moved
    if stored.last_write_at is not None:  # a clock that is ahead only causes a wait
        observation = situation.observation
        age = (observation.now_at - stored.last_write_at).total_seconds()
        latest = inf if stored.write_seen_at is None else stored.write_seen_at
        if min(observation.now - age, latest) > since + _LAST_SEGMENT_SECONDS:
            return True
    return stored.written_after is not None and stored.written_after >= since


def _is_in_doubt(situation: Situation, fence: Fence) -> bool:
    """Whether a restore must watch an old cluster's heartbeat to be sure it is down."""
    order = situation.recovery.order
    accounts = [voter.account for voter in fence.voters]
    if fence.is_one_address:
        return True
    if order is not None and order.by is not None:
        return not fence.is_proved
    data_holders = _known_data_holders(situation)
    known = {voter.name for voter in fence.voters}
    return not PROVED.issuperset(accounts) or not known.issuperset(data_holders)


def _known_data_holders(situation: Situation) -> set[str]:
    observation = situation.observation
    return set[str](observation.data_holders).union(
        *observation.reported_holders.values()
    )
