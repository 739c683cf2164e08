"""
Restarts a new learner of a restored cluster if that makes it serve sooner.

The Raft log of a restored cluster begins with a snapshot, so the leader sends one to
each new member. That can delay the member by seconds, and by default clients are kept
out until the first new member has joined. See "A snapshot delays a new member" in
docs/internals/hazards.rst.
"""

from __future__ import annotations

from e2d.cluster.recovery.steps import StopEtcd
from e2d.cluster.situation import Situation
from e2d.model import Serving, Starting

WATCH_SECONDS = 5.0
"""
The seconds after a new learner's start within which e2d restarts it if it stalls after
receiving the leader's snapshot.

Later a restart gains nothing: by default etcd retries publishing its member attributes
after 7 seconds.
"""

PROMOTION_SECONDS = 30.0
"""
The seconds for which a restored cluster's members check often on joining learners.
"""


def awaits_learner(situation: Situation) -> bool:
    """
    Whether this node is waiting for a learner to join a restored cluster.

    The learner's progress does not wake the loop, so it has to be polled.
    """
    return _awaits_snapshot(situation) or _awaits_promotion(situation)


def _awaits_promotion(situation: Situation) -> bool:
    observation = situation.observation
    membership = situation.membership
    if membership is None or not isinstance(observation.child, Serving):
        return False
    has_learner = any(learner.member.started for learner in membership.learners)
    return (
        (has_learner or 1 < len(membership.voters) < membership.size)
        and observation.now - observation.child.since < PROMOTION_SECONDS
        and any(node.state.record.phase for node in situation.recovery.nodes)
    )


def _awaits_snapshot(situation: Situation) -> bool:
    """Whether etcd was just started without data, to join a restored cluster."""
    observation = situation.observation
    child = situation.observation.child
    return (
        isinstance(child, Starting)
        and observation.published_in_snapshot is not None
        and observation.now - child.since < WATCH_SECONDS
        and situation.recovery.committed is not None
    )


def restart_stalled_learner(situation: Situation) -> StopEtcd | None:
    """
    Stop a new learner that has stalled after receiving the leader's snapshot.

    The next turn starts etcd on the received data, so this happens only once.
    """
    stalled = situation.observation.published_in_snapshot
    if not stalled or not _awaits_snapshot(situation) or situation.pause is not None:
        return None
    return StopEtcd(
        because="this new member has received the leader's snapshot and serves sooner"
        " after a restart, so e2d restarts it"
    )
