"""Builds what a node sees of snapshots and the change log."""

from __future__ import annotations

from datetime import timedelta

from attrs import evolve

from e2d.cluster.etcd_keys import LastSnapshot, MassDelete
from e2d.cluster.observation import Observation
from e2d.cluster.situation import Situation
from e2d.model import ChangeLogState, StoreAnswer, StoreState
from tests.cluster.builders import LINEAGE, NOON, NOW, THREE, cluster, name, status

WELL = cluster()
RARE = evolve(THREE, rare_snapshots=True)
READY, WRITES = ChangeLogState(), ChangeLogState(2)


def with_stores(observation: Observation) -> Observation:
    """All others say that they have one."""
    reports = [
        evolve(each, state=each.state and evolve(each.state, store="5d1f0a7b"))
        for each in observation.reports
    ]
    return evolve(observation, reports=tuple(reports))


def saved_before(
    observation: Observation, age: float, revision: int = 5, seconds: int = 0
) -> Observation:
    """With a newest snapshot that is so old; etcd is at revision 12."""
    assert observation.keys is not None
    last = LastSnapshot(
        name=f"{LINEAGE}/000001-{status(1).cluster_id:016x}/c-d",
        revision=revision,
        taken_at=NOON - timedelta(seconds=age),
        stored_bytes=1,
        state="",
        seconds=seconds,
    )
    return evolve(observation, keys=evolve(observation.keys, snapshot=last))


def seeing(observation, own, second=READY, third=READY, policy=RARE):
    """With what the three nodes say of the log."""
    observation = with_stores(observation)
    reports = [
        evolve(each, state=evolve(each.state, change_log=said))
        for each, said in zip(observation.reports, (second, third), strict=True)
    ]
    return Situation(
        evolve(observation, change_log=own, reports=tuple(reports)), policy
    )


OLD = saved_before(WELL, 1800)


def doubting(observation, age=0, **more):
    """With a look at the store that is so old, and found nothing to restore."""
    answer = StoreAnswer(StoreState.HOLDS, doubt="why", asked_at=NOW - age, **more)
    return seeing(evolve(observation, store=answer), READY, WRITES)


def mass_delete(**changes: object) -> MassDelete:
    """Nine tenths of the keys were deleted at noon, and node 1 has noticed it."""
    record = MassDelete(
        lineage="11ea9e0000000000",
        generation=2,
        node=name(1),
        at=NOON,
        first_revision=54,
        last_revision=60,
        keys_before=5000,
        keys_left=500,
    )
    return evolve(record, **changes)
