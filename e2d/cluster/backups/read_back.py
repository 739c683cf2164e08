"""
Notices a snapshot store that acknowledges writes and does not keep them. Pure.

The heartbeat differs at each write, and every node and agent reads it. If it stands
still for a long time in which etcd had quorum and the writer reported no failure, then
the backups do not reach the store that this node reads. That time restarts whenever a
possible writer comes, goes or fails.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf

from e2d.advice.problem import Problem
from e2d.cluster.backups.snapshots import has_turn
from e2d.cluster.conditions import Condition, HeartbeatIsWritten
from e2d.cluster.recovery.quarantine import is_quarantined
from e2d.cluster.recovery.two_clusters import RESTING_SECONDS
from e2d.cluster.recovery.watching import HEARTBEAT_SECONDS
from e2d.cluster.situation import Situation
from e2d.model import StoreState

_DELAY_SECONDS = 30.0
"""
Seconds by which a heartbeat may be overdue while its writer reports no failure.

They allow ten each for a slow read and a slow write by the writer, and for the news of
its failure.
"""

_CHECK_STORE = "check the store, and any proxy or cache in front of it"


def writer_conditions(situation: Situation) -> Sequence[Condition]:
    """Return `HeartbeatIsWritten` if the heartbeat should change in this store."""
    observation = situation.observation
    if observation.keys is None:
        return ()
    writers: list[str | None] = [] if observation.store_fails else [None]
    if observation.agents is not None:
        agent = observation.agents.writer
        writers = [agent.name] if agent else writers
    elif (membership := situation.membership) and not is_quarantined(situation):
        # One of these has the turn: a voter offers no store while its writes fail.
        writers = writers if any(view.local for view in membership.voters) else []
        writers += [
            view.peer.name
            for view in membership.voters
            if not view.local and view.peer and membership.can_coordinate(view)
            if view.state and view.state.offers_store
        ]
    else:
        return ()
    return (HeartbeatIsWritten(frozenset(writers)),) if writers else ()


def lost_writes(situation: Situation) -> Problem | None:
    """A warning if the heartbeat has stood still although it was written, or None."""
    observation = situation.observation
    store = observation.store
    written = next(
        (one for one in observation.since if isinstance(one, HeartbeatIsWritten)), None
    )
    if not (written and store and store.state is StoreState.HOLDS and store.clusters):
        return None
    still = min(
        store.asked_at - observation.since[written],
        *(cluster.still_for for cluster in store.clusters),
    )
    interval = max(HEARTBEAT_SECONDS, store.clusters[-1].interval or 0.0)
    # A check is late if this process was suspended, and then it wrote nothing either.
    late = max(0.0, store.unasked_for - RESTING_SECONDS)
    if still - late <= interval + _DELAY_SECONDS:
        return None
    agents = observation.agents
    agent = agents.writer if agents else None
    if (agent is None) if agents else has_turn(situation, inf):
        return Problem(
            "the snapshot store acknowledges writes, but does not keep them: the"
            " heartbeat that is read back does not change",
            _CHECK_STORE,
        )
    writer = agent.name if agent else "the node that takes the backups"
    return Problem(
        f"{writer} writes to another store, or the store does not keep what it"
        " acknowledges: the heartbeat that is read here does not change",
        f"give all the same store and mount; if they have that, {_CHECK_STORE}",
    )
