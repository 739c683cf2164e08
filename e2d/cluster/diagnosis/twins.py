"""
Detects that these nodes only look like the voters of a cluster that is alive elsewhere.

Note [Twins]

A twin has a living cluster's configuration and store, and its addresses or copies of
its disks, but is in another network. It can tell that only from the heartbeat, which
goes on although the voters seem to be here and have no quorum. One new heartbeat may
have been late, or copied into the store, so a second one is awaited.

A replacement that starts before the old machines end looks the same, and has to restore
once they have ended. So at first the nodes halt only while the heartbeat goes on. After
ten minutes they are taken for a copy, to which silence proves nothing: the other
cluster may be in maintenance. They record an order to stop, which outlasts e2d, and
only an operator restores.

From its first halt, a node has on record when it first and last saw that cluster. The
times are those in the heartbeats. So they need no clock of this machine, which a new
machine often sets after its boot, and they cover the time in which the node was off or
could not read the store. A wrong time there can cause a halt, but never a restore.
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve

from e2d.advice import Advice, Command
from e2d.cluster.conditions import Condition, TwinSuspected
from e2d.cluster.diagnosis.cut_off import is_beating
from e2d.cluster.recovery.fencing import PROVED, fences
from e2d.cluster.recovery.watching import long_interval
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Obstacle
from e2d.cluster.wording import duration_text
from e2d.model.codes import Code
from e2d.model.recovery import TwinSighting

_HALTS_OF_A_COPY = (Code.APART, Code.ROLLED_BACK)

_OVERLAP_INTERVALS = 10.0
"""For how many of `long_interval` a cluster may run beside its replacement."""


def twin_conditions(situation: Situation) -> Sequence[Condition]:
    """Return `TwinSuspected` after the first heartbeat; see Note [Twins]."""
    view = situation.recovery
    if view.is_idle or not _lacks_quorum(situation):
        return ()
    stored = view.stored[-1]
    if (
        not is_beating(situation, stored)
        or view.successor(stored.cluster_id)
        or situation.observation.generation not in (None, stored.generation)
    ):
        return ()  # a second generation is reported as two clusters
    own = [
        fence for fence in fences(situation) if fence.cluster_id == stored.cluster_id
    ]
    is_here = own and all(fence.has_majority(PROVED) for fence in own)
    return (TwinSuspected(),) if is_here else ()


def _lacks_quorum(situation: Situation) -> bool:
    """Whether the store knows this cluster, and no reachable node has quorum."""
    view = situation.recovery
    return bool(view.stored) and not any(node.has_quorum for node in view.nodes)


def has_twin(situation: Situation) -> bool:
    """Whether a cluster with these nodes' addresses or disks is alive elsewhere now."""
    since = situation.observation.since.get(TwinSuspected())
    if since is None or not _lacks_quorum(situation):
        return False
    stored = situation.recovery.stored[-1]
    # A member has seen earlier heartbeats, and its cluster's last may be on its way.
    return is_beating(situation, stored, since + (stored.interval or 0.0) / 2)


def has_lasting_twin(situation: Situation) -> bool:
    """Whether that cluster has run for too long to be one that these nodes replace."""
    order = situation.recovery.order
    lasted = 0.0
    if has_twin(situation):
        lasted = situation.observation.lasted(TwinSuspected()) or 0.0
    elif not _lacks_quorum(situation) or (order and order.by is not None):
        return False  # an operator may restore once that cluster is silent
    if seen := current_sighting(situation):
        lasted = max(lasted, (seen.last_at - seen.first_at).total_seconds())
    return lasted >= _overlap_seconds(situation)


def current_sighting(situation: Situation) -> TwinSighting | None:
    """When that cluster was first and last seen, including its newest heartbeat."""
    view = situation.recovery
    if not _lacks_quorum(situation) or not (seen_at := view.stored[-1].heartbeat_at):
        return None
    cluster_id = view.stored[-1].cluster_id
    if known := view.sighting(cluster_id):
        # If that cluster's clock was set back, the time so far still counts.
        first_at = min(known.first_at, seen_at - (known.last_at - known.first_at))
        return evolve(known, first_at=first_at, last_at=seen_at)
    first = TwinSighting(cluster_id=cluster_id, first_at=seen_at, last_at=seen_at)
    return first if has_twin(situation) else None


def _overlap_seconds(situation: Situation) -> float:
    stored = situation.recovery.stored[-1]
    return _OVERLAP_INTERVALS * long_interval(situation.policy, stored)


def is_stopped_for_twin(situation: Situation) -> bool:
    """Whether a node has recorded that it saw such a cluster."""
    order = situation.recovery.order
    return order is not None and order.saw_twin


def twin_halt(situation: Situation) -> Halt:
    """The halt of nodes that have seen such a cluster."""
    stored = situation.recovery.stored[-1]
    what = "disks" if stored.cluster_id in situation.recovery.held else "addresses"
    state = "was alive in another network, and may only have paused"
    if is_beating(situation, stored):
        state = "is alive in another network, and writes to the same snapshot store"
    effect = "nothing is restored here"
    if not is_stopped_for_twin(situation):
        effect += (
            " for now, but this halt ends if that cluster stops writing to the store"
            f" within the first {duration_text(_overlap_seconds(situation))}"
        )
    return Halt(
        code=Code.TWIN,
        reason=f"a cluster with these nodes' {what} {state}; {effect}",
        remedy=Advice(
            "if these nodes are a copy of that cluster, such as for staging, set"
            " snapshot.file to a location of their own and restart e2d on them; if they"
            " are to replace it, switch its machines off for good, wait 30 seconds, and"
            " run ",
            Command("e2d recover"),
        ),
    )


def explain_twin(step: Obstacle, situation: Situation) -> Obstacle:
    """Replace a wait or halt for a lost cluster, if these nodes are its twin."""
    if step is None:
        return None
    looks_lost = step.code.traits.looks_lost or step.code in _HALTS_OF_A_COPY
    is_twin = has_twin(situation) or is_stopped_for_twin(situation)
    if looks_lost and is_twin and _lacks_quorum(situation):
        return twin_halt(situation)
    return step
