"""A member that was rolled back, as its own node sees it."""

from __future__ import annotations

from attrs import evolve

from e2d.cluster.observation import Observation
from e2d.model import (
    Absent,
    DataKind,
    EtcdStatus,
    HoldsMember,
    LogPosition,
    MemberID,
    SeenPosition,
)
from tests.cluster.builders import (
    CLUSTER_ID,
    HOLDS,
    LINEAGE,
    PENDING,
    SERVING,
    holder,
    member,
    member_id,
    member_ref,
    says,
    status,
    with_node,
)

__all__ = ["SEEN", "adds", "held", "saw", "seen", "serves", "stopped"]

SEEN = 1000
"""As far as others saw the log of member 1."""


def held(index: int = 500, *, voters: int = 3) -> HoldsMember:
    """The data of member 1, with a log that ends at an index."""
    return evolve(
        HOLDS,
        members=tuple(map(member, range(1, voters + 1))),
        last_entry=LogPosition(term=2, index=index),
    )


def seen(index: int = SEEN, of: MemberID = member_id(1)) -> SeenPosition:  # noqa: B008 - a frozen value
    """How far other nodes saw a log."""
    return SeenPosition(cluster_id=CLUSTER_ID, member_id=of, term=2, index=index)


def stopped(index: int = 500, *, voters: int = 3) -> Observation:
    """Node 1 while its etcd does not run; no other node was heard."""
    data = held(index, voters=voters)
    return evolve(
        PENDING, child=Absent(), data=data, data_at_start=data, lineage=LINEAGE
    )


def saw(observation: Observation, number: int, *what: SeenPosition) -> Observation:
    """Add a node that serves and has seen some positions."""
    said = evolve(says(DataKind.HOLDS, member_ref(number)), seen_positions=what)
    return with_node(observation, holder(number), said)


def adds(observation: Observation, *numbers: int) -> Observation:
    """Add nodes that serve and have seen nothing."""
    for each in numbers:
        observation = saw(observation, each)
    return observation


def serves(observation: Observation, index: int | None) -> Observation:
    """The same after etcd has started; None if it does not answer."""
    said: EtcdStatus | None = None
    if index is not None:
        said = evolve(status(1, leader=2), raft_index=index)
    data = observation.data_at_start
    data = data and evolve(data, revision=None)  # as the observer does
    return evolve(
        observation, child=SERVING, data=None, data_at_start=data, status=said
    )
