"""
Restarts a learner of a restored cluster that would wait for a timeout.

See "A snapshot delays a new member" in docs/hazards.rst. The log of a restored cluster
begins with a snapshot, so each new member gets one, and clients wait for the first.
"""

from __future__ import annotations

from e2d.cluster.recovery.steps import StopEtcd
from e2d.cluster.situation import Situation
from e2d.model import Starting

__all__ = ["awaits_snapshot", "restart_stalled_learner"]

WATCH_SECONDS = 5.0
"""Later a restart gains nothing: by default etcd publishes again after 7 seconds."""


def awaits_snapshot(situation: Situation) -> bool:
    """Whether etcd was just started without data, to join a restored cluster."""
    observation, child = situation.observation, situation.observation.child
    return (
        isinstance(child, Starting)
        and observation.published_in_snapshot is not None
        and observation.now - child.since < WATCH_SECONDS
        and situation.recovery.committed is not None
    )


def restart_stalled_learner(situation: Situation) -> StopEtcd | None:
    """Stop etcd. The next turn starts it on its data, so this happens only once."""
    stalled = situation.observation.published_in_snapshot and awaits_snapshot(situation)
    if not stalled or situation.pause is not None:
        return None
    return StopEtcd(
        because="it has the leader's snapshot, and serves sooner if it is started again"
    )
