"""
Points to ``discovery.initialPeers`` if new machines cannot find each other. Pure.

After a total loss, the key may still list the old machines. Each new node then takes
the others for gone, even one that has already restored the cluster. An operator who
follows its advice would restore a second time.
"""

from __future__ import annotations

from attrs import evolve

from e2d.advice import Advice
from e2d.advice.chart import is_chart_pod
from e2d.cluster.situation import Situation
from e2d.cluster.steps import Halt, Obstacle, Wait
from e2d.model.codes import Code

_CHECK_SEEDS = (
    "first check that discovery.initialPeers has the new machines' addresses, because"
    " this node has found no other node; if it does not, correct it and restart e2d on"
    " each new machine. Otherwise, "
)


def explain_by_seeds(step: Obstacle, situation: Situation) -> Obstacle:
    """Begin the advice for a restore with the seeds, if they have led to no node."""
    if step is None or not step.remedy or not _may_lack_nodes(step):
        return step
    policy = situation.policy
    has_seeds = "discovery.initialPeers" in policy.discovery_keys
    is_alone = situation.observation.unreached_seeds and not situation.peers
    if not (has_seeds and is_alone) or is_chart_pod(policy.peer_url):
        return step
    return evolve(step, remedy=Advice(_CHECK_SEEDS, step.remedy))


def _may_lack_nodes(step: Wait | Halt) -> bool:
    if isinstance(step, Wait) and step.lacks_nodes:
        return True
    return step.code in {Code.STORE_HOLDS, Code.QUARANTINED}
