"""The data formats of small clusters."""

from __future__ import annotations

from attrs import evolve

from e2d.etcd.data.database import DataFormat
from e2d.etcd.data.membership import V2Content

ALONE = DataFormat(
    cluster_version=(3, 5),
    storage_version=None,
    member_count=1,
    learner_count=0,
    promoted_count=0,
    v2=V2Content(),
)


def three(minor: int, **changes: object) -> DataFormat:
    """The data format of a cluster of three."""
    return evolve(ALONE, cluster_version=(3, minor), member_count=3, **changes)
