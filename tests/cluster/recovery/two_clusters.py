"""Builds what a node sees of another cluster in its store."""

from __future__ import annotations

from datetime import timedelta

from attrs import evolve

from e2d.model import Serving
from tests.cluster.builders import NOON, NOW, member
from tests.cluster.restores import HEALTHY, NEW_CLUSTER, store

(OWN,) = store(1, 2, 3, last_write_at=NOON - timedelta(seconds=5)).clusters
OTHER = evolve(
    OWN,
    cluster_id=NEW_CLUSTER,
    generation=2,
    voters=tuple(map(member, (4, 5, 6))),
    revision=1_000_000_020,
    last_write_at=NOON - timedelta(minutes=3),
)


def beside(*clusters, claims=(), seen=HEALTHY):
    """A node whose etcd has served for an hour, and whose store has these."""
    answer = evolve(HEALTHY.store, clusters=clusters, claims=claims)
    return evolve(seen, store=answer, child=Serving(pid=77, since=NOW - 3600))


def of_generation(number):
    """A healthy node, whose etcd has recorded this."""
    keys = evolve(HEALTHY.keys, generation=number, lineage=OWN.lineage)
    return evolve(HEALTHY, keys=keys)


def newer(alive_after):
    """This node's cluster is the later one, and the other's heartbeat has changed."""
    other = evolve(OTHER, generation=1, alive_after=alive_after)
    return beside(other, evolve(OWN, generation=2), seen=of_generation(2))
